//! A command deletes and changes only what it was asked to.

use std::fs;
use std::sync::Arc;

use crate::support::copying::copy;
use klog::{FileSystem, RealFs};

use crate::brokers::assert_prints;
use crate::examples::Shell;
use crate::support::engine::{Home, append, rec, t0};
use crate::support::tree;

/// When the brokers of the fixtures stopped.
const STOPPED: &str = "--now-ms 1798170499000";

/// The directory `app` of a program that was down for long: the 30 records of `t-0` and of `u-0` have expired.
fn after_downtime() -> Shell {
    let shell = Shell::on("configured-broker");
    shell.run(
        "echo klog.retention.on.roll=true > app.properties
         for log in t-0 u-0; do
             seq 30 | sed 's/.*/1767000000000 &/' | klog append app $log --create --template '%T %v' --config retention.ms=1m
         done",
    );
    shell
}

fn records(shell: &Shell, log: &str) -> usize {
    shell.run(&format!("klog cat {log}")).lines().count()
}

#[test]
fn retention_on_roll_reaches_no_other_log() {
    for line in [
        "klog recover app",
        "klog retain app u-0",
        "klog clean app",
        "klog config app u --set flush.ms=5",
        "echo x | klog append app u-0 --template %v",
        "seq 3000 | klog append app v-0 --create --template %v --config internal.segment.bytes=20000",
        "echo garbage > app/u-0/leader-epoch-checkpoint; klog repair app --apply",
        "klog copy data app plain-0",
        "echo x | klog append app plain-0 --create --template %v; rm data/plain-0/0*; klog adopt app data plain-0",
    ] {
        let shell = after_downtime();
        shell.run(&format!("{line} --properties app.properties"));
        assert_eq!(records(&shell, "app t-0"), 30, "{line}");
    }
}

#[test]
fn retention_on_roll_changes_no_copy_and_no_inspection() {
    let shell = after_downtime();
    for (line, part) in [
        ("copy app backup", "copied t-0 start=0 end=30 "),
        ("retain app --dry-run", "retained t-0 deleted=1 start=30 "),
        ("ls app", "t-0 start=0 end=30 "),
        ("stat app", "log t-0 start=0 end=30 "),
        ("offsets app t-0 --timestamp earliest", " offset=0 "),
    ] {
        assert_prints(
            &shell,
            &format!("klog {line} --properties app.properties"),
            part,
        );
    }
    assert_eq!(records(&shell, "backup t-0"), 30);
}

#[test]
fn the_library_copies_expired_records_under_the_owners_configuration() {
    let home = Home::new()
        .set("retention.ms", 1000)
        .set_broker("klog.retention.on.roll", true);
    let manager = home.open();
    append(&t0(&manager), &[rec(1, "k", "v")]);
    let (target, files): (_, Arc<dyn FileSystem>) = (Home::new(), Arc::new(RealFs));
    copy(&files, &home.dir, &target.dir, &[], &home.config()).unwrap();
    let copied = target.follow();
    let log = copied.log(t0(&manager).partition()).unwrap();
    assert_eq!((log.start_offset().0, log.end_offset().0), (0, 1));
}

#[test]
fn append_applies_retention_on_roll_to_its_own_log() {
    let shell = after_downtime();
    let append = "klog append app u-0 --template %v --properties app.properties";
    shell.run(&format!("echo new | {append}"));
    assert_eq!(shell.run("klog cat app u-0 --template '%o %v'"), "30 new\n");

    shell.run("klog config app u --set retention.ms=-1,retention.bytes=40000,internal.segment.bytes=20000");
    shell.run(&format!("seq 100000 | {append}"));
    let files = fs::read_dir(shell.path().join("app/u-0")).unwrap();
    let bytes: u64 = files
        .map(|file| file.unwrap().metadata().unwrap().len())
        .sum();
    assert!((40_000..90_000).contains(&bytes), "{bytes}");
    assert_eq!(records(&shell, "app t-0"), 30);
}

#[test]
fn the_properties_of_another_node_are_refused() {
    let shell = Shell::on("kafka-4.4.0-broker");
    let before = tree::content(&shell.path().join("data"));
    for id in ["node.id", "broker.id"] {
        shell.run(&format!(
            "printf '{id}=7\\nlog.retention.hours=72\\n' > other"
        ));
        for line in [
            "retain data",
            "retain data rolled-0 --dry-run",
            "clean data",
            "append data rolled-0 --config klog.retention.on.roll=true",
        ] {
            assert_prints(
                &shell,
                &format!("klog {line} --properties other # exits with 1"),
                "other configures node 7, but data belongs to node 1",
            );
        }
    }
    assert_prints(
        &shell,
        "klog stat data --properties other",
        "warning: other configures node 7",
    );
    assert!(tree::content(&shell.path().join("data")) == before);
}

#[test]
fn properties_that_name_no_node_contribute_only_their_limits() {
    let shell = Shell::on("kafka-4.4.0-broker");
    shell.run(": > empty; echo log.retention.bytes=1000000000 > size; echo log.retention.hours=72 > age; echo node.id=1 > own");
    let retain = |options: &str| format!("klog retain data {STOPPED} --properties {options}");
    for file in ["empty", "size", "data/meta.properties"] {
        assert_prints(&shell, &retain(file), "only stated limits apply");
        assert_eq!(records(&shell, "data rolled-0"), 820, "{file}");
    }
    for (files, rule) in [
        ("age", "retention.ms=259200000 STATIC_BROKER_CONFIG"),
        ("own", "retention.ms=604800000 DEFAULT_CONFIG"),
        (
            "own --properties size",
            "retention.ms=604800000 DEFAULT_CONFIG",
        ),
    ] {
        let line = retain(&format!("{files} --dry-run 2>&1 | grep rolled-0:"));
        assert_prints(&shell, &line, &format!("segments expired under {rule}"));
    }
}

#[test]
fn an_override_that_contradicts_a_known_policy_gets_a_warning() {
    let shell = after_downtime();
    for (line, known) in [
        (
            "clean data ledger-0 --config cleanup.policy=compact --roll",
            Some("delete"),
        ),
        (
            "clean data --config clicks:cleanup.policy=compact",
            Some("delete"),
        ),
        (
            "clean data plain-0 --config log.cleanup.policy=compact",
            Some("delete"),
        ),
        (
            "clean app t-0 --config cleanup.policy=compact",
            Some("delete"),
        ),
        (
            "retain data users-0 --config cleanup.policy=delete",
            Some("compact"),
        ),
        (
            "retain data __consumer_offsets-1 --config cleanup.policy=delete",
            Some("compact"),
        ),
        ("clean data users-0 --config cleanup.policy=compact", None),
        ("retain data plain-0 --config cleanup.policy=delete", None),
    ] {
        let said = shell.run(&format!("klog {line} --dry-run 2>&1"));
        let warning = format!(
            "contradicts the topic's cleanup.policy={}",
            known.unwrap_or_default()
        );
        assert_eq!(
            said.matches(&warning).count(),
            usize::from(known.is_some()),
            "{line}: {said}"
        );
    }
    // Nothing is known about this directory's topics.
    Shell::on("klog-0.1.0").run("klog clean data users-0 --config cleanup.policy=compact 2> said; test $(grep -c contradicts said) = 0");
    // The recommended form refuses.
    assert_prints(
        &shell,
        "echo node.id=1 > own; klog clean data ledger-0 --properties own --roll # exits with 1",
        "is not compacted",
    );
    assert_eq!(records(&shell, "data ledger-0"), 100);
}

#[test]
fn the_metadata_log_is_neither_created_nor_changed() {
    let shell = Shell::on("configured-broker");
    let before = tree::content(shell.path());
    for line in [
        "append data __cluster_metadata-0 --create --template %V",
        "append data __cluster_metadata-1 --create --template %V",
        "append new __cluster_metadata-0 --create --template %V",
        "retain data __cluster_metadata-0 --config retention.ms=1",
        "clean data __cluster_metadata-0 --config cleanup.policy=compact",
        "adopt new data __cluster_metadata-0",
    ] {
        assert_prints(
            &shell,
            &format!("klog {line} <<< x # exits with 1"),
            "is the KRaft metadata log",
        );
    }
    assert!(tree::content(shell.path()) == before && !shell.path().join("new").exists());
}
