//! Lets a segment stay in place if cleaning would only copy it.
//!
//! The cleaner writes nothing while the batches of such a candidate are unchanged. At the first change it starts the new segment, and
//! copies the earlier batches after all. A segment stays only if its indexes also equal those of a copy, so cleaning still repairs them.

use std::sync::Arc;

use super::output::{Files, aborted_by};
use super::pass::PassOptions;
use super::source::Source;
use super::watch::Reporter;
use crate::error::Result;
use crate::format::txn_index::AbortedTxn;
use crate::segment::{IndexCheck, Scanned, Segment, is_unusable_index};
use crate::types::Offset;

/// A segment below this size is always merged with the rest of its group, because copying it costs less than keeping its files.
const LARGE_BYTES: u64 = 1 << 20;

/// Whether a segment is worth keeping apart from the `later` segments of its group. It is merged once these are as large as it is. Each
/// copy then at least doubles its size, so a record is copied only a few times however often the log is cleaned.
pub(super) fn is_worth_keeping_apart(segment: &Segment, later: &[Arc<Segment>]) -> bool {
    let later_bytes: u64 = later.iter().map(|segment| segment.size_bytes()).sum();
    segment.size_bytes() >= LARGE_BYTES && segment.size_bytes() > later_bytes
}

/// The first batches of a segment, which cleaning has not changed.
pub(super) struct Unchanged {
    segment: Arc<Segment>,
    /// The position after these batches.
    end: u64,
    /// The offset and time index entries of their copy.
    indexes: IndexCheck,
    /// The transaction index entries of their copy.
    aborted: Vec<AbortedTxn>,
}

impl Unchanged {
    pub(super) fn new(segment: &Arc<Segment>) -> Self {
        Self {
            segment: Arc::clone(segment),
            end: 0,
            indexes: IndexCheck::new(segment),
            aborted: Vec::new(),
        }
    }

    /// Adds the next batch, with its transaction index entry if it is an abort marker.
    pub(super) fn add(&mut self, batch: &Scanned, aborted: Option<AbortedTxn>) {
        debug_assert_eq!(batch.position, self.end, "no batch may be left out");
        self.end = batch.end();
        self.indexes.add(batch);
        self.aborted.extend(aborted);
    }

    /// After the last batch, returns whether the segment's files equal those of a copy.
    pub(super) fn equals_copy(&mut self) -> Result<bool> {
        debug_assert_eq!(self.end, self.segment.size_bytes());
        let indexes = std::mem::replace(&mut self.indexes, IndexCheck::new(&self.segment));
        match indexes.matches(&self.segment) {
            Ok(true) => Ok(*self.segment.aborted_txns()? == self.aborted),
            Err(e) if !is_unusable_index(&e) => Err(e),
            _ => Ok(false),
        }
    }

    /// Reads the batches again, and adds them to `files`. Their offsets are below `upper`.
    pub(super) fn copy_to(
        &self,
        files: &mut Files<'_>,
        upper: Offset,
        options: &PassOptions,
        reporter: &mut Reporter<'_>,
    ) -> Result<()> {
        // The range includes the later batches, because the check of a batch may look at the next one.
        let positions = 0..self.segment.size_bytes();
        let mut source = Source::new(&self.segment, positions, upper, options);
        let mut copied = 0;
        while copied < self.end
            && let Some(scanned) = source.next()?
        {
            let locate = |e| source.name.locate(e, &scanned);
            let batch = source.reader.bytes_of(&scanned).map_err(locate)?;
            let written = files.add(batch.bytes(), aborted_by(&self.aborted, &scanned.header))?;
            reporter.wait_for_throttle(written)?;
            copied = scanned.end();
        }
        // The swap deletes the old segment, so a copy that lacks batches would lose them.
        if copied != self.end {
            return Err(source.name.changed_at(copied));
        }
        Ok(())
    }
}
