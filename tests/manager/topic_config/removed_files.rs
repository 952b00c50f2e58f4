//! A removed segment takes space until it is closed, so it counts against `klog.dir.max.bytes` until then.

use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use klog::unstable::io::sim::{Fault, OpKind};
use klog::unstable::io::{FileOperation, FileWatch, WatchedFs};
use klog::{
    CleanOptions, ConfigSet, Log, Manager, ManagerOptions, MissingDir, Offset, Pass, SimFs,
    TimestampMs,
};

use super::{Machine, eventually};
use crate::support::engine::{log, offsets, t0};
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

/// Opens a manager with a limit of 16 MB.
fn open(machine: &Machine, watch: Arc<dyn FileWatch>, properties: &str) -> Manager {
    let mut set = ConfigSet::broker();
    let properties = format!("klog.dir.max.bytes=16000000 {properties}").replace(' ', "\n");
    assert_eq!(set.load_properties(properties.as_bytes()).unwrap(), []);
    Manager::open(ManagerOptions {
        fs: Arc::new(WatchedFs::new(Arc::new(machine.disk.clone()), watch)),
        clock: machine.clock.clone(),
        missing_dir: MissingDir::Create,
        ..ManagerOptions::new(vec!["/a".into()], Arc::new(set.resolve().unwrap()))
    })
    .unwrap()
}

fn delete_all(manager: &Manager, log: &Arc<Log>) {
    manager.delete_records(log, log.end_offset()).unwrap();
    manager.retain(log, Pass::Apply).unwrap();
}

/// Runs `removal` three times, each after up to 4 MB of appends with random keys.
fn check(properties: &str, removal: impl Fn(&Machine, &Manager, &Arc<Log>)) {
    let mut random = Random::from_env("removed_files");
    let machine = Machine::new();
    let meter = Arc::new(Meter {
        disk: machine.disk.clone(),
        log: OnceLock::new(),
        most_uncounted_bytes: AtomicU64::new(0),
    });
    let manager = open(&machine, meter.clone(), properties);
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
            i64::try_from(left).unwrap() < log.end_offset().max(end).0,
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
    check("", |_, manager, log| delete_all(manager, log));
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

#[test]
fn the_segments_of_a_log_that_restarts_count_until_they_are_closed() {
    check("", |_, manager, log| {
        let start = log.start_offset() + 30;
        manager.delete_records(log, start).unwrap();
        manager.retain(log, Pass::Apply).unwrap();
        manager.truncate_to(log, Offset(1)).unwrap();
    });
}

#[test]
fn a_failed_truncation_keeps_no_removed_segment_open() {
    let machine = Machine::new();
    let manager = machine.open("klog.dir.max.bytes=16000000");
    let log = t0(&manager);
    (0..150).for_each(|_| machine.add(&log, "k", VALUE_BYTES));
    let second = log.segments().as_slice()[1].base_offset().0;
    let name = format!("{second:020}.log");
    let fault = Fault::once(OpKind::Rename, &name, libc::ENOSPC);
    machine.disk.inject(fault);
    manager.truncate_to(&log, Offset(1)).unwrap_err();
    log.remove_retired(TimestampMs(i64::MAX)).unwrap();
    let used = machine.disk.bytes_used_below(&log.dir());
    let counted = log.counted_dir_bytes().unwrap();
    assert!(
        used <= counted && counted < 3_000_000,
        "{counted} of {used} bytes"
    );
}

/// Holds up the first sync of a directory after the removal of a segment of `t-0`.
#[derive(Debug, Default)]
struct SlowRemoval {
    has_removed: AtomicBool,
    has_paused: AtomicBool,
}

impl FileWatch for SlowRemoval {
    fn before(&self, operation: FileOperation, path: &Path) -> klog::Result<()> {
        if !path.starts_with("/a/t-0") {
            return Ok(());
        }
        if operation == FileOperation::Remove && path.extension() == Some("log".as_ref()) {
            self.has_removed.store(true, SeqCst);
        } else if operation == FileOperation::SyncDir
            && self.has_removed.load(SeqCst)
            && !self.has_paused.swap(true, SeqCst)
        {
            std::thread::sleep(Duration::from_millis(300));
        }
        Ok(())
    }
}

#[test]
fn a_full_ring_waits_for_the_space_that_another_thread_is_freeing() {
    let (machine, watch) = (Machine::new(), Arc::new(SlowRemoval::default()));
    let manager = open(&machine, watch.clone(), "topic.ring.klog.on.full=delete");
    let (old, ring) = (t0(&manager), log(&manager, "ring-0"));
    (0..250).for_each(|_| machine.add(&old, "k", VALUE_BYTES));
    (0..70).for_each(|_| machine.add(&ring, "k", VALUE_BYTES));
    watch.has_removed.store(false, SeqCst);
    watch.has_paused.store(false, SeqCst);
    std::thread::scope(|threads| {
        threads.spawn(|| delete_all(&manager, &old));
        eventually(|| watch.has_paused.load(SeqCst));
        (0..150).for_each(|_| machine.add(&ring, "k", VALUE_BYTES));
    });
    assert_eq!(ring.start_offset(), Offset(0));
}

#[test]
fn a_running_read_holds_up_no_removal() {
    let machine = Machine::new();
    let manager = machine.open("klog.dir.max.bytes=16000000");
    let log = t0(&manager);
    (0..100).for_each(|_| machine.add(&log, "k", VALUE_BYTES));
    // A read has this list while it runs.
    let _segments = log.segments();
    delete_all(&manager, &log);
    assert!(log.counted_dir_bytes().unwrap() < 1_000_000);
}
