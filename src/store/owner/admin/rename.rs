//! Gives a stopped group another name, with its offsets, its jobs and its dead letters.
//!
//! Beside its committed offsets a group stores *notes*, which only klog reads. They hold the state of its jobs, its active member, and
//! its *marks*, which say that it is paused or being renamed.
//!
//! A rename takes several writes, and a crash between any two leaves one of the names with all progress:
//!
//! 1. A mark on the old group names the new one, so that a repeated call knows the leftovers of an interrupted one.
//! 2. The dead letters are copied to the queue of the new name.
//! 3. One atomic write gives the new group all offsets and notes, and marks the old one as copied. The old group can no longer run.
//! 4. The old group is deleted, its mark last.

use super::Administration;
use super::groups::has_letters;
use crate::config::ConfigSet;
use crate::error::{Error, ErrorKind, Result};
use crate::format::group_notes::{ACTIVE, Active, MARKS, Marks, Note, Renaming};
use crate::log::Log;
use crate::manager::WriteBatch;
use crate::store::owner::commits::StoredGroup;
use crate::store::owner::groups::{GroupHandle, LockedGroup};
use crate::store::owner::receipts::{Receipt, record_intent};
use crate::store::owner::topics::{Topic, check_group, check_work_group, ensure_dead_letters};
use crate::store::owner::views::identity;
use crate::store::protocol::receipt::Intent;

impl Administration {
    /// Renames `group` to `name`. The `receipt` records the attempt, for a client that repeats its call after a lost reply.
    pub(crate) fn rename(
        &self,
        topic: &Topic,
        group: &str,
        name: &str,
        receipt: Receipt<'_>,
    ) -> Result<()> {
        let old_handle = self.groups.existing(topic, group)?;
        check_group(topic.name(), name)?;
        let new_handle = self.groups.named(topic, name);
        let (old, new) = (old_handle.stored(), new_handle.stored());
        if name == group {
            return Err(taken(new));
        }
        // Groups are locked in the order of their names.
        let (mut locked, _new_locked) = if group < name {
            (old_handle.lock(), new_handle.lock())
        } else {
            let new_locked = new_handle.lock();
            (old_handle.lock(), new_locked)
        };
        let _no_change = self.catalog.block_changes();
        let marks = old.marks()?;
        let earlier = marks.renaming.as_ref();
        if let Some(copied) = earlier.filter(|earlier| earlier.is_copied) {
            // Only the last step is left of an interrupted rename.
            if copied.to != name {
                return Err(old.renamed_error(copied));
            }
            record_intent(receipt, Intent::Change)?;
        } else {
            stop(&old_handle, &mut locked)?;
            self.check_free(new, earlier)?;
            if let Some(dead) = old.dead_letters()? {
                self.check_no_readers(old, &dead)?;
                check_work_group(topic.name(), name)?;
            }
            record_intent(receipt, Intent::Change)?;
            let renaming = Some(Renaming {
                to: name.to_owned(),
                is_copied: false,
            });
            old.store_marks(&Marks { renaming, ..marks })?.flush()?;
            self.copy(&locked, old, new, &marks).inspect_err(|e| {
                // After an I/O error step 3 may be stored, so nothing is undone. The next attempt removes any leftovers.
                if e.kind() != ErrorKind::KafkaStorage {
                    let _ = self
                        .remove_leftovers(new)
                        .and_then(|()| old.store_marks(&marks));
                }
            })?;
        }
        self.remove(old)
    }

    /// Fails if the new name is in use. What an `earlier` attempt at the same rename has left there does not count.
    fn check_free(&self, new: StoredGroup<'_>, earlier: Option<&Renaming>) -> Result<()> {
        let is_taken = if earlier.is_some_and(|earlier| earlier.to == new.name()) {
            new.read()?.iter().any(|noted| noted.position.is_some())
        } else {
            self.catalog
                .groups()
                .exists(new.topic().name(), new.name())?
                || new.dead_letters()?.is_some_and(|dead| has_letters(&dead))
        };
        if is_taken { Err(taken(new)) } else { Ok(()) }
    }

    /// The copied letters get other offsets, so the positions of another group in their queue cannot move with them.
    fn check_no_readers(&self, old: StoredGroup<'_>, dead: &Topic) -> Result<()> {
        let groups = self.catalog.groups().of(dead.first_log());
        let Some(reader) = groups.iter().find(|group| *group != old.name()) else {
            return Ok(());
        };
        Err(Error::invalid_argument(format!(
            "group {reader} reads {}, which a rename replaces; let it finish, and delete it first",
            dead.name()
        )))
    }

    /// Gives the new queue the limits that an operator has set for the old one.
    fn copy_limits(&self, source: &Log, target: &Topic) -> Result<()> {
        let config = source.config();
        let mut set = ConfigSet::topic();
        set.set(
            "retention.ms",
            &config.retention_ms.unwrap_or(-1).to_string(),
        )?;
        set.set(
            "retention.bytes",
            &config.retention_bytes.map_or(-1, i128::from).to_string(),
        )?;
        let manager = self.context.manager();
        manager.alter_topic_config(target.name(), &set.topic_overrides()?, &[])
    }

    /// Removes what a group has apart from its offsets.
    fn remove_leftovers(&self, group: StoredGroup<'_>) -> Result<()> {
        if let Some(dead) = group.dead_letters()? {
            self.catalog.delete(dead.name())?;
        }
        self.catalog.groups().remove(group.topic(), group.name())
    }

    /// Steps 2 and 3. The `marks` are those of the old group.
    fn copy(
        &self,
        locked: &LockedGroup<'_>,
        old: StoredGroup<'_>,
        new: StoredGroup<'_>,
        marks: &Marks,
    ) -> Result<()> {
        self.remove_leftovers(new)?;
        let mut batch = WriteBatch::new();
        if let Some(old_dead) = old.dead_letters()? {
            let queue = locked.read_stored_queue(old_dead)?;
            let dead = ensure_dead_letters(&self.catalog, new.topic(), new.name())?;
            let log = dead.first_log();
            let state = queue.copy_letters(&dead)?;
            self.copy_limits(queue.log(queue.jobs().dead_letter_source()), &dead)?;
            let notes = state.changes(&[], &*identity(log)?).notes;
            batch.commit_noted(log, new.name(), state.first_unfinished(), notes);
        }
        for (index, (log, noted)) in old.topic().logs().iter().zip(old.read()?).enumerate() {
            let position = noted.position.unwrap_or(log.start_offset());
            if (self.context.manager().missed_tombstones(log, old.name())?).is_some() {
                log.note_checked_tombstones(new.name(), None);
            }
            let mut notes = noted.notes;
            // The notes beside the offset hold the state of the jobs. The marks and the last member belong to the old name.
            notes.retain(|number, value| {
                *number != MARKS && (*number != ACTIVE || Active::parse(value).is_none())
            });
            let mut notes: Vec<Note> = notes
                .into_iter()
                .map(|(number, value)| (number, Some(value)))
                .collect();
            if index == 0 {
                notes.push((
                    MARKS,
                    Marks {
                        renaming: None,
                        ..*marks
                    }
                    .write(),
                ));
                let renaming = Some(Renaming {
                    to: new.name().to_owned(),
                    is_copied: true,
                });
                let copied = Marks { renaming, ..*marks };
                batch.commit_noted(log, old.name(), position, vec![(MARKS, copied.write())]);
            }
            batch.commit_noted(log, new.name(), position, notes);
        }
        self.catalog.groups().add(new.topic(), new.name())?;
        self.context.manager().write(&mut batch)
    }

    /// Step 4.
    fn remove(&self, old: StoredGroup<'_>) -> Result<()> {
        self.remove_leftovers(old)?;
        // The mark is stored with the offset of the first partition.
        for log in old.topic().logs().iter().rev() {
            self.context.manager().delete_offset(log, old.name())?;
            log.forget_checked_tombstones(old.name());
        }
        self.cursors.clear();
        self.upkeep.space_changed();
        Ok(())
    }
}

fn taken(new: StoredGroup<'_>) -> Error {
    Error::invalid_argument(format!(
        "topic {} already has a group {}, or its dead letters; delete those, or use another name",
        new.topic().name(),
        new.name()
    ))
}

/// Stores the group and unloads it. Fails if it has members.
fn stop(handle: &GroupHandle<'_>, locked: &mut LockedGroup<'_>) -> Result<()> {
    let stored = handle.stored();
    let group = match locked.in_memory() {
        Some(group) => group,
        None => &mut handle.read_stored()?,
    };
    if !handle.live_members(group).is_empty() {
        let text = format!(
            "group {} of topic {} has members; stop them before renaming it",
            stored.name(),
            stored.topic().name()
        );
        return Err(Error::new(ErrorKind::Busy, text));
    }
    if let Some(queue) = group.queue() {
        queue.store(stored)?;
    }
    locked.forget();
    Ok(())
}
