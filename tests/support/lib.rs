//! What the integration tests and the benchmarks share. It is a crate of its own, so that it is compiled once.
#![allow(
    missing_docs,
    clippy::missing_panics_doc,
    clippy::new_without_default,
    clippy::return_self_not_must_use,
    clippy::unwrap_used,
    clippy::panic,
    clippy::disallowed_methods,
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    clippy::cast_possible_wrap,
    clippy::format_collect,
    clippy::needless_pass_by_value,
    reason = "helpers of tests, and no public interface: a failure here fails the test that asked"
)]

pub mod asleep;
pub mod broker;
pub mod browser;
pub mod canonical;
pub mod child;
pub mod cleaned;
pub mod copying;
pub mod engine;
pub mod fixture;
pub mod jobs;
pub mod jvm;
pub mod model;
pub mod native;
pub mod producing;
pub mod random;
pub mod raw;
pub mod referee;
pub mod shim;
pub mod skip;
pub mod tree;

/// The root of the repository.
pub const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");
