//! After a malformed log start offset checkpoint in a log without a manifest, deleted records are readable again. Their open transactions must hold back
//! committed reads, also if a producer snapshot was rebuilt without them.

use std::sync::Arc;

use klog::unstable::inspect::Selection;
use klog::{
    BackupOptions, ConfigSet, CursorOptions, FileSystem, Isolation, Manager, Offset, RealFs,
};

use crate::support::engine::{Home, t0};
use crate::support::producing::step;

/// A closed log with the offsets 3..7. Offset 0 is a deleted plain record, and 1..3 a deleted open transaction. The truncation
/// has rebuilt the producer state from the log start offset.
fn log_with_deleted_transaction() -> Home {
    let home = Home::new().with_klog_defaults();
    let manager = home.open();
    let log = t0(&manager);
    for text in ["P 1", "T 1/0 0+2", "P 1", "P 1", "P 1", "P 1"] {
        step(text).append(&log).unwrap();
    }
    manager.delete_records(&log, Offset(3)).unwrap();
    manager.truncate_as_replica(&log, Offset(6)).unwrap();
    log.roll().unwrap();
    step("P 1").append(&log).unwrap();
    log.roll().unwrap();
    manager.close().unwrap();
    home
}

fn corrupt_checkpoint(home: &Home) {
    home.remove(crate::crash::MANIFEST);
    std::fs::write(
        home.dir.join("log-start-offset-checkpoint"),
        "0\n1\nt 0 s\n",
    )
    .unwrap();
}

fn committed(manager: &Manager) -> Vec<i64> {
    let options = CursorOptions {
        isolation: Isolation::TxnCommitted,
        ..CursorOptions::stored()
    };
    let log = t0(manager);
    let mut cursor = log.cursor(log.start_offset(), options);
    std::iter::from_fn(|| Some(cursor.next_records(1).unwrap().get(0)?.offset.0)).collect()
}

fn back_up(from: &Home, to: &Home) {
    let fs: Arc<dyn FileSystem> = Arc::new(RealFs);
    let config = ConfigSet::broker().resolve().unwrap();
    let mut options = BackupOptions::default();
    options.overwrite = true;
    let targets = std::slice::from_ref(&to.dir);
    let selection = Selection::new(vec![from.dir.clone()], Vec::new());
    selection.copy(&fs, targets, &config, options).unwrap();
}

#[test]
fn the_owner_finds_the_open_transaction() {
    for is_clean in [true, false] {
        let home = log_with_deleted_transaction();
        corrupt_checkpoint(&home);
        if !is_clean {
            home.forget_marker();
        }
        let manager = home.open();
        assert_eq!(committed(&manager), [0]);
        manager.close().unwrap();

        let manager = home.open();
        assert_eq!(committed(&manager), [0]);
        step("A 1/0 0").append(&t0(&manager)).unwrap();
        assert_eq!(committed(&manager), [0, 3, 4, 5, 6]);
    }
}

#[test]
fn producers_and_transactions_of_deleted_segments_are_kept() {
    let (home, copy) = (Home::new().with_klog_defaults(), Home::new());
    let manager = home.open();
    let log = t0(&manager);
    for text in ["I 7/0 0+1", "T 8/0 0+1", "T 9/0 0+1"] {
        step(text).append(&log).unwrap();
    }
    log.roll().unwrap();
    step("T 9/0 1+1").append(&log).unwrap();
    log.roll().unwrap();
    step("P 1").append(&log).unwrap();
    manager.delete_records(&log, Offset(3)).unwrap();
    manager.close().unwrap();
    // At the active segment's base, from which a recovery starts, and at the end.
    let snapshots = |home: &Home| {
        [4, 5].map(|offset| {
            std::fs::read(home.dir.join(format!("t-0/{offset:020}.snapshot"))).unwrap()
        })
    };
    let before = snapshots(&home);
    assert_eq!(
        klog::unstable::format::snapshot::parse(&before[0])
            .unwrap()
            .len(),
        3
    );

    corrupt_checkpoint(&home);
    back_up(&home, &copy);
    assert_eq!(snapshots(&copy), before);
    home.open().close().unwrap();
    assert_eq!(snapshots(&home), before);
}

#[test]
fn a_read_only_manager_finds_the_open_transaction() {
    let home = log_with_deleted_transaction();
    let running = home.follow();
    assert_eq!(committed(&running), [3, 4, 5, 6]);
    corrupt_checkpoint(&home);
    running.refresh().unwrap();
    assert_eq!(committed(&running), [0]);
    assert_eq!(committed(&home.follow()), [0]);
}

#[test]
fn a_backup_has_the_open_transaction() {
    let (home, first, updated) = (
        log_with_deleted_transaction(),
        Home::new().with_klog_defaults(),
        Home::new(),
    );
    back_up(&home, &updated);
    corrupt_checkpoint(&home);
    for copy in [first, updated] {
        back_up(&home, &copy);
        let manager = copy.open();
        assert_eq!(committed(&manager), [0]);
        // This loads an older snapshot.
        manager
            .truncate_as_replica(&t0(&manager), Offset(6))
            .unwrap();
        assert_eq!(committed(&manager), [0]);
    }
}
