//! Workers that ask only when they are woken. A send wakes one process, and no job waits beyond the owner's next tick for one that
//! is stopped or dead.

use std::collections::BTreeSet;

use klog::TopicKind::Queue;
use klog::store::{Delivery, Message, SimProcess, Subscription};

use super::Seeds;
use super::world::unless_empty;
use crate::setup::*;
use crate::support::random::Random;

struct Worker {
    member: Subscription,
    /// Present while it waits.
    is_woken: Option<Box<dyn Fn() -> bool>>,
    job: Option<Delivery>,
    is_stopped: bool,
    process: SimProcess,
}

impl Worker {
    fn start(sim: &Sim) -> Self {
        let process = sim.start();
        Self {
            member: worker(&process.store().topic("q", Queue).unwrap(), &retries(3, 0)),
            is_woken: None,
            job: None,
            is_stopped: false,
            process,
        }
    }

    fn is_free(&self) -> bool {
        !self.is_stopped && self.job.is_none()
    }

    fn would_ask(&self) -> bool {
        self.is_free()
            && (!self.process.is_owner() && !self.process.is_linked()
                || self.is_woken.as_ref().is_none_or(|is_woken| is_woken()))
    }
}

/// Lets the woken workers ask until all sleep or have a job. Returns the number of requests.
fn settle(workers: &mut [Worker], waiting: &mut BTreeSet<i64>) -> usize {
    let mut requests = 0;
    while let Some(worker) = workers.iter_mut().find(|worker| worker.would_ask()) {
        requests += 1;
        assert!(requests < 1000, "the workers keep waking each other");
        worker.is_woken = Some(Box::new(worker.process.watch_wake_ups()));
        worker.job = unless_empty(worker.member.receive_many(1, NOW))
            .unwrap()
            .pop();
        if let Some(job) = &worker.job {
            assert!(waiting.remove(&job.offset.0) && job.attempt == 1, "{job:?}");
            worker.is_woken = None;
        }
    }
    requests
}

fn send_jobs(process: &SimProcess, count: usize, waiting: &mut BTreeSet<i64>) {
    let sent = process
        .store()
        .named("q")
        .send_all(vec![Message::unkeyed("x"); count], NOW);
    waiting.extend(sent.unwrap().iter().map(|at| at.offset.0));
}

fn run(seed: u64) {
    let (sim, mut random) = (Sim::new(), Random::new(seed));
    let mut workers: Vec<_> = (0..2 + random.below(8))
        .map(|_| Worker::start(&sim))
        .collect();
    let mut waiting = BTreeSet::new();
    for _ in 0..150 {
        for _ in 0..=random.below(3) {
            let at = random.below(workers.len());
            let worker = &mut workers[at];
            match random.below(12) {
                0 => send_jobs(&worker.process, 1 + random.below(3), &mut waiting),
                1 if worker.job.is_none() => {
                    worker.process.kill();
                    *worker = Worker::start(&sim);
                }
                2..=4 => worker.is_stopped = random.once_in(3),
                _ => {
                    if let Some(job) = worker.job.take() {
                        worker.process.store().ack(job.token, NOW).unwrap();
                    }
                }
            }
        }
        settle(&mut workers, &mut waiting);
        // Otherwise the owner is stopped for this round.
        if !random.once_in(4) {
            for worker in &workers {
                worker.process.tick();
            }
            settle(&mut workers, &mut waiting);
            assert!(
                waiting.is_empty() || !workers.iter().any(Worker::is_free),
                "{waiting:?} wait beside an idle worker"
            );
        }
    }
}

#[test]
fn no_job_waits_for_a_stopped_or_dead_process() {
    Seeds::run(40, run).check();
}

#[test]
fn a_job_wakes_one_of_many_idle_processes() {
    for processes in [6, 60] {
        let sim = Sim::new();
        let owner = sim.start();
        let mut workers: Vec<_> = (0..processes).map(|_| Worker::start(&sim)).collect();
        let mut waiting = BTreeSet::new();
        settle(&mut workers, &mut waiting);
        for jobs in [1, 3] {
            send_jobs(&owner, jobs, &mut waiting);
            assert_eq!(settle(&mut workers, &mut waiting), jobs);
            assert!(waiting.is_empty());
            owner.tick();
            assert_eq!(settle(&mut workers, &mut waiting), 0);
        }
    }
}
