//! Makes the cursor of a consumer group fail once if compaction removes a tombstone ahead of it. `log/api/tombstones.rs` has the rule.

use super::Cursor;
use crate::error::{Error, Result};
use crate::format::log_properties::RemovedTombstones;

/// What a cursor knows of the removals in its log.
pub(super) struct TombstoneWatch {
    known: Option<RemovedTombstones>,
    /// [`Cursor::changes`] before `known` was read. A removal is stored before it changes those.
    changes: (u64, u64),
}

impl Cursor {
    /// Starts to watch for removals, and returns the latest one so far.
    pub(crate) fn watch_tombstones(&mut self) -> Result<Option<RemovedTombstones>> {
        if !self.log.reports_removed_tombstones() {
            return Ok(None);
        }
        let changes = self.changes();
        let known = self.log.read_removed_tombstones()?;
        self.tombstones = Some(Box::new(TombstoneWatch { known, changes }));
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

    /// As [`Self::fill`], but fails without advancing if the batches may lack a tombstone that was removed since the last check.
    #[inline]
    pub(super) fn fill_and_check(&mut self, max_records: usize) -> Result<bool> {
        let from = self.next;
        let is_filled = self.fill(max_records)?;
        let Some(watch) = &self.tombstones else {
            return Ok(is_filled);
        };
        if watch.changes == self.changes() {
            return Ok(is_filled);
        }
        let known = watch.known;
        let missed = match self.watch_tombstones() {
            Ok(Some(removed)) if Some(removed) != known => {
                self.log.missed_tombstones(removed, from)
            }
            Ok(_) => None,
            Err(error) => Some(error),
        };
        let Some(error) = missed else {
            return Ok(is_filled);
        };
        // The next call reads the same batches again.
        self.batch_at = self.filled;
        self.next = from;
        Err(error)
    }
}
