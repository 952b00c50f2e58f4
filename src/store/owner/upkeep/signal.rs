//! Wakes the sessions that wait for the records of one topic, or for disk space. A session is one open store handle.
//!
//! No request blocks until they come. One that finds nothing enlists its session and replies at once; the woken session repeats it.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use super::key_waiters::KeyWaiters;
use crate::store::owner::sessions::Session;

pub(crate) struct Signal {
    /// What the sessions are woken with, so that they know which requests to repeat.
    channel: String,
    /// Counts the changes.
    version: AtomicU64,
    /// Lets a change skip the lock while nobody waits.
    has_waiters: AtomicBool,
    waiting: Mutex<Vec<Weak<Session>>>,
    key_waiters: KeyWaiters,
}

impl Signal {
    pub(crate) fn new(channel: &str) -> Arc<Self> {
        Arc::new(Self {
            channel: channel.to_owned(),
            version: AtomicU64::new(0),
            has_waiters: AtomicBool::new(false),
            waiting: Mutex::default(),
            key_waiters: KeyWaiters::default(),
        })
    }

    /// The calls that wait for single keys of the topic. [`Self::wake`] does not wake those.
    pub(crate) fn key_waiters(&self) -> &KeyWaiters {
        &self.key_waiters
    }

    /// Must be read before the attempt that finds nothing, and be passed to [`Self::enlist`].
    pub(crate) fn version(&self) -> u64 {
        self.version.load(SeqCst)
    }

    /// Wakes the session once, at the first change after `version`.
    pub(crate) fn enlist(&self, session: &Arc<Session>, version: u64) {
        let mut waiting = self.waiting.lock();
        waiting.retain(|other| other.strong_count() > 0 && other.as_ptr() != Arc::as_ptr(session));
        waiting.push(Arc::downgrade(session));
        self.has_waiters.store(true, SeqCst);
        drop(waiting);
        // A change between the attempt and now has found nobody to wake.
        if self.version() != version {
            session.peer().wake(&self.channel);
        }
    }

    pub(crate) fn wake(&self) {
        self.note_change();
        if self.has_waiters.swap(false, SeqCst) {
            let waiting = std::mem::take(&mut *self.waiting.lock());
            for session in waiting.iter().filter_map(Weak::upgrade) {
                session.peer().wake(&self.channel);
            }
        }
    }

    /// Counts a change without waking anybody. The caller calls [`Self::wake`] later, to make refused writers pause.
    pub(super) fn note_change(&self) {
        self.version.fetch_add(1, SeqCst);
    }

    pub(super) fn has_waiters(&self) -> bool {
        self.has_waiters.load(SeqCst)
    }
}
