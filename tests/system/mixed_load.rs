//! 32 queue partitions, a table and a ring under one limit, on a real file system, with the background threads and kills.
//! `KLOG_MIXED_KILLS` sets the number of kills. At least half the limit is written between two.

use std::path::Path;
use std::sync::Arc;

use klog::Background;
use klog::{CursorOptions, Log, Manager, ManagerOptions, Offset, OffsetReset, WriteDurability};

use crate::outbox::du;
use crate::support::child::{Worker, say, work_dir};
use crate::support::engine::{Home, log, scan};
use crate::support::random::Random;

const TEST: &str = "mixed_load::queues_a_table_and_a_ring_share_a_limit_through_kills";
const LIMIT: u64 = 16_000_000;
const VALUE_BYTES: usize = 8000;
const KEYS: i64 = 150;
/// With this backlog in each partition, live data stays below half of the limit, so no write may fail.
const LAG: i64 = 12;

fn value_at(offset: i64) -> String {
    format!("{offset:016}").repeat(VALUE_BYTES / 16)
}

fn open(dir: &Path) -> (Arc<Manager>, Vec<Arc<Log>>) {
    let home = Home::at(dir)
        .with_klog_defaults()
        .set_broker("klog.dir.max.bytes", LIMIT)
        // A run is shorter than the default delays.
        .set_broker("log.initial.task.delay.ms", 0)
        .set_broker("log.cleaner.backoff.ms", 50)
        .set("klog.retention.groups", "g")
        .set_for("table", "cleanup.policy", "compact")
        .set_for("ring", "klog.on.full", "delete");
    let manager = Manager::open(ManagerOptions::new(vec![dir.into()], home.config())).unwrap();
    let names = ["table-0".into(), "ring-0".into()]
        .into_iter()
        .chain((0..32).map(|n| format!("t-{n}")));
    let logs = names.map(|name: String| log(&manager, &name)).collect();
    (Arc::new(manager), logs)
}

fn append(logs: &[Arc<Log>], at: usize) {
    let offset = logs[at].end_offset().0;
    logs[at]
        .append_one(
            Some((offset % KEYS).to_string().as_bytes()),
            Some(value_at(offset).as_bytes()),
        )
        .unwrap();
    say(&format!("{at} {offset}"));
}

fn consume(manager: &Manager, log: &Arc<Log>) {
    let mut cursor = manager
        .resume(log, "g", OffsetReset::Earliest, CursorOptions::default())
        .unwrap();
    assert_eq!(cursor.skipped(), 0);
    for offset in cursor.position().0..log.end_offset().0 - LAG {
        let records = cursor.next_records(1).unwrap();
        assert_eq!(
            records.iter().next().unwrap().value,
            Some(value_at(offset).as_bytes())
        );
        manager
            .commit_offset(log, "g", Offset(offset + 1), WriteDurability::PageCache)
            .unwrap();
    }
}

fn run_program(dir: &Path) {
    // A failure of any thread must end the process, so that the kill finds it dead.
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        report(panic);
        std::process::exit(0);
    }));
    let (manager, logs) = open(dir);
    let _threads = Background::start(&manager, Arc::default()).unwrap();
    say(&std::process::id().to_string());
    std::thread::scope(|scope| {
        for (other, queues) in [(0, 2..18), (1, 18..34)] {
            let (manager, logs) = (&manager, &logs);
            scope.spawn(move || {
                for at in queues.cycle() {
                    append(logs, other);
                    append(logs, at);
                    consume(manager, &logs[at]);
                }
            });
        }
    });
}

/// The size of the directory at one instant.
fn du_while_stopped(process: libc::pid_t, dir: &Path) -> u64 {
    // SAFETY: the process is a child that has not been reaped, and the status may be null.
    unsafe {
        libc::kill(process, libc::SIGSTOP);
        libc::waitpid(process, std::ptr::null_mut(), libc::WUNTRACED);
        let bytes = du(dir);
        libc::kill(process, libc::SIGCONT);
        bytes
    }
}

#[test]
fn queues_a_table_and_a_ring_share_a_limit_through_kills() {
    if let Some(dir) = work_dir() {
        return run_program(&dir);
    }
    let (root, mut random) = (tempfile::tempdir().unwrap(), Random::from_env(TEST));
    let kills = std::env::var("KLOG_MIXED_KILLS").map_or(5, |kills| kills.parse().unwrap());
    let (mut ends, mut most) = ([0; 34], 0);
    let mut acknowledge = |line: String| {
        let (at, offset) = line.split_once(' ').unwrap();
        let (end, offset) = (
            &mut ends[at.parse::<usize>().unwrap()],
            offset.parse::<i64>().unwrap(),
        );
        assert!(offset >= *end, "an acknowledged record was lost: {line}");
        *end = offset + 1;
    };
    for _ in 0..kills {
        let mut worker = Worker::start(TEST, root.path(), &[]);
        let process = worker.next_line().parse().unwrap();
        for n in 0..1000 + random.below(200) {
            acknowledge(worker.next_line());
            if n % 40 == 0 {
                most = most.max(du_while_stopped(process, root.path()));
            }
        }
        std::thread::sleep(std::time::Duration::from_micros(random.below(20_000) as u64));
        worker.kill().into_iter().for_each(&mut acknowledge);
        most = most.max(du(root.path()));
    }
    let (manager, logs) = open(root.path());
    for (at, log) in logs.iter().enumerate() {
        let end = log.end_offset().0;
        let from = (end - if at < 2 { KEYS } else { LAG }).max(0);
        assert!(
            end >= ends[at]
                && scan(log, from)
                    .into_iter()
                    .map(|record| record.unwrap().2)
                    .eq((from..end).map(value_at))
        );
    }
    manager.close().unwrap();
    let written = ends.iter().sum::<i64>().unsigned_abs() * VALUE_BYTES as u64;
    println!(
        "{kills} kills, {} times the limit written, at most {most} of {LIMIT} bytes",
        written / LIMIT
    );
    assert!((LIMIT * 3 / 4..=LIMIT).contains(&most), "{most} bytes");
}
