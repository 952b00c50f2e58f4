//! A promoted future log has no record that was truncated or erased from its log.

use klog::unstable::io::OpenMode;
use klog::unstable::io::sim::{Fault, OpKind};
use klog::{ErrorKind, Pass};

use super::*;

/// Copies the whole log, calls `last` inside the move, and cancels it.
fn copy(manager: &Manager, log: &Arc<Log>, last: impl Fn()) {
    let mut steps = 0;
    let moved = manager.move_log(log, Path::new(B), || {
        steps += 1;
        if steps <= 2 {
            return Ok(());
        }
        last();
        Err(Error::new(ErrorKind::Cancelled, "enough"))
    });
    assert_eq!(moved.unwrap_err().kind(), ErrorKind::Cancelled);
}

/// The offsets of the copy, if the process is killed and the log's directory is lost.
fn promoted(two: &Two) -> Vec<i64> {
    let alone = Two::on(two.disk.after_kill()).try_open_in(&[B]).unwrap();
    let log = alone.promote_future(&t0()).unwrap();
    content(&log)
        .records
        .iter()
        .map(|record| record.0)
        .collect()
}

#[test]
fn a_truncation_reaches_the_future_log() {
    // The offsets 3 to 7 are one batch. `None` is a full truncation.
    for (target, kept) in [
        (Some(9), 9),
        (Some(8), 8),
        (Some(5), 3),
        (Some(0), 0),
        (None, 0),
    ] {
        for is_during_move in [false, true] {
            let two = Two::new();
            let manager = two.open();
            let log = log_in(&manager, A);
            fill(&log, 3);
            engine::append(&log, &engine::five(NOW));
            fill(&log, 1);
            let truncate = || match target {
                Some(target) => _ = manager.truncate_as_replica(&log, Offset(target)).unwrap(),
                None => manager.truncate_fully(&log, Offset(20), None).unwrap(),
            };
            if is_during_move {
                copy(&manager, &log, truncate);
            } else {
                copy(&manager, &log, || ());
                truncate();
            }
            assert_eq!(promoted(&two), (0..kept).collect::<Vec<_>>(), "{target:?}");
            fill(&log, 2);
            let before = content(&log);
            move_to(&manager, &log, B).unwrap();
            assert_eq!(content(&log), before);
        }
    }
}

#[test]
fn an_erasure_empties_a_future_log_that_has_the_key() {
    let two = Two::new();
    let manager = two.open();
    let log = log_in(&manager, A);
    engine::append(&log, &[rec(NOW, "k", "secret"), rec(NOW, "other", "v")]);
    copy(&manager, &log, || ());
    manager
        .erase_key(&log, b"absent", Pass::Apply, None)
        .unwrap();
    manager.erase_key(&log, b"k", Pass::DryRun, None).unwrap();
    assert_eq!(promoted(&two), [0, 1]);
    manager.erase_key(&log, b"k", Pass::Apply, None).unwrap();
    assert!(promoted(&two).is_empty());
    for (path, bytes) in two.disk.files_below(Path::new("/")) {
        assert!(
            !bytes.windows(6).any(|w| w == b"secret"),
            "{}",
            path.display()
        );
    }
}

/// Copies the offsets 0 to 8, of which 3 to 7 are one batch. Then changes the log while the copy is offline.
fn changed_while_offline(change: impl FnOnce(&Manager, &Arc<Log>)) -> Two {
    let two = Two::new();
    let manager = two.open();
    let log = log_in(&manager, A);
    fill(&log, 2);
    engine::append(&log, &[rec(NOW, "erased", "secret")]);
    engine::append(&log, &engine::five(NOW));
    fill(&log, 1);
    copy(&manager, &log, || ());
    manager.close().unwrap();
    two.disk.inject(Fault::once(OpKind::SyncDir, B, libc::EIO));
    let manager = two.open();
    assert!(manager.dirs()[1].failure.is_some());
    change(&manager, &manager.log(&t0()).unwrap());
    manager.close().unwrap();
    two
}

/// The offsets of the copy after a startup with both directories.
fn kept_by_startup(two: &Two) -> Vec<i64> {
    let manager = two.open();
    assert!(manager.failed_logs().is_empty());
    assert!(
        two.disk
            .stat(&Path::new(A).join("t-0/klog.outdated"))
            .is_err()
    );
    promoted(two)
}

#[test]
fn startup_gives_a_future_log_the_truncation_that_it_missed() {
    for (target, kept) in [
        (Some(9), 9),
        (Some(8), 8),
        (Some(5), 3),
        (Some(0), 0),
        (None, 0),
    ] {
        for appended in [0, 12] {
            let two = changed_while_offline(|manager, log| {
                match target {
                    Some(target) => _ = manager.truncate_as_replica(log, Offset(target)).unwrap(),
                    None => manager.truncate_fully(log, Offset(20), None).unwrap(),
                }
                for _ in 0..appended {
                    engine::append(log, &[rec(NOW, "k", "later")]);
                }
            });
            let expected: Vec<_> = (0..kept).collect();
            assert_eq!(kept_by_startup(&two), expected, "{target:?} {appended}");
        }
    }
}

#[test]
fn startup_removes_a_key_that_was_erased_while_the_future_log_was_offline() {
    let two = changed_while_offline(|manager, log| {
        manager
            .erase_key(log, b"erased", Pass::Apply, None)
            .unwrap();
    });
    assert!(kept_by_startup(&two).is_empty());
    for (path, bytes) in two.disk.files_below(Path::new("/")) {
        assert!(
            !bytes.windows(6).any(|w| w == b"secret"),
            "{}",
            path.display()
        );
    }
}

#[test]
fn startup_gives_a_future_log_the_truncation_that_its_killed_move_missed() {
    let two = Two::new();
    let manager = two.open();
    let log = log_in(&manager, A);
    fill(&log, 9);
    let killed = std::cell::OnceCell::new();
    copy(&manager, &log, || {
        for target in [4, 6] {
            manager.truncate_as_replica(&log, Offset(target)).unwrap();
            fill(&log, 4);
        }
        killed.get_or_init(|| Two::on(two.disk.after_kill()));
    });
    assert_eq!(kept_by_startup(killed.get().unwrap()), [0, 1, 2, 3]);
    // The cancelled move has truncated it, and leaves nothing for a startup to do.
    assert!(two.disk.stat(&log.dir().join("klog.outdated")).is_err());
}

#[test]
fn startup_keeps_a_future_log_whose_log_has_lost_records() {
    let losses: [fn(&dyn klog::unstable::io::File); 3] = [
        |segment| segment.set_len(0).unwrap(),
        |segment| segment.set_len(100).unwrap(),
        |segment| segment.write_at(b"?", 65).unwrap(),
    ];
    for lose in losses {
        let mut two = changed_while_offline(|_, _| ());
        let segment = Path::new(A).join("t-0/00000000000000000000.log");
        lose(&*two.disk.open(&segment, OpenMode::ReadWrite).unwrap());
        // By default the log fails, which keeps the copy too.
        drop(two.open().close());
        two.keys.push(("klog.on.corruption", "truncate".to_owned()));
        assert_eq!(kept_by_startup(&two), (0..9).collect::<Vec<_>>());
    }
}
