//! `flush.ms`, or its default, bounds what a power cut can take, with ticks and with the background thread.

use std::sync::Arc;

use klog::unstable::io::sim::{Fault, OpKind};
use klog::{Background, Clock, Offset};

use super::{KAFKA, Machine, eventually, overrides};
use crate::support::engine::{fill, log, t0};

/// The fewest records of `t-0` that survive a power cut now.
fn surviving(machine: &Machine) -> i64 {
    let after = |seed| {
        t0(&Machine::on(machine.disk.after_power_cut(seed)).open(""))
            .end_offset()
            .0
    };
    (0..4).map(after).min().unwrap()
}

#[test]
fn a_program_that_ticks_when_told_loses_at_most_flush_ms() {
    for properties in ["topic.t.flush.ms=100", "log.flush.interval.ms=100"] {
        let machine = Machine::new();
        let manager = machine.open(properties);
        let log = t0(&manager);
        let mut due = manager.tick().unwrap().next_due.unwrap();
        let mut appended_at = Vec::new();
        for ms in 0..1500 {
            if machine.clock.now() >= due {
                due = manager.tick().unwrap().next_due.unwrap();
            }
            // Bursts, with pauses in which the log is clean.
            if ms % 10 == 3 && ms % 500 < 270 {
                fill(&log, 1);
                appended_at.push(ms);
            }
            if ms % 25 == 0 {
                let old = appended_at.iter().filter(|&&at| ms - at >= 100).count();
                assert!(
                    surviving(&machine) >= i64::try_from(old).unwrap(),
                    "at {ms} ms"
                );
            }
            machine.clock.advance(1);
        }
        assert!(manager.stats().unwrap().flushes.count <= 9);
    }
}

#[test]
fn the_background_thread_flushes_by_flush_ms() {
    let machine = Machine::new();
    let manager = Arc::new(machine.open("topic.t.flush.ms=100"));
    let _threads = Background::start(&manager, Arc::default()).unwrap();
    let log = t0(&manager);
    for end in [5, 10, 15] {
        fill(&log, 5);
        machine.clock.advance(100);
        eventually(|| log.recovery_point() == Offset(end));
        assert_eq!(surviving(&machine), end);
    }
}

#[test]
fn the_time_counts_from_the_first_unflushed_append_or_from_a_change() {
    let machine = Machine::new();
    let manager = machine.open("topic.t.flush.ms=1000");
    let log = t0(&manager);
    let flushed_after = |ms| {
        machine.clock.advance(ms);
        manager.tick().unwrap();
        log.recovery_point().0
    };
    assert_eq!(flushed_after(5000), 0);
    fill(&log, 1);
    assert_eq!(flushed_after(999), 0);
    fill(&log, 1);
    assert_eq!(flushed_after(1), 2);
    fill(&log, 1);
    manager
        .set_topic_config("t", &overrides("flush.ms=10"))
        .unwrap();
    assert_eq!(flushed_after(10), 3);
}

#[test]
fn a_flush_that_fails_for_lack_of_descriptors_is_tried_again() {
    let machine = Machine::new();
    let manager = machine.open("topic.t.flush.ms=100");
    let log = t0(&manager);
    fill(&log, 1);
    machine
        .disk
        .inject(Fault::once(OpKind::SyncDir, "t-0", libc::EMFILE));
    machine.clock.advance(100);
    assert!(manager.tick().is_err());
    machine.clock.advance(100);
    manager.tick().unwrap();
    assert_eq!(surviving(&machine), 1);
}

#[test]
fn an_explicit_scheduler_interval_keeps_the_schedule_of_kafka() {
    let machine = Machine::new();
    let manager = machine.open("topic.t.flush.ms=100 log.flush.scheduler.interval.ms=5000");
    let log = t0(&manager);
    fill(&log, 1);
    for (ms, flushed) in [(29_999, 0), (1, 1)] {
        machine.clock.advance(ms);
        manager.tick().unwrap();
        assert_eq!(log.recovery_point(), Offset(flushed));
    }
}

#[test]
fn without_a_key_an_append_is_synced_after_a_second() {
    for (properties, is_synced) in [
        ("", true),
        ("topic.t.flush.messages=100", true),
        ("topic.t.flush.ms=2000", false),
        ("topic.t.flush.ms=9223372036854775807", false),
        (KAFKA, false),
    ] {
        let machine = Machine::new();
        let manager = machine.open(properties);
        let log = t0(&manager);
        fill(&log, 1);
        machine.clock.advance(999);
        manager.tick().unwrap();
        assert_eq!(log.recovery_point(), Offset(0));
        machine.clock.advance(1);
        manager.tick().unwrap();
        assert_eq!(log.recovery_point() == Offset(1), is_synced, "{properties}");
        assert!(!is_synced || surviving(&machine) == 1);
    }
}

#[test]
fn the_default_interval_grows_with_the_active_logs_up_to_30_seconds() {
    for (count, longest_ms) in [(40, 1000), (400, 10_000), (1500, 30_000)] {
        let machine = Machine::new();
        let manager = machine.open("");
        let logs: Vec<_> = (0..count)
            .map(|number| log(&manager, &format!("t-{number}")))
            .collect();
        for log in &logs {
            fill(log, 1);
        }
        let mut waited_ms = 0;
        while logs.iter().any(|log| log.recovery_point() == Offset(0)) {
            machine.clock.advance(500);
            waited_ms += 500;
            manager.tick().unwrap();
        }
        assert_eq!(waited_ms, longest_ms);
    }
}

#[test]
fn background_syncs_write_no_zeros_ahead_and_end_when_the_appends_do() {
    let machine = Machine::new();
    let manager = machine.open("");
    let log = t0(&manager);
    for _ in 0..30 {
        fill(&log, 1);
        machine.clock.advance(1000);
        manager.tick().unwrap();
    }
    let file = machine.read("/a/t-0/00000000000000000000.log");
    assert_eq!(file.len() as u64, log.size_bytes());
    // The checkpoints follow within a minute.
    machine.rest(&manager);
    let before = machine.disk.counts();
    (0..15).for_each(|_| machine.rest(&manager));
    let after = machine.disk.counts();
    assert_eq!(
        (after.syncs, after.dir_syncs, after.changes),
        (before.syncs, before.dir_syncs, before.changes)
    );
}
