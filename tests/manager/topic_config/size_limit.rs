//! `klog.retention.on.roll`, and the warnings about a size limit that cannot hold.

use klog::Log;

use super::{KAFKA, Machine, left, warnings};
use crate::support::engine::{fill, offsets, t0};

const LIMIT: &str = "topic.t.retention.bytes=4000 topic.t.internal.segment.bytes=1000";
const KAFKA_ON_ROLL: &str = "klog.defaults=kafka klog.retention.on.roll=true";

/// The bytes in `.log` and `.log.deleted` files.
fn bytes_on_disk(machine: &Machine, log: &Log) -> usize {
    let files = machine.disk.files_below(&log.dir()).into_iter();
    files
        .filter(|(path, _)| path.to_string_lossy().contains(".log"))
        .map(|(_, bytes)| bytes.len())
        .sum()
}

#[test]
fn the_limit_holds_without_ticks_in_every_run() {
    for policy in ["delete", "compact,delete"] {
        let machine = Machine::new();
        for properties in [
            &format!("{LIMIT} topic.t.cleanup.policy={policy}"),
            "",
            KAFKA_ON_ROLL,
        ] {
            let manager = machine.open(properties);
            let log = t0(&manager);
            for _ in 0..300 {
                fill(&log, 1);
                assert!(bytes_on_disk(&machine, &log) < 6000);
            }
            assert!(log.size_bytes() >= 4000);
            assert_eq!(warnings(&manager, "retention.bytes"), 0);
            manager.close().unwrap();
        }
    }
}

#[test]
fn retention_runs_before_the_first_append_and_after_an_explicit_roll() {
    for properties in ["", KAFKA_ON_ROLL] {
        let machine = Machine::with_topic("topic.t.retention.ms=1000");
        machine.advance(1);
        let manager = machine.open(properties);
        let log = t0(&manager);
        machine.add(&log, "k", 1);
        assert_eq!(left(&log), 1);
        assert!(bytes_on_disk(&machine, &log) < 100);
        machine.add_segment(&log, 5);
        machine.advance(1);
        machine.add_segment(&log, 3);
        assert_eq!(left(&log), 3);
    }
}

#[test]
fn a_roll_frees_the_segments_of_deleted_records_in_a_log_without_a_limit() {
    let machine = Machine::with_topic("");
    let manager = machine.open("");
    let log = t0(&manager);
    manager.delete_records(&log, log.end_offset()).unwrap();
    machine.add_segment(&log, 1);
    assert!(bytes_on_disk(&machine, &log) < 100);
}

#[test]
fn a_power_cut_during_retention_leaves_no_gap() {
    let machine = Machine::new();
    let manager = machine.open(&format!("{KAFKA} {LIMIT}"));
    fill(&t0(&manager), 120);
    manager.close().unwrap();
    machine.disk.record_moments();
    let manager = machine.open("");
    let log = t0(&manager);
    log.roll().unwrap();
    let start = log.start_offset();
    assert!(start.0 > 40);
    for (seed, moment) in (0..).zip(machine.disk.take_moments()) {
        let manager = Machine::on(moment.after_power_cut(seed)).open("");
        let found = t0(&manager).start_offset();
        assert!(found <= start);
        assert_eq!(
            offsets(&t0(&manager), found.0),
            (found.0..120).collect::<Vec<_>>()
        );
    }
}

#[test]
fn a_limit_that_cannot_hold_is_reported_once() {
    for (properties, expected) in [("", 0), (KAFKA, 1), ("log.segment.bytes=1000000000", 1)] {
        let manager = Machine::new().open(&format!("{properties} log.retention.bytes=4194304"));
        t0(&manager);
        assert_eq!(warnings(&manager, "lower segment.bytes"), expected);
    }
}
