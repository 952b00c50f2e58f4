//! Corrupt data is always reported and never costs intact records.
#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::disallowed_methods,
    clippy::cast_possible_truncation,
    clippy::cast_possible_wrap,
    clippy::cast_sign_loss,
    reason = "a failure fails the test"
)]

#[path = "../support/mod.rs"]
mod support;

mod backup;
mod crashed;
mod damage;
mod directories;
mod losses;
mod opening;
mod readers;
mod sample;
mod shell;
mod sweep;
mod transactions;
mod verdicts;
