//! The log manager: directories, retention, configuration, events, metrics and read-only access.
#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::disallowed_methods,
    reason = "a failure fails the test"
)]

#[path = "../support/mod.rs"]
mod support;

mod atomic;
mod backups;
mod bad_disks;
mod case_folding;
mod config_changes;
mod directories;
mod erase;
mod events;
mod everyday_reads;
mod groups;
mod growth;
mod jobs;
mod large_indexes;
mod metrics;
mod moves;
mod nonblocking;
mod ownership;
mod races;
mod read_only;
#[cfg(target_os = "linux")]
mod released_files;
mod replication;
mod resting_files;
mod retention;
mod tables;
mod throttle;
mod topic_config;
mod topic_cursor;
mod writer_history;
mod zero_fill;
