//! `klog.writers`: an offset keeps its writer exactly as long as it keeps its record.

use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;

use klog::unstable::format::writer_history::WrittenBy;
use klog::unstable::io::sim::{Fault, OpKind};
use klog::{
    AppendOptions, ConfigSet, ErrorKind, Manager, ManagerOptions, MissingDir, Offset, Origin, SimFs,
};

use crate::support::engine::{Home, NOW, append, builder, fill, five, rec, scan, t0, v2};
use crate::support::random::Random;

fn open(disk: &SimFs) -> Manager {
    let config = Arc::new(ConfigSet::broker().resolve().unwrap());
    Manager::open(ManagerOptions {
        fs: Arc::new(disk.clone()),
        missing_dir: MissingDir::Create,
        recovery_threads: Some(1),
        ..ManagerOptions::new(vec!["/a".into(), "/b".into()], config)
    })
    .unwrap()
}

/// The value and the writer of each offset.
fn records(manager: &Manager) -> Vec<(String, WrittenBy)> {
    let log = t0(manager);
    let history = log.writer_history().unwrap();
    let found = scan(&log, 0).into_iter().map(Result::unwrap);
    found
        .map(|(offset, _, value)| (value, history.writer_of(Offset(offset))))
        .collect()
}

#[test]
fn equal_writers_prove_equal_records_after_any_crash_restore_truncation_or_move() {
    let mut random = Random::from_env("equal_writers_prove_equal_records");
    let mut reused = 0;
    for _ in 0..40 {
        let mut disk = SimFs::new();
        let mut manager = open(&disk);
        t0(&manager).flush().unwrap();
        let mut backup = disk.after_kill();
        // In all timelines: the records up to an offset by its writer, and the writer of each record.
        let (mut prefixes, mut writers) = (HashMap::new(), HashMap::new());
        for step in 0..40 {
            let log = t0(&manager);
            disk.record_moments();
            let mut restart = None;
            match random.below(12) {
                0 => log.flush().map(drop).unwrap(),
                1 => {
                    let target = Offset(random.between(0, log.end_offset().0 + 1));
                    manager.truncate_as_replica(&log, target).unwrap();
                }
                2 => {
                    let to = Path::new(random.pick(&["/a", "/b"]));
                    manager.move_log(&log, to, || Ok(())).unwrap();
                }
                3 => {
                    manager.close().unwrap();
                    restart = Some(disk.after_kill());
                }
                4 => backup = disk.after_kill(),
                5 => restart = Some(backup.after_kill()),
                6 => restart = Some(disk.after_power_cut(random.u64())),
                _ => drop(append(&log, &[rec(NOW, "k", &step.to_string())])),
            }
            let moments = disk.take_moments();
            if !moments.is_empty() && random.once_in(6) {
                restart = Some(random.pick(&moments).after_power_cut(random.u64()));
            }
            if let Some(next) = restart {
                manager.abandon();
                manager = open(&next);
                disk = next;
            }
            let found = records(&manager);
            for (offset, (value, writer)) in found.iter().enumerate() {
                assert_ne!(*writer, WrittenBy::Unknown);
                assert_eq!(writers.entry(value.clone()).or_insert(*writer), writer);
                let known = prefixes.entry((offset, format!("{writer:?}")));
                assert_eq!(
                    *known.or_insert(found[..=offset].to_vec()),
                    found[..=offset]
                );
            }
        }
        reused += prefixes.keys().filter(|(offset, _)| *offset == 0).count() - 1;
    }
    assert!(reused > 40, "offset 0 was reused only {reused} times");
}

#[test]
fn only_the_first_append_after_a_restart_writes_the_file() {
    let home = Home::new();
    for appends in [2, 0] {
        let manager = home.open();
        fill(&t0(&manager), appends);
        manager.close().unwrap();
        assert!(!home.has("klog.writers"));
    }
    let manager = home.open();
    fill(&t0(&manager), 1);
    let stored = home.read("klog.writers");
    fill(&t0(&manager), 1);
    manager.close().unwrap();
    assert_eq!(home.read("klog.writers"), stored);
}

#[test]
fn an_append_fails_if_its_writer_cannot_be_stored() {
    let disk = SimFs::new();
    let manager = open(&disk);
    fill(&t0(&manager), 1);
    manager.close().unwrap();
    let manager = open(&disk);
    disk.inject(Fault::once(OpKind::Write, "klog.writers", libc::ENOSPC));
    let mut batch = builder(&[rec(NOW, "k", "v")]);
    let refused = t0(&manager).append(&mut batch, &AppendOptions::default());
    assert_eq!(refused.unwrap_err().kind(), ErrorKind::NoSpace);
    fill(&t0(&manager), 1);
    assert!(matches!(
        records(&manager)[..],
        [(_, WrittenBy::Creator), (_, WrittenBy::Writer(_))]
    ));
}

/// A backup or a consumer in another process may have read the first batch before it was truncated away.
#[test]
fn a_failed_write_of_several_batches_starts_a_new_writer() {
    let disk = SimFs::new();
    let manager = open(&disk);
    let log = t0(&manager);
    fill(&log, 1);
    let follower = AppendOptions {
        origin: Origin::Replication,
        ..AppendOptions::default()
    };
    let batches = [v2(1, &[("k", "a")]), v2(2, &[("k", "b")])].concat();
    disk.inject(Fault::once(OpKind::Write, ".log", libc::ENOSPC));
    let refused = log.append_batches(&batches, &follower);
    assert_eq!(refused.unwrap_err().kind(), ErrorKind::NoSpace);
    fill(&log, 1);
    assert!(matches!(
        records(&manager)[..],
        [(_, WrittenBy::Creator), (_, WrittenBy::Writer(_))]
    ));
}

#[test]
fn an_append_rolls_only_after_a_gap_that_could_not_be_stored() {
    for (failures, segments) in [(0, 1), (u64::MAX, 2)] {
        let disk = SimFs::new();
        let manager = open(&disk);
        let log = t0(&manager);
        append(&log, &five(NOW));
        log.flush().unwrap();
        disk.inject(Fault {
            times: failures,
            ..Fault::once(OpKind::Write, "klog.writers", libc::ENOSPC)
        });
        manager.truncate_as_replica(&log, Offset(2)).unwrap();
        disk.clear_faults();
        manager.checkpoint().unwrap();
        fill(&log, 2);
        assert_eq!(log.segments().len(), segments);
        for seed in 0..20 {
            let report = format!("{:?}", open(&disk.after_power_cut(seed)).report());
            assert!(!report.contains("flushed data is corrupt"), "{report}");
        }
    }
}

#[test]
fn a_corrupt_file_makes_earlier_writers_unknown_and_stops_no_append() {
    let home = Home::new();
    for restart in 0..3 {
        if restart == 2 {
            home.flip("klog.writers", 90);
        }
        let manager = home.open();
        fill(&t0(&manager), 1);
        manager.close().unwrap();
    }
    assert!(matches!(
        records(&home.follow())[..],
        [
            (_, WrittenBy::Unknown),
            (_, WrittenBy::Unknown),
            (_, WrittenBy::Writer(_))
        ]
    ));
}
