//! `klog groups`.

use std::path::Path;

use klog::{Offset, WriteDurability};

use crate::support::command::{Run, klog};
use crate::support::engine::{Home, fill, log, t0};
use crate::support::{fixture, tree};

fn groups(dir: &Path, options: &[&str]) -> Run {
    klog([&["groups", dir.to_str().unwrap()], options].concat())
}

/// The first six columns of every row that has a partition number.
fn rows(table: &str) -> Vec<Vec<&str>> {
    table
        .lines()
        .map(|line| line.split_whitespace().take(6).collect::<Vec<_>>())
        .filter(|cells| cells.get(2).is_some_and(|cell| cell.parse::<u32>().is_ok()))
        .collect()
}

#[test]
fn the_table_agrees_with_kafka_consumer_groups() {
    let expected =
        std::fs::read_to_string(fixture::path("configured-broker.expected.txt")).unwrap();
    let described = expected
        .split("## ")
        .find(|part| part.starts_with("kafka-consumer-groups --describe"));
    let broker = fixture::extract("configured-broker");
    let before = tree::content(&broker.dir);
    let run = groups(&broker.dir, &[]);
    assert_eq!(
        (run.code, rows(&run.stdout).len()),
        (0, 5),
        "{}",
        run.stderr
    );
    assert_eq!(rows(&run.stdout), rows(described.unwrap()));
    assert!(tree::content(&broker.dir) == before);
}

#[test]
fn one_group_of_a_live_directory_is_printed_as_json() {
    let home = Home::new();
    let manager = home.open();
    let log = t0(&manager);
    fill(&log, 5);
    let none = groups(&home.dir, &[]);
    assert_eq!((none.code, none.stdout.lines().count()), (0, 1));
    for group in ["a", "b\x1b[2J"] {
        manager
            .commit_offset(&log, group, Offset(2), WriteDurability::PageCache)
            .unwrap();
    }
    let run = groups(&home.dir, &["--group", "a", "--json"]);
    let row: serde_json::Value = serde_json::from_str(&run.stdout).unwrap();
    assert_eq!(
        ["current_offset", "log_end_offset", "lag"].map(|key| row[key].as_i64().unwrap()),
        [2, 5, 3]
    );
    assert!(!groups(&home.dir, &[]).stdout.contains('\x1b'));
    let unknown = groups(&home.dir, &["--group", "c"]);
    assert_ne!(unknown.code, 0);
    assert!(
        unknown.stderr.contains("group c has no committed offset"),
        "{}",
        unknown.stderr
    );
}

#[test]
fn stat_of_a_topic_that_groups_hold_shows_no_other_log() {
    let home = Home::new().set("klog.retention.groups", "a");
    let manager = home.open();
    for partition in ["t-0", "t-1"] {
        let log = log(&manager, partition);
        fill(&log, 5);
        manager
            .commit_offset(&log, "a", Offset(2), WriteDurability::PageCache)
            .unwrap();
    }
    manager.close().unwrap();
    let shown = klog(["stat", home.dir.to_str().unwrap(), "t"]).stdout;
    assert!(
        shown.contains("t-1") && !shown.contains("__consumer_offsets"),
        "{shown}"
    );
}

#[test]
fn a_holding_group_without_an_offset_is_named_on_standard_error() {
    let home = Home::new();
    let dir = home.dir.to_str().unwrap();
    let manager = home.open();
    let logs = ["t-0", "t-1", "t-2"].map(|partition| log(&manager, partition));
    for (log, group) in [(0, "a"), (1, "a"), (2, "a"), (1, "late")] {
        fill(&logs[log], 5);
        manager
            .commit_offset(&logs[log], group, Offset(2), WriteDurability::PageCache)
            .unwrap();
    }
    manager.close().unwrap();
    let before = groups(&home.dir, &[]);
    assert_eq!(before.stderr, "");
    let set = klog([
        "config",
        dir,
        "t",
        "--set",
        "klog.retention.groups=a,late,new",
    ]);
    assert_eq!(set.code, 0, "{set:?}");

    let all = groups(&home.dir, &[]);
    assert_eq!((all.code, &all.stdout), (0, &before.stdout));
    let named: Vec<_> = all
        .stderr
        .lines()
        .map(|line| line.split(", so").next().unwrap())
        .collect();
    assert_eq!(
        named,
        [
            "klog: warning: group late has no committed offset in t-0, t-2",
            "klog: warning: group new has no committed offset in t-0, t-1, t-2",
        ]
    );
    assert_eq!(groups(&home.dir, &["--group", "a"]).stderr, "");
    let one = groups(&home.dir, &["--group", "new"]);
    assert!(one.stderr.contains("keeps all records"), "{one:?}");
    assert_eq!(
        groups(&fixture::extract("klog-0.4.0-store").dir, &[]).stderr,
        ""
    );
}
