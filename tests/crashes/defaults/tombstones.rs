//! If a tombstone is gone after a crash, a group that has not read it fails once.

use klog::{
    CleanOptions, CursorOptions, ErrorKind, Manager, Offset, OffsetReset, Roll, WriteDurability,
};

use super::{Machine, below, for_seeds, log, offsets, put};
use crate::crash::Random;

const KEYS: &str =
    "t:cleanup.policy=compact t:delete.retention.ms=1000 t:internal.segment.bytes=400";

fn compact(manager: &Manager) {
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
