//! Tracks what waits for a job of a group of workers to end. A *job* is a record that the group has read and not finished.
//!
//! This state is kept only in memory.

use super::JobId;
use super::stall::Stall;
use super::state::Jobs;
use crate::format::group_notes::Phase;
use crate::store::owner::sessions::Isolation;

#[derive(Default)]
pub(super) struct Waits {
    /// The jobs that run alone because they may have killed a worker's process. Each has its `Isolation`, a guard that keeps the worker's
    /// store handle from starting another such job until it is dropped.
    isolated: Vec<(JobId, Isolation)>,
    /// How long the workers' writes have waited for space in a full store.
    stall: Stall,
    /// Whether a worker has found no job, for a reason that the end of any job may change.
    has_idle_worker: bool,
}

impl Waits {
    pub(super) fn add_isolated(&mut self, id: JobId, isolation: Isolation) {
        self.isolated.push((id, isolation));
    }

    /// Drops the guards of the isolated jobs that no worker holds any more.
    pub(super) fn release_isolations(&mut self, jobs: &Jobs) {
        let is_running = |id| {
            jobs.get(id)
                .is_some_and(|job| matches!(job.phase, Phase::Held { .. }))
        };
        self.isolated.retain(|(id, _)| is_running(*id));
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
