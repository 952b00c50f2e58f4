//! Truncates a segment while some of the bytes to remove are pinned.
//!
//! These bytes must stay readable, so the file cannot be truncated in place. It is replaced, under the same name, by a copy of the
//! prefix that remains:
//! 1. The prefix is copied to a `.cleaned` file and synced. If a crash leaves this file, klog and Kafka both delete it at startup.
//! 2. The copy is renamed over the `.log` file, and the directory is synced.
//!
//! A crash therefore leaves either the whole segment or the truncated one. See docs/reference/c-abi.md.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU8, AtomicU64, Ordering};

use arc_swap::ArcSwap;

use super::Segment;
use super::txn::TxnIndex;
use crate::error::{Error, Result};
use crate::format::names::{FileState, SegmentFile, SegmentFileKind};
use crate::io::sync::Mutex;
use crate::io::{File, OpenMode, modes};

/// The number of bytes that are copied at a time.
const STEP_BYTES: u64 = 1024 * 1024;

impl Segment {
    /// If bytes after the first `len` are pinned, returns a synced copy of the first `len` bytes that can replace the `.log` file.
    pub(super) fn copy_prefix_if_pinned(&self, len: u64) -> Result<Option<Arc<dyn File>>> {
        debug_assert!(
            len <= self.size_bytes(),
            "the prefix must be part of the segment"
        );
        if !self.file.is_pinned_beyond(len)? {
            return Ok(None);
        }
        let path = self.dir.join(self.prefix_file().name());
        let file = self.fs.open(&path, OpenMode::Truncate)?;
        let copied = modes::inherit(&*self.fs, &self.path(SegmentFileKind::Log), &path)
            .and_then(|()| self.copy_prefix(&*file, len))
            .and_then(|()| file.sync())
            .map_err(|e| e.context("copy the rest of a truncated segment that a view uses"));
        if let Err(error) = copied {
            // If this removal fails too, the partial copy is deleted at the next startup.
            let _ = self.fs.remove_file(&path);
            return Err(error);
        }
        Ok(Some(file))
    }

    fn copy_prefix(&self, to: &dyn File, len: u64) -> Result<()> {
        let mut buffer = Vec::new();
        let mut at = 0;
        while at < len {
            let step = (len - at).min(STEP_BYTES);
            buffer.resize(crate::types::to_usize(step), 0);
            if self.file.read_at(&mut buffer, at)? < buffer.len() {
                return Err(Error::corrupt(format!(
                    "segment {} ends before the position {len}",
                    self.base_offset
                ))
                .at_position(at));
            }
            to.write_at(&buffer, at)?;
            at += step;
        }
        Ok(())
    }

    /// Durably renames `prefix` over the `.log` file, and returns a segment that reads the new file. `self` still reads the old one.
    pub(super) fn replace_file_with(&self, prefix: Arc<dyn File>) -> Result<Arc<Self>> {
        let from = self.dir.join(self.prefix_file().name());
        match self.fs.rename(&from, &self.path(SegmentFileKind::Log)) {
            Err(e) if !e.is_not_found() => return Err(e),
            // A missing file is not an error, because an earlier attempt may have failed after the rename.
            _ => self.fs.sync_dir(&self.dir)?,
        }
        Ok(Arc::new(Self {
            fs: Arc::clone(&self.fs),
            dir: Arc::clone(&self.dir),
            base_offset: self.base_offset,
            state: AtomicU8::new(self.state.load(Ordering::SeqCst)),
            options: self.options,
            file: prefix,
            size_bytes: AtomicU64::new(self.size_bytes()),
            created: AtomicI64::new(self.created.load(Ordering::SeqCst)),
            max_timestamp: Mutex::new(*self.max_timestamp.lock()),
            max_timestamp_check: Mutex::new(*self.max_timestamp_check.lock()),
            indexes: ArcSwap::new(self.indexes()),
            may_rewrite_indexes: Mutex::new(true),
            txn_index: Mutex::new(TxnIndex::with_entries(
                self.txn_index.lock().entries.clone(),
            )),
        }))
    }

    /// Returns the temporary name of the copy: that of the `.log` file with the suffix `.cleaned`.
    fn prefix_file(&self) -> SegmentFile {
        SegmentFile::live(self.base_offset, SegmentFileKind::Log).in_state(FileState::Cleaned)
    }
}
