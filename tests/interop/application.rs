//! Kafka opens a directory that was written with `klog.defaults=application`, and klog opens it again.

use std::fs;

use klog::config::Suspension;
use klog::manager::{CleanOptions, Manager};

use crate::kafka::{ensure_kafka_takes_it_as_it_is, ensure_same_dump};
use crate::support::engine::{Home, NOW, append, log, offsets, rec};

/// Kafka removes a file of this name when it loads the log.
const MANIFEST: &str = "09223372036854775807.timeindex.deleted";
const LOGS: [&str; 4] = ["limited-0", "plain-0", "table-0", "undone-0"];

/// Appends records of 20 kB with ten keys.
fn write(manager: &Manager, partition: &str, count: usize) {
    let (log, value) = (log(manager, partition), "v".repeat(20_000));
    for number in 0..count {
        append(&log, &[rec(NOW, &format!("k{}", number % 10), &value)]);
    }
}

fn properties(home: &Home) -> [String; 4] {
    LOGS.map(|name| fs::read_to_string(home.dir.join(name).join("klog.properties")).unwrap())
}

fn offsets_of_all(manager: &Manager) -> [Vec<i64>; 4] {
    LOGS.map(|name| {
        let log = log(manager, name);
        offsets(&log, log.start_offset().0)
    })
}

#[test]
fn kafka_loads_the_logs_of_an_application_unchanged() {
    let home = Home::new();
    let stating = |defaults| Home::at(&home.dir).set_broker("klog.defaults", defaults);
    // The setting applies to all topics of a directory, so the topic that leaves it is written elsewhere.
    let elsewhere = Home::new();
    for defaults in ["application", "kafka"] {
        let stated = Home::at(&elsewhere.dir).set_broker("klog.defaults", defaults);
        let manager = stated.open();
        write(&manager, "undone-0", 3);
        manager.close().unwrap();
    }
    let manager = stating("application")
        .set_for("limited", "retention.bytes", 500_000)
        .set_for("table", "cleanup.policy", "compact")
        .open();
    write(&manager, "limited-0", 120);
    write(&manager, "plain-0", 3);
    write(&manager, "table-0", 250);
    let (limited, table) = (log(&manager, "limited-0"), log(&manager, "table-0"));
    assert!(limited.start_offset().0 > 0 && limited.segments().len() > 1);
    let cleaned = manager.clean(&table, &CleanOptions::default()).unwrap();
    assert!(cleaned.is_some() && offsets(&table, 0).len() < 100);
    manager.close().unwrap();
    fs::rename(elsewhere.dir.join("undone-0"), home.dir.join("undone-0")).unwrap();
    let manager = home.open();
    let written = offsets_of_all(&manager);
    manager.close().unwrap();

    let stored = properties(&home);
    for (name, text) in LOGS.iter().zip(&stored) {
        let line = match *name {
            "undone-0" => "\ndefault.age=suspended\n",
            _ => "\ndefaults=application\n",
        };
        assert!(text.contains(line), "{text}");
        assert!(home.dir.join(name).join(MANIFEST).exists(), "{name}");
    }
    ensure_same_dump(&home.dir);
    ensure_kafka_takes_it_as_it_is(&home.dir);
    assert_eq!(properties(&home), stored);

    // Without the key and the topics' configurations, the logs follow what they have stored.
    let manager = home.open();
    assert_eq!(manager.report(), []);
    assert_eq!(offsets_of_all(&manager), written);
    let age_of = |name| log(&manager, name).config().entry("retention.ms").unwrap();
    assert_eq!(age_of("plain-0").suspended, Some(Suspension::Application));
    assert_eq!(
        age_of("undone-0").suspended,
        Some(Suspension::AwaitsRetentionMs)
    );
    write(&manager, "limited-0", 120);
    assert!(log(&manager, "limited-0").start_offset().0 > 120);
    manager.close().unwrap();
    assert!(home.dir.join("limited-0").join(MANIFEST).exists());
}
