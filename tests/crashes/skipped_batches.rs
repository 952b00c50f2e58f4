//! Recovery skips the flushed part of a large segment, and leaves the active indexes unsynced. After any crash, it must still arrive at
//! the state that a scan of every batch finds.

use std::path::Path;
use std::sync::Arc;

use klog::unstable::format::builder::BatchOptions;
use klog::unstable::io::{OpenMode, read_file};
use klog::{
    AppendOptions, ConfigSet, FileSystem, Log, Manager, ManagerOptions, ManualClock, MissingDir,
    Offset, ProducerId, SimFs, TimeTarget, TimestampMs,
};

use crate::support::engine::{NOW, batch, rec, t0};
use crate::support::producing::{aborted, step};
use crate::support::random::Random;

#[derive(Clone, Copy, PartialEq)]
enum Scan {
    Default,
    Full,
}

fn open(fs: &SimFs, scan: Scan) -> Manager {
    let mut set = ConfigSet::broker();
    if scan == Scan::Full {
        set.set("klog.on.corruption", "truncate").unwrap();
    }
    Manager::open(ManagerOptions {
        missing_dir: MissingDir::Create,
        fs: Arc::new(fs.clone()),
        clock: Arc::new(ManualClock::new(TimestampMs(NOW))),
        recovery_threads: Some(1),
        ..ManagerOptions::new(vec!["/data".into()], Arc::new(set.resolve().unwrap()))
    })
    .unwrap()
}

/// Appends the next batch of a random producer. It has one record of 200 kB, whose timestamp rises with its offset.
fn produce(log: &Log, random: &mut Random) {
    let producer_id = ProducerId(random.between(1, 6));
    let producers = log.producers();
    let known = producers.iter().find(|(id, _)| *id == producer_id);
    let last_batch = known.and_then(|(_, producer)| producer.batches.iter().last());
    let options = BatchOptions {
        producer_id,
        producer_epoch: 0,
        base_sequence: last_batch.map_or(0, |batch| batch.last_sequence + 1),
        ..BatchOptions::default()
    };
    let record = rec(NOW + log.end_offset().0, "k", &"v".repeat(200_000));
    log.append_batches(&batch(&[record], &options), &AppendOptions::default())
        .unwrap();
}

/// Describes everything that recovery derives from the batches.
fn derived_state(log: &Log) -> String {
    let by_time: Vec<_> = (0..log.end_offset().0)
        .step_by(7)
        .map(|n| log.offset_for_timestamp(TimeTarget::At(TimestampMs(NOW + n))))
        .map(Result::unwrap)
        .collect();
    let end = (log.end_offset(), log.last_stable_offset());
    // A snapshot has the time of a producer's last append instead of its batch's timestamp, which is all that a scan finds.
    let producers = log.producers();
    let producers = producers.iter().map(|(id, p)| {
        let batches = p
            .batches
            .iter()
            .map(|b| (b.last_sequence, b.last_offset, b.offset_delta));
        (
            id,
            p.epoch,
            p.coordinator_epoch,
            p.txn_first_offset,
            batches.collect::<Vec<_>>(),
        )
    });
    let producers: Vec<_> = producers.collect();
    format!("{end:?} {producers:?} {:?} {by_time:?}", aborted(log))
}

/// Compares both recoveries of a crashed disk. Returns whether the default one has read less.
fn compare(crashed: &SimFs, flushed: Offset) -> bool {
    let [(default, default_bytes), (full, full_bytes)] = [Scan::Default, Scan::Full].map(|scan| {
        let fs = crashed.after_kill();
        fs.start_trace();
        let manager = open(&fs, scan);
        let bytes: usize = fs.trace().iter().map(|op| op.bytes).sum();
        assert!(t0(&manager).end_offset() >= flushed);
        let state = derived_state(&t0(&manager));
        manager.abandon();
        (state, bytes)
    });
    assert_eq!(default, full);
    default_bytes < full_bytes / 2
}

#[test]
fn skipping_flushed_batches_gives_the_state_of_a_full_scan() {
    let mut random = Random::from_env("skipping_flushed_batches_gives_the_state_of_a_full_scan");
    let mut skips = 0;
    for history in 0..3 {
        let mut fs = SimFs::new();
        for run in 0..4 {
            let manager = open(&fs, Scan::Default);
            let log = t0(&manager);
            if history == 0 && run == 1 {
                step("T 9/0 0+2").append(&log).unwrap();
                step("A 9/0 0").append(&log).unwrap();
            }
            let count = if run % 3 == 0 { 23 } else { random.below(4) };
            (0..count).for_each(|_| produce(&log, &mut random));
            log.flush().unwrap();
            let flushed = log.end_offset();
            // The power fails at any step of the checkpoint, which writes the summary, or of a shutdown.
            fs.record_moments();
            manager.checkpoint().unwrap();
            (0..random.below(3)).for_each(|_| produce(&log, &mut random));
            if random.once_in(3) {
                manager.close().unwrap();
            }
            let moments = fs.take_moments();
            for _ in 0..3 {
                compare(
                    &random.pick(&moments).after_power_cut(random.u64()),
                    flushed,
                );
            }
            fs = if random.once_in(2) {
                fs.after_kill()
            } else {
                fs.after_power_cut(random.u64())
            };
            manager.abandon();
            skips += usize::from(compare(&fs, flushed));
        }
    }
    assert!(skips >= 2, "only {skips} recoveries have skipped batches");
}

/// Returns the content of a file after each of several power cuts.
fn after_power_cuts(fs: &SimFs, name: &str) -> Vec<Option<Vec<u8>>> {
    let path = Path::new("/data/t-0").join(name);
    let read = |seed| read_file(&fs.after_power_cut(seed), &path).unwrap();
    (0..12).map(read).collect()
}

#[test]
fn a_checkpoint_makes_the_transaction_index_of_a_large_segment_durable() {
    let fs = SimFs::new();
    let manager = open(&fs, Scan::Default);
    let log = t0(&manager);
    log.flush().unwrap();
    step("T 9/0 0+2").append(&log).unwrap();
    // This marker leaves no trace in a producer snapshot, so only the file shows that recovery must read the transaction.
    step("A 9/0 -1").append(&log).unwrap();
    let mut random = Random::new(1);
    (0..23).for_each(|_| produce(&log, &mut random));
    log.flush().unwrap();
    // The checkpoint files are in another directory, so their syncs do not cover this one.
    manager.checkpoint().unwrap();
    let found = after_power_cuts(&fs, "00000000000000000000.txnindex");
    assert!(found.iter().all(Option::is_some));
}

#[test]
fn power_loss_does_not_restore_the_index_entries_of_records_that_recovery_found_lost() {
    let fs = SimFs::new();
    let manager = open(&fs, Scan::Default);
    let log = t0(&manager);
    let mut random = Random::new(1);
    produce(&log, &mut random);
    log.flush().unwrap();
    manager.checkpoint().unwrap();
    produce(&log, &mut random);
    let size_of_two = log.size_bytes();
    (0..3).for_each(|_| produce(&log, &mut random));
    // The roll writes the indexes. Then only they, and the first two batches, reach the disk.
    log.roll().unwrap();
    let crashed = fs.after_kill();
    for (path, _) in crashed.files_below(Path::new("/data/t-0")) {
        if path.to_string_lossy().contains("00000000000000000005") {
            crashed.remove_file(&path).unwrap();
        }
    }
    let segment = Path::new("/data/t-0/00000000000000000000.log");
    let segment = crashed.open(segment, OpenMode::ReadWrite).unwrap();
    segment.set_len(size_of_two).unwrap();
    crashed.sync_all();

    let recovered = open(&crashed, Scan::Default);
    assert_eq!(t0(&recovered).end_offset(), Offset(2));
    for (extension, one_entry) in [("index", 8), ("timeindex", 12)] {
        let found = after_power_cuts(&crashed, &format!("00000000000000000000.{extension}"));
        assert!(found.iter().flatten().all(|index| index.len() == one_entry));
    }
}
