//! Deletes a topic, together with its sends for later and the dead-letter queues of its groups.
//!
//! The dead-letter queue of a group that still exists is only emptied, because its workers need it. Its records are *letters*.
//!
//! A send for later is a *timer*. A *receipt* records a deletion before it is made, for a client that repeats its call after a lost reply.

use std::sync::Arc;

use super::Administration;
use crate::error::{Error, ErrorKind, Result};
use crate::store::owner::groups::{Group, GroupHandle};
use crate::store::owner::queue::{Action, WorkQueue};
use crate::store::owner::receipts::{Receipt, record_intent};
use crate::store::owner::topics::{Topic, dead_letter_origin, is_internal, log_id};
use crate::store::protocol::receipt::Intent;
use crate::types::Offset;

impl Administration {
    pub(crate) fn delete_topic(&self, name: &str, receipt: Receipt<'_>) -> Result<()> {
        if let Some((origin, group)) = dead_letter_origin(name)
            && self.catalog.groups().exists(origin, group)?
            && let Some(dead) = self.catalog.find(name)?
        {
            let topic = self.catalog.topic(origin)?;
            return self.discard_dead(&self.groups.named(&topic, group), dead, receipt);
        }
        // The timers come first, so that a later topic of this name cannot inherit them after a crash. Their locks precede the
        // catalog's, so more can be set until the topic is gone, and the second call removes those.
        let mut topics = vec![name.to_owned()];
        if !self.catalog.logs_of(name)?.is_empty() {
            topics.extend(self.dead_letter_queues(name)?);
        }
        let discard_timers = || {
            topics
                .iter()
                .try_for_each(|topic| self.timers.discard_all(topic))
        };
        discard_timers()?;
        self.delete_with_letters(name, receipt)?;
        discard_timers()
    }

    /// The names of a topic's dead-letter queues. A topic with such a name but no *kind* was not declared by the store, and is not one.
    fn dead_letter_queues(&self, name: &str) -> Result<Vec<String>> {
        let mut queues = Vec::new();
        for other in self.catalog.names() {
            if dead_letter_origin(&other).is_some_and(|(origin, _)| origin == name)
                && self
                    .catalog
                    .find(&other)?
                    .is_some_and(|dead| dead.kind().is_some())
            {
                queues.push(other);
            }
        }
        Ok(queues)
    }

    fn delete_with_letters(&self, name: &str, receipt: Receipt<'_>) -> Result<()> {
        let catalog = &self.catalog;
        let _no_change = catalog.block_changes();
        let logs = catalog.logs_of(name)?;
        let Some(first) = logs.first().filter(|_| !is_internal(name)) else {
            return Err(Error::new(
                ErrorKind::UnknownTopicOrPartition,
                format!("there is no topic {name} to delete"),
            ));
        };
        // The log id keeps a repeated call from deleting a new topic of the same name.
        record_intent(
            receipt,
            Intent::DeleteTopic {
                log_id: log_id(first)?,
                below: None,
            },
        )?;
        // The dead-letter queues are deleted before the topic too.
        for queue in self.dead_letter_queues(name)? {
            catalog.delete(&queue)?;
        }
        catalog.delete(name)?;
        self.release_space();
        Ok(())
    }

    /// Discards the dead jobs of a group that exists. The letters that it has requeued stay, and so does their queue.
    fn discard_dead(
        &self,
        handle: &GroupHandle<'_>,
        dead: Arc<Topic>,
        receipt: Receipt<'_>,
    ) -> Result<()> {
        let stored = handle.stored();
        let mut locked = handle.lock();
        let log = Arc::clone(dead.first_log());
        let end = log.end_offset();
        record_intent(
            receipt,
            Intent::DeleteTopic {
                log_id: log_id(&log)?,
                below: Some(end),
            },
        )?;
        let first_needed = if let Some(queue) = locked.in_memory().and_then(Group::queue) {
            queue.dead_mut(stored).apply(Action::Discard)?;
            first_needed_letter(queue)
        } else if dead.kind().is_none() {
            end
        } else {
            let mut queue = locked.read_stored_queue(dead)?;
            // If the group is in memory here, it reads in order now, and only it may commit in the topic's partitions.
            if locked.in_memory().is_some() {
                queue.dead_mut(stored).discard_letters()?;
            } else {
                queue.dead_mut(stored).apply(Action::Discard)?;
            }
            first_needed_letter(&queue)
        };
        let manager = self.context.manager();
        manager.delete_records(&log, first_needed)?;
        // If this fails, retention frees the space later.
        let _ = manager.remove_segments_below(&log, first_needed);
        self.release_space();
        Ok(())
    }

    /// Returns the space of deleted files now, and wakes the sends that wait for it.
    fn release_space(&self) {
        self.cursors.clear();
        // If this fails, the background work or the next start removes the files.
        let _ = self.context.manager().remove_deleted();
        self.upkeep.space_changed();
    }
}

fn first_needed_letter(queue: &WorkQueue) -> Offset {
    let jobs = queue.jobs();
    jobs.state_of(jobs.dead_letter_source()).first_unfinished()
}
