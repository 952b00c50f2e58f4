//! The syncs of a roll: those that a synchronous roll waits for, and those that a deferred roll leaves for later.
//! `writer::sync_state` has the states and the rules.

use std::sync::Arc;

use super::{FlushGuard, Flusher};
use crate::error::Result;
use crate::io::OpenMode;
use crate::log::marker_file;
use crate::log::writer::{RollStep, RolledSegment, WriterGuard};
use crate::segment::Segment;
use crate::types::Offset;

impl Flusher {
    /// Rolls synchronously at the log end offset, and returns that.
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

    /// Takes the step [`RollStep::FlushFirst`]. Before a synchronous roll it finishes and syncs the old segment, and after one
    /// it syncs the new directory entries. Concurrent appends all wait for it, so it runs once.
    pub(crate) fn flush_before_append(&self) -> Result<()> {
        let flush = self.lock();
        flush.sync_entries()?;
        self.local.check_open()?;
        let finished = {
            let mut writer = flush.sync_rolled(self.published.end_offset())?;
            writer.check_writable()?;
            if !writer.sync_state().roll_awaits_flush() {
                return Ok(());
            }
            writer.finish_active().map_err(|e| self.record_failure(e))
        };
        let synced = finished
            .and_then(|()| flush.stop_deferring())
            .and_then(|()| flush.sync_active(Segment::sync_all))
            .and_then(|end| flush.sync_txn_index_entry().map(|()| end))
            .inspect(|&end| self.raise_recovery_point(end));
        self.writer
            .lock()
            .sync_state()
            .roll_flushed(synced.as_ref().ok().copied());
        synced.map(drop)
    }

    /// Takes the step [`RollStep::PrepareFirst`]: creates the marker, or syncs the oldest segment at the limit.
    pub(crate) fn prepare_deferred_roll(&self) -> Result<()> {
        let flush = self.lock();
        flush.create_marker()?;
        let limit = self.local.shared().syncs().unsynced_segments_max();
        let ends = self.unsynced_ends();
        match ends.first() {
            Some(&oldest) if ends.len() >= limit => flush.sync_rolled(oldest).map(drop),
            _ => Ok(()),
        }
    }

    /// Syncs the segments that have rolled so far, or creates a requested marker. Unsynced appends continue meanwhile.
    pub(crate) fn sync_deferred_rolls(&self) -> Result<()> {
        if self.writer.lock().sync_state().is_marker_requested() {
            // On a full disk the roll tries again, and reports the error.
            return self
                .prepare_deferred_roll()
                .or_else(|e| if e.is_no_space() { Ok(()) } else { Err(e) });
        }
        // One at a time, so that an append at the limit waits for one segment only.
        for end in self.unsynced_ends() {
            let flush = self.lock();
            self.local.check_open()?;
            flush.sync_rolled(end)?;
        }
        Ok(())
    }

    fn unsynced_ends(&self) -> Vec<Offset> {
        let mut writer = self.writer.lock();
        writer
            .sync_state()
            .unsynced()
            .iter()
            .map(|rolled| rolled.end)
            .collect()
    }
}

impl<'a> FlushGuard<'a> {
    /// A missing transaction index looks healthy. Its directory entry must therefore be durable before a later segment exists,
    /// after which recovery no longer rebuilds it.
    fn sync_txn_index_entry(&self) -> Result<()> {
        let active = Arc::clone(self.writer.lock().active());
        let sync = || {
            if active.aborted_txns()?.is_empty() {
                Ok(())
            } else {
                self.local.sync_dir()
            }
        };
        sync().map_err(|e| self.record_failure(e))
    }

    fn create_marker(&self) -> Result<()> {
        self.local.check_open()?;
        self.sync_entries()?;
        let mut writer = self.writer.lock();
        if !writer.sync_state().begin_marker() {
            return Ok(());
        }
        let oldest = writer
            .sync_state()
            .unsynced()
            .front()
            .map(|oldest| oldest.segment.base_offset());
        let base = oldest.unwrap_or(writer.active().base_offset());
        drop(writer);
        marker_file::write(self.local.fs(), &self.local.dir(), base, OpenMode::Create)
            .and_then(|()| self.local.sync_dir())
            .map_err(|e| self.record_failure(e))?;
        self.writer.lock().sync_state().marker_created();
        Ok(())
    }

    /// Syncs the rolled segments that end at or before `upto`. Returns with the append lock, so that no thread can roll.
    pub(crate) fn sync_rolled(&self, upto: Offset) -> Result<WriterGuard<'a>> {
        loop {
            let mut writer = self.flusher.writer.lock();
            let unsynced = writer.sync_state().unsynced().iter();
            let due: Vec<_> = unsynced
                .take_while(|rolled| rolled.end <= upto)
                .cloned()
                .collect();
            let Some(end) = due.last().map(|last| last.end) else {
                return Ok(writer);
            };
            drop(writer);
            self.local.check_has_dir()?;
            self.sync_segments(&due, end)
                .map_err(|e| self.record_failure(e))?;
            self.writer.lock().sync_state().oldest_synced(due.len());
            self.raise_recovery_point(end);
        }
    }

    fn sync_segments(&self, due: &[RolledSegment], end: Offset) -> Result<()> {
        for rolled in due {
            self.local
                .shared()
                .monitor()
                .time_flush(|| rolled.segment.sync_all())?;
            rolled.snapshot.iter().try_for_each(|file| file.sync())?;
        }
        self.local.sync_dir()?;
        match marker_file::write(self.local.fs(), &self.local.dir(), end, OpenMode::ReadWrite) {
            Err(e) if e.is_not_found() => self.writer.lock().sync_state().marker_lost(),
            written => written?,
        }
        Ok(())
    }

    /// Syncs all rolled segments and removes the marker.
    pub(crate) fn stop_deferring(&self) -> Result<()> {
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
