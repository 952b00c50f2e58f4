//! Follows a segment of a read-only log, while the owner appends to it.
//!
//! Here the segment contains only the batches that this process has *replayed*, that is, read and applied to its own state of the log.
//! The `.log` file may already be longer. Only the owner writes the index files, so this process keeps its own index entries in memory.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::scan::Scanned;
use super::write::SegmentWriter;
use super::{Indexes, Segment, SegmentOptions};
use crate::error::Result;
use crate::format::txn_index::AbortedTxn;
use crate::io::FileSystem;
use crate::types::{Offset, TimestampMs};

impl Segment {
    /// Opens an existing segment as if it were empty. The caller adds each batch that it replays with [`SegmentWriter::commit`], which
    /// changes only the size and the indexes in memory.
    pub fn follow(
        fs: &Arc<dyn FileSystem>,
        dir: &Arc<Path>,
        base_offset: Offset,
        options: SegmentOptions,
        now: TimestampMs,
    ) -> Result<SegmentWriter> {
        let segment = Self::open(fs, dir, base_offset, options, now)?;
        segment.size_bytes.store(0, Ordering::SeqCst);
        let indexes = Indexes::Growing(Box::new(segment.empty_indexes()));
        segment.indexes.store(Arc::new(indexes));
        // An empty list, unlike `None`, prevents a read of the `.txnindex` file, whose entries may be ahead of the replay.
        segment.txn_index.lock().entries = Some(Arc::default());
        SegmentWriter::new(segment, false)
    }

    /// Adds an entry to the in-memory transaction index. The owner's `.txnindex` file is not written, and is not read after this call.
    pub fn note_aborted(&self, txn: AbortedTxn) {
        let mut index = self.txn_index.lock();
        Arc::make_mut(index.entries.get_or_insert_default()).push(txn);
    }

    /// Returns the last whole batch within [`Self::size_bytes`]. Scans the headers from the last offset index entry on.
    pub fn last_batch(self: &Arc<Self>) -> Result<Option<Scanned>> {
        let entry = self.with_indexes(|indexes| indexes.last_offset())?;
        let position = entry.map_or(0, |e| u64::from(e.position));
        self.batches_in(position..self.size_bytes())
            .last()
            .transpose()
    }
}
