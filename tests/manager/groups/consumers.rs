//! Consumers that do not own the directory.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use klog::Task;
use klog::unstable::io::Volume;
use klog::{
    CleanOptions, Cursor, CursorOptions, ErrorKind, EventKind, EventOptions, EventStream,
    FileSystem, Manager, ManagerOptions, MissingDir, Offset, OffsetReset, Pass, RealFs, SimFs,
    WriteDurability,
};

use super::{commit, offsets_partition, position, rows};
use crate::support::engine::{Home, NOW, append, fill, log, offsets, rec, t0};
use crate::support::tree;

const FILE: &str = "klog.g.group";

fn consumer(home: &Home) -> Manager {
    Manager::open_consumer(home.options()).unwrap()
}

fn resume(manager: &Manager, group: &str) -> klog::Result<Cursor> {
    manager.resume(
        &t0(manager),
        group,
        OffsetReset::Earliest,
        CursorOptions::default(),
    )
}

fn commit_g(manager: &Manager, offset: i64) {
    commit(manager, &t0(manager), "g", offset).unwrap();
}

/// A running owner with ten records in `t-0`.
fn owner(home: &Home) -> Manager {
    let manager = home.open();
    fill(&t0(&manager), 10);
    manager
}

/// As [`owner`], after a restart. The writer that creates a log stores no history.
fn owner_with_history(home: &Home) -> Manager {
    let first = home.open();
    fill(&t0(&first), 1);
    first.close().unwrap();
    let manager = home.open();
    fill(&t0(&manager), 9);
    manager
}

/// The position of group `g` in `__consumer_offsets`.
fn logged(home: &Home) -> Option<i64> {
    let copy = home.copied();
    copy.remove(FILE);
    position(&copy.follow(), "g").unwrap()
}

fn repairs(manager: &Manager) -> Vec<String> {
    let stream = EventStream::open(manager, EventOptions::default()).unwrap();
    let events = stream.poll(1000, Some(Duration::ZERO)).unwrap_or_default();
    let repairs = events
        .iter()
        .filter(|event| event.kind == EventKind::Repaired);
    repairs.map(|event| event.text.clone()).collect()
}

fn on_disk(home: &Home, disk: &SimFs) -> ManagerOptions {
    ManagerOptions {
        dirs: vec!["/d".into()],
        missing_dir: MissingDir::Create,
        fs: Arc::new(disk.clone()),
        ..home.options()
    }
}

#[test]
fn a_consumer_writes_only_its_group_file_with_or_without_the_owner() {
    let home = Home::new();
    owner(&home).close().unwrap();
    let (before, first) = (tree::content(&home.dir), consumer(&home));
    assert_eq!(position(&first, "g"), Ok(None));
    let t = t0(&first);
    assert_eq!(
        t.append_one(None, None).unwrap_err().kind(),
        ErrorKind::ReadOnly
    );
    for offset in [-1, 11] {
        assert_eq!(
            commit(&first, &t, "g", offset),
            Err(ErrorKind::OffsetOutOfRange)
        );
    }
    assert_eq!(
        commit(&first, &t, &"G".repeat(81), 1),
        Err(ErrorKind::InvalidArgument)
    );
    resume(&home.follow(), "g").unwrap();
    assert_eq!(tree::content(&home.dir), before);
    commit_g(&first, 3);
    assert_eq!(
        tree::differences(&before, &tree::content(&home.dir)).len(),
        1
    );

    let (owner, reader, second) = (home.open(), home.follow(), consumer(&home));
    assert_eq!(owner.report(), []);
    fill(&t0(&owner), 5);
    first.refresh().unwrap();
    reader.refresh().unwrap();
    commit_g(&first, 12);
    for manager in [&owner, &reader, &first] {
        assert_eq!(rows(manager), ["g t-0 12 3"]);
        assert_eq!(manager.group_offsets(Some("g")).unwrap().len(), 1);
    }
    first.close().unwrap();
    assert_eq!(resume(&second, "g").unwrap().position().0, 12);
}

#[test]
fn a_group_has_one_consumer_in_a_partition() {
    let home = Home::new();
    let owner = owner(&home);
    log(&owner, "t-1");
    let (first, second, t) = (consumer(&home), consumer(&home), t0(&owner));
    commit_g(&owner, 2);
    assert_eq!(resume(&first, "g").unwrap().position().0, 2);
    let error = resume(&second, "g").map(drop).unwrap_err();
    assert!(
        error
            .message()
            .contains("group g already has a consumer of t-0"),
        "{error}"
    );
    for other in [&second, &owner] {
        assert_eq!(commit(other, &t0(other), "g", 9), Err(ErrorKind::Busy));
    }
    assert_eq!(
        owner.delete_offset(&t, "g").unwrap_err().kind(),
        ErrorKind::Busy
    );
    commit(&second, &log(&second, "t-1"), "g", 0).unwrap();
    commit(&second, &t0(&second), "G", 1).unwrap();
    commit_g(&first, 7);
    assert_eq!(rows(&owner), ["G t-0 1 9", "g t-0 7 3", "g t-1 0 0"]);

    drop(first);
    commit_g(&owner, 4);
    assert!(!home.has(FILE));
    assert_eq!(resume(&second, "g").unwrap().position().0, 4);
}

#[test]
fn checkpoints_and_the_close_copy_the_offsets_into_the_offsets_topic() {
    let home = Home::new();
    let (first, consumer) = (owner(&home), consumer(&home));
    commit_g(&consumer, 3);
    first.close().unwrap();
    assert_eq!(tree::partitions(&home.dir), ["t-0"]);
    let owner = home.open();
    owner.run(Task::Checkpoint).unwrap();
    owner.checkpoint().unwrap();
    assert_eq!(logged(&home), Some(3));
    assert_eq!(owner.log(&offsets_partition()).unwrap().end_offset().0, 1);

    consumer.delete_offset(&t0(&consumer), "g").unwrap();
    assert_eq!((position(&owner, "g"), rows(&owner).len()), (Ok(None), 0));
    owner.checkpoint().unwrap();
    assert_eq!(logged(&home), None);
    commit_g(&consumer, 8);
    owner.close().unwrap();
    assert_eq!(logged(&home), Some(8));
}

#[test]
fn retention_compaction_and_a_refusing_limit_wait_for_the_consumer() {
    let held = |key, value| {
        Home::new()
            .set("klog.retention.groups", "g")
            .set(key, value)
    };
    for (home, kept) in [
        (held("retention.ms", "10"), 3),
        (held("cleanup.policy", "compact"), 2),
    ] {
        let owner = home.open();
        let t = t0(&owner);
        for _ in 0..5 {
            append(&t, &[rec(NOW, "k", "v")]);
            t.roll().unwrap();
        }
        home.clock.advance(1000);
        commit_g(&consumer(&home), 3);
        owner.retain_all(Pass::Apply).unwrap();
        if t.config().cleanup_policy.compact {
            owner.clean(&t, &CleanOptions::default()).unwrap();
        }
        assert_eq!(
            offsets(&t, t.start_offset().0),
            (kept..5).collect::<Vec<_>>()
        );
    }

    let home = held("klog.on.full", "refuse").set_broker("klog.dir.max.bytes", 1 << 20);
    let owner = home.open();
    let put = || t0(&owner).append_one(None, Some(&[0; 10_000]));
    while put().is_ok() {}
    assert_eq!(put().unwrap_err().kind(), ErrorKind::LogFull);
    commit_g(&consumer(&home), 20);
    put().unwrap();
    while put().is_ok() {}
    assert!((1..=20).contains(&t0(&owner).start_offset().0));
}

#[test]
fn a_commit_of_truncated_records_skips_none_of_their_replacements() {
    // The consumer commits before the truncation, without knowing of it, or after a refresh.
    for moment in 0..3 {
        let home = Home::new();
        let (owner, consumer) = (owner(&home), consumer(&home));
        let mut cursor = resume(&consumer, "g").unwrap();
        while !cursor.next_records(100).unwrap().is_empty() {}
        if moment == 0 {
            commit_g(&consumer, 10);
        }
        owner.truncate_to(&t0(&owner), Offset(4)).unwrap();
        fill(&t0(&owner), 8);
        if moment == 2 {
            consumer.refresh().unwrap();
        }
        for _ in 0..moment {
            commit_g(&consumer, 10);
        }
        assert_eq!(rows(&owner), ["g t-0 4 8"], "{moment}");
        assert_eq!(repairs(&owner).len(), usize::from(moment == 1));

        consumer.refresh().unwrap();
        assert!(
            cursor
                .next_records(1)
                .map(drop)
                .unwrap_err()
                .is_log_truncation()
        );
        commit_g(&consumer, 9);
        assert_eq!(position(&owner, "g"), Ok(Some(9)));

        // Without a running consumer the owner stores the correction.
        consumer.close().unwrap();
        owner.truncate_to(&t0(&owner), Offset(6)).unwrap();
        owner.abandon();
        assert!(String::from_utf8_lossy(&home.read(FILE)).contains("offset=6\n"));
    }
}

#[test]
fn a_commit_skips_no_replacements_although_the_history_of_the_truncation_is_corrupt() {
    for (copied, expected) in [(None, 0), (Some(2), 2), (Some(7), 4)] {
        let home = Home::new();
        let (owner, first) = (owner(&home), consumer(&home));
        if let Some(offset) = copied {
            commit_g(&first, offset);
            owner.checkpoint().unwrap();
        }
        commit_g(&first, 10);
        owner.truncate_to(&t0(&owner), Offset(4)).unwrap();
        fill(&t0(&owner), 8);
        owner.abandon();
        first.close().unwrap();
        home.flip("klog.writers", 90);

        let (owner, second) = (home.open(), consumer(&home));
        assert_eq!(position(&owner, "g"), Ok(Some(expected)));
        assert_eq!(resume(&second, "g").unwrap().position().0, expected);
        let mut reports = repairs(&owner);
        reports.retain(|text| text.contains(&format!("from 10 to {expected}: klog.writers")));
        assert_eq!(reports.len(), 1);

        // A commit after the corruption counts in full.
        commit_g(&second, 11);
        assert_eq!(position(&owner, "g"), Ok(Some(11)));
    }
}

#[test]
fn a_corrupt_history_does_not_lower_a_position_below_the_log_start() {
    let home = Home::new();
    let (owner, first) = (owner_with_history(&home), consumer(&home));
    commit_g(&first, 2);
    owner.checkpoint().unwrap();
    commit_g(&first, 8);
    owner.delete_records(&t0(&owner), Offset(5)).unwrap();
    owner.abandon();
    first.close().unwrap();
    home.flip("klog.writers", 90);

    let second = consumer(&home);
    let cursor = second.resume(
        &t0(&second),
        "g",
        OffsetReset::Latest,
        CursorOptions::default(),
    );
    assert_eq!(cursor.unwrap().position().0, 5);
}

#[test]
fn a_checkpoint_lets_the_commits_of_a_running_consumer_count_after_a_corrupt_history() {
    let home = Home::new();
    let (first_owner, consumer) = (owner_with_history(&home), consumer(&home));
    commit_g(&consumer, 3);
    first_owner.abandon();
    // A disk changes the content, and nothing else that the consumer could notice.
    let path = home.path("klog.writers");
    let modified = std::fs::metadata(&path).unwrap().modified().unwrap();
    home.flip("klog.writers", 90);
    let file = std::fs::File::options().write(true).open(&path).unwrap();
    file.set_modified(modified).unwrap();

    let owner = home.open();
    assert_eq!(position(&owner, "g"), Ok(Some(0)));
    owner.checkpoint().unwrap();
    consumer.refresh().unwrap();
    commit_g(&consumer, 9);
    assert_eq!(position(&owner, "g"), Ok(Some(9)));
}

#[test]
fn a_consumer_follows_a_move_and_not_a_new_log_of_the_same_name() {
    let (home, other) = (Home::new(), Home::new());
    let options = || ManagerOptions {
        dirs: vec![home.dir.clone(), other.dir.clone()],
        ..home.options()
    };
    owner(&home).close().unwrap();
    let owner = Manager::open(options()).unwrap();
    let consumer = Manager::open_consumer(options()).unwrap();
    let (t, followed) = (t0(&owner), t0(&consumer));
    commit_g(&consumer, 3);
    owner.move_log(&t, &other.dir, || Ok(())).unwrap();
    assert_eq!(position(&owner, "g"), Ok(Some(3)));
    commit_g(&consumer, 5);
    assert_eq!(position(&owner, "g"), Ok(Some(5)));
    assert_eq!(commit(&owner, &t, "g", 1), Err(ErrorKind::Busy));

    owner.delete_log(t.partition()).unwrap();
    fill(&t0(&owner), 10);
    assert_eq!(
        commit(&consumer, &followed, "g", 6),
        Err(ErrorKind::UnknownTopicOrPartition)
    );
    assert_eq!(position(&owner, "g"), Ok(None));
    consumer.refresh().unwrap();
    assert_eq!(resume(&consumer, "g").unwrap().position().0, 0);
}

#[test]
fn a_backup_has_the_offset_of_whoever_committed_last() {
    let (home, backup) = (Home::new(), Home::new());
    let (owner, consumer) = (owner(&home), consumer(&home));
    let copied = || {
        let fs: Arc<dyn FileSystem> = Arc::new(RealFs);
        crate::support::copying::copy(&fs, &home.dir, &backup.dir, &[], &home.config()).unwrap();
        position(&backup.follow(), "g").unwrap()
    };
    for offset in [3, 8] {
        commit_g(&consumer, offset);
        assert_eq!(copied(), Some(offset));
    }
    drop(consumer);
    commit_g(&owner, 5);
    assert_eq!(copied(), Some(5));
}

#[test]
fn a_corrupt_file_falls_back_to_an_earlier_commit() {
    let home = Home::new();
    let (owner, consumer) = (owner(&home), consumer(&home));
    commit_g(&owner, 1);
    commit_g(&consumer, 2);
    commit_g(&consumer, 3);
    for (at, left) in [(600, 2), (100, 1)] {
        home.flip(FILE, at);
        assert_eq!(position(&owner, "g"), Ok(Some(left)));
    }
    assert!(repairs(&owner)[0].contains("klog.g.group has a corrupt commit"));
    commit_g(&consumer, 4);
    let reader = home.follow();
    assert_eq!(
        (position(&reader, "g"), repairs(&reader)),
        (Ok(Some(4)), vec![])
    );
}

#[test]
fn the_first_commit_on_a_full_disk_takes_its_space_from_the_reserve() {
    let (home, disk, dir) = (Home::new(), SimFs::new(), Path::new("/d"));
    disk.set_volume(Volume {
        bytes: 1 << 20,
        block_bytes: 1024,
    });
    let owner = Manager::open(on_disk(&home, &disk)).unwrap();
    fill(&t0(&owner), 10);
    let reserve = || disk.stat(&dir.join("klog.reserve")).unwrap().len;
    let whole = reserve();
    disk.set_capacity_below(dir, disk.bytes_used_below(dir));
    let consumer = Manager::open_consumer(on_disk(&home, &disk)).unwrap();
    commit_g(&consumer, 1);
    let refusal = (0..100).find_map(|n| commit(&consumer, &t0(&consumer), &n.to_string(), 1).err());
    assert_eq!((refusal, reserve()), (Some(ErrorKind::NoSpace), whole / 2));
    (2..=10).for_each(|offset| commit_g(&consumer, offset));
    assert_eq!(position(&owner, "g"), Ok(Some(10)));

    disk.set_capacity_below(dir, u64::MAX);
    fill(&t0(&owner), 1);
    assert_eq!(reserve(), whole);
}

#[test]
fn a_power_cut_keeps_a_commit_that_was_synced_or_that_retention_has_used() {
    let home = Home::new()
        .set("klog.retention.groups", "g")
        .set("retention.ms", 10);
    let disk = SimFs::new();
    let owner = Manager::open(on_disk(&home, &disk)).unwrap();
    fill(&t0(&owner), 5);
    t0(&owner).roll().unwrap();
    t0(&owner).flush().unwrap();
    fill(&t0(&owner), 5);
    let consumer = Manager::open_consumer(on_disk(&home, &disk)).unwrap();
    commit_g(&consumer, 5);
    consumer
        .commit_offset(&t0(&consumer), "h", Offset(10), WriteDurability::Synced)
        .unwrap();
    home.clock.advance(1000);
    assert_eq!(
        owner.retain(&t0(&owner), Pass::Apply).unwrap().log_start.0,
        5
    );
    for seed in 0..30 {
        let owner = Manager::open(on_disk(&home, &disk.after_power_cut(seed))).unwrap();
        let end = t0(&owner).end_offset().0;
        fill(&t0(&owner), 9);
        assert_eq!(
            [position(&owner, "g"), position(&owner, "h")],
            [Ok(Some(5)), Ok(Some(end))],
            "{seed}"
        );
    }
}

#[test]
fn an_atomic_write_commits_for_a_group_only_after_its_consumer_has_closed() {
    let home = Home::new();
    let (owner, consumer) = (owner(&home), consumer(&home));
    let write = || {
        let mut batch = klog::WriteBatch::new();
        batch.commit_offset(&t0(&owner), "g", Offset(7));
        (
            owner.write(&mut batch).map_err(|e| e.kind()),
            position(&owner, "g"),
        )
    };
    commit_g(&consumer, 3);
    assert_eq!(write(), (Err(ErrorKind::Busy), Ok(Some(3))));
    drop(consumer);
    assert_eq!(write(), (Ok(()), Ok(Some(7))));
}

#[test]
fn only_a_consumers_cursor_looks_for_new_records() {
    let home = Home::new();
    let owner = owner(&home);
    for (manager, expected) in [(consumer(&home), 1), (home.follow(), 0)] {
        let mut cursor = resume(&manager, "g").unwrap();
        assert_eq!(cursor.next_records(99).unwrap().len(), 10);
        fill(&t0(&owner), 1);
        assert_eq!(cursor.next_records(99).unwrap().len(), expected);
    }
}

#[test]
fn a_consumer_that_has_stopped_reading_sees_its_lag_grow() {
    let home = Home::new();
    let owner = owner(&home);
    let consumer = consumer(&home);
    commit_g(&consumer, 10);
    fill(&t0(&owner), 7);
    let appended = t0(&owner).end_offset().0 - 10;
    assert!(appended > 0);
    assert_eq!(
        consumer.group_offsets(Some("g")).unwrap()[0].lag(),
        Some(appended)
    );
}
