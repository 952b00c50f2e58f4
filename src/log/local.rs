//! A log's partition directory, its configuration and topic id, and whether it may be used.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

use arc_swap::{ArcSwap, Guard};

use super::dir::spill::{self, SpillFs};
use super::dir::{DirHealth, Event, EventKind, Shared};
use crate::config::LogConfig;
use crate::error::{Error, ErrorKind, Result};
use crate::format::commit_identity::LogIdentity;
use crate::format::partition_metadata;
use crate::format::uuid::Uuid;
use crate::io::sync::Mutex;
use crate::io::{Clock, FileSystem, replace_file};
use crate::types::{Offset, TopicPartition};

// The values of `LocalLog::status`.
const OPEN: u8 = 0;
const CLOSED: u8 = 1;
const DELETED: u8 = 2;

/// Where a log is stored, and what it shares with the other logs of its manager.
#[derive(Clone, Debug)]
pub struct LogPlace {
    /// Its topic and partition.
    pub partition: TopicPartition,
    /// Its directory.
    pub dir: PathBuf,
    /// The file system.
    pub fs: Arc<dyn FileSystem>,
    /// The wall clock.
    pub clock: Arc<dyn Clock>,
    /// The state of the log directory that contains it.
    pub health: Arc<DirHealth>,
}

/// What every other part of a log needs to reach the disk and to report a failure.
#[derive(Debug)]
pub(super) struct LocalLog {
    partition: TopicPartition,
    home: ArcSwap<Home>,
    shared: Arc<Shared>,
    fs: Arc<dyn FileSystem>,
    /// The same object as `fs`, with the methods for spilled files. `None` for a read-only log.
    spill_fs: Option<Arc<SpillFs>>,
    clock: Arc<dyn Clock>,
    config: ArcSwap<LogConfig>,
    status: AtomicU8,
    topic_id: Mutex<Option<Uuid>>,
    /// The cached identity. The only lock that may be taken while this one is held is `topic_id`.
    identity: Mutex<Option<Arc<LogIdentity>>>,
}

/// The current directories of a log, which a move replaces (tests/spec/manager.md 9).
#[derive(Debug)]
struct Home {
    dir: Arc<Path>,
    health: Arc<DirHealth>,
}

impl LocalLog {
    /// `dir` is `place.dir`, in the allocation that the segments share.
    pub(super) fn new(
        place: LogPlace,
        dir: Arc<Path>,
        spill_fs: Option<Arc<SpillFs>>,
        config: &Arc<LogConfig>,
        topic_id: Option<Uuid>,
    ) -> Self {
        Self {
            partition: place.partition,
            shared: Arc::clone(place.health.shared()),
            home: ArcSwap::from_pointee(Home {
                dir,
                health: place.health,
            }),
            fs: place.fs,
            spill_fs,
            clock: place.clock,
            config: ArcSwap::new(Arc::clone(config)),
            status: AtomicU8::new(OPEN),
            topic_id: Mutex::new(topic_id),
            identity: Mutex::default(),
        }
    }

    pub(super) fn partition(&self) -> &TopicPartition {
        &self.partition
    }

    pub(super) fn dir(&self) -> Arc<Path> {
        Arc::clone(&self.home.load().dir)
    }

    pub(super) fn health(&self) -> Arc<DirHealth> {
        Arc::clone(&self.home.load().health)
    }

    pub(super) fn shared(&self) -> &Shared {
        &self.shared
    }

    /// Whether a full disk has left checkpoints of the directory, or derived files of this log, unwritten. Fails if the directory is
    /// offline.
    pub(super) fn has_unwritten_files(&self) -> Result<bool> {
        let health = &self.home.load().health;
        health.check()?;
        Ok(health.has_postponed() || self.has_spilled_files())
    }

    pub(super) fn fs(&self) -> &dyn FileSystem {
        &*self.fs
    }

    pub(super) fn shared_fs(&self) -> &Arc<dyn FileSystem> {
        &self.fs
    }

    pub(super) fn spill_fs(&self) -> Option<&SpillFs> {
        self.spill_fs.as_deref()
    }

    pub(super) fn clock(&self) -> &dyn Clock {
        &*self.clock
    }

    pub(super) fn config(&self) -> Guard<Arc<LogConfig>> {
        self.config.load()
    }

    /// Whether the log has a limit by which it may delete a segment for each one that it rolls. Such a log leaves to the next checkpoint
    /// what recovery can rebuild, and its manifest may lag.
    pub(super) fn deletes_at_rolls(&self) -> bool {
        let config = self.config();
        let policy = config.cleanup_policy;
        let has_limit = config.retention_bytes.is_some()
            || config.retention_ms.is_some()
            || self.home.load().health.space().limit().is_some();
        has_limit && config.retains_on_roll() && policy.delete && !policy.compact
    }

    /// Sets the configuration, and returns the previous one.
    pub(super) fn replace_config(&self, config: Arc<LogConfig>) -> Arc<LogConfig> {
        self.config.swap(config)
    }

    /// Switches to the directory of `copy`, the future log, at the end of a move between log directories.
    pub(super) fn move_to(&self, copy: &Self) {
        self.discard_spilled();
        self.home.store(copy.home.load_full());
    }

    /// Switches a read-only log to the directory that its owner has moved it to.
    pub(super) fn mirror_move(&self, place: &LogPlace) {
        self.home.store(Arc::new(Home {
            dir: place.dir.as_path().into(),
            health: Arc::clone(&place.health),
        }));
    }

    /// Releases this log's segments below `base` from the journal. Call this before they are truncated, replaced or moved, so that a
    /// replay of the journal does not write to them.
    pub(super) fn release_from_journal(&self, base: Offset) -> Result<()> {
        self.health().journal().release(&self.partition, base)
    }

    pub(super) fn sync_dir(&self) -> Result<()> {
        self.fs.sync_dir(&self.dir())
    }

    pub(super) fn topic_id(&self) -> Option<Uuid> {
        *self.topic_id.lock()
    }

    /// Stores a topic id, unless the log already has one.
    pub(super) fn assign_topic_id(&self, id: Uuid) -> Result<()> {
        self.check_open()?;
        self.health().check()?;
        let mut known = self.topic_id.lock();
        if *known == Some(id) {
            return Ok(());
        }
        self.check_owned()?;
        if let Some(own) = *known {
            let text = format!(
                "the log {} has the topic id {own}, not {id}",
                self.partition
            );
            return Err(self.error(ErrorKind::InconsistentTopicId, text));
        }
        let path = self.dir().join(partition_metadata::FILE);
        replace_file(&*self.fs, &path, &partition_metadata::write(id))
            .map_err(|e| self.record_error(e))?;
        *known = Some(id);
        drop(known);
        self.forget_identity();
        Ok(())
    }

    /// Returns the cached identity, or calls `read`. A read-only log caches nothing, because its owner changes the files.
    pub(super) fn identity(
        &self,
        read: impl FnOnce() -> Result<Option<LogIdentity>>,
    ) -> Result<Option<Arc<LogIdentity>>> {
        let mut cached = self.identity.lock();
        if cached.is_none() || self.is_read_only() {
            *cached = read()?.map(Arc::new);
        }
        Ok(cached.clone())
    }

    /// Clears the cached identity. Call this after each change of a file from which the identity is read.
    pub(super) fn forget_identity(&self) {
        *self.identity.lock() = None;
    }

    /// Adopts the topic id that the owner of a read-only log has stored.
    pub(super) fn mirror_topic_id(&self, id: Uuid) {
        *self.topic_id.lock() = Some(id);
    }

    #[inline]
    pub(super) fn check_open(&self) -> Result<()> {
        let (kind, what) = match self.status.load(Ordering::SeqCst) {
            OPEN => return Ok(()),
            DELETED => (ErrorKind::UnknownTopicOrPartition, "was deleted"),
            _ => (ErrorKind::Closed, "is closed"),
        };
        Err(self.error(kind, format!("the log {} {what}", self.partition)))
    }

    /// Fails if the log is read-only.
    pub(super) fn check_owned(&self) -> Result<()> {
        if !self.is_read_only() {
            return Ok(());
        }
        let text = format!(
            "the log {} is open for reading only; to change it, open its directory as the owner when no other process is",
            self.partition
        );
        Err(self.error(ErrorKind::ReadOnly, text))
    }

    /// Fails unless the log is open and this process owns it.
    #[inline]
    pub(super) fn check_changeable(&self) -> Result<()> {
        self.check_open()?;
        self.check_owned()
    }

    /// Fails if the log was deleted or its log directory is offline. This keeps the missing files of a deleted log from being taken for a
    /// disk failure.
    pub(super) fn check_has_dir(&self) -> Result<()> {
        if self.is_deleted() {
            return self.check_open();
        }
        self.health().check()
    }

    pub(super) fn is_read_only(&self) -> bool {
        self.spill_fs.is_none()
    }

    #[inline]
    pub(super) fn is_deleted(&self) -> bool {
        self.status.load(Ordering::SeqCst) == DELETED
    }

    pub(super) fn mark_closed(&self) {
        self.status.store(CLOSED, Ordering::SeqCst);
    }

    pub(super) fn mark_deleted(&self) {
        self.discard_spilled();
        self.status.store(DELETED, Ordering::SeqCst);
    }

    /// Whether derived files of this log are waiting in memory for free space.
    pub(super) fn has_spilled_files(&self) -> bool {
        self.spill_fs()
            .is_some_and(|fs| fs.has_any() && fs.has_files_in(&self.dir()))
    }

    fn discard_spilled(&self) {
        if let Some(fs) = self.spill_fs() {
            fs.discard(&self.dir());
        }
    }

    /// Writes the spilled files, and the checkpoint files that were postponed on a full disk. The caller holds the append lock.
    #[cold]
    pub(super) fn write_spilled(&self) -> Result<()> {
        let Some(fs) = self.spill_fs() else {
            return Ok(());
        };
        // The calling thread is allowed to spill, for example because it deletes segments. Such work must succeed on a full disk, so it
        // does not try to write the spilled files.
        if spill::is_allowed() {
            return Ok(());
        }
        self.health().write_postponed(fs.disk())?;
        fs.write_out(&self.dir()).map_err(|e| self.record_error(e))
    }

    /// Creates an error that names this partition.
    pub(super) fn error(&self, kind: ErrorKind, text: String) -> Error {
        Error::new(kind, text).in_partition(self.partition.partition)
    }

    /// Reports an error to the log directory, which goes offline if data may be lost. Returns the error.
    #[cold]
    pub(super) fn record_error(&self, error: Error) -> Error {
        self.health().record_error(error)
    }

    /// As [`Self::record_error`], with `operation` and the partition as the context.
    #[cold]
    pub(super) fn record_failure(&self, operation: &str, error: Error) -> Error {
        self.record_error(error)
            .context(format_args!("{operation} {}", self.partition))
    }

    /// Publishes an event about this log.
    pub(super) fn emit(&self, kind: EventKind, details: impl FnOnce(Event) -> Event) {
        let monitor = self.shared.monitor();
        monitor.events().publish(kind, || {
            details(Event {
                dir: Some(self.health().path().to_path_buf()),
                partition: Some(self.partition.clone()),
                ..Event::new(kind, monitor.now())
            })
        });
    }
}
