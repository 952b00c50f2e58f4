//! `klog erase`.
#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "a failure fails the test"
)]

use std::fs;

use crate::brokers::assert_prints;
use crate::examples::Shell;
use crate::removal::plan_and_apply;

/// It has no repetition, so every codec but gzip stores it literally. The test also searches the decompressed records.
const SECRET: &str = "Zq8#vK2!xW";

#[test]
fn no_file_holds_the_value_afterwards_in_any_codec() {
    for codec in ["none", "gzip", "snappy", "lz4", "zstd"] {
        let shell = Shell::on("klog-0.1.0");
        // The key is alone in a batch, among others, below the log start offset, and in the active segment.
        shell.run(&format!(
            "add() {{ printf '%s\\n' \"$@\" | klog append app t-0 --create --template '%k %v' --codec {codec} \\
                 --config internal.segment.bytes=200; }}
             add 'me {SECRET}' 'a 1' 'a 2'; add 'me {SECRET}'; add 'b 3' 'mee 4'; add 'a 5' 'me {SECRET}' 'c 6'
             klog delete-records app t-0 --before 1 --apply; klog copy app backup"
        ));
        let holders = |dir: &str| {
            let files = fs::read_dir(shell.path().join(dir)).unwrap();
            let contents = files.map(|file| fs::read(file.unwrap().path()).unwrap());
            let holds = |bytes: &Vec<u8>| {
                bytes
                    .windows(SECRET.len())
                    .any(|part| part == SECRET.as_bytes())
            };
            contents.filter(holds).count()
        };
        let decoded = || {
            let dump = shell.run(
                "for file in app/t-0/*.log*; do klog dump-log --print-data-log --files $file; done",
            );
            dump.matches(SECRET).count()
        };
        assert!(
            decoded() == 3 && (codec == "gzip" || holders("app/t-0") > 0),
            "{codec}"
        );
        let plan = plan_and_apply(&shell, "klog erase app t --key me");
        assert!(plan.starts_with("erase t-0 records=3 "), "{plan}");
        assert_eq!((decoded(), holders("app/t-0")), (0, 0), "{codec}");
        assert_eq!(
            shell.run("klog verify app >&2; klog cat app t-0 --template '%o %k %v'"),
            "1 a 1\n2 a 2\n4 b 3\n5 mee 4\n6 a 5\n8 c 6\n"
        );
        shell.run("klog copy app backup; cmp <(klog cat app t-0) <(klog cat backup t-0)");
    }
}

#[test]
fn transactions_and_old_formats_keep_their_other_records() {
    for (fixture, name, key) in [
        ("kafka-4.4.0-broker", "payments-0", "acct-7"),
        ("kafka-legacy", "old-mixed-0", ""),
        ("kafka-legacy", "old-m0-gzip-0", ""),
    ] {
        let shell = Shell::on(fixture);
        // The old logs have no leader epoch checkpoint, which a repair builds.
        shell.run(&format!(
            "klog recover data; klog repair data {name} --apply"
        ));
        let records = |filter: &str| {
            shell.run(&format!(
                "for more in --uncommitted --committed; do klog cat data {name} $more; done {filter}
                 klog transactions data {name} --now-ms 0; klog producers data {name}"
            ))
        };
        let expected = records(&format!("| awk -F'\\t' '$3 != \"{key}\"'"));
        assert_ne!(records(""), expected);
        shell.run(&format!(
            "klog erase data {name} --key '{key}' --apply; klog verify data {name}"
        ));
        assert_eq!(records(""), expected, "{name}");
    }
}

#[test]
fn it_says_what_it_cannot_reach_and_stops_at_corruption() {
    let shell = Shell::on("klog-0.1.0");
    shell.run("printf X | dd of=data/orders-0/00000000000000000012.log bs=1 seek=70 conv=notrunc");
    let erase = "klog erase data orders-0 --key-base64 /g== --tombstone --apply";
    assert_prints(
        &shell,
        &format!("{erase} # exits with 1"),
        "00000000000000000012.log",
    );
    shell.run("klog repair data --salvage --apply");
    shell.run("mv data.quarantine-* saved");
    assert_prints(&shell, erase, " tombstone=30\n");
    assert_eq!(
        shell.run("klog cat data orders-0 --template '%o %k %v' | grep xfe"),
        "30 \\xfe \\N\n"
    );
    shell.run("touch data/klog.journal.rejected");
    assert_prints(
        &shell,
        "klog erase data orders --key order-7",
        "replicas, backups",
    );
    shell.run("echo order-7 | tee data/klog.journal.rejected >> saved/orders-0/00000000000000000012.log; mv saved data.quarantine-1");
    for part in [
        "/data.quarantine-1/orders-0 may hold",
        "klog.journal.rejected may hold",
    ] {
        assert_prints(
            &shell,
            "klog erase data orders --key order-7 # exits with 1",
            part,
        );
    }
}

#[test]
fn a_key_is_taken_as_cat_prints_it_or_verbatim() {
    let shell = Shell::on("klog-0.1.0");
    shell.run(r"printf '%s v\n' '\x00\x07' 'corp\\tom' 'a\tb' 'a\\tb' | klog append app t-0 --create --template '%k %v'");
    assert_eq!(shell.run(r"klog get app t '\x00\x07' --template %o; klog cat app t --key '\x00\x07' --template %o"), "0\n0\n");
    for key in [r"\x00\x07", r"corp\tom"] {
        let erase = format!("klog erase app t --key '{key}'");
        assert_eq!(
            plan_and_apply(&shell, &erase),
            "erase t-0 records=1 segments=1\n"
        );
        assert_prints(&shell, &erase, "warning: no record");
    }
    assert_prints(
        &shell,
        r"klog erase app t --key 'a\tb' --apply # exits with 1",
        "matches two keys",
    );
    assert_eq!(shell.run("klog cat app t --template %o"), "2\n3\n");
}

#[test]
fn several_topics_and_their_deleted_logs_are_erased_and_a_tombstone_can_follow() {
    const DELETED: &str = "0123456789abcdef0123456789abcdef-delete";
    let shell = Shell::on("klog-0.1.0");
    shell.run(&format!(
        "for topic in t u kept; do echo 'me secret' | klog append app $topic --create --partitions 3 --template '%k %v'; done
         for n in 0 1 2; do cp -r app/t-$n app/gone-$n.{DELETED}; done"
    ));
    let home = shell.run("klog cat app t --template '%p me'");
    shell.run("klog erase app t typo --key me --apply # exits with 1");
    assert_prints(&shell, "klog erase app gone --key me", "is a deleted log");
    assert_eq!(plan_and_apply(&shell, "klog erase app gone --key me"), "");
    assert_eq!(
        plan_and_apply(&shell, "klog erase app t u --key me")
            .matches("records=1")
            .count(),
        2
    );
    assert_eq!(shell.run("grep -rl secret app | cut -d- -f1"), "app/kept\n");
    plan_and_apply(&shell, "klog erase app t --key me --tombstone");
    assert_eq!(shell.run("klog cat app t --template '%p %k%V'"), home);
}

#[test]
fn erasing_the_end_of_an_old_segment_loses_no_offset() {
    Shell::on("kafka-legacy").run(
        r#"log=old-m1-lz4-0; mkdir app; mv data/$log app; klog recover app; klog copy app backup
           klog erase app $log --key "$(klog cat app $log --to 2214 --last 1 --template %k)" --apply
           klog verify app; klog copy app backup; cmp <(klog cat app $log) <(klog cat backup $log)"#,
    );
}

#[test]
fn a_backup_can_be_updated_after_an_erasure_in_it() {
    Shell::on("klog-0.1.0").run(
        "klog cat data users --group first; klog recover data
         klog cat data users --group second -n 5; klog copy data backup
         klog groups data --group first --reset-offsets --all-topics --to-earliest --apply
         echo 'order-7 later' | klog append data users-0 --template '%k %v'
         klog erase data users --key order-7 --tombstone --apply; klog erase backup users --key order-7 --apply
         klog copy data backup; cmp <(klog cat data users) <(klog cat backup users)",
    );
}

#[test]
fn a_removed_tombstone_is_dated_after_its_value_was_gone() {
    let shell = Shell::on("klog-0.1.0");
    let times = shell.run(
        "{ echo '{\"key\":\"me\",\"value\":\"v\"}'; seq -f '{\"key\":\"%g\",\"value\":\"v\"}' 100000
           echo '{\"key\":\"me\",\"value\":null}'; } |
             klog append app t-0 --create --format json --config t:cleanup.policy=compact > /dev/null
         klog erase app t --key me --apply > /dev/null
         stat --format %.3Z app/t-0/00000000000000000000.log | tr -d .
         sed -n 's/^tombstones.removed=100001@.*,//p' app/t-0/klog.properties",
    );
    let times: Vec<i64> = times.lines().map(|line| line.parse().unwrap()).collect();
    assert!(times[0] <= times[1], "{times:?}");
}
