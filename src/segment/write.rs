//! Appends to a segment, and closes it for writing.
//!
//! An append has two steps. [`SegmentWriter::store`] writes the bytes after the end of the segment, where readers ignore them.
//! [`SegmentWriter::commit`] then adds the index entries in memory and publishes the new size; it cannot fail.
//!
//! The writer can also fill the file with zeros ahead of the last batch. That allocates disk blocks before the appends that need them.
//!
//! Implements tests/spec/log.md 2.5-2.7, 2.19 and tests/spec/records.md 6.7, 7.4.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use once_cell::sync::OnceCell;

use super::index::{GrowingIndexes, IndexView, Indexes, TimeSlot};
use super::index_write::{IndexWrite, StoredIndex};
use super::time::MaxTimestamp;
use super::zero_fill::ZeroFill;
use super::{IndexCapacity, Segment};
use crate::error::Result;
use crate::format::batch::{BatchHeader, LEADER_EPOCH_AT, SIZE_AT};
use crate::format::names::SegmentFileKind;
use crate::format::offset_index::OffsetEntry;

use crate::io::{File, Pages};
use crate::types::TimestampMs;

/// The only writer of a segment. The append lock of its log protects it.
#[derive(Debug)]
pub struct SegmentWriter {
    segment: Arc<Segment>,
    /// The segment's indexes. Always [`Indexes::Growing`].
    growing: Arc<Indexes>,
    /// The number of bytes that were appended since the last offset index entry.
    bytes_since_entry: u64,
    max_timestamp: MaxTimestamp,
    /// The max timestamp of the first batch. It is read on first use (tests/spec/log.md 2.10).
    rolling_timestamp: Option<TimestampMs>,
    /// Whether the index files match the entries in memory.
    files_are_current: bool,
    /// How much of the offset index and of the time index is already in its file.
    stored_offsets: StoredIndex,
    stored_times: StoredIndex,
    changes: FileChanges,
    /// A copy of the bytes that remain after a truncation. [`Self::truncate_file`] renames it over a `.log` file that cannot be truncated in
    /// place.
    replacement: Option<Arc<dyn File>>,
    /// Tracks the zeros that were written after the last batch.
    zero_fill: ZeroFill,
}

/// What a writer has done to the files of its segment, apart from appending batches. A clean shutdown syncs only these files.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct FileChanges {
    /// Whether the writer has truncated the `.log` file.
    pub(crate) has_truncated: bool,
    /// Whether the writer has written to each of [`INDEX_FILES`].
    has_written_index: [bool; 2],
}

const INDEX_FILES: [SegmentFileKind; 2] =
    [SegmentFileKind::OffsetIndex, SegmentFileKind::TimeIndex];

impl FileChanges {
    pub(crate) fn written_indexes(self) -> impl Iterator<Item = SegmentFileKind> {
        let all = INDEX_FILES.into_iter().zip(self.has_written_index);
        all.filter_map(|(kind, is_written)| is_written.then_some(kind))
    }
}

impl SegmentWriter {
    /// Creates the writer of a segment. The segment's indexes must be [`Indexes::Growing`]. `files_are_current` is true if the index
    /// files already match the entries in memory.
    pub(super) fn new(segment: Arc<Segment>, files_are_current: bool) -> Result<Self> {
        let max_timestamp = segment.max_timestamp()?;
        let growing = segment.indexes();
        let (stored_offsets, stored_times) = match &*growing {
            Indexes::Growing(loaded) if files_are_current => {
                let view = IndexView::Growing(loaded);
                (
                    StoredIndex::of(view.offsets()),
                    StoredIndex::of(view.times()),
                )
            }
            _ => Default::default(),
        };
        Ok(Self {
            stored_offsets,
            stored_times,
            changes: FileChanges::default(),
            growing,
            segment,
            bytes_since_entry: 0,
            max_timestamp,
            rolling_timestamp: None,
            files_are_current,
            replacement: None,
            zero_fill: ZeroFill::default(),
        })
    }

    /// Sets the prepared copy that replaces the `.log` file at the next truncation.
    pub(super) fn with_replacement(mut self, replacement: Option<Arc<dyn File>>) -> Self {
        self.replacement = replacement;
        self
    }

    /// Makes the bytes since the last index entry count towards `index.interval.bytes`. Kafka restarts that count when it loads the
    /// segment. With Kafka's rule, a process that appends little in each run would never add an entry.
    pub(crate) fn resume_index_interval(&mut self) -> Result<()> {
        let last = self
            .segment
            .with_indexes(|indexes| indexes.floor_offset(crate::types::Offset::MAX))?;
        let indexed = last.map_or(0, |entry| u64::from(entry.position));
        self.bytes_since_entry = self.segment.size_bytes().saturating_sub(indexed);
        Ok(())
    }

    /// Records that the file was preallocated with this length.
    pub(super) fn preallocated(mut self, bytes: u64) -> Self {
        self.zero_fill = ZeroFill::preallocated(bytes);
        self
    }

    /// Returns the segment that is being written.
    #[must_use]
    pub fn segment(&self) -> &Arc<Segment> {
        &self.segment
    }

    /// Records that both index files may be unsynced, even if this writer has not changed them.
    pub(crate) fn mark_indexes_unsynced(&mut self) {
        self.changes.has_written_index = [true; 2];
    }

    pub(crate) fn changes(&self) -> FileChanges {
        self.changes
    }

    fn indexes(&self) -> Option<&GrowingIndexes> {
        match &*self.growing {
            Indexes::Growing(growing) => Some(growing),
            Indexes::Closed(_) => None,
        }
    }

    /// Returns whether either index is full, in which case the next append rolls the segment (tests/spec/log.md 2.9).
    #[must_use]
    #[inline]
    pub fn is_index_full(&self) -> bool {
        self.indexes()
            .is_some_and(|g| g.is_offset_index_full() || g.is_time_index_full())
    }

    /// Returns the max timestamp of the first batch, from which time-based rolling counts, or `None` for an empty segment.
    pub fn rolling_timestamp(&mut self) -> Result<Option<TimestampMs>> {
        if self.rolling_timestamp.is_none() && self.segment.size_bytes() > 0 {
            self.rolling_timestamp = self.segment.first_batch_timestamp()?;
        }
        Ok(self.rolling_timestamp)
    }

    /// As [`Self::rolling_timestamp`], but `None` if the batch would have to be read.
    pub(crate) fn cached_rolling_timestamp(&self) -> Option<TimestampMs> {
        self.rolling_timestamp
    }

    /// Writes whole batches after the end of the segment. They are not part of it until [`Self::commit`]. After an error some bytes may
    /// have been written, and the caller must truncate them with [`Self::truncate_file`].
    #[inline]
    pub fn store(&mut self, bytes: &[u8]) -> Result<()> {
        let file = &*self.segment.file;
        let end = self.segment.size_bytes();
        self.zero_fill
            .prepare(file, &(end..end + bytes.len() as u64));
        file.write_at(bytes, end)
    }

    /// As [`Self::store`], but writes one batch through a memory mapping. [`Self::has_zeros_for`] must be true for it. The length field is
    /// stored last, so that another process never mistakes a partial batch for a whole one.
    pub(crate) fn store_mapped(&self, batch: &[u8]) -> Result<()> {
        debug_assert!(
            self.has_zeros_for(batch.len() as u64),
            "a mapped write must only overwrite zeros that were written"
        );
        let end = self.segment.size_bytes();
        self.segment
            .file
            .write_mapped(batch, end, SIZE_AT..LEADER_EPOCH_AT)
    }

    /// Returns whether the next `bytes` bytes would overwrite only zeros that this writer has written.
    pub(crate) fn has_zeros_for(&self, bytes: u64) -> bool {
        self.segment.size_bytes() + bytes <= self.zero_fill.filled()
    }

    /// Returns the number of written zeros after the last batch.
    pub(crate) fn zero_bytes(&self) -> u64 {
        self.zero_fill
            .filled()
            .saturating_sub(self.segment.size_bytes())
    }

    /// Writes zeros from the end of the segment up to the position `upto`, unless the disk has no space for them. `pages` sets the size
    /// of each write.
    pub(crate) fn try_fill(&mut self, upto: u64, pages: Pages) -> Result<()> {
        let end = self.segment.size_bytes();
        self.zero_fill
            .try_fill(&*self.segment.file, end..upto, pages)
    }

    /// Writes zeros after the end, so that storing `bytes` cannot find the disk full.
    pub(crate) fn reserve(&mut self, bytes: u64) -> Result<()> {
        let end = self.segment.size_bytes();
        self.zero_fill
            .fill(&*self.segment.file, end..end + bytes, Pages::Small)
    }

    /// Makes the batches that were stored last part of the segment. `headers` are their headers, in order.
    pub fn commit(&mut self, headers: &[BatchHeader]) {
        let mut position = self.segment.size_bytes();
        let before = self.max_timestamp;
        for header in headers {
            self.max_timestamp.update(header);
            if self.bytes_since_entry > self.segment.options.index_interval_bytes {
                self.add_entries(header, position);
                self.bytes_since_entry = 0;
            }
            self.bytes_since_entry += u64::from(header.size_bytes);
            position += u64::from(header.size_bytes);
        }
        if self.max_timestamp != before {
            *self.segment.max_timestamp.lock() = Some(self.max_timestamp);
        }
        self.files_are_current = false;
        // The size is stored last, so that a reader that sees it also sees the bytes.
        self.segment.size_bytes.store(position, Ordering::Release);
    }

    /// Makes the corrupt bytes up to `position` part of the segment, so that readers meet and report them.
    pub(crate) fn skip_to(&mut self, position: u64) {
        debug_assert!(
            position >= self.segment.size_bytes(),
            "skipping corrupt bytes must not shrink the segment"
        );
        self.bytes_since_entry += position - self.segment.size_bytes();
        self.segment.size_bytes.store(position, Ordering::SeqCst);
    }

    /// Adds the index entries for the batch at `position`. Adds none if an entry cannot store that position.
    fn add_entries(&self, header: &BatchHeader, position: u64) {
        let (Some(growing), Ok(position)) = (self.indexes(), u32::try_from(position)) else {
            return;
        };
        growing.add_offset(OffsetEntry {
            offset: header.last_offset,
            position,
        });
        growing.maybe_add_time(self.max_timestamp.to_entry(), TimeSlot::Regular);
    }

    /// Truncates the `.log` file to the segment's size, after a failed append or a truncation of the log.
    ///
    /// If the bytes to remove are pinned, the file is durably replaced by a copy of the bytes that remain, and [`Self::segment`] returns a
    /// new segment. The old segment can still be read up to the truncation point.
    pub fn truncate_file(&mut self) -> Result<()> {
        self.zero_fill = ZeroFill::default();
        self.changes.has_truncated = true;
        let segment = &self.segment;
        if self.replacement.is_none() {
            self.replacement = segment.copy_prefix_if_pinned(segment.size_bytes())?;
        }
        let Some(replacement) = &self.replacement else {
            return segment.file.set_len(segment.size_bytes());
        };
        // Keep the copy until the swap has succeeded, so that a retry after an error uses the same copy.
        self.segment = segment.replace_file_with(Arc::clone(replacement))?;
        self.replacement = None;
        Ok(())
    }

    /// Brings the files into the state of a closed segment (tests/spec/log.md 2.19). Truncates the preallocated end of the `.log` file,
    /// and writes all index entries, including the final time entry. Does not sync.
    ///
    /// The indexes in memory do not change, so appends may continue. This must then be called again.
    pub fn finish(&mut self) -> Result<()> {
        self.segment.close_txn_index();
        // Truncate if zeros were written, or if the file has another length than the segment. The first case applies even if appends have
        // overwritten all the zeros: `store_mapped` may have mapped the file, and truncating removes that mapping.
        if self.zero_fill.filled() > 0 || self.segment.file.len()? != self.segment.size_bytes() {
            self.truncate_file()?;
        }
        self.finish_indexes()
    }

    /// Writes the offset and time index files, including the final time entry of a closed segment.
    pub fn finish_indexes(&mut self) -> Result<()> {
        let Indexes::Growing(growing) = &*self.growing else {
            return Ok(());
        };
        let view = IndexView::Growing(growing);
        let needs_repair = self.stored_offsets.needs_repair(view.offsets())
            || self.stored_times.needs_repair(view.times());
        if self.files_are_current && !needs_repair {
            return Ok(());
        }
        let [has_written_offsets, has_written_times] = &mut self.changes.has_written_index;
        let offsets = IndexWrite {
            kind: SegmentFileKind::OffsetIndex,
            entries: view.offsets(),
            final_entry: None,
        };
        offsets.run(&self.segment, &mut self.stored_offsets, has_written_offsets)?;
        let times = IndexWrite {
            kind: SegmentFileKind::TimeIndex,
            entries: view.times(),
            final_entry: growing.encode_if_later(self.max_timestamp.to_entry()),
        };
        times.run(&self.segment, &mut self.stored_times, has_written_times)?;
        self.files_are_current = true;
        Ok(())
    }

    /// Frees the memory of large indexes that recovery has built and written. They are then read from their files, as after a clean
    /// shutdown. No other thread may use the segment yet.
    pub(crate) fn unload_indexes(self) -> Result<Self> {
        let is_large = self.stored_offsets.is_large() || self.stored_times.is_large();
        if !is_large || !self.files_are_current {
            return Ok(self);
        }
        let changes = self.changes;
        let reopened = self.close().into_writer()?;
        Ok(Self {
            changes,
            ..reopened
        })
    }

    /// Closes the segment for writing, after [`Self::finish`]. From now on its indexes are read from their files.
    pub fn close(self) -> Arc<Segment> {
        self.segment.close_txn_index();
        self.segment
            .indexes
            .store(Arc::new(Indexes::Closed(OnceCell::new())));
        self.segment
    }
}

impl Segment {
    /// Returns empty in-memory indexes for this segment.
    pub(super) fn empty_indexes(&self) -> GrowingIndexes {
        let capacity = IndexCapacity::of_bytes(self.options.index_bytes_max);
        GrowingIndexes::new(self.base_offset, capacity)
    }
}
