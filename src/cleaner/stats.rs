//! The statistics of a cleaning pass: bytes read and written, and what happened to each record and batch.
//!
//! The *fate* of a record or batch is whether it was kept, and why.
//!
//! The C API exposes the statistics in klog.h. Implements tests/spec/cleaner.md 11.1.

use std::ops::AddAssign;

use super::filter::{Fate, Outcome, Retention};
use crate::types::Offset;

/// What the cleaner did with a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BatchFate {
    /// The batch was deleted without reading its records.
    DeletedUnread,
    /// The batch was deleted, because none of its records was kept.
    Deleted,
    /// An empty batch was kept, because it is the last batch of its producer.
    EmptyForProducer,
    /// An empty batch was kept, because it is the last batch below the high watermark.
    EmptyAtHighWatermark,
    /// The batch was copied unchanged.
    Verbatim,
    /// The batch was rewritten without a delete horizon.
    Rewritten,
    /// The batch was rewritten with a delete horizon.
    RewrittenWithHorizon,
}

impl BatchFate {
    /// All variants, in the order of their discriminants.
    pub const ALL: [Self; 7] = [
        Self::DeletedUnread,
        Self::Deleted,
        Self::EmptyForProducer,
        Self::EmptyAtHighWatermark,
        Self::Verbatim,
        Self::Rewritten,
        Self::RewrittenWithHorizon,
    ];

    /// Returns the fate of a batch. `outcome` is what was written in its place, and `retention` says why a batch without kept records
    /// was deleted or kept.
    pub(super) const fn of(outcome: Outcome, retention: Retention) -> Self {
        match (outcome, retention) {
            (Outcome::Nothing, Retention::Delete) => Self::DeletedUnread,
            (Outcome::Nothing, _) => Self::Deleted,
            (Outcome::Empty, Retention::RetainEmptyAtHighWatermark) => Self::EmptyAtHighWatermark,
            (Outcome::Empty, _) => Self::EmptyForProducer,
            (Outcome::Verbatim, _) => Self::Verbatim,
            (Outcome::Rewritten(None), _) => Self::Rewritten,
            (Outcome::Rewritten(Some(_)), _) => Self::RewrittenWithHorizon,
        }
    }
}

/// The counters of a pass. Those of the copying phase match Kafka's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Stats {
    /// The bytes of the batches that the mapping phase read.
    pub mapped_bytes: u64,
    /// The records that the mapping phase mapped or skipped. A control batch counts as one.
    pub mapped_records: u64,
    /// The bytes of the batches that the copying phase read.
    pub read_bytes: u64,
    /// The records that the copying phase read. This excludes batches that were deleted unread.
    pub read_records: u64,
    /// The bytes of the batches that the copying phase produced, including those of segments that stayed in place.
    pub written_bytes: u64,
    /// The number of slots that fit in the offset map's memory.
    pub map_slots: u64,
    /// The number of keys in the offset map.
    pub map_keys: u64,
    /// How long the throttle delayed the pass.
    pub throttled_ms: u64,
    /// One counter for each [`Fate`], indexed by its discriminant.
    records: [u64; Fate::ALL.len()],
    /// One counter for each [`BatchFate`], indexed by its discriminant.
    batches: [u64; BatchFate::ALL.len()],
    /// The written bytes by the mean size of their batch's records. Entry `n` is for sizes from `2^n` on, and below `2^(n + 1)`.
    bytes_by_record_size: [u64; 32],
}

impl Stats {
    /// Returns the number of records with this fate.
    #[must_use]
    pub fn records(&self, fate: Fate) -> u64 {
        self.records.get(fate as usize).copied().unwrap_or(0)
    }

    /// Returns the number of batches with this fate.
    #[must_use]
    pub fn batches(&self, fate: BatchFate) -> u64 {
        self.batches.get(fate as usize).copied().unwrap_or(0)
    }

    /// Returns the number of records that were kept.
    #[must_use]
    pub fn kept_records(&self) -> u64 {
        let kept = Fate::ALL.into_iter().filter(|fate| fate.keeps());
        kept.map(|fate| self.records(fate)).sum()
    }

    /// Counts `records` records with this fate.
    #[inline]
    pub(super) fn count(&mut self, fate: Fate, records: u64) {
        if let Some(counter) = self.records.get_mut(fate as usize) {
            *counter += records;
        }
    }

    /// Counts a batch that the pass has produced.
    pub(super) fn count_written(&mut self, bytes: u64, records: u64) {
        self.written_bytes += bytes;
        let class = (bytes / records.max(1)).max(1).ilog2();
        if let Some(counter) = self.bytes_by_record_size.get_mut(class as usize) {
            *counter += bytes;
        }
    }

    /// Estimates how few of the written records can add up to `bytes`, by taking the largest first. If the records of each batch have equal
    /// sizes, the estimate is never too high.
    pub(crate) fn fewest_records_with(&self, bytes: u64) -> u64 {
        let (mut records, mut missing) = (0, bytes);
        for (class, class_bytes) in self.bytes_by_record_size.iter().enumerate().rev() {
            let taken = missing.min(*class_bytes);
            // Divide by the upper bound of the record size in this class.
            records += taken >> (class + 1);
            missing -= taken;
        }
        records
    }

    /// Counts one batch with this fate.
    pub(super) fn count_batch(&mut self, fate: BatchFate) {
        if let Some(counter) = self.batches.get_mut(fate as usize) {
            *counter += 1;
        }
    }
}

impl AddAssign for Stats {
    fn add_assign(&mut self, other: Self) {
        self.mapped_bytes += other.mapped_bytes;
        self.mapped_records += other.mapped_records;
        self.read_bytes += other.read_bytes;
        self.read_records += other.read_records;
        self.written_bytes += other.written_bytes;
        // Each pass has its own offset map, so the total reports the largest one instead of a sum.
        self.map_slots = self.map_slots.max(other.map_slots);
        self.map_keys = self.map_keys.max(other.map_keys);
        self.throttled_ms += other.throttled_ms;
        add_each(&mut self.records, &other.records);
        add_each(&mut self.batches, &other.batches);
        add_each(&mut self.bytes_by_record_size, &other.bytes_by_record_size);
    }
}

fn add_each(counters: &mut [u64], others: &[u64]) {
    for (counter, other) in counters.iter_mut().zip(others) {
        *counter += other;
    }
}

/// The result of a pass or a dry run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cleaned {
    /// The new first dirty offset.
    pub end: Offset,
    /// The counters of the pass.
    pub stats: Stats,
}
