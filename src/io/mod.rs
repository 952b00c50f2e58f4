//! The only code that meets the operating system: files, directories, locks, clocks.
//!
//! Everything above works through two seams, [`FileSystem`] and [`Clock`]. Behind the first stand [`RealFs`] (thin over
//! libc) and, with the feature `sim`, `SimFs` (an in-memory disk that forgets what was not synced, fails on demand and
//! counts). Over either go [`PooledFs`] (few descriptors for many files), [`UnmappedFs`] (copies in place of mappings),
//! [`ReadOnlyFs`] (refuses every change) and [`OverlayFs`] (another file system for reading, memory for every change: how klog
//! looks without writing). [`WatchedFs`] reports each operation beforehand, so that it can be refused.
//!
//! Promises: errors name the action and the path and keep the errno; a write either stores all bytes or answers an
//! error (some bytes may then be on the disk, the caller cuts them back); no call is retried after a failed sync; every
//! descriptor is close-on-exec; only `write_mapped` writes through a mapping. Implements design.md, c-abi.md.
#![allow(clippy::disallowed_methods)] // this is the place that the rule keeps free

mod bell;
mod ceiling;
pub(crate) mod changes;
mod clock;
mod copy;
mod deadline;
mod descriptor;
mod eventfd;
pub(crate) mod fork;
pub(crate) mod host;
mod listing;
mod lock;
mod mapping;
pub(crate) mod modes;
mod overlay;
mod owner;
mod page_cache;
mod patched;
pub(crate) mod permit;
mod pin;
mod platform;
mod pool;
pub(crate) mod process;
mod read_only;
mod real;
mod restart;
mod revoked;
#[cfg(any(test, feature = "sim"))]
pub mod sim;
pub(crate) mod socket;
mod space;
pub(crate) mod standard_error;
mod stream;
pub(crate) mod sync;
pub mod thread;
mod unmapped;
mod view_access;
mod wait_fd;
mod watched;
mod window;
mod zeros;

use std::ffi::OsString;
use std::fmt::Debug;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::error::{Error, ErrorKind, Result};
use crate::types::TimestampMs;

pub use bell::{Bell, Heard};
pub use ceiling::{Ceiling, LastWords};
pub use clock::{Clock, ManualClock, Stopwatch, SystemClock};
pub(crate) use clock::{wall_offset_ms, wall_time};
pub(crate) use copy::{append_range, copy_to_file, has_same_bytes};
pub use deadline::Deadline;
pub use eventfd::EventFd;
pub use host::{Holder, free_bytes};
pub use mapping::Mapping;
pub use modes::Permissions;
pub use overlay::OverlayFs;
pub(crate) use page_cache::{CachedPages, PAGE_BYTES, PageCache};
pub(crate) use patched::{Patch, Patches};
pub use pin::{PinMemory, PinnedBytes};
pub(crate) use pool::{PoolOptions, UnlinkWatch, make_room_for_files};
pub use pool::{PooledFs, default_max_open};
pub use read_only::ReadOnlyFs;
pub use real::RealFs;
pub(crate) use real::file_size_limit;
#[cfg(any(test, feature = "sim"))]
pub use sim::SimFs;
pub use space::Volume;
pub(crate) use space::{
    Borrower, Borrowing, Bound, Budget, Demand, Hold, KeptCounted, Promise, RESERVE_FILE,
    RESERVE_INODE_PREFIX, Rank, Request, Space, SpaceFs, SpaceOptions, Spaces, Usage, Waiters,
    borrowing_reserve, check_limit, is_borrowing, is_essential, with_essential,
};
pub(crate) use standard_error::{print_if_ready, without_controls};
pub use stream::read_stream;
pub use unmapped::UnmappedFs;
pub use wait_fd::WaitFd;
pub use watched::{FileOperation, FileWatch, WatchedFs};
pub use zeros::written_end;
pub(crate) use zeros::{Pages, write_zeros};

/// How a file is opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// For reading; it must exist.
    Read,
    /// For reading and writing; it must exist.
    ReadWrite,
    /// For reading and writing; created empty if it does not exist.
    Create,
    /// For reading and writing; created, or emptied if it exists.
    Truncate,
    /// As `Truncate`, for a few writes inside a read. They never sync another file to get its descriptor.
    Repair,
}

impl OpenMode {
    /// Whether opening empties the file.
    #[must_use]
    pub fn truncates(self) -> bool {
        matches!(self, Self::Truncate | Self::Repair)
    }
}

/// What an entry of a directory is, symbolic links followed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EntryKind {
    /// A regular file.
    File,
    /// A directory.
    Dir,
    /// Anything else: a socket, a device, a dangling link.
    Other,
}

/// One entry of a directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DirEntry {
    /// The name without its directory; any bytes.
    pub name: OsString,
    /// What it is.
    pub kind: EntryKind,
}

/// What is known of a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Stat {
    /// What it is.
    pub kind: EntryKind,
    /// Length in bytes.
    pub len: u64,
    /// Bytes that it takes on the disk: fewer than its length if it has holes.
    pub allocated: u64,
    /// Time of the last modification of the content.
    pub modified: TimestampMs,
    /// Which file or directory it is.
    pub identity: FileIdentity,
}

/// Which file or directory something is, whatever its name: equal for two names of one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileIdentity {
    /// The device that it is on.
    pub device: u64,
    /// Its number there; that of a removed one is given out again.
    pub inode: u64,
    /// When it was made, in ns, where the system tells: so two are told apart that had one number after each other. Else 0.
    pub born_ns: u128,
}

/// An open file. All calls may run at the same time from any thread.
pub trait File: Send + Sync + Debug {
    /// Reads at `position` until `buf` is full or the file ends; the number of bytes read.
    fn read_at(&self, buf: &mut [u8], position: u64) -> Result<usize>;
    /// As [`Self::read_at`], but may copy from a mapping if the user has accepted SIGBUS in place of an error.
    fn read_mapped(&self, buf: &mut [u8], position: u64) -> Result<usize> {
        self.read_at(buf, position)
    }
    /// Whether the user has accepted that.
    fn trusts_mappings(&self) -> bool {
        false
    }
    /// The cache for this file's pages, if it is an index. A wrapper above the pool should forward this.
    #[doc(hidden)]
    fn page_cache(&self) -> Option<Arc<PageCache>> {
        None
    }
    /// Writes all of `buf` at `position`. On an error any prefix of it may have been stored.
    fn write_at(&self, buf: &[u8], position: u64) -> Result<()>;
    /// Overwrites bytes that were written before, through a mapping where possible, and stores `buf[last]` after the rest.
    /// A disk error, or a file that is too short, may raise SIGBUS.
    #[doc(hidden)]
    fn write_mapped(&self, buf: &[u8], position: u64, last: Range<usize>) -> Result<()> {
        let mut unfinished = buf.to_vec();
        unfinished[last].fill(0);
        self.write_at(&unfinished, position)?;
        // A page that reaches the disk with the last bytes also has the earlier ones.
        self.write_at(buf, position)
    }
    /// The length in bytes.
    fn len(&self) -> Result<u64>;
    /// Where the first bytes at or behind `position` are that were ever written: all in front of them are zero. `None` if only
    /// a hole comes, or nothing. Where that cannot be told all bytes count as written.
    fn written_from(&self, position: u64) -> Result<Option<u64>> {
        let len = self.len()?;
        Ok(Some(position).filter(|at| *at < len))
    }
    /// Which file it is, whatever has its name by now.
    fn identity(&self) -> Result<FileIdentity>;
    /// Returns the present length. A file of an overlay shows what another process has appended only after this call.
    fn refresh_len(&self) -> Result<u64> {
        self.len()
    }
    /// Whether the file has no bytes.
    fn is_empty(&self) -> Result<bool> {
        Ok(self.len()? == 0)
    }
    /// Cuts the file, or extends it with zeros.
    fn set_len(&self, len: u64) -> Result<()>;
    /// Makes content and length durable. After a failure the content must be taken for lost (hard-cases.md HC41).
    fn sync(&self) -> Result<()>;
    /// Starts to write the content to the disk, so that the syncs of several files overlap. A failure is a failed sync.
    fn start_sync(&self) -> Result<()> {
        Ok(())
    }
    /// Syncs the file and discards its cached pages, so that later reads return what the disk holds. After a failed write-back
    /// Linux keeps the unwritten pages in the cache and marks them clean.
    fn drop_cache(&self) -> Result<()> {
        Ok(())
    }
    /// The first `len` bytes as memory, for reading. The file must be that long at least. `None` where files are not mapped.
    fn map(&self, _len: u64) -> Result<Option<Mapping>> {
        Ok(None)
    }
    /// A stretch of the file as memory and, where there are descriptors, as a region of one. Both stay as they are, whatever
    /// becomes of this file and its name; [`Self::set_len`] must not cut below it ([`Self::is_pinned_beyond`]). A stretch that
    /// the file does not have is CORRUPT_MESSAGE.
    fn pin(&self, range: Range<u64>, _memory: PinMemory) -> Result<PinnedBytes> {
        pin::read_range(self, range).map(PinnedBytes::copied)
    }
    /// Whether this process has pinned bytes of the file beyond the first `len`.
    fn is_pinned_beyond(&self, _len: u64) -> Result<bool> {
        Ok(false)
    }
    /// Sees to it that the file is open: what follows at once will not fail for want of a descriptor.
    fn ready(&self) -> Result<()> {
        Ok(())
    }
    /// As [`Self::keep_open`], but returns `None` if the file has no descriptor. Finding one may sync another file to close it.
    fn keep_if_open(&self) -> Option<KeptOpen> {
        Some(None)
    }
    /// As [`Self::ready`], and keeps the file open until the result is dropped.
    fn keep_open(&self) -> Result<KeptOpen> {
        self.ready().map(|()| None)
    }
    /// Gives back what can be taken again by the next use: nobody is known to want the file soon.
    fn rest(&self) {}
    /// Whether the file has lost its last name. False if that is unknown.
    fn is_unlinked(&self) -> bool {
        false
    }
    /// The descriptor, where there is one.
    fn raw_fd(&self) -> Option<std::os::fd::RawFd>;
}

/// An exclusive lock on a file, held until this is dropped. That of [`FileSystem::lock`] removes the file first.
pub trait FileLock: Send + Sync + Debug {
    /// For the lock of a log directory: fails if the file `written` in it was removed, or if another owner has bypassed the lock.
    #[doc(hidden)]
    fn check_covers(&self, _written: &Path) -> Result<()> {
        Ok(())
    }
}

/// A file system. All calls may run at the same time from any thread.
pub trait FileSystem: Send + Sync + Debug {
    /// Opens a regular file.
    fn open(&self, path: &Path, mode: OpenMode) -> Result<Arc<dyn File>>;
    /// Makes one directory; its parent exists. An existing directory is not an error.
    fn create_dir(&self, path: &Path) -> Result<()>;
    /// As [`Self::create_dir`], with at most the permissions `mode`. A wrapper should forward this.
    fn create_dir_with_mode(&self, path: &Path, _mode: u32) -> Result<()> {
        self.create_dir(path)
    }
    /// The entries of a directory, in no order.
    fn list(&self, dir: &Path) -> Result<Vec<DirEntry>>;
    /// What a path leads to; an error with ENOENT if nothing.
    fn stat(&self, path: &Path) -> Result<Stat>;
    /// The path without symbolic links and `..`.
    fn canonicalize(&self, path: &Path) -> Result<PathBuf>;
    /// Renames a file or directory, replacing a file of the new name, atomically.
    fn rename(&self, from: &Path, to: &Path) -> Result<()>;
    /// Gives two directories each other's name, atomically. `false` if that cannot be done here; nothing has changed then.
    fn exchange(&self, one: &Path, other: &Path) -> Result<bool> {
        let _ = (one, other);
        Ok(false)
    }
    /// Removes a file.
    fn remove_file(&self, path: &Path) -> Result<()>;
    /// Removes an empty directory.
    fn remove_dir(&self, path: &Path) -> Result<()>;
    /// Makes the names in a directory durable.
    fn sync_dir(&self, dir: &Path) -> Result<()>;
    /// Sets the modification time of a file, unless its volume keeps the times for itself.
    fn set_modified(&self, path: &Path, time: TimestampMs) -> Result<()>;
    /// Creates `path` if need be and takes an exclusive lock on it without waiting; `None` if another owner has it.
    fn lock(&self, path: &Path) -> Result<Option<Box<dyn FileLock>>>;
    /// As [`Self::lock`], but the file must exist, and stays when the lock is dropped. A consumer's file system needs this.
    fn lock_existing(&self, path: &Path) -> Result<Option<Box<dyn FileLock>>> {
        let text = format!(
            "cannot lock {}: the file system does not implement lock_existing",
            path.display()
        );
        Err(Error::new(ErrorKind::Unsupported, text).in_file(path))
    }
    /// Whether somebody holds the lock on `path`. Takes no lock and creates no file.
    fn is_locked(&self, _path: &Path) -> Result<bool> {
        Ok(false)
    }
    /// The permissions of a file or directory, or `None` if this file system has none.
    fn permissions(&self, _path: &Path) -> Result<Option<Permissions>> {
        Ok(None)
    }
    /// Sets the permission bits of a file or directory.
    fn set_mode(&self, _path: &Path, _mode: u32) -> Result<()> {
        Ok(())
    }
    /// How many names (hard links) a file has. A wrapper should forward this.
    fn link_count(&self, _path: &Path) -> Result<u64> {
        Ok(1)
    }
    /// Whether each open file holds a descriptor of this process. A wrapper should forward this.
    fn uses_descriptors(&self) -> bool {
        false
    }
    /// Closes the files below a directory that is gone, where that is possible while they are in use.
    fn release_below(&self, _dir: &Path) {}
    /// The volume that holds `dir`. Where that is unknown, a log directory keeps no reserve for a full disk.
    fn volume(&self, _dir: &Path) -> Option<Volume> {
        None
    }
    /// The bytes that the volume of `dir` has free, if that is known.
    fn free_bytes(&self, dir: &Path) -> Option<u64> {
        self.uses_descriptors().then(|| free_bytes(dir)).flatten()
    }
    /// Creates or resizes a file so that it takes `len` bytes on the disk. If they do not fit, it keeps its length.
    fn allocate(&self, path: &Path, len: u64) -> Result<()> {
        allocate_by_writing(&*self.open(path, OpenMode::Create)?, len)
    }
}

fn allocate_by_writing(file: &dyn File, len: u64) -> Result<()> {
    let held = file.len()?;
    if len <= held {
        return file.set_len(len);
    }
    let zeros = vec![0; crate::types::to_usize(len - held)];
    file.write_at(&zeros, held)
        .inspect_err(|_| drop(file.set_len(held)))
}

/// Resolves `path` against the working directory. Symbolic links are not followed.
pub(crate) fn absolute(path: &Path) -> Result<PathBuf> {
    std::path::absolute(path).map_err(|e| Error::from_io("resolve", path, &e))
}

/// Returns the directory that holds `path`: the working directory for a bare name.
fn parent_of(path: &Path) -> Option<&Path> {
    let is_bare = path.parent()?.as_os_str().is_empty();
    if is_bare {
        Some(Path::new("."))
    } else {
        path.parent()
    }
}

/// Whether anything is at `path`.
pub fn exists(fs: &dyn FileSystem, path: &Path) -> Result<bool> {
    match fs.stat(path) {
        Ok(_) => Ok(true),
        Err(e) if e.is_not_found() => Ok(false),
        Err(e) => Err(e),
    }
}

/// No checkpoint and no other file of properties or lines is larger: some 250,000 lines.
pub const SMALL_FILE_BYTES_MAX: u64 = 16 << 20;

/// The whole content of a small file; `None` if it does not exist. One above [`SMALL_FILE_BYTES_MAX`] is CORRUPT_STATE before
/// memory is taken for it.
pub fn read_file(fs: &dyn FileSystem, path: &Path) -> Result<Option<Vec<u8>>> {
    read_parsed(fs, path, SMALL_FILE_BYTES_MAX, |content| {
        Ok(content.to_vec())
    })?
    .transpose()
}

/// Reads a small file and takes its content in; `None` if it does not exist. The outer error is one of reading, the inner one of
/// the content: that it cannot be understood, or has more than `bytes_max`, for which no memory is taken.
pub fn read_parsed<T>(
    fs: &dyn FileSystem,
    path: &Path,
    bytes_max: u64,
    parse: impl FnOnce(&[u8]) -> Result<T>,
) -> Result<Option<Result<T>>> {
    let (file, len) = match open_bounded(fs, path, bytes_max)? {
        None => return Ok(None),
        Some(Err(e)) => return Ok(Some(Err(e))),
        Some(Ok(opened)) => opened,
    };
    let mut content = vec![0; crate::types::to_usize(len)];
    let read = file.read_at(&mut content, 0)?;
    content.truncate(read);
    Ok(Some(parse(&content)))
}

/// Opens a file for reading, and how long it is; `None` if it does not exist. The inner error is that it has more than
/// `bytes_max`.
#[allow(
    clippy::type_complexity,
    reason = "as read_parsed, of which it is the beginning"
)]
pub fn open_bounded(
    fs: &dyn FileSystem,
    path: &Path,
    bytes_max: u64,
) -> Result<Option<Result<(Arc<dyn File>, u64)>>> {
    let file = match fs.open(path, OpenMode::Read) {
        Ok(file) => file,
        Err(e) if e.is_not_found() => return Ok(None),
        Err(e) => return Err(e),
    };
    let len = file.len()?;
    if len > bytes_max {
        return Ok(Some(Err(Error::new(
            ErrorKind::CorruptState,
            format!(
                "{} has {len} bytes, more than the {bytes_max} that such a file can have",
                path.display()
            ),
        )
        .in_file(path))));
    }
    Ok(Some(Ok((file, len))))
}

/// Removes a file; that it is not there is fine. Whether it was.
pub fn remove_file_if_exists(fs: &dyn FileSystem, path: &Path) -> Result<bool> {
    match fs.remove_file(path) {
        Ok(()) => Ok(true),
        Err(e) if e.is_not_found() => Ok(false),
        Err(e) => Err(e),
    }
}

/// Makes the name of an existing file or directory durable in its parent, where that may be opened. A parent on a
/// read-only file system such as squashfs cannot be synced and needs no sync.
pub fn sync_name(fs: &dyn FileSystem, path: &Path) -> Result<()> {
    match parent_of(path).map(|parent| fs.sync_dir(parent)) {
        Some(Err(e))
            if !matches!(
                e.os_errno(),
                Some(libc::EACCES | libc::EPERM | libc::EINVAL | libc::EROFS)
            ) =>
        {
            Err(e)
        }
        _ => Ok(()),
    }
}

/// Makes a directory and those above it that are missing, each made durable in its parent (manager.md 1.3 step 2). So is
/// the lowest that exists: an earlier call may not have got that far.
pub fn create_dir_all(fs: &dyn FileSystem, path: &Path) -> Result<()> {
    modes::create_private_dir(fs, path, modes::FOR_ALL)
}

/// Replaces a small file so that a power cut leaves the old or the new content, never a mixture: write `NAME.tmp`,
/// sync, rename, sync the directory (records.md 10.6).
pub fn replace_file(fs: &dyn FileSystem, path: &Path, content: &[u8]) -> Result<()> {
    replace_file_without_dir_sync(fs, path, content)?;
    match parent_of(path) {
        Some(dir) => fs.sync_dir(dir),
        None => Ok(()),
    }
}

/// Keeps the descriptor of a file from being closed; see [`File::keep_open`].
pub type KeptOpen = Option<Arc<dyn Send + Sync>>;

/// As [`replace_file`] without the sync of its directory: after a power cut the file is the old or the new one, and whole.
pub fn replace_file_without_dir_sync(
    fs: &dyn FileSystem,
    path: &Path,
    content: &[u8],
) -> Result<()> {
    replace_file_by(fs, path, content, |file| file.sync())
}

/// As [`replace_file`] without any sync: whole after a crash of the process, anything after a power cut.
pub fn replace_file_unsynced(fs: &dyn FileSystem, path: &Path, content: &[u8]) -> Result<()> {
    replace_file_by(fs, path, content, |_| Ok(()))
}

fn replace_file_by(
    fs: &dyn FileSystem,
    path: &Path,
    content: &[u8],
    sync: impl FnOnce(&dyn File) -> Result<()>,
) -> Result<()> {
    let mut tmp = path.as_os_str().to_owned();
    tmp.push(".tmp");
    let tmp = PathBuf::from(tmp);
    let file = fs.open(&tmp, OpenMode::Truncate)?;
    if let Err(error) = file.write_at(content, 0) {
        // On a full disk the partial file would keep the last free blocks.
        drop(file);
        let _ = fs.remove_file(&tmp);
        return Err(error);
    }
    sync(&*file)?;
    drop(file);
    fs.rename(&tmp, path)
}
