//! A follower's append of several batches can index an abort with a last stable offset beyond its marker, as in Kafka.

use std::sync::Arc;

use klog::unstable::format::batch::stamp;
use klog::unstable::inspect::Selection;
use klog::{
    AppendOptions, CleanOptions, CursorOptions, Isolation, LeaderEpoch, Log, Offset, Origin, RealFs,
};

use crate::support::engine::{Home, offsets, t0};
use crate::support::producing::{aborted, step};

/// Appends batches of one record each in one call.
fn follow(log: &Log, steps: &[&str]) {
    let mut all = Vec::new();
    for (offset, text) in (log.end_offset().0..).zip(steps) {
        let mut bytes = step(text).bytes();
        stamp(&mut bytes, Offset(offset), LeaderEpoch(0));
        all.extend(bytes);
    }
    let options = AppendOptions {
        origin: Origin::Replication,
        ..AppendOptions::default()
    };
    log.append_batches(&all, &options).unwrap();
}

/// The offsets of a committed read that fetches one batch at a time.
fn committed(log: &Arc<Log>) -> Vec<i64> {
    let options = CursorOptions {
        isolation: Isolation::TxnCommitted,
        read_bytes: 1,
        ..CursorOptions::default()
    };
    let mut cursor = log.cursor(Offset::ZERO, options);
    std::iter::from_fn(|| Some(cursor.next_records(1).unwrap().get(0)?.offset.0)).collect()
}

/// Verifies a copy, because a running owner may be changing the indexes of its active segment.
fn has_wrong_index(home: &Home) -> bool {
    let copy = home.copied();
    // The copy of an open log counts as crashed, and recovery would rebuild the index. So the finding is only a note.
    let flaws = Selection::in_dir(&copy.dir, None)
        .verify(&RealFs)
        .unwrap()
        .flaws;
    flaws
        .iter()
        .any(|flaw| flaw.path.extension() == Some("txnindex".as_ref()))
}

#[test]
fn a_transaction_before_that_offset_stays_aborted() {
    for is_truncated in [true, false] {
        let home = Home::new()
            .set("cleanup.policy", "compact")
            .set("internal.segment.bytes", 400);
        let manager = home.open();
        let log = t0(&manager);
        if is_truncated {
            follow(&log, &["T 1/0 0+1", "A 1/0 0", "P 1", "T 2/0 0+1"]);
            manager.truncate_to(&log, Offset(2)).unwrap();
            follow(&log, &["T 1/0 1+1"]);
        } else {
            follow(&log, &["T 1/0 0+1", "A 1/0 0", "T 1/0 1+1", "T 2/0 0+1"]);
            follow(&log, &["A 2/0 0"]);
        }
        assert_eq!(aborted(&log)[0], (0, "1:0..1 3".to_owned()));
        log.roll().unwrap();
        follow(&log, &["A 1/0 0"]);
        log.roll().unwrap();
        let overlapping = log.aborted_txns(Offset(2), Offset(3)).unwrap();
        assert!(overlapping.iter().any(|txn| txn.first_offset == Offset(2)));
        assert_eq!(committed(&log), [0; 0]);
        manager.clean(&log, &CleanOptions::default()).unwrap();
        assert_eq!(offsets(&log, 0), [0; 0]);
    }
}

#[test]
fn verify_accepts_that_offset_only_where_the_next_transaction_starts() {
    let home = Home::new();
    let manager = home.open();
    let log = t0(&manager);
    follow(&log, &["T 1/0 0+1", "A 1/0 0", "P 1", "T 2/0 0+1"]);
    assert!(!has_wrong_index(&home));
    manager.truncate_to(&log, Offset(2)).unwrap();
    assert!(has_wrong_index(&home));
    follow(&log, &["T 3/0 0+1", "T 2/0 0+1"]);
    assert!(has_wrong_index(&home));
}
