//! What the batches of a segment that is recovered mean to its log: leader epochs, producers, aborted transactions.
//! Implements log.md 2.15.

use super::super::producer_log::ProducerLog;
use super::super::report::LoadNotes;
use super::progress::RecoveryProgress;
use crate::error::Result;
use crate::format::batch::{Batch, BatchHeader};
use crate::format::txn_index::AbortedTxn;
use crate::segment::RecoverySink;
use crate::state::epochs::EpochCache;
use crate::types::Offset;

/// What recovery tells the log.
pub(super) struct Sink<'a> {
    pub(super) producers: &'a mut ProducerLog,
    pub(super) epochs: &'a mut EpochCache,
    pub(super) notes: &'a mut LoadNotes,
    pub(super) progress: Option<&'a dyn RecoveryProgress>,
}

impl RecoverySink for Sink<'_> {
    fn batch(
        &mut self,
        header: &BatchHeader,
        control: Option<&Batch<'_>>,
    ) -> Result<Option<AbortedTxn>> {
        if let Some(progress) = self.progress {
            progress.has_read(u64::from(header.size_bytes));
        }
        let aborted = self
            .producers
            .apply(self.epochs, header, control, self.notes);
        if control.is_some() {
            // This state is made for a snapshot, which has no transactions that ended: a segment may hold millions.
            let transactions = &mut self.producers.producers_mut().transactions;
            transactions.on_high_watermark(Offset::MAX);
        }
        Ok(aborted)
    }
}
