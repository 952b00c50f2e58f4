//! Flushes a log: this module has the flush lock, and every sync of the log's records.
//!
//! Most flushes are one sync of the active segment's file. Three cases need more:
//!
//! - The first flush of a *new* log also stores its `klog.properties` and syncs its directory entries.
//! - A log is *inherited* if the process that last owned it was killed. Its directory entries may be unsynced too, so its first flush syncs
//!   them.
//! - A *deferred* roll leaves the old segment unsynced. The next flush also syncs the earlier segments ([`roll`]).
//!
//! One flush runs at a time, outside the append lock, so appends continue. The threads that wait for it share the next flush
//! ([`group`]).
//!
//! Implements tests/spec/log.md 2.19, 2.20, 7, W1, W2 and tests/spec/manager.md 10.3.

mod group;
mod roll;

use std::ops::Deref;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use super::dir::spill;
use super::local::LocalLog;
use super::lock_order::{Held, Level};
use super::properties::PropertiesFile;
use super::published::Published;
use super::writer::Writer;
use crate::config::LogConfig;
use crate::error::{Error, Result};
use crate::format::names::SegmentFileKind;
use crate::io::sync::{Mutex, MutexGuard};
use crate::segment::{FileChanges, Segment, sync_if_exists};
use crate::types::{Offset, TimestampMs};

pub(crate) use group::FlushGroup;

/// The delay before a scheduled flush that failed is tried again.
const RETRY_DELAY_MS: i64 = 100;

/// Decides and runs the flushes of a log.
#[derive(Debug)]
pub(super) struct Flusher {
    local: Arc<LocalLog>,
    published: Arc<Published>,
    writer: Arc<Writer>,
    lock: Mutex<()>,
    group: FlushGroup,
    /// When a flush last raised the recovery point, or the log was opened, in monotonic time.
    last_flush: AtomicI64,
    /// Whether the manager has been asked for a flush of this log, so that further appends need not ask.
    is_scheduled: AtomicBool,
    /// Caches that the log is neither new nor inherited, because finding that out takes the append lock.
    has_durable_dir: AtomicBool,
    /// Whether [`Self::sync_inherited_dir`] has synced the directory.
    has_synced_inherited_dir: AtomicBool,
    /// A `klog.properties` (the log's stored configuration) that the next flush must store first.
    unsynced_properties: Mutex<Option<PropertiesFile>>,
}

/// Holds the flush lock. Besides other flushes, it excludes truncation, retention, the cleaner's swap and moves.
#[derive(Debug)]
pub(super) struct FlushGuard<'a> {
    flusher: &'a Flusher,
    _lock: MutexGuard<'a, ()>,
    /// Records this lock for the check of the lock order. `None` for [`Flusher::lock_to_freeze`].
    _order: Option<Held>,
}

impl Deref for FlushGuard<'_> {
    type Target = Flusher;

    fn deref(&self) -> &Flusher {
        self.flusher
    }
}

impl Flusher {
    pub(super) fn new(
        local: &Arc<LocalLog>,
        published: &Arc<Published>,
        writer: &Arc<Writer>,
    ) -> Self {
        let syncs = local.shared().syncs();
        syncs.note_flush_interval(&local.config());
        Self {
            local: Arc::clone(local),
            published: Arc::clone(published),
            writer: Arc::clone(writer),
            lock: Mutex::default(),
            group: FlushGroup::default(),
            last_flush: AtomicI64::new(local.clock().monotonic().0),
            is_scheduled: AtomicBool::new(false),
            has_durable_dir: AtomicBool::new(false),
            has_synced_inherited_dir: AtomicBool::new(false),
            unsynced_properties: Mutex::default(),
        }
    }

    pub(super) fn lock(&self) -> FlushGuard<'_> {
        self.guard(Some(Held::enter(Level::Flush)))
    }

    /// Takes the flush lock in order to freeze the log. The lock order is not checked, because a move also takes the flush lock of the
    /// log's copy.
    pub(super) fn lock_to_freeze(&self) -> FlushGuard<'_> {
        self.guard(None)
    }

    fn guard(&self, order: Option<Held>) -> FlushGuard<'_> {
        FlushGuard {
            flusher: self,
            _lock: self.lock.lock(),
            _order: order,
        }
    }

    /// Makes the log durable below `upto`. The recovery point rises as far as the sync reached, but not beyond `limit`.
    pub(super) fn flush(&self, upto: Offset, limit: Offset) -> Result<()> {
        let is_done = || upto <= self.published.recovery_point();
        let _leader = loop {
            if is_done() && !self.has_unsynced_entries() {
                return Ok(());
            }
            // After another thread's flush the loop checks the directory entries again, because `is_done` is always true for an empty new
            // log.
            if let Some(leader) = self.group.join(is_done) {
                break leader;
            }
        };
        let flush = self.lock();
        self.local.health().check()?;
        flush.sync_dir_if_new_or_inherited()?;
        self.sync_properties()?;
        if is_done() {
            return Ok(());
        }
        let end = flush.sync_active(sync_records)?;
        // A deferred roll may have closed the segment at `end` during the sync. The call returns the append lock, which keeps out
        // another roll until the recovery point is raised.
        let _writer = flush.sync_rolled_for_flush(end)?;
        self.raise_recovery_point(end.min(limit));
        Ok(())
    }

    /// Makes all records that are in the log now durable.
    pub(super) fn flush_all(&self) -> Result<()> {
        self.local.check_changeable()?;
        self.flush(self.published.end_offset(), Offset::MAX)
    }

    /// Starts the write-back of unflushed records, without waiting for it. A failure is not returned, because the flush that follows
    /// reports it: the pool of file descriptors, which opens the segment files, remembers the error.
    pub(super) fn start_flush(&self) {
        if self.local.check_changeable().is_ok()
            && self.published.recovery_point() < self.published.end_offset()
            && let Some(active) = self.published.segments().last()
            && let Err(error) = active.file().start_sync()
        {
            drop(self.record_failure(error));
        }
    }

    fn raise_recovery_point(&self, to: Offset) {
        if self.published.raise_recovery_point(to) {
            self.note_flushed();
        }
    }

    /// Restarts the interval of `flush.ms`.
    pub(super) fn note_flushed(&self) {
        self.last_flush
            .store(self.local.clock().monotonic().0, Ordering::SeqCst);
    }

    /// Whether the last flush was at least `flush.ms` ago, which is Kafka's periodic check.
    pub(super) fn is_due(&self) -> bool {
        let last = self.last_flush.load(Ordering::SeqCst);
        self.local.clock().monotonic().0.saturating_sub(last) >= self.local.config().flush_ms
    }

    /// Schedules a flush after an append, if `config` asks for one and none is scheduled.
    #[inline]
    pub(super) fn schedule_after_append(&self, config: &LogConfig) {
        if !self.is_scheduled.load(Ordering::SeqCst) {
            self.schedule_as_configured(config);
        }
    }

    /// Applies a changed `flush.ms` to the records that are already unflushed. An earlier flush stays scheduled.
    pub(super) fn change_interval(&self, config: &LogConfig) {
        self.local.shared().syncs().note_flush_interval(config);
        // A flush that the old value has scheduled may be far away.
        self.is_scheduled.store(false, Ordering::SeqCst);
        if !self.local.is_read_only()
            && self.published.recovery_point() < self.published.end_offset()
        {
            self.schedule_as_configured(config);
        }
    }

    /// Schedules a flush after `flush.ms`. With `has_default_flush`, the log does not set that key, and the manager chooses the delay.
    #[inline]
    fn schedule_as_configured(&self, config: &LogConfig) {
        if config.has_default_flush {
            self.schedule(self.local.shared().syncs().default_delay_ms());
        } else if config.flush_ms < i64::MAX {
            self.schedule(config.flush_ms);
        }
    }

    #[cold]
    fn schedule(&self, delay_ms: i64) {
        self.is_scheduled.store(true, Ordering::SeqCst);
        let due = TimestampMs(self.local.clock().monotonic().0.saturating_add(delay_ms));
        let syncs = self.local.shared().syncs();
        syncs.schedule_flush(self.local.partition(), due);
    }

    /// Runs the scheduled flush. After a failure it is scheduled again, unless the directory has gone offline.
    pub(super) fn flush_scheduled(&self) -> Result<()> {
        // The flag is cleared first, so that an append which this flush misses schedules another flush.
        self.is_scheduled.store(false, Ordering::SeqCst);
        let config = self.local.config();
        let has_records = self.published.recovery_point() < self.published.end_offset();
        let flushed = self.flush_all();
        match &flushed {
            // A log that is synced often is filled with zeros ahead of its appends, which makes syncs faster (`writer/fill.rs`). No caller
            // waits for a background flush without `flush.ms`, so it does not count towards that.
            Ok(()) if config.has_default_flush && has_records => self.writer.lock().uncount_sync(),
            Ok(()) => {}
            Err(e) if e.took_dir_offline() => {}
            Err(_) if config.has_default_flush => self.schedule_as_configured(&config),
            Err(_) => self.schedule(RETRY_DELAY_MS),
        }
        flushed
    }

    /// Syncs the rollback of an append that failed with `error`, so that power loss cannot restore its batches. Returns the error to
    /// report: `error`, or that of the sync.
    ///
    /// This runs even if the failed append has taken the directory offline. The result of the sync can be trusted, because no earlier sync
    /// of this file has failed.
    pub(super) fn sync_rollback(&self, error: Error) -> Error {
        let mut writer = self.writer.lock();
        // The append has left no unsynced rollback, or another thread has taken over its sync.
        if !writer.sync_state().take_rollback() {
            return error;
        }
        let segment = Arc::clone(writer.active());
        drop(writer);
        match sync_records(&segment).map_err(|e| self.local.record_error(e)) {
            Ok(()) => error,
            Err(e) => e.context(format_args!("after a failed append ({error})")),
        }
    }

    /// Makes the transaction markers in the log durable before compaction acts on them. Compaction removes a flushed record once a
    /// committed one has replaced it. If power loss then undid that commit, the key would have neither value.
    pub(super) fn sync_txn_markers(&self) -> Result<()> {
        let flush = self.lock();
        self.local.check_open()?;
        self.local.health().check()?;
        if self.published.recovery_point() < self.published.end_offset() {
            let end = flush.sync_active(sync_records)?;
            flush.sync_rolled(end)?;
        }
        Ok(())
    }

    /// Makes the directory entries of a new log durable, before a checkpoint refers to it.
    pub(super) fn sync_if_new(&self) -> Result<()> {
        if !self.has_unsynced_entries() {
            return Ok(());
        }
        let flush = self.lock();
        self.local.check_open()?;
        flush.sync_dir_if_new_or_inherited()
    }

    /// Whether the log is new or inherited from a killed owner, and has not been flushed since.
    pub(super) fn has_unsynced_entries(&self) -> bool {
        if self.has_durable_dir.load(Ordering::SeqCst) {
            return false;
        }
        let mut writer = self.writer.lock();
        let is_unsynced = writer.sync_state().is_new_log() || writer.sync_state().is_inherited();
        self.has_durable_dir.store(!is_unsynced, Ordering::SeqCst);
        // A deleted log has no directory left to sync.
        is_unsynced && !self.local.is_deleted()
    }

    /// Syncs the partition directory if the log is inherited. Only the first call syncs.
    pub(super) fn sync_inherited_dir(&self) -> Result<()> {
        let is_synced = self.has_durable_dir.load(Ordering::SeqCst)
            || self.has_synced_inherited_dir.load(Ordering::SeqCst);
        // `lock` could deadlock: a move that has frozen the log may be waiting for the caller.
        if !is_synced
            && self
                .writer
                .lock_even_if_frozen()
                .sync_state()
                .is_inherited()
        {
            self.local.check_has_dir()?;
            self.local.sync_dir().map_err(|e| self.record_failure(e))?;
            self.has_synced_inherited_dir.store(true, Ordering::SeqCst);
        }
        Ok(())
    }

    /// Writes a *summary* of the active segment, if one is due: its index files and a producer snapshot, with which recovery can skip the
    /// records so far (`writer/summary.rs`). It is made durable together with the records that it covers.
    pub(super) fn summarize(&self) -> Result<()> {
        let Some(summary) = self.writer.lock().summarize()? else {
            return Ok(());
        };
        summary.segment.sync_index_files()?;
        // Recovery skips no batches of a segment with a transaction index. It must find that file after power loss, so its directory entry
        // is synced.
        if summary.segment.has_txn_index()? {
            self.local.sync_dir()?;
        }
        if let Some(path) = &summary.snapshot {
            sync_if_exists(self.local.fs(), path)?;
        }
        self.flush(summary.end, Offset::MAX)
    }

    /// Makes the next flush store `file` before any record.
    pub(super) fn defer_properties(&self, file: PropertiesFile) {
        *self.unsynced_properties.lock() = Some(file);
    }

    /// Replaces the content that the first flush of a new log will store in `klog.properties`. Until that flush the file has a provisional
    /// name, which `PropertiesFile::is_new` indicates.
    ///
    /// Returns false if the flush has already stored the file. Also returns false if `content` is shorter than the old content: the
    /// provisional file is overwritten in place, so the end of the old content would remain.
    pub(super) fn amend_new_properties(&self, content: &[u8]) -> bool {
        // This mutex must not be held while `has_unsynced_entries` takes the append lock.
        let is_provisional = matches!(&*self.unsynced_properties.lock(), Some(file) if file.is_new);
        let awaits_first_flush = is_provisional && self.has_unsynced_entries();
        // A flush may have stored the file meanwhile, so it is checked again.
        let mut unsynced = self.unsynced_properties.lock();
        let Some(file) = unsynced.as_mut() else {
            return false;
        };
        if !awaits_first_flush || !file.is_new || content.len() < file.content.len() {
            return false;
        }
        content.clone_into(&mut file.content);
        true
    }

    /// Stores the deferred `klog.properties`, if there is one.
    pub(super) fn sync_properties(&self) -> Result<()> {
        let mut unsynced = self.unsynced_properties.lock();
        let Some(file) = unsynced.as_ref() else {
            return Ok(());
        };
        if self.local.is_deleted() {
            return Ok(());
        }
        let store = || file.store(self.local.fs(), &self.local.dir());
        if let Err(error) = self.local.shared().spaces().essential(store) {
            // A thread that is loading the log or freeing space must not depend on free space, so the file stays deferred.
            if error.is_no_space() && spill::is_allowed() {
                return Ok(());
            }
            return Err(self.local.record_error(error));
        }
        *unsynced = None;
        Ok(())
    }

    /// Shuts the log down cleanly. If that fails, the log is closed nevertheless, and the next startup recovers it.
    pub(super) fn close(&self) -> Result<()> {
        self.try_close().map_err(|e| self.local.record_error(e))
    }

    fn try_close(&self) -> Result<()> {
        let mut writer = self.writer.lock();
        // The log is already closed or deleted.
        if self.local.check_open().is_err() {
            return Ok(());
        }
        // This check must precede `mark_closed`, but its error is returned only afterwards, so that the log is closed in any case.
        let writable = writer.check_writable();
        // Appends fail from here on, so the final flush cannot miss one.
        self.local.mark_closed();
        self.published.wake_all();
        writable?;
        writer.finish_active()?;
        let changes = writer.changes_if_only_appended()?;
        drop(writer);
        self.lock().sync_for_close(changes)?;
        self.writer.lock().store_for_close(changes.is_some())
    }

    fn record_failure(&self, error: Error) -> Error {
        self.local.record_failure("flush of", error)
    }
}

fn sync_records(segment: &Segment) -> Result<()> {
    segment.file().sync()
}

impl FlushGuard<'_> {
    /// Runs the syncs of a clean shutdown. The caller has completed the indexes of the active segment. With `changes`, only the segment's
    /// changed files are synced; without, all of them are. Directory entries and rolled segments that are still unsynced are synced in
    /// both cases.
    fn sync_for_close(&self, changes: Option<FileChanges>) -> Result<()> {
        self.local.health().check()?;
        self.sync_dir_entries()?;
        self.sync_properties()?;
        self.sync_rolled_and_remove_marker()?;
        let Some(changes) = changes else {
            self.raise_recovery_point(self.sync_active(Segment::sync_all)?);
            return Ok(());
        };
        if changes.has_truncated || self.published.recovery_point() < self.published.end_offset() {
            self.raise_recovery_point(self.sync_active(sync_records)?);
        }
        let active = Arc::clone(self.writer.lock().active());
        for kind in changes.written_indexes() {
            active
                .sync_index_file(kind)
                .map_err(|e| self.record_failure(e))?;
        }
        Ok(())
    }

    /// Runs `sync` on the active segment. Returns the log end offset that the sync covers, which includes the appends that ran while
    /// this thread waited for the flush lock.
    fn sync_active(&self, sync: fn(&Segment) -> Result<()>) -> Result<Offset> {
        let (end, active) = {
            let mut writer = self.writer.lock();
            writer.count_sync();
            (writer.end(), Arc::clone(writer.active()))
        };
        let synced = self.local.shared().monitor().time_flush(|| sync(&active));
        synced.map_err(|e| self.record_failure(e))?;
        let health = self.local.health();
        // If the synced file is no longer at its path, or the directory has another owner, a restart would not find the records. But
        // klog itself has renamed the file if the log is deleted, or is not writable because a truncation has failed halfway.
        if let Err(error) = health.check_still_owns(&active.path(SegmentFileKind::Log))
            && !self.local.is_deleted()
            && self.writer.lock().check_writable().is_ok()
        {
            return Err(health.fail(error));
        }
        Ok(end)
    }

    /// Syncs the directory entries if this is the first flush of a new or inherited log.
    pub(super) fn sync_dir_if_new_or_inherited(&self) -> Result<()> {
        if self.has_unsynced_entries() {
            self.sync_dir_entries()?;
        }
        Ok(())
    }

    /// Syncs the directory entries that are not durable, and the producer snapshot of the last roll. Appends continue.
    fn sync_dir_entries(&self) -> Result<()> {
        self.local.check_has_dir()?;
        // The configuration of a new or inherited log is stored before its directory is synced.
        if self.has_unsynced_entries() {
            self.sync_properties()?;
        }
        let mut writer = self.writer.lock();
        let begun = writer.begin_entry_sync();
        let Some((sync, snapshot)) = begun.map_err(|e| self.record_failure(e))? else {
            return Ok(());
        };
        // An inherited log also syncs its active segment. The killed owner may have truncated it without a sync, and power loss must
        // not restore those bytes next to newly appended ones.
        let inherited_active = sync
            .is_inherited()
            .then(|| Arc::clone(writer.active().file()));
        drop(writer);
        let sync_all = || {
            for file in snapshot.iter().chain(&inherited_active) {
                file.sync()?;
            }
            self.local.sync_dir()?;
            // A new log also needs its own entry in the log directory.
            match sync.new_name() {
                Some(name) => self.local.health().sync_name(self.local.fs(), name),
                None => Ok(()),
            }
        };
        let synced = sync_all();
        self.writer
            .lock()
            .end_entry_sync(sync, &snapshot, synced.is_ok());
        synced.map_err(|e| self.record_failure(e))
    }
}
