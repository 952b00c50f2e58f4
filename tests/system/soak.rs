//! Writers, readers, retention and compaction on a 64 MB file system, while another process keeps filling it, the wall clock
//! steps and the worker is killed. `KLOG_SOAK_SECONDS` sets the duration [default: 6].
//!
//! The worker is killed every few seconds in the first half. It lives through the second half, so that a leak would show.

use std::io::Write;
use std::path::Path;
use std::sync::Arc;
use std::thread::sleep;
use std::time::{Duration, Instant};
use std::{env, fs};

use klog::{
    AppendOptions, Background, Clock, CursorOptions, ErrorKind, Log, Manager, ManagerOptions,
    MissingDir, Offset, SystemClock, TimestampMs,
};

use crate::machine::HOUR;
use crate::support::child::{self, Worker};
use crate::support::command::klog;
use crate::support::engine::{Home, builder, log, rec};

const TEST: &str = "soak::nothing_is_lost_and_appends_resume";
const LOGS: [&str; 3] = ["sized-0", "timed-0", "compacted-0"];
const RETENTION_BYTES: u64 = 3_000_000;

/// A wall clock that steps by an hour every two seconds. The machine's clock is not changed.
#[derive(Debug)]
struct SteppingClock;

impl Clock for SteppingClock {
    fn now(&self) -> TimestampMs {
        let now = SystemClock.now().0;
        TimestampMs(now + ((now / 2000 % 4 - 2).abs() - 1) * HOUR)
    }

    fn monotonic(&self) -> TimestampMs {
        SystemClock.monotonic()
    }
}

fn open(dir: &Path) -> Manager {
    let mut home = Home::at(dir)
        .with_klog_defaults()
        .set_broker("log.initial.task.delay.ms", 0)
        .set_broker("log.retention.check.interval.ms", 300)
        .set_broker("log.flush.scheduler.interval.ms", 500)
        .set_broker("log.flush.interval.ms", 500)
        .set_broker("log.segment.delete.delay.ms", 500)
        .set_broker("log.cleaner.backoff.ms", 500)
        .set_broker("log.cleaner.dedupe.buffer.size", 2 << 20)
        .set_for("timed", "retention.ms", HOUR / 2)
        .set_for("compacted", "cleanup.policy", "compact");
    for topic in ["sized", "timed", "compacted"] {
        home = home
            .set_for(topic, "internal.segment.bytes", 200_000)
            .set_for(topic, "retention.bytes", RETENTION_BYTES);
    }
    Manager::open(ManagerOptions {
        clock: Arc::new(SteppingClock),
        missing_dir: MissingDir::Create,
        ..home.options()
    })
    .unwrap()
}

/// Every 200th key is never overwritten; the others repeat after 50 offsets.
fn key(offset: i64) -> i64 {
    if offset % 200 == 0 {
        offset
    } else {
        -1 - offset % 50
    }
}

fn value(offset: i64) -> String {
    format!("{offset:010}").repeat(100)
}

/// Reads the whole log. Only compaction may leave gaps, and only where a later record has the same key.
fn check(log: &Arc<Log>) -> klog::Result<()> {
    let (mut next, end) = (log.start_offset().0, log.end_offset().0);
    let topic = &*log.partition().topic;
    match topic {
        "sized" => assert!(next == 0 || log.size_bytes() >= RETENTION_BYTES),
        "compacted" => assert_eq!(next, 0),
        _ => {}
    }
    let mut cursor = log.cursor(Offset(next), CursorOptions::default());
    while next < end {
        let before = next;
        for record in cursor.next_records(100)?.iter() {
            let offset = record.offset.0;
            let is_replaced =
                |gone| topic == "compacted" && key(gone) < 0 && gone + 50 < log.end_offset().0;
            assert!(
                offset >= next && (next..offset).all(is_replaced),
                "{topic}: {next}..{offset} is lost"
            );
            assert_eq!(record.value, Some(value(offset).as_bytes()));
            next = offset + 1;
        }
        assert!(next > before, "{topic}: {next}..{end} is lost");
    }
    Ok(())
}

fn write(index: usize, log: &Log) {
    loop {
        let end = log.end_offset().0;
        let records: Vec<_> = (end..end + 8)
            .map(|n| rec(SteppingClock.now().0, &key(n).to_string(), &value(n)))
            .collect();
        match log.append(&mut builder(&records), &AppendOptions::default()) {
            Ok(appended) => child::say(&format!(
                "acknowledged {index} {}",
                appended.last_offset.0 + 1
            )),
            Err(e) if e.kind() == ErrorKind::NoSpace => child::say("refused"),
            Err(e) => panic!("{e:?}"),
        }
        sleep(Duration::from_millis(25));
    }
}

fn read(logs: &[Arc<Log>]) {
    for log in logs.iter().cycle() {
        if let Err(e) = check(log) {
            assert_eq!(e.kind(), ErrorKind::OffsetOutOfRange, "{e:?}");
        }
        let status = fs::read_to_string("/proc/self/status").unwrap();
        let memory = status
            .split_once("RssAnon:")
            .unwrap()
            .1
            .split_whitespace()
            .next()
            .unwrap();
        let descriptors = fs::read_dir("/proc/self/fd").unwrap().count();
        let mappings = fs::read_to_string("/proc/self/maps")
            .unwrap()
            .lines()
            .count();
        child::say(&format!("usage {memory} {descriptors} {mappings}"));
        sleep(Duration::from_millis(200));
    }
}

fn work(dir: &Path) {
    std::panic::set_hook(Box::new(|panic| {
        eprintln!("{panic}");
        child::say("panicked");
        std::process::exit(1);
    }));
    let manager = Arc::new(open(dir));
    let logs = LOGS.map(|name| log(&manager, name));
    for (index, log) in logs.iter().cloned().enumerate() {
        check(&log).unwrap();
        child::say(&format!("recovered {index} {}", log.end_offset()));
        std::thread::spawn(move || write(index, &log));
    }
    let _background = Background::start(&manager, Arc::default()).unwrap();
    std::thread::spawn(move || read(&logs));
    child::wait_for_the_end();
}

/// What the workers have reported.
#[derive(Default)]
struct Reports {
    ends: [u64; 3],
    refused: u64,
    /// Memory in KiB, descriptors and mappings of the current worker.
    usage: Vec<[u64; 3]>,
}

impl Reports {
    fn add(&mut self, line: &str) {
        let number = |text: &str| text.parse::<u64>().unwrap();
        match line.split(' ').collect::<Vec<_>>()[..] {
            ["acknowledged" | "recovered", index, end] => {
                let known = &mut self.ends[index.parse::<usize>().unwrap()];
                assert!(
                    number(end) >= *known,
                    "{line}, but {known} was acknowledged"
                );
                *known = number(end);
            }
            ["refused"] => self.refused += 1,
            ["usage", memory, descriptors, mappings] => {
                self.usage.push([memory, descriptors, mappings].map(number));
            }
            _ => panic!("the worker reported: {line}"),
        }
    }

    /// Waits until every log has grown by `records`.
    fn await_appends(&mut self, worker: &mut Worker, records: u64) {
        let (before, since) = (self.ends, Instant::now());
        while self
            .ends
            .iter()
            .zip(before)
            .any(|(now, before)| *now < before + records)
        {
            assert!(
                since.elapsed().as_secs() < 60,
                "appends did not resume: {before:?}, {:?}",
                self.ends
            );
            self.add(&worker.next_line());
        }
    }

    /// Takes every block that is or becomes free, until the worker has reported `lines` lines.
    fn keep_full(&mut self, worker: &mut Worker, filler: &mut fs::File, lines: u64) {
        for _ in 0..lines {
            while filler.write_all(&[1; 4096]).is_ok() {}
            self.add(&worker.next_line());
        }
    }
}

fn supervise(disk: &Path) {
    let seconds = env::var("KLOG_SOAK_SECONDS").map_or(6, |text| text.parse().unwrap());
    let dir = disk.join("data");
    let mut filler = fs::File::options()
        .create(true)
        .append(true)
        .open(disk.join("filler"))
        .unwrap();
    let mut worker = Worker::start(TEST, &dir, &[]);
    let mut reports = Reports::default();
    reports.await_appends(&mut worker, 1);
    let (started, mut rounds, mut kills) = (Instant::now(), 0, 0);
    while started.elapsed().as_secs() < seconds {
        let is_killing = started.elapsed().as_secs() < seconds / 2;
        for is_full in [true, false] {
            if is_full {
                reports.keep_full(&mut worker, &mut filler, 20 + rounds * 37 % 100);
            } else {
                reports.keep_full(&mut worker, &mut filler, 80);
                filler
                    .set_len(filler.metadata().unwrap().len().saturating_sub(12 << 20))
                    .unwrap();
                reports.await_appends(&mut worker, 300 + rounds * 53 % 400);
            }
            if is_killing {
                worker.kill().iter().for_each(|line| reports.add(line));
                reports.usage.clear();
                worker = Worker::start(TEST, &dir, &[]);
                kills += 1;
            }
        }
        rounds += 1;
    }
    worker.kill().iter().for_each(|line| reports.add(line));
    let manager = open(&dir);
    for (index, log) in LOGS.map(|name| log(&manager, name)).iter().enumerate() {
        reports.add(&format!("recovered {index} {}", log.end_offset()));
        check(log).unwrap();
    }
    manager.close().unwrap();
    let verified = klog(["verify", dir.to_str().unwrap()]);
    assert_eq!(verified.code, 0, "{verified:?}");
    println!(
        "soak: {rounds} full disks, {kills} kills, {} appends refused, log ends {:?}",
        reports.refused, reports.ends
    );
    assert!(reports.refused > 0);
    // A shorter run ends before the logs have reached their retention size.
    if seconds >= 120 {
        let (early, late) = reports.usage.split_at(reports.usage.len() / 2);
        for (column, name) in ["KiB of memory", "descriptors", "mappings"]
            .iter()
            .enumerate()
        {
            let [early, late] = [early, late]
                .map(|samples| samples.iter().map(|sample| sample[column]).max().unwrap());
            println!("soak: at most {early}, then {late} {name}");
            assert!(late <= early + early / 4);
        }
    }
}

#[test]
fn nothing_is_lost_and_appends_resume() {
    if let Some(dir) = child::work_dir() {
        work(&dir);
    } else if let Some(disk) = env::var_os("KLOG_SOAK_DISK") {
        supervise(Path::new(&disk));
    } else {
        let program = env::current_exe().unwrap();
        crate::real::run_case(&[
            "soak",
            program.to_str().unwrap(),
            "--exact",
            "--nocapture",
            TEST,
        ]);
    }
}
