//! Manages the files of a log's key index. They are stored in a subdirectory of the partition directory. Each holds one *run*: a sorted
//! part of the index.
//!
//! The files are only a cache. They are never synced, are written only if the directory has space to spare, and are removed when
//! records need that space.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering::SeqCst};

use super::local::LocalLog;
use super::published::Version;
use crate::error::{Error, ErrorKind, Result};
use crate::format::key_index::{DIR, RunId};
use crate::io::sync::Mutex;
use crate::io::{DirEntry, EntryKind, File, FileSystem, OpenMode, remove_file_if_exists};
use crate::types::TimestampMs;

/// How long no file is written after a lack of space or a failure. Without this pause, the index would be rebuilt again and again.
const PAUSE_MS: i64 = 600_000;
/// The files must leave a fifth of the log directory's size limit free. A store's work queue keeps some space free so that its consumers
/// can still write. That is less than a fifth, so the index never takes their space.
const MARGIN_DIVISOR: u64 = 5;

/// The key index files of one log.
#[derive(Debug)]
pub(crate) struct KeyFiles {
    local: Arc<LocalLog>,
    /// Whether the index's subdirectory may exist.
    is_present: AtomicBool,
    /// The version of the log that the files reflect: the version when it was loaded, or that of the last [`Self::note_updated`]. A log's
    /// version changes whenever records are removed.
    updated_for: Mutex<Version>,
    /// No file is written before this time on the monotonic clock.
    paused_until_ms: AtomicI64,
    /// Held during each change, so that no file is created while all files are being removed.
    changing: Mutex<()>,
}

impl KeyFiles {
    pub(super) fn new(local: &Arc<LocalLog>, is_present: bool, version: Version) -> Self {
        Self {
            local: Arc::clone(local),
            is_present: is_present.into(),
            updated_for: Mutex::new(version),
            paused_until_ms: i64::MIN.into(),
            changing: Mutex::default(),
        }
    }

    pub(crate) fn is_present(&self) -> bool {
        self.is_present.load(SeqCst)
    }

    /// Whether the files may still hold the keys of removed records: the log is now at `version`, but the files reflect another.
    pub(crate) fn is_outdated(&self, version: Version) -> bool {
        self.is_present() && *self.updated_for.lock() != version
    }

    /// Records that the files reflect `version` of the log.
    pub(crate) fn note_updated(&self, version: Version) {
        *self.updated_for.lock() = version;
    }

    /// Returns the time on the monotonic clock.
    pub(crate) fn now(&self) -> TimestampMs {
        self.local.clock().monotonic()
    }

    fn dir(&self) -> PathBuf {
        self.local.dir().join(DIR)
    }

    fn path(&self, id: RunId) -> PathBuf {
        self.dir().join(id.file_name())
    }

    fn check_changeable(&self) -> Result<()> {
        self.local.check_changeable()?;
        self.local.health().check()
    }

    /// Returns the ids of the existing files, in order. A directory that cannot be listed is treated as empty.
    pub(crate) fn list(&self) -> Vec<RunId> {
        // The owner of a read-only log may have created the subdirectory meanwhile, so only an owned log can rely on `is_present`.
        if !self.is_present() && self.local.check_owned().is_ok() {
            return Vec::new();
        }
        let entries = self.local.fs().list(&self.dir()).unwrap_or_default();
        let mut ids: Vec<_> = entries
            .iter()
            .filter_map(|entry| RunId::of_file(&entry.name))
            .collect();
        ids.sort();
        ids
    }

    pub(crate) fn open(&self, id: RunId) -> Result<Arc<dyn File>> {
        self.local.fs().open(&self.path(id), OpenMode::Read)
    }

    /// Returns `bytes` plus the space that must stay free.
    fn with_margin(&self, bytes: u64) -> u64 {
        bytes + self.local.health().space().limit().unwrap_or(0) / MARGIN_DIVISOR
    }

    /// Whether a file of this size may be written now.
    pub(crate) fn has_space(&self, bytes: u64) -> bool {
        let health = self.local.health();
        self.now().0 >= self.paused_until_ms.load(SeqCst)
            && self.check_changeable().is_ok()
            && !health.is_full()
            && health
                .space()
                .if_spare(self.with_margin(bytes), || ())
                .is_some()
    }

    /// Makes [`Self::has_space`] return false for [`PAUSE_MS`].
    pub(crate) fn pause(&self) {
        self.paused_until_ms
            .store(self.now().0.saturating_add(PAUSE_MS), SeqCst);
    }

    /// Writes `bytes` at `position` in a file. A write at position 0 creates the file. The file is not kept open, because the pool of
    /// file descriptors would sync it before closing it.
    pub(crate) fn write(&self, id: RunId, bytes: &[u8], position: u64) -> Result<()> {
        let _changing = self.changing.lock();
        self.check_changeable()?;
        let fs = self.local.fs();
        let write = || {
            let mode = if position == 0 {
                self.is_present.store(true, SeqCst);
                fs.create_dir(&self.dir())?;
                OpenMode::Truncate
            } else {
                OpenMode::ReadWrite
            };
            fs.open(&self.path(id), mode)?.write_at(bytes, position)
        };
        let needed = self.with_margin(bytes.len() as u64);
        let written = self.local.health().space().if_spare(needed, write);
        written.unwrap_or_else(|| Err(Error::new(ErrorKind::LogFull, "no space is spare")))
    }

    /// Removes a file. A failure is ignored, because a leftover file is removed when the index is next loaded.
    pub(crate) fn remove(&self, id: RunId) {
        if self.check_changeable().is_ok() {
            let _changing = self.changing.lock();
            let _ = remove_file_if_exists(self.local.fs(), &self.path(id));
        }
    }

    /// Removes all files without a sync, and pauses the writing of new ones. Returns whether the removal succeeded.
    pub(crate) fn discard(&self) -> bool {
        let _changing = self.changing.lock();
        self.pause();
        let is_gone = self.check_changeable().is_ok()
            && remove_all(self.local.fs(), &self.local.dir()).is_ok();
        self.is_present.store(!is_gone, SeqCst);
        is_gone
    }

    /// Removes all files durably, so that power loss cannot bring back the keys of erased records.
    pub(crate) fn erase(&self) -> Result<()> {
        let _changing = self.changing.lock();
        if remove_all(self.local.fs(), &self.local.dir())? {
            self.local.sync_dir()?;
        }
        self.is_present.store(false, SeqCst);
        Ok(())
    }
}

/// Removes the key index of a partition directory. Returns whether it had one.
pub(crate) fn remove_all(fs: &dyn FileSystem, partition_dir: &Path) -> Result<bool> {
    let dir = partition_dir.join(DIR);
    let entries = match fs.list(&dir) {
        Err(e) if e.is_not_found() || e.os_errno() == Some(libc::ENOTDIR) => return Ok(false),
        entries => entries?,
    };
    let is_run =
        |entry: &&DirEntry| entry.kind == EntryKind::File && RunId::of_file(&entry.name).is_some();
    for entry in entries.iter().filter(is_run) {
        let path = dir.join(&entry.name);
        // Truncate the file first, because it would keep its blocks while a reader has it open.
        drop(fs.open(&path, OpenMode::Truncate));
        remove_file_if_exists(fs, &path)?;
    }
    match fs.remove_dir(&dir) {
        // The subdirectory stays, because it has entries that are not klog's or is a symbolic link. The removals must be synced here,
        // because the caller syncs only the parent.
        Err(e) if matches!(e.os_errno(), Some(libc::ENOTEMPTY | libc::ENOTDIR)) => {
            fs.sync_dir(&dir)?;
        }
        removed => removed?,
    }
    Ok(true)
}
