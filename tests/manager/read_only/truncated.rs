//! Cursors whose log is truncated, in the owner and in a read-only manager.

use std::fs;
use std::sync::Arc;
use std::time::Duration;

use klog::unstable::service::next_records_waiting;
use klog::{
    Condition, Cursor, CursorOptions, Deadline, Error, ErrorKind, Isolation, Log, Offset, Patience,
    WaitKind, Waiter,
};

use super::pair::{Pair, followed};
use crate::support::engine::{Home, NOW, append, append_in_epoch, five, rec, t0};
use crate::support::producing::step;
use crate::support::random::Random;
use crate::support::tree;

/// Appends `count` batches of one record. All have the same size.
pub(super) fn put(log: &Log, tag: char, count: i64) {
    for _ in 0..count {
        append(log, &[rec(NOW, "k", &tag.to_string())]);
    }
}

/// A cursor that has returned the records below `position`, and has read ahead.
pub(super) fn cursor_at(log: &Arc<Log>, position: usize) -> Cursor {
    let mut cursor = log.cursor(Offset(0), CursorOptions::default());
    while cursor.position().0 < position as i64 {
        let left = position - cursor.position().0 as usize;
        assert!(!cursor.next_records(left).unwrap().is_empty());
    }
    cursor
}

/// The values up to the log end, with `[first removed>resume offset]` for a truncation.
pub(super) fn drain(cursor: &mut Cursor) -> String {
    let mut seen = String::new();
    loop {
        match cursor.next_records(3) {
            Ok(records) if records.is_empty() => return seen,
            Ok(records) => seen.extend(records.iter().map(|r| char::from(r.value.unwrap()[0]))),
            Err(error) => {
                assert_eq!(error.resume_offset(), Some(cursor.position().0), "{error}");
                seen += &describe(&error);
            }
        }
    }
}

fn describe(error: &Error) -> String {
    assert!(error.is_log_truncation(), "{error:?}");
    assert_eq!(error.kind(), ErrorKind::OffsetOutOfRange);
    let (removed, resume) = (error.offset().unwrap(), error.resume_offset().unwrap());
    format!("[{removed}>{resume}]")
}

/// Runs `change` on a log of ten records, and checks what a cursor at each position returns afterwards.
fn check(change: impl Fn(&Pair, &Arc<Log>), expected: &[(usize, &str)]) {
    for segment_bytes in [300, 1 << 20] {
        let pair = Pair::new(Home::new().set("internal.segment.bytes", segment_bytes));
        let (owned, seen) = pair.logs();
        put(&owned, 'o', 10);
        pair.follower.refresh().unwrap();
        let at = |log| expected.iter().map(move |(at, _)| cursor_at(log, *at));
        let cursors: Vec<_> = at(&owned).chain(at(&seen)).collect();
        change(&pair, &owned);
        pair.follower.refresh().unwrap();
        for (n, mut cursor) in cursors.into_iter().enumerate() {
            let (position, values) = expected[n % expected.len()];
            assert_eq!(drain(&mut cursor), values, "cursor {n} at {position}");
        }
    }
}

fn replace(pair: &Pair, log: &Arc<Log>, from: i64, tag: char, count: i64) {
    pair.owner.truncate_to(log, Offset(from)).unwrap();
    put(log, tag, count);
}

#[test]
fn a_cursor_fails_once_only_if_it_had_passed_the_truncation_point() {
    check(
        |pair, log| replace(pair, log, 5, 'n', 0),
        &[(1, "oooo"), (5, ""), (6, "[5>5]"), (10, "[5>5]")],
    );
    check(
        |pair, log| replace(pair, log, 5, 'n', 5),
        &[(1, "oooonnnnn"), (5, "nnnnn"), (10, "[5>5]nnnnn")],
    );
}

#[test]
fn records_that_are_replaced_before_an_identical_last_batch_are_noticed() {
    let change = |pair: &Pair, log: &Arc<Log>| {
        replace(pair, log, 8, 'n', 1);
        put(log, 'o', 1);
    };
    check(change, &[(7, "ono"), (10, "[8>8]no")]);
}

#[test]
fn several_truncations_are_reported_once_with_the_lowest_offset() {
    let change = |pair: &Pair, log: &Arc<Log>| {
        replace(pair, log, 7, 'a', 4);
        replace(pair, log, 3, 'b', 9);
        replace(pair, log, 6, 'c', 2);
    };
    check(
        change,
        &[(3, "bbbcc"), (4, "[3>3]bbbcc"), (9, "[3>3]bbbcc")],
    );
}

#[test]
fn a_truncation_inside_a_batch_removes_all_of_it() {
    let pair = Pair::new(Home::new());
    let (owned, seen) = pair.logs();
    put(&owned, 'o', 2);
    append(&owned, &five(NOW));
    pair.follower.refresh().unwrap();
    let cursors = [&owned, &seen].map(|log| [2, 3].map(|at| cursor_at(log, at)));
    replace(&pair, &owned, 4, 'n', 3);
    pair.follower.refresh().unwrap();
    for mut cursors in cursors {
        assert_eq!(cursors.each_mut().map(drain), ["nnn", "[2>2]nnn"]);
    }
}

#[test]
fn a_cursor_resumes_at_the_new_start_after_a_full_truncation() {
    for target in [0, 4] {
        let pair = Pair::new(Home::new());
        let (owned, seen) = pair.logs();
        put(&owned, 'o', 10);
        pair.follower.refresh().unwrap();
        let (mut own, mut other) = (cursor_at(&owned, 6), cursor_at(&seen, 6));
        let target = Offset(target);
        pair.owner.truncate_fully(&owned, target, None).unwrap();
        put(&owned, 'n', 2);
        pair.follower.refresh().unwrap();
        assert_eq!(drain(&mut own), format!("[0>{target}]nn"));
        assert_eq!(drain(&mut other), format!("[0>{target}]nn"));
        pair.owner.truncate_fully(&owned, Offset(50), None).unwrap();
        put(&owned, 'z', 1);
        pair.follower.refresh().unwrap();
        assert_eq!(drain(&mut own), format!("[{target}>50]z"));
        assert_eq!(drain(&mut other), format!("[{target}>50]z"));
    }
}

#[test]
fn a_seek_forgets_earlier_truncations() {
    let pair = Pair::new(Home::new());
    let (owned, seen) = pair.logs();
    put(&owned, 'o', 10);
    pair.follower.refresh().unwrap();
    let (mut own, mut other) = (cursor_at(&owned, 9), cursor_at(&seen, 9));
    replace(&pair, &owned, 2, 'n', 12);
    own.seek(Offset(8));
    assert_eq!(drain(&mut own), "nnnnnn");
    // Neither cursor depends on a record from before the refresh that it causes.
    let mut newer = seen.cursor(Offset(12), CursorOptions::default());
    assert_eq!(
        other.get(Offset(8)).unwrap().unwrap().value,
        Some(&b"n"[..])
    );
    assert_eq!(drain(&mut newer), "nn");
}

#[test]
fn a_cursor_notices_overwritten_records_before_the_next_refresh() {
    let pair = Pair::new(Home::new());
    let (owned, seen) = pair.logs();
    put(&owned, 'o', 10);
    pair.follower.refresh().unwrap();
    let mut cursors = [7, 2].map(|at| seen.cursor(Offset(at), CursorOptions::default()));
    replace(&pair, &owned, 5, 'n', 5);
    assert_eq!(cursors.each_mut().map(drain), ["[5>5]nnnnn", "ooonnnnn"]);
    pair.follower.refresh().unwrap();
    assert_eq!(cursors.each_mut().map(drain), ["", ""]);
}

#[test]
fn a_committed_cursor_forgets_the_aborts_of_removed_records() {
    let pair = Pair::new(Home::new());
    let (owned, seen) = pair.logs();
    put(&owned, 'o', 2);
    for text in ["T 1/0 0+2", "A 1/0 0"] {
        step(text).append(&owned).unwrap();
    }
    pair.follower.refresh().unwrap();
    let options = CursorOptions {
        isolation: Isolation::TxnCommitted,
        ..CursorOptions::default()
    };
    let mut cursors = [&owned, &seen].map(|log| log.cursor(Offset(0), options));
    for cursor in &mut cursors {
        assert_eq!(cursor.next_records(1).unwrap().len(), 1);
    }
    pair.owner.truncate_to(&owned, Offset(4)).unwrap();
    step("C 1/0 0").append(&owned).unwrap();
    pair.follower.refresh().unwrap();
    for cursor in &mut cursors {
        let records = cursor.next_records(9).unwrap();
        assert!(records.iter().map(|r| r.offset.0).eq([1, 2, 3]));
    }
}

#[test]
fn a_wait_ends_even_if_the_log_has_grown_back_to_its_offset() {
    let pair = Pair::new(Home::new());
    let (owned, seen) = pair.logs();
    put(&owned, 'o', 10);
    pair.follower.refresh().unwrap();
    let mut cursors = [cursor_at(&seen, 10), cursor_at(&owned, 10)];
    let waiter = Waiter::open(&pair.owner).unwrap();
    let condition = Condition {
        kind: WaitKind::LogEnd,
        offset: Offset(10),
        min_bytes: 0,
    };
    waiter
        .arm(&owned, condition, Deadline::NEVER, (), None)
        .unwrap();
    replace(&pair, &owned, 5, 'n', 5);
    let patience = Patience::of(Duration::from_mins(1));
    let ready = waiter.poll(1, &patience).unwrap();
    assert_eq!(ready[0].outcome.as_ref().unwrap_err().offset(), Some(5));
    for cursor in &mut cursors {
        let error = next_records_waiting(cursor, 9, 1000, &patience).map(drop);
        assert_eq!(describe(&error.unwrap_err()), "[5>5]");
        assert_eq!(drain(cursor), "nnnnn");
    }
}

#[test]
fn a_tail_that_the_owner_lost_in_a_crash_is_reported_and_a_restart_is_not() {
    let home = Home::new();
    let owner = home.open();
    put(&t0(&owner), 'o', 10);
    let follower = home.follow();
    let seen = followed(&follower, "t-0");
    let mut cursors = [6, 10].map(|at| cursor_at(&seen, at));
    owner.close().unwrap();
    home.cut("0.log", home.read("0.log").len() / 10 * 6);
    let owner = home.open_unclean(0);
    put(&t0(&owner), 'n', 3);
    put(&t0(&owner), 'o', 1);
    follower.refresh().unwrap();
    assert_eq!(cursors.each_mut().map(drain), ["nnno", "[6>6]nnno"]);
    owner.close().unwrap();
    put(&t0(&home.open()), 'z', 1);
    follower.refresh().unwrap();
    assert_eq!(cursors.each_mut().map(drain), ["z", "z"]);
}

#[test]
fn a_restored_backup_is_a_truncation_to_its_end() {
    let home = Home::new();
    let owner = home.open();
    put(&t0(&owner), 'o', 4);
    owner.close().unwrap();
    let backup = home.copied();
    let owner = home.open();
    put(&t0(&owner), 'o', 6);
    owner.close().unwrap();
    let follower = home.follow();
    let mut cursors = [2, 10].map(|at| cursor_at(&followed(&follower, "t-0"), at));
    fs::remove_dir_all(&home.dir).unwrap();
    tree::copy(&backup.dir, &home.dir);
    put(&t0(&home.open()), 'n', 7);
    follower.refresh().unwrap();
    assert_eq!(cursors.each_mut().map(drain), ["oonnnnnnn", "[4>4]nnnnnnn"]);
}

#[test]
fn another_log_in_the_same_directory_is_not_a_continuation() {
    let (pair, other) = (Pair::new(Home::new()), Home::new());
    let (owned, seen) = pair.logs();
    put(&owned, 'o', 3);
    pair.follower.refresh().unwrap();
    let mut cursor = cursor_at(&seen, 3);
    pair.owner.close().unwrap();
    let owner = other.open();
    put(&t0(&owner), 'o', 5);
    owner.close().unwrap();
    for name in ["klog.properties", "0.log"] {
        pair.home.write(name, other.read(name));
    }
    pair.follower.refresh().unwrap();
    let error = cursor.next_records(1).map(drop).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::UnknownTopicOrPartition);
    assert_eq!(followed(&pair.follower, "t-0").end_offset(), Offset(5));
}

#[test]
fn without_a_writer_history_the_leader_epochs_or_the_last_batch_decide() {
    for (epoch, expected) in [
        (1, ["oonnnn", "[6>6]nnnn"]),
        (0, ["[0>0]oooooonnnn", "[0>0]oooooonnnn"]),
    ] {
        let pair = Pair::new(Home::new());
        let (owned, seen) = pair.logs();
        for _ in 0..10 {
            append_in_epoch(&owned, &[rec(NOW, "k", "o")], 0);
        }
        pair.follower.refresh().unwrap();
        let mut cursors = [4, 10].map(|at| cursor_at(&seen, at));
        pair.owner.truncate_to(&owned, Offset(6)).unwrap();
        for _ in 0..4 {
            append_in_epoch(&owned, &[rec(NOW, "k", "n")], epoch);
        }
        pair.home.remove("klog.writers");
        pair.follower.refresh().unwrap();
        assert_eq!(cursors.each_mut().map(drain), expected);
    }
}

#[test]
fn a_consumer_that_undoes_reported_records_ends_with_the_log() {
    let mut random = Random::from_env("a_consumer_that_undoes_reported_records_ends_with_the_log");
    let pair = Pair::new(Home::new().set("internal.segment.bytes", 500));
    let (owned, seen) = pair.logs();
    // Each record is unique, so a report is right only if the first record that it undoes has changed.
    let (mut log, mut consumed) = (Vec::new(), [Vec::new(), Vec::new()]);
    let mut cursors = [cursor_at(&owned, 0), cursor_at(&seen, 0)];
    for n in 0..600 {
        match random.below(10) {
            0 => {
                log.truncate(log.len().saturating_sub(random.below(8)));
                replace(&pair, &owned, log.len() as i64, '-', 0);
            }
            1..=5 => {
                log.push(format!("{n:04}").into_bytes());
                append(&owned, &[rec(NOW, "k", &format!("{n:04}"))]);
            }
            _ => {
                let which = random.below(2);
                if which == 1 {
                    pair.follower.refresh().unwrap();
                }
                let consumed = &mut consumed[which];
                match cursors[which].next_records(1 + random.below(6)) {
                    Ok(new) => consumed.extend(new.iter().map(|r| r.value.unwrap().to_vec())),
                    Err(error) => {
                        let resume = error.resume_offset().unwrap() as usize;
                        assert_ne!(Some(&consumed[resume]), log.get(resume), "{error}");
                        consumed.truncate(resume);
                    }
                }
                assert!(log.starts_with(consumed), "cursor {which} in step {n}");
            }
        }
    }
}
