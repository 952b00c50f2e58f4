//! A file system whose files are not mapped: a view is a copy. For network file systems, and
//! for data that other processes may cut while it is looked at: touching a mapping behind the end of its file ends the
//! process (hard-cases.md HC42 (b)).

use std::ops::Range;
use std::os::fd::RawFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use delegate::delegate;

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
    delegate! {
        to self.0 {
            fn read_at(&self, buf: &mut [u8], position: u64) -> Result<usize>;
            fn write_at(&self, buf: &[u8], position: u64) -> Result<()>;
            fn len(&self) -> Result<u64>;
            fn written_from(&self, position: u64) -> Result<Option<u64>>;
            fn identity(&self) -> Result<FileIdentity>;
            fn refresh_len(&self) -> Result<u64>;
            fn set_len(&self, len: u64) -> Result<()>;
            fn sync(&self) -> Result<()>;
            fn start_sync(&self) -> Result<()>;
            fn drop_cache(&self) -> Result<()>;
            fn is_pinned_beyond(&self, len: u64) -> Result<bool>;
            fn keep_open(&self) -> Result<crate::io::KeptOpen>;
            fn keep_if_open(&self) -> Option<crate::io::KeptOpen>;
            fn ready(&self) -> Result<()>;
            fn rest(&self);
            fn is_unlinked(&self) -> bool;
            fn raw_fd(&self) -> Option<RawFd>;
        }
    }

    fn write_mapped(&self, buf: &[u8], position: u64, _last: Range<usize>) -> Result<()> {
        self.0.write_at(buf, position)
    }

    fn pin(&self, range: Range<u64>, _memory: PinMemory) -> Result<PinnedBytes> {
        self.0.pin(range, PinMemory::Copied)
    }
}

impl FileSystem for UnmappedFs {
    delegate! {
        to self.0 {
            fn uses_descriptors(&self) -> bool;
            fn create_dir(&self, path: &Path) -> Result<()>;
            fn create_dir_with_mode(&self, path: &Path, mode: u32) -> Result<()>;
            fn list(&self, dir: &Path) -> Result<Vec<DirEntry>>;
            fn stat(&self, path: &Path) -> Result<Stat>;
            fn canonicalize(&self, path: &Path) -> Result<PathBuf>;
            fn rename(&self, from: &Path, to: &Path) -> Result<()>;
            fn exchange(&self, one: &Path, other: &Path) -> Result<bool>;
            fn remove_file(&self, path: &Path) -> Result<()>;
            fn remove_dir(&self, path: &Path) -> Result<()>;
            fn sync_dir(&self, dir: &Path) -> Result<()>;
            fn set_modified(&self, path: &Path, time: TimestampMs) -> Result<()>;
            fn lock(&self, path: &Path) -> Result<Option<Box<dyn FileLock>>>;
            fn lock_existing(&self, path: &Path) -> Result<Option<Box<dyn FileLock>>>;
            fn is_locked(&self, path: &Path) -> Result<bool>;
            fn permissions(&self, path: &Path) -> Result<Option<super::Permissions>>;
            fn link_count(&self, path: &Path) -> Result<u64>;
            fn set_mode(&self, path: &Path, mode: u32) -> Result<()>;
            fn volume(&self, dir: &Path) -> Option<Volume>;
            fn allocate(&self, path: &Path, len: u64) -> Result<()>;
        }
    }

    fn open(&self, path: &Path, mode: OpenMode) -> Result<Arc<dyn File>> {
        Ok(Arc::new(UnmappedFile(self.0.open(path, mode)?)))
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
