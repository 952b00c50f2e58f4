//! `max_age` holds for receives and gets before retention has deleted anything.

use klog::TopicKind::{self, History, Queue, Ring, Table};
use klog::store::{Delivery, Message, Nack, Setting, Start, StoreOptions, Topic};
use klog::{FileSystem, Store, TimestampMs};

use crate::setup::*;

const MAX_AGE_MS: i64 = 60_000;

fn expiring(store: &Store, name: &str, kind: TopicKind) -> Topic {
    declare(store, name, kind, |options| {
        options.max_age_ms = Setting::Limit(MAX_AGE_MS as u64);
    })
    .unwrap()
}

fn with_missed(records: &[Delivery]) -> Vec<(&str, u64)> {
    records
        .iter()
        .map(|record| (text(record), record.missed))
        .collect()
}

#[test]
fn every_kind_of_subscription_counts_expired_records_as_missed() {
    let sim = Sim::new();
    let process = sim.start();
    let queue = expiring(process.store(), "q", Queue);
    let records = "OOaObcOd".chars().map(|letter| {
        let mut record = Message::unkeyed(letter.to_string());
        record.timestamp = Some(sim.now().0 - MAX_AGE_MS - i64::from(letter == 'O'));
        record
    });
    queue.send_all(records.collect(), NOW).unwrap();
    let viewer = sim.start_with(with(|options: &mut StoreOptions| options.read_only = true));
    let subscriptions = [
        reader(&queue, |_| ()),
        reader(&viewer.store().named("q"), |_| ()),
        queue.subscribe("g").unwrap(),
        worker(&queue, &retries(1, 0)),
    ];
    for subscription in subscriptions {
        let records: Vec<_> = std::iter::from_fn(|| subscription.receive(NOW).ok()).collect();
        assert_eq!(
            with_missed(&records),
            [("a", 2), ("b", 1), ("c", 0), ("d", 1)]
        );
    }
}

#[test]
fn a_record_that_expires_after_it_was_read_ahead_is_not_delivered() {
    let sim = Sim::new();
    let process = sim.start();
    let queue = expiring(process.store(), "q", Queue);
    send(&queue, "a b c");
    sim.clock.advance(MAX_AGE_MS);
    send(&queue, "d");
    let subscriptions = [
        reader(&queue, |_| ()),
        queue.subscribe("g").unwrap(),
        worker(&queue, &retries(1, 0)),
    ];
    for subscription in &subscriptions {
        assert_eq!(text(&subscription.receive(NOW).unwrap()), "a");
    }
    sim.clock.advance(1);
    for subscription in &subscriptions {
        assert_eq!(with_missed(&drain(subscription)), [("d", 2)]);
    }
}

#[test]
fn an_expired_job_releases_its_key() {
    let sim = Sim::new();
    let process = sim.start();
    let queue = expiring(process.store(), "q", Queue);
    send(&queue, "a1");
    let jobs = worker(&queue, &retries(5, 3_600_000));
    let job = jobs.receive(NOW).unwrap();
    process
        .store()
        .nack(job.token, Nack::Retry(String::new()), NOW)
        .unwrap();
    sim.clock.advance(MAX_AGE_MS);
    send(&queue, "a2");
    assert_eq!(drain(&jobs), []);
    sim.clock.advance(1);
    assert_eq!(with_missed(&drain(&jobs)), [("a2", 1)]);
}

#[test]
fn an_expired_key_is_absent_for_a_get_and_for_its_condition() {
    for kind in [Table, History] {
        let sim = Sim::new();
        let process = sim.start();
        let topic = expiring(process.store(), "t", kind);
        send(&topic, "a1");
        sim.clock.advance(MAX_AGE_MS);
        assert!(topic.get("a", NOW).unwrap().is_some());
        sim.clock.advance(1);
        let mut seen = Vec::new();
        let updated = process.store().update(NOW, |tx| {
            assert!(seen.len() < 3);
            seen.push(tx.get(&topic, "a", NOW)?.map(|found| found.offset.0));
            if seen.len() == 1 {
                send(&topic, "a2");
                sim.clock.advance(MAX_AGE_MS);
            } else {
                sim.clock.advance(1);
            }
            Ok::<_, klog::Error>(())
        });
        assert_eq!((updated.is_ok(), seen), (true, vec![None, Some(1)]));
        let mut has_run = false;
        let inserted = process.store().update(NOW, |tx| {
            assert_eq!(tx.get(&topic, "a", NOW)?, None);
            assert!(!std::mem::replace(&mut has_run, true));
            tx.send(&topic, "a", "a3")
        });
        inserted.unwrap();
    }
}

#[test]
fn a_time_is_found_after_a_segment_whose_newest_record_is_gone() {
    let sim = Sim::new();
    let process = sim.start();
    let queue = declare(process.store(), "q", Queue, |options| {
        options.max_age_ms = Setting::Limit(MAX_AGE_MS as u64);
        options.max_bytes = Setting::Limit(200_000);
    })
    .unwrap();
    let jobs = worker(&queue, &retries(5, 3_600_000));
    let fail = |word: &str| {
        send(&queue, word);
        let job = jobs.receive(NOW).unwrap();
        let nack = Nack::Retry(String::new());
        process.store().nack(job.token, nack, NOW).unwrap();
    };
    fail("old");
    sim.clock.advance(MAX_AGE_MS);
    // Compaction leaves the first segment with the old job, and an empty batch that has a newer timestamp.
    for _ in 0..100 {
        queue.send("k", [0; 5000]).unwrap();
        let job = jobs.receive(NOW).unwrap();
        process.store().ack(job.token, NOW).unwrap();
    }
    fail("new");
    let since = reader(&queue, |options| options.start = Start::Time(sim.now()));
    assert_eq!(drain(&since).last().map(text), Some("new"));
    sim.clock.advance(1);
    assert_eq!(drain(&jobs), []);
    assert_eq!(group_status(process.store()).delayed, 1);
}

#[test]
fn compaction_does_not_keep_an_expired_value_on_the_disk() {
    let sim = Sim::new();
    let process = sim.start();
    let table = expiring(process.store(), "t", Table);
    let is_stored = || {
        let files = sim.fs.files_below("/data/t-0".as_ref());
        let has_value = |content: &[u8]| content.windows(6).any(|bytes| bytes == b"secret");
        files.iter().any(|(_, content)| has_value(content))
    };
    table.send("cold", "secret").unwrap();
    // Each round starts a segment, and makes the table dirty enough for a pass.
    for round in 0..12 {
        assert!(round > 3 || is_stored());
        for _ in 0..30 {
            table.send("hot", [0; 1000]).unwrap();
        }
        process.tick();
        sim.clock.advance(MAX_AGE_MS / 4);
    }
    assert!(!is_stored());
}

const AHEAD_MS: i64 = 1_800_000;

/// Sends a megabyte to `t`, of which the records that `is_ahead` selects are dated in the future.
fn send_megabyte(sim: &Sim, topic: &Topic, round: usize, is_ahead: impl Fn(usize) -> bool) {
    for number in 80 * round..80 * (round + 1) {
        let mut record = Message::new(number.to_string(), [0; 12_000]);
        record.timestamp = is_ahead(number).then(|| sim.now().0 + AHEAD_MS);
        topic.send_all(vec![record], NOW).unwrap();
    }
}

/// Gives the new segments of `t` a modification time. The simulated disk only counts its writes.
fn date_new_segments(sim: &Sim, time: TimestampMs) {
    for (path, _) in sim.fs.files_below("/data/t-0".as_ref()) {
        if sim.fs.stat(&path).unwrap().modified.0 < YEAR_MS {
            sim.fs.set_modified(&path, time).unwrap();
        }
    }
}

fn expiring_within_limit(store: &Store, kind: TopicKind) -> Topic {
    declare(store, "t", kind, |options| {
        options.max_age_ms = Setting::Limit(MAX_AGE_MS as u64);
        options.max_bytes = Setting::Limit(3 << 20);
    })
    .unwrap()
}

#[test]
fn records_from_a_fast_clock_do_not_keep_expired_ones() {
    // The fast clock dates one record, or some in each segment.
    for (period, rounds) in [(usize::MAX, 40), (4, 5)] {
        for kind in [Table, History, Queue, Ring] {
            let sim = Sim::new();
            let process = sim.start();
            let topic = expiring_within_limit(process.store(), kind);
            for round in 0..rounds {
                send_megabyte(&sim, &topic, round, |number| number % period == 0);
                date_new_segments(&sim, sim.now());
                sim.clock.advance(MAX_AGE_MS + 1);
                process.tick();
                let bytes = topic_status(process.store(), "t").bytes;
                assert!(bytes < 3 << 19, "{kind} has {bytes} in round {round}");
            }
        }
    }
}

#[test]
fn a_small_step_back_of_the_clock_does_not_keep_expired_records() {
    for kind in [Table, History, Queue] {
        let sim = Sim::new();
        let process = sim.start();
        let topic = expiring_within_limit(process.store(), kind);
        for round in 0..6 {
            let error_ms = if round == 0 { AHEAD_MS } else { 0 };
            sim.clock.set_error(error_ms);
            send_megabyte(&sim, &topic, round, |_| false);
            date_new_segments(&sim, TimestampMs(sim.now().0 + error_ms));
            sim.clock.advance(MAX_AGE_MS + 1);
        }
    }
}

#[test]
fn a_record_from_a_fast_clock_stays_for_the_maximum_age() {
    // A copy may have lost the modification times, which then say nothing.
    for (has_times, age_ms) in [(true, MAX_AGE_MS), (false, AHEAD_MS / 2)] {
        let sim = Sim::new();
        let process = sim.start();
        let table = expiring_within_limit(process.store(), Table);
        send_megabyte(&sim, &table, 0, |_| true);
        if has_times {
            date_new_segments(&sim, sim.now());
        }
        sim.clock.advance(age_ms);
        process.tick();
        assert_eq!(read(&table).len(), 80);
    }
}
