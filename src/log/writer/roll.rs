//! Decides when the log rolls, and creates the new segment. [`super::sync_state`] describes the two kinds of roll, synchronous and
//! deferred. Implements tests/spec/log.md 2.9, 2.10, 4, W1, W2.
//!
//! The code in this file runs under the append lock, and `flush/roll.rs` syncs under the flush lock. The loop in `api/append.rs`
//! alternates between them.
//!
//! - A **synchronous** roll takes three attempts, and other appends wait for it. The first returns `FlushFirst`, and the flush
//!   finishes and syncs the old segment. The second creates the new segment and returns `FlushFirst` again, to sync its directory
//!   entry. The third appends. `Log::roll` takes the first two steps, and leaves the directory entry to the next append.
//! - A **deferred** roll creates the new segment at once, and queues the old one. That is synced by a flush, by the close, or by a tick. A
//!   deferred roll needs a durable roll marker and space in the queue. If either is missing, it returns `PrepareFirst`.
//!
//! An append defers its roll, except in these cases:
//!
//! - There is no marker yet, and it is not worth creating: the segment of a log without a limit is smaller than
//!   `klog.roll.defer.min.bytes`, the append is synced, or `flush.messages` is set.
//! - The roll leaves an offset gap, the segment is empty, or the recovery point has already reached the new base offset.
//! - A synchronous roll is pending, the rollback of a failed write is unsynced, or `klog.roll.max.unsynced.segments` is 0.

use std::sync::Arc;

use super::{Roll, RolledSegment, WriterGuard};
use crate::config::LogConfig;
use crate::error::{Error, ErrorKind, Result};
use crate::format::names::SegmentFileKind;
use crate::io::remove_file_if_exists;
use crate::log::dir::{Event, EventKind};
use crate::log::segments::create_segment;
use crate::log::writer_history::add_gap;
use crate::segment::path_of;
use crate::types::{Offset, TimestampMs};

/// The roll marker is requested when the active segment reaches this size, or half of its maximum if that is less. That is early enough
/// for the disk not to be busy writing the segment's pages yet.
const MARKER_AT_BYTES: u64 = 8 << 20;

/// Why the log rolls.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum RollReason {
    /// The append would make the active segment larger than `segment.bytes`.
    Size,
    /// The active segment is older than `segment.ms`.
    Age,
    /// An index of the active segment is full.
    IndexFull,
    /// The last offset of the append is too far from the base offset to be stored as a relative offset.
    OffsetRange,
}

/// The inputs of [`should_roll`].
#[derive(Clone, Copy, Debug)]
pub struct RollInput {
    /// The base offset of the active segment.
    pub base_offset: Offset,
    /// The size of the active segment.
    pub size_bytes: u64,
    /// The maximum size of a segment (`segment.bytes`).
    pub max_size_bytes: u64,
    /// The size of the append.
    pub incoming_bytes: u64,
    /// The last offset of the append.
    pub incoming_last_offset: Offset,
    /// The largest timestamp of the append, or -1 if it has none.
    pub incoming_max_timestamp: TimestampMs,
    /// The maximum age of the segment: `segment.ms` or a setting that caps it, minus the segment's jitter.
    pub max_age_ms: i64,
    /// The largest timestamp of the segment's first batch, if it has one.
    pub rolling_timestamp: Option<TimestampMs>,
    /// When the segment was opened.
    pub created: TimestampMs,
    /// The current wall-clock time.
    pub now: TimestampMs,
    /// Whether an index of the active segment is full.
    pub is_index_full: bool,
}

/// The result of one attempt to roll.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[must_use]
pub(crate) enum RollStep {
    /// The log has rolled synchronously, or no roll was needed.
    Done,
    /// The log has rolled, and the old segment is not synced yet.
    Deferred,
    /// The caller must release the append lock, call `Flusher::flush_before_append` and try again.
    FlushFirst,
    /// The caller must release the append lock, call `Flusher::prepare_deferred_roll` and try again.
    PrepareFirst,
}

/// Returns the first reason, in Kafka's order, to roll before the data is appended.
#[must_use]
#[inline]
pub fn should_roll(input: &RollInput) -> Option<RollReason> {
    // As in Kafka, the age is measured in record time if the first batch has a timestamp, and otherwise on the clock.
    let age_ms = match input.rolling_timestamp {
        Some(first) if first.is_some() => input.incoming_max_timestamp.0.wrapping_sub(first.0),
        _ => input.now.0.wrapping_sub(input.created.0),
    };
    let relative_offset = input.incoming_last_offset.relative_to(input.base_offset);
    if input.size_bytes + input.incoming_bytes > input.max_size_bytes {
        Some(RollReason::Size)
    } else if input.size_bytes > 0 && age_ms > input.max_age_ms {
        Some(RollReason::Age)
    } else if input.is_index_full {
        Some(RollReason::IndexFull)
    } else if relative_offset.is_none() {
        Some(RollReason::OffsetRange)
    } else {
        None
    }
}

/// Draws a random jitter for a new segment, up to `segment.jitter.ms` (tests/spec/log.md 2.3).
pub(super) fn draw_jitter_ms(config: &LogConfig) -> i64 {
    if config.segment_jitter_ms == 0 {
        return 0;
    }
    // If the system has no random bytes, there is no jitter. All logs then roll at the same time, which is harmless.
    let random = getrandom::u32().unwrap_or(0);
    config.segment_jitter(random.cast_signed())
}

impl WriterGuard<'_> {
    /// Rolls to a segment at `base` for an append, and defers the sync if that is safe. `may_flush` is true if the append is synced or
    /// `flush.messages` is set.
    #[cold]
    pub(super) fn roll_for_append(&mut self, base: Offset, may_flush: bool) -> Result<RollStep> {
        let local = self.local;
        let syncs = local.shared().syncs();
        let bytes = self.active().size_bytes();
        let unsynced_max = syncs.unsynced_segments_max();
        let worth_a_marker =
            !may_flush && syncs.is_worth_deferring(bytes, || local.deletes_at_rolls());
        // A checkpointed recovery point at `base` would claim that the old segment's indexes are durable. They are not until the roll is
        // complete. Only in a log that deletes at its rolls does a flush not make the same claim.
        let checkpointed = self.published.hold_checkpointed();
        let claimed = if local.deletes_at_rolls() {
            self.published.stored_recovery_point().min(*checkpointed)
        } else {
            (self.published.stored_recovery_point()).max(self.published.recovery_point())
        };
        // Recovery would mistake an offset gap after an unsynced segment for a lost tail.
        let may_defer = unsynced_max > 0
            && bytes > 0
            && self.state.sync.may_defer(worth_a_marker)
            && claimed < base
            && self.active_ends_at(base)?;
        if !may_defer {
            drop(checkpointed);
            return self.roll_at(base);
        }
        if !self.state.sync.is_ready_to_defer(unsynced_max) {
            return Ok(RollStep::PrepareFirst);
        }
        self.finish_for_roll().map_err(|e| local.record_error(e))?;
        let segment = Arc::clone(self.active());
        self.start_segment(base)
            .map_err(|e| local.record_error(e))?;
        // `start_segment` has written a producer snapshot at `base`. One that has producers is synced together with the old segment.
        let mut snapshot = self.state.producers.take_unsynced();
        if self.producers().is_empty() {
            snapshot = None;
        }
        let roll = Roll {
            base: segment.base_offset(),
            end: base,
            checkpoint_limit: claimed.max(segment.base_offset()),
            has_synced_snapshot: snapshot.is_some(),
            has_synced_files: false,
        };
        self.state.sync.roll_deferred(RolledSegment {
            roll,
            segment,
            snapshot,
        });
        self.publish_checkpoint_limit();
        drop(checkpointed);
        syncs.request_roll_sync(self.local.partition());
        Ok(RollStep::Deferred)
    }

    /// Completes the files of the active segment before it is closed.
    pub(crate) fn finish_for_roll(&mut self) -> Result<()> {
        // A size limit counts on a closed segment to take no more blocks than its size needs.
        if self.state.limits.space().allocates_ahead() {
            self.state.active.truncate_file()?;
        }
        self.finish_active()
    }

    /// Records that the `count` oldest incomplete rolls are complete.
    pub(crate) fn rolls_completed(&mut self, count: usize) {
        self.state.sync.oldest_completed(count);
        self.publish_checkpoint_limit();
    }

    /// Forgets the incomplete rolls of deleted segments. The one that ends at `start` stays, for its producer snapshot.
    pub(crate) fn forget_rolls_below(&mut self, start: Offset) {
        let incomplete = self.state.sync.incomplete();
        let count = incomplete.partition_point(|roll| roll.end < start);
        self.rolls_completed(count);
    }

    fn publish_checkpoint_limit(&self) {
        let limit = self.state.sync.checkpoint_limit();
        self.published.limit_for_rolls(limit);
    }

    /// Whether the last batch of the active segment ends just before `offset`. This reads the batch header, because a truncation can
    /// leave the log end offset beyond the last batch.
    fn active_ends_at(&self, offset: Offset) -> Result<bool> {
        match self.active().read_next_offset() {
            Ok(end) => Ok(end == offset),
            // The end of a corrupt segment is unknown, so its roll is not deferred.
            Err(e) if e.is_corrupt_data() => Ok(false),
            Err(e) => Err(self.local.record_error(e)),
        }
    }

    /// Asks the manager's next tick to create the roll marker, once the active segment is likely to need one.
    #[inline]
    pub(super) fn request_marker(&mut self, config: &LogConfig) {
        let bytes = self.active().size_bytes();
        let syncs = self.local.shared().syncs();
        if self.state.sync.lacks_marker()
            && bytes >= MARKER_AT_BYTES.min(self.state.limits.roll_bytes(config) / 2)
            && syncs.is_worth_deferring(bytes, || self.local.deletes_at_rolls())
        {
            self.state.sync.request_marker();
            syncs.request_roll_sync(self.local.partition());
        }
    }

    /// Rolls synchronously to a segment at `base`, or returns `FlushFirst` if the log is not durable yet. After a failure the old
    /// segment stays active.
    pub(crate) fn roll_at(&mut self, base: Offset) -> Result<RollStep> {
        let active_base = self.active().base_offset();
        if base < active_base || (base == active_base && self.active().size_bytes() > 0) {
            let text = format!(
                "cannot begin a segment at offset {base}: the active one begins at {active_base} and is not empty"
            );
            return Err(Error::new(ErrorKind::KafkaStorage, text).at_offset(base));
        }
        // On a follower, `base` may be above the log end offset. A flush cannot go beyond the log end offset, so the roll waits until the
        // log is durable up to `end`, not up to `base`.
        let end = self.state.end;
        // A roll in place recreates the empty active segment, and usually needs no flush.
        let in_place = base == active_base;
        if !self.state.sync.begin_roll(end, in_place) {
            return Ok(RollStep::FlushFirst);
        }
        if base > end {
            // Recovery must not mistake the gap for lost records.
            add_gap(self.local, end..base)?;
        }
        self.start_segment(base)
            .map_err(|e| self.local.record_error(e))?;
        // `begin_roll` returned true, so all records before the new segment are durable.
        self.published.raise_recovery_point(base);
        Ok(RollStep::Done)
    }

    /// Creates a new active segment at `base`. If the active segment already has that base offset, it is empty and its indexes are
    /// full; it is then recreated (KAFKA-6388).
    fn start_segment(&mut self, base: Offset) -> Result<()> {
        let local = self.local;
        let config = local.config();
        let dir = local.dir();
        let is_new = base != self.active().base_offset();
        for kind in SegmentFileKind::OF_SEGMENT {
            // Remove leftover files. A recreated segment keeps its `.log` throughout, and loses only the transaction index that a
            // truncation may have left.
            if is_new || kind == SegmentFileKind::TxnIndex {
                remove_file_if_exists(local.fs(), &path_of(&dir, base, kind))?;
            }
        }
        // The producer snapshot is written before the segment. If the roll then fails, the snapshot is *stray*: at no segment's base
        // offset. So the flag stays set until the roll has succeeded.
        self.state.producers.set_map_end(base);
        self.state.sync.set_stray_snapshot(true);
        self.state.producers.take_roll_snapshot()?;
        if is_new {
            self.state.sync.segment_created();
        }
        let created = create_segment(local.shared_fs(), &dir, base, &config, local.clock().now());
        if created.is_err() && is_new {
            // Appends continue in the old segment, so the new `.log` file must not remain. The next startup would mistake it for the
            // last segment.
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
        // A gap that a truncation has left now lies before the new segment, so it needs no further roll, and no longer limits the
        // checkpointed recovery point.
        self.state.has_unrecorded_gap = false;
        self.published.limit_for_truncation(Offset::MAX);
        self.state.limits.segment_closed();
        self.state.derived.segment_started(base);
        self.state.roll_jitter_ms = draw_jitter_ms(&config);
        self.published.add_segment(self.active());
        // The log end offset is unchanged, but its segment and file position are new.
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

    /// An append that fills the segment exactly, and has the timestamp of its first batch. No roll is due.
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
    fn log_md_2_9_a_segment_rolls_only_if_the_append_would_exceed_segment_bytes() {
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
    fn log_md_2_10_segment_age_is_measured_from_the_timestamp_of_the_first_batch() {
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
            "a batch without a timestamp causes no roll by age if the first batch has one"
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
            "an empty segment never rolls by age"
        );
    }

    #[test]
    fn a_full_index_or_a_relative_offset_overflow_rolls_even_an_empty_segment() {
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
        // A relative offset must fit in an `i32`.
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
