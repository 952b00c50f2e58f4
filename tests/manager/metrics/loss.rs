//! The lag of groups, the unread records that were deleted, and the offsets that `resume` skipped.

use klog::unstable::service::metrics::{self, METRICS};
use klog::{CursorOptions, Log, Manager, Offset, OffsetReset, Pass, WriteDurability};

use super::value;
use crate::support::engine::{Home, NOW, append, fill, log, rec, t0};

const GROUPS: &str = "klog.retention.groups";

fn commit(manager: &Manager, log: &Log, group: &str, offset: i64) {
    manager
        .commit_offset(log, group, Offset(offset), WriteDurability::PageCache)
        .unwrap();
}

fn unread_deleted(manager: &Manager) -> u64 {
    value(manager, Some(&t0(manager)), "UnreadRecordsDeleted")
}

fn skipped(manager: &Manager, group: &str, reset: OffsetReset) -> u64 {
    let cursor = manager.resume(&t0(manager), group, reset, CursorOptions::default());
    cursor.unwrap().skipped()
}

#[test]
fn each_group_has_its_lag_in_each_partition() {
    let home = Home::new().set(GROUPS, "a,idle");
    let manager = home.open();
    let (t, other) = (t0(&manager), log(&manager, "t-1"));
    fill(&t, 7);
    fill(&other, 3);
    commit(&manager, &t, "a", 5);
    commit(&manager, &t, "b\"", 7);
    commit(&manager, &other, "idle", 2);
    let expected = [
        r#"{group="a",topic="t",partition="0"} 2"#,
        r#"{group="b\"",topic="t",partition="0"} 0"#,
        r#"{group="idle",topic="t",partition="0"} 7"#,
        r#"{group="a",topic="t",partition="1"} 3"#,
        r#"{group="idle",topic="t",partition="1"} 1"#,
    ];
    for manager in [&manager, &home.follow()] {
        let text = metrics::text(manager).unwrap();
        let lags = text
            .lines()
            .filter_map(|line| line.strip_prefix("klog_Group_Lag"));
        assert_eq!(lags.collect::<Vec<_>>(), expected);
    }
    assert_eq!(
        [None, Some(&other)].map(|only| value(&manager, only, "Lag")),
        [7, 3]
    );
    let samples = metrics::samples(&manager, Some(&other)).unwrap();
    assert!(
        samples
            .iter()
            .all(|s| s.label("topic") == Some("t") && s.label("partition") != Some("0"))
    );
    let lags = samples
        .iter()
        .filter(|s| METRICS[s.metric].name().ends_with("=Lag"));
    let lags: Vec<_> = lags.map(|s| (s.label("group").unwrap(), s.value)).collect();
    assert_eq!(lags, [("a", 3), ("idle", 1)]);
}

#[test]
fn consumed_and_reported_records_equal_those_written() {
    for on_roll in [false, true] {
        let home = Home::new()
            .set(GROUPS, "g")
            .set("retention.bytes", 1000)
            .set("internal.segment.bytes", 400)
            .set_broker("klog.retention.on.roll", on_roll);
        let manager = home.open();
        let t = t0(&manager);
        let (mut consumed, mut reported) = (0, 0);
        for (written, read) in [(40, 3), (2, 9), (30, 1), (25, 100), (9, 2), (50, 100)] {
            fill(&t, written);
            if !on_roll {
                manager.retain(&t, Pass::DryRun).unwrap();
                assert_eq!(unread_deleted(&manager), reported);
                manager.retain(&t, Pass::Apply).unwrap();
            }
            let mut cursor = manager
                .resume(&t, "g", OffsetReset::Earliest, CursorOptions::default())
                .unwrap();
            reported += cursor.skipped();
            assert_eq!(unread_deleted(&manager), reported);
            for _ in 0..read {
                consumed += cursor.next_records(1).unwrap().len() as u64;
            }
            commit(&manager, &t, "g", cursor.position().0);
        }
        assert!(consumed > 0 && reported > 0);
        assert_eq!(consumed + reported, 156);
    }
}

#[test]
fn delete_records_and_retention_at_a_roll_count_from_the_slowest_group() {
    let home = Home::new().set(GROUPS, "a,b");
    let manager = home.open();
    let t = t0(&manager);
    fill(&t, 10);
    t.roll().unwrap();
    fill(&t, 1);
    for (group, offset) in [("a", 3), ("b", 9), ("not named", 1)] {
        commit(&manager, &t, group, offset);
    }
    for (before, total) in [(3, 0), (5, 2), (5, 2), (6, 3)] {
        manager.delete_records(&t, Offset(before)).unwrap();
        assert_eq!(unread_deleted(&manager), total);
    }
    let earliest =
        ["a", "b", "not named", "new"].map(|group| skipped(&manager, group, OffsetReset::Earliest));
    assert_eq!(earliest, [3, 0, 5, 0]);
    let latest = ["a", "b", "new"].map(|group| skipped(&manager, group, OffsetReset::Latest));
    assert_eq!(latest, [8, 0, 0]);
    manager.close().unwrap();

    let home = home
        .set("retention.bytes", 1)
        .set_broker("klog.retention.on.roll", true);
    let manager = home.open();
    t0(&manager).roll().unwrap();
    assert_eq!(unread_deleted(&manager), 4);
    assert_eq!(skipped(&manager, "a", OffsetReset::Earliest), 7);
}

#[test]
fn a_directory_limit_counts_what_it_deletes() {
    let home = Home::new()
        .set(GROUPS, "g")
        .set("klog.on.full", "delete")
        .set_broker("klog.dir.max.bytes", 2 << 20);
    let manager = home.open();
    let t = t0(&manager);
    fill(&t, 3);
    commit(&manager, &t, "g", 2);
    for _ in 0..100 {
        append(&t, &[rec(NOW, "k", &"v".repeat(30_000))]);
    }
    let lost = u64::try_from(t.start_offset().0 - 2).unwrap();
    assert!(lost > 30);
    assert_eq!(unread_deleted(&manager), lost);
    assert_eq!(skipped(&manager, "g", OffsetReset::Earliest), lost);
}
