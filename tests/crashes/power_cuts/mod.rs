//! The durability contract (durability.md) at every moment of random histories: the power is cut, or the process killed,
//! before each change of the simulated disk, and the directory opened again.
//!
//! After a cut everything is there that a flush or a synced append covered, and nothing but a prefix of what was
//! appended; after a kill everything that an append returned; after a clean close everything, and nothing is left to do.
//! A second crash comes while the first is recovered from, or right after, and what was seen once stays.
#![allow(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use crate::crash;

mod check;
mod history;

use std::sync::atomic::{AtomicU64, Ordering};

use crash::run::Seeds;
use history::History;

type Checked<T = ()> = Result<T, String>;

/// How many histories `make test-more` runs.
const SEEDS: u64 = 250;
/// The minimum average number of power cuts in a history.
const CUTS_PER_SEED: u64 = 100;

#[test]
fn the_durability_contract_holds_at_every_moment() {
    let seeds = Seeds::from_env(SEEDS);
    let covered = Covered::default();
    seeds.run("crashes power_cuts", |seed| {
        let mut history = History::new(seed);
        let outcome = history.run();
        covered.add(&history.covered);
        outcome.map_err(|problem| format!("{problem}\nhistory:\n  {}", history.told.join("\n  ")))
    });
    let [cuts, kills, second, clean] = covered.values();
    println!(
        "power_cuts: {} seeds, {cuts} moments of power cuts, {kills} of kills, {second} second crashes, {clean} clean closes",
        seeds.count()
    );
    if seeds.are_all_of(SEEDS) {
        let cuts_min = CUTS_PER_SEED * seeds.count();
        assert!(
            cuts >= cuts_min && kills >= cuts_min / 4,
            "too little is covered"
        );
        assert!(
            second >= cuts_min && clean >= seeds.count(),
            "too little is covered"
        );
    }
}

#[test]
fn the_contract_holds_across_deferred_rolls() {
    let (seeds, lost_tails) = (Seeds::from_env(SEEDS / 10), AtomicU64::new(0));
    seeds.run("crashes across_deferred_rolls", |seed| {
        let mut history = History::deferring(seed);
        let outcome = history.run();
        lost_tails.fetch_add(history.covered.lost_tails.into_inner(), Ordering::SeqCst);
        outcome.map_err(|problem| format!("{problem}\nhistory:\n  {}", history.told.join("\n  ")))
    });
    let lost_tails = lost_tails.into_inner();
    println!("power_cuts: {lost_tails} tails lost at a batch boundary");
    assert!(
        lost_tails >= seeds.count() || !seeds.are_all_of(SEEDS / 10),
        "too little is covered"
    );
}

/// How much was covered.
#[derive(Default)]
struct Covered {
    cuts: AtomicU64,
    kills: AtomicU64,
    second: AtomicU64,
    clean: AtomicU64,
    lost_tails: AtomicU64,
}

impl Covered {
    fn values(&self) -> [u64; 4] {
        [&self.cuts, &self.kills, &self.second, &self.clean].map(|n| n.load(Ordering::SeqCst))
    }

    fn add(&self, other: &Self) {
        for (total, n) in [&self.cuts, &self.kills, &self.second, &self.clean]
            .into_iter()
            .zip(other.values())
        {
            total.fetch_add(n, Ordering::SeqCst);
        }
    }
}

fn count(n: &AtomicU64) {
    n.fetch_add(1, Ordering::SeqCst);
}
