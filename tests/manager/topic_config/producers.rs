//! An idempotent producer expires by the time of its last append.

use klog::{
    AppendOptions, BatchBuilder, Log, Offset, ProducerId, ProducerStamp, Task, TimestampMs,
};

use super::{DAY, KAFKA, Machine, back_up};
use crate::support::engine::{NOW, t0};
use crate::support::random::Random;

const STAMP: ProducerStamp = ProducerStamp {
    id: ProducerId(7),
    epoch: 0,
    base_sequence: 0,
    is_transactional: false,
};

/// Sends the first batch of producer 7. Returns whether it was stored, and not recognized as a retry.
fn send(log: &Log, timestamp: i64) -> bool {
    send_as(log, STAMP.id.0, timestamp)
}

fn send_as(log: &Log, id: i64, timestamp: i64) -> bool {
    let mut batch = BatchBuilder::new();
    let time = TimestampMs(timestamp);
    batch.push(time, None, Some(b"v"), [].into_iter()).unwrap();
    let options = AppendOptions {
        producer: Some(ProducerStamp {
            id: ProducerId(id),
            ..STAMP
        }),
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

/// Producers append, records are deleted, the log moves and the owner restarts, in any order. No retry is ever stored again.
#[test]
fn a_retry_is_recognized_after_its_records_are_deleted() {
    let mut random = Random::from_env("a_retry_is_recognized_after_its_records_are_deleted");
    for _ in 0..60 {
        let mut machine = Machine::new();
        let mut manager = machine.open("");
        let (mut producers, mut steps) = (0, Vec::new());
        for _ in 0..25 {
            let log = t0(&manager);
            let step = random.below(9);
            steps.push(step);
            match step {
                0 | 1 => {
                    assert!(send_as(&log, producers, NOW));
                    // A power cut may take an unsynced append, and its producer with it.
                    log.flush().unwrap();
                    producers += 1;
                }
                2 => drop(log.roll().unwrap()),
                3 | 4 => {
                    let before = (log.end_offset() + -random.between(0, 1)).max(log.start_offset());
                    manager.delete_records(&log, before).unwrap();
                }
                5 => manager.run(Task::Retention).unwrap(),
                8 => {
                    let to = if log.dir().starts_with("/a") {
                        "/b"
                    } else {
                        "/a"
                    };
                    manager.move_log(&log, to.as_ref(), || Ok(())).unwrap();
                }
                6 => {
                    manager.close().unwrap();
                    manager = machine.open("");
                }
                _ => {
                    machine = Machine::on(machine.disk.after_power_cut(random.u64()));
                    manager.abandon();
                    manager = machine.open("");
                }
            }
            for id in 0..producers {
                assert!(
                    !send_as(&t0(&manager), id, NOW),
                    "producer {id} after {steps:?}"
                );
            }
        }
    }
}

#[test]
fn a_backup_that_is_truncated_into_its_first_segment_recognizes_a_retry() {
    let (source, copy) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let manager = klog::Manager::open_dir(source.path()).unwrap();
    let log = t0(&manager);
    for id in 0..3 {
        assert!(send_as(&log, id, log.now().0) && send_as(&log, id + 10, log.now().0));
        log.roll().unwrap();
    }
    manager.delete_records(&log, Offset(2)).unwrap();
    manager.run(Task::Retention).unwrap();
    back_up(source.path(), copy.path());
    let restored = klog::Manager::open_dir(copy.path()).unwrap();
    restored.truncate_to(&t0(&restored), Offset(3)).unwrap();
    assert!(!send_as(&t0(&restored), 0, log.now().0));
}

#[test]
fn a_moved_log_that_is_truncated_recognizes_the_retry_of_a_deleted_batch() {
    let manager = Machine::new().open("");
    let log = t0(&manager);
    for id in 0..3 {
        assert!(send_as(&log, id, NOW));
        log.roll().unwrap();
    }
    manager.delete_records(&log, Offset(1)).unwrap();
    manager.move_log(&log, "/b".as_ref(), || Ok(())).unwrap();
    manager.truncate_to(&log, Offset(2)).unwrap();
    assert_eq!(
        [0, 1, 2].map(|id| send_as(&log, id, NOW)),
        [false, false, true]
    );
}

#[test]
fn a_backup_of_an_emptied_log_recognizes_a_retry() {
    let (source, copy) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let manager = klog::Manager::open_dir(source.path()).unwrap();
    let log = t0(&manager);
    assert!(send(&log, log.now().0));
    manager.delete_records(&log, log.end_offset()).unwrap();
    manager.run(Task::Retention).unwrap();
    back_up(source.path(), copy.path());
    let restored = klog::Manager::open_dir(copy.path()).unwrap();
    assert!(!send(&t0(&restored), log.now().0));
}
