//! A recorder: many partitions that share a directory's limit.

use std::sync::Arc;
use std::time::{Duration, Instant};

use klog::{AppendOptions, Background, BatchBuilder, Log, ProducerId, ProducerStamp};

use crate::guarantees::{LIMIT, limited, partitions, put};
use crate::limits::{commit, disk, du};
use crate::machine::{HOUR, open};

const RECORD_BYTES: usize = 2000;

fn kept(log: &Log) -> i64 {
    log.end_offset().0 - log.start_offset().0
}

#[test]
fn equally_busy_partitions_keep_the_same_period() {
    for rule in [("klog.retention.groups", "g"), ("klog.on.full", "delete")] {
        let home = limited(rule);
        let manager = open(&home, &disk());
        let logs = partitions(&manager, 8);
        for log in logs.iter().cycle().take(12_000) {
            home.clock.advance(1);
            let offset = put(log, 0, RECORD_BYTES).unwrap();
            if offset.0 % 20 == 0 {
                commit(&manager, log, "g", offset);
            }
        }
        let counts: Vec<_> = logs.iter().map(|log| kept(log)).collect();
        let (least, most) = (counts.iter().min().unwrap(), counts.iter().max().unwrap());
        assert!(
            *most < 1500 && 3 * least >= 2 * most,
            "{rule:?}: {counts:?}"
        );
    }
}

#[test]
fn every_partition_closes_a_segment_before_the_first_refusal() {
    for count in [4, 16, 64] {
        let manager = open(&limited(("klog.on.full", "refuse")), &disk());
        let logs = partitions(&manager, count);
        let mut in_turn = logs.iter().cycle();
        while put(in_turn.next().unwrap(), 0, RECORD_BYTES).is_ok() {}
        for log in &logs {
            assert!(log.segments().len() > 1, "{count} partitions");
        }
    }
}

#[test]
fn short_runs_that_each_append_to_one_partition_close_segments_before_a_refusal() {
    let (home, disk) = (limited(("klog.on.full", "refuse")), disk());
    for run in 0.. {
        let manager = open(&home, &disk);
        let logs = partitions(&manager, 20);
        if (0..50).any(|_| put(&logs[run % 20], 0, RECORD_BYTES).is_err()) {
            assert!(logs.iter().all(|log| log.segments().len() > 1));
            return;
        }
        manager.close().unwrap();
    }
}

#[test]
fn records_from_a_clock_that_was_ahead_go_before_newer_ones() {
    let home = limited(("klog.on.full", "delete"));
    let manager = open(&home, &disk());
    let logs = partitions(&manager, 2);
    for (log, step_ms) in logs.iter().zip([720 * HOUR, -720 * HOUR]) {
        home.clock.advance(step_ms);
        for _ in 0..8000 {
            home.clock.advance(1);
            put(log, 0, RECORD_BYTES).unwrap();
        }
    }
    assert_eq!(kept(&logs[0]), 0);
    assert!(kept(&logs[1]) > 2500, "{}", kept(&logs[1]));
}

#[test]
fn records_from_just_before_the_clock_was_set_back_outlast_older_ones() {
    let home = limited(("klog.on.full", "delete"));
    let manager = open(&home, &disk());
    let logs = partitions(&manager, 3);
    for (log, step_ms) in logs.iter().zip([0, 144 * HOUR, -2 * HOUR]) {
        home.clock.advance(step_ms);
        for _ in 0..1400 {
            home.clock.advance(1);
            put(log, 0, RECORD_BYTES).unwrap();
        }
    }
    assert!(kept(&logs[0]) < 1400);
    assert_eq!([kept(&logs[1]), kept(&logs[2])], [1400; 2]);
}

/// Appends the first batch of the producer 7, and returns its offset.
fn produce(log: &Log) -> i64 {
    let options = AppendOptions {
        producer: Some(ProducerStamp {
            id: ProducerId(7),
            epoch: 0,
            base_sequence: 0,
            is_transactional: false,
        }),
        ..AppendOptions::default()
    };
    let mut builder = BatchBuilder::new();
    builder.push(log.now(), None, None, [].into_iter()).unwrap();
    log.append(&mut builder, &options).unwrap().first_offset.0
}

#[test]
fn a_retry_is_recognized_after_a_split_has_deleted_its_batch_and_a_kill() {
    let (home, disk) = (limited(("klog.on.full", "delete")), disk());
    let manager = open(&home, &disk);
    let logs = partitions(&manager, 2);
    assert_eq!(produce(&logs[0]), 0);
    for _ in 0..200 {
        home.clock.advance(1);
        put(&logs[0], 0, RECORD_BYTES).unwrap();
    }
    while logs[0].start_offset().0 == 0 {
        put(&logs[1], 0, RECORD_BYTES).unwrap();
    }
    assert!(kept(&logs[0]) > 0, "its only segment was not split");
    let recovered = open(&home, &disk.after_kill());
    assert_eq!(produce(&partitions(&recovered, 1)[0]), 0);
}

#[test]
fn one_busy_partition_among_many_has_large_segments() {
    for rule in ["refuse", "delete"] {
        let manager = open(&limited(("klog.on.full", rule)), &disk());
        let logs = partitions(&manager, 64);
        for log in &logs {
            put(log, 0, 1).unwrap();
        }
        while logs[0].size_bytes() < LIMIT / 2 {
            put(&logs[0], 0, RECORD_BYTES).unwrap();
        }
        let segments = logs[0].segments().len();
        assert!(segments < 40, "{rule}: {segments} segments");
    }
}

/// Dropping the old snapshots would take a checkpoint for each log, while the writers wait.
#[test]
fn a_producer_in_each_partition_costs_no_checkpoint_at_the_limit() {
    let disk = disk();
    let manager = open(&limited(("klog.on.full", "delete")), &disk);
    let logs = partitions(&manager, 16);
    for log in &logs {
        produce(log);
    }
    disk.start_trace();
    for log in logs.iter().cycle().take(6000) {
        put(log, 0, RECORD_BYTES).unwrap();
    }
    assert!(logs.iter().all(|log| log.start_offset().0 > 0));
    let mut operations = disk.trace();
    operations.retain(|op| op.path.to_string_lossy().contains("recovery-point"));
    assert!(operations.is_empty(), "{operations:?}");
}

#[test]
fn the_background_frees_space_before_an_append_needs_it() {
    let (home, disk) = (limited(("klog.on.full", "delete")), disk());
    let manager = Arc::new(open(&home, &disk));
    let logs = partitions(&manager, 4);
    let has_deleted = || logs.iter().any(|log| log.start_offset().0 > 0);
    // Without threads, the append that finds no space is the first to delete.
    let mut in_turn = logs.iter().cycle();
    let mut used_at_limit = 0;
    while !has_deleted() {
        used_at_limit = du(&disk);
        put(in_turn.next().unwrap(), 0, RECORD_BYTES).unwrap();
    }
    let near_limit = used_at_limit - LIMIT / 256;
    while du(&disk) < near_limit {
        put(in_turn.next().unwrap(), 0, RECORD_BYTES).unwrap();
    }
    let _threads = Background::start(&manager, Arc::default()).unwrap();
    put(&logs[0], 0, 1).unwrap();
    let deadline = Instant::now() + Duration::from_mins(1);
    while du(&disk) > near_limit - LIMIT / 128 {
        assert!(Instant::now() < deadline, "nothing was freed");
        std::thread::sleep(Duration::from_millis(5));
    }
}
