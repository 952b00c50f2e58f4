//! What the setting stores, which logs it reaches, and when their retention starts.

use std::path::Path;

use klog::config::{ConfigSet, Suspension};
use klog::manager::{Manager, Pass};
use klog::{Application, Store, TopicKind};

use super::super::{APPLICATION, DAY, Logger, MIB, Machine, eventually, left, overrides};
use crate::support::engine::{log, t0};

const CODEC: &str = "topic.t.compression.type=lz4";
const FILE: &str = "/a/t-0/klog.properties";

fn age_suspension(manager: &Manager, partition: &str) -> Option<Suspension> {
    let config = log(manager, partition).config();
    config.entry("retention.ms").unwrap().suspended
}

fn stored_text(machine: &Machine, path: &str) -> String {
    String::from_utf8(machine.read(path)).unwrap()
}

#[test]
fn no_later_run_applies_the_7_days_until_retention_ms_is_stated() {
    for first in ["", CODEC] {
        let machine = Machine::with_topic(&format!("{APPLICATION} {first}"));
        for (later, why) in [
            (APPLICATION, Suspension::Application),
            (CODEC, Suspension::Application),
            ("klog.unmanaged.topics=manage", Suspension::Application),
            ("topic.t.cleanup.policy=delete", Suspension::Application),
            ("klog.defaults=kafka", Suspension::AwaitsRetentionMs),
            (CODEC, Suspension::AwaitsRetentionMs),
            (
                "topic.t.cleanup.policy=delete",
                Suspension::AwaitsRetentionMs,
            ),
        ] {
            let manager = machine.open(later);
            assert_eq!(machine.left_after_8_days(&manager), 1000, "{later}");
            manager.retain(&t0(&manager), Pass::Apply).unwrap();
            assert_eq!(left(&t0(&manager)), 1000, "{later}");
            assert_eq!(age_suspension(&manager, "t-0"), Some(why), "{later}");
            manager.close().unwrap();
            // klog 0.7.0 knows only this line.
            assert!(stored_text(&machine, FILE).contains("\nversion=1\n"));
            assert!(stored_text(&machine, FILE).contains("\nprotected.age=true\n"));
        }
        let manager = machine.open(&format!("topic.t.retention.ms={DAY}"));
        assert_eq!(machine.left_after_8_days(&manager), 0);
        assert!(stored_text(&machine, FILE).contains("\nprotected.age=false\n"));
    }
}

#[test]
fn an_explicit_broker_key_counts_as_stated() {
    for later in [APPLICATION, "", "klog.defaults=kafka"] {
        let machine = Machine::with_topic(APPLICATION);
        let manager = machine.open(&format!("{later} log.retention.hours=24"));
        assert_eq!(machine.left_after_8_days(&manager), 0, "{later}");
    }
}

#[test]
fn a_switch_reaches_existing_logs_and_their_later_partitions() {
    let machine = Machine::with_topic(CODEC);
    machine.open(APPLICATION).close().unwrap();
    let manager = machine.open(CODEC);
    assert_eq!(machine.left_after_8_days(&manager), 1000);
    assert_eq!(
        age_suspension(&manager, "t-1"),
        Some(Suspension::Application)
    );
    assert_eq!(
        age_suspension(&manager, "other-0"),
        Some(Suspension::NotStated)
    );
}

#[test]
fn a_partition_that_an_older_release_has_rewritten_is_no_conflict() {
    for rewritten in [FILE, "/b/t-1/klog.properties"] {
        let machine = Machine::with_topic(&format!("{APPLICATION} {CODEC}"));
        let manager = machine.open("");
        log(&manager, "t-1");
        manager.close().unwrap();
        let text = stored_text(&machine, rewritten);
        let is_known = |line: &&str| {
            !["defaults=", "protected.age.scope=", "crc32c="]
                .iter()
                .any(|new| line.starts_with(new))
        };
        let body = text.lines().filter(is_known).collect::<Vec<_>>().join("\n") + "\n";
        let older = format!("{body}crc32c={:08x}\n", crc32c::crc32c(body.as_bytes()));
        machine.write(rewritten, older.as_bytes());
        let manager = machine.open("");
        assert_eq!(manager.report(), []);
        for partition in ["t-0", "t-1"] {
            assert_eq!(
                age_suspension(&manager, partition),
                Some(Suspension::Application)
            );
        }
    }
}

#[test]
fn a_found_log_stays_unmanaged_and_gets_no_file() {
    let machine = Machine::with_topic("");
    machine.remove(FILE);
    let manager = machine.open(&format!("{APPLICATION} log.retention.hours=1"));
    log(&manager, "t-1");
    assert_eq!(machine.left_after_8_days(&manager), 1000);
    assert!(!manager.is_managed(&t0(&manager)));
    manager.close().unwrap();
    let manager = machine.open(APPLICATION);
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
fn a_switch_does_not_overwrite_a_corrupt_file() {
    let machine = Machine::with_topic("topic.t.cleanup.policy=compact");
    machine.write(FILE, b"version=1\n");
    let manager = machine.open(APPLICATION);
    assert_eq!(machine.left_after_8_days(&manager), 1000);
    manager.close().unwrap();
    assert_eq!(machine.read(FILE), b"version=1\n");
}

#[test]
fn retention_waits_for_the_configuration_of_this_run() {
    let machine = Machine::with_topic(&format!("{APPLICATION} topic.t.retention.ms={DAY}"));
    machine.advance(3);
    // Neither a close, a tick nor the roll of another log reaches it.
    let config = format!("{APPLICATION} topic.other.retention.bytes={MIB}");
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
    let machine = Machine::with_topic(APPLICATION);
    machine.remove("/a/t-0/00000000000000000000.log");
    Logger::of(&machine.open("")).assert_once(&["has lost", "klog repair"]);
}

#[test]
fn a_stores_topics_and_the_offsets_topic_are_unaffected() {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(dir.path()).unwrap();
    store.topic("jobs", TopicKind::Queue).unwrap();
    store.close().unwrap();
    let manager = Application::open(dir.path(), &ConfigSet::broker()).unwrap();
    let own = log(&manager, "own-0");
    manager
        .commit_offset(&own, "g", own.end_offset(), klog::WriteDurability::Synced)
        .unwrap();
    let logs = manager.logs();
    manager.close().unwrap();
    assert!(logs.len() >= 3);
    for found in logs {
        let text = std::fs::read_to_string(found.dir().join("klog.properties")).unwrap();
        assert_eq!(
            text.contains("\ndefaults=application\n"),
            found.partition() == own.partition()
        );
    }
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
    manager.close().unwrap();
}
