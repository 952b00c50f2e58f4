//! Gives searches the indexes of a segment: opens their files on first use, and replaces files that turn out to be unusable.
//!
//! The offset and time indexes are derived from the `.log` file. So if one is invalid, missing or unreadable, its entries are derived
//! again and kept in memory, and the search succeeds.

use std::sync::Arc;

use super::index::{ClosedIndexes, IndexView, Indexes};
use super::index_file::IndexFile;
use super::open::Coverage;
use super::{BatchScan, Segment};
use crate::error::{Error, ErrorKind, Result};
use crate::format::names::{SegmentFile, SegmentFileKind};
use crate::io::OpenMode;

/// When the indexes are opened, this many bytes of batches after the last time entry are checked for a later timestamp.
const CHECKED_AFTER_TIME_ENTRY_BYTES: u32 = 64 * 1024;

impl Segment {
    /// Runs `search` on the indexes. It runs a second time if their files turn out to be unusable.
    pub fn with_indexes<T>(&self, search: impl Fn(IndexView<'_>) -> Result<T>) -> Result<T> {
        let indexes = self.indexes.load();
        let view = match &**indexes {
            Indexes::Growing(growing) => IndexView::Growing(growing),
            Indexes::Closed(cell) => {
                IndexView::Closed(cell.get_or_try_init(|| self.open_or_derive_indexes())?)
            }
        };
        // A segment that takes appends stays readable even if the process can open no more files.
        let is_growing = matches!(view, IndexView::Growing(_));
        match search(view) {
            Err(cause) if is_unusable_index(&cause) || (is_growing && cause.is_io()) => {
                self.replace_index_files(view, &cause)?;
                search(view)
            }
            result => result,
        }
    }

    /// Opens the indexes of a closed segment, or derives them if the files are unusable.
    fn open_or_derive_indexes(&self) -> Result<ClosedIndexes> {
        match self.open_sane_indexes() {
            Ok(Some(opened)) => return Ok(opened),
            Ok(None) => {}
            Err(e) if is_unusable_index(&e) => {}
            Err(e) => return Err(e),
        }
        let (offsets, times) = self.derive_indexes()?.encode();
        self.try_rewrite_index_files(&offsets, &times);
        Ok(ClosedIndexes::in_memory(self.base_offset, &offsets, &times))
    }

    /// Opens both index files. Returns `None` unless what is read of them is in order and agrees with the log.
    fn open_sane_indexes(&self) -> Result<Option<ClosedIndexes>> {
        let open = |kind| self.fs.open(&self.path(kind), OpenMode::Read);
        let offset_file = open(SegmentFileKind::OffsetIndex)?;
        let time_file = open(SegmentFileKind::TimeIndex)?;
        let offsets = IndexFile::open(&offset_file, self.offset_check())?;
        let times = IndexFile::open(&time_file, self.time_check())?;
        let (Some(offsets), Some(times)) = (offsets, times) else {
            return Ok(None);
        };
        let opened = ClosedIndexes::new(self.base_offset, offsets, times);
        let mut scan = BatchScan::headers(Arc::clone(&self.file), 0..self.size_bytes());
        if !self.agrees_with_scan(&opened, Coverage::Whole, &mut scan)?
            || Self::lacks_time_entries(&opened, &mut scan)?
        {
            return Ok(None);
        }
        // Most indexes are opened only for their last entries, so they keep no descriptor until they are searched.
        if IndexView::Closed(&opened).uses_files() {
            time_file.rest();
            offset_file.rest();
        }
        Ok(Some(opened))
    }

    /// Returns whether a batch is later than the last time entry. The time index has then lost its end, and would make retention and
    /// lookups treat the segment as older than it is. `scan` starts after the batch of that entry.
    ///
    /// Such a batch can only follow that entry, which is normally near the end of the segment. If it is not, reading all the rest would
    /// take too long. Then only both ends of the rest are read, and the order of the whole time index is checked.
    fn lacks_time_entries(indexes: &ClosedIndexes, scan: &mut BatchScan) -> Result<bool> {
        let indexes = IndexView::Closed(indexes);
        // With an empty index there is at most the final time entry, and `agrees_with_log` has checked that.
        let (Some(time), Some(last)) = (indexes.last_time()?, indexes.last_offset()?) else {
            return Ok(false);
        };
        let last_indexed = u64::from(last.position);
        let mut bytes_after_entry = 0;
        while let Ok(batch) = scan.frame_at(scan.position())? {
            if batch.header.max_timestamp > time.timestamp && scan.has_valid_crc(&batch)? {
                return Ok(true);
            }
            bytes_after_entry += batch.header.size_bytes;
            scan.move_to(batch.end());
            if bytes_after_entry > CHECKED_AFTER_TIME_ENTRY_BYTES && batch.end() < last_indexed {
                indexes.times().loaded().check_order()?;
                scan.move_to(last_indexed);
            }
        }
        Ok(false)
    }

    /// Replaces the entries that `view` reads from files by derived ones.
    #[cold]
    fn replace_index_files(&self, view: IndexView<'_>, cause: &Error) -> Result<()> {
        let may_rewrite = self.may_rewrite_indexes.lock();
        // Another thread has done it meanwhile.
        if !view.uses_files() {
            return Ok(());
        }
        let derived = self.derive_indexes()?;
        self.replace_entries(view, IndexView::Growing(&derived))?;
        // The files are not rewritten if the segment is growing, because its writer does that, or if another process has just changed them.
        if *may_rewrite && matches!(view, IndexView::Closed(_)) && !cause.is_changed_meanwhile() {
            let (offsets, times) = derived.encode();
            self.try_rewrite_index_files(&offsets, &times);
        }
        Ok(())
    }

    /// Makes `old` use an in-memory copy of the entries of `new` instead of its files.
    fn replace_entries(&self, old: IndexView<'_>, new: IndexView<'_>) -> Result<()> {
        let (offsets, times) = (new.offsets().to_vec()?, new.times().to_vec()?);
        old.offsets().loaded().replace(offsets, self.offset_check());
        old.times().loaded().replace(times, self.time_check());
        Ok(())
    }

    /// Rewrites the index files if it can. A failed write does not fail the search, which can use the entries in memory.
    fn try_rewrite_index_files(&self, offsets: &[u8], times: &[u8]) {
        let _ = self.rewrite_index_files(offsets, times, OpenMode::Repair);
    }

    /// Replaces the content of both index files, without a sync. Empties both first, because overwriting a part of an unreadable block
    /// would fail. The time index is empty or ends in zeros until the last step is complete, so the next check rejects the files after a
    /// crash or a full disk.
    pub(super) fn rewrite_index_files(
        &self,
        offsets: &[u8],
        times: &[u8],
        mode: OpenMode,
    ) -> Result<()> {
        let empty = |kind| self.fs.open(&self.path(kind), mode);
        let time_file = empty(SegmentFileKind::TimeIndex)?;
        let offset_file = empty(SegmentFileKind::OffsetIndex)?;
        for (file, content) in [(offset_file, offsets), (time_file, times)] {
            if !content.is_empty() {
                file.set_len(content.len() as u64)?;
                file.write_at(content, 0)?;
            }
        }
        Ok(())
    }

    /// Stops searches from rewriting the open index files, whose names are about to be removed or given to other content.
    pub(super) fn stop_index_rewrites(&self) {
        *self.may_rewrite_indexes.lock() = false;
    }

    /// Copies the open index files into memory and closes them, so that removing them frees their space.
    pub(crate) fn close_index_files(&self) -> Result<()> {
        // The files were never opened.
        if matches!(&*self.indexes(), Indexes::Closed(cell) if cell.get().is_none()) {
            return Ok(());
        }
        self.with_indexes(|view| self.replace_entries(view, view))
    }
}

/// Returns whether an index file is invalid, has changed, or has an unreadable block.
pub(crate) fn is_unusable_index(error: &Error) -> bool {
    error.kind() == ErrorKind::CorruptIndex || error.is_changed_meanwhile() || is_unreadable(error)
}

/// Returns whether an error is for an unreadable block of an offset or time index.
pub(super) fn is_unreadable(error: &Error) -> bool {
    let name = error.path().and_then(|path| path.file_name());
    let kind = name.and_then(SegmentFile::parse).map(|file| file.kind);
    let is_index = matches!(
        kind,
        Some(SegmentFileKind::OffsetIndex | SegmentFileKind::TimeIndex)
    );
    // Of all calls that return EIO, only a read does not count as a failure of the disk.
    is_index && error.os_errno() == Some(libc::EIO) && !error.is_disk_failure()
}
