//! A group file whose lock this process holds. Only the holder writes the file.
//!
//! The file has two *slots*, each for one commit, and the one with the later sequence number is used. `Versions` are counters of the watch
//! on the partition directory, which change when its entries do.

use std::cell::RefCell;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::error::{Error, ErrorKind, Result};
use crate::format::commit_identity::CommitIdentity;
use crate::format::group_file::{self, FILE_BYTES, MOVE_LOCK, Slot};
use crate::io::changes::Versions;
use crate::io::{File, FileIdentity, FileLock, FileSystem, OpenMode, exists};
use crate::log::{Log, WriteDurability};
use crate::types::{Offset, TimestampMs, to_usize};

pub(super) struct LockedFile {
    fs: Arc<dyn FileSystem>,
    path: PathBuf,
    identity: FileIdentity,
    _lock: Box<dyn FileLock>,
    /// Present after a commit, while the directory is watched.
    recent: RefCell<Option<Box<Recent>>>,
}

/// The most group files that the process keeps open for writing, in addition to their locks.
const RECENT_MAX: usize = 16;
static RECENT_COUNT: AtomicUsize = AtomicUsize::new(0);

/// An open file, which saves a commit the system calls that resolve a path.
struct Recent {
    file: Arc<dyn File>,
    /// The bytes that the last commit left in the file, and its sequence number.
    written: Option<([u8; FILE_BYTES], u64)>,
    /// At these versions the file had its name, and no move was running.
    versions: Versions,
}

impl Drop for Recent {
    fn drop(&mut self) {
        RECENT_COUNT.fetch_sub(1, Ordering::SeqCst);
    }
}

impl LockedFile {
    /// Locks an existing file. Returns `None` if another consumer has it.
    pub(super) fn lock(fs: &Arc<dyn FileSystem>, path: &Path) -> Result<Option<Self>> {
        // overlayfs gives a file of its lower layer a new identity when it is first opened for writing.
        drop(fs.open(path, OpenMode::ReadWrite)?);
        // Read before locking, so that a file that replaces this one is never mistaken for the locked one.
        let identity = fs.stat(path)?.identity;
        Ok(fs.lock_existing(path)?.map(|lock| Self {
            fs: Arc::clone(fs),
            path: path.to_owned(),
            identity,
            _lock: lock,
            recent: RefCell::default(),
        }))
    }

    pub(super) fn dir(&self) -> &Path {
        self.path.parent().unwrap_or(&self.path)
    }

    /// Fails with an error that [`Error::is_not_found`] if a move, a deletion or a restore has removed or replaced the file.
    pub(super) fn check_named(&self) -> Result<()> {
        if self.fs.stat(&self.path)?.identity == self.identity {
            return Ok(());
        }
        let error = std::io::Error::from_raw_os_error(libc::ENOENT);
        Err(Error::from_io("find the locked file", &self.path, &error))
    }

    /// Opened for each use, so that a consumer of many partitions holds only one descriptor for each.
    fn open(&self) -> Result<Arc<dyn File>> {
        let file = self.fs.open(&self.path, OpenMode::ReadWrite)?;
        self.check_named().map(|()| file)
    }

    /// Gives both slots their disk space, and makes the directory entry durable.
    pub(super) fn allocate(&self) -> Result<()> {
        let file = self.open()?;
        let len = file.len()?;
        if let Some(missing @ [_, ..]) = [0; FILE_BYTES].get(to_usize(len)..) {
            file.write_at(missing, len)?;
            file.sync()?;
        }
        self.fs.sync_dir(self.dir())
    }

    /// Writes a commit with the next sequence number.
    pub(super) fn commit(
        &self,
        offset: Offset,
        identity: CommitIdentity,
        time: TimestampMs,
        durability: WriteDurability,
    ) -> Result<()> {
        let mut recent = self.recent.take();
        let file = recent
            .as_ref()
            .map_or_else(|| self.open(), |recent| Ok(Arc::clone(&recent.file)))?;
        let mut bytes = [0; FILE_BYTES];
        file.read_at(&mut bytes, 0)?;
        let last_sequence = match recent.as_ref().and_then(|recent| recent.written.as_ref()) {
            Some((written, sequence)) if *written == bytes => Some(*sequence),
            _ => group_file::parse(&bytes)
                .map_err(|e| e.context(self.path.display()).in_file(&self.path))?
                .latest
                .map(|slot| slot.sequence),
        };
        let sequence = last_sequence.map_or(0, |last| last.wrapping_add(1));
        let slot = Slot {
            sequence,
            offset,
            time,
            identity,
        };
        let content = if sequence > 0 {
            slot.write()
        } else {
            slot.write_file()
        };
        file.write_at(&content, slot.position())?;
        if durability == WriteDurability::Synced {
            file.sync()?;
        }
        if let Some(recent) = &mut recent {
            bytes[to_usize(slot.position())..][..content.len()].copy_from_slice(&content);
            recent.written = Some((bytes, sequence));
        }
        self.recent.replace(recent);
        Ok(())
    }

    /// Whether the directory is unchanged since [`Self::keep_open`], whose effect ends otherwise.
    pub(super) fn is_unchanged(&self, now: Option<Versions>) -> bool {
        let mut recent = self.recent.borrow_mut();
        recent.take_if(|recent| now.is_none_or(|now| !now.has_entries_of(&recent.versions)));
        recent.is_some()
    }

    /// Keeps the file open for the next commits, if it has its name and no move can start without changing these `versions`.
    pub(super) fn keep_open(&self, versions: Versions) {
        if RECENT_COUNT.load(Ordering::SeqCst) < RECENT_MAX
            && matches!(exists(&*self.fs, &self.dir().join(MOVE_LOCK)), Ok(false))
            && let Ok(file) = self.open()
        {
            RECENT_COUNT.fetch_add(1, Ordering::SeqCst);
            self.recent.replace(Some(Box::new(Recent {
                file,
                written: None,
                versions,
            })));
        }
    }

    /// Durably removes the commits, so that they stay removed if a power cut brings the file back.
    pub(super) fn clear(&self) -> Result<()> {
        let file = self.open()?;
        file.set_len(0)?;
        file.sync()
    }
}

/// The error for a file that another consumer has locked.
pub(super) fn in_use(log: &Log, group: &str, path: &Path) -> Error {
    let text = format!(
        "group {group} already has a consumer of {}, which has locked {}; stop that consumer, or use another group",
        log.partition(),
        path.display()
    );
    Error::new(ErrorKind::Busy, text)
        .in_file(path)
        .in_partition(log.partition().partition)
}
