//! The typed answers for a broker: segments, one producer, a rising high watermark, the last records, and the offset of a rejected
//! follower append.

use parking_lot::Mutex;

use super::coverage::Coverage;
use super::generator::{Generator, PRODUCERS};
use super::klog_side::KlogSide;
use super::op::{Append, Op, Origin, What};
use super::run_stream;
use super::settings::Settings;
use super::side::{Side, State};
use crate::kafka::referee;
use crate::run::Seeds;
use crate::support::canonical::unhex;
use crate::support::random::Random;

const SEEDS: u64 = 60;

fn klog_side(settings: &Settings) -> Box<dyn Side> {
    Box::new(KlogSide::new(settings))
}

fn question(random: &mut Random, log: &State) -> Op {
    match random.below(4) {
        0 => Op::Segments,
        1 => Op::Producer(*random.pick(&PRODUCERS)),
        2 => Op::RaiseHighWatermark(random.between(log.start - 1, log.end.max(log.start) + 3)),
        // Every read fails until the log end has reached a start that a truncation has set beyond it.
        _ if log.start > log.end => Op::Segments,
        _ => Op::Tail(*random.pick(&[0, 1, 2, 5, 20, 1000])),
    }
}

#[test]
fn the_typed_answers_are_kafkas() {
    let (seeds, all) = (Seeds::from_env(SEEDS), Mutex::new(Coverage::default()));
    seeds.run("interop the_typed_answers_are_kafkas", |seed| {
        let mut random = Random::new(seed);
        let mut settings = Settings::any(&mut random, false);
        // A cursor enforces this limit, and the referee's scan for the tail does not.
        settings
            .pairs
            .retain(|(key, _)| *key != "max.decompressed.message.bytes");
        let mut generator = Generator::new(Random::new(random.u64()), &settings);
        let mut coverage = Coverage::default();
        let next = |log: &State| {
            if generator.is_between_steps() && random.once_in(5) {
                return Some(question(&mut random, log));
            }
            // The other streams compare the reads.
            match generator.next(log)? {
                Op::Read(_) => Some(question(&mut random, log)),
                op => Some(op),
            }
        };
        let outcome = run_stream(&settings, klog_side, &mut coverage, next);
        all.lock().merge(&coverage);
        outcome
    });
    let required = [
        "several segments",
        "unknown producer",
        "producer with a transaction",
        "producer without a transaction",
        "high watermark raised",
        "high watermark not raised",
        "tail with a gap",
    ];
    let coverage = all.into_inner();
    for what in required.into_iter().filter(|_| seeds.are_all_of(SEEDS)) {
        assert!(
            coverage.count(what) >= 10,
            "too rare: {what}\n{}",
            coverage.text()
        );
    }
}

#[test]
fn a_rejected_follower_append_reports_kafkas_first_offset() {
    let follow = |base: i64, magic: i8, codec: &str| {
        let (base, magic_option) = (base.to_string(), format!("magic={magic}"));
        let (kind, record) = if magic == 0 {
            ("none", "-1:6b:76")
        } else {
            ("create", "1000:6b:76")
        };
        let batch = referee().line(&[
            "batch",
            &base,
            codec,
            kind,
            "-1",
            &magic_option,
            "lepoch=0",
            record,
            record,
            record,
        ]);
        Op::Append(Append {
            origin: Origin::Replication,
            epoch: 0,
            txn_version: None,
            what: What::FollowBack,
            bytes: unhex(&batch),
        })
    };
    let mut ops = vec![follow(20, 2, "none")];
    for magic in 0..=2 {
        ops.extend(["none", "gzip", "snappy", "lz4"].map(|codec| follow(7, magic, codec)));
    }
    let settings = Settings::any(&mut Random::new(0), false);
    let (mut coverage, mut ops) = (Coverage::default(), ops.into_iter());
    run_stream(&settings, klog_side, &mut coverage, |_| ops.next()).unwrap();
    assert_eq!(coverage.count("error UnexpectedAppendOffsetException"), 12);
}
