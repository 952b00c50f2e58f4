//! `klog verify` and the other commands on directories as operators have them.

use crate::shell::run;
use crate::support::command::klog;
use crate::support::engine::{Home, NOW, append, five, offsets, t0};

#[test]
fn what_stops_a_broker_is_damage() {
    for (harm, name) in [
        ("spoil $metadata/*290.log 3000", "290.log"),
        ("spoil $metadata/*288-*.checkpoint 1000", "checkpoint"),
        ("truncate -s -75 $metadata/*288-*.checkpoint", "footer"),
        ("rm $metadata/*.checkpoint", "no snapshot"),
        ("truncate -s 50 $metadata/quorum-state", "quorum-state"),
        ("rm d/meta.properties", "meta.properties"),
        (": >d/meta.properties", "meta.properties"),
        ("mkdir d/lost+found", "lost+found"),
        ("cp -a d/ledger-0 d/ledger-0.bak", "ledger-0.bak"),
        ("touch d/ledger-0/notes.log", "notes.log"),
        ("touch d/ledger-0/._$first.log", "/._0"),
    ] {
        run(&format!(
            "klog verify d; {harm}; fails klog verify d; said '^damage.*{name}'"
        ));
    }
    run(
        "fill a 1 10; mkdir a/lost+found; klog verify a >out; said '^note.*lost+found.*does not start'",
    );
}

#[test]
fn offsets_in_tiered_storage_are_not_missing() {
    run(
        r"fill a 1 500; rm a/t-0/$first.* a/t-0/klog.properties a/t-0/*.deleted; printf '0\n1\nt 0 0\n' >a/log-start-offset-checkpoint
        fails klog verify a; mkdir a/remote-log-index-cache; klog verify a",
    );
}

#[test]
fn index_entries_of_older_brokers_are_not_damage() {
    let home = Home::new().set("index.interval.bytes", 100);
    let manager = home.open();
    for i in 0..20 {
        append(&t0(&manager), &five(NOW + 10 * i));
    }
    manager.close().unwrap();
    // They name the first record of the batch.
    for (name, size, low_byte) in [("0.index", 8, 3), ("0.timeindex", 12, 11)] {
        let mut index = home.read(name);
        index
            .chunks_mut(size)
            .for_each(|entry| entry[low_byte] -= 4);
        home.write(name, index);
    }
    let verify = || klog(["verify", home.dir.to_str().unwrap()]);
    assert_eq!(verify().code, 0, "{}", verify().stdout);
    assert_eq!(
        offsets(&t0(&home.follow()), 42),
        (42..100).collect::<Vec<_>>()
    );
    home.flip("0.timeindex", 7);
    assert_eq!(verify().code, 1);
}

#[test]
fn a_dangling_link_fails_its_partition_in_every_command() {
    for link in ["d/ledger-0", "d/$middle"] {
        run(&format!(
            "mv {link} away; ln -s /nonexistent/disk {link}
            for command in 'verify d' 'ls d' 'stat d' 'cat d ledger-0' 'copy d b' 'recover d' 'repair d --apply' \
                'transactions d' 'producers d ledger-0' 'append d ledger-0 --create'; do
                fails klog $command; said dangling
            done
            rm {link}; mv away {link}; [ $(records d ledger-0) = 100 ]"
        ));
    }
}

#[test]
fn an_unreadable_partition_does_not_stop_verify() {
    run(
        "rm d/clicks-0/partition.metadata; mkdir d/clicks-0/partition.metadata; spoil d/$middle 300
        fails klog verify d; said '^damage d/clicks-0'; said $middle
        fails klog verify d legder-0; said legder-0",
    );
}

#[test]
fn read_only_commands_claim_no_change() {
    run("rm d/ledger-0/$first.timeindex; touch d/ledger-0/{$first.log.cleaned,00000000000000007777.index}
        for command in 'ls d' 'dump d' 'stat d' 'cat d ledger-0' 'copy d b' 'retain d --dry-run --config ledger:retention.ms=1'; do
            klog $command 2>out >/dev/null; said 'would remove'; never 'repaired|removed|rebuilt'
        done
        klog report d -o out; said 'would remove'
        klog recover d 2>out; said 'repaired: ledger-0: removed'");
}

#[test]
fn a_path_at_the_wrong_level_is_refused_with_the_right_one() {
    run("mkdir top; mv d top/kafka-0; cp -a top before
        for command in verify ls dump stat recover retain clean transactions 'repair --apply' 'copy before/kafka-0'; do
            fails klog $command top/kafka-0/ledger-0; said 'log directory /.*/top/kafka-0 instead'
            fails klog $command top; said 'pass top/kafka-0 instead'
        done
        diff -r top before");
}
