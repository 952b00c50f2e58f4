//! The default isolation: aborted records do not exist, and an open transaction is an error unless the reader waits.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use klog::unstable::service::next_records_waiting;
use klog::{CursorOptions, Deadline, Error, ErrorKind, Isolation, Log, Offset, Patience};

use crate::support::engine::{Home, read, t0};
use crate::support::producing::step;
use crate::support::random::Random;

fn write(log: &Log, steps: &[&str]) {
    for text in steps {
        step(text).append(log).unwrap();
    }
}

/// The offsets that a cursor returns, and the error that ends it.
fn drain(log: &Arc<Log>, start: i64, options: CursorOptions) -> (Vec<i64>, Option<Error>) {
    let (mut cursor, mut offsets) = (log.cursor(Offset(start), options), Vec::new());
    loop {
        match cursor.next_records(3) {
            Ok(records) if records.is_empty() => return (offsets, None),
            Ok(records) => offsets.extend(records.iter().map(|record| record.offset.0)),
            Err(error) => return (offsets, Some(error)),
        }
    }
}

#[test]
fn a_default_reader_gets_exactly_the_decided_records_that_were_not_aborted() {
    let mut random = Random::from_env("a_default_reader_gets_exactly");
    for round in 0..20 {
        let home = Home::new()
            .with_klog_defaults()
            .set("internal.segment.bytes", 400);
        let mut manager = home.open();
        if round % 2 == 1 {
            // The high watermark stays at 0.
            manager
                .get_or_create_log(
                    t0(&manager).partition(),
                    &klog::CreateOptions {
                        is_watermark_manual: true,
                        ..Default::default()
                    },
                )
                .unwrap();
        }
        let mut kept = Vec::new();
        let mut open = BTreeMap::<i64, Vec<i64>>::new();
        let mut sequences = BTreeMap::<i64, i64>::new();
        for end in 1..=40 {
            let (log, producer) = (t0(&manager), random.between(1, 4));
            let text = match random.below(4) {
                0 => {
                    kept.push(end - 1);
                    "P 1".to_owned()
                }
                1 | 2 if open.contains_key(&producer) => {
                    let (records, commits) = (open.remove(&producer).unwrap(), random.once_in(2));
                    kept.extend(records.into_iter().filter(|_| commits));
                    format!("{} {producer}/0 0", if commits { 'C' } else { 'A' })
                }
                _ => {
                    open.entry(producer).or_default().push(end - 1);
                    let next = sequences.entry(producer).or_default();
                    *next += 1;
                    format!("T {producer}/0 {}+1", *next - 1)
                }
            };
            write(&log, &[&text]);
            if random.once_in(15) {
                manager.close().unwrap();
                manager = home.open();
            }
            kept.sort_unstable();
            let first_open = open
                .iter()
                .map(|(producer, records)| (records[0], *producer))
                .min();
            let decided = first_open.map_or(end, |(first, _)| first);
            let start = random.between(0, end);
            let expected: Vec<_> = kept
                .iter()
                .copied()
                .filter(|offset| (start..decided).contains(offset))
                .collect();
            let options = CursorOptions {
                read_bytes: *random.pick(&[0, 1, 200]),
                ..CursorOptions::default()
            };
            let follower = home.follow();
            for log in [t0(&manager), t0(&follower)] {
                let (offsets, error) = drain(&log, start, options);
                assert_eq!(offsets, expected);
                assert_eq!(error.is_some(), first_open.is_some());
                if let Some((error, (first, producer))) = error.zip(first_open) {
                    assert_eq!(
                        (error.kind(), error.offset()),
                        (ErrorKind::WouldBlock, Some(first))
                    );
                    assert!(
                        error.message().contains(&format!("producer {producer} ")),
                        "{error}"
                    );
                }
                let mut cursor = log.cursor(Offset::ZERO, options);
                let got = cursor.get(Offset(start)).map(|found| found.is_some());
                let wanted = if start < decided {
                    Ok(kept.contains(&start))
                } else {
                    Err(ErrorKind::WouldBlock)
                };
                assert_eq!(got.map_err(|e| e.kind()), wanted);
                cursor.seek_to_tail(2).unwrap();
                let tail = kept.iter().rev().filter(|offset| **offset < decided).nth(1);
                assert_eq!(cursor.position().0, tail.copied().unwrap_or(0));
            }
        }
    }
}

#[test]
fn a_reader_that_waits_gets_the_records_of_a_transaction_when_it_commits() {
    let home = Home::new().with_klog_defaults();
    let manager = home.open();
    let log = t0(&manager);
    write(&log, &["T 1/0 0+1", "P 1"]);
    let mut cursor = log.cursor(Offset::ZERO, CursorOptions::default());
    let briefly = Patience::until(Deadline::within(Duration::from_millis(5)));
    let error = next_records_waiting(&mut cursor, 10, 0, &briefly)
        .map(drop)
        .unwrap_err();
    assert!(
        error.kind() == ErrorKind::TimedOut && error.message().contains("producer 1 "),
        "{error}"
    );
    std::thread::scope(|scope| {
        let waits = scope.spawn(|| {
            next_records_waiting(&mut cursor, 10, 0, &Patience::ENDLESS)
                .map(|records| records.len())
        });
        write(&log, &["C 1/0 0"]);
        assert_eq!(waits.join().unwrap().unwrap(), 2);
    });
}

#[test]
fn aborted_and_open_records_are_there_for_those_who_ask() {
    let steps = ["T 1/0 0+1", "A 1/0 0", "T 2/0 0+1", "P 1"];
    let home = Home::new().with_klog_defaults();
    let manager = home.open();
    let log = t0(&manager);
    write(&log, &steps);
    let all = CursorOptions {
        isolation: Isolation::LogEnd,
        ..CursorOptions::default()
    };
    assert!(matches!(drain(&log, 0, all), (offsets, None) if offsets == [0, 2, 3]));
    assert_eq!(read(&log, 0, 10_000).unwrap().0.batches, 4);

    let home = Home::new();
    let manager = home.open();
    write(&t0(&manager), &steps);
    assert!(
        matches!(drain(&t0(&manager), 0, CursorOptions::default()), (offsets, None) if offsets == [0, 2, 3])
    );
}

#[test]
fn a_truncation_is_no_open_transaction() {
    for home in [Home::new(), Home::new().with_klog_defaults()] {
        let manager = home.open();
        let log = t0(&manager);
        write(&log, &["P 1", "P 1", "P 1"]);
        std::thread::scope(|scope| {
            let truncates = scope.spawn(|| {
                for _ in 0..200 {
                    write(&log, &["P 1"]);
                    manager.truncate_to(&log, Offset(3)).unwrap();
                }
            });
            while !truncates.is_finished() {
                let mut cursor = log.cursor(Offset::ZERO, CursorOptions::default());
                assert!(cursor.get(Offset(1)).unwrap().is_some());
                cursor.seek_to_latest();
                assert!(cursor.position() >= Offset(3));
                cursor.seek_to_tail(1).unwrap();
                assert!(cursor.position() >= Offset(2));
            }
        });
    }
}

#[test]
fn the_latest_offset_skips_the_records_after_an_open_transaction() {
    let home = Home::new().with_klog_defaults();
    let manager = home.open();
    let log = t0(&manager);
    write(&log, &["T 1/0 0+1", "P 1"]);
    let mut cursor = log.cursor(Offset::ZERO, CursorOptions::default());
    cursor.seek_to_latest();
    write(&log, &["A 1/0 0", "P 1"]);
    assert_eq!(
        cursor.next_records(9).unwrap().get(0).unwrap().offset,
        Offset(3)
    );
}
