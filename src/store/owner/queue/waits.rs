//! Tracks what waits for a job of a group of workers to end. A *job* is a record that the group has read and not finished.
//!
//! This state is kept only in memory.

use super::stall::Stall;
use crate::store::owner::sessions::GroupName;

#[derive(Default)]
pub(super) struct Waits {
    /// The other group whose job, by running alone in a process, has kept the latest request for work from starting one.
    held_back_by: Option<GroupName>,
    /// How long the workers' writes have waited for space in a full store.
    stall: Stall,
    /// Whether a worker has found no job, for a reason that the end of any job may change.
    has_idle_worker: bool,
}

impl Waits {
    pub(super) fn held_back_by(&self) -> Option<&GroupName> {
        self.held_back_by.as_ref()
    }

    pub(super) fn set_held_back_by(&mut self, other: Option<GroupName>) {
        self.held_back_by = other;
    }

    pub(super) fn note_idle_worker(&mut self) {
        self.has_idle_worker = true;
    }

    /// A job has finished, so the group is not stalled. Returns whether an idle worker must be woken.
    pub(super) fn note_finished(&mut self) -> bool {
        self.stall = Stall::default();
        std::mem::take(&mut self.has_idle_worker)
    }

    pub(super) fn stall(&self) -> &Stall {
        &self.stall
    }

    pub(super) fn stall_mut(&mut self) -> &mut Stall {
        &mut self.stall
    }
}
