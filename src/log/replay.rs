//! Replays stored batches into producer state and aborted transactions. It is used by recovery, by a read-only log that catches up with
//! its files, and by the verification and repair of a log.
//!
//! A replay never rejects a batch, because the batch is already in the log. An irregular batch is reported as a finding.

use std::collections::HashMap;

use super::report::{FindingKind, LoadNotes};
use crate::format::batch::{Batch, BatchHeader};
use crate::format::control::{self, ControlBatch};
use crate::format::decoder::RecordDecoder;
use crate::format::txn_index::AbortedTxn;
use crate::state::producer::{Oddity, StagedProducer};
use crate::state::producers::Producers;
use crate::state::transactions::CompletedTxn;
use crate::types::{Offset, ProducerId, TimestampMs};

/// Replays one batch into `producers`. For a transaction marker, `marker` is the whole batch. If the batch aborts a transaction,
/// returns the entry for the transaction index.
pub(super) fn apply(
    producers: &mut Producers,
    header: &BatchHeader,
    marker: Option<&Batch<'_>>,
    notes: &mut LoadNotes,
) -> Option<AbortedTxn> {
    if !header.has_producer_id() {
        return None;
    }
    let mut replay = Replay::default();
    let completed = replay.batch(producers, header, marker, notes);
    replay.merge_into(producers);
    let txn = completed.filter(|txn| txn.is_aborted)?;
    Some(AbortedTxn {
        producer_id: txn.producer_id,
        first_offset: txn.first_offset,
        last_offset: txn.last_offset,
        last_stable_offset: producers.transactions.last_stable_offset_at(&txn),
    })
}

/// A transaction that has no commit or abort marker yet.
#[derive(Clone, Copy, Debug)]
pub(super) struct OpenTxn {
    pub(super) producer_id: ProducerId,
    pub(super) first_offset: Offset,
    pub(super) epoch: i16,
    pub(super) coordinator_epoch: i32,
    pub(super) timestamp: TimestampMs,
}

pub(super) fn open_txns(producers: &Producers) -> impl Iterator<Item = OpenTxn> {
    producers.iter().filter_map(|(producer_id, producer)| {
        Some(OpenTxn {
            producer_id,
            first_offset: producer.txn_first_offset?,
            epoch: producer.epoch,
            coordinator_epoch: producer.coordinator_epoch,
            timestamp: producer.last_timestamp,
        })
    })
}

/// A replay that tracks only transactions. Its memory is proportional to the number of open ones.
///
/// To achieve that, it regularly *prunes* its state: it drops every producer that has no open transaction.
#[derive(Default)]
pub(crate) struct TxnReplay {
    producers: Producers,
    /// The number of producers that the last pruning has kept.
    kept_producers: usize,
}

impl TxnReplay {
    /// Like [`apply`], but skips batches that are not part of a transaction, and discards the findings.
    pub(crate) fn batch(
        &mut self,
        header: &BatchHeader,
        marker: Option<&Batch<'_>>,
    ) -> Option<AbortedTxn> {
        if !header.attributes.is_transactional() && marker.is_none() {
            return None;
        }
        let aborted = apply(
            &mut self.producers,
            header,
            marker,
            &mut LoadNotes::default(),
        );
        // Producer state remembers a completed transaction until the high watermark passes its marker. Only open transactions matter here,
        // so report the highest possible watermark, which drops all completed ones.
        self.producers.transactions.on_high_watermark(Offset::MAX);
        // Pruning visits every producer, so it waits until their number has doubled since the last time. The extra 1024 avoids frequent
        // pruning while there are only a few.
        if self.producers() > 2 * self.kept_producers + 1024 {
            // Pretend that it is the far future, with an expiration time of 0 ms. Every producer then expires, unless it has an open
            // transaction.
            self.producers.expire(TimestampMs(i64::MAX / 2), 0);
            self.kept_producers = self.producers();
        }
        aborted
    }

    /// Returns the number of producers in memory.
    pub(crate) fn producers(&self) -> usize {
        self.producers.len()
    }

    /// Returns the first offset of the oldest open transaction.
    pub(crate) fn first_open(&self) -> Option<Offset> {
        self.producers.transactions.first_unstable_offset()
    }

    /// Returns the open transactions.
    pub(super) fn open(&self) -> Vec<OpenTxn> {
        open_txns(&self.producers).collect()
    }
}

/// The changes that a sequence of batches makes to producer state. They are staged here until [`Self::merge_into`] applies them.
#[derive(Default)]
pub(super) struct Replay {
    staged: HashMap<ProducerId, StagedProducer>,
    completed: Vec<CompletedTxn>,
    decoder: Option<RecordDecoder>,
}

impl Replay {
    /// Returns the staged state of a producer, which starts as a copy of its state in `producers`.
    fn staged_producer(
        &mut self,
        producers: &Producers,
        producer_id: ProducerId,
    ) -> &mut StagedProducer {
        self.staged
            .entry(producer_id)
            .or_insert_with(|| producers.stage(producer_id))
    }

    /// Whether replaying this batch would open a transaction.
    pub(super) fn opens_txn(&self, producers: &Producers, header: &BatchHeader) -> bool {
        let is_open = |id| match self.staged.get(&id) {
            Some(staged) => staged.has_open_txn(),
            None => producers.stage(id).has_open_txn(),
        };
        header.attributes.is_transactional()
            && !header.attributes.is_control()
            && !is_open(header.producer_id)
    }

    /// Stages one batch. For a transaction marker, `control` is the whole batch. Returns the transaction that it completes, if any.
    pub(super) fn batch(
        &mut self,
        producers: &Producers,
        header: &BatchHeader,
        control: Option<&Batch<'_>>,
        notes: &mut LoadNotes,
    ) -> Option<CompletedTxn> {
        // A control batch without a producer id, or far too large for a marker, is reported without being read.
        if header.attributes.is_control() && !control::is_marker(header) {
            notes.note(
                FindingKind::Ignored,
                format!(
                    "the control batch at offset {} ends no transaction: it has {} bytes",
                    header.base_offset, header.size_bytes
                ),
            );
            return None;
        }
        // Only a data batch comes without `control`. Its header is enough to replay it.
        let Some(batch) = control else {
            let producer = self.staged_producer(producers, header.producer_id);
            if let Some(Oddity::NotTransactional) = producer.replay_data(header) {
                notes.note(
                    FindingKind::Ignored,
                    format!(
                        "the batch at offset {} of producer {} is not transactional although a transaction is open",
                        header.base_offset, header.producer_id
                    ),
                );
            }
            return None;
        };
        let decoder = self.decoder.get_or_insert_with(control::marker_decoder);
        match control::read_control_batch(batch, decoder) {
            // An empty control batch ends no transaction, but its producer is known from now on.
            Ok(ControlBatch::Empty) => {
                self.staged_producer(producers, header.producer_id);
                None
            }
            Ok(ControlBatch::EndTxn(marker, timestamp)) => {
                let completed = self
                    .staged_producer(producers, header.producer_id)
                    .replay_marker(header, marker, timestamp);
                self.completed.extend(completed);
                completed
            }
            Err(e) => {
                // The checksum is valid, but the content is not a marker. The batch is kept and has no effect
                // (tests/spec/records.md 3.6, docs/reference/compatibility.md D51).
                notes.note(
                    FindingKind::Ignored,
                    format!(
                        "the control batch at offset {} ends no transaction: {e}",
                        header.base_offset
                    ),
                );
                None
            }
        }
    }

    pub(super) fn merge_into(self, producers: &mut Producers) {
        for change in self.staged.into_values() {
            producers.merge(change);
        }
        for completed in &self.completed {
            producers.transactions.complete(completed);
        }
    }
}
