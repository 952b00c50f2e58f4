//! An application finishes the jobs that have filled its store. Each group starts only once the others are stuck or done, so that
//! they have taken all the space that they may. A worker keeps its job for as long as its write would wait.

use std::collections::BTreeSet;
use std::time::Duration;

use klog::TopicKind::{Queue, Table};
use klog::store::{Delivery, Message, Nack, Setting, Subscription, Topic, When};
use klog::{ErrorKind, Patience};

use super::application::{Application, Handler, RESULT_BYTES, Style};
use super::machine::{Machine, lacks_space};
use super::shape::Bound;
use crate::setup::*;
use crate::simulation::world::unless_empty;
use crate::simulation::{Seeds, print_failure};
use crate::support::random::Random;

const SEEDS: u64 = 10;
/// Longer than a job that must run alone holds up the other groups.
const STALL_SECONDS: usize = 40;
const RETRY_MS: u64 = 12_000;
const TIMER_DELAY: Duration = Duration::from_secs(1);
/// A job's value starts with its name, and then says whether it has passed its queue already.
const IS_REPEATED_AT: usize = 8;

type Draw = fn(u64, &mut Random) -> Application;

struct Group {
    handler: Handler,
    member: Option<Subscription>,
    running: Vec<Delivery>,
    /// The names of the jobs that it has yet to finish.
    unfinished: BTreeSet<u64>,
}

struct Pipeline {
    seed: u64,
    app: Application,
    random: Random,
    groups: Vec<Group>,
    machine: Machine,
    started: usize,
    last_name: u64,
    last_refusal: String,
}

impl Drop for Pipeline {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let trace = [self.machine.sim.describe_files(), self.last_refusal.clone()];
            print_failure(self.seed, &self.app, &trace);
        }
    }
}

fn job_value(name: u64, bytes: usize, is_repeated: bool) -> Vec<u8> {
    let mut value = vec![0; bytes];
    value[..8].copy_from_slice(&name.to_le_bytes());
    value[IS_REPEATED_AT] = is_repeated.into();
    value
}

impl Pipeline {
    fn new(seed: u64, draw: Draw) -> Self {
        let mut random = Random::new(seed);
        let app = draw(seed, &mut random);
        let machine = Machine::new(app.bound, app.bytes, app.has_second_process, None);
        machine.store().topic("results", Table).unwrap();
        let mut groups = Vec::new();
        for handler in &app.handlers {
            let queue = declare(
                machine.store(),
                &format!("stage{}", handler.stage),
                Queue,
                |options| {
                    options.partitions = Some(app.partitions);
                    if app.bound == Bound::TopicLimits {
                        options.max_bytes = Setting::Limit(app.bytes);
                    }
                },
            );
            queue
                .unwrap()
                .subscribe_with(Some(handler.group), &retries(1, 0), NOW)
                .unwrap();
            groups.push(Group {
                handler: handler.clone(),
                member: None,
                running: Vec::new(),
                unfinished: BTreeSet::new(),
            });
        }
        Self {
            seed,
            app,
            random,
            groups,
            machine,
            started: 0,
            last_name: 0,
            last_refusal: String::new(),
        }
    }

    fn queue(&self, stage: usize) -> Topic {
        self.machine.store().named(&format!("stage{stage}"))
    }

    fn expect(&mut self, stage: usize, name: u64) {
        for group in self
            .groups
            .iter_mut()
            .filter(|group| group.handler.stage == stage)
        {
            group.unfinished.insert(name);
        }
    }

    fn write(
        &self,
        topic: &Topic,
        record: Message,
        style: Style,
        job: Option<&Delivery>,
    ) -> klog::Result<()> {
        let patience = &job.map_or(Patience::NONE, |job| Patience::NONE.for_job(job.token));
        let (Style::Transaction { acks } | Style::Timer { acks }) = style else {
            return topic.send_all(vec![record], patience).map(drop);
        };
        self.machine.store().update(patience, |tx| {
            if matches!(style, Style::Timer { .. }) {
                tx.send_later(
                    topic,
                    record.clone(),
                    When::After(TIMER_DELAY),
                    None,
                    patience,
                )?;
            } else {
                tx.send_all(topic, vec![record.clone()])?;
            }
            job.filter(|_| acks).map_or(Ok(()), |job| tx.ack(job.token))
        })
    }

    /// Returns whether the store has accepted a new job.
    fn send(&mut self, (stage, bytes): (usize, usize)) -> bool {
        self.last_name += 1;
        let record = Message::unkeyed(job_value(self.last_name, bytes, false));
        let style = if self.app.sends_by_timers {
            Style::Timer { acks: false }
        } else {
            Style::Send
        };
        let is_sent = self.machine.may_refuse("send", || {
            self.write(&self.queue(stage), record, style, None)
        });
        if is_sent {
            self.expect(stage, self.last_name);
        } else {
            self.machine.assert_status_names_refusal();
        }
        is_sent
    }

    fn run_handler(&mut self, at: usize, job: &Delivery) -> klog::Result<()> {
        let handler = self.groups[at].handler.clone();
        if handler.outage > 0 {
            self.groups[at].handler.outage -= 1;
            return self
                .machine
                .store()
                .nack(job.token, Nack::Reject("down".into()), NOW);
        }
        if handler.failures > 0 && job.attempt == 1 && self.random.once_in(2) {
            self.groups[at].handler.failures -= 1;
            return self
                .machine
                .store()
                .nack(job.token, Nack::Retry("busy".into()), NOW);
        }
        let value = job.value.as_ref().unwrap();
        let name = u64::from_le_bytes(*value.first_chunk().unwrap());
        let repeats = handler.repeats && value[IS_REPEATED_AT] == 0;
        let target = if repeats {
            Some(handler.stage)
        } else {
            handler.target
        };
        // The difference pays for a timer's id, and for the result of a second group.
        let bytes = handler.bytes.unwrap_or(value.len() - 200);
        self.last_name += 1;
        let next_name = self.last_name;
        let (topic, record) = match target {
            Some(stage) => (
                self.queue(stage),
                Message::unkeyed(job_value(next_name, bytes, repeats)),
            ),
            None => (
                self.machine.store().named("results"),
                Message::new((name % 100).to_string(), [0; RESULT_BYTES]),
            ),
        };
        self.write(&topic, record, handler.style, Some(job))?;
        self.groups[at].unfinished.remove(&name);
        if let Some(stage) = target {
            self.expect(stage, next_name);
        }
        self.machine
            .must("acknowledge", || self.machine.store().ack(job.token, NOW));
        Ok(())
    }

    /// Gives each worker of a group one try. Returns whether any has ended its job.
    fn work(&mut self, at: usize) -> bool {
        let queue = self.queue(self.groups[at].handler.stage);
        let group = &mut self.groups[at];
        let subscribe =
            || queue.subscribe_with(Some(group.handler.group), &retries(1000, RETRY_MS), NOW);
        let member = group
            .member
            .get_or_insert_with(|| self.machine.must("subscribe", subscribe));
        let idle = group.handler.workers - group.running.len();
        if idle > 0 {
            group
                .running
                .extend(unless_empty(member.receive_many(idle, NOW)).unwrap());
        }
        let mut has_ended = false;
        for job in std::mem::take(&mut group.running) {
            match self.run_handler(at, &job) {
                Ok(()) => has_ended = true,
                // The store has ended the wait, and `work` answers like this.
                Err(e) if e.to_string().contains("its job is postponed") => {
                    let postponed = Nack::Postpone(Duration::from_millis(100));
                    self.machine.must("postpone", || {
                        self.machine.store().nack(job.token, postponed.clone(), NOW)
                    });
                }
                Err(e) if lacks_space(&e) => {
                    self.last_refusal = e.to_string();
                    self.groups[at].running.push(job);
                }
                // Its refused transaction has given way to another job.
                Err(e) => assert_eq!(e.kind(), ErrorKind::NotHeld, "{e}"),
            }
        }
        has_ended
    }

    fn kill(&mut self) {
        if self.app.has_second_process && self.random.once_in(2) {
            return self.machine.restart_other(true);
        }
        self.machine.restart_caller(true);
        for group in &mut self.groups {
            group.member = None;
            group.running.clear();
        }
    }

    /// Runs the started groups until none has ended a job for so many `seconds`.
    fn run(&mut self, seconds: usize) {
        let mut idle_seconds = 0;
        while idle_seconds < seconds {
            let mut has_progress = false;
            for at in 0..self.started {
                let turns = *self.random.pick(&[1, 10, 100]);
                has_progress |= (0..turns).take_while(|_| self.work(at)).count() > 0;
                let sender = *self.random.pick(&self.app.senders);
                while self.app.later_jobs > 0 && self.send(sender) {
                    self.app.later_jobs -= 1;
                }
            }
            if has_progress && self.app.has_kills && self.random.once_in(20) {
                self.kill();
            }
            self.machine.pass(if has_progress { 50 } else { 1000 });
            idle_seconds = if has_progress { 0 } else { idle_seconds + 1 };
        }
    }
}

fn fill_and_finish(seed: u64, draw: Draw) {
    let mut pipeline = Pipeline::new(seed, draw);
    for sender in pipeline.app.senders.clone() {
        while pipeline.send(sender) {}
    }
    while pipeline.started < pipeline.groups.len() {
        pipeline.started += 1;
        pipeline.run(3);
    }
    // A requeued job may meet the outage of a later stage.
    for _ in 0..=pipeline.app.stages {
        for Handler { stage, group, .. } in &pipeline.app.handlers {
            pipeline
                .machine
                .must("requeue", || pipeline.queue(*stage).requeue(group, NOW));
        }
        pipeline.run(STALL_SECONDS);
    }
    let left: Vec<_> = pipeline
        .groups
        .iter()
        .map(|group| group.unfinished.len())
        .collect();
    assert!(
        left.iter().all(|count| *count == 0),
        "the groups have stalled with {left:?} jobs"
    );
}

#[test]
fn an_application_finishes_the_jobs_that_have_filled_its_store() {
    Seeds::run(SEEDS, |seed| fill_and_finish(seed, Application::draw)).check();
}

#[test]
fn groups_that_retry_different_jobs_finish_a_cycle() {
    Seeds::run(4, |seed| fill_and_finish(seed, Application::draw_cycle)).check();
}
