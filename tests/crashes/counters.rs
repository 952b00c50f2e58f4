//! Sixteen threads increment shared counters by conditional appends, beside the cleaner, in a process that is killed again and
//! again. A lost update would show as a value that is acknowledged twice, or as a counter below an acknowledged value.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use klog::{
    AppendOptions, CleanOptions, ErrorKind, Log, Manager, Offset, Roll, Table, TableOptions,
    WriteBatch,
};

use crate::support::child::{self, Worker};
use crate::support::engine::{Home, NOW, builder, rec, t0};
use crate::support::random::Random;
use crate::support::tree;

const TEST: &str = "counters::no_increment_is_lost_through_kills";
const THREADS: usize = 16;
const COUNTERS: [&str; 3] = ["a", "b", "c"];

fn home_at(dir: &Path) -> Home {
    Home::at(dir)
        .with_klog_defaults()
        .set("cleanup.policy", "compact")
        .set("internal.segment.bytes", 20_000)
}

fn read(table: &Table, key: &str) -> (usize, Option<Offset>) {
    let found = table.get(key.as_bytes()).unwrap();
    found.map_or((0, None), |found| {
        (
            str::from_utf8(found.value()).unwrap().parse().unwrap(),
            Some(found.offset()),
        )
    })
}

fn increment(atomic: Option<&Manager>, table: &Table, log: &Arc<Log>, key: &str) {
    let (value, offset) = read(table, key);
    let record = rec(NOW, key, &(value + 1).to_string());
    let written = if let Some(manager) = atomic {
        let mut batch = WriteBatch::new();
        batch.expect_key(table, log, key.as_bytes(), offset);
        record.push_to(batch.append(log));
        manager.write(&mut batch)
    } else {
        table
            .append_if(
                log,
                key.as_bytes(),
                offset,
                &mut builder(&[record]),
                &AppendOptions::default(),
            )
            .map(drop)
    };
    match written {
        Ok(()) => child::say(&format!("{key} {}", value + 1)),
        Err(e) => assert_eq!(e.kind(), ErrorKind::KeyMismatch, "{e}"),
    }
}

/// The child. Its threads use two tables, so no lock of a table can be what orders them. A third use atomic writes.
fn work(dir: &Path) {
    std::panic::set_hook(Box::new(|panic| {
        child::say(&format!("failed {:?}", panic.to_string()));
    }));
    let manager = home_at(dir).open();
    let (log, options) = (&t0(&manager), TableOptions::default());
    let tables = [
        log.table(&options).unwrap(),
        manager.table("t", &options).unwrap(),
    ];
    std::thread::scope(|scope| {
        for (thread, table) in (0..THREADS).zip(tables.iter().cycle()) {
            let atomic = (thread % 3 == 0).then_some(&manager);
            scope.spawn(move || {
                loop {
                    for key in COUNTERS {
                        increment(atomic, table, log, key);
                    }
                }
            });
        }
        scope.spawn(|| {
            loop {
                manager
                    .clean(
                        log,
                        &CleanOptions {
                            roll: Roll::First,
                            ..CleanOptions::default()
                        },
                    )
                    .unwrap();
            }
        });
        child::wait_for_the_end();
        std::process::exit(1);
    });
}

#[test]
fn no_increment_is_lost_through_kills() {
    if let Some(dir) = child::work_dir() {
        return work(&dir);
    }
    let kills = std::env::var("KLOG_KILLS").map_or(20, |kills| kills.parse().unwrap());
    let (scratch, mut random) = (tree::scratch(), Random::from_env("crashes counters"));
    let mut before = [0; COUNTERS.len()];
    for kill in 0..kills {
        let mut worker = Worker::start(TEST, scratch.path(), &[]);
        let mut lines: Vec<_> = (0..=random.below(1500))
            .map(|_| worker.next_line())
            .collect();
        lines.extend(worker.kill());
        let reader = home_at(scratch.path()).follow();
        let table = reader.table("t", &TableOptions::default()).unwrap();
        let after = COUNTERS.map(|key| read(&table, key).0);
        let added = |n: usize| {
            (before[n] + 1..=after[n]).map(move |value| format!("{} {value}", COUNTERS[n]))
        };
        let mut unacknowledged: BTreeSet<_> = (0..COUNTERS.len()).flat_map(added).collect();
        for line in lines {
            assert!(
                unacknowledged.remove(&line),
                "kill {kill}: {line}, from {before:?} to {after:?}"
            );
        }
        assert!(
            unacknowledged.len() <= THREADS,
            "kill {kill}: {unacknowledged:?}"
        );
        // Each increment is one record.
        assert_eq!(
            reader.logs()[0].end_offset().0,
            i64::try_from(after.iter().sum::<usize>()).unwrap()
        );
        before = after;
    }
    println!("{kills} kills, counters at {before:?}");
}
