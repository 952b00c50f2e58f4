//! A dead job behaves the same whether it is a dead letter, or is dead in place because the store was full.

use std::time::Duration;

use klog::TopicKind::{History, Queue};
use klog::store::{
    Delivery, JobFilter, JobState, Message, Nack, Position, Setting, SimProcess, StoreOptions,
    Topic,
};
use klog::unstable::admin;
use klog::unstable::io::sim::{Fault, OpKind};
use klog::{ErrorKind, Offset};

use crate::limits::fill;
use crate::setup::*;
use crate::support::random::Random;

const JOBS: i64 = 12;
const MAX_AGE_MS: i64 = 3_600_000;

fn options() -> StoreOptions {
    let mut options = recording();
    options.max_bytes = Setting::Limit(4 << 20);
    options
}

fn filter(change: impl FnOnce(&mut JobFilter)) -> JobFilter {
    with(|filter: &mut JobFilter| {
        filter.group = Some("w".into());
        change(filter);
    })
}

fn all_dead() -> JobFilter {
    filter(|filter| filter.state = Some(JobState::Dead))
}

fn skip(queue: &Topic, below: i64) {
    let position = Position {
        partition: 0,
        offset: Offset(below),
    };
    admin::skip(queue, "w", vec![position]).unwrap();
}

fn large_jobs(count: i64) -> impl Iterator<Item = Message> {
    (0..count).map(|_| Message::unkeyed(vec![b'x'; 20_000]))
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Retry(i64),
    Discard(i64),
    Requeue,
    DiscardAll,
    Skip(i64),
    ResetToEnd,
    /// All records pass their `max_age`, and retention runs without a worker.
    Expire,
    Restart,
    /// A worker finishes the jobs whose offsets are multiples of this number, and rejects the others.
    Work(i64),
}

/// A store whose job 0 is postponed for a year, and whose other jobs are dead.
struct Case {
    sim: Sim,
    process: SimProcess,
}

impl Case {
    fn new(is_full: bool) -> Self {
        let sim = Sim::new();
        let process = sim.start_with(options());
        let store = process.store();
        let queue = declare(store, "q", Queue, |options| {
            options.max_age_ms = Setting::Limit(MAX_AGE_MS as u64);
        })
        .unwrap();
        // This group keeps the originals, so no move frees any space.
        drop(queue.subscribe("z").unwrap());
        let jobs = worker(&queue, &retries(1, 0));
        for job in large_jobs(JOBS) {
            queue.send_all(vec![job], NOW).unwrap();
        }
        let held = drain(&jobs);
        if is_full {
            fill(&store.topic("h", History).unwrap());
        }
        let year = Duration::from_millis(YEAR_MS as u64);
        store
            .nack(held[0].token, Nack::Postpone(year), NOW)
            .unwrap();
        for job in &held[1..] {
            let error = format!("bad {}", job.offset);
            store.nack(job.token, Nack::Reject(error), NOW).unwrap();
        }
        assert_eq!(read(&queue.dead_letters("w")).is_empty(), is_full);
        drop(jobs);
        Self { sim, process }
    }

    fn queue(&self) -> Topic {
        self.process.store().named("q")
    }

    fn restart(&mut self) {
        self.process.store().close().unwrap();
        self.process = self.sim.start_with(options());
    }

    /// Returns the count that the call has returned, or the offsets that the worker has received.
    fn run(&mut self, step: Step) -> Vec<i64> {
        let queue = self.queue();
        let by_id = |offset| filter(|filter| filter.id = Some(format!("0:{offset}")));
        let counted = |count: klog::Result<u64>| vec![count.unwrap() as i64];
        match step {
            Step::Retry(offset) => return counted(queue.retry_jobs(&by_id(offset), NOW)),
            Step::Discard(offset) => return counted(queue.discard_jobs(&by_id(offset), NOW)),
            Step::Requeue => return counted(queue.requeue("w", NOW)),
            Step::DiscardAll => return counted(queue.discard_jobs(&all_dead(), NOW)),
            Step::Work(divisor) => return self.work(divisor),
            Step::Skip(below) => skip(&queue, below),
            Step::ResetToEnd => admin::reset(&queue, "w", vec![(0, Some(Offset(JOBS)))]).unwrap(),
            Step::Expire => {
                self.sim.clock.advance(MAX_AGE_MS + 1);
                self.process.tick();
                self.restart();
            }
            Step::Restart => self.restart(),
        }
        Vec::new()
    }

    fn work(&self, divisor: i64) -> Vec<i64> {
        let store = self.process.store();
        let jobs = worker(&self.queue(), &retries(1, 0));
        let mut held = drain(&jobs);
        held.sort_by_key(|job| job.offset);
        for job in &held {
            if job.offset.0 % divisor == 0 {
                store.ack(job.token, NOW).unwrap();
            } else {
                let nack = Nack::Reject("still bad".into());
                store.nack(job.token, nack, NOW).unwrap();
            }
        }
        held.iter().map(|job| job.offset.0).collect()
    }

    /// The listed jobs in any order, and the group's status.
    fn seen(&self) -> Vec<String> {
        let page = self.queue().list_jobs(&filter(|_| ()), None, 100, NOW);
        let jobs = page.unwrap().jobs.into_iter();
        let mut lines: Vec<_> = jobs
            .map(|job| {
                format!(
                    "{} {:?} {} {:?}",
                    job.id, job.state, job.attempts, job.error
                )
            })
            .collect();
        lines.sort();
        let status = group_status(self.process.store());
        let counts = (status.waiting, status.delayed, status.dead);
        lines.push(format!("{counts:?} {:?}", status.blocked));
        lines
    }
}

fn in_both_places(test: impl Fn(Case)) {
    for is_full in [false, true] {
        println!("the store is full: {is_full}");
        test(Case::new(is_full));
    }
}

#[test]
fn callers_cannot_tell_where_a_dead_job_is() {
    for seed in 0..30 {
        let mut random = Random::new(seed);
        let [mut letters, mut in_place] = [false, true].map(Case::new);
        let mut steps = Vec::new();
        for _ in 0..10 {
            let offset = random.between(1, JOBS);
            let step = match random.between(0, 12) {
                0 | 1 => Step::Retry(offset),
                2 => Step::Discard(offset),
                3 => Step::Requeue,
                4 if random.once_in(2) => Step::DiscardAll,
                5 | 6 => Step::Skip(offset + 1),
                7 => Step::ResetToEnd,
                8 => Step::Expire,
                9 => Step::Restart,
                _ => Step::Work(random.between(2, 6)),
            };
            steps.push(step);
            assert_eq!(
                in_place.run(step),
                letters.run(step),
                "seed {seed}: {steps:?}"
            );
            assert_eq!(in_place.seen(), letters.seen(), "seed {seed}: {steps:?}");
        }
    }
}

#[test]
fn a_skip_keeps_the_dead_jobs_and_they_are_no_lag() {
    in_both_places(|mut case| {
        case.run(Step::Skip(JOBS));
        let status = group_status(case.process.store());
        assert_eq!(
            (
                status.dead,
                status.lag,
                status.oldest_age_ms,
                status.blocked
            ),
            (11, 0, None, None)
        );
        case.run(Step::Retry(5));
        let status = group_status(case.process.store());
        assert_eq!(
            (status.dead, status.lag, status.oldest_age_ms),
            (10, 1, Some(0))
        );
    });
}

#[test]
fn a_skip_finishes_the_requeued_jobs_before_it() {
    in_both_places(|mut case| {
        case.run(Step::Requeue);
        case.run(Step::Skip(9));
        assert_eq!(case.run(Step::Work(1)), [9, 10, 11]);
    });
}

#[test]
fn a_reset_keeps_the_dead_and_requeued_jobs_before_it() {
    in_both_places(|mut case| {
        case.run(Step::Retry(5));
        case.run(Step::ResetToEnd);
        assert_eq!(case.run(Step::Work(1)), [5]);
        assert_eq!(group_status(case.process.store()).dead, 10);
    });
}

#[test]
fn a_rewind_keeps_the_dead_and_requeued_jobs_whose_records_have_expired() {
    in_both_places(|mut case| {
        case.run(Step::Retry(5));
        case.run(Step::Expire);
        admin::reset(&case.queue(), "w", vec![(0, Some(Offset(0)))]).unwrap();
        assert_eq!(case.run(Step::Work(1)), [5]);
        assert_eq!(group_status(case.process.store()).dead, 10);
    });
}

#[test]
fn a_reset_that_names_a_partition_twice_follows_the_last_offset() {
    in_both_places(|mut case| {
        case.run(Step::Retry(5));
        let offsets = vec![(0, Some(Offset(0))), (0, Some(Offset(JOBS)))];
        admin::reset(&case.queue(), "w", offsets).unwrap();
        assert_eq!(case.run(Step::Work(1)), [5]);
        assert_eq!(group_status(case.process.store()).dead, 10);
    });
}

#[test]
fn a_reset_that_lacks_descriptors_loses_no_dead_job() {
    in_both_places(|mut case| {
        // The reset must then read the records of the dead jobs from the disk.
        case.run(Step::Restart);
        let fault = Fault::once(OpKind::Read, "/q-0/00000000000000000000.log", libc::EMFILE);
        case.sim.fs.inject(fault);
        let _ = admin::reset(&case.queue(), "w", vec![(0, Some(Offset(JOBS)))]);
        case.sim.fs.clear_faults();
        assert_eq!(group_status(case.process.store()).dead, 11);
    });
}

#[test]
fn only_dead_and_requeued_jobs_outlast_the_maximum_age() {
    in_both_places(|mut case| {
        case.run(Step::Retry(5));
        case.run(Step::Expire);
        assert_eq!(read(&case.queue()), []);
        assert_eq!(case.run(Step::Work(1)), [5]);
        let status = group_status(case.process.store());
        assert_eq!((status.delayed, status.dead), (0, 10));
        case.run(Step::Requeue);
        case.run(Step::Expire);
        assert_eq!(case.run(Step::Work(1)).len(), 10);
    });
}

#[test]
fn all_dead_jobs_are_discarded_after_more_requeued_ones_than_the_window_holds() {
    let process = Sim::new().start_with(limited(1 << 20));
    let store = process.store();
    let queue = store.topic("q", Queue).unwrap();
    let jobs = worker(&queue, &retries(1, 0));
    let reject = |count| {
        for _ in 0..count {
            let job = jobs.receive(NOW).unwrap();
            store
                .nack(job.token, Nack::Reject(String::new()), NOW)
                .unwrap();
        }
    };
    queue
        .send_all(vec![Message::unkeyed("x"); 1200], NOW)
        .unwrap();
    reject(1200);
    queue.requeue("w", NOW).unwrap();
    reject(5);
    assert_eq!(queue.discard_jobs(&all_dead(), NOW).unwrap(), 5);
    let status = group_status(store);
    assert_eq!((status.waiting, status.dead), (1195, 0));
}

/// A full store whose group `w` has 40 dead jobs and a backlog of 80. The group `z` keeps all their records.
fn with_dead_jobs_in_place(sim: &Sim) -> SimProcess {
    let process = sim.start_with(options());
    let store = process.store();
    let queue = store.topic("q", Queue).unwrap();
    drop(queue.subscribe("z").unwrap());
    let jobs = worker(&queue, &retries(1, 0));
    for job in large_jobs(41) {
        queue.send_all(vec![job], NOW).unwrap();
    }
    let held = drain(&jobs);
    for job in large_jobs(80) {
        queue.send_all(vec![job], NOW).unwrap();
    }
    fill(&store.topic("h", History).unwrap());
    for job in &held[1..] {
        store
            .nack(job.token, Nack::Reject("bad".into()), NOW)
            .unwrap();
    }
    assert!(read(&queue.dead_letters("w")).len() < 40);
    drop(jobs);
    process
}

/// Deletes the group `w`, and returns how many letters are left.
fn letters_after_deletion(process: &SimProcess) -> u64 {
    let queue = process.store().named("q");
    queue.delete_group("w", NOW).unwrap();
    // The backlog, and the job that was still running.
    let is_live = |job: &Delivery| !(1..=40).contains(&job.offset.0);
    assert_eq!(read(&queue).into_iter().filter(is_live).count(), 81);
    let mut topics = process.store().status(NOW).unwrap().topics.into_iter();
    let letters = topics.find(|topic| topic.name == "q.dead.w");
    letters.map_or(0, |topic| topic.records)
}

#[test]
fn dead_jobs_and_the_backlog_outlast_the_last_group() {
    let process = with_dead_jobs_in_place(&Sim::new());
    process.store().named("q").delete_group("z", NOW).unwrap();
    assert_eq!(letters_after_deletion(&process), 40);
}

#[test]
fn a_group_stays_until_its_dead_jobs_fit_or_are_discarded() {
    for discards in [false, true] {
        let sim = Sim::new();
        let mut process = with_dead_jobs_in_place(&sim);
        for _ in 0..2 {
            let queue = process.store().named("q");
            let text = "no space for the letters of";
            fails(queue.delete_group("w", NOW), ErrorKind::LogFull, text);
            assert_eq!(group_status(process.store()).dead, 40);
            drop(process);
            process = sim.start_with(options());
        }
        if discards {
            let queue = process.store().named("q");
            assert_eq!(queue.discard_jobs(&all_dead(), NOW).unwrap(), 40);
            assert_eq!(letters_after_deletion(&process), 0);
        } else {
            drop(process);
            process = sim.start_with(limited(8 << 20));
            assert_eq!(letters_after_deletion(&process), 40);
        }
    }
}
