//! The committed offsets of consumer groups.

mod consumers;
mod model;
mod replaced;
mod retention;

use std::fs;
use std::sync::Arc;

use klog::{
    CursorOptions, ErrorKind, Log, Manager, ManagerOptions, Offset, OffsetReset, SimFs,
    TopicPartition, WriteDurability,
};

use crate::support::engine::{Home, fill, log, t0};
use crate::support::fixture;

const OFFSETS_SEGMENT: &str = "__consumer_offsets-0/00000000000000000000.log";

fn offsets_partition() -> TopicPartition {
    TopicPartition::new("__consumer_offsets", 0)
}

fn commit(manager: &Manager, log: &Log, group: &str, offset: i64) -> Result<(), ErrorKind> {
    manager
        .commit_offset(log, group, Offset(offset), WriteDurability::PageCache)
        .map_err(|e| e.kind())
}

fn position(manager: &Manager, group: &str) -> Result<Option<i64>, ErrorKind> {
    let found = manager
        .committed_offset(&t0(manager), group)
        .map_err(|e| e.kind())?;
    Ok(found.map(|offset| offset.0))
}

fn rows(manager: &Manager) -> Vec<String> {
    let all = manager.group_offsets(None).unwrap();
    all.iter()
        .map(|row| {
            format!(
                "{} {} {} {}",
                row.group,
                row.partition,
                row.offset,
                row.lag().unwrap()
            )
        })
        .collect()
}

#[test]
fn offsets_are_committed_listed_and_deleted_across_restarts() {
    let home = Home::new();
    let manager = home.open();
    let (t, u) = (t0(&manager), log(&manager, "u-3"));
    fill(&t, 5);
    manager.delete_offset(&t, "a").unwrap();
    assert_eq!(position(&manager, "a"), Ok(None));
    assert_eq!(
        commit(&manager, &t, "a", 6),
        Err(ErrorKind::OffsetOutOfRange)
    );
    assert_eq!(
        commit(&manager, &t, "a", -1),
        Err(ErrorKind::OffsetOutOfRange)
    );
    for name in [String::new(), "n".repeat(32768)] {
        assert_eq!(
            commit(&manager, &t, &name, 0),
            Err(ErrorKind::InvalidArgument)
        );
    }
    assert_eq!(
        commit(&Home::new().open(), &t, "a", 0),
        Err(ErrorKind::InvalidArgument)
    );
    assert_eq!(manager.logs().len(), 2, "only a commit creates the topic");
    let reader = home.follow();
    for (log, group, offset) in [
        (&t, "b", 5),
        (&t, "a", 4),
        (&t, "a", 2),
        (&u, "a", 0),
        (&t, "c", 1),
    ] {
        commit(&manager, log, group, offset).unwrap();
        reader.refresh().unwrap();
        assert_eq!(rows(&reader), rows(&manager));
    }
    assert_eq!(
        commit(&reader, &t0(&reader), "a", 0),
        Err(ErrorKind::ReadOnly)
    );
    manager.delete_offset(&t, "c").unwrap();
    manager.close().unwrap();
    let manager = home.open();
    assert_eq!(rows(&manager), ["a t-0 2 3", "a u-3 0 0", "b t-0 5 0"]);
    manager.delete_log(&offsets_partition()).unwrap();
    commit(&manager, &t0(&manager), "d", 1).unwrap();
    assert_eq!(rows(&manager), ["d t-0 1 4"]);
}

#[test]
fn the_reset_policy_applies_without_a_readable_position() {
    let home = Home::new();
    let manager = home.open();
    let t = t0(&manager);
    fill(&t, 9);
    commit(&manager, &t, "expired", 2).unwrap();
    commit(&manager, &t, "current", 5).unwrap();
    manager.delete_records(&t, Offset(3)).unwrap();
    let starts = |group| {
        [
            OffsetReset::Earliest,
            OffsetReset::Latest,
            OffsetReset::Error,
        ]
        .map(|reset| {
            let cursor = manager.resume(&t, group, reset, CursorOptions::default());
            cursor
                .map(|cursor| cursor.position().0)
                .map_err(|e| e.kind())
        })
    };
    assert_eq!(starts("current"), [Ok(5); 3]);
    for group in ["expired", "new"] {
        assert_eq!(
            starts(group),
            [Ok(3), Ok(9), Err(ErrorKind::OffsetOutOfRange)]
        );
    }
}

#[test]
fn a_re_created_topic_has_no_positions() {
    let home = Home::new();
    let manager = home.open();
    commit(&manager, &t0(&manager), "g", 0).unwrap();
    manager.delete_log(t0(&manager).partition()).unwrap();
    assert!(rows(&manager).is_empty());
    commit(&manager, &t0(&manager), "g", 0).unwrap();
    manager.close().unwrap();
    fs::remove_dir_all(home.dir.join("t-0")).unwrap();
    assert_eq!(position(&home.open(), "g"), Ok(None));
}

#[test]
fn a_power_cut_keeps_a_synced_commit_and_a_rewind_that_a_truncation_relied_on() {
    let (home, fs) = (Home::new(), SimFs::new());
    let open = |fs: SimFs| {
        let options = ManagerOptions {
            fs: Arc::new(fs),
            missing_dir: klog::MissingDir::Create,
            ..home.options()
        };
        Manager::open(options).unwrap()
    };
    let expect = |offset| {
        for seed in 0..16 {
            assert_eq!(
                position(&open(fs.after_power_cut(seed)), "g"),
                Ok(Some(offset))
            );
        }
    };
    let manager = open(fs.clone());
    let t = t0(&manager);
    fill(&t, 10);
    manager
        .commit_offset(&t, "g", Offset(10), WriteDurability::Synced)
        .unwrap();
    expect(10);
    commit(&manager, &t, "g", 2).unwrap();
    manager.truncate_to(&t, Offset(5)).unwrap();
    fill(&t, 10);
    t.flush().unwrap();
    expect(2);
}

#[test]
fn the_offsets_log_stays_small_without_a_cleaner_or_a_tick() {
    let home = Home::new()
        .set_broker("log.cleaner.enable", false)
        .set_broker("log.cleaner.min.compaction.lag.ms", 3_600_000);
    let manager = Manager::open(ManagerOptions {
        high_watermarks: klog::HighWatermarks::FromCheckpoint,
        ..home.options()
    })
    .unwrap();
    let (t, long) = (t0(&manager), "g".repeat(30_000));
    let size = || -> u64 {
        let files = fs::read_dir(home.dir.join("__consumer_offsets-0")).unwrap();
        files
            .map(|file| file.unwrap().metadata().unwrap().len())
            .sum()
    };
    fill(&t, 9);
    commit(&manager, &t, "idle", 3).unwrap();
    for n in 0..700 {
        commit(&manager, &t, &long, n % 10).unwrap();
        assert!(size() < 9 << 20);
    }
    manager.close().unwrap();
    assert!(size() < 40_000, "{}", size());
    let manager = home.open();
    assert_eq!(
        (position(&manager, "idle"), position(&manager, &long)),
        (Ok(Some(3)), Ok(Some(9)))
    );
}

#[test]
fn corruption_is_reported_for_the_positions_that_it_may_hide() {
    let home = Home::new();
    let manager = home.open();
    let t = t0(&manager);
    fill(&t, 3);
    commit(&manager, &t, "early", 1).unwrap();
    for _ in 0..100 {
        commit(&manager, &t, "late", 2).unwrap();
    }
    manager.close().unwrap();
    let mut bytes = fs::read(home.dir.join(OFFSETS_SEGMENT)).unwrap();
    bytes[200] ^= 1;
    fs::write(home.dir.join(OFFSETS_SEGMENT), bytes).unwrap();
    let manager = home.open();
    assert_eq!(position(&manager, "early"), Err(ErrorKind::CorruptMessage));
    assert_eq!(position(&manager, "late"), Ok(Some(2)));
    assert!(manager.group_offsets(None).is_err());
    fill(&t0(&manager), 1);
    manager.abandon();

    fs::remove_file(home.dir.join("recovery-point-offset-checkpoint")).unwrap();
    let home = home.set_broker("klog.on.corruption", "fail");
    let manager = home.open();
    assert!(position(&manager, "late").is_err());
    assert_eq!(t0(&manager).append_one(None, None).unwrap(), Offset(4));
}

#[test]
fn a_brokers_positions_are_read_and_changed_with_or_without_its_metadata() {
    for has_metadata in [true, false] {
        let fixture = fixture::extract("configured-broker");
        if !has_metadata {
            fs::remove_dir_all(fixture.dir.join("__cluster_metadata-0")).unwrap();
        }
        let home = Home::at(&fixture.dir);
        let manager = home.open();
        let ledger = log(&manager, "ledger-0");
        // The transaction that committed 70 was aborted.
        assert_eq!(
            manager.committed_offset(&ledger, "settle").unwrap(),
            Some(Offset(30))
        );
        commit(&manager, &ledger, "billing", 75).unwrap();
        manager.close().unwrap();
        assert_eq!(
            rows(&home.follow())[..2],
            ["billing ledger-0 75 25", "billing plain-0 100 0"]
        );

        // "billing" belongs to partition 1 of 3.
        fs::remove_dir_all(fixture.dir.join("__consumer_offsets-1")).unwrap();
        let manager = home.open();
        assert!(commit(&manager, &log(&manager, "ledger-0"), "billing", 80).is_err());
    }
}

#[test]
fn a_position_in_another_directory_never_passes_the_durable_records() {
    let manager = Manager::open(ManagerOptions {
        dirs: vec!["/a".into(), "/b".into()],
        fs: Arc::new(SimFs::new()),
        missing_dir: klog::MissingDir::Create,
        ..Home::new().options()
    })
    .unwrap();
    let t = t0(&manager);
    fill(&t, 5);
    commit(&manager, &t, "g", 5).unwrap();
    assert_ne!(
        manager.log(&offsets_partition()).unwrap().dir().parent(),
        t.dir().parent()
    );
    assert_eq!(t.recovery_point(), Offset(5));
}
