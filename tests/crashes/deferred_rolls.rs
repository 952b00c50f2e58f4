//! Rolls that defer their sync: what an append waits for, and what recovery makes of a lost tail.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Barrier};

use crate::support::copying::{OnConflict, copy_with};
use klog::unstable::format::builder::{BatchBuilder, BatchOptions};
use klog::unstable::io::sim::{Fault, OpKind};
use klog::unstable::io::{FileOperation, FileWatch, OpenMode, WatchedFs, read_file, replace_file};
use klog::{
    Access, AppendOptions, Background, CleanOptions, ConfigSet, CreateOptions, ErrorKind,
    FileSystem, Isolation, LeaderEpoch, Log, Manager, ManagerOptions, MissingDir, Offset, Origin,
    Pass, ProducerId, ProducerStamp, SimFs, TxnMarker,
};
use parking_lot::Mutex;

use crate::{crash, support};

const MARKER: &str = "/data/a-0/09223372036854775807.index.deleted";
/// Three batches fill a segment.
const BATCH_BYTES: u64 = 70;

fn options(disk: &SimFs, keys: &str) -> ManagerOptions {
    let mut set = ConfigSet::broker();
    let keys = format!("klog.roll.defer.min.bytes=0 internal.segment.bytes=220 {keys}");
    for (key, value) in keys
        .split_whitespace()
        .filter_map(|pair| pair.split_once('='))
    {
        if key.starts_with("klog.") {
            set.set(key, value).unwrap();
        } else {
            set.set_topic("a", key, value).unwrap();
        }
    }
    ManagerOptions {
        fs: Arc::new(disk.clone()),
        missing_dir: MissingDir::Create,
        ..ManagerOptions::new(vec!["/data".into()], Arc::new(set.resolve().unwrap()))
    }
}

fn open_with(options: ManagerOptions) -> (Arc<Manager>, Arc<Log>) {
    let manager = Arc::new(Manager::open(options).unwrap());
    let partition = crash::partition("a");
    let log = manager
        .log(&partition)
        .or_else(|_| manager.get_or_create_log(&partition, &CreateOptions::default()));
    (manager, log.unwrap())
}

fn open(disk: &SimFs, keys: &str) -> (Arc<Manager>, Arc<Log>) {
    open_with(options(disk, keys))
}

fn append(log: &Log, keys: &str) {
    for key in keys.bytes() {
        log.append_one(Some(&[key]), Some(b"v")).unwrap();
    }
}

fn one_record(log: &Log, key: &[u8]) -> BatchBuilder {
    let mut builder = BatchBuilder::new();
    builder
        .push(log.now(), Some(key), Some(b"v"), [].into_iter())
        .unwrap();
    builder
}

fn keys(log: &Arc<Log>) -> String {
    let records = crash::read_as(Isolation::TxnCommitted, log, log.start_offset(), 0, 10).unwrap();
    records
        .into_iter()
        .map(|(_, record)| char::from(record.key.unwrap()[0]))
        .collect()
}

fn segment(base: i64) -> PathBuf {
    format!("/data/a-0/{base:020}.log").into()
}

fn syncs(disk: &SimFs) -> usize {
    let is_sync = |kind| matches!(kind, OpKind::Sync | OpKind::SyncDir);
    disk.trace().iter().filter(|op| is_sync(op.kind)).count()
}

#[test]
fn rolls_sync_nothing_until_the_limit_a_tick_or_an_explicit_roll() {
    let disk = SimFs::new();
    let (manager, log) = open(&disk, "klog.roll.max.unsynced.segments=3");
    append(&log, "abc");
    manager.tick().unwrap();
    disk.start_trace();
    append(&log, "defghijkl");
    assert_eq!(
        (log.segments().len(), syncs(&disk), log.recovery_point()),
        (4, 0, Offset(0))
    );
    append(&log, "m");
    assert_eq!(log.recovery_point(), Offset(3));
    let marker = || read_file(&disk, MARKER.as_ref()).unwrap();
    assert_eq!(
        marker().unwrap(),
        support::fixture::text("roll-marker-v1").into_bytes()
    );
    manager.tick().unwrap();
    assert_eq!(log.recovery_point(), Offset(12));
    append(&log, "nopq");
    log.roll().unwrap();
    assert_eq!(marker(), None);
    for seed in 0..20 {
        assert_eq!(
            keys(&open(&disk.after_power_cut(seed), "").1),
            "abcdefghijklmnopq"
        );
    }
}

#[test]
fn a_limit_of_zero_syncs_at_every_roll() {
    let disk = SimFs::new();
    let (manager, log) = open(&disk, "klog.roll.max.unsynced.segments=0");
    append(&log, "abcdef");
    assert_eq!(log.recovery_point(), Offset(3));
    manager.tick().unwrap();
    assert_eq!(read_file(&disk, MARKER.as_ref()).unwrap(), None);
}

#[test]
fn a_lost_tail_ends_the_log_for_every_policy_and_reader() {
    let disk = SimFs::new();
    let (_manager, log) = open(&disk, "");
    append(&log, "abcdefghij");
    let cases = [
        (None, "abc"),
        (Some(0), "abc"),
        (Some(BATCH_BYTES), "abcd"),
        (Some(BATCH_BYTES + 30), "abcd"),
    ];
    for (len, expected) in cases {
        for policy in ["truncate", "fail", "salvage"] {
            let disk = disk.after_kill();
            match len {
                Some(len) => disk
                    .open(&segment(3), OpenMode::ReadWrite)
                    .unwrap()
                    .set_len(len)
                    .unwrap(),
                None => disk.remove_file(&segment(3)).unwrap(),
            }
            for access in [Access::ReadOnly, Access::Own] {
                let (_manager, log) = open_with(ManagerOptions {
                    access,
                    ..options(&disk, &format!("klog.on.corruption={policy}"))
                });
                assert_eq!(keys(&log), expected, "{len:?} {policy} {access:?}");
            }
            assert!(
                disk.list("/data/a-0/klog-quarantine".as_ref())
                    .unwrap()
                    .len()
                    >= 2
            );
        }
    }
}

#[test]
fn legal_gaps_survive_a_kill() {
    type Gap = fn(&Manager, &Arc<Log>);
    fn replicate(log: &Log, base: i64) {
        let batch = BatchOptions {
            base_offset: Offset(base),
            leader_epoch: LeaderEpoch(0),
            ..BatchOptions::default()
        };
        let options = AppendOptions {
            origin: Origin::Replication,
            ..AppendOptions::default()
        };
        log.append_batches(one_record(log, b"r").finish(&batch).unwrap(), &options)
            .unwrap();
    }
    let gaps: [(Gap, &str); 3] = [
        (|_, log| replicate(log, 50), "abccdefghr"),
        (
            |manager, log| {
                assert!(
                    manager
                        .clean(log, &CleanOptions::default())
                        .unwrap()
                        .is_some()
                );
            },
            "abcdefgh",
        ),
        (
            |manager, log| {
                replicate(log, 50);
                manager.truncate_as_replica(log, Offset(20)).unwrap();
            },
            "abccdefgh",
        ),
    ];
    for (make_gap, expected) in gaps {
        let disk = SimFs::new();
        let (manager, log) = open(&disk, "cleanup.policy=compact");
        append(&log, "abccdefgh");
        make_gap(&manager, &log);
        append(&log, "stuvwxyz");
        let disk = disk.after_kill();
        let _ = disk.remove_file("/data/recovery-point-offset-checkpoint".as_ref());
        assert_eq!(keys(&open(&disk, "").1), format!("{expected}stuvwxyz"));
    }
}

#[test]
fn a_copy_onto_a_crashed_directory_keeps_the_gaps_of_its_source() {
    let disk = SimFs::new();
    let options = || options(&disk, "cleanup.policy=compact");
    let (crashed, log) = open_with(options());
    append(&log, "wxyz");
    crashed.abandon();
    let (source, log) = open_with(ManagerOptions {
        dirs: vec!["/source".into()],
        ..options()
    });
    append(&log, "abccdefgh");
    source.clean(&log, &CleanOptions::default()).unwrap();
    source.close().unwrap();
    let ManagerOptions { fs, config, .. } = options();
    copy_with(
        &fs,
        "/source".as_ref(),
        "/data".as_ref(),
        &[],
        &config,
        OnConflict::Overwrite,
    )
    .unwrap();
    assert_eq!(keys(&open_with(options()).1), "abcdefgh");
}

/// Cuts the power at every moment of `work`, and checks the committed keys that are left.
fn cut_during(disk: &SimFs, work: impl FnOnce(), is_right: impl Fn(&str) -> bool) {
    disk.record_moments();
    work();
    for (number, moment) in disk.take_moments().iter().enumerate() {
        for seed in 0..8 {
            let left = keys(&open(&moment.after_power_cut(8 * number as u64 + seed), "").1);
            assert!(is_right(&left), "moment {number}, seed {seed}: {left:?}");
        }
    }
}

#[test]
fn compaction_keeps_a_flushed_value_until_its_successor_is_durable() {
    for is_transactional in [false, true] {
        let disk = SimFs::new();
        let (manager, log) = open(&disk, "cleanup.policy=compact");
        append(&log, "kab");
        log.flush().unwrap();
        append(&log, "cd");
        let producer = Some(ProducerStamp {
            id: ProducerId(1),
            epoch: 0,
            base_sequence: 0,
            is_transactional,
        });
        log.append(
            &mut one_record(&log, b"k"),
            &AppendOptions {
                producer,
                ..AppendOptions::default()
            },
        )
        .unwrap();
        append(&log, "e");
        if is_transactional {
            let commit = TxnMarker {
                producer_id: ProducerId(1),
                producer_epoch: 0,
                commit: true,
                coordinator_epoch: 0,
            };
            log.append_marker(&commit, &AppendOptions::default())
                .unwrap();
        }
        cut_during(
            &disk,
            || {
                manager.clean(&log, &CleanOptions::default()).unwrap();
            },
            |left| left.contains('k'),
        );
        assert_eq!(keys(&log), "abcdke");
    }
}

/// With retention at rolls, the segment that has rolled last need not be durable yet, like the active one.
#[test]
fn retention_deletes_flushed_segments_only_for_durable_ones() {
    for (on_roll, durable) in [(false, "defghi"), (true, "def")] {
        let disk = SimFs::new();
        let keys_of_log = format!("retention.bytes=420 klog.retention.on.roll={on_roll}");
        let (manager, log) = open(&disk, &keys_of_log);
        append(&log, "abc");
        log.flush().unwrap();
        cut_during(
            &disk,
            || {
                append(&log, "defghij");
                manager.retain(&log, Pass::Apply).unwrap();
            },
            |left| left.starts_with("abc") || left.starts_with(durable),
        );
        assert_eq!(keys(&log), "defghij");
    }
}

#[test]
fn a_failed_deferred_sync_is_final() {
    let disk = SimFs::new();
    let (manager, log) = open(&disk, "");
    append(&log, "abcdefg");
    disk.inject(Fault::once(OpKind::Sync, "00003.log", libc::EIO));
    assert!(manager.tick().unwrap_err().took_dir_offline());
    assert_eq!(log.flush().unwrap_err().kind(), ErrorKind::DirOffline);
    assert_eq!(log.recovery_point(), Offset(3));
    let left = keys(&open(&disk.after_kill(), "").1);
    assert!(
        left.starts_with("abc") && "abcdefg".starts_with(&left),
        "{left}"
    );
}

/// Every other status promises that nothing was stored.
#[test]
fn an_append_whose_directory_fails_before_its_sync_has_an_unknown_outcome() {
    let disk = SimFs::new();
    let (_manager, log) = open(&disk, "");
    append(&log, "a");
    disk.inject(Fault::once(OpKind::Sync, "00000.log", libc::EIO));
    assert!(log.flush().unwrap_err().took_dir_offline());
    let error = log.sync_appended(log.end_offset()).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::KafkaStorage);
}

#[test]
fn a_marker_of_a_later_release_fails_the_log() {
    let disk = SimFs::new();
    let (_manager, log) = open(&disk, "");
    append(&log, "abcd");
    let later = format!(
        "version=2\ncrc32c={:08x}\n",
        klog::unstable::format::crc::crc32c(b"version=2\n")
    );
    replace_file(&disk, MARKER.as_ref(), later.as_bytes()).unwrap();
    let manager = Manager::open(options(&disk.after_kill(), "")).unwrap();
    assert_eq!(
        manager.failed_logs()[0].error.kind(),
        ErrorKind::Unsupported
    );
}

/// Holds one sync of the first segment, or of its directory while it is being replaced, between two waits at `barrier`.
#[derive(Debug)]
struct Hold {
    disk: SimFs,
    operation: Mutex<Option<FileOperation>>,
    barrier: Barrier,
}

impl FileWatch for Hold {
    fn before(&self, operation: FileOperation, path: &Path) -> klog::Result<()> {
        let is_swapping =
            || operation == FileOperation::SyncDir && self.disk.stat(&segment(0)).is_err();
        if (path == segment(0) || path.ends_with("a-0") && is_swapping())
            && self
                .operation
                .lock()
                .take_if(|held| *held == operation)
                .is_some()
        {
            self.barrier.wait();
            self.barrier.wait();
        }
        Ok(())
    }
}

fn open_holding(operation: FileOperation, keys: &str) -> (Arc<Manager>, Arc<Log>, Arc<Hold>) {
    let hold = Arc::new(Hold {
        disk: SimFs::new(),
        operation: Mutex::new(Some(operation)),
        barrier: Barrier::new(2),
    });
    let mut options = options(&hold.disk, keys);
    options.fs = Arc::new(WatchedFs::new(options.fs, hold.clone()));
    let (manager, log) = open_with(options);
    (manager, log, hold)
}

#[test]
fn appends_roll_while_the_background_thread_syncs() {
    let (manager, log, hold) = open_holding(FileOperation::Sync, "");
    let _background = Background::start(&manager, Arc::default()).unwrap();
    append(&log, "abcd");
    hold.barrier.wait();
    append(&log, "efghij");
    let meanwhile = log.recovery_point();
    hold.barrier.wait();
    assert_eq!(meanwhile, Offset(0));
    let deadline = klog::Deadline::after(60_000).unwrap();
    while log.recovery_point() < Offset(9) {
        assert!(!deadline.has_passed());
        std::thread::yield_now();
    }
}

#[test]
fn appends_roll_while_the_cleaner_swaps_segments() {
    let (manager, log, hold) = open_holding(FileOperation::SyncDir, "cleanup.policy=compact");
    append(&log, "aabc");
    std::thread::scope(|threads| {
        threads.spawn(|| manager.clean(&log, &CleanOptions::default()).unwrap());
        hold.barrier.wait();
        append(&log, "defghij");
        hold.barrier.wait();
    });
    assert_eq!(keys(&log), "abcdefghij");
}
