//! The planned content of a segment after salvage: the old file with some byte ranges replaced.
//!
//! Only the replacements are in memory. All other bytes are read from the old file, so even a dry run holds no segment in memory.
//! The offset index is deleted before the file changes, so that the segment is recovered, and its indexes rebuilt, when the log is loaded.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use crate::error::{Error, ErrorKind, Result};
use crate::format::names::SegmentFileKind;
use crate::io::{
    File, FileIdentity, FileSystem, OpenMode, OverlayFs, copy_to_file, remove_file_if_exists,
    sync_name,
};
use crate::segment::Segment;
use crate::types::to_usize;

/// The new content of a segment, readable as a [`File`].
#[derive(Debug)]
pub(crate) struct Rewrite {
    pub(in crate::log) segment: Arc<Segment>,
    /// The replaced ranges, which do not overlap. The key is the start position in the old file, and the value has the end
    /// position and the new bytes.
    edits: BTreeMap<u64, (u64, Vec<u8>)>,
}

impl Rewrite {
    pub(super) fn new(segment: &Arc<Segment>) -> Self {
        Self {
            segment: Arc::clone(segment),
            edits: BTreeMap::new(),
        }
    }

    /// Replaces `range` of the old file with `bytes`, which may differ in length.
    pub(super) fn replace(&mut self, range: Range<u64>, bytes: Vec<u8>) {
        debug_assert!(
            self.edits
                .range(..range.start)
                .next_back()
                .is_none_or(|(_, (end, _))| *end <= range.start),
            "replaced ranges do not overlap"
        );
        self.edits.insert(range.start, (range.end, bytes));
    }

    /// Returns the ranges of the old file that the new one lacks.
    pub(in crate::log) fn dropped(&self) -> impl Iterator<Item = Range<u64>> {
        self.edits.iter().map(|(start, (end, _))| *start..*end)
    }

    /// Replaces the segment file atomically, or truncates it if it only loses its end.
    ///
    /// `overlay` is present in a dry run. It is the file system below `fs`, and keeps all changes in memory. To avoid a copy of the whole
    /// segment there, the overlay reads the new file from `self`.
    pub(crate) fn install(self, fs: &dyn FileSystem, overlay: Option<&OverlayFs>) -> Result<()> {
        let segment = Arc::clone(&self.segment);
        let path = segment.path(SegmentFileKind::Log);
        // If the new file ends where the first edit starts, the edits only remove the rest of the old file.
        let len = self.len()?;
        if self.edits.keys().next() == Some(&len) {
            return self.truncate(fs, len);
        }
        // After a crash, loading removes a leftover `.cleaned` file.
        let staged = path.with_extension("log.cleaned");
        if let Some(overlay) = overlay {
            overlay.substitute(&staged, Arc::new(self))?;
        } else {
            // The new file must not be readable by more users than the old one.
            copy_to_file(fs, &self, 0..len, &staged, Some(&path))?;
        }
        fs.set_modified(&staged, segment.modified()?)?;
        remove_index(fs, &segment)?;
        fs.rename(&staged, &path)?;
        // Sync the directory again. The sync in `remove_index` only made sure that the index is gone before the file changes.
        sync_name(fs, &path)
    }

    /// Truncates the file in place. The plan of `klog repair` lists such a change as a truncation and saves only the lost end, so
    /// the file must not be replaced.
    fn truncate(&self, fs: &dyn FileSystem, len: u64) -> Result<()> {
        let path = self.segment.path(SegmentFileKind::Log);
        let file = fs.open(&path, OpenMode::ReadWrite)?;
        remove_index(fs, &self.segment)?;
        file.set_len(len)?;
        file.sync()
    }
}

/// Durably deletes the offset index. Loading recovers a segment that has none, even below the recovery point.
fn remove_index(fs: &dyn FileSystem, segment: &Segment) -> Result<()> {
    let path = segment.path(SegmentFileKind::OffsetIndex);
    remove_file_if_exists(fs, &path)?;
    sync_name(fs, &path)
}

impl File for Rewrite {
    fn read_at(&self, buf: &mut [u8], position: u64) -> Result<usize> {
        let size = self.segment.size_bytes();
        // A final empty edit makes the loop also copy the bytes after the last real one.
        let last = (size, Vec::new());
        // The bytes of the new content that are still to be skipped before `position` is reached.
        let mut skip = position;
        // The position in the old file after the previous edit.
        let mut kept_from = 0;
        // The bytes of `buf` that are filled.
        let mut done = 0;
        for (start, (end, bytes)) in self.edits.iter().chain([(&size, &last)]) {
            // First the old bytes before the edit, then its new bytes.
            let kept = start - kept_from;
            let n = to_usize(kept.saturating_sub(skip)).min(buf.len() - done);
            let target = &mut buf[done..done + n];
            if n > 0 && self.segment.file().read_at(target, kept_from + skip)? < n {
                break;
            }
            done += n;
            skip = skip.saturating_sub(kept);
            let new = bytes.get(to_usize(skip)..).unwrap_or_default();
            let n = new.len().min(buf.len() - done);
            buf[done..done + n].copy_from_slice(&new[..n]);
            done += n;
            skip = skip.saturating_sub(bytes.len() as u64);
            kept_from = *end;
        }
        Ok(done)
    }

    fn len(&self) -> Result<u64> {
        let mut len = self.segment.size_bytes();
        for (start, (end, bytes)) in &self.edits {
            len = len - (end - start) + bytes.len() as u64;
        }
        Ok(len)
    }

    fn identity(&self) -> Result<FileIdentity> {
        self.segment.file().identity()
    }

    fn write_at(&self, _: &[u8], _: u64) -> Result<()> {
        Err(read_only())
    }

    fn set_len(&self, _: u64) -> Result<()> {
        Err(read_only())
    }

    fn sync(&self) -> Result<()> {
        Ok(())
    }

    fn raw_fd(&self) -> Option<std::os::fd::RawFd> {
        None
    }
}

fn read_only() -> Error {
    Error::new(
        ErrorKind::Bug,
        "the planned content of a segment is read-only",
    )
}
