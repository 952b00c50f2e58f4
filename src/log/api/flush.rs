//! The methods that flush, roll and close a log, and that store its `klog.properties`.
//!
//! `klog_append_many`, `klog_flush_all` and the manager's close start the write-back of all their logs before they sync the first one.
//! If the last sync was slow, the syncs run in parallel threads.
//!
//! klog does not use direct I/O. It would rewrite the flushed records in the last block from a private copy, and evict the pages that
//! readers need.

use std::sync::Arc;

use crate::error::Result;
use crate::io::thread::map_in_parallel;
use crate::log::{Log, PropertiesFile};
use crate::types::Offset;

/// The most threads that sync logs in parallel.
const SYNC_THREADS_MAX: usize = 64;

impl Log {
    /// Makes all records that are in the log now durable.
    pub fn flush(&self) -> Result<()> {
        self.flusher.flush_all()
    }

    /// Starts the write-back of all these logs, so that the disk works on them together before they are flushed one by one.
    pub(crate) fn start_flushes<'a>(logs: impl ExactSizeIterator<Item = &'a Arc<Self>>) {
        if logs.len() > 1 {
            logs.for_each(|log| log.flusher.start_flush());
        }
    }

    /// Runs `flush` for each log with its index, and returns the results in the same order. The logs belong to one manager. Once the
    /// disk proves slow, the remaining calls run in parallel threads, so that their syncs overlap.
    pub(crate) fn flush_together<R: Send>(
        logs: &[Arc<Self>],
        flush: impl Fn(usize, &Self) -> R + Sync,
    ) -> Vec<R> {
        Self::start_flushes(logs.iter());
        let mut outcomes = Vec::with_capacity(logs.len());
        while let Some(log) = logs.get(outcomes.len()) {
            let has_several_left = outcomes.len() + 1 < logs.len();
            if has_several_left && log.local.shared().overlaps_syncs() {
                let rest: Vec<_> = (outcomes.len()..logs.len()).collect();
                let run = |&at: &usize| flush(at, &logs[at]);
                outcomes.extend(map_in_parallel("klog-sync", SYNC_THREADS_MAX, &rest, run));
            } else {
                outcomes.push(flush(outcomes.len(), log));
            }
        }
        outcomes
    }

    /// As [`Self::flush_together`], but returns only the first error. Errors of deleted logs are ignored.
    pub(crate) fn flush_each(
        logs: &[Arc<Self>],
        flush: impl Fn(&Self) -> Result<()> + Sync,
    ) -> Result<()> {
        let outcomes = Self::flush_together(logs, |_, log| match flush(log) {
            Err(_) if log.is_deleted() => Ok(()),
            flushed => flushed,
        });
        outcomes.into_iter().collect()
    }

    /// Whether a flush would sync anything: records or directory entries.
    pub(crate) fn needs_flush(&self) -> bool {
        self.recovery_point() < self.end_offset() || self.flusher.has_unsynced_entries()
    }

    /// Makes the records below `upto` durable, and raises the recovery point to `upto` or the log end offset. A failed sync
    /// takes the log directory offline, because the content of the disk is then unknown.
    pub fn flush_to(&self, upto: Offset) -> Result<()> {
        self.local.check_changeable()?;
        self.flusher.flush(upto, upto)
    }

    /// Flushes if the last flush was at least `flush.ms` ago, like Kafka's task `kafka-log-flusher`.
    #[doc(hidden)]
    pub fn flush_if_due(&self) -> Result<()> {
        self.local.check_changeable()?;
        if self.flusher.is_due() {
            self.flush()
        } else {
            Ok(())
        }
    }

    /// Makes the records below `upto` durable, even if the log was closed after their append. The recovery point also covers any later
    /// records that the sync reaches.
    #[doc(hidden)]
    pub fn flush_appended(&self, upto: Offset) -> Result<()> {
        self.flusher.flush(upto, Offset::MAX)
    }

    /// Runs the flush that an append has scheduled.
    pub(crate) fn flush_scheduled(&self) -> Result<()> {
        self.flusher.flush_scheduled()
    }

    /// Does the background work for deferred rolls: syncs the old segments or, if an append has requested the roll marker, only creates
    /// that file.
    pub(crate) fn sync_deferred_rolls(&self) -> Result<()> {
        self.flusher.sync_deferred_rolls()
    }

    /// Whether a deferred roll keeps a checkpoint from storing the present recovery point.
    pub(crate) fn has_incomplete_rolls(&self) -> bool {
        self.published.has_incomplete_rolls()
    }

    /// Syncs what such rolls have left to the next checkpoint.
    pub(crate) fn complete_rolls(&self) -> Result<()> {
        self.flusher.complete_rolls()
    }

    /// Stores the indexes and a producer snapshot of a large active segment. From the next checkpoint on, recovery and readers in other
    /// processes can skip its synced part. A failure is not returned, because they then only have to scan more of the segment. A failure
    /// that may have lost data still takes the directory offline.
    pub(crate) fn summarize(&self) {
        let active_bytes = self.published.ends().0.position;
        if active_bytes >= crate::log::writer::SUMMARY_BYTES_MIN
            && let Err(error) = self.flusher.summarize()
        {
            drop(self.local.record_error(error));
        }
    }

    /// Makes the transaction markers in the log durable, before compaction acts on them.
    pub(crate) fn sync_markers(&self) -> Result<()> {
        self.flusher.sync_txn_markers()
    }

    /// Makes the directory of a new log durable, before a checkpoint refers to it.
    pub(crate) fn sync_if_new(&self) -> Result<()> {
        self.flusher.sync_if_new()
    }

    /// Syncs the partition directory if the previous owner may have left it unsynced: it may have replaced a file, and been killed before
    /// the sync. Call this before reporting that the stored configuration is durable.
    pub(crate) fn sync_inherited_dir(&self) -> Result<()> {
        self.flusher.sync_inherited_dir()
    }

    /// Makes the next flush store `file` before any record.
    pub(crate) fn defer_properties(&self, file: PropertiesFile) {
        self.flusher.defer_properties(file);
    }

    /// Replaces `klog.properties` durably. If that fails, the next flush tries again.
    pub(crate) fn store_properties(&self, content: Vec<u8>) -> Result<()> {
        self.defer_properties(PropertiesFile {
            content,
            is_new: false,
        });
        self.sync_properties()
    }

    /// As [`Self::store_properties`]. If the log is new, this runs its first flush and stores the content as part of it, which saves
    /// two syncs. No other thread may move or delete a new log meanwhile.
    pub(crate) fn store_properties_with_first_flush(&self, content: Vec<u8>) -> Result<()> {
        if !self.flusher.amend_new_properties(&content) {
            return self.store_properties(content);
        }
        self.flush()?;
        self.sync_properties()
    }

    /// Stores a deferred `klog.properties` now, without waiting for the next flush.
    pub(crate) fn sync_properties(&self) -> Result<()> {
        self.local.health().check()?;
        self.flusher.sync_properties()
    }

    /// Starts a new segment at the log end offset, and returns its base offset.
    pub fn roll(&self) -> Result<Offset> {
        self.free_space_to_roll()?;
        let base = self.roll_for_upkeep()?;
        self.notify_listener(|listener| listener.rolled_by_program(self));
        Ok(base)
    }

    /// As [`Self::roll`], for retention or compaction. This roll frees no space first, and triggers no retention.
    pub(crate) fn roll_for_upkeep(&self) -> Result<Offset> {
        self.resume()?;
        self.flusher.roll()
    }

    /// Rolls a compacted log without waiting for an append, if its first record is due for compaction or its roll size has shrunk. Returns
    /// whether it rolled.
    pub(crate) fn roll_if_overdue(&self) -> Result<bool> {
        let is_overdue = self.writer.lock().is_roll_overdue(&self.config())?;
        if is_overdue {
            self.roll_for_upkeep()?;
        }
        Ok(is_overdue)
    }

    /// The timestamp of the active segment's first batch, if it has one and it is known without I/O or waiting.
    pub(crate) fn cached_rolling_timestamp(&self) -> Option<crate::types::TimestampMs> {
        self.writer.try_lock()?.cached_rolling_timestamp()
    }

    /// Shuts the log down cleanly: its records, indexes and a producer snapshot become durable. Later calls on the log fail with
    /// CLOSED. That is so even if this call fails; the next startup then runs recovery. A read-only log writes nothing.
    #[doc(hidden)]
    pub fn close(&self) -> Result<()> {
        if self.local.is_read_only() {
            self.abandon();
            return Ok(());
        }
        // If this fails, `flusher.close` fails too, and this error is returned as the cause.
        let resumed = self.resume();
        // Outdated files of the key index may still have the keys of removed records.
        if self.key_files.is_outdated(self.version()) {
            self.key_files.discard();
        }
        let was_open = self.local.check_open().is_ok();
        self.flusher
            .close()
            .map_err(|e| resumed.err().unwrap_or(e))?;
        // Only the call that has just closed the log may still write the manifest.
        self.remover.list_new_segments(was_open);
        Ok(())
    }

    /// Closes the log without writing anything, as a crash of the process would.
    #[doc(hidden)]
    pub fn abandon(&self) {
        self.local.mark_closed();
        if let Some(refresher) = &self.refresher {
            refresher.stop_watching();
        }
        self.published.wake_all();
    }
}
