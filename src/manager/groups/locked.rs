//! A group file whose lock this process holds. Only the holder writes the file.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::error::{Error, ErrorKind, Result};
use crate::format::commit_identity::CommitIdentity;
use crate::format::group_file::{FILE_BYTES, Slot};
use crate::io::{File, FileIdentity, FileLock, FileSystem, OpenMode};
use crate::log::{Log, WriteDurability, group_files};
use crate::types::{Offset, TimestampMs, to_usize};

pub(super) struct LockedFile {
    fs: Arc<dyn FileSystem>,
    path: PathBuf,
    identity: FileIdentity,
    _lock: Box<dyn FileLock>,
}

impl LockedFile {
    /// Locks an existing file. Returns `None` if another consumer has it.
    pub(super) fn lock(fs: &Arc<dyn FileSystem>, path: &Path) -> Result<Option<Self>> {
        // overlayfs gives a file of its lower layer a new identity when it is first opened for writing.
        drop(fs.open(path, OpenMode::ReadWrite)?);
        // Before the lock, so that a file that replaces this one is never taken for locked.
        let identity = fs.stat(path)?.identity;
        Ok(fs.lock_existing(path)?.map(|lock| Self {
            fs: Arc::clone(fs),
            path: path.to_owned(),
            identity,
            _lock: lock,
        }))
    }

    pub(super) fn dir(&self) -> &Path {
        self.path.parent().unwrap_or(&self.path)
    }

    /// Fails with an error that [`Error::is_not_found`] if a move, a deletion or a restore has taken the file's name.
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

    pub(super) fn commit(
        &self,
        offset: Offset,
        identity: CommitIdentity,
        time: TimestampMs,
        durability: WriteDurability,
    ) -> Result<()> {
        let file = self.open()?;
        let held = group_files::read_open(&*file, &self.path)?;
        let sequence = held
            .latest
            .and_then(|slot| slot.sequence.checked_add(1))
            .unwrap_or(0);
        let slot = Slot {
            sequence,
            offset,
            time,
            identity,
        };
        if sequence > 0 {
            file.write_at(&slot.write(), slot.position())?;
        } else {
            file.write_at(&slot.write_file(), 0)?;
        }
        if durability == WriteDurability::Synced {
            file.sync()?;
        }
        Ok(())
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
