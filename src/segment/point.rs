//! The fast path for a *point read*, which reads the one batch that contains an offset. It takes one index search and usually one read.
//!
//! It handles only dense batches. For any other batch, including a corrupt header, the caller falls back to the general read path.

use std::ops::Range;

use super::{Extent, Segment};
use crate::error::Result;
use crate::format::batch::HEADER_BYTES;
use crate::format::check;
use crate::format::offset_index::OffsetEntry;
use crate::types::{Offset, to_usize};

/// The maximum number of bytes that [`Segment::read_point`] reads.
pub(crate) const POINT_BYTES_MAX: usize = 64 * 1024;

/// The location of a batch in the caller's buffer.
pub(crate) struct Point {
    /// The position of the buffer's first byte in the segment.
    pub(crate) position: u64,
    /// The range of the buffer that holds the batch.
    pub(crate) bytes: Range<usize>,
    pub(crate) is_transactional: bool,
}

impl Segment {
    /// Reads the batch that holds `target` into `buffer`. `batch_bytes` is an estimate of its size.
    ///
    /// The read starts at an index entry near the target. Returns `None` unless all batches from there up to the target's batch are dense
    /// and end within [`POINT_BYTES_MAX`] bytes. The general read path then finds the batch or reports the corruption.
    #[inline]
    pub(crate) fn read_point(
        &self,
        target: Offset,
        extent: Extent,
        batch_bytes: usize,
        buffer: &mut Vec<u8>,
    ) -> Result<Option<Point>> {
        let around = self.with_indexes(|indexes| indexes.around_offset(target))?;
        let below = around.below(extent.bytes);
        // The estimates assume that every offset between the two entries takes the same number of bytes.
        let low = around.floor.map_or(self.base_offset, |entry| entry.offset);
        let high = around.ceiling.map_or(extent.limit, |entry| entry.offset);
        let bytes_per_offset =
            below.end.saturating_sub(below.start) / high.0.abs_diff(low.0).max(1);
        let bytes_to =
            |offset: Offset| bytes_per_offset.saturating_mul(offset.0.abs_diff(target.0));
        let batch_bytes = batch_bytes as u64;
        // Start at the ceiling if its batch probably contains the target.
        let mut at_ceiling = self.likely_range(&around, extent.bytes);
        if at_ceiling.is_none()
            && bytes_to(high) + bytes_per_offset / 2 < batch_bytes
            && let Some(above) = around.above(extent.bytes)
        {
            at_ceiling = Some(above.start..above.end.min(above.start + batch_bytes * 9 / 8));
        }
        if let Some(range) = at_ceiling
            && let Some(point) =
                self.read_point_from(around.ceiling, range, target, extent, buffer)?
        {
            return Ok(Some(point));
        }
        // Start at the floor. As a margin, add two batches and an eighth, but not the ceiling's batch.
        let guess = (bytes_to(low) + 2 * batch_bytes) * 9 / 8;
        let range = below.start..(below.start + guess).min(below.end);
        self.read_point_from(around.floor, range, target, extent, buffer)
    }

    /// Reads `range` into `buffer`, and more if the batch of `target` ends after it. `entry` is the index entry for its first batch, or
    /// `None` at the start of the segment.
    fn read_point_from(
        &self,
        mut entry: Option<OffsetEntry>,
        range: Range<u64>,
        target: Offset,
        extent: Extent,
        buffer: &mut Vec<u8>,
    ) -> Result<Option<Point>> {
        let rest_bytes = extent.bytes.saturating_sub(range.start);
        let mut wanted_bytes = to_usize(range.end.saturating_sub(range.start)).max(HEADER_BYTES);
        let mut buffered_bytes = 0;
        let mut batch_start = 0;
        let mut expected_offset = self.base_offset;
        loop {
            wanted_bytes = wanted_bytes.min(to_usize(rest_bytes));
            // The segment has no more bytes, or the read has become too large for this path.
            if wanted_bytes <= buffered_bytes || wanted_bytes > POINT_BYTES_MAX {
                return Ok(None);
            }
            buffer.resize(buffer.len().max(wanted_bytes), 0);
            buffered_bytes += self.file.read_mapped(
                &mut buffer[buffered_bytes..wanted_bytes],
                range.start + buffered_bytes as u64,
            )?;
            // The file is shorter than the segment's size.
            if buffered_bytes < wanted_bytes {
                return Ok(None);
            }
            // Step through the headers in the buffer. If the target's batch is not completely there, the outer loop reads more.
            let mut batch_end = batch_start;
            while let Some(head) =
                buffer[..buffered_bytes].get(batch_start..batch_start + HEADER_BYTES)
            {
                let Ok(header) = check::frame(head, rest_bytes - batch_start as u64) else {
                    return Ok(None);
                };
                if let Some(entry) = entry.take() {
                    // The index entry has the last offset of the first batch, which gives the base offset to expect.
                    expected_offset = entry.offset + -i64::from(header.last_offset_delta());
                }
                // Give up if the batch starts after the target, which means that starting at `ceiling` was wrong, or if it is not dense.
                if target < expected_offset
                    || !check::is_dense(&header, &(expected_offset..extent.limit))
                {
                    return Ok(None);
                }
                batch_end = batch_start + header.size_bytes as usize;
                if header.last_offset < target {
                    batch_start = batch_end;
                    expected_offset = header.last_offset.next();
                } else if batch_end <= buffered_bytes {
                    debug_assert!(
                        header.base_offset <= target,
                        "the batch must hold the target"
                    );
                    let is_transactional = header.attributes.is_transactional();
                    return Ok(Some(Point {
                        position: range.start,
                        bytes: batch_start..batch_end,
                        is_transactional,
                    }));
                } else {
                    break;
                }
            }
            // Read the rest of the current batch, and one more page for the headers after it.
            wanted_bytes = batch_end.max(buffered_bytes) + 4096;
        }
    }
}
