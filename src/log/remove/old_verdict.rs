//! The verdict that `verdict.rs` replaces. Debug builds compare the two.

use std::sync::Arc;

use super::Remover;
use crate::config::{LogConfig, OnFull};
use crate::error::Result;
use crate::log::segments::with_limits;
use crate::segment::Segment;
use crate::types::{Offset, TimestampMs};

/// An active segment that all consumer groups have read is deleted only from this size on. A smaller one is not worth the roll.
const CONSUMED_ACTIVE_BYTES_MIN: u64 = 1 << 20;

/// A timestamp must be at least this far ahead of the clock to be blamed on a wrong clock. A nearer one soon expires normally.
const CLOCK_ERROR_MS_MIN: i64 = 3_600_000;

/// The facts about a segment that retention needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct SegmentAge {
    /// Its base offset.
    pub(super) base: Offset,
    /// The base offset of the next segment; for the last one, the log end offset.
    pub(super) upper: Offset,
    /// Bytes of its `.log`.
    pub(super) size_bytes: u64,
    /// Its largest timestamp, or its file's time if it has none.
    pub(super) largest_timestamp: TimestampMs,
}

/// The limits of retention.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct RetentionInput {
    /// The log start offset.
    pub(super) log_start: Offset,
    /// No record at or above this offset is deleted.
    pub(super) high_watermark: Offset,
    /// `retention.bytes`, if the cleanup policy includes `delete`.
    pub(super) bytes_max: Option<u64>,
    /// `retention.ms`, if the cleanup policy includes `delete`.
    pub(super) age_max_ms: Option<i64>,
    /// The wall time.
    pub(super) now: TimestampMs,
}

impl RetentionInput {
    /// The limits of a configuration. Without `delete` in its policy, only segments below the log start offset expire.
    #[must_use]
    pub(super) fn of(
        config: &LogConfig,
        log_start: Offset,
        high_watermark: Offset,
        now: TimestampMs,
    ) -> Self {
        let mut input = Self {
            log_start,
            high_watermark,
            bytes_max: None,
            age_max_ms: None,
            now,
        };
        if config.cleanup_policy.delete {
            input.bytes_max = config.retention_bytes;
            input.age_max_ms = config.retention_ms;
        }
        input
    }
}

/// Counts the oldest segments that expire: first those below the log start offset, then by size, then by age (tests/spec/manager.md 5.3).
/// A segment that stays protects all later ones.
#[must_use]
pub(super) fn expired_segments(segments: &[SegmentAge], input: &RetentionInput) -> usize {
    let is_last = |i: usize| i + 1 == segments.len();
    let mut count = expired_prefix(segments, 0, input, |i, segment| {
        // The log start offset alone never expires the active segment.
        !is_last(i) && segment.upper <= input.log_start
    });
    if let Some(bytes_max) = input.bytes_max {
        let total: u64 = segments.iter().skip(count).map(|s| s.size_bytes).sum();
        // As in Kafka, a segment expires by size only if the log still has at least `bytes_max` without it.
        let mut excess = total.checked_sub(bytes_max);
        count = expired_prefix(segments, count, input, |_, segment| {
            excess = excess.and_then(|excess| excess.checked_sub(segment.size_bytes));
            excess.is_some()
        });
    }
    if let Some(age_max_ms) = input.age_max_ms {
        count = expired_prefix(segments, count, input, |_, segment| {
            input.now.0.wrapping_sub(segment.largest_timestamp.0) > age_max_ms
        });
    }
    count
}

/// Given that the first `from` segments have expired, adds the following ones as long as `predicate` holds, and returns the new count
/// (tests/spec/log.md 10.3). An empty last segment never expires.
fn expired_prefix(
    segments: &[SegmentAge],
    from: usize,
    input: &RetentionInput,
    mut predicate: impl FnMut(usize, &SegmentAge) -> bool,
) -> usize {
    let mut count = from;
    while let Some(segment) = segments.get(count) {
        let is_empty_last = count + 1 == segments.len() && segment.size_bytes == 0;
        // The conditions are evaluated in Kafka's order. That matters because the size predicate has a side effect: each call subtracts the
        // segment from the excess bytes.
        if segment.upper > input.high_watermark || !predicate(count, segment) || is_empty_last {
            break;
        }
        count += 1;
    }
    count
}

/// Reads the largest timestamps into `ages`, up to the first segment that has not expired.
///
/// A segment that was written under a wrong clock can have a timestamp far in the future, which would stop retention by age. Only a log
/// with the rule `follows_kafka` accepts that. A segment is *future-dated* if an append would now reject its timestamp as too far ahead.
/// Such a segment is really older than the segments after it, so it expires when they do.
///
/// But the present clock may be the wrong one, and a few records that were stamped by it must not delete a whole log. So:
/// - The expired later segments must have at least as many bytes as the future-dated ones.
/// - The modification times of their files must have expired too, because a program can give new records old timestamps.
///
/// With the rule `has_strict_max_age` (`retention.ms` is the maximum age that a store promises), any timestamp after `now` makes a segment
/// future-dated. A sender with a fast clock may put one into every segment, so such a segment also expires by the time of its last write.
/// No record is younger than that.
fn read_ages(
    ages: &mut [SegmentAge],
    segments: &[&Arc<Segment>],
    config: &LogConfig,
    now: TimestampMs,
    age_max_ms: i64,
) -> Result<()> {
    let has_expired = |time: TimestampMs| now.0.wrapping_sub(time.0) > age_max_ms;
    // A segment with a later timestamp than this is future-dated.
    let latest_ms = now
        .0
        .saturating_add(config.timestamp_after_max_ms.max(CLOCK_ERROR_MS_MIN));
    // The positions of the future-dated segments in `ages`, and their bytes less those of the expired segments after them.
    let mut future_dated = Vec::new();
    let mut unmatched_bytes = 0;
    for (index, segment) in segments.iter().enumerate() {
        let mut time = segment.largest_timestamp()?;
        // A truncated time index can hide a later timestamp, so an expired one is confirmed against the batch headers.
        if has_expired(time) {
            time = time.max(segment.proven_max_timestamp()?.timestamp);
        }
        let is_distrusted = config.rules.has_strict_max_age && time > now;
        // A file time that is far from the timestamp may be wrong itself, for example after a copy.
        if is_distrusted && segment.modified()?.0 >= time.0.saturating_sub(CLOCK_ERROR_MS_MIN) {
            time = time.min(segment.modified()?);
        }
        let future_after_ms = if is_distrusted { now.0 } else { latest_ms };
        ages[index].largest_timestamp = time;
        if !config.rules.follows_kafka && time.0 > future_after_ms {
            future_dated.push(index);
            unmatched_bytes += segment.size_bytes();
        } else if !has_expired(time)
            || (!future_dated.is_empty() && !has_expired(segment.modified()?))
        {
            // This segment has not expired. Or it follows a future-dated one, and its file is too recent to count as evidence.
            break;
        } else {
            unmatched_bytes = unmatched_bytes.saturating_sub(segment.size_bytes());
            if unmatched_bytes == 0 {
                // There is enough evidence, so the future-dated segments get this expired timestamp.
                for earlier in future_dated.drain(..) {
                    ages[earlier].largest_timestamp = time;
                }
            }
        }
    }
    Ok(())
}

/// The segments that retention would delete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Expired {
    /// How many segments.
    pub(super) segments: usize,
    /// Their bytes.
    pub(super) bytes: u64,
    /// The log start offset afterwards.
    pub(super) log_start: Offset,
    /// Whether they include the active segment.
    is_all: bool,
    /// The log's truncation counter. After a truncation the offsets may belong to other records.
    truncations: u64,
}

impl Remover {
    /// Finds the segments that have expired under `config`.
    ///
    /// Consumer groups can keep records from expiring. The two closures return offsets that are costly to find, so they are called only
    /// when needed:
    /// - `first_unconsumed()` is the committed offset of the slowest group in `klog.retention.groups`. The records from there on do not
    ///   expire by age. With `klog.on.full=refuse`, they do not expire by size either.
    /// - With the rule `has_strict_max_age`, age deletes unconsumed records too, but none from `first_dead_job()` on. A *dead job* is a
    ///   record of a work queue that has failed permanently. It must stay until it has been copied to the dead-letter queue.
    pub(super) fn expired(
        &self,
        config: &LogConfig,
        first_unconsumed: impl Fn() -> Offset,
        first_dead_job: impl Fn() -> Offset,
    ) -> Result<Expired> {
        self.local.check_open()?;
        let truncations = self.published.truncations();
        let (end, watermarks) = self.published.ends();
        let list = self.published.segments();
        let segments: Vec<&Arc<Segment>> = list.iter().collect();
        let mut ages = Vec::with_capacity(segments.len());
        for (segment, upper) in with_limits(list.as_slice(), end.offset) {
            ages.push(SegmentAge {
                base: segment.base_offset(),
                upper,
                size_bytes: segment.size_bytes(),
                largest_timestamp: TimestampMs::NONE,
            });
        }
        let mut input = RetentionInput::of(
            config,
            self.published.start_offset(),
            // The offset from which no record expires. Stopping at the last stable offset means that a transaction is never committed
            // without its first records.
            if config.rules.follows_kafka {
                watermarks.high_watermark
            } else {
                watermarks.last_stable_offset()
            },
            self.local.clock().now(),
        );
        // With `klog.on.full=refuse`, a log that has reached its size limit rejects appends instead of deleting unconsumed records. So for
        // this pass, raise the limit until the unconsumed segments fit. Without groups, no record counts as consumed.
        // The rule `keeps_unconsumed` does the same for a log with groups, without rejecting appends.
        let has_groups = !config.retention_groups.is_empty();
        let keeps_unconsumed =
            config.on_full == Some(OnFull::Refuse) || (config.rules.keeps_unconsumed && has_groups);
        if keeps_unconsumed
            && let Some(limit) = &mut input.bytes_max
            && ages.iter().map(|age| age.size_bytes).sum::<u64>() >= *limit
        {
            let consumed = if has_groups {
                first_unconsumed()
            } else {
                input.log_start
            };
            let kept = ages.iter().filter(|age| age.upper > consumed);
            *limit = (*limit).max(kept.map(|age| age.size_bytes).sum());
        }
        // Reading a segment's timestamp opens its indexes. So first count what expires without regard to age, and read timestamps only for
        // the segments after those.
        let without_age = RetentionInput {
            age_max_ms: None,
            ..input
        };
        let mut count = expired_segments(&ages, &without_age);
        // Under this rule, the segments that all groups have consumed expire too, whatever their age.
        if config.rules.deletes_when_consumed && has_groups {
            let keeps_active = ages
                .last()
                .is_some_and(|active| active.size_bytes < CONSUMED_ACTIVE_BYTES_MIN);
            let candidates = &ages[..ages.len() - usize::from(keeps_active)];
            if candidates.len() > count {
                let unconsumed = first_unconsumed().min(input.high_watermark);
                // Not a binary search: after a concurrent roll, the last `upper` is an older log end, below the one before it.
                let consumed = candidates.iter().take_while(|age| age.upper <= unconsumed);
                count = count.max(consumed.count());
            }
        }
        // Nothing expires if the log uses tiered storage, or if its stored settings cannot be read.
        if config.forbids_deletion().is_some() {
            count = 0;
        } else if let Some(age_max_ms) = input.age_max_ms {
            read_ages(
                &mut ages[count..],
                &segments[count..],
                config,
                input.now,
                age_max_ms,
            )?;
            let count_with_age = expired_segments(&ages, &input);
            if count_with_age > count {
                let kept_from = if config.rules.has_strict_max_age {
                    first_dead_job()
                } else {
                    first_unconsumed()
                };
                // Age deletes only the segments below `kept_from`. Those that have expired for another reason stay expired.
                count = ages
                    .partition_point(|age| age.upper <= kept_from)
                    .clamp(count, count_with_age);
            }
        }
        let expired = ages.get(..count).unwrap_or_default();
        debug_assert!(
            expired.iter().all(|age| age.upper <= input.high_watermark),
            "no record from the high watermark on expires"
        );
        let start = self.published.start_offset();
        Ok(Expired {
            segments: count,
            bytes: expired.iter().map(|age| age.size_bytes).sum(),
            log_start: expired.last().map_or(start, |last| last.upper.max(start)),
            is_all: count > 0 && count == ages.len(),
            truncations,
        })
    }

    /// Panics unless the old verdict agrees. It never deleted an active segment only because its records were deleted.
    pub(crate) fn assert_as_before(
        &self,
        config: &LogConfig,
        verdict: &super::RetentionVerdict,
        first_unconsumed: impl Fn() -> Offset,
        first_dead_job: impl Fn() -> Offset,
    ) {
        let Ok(old) = self.expired(config, first_unconsumed, first_dead_job) else {
            return;
        };
        let adds_active = verdict.below_start.segments == self.published.segments().len();
        let has_same_segments = (old.segments, old.bytes) == (verdict.segments, verdict.bytes);
        assert!(
            old.log_start == verdict.log_start && (has_same_segments || adds_active),
            "{old:?} {verdict:?}"
        );
    }
}
