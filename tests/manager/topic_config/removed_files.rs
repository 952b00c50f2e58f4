//! A removed segment takes space until it is closed, so it counts against `klog.dir.max.bytes` until then.

use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, OnceLock, Weak};

use klog::unstable::io::{FileOperation, FileWatch, WatchedFs};
use klog::{
    CleanOptions, ConfigSet, Log, Manager, ManagerOptions, MissingDir, Offset, Pass, SimFs, TimestampMs,
};

use super::Machine;
use crate::support::engine::{offsets, t0};
use crate::support::random::Random;

const VALUE_BYTES: usize = 40_000;

/// Compares the disk with the limit's count before each file operation. Another thread could fill whatever is not counted.
#[derive(Debug)]
struct Meter {
    disk: SimFs,
    log: OnceLock<Weak<Log>>,
    most_uncounted_bytes: AtomicU64,
}

impl FileWatch for Meter {
    fn before(&self, operation: FileOperation, _: &Path) -> klog::Result<()> {
        if let Some(log) = self.log.get().and_then(Weak::upgrade) {
            if operation == FileOperation::SyncDir {
                // A thread that needs space does this at any time, even while those segments are being deleted.
                let _ = log.remove_retired(TimestampMs(i64::MAX));
            }
            let used = self.disk.bytes_used_below(Path::new("/"));
            let uncounted = used.saturating_sub(log.counted_dir_bytes().unwrap());
            self.most_uncounted_bytes.fetch_max(uncounted, SeqCst);
        }
        Ok(())
    }
}

/// Runs `removal` three times, each after up to 4 MB of appends with random keys, under a limit of 16 MB.
fn check(properties: &str, removal: impl Fn(&Machine, &Manager, &Arc<Log>)) {
    let mut random = Random::from_env("removed_files");
    let machine = Machine::new();
    let meter = Arc::new(Meter {
        disk: machine.disk.clone(),
        log: OnceLock::new(),
        most_uncounted_bytes: AtomicU64::new(0),
    });
    let mut set = ConfigSet::broker();
    let properties = format!("klog.dir.max.bytes=16000000 {properties}").replace(' ', "\n");
    assert_eq!(set.load_properties(properties.as_bytes()).unwrap(), []);
    let manager = Manager::open(ManagerOptions {
        fs: Arc::new(WatchedFs::new(
            Arc::new(machine.disk.clone()),
            meter.clone(),
        )),
        clock: machine.clock.clone(),
        missing_dir: MissingDir::Create,
        ..ManagerOptions::new(vec!["/a".into()], Arc::new(set.resolve().unwrap()))
    })
    .unwrap();
    let log = t0(&manager);
    meter.log.set(Arc::downgrade(&log)).unwrap();
    for _ in 0..3 {
        for _ in 0..random.between(60, 100) {
            machine.add(&log, random.below(10), VALUE_BYTES);
        }
        machine.add(&log, "last", 1);
        let end = log.end_offset();
        removal(&machine, &manager, &log);
        let left = offsets(&log, log.start_offset().0).len();
        assert!(
            (left as i64) < log.end_offset().max(end).0,
            "nothing was removed"
        );
    }
    assert_eq!(meter.most_uncounted_bytes.load(SeqCst), 0);
    manager.close().unwrap();
    let used = machine.disk.bytes_used_below(Path::new("/"));
    let counted = log.counted_dir_bytes().unwrap();
    assert!(counted < used + 500_000, "{counted} of {used} bytes");
}

#[test]
fn deleted_segments_count_until_they_are_closed() {
    check("", |_, manager, log| {
        manager.delete_records(log, log.end_offset()).unwrap();
        manager.retain(log, Pass::Apply).unwrap();
    });
}

#[test]
fn the_oldest_segments_of_a_full_log_count_until_they_are_closed() {
    check("klog.on.full=delete", |machine, _, log| {
        for _ in 0..350 {
            machine.add(log, "k", VALUE_BYTES);
        }
    });
}

#[test]
fn compacted_segments_count_until_they_are_closed() {
    check("topic.t.cleanup.policy=compact", |_, manager, log| {
        manager.clean(log, &CleanOptions::default()).unwrap();
    });
}

#[test]
fn erased_segments_count_until_they_are_closed() {
    check("topic.t.cleanup.policy=compact", |_, manager, log| {
        for key in ["1", "2", "last"] {
            manager
                .erase_key(log, key.as_bytes(), Pass::Apply, None)
                .unwrap();
        }
    });
}

#[test]
fn truncated_segments_count_until_they_are_closed() {
    check("", |_, manager, log| {
        manager.truncate_to(log, Offset(1)).unwrap();
    });
}
