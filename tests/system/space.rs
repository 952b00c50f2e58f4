//! Opening and every kind of deletion work without free blocks or inodes, and survive a crash at any step.

use std::path::Path;
use std::sync::Arc;

use klog::unstable::format::{checkpoint, epoch_checkpoint};
use klog::unstable::io::{OpenMode, read_file, replace_file};
use klog::{
    AppendOptions, ErrorKind, FileSystem, Manager, ManagerOptions, Offset, Pass, SimFs, Task,
};

use crate::machine::{HOUR, count_files, fill_segments, home, open, put};
use crate::support::engine::{Home, NOW, append, builder, epochs, offsets, rec, t0};

fn fill_blocks(disk: &SimFs) {
    let files = disk.files_below(Path::new("/"));
    disk.set_capacity(files.iter().map(|(_, bytes)| bytes.len() as u64).sum());
}

/// Runs `test` on a flushed log of one and of four segments, with each kind of shortage, with and without a restart.
fn on_full_disks(test: impl Fn(&Home, &SimFs, &Manager, i64)) {
    for segments in [1, 4] {
        for shortage in ["nothing", "blocks", "inodes", "blocks and inodes"] {
            for stop in ["none", "clean", "kill"] {
                println!("{segments} segments, short of {shortage}, stop: {stop}");
                let (home, mut disk) = (home(), SimFs::new());
                let mut manager = open(&home, &disk);
                fill_segments(&t0(&manager), segments);
                manager.flush_all().unwrap();
                match stop {
                    "clean" => manager.close().unwrap(),
                    "kill" => disk = disk.after_kill(),
                    _ => {}
                }
                if shortage.contains("blocks") {
                    fill_blocks(&disk);
                }
                if shortage.contains("inodes") {
                    disk.set_free_inodes(0);
                }
                disk.record_moments();
                if stop != "none" {
                    manager = open(&home, &disk);
                }
                assert!(offsets(&t0(&manager), 0).into_iter().eq(0..segments * 5));
                test(&home, &disk, &manager, segments * 5);
            }
        }
    }
}

/// Appends a record. If the deletion found a few free bytes, klog learns of the full disk only from the first attempt.
fn resume(manager: &Manager) {
    let log = t0(manager);
    let record = rec(NOW, "k", &"v".repeat(300));
    if log
        .append(&mut builder(&[record]), &AppendOptions::default())
        .is_err()
    {
        manager.run(Task::Retention).unwrap();
        put(&log);
    }
}

/// A crash at any recorded moment keeps `start..end`; after the last moment, the log starts exactly at `start`.
fn check_crashes(home: &Home, disk: &SimFs, start: i64, end: i64) {
    let moments = disk.take_moments();
    for (n, moment) in moments.iter().enumerate() {
        let seed = 2 * n as u64;
        for crashed in [
            moment.after_kill(),
            moment.after_power_cut(seed),
            moment.after_power_cut(seed + 1),
        ] {
            let stored = read_file(&crashed, &home.path(epoch_checkpoint::FILE))
                .unwrap()
                .unwrap();
            let first_epoch = epoch_checkpoint::parse(&stored).unwrap()[0];
            let log = t0(&open(home, &crashed));
            let found = log.start_offset().0;
            assert!(
                first_epoch.start_offset.0 <= found,
                "moment {n}: the epoch file is ahead of the log start offset"
            );
            assert!(
                found == start || found < start && n + 1 < moments.len(),
                "moment {n}: starts at {found}"
            );
            assert_eq!(log.end_offset().0, end, "moment {n}");
            assert!(
                offsets(&log, found).into_iter().eq(found..end),
                "moment {n}"
            );
        }
    }
}

#[test]
fn retention_frees_a_full_disk() {
    on_full_disks(|home, disk, manager, end| {
        home.clock.advance(2 * HOUR);
        let retained = manager.retain_all(Pass::Apply).unwrap();
        assert_eq!(i64::try_from(retained[0].deleted.segments), Ok(end / 5));
        check_crashes(home, disk, end, end);
        resume(manager);
        assert_eq!(offsets(&t0(manager), end), [end]);
    });
}

#[test]
fn delete_records_frees_a_full_disk() {
    for kept in [0, 2, 5] {
        on_full_disks(|home, disk, manager, end| {
            let (log, start) = (t0(manager), end - kept);
            if start >= 5 {
                assert_eq!(
                    manager.delete_records(&log, Offset(start)).unwrap().0,
                    start
                );
                check_crashes(home, disk, start, end);
                resume(manager);
            }
        });
    }
}

#[test]
fn delete_records_fails_if_the_new_start_cannot_be_stored() {
    let (home, disk) = (home(), SimFs::new());
    let manager = open(&home, &disk);
    let log = t0(&manager);
    fill_segments(&log, 2);
    log.flush().unwrap();
    disk.set_capacity(0);
    disk.record_moments();
    assert_eq!(
        manager.delete_records(&log, Offset(2)).unwrap_err().kind(),
        ErrorKind::NoSpace
    );
    assert_eq!(log.start_offset(), Offset(0));
    check_crashes(&home, &disk, 0, 10);
}

#[test]
fn deleting_a_log_frees_a_full_disk() {
    on_full_disks(|home, disk, manager, _| {
        let held = t0(manager);
        manager.delete_log(held.partition()).unwrap();
        home.clock.advance(HOUR);
        manager.run(Task::DeleteLogs).unwrap();
        assert_eq!(count_files(disk, "t-0"), 0);
        // A new log needs as many inodes as a small one had, and one more for a temporary file.
        disk.set_free_inodes(8);
        put(&t0(manager));
        assert_eq!(offsets(&t0(&open(home, &disk.after_kill())), 0), [0]);
    });
}

#[test]
fn retention_proceeds_while_another_process_takes_all_freed_space() {
    let (home, disk) = (home(), SimFs::new());
    let log = t0(&open(&home, &disk));
    fill_segments(&log, 4);
    log.flush().unwrap();
    let disk = disk.after_kill();
    disk.set_capacity(0);
    disk.record_moments();
    let manager = open(&home, &disk);
    home.clock.advance(2 * HOUR);
    manager.retain_all(Pass::Apply).unwrap();
    assert_eq!(count_files(&disk, ".log"), 1);
    check_crashes(&home, &disk, 20, 20);
    disk.set_capacity(u64::MAX);
    // The close would delete an expired record.
    append(&t0(&manager), &[rec(NOW + 2 * HOUR, "k", "v")]);
    manager.close().unwrap();
    assert_eq!(epochs(&t0(&open(&home, &disk))), [(0, 20)]);
}

#[test]
fn a_recovery_on_a_full_disk_ends_with_the_same_files() {
    let (home, disk) = (home(), SimFs::new());
    fill_segments(&t0(&open(&home, &disk)), 3);
    for name in [
        "0.timeindex",
        "5.index",
        "10.snapshot",
        epoch_checkpoint::FILE,
    ] {
        disk.remove_file(&home.path(name)).unwrap();
    }
    let [full, roomy] = [0, u64::MAX].map(|capacity| {
        let disk = disk.after_kill();
        disk.set_capacity(capacity);
        let manager = open(&home, &disk);
        manager.flush_all().unwrap();
        assert_eq!(
            t0(&manager).stored_recovery_point().0,
            if capacity == 0 { 0 } else { 15 }
        );
        disk.set_capacity(u64::MAX);
        manager.close().unwrap();
        disk.files_below(&home.dir)
    });
    assert_eq!(full, roomy);
}

#[test]
fn a_stale_recovery_point_is_replaced_before_the_first_append() {
    let (home, disk) = (
        home().set_broker("klog.on.corruption", "truncate"),
        SimFs::new(),
    );
    fill_segments(&t0(&open(&home, &disk)), 1);
    let path = home.dir.join(checkpoint::RECOVERY_POINT_FILE);
    replace_file(&disk, &path, b"0\n1\nt 0 99\n").unwrap();
    disk.set_capacity(0);
    let log = t0(&open(&home, &disk));
    let refused = log.append(
        &mut builder(&[rec(NOW, "k", "v")]),
        &AppendOptions::default(),
    );
    assert_eq!(refused.unwrap_err().kind(), ErrorKind::NoSpace);
    disk.set_capacity(u64::MAX);
    put(&log);
    assert_eq!(read_file(&disk, &path).unwrap().unwrap(), b"0\n1\nt 0 5\n");
}

#[test]
fn retention_on_roll_frees_a_full_disk_at_the_first_append() {
    let (home, disk) = (home(), SimFs::new());
    fill_segments(&t0(&open(&home, &disk)), 1);
    fill_blocks(&disk);
    home.clock.advance(2 * HOUR);
    let log = t0(&open(&home, &disk));
    put(&log);
    assert_eq!(log.start_offset(), Offset(5));
}

#[test]
fn corrupt_bytes_are_truncated_unsaved_only_if_they_were_not_flushed() {
    for is_flushed in [false, true] {
        let (home, disk) = (
            home().set_broker("klog.on.corruption", "truncate"),
            SimFs::new(),
        );
        let manager = open(&home, &disk);
        fill_segments(&t0(&manager), 1);
        if is_flushed {
            manager.flush_all().unwrap();
        }
        manager.checkpoint().unwrap();
        let disk = disk.after_kill();
        let segment = disk.open(&home.path("0.log"), OpenMode::ReadWrite).unwrap();
        let len = segment.len().unwrap();
        segment.write_at(b"corrupt", len / 2).unwrap();
        disk.set_capacity(0);
        let manager = Manager::open(ManagerOptions {
            fs: Arc::new(disk),
            ..home.options()
        })
        .unwrap();
        let truncated = if is_flushed { 0 } else { len / 5 * 3 };
        assert_eq!(manager.failed_logs().len(), usize::from(is_flushed));
        assert_eq!(manager.open_counts().bytes_truncated, truncated);
        assert_eq!(segment.len().unwrap(), len - truncated);
    }
}
