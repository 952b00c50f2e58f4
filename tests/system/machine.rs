//! A simulated disk and clock with the log directory `/d`.

use std::path::Path;
use std::sync::Arc;

use klog::{Log, Manager, ManagerOptions, MissingDir, SimFs};

use crate::support::engine::{Home, NOW, append, rec};

pub(crate) const HOUR: i64 = 3_600_000;

/// A configuration in which topic `t` is kept for an hour.
pub(crate) fn home() -> Home {
    Home::at(Path::new("/d"))
        .with_klog_defaults()
        .set("retention.ms", HOUR)
        .set("index.interval.bytes", 0)
}

pub(crate) fn open(home: &Home, disk: &SimFs) -> Manager {
    let manager = Manager::open(ManagerOptions {
        fs: Arc::new(disk.clone()),
        missing_dir: MissingDir::Create,
        ..home.options()
    })
    .unwrap();
    assert!(
        manager.failed_logs().is_empty(),
        "{:?}",
        manager.failed_logs()
    );
    manager
}

/// Appends one record.
pub(crate) fn put(log: &Log) {
    append(log, &[rec(NOW, "k", &"v".repeat(300))]);
}

/// Fills `count` segments with five records each. The last one stays active.
pub(crate) fn fill_segments(log: &Log, count: i64) {
    for n in 0..count * 5 {
        if n > 0 && n % 5 == 0 {
            log.roll().unwrap();
        }
        put(log);
    }
}

/// The number of files whose path contains `part`.
pub(crate) fn count_files(disk: &SimFs, part: &str) -> usize {
    let files = disk.files_below(Path::new("/"));
    files
        .iter()
        .filter(|(path, _)| path.to_str().unwrap().contains(part))
        .count()
}
