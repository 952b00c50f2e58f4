//! The wall clock steps both ways, also while no process runs. Delays of sends, delays of jobs and intervals must obey the same rules:
//!
//! - None ends early by a clock whose error is what it was at the start, or a little less. Under any other clock, it ends only once
//!   some earlier reading is a whole length ago.
//! - Each ends once the clock passes its due time, and once its length has elapsed in one owner.
//! - Restarts do not delay one for which the clock is suspect: it ends one length after an owner first saw that clock.

use std::collections::BTreeMap;
use std::time::Duration;

use klog::TopicKind::{History, Queue};
use klog::store::{Message, Nack, SimProcess, Start, Subscription, When};
use klog::{Clock, Offset};

use super::calls::Call;
use super::world::PROCESSES;
use super::{Run, Seeds, print_failure};
use crate::setup::*;
use crate::support::random::Random;

const MINUTE_MS: i64 = 60_000;
const HOUR_MS: i64 = 60 * MINUTE_MS;
const DAY_MS: i64 = 24 * HOUR_MS;
/// The store rounds the start of a delay up to a second.
const SLACK_MS: i64 = 1002;
const SUSPECT_MS: i64 = 3 * HOUR_MS;
const ERRORS_MS: [i64; 9] = [
    0,
    0,
    0,
    -2 * MINUTE_MS,
    -HOUR_MS,
    HOUR_MS,
    -30 * DAY_MS,
    -YEAR_MS,
    YEAR_MS,
];
const LENGTHS_MS: [i64; 4] = [MINUTE_MS, 20 * MINUTE_MS, 5 * HOUR_MS, 7 * DAY_MS];

impl Run {
    /// While the clock is behind and after it has returned, the model's checks of timers and delays must find nothing early or late.
    pub(super) fn set_clock_back_and_return(&mut self, at: usize) {
        self.world.tick();
        // A full store fires late, and so with the timestamps of the wrong clock.
        if self.world.may_be_full(1000) {
            return;
        }
        self.note("wrong clock", at);
        self.world.check_timers();
        for error_ms in [*self.aside.pick(&[-HOUR_MS, -DAY_MS, -YEAR_MS]), 0] {
            let is_restart = self.aside.once_in(2);
            if is_restart {
                self.note("restart with a wrong clock", at);
                let is_clean = self.aside.once_in(2);
                (0..PROCESSES).for_each(|process| self.world.end_process(process, is_clean));
            }
            self.world.sim.clock.set_error(error_ms);
            self.world.tick();
            if error_ms != 0 {
                let jobs = self.world.take(at, 2).unwrap();
                self.world.start(at, jobs);
            }
        }
        self.world.check_timers_progress(false);
        self.complete(&Call::Take(20), at);
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
    Send,
    Job,
    Interval,
}

/// A reading of the wall clock, and the true time of that reading.
#[derive(Clone, Copy, Debug)]
struct Moment {
    wall_ms: i64,
    true_ms: i64,
}

impl Moment {
    fn error_ms(self) -> i64 {
        self.wall_ms - self.true_ms
    }
}

#[derive(Debug)]
struct Wait {
    kind: Kind,
    length_ms: i64,
    /// For an interval, its latest firing.
    start: Moment,
    /// The lowest reading since then.
    lowest_wall_ms: i64,
    /// Whether an interval has fired, so that its next time may be less than a length away.
    has_fired: bool,
}

struct Machine {
    sim: Sim,
    process: SimProcess,
    jobs: Subscription,
    started_ms: i64,
    /// When an owner first saw the present error of the clock, plus the delay by small steps back.
    steady_since_ms: i64,
    /// The highest error since the last large step. A small step back delays a provisional time as it does a due time.
    highest_error_ms: i64,
    sends_read: i64,
    waits: BTreeMap<String, Wait>,
    seed: u64,
    trace: Vec<String>,
}

impl Drop for Machine {
    fn drop(&mut self) {
        if std::thread::panicking() {
            print_failure(self.seed, &self.waits, &self.trace);
        }
    }
}

fn start(sim: &Sim) -> (SimProcess, Subscription) {
    let process = sim.start();
    process.store().topic("sends", History).unwrap();
    let queue = process.store().topic("q", Queue).unwrap();
    (process, worker(&queue, &retries(1, 0)))
}

impl Machine {
    fn new(seed: u64) -> Self {
        let sim = Sim::new();
        let (process, jobs) = start(&sim);
        Self {
            process,
            jobs,
            started_ms: sim.now().0,
            steady_since_ms: sim.now().0,
            highest_error_ms: 0,
            sends_read: 0,
            waits: BTreeMap::new(),
            seed,
            trace: Vec::new(),
            sim,
        }
    }

    fn now(&self) -> Moment {
        Moment {
            wall_ms: self.sim.clock.now().0,
            true_ms: self.sim.now().0,
        }
    }

    fn begin(&mut self, kind: Kind, length_ms: i64) {
        let (store, name) = (self.process.store(), self.trace.len().to_string());
        let (record, length) = (
            Message::unkeyed(name.clone()),
            Duration::from_millis(length_ms as u64),
        );
        if kind == Kind::Job {
            store.named("q").send_all(vec![record], NOW).unwrap();
            let job = self.jobs.receive(NOW).unwrap();
            store.nack(job.token, Nack::Postpone(length), NOW).unwrap();
        } else {
            let when = if kind == Kind::Send {
                When::After(length)
            } else {
                When::Every(length)
            };
            store
                .named("sends")
                .send_later(record, when, Some(&name), NOW)
                .unwrap();
        }
        let start = self.now();
        let wait = Wait {
            kind,
            length_ms,
            start,
            lowest_wall_ms: start.wall_ms,
            has_fired: false,
        };
        self.waits.insert(name, wait);
    }

    fn restart(&mut self, is_clean: bool, downtime_ms: i64, error_ms: i64) {
        if is_clean {
            self.process.store().close().unwrap();
        } else {
            self.process.kill();
        }
        self.sim.clock.advance(downtime_ms);
        self.set_error(error_ms);
        (self.process, self.jobs) = start(&self.sim);
        self.started_ms = self.sim.now().0;
    }

    /// The group has no member for a while, in which the owner does not have it in memory.
    fn rejoin(&mut self, absence_ms: i64, error_ms: i64) {
        let queue = self.process.store().named("q");
        self.jobs = reader(&queue, |_| ());
        self.sim.clock.advance(absence_ms);
        self.set_error(error_ms);
        self.jobs = worker(&queue, &retries(1, 0));
    }

    fn set_error(&mut self, error_ms: i64) {
        if error_ms != self.sim.clock.error_ms() {
            self.sim.clock.set_error(error_ms);
            if !(0..=SUSPECT_MS).contains(&(self.highest_error_ms - error_ms)) {
                self.highest_error_ms = error_ms;
            }
            self.steady_since_ms = self.sim.now().0 + self.highest_error_ms - error_ms;
        }
    }

    /// The names of the waits that end now.
    fn collect(&mut self) -> Vec<String> {
        self.process.tick();
        let store = self.process.store();
        let start = Start::Offset(Offset(self.sends_read));
        let sends = drain(&reader(&store.named("sends"), |options| {
            options.start = start;
        }));
        self.sends_read += sends.len() as i64;
        let jobs = drain(&self.jobs);
        for job in &jobs {
            store.ack(job.token, NOW).unwrap();
        }
        self.process.tick();
        sends
            .iter()
            .chain(&jobs)
            .map(|one| text(one).to_owned())
            .collect()
    }

    fn check(&mut self) {
        let now = self.now();
        for name in self.collect() {
            let wait = self.waits.remove(&name).unwrap();
            assert!(wait.may_end(now), "{name} ends early at {now:?}: {wait:?}");
            if wait.kind == Kind::Interval {
                let next = Wait {
                    start: now,
                    lowest_wall_ms: now.wall_ms,
                    has_fired: true,
                    ..wait
                };
                self.waits.insert(name, next);
            }
        }
        for (name, wait) in &mut self.waits {
            wait.lowest_wall_ms = wait.lowest_wall_ms.min(now.wall_ms);
            assert!(
                !wait.must_end(now, self.started_ms, self.steady_since_ms),
                "{name} is late at {now:?}: {wait:?}"
            );
        }
    }
}

impl Wait {
    fn may_end(&self, now: Moment) -> bool {
        if self.has_fired {
            // Its times are on a grid, so the next one can follow a late firing at once.
            return now.true_ms > self.start.true_ms || now.wall_ms > self.lowest_wall_ms;
        }
        let has_elapsed = now.true_ms >= self.start.true_ms + self.length_ms;
        let is_later_clock = !(self.start.error_ms() - 2 * HOUR_MS..=self.start.error_ms())
            .contains(&now.error_ms())
            && now.wall_ms >= self.lowest_wall_ms + self.length_ms;
        has_elapsed || is_later_clock
    }

    fn must_end(&self, now: Moment, owner_since_ms: i64, steady_since_ms: i64) -> bool {
        let has_passed_since = |since_ms: i64| {
            now.true_ms >= since_ms.max(self.start.true_ms) + self.length_ms + SLACK_MS
        };
        let is_suspect = self.start.wall_ms > now.wall_ms + SUSPECT_MS;
        now.wall_ms >= self.start.wall_ms + self.length_ms + SLACK_MS && !self.has_fired
            || has_passed_since(owner_since_ms)
            || has_passed_since(steady_since_ms)
                && (is_suspect || now.error_ms() >= self.start.error_ms())
    }
}

#[test]
fn no_step_of_the_clock_makes_a_wait_end_early_or_stall() {
    Seeds::run(150, |seed| {
        let (mut random, mut machine) = (Random::new(seed), Machine::new(seed));
        for _ in 0..50 {
            let length_ms = *random.pick(&LENGTHS_MS);
            let error_ms = *random.pick(&ERRORS_MS);
            let span_ms = random.between(1, length_ms);
            let step = random.below(11);
            machine.trace.push(format!(
                "step {step} at {:?}: {length_ms} {error_ms} {span_ms}",
                machine.now()
            ));
            match step {
                0 => machine.begin(
                    *random.pick(&[Kind::Send, Kind::Job, Kind::Interval]),
                    length_ms,
                ),
                1 => machine.begin(Kind::Send, length_ms),
                2 => machine.begin(Kind::Job, length_ms),
                3 | 4 => machine.set_error(error_ms),
                5 => machine.restart(random.once_in(2), span_ms / 2, error_ms),
                6 => machine.restart(random.once_in(2), span_ms / 2, machine.sim.clock.error_ms()),
                7 => machine.rejoin(span_ms, error_ms),
                _ => machine.sim.clock.advance(span_ms),
            }
            machine.check();
        }
    })
    .check();
}
