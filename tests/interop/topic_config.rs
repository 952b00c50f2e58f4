//! `klog config` against a live broker, and that broker on a directory with stored configuration.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use crate::support::broker::{Broker, Wants};
use crate::support::command::klog;
use crate::support::engine::Home;
use crate::support::fixture;
use crate::support::random::Random;

/// The static keys of `BrokerHost` that are defaults of topic keys.
const PROPERTIES: &str = "log.index.size.max.bytes=65536\nlog.retention.ms=-1\n";
const TOPICS: [&str; 3] = ["a", "b.c", "d-1"];
/// A topic key, its broker key, and values.
const KEYS: [(&str, &str, [&str; 3]); 7] = [
    (
        "cleanup.policy",
        "log.cleanup.policy",
        ["compact", "delete", "delete,compact"],
    ),
    (
        "retention.ms",
        "log.retention.ms",
        ["-1", "86400000", "9000000000"],
    ),
    (
        "retention.bytes",
        "log.retention.bytes",
        ["-1", "5000000", "9000000000"],
    ),
    (
        "segment.ms",
        "log.roll.ms",
        ["3600000", "7200000", "604800000"],
    ),
    (
        "segment.index.bytes",
        "log.index.size.max.bytes",
        ["4096", "65536", "8192"],
    ),
    (
        "compression.type",
        "compression.type",
        ["gzip", "producer", "zstd"],
    ),
    (
        "min.cleanable.dirty.ratio",
        "log.cleaner.min.cleanable.ratio",
        ["0.25", "1", "0.0001"],
    ),
];

/// Waits until both agree: the broker applies a change shortly after it has acknowledged it.
fn assert_agree(broker: &mut Broker, dir: &Path) {
    let properties = dir.with_extension("properties");
    fs::write(&properties, PROPERTIES).unwrap();
    let deadline = Instant::now() + Duration::from_secs(30);
    loop {
        let printed = klog([
            Path::new("config"),
            dir,
            Path::new("--properties"),
            &properties,
        ]);
        let ours: BTreeSet<_> = printed.stdout.lines().map(str::to_owned).collect();
        let kafkas: BTreeSet<_> = broker.lines(&["configs"]).into_iter().collect();
        let differing: Vec<_> = ours
            .symmetric_difference(&kafkas)
            .map(|line| (ours.contains(line), line))
            .collect();
        if differing.is_empty() && ours.len() > 30 * TOPICS.len() {
            return;
        }
        assert!(
            Instant::now() < deadline,
            "klog's lines are marked true: {differing:?}\n{}",
            printed.stderr
        );
        std::thread::sleep(Duration::from_millis(100));
    }
}

#[test]
fn config_agrees_with_a_live_broker_after_random_changes() {
    let mut random = Random::from_env("config_agrees_with_a_live_broker_after_random_changes");
    let home = Home::new();
    let mut broker = Broker::start(&home.dir);
    for topic in TOPICS {
        broker.create(topic, 1, &[]);
    }
    for step in 1..=60 {
        let (topic, (topic_key, broker_key, values)) = (*random.pick(&TOPICS), *random.pick(&KEYS));
        let value = *random.pick(&values);
        let mut request = match random.below(4) {
            0 => vec!["alter", "BROKER", "default", broker_key],
            1 => vec!["alter", "BROKER", "1", broker_key],
            _ => vec!["alter", "TOPIC", topic, topic_key],
        };
        request.extend((!random.once_in(4)).then_some(value));
        if random.once_in(10) {
            // Kafka 4.4.0 keeps a deleted topic's overrides if it replays them and the deletion in one step. For the
            // same reason nothing is compared after the restart.
            assert_agree(&mut broker, &home.dir);
            broker.lines(&["delete", topic]);
            broker.create(topic, 2, &[(topic_key, value)]);
        }
        broker.lines(&request);
        if step % 10 == 0 {
            assert_agree(&mut broker, &home.dir);
        }
    }
    broker.create(
        "kept",
        1,
        &[("cleanup.policy", "delete"), ("retention.ms", "-1")],
    );
    let produced = broker.produce("kept-0", "none", "plain", 0, 5);
    broker.lines(&["stop"]);
    drop(broker);

    for name in [
        "klog.properties",
        "klog.properties.new",
        "klog.properties.tmp",
    ] {
        fs::write(
            home.dir.join("kept-0").join(name),
            fixture::text("klog-v1.properties"),
        )
        .unwrap();
    }
    let marker = home.dir.join("kept-0/09223372036854775807.index.deleted");
    fs::write(&marker, fixture::text("roll-marker-v1")).unwrap();
    let mut broker = Broker::start(&home.dir);
    assert!(!marker.exists(), "a broker must delete the roll marker");
    let remarks = broker.remarks_at_start();
    assert!(
        !remarks.iter().any(|remark| remark.contains("kept-0")),
        "{remarks:?}"
    );
    assert_eq!(broker.consume("kept-0", Wants::Everything), produced);
    broker.kill();
}
