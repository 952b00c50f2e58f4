//! Lets transactions take turns with a key that has caused a conflict.
//!
//! A transaction reads a key, and commits on *condition* that the key is unchanged; otherwise it runs again. If many want the same
//! key, all would read it, and all but one fail. So after a conflict they form a *line*, and only the first reads the key. Only a
//! transaction that writes the key starts a line, and one that merely reads it ends the line. So does a second
//! ([`LINE_TIME`]) in which no commit has tried to write the key, because readers that are slow or give up never commit in their turn.
//!
//! A turn is only advice: the conditions alone decide a commit. It passes on when its transaction commits, or after [`TURN`] (50 ms),
//! because a transaction that gives up or hangs sends no request that would end its turn.
//!
//! A transaction is identified by its *session*, the store handle that runs it, and a `number` that is unique within that session.

use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Weak};
use std::time::Duration;

use crate::io::Deadline;
use crate::io::sync::Mutex;
use crate::store::owner::sessions::Session;
use crate::store::protocol::{Condition, Contender, TURN, Write, turn_channel};

/// The length of a full line. Further transactions read the key at once, because each one that waits blocks a thread of its caller.
const WAITING_MAX: usize = 256;
/// The most keys that have a line. A conflict on another key starts none.
const KEYS_MAX: usize = 1024;
/// How long a line lasts after a commit that tried to write its key.
const LINE_TIME: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct Contention {
    /// By topic and key.
    lines: Mutex<BTreeMap<(String, Vec<u8>), Line>>,
    /// Lets transactions skip the lock while no key is contended.
    has_lines: AtomicBool,
}

/// The transactions that want one key.
struct Line {
    /// The first has the turn. A new line is empty until the next read of the key.
    transactions: VecDeque<Waiter>,
    /// When the turn times out. From then on the line may also be dropped to make space for another key.
    until: Deadline,
    /// When the key no longer counts as contended.
    ends_at: Deadline,
}

struct Waiter {
    session: Weak<Session>,
    number: u64,
    /// A waiting transaction asks again after each [`TURN`]. If it has not by this time, it is taken for stopped and loses its place.
    silent_at: Deadline,
}

impl Waiter {
    fn is(&self, session: &Arc<Session>, number: u64) -> bool {
        self.session.as_ptr() == Arc::as_ptr(session) && self.number == number
    }

    /// Returns false if its session has ended.
    fn wake(&self) -> bool {
        let session = self.session.upgrade();
        session
            .inspect(|session| session.peer().wake(&turn_channel(self.number)))
            .is_some()
    }
}

impl Line {
    /// Lets all that wait read the key at once.
    fn dismiss(&mut self) {
        let waiting = self.transactions.drain(..).skip(1);
        waiting.for_each(|waiter| _ = waiter.wake());
    }

    /// Ends the first transaction's turn, and wakes the next.
    fn pass_on(&mut self) {
        self.transactions.pop_front();
        self.until = Deadline::within(TURN);
        while let Some(next) = self.transactions.front() {
            if !next.silent_at.has_passed() && next.wake() {
                return;
            }
            self.transactions.pop_front();
        }
    }
}

/// Whether a write changes the key of one of its conditions.
fn changes(write: &Write, condition: &Condition) -> bool {
    let sends = write
        .sends
        .iter()
        .filter(|(topic, _)| *topic == condition.topic);
    let mut records = sends.flat_map(|(_, records)| records);
    records.any(|record| record.key.as_ref() == Some(&condition.key))
}

impl Contention {
    /// Starts an empty line for the key of a `condition` that has failed the commit of `write`, if `write` changes that key.
    pub(crate) fn note_conflict(&self, write: &Write, condition: &Condition) {
        if !changes(write, condition) {
            return;
        }
        let mut lines = self.lines.lock();
        if lines.len() >= KEYS_MAX {
            lines.retain(|_, line| !line.until.has_passed());
        }
        if lines.len() < KEYS_MAX {
            let key = (condition.topic.clone(), condition.key.clone());
            let ends_at = Deadline::within(LINE_TIME);
            let new_line = || Line {
                transactions: VecDeque::new(),
                until: Deadline::within(TURN),
                ends_at,
            };
            lines.entry(key).or_insert_with(new_line).ends_at = ends_at;
            self.has_lines.store(true, SeqCst);
        }
    }

    /// Returns whether a transaction should read a key now. If not, it is woken when it gets the turn.
    ///
    /// `contender.may_wait` is false if the caller must not block, or its timeout has passed. It then reads out of turn.
    pub(crate) fn admit(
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
        if line.ends_at.has_passed() {
            line.dismiss();
            lines.remove(&id);
            self.has_lines.store(!lines.is_empty(), SeqCst);
            return true;
        }
        let is_own = |waiter: &Waiter| waiter.is(session, contender.number);
        // The turn has timed out. Its transaction may have given up, which no request reports.
        if line.until.has_passed() && !line.transactions.front().is_some_and(is_own) {
            line.pass_on();
        }
        let place = line.transactions.iter().position(is_own);
        let is_first = place.unwrap_or(line.transactions.len()) == 0;
        let has_place = place.is_some() || line.transactions.len() < WAITING_MAX;
        if is_first {
            line.until = Deadline::within(TURN);
        }
        // A transaction that has the turn with another key does not wait, or two could wait for each other.
        let has_turn = |line: &Line| line.transactions.front().is_some_and(is_own);
        let waits = !is_first && has_place && contender.may_wait && !lines.values().any(has_turn);
        let Some(Line { transactions, .. }) = lines.get_mut(&id) else {
            return true;
        };
        let silent_at = Deadline::within(2 * TURN);
        match place {
            None if is_first || waits => transactions.push_back(Waiter {
                session: Arc::downgrade(session),
                number: contender.number,
                silent_at,
            }),
            None => {}
            Some(place) if is_first || waits => transactions[place].silent_at = silent_at,
            Some(place) => _ = transactions.remove(place),
        }
        !waits
    }

    /// Ends a transaction's turns with the keys of its commit. `has_conflict` says that a condition of the commit has failed.
    ///
    /// A line that becomes empty is dropped, unless the failed commit would have changed its key. The transaction then runs again,
    /// so the key is still contended.
    pub(crate) fn release(
        &self,
        session: &Arc<Session>,
        number: u64,
        write: &Write,
        has_conflict: bool,
    ) {
        if write.conditions.is_empty() || !self.has_lines.load(SeqCst) {
            return;
        }
        let mut lines = self.lines.lock();
        for condition in &write.conditions {
            let id = (condition.topic.clone(), condition.key.clone());
            let Some(line) = lines.get_mut(&id) else {
                continue;
            };
            let is_changed = changes(write, condition);
            if is_changed {
                line.ends_at = Deadline::within(LINE_TIME);
            }
            if !line
                .transactions
                .front()
                .is_some_and(|first| first.is(session, number))
            {
                continue;
            }
            if is_changed {
                line.pass_on();
            } else {
                // Readers do not conflict with each other.
                line.dismiss();
            }
            if line.transactions.is_empty() && !(has_conflict && is_changed) {
                lines.remove(&id);
            }
        }
        self.has_lines.store(!lines.is_empty(), SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::io::{ManualClock, SimFs};
    use crate::store::Message;
    use crate::store::owner::context::Host;
    use crate::store::owner::sessions::{Peer, Sessions};
    use crate::store::protocol::Hello;
    use crate::types::TimestampMs;

    struct Deaf;

    impl Peer for Deaf {
        fn wake(&self, _: &str) {}
    }

    fn session() -> Arc<Session> {
        let host = Host {
            dir: "/".into(),
            fs: Arc::new(SimFs::new()),
            clock: Arc::new(ManualClock::new(TimestampMs(0))),
            has_threads: false,
            bell: Arc::default(),
            index_tail_bytes: crate::keys::TAIL_BYTES,
        };
        let hello = Hello {
            version: 1,
            session: 1,
            defers_sync: false,
            members: Vec::new(),
        };
        Sessions::new(&host).attach(&hello, Arc::new(Deaf)).unwrap()
    }

    /// A transaction that has read the key `k`, and writes `key`.
    fn writing(key: &str) -> Write {
        let condition = Condition {
            topic: "t".into(),
            key: b"k".into(),
            offset: None,
        };
        Write {
            timers: Vec::new(),
            uniques: Vec::new(),
            sends: vec![("t".into(), vec![Message::new(key, "v")])],
            conditions: vec![condition],
            acks: Vec::new(),
        }
    }

    /// The result of a conflict of `write`, after which 100 transactions want the key.
    fn crowded(session: &Arc<Session>, write: &Write) -> Contention {
        let contention = Contention::default();
        contention.note_conflict(write, &write.conditions[0]);
        for number in 0..100 {
            let contender = Contender {
                number,
                may_wait: true,
            };
            contention.admit(session, contender, "t", b"k");
        }
        contention
    }

    #[test]
    fn a_conflict_of_a_reader_starts_no_line() {
        let contention = crowded(&session(), &writing("other"));
        assert!(contention.lines.lock().is_empty());
    }

    #[test]
    fn the_commit_of_a_reader_ends_the_line() {
        let session = session();
        let contention = crowded(&session, &writing("k"));
        let first = contention
            .lines
            .lock()
            .values()
            .next()
            .unwrap()
            .transactions[0]
            .number;
        contention.release(&session, first, &writing("other"), false);
        assert!(contention.lines.lock().is_empty());
    }

    #[test]
    fn a_line_lasts_only_while_commits_write_its_key() {
        for (key, is_ended) in [("other", true), ("k", false)] {
            let session = session();
            let contention = crowded(&session, &writing("k"));
            (contention.lines.lock().values_mut())
                .for_each(|line| line.ends_at = Deadline::within(Duration::ZERO));
            // Neither of these has the turn.
            contention.release(&session, 200, &writing(key), false);
            let contender = Contender {
                number: 201,
                may_wait: true,
            };
            contention.admit(&session, contender, "t", b"k");
            assert_eq!(contention.lines.lock().is_empty(), is_ended);
        }
    }

    #[test]
    fn stopped_transactions_lose_their_places_together() {
        let session = session();
        let contention = crowded(&session, &writing("k"));
        crate::io::thread::sleep(2 * TURN);
        let contender = Contender {
            number: 100,
            may_wait: true,
        };
        assert!(contention.admit(&session, contender, "t", b"k"));
    }
}
