//! A key that a properties text loses, to a typing error or to a byte-order mark, never makes a log delete its records.

use klog::ErrorKind;
use klog::config::{ConfigSet, TopicOverrides};
use klog::manager::{Manager, Pass};

use super::{APPLICATION, DAY, Logger, Machine, left, overrides};
use crate::support::engine::t0;

const MARK: &str = "\u{feff}";

fn loaded(mut set: ConfigSet, text: &str) -> ConfigSet {
    set.load_properties(text.replace(' ', "\n").as_bytes())
        .unwrap();
    set
}

fn topic_text(text: &str) -> TopicOverrides {
    loaded(ConfigSet::topic(), text).topic_overrides().unwrap()
}

fn open(machine: &Machine, text: &str) -> Manager {
    machine.open_with(&loaded(ConfigSet::broker(), text))
}

#[test]
fn an_unknown_key_of_a_topic_is_reported_and_suspends_the_7_days() {
    type Passing = fn(&Machine) -> Manager;
    let ways: [Passing; 4] = [
        |machine| {
            let manager = machine.open("");
            manager
                .set_topic_config("t", &topic_text("cleanup.polcy=compact"))
                .unwrap();
            manager
        },
        |machine| {
            let manager = machine.open("");
            manager.set_topic_config("t", &overrides("")).unwrap();
            manager
                .set_topic_config("t", &topic_text("cleanup.polcy=compact"))
                .unwrap();
            manager
        },
        |machine| {
            let manager = machine.open("topic.t.compression.type=lz4");
            manager
                .alter_topic_config("t", &topic_text("cleanup.polcy=compact"), &[])
                .unwrap();
            manager
        },
        |machine| {
            open(
                machine,
                "topic.t.cleanup.polcy=compact topic.t.compression.type=lz4",
            )
        },
    ];
    for (way, pass) in ways.into_iter().enumerate() {
        for exists in [true, false] {
            // Only an existing topic can be altered.
            let machine = if exists || way == 2 {
                Machine::with_topic("")
            } else {
                Machine::new()
            };
            let manager = pass(&machine);
            machine.add_segment(&t0(&manager), 1);
            let records = left(&t0(&manager));
            assert_eq!(machine.left_after_8_days(&manager), records);
            let mut logger = Logger::of(&manager);
            logger.assert_once(&["line 1", "cleanup.polcy", "cleanup.policy"]);
            logger.assert_once(&["7 days is suspended", "state retention.ms"]);
            manager.close().unwrap();

            let manager = machine.open("");
            manager.retain(&t0(&manager), Pass::Apply).unwrap();
            assert_eq!(left(&t0(&manager)), records);
            manager
                .set_topic_config("t", &overrides(&format!("retention.ms={DAY}")))
                .unwrap();
            assert_eq!(machine.left_after_8_days(&manager), 0);
        }
    }
}

#[test]
fn under_kafkas_defaults_a_key_after_a_byte_order_mark_stays_unknown() {
    let machine = Machine::with_topic("");
    let manager = machine.open("");
    manager
        .set_topic_config("t", &topic_text(&format!("{MARK}retention.ms=1")))
        .unwrap();
    assert_eq!(machine.left_after_8_days(&manager), 1000);
    Logger::of(&manager).assert_once(&["retention.ms follows a byte-order mark"]);

    for text in [
        "log.retention.ms=1",
        "topic.t.retention.ms=1",
        "topic.t.retention.ms=-1 topic.t.flush.ms=9",
    ] {
        let machine = Machine::with_topic("");
        let manager = open(&machine, &format!("{MARK}{text}"));
        assert_eq!(machine.left_after_8_days(&manager), 1000, "{text}");
        Logger::of(&manager).assert_once(&["retention.ms follows a byte-order mark"]);
    }
}

#[test]
fn the_application_defaults_ignore_a_byte_order_mark() {
    let age = |set: &ConfigSet| {
        let resolved = set.resolve().unwrap();
        assert_eq!(resolved.warnings, []);
        resolved.log_config("t").retention_ms
    };
    for text in [
        format!("{MARK}log.retention.ms=5 {APPLICATION}"),
        format!("{MARK}topic.t.retention.ms=5 {APPLICATION}"),
        format!("{MARK}{APPLICATION} log.retention.ms=5"),
        format!("{MARK}#comment {APPLICATION} log.retention.ms=5"),
    ] {
        assert_eq!(age(&loaded(ConfigSet::broker(), &text)), Some(5), "{text}");
    }
    // The marked line takes its place among the other values of its key.
    let earlier = loaded(
        ConfigSet::broker(),
        &format!("{APPLICATION} log.retention.ms=4"),
    );
    let marked = loaded(earlier, &format!("{MARK}log.retention.ms=5"));
    assert_eq!(age(&marked), Some(5));
    assert_eq!(age(&loaded(marked, "log.retention.ms=6")), Some(6));

    let manager = Machine::new().open(APPLICATION);
    manager
        .set_topic_config("t", &topic_text(&format!("{MARK}retention.ms=5")))
        .unwrap();
    assert_eq!(t0(&manager).config().retention_ms, Some(5));
    assert_eq!(Logger::of(&manager).all(), [""; 0]);
    let refused = manager.set_topic_config("t", &topic_text(&format!("{MARK}retention.ms=x")));
    assert_eq!(refused.unwrap_err().kind(), ErrorKind::InvalidConfig);
}

#[test]
fn the_application_defaults_refuse_an_unknown_key_and_name_the_nearest() {
    let machine = Machine::with_topic(APPLICATION);
    let manager = machine.open(APPLICATION);
    let topic = topic_text("flush.ms=1 retention.mz=1");
    let broker = |text: &str| loaded(ConfigSet::broker(), text);
    for refused in [
        manager.set_topic_config("t", &topic),
        manager.alter_topic_config("t", &topic, &[]),
        manager.set_config(&broker("log.roll.ms=1 log.retention.mz=1")),
        broker(&format!("{APPLICATION} log.retention.mz=1"))
            .resolve()
            .map(drop),
        broker(&format!("{APPLICATION} topic.t.retention.mz=1"))
            .resolve()
            .map(drop),
    ] {
        let error = refused.unwrap_err();
        assert_eq!(
            (error.kind(), error.record_index()),
            (ErrorKind::UnknownConfig, Some(2))
        );
        assert!(
            error.message().contains("retention.mz") && error.message().contains("retention.ms")
        );
    }
    assert!(t0(&manager).config().overrides.is_empty());
    manager.close().unwrap();
    // Refusing needs the setting in this run.
    machine.open("").set_topic_config("t", &topic).unwrap();
}

#[test]
fn an_omitted_policy_is_protected_in_the_run_that_creates_the_log() {
    let machine = Machine::new();
    let manager = machine.open("topic.t.cleanup.policy=compact");
    manager
        .set_topic_config("t", &overrides("compression.type=zstd"))
        .unwrap();
    machine.add_segment(&t0(&manager), 100);
    assert_eq!(machine.left_after_8_days(&manager), 100);
}
