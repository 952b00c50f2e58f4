//! Erasing a key, with a power cut at every moment.
#![allow(clippy::unwrap_used, reason = "a failure fails the test")]

use std::path::Path;
use std::sync::Arc;

use klog::{ConfigSet, Manager, ManagerOptions, ManualClock, MissingDir, Pass, SimFs, TimestampMs};

use crate::support::engine::{NOW, append, rec, scan, t0};

fn open(fs: &SimFs) -> Manager {
    let config = Arc::new(ConfigSet::broker().resolve().unwrap());
    Manager::open(ManagerOptions {
        missing_dir: MissingDir::Create,
        fs: Arc::new(fs.clone()),
        clock: Arc::new(ManualClock::new(TimestampMs(NOW))),
        ..ManagerOptions::new(vec!["/data".into()], config)
    })
    .unwrap()
}

/// Returns how many records it erased.
fn erase(manager: &Manager) -> u64 {
    let erased = manager.erase_key(&t0(manager), b"me", Pass::Apply, None);
    erased.unwrap().records
}

#[test]
fn an_interrupted_erasure_loses_no_other_record_and_can_be_repeated() {
    let fs = SimFs::new();
    let manager = open(&fs);
    let log = t0(&manager);
    append(&log, &[rec(NOW, "a", "1"), rec(NOW, "me", "secret")]);
    log.roll().unwrap();
    append(&log, &[rec(NOW, "b", "2")]);
    append(&log, &[rec(NOW, "me", "secret")]);
    log.flush().unwrap();
    fs.record_moments();
    assert_eq!(erase(&manager), 2);
    let moments = fs.take_moments();
    assert!(moments.len() > 20);
    for (moment, seed) in moments.iter().zip(0..) {
        let fs = moment.after_power_cut(seed);
        let manager = open(&fs);
        erase(&manager);
        let log = t0(&manager);
        let offsets = scan(&log, 0).into_iter().map(|record| record.unwrap().0);
        assert_eq!(
            (offsets.collect::<Vec<_>>(), log.end_offset().0),
            (vec![0, 2], 4),
            "{seed}"
        );
        for (path, bytes) in fs.files_below(Path::new("/data")) {
            assert!(
                !bytes.windows(6).any(|part| part == b"secret"),
                "{seed}: {}",
                path.display()
            );
        }
    }
    let after = open(&fs.after_power_cut(0));
    assert_eq!(erase(&after), 0);
}
