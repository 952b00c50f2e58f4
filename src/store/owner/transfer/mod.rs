//! Moves a store to a Kafka cluster and back.
//!
//! - `snapshot` serves `klog push`. It reads a store's offsets, topic settings and group progress as of one instant.
//! - `restore` serves `klog pull`. It applies those to the logs that were copied from the cluster, which makes them a store again.
//!
//! Both work on a log manager that the `klog` command has opened itself. They send no request to a process that runs the store.

mod restore;
mod snapshot;

pub(crate) use restore::check_finished;
pub use restore::{Layout, Restore, identify, prepare_topic, store_file_of};
pub use snapshot::{Declaration, GroupProgress, LogSnapshot, Snapshot, Unfinished};
