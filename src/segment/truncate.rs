//! Truncates a segment at a target offset: removes the batch that contains the target, and all later batches.
//!
//! The steps are ordered so that a failure to read or copy changes nothing, and no reader reads beyond the new end:
//! 1. [`Segment::plan_truncation`] computes what will remain.
//! 2. [`Segment::apply_truncation`] applies that plan in memory, and the log publishes its new end.
//! 3. [`SegmentWriter::truncate_file`] truncates the `.log` file, and [`Segment::keep_aborted`] truncates the transaction index.
//!
//! A file with pinned bytes to remove is not truncated in place. Step 1 copies the bytes that remain, and step 3 renames the copy over the
//! file.
//!
//! Implements tests/spec/log.md 2.18.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::index::{GrowingIndexes, Indexes};
use super::scan::BatchScan;
use super::time::MaxTimestamp;
use super::write::SegmentWriter;
use super::{IndexCapacity, Segment};
use crate::error::{Error, Result};
use crate::format::names::SegmentFileKind;
use crate::io::File;
use crate::types::{Offset, TimestampMs};

/// A planned truncation: what will remain of the segment.
#[derive(Debug)]
pub struct SegmentTruncation {
    size_bytes: u64,
    first_removed: Offset,
    indexes: GrowingIndexes,
    max_timestamp: MaxTimestamp,
    /// The number of entries that remain in the transaction index.
    aborted_count: usize,
    /// The copy that will replace the `.log` file, if some of the bytes to remove are pinned ([`super::replace`]).
    replacement: Option<Arc<dyn File>>,
}

impl SegmentTruncation {
    /// Returns the number of bytes that remain in the `.log` file.
    #[must_use]
    pub fn size_bytes(&self) -> u64 {
        self.size_bytes
    }

    /// Returns the first offset that the truncation removes. Batches are removed whole, so this is the base offset of the batch that
    /// contains the target offset. If no readable batch contains the target, it is the target itself.
    pub(crate) fn first_removed(&self) -> Offset {
        self.first_removed
    }

    /// Returns the number of aborted transactions that remain in the transaction index, for [`Segment::keep_aborted`].
    #[must_use]
    pub fn aborted(&self) -> usize {
        self.aborted_count
    }
}

impl Segment {
    /// Plans the removal of the batch that contains `target` and of all later batches. The segment does not change. The steps that
    /// need much time or disk space run here, so that their failure leaves the segment as it was.
    pub fn plan_truncation(self: &Arc<Self>, target: Offset) -> Result<SegmentTruncation> {
        // If the target is beyond the last batch, all bytes remain.
        let size_bytes = self
            .position_of(target, self.size_bytes())?
            .unwrap_or(self.size_bytes());
        let capacity = IndexCapacity::of_bytes(self.options.index_bytes_max);
        let indexes = self.with_indexes(|view| GrowingIndexes::below(capacity, target, &view))?;
        // The index files are about to be removed, and a search must not write the old entries to them again.
        self.stop_index_rewrites();
        let mut max_timestamp = self.max_timestamp()?;
        // The largest timestamp may be in a removed batch, so compute it again. A segment without timestamps has none afterwards either.
        if max_timestamp.timestamp.is_some() {
            let with_context = |e: Error| {
                let path = self.path(SegmentFileKind::Log);
                let name = path.display();
                e.context(format_args!("read {name} before its truncation"))
                    .in_file(&path)
            };
            let found = self.max_timestamp_below(size_bytes, &indexes);
            max_timestamp = found.map_err(with_context)?;
        }
        let mut removed = BatchScan::headers(Arc::clone(&self.file), size_bytes..self.size_bytes());
        let first_removed = match removed.next_batch() {
            // The base offset is unchecked and may be corrupt, so raise it to the segment's base offset. If the target is in an offset
            // gap, the batch starts after the target, but the truncation still starts at the target.
            Ok(Some(batch)) => batch.header.base_offset.max(self.base_offset).min(target),
            Err(e) if !e.is_corrupt_data() => return Err(e),
            // No whole batch follows, or its header is corrupt. Corruption in the bytes to remove must not prevent their removal.
            Ok(None) | Err(_) => target,
        };
        Ok(SegmentTruncation {
            size_bytes,
            first_removed,
            indexes,
            max_timestamp,
            aborted_count: self.aborted_below(target)?,
            replacement: self.copy_prefix_if_pinned(size_bytes)?,
        })
    }

    /// Returns the largest timestamp in the first `end` bytes. The last time index entry has the largest timestamp up to its offset, so
    /// only the batches from there on are scanned.
    fn max_timestamp_below(&self, end: u64, indexes: &GrowingIndexes) -> Result<MaxTimestamp> {
        let mut max = MaxTimestamp::from_last_entry(indexes.last_time(), self.base_offset);
        let position = self.position_near(max.offset, end)?;
        let mut scan = BatchScan::headers(Arc::clone(&self.file), position..end);
        while let Some(scanned) = scan.next_batch()? {
            max.update(&scanned.header);
        }
        Ok(max)
    }

    /// Applies a plan in memory, and opens the segment for appending. The caller truncates the files with [`SegmentWriter::truncate_file`]
    /// and [`Segment::keep_aborted`], once no reader can be directed beyond the new end.
    pub fn apply_truncation(
        self: &Arc<Self>,
        plan: SegmentTruncation,
        now: TimestampMs,
    ) -> Result<SegmentWriter> {
        debug_assert!(
            plan.size_bytes <= self.size_bytes(),
            "a truncation must not extend the segment"
        );
        self.size_bytes.store(plan.size_bytes, Ordering::SeqCst);
        self.indexes
            .store(Arc::new(Indexes::Growing(Box::new(plan.indexes))));
        *self.max_timestamp.lock() = Some(plan.max_timestamp);
        // As in Kafka, an emptied segment counts as new for time-based rolling.
        if plan.size_bytes == 0 {
            self.created.store(now.0, Ordering::SeqCst);
        }
        Ok(SegmentWriter::new(Arc::clone(self), false)?.with_replacement(plan.replacement))
    }
}
