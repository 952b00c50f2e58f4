//! `klog push` and `klog pull` against stock Kafka 4.4.0 brokers on loopback.
#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::disallowed_methods,
    reason = "a failure fails the test"
)]

#[path = "../support/mod.rs"]
mod support;

mod access;
mod backup;
mod connecting;
mod creating;
mod evolving;
mod groups;
mod harness;
mod health;
mod kills;
mod link;
mod local_group;
mod losses;
mod lost_machine;
mod managed;
mod manual;
mod mistakes;
mod moving;
mod operator;
mod pull;
mod push;
mod recovery;
mod released;
mod replaced;
mod restore;
mod site;
mod sources;
mod states;
mod store;
mod stores;
mod tombstones;
mod unattended;
