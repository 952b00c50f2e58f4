//! Bounds the I/O of a fetch, a get, delete-records, compaction and recovery.

use std::sync::Arc;

use klog::unstable::format::builder::BatchOptions;
use klog::unstable::format::checkpoint::{self, LOG_START_FILE};
use klog::unstable::format::codec::Codec;
use klog::unstable::io::read_file;
use klog::{
    AppendOptions, CleanOptions, CreateOptions, CursorOptions, Log, Manager, Offset, ProducerId,
    ReadOptions, Roll, TimeTarget, TimestampMs, TopicPartition,
};

use super::counted::{Disk, append_one, time_of};
use crate::support::engine::{NOW, Rec, batch, builder, offsets, rec, segments, t0};
use crate::support::producing::{aborted, queue, step};
use crate::support::random::Random;

const MIB: i64 = 1 << 20;
const KAFKAS_INTERVAL: [(&str, &str); 1] = [("index.interval.bytes", "4096")];

/// Returns records of about 120 bytes, whose keys are the numbers from `first_key` on.
fn records(first_key: i64, count: i64) -> Vec<Rec> {
    let value = "v".repeat(100);
    let keys = first_key..first_key + count;
    keys.map(|key| rec(NOW + key, &format!("{key:014}"), &value))
        .collect()
}

/// Appends batches with new keys until the log has grown by `bytes`.
fn grow(log: &Log, bytes: i64, batch_records: i64, codec: Codec) {
    let options = AppendOptions {
        codec: Some(codec),
        ..AppendOptions::default()
    };
    let size = log.size_bytes() + bytes as u64;
    while log.size_bytes() < size {
        let records = records(log.end_offset().0, batch_records);
        log.append(&mut builder(&records), &options).unwrap();
    }
}

#[test]
fn an_unchecked_view_of_any_size_reads_a_few_headers() {
    for batch_records in [1, 10, 34, 100, 1000] {
        let disk = Disk::new(100 * MIB);
        let manager = disk.open_with(&KAFKAS_INTERVAL);
        let log = t0(&manager);
        grow(&log, 3 * MIB / 2, batch_records, Codec::None);
        for max_bytes in [200_000, 1 << 20] {
            for start in (0..1000).step_by(37) {
                let options = ReadOptions {
                    max_bytes,
                    ..ReadOptions::default()
                };
                let (done, view) = disk.count(|| log.view_unchecked(Offset(start), &options));
                let view_bytes = view.unwrap().bytes().len() as u64;
                assert!(view_bytes > max_bytes as u64 / 2);
                // The simulated disk cannot map a file, so one more read copies the view.
                let case = format!("batches of {batch_records} from {start}: {done}");
                assert!(done.reads <= 6, "{case}");
                assert!(done.bytes_read <= view_bytes + 20_000, "{case}");
            }
        }
    }
}

#[test]
fn a_checked_view_reads_through_small_batches_and_skips_large_ones() {
    for batch_records in [1, 10, 34, 100, 1000] {
        let disk = Disk::new(100 * MIB);
        let manager = disk.open_with(&KAFKAS_INTERVAL);
        let log = t0(&manager);
        grow(&log, 3 * MIB / 2, batch_records, Codec::None);
        let (done, view) = disk.count(|| log.view(Offset(500), &ReadOptions::default()));
        let view_bytes = view.unwrap().bytes().len() as u64;
        assert!(view_bytes > 900_000);
        let case = format!("batches of {batch_records}: {done}");
        if batch_records < 100 {
            assert!(done.reads <= 8 + view_bytes / 60_000, "{case}");
        } else {
            assert!(done.bytes_read <= view_bytes * 11 / 10, "{case}");
        }
    }
}

#[test]
fn gets_in_order_of_single_records_read_ahead() {
    let disk = Disk::new(100 * MIB);
    let manager = disk.open_with(&KAFKAS_INTERVAL);
    let log = t0(&manager);
    grow(&log, MIB, 1, Codec::None);
    let mut cursor = log.cursor(Offset::ZERO, CursorOptions::default());
    let mut get = |offset| cursor.get(Offset(offset)).unwrap().unwrap().offset.0;
    let (done, ()) = disk.count(|| (0..5000).for_each(|offset| assert_eq!(get(offset), offset)));
    assert!(done.reads <= 20, "{done}");
    // Others read a part of one index interval.
    let scattered = (0..1000).map(|n| n * 2003 % 5000);
    let (done, ()) = disk.count(|| scattered.for_each(|offset| assert_eq!(get(offset), offset)));
    assert!(done.reads <= 1100 && done.bytes_read <= 3_200_000, "{done}");
}

#[test]
fn the_first_lookup_by_time_reads_a_few_pages_of_a_large_index() {
    let disk = Disk::new(100 * MIB);
    let manager = disk.open();
    (0..40_000).for_each(|n| append_one(&t0(&manager), n));
    t0(&manager).roll().unwrap();
    manager.close().unwrap();
    let manager = disk.open();
    let log = t0(&manager);
    let target = TimeTarget::At(TimestampMs(time_of(12_345)));
    let (done, found) = disk.count(|| log.offset_for_timestamp(target));
    assert_eq!(found.unwrap().unwrap().offset, Offset(12_345));
    // The two indexes have 800,000 bytes.
    assert!(done.bytes_read <= 150_000, "{done}");
}

#[test]
fn an_abort_and_a_committed_get_read_no_earlier_aborts() {
    let disk = Disk::new(100 * MIB);
    let manager = disk.open();
    let log = t0(&manager);
    let abort_and_get = |producer: i64| {
        step(&format!("T {producer}/0 0+1")).append(&log).unwrap();
        step(&format!("A {producer}/0 0")).append(&log).unwrap();
        let offset = log.end_offset();
        append_one(&log, producer);
        let mut cursor = log.cursor(Offset::ZERO, CursorOptions::default());
        assert!(cursor.get(offset).unwrap().is_some());
        assert!(cursor.get(offset + -2).unwrap().is_none());
    };
    (1..1000).for_each(abort_and_get);
    let (done, ()) = disk.count(|| (1000..1010).for_each(abort_and_get));
    assert!(done.opens <= 10 && done.bytes_read <= 20_000, "{done}");
    assert_eq!(aborted(&log).len(), 1009);
}

#[test]
fn aborts_in_many_partitions_keep_few_files_open() {
    let disk = Disk::new(MIB);
    let manager = disk.open();
    for n in 0..50 {
        let name = TopicPartition::new("t", n);
        let log = manager.get_or_create_log(&name, &CreateOptions::default());
        let log = log.unwrap();
        step("T 8/0 0+1").append(&log).unwrap();
        step("A 8/0 0").append(&log).unwrap();
    }
    assert!(disk.count_open("txnindex") <= 8);
}

#[test]
fn gets_in_either_order_read_each_batch_once() {
    for codec in [Codec::None, Codec::Lz4] {
        let disk = Disk::new(100 * MIB);
        let manager = disk.open_with(&KAFKAS_INTERVAL);
        let log = t0(&manager);
        grow(&log, 200_000, 100, codec);
        let ascending: Vec<i64> = (0..1000).collect();
        for order in [ascending.clone(), ascending.into_iter().rev().collect()] {
            let mut cursor = log.cursor(Offset::ZERO, CursorOptions::default());
            let (done, ()) = disk.count(|| {
                for &offset in &order {
                    let record = cursor.get(Offset(offset)).unwrap().unwrap();
                    assert_eq!(record.offset, Offset(offset));
                }
            });
            assert!(done.reads <= 2 * 10, "{codec:?}: {done}");
        }
    }
}

#[test]
fn delete_records_keeps_the_start_of_every_other_log() {
    let mut random = Random::from_env("delete_records_keeps_the_start_of_every_other_log");
    let mut disk = Disk::new(MIB);
    let mut manager = disk.open();
    let partitions: Vec<TopicPartition> = (0..24)
        .map(|n| TopicPartition::new(["t", "t-1", "t.a"][n % 3], n as i32))
        .collect();
    let mut expected = checkpoint::Offsets::new();
    for _ in 0..300 {
        let partition = random.pick(&partitions);
        let log = manager.get_or_create_log(partition, &CreateOptions::default());
        let log = log.unwrap();
        // A log with only deleted records would lose its segment, and need no entry.
        append_one(&log, 0);
        append_one(&log, 0);
        log.flush().unwrap();
        match random.below(20) {
            0 => {
                manager.delete_log(partition).unwrap();
                expected.remove(partition);
            }
            1 => {
                disk = disk.after_kill();
                manager = disk.open();
            }
            _ => {
                let start = log.start_offset() + 1;
                manager.delete_records(&log, start).unwrap();
                expected.insert(partition.clone(), start);
                let path = std::path::Path::new("/data").join(LOG_START_FILE);
                let stored = read_file(&*disk.fs(), &path).unwrap().unwrap();
                assert_eq!(stored, checkpoint::write(&expected));
            }
        }
    }
}

/// Compacts the whole log, in as many passes as a map of `map_bytes` needs. Returns their number.
fn compact(manager: &Manager, log: &Arc<Log>, map_bytes: u64) -> usize {
    let options = CleanOptions {
        map_bytes: Some(map_bytes),
        roll: Roll::First,
        ..CleanOptions::default()
    };
    let mut passes = 0;
    while manager.first_dirty_offset(log) != Some(log.end_offset()) {
        manager.clean(log, &options).unwrap();
        passes += 1;
    }
    passes
}

#[test]
fn compaction_that_removes_nothing_writes_no_full_segment() {
    let disk = Disk::compacted();
    let manager = disk.open();
    let log = t0(&manager);
    (0..40 * 16).for_each(|n| append_one(&log, n));
    log.roll().unwrap();
    let before = segments(&log);
    let (done, passes) = disk.count(|| compact(&manager, &log, 1000));
    assert!(passes >= 15, "{passes}");
    // Only the cleaner's checkpoint is written.
    assert!(done.bytes_written < 30 * passes as u64, "{done}");
    assert_eq!(segments(&log), before);

    // A later record with the key of offset 165 changes only the segment that holds that offset.
    append_one(&log, 165);
    log.roll().unwrap();
    let (done, _) = disk.count(|| compact(&manager, &log, 1000));
    assert!(done.bytes_written < 2 * before[0].1, "{done}");
    let expected: Vec<i64> = (0..=40 * 16).filter(|&offset| offset != 165).collect();
    assert_eq!(offsets(&log, 0), expected);
}

#[test]
fn compaction_merges_small_segments_without_copying_a_large_one_each_time() {
    let disk = Disk::new(100 * MIB);
    let manager = disk.open_with(&[("cleanup.policy", "compact")]);
    let log = t0(&manager);
    grow(&log, 2 * MIB, 100, Codec::None);
    log.roll().unwrap();
    let large = segments(&log)[0];
    for _ in 0..6 {
        grow(&log, 10_000, 100, Codec::None);
        log.roll().unwrap();
        let (done, _) = disk.count(|| compact(&manager, &log, 1 << 20));
        assert!(done.bytes_written < 100_000, "{done}");
        // The large segment, the merged small ones, and the active one.
        assert_eq!(segments(&log).len(), 3);
        assert_eq!(segments(&log)[0], large);
    }
    grow(&log, 2 * MIB, 100, Codec::None);
    compact(&manager, &log, 1 << 20);
    assert_eq!(segments(&log).len(), 2, "{:?}", segments(&log));
    assert_eq!(offsets(&log, 0).len() as i64, log.end_offset().0);
}

#[test]
fn recovery_syncs_the_log_its_directory_and_a_snapshot_with_producers() {
    for (producer, each) in [("P 2", 2), ("I 7/0 0+2", 3)] {
        let syncs = [1, 11].map(|partitions| {
            let disk = Disk::new(MIB);
            let manager = disk.open();
            let logs: Vec<_> = (0..partitions)
                .map(|n| TopicPartition::new("t", n))
                .map(|name| manager.get_or_create_log(&name, &CreateOptions::default()))
                .map(Result::unwrap)
                .collect();
            for log in &logs {
                step(producer).append(log).unwrap();
                log.roll().unwrap();
                append_one(log, 2);
            }
            manager.flush_all().unwrap();
            manager.checkpoint().unwrap();
            for log in &logs {
                append_one(log, 3);
            }
            let killed = disk.after_kill();
            let (done, manager) = killed.count(|| killed.open());
            assert_eq!(offsets(&t0(&manager), 0), [0, 1, 2, 3]);
            done.syncs
        });
        assert_eq!(syncs[1] - syncs[0], 10 * each, "{producer}");
    }
}

/// Appends 6 MiB from the idempotent producer 7, and checkpoints them. Then appends one more batch, and returns it.
fn produce_and_checkpoint(manager: &Manager) -> Vec<u8> {
    let log = t0(manager);
    let mut bytes = Vec::new();
    for n in 0..51 {
        if n == 50 {
            log.flush().unwrap();
            manager.checkpoint().unwrap();
        }
        let options = BatchOptions {
            producer_id: ProducerId(7),
            producer_epoch: 0,
            base_sequence: n * 1000,
            ..BatchOptions::default()
        };
        bytes = batch(&records(i64::from(n) * 1000, 1000), &options);
        log.append_batches(&bytes, &AppendOptions::default())
            .unwrap();
    }
    bytes
}

#[test]
fn recovery_skips_the_flushed_batches_of_an_idempotent_producer() {
    let disk = Disk::new(100 * MIB);
    let manager = disk.open();
    step("I 8/0 0+2").append(&t0(&manager)).unwrap();
    let last_batch = produce_and_checkpoint(&manager);
    let killed = disk.after_kill();
    let (done, recovered) = killed.count(|| killed.open());
    assert!(done.bytes_read < 1 << 20, "{done}");
    let log = t0(&recovered);
    assert_eq!(queue(&log, 8), "0..1@0..1");
    let retried = log.append_batches(&last_batch, &AppendOptions::default());
    assert_eq!(retried.unwrap().first_offset, Offset(50_002));
    assert_eq!(log.end_offset(), Offset(51_002));
}

#[test]
fn recovery_rebuilds_a_shortened_transaction_index_of_the_flushed_batches() {
    let txn_index = std::path::Path::new("/data/t-0/00000000000000000000.txnindex");
    for (coordinator_epoch, is_removed) in [(0, true), (0, false), (-1, false)] {
        let disk = Disk::new(100 * MIB);
        let manager = disk.open();
        let log = t0(&manager);
        step("T 8/0 0+2").append(&log).unwrap();
        step(&format!("A 8/0 {coordinator_epoch}"))
            .append(&log)
            .unwrap();
        produce_and_checkpoint(&manager);
        let killed = disk.after_kill();
        if is_removed {
            killed.fs().remove_file(txn_index).unwrap();
        } else {
            let emptied = killed
                .fs()
                .open(txn_index, klog::unstable::io::OpenMode::Truncate);
            emptied.unwrap();
        }
        assert_eq!(aborted(&t0(&killed.open())), aborted(&log));
        assert_eq!(aborted(&log).len(), 1);
    }
}
