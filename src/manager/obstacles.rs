//! Finds out why a log exceeds a stated limit, for a warning that names the cause and the setting.
//!
//! An *obstacle* is such a cause, with the text of its warning. A limit counts as exceeded only beyond the *bound* that klog promises: the
//! limit plus a quarter, plus 1 MiB for a size or a minute for an age. The checks use only what is in memory, because a warning must
//! neither cost I/O nor hide an I/O error.

use crate::config::{LogConfig, OnFull};
use crate::log::{Holder, Log, RetentionVerdict};
use crate::types::{Offset, TimestampMs};

/// A compacted log may have this many bytes beyond three times its live data.
pub(super) const COMPACTED_SLACK_BYTES: u64 = 8 << 20;

/// What keeps a limit from holding. Each is reported once for a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Cause {
    /// Records at or above the high watermark are kept.
    HighWatermark,
    /// An open transaction keeps its records.
    Transaction,
    /// A group in `klog.retention.groups` has not read the records.
    Group,
    /// `klog.on.full=refuse` forbids deleting them.
    Refusal,
    /// The log is being moved, or its cleaning is paused.
    Pause,
    /// The oldest segment is large compared with `retention.bytes`.
    LargeSegment,
    /// A segment spans a long time compared with `retention.ms`.
    LongSegment,
    /// The producer snapshots are large compared with `retention.bytes`.
    Producers,
    /// A record has a timestamp in the future, from which its age counts.
    FutureTimestamp,
    /// No append rolls the active segment, so it is not compacted.
    QuietLog,
    /// The program's runs end before the cleaner completes a pass.
    ShortRuns,
    /// Records are already older than `retention.ms` when they are appended.
    Expired,
}

pub(super) struct Obstacle {
    pub(super) cause: Cause,
    pub(super) text: String,
}

impl Obstacle {
    pub(super) fn new(cause: Cause, problem: &str, reason: &str) -> Self {
        let text = format!("{problem}, because {reason}");
        Self { cause, text }
    }
}

/// The obstacles of a log on which retention has just acted on `verdict`.
pub(super) fn after_retention(log: &Log, verdict: &RetentionVerdict) -> Vec<Obstacle> {
    let config = log.config();
    let found = [
        of_size(log, &config, verdict.by_size.held_by),
        of_producers(log, &config),
        of_oldest_segment(log, &config, verdict.by_age.held_by),
        of_active_segment(log, &config),
        of_compaction(log, &config),
    ];
    found.into_iter().flatten().collect()
}

/// Describes the excess if the log is beyond the bound of its `retention.bytes`.
pub(super) fn size_excess(log: &Log, config: &LogConfig) -> Option<String> {
    // `deletion.size` is set while the size limit is suspended for this log.
    if !config.cleanup_policy.delete || config.deletion.size.is_some() {
        return None;
    }
    let limit = config.retention_bytes?;
    let slack = limit / 4 + (1 << 20) + u64::from(config.max_message_bytes);
    let bytes = log.size_bytes();
    (bytes > limit.saturating_add(slack))
        .then(|| format!("the log has {bytes} bytes despite retention.bytes={limit}"))
}

/// Describes the excess if a segment whose largest timestamp is `time` is beyond the bound of the log's `retention.ms`.
fn age_excess(log: &Log, config: &LogConfig, time: TimestampMs) -> Option<String> {
    let limit = config.stated_retention_ms()?;
    let age_ms = log.now().0.saturating_sub(time.0);
    (age_ms > limit.saturating_add(slack_ms(limit))).then(|| {
        format!("the log has records that are {age_ms} ms old despite retention.ms={limit}")
    })
}

/// How far a time limit may be exceeded without a warning.
fn slack_ms(limit: i64) -> i64 {
    limit / 4 + 60_000
}

/// Why the log exceeds its `retention.bytes`, if it does.
fn of_size(log: &Log, config: &LogConfig, holder: Option<Holder>) -> Option<Obstacle> {
    let problem = size_excess(log, config)?;
    if let Some(mut obstacle) = of_holder(log, holder, &problem) {
        if obstacle.cause == Cause::Group {
            obstacle.text += "; set klog.on.full=delete to delete them, or klog.on.full=refuse to refuse appends";
        }
        return Some(obstacle);
    }
    if config.on_full == Some(OnFull::Refuse) {
        let reason = "klog.on.full=refuse keeps its records; delete some, or raise the limit";
        return Some(Obstacle::new(Cause::Refusal, &problem, reason));
    }
    let oldest_bytes = log.segments().first()?.size_bytes();
    let is_large = oldest_bytes > config.retention_bytes? / 4 + (1 << 20);
    // The size limit warning has already reported this, when the log was configured.
    if !is_large || config.size_limit_warning().is_some() {
        return None;
    }
    let remedy = if config.rules.derives_roll_size {
        "newer segments are smaller"
    } else {
        "lower segment.bytes"
    };
    let reason = format!(
        "retention deletes whole segments, and the oldest has {oldest_bytes} bytes; {remedy}"
    );
    Some(Obstacle::new(Cause::LargeSegment, &problem, &reason))
}

/// Finds producer snapshots that are too large for `retention.bytes`. Recovery needs up to two producer snapshots, however small the log
/// is.
fn of_producers(log: &Log, config: &LogConfig) -> Option<Obstacle> {
    let allowed = config.snapshot_bytes_max()?;
    if !config.rules.retains_on_roll {
        return None;
    }
    let bytes = log.snapshot_bytes().filter(|bytes| *bytes > allowed)?;
    let problem = format!(
        "the log's files may exceed retention.bytes={}",
        config.retention_bytes?
    );
    let reason = format!(
        "each producer snapshot has {bytes} bytes; reuse producer ids, or lower producer.id.expiration.ms"
    );
    Some(Obstacle::new(Cause::Producers, &problem, &reason))
}

/// Why the oldest segment outlives `retention.ms`, if it does. Retention by age stops at the first segment that it cannot delete.
fn of_oldest_segment(log: &Log, config: &LogConfig, holder: Option<Holder>) -> Option<Obstacle> {
    let limit = config.stated_retention_ms()?;
    let time = log.segments().first()?.cached_max_timestamp()?;
    if time.0.saturating_sub(log.now().0) > slack_ms(limit) {
        let problem = format!("retention.ms={limit} deletes nothing");
        let reason = format!(
            "the oldest segment has the future timestamp {time}; check the clock and message.timestamp.after.max.ms, or delete the \
             records before offset {}",
            end_of_oldest_segment(log)
        );
        return Some(Obstacle::new(Cause::FutureTimestamp, &problem, &reason));
    }
    of_holder(log, holder, &age_excess(log, config, time)?)
}

/// Why the active segment delays retention or compaction, if it does. The first records of a segment stay until its last one has expired,
/// and are not compacted before it has rolled.
fn of_active_segment(log: &Log, config: &LogConfig) -> Option<Obstacle> {
    let last = log.segments().last()?.cached_max_timestamp()?;
    let lag_ms = config.max_compaction_lag_ms;
    let quiet_ms = log.now().0.saturating_sub(last.0);
    if config.cleanup_policy.compact
        && !config.rules.has_prompt_upkeep
        && quiet_ms > lag_ms.saturating_add(slack_ms(lag_ms))
    {
        let problem = format!("records are not compacted within max.compaction.lag.ms={lag_ms}");
        let reason =
            "the active segment rolls only at an append; roll the log, or omit klog.defaults=kafka";
        return Some(Obstacle::new(Cause::QuietLog, &problem, reason));
    }
    let has_lag = config.cleanup_policy.compact && lag_ms < i64::MAX;
    if !has_lag && config.stated_retention_ms().is_none() {
        return None;
    }
    // `first` is the timestamp of the active segment's first batch, and `last` is its largest timestamp.
    let first = log.cached_rolling_timestamp()?;
    if has_lag && first.0.saturating_sub(log.now().0) > slack_ms(lag_ms) {
        let problem = format!("records are not compacted within max.compaction.lag.ms={lag_ms}");
        let reason = format!(
            "that counts from the future timestamp {first} of their segment's first batch; lower message.timestamp.after.max.ms"
        );
        return Some(Obstacle::new(Cause::FutureTimestamp, &problem, &reason));
    }
    let limit = config.stated_retention_ms()?;
    let span_ms = last.0.saturating_sub(first.0);
    if span_ms <= slack_ms(limit) {
        return None;
    }
    let problem = format!("records will outlive retention.ms={limit} by {span_ms} ms");
    if config.rules.rolls_by_clock {
        let reason = "they were appended with old timestamps beside newer ones; state segment.ms to roll by the timestamps";
        // A timestamp that is a little ahead also widens the segment, but delays no record for long.
        let is_late = log.now().0.saturating_sub(first.0) > slack_ms(limit);
        return is_late.then(|| Obstacle::new(Cause::LongSegment, &problem, reason));
    }
    let reason = format!(
        "retention deletes whole segments, and one may span segment.ms={}; lower that",
        config.segment_ms
    );
    Some(Obstacle::new(Cause::LongSegment, &problem, &reason))
}

/// What keeps much of a compacted log from being cleaned, if anything. Compaction stops at the first record that the high watermark, a
/// transaction or a group holds. That matters once the held part outweighs the rest of the log.
fn of_compaction(log: &Log, config: &LogConfig) -> Option<Obstacle> {
    if !config.cleanup_policy.compact || !config.rules.has_prompt_upkeep {
        return None;
    }
    let segments = log.segments();
    let (_active, closed) = segments.as_slice().split_last()?;
    let mut holding_from = log.last_stable_offset();
    // The holding group is the slowest one in `klog.retention.groups`.
    if let Some((position, _)) = log.holding_group() {
        holding_from = holding_from.min(position);
    }
    let held = segments.from_floor(holding_from);
    let [first_held, after_first, ..] = held else {
        return None;
    };
    let (mut unheld_bytes, mut held_bytes) = (0, 0);
    for segment in closed {
        if segment.base_offset() < first_held.base_offset() {
            unheld_bytes += segment.size_bytes();
        } else {
            held_bytes += segment.size_bytes();
        }
    }
    let lag_ms = config.max_compaction_lag_ms;
    let waited = |time: TimestampMs| log.now().0.saturating_sub(time.0);
    let is_late = first_held
        .cached_max_timestamp()
        .is_some_and(|time| waited(time) > lag_ms.saturating_add(slack_ms(lag_ms)));
    if held_bytes <= 2 * unheld_bytes + COMPACTED_SLACK_BYTES && !is_late {
        return None;
    }
    let end = after_first.base_offset();
    let holder = if log.high_watermark() < end {
        Holder::HighWatermark
    } else if log.last_stable_offset() < end {
        Holder::Transaction
    } else {
        Holder::Group
    };
    let problem = format!("{held_bytes} bytes of the log are not compacted");
    of_holder(log, Some(holder), &problem)
}

fn end_of_oldest_segment(log: &Log) -> Offset {
    let segments = log.segments();
    let second = segments.as_slice().get(1);
    second.map_or_else(|| log.end_offset(), |second| second.base_offset())
}

/// The obstacle for a `holder` of the log's records, if the program can remove it.
fn of_holder(log: &Log, holder: Option<Holder>, problem: &str) -> Option<Obstacle> {
    let (cause, reason) = match holder? {
        Holder::HighWatermark => {
            let offset = log.high_watermark();
            let reason = format!("its high watermark is {offset}; raise that");
            (Cause::HighWatermark, reason)
        }
        Holder::Transaction => {
            let offset = log.last_stable_offset();
            let reason = format!("a transaction is open at offset {offset}; commit or abort it");
            (Cause::Transaction, reason)
        }
        Holder::Group => (Cause::Group, log.describe_hold()?),
        Holder::DeadJob | Holder::Refusal => return None,
    };
    Some(Obstacle::new(cause, problem, &reason))
}
