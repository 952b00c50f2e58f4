//! A full store can always be emptied. Each seed has three phases:
//!
//! 1. Random calls fill a queue, a table and the timers, and continue for a while in the full store.
//! 2. The user finishes all jobs, and removes all timers and keys, without a restart or more space.
//! 3. The store must take nine tenths as much as a new one.
//!
//! Only a call that adds data may be refused. Each other excuse has a comment that starts with "Exception", and is listed in the manual.

mod application;
mod calls;
mod machine;
mod pipelines;
mod shape;

use std::collections::{BTreeMap, BTreeSet};

use klog::TopicKind::{Queue, Table};
use klog::store::{Delivery, Message, Setting, SubscribeOptions, Subscription, Topic};

use super::world::unless_empty;
use super::{Seeds, print_failure};
use crate::setup::*;
use crate::support::random::Random;
use machine::{Machine, WAIT_SECONDS};
use shape::{Bound, Data, Reading, Shape};

const SEEDS: u64 = 28;
/// The delay of a timer, a retry and a postponement.
const DELAY_MS: i64 = 3_600_000;
const ATTEMPTS: u32 = 3;
/// The fill ends after this many refusals. A late group arrives after half of them.
const REFUSALS: usize = 60;
/// From this step on, every other call adds much data. A store whose workers keep up thus gets full too.
const FLOOD_STEP: usize = 300;
const STEPS_MAX: usize = 1500;
/// The size of the records that measure a store's capacity.
const REFILL_BYTES: usize = 12_000;
/// The key of the table that the results of jobs replace.
const RESULT_KEY: &str = "result";

/// The number with which a value starts. It is also the key of a row, and the id of a timer.
type Name = u64;

struct Group {
    name: &'static str,
    reading: Reading,
    member: Option<Subscription>,
    /// The jobs that it must still get, including those of pending timers.
    unfinished: BTreeSet<Name>,
    /// The last name before its latest rewind. The jobs up to that one may run again.
    rewound_up_to: Name,
}

/// One store, and what it must contain.
struct Trial {
    seed: u64,
    shape: Shape,
    random: Random,
    machine: Machine,
    groups: Vec<Group>,
    /// The due time of each timer that may be pending.
    timers: BTreeMap<Name, i64>,
    /// The length of each value in the table.
    rows: BTreeMap<Name, usize>,
    last_name: Name,
    accepted_bytes: u64,
    refusals: usize,
    trace: Vec<String>,
}

impl Drop for Trial {
    fn drop(&mut self) {
        if std::thread::panicking() {
            println!("{}", self.machine.sim.describe_files());
            print_failure(self.seed, &self.shape, &self.trace);
        }
    }
}

impl Trial {
    /// A new store with its topics. The same seed gives the same shape.
    fn new(seed: u64) -> Self {
        let mut random = Random::new(seed);
        let shape = Shape::draw(Bound::of(seed), &mut random);
        let groups = ["a", "b"]
            .into_iter()
            .zip(&shape.groups)
            .map(|(name, reading)| Group {
                name,
                reading: *reading,
                member: None,
                unfinished: BTreeSet::new(),
                rewound_up_to: 0,
            });
        let trial = Self {
            seed,
            random,
            machine: Machine::new(
                shape.bound,
                shape.bytes,
                shape.has_second_process,
                shape.neighbour,
            ),
            groups: groups.collect(),
            shape,
            timers: BTreeMap::new(),
            rows: BTreeMap::new(),
            last_name: 0,
            accepted_bytes: 0,
            refusals: 0,
            trace: Vec::new(),
        };
        trial.declare_topics();
        trial
            .table()
            .send_all(vec![Message::new(RESULT_KEY, "0")], NOW)
            .unwrap();
        trial
    }

    fn declare_topics(&self) {
        let shape = &self.shape;
        for (name, kind, partitions) in [
            ("q", Queue, shape.queue_partitions),
            ("t", Table, shape.table_partitions),
        ] {
            self.machine.must("declare a topic", || {
                declare(self.machine.store(), name, kind, |options| {
                    options.partitions = Some(partitions);
                    if shape.bound == Bound::TopicLimits {
                        options.max_bytes = Setting::Limit(shape.bytes / 2);
                    }
                    // Exception: a tombstone keeps its space for this long.
                    if kind == Table {
                        options.config = vec![("delete.retention.ms".into(), "0".into())];
                    }
                })
            });
        }
    }

    fn queue(&self) -> Topic {
        self.machine.store().named("q")
    }

    fn table(&self) -> Topic {
        self.machine.store().named("t")
    }

    fn subscribe(&mut self, at: usize) {
        let group = &self.groups[at];
        let options = match group.reading {
            Reading::Workers => retries(ATTEMPTS, DELAY_MS as u64),
            Reading::InOrder => SubscribeOptions::default(),
        };
        let subscribe = || self.queue().subscribe_with(Some(group.name), &options, NOW);
        self.groups[at].member = Some(self.machine.must("subscribe", subscribe));
    }

    fn subscribe_all(&mut self) {
        (0..self.groups.len()).for_each(|at| self.subscribe(at));
    }

    fn fill(&mut self) {
        if !self.shape.has_late_group {
            self.subscribe_all();
        }
        for step in 0..STEPS_MAX {
            let neighbour = self.shape.neighbour;
            if neighbour.is_some_and(|other| self.accepted_bytes >= other.arrives_after_bytes) {
                self.machine.admit_neighbour();
            }
            if self.groups[0].member.is_none() && self.refusals >= REFUSALS / 2 {
                self.trace.push("the first group arrives".to_owned());
                self.subscribe_all();
            }
            if self.refusals >= REFUSALS {
                return;
            }
            let call = if step >= FLOOD_STEP && step % 2 == 0 {
                self.shape.calls[0].0
            } else {
                self.shape.draw_call(&mut self.random)
            };
            self.call(call);
        }
        panic!("the store is not full after {STEPS_MAX} steps");
    }

    /// Removes the timers, the jobs and the rows, starting with any of them.
    fn empty(&mut self) {
        let mut order = [Data::Timer, Data::Job, Data::Row];
        order.rotate_left(self.random.below(3));
        if self.groups.len() > 1 && self.random.once_in(4) {
            self.delete_last_group();
        }
        for data in order {
            self.trace.push(format!("remove each {data:?}"));
            match data {
                Data::Timer => self.remove_timers(),
                Data::Job => self.finish_jobs(),
                Data::Row => self.remove_rows(),
            }
        }
        self.trace.push("finish the jobs of the timers".to_owned());
        self.finish_jobs();
        assert!(
            !self.has_pending_timer(),
            "a timer does not fire into the empty queue"
        );
        for group in &self.groups {
            assert_eq!(
                group.unfinished.first(),
                None,
                "group {} has lost a job",
                group.name
            );
        }
    }

    fn delete_last_group(&mut self) {
        self.trace.push("delete a group".to_owned());
        let Group {
            name,
            reading,
            member,
            ..
        } = self.groups.pop().unwrap();
        drop(member);
        let (machine, queue) = (&self.machine, self.queue());
        if reading == Reading::Workers {
            let letters = queue.dead_letters(name);
            machine.must("delete the dead letters", || {
                machine.store().delete_topic(letters.name(), NOW)
            });
        }
        machine.must("delete a group", || queue.delete_group(name, NOW));
    }

    fn remove_timers(&mut self) {
        if self.random.once_in(2) {
            self.fire_timers();
        } else {
            while !self.timers.is_empty() {
                self.cancel_timer();
            }
        }
    }

    fn remove_rows(&mut self) {
        let count = *self
            .random
            .pick(&[1, 20, 200])
            .max(&(self.rows.len() / 100));
        while !self.rows.is_empty() {
            self.delete_keys(count);
        }
        // A key that the test has forgotten would look like space that the store does not free.
        let mut present = BTreeSet::new();
        for row in read(&self.table()) {
            match row.message.value {
                Some(_) => present.insert(row.message.key),
                None => present.remove(&row.message.key),
            };
        }
        assert_eq!(
            present,
            [Some(RESULT_KEY.into())].into(),
            "the keys that are left"
        );
    }

    /// Finishes all jobs in the queue. Time passes only when a group has nothing else to do, so that it ends the delays late.
    fn finish_jobs(&mut self) {
        for at in 0..self.groups.len() {
            self.set_paused(at, false);
            // Exception: a group works on only as many jobs as it can keep track of. So a requeue or a delay may hold up the others.
            while self.finish_ready_jobs(at) {}
        }
        // The last group has freed space, for which timers may have waited.
        self.machine.pass(1000);
        if (0..self.groups.len()).any(|at| self.open_jobs(at).is_some()) {
            self.finish_jobs();
        }
    }

    /// Describes what a group has left to do, if anything.
    fn open_jobs(&self, at: usize) -> Option<String> {
        let status = topic_status(self.machine.store(), "q").groups.remove(at);
        let open = status.waiting + status.running + status.delayed + status.dead;
        (open > 0).then(|| format!("{status:?}"))
    }

    /// Puts the dead jobs back, and finishes what the group can receive. Returns false if it has no job left.
    fn finish_ready_jobs(&mut self, at: usize) -> bool {
        if self.groups[at].reading == Reading::Workers {
            self.requeue(at);
        }
        let max = 20.max(self.groups[at].unfinished.len() / 50);
        let mut jobs = self.receive(at, max);
        if jobs.is_empty() {
            self.machine.pass(DELAY_MS + 1000);
            let (group, queue) = (&self.groups[at], self.queue());
            jobs = self.machine.wait_for("get the unfinished jobs", || {
                // A job whose process has died in its last attempt may have become dead since.
                if group.reading == Reading::Workers {
                    queue.requeue(group.name, NOW).map_err(|e| e.to_string())?;
                }
                let received = group.member.as_ref().unwrap().receive_many(max, NOW);
                let jobs = unless_empty(received).map_err(|e| e.to_string())?;
                let open = jobs.is_empty().then(|| self.open_jobs(at)).flatten();
                open.map_or(Ok(jobs), Err)
            });
        }
        let has_jobs = !jobs.is_empty();
        while let Some((first, others)) = jobs.split_first() {
            self.finish_with_result(at, first);
            self.ack(at, others);
            jobs = self.receive(at, max);
        }
        has_jobs
    }

    /// Finishes a job in a transaction that replaces a small value. That frees at least what it adds.
    fn finish_with_result(&mut self, at: usize, job: &Delivery) {
        let commit = || {
            self.machine.store().update(NOW, |tx| {
                tx.send_all(&self.table(), vec![Message::new(RESULT_KEY, "1")])?;
                tx.ack(job.token)
            })
        };
        // Exception: earlier handlers may have exhausted their share, and a record is freed only by its last group.
        if !self.shape.has_outputs() || at == self.groups.len() - 1 {
            self.machine
                .must("finish a job with a small result", commit);
        } else if !self.machine.may_refuse("store a result", commit) {
            return self.ack(at, std::slice::from_ref(job));
        }
        self.note_finished(at, job.value.as_deref());
    }

    /// Fills a store that is empty, and returns how many records it has taken.
    fn measure_capacity(&mut self) -> usize {
        self.trace.push("measure the capacity".to_owned());
        let timer = [self.new_item(Data::Timer, 100)];
        self.machine.must("set a timer in the empty store", || {
            self.send(Data::Timer, &timer, NOW)
        });
        self.expect(Data::Timer, &timer);
        self.cancel_timer();
        let data = self.shape.refill;
        let (mut count, mut refusals) = (0, 0);
        while refusals <= WAIT_SECONDS {
            let items = [self.new_item(data, REFILL_BYTES)];
            if self
                .machine
                .may_refuse("refill", || self.send(data, &items, NOW))
            {
                count += 1;
                // A new store writes its manifests in the background, and the emptied one has them already.
                if count % 20 == 0 {
                    self.machine.pass(1000);
                }
            } else {
                refusals += 1;
                self.machine.pass(1000);
            }
        }
        count
    }
}

fn fill_empty_and_refill(seed: u64) {
    let mut new = Trial::new(seed);
    new.subscribe_all();
    let new_capacity = new.measure_capacity();
    assert!(
        new_capacity >= 20,
        "a new store takes only {new_capacity} records"
    );
    drop(new);

    let mut trial = Trial::new(seed);
    trial.fill();
    trial.empty();
    trial.machine.remove_neighbour();
    let capacity = trial.measure_capacity();
    assert!(
        10 * capacity >= 9 * new_capacity,
        "the emptied store takes {capacity} records, and a new one {new_capacity}"
    );
}

#[test]
fn compacted_partitions_do_not_pay_twice_for_their_second_segment() {
    // It has 16 partitions under a limit of 3.4 MB.
    fill_empty_and_refill(1_798_830_072);
}

#[test]
fn a_full_store_can_always_be_emptied() {
    let seeds = Seeds::run(SEEDS, fill_empty_and_refill);
    for bound in Bound::ALL {
        let has_bound = |seed: &u64| Bound::of(*seed) == bound;
        let total = seeds.ran.clone().filter(has_bound).count();
        let failed = seeds.failed.iter().copied().filter(has_bound).count();
        println!("{bound:?}: emptied {} of {total}", total - failed);
    }
    seeds.check();
}
