//! Curves of retention, compaction and copies over the partitions of a directory.

use std::path::Path;
use std::sync::Arc;

use klog::unstable::format::builder::BatchBuilder;
use klog::{
    AppendOptions, ConfigSet, CreateOptions, FileSystem, Manager, ManagerOptions, Pass, RealFs,
    Resolved, Task, TimestampMs, TopicPartition,
};
use klog_test_support::copying::copy;

use super::curve::{Asked, Curve};
use super::{Sizes, fresh, timed};

fn config(policy: &str) -> Arc<Resolved> {
    let mut set = ConfigSet::broker();
    set.set_topic("t", "cleanup.policy", policy).unwrap();
    set.set_topic("t", "retention.ms", "1000").unwrap();
    Arc::new(set.resolve().unwrap())
}

/// Opens the directory, runs `work` and closes it.
fn with_manager(dir: &Path, policy: &str, work: impl FnOnce(&Manager)) {
    let manager = Manager::open(ManagerOptions::new(vec![dir.into()], config(policy))).unwrap();
    work(&manager);
    manager.close().unwrap();
}

/// Gives each partition a closed segment with two expired records of one key.
fn fill(manager: &Manager, partitions: u64) {
    for n in 0..partitions {
        let (partition, options) = (TopicPartition::new("t", n as i32), CreateOptions::default());
        let log = manager.get_or_create_log(&partition, &options).unwrap();
        let mut builder = BatchBuilder::new();
        for value in [b"old", b"new"] {
            builder
                .push(TimestampMs(1), Some(b"key"), Some(value), [].into_iter())
                .unwrap();
        }
        log.append(&mut builder, &AppendOptions::default()).unwrap();
        log.roll().unwrap();
    }
}

/// Each figure includes opening and closing the directory, as in the command.
pub(crate) fn curves(sizes: &Sizes, root: &Path) -> Vec<Curve> {
    let names = [
        "first copy",
        "unchanged copy",
        "compaction",
        "copy of all changed",
        "retention",
    ];
    let mut curves = names.map(|name| Curve::new(name, Asked::Linear));
    let fs: Arc<dyn FileSystem> = Arc::new(RealFs);
    for &partitions in sizes.upkeep_partitions {
        let (dir, backup) = (fresh(&root.join("upkeep")), fresh(&root.join("backup")));
        with_manager(&dir, "compact", |manager| fill(manager, partitions));
        let back_up = || {
            let (copied, _) = copy(&fs, &dir, &backup, &[], &config("compact")).unwrap();
            assert_eq!(copied.len() as u64, partitions);
        };
        let compact = || {
            with_manager(&dir, "compact", |manager| {
                manager.run(Task::Cleaner).unwrap();
                assert!(
                    manager
                        .logs()
                        .iter()
                        .all(|log| manager.first_dirty_offset(log).is_some())
                );
            });
        };
        let retain = || {
            with_manager(&dir, "delete", |manager| {
                let done = manager.retain_all(Pass::Apply).unwrap();
                assert_eq!(
                    done.iter()
                        .map(|log| log.deleted.segments as u64)
                        .sum::<u64>(),
                    partitions
                );
            });
        };
        let steps: [&dyn Fn(); 5] = [&back_up, &back_up, &compact, &back_up, &retain];
        for (curve, step) in curves.iter_mut().zip(steps) {
            curve.add(partitions, timed(step).0);
        }
    }
    curves.into()
}
