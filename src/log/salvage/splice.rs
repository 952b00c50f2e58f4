//! A segment file with some ranges replaced. It reads through to the old file, so a dry run holds no segment in memory.

use std::ops::Range;
use std::sync::Arc;

use crate::error::{Error, ErrorKind, Result};
use crate::format::names::SegmentFileKind;
use crate::io::{
    Audience, File, FileIdentity, FileSystem, OpenMode, OverlayFs, copy_to_file,
    remove_file_if_exists, sync_name,
};
use crate::segment::Segment;
use crate::sorted::SortedMap;
use crate::types::to_usize;

/// The new content of a segment.
#[derive(Debug)]
pub(crate) struct Rewrite {
    pub(in crate::log) segment: Arc<Segment>,
    /// By start position: the end position, and the bytes that replace the range.
    edits: SortedMap<u64, (u64, Vec<u8>)>,
}

impl Rewrite {
    pub(super) fn new(segment: &Arc<Segment>) -> Self {
        Self {
            segment: Arc::clone(segment),
            edits: SortedMap::new(),
        }
    }

    pub(super) fn replace(&mut self, range: Range<u64>, bytes: Vec<u8>) {
        self.edits.insert(range.start, (range.end, bytes));
    }

    /// Returns the ranges of the old file that the new one lacks.
    pub(in crate::log) fn dropped(&self) -> impl Iterator<Item = Range<u64>> {
        self.edits.iter().map(|(start, (end, _))| *start..*end)
    }

    /// Replaces the segment file atomically. In a dry run, `overlay` is the file system below `fs`.
    pub(crate) fn install(self, fs: &dyn FileSystem, overlay: Option<&OverlayFs>) -> Result<()> {
        let segment = Arc::clone(&self.segment);
        let path = segment.path(SegmentFileKind::Log);
        if let Some(len) = self.kept_prefix()? {
            return self.cut(fs, len);
        }
        // Loading removes a leftover of this name.
        let staged = path.with_extension("log.cleaned");
        if let Some(overlay) = overlay {
            overlay.substitute(&staged, Arc::new(self))?;
        } else {
            let audience = Audience::of(fs, [&path])?;
            copy_to_file(fs, &self, 0..self.len()?, &staged, audience)?;
        }
        fs.set_modified(&staged, segment.modified()?)?;
        remove_index(fs, &segment)?;
        fs.rename(&staged, &path)?;
        sync_name(fs, &path)
    }

    /// The new length, if the file only loses its end.
    fn kept_prefix(&self) -> Result<Option<u64>> {
        let len = self.len()?;
        let first_edit = self.edits.keys().next();
        Ok((first_edit == Some(&len)).then_some(len))
    }

    /// A repair plan lists such a change as a cut, and keeps only the lost end, so it allows no other way to make it.
    fn cut(&self, fs: &dyn FileSystem, len: u64) -> Result<()> {
        let path = self.segment.path(SegmentFileKind::Log);
        let file = fs.open(&path, OpenMode::ReadWrite)?;
        remove_index(fs, &self.segment)?;
        file.set_len(len)?;
        file.sync()
    }
}

/// Without its offset index a segment is recovered, even below the recovery point.
fn remove_index(fs: &dyn FileSystem, segment: &Segment) -> Result<()> {
    let path = segment.path(SegmentFileKind::OffsetIndex);
    remove_file_if_exists(fs, &path)?;
    sync_name(fs, &path)
}

impl File for Rewrite {
    fn read_at(&self, buf: &mut [u8], position: u64) -> Result<usize> {
        let size = self.segment.size_bytes();
        let last = (size, Vec::new());
        let (mut skip, mut kept_from, mut done) = (position, 0, 0);
        for (start, (end, bytes)) in self.edits.iter().chain([(&size, &last)]) {
            let kept = start - kept_from;
            let n = to_usize(kept.saturating_sub(skip)).min(buf.len() - done);
            if n > 0
                && self
                    .segment
                    .file()
                    .read_at(&mut buf[done..done + n], kept_from + skip)?
                    < n
            {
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
        let edits = self.edits.iter();
        Ok(
            edits.fold(self.segment.size_bytes(), |len, (start, (end, bytes))| {
                len - (end - start) + bytes.len() as u64
            }),
        )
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
