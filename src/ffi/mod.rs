//! The C ABI. It checks arguments, keeps the handles and turns panics into statuses. The rules of storage are in the layers below,
//! whose public and crate-private items it both uses.
//!
//! A function that trusts a pointer is `unsafe`. Rust programs use the API at the crate root instead.
//!
//! cbindgen generates `include/klog.h` from these files, so their comments are the reference for C. Every exported function runs
//! inside `guard::guard`: a panic becomes KLOG_ERR_PANIC and poisons its manager. Implements c-abi.md.
//!
//! An `unsafe` block here only follows a caller's pointer, after `args` has checked for null and for sizes.
#![deny(clippy::indexing_slicing)]
#![allow(non_camel_case_types)] // C's names
#![allow(clippy::wildcard_imports)]
// constants and structs are the vocabulary of every file here
// The header states the rules for all pointers once.
#![allow(clippy::missing_safety_doc)]

pub mod append;
pub mod appender;
pub(crate) mod args;
pub mod cancel;
pub mod clean;
pub(crate) mod closing;
pub mod codec;
pub mod config;
pub mod constants;
pub mod cursor;
pub mod error;
pub mod events;
pub mod get;
pub mod groups;
pub(crate) mod guard;
pub(crate) mod handles;
pub mod job;
pub mod layout;
pub mod log;
pub mod maintain;
pub mod manager;
pub mod many;
pub mod metrics;
pub mod moving;
pub mod offsets;
pub mod read;
pub mod segments;
pub mod store;
pub mod table;
#[cfg(feature = "test-hooks")]
pub mod testing;
pub(crate) mod tokens;
pub mod topic_config;
pub mod topic_cursor;
pub mod truncate;
pub mod types;
pub mod version;
pub mod view;
pub mod wait;
pub mod write;
