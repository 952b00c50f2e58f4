//! Wakes the sessions that wait for the records of one topic, or for disk space. A session is one open store handle.
//!
//! No request blocks until they come. One that finds nothing enlists its session and replies at once; the woken session repeats it.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Weak};

use super::idle_workers::IdleWorkers;
use super::key_waiters::KeyWaiters;
use crate::io::sync::Mutex;
use crate::store::owner::sessions::Session;

pub(crate) struct Signal {
    /// What the sessions are woken with, so that they know which requests to repeat.
    channel: String,
    /// Counts the changes.
    version: AtomicU64,
    /// Lets a change skip the lock while nobody waits.
    has_waiters: AtomicBool,
    waiting: Mutex<Waiting>,
    key_waiters: KeyWaiters,
}

#[derive(Default)]
struct Waiting {
    /// Every change wakes all of these.
    sessions: Vec<Weak<Session>>,
    workers: IdleWorkers,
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

    /// Wakes the session once, at the first change after `version`. If it is `idle_in` a group, a send may call another instead.
    pub(crate) fn enlist(&self, session: &Arc<Session>, version: u64, idle_in: Option<&str>) {
        let mut waiting = self.waiting.lock();
        if let Some(group) = idle_in {
            waiting.workers.enlist(group, session);
        } else {
            let sessions = &mut waiting.sessions;
            sessions
                .retain(|other| other.strong_count() > 0 && other.as_ptr() != Arc::as_ptr(session));
            sessions.push(Arc::downgrade(session));
        }
        self.has_waiters.store(true, SeqCst);
        drop(waiting);
        // A change between the attempt and now has found nobody to wake.
        if self.version() != version {
            session.peer().wake(&self.channel);
        }
    }

    pub(crate) fn wake(&self) {
        self.note_change();
        self.wake_chosen(|waiting, woken| {
            woken.append(&mut waiting.sessions);
            waiting.workers.take_all(woken);
        });
    }

    /// As [`Self::wake`], but calls only one idle worker of each group. Returns whether [`Self::wake_unanswered`] must follow.
    pub(super) fn wake_for_send(&self) -> bool {
        self.note_change();
        self.wake_chosen(|waiting, woken| {
            woken.append(&mut waiting.sessions);
            waiting.workers.call(None, woken)
        })
    }

    /// Calls the next idle worker if the group `has_more` jobs. Returns as [`Self::wake_for_send`].
    pub(super) fn pass_on(&self, group: &str, version: u64, has_more: bool) -> bool {
        self.wake_chosen(|waiting, woken| {
            // The request says nothing about a later send, whose call stays open.
            if !has_more && self.version() == version {
                waiting.workers.settle(group);
            }
            has_more && waiting.workers.call(Some(group), woken)
        })
    }

    pub(super) fn wake_unanswered(&self) {
        self.wake_chosen(|waiting, woken| waiting.workers.take_unanswered(woken));
    }

    /// Wakes the sessions that `choose` moves to its second argument.
    fn wake_chosen<T: Default>(
        &self,
        choose: impl FnOnce(&mut Waiting, &mut Vec<Weak<Session>>) -> T,
    ) -> T {
        if !self.has_waiters() {
            return T::default();
        }
        let mut woken = Vec::new();
        let mut waiting = self.waiting.lock();
        let result = choose(&mut waiting, &mut woken);
        self.has_waiters.store(
            !waiting.sessions.is_empty() || !waiting.workers.is_empty(),
            SeqCst,
        );
        drop(waiting);
        for session in woken.iter().filter_map(Weak::upgrade) {
            session.peer().wake(&self.channel);
        }
        result
    }

    /// Counts a change without waking anybody. The caller calls [`Self::wake`] later, to make refused writers pause.
    pub(super) fn note_change(&self) {
        self.version.fetch_add(1, SeqCst);
    }

    pub(super) fn has_waiters(&self) -> bool {
        self.has_waiters.load(SeqCst)
    }
}
