//! The steps in which a call meets a fault: the owner's death, a failing or full disk, a pause or a broken connection.

use std::path::Path;
use std::time::Duration;

use klog::ErrorKind;
use klog::store::{Delivery, Nack, SimMishap, Token};
use klog::unstable::admin;
use klog::unstable::io::sim::{Fault, OpKind};

use super::Run;
use super::calls::Call;
use super::model::{Ack, Finished, Model, Rec, Write};
use super::world::{PROCESSES, TOPICS, World};
use crate::setup::*;

/// Longer than any delay between two attempts to recover.
const RECOVERY_MS: i64 = 6000;

type Outcome = klog::Result<Vec<Delivery>>;

fn is_unknown(outcome: &Outcome) -> bool {
    outcome
        .as_ref()
        .is_err_and(|e| e.kind() == ErrorKind::OutcomeUnknown)
}

impl Run {
    /// Lets the owner die during the next call. Returns it.
    pub(super) fn doom_owner(&mut self, at: usize) -> usize {
        let victim = self.world.owner().unwrap_or(at);
        let steps = *self.random.pick(&[0, 0, 1, 1, 2, 3, 4, 5, 7, 10, 15, 30]);
        self.world.process(victim).sim.die_after(steps);
        // The next owner may hand over what the victim held, before the call returns.
        if victim != at {
            let members = self.world.process(victim).members.values_mut();
            members.for_each(|member| member.next.clear());
        }
        victim
    }

    /// Kills the owner inside a call, or right after it. That fails no call of another process.
    pub(super) fn kill_inside(&mut self, at: usize) {
        let call = self.draw(at);
        let unknown = call.interrupted(&self.world.model);
        let victim = self.doom_owner(at);
        let outcome = call.run(&mut self.world, at);
        if !self.world.process(victim).sim.is_dead() {
            self.world.process(victim).sim.die_after(u64::MAX);
            self.world.start(at, outcome.unwrap());
            self.note("kill", victim);
            return self.world.end_process(victim, false);
        }
        let whom = if victim == at {
            "the caller"
        } else {
            "the owner"
        };
        self.note_fault(&format!("kill of {whom}"), &call, victim);
        match outcome {
            Ok(jobs) if victim != at => {
                self.world.end_process(victim, false);
                self.world.start(at, jobs);
                self.world.audit(false);
            }
            _ if victim == at => {
                self.world.model = unknown;
                self.world.end_process(victim, false);
                self.world.audit(false);
            }
            outcome => panic!("{outcome:?}"),
        }
    }

    /// Pauses the owner during a call of another process, or breaks their connection.
    pub(super) fn delay_inside(&mut self, at: usize) {
        if self.random.once_in(4) {
            self.world.unsubscribe(at);
        }
        let call = self.draw(at);
        let unknown = call.interrupted(&self.world.model);
        let mishaps = [
            SimMishap::BreakBeforeReply,
            SimMishap::BreakAfterStart,
            SimMishap::PauseBeforeReply,
            SimMishap::PauseBeforeRead,
            SimMishap::PauseAfterStart,
            SimMishap::PauseAfterStart,
        ];
        let mishap = *self.random.pick(&mishaps);
        self.trace.push(format!("{at}: {mishap:?}"));
        self.world.process(at).sim.set_mishap(Some(mishap));
        let outcome = call.run(&mut self.world, at);
        let has_happened = self.world.process(at).sim.set_mishap(None).is_none();
        let is_break = matches!(
            mishap,
            SimMishap::BreakBeforeReply | SimMishap::BreakAfterStart
        );
        match outcome {
            Ok(jobs) => {
                if has_happened && is_break {
                    self.note_fault("broken connection", &call, at);
                } else if has_happened {
                    // A receive that times out looks like one without records.
                    self.note_fault("timeout", &call, at);
                    self.world.model.blur();
                }
                self.world.start(at, jobs);
            }
            Err(error) => {
                let is_expected = match error.kind() {
                    ErrorKind::OutcomeUnknown => !is_break,
                    kind => kind == ErrorKind::TimedOut && !is_break,
                };
                assert!(has_happened && is_expected, "{error:?}");
                self.note_fault("timeout", &call, at);
                self.world.model = unknown;
                self.world.model.is_pending_deferred =
                    self.world.defers(at) && matches!(call, Call::Send(_));
                // From here on the model knows whether the write is stored, so a late request must not store it.
                self.world.audit(false);
                self.world.give_back(at, call.answered());
            }
        }
    }

    /// Lets one of the delayed requests arrive.
    pub(super) fn deliver(&mut self, at: usize) {
        self.note("late request", at);
        let machine = &self.world.sim.machine;
        machine.deliver(self.random.below(machine.delayed()));
        self.world.find_letters();
    }

    fn send_small(&mut self, at: usize, key: Option<u8>) {
        self.next_id += 1;
        let record = Rec {
            id: self.next_id,
            key,
            bytes: Some(1),
        };
        let write = Write {
            records: vec![("q", record)],
            ..Write::default()
        };
        self.complete(&Call::Send(write), at);
    }

    /// Makes a process that defers its syncs the queue's only member, and has it send records and receive them.
    fn receive_unsynced(&mut self, at: usize) {
        (0..PROCESSES).for_each(|process| self.world.unsubscribe(process));
        for key in 0..5 {
            self.send_small(at, Some(key));
        }
        while self.world.receive(at, "q", usize::MAX).unwrap() > 0 {}
    }

    /// Has a process acknowledge jobs whose delivery is synced.
    fn answer_unsynced(&mut self, at: usize) {
        self.complete(&Call::Take(3), at);
        self.world.tick();
        let unanswered = &mut self.world.process(at).unanswered;
        let jobs: Vec<_> = unanswered
            .extract_if(.., |(ack, _)| matches!(ack, Ack::Job(_)))
            .collect();
        for (ack, job) in jobs {
            self.complete(&Call::Answer(ack, job.token, None), at);
        }
    }

    /// Gives up a change of the size limit that the owner has started. The next change must prevail.
    pub(super) fn give_up_limit(&mut self, at: usize) {
        let store = self.world.store(at);
        if self.world.owner().is_none_or(|owner| owner == at) {
            return;
        }
        store.status(NOW).unwrap();
        self.world
            .process(at)
            .sim
            .set_mishap(Some(SimMishap::PauseAfterStart));
        if admin::set_limit(&store, Some(3_000_000)).is_err() {
            self.note("timeout in set_limit", at);
        }
        self.world.process(at).sim.set_mishap(None);
        self.world.model.was_limited = true;
    }

    /// Starts a fault of the disk, and returns its name.
    fn break_disk(&mut self) -> &'static str {
        let fs = &self.world.sim.fs;
        let (name, kind, times) = match self.random.below(6) {
            0 => {
                fs.set_capacity(fs.bytes_used_below(Path::new("/")));
                return "full disk";
            }
            1 => ("failed syncs", Some(OpKind::Sync), 1),
            2 => (
                "failed syncs",
                Some(OpKind::Sync),
                *self.random.pick(&[2, u64::MAX]),
            ),
            3 => ("failed operations", None, *self.random.pick(&[3, u64::MAX])),
            _ => ("failed operations", None, 1),
        };
        fs.inject(Fault {
            kind,
            path_part: String::new(),
            skip: self.random.below(if kind.is_some() { 2 } else { 8 }) as u64,
            times,
            errno: *self.random.pick(&[libc::EIO, libc::ENOSPC]),
            stored_bytes: self.random.below(100),
        });
        name
    }

    /// Makes a call while the disk fails or is full, and perhaps the owner dies. Then the power is cut, or the fault passes.
    pub(super) fn fail_inside(&mut self, at: usize) {
        // Unless the fault is aimed at them, it rarely meets records that were used before their sync.
        let aim = if self.world.defers(at) && self.random.once_in(2) {
            self.receive_unsynced(at);
            Some("/q-")
        } else if self.random.once_in(5) {
            self.answer_unsynced(at);
            Some("/__consumer_offsets-")
        } else {
            None
        };
        self.world.prepare_for_failure();
        let call = match self.draw(at) {
            Call::Receive(topic, _) => Call::Receive(topic, usize::MAX),
            call => call,
        };
        let unknown = call.interrupted(&self.world.model);
        let victim = self.random.once_in(2).then(|| self.doom_owner(at));
        let fault = match aim {
            Some(log) => {
                self.world
                    .sim
                    .fs
                    .inject(Fault::once(OpKind::Sync, log, libc::EIO));
                "failed syncs"
            }
            None => self.break_disk(),
        };
        let outcome = call.run(&mut self.world, at);
        let is_caller_dead = self.world.process(at).sim.is_dead();
        let jobs = self.judge(outcome, is_caller_dead, unknown, at);
        self.note_fault(fault, &call, at);
        if let Some(victim) = victim {
            self.count_if_unique("disk fault and takeover", &call);
            self.note(&format!("{fault} in a takeover"), victim);
            self.world.end_process(victim, false);
        }
        for process in self.world.processes.iter().flatten() {
            process.sim.tick();
            drop(process.sim.store().status(NOW));
        }
        self.world.sim.fs.clear_faults();
        self.world.sim.fs.set_capacity(u64::MAX);
        if self.random.once_in(3) {
            self.world = self.cut_power_now();
            return;
        }
        self.note("recovery without a restart", at);
        self.world.recover();
        self.reuse_lost_offsets();
        if self.world.processes[at].is_some() && victim != Some(at) {
            for job in jobs {
                postpone(&mut self.world, at, job.token);
            }
            self.world.give_back(at, call.answered());
        }
        (0..PROCESSES).for_each(|process| self.world.answer_all(process));
        self.check_no_job_is_stuck(at);
    }

    /// Once each worker has asked for work, the store counts only those jobs as running that a worker has.
    fn check_no_job_is_stuck(&mut self, at: usize) {
        let mut held = 0;
        for other in 0..PROCESSES {
            if self.world.processes[other]
                .as_ref()
                .is_some_and(|process| process.worker.is_some())
            {
                self.complete(&Call::Take(1), other);
                let unanswered = self.world.process(other).unanswered.iter();
                held += unanswered
                    .filter(|(ack, _)| matches!(ack, Ack::Job(_)))
                    .count() as u64;
            }
        }
        assert_eq!(
            topic_status(&self.world.store(at), "q").groups[1].running,
            held
        );
    }

    /// Updates the model after a call that a fault may have ended. Returns the jobs that it has taken.
    fn judge(
        &mut self,
        outcome: Outcome,
        is_caller_dead: bool,
        mut unknown: Model,
        at: usize,
    ) -> Vec<Delivery> {
        let may_be_stored = is_caller_dead || is_unknown(&outcome);
        match outcome {
            Ok(jobs) if !is_caller_dead => return jobs,
            _ if is_caller_dead => {}
            _ if may_be_stored => self.note("error with unknown outcome", at),
            _ => self.note("error", at),
        }
        // Any other error means that nothing was stored.
        unknown.pending.retain(|_| may_be_stored);
        self.world.model = unknown;
        Vec::new()
    }

    /// Sends new records to the offsets of those that a member has received and the failure has lost. It must not skip them.
    fn reuse_lost_offsets(&mut self) {
        let world = &mut self.world;
        let mut lost = Vec::new();
        for (at, process) in world.processes.iter_mut().enumerate() {
            let is_lost = |(ack, record): &mut (Ack, Delivery)| {
                let Ack::Ordered(topic, number, offset) = *ack else {
                    return false;
                };
                world.model.partitions[&(topic, number)]
                    .records
                    .get(offset as usize)
                    != Some(&Rec::of(record))
            };
            let unanswered = process.iter_mut().map(|process| &mut process.unanswered);
            for list in unanswered {
                lost.extend(list.extract_if(.., is_lost).map(|(_, record)| (at, record)));
            }
        }
        let Some(&(at, _)) = lost.first() else {
            return;
        };
        self.note("lost records that a member has received", at);
        for (_, record) in &lost {
            self.send_small(at, Rec::of(record).key);
        }
        if self.random.once_in(2) {
            self.world.receive(at, "q", usize::MAX).unwrap();
        }
        for (at, record) in lost {
            fails(
                self.world.store(at).ack(record.token, NOW),
                ErrorKind::NotHeld,
                "",
            );
        }
    }
}

fn postpone(world: &mut World, at: usize, token: Token) {
    let outcome = world
        .store(at)
        .nack(token, Nack::Postpone(Duration::ZERO), NOW);
    assert!(
        outcome
            .as_ref()
            .err()
            .is_none_or(|e| e.kind() == ErrorKind::NotHeld),
        "{outcome:?}"
    );
}

impl World {
    /// Empties what the members have read ahead, and lets the model accept the loss of all that is not synced.
    fn prepare_for_failure(&mut self) {
        for at in 0..PROCESSES {
            if self.defers(at) {
                self.process(at).may_have_lost_sends = true;
            }
            for topic in &TOPICS[..3] {
                let process = self.processes[at].as_ref();
                if process.is_some_and(|process| process.members.contains_key(topic)) {
                    self.receive(at, topic, usize::MAX).unwrap();
                }
            }
        }
        for partition in self.model.partitions.values_mut() {
            partition.kept_below = i64::MAX;
        }
        self.has_io_fault = true;
        self.loosen();
    }

    /// A member may continue where it was, or at the committed offset, and another may take its turn.
    fn loosen(&mut self) {
        self.model.cut_power();
        for process in self.processes.iter_mut().flatten() {
            for member in process.members.values_mut() {
                member.before_failure.append(&mut member.next);
            }
        }
    }

    /// The faults have stopped, so the calls of every process must succeed.
    fn recover(&mut self) {
        self.sim.clock.advance(RECOVERY_MS);
        self.processes
            .iter()
            .flatten()
            .for_each(|process| process.sim.tick());
        for process in self.processes.iter().flatten() {
            process.sim.store().status(NOW).unwrap();
        }
        self.loosen();
        self.audit(true);
        self.has_io_fault = false;
        for process in self.processes.iter_mut().flatten() {
            for (topic, member) in &mut process.members {
                for (number, next) in &mut member.before_failure {
                    *next = (*next).min(self.model.partitions[&(*topic, *number)].kept_below);
                }
            }
        }
    }

    /// Answers records again whose answers have failed, and may have been lost.
    pub(super) fn give_back(&mut self, at: usize, answered: Vec<(Ack, Token)>) {
        for (ack, token) in answered {
            let Ack::Job(id) = ack else {
                match self.store(at).ack(token, NOW) {
                    Ok(()) => self.model.acknowledge(ack, Finished::Unsynced),
                    Err(e) => assert_eq!(e.kind(), ErrorKind::NotHeld, "{e}"),
                }
                continue;
            };
            postpone(self, at, token);
            self.model.blur();
            if let Some(job) = self.model.jobs.get_mut(&id) {
                job.holder.take_if(|holder| *holder == at);
            }
            self.find_letters();
        }
    }

    /// Answers the records that a process received before a failure.
    fn answer_all(&mut self, at: usize) {
        let process = self.processes[at].as_mut();
        let unanswered = process.map(|process| std::mem::take(&mut process.unanswered));
        for (ack, record) in unanswered.unwrap_or_default() {
            self.give_back(at, vec![(ack, record.token)]);
        }
    }
}
