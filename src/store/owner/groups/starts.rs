//! Whether a group is still to start a record, and the lock that keeps this true during a write.
//!
//! A record *starts* when it is handed to a member. A member that reads in order gets records ahead of its work, so those count too.

use parking_lot::{RwLockReadGuard, RwLockWriteGuard};

use super::{Group, GroupHandle, Mode, Slots};
use crate::error::Result;
use crate::format::group_notes::Phase;
use crate::log::WriteDurability;
use crate::store::owner::topics::Topic;
use crate::types::Offset;

/// Held by each request that hands a topic's records to a member, and taken before the group's lock.
pub(crate) type Starting<'a> = RwLockReadGuard<'a, ()>;
/// While it exists, no record of the topic starts, not even in a group that is created meanwhile.
pub(crate) type StartsBlocked<'a> = RwLockWriteGuard<'a, ()>;

pub(crate) fn starting(topic: &Topic) -> Starting<'_> {
    topic.groups::<Slots>().starts.read()
}

/// The caller holds no group's lock, and blocks several topics in the order of their names.
pub(crate) fn block_starts(topic: &Topic) -> StartsBlocked<'_> {
    topic.groups::<Slots>().starts.write()
}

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
        let log = &self.stored.topic().logs()[log_index];
        // A consumer of the log API reads without the owner.
        if self
            .groups
            .context
            .manager()
            .has_group_file(log, self.stored.name())?
        {
            return Ok(false);
        }
        let mut locked = self.lock();
        let prospect = match locked.in_memory() {
            Some(group) => {
                let prospect = self.prospect_in(group, log_index, offset);
                // The end of a time limit, or of a worker, may be only in memory.
                if let Some(queue) = group.queue().filter(|_| prospect == Prospect::StartsAgain) {
                    queue.store(self.stored)?;
                }
                prospect
            }
            None => self.prospect_in(&self.read_stored()?, log_index, offset),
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
