//! An I/O failure affects only what it hit, and the work is retried.

use std::sync::Arc;

use klog::unstable::io::sim::{Fault, OpKind};
use klog::unstable::io::{OpenMode, PooledFs};
use klog::{FileSystem, Pass, SimFs, Task};

use crate::machine::{HOUR, count_files, fill_segments, home, open, put};
use crate::support::engine::{log, offsets, t0};

fn always(kind: OpKind, path: &str, errno: i32) -> Fault {
    Fault {
        times: u64::MAX,
        ..Fault::once(kind, path, errno)
    }
}

#[test]
fn recovery_after_a_failed_sync_reads_the_disk() {
    let (home, disk) = (home(), SimFs::new());
    let log = t0(&open(&home, &disk));
    put(&log);
    log.flush().unwrap();
    put(&log);
    disk.inject(Fault::once(OpKind::Sync, ".log", libc::EIO));
    log.flush().unwrap_err();
    assert_eq!(
        offsets(&log, 0),
        [0, 1],
        "the cache still has the lost batch"
    );
    let log = t0(&open(&home, &disk));
    assert_eq!(log.end_offset().0, 1);
    put(&log);
    log.flush().unwrap();
    assert_eq!(
        offsets(&t0(&open(&home, &disk.after_power_cut(1))), 0),
        [0, 1]
    );
}

#[test]
fn an_unreadable_log_does_not_stop_the_cleaner() {
    let (home, disk) = (home().set("cleanup.policy", "compact"), SimFs::new());
    let manager = open(&home, &disk);
    let logs = ["t-0", "t-1", "t-2"].map(|name| log(&manager, name));
    for log in &logs {
        fill_segments(log, 3);
    }
    for name in [
        "t-0/00000000000000000005.log",
        "t-2/00000000000000000005.log",
    ] {
        disk.inject(always(OpKind::Read, name, libc::EIO));
    }
    manager.run(Task::Cleaner).unwrap();
    disk.clear_faults();
    let records = || logs.each_ref().map(|log| offsets(log, 0).len());
    assert_eq!(records(), [15, 6, 15]);
    manager.run(Task::Cleaner).unwrap();
    assert_eq!(records(), [6, 6, 6]);
}

#[test]
fn retention_continues_after_a_failure_and_retries() {
    for (kind, errno, extension) in [
        (OpKind::Rename, libc::EACCES, "index"),
        (OpKind::Read, libc::ENOMEM, "index"),
        (OpKind::Read, libc::EIO, "log"),
        (OpKind::Remove, libc::EIO, "index"),
    ] {
        // Only with a delay are files renamed, and removed by their own task.
        let delay_ms = i64::from(kind != OpKind::Read);
        let (home, disk) = (home().set("file.delete.delay.ms", delay_ms), SimFs::new());
        let manager = open(&home, &disk);
        for name in ["t-0", "t-1"] {
            fill_segments(&log(&manager, name), 3);
        }
        let file = format!("t-0/00000000000000000005.{extension}");
        disk.inject(always(kind, &file, errno));
        home.clock.advance(2 * HOUR);
        let retain = || {
            let retained = manager.retain_all(Pass::Apply);
            home.clock.advance(delay_ms);
            retained.and(manager.run(Task::DeleteFiles))
        };
        assert_eq!(retain().unwrap_err().os_errno(), Some(errno));
        assert_eq!(count_files(&disk, "t-1/0000000000000000000"), 0, "{kind:?}");
        disk.clear_faults();
        retain().unwrap();
        assert_eq!(count_files(&disk, "t-0/0000000000000000000"), 0, "{kind:?}");
        put(&t0(&manager));
    }
}

#[test]
fn a_deleted_log_is_removed_with_its_quarantine_despite_a_failure() {
    for (kind, errno) in [
        (OpKind::Remove, libc::ENOTEMPTY),
        (OpKind::Rename, libc::EXDEV),
        (OpKind::Rename, libc::ENOSPC),
    ] {
        let (home, disk) = (home(), SimFs::new());
        let manager = open(&home, &disk);
        fill_segments(&t0(&manager), 3);
        disk.create_dir(&home.path("klog-quarantine")).unwrap();
        disk.open(&home.path("klog-quarantine/saved"), OpenMode::Create)
            .unwrap();
        disk.inject(Fault::once(kind, "t-0", errno));
        manager.delete_log(t0(&manager).partition()).unwrap();
        home.clock.advance(HOUR);
        assert_eq!(manager.tick().is_err(), kind == OpKind::Remove);
        home.clock.advance(HOUR);
        manager.tick().unwrap();
        assert_eq!(count_files(&disk, "t-0"), 0);
        put(&t0(&manager));
    }
}

#[test]
fn a_failed_eviction_sync_is_reported_through_a_later_handle() {
    let disk = SimFs::new();
    let pool = PooledFs::new(Arc::new(disk.clone()), 1);
    let open = |name: &str| pool.open(name.as_ref(), OpenMode::Create).unwrap();
    let index = open("/index");
    index.write_at(b"entry", 0).unwrap();
    disk.inject(Fault::once(OpKind::Sync, "/index", libc::EIO));
    open("/other").sync().unwrap();
    drop(index);
    assert_eq!(
        open("/index").sync().unwrap_err().os_errno(),
        Some(libc::EIO)
    );
}
