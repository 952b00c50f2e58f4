//! The guarantees of docs/reference/size-limits.md, at the smallest limit for which they all hold.

use std::path::Path;
use std::sync::Arc;

use klog::unstable::format::builder::BatchBuilder;
use klog::unstable::service::wait_for_space;
use klog::{
    AppendOptions, CleanOptions, CreateOptions, Deadline, ErrorKind, FileSystem, Log, Manager,
    ManagerOptions, MissingDir, Offset, Patience, ProducerId, ProducerStamp, Result, Roll, SimFs,
    TopicPartition, Waiter, WriteBatch,
};

use crate::limits::{commit, disk, du, unlimited};
use crate::machine::{HOUR, open};
use crate::support::engine::{Home, log, offsets, t0};

pub(crate) const LIMIT: u64 = 8 << 20;
const QUEUE: (&str, &str) = ("klog.retention.groups", "g");
const RING: (&str, &str) = ("klog.on.full", "delete");
pub(crate) const TABLE: (&str, &str) = ("cleanup.policy", "compact");

pub(crate) fn limited((key, value): (&str, &str)) -> Home {
    unlimited()
        .set(key, value)
        .set_broker("klog.dir.max.bytes", LIMIT)
}

pub(crate) fn partitions(manager: &Manager, count: usize) -> Vec<Arc<Log>> {
    (0..count)
        .map(|n| log(manager, &format!("t-{n}")))
        .collect()
}

fn push(batch: &mut BatchBuilder, log: &Log, key: usize, bytes: usize) {
    batch
        .push(
            log.now(),
            Some(&key.to_be_bytes()),
            Some(&vec![7; bytes]),
            std::iter::empty(),
        )
        .unwrap();
}

pub(crate) fn put(log: &Log, key: usize, bytes: usize) -> Result<Offset> {
    log.append_one(Some(&key.to_be_bytes()), Some(&vec![7; bytes]))
}

/// Writes until the limit refuses. Returns the number of writes and the message.
pub(crate) fn fill<T>(mut write: impl FnMut(usize) -> Result<T>) -> (usize, String) {
    let (count, error) = (0..200_000)
        .find_map(|n| Some((n, write(n).err()?)))
        .unwrap();
    assert_eq!(error.kind(), ErrorKind::LogFull, "{error}");
    (count, error.to_string())
}

#[test]
fn queues_of_many_partitions_free_their_consumed_records() {
    for (count, lag) in [(16, 1), (16, 18), (64, 1)] {
        let disk = disk();
        let manager = open(&limited(QUEUE), &disk);
        let logs = partitions(&manager, count);
        for log in logs.iter().cycle().take(2500) {
            let position = Offset((put(log, 0, 10_000).unwrap().0 + 1 - lag).max(0));
            assert!(log.start_offset() <= position);
            commit(&manager, log, "g", position);
        }
        assert!(du(&disk) <= LIMIT);
        assert!(
            logs.iter()
                .all(|log| log.segments().last().unwrap().size_bytes() <= LIMIT / 64)
        );
    }
}

#[test]
fn many_partitions_free_what_retention_would_delete_from_smaller_segments() {
    for rule in [("retention.ms", "100"), ("retention.bytes", "50000")] {
        let home = limited(rule);
        let manager = open(&home, &disk());
        for log in partitions(&manager, 20).iter().cycle().take(2000) {
            home.clock.advance(1);
            let offset = put(log, 0, 10_000).unwrap();
            assert!(log.start_offset().0 <= (offset.0 - 4).max(0));
        }
    }
}

#[test]
fn a_table_takes_updates_after_a_large_batch_or_a_compaction_without_the_limit() {
    for is_merged in [false, true] {
        let disk = disk();
        let manager = open(
            &if is_merged {
                unlimited().set(TABLE.0, TABLE.1)
            } else {
                limited(TABLE)
            },
            &disk,
        );
        let (t, mut batch) = (t0(&manager), BatchBuilder::new());
        (0..900).for_each(|key| push(&mut batch, &t, key, 1000));
        t.append(&mut batch, &AppendOptions::default()).unwrap();
        (900..1100).for_each(|key| _ = put(&t, key, 10_000).unwrap());
        manager
            .clean(
                &t,
                &CleanOptions {
                    roll: Roll::First,
                    ..CleanOptions::default()
                },
            )
            .unwrap();
        manager.close().unwrap();
        let manager = open(&limited(TABLE), &disk);
        let t = t0(&manager);
        (0..2000).for_each(|n| _ = put(&t, n % 20, 10_000).unwrap());
        assert!(offsets(&t, 0).starts_with(&(20..1100).collect::<Vec<_>>()));
    }
}

#[test]
fn writers_wait_for_compactions_that_run_beside_them() {
    let manager = open(&limited(TABLE), &disk());
    let logs = partitions(&manager, 2);
    std::thread::scope(|scope| {
        for log in &logs {
            let writer =
                scope.spawn(|| (0..1500).for_each(|n| _ = put(log, n % 150, 10_000).unwrap()));
            let manager = &manager;
            scope.spawn(move || {
                while !writer.is_finished() {
                    let cleaned = manager.clean(
                        log,
                        &CleanOptions {
                            io_bytes_per_second: Some(1e7),
                            ..CleanOptions::default()
                        },
                    );
                    assert!(
                        cleaned
                            .as_ref()
                            .err()
                            .is_none_or(|e| e.kind() == ErrorKind::Busy),
                        "{cleaned:?}"
                    );
                    std::thread::yield_now();
                }
            });
        }
    });
}

#[test]
fn dead_letters_drain_a_full_queue_beside_faster_producers() {
    for (count, bytes, every) in [
        (1, 2000, 10),
        (1, 200_000, 4),
        (16, 5000, 10),
        (4, 10_000, 2),
    ] {
        let disk = disk();
        let manager = open(&limited(QUEUE), &disk);
        let (logs, dead) = (partitions(&manager, count), log(&manager, "dead-0"));
        let (jobs, _) = fill(|n| put(&logs[n % count], 0, bytes));
        for n in 0..jobs {
            let (source, mut batch) = (&logs[n % count], WriteBatch::new());
            if n % every == 0 {
                fill(|more| put(&logs[(n + more) % count], 0, bytes));
                push(batch.append(&dead), &dead, n, bytes);
            }
            batch.commit_offset(source, "g", Offset((n / count + 1).try_into().unwrap()));
            manager
                .write(&mut batch)
                .unwrap_or_else(|e| panic!("{count} x {bytes}, job {n}: {e}"));
        }
        assert!(du(&disk) <= LIMIT);
    }
}

#[test]
fn the_reserve_is_bounded_and_commits_succeed_beyond_it() {
    let disk = disk();
    let manager = open(&limited(QUEUE), &disk);
    let (logs, out) = (partitions(&manager, 2), log(&manager, "out-0"));
    fill(|n| put(&logs[n % 2], 0, 1000));
    let write = |group, offset: usize, bytes| {
        let mut batch = WriteBatch::new();
        if bytes > 0 {
            push(batch.append(&out), &out, 0, bytes);
        }
        for log in &logs {
            batch.commit_offset(log, group, Offset(offset.try_into().unwrap()));
        }
        manager.write(&mut batch)
    };
    assert_eq!(
        fill(|n| write("other", n + 1, 30_000)).0 + fill(|_| write("g", 0, 30_000)).0,
        0
    );
    let (count, _) = fill(|n| write("g", n + 1, 30_000));
    assert!((2..30).contains(&count), "{count}");
    (0..2000).for_each(|_| write("g", count, 0).unwrap());
    assert!(du(&disk) <= LIMIT);
}

#[test]
fn a_ring_of_many_partitions_loses_only_its_oldest_records() {
    for step_ms in [0, 1] {
        let home = limited(RING);
        let manager = open(&home, &disk());
        let logs = partitions(&manager, 16);
        for (n, log) in logs.iter().cycle().take(2500).enumerate() {
            home.clock.advance(step_ms);
            put(log, 0, 10_000).unwrap();
            let kept: Vec<_> = logs
                .iter()
                .map(|log| log.end_offset() - log.start_offset())
                .collect();
            assert!(
                n < 700 || kept.iter().all(|kept| *kept >= 15) && kept.iter().sum::<i64>() > 500,
                "{n} {kept:?}"
            );
        }
    }
}

#[test]
fn a_segment_that_is_older_than_the_limit_is_split_or_left_alone() {
    for records in [30, 78, 100] {
        let disk = disk();
        let manager = open(&unlimited().set(RING.0, RING.1), &disk);
        (0..records).for_each(|_| _ = put(&t0(&manager), 0, 100_000).unwrap());
        manager.close().unwrap();
        let manager = open(&limited(RING), &disk);
        let t = t0(&manager);
        if records > 30 {
            disk.set_capacity(disk.bytes_used_below(Path::new("/")) + 2_000_000);
            assert_eq!(
                (put(&t, 0, 1).unwrap_err().kind(), t.start_offset()),
                (ErrorKind::NoSpace, Offset(0))
            );
            disk.set_capacity(u64::MAX);
        }
        for _ in 0..100 {
            let end = put(&t, 0, 100_000).unwrap().0 + 1;
            assert!(end - t.start_offset().0 >= end.min(60));
        }
        assert!(du(&disk) <= LIMIT);
    }
}

#[test]
fn a_full_disk_never_costs_a_whole_segment_that_is_older_than_the_limit() {
    // One of these writes fits once the small segment is deleted, and no longer after its own roll.
    for bytes in (0..900_000).step_by(12_000) {
        let disk = disk();
        let manager = open(&unlimited().set(RING.0, RING.1), &disk);
        let t = t0(&manager);
        put(&t, 0, 100_000).unwrap();
        t.roll().unwrap();
        (0..68).for_each(|_| _ = put(&t, 0, 100_000).unwrap());
        manager.close().unwrap();
        let manager = open(&limited(RING), &disk);
        disk.set_capacity(disk.bytes_used_below(Path::new("/")) + 2_000_000);
        let t = t0(&manager);
        let outcome = put(&t, 0, bytes).map_err(|e| e.kind());
        assert!(matches!(outcome, Ok(_) | Err(ErrorKind::NoSpace)));
        assert!(t.start_offset() <= Offset(1), "{bytes}");
    }
}

#[test]
fn a_table_that_fills_a_new_limit_can_be_emptied_after_each_segment_was_compacted_once() {
    let disk = disk();
    let manager = open(&unlimited().set(TABLE.0, TABLE.1), &disk);
    (0..820).for_each(|key| _ = put(&t0(&manager), key, 10_000).unwrap());
    manager.close().unwrap();
    let delete =
        |log: &Log, key: usize| _ = log.append_one(Some(&key.to_be_bytes()), None).unwrap();

    // This compaction splits the old segment, and frees too little for the headroom.
    let manager = open(&limited(TABLE), &disk);
    let t = t0(&manager);
    (770..820).for_each(|key| delete(&t, key));
    assert_eq!(fill(|_| put(&t, 0, 10_000)).0, 0);
    assert!(
        t.segments()
            .iter()
            .all(|segment| segment.size_bytes() <= LIMIT / 16)
    );
    delete(&t, 0);
    (500..770).for_each(|key| delete(&t, key));
    manager.close().unwrap();
    assert!(du(&disk) + LIMIT / 16 > LIMIT);

    // The first segment keeps nearly all its records, so its copy does not fit.
    let manager = open(&limited(TABLE), &disk);
    (500..600).for_each(|key| _ = put(&t0(&manager), key, 10_000).unwrap());
    assert!(du(&disk) <= LIMIT);
}

#[test]
fn a_refused_write_deletes_no_unread_record() {
    let manager = open(&limited(RING), &disk());
    let (t, kept) = (t0(&manager), log(&manager, "kept-0"));
    for _ in 0..30 {
        put(&t, 0, 100_000).unwrap();
        put(&kept, 0, 100_000).unwrap();
    }
    for (count, kind) in [(3, ErrorKind::LogFull), (5, ErrorKind::RecordListTooLarge)] {
        let mut batch = WriteBatch::new();
        (0..count).for_each(|_| push(batch.append(&t), &t, 0, 1_000_000));
        assert_eq!(
            (
                manager.write(&mut batch).unwrap_err().kind(),
                t.start_offset()
            ),
            (kind, Offset(0))
        );
    }
}

/// An atomic write of `bytes` in records of 100 KB.
fn write_atomically(manager: &Manager, log: &Arc<Log>, bytes: usize) -> Result<()> {
    let mut batch = WriteBatch::new();
    (0..bytes / 100_000).for_each(|key| push(batch.append(log), log, key, 100_000));
    manager.write(&mut batch)
}

#[test]
fn an_atomic_write_into_a_directory_without_records_is_stored_or_too_large() {
    // The journal of earlier writes and the files of empty logs take space that no consumer frees.
    for (earlier_bytes, logs) in [(0, 1), (1_000_000, 1), (0, 40), (1_000_000, 40)] {
        let home = limited(QUEUE).set_broker("klog.dir.max.bytes", 10_000_000);
        let manager = open(&home, &disk());
        let t = &partitions(&manager, logs)[0];
        let mut outcomes = Vec::new();
        write_atomically(&manager, t, earlier_bytes).unwrap();
        for bytes in (3_500_000..=4_500_000).rev().step_by(100_000) {
            commit(&manager, t, "g", t.end_offset());
            outcomes.push(write_atomically(&manager, t, bytes).map_err(|e| e.kind()));
        }
        outcomes.dedup();
        assert_eq!(
            outcomes,
            [Err(ErrorKind::RecordListTooLarge), Ok(())],
            "{earlier_bytes} {logs}"
        );
    }
}

#[test]
fn a_write_that_no_deletion_can_make_fit_is_too_large_while_there_are_records() {
    let home = limited(QUEUE).set_broker("klog.dir.max.bytes", 10_000_000);
    let manager = open(&home, &disk());
    let t = &partitions(&manager, 80)[0];
    write_atomically(&manager, t, 1_000_000).unwrap();
    let refusal = |bytes| write_atomically(&manager, t, bytes).unwrap_err().kind();
    assert_eq!(refusal(4_000_000), ErrorKind::RecordListTooLarge);
    let waited = wait_for_space(t, 0, &Patience::NONE);
    assert_eq!(waited.unwrap_err().kind(), ErrorKind::RecordListTooLarge);
    assert_eq!(refusal(3_000_000), ErrorKind::LogFull);
    commit(&manager, t, "g", t.end_offset());
    write_atomically(&manager, t, 3_000_000).unwrap();
}

#[test]
fn a_write_that_waits_for_producers_to_expire_is_not_too_large() {
    let home = limited(QUEUE).set_broker("klog.dir.max.bytes", 10_000_000);
    let manager = open(&home, &disk());
    let t = t0(&manager);
    for id in 0..8000 {
        let mut batch = BatchBuilder::new();
        push(&mut batch, &t, 0, 1);
        let producer = ProducerStamp {
            id: ProducerId(id),
            epoch: 0,
            base_sequence: 0,
            is_transactional: false,
        };
        let options = AppendOptions {
            producer: Some(producer),
            ..AppendOptions::default()
        };
        t.append(&mut batch, &options).unwrap();
    }
    commit(&manager, &t, "g", t.end_offset());
    let refused = write_atomically(&manager, &t, 4_200_000);
    assert_eq!(refused.unwrap_err().kind(), ErrorKind::LogFull);
    home.clock.advance(72 * HOUR);
    manager.tick().unwrap();
    write_atomically(&manager, &t, 4_200_000).unwrap();
}

#[test]
fn producer_snapshots_get_their_space() {
    let (home, disk) = (limited(RING), disk());
    let manager = open(&home, &disk);
    let (t, mut batch) = (t0(&manager), BatchBuilder::new());
    push(&mut batch, &t, 0, 400);
    for id in (0..20_000).map(ProducerId) {
        let producer = Some(ProducerStamp {
            id,
            epoch: 0,
            base_sequence: 0,
            is_transactional: false,
        });
        t.append(
            &mut batch,
            &AppendOptions {
                producer,
                ..AppendOptions::default()
            },
        )
        .unwrap();
    }
    let killed = disk.after_kill();
    manager.close().unwrap();
    for disk in [disk, killed] {
        let manager = open(&home, &disk);
        put(&t0(&manager), 0, 1).unwrap();
        assert!(t0(&manager).producers().len() == 20_000 && du(&disk) <= LIMIT);
    }
}

#[test]
fn a_move_frees_space_in_its_target() {
    let disk = SimFs::new();
    let options = ManagerOptions {
        fs: Arc::new(disk.clone()),
        dirs: vec!["/d".into(), "/e".into()],
        missing_dir: MissingDir::Create,
        ..limited(QUEUE).options()
    };
    let manager = Manager::open(options).unwrap();
    let [moved, t] = [("moved", "/d"), ("t", "/e")].map(|(topic, dir)| {
        let options = CreateOptions {
            dir: Some(dir.into()),
            ..CreateOptions::default()
        };
        manager
            .get_or_create_log(&TopicPartition::new(topic, 0), &options)
            .unwrap()
    });
    (0..20).for_each(|_| _ = put(&moved, 0, 10_000).unwrap());
    let quarantine = moved.dir().join("klog-quarantine");
    disk.create_dir(&quarantine).unwrap();
    disk.allocate(&quarantine.join("saved"), 2_000_000).unwrap();
    fill(|_| put(&t, 0, 10_000));
    let error = manager
        .move_log(&moved, Path::new("/e"), || Ok(()))
        .unwrap_err();
    assert!(error.message().contains("for group g"), "{error}");
    commit(&manager, &t, "g", t.end_offset());
    manager
        .move_log(&moved, Path::new("/e"), || put(&moved, 0, 3000).map(drop))
        .unwrap();
    assert!(offsets(&moved, 0).into_iter().eq(0..moved.end_offset().0));
}

#[test]
fn a_refusal_names_a_missing_key_and_opening_names_a_small_volume() {
    let manager = open(&limited(QUEUE), &disk());
    let plain = log(&manager, "plain-0");
    let (_, message) = fill(|_| put(&plain, 0, 100_000));
    assert!(
        message.contains("topic plain holds") && message.contains("without klog.retention.groups"),
        "{message}"
    );
    manager.delete_records(&plain, Offset(10)).unwrap();
    put(&plain, 0, 100_000).unwrap();
    assert!(manager.report().iter().any(|finding| {
        finding
            .text
            .contains("klog.dir.max.bytes=8388608 exceeds the volume")
    }));
}

#[test]
fn every_log_of_a_refused_write_waits_for_its_space() {
    let manager = open(&limited(QUEUE), &disk());
    let (logs, waiter, mut batch) = (
        partitions(&manager, 3),
        Waiter::open(&manager).unwrap(),
        WriteBatch::new(),
    );
    push(batch.append(&logs[0]), &logs[0], 0, 10);
    push(batch.append(&logs[1]), &logs[1], 0, 300_000);
    batch.commit_offset(&logs[2], "g", Offset(0));
    fill(|_| manager.write(&mut batch));
    for log in &logs {
        assert_eq!(
            wait_for_space(log, 0, &Patience::NONE).unwrap_err().kind(),
            ErrorKind::TimedOut
        );
        waiter
            .arm_for_space(log, 0, Deadline::NEVER, (), None)
            .unwrap();
    }
    assert!(waiter.poll(1, &Patience::NONE).is_err());
    commit(&manager, &logs[1], "g", Offset(5));
    for _ in &logs {
        waiter
            .poll(1, &Patience::ENDLESS)
            .unwrap()
            .remove(0)
            .outcome
            .unwrap();
    }
    manager.write(&mut batch).unwrap();
}

/// The counts are those of klog 0.3.0. The exception is 64 queues: their segments close early, and each has its own indexes.
#[test]
fn what_fitted_under_a_limit_still_fits() {
    for (kind, count, bytes, fitted) in [
        (QUEUE, 1, 10_000, 835),
        (QUEUE, 64, 10_000, 590),
        (QUEUE, 1, 900_000, 9),
        (TABLE, 1, 10_000, 835),
        (TABLE, 16, 10_000, 808),
        (TABLE, 1, 600_000, 14),
    ] {
        let manager = open(
            &unlimited()
                .set(kind.0, kind.1)
                .set_broker("klog.dir.max.bytes", 10_000_000),
            &{
                let disk = SimFs::new();
                disk.set_volume(klog::unstable::io::Volume {
                    bytes: 1 << 30,
                    block_bytes: 4096,
                });
                disk
            },
        );
        let logs = partitions(&manager, count);
        for n in 0..fitted {
            logs[n % count]
                .append_one(Some(n.to_string().as_bytes()), Some(&vec![7; bytes]))
                .unwrap();
        }
    }
}

#[test]
fn a_table_whose_tombstones_grow_in_compaction_recovers() {
    let home = unlimited()
        .set(TABLE.0, TABLE.1)
        .set_broker("klog.dir.max.bytes", 2 << 20);
    let manager = open(&home, &disk());
    let t = t0(&manager);
    fill(|n| {
        let mut batch = BatchBuilder::new();
        for key in n * 500..(n + 1) * 500 {
            batch.push(
                t.now(),
                Some(&key.to_be_bytes()[4..]),
                None,
                std::iter::empty(),
            )?;
        }
        t.append(&mut batch, &AppendOptions::default())
    });
    // Only some could get a delete horizon. Their expiry frees the space to compact the others.
    home.clock.advance(24 * HOUR);
    fill(|key| put(&t, key, 1000));
    home.clock.advance(24 * HOUR);
    put(&t, 0, 100_000).unwrap();
}
