//! Aborted records stay invisible when a marker or a transaction index is lost.

use klog::{CleanOptions, CursorOptions, Isolation, Manager, Offset};

use crate::support::command::klog;
use crate::support::engine::{Home, t0};
use crate::support::producing::step;
use crate::support::raw;

/// Each step takes one offset, and all records have the same key.
fn written(home: Home, steps: &[&str]) -> Home {
    let manager = home.open();
    for text in steps {
        step(text).append(&t0(&manager)).unwrap();
    }
    manager.close().unwrap();
    home
}

fn committed(manager: &Manager) -> Vec<i64> {
    let options = CursorOptions {
        isolation: Isolation::TxnCommitted,
        ..CursorOptions::default()
    };
    let mut cursor = t0(manager).cursor(Offset::ZERO, options);
    let mut offsets = Vec::new();
    loop {
        match cursor.next_records(10) {
            Ok(records) if records.is_empty() => return offsets,
            Ok(records) => offsets.extend(records.iter().map(|record| record.offset.0)),
            Err(error) => assert!(error.resume_offset().is_some(), "{error}"),
        }
    }
}

fn spoil(home: &Home, offset: usize, harm: fn(&mut [u8])) {
    let mut bytes = home.read("0.log");
    let batch = &raw::intact(&bytes)[offset];
    harm(&mut bytes[batch.position as usize..batch.end() as usize]);
    home.write("0.log", bytes);
}

fn assert_salvaged(home: &Home, text: &str, visible: &[i64]) {
    let by_key = home.copied().set_broker("klog.on.corruption", "salvage");
    by_key.forget_marker();
    assert!(
        committed(&by_key.follow())
            .iter()
            .all(|offset| visible.contains(offset))
    );
    assert_eq!(committed(&by_key.open()), visible);
    let run = klog(["repair", "--salvage", "--apply", home.dir.to_str().unwrap()]);
    assert!(run.code == 0 && run.stdout.contains(text), "{run:?}");
    assert_eq!(committed(&home.open()), visible);
}

#[test]
fn a_lost_marker_never_lets_the_next_commit_cover_its_transaction() {
    let with = |marker, more: &[&str]| {
        written(
            Home::new(),
            &[&["T 1/0 0+1", marker, "T 1/0 1+1", "C 1/0 0"], more].concat(),
        )
    };
    let home = with("A 1/0 0", &[]);
    spoil(&home, 1, |batch| batch.fill(0));
    let without_index = home.copied();
    without_index.remove("0.txnindex");
    assert_salvaged(&home, "proves an abort", &[2]);
    assert_salvaged(&without_index, "outcome is unknown", &[2]);

    let home = with("C 1/0 0", &["T 2/0 0+1", "A 2/0 0"]);
    spoil(&home, 1, |batch| batch.fill(0));
    assert_salvaged(&home, "proves a commit", &[0, 2]);

    for (marker, visible) in [("A 1/0 0", &[2][..]), ("C 1/0 0", &[0, 2])] {
        let home = with(marker, &[]);
        // The bit that tells COMMIT from ABORT.
        spoil(&home, 1, |batch| batch[69] ^= 1);
        assert_salvaged(&home, "restored from its checksum", visible);
    }
}

#[test]
fn a_transaction_without_an_offset_for_its_marker_is_quarantined() {
    let steps = [
        "T 1/0 0+1",
        "T 2/0 0+1",
        "A 2/0 0",
        "T 2/0 1+1",
        "C 2/0 0",
        "C 1/0 0",
    ];
    let home = written(Home::new(), &steps);
    spoil(&home, 2, |batch| batch.fill(0));
    home.remove("0.txnindex");
    assert_salvaged(&home, "records are quarantined", &[3]);
}

#[test]
fn a_lost_data_batch_leaves_transactions_alone() {
    let home = written(Home::new(), &["T 1/0 0+1", "P 1", "C 1/0 0"]);
    spoil(&home, 1, |batch| batch[65] ^= 3);
    assert_salvaged(&home, "salvage_records=1", &[0]);
}

#[test]
fn a_truncated_or_missing_index_does_not_expose_aborted_records() {
    let steps = [
        "T 1/0 0+1",
        "C 1/0 0",
        "T 1/0 1+1",
        "T 2/0 0+1",
        "A 1/0 0",
        "A 2/0 0",
        "C 3/0 0",
    ];
    for len in [None, Some(0), Some(34), Some(40)] {
        // Two batches in each segment.
        let home = written(
            Home::new()
                .set("internal.segment.bytes", 160)
                .set("cleanup.policy", "compact"),
            &steps,
        );
        match len {
            None => home.remove("4.txnindex"),
            Some(len) => home.cut("4.txnindex", len),
        }
        assert_eq!(committed(&home.follow()), [0]);
        assert_eq!(
            t0(&home.follow())
                .aborted_txns(Offset(2), Offset(4))
                .unwrap()
                .len(),
            2
        );
        let manager = home.open();
        manager
            .clean(&t0(&manager), &CleanOptions::default())
            .unwrap()
            .unwrap();
        manager.close().unwrap();
        assert_eq!(committed(&home.open()), [0]);
    }
}

#[test]
fn zeros_after_a_corrupt_last_batch_change_no_outcome() {
    for last in ["C 1/0 0", "P 1"] {
        let intact = written(Home::new(), &["T 1/0 0+1", last]);
        let start = raw::intact(&intact.read("0.log"))[1].position as usize;
        // The base offset, the size, the magic, the CRC, the last offset and the record.
        for at in [7, 9, 10, 11, 16, 18, 26, 66] {
            let outcomes = [0, 5000].map(|zeros| {
                let home = intact.copied();
                home.flip("0.log", start + at);
                home.extend("0.log", &vec![0; zeros]);
                home.forget_marker();
                home.remove("2.snapshot");
                let by_key = home.copied().set_broker("klog.on.corruption", "salvage");
                let state =
                    |manager: Manager| (committed(&manager), t0(&manager).last_stable_offset());
                let run = klog(["repair", "--salvage", "--apply", home.dir.to_str().unwrap()]);
                assert_eq!(run.code, 0, "{run:?}");
                [
                    state(by_key.follow()),
                    state(by_key.open()),
                    state(home.open()),
                ]
            });
            assert_eq!(outcomes[0], outcomes[1], "byte {at} of {last}");
            assert_eq!(
                outcomes[0][1].0 == [0],
                last != "P 1",
                "byte {at} of {last}"
            );
        }
    }
}

/// Opens the log after something has made it replay its producers: a truncation of its last batch, or lost snapshots.
fn replayed(home: &Home, end: i64, truncates: bool) -> Manager {
    if !truncates {
        home.remove(&format!("{end}.snapshot"));
    }
    let manager = home.open();
    if truncates {
        manager.truncate_to(&t0(&manager), Offset(end - 1)).unwrap();
    }
    manager
}

/// With an index entry for each batch, so that a clean load reads only the last one.
fn indexed() -> Home {
    Home::new().set("index.interval.bytes", 1)
}

#[test]
fn a_replay_ends_a_transaction_whose_corrupt_marker_is_known() {
    let harms: [fn(&mut [u8]); 2] = [|batch| batch[69] ^= 1, |batch| batch[61..].fill(0)];
    for (marker, visible) in [("A 1/0 0", &[4][..]), ("C 1/0 0", &[0, 4])] {
        for (harm, truncates) in harms
            .into_iter()
            .flat_map(|harm| [(harm, false), (harm, true)])
        {
            let home = written(
                indexed(),
                &[
                    "T 1/0 0+1",
                    marker,
                    "T 2/0 0+1",
                    "A 2/0 0",
                    "P 1",
                    "C 3/0 0",
                ],
            );
            spoil(&home, 1, harm);
            let manager = replayed(&home, 6, truncates);
            assert_eq!(committed(&manager), visible, "{marker}");
            for text in ["T 1/0 1+1", "A 1/0 0"] {
                step(text).append(&t0(&manager)).unwrap();
            }
            manager.close().unwrap();
            assert_eq!(committed(&home.open()), visible, "{marker}");
        }
    }
}

#[test]
fn a_flipped_marker_and_a_missing_index_do_not_expose_aborted_records() {
    let home = written(indexed(), &["T 1/0 0+1", "A 1/0 0", "P 1", "P 1"]);
    spoil(&home, 1, |batch| batch[69] ^= 1);
    home.remove("0.txnindex");
    assert_eq!(committed(&home.open()), [2, 3]);
}

#[test]
fn a_committed_reader_reports_a_transaction_that_may_have_lost_its_marker() {
    let assert_reported = |manager: &Manager| {
        let options = CursorOptions {
            isolation: Isolation::TxnCommitted,
            ..CursorOptions::default()
        };
        let mut cursor = t0(manager).cursor(Offset::ZERO, options);
        assert_eq!(cursor.next_records(10).unwrap().len(), 1);
        let error = cursor.next_records(10).map(drop).unwrap_err();
        assert_eq!(
            (error.kind(), error.offset(), error.resume_offset()),
            (klog::ErrorKind::CorruptMessage, Some(1), None)
        );
        assert!(error.to_string().contains("commit or abort"), "{error}");
        assert!(cursor.next_records(10).unwrap().is_empty());
    };
    for truncates in [false, true] {
        let home = written(
            indexed(),
            &["P 1", "T 1/0 0+1", "C 1/0 0", "P 1", "P 1", "C 3/0 0"],
        );
        spoil(&home, 2, |batch| batch[61..].fill(0));
        let manager = replayed(&home, 6, truncates);
        assert_reported(&manager);
        manager.close().unwrap();
        assert_reported(&home.follow());
        let manager = home.open();
        assert_reported(&manager);
        step("C 1/0 0").append(&t0(&manager)).unwrap();
        assert_eq!(committed(&manager), [0, 1, 3, 4]);
    }
}

#[test]
fn a_lost_segment_never_lets_the_next_commit_cover_the_transaction_that_it_ended() {
    let home = Home::new().with_klog_defaults();
    let manager = home.open();
    for steps in [&["T 1/0 0+1"][..], &["A 1/0 0"], &["T 1/0 1+1", "C 1/0 0"]] {
        if t0(&manager).end_offset() > Offset::ZERO {
            t0(&manager).roll().unwrap();
        }
        for text in steps {
            step(text).append(&t0(&manager)).unwrap();
        }
    }
    manager.close().unwrap();
    for name in ["1.log", "1.txnindex"] {
        home.remove(name);
    }
    let run = klog(["repair", "--apply", home.dir.to_str().unwrap()]);
    assert_eq!(run.code, 0, "{run:?}");
    assert_eq!(committed(&home.open()), [2]);
}

/// Two producers commit and abort in turns, in segments of three batches. The records at 1, 6, 9 and 13 are aborted.
const INTERLEAVED: [&str; 20] = [
    "T 1/0 0+1",
    "T 3/0 0+1",
    "C 1/0 0",
    "T 1/0 1+1",
    "A 3/0 0",
    "C 1/0 0",
    "T 3/0 1+1",
    "P 1",
    "P 1",
    "T 1/0 2+1",
    "A 1/0 0",
    "A 3/0 0",
    "T 3/0 2+1",
    "T 1/0 3+1",
    "C 3/0 0",
    "A 1/0 0",
    "T 1/0 4+1",
    "C 1/0 0",
    "P 1",
    "P 1",
];

#[test]
fn no_flipped_bit_of_a_transaction_index_changes_what_is_read() {
    let visible = [0, 3, 7, 8, 12, 16, 18, 19, 20];
    for segment_bytes in [240, 100_000] {
        let whole = written(
            Home::new()
                .with_klog_defaults()
                .set("internal.segment.bytes", segment_bytes),
            &INTERLEAVED,
        );
        let names = (0..20).map(|base| format!("{base}.txnindex"));
        let indexes: Vec<_> = names.filter(|name| whole.has(name)).collect();
        assert_eq!(indexes.len() > 1, segment_bytes == 240);
        for name in indexes {
            let intact = whole.read(&name);
            // The last byte of each field has the flips that still name an offset or a producer of this log.
            let fields = (0..intact.len()).filter(|at| [9, 17, 25, 33].contains(&(at % 34)));
            for (at, bit) in fields.flat_map(|at| (0..6).map(move |bit| (at, bit))) {
                let home = whole.copied();
                let mut flipped = intact.clone();
                flipped[at] ^= 1 << bit;
                home.write(&name, flipped);
                let manager = home.open();
                for text in ["T 1/0 5+1", "C 1/0 0"] {
                    step(text).append(&t0(&manager)).unwrap();
                }
                let starts: Vec<i64> = if bit % 2 == 0 {
                    (0..22).collect()
                } else {
                    (0..22).rev().collect()
                };
                for start in starts {
                    let options = CursorOptions {
                        read_bytes: [0, 1][bit / 3],
                        ..CursorOptions::default()
                    };
                    let mut cursor = t0(&manager).cursor(Offset(start), options);
                    let mut offsets = Vec::new();
                    let outcome = loop {
                        match cursor.next_records(10) {
                            Ok(records) if records.is_empty() => break Ok(()),
                            Ok(records) => {
                                offsets.extend(records.iter().map(|record| record.offset.0));
                            }
                            Err(error) => break Err(error),
                        }
                    };
                    let expected: Vec<_> = visible
                        .into_iter()
                        .filter(|offset| *offset >= start)
                        .collect();
                    let place = format!(
                        "{name}, byte {at}, bit {bit}, from {start}: {offsets:?} {outcome:?}"
                    );
                    match outcome {
                        Ok(()) => assert_eq!(offsets, expected, "{place}"),
                        Err(error) => assert!(
                            error.kind() == klog::ErrorKind::CorruptIndex
                                && expected.starts_with(&offsets),
                            "{place}"
                        ),
                    }
                }
            }
        }
    }
}

#[test]
fn compaction_removes_no_committed_record_that_a_corrupt_index_calls_aborted() {
    let steps = ["T 1/0 0+1", "T 3/0 0+1", "A 1/0 0", "C 3/0 0"];
    let home = written(Home::new().set("cleanup.policy", "compact"), &steps);
    let mut index = home.read("0.txnindex");
    // Producer 1 becomes 3.
    index[9] ^= 2;
    home.write("0.txnindex", index);
    let manager = home.open();
    t0(&manager).roll().unwrap();
    manager
        .clean(&t0(&manager), &CleanOptions::default())
        .unwrap()
        .unwrap();
    manager.close().unwrap();
    assert_eq!(committed(&home.open()), [1]);
}
