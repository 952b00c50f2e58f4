//! `klog.reserve`: a file that holds disk space for essential writes. Only its length matters, so it is never read.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering::SeqCst};

use parking_lot::Mutex;

use super::{Volume, inodes, is_on_xfs};
use crate::error::{Error, Result};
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

    /// Frees the space for a write of `bytes`. Returns false if the reserve is empty.
    pub(super) fn draw(&self, bytes: u64) -> bool {
        let _resizing = self.resizing.lock();
        self.state.store(SHORT, SeqCst);
        let held = self.len();
        let freed = bytes.max(1).next_multiple_of(self.block_bytes);
        let left = held.saturating_sub(freed);
        held > 0 && self.fs.allocate(&self.path, left).is_ok()
    }

    /// Grows the file as far as the disk allows. Fails with NO_SPACE if it is still short.
    pub(super) fn refill(&self) -> Result<()> {
        let _resizing = self.resizing.lock();
        let found = self.fs.stat(&self.path);
        let (mut held, allocated) = found.map_or((0, 0), |stat| (stat.len, stat.allocated));
        // A copy of the directory may have made it sparse.
        if held == self.bytes && allocated >= held {
            self.state.store(WHOLE, SeqCst);
            return Ok(());
        }
        self.is_synced.store(false, SeqCst);
        let error = match self.fs.allocate(&self.path, self.bytes) {
            Err(e) if is_disk_full(&e) => e,
            // The next append tries again.
            Err(e) if e.kind().is_retriable() && !e.is_no_space() => return Ok(()),
            Err(e) if matches!(e.os_errno(), Some(libc::EIO | libc::ENOMEM)) => return Ok(()),
            // A directory in which the file cannot exist has no reserve, and takes appends all the same.
            _ => {
                self.state.store(WHOLE, SeqCst);
                return Ok(());
            }
        };
        self.state.store(SHORT, SeqCst);
        let mut blocks = self.bytes.saturating_sub(held) / self.block_bytes;
        while blocks > 1 {
            blocks = blocks.div_ceil(2);
            let longer = self.bytes.min(held + blocks * self.block_bytes);
            if self.fs.allocate(&self.path, longer).is_ok() {
                held = longer;
            }
        }
        Err(error.context("the disk is full, and its last space is kept for commits"))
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
        self.refill()?;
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
