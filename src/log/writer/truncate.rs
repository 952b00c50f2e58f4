//! The writer's steps in a truncation. They sync under the append lock, because no append may run meanwhile.
//!
//! `remove/truncate.rs` calls them in this order: `begin_truncation`, then `truncate_active` (or `restart` if no segment remains),
//! `end_truncation` and `record_gap`.
//!
//! A truncation can leave a *gap*: offsets just below the new log end offset that have no records. For example, truncating to offset 8
//! removes a batch with the offsets 5 to 9 as a whole. The log then ends at 8, and the offsets 5 to 7 are a gap.
//!
//! The writer history records such gaps, so that recovery can distinguish them from lost records.

use super::WriterGuard;
use super::roll::draw_jitter_ms;
use super::unstable::PartlyDeletedTxns;
use crate::error::{ErrorKind, Result};
use crate::format::names::SegmentFileKind;
use crate::io::remove_file_if_exists;
use crate::log::dir::{Event, EventKind};
use crate::log::producer_log::Shutdown;
use crate::log::published::LogEnd;
use crate::log::report::LoadNotes;
use crate::log::segments::{SegmentList, create_segment};
use crate::log::writer_history::{add_gap, add_gap_after_hole, is_kept};
use crate::segment::{SegmentWriter, path_of};
use crate::types::Offset;

impl WriterGuard<'_> {
    /// Makes the truncated log visible to readers, before any file changes. The log then consists of `segments`, starts at `start` and
    /// ends at `offset`. It lacks the records from `first_removed` on. In the module's example, `offset` is 8 and `first_removed` is 5.
    ///
    /// `reopen` returns the new active segment, or `None` if no segment remains. If `reopen` fails, readers see no change, and the log
    /// rejects changes until it is loaded again.
    pub(crate) fn begin_truncation(
        &mut self,
        segments: SegmentList,
        start: Offset,
        high_watermark: Offset,
        offset: Offset,
        first_removed: Offset,
        reopen: impl FnOnce() -> Result<Option<SegmentWriter>>,
    ) -> Result<()> {
        // Until `truncation` is dropped, every read starts again, so no reader sees a partial change.
        let truncation = self.published.begin_truncation();
        let active = reopen();
        if let Ok(active) = &active {
            let segment = active.as_ref().map(SegmentWriter::segment);
            let end = LogEnd {
                offset,
                segment_base: segment.map_or(offset, |s| s.base_offset()),
                position: segment.map_or(0, |s| s.size_bytes()),
            };
            // Until `record_gap` has recorded the gap, a checkpointed recovery point after the last batch would look like lost records.
            self.published
                .limit_for_truncation(segment.map_or(Offset::ZERO, |s| s.base_offset()));
            self.state.sync.truncated();
            self.state.end = offset;
            self.state.partly_deleted = PartlyDeletedTxns::new(offset);
            // The removed offsets will be reused, so the writer history needs a new entry (see `record_gap`).
            self.state.has_writer_entry = false;
            self.state.set_high_watermark(high_watermark);
            truncation.record(first_removed.max(self.published.start_offset()), offset);
            truncation.shorten(segments, start, end, high_watermark);
        }
        drop(truncation);
        self.published.notify();
        if let Some(active) = active.inspect_err(|e| self.mark_broken(e.clone()))? {
            self.state.active = active;
        }
        Ok(())
    }

    /// Truncates the files of the active segment, and the leader epochs. The transaction index keeps its first `aborted` entries.
    pub(crate) fn truncate_active(&mut self, aborted: usize) -> Result<()> {
        // The index files are removed, because no entry may describe a truncated batch: recovery treats a batch that contradicts an index
        // entry as corrupt. Like a new segment, this one gets its index files again when it is closed.
        //
        // They are removed first, because the process may be killed between the truncation of the `.log` file and the sync below. The
        // checkpointed recovery point was already lowered to the new end, so the segment would look synced. Recovery would then skip its
        // own sync, and power loss could restore the removed batches. Missing index files make recovery sync the segment.
        let base = self.active().base_offset();
        for kind in [SegmentFileKind::OffsetIndex, SegmentFileKind::TimeIndex] {
            remove_file_if_exists(self.local.fs(), &path_of(&self.local.dir(), base, kind))?;
        }
        self.state.active.truncate_file()?;
        // If a zero-copy read still uses the removed bytes, the segment was replaced by a shorter copy, which readers must find.
        let kept = self.active();
        self.published.add_segment(kept);
        kept.keep_aborted(aborted)?;
        kept.file().sync()?;
        self.truncate_epochs()
    }

    /// Removes the leader epochs that start at or after the log end offset, durably.
    pub(crate) fn truncate_epochs(&mut self) -> Result<()> {
        let end = self.state.end;
        self.change_epochs(|epochs| epochs.truncate_from_end(end).is_change())
    }

    /// Creates the only segment of a fully truncated log, and clears the leader epochs and producers.
    pub(crate) fn restart(&mut self) -> Result<()> {
        let local = self.local;
        let state = &mut *self.state;
        let dir = local.dir();
        let config = local.config();
        for kind in SegmentFileKind::OF_SEGMENT {
            remove_file_if_exists(local.fs(), &path_of(&dir, state.end, kind))?;
        }
        state.active = create_segment(
            local.shared_fs(),
            &dir,
            state.end,
            &config,
            local.clock().now(),
        )?;
        state.roll_jitter_ms = draw_jitter_ms(&config);
        self.published.add_segment(state.active.segment());
        let cleared = state.epochs.cache_mut().clear();
        // The file is also written if its content is unknown, as after a failed write.
        if cleared.is_change() || !state.epochs.is_stored() {
            state.epochs.store()?;
        }
        state.producers.restart_at(state.end)
    }

    /// Records the gap from `first_removed` to the log end offset in the writer history.
    ///
    /// A truncation must succeed on a full disk. So it is not an error if the history cannot be written for lack of space or file
    /// descriptors. The gap then stays unrecorded, and the next append starts a new segment instead of continuing after the gap.
    pub(crate) fn record_gap(&mut self, first_removed: Offset) -> Result<()> {
        self.try_record_gap(first_removed)?;
        // Lift the limit that `begin_truncation` has put on the checkpointed recovery point. With an unrecorded gap, the next roll does.
        if !self.state.has_unrecorded_gap {
            self.published.limit_for_truncation(Offset::MAX);
        }
        Ok(())
    }

    /// Writes the gap to the writer history if it can, and sets `has_unrecorded_gap` if the next append must roll.
    fn try_record_gap(&mut self, first_removed: Offset) -> Result<()> {
        let end = self.state.end;
        let gap = first_removed.min(end)..end;
        // The offset after the last remaining batch. If it is below `gap`, the offsets in between are a *hole*: they had no records even
        // before the truncation, as after a compaction.
        let records_end = self.active().read_next_offset();
        self.state.has_unrecorded_gap = false;
        let recorded = match &records_end {
            Ok(hole) if *hole < gap.start => add_gap_after_hole(self.local, *hole, gap),
            // There is neither a hole nor a gap. The next append adds the history's new entry.
            Ok(_) if gap.is_empty() => return Ok(()),
            // The read failed for a lasting reason other than corruption. The error is handled like that of a failed write.
            Err(e) if !e.is_corrupt_data() && !e.kind().is_retriable() => Err(e.clone()),
            // The last batch ends at the gap, or its end is unknown because of corruption or a temporary error.
            _ => add_gap(self.local, gap),
        };
        match recorded {
            // Recording a gap also adds the new entry that a truncation needs.
            Ok(()) => self.state.has_writer_entry = true,
            // Not an error, as explained above. The gap stays unrecorded.
            Err(e) if e.is_no_space() || e.kind() == ErrorKind::NoFiles => {}
            Err(e) => return Err(e),
        }
        // The offsets topic keeps no history. For it, the calls above succeed without recording anything.
        let is_recorded = self.state.has_writer_entry && is_kept(self.local);
        // Appends may continue in this segment if the end of its last batch is known, and there is no gap after it or the gap is recorded.
        let may_continue = records_end.is_ok_and(|offset| offset >= end || is_recorded);
        self.state.has_unrecorded_gap = !may_continue;
        Ok(())
    }

    /// Rebuilds the producers once the files are truncated.
    pub(crate) fn end_truncation(&mut self) -> Result<()> {
        let segments = self.published.segments();
        let range = self.rebuild_range();
        let producers = &mut self.state.producers;
        let notes = &mut LoadNotes::default();
        producers
            .rebuild(segments.as_slice(), range, Shutdown::Unclean, notes)
            // A failed rebuild leaves an incomplete state. Mark it as reflecting no batch, so that the next attempt does not start from it.
            .inspect_err(|_| producers.set_map_end(Offset::NONE))?;
        // The high watermark is unchanged. Setting it again applies it to the rebuilt transactions, and publishes the last stable offset.
        self.publish_high_watermark(self.state.high_watermark);
        // The rebuild has removed and created producer snapshots.
        self.local.sync_dir()?;
        self.state.sync.entries_synced();
        let offset = Some(self.state.end);
        self.local
            .emit(EventKind::Truncated, |event| Event { offset, ..event });
        Ok(())
    }
}
