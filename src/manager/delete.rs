//! Deleting logs: out of sight at once, off the disk later. Implements manager.md 8.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use super::dirs::LogDir;
use super::{FailedLog, Manager, Role};
use crate::error::{Error, ErrorKind, Result};
use crate::format::names::{SegmentFileKind, marked_dir_name};
use crate::format::uuid::Uuid;
use crate::io::{FileSystem, remove_file_if_exists, wall_time};
use crate::log::{DirHealth, EventKind, Log, Urgency};
use crate::types::{TimestampMs, TopicPartition};

/// The suffix of a directory that waits for its removal.
pub(super) const DELETE: &str = "delete";

/// Directories that wait for their removal.
#[derive(Debug, Default)]
pub(super) struct Deletions(Vec<Deletion>);

#[derive(Debug)]
struct Deletion {
    path: PathBuf,
    /// In monotonic time.
    since: TimestampMs,
    health: Arc<DirHealth>,
    /// The deleted log, to which the program may still hold a handle.
    log: Weak<Log>,
}

impl Deletions {
    /// A directory that has its `-delete` name.
    pub(super) fn push(&mut self, path: PathBuf, since: TimestampMs, dir: &LogDir) {
        self.0.push(Deletion {
            path,
            since,
            health: Arc::clone(&dir.health),
            log: Weak::new(),
        });
    }
}

impl Manager {
    /// Deletes a log: it is gone for every call when this returns, and another one may be made under its name. Handles of it
    /// answer UNKNOWN_TOPIC_OR_PARTITION; reads that run go on. Its files are removed by [`Manager::remove_deleted`] after
    /// the default `file.delete.delay.ms`, or by the manager that opens the directory next; on a full disk, at once.
    pub fn delete_log(&self, partition: &TopicPartition) -> Result<()> {
        self.check_open()?;
        self.check_owned()?;
        // It does not move meanwhile.
        let _none_is_swapped_now = self.swapping.read();
        let log = self.log(partition)?;
        let Some(dir) = self.dir_of(&log) else {
            return Err(Error::new(
                ErrorKind::Bug,
                format!("{partition} is not in a directory of its manager"),
            ));
        };
        dir.health.check()?;
        self.without_cleaning(partition, || {
            self.remove_cleaner_offset(&log)?;
            self.delete_now(partition, &log, dir)
        })?;
        self.forget_uncleanable(partition);
        self.tell(EventKind::LogDeleted, dir, partition);
        let future = self.futures.read().get(partition).cloned();
        if let Some(future) = future {
            self.drop_future(&future)?;
        }
        match self.checkpoint_dir(dir) {
            Err(e) if e.is_no_space() => {
                self.remove_waiting_files(dir);
                self.checkpoint_with(dir, Urgency::BeforeAppend)
            }
            outcome => outcome,
        }
    }

    /// Deletes a log that is not cleaned meanwhile.
    fn delete_now(&self, partition: &TopicPartition, log: &Arc<Log>, dir: &LogDir) -> Result<()> {
        {
            // Held from here to the new name: who makes the log anew must not find the old directory.
            let mut logs = self.logs.write();
            if !logs
                .get(partition)
                .is_some_and(|known| Arc::ptr_eq(known, log))
            {
                let message = format!("the log {partition} was deleted meanwhile");
                return Err(self.unknown(partition, message));
            }
            let frozen = log.freeze()?;
            let name = marked_dir_name(partition, Uuid::random()?, DELETE);
            let path = dir.path.join(name);
            let judge = |e| {
                dir.health
                    .judge(e)
                    .context(format_args!("delete {partition}"))
            };
            // If it keeps its name it is still the partition's log.
            let is_renamed = match self.fs.rename(&log.dir(), &path) {
                Ok(()) => true,
                // The longer name may need a block, and overlayfs cannot rename a directory of its lower layer.
                Err(e) if e.is_no_space() || e.os_errno() == Some(libc::EXDEV) => false,
                Err(e) => return Err(judge(e)),
            };
            frozen.mark_deleted();
            drop(frozen);
            logs.remove(partition);
            self.stats.departs(log, &logs);
            self.forget_config(partition);
            if is_renamed {
                self.fs.sync_dir(&dir.path).map_err(judge)?;
                self.deletions.lock().0.push(Deletion {
                    path,
                    since: self.clock.monotonic(),
                    health: Arc::clone(&dir.health),
                    log: Arc::downgrade(log),
                });
            } else if let Err(error) = self.remove_in_place(log, dir).map_err(judge) {
                // A new log of this name must not inherit the remaining segments.
                self.failed.write().push(FailedLog {
                    partition: partition.clone(),
                    role: Role::Current,
                    dir: log.dir().to_path_buf(),
                    error: error.clone(),
                });
                return Err(error);
            }
            // Deleting must work on a full disk. If this fails, creating the partition again repeats it.
            let _ = self.forget_positions(partition);
        }
        Ok(())
    }

    /// Removes a log under its own name, the oldest segment first, so that a crash leaves a log without gaps.
    fn remove_in_place(&self, log: &Log, dir: &LogDir) -> Result<()> {
        let path = log.dir();
        self.pool.revoke_below(&path);
        for segment in log.segments().iter() {
            remove_file_if_exists(&*self.fs, &segment.path(SegmentFileKind::Log))?;
            self.fs.sync_dir(&path)?;
        }
        log.release_segments();
        remove_tree(&*self.fs, &path)?;
        self.fs.sync_dir(&dir.path)
    }

    /// Removes the directories of deleted logs whose delay has passed: the task `kafka-delete-logs`. Returns when the next one
    /// is due, or the first failure after trying all. The next call retries a failed removal.
    pub fn remove_deleted(&self) -> Result<Option<TimestampMs>> {
        let next = self.remove_deleted_due()?;
        Ok(next.map(|due| wall_time(&*self.clock, due)))
    }

    /// As [`Self::remove_deleted`], in monotonic time.
    pub(super) fn remove_deleted_due(&self) -> Result<Option<TimestampMs>> {
        self.check_open()?;
        self.check_owned()?;
        let delay_ms = self.config().default_log_config().file_delete_delay_ms;
        let due = |deletion: &Deletion| TimestampMs(deletion.since.0.saturating_add(delay_ms));
        let now = self.clock.monotonic();
        self.remove_deleted_if(|deletion| due(deletion) <= now)?;
        Ok(self.deletions.lock().0.iter().map(due).min())
    }

    /// Removes the deleted logs of one log directory without waiting for their delay.
    pub(super) fn remove_deleted_in(&self, dir: &LogDir) -> Result<()> {
        self.remove_deleted_if(|deletion| Arc::ptr_eq(&deletion.health, &dir.health))
    }

    fn remove_deleted_if(&self, is_due: impl Fn(&Deletion) -> bool) -> Result<()> {
        let due: Vec<_> = self
            .deletions
            .lock()
            .0
            .extract_if(.., |deletion| is_due(deletion))
            .collect();
        let mut outcome = Ok(());
        // An offline directory is left to the next startup.
        for deletion in due
            .into_iter()
            .filter(|deletion| deletion.health.check().is_ok())
        {
            if let Some(log) = deletion.log.upgrade() {
                self.pool.revoke_below(&deletion.path);
                log.release_segments();
            }
            if let Err(error) = remove_tree(&*self.fs, &deletion.path) {
                outcome = outcome.and(Err(error));
                self.deletions.lock().0.push(deletion);
            }
        }
        outcome
    }
}

/// Removes a directory with all that is in it; of a link only the link. What is gone already is fine.
pub(super) fn remove_tree(fs: &dyn FileSystem, path: &Path) -> Result<()> {
    match fs.remove_file(path) {
        Err(e) if e.is_not_found() => return Ok(()),
        Err(e) if is_of_directory(&e) => {}
        other => return other,
    }
    for entry in fs.list(path)? {
        remove_tree(fs, &path.join(&entry.name))?;
    }
    match fs.remove_dir(path) {
        Err(e) if e.is_not_found() => Ok(()),
        other => other,
    }
}

/// What systems answer who is to remove a directory as if it were a file.
fn is_of_directory(e: &Error) -> bool {
    matches!(e.os_errno(), Some(libc::EISDIR | libc::EPERM))
}
