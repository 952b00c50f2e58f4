//! Refreshes a read-only manager with the changes of the process that owns its directories. Implements klog.h.
//!
//! No lock is taken and nothing is written: the file system of a read-only manager rejects every change. The repairs that
//! loading a log would make are held in memory ([`Log::follow`]).

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::Lifecycle;
use crate::error::{Error, ErrorKind, Result};
use crate::format::checkpoint::LOG_START_FILE;
use crate::format::names::{DirKind, classify_dir};
use crate::io::changes;
use crate::io::sync::Mutex;
use crate::io::{Clock, Deadline, EntryKind, FileSystem, exists};
use crate::log::{DirHealth, FileVersion, Log, LogPlace, OwnerDirs, Refreshed, Stored};
use crate::log_table::Catalog;
use crate::manager::Role;
use crate::manager::context::Context;
use crate::manager::dirs::{Checkpoints, Dirs, LogDir, was_deleted};
use crate::manager::registry::contains;
use crate::types::{TimestampMs, TopicPartition};

/// What must be unchanged to skip the listing of a log directory. The parts are:
///
/// - the *version* of the directory's entries, which a file system watch changes whenever they change;
/// - the time at which that version expires;
/// - the registry's change count.
type SearchState = (u64, Deadline, u64);

/// What a read-only manager keeps between two refreshes.
pub(super) struct Refresher {
    dirs: Arc<OwnersDirs>,
    /// The wall time at which producers were last expired.
    expired_at: Mutex<TimestampMs>,
    /// For each directory, the state in which its last listing found no new log.
    searched: Mutex<BTreeMap<PathBuf, SearchState>>,
}

impl Refresher {
    pub(super) fn new(context: &Context, dirs: &Dirs) -> Self {
        let of = |dir: &LogDir| OwnersDir {
            fs: context.shared_fs(),
            clock: Arc::clone(context.clock()),
            path: dir.path().to_path_buf(),
            health: Arc::clone(dir.health()),
            cached: Mutex::default(),
        };
        Self {
            dirs: Arc::new(OwnersDirs {
                all: dirs.all().iter().map(of).collect(),
                is_consumer: AtomicBool::new(false),
            }),
            expired_at: Mutex::new(context.clock().now()),
            searched: Mutex::default(),
        }
    }

    /// Lets a read-only log refresh itself, and follow a move.
    pub(super) fn link(&self, log: &Log) {
        log.link_owner(self.dirs.clone());
    }

    fn checkpoints(&self, dir: &LogDir) -> Result<Arc<Checkpoints>> {
        let found = self.dirs.all.iter().find(|other| other.path == dir.path());
        found.map_or_else(|| Ok(Arc::default()), OwnersDir::checkpoints)
    }
}

/// The log directories, as the read-only logs see them. A log uses them to read its checkpoints, and to find itself after a move.
#[derive(Debug)]
struct OwnersDirs {
    all: Vec<OwnersDir>,
    /// Whether a cursor refreshes its log when it reaches the end.
    is_consumer: AtomicBool,
}

/// A directory of a read-only manager, shared with its logs.
#[derive(Debug)]
struct OwnersDir {
    fs: Arc<dyn FileSystem>,
    clock: Arc<dyn Clock>,
    path: PathBuf,
    health: Arc<DirHealth>,
    cached: Mutex<Cached>,
}

/// A directory's checkpoints as they were last read.
#[derive(Debug, Default)]
struct Cached {
    /// The files that they were read from.
    files: Vec<FileVersion>,
    checkpoints: Arc<Checkpoints>,
}

impl OwnersDir {
    /// Returns the present checkpoints.
    fn checkpoints(&self) -> Result<Arc<Checkpoints>> {
        let mut cached = self.cached.lock();
        let mut files = Vec::new();
        for name in Checkpoints::FILES {
            files.push(FileVersion::of(&*self.fs, &self.path.join(name))?);
        }
        if files != cached.files {
            // A malformed file is treated as empty.
            let mut has_lost_log_starts = false;
            cached.checkpoints = Arc::new(Checkpoints::read(&*self.fs, &self.path, |name, _| {
                has_lost_log_starts |= name == LOG_START_FILE;
            })?);
            self.health.set_lost_log_starts(has_lost_log_starts);
            cached.files = files;
        }
        Ok(Arc::clone(&cached.checkpoints))
    }
}

impl OwnerDirs for OwnersDirs {
    fn is_consumer(&self) -> bool {
        self.is_consumer.load(Ordering::SeqCst)
    }

    fn stored(&self, log: &Log) -> Result<Stored> {
        let path = log.dir();
        let dir = self.all.iter().find(|dir| path.parent() == Some(&dir.path));
        let checkpoints = dir.map_or_else(|| Ok(Arc::default()), OwnersDir::checkpoints)?;
        Ok(checkpoints.stored(log.partition()))
    }

    fn places(&self, log: &Log) -> Result<Vec<(LogPlace, Stored)>> {
        let partition = log.partition();
        let place = |dir: &OwnersDir| {
            let place = LogPlace {
                partition: partition.clone(),
                dir: dir.path.join(partition.to_string()),
                fs: Arc::clone(&dir.fs),
                clock: Arc::clone(&dir.clock),
                health: Arc::clone(&dir.health),
            };
            Ok((place, dir.checkpoints()?.stored(partition)))
        };
        let online = self.all.iter().filter(|dir| dir.health.check().is_ok());
        online.map(place).collect()
    }
}

/// A log that has appeared since the last refresh.
struct Found<'d> {
    dir: &'d LogDir,
    path: PathBuf,
    partition: TopicPartition,
    stored: Stored,
}

impl Lifecycle {
    /// Lets the cursors of a read-only manager refresh their log at its end.
    pub(crate) fn refresh_for_cursors(&self) {
        if let Some(refresher) = &self.refresher {
            refresher.dirs.is_consumer.store(true, Ordering::SeqCst);
        }
    }

    /// Refreshes the known logs, and then loads those that have appeared. Returns the first failure after trying all.
    pub(crate) fn refresh(&self) -> Result<()> {
        self.context.check_open()?;
        let Some(refresher) = &self.refresher else {
            return Ok(());
        };
        self.expire_read_only_producers();
        let _loading = self.registry.lock_loading();
        self.context.check_open()?;
        let (mut first_failure, mut found) = (Ok(()), Vec::new());
        let logs = self.registry.logs();
        for dir in self.dirs.online() {
            let refreshed = refresher.checkpoints(dir).map(|checkpoints| {
                // Read the pending file system events once. `is_current` then knows which logs are unchanged.
                changes::check();
                for log in &logs {
                    if dir.holds(log) && !log.is_current(&checkpoints.stored(log.partition())) {
                        let refreshed = self.refresh_one(log, &checkpoints.stored(log.partition()));
                        first_failure = first_failure.clone().and(refreshed);
                    }
                }
            });
            first_failure = first_failure.and(refreshed);
        }
        self.context.close_unlinked_files();
        first_failure = first_failure.and(self.topics.reread_changed(&logs));
        // Search for new logs only after all known ones are refreshed, because a deleted log may have been created again in any directory.
        for dir in self.dirs.online() {
            let state = self.search_state(dir, &logs);
            if state.is_some() && refresher.searched.lock().get(dir.path()) == state.as_ref() {
                continue;
            }
            let checkpoints = refresher.checkpoints(dir);
            let listed = checkpoints.and_then(|checkpoints| self.find_new(dir, &checkpoints));
            if let (Some(state), Ok([])) = (state, listed.as_deref())
                && self.registry.read_failed().is_empty()
            {
                let mut searched = refresher.searched.lock();
                searched.insert(dir.path().to_owned(), state);
            }
            first_failure = first_failure.and(listed.map(|new| found.extend(new)));
        }
        // Forget the transient failures, and the failed logs whose directory is gone. A transient failure is recorded again below if it
        // persists.
        self.registry.remove_failed_if(|failed| {
            let is_deleted = failed.error.kind() != ErrorKind::CorruptState
                && !exists(self.context.fs(), &failed.dir).unwrap_or(true);
            is_transient(&failed.error) || is_deleted
        });
        let mut copies = BTreeMap::new();
        for log in &found {
            *copies.entry(&log.partition).or_insert(0) += 1;
        }
        for log in &found {
            if copies[&log.partition] == 1 {
                self.add_found(log);
            } else {
                // The log is being moved. It is served again once only one directory holds it.
                let what = format!("{} is in several directories", log.partition);
                self.add_failed(log, Error::new(ErrorKind::DuplicateLog, what));
            }
        }
        if found.is_empty() {
            return first_failure;
        }
        // Read the settings of these topics again, in all their partitions. A new partition may have newer settings than the known ones,
        // which may even be those of a deleted topic.
        let topics: BTreeSet<_> = found.iter().map(|log| &log.partition.topic).collect();
        let mut logs = self.registry.logs();
        logs.retain(|log| topics.contains(&log.partition().topic));
        for log in &logs {
            log.mark_properties_changed();
        }
        first_failure.and(self.topics.reread_changed(&logs))
    }

    /// What a search for new logs in `dir` depends on, or `None` if that is not known. The watch of any log also covers its parent.
    fn search_state(&self, dir: &LogDir, logs: &[Arc<Log>]) -> Option<SearchState> {
        let mut here = logs.iter().filter(|log| dir.holds(log));
        let now = here.find_map(|log| log.known_versions())?;
        Some((now.parent, now.expires, self.registry.changes()))
    }

    /// Whether a refresh is known to find no new log. This costs far less than the refresh.
    pub(crate) fn has_all_logs(&self) -> bool {
        let Some(refresher) = &self.refresher else {
            return true;
        };
        changes::check();
        let logs = self.registry.logs();
        self.dirs.online().all(|dir| {
            let state = self.search_state(dir, &logs);
            state.is_some() && refresher.searched.lock().get(dir.path()) == state.as_ref()
        })
    }

    /// Expires the producers of a read-only manager, which has no background thread. Expiry depends on the wall clock, so it
    /// runs whenever that has moved by the check interval in either direction.
    pub(crate) fn expire_read_only_producers(&self) {
        let refresher = self.refresher.as_ref();
        let Some(mut last) = refresher.and_then(|all| all.expired_at.try_lock()) else {
            return;
        };
        let (now, config) = (self.context.clock().now(), self.topics.config());
        let interval_ms = config.broker.producer_id_expiration_check_interval_ms;
        if now.0.abs_diff(last.0) >= interval_ms.unsigned_abs() {
            *last = now;
            for log in self.registry.logs() {
                log.expire_read_only_producers();
            }
        }
    }

    /// Refreshes one log. If its owner has deleted it and created another in its place, loads that.
    pub(crate) fn refresh_log(&self, log: &Arc<Log>) -> Result<()> {
        self.context.check_open()?;
        log.check_open()?;
        let Some(refresher) = &self.refresher else {
            return Ok(());
        };
        self.expire_read_only_producers();
        let partition = log.partition();
        let is_registered = contains(&self.registry.read(), log);
        let dir = match self.dirs.of(log) {
            Some(dir) if is_registered => dir,
            _ => {
                let message = format!("the log {partition} belongs to another manager");
                return Err(self.registry.unknown(partition, message));
            }
        };
        let stored = refresher.checkpoints(dir)?.stored(partition);
        self.refresh_one(log, &stored)?;
        if log.check_open().is_ok() {
            return self.topics.reread_changed(std::slice::from_ref(log));
        }
        // The owner has deleted the log. It may have created another in its place.
        let _loading = self.registry.lock_loading();
        self.context.check_open()?;
        let is_served = self.registry.read().contains_key(partition);
        if !is_served && exists(self.context.fs(), &log.dir())? {
            self.add_found(&Found {
                dir,
                path: log.dir().to_path_buf(),
                partition: partition.clone(),
                stored,
            });
        }
        Ok(())
    }

    /// Refreshes a log with its `stored` checkpoints, and unregisters it if its owner has deleted it.
    fn refresh_one(&self, log: &Arc<Log>, stored: &Stored) -> Result<()> {
        // If a reader found that the log was deleted, it is already closed.
        if log.check_open().is_err() || log.refresh(Some(stored))? == Refreshed::Gone {
            log.mark_deleted();
            let mut update = self.registry.update();
            if contains(update.logs(), log) {
                update.remove(log);
                self.topics.forget_partition(log.partition());
                self.groups.forget_followed(log.partition());
            }
        }
        Ok(())
    }

    /// Lists the partitions of a directory that are neither served nor have failed permanently.
    fn find_new<'d>(&self, dir: &'d LogDir, checkpoints: &Checkpoints) -> Result<Vec<Found<'d>>> {
        let entries = self.context.fs().list(dir.path())?;
        let (logs, failed) = (self.registry.read(), self.registry.read_failed());
        let mut found = Vec::new();
        for entry in entries.iter().filter(|e| e.kind == EntryKind::Dir) {
            let DirKind::Log(partition) = classify_dir(&entry.name) else {
                continue;
            };
            let path = dir.path().join(&entry.name);
            let mut failures = failed.iter().filter(|log| log.dir == path);
            if !logs.contains_key(&partition) && failures.all(|log| is_transient(&log.error)) {
                found.push(Found {
                    dir,
                    path,
                    stored: checkpoints.stored(&partition),
                    partition,
                });
            }
        }
        found.sort_by(|a, b| a.path.cmp(&b.path));
        Ok(found)
    }

    /// Loads and registers a new log, unless its owner has already deleted it again.
    fn add_found(&self, found: &Found<'_>) {
        let place = found.dir.place(&found.partition, &found.path);
        match self.load(place, found.stored) {
            Ok(log) => {
                let log = Arc::new(log);
                self.link(&log);
                self.registry.update().add(&log);
            }
            Err(error) if was_deleted(self.context.fs(), &found.path, &error) => {}
            Err(error) => self.add_failed(found, error),
        }
    }

    fn add_failed(&self, found: &Found<'_>, error: Error) {
        let (partition, path) = (&found.partition, &found.path);
        let error = error.in_partition(partition.partition);
        self.registry
            .add_failed(partition, Role::Current, path, error);
    }
}

/// Whether a load that failed with `error` may succeed without a repair: the owner removed files or bytes during the load,
/// or was moving the partition, or a system call failed.
fn is_transient(error: &Error) -> bool {
    error.is_changed_meanwhile() || error.kind() == ErrorKind::DuplicateLog || error.is_io()
}
