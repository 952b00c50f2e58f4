//! Wakes the sessions that wait, and runs the deferred syncs. None of it waits for a group or a compaction.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Weak};
use std::time::Duration;

use parking_lot::Mutex;

use super::catalog::Topic;
use super::{Session, Warnings};
use crate::io::{Bell, Deadline, changes};
use crate::log::Log;
use crate::store::protocol::SPACE;
use crate::types::TopicPartition;

/// Leaves half of the promised 100 ms for the sync itself.
const SYNC_DELAY: Duration = Duration::from_millis(50);
/// Space also comes from the clock and from other programs, which wake nobody.
const SPACE_RECHECK: Duration = Duration::from_millis(250);
/// After so many bytes the checkpoints are written early. That bounds what the next owner reads after a kill.
const CHECKPOINT_BYTES: u64 = 12 << 20;
/// After so many bytes the owner checks whether a key index needs its upkeep.
const INDEX_CHECK_BYTES: u64 = 512 << 10;
const SPACE_REST_MIN: Duration = Duration::from_millis(2);

/// The sessions that wait for one topic, or for space. Each is woken once.
pub(super) struct Signal {
    channel: String,
    version: AtomicU64,
    has_waiters: AtomicBool,
    waiting: Mutex<Vec<Weak<Session>>>,
}

impl Signal {
    pub(super) fn new(channel: &str) -> Arc<Self> {
        Arc::new(Self {
            channel: channel.to_owned(),
            version: AtomicU64::new(0),
            has_waiters: AtomicBool::new(false),
            waiting: Mutex::default(),
        })
    }

    /// Must be read before the attempt that finds nothing.
    pub(super) fn version(&self) -> u64 {
        self.version.load(SeqCst)
    }

    pub(super) fn enlist(&self, session: &Arc<Session>, version: u64) {
        let mut waiting = self.waiting.lock();
        waiting.retain(|other| other.strong_count() > 0 && other.as_ptr() != Arc::as_ptr(session));
        waiting.push(Arc::downgrade(session));
        self.has_waiters.store(true, SeqCst);
        drop(waiting);
        if self.version() != version {
            session.peer.wake(&self.channel);
        }
    }

    pub(super) fn wake(&self) {
        self.version.fetch_add(1, SeqCst);
        if self.has_waiters.swap(false, SeqCst) {
            let waiting = std::mem::take(&mut *self.waiting.lock());
            for session in waiting.iter().filter_map(Weak::upgrade) {
                session.peer.wake(&self.channel);
            }
        }
    }
}

pub(super) struct Upkeep {
    bell: Arc<Bell>,
    space: Arc<Signal>,
    /// What refused writes have cost since their last wake-up.
    refused_ns: AtomicU64,
    written_bytes: AtomicU64,
    due: Mutex<Due>,
}

#[derive(Default)]
struct Due {
    sync: Option<Deadline>,
    /// Each log has the signal for its readers.
    unsynced: BTreeMap<TopicPartition, (Arc<Log>, Option<Arc<Signal>>)>,
    wakes: Vec<(Deadline, Arc<Signal>)>,
}

impl Upkeep {
    pub(super) fn new(bell: &Arc<Bell>) -> Self {
        Self {
            bell: Arc::clone(bell),
            space: Signal::new(SPACE),
            refused_ns: AtomicU64::new(0),
            written_bytes: AtomicU64::new(0),
            due: Mutex::default(),
        }
    }

    pub(super) fn ring(&self) {
        self.bell.ring();
    }

    /// Counts the bytes of a write. Returns whether a checkpoint is due.
    pub(super) fn note_written(&self, bytes: u64) -> bool {
        let before = self.written_bytes.fetch_add(bytes, SeqCst);
        if before % INDEX_CHECK_BYTES + bytes >= INDEX_CHECK_BYTES {
            self.ring();
        }
        before % CHECKPOINT_BYTES + bytes >= CHECKPOINT_BYTES
    }

    pub(super) fn sync_soon(&self, log: &Arc<Log>, readers: Option<&Arc<Signal>>) {
        let mut due = self.due.lock();
        if due
            .unsynced
            .get(log.partition())
            .is_none_or(|(known, _)| !Arc::ptr_eq(known, log))
        {
            due.unsynced
                .insert(log.partition().clone(), (Arc::clone(log), readers.cloned()));
            due.sync.get_or_insert_with(|| Deadline::within(SYNC_DELAY));
            self.ring();
        }
    }

    pub(super) fn wake_within(&self, signal: &Arc<Signal>, time: Duration) {
        let (at, wakes) = (Deadline::within(time), &mut self.due.lock().wakes);
        match wakes
            .iter_mut()
            .find(|(_, known)| Arc::ptr_eq(known, signal))
        {
            Some((earlier, _)) if *earlier <= at => return,
            Some((later, _)) => *later = at,
            None => wakes.push((at, Arc::clone(signal))),
        }
        self.ring();
    }

    pub(super) fn space_version(&self) -> u64 {
        self.space.version()
    }

    /// Wakes a session whose write was refused once there may be space.
    pub(super) fn await_space(&self, session: &Arc<Session>, version: u64, took_ns: u64) {
        self.refused_ns.fetch_add(took_ns, SeqCst);
        self.space.enlist(session, self.space.version());
        self.wake_within(
            &self.space,
            SPACE_RECHECK.max(Duration::from_nanos(took_ns) * 4),
        );
        if self.space.version() != version {
            self.space_changed();
        }
    }

    /// Refused writers rest in proportion to what they cost, so that they do not slow the consumers down.
    pub(super) fn space_changed(&self) {
        self.space.version.fetch_add(1, SeqCst);
        if self.space.has_waiters.load(SeqCst) {
            let rest = Duration::from_nanos(self.refused_ns.load(SeqCst)) * 4;
            self.wake_within(&self.space, rest.max(SPACE_REST_MIN));
        }
    }

    pub(super) fn run(&self, is_forced: bool, warnings: &Warnings) -> Deadline {
        let is_due = |at: &Deadline| is_forced || at.has_passed();
        let mut due = self.due.lock();
        let wakes: Vec<_> = due.wakes.extract_if(.., |(at, _)| is_due(at)).collect();
        let unsynced = due
            .sync
            .take_if(|at| is_due(at))
            .map(|_| std::mem::take(&mut due.unsynced))
            .unwrap_or_default();
        drop(due);
        for (_, signal) in wakes {
            if Arc::ptr_eq(&signal, &self.space) {
                self.refused_ns.store(0, SeqCst);
            }
            signal.wake();
        }
        let (logs, readers): (Vec<_>, Vec<_>) = unsynced.into_values().unzip();
        let outcomes = Log::flush_together(&logs, |index, log| {
            let flushed = log.flush_appended(log.end_offset());
            readers[index].as_ref().inspect(|signal| signal.wake());
            flushed
        });
        for ((log, readers), outcome) in logs.iter().zip(&readers).zip(outcomes) {
            match outcome {
                Err(e) if e.kind().is_retriable() => self.sync_soon(log, readers.as_ref()),
                Err(e) if !log.is_deleted() => warnings.warn(e),
                _ => {}
            }
        }
        let due = self.due.lock();
        due.wakes
            .iter()
            .map(|(at, _)| *at)
            .chain(due.sync)
            .min()
            .unwrap_or(Deadline::NEVER)
    }

    /// For a read-only store: wakes the readers whose logs may have changed, and which then refresh them.
    pub(super) fn follow(&self, topics: &[Arc<Topic>]) -> Deadline {
        changes::check();
        let mut next = Deadline::NEVER;
        for topic in topics
            .iter()
            .filter(|topic| topic.signal.has_waiters.load(SeqCst))
        {
            for log in &topic.logs {
                if log.ring_on_change(&self.bell) || log.next_poll().has_passed() {
                    topic.signal.wake();
                    break;
                }
                next = next.or_earlier(log.next_poll());
            }
        }
        next
    }
}
