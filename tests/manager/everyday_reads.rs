//! Single records, the ends of a log, and following another manager without a refresh.

use std::time::Duration;

use klog::{
    AppendOptions, Condition, CursorOptions, Deadline, ErrorKind, Isolation, Offset, Patience,
    ProducerId, ProducerStamp, TxnMarker, WaitKind, Waiter, next_records_waiting,
};

use crate::support::engine::{Home, NOW, builder, fill, five, t0};

#[test]
fn single_records_and_both_ends_respect_transactions_and_retention() {
    let home = Home::new();
    let manager = home.open();
    let t = t0(&manager);
    let mut cursor = t.cursor(
        Offset(7),
        CursorOptions {
            isolation: Isolation::TxnCommitted,
            ..CursorOptions::default()
        },
    );
    cursor.seek_to_last().unwrap();
    assert!(cursor.next_records(1).unwrap().is_empty());
    fill(&t, 4);
    manager.delete_records(&t, Offset(1)).unwrap();
    let producer = Some(ProducerStamp {
        id: ProducerId(1),
        epoch: 0,
        base_sequence: 0,
        is_transactional: true,
    });
    t.append(
        &mut builder(&five(NOW)),
        &AppendOptions {
            producer,
            ..AppendOptions::default()
        },
    )
    .unwrap();
    cursor.seek_to_latest();
    assert_eq!(cursor.position(), Offset(4));
    let abort = TxnMarker {
        producer_id: ProducerId(1),
        producer_epoch: 0,
        commit: false,
        coordinator_epoch: 0,
    };
    t.append_marker(&abort, &AppendOptions::default()).unwrap();
    cursor.seek_to_last().unwrap();
    assert_eq!(cursor.position(), Offset(3));
    cursor.seek_to_earliest();
    assert_eq!(cursor.position(), Offset(1));
    fill(&t, 1);
    let found = [0, 1, 10, 11, 12, 9, 5].map(|offset| {
        cursor
            .get(Offset(offset))
            .map(|record| record.map(|record| record.offset.0))
            .map_err(|e| e.kind())
    });
    let outside = Err(ErrorKind::OffsetOutOfRange);
    assert_eq!(
        found,
        [
            outside,
            Ok(Some(1)),
            Ok(Some(10)),
            Ok(None),
            outside,
            Ok(None),
            Ok(None)
        ]
    );
    assert_eq!(
        cursor.next_records(9).unwrap().get(0).unwrap().offset,
        Offset(10)
    );
}

#[test]
fn waiting_for_a_read_only_log_follows_its_owner() {
    let home = Home::new();
    let manager = home.open();
    let t = t0(&manager);
    let (reader, patience) = (home.follow(), Patience::of(Duration::from_mins(2)));
    let (followed, waiter) = (t0(&reader), Waiter::open(&reader).unwrap());
    let mut cursor = followed.cursor(Offset(0), CursorOptions::default());
    for offset in 0..3 {
        fill(&t, 1);
        t.roll().unwrap();
        let records = next_records_waiting(&mut cursor, 9, 0, &patience).unwrap();
        assert_eq!(records.get(0).unwrap().offset.0, offset);
    }
    let after = |offset, change: &dyn Fn()| {
        let condition = Condition {
            kind: WaitKind::LogEnd,
            offset: Offset(offset),
            min_bytes: 0,
        };
        waiter
            .arm(&followed, condition, Deadline::NEVER, (), None)
            .unwrap();
        change();
        waiter
            .poll(1, &patience)
            .unwrap()
            .remove(0)
            .outcome
            .map_err(|e| e.kind())
    };
    for offset in 3..6 {
        assert_eq!(after(offset, &|| fill(&t, 1)), Ok(Offset(offset + 1)));
    }
    assert_eq!(
        after(6, &|| manager.delete_log(t.partition()).unwrap()),
        Err(ErrorKind::UnknownTopicOrPartition)
    );
}
