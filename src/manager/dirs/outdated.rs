//! Remembers a truncation or an erasure that a future log may have missed, in the log's `klog.outdated`, and applies it later.
//!
//! The file is the *mark*: it holds the offset from which the future log must lose its records. Comparing the two logs cannot replace it. A
//! log that has lost records looks like a truncated one, and its future log may then be their last copy.
//!
//! A future log can miss a change while its directory is offline, after it has failed to load, and during a move. The mark does not help in
//! two cases: the log is lost before the next startup, or the manager that truncated it was not given the other directory. A promoted copy
//! then shows an older state, like a backup.

use std::sync::Arc;

use super::{Dirs, LogDir};
use crate::error::Result;
use crate::format::outdated::{self, FILE};
use crate::io::{SMALL_FILE_BYTES_MAX, exists, read_parsed, replace_file};
use crate::log::Log;
use crate::manager::Role;
use crate::types::{Offset, TopicPartition};

impl Dirs {
    /// Whether the partition may have a future log that a truncation cannot reach now: it is offline, has failed to load, or is in use by a
    /// move. That move would truncate it, but the process may be killed first.
    fn may_miss_future(&self, partition: &TopicPartition) -> bool {
        !self.are_all_online()
            || !self.registry.failed(partition, Role::Future).is_empty()
            || self.registry.is_outdated(partition)
    }

    /// Stores `offset` durably if a future log may still have the records from there on. The caller does not hold the swap lock.
    pub(super) fn mark_if_missed(&self, partition: &TopicPartition, offset: Offset) -> Result<()> {
        // `Offset::MAX` removes no record.
        if offset == Offset::MAX || !self.may_miss_future(partition) {
            return Ok(());
        }
        let _no_swap = self.registry.block_swaps();
        let Some((log, dir)) = self.online_log(partition) else {
            return Ok(());
        };
        let offset = offset.max(Offset::ZERO);
        let path = log.dir().join(FILE);
        let fs = dir.context.fs();
        dir.context.check_writable()?;
        let marked = dir.context.essential(|| {
            match read_parsed(fs, &path, SMALL_FILE_BYTES_MAX, outdated::parse)? {
                // An earlier call may have failed before its sync.
                Some(Ok(stored)) if stored <= offset => fs.sync_dir(&log.dir()),
                _ => replace_file(fs, &path, &outdated::write(offset)),
            }
        });
        // The log may have been deleted meanwhile.
        marked.or_else(|e| log.check_open().and_then(|()| Err(dir.record_error(e))))
    }

    /// Removes the `klog.outdated` of a log whose future log has applied the change. The caller blocks swaps.
    pub(super) fn unmark_if_applied(&self, partition: &TopicPartition) {
        let Some((log, dir)) = self.online_log(partition) else {
            return;
        };
        let path = log.dir().join(FILE);
        let fs = dir.context.fs();
        if !self.may_miss_future(partition) && exists(fs, &path).unwrap_or(false) {
            // A file that stays only makes the next startup repeat the truncation.
            let _ = fs.remove_file(&path);
        }
    }

    /// Applies the `klog.outdated` of a log that has just loaded: truncates its future log to the offset in that file. Returns the text to
    /// report, or `None` if there was nothing to truncate. A failure does not affect the log itself.
    pub(crate) fn trim_as_marked(&self, log: &Log) -> Option<String> {
        let dir = self.of(log)?;
        if self.all().len() <= 1 {
            return None;
        }
        // Only the owner loads future logs.
        dir.context.check_owned().ok()?;
        let partition = log.partition();
        let path = log.dir().join(FILE);
        let fs = dir.context.fs();
        let stored = read_parsed(fs, &path, SMALL_FILE_BYTES_MAX, outdated::parse);
        // This returns if there is no file. An I/O error and a malformed file both become the error in `stored`.
        let stored = stored.transpose()?.and_then(|parsed| parsed);
        let Some(future) = self.registry.future(partition) else {
            let _no_swap = self.registry.block_swaps();
            self.unmark_if_applied(partition);
            return None;
        };
        let trimmed =
            stored.and_then(|offset| self.trim_future(partition, offset).map(|()| offset));
        let outcome = match trimmed {
            Ok(offset) => format!(
                "has missed a truncation or an erasure, and keeps no records from offset {offset} on"
            ),
            Err(e) => format!(
                "may have records that were removed from the log; move the log again to update it: {e}"
            ),
        };
        let copy = future.dir();
        Some(format!(
            "the unfinished copy in {} {outcome}",
            copy.display()
        ))
    }

    fn online_log(&self, partition: &TopicPartition) -> Option<(Arc<Log>, &LogDir)> {
        let log = self.registry.log(partition).ok()?;
        let dir = self.of(&log).filter(|dir| dir.is_online())?;
        Some((log, dir))
    }
}
