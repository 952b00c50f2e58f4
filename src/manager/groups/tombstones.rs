//! Finds out whether a group has missed a tombstone, because compaction removed it before the group read it. Such a group could keep the
//! deleted value for ever, so it gets an error once.
//!
//! A *removal* records the last offset of the removed tombstones, and a time. A group knows of the removal if its commit has a later time.
//! `src/log/api/tombstones.rs` has the whole rule.

use super::Groups;
use crate::error::{Error, Result};
use crate::format::log_properties::RemovedTombstones;
use crate::log::Log;
use crate::types::{Offset, TimestampMs};

impl Groups {
    /// The error for a group at `position`, if it has committed without knowing that tombstones ahead of it were `removed`.
    pub(in crate::manager) fn missed_tombstones(
        &self,
        log: &Log,
        group: &str,
        removed: Option<RemovedTombstones>,
        position: Offset,
    ) -> Result<Option<Error>> {
        if let Some(removed) = removed
            && let Some(error) = log.missed_tombstones(removed, position)
            && let Some(committed_at) = self.store.lock().commit_time(log, group)?
            && committed_at <= removed.time
        {
            return Ok(Some(error.context(format_args!("group {group}"))));
        }
        Ok(None)
    }

    /// Finds out whether the group knows of the latest removal of tombstones, and remembers that in the log. Must precede a commit.
    /// Otherwise the first commit of a group that has not resumed would hide a removal from its next resume. A failure must not fail the
    /// commit, so the group is then treated as not knowing of the removal.
    pub(in crate::manager) fn recall_tombstones(&self, log: &Log, group: &str) {
        if log.has_unchecked_tombstones(group) {
            let known = self.known_removal(log, group).unwrap_or(None);
            log.note_checked_tombstones(group, known);
        }
    }

    /// The latest removal, unless the group has missed it.
    fn known_removal(&self, log: &Log, group: &str) -> Result<Option<RemovedTombstones>> {
        let Some(removed) = log.read_removed_tombstones()? else {
            return Ok(None);
        };
        let position = self.committed_offset(log, group)?.unwrap_or_default();
        let missed = self.missed_tombstones(log, group, Some(removed), position)?;
        Ok(missed.is_none().then_some(removed))
    }

    /// The time for a removal in `log`: now, or that of the latest commit if the clock has been set back. Commits that cannot be read do
    /// not stop compaction.
    pub(in crate::manager) fn removal_time(&self, log: &Log) -> TimestampMs {
        let mut time = log.now();
        for group in self.names_in(log).unwrap_or_default() {
            if let Ok(Some(committed_at)) = self.store.lock().commit_time(log, &group) {
                time = time.max(committed_at);
            }
        }
        time
    }
}
