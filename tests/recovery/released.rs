//! A directory written by each klog release opens with all its records and state, and stays usable.

use std::path::Path;
use std::sync::Arc;

use klog::{CleanOptions, ConfigSet, CreateOptions, Manager, ManagerOptions, Pass, TopicKind};
use klog::{Offset, TopicPartition};

use crate::support::engine::Home;
use crate::support::{command, fixture};

const RELEASES: [&str; 15] = [
    "klog-0.1.0",
    "klog-0.2.0",
    "klog-0.2.0-crashed",
    "klog-0.3.0",
    "klog-0.3.0-crashed",
    "klog-0.4.0",
    "klog-0.4.0-crashed",
    "klog-0.5.0",
    "klog-0.5.0-crashed",
    "klog-0.6.0",
    "klog-0.6.0-crashed",
    "klog-0.7.0",
    "klog-0.7.0-crashed",
    "klog-0.8.0",
    "klog-0.8.0-crashed",
];
/// `tests/store/formats.rs` checks their topics and jobs.
const STORES: [&str; 18] = [
    "klog-0.4.0-store",
    "klog-0.4.0-store-crashed",
    "klog-0.5.0-store",
    "klog-0.5.0-store-crashed",
    "klog-0.6.0-store",
    "klog-0.6.0-store-crashed",
    "klog-0.6.0-full-store",
    "klog-0.6.0-full-store-crashed",
    "klog-0.7.0-store",
    "klog-0.7.0-store-crashed",
    "klog-0.7.0-full-store",
    "klog-0.7.0-full-store-crashed",
    "klog-0.8.0-store",
    "klog-0.8.0-store-crashed",
    "klog-0.8.0-full-store",
    "klog-0.8.0-full-store-crashed",
    "klog-0.8.0-lowered-store",
    "klog-0.8.0-lowered-store-crashed",
];

fn records(dump: &str) -> Vec<String> {
    dump.lines()
        .filter(|line| line.starts_with("rec "))
        .map(str::to_owned)
        .collect()
}

fn verify(dir: &Path) -> command::Run {
    command::klog(["verify", dir.to_str().unwrap()])
}

#[test]
fn released_directories_dump_as_they_did_in_their_release() {
    for name in RELEASES.into_iter().chain(STORES) {
        let fixture = fixture::extract(name);
        assert_eq!(command::dump(&fixture.dir), fixture::expected(name));
        if name.ends_with("crashed") {
            command::recover(&fixture.dir);
        }
        let verified = verify(&fixture.dir);
        assert_eq!(verified.code, 0, "{verified:?}");
    }
}

#[test]
fn released_directories_keep_their_records_through_recovery_retention_and_appends() {
    for (name, is_clean) in RELEASES
        .into_iter()
        .flat_map(|name| [(name, true), (name, false)])
    {
        let fixture = fixture::extract(name);
        if !is_clean {
            for file in [".kafka_cleanshutdown", "recovery-point-offset-checkpoint"] {
                let path = fixture.dir.join(file);
                assert!(std::fs::remove_file(path).is_ok() || name.ends_with("crashed"));
            }
        }
        let manager = Manager::open_dir(&fixture.dir).unwrap();
        manager.retain_all(Pass::Apply).unwrap();
        manager.close().unwrap();
        let expected = records(&fixture::expected(name));
        assert!(expected.len() > 50);
        let mut found = records(&command::dump(&fixture.dir));
        let stored = found.len();
        if name.ends_with("crashed") && name != "klog-0.2.0-crashed" {
            // The close has copied the offset of the group "uplink" from its file.
            assert!(found.remove(4).contains("75706c696e6b"));
        }
        assert_eq!(found, expected);

        let manager = Manager::open_dir(&fixture.dir).unwrap();
        let mut logs = manager.logs();
        logs.retain(|log| &*log.partition().topic != "__consumer_offsets");
        let count = match name.trim_end_matches("-crashed") {
            "klog-0.1.0" => 4,
            "klog-0.2.0" => 5,
            "klog-0.3.0" | "klog-0.4.0" | "klog-0.5.0" | "klog-0.6.0" => 7,
            "klog-0.7.0" => 8,
            _ => 14,
        };
        assert_eq!(logs.len(), count);
        for log in &logs {
            let end = log.end_offset();
            assert_eq!(log.append_one(Some(b"key"), None).unwrap(), end);
        }
        manager.close().unwrap();
        assert_eq!(
            records(&command::dump(&fixture.dir)).len(),
            stored + logs.len()
        );
    }
}

#[test]
fn the_files_of_format_version_2_keep_their_meaning() {
    for name in ["klog-0.2.0", "klog-0.2.0-crashed"] {
        let fixture = fixture::extract(name);
        let events = fixture.dir.join("events-0");
        let has_marker = events.join("09223372036854775807.index.deleted").exists();
        assert_eq!(has_marker, name.ends_with("crashed"));
        let writers = std::fs::read(events.join("klog.writers")).unwrap();

        let manager = Manager::open_dir(&fixture.dir).unwrap();
        let log = manager.log(&TopicPartition::new("events", 0)).unwrap();
        assert_eq!(log.end_offset(), Offset(33));
        assert_eq!(log.config().segment_bytes, 400);
        let committed = manager.committed_offset(&log, "mailer").unwrap();
        assert_eq!(committed, Some(Offset(2)));
        manager.close().unwrap();
        assert_eq!(std::fs::read(events.join("klog.writers")).unwrap(), writers);
        let quarantined = std::fs::read_dir(events.join("klog-quarantine")).unwrap();
        assert!(quarantined.count() > 0);
    }
}

#[test]
fn the_files_of_format_version_3_keep_their_meaning() {
    for (name, jobs_bytes, invoices_bytes) in [
        ("klog-0.3.0", 1404, 243),
        ("klog-0.3.0-crashed", 65536, 0),
        ("klog-0.4.0", 1404, 243),
        ("klog-0.4.0-crashed", 4096, 0),
        ("klog-0.5.0", 1404, 243),
        ("klog-0.5.0-crashed", 4096, 0),
        ("klog-0.6.0", 1404, 243),
        ("klog-0.6.0-crashed", 4096, 0),
        ("klog-0.7.0", 1404, 243),
        ("klog-0.7.0-crashed", 4096, 0),
        ("klog-0.8.0", 1404, 243),
        ("klog-0.8.0-crashed", 4096, 0),
    ] {
        let fixture = fixture::extract(name);
        let bytes = |log: &str| {
            let segment = fixture.dir.join(log).join("00000000000000000000.log");
            segment.metadata().unwrap().len()
        };
        assert_eq!(
            (bytes("jobs-0"), bytes("invoices-0")),
            (jobs_bytes, invoices_bytes)
        );

        let manager = Manager::open_dir(&fixture.dir).unwrap();
        let log = |topic| manager.log(&TopicPartition::new(topic, 0)).unwrap();
        assert_eq!(log("jobs").end_offset(), Offset(36));
        assert_eq!(log("invoices").end_offset(), Offset(3));
        for (group, offset) in [("uplink", 7), ("billing", 3)] {
            let committed = manager.committed_offset(&log("jobs"), group).unwrap();
            assert_eq!(committed, Some(Offset(offset)));
        }
        manager.close().unwrap();
        assert_eq!((bytes("jobs-0"), bytes("invoices-0")), (1404, 243));
    }
}

#[test]
fn a_released_replica_keeps_its_manual_high_watermark() {
    for name in [
        "klog-0.7.0",
        "klog-0.7.0-crashed",
        "klog-0.8.0",
        "klog-0.8.0-crashed",
    ] {
        let fixture = fixture::extract(name);
        let replica = TopicPartition::new("replica", 0);
        let is_stored_as_manual = || {
            let path = fixture.dir.join("replica-0/klog.properties");
            let properties = std::fs::read_to_string(path).unwrap();
            properties.contains("\nhigh.watermark=manual\n")
        };
        assert!(is_stored_as_manual());

        // No option asks for a manual high watermark here, so only the file does.
        let manager = Manager::open_dir(&fixture.dir).unwrap();
        let log = manager.log(&replica).unwrap();
        assert_eq!(log.end_offset(), Offset(12));
        assert_eq!(log.high_watermark(), Offset(6));
        // Each batch has the same three keys. The uncommitted ones must not replace the offsets 3 to 5.
        manager.clean(&log, &CleanOptions::default()).unwrap();
        manager.close().unwrap();
        let dump = command::dump(&fixture.dir);
        let offsets: Vec<_> = dump
            .lines()
            .skip_while(|line| !line.starts_with("log replica-0 "))
            .skip(1)
            .take_while(|line| !line.starts_with("log "))
            .filter_map(|line| line.strip_prefix("rec ")?.split(' ').next())
            .collect();
        assert_eq!(offsets.join(" "), "3 4 5 6 7 8 9 10 11");
        assert!(is_stored_as_manual());

        let manager = Manager::open_dir(&fixture.dir).unwrap();
        let options = CreateOptions {
            is_watermark_manual: true,
            ..CreateOptions::default()
        };
        let log = manager.get_or_create_log(&replica, &options).unwrap();
        log.append_one(Some(b"key"), None).unwrap();
        assert_eq!(log.high_watermark(), Offset(6));
        assert_eq!(log.set_high_watermark(Offset(9)).unwrap(), Offset(9));
        manager.close().unwrap();
    }
}

#[test]
fn verify_reports_a_segment_that_a_released_manifest_lists_as_lost() {
    for (name, log, base, offsets) in [
        ("klog-0.7.0-store", "samples-0", 42, "42..44"),
        ("klog-0.7.0-store-crashed", "samples-0", 42, "42..44"),
        ("klog-0.7.0-full-store", "jobs-0", 6, "6..10"),
        // The crash came before the later segments were listed.
        ("klog-0.7.0-full-store-crashed", "jobs-0", 0, "0..5"),
        ("klog-0.8.0", "app-unlimited-0", 3, "3..5"),
        ("klog-0.8.0-crashed", "app-unlimited-0", 3, "3..5"),
        ("klog-0.8.0-store", "samples-0", 42, "42..44"),
        ("klog-0.8.0-store-crashed", "samples-0", 42, "42..44"),
        ("klog-0.8.0-full-store", "jobs-0", 6, "6..10"),
        ("klog-0.8.0-full-store-crashed", "jobs-0", 0, "0..5"),
    ] {
        let fixture = fixture::extract(name);
        let dir = fixture.dir.join(log);
        // Without the segment's indexes, only the manifest shows the loss.
        for extension in ["log", "index", "timeindex"] {
            std::fs::remove_file(dir.join(format!("{base:020}.{extension}"))).unwrap();
        }
        let verified = verify(&fixture.dir);
        let loss = format!("has lost all or part of the segment with offsets {offsets}");
        assert_eq!(verified.code, 1, "{verified:?}");
        assert!(verified.stdout.contains(&loss), "{verified:?}");

        std::fs::remove_file(dir.join("09223372036854775807.timeindex.deleted")).unwrap();
        assert!(!verify(&fixture.dir).stdout.contains(&loss));
    }
}

/// The topics of 0.8.0 that state no `retention.ms`. Each has the offsets 0 to 8, which are older than 7 days.
const WITHOUT_AGE_LIMIT: [&str; 6] = [
    "app-limited",
    "app-unlimited",
    "codec-only",
    "reverted",
    "was-compacted",
    "was-retained",
];

#[test]
fn an_open_leaves_the_stored_settings_of_released_logs_unchanged() {
    for name in ["klog-0.8.0", "klog-0.8.0-crashed"] {
        let fixture = fixture::extract(name);
        let topics_with = |line: &str| {
            let has_line = |topic: &&str| {
                let path = fixture.dir.join(format!("{topic}-0/klog.properties"));
                let properties = std::fs::read_to_string(path).unwrap();
                properties.lines().any(|found| found == line)
            };
            let topics: Vec<_> = WITHOUT_AGE_LIMIT.into_iter().filter(has_line).collect();
            topics.join(" ")
        };
        let check_lines = || {
            for (line, topics) in [
                ("defaults=application", "app-limited app-unlimited"),
                ("default.age=suspended", "reverted"),
                (
                    "protected.age.scope=default",
                    "app-limited app-unlimited reverted",
                ),
                ("protected.age=false", "codec-only"),
                ("protected.size=true", "was-compacted"),
                ("override.retention.bytes=1000000", "app-limited"),
            ] {
                assert_eq!(topics_with(line), topics, "{name}: {line}");
            }
        };
        check_lines();
        Manager::open_dir(&fixture.dir).unwrap().close().unwrap();
        check_lines();
    }
}

#[test]
fn years_of_retention_delete_nothing_from_a_released_log_without_a_stated_limit() {
    for name in RELEASES.into_iter().chain(STORES) {
        let fixture = fixture::extract(name);
        let home = Home::at(&fixture.dir)
            .with_klog_defaults()
            .set_broker("klog.unmanaged.topics", "manage")
            .set_broker("log.cleaner.enable", false);
        let manager = home.open();
        let mut logs = manager.logs();
        logs.retain(|log| {
            let config = log.config();
            let states = |key| config.overrides.get(key).is_some_and(|value| value != "-1");
            // A queue deletes its finished jobs.
            let is_queue = config.kind() == Some(TopicKind::Queue);
            !states("retention.ms") && !states("retention.bytes") && !is_queue
        });
        assert!(!logs.is_empty(), "{name}");
        let starts = || {
            logs.iter()
                .map(|log| log.start_offset())
                .collect::<Vec<_>>()
        };
        let before = starts();
        home.clock.advance(3650 * 86_400_000);
        manager.tick().unwrap();
        for outcome in manager.retain_logs(&logs, Pass::Apply).unwrap() {
            outcome.unwrap();
        }
        assert_eq!(starts(), before, "{name}");
        manager.close().unwrap();
    }
}

#[test]
fn inherited_retention_deletes_only_from_the_released_logs_that_allow_it() {
    for name in ["klog-0.8.0", "klog-0.8.0-crashed"] {
        for (properties, expected) in [
            ("", ""),
            // An explicit broker key applies unless that release had protected the topic.
            (
                "log.retention.ms=86400000",
                "app-limited app-unlimited codec-only reverted",
            ),
        ] {
            let fixture = fixture::extract(name);
            let mut config = ConfigSet::broker();
            config.load_properties(properties.as_bytes()).unwrap();
            let config = Arc::new(config.resolve().unwrap());
            let options = ManagerOptions::new(vec![fixture.dir.clone()], config);
            let manager = Manager::open(options).unwrap();
            let is_shortened = |topic: &&str| {
                let log = manager.log(&TopicPartition::new(*topic, 0)).unwrap();
                manager.retain(&log, Pass::Apply).unwrap().log_start > Offset(0)
            };
            let shortened: Vec<_> = WITHOUT_AGE_LIMIT.into_iter().filter(is_shortened).collect();
            assert_eq!(shortened.join(" "), expected, "{name}: {properties}");
            manager.close().unwrap();
        }
    }
}

#[test]
fn verify_reports_the_lost_topic_of_a_released_store_until_a_repair() {
    for name in ["klog-0.8.0-lost-store", "klog-0.8.0-lost-store-crashed"] {
        let fixture = fixture::extract(name);
        assert_eq!(command::dump(&fixture.dir), fixture::expected(name));
        command::recover(&fixture.dir);
        let verified = verify(&fixture.dir);
        let loss = "the store has lost the directory of lost-0";
        assert_eq!(verified.code, 1, "{verified:?}");
        assert!(verified.stdout.contains(loss), "{verified:?}");

        let repaired = command::klog(["repair", fixture.dir.to_str().unwrap(), "--apply"]);
        assert_eq!(repaired.code, 0, "{repaired:?}");
        assert_eq!(verify(&fixture.dir).code, 0);
    }
}

/// Each backup in `klog-0.8.0-backups`, and its source.
const BACKUPS: [(&str, &str); 2] = [("logs", "klog-0.8.0"), ("store", "klog-0.8.0-store")];

#[test]
fn released_archives_and_copies_restore_the_records_of_their_source() {
    let fixture = fixture::extract("klog-0.8.0-backups");
    for (name, source) in BACKUPS {
        let expected = records(&fixture::expected(source));
        for (subcommand, extension) in [("restore", "tar"), ("copy", "")] {
            let backup = fixture.dir.join(name).with_extension(extension);
            let target = fixture.dir.join(format!("{subcommand}-{name}"));
            let [from, to] = [&backup, &target].map(|path| path.to_str().unwrap());
            let restored = command::klog([subcommand, from, to]);
            assert_eq!(restored.code, 0, "{restored:?}");
            assert_eq!(verify(&target).code, 0);
            assert_eq!(records(&command::dump(&target)), expected);
        }
    }
}

#[test]
fn verify_reports_a_missing_file_that_a_released_inventory_lists() {
    let fixture = fixture::extract("klog-0.8.0-backups");
    for (name, _) in BACKUPS {
        let dir = fixture.dir.join(name);
        assert_eq!(verify(&dir).code, 0);
        std::fs::remove_file(dir.join("jobs-0/klog.properties")).unwrap();
        let verified = verify(&dir);
        let loss = "jobs-0/klog.properties is missing, but klog.inventory lists it";
        assert_eq!(verified.code, 1, "{verified:?}");
        assert!(verified.stdout.contains(loss), "{verified:?}");
    }
}
