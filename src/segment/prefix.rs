//! Lets log loading skip the *prefix* of the active segment: the first batches, whose entries are already in the index files.
//!
//! These entries are checked and loaded. The recovery scan then starts at the batch of the last offset entry, not at position 0.

use super::index::{ClosedIndexes, GrowingIndexes, IndexView};
use super::open::{Coverage, IndexBuilder};
use super::{BatchScan, IndexCapacity, Segment, is_unusable_index};
use crate::error::Result;
use crate::format::names::SegmentFileKind;
use crate::format::offset_index::{self, OffsetEntry};
use crate::format::time_index::{self, TimeEntry};
use crate::io::OpenMode;
use crate::types::Offset;

/// The number of index entries that are read at a time.
const ENTRIES_AT_ONCE: usize = 2048;

/// The point at which a scan of the segment starts, and the state of the indexes there.
pub(crate) struct Prefix {
    /// The index entries of the prefix.
    pub(super) indexes: GrowingIndexes,
    /// Decides which of the scanned batches get index entries.
    pub(super) entries: IndexBuilder,
    /// The position of the first batch to scan.
    pub(super) position: u64,
    /// The lowest offset that this batch may have.
    pub(super) offset: Offset,
}

impl Segment {
    /// Returns a prefix without batches, after which the whole segment is scanned.
    pub(crate) fn empty_prefix(&self) -> Prefix {
        Prefix {
            indexes: self.empty_indexes(),
            entries: IndexBuilder::new(self.base_offset, self.options.index_interval_bytes),
            position: 0,
            offset: self.base_offset,
        }
    }

    /// Returns the prefix up to the last offset index entry below the offset `end`. Returns `None` if there is no such entry, or if
    /// the index files are incomplete or contradict the segment.
    pub(crate) fn indexed_prefix(&self, end: Offset) -> Result<Option<Prefix>> {
        let base = self.base_offset;
        let offsets = self.leading_entries(
            SegmentFileKind::OffsetIndex,
            offset_index::ENTRY_BYTES,
            |stored| OffsetEntry::decode(stored, 0, base).is_some_and(|entry| entry.offset < end),
        )?;
        let last = offsets.last_chunk::<{ offset_index::ENTRY_BYTES }>();
        let Some(last) = last.and_then(|stored| OffsetEntry::decode(stored, 0, base)) else {
            return Ok(None);
        };
        // Take the time entries only up to the same batch. The scan adds the later ones again.
        let times = self.leading_entries(
            SegmentFileKind::TimeIndex,
            time_index::ENTRY_BYTES,
            |stored| {
                TimeEntry::decode(stored, 0, base).is_some_and(|entry| entry.offset <= last.offset)
            },
        )?;
        let is_sane = self.offset_check().accepts(&offsets) && self.time_check().accepts(&times);
        let stored = ClosedIndexes::in_memory(base, &offsets, &times);
        drop((offsets, times));
        if !is_sane || !self.agrees_with_log(&stored, Coverage::Whole)? {
            return Ok(None);
        }
        let capacity = IndexCapacity::of_bytes(self.options.index_bytes_max);
        let indexes = GrowingIndexes::below(capacity, end, &IndexView::Closed(&stored))?;
        let position = u64::from(last.position);
        let batch = BatchScan::headers(self.file.clone(), position..self.size_bytes())
            .intact_at(position)?;
        // The scan must start at an intact batch, and needs the largest timestamp so far from the last time entry.
        let (Some(batch), Some(time)) = (batch, indexes.last_time()) else {
            return Ok(None);
        };
        // The scan needs the batch's base offset, which only a header of magic 2 is sure to have. Also, a time entry is added with each
        // offset entry if the largest timestamp has increased. So if this batch is later than the last time entry, an entry is missing.
        if !batch.header.is_v2() || batch.header.max_timestamp > time.timestamp {
            return Ok(None);
        }
        Ok(Some(Prefix {
            indexes,
            entries: self.empty_prefix().entries.after(position, time),
            position,
            offset: batch.header.base_offset,
        }))
    }

    /// Returns the offset after the last entry of the time index, or the base offset if it has none. A crash may have removed entries
    /// from the end of the file, so the index is known to be complete only below this offset.
    pub(crate) fn time_index_end(&self) -> Result<Offset> {
        let times =
            self.leading_entries(SegmentFileKind::TimeIndex, time_index::ENTRY_BYTES, |_| {
                true
            })?;
        let last = times.last_chunk::<{ time_index::ENTRY_BYTES }>();
        let last = last.and_then(|stored| TimeEntry::decode(stored, 0, self.base_offset));
        Ok(last.map_or(self.base_offset, |entry| entry.offset.saturating_next()))
    }

    /// Whether an index file may have an entry for `offset` or a later one. Reads only the last entry of each file.
    pub(crate) fn may_index_from(&self, offset: Offset) -> Result<bool> {
        let base = self.base_offset;
        let offsets = self.last_indexed::<{ offset_index::ENTRY_BYTES }>(
            SegmentFileKind::OffsetIndex,
            |stored| OffsetEntry::decode(stored, 0, base).map(|entry| entry.offset),
        )?;
        let times = self
            .last_indexed::<{ time_index::ENTRY_BYTES }>(SegmentFileKind::TimeIndex, |stored| {
                TimeEntry::decode(stored, 0, base).map(|entry| entry.offset)
            })?;
        // `None`, for an index without entries, is below every offset.
        Ok(offsets.max(times) >= Some(offset))
    }

    /// Returns the offset of the last entry in an index file, if it has one. Returns [`Offset::MAX`] if that entry is unreadable, or
    /// hidden by preallocated zeros.
    fn last_indexed<const N: usize>(
        &self,
        kind: SegmentFileKind,
        offset_of: impl Fn(&[u8]) -> Option<Offset>,
    ) -> Result<Option<Offset>> {
        let Some(file) = self.open_index_file(kind)? else {
            return Ok(None);
        };
        let Some(position) = file.len()?.checked_sub(N as u64) else {
            return Ok(None);
        };
        let mut stored = [0; N];
        match file.read_at(&mut stored, position) {
            Ok(_) if stored != [0; N] => Ok(offset_of(&stored)),
            Err(e) if !is_unusable_index(&e) => Err(e),
            _ => Ok(Some(Offset::MAX)),
        }
    }

    /// Reads the entries of an index file until `is_wanted` rejects one, or until the zeros that a broker preallocates.
    fn leading_entries(
        &self,
        kind: SegmentFileKind,
        entry_bytes: usize,
        is_wanted: impl Fn(&[u8]) -> bool,
    ) -> Result<Vec<u8>> {
        let file = self.fs.open(&self.path(kind), OpenMode::Read)?;
        let mut entries = Vec::new();
        let mut chunk = vec![0; ENTRIES_AT_ONCE * entry_bytes];
        // A valid index is smaller than its segment, so this bounds the memory for a corrupt file.
        while (entries.len() as u64) < self.size_bytes() {
            let read = file.read_at(&mut chunk, entries.len() as u64)?;
            let stored = chunk[..read].chunks_exact(entry_bytes);
            let count = stored
                .take_while(|entry| entry.iter().any(|byte| *byte != 0) && is_wanted(entry))
                .count();
            entries.extend_from_slice(&chunk[..count * entry_bytes]);
            if count < ENTRIES_AT_ONCE {
                break;
            }
        }
        Ok(entries)
    }
}
