//! The zeros ahead of synced and mapped appends, and overlapped syncs.

use std::sync::Arc;

use klog::WriteDurability::{self, PageCache, Synced};
use klog::unstable::inspect::Selection;
use klog::unstable::io::sim::{Fault, OpKind};
use klog::{AppendOptions, Log, Manager, ManagerOptions, MissingDir, Offset, RealFs, SimFs};

use crate::support::engine::{Home, NOW, builder, log, offsets, rec, scan, segments, t0};

const SEGMENT: &str = "00000000000000000000.log";

fn value(offset: i64) -> String {
    format!("{offset:05}").repeat(100 + usize::try_from(offset % 77).unwrap())
}

fn try_append(log: &Log, durability: WriteDurability) -> klog::Result<()> {
    let options = AppendOptions {
        durability,
        ..AppendOptions::default()
    };
    log.append(
        &mut builder(&[rec(NOW, "k", &value(log.end_offset().0))]),
        &options,
    )
    .map(drop)
}

fn append(log: &Log, durability: WriteDurability, count: usize) {
    (0..count).for_each(|_| try_append(log, durability).unwrap());
}

/// Checks the records from `start` on, and returns the offset after them.
fn checked_end(log: &Arc<Log>, start: i64) -> i64 {
    scan(log, start).into_iter().fold(start, |next, record| {
        assert_eq!(record.unwrap(), (next, "k".to_owned(), value(next)));
        next + 1
    })
}

fn mapped() -> Home {
    Home::new().set_broker("klog.append.mmap", true)
}

pub(crate) fn open_on(disk: &SimFs, home: &Home) -> Manager {
    Manager::open(ManagerOptions {
        fs: Arc::new(disk.clone()),
        dirs: vec!["/d".into()],
        missing_dir: MissingDir::Create,
        recovery_threads: Some(0),
        ..home.options()
    })
    .unwrap()
}

#[test]
fn zeros_are_written_for_frequent_syncs_and_trimmed_at_roll_and_close() {
    for (home, durability, most) in [
        (Home::new(), Synced, 8192),
        (mapped(), PageCache, 8192),
        (
            Home::new().set_broker("klog.dir.max.bytes", 4 << 20),
            Synced,
            8192,
        ),
        (Home::new(), PageCache, 0),
        (Home::new().set("preallocate", false), Synced, 0),
        (Home::new().set_broker("log.preallocate", false), Synced, 0),
    ] {
        let manager = home.open();
        let log = t0(&manager);
        append(&log, durability, 12);
        assert_eq!(home.sizes(".log"), [(0, segments(&log)[0].1.max(most))]);
        log.roll().unwrap();
        assert_eq!(home.sizes(".log"), segments(&log));
        append(&log, durability, 12);
        let sizes = segments(&log);
        manager.close().unwrap();
        assert_eq!(home.sizes(".log"), sizes);
    }
}

#[test]
fn zeros_after_a_crash_are_no_damage_unless_they_replace_flushed_records() {
    let home = Home::new();
    let manager = home.open();
    append(&t0(&manager), Synced, 12);
    manager.checkpoint().unwrap();
    let is_damaged = |home: &Home| {
        Selection::in_dir(&home.options().dirs[0], None)
            .verify(&RealFs)
            .unwrap()
            .is_damaged()
    };
    assert!(!is_damaged(&home));
    manager.abandon();
    assert!(!is_damaged(&home));
    let wiped = home.copied();
    wiped.write(SEGMENT, vec![0; 65_536]);
    assert!(is_damaged(&wiped));
    assert_eq!(wiped.open().open_counts().bytes_truncated, 65_536);
    let home = home.set_broker("klog.on.corruption", "fail");
    let manager = home.open();
    assert_eq!(
        (
            checked_end(&t0(&manager), 0),
            manager.open_counts().bytes_truncated
        ),
        (12, 0)
    );
}

#[test]
fn zeros_that_do_not_fit_fail_no_append() {
    for (home, durability) in [(Home::new(), Synced), (mapped(), PageCache)] {
        let disk = SimFs::new();
        disk.set_capacity(100_000);
        let manager = open_on(&disk, &home);
        let log = t0(&manager);
        let error = std::iter::repeat_with(|| try_append(&log, durability)).find_map(Result::err);
        assert_eq!(error.unwrap().kind(), klog::ErrorKind::NoSpace);
        assert!(segments(&log)[0].1 > 98_000);
        assert_eq!(checked_end(&log, 0), log.end_offset().0);
    }
}

#[test]
fn a_follower_of_mapped_appends_sees_only_whole_batches() {
    const COUNT: i64 = 8000;
    let home = mapped().set("segment.bytes", 2_500_000);
    let manager = home.open();
    let log = t0(&manager);
    let follower = home.follow();
    let followed = follower.log(log.partition()).unwrap();
    std::thread::scope(|scope| {
        let writer = scope.spawn(|| append(&log, PageCache, COUNT.try_into().unwrap()));
        let (mut next, mut is_last) = (0, false);
        while !is_last {
            is_last = writer.is_finished();
            followed.refresh(None).unwrap();
            next = checked_end(&followed, next);
        }
        assert_eq!(next, COUNT);
    });
    manager.truncate_to(&log, Offset(100)).unwrap();
    append(&log, PageCache, 100);
    manager.abandon();
    assert_eq!(checked_end(&t0(&home.open()), 0), 200);
}

#[cfg(target_os = "linux")]
#[test]
fn a_log_has_one_writable_mapping_until_it_closes() {
    let home = mapped().set("segment.bytes", 2_500_000);
    let dir = home.options().dirs[0].canonicalize().unwrap();
    let mappings = || {
        let all = std::fs::read_to_string("/proc/self/maps").unwrap();
        all.lines()
            .filter(|line| line.contains(" rw-s ") && line.contains(dir.to_str().unwrap()))
            .count()
    };
    let manager = home.open();
    let log = t0(&manager);
    for _ in 0..8 {
        append(&log, PageCache, 1000);
        assert_eq!(mappings(), 1);
    }
    manager.close().unwrap();
    assert_eq!(mappings(), 0);
}

#[test]
fn an_error_at_the_start_of_write_back_reaches_its_log() {
    for sync in [Manager::flush_all, Manager::close] {
        let (disk, home) = (SimFs::new(), Home::new());
        let manager = open_on(&disk, &home);
        let logs = ["a-0", "b-0"].map(|name| log(&manager, name));
        for log in &logs {
            append(log, Synced, 1);
            append(log, PageCache, 1);
        }
        disk.inject(Fault::once(
            OpKind::Sync,
            &format!("b-0/{SEGMENT}"),
            libc::EIO,
        ));
        disk.start_trace();
        assert!(sync(&manager).unwrap_err().to_string().contains("b-0"));
        let first = disk.trace().into_iter().find(|op| op.kind == OpKind::Sync);
        assert!(first.unwrap().path.starts_with("/d/b-0"));
        assert_eq!(logs.map(|log| log.recovery_point().0), [2, 1]);
        assert_eq!(
            offsets(&log(&open_on(&disk.after_power_cut(1), &home), "a-0"), 0),
            [0, 1]
        );
    }
}

#[test]
fn zeros_follow_the_write_rate_and_the_limit() {
    let limited = Home::new().set_broker("klog.dir.max.bytes", 4 << 20);
    for (home, pause_ms, step) in [
        (Home::new(), 0, 256 << 10),
        (limited, 0, 16 << 10),
        (Home::new(), 10_000, 4 << 10),
    ] {
        let disk = SimFs::new();
        let manager = open_on(&disk, &home);
        let log = t0(&manager);
        let zeros = (0..600).map(|_| {
            home.clock.advance(pause_ms);
            append(&log, Synced, 1);
            let active = log.segment_list().pop().unwrap();
            active.file().len().unwrap() - active.size_bytes()
        });
        let most = zeros.max().unwrap();
        assert!((step / 2..step).contains(&most), "{most} of {step}");
    }
}

#[test]
fn zeros_give_way_to_the_records_of_other_logs() {
    let disk = SimFs::new();
    disk.set_capacity(600_000);
    let manager = open_on(&disk, &Home::new());
    let (idle, busy) = (t0(&manager), log(&manager, "busy-0"));
    append(&idle, Synced, 400);
    assert!(disk.bytes_used_below("/d".as_ref()) > idle.size_bytes() + 200_000);
    while try_append(&busy, PageCache).is_ok() {}
    assert!(idle.size_bytes() + busy.size_bytes() > 595_000);
    assert_eq!(checked_end(&idle, 0), 400);
}

#[test]
fn synced_commits_get_zeros_only_from_spare_space() {
    let limited = || Home::new().set_broker("klog.dir.max.bytes", 4 << 20);
    for (home, is_full, has_zeros) in [
        (Home::new(), false, true),
        (limited(), false, true),
        (limited(), true, false),
        (
            Home::new().set_broker("log.preallocate", false),
            false,
            false,
        ),
    ] {
        let manager = open_on(&SimFs::new(), &home);
        let jobs = t0(&manager);
        append(&jobs, PageCache, 20);
        while is_full && try_append(&jobs, PageCache).is_ok() {}
        for offset in (0..20).map(Offset) {
            manager.commit_offset(&jobs, "g", offset, Synced).unwrap();
        }
        let active = log(&manager, "__consumer_offsets-0")
            .segment_list()
            .pop()
            .unwrap();
        assert_eq!(
            active.file().len().unwrap() > active.size_bytes(),
            has_zeros
        );
    }
}
