//! A file system whose operations are told before they are done, and may be refused or held up: for the guard of a repair, and
//! for tests that count syncs, let an operation fail, or stop a call in the middle.

use std::fmt::Debug;
use std::ops::Range;
use std::os::fd::RawFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use delegate::delegate;

use super::pin::{PinMemory, PinnedBytes};
use super::{DirEntry, File, FileIdentity, FileLock, FileSystem, Mapping, OpenMode, Stat, Volume};
use crate::error::Result;
use crate::types::TimestampMs;

/// What is about to be done to a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileOperation {
    /// [`FileSystem::open`].
    Open,
    /// [`File::read_at`].
    Read,
    /// [`File::write_at`].
    Write,
    /// [`File::set_len`].
    SetLen,
    /// [`File::sync`].
    Sync,
    /// [`File::map`] and [`File::pin`].
    Map,
    /// [`FileSystem::create_dir`].
    CreateDir,
    /// [`FileSystem::list`].
    List,
    /// [`FileSystem::rename`], of the old name.
    Rename,
    /// [`FileSystem::remove_file`] and [`FileSystem::remove_dir`].
    Remove,
    /// [`FileSystem::sync_dir`].
    SyncDir,
    /// [`FileSystem::set_modified`].
    SetModified,
    /// [`FileSystem::lock`].
    Lock,
}

impl FileOperation {
    /// All of them.
    pub const ALL: [Self; 13] = [
        Self::Open,
        Self::Read,
        Self::Write,
        Self::SetLen,
        Self::Sync,
        Self::Map,
        Self::CreateDir,
        Self::List,
        Self::Rename,
        Self::Remove,
        Self::SyncDir,
        Self::SetModified,
        Self::Lock,
    ];

    /// Its name in lower case.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Open => "open",
            Self::Read => "read",
            Self::Write => "write",
            Self::SetLen => "set_len",
            Self::Sync => "sync",
            Self::Map => "map",
            Self::CreateDir => "create_dir",
            Self::List => "list",
            Self::Rename => "rename",
            Self::Remove => "remove",
            Self::SyncDir => "sync_dir",
            Self::SetModified => "set_modified",
            Self::Lock => "lock",
        }
    }
}

/// Who is told.
pub trait FileWatch: Debug + Send + Sync {
    /// Comes before each operation, on the thread that does it. An error is the operation's, which then is not done.
    fn before(&self, operation: FileOperation, path: &Path) -> Result<()>;

    /// Also called before a file loses its bytes from `len` on: when it is resized, emptied or replaced by a rename.
    fn before_truncation(&self, _path: &Path, _len: u64) -> Result<()> {
        Ok(())
    }

    /// Called after a successful read or write, with its size.
    fn transferred(&self, _operation: FileOperation, _path: &Path, _bytes: usize) {}
}

/// Another file system, and who is told of what is done to it.
#[derive(Debug)]
pub struct WatchedFs {
    base: Arc<dyn FileSystem>,
    watch: Arc<dyn FileWatch>,
    watches_open_files: bool,
}

impl WatchedFs {
    /// Over another file system.
    #[must_use]
    pub fn new(base: Arc<dyn FileSystem>, watch: Arc<dyn FileWatch>) -> Self {
        Self {
            base,
            watch,
            watches_open_files: true,
        }
    }

    /// Reports only the operations that take a path, so reads and writes cost nothing more. [`FileLock::check_covers`] is
    /// reported as a sync.
    pub(crate) fn of_paths(base: Arc<dyn FileSystem>, watch: Arc<dyn FileWatch>) -> Self {
        Self {
            base,
            watch,
            watches_open_files: false,
        }
    }
}

#[derive(Debug)]
struct WatchedLock {
    base: Box<dyn FileLock>,
    watch: Arc<dyn FileWatch>,
}

impl FileLock for WatchedLock {
    fn check_covers(&self, written: &Path) -> Result<()> {
        self.watch.before(FileOperation::Sync, written)?;
        self.base.check_covers(written)
    }
}

#[derive(Debug)]
struct WatchedFile {
    base: Arc<dyn File>,
    path: PathBuf,
    watch: Arc<dyn FileWatch>,
}

impl WatchedFile {
    fn tell(&self, operation: FileOperation) -> Result<()> {
        self.watch.before(operation, &self.path)
    }
}

impl File for WatchedFile {
    delegate! {
        to self.base {
            fn len(&self) -> Result<u64>;
            fn written_from(&self, position: u64) -> Result<Option<u64>>;
            fn identity(&self) -> Result<FileIdentity>;
            fn refresh_len(&self) -> Result<u64>;
            fn start_sync(&self) -> Result<()>;
            fn is_pinned_beyond(&self, len: u64) -> Result<bool>;
            fn keep_open(&self) -> Result<crate::io::KeptOpen>;
            fn keep_if_open(&self) -> Option<crate::io::KeptOpen>;
            fn ready(&self) -> Result<()>;
            fn rest(&self);
            fn is_unlinked(&self) -> bool;
            fn raw_fd(&self) -> Option<RawFd>;
        }
    }

    fn read_at(&self, buf: &mut [u8], position: u64) -> Result<usize> {
        self.tell(FileOperation::Read)?;
        let bytes = self.base.read_at(buf, position)?;
        self.watch
            .transferred(FileOperation::Read, &self.path, bytes);
        Ok(bytes)
    }

    fn write_at(&self, buf: &[u8], position: u64) -> Result<()> {
        self.tell(FileOperation::Write)?;
        self.base.write_at(buf, position)?;
        self.watch
            .transferred(FileOperation::Write, &self.path, buf.len());
        Ok(())
    }

    fn set_len(&self, len: u64) -> Result<()> {
        self.tell(FileOperation::SetLen)?;
        self.watch.before_truncation(&self.path, len)?;
        self.base.set_len(len)
    }

    fn sync(&self) -> Result<()> {
        self.tell(FileOperation::Sync)?;
        self.base.sync()
    }

    fn drop_cache(&self) -> Result<()> {
        self.tell(FileOperation::Sync)?;
        self.base.drop_cache()
    }

    fn map(&self, len: u64) -> Result<Option<Mapping>> {
        self.tell(FileOperation::Map)?;
        self.base.map(len)
    }

    fn pin(&self, range: Range<u64>, memory: PinMemory) -> Result<PinnedBytes> {
        self.tell(FileOperation::Map)?;
        self.base.pin(range, memory)
    }
}

impl FileSystem for WatchedFs {
    delegate! {
        to self.base {
            fn uses_descriptors(&self) -> bool;
            fn stat(&self, path: &Path) -> Result<Stat>;
            fn canonicalize(&self, path: &Path) -> Result<PathBuf>;
            fn is_locked(&self, path: &Path) -> Result<bool>;
            fn permissions(&self, path: &Path) -> Result<Option<super::Permissions>>;
            fn link_count(&self, path: &Path) -> Result<u64>;
            fn set_mode(&self, path: &Path, mode: u32) -> Result<()>;
            fn free_bytes(&self, dir: &Path) -> Option<u64>;
            fn volume(&self, dir: &Path) -> Option<Volume>;
        }
    }

    fn open(&self, path: &Path, mode: OpenMode) -> Result<Arc<dyn File>> {
        self.watch.before(FileOperation::Open, path)?;
        if mode.truncates() {
            self.watch.before_truncation(path, 0)?;
        }
        let base = self.base.open(path, mode)?;
        if !self.watches_open_files {
            return Ok(base);
        }
        Ok(Arc::new(WatchedFile {
            base,
            path: path.to_path_buf(),
            watch: Arc::clone(&self.watch),
        }))
    }

    fn create_dir(&self, path: &Path) -> Result<()> {
        self.watch.before(FileOperation::CreateDir, path)?;
        self.base.create_dir(path)
    }

    fn create_dir_with_mode(&self, path: &Path, mode: u32) -> Result<()> {
        self.watch.before(FileOperation::CreateDir, path)?;
        self.base.create_dir_with_mode(path, mode)
    }

    fn list(&self, dir: &Path) -> Result<Vec<DirEntry>> {
        self.watch.before(FileOperation::List, dir)?;
        self.base.list(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<()> {
        self.watch.before(FileOperation::Rename, from)?;
        self.watch.before_truncation(to, 0)?;
        self.base.rename(from, to)
    }

    fn remove_file(&self, path: &Path) -> Result<()> {
        self.watch.before(FileOperation::Remove, path)?;
        self.base.remove_file(path)
    }

    fn remove_dir(&self, path: &Path) -> Result<()> {
        self.watch.before(FileOperation::Remove, path)?;
        self.base.remove_dir(path)
    }

    fn sync_dir(&self, dir: &Path) -> Result<()> {
        self.watch.before(FileOperation::SyncDir, dir)?;
        self.base.sync_dir(dir)
    }

    fn set_modified(&self, path: &Path, time: TimestampMs) -> Result<()> {
        self.watch.before(FileOperation::SetModified, path)?;
        self.base.set_modified(path, time)
    }

    fn lock(&self, path: &Path) -> Result<Option<Box<dyn FileLock>>> {
        self.watch.before(FileOperation::Lock, path)?;
        let lock = self.base.lock(path)?;
        if self.watches_open_files {
            return Ok(lock);
        }
        let watch = Arc::clone(&self.watch);
        Ok(lock.map(|base| Box::new(WatchedLock { base, watch }) as _))
    }

    fn lock_existing(&self, path: &Path) -> Result<Option<Box<dyn FileLock>>> {
        self.watch.before(FileOperation::Lock, path)?;
        self.base.lock_existing(path)
    }

    fn allocate(&self, path: &Path, len: u64) -> Result<()> {
        self.watch.before(FileOperation::SetLen, path)?;
        self.base.allocate(path, len)
    }
}
