//! Splits a segment, so that its first records can be deleted or compacted without the others.
//!
//! The batches are copied unchanged into new segments, and the cleaner's swap replaces the old segment with them.

use std::sync::Arc;

use super::output::{Files, aborted_by};
use super::pass::PassOptions;
use super::source::Source;
use crate::error::Result;
use crate::log::{Log, Shape};
use crate::segment::Segment;
use crate::types::{MAX_RELATIVE_OFFSET, Offset};

/// Splits the segment at `base` before the batch that holds `position`, or after that batch if it is the first one. Also splits
/// wherever a part with several batches would exceed the log's segment size. The caller must keep the cleaner off the log.
pub(crate) fn split(log: &Log, base: Offset, position: u64) -> Result<()> {
    if base == log.ends().0.segment_base {
        // The active segment cannot be replaced, so roll it first.
        log.roll_for_upkeep()?;
    }
    log.sync_closed_segments()?;
    let (segments, shape) = log.segments_and_shape();
    match segments.from_floor(base) {
        [segment, next, ..] if segment.base_offset() == base => log
            .rewriting(segment.size_bytes(), || {
                rewrite(log, segment, next.base_offset(), position, shape)
            }),
        _ => Ok(()),
    }
}

/// Copies `segment`, whose offsets are below `limit`, into its parts, and swaps them in.
fn rewrite(
    log: &Log,
    segment: &Arc<Segment>,
    limit: Offset,
    position: u64,
    shape: Shape,
) -> Result<()> {
    let aborted = segment.aborted_txns()?;
    let part_bytes_max = u64::from(log.config().roll_bytes());
    let mut next = segment.base_offset();
    let mut part_start = 0;
    let mut is_split_pending = true;
    let mut files = Files::begin(log, next, segment.modified()?, MAX_RELATIVE_OFFSET.into())?;
    let mut source = Source::new(
        segment,
        0..segment.size_bytes(),
        limit,
        &PassOptions::new(log.now(), 0),
    );
    // If the topic deletes its oldest records when it is full, the first batches, which cannot fit under its limit, stay in one part.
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
