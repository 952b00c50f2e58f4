//! The statistics of a manager, for [`crate::service`]. Implements the values of manager.md 14.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use super::DirOpening;
use crate::log::{FlushStats, Log, LogCounts};

/// Everything that a manager counts, at one moment.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Snapshot {
    /// Its directories, in the order given.
    pub dirs: Vec<DirStats>,
    /// Its logs, sorted; then its future logs.
    pub logs: Vec<Arc<Log>>,
    /// The counters of each topic that has a log.
    pub topics: BTreeMap<String, LogCounts>,
    /// The counters of all topics, including deleted ones.
    pub all_topics: LogCounts,
    /// Flushes of segments.
    pub flushes: FlushStats,
}

/// The statistics of a directory.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct DirStats {
    /// Its path.
    pub path: PathBuf,
    /// Whether it is offline.
    pub is_offline: bool,
    /// Whether `cordoned.log.dirs` names it.
    pub is_cordoned: bool,
    /// The progress of loading its logs.
    pub opening: DirOpening,
}
