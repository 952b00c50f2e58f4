//! An idempotent producer expires by the time of its last append.

use klog::BatchBuilder;
use klog::log::{AppendOptions, Log, ProducerStamp};
use klog::manager::Task;
use klog::types::{ProducerId, TimestampMs};

use super::{DAY, KAFKA, Machine, back_up};
use crate::support::engine::{NOW, t0};

const STAMP: ProducerStamp = ProducerStamp {
    id: ProducerId(7),
    epoch: 0,
    base_sequence: 0,
    is_transactional: false,
};

/// Sends the first batch of producer 7. Returns whether it was stored, and not recognized as a retry.
fn send(log: &Log, timestamp: i64) -> bool {
    let mut batch = BatchBuilder::new();
    let time = TimestampMs(timestamp);
    batch.push(time, None, Some(b"v"), [].into_iter()).unwrap();
    let options = AppendOptions {
        producer: Some(STAMP),
        ..AppendOptions::default()
    };
    log.append(&mut batch, &options).unwrap().bytes_appended > 0
}

#[test]
fn a_retry_is_recognized_for_a_day_after_the_append_whatever_its_timestamp() {
    for timestamp in [NOW - 30 * DAY, NOW, NOW + DAY / 48] {
        for restarts in [false, true] {
            let machine = Machine::new();
            let mut manager = machine.open("");
            assert!(send(&t0(&manager), timestamp));
            for (passed_ms, has_expired) in [(DAY - 1, false), (1, true)] {
                machine.clock.advance(passed_ms);
                manager.run(Task::ProducerExpiry).unwrap();
                if restarts {
                    manager.close().unwrap();
                    manager = machine.open("");
                }
                assert_eq!(send(&t0(&manager), timestamp), has_expired, "{timestamp}");
            }
        }
    }
}

#[test]
fn under_kafkas_defaults_a_producer_expires_by_its_timestamps() {
    let manager = Machine::new().open(KAFKA);
    assert!(send(&t0(&manager), NOW - DAY));
    manager.run(Task::ProducerExpiry).unwrap();
    assert!(send(&t0(&manager), NOW - DAY));
}

#[test]
fn a_crash_and_a_backup_keep_a_producer_with_old_timestamps() {
    let (source, copy) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let manager = klog::Manager::open_dir(source.path()).unwrap();
    let old = t0(&manager).now().0 - 30 * DAY;
    assert!(send(&t0(&manager), old));
    back_up(source.path(), copy.path());
    manager.abandon();
    for dir in [source, copy] {
        for _ in 0..2 {
            let manager = klog::Manager::open_dir(dir.path()).unwrap();
            manager.run(Task::ProducerExpiry).unwrap();
            assert!(!send(&t0(&manager), old));
            manager.close().unwrap();
        }
    }
}
