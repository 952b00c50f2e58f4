//! Under `klog.defaults=kafka` a stated limit may not hold. A warning then names the cause and the setting.

use klog::{Clock, TimestampMs};

use super::{DAY, KAFKA, Logger, MIB, MINUTE, Machine, left};
use crate::support::engine::{NOW, offsets, t0};

#[test]
fn a_large_segment_is_named() {
    for (config, words) in [
        (KAFKA, "lower segment.bytes"),
        ("", "newer segments are smaller"),
    ] {
        let machine = Machine::new();
        let manager = machine.open("");
        let log = t0(&manager);
        (0..79).for_each(|_| machine.add(&log, "k", 100_000));
        manager.close().unwrap();
        let segment_bytes = if config == KAFKA {
            "topic.t.segment.bytes=8000000"
        } else {
            ""
        };
        let manager = machine.open(&format!(
            "{config} {segment_bytes} topic.t.retention.bytes=8000000"
        ));
        let (log, mut logger) = (t0(&manager), Logger::of(&manager));
        (0..70).for_each(|_| machine.add(&log, "k", 100_000));
        machine.rest(&manager);
        logger.assert_once(&["despite retention.bytes=8000000", "the oldest has", words]);
    }
}

#[test]
fn a_long_segment_is_named_only_once_it_is_long() {
    let machine = Machine::new();
    let manager = machine.open(&format!("{KAFKA} topic.t.retention.ms={DAY}"));
    let (log, mut logger) = (t0(&manager), Logger::of(&manager));
    for hour in 0..30 {
        assert_eq!(logger.all().is_empty(), hour <= 7, "{hour}");
        machine.add(&log, "k", 1);
        machine.clock.advance(60 * MINUTE);
        manager.tick().unwrap();
    }
    logger.assert_once(&["outlive retention.ms", "segment.ms=604800000"]);
}

#[test]
fn a_future_timestamp_is_named() {
    let machine = Machine::new();
    let config = format!("{KAFKA} topic.t.retention.ms={DAY}");
    machine.advance(3650);
    let manager = machine.open(&config);
    machine.add_segment(&t0(&manager), 1);
    manager.close().unwrap();
    let future = machine.clock.now().to_string();
    machine.clock.set(TimestampMs(NOW));
    let manager = machine.open(&config);
    let mut logger = Logger::of(&manager);
    assert_eq!(machine.left_after_8_days(&manager), 1);
    logger.assert_once(&["future timestamp", &future, "before offset 1"]);
}

#[test]
fn a_quiet_log_that_misses_its_compaction_lag_is_named() {
    let machine = Machine::new();
    let manager = machine.open(&format!(
        "{KAFKA} topic.t.cleanup.policy=compact topic.t.max.compaction.lag.ms={DAY}"
    ));
    let (log, mut logger) = (t0(&manager), Logger::of(&manager));
    machine.add(&log, "k", 1);
    machine.rest(&manager);
    assert_eq!(logger.all(), [""; 0]);
    machine.advance(2);
    machine.rest(&manager);
    logger.assert_once(&["max.compaction.lag.ms", "rolls only at an append"]);
}

#[test]
fn runs_that_end_before_a_cleaner_pass_are_named() {
    let machine = Machine::new();
    for run in 0..8 {
        let manager = machine.open(&format!(
            "{KAFKA} topic.t.cleanup.policy=compact topic.t.segment.bytes={MIB}"
        ));
        let (log, mut logger) = (t0(&manager), Logger::of(&manager));
        // The cleaner's turn at the start of each run finds the log paused.
        manager.pause_cleaning(log.partition()).unwrap();
        manager.tick().unwrap();
        (0..20).for_each(|_| machine.add(&log, "k", 100_000));
        manager.close().unwrap();
        match run {
            0 => assert_eq!(logger.all(), [""; 0]),
            7 => logger.assert_once(&["not compacted", "this run ended before"]),
            _ => {}
        }
        machine.advance(1);
    }
}

#[test]
fn a_corrupt_batch_stops_compaction_only_until_retention_has_deleted_it() {
    for setting in ["", KAFKA] {
        let config = format!(
            "{setting} topic.t.cleanup.policy=compact,delete topic.t.retention.ms={}",
            2 * DAY
        );
        let machine = Machine::with_topic(&config);
        let path = "/a/t-0/00000000000000000000.log";
        let mut bytes = machine.read(path);
        bytes[100] ^= 1;
        machine.write(path, &bytes);
        let manager = machine.open(&config);
        let log = t0(&manager);
        machine.advance(1);
        (0..2).for_each(|_| machine.add(&log, "k", 1));
        log.roll().unwrap();
        machine.rest(&manager);
        assert_eq!((left(&log), manager.uncleanable().len()), (1002, 1));
        machine.advance(1);
        machine.rest(&manager);
        assert_eq!(offsets(&log, 1000), [1001], "{setting}");
        assert_eq!((left(&log), manager.uncleanable().len()), (2, 0));
    }
}
