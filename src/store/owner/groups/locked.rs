//! What the holder of a consumer group's lock can do: load the group into memory, change its mode, and drop it again.
//!
//! A *member* is one subscription to the group. In one mode a single member reads all records in order. In the other the members are
//! *workers*, which take single records as *jobs*. Beside its committed offsets, a group stores *notes* with its jobs or its reading
//! member, and *marks*, which say that it is paused or being renamed.
//!
//! A group's first worker creates its dead-letter queue. A group that has one is loaded with its jobs, unless the notes name a member
//! that reads in order. Only a member changes the mode, and only once those of the other mode have gone.

use std::sync::Arc;

use super::{Assignment, Group, GroupSlot, Groups, Mode, group_of};
use crate::error::{Error, ErrorKind, Result};
use crate::format::group_notes::{Marks, MemberId};
use crate::io::sync::{Mutex, MutexGuard};
use crate::log::Log;
use crate::log::lock_order::{Held, Level};
use crate::manager::Noted;
use crate::store::Position;
use crate::store::owner::commits::{StoredGroup, marks_in, membership_in};
use crate::store::owner::queue::{Purpose, SeenDelays, WorkQueue};
use crate::store::owner::sessions::Session;
use crate::store::owner::topics::{Topic, ensure_dead_letters};
use crate::store::protocol::{Reader, SKIPPED};

pub(crate) struct LockedGroup<'a> {
    groups: &'a Groups,
    stored: StoredGroup<'a>,
    group: MutexGuard<'a, Option<Group>>,
    seen_delays: &'a Mutex<Option<SeenDelays>>,
    _order: Held,
}

impl<'a> LockedGroup<'a> {
    pub(super) fn new(groups: &'a Groups, stored: StoredGroup<'a>, slot: &'a GroupSlot) -> Self {
        let order = Held::enter(Level::Groups);
        let group = slot.group.lock();
        if group.is_none() {
            slot.copy.lock().take();
        }
        Self {
            groups,
            stored,
            group,
            seen_delays: &slot.seen_delays,
            _order: order,
        }
    }

    pub(crate) fn in_memory(&mut self) -> Option<&mut Group> {
        self.group.as_mut()
    }

    /// Brings the group into memory, in the mode that it had.
    pub(crate) fn load(&mut self) -> Result<&mut Group> {
        match &mut *self.group {
            Some(group) => Ok(group),
            empty => {
                let group = empty.insert(load(self.groups, self.stored, Purpose::Run)?);
                if let Some((queue, earlier)) = group.queue().zip(self.seen_delays.lock().take()) {
                    queue.restore_seen_delays(earlier);
                }
                Ok(group)
            }
        }
    }

    /// The group, if it is in memory or has a stored member that is alive. One that cannot be loaded counts as unused.
    pub(crate) fn load_if_used(&mut self) -> Option<&mut Group> {
        if self.group.is_none() {
            let first = self.stored.read_in(self.stored.topic().first_log()).ok()?;
            let members = membership_in(&first).members;
            members
                .into_iter()
                .find(|member| self.groups.sessions.is_alive(*member))?;
        }
        self.load().ok()
    }

    /// Drops the group from memory. What it has not stored is lost.
    pub(crate) fn unload(&mut self) {
        if let Some(mut group) = self.group.take() {
            *self.seen_delays.lock() = group.queue().and_then(WorkQueue::take_seen_delays);
        }
    }

    /// Returns the `error`. If it says that a consumer of the log API has claimed the group, the changes in memory are dropped. Storing
    /// them later would undo that consumer's commits.
    pub(crate) fn after_failed_commit(&mut self, error: Error) -> Error {
        if error.kind() == ErrorKind::Busy {
            self.unload();
        }
        error
    }

    /// As [`Self::unload`], for a group that no longer exists.
    pub(crate) fn forget(&mut self) {
        *self.group = None;
        *self.seen_delays.lock() = None;
    }

    /// Loads the group in the mode of the subscription `reader`, removes the members that have left or died, ends the deadlines that have
    /// passed, and adds `reader` as a member. Each of its requests does this.
    ///
    /// Fails if the subscription has left while the request waited for the lock. Nothing would take back the jobs that it got now.
    pub(crate) fn enter(&mut self, session: &Session, reader: &Reader) -> Result<&mut Group> {
        group_of(session, reader)?;
        let (groups, stored) = (self.groups, self.stored);
        let policy = reader.options.work.as_ref();
        let group = self.load()?;
        if policy.is_some() != group.queue().is_some() {
            change_mode(groups, stored, group, reader)?;
        }
        group.update(&groups.sessions, stored, policy)?;
        group.add_member(reader.id);
        group.store_members(stored)?;
        Ok(group)
    }

    /// Takes back the records of a subscription that its session has removed.
    pub(crate) fn leave(&mut self, reader: &Reader) -> Result<&mut Group> {
        let (groups, stored) = (self.groups, self.stored);
        let policy = reader.options.work.as_ref();
        let group = self.load()?;
        // Otherwise the subscription was refused, and has never been a member.
        if policy.is_some() == group.queue().is_some() {
            group.update(&groups.sessions, stored, policy)?;
            group.store_members(stored)?;
        }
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

    /// As [`Self::finish_below`], and also finishes the requeued letters of those records.
    pub(crate) fn skip_below(&mut self, below: &[Position]) -> Result<()> {
        self.finish_below(below)?;
        let Some(dead_letters) = self.stored.dead_letters()? else {
            return Ok(());
        };
        // A group that is still in memory reads in order, and does not use its dead-letter queue.
        self.read_stored_queue(dead_letters)?
            .dead_mut(self.stored)
            .skip_requeued(below)
    }

    /// Durably marks the records before the positions in `below` as finished. Later records and dead jobs are unchanged. It lowers no
    /// committed offset, so it can safely be repeated.
    pub(crate) fn finish_below(&mut self, below: &[Position]) -> Result<()> {
        let stored = self.stored;
        let logs = stored.topic().logs();
        let mut ends = Vec::new();
        for &Position { partition, offset } in below {
            let index = logs
                .iter()
                .position(|log| log.partition().partition == partition);
            let Some(index) = index.filter(|index| offset <= logs[*index].end_offset()) else {
                let why = match index {
                    Some(index) => format!("it ends at {}", logs[index].end_offset()),
                    None => "the topic has no such partition".to_owned(),
                };
                let text = format!(
                    "{}-{partition} has no offset {offset}: {why}",
                    stored.topic().name()
                );
                return Err(Error::new(ErrorKind::OffsetOutOfRange, text));
            };
            ends.push((index, offset));
        }
        if ends.is_empty() {
            return Ok(());
        }
        // For workers the change is made to the stored state, which they then load again.
        if self.in_memory().and_then(Group::queue).is_some() {
            self.unload();
        }
        stored.wake();
        let group = match &mut *self.group {
            Some(group) => group,
            None => &mut read_stored(self.groups, stored)?,
        };
        for (done, (index, end)) in ends.into_iter().enumerate() {
            let skipped = match group.queue() {
                Some(queue) => queue.skip_below(stored, queue.jobs().source(index), end),
                None => group.assignment().map_or(Ok(()), |assignment| {
                    assignment.skip_below(stored, index, end)
                }),
            };
            self.groups.sessions.wake_all(SKIPPED);
            skipped.map_err(|error| match done {
                0 => error,
                _ => error.context(format_args!(
                    "the records of the first {done} partitions were skipped"
                )),
            })?;
        }
        stored.sync_all()
    }
}

/// Gives the group the mode of `reader`. Fails, and changes nothing, if it still has members in the other mode.
fn change_mode(
    groups: &Groups,
    stored: StoredGroup<'_>,
    group: &mut Group,
    reader: &Reader,
) -> Result<()> {
    let is_for_work = reader.options.work.is_some();
    if group
        .live_members(&groups.sessions)
        .iter()
        .any(|member| *member != reader.id)
    {
        let how = if is_for_work {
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
    // The retry policy of workers that have died is unknown, so their jobs are charged nothing.
    group.update(&groups.sessions, stored, None)?;
    let noted = stored.read()?;
    group.change_mode(if is_for_work {
        let dead = ensure_dead_letters(&groups.catalog, stored.topic(), stored.name())?;
        Mode::Parallel(load_queue(groups, stored, noted, dead, Purpose::Run)?)
    } else {
        Mode::Ordered(Assignment::load(stored, &noted))
    });
    Ok(())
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
    let membership = membership_in(&noted[0]);
    let is_alive = |member: &MemberId| groups.sessions.is_alive(*member);
    let has_ordered_member = assignment.member().is_some()
        || membership.has_left_work && membership.members.iter().any(is_alive);
    let mode = match stored.dead_letters()? {
        Some(dead) if !has_ordered_member => {
            Mode::Parallel(load_queue(groups, stored, noted, dead, purpose)?)
        }
        _ => Mode::Ordered(assignment),
    };
    Ok(Group::new(mode, marks.is_paused, membership))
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
