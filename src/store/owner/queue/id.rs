//! Identifies a *job*, a record that a group of workers has read and not finished, by its log and its offset.
//!
//! A group takes jobs from several logs, its *sources*: each partition of the topic, and the group's dead-letter queue, whose records
//! become jobs again when an operator requeues them. The sources are numbered, with the dead-letter queue last. For example, with three
//! partitions the sources 0 to 2 are the partitions, and source 3 is the dead-letter queue.

use crate::types::Offset;

/// One log from which a group takes jobs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Source {
    index: u32,
    is_dead_letters: bool,
}

impl Source {
    /// The source with the number `index`, in a topic with this number of `partitions`. An `index` above `partitions` names no log.
    pub(crate) fn numbered(index: usize, partitions: usize) -> Self {
        Self {
            index: index.try_into().unwrap_or(u32::MAX),
            is_dead_letters: index == partitions,
        }
    }

    /// The dead-letter queue, for a topic with this number of `partitions`.
    pub(super) fn dead_letters(partitions: usize) -> Self {
        Self::numbered(partitions, partitions)
    }

    /// The source's number.
    pub(crate) fn index(self) -> usize {
        self.index as usize
    }

    /// The source's number, as it is sent to a worker to identify a delivery.
    pub(super) fn log_index(self) -> u32 {
        self.index
    }

    pub(crate) fn is_dead_letters(self) -> bool {
        self.is_dead_letters
    }

    /// The job for the record at an offset of this source.
    pub(crate) fn job(self, offset: Offset) -> JobId {
        JobId {
            source: self,
            offset,
        }
    }
}

/// Names a job within its group. Ids sort by source, and then by offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct JobId {
    pub(crate) source: Source,
    pub(crate) offset: Offset,
}

impl JobId {
    /// Sorts before all jobs of the source with this number. It only serves as the start of a range.
    pub(super) fn before_source(index: usize) -> Self {
        Source::numbered(index, usize::MAX).job(Offset::NONE)
    }
}
