//! Handles, and readers in other processes, keep no file that the disk needs back.

use std::path::Path;
use std::time::Duration;

use klog::Deadline;
use klog::{CleanOptions, CursorOptions, ErrorKind, Log, Manager, Offset, Pass, ReadOptions};

use crate::support::engine::{Home, NOW, append, fill, log, offsets, rec, t0};

/// The files below `dir` that this process has open or mapped.
fn held(dir: &Path) -> Vec<String> {
    let dir = dir.canonicalize().unwrap();
    let fds = std::fs::read_dir("/proc/self/fd").unwrap();
    let open = fds.filter_map(|fd| std::fs::read_link(fd.ok()?.path()).ok());
    let maps = std::fs::read_to_string("/proc/self/maps").unwrap();
    open.map(|path| path.to_string_lossy().into_owned())
        .chain(maps.lines().map(str::to_owned))
        .filter(|line| line.contains(dir.to_str().unwrap()))
        .collect()
}

fn held_removed(dir: &Path) -> Vec<String> {
    let mut all = held(dir);
    all.retain(|line| line.ends_with("(deleted)"));
    all
}

fn home() -> Home {
    Home::new()
        .set_broker("log.segment.delete.delay.ms", 0)
        .set_broker("log.index.interval.bytes", 0)
}

/// Adds segments whose indexes are too large to be read whole.
fn add_segments(log: &Log, count: usize) {
    for _ in 0..count {
        fill(log, 600);
        log.roll().unwrap();
    }
}

fn delete_below(manager: &Manager, offset: i64) {
    manager
        .delete_records(&t0(manager), Offset(offset))
        .unwrap();
    manager.retain(&t0(manager), Pass::Apply).unwrap();
}

#[test]
fn a_closed_manager_keeps_only_the_files_of_views() {
    let ends: [fn(&Manager); 2] = [|manager| manager.close().unwrap(), Manager::abandon];
    for end in ends {
        let home = Home::new()
            .set_broker("klog.read.mmap", true)
            .set_broker("log.index.interval.bytes", 0)
            .set("file.delete.delay.ms", 0);
        let manager = home.open();
        let logs = [t0(&manager), log(&manager, "u-0")];
        for log in &logs {
            add_segments(log, 2);
            fill(log, 1);
        }
        manager.close().unwrap();
        let manager = home.open();
        let reader = home.follow();
        let logs = [t0(&manager), log(&manager, "u-0"), t0(&reader)];
        for log in &logs {
            assert_eq!(offsets(log, 0).len() + offsets(log, 700).len(), 1702);
        }
        delete_below(&manager, 600);
        manager.delete_log(logs[1].partition()).unwrap();
        let mut cursor = logs[0].cursor(Offset(700), CursorOptions::default());
        let view = logs[0].view(Offset(1200), &ReadOptions::default()).unwrap();
        let bytes = view.bytes().to_vec();
        let before = held(&home.dir);
        let is_mapped = |line: &String| line.contains("r--s") && line.ends_with("600.log");
        assert!(before.iter().any(is_mapped), "{before:#?}");
        assert!(before.iter().any(|line| line.ends_with("600.index")));

        end(&manager);
        end(&reader);
        let left = held(&home.dir);
        assert!(
            left.iter().all(|line| line.ends_with("1200.log")),
            "{left:#?}"
        );
        assert!(!bytes.is_empty() && view.bytes() == bytes);
        drop(view);
        assert_eq!(
            cursor.next_records(1).err().map(|e| e.kind()),
            Some(ErrorKind::Closed)
        );
        assert_eq!(held(&home.dir), [""; 0]);
    }
}

#[test]
fn a_refresh_releases_what_the_owner_has_deleted() {
    let changes: [fn(&Manager); 4] = [
        |owner| delete_below(owner, 1200),
        |owner| {
            assert!(
                owner
                    .clean(&t0(owner), &CleanOptions::default())
                    .unwrap()
                    .is_some()
            );
        },
        |owner| assert!(owner.truncate_to(&t0(owner), Offset(5)).unwrap()),
        |owner| owner.delete_log(t0(owner).partition()).unwrap(),
    ];
    for change in changes {
        let home = home().set("cleanup.policy", "compact,delete");
        let owner = home.open();
        add_segments(&t0(&owner), 3);
        append(&t0(&owner), &[rec(NOW, "k", "v")]);
        let reader = home.follow();
        let followed = t0(&reader);
        assert_eq!(
            offsets(&followed, 0).len() + offsets(&followed, 700).len(),
            2902
        );
        change(&owner);
        owner.close().unwrap();
        reader.refresh().unwrap();
        assert_eq!(held_removed(&home.dir), [""; 0]);
    }
}

#[test]
fn a_reader_that_makes_no_call_releases_deleted_segments() {
    let home = home();
    let owner = home.open();
    add_segments(&t0(&owner), 2);
    let reader = home.follow();
    let followed = t0(&reader);
    assert_eq!(offsets(&followed, 0).len(), 1200);
    add_segments(&t0(&owner), 1);
    fill(&t0(&owner), 1);
    delete_below(&owner, 1800);
    // The bound only ends a test that would hang.
    let deadline = Deadline::within(Duration::from_mins(1));
    while !held_removed(&home.dir).is_empty() {
        assert!(!deadline.has_passed(), "{:#?}", held_removed(&home.dir));
        std::thread::sleep(Duration::from_millis(50));
    }
    let mut cursor = followed.cursor(Offset(5), CursorOptions::default());
    let error = cursor.next_records(1).err().map(|e| e.kind());
    assert_eq!(error, Some(ErrorKind::OffsetOutOfRange));
    assert_eq!(offsets(&followed, 1800), [1800]);
}
