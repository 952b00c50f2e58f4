//! A stock broker starts on a backup and on a salvaged directory, and serves the expected records.

use std::fs;

use crate::broker::place;
use crate::support::broker::{Broker, Wants};
use crate::support::command::klog;
use crate::support::raw;

#[test]
fn a_broker_serves_a_backup_of_a_live_directory_and_a_salvaged_one() {
    let (root, dir) = place();
    let backup = root.path().join("backup");
    let succeeds = |args: &[&str]| {
        let run = klog(args.iter().copied().chain(backup.to_str()));
        assert_eq!(run.code, 0, "{run:?}");
    };
    let mut broker = Broker::start(&dir);
    let mut expected = ["repaired", "reopened"].map(|topic| {
        broker.create(topic, 1, &[]);
        let partition = format!("{topic}-0");
        for (end, first) in [("abort", 0), ("commit", 10), ("commit", 20)] {
            broker.transact(&partition, topic, end, first, 10);
        }
        let records = broker.consume(&partition, Wants::Committed);
        assert_eq!(records.len(), 20);
        (partition, records)
    });
    succeeds(&["copy", dir.to_str().unwrap()]);
    broker.stop();
    let assert_served = |expected: &[(String, Vec<_>)]| {
        let mut broker = Broker::start(&backup);
        for (partition, records) in expected {
            assert_eq!(&broker.consume(partition, Wants::Committed), records);
        }
        broker.ensure_no_strays();
        broker.stop();
    };
    assert_served(&expected);

    let commands = [
        ["repair", "--salvage", "--apply"],
        ["recover", "--config", "klog.on.corruption=salvage"],
    ];
    for ((partition, records), command) in expected.iter_mut().zip(commands) {
        let path = backup.join(partition).join("00000000000000000000.log");
        let mut bytes = fs::read(&path).unwrap();
        let batches = raw::intact(&bytes);
        let position = |position| usize::try_from(position).unwrap();
        let marker = batches.iter().find(|batch| batch.last == 10).unwrap();
        bytes[position(marker.position)..position(marker.end())].fill(0);
        let data = &batches[batches.len() - 2];
        bytes[position(data.position) + 65] ^= 1;
        fs::write(&path, bytes).unwrap();
        records.retain(|record| record.offset <= batches[batches.len() - 3].last);
        succeeds(&command);
    }
    assert!(backup.join("reopened-0/klog-quarantine").is_dir());
    assert_served(&expected);
}
