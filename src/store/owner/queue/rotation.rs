//! How long the workers of a group stay with one partition.
//!
//! The partitions usually take turns after each *job*, a record that is handed to a worker. In a nearly full store that would finish a few
//! jobs in every segment and free none, while the workers' own writes use up the space that is reserved for consumers. So in such a store a
//! turn lasts until the records that it has handed out add up to an eighth of the size limit.

use crate::io::Request;
use crate::manager::Manager;
use crate::store::owner::topics::Topic;

#[derive(Default)]
pub(super) struct Rotation {
    /// The index of the log whose turn it is.
    log_index: usize,
    /// The size of the jobs that have started in this turn.
    bytes: u64,
}

impl Rotation {
    /// Counts a job that starts in the log `log_index`, and whose record has this number of `bytes`. Returns the index of the log from
    /// which to take the next job, or `None` if the usual turns apply.
    pub(super) fn note_start(
        &mut self,
        manager: &Manager,
        topic: &Topic,
        log_index: usize,
        bytes: usize,
    ) -> Option<usize> {
        let limit = nearly_reached_limit(manager, topic)?;
        if std::mem::replace(&mut self.log_index, log_index) != log_index {
            self.bytes = 0;
        }
        self.bytes += bytes as u64;
        if self.bytes < limit / 8 {
            return Some(log_index);
        }
        self.bytes = 0;
        Some(log_index + 1)
    }
}

/// The size limit of the store or of the topic, if less than a quarter of it is free. Returns `None` for a topic with one partition, which
/// has no turns.
fn nearly_reached_limit(manager: &Manager, topic: &Topic) -> Option<u64> {
    if topic.logs().len() == 1 {
        return None;
    }
    let tight = manager
        .usage()
        .filter(|usage| usage.shortfall(&Request::of(usage.budget.limit / 4)) > 0);
    tight.map(|usage| usage.budget.limit).or_else(|| {
        let own = topic.config().retention_bytes;
        own.filter(|limit| topic.bytes() > limit - limit / 4)
    })
}
