//! Creates and opens segments, and checks their indexes and their last batches.
//!
//! The offset and time indexes are derived from the log, so an invalid one is rebuilt and is never an error. A small index is checked
//! completely when the log is loaded. Of a large one, only the first and last entries are checked then, and the rest before they are
//! first searched.
//!
//! Implements tests/spec/log.md 2.23, W8, 8.11 and tests/spec/hard-cases.md HC11, HC12.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU8, AtomicU64};

use arc_swap::ArcSwap;
use once_cell::sync::OnceCell;

use super::index::{ClosedIndexes, GrowingIndexes, IndexView, Indexes, TimeSlot};
use super::index_access::is_unreadable;
use super::index_pages::EntryCheck;
use super::scan::{BatchScan, Scanned};
use super::time::MaxTimestamp;
use super::write::SegmentWriter;
use super::{BatchReader, Consumer, IndexCapacity, Segment, SegmentOptions, path_of, remove_files};
use crate::error::{Error, ErrorKind, Result};
use crate::format::batch::BatchHeader;
use crate::format::names::{FileState, SegmentFile, SegmentFileKind};
use crate::format::offset_index::{self, OffsetEntry};
use crate::format::time_index::{self, TimeEntry};
use crate::io::sync::Mutex;
use crate::io::{File, FileSystem, OpenMode};
use crate::types::{MAX_RELATIVE_OFFSET, Offset, TimestampMs, to_usize};

/// Index files up to this size are checked completely when a log is loaded.
const CHECKED_WHOLE_BYTES: u64 = 64 * 1024;

/// The result of checking a segment's offset and time index files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IndexFiles {
    /// Both files passed the checks. Of a large file, only the first and last entries were checked.
    Sane,
    /// The offset index is missing. Kafka then recovers the segment, regardless of the recovery point.
    OffsetIndexMissing,
    /// The time index is missing, or an index is unreadable, is corrupt or contradicts the log. Both must be rebuilt.
    Wrong,
}

/// How much of the offset index a check can use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Coverage {
    Whole,
    /// The first and the last entry.
    Ends,
}

impl Segment {
    /// Creates a new segment. With `preallocate_bytes`, the `.log` file is extended to that length at once.
    pub fn create(
        fs: &Arc<dyn FileSystem>,
        dir: &Arc<Path>,
        base_offset: Offset,
        options: SegmentOptions,
        preallocate_bytes: Option<u64>,
        now: TimestampMs,
    ) -> Result<SegmentWriter> {
        let state = FileState::Live;
        Self::create_in_state(fs, dir, base_offset, options, preallocate_bytes, now, state)
    }

    /// Creates a segment whose files have the suffix `.cleaned`, as the cleaner's output has until it replaces the old segments.
    /// First deletes any files that an earlier attempt has left.
    pub fn create_cleaned(
        fs: &Arc<dyn FileSystem>,
        dir: &Arc<Path>,
        base_offset: Offset,
        options: SegmentOptions,
        preallocate_bytes: Option<u64>,
        now: TimestampMs,
    ) -> Result<SegmentWriter> {
        let state = FileState::Cleaned;
        remove_files(&**fs, dir, base_offset, state)?;
        Self::create_in_state(fs, dir, base_offset, options, preallocate_bytes, now, state)
    }

    fn create_in_state(
        fs: &Arc<dyn FileSystem>,
        dir: &Arc<Path>,
        base_offset: Offset,
        options: SegmentOptions,
        preallocate_bytes: Option<u64>,
        now: TimestampMs,
        state: FileState,
    ) -> Result<SegmentWriter> {
        let log = SegmentFile::live(base_offset, SegmentFileKind::Log).in_state(state);
        let file = fs.open(&dir.join(log.name()), OpenMode::Truncate)?;
        if let Some(bytes) = preallocate_bytes {
            file.set_len(bytes)?;
        }
        let mut segment = Self::from_file(fs, dir, base_offset, options, file, 0, now);
        segment.state = AtomicU8::new(state.number());
        segment.indexes =
            ArcSwap::from_pointee(Indexes::Growing(Box::new(segment.empty_indexes())));
        let writer = SegmentWriter::new(Arc::new(segment), false)?;
        Ok(writer.preallocated(preallocate_bytes.unwrap_or(0)))
    }

    /// Opens an existing segment for reading. Its indexes are opened when first used.
    pub fn open(
        fs: &Arc<dyn FileSystem>,
        dir: &Arc<Path>,
        base_offset: Offset,
        options: SegmentOptions,
        now: TimestampMs,
    ) -> Result<Arc<Self>> {
        let path = path_of(dir, base_offset, SegmentFileKind::Log);
        let file = fs.open(&path, OpenMode::ReadWrite)?;
        let size_bytes = file.len()?;
        if size_bytes > u64::from(MAX_RELATIVE_OFFSET) {
            let text = format!(
                "{} has {size_bytes} bytes; a segment has at most 2147483647",
                path.display()
            );
            return Err(Error::new(ErrorKind::TooLarge, text).in_file(&path));
        }
        let segment = Self::from_file(fs, dir, base_offset, options, file, size_bytes, now);
        Ok(Arc::new(segment))
    }

    fn from_file(
        fs: &Arc<dyn FileSystem>,
        dir: &Arc<Path>,
        base_offset: Offset,
        options: SegmentOptions,
        file: Arc<dyn File>,
        size_bytes: u64,
        created: TimestampMs,
    ) -> Self {
        Self {
            fs: Arc::clone(fs),
            dir: Arc::clone(dir),
            base_offset,
            options,
            file,
            state: AtomicU8::new(FileState::Live.number()),
            size_bytes: AtomicU64::new(size_bytes),
            created: AtomicI64::new(created.0),
            max_timestamp: Mutex::new(None),
            max_timestamp_check: Mutex::new(super::time::MaxTimestampCheck::Done(None)),
            indexes: ArcSwap::from_pointee(Indexes::Closed(OnceCell::new())),
            may_rewrite_indexes: Mutex::new(true),
            txn_index: Mutex::default(),
        }
    }

    /// Runs the cheap checks of the index files. An invalid transaction index fails with CORRUPT_INDEX.
    pub fn check_index_files(self: &Arc<Self>) -> Result<IndexFiles> {
        self.check_txn_index()?;
        match self.check_offset_and_time_index() {
            Err(e) if is_unreadable(&e) => Ok(IndexFiles::Wrong),
            checked => checked,
        }
    }

    fn check_offset_and_time_index(&self) -> Result<IndexFiles> {
        let Some(offsets) = self.open_index_file(SegmentFileKind::OffsetIndex)? else {
            return Ok(IndexFiles::OffsetIndexMissing);
        };
        let Some(times) = self.open_index_file(SegmentFileKind::TimeIndex)? else {
            return Ok(IndexFiles::Wrong);
        };
        let offset_bytes = read_for_check(&*offsets, offset_index::ENTRY_BYTES)?;
        let time_bytes = read_for_check(&*times, time_index::ENTRY_BYTES)?;
        let is_read_whole = offsets.len()? == offset_bytes.len() as u64;
        let coverage = if is_read_whole {
            Coverage::Whole
        } else {
            Coverage::Ends
        };
        if !self.offset_check().accepts(&offset_bytes) || !self.time_check().accepts(&time_bytes) {
            return Ok(IndexFiles::Wrong);
        }
        let read = ClosedIndexes::in_memory(self.base_offset, &offset_bytes, &time_bytes);
        if !self.agrees_with_log(&read, coverage)? {
            return Ok(IndexFiles::Wrong);
        }
        Ok(IndexFiles::Sane)
    }

    /// Opens an index file for reading. Returns `None` if it is missing.
    pub(super) fn open_index_file(&self, kind: SegmentFileKind) -> Result<Option<Arc<dyn File>>> {
        match self.fs.open(&self.path(kind), OpenMode::Read) {
            Ok(file) => Ok(Some(file)),
            Err(e) if e.is_not_found() => Ok(None),
            Err(e) => Err(e),
        }
    }

    /// Returns the check that offset index entries are in order and point into the segment.
    pub(super) fn offset_check(&self) -> EntryCheck {
        EntryCheck {
            is_sane: offset_index::is_sane,
            base_offset: self.base_offset,
            log_bytes: self.size_bytes(),
        }
    }

    /// Returns the check that time index entries are in order, and have offsets that a segment with this base offset can store.
    pub(super) fn time_check(&self) -> EntryCheck {
        fn is_sane(entries: &[u8], base_offset: Offset, _log_bytes: u64) -> bool {
            let offset_span = i64::from(MAX_RELATIVE_OFFSET) + 1;
            let end = Offset(base_offset.0.saturating_add(offset_span));
            time_index::is_sane(entries, base_offset, end)
        }
        EntryCheck {
            is_sane,
            ..self.offset_check()
        }
    }

    /// Returns whether indexes that are internally consistent also agree with the log. The last entry of each index must match its
    /// batch, and the time index may be empty only if the first batch has no timestamp.
    pub(super) fn agrees_with_log(
        &self,
        indexes: &ClosedIndexes,
        coverage: Coverage,
    ) -> Result<bool> {
        let mut scan = BatchScan::headers(Arc::clone(&self.file), 0..self.size_bytes());
        self.agrees_with_scan(indexes, coverage, &mut scan)
    }

    /// As [`Self::agrees_with_log`]. If the last time entry is compared with its batch, `scan` is left after that batch.
    pub(super) fn agrees_with_scan(
        &self,
        indexes: &ClosedIndexes,
        coverage: Coverage,
        scan: &mut BatchScan,
    ) -> Result<bool> {
        let indexes = IndexView::Closed(indexes);
        if let Some(last) = indexes.last_offset()? {
            // The last entry could point too far into the file, beyond a batch that already reaches its offset. A lookup would then miss
            // that batch. To detect this, scan from the entry before the last. If only the ends of the index were read, that entry is
            // unknown, so only the batch of the last entry is checked.
            let from = match coverage {
                Coverage::Whole => indexes.search_offsets(|e| e.offset < last.offset)?.before,
                Coverage::Ends => Some(last),
            };
            if !self.points_to_its_batch(last, from.map_or(0, |e| u64::from(e.position)))? {
                return Ok(false);
            }
        }
        match indexes.last_time()? {
            // An empty time index is right if the segment has no batch, or if the timestamp of its first batch is unset.
            None => {
                let first = self.first_batch_timestamp()?;
                Ok(!first.is_some_and(TimestampMs::is_some))
            }
            // Only the first and last offset entries were read, so finding the batch of the time entry would take a long scan. Accept it.
            Some(_) if coverage == Coverage::Ends => Ok(true),
            Some(entry) => match Self::batch_of(&indexes, entry.offset, scan)? {
                Some(batch) if batch.header.max_timestamp == entry.timestamp => Ok(true),
                // A corrupt batch is no evidence against the index, and one derived from it would have its wrong timestamp.
                Some(batch) => Ok(!scan.has_valid_crc(&batch)?),
                None => Ok(false),
            },
        }
    }

    /// Uses `indexes` to find the first batch that reaches `offset`. Returns `None` if the scan meets corruption.
    fn batch_of(
        indexes: &IndexView<'_>,
        offset: Offset,
        scan: &mut BatchScan,
    ) -> Result<Option<Scanned>> {
        let floor = indexes.unchecked_floor_offset(offset)?;
        scan.move_to(floor.map_or(0, |e| u64::from(e.position)).min(scan.end()));
        loop {
            match scan.next_batch() {
                Ok(Some(scanned)) if scanned.header.last_offset < offset => {}
                Ok(found) => return Ok(found),
                Err(e) if e.is_corrupt_data() => return Ok(None),
                Err(e) => return Err(e),
            }
        }
    }

    /// Returns whether an offset index entry points to the batch that ends with its offset (tests/spec/hard-cases.md HC11). If the
    /// offset is in a gap, the entry may point to the first batch after the gap, because no lookup then misses a record.
    ///
    /// The scan starts at `from`, which must be the position of a batch at or before the entry.
    fn points_to_its_batch(&self, entry: OffsetEntry, from: u64) -> Result<bool> {
        let mut scan = BatchScan::headers(Arc::clone(&self.file), from..self.size_bytes());
        let position = u64::from(entry.position);
        loop {
            match scan.next_batch() {
                // A batch before the entry's position must end below the entry's offset.
                Ok(Some(scanned)) if scanned.position < position => {
                    if scanned.header.last_offset >= entry.offset {
                        return Ok(false);
                    }
                }
                // The next batch must start exactly at that position, and end with the offset or follow the gap that contains it.
                Ok(Some(scanned)) => {
                    let header = &scanned.header;
                    let is_its_batch =
                        header.last_offset == entry.offset || header.base_offset > entry.offset;
                    return Ok(scanned.position == position && is_its_batch);
                }
                Ok(None) => return Ok(false),
                Err(e) if e.is_corrupt_data() => return Ok(false),
                Err(e) => return Err(e),
            }
        }
    }

    /// Rebuilds the offset and time index files from the `.log` file, which is not changed (tests/spec/log.md 8.4).
    pub fn rebuild_indexes(&self) -> Result<()> {
        let (offsets, times) = self.derive_indexes()?.encode();
        self.rewrite_index_files(&offsets, &times, OpenMode::Truncate)?;
        // Forget what was read from the old files. The next use reads the new ones.
        *self.max_timestamp.lock() = None;
        self.indexes
            .store(Arc::new(Indexes::Closed(OnceCell::new())));
        Ok(())
    }

    /// Derives from the batch headers the entries that recovery would write. Batches after a corrupt range are included, because
    /// retention relies on the largest timestamp.
    pub(super) fn derive_indexes(&self) -> Result<GrowingIndexes> {
        let derived = self.empty_indexes();
        let mut entries = IndexBuilder::new(self.base_offset, self.options.index_interval_bytes);
        let mut reader = self.reader(Offset::MAX, Consumer::Lookup);
        while let Some(scanned) = reader.next_intact()? {
            entries.add_batch(&derived, &scanned.header, scanned.position);
        }
        entries.finish(&derived);
        Ok(derived)
    }

    /// Opens the segment for appending. The caller must have checked its index files.
    pub fn into_writer(self: Arc<Self>) -> Result<SegmentWriter> {
        let capacity = IndexCapacity::of_bytes(self.options.index_bytes_max);
        let growing = self.with_indexes(|view| {
            let is_closed = matches!(view, IndexView::Closed(_));
            Ok(is_closed.then(|| GrowingIndexes::continuing(capacity, view)))
        })?;
        // Entries that were just loaded from the index files need not be written back.
        let files_are_current = growing.is_some();
        if let Some(growing) = growing {
            self.indexes
                .store(Arc::new(Indexes::Growing(Box::new(growing))));
        }
        SegmentWriter::new(self, files_are_current)
    }

    /// Checks the end of the log (tests/spec/hard-cases.md HC12). From the last index entry on, every batch must have a valid CRC,
    /// offsets must increase, and the last batch must end at the end of the file. The inner error describes the first violation.
    ///
    /// `recovery_point` is an offset at which a batch is known to end, or -1. It can reveal a corrupt base offset in the last batch.
    pub(crate) fn check_tail(
        &self,
        recovery_point: Offset,
    ) -> Result<std::result::Result<(), String>> {
        let entry = self.with_indexes(|indexes| indexes.last_offset())?;
        let position = entry.map_or(0, |e| u64::from(e.position));
        let mut scan = BatchScan::new(Arc::clone(&self.file), position..self.size_bytes());
        // The lowest offset that the first scanned batch may have. The index entry has that batch's last offset, and a header of magic 2
        // has the distance from there to the base offset. Otherwise only the segment's base offset is known.
        let first = match (entry, scan.frame_at(position)?) {
            (Some(entry), Ok(first)) if first.header.is_v2() => {
                entry.offset + -i64::from(first.header.last_offset_delta())
            }
            _ => self.base_offset,
        };
        let mut reader = BatchReader::new(scan, first..Offset::MAX, Consumer::Recovery)
            .with_recovery_point(recovery_point);
        Ok(match reader.next_corruption()? {
            Some(lost) => Err(lost.to_string()),
            None => Ok(()),
        })
    }

    /// Returns the offset after the last batch, according to the headers from the last index entry on. Validates nothing, and does not
    /// load the indexes.
    pub(crate) fn estimate_next_offset(&self) -> Result<Offset> {
        // If the index is missing, empty or unreadable, `stored` stays zero, and the scan starts at position 0.
        let mut stored = [0; offset_index::ENTRY_BYTES];
        if let Some(index) = self.open_index_file(SegmentFileKind::OffsetIndex)? {
            let last_entry_at = index.len()?.saturating_sub(stored.len() as u64);
            if let Err(e) = index.read_at(&mut stored, last_entry_at)
                && !is_unreadable(&e)
            {
                return Err(e);
            }
        }
        let entry = OffsetEntry::decode(&stored, 0, self.base_offset);
        let mut scan = BatchScan::headers(Arc::clone(&self.file), 0..self.size_bytes())
            .expecting(self.options.index_interval_bytes);
        let mut position = entry.map_or(0, |e| u64::from(e.position));
        // The entry is unchecked. If no batch starts at its position, scan the whole segment.
        if scan.frame_at(position)?.is_err() {
            position = 0;
        }
        let mut next = self.base_offset;
        while let Ok(scanned) = scan.frame_at(position)? {
            position = scanned.end();
            next = scanned.header.last_offset.saturating_next();
        }
        Ok(next)
    }
}

/// Reads the part of an index file that is checked when the log is loaded: all of a small file, or the first and last entries of a
/// large one.
fn read_for_check(file: &dyn File, entry_bytes: usize) -> Result<Vec<u8>> {
    let len = file.len()?;
    let ends_in_partial_entry = !len.is_multiple_of(entry_bytes as u64);
    if len <= CHECKED_WHOLE_BYTES || ends_in_partial_entry {
        // A large file gets here only if it ends in a partial entry. It is then invalid, so reading its start is enough.
        let mut bytes = vec![0; to_usize(len.min(CHECKED_WHOLE_BYTES + 1))];
        let read = file.read_at(&mut bytes, 0)?;
        bytes.truncate(read);
        // If the file ends in a partial entry, the result must too, so that the check rejects it.
        if ends_in_partial_entry && bytes.len().is_multiple_of(entry_bytes) {
            bytes.push(0);
        }
        return Ok(bytes);
    }
    let mut bytes = vec![0; 2 * entry_bytes];
    let (first, last) = bytes.split_at_mut(entry_bytes);
    file.read_at(first, 0)?;
    file.read_at(last, len - entry_bytes as u64)?;
    Ok(bytes)
}

/// Decides which batches get index entries while a whole segment is scanned, and adds those entries (tests/spec/log.md 2.15). They
/// equal the entries of a writer that wrote the segment without a restart.
pub(super) struct IndexBuilder {
    /// `index.interval.bytes`.
    interval: u64,
    /// The position of the last batch that got an entry.
    last_entry_position: u64,
    /// The largest timestamp so far.
    max: MaxTimestamp,
}

impl IndexBuilder {
    pub(super) fn new(base_offset: Offset, interval: u64) -> Self {
        Self {
            interval,
            last_entry_position: 0,
            max: MaxTimestamp::from_last_entry(None, base_offset),
        }
    }

    /// Continues existing indexes, given the `position` of their last offset entry, and their last time entry.
    pub(super) fn after(self, position: u64, TimeEntry { timestamp, offset }: TimeEntry) -> Self {
        Self {
            last_entry_position: position,
            max: MaxTimestamp { timestamp, offset },
            ..self
        }
    }

    /// Adds entries for the next batch to `indexes`, if they are due.
    pub(super) fn add_batch(
        &mut self,
        indexes: &GrowingIndexes,
        header: &BatchHeader,
        position: u64,
    ) {
        debug_assert!(
            position >= self.last_entry_position,
            "batches must be added in file order"
        );
        self.max.update(header);
        // An entry is due once more than the interval has passed. It stores the position in 32 bits, so a larger position gets none.
        if position - self.last_entry_position > self.interval
            && let Ok(at) = u32::try_from(position)
        {
            indexes.add_offset(OffsetEntry {
                offset: header.last_offset,
                position: at,
            });
            indexes.maybe_add_time(self.max.to_entry(), TimeSlot::Regular);
            self.last_entry_position = position;
        }
    }

    /// Adds the final time entry of a closed segment, and returns the largest timestamp.
    pub(super) fn finish(self, indexes: &GrowingIndexes) -> MaxTimestamp {
        if self.max.timestamp.is_some() {
            indexes.maybe_add_time(self.max.to_entry(), TimeSlot::Reserved);
        }
        self.max
    }
}
