//! Schedules the removal of `.deleted` files for all logs of a manager. The manager asks here which logs have files due, so that it
//! need not visit every log.

use std::collections::BTreeSet;

use crate::io::sync::Mutex;
use crate::types::{TimestampMs, TopicPartition};

/// The logs that have `.deleted` files, ordered by the monotonic time at which those are due. An entry may remain after its files have
/// been removed.
#[derive(Debug, Default)]
pub(crate) struct Removals(Mutex<BTreeSet<(TimestampMs, TopicPartition)>>);

impl Removals {
    /// Records that the log of `partition` has files to remove at `due`.
    pub(crate) fn schedule(&self, partition: &TopicPartition, due: TimestampMs) {
        self.0.lock().insert((due, partition.clone()));
    }

    /// Removes and returns the logs that have files due at `now`.
    pub(crate) fn take_due(&self, now: TimestampMs) -> BTreeSet<TopicPartition> {
        let mut all = self.0.lock();
        let mut due = BTreeSet::new();
        while all.first().is_some_and(|(at, _)| *at <= now) {
            due.extend(all.pop_first().map(|(_, partition)| partition));
        }
        due
    }

    /// Returns when the next files are due.
    pub(crate) fn next_due(&self) -> Option<TimestampMs> {
        self.0.lock().first().map(|(due, _)| *due)
    }
}
