//! Pauses, resets and deletes a consumer group.
//!
//! A group consists of its committed offsets, the state of its jobs beside them, its entry in the topic's list of groups, and, once it
//! has had workers, a dead-letter queue. A *receipt* records a change for a client that may send its call again.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::Administration;
use crate::error::Result;
use crate::format::group_notes::Marks;
use crate::log::{Log, WriteDurability};
use crate::store::Position;
use crate::store::owner::commits::StoredGroup;
use crate::store::owner::groups::{Group, GroupHandle};
use crate::store::owner::queue::WorkQueue;
use crate::store::owner::receipts::{Receipt, record_intent};
use crate::store::owner::topics::{Topic, check_group, is_own_dead_letters};
use crate::store::protocol::receipt::Intent;
use crate::types::Offset;

impl Administration {
    /// A paused group hands out no records. Those that its members hold can still be answered.
    pub(crate) fn set_paused(&self, topic: &Topic, group: &str, is_paused: bool) -> Result<()> {
        let handle = self.groups.existing(topic, group)?;
        let offsets_log = handle.lock().set_paused(is_paused)?;
        handle.stored().wake();
        offsets_log.flush()
    }

    pub(crate) fn delete_group(
        &self,
        topic: &str,
        group: &str,
        receipt: Receipt<'_>,
    ) -> Result<()> {
        let topic = self.catalog.topic(topic)?;
        let handle = self.groups.existing(&topic, group)?;
        record_intent(receipt, Intent::Change)?;
        let offsets: Vec<_> = topic
            .logs()
            .iter()
            .map(|log| (log.partition().partition, None))
            .collect();
        self.reset(&handle, &offsets)
    }

    /// Sets committed offsets by partition, or deletes them for `None`. That drops the state of the group's jobs in those partitions,
    /// apart from the dead ones, and the requeued ones that do not run again anyway. A group without any offset is deleted.
    pub(super) fn reset(
        &self,
        handle: &GroupHandle<'_>,
        offsets: &[(i32, Option<Offset>)],
    ) -> Result<()> {
        let stored = handle.stored();
        let (topic, group) = (stored.topic(), stored.name());
        let manager = self.context.manager();
        let mut locked = handle.lock();
        // An unknown partition must fail before any change.
        for (partition, _) in offsets {
            self.log_of(topic.name(), *partition)?;
        }
        let _no_change = self.catalog.block_changes();
        // Its members load it again with their next request, and continue from the new offsets.
        locked.unload();
        stored.wake();
        // A reset may create the group, and a queue must then keep its records for it. A topic without a *kind*, such as queue or
        // table, was never declared, and the store keeps no list for it.
        if offsets.iter().any(|(_, offset)| offset.is_some()) && topic.kind().is_some() {
            check_group(topic.name(), group)?;
            self.catalog.groups().add(topic, group)?;
        }
        let marks = stored.marks()?;
        // A reset is the remedy for a group whose state cannot be read, so it must not depend on that state. But without it the
        // reset would skip the jobs that are dead in place, which a passing error does not justify.
        let mut state = match handle.read_stored() {
            Err(e) if e.is_io() && e.kind().is_retriable() => return Err(e),
            state => state.ok(),
        };
        let mut queue = state.as_mut().and_then(Group::queue);
        let loses_offset = |log: &Arc<Log>| {
            let new = offsets
                .iter()
                .rfind(|(number, _)| *number == log.partition().partition);
            new.map_or_else(
                || matches!(manager.committed_offset(log, group), Ok(None)),
                |(_, offset)| offset.is_none(),
            )
        };
        let is_deleted = topic.logs().iter().all(loses_offset);
        if is_deleted {
            locked.forget();
        }
        if let Some(queue) = queue.take_if(|_| is_deleted) {
            queue.dead_mut(stored).prepare_deletion()?;
        }
        // For each partition that is reset, the offset from which its records run again.
        let mut replayed = BTreeMap::new();
        for (at, &(partition, offset)) in offsets.iter().enumerate() {
            // The last offset for a partition counts. An earlier one could drop the state of jobs that it keeps.
            if offsets[at + 1..]
                .iter()
                .any(|(later, _)| *later == partition)
            {
                continue;
            }
            let error = match self.reset_partition(stored, queue.as_deref_mut(), partition, offset)
            {
                Ok(first) => {
                    replayed.insert(partition, first);
                    continue;
                }
                Err(error) => error,
            };
            // The copy in memory may have a change that was not stored, so it is read again. The failed partition counts as unchanged,
            // which at worst runs a job twice. Only the first error is reported, and a repeated call completes the work.
            drop(state);
            let mut state = handle.read_stored().ok();
            let queue = state.as_mut().and_then(Group::queue);
            let _ = complete_reset(stored, queue, &marks, &replayed);
            return Err(match replayed.len() {
                _ if is_deleted => {
                    error.context("the group may be partly deleted; repeat the call")
                }
                0 => error,
                count => {
                    error.context(format_args!("only the first {count} partitions were reset"))
                }
            });
        }
        let marks = if is_deleted { Marks::default() } else { marks };
        complete_reset(stored, queue, &marks, &replayed)?;
        // A dead-letter queue must always list its own group, or it would drop the letters.
        if is_deleted && !is_own_dead_letters(topic.name(), group) {
            self.catalog.groups().remove(topic, group)?;
            // Dead letters outlast their group, because nobody has seen them yet.
            if let Some(dead) = stored.dead_letters()?
                && !has_letters(&dead)
            {
                self.catalog.delete(dead.name())?;
            }
        }
        self.upkeep.space_changed();
        Ok(())
    }

    /// Returns the offset from which the partition's records run again.
    fn reset_partition(
        &self,
        stored: StoredGroup<'_>,
        queue: Option<&mut WorkQueue>,
        partition: i32,
        offset: Option<Offset>,
    ) -> Result<Offset> {
        let (manager, topic) = (self.context.manager(), stored.topic());
        let log = self.log_of(topic.name(), partition)?;
        let index = topic
            .logs()
            .iter()
            .position(|other| Arc::ptr_eq(other, &log));
        if let Some((queue, index)) = queue.zip(index) {
            let source = queue.jobs().source(index);
            if let Some(first) = queue.dead_mut(stored).reset(source, offset)? {
                return Ok(first);
            }
        }
        if let Some(offset) = offset {
            // This notes that a group beyond the removed tombstones knows of them. One that rebuilds from the start needs none.
            if manager.missed_tombstones(&log, stored.name())?.is_some()
                && offset <= log.start_offset()
            {
                log.note_checked_tombstones(stored.name(), log.unchecked_removal(stored.name()));
            }
            manager.commit_offset(&log, stored.name(), offset, WriteDurability::Synced)?;
        } else {
            manager.delete_offset(&log, stored.name())?;
            log.forget_checked_tombstones(stored.name());
        }
        Ok(offset.unwrap_or_default())
    }
}

/// Must follow the reset of the partitions in `replayed`, also if that of a later one has failed.
fn complete_reset(
    stored: StoredGroup<'_>,
    queue: Option<&mut WorkQueue>,
    marks: &Marks,
    replayed: &BTreeMap<i32, Offset>,
) -> Result<()> {
    // The *marks* say whether the group is paused or being renamed. They are deleted with the offset of the first partition, but
    // belong to the whole group, so they are stored again.
    let marked = stored.marks().and_then(|found| {
        if found == *marks {
            return Ok(());
        }
        stored.store_marks(marks)?.flush()
    });
    // The offsets have changed even if that has failed, so requeued jobs would otherwise run twice.
    if let Some(queue) = queue.filter(|_| !replayed.is_empty()) {
        let from = replayed
            .iter()
            .map(|(&partition, &offset)| Position { partition, offset });
        queue
            .dead_mut(stored)
            .finish_replayed(&from.collect::<Vec<_>>())?;
    }
    marked
}

/// Whether a dead-letter queue has a record that is not finished.
pub(super) fn has_letters(dead_letters: &Topic) -> bool {
    let log = dead_letters.first_log();
    log.first_unconsumed() < log.end_offset()
}
