//! Stores the indexes and the producers of an active segment, so that recovery and readers in other processes need not scan it.

use std::path::PathBuf;
use std::sync::Arc;

use super::WriterGuard;
use crate::error::Result;
use crate::log::producer_log::Durability;
use crate::segment::Segment;
use crate::types::Offset;

/// The durable bytes that are worth a summary.
pub(crate) const SUMMARY_BYTES_MIN: u64 = 4 << 20;

/// Files that describe the records below `end`. They are used once the checkpointed recovery point has reached that.
pub(crate) struct Summary {
    pub(crate) end: Offset,
    pub(crate) segment: Arc<Segment>,
    pub(crate) snapshot: Option<PathBuf>,
}

impl WriterGuard<'_> {
    /// Writes the files that a clean shutdown would, if enough became durable since they were last written. The caller syncs them.
    pub(crate) fn summarize(&mut self) -> Result<Option<Summary>> {
        let segment = Arc::clone(self.active());
        let segments = self.published.segments();
        let is_summary = |at: &Offset| {
            segments
                .floor(*at)
                .is_none_or(|floor| floor.base_offset() != *at)
        };
        let snapshots = self.state.producers.snapshots_upto(Offset::MAX);
        let mut earlier: Vec<_> = snapshots.filter(is_summary).collect();
        // The last one of this segment stays, because the checkpoint does not cover the new one yet.
        let last = earlier.pop_if(|at| *at > segment.base_offset());
        let position = |offset| {
            segment.with_indexes(|indexes| {
                let entry = indexes.floor_offset(offset)?;
                Ok(entry.map_or(0, |entry| u64::from(entry.position)))
            })
        };
        let summarized = last.map_or(Ok(0), position)?;
        if position(self.published.durable_offset())? < summarized + SUMMARY_BYTES_MIN {
            return Ok(None);
        }
        self.check_writable()?;
        let state = &mut *self.state;
        // The snapshot of a roll is still to be synced, and must not be displaced.
        if state.sync.needs_flush_before_append(true) {
            return Ok(None);
        }
        state.at_load = None;
        state.active.finish_indexes()?;
        state.sync.set_stray_snapshot(true);
        state.producers.set_map_end(state.end);
        state.producers.take_snapshot(Durability::Later)?;
        state.producers.take_unsynced();
        for offset in earlier {
            state.producers.remove(offset)?;
        }
        Ok(Some(Summary {
            end: state.end,
            snapshot: state.producers.current_snapshot(),
            segment,
        }))
    }
}
