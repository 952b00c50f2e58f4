//! When the log rolls, and the creation of the new segment. [`super::sync_state`] describes the two kinds of roll.
//! Implements log.md 2.9, 2.10 and 4, W1, W2.
//!
//! This file runs under the append lock, and `flush/roll.rs` syncs under the flush lock. The loop in `api/append.rs` alternates
//! between them.
//!
//! - A **synchronous** roll takes three attempts, and other appends wait for it. The first returns `FlushFirst`, and the flush
//!   finishes and syncs the old segment. The second creates the new segment and returns `FlushFirst` again, to sync its directory
//!   entry. The third appends. `Log::roll` takes the first two steps, and leaves the directory entry to the next append.
//! - A **deferred** roll creates the new segment at once, and queues the old one for a tick, a flush or the close. It needs a durable
//!   roll marker and a place in that queue; otherwise it returns `PrepareFirst` to get them.
//!
//! An append defers its roll, except in these cases:
//!
//! - There is no marker yet, and it is not worth creating: the segment is smaller than `klog.roll.defer.min.bytes`, the append is
//!   synced, or `flush.messages` is set.
//! - The roll leaves an offset gap, the segment is empty, or the recovery point has already reached the new base offset.
//! - A synchronous roll is pending, the rollback of a failed write is unsynced, or `klog.roll.max.unsynced.segments` is 0.

use std::sync::Arc;

use super::{RolledSegment, WriterGuard};
use crate::config::LogConfig;
use crate::error::{Error, ErrorKind, Result};
use crate::format::names::SegmentFileKind;
use crate::io::remove_file_if_exists;
use crate::log::dir::{Event, EventKind};
use crate::log::segments::create_segment;
use crate::log::writer_history::add_gap;
use crate::segment::path_of;
use crate::types::{Offset, TimestampMs};

/// A segment requests the roll marker at this size at the latest, while the disk is not yet busy with its pages.
const MARKER_AT_BYTES: u64 = 8 << 20;

/// Why the log rolls.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum RollReason {
    /// The data would make it larger than `segment.bytes`.
    Size,
    /// It is older than `segment.ms`.
    Age,
    /// One of its indexes is full.
    IndexFull,
    /// The last offset does not fit its relative range.
    OffsetRange,
}

/// What the decision to roll depends on.
#[derive(Clone, Copy, Debug)]
pub struct RollInput {
    /// Base offset of the active segment.
    pub base_offset: Offset,
    /// Its bytes.
    pub size_bytes: u64,
    /// `segment.bytes`.
    pub max_size_bytes: u64,
    /// Bytes to be appended.
    pub incoming_bytes: u64,
    /// Last offset to be appended.
    pub incoming_last_offset: Offset,
    /// Largest timestamp to be appended, -1 for none.
    pub incoming_max_timestamp: TimestampMs,
    /// `segment.ms` and what limits it, less the segment's jitter.
    pub max_age_ms: i64,
    /// Max timestamp of the segment's first batch, if it has one.
    pub rolling_timestamp: Option<TimestampMs>,
    /// When the segment was opened.
    pub created: TimestampMs,
    /// The wall time.
    pub now: TimestampMs,
    /// Whether one of its indexes is full.
    pub is_index_full: bool,
}

/// The result of one attempt to roll.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub(crate) enum RollStep {
    /// The log has rolled synchronously.
    Done,
    /// The log has rolled, and the old segment is not synced yet.
    Deferred,
    /// The caller must release the append lock, call `Flusher::flush_before_append` and try again.
    FlushFirst,
    /// As `FlushFirst`, with `Flusher::prepare_deferred_roll`.
    PrepareFirst,
}

/// Returns the first reason, in Kafka's order, to roll before the data is appended.
#[must_use]
#[inline]
pub fn should_roll(input: &RollInput) -> Option<RollReason> {
    let since = match input.rolling_timestamp {
        Some(first) if first.is_some() => (input.incoming_max_timestamp, first),
        _ => (input.now, input.created),
    };
    let waited_ms = since.0.0.wrapping_sub(since.1.0);
    let is_empty = input.size_bytes == 0;
    let checks = [
        (
            input.size_bytes + input.incoming_bytes > input.max_size_bytes,
            RollReason::Size,
        ),
        (!is_empty && waited_ms > input.max_age_ms, RollReason::Age),
        (input.is_index_full, RollReason::IndexFull),
        (
            input
                .incoming_last_offset
                .relative_to(input.base_offset)
                .is_none(),
            RollReason::OffsetRange,
        ),
    ];
    checks
        .into_iter()
        .find_map(|(rolls, reason)| rolls.then_some(reason))
}

/// Draws a segment's share of `segment.jitter.ms` (log.md 2.3).
pub(super) fn draw_jitter_ms(config: &LogConfig) -> i64 {
    if config.segment_jitter_ms == 0 {
        return 0;
    }
    // Without random bytes all segments roll together, which is harmless.
    let random = getrandom::u32().unwrap_or(0);
    config.segment_jitter(random.cast_signed())
}

impl WriterGuard<'_> {
    /// Rolls for an append, without a sync if that is safe. `may_flush` says that the append is synced or `flush.messages` is
    /// set.
    #[cold]
    pub(super) fn roll_for_append(&mut self, base: Offset, may_flush: bool) -> Result<RollStep> {
        let (local, syncs) = (self.local, self.local.shared().syncs());
        let bytes = self.active().size_bytes();
        let may_defer = syncs.unsynced_segments_max() > 0
            && bytes > 0
            && self.state.sync.may_defer(!may_flush && syncs.is_worth_deferring(bytes))
            // A recovery point at the new base would declare the indexes of the old segment durable.
            && self.published.stored_recovery_point().max(self.published.recovery_point()) < base
            && self.active_ends_at(base)?;
        if !may_defer {
            return self.roll_at(base);
        }
        if !self
            .state
            .sync
            .is_ready_to_defer(syncs.unsynced_segments_max())
        {
            return Ok(RollStep::PrepareFirst);
        }
        self.finish_active().map_err(|e| local.record_error(e))?;
        let segment = Arc::clone(self.active());
        self.start_segment(base)
            .map_err(|e| local.record_error(e))?;
        let snapshot = self.state.producers.take_unsynced();
        self.state.sync.roll_deferred(RolledSegment {
            segment,
            end: base,
            snapshot,
        });
        syncs.request_roll_sync();
        Ok(RollStep::Deferred)
    }

    /// Reads the last batch header, because a truncation can leave the log end offset beyond it.
    fn active_ends_at(&self, offset: Offset) -> Result<bool> {
        match self.active().read_next_offset() {
            Ok(end) => Ok(end == offset),
            Err(e) if e.is_corrupt_data() => Ok(false),
            Err(e) => Err(self.local.record_error(e)),
        }
    }

    /// Asks the next tick for a roll marker once the active segment is likely to need one.
    #[inline]
    pub(super) fn request_marker(&mut self, config: &LogConfig) {
        let (bytes, syncs) = (self.active().size_bytes(), self.local.shared().syncs());
        if self.state.sync.lacks_marker()
            && bytes >= MARKER_AT_BYTES.min(u64::from(config.roll_bytes()) / 2)
            && syncs.is_worth_deferring(bytes)
        {
            self.state.sync.request_marker();
            syncs.request_roll_sync();
        }
    }

    /// Rolls synchronously to a segment at `base`, if the log is durable. After a failure the old segment stays active.
    pub(crate) fn roll_at(&mut self, base: Offset) -> Result<RollStep> {
        let active_base = self.active().base_offset();
        if base < active_base || (base == active_base && self.active().size_bytes() > 0) {
            return Err(Error::new(
                ErrorKind::KafkaStorage,
                format!("cannot begin a segment at offset {base}: the active one begins at {active_base} and is not empty"),
            )
            .at_offset(base));
        }
        // A follower's `base` may be above the log end offset, which is as far as a flush reaches.
        let end = self.state.end;
        if !self.state.sync.begin_roll(end, base == active_base) {
            return Ok(RollStep::FlushFirst);
        }
        if base > end {
            add_gap(self.local, end..base)?;
        }
        self.start_segment(base)
            .map_err(|e| self.local.record_error(e))?;
        self.published.raise_recovery_point(base);
        Ok(RollStep::Done)
    }

    /// Creates the active segment. An empty one with the same base offset, whose indexes are full, is recreated (KAFKA-6388).
    fn start_segment(&mut self, base: Offset) -> Result<()> {
        let (local, config, dir) = (self.local, self.local.config(), self.local.dir());
        let is_new = base != self.active().base_offset();
        for kind in SegmentFileKind::OF_SEGMENT {
            // A recreated segment keeps its `.log` throughout, but not the transaction index that a truncation left.
            if is_new || kind == SegmentFileKind::TxnIndex {
                remove_file_if_exists(local.fs(), &path_of(&dir, base, kind))?;
            }
        }
        self.state.producers.set_map_end(base);
        self.state.sync.set_stray_snapshot(true);
        self.state.producers.take_roll_snapshot()?;
        if is_new {
            self.state.sync.segment_created();
        }
        let created = create_segment(local.shared_fs(), &dir, base, &config, local.clock().now());
        if created.is_err() && is_new {
            // The next load would take a leftover file for the end of the log, whatever is appended before it.
            let path = path_of(&dir, base, SegmentFileKind::Log);
            if let Err(error) = remove_file_if_exists(local.fs(), &path) {
                self.mark_broken(error);
            }
        }
        let old = std::mem::replace(&mut self.state.active, created?);
        if is_new {
            old.close();
        }
        self.state.sync.set_stray_snapshot(false);
        self.state.has_unrecorded_gap = false;
        self.state.limits.segment_closed();
        self.state.roll_jitter_ms = draw_jitter_ms(&config);
        self.published.add_segment(self.active());
        self.publish_end(self.state.end);
        if is_new {
            local.emit(EventKind::Rolled, |event| Event {
                offset: Some(base),
                ..event
            });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn input() -> RollInput {
        RollInput {
            base_offset: Offset(0),
            size_bytes: 100,
            max_size_bytes: 200,
            incoming_bytes: 100,
            incoming_last_offset: Offset(5),
            incoming_max_timestamp: TimestampMs(5000),
            max_age_ms: 1000,
            rolling_timestamp: Some(TimestampMs(5000)),
            created: TimestampMs(0),
            now: TimestampMs(0),
            is_index_full: false,
        }
    }

    #[test]
    fn log_md_2_9_size_rolls_strictly_above_the_limit() {
        assert_eq!(should_roll(&input()), None);
        assert_eq!(
            should_roll(&RollInput {
                incoming_bytes: 101,
                ..input()
            }),
            Some(RollReason::Size)
        );
    }

    #[test]
    fn log_md_2_10_age_counts_record_time_from_the_first_batch() {
        let at = |ts| {
            should_roll(&RollInput {
                incoming_max_timestamp: TimestampMs(ts),
                ..input()
            })
        };
        assert_eq!(at(6000), None);
        assert_eq!(at(6001), Some(RollReason::Age));
        assert_eq!(
            at(-1),
            None,
            "a batch without time never rolls by time when the first has one"
        );
        let without = RollInput {
            rolling_timestamp: Some(TimestampMs::NONE),
            created: TimestampMs(100),
            ..input()
        };
        assert_eq!(
            should_roll(&RollInput {
                now: TimestampMs(1100),
                ..without
            }),
            None
        );
        assert_eq!(
            should_roll(&RollInput {
                now: TimestampMs(1101),
                ..without
            }),
            Some(RollReason::Age)
        );
        let empty = RollInput {
            size_bytes: 0,
            rolling_timestamp: None,
            now: TimestampMs(i64::MAX),
            ..input()
        };
        assert_eq!(
            should_roll(&empty),
            None,
            "an empty segment never rolls for time"
        );
    }

    #[test]
    fn full_indexes_and_far_offsets_roll_even_an_empty_segment() {
        let empty = RollInput {
            size_bytes: 0,
            rolling_timestamp: None,
            ..input()
        };
        assert_eq!(
            should_roll(&RollInput {
                is_index_full: true,
                ..empty
            }),
            Some(RollReason::IndexFull)
        );
        let far = Offset(0x8000_0000);
        assert_eq!(
            should_roll(&RollInput {
                incoming_last_offset: far,
                ..empty
            }),
            Some(RollReason::OffsetRange)
        );
    }
}
