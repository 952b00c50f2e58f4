//! A bounded queue on a real 16 MB file system: a fast writer, a slow consumer, kills, and another process that fills the disk.
//! There is no thread of klog's and no tick. `KLOG_OUTBOX_KILLS` sets the number of kills.

use std::fs;
use std::io::Write;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::thread::sleep;
use std::time::Duration;

use klog::unstable::service::wait_for_space;
use klog::{
    AppendOptions, CursorOptions, ErrorKind, Log, Manager, ManagerOptions, OffsetReset, Patience,
    WriteDurability,
};

use crate::support::child::{Worker, say, work_dir};
use crate::support::engine::{Home, builder, rec, t0};
use crate::support::random::Random;
use crate::support::tree;

const TEST: &str = "outbox::a_bounded_queue_survives_kills_and_a_full_disk";
const LIMIT: u64 = 10_000_000;
const ON_FULL: &str = "KLOG_TEST_ON_FULL";
const DRAINS: &str = "KLOG_TEST_DRAINS";

fn value_at(offset: i64) -> String {
    format!("{offset:016}").repeat(250)
}

fn write(log: &Log) {
    loop {
        let end = log.end_offset().0;
        let record = |n| rec(log_time(), "k", &value_at(n));
        let records: Vec<_> = (end..end + 5).map(record).collect();
        match log.append(&mut builder(&records), &AppendOptions::default()) {
            Ok(done) => say(&format!("acknowledged {} 0", done.last_offset.0 + 1)),
            Err(e) => {
                assert!(
                    matches!(e.kind(), ErrorKind::LogFull | ErrorKind::NoSpace),
                    "{e}"
                );
                assert_eq!(log.end_offset().0, end);
                say(&format!("{:?} 0 0", e.kind()));
                wait_for_space(log, 0, &Patience::ENDLESS).unwrap();
            }
        }
    }
}

fn log_time() -> i64 {
    klog::Clock::now(&klog::SystemClock).0
}

/// Consumes until the process is killed, or to the end if it `drains`. No commit may fail.
fn consume(manager: &Manager, log: &Arc<Log>, drains: bool) {
    let mut random = Random::new(std::process::id().into());
    loop {
        let mut cursor = manager
            .resume(log, "g", OffsetReset::Earliest, CursorOptions::default())
            .unwrap();
        let start = cursor.position().0;
        let committed = start - i64::try_from(cursor.skipped()).unwrap();
        say(&format!("skipped {committed} {start}"));
        let records = match cursor.next_records(40) {
            Err(e) if e.kind() == ErrorKind::OffsetOutOfRange => continue,
            records => records.unwrap(),
        };
        for (record, offset) in records.iter().zip(start..) {
            assert_eq!(
                (record.offset.0, record.value),
                (offset, Some(value_at(offset).as_bytes()))
            );
        }
        let next = cursor.position();
        say(&format!("consumed {start} {next}"));
        manager
            .commit_offset(log, "g", next, WriteDurability::PageCache)
            .unwrap();
        if !drains {
            sleep(Duration::from_millis(if random.once_in(30) {
                100
            } else {
                3
            }));
        } else if next == log.end_offset() {
            return;
        }
    }
}

fn run_program(dir: &Path, on_full: &str) {
    let home = Home::at(dir)
        .with_klog_defaults()
        .set_broker("klog.dir.max.bytes", LIMIT)
        .set_broker("klog.on.full", on_full)
        .set("klog.retention.groups", "g");
    let manager = Manager::open(ManagerOptions::new(vec![dir.into()], home.config())).unwrap();
    let log = t0(&manager);
    say(&format!("opened {} 0", log.end_offset()));
    if std::env::var_os(DRAINS).is_some() {
        consume(&manager, &log, true);
        manager.close().unwrap();
        return say("drained 0 0");
    }
    // A failure of either thread must end the process, so that the kill finds it dead.
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        report(panic);
        std::process::exit(0);
    }));
    std::thread::scope(|scope| {
        scope.spawn(|| write(&log));
        consume(&manager, &log, false);
    });
}

/// What `du` shows.
pub(crate) fn du(path: &Path) -> u64 {
    let entries: Vec<_> = fs::read_dir(path).into_iter().flatten().flatten().collect();
    let own = fs::metadata(path).map_or(0, |found| found.blocks() * 512);
    own + entries.iter().map(|entry| du(&entry.path())).sum::<u64>()
}

#[derive(Debug, Default)]
struct Tally {
    acknowledged: i64,
    written: i64,
    consumed: i64,
    skipped: i64,
    refusals: u32,
    full_disks: u32,
}

impl Tally {
    fn add(&mut self, line: &str) {
        let words: Vec<_> = line.split(' ').collect();
        let (from, to): (i64, i64) = (words[1].parse().unwrap(), words[2].parse().unwrap());
        let passed = self.consumed + self.skipped;
        match words[0] {
            "acknowledged" => self.acknowledged = from,
            "opened" => {
                assert!(from >= self.acknowledged, "{line}: {self:?}");
                self.written = from;
            }
            "consumed" | "skipped" if from > passed => panic!("{line}: {self:?}"),
            "consumed" => self.consumed += (to - passed).max(0),
            "skipped" => self.skipped += (to - passed).max(0),
            "LogFull" => self.refusals += 1,
            _ => self.full_disks += u32::from(words[0] == "NoSpace"),
        }
    }
}

fn supervise(mount: &Path, on_full: &str, kills: usize) -> String {
    let (dir, other) = (mount.join(on_full), mount.join("other"));
    fs::create_dir(&dir).unwrap();
    let (fills, most) = (AtomicBool::new(false), AtomicU64::new(0));
    let (mut tally, mut random) = (Tally::default(), Random::from_env(TEST));
    let settings = [(ON_FULL, on_full.to_owned()), (DRAINS, String::new())];
    std::thread::scope(|scope| {
        let rounds = scope.spawn(|| {
            for round in 0..kills {
                // The disk is full at the start of some runs, and fills during others.
                fills.store(round % 4 == 3, SeqCst);
                let mut worker = Worker::start(TEST, &dir, &settings[..1]);
                tally.add(&worker.next_line());
                // The first run goes on until the queue is at its limit.
                while round == 0 && tally.refusals == 0 && tally.skipped == 0 {
                    tally.add(&worker.next_line());
                }
                fills.store(round % 4 >= 2, SeqCst);
                sleep(Duration::from_millis(random.below(200) as u64));
                worker.kill().iter().for_each(|line| tally.add(line));
                most.fetch_max(du(&dir), SeqCst);
            }
        });
        while !rounds.is_finished() {
            most.fetch_max(du(&dir), SeqCst);
            if fills.load(SeqCst) {
                let mut file = fs::File::options()
                    .create(true)
                    .append(true)
                    .open(&other)
                    .unwrap();
                while file.write_all(&[0; 4096]).is_ok() {}
            } else {
                let _ = fs::remove_file(&other);
            }
            sleep(Duration::from_millis(1));
        }
    });
    let _ = fs::remove_file(&other);
    let mut worker = Worker::start(TEST, &dir, &settings);
    let lines = std::iter::repeat_with(|| worker.next_line());
    lines
        .take_while(|line| !line.starts_with("drained"))
        .for_each(|line| tally.add(&line));
    worker.end();
    let most = most.into_inner();
    assert_eq!(tally.consumed + tally.skipped, tally.written, "{tally:?}");
    assert_eq!(tally.skipped > 0, on_full == "delete", "{tally:?}");
    assert!((LIMIT * 8 / 10..=LIMIT).contains(&most), "{most} bytes");
    fs::remove_dir_all(dir).unwrap();
    format!("{on_full}: {kills} kills, at most {most} bytes, {tally:?}")
}

#[test]
fn a_bounded_queue_survives_kills_and_a_full_disk() {
    let Some(dir) = work_dir() else {
        let root = tree::scratch();
        match Worker::start_with_mounts(TEST, root.path()) {
            Ok(mut child) => {
                println!("{}\n{}", child.next_line(), child.next_line());
                child.end();
            }
            // The test harness does not capture this.
            Err(why) => drop(writeln!(std::io::stderr(), "SKIPPED outbox: {why}")),
        }
        return;
    };
    if let Ok(on_full) = std::env::var(ON_FULL) {
        return run_program(&dir, &on_full);
    }
    let mut mount = Command::new("mount");
    mount.args(["-t", "tmpfs", "-o", "size=16000000", "tmpfs"]);
    assert!(mount.arg(&dir).status().unwrap().success());
    let kills = std::env::var("KLOG_OUTBOX_KILLS").map_or(8, |kills| kills.parse().unwrap());
    for on_full in ["refuse", "delete"] {
        say(&supervise(&dir, on_full, kills));
    }
}
