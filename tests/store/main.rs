//! The store: topics, subscriptions, transactions, work queues and several processes.
#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::disallowed_methods,
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    clippy::cast_possible_wrap,
    reason = "a failure fails the test"
)]

#[path = "../support/mod.rs"]
mod support;

mod compaction;
mod costs;
mod dead_jobs;
mod deleted_keys;
mod draining;
mod endurance;
mod exchanges;
mod expiry;
mod formats;
mod gate;
mod growth;
mod handler_sends;
mod handler_writes;
mod handlers;
mod healing;
mod job_changes;
mod key_index;
mod key_waits;
mod keys;
mod last_errors;
mod later;
mod limits;
mod lowered_limits;
mod processes;
mod progress;
mod protocol;
mod refused_jobs;
mod reserve;
mod reverse;
mod roles;
mod setup;
mod simulation;
mod single_jobs;
mod snapshots;
mod space_waits;
mod stalls;
mod subscriptions;
mod takeover;
mod tombstones;
mod topics;
mod transactions;
mod unique;
mod work;
