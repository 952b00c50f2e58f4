//! Three log directories that fail and return in any order.
//!
//! A seed draws an application's calls, the failures of its disks, and restarts at which some of them return. These rules are checked:
//! - No partition is ever in two directories, except for an old log that the note of an unfinished move marks.
//! - A call on a log in a healthy directory succeeds, as does the creation of a new log. It may fail only while a bad disk is still
//!   online, because it may be the call that discovers the failure.
//! - Every log has the records and the committed offset that were acknowledged, whichever directories are online.

mod calls;
mod model;
mod world;

use std::collections::BTreeMap;

use parking_lot::Mutex;

use crate::crash::run::Seeds;
use world::World;

const SEEDS: u64 = 1000;
const STEPS: usize = 80;

/// A situation that the runs must reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Reached {
    CreatedInOutage,
    RefusedInOutage,
    FellBack,
    FirstCommitInOutage,
    CommitBesideOfflineOffsets,
    MovedInOutage,
    DeletedInOutage,
    SourceLostInSwap,
    TargetLostInSwap,
    TwoOffline,
    ReturnedBesideAnother,
}

fn replay(seed: u64) {
    let mut world = World::new(seed);
    (0..STEPS).try_for_each(|_| world.step()).unwrap();
    world.finish().unwrap();
}

/// In this run a log is deleted during its move, and the target dies before its next checkpoint.
#[test]
fn the_copy_of_a_deleted_log_is_no_loss() {
    replay(1_799_150_440);
}

/// In this run the removal of a move's note is not synced, and the log is deleted and created again before a power cut.
#[test]
fn a_cleared_note_does_not_apply_to_a_later_log() {
    replay(1_799_151_287);
}

#[test]
fn every_rule_holds_while_three_directories_fail_and_return() {
    let seeds = Seeds::from_env(SEEDS);
    let runs = Mutex::new(BTreeMap::<Reached, u64>::new());
    seeds.run("crashes three_directories", |seed| {
        let mut world = World::new(seed);
        let outcome = (0..STEPS).try_for_each(|_| world.step());
        let outcome = outcome.and_then(|()| world.finish());
        outcome.map_err(|violation| {
            let last = world.history.last().map_or("", String::as_str);
            format!("{violation}; after: {last}\n{}", world.history.join("\n"))
        })?;
        for reached in world.reached {
            *runs.lock().entry(reached).or_default() += 1;
        }
        Ok(())
    });
    let runs = runs.into_inner();
    println!("{runs:?}");
    if seeds.are_all_of(SEEDS) {
        assert_eq!(runs.len(), 11, "a situation was never reached");
        assert!(
            runs.values().all(|&count| count >= SEEDS / 50),
            "too little is covered"
        );
    }
}
