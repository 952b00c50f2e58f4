//! Fails one subscription of a table's group if compaction has removed a tombstone at or after the group's committed offset.
//! `log/api/tombstones.rs` has the reason, and says how the time of a commit records what the group knows.
//!
//! The subscription keeps failing until it is closed, because one reply can be lost. The next one continues.

use super::Mode;
use crate::error::{Error, Result};
use crate::format::group_notes::{HEAD, MemberId};
use crate::manager::Manager;
use crate::store::owner::commits::StoredGroup;
use crate::types::Offset;

/// The member that was told of missed tombstones, and its error.
#[derive(Default)]
pub(super) struct TombstoneCheck(Option<(MemberId, Error)>);

impl TombstoneCheck {
    /// Must precede each reply that gives records to `member`.
    pub(super) fn run(
        &mut self,
        manager: &Manager,
        mode: &Mode,
        group: StoredGroup<'_>,
        member: MemberId,
    ) -> Result<()> {
        if !group.topic().first_log().config().cleanup_policy.compact {
            return Ok(());
        }
        // One error covers all partitions.
        for (log_index, log) in group.topic().logs().iter().enumerate() {
            let Some(error) = manager.missed_tombstones(log, group.name())? else {
                continue;
            };
            let name = group.name();
            if has_read(mode, log_index) {
                let context = format_args!("group {name} needs a new subscription");
                self.0 = Some((member, error.context(context)));
            }
            log.note_checked_tombstones(name, log.unchecked_removal(name));
            // A later commit tells the next owner that the group knows. Without one, that only repeats the error. The head of the
            // jobs is valid only beside its commit.
            if let Ok(noted) = group.read_in(log) {
                let head = noted
                    .notes
                    .get(&HEAD)
                    .map(|head| (HEAD, Some(head.clone())));
                let _ = group.store(log, noted.position, head.as_slice());
            }
        }
        match &self.0 {
            Some((told, error)) if *told == member => Err(error.clone()),
            _ => Ok(()),
        }
    }
}

/// Whether the group is beyond offset 0 in a partition. Otherwise it has no value to keep.
fn has_read(mode: &Mode, log_index: usize) -> bool {
    let next = match mode {
        Mode::Ordered(assignment) => assignment.next_undelivered(log_index),
        Mode::Parallel(queue) => {
            let jobs = queue.jobs();
            jobs.state_of(jobs.source(log_index)).next()
        }
    };
    next > Offset::ZERO
}
