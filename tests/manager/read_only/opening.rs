//! Opening beside a running owner skips what is synced.

use std::path::Path;
use std::sync::Arc;

use klog::unstable::inspect::Selection;
use klog::unstable::io::{FileOperation, FileWatch, OpenMode, WatchedFs};
use klog::{Access, Task};
use klog::{FileSystem, Log, Manager, ManagerOptions, MissingDir, SimFs};

use super::pair::ensure_same;
use crate::support::engine::{Home, NOW, append, fill, rec, t0};
use crate::support::producing::{step, two_aborted};

fn open(disk: &SimFs, access: Access) -> Manager {
    let options = Home::at(Path::new("/d")).options();
    Manager::open(ManagerOptions {
        access,
        missing_dir: MissingDir::Create,
        fs: Arc::new(disk.clone()),
        ..options
    })
    .unwrap()
}

fn grow(log: &Log, megabytes: i64) {
    for n in 0..megabytes * 20 {
        append(log, &[rec(NOW + n % 30, "k", &"v".repeat(50_000))]);
    }
    log.flush().unwrap();
}

/// An owner with transactions before, across and after its last checkpoint.
fn owner(disk: &SimFs, megabytes: i64) -> Manager {
    let owner = open(disk, Access::Own);
    let log = t0(&owner);
    two_aborted(&log);
    step("T 3/0 0+2").append(&log).unwrap();
    grow(&log, megabytes);
    step("T 4/0 0+2").append(&log).unwrap();
    owner.run(Task::Checkpoint).unwrap();
    step("A 3/0 0").append(&log).unwrap();
    fill(&log, 3);
    owner
}

fn bytes_read<T>(disk: &SimFs, work: impl FnOnce() -> T) -> u64 {
    let before = disk.counts().bytes_read;
    work();
    disk.counts().bytes_read - before
}

#[test]
fn ten_times_the_synced_bytes_are_not_read_either() {
    for megabytes in [5, 50] {
        let disk = SimFs::new();
        let (owner, fs) = (
            owner(&disk, megabytes),
            Arc::new(disk.clone()) as Arc<dyn FileSystem>,
        );
        let opening = bytes_read(&disk, || open(&disk, Access::ReadOnly));
        let listing = bytes_read(&disk, || {
            Selection::in_dir(Path::new("/d"), None)
                .list(&fs, &owner.config())
                .unwrap()
        });
        assert!(opening.max(listing) < 200_000, "{opening}, {listing}");
    }
}

#[test]
fn the_reader_and_a_recovery_know_what_the_owner_knows() {
    let disk = SimFs::new();
    let owner = owner(&disk, 5);
    let owned = t0(&owner);
    let compare = |disk: &SimFs, access| ensure_same(&owned, &t0(&open(disk, access)));
    compare(&disk, Access::ReadOnly);
    for _ in 0..3 {
        grow(&owned, 5);
        owner.checkpoint().unwrap();
        compare(&disk, Access::ReadOnly);
    }
    compare(&disk.after_power_cut(1), Access::Own);
    // The previous snapshot stays, for a crash before the checkpoint covers the new one.
    let files = disk.list(&owned.dir()).unwrap();
    assert_eq!(
        files
            .iter()
            .filter(|file| file.name.to_str().unwrap().contains(".snapshot"))
            .count(),
        2
    );

    let stopped = disk.after_kill();
    assert!(bytes_read(&stopped, || open(&stopped, Access::ReadOnly)) > 10_000_000);
    for name in [
        format!("{:020}.snapshot", owned.end_offset().0),
        format!("{:020}.timeindex", 0),
        format!("{:020}.index", 0),
    ] {
        disk.open(&owned.dir().join(name), OpenMode::ReadWrite)
            .unwrap()
            .write_at(&[0x7f; 8], 0)
            .unwrap();
        compare(&disk, Access::ReadOnly);
    }
}

/// Removes the clean-shutdown marker while it is read, as an owner that starts would.
#[derive(Debug)]
struct Starting;

impl FileWatch for Starting {
    fn before(&self, operation: FileOperation, path: &Path) -> klog::Result<()> {
        if operation == FileOperation::Read && path.ends_with(".kafka_cleanshutdown") {
            std::fs::remove_file(path).unwrap();
        }
        Ok(())
    }
}

#[test]
fn an_owner_may_take_the_shutdown_marker_during_the_open() {
    let home = Home::new();
    let owner = home.open();
    fill(&t0(&owner), 3);
    owner.close().unwrap();
    let reader = Manager::open(ManagerOptions {
        access: Access::ReadOnly,
        fs: Arc::new(WatchedFs::new(Arc::new(klog::RealFs), Arc::new(Starting))),
        ..home.options()
    });
    assert!(!home.dir.join(".kafka_cleanshutdown").exists());
    assert_eq!(t0(&reader.unwrap()).end_offset().0, 3);
}
