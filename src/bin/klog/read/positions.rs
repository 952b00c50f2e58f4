//! Where each group is in a log, including the groups in `klog.retention.groups` that have never committed.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use klog::{Log, Manager, Offset, Result, TopicPartition};

pub(crate) struct Position {
    pub(crate) partition: TopicPartition,
    pub(crate) group: String,
    pub(crate) committed: Option<Offset>,
    /// The offsets that the log has and the group has not read.
    pub(crate) unread: Range<Offset>,
}

/// The positions in `logs`, in their order and then by group.
pub(crate) fn positions(manager: &Manager, logs: &[Arc<Log>]) -> Result<Vec<Position>> {
    let (mut found, mut by_log) = (Vec::new(), BTreeMap::<_, BTreeMap<_, _>>::new());
    if logs.is_empty() {
        return Ok(found);
    }
    for row in manager.group_offsets(None)? {
        by_log
            .entry(row.partition)
            .or_default()
            .insert(row.group, Some(row.offset));
    }
    for log in logs {
        let mut groups = by_log.remove(log.partition()).unwrap_or_default();
        for group in klog::unstable::inspect::holding_groups(log) {
            groups.entry(group).or_default();
        }
        let (start, end) = (log.start_offset(), log.end_offset());
        found.extend(groups.into_iter().map(|(group, committed)| Position {
            partition: log.partition().clone(),
            group,
            committed,
            unread: committed.unwrap_or(start).max(start).min(end)..end,
        }));
    }
    Ok(found)
}
