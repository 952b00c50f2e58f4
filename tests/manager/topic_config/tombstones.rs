//! A group fails once if compaction has removed a tombstone that it has not read.

use std::collections::BTreeSet;
use std::sync::Arc;

use klog::{
    Access, CleanOptions, Cursor, CursorOptions, Log, Manager, ManagerOptions, OffsetReset, Roll,
    WriteBatch, WriteDurability,
};
use klog::{ConfigSet, ErrorKind, Offset, Result};

use super::DAY;
use crate::support::engine::{Home, t0};
use crate::support::random::Random;

fn home() -> Home {
    Home::new()
        .with_klog_defaults()
        .set("cleanup.policy", "compact")
}

fn put(log: &Log, key: &str, value: Option<&str>) -> Offset {
    log.append_one(Some(key.as_bytes()), value.map(str::as_bytes))
        .unwrap()
}

/// Compacts the whole log. A pass needs a new record.
fn compact(manager: &Manager) {
    let log = t0(manager);
    put(&log, "other", Some("v"));
    let options = CleanOptions {
        roll: Roll::First,
        ..CleanOptions::default()
    };
    manager.clean(&log, &options).unwrap().unwrap();
}

fn expire_tombstones(home: &Home, manager: &Manager) {
    compact(manager);
    home.clock.advance(2 * DAY);
    compact(manager);
}

fn resume(manager: &Manager, group: &str) -> Result<Cursor> {
    let log = Arc::clone(&manager.logs()[manager.logs().len() - 1]);
    manager.resume(&log, group, OffsetReset::Earliest, CursorOptions::default())
}

fn commit(manager: &Manager, group: &str, offset: i64) {
    let log = t0(manager);
    manager
        .commit_offset(&log, group, Offset(offset), WriteDurability::Synced)
        .unwrap();
}

/// A log with a value at offset 0 and its tombstone at offset 1.
fn with_tombstone(home: &Home) -> Manager {
    let manager = home.open();
    put(&t0(&manager), "alice", Some("admin"));
    put(&t0(&manager), "alice", None);
    manager
}

#[track_caller]
fn assert_missed<T>(outcome: Result<T>) {
    let error = outcome.err().expect("the group is told");
    assert_eq!(
        (error.kind(), error.offset()),
        (ErrorKind::OffsetOutOfRange, Some(1))
    );
    assert!(error.message().contains("tombstones") && !error.is_log_truncation());
}

#[test]
fn only_a_group_between_a_value_and_its_removed_tombstone_fails_and_only_once() {
    let home = home();
    let manager = with_tombstone(&home);
    for (group, offset) in [("unstarted", 0), ("slow", 1), ("quick", 2)] {
        commit(&manager, group, offset);
    }
    expire_tombstones(&home, &manager);
    manager.close().unwrap();
    // The clock does not matter.
    home.clock.advance(-30 * DAY);
    for run in 0..2 {
        let manager = home.open();
        if run == 0 {
            assert_missed(resume(&manager, "slow"));
        }
        for (group, offset) in [("new", 0), ("unstarted", 0), ("slow", 1), ("quick", 2)] {
            let mut cursor = resume(&manager, group).unwrap();
            assert_eq!(cursor.position(), Offset(offset));
            assert_eq!(cursor.next_records(10).unwrap().len(), 1);
        }
        manager.close().unwrap();
    }
}

#[test]
fn a_group_in_another_process_fails_once() {
    let home = home();
    let owner = with_tombstone(&home);
    commit(&owner, "slow", 1);
    expire_tombstones(&home, &owner);
    let options = ManagerOptions {
        access: Access::ReadOnly,
        ..home.options()
    };
    let reader = Manager::open(options).unwrap();
    let mut cursor = resume(&reader, "slow").unwrap();
    assert_missed(cursor.next_records(10));
    assert_eq!(cursor.next_records(10).unwrap().len(), 1);

    assert_missed(resume(
        &Manager::open_consumer(home.options()).unwrap(),
        "slow",
    ));
    let consumer = Manager::open_consumer(home.options()).unwrap();
    assert_eq!(resume(&consumer, "slow").unwrap().position(), Offset(1));
}

#[test]
fn an_open_cursor_fails_once() {
    for is_consumer in [false, true] {
        let home = home();
        let owner = home.open();
        put(&t0(&owner), "alice", Some("admin"));
        let consumer = is_consumer.then(|| Manager::open_consumer(home.options()).unwrap());
        let mut cursor = resume(consumer.as_ref().unwrap_or(&owner), "slow").unwrap();
        assert_eq!(cursor.next_records(10).unwrap().len(), 1);
        put(&t0(&owner), "alice", None);
        expire_tombstones(&home, &owner);
        assert_missed(cursor.next_records(10));
        assert_eq!(cursor.position(), Offset(1));
        assert_eq!(cursor.next_records(10).unwrap().len(), 1);
    }
}

#[test]
fn a_cursor_that_has_read_ahead_fails_before_its_group_can_commit() {
    let home = home();
    let manager = with_tombstone(&home);
    let mut cursor = resume(&manager, "slow").unwrap();
    assert_eq!(cursor.next_records(2).unwrap().len(), 2);
    cursor.give_back(1);
    expire_tombstones(&home, &manager);
    assert_missed(cursor.next_records(1));
    assert_eq!(cursor.next_records(1).unwrap().get(0).unwrap().value, None);
}

#[test]
fn a_commit_after_the_removal_does_not_hide_it() {
    for (is_consumer, is_atomic) in [(false, false), (false, true), (true, false)] {
        let home = home();
        let owner = with_tombstone(&home);
        let consumer = is_consumer.then(|| Manager::open_consumer(home.options()).unwrap());
        let manager = consumer.as_ref().unwrap_or(&owner);
        let mut cursor = resume(manager, "slow").unwrap();
        assert_eq!(cursor.next_records(1).unwrap().len(), 1);
        expire_tombstones(&home, &owner);
        home.clock.advance(DAY);
        drop(cursor);
        if is_atomic {
            let mut write = WriteBatch::new();
            write.commit_offset(&t0(manager), "slow", Offset(1));
            manager.write(&mut write).unwrap();
        } else {
            commit(manager, "slow", 1);
        }
        manager.close().unwrap();
        owner.close().unwrap();
        let owner = home.open();
        assert_missed(resume(&owner, "slow"));
        assert_eq!(resume(&owner, "slow").unwrap().position(), Offset(1));
    }
}

#[test]
fn a_commit_from_a_clock_that_was_ahead_does_not_hide_the_removal() {
    for is_consumer in [false, true] {
        let home = home();
        let owner = with_tombstone(&home);
        home.clock.advance(365 * DAY);
        let consumer = is_consumer.then(|| Manager::open_consumer(home.options()).unwrap());
        commit(consumer.as_ref().unwrap_or(&owner), "slow", 1);
        drop(consumer);
        home.clock.advance(-365 * DAY);
        expire_tombstones(&home, &owner);
        assert_missed(resume(&owner, "slow"));
        assert_eq!(resume(&owner, "slow").unwrap().position(), Offset(1));
    }
}

#[test]
fn a_commit_before_the_resume_does_not_hide_the_removal() {
    for (is_consumer, is_atomic) in [(false, false), (false, true), (true, false)] {
        let home = home();
        let owner = with_tombstone(&home);
        commit(&owner, "slow", 1);
        expire_tombstones(&home, &owner);
        owner.close().unwrap();
        home.clock.advance(DAY);
        for run in 0..3 {
            let manager = if is_consumer {
                Manager::open_consumer(home.options()).unwrap()
            } else {
                home.open()
            };
            for group in ["slow", "new"] {
                if is_atomic {
                    let mut write = WriteBatch::new();
                    write.commit_offset(&t0(&manager), group, Offset(1));
                    manager.write(&mut write).unwrap();
                } else {
                    commit(&manager, group, 1);
                }
            }
            if run == 1 {
                assert_missed(resume(&manager, "slow"));
            } else if run == 2 {
                assert_eq!(resume(&manager, "slow").unwrap().position(), Offset(1));
                assert_eq!(resume(&manager, "new").unwrap().position(), Offset(1));
            }
            manager.close().unwrap();
        }
    }
}

#[test]
fn a_rejected_commit_does_not_hide_the_removal() {
    let home = home();
    let manager = with_tombstone(&home);
    commit(&manager, "slow", 1);
    expire_tombstones(&home, &manager);
    let log = t0(&manager);
    assert!(
        manager
            .commit_offset(&log, "slow", Offset::NONE, WriteDurability::Synced)
            .is_err()
    );
    commit(&manager, "slow", 1);
    assert_missed(resume(&manager, "slow"));
}

#[test]
fn a_cursor_at_offset_0_returns_no_value_whose_tombstone_is_gone() {
    let home = home();
    let manager = home.open();
    put(&t0(&manager), "alice", Some("admin"));
    let mut cursor = resume(&manager, "slow").unwrap();
    assert_eq!(cursor.next_records(1).unwrap().len(), 1);
    cursor.give_back(0);
    put(&t0(&manager), "alice", None);
    expire_tombstones(&home, &manager);
    let records = cursor.next_records(10).unwrap();
    assert_eq!(records.get(0).unwrap().key, Some(&b"other"[..]));
}

#[test]
fn kafkas_defaults_report_nothing() {
    let home = Home::new().set("cleanup.policy", "compact");
    let manager = with_tombstone(&home);
    commit(&manager, "slow", 1);
    expire_tombstones(&home, &manager);
    assert_eq!(resume(&manager, "slow").unwrap().position(), Offset(1));
}

/// A cache that rebuilds itself after each error never keeps a deleted key. The clock stands still, and every tombstone expires at once.
#[test]
fn a_cache_that_rebuilds_after_the_error_ends_with_the_keys_of_the_log() {
    let mut random = Random::from_env("a_cache_that_rebuilds_after_the_error");
    let mut rebuilds = 0;
    for _ in 0..10 {
        let home = home().set("delete.retention.ms", 0);
        let mut manager = home.open();
        put(&t0(&manager), "other", Some("v"));
        let mut keys = BTreeSet::from(["other".to_owned()]);
        let (mut cache, mut open) = (BTreeSet::new(), None::<Cursor>);
        for step in 0..=80 {
            let key = format!("key{}", random.below(4));
            match if step == 80 { 7 } else { random.below(8) } {
                0 | 1 => {
                    put(&t0(&manager), &key, Some("v"));
                    keys.insert(key);
                }
                2 => {
                    put(&t0(&manager), &key, None);
                    keys.remove(&key);
                }
                3 | 4 => compact(&manager),
                5 => open = None,
                6 => {
                    open = None;
                    manager.close().unwrap();
                    manager = home.open();
                }
                _ => {
                    let is_last = step == 80;
                    while let Err(error) = follow(&manager, &mut open, &mut cache, is_last) {
                        assert!(error.message().contains("tombstones"), "{error}");
                        rebuilds += 1;
                        cache.clear();
                        commit(&manager, "cache", 0);
                        open = None;
                    }
                }
            }
        }
        assert_eq!(cache, keys);
    }
    assert!(rebuilds > 0);
}

/// Applies two records to `cache`, or all with `to_end`, and commits each.
fn follow(
    manager: &Manager,
    open: &mut Option<Cursor>,
    cache: &mut BTreeSet<String>,
    to_end: bool,
) -> Result<()> {
    let cursor = match open {
        Some(cursor) => cursor,
        None => open.insert(resume(manager, "cache")?),
    };
    for _ in 0..if to_end { usize::MAX } else { 2 } {
        let records = cursor.next_records(1)?;
        let Some(record) = records.get(0) else {
            break;
        };
        let key = String::from_utf8(record.key.unwrap().to_vec()).unwrap();
        match record.value {
            Some(_) => cache.insert(key),
            None => cache.remove(&key),
        };
        commit(manager, "cache", cursor.position().0);
    }
    Ok(())
}

#[test]
fn a_commit_that_lags_behind_the_cursor_does_not_hide_the_removal() {
    let home = home();
    let manager = with_tombstone(&home);
    let mut cursor = resume(&manager, "slow").unwrap();
    while !cursor.next_records(100).unwrap().is_empty() {}
    expire_tombstones(&home, &manager);
    home.clock.advance(DAY);
    cursor.next_records(100).unwrap();
    commit(&manager, "slow", 1);
    drop(cursor);
    assert_missed(resume(&manager, "slow"));
    assert_eq!(resume(&manager, "slow").unwrap().position(), Offset(1));
}

#[test]
fn a_consumer_need_not_know_the_policy_of_its_owners_manager() {
    let home = Home::new()
        .with_klog_defaults()
        .set_broker("log.cleanup.policy", "compact");
    let owner = with_tombstone(&home);
    t0(&owner).flush().unwrap();
    let options = ManagerOptions {
        config: Arc::new(ConfigSet::broker().resolve().unwrap()),
        ..home.options()
    };
    let consumer = Manager::open_consumer(options).unwrap();
    let mut cursor = resume(&consumer, "slow").unwrap();
    assert_eq!(cursor.next_records(1).unwrap().len(), 1);
    expire_tombstones(&home, &owner);
    home.clock.advance(DAY);
    drop(cursor);
    commit(&consumer, "slow", 1);
    assert_missed(resume(&consumer, "slow"));
}

#[test]
fn a_cursor_that_seeks_back_below_a_removal_fails_once() {
    let home = home();
    let manager = with_tombstone(&home);
    let mut cursor = resume(&manager, "slow").unwrap();
    while !cursor.next_records(100).unwrap().is_empty() {}
    expire_tombstones(&home, &manager);
    cursor.next_records(100).unwrap();
    cursor.seek(Offset(1));
    assert_missed(cursor.next_records(100));
    assert!(!cursor.next_records(100).unwrap().is_empty());
}
