//! The owner's short timed work: it syncs deferred writes, and wakes waiting sessions at a given time or when there may be space.
//!
//! The *owner* is the process that executes a store's requests, and a *session* is one open store handle. A *deferred* write returns
//! before its sync. A write that is *refused* for lack of space is repeated by its session after a wake-up.
//!
//! Requests only note what is due. One thread does it, and never waits for a group or a compaction, so that the syncs are on time.

mod idle_workers;
mod key_waiters;
mod signal;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::time::Duration;

use crate::io::sync::Mutex;
use crate::io::{Bell, Deadline, changes};
use crate::log::Log;
use crate::store::owner::context::Context;
use crate::store::owner::sessions::Session;
use crate::store::protocol::SPACE;
use crate::types::TopicPartition;

use idle_workers::ANSWER_TIME;
pub(crate) use signal::Signal;

/// A deferred write is promised to be durable within 100 ms. This leaves half of that for the sync itself.
const SYNC_DELAY: Duration = Duration::from_millis(50);
/// A refused write is repeated this often, because space also comes from expiry and from other programs, which wake nobody.
const SPACE_RECHECK: Duration = Duration::from_millis(250);
/// The shortest time from new space to the wake-up of the refused writers.
const SPACE_DELAY_MIN: Duration = Duration::from_millis(2);
/// A refusal can cost a compaction. Writers pause for this multiple of that cost, so that the consumers get most of the time.
const PAUSE_PER_REFUSAL_COST: u32 = 4;
/// After so many bytes the checkpoints are written early. That bounds what the next owner reads after a kill.
const CHECKPOINT_BYTES: u64 = 12 << 20;
/// After so many bytes the owner checks whether a key index has fallen behind its log.
const INDEX_CHECK_BYTES: u64 = 512 << 10;

pub(crate) struct Upkeep {
    /// Wakes the thread that calls [`Self::run`].
    bell: Arc<Bell>,
    /// The sessions whose writes were refused.
    space: Arc<Signal>,
    /// What refused writes have cost since their last wake-up.
    refused_ns: AtomicU64,
    written_bytes: AtomicU64,
    due: Mutex<Due>,
}

#[derive(Default)]
struct Due {
    /// When all the `unsynced` logs are synced together.
    sync: Option<Deadline>,
    unsynced: BTreeMap<TopicPartition, Unsynced>,
    /// At most one for each signal and audience: the earliest.
    wakes: Vec<Wake>,
}

struct Unsynced {
    log: Arc<Log>,
    /// Most sessions see only durable records, so they are woken after the sync.
    readers: Option<Arc<Signal>>,
}

struct Wake {
    at: Deadline,
    signal: Arc<Signal>,
    audience: Audience,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Audience {
    All,
    /// The idle workers of the groups in which a call has had no answer.
    Unanswered,
}

impl Upkeep {
    pub(crate) fn new(bell: &Arc<Bell>) -> Self {
        Self {
            bell: Arc::clone(bell),
            space: Signal::new(SPACE),
            refused_ns: AtomicU64::new(0),
            written_bytes: AtomicU64::new(0),
            due: Mutex::default(),
        }
    }

    /// Wakes the owner's thread, which then checks all its work.
    pub(crate) fn ring(&self) {
        self.bell.ring();
    }

    /// Counts the bytes of a write. Returns whether a checkpoint is due.
    pub(crate) fn note_written(&self, bytes: u64) -> bool {
        let before = self.written_bytes.fetch_add(bytes, SeqCst);
        if before % INDEX_CHECK_BYTES + bytes >= INDEX_CHECK_BYTES {
            self.ring();
        }
        before % CHECKPOINT_BYTES + bytes >= CHECKPOINT_BYTES
    }

    /// Has `log` synced within `SYNC_DELAY`, and its `readers` woken afterwards.
    pub(crate) fn sync_soon(&self, log: &Arc<Log>, readers: Option<&Arc<Signal>>) {
        let mut due = self.due.lock();
        let known = due.unsynced.get(log.partition());
        // If the entry has another log, it belongs to a deleted topic with the same name, and is replaced.
        if known.is_none_or(|known| !Arc::ptr_eq(&known.log, log)) {
            let unsynced = Unsynced {
                log: Arc::clone(log),
                readers: readers.cloned(),
            };
            due.unsynced.insert(log.partition().clone(), unsynced);
            due.sync.get_or_insert_with(|| Deadline::within(SYNC_DELAY));
            self.ring();
        }
    }

    /// Wakes the readers of a topic that has new records, and one idle worker of each group.
    pub(crate) fn wake_for_send(&self, signal: &Arc<Signal>) {
        if signal.wake_for_send() {
            self.schedule(signal, ANSWER_TIME, Audience::Unanswered);
        }
    }

    /// Follows a request for work that began at the signal's `version`. If the group `has_more` jobs, another worker is woken.
    pub(crate) fn note_take(
        &self,
        signal: &Arc<Signal>,
        group: &str,
        version: u64,
        has_more: bool,
    ) {
        if signal.pass_on(group, version, has_more) {
            self.schedule(signal, ANSWER_TIME, Audience::Unanswered);
        }
    }

    pub(crate) fn wake_within(&self, signal: &Arc<Signal>, time: Duration) {
        self.schedule(signal, time, Audience::All);
    }

    fn schedule(&self, signal: &Arc<Signal>, time: Duration, audience: Audience) {
        let at = Deadline::within(time);
        let wakes = &mut self.due.lock().wakes;
        match wakes
            .iter_mut()
            .find(|wake| Arc::ptr_eq(&wake.signal, signal) && wake.audience == audience)
        {
            Some(earlier) if earlier.at <= at => return,
            Some(later) => later.at = at,
            None => wakes.push(Wake {
                at,
                signal: Arc::clone(signal),
                audience,
            }),
        }
        self.ring();
    }

    /// Must be read before a write, and be passed to [`Self::await_space`] if that is refused.
    pub(crate) fn space_version(&self) -> u64 {
        self.space.version()
    }

    /// Wakes a session once there may be space. `version` is from [`Self::space_version`], and the refused write has taken `took_ns`.
    /// Returns the longest time until then.
    pub(crate) fn await_space(
        &self,
        session: &Arc<Session>,
        version: u64,
        took_ns: u64,
    ) -> Duration {
        self.refused_ns.fetch_add(took_ns, SeqCst);
        // Passing `version` would wake the session at once after a change since its attempt. It must pause first, as arranged below.
        self.space.enlist(session, self.space.version(), None);
        let pause = Duration::from_nanos(took_ns) * PAUSE_PER_REFUSAL_COST;
        self.wake_within(&self.space, SPACE_RECHECK.max(pause));
        if self.space.version() != version {
            self.space_changed();
        }
        SPACE_RECHECK.max(pause)
    }

    /// Must follow anything that may free space. Wakes the refused writers after their pause.
    pub(crate) fn space_changed(&self) {
        self.space.note_change();
        if self.space.has_waiters() {
            let pause = Duration::from_nanos(self.refused_ns.load(SeqCst)) * PAUSE_PER_REFUSAL_COST;
            self.wake_within(&self.space, pause.max(SPACE_DELAY_MIN));
        }
    }

    /// Runs the wake-ups and syncs that are due, or all if `is_forced`. Returns when the next is due.
    pub(crate) fn run(&self, context: &Context, is_forced: bool) -> Deadline {
        let is_due = |at: &Deadline| is_forced || at.has_passed();
        let mut due = self.due.lock();
        let wakes: Vec<_> = due.wakes.extract_if(.., |wake| is_due(&wake.at)).collect();
        let unsynced = match due.sync.take_if(|at| is_due(at)) {
            Some(_) => std::mem::take(&mut due.unsynced),
            None => BTreeMap::new(),
        };
        drop(due);
        for Wake {
            signal, audience, ..
        } in wakes
        {
            if Arc::ptr_eq(&signal, &self.space) {
                self.refused_ns.store(0, SeqCst);
            }
            match audience {
                Audience::All => signal.wake(),
                Audience::Unanswered => signal.wake_unanswered(),
            }
        }
        self.sync(context, unsynced.into_values());
        let due = self.due.lock();
        let times = due.wakes.iter().map(|wake| wake.at).chain(due.sync);
        times.min().unwrap_or(Deadline::NEVER)
    }

    fn sync(&self, context: &Context, unsynced: impl Iterator<Item = Unsynced>) {
        let (logs, readers): (Vec<_>, Vec<_>) = unsynced.map(|one| (one.log, one.readers)).unzip();
        let outcomes = Log::flush_together(&logs, |index, log| {
            let flushed = log.flush_appended(log.end_offset());
            // The readers of one log do not wait for the syncs of the others.
            readers[index]
                .as_ref()
                .inspect(|signal| self.wake_for_send(signal));
            flushed
        });
        for ((log, readers), outcome) in logs.iter().zip(&readers).zip(outcomes) {
            match outcome {
                Err(e) if e.kind().is_retriable() => self.sync_soon(log, readers.as_ref()),
                Err(e) if !log.is_deleted() => context.warn(e),
                _ => {}
            }
        }
    }

    /// For a read-only store, whose logs another process writes. Takes the signal and the logs of each topic, and wakes the readers
    /// whose logs may have changed. They then refresh those themselves. Returns when to check again.
    pub(crate) fn follow<'t>(
        &self,
        topics: impl Iterator<Item = (&'t Arc<Signal>, &'t [Arc<Log>])>,
    ) -> Deadline {
        changes::check();
        let mut next = Deadline::NEVER;
        for (signal, logs) in topics.filter(|(signal, _)| signal.has_waiters()) {
            for log in logs {
                if log.wake_on_change(&self.bell) || log.next_poll().has_passed() {
                    signal.wake();
                    break;
                }
                next = next.or_earlier(log.next_poll());
            }
        }
        next
    }
}
