//! The offset and time index of a segment, while it grows and after it was closed. Implements records.md 6.4-6.7, 7.2-7.5.
//!
//! While a segment grows its entries are in memory, where readers find them without a lock while the writer adds more;
//! the files are written when the segment is closed. From then on they are searched there ([`super::index_file`]).

use std::ops::Range;

use once_cell::sync::OnceCell;

use super::entries::{Around, Entries};
use super::index_file::IndexFile;
use crate::error::Result;
use crate::format::offset_index::{self, OffsetEntry};
use crate::format::time_index::{self, TimeEntry};
use crate::types::{Offset, TimestampMs, to_usize};

/// Entries are held as the files have them, which takes the least memory.
type StoredOffset = [u8; offset_index::ENTRY_BYTES];
type StoredTime = [u8; time_index::ENTRY_BYTES];

/// How many entries the indexes of a segment may have (records.md 6.2, 7.2).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IndexCapacity {
    offsets: usize,
    times: usize,
}

impl IndexCapacity {
    /// The capacity of files of this size (`segment.index.bytes`).
    #[must_use]
    pub fn of_bytes(bytes: u64) -> Self {
        Self {
            offsets: to_usize(bytes) / offset_index::ENTRY_BYTES,
            times: to_usize(bytes) / time_index::ENTRY_BYTES,
        }
    }
}

/// The indexes of a segment.
#[derive(Debug)]
pub enum Indexes {
    /// Of the segment that is appended to.
    Growing(Box<GrowingIndexes>),
    /// Of a closed one: opened and checked when first used.
    Closed(OnceCell<ClosedIndexes>),
}

/// Entries in memory. One writer adds, any number of readers look.
#[derive(Debug)]
pub struct GrowingIndexes {
    base_offset: Offset,
    capacity: IndexCapacity,
    offsets: Entries<StoredOffset>,
    times: Entries<StoredTime>,
}

impl GrowingIndexes {
    pub(super) fn new(base_offset: Offset, capacity: IndexCapacity) -> Self {
        Self {
            base_offset,
            capacity,
            offsets: Entries::new([]),
            times: Entries::new([]),
        }
    }

    /// The entries below `target` of other indexes of the same segment (log.md 2.18).
    #[inline]
    pub(super) fn below(
        capacity: IndexCapacity,
        target: Offset,
        view: &IndexView<'_>,
    ) -> Result<Self> {
        let (mut offsets, mut times) = (view.stored_offsets()?, view.stored_times()?);
        offsets.retain(|stored| view.offset(stored).is_some_and(|e| e.offset < target));
        times.retain(|stored| view.time(stored).is_some_and(|e| e.offset < target));
        Ok(Self {
            base_offset: view.base_offset(),
            capacity,
            offsets: Entries::new(offsets),
            times: Entries::new(times),
        })
    }

    /// Whether the offset index takes no further entry (records.md 6.4).
    #[must_use]
    pub fn is_offset_index_full(&self) -> bool {
        self.offsets.count() >= self.capacity.offsets
    }

    /// Whether the time index takes no further entry but the last one of a closed segment (records.md 7.2).
    #[must_use]
    pub fn is_time_index_full(&self) -> bool {
        self.times.count() + 1 >= self.capacity.times
    }

    /// Adds an entry that is due. A full index stays as it is, as does one whose last entry is not below: appending
    /// never fails for an index (log.md 2.7).
    pub(super) fn add_offset(&self, entry: OffsetEntry) {
        let rises = self
            .last_offset()
            .is_none_or(|last| entry.offset > last.offset);
        if rises
            && !self.is_offset_index_full()
            && let Some(stored) = entry.encode(self.base_offset)
        {
            self.offsets.push(stored);
        }
    }

    /// Adds an entry if its timestamp is above the last one (records.md 7.3).
    pub(super) fn maybe_add_time(&self, entry: TimeEntry, room: TimeRoom) {
        let full = match room {
            TimeRoom::Usual => self.is_time_index_full(),
            TimeRoom::LastEntry => false,
        };
        if !full && let Some(stored) = self.if_due(entry) {
            self.times.push(stored);
        }
    }

    fn if_due(&self, entry: TimeEntry) -> Option<StoredTime> {
        let last = self.last_time();
        let rises = entry.timestamp > last.map_or(TimestampMs::NONE, |last| last.timestamp)
            && last.is_none_or(|last| entry.offset >= last.offset);
        entry.encode(self.base_offset).filter(|_| rises)
    }

    fn last_offset(&self) -> Option<OffsetEntry> {
        OffsetEntry::decode(&self.offsets.last()?, 0, self.base_offset)
    }

    pub(super) fn last_time(&self) -> Option<TimeEntry> {
        TimeEntry::decode(&self.times.last()?, 0, self.base_offset)
    }

    /// The bytes of both files.
    pub(super) fn encode(&self) -> (Vec<u8>, Vec<u8>) {
        self.encode_finished(None)
    }

    /// The bytes of both files as they are when the segment is closed: `last_time` is added in the slot kept for it.
    pub(super) fn encode_finished(&self, last_time: Option<TimeEntry>) -> (Vec<u8>, Vec<u8>) {
        let mut offsets = Vec::with_capacity(self.offsets.count());
        offsets.extend(self.offsets.iter());
        let mut times = Vec::with_capacity(self.times.count() + 1);
        times.extend(self.times.iter());
        times.extend(last_time.and_then(|entry| self.if_due(entry)));
        (offsets.into_flattened(), times.into_flattened())
    }

    /// The sizes of what [`Self::encode`] returns.
    pub(super) fn encoded_bytes(&self) -> [usize; 2] {
        [
            self.offsets.count() * size_of::<StoredOffset>(),
            self.times.count() * size_of::<StoredTime>(),
        ]
    }
}

/// The entries of an offset index next to an offset.
#[derive(Clone, Copy, Debug)]
pub(super) struct OffsetSurroundings {
    /// The last one at or below it.
    pub(super) floor: Option<OffsetEntry>,
    /// The first one at or above it.
    pub(super) ceiling: Option<OffsetEntry>,
    /// The one behind that.
    behind: Option<OffsetEntry>,
}

impl OffsetSurroundings {
    /// Whether there is an entry at or below the offset.
    pub(super) fn is_behind_an_entry(&self) -> bool {
        self.floor.is_some()
    }

    /// The bytes from the batch of the last entry at or below the offset up to that of the first one at or above it, or to the
    /// end of the segment. Empty if one entry is both.
    #[inline]
    pub(super) fn below(&self, end: u64) -> Range<u64> {
        let start = self.floor.map_or(0, |e| u64::from(e.position));
        start..self.ceiling.map_or(end, |e| u64::from(e.position))
    }

    /// The bytes from the batch of the first entry at or above the offset up to that of the next one.
    #[inline]
    pub(super) fn above(&self, end: u64) -> Option<Range<u64>> {
        let start = u64::from(self.ceiling?.position);
        let behind = self.behind.map_or(end, |e| u64::from(e.position));
        (start < end).then_some(start..behind.min(end))
    }
}

/// Whether the slot may be used that a time index keeps free for the entry of closing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TimeRoom {
    Usual,
    LastEntry,
}

/// The index files of a closed segment.
#[derive(Debug)]
pub struct ClosedIndexes {
    pub(super) base_offset: Offset,
    pub(super) offsets: IndexFile<{ offset_index::ENTRY_BYTES }>,
    pub(super) times: IndexFile<{ time_index::ENTRY_BYTES }>,
}

impl ClosedIndexes {
    /// Indexes that are not in files.
    pub(super) fn own(base_offset: Offset, offsets: Vec<u8>, times: Vec<u8>) -> Self {
        Self {
            base_offset,
            offsets: IndexFile::Own(offsets),
            times: IndexFile::Own(times),
        }
    }
}

/// Read access to indexes in either state.
pub enum IndexView<'a> {
    /// Entries in memory.
    Growing(&'a GrowingIndexes),
    /// Files.
    Closed(&'a ClosedIndexes),
}

impl IndexView<'_> {
    /// The entry with the largest offset at or below `target`.
    pub fn floor_offset(&self, target: Offset) -> Result<Option<OffsetEntry>> {
        Ok(self.search_offsets(|e| e.offset <= target)?.before)
    }

    /// The entries next to `target`.
    pub(super) fn around_offset(&self, target: Offset) -> Result<OffsetSurroundings> {
        let Around { before, at, behind } = self.search_offsets(|e| e.offset < target)?;
        Ok(OffsetSurroundings {
            floor: at.filter(|e| e.offset == target).or(before),
            ceiling: at,
            behind,
        })
    }

    /// The entry with the largest position at or below `position`.
    pub fn floor_position(&self, position: u64) -> Result<Option<OffsetEntry>> {
        let found = self.search_offsets(|e| u64::from(e.position) <= position)?;
        Ok(found.before)
    }

    /// The entry with the smallest position at or above `position`, by which Kafka bounds the offsets of a read. If that is
    /// the first entry Kafka takes the second (records.md 6.6).
    pub fn bound_above(&self, position: u64) -> Result<Option<OffsetEntry>> {
        let Around { before, at, behind } =
            self.search_offsets(|e| u64::from(e.position) < position)?;
        let is_first = before.is_none() && at.is_some_and(|e| u64::from(e.position) == position);
        Ok(if is_first { behind } else { at })
    }

    /// The last entry of the time index.
    pub fn last_time(&self) -> Result<Option<TimeEntry>> {
        Ok(self.search_times(|_| true)?.before)
    }

    /// The last entry of the offset index.
    pub fn last_offset(&self) -> Result<Option<OffsetEntry>> {
        Ok(self.search_offsets(|_| true)?.before)
    }

    /// How many entries the offset and the time index have.
    #[must_use]
    pub fn entry_counts(&self) -> (usize, usize) {
        match self {
            Self::Growing(g) => (g.offsets.count(), g.times.count()),
            Self::Closed(c) => (c.offsets.count(), c.times.count()),
        }
    }

    /// All entries of the offset index.
    pub fn offset_entries(&self) -> Result<Vec<OffsetEntry>> {
        let stored = self.stored_offsets()?;
        Ok(stored.iter().filter_map(|e| self.offset(e)).collect())
    }

    /// All entries of the time index.
    pub fn time_entries(&self) -> Result<Vec<TimeEntry>> {
        let stored = self.stored_times()?;
        Ok(stored.iter().filter_map(|e| self.time(e)).collect())
    }

    /// The place in the offset index behind the first entries, of which `is_before` holds.
    pub(super) fn search_offsets(
        &self,
        is_before: impl Fn(OffsetEntry) -> bool,
    ) -> Result<Around<OffsetEntry>> {
        let is_before = |stored: &StoredOffset| self.offset(stored).is_some_and(&is_before);
        let found = match self {
            Self::Growing(g) => g.offsets.around(is_before),
            Self::Closed(c) => c.offsets.around(is_before)?,
        };
        Ok(found.decoded(|stored| self.offset(stored)))
    }

    /// The same in the time index.
    pub(super) fn search_times(
        &self,
        is_before: impl Fn(TimeEntry) -> bool,
    ) -> Result<Around<TimeEntry>> {
        let is_before = |stored: &StoredTime| self.time(stored).is_some_and(&is_before);
        let found = match self {
            Self::Growing(g) => g.times.around(is_before),
            Self::Closed(c) => c.times.around(is_before)?,
        };
        Ok(found.decoded(|stored| self.time(stored)))
    }

    fn stored_offsets(&self) -> Result<Vec<StoredOffset>> {
        match self {
            Self::Growing(g) => Ok(g.offsets.iter().collect()),
            Self::Closed(c) => c.offsets.to_vec(),
        }
    }

    fn stored_times(&self) -> Result<Vec<StoredTime>> {
        match self {
            Self::Growing(g) => Ok(g.times.iter().collect()),
            Self::Closed(c) => c.times.to_vec(),
        }
    }

    #[inline]
    fn base_offset(&self) -> Offset {
        match self {
            Self::Growing(g) => g.base_offset,
            Self::Closed(c) => c.base_offset,
        }
    }

    #[inline]
    fn offset(&self, stored: &[u8]) -> Option<OffsetEntry> {
        OffsetEntry::decode(stored, 0, self.base_offset())
    }

    #[inline]
    fn time(&self, stored: &[u8]) -> Option<TimeEntry> {
        TimeEntry::decode(stored, 0, self.base_offset())
    }
}
