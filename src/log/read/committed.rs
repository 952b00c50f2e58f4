//! Finds the aborted transactions that a committed read (Kafka's `read_committed`) must skip, and recognizes their batches.
//!
//! Implements tests/spec/log.md 5.4, and tests/spec/state.md 5.6 and 5.7.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use super::{LogEnd, Reader, SegmentList};
use crate::error::{ErrorKind, Result};
use crate::format::batch::Batch;
use crate::format::control::{self, ControlBatch};
use crate::format::decoder::RecordDecoder;
use crate::format::txn_index::{self, AbortedTxn};
use crate::segment::Segment;
use crate::types::{Offset, ProducerId};

/// Returns an upper bound for the offsets of the batches before `position` in `segment`. It comes from the offset index if
/// possible, otherwise it is the base offset of the next segment, or else the log end offset.
pub(super) fn upper_bound(
    segments: &SegmentList,
    segment: &Arc<Segment>,
    position: u64,
    end: LogEnd,
) -> Result<Offset> {
    if let Some(entry) = segment.with_indexes(|indexes| indexes.bound_above(position))? {
        return Ok(entry.offset);
    }
    let next = segments.from_floor(segment.base_offset()).get(1);
    Ok(next.map_or(end.offset, |next| next.base_offset()))
}

/// Recognizes the batches of aborted transactions, as Kafka's consumer does. The batches must be passed in offset order.
#[derive(Default)]
pub(crate) struct Aborted {
    /// The aborted transactions that have not started yet, sorted so that the next one is last.
    upcoming: Vec<AbortedTxn>,
    /// The producers that are inside an aborted transaction.
    open: BTreeSet<ProducerId>,
    decoder: Option<RecordDecoder>,
}

impl Aborted {
    pub(crate) fn new(mut txns: Vec<AbortedTxn>) -> Self {
        txns.sort_by_key(|txn| std::cmp::Reverse(txn.first_offset));
        Self {
            upcoming: txns,
            ..Self::default()
        }
    }

    /// Advances to `batch`, the next one of the read, and returns whether its records were aborted. A marker is never aborted.
    pub(crate) fn is_aborted(&mut self, batch: &Batch<'_>) -> bool {
        if self.upcoming.is_empty() && self.open.is_empty() {
            return false;
        }
        let header = batch.header();
        while let Some(txn) = self
            .upcoming
            .pop_if(|txn| txn.first_offset <= header.last_offset)
        {
            self.open.insert(txn.producer_id);
        }
        if !header.is_v2() || !self.open.contains(&header.producer_id) {
            return false;
        }
        if header.attributes.is_control() {
            // The producer's ABORT marker ends the transaction. Any other control batch, even a malformed one, changes nothing.
            let decoder = self.decoder.get_or_insert_with(control::marker_decoder);
            if let Ok(ControlBatch::EndTxn(marker, _)) = control::read_control_batch(batch, decoder)
                && !marker.commit
            {
                self.open.remove(&header.producer_id);
            }
            return false;
        }
        header.attributes.is_transactional()
    }
}

/// Returns the entries of the transaction indexes that overlap `offsets`, in index order, except those that the log has `disproved`.
pub(super) fn overlapping(
    segments: &SegmentList,
    offsets: Range<Offset>,
    disproved: &[AbortedTxn],
) -> Result<Vec<AbortedTxn>> {
    let mut found = entries_searched(segments, offsets.clone(), disproved)?;
    found.retain(|txn| txn.first_offset < offsets.end);
    Ok(found)
}

/// Returns the entries that the search of [`overlapping`] relies on. They include those that start after `offsets`, up to the one that
/// ends the search.
pub(super) fn entries_searched(
    segments: &SegmentList,
    offsets: Range<Offset>,
    disproved: &[AbortedTxn],
) -> Result<Vec<AbortedTxn>> {
    let (from, upto) = (offsets.start, offsets.end);
    let mut found = Vec::new();
    for segment in segments.from_floor(from) {
        for txn in txn_index::ending_from(&segment.aborted_txns()?, from) {
            if disproved.contains(txn) {
                continue;
            }
            found.push(*txn);
            // Every transaction that started below `upto` had ended by this entry, so no later entry can overlap.
            if txn.completes(upto) {
                return Ok(found);
            }
        }
    }
    Ok(found)
}

impl Reader {
    /// Returns the aborted transactions that overlap `from..upto`, with the corrections that `txn_audit.rs` finds in the log.
    pub(crate) fn aborted_txns(&self, from: Offset, upto: Offset) -> Result<Vec<AbortedTxn>> {
        self.local.check_open()?;
        let segments = self.published.segments();
        if segments.floor(from).is_none() && from < upto {
            let text = format!(
                "the log {} no longer has the segment that held offset {from}",
                self.local.partition()
            );
            let error = self.local.error(ErrorKind::OffsetOutOfRange, text);
            return Err(error.at_offset(from));
        }
        let corrections = self.index_corrections(&segments, from..upto)?;
        let mut txns = overlapping(&segments, from..upto, &corrections.disproved)?;
        txns.extend(corrections.missing);
        Ok(txns)
    }
}
