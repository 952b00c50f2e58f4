//! Keeps the bytes that loading removes from a log, in a subdirectory of the partition. A broker ignores it.

use std::ops::Range;
use std::path::{Path, PathBuf};

use crate::error::{ErrorKind, Result};
use crate::format::names::{QUARANTINE_DIR, SegmentFile, SegmentFileKind};
use crate::io::{EntryKind, FileSystem, OpenMode, copy_to_file, create_dir_all, exists};
use crate::segment::Segment;

pub(super) struct Quarantine<'a> {
    fs: &'a dyn FileSystem,
    pub(super) dir: PathBuf,
}

impl<'a> Quarantine<'a> {
    pub(super) fn of(fs: &'a dyn FileSystem, partition_dir: &Path) -> Self {
        Self {
            fs,
            dir: partition_dir.join(QUARANTINE_DIR),
        }
    }

    /// Copies a range of a segment file durably.
    pub(super) fn save(&self, segment: &Segment, range: Range<u64>) -> Result<()> {
        self.add(segment, range.start, |path| {
            copy_to_file(self.fs, &**segment.file(), range, path)
        })
    }

    /// Saves a whole segment file, after `earlier_bytes` of the same log. A copy is preferred, because not every file system
    /// renames between directories atomically across a power cut. A long log is moved, so that it does not fill the disk.
    pub(super) fn take(&self, segment: &Segment, earlier_bytes: u64) -> Result<()> {
        const COPIED_BYTES_MAX: u64 = 1 << 30;
        if earlier_bytes < COPIED_BYTES_MAX {
            match self.save(segment, 0..segment.size_bytes()) {
                Err(e) if e.kind() == ErrorKind::NoSpace => {}
                saved => return saved,
            }
        }
        self.add(segment, 0, |path| {
            self.fs.rename(&segment.path(SegmentFileKind::Log), path)
        })
    }

    fn add(
        &self,
        segment: &Segment,
        position: u64,
        write: impl FnOnce(&Path) -> Result<()>,
    ) -> Result<()> {
        create_dir_all(self.fs, &self.dir)?;
        let name = SegmentFile::live(segment.base_offset(), SegmentFileKind::Log).name();
        let mut path = self.dir.join(format!("{name}.from-{position}"));
        let mut number = 1;
        while exists(self.fs, &path)? {
            number += 1;
            path = self.dir.join(format!("{name}.from-{position}.{number}"));
        }
        // Removing the directory succeeds only if it is still empty.
        write(&path).inspect_err(|_| drop(self.fs.remove_dir(&self.dir)))?;
        self.fs.sync_dir(&self.dir)
    }
}

/// Copies the quarantine of a partition that is moving, if it has one. The old directory is deleted after the move.
pub(crate) fn copy_quarantine(fs: &dyn FileSystem, from: &Path, to: &Path) -> Result<()> {
    let (from, to) = (from.join(QUARANTINE_DIR), to.join(QUARANTINE_DIR));
    if !exists(fs, &from)? {
        return Ok(());
    }
    create_dir_all(fs, &to)?;
    for entry in fs
        .list(&from)?
        .iter()
        .filter(|entry| entry.kind == EntryKind::File)
    {
        let file = fs.open(&from.join(&entry.name), OpenMode::Read)?;
        copy_to_file(fs, &*file, 0..file.len()?, &to.join(&entry.name))?;
    }
    fs.sync_dir(&to)
}
