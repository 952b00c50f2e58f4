//! One seeded simulation of the whole system: every feature at once, on the simulated disk. See tests/README.md.
//!
//! `generate` draws a `script`, `world` runs it on a `machine`, and `observe` compares the logs with their `model`. `rules`
//! lists what is checked. To add a feature, give it an `Op`, a `Feature`, and a method of `World`.

mod aimed;
mod appends;
mod atomic;
mod backups;
mod changes;
mod consumers;
mod corruption;
mod coverage;
mod defaults;
mod disks;
mod fetches;
mod gate;
mod generate;
mod guarantees;
mod interrupted;
mod limits;
mod machine;
mod model;
mod observe;
mod progress;
mod reads;
mod regressions;
mod restarts;
mod rules;
mod script;
mod shrink;
mod switches;
mod tables;
mod trace;
mod workloads;
mod world;
mod writers;

use std::collections::BTreeMap;

use parking_lot::Mutex;

use crate::crash::run::Seeds;
use coverage::{Coverage, Feature, Milestone};

const SEEDS: u64 = 600;
const AIMED_SEEDS: u64 = 1729;
const CORRUPTION_SEEDS: u64 = 400;
const LIMIT_SEEDS: u64 = 40;
const DEFAULTS_SEEDS: u64 = 80;
const MANIFEST_SEEDS: u64 = 266;
const KAFKA_SEEDS: u64 = 399;
const TOMBSTONE_SEEDS: u64 = 70;
const SWITCH_SEEDS: u64 = 140;

/// Runs the script of each seed. Returns what they covered, unless the environment has chosen other seeds.
fn run_seeds(test: &str, count: u64, generate: fn(u64) -> script::Script) -> Option<Coverage> {
    let totals = Mutex::new((Coverage::default(), BTreeMap::<&str, u64>::new()));
    let seeds = Seeds::from_env(count);
    let shrinks = std::env::var_os("KLOG_KEEP_GOING").is_none();
    seeds.run(&format!("crashes {test}"), |seed| {
        let script = generate(seed);
        let summary = shrink::run(&script).map_err(|violation| {
            if !shrinks {
                trace::replay(&script);
                return violation.to_string();
            }
            let (script, violation) = shrink::shrink(script, violation);
            trace::replay(&script);
            format!("{violation}\n{}", shrink::print(&script))
        })?;
        let (coverage, known) = &mut *totals.lock();
        coverage.add(&summary.used);
        for fault in summary.known {
            *known.entry(fault).or_default() += 1;
        }
        Ok(())
    });
    let (coverage, known) = totals.into_inner();

    for (fault, runs) in known {
        println!("known fault in {runs} runs: {fault}");
    }
    seeds.are_all_of(count).then_some(coverage)
}

#[test]
fn every_rule_holds_at_the_size_limit() {
    run_seeds("at_the_size_limit", LIMIT_SEEDS, workloads::generate);
}

#[test]
fn every_rule_holds_with_all_features_mixed() {
    let Some(coverage) = run_seeds("all_features_mixed", SEEDS, generate::generate) else {
        return;
    };
    println!("{coverage}");
    let (runs, one, other) = coverage.rarest();
    println!("the rarest pair is {one:?} with {other:?}, in {runs} runs");
    assert!(runs >= SEEDS / 60, "too little is covered");
    coverage.assert_reached(&[
        (Milestone::BackgroundSync, 20),
        (Milestone::StoredLimit, 20),
    ]);
}

#[test]
fn every_rule_holds_with_faults_inside_operations() {
    let Some(coverage) = run_seeds("inside_operations", AIMED_SEEDS, aimed::generate) else {
        return;
    };
    for operation in aimed::OPERATIONS {
        let writers = aimed::SHARED
            .contains(&operation)
            .then_some(Feature::Writers);
        let inner = aimed::FAULTS.into_iter().chain(writers);
        let runs: BTreeMap<_, _> = inner
            .map(|inner| (inner, coverage.overlaps(operation, inner)))
            .collect();
        println!("inside {operation:?}: {runs:?}");
        assert!(
            runs[&Feature::PowerCut] >= 15 && runs.values().all(|&runs| runs >= 4),
            "too little is covered"
        );
    }
}

#[test]
fn every_rule_holds_after_corruption() {
    run_seeds(
        "holds_after_corruption",
        CORRUPTION_SEEDS,
        aimed::generate_corruption,
    );
}

#[test]
fn every_rule_holds_under_both_defaults() {
    let Some(coverage) = run_seeds("under_both_defaults", DEFAULTS_SEEDS, switches::generate)
    else {
        return;
    };
    coverage.assert_reached(&[
        (Milestone::ToKafka, 15),
        (Milestone::FromKafka, 15),
        (Milestone::Outlived, 8),
        (Milestone::DerivedRoll, 5),
        (Milestone::Manifest, 40),
        (Milestone::LargeTable, 2),
        (Milestone::SizeBound, 8),
    ]);
}

#[test]
fn every_rule_holds_with_faults_beside_a_manifest() {
    let generate = aimed::generate_with_manifest;
    if let Some(coverage) = run_seeds("beside_a_manifest", MANIFEST_SEEDS, generate) {
        coverage.assert_reached(&[(Milestone::Manifest, 200)]);
    }
}

#[test]
fn every_rule_holds_with_faults_under_kafkas_defaults() {
    let generate = aimed::generate_for_kafka;
    if let Some(coverage) = run_seeds("under_kafkas_defaults", KAFKA_SEEDS, generate) {
        coverage.assert_reached(&[(Milestone::ToKafka, 150), (Milestone::Manifest, 100)]);
    }
}

#[test]
fn every_rule_holds_with_faults_while_tombstones_expire() {
    let generate = aimed::generate_for_tombstones;
    if let Some(coverage) = run_seeds("while_tombstones_expire", TOMBSTONE_SEEDS, generate) {
        coverage.assert_reached(&[(Milestone::MissedTombstone, 35)]);
    }
}

#[test]
fn every_rule_holds_with_faults_inside_a_switch() {
    let Some(coverage) = run_seeds("inside_a_switch", SWITCH_SEEDS, aimed::generate_switch) else {
        return;
    };
    coverage.assert_reached(&[
        (Milestone::ToKafka, 60),
        (Milestone::FromKafka, 60),
        (Milestone::Outlived, 30),
    ]);
    for fault in aimed::FAULTS {
        let runs = coverage.overlaps(Feature::Switch, fault);
        assert!(runs >= 15, "too little is covered: {fault:?}");
    }
}
