//! Stock clients agree with klog on committed offsets and on the partition of a key.

use klog::{Manager, Offset, WriteBatch, WriteDurability, partition_for_key};

use crate::broker::{home_at, place};
use crate::support::broker::Broker;
use crate::support::engine::{NOW, log, rec};

const PROPERTIES: &[&str] = &[
    "offsets.topic.num.partitions=7",
    "group.consumer.min.heartbeat.interval.ms=100",
    "group.consumer.heartbeat.interval.ms=100",
];
/// The broker knows the first two before klog commits.
const GROUPS: [(&str, &str); 4] = [
    ("billing", "classic"),
    ("search", "consumer"),
    ("pr\u{fc}fung-\u{1f600}", "classic"),
    ("polygenelubricants", "consumer"), // its hash code is Integer.MIN_VALUE
];

fn resume(broker: &mut Broker, group: &str, protocol: &str) -> i64 {
    broker.lines(&["resume", group, protocol, "orders"])[0]
        .parse()
        .unwrap()
}

fn check_partitioner(broker: &mut Broker) {
    let keys: Vec<String> = (0..10_000)
        .map(|n| format!("{n}{}", "\u{20ac}".repeat(n % 9)))
        .collect();
    broker.create("keyed", 13, &[]);
    let mut request = vec!["route", "keyed"];
    request.extend(keys.iter().map(String::as_str));
    let partition = |key: &String| partition_for_key(key.as_bytes(), 13).unwrap().to_string();
    assert_eq!(
        broker.lines(&request),
        keys.iter().map(partition).collect::<Vec<_>>()
    );
}

#[test]
fn stock_clients_resume_at_klogs_commits_and_partition_keys_alike() {
    let (_root, dir) = place();
    let mut broker = Broker::start_with(&dir, PROPERTIES);
    broker.create("orders", 1, &[]);
    broker.produce("orders-0", "none", "plain", 0, 50);
    for (group, protocol) in &GROUPS[..2] {
        assert_eq!(resume(&mut broker, group, protocol), 0);
    }
    broker.consume_as("deleted", "orders-0");
    broker.stop();

    let home = home_at(&dir);
    let manager = home.open();
    let orders = log(&manager, "orders-0");
    let offsets = manager.group_offsets(None).unwrap();
    assert_eq!(
        offsets.iter().map(|row| row.offset.0).collect::<Vec<_>>(),
        [1, 50, 1]
    );
    // Two groups commit to group files, which the broker's later commits must override.
    let consumer = Manager::open_consumer(home.options()).unwrap();
    let committers = [&manager, &consumer, &consumer, &manager];
    for ((offset, (group, _)), committer) in (20..).zip(GROUPS).zip(committers) {
        committer
            .commit_offset(
                &log(committer, "orders-0"),
                group,
                Offset(offset),
                WriteDurability::PageCache,
            )
            .unwrap();
    }
    manager.delete_offset(&orders, "deleted").unwrap();
    let mut batch = WriteBatch::new();
    rec(NOW, "k", "atomic").push_to(batch.append(&orders));
    batch.commit_offset(&orders, "atomic", Offset(30));
    manager.write(&mut batch).unwrap();
    manager.close().unwrap();

    let mut broker = Broker::start_with(&dir, PROPERTIES);
    assert_eq!(broker.remarks_at_start(), [""; 0]);
    for (offset, (group, protocol)) in (20..).zip(GROUPS) {
        assert_eq!(resume(&mut broker, group, protocol), offset, "{group}");
    }
    assert_eq!(broker.lines(&["position", "deleted", "orders-0"]), ["none"]);
    assert_eq!(broker.position("atomic", "orders-0"), 30);
    assert_eq!(broker.consume_as("all", "orders-0").len(), 51);
    check_partitioner(&mut broker);
    broker.stop();

    let manager = home.open();
    let orders = log(&manager, "orders-0");
    for (offset, (group, _)) in (21..).zip(GROUPS) {
        assert_eq!(
            manager.committed_offset(&orders, group).unwrap(),
            Some(Offset(offset))
        );
    }
}
