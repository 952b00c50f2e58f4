//! Tracks transactions while the cleaner reads batches in offset order, like Kafka's `CleanedTransactionMetadata`.
//!
//! It decides which data batches were aborted, and which markers have no data left. The cleaner reads a log in two *phases*, first to
//! build the offset map and then to copy the records. Each phase uses one tracker for all segments, because the data can be in one
//! segment and its marker in another (KAFKA-5196, KAFKA-8351). A tracker does no I/O, and must be given each batch exactly once.
//!
//! Implements tests/spec/cleaner.md 9 and docs/reference/compatibility.md D89.

use std::cmp::Reverse;
use std::collections::{BinaryHeap, HashMap, HashSet};

use crate::error::Result;
use crate::format::batch::{Batch, BatchHeader};
use crate::format::control::{self, ABORT, COMMIT};
use crate::format::decoder::RecordDecoder;
use crate::format::txn_index::AbortedTxn;
use crate::types::{Offset, ProducerId};

/// The state of the transactions in the batches seen so far.
#[derive(Default)]
pub struct CleanedTransactions {
    /// The aborted transactions whose first offset has not been reached yet, lowest first. Each item is that offset and an index into
    /// `entries`. The index also distinguishes equal offsets.
    pending: BinaryHeap<Reverse<(Offset, usize)>>,
    /// The entries that `pending` refers to.
    entries: Vec<AbortedTxn>,
    /// The aborted transactions that have started, and whose marker has not been seen yet.
    aborted: HashMap<ProducerId, Ongoing>,
    /// The producers with data of a committed transaction whose marker has not been seen yet.
    committed: HashSet<ProducerId>,
    decoder: RecordDecoder,
}

/// An aborted transaction between its first offset and its marker.
#[derive(Clone, Copy, Debug)]
struct Ongoing {
    entry: AbortedTxn,
    /// Whether this phase has seen a data batch of the transaction, even an empty one.
    has_data: bool,
}

/// What a control batch means for the cleaner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Marker {
    /// Whether the marker is no longer needed, because this phase has seen no data of its transaction.
    pub can_discard: bool,
    /// The entry to add to the transaction index of the new segment that receives the marker.
    pub aborted: Option<AbortedTxn>,
}

impl CleanedTransactions {
    /// Creates an empty tracker. `held_bytes_max` is the memory limit for one batch. A control batch that decompresses to more than a few
    /// times that limit fails with TOO_LARGE.
    #[must_use]
    pub fn bounded(held_bytes_max: Option<usize>) -> Self {
        let mut transactions = Self::default();
        if let Some(bytes) = held_bytes_max {
            transactions.decoder.bound_memory(bytes);
        }
        transactions
    }

    /// Adds entries from the transaction indexes. The same entry may be added more than once.
    pub fn add(&mut self, entries: &[AbortedTxn]) {
        for entry in entries {
            self.pending
                .push(Reverse((entry.first_offset, self.entries.len())));
            self.entries.push(*entry);
        }
    }

    /// Processes a data batch, and returns whether its records were aborted.
    pub fn on_data(&mut self, header: &BatchHeader) -> bool {
        self.begin_up_to(header.last_offset);
        if !header.attributes.is_transactional() {
            return false;
        }
        if let Some(ongoing) = self.aborted.get_mut(&header.producer_id) {
            ongoing.has_data = true;
            return true;
        }
        // The cleaner stops before any open transaction, so one that was not aborted was committed.
        self.committed.insert(header.producer_id);
        false
    }

    /// Processes a control batch. An empty one can be discarded. One whose record is not a transaction marker is always kept.
    pub fn on_control(&mut self, batch: &Batch<'_>) -> Result<Marker> {
        let header = batch.header();
        self.begin_up_to(header.last_offset);
        self.decoder.begin(batch)?;
        let kept = Marker {
            can_discard: false,
            aborted: None,
        };
        let discarded = Marker {
            can_discard: true,
            aborted: None,
        };
        let Some(record) = self.decoder.next(batch)? else {
            return Ok(discarded);
        };
        let Ok(key) = control::parse_key(record.key) else {
            return Ok(kept);
        };
        Ok(match key.control_type {
            // While aborted data remains, readers need the marker and its index entry to skip that data.
            ABORT => match self.aborted.remove(&header.producer_id) {
                Some(ongoing) if ongoing.has_data => Marker {
                    can_discard: false,
                    aborted: Some(ongoing.entry),
                },
                _ => discarded,
            },
            // The producer is in `committed` only if data of this transaction was seen. Otherwise the marker has nothing left to commit.
            COMMIT => Marker {
                can_discard: !self.committed.remove(&header.producer_id),
                aborted: None,
            },
            _ => kept,
        })
    }

    /// Starts the aborted transactions whose first offset is at or below `offset`.
    fn begin_up_to(&mut self, offset: Offset) {
        while let Some(Reverse((first, index))) = self.pending.peek().copied()
            && first <= offset
        {
            self.pending.pop();
            debug_assert!(
                index < self.entries.len(),
                "an entry must be kept while it is pending"
            );
            if let Some(&entry) = self.entries.get(index) {
                // If the producer already has an ongoing aborted transaction, keep it. The same entry may have been added twice.
                self.aborted.entry(entry.producer_id).or_insert(Ongoing {
                    entry,
                    has_data: false,
                });
            }
        }
        if self.pending.is_empty() {
            self.entries.clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::builder::{BatchBuilder, BatchOptions};
    use crate::types::TimestampMs;

    const P: ProducerId = ProducerId(7);

    /// Returns the index entry of an aborted transaction that starts at `first` and has its marker at `last`.
    fn entry(first: i64, last: i64) -> AbortedTxn {
        AbortedTxn {
            producer_id: P,
            first_offset: Offset(first),
            last_offset: Offset(last),
            last_stable_offset: Offset(last + 1),
        }
    }

    fn options(at: i64) -> BatchOptions {
        BatchOptions {
            base_offset: Offset(at),
            producer_id: P,
            producer_epoch: 0,
            base_sequence: 0,
            transactional: true,
            ..BatchOptions::default()
        }
    }

    /// Returns the header of a transactional data batch at the offset `at`.
    fn data(at: i64) -> BatchHeader {
        let mut builder = BatchBuilder::new();
        builder
            .push(TimestampMs(1), Some(b"a"), Some(b"1"), [].into_iter())
            .unwrap();
        *Batch::new(builder.finish(&options(at)).unwrap())
            .unwrap()
            .header()
    }

    /// Builds a marker at the offset `at`: COMMIT if `commit` is true, otherwise ABORT.
    fn marker(at: i64, commit: bool) -> Vec<u8> {
        let mut builder = BatchBuilder::new();
        control::write_end_marker(&mut builder, commit, 0, TimestampMs(1), &options(at))
            .unwrap()
            .to_vec()
    }

    /// Processes a control batch. Returns whether it can be discarded, and its transaction index entry.
    fn feed(txns: &mut CleanedTransactions, bytes: &[u8]) -> (bool, Option<AbortedTxn>) {
        let marker = txns.on_control(&Batch::new(bytes).unwrap()).unwrap();
        (marker.can_discard, marker.aborted)
    }

    #[test]
    fn cleaner_md_9_5_an_abort_marker_is_discardable_only_if_no_data_was_seen() {
        let mut txns = CleanedTransactions::default();
        // The cleaner adds the same entry again for each segment.
        txns.add(&[entry(0, 4), entry(0, 4)]);
        assert!(txns.on_data(&data(0)));
        assert_eq!(
            feed(&mut txns, &marker(4, false)),
            (false, Some(entry(0, 4)))
        );
        assert!(
            !txns.on_data(&data(5)),
            "the producer's next transaction is not aborted"
        );

        let mut again = CleanedTransactions::default();
        again.add(&[entry(0, 4)]);
        assert_eq!(feed(&mut again, &marker(4, false)), (true, None));
        let mut without_entry = CleanedTransactions::default();
        assert_eq!(feed(&mut without_entry, &marker(4, false)), (true, None));
    }

    #[test]
    fn cleaner_md_9_5_a_commit_marker_is_discardable_only_if_no_data_was_seen() {
        let mut txns = CleanedTransactions::default();
        assert!(!txns.on_data(&data(0)));
        assert_eq!(feed(&mut txns, &marker(2, true)), (false, None));
        assert_eq!(feed(&mut txns, &marker(3, true)), (true, None));
    }

    #[test]
    fn an_empty_control_batch_is_discardable_and_one_that_is_not_a_marker_is_kept() {
        let mut txns = CleanedTransactions::default();
        let control = BatchOptions {
            control: true,
            ..options(1)
        };
        let mut builder = BatchBuilder::new();
        let empty = builder.finish(&control).unwrap().to_vec();
        assert_eq!(feed(&mut txns, &empty), (true, None));
        // A key is a version and a type of 2 bytes each. These keys have a type other than ABORT (0) and COMMIT (1), are too short, or
        // have a negative version.
        for key in [&[0, 0, 0, 2][..], &[0, 0, 0, 99], &[0], &[0xff, 0xff, 0, 0]] {
            builder.clear();
            builder
                .push(TimestampMs(1), Some(key), Some(b""), [].into_iter())
                .unwrap();
            let batch = builder.finish(&control).unwrap().to_vec();
            assert_eq!(feed(&mut txns, &batch), (false, None), "{key:?}");
        }
    }
}
