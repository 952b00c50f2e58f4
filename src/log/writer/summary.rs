//! Writes a *summary* of the active segment: its index files and a producer snapshot. Recovery, and readers in other processes, then
//! need not scan the part of the segment that the summary covers.
//!
//! A summary covers the records below the log end offset at the time of writing. It is used only once the recovery point in the
//! checkpoint file has reached that offset, so a new summary is not usable at once. Until it is, recovery needs the previous one.
//!
//! Writing a summary therefore keeps the producer snapshot of the segment's previous summary, and removes those of all older summaries.
//! The index files are shared by all summaries of a segment.

use std::path::PathBuf;
use std::sync::Arc;

use super::WriterGuard;
use crate::error::Result;
use crate::log::producer_log::Durability;
use crate::segment::Segment;
use crate::types::Offset;

/// A new summary is written once this many bytes have become durable since the last one.
pub(crate) const SUMMARY_BYTES_MIN: u64 = 4 << 20;

/// The files that describe the records below `end`. They are used only once the checkpointed recovery point has reached `end`.
pub(crate) struct Summary {
    pub(crate) end: Offset,
    /// The segment whose index files the caller must sync.
    pub(crate) segment: Arc<Segment>,
    /// The producer snapshot at `end`, which the caller must sync too.
    pub(crate) snapshot: Option<PathBuf>,
}

impl WriterGuard<'_> {
    /// Writes the indexes and the producer snapshot as a clean shutdown would, and returns them for the caller to sync. Returns `None`
    /// if too little has become durable since the last summary, or if the log must be flushed first.
    pub(crate) fn summarize(&mut self) -> Result<Option<Summary>> {
        let segment = Arc::clone(self.active());
        let segments = self.published.segments();
        // A roll takes its snapshot at a segment's base offset. Any other snapshot is treated as an earlier summary.
        let is_summary = |at: &Offset| {
            segments
                .floor(*at)
                .is_none_or(|floor| floor.base_offset() != *at)
        };
        let snapshots = self.state.producers.snapshots_upto(Offset::MAX);
        let mut obsolete: Vec<_> = snapshots.filter(is_summary).collect();
        // The latest summary of this segment is kept.
        let previous = obsolete.pop_if(|at| *at > segment.base_offset());
        // The approximate file position of an offset: that of the nearest offset index entry at or below it.
        let position_near = |offset| {
            segment.with_indexes(|indexes| {
                let entry = indexes.floor_offset(offset)?;
                Ok(entry.map_or(0, |entry| u64::from(entry.position)))
            })
        };
        let summarized_bytes = previous.map_or(Ok(0), position_near)?;
        if position_near(self.published.durable_offset())? < summarized_bytes + SUMMARY_BYTES_MIN {
            return Ok(None);
        }
        self.check_writable()?;
        let state = &mut *self.state;
        // The producer state remembers one unsynced snapshot file, which the next flush syncs. If a flush is due, that file may be the
        // snapshot of a roll. Taking a snapshot now would overwrite the reference to it, so it would never be synced.
        if state.sync.needs_flush_before_synced_append() {
            return Ok(None);
        }
        // The files now change by more than appends. Clearing `at_load` makes a clean shutdown sync them all (`close.rs`).
        state.at_load = None;
        state.active.finish_indexes()?;
        state.sync.set_stray_snapshot(true);
        state.producers.set_map_end(state.end);
        state.producers.take_snapshot(Durability::Later)?;
        // The caller syncs the snapshot by its path, so the open file that was remembered for the next flush is dropped.
        state.producers.take_unsynced();
        for offset in obsolete {
            state.producers.remove(offset)?;
        }
        Ok(Some(Summary {
            end: state.end,
            snapshot: state.producers.current_snapshot(),
            segment,
        }))
    }
}
