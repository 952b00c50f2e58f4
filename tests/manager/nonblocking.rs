//! Appends with `KLOG_APPEND_NONBLOCK`.

use klog::LeaderEpoch;
use klog::WriteDurability::{PageCache, Synced};
use klog::{AppendOptions, ErrorKind, Log, Manager, Offset, SimFs};

use crate::support::engine::{Home, NOW, builder, log, rec};
use crate::support::random::Random;
use crate::zero_fill::open_on;

const LOGS: usize = 24;

fn any_home(random: &mut Random) -> Home {
    let mut home = Home::new().set("internal.segment.bytes", 16 << 10);
    for (key, value) in [
        ("klog.dir.max.bytes", "4194304"),
        ("klog.max.open.files", "16"),
        ("klog.roll.defer.min.bytes", "0"),
        ("klog.append.mmap", "true"),
        ("log.flush.interval.ms", "1"),
        ("log.retention.bytes", "40000"),
    ] {
        if random.once_in(3) {
            home = home.set_broker(key, value);
        }
    }
    home
}

/// Changes what the next append may have to do first. Any of these may fail on a full disk.
fn disturb(random: &mut Random, disk: &SimFs, manager: &Manager, log: &Log) {
    let end = log.end_offset();
    match random.below(8) {
        0 => drop(log.roll()),
        1 => drop(log.flush()),
        2 => drop(log.truncate_to(Offset((end.0 - 2).max(0)))),
        3 => drop(log.delete_records(end)),
        4 => drop(manager.commit_offset(log, "g", end, PageCache)),
        5 => drop(manager.tick()),
        6 => disk.set_capacity(disk.bytes_used_below("/d".as_ref()) + 10_000),
        _ => disk.set_capacity(1 << 40),
    }
}

/// Returns whether the append was made without blocking.
fn check_append(random: &mut Random, disk: &SimFs, log: &Log, epoch: LeaderEpoch) -> bool {
    let options = AppendOptions {
        durability: if random.once_in(40) {
            Synced
        } else {
            PageCache
        },
        leader_epoch: Some(epoch),
        ..AppendOptions::default()
    };
    let records = [rec(NOW, "k", &"v".repeat(random.below(2000)))];
    let (before, refused, end) = (disk.counts(), disk.refused_writes(), log.end_offset());
    let outcome = log.try_append(&mut builder(&records), &options);
    let after = disk.counts();
    // A write that the disk has refused is undone durably.
    if disk.refused_writes() == refused {
        assert_eq!(
            (after.syncs, after.dir_syncs),
            (before.syncs, before.dir_syncs)
        );
        assert_eq!(outcome.is_ok(), after.changes > before.changes);
    }
    match outcome {
        Ok(appended) => {
            assert_eq!(
                (appended.first_offset, options.durability),
                (end, PageCache)
            );
            true
        }
        Err(error) => {
            assert_eq!(
                (error.kind(), log.end_offset()),
                (ErrorKind::WouldBlock, end),
                "{error}"
            );
            if let Err(error) = log.append(&mut builder(&records), &options) {
                assert!(
                    matches!(error.kind(), ErrorKind::NoSpace | ErrorKind::LogFull),
                    "{error}"
                );
            }
            false
        }
    }
}

#[test]
fn a_nonblocking_append_writes_without_a_sync_or_changes_nothing() {
    let mut random = Random::from_env("nonblocking");
    let (mut appends, mut plain) = (0, 0);
    for _ in 0..12 {
        let (home, mut disk, mut epoch) = (any_home(&mut random), SimFs::new(), 0);
        for _ in 0..3 {
            disk.set_capacity(1 << 40);
            let manager = open_on(&disk, &home);
            let logs: Vec<_> = (0..LOGS)
                .map(|n| log(&manager, &format!("t-{n}")))
                .collect();
            for _ in 0..600 {
                let busy = if random.once_in(5) { LOGS } else { 2 };
                let log = &logs[random.below(busy)];
                if random.once_in(30) {
                    disturb(&mut random, &disk, &manager, log);
                }
                epoch += i32::from(random.once_in(200));
                appends += 1;
                plain += usize::from(check_append(&mut random, &disk, log, LeaderEpoch(epoch)));
            }
            if random.once_in(2) {
                disk = disk.after_kill();
                manager.abandon();
            } else {
                disk.set_capacity(1 << 40);
                manager.close().unwrap();
            }
        }
    }
    assert!(plain > appends / 3, "{plain} of {appends}");
}
