//! How a cursor reacts to a truncation of its log.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::Cursor;
use crate::error::{ErrorKind, Result};

/// How often one call reads a read-only log that is loaded again during each failed read.
const FAILED_READS_MAX: usize = 3;

/// The truncation counter of a cursor, for another thread.
#[derive(Clone, Debug)]
pub(crate) struct SharedTruncations(Arc<AtomicU64>);

impl SharedTruncations {
    pub(crate) fn get(&self) -> u64 {
        self.0.load(Ordering::SeqCst)
    }

    pub(crate) fn is_cursor_closed(&self) -> bool {
        Arc::strong_count(&self.0) == 1
    }
}

impl Cursor {
    /// Drops the read-ahead after the truncation counter has changed. If the cursor had passed removed records, moves it to
    /// the offset to resume at, and fails. The read-ahead of a deleted log is never returned.
    #[cold]
    pub(super) fn handle_truncation(&mut self) -> Result<()> {
        if self.log.local.is_deleted() {
            self.log.local.check_open()?;
        }
        let (position, has_reported_end) = (self.position(), self.has_reported_end);
        let published = &self.log.published;
        let (truncations, removed, resume) = loop {
            let truncations = published.truncations();
            let removed = published.first_removed_below(position, self.truncations);
            let first_base = published.segments().first().map(|s| s.base_offset());
            let resume = removed.max(first_base).max(Some(published.start_offset()));
            if published.is_unchanged_since(truncations) {
                break (truncations, removed, resume);
            }
            std::hint::spin_loop();
        };
        let Some((removed, resume)) = removed.zip(resume) else {
            self.seek(position);
            self.set_truncations(truncations);
            self.has_reported_end = has_reported_end;
            return Ok(());
        };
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

    /// Fills the empty buffer with batches that continue the records returned so far. Returns whether there were any.
    #[inline]
    pub(super) fn fill(&mut self, max_records: usize) -> Result<bool> {
        let (mut failures, mut may_refresh) = (0, self.refreshes);
        loop {
            let from = self.next;
            let mut filled = match self.read_one_batch(max_records) {
                Ok(false) => self.read_on(),
                other => other,
            };
            if self.log.refresher.is_some()
                && matches!(filled, Ok(true))
                && let Err(error) = self.log.refresh_if_overwritten()
            {
                self.batch_at = self.filled;
                filled = Err(error);
            }
            if self.log.published.truncations() == self.truncations {
                if !matches!(filled, Ok(false))
                    || !std::mem::take(&mut may_refresh)
                    || !self.log.refresh_at_end()?
                {
                    return filled;
                }
                if self.log.published.truncations() == self.truncations {
                    continue;
                }
            }
            self.next = from;
            self.handle_truncation()?;
            // A failed read refreshes a read-only log, which may load it again every time.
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

    /// Returns a counter that follows [`Self::truncations`].
    pub(crate) fn share_truncations(&mut self) -> SharedTruncations {
        let shared = SharedTruncations(Arc::new(self.truncations.into()));
        self.shared_truncations.insert(shared).clone()
    }

    /// The truncation counter for which the position is valid.
    pub(crate) fn truncations(&self) -> u64 {
        self.truncations
    }
}
