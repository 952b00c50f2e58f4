//! Fails a subscription without a group if it lags until compaction removes a tombstone ahead of it. `log/api/tombstones.rs` has the rule.
//!
//! The subscription keeps failing until it is closed, because one reply can be lost.

use std::ops::Range;

use crate::error::Result;
use crate::log::Log;
use crate::store::owner::read::distance;
use crate::store::owner::topics::{Topic, dead_letter_origin};
use crate::store::protocol::{Progress, Reader};
use crate::types::{Offset, TimestampMs};

/// When a subscription began to read, if it has no group and its topic is compacted. Its progress keeps that time as its epoch.
pub(super) fn start_time(
    topic: &Topic,
    reader: &Reader,
    progress: &mut Progress,
) -> Result<Option<TimestampMs>> {
    let log = topic.first_log();
    if reader.group.is_some()
        || !log.config().cleanup_policy.compact
        || dead_letter_origin(topic.name()).is_some()
    {
        return Ok(None);
    }
    if progress.epoch == 0 {
        let mut start = log.now();
        for log in topic.logs() {
            // The subscription begins after the known removals, also if the clock has been set back.
            if let Some(removed) = log.read_removed_tombstones()? {
                start = start.max(removed.values_gone_at.unwrap_or(removed.first_later_time()));
            }
            // A read-only store may still have values that the owner has removed since the subscription was opened.
            topic.refresh(log)?;
        }
        progress.epoch = start.0.cast_unsigned();
    }
    Ok(Some(TimestampMs(progress.epoch.cast_signed())))
}

/// Must follow a read that has found `count` records at these `offsets`, for a subscription that began at `since`.
pub(super) fn check(
    log: &Log,
    since: TimestampMs,
    offsets: Range<Offset>,
    count: usize,
) -> Result<()> {
    // A removed tombstone leaves a gap. At offset 0 the subscription has no value yet.
    let has_gap = distance(offsets.start, offsets.end) > count as u64;
    if !has_gap || offsets.start == Offset::ZERO {
        return Ok(());
    }
    let removed = log.removal_missed_since(since, offsets.start)?;
    let Some(removed) = removed else {
        return Ok(());
    };
    // Nothing erases or updates a store that has an owner. So the owner has inherited this removal from a crash, and it concerns only
    // the subscriptions from before that.
    if removed.is_unfinished() && !log.has_read_only_manager() && since > removed.time {
        return Ok(());
    }
    let Some(error) = log.missed_tombstones(removed, offsets.start) else {
        return Ok(());
    };
    if removed.is_unfinished() && log.has_read_only_manager() {
        return Err(error.context(
            "the reader needs a new subscription, after `klog erase` or `klog copy` has completed",
        ));
    }
    Err(error.context("the reader needs a new subscription"))
}
