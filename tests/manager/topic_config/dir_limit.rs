//! A log directory stores `klog.dir.max.bytes`.

use std::path::Path;

use klog::{Application, ErrorKind, Store, TopicKind};
use klog::{ConfigSet, Manager};

use super::{KAFKA, MIB, Machine, back_up, warnings};
use crate::support::engine::t0;

const FILE: &str = "/a/klog.limit";

/// Whether the manager refuses one of 12 MB of appends.
fn is_limited(manager: &Manager) -> bool {
    let (log, value) = (t0(manager), vec![0; 100_000]);
    let refusal = (0..120).find_map(|_| log.append_one(None, Some(&value)).err());
    refusal
        .inspect(|error| assert_eq!(error.kind(), ErrorKind::LogFull))
        .is_some()
}

fn limit_of(dir: &Path) -> Option<u64> {
    Manager::open_dir(dir)
        .unwrap()
        .config()
        .broker
        .dir_max_bytes
}

fn store_limit(dir: &Path, bytes: &str) {
    let mut config = ConfigSet::broker();
    config.set("klog.dir.max.bytes", bytes).unwrap();
    let manager = Application::open(dir, &config).unwrap();
    t0(&manager).append_one(None, Some(b"v")).unwrap();
    manager.close().unwrap();
}

#[test]
fn the_limit_binds_later_runs_until_one_states_another() {
    let machine = Machine::new();
    for (properties, is_refused) in [
        ("klog.dir.max.bytes=5000000", true),
        ("", true),
        (KAFKA, true),
        ("klog.dir.max.bytes=25000000", false),
        ("", true),
        ("klog.dir.max.bytes=-1", false),
        ("", false),
    ] {
        let manager = machine.open(properties);
        assert_eq!(is_limited(&manager), is_refused, "{properties}");
        manager.close().unwrap();
    }
}

#[test]
fn a_corrupt_file_is_reported_until_the_limit_is_stated_again() {
    for (stated, is_refused) in [("5000000", true), ("-1", false)] {
        let machine = Machine::with_topic("klog.dir.max.bytes=5000000");
        let mut content = machine.read(FILE);
        content[70] ^= 1;
        machine.write(FILE, &content);
        let manager = machine.open("");
        assert_eq!(warnings(&manager, "no size limit applies"), 1);
        manager.close().unwrap();
        let manager = machine.open(&format!("klog.dir.max.bytes={stated}"));
        manager.close().unwrap();
        let manager = machine.open("");
        assert_eq!(warnings(&manager, "no size limit applies"), 0);
        assert_eq!(is_limited(&manager), is_refused);
    }
}

#[test]
fn a_backup_has_the_limit_of_its_source() {
    let (source, copy) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    for (stated, expected) in [("5000000", Some(5_000_000)), ("-1", None)] {
        store_limit(source.path(), stated);
        back_up(source.path(), copy.path());
        assert_eq!(limit_of(copy.path()), expected);
    }
}

#[test]
fn a_store_takes_the_limit_over_and_keeps_its_own() {
    let dir = tempfile::tempdir().unwrap();
    store_limit(dir.path(), &(8 * MIB).to_string());
    let store = Store::open(dir.path()).unwrap();
    store.topic("jobs", TopicKind::Queue).unwrap();
    store.close().unwrap();
    assert_eq!(limit_of(dir.path()), Some(8 * MIB));
    store_limit(dir.path(), "-1");
    assert_eq!(limit_of(dir.path()), Some(8 * MIB));
}
