//! Builds the indexes of a log that was copied or restored, by recovering it.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use super::stage::loading;
use crate::config::LogConfig;
use crate::error::{Error, Result};
use crate::io::FileSystem;
use crate::log::{DirHealth, Log, LogInfo, Shutdown};
use crate::types::{Offset, TopicPartition};

/// Loads the log in `dir` from a recovery point after such a shutdown, and closes it. Fails if it ends before `offsets` does.
/// In a history, most batches below that point are not read again.
pub(super) fn build_indexes(
    fs: &Arc<dyn FileSystem>,
    dir: &Path,
    partition: &TopicPartition,
    config: &Arc<LogConfig>,
    offsets: Range<Offset>,
    (recovery_point, shutdown): (Offset, Shutdown),
    is_history: bool,
) -> Result<LogInfo> {
    let mut health = DirHealth::new(dir.parent().unwrap_or(dir).to_path_buf());
    if is_history {
        health.leave_verifying_to_caller();
        // No source has its old records any more.
        health.keep_corrupt_logs();
    }
    let (place, mut options) = loading(Arc::clone(fs), health, dir, partition, config);
    options.recovery_point = recovery_point;
    options.log_start = offsets.start;
    options.shutdown = shutdown;
    let (log, _) = Log::open(place, &options)?;
    let info = log.info();
    log.close()?;
    if info.log_end_offset < offsets.end {
        return Err(Error::corrupt(format!(
            "the copy ends at offset {}, not {}; copy it again",
            info.log_end_offset, offsets.end
        )));
    }
    Ok(info)
}
