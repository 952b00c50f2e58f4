//! What klog takes from its host process: syncs, mappings and descriptors.

use std::path::Path;
use std::sync::{Arc, Barrier};

use klog::unstable::io::{FileOperation, FileWatch, OpenMode, PooledFs, WatchedFs};
use klog::{EventOptions, EventStream, FileSystem, RealFs, SimFs};

use crate::machine::{fill_segments, home, open, put};
use crate::support::engine::{log, t0};
use crate::support::tree;

#[test]
fn an_idle_manager_writes_nothing() {
    let (home, disk) = (home(), SimFs::new());
    let manager = open(&home, &disk);
    fill_segments(&t0(&manager), 2);
    manager.close().unwrap();
    let manager = open(&home, &disk);
    let changes_in_ten_minutes = || {
        let before = disk.counts().changes;
        for _ in 0..600 {
            home.clock.advance(1000);
            manager.tick().unwrap();
        }
        disk.counts().changes - before
    };
    assert_eq!(changes_in_ten_minutes(), 0);
    put(&t0(&manager));
    assert!(changes_in_ten_minutes() > 0);
    assert_eq!(changes_in_ten_minutes(), 0);
}

#[test]
fn mappings_are_bounded() {
    let dir = tree::scratch();
    let file = RealFs
        .open(&dir.path().join("index"), OpenMode::Create)
        .unwrap();
    file.write_at(b"entry", 0).unwrap();
    let mappings: Vec<_> = (0..5000).filter_map(|_| file.map(5).unwrap()).collect();
    assert_eq!(mappings.len(), 4096);
    drop(mappings);
    assert!(file.map(5).unwrap().is_some());
}

/// Pauses a sync between two meetings at the barrier.
#[derive(Debug)]
struct SlowSync(Barrier);

impl FileWatch for SlowSync {
    fn before(&self, operation: FileOperation, _: &Path) -> klog::Result<()> {
        if operation == FileOperation::Sync {
            self.0.wait();
            self.0.wait();
        }
        Ok(())
    }
}

#[test]
fn the_pool_is_usable_while_an_eviction_syncs() {
    let sync = Arc::new(SlowSync(Barrier::new(2)));
    let pool = PooledFs::new(
        Arc::new(WatchedFs::new(Arc::new(SimFs::new()), sync.clone())),
        1,
    );
    let create = |name: &str| pool.open(Path::new(name), OpenMode::Create).unwrap();
    let dirty = create("/dirty");
    dirty.write_at(b"x", 0).unwrap();
    std::thread::scope(|scope| {
        scope.spawn(|| create("/evicting"));
        sync.0.wait();
        assert_eq!(create("/meanwhile").len().unwrap(), 0);
        sync.0.wait();
    });
    assert_eq!(pool.open_files(), 0);
}

#[test]
fn busy_partitions_take_over_the_descriptors_of_idle_ones() {
    let (home, disk) = (home().set_broker("klog.max.open.files", 16), SimFs::new());
    let manager = open(&home, &disk);
    let logs: Vec<_> = (0..40).map(|n| log(&manager, &format!("t-{n}"))).collect();
    for busy in logs.chunks(10) {
        let syncs = |rounds: usize| {
            let before = disk.counts().syncs;
            busy.iter()
                .cycle()
                .take(rounds * 10)
                .for_each(|log| put(log));
            disk.counts().syncs - before
        };
        syncs(100);
        assert_eq!(syncs(5), 0);
    }
    let events = EventStream::open(&manager, EventOptions::default()).unwrap();
    let events = events.poll(100, Some(std::time::Duration::ZERO)).unwrap();
    let warnings = events
        .iter()
        .filter(|event| event.text.contains("klog.max.open.files"));
    assert!(
        warnings.map(|event| event.count).eq([Some(16)]),
        "{events:?}"
    );
}
