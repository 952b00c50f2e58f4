//! A directory against `klog.dir.max.bytes`, counted and explained as its owner would.

use std::path::Path;
use std::sync::Arc;

use crate::error::Result;
use crate::io::{FileSystem, Rank};
use crate::log::Log;
use crate::manager::{Manager, count_files, why_records_stay};

/// How much of a size limit a directory uses.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct LimitUse {
    /// What its files count for.
    pub used_bytes: u64,
    /// The most that appends may add before space must be freed. The owner keeps more headroom for large batches and snapshots.
    pub append_bytes: u64,
}

/// Counts the files of `dir` against a limit, if there is one.
pub fn limit_use(
    fs: &Arc<dyn FileSystem>,
    dir: &Path,
    limit: Option<u64>,
) -> Result<Option<LimitUse>> {
    let space = count_files(fs, dir, limit)?;
    Ok(space.usage().map(|usage| LimitUse {
        used_bytes: usage.taken,
        append_bytes: usage.ceiling(Rank::Plain, 0).saturating_sub(usage.taken),
    }))
}

/// Says what keeps the log's records when its directory is at the limit, in the words of a refused append.
pub fn explain_limit(manager: &Manager, log: &Log) -> Result<String> {
    why_records_stay(log, &manager.config().broker)
}
