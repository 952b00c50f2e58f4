//! The log directories: their locks, clean-shutdown markers, checkpoint files and pending deletions. Implements manager.md 1.
//!
//! A read-only manager starts up on an *overlay*: a file system that keeps its changes in memory.
//!
//! Terms:
//!
//! - The *marker* is Kafka's clean-shutdown file.
//! - The *health* of a directory is the state that it shares with its logs, such as whether it is offline or full. It also writes the
//!   checkpoint files and the journal.
//! - A partition directory is *marked* if its name ends in a random id and `-delete`, `-future` or `-stray`. A stray one is set aside: it
//!   is neither loaded nor removed.
//! - To *promote* a future log is to make it the current log, because the original is lost.

mod case_folding;
mod checkpoints;
mod cleaner_offsets;
mod deletions;
mod foreign_checkpoint;
mod futures;
mod limit;
mod linked;
mod meta;
mod missing;
mod move_intent;
mod offline;
mod open;
mod outdated;
mod replica_list;
mod siblings;
mod vanished;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::DirInfo;
use super::context::Context;
use super::for_store::store_file::StoreFiles;
use super::registry::Registry;
use super::report::Report;
use super::write_batch::Item;
use super::write_queue::WriteQueue;
use crate::error::{Error, ErrorKind, Result};
use crate::format::checkpoint::{Buffered, CLEANER_FILE, HIGH_WATERMARK_FILE};
use crate::format::marker;
use crate::format::meta_properties::MetaProperties;
use crate::format::store_file::FILE as STORE_FILE;
use crate::format::uuid::Uuid;
use crate::io::sync::{Mutex, RwLock};
use crate::io::{
    DirEntry, EntryKind, File, FileLock, FileSystem, OpenMode, SMALL_FILE_BYTES_MAX, exists,
    read_parsed, remove_file_if_exists,
};
use crate::log::verdict::Policy;
use crate::log::{DirHealth, Event, EventKind, Log, LogPlace, Outcome, Shutdown, Urgency};
use crate::types::TopicPartition;

pub(crate) use case_folding::check_topic_case;
pub(super) use checkpoints::{Checkpoints, Limit, load_options};
pub(crate) use deletions::remove_tree;
pub(super) use deletions::{Deletions, delete_path};
pub(crate) use foreign_checkpoint::ForeignCheckpoint;
pub(crate) use limit::read_stored_limit;
pub(crate) use linked::{is_in_backup, take_into_use};
pub use missing::lost_logs;
pub(crate) use missing::{PresentLogs, accept_missing_logs, missing_logs, recreate_lost_log};
pub(super) use move_intent::MoveIntent;
pub(crate) use move_intent::has_moved;
pub(crate) use offline::History;
use offline::Unserved;
pub use open::MissingDir;
pub(crate) use open::{check_restored, count_files, read_incomplete};
pub(super) use open::{ensure_any_online, open_dirs};
pub(crate) use replica_list::ReplicaList;
pub use siblings::{check_all_named, check_mounted};
pub(crate) use siblings::{empty_mount_points, link_siblings};
pub(super) use vanished::{link_error, was_deleted};

/// Name of the file that holds a directory's lock.
const LOCK_FILE: &str = ".lock";

/// The log directories of a manager.
#[derive(Debug)]
pub(super) struct Dirs {
    all: Vec<LogDir>,
    /// The cleaner checkpoints that have been read. Held while such a file is read, changed and written.
    cleaner_offsets: Mutex<BTreeMap<PathBuf, Buffered>>,
    /// Held while a future log is deleted, from the rename of its directory until it is unregistered. The log's own lock is not enough,
    /// because a closed log cannot be locked.
    removing_future: Mutex<()>,
    /// The `klog.store` files of the directories that belong to a store.
    store_files: StoreFiles,
    deletions: Deletions,
    registry: Arc<Registry>,
}

impl Dirs {
    /// Takes over the directories once their logs are loaded.
    pub(super) fn new(mut all: Vec<LogDir>, deletions: Deletions, logs: &Arc<Registry>) -> Self {
        for dir in &mut all {
            dir.prune_checkpoints(logs);
            dir.was_loaded = dir.is_online();
            if !dir.was_loaded {
                dir.list_unserved(dir.context.fs());
            }
        }
        Self {
            deletions: deletions.end_startup(&all),
            all,
            cleaner_offsets: Mutex::default(),
            removing_future: Mutex::default(),
            store_files: StoreFiles::default(),
            registry: Arc::clone(logs),
        }
    }

    /// All directories, in the order given.
    pub(super) fn all(&self) -> &[LogDir] {
        &self.all
    }

    pub(super) fn store_files(&self) -> &StoreFiles {
        &self.store_files
    }

    pub(super) fn online(&self) -> impl Iterator<Item = &LogDir> {
        self.all.iter().filter(|dir| dir.is_online())
    }

    /// The log directory that holds `log`.
    pub(super) fn of(&self, log: &Log) -> Option<&LogDir> {
        self.all.iter().find(|dir| dir.holds(log))
    }

    /// As [`Self::of`], for a log that is known to be registered.
    pub(super) fn of_registered(&self, log: &Log) -> Result<&LogDir> {
        self.of(log).ok_or_else(|| {
            let text = format!("{} is not in a directory of its manager", log.partition());
            Error::new(ErrorKind::Bug, text)
        })
    }

    /// The log directory that holds the partition directory `path`.
    pub(super) fn parent_of(&self, path: &Path) -> Option<&LogDir> {
        self.all.iter().find(|dir| dir.is_parent_of(path))
    }

    /// The log directory with this path, spelled as it was given.
    pub(super) fn named(&self, path: &Path) -> Result<&LogDir> {
        self.all.iter().find(|dir| dir.path == path).ok_or_else(|| {
            let text = format!("{} is not a log directory of this manager", path.display());
            Error::new(ErrorKind::LogDirNotFound, text).in_file(path)
        })
    }

    /// Completes the clean shutdown of a directory whose `logs` are all closed. Removes its journal, writes its checkpoints, and last
    /// writes its marker with the broker `epoch`, which is negative if there is none.
    pub(super) fn shut_down(&self, dir: &LogDir, logs: &[Arc<Log>], epoch: i64) -> Result<()> {
        if let Some(failure) = dir.health.failure() {
            return Err(failure);
        }
        let fs = dir.context.fs();
        dir.health.journal().remove(fs)?;
        self.flush_cleaner_offsets(dir)?;
        self.checkpoint_logs(dir, logs, Urgency::AtClose)?;
        dir.sync().map_err(|e| dir.record_error(e))?;
        // The checkpoints that had to wait for space or a file descriptor must be durable before the marker.
        dir.health.write_postponed(fs)?;
        // A log that failed to load was not shut down cleanly either.
        if !dir.failed_partitions(&self.registry).is_empty() {
            return Ok(());
        }
        let path = dir.path.join(marker::FILE);
        // Only the broker epoch needs a sync of the file. Without one, a marker whose content is lost means the same as a complete one.
        let written = write_marker(fs, &path, &marker::write(epoch));
        let written = written.and_then(|file| if epoch < 0 { Ok(()) } else { file.sync() });
        let synced = written.and_then(|()| dir.sync());
        synced.map_err(|e| {
            // Even an empty file would be read as a marker.
            let _ = fs.remove_file(&path);
            dir.record_error(e)
        })
    }
}

/// A log directory.
#[derive(Debug)]
pub(super) struct LogDir {
    context: Arc<Context>,
    path: PathBuf,
    health: Arc<DirHealth>,
    /// The content of its `meta.properties`.
    meta: RwLock<MetaProperties>,
    /// Whether the previous owner shut down cleanly.
    was_clean: bool,
    /// Whether it was online at the end of startup, so that the manager knows all its logs.
    was_loaded: bool,
    /// The partitions that may be on disk here, although the manager has no log of them here.
    unserved: Unserved,
    /// The move intents (`move_intent.rs`) that are still on disk here, because their removal has failed.
    left_intents: Mutex<Vec<MoveIntent>>,
    /// Whether it has rejected the last attempt to create a log in it.
    rejects_logs: AtomicBool,
    /// Held from startup to the close.
    lock: Mutex<Option<Arc<dyn FileLock>>>,
    /// The checkpoints read at startup. Afterwards only the entries of the logs that failed to load remain.
    checkpoints: Checkpoints,
    /// Whether those files list a log that startup did not find, or an offset beyond what it loaded.
    had_stale_checkpoints: bool,
    /// Held from collecting the offsets until they are written, so that older offsets never overwrite newer ones.
    checkpointing: Mutex<checkpoints::Listed>,
    /// The cleaner checkpoint, for a read-only manager.
    owners_cleaner_offsets: Mutex<ForeignCheckpoint>,
    /// The atomic writes that wait to be stored in this directory.
    writes: WriteQueue<Vec<Item>, Outcome<()>>,
}

impl LogDir {
    fn new(path: PathBuf, context: &Arc<Context>) -> Self {
        let shared = Arc::clone(context.shared());
        Self {
            context: Arc::clone(context),
            health: Arc::new(DirHealth::watched(path.clone(), shared)),
            owners_cleaner_offsets: Mutex::new(ForeignCheckpoint::new(path.join(CLEANER_FILE))),
            path,
            meta: RwLock::default(),
            was_clean: false,
            was_loaded: false,
            unserved: Unserved::default(),
            left_intents: Mutex::default(),
            rejects_logs: AtomicBool::new(false),
            lock: Mutex::new(None),
            checkpoints: Checkpoints::default(),
            had_stale_checkpoints: false,
            checkpointing: Mutex::default(),
            writes: WriteQueue::default(),
        }
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    pub(super) fn partition_path(&self, partition: &TopicPartition) -> PathBuf {
        self.path.join(partition.to_string())
    }

    pub(super) fn health(&self) -> &Arc<DirHealth> {
        &self.health
    }

    pub(super) fn was_loaded(&self) -> bool {
        self.was_loaded
    }

    pub(super) fn unserved(&self) -> &Unserved {
        &self.unserved
    }

    /// Records whether the directory has accepted a new log. Returns whether it had rejected the one before.
    pub(super) fn set_rejects_logs(&self, rejects: bool) -> bool {
        self.rejects_logs.swap(rejects, Ordering::SeqCst)
    }

    pub(super) fn writes(&self) -> &WriteQueue<Vec<Item>, Outcome<()>> {
        &self.writes
    }

    /// Completes the atomic writes of a crashed owner from its journal. Must precede [`Self::take_marker`], because a marker shows that
    /// another owner has run since.
    pub(super) fn complete_writes(&mut self, policy: Policy, report: &mut Report) -> Result<()> {
        let complete = || crate::log::complete_writes(self.context.fs(), &self.path, policy);
        let findings = self.context.essential(complete)?;
        let may_have_lost = findings.iter().any(|found| found.status.is_some());
        report.extend(findings);
        if may_have_lost {
            // A finding with a status means that acknowledged writes may be lost. The replay may then have raised the recovery points, so
            // they are read again. The first read has already reported any malformed file.
            self.checkpoints = Checkpoints::read(self.context.fs(), &self.path, |_, _| {})?;
        }
        Ok(())
    }

    /// Checks the journal for a read-only manager. Reads the real files, because startup's overlay hides the lock of a running owner.
    pub(super) fn check_journal(&self, policy: Policy) -> Result<()> {
        crate::log::check_journal(self.context.fs(), &self.path, policy)
    }

    /// The logs that this directory has lost, and that none of `dirs` holds. Reads the real files, because a reader's overlay would show
    /// the old checkpoint after the owner has replaced it.
    pub(super) fn lost_logs(&self, dirs: &[PathBuf]) -> Result<BTreeSet<TopicPartition>> {
        lost_logs(self.context.fs(), dirs, &self.path)
    }

    pub(super) fn id(&self) -> Option<Uuid> {
        self.meta.read().directory_id
    }

    pub(super) fn info(&self) -> DirInfo {
        DirInfo {
            path: self.path.clone(),
            failure: self.health.failure(),
            meta: self.meta.read().clone(),
            was_clean: self.was_clean,
        }
    }

    pub(super) fn holds(&self, log: &Log) -> bool {
        self.is_parent_of(&log.dir())
    }

    pub(super) fn is_parent_of(&self, path: &Path) -> bool {
        path.parent() == Some(self.path.as_path())
    }

    fn failed_partitions(&self, registry: &Registry) -> Vec<TopicPartition> {
        let failed = registry.read_failed();
        let here = failed.iter().filter(|log| self.is_parent_of(&log.dir));
        here.map(|log| log.partition.clone()).collect()
    }

    pub(super) fn is_online(&self) -> bool {
        self.health.failure().is_none()
    }

    /// Takes the directory offline if `error` may have lost data, and returns the error.
    pub(super) fn record_error(&self, error: Error) -> Error {
        self.health.record_error(error)
    }

    /// Takes the directory offline during startup.
    pub(super) fn fail(&self, error: Error, report: &mut Report) {
        report.add_failure((&self.path, None), &error);
        let _ = self.health.fail(error);
    }

    pub(super) fn emit(&self, kind: EventKind, partition: &TopicPartition) {
        self.context.emit(kind, |event| Event {
            dir: Some(self.path.clone()),
            partition: Some(partition.clone()),
            ..event
        });
    }

    pub(super) fn sync(&self) -> Result<()> {
        // A read-only manager completes an interrupted move only in memory.
        if self.context.check_owned().is_err() {
            return Ok(());
        }
        self.context.fs().sync_dir(&self.path)
    }

    /// Durably renames an entry of the directory.
    pub(super) fn rename(&self, from: &Path, to: &Path) -> Result<()> {
        self.context.fs().rename(from, to)?;
        self.sync()
    }

    /// Describes the partition directory `path` in this log directory, for `Context::open_log`.
    pub(super) fn place(&self, partition: &TopicPartition, path: &Path) -> LogPlace {
        LogPlace {
            partition: partition.clone(),
            dir: path.to_path_buf(),
            fs: self.context.shared_fs(),
            clock: Arc::clone(self.context.clock()),
            health: Arc::clone(&self.health),
        }
    }

    /// Durably removes the clean-shutdown marker, and returns how the last owner shut down. Must precede any other write:
    /// the marker must not survive a power cut during that write (manager.md 2.3).
    pub(super) fn take_marker(&mut self, fs: &dyn FileSystem) -> Result<Shutdown> {
        let marker = self.path.join(marker::FILE);
        let has_marker = exists(fs, &marker)?;
        // The content is only needed to restore the marker. An oversized one is restored empty.
        let content = read_parsed(fs, &marker, SMALL_FILE_BYTES_MAX, |read| Ok(read.to_vec()))?;
        // If this manager is read-only, an owner that is starting may remove the marker first.
        self.was_clean = has_marker && remove_file_if_exists(fs, &marker)?;
        if !self.was_clean {
            if self.is_unused(fs)? {
                return Ok(Shutdown::Unclean);
            }
            // A killed owner may have removed the marker, or created logs, without syncing the directory.
            return fs.sync_dir(&self.path).map(|()| Shutdown::Unclean);
        }
        fs.sync_dir(&self.path).inspect_err(|_| {
            // Nothing has changed yet, so the marker is still true (manager.md 10.7).
            let content = content.and_then(Result::ok).unwrap_or_default();
            let _ = write_marker(fs, &marker, &content).and_then(|file| file.sync());
        })?;
        Ok(Shutdown::Clean)
    }

    /// Whether no owner has used the directory yet, so that a killed owner cannot have left anything to sync. Such a directory has no log
    /// and no store file. It has no high watermark checkpoint either, which shows that it never had a marker: every shutdown makes that
    /// checkpoint durable before it writes the marker.
    fn is_unused(&self, fs: &dyn FileSystem) -> Result<bool> {
        let is_used = |entry: &DirEntry| {
            entry.kind == EntryKind::Dir
                || entry.name == HIGH_WATERMARK_FILE
                || entry.name == STORE_FILE
        };
        Ok(!fs.list(&self.path)?.iter().any(is_used))
    }

    /// Releases the directory to other managers and processes.
    pub(super) fn unlock(&self) {
        self.checkpointing.lock().close();
        self.health.journal().abandon();
        *self.lock.lock() = None;
    }
}

fn write_marker(fs: &dyn FileSystem, marker: &Path, content: &[u8]) -> Result<Arc<dyn File>> {
    let file = fs.open(marker, OpenMode::Truncate)?;
    file.write_at(content, 0).map(|()| file)
}
