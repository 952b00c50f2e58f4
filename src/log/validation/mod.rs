//! Validates an append before anything is written. These are pure functions of the bytes, the configuration and a given time: they
//! do no I/O, take no lock and read no clock. Implements tests/spec/state.md 1.1, 1.2, 1.3 (steps 2, 5 and 6), 2 and 3.
//!
//! 1. [`analyze`] checks the headers and checksums of all batches, for every origin (client, coordinator, replication or Raft leader).
//! 2. If the leader assigns the offsets, [`validate_leader`] then checks every record and returns the one batch to store. That is
//!    the batch as it was sent, apart from its timestamp type and max timestamp (`in_place`), or a new batch with another codec or
//!    format (`rebuild`).
//!
//! Records that the caller passes in a `BatchBuilder`, not as encoded bytes, skip both steps. [`check_built`] validates them from the
//! summary that the builder keeps: the lowest and highest timestamp, and whether a key is null.
//!
//! Invariants:
//! - The caller's bytes are never modified, and are copied at most once.
//! - The checks run in Kafka's order, so an append with two faults fails with the same error as in Kafka.
//! - An accepted append of a client is one valid batch of magic 2, whose n records have the offsets 0 to n-1.
//! - A compressed batch is decompressed as a stream, with one record in memory at a time.

mod in_place;
mod leader;
mod origin;
mod rebuild;
mod records;
mod scratch;
mod shallow;
#[cfg(test)]
mod tests;

pub(super) use leader::{target_codec, validate_leader};
pub use origin::Origin;
pub(super) use records::check_built;
pub(super) use shallow::{analyze, ensure_batch_size, ensure_leader_epoch};
