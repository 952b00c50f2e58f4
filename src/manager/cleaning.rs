//! Keeps the cleaner and other changes of a log apart, like Kafka's `LogCleanerManager`. Implements cleaner.md 1.1-1.6, 1.14,
//! 1.15, 10.
//!
//! A thread that changes what the cleaner reads waits for the end of the running pass, and delays the next one meanwhile.
//!
//! *Work* is the exclusive use of a log by a cleaner pass or by retention. A *pause* keeps work from beginning, and pauses nest. A thread
//! *holds* a log while it has either. A `Watch` lets other threads observe, hurry or abort running work.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use arc_swap::ArcSwapOption;

use super::context::Context;
use crate::cleaner::state::States;
use crate::cleaner::throttle::Throttle;
use crate::cleaner::watch::{Progress, Watch};
use crate::config::BrokerConfig;
use crate::error::{Error, ErrorKind, Result};
use crate::io::Bell;
use crate::io::sync::{Condvar, Mutex};
use crate::io::thread::ThreadId;
use crate::log::{Event, EventKind};
use crate::types::TopicPartition;

/// The longest that a waiting thread sleeps before it checks its condition again.
const WAIT: Duration = Duration::from_millis(100);

/// Whether this thread can delete or rewrite the segments of a log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Availability {
    #[default]
    Free,
    /// Another thread works on the log, so this one can once that has finished.
    Busy,
    /// The program has paused its cleaning, or this thread is working on it.
    Paused,
}

/// Which logs are being cleaned, are paused, or cannot be cleaned.
#[derive(Debug)]
pub(super) struct Cleaning {
    context: Arc<Context>,
    /// For each log, whether it is free, has running work, or is paused.
    states: Mutex<States>,
    /// Notified when work or a pause ends.
    changed: Condvar,
    /// The threads that hold each log. Such a hold ends by itself, so it is worth waiting for. The program's own pauses are not listed
    /// here.
    users: Mutex<BTreeMap<TopicPartition, Vec<ThreadId>>>,
    /// How often the program has paused each log. `states` counts these pauses too. Locked before `states`.
    program_pauses: Mutex<BTreeMap<TopicPartition, u32>>,
    /// The logs that a move has paused.
    moving: Mutex<BTreeSet<TopicPartition>>,
    /// For each directory with a size limit, the work that is using its headroom to rewrite segments, and the thread that runs it. Only one
    /// at a time may.
    rewrites: Mutex<BTreeMap<PathBuf, (ThreadId, Arc<Watch>)>>,
    /// The logs on which a pass failed, and why. The cleaner skips them until they are compacted explicitly.
    uncleanable: Mutex<BTreeMap<TopicPartition, Error>>,
    /// `log.cleaner.io.max.bytes.per.second`, for all passes together.
    throttle: ArcSwapOption<Throttle>,
    /// Whether the cleaner should have a turn before its backoff has passed.
    is_turn_requested: AtomicBool,
    /// Wakes the cleaner's threads. It lives as long as the background threads do.
    threads: Mutex<Weak<Bell>>,
}

impl Cleaning {
    pub(super) fn new(context: &Arc<Context>, broker: &BrokerConfig) -> Self {
        let cleaning = Self {
            context: Arc::clone(context),
            states: Mutex::default(),
            changed: Condvar::default(),
            users: Mutex::default(),
            program_pauses: Mutex::default(),
            moving: Mutex::default(),
            rewrites: Mutex::default(),
            uncleanable: Mutex::default(),
            throttle: ArcSwapOption::empty(),
            is_turn_requested: AtomicBool::new(false),
            threads: Mutex::default(),
        };
        cleaning.set_rate(broker);
        cleaning
    }

    /// Sets the rate of later passes. Running passes keep theirs.
    pub(super) fn set_rate(&self, broker: &BrokerConfig) {
        let throttle = Throttle::new(broker.cleaner.io_max_bytes_per_second, self.context.clock());
        self.throttle.store(throttle.map(Arc::new));
    }

    pub(super) fn throttle(&self) -> Option<Arc<Throttle>> {
        self.throttle.load_full()
    }

    /// Records that the manager has background threads, which `wake` wakes.
    pub(super) fn link_threads(&self, wake: &Arc<Bell>) {
        *self.threads.lock() = Arc::downgrade(wake);
    }

    /// Whether the manager has background threads.
    pub(super) fn has_threads(&self) -> bool {
        self.threads.lock().strong_count() > 0
    }

    /// Ends the cleaner's backoff, in its threads or at the next tick.
    pub(super) fn request_turn(&self) {
        self.is_turn_requested.store(true, Ordering::SeqCst);
        let wake = self.threads.lock().upgrade();
        wake.inspect(|wake| wake.ring());
    }

    /// Returns whether `Self::request_turn` was called since the last call.
    pub(super) fn take_turn_request(&self) -> bool {
        self.is_turn_requested.swap(false, Ordering::SeqCst)
    }

    /// Waits until a log's state changes, or for a tenth of a second.
    pub(super) fn wait_for_change(&self) {
        self.changed.wait_for(&mut self.states.lock(), WAIT);
    }

    pub(super) fn availability(&self, partition: &TopicPartition) -> Availability {
        let states = self.states.lock();
        if states.is_free(partition) {
            return Availability::Free;
        }
        match self.users.lock().get(partition) {
            Some(users) if !users.contains(&ThreadId::current()) => Availability::Busy,
            _ => Availability::Paused,
        }
    }

    /// Whether this thread holds a log, so that waiting for another holder could deadlock.
    pub(super) fn is_held_by_caller(&self) -> bool {
        let caller = ThreadId::current();
        let all = self.users.lock();
        all.values().any(|users| users.contains(&caller))
    }

    /// The pass of another thread that uses the headroom of `dir`.
    pub(super) fn rewrite_in(&self, dir: &Path) -> Option<Arc<Watch>> {
        let (thread, watch) = self.rewrites.lock().get(dir)?.clone();
        (thread != ThreadId::current()).then_some(watch)
    }

    /// Waits until the state of some log changes, or for `WAIT`. Returns at once if all of `logs` are free. The passes that run on them are
    /// no longer throttled, because a writer is waiting for them.
    pub(super) fn wait_for_any(&self, logs: &[TopicPartition]) {
        let mut states = self.states.lock();
        for watch in logs.iter().filter_map(|log| states.running(log)) {
            watch.hurry();
        }
        if logs.iter().any(|log| !states.is_free(log)) {
            self.changed.wait_for(&mut states, WAIT);
        }
    }

    /// Aborts the log's running pass, and waits until no other thread works on it. It holds nothing while it waits.
    pub(super) fn wait_for_others(&self, partition: &TopicPartition) -> Result<()> {
        drop(self.hold(partition)?);
        while self.availability(partition) == Availability::Busy {
            self.wait_for_any(std::slice::from_ref(partition));
        }
        Ok(())
    }

    /// Records that this thread holds the log, and returns the thread's id for `Self::remove_user`.
    fn add_user(&self, partition: &TopicPartition) -> ThreadId {
        let user = ThreadId::current();
        let mut all = self.users.lock();
        all.entry(partition.clone()).or_default().push(user);
        user
    }

    fn remove_user(&self, partition: &TopicPartition, user: ThreadId) {
        let mut all = self.users.lock();
        if let Some(users) = all.get_mut(partition)
            && let Some(at) = users.iter().position(|known| *known == user)
        {
            users.swap_remove(at);
            if users.is_empty() {
                all.remove(partition);
            }
        }
    }

    /// Wakes the threads that wait for a log's state, and the writers that wait for space.
    fn notify(&self) {
        self.changed.notify_all();
        self.context.shared().spaces().waiters().wake();
    }

    /// Marks a log as being cleaned. Returns `None` if it already is, or is paused.
    pub(super) fn begin<'a>(&'a self, partition: &'a TopicPartition) -> Result<Option<Work<'a>>> {
        let mut states = self.states.lock();
        // A close first marks the manager as closed, and then aborts the running passes under this lock.
        self.context.check_open()?;
        Ok(Work::begin(self, &mut states, partition))
    }

    /// As [`Self::begin`], but fails with BUSY or CLEAN_PAUSED if the log is not free.
    pub(super) fn begin_or_fail<'a>(&'a self, partition: &'a TopicPartition) -> Result<Work<'a>> {
        self.begin(partition)?
            .ok_or_else(|| self.not_free(partition))
    }

    /// As [`Self::begin`], even during a close. A pause or a close waits for the end of the work.
    pub(super) fn begin_if_free<'a>(&'a self, partition: &'a TopicPartition) -> Option<Work<'a>> {
        Work::begin(self, &mut self.states.lock(), partition)
    }

    /// As `Self::begin_if_free`, but first aborts the work of another thread, and waits until other threads have released the log. Returns
    /// `None` if the program or a move has paused the log, because that may last for any time. A thread that already holds a log does not
    /// wait.
    pub(super) fn begin_urgently<'a>(&'a self, partition: &'a TopicPartition) -> Option<Work<'a>> {
        let may_wait = !self.is_held_by_caller();
        let mut states = self.states.lock();
        while may_wait && !states.is_free(partition) {
            if let Some(running) = states.running(partition) {
                running.abort();
            } else if self.moving.lock().contains(partition)
                || !self.users.lock().contains_key(partition)
            {
                return None;
            }
            self.changed.wait_for(&mut states, WAIT);
        }
        Work::begin(self, &mut states, partition)
    }

    /// Runs the `work` of a move while the log's cleaning is paused.
    pub(super) fn hold_for_move<T>(
        &self,
        partition: &TopicPartition,
        work: impl FnOnce() -> Result<T>,
    ) -> Result<T> {
        let _paused = self.hold(partition)?;
        self.moving.lock().insert(partition.clone());
        let outcome = work();
        self.moving.lock().remove(partition);
        outcome
    }

    /// Pauses a partition for the program, until [`Self::resume_for_program`] or the deletion of its log. `check_log` fails if the
    /// caller's log is deleted. It runs under the lock that [`Self::forget`] takes, so no pause can outlast a deletion.
    pub(super) fn pause_for_program(
        &self,
        partition: &TopicPartition,
        check_log: impl Fn() -> Result<()>,
    ) -> Result<()> {
        let _held = self.hold(partition)?;
        let mut pauses = self.program_pauses.lock();
        check_log()?;
        // The log is held, so this does not wait.
        self.pause(partition)?;
        *pauses.entry(partition.clone()).or_default() += 1;
        Ok(())
    }

    /// Ends one of the program's pauses. Returns false if it has none, because the program cannot end klog's own pauses.
    pub(super) fn resume_for_program(
        &self,
        partition: &TopicPartition,
        check_log: impl Fn() -> Result<()>,
    ) -> Result<bool> {
        let mut pauses = self.program_pauses.lock();
        check_log()?;
        match pauses.get_mut(partition) {
            None => return Ok(false),
            Some(1) => _ = pauses.remove(partition),
            Some(count) => *count -= 1,
        }
        self.resume(partition).map(|()| true)
    }

    /// Ends the program's pauses of a deleted log, and forgets that it was uncleanable.
    pub(super) fn forget(&self, partition: &TopicPartition) {
        let pauses = self.program_pauses.lock().remove(partition);
        for _ in 0..pauses.unwrap_or(0) {
            let resumed = self.resume(partition);
            debug_assert!(resumed.is_ok(), "`states` counts each pause of the program");
        }
        self.clear_uncleanable(partition);
    }

    /// Aborts the log's running pass, waits for its end, and adds one pause.
    fn pause(&self, partition: &TopicPartition) -> Result<()> {
        let mut states = self.states.lock();
        // Another thread is already waiting for the end of the same pass. This call adds a pause after it.
        while states.is_aborted(partition) {
            self.changed.wait_for(&mut states, WAIT);
        }
        let must_wait = states.abort_and_pause(partition)?;
        while must_wait && !states.is_paused(partition) {
            self.changed.wait_for(&mut states, WAIT);
        }
        Ok(())
    }

    fn resume(&self, partition: &TopicPartition) -> Result<()> {
        let resumed = self.states.lock().resume(partition);
        self.notify();
        resumed
    }

    /// Aborts the log's running pass, and pauses its cleaning until the result is dropped.
    pub(super) fn hold<'a>(&'a self, partition: &'a TopicPartition) -> Result<Paused<'a>> {
        let user = self.add_user(partition);
        self.pause(partition)
            .inspect_err(|_| self.remove_user(partition, user))?;
        Ok(Paused(self, partition, user))
    }

    /// Aborts all passes and waits for their end, for a close.
    pub(super) fn abort_all(&self) {
        debug_assert!(self.context.check_open().is_err(), "others would begin");
        let mut states = self.states.lock();
        states.abort_all();
        while states.any_runs() {
            self.changed.wait_for(&mut states, WAIT);
        }
    }

    /// The error for a log that [`Self::begin`] refused.
    pub(super) fn not_free(&self, partition: &TopicPartition) -> Error {
        let (kind, what) = if self.states.lock().is_paused(partition) {
            (ErrorKind::CleanPaused, "paused; resume it first")
        } else {
            (ErrorKind::Busy, "already running")
        };
        Error::new(kind, format!("the cleaning of {partition} is {what}"))
            .in_partition(partition.partition)
    }

    /// The progress of the log's running pass, if there is one.
    pub(super) fn progress(&self, partition: &TopicPartition) -> Option<Progress> {
        let running = self.states.lock().running(partition);
        running.map(|watch| watch.progress())
    }

    pub(super) fn uncleanable(&self) -> Vec<(TopicPartition, Error)> {
        self.uncleanable.lock().clone().into_iter().collect()
    }

    pub(super) fn why_uncleanable(&self, partition: &TopicPartition) -> Option<Error> {
        self.uncleanable.lock().get(partition).cloned()
    }

    pub(super) fn is_uncleanable(&self, partition: &TopicPartition) -> bool {
        self.uncleanable.lock().contains_key(partition)
    }

    /// Marks a log as uncleanable after a failed pass, unless the failure was not caused by the log.
    pub(super) fn record_failure(&self, partition: &TopicPartition, error: &Error) {
        let mut marked = self.uncleanable.lock();
        if !error.is_io()
            && !is_transient(error.kind())
            && marked.insert(partition.clone(), error.clone()).is_none()
        {
            self.context.emit(EventKind::TaskFailed, |event| Event {
                partition: Some(partition.clone()),
                text: format!(
                    "the cleaner skips {partition} until it is compacted explicitly: {error}"
                ),
                ..event.with_error(error)
            });
        }
    }

    /// Lets the cleaner try a log again after retention has deleted segments, among which may have been the corrupt one.
    pub(super) fn segments_deleted(&self, partition: &TopicPartition) {
        let mut marked = self.uncleanable.lock();
        if marked.get(partition).is_some_and(Error::is_corrupt_data) {
            marked.remove(partition);
        }
    }

    pub(super) fn clear_uncleanable(&self, partition: &TopicPartition) {
        self.uncleanable.lock().remove(partition);
    }
}

/// Whether a later pass may succeed after this failure.
const fn is_transient(kind: ErrorKind) -> bool {
    matches!(
        kind,
        ErrorKind::Cancelled
            | ErrorKind::CleanAborted
            | ErrorKind::CleanPaused
            | ErrorKind::TimedOut
            | ErrorKind::Closed
            | ErrorKind::UnknownTopicOrPartition
            | ErrorKind::DirOffline
            | ErrorKind::KafkaStorage
            | ErrorKind::NoMemory
            | ErrorKind::NoSpace
            | ErrorKind::NoFiles
            | ErrorKind::Busy
            | ErrorKind::InvalidConfig
    )
}

/// The cleaner's exclusive use of a log, which ends at the latest when this is dropped.
pub(super) struct Work<'a> {
    /// `None` once the work has ended.
    cleaning: Option<&'a Cleaning>,
    partition: &'a TopicPartition,
    watch: Arc<Watch>,
    user: ThreadId,
}

impl<'a> Work<'a> {
    fn begin(all: &'a Cleaning, states: &mut States, log: &'a TopicPartition) -> Option<Self> {
        Some(Self {
            cleaning: Some(all),
            partition: log,
            watch: states.begin(log)?,
            user: all.add_user(log),
        })
    }

    pub(super) fn watch(&self) -> &Watch {
        &self.watch
    }

    /// Waits until no other work uses the headroom of `dir`, and reserves it until this work ends. `check` is called during the wait, and
    /// its error is returned.
    pub(super) fn take_headroom(&self, dir: &Path, check: impl Fn() -> Result<()>) -> Result<()> {
        let Some(cleaning) = self.cleaning else {
            return Ok(());
        };
        loop {
            let mut states = cleaning.states.lock();
            let own = || (self.user, Arc::clone(&self.watch));
            let mut rewrites = cleaning.rewrites.lock();
            let holder = rewrites.entry(dir.to_owned()).or_insert_with(own).0;
            drop(rewrites);
            // An aborted pass needs no headroom, because it ends before it writes.
            if holder == self.user || self.watch.is_aborted() {
                return Ok(());
            }
            cleaning.changed.wait_for(&mut states, WAIT);
            drop(states);
            check()?;
        }
    }

    /// Releases the log and any headroom that it has taken. A second call does nothing.
    pub(super) fn end(&mut self) -> Result<()> {
        let Some(cleaning) = self.cleaning.take() else {
            return Ok(());
        };
        let is_own = |watch: &Arc<Watch>| Arc::ptr_eq(watch, &self.watch);
        cleaning
            .rewrites
            .lock()
            .retain(|_, (_, watch)| !is_own(watch));
        let ended = cleaning.states.lock().end(self.partition);
        cleaning.remove_user(self.partition, self.user);
        cleaning.notify();
        ended.map(drop)
    }
}

impl Drop for Work<'_> {
    fn drop(&mut self) {
        let _ = self.end();
    }
}

/// A pause of a log's cleaning, which ends when this is dropped. So a change that fails cannot leave the log paused (KAFKA-15082).
pub(super) struct Paused<'a>(&'a Cleaning, &'a TopicPartition, ThreadId);

impl Drop for Paused<'_> {
    fn drop(&mut self) {
        let _ = self.0.resume(self.1);
        self.0.remove_user(self.1, self.2);
    }
}
