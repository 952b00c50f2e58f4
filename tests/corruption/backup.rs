//! `klog copy` is complete or fails, and never destroys the only copy of a record.

use crate::shell::run;

#[test]
fn corruption_fails_the_copy_and_the_other_logs_are_copied() {
    run("spoil d/$middle 300
        fails klog copy d b; said $middle; said incomplete
        [ $(records b ledger-0) = 25 ]; [ $(records b users-0) = 77 ]");
}

#[test]
fn a_corrupt_or_repaired_source_leaves_the_backup_whole() {
    for flag in ["", "--salvage"] {
        run(&format!(
            "klog copy d b; spoil d/$middle 300
            fails klog copy d b --force; said 'source is corrupt'
            klog repair d --apply {flag}
            fails klog copy d b; said --force
            seq 200 | klog append d ledger-0 --template %v
            fails klog copy d b
            [ $(records b ledger-0) = 100 ]
            klog copy d b --force; cmp <(klog cat d ledger-0) <(klog cat b ledger-0); klog verify b"
        ));
    }
}

#[test]
fn swapped_arguments_and_unrelated_logs_are_refused() {
    run(
        "klog copy d b; echo new | klog append d ledger-0 --template %v
        fails klog copy b d; [ $(records d ledger-0) = 101 ]
        mkdir o; echo x | klog append o ledger-0 --create --template %v
        cp -a d before; fails klog copy o d; diff -r d before
        fill x 1 10; fill y 1 500; fails klog copy y x; said 'log id'",
    );
}

#[test]
fn retention_is_followed_only_for_the_same_log() {
    run("fill s 1 300; klog copy s b; cp -a b anonymous; rm anonymous/t-0/klog.properties
        fill s 301 2000; klog retain s t-0 --config retention.bytes=4000
        klog copy s b; cmp <(klog cat s t-0) <(klog cat b t-0); cmp {s,b}/t-0/klog.properties
        fails klog copy s anonymous; said 'neither an id nor a batch'; [ $(records anonymous t-0) = 300 ]");
}

#[test]
fn a_segment_that_the_source_lost_stays_in_the_backup() {
    run("klog copy d b; rm d/$middle; fails klog copy d b; [ $(records b ledger-0) = 100 ]");
}

#[test]
fn corruption_in_the_backup_is_replaced() {
    run("klog copy d b; spoil b/$middle 300; klog copy d b; cmp {d,b}/$middle; klog verify b");
}

#[test]
fn only_a_whole_copy_has_the_brokers_metadata() {
    run(
        "klog copy d b; klog copy d b; klog verify b; cmp {d,b}/meta.properties
        for file in $metadata/{*.log,*.checkpoint,quorum-state}; do cmp $file b/${file#d/}; done
        klog copy d one ledger-0; [ ! -e one/meta.properties ]
        sed s/node.id=1/node.id=2/ d/meta.properties >one/meta.properties
        fails klog copy d one; grep node.id=2 one/meta.properties
        spoil $metadata/*290.log 3000; fails klog copy d b; said 290.log; klog verify b",
    );
}
