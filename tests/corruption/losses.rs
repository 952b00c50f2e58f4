//! What a loss does to the calls around it, and the small files that must not be believed against the records.

use std::fs;

use klog::unstable::format::names::marked_dir_name;
use klog::unstable::format::uuid::Uuid;
use klog::unstable::{Evidence, lost_segments};
use klog::{CreateOptions, ErrorKind, Offset, Pass, RealFs, TopicPartition, WriteDurability};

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
fn an_offsets_log_whose_loss_is_accepted_gets_its_configuration_again() {
    let home = Home::new()
        .with_klog_defaults()
        .set_broker("klog.on.corruption", "salvage");
    for _ in 0..2 {
        let manager = home.open();
        fill(&t0(&manager), 1);
        manager
            .commit_offset(&t0(&manager), "mail", Offset(1), WriteDurability::Synced)
            .unwrap();
        manager.close().unwrap();
        let dir = home.dir.join("__consumer_offsets-0");
        let stored = fs::read_to_string(dir.join("klog.properties")).unwrap();
        assert!(stored.contains("cleanup.policy=compact"), "{stored}");
        fs::remove_dir_all(dir).unwrap();
    }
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
fn an_entry_with_a_similar_name_hides_no_lost_log() {
    for leftover in ["t-0.bak", "t-0.1-stray", "t-0.1-delete"] {
        let home = Home::new().with_klog_defaults();
        let manager = home.open();
        fill(&t0(&manager), 5);
        manager.close().unwrap();
        fs::rename(home.dir.join("t-0"), home.dir.join(leftover)).unwrap();
        assert_eq!(home.open().failed_logs().len(), 1, "{leftover}");
    }
}

#[test]
fn a_deletion_that_a_crash_interrupts_is_no_loss() {
    for topic in ["t".to_owned(), "t".repeat(249)] {
        let (home, partition) = (
            Home::new().with_klog_defaults(),
            TopicPartition::new(&*topic, 0),
        );
        let manager = home.open();
        fill(&log(&manager, &partition.to_string()), 5);
        manager.close().unwrap();
        home.forget_marker();
        let deleted = marked_dir_name(&partition, Uuid::ZERO, "delete");
        fs::rename(home.dir.join(partition.to_string()), home.dir.join(deleted)).unwrap();
        for _ in 0..2 {
            let manager = home.open();
            assert_eq!(manager.failed_logs().len(), 0);
            manager.close().unwrap();
        }
    }
}

#[test]
fn a_checkpoint_entry_that_names_no_topic_is_no_loss() {
    let home = Home::new().with_klog_defaults();
    home.open().close().unwrap();
    fs::write(
        home.dir.join("recovery-point-offset-checkpoint"),
        "0\n1\na/b 0 5\n",
    )
    .unwrap();
    assert_eq!(home.open().failed_logs().len(), 0);
}

#[test]
fn an_oldest_segment_that_is_put_back_is_read_again() {
    let home = Home::new().with_klog_defaults();
    let manager = home.open();
    fill(&t0(&manager), 5);
    t0(&manager).roll().unwrap();
    fill(&t0(&manager), 5);
    manager.close().unwrap();
    let oldest = home.read("0.log");
    home.remove("0.log");
    let manager = home.open();
    assert_eq!(t0(&manager).start_offset(), Offset(5));
    manager.close().unwrap();

    home.write("0.log", &oldest[..oldest.len() / 5]);
    assert_eq!(home.open().failed_logs().len(), 1);
    home.write("0.log", &oldest);
    let manager = home.open();
    assert_eq!(offsets(&t0(&manager), 0).len(), 10);
    assert_eq!(
        lost_segments(&RealFs, &t0(&manager).dir(), Evidence::Manifest).unwrap(),
        []
    );
}

#[test]
fn a_cut_segment_before_an_empty_one_is_a_loss() {
    let home = Home::new()
        .with_klog_defaults()
        .set("cleanup.policy", "compact");
    let manager = home.open();
    for value in ["old", "new"] {
        append(&t0(&manager), &[rec(NOW, "k", value)]);
    }
    t0(&manager).roll().unwrap();
    manager.close().unwrap();
    home.cut("0.log", home.read("0.log").len() / 2);
    assert_eq!(home.open().failed_logs().len(), 1);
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
