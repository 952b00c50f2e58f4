//! While workers keep answering, each due job starts within a bounded number of starts, and the group's counters follow the answers.

use std::collections::BTreeMap;
use std::time::Duration;

use klog::TopicKind::Queue;
use klog::store::{Message, Nack};

use super::Seeds;
use super::world::unless_empty;
use crate::setup::*;
use crate::support::random::Random;

const ATTEMPTS: u32 = 4;

struct Job {
    key: Option<usize>,
    due_ms: i64,
    /// How many other jobs have started while it could have.
    passed_by: usize,
}

fn take_turns(seed: u64) {
    let (sim, mut random) = (Sim::new(), Random::new(seed));
    let _other_owner = random.once_in(2).then(|| sim.start());
    let process = sim.start();
    let (store, partitions) = (process.store(), *random.pick(&[1, 3]));
    let queue = declare(store, "q", Queue, |options| {
        options.partitions = Some(partitions);
    })
    .unwrap();
    let (delay_ms, size) = (*random.pick(&[0, 0, 20]), *random.pick(&[5, 40]));
    let mut member = worker(&queue, &retries(ATTEMPTS, delay_ms));
    // The jobs whose number is a multiple of this postpone themselves for ever.
    let endless_every = *random.pick(&[1, 3, 50]);
    let (mut jobs, mut sent) = (BTreeMap::<usize, Job>::new(), 0);
    let (mut finished, mut failed, mut dead) = (0, 0, 0);
    // A group without workers is unloaded.
    let jobs_per_worker = [500, 1, 3][seed as usize % 3];
    for _ in 0..1000 {
        while jobs.len() < size {
            let key = random.once_in(3).then(|| random.below(8));
            let mut record = Message::unkeyed(sent.to_string());
            record.key = key.map(|key| key.to_string().into());
            queue.send_all(vec![record], NOW).unwrap();
            jobs.insert(
                sent,
                Job {
                    key,
                    due_ms: 0,
                    passed_by: 0,
                },
            );
            sent += 1;
        }
        sim.clock.advance(random.below(10) as i64);
        if random.once_in(jobs_per_worker) {
            drop(member);
            member = worker(&queue, &retries(ATTEMPTS, delay_ms));
        }
        let Some(job) = unless_empty(member.receive_many(1, NOW)).unwrap().pop() else {
            continue;
        };
        let number: usize = text(&job).parse().unwrap();
        let mut keys = Vec::new();
        for (other, waiting) in &mut jobs {
            let is_first = waiting.key.is_none() || !keys.contains(&waiting.key);
            keys.push(waiting.key);
            assert!(
                is_first || *other != number,
                "job {number} has overtaken its key"
            );
            waiting.passed_by += usize::from(is_first && waiting.due_ms <= sim.now().0);
            // Two rounds, whose jobs take turns with new ones.
            assert!(waiting.passed_by <= 4 * size + 16, "job {other} starves");
        }
        let nack = match random.below(4) {
            _ if number.is_multiple_of(endless_every) => {
                Some(Nack::Postpone(Duration::from_millis(delay_ms)))
            }
            0 | 1 => Some(Nack::Retry(String::new())),
            2 if random.once_in(4) => Some(Nack::Reject(String::new())),
            _ => None,
        };
        let is_failure = matches!(nack, Some(Nack::Retry(_) | Nack::Reject(_)));
        let is_dead =
            is_failure && job.attempt == ATTEMPTS || matches!(nack, Some(Nack::Reject(_)));
        finished += u64::from(nack.is_none());
        failed += u64::from(is_failure);
        dead += u64::from(is_dead);
        let key = jobs.remove(&number).unwrap().key;
        if nack.is_some() && !is_dead {
            // A retry's delay has some jitter.
            jobs.insert(
                number,
                Job {
                    key,
                    due_ms: sim.now().0 + 2 * delay_ms as i64,
                    passed_by: 0,
                },
            );
        }
        match nack {
            Some(nack) => store.nack(job.token, nack, NOW),
            None if random.once_in(2) => store.ack(job.token, NOW),
            None => store.update(NOW, |tx| tx.ack(job.token)),
        }
        .unwrap();
    }
    drop(member);
    let status = group_status(store);
    assert_eq!(
        (
            status.finished_jobs,
            status.failed_attempts,
            status.dead_letters
        ),
        (finished, failed, dead)
    );
    let metric = format!("klog_store_failed_attempts_total{{topic=\"q\",group=\"w\"}} {failed}\n");
    assert!(store.metrics(NOW).unwrap().contains(&metric));
}

#[test]
fn every_due_job_gets_its_turn_and_is_counted() {
    Seeds::run(45, take_turns).check();
}

#[test]
fn a_job_that_runs_alone_holds_its_own_group_for_ten_seconds() {
    let sim = Sim::new();
    let owner = sim.start();
    let queue = owner.store().topic("q", Queue).unwrap();
    send(&queue, "parent");
    for _ in 0..2 {
        let process = sim.start();
        let member = worker(&process.store().named("q"), &retries(9, 0));
        assert_eq!(texts(&drain(&member)), "parent");
        process.kill();
    }
    let member = worker(&queue, &retries(9, 0));
    assert_eq!(texts(&drain(&member)), "parent");
    send(&queue, "child");
    for ms in [9999, 1] {
        assert_eq!(texts(&drain(&member)), "");
        assert!(group_status(owner.store()).blocked.is_some());
        sim.clock.advance(ms);
    }
    assert_eq!(texts(&drain(&member)), "child");
}

#[test]
fn a_step_of_the_clock_before_a_takeover_ends_no_time_limit() {
    for error_ms in [30_000, YEAR_MS, -YEAR_MS] {
        let sim = Sim::new();
        let (owner, process) = (sim.start(), sim.start());
        let queue = process.store().topic("q", Queue).unwrap();
        send(&queue, "slow");
        let mut options = retries(9, 0);
        options.work.as_mut().unwrap().time_limit = Some(Duration::from_mins(1));
        let member = worker(&queue, &options);
        assert_eq!(texts(&drain(&member)), "slow");
        sim.clock.set_error(error_ms);
        owner.kill();
        for ms in [59_999, 1] {
            assert_eq!(texts(&drain(&member)), "");
            sim.clock.advance(ms);
        }
        assert_eq!(texts(&drain(&member)), "slow");
    }
}

#[test]
fn the_holds_of_several_suspects_do_not_add_up() {
    let sim = Sim::new();
    let owner = sim.start();
    let queue = owner.store().topic("q", Queue).unwrap();
    send(&queue, "a b c");
    for _ in 0..2 {
        let process = sim.start();
        let member = worker(&process.store().named("q"), &retries(9, 0));
        assert_eq!(texts(&drain(&member)), "a b c");
        process.kill();
    }
    send(&queue, "d");
    let member = worker(&queue, &retries(9, 0));
    assert_eq!(texts(&drain(&member)), "a");
    sim.clock.advance(10_000);
    assert_eq!(texts(&drain(&member)), "b c d");
}

#[test]
fn short_lived_workers_reach_every_postponed_job() {
    let sim = Sim::new();
    let records = vec![Message::unkeyed("x"); 30];
    sim.start()
        .store()
        .topic("q", Queue)
        .unwrap()
        .send_all(records, NOW)
        .unwrap();
    let mut last_runs = [0; 30];
    for run in 0..30 {
        let process = sim.start();
        let member = worker(&process.store().named("q"), &retries(9, 0));
        for _ in 0..10 {
            let job = member.receive(NOW).unwrap();
            last_runs[usize::try_from(job.offset.0).unwrap()] = run;
            let later = Nack::Postpone(Duration::from_millis(200));
            process.store().nack(job.token, later, NOW).unwrap();
        }
        sim.clock.advance(300);
    }
    assert!(last_runs.iter().all(|run| *run >= 25), "{last_runs:?}");
}

#[test]
fn workers_of_one_job_reach_every_partition() {
    let sim = Sim::new();
    let owner = sim.start();
    let queue = declare(owner.store(), "q", Queue, |options| {
        options.partitions = Some(3);
    })
    .unwrap();
    let mut runs = [0; 12];
    for key in 0..runs.len() {
        queue.send(key.to_string(), key.to_string()).unwrap();
    }
    for _ in 0..3 * runs.len() {
        let member = worker(&queue, &retries(9, 0));
        let job = member.receive(NOW).unwrap();
        runs[text(&job).parse::<usize>().unwrap()] += 1;
        queue.send(text(&job), text(&job)).unwrap();
        owner.store().ack(job.token, NOW).unwrap();
    }
    assert_eq!(runs, [3; 12]);
}
