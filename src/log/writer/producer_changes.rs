//! The effect of an append on producers and transactions.
//!
//! [`check`] validates the batches before the write, and collects the changes without applying them. [`Changes::merge_into`] applies
//! them after the write, so a failed append leaves the producer state unchanged.
//!
//! Implements tests/spec/log.md 3.4 (10), (14), (15) and tests/spec/state.md 4, 5.4.

use super::append::Stamped;
use crate::error::{Error, Result};
use crate::format::batch::{Batch, BatchHeader};
use crate::format::control::{self, ControlBatch};
use crate::format::decoder::RecordDecoder;
use crate::format::txn_index::AbortedTxn;
use crate::log::validation::Origin;
use crate::state::append_rules::{self, Rules, TxnVersion};
use crate::state::producer::{BatchDescriptor, StagedProducer};
use crate::state::producers::Producers;
use crate::state::transactions::CompletedTxn;
use crate::types::TimestampMs;

/// The result of the producer checks.
#[derive(Debug)]
pub(super) enum Outcome {
    /// The append repeats this batch, which is already in the log (tests/spec/state.md 4.3).
    Duplicate(BatchDescriptor),
    /// The changes to merge after the write.
    Changes(Changes),
}

/// Validated changes to the producer state, to be applied once the batches are written.
#[derive(Debug, Default)]
pub(super) struct Changes {
    /// The new state of each producer in the append.
    staged: Vec<StagedProducer>,
    /// The transactions that the append commits or aborts.
    completed: Vec<CompletedTxn>,
}

/// Checks batches against the state of their producers. `version` is the transaction version of the markers among them.
pub(super) fn check(
    producers: &Producers,
    stamped: &Stamped<'_>,
    origin: Origin,
    version: Option<TxnVersion>,
) -> Result<Outcome> {
    // A follower accepts old producer epochs, because its leader has checked them. Only a client's sequence numbers must be consecutive.
    let rules = Rules {
        fences: origin != Origin::Replication,
        follows_sequence: origin == Origin::Client,
    };
    let mut changes = Changes::default();
    for (bytes, header) in stamped.batches() {
        if !header.is_v2() || !header.has_producer_id() {
            continue;
        }
        if origin == Origin::Client
            && let Some(known) = producers.get(header.producer_id)
            && let Some(repeated) = known.repeated(header)
        {
            return Ok(Outcome::Duplicate(*repeated));
        }
        if header.attributes.is_control() && !control::is_marker(header) {
            // This control batch is too large to be a transaction marker. Recovery ignores such a batch, so a follower's append does
            // too. A leader's append is rejected.
            if origin == Origin::Replication {
                continue;
            }
            return Err(Error::invalid_record(format!(
                "a control batch of a producer has {} bytes; the maximum is {}",
                header.size_bytes,
                control::MARKER_BYTES_MAX
            ))
            .at_offset(header.base_offset));
        }
        // In a leader append, a stale producer epoch is reported before any other error of a transactional batch (tests/spec/state.md 4.6).
        let assigns_offsets = matches!(origin, Origin::Client | Origin::Coordinator);
        if assigns_offsets && header.attributes.is_transactional() {
            append_rules::check_txn_epoch(producers, header)?;
        }
        let staged = changes.stage(producers, header);
        if !header.attributes.is_control() {
            append_rules::append_data(staged, header, rules)?;
            continue;
        }
        let batch = Batch::new(bytes)?;
        let read = control::read_control_batch(&batch, &mut RecordDecoder::new())
            .map_err(|e| e.at_offset(header.base_offset))?;
        if let ControlBatch::EndTxn(marker, timestamp) = read {
            let version = match version {
                Some(version) => version,
                // Only a follower may omit the version. For any other origin this arm fails with INVALID_ARGUMENT, because -1 is not a
                // valid version.
                None if rules.fences => TxnVersion::from_number(-1)?,
                None => TxnVersion::Classic,
            };
            let completed =
                append_rules::append_marker(staged, header, marker, timestamp, rules, version)?;
            changes.completed.extend(completed);
        }
    }
    Ok(Outcome::Changes(changes))
}

impl Changes {
    /// Returns the staged state of the batch's producer. At the producer's first batch in the append, it is created from the
    /// producer's current state.
    fn stage(&mut self, producers: &Producers, header: &BatchHeader) -> &mut StagedProducer {
        let id = header.producer_id;
        let at = self.staged.iter().position(|s| s.producer_id() == id);
        let at = at.unwrap_or_else(|| {
            self.staged.push(producers.stage(id));
            self.staged.len() - 1
        });
        &mut self.staged[at]
    }

    /// Returns the entries that the append adds to the transaction index: one for each transaction that it aborts, with the last
    /// stable offset at the time of that abort (tests/spec/state.md 5.4).
    pub(super) fn aborted(&self, producers: &Producers) -> Vec<AbortedTxn> {
        if self.completed.iter().all(|txn| !txn.is_aborted) {
            return Vec::new();
        }
        // The append is simulated on a copy, because the real state may change only after the write.
        let mut transactions = producers.transactions.clone();
        // First open the transactions that the append begins, then end the completed ones in order.
        for staged in &self.staged {
            staged.begin_in(&mut transactions);
        }
        let mut entries = Vec::new();
        for txn in &self.completed {
            let last_stable_offset = transactions.last_stable_offset_at(txn);
            transactions.complete(txn);
            if txn.is_aborted {
                entries.push(AbortedTxn {
                    producer_id: txn.producer_id,
                    first_offset: txn.first_offset,
                    last_offset: txn.last_offset,
                    last_stable_offset,
                });
            }
        }
        entries
    }

    /// Applies the changes. Call this only after the batches are written. If there is an `append_time`, the expiry of the producers counts
    /// from it.
    pub(super) fn merge_into(self, producers: &mut Producers, append_time: Option<TimestampMs>) {
        for staged in self.staged {
            let producer_id = staged.producer_id();
            producers.merge(staged);
            if let Some(now) = append_time {
                producers.note_append(producer_id, now);
            }
        }
        for txn in &self.completed {
            producers.transactions.complete(txn);
        }
    }
}
