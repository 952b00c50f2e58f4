//! The step in which some jobs wait for long, while more than the store can hold pass them.

use std::time::Duration;

use klog::store::Nack;

use super::Run;
use super::calls::Call;
use super::model::{Ack, LONG_DELAY_MS, Rec, Write};
use super::world::PROCESSES;
use crate::setup::*;

const ROUNDS: usize = 30;
const RECORD_BYTES: usize = 30_000;
/// A send with more file operations has freed space.
const PLAIN_SEND_OPERATIONS: usize = 30;

impl Run {
    pub(super) fn pass_waiting_jobs(&mut self, at: usize) {
        if self.world.model.limit.is_none() && !self.world.shape.has_own_limits {
            return;
        }
        (0..PROCESSES).for_each(|process| self.world.unsubscribe(process));
        for round in 0..ROUNDS {
            let count = self.random.between(1, 5);
            let mut record = || {
                self.next_id += 1;
                let record = Rec {
                    id: self.next_id,
                    key: None,
                    bytes: Some(self.random.below(RECORD_BYTES)),
                };
                ("q", record)
            };
            let records = (0..count).map(|_| record()).collect();
            let (_, moments, model) = self.record_call(
                Call::Send(Write {
                    records,
                    ..Write::default()
                }),
                at,
            );
            if moments.len() > PLAIN_SEND_OPERATIONS && self.random.once_in(2) {
                self.note("power cut in a long wait", at);
                let moment = self.random.pick(&moments);
                self.after_power_cut(moment, model).finish();
            }
            if round == 0 || self.random.once_in(8) {
                self.postpone_one(at);
            }
            self.world.consume(at);
        }
        self.world.audit(false);
    }

    fn postpone_one(&mut self, at: usize) {
        self.complete(&Call::Take(1), at);
        if let Some((Ack::Job(id), job)) = self.world.process(at).unanswered.pop() {
            let delay = Duration::from_millis(LONG_DELAY_MS as u64);
            self.world
                .store(at)
                .nack(job.token, Nack::Postpone(delay), NOW)
                .unwrap();
            let job = self.world.model.jobs.get_mut(&id).unwrap();
            job.holder = None;
            job.attempts -= 1;
            job.not_before = self.world.sim.now().0 + LONG_DELAY_MS;
        }
    }
}
