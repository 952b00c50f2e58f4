//! The records that a worker has received and not answered.
//!
//! A disk failure can lose answers that were not synced yet. The next owner would leave their records with the worker for as long
//! as that lives, so the worker tells each new owner which records it still holds. That is unnecessary with a time limit.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use crate::format::group_notes::MemberId;
use crate::io::Stopwatch;
use crate::io::sync::Mutex;
use crate::store::{Delivery, Retries, Token};
use crate::types::Offset;

/// A worker need not answer a record that it has lost, so only this many superseded ones are remembered. With a time limit,
/// this also bounds the held records.
const LIMITED_MAX: usize = 1024;
/// The owner starts a time limit before the worker has the record, so it may end that much earlier than the worker expects.
const LIMIT_MARGIN: Duration = Duration::from_secs(1);

/// Every write of a handler searches these attempts.
const WAITED_MAX: usize = 1024;

#[derive(Debug)]
pub(super) struct Holdings {
    state: Mutex<State>,
    time_limit: Option<Duration>,
    attempts: u32,
}

#[derive(Debug)]
struct Held {
    /// That of its token.
    serial: u64,
    attempt: u32,
    /// Only with a time limit.
    since: Option<Stopwatch>,
    /// How many calls are answering it.
    answers: u32,
}

/// A call that answers a record, until this is dropped.
pub(super) struct Answering<'a>(&'a Holdings, Token);

impl Drop for Answering<'_> {
    fn drop(&mut self) {
        self.0
            .with(self.1, |held| held.answers = held.answers.saturating_sub(1));
    }
}

#[derive(Debug)]
struct State {
    /// By log index and offset.
    records: BTreeMap<(u32, Offset), Held>,
    /// Unanswered attempts whose record the worker has received again, oldest first. Their handlers may still be running.
    superseded: VecDeque<((u32, Offset), Held)>,
    /// The attempts for which a write has waited for space, until the owner has accepted their answer. Oldest first.
    waited: VecDeque<Token>,
    /// The link whose owner knows them, as [`Node::links`](crate::store::node::Node::links) counts.
    told: Option<u64>,
}

impl Holdings {
    pub(super) fn new(link: u64, policy: &Retries) -> Self {
        let state = State {
            records: BTreeMap::new(),
            superseded: VecDeque::new(),
            waited: VecDeque::new(),
            told: Some(link),
        };
        Self {
            state: Mutex::new(state),
            time_limit: policy.time_limit,
            attempts: policy.attempts,
        }
    }

    fn with<T>(&self, token: Token, then: impl FnOnce(&mut Held) -> T) -> Option<T> {
        let state = &mut *self.state.lock();
        let place = (token.log_index, Offset(token.offset));
        let superseded = state
            .superseded
            .iter_mut()
            .filter(|(other, _)| *other == place);
        let latest = state.records.get_mut(&place).into_iter();
        let mut attempts = latest.chain(superseded.map(|(_, held)| held));
        attempts.find(|held| held.serial == token.serial).map(then)
    }

    pub(super) fn answering(&self, token: Token) -> Answering<'_> {
        self.with(token, |held| held.answers += 1);
        Answering(self, token)
    }

    /// Whether neither an answer nor the time limit can have ended the attempt.
    pub(super) fn should_be_held(&self, token: Token) -> bool {
        let is_open = |held: &mut Held| {
            let mut limits = held.since.zip(self.time_limit).into_iter();
            held.answers == 0 && limits.all(|(since, limit)| since.elapsed() + LIMIT_MARGIN < limit)
        };
        self.with(token, is_open) == Some(true)
    }

    pub(super) fn is_answering(&self, token: Token) -> bool {
        self.with(token, |held| held.answers > 0) == Some(true)
    }

    pub(super) fn note_wait_for_space(&self, token: Token) {
        if self.has_waited_for_space(token) {
            return;
        }
        self.state.lock().waited.push_back(token);
        // A write that follows its job's answer belongs to no attempt.
        if self.with(token, |_| ()).is_none() {
            return self.forget_wait_for_space(token);
        }
        let waited = &mut self.state.lock().waited;
        waited.drain(..waited.len().saturating_sub(WAITED_MAX));
    }

    pub(super) fn has_waited_for_space(&self, token: Token) -> bool {
        self.state.lock().waited.contains(&token)
    }

    fn forget_wait_for_space(&self, token: Token) {
        self.state.lock().waited.retain(|other| *other != token);
    }

    pub(super) fn has_further_attempt(&self, token: Token) -> bool {
        self.with(token, |held| held.attempt < self.attempts) == Some(true)
    }

    /// Whether the worker has the record, and its attempt is the last.
    pub(super) fn is_in_last_attempt(&self, token: Token) -> bool {
        self.with(token, |held| held.attempt >= self.attempts) == Some(true)
    }

    /// The owner no longer counts the attempt as the last.
    pub(super) fn note_spared(&self, token: Token) {
        self.with(token, |held| held.attempt = self.attempts.saturating_sub(1));
    }

    pub(super) fn add(&self, jobs: &[Delivery]) {
        let entries = jobs.iter().map(|job| {
            let held = Held {
                serial: job.token.serial,
                attempt: job.attempt,
                since: self.time_limit.map(|_| Stopwatch::start()),
                answers: 0,
            };
            ((job.token.log_index, Offset(job.token.offset)), held)
        });
        let state = &mut *self.state.lock();
        for (place, held) in entries {
            let earlier = state.records.insert(place, held);
            state
                .superseded
                .extend(earlier.map(|earlier| (place, earlier)));
        }
        while self.time_limit.is_some() && state.records.len() > LIMITED_MAX {
            state.records.pop_first();
        }
        let excess = state.superseded.len().saturating_sub(LIMITED_MAX);
        state.superseded.drain(..excess);
    }

    /// The token of the record, if the member holds exactly one.
    pub(super) fn only(&self, member: MemberId) -> Option<Token> {
        let records = &self.state.lock().records;
        let (&(log_index, offset), &Held { serial, .. }) = records.first_key_value()?;
        (records.len() == 1).then_some(Token {
            member,
            log_index,
            offset: offset.0,
            serial,
        })
    }

    /// Must follow an answer. If the owner has refused that as not held, the attempt's waiting writes stay abandoned.
    pub(super) fn remove(&self, token: Token, is_accepted: bool) {
        let state = &mut *self.state.lock();
        if is_accepted && !state.waited.is_empty() {
            state.waited.retain(|other| *other != token);
        }
        let place = (token.log_index, Offset(token.offset));
        let is_own = |held: &Held| held.serial == token.serial;
        if state.records.get(&place).is_some_and(is_own) {
            state.records.remove(&place);
        } else {
            state
                .superseded
                .retain(|(other, held)| *other != place || !is_own(held));
        }
    }

    pub(super) fn is_told(&self, link: u64) -> bool {
        self.time_limit.is_some() || self.state.lock().told == Some(link)
    }

    /// Returns the records if the owner behind `link` has not been told. The caller tells it, or calls [`Self::tell_again`].
    pub(super) fn take_untold(&self, link: u64) -> Option<Vec<(u32, Offset)>> {
        let mut state = self.state.lock();
        let is_untold = state.told.replace(link) != Some(link);
        (is_untold && self.time_limit.is_none()).then(|| state.records.keys().copied().collect())
    }

    pub(super) fn tell_again(&self) {
        self.state.lock().told = None;
    }
}
