//! Removes deleted logs from the disk after a delay, or at once when space is needed. Implements manager.md 8.
//!
//! Deleting a log renames its directory to a name that ends in `-delete`. That directory is the proof that the log was deleted, and not
//! lost. So only its files are removed at first, and the empty directory stays in two cases:
//!
//! - A recovery point checkpoint still lists the log. After a move, that can be the checkpoint of another log directory.
//! - A log directory is offline, and may hold an old copy of the log.

use std::cell::OnceCell;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use super::{Dirs, LogDir};
use crate::error::Result;
use crate::format::checkpoint::RECOVERY_POINT_FILE;
use crate::format::names::{marked_dir_name, parse_topic_partition};
use crate::format::uuid::Uuid;
use crate::io::FileSystem;
use crate::io::sync::Mutex;
use crate::log::{DirHealth, Log, group_files};
use crate::manager::context::Context;
use crate::types::{Offset, TimestampMs, TopicPartition};

/// How much later an emptied directory is tried again, if a checkpoint still lists its log.
const RETRY_MS: i64 = 1000;

/// The directories that are marked `-delete` and await their removal.
#[derive(Debug, Default)]
pub(in crate::manager) struct Deletions {
    waiting: Mutex<Vec<Deletion>>,
    /// All log directories.
    dirs: Vec<Arc<DirHealth>>,
}

#[derive(Debug)]
struct Deletion {
    path: PathBuf,
    /// When the delay before the removal starts, in monotonic time.
    since: TimestampMs,
    /// The state of the log directory that holds `path`.
    health: Arc<DirHealth>,
    /// The deleted log, to which the program may still hold a handle.
    log: Weak<Log>,
    /// Whether an earlier owner deleted it.
    is_inherited: bool,
}

impl Deletions {
    /// Starts the delay after which the `-delete` directory `path` in `dir` is removed. `log` is empty if no loaded log was stored there.
    pub(crate) fn schedule(&self, dir: &LogDir, path: PathBuf, log: Weak<Log>) {
        self.waiting.lock().push(Deletion {
            path,
            since: dir.context.clock().monotonic(),
            health: Arc::clone(&dir.health),
            log,
            is_inherited: false,
        });
    }

    /// Whether a log of `partition` was deleted in the log directory `dir`, and its directory is still there.
    pub(crate) fn has_deleted(&self, dir: &Path, partition: &TopicPartition) -> bool {
        let waiting = self.waiting.lock();
        waiting.iter().any(|deletion| {
            deletion.health.path() == dir
                && deleted_partition(&deletion.path).as_ref() == Some(partition)
        })
    }

    /// Keeps the `-delete` directory `path` on disk until the next startup.
    pub(super) fn cancel(&self, path: &Path) {
        self.waiting.lock().retain(|deletion| deletion.path != path);
    }

    /// Records the log directories, and marks the deletions that are scheduled so far as inherited from an earlier owner.
    pub(super) fn end_startup(mut self, dirs: &[LogDir]) -> Self {
        self.dirs = dirs.iter().map(|dir| Arc::clone(&dir.health)).collect();
        for deletion in self.waiting.get_mut() {
            deletion.is_inherited = true;
        }
        self
    }

    /// Removes the directories that startup found. Their delay starts again at each open, so a program with short runs would
    /// keep them for good. The next owner retries a failure.
    pub(crate) fn remove_inherited(&self, context: &Context) {
        let _ = self.remove_if(context, |deletion| deletion.is_inherited);
    }

    /// Removes the directories whose delay has passed at `now`. Returns when the next one is due, in monotonic time.
    pub(crate) fn remove_due(
        &self,
        context: &Context,
        delay_ms: i64,
        now: TimestampMs,
    ) -> Result<Option<TimestampMs>> {
        let due = |deletion: &Deletion| TimestampMs(deletion.since.0.saturating_add(delay_ms));
        self.remove_if(context, |deletion| due(deletion) <= now)?;
        Ok(self.waiting.lock().iter().map(due).min())
    }

    /// Removes the waiting directories for which `is_due` holds. Returns the first failure after trying all; those directories keep
    /// waiting.
    fn remove_if(&self, context: &Context, is_due: impl Fn(&Deletion) -> bool) -> Result<()> {
        let due: Vec<_> = self
            .waiting
            .lock()
            .extract_if(.., |one| is_due(one))
            .collect();
        let mut outcome = Ok(());
        let listed = OnceCell::new();
        // An offline directory is left to the next startup.
        for mut deletion in due.into_iter().filter(|one| one.health.check().is_ok()) {
            if let Some(log) = deletion.log.upgrade() {
                // The program's handle must not keep the removed files open or mapped.
                context.revoke_files_below(&deletion.path);
                log.release_segments();
            }
            let listed = listed.get_or_init(|| self.listed_logs(context.fs()));
            match self.remove(context.fs(), &deletion, listed.as_ref()) {
                Ok(true) => continue,
                Ok(false) => {
                    // The delay starts again after a pause, so that even a delay of 0 does not retry at once.
                    deletion.since =
                        TimestampMs(context.clock().monotonic().0.saturating_add(RETRY_MS));
                }
                Err(error) => outcome = outcome.and(Err(error)),
            }
            self.waiting.lock().push(deletion);
        }
        outcome
    }

    /// The logs with synced records that a recovery point checkpoint lists, or `None` if the content of one is unknown.
    fn listed_logs(&self, fs: &dyn FileSystem) -> Option<BTreeSet<TopicPartition>> {
        let mut listed = BTreeSet::new();
        for dir in self.dirs.iter().filter(|dir| dir.check().is_ok()) {
            for (partition, point) in dir.stored_offsets(fs, RECOVERY_POINT_FILE).ok()?? {
                if point > Offset::ZERO {
                    listed.insert(partition);
                }
            }
        }
        Some(listed)
    }

    /// Removes the files of a deleted log, and its directory unless that is still needed as proof of the deletion. `listed` holds the logs
    /// that the checkpoints list, or is `None` if that is unknown.
    ///
    /// Returns whether this manager is done with the deletion. False means that it must try again later.
    fn remove(
        &self,
        fs: &dyn FileSystem,
        deletion: &Deletion,
        listed: Option<&BTreeSet<TopicPartition>>,
    ) -> Result<bool> {
        let (health, path) = (&deletion.health, &deletion.path);
        // The rename to `-delete` must be durable first. If power loss undid it, the log would return without some of its segments.
        health.sync_removed_names(fs)?;
        let Some(partition) = deleted_partition(path) else {
            return remove_tree(fs, path).map(|()| true);
        };
        let is_any_offline = self.dirs.iter().any(|dir| dir.check().is_err());
        let is_listed = listed.is_none_or(|listed| listed.contains(&partition));
        // If a new log has this name, the checkpoint entry has a directory again, and needs no proof of a deletion.
        let has_new_log =
            |dir: &Arc<DirHealth>| fs.stat(&dir.path().join(partition.to_string())).is_ok();
        if !is_any_offline && (!is_listed || self.dirs.iter().any(has_new_log)) {
            return remove_tree(fs, path).map(|()| true);
        }
        match fs.list(path) {
            Err(e) if e.is_not_found() => return Ok(true),
            entries => {
                for entry in entries? {
                    remove_tree(fs, &path.join(&entry.name))?;
                }
            }
        }
        // The emptied directory stays as proof. An offline log directory does not return before the next startup, so this manager is then
        // done. A checkpoint entry goes away with the next checkpoint, so a retry is worthwhile.
        Ok(is_any_offline)
    }
}

/// The partition whose deleted directory is `path`. The name of a long topic is shortened there, and then matches no log.
fn deleted_partition(path: &Path) -> Option<TopicPartition> {
    let (partition, _) = path.file_name()?.to_str()?.rsplit_once('.')?;
    parse_topic_partition(partition)
}

impl Dirs {
    pub(crate) fn deletions(&self) -> &Deletions {
        &self.deletions
    }

    /// Removes deleted segments and logs before their delay has passed. The periodic tasks retry and report failures.
    pub(crate) fn remove_waiting_files(&self, dir: &LogDir) {
        for log in self.registry.logs().iter().filter(|log| dir.holds(log)) {
            // At the latest possible time, every deleted segment is due.
            let _ = log.remove_due(TimestampMs(i64::MAX));
        }
        let is_here = |deletion: &Deletion| Arc::ptr_eq(&deletion.health, &dir.health);
        let _ = self.deletions.remove_if(&dir.context, is_here);
    }
}

/// A new path in the log directory `dir` that marks a partition's directory `-delete`.
pub(in crate::manager) fn delete_path(dir: &Path, partition: &TopicPartition) -> Result<PathBuf> {
    Ok(dir.join(marked_dir_name(partition, Uuid::random()?, "delete")))
}

/// Removes a directory recursively, without following symbolic links. A missing path is not an error.
pub(crate) fn remove_tree(fs: &dyn FileSystem, path: &Path) -> Result<()> {
    match fs.remove_file(path) {
        Err(e) if e.is_not_found() => return Ok(()),
        // Systems differ in the error for unlinking a directory.
        Err(e) if matches!(e.os_errno(), Some(libc::EISDIR | libc::EPERM)) => {}
        other => return other,
    }
    for entry in fs.list(path)? {
        remove_tree(fs, &path.join(&entry.name))?;
    }
    match fs.remove_dir(path) {
        // A consumer in another process has created its file meanwhile.
        Err(e)
            if e.os_errno() == Some(libc::ENOTEMPTY)
                && !group_files::groups(&fs.list(path)?).is_empty() =>
        {
            remove_tree(fs, path)
        }
        Err(e) if e.is_not_found() => Ok(()),
        other => other,
    }
}
