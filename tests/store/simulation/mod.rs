//! Three processes use a queue, a ring, a history and a table at random, through kills, changes of the owner, delayed requests,
//! timeouts, I/O errors, full disks, power cuts, truncations, resets, restores, changes of the limit, steps of the clock, and the [`situations`]. No
//! worker may be idle beside a due job. Lookups of [`keys`] must agree with sorted maps, and no wake-up of [`key_waits`] may be lost.
//! Two thirds of the runs also have [`timers`]. After the faults, the same processes must finish all work.
//!
//! `KLOG_SEED` is the first seed, and `KLOG_SEEDS` their number. `KLOG_SEED_PERCENT` runs a share of the usual number, and
//! `KLOG_SECONDS` runs seeds for that long instead. The test stops at the fifth failing seed, unless `KLOG_KEEP_GOING` is set.
//! The tests in [`space`], [`clocks`], [`stalls`] and [`suspects`] obey the same variables.

mod backlog;
mod calls;
mod clocks;
mod command;
mod copies;
mod faults;
mod idle_workers;
mod key_waits;
mod keys;
mod model;
mod operator;
mod situations;
mod snapshots;
mod space;
mod stalls;
mod suspects;
mod syncs;
mod timers;
mod turns;
mod unique;
mod world;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::ops::Range;
use std::panic::RefUnwindSafe;

use klog::store::Position;
use klog::unstable::admin;
use klog::unstable::io::Stopwatch;
use klog::{Access, BackupOptions, ErrorKind, Offset, SimFs, TopicPartition};

use crate::setup::*;
use crate::support::random::Random;
use calls::Call;
use model::{Ack, DELAY_MS, Finished, Job, JobId, Model, Partition};
use world::{PROCESSES, Shape, World};

const SEEDS: u64 = 60;
const STEPS: usize = 200;

thread_local! {
    static COUNTS: RefCell<BTreeMap<String, u64>> = RefCell::default();
}

fn count(what: &str) {
    COUNTS.with_borrow_mut(|counts| *counts.entry(what.to_owned()).or_default() += 1);
}

struct Run {
    seed: u64,
    world: World,
    random: Random,
    /// For the faults of the key index and of the clock.
    aside: Random,
    /// For the waits for keys.
    waits: Random,
    /// Whether a third of its calls are such waits, so that the faults fall inside those. Any run has some between its steps.
    calls_wait: bool,
    /// Whether a third of its calls are unique sends, for the same reason.
    calls_unique: bool,
    next_id: i64,
    backups: Vec<(String, Model)>,
    trace: Vec<String>,
}

impl Drop for Run {
    fn drop(&mut self) {
        if std::thread::panicking() {
            print_failure(self.seed, &self.world.shape, &self.trace);
        }
    }
}

impl Run {
    fn new(seed: u64, adjust: impl FnOnce(&mut Shape)) -> Self {
        let mut random = Random::new(seed);
        let mut shape = Shape::draw(&mut random);
        let mut aside = Random::new(!seed);
        shape.index_tail_bytes = *aside.pick(&[300, 300, 5000, 50_000, 2 << 20]);
        adjust(&mut shape);
        Self {
            seed,
            world: World::new(&shape),
            random,
            aside,
            waits: Random::new(seed.rotate_left(32)),
            calls_wait: false,
            calls_unique: false,
            next_id: 0,
            backups: Vec::new(),
            trace: Vec::new(),
        }
    }

    fn note(&mut self, what: &str, at: usize) {
        count(what);
        self.trace.push(format!("{at}: {what}"));
    }

    /// Notes that a call has met a fault.
    fn note_fault(&mut self, fault: &str, call: &Call, at: usize) {
        self.note(&format!("{fault} in {}", call.name()), at);
        self.count_if_unique(fault, call);
    }

    fn draw(&mut self, at: usize) -> Call {
        let call = if self.calls_wait && self.waits.once_in(3) {
            // As for the other calls, the process starts before any fault does.
            self.world.process(at);
            Call::Wait(self.draw_wait())
        } else if self.calls_unique && self.random.once_in(3) {
            self.draw_unique(at)
        } else {
            Call::draw(&mut self.world, at, &mut self.random, &mut self.next_id)
        };
        self.trace
            .push(format!("{at}: {:.200}", format!("{call:?}")));
        call
    }

    fn complete(&mut self, call: &Call, at: usize) {
        let jobs = call.run(&mut self.world, at).unwrap();
        let is_idle = jobs.is_empty() && matches!(call, Call::Take(_));
        self.world.start(at, jobs);
        if is_idle {
            self.world.check_progress(at);
        }
        if matches!(call, Call::Tick) {
            self.world.tick();
        }
    }

    /// Makes a call. Returns the disk after each of its operations, and the model for a power cut there.
    fn record(&mut self, at: usize) -> (Call, Vec<SimFs>, Model) {
        let call = self.draw(at);
        self.record_call(call, at)
    }

    fn record_call(&mut self, call: Call, at: usize) -> (Call, Vec<SimFs>, Model) {
        let mut model = call.interrupted(&self.world.model);
        model.cut_power();
        self.world.sim.fs.record_moments();
        self.complete(&call, at);
        (call, self.world.sim.fs.take_moments(), model)
    }

    fn after_power_cut(&mut self, disk: &SimFs, model: Model) -> World {
        self.world.restarted(
            self.world
                .sim
                .with_disk(disk.after_power_cut(self.random.u64())),
            model,
        )
    }

    fn cut_power_now(&mut self) -> World {
        let mut model = self.world.model.clone();
        model.cut_power();
        self.after_power_cut(&self.world.sim.fs.clone(), model)
    }

    fn truncate(&mut self) {
        let world = &mut self.world;
        world.kill_all();
        let (manager, number) = (
            world.sim.manager(Access::Own, &[]),
            self.random.below(world.shape.partitions as usize) as i32,
        );
        let log = manager.log(&TopicPartition::new("q", number)).unwrap();
        manager
            .truncate_as_replica(
                &log,
                (log.end_offset() + -self.random.between(1, 9)).max(log.start_offset()),
            )
            .unwrap();
        manager.close().unwrap();
        // A target inside a batch is the log end offset only until the next load.
        let end = world
            .sim
            .manager(Access::ReadOnly, &[])
            .log(log.partition())
            .unwrap()
            .end_offset();
        world.model.truncate("q", number, end.0);
    }

    /// Discards the dead jobs, and moves the workers of the first partition while they run.
    fn reset(&mut self, at: usize) {
        let (store, world) = (self.world.store(at), &mut self.world);
        world.tick();
        world.audit(false);
        let dead = topic_status(&store, "q").groups[1].dead;
        store.delete_topic("q.dead.w", NOW).unwrap();
        let model = &mut world.model;
        model.discard(dead);
        let target = self.random.between(
            model.needed_from(0, true),
            model.partitions[&("q", 0)].records.len() as i64 + 1,
        );
        let queue = store.named("q");
        let below = Position {
            partition: 0,
            offset: Offset(target),
        };
        let is_skip = self.random.once_in(2);
        if is_skip {
            admin::skip(&queue, "w", vec![below]).unwrap();
        } else {
            admin::reset(&queue, "w", vec![(0, Some(Offset(target)))]).unwrap();
        }
        let requeued = model.requeued_below(target, is_skip);
        let is_affected =
            |id: &JobId| id.0 == 0 && (id.1 < target || !is_skip) || requeued.contains_key(id);
        let mut kept = model
            .jobs
            .iter()
            .filter(|(id, _)| id.0 == 0 && !is_affected(id));
        if kept.any(|(_, job)| job.attempts > 0) {
            count("skip before jobs that have run");
        }
        for process in world.processes.iter_mut().flatten() {
            for (ack, job) in process.unanswered.extract_if(
                ..,
                |(ack, _)| matches!(ack, Ack::Job(id) if is_affected(id)),
            ) {
                let is_void = matches!(ack, Ack::Job((0, offset)) if offset >= target);
                assert_eq!(
                    process
                        .sim
                        .store()
                        .ack(job.token, NOW)
                        .err()
                        .map(|e| e.kind()),
                    is_void.then_some(ErrorKind::NotHeld)
                );
            }
        }
        let Partition {
            removed,
            purged_below,
            ..
        } = &model.partitions[&("q", 0)];
        for (id, job) in model.jobs.iter_mut().filter(|(id, _)| is_affected(id)) {
            if let Some(finished) = requeued.get(id) {
                (job.finished, job.holder, job.is_vague) = (*finished, None, true);
                continue;
            }
            *job = Job {
                id: job.id,
                key: job.key,
                deaths: job.deaths,
                finished: if id.1 < target.max(*purged_below) || removed.contains(&id.1) {
                    Finished::Yes
                } else {
                    Finished::No
                },
                ..Job::default()
            };
        }
    }

    fn operate(&mut self, at: usize) {
        let what = *self.random.pick(&[
            "close",
            "close",
            "close",
            "kill",
            "kill",
            "power cut",
            "year",
            "requeue",
            "requeue",
            "limit",
            "truncate",
            "reset",
            "backup",
            "restore",
            "long wait",
            "outage",
            "hot key",
            "deployment",
            "purge",
            "max age",
            "shared sync",
            "power cut after a kill",
            "one job",
            "one job",
            "pause",
            "rename",
        ]);
        self.note(what, at);
        let (store, world) = (self.world.store(at), &mut self.world);
        if what == "reset" {
            // A late request of this process arrives first, and may store dead letters.
            store.status(NOW).unwrap();
            world.find_letters();
        }
        match what {
            "close" | "kill" => world.end_process(at, what == "close"),
            "power cut" => self.world = self.cut_power_now(),
            "year" => {
                world.sim.clock.advance(YEAR_MS);
                world.tick();
                world.audit(false);
            }
            "requeue" => world.requeue(at),
            "limit" => {
                if self.random.once_in(2) {
                    self.give_up_limit(at);
                }
                let limit = *self.random.pick(&[None, Some(1_500_000), Some(2_000_000)]);
                self.world.set_limit(at, limit);
            }
            "one job" => self.change_one_job(at),
            "pause" => self.pause(at),
            "rename" => self.rename(at),
            "truncate" => self.truncate(),
            "reset" => self.reset(at),
            "long wait" => self.pass_waiting_jobs(at),
            "outage" => self.outage(at),
            "hot key" => self.hot_key(at),
            "shared sync" => self.share_sync(at),
            "power cut after a kill" => self.cut_power_after_kill(at),
            "deployment" => self.deployment(at),
            "purge" | "max age" => self.lose_oldest_jobs(at, what == "max age"),
            "backup" => {
                world.tick();
                let dir = format!("/backup-{}", self.trace.len());
                store
                    .backup(&dir, BackupOptions::default(), &soon())
                    .unwrap();
                self.backups.push((dir, world.model.clone()));
            }
            _ => {
                if let Some((dir, model)) = self.backups.pop() {
                    self.world = world.restarted(
                        Sim::on(world.sim.fs.after_kill(), &dir, world.sim.now()),
                        model,
                    );
                }
            }
        }
    }

    fn step(&mut self) {
        let at = self.random.below(PROCESSES);
        if self.world.sim.machine.delayed() > 0 {
            // A request for work may arrive during this step, and its reply is lost.
            self.world.model.blur();
            if self.random.once_in(4) {
                self.deliver(at);
            }
        }
        if self.world.model.timers.is_some() {
            match self.random.below(200) {
                0..16 => self.use_timers(at),
                16..19 => self.interrupt_firing(at),
                19 => self.fill_with_timers(at),
                _ => {}
            }
        }
        if self.aside.once_in(25) {
            self.damage_index(at);
        }
        if self.aside.once_in(100) {
            self.set_clock_back_and_return(at);
        }
        match self.random.below(100) {
            0..7 | 29..33 => self.operate(at),
            7..12 => self.kill_inside(at),
            12 | 22..24 => self.fail_inside(at),
            24..29 => self.delay_inside(at),
            13..15 => {
                let (call, moments, model) = self.record(at);
                if !moments.is_empty() {
                    self.note_fault("power cut", &call, at);
                    let moment = self.random.pick(&moments);
                    self.world = self.after_power_cut(moment, model);
                }
            }
            15..22 => self.world.sim.clock.advance(DELAY_MS / 2),
            _ => {
                let call = self.draw(at);
                self.complete(&call, at);
            }
        }
        self.world.check_waits();
        self.add_wait();
    }
}

fn setting(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|value| value.parse().unwrap())
}

/// The seeds that a test has run.
struct Seeds {
    ran: Range<u64>,
    failed: Vec<u64>,
}

impl Seeds {
    /// Runs the seeds that the environment selects, or the first `default_count`. A seed fails by a panic.
    fn run(default_count: u64, test: impl Fn(u64) + RefUnwindSafe) -> Self {
        let (first, seconds) = (setting("KLOG_SEED").unwrap_or(0), setting("KLOG_SECONDS"));
        let percent = setting("KLOG_SEED_PERCENT").unwrap_or(100);
        let default_count = (default_count * percent).div_ceil(100);
        let count_max =
            setting("KLOG_SEEDS").unwrap_or(seconds.map_or(default_count, |_| u32::MAX.into()));
        let failures_max = std::env::var_os("KLOG_KEEP_GOING").map_or(5, |_| usize::MAX);
        let (watch, mut ran) = (Stopwatch::start(), first..first);
        let failed = (first..first + count_max)
            .take_while(|_| seconds.is_none_or(|limit| watch.elapsed_ns() / 1_000_000_000 < limit))
            .filter(|seed| {
                ran.end += 1;
                std::panic::catch_unwind(|| test(*seed)).is_err()
            })
            .take(failures_max)
            .collect();
        Self { ran, failed }
    }

    /// Runs and checks the seeds. A run of at least `default_count` must also have counted each of `cases`. The rarest take about ten
    /// seeds each, so further seeds run until all have occurred.
    fn cover(
        default_count: u64,
        cases: impl IntoIterator<Item = String>,
        test: impl Fn(u64) + RefUnwindSafe,
    ) {
        let seeds = Self::run(default_count, &test);
        seeds.check();
        if seeds.count() >= default_count {
            let mut spare_seeds = seeds.ran.end..seeds.ran.end + 100;
            for case in cases {
                while !COUNTS.with_borrow(|counts| counts.contains_key(&case)) {
                    test(spare_seeds.next().unwrap_or_else(|| panic!("no {case}")));
                }
            }
        }
        println!("{:?}", COUNTS.take());
    }

    fn count(&self) -> u64 {
        self.ran.end - self.ran.start
    }

    fn check(&self) {
        println!("ran {} seeds from {}", self.count(), self.ran.start);
        assert!(self.failed.is_empty(), "the seeds {:?} fail", self.failed);
    }
}

/// Prints the last steps of a failed seed, and how to repeat it.
fn print_failure(seed: u64, shape: &impl Debug, trace: &[String]) {
    let steps = setting("KLOG_TRACE").unwrap_or(8) as usize;
    let last = trace[trace.len().saturating_sub(steps)..].join("\n");
    println!("{last}\nKLOG_SEED={seed} KLOG_SEEDS=1 repeats this, with {shape:?}");
}

#[test]
fn every_rule_of_the_store_holds() {
    let run_seed = |seed| {
        let mut run = Run::new(seed, |_| ());
        (0..STEPS).for_each(|_| run.step());
        run.world.audit(false);
        run.world.end_waits();
        run.world.finish();
        run.world.empty_and_send_again();
    };
    let faults = ["kill of the owner", "kill of the caller", "power cut"]
        .iter()
        .flat_map(|fault| {
            ["send", "transfer", "take", "exchange"].map(|call| format!("{fault} in {call}"))
        });
    let others = [
        "refusal",
        "snapshot",
        "idle worker",
        "outage that fills the store",
        "listed dead job without a letter",
        "hot key",
        "deployment",
        "purge",
        "skip before jobs that have run",
        "expiry",
        "job that sends a job",
        "absorbed send",
        "absorbed send of a transaction",
        "stored unique send",
        "record removed from the queue",
        "power cut in a long wait",
        "power cut in a shared sync",
        "power cut after a recovery that skipped syncs",
        "error",
        "error with unknown outcome",
        "timeout in send",
        "timeout in transfer",
        "timeout in receive",
        "timeout in set_limit",
        "late request",
        "broken connection in send",
        "failed syncs in a takeover",
        "full disk in a takeover",
        "recovery without a restart",
        "lost records that a member has received",
        "takeover in the change of a timer",
        "power cut in the change of a timer",
        "takeover in a firing",
        "power cut in a firing",
        "store full of timers",
        "retry of one job",
        "discard of one job",
        "pause",
        "rename and back",
        "damaged key index",
        "wait that a record has ended",
        "wait through a takeover",
        "cancelled wait",
        "wrong clock",
        "restart with a wrong clock",
        "comparison of the command with the owner",
        "comparison of the command with the next owner",
    ];
    Seeds::cover(SEEDS, faults.chain(others.map(String::from)), run_seed);
}

#[test]
fn with_the_defaults_a_power_cut_at_every_operation_loses_nothing() {
    let mut run = Run::new(1, |shape| {
        *shape = Shape {
            partitions: 2,
            keys: 4,
            record_bytes: 3000,
            limit: None,
            has_own_limits: false,
            has_deferring: false,
            has_timers: true,
            codec: "producer",
            index_tail_bytes: 2 << 20,
        }
    });
    let mut cuts = BTreeMap::<_, usize>::new();
    // Until each of the seven kinds of calls was cut.
    while run.trace.len() < 70 || cuts.values().filter(|count| **count > 0).count() < 7 {
        assert!(run.trace.len() < 300, "{cuts:?}");
        let (call, moments, model) = run.record(0);
        *cuts.entry(call.name()).or_default() += moments.len();
        for moment in moments {
            run.after_power_cut(&moment, model.clone()).finish();
        }
        run.cut_power_now().finish();
    }
    println!("{cuts:?}");
}
