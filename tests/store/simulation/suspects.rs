//! One process works in several groups, and some jobs kill it. It may be the owner or a client, and the owner may change.
//!
//! Exactly those jobs become dead letters, and all others finish, even if their handlers wait for a job of another group.

use std::collections::BTreeSet;

use klog::TopicKind::Queue;
use klog::store::{Delivery, Message, SimProcess, Subscription};

use super::Seeds;
use crate::setup::*;
use crate::support::random::Random;

const TOPICS: [&str; 3] = ["a", "b", "c"];
const ROUND_MS: i64 = 500;
/// The length of a round in which every job waits for the end of a bound.
const IDLE_ROUND_MS: i64 = 30_000;
const ROUNDS_MAX: usize = 1000;

struct Running {
    job: Delivery,
    /// The round in which it finishes, or kills its process.
    end: usize,
}

struct Application {
    workers: [Subscription; 3],
    running: Vec<Running>,
    process: SimProcess,
}

impl Application {
    fn start(sim: &Sim, attempts: u32) -> Self {
        let process = sim.start();
        let workers =
            TOPICS.map(|name| worker(&process.store().named(name), &retries(attempts, 0)));
        Self {
            workers,
            running: Vec::new(),
            process,
        }
    }

    /// A job that is named `waits` needs the job `awaited` of another group to finish first.
    fn finish_jobs(&mut self, round: usize, finished: &mut BTreeSet<String>) {
        let can_finish = |running: &mut Running| {
            running.end <= round && (text(&running.job) != "waits" || finished.contains("awaited"))
        };
        let ended: Vec<_> = self.running.extract_if(.., can_finish).collect();
        for running in ended {
            self.process.store().ack(running.job.token, NOW).unwrap();
            finished.insert(text(&running.job).to_owned());
        }
    }

    fn is_killed_in(&self, round: usize) -> bool {
        let mut running = self.running.iter();
        running.any(|running| running.end <= round && text(&running.job).starts_with("poison"))
    }
}

fn run(seed: u64) {
    let (sim, mut random) = (Sim::new(), Random::new(seed));
    let attempts = *random.pick(&[1, 2, 3, 5]);
    let first = sim.start();
    let (mut harmless, mut poisonous) = (BTreeSet::new(), BTreeSet::new());
    for topic in TOPICS {
        let mut names: Vec<_> = (0..random.below(4))
            .map(|number| format!("{topic}{number}"))
            .collect();
        if topic != "c" && seed.is_multiple_of(3) {
            names.push(if topic == "a" { "waits" } else { "awaited" }.to_owned());
        }
        harmless.extend(names.clone());
        if topic == "c" || random.once_in(3) {
            names.insert(random.below(names.len() + 1), format!("poison-{topic}"));
            poisonous.insert(format!("poison-{topic}"));
        }
        let queue = first.store().topic(topic, Queue).unwrap();
        for name in names {
            queue.send_all(vec![Message::unkeyed(name)], NOW).unwrap();
        }
    }
    first.store().close().unwrap();
    let mut other = random.once_in(2).then(|| sim.start());
    let mut application = Application::start(&sim, attempts);
    let (mut finished, mut last_end) = (BTreeSet::new(), 0);
    for round in 0..ROUNDS_MAX {
        for _ in 0..4 {
            let jobs = random.pick(&application.workers).receive(NOW).ok();
            let end = round + random.below(6);
            application
                .running
                .extend(jobs.map(|job| Running { job, end }));
        }
        if application.is_killed_in(round) {
            application.process.kill();
            application = Application::start(&sim, attempts);
        }
        application.finish_jobs(round, &mut finished);
        if random.once_in(10)
            && let Some(old) = other.take()
        {
            old.kill();
            other = Some(sim.start());
        }
        let ends = application.running.iter().map(|running| running.end);
        last_end = ends.fold(last_end, usize::max);
        sim.clock.advance(if round > last_end + 5 {
            IDLE_ROUND_MS
        } else {
            ROUND_MS
        });
        application.process.tick();
        let store = application.process.store();
        let letters = TOPICS
            .iter()
            .flat_map(|name| read(&store.named(name).dead_letters("w")));
        let dead: BTreeSet<_> = letters.map(|letter| text(&letter).to_owned()).collect();
        assert!(dead.is_subset(&poisonous), "seed {seed}: {dead:?} are dead");
        if dead == poisonous && finished == harmless {
            return;
        }
    }
    panic!(
        "seed {seed}: only {finished:?} have finished: {:?}",
        application.process.store().status(NOW)
    );
}

#[test]
fn many_suspects_take_at_most_half_of_the_time_of_another_group() {
    for job_ms in [3000, 9000, 15_000, 1_000_000] {
        let sim = Sim::new();
        let owner = sim.start();
        let [_, other, _] = TOPICS.map(|name| owner.store().topic(name, Queue).unwrap());
        owner
            .store()
            .named("a")
            .send_all(vec![Message::unkeyed("suspect"); 8], NOW)
            .unwrap();
        let victim = Application::start(&sim, 1);
        assert_eq!(drain(&victim.workers[0]).len(), 8);
        victim.process.kill();
        other
            .send_all(vec![Message::unkeyed("x"); 2000], NOW)
            .unwrap();
        let application = Application::start(&sim, 1);
        let (store, [suspects, others, _]) = (application.process.store(), &application.workers);
        let finish_one = |jobs: &Subscription| {
            jobs.receive(NOW)
                .is_ok_and(|job| store.ack(job.token, NOW).is_ok())
        };
        let mut long_job = None;
        let (mut finished, mut rounds, mut free_rounds) = (0, 0, 0);
        while finished < 8 {
            if let Some((job, _)) =
                long_job.take_if(|(_, end_ms): &mut (Delivery, i64)| *end_ms <= sim.now().0)
            {
                store.ack(job.token, NOW).unwrap();
            }
            long_job = long_job.or_else(|| Some((others.receive(NOW).ok()?, sim.now().0 + job_ms)));
            finished += usize::from(finish_one(suspects));
            free_rounds += i64::from(finish_one(others));
            rounds += 1;
            assert!(rounds < 1000, "jobs of {job_ms} ms");
            sim.clock.advance(ROUND_MS);
        }
        // The latest hold is still to be made up for.
        assert!(
            rounds <= 2 * free_rounds + 30,
            "jobs of {job_ms} ms: {free_rounds} of {rounds}"
        );
    }
}

#[test]
fn new_jobs_start_between_suspects_which_still_run_alone() {
    for (count, job_ms) in [(16, 4000), (160, 3000), (16, 9000)] {
        let sim = Sim::new();
        let owner = sim.start();
        let [queue, ..] = TOPICS.map(|name| owner.store().topic(name, Queue).unwrap());
        let suspects = vec![Message::unkeyed("suspect"); count];
        queue.send_all(suspects, NOW).unwrap();
        for _ in 0..2 {
            let victim = Application::start(&sim, 5);
            assert_eq!(drain(&victim.workers[0]).len(), count);
            victim.process.kill();
        }
        let application = Application::start(&sim, 5);
        let (mut running, mut finished) = (Vec::<(Delivery, i64)>::new(), 0);
        let mut sent_ms = None;
        while finished < count {
            let now_ms = sim.now().0;
            for (job, _) in running.extract_if(.., |(_, end_ms)| *end_ms <= now_ms) {
                application.process.store().ack(job.token, NOW).unwrap();
                finished += usize::from(text(&job) == "suspect");
            }
            for job in drain(&application.workers[0]) {
                if text(&job) == "new" {
                    sent_ms = None;
                    running.push((job, now_ms + 1000));
                } else {
                    assert_eq!(running.len(), 0, "{count} of {job_ms} ms");
                    running.push((job, now_ms + job_ms));
                }
            }
            if sent_ms.is_none() && now_ms % 7000 == 0 {
                queue.send_all(vec![Message::unkeyed("new")], NOW).unwrap();
                sent_ms = Some(now_ms);
            }
            let waited_ms = now_ms - sent_ms.unwrap_or(now_ms);
            assert!(waited_ms <= 10_000 + ROUND_MS, "{count} of {job_ms} ms");
            sim.clock.advance(ROUND_MS);
        }
    }
}

#[test]
fn idle_time_after_a_suspect_delays_no_later_one() {
    for is_held_back_once in [false, true] {
        let sim = Sim::new();
        let owner = sim.start();
        for name in TOPICS {
            send(&owner.store().topic(name, Queue).unwrap(), name);
        }
        let victim = Application::start(&sim, 1);
        victim.workers[..2]
            .iter()
            .for_each(|jobs| drop(drain(jobs)));
        victim.process.kill();
        let application = Application::start(&sim, 1);
        let [first, second, other] = &application.workers;
        let suspect = first.receive(NOW).unwrap();
        assert!(!is_held_back_once || drain(other).is_empty());
        application.process.store().ack(suspect.token, NOW).unwrap();
        sim.clock.advance(3_600_000);
        assert_eq!(texts(&drain(second)), "b");
    }
}

#[test]
fn a_long_pause_of_a_waiting_suspect_delays_no_later_one() {
    let sim = Sim::new();
    let owner = sim.start();
    let [queue, other, _] = TOPICS.map(|name| owner.store().topic(name, Queue).unwrap());
    send(&queue, "first second");
    let victim = Application::start(&sim, 1);
    assert_eq!(drain(&victim.workers[0]).len(), 2);
    victim.process.kill();
    send(&other, "x y");
    let application = Application::start(&sim, 1);
    let [suspects, others, _] = &application.workers;
    let finish = |job: Delivery| application.process.store().ack(job.token, NOW).unwrap();
    let running = others.receive(NOW).unwrap();
    assert_eq!((drain(suspects), drain(others)), (vec![], vec![]));
    queue.pause_group("w", NOW).unwrap();
    sim.clock.advance(IDLE_ROUND_MS);
    finish(running);
    assert_eq!(drain(suspects), vec![]);
    sim.clock.advance(8 * 3_600_000);
    queue.resume_group("w", NOW).unwrap();
    finish(suspects.receive(NOW).unwrap());
    let mut later = drain(suspects);
    sim.clock.advance(IDLE_ROUND_MS);
    later.extend(drain(suspects));
    assert_eq!(texts(&later), "second");
}

#[test]
fn the_suspect_of_a_paused_group_holds_nothing_back() {
    let sim = Sim::new();
    let owner = sim.start();
    let [queue, other, _] = TOPICS.map(|name| owner.store().topic(name, Queue).unwrap());
    send(&queue, "suspect");
    let victim = Application::start(&sim, 1);
    victim.workers[0].receive(NOW).unwrap();
    victim.process.kill();
    send(&other, "x y");
    let application = Application::start(&sim, 1);
    let [suspects, others, _] = &application.workers;
    others.receive(NOW).unwrap();
    assert_eq!((drain(suspects), drain(others)), (vec![], vec![]));
    queue.pause_group("w", NOW).unwrap();
    assert_eq!(texts(&drain(others)), "y");
}

#[test]
fn only_the_jobs_that_kill_their_process_become_dead_letters() {
    Seeds::run(40, run).check();
}
