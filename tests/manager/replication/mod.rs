//! What docs/using/replication.md promises to a leader and a follower.

mod model;
mod replica;

use std::sync::Arc;
use std::time::Duration;

use klog::unstable::format::builder::BatchOptions;
use klog::{
    AppendOptions, ConfigSet, CreateOptions, CursorOptions, ErrorKind, HighWatermarks, Isolation,
    LeaderEpoch, LeaderEpochRule, Log, Manager, ManagerOptions, MissingDir, Offset, Origin,
    Patience, ReadOptions, SimFs, TopicPartition, view_waiting,
};

use crate::support::engine::{
    NOW, append, append_in_epoch, batch, epochs, five, offsets, read, t0,
};
use crate::support::random::Random;

fn open_with(fs: &SimFs, high_watermarks: HighWatermarks) -> Manager {
    open_at(fs, "/data", high_watermarks)
}

fn open_at(fs: &SimFs, dir: &str, high_watermarks: HighWatermarks) -> Manager {
    let config = ConfigSet::broker();
    Manager::open(ManagerOptions {
        missing_dir: MissingDir::Create,
        fs: Arc::new(fs.clone()),
        recovery_threads: Some(1),
        high_watermarks,
        ..ManagerOptions::new(vec![dir.into()], Arc::new(config.resolve().unwrap()))
    })
    .unwrap()
}

fn open(fs: &SimFs) -> Manager {
    open_with(fs, HighWatermarks::FollowEnd)
}

fn manual_log(manager: &Manager) -> Arc<Log> {
    let options = CreateOptions {
        is_watermark_manual: true,
        ..CreateOptions::default()
    };
    manager
        .get_or_create_log(&TopicPartition::new("t", 0), &options)
        .unwrap()
}

fn at(base: i64, epoch: i32) -> BatchOptions {
    BatchOptions {
        base_offset: Offset(base),
        leader_epoch: LeaderEpoch(epoch),
        ..BatchOptions::default()
    }
}

fn as_origin(origin: Origin, epoch: Option<i32>) -> AppendOptions {
    AppendOptions {
        origin,
        leader_epoch: epoch.map(LeaderEpoch),
        ..AppendOptions::default()
    }
}

/// Appends batches of five records.
fn fill(log: &Log, batches: usize) {
    for _ in 0..batches {
        append(log, &five(NOW));
    }
}

fn syncs_of(fs: &SimFs, call: impl FnOnce()) -> u64 {
    let total = || fs.counts().syncs + fs.counts().dir_syncs;
    let before = total();
    call();
    total() - before
}

#[test]
fn a_deletion_and_a_truncation_write_only_the_checkpoints_that_they_need() {
    let fs = SimFs::new();
    let manager = open(&fs);
    let log = manual_log(&manager);
    fill(&log, 10);
    log.flush().unwrap();
    log.set_high_watermark(Offset(30)).unwrap();
    let replace_from = |offset| {
        syncs_of(&fs, || {
            manager.truncate_exactly(&log, Offset(offset)).unwrap();
            append(&log, &five(NOW));
            log.flush().unwrap();
        })
    };
    let delete = || _ = manager.delete_records(&log, Offset(7)).unwrap();
    assert_eq!(syncs_of(&fs, delete), 2);
    // The first removal also makes the state of the manifest durable.
    assert_eq!(replace_from(45), 7);
    // Each checkpoint that covers the removed records must be lowered.
    manager.checkpoint().unwrap();
    assert_eq!(replace_from(40), 8);
    assert_eq!(replace_from(25), 10);
}

#[test]
fn an_exact_truncation_inside_a_batch_changes_no_file_and_no_committed_offset() {
    let fs = SimFs::new();
    let manager = open(&fs);
    let log = t0(&manager);
    fill(&log, 3);
    manager
        .commit_offset(&log, "g", Offset(15), klog::WriteDurability::Synced)
        .unwrap();
    manager.delete_records(&log, Offset(2)).unwrap();
    manager.checkpoint().unwrap();
    let changes = fs.counts().changes;
    for (target, first) in [(14, 10), (6, 5), (3, 2)] {
        let error = manager.truncate_exactly(&log, Offset(target)).unwrap_err();
        assert_eq!(
            (error.kind(), error.offset()),
            (ErrorKind::OffsetOutOfRange, Some(first))
        );
    }
    assert_eq!(fs.counts().changes, changes);
    assert_eq!(
        manager.committed_offset(&log, "g").unwrap(),
        Some(Offset(15))
    );
    assert!(!manager.truncate_exactly(&log, Offset(99)).unwrap());
    assert!(manager.truncate_exactly(&log, Offset(5)).unwrap());
    assert_eq!(offsets(&log, 2), [2, 3, 4]);
    // The earlier records of this batch are deleted already.
    assert!(manager.truncate_exactly(&log, Offset(2)).unwrap());
}

#[test]
fn a_raft_leader_is_fenced_and_defaults_to_the_latest_epoch() {
    let manager = open(&SimFs::new());
    let log = t0(&manager);
    append_in_epoch(&log, &five(NOW), 5);
    let append = |epoch, options: &AppendOptions| {
        log.append_batches(&batch(&five(NOW), &at(log.end_offset().0, epoch)), options)
    };
    let (old, unstated) = (
        as_origin(Origin::RaftLeader, Some(2)),
        as_origin(Origin::RaftLeader, None),
    );
    assert_eq!(
        append(2, &old).unwrap_err().kind(),
        ErrorKind::FencedLeaderEpoch
    );
    for epoch in [2, 6] {
        let error = append(epoch, &unstated).unwrap_err();
        assert!(
            error.to_string().contains("that of the leader is 5"),
            "{error}"
        );
    }
    append(5, &unstated).unwrap();
    assert_eq!(epochs(&log), [(5, 0)]);
    let epoch_rule = LeaderEpochRule::TakeAny;
    append(2, &AppendOptions { epoch_rule, ..old }).unwrap();
    assert_eq!(epochs(&log), [(2, 10)]);
}

#[test]
fn a_read_at_the_earliest_offset_is_never_overtaken_by_a_deletion() {
    let manager = open(&SimFs::new());
    let log = t0(&manager);
    fill(&log, 100);
    std::thread::scope(|scope| {
        let deleting = scope.spawn(|| {
            for start in 1..498 {
                manager.delete_records(&log, Offset(start)).unwrap();
            }
        });
        while !deleting.is_finished() {
            let (found, _) = read(&log, Offset::EARLIEST.0, 1).unwrap();
            assert_eq!(found.first_offset.0, found.log_start_offset.0 / 5 * 5);
        }
    });
    assert_eq!(log.aborted_txns(Offset::EARLIEST, Offset(500)).unwrap(), []);

    manager
        .truncate_fully(&log, Offset(900), Some(Offset(800)))
        .unwrap();
    std::thread::scope(|scope| {
        scope.spawn(|| append(&log, &five(NOW)));
        let view = view_waiting(
            &log,
            Offset::EARLIEST,
            &ReadOptions::default(),
            1,
            &Patience::ENDLESS,
        );
        assert_eq!(view.unwrap().first_offset(), Offset(900));
    });
}

#[test]
fn a_high_watermark_inside_a_batch_makes_no_reader_skip_a_record() {
    let mut random = Random::from_env("watermarks");
    for isolation in [Isolation::HighWatermark, Isolation::TxnCommitted] {
        let manager = open(&SimFs::new());
        let log = manual_log(&manager);
        for _ in 0..10 {
            fill(&log, 4);
            log.roll().unwrap();
        }
        let mut cursor = log.cursor(
            Offset(0),
            CursorOptions {
                isolation,
                ..CursorOptions::default()
            },
        );
        let options = ReadOptions {
            isolation,
            ..ReadOptions::default()
        };
        let (mut seen, mut raw, mut watermark) = (Vec::new(), Offset(0), 0);
        while watermark < 200 {
            watermark = log
                .set_high_watermark(Offset(watermark + random.between(1, 9)))
                .unwrap()
                .0;
            while let records = cursor.next_records(1 + random.below(7)).unwrap()
                && !records.is_empty()
            {
                seen.extend(records.iter().map(|record| record.offset.0));
            }
            assert_eq!(seen, (0..watermark).collect::<Vec<_>>());
            for _ in 0..3 {
                raw = log.view(raw, &options).unwrap().next_offset();
            }
            assert_eq!(raw.0, watermark / 5 * 5);
            let waited = view_waiting(
                &log,
                raw,
                &options,
                0,
                &Patience::of(Duration::from_millis(1)),
            );
            assert_eq!(waited.err().map(|e| e.kind()), Some(ErrorKind::TimedOut));
        }
    }
}

/// A closed replica of a compacted log. Its second batch has the keys of the first, and is not committed. Nor is the third.
fn stopped_replica() -> SimFs {
    let fs = SimFs::new();
    let manager = open(&fs);
    let log = manual_log(&manager);
    let mut config = ConfigSet::topic();
    config.set("cleanup.policy", "compact").unwrap();
    manager
        .alter_topic_config("t", &config.topic_overrides().unwrap(), &[])
        .unwrap();
    fill(&log, 3);
    log.roll().unwrap();
    log.set_high_watermark(Offset(5)).unwrap();
    manager.close().unwrap();
    fs
}

#[test]
fn a_replica_keeps_its_watermark_until_it_is_released() {
    let fs = stopped_replica();
    let properties = klog::unstable::io::read_file(&fs, "/data/t-0/klog.properties".as_ref())
        .unwrap()
        .unwrap();
    assert!(
        String::from_utf8(properties)
            .unwrap()
            .contains("\nhigh.watermark=manual\n")
    );
    let manager = open(&fs);
    let log = &manager.logs()[0];
    manager.clean_turn(None).unwrap();
    manager.clean(log, &klog::CleanOptions::default()).unwrap();
    assert_eq!(
        (offsets(log, 0).len(), log.high_watermark()),
        (15, Offset(5))
    );
    // An open without the flag commits nothing, whatever it appends.
    fill(&t0(&manager), 1);
    assert_eq!(t0(&manager).high_watermark(), Offset(5));
    manager.truncate_exactly(log, Offset(15)).unwrap();
    manager.close().unwrap();
    let manager = open(&fs);
    assert_eq!(t0(&manager).high_watermark(), Offset(5));
    manager.release_high_watermark(&t0(&manager)).unwrap();
    assert_eq!(t0(&manager).high_watermark(), Offset(15));

    // It is an ordinary log now, whose checkpoint lags after a crash.
    let fs = fs.after_kill();
    let manager = open(&fs);
    assert!(manager.clean_turn(None).unwrap());
    assert_eq!(offsets(&manager.logs()[0], 0)[0], 10);

    manual_log(&manager);
    assert_eq!(open(&fs.after_kill()).logs()[0].high_watermark(), Offset(5));
}

#[test]
fn the_truncation_of_an_unopened_replica_commits_nothing() {
    for (end, watermark) in [(10, 5), (0, 0)] {
        let fs = stopped_replica();
        let manager = open(&fs);
        manager
            .truncate_exactly(&manager.logs()[0], Offset(end))
            .unwrap();
        manager.close().unwrap();
        assert_eq!(manual_log(&open(&fs)).high_watermark(), Offset(watermark));
    }
}

#[test]
fn the_backup_of_a_replica_commits_nothing() {
    let fs = stopped_replica();
    let backup = klog::Job::backup(
        Arc::new(fs.clone()),
        std::path::Path::new("/data"),
        std::path::Path::new("/copy"),
    );
    backup.unwrap().wait(klog::Deadline::NEVER).unwrap();
    let copy = open_at(&fs, "/copy", HighWatermarks::FromCheckpoint);
    assert_eq!(
        (t0(&copy).high_watermark(), t0(&copy).end_offset()),
        (Offset(5), Offset(15))
    );
}

#[test]
fn a_replica_stays_one_when_its_properties_are_stated_again() {
    for is_corrupt in [false, true] {
        let (fs, path) = (
            stopped_replica(),
            std::path::Path::new("/data/t-0/klog.properties"),
        );
        if is_corrupt {
            let content = klog::unstable::io::read_file(&fs, path).unwrap().unwrap();
            klog::unstable::io::replace_file(&fs, path, &content[1..]).unwrap();
        } else {
            klog::FileSystem::remove_file(&fs, path).unwrap();
        }
        let manager = open(&fs);
        if !is_corrupt {
            manual_log(&manager);
        }
        let mut config = ConfigSet::topic();
        config.set("cleanup.policy", "compact").unwrap();
        manager
            .set_topic_config("t", &config.topic_overrides().unwrap())
            .unwrap();
        manager.close().unwrap();
        assert_eq!(open(&fs).logs()[0].high_watermark(), Offset(5));
    }
}
