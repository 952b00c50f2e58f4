//! Commands that take a whole topic, their input, and the grouped help.
#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "a failure fails the test"
)]

use klog::partition_for_key;

use crate::brokers::assert_prints;
use crate::examples::Shell;

const APPEND: &str = "klog append data t --template '%k %v'";

#[test]
fn append_partitions_a_topic_by_key() {
    let shell = Shell::on("klog-0.1.0");
    assert_prints(
        &shell,
        &format!("{APPEND} --create # exits with 2"),
        "--partitions N",
    );
    let lines = "seq 200 | sed 's/.*/k& v/'";
    assert_prints(
        &shell,
        &format!("{lines} | {APPEND} --create --partitions 5"),
        "\nt-4 appended records=",
    );
    shell.run(&format!("{lines} | {APPEND}"));
    let stored = shell.run("klog cat data t --template '%p %k'");
    assert_eq!(stored.lines().count(), 400);
    for (number, key) in stored.lines().map(|line| line.split_once(' ').unwrap()) {
        assert_eq!(
            number,
            partition_for_key(key.as_bytes(), 5).unwrap().to_string()
        );
    }
    let keyless = shell.run("seq 1000 | klog append data t --template %v --batch-bytes 100");
    assert!(!keyless.contains("records=0"), "{keyless}");
    assert_prints(
        &shell,
        &format!("({lines}; echo bad) | {APPEND} --batch-bytes 100 # exits with 1"),
        "200 records were stored; resume at line 201",
    );
    shell.run(&format!("{APPEND} --keep-offsets # exits with 2"));
    shell.run(&format!("{APPEND} --create --partitions 4 # exits with 2"));
    assert_prints(
        &shell,
        &format!("rm -r data/t-2; {APPEND} # exits with 1"),
        "without t-2",
    );
}

#[test]
fn append_refuses_a_topic_whose_last_partition_is_elsewhere() {
    let shell = Shell::on("configured-broker");
    let line =
        "rm -r data/clicks-2; echo k v | klog append data clicks --template '%k %v' # exits with 1";
    assert_prints(&shell, line, "3 partitions in the cluster, not 2");
}

#[test]
fn append_names_the_rejected_line_and_refuses_an_implicit_tombstone() {
    let shell = Shell::on("klog-0.1.0");
    let append = "klog append data t-0 --create --format json --config cleanup.policy=compact";
    let lines =
        r#"seq 2000 | sed '901s/.*/{"value":"v"}/; s/^[0-9].*/{"key":"k","value":"&"}/' > in"#;
    assert_prints(
        &shell,
        &format!("{lines}; {append} < in # exits with 1"),
        "line 901 of standard input",
    );
    let implicit = format!(r#"echo '{{"key":"k"}}' | {append} # exits with 1"#);
    assert_prints(&shell, &implicit, "tombstone");
    let said = |line| shell.run(&format!("echo '{line}' | {append} 2>&1 >/dev/null"));
    assert_eq!(said(r#"{"key":"k","value":null}"#), "");
}

#[test]
fn ls_retain_and_clean_take_a_topic() {
    let shell = Shell::on("configured-broker");
    let listed = shell.run("klog ls data clicks --json");
    let rows: Vec<serde_json::Value> = listed
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect();
    assert_eq!(rows.len(), 3);
    assert!(rows[2]["topic"] == "clicks" && rows[2]["partition"] == 2 && rows[2]["end"] == 100);
    shell.run("klog ls data clicks-3 # exits with 1");
    let names = "| grep -o 'clicks-.\\|ledger' | xargs";
    for line in [
        "clean data clicks --config cleanup.policy=compact --roll",
        "retain data clicks --config retention.ms=1 --now-ms 2100-01-01",
    ] {
        assert_eq!(
            shell.run(&format!("klog {line} {names}")),
            "clicks-0 clicks-1 clicks-2\n"
        );
    }
    assert_eq!(
        shell.run("klog cat data clicks | wc -l; klog cat data ledger | wc -l"),
        "0\n100\n"
    );
}

#[test]
fn properties_may_come_from_a_pipe() {
    let shell = Shell::on("klog-0.1.0");
    let properties = "printf 'log.dirs=data\\ntopic.orders.retention.ms=5\\n'";
    for line in [
        format!("klog config orders --properties <({properties})"),
        format!("{properties} | klog config data orders --properties /dev/stdin"),
    ] {
        assert_prints(&shell, &line, "\nretention.ms=5 ");
    }
}

#[test]
fn an_oversized_properties_file_is_named() {
    let shell = Shell::on("klog-0.1.0");
    shell.run("head -c 16777217 /dev/zero > big.properties");
    for command in ["config data orders", "du data", "verify data"] {
        assert_prints(
            &shell,
            &format!("klog {command} --properties big.properties || true"),
            "big.properties has 16777217 bytes, more than the 16777216",
        );
    }
}

#[test]
fn append_explains_a_rejected_timestamp() {
    let shell = Shell::on("klog-0.1.0");
    let line = "echo 1700000000000000 v | klog append own t-0 --create --template '%T %v' || true";
    for part in [
        "1700000000000000 is outside the allowed range",
        "message.timestamp.after.max.ms=3600000",
    ] {
        assert_prints(&shell, line, part);
    }
}

#[test]
fn the_help_groups_every_command_by_task() {
    let help = Shell::on("klog-0.1.0").run("klog --help");
    let group = |title: &str| {
        let (_, rest) = help.split_once(&format!("== {title} ==\n")).unwrap();
        let entries = rest
            .lines()
            .take_while(|line| !line.is_empty() && !line.ends_with("=="))
            .filter(|line| !line.starts_with("   "));
        entries
            .map(|line| line.split_whitespace().next().unwrap())
            .collect::<Vec<_>>()
    };
    assert_eq!(group("Check and repair"), ["verify", "repair", "recover"]);
    // A command without a task would be listed here.
    assert_eq!(group("Get help"), ["man", "completions", "help"]);
}

#[test]
fn a_topic_needs_all_directories_of_its_program() {
    let shell = crate::examples::Shell::on("klog-0.1.0");
    shell.run("mkdir a b; klog append a,b u --create --partitions 2 --template %V; [ -d a/u-0 ] && [ -d b/u-1 ]");
    for line in [
        "cat a u",
        "get a u k",
        "append a u",
        "erase a u --key k --apply",
        "delete-topic a u --apply",
    ] {
        let said = shell.run(&format!("klog {line} 2>&1 # exits with 1"));
        assert!(said.contains("name them all"), "{line}: {said}");
    }
    shell.run("klog cat a u-0; klog cat a,b u");
}
