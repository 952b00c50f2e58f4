//! The steps that could stop a queue: an outage, a hot key, a deployment beside long jobs, a purge and expiry.

use klog::Offset;
use klog::TopicKind::Queue;
use klog::store::{Nack, Position, Setting};
use klog::unstable::admin;

use super::Run;
use super::calls::Call;
use super::model::{Ack, Rec, Write};
use super::world::PROCESSES;
use crate::setup::*;

const OUTAGE_ROUNDS_MAX: usize = 30;
const OUTAGE_RECORD_BYTES: usize = 35_000;
/// More than a group may read in a full store.
const HOT_JOBS: usize = 300;
const LONG_JOBS: usize = 8;

impl Run {
    /// Returns whether the store has taken them.
    pub(super) fn send_jobs(
        &mut self,
        at: usize,
        count: usize,
        key: Option<u8>,
        bytes: usize,
    ) -> bool {
        let ids = self.next_id + 1..=self.next_id + count as i64;
        self.next_id = *ids.end();
        let bytes = Some(bytes);
        let records = ids.map(|id| ("q", Rec { id, key, bytes })).collect();
        let before = self.world.model.jobs.len();
        self.complete(
            &Call::Send(Write {
                records,
                ..Write::default()
            }),
            at,
        );
        self.world.tick();
        self.world.model.jobs.len() > before
    }

    /// Gives all that a process holds the same answer. Returns how many jobs that were.
    fn answer_held(&mut self, at: usize, nack: Option<&Nack>) -> usize {
        let mut jobs = 0;
        for (ack, record) in std::mem::take(&mut self.world.process(at).unanswered) {
            let is_job = matches!(ack, Ack::Job(_));
            jobs += usize::from(is_job);
            let nack = nack.filter(|_| is_job).cloned();
            self.complete(&Call::Answer(ack, record.token, nack), at);
        }
        jobs
    }

    /// Takes jobs and keeps them, until the worker is idle and its progress is checked.
    fn take_all(&mut self, at: usize) {
        loop {
            let before = self.world.process(at).unanswered.len();
            self.complete(&Call::Take(20), at);
            if self.world.process(at).unanswered.len() == before {
                return;
            }
        }
    }

    fn unsubscribe_all(&mut self) {
        (0..PROCESSES).for_each(|process| self.world.unsubscribe(process));
    }

    /// Every job fails until the store is full. One requeue must then make all of them run.
    pub(super) fn outage(&mut self, at: usize) {
        if self.world.model.limit.is_none() {
            return;
        }
        self.unsubscribe_all();
        let down = Nack::Reject("the destination is down".into());
        for _ in 0..OUTAGE_ROUNDS_MAX {
            let is_sent = self.send_jobs(at, 4, None, OUTAGE_RECORD_BYTES);
            self.take_all(at);
            self.complete(&Call::Receive("q", usize::MAX), at);
            self.answer_held(at, Some(&down));
            if !is_sent {
                self.note("outage that fills the store", at);
                break;
            }
        }
        self.world.requeue(at);
        self.take_all(at);
        while self.answer_held(at, None) > 0 {
            self.take_all(at);
        }
    }

    /// Many jobs wait for one key, and others follow them.
    pub(super) fn hot_key(&mut self, at: usize) {
        let key = self.random.below(self.world.shape.keys) as u8;
        self.send_jobs(at, HOT_JOBS, Some(key), 1);
        for other in 0..self.world.shape.partitions as u8 * 3 {
            self.send_jobs(at, 1, Some(u8::MAX - other), 1);
        }
        self.take_all(at);
    }

    /// A process is killed while it runs long jobs, and another takes them.
    pub(super) fn deployment(&mut self, at: usize) {
        self.send_jobs(at, LONG_JOBS, None, 1);
        self.take_all(at);
        self.world.end_process(at, false);
        self.take_all(at);
    }

    /// Deletes the oldest records of the queue, at once or after they have expired. Their keys must be free from then on.
    pub(super) fn lose_oldest_jobs(&mut self, at: usize, is_by_age: bool) {
        self.unsubscribe_all();
        self.take_all(at);
        self.world.unsubscribe(at);
        self.world.tick();
        self.world.audit(false);
        let store = self.world.store(at);
        let dead = topic_status(&store, "q").groups[1].dead;
        // A job without its letter does not expire, even after it was requeued.
        let model = &mut self.world.model;
        let is_by_age = is_by_age && model.find_unmoved(dead) == 0 && !model.may_have_unmoved();
        let first_kept = self.random.between(0, self.next_id + 2);
        let set_max_age = |max_age| {
            declare(&store, "q", Queue, |options| options.max_age_ms = max_age).unwrap();
        };
        let numbers = 0..self.world.shape.partitions as i32;
        let below: Vec<_> = numbers
            .map(|partition| Position {
                partition,
                offset: Offset(self.world.model.purge(partition, first_kept)),
            })
            .collect();
        if is_by_age {
            self.note("expiry", at);
            // The id of a record is its timestamp.
            set_max_age(Setting::Limit((self.world.sim.now().0 - first_kept) as u64));
            self.take_all(at);
            self.complete(&Call::Receive("q", usize::MAX), at);
            self.world.tick();
        }
        admin::delete_records(&store.named("q"), below).unwrap();
        if is_by_age {
            set_max_age(Setting::Unlimited);
        }
        self.take_all(at);
        self.world.tick();
    }
}
