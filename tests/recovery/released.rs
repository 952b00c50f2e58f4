//! A directory written by each klog release opens with all its records and state, and stays usable.

use klog::types::{Offset, TopicPartition};
use klog::{CleanOptions, CreateOptions, Manager, Pass};

use crate::support::{command, fixture};

const RELEASES: [&str; 13] = [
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
];
/// `tests/store/formats.rs` checks their topics and jobs.
const STORES: [&str; 12] = [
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
];

#[test]
fn released_directories_dump_as_they_did_in_their_release() {
    for name in RELEASES.into_iter().chain(STORES) {
        let fixture = fixture::extract(name);
        assert_eq!(command::dump(&fixture.dir), fixture::expected(name));
        if name.ends_with("crashed") {
            command::recover(&fixture.dir);
        }
        let verified = command::klog(["verify", fixture.dir.to_str().unwrap()]);
        assert_eq!(verified.code, 0, "{verified:?}");
    }
}

#[test]
fn released_directories_keep_their_records_through_recovery_retention_and_appends() {
    let records = |dump: &str| -> Vec<String> {
        dump.lines()
            .filter(|line| line.starts_with("rec "))
            .map(str::to_owned)
            .collect()
    };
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
            _ => 8,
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
    for name in ["klog-0.7.0", "klog-0.7.0-crashed"] {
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
    ] {
        let fixture = fixture::extract(name);
        let dir = fixture.dir.join(log);
        let verify = || command::klog(["verify", fixture.dir.to_str().unwrap()]);
        // Without the segment's indexes, only the manifest shows the loss.
        for extension in ["log", "index", "timeindex"] {
            std::fs::remove_file(dir.join(format!("{base:020}.{extension}"))).unwrap();
        }
        let verified = verify();
        let loss = format!("has lost the segment with offsets {offsets}");
        assert_eq!(verified.code, 1, "{verified:?}");
        assert!(verified.stdout.contains(&loss), "{verified:?}");

        std::fs::remove_file(dir.join("09223372036854775807.timeindex.deleted")).unwrap();
        assert!(!verify().stdout.contains(&loss));
    }
}
