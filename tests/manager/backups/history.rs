//! A copy that keeps more than its source.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use klog::unstable::backup::Backup;
use klog::unstable::inspect::Selection;
use klog::unstable::io::OpenMode;
use klog::{
    BackupOptions, Clock, ConfigSet, CreateOptions, ErrorKind, FileSystem, FindingKind, Log,
    Manager, ManagerOptions, MissingDir, Offset, Pass, SimFs, SystemClock, TopicPartition,
    WriteBatch,
};

use super::archives::Archive;
use super::{back_up, commit, copy, damage, is_complete, paths};
use crate::support::engine::{append, builder, log, offsets, rec, scan, t0};
use crate::support::random::Random;

const FOREVER: Option<Duration> = Some(Duration::MAX);
const RING: &[(&str, &str)] = &[
    ("retention.bytes", "1500"),
    ("internal.segment.bytes", "300"),
];

fn open(disk: &SimFs, dir: &str, keys: &[(&str, &str)]) -> Manager {
    let mut config = ConfigSet::broker();
    for (key, value) in keys {
        config.set_topic("t", key, value).unwrap();
    }
    config
        .set_topic("table", "cleanup.policy", "compact")
        .unwrap();
    let mut options = ManagerOptions::new(paths(&[dir]), Arc::new(config.resolve().unwrap()));
    (options.fs, options.missing_dir) = (Arc::new(disk.clone()), MissingDir::Create);
    let manager = Manager::open(options).unwrap();
    assert!(manager.failed_logs().is_empty(), "{:?}", manager.report());
    manager
}

fn fill_aged(log: &Log, count: usize, age_ms: i64) {
    for _ in 0..count {
        let value = format!("v{}", log.end_offset());
        append(log, &[rec(SystemClock.now().0 - age_ms, "k", &value)]);
    }
}

fn fill(log: &Log, count: usize) {
    fill_aged(log, count, 0);
}

fn update(disk: &SimFs, keep: Option<Duration>) -> klog::Result<Backup> {
    let mut options = BackupOptions::default();
    options.keep = keep;
    copy(disk.clone(), &["/data"], "/history", options)
}

fn update_for_group(disk: &SimFs) -> klog::Result<Backup> {
    let (fs, mut options) = (Arc::new(disk.clone()) as _, BackupOptions::default());
    options.keep = FOREVER;
    let (source, config) = (
        Selection::new(paths(&["/data"]), Vec::new()),
        ConfigSet::broker().resolve()?,
    );
    source.copy_for_group(&fs, &paths(&["/history"]), &config, options, Some("h"))
}

fn must_update(disk: &SimFs, keep: Option<Duration>) {
    let done = update(disk, keep);
    assert!(is_complete(&done), "{done:?}");
}

fn failures(done: klog::Result<Backup>) -> Vec<(Option<ErrorKind>, String)> {
    let mut findings = done.unwrap().findings;
    findings.retain(|found| found.kind == FindingKind::Failed);
    findings
        .into_iter()
        .map(|found| (found.status, found.text))
        .collect()
}

/// The offsets that an owner of the history has after its retention. Each record must have the value of its offset.
fn kept(disk: &SimFs) -> Vec<i64> {
    assert_eq!(damage(disk, "/history"), [""; 0]);
    let manager = open(&disk.after_kill(), "/history", &[]);
    let log = t0(&manager);
    manager.retain(&log, Pass::Apply).unwrap();
    let check = |record: klog::Result<(i64, String, String)>| {
        let (offset, _, value) = record.unwrap();
        assert_eq!(value, format!("v{offset}"));
        offset
    };
    scan(&log, log.start_offset().0)
        .into_iter()
        .map(check)
        .collect()
}

#[test]
fn neither_a_plain_copy_nor_an_owner_drops_what_the_source_has_deleted() {
    let disk = SimFs::new();
    let manager = open(&disk, "/data", RING);
    for round in 0..10 {
        fill(&t0(&manager), 10);
        must_update(&disk, FOREVER.filter(|_| round == 0));
    }
    assert!(t0(&manager).start_offset().0 > 50);
    assert_eq!(kept(&disk), (0..100).collect::<Vec<_>>());
    assert_eq!(
        t0(&open(&disk.after_kill(), "/history", &[]))
            .segments()
            .len(),
        1
    );
}

#[test]
fn a_plain_copy_is_not_made_a_history_and_a_history_is_not_pruned_or_overwritten() {
    let disk = SimFs::new();
    let manager = open(&disk, "/data", RING);
    fill(&t0(&manager), 3);
    back_up(disk.clone(), &["/data"]);
    must_update(&disk, FOREVER);
    for (target, keep, overwrite, prune) in [
        ("/backup", FOREVER, false, false),
        ("/history", None, true, false),
        ("/history", None, false, true),
    ] {
        let mut options = BackupOptions::default();
        (options.keep, options.overwrite, options.prune) = (keep, overwrite, prune);
        let refused = copy(disk.clone(), &["/data"], target, options).unwrap_err();
        assert!(refused.to_string().contains("a history"), "{refused}");
        assert_eq!(refused.kind(), ErrorKind::InvalidArgument);
    }
}

#[test]
fn the_copy_of_a_history_is_a_history() {
    let disk = SimFs::new();
    let manager = open(&disk, "/data", RING);
    let mut options = BackupOptions::default();
    options.keep = FOREVER;
    for _ in 0..10 {
        fill(&t0(&manager), 10);
        assert!(is_complete(&copy(
            disk.clone(),
            &["/data"],
            "/first",
            options
        )));
    }
    assert!(is_complete(&copy(
        disk.clone(),
        &["/first"],
        "/history",
        BackupOptions::default()
    )));
    fill(&t0(&manager), 10);
    must_update(&disk, None);
    assert_eq!(kept(&disk), (0..110).collect::<Vec<_>>());
}

#[test]
fn a_source_that_becomes_compacted_removes_nothing_from_its_history() {
    let disk = SimFs::new();
    let manager = open(&disk, "/data", &[]);
    fill(&t0(&manager), 4);
    must_update(&disk, FOREVER);
    fill(&t0(&manager), 4);
    t0(&manager).roll().unwrap();
    manager.close().unwrap();
    let manager = open(&disk, "/data", &[("cleanup.policy", "compact")]);
    manager
        .clean(&t0(&manager), &klog::CleanOptions::default())
        .unwrap();
    must_update(&disk, None);
    assert_eq!(kept(&disk), [0, 1, 2, 3, 7]);
}

#[test]
fn a_history_has_its_own_consumer_groups() {
    let disk = SimFs::new();
    let manager = open(&disk, "/data", RING);
    fill(&t0(&manager), 3);
    commit(&manager, &t0(&manager));
    fill(&t0(&manager), 3);
    must_update(&disk, FOREVER);
    for expected in [None, Some(Offset(6)), Some(Offset(7))] {
        let reader = consumer(&disk, "/history");
        assert_eq!(
            reader.committed_offset(&t0(&reader), "g").unwrap(),
            expected
        );
        commit(&reader, &t0(&reader));
        reader.close().unwrap();
        assert_eq!(damage(&disk, "/history"), [""; 0]);
        fill(&t0(&manager), 1);
        must_update(&disk, None);
    }
}

fn consumer(disk: &SimFs, dir: &str) -> Manager {
    let (fs, config) = (
        Arc::new(disk.clone()) as _,
        ConfigSet::broker().resolve().unwrap(),
    );
    let selection = Selection::new(paths(&[dir]), Vec::new());
    selection.open_consumer(&fs, &config).unwrap()
}

fn position(disk: &SimFs, dir: &str) -> Option<Offset> {
    let reader = consumer(disk, dir);
    reader.committed_offset(&t0(&reader), "g").unwrap()
}

#[test]
fn a_plain_copy_of_a_history_has_its_groups() {
    for is_owner in [false, true] {
        let disk = SimFs::new();
        let manager = open(&disk, "/data", RING);
        let mut options = BackupOptions::default();
        options.keep = FOREVER;
        for end in [3, 6] {
            fill(&t0(&manager), 3);
            must_update(&disk, FOREVER);
            let reader = if is_owner {
                open(&disk, "/history", &[])
            } else {
                consumer(&disk, "/history")
            };
            commit(&reader, &t0(&reader));
            reader.close().unwrap();
            back_up(disk.clone(), &["/history"]);
            assert_eq!(position(&disk, "/backup"), Some(Offset(end)));
            assert_eq!(damage(&disk, "/backup"), [""; 0]);
            // A history of a history has its own groups, also once its updates omit the option.
            assert!(is_complete(&copy(
                disk.clone(),
                &["/history"],
                "/longer",
                options
            )));
            assert_eq!(position(&disk, "/longer"), None);
            options.keep = None;
        }
        // A restored history keeps its groups in the next update.
        disk.rename("/history".as_ref(), "/lost".as_ref()).unwrap();
        assert!(is_complete(&copy(
            disk.clone(),
            &["/backup"],
            "/history",
            options
        )));
        fill(&t0(&manager), 1);
        commit(&manager, &t0(&manager));
        must_update(&disk, None);
        assert_eq!(position(&disk, "/history"), Some(Offset(6)));
    }
}

#[test]
fn an_archive_of_a_history_has_a_group_that_is_newer_than_the_last_update() {
    let disk = SimFs::new();
    fill(&t0(&open(&disk, "/data", RING)), 3);
    must_update(&disk, FOREVER);
    let reader = consumer(&disk, "/history");
    commit(&reader, &t0(&reader));
    reader.close().unwrap();
    let archive = Archive::of(disk.clone(), &["/history"]).unwrap();
    archive.restore(&disk, &["/restored"]).unwrap();
    assert_eq!(position(&disk, "/restored"), Some(Offset(3)));
}

#[test]
fn a_damaged_history_is_not_taken_for_a_late_one() {
    for len in [None, Some(0)] {
        let disk = SimFs::new();
        let manager = open(&disk, "/data", RING);
        fill(&t0(&manager), 3);
        must_update(&disk, FOREVER);
        let path = Path::new("/history/t-0/00000000000000000000.log");
        match len {
            Some(len) => disk
                .open(path, OpenMode::ReadWrite)
                .unwrap()
                .set_len(len)
                .unwrap(),
            None => disk.remove_file(path).unwrap(),
        }
        let refused = failures(update(&disk, None));
        assert!(refused[0].1.contains("it has lost"), "{refused:?}");
        assert_ne!(damage(&disk, "/history"), [""; 0]);
    }
}

#[test]
fn a_history_that_has_lost_a_log_or_its_marker_does_not_start_again() {
    let disk = SimFs::new();
    let manager = open(&disk, "/data", RING);
    for _ in 0..5 {
        fill(&t0(&manager), 10);
        must_update(&disk, FOREVER);
    }
    disk.remove_file(Path::new("/history/klog.history"))
        .unwrap();
    must_update(&disk, None);
    assert_eq!(kept(&disk), (0..50).collect::<Vec<_>>());
    disk.rename(Path::new("/history/t-0"), Path::new("/gone"))
        .unwrap();
    let refused = failures(update(&disk, None));
    assert!(refused[0].1.contains("it has lost"), "{refused:?}");
}

#[test]
fn an_update_does_not_pass_a_segment_that_its_source_may_get_back() {
    let disk = SimFs::new();
    let manager = open(&disk, "/data", &[]);
    for round in 0..3 {
        fill(&t0(&manager), 2);
        t0(&manager).roll().unwrap();
        if round == 0 {
            must_update(&disk, FOREVER);
        }
    }
    manager.close().unwrap();
    let (segment, aside) = (
        Path::new("/data/t-0/00000000000000000002.log"),
        Path::new("/aside"),
    );
    disk.rename(segment, aside).unwrap();
    assert!(!is_complete(&update(&disk, None)));
    disk.rename(aside, segment).unwrap();
    must_update(&disk, None);
    assert_eq!(kept(&disk), (0..6).collect::<Vec<_>>());
}

#[test]
fn a_new_partition_has_a_gap_if_its_first_records_are_gone() {
    let disk = SimFs::new();
    let manager = open(&disk, "/data", RING);
    fill(&t0(&manager), 1);
    must_update(&disk, FOREVER);
    fill(&log(&manager, "t-1"), 60);
    let missed = failures(update(&disk, None));
    assert!(missed[0].1.contains("lacks offsets 0.."), "{missed:?}");
    must_update(&disk, None);
    assert_eq!(kept(&disk), [0]);
}

#[test]
fn an_update_restores_the_settings_that_an_owner_has_replaced() {
    let disk = SimFs::new();
    let manager = open(&disk, "/data", RING);
    fill(&t0(&manager), 3);
    must_update(&disk, FOREVER);
    let owner = open(&disk, "/history", &[]);
    let mut config = ConfigSet::topic();
    config.set("retention.bytes", "1").unwrap();
    let overrides = config.topic_overrides().unwrap();
    owner.set_topic_config("t", &overrides).unwrap();
    owner.abandon();
    must_update(&disk, None);
    assert_eq!(kept(&disk), [0, 1, 2]);
}

#[test]
fn an_update_with_a_gap_commits_for_its_group() {
    let disk = SimFs::new();
    let manager = open(&disk, "/data", RING);
    fill(&t0(&manager), 1);
    must_update(&disk, FOREVER);
    fill(&t0(&manager), 60);
    assert_eq!(failures(update_for_group(&disk)).len(), 1);
    let committed = manager.committed_offset(&t0(&manager), "h").unwrap();
    assert_eq!(committed, Some(Offset(61)));
}

#[test]
fn the_copy_of_a_history_accepts_its_gap() {
    let disk = SimFs::new();
    let manager = open(&disk, "/data", RING);
    for count in [1, 60] {
        fill(&t0(&manager), count);
        update(&disk, FOREVER).unwrap();
    }
    for _ in 0..2 {
        let done = copy(
            disk.clone(),
            &["/history"],
            "/second",
            BackupOptions::default(),
        );
        assert!(is_complete(&done), "{done:?}");
        assert_eq!(damage(&disk, "/second"), [""; 0]);
    }
}

#[test]
fn a_full_history_deletes_what_has_expired_and_then_goes_on() {
    let disk = SimFs::new();
    let manager = open(&disk, "/data", &[]);
    fill_aged(&t0(&manager), 3000, 30 * 3_600_000);
    must_update(&disk, FOREVER);
    let dir = Path::new("/history");
    disk.set_capacity_below(dir, disk.bytes_used_below(dir) + 20_000);
    fill(&t0(&manager), 1000);
    let full = failures(update(&disk, Some(Duration::from_hours(24))));
    assert_eq!(full[0].0, Some(ErrorKind::NoSpace), "{full:?}");
    must_update(&disk, None);
    assert_eq!(kept(&disk), (3000..4000).collect::<Vec<_>>());
}

#[test]
fn a_gap_does_not_commit_an_open_transaction() {
    let disk = SimFs::new();
    let manager = open(&disk, "/data", RING);
    let producer = Some(klog::ProducerStamp {
        id: klog::ProducerId(1),
        epoch: 0,
        base_sequence: 0,
        is_transactional: true,
    });
    let options = klog::AppendOptions {
        producer,
        ..Default::default()
    };
    let mut records = builder(&[rec(SystemClock.now().0, "k", "v0")]);
    t0(&manager).append(&mut records, &options).unwrap();
    must_update(&disk, FOREVER);
    let abort = klog::TxnMarker {
        producer_id: klog::ProducerId(1),
        producer_epoch: 0,
        commit: false,
        coordinator_epoch: 0,
    };
    t0(&manager)
        .append_marker(&abort, &klog::AppendOptions::default())
        .unwrap();
    fill(&t0(&manager), 60);
    let refused = failures(update(&disk, None));
    assert!(
        refused[0].1.contains("the transaction at offset 0"),
        "{refused:?}"
    );
}

#[test]
fn a_history_deletes_by_its_own_age() {
    let disk = SimFs::new();
    let manager = open(&disk, "/data", RING);
    for age_hours in [30, 20, 0] {
        fill_aged(&t0(&manager), 5, age_hours * 3_600_000);
        must_update(&disk, Some(Duration::from_hours(48)));
    }
    assert_eq!(kept(&disk), (0..15).collect::<Vec<_>>());
    must_update(&disk, Some(Duration::from_hours(24)));
    let reader = open(&disk.after_kill(), "/history", &[]);
    assert_eq!(offsets(&t0(&reader), 5), (5..15).collect::<Vec<_>>());
    assert_eq!(t0(&reader).start_offset(), Offset(5));
}

#[test]
fn a_compacted_log_follows_its_source() {
    let disk = SimFs::new();
    let manager = open(&disk, "/data", RING);
    let table = log(&manager, "table-0");
    fill(&table, 5);
    must_update(&disk, FOREVER);
    table.roll().unwrap();
    manager
        .clean(&table, &klog::CleanOptions::default())
        .unwrap();
    must_update(&disk, None);
    let reader = open(&disk.after_kill(), "/history", &[]);
    assert_eq!(offsets(&log(&reader, "table-0"), 0), [4]);
}

/// Changes the last byte of the value `v3`, which is in the first segment.
fn corrupt_offset_3(disk: &SimFs, dir: &str) {
    let path = Path::new(dir).join("t-0/00000000000000000000.log");
    let content = klog::unstable::io::read_file(disk, &path).unwrap().unwrap();
    let at = content.windows(3).position(|bytes| bytes == b"v3\0");
    let file = disk.open(&path, OpenMode::ReadWrite).unwrap();
    file.write_at(b"x", at.unwrap() as u64 + 1).unwrap();
}

#[test]
fn a_corrupt_batch_of_the_source_becomes_a_gap() {
    let disk = SimFs::new();
    let manager = open(&disk, "/data", &[]);
    fill(&t0(&manager), 6);
    t0(&manager).roll().unwrap();
    fill(&t0(&manager), 2);
    manager.flush_all().unwrap();
    corrupt_offset_3(&disk, "/data");
    let stopped = failures(update(&disk, FOREVER));
    assert!(stopped[0].1.contains("ends at offset 3"), "{stopped:?}");
    let passed = failures(update(&disk, None));
    assert!(passed[0].1.contains("offsets 3..3"), "{passed:?}");
    must_update(&disk, None);
    assert_eq!(kept(&disk), [0, 1, 2, 4, 5, 6, 7]);
}

fn open_replica(disk: &SimFs) -> (Manager, Arc<Log>) {
    let manager = open(disk, "/data", &[]);
    let options = CreateOptions {
        is_watermark_manual: true,
        ..CreateOptions::default()
    };
    let log = manager.get_or_create_log(&TopicPartition::new("t", 0), &options);
    (manager, log.unwrap())
}

#[test]
fn the_history_of_a_replica_has_only_committed_records() {
    for seed in 0..20 {
        let (disk, mut random) = (SimFs::new(), Random::new(seed));
        let (mut manager, mut log) = open_replica(&disk);
        for _ in 0..8 {
            fill(&log, 3);
            let committed = log.high_watermark() + *random.pick(&[0, 1, 2]);
            log.raise_high_watermark(committed).unwrap();
            let restarts = random.once_in(3);
            if restarts {
                manager.close().unwrap();
                (manager, log) = open_replica(&disk);
            }
            must_update(&disk, FOREVER);
            // Only a close is certain to checkpoint the high watermark.
            let end = i64::try_from(kept(&disk).len()).unwrap();
            assert!(
                end == committed.0 || end < committed.0 && !restarts,
                "seed {seed}"
            );
            if random.once_in(2) {
                manager.truncate_to(&log, committed).unwrap();
            }
        }
    }
}

#[test]
fn corruption_above_a_replicas_high_watermark_becomes_no_gap() {
    let disk = SimFs::new();
    let (manager, log) = open_replica(&disk);
    fill(&log, 6);
    log.roll().unwrap();
    fill(&log, 2);
    log.raise_high_watermark(Offset(3)).unwrap();
    manager.close().unwrap();
    must_update(&disk, FOREVER);
    corrupt_offset_3(&disk, "/data");
    let stopped = failures(update(&disk, None));
    assert!(stopped[0].1.contains("ends at offset 3"), "{stopped:?}");
    assert_eq!(kept(&disk), [0, 1, 2]);
}

#[test]
fn a_corrupt_batch_does_not_stop_the_history_of_a_source_with_atomic_writes() {
    let disk = SimFs::new();
    let manager = open(&disk, "/data", &[]);
    fill(&t0(&manager), 1);
    let mut write = WriteBatch::new();
    rec(SystemClock.now().0, "k", "v").push_to(write.append(&log(&manager, "other-0")));
    manager.write(&mut write).unwrap();
    must_update(&disk, FOREVER);
    fill(&t0(&manager), 5);
    t0(&manager).roll().unwrap();
    fill(&t0(&manager), 2);
    manager.flush_all().unwrap();
    corrupt_offset_3(&disk, "/data");
    let stopped = failures(update(&disk, None));
    assert!(stopped[0].1.contains("ends at offset 3"), "{stopped:?}");
    let passed = failures(update(&disk, None));
    assert!(passed[0].1.contains("offsets 3..3"), "{passed:?}");
    must_update(&disk, None);
    assert_eq!(kept(&disk), [0, 1, 2, 4, 5, 6, 7]);
}

#[test]
fn a_history_without_records_goes_on_but_refuses_another_log() {
    for is_replaced in [false, true] {
        let disk = SimFs::new();
        let manager = open(&disk, "/data", &[]);
        fill(&t0(&manager), 5);
        manager.delete_records(&t0(&manager), Offset(5)).unwrap();
        manager.retain(&t0(&manager), Pass::Apply).unwrap();
        must_update(&disk, FOREVER);
        if is_replaced {
            manager.delete_log(t0(&manager).partition()).unwrap();
            fill(&t0(&manager), 8);
            let refused = failures(update(&disk, None));
            assert!(refused[0].1.contains("another log"), "{refused:?}");
        } else {
            fill(&t0(&manager), 3);
            must_update(&disk, None);
            assert_eq!(kept(&disk), [5, 6, 7]);
        }
    }
}

#[test]
fn an_update_keeps_the_records_after_a_corrupt_batch_of_the_history() {
    let disk = SimFs::new();
    let manager = open(&disk, "/data", &[]);
    fill(&t0(&manager), 500);
    must_update(&disk, FOREVER);
    corrupt_offset_3(&disk, "/history");
    let path = Path::new("/history/t-0/00000000000000000000.log");
    let before = disk.stat(path).unwrap().len;
    fill(&t0(&manager), 2);
    let refused = failures(update(&disk, None));
    assert!(refused[0].1.contains("klog repair"), "{refused:?}");
    assert!(disk.stat(path).unwrap().len >= before);
}

#[test]
fn missed_records_fail_one_update() {
    let disk = SimFs::new();
    let manager = open(&disk, "/data", RING);
    fill(&t0(&manager), 5);
    must_update(&disk, FOREVER);
    fill(&t0(&manager), 60);
    let start = t0(&manager).start_offset().0;
    let [(status, text)] = &failures(update(&disk, None))[..] else {
        panic!("one failure is expected");
    };
    assert_eq!(*status, Some(ErrorKind::OffsetOutOfRange));
    assert!(
        text.contains(&format!("offsets 5..{}", start - 1)),
        "{text}"
    );
    must_update(&disk, None);
    assert_eq!(kept(&disk), (0..5).chain(start..65).collect::<Vec<_>>());
}

#[test]
fn a_group_keeps_the_source_from_deleting_what_is_not_copied() {
    let disk = SimFs::new();
    let manager = open(
        &disk,
        "/data",
        &[RING, &[("klog.retention.groups", "h")]].concat(),
    );
    for _ in 0..3 {
        fill(&t0(&manager), 60);
        assert_eq!(failures(update_for_group(&disk)), []);
    }
    assert!(t0(&manager).start_offset().0 > 60);
    assert_eq!(kept(&disk), (0..180).collect::<Vec<_>>());
}

#[test]
fn a_truncated_source_is_refused_even_after_it_has_deleted_the_difference() {
    for appended in [0, 10, 80] {
        let disk = SimFs::new();
        let manager = open(&disk, "/data", RING);
        fill(&t0(&manager), 10);
        must_update(&disk, FOREVER);
        manager.truncate_to(&t0(&manager), Offset(6)).unwrap();
        fill_aged(&t0(&manager), appended, 1000);
        let refused = failures(update(&disk, None));
        assert!(refused[0].1.contains("start a new history"), "{refused:?}");
        assert_eq!(kept(&disk), (0..10).collect::<Vec<_>>());
    }
}

#[test]
fn an_update_reads_little_more_than_what_is_new() {
    let disk = SimFs::new();
    let manager = open(&disk, "/data", &[]);
    let value = "v".repeat(100_000);
    let put = || _ = append(&t0(&manager), &[rec(SystemClock.now().0, "k", &value)]);
    (0..300).for_each(|_| put());
    t0(&manager).roll().unwrap();
    manager.checkpoint().unwrap();
    must_update(&disk, FOREVER);
    put();
    let before = disk.counts().bytes_read;
    must_update(&disk, None);
    let read = disk.counts().bytes_read - before;
    assert!(read < 3_000_000, "{read} bytes");
}

/// The source and the history share the disk, so a crash hits both at any change that an update makes.
#[test]
fn after_any_crash_a_history_has_every_record_or_has_reported_the_gap() {
    let mut random = Random::from_env("after_any_crash_a_history");
    for _ in 0..8 {
        let (mut disk, mut reported) = (SimFs::new(), BTreeSet::new());
        let mut manager = open(&disk, "/data", RING);
        fill(&t0(&manager), 1);
        must_update(&disk, FOREVER);
        for _ in 0..12 {
            fill(&t0(&manager), *random.pick(&[0, 1, 7, 40]));
            disk.record_moments();
            let mut found = failures(update(&disk, None));
            let moments = disk.take_moments();
            if !moments.is_empty() && !random.once_in(3) {
                let moment = random.pick(&moments);
                disk = if random.once_in(2) {
                    moment.after_kill()
                } else {
                    moment.after_power_cut(random.u64())
                };
                manager = open(&disk, "/data", RING);
                // An update that has finished has also reported its gap.
                let has_finished = disk.stat(Path::new("/history/klog.incomplete")).is_err()
                    && kept(&disk).last() == Some(&(t0(&manager).end_offset().0 - 1));
                found.retain(|_| has_finished);
                found.extend(failures(update(&disk, None)));
            }
            for (status, text) in found {
                assert_eq!(status, Some(ErrorKind::OffsetOutOfRange), "{text}");
                let range = text
                    .split("offsets ")
                    .nth(1)
                    .unwrap()
                    .split(',')
                    .next()
                    .unwrap();
                let (first, last) = range.split_once("..").unwrap();
                reported.extend(first.parse::<i64>().unwrap()..=last.parse().unwrap());
            }
            let mut known = BTreeSet::from_iter(kept(&disk));
            let end = t0(&manager).end_offset().0;
            assert!(
                known.last() < Some(&end),
                "the history is ahead of its source"
            );
            known.extend(&reported);
            assert!((0..end).all(|offset| known.contains(&offset)), "{known:?}");
        }
    }
}
