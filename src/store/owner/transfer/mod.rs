//! Moving a store to Kafka and back. The command calls both halves with a manager of its own, so they use no running engine.

mod restore;
mod snapshot;

pub use restore::Restore;
pub(crate) use restore::check_finished;
pub use snapshot::{Declaration, GroupProgress, LogSnapshot, Snapshot, Unfinished};
