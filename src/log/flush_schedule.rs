//! When the logs of a manager must be flushed to honour `flush.ms`.
//!
//! The first unflushed append adds its log, due `flush.ms` later, and a tick flushes the logs that are due. If
//! `log.flush.scheduler.interval.ms` is set, the schedule stays empty and Kafka's periodic check applies.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use parking_lot::Mutex;

use crate::io::Bell;
use crate::types::{TimestampMs, TopicPartition};

/// The pending flushes, in monotonic time.
#[derive(Debug)]
pub(crate) struct FlushSchedule {
    /// Wakes the background thread. `None` disables the schedule.
    wake: Option<Arc<Bell>>,
    pending: Mutex<BTreeSet<(TimestampMs, TopicPartition)>>,
    /// The shortest `flush.ms` that any log has had.
    shortest_ms: AtomicI64,
}

impl FlushSchedule {
    pub(crate) fn new(wake: Option<Arc<Bell>>) -> Self {
        Self {
            wake,
            pending: Mutex::default(),
            shortest_ms: AtomicI64::new(i64::MAX),
        }
    }

    /// Records the `flush.ms` of a log.
    pub(super) fn note_interval(&self, flush_ms: i64) {
        if self.wake.is_some() {
            self.shortest_ms.fetch_min(flush_ms, Ordering::SeqCst);
        }
    }

    pub(super) fn add(&self, partition: &TopicPartition, due: TimestampMs) {
        let Some(wake) = &self.wake else { return };
        let mut pending = self.pending.lock();
        if pending.first().is_none_or(|(first, _)| due < *first) {
            wake.ring();
        }
        pending.insert((due, partition.clone()));
    }

    /// Removes and returns the logs that are due at `now`.
    pub(crate) fn take_due(&self, now: TimestampMs) -> Vec<TopicPartition> {
        let mut pending = self.pending.lock();
        let mut due = Vec::new();
        while pending.first().is_some_and(|(at, _)| *at <= now) {
            due.extend(pending.pop_first().map(|(_, partition)| partition));
        }
        due
    }

    /// The earliest pending flush.
    pub(crate) fn first(&self) -> Option<(TimestampMs, TopicPartition)> {
        self.pending.lock().first().cloned()
    }

    /// The earliest time at which an append after `now` can make a flush due. An append cannot wake a program that calls
    /// `tick` itself, so that program must return by then.
    pub(crate) fn horizon(&self, now: TimestampMs) -> TimestampMs {
        let shortest_ms = self.shortest_ms.load(Ordering::SeqCst);
        TimestampMs(now.0.saturating_add(shortest_ms.max(1)))
    }
}
