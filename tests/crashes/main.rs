//! Durability under power loss, killed processes, I/O errors and full disks.
#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::disallowed_methods,
    reason = "a failure fails the test"
)]

#[path = "../support/crash/mod.rs"]
mod crash;
#[path = "../support/mod.rs"]
mod support;

mod cleaner_cuts;
mod counters;
mod crashed_cuts;
mod crashed_loads;
mod defaults;
mod deferred_rolls;
mod faults;
mod full_disk;
mod full_files;
mod log_model;
mod lost_log_start;
mod new_logs;
mod power_cuts;
mod simulation;
mod skipped_batches;
mod torture;
mod whole_script;
