//! The fast path for a *point read*, which reads the one batch that contains an offset. It takes one index search and usually one read.
//!
//! It handles only *dense* batches ([`check::is_dense`]): those of magic 2 that start right after the previous batch and have one record
//! for each offset. For any other batch, including a corrupt header, the caller falls back to the general read path.

use std::ops::Range;

use super::{Extent, Segment};
use crate::error::Result;
use crate::format::batch::HEADER_BYTES;
use crate::format::check;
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
    /// Reads the batch that holds `target` into `buffer`. `batch_bytes` is an estimate of its size. `extent` is the part of the segment
    /// that may be read: a number of bytes, and a limit for the offsets.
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
        // Choose the index entry at which to start, and the file positions to read first. `floor` and `ceiling` are the entries below and
        // above the target. `likely_range` returns a range if the batch of `ceiling` probably contains the target; start there if so.
        let (mut entry, range) = if let Some(above) = self.likely_range(&around, extent.bytes) {
            (around.ceiling, above)
        } else {
            let below = around.below(extent.bytes);
            // Read from `floor`. `below` has the positions from there to `ceiling`. Estimate how far into them the target is, as if every
            // offset took the same number of bytes. As a margin, add two batches, and then an eighth of the sum.
            let low = around.floor.map_or(self.base_offset, |entry| entry.offset);
            let high = around.ceiling.map_or(extent.limit, |entry| entry.offset);
            let bytes_per_offset =
                below.end.saturating_sub(below.start) / high.0.abs_diff(low.0).max(1) + 1;
            let guess =
                bytes_per_offset.saturating_mul(target.0.abs_diff(low.0)) + 2 * batch_bytes as u64;
            (around.floor, below.start..below.start + guess + guess / 8)
        };
        // The number of readable bytes from the start of the read to the end of the segment.
        let rest = extent.bytes.saturating_sub(range.start);
        // `wanted` is the number of bytes that the buffer should have, and `held` the number that it has. `at` is the position of the
        // current batch in the buffer, and `next` the base offset that this batch must have.
        let mut wanted = to_usize(range.end.saturating_sub(range.start)).max(HEADER_BYTES);
        let mut held = 0;
        let mut at = 0;
        let mut next = self.base_offset;
        loop {
            wanted = wanted.min(to_usize(rest));
            // The segment has no more bytes, or the read has become too large for this path.
            if wanted <= held || wanted > POINT_BYTES_MAX {
                return Ok(None);
            }
            buffer.resize(buffer.len().max(wanted), 0);
            held += self
                .file
                .read_mapped(&mut buffer[held..wanted], range.start + held as u64)?;
            // The file is shorter than the segment's size.
            if held < wanted {
                return Ok(None);
            }
            // Step through the headers in the buffer. If the target's batch is not completely there, the outer loop reads more.
            // `end` is the position in the buffer after the last batch whose header was parsed.
            let mut end = at;
            while let Some(head) = buffer[..held].get(at..at + HEADER_BYTES) {
                // `frame` parses the header, and fails if the size field is impossible or the batch exceeds the segment.
                let Ok(header) = check::frame(head, rest - at as u64) else {
                    return Ok(None);
                };
                if let Some(entry) = entry.take() {
                    // The index entry has the last offset of the first batch, which gives the base offset to expect.
                    next = entry.offset + -i64::from(header.last_offset_delta());
                }
                // Give up if the batch starts after the target, which means that starting at `ceiling` was wrong, or if it is not dense.
                if target < next || !check::is_dense(&header, &(next..extent.limit)) {
                    return Ok(None);
                }
                end = at + header.size_bytes as usize;
                if header.last_offset < target {
                    at = end;
                    next = header.last_offset.next();
                } else if end <= held {
                    debug_assert!(
                        header.base_offset <= target,
                        "the batch must hold the target"
                    );
                    let is_transactional = header.attributes.is_transactional();
                    return Ok(Some(Point {
                        position: range.start,
                        bytes: at..end,
                        is_transactional,
                    }));
                } else {
                    break;
                }
            }
            // Read the rest of the current batch, and one more page for the headers after it.
            wanted = end.max(held) + 4096;
        }
    }
}
