//! The producer state of a log, and its snapshot files. Implements tests/spec/state.md 6 and tests/spec/log.md 8.10.
//!
//! A snapshot is named after the offset up to which it holds the state. It is written under its final name and synced
//! before anything relies on it. A corrupt snapshot is removed, and the state is rebuilt from an older one or from the batches.
//!
//! An *empty* snapshot is one without producers. Losing it loses nothing, so its sync may be postponed or skipped. In particular, loading
//! after a crash syncs the snapshot that it reads only if it is not empty. An empty one is *inherited*: used as the previous process has
//! left it, possibly unsynced.

use std::collections::BTreeSet;
use std::ops::{Bound, Range};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::replay::{self, Replay};
use super::report::{FindingKind, LoadNotes};
use super::salvage::{LostMarkers, proven_markers};
use super::segments;
use crate::config::LogConfig;
use crate::error::Result;
use crate::format::batch::{Batch, BatchHeader};
use crate::format::names::{FileState, SegmentFile, SegmentFileKind};
use crate::format::snapshot;
use crate::format::txn_index::AbortedTxn;
use crate::io::{EntryKind, File, FileSystem, OpenMode, open_bounded, remove_file_if_exists};
use crate::segment::{BatchScan, Consumer, Corruption, Segment, Step, sync_if_exists};
use crate::state::epochs::EpochCache;
use crate::state::producers::Producers;
use crate::types::{Offset, TimestampMs};

/// The largest log that may omit its snapshot: one page. See [`ProducerLog::needs_no_snapshot`].
const REPLAYED_BYTES_MAX: u64 = 4096;

/// Whether a file is durable when the call returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Durability {
    /// The next flush syncs it.
    Later,
    /// The call syncs it.
    Synced,
}

/// The state of the producers up to [`ProducerLog::map_end`], and the snapshots on disk.
#[derive(Debug)]
pub(super) struct ProducerLog {
    fs: Arc<dyn FileSystem>,
    dir: Arc<Path>,
    producers: Producers,
    /// The offset after the last batch that `producers` reflects. Kafka calls it the map end offset.
    map_end: Offset,
    /// Normally the offset of the newest snapshot. No new snapshot is needed until `map_end` is beyond it.
    last_snapshot: Offset,
    /// The offsets of the snapshot files.
    snapshots: BTreeSet<Offset>,
    /// `producer.id.expiration.ms`.
    expiration_ms: i64,
    /// A snapshot that was written and not synced.
    unsynced: Option<Arc<dyn File>>,
    /// The offset of that snapshot.
    unsynced_offset: Offset,
    /// The offset of the inherited snapshot, until it is synced or left to a flush.
    inherited: Option<Offset>,
    /// The offset of a snapshot that is known to be durable, so that loading need not sync it.
    durable: Option<Offset>,
}

/// The offsets over which the producer state is rebuilt.
#[derive(Clone, Copy, Debug)]
pub(super) struct RebuildRange {
    /// Where a replay starts if there is no snapshot.
    start: Offset,
    /// Whether a snapshot at `start` is used, if it has producers.
    uses_first_snapshot: bool,
    /// The state reflects the batches below this offset.
    end: Offset,
    /// The time at which the expiration of producers is judged.
    now: TimestampMs,
    /// Whether a producer expires by the time of its last append, instead of by the timestamps in its batches.
    dates_producers: bool,
}

impl RebuildRange {
    /// The range for the `offsets` of a log with these `segments`.
    ///
    /// Kafka uses nothing from below the log start offset, and no snapshot at it. So a restart forgets the producers whose records are
    /// deleted, and stores their retries again. klog starts at the first segment instead, whose snapshot has those producers.
    pub(super) fn new(
        config: &LogConfig,
        segments: &[Arc<Segment>],
        offsets: Range<Offset>,
        now: TimestampMs,
    ) -> Self {
        let first_base = match segments.first() {
            Some(first) if !config.rules.follows_kafka => Some(first.base_offset()),
            _ => None,
        };
        Self {
            start: first_base.unwrap_or(offsets.start),
            uses_first_snapshot: first_base.is_some(),
            end: offsets.end,
            now,
            dates_producers: config.dates_producers(),
        }
    }
}

impl ProducerLog {
    /// Starts without producers. Lists the snapshots in the directory, unless the caller passes them as `known`.
    pub(super) fn open(
        fs: &Arc<dyn FileSystem>,
        dir: &Arc<Path>,
        expiration_ms: i64,
        known: Option<BTreeSet<Offset>>,
    ) -> Result<Self> {
        let mut opened = Self {
            fs: Arc::clone(fs),
            dir: Arc::clone(dir),
            producers: Producers::default(),
            map_end: Offset::ZERO,
            last_snapshot: Offset::ZERO,
            snapshots: BTreeSet::new(),
            expiration_ms,
            unsynced: None,
            unsynced_offset: Offset::NONE,
            inherited: None,
            durable: None,
        };
        opened.snapshots = match known {
            Some(known) => known,
            None => opened.list_snapshots()?,
        };
        Ok(opened)
    }

    /// The offsets of the existing snapshots.
    pub(super) fn into_snapshots(self) -> BTreeSet<Offset> {
        self.snapshots
    }

    fn list_snapshots(&self) -> Result<BTreeSet<Offset>> {
        let entries = self.fs.list(&self.dir)?;
        let files = entries
            .iter()
            .filter(|e| e.kind == EntryKind::File)
            .filter_map(|e| SegmentFile::parse(&e.name));
        Ok(files
            .filter(|f| f.kind == SegmentFileKind::Snapshot && f.state == FileState::Live)
            .map(|f| f.offset)
            .collect())
    }

    fn path(&self, offset: Offset) -> PathBuf {
        self.dir
            .join(SegmentFile::live(offset, SegmentFileKind::Snapshot).name())
    }

    #[must_use]
    pub(super) fn producers(&self) -> &Producers {
        &self.producers
    }

    /// Returns the producers for a change, such as forgetting the transactions that the high watermark has passed.
    pub(super) fn producers_mut(&mut self) -> &mut Producers {
        &mut self.producers
    }

    /// Changes `producer.id.expiration.ms`.
    pub(super) fn set_expiration_ms(&mut self, expiration_ms: i64) {
        self.expiration_ms = expiration_ms;
    }

    /// Forgets the producers that have expired, and returns their number.
    pub(super) fn expire(&mut self, now: TimestampMs) -> usize {
        self.producers.expire(now, self.expiration_ms)
    }

    /// Applies a new log start offset: forgets the transactions that ended below it (tests/spec/state.md 6.10).
    pub(super) fn raise_start(&mut self, start: Offset, range: RebuildRange) {
        self.producers.transactions.on_log_start(start);
        self.map_end = self.map_end.max(start);
        self.last_snapshot = self.snapshots.last().copied().unwrap_or(range.start);
    }

    /// Records that the state reflects all batches below `offset`.
    pub(super) fn set_map_end(&mut self, offset: Offset) {
        self.map_end = offset;
    }

    /// Writes a snapshot if the state has advanced since the last one (tests/spec/state.md 6.2).
    pub(super) fn take_snapshot(&mut self, durability: Durability) -> Result<()> {
        if self.map_end <= self.last_snapshot {
            return Ok(());
        }
        let file = write_snapshot(&*self.fs, &self.path(self.map_end), &self.producers)?;
        match durability {
            Durability::Synced => file.sync()?,
            Durability::Later => self.sync_later(file),
        }
        self.snapshots.insert(self.map_end);
        self.last_snapshot = self.map_end;
        Ok(())
    }

    /// Gives the producers of deleted batches a durable snapshot at the first segment, if that one was dropped for its space.
    pub(super) fn restore_first_snapshot(&mut self, range: RebuildRange) -> Result<()> {
        if !range.uses_first_snapshot || self.snapshots.contains(&range.start) {
            return Ok(());
        }
        let deleted = self.producers.only_below(range.start);
        if deleted.is_empty() {
            return Ok(());
        }
        // Loading removes a file of this name, so a crash leaves no torn snapshot.
        let file = SegmentFile::live(range.start, SegmentFileKind::Snapshot);
        let staged = self.dir.join(file.in_state(FileState::Deleted).name());
        write_snapshot(&*self.fs, &staged, &deleted)?.sync()?;
        self.fs.rename(&staged, &self.path(range.start))?;
        self.snapshots.insert(range.start);
        self.fs.sync_dir(&self.dir)
    }

    /// Keeps the `snapshot` at `map_end` open for the next flush to sync.
    fn sync_later(&mut self, snapshot: Arc<dyn File>) {
        self.unsynced = Some(snapshot);
        self.unsynced_offset = self.map_end;
    }

    /// Takes the snapshot of a roll, which the next flush syncs. If the inherited snapshot is already at `map_end`, no new file is
    /// written, so the flush must sync the inherited one instead.
    pub(super) fn take_roll_snapshot(&mut self) -> Result<()> {
        if let Some(path) = self.current_snapshot()
            && self.inherited == Some(self.map_end)
        {
            match self.fs.open(&path, OpenMode::ReadWrite) {
                Err(e) if e.is_not_found() => {}
                file => self.sync_later(file?),
            }
            self.inherited = None;
        }
        self.take_snapshot(Durability::Later)
    }

    /// Syncs the inherited snapshot, if there is one.
    pub(super) fn sync_inherited(&mut self) -> Result<()> {
        match self.inherited.take() {
            Some(offset) => sync_if_exists(&*self.fs, &self.path(offset)),
            None => Ok(()),
        }
    }

    /// Records that the snapshot at `offset`, if there is one, is durable.
    pub(super) fn assume_durable(&mut self, offset: Option<Offset>) {
        self.durable = offset;
    }

    /// Whether a snapshot is valid, and none of its producers has an open transaction or a marker from a coordinator.
    pub(super) fn has_no_transactions(&self, offset: Offset) -> Result<bool> {
        let opened = open_bounded(&*self.fs, &self.path(offset), snapshot::BYTES_MAX)?;
        let Some(Ok((file, len))) = opened else {
            return Ok(false);
        };
        let mut has_transactions = false;
        let read =
            snapshot::read_entries(len, &mut |to, at| file.read_at(to, at), &mut |stored| {
                let producer = stored.entry();
                has_transactions |=
                    producer.coordinator_epoch != -1 || producer.txn_first_offset.is_some();
            })?;
        Ok(read.is_ok() && !has_transactions)
    }

    /// Whether a snapshot has no producers. Losing such a file loses nothing.
    pub(super) fn is_snapshot_empty(&self, offset: Offset) -> Result<bool> {
        match self.fs.stat(&self.path(offset)) {
            Err(e) if e.is_not_found() => Ok(false),
            found => Ok(found?.len == snapshot::HEADER_BYTES as u64),
        }
    }

    /// Takes a snapshot cheaply, by renaming the last one to the present offset. Returns whether there is now a snapshot of the present
    /// state.
    ///
    /// The last snapshot must be above `base`, the base offset of the active segment, because the snapshots at base offsets must stay.
    /// And neither the present state nor that snapshot may have producers. The file is then valid under either name, so nothing needs a
    /// sync.
    pub(super) fn reuse_snapshot(&mut self, base: Offset) -> Result<bool> {
        let last = self.last_snapshot;
        if self.map_end <= last {
            return Ok(true);
        }
        if last <= base || !self.producers.is_empty() || !self.is_snapshot_empty(last)? {
            return Ok(false);
        }
        self.fs.rename(&self.path(last), &self.path(self.map_end))?;
        self.snapshots.remove(&last);
        self.snapshots.insert(self.map_end);
        self.last_snapshot = self.map_end;
        Ok(true)
    }

    /// Whether the log may omit its snapshot. It must not follow Kafka, and it must have neither producers nor snapshots. It must
    /// also be a single segment from offset 0, so short that a replay costs no more than reading a snapshot.
    pub(super) fn needs_no_snapshot(&self, config: &LogConfig, segments: &[Arc<Segment>]) -> bool {
        let is_short = |only: &Segment| {
            only.base_offset() == Offset::ZERO && only.size_bytes() <= REPLAYED_BYTES_MAX
        };
        !config.rules.follows_kafka
            && self.producers.is_empty()
            && self.snapshots.is_empty()
            && matches!(segments, [only] if is_short(only))
    }

    /// Whether there are no producers, and the only snapshot is that of the present state.
    pub(super) fn has_only_empty_snapshot(&self) -> bool {
        self.producers.is_empty() && self.snapshots.iter().eq([&self.map_end])
    }

    /// The offset of the snapshot of the present state, if there is one.
    pub(super) fn current_offset(&self) -> Option<Offset> {
        self.snapshots
            .contains(&self.map_end)
            .then_some(self.map_end)
    }

    /// The file of that snapshot.
    pub(super) fn current_snapshot(&self) -> Option<PathBuf> {
        self.current_offset().map(|offset| self.path(offset))
    }

    /// Returns the snapshot that still needs a sync, which is then the caller's task.
    pub(super) fn take_unsynced(&mut self) -> Option<Arc<dyn File>> {
        self.unsynced.take()
    }

    /// The snapshot at `offset`, if it still needs a sync.
    pub(super) fn unsynced_at(&self, offset: Offset) -> Option<&Arc<dyn File>> {
        if self.unsynced_offset == offset {
            self.unsynced.as_ref()
        } else {
            None
        }
    }

    /// Takes back a snapshot whose sync has failed. There cannot be a later one, because a roll waits for that sync.
    pub(super) fn put_back_unsynced(&mut self, file: Arc<dyn File>) {
        self.unsynced.get_or_insert(file);
    }

    pub(super) fn remove(&mut self, offset: Offset) -> Result<()> {
        remove_file_if_exists(&*self.fs, &self.path(offset))?;
        self.forget(offset);
        Ok(())
    }

    /// Forgets a deleted snapshot, and closes it if it awaits a sync: an open descriptor would keep its disk blocks.
    fn forget(&mut self, offset: Offset) {
        self.snapshots.remove(&offset);
        if self.unsynced_offset == offset {
            self.unsynced = None;
        }
    }

    /// The offsets of the snapshots at or below `offset`.
    pub(super) fn snapshots_upto(&self, offset: Offset) -> impl DoubleEndedIterator<Item = Offset> {
        self.snapshots.range(..=offset).copied()
    }

    pub(super) fn remove_below(&mut self, limit: Offset) -> Result<()> {
        while let Some(&oldest) = self.snapshots.range(..limit).next() {
            self.remove(oldest)?;
        }
        Ok(())
    }

    /// Renames the snapshot of a deleted segment to `.deleted`, for later removal (tests/spec/state.md 6.3).
    pub(super) fn retire(&mut self, offset: Offset) -> Result<()> {
        if self.snapshots.contains(&offset) {
            let file = SegmentFile::live(offset, SegmentFileKind::Snapshot);
            let retired = self.dir.join(file.in_state(FileState::Deleted).name());
            match self.fs.rename(&self.path(offset), &retired) {
                Err(e) if e.is_not_found() => {}
                other => other?,
            }
            self.forget(offset);
        }
        Ok(())
    }

    /// Removes all snapshots and producers, and starts with an empty state at `start` (tests/spec/log.md 8.7).
    pub(super) fn restart_at(&mut self, start: Offset) -> Result<()> {
        self.producers.clear();
        self.remove_below(Offset::MAX)?;
        self.map_end = start;
        self.last_snapshot = Offset::ZERO;
        Ok(())
    }

    /// Removes the known snapshots that are not at the base offset of a segment. The newest of these *strays* stays if it is beyond every
    /// base offset, as the snapshot of a clean shutdown is (tests/spec/state.md 6.4).
    pub(super) fn remove_known_strays(&mut self, segment_bases: &[Offset]) -> Result<()> {
        debug_assert!(segment_bases.is_sorted());
        let is_stray = |offset: &Offset| segment_bases.binary_search(offset).is_err();
        let mut strays: Vec<_> = self.snapshots.iter().copied().filter(is_stray).collect();
        if strays.last() >= segment_bases.iter().max() {
            strays.pop();
        }
        for stray in strays {
            self.remove(stray)?;
        }
        Ok(())
    }

    /// Removes the snapshots that the next startup would remove: the strays, and those outside the `range`. Call it once there is a
    /// snapshot at the log end.
    ///
    /// A log without records keeps those outside its empty `range`, because none would be left. Kafka would then assume at startup that
    /// they were lost, and write new ones.
    pub(super) fn tidy(&mut self, segment_bases: &[Offset], range: RebuildRange) -> Result<()> {
        self.snapshots = self.list_snapshots()?;
        self.remove_known_strays(segment_bases)?;
        if range.end > range.start {
            self.drop_out_of_range(range)?;
        }
        Ok(())
    }

    /// Rebuilds the state up to `range.end` from the newest valid snapshot and the batches after it. Writes snapshots at the base
    /// offsets of the last two segments and at the end (tests/spec/state.md 6.5-6.7).
    pub(super) fn rebuild(
        &mut self,
        segments: &[Arc<Segment>],
        range: RebuildRange,
        shutdown: Shutdown,
        notes: &mut LoadNotes,
    ) -> Result<()> {
        self.rebuild_unsaved(segments, range, shutdown, notes)?;
        self.take_snapshot(Durability::Synced)
    }

    /// As [`Self::rebuild`], without the snapshot at the end.
    pub(super) fn rebuild_unsaved(
        &mut self,
        segments: &[Arc<Segment>],
        range: RebuildRange,
        shutdown: Shutdown,
        notes: &mut LoadNotes,
    ) -> Result<()> {
        let nth_last_base = |n| segments.iter().nth_back(n).map(|s| s.base_offset());
        // The base offsets of the last two segments, at which snapshots are still to be written.
        let mut snapshot_at = [nth_last_base(1), nth_last_base(0)];
        // After a clean shutdown without snapshots, Kafka assumes that there are no producers, and writes empty snapshots. klog writes
        // the same files, but with the producers that it finds in the batches (docs/reference/compatibility.md D49).
        let lacks_snapshots = self.snapshots.is_empty() && shutdown == Shutdown::Clean;
        // After a truncation, the state in memory is still at or beyond `range.end`. If it has no producers, Kafka assumes that the state
        // at `range.end` has none either, and replays no batch (tests/spec/state.md 6.7). With `lacks_snapshots`, the replay always runs.
        let skips_replay =
            !lacks_snapshots && self.producers.is_empty() && self.map_end >= range.end;
        self.drop_out_of_range(range)?;
        if lacks_snapshots {
            self.producers.clear();
            self.last_snapshot = Offset::ZERO;
            // Kafka writes the snapshots of `snapshot_at` even if they are at or below the log start offset. The replay starts at that
            // offset and would miss them, so they are written here, empty.
            for pending in &mut snapshot_at {
                if let Some(base) = pending.take_if(|base| *base <= range.start) {
                    self.map_end = base;
                    self.take_snapshot(Durability::Synced)?;
                }
            }
            self.map_end = range.start;
        } else if self.map_end != range.end {
            // The state in memory is for another offset. Start again from a snapshot.
            if self.snapshots.is_empty() && range.uses_first_snapshot {
                // If `restore_first_snapshot` has found no space, only the memory knows the producers of deleted batches.
                self.producers = self.producers.only_below(range.start);
            } else {
                self.producers.clear();
            }
            self.load_newest(range, shutdown, notes)?;
        } else {
            self.raise_start(range.start, range);
        }
        if range.end > self.map_end && !skips_replay {
            self.replay(segments, range, &snapshot_at, notes)?;
        }
        self.map_end = range.end;
        Ok(())
    }

    /// Removes the snapshots beyond `range.end`, and those up to `range.start` that are not used.
    fn drop_out_of_range(&mut self, range: RebuildRange) -> Result<()> {
        // The `max` keeps `below` and `above` from overlapping.
        let last_kept = range.end.max(range.start);
        let below = self.snapshots.range(..=range.start);
        let above = self
            .snapshots
            .range((Bound::Excluded(last_kept), Bound::Unbounded));
        let mut unused: Vec<Offset> = below.chain(above).copied().collect();
        if range.uses_first_snapshot
            && unused.contains(&range.start)
            && !self.is_snapshot_empty(range.start)?
        {
            unused.retain(|offset| *offset != range.start);
        }
        unused
            .into_iter()
            .try_for_each(|offset| self.remove(offset))
    }

    /// Loads the newest valid snapshot, and removes the corrupt ones after it. If there is none, the state starts empty at
    /// `range.start`.
    fn load_newest(
        &mut self,
        range: RebuildRange,
        shutdown: Shutdown,
        notes: &mut LoadNotes,
    ) -> Result<()> {
        while let Some(&newest) = self.snapshots.last() {
            if shutdown == Shutdown::Unclean && self.durable != Some(newest) {
                // A roll leaves the sync of its snapshot to the next flush. That flush may have failed or never run, so the snapshot may
                // be only in the page cache.
                match self.fs.open(&self.path(newest), OpenMode::Read) {
                    // `load_snapshot` reports the missing file.
                    Err(e) if e.is_not_found() => {}
                    Err(e) => return Err(e),
                    // The snapshot is empty, so its sync can wait.
                    Ok(file) if file.len()? == snapshot::HEADER_BYTES as u64 => {
                        self.inherited = Some(newest);
                    }
                    // Sync the file and discard its cached pages, so that the read below sees what the disk holds.
                    Ok(file) => file.drop_cache()?,
                }
            }
            match self.load_snapshot(newest, range.now)? {
                Ok(()) => {
                    self.map_end = newest;
                    self.last_snapshot = newest;
                    return Ok(());
                }
                Err(e) => {
                    notes.note(
                        FindingKind::Repaired,
                        format!("removed the producer snapshot at {newest}: {e}"),
                    );
                    self.remove(newest)?;
                }
            }
        }
        self.map_end = range.start;
        self.last_snapshot = range.start;
        Ok(())
    }

    /// Loads the producers of a snapshot. The outer error is an I/O error. The inner one reports corruption, and nothing is loaded then.
    fn load_snapshot(&mut self, offset: Offset, now: TimestampMs) -> Result<Result<()>> {
        let (file, len) = match open_bounded(&*self.fs, &self.path(offset), snapshot::BYTES_MAX)? {
            // A missing file is reported like an empty one, which is corrupt.
            None => return Ok(snapshot::parse(&[]).map(drop)),
            Some(Err(e)) => return Ok(Err(e)),
            Some(Ok(opened)) => opened,
        };
        let mut loading = self.producers.load(now, self.expiration_ms);
        let read = snapshot::read_entries(len, &mut |to, at| file.read_at(to, at), &mut |stored| {
            loading.take(&stored.entry());
        });
        drop(loading);
        if !matches!(read, Ok(Ok(()))) {
            // The checksum is verified before any entry is loaded, but the read can still fail halfway: the owner of a read-only log may
            // truncate the file meanwhile.
            self.producers.clear();
        }
        read
    }

    /// Replays the batches from `map_end` to `range.end`. Takes a snapshot before each segment whose base offset is in `snapshot_at`.
    fn replay(
        &mut self,
        segments: &[Arc<Segment>],
        range: RebuildRange,
        snapshot_at: &[Option<Offset>; 2],
        notes: &mut LoadNotes,
    ) -> Result<()> {
        let above = segments.partition_point(|s| s.base_offset() <= range.end);
        let end_segment_base = above.checked_sub(1).map(|i| segments[i].base_offset());
        for segment in segments::range(segments, self.map_end, range.end) {
            let base = segment.base_offset();
            let start = base.max(self.map_end).max(range.start);
            self.map_end = start;
            if snapshot_at.contains(&Some(base)) {
                self.take_snapshot(Durability::Synced)?;
            }
            let mut replay = Replay::default();
            let holds_end = end_segment_base == Some(base);
            self.replay_segment(segment, start, holds_end, range.end, &mut replay, notes)?;
            replay.merge_into(&mut self.producers);
            self.date_replayed(segment, start, range)?;
        }
        Ok(())
    }

    /// Sets the time of the last append, by which a producer expires, for those whose batches were just replayed from offset `from` of
    /// `segment`. The real time is not stored, so the file's modification time is used. No append was later, so no producer expires early.
    pub(super) fn date_replayed(
        &mut self,
        segment: &Segment,
        from: Offset,
        range: RebuildRange,
    ) -> Result<()> {
        if range.dates_producers && !self.producers.is_empty() {
            match segment.modified() {
                // The owner of a read-only log has just deleted the segment.
                Err(e) if e.is_not_found() => {}
                modified => self.producers.note_replay(from, modified?.min(range.now)),
            }
        }
        Ok(())
    }

    /// Replays the batches of a segment, starting with the one that contains `start`. If the segment `holds_end`, the replay stops before
    /// the batch that contains `end`.
    fn replay_segment(
        &mut self,
        segment: &Arc<Segment>,
        start: Offset,
        holds_end: bool,
        end: Offset,
        replay: &mut Replay,
        notes: &mut LoadNotes,
    ) -> Result<()> {
        let scan = BatchScan::headers(Arc::clone(segment.file()), 0..segment.size_bytes());
        let mut reader = segment.reader_near(scan, start, Offset::MAX, Consumer::Lookup)?;
        loop {
            match reader.step_to(start)? {
                Step::Batch(scanned) if holds_end && scanned.header.last_offset >= end => {
                    return Ok(());
                }
                Step::Batch(scanned) if scanned.header.has_producer_id() => {
                    // The scan reads only headers and checks no CRC. A batch that opens a transaction is the exception: with a corrupt
                    // producer id or attribute, it would open a transaction that no marker ever ends.
                    if replay.opens_txn(&self.producers, &scanned.header)
                        && !reader.has_valid_crc(&scanned)?
                    {
                        let offset = scanned.header.base_offset;
                        notes.note(
                            FindingKind::Ignored,
                            format!(
                                "the producer state omits the corrupt batch at offset {offset}"
                            ),
                        );
                        continue;
                    }
                    replay.batch(
                        &self.producers,
                        &scanned.header,
                        reader.marker_of(&scanned)?.as_ref(),
                        notes,
                    );
                }
                Step::Batch(_) => {}
                // Corruption in flushed data is for readers to report; it does not keep the log from opening.
                Step::Corrupt(lost) => {
                    let base = segment.base_offset();
                    let text = format!("the producer state omits a part of segment {base}: {lost}");
                    notes.note(FindingKind::Ignored, text);
                    // The corrupt range may have held transaction markers, which matter only below `end`. They are applied directly to
                    // `self.producers`, so the changes collected so far must be merged first.
                    if lost.offsets.start < end {
                        std::mem::take(replay).merge_into(&mut self.producers);
                        self.replay_lost_markers(segment, &lost, notes)?;
                    }
                }
                Step::End => return Ok(()),
            }
        }
    }

    /// Ends the transactions whose markers are known to be in a corrupt range. Left open, they would block committed reads, and
    /// share the outcome of their producer's next transaction.
    #[cold]
    fn replay_lost_markers(
        &mut self,
        segment: &Arc<Segment>,
        lost: &Corruption,
        notes: &mut LoadNotes,
    ) -> Result<()> {
        let markers = match LostMarkers::of(segment, lost)? {
            LostMarkers::None => Vec::new(),
            LostMarkers::Restored(marker) => vec![marker],
            // The transaction index may still prove that some of the open transactions ended in the range.
            LostMarkers::Unknown => {
                let open = replay::open_txns(&self.producers).collect();
                proven_markers(&*self.fs, &self.dir, segment, open, &lost.offsets)?
            }
        };
        for marker in &markers {
            let batch = Batch::new(marker)?;
            replay::apply(&mut self.producers, batch.header(), Some(&batch), notes);
        }
        Ok(())
    }

    /// Replays one stored batch into the producers and `epochs`. `marker` is the whole batch, if it may be a transaction marker. Returns
    /// the index entry of a transaction that it aborts.
    pub(super) fn apply(
        &mut self,
        epochs: &mut EpochCache,
        header: &BatchHeader,
        marker: Option<&Batch<'_>>,
        notes: &mut LoadNotes,
    ) -> Option<AbortedTxn> {
        if header.is_v2() {
            let _ = epochs.assign_recovered(header.leader_epoch, header.base_offset);
            self.map_end = header.last_offset.next();
        }
        replay::apply(&mut self.producers, header, marker, notes)
    }

    /// The offset of the newest snapshot that is not beyond `offset`.
    pub(super) fn snapshot_until(&self, offset: Offset) -> Option<Offset> {
        self.snapshots.range(..=offset).next_back().copied()
    }

    /// Forgets the snapshots above `offset` without deleting their files, so that a rebuild neither uses nor deletes them. Returns their
    /// offsets. The caller deletes them later.
    pub(super) fn set_aside_above(&mut self, offset: Offset) -> BTreeSet<Offset> {
        self.snapshots.split_off(&offset.saturating_next())
    }
}

/// Writes the snapshot of a state under its final name.
pub(super) fn write_snapshot(
    fs: &dyn FileSystem,
    path: &Path,
    producers: &Producers,
) -> Result<Arc<dyn File>> {
    // The file is truncated first, so that no byte of an older, longer one remains (tests/spec/hard-cases.md HC18).
    let file = fs.open(path, OpenMode::Truncate)?;
    snapshot::write_pieces(|| producers.stored(), &mut |piece, at| {
        file.write_at(piece, at)
    })
    // Otherwise every roll that fails on a full disk would leave a corrupt snapshot.
    .inspect_err(|_| drop(fs.remove_file(path)))?;
    Ok(file)
}

/// Whether the directory was shut down cleanly.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shutdown {
    /// It had a clean-shutdown marker.
    Clean,
    /// It had none, so its logs need recovery.
    Unclean,
}
