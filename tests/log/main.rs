//! One log: appends, reads, rolling, flushing, truncation, producers and transactions.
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

mod appender;
mod cursor_batches;
mod cut_files;
mod cut_readers;
mod decided;
mod durability;
mod fast_reads;
mod follower_aborts;
mod gathered_flushes;
mod holes;
mod log_start;
mod ordinary_calls;
mod producers;
mod reading;
mod rolling;
mod shared_syncs;
mod shortcuts;
mod tail;
mod timestamps;
mod transactions;
mod truncation;
mod views;
mod waiting;
