//! What a loss does to the calls around it, and the small files that must not be believed against the records.

use std::fs;

use klog::ErrorKind;
use klog::log::WriteDurability;
use klog::manager::{CreateOptions, Pass};
use klog::types::{Offset, TopicPartition};

use crate::support::engine::{Home, NOW, append, fill, log, offsets, rec, t0};

#[test]
fn a_failed_offsets_log_fails_only_the_calls_that_need_it() {
    let home = Home::new().with_klog_defaults();
    let manager = home.open();
    let commit = |manager: &klog::Manager, offset| {
        manager.commit_offset(
            &t0(manager),
            "mail",
            Offset(offset),
            WriteDurability::Synced,
        )
    };
    fill(&t0(&manager), 5);
    commit(&manager, 3).unwrap();
    manager.close().unwrap();
    fs::write(
        home.dir
            .join("__consumer_offsets-0/00000000000000000000.log"),
        "",
    )
    .unwrap();

    let manager = home.open();
    assert_eq!(manager.failed_logs().len(), 1);
    fill(&t0(&manager), 5);
    t0(&manager).roll().unwrap();
    fill(&log(&manager, "new-0"), 1);
    manager.flush_all().unwrap();
    assert_eq!(offsets(&t0(&manager), 0).len(), 10);
    assert!(manager.committed_offset(&t0(&manager), "mail").is_err());
}

#[test]
fn a_lost_log_is_not_created_again() {
    let home = Home::new().with_klog_defaults();
    let manager = home.open();
    fill(&t0(&manager), 5);
    manager.close().unwrap();
    fs::remove_dir_all(home.dir.join("t-0")).unwrap();
    for _ in 0..2 {
        let manager = home.open();
        let created =
            manager.get_or_create_log(&TopicPartition::new("t", 0), &CreateOptions::default());
        let error = created.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::CorruptState);
        for words in ["offsets up to 4", "restore", "klog repair --apply"] {
            assert!(error.message().contains(words), "{error}");
        }
        manager.close().unwrap();
    }
}

#[test]
fn a_cut_time_index_makes_retention_delete_nothing_early() {
    const DAY_MS: i64 = 86_400_000;
    let home = Home::new()
        .with_klog_defaults()
        .set("index.interval.bytes", 1)
        .set("retention.ms", -1);
    let manager = home.open();
    for age_days in [9, 8, 7, 0, 6, 6] {
        append(&t0(&manager), &[rec(NOW - age_days * DAY_MS, "k", "v")]);
    }
    t0(&manager).roll().unwrap();
    fill(&t0(&manager), 1);
    manager.close().unwrap();
    home.cut("0.timeindex", 12);

    let home = home.set("retention.ms", DAY_MS);
    let manager = home.open();
    manager.retain(&t0(&manager), Pass::Apply).unwrap();
    assert_eq!(t0(&manager).start_offset(), Offset::ZERO);
}

#[test]
fn an_oversized_checkpoint_is_replaced_and_brings_no_deleted_record_back() {
    let home = Home::new().with_klog_defaults();
    let manager = home.open();
    fill(&t0(&manager), 10);
    manager.delete_records(&t0(&manager), Offset(6)).unwrap();
    manager.close().unwrap();
    for name in [
        "log-start-offset-checkpoint",
        "recovery-point-offset-checkpoint",
    ] {
        let path = home.dir.join(name);
        let file = fs::File::options().write(true).open(&path).unwrap();
        file.set_len(1 << 32).unwrap();
        assert_eq!(t0(&home.follow()).start_offset(), Offset(6));
        let manager = home.open();
        assert_eq!(offsets(&t0(&manager), 6), [6, 7, 8, 9]);
        assert_eq!(t0(&manager).start_offset(), Offset(6));
        manager.close().unwrap();
        assert!(fs::metadata(&path).unwrap().len() < 100);
    }
}
