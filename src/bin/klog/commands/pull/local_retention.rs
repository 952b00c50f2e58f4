//! The retention of a backup. It is not stored, so that the backup keeps the topic's own configuration for a restore.

use std::sync::Arc;

use klog::{Log, Manager, Result, TimestampMs};

use super::args::PullArgs;
use crate::output::terminal::warn_once;

/// Segments roll at this fraction of a limit, because only whole segments are deleted.
const SEGMENTS_PER_LIMIT: u32 = 8;

/// Deletes the oldest segments beyond `--retention-time` and `--retention-size`.
pub(super) fn apply(args: &PullArgs, manager: &Manager, log: &Arc<Log>) -> Result<()> {
    if args.retention_time.is_none() && args.retention_size.is_none() {
        return Ok(());
    }
    let policy = log.config().cleanup_policy;
    if policy.compact && !policy.delete {
        let topic = &log.partition().topic;
        warn_once(
            &format!("retention {topic}"),
            format_args!(
                "topic {topic} is compacted, so local retention does not apply: it would delete current values. `klog clean` compacts the copy"
            ),
        );
        return Ok(());
    }
    let max_age = args
        .retention_time
        .map_or(u128::MAX, |time| time.as_millis());
    let max_bytes = args.retention_size.unwrap_or(u64::MAX);
    let age = |time: TimestampMs| u128::try_from(log.now().0.saturating_sub(time.0)).unwrap_or(0);
    if let Some(active) = log.segments().last().filter(|last| last.size_bytes() > 0)
        && (active.size_bytes() >= max_bytes / u64::from(SEGMENTS_PER_LIMIT)
            || age(active.created()) >= max_age / u128::from(SEGMENTS_PER_LIMIT)
            || age(active.largest_timestamp()?) > max_age)
    {
        log.roll()?;
    }
    let (mut start, mut bytes) = (log.start_offset(), log.size_bytes());
    for pair in log.segments().as_slice().windows(2) {
        bytes = bytes.saturating_sub(pair[0].size_bytes());
        if bytes < max_bytes && age(pair[0].largest_timestamp()?) <= max_age {
            break;
        }
        start = pair[1].base_offset();
    }
    if start > log.start_offset() {
        manager.delete_records(log, start)?;
        log.delete_below_start()?;
        log.remove_retired(TimestampMs(i64::MAX))?;
    }
    Ok(())
}
