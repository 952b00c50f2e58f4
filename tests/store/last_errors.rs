//! The last error of a job is stored, within a bound, and dead jobs are listed before they have a letter.

use klog::TopicKind::Queue;
use klog::store::{Delivery, Message, Nack, Topic};
use klog::unstable::admin;
use klog::{Access, CursorOptions, ErrorKind, Offset, Store};

use crate::setup::*;

const LIMIT: u64 = 1 << 20;

fn error_of(letter: &Delivery) -> &str {
    str::from_utf8(letter.header("klog.error").unwrap()).unwrap()
}

fn list(queue: &Topic) -> Vec<Delivery> {
    let listing = reader(&queue.dead_letters("w"), |options| {
        options.stop_at_end = true;
    });
    let letters = std::iter::from_fn(|| listing.receive(NOW).ok()).collect();
    fails(listing.receive(NOW), ErrorKind::End, "");
    letters
}

/// The bytes of the latest values of the notes about errors, whose numbers start with 1 or 2.
fn stored_error_bytes(sim: &Sim) -> usize {
    let manager = sim.manager(Access::ReadOnly, &[]);
    let mut latest = std::collections::BTreeMap::new();
    let logs = manager.logs().into_iter();
    for log in logs.filter(|log| &*log.partition().topic == "__consumer_offsets") {
        let mut cursor = log.cursor(log.start_offset(), CursorOptions::default());
        while let Some(record) = cursor.next_records(1).unwrap().get(0) {
            let is_error = |key: &&[u8]| key.starts_with(b"km") && matches!(key, [.., 1 | 2, _, _]);
            if let Some(key) = record.key.filter(is_error) {
                latest.insert(key.to_vec(), record.value.map_or(0, <[u8]>::len));
            }
        }
    }
    latest.values().sum()
}

/// Fills the store with jobs, and rejects each with an error that names it. Returns their number.
fn reject_until_full(store: &Store) -> usize {
    let queue = store.topic("q", Queue).unwrap();
    let jobs = worker(&queue, &retries(5, 0));
    let mut count = 0;
    while queue
        .send_all(vec![Message::unkeyed("x".repeat(30_000))], NOW)
        .is_ok()
    {
        count += 1;
    }
    // The first job keeps its space, so that no letter can use the reserve.
    for job in &drain(&jobs)[1..] {
        let error = format!("error {}", job.offset);
        store.nack(job.token, Nack::Reject(error), NOW).unwrap();
    }
    count - 1
}

#[test]
fn dead_jobs_without_a_letter_are_listed_with_their_errors_after_a_kill() {
    let sim = Sim::new();
    let process = sim.start_with(limited(LIMIT));
    let queue = process.store().topic("q", Queue).unwrap();
    drop(queue.subscribe("slow").unwrap());
    let count = reject_until_full(process.store());
    let before = list(&queue);
    process.kill();

    let process = sim.start();
    let letters = list(&process.store().named("q"));
    assert_eq!(letters, before);
    assert!(letters.iter().any(|letter| letter.offset == Offset::NONE));
    let errors: Vec<_> = letters.iter().map(error_of).collect();
    let expected: Vec<_> = (1..=count).map(|n| format!("error {n}")).collect();
    assert_eq!(errors, expected);
}

#[test]
fn a_listing_has_the_dead_jobs_that_are_moved_while_it_runs() {
    let sim = Sim::new();
    let process = sim.start_with(limited(LIMIT));
    let queue = process.store().topic("q", Queue).unwrap();
    drop(queue.subscribe("slow").unwrap());
    let count = reject_until_full(process.store());
    let listing = reader(&queue.dead_letters("w"), |options| {
        options.stop_at_end = true;
    });
    admin::set_limit(process.store(), None).unwrap();
    sim.clock.advance(1000);
    drain(&worker(&queue, &retries(5, 0)));
    let letters: Vec<_> = std::iter::from_fn(|| listing.receive(NOW).ok()).collect();
    assert!(letters.iter().all(|letter| letter.offset != Offset::NONE));
    assert_eq!(letters.len(), count);
}

#[test]
fn the_errors_of_delayed_jobs_are_shared_bounded_and_deleted() {
    for are_equal in [true, false] {
        let sim = Sim::new();
        let process = sim.start_with(limited(LIMIT));
        let queue = process.store().topic("q", Queue).unwrap();
        queue
            .send_all(vec![Message::unkeyed("v"); 1200], NOW)
            .unwrap();
        let jobs = worker(&queue, &retries(5, 60_000));
        let held = drain(&jobs);
        for job in &held {
            let number = if are_equal { 0 } else { job.offset.0 };
            let error = format!("{number} {}", "e".repeat(2000));
            process
                .store()
                .nack(job.token, Nack::Retry(error), NOW)
                .unwrap();
        }
        process.kill();
        let texts_max = if are_equal { 513 } else { LIMIT as usize / 256 };
        assert!((513..texts_max + 3 * held.len()).contains(&stored_error_bytes(&sim)));

        let process = sim.start();
        // In a full store, the group can read no further.
        crate::limits::fill(&process.store().named("q"));
        let why = group_status(process.store()).blocked.unwrap();
        assert!(
            why.ends_with(&format!("after 1 attempts: 0 {}", "e".repeat(510))),
            "{why}"
        );
        sim.clock.advance(60_000);
        let jobs = worker(&process.store().named("q"), &retries(5, 0));
        for job in drain(&jobs) {
            process.store().ack(job.token, NOW).unwrap();
        }
        assert_eq!(stored_error_bytes(&sim), 0);
    }
}
