//! Decides which part of a log can be cleaned, and which log is cleaned first.
//!
//! These are pure functions; [`super::examine`] gathers their inputs. As in Kafka, a log has a clean part, a dirty part that starts at
//! the cleaner checkpoint, and an uncleanable part at its end. Implements tests/spec/cleaner.md 2.

use crate::types::{Offset, TimestampMs};

/// The properties of a segment, clean or dirty, that these decisions need.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DirtySegment {
    /// The base offset.
    pub base: Offset,
    /// The size of the `.log` file.
    pub bytes: u64,
    /// The largest timestamp, or else the file's modification time. It is needed only if `min.compaction.lag.ms` is set.
    pub largest_timestamp: TimestampMs,
}

/// The offsets that bound what is cleaned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogBounds {
    /// The log start offset.
    pub start: Offset,
    /// The log end offset.
    pub end: Offset,
    /// The last stable offset, or a smaller offset if the caller wants to protect more records. Records at or above it are not cleaned,
    /// because they may belong to an open transaction or be unreplicated.
    pub last_stable: Offset,
}

/// The start of the dirty part of a log (tests/spec/cleaner.md 2.2).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FirstDirty {
    /// The first dirty offset.
    pub offset: Offset,
    /// Whether the checkpoint is outside the log and must be rewritten.
    pub rewrites_checkpoint: bool,
}

/// Returns the start of the dirty part. That is the checkpoint, or the log start offset if the checkpoint is missing or outside the
/// log.
#[must_use]
pub fn first_dirty(checkpoint: Option<Offset>, bounds: &LogBounds) -> FirstDirty {
    let stored = checkpoint.unwrap_or(bounds.start);
    let is_outside = stored < bounds.start || stored > bounds.end;
    FirstDirty {
        offset: if is_outside { bounds.start } else { stored },
        rewrites_checkpoint: is_outside,
    }
}

/// Returns the indexes of the segments that may hold offsets in `from..to` (tests/spec/cleaner.md 2.3). The range starts with the
/// segment that holds `from`, or else the first segment, and ends with the last one whose base offset is below `to`.
#[must_use]
pub fn segment_range(
    segments: &[DirtySegment],
    from: Offset,
    to: Offset,
) -> std::ops::Range<usize> {
    if to <= from {
        return 0..0;
    }
    let start = segments
        .partition_point(|s| s.base <= from)
        .saturating_sub(1);
    let end = segments.partition_point(|s| s.base < to);
    start..end.max(start)
}

/// Returns the segments from the one that contains `from` on, without the active segment, which is the last of `segments`.
#[must_use]
pub fn non_active(segments: &[DirtySegment], from: Offset) -> &[DirtySegment] {
    let Some(active) = segments.last() else {
        return &[];
    };
    if from > active.base {
        return &[];
    }
    segments
        .get(segment_range(segments, from, active.base))
        .unwrap_or_default()
}

/// Returns the first offset that must not be cleaned yet (tests/spec/cleaner.md 2.2). It is the lowest of the last stable offset, the
/// base offset of the active segment, and that of the first dirty segment younger than `min_lag_ms`. It is never below `first_dirty`.
#[must_use]
pub fn first_uncleanable(
    segments: &[DirtySegment],
    first_dirty: Offset,
    bounds: &LogBounds,
    min_lag_ms: i64,
    now: TimestampMs,
) -> Offset {
    let active = segments.last().map_or(bounds.end, |active| active.base);
    let mut bound = bounds.last_stable.min(active);
    if min_lag_ms > 0 {
        let young_after = now.0.wrapping_sub(min_lag_ms);
        let young = non_active(segments, first_dirty)
            .iter()
            .find(|segment| segment.largest_timestamp.0 > young_after);
        if let Some(young) = young {
            bound = bound.min(young.base);
        }
    }
    first_dirty.max(bound)
}

/// Returns how long the oldest dirty record has waited beyond `max.compaction.lag.ms`, or 0 (tests/spec/cleaner.md 2.4).
/// `first_batch_times` has the timestamp of the first batch of each dirty segment. Batches without a timestamp are ignored.
#[must_use]
pub fn compaction_delay_ms(
    first_batch_times: impl IntoIterator<Item = TimestampMs>,
    max_lag_ms: i64,
    now: TimestampMs,
) -> i64 {
    let earliest = first_batch_times
        .into_iter()
        .filter(|time| time.0 > 0)
        .min()
        .map_or(i64::MAX, |time| time.0);
    let overdue_before = now.0.wrapping_sub(max_lag_ms.max(0));
    if earliest < overdue_before {
        overdue_before.wrapping_sub(earliest)
    } else {
        0
    }
}

/// The cleanable range of a log and its size, like Kafka's `LogToClean` (tests/spec/cleaner.md 2.5).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cleanable {
    /// The start of the dirty part.
    pub first_dirty: Offset,
    /// The start of the uncleanable part, rounded down to the base offset of a segment.
    pub first_uncleanable: Offset,
    /// The size of the clean part.
    pub clean_bytes: u64,
    /// The size of the dirty part that can be cleaned. If `first_dirty` is inside a segment, that segment counts in both sizes.
    pub cleanable_bytes: u64,
    /// The result of [`compaction_delay_ms`]. If it is above 0, the log must be cleaned.
    pub delay_ms: i64,
}

impl Cleanable {
    /// Measures the clean and the cleanable part of a log. `uncleanable` is the result of [`first_uncleanable`].
    #[must_use]
    pub fn new(
        segments: &[DirtySegment],
        first_dirty: Offset,
        uncleanable: Offset,
        delay_ms: i64,
    ) -> Self {
        let active = segments.last().map_or(uncleanable, |active| active.base);
        // Only whole segments are cleaned, so round down to a base offset, at most that of the active segment.
        let first_uncleanable = non_active(segments, uncleanable)
            .first()
            .map_or(active, |segment| segment.base);
        let bytes = |from, to| -> u64 {
            let range = segment_range(segments, from, to);
            let covered = segments.get(range).unwrap_or_default();
            covered.iter().map(|segment| segment.bytes).sum()
        };
        Self {
            first_dirty,
            first_uncleanable,
            // `Offset::NONE` is -1, so this starts at the first segment.
            clean_bytes: bytes(Offset::NONE, first_dirty),
            // Rounding down may have moved `first_uncleanable` below `first_dirty`. The range is then empty.
            cleanable_bytes: bytes(first_dirty.min(first_uncleanable), first_uncleanable),
            delay_ms,
        }
    }

    /// Returns the combined size of the clean and the cleanable part.
    #[must_use]
    pub fn total_bytes(&self) -> u64 {
        self.clean_bytes + self.cleanable_bytes
    }

    /// Returns the dirty ratio: the cleanable bytes divided by the total, or 0 for an empty log.
    #[must_use]
    #[allow(
        clippy::cast_precision_loss,
        reason = "as Kafka computes it; a log has fewer than 2^52 bytes"
    )]
    pub fn ratio(&self) -> f64 {
        let total = self.total_bytes();
        if total == 0 {
            0.0
        } else {
            self.cleanable_bytes as f64 / total as f64
        }
    }

    /// Returns whether the log should be cleaned (tests/spec/cleaner.md 2.6). It must not be empty. In addition, either a record is
    /// overdue and there is something to clean, or the dirty ratio is above `min_ratio`.
    #[must_use]
    pub fn is_candidate(&self, min_ratio: f64) -> bool {
        let is_overdue = self.delay_ms > 0 && self.cleanable_bytes > 0;
        self.total_bytes() > 0 && (is_overdue || self.ratio() > min_ratio)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Builds segments from their base offset, size and largest timestamp. The last one is the active segment.
    fn segments(all: &[(i64, u64, i64)]) -> Vec<DirtySegment> {
        let segment = |&(base, bytes, time): &(i64, u64, i64)| DirtySegment {
            base: Offset(base),
            bytes,
            largest_timestamp: TimestampMs(time),
        };
        all.iter().map(segment).collect()
    }

    /// Returns the bounds of a log with this start and end offset, and with no open transaction.
    fn bounds(start: i64, end: i64) -> LogBounds {
        LogBounds {
            start: Offset(start),
            end: Offset(end),
            last_stable: Offset(end),
        }
    }

    /// Returns the cleanable range without a compaction lag, and whether the checkpoint must be rewritten.
    fn cleanable(
        list: &[DirtySegment],
        checkpoint: Option<i64>,
        bounds: &LogBounds,
    ) -> (Cleanable, bool) {
        let dirty = first_dirty(checkpoint.map(Offset), bounds);
        let upto = first_uncleanable(list, dirty.offset, bounds, 0, TimestampMs(0));
        (
            Cleanable::new(list, dirty.offset, upto, 0),
            dirty.rewrites_checkpoint,
        )
    }

    #[test]
    fn hc10_any_checkpoint_gives_a_valid_cleanable_range() {
        let list = segments(&[(0, 216, 1), (3, 216, 1), (6, 216, 1)]);
        // The checkpoint and the log start offset. Expected: the first dirty offset, the first uncleanable offset, the clean bytes, the
        // cleanable bytes, and whether the checkpoint is rewritten.
        for (checkpoint, start, expected) in [
            (None, 0, (0, 6, 0, 432, false)),
            (Some(3), 0, (3, 6, 216, 216, false)),
            (Some(4), 0, (4, 6, 432, 216, false)),
            (Some(6), 0, (6, 6, 432, 0, false)),
            (Some(7), 0, (7, 7, 648, 0, false)),
            (Some(9), 0, (9, 9, 648, 0, false)),
            (Some(10), 0, (0, 6, 0, 432, true)),
            (Some(2), 3, (3, 6, 216, 216, true)),
        ] {
            let (found, rewrites) = cleanable(&list, checkpoint, &bounds(start, 9));
            // If the first dirty offset is above the active segment's base offset, Kafka reports it as the first uncleanable offset.
            // klog reports that base offset instead (tests/spec/cleaner.md 2.5). The expected values are Kafka's.
            let upto = found.first_uncleanable.0.max(found.first_dirty.0);
            assert_eq!(
                (
                    found.first_dirty.0,
                    upto,
                    found.clean_bytes,
                    found.cleanable_bytes,
                    rewrites
                ),
                expected,
                "{checkpoint:?} {start}"
            );
        }
        let (half, _) = cleanable(&list, Some(3), &bounds(0, 9));
        assert!(!half.is_candidate(0.5), "the ratio must be above the limit");
        assert!(half.is_candidate(0.49));
        let (clean, _) = cleanable(&list, Some(6), &bounds(0, 9));
        assert!(!clean.is_candidate(0.0));
    }

    #[test]
    fn cleaner_md_12_32_a_checkpoint_outside_the_log_is_reset_to_the_log_start() {
        let log = bounds(0, 3);
        // Expected: the first dirty offset, and whether the checkpoint is rewritten.
        for (checkpoint, expected) in [
            (-5, (0, true)),
            (0, (0, false)),
            (2, (2, false)),
            (3, (3, false)),
            (4, (0, true)),
        ] {
            let found = first_dirty(Some(Offset(checkpoint)), &log);
            assert_eq!((found.offset.0, found.rewrites_checkpoint), expected);
        }
        let later = bounds(1, 3);
        let found = [None, Some(Offset(0))].map(|cp| first_dirty(cp, &later));
        assert_eq!(
            found.map(|f| (f.offset.0, f.rewrites_checkpoint)),
            [(1, false), (1, true)]
        );
    }

    #[test]
    fn cleaner_md_12_31_a_segment_within_the_min_lag_makes_later_ones_uncleanable() {
        // With a minimum lag of 1000 ms, the segments are old enough at 1100, 3000 and 1500. The second delays the third.
        let list = segments(&[(0, 70, 100), (1, 70, 2000), (2, 70, 500), (3, 0, -1)]);
        let upto =
            |now| first_uncleanable(&list, Offset(0), &bounds(0, 3), 1000, TimestampMs(now)).0;
        assert_eq!([1099, 1100, 2999, 3000].map(upto), [0, 1, 1, 3]);
    }

    #[test]
    fn cleaner_md_12_33_a_log_beyond_the_max_lag_must_be_cleaned() {
        // The timestamps -1 and 0 are ignored. With a maximum lag of 1000 ms, the batch from 500 is overdue after 1500.
        let delay =
            |now| compaction_delay_ms([500, -1, 0, 900].map(TimestampMs), 1000, TimestampMs(now));
        assert_eq!([1500, 1501].map(delay), [0, 1]);
        assert_eq!(compaction_delay_ms([TimestampMs(-1)], 1, TimestampMs(9)), 0);
        let list = segments(&[(0, 70, 1), (1, 70, 1)]);
        // A log that is 1 ms overdue is cleaned whatever the minimum ratio, but only if it has cleanable bytes.
        let overdue = Cleanable::new(&list, Offset(0), Offset(1), 1);
        assert!(overdue.is_candidate(1.0));
        let nothing = Cleanable::new(&list, Offset(1), Offset(1), 1);
        assert!(!nothing.is_candidate(1.0));
    }

    #[test]
    fn cleaner_md_12_8_an_uncleanable_offset_inside_a_segment_rounds_down() {
        let list = segments(&[(0, 70, 1), (1, 140, 1), (3, 70, 1)]);
        let log = LogBounds {
            last_stable: Offset(2),
            ..bounds(0, 4)
        };
        let (found, _) = cleanable(&list, None, &log);
        assert_eq!(
            (found.first_uncleanable, found.cleanable_bytes),
            (Offset(1), 70)
        );
    }
}
