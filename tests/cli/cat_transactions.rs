//! `klog cat` on aborted and open transactions.

use crate::support::command::{Run, klog};
use crate::support::engine::{Home, log};
use crate::support::producing::step;

/// `t-0` has an aborted record at 0, a plain one at 2, an open transaction at 3 and a plain record at 4. `t-1` has one record.
fn written() -> Home {
    let home = Home::new().with_klog_defaults();
    let manager = home.open();
    for text in ["T 1/0 0+1", "A 1/0 0", "P 1", "T 7/0 0+1", "P 1"] {
        step(text).append(&log(&manager, "t-0")).unwrap();
    }
    step("P 1").append(&log(&manager, "t-1")).unwrap();
    manager.close().unwrap();
    home
}

fn cat(home: &Home, args: &str) -> Run {
    let dir = home.dir.to_str().unwrap();
    klog(
        ["cat", dir, "--template=%p:%o"]
            .into_iter()
            .chain(args.split(' ')),
    )
}

#[test]
fn aborted_records_are_skipped_and_an_open_transaction_fails_after_the_other_partitions() {
    let home = written();
    for args in ["t", "t --last 5", "t --group g"] {
        let run = cat(&home, args);
        assert_eq!((run.code, &*run.stdout), (1, "0:2\n1:0\n"), "{run:?}");
        assert!(
            run.stderr
                .contains("producer 7 stops the read of t-0 at offset 3"),
            "{run:?}"
        );
    }
    assert_eq!(cat(&home, "t --group g").stdout, "");
}

#[test]
fn a_stated_isolation_or_an_earlier_end_is_no_error() {
    let home = written();
    for (args, printed) in [
        ("t-0 --committed", "0:2\n"),
        ("t-0 --to 3", "0:2\n"),
        ("t-0 --to 2", ""),
        ("t-0 --uncommitted", "0:0\n0:2\n0:3\n0:4\n"),
        ("t-0 --config klog.defaults=kafka", "0:0\n0:2\n0:3\n0:4\n"),
    ] {
        let run = cat(&home, args);
        assert_eq!((run.code, &*run.stdout), (0, printed), "{args}: {run:?}");
    }
}
