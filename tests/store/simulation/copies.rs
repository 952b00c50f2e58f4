//! A copy loses only what was deleted on purpose.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klog::TopicKind::{History, Queue, Ring, Table};
use klog::store::Setting;
use klog::unstable::{Extent, shortfall};
use klog::{ConfigSet, FileSystem, FindingKind, Manager, ManagerOptions, Offset, SimFs};

use super::Seeds;
use crate::setup::*;
use crate::support::random::Random;

/// A log of segments with 10 offsets each is deleted from, loses segments and grows. Its copy follows it.
#[test]
fn the_comparison_refuses_exactly_the_copies_that_lack_a_lost_record() {
    Seeds::run(2000, |seed| {
        let mut random = Random::new(seed);
        let mut log = Extent {
            id: Some("0".to_owned()),
            ..Extent::default()
        };
        let mut present = BTreeSet::new();
        let (mut copy, mut copied, mut lost) = (log.clone(), BTreeSet::new(), BTreeSet::new());
        for step in 1..40 {
            let any = present.iter().nth(random.below(present.len() + 1)).copied();
            match (random.below(7), any) {
                (0, Some(start)) => {
                    present.retain(|base| *base >= start);
                    log.offsets.start = start;
                }
                // A compaction.
                (1, Some(base)) => _ = present.remove(&base),
                (2, Some(base)) => {
                    lost.extend(present.take(&base));
                    log.lost.push(base..base + 10);
                }
                (3, _) => {
                    let is_refused = !shortfall(&copy, Some(&log)).is_empty();
                    assert_eq!(
                        is_refused,
                        !lost.is_disjoint(&copied),
                        "{copy:?} to {log:?}"
                    );
                    // The operator may override it.
                    if !is_refused || random.once_in(2) {
                        (copy, copied) = (log.clone(), present.clone());
                    }
                }
                _ => {
                    present.insert(log.offsets.end);
                    log.offsets.end = log.offsets.end + 10;
                }
            }
            if let Some(last) = copied.last() {
                let older = Extent {
                    offsets: Offset::ZERO..*last,
                    ..copy.clone()
                };
                let other = Extent {
                    id: Some(step.to_string()),
                    ..log.clone()
                };
                for new in [None, Some(&older), Some(&other)] {
                    assert_ne!(shortfall(&copy, new), []);
                }
            }
        }
    })
    .check();
}

fn segments_in(sim: &Sim, dir: &str) -> Vec<(PathBuf, Vec<u8>)> {
    let files = sim.fs.files_below(Path::new(dir)).into_iter();
    files
        .filter(|(path, content)| {
            path.extension().is_some_and(|end| end == "log") && !content.is_empty()
        })
        .collect()
}

/// Returns whether the backup was updated.
fn back_up(sim: &Sim) -> bool {
    let fs: Arc<dyn FileSystem> = Arc::new(sim.fs.clone());
    let config = Arc::new(ConfigSet::broker().resolve().unwrap());
    let (_, findings) =
        crate::support::copying::copy(&fs, sim.dir.as_ref(), "/backup".as_ref(), &[], &config)
            .unwrap();
    findings
        .iter()
        .all(|finding| finding.kind != FindingKind::Failed)
}

fn reports_loss(sim: &Sim, dir: &str) -> bool {
    let verdict = klog::unstable::inspect::Selection::in_dir(dir.as_ref(), None)
        .verify(&sim.fs)
        .unwrap();
    verdict
        .flaws
        .iter()
        .any(|flaw| flaw.what.contains("klog did not delete"))
}

#[test]
fn a_backup_follows_deletions_and_keeps_what_the_store_has_lost() {
    Seeds::run(40, |seed| {
        let (sim, mut random) = (Sim::new(), Random::new(seed));
        let kind = *random.pick(&[History, Queue, Ring, Table]);
        for _ in 0..4 {
            let process = sim.start();
            let limit = if kind == History { 1 << 20 } else { 256 << 10 };
            let topic = declare(process.store(), "t", kind, |options| {
                options.max_bytes = Setting::Limit(limit);
            })
            .unwrap();
            let member = worker(&topic, &retries(1, 0));
            for _ in 0..random.between(40, 100) {
                topic.send(random.below(40).to_string(), [0; 2000]).unwrap();
                if !random.once_in(8) {
                    process
                        .store()
                        .ack(member.receive(NOW).unwrap().token, NOW)
                        .unwrap();
                }
            }
            topic.send("last", "unfinished").unwrap();
            sim.clock.advance(1000);
            process.tick();
            if random.once_in(2) {
                process.kill();
            } else {
                process.store().close().unwrap();
            }
            assert!(
                back_up(&sim) && !reports_loss(&sim, "/data") && !reports_loss(&sim, "/backup")
            );
        }
        let (kept, all) = (
            segments_in(&sim, "/backup/t-0"),
            segments_in(&sim, "/data/t-0"),
        );
        let first = random.below(all.len());
        for (path, _) in all.iter().skip(first).take(1 + random.below(3)) {
            for extension in ["log", "index", "timeindex"] {
                let _ = sim.fs.remove_file(&path.with_extension(extension));
            }
        }
        for _ in 0..3 {
            assert!(reports_loss(&sim, "/data"));
            assert!(!back_up(&sim) && segments_in(&sim, "/backup/t-0") == kept);
            let process = sim.start();
            // Only a log that is not compacted works without its oldest segments.
            let sent = process.store().named("t").send("k", "later");
            let is_oldest = first == 0 && !segments_in(&sim, "/data/t-0").is_empty();
            assert_eq!(sent.is_ok(), is_oldest && kind != Table, "{sent:?}");
            sim.clock.advance(60_000);
            process.tick();
            process.store().close().unwrap();
        }
    })
    .check();
}

/// Declares the table `t` with three partitions, and closes the store.
fn fill_table(sim: &Sim, value: &str) {
    let process = sim.start();
    let table = declare(process.store(), "t", Table, |options| {
        options.partitions = Some(3);
    });
    let table = table.unwrap();
    for key in 0..12 {
        table.send(key.to_string(), value).unwrap();
    }
    process.store().close().unwrap();
}

/// Deletes `t`, and returns what a kill or a power cut would have left at each step.
fn delete_table(sim: &Sim) -> Vec<SimFs> {
    let process = sim.start();
    sim.fs.record_moments();
    process.store().delete_topic("t", &soon()).unwrap();
    process.store().close().unwrap();
    crashes(sim)
}

fn crashes(sim: &Sim) -> Vec<SimFs> {
    let moments = (0..).zip(sim.fs.take_moments());
    moments
        .flat_map(|(seed, moment)| [moment.after_kill(), moment.after_power_cut(seed)])
        .collect()
}

#[test]
fn a_crash_during_a_deletion_is_not_taken_for_a_lost_topic() {
    let reports_lost_topic = |disk: &SimFs| {
        let config = Arc::new(ConfigSet::broker().resolve().unwrap());
        let mut options = ManagerOptions::new(vec!["/data".into()], config);
        options.fs = Arc::new(disk.clone());
        let manager = Manager::open(options).unwrap();
        let failed = manager.failed_logs();
        manager.abandon();
        !failed.is_empty()
    };
    let sim = Sim::new();
    fill_table(&sim, "old");
    let process = sim.start();
    let killed = sim.fs.after_kill();
    process.kill();
    killed
        .rename("/data/t-1".as_ref(), "/gone".as_ref())
        .unwrap();
    assert!(reports_lost_topic(&killed));

    let crashed = delete_table(&sim);
    assert!(crashed.len() > 50 && !crashed.iter().any(reports_lost_topic));
}

#[test]
fn an_interrupted_update_of_a_recreated_topic_keeps_the_old_logs_and_can_be_repeated() {
    let sim = Sim::new();
    fill_table(&sim, "old");
    assert!(back_up(&sim));
    let contents = |disk: &SimFs, dir: &str| -> BTreeSet<Vec<u8>> {
        let files = disk.files_below(Path::new(dir)).into_iter();
        let segments = files.filter(|(path, _)| path.extension().is_some_and(|end| end == "log"));
        segments.map(|(_, content)| content).collect()
    };
    let old = contents(&sim.fs, "/backup");
    delete_table(&sim);
    fill_table(&sim, "new");
    sim.fs.record_moments();
    assert!(back_up(&sim));
    let config = Arc::new(ConfigSet::broker().resolve().unwrap());
    let copies = |disk: &SimFs, from: &str, to: &str| {
        let fs: Arc<dyn FileSystem> = Arc::new(disk.clone());
        let (_, found) =
            crate::support::copying::copy(&fs, from.as_ref(), to.as_ref(), &[], &config).unwrap();
        found.iter().all(|found| found.kind != FindingKind::Failed)
    };
    let new = contents(&sim.fs, "/data");
    for (at, disk) in crashes(&sim).iter().enumerate() {
        if copies(disk, "/backup", "/restored") {
            let restored = contents(disk, "/restored");
            assert!(restored == old || restored == new, "{at}");
        }
        assert!(
            copies(disk, "/data", "/backup") && copies(disk, "/backup", "/again"),
            "{at}"
        );
        assert!(
            contents(disk, "/again") == new && contents(disk, "/backup").is_superset(&old),
            "{at}"
        );
    }
}
