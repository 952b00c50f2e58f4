//! Finds the first unstable offset of a log in which a transaction has lost its first records. That happens if the log start offset
//! has passed them, or if they were aborted and compacted away before a truncation removed the abort marker.
//!
//! Such a transaction holds back read-committed readers from its first remaining batch on, not from its original first offset. The reason
//! is that a log which is loaded without a producer snapshot shows only the remaining batches. With this rule, every process that opens
//! the log or a copy of it computes the same offset, whether it has a snapshot or not.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use crate::error::Result;
use crate::log::published::Published;
use crate::log::segments::SegmentList;
use crate::segment::{BatchScan, Consumer, Step};
use crate::state::producers::Producers;
use crate::state::transactions::UnstableTxn;
use crate::types::{Offset, ProducerId};

/// The progress of the search for a transaction's first remaining batch.
#[derive(Clone, Copy, Debug)]
struct Search {
    /// The transaction has no record between the log start offset and this offset.
    offset: Offset,
    /// Whether the search is complete: `offset` is that of the first remaining batch, or of a corrupt range that may hide it.
    is_found: bool,
}

/// The searches for all transactions whose first batch may be missing. Each search resumes where it stopped, so it reads a batch
/// header at most once.
#[derive(Debug)]
pub(super) struct PartlyDeletedTxns {
    /// The log end offset when the producer state was rebuilt. Below it, a snapshot may refer to batches that no longer exist.
    rebuilt_at: Offset,
    /// The log start offset at the last search.
    start: Offset,
    /// The search of each transaction, by the transaction's first offset.
    searches: BTreeMap<Offset, Search>,
}

impl PartlyDeletedTxns {
    pub(super) fn new(rebuilt_at: Offset) -> Self {
        Self {
            rebuilt_at,
            start: Offset::ZERO,
            searches: BTreeMap::new(),
        }
    }

    /// Returns the offset below which a transaction's first batch may be missing, if the log start offset is `start`.
    pub(super) fn intact_from(&self, start: Offset) -> Offset {
        self.rebuilt_at.max(start)
    }

    /// Searches for the first remaining batch of each transaction whose first batch may be missing. `offsets` runs from the log start
    /// offset to the log end offset. After an error the other searches still run, and the first error is returned.
    #[cold]
    pub(super) fn search(
        &mut self,
        producers: &Producers,
        published: &Published,
        offsets: Range<Offset>,
    ) -> Result<()> {
        let start = offsets.start;
        let mut earlier = std::mem::take(&mut self.searches);
        if start < self.start {
            // A truncation has lowered the log start offset. The earlier searches did not cover the offsets that are part of the log
            // again.
            earlier.clear();
        }
        self.start = start;
        let mut result = Ok(());
        let intact_from = self.intact_from(start);
        for txn in producers.transactions.unstable_below(intact_from) {
            let known = earlier.remove(&txn.first_offset);
            // An earlier search is resumed, unless the log start offset has passed its result. Then it starts again.
            let mut search = known.filter(|s| s.offset >= start).unwrap_or(Search {
                offset: start.max(txn.first_offset),
                is_found: false,
            });
            if !search.is_found {
                let segments = published.segments();
                result = result.and(search.advance(&txn, producers, &segments, offsets.end));
            }
            self.searches.insert(txn.first_offset, search);
        }
        result
    }

    /// Returns the first unstable offset as of the last search. If that search failed, the offset is too low, which is safe.
    pub(super) fn first_unstable(&self, producers: &Producers) -> Option<Offset> {
        let remaining = self.searches.values().map(|search| search.offset);
        let intact_from = self.intact_from(self.start);
        let first_intact = producers.transactions.first_unstable_from(intact_from);
        remaining.chain(first_intact).min()
    }

    /// Returns the lowest first remaining offset of any open transaction, as of the last search, and that transaction's producer. `start`
    /// is the log start offset.
    pub(super) fn first_open(
        &self,
        producers: &Producers,
        start: Offset,
    ) -> Option<(Offset, ProducerId)> {
        let intact_from = self.intact_from(start);
        let mut first = producers.transactions.first_open_from(intact_from);
        for txn in producers.transactions.unstable_below(intact_from) {
            let search = self.searches.get(&txn.first_offset);
            let offset = search.map_or(txn.first_offset, |search| search.offset);
            if txn.marker.is_none() && first.is_none_or(|(first, _)| offset < first) {
                first = Some((offset, txn.producer_id));
            }
        }
        first
    }
}

impl Search {
    /// Continues the search up to the transaction's marker, or up to the log end offset `end` if the transaction is open.
    fn advance(
        &mut self,
        txn: &UnstableTxn,
        producers: &Producers,
        segments: &SegmentList,
        end: Offset,
    ) -> Result<()> {
        let producer = producers.get(txn.producer_id);
        let last_batch = producer.and_then(|producer| producer.batches.back().copied());
        // If the producer's last data batch is before the search position, only the marker can remain and nothing needs to be read.
        let found = if last_batch.is_some_and(|last| last.last_offset < self.offset) {
            txn.marker
        } else {
            let offsets = self.offset..txn.marker.unwrap_or(end);
            first_batch_of(txn.producer_id, segments, offsets)?.or(txn.marker)
        };
        // An open transaction may have no batch left. The next search then resumes at the present log end offset.
        self.offset = self.offset.max(found.unwrap_or(end));
        self.is_found = found.is_some();
        Ok(())
    }
}

/// Returns the base offset of the producer's first transactional batch in `offsets`, or the start of a corrupt range that may hide it.
fn first_batch_of(
    producer_id: ProducerId,
    segments: &SegmentList,
    offsets: Range<Offset>,
) -> Result<Option<Offset>> {
    if offsets.is_empty() {
        return Ok(None);
    }
    for segment in segments.range(offsets.start, offsets.end) {
        let from = offsets.start.max(segment.base_offset());
        let scan = BatchScan::headers(Arc::clone(segment.file()), 0..segment.size_bytes());
        // The reader starts at an offset index entry at or before `from`, and `step_to` skips the batches before `from`.
        let mut reader = segment.reader_near(scan, from, Offset::MAX, Consumer::Lookup)?;
        loop {
            let header = match reader.step_to(from)? {
                Step::Batch(scanned) => scanned.header,
                Step::Corrupt(lost) => return Ok(Some(lost.offsets.start.min(offsets.end))),
                Step::End => break,
            };
            if header.base_offset >= offsets.end {
                return Ok(None);
            }
            if header.producer_id == producer_id && header.attributes.is_transactional() {
                return Ok(Some(header.base_offset));
            }
        }
    }
    Ok(None)
}
