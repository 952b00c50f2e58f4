//! Lets a reader without a consumer group ask which tombstones compaction has removed.

use crate::log::Log;
use crate::types::Offset;

/// Whether `klog.properties` says that compaction has removed no tombstone at or after `from`. Returns false for the log of a broker or
/// a queue, which records no removals, and if the file cannot be read.
pub fn has_kept_tombstones(log: &Log, from: Offset) -> bool {
    log.reports_removed_tombstones()
        && log
            .read_removed_tombstones()
            .is_ok_and(|removed| removed.is_none_or(|removed| removed.last_offset < from))
}
