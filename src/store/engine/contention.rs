//! Lets transactions take turns with a key that has caused a conflict. Otherwise all would read it, and all but one run again.
//!
//! A turn is only advice. It passes on when its transaction commits or after [`TURN`], and the conditions alone decide a commit.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use super::Session;
use crate::io::Deadline;
use crate::store::protocol::{Condition, Contender, TURN, turn_channel};

/// Further transactions do not wait for a key, because each that waits holds a thread.
const WAITING_MAX: usize = 256;
/// Further keys are not remembered.
const KEYS_MAX: usize = 1024;

#[derive(Default)]
pub(super) struct Contention {
    /// By topic and key.
    lines: Mutex<BTreeMap<(String, Vec<u8>), Line>>,
    has_lines: AtomicBool,
}

/// The transactions that want one key.
struct Line {
    /// The first has the turn.
    transactions: VecDeque<Waiter>,
    /// When the turn passes on. A line without transactions is forgotten then.
    until: Deadline,
}

struct Waiter {
    session: Weak<Session>,
    number: u64,
}

impl Waiter {
    fn is(&self, session: &Arc<Session>, number: u64) -> bool {
        self.session.as_ptr() == Arc::as_ptr(session) && self.number == number
    }
}

impl Line {
    /// Ends the first transaction's turn, and wakes the next.
    fn pass_on(&mut self) {
        self.transactions.pop_front();
        self.until = Deadline::within(TURN);
        while let Some(next) = self.transactions.front() {
            if let Some(session) = next.session.upgrade() {
                return session.peer.wake(&turn_channel(next.number));
            }
            self.transactions.pop_front();
        }
    }
}

impl Contention {
    /// A commit has failed because of this condition.
    pub(super) fn note_conflict(&self, condition: &Condition) {
        let mut lines = self.lines.lock();
        if lines.len() >= KEYS_MAX {
            lines.retain(|_, line| !line.until.has_passed());
        }
        if lines.len() < KEYS_MAX {
            let key = (condition.topic.clone(), condition.key.clone());
            lines.entry(key).or_insert_with(|| Line {
                transactions: VecDeque::new(),
                until: Deadline::within(TURN),
            });
            self.has_lines.store(true, SeqCst);
        }
    }

    /// Returns whether a transaction should read a key now. If not, it is woken when it gets the turn.
    pub(super) fn admit(
        &self,
        session: &Arc<Session>,
        contender: Contender,
        topic: &str,
        key: &[u8],
    ) -> bool {
        if !self.has_lines.load(SeqCst) {
            return true;
        }
        let mut lines = self.lines.lock();
        let id = (topic.to_owned(), key.to_vec());
        let Some(line) = lines.get_mut(&id) else {
            return true;
        };
        let is_own = |waiter: &Waiter| waiter.is(session, contender.number);
        if line.until.has_passed() && !line.transactions.front().is_some_and(is_own) {
            line.pass_on();
        }
        let place = line.transactions.iter().position(is_own);
        let is_first = place.unwrap_or(line.transactions.len()) == 0;
        let has_place = place.is_some() || line.transactions.len() < WAITING_MAX;
        if is_first {
            line.until = Deadline::within(TURN);
        }
        // Two transactions that each have a turn must not wait for each other.
        let has_turn = |line: &Line| line.transactions.front().is_some_and(is_own);
        let waits = !is_first && has_place && contender.may_wait && !lines.values().any(has_turn);
        let Some(Line { transactions, .. }) = lines.get_mut(&id) else {
            return true;
        };
        match place {
            None if is_first || waits => transactions.push_back(Waiter {
                session: Arc::downgrade(session),
                number: contender.number,
            }),
            Some(place) if !is_first && !waits => _ = transactions.remove(place),
            _ => {}
        }
        !waits
    }

    /// Ends a transaction's turns with the keys of a commit. Unless that `has_conflict`, a key that nobody waits for is forgotten.
    pub(super) fn release(
        &self,
        session: &Arc<Session>,
        number: u64,
        conditions: &[Condition],
        has_conflict: bool,
    ) {
        if conditions.is_empty() || !self.has_lines.load(SeqCst) {
            return;
        }
        let mut lines = self.lines.lock();
        for condition in conditions {
            let id = (condition.topic.clone(), condition.key.clone());
            let Some(line) = lines.get_mut(&id) else {
                continue;
            };
            if line
                .transactions
                .front()
                .is_some_and(|first| first.is(session, number))
            {
                line.pass_on();
                if line.transactions.is_empty() && !has_conflict {
                    lines.remove(&id);
                }
            }
        }
        self.has_lines.store(!lines.is_empty(), SeqCst);
    }
}
