//! The `klog` command, run as a child process.
#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::disallowed_methods,
    reason = "a failure fails the test"
)]

#[path = "../support/mod.rs"]
mod support;

mod adoption;
mod append_input;
mod archives;
mod attention;
mod brokers;
mod cat;
mod cat_follow;
mod cat_group;
mod cat_ranges;
mod cat_transactions;
mod closed_pipe;
mod contract;
mod copy;
mod copy_losses;
mod defaults;
mod dump_log;
mod erase;
mod examples;
mod generations;
mod get;
mod group_offsets;
mod groups;
mod history;
mod hostile;
mod live_directory;
mod lost_segments;
mod manual;
mod pipes;
mod plans;
mod privacy;
mod removal;
mod report;
mod scope;
mod signals;
mod stat;
mod status;
mod store;
mod store_jobs;
mod store_rules;
mod topic_config;
mod topics;
mod verify;
mod warnings;
