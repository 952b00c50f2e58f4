//! Makes the cursor of a consumer group fail once if compaction removes a tombstone ahead of it. `log/api/tombstones.rs` has the rule.

use super::Cursor;
use crate::error::{Error, Result};
use crate::format::log_properties::RemovedTombstones;
use crate::types::Offset;

/// What a cursor knows of the removals in its log.
pub(super) struct TombstoneWatch {
    group: String,
    known: Option<RemovedTombstones>,
    /// [`Cursor::changes`] before `known` was read. A removal is stored before it changes those.
    changes: (u64, u64),
}

impl Cursor {
    /// Starts to watch for removals on behalf of `group`, and returns the latest one so far.
    pub(crate) fn watch_tombstones(&mut self, group: &str) -> Result<Option<RemovedTombstones>> {
        if !self.log.reports_removed_tombstones() {
            return Ok(None);
        }
        let known = self.renew_watch(group)?;
        self.log.note_checked_tombstones(group, known);
        Ok(known)
    }

    fn renew_watch(&mut self, group: &str) -> Result<Option<RemovedTombstones>> {
        let changes = self.changes();
        let known = self.log.read_removed_tombstones()?;
        self.tombstones = Some(Box::new(TombstoneWatch {
            group: group.to_owned(),
            known,
            changes,
        }));
        Ok(known)
    }

    pub(crate) fn fail_next_read(&mut self, error: Error) {
        self.pending = Some((error, self.position()));
    }

    /// The log's counters of rewrites and truncations. A read-only log may apply its owner's compaction as either.
    fn changes(&self) -> (u64, u64) {
        let published = &self.log.published;
        (published.rewrite_count(), published.truncations())
    }

    /// Fails if tombstones at or after `position` were removed since the last check. It does so even if the buffer still has them,
    /// because the cursor may be closed before it returns them.
    pub(super) fn check_tombstones(&mut self, position: Offset) -> Result<()> {
        let Some(watch) = &self.tombstones else {
            return Ok(());
        };
        if watch.changes == self.changes() {
            return Ok(());
        }
        let (group, known) = (watch.group.clone(), watch.known);
        let Some(removed) = self.renew_watch(&group)?.filter(|now| Some(*now) != known) else {
            return Ok(());
        };
        if position > removed.last_offset {
            // The cursor has read the tombstones. But the group may still commit below them, and must then fail when it resumes.
            return Ok(());
        }
        self.log.note_checked_tombstones(&group, Some(removed));
        self.log
            .missed_tombstones(removed, position)
            .map_or(Ok(()), Err)
    }

    /// As [`Self::fill`], but fails without advancing if a removal has overlapped the read.
    #[inline]
    pub(super) fn fill_and_check(&mut self, max_records: usize) -> Result<bool> {
        let from = self.next;
        let is_filled = self.fill(max_records)?;
        if self.tombstones.is_some()
            && let Err(error) = self.check_tombstones(from)
        {
            // The next call reads the same batches again.
            self.batch_at = self.filled;
            self.next = from;
            return Err(error);
        }
        Ok(is_filled)
    }
}
