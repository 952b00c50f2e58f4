//! A waiting job keeps only its own record: the queue's finished records around it are removed.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::thread;
use std::time::Duration;

use klog::TopicKind::{History, Queue, Table};
use klog::store::{
    Delivery, JobFilter, JobState, Message, Nack, Setting, SubscribeOptions, Subscription, Topic,
    Transaction,
};
use klog::unstable::admin;
use klog::unstable::io::Volume;
use klog::unstable::io::sim::OpKind;
use klog::{BackupOptions, ErrorKind, Offset, Store};

use crate::setup::*;

const DAY: Duration = Duration::from_hours(24);

fn waits(job: &Delivery) -> bool {
    job.value.as_ref().unwrap()[0] == b'w'
}

/// Sends 10 jobs of 1 KB at a time, and finishes all but one in `period`, which waits for a day. Returns the offsets of those.
fn pass(store: &Store, jobs: &Subscription, count: usize, period: usize) -> Vec<i64> {
    let queue = store.named("q");
    let mut waiting = Vec::new();
    for first in (0..count).step_by(10) {
        let job = |n| Message::unkeyed([if n % period == 3 { b'w' } else { b'-' }; 1000]);
        queue
            .send_all((first..first + 10).map(job).collect(), NOW)
            .unwrap();
        for job in drain(jobs) {
            assert_eq!(job.missed, 0);
            if waits(&job) {
                waiting.push(job.offset.0);
                store.nack(job.token, Nack::Postpone(DAY), NOW).unwrap();
            } else {
                store.ack(job.token, NOW).unwrap();
            }
        }
    }
    waiting
}

fn offsets(records: &[Delivery]) -> Vec<i64> {
    records.iter().map(|record| record.offset.0).collect()
}

#[test]
fn many_times_the_space_passes_jobs_that_wait() {
    for bound in ["store", "topic", "disk"] {
        let sim = Sim::new();
        sim.fs.set_volume(Volume {
            bytes: 1 << 30,
            block_bytes: 4096,
        });
        let process = if bound == "store" {
            sim.start_with(limited(2 << 20))
        } else {
            sim.start()
        };
        let store = process.store();
        let queue = declare(store, "q", Queue, |options| {
            if bound == "topic" {
                options.max_bytes = Setting::Limit(1 << 20);
            }
        });
        let queue = queue.unwrap();
        let jobs = worker(&queue, &retries(5, 0));
        if bound == "disk" {
            sim.fs
                .set_capacity(sim.fs.bytes_used_below(Path::new("/")) + (3 << 20));
        }
        sim.fs.start_trace();
        let waiting = pass(store, &jobs, 12_000, 100);
        let mut writes = sim.fs.trace();
        writes.retain(|op| {
            op.kind == OpKind::Write
                && op.path.starts_with("/data/q-0")
                && op.path.extension().unwrap_or_default() == "cleaned"
        });
        let copied: usize = writes.iter().map(|op| op.bytes).sum();
        println!("{bound}: the cleaner has written {copied} bytes");
        assert!((1..3_000_000).contains(&copied), "{bound}: {copied}");
        let present = read(&queue);
        let status = topic_status(store, "q");
        assert!(
            present.len() < 4000 && present.iter().all(|record| record.missed == 0),
            "{bound}"
        );
        assert_eq!(status.records, present.len() as u64, "{bound}");
        let lag = present
            .iter()
            .filter(|record| record.offset.0 >= waiting[0])
            .count();
        assert_eq!(status.groups[0].lag, lag as u64, "{bound}");
        store.verify(&soon()).unwrap();
        process.kill();
        sim.fs.set_capacity(u64::MAX);
        sim.clock.advance(YEAR_MS);
        let process = sim.start();
        assert_eq!(
            offsets(&drain(&worker(&process.store().named("q"), &retries(5, 0)))),
            waiting
        );
    }
}

#[test]
fn a_full_disk_is_freed_wherever_in_its_segment_a_job_waits() {
    for before in [500, 1500, 2500] {
        let sim = Sim::new();
        sim.fs.set_volume(Volume {
            bytes: 1 << 30,
            block_bytes: 4096,
        });
        let process = sim.start();
        let store = process.store();
        let jobs = worker(&store.topic("q", Queue).unwrap(), &retries(5, 0));
        sim.fs
            .set_capacity(sim.fs.bytes_used_below(Path::new("/")) + (4 << 20));
        pass(store, &jobs, before, 1);
        let waiting = pass(store, &jobs, 8000, usize::MAX);
        assert_eq!(waiting, [before as i64 + 3]);
        // Of the records before it, at most those of its batch are left.
        assert!(offsets(&read(&store.named("q")))[..4].contains(&waiting[0]));
    }
}

#[test]
fn due_jobs_store_their_results_in_a_full_store_in_which_most_jobs_wait() {
    for is_transaction in [true, false] {
        let process = Sim::new().start_with(limited(4 << 20));
        let store = process.store();
        let queue = store.topic("q", Queue).unwrap();
        let results = store.topic("results", History).unwrap();
        let jobs = worker(&queue, &retries(5, 0));
        let job = |n| {
            vec![Message::unkeyed(
                [if n % 10 < 6 { b'w' } else { b'-' }; 2000],
            )]
        };
        let sent = (0..10_000)
            .take_while(|n| queue.send_all(job(*n), NOW).is_ok())
            .count();
        for _ in 0..sent {
            let job = jobs.receive(NOW).unwrap();
            if waits(&job) {
                store.nack(job.token, Nack::Postpone(DAY), NOW).unwrap();
                continue;
            }
            let result = || vec![Message::unkeyed([0; 1500])];
            let finish = || {
                if is_transaction {
                    return store.update(NOW, |tx| {
                        tx.send_all(&results, result()).and(tx.ack(job.token))
                    });
                }
                results.send_all(result(), &NOW.in_handler(true))?;
                store.ack(job.token, NOW)
            };
            // A call that may wait repeats itself after a compaction.
            finish()
                .or_else(|_| finish())
                .or_else(|_| finish())
                .unwrap();
        }
    }
}

#[test]
fn without_a_limit_the_background_compacts() {
    let sim = Sim::new();
    let process = sim.start();
    let store = process.store();
    let queue = store.topic("q", Queue).unwrap();
    admin::configure(
        &queue,
        vec![("segment.bytes".into(), Some("1048576".into()))],
    )
    .unwrap();
    let waiting = pass(store, &worker(&queue, &retries(5, 0)), 8000, 500);
    sim.clock.advance(60_000);
    process.tick();
    assert!(topic_status(store, "q").bytes < 1_100_000);
    assert_eq!(offsets(&read(&queue))[..10], waiting[..10]);
}

#[test]
fn every_group_keeps_its_records_and_a_rewind_replays_what_remains() {
    let process = Sim::new().start_with(limited(2 << 20));
    let store = process.store();
    let queue = store.topic("q", Queue).unwrap();
    let jobs = worker(&queue, &retries(5, 0));
    let slow = queue.subscribe("slow").unwrap();
    pass(store, &jobs, 1000, 2000);
    let fill = || {
        (0..10_000)
            .take_while(|_| {
                queue
                    .send_all(vec![Message::unkeyed([0; 1000])], NOW)
                    .is_ok()
            })
            .count()
    };
    let count = 1000 + fill();
    let all = drain(&slow);
    assert_eq!(all.len(), count);
    store.ack(all[899].token, NOW).unwrap();
    assert!(fill() > 500);
    admin::reset(&queue, "slow", vec![(0, Some(Offset(0)))]).unwrap();
    let again = drain(&slow);
    assert!(again.iter().all(|record| record.missed == 0));
    let again = offsets(&again);
    assert!(
        again.contains(&3)
            && !again.contains(&200)
            && (900..count as i64).all(|offset| again.contains(&offset))
    );
}

fn add(tx: &mut Transaction, sums: &Topic, key: &str, count: u64) -> klog::Result<()> {
    let sum = tx
        .get(sums, key, NOW)?
        .map_or(0, |found| text(&found).parse().unwrap());
    tx.send(sums, key, (sum + count).to_string())
}

/// Returns false if there was no job.
fn run_one(store: &Store, jobs: &Subscription) -> bool {
    let job = match jobs.receive(NOW) {
        Err(e) if e.kind() == ErrorKind::TimedOut => return false,
        job => job.unwrap(),
    };
    assert_eq!(job.missed, 0);
    if waits(&job) {
        store.nack(job.token, Nack::Postpone(DAY), &soon()).unwrap();
    } else {
        let finish =
            |tx: &mut Transaction| add(tx, &store.named("sums"), "done", 1).and(tx.ack(job.token));
        store.update(&soon(), finish).unwrap();
    }
    true
}

#[test]
fn a_backup_beside_compaction_has_the_record_of_each_unfinished_job() {
    let root = tempfile::tempdir().unwrap();
    let store = Store::open_with(root.path().join("data"), &limited(2 << 20), NOW).unwrap();
    let queue = store.topic("q", Queue).unwrap();
    let sums = store.topic("sums", Table).unwrap();
    let jobs = worker(&queue, &retries(5, 0));
    let is_done = AtomicBool::new(false);
    let mut backups = 0;
    thread::scope(|threads| {
        threads.spawn(|| {
            for round in 0..120 {
                let mut records = vec![Message::unkeyed(vec![b'-'; 20_000]); 4];
                records.extend((round % 3 == 0).then(|| Message::unkeyed("w")));
                let send = |tx: &mut Transaction| {
                    add(tx, &sums, "sent", records.len() as u64)
                        .and(tx.send_all(&queue, records.clone()))
                };
                store.update(&soon(), send).unwrap();
                while run_one(&store, &jobs) {}
            }
            is_done.store(true, SeqCst);
        });
        while !is_done.load(SeqCst) || backups == 0 {
            let backup = root.path().join("backup");
            store
                .backup(&backup, BackupOptions::default(), &soon())
                .unwrap();
            backups += 1;
            let dir = root.path().join("restored");
            let copied = std::process::Command::new("cp")
                .arg("-R")
                .args([&backup, &dir])
                .status();
            assert!(copied.unwrap().success());
            let restored = Store::open(&dir).unwrap();
            let jobs = worker(&restored.named("q"), &retries(5, 0));
            while run_one(&restored, &jobs) {}
            let sum = |key| {
                restored
                    .named("sums")
                    .get(key, NOW)
                    .unwrap()
                    .map_or(0, |found| text(&found).parse().unwrap())
            };
            let delayed = group_status(&restored).delayed;
            assert_eq!(sum("done") + delayed, sum("sent"));
            assert_eq!(
                read(&restored.named("q"))
                    .iter()
                    .filter(|record| waits(record))
                    .count() as u64,
                delayed
            );
            restored.close().unwrap();
            std::fs::remove_dir_all(dir).unwrap();
        }
    });
    println!("{backups} backups");
}

#[test]
fn refused_sends_do_not_read_the_first_batch_again_after_each_acknowledgement() {
    let sim = Sim::new();
    let process = sim.start_with(limited(8 << 20));
    let queue = process.store().topic("q", Queue).unwrap();
    let member = queue.subscribe("g").unwrap();
    let batch = || (0..500).map(|_| Message::unkeyed([0; 1000])).collect();
    while queue.send_all(batch(), NOW).is_ok() {}
    let records = drain(&member);
    let before = sim.fs.counts().bytes_read;
    for record in &records[..40] {
        process.store().ack(record.token, NOW).unwrap();
        assert_eq!(
            queue.send_all(batch(), NOW).unwrap_err().kind(),
            klog::ErrorKind::LogFull
        );
    }
    let read = sim.fs.counts().bytes_read - before;
    assert!(read < 4 * 500_000, "{read}");
}

#[test]
fn an_unfinished_record_does_not_keep_the_earlier_ones_of_its_batch() {
    for options in [retries(5, 0), SubscribeOptions::default()] {
        let sim = Sim::new();
        let process = sim.start_with(limited(8 << 20));
        let store = process.store();
        let names = ["a", "b", "c", "d", "e"];
        for name in names {
            let queue = store.topic(name, Queue).unwrap();
            let jobs = worker(&queue, &options);
            let batch = (0..90).map(|_| Message::unkeyed([0; 10_000]));
            queue.send_all(batch.collect(), NOW).unwrap();
            for job in &drain(&jobs)[..89] {
                store.ack(job.token, NOW).unwrap();
            }
        }
        // The live data stays below half of the limit.
        let history = store.topic("h", History).unwrap();
        for _ in 0..34 {
            let record = Message::unkeyed(vec![0; 100_000]);
            history.send_all(vec![record], NOW).unwrap();
        }
        store.verify(&soon()).unwrap();
        process.kill();
        let process = sim.start();
        for name in names {
            let rest = drain(&worker(&process.store().named(name), &options));
            assert_eq!((offsets(&rest), rest[0].missed), (vec![89], 0));
        }
    }
}

/// A queue with 4 MB of finished jobs, whose job at offset 1 was rejected and requeued. With `first_waits`, that at offset 0 is delayed.
fn with_requeued_job(store: &Store, segment_bytes: u32, first_waits: bool) -> Topic {
    let queue = store.topic("q", Queue).unwrap();
    let segments = vec![("segment.bytes".into(), Some(segment_bytes.to_string()))];
    admin::configure(&queue, segments).unwrap();
    let first_two = ["first", "requeued"].map(Message::unkeyed);
    queue.send_all(first_two.into(), NOW).unwrap();
    let jobs = worker(&queue, &retries(5, 0));
    let held = drain(&jobs);
    if first_waits {
        store.nack(held[0].token, Nack::Postpone(DAY), NOW).unwrap();
    } else {
        store.ack(held[0].token, NOW).unwrap();
    }
    let rejection = Nack::Reject(String::new());
    store.nack(held[1].token, rejection, NOW).unwrap();
    pass(store, &jobs, 4000, 1);
    drop(jobs);
    assert_eq!(queue.requeue("w", NOW).unwrap(), 1);
    queue
}

fn rewind(queue: &Topic) {
    admin::reset(queue, "w", vec![(0, Some(Offset(0)))]).unwrap();
}

fn runs_of_requeued_job(queue: &Topic) -> usize {
    let ran = drain(&worker(queue, &retries(5, 0)));
    ran.iter().filter(|job| text(job) == "requeued").count()
}

#[test]
fn a_rewind_keeps_a_requeued_job_whose_original_was_compacted_after_a_read() {
    let sim = Sim::new();
    let process = sim.start();
    let queue = with_requeued_job(process.store(), 1 << 20, true);
    // This leaves a cursor that has read the original ahead.
    let delayed = with(|filter: &mut JobFilter| {
        (filter.group, filter.state) = (Some("w".into()), Some(JobState::Delayed));
    });
    queue.list_jobs(&delayed, None, 1, NOW).unwrap();
    sim.clock.advance(60_000);
    process.tick();
    assert!(!offsets(&read(&queue)).contains(&1));
    rewind(&queue);
    assert_eq!(runs_of_requeued_job(&queue), 1);
}

#[test]
fn a_rewind_keeps_a_requeued_job_whose_original_is_being_deleted() {
    let sim = Sim::new();
    let process = sim.start();
    let queue = with_requeued_job(process.store(), 8 << 20, false);
    sim.clock.advance(600_000);
    // Retention has decided to delete the only segment, and waits in the sync of its roll.
    let calls: [&(dyn Fn() + Sync); 2] = [&|| process.tick(), &|| rewind(&queue)];
    sim.gate.hold(calls, || assert!(sim.gate.is_holding()));
    assert_eq!(runs_of_requeued_job(&queue), 1);
}
