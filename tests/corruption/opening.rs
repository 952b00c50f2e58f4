//! Opening a log destroys nothing intact.

use std::path::Path;
use std::sync::Arc;

use klog::unstable::io::sim::{Fault, OpKind};
use klog::{Access, FileSystem, Manager, ManagerOptions, Offset};

use crate::sample::{BATCH_BYTES, Disk, END, segment, settings};
use crate::support::engine::{Home, NOW, append, fill, five, offsets, rec, t0, v2};
use crate::sweep::{all_but, by_cursor, only_log};

/// After a crash, with a flipped bit in the third batch of a segment.
fn flipped(index: usize, recovery_point: i64) -> Disk {
    let disk = Disk::healthy();
    disk.edit(&segment(index, "log"), |bytes| {
        bytes[2 * BATCH_BYTES + 500] ^= 1;
    });
    disk.crash(recovery_point);
    disk
}

fn assert_fails_unchanged(disk: &Disk, policy: &str, text: &str) {
    let before = disk.partition();
    // Also after a restart.
    for _ in 0..2 {
        let manager = disk.open(policy, Access::Own);
        let failed = manager.failed_logs();
        assert!(
            failed.len() == 1 && failed[0].error.message().contains(text),
            "{:?}",
            manager.report()
        );
        drop(manager.close());
        assert!(disk.partition() == before);
    }
}

#[test]
fn later_segments_are_saved_and_outlive_a_restart() {
    let disk = flipped(0, 0);
    for _ in 0..2 {
        let manager = disk.open("truncate", Access::Own);
        assert_eq!(only_log(&manager).end_offset().0, 6);
        manager.close().unwrap();
        disk.assert_keeps_all_but(&(6..9));
    }
}

#[test]
fn the_fail_policy_changes_nothing_but_accepts_a_torn_write() {
    assert_fails_unchanged(&flipped(1, 0), "fail", "`klog repair --apply`");
    let disk = Disk::healthy();
    disk.edit(&segment(2, "log"), |bytes| {
        bytes.truncate(bytes.len() - 100);
    });
    disk.crash(60);
    assert_eq!(
        only_log(&disk.open("fail", Access::Own)).end_offset().0,
        END - 3
    );
}

#[test]
fn on_a_full_disk_only_unflushed_bytes_are_truncated_unsaved() {
    let full = |disk: Disk| {
        let used: usize = disk
            .0
            .files_below(Path::new("/"))
            .iter()
            .map(|(_, bytes)| bytes.len())
            .sum();
        disk.0.set_capacity(used as u64 + 500);
        disk
    };
    assert_fails_unchanged(&full(flipped(2, END)), "truncate", "cannot be saved");
    let manager = full(flipped(2, 60)).open("truncate", Access::Own);
    assert_eq!(only_log(&manager).end_offset().0, 66);
    assert!(
        manager
            .report()
            .iter()
            .any(|finding| finding.text.contains("could not be saved"))
    );
}

#[test]
fn a_power_cut_at_any_step_keeps_the_intact_batches() {
    for (policy, index, lost) in [
        ("salvage", 1, 36..39),
        ("truncate", 2, 66..END),
        ("truncate", 1, 36..END),
    ] {
        let disk = flipped(index, lost.start + 9);
        disk.0.record_moments();
        disk.open(policy, Access::Own).close().unwrap();
        for (i, moment) in disk.0.take_moments().iter().enumerate() {
            for seed in 0..3 {
                let disk = Disk(Arc::new(moment.after_power_cut(3 * i as u64 + seed)));
                let seen = by_cursor(&only_log(&disk.open(policy, Access::Own)));
                assert_eq!(
                    (seen.offsets, seen.errors.len()),
                    (all_but(&lost), 0),
                    "{policy}, step {i}"
                );
                disk.assert_keeps_all_but(&(lost.start..lost.start + 3));
            }
        }
    }
}

#[test]
fn a_segment_renamed_to_a_higher_offset_fails_its_partition() {
    for (index, base) in [(0, 1), (1, 45), (1, 1000), (2, 61), (2, 5000)] {
        for policy in ["truncate", "salvage"] {
            let disk = Disk::healthy();
            let from = segment(index, "log");
            disk.0
                .rename(&from, &from.with_file_name(format!("{base:020}.log")))
                .unwrap();
            assert_fails_unchanged(&disk, policy, from.file_name().unwrap().to_str().unwrap());
        }
    }
}

#[test]
fn overlapping_segments_do_not_get_an_offset_assigned_twice() {
    let home = Home::new();
    let manager = home.open();
    fill(&t0(&manager), 10);
    manager.close().unwrap();
    home.write("4.log", v2(4, &[("other", "history")]));
    home.write("5.log", v2(5, &[("other", "history")]));
    let files = home.files();
    assert!(
        home.open().failed_logs()[0]
            .error
            .message()
            .contains("overlaps segment 0")
    );
    assert_eq!(home.files(), files);
}

#[test]
fn verify_on_open_reports_and_changes_nothing() {
    for verifies in [false, true] {
        let disk = flipped(0, END);
        let options = settings("truncate")
            .set_broker("klog.verify.on.open", verifies)
            .options();
        let manager = Manager::open(ManagerOptions {
            fs: disk.fs(),
            ..options
        })
        .unwrap();
        let is_reported = manager
            .report()
            .iter()
            .any(|finding| finding.text.contains("offsets 6 to 8"));
        assert_eq!(is_reported, verifies);
        assert_eq!(by_cursor(&only_log(&manager)).offsets, all_but(&(6..9)));
    }
}

#[test]
fn the_gap_that_a_truncation_inside_a_batch_leaves_is_not_corruption() {
    let home = Home::new();
    let manager = home.open();
    let log = t0(&manager);
    append(&log, &five(NOW));
    log.flush().unwrap();
    manager.truncate_to(&log, Offset(1)).unwrap();
    fill(&log, 1);
    manager.abandon();
    assert_eq!(offsets(&t0(&home.follow()), 0), [1]);
    assert_eq!(offsets(&t0(&home.open()), 0), [1]);
}

#[test]
fn an_index_entry_from_before_a_truncation_is_no_evidence_against_a_batch() {
    let home = Home::new();
    let manager = home.open();
    append(
        &t0(&manager),
        &[rec(NOW, "old", "its time index entry has offset 0")],
    );
    manager.close().unwrap();
    let manager = home.open();
    let log = t0(&manager);
    manager.truncate_to(&log, Offset(0)).unwrap();
    append(&log, &five(NOW));
    log.flush().unwrap();
    manager.truncate_to(&log, Offset(1)).unwrap();
    append(&log, &[rec(NOW, "new", "acknowledged")]);
    manager.abandon();
    assert_eq!(offsets(&t0(&home.follow()), 0), [1]);
    assert_eq!(offsets(&t0(&home.open()), 0), [1]);
}

#[test]
fn the_quarantine_moves_with_its_partition() {
    let disk = flipped(2, END);
    let other = Path::new("/other");
    disk.0.create_dir(other).unwrap();
    let mut options = settings("truncate").options();
    options.dirs.push(other.into());
    let manager = Manager::open(ManagerOptions {
        fs: disk.fs(),
        ..options
    })
    .unwrap();
    manager
        .move_log(&only_log(&manager), other, || Ok(()))
        .unwrap();
    let saved = disk.read(&other.join("t-0/klog-quarantine/00000000000000000060.log.from-2048"));
    assert_eq!(saved.len(), 8 * BATCH_BYTES);
}

#[test]
fn a_salvage_that_keeps_failing_saves_the_bytes_once() {
    let disk = flipped(1, 0);
    let saved = || disk.0.files_below(Path::new("/d/t-0/klog-quarantine"));
    let fail_to_salvage = || {
        disk.0
            .inject(Fault::once(OpKind::Write, ".log.cleaned", libc::EACCES));
        let manager = disk.open("salvage", Access::Own);
        assert_eq!(manager.failed_logs().len(), 1);
        manager.abandon();
        saved()
    };
    let first = fail_to_salvage();
    assert_eq!((first.len(), first[0].1.len()), (1, BATCH_BYTES));
    assert!(fail_to_salvage() == first);
    // A copy that a crash interrupted is completed, and one of other bytes is kept.
    disk.edit(&first[0].0, |bytes| bytes.truncate(100));
    assert!(fail_to_salvage() == first);
    disk.edit(&first[0].0, |bytes| bytes[0] ^= 1);
    let both = fail_to_salvage();
    assert!(both.len() == 2 && both[1].1 == first[0].1);
    assert_eq!(disk.open("salvage", Access::Own).failed_logs().len(), 0);
    assert!(saved() == both);
}
