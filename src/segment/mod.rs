//! One segment of a log: a `.log` file of batches, and the indexes that locate them.
//!
//! A [`Segment`] owns the `.log`, `.index`, `.timeindex` and `.txnindex` files of one base offset. Any number of threads can read it
//! while one [`SegmentWriter`] appends under the log's append lock. Each reader is given the number of bytes that are completely
//! written, and never reads beyond them.
//!
//! Terms:
//! - A batch is *intact* if its CRC matches. A *defect* is one failed check of a batch.
//! - A batch is *dense* if it has magic 2, no offset gap before it, and one record for each of its offsets. Its header can then be
//!   trusted without a CRC check.
//! - A *corrupt range* reaches from a defective batch to the next valid one. Variables call it `lost`.
//! - An offset index entry has the position and the last offset of a batch. The *floor* is the last entry at or below a target offset,
//!   and the *ceiling* is the first one at or above it.
//! - Bytes of the `.log` file are *pinned* while a zero-copy reader uses them directly in the file.
//! - To *frame* a batch is to parse its header and check that its size fits the file. That checks no CRC and no offset.
//! - A `limit` is an offset that all batches of the segment are below: the next base offset, the log end offset, or `Offset::MAX`.
//! - A `Consumer` is the part of klog that reads the batches, not a Kafka consumer. It decides which defects are reported.
//!
//! Invariants:
//! - The indexes have the same entries as Kafka's. A batch gets an offset entry once more than `index.interval.bytes` were appended
//!   since the previous entry. A time entry is added with it if the largest timestamp has increased.
//! - A file that can be rebuilt from the log is checked before it is trusted.
//! - No index is memory-mapped. The offset and time indexes are written at the latest when the segment is closed.
//!
//! Implements tests/spec/log.md 2 and 12, and tests/spec/records.md 6-8.

mod corruption;
mod end;
mod entries;
mod follow;
mod index;
mod index_access;
mod index_check;
mod index_file;
mod index_pages;
mod index_write;
mod lookup;
mod open;
mod point;
mod policy;
mod prefix;
mod reader;
mod recover;
mod replace;
mod resync;
mod scan;
mod time;
mod truncate;
mod txn;
mod write;
mod zero_fill;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU8, AtomicU64, Ordering};

use arc_swap::ArcSwap;

use crate::error::Result;
use crate::format::names::{FileState, SegmentFile, SegmentFileKind};
use crate::io::sync::Mutex;
use crate::io::{File, FileSystem, remove_file_if_exists};
use crate::types::{Offset, TimestampMs};

pub(crate) use corruption::Corruption;
pub(crate) use end::proven_end;
pub use index::{IndexCapacity, Indexes};
pub(crate) use index_access::is_unusable_index;
pub(crate) use index_check::IndexCheck;
pub use lookup::BatchPosition;
pub(crate) use lookup::{Extent, Run};
pub use open::IndexFiles;
pub(crate) use point::POINT_BYTES_MAX;
pub(crate) use policy::Consumer;
pub(crate) use prefix::Prefix;
pub(crate) use reader::{BatchReader, Step};
pub use recover::{Recovery, RecoverySink, Verified};
pub use scan::{BatchScan, Scanned, Tail};
pub use time::{MaxTimestamp, RecordTime};
pub use truncate::SegmentTruncation;
pub(crate) use write::FileChanges;
pub use write::SegmentWriter;

/// The settings of a segment. They are fixed when it is opened (tests/spec/log.md 2.1).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentOptions {
    /// `index.interval.bytes`: an index entry is added once more than this many bytes follow the previous entry.
    pub index_interval_bytes: u64,
    /// `segment.index.bytes`: the maximum size of each index file.
    pub index_bytes_max: u64,
}

/// A segment of a log.
#[derive(Debug)]
pub struct Segment {
    fs: Arc<dyn FileSystem>,
    dir: Arc<Path>,
    base_offset: Offset,
    options: SegmentOptions,
    file: Arc<dyn File>,
    /// The current suffix of the file names, as the number of a [`FileState`]. Two segments with the same base offset can exist at
    /// once: a cleaned segment and the one that it replaces.
    state: AtomicU8,
    /// The number of completely written bytes. The writer stores it after writing them, and a reader loads it before reading them.
    size_bytes: AtomicU64,
    /// The wall-clock time at which this object was created or the segment was emptied. Time-based rolling counts from it if the
    /// records have no timestamps (tests/spec/log.md 2.1).
    created: AtomicI64,
    /// The largest timestamp so far, with its offset. It is read from the time index on first use.
    max_timestamp: Mutex<Option<MaxTimestamp>>,
    /// Whether `max_timestamp` has been confirmed against the batches.
    max_timestamp_check: Mutex<time::MaxTimestampCheck>,
    indexes: ArcSwap<Indexes>,
    /// Whether a search that finds an open index file damaged may rewrite it. Locked while a search derives the entries again.
    may_rewrite_indexes: Mutex<bool>,
    txn_index: Mutex<txn::TxnIndex>,
}

impl Segment {
    /// Returns the offset in the file names. No record of the segment has a lower offset.
    #[must_use]
    pub fn base_offset(&self) -> Offset {
        self.base_offset
    }

    /// Returns the number of completely written bytes in the `.log` file.
    #[must_use]
    pub fn size_bytes(&self) -> u64 {
        self.size_bytes.load(Ordering::SeqCst)
    }

    /// Returns the wall-clock time at which this object was created or the segment was emptied.
    #[must_use]
    pub fn created(&self) -> TimestampMs {
        TimestampMs(self.created.load(Ordering::SeqCst))
    }

    /// Returns the settings that the segment was opened with.
    #[must_use]
    pub fn options(&self) -> &SegmentOptions {
        &self.options
    }

    /// The `.log` file.
    #[must_use]
    pub fn file(&self) -> &Arc<dyn File> {
        &self.file
    }

    /// Returns the current path of one of the segment's files.
    #[must_use]
    pub fn path(&self, kind: SegmentFileKind) -> PathBuf {
        let file = SegmentFile::live(self.base_offset, kind);
        let name = file.in_state(self.state()).name();
        let mut path = PathBuf::with_capacity(self.dir.as_os_str().len() + 1 + name.len());
        path.push(&self.dir);
        path.push(name);
        path
    }

    /// Returns the state that the suffix of the file names shows, such as live or `.cleaned`.
    #[must_use]
    pub fn state(&self) -> FileState {
        FileState::from_number(self.state.load(Ordering::SeqCst))
    }

    /// Renames the segment's files, the `.log` first, and skips missing ones (tests/spec/log.md 2.21). Does not sync the directory.
    pub fn rename_to(&self, to: FileState) -> Result<()> {
        rename_files(&*self.fs, &self.dir, self.base_offset, self.state(), to)?;
        self.state.store(to.number(), Ordering::SeqCst);
        Ok(())
    }

    /// Returns the current offset and time indexes.
    #[must_use]
    pub fn indexes(&self) -> Arc<Indexes> {
        self.indexes.load_full()
    }

    /// Returns the modification time of the `.log` file.
    pub fn modified(&self) -> Result<TimestampMs> {
        Ok(self.fs.stat(&self.path(SegmentFileKind::Log))?.modified)
    }

    /// Gives one of the segment's files the permissions of its `.log`.
    pub(crate) fn share_mode_with(&self, kind: SegmentFileKind) -> Result<()> {
        crate::io::modes::inherit(
            &*self.fs,
            &self.path(SegmentFileKind::Log),
            &self.path(kind),
        )
    }

    /// Sets the modification time of one of the segment's files.
    pub fn set_modified(&self, kind: SegmentFileKind, time: TimestampMs) -> Result<()> {
        self.fs.set_modified(&self.path(kind), time)
    }

    /// Prepares the segment for its removal from the log. Opens the indexes before their files are renamed or deleted, so that a
    /// reader that still has a reference to the segment can continue.
    pub fn detach(&self) -> Result<()> {
        self.aborted_txns()?;
        self.stop_index_rewrites();
        match self.with_indexes(|_| Ok(())) {
            // A corrupt or missing index must not prevent the removal. Only a remaining reader's lookups can fail because of it.
            Err(e) if e.is_corrupt_data() || e.is_not_found() => Ok(()),
            other => other,
        }
    }

    /// Returns whether `fs` is the same file system object that the segment was opened with.
    pub(crate) fn is_in(&self, fs: &dyn FileSystem) -> bool {
        std::ptr::addr_eq(Arc::as_ptr(&self.fs), fs)
    }

    /// Syncs the `.log` file and the index files (tests/spec/log.md 2.24). Does not write index entries that are only in memory.
    pub fn sync_all(&self) -> Result<()> {
        self.file.sync()?;
        self.sync_index_files()
    }

    /// Syncs the index files, and skips missing ones. Does not write index entries that are only in memory.
    pub fn sync_index_files(&self) -> Result<()> {
        self.sync_index_file(SegmentFileKind::OffsetIndex)?;
        self.sync_index_file(SegmentFileKind::TimeIndex)?;
        // If the pool has failed to sync the file that is kept open, closing it passes that failure to the next sync.
        self.close_txn_index();
        self.sync_index_file(SegmentFileKind::TxnIndex)
    }

    pub(crate) fn sync_index_file(&self, kind: SegmentFileKind) -> Result<()> {
        sync_if_exists(&*self.fs, &self.path(kind))
    }
}

/// Syncs the file at `path`. A missing file is not an error.
pub(crate) fn sync_if_exists(fs: &dyn FileSystem, path: &Path) -> Result<()> {
    match fs.open(path, crate::io::OpenMode::Read) {
        Ok(file) => file.sync(),
        Err(e) if e.is_not_found() => Ok(()),
        Err(e) => Err(e),
    }
}

/// Returns the path of a live segment file, that is, one without a suffix such as `.cleaned`.
#[must_use]
pub fn path_of(dir: &Path, base_offset: Offset, kind: SegmentFileKind) -> PathBuf {
    dir.join(SegmentFile::live(base_offset, kind).name())
}

/// Renames the files of a segment from one state to another, the `.log` first, and skips missing ones (tests/spec/log.md 2.21). Does
/// not sync the directory.
pub fn rename_files(
    fs: &dyn FileSystem,
    dir: &Path,
    base_offset: Offset,
    from: FileState,
    to: FileState,
) -> Result<()> {
    for kind in SegmentFileKind::OF_SEGMENT {
        let file = SegmentFile::live(base_offset, kind);
        let from = dir.join(file.in_state(from).name());
        let to = dir.join(file.in_state(to).name());
        match fs.rename(&from, &to) {
            Err(e) if e.is_not_found() => {}
            other => other?,
        }
    }
    Ok(())
}

/// Deletes the files of a segment that are in `state`, and skips missing ones. The indexes are deleted first, because they are useless
/// without their `.log` file. Does not sync the directory.
pub fn remove_files(
    fs: &dyn FileSystem,
    dir: &Path,
    base_offset: Offset,
    state: FileState,
) -> Result<()> {
    for kind in SegmentFileKind::OF_SEGMENT.into_iter().rev() {
        let file = SegmentFile::live(base_offset, kind).in_state(state);
        remove_file_if_exists(fs, &dir.join(file.name()))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests;
