//! Splits a segment, so that its first records can be deleted or compacted without the others.
//!
//! The batches are copied unchanged into new segments, and the cleaner's swap replaces the old segment with them.

use std::sync::Arc;

use super::output::Files;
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
    let (aborted, part_bytes) = (
        segment.aborted_txns()?,
        u64::from(log.config().roll_bytes()),
    );
    let (mut next, mut part_start, mut wanted) = (segment.base_offset(), 0, Some(position));
    let mut files = Files::begin(log, next, segment.modified()?, MAX_RELATIVE_OFFSET.into())?;
    let mut source = Source::new(
        segment,
        0..segment.size_bytes(),
        limit,
        &PassOptions::new(log.now(), 0),
    );
    // If the topic deletes its oldest records when it is full, the first batches, which cannot fit under its limit, stay in one part.
    let kept = log
        .budget()
        .filter(|_| log.config().deletes_when_full())
        .map_or(u64::MAX, |budget| budget.limit);
    while let Some(scanned) = source.next()? {
        if scanned.position > 0
            && segment.size_bytes() - scanned.end() < kept
            && (wanted.take_if(|at| *at < scanned.end()).is_some()
                || scanned.end() - part_start > part_bytes)
        {
            // The new segment starts right after the previous batch. An offset gap thus stays inside a segment, because a gap between
            // two segments suggests lost records.
            files.start_segment(next)?;
            part_start = scanned.position;
        }
        let batch = source
            .reader
            .bytes_of(&scanned)
            .map_err(|e| source.name.put_on(e, &scanned))?;
        let last = scanned.header.last_offset;
        let marker = aborted.binary_search_by_key(&last, |txn| txn.last_offset);
        files.add(batch.bytes(), marker.ok().map(|at| aborted[at]))?;
        next = last.next();
    }
    files.finish()?;
    log.replace_segments(files.hand_over(), std::slice::from_ref(segment), shape)
}
