//! Truncates a segment at an offset.
//!
//! The steps are ordered so that a failure to read or copy changes nothing, and no reader reads beyond the new end:
//! 1. [`Segment::plan_cut`] computes what will remain.
//! 2. [`Segment::take_cut`] applies that plan in memory, and the log publishes its new end.
//! 3. [`SegmentWriter::cut_back`] and [`Segment::keep_aborted`] truncate the files.
//!
//! Implements tests/spec/log.md 2.18.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::index::{GrowingIndexes, IndexView, Indexes};
use super::scan::BatchScan;
use super::time::MaxTimestamp;
use super::write::SegmentWriter;
use super::{IndexCapacity, Segment};
use crate::error::Result;
use crate::format::names::SegmentFileKind;
use crate::io::File;
use crate::types::{Offset, TimestampMs};

/// A planned truncation: what will remain of the segment.
#[derive(Debug)]
pub struct SegmentCut {
    size_bytes: u64,
    first_removed: Offset,
    indexes: GrowingIndexes,
    max_timestamp: MaxTimestamp,
    aborted: usize,
    /// A copy of the remaining bytes, if the file is pinned and has to be replaced ([`super::replace`]).
    prefix: Option<Arc<dyn File>>,
}

impl SegmentCut {
    /// Returns the number of bytes that remain in the `.log` file.
    #[must_use]
    pub fn size_bytes(&self) -> u64 {
        self.size_bytes
    }

    /// Returns the base offset of the batch that holds the target, or the target if no batch holds it.
    pub(crate) fn first_removed(&self) -> Offset {
        self.first_removed
    }

    /// Returns the number of entries that remain in the transaction index.
    #[must_use]
    pub fn aborted(&self) -> usize {
        self.aborted
    }
}

impl Segment {
    /// Plans the removal of the batch that holds `target` and of all later batches. The segment does not change. Work that takes much
    /// space or time is done here, so that it fails before any change.
    pub fn plan_cut(self: &Arc<Self>, target: Offset) -> Result<SegmentCut> {
        let size_bytes = self
            .position_of(target, self.size_bytes())?
            .unwrap_or(self.size_bytes());
        let capacity = IndexCapacity::of_bytes(self.options.index_bytes_max);
        let indexes = self.with_indexes(|view| GrowingIndexes::below(capacity, target, &view))?;
        let mut max_timestamp = self.max_timestamp()?;
        if max_timestamp.timestamp.is_some() {
            max_timestamp = self
                .max_timestamp_below(size_bytes, &indexes)
                .map_err(|e| {
                    let path = self.path(SegmentFileKind::Log);
                    e.context(format_args!(
                        "read {} before its truncation",
                        path.display()
                    ))
                    .in_file(&path)
                })?;
        }
        let mut removed = BatchScan::headers(Arc::clone(&self.file), size_bytes..self.size_bytes());
        let first_removed = match removed.next_batch() {
            Ok(Some(batch)) => batch.header.base_offset.max(self.base_offset).min(target),
            Err(e) if !e.is_corrupt_data() => return Err(e),
            Ok(None) | Err(_) => target,
        };
        Ok(SegmentCut {
            size_bytes,
            first_removed,
            indexes,
            max_timestamp,
            aborted: self.aborted_below(target)?,
            prefix: self.prefix_if_pinned(size_bytes)?,
        })
    }

    /// Returns the largest timestamp in the first `end` bytes: that of the last time entry, unless a later batch has a larger one.
    fn max_timestamp_below(&self, end: u64, indexes: &GrowingIndexes) -> Result<MaxTimestamp> {
        let mut max = MaxTimestamp::from_last_entry(indexes.last_time(), self.base_offset);
        let position = IndexView::Growing(indexes)
            .floor_offset(max.offset)?
            .map_or(0, |entry| u64::from(entry.position));
        let mut scan = BatchScan::headers(Arc::clone(&self.file), position..end);
        while let Some(scanned) = scan.next_batch()? {
            max.update(&scanned.header);
        }
        Ok(max)
    }

    /// Applies a plan in memory, and opens the segment for appending. The caller truncates the files with [`SegmentWriter::cut_back`]
    /// and [`Segment::keep_aborted`], once no reader can be directed beyond the new end.
    pub fn take_cut(self: &Arc<Self>, cut: SegmentCut, now: TimestampMs) -> Result<SegmentWriter> {
        debug_assert!(
            cut.size_bytes <= self.size_bytes(),
            "a truncation must not extend the segment"
        );
        self.size_bytes.store(cut.size_bytes, Ordering::SeqCst);
        self.indexes
            .store(Arc::new(Indexes::Growing(Box::new(cut.indexes))));
        *self.max_timestamp.lock() = Some(cut.max_timestamp);
        if cut.size_bytes == 0 {
            self.created.store(now.0, Ordering::SeqCst);
        }
        Ok(SegmentWriter::new(Arc::clone(self), false)?.with_prefix(cut.prefix))
    }
}
