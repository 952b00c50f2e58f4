//! Finds the transactions of a running broker of which a backup may have only a part.
//!
//! A transaction can be split between logs that are read at different times. It is then open in one of them, or has a marker that was
//! written after the first was read. A marker has the broker's time, which becomes its producer's last timestamp.

use crate::inspect::view::View;
use crate::log::Log;
use crate::types::{ProducerId, TimestampMs};

/// Returns a producer whose transaction was in progress in `log` after the backup had `started`.
pub(super) fn in_progress(view: &View<'_>, log: &Log, started: TimestampMs) -> Option<ProducerId> {
    if !view.facts.is_live || !log.config().rules.follows_kafka {
        return None;
    }
    let mut after = None;
    loop {
        let page = log.producers_after(after, 1000);
        after = Some(page.last()?.0);
        for (id, producer) in &page {
            let has_marker = producer.coordinator_epoch >= 0;
            if producer.txn_first_offset.is_some()
                || (has_marker && producer.last_timestamp >= started)
            {
                return Some(*id);
            }
        }
    }
}
