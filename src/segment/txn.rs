//! The transaction index of a segment. It lists the transactions whose abort markers are in the segment. The `.txnindex` file is created
//! for the first entry.
//!
//! The entries are read on first use and cached. An append extends the cache, and every other change to the file clears it. Implements
//! tests/spec/records.md 8.2-8.5.

use std::sync::Arc;

use super::Segment;
use crate::error::{Error, ErrorKind, Result};
use crate::format::names::SegmentFileKind;
use crate::format::txn_index::{self, AbortedTxn, ENTRY_BYTES};
use crate::io::permit::{Permit, Permits};
use crate::io::{File, OpenMode, exists, open_bounded};
use crate::types::{Offset, to_usize};

/// An index of up to this size is accepted however small its segment is, because the index can reach the disk before the `.log` file.
const ALWAYS_ALLOWED_BYTES: u64 = 1 << 20;
/// The number of bytes that are read at a time. It is a multiple of the entry size.
const PIECE_BYTES: usize = 4096 * ENTRY_BYTES;

/// Limits the files that stay open between aborts. They share the pool with the `.log` files, which would otherwise have to be synced and
/// closed if many partitions abort.
static KEPT_FILES: Permits = Permits::new(8);

/// What a segment keeps of its transaction index.
#[derive(Debug, Default)]
pub(super) struct TxnIndex {
    /// All whole entries of the file, in the order of their markers. They are read on first use.
    pub(super) entries: Option<Arc<Vec<AbortedTxn>>>,
    /// The file may stay open between the aborts of an active segment.
    file: Option<(Arc<dyn File>, Permit)>,
}

impl TxnIndex {
    pub(super) fn with_entries(entries: Option<Arc<Vec<AbortedTxn>>>) -> Self {
        Self {
            entries,
            file: None,
        }
    }
}

impl Segment {
    /// Returns the transactions whose abort markers are in this segment. The first call reads the file.
    pub fn aborted_txns(&self) -> Result<Arc<Vec<AbortedTxn>>> {
        let mut index = self.txn_index.lock();
        if let Some(entries) = &index.entries {
            return Ok(Arc::clone(entries));
        }
        let entries = Arc::new(self.read_aborted()?);
        index.entries = Some(Arc::clone(&entries));
        Ok(entries)
    }

    fn read_aborted(&self) -> Result<Vec<AbortedTxn>> {
        let path = self.path(SegmentFileKind::TxnIndex);
        // Each entry has an abort marker in the segment, and a marker is larger than an entry. A valid index is thus smaller than its
        // segment, and a larger file is treated as corrupt.
        let bytes_max = self.size_bytes().max(ALWAYS_ALLOWED_BYTES);
        // CORRUPT_INDEX makes loading rebuild the index.
        let corrupt = |e: Error| Error::new(ErrorKind::CorruptIndex, e.to_string()).in_file(&path);
        let (file, len) = match open_bounded(&*self.fs, &path, bytes_max)? {
            None => return Ok(Vec::new()),
            Some(opened) => opened.map_err(corrupt)?,
        };
        let mut entries = Vec::new();
        let mut piece = vec![0; to_usize(len).min(PIECE_BYTES)];
        let mut at = 0;
        while at < len {
            let read = file.read_at(&mut piece, at)?;
            // Ignore a partial entry at the end of the file. The next append overwrites it.
            let whole = piece.get(..read - read % ENTRY_BYTES).unwrap_or_default();
            if whole.is_empty() {
                break;
            }
            at += whole.len() as u64;
            txn_index::parse_more(&mut entries, whole).map_err(corrupt)?;
        }
        Ok(entries)
    }

    /// Whether the file exists, even without entries.
    pub(crate) fn has_txn_index(&self) -> Result<bool> {
        exists(&*self.fs, &self.path(SegmentFileKind::TxnIndex))
    }

    /// Fails with CORRUPT_INDEX if the marker of an entry is below the segment's base offset (tests/spec/records.md 8.4).
    pub(super) fn check_txn_index(&self) -> Result<()> {
        let aborted = self.aborted_txns()?;
        let Some(txn) = aborted.iter().find(|t| t.last_offset < self.base_offset) else {
            return Ok(());
        };
        let text = format!(
            "the transaction index of segment {} has a marker at offset {}",
            self.base_offset, txn.last_offset
        );
        let path = self.path(SegmentFileKind::TxnIndex);
        Err(Error::new(ErrorKind::CorruptIndex, text).in_file(&path))
    }

    /// Appends an entry, and creates the file if necessary. The file may stay open until [`Self::close_txn_index`].
    pub fn append_aborted(&self, txn: &AbortedTxn) -> Result<()> {
        let mut entries = self.aborted_txns()?;
        // The lock is held during the write, so that no reader sees half an entry. After a failure the file is read again.
        let mut index = self.txn_index.lock();
        let (file, permit) = match std::mem::take(&mut *index).file {
            Some((file, permit)) => (file, Some(permit)),
            None => (self.create_txn_index()?, KEPT_FILES.take()),
        };
        // This overwrites a partial entry at the end of the file.
        file.write_at(&txn.encode(), (entries.len() * ENTRY_BYTES) as u64)?;
        // Searches rely on the order. If a corrupt entry breaks it, the next one reads the file and reports that.
        let is_in_order = entries
            .last()
            .is_none_or(|last| last.last_offset < txn.last_offset);
        if is_in_order {
            Arc::make_mut(&mut entries).push(*txn);
            *index = TxnIndex {
                entries: Some(entries),
                file: permit.map(|permit| (file, permit)),
            };
        }
        Ok(())
    }

    /// Closes the file that [`Self::append_aborted`] has left open.
    pub(crate) fn close_txn_index(&self) {
        self.txn_index.lock().file = None;
    }

    /// Appends entries in the given order, without keeping them in memory. Creates the file if necessary.
    pub fn append_all_aborted(&self, txns: &[AbortedTxn]) -> Result<()> {
        if txns.is_empty() {
            return Ok(());
        }
        // The lock is held during the write, so that no reader sees half an entry or caches the old contents.
        let mut index = self.txn_index.lock();
        *index = TxnIndex::default();
        let file = self.create_txn_index()?;
        // Overwrite a partial entry at the end of the file.
        let whole = file.len()? / ENTRY_BYTES as u64;
        let bytes: Vec<u8> = txns.iter().flat_map(AbortedTxn::encode).collect();
        file.write_at(&bytes, whole * ENTRY_BYTES as u64)
    }

    fn create_txn_index(&self) -> Result<Arc<dyn File>> {
        let path = self.path(SegmentFileKind::TxnIndex);
        self.fs.open(&path, OpenMode::Create)
    }

    /// Returns the number of leading entries whose markers are below `target`.
    pub(super) fn aborted_below(&self, target: Offset) -> Result<usize> {
        let entries = self.aborted_txns()?;
        Ok(entries.partition_point(|txn| txn.last_offset < target))
    }

    /// Truncates the index to its first `count` entries, and syncs it. Does nothing if the file is missing or has no more than that.
    pub fn keep_aborted(&self, count: usize) -> Result<()> {
        let bytes = (count * ENTRY_BYTES) as u64;
        let mut index = self.txn_index.lock();
        *index = TxnIndex::default();
        let path = self.path(SegmentFileKind::TxnIndex);
        // This also rolls back a failed append, which may have failed for lack of file descriptors. `stat` needs none, so the file is
        // opened only if it must be truncated.
        match self.fs.stat(&path) {
            Ok(stat) if stat.len > bytes => {
                let file = self.fs.open(&path, OpenMode::ReadWrite)?;
                file.set_len(bytes)?;
                file.sync()
            }
            Ok(_) => Ok(()),
            Err(e) if e.is_not_found() => Ok(()),
            Err(e) => Err(e),
        }
    }

    /// Empties the index before it is rebuilt. As in Kafka, an existing file is kept with a length of zero.
    pub(super) fn reset_txn_index(&self) -> Result<()> {
        *self.txn_index.lock() = TxnIndex::default();
        let path = self.path(SegmentFileKind::TxnIndex);
        match self.fs.open(&path, OpenMode::ReadWrite) {
            Ok(file) => file.set_len(0),
            Err(e) if e.is_not_found() => Ok(()),
            Err(e) => Err(e),
        }
    }
}
