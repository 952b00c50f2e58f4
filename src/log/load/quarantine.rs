//! The quarantine: a subdirectory of the partition that keeps the bytes which loading removes from a log. A Kafka broker ignores it.
//!
//! Each file is named `<segment file>.from-<position>`, with a further number if that name is taken. Saved bytes are never overwritten.

use std::ops::Range;
use std::path::{Path, PathBuf};

use crate::error::{ErrorKind, Result};
use crate::format::names::{QUARANTINE_DIR, SegmentFile, SegmentFileKind};
use crate::io::{
    EntryKind, FileSystem, OpenMode, append_range, copy_to_file, create_dir_all, exists,
    has_same_bytes, modes, sync_name,
};
use crate::segment::Segment;

/// The quarantine of one partition. Its directory is created at the first use.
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

    /// Copies a range of a segment file durably, and leaves the segment unchanged. If an earlier startup has already saved these bytes,
    /// or a prefix of them, that copy is reused and completed.
    pub(super) fn save_range(&self, segment: &Segment, range: Range<u64>) -> Result<()> {
        let source = &**segment.file();
        for path in self.paths(segment, range.start) {
            let saved = match self.fs.open(&path, OpenMode::ReadWrite) {
                Ok(saved) => saved,
                Err(e) if e.is_not_found() => break,
                // The operator may have made the copy read-only. Try the next name.
                Err(e) if e.os_errno() == Some(libc::EACCES) => continue,
                Err(e) => return Err(e),
            };
            let len = saved.len()?;
            if len <= range.end - range.start && has_same_bytes(&*saved, source, range.start)? {
                // On failure, the copy is truncated to its previous length.
                append_range(source, range.start + len..range.end, &*saved)
                    .inspect_err(|_| drop(saved.set_len(len)))?;
                // The earlier startup may have crashed before its directory syncs. The first sync here makes the quarantine durable in the
                // partition directory, and the second makes the copy durable in the quarantine.
                sync_name(self.fs, &self.dir)?;
                return self.fs.sync_dir(&self.dir);
            }
        }
        self.add(segment, range.start, |path| {
            let original = segment.path(SegmentFileKind::Log);
            copy_to_file(self.fs, source, range, path, Some(&original))
        })
    }

    /// Returns the candidate paths for a copy of a segment's bytes from `position` on, in the order in which they are tried.
    fn paths(&self, segment: &Segment, position: u64) -> impl Iterator<Item = PathBuf> {
        let name = SegmentFile::live(segment.base_offset(), SegmentFileKind::Log).name();
        (1..=u64::MAX).map(move |number| match number {
            1 => self.dir.join(format!("{name}.from-{position}")),
            _ => self.dir.join(format!("{name}.from-{position}.{number}")),
        })
    }

    /// Saves a whole segment file that the caller is about to delete. `earlier_bytes` is how much loading has already removed from the
    /// log.
    ///
    /// A copy is preferred, because on some file systems a rename between directories is not atomic across a power loss. The file is
    /// moved instead if `earlier_bytes` has reached 1 GiB or the disk is full, so that the copies of a long log do not fill the disk.
    pub(super) fn save_segment(&self, segment: &Segment, earlier_bytes: u64) -> Result<()> {
        const COPIED_BYTES_MAX: u64 = 1 << 30;
        if earlier_bytes < COPIED_BYTES_MAX {
            match self.save_range(segment, 0..segment.size_bytes()) {
                Err(e) if e.kind() == ErrorKind::NoSpace => {}
                saved => return saved,
            }
        }
        self.add(segment, 0, |path| {
            self.fs.rename(&segment.path(SegmentFileKind::Log), path)
        })
    }

    /// Calls `write` to create a file at the first unused path, then syncs the quarantine directory.
    fn add(
        &self,
        segment: &Segment,
        position: u64,
        write: impl FnOnce(&Path) -> Result<()>,
    ) -> Result<()> {
        create_dir_all(self.fs, &self.dir)?;
        for path in self.paths(segment, position) {
            if !exists(self.fs, &path)? {
                // After a failure, leave no empty quarantine. `remove_dir` fails harmlessly if the quarantine has other files.
                write(&path).inspect_err(|_| drop(self.fs.remove_dir(&self.dir)))?;
                break;
            }
        }
        self.fs.sync_dir(&self.dir)
    }
}

/// Copies the quarantine, if there is one, of a partition that moves to another log directory. Otherwise it would be deleted with
/// the old directory after the move.
pub(crate) fn copy_quarantine(fs: &dyn FileSystem, current: &Path, future: &Path) -> Result<()> {
    let from = current.join(QUARANTINE_DIR);
    let to = future.join(QUARANTINE_DIR);
    if !exists(fs, &from)? {
        return Ok(());
    }
    // This does not create parent directories: the future log may have been deleted meanwhile, and must not be re-created.
    fs.create_dir(&to)?;
    modes::inherit(fs, &from, &to)?;
    fs.sync_dir(future)?;
    let entries = fs.list(&from)?;
    for entry in entries.iter().filter(|entry| entry.kind == EntryKind::File) {
        let path = from.join(&entry.name);
        let file = fs.open(&path, OpenMode::Read)?;
        copy_to_file(
            fs,
            &*file,
            0..file.len()?,
            &to.join(&entry.name),
            Some(&path),
        )?;
    }
    fs.sync_dir(&to)
}
