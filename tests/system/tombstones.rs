//! Tombstones at a size limit: a full table can be emptied, and tombstones that free nothing cannot enlarge its directory.

use klog::{ErrorKind, SimFs};

use crate::guarantees::{LIMIT, TABLE, fill, limited, partitions, put};
use crate::limits::{disk, du, unlimited};
use crate::machine::{HOUR, open};
use crate::support::engine::{Home, log, t0};
use crate::support::random::Random;

#[test]
fn a_full_table_takes_tombstones_whatever_the_producers_do() {
    let manager = open(&limited(TABLE), &disk());
    let t = t0(&manager);
    let (mut next, message) = fill(|key| put(&t, key, 1000));
    assert!(
        message.contains("topic t holds") && message.contains("delete keys"),
        "{message}"
    );
    let full = next;
    for key in 0..4000usize {
        t.append_one(Some(&key.to_be_bytes()), None).unwrap();
        if key % 2000 == 1999 {
            next += fill(|n| put(&t, next + n, 1000)).0;
        }
    }
    assert!(next > full + 3300, "{full} {next}");
}

/// A table of `count` partitions with values of 4000 bytes, as many as `home` takes of 2200. Returns their number.
fn fill_table(home: &Home, disk: &SimFs, count: usize) -> usize {
    let manager = open(home, disk);
    let logs = partitions(&manager, count);
    let puts = (0..2200).map_while(|key| put(&logs[key % count], key, 4000).ok());
    let keys = puts.count();
    manager.close().unwrap();
    keys
}

#[test]
fn a_full_table_can_be_emptied_across_restarts_and_under_any_new_limit() {
    let mut random = Random::new(1);
    for round in 0..24 {
        let (disk, count) = (disk(), [1, 16, 64][round % 3]);
        let (is_new_limit, table) = (round >= 3, || unlimited().set(TABLE.0, TABLE.1));
        let keys = fill_table(
            &if is_new_limit {
                table()
            } else {
                limited(TABLE)
            },
            &disk,
            count,
        );
        let limit = if is_new_limit {
            du(&disk) / 1000 * (950 + random.below(250) as u64)
        } else {
            LIMIT
        };
        let home = table().set_broker("klog.dir.max.bytes", limit);
        let mut manager = open(&home, &disk);
        for key in 0..keys {
            if key < 3 || random.once_in(if key < 300 { 50 } else { 1000 }) {
                manager.close().unwrap();
                manager = open(&home, &disk);
            }
            let log = log(&manager, &format!("t-{}", key % count));
            let deleted = log.append_one(Some(&key.to_be_bytes()), None);
            deleted.unwrap_or_else(|e| panic!("round {round}, key {key}: {e}"));
            assert!(is_new_limit || key % 100 > 0 || du(&disk) <= limit);
        }
        let logs = partitions(&manager, count);
        let (refilled, _) = fill(|key| put(&logs[key % count], keys + key, 4000));
        assert!(refilled > 1000 && du(&disk) <= limit, "round {round}");
    }
}

/// Appends tombstones of large absent keys until one is refused, in a process of its own.
fn delete_absent_keys(home: &Home, disk: &SimFs, count: usize, start: usize) {
    let manager = open(home, disk);
    let logs = partitions(&manager, count);
    fill(|number| {
        assert!(number < 2000, "{count} partitions, start {start}");
        let key = format!("{start} {number:1000}");
        logs[number % count].append_one(Some(key.as_bytes()), None)
    });
    manager.close().unwrap();
}

#[test]
fn tombstones_that_free_nothing_do_not_renew_their_reserve() {
    for count in [1, 16, 48, 56, 64, 72, 100] {
        let (disk, home) = (disk(), limited(TABLE));
        fill_table(&home, &disk, count);
        for start in 0..8 {
            delete_absent_keys(&home, &disk, count, start);
            assert!(du(&disk) <= LIMIT, "{count} {start}");
        }
    }
}

#[test]
fn under_any_new_limit_only_the_deletion_of_a_value_gets_a_new_reserve_at_a_start() {
    let mut random = Random::new(2);
    for round in 0..16 {
        let (disk, count) = (disk(), [1, 16][round % 2]);
        let table = || unlimited().set(TABLE.0, TABLE.1);
        // No segment is too large for the new limit, because splitting one adds files.
        let keys = fill_table(
            &table().set("internal.segment.bytes", 300_000),
            &disk,
            count,
        );
        let before = du(&disk);
        let per_mille = if round < 4 {
            600
        } else {
            980 + random.below(100)
        };
        let limit = before / 1000 * per_mille as u64;
        let home = table().set_broker("klog.dir.max.bytes", limit);
        // The reserve, and for each partition its share of that and the files of a roll.
        let reserve = limit / 128 + (48 << 10) + count as u64 * (48 << 10);
        for start in 0..6 {
            delete_absent_keys(&home, &disk, count, start);
            let (now, most) = (du(&disk), limit.max(before + reserve));
            assert!(now <= most, "round {round}, start {start}: {now} > {most}");
        }
        if du(&disk) <= limit {
            continue;
        }
        let mut manager = open(&home, &disk);
        for key in 0..keys / 8 {
            if random.once_in(50) {
                manager.close().unwrap();
                manager = open(&home, &disk);
            }
            let log = log(&manager, &format!("t-{}", key % count));
            let deleted = log.append_one(Some(&key.to_be_bytes()), None);
            deleted.unwrap_or_else(|e| panic!("round {round}, key {key}: {e}"));
        }
    }
}

#[test]
fn tombstones_leave_the_space_that_the_next_close_needs() {
    for value in [&[7][..], &[7; 3000]] {
        delete_large_keys(value, 0);
        delete_large_keys(value, 100_000);
    }
}

/// Deletes the keys from `first` on in a full table, with restarts in between.
fn delete_large_keys(value: &[u8], first: usize) {
    let (disk, home) = (disk(), limited(TABLE));
    let key = |number: usize| format!("{number:1000}");
    let mut deleted = 0;
    for start in 0..6 {
        let manager = open(&home, &disk);
        let logs = partitions(&manager, 64);
        let write = |number: usize, value| {
            logs[number % 64].append_one(Some(key(number).as_bytes()), value)
        };
        if start == 0 {
            fill(|number| write(number, Some(value)));
        }
        for _ in 0..1000 * start.min(1) {
            match write(first + deleted, None) {
                Ok(_) => deleted += 1,
                Err(e) if e.kind() == ErrorKind::LogFull => break,
                Err(e) => panic!("{e}"),
            }
        }
        for log in &logs {
            log.flush().unwrap();
        }
        manager.close().unwrap();
        assert!(du(&disk) <= LIMIT);
    }
    assert!(deleted > 50, "{deleted}");
}

#[test]
fn tombstones_are_named_until_they_expire() {
    let home = limited(TABLE).set("delete.retention.ms", HOUR / 2);
    let manager = open(&home, &disk());
    let t = t0(&manager);
    let delete = |n| t.append_one(Some(format!("{n:5000}").as_bytes()), None);
    let (_, message) = fill(delete);
    assert!(message.contains("delete.retention.ms=1800000"), "{message}");
    home.clock.advance(HOUR / 2);
    put(&t, 0, 1_000_000).unwrap();
}
