//! Gathers the facts for the verdict of retention (`verdict.rs`), and reads only those that it depends on.

use std::sync::Arc;

use super::Remover;
use super::verdict::{Holder, LogFacts, RetentionVerdict, SegmentFacts, retention_verdict};
use crate::config::{LogConfig, OnFull};
use crate::error::Result;
use crate::log::segments::with_limits;
use crate::segment::Segment;
use crate::types::{Offset, TimestampMs};

/// A timestamp must be at least this far ahead of the clock to be blamed on a wrong clock. A nearer one soon expires normally.
const CLOCK_ERROR_MS_MIN: i64 = 3_600_000;

impl LogConfig {
    /// A segment with a later timestamp than this is future-dated.
    pub(crate) fn latest_plausible(&self, now: TimestampMs) -> TimestampMs {
        let ahead_ms = self.timestamp_after_max_ms.max(CLOCK_ERROR_MS_MIN);
        TimestampMs(now.0.saturating_add(ahead_ms))
    }
}

impl Remover {
    /// Returns what retention may delete under `config`. The two closures return the [`LogFacts`] of their names.
    pub(crate) fn retention_verdict(
        &self,
        config: &LogConfig,
        first_unconsumed: impl Fn() -> Offset,
        first_dead_job: impl Fn() -> Offset,
    ) -> Result<RetentionVerdict> {
        self.local.check_open()?;
        // This is read before the list. Otherwise it could cover a segment that has rolled meanwhile, and that nothing has judged.
        let end = self.published.end_offset();
        let list = self.published.segments();
        let mut segments = Vec::with_capacity(list.len());
        for (segment, end) in with_limits(list.as_slice(), end) {
            segments.push(SegmentFacts {
                end,
                bytes: segment.size_bytes(),
                time: None,
            });
        }
        let mut facts = self.cheap_facts(config);
        // Nothing expires if the log uses tiered storage, or if its stored settings cannot be read.
        if config.forbids_deletion().is_some() {
            return Ok(retention_verdict(&[], &facts));
        }
        // A position can cost a sync, so it is read only once a limit has stopped at the assumed one.
        let mut verdict = retention_verdict(&segments, &facts);
        let has_read_position = verdict.is_held_by(Holder::Group);
        if has_read_position {
            facts.first_unconsumed = first_unconsumed();
            verdict = retention_verdict(&segments, &facts);
        }
        let Some(age_max_ms) = facts.age_max_ms else {
            return Ok(verdict);
        };
        // Reading a segment's timestamp opens its indexes, so those that the other limits delete are left out.
        let kept = &list.as_slice()[verdict.segments..];
        let ages = &mut segments[verdict.segments..];
        read_ages(ages, kept, config, facts.now, age_max_ms)?;
        match retention_verdict(&segments, &facts).by_age.held_by {
            Some(Holder::Group) if !has_read_position => {
                facts.first_unconsumed = first_unconsumed();
            }
            Some(Holder::DeadJob) => facts.first_dead_job = first_dead_job(),
            _ => {}
        }
        Ok(retention_verdict(&segments, &facts))
    }

    /// The facts that need no I/O. They assume that groups and dead jobs hold all records.
    fn cheap_facts(&self, config: &LogConfig) -> LogFacts {
        let rules = config.rules;
        let log_start = self.published.start_offset();
        let (_, watermarks) = self.published.ends();
        let has_groups = !config.retention_groups.is_empty();
        let group = has_groups.then_some(Holder::Group);
        let mut facts = LogFacts {
            log_start,
            high_watermark: watermarks.high_watermark,
            first_unstable: watermarks.last_stable_offset(),
            first_unconsumed: if has_groups { log_start } else { Offset::MAX },
            first_dead_job: log_start,
            now: self.local.clock().now(),
            deletes_emptied_active: true,
            deletes_consumed: rules.deletes_when_consumed && has_groups,
            bytes_max: None,
            size_yields_to: None,
            age_max_ms: None,
            age_yields_to: group,
        };
        if config.cleanup_policy.delete {
            facts.bytes_max = config.retention_bytes;
            facts.age_max_ms = config.retention_ms;
        }
        if config.on_full == Some(OnFull::Refuse) {
            facts.size_yields_to = group.or(Some(Holder::Refusal));
        } else if rules.keeps_unconsumed {
            facts.size_yields_to = group;
        }
        if rules.has_strict_max_age {
            facts.age_yields_to = Some(Holder::DeadJob);
        }
        if rules.follows_kafka {
            facts.first_unstable = Offset::MAX;
            facts.deletes_emptied_active = self.local.health().is_full();
        }
        facts
    }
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
    ages: &mut [SegmentFacts],
    segments: &[Arc<Segment>],
    config: &LogConfig,
    now: TimestampMs,
    age_max_ms: i64,
) -> Result<()> {
    let has_expired = |time: TimestampMs| now.0.wrapping_sub(time.0) > age_max_ms;
    let latest_ms = config.latest_plausible(now).0;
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
        ages[index].time = Some(time);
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
                    ages[earlier].time = Some(time);
                }
            }
        }
    }
    Ok(())
}
