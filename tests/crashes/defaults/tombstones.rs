//! If a tombstone is gone after a crash, a group that has not read it fails once. So does an open cursor without a group.

use klog::{
    CleanOptions, ConfigSet, CursorOptions, ErrorKind, Manager, Offset, OffsetReset, Pass, Roll,
    TopicPartition, WriteDurability,
};

use super::{Machine, below, for_seeds, log, offsets, put};
use crate::crash::Random;

pub(super) const KEYS: &str =
    "t:cleanup.policy=compact t:delete.retention.ms=1000 t:internal.segment.bytes=400";

pub(super) fn compact(manager: &Manager) {
    let options = CleanOptions {
        roll: Roll::First,
        ..CleanOptions::default()
    };
    manager.clean(&log(manager, 0), &options).unwrap();
}

/// Whether the group is told of removed tombstones. Otherwise it must resume at `position`.
fn is_told(manager: &Manager, group: &str, position: i64) -> bool {
    let (log, options) = (log(manager, 0), CursorOptions::stored());
    match manager.resume(&log, group, OffsetReset::Error, options) {
        Ok(mut cursor) => {
            assert_eq!(cursor.position(), Offset(position));
            cursor.next_records(100).unwrap();
            false
        }
        Err(e) => {
            assert_eq!(e.kind(), ErrorKind::OffsetOutOfRange, "{e}");
            assert!(e.offset() >= Some(position), "{e}");
            true
        }
    }
}

/// Writes values, deletes some of them, and compacts once. Returns the offsets of the tombstones.
fn write_table(random: &mut Random, manager: &Manager) -> Vec<i64> {
    let (log, mut tombstones) = (log(manager, 0), Vec::new());
    let put = |key: i64, value| put(&log, &format!("k{key}"), value).unwrap().last_offset.0;
    for key in 0..6 + below(random, 8) {
        put(key, Some(b"value"));
        if key == 3 || key > 3 && random.one_in(3) {
            tombstones.push(put(key - 1, None));
        }
    }
    put(99, Some(b"last"));
    compact(manager);
    tombstones
}

#[test]
fn a_group_below_a_removed_tombstone_fails_once_after_any_crash() {
    for_seeds("below_a_removed_tombstone", 20, |random| {
        let machine = Machine::new();
        let manager = machine.open(KEYS);
        let tombstones = write_table(random, &manager);
        let last = *tombstones.last().unwrap();
        let groups = [
            ("slow", 1 + below(random, last)),
            ("close", last),
            ("done", last + 1),
            ("new", 0),
        ];
        for (group, position) in groups {
            let (log, synced) = (log(&manager, 0), WriteDurability::Synced);
            manager
                .commit_offset(&log, group, Offset(position), synced)
                .unwrap();
        }
        machine.clock.advance(1001);
        // A log without new records is not compacted.
        put(&log(&manager, 0), "k99", Some(b"later")).unwrap();
        let crashes = machine.crashes_during(random, || compact(&manager));
        assert!(!offsets(&log(&manager, 0)).contains(&last));
        for (number, crashed) in crashes.iter().enumerate() {
            // The clock may have been set back.
            let crashed = Machine::at(
                crashed.disk.clone(),
                crashed.now() - *random.pick(&[0, 5000]),
            );
            let manager = crashed.open("");
            let left = offsets(&log(&manager, 0));
            for (group, position) in groups {
                let has_missed = |at: &i64| *at >= position && !left.contains(at);
                let may_be_told = (1..=last).contains(&position);
                let is_first_told = is_told(&manager, group, position);
                if !may_be_told || tombstones.iter().any(has_missed) {
                    assert_eq!(is_first_told, may_be_told, "{group}, crash {number}");
                }
                assert!(
                    !is_told(&manager, group, position),
                    "{group}, crash {number}"
                );
            }
            if random.one_in(2) {
                manager.close().unwrap();
            }
            manager.abandon();
            let manager = crashed.open("");
            for (group, position) in groups {
                assert!(
                    !is_told(&manager, group, position),
                    "{group} is told again, crash {number}"
                );
            }
        }
    });
}

/// Compacts a table in which the value at offset 0 is deleted, and later removes that tombstone. `meanwhile` runs after each step.
fn delete_first_key(machine: &Machine, manager: &Manager, mut meanwhile: impl FnMut(u8)) {
    let log = log(manager, 0);
    for key in ["deleted", "a", "b", "c"] {
        put(&log, key, Some(b"value")).unwrap();
    }
    meanwhile(0);
    put(&log, "deleted", None).unwrap();
    compact(manager);
    machine.clock.advance(1001);
    meanwhile(1);
    put(&log, "last", Some(b"value")).unwrap();
    compact(manager);
    assert_eq!(offsets(&log), [1, 2, 3, 5]);
}

#[test]
fn a_cursor_without_a_group_fails_once_only_if_it_may_keep_a_deleted_key() {
    let machine = Machine::new();
    let manager = machine.open(KEYS);
    let open = || log(&manager, 0).cursor(Offset::ZERO, CursorOptions::default());
    let [mut slow, mut moved, mut follower, mut late, unused] = [(); 5].map(|()| open());
    delete_first_key(&machine, &manager, |step| {
        if step == 0 {
            for cursor in [&mut slow, &mut moved, &mut follower] {
                assert_eq!(cursor.next_records(2).unwrap().len(), 2);
            }
        } else {
            while !follower.next_records(100).unwrap().is_empty() {}
            assert_eq!(late.next_records(1).unwrap().len(), 1);
        }
    });
    // Neither a longer retention nor a seek to the same position undoes the miss.
    let mut longer = ConfigSet::topic();
    longer.set("delete.retention.ms", "86400000").unwrap();
    let longer = longer.topic_overrides().unwrap();
    manager.alter_topic_config("t", &longer, &[]).unwrap();
    slow.seek(Offset(2));
    let error = slow.next_records(100).map(drop).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::OffsetOutOfRange, "{error}");
    assert_eq!((error.offset(), slow.position()), (Some(4), Offset(2)));
    moved.seek(Offset(3));
    for mut cursor in [slow, moved, follower, late, unused] {
        while !cursor.next_records(100).unwrap().is_empty() {}
        assert_eq!(cursor.position(), Offset(6));
    }
}

#[test]
fn a_cursor_that_begins_in_an_outdated_read_only_log_fails_once() {
    let machine = Machine::new();
    let manager = machine.open(KEYS);
    let owned = log(&manager, 0);
    for (key, value) in [
        ("deleted", Some(&b"v"[..])),
        ("a", Some(b"v")),
        ("deleted", None),
        ("b", Some(b"v")),
    ] {
        put(&owned, key, value).unwrap();
    }
    owned.roll().unwrap();
    let beside = Manager::open(machine.read_only()).unwrap();
    let log = beside.log(&TopicPartition::new("t", 0)).unwrap();
    // This read keeps the files open. The active segment stays, so that no later read notices a change.
    assert_eq!(offsets(&log), [0, 1, 2, 3]);
    let again = CleanOptions {
        first_dirty: Some(Offset::ZERO),
        ..CleanOptions::default()
    };
    for _ in 0..2 {
        machine.clock.advance(1001);
        manager.clean(&owned, &again).unwrap();
    }
    assert_eq!(offsets(&owned), [1, 3]);

    let mut cursor = log.cursor(Offset::ZERO, CursorOptions::default());
    assert_eq!(
        cursor.next_records(1).unwrap().get(0).unwrap().offset,
        Offset::ZERO
    );
    beside.refresh().unwrap();
    let error = cursor.next_records(100).map(drop).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::OffsetOutOfRange, "{error}");
    assert!(!cursor.next_records(100).unwrap().is_empty());
}

#[test]
fn a_group_fails_once_if_an_erasure_removes_a_tombstone_that_it_has_not_read() {
    let machine = Machine::new();
    let manager = machine.open(KEYS);
    let log = log(&manager, 0);
    for (key, value) in [
        ("erased", Some(&b"v"[..])),
        ("erased", None),
        ("a", Some(b"v")),
        ("b", Some(b"v")),
    ] {
        put(&log, key, value).unwrap();
    }
    for (group, position) in [("slow", 1), ("done", 2)] {
        manager
            .commit_offset(&log, group, Offset(position), WriteDurability::Synced)
            .unwrap();
    }
    for key in [&b"erased"[..], b"a"] {
        manager.erase_key(&log, key, Pass::Apply, None).unwrap();
    }
    manager.close().unwrap();
    let manager = machine.open("");
    assert!(is_told(&manager, "slow", 1));
    assert!(!is_told(&manager, "slow", 1) && !is_told(&manager, "done", 2));
}
