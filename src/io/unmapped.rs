//! A file system whose files are not mapped: a view is a copy. For network file systems, and
//! for data that other processes may cut while it is looked at: touching a mapping behind the end of its file ends the
//! process (hard-cases.md HC42 (b)).

use std::ops::Range;
use std::os::fd::RawFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::pin::{PinMemory, PinnedBytes};
use super::{DirEntry, File, FileIdentity, FileLock, FileSystem, OpenMode, Stat, Volume};
use crate::error::Result;
use crate::types::TimestampMs;

/// Another file system, without mappings.
#[derive(Debug)]
pub struct UnmappedFs(Arc<dyn FileSystem>);

impl UnmappedFs {
    /// Over another file system.
    #[must_use]
    pub fn new(base: Arc<dyn FileSystem>) -> Self {
        Self(base)
    }
}

#[derive(Debug)]
struct UnmappedFile(Arc<dyn File>);

impl File for UnmappedFile {
    fn read_at(&self, buf: &mut [u8], position: u64) -> Result<usize> {
        self.0.read_at(buf, position)
    }

    fn write_at(&self, buf: &[u8], position: u64) -> Result<()> {
        self.0.write_at(buf, position)
    }

    fn write_mapped(&self, buf: &[u8], position: u64, _last: Range<usize>) -> Result<()> {
        self.0.write_at(buf, position)
    }

    fn len(&self) -> Result<u64> {
        self.0.len()
    }

    fn written_from(&self, position: u64) -> Result<Option<u64>> {
        self.0.written_from(position)
    }

    fn identity(&self) -> Result<FileIdentity> {
        self.0.identity()
    }

    fn take_in_growth(&self) -> Result<u64> {
        self.0.take_in_growth()
    }

    fn set_len(&self, len: u64) -> Result<()> {
        self.0.set_len(len)
    }

    fn sync(&self) -> Result<()> {
        self.0.sync()
    }

    fn start_sync(&self) -> Result<()> {
        self.0.start_sync()
    }

    fn drop_cache(&self) -> Result<()> {
        self.0.drop_cache()
    }

    fn pin(&self, range: Range<u64>, _memory: PinMemory) -> Result<PinnedBytes> {
        self.0.pin(range, PinMemory::Copied)
    }

    fn is_pinned_behind(&self, len: u64) -> Result<bool> {
        self.0.is_pinned_behind(len)
    }

    fn keep_open(&self) -> Result<crate::io::KeptOpen> {
        self.0.keep_open()
    }

    fn is_open(&self) -> bool {
        self.0.is_open()
    }

    fn ready(&self) -> Result<()> {
        self.0.ready()
    }

    fn rest(&self) {
        self.0.rest();
    }

    fn is_unlinked(&self) -> bool {
        self.0.is_unlinked()
    }

    fn raw_fd(&self) -> Option<RawFd> {
        self.0.raw_fd()
    }
}

impl FileSystem for UnmappedFs {
    fn uses_descriptors(&self) -> bool {
        self.0.uses_descriptors()
    }

    fn open(&self, path: &Path, mode: OpenMode) -> Result<Arc<dyn File>> {
        Ok(Arc::new(UnmappedFile(self.0.open(path, mode)?)))
    }

    fn create_dir(&self, path: &Path) -> Result<()> {
        self.0.create_dir(path)
    }

    fn create_dir_with_mode(&self, path: &Path, mode: u32) -> Result<()> {
        self.0.create_dir_with_mode(path, mode)
    }

    fn list(&self, dir: &Path) -> Result<Vec<DirEntry>> {
        self.0.list(dir)
    }

    fn stat(&self, path: &Path) -> Result<Stat> {
        self.0.stat(path)
    }

    fn canonicalize(&self, path: &Path) -> Result<PathBuf> {
        self.0.canonicalize(path)
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<()> {
        self.0.rename(from, to)
    }

    fn exchange(&self, one: &Path, other: &Path) -> Result<bool> {
        self.0.exchange(one, other)
    }

    fn remove_file(&self, path: &Path) -> Result<()> {
        self.0.remove_file(path)
    }

    fn remove_dir(&self, path: &Path) -> Result<()> {
        self.0.remove_dir(path)
    }

    fn sync_dir(&self, dir: &Path) -> Result<()> {
        self.0.sync_dir(dir)
    }

    fn set_modified(&self, path: &Path, time: TimestampMs) -> Result<()> {
        self.0.set_modified(path, time)
    }

    fn lock(&self, path: &Path) -> Result<Option<Box<dyn FileLock>>> {
        self.0.lock(path)
    }

    fn lock_existing(&self, path: &Path) -> Result<Option<Box<dyn FileLock>>> {
        self.0.lock_existing(path)
    }

    fn is_locked(&self, path: &Path) -> Result<bool> {
        self.0.is_locked(path)
    }

    fn permissions(&self, path: &Path) -> Result<Option<super::Permissions>> {
        self.0.permissions(path)
    }

    fn link_count(&self, path: &Path) -> Result<u64> {
        self.0.link_count(path)
    }

    fn set_mode(&self, path: &Path, mode: u32) -> Result<()> {
        self.0.set_mode(path, mode)
    }

    fn volume(&self, dir: &Path) -> Option<Volume> {
        self.0.volume(dir)
    }

    fn allocate(&self, path: &Path, len: u64) -> Result<()> {
        self.0.allocate(path, len)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::io::RealFs;

    #[test]
    fn what_another_process_cuts_can_be_read_on() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("f");
        let fs = UnmappedFs::new(Arc::new(RealFs));
        let file = fs.open(&path, OpenMode::Create).unwrap();
        file.write_at(&[7; 10_000], 0).unwrap();
        assert!(file.map(10_000).unwrap().is_none());
        let pinned = file.pin(0..10_000, PinMemory::Mapped).unwrap();
        RealFs
            .open(&path, OpenMode::ReadWrite)
            .unwrap()
            .set_len(0)
            .unwrap();
        assert_eq!(pinned[9_999], 7);
    }
}
