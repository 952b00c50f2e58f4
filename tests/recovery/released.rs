//! A directory written by each klog release opens with all its records and state, and stays usable.

use klog::{Manager, Pass};

use crate::support::{command, fixture};

const RELEASES: [&str; 1] = ["klog-0.1.0"];

#[test]
fn released_directories_dump_as_they_did_in_their_release() {
    for name in RELEASES {
        let fixture = fixture::extract(name);
        assert_eq!(command::dump(&fixture.dir), fixture::expected(name));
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
                std::fs::remove_file(fixture.dir.join(file)).unwrap();
            }
        }
        let manager = Manager::open_dir(&fixture.dir).unwrap();
        manager.retain_all(Pass::Apply).unwrap();
        manager.close().unwrap();
        let expected = records(&fixture::expected(name));
        assert!(expected.len() > 50);
        assert_eq!(records(&command::dump(&fixture.dir)), expected);

        let manager = Manager::open_dir(&fixture.dir).unwrap();
        for log in manager.logs() {
            let end = log.end_offset();
            assert_eq!(log.append_one(Some(b"key"), None).unwrap(), end);
        }
        manager.close().unwrap();
        assert_eq!(
            records(&command::dump(&fixture.dir)).len(),
            expected.len() + 4
        );
    }
}
