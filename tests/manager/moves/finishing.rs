//! A move ends, with the log's records, whenever and however often the log changes.

use std::sync::atomic::{AtomicBool, Ordering};

use klog::{CleanOptions, Pass, TopicOverrides};

use super::support::random::Random;
use super::*;

/// More steps than any move of these small logs needs.
const STEPS_MAX: usize = 200;

fn alter(manager: &Manager, keys: &[(&str, &str)]) {
    let mut set = ConfigSet::topic();
    for (key, value) in keys {
        set.set(key, value).unwrap();
    }
    let overrides: TopicOverrides = set.topic_overrides().unwrap();
    manager.alter_topic_config("t", &overrides, &[]).unwrap();
}

/// Appends batches of one to three records that no other call appends.
fn append_unique(log: &Log, random: &mut Random) {
    for _ in 0..=random.below(3) {
        let records: Vec<_> = (0..=random.below(3))
            .map(|key| rec(NOW, &key.to_string(), &random.u64().to_string()))
            .collect();
        engine::append(log, &records);
    }
}

fn change(manager: &Manager, log: &Arc<Log>, random: &mut Random) {
    let (start, end) = (log.start_offset().0, log.end_offset().0);
    let near = Offset(random.between((start - 3).max(0), end + 4));
    match random.below(8) {
        0 | 1 => _ = manager.truncate_as_replica(log, near).unwrap(),
        2 => manager.truncate_fully(log, near, None).unwrap(),
        3 | 4 => _ = manager.delete_records(log, near.min(Offset(end))).unwrap(),
        5 => {
            log.roll().unwrap();
            manager.retain(log, Pass::Apply).unwrap();
        }
        _ => append_unique(log, random),
    }
}

/// Moves the log to the other directory, and calls `meanwhile` at each step. Checks the log after the move and a restart.
fn move_beside(two: &Two, manager: &Manager, mut meanwhile: impl FnMut(usize, &Arc<Log>)) {
    let log = manager.log(&t0()).unwrap();
    let to = if log.dir().starts_with(A) { B } else { A };
    let (mut step, mut expected) = (0, content(&log));
    let proceed = || {
        step += 1;
        assert!(step < STEPS_MAX, "the move does not end");
        meanwhile(step, &log);
        expected = content(&log);
        Ok(())
    };
    manager.move_log(&log, Path::new(to), proceed).unwrap();
    assert!(log.dir().starts_with(to));
    assert_eq!(content(&log), expected);
    let restarted = Two::on(two.disk.after_kill()).open();
    let stored = content(&restarted.log(&t0()).unwrap());
    assert_eq!(stored.records, expected.records);
    restarted.abandon();
}

#[test]
fn a_move_ends_although_the_log_changes_at_every_step() {
    let changes: [fn(&Manager, &Arc<Log>); 4] = [
        |_, log| fill(log, 2),
        |manager, log| {
            fill(log, 5);
            manager.delete_records(log, log.end_offset() + -2).unwrap();
        },
        |manager, log| {
            manager
                .truncate_as_replica(log, log.end_offset() + -1)
                .unwrap();
            append_in_epoch(log, &engine::five(NOW), 9);
        },
        |manager, log| {
            let below = Offset(log.start_offset().0 / 2);
            manager.truncate_fully(log, below, None).unwrap();
            fill(log, 3);
        },
    ];
    for change in changes {
        let two = Two::new();
        let manager = two.open();
        eventful(&manager, &log_in(&manager, A));
        move_beside(&two, &manager, |_, log| change(&manager, log));
    }
}

#[test]
fn random_changes_at_any_step_reach_the_moved_log() {
    let mut random = Random::from_env("random_changes_at_any_step");
    for _ in 0..30 {
        let two = Two::new();
        let manager = two.open();
        append_unique(&log_in(&manager, A), &mut random);
        for _ in 0..4 {
            let rarity = 1 + random.below(4);
            move_beside(&two, &manager, |_, log| {
                if random.below(rarity) == 0 {
                    for _ in 0..=random.below(4) {
                        change(&manager, log, &mut random);
                    }
                }
            });
        }
    }
}

#[test]
fn records_that_another_thread_removes_during_a_step_do_not_fail_the_move() {
    let mut random = Random::from_env("records_that_another_thread_removes");
    let two = Two::new();
    let manager = two.open();
    let log = log_in(&manager, A);
    let is_done = AtomicBool::new(false);
    let moved = std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(Ordering::SeqCst) {
                append_unique(&log, &mut random);
                let (start, end) = (log.start_offset().0, log.end_offset().0);
                let offset = Offset(random.between(start, end + 1));
                if random.once_in(2) {
                    manager.truncate_as_replica(&log, offset).unwrap();
                } else {
                    manager.delete_records(&log, offset).unwrap();
                }
            }
        });
        let moved = (0..20).try_for_each(|n| move_to(&manager, &log, [B, A][n % 2]));
        is_done.store(true, Ordering::SeqCst);
        moved
    });
    moved.unwrap();
}

#[test]
fn a_log_moves_whose_start_is_not_in_its_segments() {
    for start in [5, 15] {
        let two = Two::new();
        let manager = two.open();
        let log = log_in(&manager, A);
        fill(&log, 10);
        let mut step = 0;
        let proceed = || {
            step += 1;
            if step == 4 {
                manager.truncate_fully(&log, Offset(10), Some(Offset(start)))?;
            }
            Ok(())
        };
        manager.move_log(&log, Path::new(B), proceed).unwrap();
        assert_eq!(log.size_bytes(), 0);
        fill(&log, 8);
        move_to(&manager, &log, A).unwrap();
        let first = start.max(10);
        assert_eq!(
            engine::offsets(&log, first),
            (first..first + 8).collect::<Vec<_>>()
        );
    }
}

#[test]
fn a_resumed_move_drops_what_was_compacted_meanwhile() {
    let two = Two::new();
    let manager = two.open();
    let log = log_in(&manager, A);
    alter(&manager, &[("cleanup.policy", "compact")]);
    for value in ["a", "b", "c"] {
        engine::append(&log, &[rec(NOW, "k", value)]);
        log.roll().unwrap();
    }
    let stop_when_copied = || {
        let files = two.disk.files_below(Path::new(B));
        let logs = files
            .iter()
            .filter(|(path, _)| path.extension().is_some_and(|e| e == "log"));
        if logs.map(|(_, bytes)| bytes.len() as u64).sum::<u64>() == log.size_bytes() {
            return Err(Error::invalid_argument("stop"));
        }
        Ok(())
    };
    let interrupted = manager.move_log(&log, Path::new(B), stop_when_copied);
    assert!(interrupted.is_err());
    manager.clean(&log, &CleanOptions::default()).unwrap();
    move_beside(&two, &manager, |_, _| {});
    assert_eq!(engine::offsets(&log, 0), [2]);
}

#[test]
fn limits_that_were_lowered_later_reject_no_stored_batch() {
    let lowered = [
        ("segment.bytes", "1048576"),
        ("max.message.bytes", "100"),
        ("segment.index.bytes", "12"),
        ("index.interval.bytes", "0"),
        ("segment.ms", "1"),
        ("cleanup.policy", "compact"),
        ("compression.type", "gzip"),
        ("message.timestamp.before.max.ms", "0"),
        ("message.timestamp.after.max.ms", "0"),
    ];
    for at_step in 0..4 {
        let two = Two::new();
        let manager = two.open();
        let log = log_in(&manager, A);
        let high = ["segment.bytes", "max.message.bytes"].map(|key| (key, "8000000"));
        alter(&manager, &high);
        for _ in 0..2 {
            log.append_one(None, Some(&vec![b'v'; 1_100_000])).unwrap();
            fill(&log, 5);
        }
        if at_step == 0 {
            alter(&manager, &lowered);
        }
        move_beside(&two, &manager, |step, _| {
            if step == at_step {
                alter(&manager, &lowered);
            }
        });
        assert_eq!(engine::offsets(&log, 0).len(), 12);
    }
}
