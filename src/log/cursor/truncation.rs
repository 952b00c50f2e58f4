//! Keeps a cursor correct when its log is truncated.
//!
//! The log counts its truncations. A cursor compares that counter with its own copy at each call and after each read, and drops its
//! buffered batches if they differ. If records below its position were removed, one call fails and reports where the cursor
//! resumes.
//!
//! The reload of a read-only log also changes the counter.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::Cursor;
use crate::error::{ErrorKind, Result};
use crate::types::Offset;

/// The most failed reads in one call. This limits the retries on a read-only log that is reloaded during every failed read.
const FAILED_READS_MAX: usize = 3;

/// A copy of a cursor's truncation counter that another thread can read.
#[derive(Clone, Debug)]
pub(crate) struct SharedTruncations(Arc<AtomicU64>);

impl SharedTruncations {
    pub(crate) fn get(&self) -> u64 {
        self.0.load(Ordering::SeqCst)
    }

    /// Whether the cursor has dropped its reference to the counter, which leaves only this one.
    pub(crate) fn is_cursor_closed(&self) -> bool {
        Arc::strong_count(&self.0) == 1
    }
}

impl Cursor {
    /// Whether [`Self::handle_truncation`] must run before any record is returned.
    #[inline]
    pub(super) fn has_missed_truncation(&self) -> bool {
        self.log.published.truncations() != self.truncations || self.log.local.is_deleted()
    }

    /// Drops the buffered batches after the truncation counter has changed. If the cursor had already passed removed records, moves
    /// it to the offset to resume at, and fails. The buffered batches of a deleted log are never returned.
    #[cold]
    pub(super) fn handle_truncation(&mut self) -> Result<()> {
        if self.log.local.is_deleted() {
            // This fails with the error for a deleted log.
            self.log.local.check_open()?;
        }
        let position = self.position();
        let has_reported_end = self.has_reported_end;
        let published = &self.log.published;
        // Repeat until no truncation overlaps these reads, so that the values are consistent.
        let (truncations, removed, first_readable) = loop {
            let truncations = published.truncations();
            let removed = published.first_removed_below(position, self.truncations);
            let first_base = published.segments().first().map(|s| s.base_offset());
            let log_start = published.start_offset();
            let first_readable = first_base.map_or(log_start, |base| base.max(log_start));
            if published.is_unchanged_since(truncations) {
                break (truncations, removed, first_readable);
            }
            std::hint::spin_loop();
        };
        let Some(removed) = removed else {
            // Only the buffer is dropped. `seek` also takes the newest counter, which may include a truncation that was not checked above,
            // and would let corruption at the end of the log be reported twice. Both are undone.
            self.seek(position);
            self.set_truncations(truncations);
            self.has_reported_end = has_reported_end;
            return Ok(());
        };
        let resume = removed.max(first_readable);
        self.seek(resume);
        self.set_truncations(truncations);
        let text = format!(
            "the log {} was truncated: records from offset {removed} on were removed, and the cursor was at offset \
             {position}; the next read resumes at offset {resume}",
            self.log.partition()
        );
        let error = self.log.local.error(ErrorKind::OffsetOutOfRange, text);
        Err(error.at_offset(removed).resuming_at(Some(resume.0)))
    }

    /// Fills the empty buffer with batches that continue the records returned so far, and reads again if the log was truncated
    /// meanwhile. Returns whether there were any batches.
    #[inline]
    pub(super) fn fill(&mut self, max_records: usize) -> Result<bool> {
        debug_assert!(
            self.decoded.is_empty() && self.current.is_none(),
            "no record points into a buffer that is refilled"
        );
        let mut failures = 0;
        // Reaching the end causes at most one refresh per call.
        let mut may_refresh = self.refreshes_at_end;
        loop {
            let from = self.next;
            self.rewrites = self.log.published.rewrite_count();
            let mut filled = match self.read_one_batch(max_records) {
                Ok(false) => self.read_batches(),
                other => other,
            };
            // The owner of a read-only log may have overwritten the bytes that were just read. The refresh then changes the counter.
            if self.log.refresher.is_some()
                && matches!(filled, Ok(true))
                && let Err(error) = self.log.refresh_if_overwritten()
            {
                self.next_batch_at = self.filled;
                filled = Err(error);
            }
            if self.log.published.truncations() == self.truncations {
                // No truncation has happened, so the result is valid. It is final, unless a refresh may find more records at the end.
                let is_at_end = matches!(filled, Ok(false));
                if !(is_at_end && may_refresh) {
                    return filled;
                }
                may_refresh = false;
                if !self.log.refresh_at_end()? {
                    return filled;
                }
                // Read again, unless the refresh itself has changed the counter.
                if self.log.published.truncations() == self.truncations {
                    continue;
                }
            }
            // The counter has changed, so the read is discarded. The read may have advanced `next`, which is undone.
            self.next = from;
            self.handle_truncation()?;
            // On a read-only log, a failed read causes a refresh. That may reload the log and change the counter every time, so the retries
            // are limited.
            failures += usize::from(filled.is_err() && self.log.refresher.is_some());
            if failures == FAILED_READS_MAX {
                return filled;
            }
        }
    }

    #[inline]
    pub(super) fn set_truncations(&mut self, truncations: u64) {
        self.truncations = truncations;
        if let Some(shared) = &self.shared_truncations {
            shared.0.store(truncations, Ordering::SeqCst);
        }
    }

    /// Returns a shared counter that the cursor keeps equal to [`Self::truncations`].
    pub(crate) fn share_truncations(&mut self) -> SharedTruncations {
        let shared = SharedTruncations(Arc::new(self.truncations.into()));
        self.shared_truncations.insert(shared).clone()
    }

    /// Returns the first offset below `offset` that was removed by a truncation which the cursor has not noticed yet.
    pub(crate) fn first_removed_below(&self, offset: Offset) -> Option<Offset> {
        let published = &self.log.published;
        if published.truncations() == self.truncations {
            return None;
        }
        published.first_removed_below(offset, self.truncations)
    }

    /// Returns the log's truncation counter for which the cursor's position is valid.
    pub(crate) fn truncations(&self) -> u64 {
        self.truncations
    }
}
