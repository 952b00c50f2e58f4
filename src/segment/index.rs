//! The offset index and the time index of a segment.
//!
//! New entries are in memory, where readers search them without a lock while the writer adds more. They are written at the latest when
//! the segment is closed. Entries from before a restart, and those of closed segments, stay in their files ([`super::index_file`]).
//!
//! Implements tests/spec/records.md 6.4-6.7, 7.2-7.5.

use std::ops::Range;

use once_cell::sync::OnceCell;

use super::entries::{Around, Entries};
use super::index_file::IndexFile;
use crate::error::Result;
use crate::format::offset_index::{self, OffsetEntry};
use crate::format::time_index::{self, TimeEntry};
use crate::types::{Offset, TimestampMs, to_usize};

/// Entries are held in their on-disk encoding, which takes the least memory.
type StoredOffset = [u8; offset_index::ENTRY_BYTES];
type StoredTime = [u8; time_index::ENTRY_BYTES];
type OffsetEntries = Entries<{ offset_index::ENTRY_BYTES }>;
type TimeEntries = Entries<{ time_index::ENTRY_BYTES }>;

/// The maximum number of entries in each index of a segment (tests/spec/records.md 6.2, 7.2).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IndexCapacity {
    offsets: usize,
    times: usize,
}

impl IndexCapacity {
    /// Returns the capacity of index files of this size (`segment.index.bytes`).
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
    /// The indexes of a segment that is appended to.
    Growing(Box<GrowingIndexes>),
    /// The index files of a closed segment. They are opened and checked on first use.
    Closed(OnceCell<ClosedIndexes>),
}

/// Indexes to which one writer adds entries while any number of readers search them.
#[derive(Debug)]
pub struct GrowingIndexes {
    base_offset: Offset,
    capacity: IndexCapacity,
    offsets: OffsetEntries,
    times: TimeEntries,
}

impl GrowingIndexes {
    pub(super) fn new(base_offset: Offset, capacity: IndexCapacity) -> Self {
        Self {
            base_offset,
            capacity,
            offsets: Entries::new(IndexFile::in_memory(&[])),
            times: Entries::new(IndexFile::in_memory(&[])),
        }
    }

    /// Continues the indexes of a closed segment. Large files are not copied.
    pub(super) fn continuing(capacity: IndexCapacity, closed: IndexView<'_>) -> Self {
        debug_assert!(matches!(closed, IndexView::Closed(_)));
        Self {
            base_offset: closed.base_offset(),
            capacity,
            offsets: Entries::new(closed.offsets().loaded().clone()),
            times: Entries::new(closed.times().loaded().clone()),
        }
    }

    /// Copies into memory the entries of `view` whose offsets are below `target` (tests/spec/log.md 2.18).
    #[inline]
    pub(super) fn below(
        capacity: IndexCapacity,
        target: Offset,
        view: &IndexView<'_>,
    ) -> Result<Self> {
        let mut offsets = view.offsets().to_vec()?;
        let mut times = view.times().to_vec()?;
        offsets.retain(|stored| {
            view.decode_offset(stored)
                .is_some_and(|e| e.offset < target)
        });
        times.retain(|stored| view.decode_time(stored).is_some_and(|e| e.offset < target));
        Ok(Self {
            base_offset: view.base_offset(),
            capacity,
            offsets: Entries::new(IndexFile::InMemory(offsets.into())),
            times: Entries::new(IndexFile::InMemory(times.into())),
        })
    }

    /// Returns whether the offset index is full (tests/spec/records.md 6.4).
    #[must_use]
    pub fn is_offset_index_full(&self) -> bool {
        self.offsets.count() >= self.capacity.offsets
    }

    /// Returns whether the time index is full. Its last slot is reserved for the entry that is added on close
    /// (tests/spec/records.md 7.2).
    #[must_use]
    pub fn is_time_index_full(&self) -> bool {
        self.times.count() + 1 >= self.capacity.times
    }

    /// Adds an offset entry, unless the index is full, the offset is not above the last one, or the entry cannot be encoded. None of
    /// these is an error, because an append never fails on account of an index (tests/spec/log.md 2.7).
    pub(super) fn add_offset(&self, entry: OffsetEntry) {
        let increases = self
            .last_offset()
            .is_none_or(|last| entry.offset > last.offset);
        if increases
            && !self.is_offset_index_full()
            && let Some(stored) = entry.encode(self.base_offset)
        {
            self.offsets.push(stored);
        }
    }

    /// Adds a time entry if there is a slot for it and its timestamp is above the last one (tests/spec/records.md 7.3).
    pub(super) fn maybe_add_time(&self, entry: TimeEntry, slot: TimeSlot) {
        let has_slot = slot == TimeSlot::Reserved || !self.is_time_index_full();
        if has_slot && let Some(stored) = self.encode_if_later(entry) {
            self.times.push(stored);
        }
    }

    /// Encodes `entry` if it may follow the last entry: the timestamp must increase, and the offset must not decrease.
    pub(super) fn encode_if_later(&self, entry: TimeEntry) -> Option<StoredTime> {
        let last = self.last_time();
        let increases = entry.timestamp > last.map_or(TimestampMs::NONE, |last| last.timestamp)
            && last.is_none_or(|last| entry.offset >= last.offset);
        if increases {
            entry.encode(self.base_offset)
        } else {
            None
        }
    }

    fn last_offset(&self) -> Option<OffsetEntry> {
        OffsetEntry::decode(&self.offsets.last()?, 0, self.base_offset)
    }

    pub(super) fn last_time(&self) -> Option<TimeEntry> {
        TimeEntry::decode(&self.times.last()?, 0, self.base_offset)
    }

    /// Returns the contents of the offset index file and the time index file, for indexes that were derived from the whole segment.
    pub(super) fn encode(&self) -> (Vec<u8>, Vec<u8>) {
        debug_assert!(
            self.offsets.loaded().count() + self.times.loaded().count() == 0,
            "derived indexes have no loaded entries"
        );
        (
            self.offsets.added_after(0).into_flattened(),
            self.times.added_after(0).into_flattened(),
        )
    }
}

/// The offset index entries around a target offset.
///
/// For example, with entries for the offsets 9, 19 and 29 and the target 12, `floor` is 9, `ceiling` is 19 and `next` is 29.
#[derive(Clone, Copy, Debug)]
pub(super) struct OffsetSurroundings {
    /// The last entry at or below the target.
    pub(super) floor: Option<OffsetEntry>,
    /// The first entry at or above the target.
    pub(super) ceiling: Option<OffsetEntry>,
    /// The entry after `ceiling`.
    next: Option<OffsetEntry>,
}

impl OffsetSurroundings {
    /// Returns the part of the `.log` file that leads up to the `ceiling` entry: the positions from the batch of `floor` to the start of
    /// the batch of `ceiling`. The target's batch is in this range, or is the one right after it.
    ///
    /// Without a floor the range starts at 0. Without a ceiling it ends at `end`, the size of the segment. If an entry matches the target
    /// exactly, it is both floor and ceiling, and the range is empty.
    #[inline]
    pub(super) fn below(&self, end: u64) -> Range<u64> {
        let start = self.floor.map_or(0, |e| u64::from(e.position));
        start..self.ceiling.map_or(end, |e| u64::from(e.position))
    }

    /// Returns the part of the `.log` file that follows [`Self::below`]. It starts with the batch of the `ceiling` entry, and ends at the
    /// next entry or at `end`, the size of the segment, whichever comes first.
    ///
    /// Returns `None` if there is no ceiling, or if its batch starts at or after `end`.
    #[inline]
    pub(super) fn above(&self, end: u64) -> Option<Range<u64>> {
        let start = u64::from(self.ceiling?.position);
        let next = self.next.map_or(end, |e| u64::from(e.position));
        (start < end).then_some(start..next.min(end))
    }
}

/// Whether a time entry may use the slot that is reserved for the entry that is added on close.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TimeSlot {
    /// The entry is dropped if only the reserved slot is free.
    Regular,
    /// The entry is the final one, and is added even if the index counts as full.
    Reserved,
}

/// The index files of a closed segment.
#[derive(Debug)]
pub struct ClosedIndexes {
    base_offset: Offset,
    offsets: OffsetEntries,
    times: TimeEntries,
}

impl ClosedIndexes {
    pub(super) fn new(
        base_offset: Offset,
        offsets: IndexFile<{ offset_index::ENTRY_BYTES }>,
        times: IndexFile<{ time_index::ENTRY_BYTES }>,
    ) -> Self {
        Self {
            base_offset,
            offsets: Entries::new(offsets),
            times: Entries::new(times),
        }
    }

    /// Copies encoded indexes.
    pub(super) fn in_memory(base_offset: Offset, offsets: &[u8], times: &[u8]) -> Self {
        let (offsets, times) = (IndexFile::in_memory(offsets), IndexFile::in_memory(times));
        Self::new(base_offset, offsets, times)
    }
}

/// Read access to indexes in either state.
#[derive(Clone, Copy)]
pub enum IndexView<'a> {
    /// The indexes of a segment that is appended to.
    Growing(&'a GrowingIndexes),
    /// The indexes of a closed segment.
    Closed(&'a ClosedIndexes),
}

impl<'a> IndexView<'a> {
    /// Returns the entry with the largest offset at or below `target`.
    pub fn floor_offset(&self, target: Offset) -> Result<Option<OffsetEntry>> {
        Ok(self.search_offsets(|e| e.offset <= target)?.before)
    }

    /// As [`Self::floor_offset`] among the loaded entries, but reads only a few of them. The caller must check the result against the log.
    pub(super) fn unchecked_floor_offset(&self, target: Offset) -> Result<Option<OffsetEntry>> {
        let is_before = |stored: &StoredOffset| {
            self.decode_offset(stored)
                .is_some_and(|e| e.offset <= target)
        };
        let found = self.offsets().loaded().unchecked_floor(is_before)?;
        Ok(found.and_then(|stored| self.decode_offset(&stored)))
    }

    /// Returns the offset index entries around `target`.
    pub(super) fn around_offset(&self, target: Offset) -> Result<OffsetSurroundings> {
        let Around { before, at, next } = self.search_offsets(|e| e.offset < target)?;
        let is_exact = at.is_some_and(|e| e.offset == target);
        Ok(OffsetSurroundings {
            floor: if is_exact { at } else { before },
            ceiling: at,
            next,
        })
    }

    /// Returns the entry with the largest position at or below `position`.
    pub fn floor_position(&self, position: u64) -> Result<Option<OffsetEntry>> {
        let found = self.search_offsets(|e| u64::from(e.position) <= position)?;
        Ok(found.before)
    }

    /// Returns the first offset index entry at or after the file position `position`. Its offset is an upper bound for the offsets of a
    /// read that ends at `position`. This is Kafka's `fetchUpperBoundOffset`.
    ///
    /// One quirk of Kafka is reproduced (tests/spec/records.md 6.6): if the very first entry of the index is exactly at `position`, the
    /// second entry is returned instead.
    pub fn bound_above(&self, position: u64) -> Result<Option<OffsetEntry>> {
        let Around { before, at, next } =
            self.search_offsets(|e| u64::from(e.position) < position)?;
        let hits_first = before.is_none() && at.is_some_and(|e| u64::from(e.position) == position);
        Ok(if hits_first { next } else { at })
    }

    /// The last entry of the time index.
    pub fn last_time(&self) -> Result<Option<TimeEntry>> {
        Ok(self.search_times(|_| true)?.before)
    }

    /// The last entry of the offset index.
    pub fn last_offset(&self) -> Result<Option<OffsetEntry>> {
        Ok(self.search_offsets(|_| true)?.before)
    }

    /// Returns the number of entries in the offset index and in the time index.
    #[must_use]
    pub fn entry_counts(&self) -> (usize, usize) {
        (self.offsets().count(), self.times().count())
    }

    /// All entries of the offset index.
    pub fn offset_entries(&self) -> Result<Vec<OffsetEntry>> {
        let stored = self.offsets().to_vec()?;
        Ok(stored
            .iter()
            .filter_map(|e| self.decode_offset(e))
            .collect())
    }

    /// All entries of the time index.
    pub fn time_entries(&self) -> Result<Vec<TimeEntry>> {
        let stored = self.times().to_vec()?;
        Ok(stored.iter().filter_map(|e| self.decode_time(e)).collect())
    }

    /// Searches the offset index. The entries that satisfy `is_before` must precede all others.
    pub(super) fn search_offsets(
        &self,
        is_before: impl Fn(OffsetEntry) -> bool,
    ) -> Result<Around<OffsetEntry>> {
        let base = self.base_offset();
        let decode = |stored: &StoredOffset| OffsetEntry::decode(stored, 0, base);
        let is_before = |stored: &StoredOffset| decode(stored).is_some_and(&is_before);
        Ok(self.offsets().around(is_before)?.decoded(decode))
    }

    /// Searches the time index. The entries that satisfy `is_before` must precede all others.
    pub(super) fn search_times(
        &self,
        is_before: impl Fn(TimeEntry) -> bool,
    ) -> Result<Around<TimeEntry>> {
        let is_before = |stored: &StoredTime| self.decode_time(stored).is_some_and(&is_before);
        let found = self.times().around(is_before)?;
        Ok(found.decoded(|stored| self.decode_time(stored)))
    }

    /// Returns whether a time entry was loaded from a file, and so may be corrupt.
    pub(super) fn is_loaded(&self, entry: TimeEntry) -> bool {
        let last = self.times().loaded().last();
        let last = last.and_then(|stored| self.decode_time(&stored));
        last.is_some_and(|last| entry.timestamp <= last.timestamp)
    }

    /// Returns whether a search may read an index file.
    pub(super) fn uses_files(&self) -> bool {
        self.offsets().loaded().uses_file() || self.times().loaded().uses_file()
    }

    #[inline]
    pub(super) fn offsets(&self) -> &'a OffsetEntries {
        match self {
            Self::Growing(g) => &g.offsets,
            Self::Closed(c) => &c.offsets,
        }
    }

    #[inline]
    pub(super) fn times(&self) -> &'a TimeEntries {
        match self {
            Self::Growing(g) => &g.times,
            Self::Closed(c) => &c.times,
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
    fn decode_offset(&self, stored: &[u8]) -> Option<OffsetEntry> {
        OffsetEntry::decode(stored, 0, self.base_offset())
    }

    #[inline]
    fn decode_time(&self, stored: &[u8]) -> Option<TimeEntry> {
        TimeEntry::decode(stored, 0, self.base_offset())
    }
}
