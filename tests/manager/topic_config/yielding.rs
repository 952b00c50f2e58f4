//! The bounds yield to whatever holds records, with a warning, and hold again once it has let go.

use std::sync::Arc;

use klog::{
    AppendOptions, Clock, ErrorKind, Log, Manager, ProducerId, ProducerStamp, TxnMarker,
    WriteDurability,
};

use super::{DAY, Logger, MIB, Machine, left};
use crate::support::engine::{builder, offsets, rec, t0};

#[derive(Clone, Copy, Debug)]
enum Holder {
    HighWatermark,
    Transaction,
    Group,
}

impl Holder {
    fn config(self) -> &'static str {
        match self {
            Self::Group => "topic.t.klog.retention.groups=mail",
            Self::HighWatermark | Self::Transaction => "",
        }
    }

    fn words(self) -> &'static str {
        match self {
            Self::HighWatermark => "high watermark is 0",
            Self::Transaction => "transaction is open at offset 0",
            Self::Group => "group mail",
        }
    }

    /// Holds the log's first record, which this appends.
    fn hold(self, machine: &Machine, log: &Log) {
        let mut options = AppendOptions::default();
        match self {
            Self::HighWatermark => log.leave_high_watermark_to_caller().unwrap(),
            Self::Transaction => {
                options.producer = Some(ProducerStamp {
                    id: ProducerId(1),
                    epoch: 0,
                    base_sequence: 0,
                    is_transactional: true,
                });
            }
            Self::Group => {}
        }
        let record = rec(machine.clock.now().0, "k", "v");
        log.append(&mut builder(&[record]), &options).unwrap();
    }

    fn release(self, manager: &Manager, log: &Arc<Log>) {
        let end = log.end_offset();
        let marker = TxnMarker {
            producer_id: ProducerId(1),
            producer_epoch: 0,
            commit: true,
            coordinator_epoch: 0,
        };
        match self {
            Self::HighWatermark => drop(log.set_high_watermark(end).unwrap()),
            Self::Transaction => drop(
                log.append_marker(&marker, &AppendOptions::default())
                    .unwrap(),
            ),
            Self::Group => manager
                .commit_offset(log, "mail", end, WriteDurability::Synced)
                .unwrap(),
        }
    }
}

#[test]
fn each_bound_yields_to_each_holder() {
    for (limit, problem) in [
        (format!("retention.bytes={MIB}"), "despite retention.bytes"),
        (format!("retention.ms={DAY}"), "despite retention.ms"),
        ("cleanup.policy=compact".to_owned(), "not compacted"),
    ] {
        for holder in [Holder::HighWatermark, Holder::Transaction, Holder::Group] {
            let machine = Machine::new();
            let manager = machine.open(&format!("topic.t.{limit} {}", holder.config()));
            let (log, mut logger) = (t0(&manager), Logger::of(&manager));
            holder.hold(&machine, &log);
            (0..140).for_each(|_| machine.add(&log, "k", 100_000));
            machine.advance(2);
            machine.rest(&manager);
            assert!(log.size_bytes() > 14_000_000, "{limit} {holder:?}");
            logger.assert_once(&[problem, holder.words()]);
            assert_eq!(logger.all().len(), 1);
            holder.release(&manager, &log);
            machine.rest(&manager);
            assert!(log.size_bytes() < 5 * MIB, "{limit} {holder:?}");
        }
    }
}

#[test]
fn a_held_log_has_few_segments_and_then_returns_to_its_bound() {
    let machine = Machine::new();
    let manager = machine.open("topic.t.retention.bytes=0");
    let log = t0(&manager);
    Holder::HighWatermark.hold(&machine, &log);
    (0..800).for_each(|_| machine.add(&log, "k", 100_000));
    // At the derived size there would be 400.
    assert!(log.segments().len() < 110, "{}", log.segments().len());
    Holder::HighWatermark.release(&manager, &log);
    machine.rest(&manager);
    for _ in 0..30 {
        machine.add(&log, "k", 100_000);
        Holder::HighWatermark.release(&manager, &log);
        assert!(log.size_bytes() < MIB + 100_100);
    }
}

#[test]
fn the_copy_of_an_interrupted_move_is_named() {
    let machine = Machine::with_topic("");
    let manager = machine.open("");
    let stop = || Err(klog::Error::new(ErrorKind::Cancelled, "stop"));
    manager
        .move_log(&t0(&manager), "/b".as_ref(), stop)
        .unwrap_err();
    manager.close().unwrap();
    Logger::of(&machine.open("")).assert_once(&["interrupted move", "/b/t-0."]);
}

#[test]
fn klog_on_full_decides_about_unconsumed_records() {
    let config = format!("topic.t.retention.bytes={MIB} topic.t.klog.retention.groups=mail");
    let machine = Machine::new();
    let manager = machine.open(&format!("{config} topic.t.klog.on.full=delete"));
    let log = t0(&manager);
    (0..50).for_each(|_| machine.add(&log, "k", 100_000));
    assert!(left(&log) < 23);

    let machine = Machine::new();
    let manager = machine.open(&format!("{config} topic.t.klog.on.full=refuse"));
    let log = t0(&manager);
    let value = vec![0; 100_000];
    let refusal = (0..50).find_map(|_| log.append_one(None, Some(&value)).err());
    assert_eq!(refusal.unwrap().kind(), ErrorKind::LogFull);
    assert_eq!(offsets(&log, 0)[0], 0);
}

#[test]
fn the_size_bound_yields_to_paused_cleaning() {
    let machine = Machine::new();
    let manager = machine.open(&format!("topic.t.retention.bytes={MIB}"));
    let (log, mut logger) = (t0(&manager), Logger::of(&manager));
    manager.pause_cleaning(log.partition()).unwrap();
    (0..50).for_each(|_| machine.add(&log, "k", 100_000));
    assert_eq!(left(&log), 50);
    logger.assert_once(&["despite retention.bytes", "paused"]);
    manager.resume_cleaning(log.partition()).unwrap();
    machine.add(&log, "k", 1);
    assert!(left(&log) < 23);
}
