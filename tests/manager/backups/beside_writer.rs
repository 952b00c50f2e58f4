//! Verification and backup of real files beside a thread that appends, commits, rolls, deletes and compacts.
//!
//! `KLOG_BACKUPS` sets the number of backups. There are five verifications for each.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use klog::{CleanOptions, Deadline, Job, Manager, Offset, Pass, RealFs, WriteDurability};

use super::records;
use crate::support::engine::{Home, NOW, append, log, rec};

const KEYS: i64 = 40;
/// Retention keeps this many orders and payments before the committed one.
const KEPT: i64 = 150;

/// Each step consumes an order: it writes a payment, updates a table, and commits.
fn write(manager: &Manager, is_done: &AtomicBool) {
    let [orders, payments, table] =
        ["orders-0", "payments-0", "table-0"].map(|name| log(manager, name));
    for step in (orders.end_offset().0..).take_while(|_| !is_done.load(Ordering::SeqCst)) {
        let value = format!("{step:0>200}");
        for log in [&orders, &payments, &table] {
            append(log, &[rec(NOW, &(step % KEYS).to_string(), &value)]);
        }
        manager
            .commit_offset(&orders, "g", Offset(step + 1), WriteDurability::PageCache)
            .unwrap();
        if step % 37 == 0 {
            for log in [&orders, &payments] {
                manager
                    .delete_records(log, Offset((step - KEPT).max(0)))
                    .unwrap();
                manager.retain(log, Pass::Apply).unwrap();
            }
        }
        if step % 101 == 0 {
            let offsets = log(manager, "__consumer_offsets-0");
            offsets.roll().unwrap();
            for log in [&table, &offsets] {
                manager.clean(log, &CleanOptions::default()).unwrap();
            }
            for log in manager.logs() {
                log.remove_retired(klog::TimestampMs(i64::MAX)).unwrap();
            }
        }
        std::thread::sleep(Duration::from_micros(200));
    }
}

fn finish(job: klog::Result<Job>) {
    let job = job.unwrap();
    if let Err(error) = job.wait(Deadline::NEVER) {
        panic!("{error}: {:#?}", job.findings());
    }
}

/// Checks a restore of a backup that started after `least` orders were committed.
fn check_restore(backup: &Home, least: i64) {
    let restored = Home::new();
    finish(Job::verify(Arc::new(RealFs), &backup.dir));
    finish(Job::backup(Arc::new(RealFs), &backup.dir, &restored.dir));
    let manager = restored.open();
    let committed = manager.committed_offset(&log(&manager, "orders-0"), "g");
    let committed = committed.unwrap().map_or(0, |offset| offset.0);
    assert!(committed >= least, "{committed} < {least}");
    for name in ["orders-0", "payments-0", "table-0"] {
        let (log, found) = (log(&manager, name), records(&manager, name));
        let (start, end) = (log.start_offset().0, log.end_offset().0);
        assert!(
            end >= committed,
            "{name} ends at {end}, and {committed} is committed"
        );
        assert!(
            found
                .iter()
                .all(|(offset, _, value)| value.parse() == Ok(*offset))
        );
        if name == "table-0" {
            let latest: BTreeMap<_, _> = found
                .iter()
                .map(|(offset, key, _)| (key, *offset))
                .collect();
            assert_eq!(i64::try_from(latest.len()).unwrap(), end.min(KEYS));
            assert!(
                latest.values().all(|offset| *offset >= end - KEYS),
                "{latest:?} {end}"
            );
        } else {
            assert!(start <= (end - KEPT).max(0), "{name} is {start}..{end}");
            assert!(found.iter().map(|record| record.0).eq(start..end), "{name}");
        }
    }
}

struct Stops<'a>(&'a AtomicBool);

impl Drop for Stops<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::SeqCst);
    }
}

#[test]
fn verify_finds_nothing_and_every_backup_restores() {
    let backups: u32 = std::env::var("KLOG_BACKUPS").map_or(4, |count| count.parse().unwrap());
    let mut home = Home::new()
        .set_for("table", "cleanup.policy", "compact")
        .set_for("payments", "preallocate", true);
    for topic in ["orders", "payments", "table"] {
        home =
            home.set_for(topic, "internal.segment.bytes", 8000)
                .set_for(topic, "retention.ms", -1);
    }
    let (manager, is_done) = (home.open(), AtomicBool::new(false));
    let [orders, ..] = ["orders-0", "payments-0", "table-0"].map(|name| log(&manager, name));
    std::thread::scope(|scope| {
        let _stops = Stops(&is_done);
        scope.spawn(|| write(&manager, &is_done));
        let mut backup = Home::new();
        for round in 0..backups {
            for _ in 0..5 {
                finish(Job::verify(Arc::new(RealFs), &home.dir));
            }
            if round % 10 == 9 {
                backup = Home::new();
            }
            let least = manager
                .committed_offset(&orders, "g")
                .unwrap()
                .unwrap_or_default();
            finish(Job::backup(Arc::new(RealFs), &home.dir, &backup.dir));
            check_restore(&backup, least.0);
        }
    });
    println!(
        "{} verifications and {backups} backups beside {} commits",
        backups * 5,
        orders.end_offset()
    );
    manager.close().unwrap();
}
