//! Applies the batches of a segment under recovery to the log's leader epochs and producer state, and finds the aborted
//! transactions for the segment's transaction index. Implements tests/spec/log.md 2.15.

use super::super::producer_log::ProducerLog;
use super::super::report::LoadNotes;
use super::progress::RecoveryProgress;
use crate::error::Result;
use crate::format::batch::{Batch, BatchHeader};
use crate::format::txn_index::AbortedTxn;
use crate::segment::RecoverySink;
use crate::state::epochs::EpochCache;
use crate::types::Offset;

/// The state of the log that recovery updates with each valid batch.
pub(super) struct ReplaySink<'a> {
    pub(super) producers: &'a mut ProducerLog,
    pub(super) epochs: &'a mut EpochCache,
    pub(super) notes: &'a mut LoadNotes,
    /// Receives the size of each batch. `None` if there is no listener, or if another thread has scanned the segment in advance
    /// (`ahead.rs`) and has already reported the sizes.
    pub(super) progress: Option<&'a dyn RecoveryProgress>,
}

impl RecoverySink for ReplaySink<'_> {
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
            // Forget completed transactions at once, because a segment may hold millions. A high watermark of `MAX` does that. This state
            // is only used to write a producer snapshot, which does not store them.
            let transactions = &mut self.producers.producers_mut().transactions;
            transactions.on_high_watermark(Offset::MAX);
        }
        Ok(aborted)
    }
}
