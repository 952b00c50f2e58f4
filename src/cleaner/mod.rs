//! Log compaction: finds the cleanable part of a log, maps each key to its latest offset, and rewrites the segments without the
//! superseded records.
//!
//! A *pass* is one cleaning of one log. It rewrites the segments in groups. After each group, a *swap* atomically replaces the old
//! segments with the new ones. A batch's *delete horizon* is, as in Kafka, the time from which its tombstones or its marker may be removed.
//!
//! [`examine::examine`] finds the range to clean, and [`pass::clean`] cleans it. [`state`] prevents two threads from cleaning the same
//! log, and lets others wait for the end of a pass. [`crate::manager`] chooses the next log, and owns the checkpoints and threads.
//!
//! Invariants:
//! - The cleaner keeps the records that Kafka 4.4.0 would keep, in the same batches.
//! - A batch with an invalid CRC is never rewritten.
//! - Memory use is bounded by the offset map and a few buffers.
//! - After a crash the log has either the old segments or the new ones. `log::load` completes or rolls back an interrupted swap.
//!
//! Implements tests/spec/cleaner.md 1-9.

pub mod choose;
pub(crate) mod erase;
pub mod examine;
pub mod filter;
pub mod grouping;
mod mapping;
pub mod offset_map;
mod output;
pub mod pass;
pub(crate) mod queue;
pub(crate) mod rewrite;
pub(crate) mod saved_copies;
mod source;
pub(crate) mod split;
pub mod state;
pub mod stats;
mod superseded;
pub mod throttle;
pub mod transactions;
mod unchanged;
pub mod watch;
