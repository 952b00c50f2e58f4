//! The bounds on size, age and compaction, for random programs that state one limit and nothing else.

use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;

use klog::{
    AppendOptions, Background, CleanOptions, Clock, Log, Manager, Pass, ProducerId, ProducerStamp,
    Roll, TimestampMs, WriteBatch,
};

use super::{DAY, Logger, MIB, MINUTE, Machine, eventually, left};
use crate::support::engine::{NOW, Rec, append, builder, offsets, rec, segments, t0};
use crate::support::random::Random;

fn disk_bytes(machine: &Machine) -> u64 {
    machine.disk.disk_usage(Path::new("/a/t-0"), 4096)
}

fn size_bound(limit: u64, append_bytes: u64) -> u64 {
    limit + limit / 4 + MIB + append_bytes
}

fn tombstone(machine: &Machine, log: &Log, key: impl std::fmt::Display) {
    let record = rec(machine.clock.now().0, &key.to_string(), "");
    let record = Rec {
        value: None,
        ..record
    };
    append(log, &[record]);
}

/// Closes or kills the manager. The next one is passed the setting again, or relies on the stored one.
fn restart(machine: &Machine, manager: &Manager, random: &mut Random, config: &str) -> Manager {
    if random.once_in(2) {
        manager.close().unwrap();
    } else {
        manager.abandon();
    }
    machine.open(config)
}

#[test]
fn retention_bytes_holds_on_the_disk_without_a_tick() {
    let mut random = Random::from_env("retention_bytes_holds");
    for limit in [0, 100_000, 1_000_000, 3 * MIB, 5_000_000, 12 * MIB] {
        let policy = random.pick(&["delete", "compact,delete"]);
        let config = format!("topic.t.retention.bytes={limit} topic.t.cleanup.policy={policy}");
        let machine = Machine::new();
        let mut manager = machine.open(&config);
        let (mut log, mut written, mut largest) = (t0(&manager), 0, 0);
        while written < 2 * limit + 4 * MIB {
            // A batch may be larger than a segment.
            let most = if random.once_in(60) {
                1_000_000
            } else {
                30_000
            };
            let bytes = random.below(most);
            machine.add(&log, written, bytes);
            written += bytes as u64 + 1;
            largest = largest.max(bytes as u64 + 100);
            let used = disk_bytes(&machine);
            assert!(used <= size_bound(limit, largest), "{config}: {used}");
            assert!(log.start_offset().0 == 0 || log.size_bytes() >= limit);
            if random.once_in(100) {
                manager = restart(&machine, &manager, &mut random, &config);
                log = t0(&manager);
            }
        }
        assert!(log.start_offset().0 > 0, "{config}");
    }
}

#[test]
fn retention_bytes_holds_beside_the_background_threads_and_other_writers() {
    const LIMIT: u64 = 2 * MIB;
    for policy in ["delete", "compact,delete"] {
        let machine = Machine::new();
        let manager = Arc::new(machine.open(&format!(
            "topic.t.retention.bytes={LIMIT} topic.t.cleanup.policy={policy}"
        )));
        let _background = Background::start(&manager, Arc::default()).unwrap();
        let (log, mut logger) = (t0(&manager), Logger::of(&manager));
        std::thread::scope(|scope| {
            for writer in 0..12 {
                let (machine, log) = (&machine, &log);
                scope.spawn(move || {
                    for n in 0..200 {
                        machine.add(log, format!("{writer}-{n}"), 10_000);
                        let bytes = log.size_bytes();
                        assert!(bytes <= size_bound(LIMIT, 10_100), "{policy}: {bytes}");
                    }
                });
            }
        });
        assert!(log.size_bytes() >= LIMIT);
        assert_eq!(logger.all(), [""; 0]);
    }
}

#[test]
fn producer_snapshots_do_not_pile_up_beside_small_segments() {
    let machine = Machine::new();
    let manager = machine.open("topic.t.retention.bytes=5000000");
    let (log, mut logger) = (t0(&manager), Logger::of(&manager));
    for id in 0..6000 {
        let options = AppendOptions {
            producer: Some(ProducerStamp {
                id: ProducerId(id),
                epoch: 0,
                base_sequence: 0,
                is_transactional: false,
            }),
            ..AppendOptions::default()
        };
        let mut batch = builder(&[rec(NOW, "k", &"v".repeat(3000))]);
        log.append(&mut batch, &options).unwrap();
        assert!(id % 20 > 0 || disk_bytes(&machine) <= size_bound(5_000_000, 3100));
    }
    logger.assert_once(&["each producer snapshot has", "producer.id.expiration.ms"]);
}

#[test]
fn brief_runs_compact_at_their_close() {
    let machine = Machine::new();
    for _ in 0..8 {
        let manager = machine.open("topic.t.cleanup.policy=compact");
        let log = t0(&manager);
        (0..50).for_each(|n| machine.add(&log, n % 3, 100_000));
        manager.close().unwrap();
        assert!(disk_bytes(&machine) <= 3 * 300_000 + 8 * MIB);
    }
}

#[test]
fn retention_bytes_holds_for_concurrent_atomic_writes_and_beside_explicit_retention() {
    for is_atomic in [true, false] {
        let machine = Machine::new();
        let manager = machine.open(&format!("topic.t.retention.bytes={MIB}"));
        let (log, mut logger) = (t0(&manager), Logger::of(&manager));
        let write = || {
            let record = rec(NOW, "k", &"v".repeat(200_000));
            if is_atomic {
                let mut write = WriteBatch::new();
                record.push_to(write.append(&log));
                manager.write(&mut write).unwrap();
            } else {
                append(&log, &[record]);
            }
            assert!(log.size_bytes() <= size_bound(MIB, 200_100));
        };
        std::thread::scope(|scope| {
            let writers: Vec<_> = (0..16)
                .map(|_| scope.spawn(|| (0..15).for_each(|_| write())))
                .collect();
            while !writers
                .iter()
                .all(std::thread::ScopedJoinHandle::is_finished)
            {
                manager.retain(&log, Pass::Apply).unwrap();
                std::thread::sleep(std::time::Duration::from_micros(200));
            }
        });
        assert_eq!(logger.all(), [""; 0]);
    }
}

#[test]
fn retention_bytes_holds_on_the_disk_during_a_pass() {
    const LIMIT: u64 = 5 * MIB;
    let machine = Machine::new();
    let manager = machine.open(&format!(
        "topic.t.retention.bytes={LIMIT} topic.t.cleanup.policy=compact,delete"
    ));
    let log = t0(&manager);
    (0..80).for_each(|n| machine.add(&log, n, 100_000));
    machine.disk.record_moments();
    manager
        .clean(&log, &CleanOptions::default())
        .unwrap()
        .unwrap();
    let moments = machine.disk.take_moments();
    let used = moments
        .iter()
        .map(|disk| disk.disk_usage(Path::new("/a/t-0"), 4096));
    assert!((LIMIT..=size_bound(LIMIT, 0)).contains(&used.max().unwrap()));
}

#[test]
fn retention_ms_holds_in_busy_and_quiet_logs() {
    let mut random = Random::from_env("retention_ms_holds");
    for limit in [1000, 5 * MINUTE, 90 * MINUTE, DAY, 400 * DAY] {
        for policy in ["delete", "compact,delete"] {
            // The cleaner merges segments whenever it can.
            let config = format!(
                "topic.t.retention.ms={limit} topic.t.cleanup.policy={policy} topic.t.min.cleanable.dirty.ratio=0"
            );
            let machine = Machine::new();
            let mut manager = machine.open(&config);
            let mut times = Vec::new();
            for _ in 0..80 {
                let log = t0(&manager);
                for _ in 0..random.below(4) {
                    machine.add(&log, times.len(), 10);
                    times.push(machine.clock.now().0);
                    machine.clock.advance(random.between(0, limit / 30));
                }
                let quiet_ms = if random.once_in(25) { 2 * limit } else { 0 };
                machine
                    .clock
                    .advance(random.between(0, limit / 20) + quiet_ms);
                if random.once_in(3) {
                    manager = restart(&machine, &manager, &mut random, &config);
                }
                let log = t0(&manager);
                machine.rest(&manager);
                let age_of = |at: usize| times.get(at).map(|time| machine.clock.now().0 - time);
                let start = usize::try_from(log.start_offset().0).unwrap();
                assert!(
                    age_of(start) <= Some(limit + limit / 4 + MINUTE),
                    "{config}"
                );
                assert!(start == 0 || age_of(start - 1) > Some(limit), "{config}");
            }
            assert!(t0(&manager).start_offset().0 > 0, "{config}");
        }
    }
}

#[test]
fn retention_ms_holds_after_a_move() {
    let machine = Machine::new();
    let manager = machine.open(&format!("topic.t.retention.ms={}", 40 * DAY));
    let log = t0(&manager);
    for day in 0..90 {
        machine.add(&log, "k", 10);
        machine.advance(1);
        if day == 37 {
            let before = segments(&log);
            manager.move_log(&log, Path::new("/b"), || Ok(())).unwrap();
            assert_eq!(segments(&log), before);
        }
        machine.rest(&manager);
        assert!(left(&log) <= 46, "{day}");
    }
}

#[test]
fn brief_runs_apply_retention_ms_at_their_close() {
    let config = format!("topic.t.retention.ms={DAY}");
    let machine = Machine::new();
    for _ in 0..50 {
        let manager = machine.open(&config);
        machine.add(&t0(&manager), "k", 10);
        manager.close().unwrap();
        machine.clock.advance(DAY / 10);
    }
    let manager = machine.open(&config);
    assert!((11..=13).contains(&left(&t0(&manager))));
    machine.advance(2);
    manager.close().unwrap();
    assert_eq!(left(&t0(&machine.open(&config))), 0);
}

#[test]
fn neither_a_backfill_nor_late_events_roll_at_each_record() {
    let config = format!("topic.t.retention.ms={}", 4000 * DAY);
    let machine = Machine::new();
    let manager = machine.open(&config);
    let log = t0(&manager);
    for days in (0..3000).rev().step_by(10) {
        append(&log, &[rec(NOW - days * DAY, "k", "v")]);
    }
    assert_eq!(segments(&log).len(), 1);
    machine.rest(&manager);
    Logger::of(&manager).assert_once(&["old timestamps", "segment.ms"]);
    manager.close().unwrap();
    for _ in 0..30 {
        machine.clock.advance(MINUTE);
        let manager = machine.open(&config);
        let late = machine.clock.now().0 - 1000 * DAY;
        append(&t0(&manager), &[rec(late, "k", "v")]);
        manager.close().unwrap();
    }
    assert_eq!(segments(&t0(&machine.open(&config))).len(), 2);
}

#[test]
fn a_run_with_a_wrong_clock_does_not_stop_retention() {
    let config = format!("topic.t.retention.ms={DAY}");
    let machine = Machine::new();
    machine.advance(3650);
    let manager = machine.open(&config);
    machine.add(&t0(&manager), "k", 10);
    manager.close().unwrap();
    let machine = Machine::on(machine.disk);
    let manager = machine.open(&config);
    let log = t0(&manager);
    for _ in 0..10 {
        machine.add(&log, "k", 100);
        machine.advance(1);
        machine.rest(&manager);
    }
    assert_eq!(left(&log), 0);
}

#[test]
fn a_compacted_log_stays_near_its_live_data() {
    let mut random = Random::from_env("a_compacted_log_stays");
    let config = "topic.t.cleanup.policy=compact";
    for keys in [3, 300, 1200] {
        let machine = Machine::new();
        let mut manager = machine.open(config);
        let mut live = HashMap::new();
        for _ in 0..10 {
            let log = t0(&manager);
            // Small values and tombstones supersede large values without raising the dirty ratio.
            let bytes = *random.pick(&[0, 10, 15_000, 15_000]);
            let first = random.below(keys);
            for n in 0..random.below(1500) {
                let key = (first + n) % keys;
                if bytes == 0 {
                    tombstone(&machine, &log, key);
                } else {
                    machine.add(&log, key, bytes);
                }
                live.insert(key, (log.end_offset().0 - 1, bytes as u64 + 80));
            }
            if random.once_in(3) {
                manager = restart(&machine, &manager, &mut random, config);
            }
            let log = t0(&manager);
            machine.rest(&manager);
            let live_bytes: u64 = live.values().map(|(_, bytes)| bytes).sum();
            let used = disk_bytes(&machine);
            assert!(used <= 3 * live_bytes + 8 * MIB, "{used} for {live_bytes}");
            let kept = offsets(&log, 0);
            assert!(
                live.values()
                    .all(|(offset, _)| kept.binary_search(offset).is_ok())
            );
        }
    }
}

#[test]
fn a_few_tombstones_shrink_a_log_of_mostly_small_values_and_then_expire() {
    let machine = Machine::new();
    let manager = machine.open("topic.t.cleanup.policy=compact");
    let log = t0(&manager);
    let long_key = |n: usize| format!("{n:010000}");
    (0..1000).for_each(|n| machine.add(&log, long_key(n), 1));
    (0..50).for_each(|n| machine.add(&log, n, 1_000_000));
    machine.rest(&manager);
    (0..50).for_each(|n| tombstone(&machine, &log, n));
    machine.rest(&manager);
    assert!(log.size_bytes() < 10 * MIB, "{}", log.size_bytes());

    (0..1000).for_each(|n| tombstone(&machine, &log, long_key(n)));
    (0..20).for_each(|_| machine.rest(&manager));
    assert!(log.size_bytes() > 8 * MIB);
    machine.advance(2);
    machine.rest(&manager);
    assert!(log.size_bytes() < MIB, "{}", log.size_bytes());
}

#[test]
fn an_unchanged_log_is_not_measured_again() {
    let machine = Machine::new();
    let manager = machine.open("topic.t.cleanup.policy=compact");
    let log = t0(&manager);
    (0..150).for_each(|n| machine.add(&log, n, 100_000));
    machine.rest(&manager);
    machine.rest(&manager);
    let read = machine.disk.counts().bytes_read;
    for _ in 0..5 {
        machine.advance(1);
        machine.rest(&manager);
    }
    assert!(machine.disk.counts().bytes_read - read < MIB);
}

#[test]
fn max_compaction_lag_ms_holds_in_a_quiet_log() {
    let config = format!(
        "topic.t.cleanup.policy=compact topic.t.max.compaction.lag.ms={}",
        60 * MINUTE
    );
    let machine = Machine::new();
    let manager = machine.open(&config);
    let log = t0(&manager);
    (0..3).for_each(|_| machine.add(&log, "k", 10));
    machine.rest(&manager);
    assert_eq!(offsets(&log, 0), [0, 1, 2]);
    manager.close().unwrap();
    machine.clock.set(TimestampMs(NOW + 60 * MINUTE));
    let manager = machine.open("");
    machine.rest(&manager);
    assert_eq!(offsets(&t0(&manager), 0), [2]);
}

#[test]
fn a_future_timestamp_that_delays_compaction_is_named() {
    let machine = Machine::new();
    let manager = machine.open(&format!(
        "topic.t.cleanup.policy=compact topic.t.max.compaction.lag.ms={MINUTE}"
    ));
    append(&t0(&manager), &[rec(NOW + 50 * MINUTE, "k", "v")]);
    machine.rest(&manager);
    Logger::of(&manager).assert_once(&["max.compaction.lag.ms", "future timestamp"]);
}

#[test]
fn a_roll_wakes_the_cleaner_and_an_explicit_pass_waits_for_it() {
    let machine = Machine::new();
    let manager = Arc::new(machine.open("topic.t.cleanup.policy=compact"));
    let _background = Background::start(&manager, Arc::default()).unwrap();
    let log = t0(&manager);
    (0..200).for_each(|_| machine.add(&log, "k", 100_000));
    eventually(|| log.size_bytes() < 8 * MIB);
    let options = CleanOptions {
        roll: Roll::First,
        ..CleanOptions::default()
    };
    for _ in 0..10 {
        (0..45).for_each(|_| machine.add(&log, "k", 100_000));
        manager.clean(&log, &options).unwrap();
        assert!(log.size_bytes() < MIB);
    }
}

#[test]
fn a_stated_key_wins() {
    let machine = Machine::new();
    let manager = machine.open(&format!(
        "topic.t.retention.bytes=1000 topic.t.segment.bytes={} topic.t.retention.ms={DAY} topic.t.segment.ms={DAY}",
        10 * MIB
    ));
    let log = t0(&manager);
    for _ in 0..20 {
        machine.add(&log, "k", 300_000);
        machine.clock.advance(60 * MINUTE);
    }
    assert_eq!(segments(&log).len(), 1);

    let machine = Machine::new();
    let manager = machine.open("topic.t.retention.bytes=1000 klog.retention.on.roll=false");
    let log = t0(&manager);
    (0..20).for_each(|_| machine.add(&log, "k", 300_000));
    assert_eq!(left(&log), 20);
}
