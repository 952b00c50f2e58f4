//! Bytes on disk and the values they stand for: one format, one file. No I/O, no lock, no clock.
//!
//! Promises: what is written is what Kafka 4.4.0 writes for the same values; what Kafka reads is read, with the same
//! tolerance; no input makes this layer panic, and none makes it allocate more than the input justifies. Implements
//! records.md.
#![deny(clippy::indexing_slicing)]

pub mod batch;
pub mod batches;
pub mod builder;
pub mod bytes;
pub(crate) mod check;
pub mod checkpoint;
mod checksum_line;
pub(crate) mod cluster_metadata;
pub mod codec;
pub(crate) mod commit_identity;
pub mod control;
pub mod crc;
pub mod decoder;
pub(crate) mod dir_limit;
pub mod epoch_checkpoint;
pub(crate) mod group_file;
pub(crate) mod group_notes;
pub(crate) mod history;
pub(crate) mod incomplete;
pub(crate) mod inventory;
pub(crate) mod journal;
pub(crate) mod key_index;
pub mod legacy;
pub(crate) mod log_properties;
pub(crate) mod manifest;
pub mod marker;
pub mod meta_properties;
pub mod names;
pub(crate) mod offset_commit;
pub mod offset_index;
pub(crate) mod outdated;
pub mod packed;
pub mod partition_metadata;
pub(crate) mod partitioner;
pub(crate) mod pieces;
pub mod record;
pub(crate) mod roll_marker;
#[doc(hidden)]
pub mod schema;
pub(crate) mod siblings;
pub mod skim;
pub mod snapshot;
pub(crate) mod store_file;
pub mod time_index;
pub(crate) mod timer;
pub mod txn_index;
mod usual;
pub mod uuid;
pub mod varint;
#[doc(hidden)]
pub mod writer_history;

#[cfg(test)]
pub(crate) mod goldens;
