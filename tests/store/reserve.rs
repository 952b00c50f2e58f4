//! What may use the reserve of a full store, and what the reserve takes of a disk.

use std::path::Path;
use std::time::Duration;

use klog::ErrorKind;
use klog::TopicKind::{History, Queue, Table};
use klog::store::{
    Delivery, JobFilter, JobState, Message, Nack, Setting, SimProcess, StoreOptions, Topic, When,
};
use klog::unstable::io::Volume;
use klog::unstable::io::sim::OpKind;

use crate::limits::{fill, numbered};
use crate::setup::*;
use crate::support::random::Random;

const BYTES: u64 = 4 << 20;
const JOB_BYTES: usize = 2000;
const DAY: When = When::After(Duration::from_hours(24));

fn on_disk(bytes: u64) -> (Sim, SimProcess) {
    let sim = Sim::new();
    sim.fs.set_volume(Volume {
        bytes,
        block_bytes: 4096,
    });
    sim.fs.set_capacity(bytes);
    let process = sim.start();
    (sim, process)
}

/// Runs a test under a limit, and on a disk of that size.
fn under_each_bound(test: impl Fn(&Sim, &klog::Store)) {
    let sim = Sim::new();
    test(&sim, sim.start_with(limited(BYTES)).store());
    let (sim, process) = on_disk(BYTES);
    test(&sim, process.store());
}

#[test]
fn a_table_that_fills_the_store_is_emptied_in_any_order() {
    under_each_bound(|_, store| {
        let table = declare(store, "t", Table, |options| {
            options.config = vec![("delete.retention.ms".into(), "0".into())];
        })
        .unwrap();
        let key = |number: usize| number.to_string();
        let put = |first: usize| {
            let rows = (first..first + 20).map(|number| Message::new(key(number), [0; 300]));
            table.send_all(rows.collect(), NOW)
        };
        let count = 20
            * (0..10_000)
                .take_while(|step| put(20 * step).is_ok())
                .count();
        // The prime visits each key once, and all segments in turn.
        for step in 0..count / 2 {
            let tombstone = Message::tombstone(key(step * 104_729 % count));
            table.send_all(vec![tombstone], NOW).unwrap();
        }
        put(count).unwrap();
    });
}

#[test]
fn updates_of_a_full_table_leave_space_to_shrink_it() {
    under_each_bound(|_, store| {
        let table = store.topic("t", Table).unwrap();
        let put = |key: usize, bytes: usize| {
            table.send_all(vec![Message::new(key.to_string(), vec![0; bytes])], NOW)
        };
        let count = (0..10_000)
            .take_while(|key| put(*key, 8000).is_ok())
            .count();
        let mut random = Random::new(1);
        let updated = (0..200)
            .take_while(|_| put(random.below(count), 8000).is_ok())
            .count();
        assert!(updated > 0);
        (0..count / 4).for_each(|key| drop(put(4 * key, 1).unwrap()));
        put(count, 8000).unwrap();
    });
}

#[test]
fn the_letters_of_expired_jobs_leave_space_to_fire_a_timer() {
    under_each_bound(|sim, store| {
        let queue = store.topic("q", Queue).unwrap();
        queue
            .send_later(numbered(0).remove(0), DAY, None, NOW)
            .unwrap();
        let history = declare(store, "h", History, |options| {
            options.max_age_ms = Setting::Limit(60_000);
        })
        .unwrap();
        let groups = ["a", "b", "c", "d"].map(|group| {
            history
                .subscribe_with(Some(group), &retries(1, 0), NOW)
                .unwrap()
        });
        fill(&history);
        for job in groups.iter().flat_map(drain) {
            if job.offset.0 % 3 == 0 {
                store
                    .nack(job.token, Nack::Reject("bad".into()), NOW)
                    .unwrap();
            } else {
                store.ack(job.token, NOW).unwrap();
            }
        }
        for _ in 0..20 {
            sim.clock.advance(60_000);
            assert_eq!(groups.iter().flat_map(drain).count(), 0);
        }
        let scheduled = with(|filter: &mut JobFilter| filter.state = Some(JobState::Scheduled));
        assert_eq!(queue.retry_jobs(&scheduled, NOW).unwrap(), 1);
    });
}

#[test]
fn the_tombstones_of_tiny_values_leave_space_to_free_more() {
    under_each_bound(|_, store| {
        let (table, queue) = (
            store.topic("t", Table).unwrap(),
            store.topic("q", Queue).unwrap(),
        );
        let rows = (0..20_000).map(|number: u32| Message::new(number.to_be_bytes(), "v"));
        table.send_all(rows.collect(), NOW).unwrap();
        table.send("large", vec![0; 20_000]).unwrap();
        queue
            .send_later(Message::unkeyed("later"), DAY, Some("id"), NOW)
            .unwrap();
        fill(&store.topic("h", History).unwrap());
        let delete = |key: &[u8]| table.send_all(vec![Message::tombstone(key)], NOW);
        let deleted = (0..20_000_u32)
            .take_while(|number| delete(&number.to_be_bytes()).is_ok())
            .count();
        assert!((300..19_999).contains(&deleted), "{deleted}");
        assert!(
            delete(&19_999_u32.to_be_bytes())
                .unwrap_err()
                .message()
                .contains("delete.retention.ms")
        );
        assert!(delete(b"absent").is_err());
        assert!(queue.cancel_send("id", NOW).unwrap());
        delete(b"large").unwrap();
    });
}

#[test]
fn a_result_that_exceeds_the_reserve_makes_way_for_other_jobs() {
    under_each_bound(|_, store| {
        let (queue, results) = (
            store.topic("q", Queue).unwrap(),
            store.topic("h", History).unwrap(),
        );
        queue
            .send_all(vec![Message::unkeyed(vec![0; 900_000])], NOW)
            .unwrap();
        let jobs = worker(&queue, &retries(1, 0));
        fill(&queue);
        let large = jobs.receive(NOW).unwrap();
        let stored = store.update(NOW, |tx| {
            tx.send_all(&results, vec![Message::unkeyed(vec![0; 800_000])])?;
            tx.ack(large.token)
        });
        assert!(stored.is_err());
        fails(store.ack(large.token, NOW), ErrorKind::NotHeld, "");
        assert_eq!(text(&jobs.receive(NOW).unwrap()), "0");
    });
}

#[test]
fn a_dead_job_does_not_keep_a_full_history_from_expiring() {
    under_each_bound(|sim, store| {
        let history = declare(store, "h", History, |options| {
            options.max_age_ms = Setting::Limit(60_000);
        })
        .unwrap();
        let jobs = worker(&history, &retries(1, 0));
        let count = fill(&history);
        let held = drain(&jobs);
        store
            .nack(held[0].token, Nack::Reject("bad".into()), NOW)
            .unwrap();
        store
            .ack_many(held[1..].iter().map(|job| job.token), NOW)
            .unwrap();
        sim.clock.advance(120_000);
        assert!(
            history
                .send_all(numbered(0), NOW)
                .unwrap_err()
                .message()
                .contains("the dead job at offset 0")
        );
        assert_eq!(drain(&jobs), []);
        assert!(fill(&history) > count * 9 / 10);
        assert_eq!(texts(&read(&history.dead_letters("w"))), "0");
    });
}

#[test]
fn a_smaller_value_replaces_a_larger_one_in_a_compressed_table() {
    under_each_bound(|_, store| {
        let table = declare(store, "t", Table, |options| {
            options.config = vec![("compression.type".into(), "lz4".into())];
        })
        .unwrap();
        let mut random = Random::new(1);
        // Each value compresses to a quarter.
        let mut put = |key: usize, bytes: usize| {
            let part: Vec<_> = (0..bytes / 4).map(|_| random.u64() as u8).collect();
            table.send_all(vec![Message::new(key.to_string(), part.repeat(4))], NOW)
        };
        let count = (0..10_000)
            .take_while(|key| put(*key, 20_000).is_ok())
            .count();
        fill_with_small_records(store);
        put(count / 2, 8000).unwrap();
    });
}

fn fill_with_small_records(store: &klog::Store) {
    let table = store.named("t");
    let put = |key: &u32| {
        table
            .send_all(vec![Message::new(key.to_be_bytes(), "")], NOW)
            .is_ok()
    };
    assert!((0..1000).take_while(put).count() < 1000);
}

#[test]
fn further_groups_leave_space_to_cancel_a_timer() {
    under_each_bound(|_, store| {
        let queue = store.topic("q", Queue).unwrap();
        queue
            .send_later(Message::unkeyed("later"), DAY, Some("id"), NOW)
            .unwrap();
        fill(&store.topic("h", History).unwrap());
        let subscribe = |number: &u32| {
            queue
                .subscribe_with(Some(&format!("g{number}")), &retries(1, 0), NOW)
                .is_ok()
        };
        assert!((0..30).take_while(subscribe).count() > 0);
        assert!(queue.cancel_send("id", NOW).unwrap());
    });
}

#[test]
fn the_reserve_grows_and_shrinks_with_the_store() {
    let (sim, process) = on_disk(1 << 30);
    let store = process.store();
    let used = || sim.fs.bytes_used_below(Path::new("/"));
    let queue = store.topic("q", Queue).unwrap();
    let jobs = worker(&queue, &retries(1, 0));
    assert!(used() < 1_000_000, "{}", used());
    for number in 0..200 {
        queue.send_all(numbered(number), NOW).unwrap();
    }
    assert!((8_000_000..10_000_000).contains(&used()), "{}", used());
    for job in drain(&jobs) {
        store.ack(job.token, NOW).unwrap();
    }
    for _ in 0..4 {
        sim.clock.advance(1000);
        process.tick();
    }
    assert!(used() < 1_000_000, "{}", used());
}

#[test]
fn the_reserve_leaves_a_part_of_the_limit_to_the_file_system() {
    let sim = Sim::new();
    sim.fs.set_volume(Volume {
        bytes: 1 << 30,
        block_bytes: 4096,
    });
    let process = sim.start_with(limited(BYTES));
    // A history leaves no share for handlers, so the reserve file gets all that it may have.
    fill(&process.store().topic("h", History).unwrap());
    sim.clock.advance(1000);
    process.tick();
    let used = sim.fs.disk_usage(Path::new("/"), 4096);
    assert!(used > BYTES - BYTES / 16, "{used}");
    assert!(used <= BYTES - BYTES / 128, "{used}");
}

fn full_ratio(store: &klog::Store) -> f64 {
    let metrics = store.metrics(NOW).unwrap();
    let mut values = metrics
        .lines()
        .filter_map(|line| line.strip_prefix("klog_store_full_ratio "));
    values.next().unwrap().parse().unwrap()
}

#[test]
fn the_alert_fires_before_a_send_is_refused() {
    for (kind, partitions) in [(Queue, 1), (Queue, 8), (History, 5)] {
        let dir = tempfile::tempdir().unwrap();
        let store = klog::Store::open_with(dir.path(), &limited(2 << 20), NOW).unwrap();
        let topic = declare(&store, "q", kind, |options| {
            options.partitions = Some(partitions);
        })
        .unwrap();
        assert!(full_ratio(&store) < 0.4, "{kind}: {}", full_ratio(&store));
        fill(&topic);
        let options = with(|options: &mut klog::store::StoreOptions| options.read_only = true);
        let reader = klog::Store::open_with(dir.path(), &options, NOW).unwrap();
        for store in [&store, &reader] {
            assert!(full_ratio(store) > 0.95, "{kind}: {}", full_ratio(store));
            assert!(store.status(NOW).unwrap().bytes > 1 << 20);
        }
    }
}

/// Writes the keys from 0 on, with values of 10 kB, until they make up `percent` of `bytes`.
fn write_share(topic: &Topic, bytes: u64, percent: u64) {
    let records =
        (0..bytes * percent / 100 / 10_000).map(|key| Message::new(key.to_string(), [0; 10_000]));
    for some in records.collect::<Vec<_>>().chunks(4) {
        topic.send_all(some.to_vec(), NOW).unwrap();
    }
}

#[test]
fn replaced_values_do_not_count_as_fullness() {
    for (bytes, partitions, is_disk) in [
        (20 << 20, 1, false),
        (20 << 20, 3, true),
        (200 << 20, 4, false),
    ] {
        let (sim, process) = if is_disk {
            on_disk(bytes)
        } else {
            let sim = Sim::new();
            let process = sim.start_with(limited(bytes));
            (sim, process)
        };
        let table = declare(process.store(), "t", Table, |options| {
            options.partitions = Some(partitions);
        })
        .unwrap();
        write_share(&table, bytes, 36);
        let live = full_ratio(process.store());
        write_share(&table, bytes, 28);
        assert!(topic_status(process.store(), "t").bytes > bytes / 10 * 6);
        let viewer = sim.start_with(with(|options: &mut StoreOptions| options.read_only = true));
        for store in [process.store(), viewer.store()] {
            let ratio = full_ratio(store);
            assert!((ratio - live).abs() < 0.04, "{ratio} after {live}");
        }
        // The estimate costs the same at any size.
        let before = sim.fs.counts().bytes_read;
        full_ratio(process.store());
        let read = sim.fs.counts().bytes_read - before;
        assert!(read < 8 << 20, "{read}");
    }
}

#[test]
fn many_replaced_counters_do_not_hide_a_few_large_values() {
    let sim = Sim::new();
    let process = sim.start_with(limited(BYTES));
    let table = process.store().topic("t", Table).unwrap();
    for key in 0..25 {
        let mut records = vec![Message::new("counter", "1"); 200];
        records.push(Message::new(key.to_string(), vec![0; 100_000]));
        table.send_all(records, NOW).unwrap();
    }
    assert!(full_ratio(process.store()) > 0.7);
}

#[test]
fn only_the_jobs_that_a_group_needs_count_as_fullness() {
    for kind in [Queue, History] {
        let sim = Sim::new();
        let process = sim.start_with(limited(5 * BYTES));
        let (store, topic) = (process.store(), process.store().topic("q", kind).unwrap());
        write_share(&topic, 5 * BYTES, 64);
        assert!(full_ratio(store) > 0.7);
        let jobs = worker(&topic, &retries(3, 0));
        for job in drain(&jobs).iter().skip(1).step_by(2) {
            store.ack(job.token, NOW).unwrap();
        }
        assert_eq!(
            full_ratio(store) < 0.5,
            kind == Queue,
            "{}",
            full_ratio(store)
        );
    }
}

/// Sends `count` jobs, ten at a time, and lets `answer` handle the queue after each step. A refused send waits for a second.
fn flow(sim: &Sim, queue: &Topic, count: usize, mut answer: impl FnMut()) {
    for _ in 0..count / 10 {
        let send = || queue.send_all(vec![Message::unkeyed([0; JOB_BYTES]); 10], NOW);
        if send().is_err() {
            sim.clock.advance(1000);
            send().unwrap();
        }
        answer();
    }
}

#[test]
fn with_a_fifth_free_a_flow_of_jobs_rewrites_less_than_twice_its_bytes() {
    // One job in so many stays as the backlog. With 1 that is in order, and moves. Otherwise it waits among the finished jobs.
    for period in [1, 2, 5] {
        under_each_bound(|sim, store| {
            let queue = store.topic("q", Queue).unwrap();
            let jobs = worker(&queue, &retries(1, 0));
            let ack = |job: &Delivery| store.ack(job.token, NOW).unwrap();
            let fits = |_: &usize| {
                queue
                    .send_all(vec![Message::unkeyed([0; JOB_BYTES]); 10], NOW)
                    .is_ok()
            };
            let backlog = 10 * (0..1000).take_while(fits).count() / 5 * 4;
            drain(&jobs).iter().for_each(ack);
            flow(sim, &queue, backlog * period, || {
                for job in if period == 1 {
                    Vec::new()
                } else {
                    drain(&jobs)
                } {
                    if (job.offset.0 as usize).is_multiple_of(period) {
                        store
                            .nack(job.token, Nack::Postpone(Duration::from_hours(24)), NOW)
                            .unwrap();
                    } else {
                        ack(&job);
                    }
                }
            });
            sim.fs.start_trace();
            flow(sim, &queue, 2 * backlog, || {
                jobs.receive_many(10, NOW).unwrap().iter().for_each(ack);
            });
            let mut writes = sim.fs.trace();
            writes.retain(|op| {
                op.kind == OpKind::Write && op.path.extension().is_some_and(|it| it == "cleaned")
            });
            let (rewritten, sent) = (
                writes.iter().map(|op| op.bytes).sum::<usize>(),
                2 * backlog * JOB_BYTES,
            );
            println!("period {period}: {rewritten} bytes rewritten for {sent} sent");
            assert!(rewritten <= 2 * sent);
        });
    }
}
