//! `klog.retention.on.roll`, and the warnings about a size limit that cannot hold.

use klog::log::Log;

use super::{Machine, left, warnings};
use crate::support::engine::{fill, offsets, t0};

const LIMIT: &str = "topic.t.retention.bytes=4000 topic.t.internal.segment.bytes=1000";
const ON_ROLL: &str = "klog.retention.on.roll=true";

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
            &format!("{ON_ROLL} {LIMIT} topic.t.cleanup.policy={policy}"),
            ON_ROLL,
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
fn retention_runs_at_open_and_after_an_explicit_roll() {
    let machine = Machine::with_topic("topic.t.retention.ms=1000");
    machine.advance(1);
    let manager = machine.open(ON_ROLL);
    let log = t0(&manager);
    assert_eq!((left(&log), bytes_on_disk(&machine, &log)), (0, 0));
    machine.add_segment(&log, 5);
    machine.advance(1);
    machine.add_segment(&log, 3);
    assert_eq!(left(&log), 3);

    let unstated = Machine::with_topic("");
    unstated.advance(8);
    assert_eq!(left(&t0(&unstated.open(ON_ROLL))), 1000);
}

#[test]
fn a_power_cut_during_retention_leaves_no_gap() {
    let machine = Machine::new();
    let manager = machine.open(LIMIT);
    fill(&t0(&manager), 120);
    manager.close().unwrap();
    machine.disk.record_moments();
    let start = t0(&machine.open(ON_ROLL)).start_offset();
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
    let manager = Machine::new().open("log.retention.bytes=4194304");
    t0(&manager);
    assert_eq!(warnings(&manager, "lower segment.bytes"), 1);
    for ticks in [false, true] {
        let manager = Machine::new().open(LIMIT);
        if ticks {
            manager.tick().unwrap();
        }
        fill(&t0(&manager), 200);
        assert_eq!(
            warnings(&manager, "klog.retention.on.roll"),
            usize::from(!ticks)
        );
    }
}
