//! Jobs that send jobs or store results, in a full store.

use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

use klog::TopicKind::{History, Queue};
use klog::store::{Delivery, Message, Setting, Store, Subscription, Topic};
use klog::{CancelToken, ErrorKind, Patience};

use crate::setup::*;

const HANDLER: &str = "only their own jobs can free space";

fn send_one(queue: &Topic, bytes: usize, patience: &Patience<'_>) -> klog::Result<()> {
    let records = vec![Message::unkeyed(vec![b'-'; bytes])];
    queue.send_all(records, patience).map(drop)
}

/// Returns how many jobs fit.
fn fill(queue: &Topic, bytes: usize, patience: &Patience<'_>) -> usize {
    (0..100_000)
        .take_while(|_| send_one(queue, bytes, patience).is_ok())
        .count()
}

fn in_handler() -> Patience<'static> {
    Patience::NONE.in_handler(true)
}

fn small_queue(store: &Store, name: &str) -> Topic {
    declare(store, name, Queue, |options| {
        options.max_bytes = Setting::Limit(1 << 20);
    })
    .unwrap()
}

/// Repeats a handler's send for 6 seconds, and counts the failures that end its wait.
fn count_stalls(sim: &Sim, queue: &Topic) -> usize {
    let is_stall = |_: &u32| {
        sim.clock.advance(250);
        let error = send_one(queue, 10_000, &in_handler()).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::LogFull);
        error.message().contains(HANDLER)
    };
    (0..24).filter(is_stall).count()
}

#[test]
fn jobs_that_send_a_job_drain_a_full_store() {
    both_with(&limited(4 << 20), |store, _| {
        let queue = store.topic("q", Queue).unwrap();
        let sent = fill(&queue, 50_000, NOW);
        fill(&queue, 5000, NOW);
        let done = AtomicUsize::new(0);
        let mut options = retries(1, 0);
        options.stop_at_end = true;
        let worked = queue.work("w", 4, &options, &CancelToken::default(), |job| {
            if job.value.as_ref().unwrap().len() == 50_000 {
                send_one(&queue, 5000, &soon()).unwrap();
                done.fetch_add(1, SeqCst);
            }
            Ok(())
        });
        worked.unwrap();
        assert_eq!(done.into_inner(), sent);
    });
}

#[test]
fn a_handler_may_use_three_quarters_of_what_a_queue_leaves_to_its_consumers() {
    for is_own_limit in [false, true] {
        let process = Sim::new().start_with(limited(4 << 20));
        let store = process.store();
        let (queue, share) = if is_own_limit {
            (small_queue(store, "q"), (1 << 20) / 16)
        } else {
            (store.topic("q", Queue).unwrap(), (4 << 20) / 8)
        };
        let _jobs = worker(&queue, &retries(5, 0));
        fill(&queue, 4000, NOW);
        let more = 4000 * fill(&queue, 4000, &in_handler());
        assert!(more > share * 5 / 8 && more < share * 7 / 8, "{more}");
    }
}

#[test]
fn a_send_for_which_only_its_own_group_could_free_space_fails_and_says_why() {
    for is_own_limit in [false, true] {
        let sim = Sim::at(&format!("/stall-{is_own_limit}"));
        let mut options = limited(4 << 20);
        options.on_warning = recording().on_warning;
        let process = sim.start_with(options);
        let store = process.store();
        let name = format!("own-{is_own_limit}");
        let queue = if is_own_limit {
            small_queue(store, &name)
        } else {
            store.topic(&name, Queue).unwrap()
        };
        let jobs = worker(&queue, &retries(5, 0));
        fill(&queue, 10_000, &in_handler());
        let job = jobs.receive(NOW).unwrap();
        assert_eq!(count_stalls(&sim, &queue), 1);
        let blocked = || topic_status(store, &name).groups.remove(0).blocked;
        assert!(blocked().unwrap().contains(HANDLER));
        eventually(|| !warnings_about(&format!("topic {name}: handlers wait")).is_empty());
        store.ack(job.token, NOW).unwrap();
        assert_eq!(blocked(), None);
    }
}

#[test]
fn a_send_waits_on_for_the_consumer_of_another_queue() {
    let sim = Sim::new();
    let process = sim.start();
    let first = process.store().topic("first", Queue).unwrap();
    let second = small_queue(process.store(), "second");
    let _later_jobs = worker(&second, &retries(5, 0));
    fill(&second, 10_000, &in_handler());
    send(&first, "a");
    let jobs = worker(&first, &retries(5, 0));
    jobs.receive(NOW).unwrap();
    assert_eq!(count_stalls(&sim, &second), 0);
}

/// Fills a store with a queue, and finishes its jobs with a result of so many `tenths` of their size until one is refused.
fn drain_with_results(
    store: &Store,
    partitions: u32,
    bytes: usize,
    tenths: usize,
) -> (Subscription, Option<Delivery>) {
    let queue = declare(store, "q", Queue, |options| {
        options.partitions = Some(partitions);
    })
    .unwrap();
    store.topic("out", History).unwrap();
    let jobs = worker(&queue, &retries(1, 0));
    let job = |n: u32| vec![Message::new(n.to_string(), vec![0; bytes])];
    assert!((0..100_000).find(|n| queue.send_all(job(*n), NOW).is_err()) > Some(partitions));
    let refused = std::iter::from_fn(|| jobs.receive(NOW).ok())
        .find(|job| store_result(store, job, tenths).is_err());
    (jobs, refused)
}

fn store_result(store: &Store, job: &Delivery, tenths: usize) -> klog::Result<()> {
    let result = vec![0; job.value.as_ref().unwrap().len() * tenths / 10];
    store.update(NOW, |tx| {
        tx.send_all(&store.named("out"), vec![Message::unkeyed(result.clone())])?;
        tx.ack(job.token)
    })
}

#[test]
fn transactions_drain_a_full_queue_with_many_partitions() {
    for (partitions, limit, bytes) in [(64, 16 << 20, 20_000), (16, 2 << 20, 5000)] {
        let process = Sim::new().start_with(limited(limit));
        let (_jobs, refused) = drain_with_results(process.store(), partitions, bytes, 9);
        assert_eq!(refused.map(|job| job.offset), None, "{partitions}");
        assert_eq!(group_status(process.store()).lag, 0);
    }
}

#[test]
fn transactions_that_cannot_get_space_are_reported() {
    let sim = Sim::new();
    let process = sim.start_with(limited(2 << 20));
    let store = process.store();
    let (jobs, refused) = drain_with_results(store, 1, 20_000, 20);
    let mut refused = refused.unwrap();
    for _ in 0..6 {
        assert_eq!(group_status(store).blocked, None);
        // The refused job has made way for the others.
        fails(store.ack(refused.token, NOW), ErrorKind::NotHeld, "");
        sim.clock.advance(900);
        refused = jobs.receive(NOW).unwrap();
        fails(store_result(store, &refused, 20), ErrorKind::LogFull, "");
    }
    let why = group_status(store).blocked.unwrap();
    assert!(why.starts_with("transactions wait for space"), "{why}");
}

#[test]
fn a_group_that_is_ahead_leaves_space_for_the_sends_of_slower_ones() {
    let sim = Sim::new();
    let process = sim.start_with(limited(4 << 20));
    let store = process.store();
    let queue = store.topic("q", Queue).unwrap();
    let mut groups = ["a", "b", "c"].map(|group| {
        (
            queue
                .subscribe_with(Some(group), &retries(1, 0), NOW)
                .unwrap(),
            None,
        )
    });
    let (count, mut sent) = (fill(&queue, 8000, NOW), 0);
    // Each group runs until it is refused.
    for _ in 0..count {
        for (member, running) in &mut groups {
            while let Some(job) = running.take().or_else(|| member.receive(NOW).ok()) {
                let is_first = job.value.as_ref().unwrap().len() == 8000;
                if is_first && send_one(&queue, 2000, &Patience::NONE.for_job(job.token)).is_err() {
                    *running = Some(job);
                    break;
                }
                sent += usize::from(is_first);
                store.ack(job.token, NOW).unwrap();
            }
        }
        sim.clock.advance(1000);
    }
    assert_eq!(sent, 3 * count);
}

#[test]
fn a_job_that_another_group_needs_leaves_space_for_one_that_it_has_finished() {
    let process = Sim::new().start_with(limited(4 << 20));
    let store = process.store();
    let [queue, empty] = ["q", "empty"].map(|name| store.topic(name, Queue).unwrap());
    let groups = ["a", "b"].map(|group| {
        queue
            .subscribe_with(Some(group), &retries(1, 0), NOW)
            .unwrap()
    });
    fill(&queue, 8000, NOW);
    let [ahead, behind] = groups
        .each_ref()
        .map(|member| member.receive_many(2, NOW).unwrap());
    store.ack(ahead[0].token, NOW).unwrap();
    let sends_of = |job: &Delivery, target| fill(target, 2000, &Patience::NONE.for_job(job.token));
    assert!(sends_of(&ahead[1], &queue) > 0);
    // The handlers of that queue may send the jobs back.
    assert_eq!(sends_of(&ahead[1], &empty), 0);
    assert!(sends_of(&behind[1], &queue) > 0);
    assert!(sends_of(&behind[0], &queue) > 0);
}

#[test]
fn many_handlers_that_send_twice_finish_their_jobs() {
    let sim = Sim::new();
    let process = sim.start_with(limited(16 << 20));
    let queue = process.store().topic("q", Queue).unwrap();
    let jobs = worker(&queue, &retries(5, 0));
    fill(&queue, 8000, NOW);
    let sends = |job: &Delivery| send_one(&queue, 3500, &Patience::NONE.for_job(job.token)).is_ok();
    let mut running: Vec<_> = (0..700).map(|_| jobs.receive(NOW).unwrap()).collect();
    running.retain(sends);
    assert!(running.len() < 700, "the first sends must reach the line");
    for _ in 0..100 {
        sim.clock.advance(250);
        process.tick();
        for job in running.extract_if(.., |job| sends(job)) {
            process.store().ack(job.token, NOW).unwrap();
        }
    }
    assert_eq!(running.len(), 0);
}
