//! Workers with a time limit store results while the owner's disk stalls, the owner changes, and limits are raised and lowered.
//!
//! - Two jobs of a key overlap, and a job dies, only if a handler has really run for its time limit. One that has is found.
//! - A job's runs per minute are bounded, also while its result does not fit.
//! - In the end all jobs finish under the last limit of the store.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use klog::TopicKind::{self, History, Queue, Table};
use klog::store::{Delivery, Message, Nack, Setting, SimProcess, Subscription};
use klog::unstable::admin;
use klog::{ErrorKind, Patience};

use super::Seeds;
use crate::setup::*;
use crate::support::random::Random;

const SEEDS: u64 = 40;
const ROUNDS: usize = 500;
const ROUND_MS: i64 = 200;
const TIME_LIMIT_MS: i64 = 2000;
/// The start of a stall is the usual time of a request.
const USUAL_REQUEST_MS: i64 = 100;
const WORKERS: usize = 8;
/// The pauses double from 0.1 to 4 seconds, which gives 6 quick runs and then 15 in a minute. A new owner starts them again.
const QUICK_RUNS: usize = 6;
const RUNS_PER_MINUTE: usize = 15;

struct Handler {
    job: Delivery,
    process: usize,
    /// When it has its result.
    end_ms: i64,
    /// Its time without the stalls, and with their usual part.
    own_ms: i64,
    charged_ms: i64,
    owners: usize,
}

struct Run {
    seed: u64,
    random: Random,
    kind: TopicKind,
    members: Vec<Subscription>,
    running: Vec<Handler>,
    processes: Vec<SimProcess>,
    /// A process without workers, which owns the store at first.
    spare: SimProcess,
    sim: Sim,
    has_faults: bool,
    /// When each owner has started.
    owners: Vec<i64>,
    runs: BTreeMap<i64, VecDeque<i64>>,
    overdue: BTreeSet<i64>,
    unfinished: BTreeSet<i64>,
}

impl Run {
    fn new(seed: u64) -> Self {
        let (sim, mut random) = (Sim::new(), Random::new(seed));
        let spare = sim.start_with(limited(8 << 20));
        spare.store().topic("q", Queue).unwrap();
        let kind = *random.pick(&[Table, History, Queue]);
        spare.store().topic("out", kind).unwrap();
        let mut options = retries(2, *random.pick(&[0, 1000, 60_000]));
        let time_limit = Duration::from_millis(TIME_LIMIT_MS as u64);
        options.work.as_mut().unwrap().time_limit = Some(time_limit);
        let processes = vec![sim.start(), sim.start()];
        let join = |process: &SimProcess| worker(&process.store().named("q"), &options);
        Self {
            seed,
            random,
            kind,
            members: processes.iter().map(join).collect(),
            running: Vec::new(),
            processes,
            spare,
            owners: vec![sim.now().0],
            sim,
            has_faults: true,
            runs: BTreeMap::new(),
            overdue: BTreeSet::new(),
            unfinished: BTreeSet::new(),
        }
    }

    /// Makes a call whose first write or sync may stall.
    fn call<T>(&mut self, call: impl FnOnce(&Self) -> T) -> T {
        if self.has_faults && self.random.once_in(25) {
            let stall_ms = *self.random.pick(&[150, 1500, 7000, 70_000]);
            self.sim.gate.stall_next_change(&self.sim.clock, stall_ms);
        }
        let start_ms = self.sim.now().0;
        let outcome = call(self);
        self.sim.gate.stall_next_change(&self.sim.clock, 0);
        let usual_ms = (self.sim.now().0 - start_ms).min(USUAL_REQUEST_MS);
        for handler in &mut self.running {
            handler.charged_ms += usual_ms;
        }
        outcome
    }

    fn send_jobs(&mut self) {
        let key = format!("key-{}", self.random.below(12));
        let jobs = vec![Message::new(key, vec![0; 12_000]); self.random.below(8) + 1];
        match self.call(|run| run.spare.store().named("q").send_all(jobs, NOW)) {
            Ok(positions) => self
                .unfinished
                .extend(positions.iter().map(|at| at.offset.0)),
            Err(e) => assert_eq!(e.kind(), ErrorKind::LogFull, "{e}"),
        }
    }

    fn set_output_limit(&self, limit: Setting) {
        let store = self.spare.store();
        declare(store, "out", self.kind, |options| options.max_bytes = limit).unwrap();
    }

    fn operate(&mut self) {
        match self.random.below(60) {
            0 => {
                let limit = *self.random.pick(&[3, 4, 6, 8]) << 20;
                admin::set_limit(self.spare.store(), Some(limit)).unwrap();
                self.owners.push(self.sim.now().0);
            }
            1 => {
                self.spare.kill();
                self.spare = self.sim.start();
                self.owners.push(self.sim.now().0);
            }
            2 => {
                let bytes = topic_status(self.spare.store(), "out").bytes;
                self.set_output_limit(Setting::Limit((bytes / 4 * 3).max(64 << 10)));
            }
            3 if self.random.once_in(2) => self.set_output_limit(Setting::Unlimited),
            _ => {}
        }
    }

    fn start_job(&mut self) {
        let (process, start_ms) = (self.random.below(2), self.sim.now().0);
        let job = match self.call(|run| run.members[process].receive(NOW)) {
            Ok(job) => job,
            Err(e) => return assert_eq!(e.kind(), ErrorKind::TimedOut, "{e}"),
        };
        let (seed, now_ms) = (self.seed, self.sim.now().0);
        for other in self.running.iter().filter(|other| other.job.key == job.key) {
            let charged_ms = other.charged_ms;
            assert!(
                charged_ms >= TIME_LIMIT_MS,
                "seed {seed}: overlap after {charged_ms} ms"
            );
        }
        let is_recent = |time_ms: &i64| now_ms - time_ms < 60_000;
        let runs = self.runs.entry(job.offset.0).or_default();
        runs.retain(is_recent);
        runs.push_back(now_ms);
        let owners = self
            .owners
            .iter()
            .filter(|time_ms| is_recent(time_ms))
            .count();
        let most = RUNS_PER_MINUTE + QUICK_RUNS * (owners + 1);
        assert!(runs.len() <= most, "seed {seed}: runs at {runs:?}");
        let hangs = self.has_faults && self.random.once_in(15);
        self.running.push(Handler {
            job,
            process,
            end_ms: now_ms + self.random.between(0, if hangs { 5000 } else { 600 }),
            own_ms: 0,
            charged_ms: (now_ms - start_ms).min(USUAL_REQUEST_MS),
            owners: self.owners.len(),
        });
    }

    /// The handler stays in the list during its calls, so that they are charged to it.
    fn end_job(&mut self, index: usize) {
        let store = self.processes[self.running[index].process].store().clone();
        let (token, offset) = (
            self.running[index].job.token,
            self.running[index].job.offset,
        );
        let result = vec![Message::new(offset.to_string(), vec![1; 300])];
        let patience = Patience::NONE.for_job(token);
        let stored = self.call(|_| store.named("out").send_all(result, &patience));
        let answered = self.call(|_| match &stored {
            Ok(_) => store.ack(token, NOW),
            Err(e) => {
                assert_eq!(e.kind(), ErrorKind::LogFull, "{e}");
                store.nack(token, Nack::AwaitSpace(e.to_string()), NOW)
            }
        });
        let (seed, handler) = (self.seed, self.running.remove(index));
        if handler.charged_ms >= TIME_LIMIT_MS {
            self.overdue.insert(offset.0);
        }
        match answered {
            Ok(()) if stored.is_ok() => _ = self.unfinished.remove(&offset.0),
            Ok(()) => {
                let is_due = handler.own_ms >= TIME_LIMIT_MS && handler.owners == self.owners.len();
                assert!(!is_due, "seed {seed}: held for {} ms", handler.own_ms);
            }
            Err(e) => assert!(handler.charged_ms >= TIME_LIMIT_MS, "seed {seed}: {e}"),
        }
    }

    fn round(&mut self) {
        for _ in 0..2 * WORKERS {
            let now_ms = self.sim.now().0;
            let ended = self
                .running
                .iter()
                .position(|handler| handler.end_ms <= now_ms);
            match ended {
                Some(index) if self.random.once_in(2) => self.end_job(index),
                _ if self.running.len() < WORKERS => self.start_job(),
                _ => {}
            }
        }
        self.sim.clock.advance(ROUND_MS);
        for handler in &mut self.running {
            handler.own_ms += ROUND_MS;
            handler.charged_ms += ROUND_MS;
        }
    }

    fn tick(&self) {
        self.processes.iter().for_each(SimProcess::tick);
        self.spare.tick();
    }
}

fn run(seed: u64) {
    let mut run = Run::new(seed);
    for round in 0..ROUNDS {
        run.send_jobs();
        run.operate();
        run.round();
        if round % 5 == 0 {
            run.tick();
        }
    }
    run.has_faults = false;
    run.set_output_limit(Setting::Unlimited);
    let store = run.spare.store().clone();
    let has_finished = (0..200).any(|_| {
        (0..20).for_each(|_| run.round());
        run.tick();
        run.running.is_empty() && group_status(&store).lag == 0
    });
    assert!(
        has_finished,
        "seed {seed}: {:?}, {}",
        store.status(NOW),
        run.sim.describe_files()
    );
    assert!(run.unfinished.is_subset(&run.overdue), "seed {seed}");
    let dead = group_status(&store).dead as usize;
    assert!(
        dead <= run.overdue.len() && dead >= run.unfinished.len(),
        "seed {seed}: {dead}"
    );
}

#[test]
fn time_limits_and_free_retries_hold_through_stalls_and_new_limits() {
    Seeds::run(SEEDS, run).check();
}
