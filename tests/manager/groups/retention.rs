//! `klog.retention.groups`.

use std::sync::Arc;
use std::time::Duration;

use klog::unstable::inspect::Selection;
use klog::{
    CleanOptions, Clock, EventKind, EventOptions, EventStream, FileSystem, Log, Offset, Pass,
    RealFs, TopicOverrides,
};

use super::{commit, offsets_partition};
use crate::support::engine::{Home, NOW, append, offsets, rec, t0};

const KEY: &str = "klog.retention.groups";

/// Appends four segments of two records with one key.
fn fill(log: &Log) {
    for _ in 0..4 {
        append(log, &[rec(NOW, "k", "v"), rec(NOW, "k", "v")]);
        log.roll().unwrap();
    }
}

#[test]
fn expired_records_wait_for_the_slowest_named_group() {
    let odd = "gr\u{f6}\\\u{1f600} =e";
    let first = Home::new()
        .set("retention.ms", 10)
        .set(KEY, format!("a,{odd}"));
    let manager = first.open();
    fill(&t0(&manager));
    manager.close().unwrap();

    // Overrides that omit the key keep it.
    let home = Home::at(&first.dir).set("retention.ms", 20);
    home.clock.advance(1000);
    let manager = home.open();
    let t = t0(&manager);
    let retain = || manager.retain(&t, Pass::Apply).unwrap().log_start.0;
    commit(&manager, &t, "a", 8).unwrap();
    commit(&manager, &t, "not named", 0).unwrap();
    assert_eq!(retain(), 0);
    commit(&manager, &t, odd, 5).unwrap();
    let fs: Arc<dyn FileSystem> = Arc::new(RealFs);
    let (planned, _) = Selection::in_dir(&home.dir, Some(t.partition()))
        .preview(&fs, &home.config(), home.clock.now(), |dry| {
            dry.retain(&t0(dry), Pass::Apply)
        })
        .unwrap();
    assert_eq!((planned.log_start.0, retain()), (4, 4));
    let offsets = manager.log(&offsets_partition()).unwrap();
    assert_eq!(
        offsets.recovery_point(),
        offsets.end_offset(),
        "the position is synced first"
    );
    manager
        .alter_topic_config("t", &TopicOverrides::default(), &[KEY])
        .unwrap();
    assert_eq!(retain(), 8);
}

#[test]
fn the_size_limit_wins_with_a_warning() {
    for on_roll in [false, true] {
        let home = Home::new()
            .set("retention.bytes", 200)
            .set(KEY, "slow")
            .set_broker("klog.retention.on.roll", on_roll);
        let manager = home.open();
        let events = EventStream::open(&manager, EventOptions::default()).unwrap();
        let t = t0(&manager);
        fill(&t);
        assert_eq!(
            manager.retain(&t, Pass::Apply).unwrap().log_start,
            Offset(2)
        );
        let events = events.poll(100, Some(Duration::ZERO)).unwrap();
        let text = "retention.bytes deletes offsets 0 to 1, which group slow has not consumed";
        assert_eq!(
            events
                .iter()
                .filter(|event| event.kind == EventKind::Config && event.text == text)
                .count(),
            1
        );
    }
}

#[test]
fn compaction_waits_too() {
    let home = Home::new().set("cleanup.policy", "compact").set(KEY, "g");
    let manager = home.open();
    let t = t0(&manager);
    fill(&t);
    commit(&manager, &t, "g", 5).unwrap();
    manager.clean(&t, &CleanOptions::default()).unwrap();
    assert_eq!(offsets(&t, 0), [3, 4, 5, 6, 7]);
}

#[test]
fn a_restart_keeps_a_group_that_its_list_omits() {
    let home = Home::new().set(KEY, "workers,uplink");
    let manager = home.open();
    t0(&manager);
    manager.close().unwrap();
    for (passed, expected) in [("workers", "workers,uplink"), ("", "")] {
        let manager = Home::at(&home.dir).set(KEY, passed).open();
        let t = t0(&manager);
        let stored = String::from_utf8(home.read("klog.properties")).unwrap();
        assert!(stored.contains(&format!("{KEY}={expected}\n")), "{stored}");
        let events = EventStream::open(&manager, EventOptions::default()).unwrap();
        fill(&t);
        let events = events.poll(100, Some(Duration::ZERO)).unwrap();
        assert_eq!(
            events
                .iter()
                .any(|event| event.text.contains("group uplink stays")),
            !passed.is_empty()
        );
        manager.close().unwrap();
    }
}

#[test]
fn a_key_for_properties_text_does_not_suggest_itself() {
    let error = klog::ConfigSet::broker()
        .set(&format!("topic.t.{KEY}"), "g")
        .unwrap_err();
    assert!(
        error.message().contains("only in properties text"),
        "{error}"
    );
}
