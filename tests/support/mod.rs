//! The crate in this folder, plus `command`. Each test binary compiles that itself, because cargo gives only them the command's path.
#![allow(
    dead_code,
    clippy::unwrap_used,
    clippy::panic,
    reason = "helpers of tests: a failure here fails the test that asked"
)]

pub(crate) mod command;

pub(crate) use klog_test_support::*;
