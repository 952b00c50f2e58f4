//! An update of a backup that fails or is interrupted.

use std::sync::atomic::{AtomicIsize, Ordering::SeqCst};

use crate::support::copying::copy;
use klog::unstable::io::{FileOperation, FileWatch, OpenMode, WatchedFs};
use klog::{Finding, FindingKind};

use super::*;
use crate::backups::archives::Archive;

/// Returns the findings of a copy, and whether it has succeeded.
fn back_up(disk: &SimFs, only: &[TopicPartition]) -> (Vec<Finding>, bool) {
    let fs: Arc<dyn FileSystem> = Arc::new(disk.clone());
    let config = ConfigSet::broker().resolve().unwrap();
    let Ok((_, findings)) = copy(&fs, "/d".as_ref(), "/copy".as_ref(), only, &config) else {
        return (Vec::new(), false);
    };
    let is_done = findings
        .iter()
        .all(|found| found.kind != FindingKind::Failed);
    (findings, is_done)
}

/// A source with three writes, whose backup has the first.
fn outdated() -> (SimFs, Manager) {
    let disk = SimFs::new();
    let manager = open(&disk);
    process(&manager, 500).unwrap();
    assert!(back_up(&disk, &[]).1);
    (0..2).for_each(|_| process(&manager, 500).unwrap());
    (disk, manager)
}

/// The number of writes in the backup, or `None` if it says that it is incomplete.
fn restored(disk: &SimFs) -> Option<usize> {
    let disk = disk.after_kill();
    disk.set_capacity(u64::MAX);
    disk.rename("/d".as_ref(), "/lost".as_ref()).unwrap();
    disk.rename("/copy".as_ref(), "/d".as_ref()).unwrap();
    match open_with(&disk, Access::Own, &[]) {
        Err(e) if e.message().contains("incomplete copy") => None,
        opened => Some(processed(&opened.unwrap())),
    }
}

#[test]
fn an_interrupted_update_splits_no_write_or_says_that_it_is_incomplete() {
    for is_closed in [false, true] {
        let (disk, manager) = outdated();
        if is_closed {
            manager.close().unwrap();
        }
        disk.record_moments();
        assert!(back_up(&disk, &[]).1);
        let mut states = std::collections::BTreeMap::<_, usize>::new();
        for (seed, moment) in (0..).zip(disk.take_moments()) {
            for crashed in [moment.after_kill(), moment.after_power_cut(seed)] {
                *states.entry(restored(&crashed)).or_default() += 1;
                assert!(back_up(&crashed, &[]).1);
                assert_eq!(restored(&crashed), Some(3));
            }
        }
        println!("{states:?}");
        assert!(states.into_keys().eq([None, Some(1), Some(3)]));
    }
}

#[test]
fn an_update_without_space_for_all_logs_changes_none() {
    for free in (0..8000).step_by(250) {
        let (disk, _manager) = outdated();
        disk.set_capacity(disk.bytes_used_below(Path::new("/")) + free);
        match (back_up(&disk, &[]).1, restored(&disk)) {
            (true, Some(3)) | (false, Some(1)) => {}
            // The three logs and the commits have more than this to stage.
            (false, None) => assert!(free > 3500),
            other => panic!("{other:?} with {free} bytes"),
        }
    }
}

#[test]
fn a_log_that_fails_stops_the_update_of_the_others_unless_they_are_named() {
    for is_corrupt in [false, true] {
        let (disk, manager) = outdated();
        if !is_corrupt {
            manager
                .truncate_to(&log(&manager, "b-0"), Offset(0))
                .unwrap();
        }
        manager.close().unwrap();
        if is_corrupt {
            let segment = Path::new("/d/b-0/00000000000000000000.log");
            let file = disk.open(segment, OpenMode::ReadWrite).unwrap();
            file.write_at(b"?", 900).unwrap();
        }
        let (findings, is_done) = back_up(&disk, &[]);
        assert!(
            findings
                .iter()
                .any(|found| found.text.contains("no log is updated"))
        );
        assert_eq!((is_done, restored(&disk)), (false, Some(1)));
        assert!(
            back_up(
                &disk,
                &["a", "in"].map(|topic| TopicPartition::new(topic, 0))
            )
            .1
        );
    }
}

/// A processor that deletes what it has consumed. It takes a step at the chosen operation on its directory, and at each write of
/// the backup.
#[derive(Debug)]
struct Deleting {
    manager: Manager,
    countdown: AtomicIsize,
}

impl FileWatch for Deleting {
    fn before(&self, operation: FileOperation, path: &Path) -> klog::Result<()> {
        if operation == FileOperation::Write
            || path.starts_with("/d") && self.countdown.fetch_sub(1, SeqCst) == 0
        {
            let step = || {
                process(&self.manager, 10)?;
                let input = log(&self.manager, "in-0");
                input.roll()?;
                self.manager.delete_records(&input, input.end_offset())?;
                input.delete_below_start()
            };
            // In its own thread, which holds none of the backup's locks.
            std::thread::scope(|scope| scope.spawn(step).join().unwrap())?;
        }
        Ok(())
    }
}

#[test]
fn a_backup_keeps_the_input_that_a_processor_deletes_meanwhile() {
    for at in (0..200).step_by(5) {
        let (disk, manager) = outdated();
        let owner = Arc::new(Deleting {
            manager,
            countdown: at.into(),
        });
        let fs: Arc<dyn FileSystem> = Arc::new(WatchedFs::new(Arc::new(disk.clone()), owner));
        let config = ConfigSet::broker().resolve().unwrap();
        let (_, findings) = copy(&fs, "/d".as_ref(), "/copy".as_ref(), &[], &config).unwrap();
        assert!(
            findings.iter().all(|found| found.status.is_none()),
            "{at}: {findings:?}"
        );
        let disk = disk.after_kill();
        disk.rename("/d".as_ref(), "/lost".as_ref()).unwrap();
        disk.rename("/copy".as_ref(), "/d".as_ref()).unwrap();
        assert_processed_whole(&open(&disk), at);
    }
}

#[test]
fn an_archive_keeps_the_input_that_a_processor_deletes_meanwhile() {
    for at in (0..300).step_by(3) {
        let (disk, manager) = outdated();
        let owner = Arc::new(Deleting {
            manager,
            countdown: at.into(),
        });
        let archive = Archive::of(WatchedFs::new(Arc::new(disk), owner), &["/d"]).unwrap();
        let disk = SimFs::new();
        archive.restore(&disk, &["/d"]).unwrap();
        assert_processed_whole(&open(&disk), at);
    }
}

fn assert_processed_whole(restored: &Manager, at: isize) {
    let [input, a, b] = ["in-0", "a-0", "b-0"].map(|name| log(restored, name));
    let next = restored.committed_offset(&input, "g").unwrap().unwrap();
    assert_eq!([a.end_offset(), b.end_offset()], [next; 2], "{at}");
    assert!(next >= input.start_offset().max(Offset(3)), "{at}");
}
