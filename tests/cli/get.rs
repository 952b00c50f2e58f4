//! `klog get`.

use std::collections::BTreeMap;

use crate::brokers::assert_prints;
use crate::examples::Shell;

#[test]
fn it_finds_a_key_in_whichever_partition_holds_it() {
    let shell = Shell::on("klog-0.1.0");
    for partition in 0..3 {
        let line = format!(
            "echo 100{partition} k v{partition} | klog append app t-{partition} --create --template '%T %k %v'"
        );
        let found = shell.run(&format!("{line} >&2; klog get app t k --print-partition"));
        assert_eq!(
            found,
            format!("t-{partition}\t0\t100{partition}\tk\tv{partition}\n")
        );
    }
    assert_prints(
        &shell,
        "klog get app t aw== --base64 --format json",
        r#"{"topic":"t","partition":2,"#,
    );
    shell.run(
        r"echo '2000 k \N' | klog append app t-0 --template '%T %k %v'; echo log.dirs=$PWD/app > p",
    );
    assert_prints(
        &shell,
        "klog get app t k # exits with 3",
        "absent from the 3 local partitions of t",
    );
    assert_eq!(
        shell.run("klog get t-1 k --properties p --template %V"),
        "v1\n"
    );
    assert_prints(
        &shell,
        "klog get app u k # exits with 1",
        "there is no topic",
    );
    assert_prints(
        &shell,
        "klog get app t k --base64 # exits with 2",
        "not valid base64",
    );
    assert_prints(
        &shell,
        "klog get app t k --format raw # exits with 2",
        "--template %V",
    );
}

#[test]
fn it_prints_the_last_committed_record_in_a_brokers_directory() {
    let shell = Shell::on("kafka-4.4.0-broker");
    // Offsets 332 to 341 are in no transaction, and follow one that is open.
    let committed = shell.run(
        "klog cat data payments-0 --committed; klog cat data payments-0 --uncommitted --from 332 --count 10",
    );
    let field = |line: &str, n| line.split('\t').nth(n).unwrap().to_owned();
    let mut latest: BTreeMap<_, _> = committed
        .lines()
        .map(|line| (field(line, 2), line))
        .collect();
    latest.remove(r"\N");
    assert!(latest.len() > 10);
    for (key, line) in latest {
        let (status, expected) = if field(line, 3) == r"\N" {
            (3, String::new())
        } else {
            (0, format!("{line}\n"))
        };
        assert_eq!(
            shell.run(&format!(
                "klog get data payments '{key}' # exits with {status}"
            )),
            expected
        );
    }
    shell.run("klog get data payments acct-open-2 # exits with 3");
    assert_prints(
        &shell,
        "klog get data edge k --max-batch-bytes 20000 # exits with 1",
        "raise --max-batch-bytes",
    );
}

#[test]
fn a_key_is_not_absent_if_it_may_be_on_another_broker() {
    let shell = Shell::on("configured-broker");
    shell.run("echo k v | klog append data clicks-0 --template '%k %v'; rm -r data/clicks-2");
    for task in ["other", "other --wait --timeout 1ms", "--count", "--all"] {
        let line = format!("klog get data clicks {task} # exits with 1");
        assert_prints(&shell, &line, "3 partitions in the cluster, not 2");
    }
    assert_eq!(shell.run("klog get data clicks k --template %v"), "v\n");
    shell.run("klog get data clicks-0 other # exits with 3");
}

#[test]
fn corruption_is_an_error_and_not_an_absent_key() {
    for segment in [
        "data/orders-0/00000000000000000012.log",
        "$(find data/orders-0 -name '*.log' -size +0 | sort | tail -1)",
    ] {
        for marker in [
            "",
            "rm data/.kafka_cleanshutdown data/recovery-point-offset-checkpoint",
        ] {
            let shell = Shell::on("klog-0.1.0");
            shell.run(&format!(
                "printf X | dd of={segment} bs=1 seek=70 conv=notrunc; {marker}"
            ));
            assert_prints(
                &shell,
                "klog get data orders nobody # exits with 1",
                "CORRUPT_MESSAGE",
            );
        }
    }
}

#[test]
fn all_prints_the_current_record_of_each_key() {
    let shell = crate::examples::Shell::on("klog-0.1.0");
    shell.run(r"printf '%s\n' 'a 1' 'b 2' 'c 3' 'a 4' 'b \N' '\N 5' | klog append app t --create --partitions 2 --template '%k %v'");
    assert_eq!(
        shell.run("klog get app t --all --template '%k %v' | sort"),
        "a 4\nc 3\n"
    );
    shell.run("klog get app t a --all # exits with 2");
}

#[test]
fn it_lists_and_counts_a_range_in_key_order_and_prints_the_history_of_a_key() {
    let shell = Shell::on("klog-0.1.0");
    shell.run(r"printf '%s\n' 'uk/c 1' 'uk/b 2' 'fr/a 3' 'uk/c 4' 'uk/b \N' 'uk/a 5' 'uk/c 6' | klog append app t --create --partitions 2 --template '%k %v'");
    let get = |options: &str| shell.run(&format!("klog get app t --template %v {options} | xargs"));
    assert_eq!(get("--prefix ''"), "3 5 6\n");
    assert_eq!(get("--all --limit 2"), "3 5\n");
    assert_eq!(get("--prefix uk/ --after uk/a"), "6\n");
    assert_eq!(get("--start uk/a --end uk/c"), "5\n");
    assert_eq!(get("--prefix dWsv --base64 --count"), "2\n");
    assert_eq!(get("--count"), "3\n");
    assert_eq!(get("--prefix zz"), "\n");
    assert_eq!(get("uk/c --history"), "1 4 6\n");
    assert_eq!(get("uk/c --history --from 1 --limit 1"), "4\n");
    shell.run("klog get app t zz --history # exits with 3");
    for invalid in [
        "uk/c --prefix uk",
        "uk/c --limit 1",
        "uk/c --from 1",
        "--history",
    ] {
        shell.run(&format!("klog get app t {invalid} # exits with 2"));
    }
}

#[test]
fn it_lists_keys_and_prints_a_history_in_reverse() {
    let shell = Shell::on("klog-0.1.0");
    shell.run(r"printf '%s\n' 'uk/c 1' 'uk/b 2' 'fr/a 3' 'uk/c 4' 'uk/b \N' 'uk/a 5' 'uk/c 6' | klog append app t --create --partitions 1 --template '%k %v'");
    let get = |options: &str| {
        shell.run(&format!(
            "klog get app t --template %v --reverse {options} | xargs"
        ))
    };
    assert_eq!(get("--all"), "6 5 3\n");
    assert_eq!(get("--prefix uk/ --after uk/c"), "5\n");
    assert_eq!(get("--end uk/c --limit 1"), "5\n");
    assert_eq!(get("uk/c --history"), "6 4 1\n");
    assert_eq!(get("uk/c --history --before 6 --limit 1"), "4\n");
    shell.run("klog get app t uk/c --history --reverse --before 0 # exits with 3");
    for invalid in [
        "uk/c --reverse",
        "--count --reverse",
        "uk/c --history --reverse --from 1",
        "uk/c --history --before 1",
        "--all --reverse --before 1",
    ] {
        shell.run(&format!("klog get app t {invalid} # exits with 2"));
    }
}

#[test]
fn it_waits_for_a_record_of_a_key() {
    let shell = Shell::on("klog-0.1.0");
    let append = |lines: &str| {
        format!(
            r"printf '%s\n' {lines} | klog append app t --create --partitions 1 --template '%k %v' >&2"
        )
    };
    shell.run(&append("'k 1'"));
    assert_eq!(shell.run("klog get app t k --wait --template %v"), "1\n");
    for wait in ["k --after-offset 0", "absent"] {
        let line = format!("klog get app t {wait} --wait --timeout 10ms # exits with 3");
        assert_prints(&shell, &line, "had no new record in t in time");
    }
    let (other, own) = (append(r"'other 2' 'k \N'"), append("'k 3'"));
    let wait = "klog get app t k --wait --after-offset 0 --timeout 60s --template %v";
    assert_eq!(
        shell.run(&format!("{wait} & {other}; {own}; wait $!")),
        "3\n"
    );
    for invalid in [
        "--all --wait",
        "k --history --wait",
        "k --timeout 1s",
        "k --after-offset 1",
    ] {
        shell.run(&format!("klog get app t {invalid} # exits with 2"));
    }
}

#[test]
fn it_uses_the_index_of_a_store_and_erase_removes_that() {
    let shell = Shell::on("keys-v1");
    let files = || shell.run("find data -name '*.keys' | sort | xargs -r cksum");
    let before = files();
    assert_eq!(
        shell.run("klog get data t --prefix key-0001 --count"),
        "100\n"
    );
    assert_eq!(
        shell.run("klog get data t key-000007 --template %V | xargs"),
        "new\n"
    );
    assert_eq!(
        shell.run("klog get data h key-000007 --history --template %V | xargs"),
        "old new\n"
    );
    assert_eq!(
        shell.run("klog get data h --prefix key | wc -l").trim(),
        "1000"
    );
    let refusal = shell.run("klog get data t key-000007 --history 2>&1 # exits with 1");
    assert!(refusal.contains("use a history"), "{refusal}");
    assert!(!shell.run("klog verify data 2>&1").contains("klog-keys"));
    assert!(!before.is_empty() && files() == before);
    shell.run("klog erase data t h --key key-000007 --apply");
    assert_eq!(files(), "");
    assert_eq!(shell.run("klog get data t --count"), "999\n");
}
