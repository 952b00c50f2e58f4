//! The C ABI under good and bad input: every misuse answers a status and a message that names what and where, creates
//! nothing and loses nothing (c-abi.md; hard-cases.md HC44 (a), (b), (d)).
#![allow(
    clippy::undocumented_unsafe_blocks,
    reason = "each block is one call of the C ABI, with pointers to local values"
)]
#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::disallowed_methods,
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    clippy::cast_possible_wrap
)]

use klog_test_support::asleep;

#[macro_use]
mod calls;
mod answers;
mod arguments;
mod changes;
mod codec;
mod data;
mod dirs;
mod gathering;
mod gets;
mod maintenance;
mod moves;
mod packed;
#[cfg(feature = "test-hooks")]
mod panics;
mod read_only;
mod store;
mod tables;
mod telling;
mod threads;
mod transactions;
mod views;
mod waiting;
