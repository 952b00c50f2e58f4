//! `klog cat` with time ranges and `--last`, on logs whose timestamps and offsets are irregular.
#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "a failure fails the test"
)]

use std::io::{BufRead, BufReader};
use std::path::Path;
use std::process::{Command, Stdio};

use klog::{Clock, SystemClock};

use crate::support::command::{binary, klog, klog_fed};
use crate::support::engine::{Home, NOW, append, rec, t0};
use crate::support::fixture;

/// The offset and timestamp of each printed record.
fn printed(dir: &Path, name: &str, more: &[&str]) -> Vec<(i64, i64)> {
    let isolation = (!more.contains(&"--committed")).then_some("--uncommitted");
    let run = klog(
        [
            &["cat", dir.to_str().unwrap(), name, "--template=%o %T"],
            isolation.as_slice(),
            more,
        ]
        .concat(),
    );
    assert_eq!(run.code, 0, "{more:?}: {}", run.stderr);
    let pair = |line: &str| {
        let (offset, time) = line.split_once(' ').unwrap();
        (offset.parse().unwrap(), time.parse().unwrap())
    };
    run.stdout.lines().map(pair).collect()
}

fn offsets(dir: &Path, more: &[&str]) -> Vec<i64> {
    let records = printed(dir, "t-0", more);
    records.into_iter().map(|(offset, _)| offset).collect()
}

/// One batch for each timestamp, with the keys k0 and k1 in turn.
fn log_with_times(times: &[i64]) -> Home {
    let home = Home::new();
    let manager = home.open();
    for (time, key) in times.iter().zip(["k0", "k1"].into_iter().cycle()) {
        append(&t0(&manager), &[rec(NOW + time, key, "v")]);
    }
    manager.close().unwrap();
    home
}

#[test]
fn a_time_range_is_exact_between_transaction_markers() {
    let broker = fixture::extract("kafka-4.4.0-broker");
    let mut expected = printed(&broker.dir, "payments-0", &[]);
    expected.retain(|(_, time)| (1_767_000_018_003..1_767_000_060_004).contains(time));
    assert_eq!(expected.len(), 154);
    let range = ["--from=@1767000018003", "--to=@1767000060004"];
    assert_eq!(printed(&broker.dir, "payments-0", &range), expected);
}

#[test]
fn a_time_range_is_exact_with_fast_and_slow_clocks() {
    let home = log_with_times(&[0, 900, 10, 20, 1, 30, 21, 40]);
    let (from, to) = (
        format!("--from=@{}", NOW + 10),
        format!("--to=@{}", NOW + 30),
    );
    assert_eq!(offsets(&home.dir, &[&from, &to]), [2, 3, 6]);
    assert_eq!(offsets(&home.dir, &[&from, &to, "--follow"]), [2, 3, 6]);
    assert_eq!(offsets(&home.dir, &[&from, &to, "--last=2"]), [3, 6]);
    assert_eq!(offsets(&home.dir, &[&from]), [1, 2, 3, 5, 6, 7]);
    assert_eq!(offsets(&home.dir, &["--from=3", &to]), [3, 4, 6]);

    let dir = home.dir.to_str().unwrap();
    let raw = klog_fed(&["cat", dir, "t-0", "--format=raw", &from, &to], b"").stdout;
    let copy = Home::new();
    let target = copy.dir.to_str().unwrap();
    klog_fed(&["append", target, "t-0", "--create", "--format=raw"], &raw);
    assert_eq!(offsets(&copy.dir, &[]), [1, 2, 3, 4, 5, 6]);
}

#[test]
fn follow_waits_for_a_future_time_and_then_ends() {
    let home = log_with_times(&[0]);
    let follow = |to: &str, more: &[&str]| {
        let dir = home.dir.to_str().unwrap();
        Command::new(binary())
            .args(["cat", dir, "t-0", "--follow", "--to", to])
            .args(more)
            .stdout(Stdio::piped())
            .spawn()
            .unwrap()
    };
    let mut child = follow("2199-01-01", &["--template=%o", "-n2"]);
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    assert_eq!(lines.next().unwrap().unwrap(), "0");
    let input = format!("1\t9000000000000\tfast clock\tv\n2\t{NOW}\tk\tv\n");
    let args = [
        "append",
        home.dir.to_str().unwrap(),
        "t-0",
        "--keep-offsets",
    ];
    assert!(klog_fed(&args, input.as_bytes()).status.success());
    assert_eq!(lines.next().unwrap().unwrap(), "2");
    assert!(child.wait().unwrap().success());

    for format in ["--format=text", "--format=raw"] {
        let until = SystemClock.now().0 + 300;
        let output = follow(&format!("@{until}"), &[format]).wait_with_output();
        assert!(output.unwrap().status.success());
        assert!(SystemClock.now().0 >= until, "{format}");
    }
}

#[test]
fn an_offset_that_looks_like_a_time_gets_a_warning() {
    let home = log_with_times(&[0]);
    let said = |option| klog(["cat", home.dir.to_str().unwrap(), "t-0", option]).stderr;
    for option in ["--to=1795000000000", "--to=1795000000", "--from=1795000000"] {
        assert!(said(option).contains("write @1795000000000"), "{option}");
    }
    assert_eq!(said("--to=5000"), "");
}

#[test]
fn last_counts_records_and_not_offsets() {
    let broker = fixture::extract("kafka-4.4.0-broker");
    for more in [&[][..], &["--committed"], &["--to=100"]] {
        let all = printed(&broker.dir, "payments-0", more);
        for count in [0, 1, 10, 57, all.len(), all.len() + 1] {
            let last = format!("--last={count}");
            assert_eq!(
                printed(&broker.dir, "payments-0", &[more, &[&last]].concat()),
                all[all.len().saturating_sub(count)..],
                "{more:?} {last}"
            );
        }
    }
    let home = log_with_times(&[0; 9]);
    assert_eq!(offsets(&home.dir, &["--key=k1", "--last=3"]), [3, 5, 7]);
    assert_eq!(offsets(&home.dir, &["--last=3", "-n2"]), [6, 7]);
    let dir = home.dir.to_str().unwrap();
    assert_eq!(
        klog(["cat", dir, "t-0", "--last=1", "--format=raw"]).code,
        2
    );
}
