//! Warnings reach a subscriber that comes late or reads late, and name the limits that cannot do what they say.

use std::time::Duration;

use klog::{
    ErrorKind, EventKind, EventOptions, EventStream, Manager, Offset, TimestampMs, WriteBatch,
    WriteDurability,
};

use super::{DAY, Logger, Machine, warnings};
use crate::support::engine::{NOW, append, fill, log, rec, t0};

const OUTBOX: &str = "topic.t.retention.ms=-1 topic.t.retention.bytes=100 topic.t.internal.segment.bytes=100 \
                      topic.t.klog.retention.groups=mail";
const DELETING: &str = "topic.t.klog.on.full=delete";

fn subscribe(manager: &Manager, kinds: u64) -> EventStream {
    let options = EventOptions {
        kinds,
        ..EventOptions::default()
    };
    EventStream::open(manager, options).unwrap()
}

/// Closes the manager, and counts the warnings that contain `text`.
fn warnings_at_close(manager: &Manager, text: &str) -> usize {
    let stream = subscribe(manager, 0);
    manager.close().unwrap();
    let events = stream.poll(1000, Some(Duration::ZERO)).unwrap_or_default();
    assert!(events.iter().all(|event| event.kind.is_warning()));
    assert_eq!(stream.poll(1, None).unwrap_err().kind(), ErrorKind::Closed);
    events
        .iter()
        .filter(|event| event.text.contains(text))
        .count()
}

#[test]
fn a_bounded_number_of_warnings_waits_for_the_first_stream_that_wants_them() {
    let manager = Machine::new().open(&format!("{OUTBOX} {DELETING}"));
    let _rolls = subscribe(&manager, EventKind::Rolled.bit());
    let log = t0(&manager);
    fill(&log, 300);
    let deletions = u64::try_from(log.start_offset().0).unwrap();
    let events = subscribe(&manager, EventKind::Config.bit())
        .poll(1000, None)
        .unwrap();
    assert_eq!(events.len(), 257);
    assert!(events[0].text.contains("offsets 0 to 0, which group mail"));
    assert_eq!(
        (events[256].kind, events[256].count),
        (EventKind::Lost, Some(deletions - 256))
    );
    assert_eq!(warnings(&manager, "mail"), 0);
}

#[test]
fn unread_records_that_a_close_deletes_are_reported() {
    let machine = Machine::new();
    let manager = machine.open(OUTBOX);
    let log = t0(&manager);
    fill(&log, 10);
    manager
        .commit_offset(&log, "mail", Offset(3), WriteDurability::Synced)
        .unwrap();
    manager.close().unwrap();
    let manager = machine.open(&format!("{OUTBOX} {DELETING}"));
    t0(&manager);
    assert_eq!(
        warnings_at_close(&manager, "offsets 3 to 7, which group mail"),
        1
    );
}

#[test]
fn records_that_have_expired_when_they_are_appended_are_reported_once() {
    for is_atomic in [false, true] {
        let machine = Machine::new();
        let manager = machine.open(&format!("topic.t.retention.ms={DAY}"));
        let mut logger = Logger::of(&manager);
        let add = |partition: &str, age_ms: i64| {
            let log = log(&manager, partition);
            if !is_atomic {
                append(&log, &[rec(NOW - age_ms, "k", "v")]);
                return;
            }
            let mut write = WriteBatch::new();
            let time = TimestampMs(NOW - age_ms);
            let records = write.append(&log);
            records
                .push(time, None, Some(b"v"), [].into_iter())
                .unwrap();
            manager.write(&mut write).unwrap();
        };
        add("t-0", DAY);
        add("unlimited-0", 30 * DAY);
        assert_eq!(logger.all(), [""; 0]);
        for partition in ["t-0", "t-0", "t-1"] {
            add(partition, DAY + 1);
        }
        logger.assert_once(&["already expired", "retention.ms=86400000", "timestamp"]);
    }
}

#[test]
fn a_limit_that_the_cleanup_policy_ignores_is_reported_once() {
    for (policy, limit, expected) in [
        ("compact", "retention.ms=1000", 1),
        ("compact", "retention.bytes=5000000", 1),
        ("", "retention.ms=1000", 1),
        ("delete", "max.compaction.lag.ms=1000", 1),
        ("compact", "retention.ms=-1", 0),
        ("compact,delete", "retention.ms=1000", 0),
        ("compact,delete", "max.compaction.lag.ms=1000", 0),
    ] {
        let manager = Machine::new().open(&format!(
            "log.retention.ms=5 topic.t.cleanup.policy={policy} topic.t.{limit}"
        ));
        t0(&manager);
        log(&manager, "t-1");
        assert_eq!(warnings(&manager, "has no effect"), expected, "{policy}");
        assert_eq!(warnings(&manager, limit), expected, "{limit}");
    }
}
