//! Rolls that leave the sync of the old segment to a tick, a flush or the close.
//!
//! After power loss such a segment may lack its tail while later segments survive. Three rules let recovery end the log there:
//! 1. A roll is deferred only while a durable [`roll_marker`] exists, and only if it leaves no offset gap.
//! 2. The marker advances when a segment is durable, and before the recovery point, compaction or retention pass the segment.
//! 3. A synchronous roll, a truncation and a close first sync all segments and remove the marker.

use std::collections::VecDeque;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::MutexGuard;

use super::lock_order::{Level, Locked};
use super::roll::{PendingRoll, Rolled};
use super::{Log, Names, Writer};
use crate::config::{BrokerConfig, LogConfig};
use crate::error::Result;
use crate::format::roll_marker;
use crate::io::{Bell, File, FileSystem, OpenMode, read_file, remove_file_if_exists};
use crate::segment::Segment;
use crate::types::Offset;

/// A segment requests the marker at this size at the latest, while the disk is not yet busy with its pages.
const PREPARE_AT_BYTES: u64 = 8 << 20;

/// The limits of a manager, and the signal by which its logs request a sync.
#[derive(Debug, Default)]
pub(crate) struct RollSyncs {
    segments_max: usize,
    bytes_min: u64,
    pub(crate) is_due: AtomicBool,
    /// Wakes the background thread.
    pub(crate) wake: Arc<Bell>,
}

impl RollSyncs {
    pub(crate) fn new(broker: &BrokerConfig) -> Self {
        Self {
            segments_max: broker.roll_max_unsynced_segments as usize,
            bytes_min: u64::from(broker.roll_defer_min_bytes),
            ..Self::default()
        }
    }

    fn request(&self) {
        self.is_due.store(true, Ordering::SeqCst);
        self.wake.ring();
    }
}

/// The state of one log, under its append lock.
#[derive(Debug, Default)]
pub(super) struct DeferredRolls {
    marker: Marker,
    unsynced: VecDeque<Unsynced>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Marker {
    #[default]
    Absent,
    /// Absent; the next tick creates it.
    Requested,
    /// It is being created or removed, or that has failed.
    Unsure,
    Durable,
}

#[derive(Clone, Debug)]
struct Unsynced {
    segment: Arc<Segment>,
    /// The base offset of the next segment.
    end: Offset,
    snapshot: Option<Arc<dyn File>>,
}

impl DeferredRolls {
    pub(super) fn has_unsynced(&self) -> bool {
        !self.unsynced.is_empty()
    }
}

/// Returns the base offset from which the segments in `dir` may have lost their tails, or [`Offset::MAX`]. Returns `None`
/// without a marker. A reader beside the owner must open the segments first, because the owner may compact them.
pub(super) fn unsynced_from(fs: &dyn FileSystem, dir: &Path) -> Result<Option<Offset>> {
    let path = dir.join(roll_marker::FILE);
    let Some(content) = read_file(fs, &path)? else {
        return Ok(None);
    };
    let base = roll_marker::parse(&content).map_err(|e| e.in_file(&path))?;
    Ok(Some(base.unwrap_or(Offset::MAX)))
}

/// Removes the marker durably.
pub(super) fn remove_marker(fs: &dyn FileSystem, dir: &Path) -> Result<()> {
    remove_file_if_exists(fs, &dir.join(roll_marker::FILE))?;
    fs.sync_dir(dir)
}

type LockedWriter<'l> = Locked<MutexGuard<'l, Writer>>;

impl Log {
    /// Rolls for an append, without a sync if that is safe. `is_flushed` says that the append may wait for the disk anyway.
    #[cold]
    pub(super) fn roll_for_append(
        &self,
        writer: &mut Writer,
        base: Offset,
        is_flushed: bool,
    ) -> Result<Rolled> {
        let health = self.health();
        let syncs = &health.monitor().rolls;
        let segment = Arc::clone(writer.active.segment());
        let has_marker = writer.rolls.marker == Marker::Durable;
        let may_defer = syncs.segments_max > 0
            && writer.pending_roll == PendingRoll::None
            && !writer.unsynced_cut
            && segment.size_bytes() > 0
            && (has_marker || !is_flushed && segment.size_bytes() >= syncs.bytes_min)
            // A recovery point at the new base would vouch for the indexes of the old segment.
            && self.stored_recovery_point().max(self.recovery_point()) < base
            && self.ends_at(&segment, base)?;
        if !may_defer {
            return self.roll_at(writer, base);
        }
        if !has_marker
            || writer.names != Names::Durable
            || writer.rolls.unsynced.len() >= syncs.segments_max
        {
            return Ok(Rolled::PrepareFirst);
        }
        writer.active.finish().map_err(|e| health.judge(e))?;
        let segment = Arc::clone(writer.active.segment());
        self.begin_segment(writer, base)
            .map_err(|e| health.judge(e))?;
        // The new directory entries are synced with the old segment.
        writer.names = Names::Durable;
        let snapshot = writer.producers.take_unsynced();
        writer.rolls.unsynced.push_back(Unsynced {
            segment,
            end: base,
            snapshot,
        });
        syncs.request();
        Ok(Rolled::Deferred)
    }

    /// Reads the last batch header, because a truncation can leave the log end offset beyond it.
    fn ends_at(&self, segment: &Arc<Segment>, offset: Offset) -> Result<bool> {
        match segment.read_next_offset() {
            Ok(end) => Ok(end == offset),
            Err(e) if e.is_corrupt_data() => Ok(false),
            Err(e) => Err(self.health().judge(e)),
        }
    }

    /// Asks the next tick for a marker once the active segment is likely to need one.
    #[inline]
    pub(super) fn request_marker(&self, writer: &mut Writer, config: &LogConfig) {
        let bytes = writer.active.segment().size_bytes();
        if writer.rolls.marker == Marker::Absent
            && bytes >= PREPARE_AT_BYTES.min(u64::from(config.segment_bytes) / 2)
        {
            let home = self.home.load();
            let syncs = &home.health.monitor().rolls;
            if syncs.segments_max > 0 && bytes >= syncs.bytes_min {
                writer.rolls.marker = Marker::Requested;
                syncs.request();
            }
        }
    }

    /// Does what [`Rolled::PrepareFirst`] asks for: creates the marker, or syncs the oldest segment at the limit.
    pub(super) fn prepare_roll(&self) -> Result<()> {
        let _flush = Locked::new(Level::Flush, || self.flush.lock());
        self.create_marker()?;
        let limit = self.health().monitor().rolls.segments_max;
        let oldest = {
            let unsynced = &self.lock_writer().rolls.unsynced;
            unsynced
                .front()
                .filter(|_| unsynced.len() >= limit)
                .map(|oldest| oldest.end)
        };
        oldest.map_or(Ok(()), |end| self.sync_rolled(end).map(drop))
    }

    /// Syncs the segments that have rolled so far, and creates a requested marker. Unsynced appends continue meanwhile.
    pub(crate) fn sync_deferred_rolls(&self) -> Result<()> {
        let (marker, ends) = {
            let rolls = &self.lock_writer().rolls;
            (
                rolls.marker,
                rolls
                    .unsynced
                    .iter()
                    .map(|rolled| rolled.end)
                    .collect::<Vec<_>>(),
            )
        };
        if marker == Marker::Requested {
            // On a full disk the roll tries again, and reports the error.
            return self
                .prepare_roll()
                .or_else(|e| if e.is_no_space() { Ok(()) } else { Err(e) });
        }
        // One at a time, so that an append at the limit waits for one segment only.
        for end in ends {
            let _flush = Locked::new(Level::Flush, || self.flush.lock());
            self.check_open()?;
            self.sync_rolled(end)?;
        }
        Ok(())
    }

    /// Under the flush lock.
    fn create_marker(&self) -> Result<()> {
        self.check_open()?;
        self.sync_names()?;
        let base = {
            let mut writer = self.lock_writer();
            // A pending synchronous roll needs no flush lock to finish, and may leave a gap.
            if writer.rolls.marker == Marker::Durable
                || writer.pending_roll != PendingRoll::None
                || writer.names != Names::Durable
            {
                return Ok(());
            }
            writer.rolls.marker = Marker::Unsure;
            let oldest = writer.rolls.unsynced.front().map(|oldest| &oldest.segment);
            oldest.unwrap_or(writer.active.segment()).base_offset()
        };
        self.write_marker(base, OpenMode::Create)
            .and_then(|()| self.fs.sync_dir(&self.dir()))
            .map_err(|e| self.judge_flush(e))?;
        self.lock_writer().rolls.marker = Marker::Durable;
        Ok(())
    }

    fn write_marker(&self, base: Offset, mode: OpenMode) -> Result<()> {
        let file = self.fs.open(&self.dir().join(roll_marker::FILE), mode)?;
        file.write_at(&roll_marker::write(base), 0)?;
        file.sync()
    }

    /// Makes the segments that end at or before `upto` durable, under the flush lock. Returns with the append lock, so that
    /// no further one can appear.
    pub(super) fn sync_rolled(&self, upto: Offset) -> Result<LockedWriter<'_>> {
        loop {
            let writer = self.lock_writer();
            let due = writer
                .rolls
                .unsynced
                .iter()
                .take_while(|rolled| rolled.end <= upto);
            let due: Vec<Unsynced> = due.cloned().collect();
            let Some(end) = due.last().map(|last| last.end) else {
                return Ok(writer);
            };
            drop(writer);
            self.check_has_dir()?;
            self.sync_segments(&due, end)
                .map_err(|e| self.judge_flush(e))?;
            self.lock_writer().rolls.unsynced.drain(..due.len());
            self.raise_recovery_point(end);
        }
    }

    fn sync_segments(&self, due: &[Unsynced], end: Offset) -> Result<()> {
        for Unsynced {
            segment, snapshot, ..
        } in due
        {
            self.health().monitor().time_flush(|| segment.sync_all())?;
            snapshot.iter().try_for_each(|file| file.sync())?;
        }
        self.fs.sync_dir(&self.dir())?;
        match self.write_marker(end, OpenMode::ReadWrite) {
            // Someone has removed it. The next roll creates it again.
            Err(e) if e.is_not_found() => self.lock_writer().rolls.marker = Marker::Unsure,
            written => written?,
        }
        Ok(())
    }

    fn check_has_dir(&self) -> Result<()> {
        if self.is_deleted() {
            return self.check_open();
        }
        self.health().check()
    }

    /// Syncs all rolled segments and removes the marker, under the flush lock.
    pub(super) fn stop_deferring(&self) -> Result<()> {
        match &mut self.lock_writer().rolls.marker {
            Marker::Absent | Marker::Requested => return Ok(()),
            marker => *marker = Marker::Unsure,
        }
        self.check_has_dir()?;
        self.sync_rolled(Offset::MAX)?;
        remove_marker(&*self.fs, &self.dir()).map_err(|e| self.judge_flush(e))?;
        self.lock_writer().rolls.marker = Marker::Absent;
        Ok(())
    }

    /// Takes the flush lock and the append lock to delete records below `upto`. The log's name and all segments that have
    /// rolled so far are durable then, so no flushed record is given up for an unsynced segment.
    pub(super) fn lock_for_deletion(
        &self,
        upto: Offset,
    ) -> Result<(Locked<MutexGuard<'_, ()>>, LockedWriter<'_>)> {
        let flush = Locked::new(Level::Flush, || self.flush.lock());
        self.check_open()?;
        // A checkpoint of a log that a power cut took would be applied to the next log of that name.
        self.sync_new_log()?;
        let mut writer = self.sync_rolled(self.end_offset())?;
        if upto <= writer.end && writer.rolls.has_unsynced() {
            drop(writer);
            writer = self.sync_rolled(upto)?;
        }
        self.check_writable(&writer)?;
        Ok((flush, writer))
    }

    /// Whether the segment at `base` of a read-only log may have lost its tail before its deferred sync.
    pub(super) fn may_lack_tail(&self, base: Offset) -> Result<bool> {
        Ok(unsynced_from(&*self.fs, &self.dir())?.is_some_and(|from| from <= base))
    }
}
