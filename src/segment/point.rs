//! The fast path for reading one batch: one index search and, as a rule, one read.

use std::ops::Range;

use super::{Extent, Segment};
use crate::error::Result;
use crate::format::batch::HEADER_BYTES;
use crate::format::check;
use crate::types::{Offset, to_usize};

/// The most bytes that [`Segment::read_point`] holds.
pub(crate) const POINT_BYTES_MAX: usize = 64 * 1024;

/// A batch in a buffer.
pub(crate) struct Point {
    /// The position of the buffer's first byte in the segment.
    pub(crate) position: u64,
    pub(crate) bytes: Range<usize>,
    pub(crate) is_transactional: bool,
}

impl Segment {
    /// Reads the batch that holds `target` into `buffer`. `batch_bytes` is a guess of its size. Returns `None` unless all
    /// batches from the index entry on are dense; the general read then finds the batch or reports the corruption.
    #[inline]
    pub(crate) fn read_point(
        &self,
        target: Offset,
        extent: Extent,
        batch_bytes: usize,
        buffer: &mut Vec<u8>,
    ) -> Result<Option<Point>> {
        let around = self.with_indexes(|indexes| indexes.around_offset(target))?;
        let (mut entry, stretch) = if let Some(above) = self.likely_stretch(&around, extent.bytes) {
            (around.ceiling, above)
        } else {
            let below = around.below(extent.bytes);
            let low = around.floor.map_or(self.base_offset, |entry| entry.offset);
            let high = around.ceiling.map_or(extent.limit, |entry| entry.offset);
            let each = below.end.saturating_sub(below.start) / high.0.abs_diff(low.0).max(1) + 1;
            let guess = each.saturating_mul(target.0.abs_diff(low.0)) + 2 * batch_bytes as u64;
            (around.floor, below.start..below.start + guess + guess / 8)
        };
        let rest = extent.bytes.saturating_sub(stretch.start);
        let mut wanted = to_usize(stretch.end.saturating_sub(stretch.start)).max(HEADER_BYTES);
        let (mut held, mut at, mut next) = (0, 0, self.base_offset);
        loop {
            wanted = wanted.min(to_usize(rest));
            if wanted <= held || wanted > POINT_BYTES_MAX {
                return Ok(None);
            }
            buffer.resize(buffer.len().max(wanted), 0);
            held += self
                .file
                .read_mapped(&mut buffer[held..wanted], stretch.start + held as u64)?;
            if held < wanted {
                return Ok(None);
            }
            let mut end = at;
            while let Some(head) = buffer[..held].get(at..at + HEADER_BYTES) {
                let Ok(header) = check::frame(head, rest - at as u64) else {
                    return Ok(None);
                };
                if let Some(entry) = entry.take() {
                    next = entry.offset + -i64::from(header.last_offset_delta());
                }
                if target < next || !check::is_dense(&header, &(next..extent.limit)) {
                    return Ok(None);
                }
                end = at + header.size_bytes as usize;
                if header.last_offset < target {
                    (at, next) = (end, header.last_offset.next());
                } else if end <= held {
                    let is_transactional = header.attributes.is_transactional();
                    return Ok(Some(Point {
                        position: stretch.start,
                        bytes: at..end,
                        is_transactional,
                    }));
                } else {
                    break;
                }
            }
            wanted = end.max(held) + 4096;
        }
    }
}
