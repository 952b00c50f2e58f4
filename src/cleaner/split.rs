//! Splits a segment, so that its first records can be deleted or compacted without the others.
//!
//! The batches are copied unchanged into new segments, which then atomically replace the old segment, as after a compaction.

use std::sync::Arc;

use super::output::{Files, SEGMENT_BYTES_MAX, aborted_by};
use super::pass::PassOptions;
use super::source::Source;
use crate::error::Result;
use crate::log::{Log, TruncationCount};
use crate::segment::Segment;
use crate::types::Offset;

/// Splits the segment with the base offset `base` into *parts*, each of which becomes a segment. A new part starts:
/// - At the batch that holds the file position `position`. If no part may start there, it starts at the next batch where one may.
/// - At each batch that would make the current part larger than the log's segment size.
///
/// No new part starts at the first batch, or at a batch that the log's disk space limit will delete anyway.
///
/// The caller must ensure that the cleaner does not run on the log meanwhile.
pub(crate) fn split(log: &Log, base: Offset, position: u64) -> Result<()> {
    let active_base = log.ends().0.segment_base;
    if base == active_base {
        // The active segment cannot be replaced, so roll it first.
        log.roll_for_upkeep()?;
    }
    log.sync_closed_segments()?;
    let (segments, truncations) = log.segments_and_truncations();
    let (old, limit) = match segments.from_floor(base) {
        // A segment with a successor is closed.
        [segment, next, ..] if segment.base_offset() == base => {
            (vec![Arc::clone(segment)], next.base_offset())
        }
        // No closed segment starts at `base`, for example because it was deleted meanwhile. There is nothing to split.
        _ => return Ok(()),
    };
    drop(segments);
    log.rewriting(old, |old| {
        rewrite(log, &old[0], limit, position, truncations)
    })
}

/// Copies `segment`, whose offsets are below `limit`, into its parts, and replaces it with them. Fails if the log's truncation counter is
/// no longer `truncations`.
fn rewrite(
    log: &Log,
    segment: &Arc<Segment>,
    limit: Offset,
    position: u64,
    truncations: TruncationCount,
) -> Result<()> {
    let aborted = segment.aborted_txns()?;
    let part_bytes_max = u64::from(log.config().roll_bytes());
    // The offset after the last batch that was copied.
    let mut next = segment.base_offset();
    // The position in the old segment at which the current part starts.
    let mut part_start = 0;
    let mut is_split_pending = true;
    // With the largest segment size, only the loop below decides where the parts start.
    let mut files = Files::begin(log, next, segment.modified()?, SEGMENT_BYTES_MAX)?;
    let options = PassOptions::new(log.now(), 0);
    let mut source = Source::new(segment, 0..segment.size_bytes(), limit, &options);
    // A log that deletes its oldest records at a size limit retains at most this many bytes. A batch that is followed by at least that
    // many will be deleted anyway. Splitting among such batches would gain nothing, so they all stay together in the first part.
    let retained_bytes_max = match log.budget() {
        Some(budget) if log.config().deletes_when_full() => budget.limit,
        _ => u64::MAX,
    };
    while let Some(scanned) = source.next()? {
        let may_split =
            scanned.position > 0 && segment.size_bytes() - scanned.end() < retained_bytes_max;
        let is_requested = is_split_pending && position < scanned.end();
        let overfills_part = scanned.end() - part_start > part_bytes_max;
        if may_split && (is_requested || overfills_part) {
            if is_requested {
                is_split_pending = false;
            }
            // The new segment starts right after the previous batch. An offset gap thus stays inside a segment, because a gap between
            // two segments suggests lost records.
            files.start_segment(next)?;
            part_start = scanned.position;
        }
        let locate = |e| source.name.locate(e, &scanned);
        let batch = source.reader.bytes_of(&scanned).map_err(locate)?;
        files.add(batch.bytes(), aborted_by(&aborted, &scanned.header))?;
        next = scanned.header.last_offset.next();
    }
    files.finish()?;
    log.replace_segments(
        files.hand_over(),
        std::slice::from_ref(segment),
        truncations,
    )
}
