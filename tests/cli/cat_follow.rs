//! `klog cat --follow` while the owner truncates the log or adds partitions.

use std::io::{BufRead, BufReader, Read};
use std::process::{Child, Command, Stdio};

use klog::Offset;

use crate::support::command::binary;
use crate::support::engine::{Home, NOW, append, log, rec, t0};

fn follow(home: &Home, args: &[&str]) -> Child {
    Command::new(binary())
        .args(["cat", home.dir.to_str().unwrap(), "--follow"])
        .args(args)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap()
}

/// Waits for the command to succeed, and returns its standard error.
fn finish(child: Child) -> String {
    let output = child.wait_with_output().unwrap();
    let said = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success(), "{said}");
    said
}

#[test]
fn replaced_records_are_printed_again_after_a_warning() {
    let home = Home::new();
    let manager = home.open();
    let log = t0(&manager);
    let put = |key, count| (0..count).for_each(|_| _ = append(&log, &[rec(NOW, key, "v")]));
    put("old", 3);
    let mut child = follow(&home, &["t-0", "--template=%o %k", "--count=5"]);
    let lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let mut lines = lines.map(Result::unwrap);
    assert!(lines.by_ref().take(3).eq(["0 old", "1 old", "2 old"]));
    manager.truncate_to(&log, Offset(1)).unwrap();
    put("new", 2);
    assert_eq!(lines.collect::<Vec<_>>(), ["1 new", "2 new"]);
    let said = finish(child);
    assert_eq!(said.matches("t-0 was truncated").count(), 1, "{said}");
    assert!(said.contains("resumes at offset 1"), "{said}");
}

#[test]
fn replaced_raw_batches_are_printed_again_after_a_warning() {
    let home = Home::new();
    let manager = home.open();
    let log = t0(&manager);
    let put = |key, count| (0..count).for_each(|_| _ = append(&log, &[rec(NOW, key, "v")]));
    put("old", 3);
    let mut child = follow(&home, &["t-0", "--format=raw", "--to=4"]);
    let mut stdout = child.stdout.take().unwrap();
    let mut printed = home.read("0.log");
    stdout.read_exact(&mut printed).unwrap();
    let batch_bytes = printed.len() / 3;
    manager.truncate_to(&log, Offset(1)).unwrap();
    put("new", 3);
    printed.clear();
    stdout.read_to_end(&mut printed).unwrap();
    assert_eq!(printed, home.read("0.log")[batch_bytes..]);
    assert!(finish(child).contains("resumes at offset 1"));
}

#[test]
fn a_new_partition_of_the_topic_is_printed_from_its_start() {
    let home = Home::new();
    let manager = home.open();
    append(&t0(&manager), &[rec(NOW, "a", "v"), rec(NOW, "b", "v")]);
    let mut child = follow(&home, &["t", "--template=%k", "--from=1", "--count=3"]);
    let lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let mut lines = lines.map(Result::unwrap);
    assert_eq!(lines.next().unwrap(), "b");
    append(&log(&manager, "u-1"), &[rec(NOW, "other topic", "v")]);
    let added = log(&manager, "t-1");
    for key in ["c", "d"] {
        append(&added, &[rec(NOW, key, "v")]);
        assert_eq!(lines.next().unwrap(), key);
    }
    finish(child);
}
