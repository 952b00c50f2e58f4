//! Restores a topic that the cluster no longer has, and of which the state needs no record. Operators clean up empty topics, such as
//! a dead-letter queue.

use std::sync::Arc;

use klog::unstable::admin::{GroupProgress, Restore};
use klog::{Manager, Result, TopicPartition};

use super::survey::target_of;
use super::take_over::Restored;
use crate::cluster::lineage::Lineage;
use crate::cluster::state::LogState;

/// The `partitions` exist locally. The store has deleted or finished any records that an earlier restore has left in them.
pub(super) fn restore_topic(
    manager: &Manager,
    partitions: &[(&TopicPartition, &LogState)],
) -> Result<Vec<Restored>> {
    let (restore, first) = (Restore::new(manager), partitions[0].1);
    eprintln!(
        "klog: warning: topic {} was deleted or re-created in the cluster, but the state needs none of its records",
        first.target
    );
    let logs = partitions
        .iter()
        .map(|(name, _)| manager.log(name))
        .collect::<Result<Vec<_>>>()?;
    restore.declare(&logs, &first.snapshot.declaration)?;
    let mut restored = Vec::new();
    for ((name, state), log) in partitions.iter().zip(&logs) {
        if let Some(id) = state.target_id {
            log.assign_topic_id(id)?;
        }
        if log.start_offset() < log.end_offset() {
            manager.delete_records(log, log.end_offset())?;
        }
        for group in &state.snapshot.groups {
            let at_end = GroupProgress {
                next: log.end_offset(),
                requeued: log.end_offset(),
                ..group.clone()
            };
            restore.set_group(log, &at_end)?;
        }
        restored.push(Restored {
            log: Arc::clone(log),
            target: target_of(name, state),
            target_next: 0,
            lineage: Lineage {
                has_states: true,
                ..Lineage::starting_at(0)?
            },
        });
    }
    Ok(restored)
}
