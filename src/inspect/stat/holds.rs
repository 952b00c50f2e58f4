//! What a cleaner and retention would take of a log, and which key and which offset hold them back.

use std::sync::Arc;

use super::{LogStat, Share};
use crate::cleaner::examine::{Active, examine};
use crate::error::Result;
use crate::log::Log;
use crate::manager::{CleanOptions, Manager, Pass};
use crate::types::{Offset, TimestampMs};

/// What the cleaner would do about a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cleaning {
    /// It is not compacted.
    Off,
    /// Only the active segment is dirty.
    ActiveOnly,
    /// An open transaction, the high watermark, or `klog.retention.groups`.
    Unstable,
    /// `min.compaction.lag.ms`.
    TooYoung,
    /// `min.cleanable.dirty.ratio`.
    TooClean,
    /// It would be cleaned.
    Due,
    /// A pass would fail.
    Fails,
}

/// What retention would do about a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Deleting {
    /// `cleanup.policy` has no delete, and nothing lies below the start.
    Off,
    /// Neither age nor size ends anything.
    KeepsAll,
    /// Nothing is old or large enough now.
    Waits,
    /// Segments would go.
    Due,
}

/// Says whether the cleaner would compact the log now, or what keeps it from that.
pub fn explain_cleaning(manager: &Manager, log: &Arc<Log>) -> Result<String> {
    Ok(cleaning_state(manager, log, manager.clock().now())?.1)
}

/// The state, its explanation, and the end of the cleanable range if there is one.
fn cleaning_state(
    manager: &Manager,
    log: &Arc<Log>,
    now: TimestampMs,
) -> Result<(Cleaning, String, Option<Offset>)> {
    let config = log.config();
    if !config.cleanup_policy.compact {
        return Ok((
            Cleaning::Off,
            "not compacted: cleanup.policy has no compact".to_owned(),
            None,
        ));
    }
    if let Some(why) = config.forbids_deletion() {
        return Ok((Cleaning::Off, format!("not compacted: {why}"), None));
    }
    let checkpoint = manager.cleaner_checkpoint(log);
    let cleanable = examine(log, checkpoint, Active::AsItIs, now)?.cleanable;
    let (dirty, bound) = (cleanable.first_dirty, cleanable.first_uncleanable);
    if cleanable.cleanable_bytes == 0 {
        let active = log
            .segment_list()
            .last()
            .map_or(Offset::ZERO, |segment| segment.base_offset());
        if let Some(hold) = log
            .describe_hold()
            .filter(|_| dirty < active && log.first_unconsumed() < active)
        {
            return Ok((Cleaning::Unstable, hold, None));
        }
        let stable = log.last_stable_offset();
        let state = if dirty >= active {
            Cleaning::ActiveOnly
        } else if stable < active && bound <= stable {
            Cleaning::Unstable
        } else {
            Cleaning::TooYoung
        };
        let text = if state == Cleaning::ActiveOnly && config.rules.derives_roll_size {
            format!(
                "nothing is dirty below the active segment at {active}, which is never cleaned: it rolls as the log grows, or after {} ms, the lower of segment.ms and max.compaction.lag.ms; `klog clean --roll` compacts it now",
                config.max_segment_ms()
            )
        } else if state == Cleaning::ActiveOnly {
            let (key, age_ms) = if config.max_compaction_lag_ms < config.segment_ms {
                ("max.compaction.lag.ms", config.max_compaction_lag_ms)
            } else {
                ("segment.ms", config.segment_ms)
            };
            format!(
                "nothing is dirty below the active segment at {active}, which is never cleaned: it rolls by segment.bytes={} or {key}={age_ms}, but only at an append; `klog clean --roll` compacts it now",
                config.segment_bytes
            )
        } else if state == Cleaning::Unstable {
            format!(
                "the last stable offset {stable} holds it back: a transaction is open there, or the high watermark"
            )
        } else {
            format!(
                "min.compaction.lag.ms={} holds it back at {bound}: what lies behind is younger",
                config.min_compaction_lag_ms
            )
        };
        return Ok((state, text, None));
    }
    let (ratio, least) = (cleanable.ratio(), config.min_cleanable_dirty_ratio);
    let is_due = cleanable.is_candidate(least);
    let state = if is_due {
        Cleaning::Due
    } else {
        Cleaning::TooClean
    };
    let text = if is_due {
        format!(
            "would be cleaned from {dirty} to {bound}: {ratio:.3} is dirty, min.cleanable.dirty.ratio={least}"
        )
    } else {
        format!(
            "min.cleanable.dirty.ratio={least} holds it back: only {ratio:.3} is dirty, from {dirty} to {bound}"
        )
    };
    Ok((state, text, Some(bound)))
}

/// What the cleaner would do, or what keeps it from that.
pub(super) fn cleaning(
    manager: &Manager,
    log: &Arc<Log>,
    now: TimestampMs,
    stat: &mut LogStat,
) -> Result<()> {
    let bound;
    (stat.cleaning, stat.clean, bound) = cleaning_state(manager, log, now)?;
    let Some(bound) = bound else {
        return Ok(());
    };
    let options = CleanOptions {
        pass: Some(Pass::DryRun),
        // The rate is for the cleaner, not for a report about it.
        io_bytes_per_second: Some(f64::INFINITY),
        ..CleanOptions::default()
    };
    match manager.clean(log, &options) {
        Ok(pass) => {
            if let Some(end) = pass
                .as_ref()
                .map(|pass| pass.end)
                .filter(|&end| end < bound)
            {
                stat.is_clean_partial = true;
                stat.clean = format!(
                    "{}; what it saves is told of a first pass up to {end}, where a map of {} bytes is full (log.cleaner.dedupe.buffer.size)",
                    stat.clean,
                    manager.config().broker.cleaner.map_bytes_per_thread()
                );
            }
            stat.clean_saves = pass.map(|pass| {
                let stats = pass.stats;
                stats.read_bytes.saturating_sub(stats.written_bytes)
            });
        }
        Err(e) => {
            stat.cleaning = Cleaning::Fails;
            stat.clean = format!("a pass would fail: {e}");
        }
    }
    Ok(())
}

/// What retention would delete, or what keeps it from that.
pub(super) fn retention(log: &Log, now: TimestampMs, stat: &mut LogStat) -> Result<()> {
    let config = log.config();
    let expired = log.expired()?;
    stat.retention_takes = (expired.segments, expired.bytes);
    stat.retention_upto = expired.log_start;
    let segments = log.segment_list();
    if let (true, Some(age_max_ms)) = (config.cleanup_policy.delete, config.retention_ms) {
        // None goes before those in front of it.
        let mut due_ms = i64::MIN;
        for segment in segments.iter().skip(expired.segments) {
            let age = segment.largest_timestamp()?.0.saturating_add(age_max_ms);
            // Kafka deletes what is older than that, not what is as old.
            due_ms = due_ms.max(age.saturating_add(1));
            let share = Share {
                stored_bytes: segment.size_bytes(),
                ..Share::default()
            };
            stat.due.add(TimestampMs(due_ms), share);
            stat.next_due.get_or_insert(TimestampMs(due_ms));
        }
    }
    if expired.segments > 0 {
        stat.deleting = Deleting::Due;
        stat.retention = format!(
            "would delete {} segments below {} now",
            expired.segments, expired.log_start
        );
        return Ok(());
    }
    if !config.cleanup_policy.delete {
        "nothing is deleted: cleanup.policy has no delete".clone_into(&mut stat.retention);
        return Ok(());
    }
    let mut parts = Vec::new();
    let no_limit = |key: &str, what: &str| match config.entry(key) {
        Some(entry) if entry.suspended.is_some() => entry.to_string(),
        _ => format!("{key}=-1 keeps {what}"),
    };
    stat.deleting = if config.retention_ms.is_none() && config.retention_bytes.is_none() {
        Deleting::KeepsAll
    } else {
        Deleting::Waits
    };
    match (config.retention_ms, segments.first()) {
        (None, _) => parts.push(no_limit("retention.ms", "records of any age")),
        (Some(age_max_ms), Some(oldest)) => {
            let largest = oldest.largest_timestamp()?;
            let due_ms = largest.0.saturating_add(age_max_ms).saturating_sub(now.0);
            parts.push(format!(
                "retention.ms={age_max_ms} takes the oldest segment, at {}, in {due_ms} ms: its largest timestamp is {largest}",
                oldest.base_offset()
            ));
        }
        (Some(_), None) => {}
    }
    match config.retention_bytes {
        None => parts.push(no_limit("retention.bytes", "any size")),
        Some(most) => parts.push(format!(
            "retention.bytes={most} keeps {} bytes: the oldest segment goes when what is behind it has as many",
            log.size_bytes()
        )),
    }
    parts.extend(log.describe_hold());
    stat.retention = parts.join("; ");
    Ok(())
}
