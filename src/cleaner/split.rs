//! Splits a segment, so that its first records can be deleted or compacted without the others.
//!
//! The batches are copied unchanged into new segments, which then atomically replace the old segment, as after a compaction.

use std::sync::Arc;

use super::output::{Files, aborted_by};
use super::pass::PassOptions;
use super::source::Source;
use crate::error::Result;
use crate::log::{Log, Shape};
use crate::segment::Segment;
use crate::types::{MAX_RELATIVE_OFFSET, Offset};

/// Splits the segment at `base` before the batch that holds `position`, or after that batch if it is the first one. Also splits
/// wherever a part with several batches would exceed the log's segment size. The caller must ensure that the cleaner does not
/// run on the log meanwhile.
pub(crate) fn split(log: &Log, base: Offset, position: u64) -> Result<()> {
    if base == log.ends().0.segment_base {
        // The active segment cannot be replaced, so roll it first.
        log.roll_for_upkeep()?;
    }
    log.sync_closed_segments()?;
    let (segments, shape) = log.segments_and_shape();
    // `rewriting` lets the copy use the disk space that is reserved for compaction.
    match segments.from_floor(base) {
        [segment, next, ..] if segment.base_offset() == base => log
            .rewriting(segment.size_bytes(), || {
                rewrite(log, segment, next.base_offset(), position, shape)
            }),
        // No closed segment starts at `base`, for example because it was deleted meanwhile. There is nothing to split.
        _ => Ok(()),
    }
}

/// Copies `segment`, whose offsets are below `limit`, into its parts, and replaces it with them. Fails if the log's truncation counter is
/// no longer `shape`.
fn rewrite(
    log: &Log,
    segment: &Arc<Segment>,
    limit: Offset,
    position: u64,
    shape: Shape,
) -> Result<()> {
    let aborted = segment.aborted_txns()?;
    let part_bytes_max = u64::from(log.config().roll_bytes());
    // The offset after the last batch that was copied, and the position at which the current part starts in the old segment.
    let mut next = segment.base_offset();
    let mut part_start = 0;
    // Whether the split at `position` is still to be made.
    let mut is_split_pending = true;
    let mut files = Files::begin(log, next, segment.modified()?, MAX_RELATIVE_OFFSET.into())?;
    let mut source = Source::new(
        segment,
        0..segment.size_bytes(),
        limit,
        // A split needs no offset map, so the map gets 0 bytes.
        &PassOptions::new(log.now(), 0),
    );
    // The log may have a disk space limit, and delete its oldest records when it reaches that limit. It can then retain at most
    // `retained_bytes_max` bytes. A batch that is followed by at least that many bytes will be deleted anyway. Splitting among such
    // batches would gain nothing, so they all stay together in the first part.
    let retained_bytes_max = match log.budget() {
        Some(budget) if log.config().deletes_when_full() => budget.limit,
        _ => u64::MAX,
    };
    while let Some(scanned) = source.next()? {
        let may_split =
            scanned.position > 0 && segment.size_bytes() - scanned.end() < retained_bytes_max;
        let is_requested = is_split_pending && position < scanned.end();
        if may_split && (is_requested || scanned.end() - part_start > part_bytes_max) {
            if is_requested {
                is_split_pending = false;
            }
            // The new segment starts right after the previous batch. An offset gap thus stays inside a segment, because a gap between
            // two segments suggests lost records.
            files.start_segment(next)?;
            part_start = scanned.position;
        }
        let batch = source
            .reader
            .bytes_of(&scanned)
            .map_err(|e| source.name.locate(e, &scanned))?;
        files.add(batch.bytes(), aborted_by(&aborted, &scanned.header))?;
        next = scanned.header.last_offset.next();
    }
    files.finish()?;
    log.replace_segments(files.hand_over(), std::slice::from_ref(segment), shape)
}
