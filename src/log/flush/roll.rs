//! The syncs of a roll. The syncs run under the flush lock, and release the append lock while they wait for the disk.
//!
//! `writer/sync_state.rs` describes synchronous and deferred rolls, and the roll marker.

use std::sync::Arc;

use super::{FlushGuard, Flusher, sync_records};
use crate::error::Result;
use crate::format::names::SegmentFileKind::{OffsetIndex, Snapshot, TimeIndex, TxnIndex};
use crate::io::OpenMode;
use crate::log::marker_file;
use crate::log::writer::{RollStep, RolledSegment, WriterGuard};
use crate::segment::{Segment, path_of, sync_if_exists};
use crate::types::Offset;

impl Flusher {
    /// Rolls synchronously at the log end offset, and returns the new segment's base offset.
    pub(crate) fn roll(&self) -> Result<Offset> {
        loop {
            let mut writer = self.writer.lock();
            writer.check_writable()?;
            let base = writer.end();
            if writer.roll_at(base)? == RollStep::Done {
                return Ok(base);
            }
            drop(writer);
            self.flush_before_append()?;
        }
    }

    /// Runs the syncs that the writer needs before it can continue, which it requests by returning [`RollStep::FlushFirst`].
    ///
    /// A synchronous roll needs two calls. The call before the roll finishes and syncs the old segment. The call after the roll syncs
    /// the new directory entries.
    ///
    /// Concurrent appends all wait here, and only the first one finds work to do.
    pub(crate) fn flush_before_append(&self) -> Result<()> {
        let flush = self.lock();
        flush.sync_dir_entries()?;
        self.local.check_open()?;
        let mut writer = flush.sync_rolled(self.published.end_offset())?;
        writer.check_writable()?;
        // The syncs above were all that was needed, unless a synchronous roll waits for the flush of the old segment.
        if !writer.sync_state().roll_awaits_flush() {
            return Ok(());
        }
        let finished = writer.finish_for_roll().map_err(|e| self.record_failure(e));
        drop(writer);
        let synced = finished.and_then(|()| flush.sync_for_roll());
        let durable_end = synced.as_ref().ok().copied();
        self.writer.lock().sync_state().roll_flushed(durable_end);
        synced.map(drop)
    }

    /// Prepares a deferred roll, which the writer requests by returning [`RollStep::PrepareFirst`]. Creates the roll marker if necessary,
    /// and syncs the oldest rolled segment if `klog.roll.max.unsynced.segments` is reached.
    pub(crate) fn prepare_deferred_roll(&self) -> Result<()> {
        let flush = self.lock();
        flush.create_marker()?;
        let limit = self.local.shared().syncs().unsynced_segments_max();
        let ends = self.unsynced_ends();
        if ends.len() >= limit
            && let Some(&oldest) = ends.first()
        {
            flush.sync_rolled_for_flush(oldest)?;
        }
        Ok(())
    }

    /// Creates the roll marker if it was requested, or else syncs the segments that have rolled so far. Appends that need no sync
    /// continue meanwhile.
    pub(crate) fn sync_deferred_rolls(&self) -> Result<()> {
        if self.writer.lock().sync_state().is_marker_requested() {
            // A full disk is ignored here. The roll tries again, and reports the error.
            return match self.prepare_deferred_roll() {
                Err(e) if e.is_no_space() => Ok(()),
                prepared => prepared,
            };
        }
        // The flush lock is released after each segment, so that an append at the limit of unsynced segments waits for only one sync.
        for end in self.unsynced_ends() {
            let flush = self.lock();
            self.local.check_open()?;
            flush.sync_rolled_for_flush(end)?;
        }
        Ok(())
    }

    /// Completes the rolls whose records are synced.
    pub(crate) fn complete_rolls(&self) -> Result<()> {
        // The flush lock is released after each roll, because an append may be waiting for it.
        let count = self.writer.lock().sync_state().incomplete().len();
        for left in (0..count).rev() {
            let flush = self.lock();
            // The close completes them itself.
            if self.local.check_open().is_err() {
                break;
            } else if left > 0 {
                flush.sync_files_of_next_roll()?;
            } else {
                flush.sync_rolled(Offset::ZERO)?;
            }
        }
        Ok(())
    }

    /// Returns the end offset of each unsynced rolled segment, oldest first.
    fn unsynced_ends(&self) -> Vec<Offset> {
        let mut writer = self.writer.lock();
        let unsynced = writer.sync_state().unsynced();
        unsynced.iter().map(|rolled| rolled.roll.end).collect()
    }
}

impl<'a> FlushGuard<'a> {
    /// Syncs the finished segment of a synchronous roll. Returns the offset up to which the log is now durable.
    fn sync_for_roll(&self) -> Result<Offset> {
        // Recovery must not find a roll marker once a synchronous roll is complete.
        self.sync_rolled_and_remove_marker()?;
        let end = self.sync_active(Segment::sync_all)?;
        self.sync_txn_index_entry()?;
        self.raise_recovery_point(end);
        Ok(end)
    }

    /// Syncs the directory if the active segment has a transaction index. A missing transaction index looks like a segment without
    /// aborts, and recovery no longer rebuilds it once a later segment exists. So its directory entry must be durable before the roll.
    fn sync_txn_index_entry(&self) -> Result<()> {
        let active = Arc::clone(self.writer.lock().active());
        let failed = |e| self.record_failure(e);
        if !active.aborted_txns().map_err(failed)?.is_empty() {
            self.local.sync_dir().map_err(failed)?;
        }
        Ok(())
    }

    /// Creates the roll marker durably, unless it exists or a synchronous roll is pending.
    fn create_marker(&self) -> Result<()> {
        self.local.check_open()?;
        self.sync_dir_entries()?;
        let mut writer = self.writer.lock();
        if !writer.sync_state().begin_marker() {
            return Ok(());
        }
        let unsynced = writer.sync_state().unsynced();
        // The marker names the first segment that may be unsynced.
        let oldest = unsynced.front().map(|rolled| rolled.segment.base_offset());
        let base = oldest.unwrap_or(writer.active().base_offset());
        drop(writer);
        marker_file::write(self.local.fs(), &self.local.dir(), base, OpenMode::Create)
            .and_then(|()| self.local.sync_dir())
            .map_err(|e| self.record_failure(e))?;
        self.writer.lock().sync_state().marker_created();
        Ok(())
    }

    /// Makes the segment at `base` fit to be the first one, before those below it are deleted. Power loss must keep its name, which may be
    /// the only record of the log end offset, and some of its records, so that a log which has had durable records never ends up empty.
    pub(crate) fn sync_first_segment(&self, base: Offset) -> Result<()> {
        self.sync_dir_entries()?;
        let segments = self.published.segments();
        let mut upto = base.next();
        match segments.from_floor(base) {
            // The segment that has rolled last is left to the background sync, which runs beside the appends.
            [_, .., last_rolled, _] if self.local.deletes_at_rolls() => {
                upto = last_rolled.base_offset();
            }
            [_, .., active] => upto = active.base_offset(),
            _ if self.published.end_offset() > base && self.published.durable_offset() <= base => {
                self.sync_properties()?;
                let end = self.sync_active(sync_records)?;
                let _writer = self.sync_rolled_for_flush(end)?;
                self.raise_recovery_point(end);
            }
            _ => {}
        }
        self.sync_rolled_for_flush(upto).map(drop)
    }

    /// Makes the rolled records below `upto` durable. Only a log that deletes at its rolls leaves them incomplete.
    pub(super) fn sync_rolled_for_flush(&self, upto: Offset) -> Result<WriterGuard<'a>> {
        if self.local.deletes_at_rolls() {
            self.sync_rolled_records(upto)
        } else {
            self.sync_rolled(upto)
        }
    }

    /// As [`Self::sync_rolled_records`], and completes all rolls whose records are synced.
    pub(crate) fn sync_rolled(&self, upto: Offset) -> Result<WriterGuard<'a>> {
        loop {
            let mut writer = self.sync_rolled_records(upto)?;
            let incomplete = writer.sync_state().incomplete();
            let Some((end, count)) = incomplete.back().map(|last| (last.end, incomplete.len()))
            else {
                return Ok(writer);
            };
            let needs_names = writer.sync_state().has_unsynced_name_below(end.next());
            drop(writer);
            self.local.check_has_dir()?;
            while self.sync_files_of_next_roll()? {}
            self.advance_marker(end, needs_names)
                .map_err(|e| self.record_failure(e))?;
            self.writer.lock().rolls_completed(count);
        }
    }

    /// Syncs the records of the rolled segments that end at or before `upto`, and the names of those that start below it. Returns with the
    /// append lock held, so that no other thread can roll before the caller has acted.
    fn sync_rolled_records(&self, upto: Offset) -> Result<WriterGuard<'a>> {
        loop {
            let mut writer = self.flusher.writer.lock();
            let needs_names = writer.sync_state().has_unsynced_name_below(upto);
            let unsynced = writer.sync_state().unsynced().iter();
            let due: Vec<_> = unsynced
                .take_while(|rolled| rolled.roll.end <= upto)
                .cloned()
                .collect();
            if due.is_empty() && !needs_names {
                return Ok(writer);
            }
            drop(writer);
            self.local.check_has_dir()?;
            self.sync_segments(&due, needs_names)
                .map_err(|e| self.record_failure(e))?;
            self.writer.lock().sync_state().oldest_synced(due.len());
            if let Some(last) = due.last() {
                self.raise_recovery_point(last.roll.end);
            }
        }
    }

    fn sync_segments(&self, due: &[RolledSegment], needs_names: bool) -> Result<()> {
        for rolled in due {
            let monitor = self.local.shared().monitor();
            monitor.time_flush(|| sync_records(&rolled.segment))?;
            if let Some(snapshot) = &rolled.snapshot {
                snapshot.sync()?;
            }
        }
        if needs_names {
            self.sync_dir()?;
        }
        Ok(())
    }

    /// Syncs the partition directory, and with it the names of the segments that deferred rolls have created.
    pub(crate) fn sync_dir(&self) -> Result<()> {
        let base = self.writer.lock().active().base_offset();
        self.local.sync_dir()?;
        self.writer.lock().sync_state().names_synced(base);
        Ok(())
    }

    /// Syncs the indexes and the snapshot of the oldest incomplete roll that lacks that. Returns false if there is none.
    fn sync_files_of_next_roll(&self) -> Result<bool> {
        let mut writer = self.writer.lock();
        let Some(&mut roll) = writer.sync_state().first_with_unsynced_files() else {
            return Ok(false);
        };
        drop(writer);
        self.local.check_has_dir()?;
        let dir = self.local.dir();
        let indexes = [OffsetIndex, TimeIndex, TxnIndex].map(|kind| path_of(&dir, roll.base, kind));
        let snapshot = (!roll.has_synced_snapshot).then(|| path_of(&dir, roll.end, Snapshot));
        for path in indexes.into_iter().chain(snapshot) {
            // A deleted segment has no files left.
            sync_if_exists(self.local.fs(), &path).map_err(|e| self.record_failure(e))?;
        }
        // Only the holder of the flush lock changes the incomplete rolls, so this is the same one.
        if let Some(roll) = self.writer.lock().sync_state().first_with_unsynced_files() {
            roll.has_synced_files = true;
        }
        Ok(true)
    }

    /// Advances the roll marker to `end`.
    fn advance_marker(&self, end: Offset, needs_names: bool) -> Result<()> {
        if needs_names {
            self.sync_dir()?;
        }
        match marker_file::write(self.local.fs(), &self.local.dir(), end, OpenMode::ReadWrite) {
            // The marker file has disappeared. The segments are durable nevertheless, and the next deferred roll creates it again.
            Err(e) if e.is_not_found() => self.writer.lock().sync_state().marker_lost(),
            written => written?,
        }
        Ok(())
    }

    /// Syncs all rolled segments, and removes the roll marker.
    pub(crate) fn sync_rolled_and_remove_marker(&self) -> Result<()> {
        // The marker outlasts every unsynced segment, so without one there is nothing to sync.
        if !self.writer.lock().sync_state().begin_marker_removal() {
            return Ok(());
        }
        self.local.check_has_dir()?;
        self.sync_rolled(Offset::MAX)?;
        marker_file::remove(self.local.fs(), &self.local.dir())
            .map_err(|e| self.record_failure(e))?;
        self.writer.lock().sync_state().marker_removed();
        Ok(())
    }
}
