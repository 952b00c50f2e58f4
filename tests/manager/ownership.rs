//! Locks, and what other processes and threads do to a directory that is in use.

use std::fs;
use std::process::Command;

use klog::{ErrorKind, FileSystem, Manager, ManagerOptions, MissingDir, Offset, RealFs, SimFs};

use crate::support::engine::{CLEAN_MARKER, Home, fill, log, offsets, t0};

#[test]
fn removing_the_lock_file_admits_no_second_owner() {
    let home = Home::new();
    let (owner, lock) = (home.open(), home.dir.join(".lock"));
    fs::remove_file(&lock).unwrap();
    assert_eq!(home.try_open().unwrap_err().kind(), ErrorKind::DirLocked);
    assert!(RealFs.is_locked(&lock).unwrap());
    fill(&t0(&owner), 2);
    owner.flush_all().unwrap();
    owner.close().unwrap();
    assert_eq!(offsets(&t0(&home.open()), 0), [0, 1]);
}

#[test]
fn a_flush_fails_if_a_restart_would_not_find_its_records() {
    fn other_owner(home: &Home, trace: &str) {
        fs::remove_file(home.dir.join(".lock")).unwrap();
        fs::write(home.dir.join(trace), "").unwrap();
    }
    let changes: [fn(&Home); 5] = [
        |home| fs::remove_dir_all(&home.dir).unwrap(),
        |home| fs::remove_dir_all(home.dir.join("t-0")).unwrap(),
        |home| home.remove("0.log"),
        |home| other_owner(home, ".lock"),
        |home| other_owner(home, CLEAN_MARKER),
    ];
    for change in changes {
        let home = Home::new();
        let owner = home.open();
        let t = t0(&owner);
        fill(&t, 1);
        t.flush().unwrap();
        fill(&t, 1);
        change(&home);
        let error = t.flush().unwrap_err();
        assert!(
            error.took_dir_offline() && error.message().contains("was removed"),
            "{error}"
        );
    }
}

#[test]
fn a_lock_ends_at_once_while_processes_are_spawned() {
    let home = Home::new();
    let path = home.dir.join("file");
    fs::write(&path, "").unwrap();
    std::thread::scope(|scope| {
        let spawner = scope.spawn(|| {
            for _ in 0..50 {
                Command::new("true").status().unwrap();
            }
        });
        while !spawner.is_finished() {
            assert!(RealFs.lock_existing(&path).unwrap().is_some());
        }
    });
}

#[test]
fn checkpoints_and_flushes_of_all_logs_run_beside_creations_and_deletions() {
    let (home, disk) = (Home::at("/d".as_ref()), SimFs::new());
    let fs = std::sync::Arc::new(disk.clone());
    let manager = &Manager::open(ManagerOptions {
        fs,
        missing_dir: MissingDir::Create,
        ..home.options()
    })
    .unwrap();
    let work = |thread: usize| {
        for round in 0..40 {
            let new = log(manager, &format!("t{thread}-{round}"));
            fill(&new, 2);
            manager.delete_records(&new, Offset(1)).unwrap();
            for _ in 0..3 {
                let stored =
                    klog::unstable::io::read_file(&disk, "/d/log-start-offset-checkpoint".as_ref());
                let stored = String::from_utf8(stored.unwrap().unwrap()).unwrap();
                assert!(stored.contains(&format!("t{thread} {round} 1")), "{stored}");
                manager.flush_all().unwrap();
            }
            manager.delete_log(new.partition()).unwrap();
        }
    };
    std::thread::scope(|scope| {
        for thread in 0..4 {
            scope.spawn(move || work(thread));
        }
    });
}
