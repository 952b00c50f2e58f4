//! What a log knows about its consumer groups, apart from their offsets.

use std::path::PathBuf;

use crate::config::TopicKind;
use crate::error::Result;
use crate::format::checkpoint::CLEANER_FILE;
use crate::io::FileSystem;
use crate::log::{Log, group_files};
use crate::manager::ForeignCheckpoint;
use crate::types::Offset;

/// The groups in the log's `klog.retention.groups`.
pub fn holding_groups(log: &Log) -> Vec<String> {
    log.config().retention_groups.clone()
}

/// The file in which a consumer process commits for `group`, whether it exists or not. `None` if the name is too long for one.
pub fn group_file(log: &Log, group: &str) -> Option<PathBuf> {
    group_files::path(&log.dir(), group)
}

/// Whether a consumer process has claimed `group` in the log.
pub fn has_consumer(fs: &dyn FileSystem, log: &Log, group: &str) -> Result<bool> {
    group_file(log, group).map_or(Ok(false), |path| fs.is_locked(&path))
}

/// The offset below which a store's queue may lack records that all its groups have finished. It is -1 for any other log.
#[doc(hidden)]
pub fn compacted_below(fs: &dyn FileSystem, log: &Log) -> Result<Offset> {
    if log.config().kind() != Some(TopicKind::Queue) {
        return Ok(Offset::NONE);
    }
    let mut checkpoint = ForeignCheckpoint::new(log.dir().with_file_name(CLEANER_FILE));
    Ok(checkpoint.get(fs, log.partition())?.unwrap_or(Offset::NONE))
}
