//! Checks the offset and time index files of a segment, for a caller that reads all its batches anyway.
//!
//! The caller adds each batch in order. The files pass only if they equal, byte for byte, those that recovery would write.

use super::index::GrowingIndexes;
use super::open::IndexBuilder;
use super::{Scanned, Segment};
use crate::error::Result;
use crate::format::names::SegmentFileKind;
use crate::io::read_parsed;

/// The index entries that recovery would write for the batches added so far.
pub(crate) struct IndexCheck {
    /// The expected entries.
    derived: GrowingIndexes,
    /// Decides which batches get an entry in `derived`.
    entries: IndexBuilder,
}

impl IndexCheck {
    /// Starts a check of `segment`, or of a copy of it.
    pub(crate) fn new(segment: &Segment) -> Self {
        Self {
            derived: segment.empty_indexes(),
            entries: IndexBuilder::new(segment.base_offset, segment.options.index_interval_bytes),
        }
    }

    /// Adds the next batch of the segment.
    pub(crate) fn add(&mut self, batch: &Scanned) {
        self.entries
            .add_batch(&self.derived, &batch.header, batch.position);
    }

    /// Returns whether the index files of `segment` contain exactly the derived entries.
    pub(crate) fn matches(self, segment: &Segment) -> Result<bool> {
        self.entries.finish(&self.derived);
        let (offsets, times) = self.derived.encode();
        for (kind, expected) in [
            (SegmentFileKind::OffsetIndex, offsets),
            (SegmentFileKind::TimeIndex, times),
        ] {
            let compare = |stored: &[u8]| Ok(stored == expected);
            let path = segment.path(kind);
            let found = read_parsed(&*segment.fs, &path, expected.len() as u64, compare)?;
            // A file that is missing (`None`) or longer than expected (`Err`) does not match either.
            if !matches!(found, Some(Ok(true))) {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
