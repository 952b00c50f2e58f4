//! A copy follows its log to another disk.

use std::path::Path;
use std::sync::Arc;

use klog::unstable::inspect::Selection;
use klog::{BackupOptions, ConfigSet, FileSystem, Offset, SimFs};

use super::own_groups::{commit, consumer, positions};
use super::{damage, is_complete, open, paths};
use crate::support::engine::{fill, t0};

fn copy_pairs(disk: &SimFs, from: &[&str], to: &[&str]) -> bool {
    let (fs, config) = (
        Arc::new(disk.clone()) as _,
        ConfigSet::broker().resolve().unwrap(),
    );
    let selection = Selection::new(paths(from), Vec::new());
    is_complete(&selection.copy(&fs, &paths(to), &config, BackupOptions::default()))
}

fn holders(disk: &SimFs) -> [bool; 2] {
    ["/a2/t-0", "/b2/t-0"].map(|dir| disk.stat(Path::new(dir)).is_ok())
}

/// A log that had 9 records when it was copied from `/a`, and now has 12 in `/b`.
fn moved_after_a_copy() -> SimFs {
    let disk = SimFs::new();
    let manager = open(&disk, &["/a", "/b"]);
    fill(&t0(&manager), 9);
    assert!(copy_pairs(&disk, &["/a", "/b"], &["/a2", "/b2"]));
    assert_eq!(holders(&disk), [true, false]);
    manager
        .move_log(&t0(&manager), Path::new("/b"), || Ok(()))
        .unwrap();
    fill(&t0(&manager), 3);
    manager.close().unwrap();
    disk.sync_all();
    disk
}

#[test]
fn each_target_restores_its_disk_after_a_move() {
    let disk = moved_after_a_copy();
    assert!(copy_pairs(&disk, &["/a", "/b"], &["/a2", "/b2"]));
    assert_eq!(holders(&disk), [false, true]);
    for dirs in [["/a", "/b3"], ["/a3", "/b"]] {
        assert!(copy_pairs(&disk, &["/a2"], &["/a3"]) && copy_pairs(&disk, &["/b2"], &["/b3"]));
        let manager = open(&disk, &dirs);
        assert!(manager.failed_logs().is_empty());
        assert_eq!(t0(&manager).end_offset(), Offset(12));
        manager.close().unwrap();
    }
}

#[test]
fn a_power_cut_while_a_copy_moves_loses_no_copy_and_the_next_backup_completes_it() {
    let disk = moved_after_a_copy();
    disk.record_moments();
    assert!(copy_pairs(&disk, &["/a", "/b"], &["/a2", "/b2"]));
    for (seed, moment) in (0..).zip(disk.take_moments()) {
        let disk = moment.after_power_cut(seed);
        assert_ne!(holders(&disk), [false, false], "{seed}");
        let manager = open(&disk, &["/a", "/b"]);
        fill(&t0(&manager), 1);
        let moves_back = seed % 2 == 0;
        if moves_back {
            manager
                .move_log(&t0(&manager), Path::new("/a"), || Ok(()))
                .unwrap();
        }
        manager.close().unwrap();
        assert!(copy_pairs(&disk, &["/a", "/b"], &["/a2", "/b2"]), "{seed}");
        assert_eq!(holders(&disk), [moves_back, !moves_back], "{seed}");
        assert_eq!(
            [damage(&disk, "/a2"), damage(&disk, "/b2")],
            [[""; 0]; 2],
            "{seed}"
        );
        assert_eq!(t0(&open(&disk, &["/a2", "/b2"])).end_offset(), Offset(13));
    }
}

#[test]
fn a_replica_stays_listed_through_a_move_and_a_copy() {
    let disk = SimFs::new();
    let manager = open(&disk, &["/a", "/b"]);
    let options = klog::CreateOptions {
        is_watermark_manual: true,
        ..Default::default()
    };
    let log = manager
        .get_or_create_log(&klog::TopicPartition::new("t", 0), &options)
        .unwrap();
    fill(&log, 9);
    manager.move_log(&log, Path::new("/b"), || Ok(())).unwrap();
    let disk = disk.after_kill();
    assert!(copy_pairs(&disk, &["/b"], &["/b2"]));
    for dir in ["/b", "/b2"] {
        disk.remove_file(&Path::new(dir).join("t-0/klog.properties"))
            .unwrap();
        assert_eq!(
            t0(&open(&disk, &[dir])).high_watermark(),
            Offset(0),
            "{dir}"
        );
    }
}

#[test]
fn a_copy_in_which_a_consumer_has_committed_does_not_move() {
    let (disk, copies) = (moved_after_a_copy(), ["/a2", "/b2"]);
    commit(&consumer(&disk, &copies), "reader", 7);
    assert!(!copy_pairs(&disk, &["/a", "/b"], &copies));
    assert_eq!(holders(&disk), [true, false]);
    assert_eq!(positions(&disk, &copies)["reader"], 7);
}
