//! klog and the machine that it runs on: full and failing disks, clock steps, other owners, the host process.
#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::disallowed_methods,
    reason = "a failure fails the test"
)]

use klog_test_support::native;

#[path = "../support/mod.rs"]
mod support;

mod failures;
mod file_times;
mod guarantees;
mod host;
mod inodes;
mod limits;
mod machine;
mod mixed_load;
mod outbox;
mod real;
mod recorder;
mod resuming;
mod soak;
mod space;
mod standard_error;
mod terminal;
mod tombstones;
