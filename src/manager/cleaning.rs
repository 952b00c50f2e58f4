//! Keeps the cleaner and other changes of a log apart, like Kafka's `LogCleanerManager`. Implements cleaner.md 1.1-1.6, 1.14,
//! 1.15, 10.
//!
//! A thread that changes what the cleaner reads waits for the end of the running pass, and delays the next one meanwhile.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwapOption;
use parking_lot::{Condvar, Mutex};

use super::context::Context;
use crate::cleaner::state::States;
use crate::cleaner::throttle::Throttle;
use crate::cleaner::watch::{Progress, Watch};
use crate::config::BrokerConfig;
use crate::error::{Error, ErrorKind, Result};
use crate::log::{Event, EventKind};
use crate::types::TopicPartition;

/// The longest that a waiting thread sleeps before it checks its condition again.
const WAIT: Duration = Duration::from_millis(100);

/// Which logs are being cleaned, are paused, or cannot be cleaned.
#[derive(Debug)]
pub(super) struct Cleaning {
    context: Arc<Context>,
    states: Mutex<States>,
    changed: Condvar,
    /// The logs on which a pass failed, and why. The cleaner skips them until they are compacted explicitly.
    uncleanable: Mutex<BTreeMap<TopicPartition, Error>>,
    /// `log.cleaner.io.max.bytes.per.second`, for all passes together.
    throttle: ArcSwapOption<Throttle>,
}

impl Cleaning {
    pub(super) fn new(context: &Arc<Context>, broker: &BrokerConfig) -> Self {
        let cleaning = Self {
            context: Arc::clone(context),
            states: Mutex::default(),
            changed: Condvar::new(),
            uncleanable: Mutex::default(),
            throttle: ArcSwapOption::empty(),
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

    /// Waits until a log's state changes, or for a tenth of a second.
    pub(super) fn wait_for_change(&self) {
        self.changed.wait_for(&mut self.states.lock(), WAIT);
    }

    /// Marks a log as being cleaned. Returns `None` if it already is, or is paused.
    pub(super) fn begin<'a>(&'a self, partition: &'a TopicPartition) -> Result<Option<Work<'a>>> {
        let mut states = self.states.lock();
        // A close first marks the manager as closed, and then aborts the running passes under this lock.
        self.context.check_open()?;
        Ok(Work::begin(self, &mut states, partition))
    }

    /// As [`Self::begin`], even during a close. A pause or a close waits for the end of the work.
    pub(super) fn begin_if_free<'a>(&'a self, partition: &'a TopicPartition) -> Option<Work<'a>> {
        Work::begin(self, &mut self.states.lock(), partition)
    }

    pub(super) fn pause(&self, partition: &TopicPartition) -> Result<()> {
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

    pub(super) fn resume(&self, partition: &TopicPartition) -> Result<()> {
        let resumed = self.states.lock().resume(partition);
        self.changed.notify_all();
        resumed
    }

    /// Aborts the log's running pass, and pauses its cleaning until the result is dropped.
    pub(super) fn hold<'a>(&'a self, partition: &'a TopicPartition) -> Result<Paused<'a>> {
        self.pause(partition).map(|()| Paused(self, partition))
    }

    /// As [`Self::hold`], but returns `None` at once if the log is being cleaned or is paused.
    pub(super) fn try_hold<'a>(&'a self, log: &'a TopicPartition) -> Result<Option<Paused<'a>>> {
        let mut states = self.states.lock();
        if !states.is_free(log) {
            return Ok(None);
        }
        states.abort_and_pause(log).map(|_| Some(Paused(self, log)))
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

    pub(super) fn progress(&self, partition: &TopicPartition) -> Option<Progress> {
        let running = self.states.lock().running(partition);
        running.map(|watch| watch.progress())
    }

    pub(super) fn uncleanable(&self) -> Vec<(TopicPartition, Error)> {
        self.uncleanable.lock().clone().into_iter().collect()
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
            | ErrorKind::InvalidConfig
    )
}

/// The cleaner's exclusive use of a log, which ends at the latest when this is dropped.
pub(super) struct Work<'a> {
    /// `None` once the work has ended.
    cleaning: Option<&'a Cleaning>,
    partition: &'a TopicPartition,
    watch: Arc<Watch>,
}

impl<'a> Work<'a> {
    fn begin(all: &'a Cleaning, states: &mut States, log: &'a TopicPartition) -> Option<Self> {
        Some(Self {
            cleaning: Some(all),
            partition: log,
            watch: states.begin(log)?,
        })
    }

    pub(super) fn watch(&self) -> &Watch {
        &self.watch
    }

    pub(super) fn end(&mut self) -> Result<()> {
        self.cleaning.take().map_or(Ok(()), |cleaning| {
            let ended = cleaning.states.lock().end(self.partition);
            cleaning.changed.notify_all();
            ended.map(drop)
        })
    }
}

impl Drop for Work<'_> {
    fn drop(&mut self) {
        let _ = self.end();
    }
}

/// Resumes when dropped, however the change ended (KAFKA-15082).
pub(super) struct Paused<'a>(&'a Cleaning, &'a TopicPartition);

impl Drop for Paused<'_> {
    fn drop(&mut self) {
        let _ = self.0.resume(self.1);
    }
}
