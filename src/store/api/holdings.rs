//! The records that a worker has received and not answered.
//!
//! A disk failure can lose answers that were not synced yet. The next owner would leave their records with the worker for as long
//! as that lives, so the worker tells each new owner which records it still holds. That is unnecessary with a time limit.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use crate::format::group_notes::MemberId;
use crate::store::Token;
use crate::types::Offset;

/// A worker with a time limit need not answer, so only this many of its records are remembered.
const LIMITED_MAX: usize = 1024;

#[derive(Debug)]
pub(super) struct Holdings {
    state: Mutex<State>,
    has_time_limit: bool,
}

#[derive(Debug)]
struct State {
    /// The serial of each record's token, by log index and offset.
    records: BTreeMap<(u32, Offset), u64>,
    /// The link whose owner knows them, as [`Node::links`](crate::store::node::Node::links) counts.
    told: Option<u64>,
}

impl Holdings {
    pub(super) fn new(link: u64, has_time_limit: bool) -> Self {
        let state = State {
            records: BTreeMap::new(),
            told: Some(link),
        };
        Self {
            state: Mutex::new(state),
            has_time_limit,
        }
    }

    pub(super) fn add(&self, tokens: impl Iterator<Item = Token>) {
        let entries = tokens.map(|token| ((token.log_index, Offset(token.offset)), token.serial));
        let records = &mut self.state.lock().records;
        records.extend(entries);
        while self.has_time_limit && records.len() > LIMITED_MAX {
            records.pop_first();
        }
    }

    /// The token of the record, if the member holds exactly one.
    pub(super) fn only(&self, member: MemberId) -> Option<Token> {
        let records = &self.state.lock().records;
        let (&(log_index, offset), &serial) = records.first_key_value()?;
        (records.len() == 1).then_some(Token {
            member,
            log_index,
            offset: offset.0,
            serial,
        })
    }

    pub(super) fn remove(&self, token: Token) {
        let records = &mut self.state.lock().records;
        let place = (token.log_index, Offset(token.offset));
        if records.get(&place) == Some(&token.serial) {
            records.remove(&place);
        }
    }

    pub(super) fn is_told(&self, link: u64) -> bool {
        self.has_time_limit || self.state.lock().told == Some(link)
    }

    /// Returns the records if the owner behind `link` has not been told. The caller tells it, or calls [`Self::tell_again`].
    pub(super) fn take_untold(&self, link: u64) -> Option<Vec<(u32, Offset)>> {
        let mut state = self.state.lock();
        let is_untold = state.told.replace(link) != Some(link);
        (is_untold && !self.has_time_limit).then(|| state.records.keys().copied().collect())
    }

    pub(super) fn tell_again(&self) {
        self.state.lock().told = None;
    }
}
