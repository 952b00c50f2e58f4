//! The stored forms of a store keep their meaning.

use std::io::Read;
use std::time::Duration;

use klog::FileSystem;
use klog::TopicKind::{Queue, Table};
use klog::io::{OpenMode, create_dir_all};
use klog::store::{Nack, Setting};

use crate::setup::*;

const FIXTURE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/data/store-v1.tar.gz");

/// A killed store with an active member, and with a job in each phase.
fn write() -> Sim {
    let (sim, mut options) = (Sim::new(), retries(5, 1000));
    options.work.as_mut().unwrap().time_limit = Some(Duration::from_mins(1));
    let process = sim.start_with(limited(8 << 20));
    let (store, queue) = (process.store(), process.store().topic("q", Queue).unwrap());
    send(
        &declare(store, "t", Table, |options| {
            (options.partitions, options.max_bytes) = (Some(2), Setting::Limit(1 << 20));
        })
        .unwrap(),
        "a1",
    );
    send(&queue, "held later finished requeued dead last");
    let (member, workers) = (queue.subscribe("z").unwrap(), worker(&queue, &options));
    let jobs = drain(&workers);
    store.ack(drain(&member)[3].token, NOW).unwrap();
    store
        .nack(jobs[1].token, Nack::Retry(String::new()), NOW)
        .unwrap();
    store.ack(jobs[2].token, NOW).unwrap();
    store
        .nack(jobs[3].token, Nack::Reject(String::new()), NOW)
        .unwrap();
    queue.requeue("w", NOW).unwrap();
    store
        .nack(jobs[4].token, Nack::Reject(String::new()), NOW)
        .unwrap();
    process.kill();
    sim
}

fn unpack() -> Sim {
    let (sim, mut archive) = (
        Sim::new(),
        tar::Archive::new(flate2::read::GzDecoder::new(
            std::fs::File::open(FIXTURE).unwrap(),
        )),
    );
    for mut entry in archive
        .entries()
        .unwrap()
        .map(Result::unwrap)
        .filter(|entry| entry.header().entry_type().is_file())
    {
        let (path, mut content) = (
            std::path::Path::new("/").join(entry.path().unwrap()),
            Vec::new(),
        );
        entry.read_to_end(&mut content).unwrap();
        create_dir_all(&sim.fs, path.parent().unwrap()).unwrap();
        sim.fs
            .open(&path, OpenMode::Create)
            .unwrap()
            .write_at(&content, 0)
            .unwrap();
    }
    sim
}

#[test]
fn version_1_and_the_present_one_hold_the_same() {
    for sim in [unpack(), write()] {
        let store = sim.start().store().clone();
        let (queue, table, mut done) = (store.named("q"), topic_status(&store, "t"), Vec::new());
        assert_eq!(store.status(NOW).unwrap().max_bytes, Some(8 << 20));
        assert_eq!(
            (table.kind, table.partitions, table.max_bytes),
            (Some(Table), 2, Some(1 << 20))
        );
        assert_eq!(texts(&drain(&queue.subscribe("z").unwrap())), "dead last");
        let workers = worker(&queue, &retries(5, 0));
        for _ in 0..2 {
            while let Ok(job) = workers.receive(NOW) {
                done.push(format!("{} {}", text(&job), job.attempt));
                store.ack(job.token, NOW).unwrap();
            }
            sim.clock.advance(1000);
        }
        assert_eq!(done, ["held 2", "requeued 1", "later 2", "last 1"]);
        assert_eq!(texts(&read(&queue.dead_letters("w"))), "dead");
    }
}
