//! Names the groups that keep records without having a row in the table.

use std::collections::{BTreeMap, BTreeSet};

use klog::unstable::has_dead_letters_of;
use klog::unstable::inspect::holding_groups;
use klog::unstable::log::escape;
use klog::{GroupOffset, Manager};

/// Warns once per group and topic about the partitions in which a group of `klog.retention.groups` has no committed offset.
/// `only` selects one group.
pub(super) fn warn_without_offset(manager: &Manager, rows: &[GroupOffset], only: Option<&str>) {
    let committed: BTreeSet<_> = rows
        .iter()
        .map(|row| (&row.group, &row.partition))
        .collect();
    let mut lacking: BTreeMap<_, BTreeSet<i32>> = BTreeMap::new();
    for log in manager.logs() {
        let partition = log.partition();
        for group in holding_groups(&log) {
            let is_selected = only.is_none_or(|only| only == group);
            if is_selected
                && !committed.contains(&(&group, partition))
                && !has_dead_letters_of(&log, &group)
            {
                let numbers = lacking.entry((group, partition.topic.clone())).or_default();
                numbers.insert(partition.partition);
            }
        }
    }
    for ((group, topic), numbers) in lacking {
        let partitions: Vec<_> = numbers
            .iter()
            .map(|number| format!("{topic}-{number}"))
            .collect();
        eprintln!(
            "klog: warning: group {} has no committed offset in {}, so klog.retention.groups keeps all records there for it; \
             consume them, or remove the group from that key",
            escape(&group),
            partitions.join(", ")
        );
    }
}
