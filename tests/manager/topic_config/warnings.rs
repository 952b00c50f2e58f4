//! Warnings reach a subscriber that comes late or reads late, and work that nothing runs is one of them.

use std::time::Duration;

use klog::ErrorKind;
use klog::log::{EventKind, WriteDurability};
use klog::manager::{CleanOptions, Manager, Pass};
use klog::service::{EventOptions, EventStream};
use klog::types::Offset;

use super::{Machine, warnings};
use crate::support::engine::{fill, t0};

const OUTBOX: &str = "topic.t.retention.ms=-1 topic.t.retention.bytes=100 topic.t.internal.segment.bytes=100 \
                      topic.t.klog.retention.groups=mail";
const ON_ROLL: &str = "klog.retention.on.roll=true";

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
    let manager = Machine::new().open(&format!("{OUTBOX} {ON_ROLL}"));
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
fn unread_records_that_an_open_or_a_close_deletes_are_reported() {
    for is_opened in [true, false] {
        let machine = Machine::new();
        let manager = machine.open(OUTBOX);
        let log = t0(&manager);
        fill(&log, 10);
        manager
            .commit_offset(&log, "mail", Offset(3), WriteDurability::Synced)
            .unwrap();
        manager.close().unwrap();
        let manager = machine.open(ON_ROLL);
        if is_opened {
            t0(&manager);
        }
        assert_eq!(
            warnings_at_close(&manager, "offsets 3 to 7, which group mail"),
            1
        );
    }
}

#[test]
fn overdue_work_is_reported_unless_the_program_runs_it() {
    type Run = fn(&Manager);
    let tick: Run = |manager| drop(manager.tick());
    let cases: [(&str, &str, Run); 3] = [
        ("retention.ms=1000", "retention", |manager| {
            drop(manager.retain_all(Pass::Apply));
        }),
        ("cleanup.policy=compact", "compaction", |manager| {
            drop(manager.clean(&t0(manager), &CleanOptions::default()));
        }),
        ("flush.ms=100", "the flush", tick),
    ];
    for (key, work, own_call) in cases {
        for (run, expected) in [((|_| {}) as Run, 1), (tick, 0), (own_call, 0)] {
            for keeps_running in [true, false] {
                let machine = Machine::new();
                let manager = machine.open(&format!("topic.t.{key}"));
                machine.add_segment(&t0(&manager), 5);
                assert_eq!(
                    warnings(&manager, "nothing runs"),
                    0,
                    "{key}: not overdue yet"
                );
                run(&manager);
                machine.advance(1);
                let text = format!("nothing runs {work}");
                if keeps_running {
                    machine.add_segment(&t0(&manager), 5);
                    assert_eq!(warnings(&manager, &text), expected, "{key}");
                }
                assert_eq!(warnings_at_close(&manager, &text), expected, "{key}");
            }
        }
    }
}
