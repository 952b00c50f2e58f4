//! A group file whose lock this process holds. Only the holder writes the file.
//!
//! The file has two *slots*, each for one commit, and the one with the later sequence number is used.
//!
//! A commit normally opens the file by its path, and afterwards checks that no move has taken it away. A busy consumer keeps the file open
//! instead, and relies on a watch on the partition directory. The watch's `Versions` are counters that change whenever an entry of the
//! directory does.
//!
//! A file with a second hard link is never written, because that name belongs to another generation of a backup (`cp -al`).

use std::cell::{Cell, RefCell};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::error::{Error, ErrorKind, Result};
use crate::format::commit_identity::CommitIdentity;
use crate::format::group_file::{self, FILE_BYTES, FIRST_SEQUENCE, MOVE_LOCK, Slot};
use crate::io::changes::Versions;
use crate::io::{File, FileIdentity, FileLock, FileSystem, OpenMode, copy_to_file, exists};
use crate::log::{Log, WriteDurability};
use crate::manager::dirs::is_in_backup;
use crate::types::{Offset, TimestampMs, to_usize};

pub(super) struct LockedFile {
    fs: Arc<dyn FileSystem>,
    path: PathBuf,
    identity: Cell<FileIdentity>,
    lock: Cell<Box<dyn FileLock>>,
    /// Present from `keep_open` until the directory changes or a commit fails.
    kept_open: RefCell<Option<Box<KeptOpen>>>,
}

/// The most group files that the process keeps open for writing, in addition to their locks.
const KEPT_OPEN_MAX: usize = 16;
static KEPT_OPEN_COUNT: AtomicUsize = AtomicUsize::new(0);

/// An open file, which saves a commit the system calls that resolve a path.
struct KeptOpen {
    file: Arc<dyn File>,
    /// The bytes that the last commit left in the file, and its sequence number.
    written: Option<([u8; FILE_BYTES], u64)>,
    /// The versions of the directory when the file was opened. It was then at its path, and no move was running.
    versions: Versions,
}

impl Drop for KeptOpen {
    fn drop(&mut self) {
        KEPT_OPEN_COUNT.fetch_sub(1, Ordering::SeqCst);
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
            identity: Cell::new(identity),
            lock: Cell::new(lock),
            kept_open: RefCell::default(),
        }))
    }

    pub(super) fn dir(&self) -> &Path {
        self.path.parent().unwrap_or(&self.path)
    }

    /// Fails with an error that [`Error::is_not_found`] if a move, a deletion or a restore has removed or replaced the file.
    pub(super) fn check_still_at_path(&self) -> Result<()> {
        if self.fs.stat(&self.path)?.identity == self.identity.get() {
            return Ok(());
        }
        let error = std::io::Error::from_raw_os_error(libc::ENOENT);
        Err(Error::from_io("find the locked file", &self.path, &error))
    }

    /// Opens the locked file. It is normally opened for each use, so that a consumer of many partitions holds only one descriptor for each.
    fn open(&self) -> Result<Arc<dyn File>> {
        if self.fs.link_count(&self.path)? > 1 {
            self.replace_with_copy()?;
        }
        let file = self.fs.open(&self.path, OpenMode::ReadWrite)?;
        self.check_still_at_path().map(|()| file)
    }

    /// Durably replaces the file with a copy of it. The copy is locked before it gets the name, so no other consumer can take the group.
    fn replace_with_copy(&self) -> Result<()> {
        let fs = &*self.fs;
        let original = fs.open(&self.path, OpenMode::Read)?;
        self.check_still_at_path()?;
        let copy_path = self.path.with_added_extension("tmp");
        let all = 0..original.len()?;
        copy_to_file(fs, &*original, all, &copy_path, Some(&self.path))?;
        let Some(copy) = Self::lock(&self.fs, &copy_path)? else {
            let text = format!("another process has locked {}", copy_path.display());
            return Err(Error::new(ErrorKind::Busy, text).in_file(&copy_path));
        };
        // An update of the backup may have replaced the file during the sync.
        self.check_still_at_path()?;
        fs.rename(&copy_path, &self.path)?;
        fs.sync_dir(self.dir())?;
        self.identity.set(copy.identity.get());
        self.lock.set(copy.lock.into_inner());
        Ok(())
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
        let mut kept_open = self.kept_open.take();
        let file = kept_open
            .as_ref()
            .map_or_else(|| self.open(), |kept_open| Ok(Arc::clone(&kept_open.file)))?;
        let mut bytes = [0; FILE_BYTES];
        file.read_at(&mut bytes, 0)?;
        // The file need not be parsed if it still has the bytes that the last commit left.
        let last_sequence = match kept_open.as_ref().and_then(|kept| kept.written.as_ref()) {
            Some((written, sequence)) if *written == bytes => Some(*sequence),
            _ => group_file::parse(&bytes)
                .map_err(|e| e.context(self.path.display()).in_file(&self.path))?
                .latest
                .map(|slot| slot.sequence),
        };
        let next_sequence = last_sequence.and_then(|last| last.checked_add(1));
        let sequence = next_sequence.unwrap_or(FIRST_SEQUENCE);
        let slot = Slot {
            sequence,
            offset,
            time,
            identity,
        };
        // If neither slot has a valid commit, both are written, which also repairs a corrupt one. Any later commit overwrites only the
        // older slot.
        let content = match next_sequence {
            Some(_) => slot.write(),
            None => slot.write_first(),
        };
        file.write_at(&content, slot.position())?;
        if durability == WriteDurability::Synced {
            file.sync()?;
        }
        if let Some(kept_open) = &mut kept_open {
            bytes[to_usize(slot.position())..][..content.len()].copy_from_slice(&content);
            kept_open.written = Some((bytes, sequence));
        }
        self.kept_open.replace(kept_open);
        Ok(())
    }

    /// Returns true if the file is kept open, and the directory has not changed since `keep_open`. Otherwise closes the file, and returns
    /// false. `current` has the directory's present versions, or is `None` if it is not watched.
    pub(super) fn revalidate(&self, current: Option<Versions>) -> bool {
        let mut kept_open = self.kept_open.borrow_mut();
        kept_open.take_if(|kept| current.is_none_or(|it| !it.has_entries_of(&kept.versions)));
        kept_open.is_some()
    }

    /// Keeps the file open for the next commits, if it is still at its path and the directory has no `MOVE_LOCK` file. `versions` must have
    /// been read before this call.
    ///
    /// A move creates `MOVE_LOCK` before it copies the group files. That changes the versions, and so does removing or replacing this file.
    /// While they are unchanged, no move can therefore have missed a commit to the open file.
    ///
    /// A new hard link changes no version, so the file of a backup is not kept open.
    pub(super) fn keep_open(&self, versions: Versions) {
        if KEPT_OPEN_COUNT.load(Ordering::SeqCst) < KEPT_OPEN_MAX
            && matches!(exists(&*self.fs, &self.dir().join(MOVE_LOCK)), Ok(false))
            && matches!(is_in_backup(&*self.fs, self.dir()), Ok(false))
            && let Ok(file) = self.open()
        {
            KEPT_OPEN_COUNT.fetch_add(1, Ordering::SeqCst);
            self.kept_open.replace(Some(Box::new(KeptOpen {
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
