//! Retention, compaction and copies over few and many partitions.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use crate::support::copying::copy;
use klog::unstable::format::checkpoint::{self, CLEANER_FILE, RECOVERY_POINT_FILE};
use klog::unstable::io::read_file;
use klog::{CleanOptions, ConfigSet, CreateOptions, Manager, Pass, Task, TopicPartition};

use super::counted::{Disk, Done, append_one, assert_linear};

const PARTITIONS: [i64; 3] = [32, 128, 512];

/// Gives each partition a closed segment with two records of one key, and an active one with one record.
fn fill(manager: &Manager, partitions: i64) {
    for n in 0..partitions {
        let partition = TopicPartition::new("t", n as i32);
        let options = CreateOptions::default();
        let log = manager.get_or_create_log(&partition, &options).unwrap();
        append_one(&log, 0);
        append_one(&log, 0);
        log.roll().unwrap();
        append_one(&log, 1);
    }
}

/// Checks the calls and the bytes of each piece of work that `measure` counts.
fn assert_all_linear<const N: usize>(names: [&str; N], measure: impl Fn(i64) -> [Done; N]) {
    let counts = PARTITIONS.map(|partitions| (partitions, measure(partitions)));
    for (index, name) in names.into_iter().enumerate() {
        let points = |of: fn(&Done) -> u64| counts.map(|(size, done)| (size, of(&done[index])));
        assert_linear(&format!("{name}, calls"), &points(Done::calls));
        assert_linear(&format!("{name}, bytes"), &points(Done::bytes));
    }
}

/// The offsets in a checkpoint file.
fn stored(disk: &Disk, dir: &str, name: &str) -> Vec<i64> {
    let content = read_file(&*disk.fs(), &Path::new(dir).join(name)).unwrap();
    let entries = checkpoint::parse(&content.unwrap()).unwrap();
    entries.values().map(|offset| offset.0).collect()
}

#[test]
fn retention_is_linear_in_partitions() {
    assert_all_linear(["all logs", "named logs", "compacted logs"], |partitions| {
        let disk = Disk::new(1 << 20);
        fill(&disk.open(), partitions);
        let count = |policy, retain: fn(&Manager)| {
            let disk = disk.after_kill();
            let manager = disk.open_with(&[
                ("retention.ms", "1"),
                ("cleanup.policy", policy),
                ("min.cleanable.dirty.ratio", "1"),
            ]);
            manager.logs().iter().for_each(|log| {
                let options = CreateOptions::default();
                manager
                    .get_or_create_log(log.partition(), &options)
                    .unwrap();
            });
            let (done, ()) = disk.count(|| retain(&manager));
            assert!(manager.logs().iter().all(|log| log.size_bytes() == 0));
            let restarted = disk.after_kill().open();
            let starts: Vec<_> = restarted
                .logs()
                .iter()
                .map(|log| log.start_offset().0)
                .collect();
            assert_eq!(starts, vec![3; partitions as usize]);
            done
        };
        [
            count("delete", |manager| {
                drop(manager.retain_all(Pass::Apply).unwrap());
            }),
            count("delete", |manager| {
                drop(manager.retain_logs(&manager.logs(), Pass::Apply).unwrap());
            }),
            count("compact,delete", |manager| {
                manager.run(Task::Cleaner).unwrap();
            }),
        ]
    });
}

#[test]
fn compaction_is_linear_in_partitions() {
    assert_all_linear(["filthiest", "named logs", "task"], |partitions| {
        let disk = Disk::compacted();
        fill(&disk.open(), partitions);
        let count = |clean: fn(&Manager)| {
            let disk = disk.after_kill();
            let manager = disk.open();
            let (done, ()) = disk.count(|| clean(&manager));
            assert_eq!(
                stored(&disk, "/data", CLEANER_FILE),
                vec![2; partitions as usize]
            );
            done
        };
        [
            count(|manager| {
                let (options, none) = (CleanOptions::default(), BTreeSet::new());
                while manager.clean_filthiest(&options, &none).unwrap().is_some() {}
            }),
            count(|manager| {
                let options = CleanOptions::default();
                manager.clean_logs(&manager.logs(), &options).unwrap();
            }),
            count(|manager| manager.run(Task::Cleaner).unwrap()),
        ]
    });
}

#[test]
fn a_close_stores_the_passes_of_an_unfinished_round() {
    let disk = Disk::compacted();
    let manager = disk.open();
    fill(&manager, 64);
    for passes in 1..=42 {
        let pass = manager.clean_filthiest(&CleanOptions::default(), &BTreeSet::new());
        assert_eq!(pass.unwrap().unwrap().partition.partition, passes - 1);
    }
    assert!(stored(&disk, "/data", CLEANER_FILE).len() < 42);
    manager.close().unwrap();
    assert_eq!(stored(&disk, "/data", CLEANER_FILE), [2; 42]);
}

#[test]
fn copies_are_linear_in_partitions() {
    assert_all_linear(["first", "unchanged", "update"], |partitions| {
        let disk = Disk::compacted();
        let manager = disk.open();
        fill(&manager, partitions);
        let config = Arc::new(ConfigSet::broker().resolve().unwrap());
        let count = || {
            let (fs, from, to) = (disk.fs(), Path::new("/data"), Path::new("/backup"));
            let (done, outcome) = disk.count(|| copy(&fs, from, to, &[], &config));
            let (copied, findings) = outcome.unwrap();
            assert_eq!(copied.len() as i64, partitions);
            assert!(findings.iter().all(|finding| finding.status.is_none()));
            done
        };
        manager.close().unwrap();
        let (first, unchanged) = (count(), count());
        let manager = disk.open();
        manager.run(Task::Cleaner).unwrap();
        for log in manager.logs() {
            append_one(&log, 2);
        }
        manager.close().unwrap();
        let update = count();
        for (name, offset) in [(CLEANER_FILE, 2), (RECOVERY_POINT_FILE, 4)] {
            assert_eq!(
                stored(&disk, "/backup", name),
                vec![offset; partitions as usize]
            );
        }
        [first, unchanged, update]
    });
}
