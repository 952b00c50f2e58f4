//! Stores the indexes and the producers of an active segment, so that readers in other processes need not scan it.

use super::WriterGuard;
use crate::error::Result;
use crate::log::producer_log::Durability;
use crate::types::Offset;

/// The synced bytes that are worth a summary.
pub(crate) const SUMMARY_BYTES_MIN: u64 = 4 << 20;

impl WriterGuard<'_> {
    /// Writes the files that a clean shutdown would, if enough was synced since they were last written. Returns the offset that
    /// they cover. Readers use them once the checkpointed recovery point has reached it.
    pub(crate) fn summarize(&mut self) -> Result<Option<Offset>> {
        let (segment, producers) = (self.active(), &self.state.producers);

        let earlier = producers
            .snapshot_until(Offset::MAX)
            .filter(|at| *at > segment.base_offset());
        let position = |offset| {
            segment.with_indexes(|indexes| {
                Ok(indexes
                    .floor_offset(offset)?
                    .map_or(0, |entry| u64::from(entry.position)))
            })
        };
        if position(self.published.recovery_point())?
            < earlier.map_or(Ok(0), position)? + SUMMARY_BYTES_MIN
        {
            return Ok(None);
        }
        self.check_writable()?;
        let state = &mut *self.state;
        state.active.finish_indexes()?;
        state.producers.set_map_end(state.end);
        state.producers.take_snapshot(Durability::Synced)?;
        earlier.map_or(Ok(()), |offset| state.producers.remove(offset))?;
        Ok(Some(state.end))
    }
}
