//! Retention and delete-records on a disk without free blocks or inodes.
//!
//! Each operation first runs as usual. When it fails for lack of space, one step that needs none frees some, and the
//! operation is tried again. The steps, in order: remove files that only wait for `file.delete.delay.ms`; remove the oldest
//! segment that the operation would delete; move an index into memory.

use super::Retention;
use crate::config::LogConfig;
use crate::error::Result;
use crate::log::{Deleted, Log, Urgency};
use crate::manager::dirs::{BORROWED_MAX, remove_oldest};
use crate::types::{Offset, TimestampMs};

/// What one operation has done to free space.
#[derive(Default)]
struct Freed {
    /// Whether an attempt has failed for lack of space.
    was_full: bool,
    deleted: Deleted,
    /// How often it has tried to move an index into memory.
    spill_attempts: usize,
}

impl Freed {
    fn add(&mut self, deleted: Deleted) {
        self.deleted.segments += deleted.segments;
        self.deleted.bytes += deleted.bytes;
    }
}

impl Retention {
    /// Deletes the expired segments of a log by calling `attempt`, which needs space for a checkpoint. While it lacks space, frees some and
    /// calls it again.
    pub(super) fn retain_freeing_space(
        &self,
        log: &Log,
        config: &LogConfig,
        attempt: impl Fn() -> Result<Deleted>,
    ) -> Result<Deleted> {
        let limit = || log.expired_under(config).map(|expired| expired.log_start);
        self.run_deletion(log, |freed| {
            loop {
                match attempt() {
                    Err(e) if e.is_no_space() && self.free_more(log, limit()?, freed)? => {}
                    deleted => {
                        freed.add(deleted?);
                        // Ordinary retention keeps an active segment whose records are all deleted. On a full disk, remove that too.
                        if self.is_full(log) && config.forbids_deletion().is_none() {
                            freed.add(remove_oldest(log, log.start_offset())?.unwrap_or_default());
                        }
                        return Ok(freed.deleted);
                    }
                }
            }
        })
    }

    /// Raises the log start offset to `target` by calling `attempt`, which needs space for a checkpoint. While it lacks space, frees some
    /// and calls it again. Returns the new log start offset.
    pub(super) fn delete_records_freeing_space(
        &self,
        log: &Log,
        target: Offset,
        attempt: impl Fn() -> Result<Offset>,
    ) -> Result<Offset> {
        let pause = || self.cleaning.hold(log.partition());
        self.run_deletion(log, |freed| {
            while let Err(error) = attempt() {
                let free_more = |_paused| self.free_more(log, target, freed);
                if !error.is_no_space() || !pause().and_then(free_more)? {
                    return Err(error);
                }
                let first = log.segments().first().map(|first| first.base_offset());
                // Removing whole segments has already raised the log start offset far enough.
                if first >= Some(target) {
                    break;
                }
            }
            if freed.was_full {
                // Appends should not have to wait for the next retention pass.
                let _paused = pause()?;
                while remove_oldest(log, target)?.is_some() {}
            }
            Ok(log.start_offset())
        })
    }

    fn is_full(&self, log: &Log) -> bool {
        self.dirs.of(log).is_some_and(|dir| dir.health().is_full())
    }

    /// Runs `delete`, and then cleans up after a full disk: removes the deleted files without delay, and writes the spilled files and the
    /// checkpoint that had no space.
    fn run_deletion<T>(
        &self,
        log: &Log,
        delete: impl FnOnce(&mut Freed) -> Result<T>,
    ) -> Result<T> {
        let mut freed = Freed::default();
        let outcome = log.spilling(|| delete(&mut freed));
        let Some(dir) = self.dirs.of(log).filter(|dir| dir.is_online()) else {
            return outcome;
        };
        let mut cleaned_up = Ok(());
        if self.is_full(log) || log.has_spilled_files() {
            cleaned_up = log
                .remove_due(TimestampMs(i64::MAX))
                .and(log.try_write_spilled());
        }
        if freed.was_full && freed.deleted.segments > 0 {
            cleaned_up = cleaned_up.and_then(|()| self.dirs.checkpoint(dir, Urgency::BeforeAppend));
        }
        outcome.and_then(|value| cleaned_up.map(|()| value))
    }

    /// Takes the next step that frees space, deleting no record at or above `limit`. Returns false if none is left.
    fn free_more(&self, log: &Log, limit: Offset, freed: &mut Freed) -> Result<bool> {
        if !std::mem::replace(&mut freed.was_full, true) {
            if let Some(dir) = self.dirs.of(log) {
                self.dirs.remove_waiting_files(dir);
            }
            return Ok(true);
        }
        if let Some(deleted) = remove_oldest(log, limit)? {
            freed.add(deleted);
            return Ok(true);
        }
        freed.spill_attempts += 1;
        // `borrow_space` spills one file, and returns false if there is none. The attempts are limited, because another process may take
        // whatever is freed.
        Ok(freed.spill_attempts <= BORROWED_MAX && log.borrow_space()?)
    }
}
