//! The defaults: which logs they reach, what `klog.defaults=kafka` changes, and when retention starts.

use std::path::Path;

use klog::unstable::config::Suspension;
use klog::{Application, ConfigSet, Pass, TimestampMs};

use super::{DAY, KAFKA, Logger, MIB, Machine, eventually, left, overrides};
use crate::support::engine::{Home, NOW, log, t0};
use crate::support::fixture;

const CODEC: &str = "topic.t.compression.type=lz4";
const FILE: &str = "/a/t-0/klog.properties";

#[test]
fn no_run_applies_an_unstated_age_limit() {
    for first in ["", CODEC, KAFKA] {
        let machine = Machine::with_topic(first);
        for defaults in ["", KAFKA, "klog.defaults=application"] {
            for later in [
                "",
                CODEC,
                "klog.unmanaged.topics=manage",
                "topic.t.cleanup.policy=delete",
                "log.retention.bytes=2000000000",
            ] {
                let manager = machine.open(&format!("{defaults} {later}"));
                assert_eq!(machine.left_after_8_days(&manager), 1000, "{later}");
                manager.retain(&t0(&manager), Pass::Apply).unwrap();
                assert_eq!(left(&t0(&manager)), 1000, "{later}");
                let entry = t0(&manager).config().entry("retention.ms").unwrap();
                assert_eq!(entry.to_string(), "retention.ms=-1 DEFAULT_CONFIG");
                manager.close().unwrap();
            }
        }
        let manager = machine.open(&format!("topic.t.retention.ms={DAY}"));
        assert_eq!(machine.left_after_8_days(&manager), 0);
    }
}

#[test]
fn no_program_applies_the_7_days_to_a_brokers_partition() {
    let fixture = fixture::extract("kafka-4.4.0-broker");
    let home = Home::at(&fixture.dir)
        .with_klog_defaults()
        .set_broker("klog.unmanaged.topics", "manage");
    home.clock.set(TimestampMs(NOW + 5000 * DAY));
    let manager = home.open();
    let mut unstated = 0;
    for log in manager.logs() {
        let entry = log.config().entry("retention.ms").unwrap();
        if entry.suspended == Some(Suspension::BuiltIn) {
            assert_eq!(entry.value, "604800000");
            let start = log.start_offset();
            manager.retain_all(Pass::Apply).unwrap();
            assert_eq!(manager.retain(&log, Pass::Apply).unwrap().log_start, start);
            unstated += usize::from(left(&log) > 0);
        }
    }
    assert!(unstated > 0);
}

#[test]
fn a_brokers_partition_follows_kafka_without_being_asked() {
    let fixture = fixture::extract("configured-broker");
    let home = Home::at(&fixture.dir).with_klog_defaults();
    let manager = home.open();
    let (brokers, own) = (log(&manager, "ledger-0"), log(&manager, "own-0"));
    for log in [&brokers, &own] {
        log.append_one(Some(b"k"), Some(b"v")).unwrap();
    }
    home.clock.advance(1000);
    manager.tick().unwrap();
    assert_eq!(own.recovery_point(), own.end_offset());
    assert!(brokers.recovery_point() < brokers.end_offset());
    manager.close().unwrap();
    let has_manifest = |dir: &Path| dir.join("09223372036854775807.timeindex.deleted").exists();
    assert!(has_manifest(&own.dir()) && !has_manifest(&brokers.dir()));
}

#[test]
fn an_explicit_broker_key_counts_as_stated() {
    for later in ["", KAFKA] {
        let machine = Machine::with_topic("");
        let manager = machine.open(&format!("{later} log.retention.hours=24"));
        assert_eq!(machine.left_after_8_days(&manager), 0, "{later}");
    }
}

#[test]
fn kafkas_defaults_last_for_one_open() {
    let machine = Machine::new();
    let mut stored = Vec::new();
    for (defaults, is_bounded) in [(KAFKA, false), ("", true), (KAFKA, false)] {
        let manager = machine.open(&format!("{defaults} topic.t.retention.bytes={MIB}"));
        let log = t0(&manager);
        (0..60).for_each(|_| machine.add(&log, "k", 100_000));
        assert_eq!(log.size_bytes() < 3 * MIB, is_bounded);
        manager.close().unwrap();
        stored.push(machine.read(FILE));
    }
    assert!(stored.iter().all(|content| *content == stored[0]));
}

#[test]
fn a_found_log_stays_unmanaged_and_gets_no_file() {
    let machine = Machine::with_topic("");
    machine.remove(FILE);
    let manager = machine.open("log.retention.hours=1");
    log(&manager, "t-1");
    assert_eq!(machine.left_after_8_days(&manager), 1000);
    assert!(!manager.is_managed(&t0(&manager)));
    manager.close().unwrap();
    let manager = machine.open("");
    manager.retain(&t0(&manager), Pass::Apply).unwrap();
    assert_eq!(left(&t0(&manager)), 1000);
    manager.close().unwrap();
    let files = machine.disk.files_below(Path::new("/a/t-0"));
    assert!(
        files
            .iter()
            .all(|(path, _)| !path.ends_with("klog.properties"))
    );
}

#[test]
fn an_open_does_not_overwrite_a_corrupt_file() {
    let machine = Machine::with_topic("topic.t.cleanup.policy=compact");
    machine.write(FILE, b"version=1\n");
    let manager = machine.open("");
    assert_eq!(machine.left_after_8_days(&manager), 1000);
    manager.close().unwrap();
    assert_eq!(machine.read(FILE), b"version=1\n");
}

#[test]
fn retention_waits_for_the_configuration_of_this_run() {
    let machine = Machine::with_topic(&format!("topic.t.retention.ms={DAY}"));
    machine.advance(3);
    // Neither a close, a tick nor the roll of another log reaches it.
    let config = format!("topic.other.retention.bytes={MIB}");
    machine.open(&config).close().unwrap();
    let manager = machine.open(&config);
    manager.tick().unwrap();
    machine.add_segment(&log(&manager, "other-0"), 1);
    let opened = t0(&manager);
    let longer = overrides(&format!("retention.ms={}", 30 * DAY));
    manager.set_topic_config("t", &longer).unwrap();
    assert_eq!(machine.left_after_8_days(&manager), 1000);
    drop(opened);
    manager.close().unwrap();
    // A log that the program never opens has its turn in the background.
    machine.advance(30);
    let manager = machine.open("");
    machine.rest(&manager);
    assert_eq!(left(&manager.logs()[1]), 0);
}

#[test]
fn a_removed_segment_is_a_warning() {
    let machine = Machine::with_topic("");
    machine.remove("/a/t-0/00000000000000000000.log");
    Logger::of(&machine.open("")).assert_once(&["has lost", "klog repair"]);
}

#[test]
fn a_rust_application_runs_its_background_work() {
    let dir = tempfile::tempdir().unwrap();
    let mut config = ConfigSet::broker();
    config.set_topic("t", "cleanup.policy", "compact").unwrap();
    let manager = Application::open(dir.path(), &config).unwrap();
    let log = t0(&manager);
    for _ in 0..100 {
        log.append_one(Some(b"k"), Some(&vec![0; 100_000])).unwrap();
    }
    eventually(|| log.size_bytes() < 8 * MIB);
    log.append_one(Some(b"k"), Some(b"last")).unwrap();
    eventually(|| log.recovery_point() == log.end_offset());
    manager.close().unwrap();
}

#[test]
fn a_programs_roll_leaves_retention_to_its_next_call() {
    let dir = tempfile::tempdir().unwrap();
    let mut config = ConfigSet::broker();
    config.set_topic("t", "retention.ms", "1").unwrap();
    let manager = Application::open(dir.path(), &config).unwrap();
    let log = t0(&manager);
    for _ in 0..3 {
        log.append_one(None, Some(b"old")).unwrap();
        log.roll().unwrap();
        // A thread that had been woken would delete the segment meanwhile.
        std::thread::sleep(std::time::Duration::from_millis(30));
    }
    assert_eq!(left(&log), 3);
    manager.retain(&log, Pass::Apply).unwrap();
    assert_eq!(left(&log), 0);
    manager.close().unwrap();
}

#[test]
fn a_programs_roll_starts_compaction() {
    let dir = tempfile::tempdir().unwrap();
    let mut config = ConfigSet::broker();
    config.set("log.cleaner.backoff.ms", "3600000").unwrap();
    config.set_topic("t", "cleanup.policy", "compact").unwrap();
    let manager = Application::open(dir.path(), &config).unwrap();
    let log = t0(&manager);
    for _ in 0..2 {
        for _ in 0..10 {
            log.append_one(Some(b"k"), Some(&vec![0; 10_000])).unwrap();
        }
        log.roll().unwrap();
        eventually(|| log.size_bytes() < 20_000);
    }
    manager.close().unwrap();
}
