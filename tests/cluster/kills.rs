//! Exactly-once delivery while pushers and brokers are killed. `KLOG_CLUSTER=long` selects the size of `make test-long`.

use std::time::Duration;

use crate::harness::Cluster;
use crate::site::Site;
use crate::support::broker::Wants;
use crate::support::engine::{NOW, append, log, rec};
use crate::support::random::Random;

const PARTITIONS: [&str; 4] = ["t-0", "t-1", "t-2", "t-3"];
const BATCH_RECORDS: usize = 250;

#[test]
fn the_java_consumer_sees_each_record_once_and_in_order() {
    let is_long = std::env::var("KLOG_CLUSTER").is_ok_and(|size| size == "long");
    let (nodes, kills, batches, broker_period) = if is_long {
        (3, 50, 20, 12)
    } else {
        (1, 6, 8, 6)
    };
    let mut cluster = Cluster::start(nodes, &[]);
    let site = Site::of(&cluster.servers);
    let manager = site.home("d").open();
    let logs = PARTITIONS.map(|name| log(&manager, name));
    site.run("push d -b --create --timeout 2m");
    let (mut random, mut appended) = (Random::new(37), 0);
    for round in 0..kills {
        let stored = cluster.stored_bytes("t-0");
        let mut pusher = site.spawn("push d -b --follow --timeout 5s");
        let kills_broker = round % broker_period == 2;
        let mut append_batch = || {
            let records: Vec<_> = (appended..appended + BATCH_RECORDS)
                .map(|i| rec(NOW, "k", &i.to_string()))
                .collect();
            for log in &logs {
                append(log, &records);
            }
            appended += BATCH_RECORDS;
        };
        append_batch();
        // The kills must hit a pusher that is sending, not one that is still starting.
        crate::harness::wait_until(|| {
            cluster.stored_bytes("t-0") > stored || pusher.0.try_wait().unwrap().is_some()
        });
        for batch in 1..batches {
            append_batch();
            if kills_broker && batch == batches / 2 {
                cluster.kill(round / broker_period % nodes);
            }
            std::thread::sleep(Duration::from_millis(random.u64() % 40));
        }
        if kills_broker {
            cluster.start_stopped();
            site.wait_for(
                &mut pusher,
                "push d -b --status",
                &format!("t-0 next={appended} "),
            );
        }
        assert!(pusher.0.try_wait().unwrap().is_none(), "{}", site.errors());
    }
    site.run("push d -b --timeout 2m");
    // Its start waits for the markers of the previous commit.
    assert_eq!(
        site.run("push d -b --timeout 2m")
            .matches(" records=0 ")
            .count(),
        PARTITIONS.len()
    );
    for name in PARTITIONS {
        let seen = cluster.broker().consume(name, Wants::Committed);
        let wrong = seen
            .iter()
            .enumerate()
            .find(|(i, record)| record.value != i.to_string());
        assert_eq!((wrong, seen.len()), (None, appended), "{name}");
        println!(
            "{name}: {appended} records in {} offsets",
            seen[appended - 1].offset + 1
        );
    }
    manager.close().unwrap();
}
