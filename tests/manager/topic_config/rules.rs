//! Which limits delete records.

use klog::{CleanOptions, ErrorKind, FileSystem, Manager, Offset, Pass, TimestampMs};

use super::{DAY, Machine, left, overrides, warnings};
use crate::support::engine::{Home, NOW, log, offsets, t0};
use crate::support::fixture;

const MANAGE: &str = "klog.unmanaged.topics=manage";

#[test]
fn a_restarted_topic_keeps_its_records_through_ordinary_calls() {
    for kept_by in [
        "cleanup.policy=compact",
        "cleanup.policy=",
        "retention.ms=-1",
        "retention.ms=9000000000",
    ] {
        for (properties, replacement) in [
            ("", None),
            ("", Some("")),
            ("", Some("max.message.bytes=500000")),
            ("", Some("retention.bytes=1000000000")),
            ("topic.t.max.message.bytes=500000", None),
            ("log.retention.ms=1000", Some("")),
            (MANAGE, None),
        ] {
            let machine = Machine::with_topic(&format!("topic.t.{kept_by}"));
            for run in 1..=2 {
                let manager = machine.open(properties);
                if let Some(pairs) = replacement {
                    manager.set_topic_config("t", &overrides(pairs)).unwrap();
                }
                machine.add_segment(&log(&manager, &format!("t-{run}")), 1000);
                machine.left_after_8_days(&manager);
                for log in manager.logs() {
                    manager.retain(&log, Pass::Apply).unwrap();
                    assert_eq!(
                        offsets(&log, 0).len(),
                        1000,
                        "{kept_by} {properties} {replacement:?}"
                    );
                }
                manager.close().unwrap();
            }
        }
    }
}

#[test]
fn an_omitted_policy_lifts_the_limits_until_they_are_stated_or_deleted() {
    for (set, delete) in [("retention.ms=1000", &[][..]), ("", &["retention.ms"])] {
        let machine = Machine::with_topic("topic.t.cleanup.policy=compact");
        machine.open("topic.t.flush.ms=5").close().unwrap();
        let manager = machine.open("log.retention.bytes=1 log.retention.ms=1 topic.t.flush.ms=6");
        assert_eq!(
            t0(&manager).config().overrides,
            overrides("flush.ms=6 retention.ms=-1 retention.bytes=-1")
        );
        assert_eq!(warnings(&manager, "keeps retention.ms=-1"), 1);
        assert_eq!(warnings(&manager, "keeps retention.bytes=-1"), 1);
        assert_eq!(machine.left_after_8_days(&manager), 1000);
        manager
            .alter_topic_config("t", &overrides(set), delete)
            .unwrap();
        assert_eq!(machine.left_after_8_days(&manager), 0);
    }
}

#[test]
fn an_explicit_broker_key_holds_in_every_run() {
    let machine = Machine::new();
    for _ in 0..2 {
        let manager = machine.open("log.retention.bytes=4000");
        for _ in 0..10 {
            machine.add_segment(&t0(&manager), 100);
        }
        assert_eq!(machine.left_after_8_days(&manager), 300);
        manager.close().unwrap();
    }
}

#[test]
fn a_log_of_the_first_release_is_unmanaged_and_listed() {
    let machine = Machine::with_topic("");
    machine.remove("/a/t-0/klog.properties");
    let manager = machine.open("log.retention.ms=1");
    assert!(
        manager.report()[0]
            .to_string()
            .starts_with("config\t/a\tt-0\t-\tunmanaged")
    );
    assert_eq!(machine.left_after_8_days(&manager), 1000);
    manager
        .alter_topic_config("t", &overrides("flush.ms=5"), &[])
        .unwrap();
    assert_eq!(machine.left_after_8_days(&manager), 1000);
}

#[test]
fn internal_topics_never_expire() {
    let machine = Machine::new();
    let manager = machine.open("log.retention.ms=1 topic.__consumer_offsets.retention.ms=1");
    for topic in [
        "__consumer_offsets",
        "__transaction_state",
        "__share_group_state",
        "__remote_log_metadata",
    ] {
        let log = log(&manager, &format!("{topic}-0"));
        machine.add_segment(&log, 5);
        machine.advance(8);
        manager.retain(&log, Pass::Apply).unwrap();
        assert_eq!(left(&log), 5, "{topic}");
    }
}

#[test]
fn opening_a_brokers_directory_starts_no_deletion() {
    let fixture = fixture::extract("configured-broker");
    let home = Home::at(&fixture.dir)
        .set_broker("log.retention.ms", 1)
        .set_for("ledger", "flush.ms", 5);
    let manager = home.open();
    let sizes = |manager: &Manager| {
        manager
            .logs()
            .iter()
            .map(|log| log.size_bytes())
            .collect::<Vec<_>>()
    };
    let before = sizes(&manager);
    home.clock.set(TimestampMs(NOW + 5000 * DAY));
    manager.tick().unwrap();
    assert_eq!(sizes(&manager), before);
    assert_eq!(warnings(&manager, "unmanaged"), 1);
    assert!(!fixture.dir.join("ledger-0/klog.properties").exists());
}

#[test]
fn a_tiered_log_keeps_its_segments_and_its_start_offset() {
    let machine = Machine::with_topic("");
    let manager = machine.open("");
    machine.add_segment(&t0(&manager), 10);
    manager.close().unwrap();
    for kind in ["log", "index", "timeindex"] {
        machine.remove(&format!("/a/t-0/00000000000000000000.{kind}"));
    }
    machine
        .disk
        .create_dir("/b/remote-log-index-cache".as_ref())
        .unwrap();
    let checkpoint = "/a/log-start-offset-checkpoint";
    machine.write(checkpoint, b"0\n1\nt 0 100\n");
    machine.write("/a/t-0/leader-epoch-checkpoint", b"0\n1\n0 100\n");

    let manager = machine.open(
        "topic.t.retention.ms=1 topic.t.cleanup.policy=compact,delete klog.retention.on.roll=true",
    );
    let log = t0(&manager);
    machine.add_segment(&log, 10);
    assert_eq!(machine.left_after_8_days(&manager), 20);
    assert_eq!(
        manager.retain(&log, Pass::Apply).unwrap().deleted.segments,
        0
    );
    assert_eq!(
        manager
            .clean(&log, &CleanOptions::default())
            .unwrap_err()
            .kind(),
        ErrorKind::InvalidConfig
    );
    manager.close().unwrap();
    assert_eq!(machine.read(checkpoint), b"0\n1\nt 0 100\n");
    assert_eq!(
        machine.read("/a/t-0/leader-epoch-checkpoint"),
        b"0\n1\n0 100\n"
    );

    let manager = machine.open("");
    manager.delete_records(&t0(&manager), Offset(1015)).unwrap();
    assert_eq!(machine.read(checkpoint), b"0\n1\nt 0 1015\n");
    assert_eq!(
        manager
            .retain(&t0(&manager), Pass::Apply)
            .unwrap()
            .deleted
            .segments,
        0
    );
}
