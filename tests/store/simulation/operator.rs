//! The steps of an operator: retrying or discarding one job, and pausing or renaming the workers' group.

use klog::ErrorKind;
use klog::store::{JobFilter, JobState};

use super::Run;
use super::calls::Call;
use super::model::{Ack, DEAD, Finished};
use super::world::PROCESSES;
use crate::setup::*;

impl Run {
    pub(super) fn change_one_job(&mut self, at: usize) {
        self.world.tick();
        self.world.find_letters();
        let now_ms = self.world.sim.now().0;
        let model = &self.world.model;
        let certain = model.jobs.iter().filter(|(id, job)| {
            id.0 != DEAD
                && job.finished == Finished::No
                && job.holder.is_none()
                && !job.may_be_dead()
        });
        let mut ids: Vec<_> = certain
            .map(|(id, job)| (job.not_before > now_ms, *id))
            .collect();
        if ids.iter().any(|(is_delayed, _)| *is_delayed) {
            ids.retain(|(is_delayed, _)| *is_delayed);
        }
        if ids.is_empty() {
            return;
        }
        let (is_delayed, id) = *self.random.pick(&ids);
        let mut filter = with(|filter: &mut JobFilter| {
            filter.group = Some("w".into());
            filter.id = Some(format!("{}:{}", id.0, id.1));
        });
        let queue = self.world.store(at).named("q");
        // After a reset or a truncation, a dead letter can have the id of a job. Only the state then selects the job alone.
        if let Ok(page) = queue.list_jobs(&filter, None, 2, NOW)
            && page.jobs.iter().any(|job| job.state == JobState::Dead)
        {
            let mut states = page.jobs.iter().map(|job| job.state);
            filter.state = states.find(|state| *state != JobState::Dead);
        }
        let is_retry = is_delayed && !self.random.once_in(3);
        let outcome = if is_retry {
            queue.retry_jobs(&filter, NOW)
        } else {
            queue.discard_jobs(&filter, NOW)
        };
        match outcome.map_err(|e| e.kind()) {
            Ok(1) if is_retry => {
                self.note("retry of one job", at);
                self.world.model.jobs.get_mut(&id).unwrap().not_before = 0;
            }
            Ok(1) => {
                self.note("discard of one job", at);
                self.world.model.acknowledge(Ack::Job(id), Finished::Yes);
            }
            Err(ErrorKind::Busy) if self.world.model.limit.is_some() => {}
            other => panic!("{id:?}: {other:?}"),
        }
        self.complete(&Call::Take(20), at);
    }

    /// The pause outlasts a power cut.
    pub(super) fn pause(&mut self, at: usize) {
        self.world
            .store(at)
            .named("q")
            .pause_group("w", NOW)
            .unwrap();
        if self.random.once_in(2) {
            self.world = self.cut_power_now();
        }
        self.send_jobs(at, 1, None, 1);
        assert_eq!(self.world.take(at, 20).unwrap(), []);
        self.world
            .store(at)
            .named("q")
            .resume_group("w", NOW)
            .unwrap();
        self.complete(&Call::Take(20), at);
    }

    /// Renames the group and back. The model knows dead letters by their offsets, which a rename changes.
    pub(super) fn rename(&mut self, at: usize) {
        self.world.find_letters();
        if !self.world.model.letters.is_empty() || self.world.may_be_full(100_000) {
            return;
        }
        while self.world.sim.machine.delayed() > 0 {
            self.world.sim.machine.deliver(0);
        }
        (0..PROCESSES).for_each(|process| self.world.unsubscribe(process));
        let queue = self.world.store(at).named("q");
        if let Err(error) = queue.rename_group("w", "x", NOW) {
            // A client that has given up its join stays a member until its thread has connected again. Without threads, a call does that.
            assert_eq!(error.kind(), ErrorKind::Busy, "{error:?}");
            for process in 0..PROCESSES {
                self.world.store(process).status(NOW).unwrap();
            }
            queue.rename_group("w", "x", NOW).unwrap();
        }
        queue.rename_group("x", "w", NOW).unwrap();
        self.note("rename and back", at);
        self.complete(&Call::Take(20), at);
    }
}
