//! The warnings of the engine reach standard error once, and only for the logs that the command works on.

use klog::{Offset, WriteDurability};

use crate::examples::Shell;
use crate::support::engine::{Home, fill, t0};

/// Runs a line and returns its standard error.
fn said(shell: &Shell, line: &str) -> String {
    shell.run(&format!("exec 2>&1 > /dev/null; {line}"))
}

#[test]
fn deleted_unread_records_are_reported_once() {
    for line in [
        "retain app --config klog.unmanaged.topics=manage",
        "retain app t-0 --config klog.unmanaged.topics=manage --dry-run",
        "append app t-0",
    ] {
        let shell = Shell::on("klog-0.1.0");
        let dir = shell.path().join("app");
        std::fs::create_dir(&dir).unwrap();
        let manager = Home::at(&dir)
            .set("internal.segment.bytes", 200)
            .set("retention.ms", -1)
            .set("retention.bytes", 400)
            .set("klog.retention.groups", "mail")
            .set("klog.on.full", "delete")
            .open();
        let log = t0(&manager);
        fill(&log, 20);
        manager
            .commit_offset(&log, "mail", Offset(3), WriteDurability::PageCache)
            .unwrap();
        manager.close().unwrap();
        let said = said(&shell, &format!("klog {line}"));
        assert_eq!(
            said.matches("group mail has not consumed").count(),
            1,
            "{line}: {said}"
        );
    }
}

#[test]
fn append_warns_only_of_a_limit_that_cannot_hold() {
    let shell = Shell::on("klog-0.1.0");
    let append = "seq 20000 | klog append app t-0 --create --template %v --config internal.segment.bytes=20000";
    let said_with = |options: &str| said(&shell, &format!("rm -rf app; {append} {options}"));
    assert_eq!(said_with(""), "");
    assert_eq!(said_with("--config flush.ms=1h"), "");
    let compacted = append.replace("%v", "%k") + " --config cleanup.policy=compact";
    assert_eq!(said(&shell, &format!("rm -rf app; {compacted}")), "");
    let exceeded = said_with("--config retention.bytes=1000");
    assert_eq!(
        exceeded.matches("is less than segment.bytes").count(),
        1,
        "{exceeded}"
    );
    assert_eq!(exceeded.lines().count(), 1, "{exceeded}");
    assert_eq!(said_with("--config retention.bytes=40000"), "");
    let ignored = said(&shell, &format!("rm -rf app; {compacted},retention.ms=1h"));
    assert_eq!(ignored.matches("has no effect").count(), 1, "{ignored}");
    let late = "printf '1767000000000 a\\n1767000000001 b\\n' | klog append app u-0 --create --template '%T %v' --batch-bytes 1";
    let expired = said(&shell, &format!("{late} --config retention.ms=1h"));
    assert_eq!(expired.matches("already expired").count(), 1, "{expired}");
}

#[test]
fn a_finding_of_the_load_is_printed_once() {
    for line in [
        "recover data",
        "append data orders-0",
        "retain data --config orders:retention.ms=-1",
        "cat data orders-0",
    ] {
        let shell = Shell::on("klog-0.1.0");
        shell.run("rm data/orders-0/00000000000000000012.index");
        let said = said(&shell, &format!("klog {line}"));
        assert_eq!(
            said.matches("offset index is missing").count(),
            1,
            "{line}: {said}"
        );
    }
}

#[test]
fn a_limit_above_the_size_of_the_volume_is_reported_once() {
    let shell = Shell::on("klog-0.4.0-store");
    shell.run("klog config data --max-bytes 900TB");
    let limit = "--config klog.dir.max.bytes=900000000000000";
    for line in [
        format!("echo a | klog append app t-0 --create --template %V {limit}"),
        format!("klog recover app {limit}"),
        format!("klog retain app {limit}"),
        "echo a | klog append data jobs-0 --template %V".to_owned(),
    ] {
        let said = said(&shell, &line);
        let count = said.matches("exceeds the volume").count();
        assert_eq!(count, 1, "{line}: {said}");
    }
}
