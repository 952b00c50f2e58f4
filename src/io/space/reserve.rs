//! `klog.reserve`: a file that holds disk space for essential writes. Only its length matters, so it is never read.
//!
//! It has a fixed size, except in a store, which [grows it](super::disk) to hold all its headroom.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering::SeqCst};

use super::{Volume, inodes, is_on_xfs};
use crate::error::{Error, Result};
use crate::io::sync::{Mutex, MutexGuard};
use crate::io::{FileSystem, OpenMode};

/// Its name in the log directory.
pub(crate) const FILE: &str = "klog.reserve";

/// Enough for a first commit, which creates the offsets log, and for the commits until that is compacted.
const BLOCKS_MIN: u64 = 32;
const BYTES_MAX: u64 = 256 << 10;
/// Also covers the free blocks that XFS wants before it creates a file.
const XFS_BYTES_MAX: u64 = 512 << 10;
/// What an append may write beside its batch.
const ROLL_BLOCKS: u64 = 8;

/// Its length has not been checked since the directory was opened.
const UNKNOWN: u8 = 0;
const SHORT: u8 = 1;
const WHOLE: u8 = 2;

#[derive(Debug)]
pub(super) struct Reserve {
    fs: Arc<dyn FileSystem>,
    path: PathBuf,
    bytes: u64,
    block_bytes: u64,
    state: AtomicU8,
    /// Whether it has not grown since its last sync.
    is_synced: AtomicBool,
    resizing: Mutex<()>,
}

/// Unlike the other causes of NO_SPACE, these pass when a file shrinks.
pub(super) fn is_disk_full(error: &Error) -> bool {
    error.is_no_space() && matches!(error.os_errno(), Some(libc::ENOSPC | libc::EDQUOT))
}

/// Runs a write of `bytes`, which may create the regular `file`, in a log directory that another process may own. On a full disk it
/// shrinks the reserve until the write fits, and returns what is left. It takes no blocks from a reserve that is down to half of
/// the smallest size.
pub(crate) fn borrowing_reserve<T>(
    fs: &Arc<dyn FileSystem>,
    dir: &Path,
    file: Option<&Path>,
    bytes: u64,
    write: impl Fn() -> Result<T>,
) -> Result<T> {
    let mut outcome = write();
    let is_full = |outcome: &Result<T>| outcome.as_ref().is_err_and(is_disk_full);
    let Some(volume) = is_full(&outcome).then(|| fs.volume(dir)).flatten() else {
        return outcome;
    };
    let reserve = Reserve::new(fs, dir, volume, Some(0));
    let held = reserve.len();
    let may_draw = held >= reserve.bytes / 2 + bytes;
    // To create a file, XFS wants far more free blocks than it then uses. The owner may also take the freed space back first.
    for doublings in 0..BLOCKS_MIN {
        if !may_draw || !is_full(&outcome) || !reserve.draw(bytes << doublings) {
            break;
        }
        outcome = write();
    }
    if is_full(&outcome) && file.is_some_and(|file| inodes::hand_over(&**fs, dir, file)) {
        outcome = write();
    }
    while reserve.len() < held
        && fs
            .allocate(&reserve.path, reserve.len() + volume.block_bytes)
            .is_ok()
    {}
    outcome
}

impl Reserve {
    pub(super) fn new(
        fs: &Arc<dyn FileSystem>,
        dir: &Path,
        volume: Volume,
        limit: Option<u64>,
    ) -> Self {
        let space = volume.bytes.min(limit.unwrap_or(u64::MAX));
        let share = if is_on_xfs(&**fs, dir) {
            // A new file needs about 200 KiB there, for which even a small limit gives up to an eighth.
            (space / 32).clamp((space / 8).min(BYTES_MAX), XFS_BYTES_MAX)
        } else {
            (space / 32).min(BYTES_MAX)
        };
        let wanted = share.max(BLOCKS_MIN * volume.block_bytes);
        let bytes = wanted.min(volume.bytes / 8);
        Self {
            fs: Arc::clone(fs),
            path: dir.join(FILE),
            bytes: bytes - bytes % volume.block_bytes,
            block_bytes: volume.block_bytes,
            state: AtomicU8::new(UNKNOWN),
            is_synced: AtomicBool::new(false),
            resizing: Mutex::default(),
        }
    }

    /// Its size when it is whole.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    #[inline]
    pub(super) fn is_whole(&self) -> bool {
        self.state.load(SeqCst) == WHOLE
    }

    pub(super) fn is_short(&self) -> bool {
        self.state.load(SeqCst) == SHORT
    }

    /// Makes the next append check its length.
    pub(super) fn check_again(&self) {
        let _ = self.state.compare_exchange(WHOLE, UNKNOWN, SeqCst, SeqCst);
    }

    fn len(&self) -> u64 {
        self.fs.stat(&self.path).map_or(0, |stat| stat.len)
    }

    /// The part of a store's file that only XFS needs, to create a file.
    pub(super) fn xfs_bytes(&self) -> u64 {
        let is_needed = self
            .path
            .parent()
            .is_some_and(|dir| is_on_xfs(&*self.fs, dir));
        u64::from(is_needed) * self.bytes.min(BYTES_MAX)
    }

    pub(super) fn note_whole(&self) {
        self.state.store(WHOLE, SeqCst);
    }

    pub(super) fn lock(&self) -> LockedReserve<'_> {
        let resizing = self.resizing.lock();
        let found = self.fs.stat(&self.path);
        LockedReserve {
            reserve: self,
            len: found.as_ref().map_or(0, |stat| stat.len),
            is_sparse: found.is_ok_and(|stat| stat.allocated < stat.len),
            _resizing: resizing,
        }
    }

    /// Frees the space for a write of `bytes`. Returns false if the reserve is empty.
    pub(super) fn draw(&self, bytes: u64) -> bool {
        self.lock().draw(bytes, 0)
    }

    /// Grows the file as far as the disk allows. Fails with NO_SPACE if it is still short.
    pub(super) fn refill(&self) -> Result<()> {
        let mut file = self.lock();
        // A copy of the directory may have made it sparse.
        let growth = if file.len == self.bytes && !file.is_sparse {
            Growth::Done
        } else {
            file.grow(self.bytes, self.bytes)
        };
        match growth {
            Growth::DiskFull => return Err(self.disk_full("commits")),
            // The next append tries again.
            Growth::Failed => {}
            // A directory in which the file cannot exist has no reserve, and takes appends all the same.
            Growth::Done | Growth::Impossible => self.note_whole(),
        }
        Ok(())
    }

    /// The error for a write that the reserve has no space for.
    pub(super) fn disk_full(&self, kept_for: &str) -> Error {
        let full = std::io::Error::from_raw_os_error(libc::ENOSPC);
        Error::from_io("allocate", &self.path, &full).context(format_args!(
            "the disk is full, and its last space is kept for {kept_for}"
        ))
    }

    /// Makes its length durable.
    pub(super) fn sync(&self) -> Result<()> {
        if self.is_synced.load(SeqCst) {
            return Ok(());
        }
        let _resizing = self.resizing.lock();
        match self.fs.open(&self.path, OpenMode::ReadWrite) {
            Ok(file) => file.sync()?,
            Err(e) if e.kind().is_retriable() => return Err(e),
            // The directory has no reserve.
            Err(_) => {}
        }
        self.is_synced.store(true, SeqCst);
        Ok(())
    }

    /// Fails with NO_SPACE unless `bytes` are free beside the reserve.
    pub(super) fn probe(&self, bytes: u64) -> Result<()> {
        let _resizing = self.resizing.lock();
        let held = self.len();
        match self
            .fs
            .allocate(&self.path, held + bytes + ROLL_BLOCKS * self.block_bytes)
        {
            Err(e) if is_disk_full(&e) => Err(e),
            Err(_) => Ok(()),
            Ok(()) => self.fs.allocate(&self.path, held),
        }
    }
}

/// How an attempt to grow the file has ended.
pub(super) enum Growth {
    Done,
    /// It has taken what the disk had.
    DiskFull,
    /// For a reason that may pass.
    Failed,
    /// The directory does not allow the file, or one of this size.
    Impossible,
}

/// The right to resize the file.
pub(super) struct LockedReserve<'a> {
    reserve: &'a Reserve,
    len: u64,
    is_sparse: bool,
    _resizing: MutexGuard<'a, ()>,
}

impl LockedReserve<'_> {
    pub(super) fn len(&self) -> u64 {
        self.len
    }

    /// Its length, after emptying a file that a copy of the directory has made sparse. That is checked only at first, because on a
    /// file system that compresses the file always looks sparse.
    pub(super) fn allocated(&mut self) -> u64 {
        if self.is_sparse && self.reserve.state.load(SeqCst) == UNKNOWN {
            let _ = self.resize(0);
        }
        self.len
    }

    fn resize(&mut self, len: u64) -> Result<()> {
        self.reserve.fs.allocate(&self.reserve.path, len)?;
        self.len = len;
        Ok(())
    }

    pub(super) fn shrink(&mut self, len: u64) -> Result<()> {
        let len = len - len % self.reserve.block_bytes;
        if len < self.len {
            self.resize(len)
        } else {
            Ok(())
        }
    }

    /// Frees the space for a write of `bytes`, but keeps `floor` bytes. Returns whether it has freed any.
    pub(super) fn draw(&mut self, bytes: u64, floor: u64) -> bool {
        self.reserve.state.store(SHORT, SeqCst);
        let freed = bytes.max(1).next_multiple_of(self.reserve.block_bytes);
        let left = self.len.saturating_sub(freed).max(floor);
        left < self.len && self.resize(left).is_ok()
    }

    /// Gives it `most` bytes. If the disk lacks those, it takes what there is, up to `least`.
    pub(super) fn grow(&mut self, least: u64, most: u64) -> Growth {
        let (reserve, block) = (self.reserve, self.reserve.block_bytes);
        reserve.is_synced.store(false, SeqCst);
        match self.resize(most) {
            Ok(()) => return Growth::Done,
            Err(e) if is_disk_full(&e) => {}
            Err(e) if e.kind().is_retriable() && !e.is_no_space() => return Growth::Failed,
            Err(e) if matches!(e.os_errno(), Some(libc::EIO | libc::ENOMEM)) => {
                return Growth::Failed;
            }
            // The size of files may be limited.
            Err(_) if least < most => return self.grow(least, least),
            Err(_) => return Growth::Impossible,
        }
        reserve.state.store(SHORT, SeqCst);
        let least = least.next_multiple_of(block).min(most);
        // A disk that stays full costs each call only this one more attempt.
        if self.len >= least || self.resize(least.min(self.len + block)).is_err() {
            return Growth::DiskFull;
        }
        let mut blocks = (least - self.len).div_ceil(block);
        while self.len < least {
            if self.resize(least.min(self.len + blocks * block)).is_err() {
                blocks /= 2;
            }
            if blocks == 0 {
                return Growth::DiskFull;
            }
        }
        Growth::Done
    }
}
