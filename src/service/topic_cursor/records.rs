//! The records of one call of a topic's cursor.

use std::collections::VecDeque;
use std::ops::Range;

use super::partition::Partition;
use crate::format::record::Record;
use crate::log::RecordSlice;

/// Some of the records that the cursor of a partition has decoded last.
pub(super) struct Run {
    /// Its index in the topic's cursor.
    pub(super) partition: usize,
    pub(super) records: Range<usize>,
}

/// The records of one call of a [`TopicCursor`](super::TopicCursor). They borrow its buffers.
#[derive(Clone, Copy)]
pub struct TopicRecords<'c> {
    partitions: &'c [Partition],
    runs: &'c VecDeque<Run>,
    len: usize,
}

impl<'c> TopicRecords<'c> {
    /// The first `len` records of `runs`.
    pub(super) fn new(partitions: &'c [Partition], runs: &'c VecDeque<Run>, len: usize) -> Self {
        Self {
            partitions,
            runs,
            len,
        }
    }

    /// Returns the number of records.
    #[must_use]
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether there are no records.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Iterates over the records, each with the number of its partition.
    pub fn iter(&self) -> impl Iterator<Item = (i32, Record<'c>)> + use<'c> {
        let numbered = |(number, records): (i32, RecordSlice<'c>)| {
            records.iter().map(move |record| (number, record))
        };
        self.runs().flat_map(numbered)
    }

    /// Iterates over the consecutive records of one partition at a time, with its number.
    #[doc(hidden)]
    pub fn runs(&self) -> impl Iterator<Item = (i32, RecordSlice<'c>)> + use<'c> {
        let (partitions, mut left) = (self.partitions, self.len);
        self.runs.iter().map_while(move |run| {
            let (partition, count) = (&partitions[run.partition], run.records.len().min(left));
            left -= count;
            let records = partition
                .cursor
                .given_last()
                .part(run.records.start..run.records.start + count);
            (count > 0).then(|| (partition.number(), records))
        })
    }
}
