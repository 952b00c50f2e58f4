//! Makes a cursor fail once if compaction removes a tombstone ahead of it. `log/api/tombstones.rs` has the rule.
//!
//! A *removal* is the record that the cleaner stores before it removes tombstones: their last offset, and the time.

use super::Cursor;
use crate::error::{Error, Result};
use crate::format::log_properties::RemovedTombstones;
use crate::types::{Offset, TimestampMs};

/// What a cursor knows of the removals in its log.
pub(super) struct TombstoneWatch {
    reader: Reader,
    /// [`Cursor::counters`] before the log was last asked. The cleaner stores a removal before they change, so none is missed.
    counters: (u64, u64),
}

enum Reader {
    Group {
        name: String,
        /// The latest removal, while the group has not been checked against it. That waits for as long as the cursor is beyond the
        /// tombstones, because the group may still seek or commit below them.
        unchecked: Option<RemovedTombstones>,
        /// The latest removal when the log was last asked.
        known: Option<RemovedTombstones>,
    },
    /// A reader without a group, which is checked only for the values that this cursor has read.
    Plain {
        /// [`crate::log::Log::current_at`] at the first read since the cursor was opened or moved.
        reads_since: Option<TimestampMs>,
        /// The removal that it has reported last.
        reported: Option<RemovedTombstones>,
    },
}

impl TombstoneWatch {
    pub(super) fn without_group() -> Self {
        let reader = Reader::Plain {
            reads_since: None,
            reported: None,
        };
        Self {
            reader,
            counters: (0, 0),
        }
    }
}

impl Cursor {
    /// Starts to watch for removals on behalf of `group`, and returns the latest one so far.
    pub(crate) fn watch_tombstones(&mut self, group: &str) -> Result<Option<RemovedTombstones>> {
        if !self.log.reports_removed_tombstones() {
            return Ok(None);
        }
        let counters = self.counters();
        let known = self.log.read_removed_tombstones()?;
        // The group knows of this removal from now on, so it must not read the values from an outdated read-only log.
        if known.is_some_and(|known| known.had_values_at(self.log.current_at())) {
            self.log.catch_up_with_owner()?;
        }
        self.log.note_checked_tombstones(group, known);
        let reader = Reader::Group {
            name: group.to_owned(),
            unchecked: None,
            known,
        };
        self.tombstones = Some(Box::new(TombstoneWatch { reader, counters }));
        Ok(known)
    }

    /// Must follow a seek to another position, and precede a get. A caller that jumps keeps no state of the records in their order.
    pub(super) fn note_jump(&mut self) {
        if let Some(watch) = &mut self.tombstones
            && let Reader::Plain { reads_since, .. } = &mut watch.reader
        {
            *reads_since = None;
        }
    }

    /// Makes the next call for records return `error`.
    pub(crate) fn fail_next_read(&mut self, error: Error) {
        self.deferred_error = Some((error, self.position()));
    }

    /// The log's counters of rewrites and truncations. A read-only log may apply its owner's compaction as either.
    fn counters(&self) -> (u64, u64) {
        let published = &self.log.published;
        (published.rewrite_count(), published.truncations())
    }

    /// Fails if tombstones at or after `position` were removed since the last check. It does so even if the buffer still has them,
    /// because the cursor may be closed before it returns them. At offset 0 it only drops what it has read ahead, which may be a value
    /// whose tombstone is gone.
    #[inline]
    pub(super) fn check_tombstones(&mut self, position: Offset) -> Result<()> {
        let Some(watch) = &self.tombstones else {
            return Ok(());
        };
        let is_settled = match watch.reader {
            Reader::Group { unchecked, .. } => unchecked.is_none(),
            Reader::Plain { reads_since, .. } => reads_since.is_some(),
        };
        if is_settled && watch.counters == self.counters() {
            return Ok(());
        }
        let Some(removed) = self.take_removal(position)? else {
            return Ok(());
        };
        if position == Offset::ZERO {
            self.seek(position);
            return Ok(());
        }
        match self.log.missed_tombstones(removed, position) {
            Some(error) => Err(error),
            None => Ok(()),
        }
    }

    /// Returns a removal that concerns a reader at `position`. Each is returned once.
    #[cold]
    fn take_removal(&mut self, position: Offset) -> Result<Option<RemovedTombstones>> {
        let counters = self.counters();
        let Some(watch) = &mut self.tombstones else {
            return Ok(None);
        };
        let log = &self.log;
        let removed = match &mut watch.reader {
            Reader::Group {
                name,
                unchecked,
                known,
            } => {
                if watch.counters != counters {
                    let latest = log.read_removed_tombstones()?;
                    // The group may have read a value since it learnt of an unfinished removal.
                    if latest != *known || latest.is_some_and(RemovedTombstones::is_unfinished) {
                        *unchecked = latest;
                    }
                    *known = latest;
                }
                let removed = unchecked.take_if(|removed| position <= removed.last_offset);
                if removed.is_some() {
                    log.note_checked_tombstones(name, removed);
                }
                removed
            }
            Reader::Plain {
                reads_since,
                reported,
            } => {
                let Some(since) = *reads_since else {
                    *reads_since = Some(log.current_at());
                    watch.counters = counters;
                    return Ok(None);
                };
                let removed = log.removal_missed_since(since, position)?;
                removed.filter(|removed| reported.replace(*removed) != Some(*removed))
            }
        };
        watch.counters = counters;
        Ok(removed)
    }

    /// Fills the buffer as [`Self::fill`] does, and returns whether there were any batches. Fails without advancing if compaction has
    /// removed unread tombstones meanwhile.
    #[inline]
    pub(super) fn fill_checking_tombstones(&mut self, max_records: usize) -> Result<bool> {
        if self.tombstones.is_none() {
            return self.fill(max_records);
        }
        self.fill_until_checked(max_records)
    }

    /// The part of [`Self::fill_checking_tombstones`] for a cursor that watches for removals.
    fn fill_until_checked(&mut self, max_records: usize) -> Result<bool> {
        loop {
            let from = self.next;
            let is_filled = self.fill(max_records)?;
            if let Err(error) = self.check_tombstones(from) {
                // The next call reads the same batches again.
                self.next_batch_at = self.filled;
                self.next = from;
                return Err(error);
            }
            // At offset 0 the check drops the buffer instead of failing, and the read is repeated.
            let was_dropped = is_filled && self.filled == 0;
            if !was_dropped {
                return Ok(is_filled);
            }
        }
    }
}
