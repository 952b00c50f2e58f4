//! A stock broker starts after each command that changes records or offsets, and its clients see the change.

use std::path::Path;

use crate::broker::place;
use crate::support::broker::{Broker, Wants};
use crate::support::command::{klog, klog_fed};

const PROPERTIES: &[&str] = &["offsets.topic.num.partitions=3"];

/// The keys that are appended to a topic.
const KEYS: [&str; 6] = ["a", "b", "c", "d", "e", "f"];

/// Runs each command on the stopped broker's directory. Returns how many records the repair has left.
fn run_commands(dir: &Path, key: &str) -> usize {
    let (path, quarantine) = (dir.to_str().unwrap(), dir.with_file_name("quarantine"));
    let apply = |line: &str, more: &[&str]| {
        let (command, rest) = line.split_once(' ').unwrap();
        let words: Vec<_> = rest.split(' ').collect();
        klog([&[command, path, "--apply"], &*words, more].concat())
    };
    let segment = dir.join("broken-0/00000000000000000000.log");
    let mut bytes = std::fs::read(&segment).unwrap();
    bytes[70] ^= 1;
    std::fs::write(&segment, bytes).unwrap();
    for (line, more) in [
        (
            "repair broken-0 --salvage --quarantine",
            &[quarantine.to_str().unwrap()][..],
        ),
        ("delete-records head --before 25", &[]),
        ("truncate tail-0 --at 20", &[]),
        ("erase erased --key", &[key]),
        (
            "groups --group reset --reset-offsets --topic head --shift-by -7",
            &[],
        ),
        ("groups --group deleted --delete-offsets --all-topics", &[]),
    ] {
        let run = apply(line, more);
        assert_eq!(run.code, 0, "{line}: {}", run.stderr);
    }
    assert!(
        apply("delete-topic head", &[])
            .stderr
            .contains("kafka-topics.sh")
    );
    // A topic that the cluster does not know, which the broker would set aside as a stray.
    assert!(
        klog_fed(
            &["append", path, "own-0", "--create", "--template=%v"],
            b"v\n"
        )
        .status
        .success()
    );
    assert_eq!(apply("delete-topic own", &[]).code, 0);
    let input = KEYS.map(|key| format!("{key} v\n")).concat();
    assert!(
        klog_fed(
            &["append", path, "keyed", "--template=%k %v"],
            input.as_bytes()
        )
        .status
        .success()
    );
    klog(["cat", path, "broken-0"]).stdout.lines().count()
}

#[test]
fn a_broker_serves_what_each_command_left() {
    let (_root, dir) = place();
    let mut broker = Broker::start_with(&dir, PROPERTIES);
    for (topic, partitions) in [
        ("head", 1),
        ("tail", 1),
        ("erased", 1),
        ("broken", 1),
        ("keyed", 3),
    ] {
        broker.create(topic, partitions, &[("internal.segment.bytes", "3000")]);
    }
    let mut batches = |name, codecs: &[&str]| {
        let all = codecs.iter().zip((0..).step_by(20));
        all.flat_map(|(codec, first)| broker.produce(name, codec, "idempotent", first, 20))
            .collect::<Vec<_>>()
    };
    let [head, tail, broken] =
        ["head-0", "tail-0", "broken-0"].map(|name| batches(name, &["none"; 2]));
    let mut erased = batches("erased-0", &["none", "gzip", "snappy", "lz4", "zstd"]);
    let aborted = broker.transact("erased-0", "till", "abort", 0, 20);
    erased.extend(broker.transact("erased-0", "till", "commit", 0, 1));
    for (group, name) in [
        ("reset", "head-0"),
        ("deleted", "head-0"),
        ("ahead", "tail-0"),
    ] {
        broker.consume_as(group, name);
    }
    broker.stop();

    let key = erased[0].key.clone();
    let salvaged = run_commands(&dir, &key);

    let mut broker = Broker::start_with(&dir, PROPERTIES);
    assert_eq!(broker.remarks_at_start(), [""; 0]);
    broker.ensure_no_strays();
    assert_eq!(broker.consume("head-0", Wants::Everything), head[25..]);
    assert_eq!(broker.consume("tail-0", Wants::Everything), tail[..20]);
    assert!((20..40).contains(&salvaged));
    assert_eq!(
        broker.consume("broken-0", Wants::Everything),
        broken[40 - salvaged..]
    );
    erased.retain(|record| record.key != key);
    assert_eq!(broker.consume("erased-0", Wants::Committed), erased);
    erased.extend(aborted.into_iter().filter(|record| record.key != key));
    erased.sort_by_key(|record| record.offset);
    assert_eq!(broker.consume("erased-0", Wants::Everything), erased);
    assert_eq!(broker.position("reset", "head-0"), 33);
    assert_eq!(broker.position("ahead", "tail-0"), 20);
    assert_eq!(broker.lines(&["position", "deleted", "head-0"]), ["none"]);
    assert_eq!(
        broker.produce("tail-0", "none", "idempotent", 0, 1)[0].offset,
        20
    );
    let routes = broker.lines(&[&["route", "keyed"][..], &KEYS].concat());
    for (key, number) in KEYS.iter().zip(routes) {
        let records = broker.consume(&format!("keyed-{number}"), Wants::Everything);
        assert!(records.iter().any(|record| record.key == *key), "{key}");
    }
    broker.stop();
}
