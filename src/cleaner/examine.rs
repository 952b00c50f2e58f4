//! Examines a log to find out which part of it can be cleaned.
//!
//! This file gathers the segment sizes, offsets and timestamps, and [`super::choose`] makes the decisions. Implements
//! tests/spec/cleaner.md 2.2-2.5.

use std::sync::Arc;

use super::choose::{
    Cleanable, DirtySegment, LogBounds, compaction_delay_ms, first_dirty, first_uncleanable,
    non_active,
};
use crate::error::Result;
use crate::log::{Log, LogEnd, SegmentList, TruncationCount};
use crate::types::{Offset, TimestampMs};

/// A snapshot of a log and its cleanable range. It is the input of a pass.
#[derive(Clone, Debug)]
pub struct Examined {
    /// The segments at the time of the snapshot.
    pub(super) segments: Arc<SegmentList>,
    /// The log's truncation counter at the time of the snapshot. If it changes, the pass cannot replace any more segments.
    pub(super) truncations: TruncationCount,
    /// The end of the log at the time of the snapshot. A pass ignores later appends.
    pub(super) end: LogEnd,
    /// The range that can be cleaned.
    pub cleanable: Cleanable,
    /// Whether the checkpoint is outside the log. It must then be rewritten, even if the log is not cleaned now.
    pub rewrites_checkpoint: bool,
}

impl Examined {
    /// Changes the snapshot as if a segment were split in two at `end`. A *dry run*, a pass that only counts, can then predict what
    /// cleaning the first part would free.
    ///
    /// Here `end` is not the end of the log, but an offset inside that segment with its file position. The segment's records before
    /// `end` count as dirty, and the records from `end` on are uncleanable.
    pub(crate) fn split_at(mut self, end: LogEnd) -> Self {
        self.end = end;
        self.cleanable.first_dirty = self.cleanable.first_dirty.min(end.segment_base);
        self.cleanable.first_uncleanable = end.offset;
        self
    }
}

/// Which segment is treated as the active one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Active {
    /// The last segment of the log.
    AsItIs,
    /// An imaginary empty segment after the last one. This predicts what a pass would do after a roll.
    AsIfRolled,
}

/// Examines a log at the time `now`. `checkpoint` is its entry in the cleaner checkpoint file, if it has one.
pub fn examine(
    log: &Log,
    checkpoint: Option<Offset>,
    active: Active,
    now: TimestampMs,
) -> Result<Examined> {
    log.resume()?;
    let config = log.config();
    let (list, truncations) = log.segments_and_truncations();
    let (end, watermarks) = log.ends();
    let bounds = LogBounds {
        start: log.start_offset(),
        end: end.offset,
        // Records that a consumer group in `klog.retention.groups` has not consumed yet are not cleaned either.
        last_stable: watermarks.last_stable_offset().min(log.first_unconsumed()),
    };
    let dirty = first_dirty(checkpoint, &bounds);
    // A largest timestamp may need I/O, and only `min.compaction.lag.ms` uses it.
    let needs_times = config.min_compaction_lag_ms > 0;
    let mut segments = Vec::with_capacity(list.len() + 1);
    for segment in list.iter() {
        let largest_timestamp = if needs_times {
            segment.largest_timestamp()?
        } else {
            TimestampMs::NONE
        };
        segments.push(DirtySegment {
            base: segment.base_offset(),
            bytes: segment.size_bytes(),
            largest_timestamp,
        });
    }
    // Add the imaginary segment, unless the active segment is empty and would therefore not be rolled.
    if active == Active::AsIfRolled && segments.last().is_some_and(|last| last.bytes > 0) {
        segments.push(DirtySegment {
            base: end.offset,
            bytes: 0,
            largest_timestamp: TimestampMs::NONE,
        });
    }
    let uncleanable = first_uncleanable(
        &segments,
        dirty.offset,
        &bounds,
        config.min_compaction_lag_ms,
        now,
    );
    let max_lag_ms = config.max_compaction_lag_ms;
    // With the default of `max.compaction.lag.ms` no record is ever overdue, so the first batches need not be read.
    let delay_ms = if max_lag_ms == i64::MAX {
        0
    } else {
        let mut times = Vec::new();
        for properties in non_active(&segments, dirty.offset) {
            if let Some(segment) = list.floor(properties.base) {
                times.extend(segment.first_batch_timestamp()?);
            }
        }
        compaction_delay_ms(times, max_lag_ms, now)
    };
    Ok(Examined {
        segments: list,
        truncations,
        end,
        cleanable: Cleanable::new(&segments, dirty.offset, uncleanable, delay_ms),
        rewrites_checkpoint: dirty.rewrites_checkpoint,
    })
}
