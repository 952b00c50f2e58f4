//! Handlers finish a backlog that was accepted under a higher limit.

use std::path::Path;

use klog::TopicKind::{History, Queue, Ring, Table};
use klog::store::{Message, Setting, Store, StoreOptions, Topic};
use klog::unstable::admin;
use klog::{FileSystem, Patience};

use crate::setup::*;

const MIB: u64 = 1 << 20;
const JOB_BYTES: usize = 20_000;

fn send_jobs(queue: &Topic, count: usize) {
    for _ in 0..count / 10 {
        let jobs = vec![Message::unkeyed(vec![0; JOB_BYTES]); 10];
        queue.send_all(jobs, NOW).unwrap();
    }
}

/// Finishes `count` of the large jobs. Each sends `bytes` to the topic `out`. A refused send is repeated for a few seconds.
fn finish(sim: &Sim, store: &Store, count: usize, out: &str, bytes: usize) {
    let member = worker(&store.named("q"), &retries(1, 0));
    for number in 0..count {
        let job = member.receive(NOW).unwrap();
        let output = || vec![Message::new(job.offset.to_string(), vec![1; bytes])];
        let patience = Patience::NONE.for_job(job.token);
        let mut sent = store.named(out).send_all(output(), &patience);
        for _ in 0..3 {
            if sent.is_err() {
                sim.clock.advance(1000);
                sent = store.named(out).send_all(output(), &patience);
            }
        }
        sent.unwrap_or_else(|e| panic!("job {number} for {out}: {e}"));
        store.ack(job.token, NOW).unwrap();
    }
}

fn has_grace(sim: &Sim) -> bool {
    let files = sim.fs.files_below(Path::new("/data"));
    let (_, content) = (files.iter().find(|(path, _)| path.ends_with("klog.store"))).unwrap();
    String::from_utf8_lossy(content).contains("grace.bytes")
}

#[test]
fn handlers_of_every_kind_of_topic_finish_after_restarts_with_a_lower_limit() {
    // The store stays below the first limit, and far exceeds the second.
    for limit in [16 * MIB, 4 * MIB] {
        for kind in [Table, History, Queue, Ring] {
            println!("{kind} under {limit}");
            let sim = Sim::new();
            let process = sim.start_with(limited(32 * MIB));
            send_jobs(&process.store().topic("q", Queue).unwrap(), 740);
            process.store().topic("out", kind).unwrap();
            process.store().close().unwrap();
            for count in [1, 9, 730] {
                let process = sim.start_with(limited(limit));
                assert!(has_grace(&sim));
                finish(&sim, process.store(), count, "out", 500);
                for _ in 0..2 {
                    sim.clock.advance(2000);
                    process.tick();
                }
                process.kill();
            }
            let process = sim.start_with(limited(limit));
            send_jobs(&process.store().named("q"), 50);
            process.tick();
            assert!(!has_grace(&sim));
        }
    }
}

#[test]
fn a_large_backlog_finishes_after_its_store_has_got_a_limit() {
    let sim = Sim::new();
    let process = sim.start();
    let store = process.store();
    send_jobs(&store.topic("q", Queue).unwrap(), 7400);
    store.topic("out", Table).unwrap();
    admin::set_limit(store, Some(160 * MIB)).unwrap();
    finish(&sim, store, 7400, "out", 2);
}

#[test]
fn handlers_finish_after_a_low_limit_was_raised_a_little() {
    let sim = Sim::new();
    let process = sim.start_with(limited(32 * MIB));
    let store = process.store();
    send_jobs(&store.topic("q", Queue).unwrap(), 740);
    send_jobs(&store.topic("out", Queue).unwrap(), 50);
    for limit in [2 * MIB, 16 * MIB] {
        admin::set_limit(store, Some(limit)).unwrap();
    }
    finish(&sim, store, 740, "out", 500);
}

#[test]
fn restarts_and_other_limits_do_not_renew_the_space_of_handlers_that_finish_nothing() {
    let sim = Sim::new();
    let process = sim.start_with(limited(16 * MIB));
    send_jobs(&process.store().topic("q", Queue).unwrap(), 500);
    process.store().topic("out", History).unwrap();
    admin::set_limit(process.store(), Some(8 * MIB)).unwrap();
    process.store().close().unwrap();
    let mut stored = 0;
    for limit in [None, Some(7 * MIB), Some(8 * MIB)].repeat(4) {
        let process = sim.start_with(limit.map_or_else(StoreOptions::default, limited));
        let out = process.store().named("out");
        let patience = Patience::NONE.in_handler(true);
        while (out.send_all(vec![Message::unkeyed([0; 5000])], &patience)).is_ok() {
            stored += 5000;
        }
        assert!(out.send_all(vec![Message::unkeyed("x")], NOW).is_err());
        process.kill();
    }
    assert!((MIB / 4..MIB * 9 / 16).contains(&stored), "{stored}");
    assert!(sim.fs.stat(Path::new("/data/klog.store")).is_ok() && has_grace(&sim));
}

#[test]
fn jobs_that_send_to_their_own_queue_finish_after_its_limit_was_lowered() {
    for restarts in [false, true] {
        let sim = Sim::new();
        let mut process = sim.start();
        let limit_to = |store: &Store, bytes| {
            let limit = Setting::Limit(bytes);
            declare(store, "q", Queue, |options| options.max_bytes = limit).unwrap()
        };
        send_jobs(&limit_to(process.store(), 16 * MIB), 500);
        limit_to(process.store(), 8 * MIB);
        if restarts {
            process.kill();
            process = sim.start();
        }
        let queue = process.store().named("q");
        assert!(queue.send_all(vec![Message::unkeyed("x")], NOW).is_err());
        finish(&sim, process.store(), 500, "q", 5000);
    }
}

#[test]
fn a_table_beyond_its_lowered_limit_takes_smaller_values_but_no_new_key() {
    let process = Sim::new().start();
    let limit_to = |bytes| {
        let limit = Setting::Limit(bytes);
        declare(process.store(), "t", Table, |options| {
            options.max_bytes = limit;
        })
        .unwrap()
    };
    let table = limit_to(4 * MIB);
    for key in 0..100 {
        table.send(key.to_string(), vec![0; JOB_BYTES]).unwrap();
    }
    limit_to(MIB);
    assert!(table.send_all(vec![Message::new("new", "v")], NOW).is_err());
    for key in 0..100 {
        let smaller = vec![Message::new(key.to_string(), "v")];
        table.send_all(smaller, NOW).unwrap();
    }
    table.send_all(vec![Message::new("new", "v")], NOW).unwrap();
}
