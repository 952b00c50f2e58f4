//! Kafka opens and serves a directory that was written with klog's default options, and klog opens it again.

use std::fs;
use std::path::Path;

use klog::{AppendOptions, CleanOptions, Manager, ProducerId, ProducerStamp, Roll};

use crate::broker::{home_at, place, read};
use crate::kafka::{ensure_kafka_takes_it_as_it_is, ensure_same_dump};
use crate::support::broker::{Broker, Seen, Wants};
use crate::support::engine::{Home, append, builder, log, rec};

/// Kafka removes a file of this name when it loads the log.
const MANIFEST: &str = "09223372036854775807.timeindex.deleted";
const LOGS: [&str; 3] = ["limited-0", "plain-0", "table-0"];
const DAY: i64 = 86_400_000;

/// Appends records of 20 kB with ten keys.
fn write(manager: &Manager, partition: &str, count: usize) {
    let (log, value) = (log(manager, partition), "v".repeat(20_000));
    for number in 0..count {
        let key = format!("k{}", number % 10);
        append(&log, &[rec(log.now().0, &key, &value)]);
    }
}

fn compact(manager: &Manager) {
    write(manager, "table-0", 1);
    let options = CleanOptions {
        roll: Roll::First,
        ..CleanOptions::default()
    };
    let cleaned = manager.clean(&log(manager, "table-0"), &options).unwrap();
    assert!(cleaned.is_some());
}

fn records(manager: &Manager) -> [Vec<Seen>; 3] {
    LOGS.map(|name| read(&log(manager, name)))
}

fn own_files(dir: &Path) -> Vec<String> {
    let properties = LOGS.map(|name| dir.join(name).join("klog.properties"));
    let paths = properties.into_iter().chain([dir.join("klog.limit")]);
    paths
        .map(|path| fs::read_to_string(path).unwrap())
        .collect()
}

/// Writes a log at its size limit, one with an idempotent producer, and one from which compaction has removed a tombstone.
fn write_all(dir: &Path) -> [Vec<Seen>; 3] {
    let home = home_at(dir)
        .with_klog_defaults()
        .set_broker("klog.dir.max.bytes", 100_000_000)
        .set_for("limited", "retention.bytes", 500_000)
        .set_for("table", "cleanup.policy", "compact");
    home.clock.advance(-2 * DAY);
    let manager = home.open();
    let table = log(&manager, "table-0");
    table.append_one(Some(b"deleted"), None).unwrap();
    write(&manager, "table-0", 250);
    compact(&manager);
    home.clock.advance(2 * DAY);
    compact(&manager);
    write(&manager, "limited-0", 120);
    write(&manager, "plain-0", 3);
    let options = AppendOptions {
        producer: Some(ProducerStamp {
            id: ProducerId(7000),
            epoch: 0,
            base_sequence: 0,
            is_transactional: false,
        }),
        ..AppendOptions::default()
    };
    let plain = log(&manager, "plain-0");
    let backfill = [rec(plain.now().0 - 2 * DAY, "late", "v")];
    plain.append(&mut builder(&backfill), &options).unwrap();
    let written = records(&manager);
    manager.close().unwrap();

    assert!(written[0][0].offset > 0 && written[2].len() < 20);
    assert!(own_files(dir)[2].contains("\ntombstones.removed=0@"));
    for name in LOGS {
        assert!(dir.join(name).join(MANIFEST).exists(), "{name}");
    }
    written
}

#[test]
fn kafka_loads_the_logs_unchanged() {
    let home = Home::new();
    let written = write_all(&home.dir);
    let stored = own_files(&home.dir);
    ensure_same_dump(&home.dir);
    ensure_kafka_takes_it_as_it_is(&home.dir);
    assert_eq!(own_files(&home.dir), stored);

    // Without any configuration, the logs follow what they have stored.
    let manager = home_at(&home.dir).with_klog_defaults().open();
    assert_eq!(manager.report(), []);
    assert_eq!(records(&manager), written);
    write(&manager, "limited-0", 120);
    assert!(log(&manager, "limited-0").start_offset().0 > 120);
    manager.close().unwrap();
    assert!(home.dir.join("limited-0").join(MANIFEST).exists());
}

#[test]
fn a_broker_serves_the_logs_beside_klogs_files() {
    let (_root, dir) = place();
    let mut broker = Broker::start(&dir);
    broker.create("limited", 1, &[]);
    broker.create("plain", 1, &[]);
    broker.create("table", 1, &[("cleanup.policy", "compact")]);
    broker.stop();

    // In the broker's directory the logs would get Kafka's defaults. So they are written elsewhere, and get only its ids and metadata.
    let (_own_root, own) = place();
    let written = write_all(&own);
    for name in LOGS {
        let id = Path::new(name).join("partition.metadata");
        fs::copy(dir.join(&id), own.join(&id)).unwrap();
    }
    for name in ["meta.properties", "__cluster_metadata-0"] {
        fs::rename(dir.join(name), own.join(name)).unwrap();
    }
    let stored = own_files(&own);

    let mut broker = Broker::start(&own);
    assert_eq!(broker.remarks_at_start(), [""; 0]);
    for (name, mut expected) in LOGS.into_iter().zip(written) {
        assert!(broker.consume(name, Wants::Committed) == expected, "{name}");
        if name == "plain-0" {
            expected.extend(broker.produce(name, "none", "idempotent", 0, 3));
            assert!(broker.consume(name, Wants::Committed) == expected);
        }
    }
    broker.stop();
    assert_eq!(own_files(&own), stored);
    ensure_same_dump(&own);
}
