//! A cursor that starts at the last records returns the end of what a cursor from the log start offset returns.

use std::sync::Arc;

use klog::{
    AppendOptions, CleanOptions, ControlRecords, Cursor, CursorOptions, Isolation, Log, Offset,
    ProducerId, ProducerStamp, Roll, TxnMarker,
};

use crate::support::engine::{Home, NOW, builder, fill, rec, t0};
use crate::support::random::Random;

/// The offsets from the cursor's position on, and `None` for each corrupt range.
fn rest(cursor: &mut Cursor) -> Vec<Option<i64>> {
    let mut found = Vec::new();
    loop {
        match cursor.next_records(100) {
            Ok(records) if records.is_empty() => return found,
            Ok(records) => found.extend(records.iter().map(|record| Some(record.offset.0))),
            Err(_) => found.push(None),
        }
    }
}

fn append_in_transaction(log: &Log, random: &mut Random, id: ProducerId) {
    let records: Vec<_> = (0..=random.below(4))
        .map(|_| rec(NOW, &random.below(40).to_string(), "v"))
        .collect();
    let known = log
        .producer(id)
        .and_then(|producer| producer.batches.back().copied());
    let options = AppendOptions {
        producer: Some(ProducerStamp {
            id,
            epoch: 0,
            base_sequence: known.map_or(0, |batch| batch.last_sequence + 1),
            is_transactional: true,
        }),
        ..AppendOptions::default()
    };
    log.append(&mut builder(&records), &options).unwrap();
}

fn check_tails(log: &Arc<Log>, random: &mut Random) {
    for isolation in [Isolation::LogEnd, Isolation::TxnCommitted] {
        let options = CursorOptions {
            isolation,
            control_records: *random.pick(&[ControlRecords::Hide, ControlRecords::Show]),
            ..CursorOptions::default()
        };
        let mut cursor = log.cursor(log.start_offset(), options);
        let all = rest(&mut cursor);
        for count in [0, 1, random.below(all.len() + 1), all.len(), usize::MAX] {
            cursor.seek_to_tail(count as u64).unwrap();
            assert_eq!(
                rest(&mut cursor),
                all[all.len().saturating_sub(count)..],
                "{count} with {options:?}"
            );
        }
    }
}

#[test]
fn the_tail_counts_records_across_markers_aborts_compaction_and_deletion() {
    let mut random = Random::from_env("tail");
    let home = Home::new().set("cleanup.policy", "compact,delete");
    let manager = home.open();
    let log = t0(&manager);
    for _ in 0..300 {
        let producer_id = ProducerId(random.between(0, 2));
        match random.below(20) {
            0 => {
                let options = CleanOptions {
                    roll: Roll::First,
                    ..CleanOptions::default()
                };
                manager.clean(&log, &options).unwrap();
            }
            1 => {
                let offset = random.between(0, log.end_offset().0 / 2 + 1);
                manager.delete_records(&log, Offset(offset)).unwrap();
            }
            2..8 => {
                let marker = TxnMarker {
                    producer_id,
                    producer_epoch: 0,
                    commit: !random.once_in(3),
                    coordinator_epoch: 0,
                };
                log.append_marker(&marker, &AppendOptions::default())
                    .unwrap();
            }
            _ => append_in_transaction(&log, &mut random, producer_id),
        }
        check_tails(&log, &mut random);
    }
}

#[test]
fn the_tail_of_a_consumer_is_that_of_the_owner() {
    let home = Home::new();
    let owner = home.open();
    fill(&t0(&owner), 3);
    let consumer = klog::Manager::open_consumer(home.options()).unwrap();
    let mut cursor = t0(&consumer).cursor(Offset::ZERO, CursorOptions::default());
    fill(&t0(&owner), 10);
    cursor.seek_to_tail(2).unwrap();
    assert_eq!(rest(&mut cursor), [Some(11), Some(12)]);
}

#[test]
fn corruption_is_reported_only_inside_the_tail() {
    let home = Home::new();
    let manager = home.open();
    let log = t0(&manager);
    fill(&log, 6);
    let last_byte = home.read("0.log").len() - 1;
    fill(&log, 3);
    home.flip("0.log", last_byte);
    let mut cursor = log.cursor(Offset::ZERO, CursorOptions::default());
    cursor.seek_to_tail(3).unwrap();
    assert_eq!(rest(&mut cursor), [Some(6), Some(7), Some(8)]);
    cursor.seek_to_tail(4).unwrap();
    assert_eq!(
        rest(&mut cursor),
        [Some(4), None, Some(6), Some(7), Some(8)]
    );
}
