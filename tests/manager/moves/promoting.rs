//! A promoted future log has no record that was truncated or erased from its log.

use klog::ErrorKind;
use klog::manager::Pass;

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
                Some(target) => _ = manager.truncate_to(&log, Offset(target)).unwrap(),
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
