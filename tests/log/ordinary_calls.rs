//! With default settings, a call removes no more than it was asked to, and drops no input.

use klog::Origin;
use klog::unstable::format::builder::BatchOptions;
use klog::{AppendOptions, ErrorKind, Offset};

use crate::support::engine::{Home, NOW, append, batch, five, offsets, t0};

#[test]
fn a_negative_offset_deletes_nothing() {
    let home = Home::new().with_klog_defaults();
    let manager = home.open();
    let log = t0(&manager);
    append(&log, &five(NOW));
    for before in [-1, -2, i64::MIN].map(Offset) {
        let alone = manager.delete_records(&log, before);
        let among_others = manager
            .delete_records_of(&[(log.clone(), before)])
            .remove(0);
        for error in [alone.unwrap_err(), among_others.unwrap_err()] {
            assert_eq!(error.kind(), ErrorKind::OffsetOutOfRange);
            assert!(error.message().contains("klog_log_end_offset"), "{error}");
        }
    }
    assert_eq!(offsets(&log, 0).len(), 5);
}

#[test]
fn only_a_replica_truncates_inside_a_batch() {
    let home = Home::new().with_klog_defaults();
    let manager = home.open();
    let log = t0(&manager);
    append(&log, &five(NOW));
    append(&log, &five(NOW));
    let error = manager.truncate_to(&log, Offset(9)).unwrap_err();
    assert_eq!(
        (error.kind(), error.offset()),
        (ErrorKind::OffsetOutOfRange, Some(5))
    );
    assert_eq!(offsets(&log, 0).len(), 10);
    assert!(manager.truncate_to(&log, Offset(5)).unwrap());

    let replica = klog::CreateOptions {
        is_watermark_manual: true,
        ..Default::default()
    };
    manager
        .get_or_create_log(log.partition(), &replica)
        .unwrap();
    assert!(manager.truncate_to(&log, Offset(4)).unwrap());
    assert_eq!(offsets(&log, 0), [0; 0]);
}

#[test]
fn only_a_follower_ignores_a_partial_batch() {
    let home = Home::new().with_klog_defaults();
    let manager = home.open();
    let log = t0(&manager);
    let whole = batch(
        &five(NOW),
        &BatchOptions {
            leader_epoch: klog::LeaderEpoch(0),
            ..BatchOptions::default()
        },
    );
    let twice = [&whole[..], &whole[..]].concat();
    for origin in [Origin::Client, Origin::RaftLeader] {
        let options = AppendOptions {
            origin,
            ..AppendOptions::default()
        };
        for len in (1..twice.len()).filter(|len| *len != whole.len()) {
            let error = log.append_batches(&twice[..len], &options).unwrap_err();
            assert_eq!(error.kind(), ErrorKind::CorruptMessage, "{len}: {error}");
        }
    }
    assert_eq!(log.end_offset(), Offset(0));
    let follower = AppendOptions {
        origin: Origin::Replication,
        ..AppendOptions::default()
    };
    log.append_batches(&twice[..twice.len() - 1], &follower)
        .unwrap();
    assert_eq!(log.end_offset(), Offset(5));
}
