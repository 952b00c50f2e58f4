//! A *ring* is a log that deletes a segment for each one that it rolls. What that costs, and what a crash leaves of it.

use std::path::PathBuf;

use klog::unstable::inspect::Selection;
use klog::unstable::io::sim::{Fault, OpKind};
use klog::{
    AppendOptions, FileSystem, FindingKind, Log, Manager, Offset, Pass, ProducerId, ProducerStamp,
    SimFs, TimeTarget, TimestampMs, TopicPartition,
};

use super::{Machine, below, fill, for_seeds, log, offsets, record};
use crate::crash::{DIR, Random};

/// Two records fill a segment.
const SMALL_SEGMENTS: &str = "t:internal.segment.bytes=250";

fn ring(limit: i64) -> String {
    format!("{SMALL_SEGMENTS} t:retention.bytes={limit}")
}

fn syncs_of(disk: &SimFs, work: impl FnOnce()) -> usize {
    disk.start_trace();
    work();
    let mut operations = disk.trace();
    operations.retain(|op| matches!(op.kind, OpKind::Sync | OpKind::SyncDir));
    operations.len()
}

/// Opens the log after a crash, and checks that it has neither a gap nor a lost segment. It may have lost an unsynced tail.
fn reopen(crashed: &Machine, keys: &str) -> Manager {
    let manager = crashed.open(keys);
    let log = log(&manager, 0);
    let expected: Vec<_> = (log.start_offset().0..log.end_offset().0).collect();
    assert_eq!(offsets(&log), expected);
    for finding in manager.report() {
        let is_repair = matches!(finding.kind, FindingKind::Recovered | FindingKind::Repaired);
        assert!(is_repair && finding.status.is_none(), "{finding:?}");
    }
    manager
}

#[test]
fn a_roll_that_deletes_a_segment_syncs_twice() {
    for limit in [500, 2000] {
        let machine = Machine::new();
        let manager = machine.open(&ring(limit));
        let log = log(&manager, 0);
        let roll = || {
            fill(&log, 2);
            manager.tick().unwrap();
        };
        (0..20).for_each(|_| roll());
        let start = log.start_offset().0;
        assert_eq!(
            syncs_of(&machine.disk, || (0..50).for_each(|_| roll())),
            100
        );
        assert_eq!(log.start_offset().0, start + 100);
    }
}

/// A writer that has stalled finds all its logs flushed. If each roll then waited for the disk, it would never catch up.
#[test]
fn the_roll_of_a_flushed_ring_waits_for_no_sync() {
    let machine = Machine::new();
    let manager = machine.open(&ring(1_000_000));
    let log = log(&manager, 0);
    fill(&log, 4);
    for _ in 0..10 {
        log.flush().unwrap();
        assert_eq!(syncs_of(&machine.disk, || fill(&log, 2)), 0);
    }
    assert_eq!(log.segments().len(), 12);
}

#[test]
fn a_roll_touches_no_other_log() {
    let machine = Machine::new();
    let manager = machine.open(&ring(500));
    for number in 0..3 {
        fill(&log(&manager, number), 20);
    }
    manager.tick().unwrap();
    machine.disk.start_trace();
    fill(&log(&manager, 0), 2);
    manager.tick().unwrap();
    for op in machine.disk.trace() {
        assert!(op.path.starts_with(format!("{DIR}/t-0")), "{op:?}");
    }
}

#[test]
fn no_crash_empties_a_ring_or_leaves_a_gap_or_an_alarm() {
    for_seeds("empties_a_ring", 16, |random| {
        let keys = ring(*random.pick(&[100, 250, 500, 1000]));
        let machine = Machine::new();
        let manager = machine.open(&keys);
        let ring = log(&manager, 0);
        fill(&ring, 1 + below(random, 12));
        ring.flush().unwrap();
        let (mut start, mut flushed) = (ring.start_offset(), ring.end_offset());
        for _ in 0..12 {
            let (action, count) = (random.below(8), 1 + below(random, 4));
            let crashes = machine.crashes_during(random, || match action {
                0 => manager.checkpoint().unwrap(),
                1 => ring.flush().unwrap(),
                2 => _ = ring.roll().unwrap(),
                3 => _ = manager.tick().unwrap(),
                4 => _ = manager.retain(&ring, Pass::Apply).unwrap(),
                _ => fill(&ring, count),
            });
            for crashed in &crashes {
                let manager = reopen(crashed, "");
                let left = log(&manager, 0);
                assert!(left.start_offset() >= start, "deleted records are back");
                assert!(left.end_offset() >= flushed, "flushed records are gone");
                assert!(left.start_offset() < left.end_offset(), "it is empty");
            }
            start = ring.start_offset();
            if action == 1 {
                flushed = ring.end_offset();
            }
        }
    });
}

/// Sends the only batch of a producer, and returns its offset.
fn send(log: &Log) -> Offset {
    let options = AppendOptions {
        producer: Some(ProducerStamp {
            id: ProducerId(7),
            epoch: 0,
            base_sequence: 0,
            is_transactional: false,
        }),
        ..AppendOptions::default()
    };
    let mut builder = record(log.now().0, "k", Some(b"once"));
    log.append(&mut builder, &options).unwrap().last_offset
}

#[test]
fn a_ring_remembers_the_producer_of_a_deleted_batch_after_any_crash() {
    for_seeds("remembers_the_producer", 4, |random| {
        let machine = Machine::new();
        machine.disk.set_time(machine.now());
        let manager = machine.open(&ring(*random.pick(&[250, 500])));
        let ring = log(&manager, 0);
        fill(&ring, below(random, 8));
        let sent = send(&ring);
        ring.flush().unwrap();
        let crashes = machine.crashes_during(random, || fill(&ring, 16));
        assert!(ring.start_offset() > sent);
        for crashed in &crashes {
            assert_eq!(send(&log(&reopen(crashed, ""), 0)), sent);
        }
    });
}

fn file_of(base: Offset, suffix: &str) -> PathBuf {
    format!("{DIR}/t-0/{:020}.{suffix}", base.0).into()
}

fn is_intact(machine: &Machine) -> bool {
    let verdict = Selection::new(vec![DIR.into()], Vec::new()).verify(&machine.disk);
    !verdict.unwrap().is_damaged()
}

/// A deletion removes the indexes first, and a log with many producers keeps only its newest snapshots.
#[test]
fn a_missing_index_costs_no_producer() {
    for is_killed in [false, true] {
        let machine = Machine::new();
        machine.disk.set_time(machine.now());
        let manager = machine.open(&ring(1000));
        let ring = log(&manager, 0);
        let sent = send(&ring);
        fill(&ring, 30);
        ring.flush().unwrap();
        manager.checkpoint().unwrap();
        if is_killed {
            manager.abandon();
        } else {
            manager.close().unwrap();
        }
        let first = ring.start_offset();
        assert!(first > sent);
        for suffix in ["index", "snapshot"] {
            machine.disk.remove_file(&file_of(first, suffix)).unwrap();
        }
        assert_eq!(send(&log(&reopen(&machine, ""), 0)), sent);
    }
}

#[test]
fn a_truncation_costs_no_producer_after_the_old_snapshots_were_dropped() {
    let machine = Machine::new();
    machine.disk.set_time(machine.now());
    let manager = machine.open(&ring(1000));
    let ring = log(&manager, 0);
    let sent = send(&ring);
    fill(&ring, 30);
    manager.close().unwrap();
    // The snapshot of the active segment is never dropped.
    for segment in ring.segments().iter().rev().skip(1) {
        let snapshot = file_of(segment.base_offset(), "snapshot");
        machine.disk.remove_file(&snapshot).unwrap();
    }
    let manager = machine.open("");
    let ring = log(&manager, 0);
    assert!(ring.start_offset() > sent);
    let crashes = machine.crashes_during(&mut Random::new(1), || {
        manager.truncate_to(&ring, ring.start_offset() + 3).unwrap();
    });
    assert_eq!(send(&ring), sent);
    let killed = Machine::at(machine.disk.after_kill(), machine.now());
    for crashed in crashes.iter().chain([&killed]) {
        assert_eq!(send(&log(&reopen(crashed, ""), 0)), sent);
    }
}

#[test]
fn deleting_records_is_durable_after_retention_has_failed() {
    let machine = Machine::new();
    long_log(&machine, 4);
    let manager = machine.open(&ring(750));
    let log = manager.log(&TopicPartition::new("t", 0)).unwrap();
    let fault = Fault::once(OpKind::Remove, ".index", libc::EMFILE);
    machine.disk.inject(fault);
    manager.retain(&log, Pass::Apply).unwrap_err();
    let start = log.start_offset();
    assert!(start > Offset::ZERO);
    manager.delete_records(&log, start).unwrap();
    let killed = Machine::at(machine.disk.after_kill(), machine.now());
    let reader = Manager::open(killed.read_only()).unwrap();
    assert_eq!(reader.logs()[0].start_offset(), start);
}

#[test]
fn a_running_ring_reveals_within_a_minute_that_its_oldest_segment_was_removed() {
    let machine = Machine::new();
    let manager = machine.open(&ring(1000));
    let ring = log(&manager, 0);
    let pass_a_minute = || {
        machine.clock.advance(60_000);
        manager.run(klog::Task::Retention).unwrap();
    };
    for _ in 0..2 {
        fill(&ring, 20);
        ring.flush().unwrap();
        pass_a_minute();
    }
    assert!(is_intact(&machine));
    for suffix in ["log", "index", "timeindex"] {
        let file = file_of(ring.start_offset(), suffix);
        machine.disk.remove_file(&file).unwrap();
    }
    pass_a_minute();
    assert!(!is_intact(&machine));
}

#[test]
fn an_emptied_log_frees_its_space_at_the_close_or_the_first_append() {
    for is_killed in [false, true] {
        let machine = Machine::new();
        let mut manager = machine.open("");
        fill(&log(&manager, 0), 10);
        log(&manager, 0).flush().unwrap();
        let deleted = manager.delete_records(&log(&manager, 0), Offset(10));
        assert_eq!(deleted.unwrap(), Offset(10));
        if is_killed {
            manager.abandon();
            manager = machine.open("");
            fill(&log(&manager, 0), 1);
        }
        manager.close().unwrap();
        assert!(machine.disk.stat(&file_of(Offset(0), "log")).is_err());
    }
}

/// A log without a limit, with `segments` closed segments of two records.
fn long_log(machine: &Machine, segments: i64) {
    let manager = machine.open(SMALL_SEGMENTS);
    fill(&log(&manager, 0), 2 * segments + 1);
    manager.close().unwrap();
}

/// Opens the log with a limit that leaves only a few segments.
fn lower_the_limit(machine: &Machine) -> Manager {
    let manager = machine.open(&ring(500));
    let log = manager.log(&TopicPartition::new("t", 0)).unwrap();
    manager.retain(&log, Pass::Apply).unwrap();
    manager
}

#[test]
fn deleting_many_segments_takes_linear_work() {
    let cost = |segments| {
        let machine = Machine::new();
        long_log(&machine, segments);
        let syncs = syncs_of(&machine.disk, || drop(lower_the_limit(&machine)));
        let mut writes = machine.disk.trace();
        writes.retain(|op| op.kind == OpKind::Write);
        (syncs, writes.iter().map(|op| op.bytes).sum::<usize>())
    };
    let (few, many) = (cost(40), cost(360));
    assert_eq!(many.0 - few.0, 320 / 16, "one sync for 16 segments");
    assert!(many.1 < few.1 + 100, "{few:?} {many:?}");
}

#[test]
fn no_crash_in_the_deletion_of_many_segments_leaves_a_gap_or_an_alarm() {
    for_seeds("deletion_of_many_segments", 4, |random| {
        let (machine, segments) = (Machine::new(), 4 + below(random, 20));
        long_log(&machine, segments);
        let crashes = machine.crashes_during(random, || lower_the_limit(&machine).abandon());
        for crashed in &crashes {
            assert!(is_intact(crashed));
            let left = log(&reopen(crashed, ""), 0);
            assert_eq!(left.end_offset().0, 2 * segments + 1);
            assert!(left.size_bytes() >= 500);
        }
    });
}

/// Recovery rebuilds the indexes only above the checkpointed recovery point, so that must not pass a segment whose indexes are unsynced.
#[test]
fn a_ring_finds_each_record_by_time_after_any_crash() {
    for_seeds("finds_each_record_by_time", 2, |random| {
        let machine = Machine::new();
        let manager = machine.open(&format!("{} t:index.interval.bytes=1", ring(1000)));
        let ring = log(&manager, 0);
        ring.flush().unwrap();
        let first_time = machine.now();
        let steps: Vec<_> = (0..24).map(|_| random.below(6)).collect();
        let crashes = machine.crashes_during(random, || {
            for step in steps {
                fill(&ring, 1);
                machine.clock.advance(1);
                match step {
                    0 => ring.flush().unwrap(),
                    1 => manager.checkpoint().unwrap(),
                    // This writes a checkpoint too, but completes no roll.
                    2 => _ = manager.delete_records(&ring, ring.start_offset().next()),
                    _ => {}
                }
            }
        });
        for crashed in &crashes {
            let manager = reopen(crashed, "");
            let left = log(&manager, 0);
            for offset in left.start_offset().0..left.end_offset().0 {
                let time = TimeTarget::At(TimestampMs(first_time + offset));
                let found = left.offset_for_timestamp(time).unwrap().unwrap();
                assert_eq!(found.offset.0, offset);
            }
        }
    });
}
