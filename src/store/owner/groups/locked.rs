//! What the holder of a consumer group's lock can do: load the group into memory, change its mode, and drop it again.
//!
//! A *member* is one subscription to the group. In one mode a single member reads all records in order. In the other the members are
//! *workers*, which take single records as *jobs*. Beside its committed offsets, a group stores *notes* with its jobs or its reading
//! member, and *marks*, which say that it is paused or being renamed.
//!
//! The mode itself is not stored. A group's first worker creates its dead-letter queue. So a group is loaded with workers if that queue
//! exists and the notes name no member that reads in order. Otherwise it reads in order.

use std::sync::Arc;

use parking_lot::MutexGuard;

use super::{Assignment, Group, Groups, Mode};
use crate::error::{Error, ErrorKind, Result};
use crate::format::group_notes::Marks;
use crate::log::{Log, WriteDurability};
use crate::manager::Noted;
use crate::store::owner::commits::{StoredGroup, marks_in};
use crate::store::owner::queue::{Purpose, WorkQueue};
use crate::store::owner::topics::{Topic, ensure_dead_letters};
use crate::store::protocol::Reader;
use crate::store::{Position, Retries};

pub(crate) struct LockedGroup<'a> {
    groups: &'a Groups,
    stored: StoredGroup<'a>,
    group: MutexGuard<'a, Option<Group>>,
}

impl<'a> LockedGroup<'a> {
    pub(super) fn new(
        groups: &'a Groups,
        stored: StoredGroup<'a>,
        group: MutexGuard<'a, Option<Group>>,
    ) -> Self {
        Self {
            groups,
            stored,
            group,
        }
    }

    pub(crate) fn in_memory(&mut self) -> Option<&mut Group> {
        self.group.as_mut()
    }

    /// Brings the group into memory, in the mode that it had.
    pub(crate) fn load(&mut self) -> Result<&mut Group> {
        match &mut *self.group {
            Some(group) => Ok(group),
            empty => Ok(empty.insert(load(self.groups, self.stored, Purpose::Run)?)),
        }
    }

    /// Drops the group from memory. What it has not stored is lost.
    pub(crate) fn unload(&mut self) {
        *self.group = None;
    }

    /// Loads the group, removes the members that have left or died, and ends the deadlines that have passed. With a worker's retry `policy`
    /// the group has workers afterwards, and without one it reads in order. Fails if it still has members in the other mode.
    pub(crate) fn open(&mut self, policy: Option<&Retries>) -> Result<&mut Group> {
        let (groups, stored) = (self.groups, self.stored);
        let group = self.load()?;
        if policy.is_some() != group.queue().is_some() {
            // Members that have died must not prevent the change of mode. Their retry policy is unknown, so the default is used.
            group.update(&groups.sessions, stored, Some(&Retries::default()))?;
            if group.has_members() {
                let how = if policy.is_some() {
                    "a subscription in order"
                } else {
                    "workers"
                };
                let text = format!(
                    "group {} of topic {} has {how}; close that first, or use another group",
                    stored.name(),
                    stored.topic().name()
                );
                return Err(Error::new(ErrorKind::Busy, text));
            }
            let noted = stored.read()?;
            let mode = if policy.is_some() {
                let dead = ensure_dead_letters(&groups.catalog, stored.topic(), stored.name())?;
                Mode::Parallel(load_queue(groups, stored, noted, dead, Purpose::Run)?)
            } else {
                Mode::Ordered(Assignment::load(stored, &noted))
            };
            *group = Group::new(mode, group.is_paused());
        }
        group.update(&groups.sessions, stored, policy)?;
        Ok(group)
    }

    /// As [`Self::open`], and adds the subscription `reader` as a member. Each of its requests does this, so a process that takes over the
    /// store needs no list of members.
    pub(crate) fn enter(&mut self, reader: &Reader) -> Result<&mut Group> {
        let group = self.open(reader.options.work.as_ref())?;
        group.add_member(reader.id);
        Ok(group)
    }

    /// Reads a copy of the group's jobs from their stored state, whatever its mode is now. The copy lacks the keys by which jobs are
    /// ordered, so it must not hand out jobs.
    pub(crate) fn read_stored_queue(&self, dead_letters: Arc<Topic>) -> Result<Box<WorkQueue>> {
        load_queue(
            self.groups,
            self.stored,
            self.stored.read()?,
            dead_letters,
            Purpose::Inspect,
        )
    }

    /// Pauses or resumes the group. Returns the partition of `__consumer_offsets` that stores this, which the caller must sync.
    pub(crate) fn set_paused(&mut self, is_paused: bool) -> Result<Arc<Log>> {
        let marks = Marks {
            is_paused,
            ..self.stored.marks()?
        };
        let offsets_log = self.stored.store_marks(&marks)?;
        if let Some(group) = self.in_memory() {
            group.set_paused(is_paused);
        }
        Ok(offsets_log)
    }

    /// Durably marks the records before the positions in `below` as finished, even requeued ones. Later records and dead jobs are
    /// unchanged. It lowers no committed offset, so it can safely be repeated.
    pub(crate) fn skip_below(&mut self, below: &[Position]) -> Result<()> {
        let (stored, manager) = (self.stored, self.groups.context.manager());
        let logs = stored.topic().logs();
        // The change is made to the stored state, which the members then load again.
        self.unload();
        stored.wake();
        let mut group = read_stored(self.groups, stored)?;
        for &Position { partition, offset } in below {
            let index = logs
                .iter()
                .position(|log| log.partition().partition == partition);
            let Some(index) = index.filter(|index| offset <= logs[*index].end_offset()) else {
                let text = format!(
                    "{}-{partition} has no offset {offset}",
                    stored.topic().name()
                );
                return Err(Error::new(ErrorKind::OffsetOutOfRange, text));
            };
            if let Some(queue) = group.queue() {
                queue.skip_below(stored, queue.jobs().source(index), offset)?;
            } else if manager.committed_offset(&logs[index], stored.name())? < Some(offset) {
                manager.commit_offset(
                    &logs[index],
                    stored.name(),
                    offset,
                    WriteDurability::Synced,
                )?;
            }
        }
        match group.queue() {
            Some(queue) => queue.dead_mut(stored).skip_requeued(below),
            None => Ok(()),
        }
    }
}

pub(super) fn read_stored(groups: &Groups, stored: StoredGroup<'_>) -> Result<Group> {
    load(groups, stored, Purpose::Inspect)
}

fn load(groups: &Groups, stored: StoredGroup<'_>, purpose: Purpose) -> Result<Group> {
    let noted = stored.read()?;
    let marks = marks_in(&noted[0]);
    if purpose == Purpose::Run {
        // The members of a deleted or renamed group must not bring it back with their next request.
        if noted.iter().all(|noted| noted.position.is_none()) {
            let text = format!(
                "group {} of topic {} was deleted; subscribe again to create it",
                stored.name(),
                stored.topic().name()
            );
            return Err(Error::new(ErrorKind::Closed, text));
        }
        // Once a rename has copied the group's progress to the new name, the old name must not be used.
        if let Some(renaming) = marks.renaming.filter(|renaming| renaming.is_copied) {
            return Err(stored.renamed_error(&renaming));
        }
    }
    let assignment = Assignment::load(stored, &noted);
    let mode = match stored.dead_letters()? {
        Some(dead) if assignment.member().is_none() => {
            Mode::Parallel(load_queue(groups, stored, noted, dead, purpose)?)
        }
        _ => Mode::Ordered(assignment),
    };
    Ok(Group::new(mode, marks.is_paused))
}

fn load_queue(
    groups: &Groups,
    stored: StoredGroup<'_>,
    noted: Vec<Noted>,
    dead_letters: Arc<Topic>,
    purpose: Purpose,
) -> Result<Box<WorkQueue>> {
    WorkQueue::load(
        &groups.context,
        &groups.cursors,
        stored,
        noted,
        dead_letters,
        purpose,
    )
}
