//! Appending to a segment, and closing it for writing. Implements log.md 2.5-2.7, 2.19, records.md 6.7, 7.4.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use once_cell::sync::OnceCell;

use super::index::{GrowingIndexes, Indexes, TimeRoom};
use super::room::Room;
use super::time::MaxTimestamp;
use super::{IndexCapacity, Segment};
use crate::error::Result;
use crate::format::batch::{BatchHeader, LEADER_EPOCH_AT, SIZE_AT};
use crate::format::names::SegmentFileKind;
use crate::format::offset_index::OffsetEntry;
use crate::format::time_index::TimeEntry;
use crate::io::{File, FileSystem, OpenMode, Pages};
use crate::types::{TimestampMs, to_usize};

/// The one writer of a segment, held under the append lock of its log.
#[derive(Debug)]
pub struct SegmentWriter {
    segment: Arc<Segment>,
    growing: Arc<Indexes>,
    bytes_since_entry: u64,
    max_timestamp: MaxTimestamp,
    /// Max timestamp of the first batch, known once it was needed (log.md 2.10).
    rolling_timestamp: Option<TimestampMs>,
    /// Whether the index files say what is in memory.
    files_are_current: bool,
    /// How many bytes of the offset index and of the time index are known to be in their files.
    stored_index_bytes: [usize; 2],
    changes: FileChanges,
    /// What takes the place of the file when it is cut, made before; see [`Segment::prefix_if_pinned`].
    prefix: Option<Arc<dyn File>>,
    room: Room,
}

/// What a writer has done to the files of its segment, apart from appending batches.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct FileChanges {
    pub(crate) has_truncated: bool,
    /// Whether it has written to each of [`INDEX_FILES`].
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
    /// The writer of a segment whose indexes grow.
    pub(super) fn new(segment: Arc<Segment>, files_are_current: bool) -> Result<Self> {
        let max_timestamp = segment.max_timestamp()?;
        let growing = segment.indexes();
        Ok(Self {
            stored_index_bytes: match &*growing {
                Indexes::Growing(loaded) if files_are_current => loaded.encoded_bytes(),
                _ => [0; 2],
            },
            changes: FileChanges::default(),
            growing,
            segment,
            bytes_since_entry: 0,
            max_timestamp,
            rolling_timestamp: None,
            files_are_current,
            prefix: None,
            room: Room::default(),
        })
    }

    /// With a file that was made to take the place of the segment's when that is cut.
    pub(super) fn with_prefix(mut self, prefix: Option<Arc<dyn File>>) -> Self {
        self.prefix = prefix;
        self
    }

    /// Counts the index interval from the last entry. Kafka counts it from the load, so short runs never add an entry.
    pub(crate) fn resume_index_interval(&mut self) -> Result<()> {
        let last = self
            .segment
            .with_indexes(|indexes| indexes.floor_offset(crate::types::Offset::MAX))?;
        let indexed = last.map_or(0, |entry| u64::from(entry.position));
        self.bytes_since_entry = self.segment.size_bytes().saturating_sub(indexed);
        Ok(())
    }

    /// With a file that was given this length beforehand.
    pub(super) fn preallocated(mut self, bytes: u64) -> Self {
        self.room = Room::of_bytes(bytes);
        self
    }

    /// The segment that it writes.
    #[must_use]
    pub fn segment(&self) -> &Arc<Segment> {
        &self.segment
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

    /// Whether an index has no room for another entry, so that the next append rolls (log.md 2.9).
    #[must_use]
    pub fn is_index_full(&self) -> bool {
        self.indexes()
            .is_some_and(|g| g.is_offset_index_full() || g.is_time_index_full())
    }

    /// What time-based rolling counts from: max timestamp of the first batch, none for an empty segment.
    pub fn rolling_timestamp(&mut self) -> Result<Option<TimestampMs>> {
        if self.rolling_timestamp.is_none() && self.segment.size_bytes() > 0 {
            self.rolling_timestamp = self.segment.first_batch_timestamp()?;
        }
        Ok(self.rolling_timestamp)
    }

    /// Writes whole batches behind the end, where they do not count yet. When this fails some bytes may lie there: the
    /// caller cuts them off with [`Self::cut_back`].
    pub fn store(&mut self, bytes: &[u8]) -> Result<()> {
        let (file, end) = (&*self.segment.file, self.segment.size_bytes());
        self.room.prepare(file, &(end..end + bytes.len() as u64));
        file.write_at(bytes, end)
    }

    /// As [`Self::store`], for one batch that [has zeros](Self::has_zeros_for). Its length is stored last, so that no other
    /// process takes a part of it for a batch.
    pub(crate) fn store_mapped(&self, batch: &[u8]) -> Result<()> {
        let end = self.segment.size_bytes();
        self.segment
            .file
            .write_mapped(batch, end, SIZE_AT..LEADER_EPOCH_AT)
    }

    /// Whether the next `bytes` would overwrite zeros that were written.
    pub(crate) fn has_zeros_for(&self, bytes: u64) -> bool {
        self.segment.size_bytes() + bytes <= self.room.filled()
    }

    /// How many zeros follow the last batch.
    pub(crate) fn zero_bytes(&self) -> u64 {
        self.room.filled().saturating_sub(self.segment.size_bytes())
    }

    /// Writes zeros up to a position, unless there is no space for them.
    pub(crate) fn try_fill(&mut self, upto: u64, pages: Pages) -> Result<()> {
        let end = self.segment.size_bytes();
        self.room.try_fill(&*self.segment.file, end..upto, pages)
    }

    /// Writes zeros after the end, so that storing `bytes` cannot find the disk full.
    pub(crate) fn reserve(&mut self, bytes: u64) -> Result<()> {
        let end = self.segment.size_bytes();
        self.room
            .fill(&*self.segment.file, end..end + bytes, Pages::Small)
    }

    /// Lets the batches count that were stored last, of which `headers` are the fixed parts in order.
    pub fn commit(&mut self, headers: &[BatchHeader]) {
        let mut position = self.segment.size_bytes();
        let before = self.max_timestamp;
        for header in headers {
            if header.max_timestamp > self.max_timestamp.timestamp {
                self.max_timestamp = MaxTimestamp {
                    timestamp: header.max_timestamp,
                    offset: header.last_offset,
                };
            }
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
        // Stored last: whoever sees the size sees the bytes.
        self.segment.size_bytes.store(position, Ordering::Release);
    }

    /// Makes the corrupt bytes up to `position` part of the segment, so that readers meet and report them.
    pub(crate) fn skip_to(&mut self, position: u64) {
        self.bytes_since_entry += position - self.segment.size_bytes();
        self.segment.size_bytes.store(position, Ordering::SeqCst);
    }

    fn add_entries(&self, header: &BatchHeader, position: u64) {
        let (Some(growing), Ok(position)) = (self.indexes(), u32::try_from(position)) else {
            return;
        };
        growing.add_offset(OffsetEntry {
            offset: header.last_offset,
            position,
        });
        let MaxTimestamp { timestamp, offset } = self.max_timestamp;
        growing.maybe_add_time(TimeEntry { timestamp, offset }, TimeRoom::Usual);
    }

    /// Cuts off what a failed append left behind the end, or what a cut of the log took. Where somebody holds such bytes
    /// ([`crate::io::File::pin`]) the file is replaced by its prefix, durably, and [`Self::segment`] is another one from now
    /// on: that before can still be read, up to where it was cut.
    pub fn cut_back(&mut self) -> Result<()> {
        self.room = Room::default();
        self.changes.has_truncated = true;
        let segment = &self.segment;
        let prefix = match self.prefix.clone() {
            None => segment.prefix_if_pinned(segment.size_bytes())?,
            made => made,
        };
        match prefix {
            None => segment.file.set_len(segment.size_bytes()),
            Some(prefix) => {
                self.prefix = Some(Arc::clone(&prefix));
                self.segment = segment.swapped_for(prefix)?;
                self.prefix = None;
                Ok(())
            }
        }
    }

    /// Brings the files to the state in which a closed segment has them (log.md 2.19): a preallocated tail of the log is
    /// cut, the index files have all entries and the last time entry. Nothing is synced. What is in memory stays as it
    /// is, so appending may go on; then this is to be done again.
    pub fn finish(&mut self) -> Result<()> {
        // This also ends the mapping of a segment whose zeros are used up.
        if self.room.filled() > 0 || self.segment.file.len()? != self.segment.size_bytes() {
            self.cut_back()?;
        }
        self.finish_indexes()
    }

    /// Brings the index files to the state in which a closed segment has them.
    pub fn finish_indexes(&mut self) -> Result<()> {
        if let Some(growing) = self.indexes()
            && !self.files_are_current
        {
            let MaxTimestamp { timestamp, offset } = self.max_timestamp;
            let last_time = Some(TimeEntry { timestamp, offset }).filter(|_| timestamp.is_some());
            let (offsets, times) = growing.encode_finished(last_time);
            // The entry for `last_time` is not among them, because a later one may take its place.
            let lasting_bytes = growing.encoded_bytes();
            for (at, content) in [offsets, times].iter().enumerate() {
                self.write_index(at, content)?;
            }
            self.stored_index_bytes = lasting_bytes;
            self.files_are_current = true;
        }
        Ok(())
    }

    /// Writes the part of `content` that one of the [`INDEX_FILES`] lacks.
    fn write_index(&mut self, at: usize, content: &[u8]) -> Result<()> {
        let path = self.segment.path(INDEX_FILES[at]);
        let file = self.segment.fs.open(&path, OpenMode::Create)?;
        let len = to_usize(file.len()?);
        // A full disk may have had the file removed.
        let stored = Some(self.stored_index_bytes[at]).filter(|stored| *stored <= len);
        let from = stored.unwrap_or(0);
        self.changes.has_written_index[at] |= from < content.len().max(len);
        if from < content.len() {
            file.write_at(&content[from..], from as u64)?;
        }
        if len > content.len() {
            file.set_len(content.len() as u64)?;
        }
        Ok(())
    }

    /// Ends writing for good, after [`Self::finish`]: from now on the indexes are read from their files.
    pub fn close(self) -> Arc<Segment> {
        self.segment
            .indexes
            .store(Arc::new(Indexes::Closed(OnceCell::new())));
        self.segment
    }
}

/// Writes a file that nobody trusts before its segment was closed in order: in place, exactly as long as `content`.
pub(super) fn overwrite(fs: &dyn FileSystem, path: &Path, content: &[u8]) -> Result<()> {
    let file = fs.open(path, OpenMode::Create)?;
    if !content.is_empty() {
        file.write_at(content, 0)?;
    }
    if file.len()? != content.len() as u64 {
        file.set_len(content.len() as u64)?;
    }
    Ok(())
}

impl Segment {
    /// The indexes of a segment that has none yet.
    pub(super) fn empty_indexes(&self) -> Indexes {
        let capacity = IndexCapacity::of_bytes(self.options.index_bytes_max);
        Indexes::Growing(Box::new(GrowingIndexes::new(self.base_offset, capacity)))
    }
}
