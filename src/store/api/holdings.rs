//! The records that a worker has received and not answered.
//!
//! A disk failure can lose answers that were not synced yet. The next owner would leave their records with the worker for as long
//! as that lives, so the worker tells each new owner which records it still holds.

use std::collections::BTreeMap;

use parking_lot::Mutex;

use crate::store::Token;
use crate::types::Offset;

#[derive(Debug)]
pub(super) struct Holdings(Mutex<State>);

#[derive(Debug)]
struct State {
    /// The serial of each record's token, by lane and offset.
    records: BTreeMap<(u32, Offset), u64>,
    /// The link whose owner knows them, as [`Node::links`](crate::store::node::Node::links) counts.
    told: Option<u64>,
}

impl Holdings {
    pub(super) fn new(link: u64) -> Self {
        Self(Mutex::new(State {
            records: BTreeMap::new(),
            told: Some(link),
        }))
    }

    pub(super) fn add(&self, tokens: impl Iterator<Item = Token>) {
        let entries = tokens.map(|token| ((token.lane, Offset(token.offset)), token.serial));
        self.0.lock().records.extend(entries);
    }

    pub(super) fn remove(&self, token: Token) {
        let records = &mut self.0.lock().records;
        let place = (token.lane, Offset(token.offset));
        if records.get(&place) == Some(&token.serial) {
            records.remove(&place);
        }
    }

    pub(super) fn is_told(&self, link: u64) -> bool {
        self.0.lock().told == Some(link)
    }

    /// Returns the records if the owner behind `link` has not been told. The caller tells it, or calls [`Self::tell_again`].
    pub(super) fn take_untold(&self, link: u64) -> Option<Vec<(u32, Offset)>> {
        let mut state = self.0.lock();
        let is_untold = state.told.replace(link) != Some(link);
        is_untold.then(|| state.records.keys().copied().collect())
    }

    pub(super) fn tell_again(&self) {
        self.0.lock().told = None;
    }
}
