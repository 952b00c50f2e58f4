//! Whether a group is still to start a record.
//!
//! A record *starts* when it is handed to a member. A member that reads in order gets records ahead of its work, so those count too.

use super::{Group, GroupHandle, Mode};
use crate::error::Result;
use crate::format::group_notes::Phase;
use crate::log::WriteDurability;
use crate::log::lock_order::{Held, Level};
use crate::types::Offset;

/// What a group will do with a record.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Prospect {
    Starts,
    /// An earlier attempt has ended. If that change were lost, the attempt could still finish the job or be its last.
    StartsAgain,
    /// It is running, finished or dead, or the group cannot tell.
    MayNotStart,
}

impl GroupHandle<'_> {
    /// Whether the record is waiting or delayed, in a way that has this `durability`. The caller does not hold the group's lock.
    pub(crate) fn will_start(
        &self,
        log_index: usize,
        offset: Offset,
        durability: WriteDurability,
    ) -> Result<bool> {
        let (log, name) = (&self.stored.topic().logs()[log_index], self.stored.name());
        let manager = self.groups.context.manager();
        // A consumer of the log API reads without the owner.
        if manager.has_group_file(log, name)? {
            return Ok(false);
        }
        let _order = Held::enter(Level::Groups);
        let mut locked = self.slot.group.lock();
        let prospect = if let Some(group) = &mut *locked {
            let prospect = self.prospect_in(group, log_index, offset);
            // The end of a time limit, or of a worker, may be only in memory.
            if let Some(queue) = group.queue().filter(|_| prospect == Prospect::StartsAgain) {
                queue.store(self.stored)?;
            }
            prospect
        } else if manager.committed_offset(log, name)? > Some(offset) {
            // The copy does not show what such a consumer has committed since.
            Prospect::MayNotStart
        } else {
            // A group can have a million jobs, so it is not read for each send.
            let mut slot = self.slot.copy.lock();
            let copy = slot.take().map_or_else(|| self.read_stored(), Ok)?;
            self.prospect_in(slot.insert(copy), log_index, offset)
        };
        drop(locked);
        if prospect == Prospect::StartsAgain && durability == WriteDurability::Synced {
            self.stored.sync_all()?;
        }
        Ok(prospect != Prospect::MayNotStart)
    }

    fn prospect_in(&self, group: &Group, log_index: usize, offset: Offset) -> Prospect {
        let jobs = match group.mode() {
            Mode::Parallel(queue) => queue.jobs(),
            Mode::Ordered(assignment) => {
                let is_alive = |member| self.groups.sessions.is_alive(member);
                return if assignment.will_deliver(log_index, offset, is_alive) {
                    Prospect::Starts
                } else {
                    Prospect::MayNotStart
                };
            }
        };
        let source = jobs.source(log_index);
        if offset >= jobs.state_of(source).next() {
            return Prospect::Starts;
        }
        match jobs.get(source.job(offset)) {
            Some(job) if job.phase == Phase::Waiting && job.attempts == 0 && !job.is_suspect => {
                Prospect::Starts
            }
            Some(job) if matches!(job.phase, Phase::Waiting | Phase::Delayed(_)) => {
                Prospect::StartsAgain
            }
            _ => Prospect::MayNotStart,
        }
    }
}
