//! `klog copy` is complete or fails, and never destroys the only copy of a record.

use crate::shell::run;

#[test]
fn corruption_fails_the_copy_and_the_other_logs_are_copied() {
    run("spoil d/$middle 300
        fails klog copy d b; said $middle; said incomplete
        [ $(records b ledger-0) = 25 ]; [ $(records b users-0) = 77 ]");
}

#[test]
fn corruption_below_the_log_start_offset_does_not_empty_a_crashed_log() {
    run("fill s 1 100; klog delete-records s t-0 --before 50 --apply
        rm s/.kafka_cleanshutdown; spoil s/t-0/$first.log 100
        fails klog copy s b; said incomplete
        [ $(records s t-0 --skip-corrupt) = 50 ]");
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

#[test]
fn a_deleted_log_is_reported_and_pruned_on_request() {
    run("fill s 1 9; echo x | klog append s u-0 --create --template %v; klog copy s b; rm -r s/u-0
        fails klog copy s b --prune; said 'u-0 is missing'; [ -d b/u-0 ]; klog repair s --apply
        fails klog copy s b --prune; [ -s b/u-0/$first.log ]; klog delete-topic s u --apply
        klog copy s b >out 2>&1; said 'u-0.*--prune'; [ -d b/u-0 ]
        cp -a s bad; spoil bad/t-0/$first.log 70; fails klog copy bad b --prune; [ -d b/u-0 ]
        klog copy s b --prune >out; said 'removed u-0'; [ ! -e b/u-0 ]; klog verify b
        klog delete-topic s t --apply; fails klog copy s b --prune; klog copy s b >out 2>&1; said 'no logs'; [ -d b/t-0 ]");
}

#[test]
fn a_target_inside_the_source_and_an_unmounted_source_are_refused() {
    run("ln -s d link; for to in d/backup-20260131 link/new/b; do fails klog copy d $to; said inside; done
        [ ! -e d/backup-20260131 ]; [ ! -e d/new ]
        mkdir -p unmounted/lost+found; fails klog copy unmounted b; said mounted; [ ! -e b ]");
}

#[test]
fn a_copy_of_one_topic_says_that_it_lacks_the_positions() {
    run(
        "fill s 1 9; klog groups s --group g --reset-offsets --topic t --to-latest --apply; klog recover s
        klog copy s b t >out 2>&1; said 'offsets.*not copied'
        klog copy s b t __consumer_offsets >out 2>&1; never 'not copied'",
    );
}

#[test]
fn quarantines_are_as_private_as_their_source() {
    run(
        "umask 022; open() { [ -z \"$(find \"$@\" -type f -perm /077)\" ] || return 0; return 1; }
        chmod 600 d/ledger-0/*; spoil d/$middle 300; cp -a d e
        klog repair d --apply --quarantine q; [ -d q/ledger-0 ]; [ $(stat -c %a q) = 700 ]
        rm e/.kafka_cleanshutdown e/recovery-point-offset-checkpoint; klog recover e
        [ -d e/ledger-0/klog-quarantine ]; fails open e/ledger-0/klog-quarantine",
    );
}

#[test]
fn verify_reports_a_partition_that_has_vanished() {
    run(
        "mkdir e; mv d/ledger-0 e; klog verify d,e >out; never 'is missing, but'
        fails klog verify d; said 'damage d/ledger-0.*checkpoints'
        klog recover d; klog verify d >out; said 'note d/ledger-0.*metadata assigns'",
    );
}
