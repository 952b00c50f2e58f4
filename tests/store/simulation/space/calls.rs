//! The calls of a trial, and their effect on what it expects.

use std::time::Duration;

use klog::store::{Delivery, JobFilter, JobInfo, JobState, Message, Nack, Topic, When};
use klog::unstable::admin;
use klog::{ErrorKind, Offset, Patience};

use super::shape::{Bound, Call, Data, NAME_BYTES, Reading};
use super::{DELAY_MS, Name, Trial};
use crate::setup::*;
use crate::simulation::world::unless_empty;

const DELAY: Duration = Duration::from_millis(DELAY_MS as u64);
/// About how much one step adds with `AddMany`, and how much it receives.
const ADD_BYTES: usize = 60_000;
const RECEIVE_BYTES: usize = 15_000;
/// About what a record takes beside its value.
const RECORD_OVERHEAD_BYTES: usize = 10;
/// Each timer and each answer takes a call, so a step makes only this many.
const TIMERS_PER_STEP_MAX: usize = 15;
const ANSWERS_PER_STEP_MAX: usize = 60;
/// Half of a value of this length is more than the overhead of any write.
const LARGE_VALUE_BYTES: usize = 1000;

/// A record that has not been sent yet.
pub(super) struct Item {
    name: Name,
    message: Message,
}

fn name_of(value: Option<&[u8]>) -> Name {
    Name::from_be_bytes(value.unwrap()[..NAME_BYTES].try_into().unwrap())
}

fn row_key(name: Name) -> Vec<u8> {
    name.to_be_bytes().to_vec()
}

fn value_of(name: Name, bytes: usize) -> Vec<u8> {
    let mut value = vec![0; bytes.max(NAME_BYTES)];
    value[..NAME_BYTES].copy_from_slice(&name.to_be_bytes());
    value
}

impl Trial {
    pub(super) fn call(&mut self, call: Call) {
        let at = self.random.below(self.groups.len());
        self.trace
            .push(format!("{call:?}, group {}", self.groups[at].name));
        let has_member = self.groups[at].member.is_some();
        let has_worker = has_member && self.groups[at].reading == Reading::Workers;
        match call {
            Call::AddOne(data) => self.add_drawn(data, 1),
            Call::AddMany(Data::Timer) => {
                for _ in 0..self.records_in(ADD_BYTES).min(TIMERS_PER_STEP_MAX) {
                    self.add_drawn(Data::Timer, 1);
                }
            }
            Call::AddMany(data) => self.add_drawn(data, self.records_in(ADD_BYTES)),
            Call::ReplaceKey => self.replace_key(),
            Call::DeleteKeys => {
                let count = 1 + self.random.below(self.records_in(RECEIVE_BYTES));
                self.delete_keys(count);
            }
            Call::CancelTimer => self.cancel_timer(),
            Call::FireTimers => self.fire_timers(),
            Call::Restart => self.restart(at),
            Call::OutputInTransaction(_) | Call::PlainOutput(_) if has_member => {
                self.run_handler(at, call);
            }
            Call::Ack if has_member => {
                let jobs = self.receive_some(at);
                self.ack(at, &jobs);
            }
            Call::PauseOrResume if has_member => {
                let is_paused = self.random.once_in(3);
                self.set_paused(at, is_paused);
            }
            Call::Rewind if has_member => self.rewind(at),
            Call::Retry | Call::Postpone | Call::Reject if has_worker => {
                for job in self.receive_some(at) {
                    self.nack(&job, call);
                }
            }
            Call::Requeue if has_worker => self.requeue(at),
            Call::Discard if has_worker => self.discard(at),
            _ => {}
        }
    }

    fn records_in(&self, bytes: usize) -> usize {
        1 + bytes / (self.shape.value_bytes + RECORD_OVERHEAD_BYTES)
    }

    pub(super) fn new_item(&mut self, data: Data, bytes: usize) -> Item {
        self.last_name += 1;
        let name = self.last_name;
        let mut message = Message::unkeyed(value_of(name, bytes));
        message.key = (data == Data::Row).then(|| row_key(name));
        Item { name, message }
    }

    fn draw_item(&mut self, data: Data) -> Item {
        let bytes = self.shape.value_bytes - self.random.below(self.shape.value_bytes / 2);
        self.new_item(data, bytes)
    }

    fn topic_for(&self, data: Data) -> Topic {
        if data == Data::Row {
            self.table()
        } else {
            self.queue()
        }
    }

    /// Stores all items or none. A timer must come alone.
    pub(super) fn send(
        &self,
        data: Data,
        items: &[Item],
        patience: &Patience<'_>,
    ) -> klog::Result<()> {
        let topic = self.topic_for(data);
        let mut records: Vec<_> = items.iter().map(|item| item.message.clone()).collect();
        if data == Data::Timer {
            let id = items[0].name.to_string();
            topic
                .send_later(records.remove(0), When::After(DELAY), Some(&id), patience)
                .map(drop)
        } else {
            topic.send_all(records, patience).map(drop)
        }
    }

    /// Notes what the store has accepted. Each group must finish a timer's job too, unless the timer is cancelled.
    pub(super) fn expect(&mut self, data: Data, items: &[Item]) {
        for Item { name, message } in items {
            let bytes = message.value.as_ref().unwrap().len();
            self.accepted_bytes += (bytes + RECORD_OVERHEAD_BYTES) as u64;
            if data == Data::Row {
                self.rows.insert(*name, bytes);
                continue;
            }
            if data == Data::Timer {
                self.timers
                    .insert(*name, self.machine.sim.now().0 + DELAY_MS);
            }
            for group in &mut self.groups {
                group.unfinished.insert(*name);
            }
        }
    }

    fn add_drawn(&mut self, data: Data, count: usize) {
        let items: Vec<_> = (0..count).map(|_| self.draw_item(data)).collect();
        if self
            .machine
            .may_refuse("add data", || self.send(data, &items, NOW))
        {
            self.expect(data, &items);
        } else {
            self.refusals += 1;
        }
    }

    /// A value that is much smaller than the one it replaces frees space. Any other may count as new data.
    fn replace_key(&mut self) {
        let from = self.random.u64() % (self.last_name + 1);
        let Some((&name, &old_bytes)) = self.rows.range(from..).next() else {
            return;
        };
        let bytes = NAME_BYTES + self.random.below(self.shape.value_bytes);
        let record = Message::new(row_key(name), value_of(name, bytes));
        let put = || self.table().send_all(vec![record.clone()], NOW);
        if old_bytes >= LARGE_VALUE_BYTES && bytes <= old_bytes / 2 {
            self.machine.must("shrink a value", put);
        } else if !self.machine.may_refuse("replace a value", put) {
            return;
        }
        self.rows.insert(name, bytes);
    }

    /// Deletes up to `count` keys, all of which are present. They are drawn at random, so that each segment keeps some of its values.
    pub(super) fn delete_keys(&mut self, count: usize) {
        let mut draw = || {
            let from = self.random.u64() % (self.last_name + 1);
            let name = *self.rows.range(from..).chain(&self.rows).next()?.0;
            self.rows.remove_entry(&name)
        };
        let rows = std::iter::from_fn(&mut draw).take(count);
        let tombstones: Vec<_> = rows
            .map(|(name, _)| Message::tombstone(row_key(name)))
            .collect();
        if !tombstones.is_empty() {
            self.machine.must("delete keys", || {
                self.table().send_all(tombstones.clone(), NOW)
            });
        }
    }

    /// Cancels the newest timer. That may be too late only if it is due.
    pub(super) fn cancel_timer(&mut self) {
        let Some((name, due_ms)) = self.timers.pop_last() else {
            return;
        };
        let cancel = || self.queue().cancel_send(&name.to_string(), NOW);
        if self.machine.must("cancel a timer", cancel) {
            for group in &mut self.groups {
                assert!(
                    group.unfinished.remove(&name),
                    "timer {name} has fired and is still pending"
                );
            }
        } else {
            assert!(due_ms <= self.machine.sim.now().0, "timer {name} is lost");
        }
    }

    fn list(&self, filter: &JobFilter, limit: usize) -> Vec<JobInfo> {
        let list = || self.queue().list_jobs(filter, None, limit, NOW);
        self.machine.must("list jobs", list).jobs
    }

    pub(super) fn has_pending_timer(&self) -> bool {
        !self.list(&JobFilter::default(), 1).is_empty()
    }

    /// Lets all timers and delays end. Every timer must fire.
    pub(super) fn fire_timers(&mut self) {
        self.machine.pass(DELAY_MS + 1000);
        // Exception: a timer waits while its target is at its own limit.
        if self.shape.bound == Bound::TopicLimits || self.timers.is_empty() {
            return;
        }
        self.machine.wait_for("fire the timers", || {
            if self.has_pending_timer() {
                return Err("one is due and still pending".to_owned());
            }
            Ok(())
        });
        self.timers.clear();
    }

    /// Ends a process. The caller may hold jobs then, which are delivered again.
    fn restart(&mut self, at: usize) {
        let is_kill = !self.random.once_in(3);
        if self.shape.has_second_process && self.random.once_in(2) {
            return self.machine.restart_other(is_kill);
        }
        let has_members = self.groups[at].member.is_some();
        if has_members && self.random.once_in(2) {
            self.receive(at, 2);
        }
        self.machine.restart_caller(is_kill);
        if has_members {
            self.subscribe_all();
        }
    }

    pub(super) fn receive(&self, at: usize, max: usize) -> Vec<Delivery> {
        let member = self.groups[at].member.as_ref().unwrap();
        self.machine
            .must("receive", || unless_empty(member.receive_many(max, NOW)))
    }

    fn receive_some(&self, at: usize) -> Vec<Delivery> {
        self.receive(at, self.records_in(RECEIVE_BYTES).min(ANSWERS_PER_STEP_MAX))
    }

    /// A group finishes each job once, unless it was rewound. Acknowledgements survive a kill, so that repeats none.
    pub(super) fn note_finished(&mut self, at: usize, value: Option<&[u8]>) {
        let (group, name) = (&mut self.groups[at], name_of(value));
        assert!(
            group.unfinished.remove(&name) || name <= group.rewound_up_to,
            "group {} has got job {name} twice, or a job that was refused or cancelled",
            group.name
        );
    }

    pub(super) fn ack(&mut self, at: usize, jobs: &[Delivery]) {
        let tokens = || jobs.iter().map(|job| job.token);
        self.machine.must("acknowledge", || {
            self.machine.store().ack_many(tokens(), NOW)
        });
        for job in jobs {
            self.note_finished(at, job.value.as_deref());
        }
    }

    /// Errors are long and differ, so that the store cannot share them between jobs.
    fn nack(&mut self, job: &Delivery, call: Call) {
        let detail = format!("{:016x}", self.random.u64()).repeat(1 + self.random.below(30));
        let error = format!("job {} cannot be delivered: {detail}", job.offset);
        let (what, nack) = match call {
            Call::Retry => ("retry", Nack::Retry(error)),
            Call::Reject => ("reject", Nack::Reject(error)),
            _ => ("postpone", Nack::Postpone(DELAY)),
        };
        // An answer that the disk has failed still ends the attempt, and the group's next request stores it.
        let mut has_disk_failed = false;
        self.machine.must(what, || {
            match self.machine.store().nack(job.token, nack.clone(), NOW) {
                Err(e) if has_disk_failed && e.kind() == ErrorKind::NotHeld => Ok(()),
                answered => answered.inspect_err(|e| {
                    has_disk_failed |=
                        e.kind() == ErrorKind::NoSpace && self.machine.contested_bytes().is_some();
                }),
            }
        });
    }

    /// Handles one job, with an output of the same size as other records.
    fn run_handler(&mut self, at: usize, call: Call) {
        let (Call::OutputInTransaction(data) | Call::PlainOutput(data)) = call else {
            unreachable!("{call:?} has no output");
        };
        let Some(job) = self.receive(at, 1).pop() else {
            return;
        };
        let (items, is_plain) = ([self.draw_item(data)], call == Call::PlainOutput(data));
        // Exception: handlers that keep adding more than they free exhaust their share.
        let is_stored = self.machine.may_refuse("store an output", || {
            if is_plain {
                self.send(data, &items, &Patience::NONE.in_handler(true))
            } else {
                self.commit_output(data, &items[0], &job)
            }
        });
        if is_stored {
            self.expect(data, &items);
        }
        if is_stored && !is_plain {
            self.note_finished(at, job.value.as_deref());
        } else if is_stored || self.groups[at].reading == Reading::InOrder {
            // A group in order cannot postpone, so it does without the output.
            self.ack(at, &[job]);
        } else if is_plain {
            self.nack(&job, Call::Postpone);
        } else {
            self.machine.must("postpone", || {
                match self
                    .machine
                    .store()
                    .nack(job.token, Nack::Postpone(DELAY), NOW)
                {
                    // The store itself postpones a job whose transaction has waited for space.
                    Err(e) if e.kind() == klog::ErrorKind::NotHeld => Ok(()),
                    outcome => outcome,
                }
            });
        }
    }

    fn commit_output(&self, data: Data, item: &Item, job: &Delivery) -> klog::Result<()> {
        let (topic, id) = (self.topic_for(data), item.name.to_string());
        self.machine.store().update(NOW, |tx| {
            let record = item.message.clone();
            if data == Data::Timer {
                tx.send_later(&topic, record, When::After(DELAY), Some(&id), NOW)?;
            } else {
                tx.send_all(&topic, vec![record])?;
            }
            tx.ack(job.token)
        })
    }

    pub(super) fn requeue(&self, at: usize) {
        self.machine.must("requeue", || {
            self.queue().requeue(self.groups[at].name, NOW)
        });
    }

    /// Discards the dead or the delayed jobs: all of them, or the first.
    fn discard(&mut self, at: usize) {
        let mut filter = JobFilter::default();
        filter.group = Some(self.groups[at].name.to_owned());
        filter.state = Some(*self.random.pick(&[JobState::Dead, JobState::Delayed]));
        let is_all = self.random.once_in(4);
        let jobs = self.list(&filter, if is_all { usize::MAX } else { 1 });
        let Some(first) = jobs.first() else {
            return;
        };
        filter.id = (!is_all).then(|| first.id.clone());
        self.machine
            .must("discard", || self.queue().discard_jobs(&filter, NOW));
        for job in jobs {
            self.note_finished(at, job.value.as_deref());
        }
    }

    pub(super) fn set_paused(&self, at: usize, is_paused: bool) {
        let (queue, name) = (self.queue(), self.groups[at].name);
        if is_paused {
            self.machine.must("pause", || queue.pause_group(name, NOW));
        } else {
            self.machine
                .must("resume", || queue.resume_group(name, NOW));
        }
    }

    /// Moves a group to the start. It gets those finished jobs again that the queue still has.
    fn rewind(&mut self, at: usize) {
        self.groups[at].member = None;
        self.groups[at].rewound_up_to = self.last_name;
        let partitions = 0..self.shape.queue_partitions as i32;
        let offsets: Vec<_> = partitions.map(|number| (number, Some(Offset(0)))).collect();
        let reset = || admin::reset(&self.queue(), self.groups[at].name, offsets.clone());
        self.machine.must("reset", reset);
        self.subscribe(at);
    }
}
