//! Retention, delete-records and locking on a disk without free blocks or inodes.
//!
//! Each operation first runs as usual. When it fails for lack of space, one step that needs none frees some, and the
//! operation is tried again. The steps, in order: remove files that only wait for `file.delete.delay.ms`; remove the oldest
//! segment that the operation would delete; move an index into memory.

use std::path::Path;
use std::sync::Arc;

use super::Manager;
use super::dirs::{LOCK_FILE, LogDir};
use crate::config::LogConfig;
use crate::error::Result;
use crate::format::names::{DirKind, SegmentFile, SegmentFileKind, classify_dir};
use crate::io::{FileLock, FileSystem};
use crate::log::{Deleted, Log, Urgency};
use crate::types::{Offset, TimestampMs};

/// The most indexes that one operation takes off the disk. Another process may be consuming whatever is freed.
const BORROWED_MAX: usize = 8;

/// What one operation has done to free space.
#[derive(Default)]
struct Freed {
    was_full: bool,
    deleted: Deleted,
    borrowed: usize,
}

impl Freed {
    fn add(&mut self, deleted: Deleted) {
        self.deleted.segments += deleted.segments;
        self.deleted.bytes += deleted.bytes;
    }
}

impl Manager {
    /// Deletes the expired segments of a log.
    pub(super) fn delete_expired(&self, log: &Arc<Log>, config: &LogConfig) -> Result<Deleted> {
        let attempt = || {
            if !log.begin_retention_under(config)? {
                return Ok(Deleted::default());
            }
            // A power failure may undo the renames, so the log start offset is stored first.
            if let Some(dir) = self.dir_of(log) {
                self.checkpoint_dir(dir)?;
            }
            log.delete_below_start()
        };
        self.freeing(log, |freed| {
            loop {
                match attempt() {
                    Err(e)
                        if e.is_no_space()
                            && self.free_more(
                                log,
                                log.expired_under(config)?.log_start,
                                freed,
                            )? => {}
                    deleted => {
                        freed.add(deleted?);
                        // Ordinary retention keeps an active segment whose records are all deleted.
                        if self.is_full(log) && config.forbids_deletion().is_none() {
                            freed.add(remove_oldest(log, log.start_offset())?.unwrap_or_default());
                        }
                        return Ok(freed.deleted);
                    }
                }
            }
        })
    }

    /// Raises the log start offset to `target`, which `attempt` does if there is space for a checkpoint.
    pub(super) fn delete_records_freeing(
        &self,
        log: &Log,
        target: Offset,
        attempt: impl Fn() -> Result<Offset>,
    ) -> Result<Offset> {
        self.freeing(log, |freed| {
            while let Err(error) = attempt() {
                if !error.is_no_space()
                    || !self
                        .without_cleaning(log.partition(), || self.free_more(log, target, freed))?
                {
                    return Err(error);
                }
                if log
                    .segments()
                    .first()
                    .is_some_and(|first| first.base_offset() >= target)
                {
                    break;
                }
            }
            if freed.was_full {
                // Appends should not have to wait for the next retention pass.
                self.without_cleaning(log.partition(), || {
                    while remove_oldest(log, target)?.is_some() {}
                    Ok(())
                })?;
            }
            Ok(log.start_offset())
        })
    }

    fn is_full(&self, log: &Log) -> bool {
        self.dir_of(log).is_some_and(|dir| dir.health.is_full())
    }

    /// Runs a deletion. If it met a full disk, releases the space at once and writes what had to wait.
    fn freeing<T>(&self, log: &Log, delete: impl FnOnce(&mut Freed) -> Result<T>) -> Result<T> {
        let mut freed = Freed::default();
        let outcome = log.deferring(|| delete(&mut freed));
        let Some(dir) = self.dir_of(log).filter(|dir| dir.is_online()) else {
            return outcome;
        };
        let mut settled = Ok(());
        if self.is_full(log) || log.has_deferred_files() {
            settled = log
                .remove_due(TimestampMs(i64::MAX))
                .and(log.try_write_deferred());
        }
        if freed.was_full && freed.deleted.segments > 0 {
            settled = settled.and_then(|()| self.checkpoint_with(dir, Urgency::BeforeAppend));
        }
        outcome.and_then(|value| settled.map(|()| value))
    }

    /// Takes the next step that frees space, deleting no record at or above `limit`. Returns false if none is left.
    fn free_more(&self, log: &Log, limit: Offset, freed: &mut Freed) -> Result<bool> {
        if !std::mem::replace(&mut freed.was_full, true) {
            if let Some(dir) = self.dir_of(log) {
                self.remove_waiting_files(dir);
            }
            return Ok(true);
        }
        if let Some(deleted) = remove_oldest(log, limit)? {
            freed.add(deleted);
            return Ok(true);
        }
        freed.borrowed += 1;
        Ok(freed.borrowed <= BORROWED_MAX && log.borrow_space()?)
    }

    /// Removes deleted segments and logs before their delay has passed. The periodic tasks retry and report failures.
    pub(super) fn remove_waiting_files(&self, dir: &LogDir) {
        for log in self.logs().iter().filter(|log| dir.holds(log)) {
            let _ = log.remove_due(TimestampMs(i64::MAX));
        }
        let _ = self.remove_deleted_in(dir);
    }
}

/// Removes the oldest segment if it ends at or below `limit`, rolling first if it is the active one.
pub(super) fn remove_oldest(log: &Log, limit: Offset) -> Result<Option<Deleted>> {
    if log.segments().len() == 1 && log.size_bytes() > 0 && limit >= log.end_offset() {
        for _ in 0..BORROWED_MAX {
            match log.roll_for_upkeep() {
                Err(e) if !e.is_no_space() => return Err(e),
                // The new segment needs an inode.
                Err(_) if log.borrow_space()? => {}
                _ => break,
            }
        }
    }
    log.remove_oldest(limit)
}

/// Locks a log directory. If there is no inode for the lock file, removes an offset index, which loading rebuilds. That is
/// safe without the lock: a directory that is in use has a lock file.
pub(super) fn lock_dir(fs: &dyn FileSystem, dir: &Path) -> Result<Option<Box<dyn FileLock>>> {
    let lock = || fs.lock(&dir.join(LOCK_FILE));
    match lock() {
        Err(e) if e.is_no_space() && remove_an_index(fs, dir)? => lock(),
        outcome => outcome,
    }
}

fn remove_an_index(fs: &dyn FileSystem, dir: &Path) -> Result<bool> {
    let entries = fs.list(dir)?;
    if entries.iter().any(|entry| entry.name == LOCK_FILE) {
        return Ok(false);
    }
    for entry in entries
        .iter()
        .filter(|entry| matches!(classify_dir(&entry.name), DirKind::Log(_)))
    {
        let partition = dir.join(&entry.name);
        let files = fs.list(&partition).unwrap_or_default();
        let newest = files
            .iter()
            .filter_map(|file| SegmentFile::parse(&file.name))
            .filter(|file| *file == SegmentFile::live(file.offset, SegmentFileKind::OffsetIndex))
            .max_by_key(|file| file.offset);
        if let Some(index) = newest {
            fs.remove_file(&partition.join(index.name()))?;
            return Ok(true);
        }
    }
    Ok(false)
}
