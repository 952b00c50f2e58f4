//! Loading directories: fixtures written by Kafka, torn and corrupt logs, checkpoints and leftover files.
#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::disallowed_methods,
    reason = "a failure fails the test"
)]

#[path = "../support/mod.rs"]
mod support;

mod checkpoints;
mod deviating;
mod fixtures;
mod foreign_files;
mod interrupted_swaps;
mod parallel_recovery;
mod queries;
mod released;
mod small_files;
mod torn_logs;
