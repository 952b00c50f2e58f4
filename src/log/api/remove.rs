//! The methods of a log that remove records: retention, truncation, the cleaner's swap and deletion on a full disk. Applications call the
//! manager's methods instead, which also write the checkpoints.

use std::sync::Arc;

use crate::config::LogConfig;
use crate::error::{Error, ErrorKind, Result};
use crate::io::{wall_offset_ms, wall_time};
use crate::log::counters::retention_percent;
use crate::log::dir::spill;
use crate::log::{Deleted, Log, Removal, RetentionVerdict, SegmentList, TruncationCount};
use crate::segment::{Segment, SegmentWriter};
use crate::types::{Offset, TimestampMs};

/// How many files a deletion may spill to borrow their space. There is a limit because another process may take whatever is freed.
const BORROWED_FILES_MAX: usize = 8;

impl Log {
    /// Returns what retention would delete now.
    #[doc(hidden)]
    pub fn expired(&self) -> Result<RetentionVerdict> {
        self.expired_under(&self.config())
    }

    /// As [`Self::expired`], with the limits of `config`.
    pub(crate) fn expired_under(&self, config: &LogConfig) -> Result<RetentionVerdict> {
        let first_unconsumed = || self.consumed_segments_end();
        let first_dead_job = || self.first_dead_job();
        self.remover
            .retention_verdict(config, first_unconsumed, first_dead_job)
    }

    /// Durably deletes the segments that end at or below `end`, oldest first. If that includes the active one, the log rolls. This works on
    /// a full disk too. Nothing is deleted if the log's truncation counter is no longer `truncations`.
    pub(crate) fn delete_below(
        &self,
        end: Offset,
        truncations: u64,
        removal: Removal,
    ) -> Result<Deleted> {
        self.spilling(|| {
            // The closed segments go first, because the roll may need their space.
            let mut deleted = self.delete_closed(end, truncations, removal)?;
            if end >= self.end_offset() && self.size_bytes() > 0 && self.roll_to_delete()? {
                let last = self.delete_closed(end, truncations, removal)?;
                deleted.segments += last.segments;
                deleted.bytes += last.bytes;
            }
            Ok(deleted)
        })
    }

    /// As [`Self::delete_below`], but keeps the active segment.
    fn delete_closed(&self, end: Offset, truncations: u64, removal: Removal) -> Result<Deleted> {
        let delete = |removal| self.remover.delete_below(end, truncations, removal);
        let deleted = match delete(removal) {
            Err(e) if e.is_no_space() && removal == Removal::Delayed => delete(Removal::Now),
            deleted => deleted,
        };
        self.count_deleted_unread(deleted)
    }

    /// Rolls, so that the active segment can be deleted. Returns false if the disk has no space for a new one.
    fn roll_to_delete(&self) -> Result<bool> {
        match self.borrowing_space(|| self.roll_for_upkeep()) {
            Err(e) if e.is_no_space() => Ok(false),
            rolled => rolled.map(|_| true),
        }
    }

    /// Runs `write` again for as long as it finds the disk full, and spilling one of the log's files frees an inode and a few blocks. The
    /// caller is inside [`Self::spilling`].
    pub(crate) fn borrowing_space<T>(&self, write: impl Fn() -> Result<T>) -> Result<T> {
        for _ in 0..BORROWED_FILES_MAX {
            match write() {
                Err(e) if e.is_no_space() && self.remover.borrow_space()? => {}
                written => return written,
            }
        }
        write()
    }

    /// Deletes the closed segments below the log start offset. [`Log::remove_retired`] later removes their files.
    #[doc(hidden)]
    pub fn delete_below_start(&self) -> Result<Deleted> {
        let truncations = self.truncation_count();
        self.delete_closed(self.start_offset(), truncations, Removal::Delayed)
    }

    /// Whether a closed segment has only deleted records.
    pub(crate) fn has_segment_below_start(&self) -> bool {
        let start = self.start_offset();
        let segments = self.segments();
        segments.from_floor(start).len() < segments.len()
    }

    /// Fails if the log is read-only, closed or deleted.
    pub(crate) fn check_changeable(&self) -> Result<()> {
        self.local.check_changeable()
    }

    /// On a full disk, removes the deleted files without their delay, and writes the spilled ones if they fit now.
    pub(crate) fn tidy_if_full(&self) -> Result<()> {
        if self.is_online() && (self.dir_health().is_full() || self.has_spilled_files()) {
            self.remove_due(TimestampMs(i64::MAX))?;
            self.try_write_spilled()?;
        }
        Ok(())
    }

    /// The last step of retention: updates the metric RetentionSizeInPercent (tests/spec/manager.md 14).
    #[doc(hidden)]
    pub fn end_retention(&self) {
        let percent = retention_percent(self.size_bytes(), self.config().retention_bytes);
        self.counters.set_retention_percent(percent);
    }

    /// Raises the log start offset to `before`, as DeleteRecords does, whatever the cleanup policy is. Returns the log start offset,
    /// which never falls. Fails with OFFSET_OUT_OF_RANGE if `before` is negative or above the high watermark.
    #[doc(hidden)]
    pub fn delete_records(&self, before: Offset) -> Result<Offset> {
        self.count_deleted_unread(self.remover.delete_records(self.deletion_target(before)))?;
        Ok(self.start_offset())
    }

    /// Resolves the offset of a DeleteRecords call. With `klog.defaults=kafka`, -1 stands for the high watermark. Otherwise -1 stays, and
    /// is refused later: it is also the position of a group without a commit, so a caller could pass it by mistake.
    pub(crate) fn deletion_target(&self, before: Offset) -> Offset {
        if before == Offset::NONE && self.config().rules.has_kafka_semantics {
            return self.high_watermark();
        }
        before
    }

    /// Makes `target` the log end offset, and caps the high watermark and the log start offset at it. The whole batch that holds
    /// `target` is deleted. Returns whether any record was deleted.
    #[doc(hidden)]
    pub fn truncate_to(&self, target: Offset) -> Result<bool> {
        self.remover.truncate_to(target)
    }

    /// Runs [`Self::truncate_to`] only if it removes no record, and therefore needs no checkpoint. Returns whether it ran.
    pub(crate) fn truncate_beyond_end(&self, target: Offset) -> Result<bool> {
        self.remover.truncate_beyond_end(target)
    }

    /// Fails if `target` is inside a batch, so that a truncation would also remove records before it. Records below the log start
    /// offset are ignored.
    pub(crate) fn check_batch_boundary(&self, target: Offset) -> Result<()> {
        let first = self.consistently(|| self.reader.start_of_batch(target))?;
        if first >= target {
            return Ok(());
        }
        let text = format!(
            "cannot truncate {} at offset {target}, because its batch also holds the records from {first} on; \
             truncate at {first}, or append each record that may be truncated as its own batch",
            self.partition()
        );
        let error = self.local.error(ErrorKind::OffsetOutOfRange, text);
        Err(error.at_offset(first))
    }

    /// Returns a lower bound for the offset after the last batch that a truncation to `target` keeps. It is exact if that batch directly
    /// precedes the first removed one. Otherwise it is the base offset of the segment that holds `target`.
    pub(crate) fn end_after_truncation(&self, target: Offset) -> Result<Offset> {
        let start_of_batch = |offset| match self.consistently(|| self.reader.start_of_batch(offset))
        {
            Err(e) if e.is_corrupt_data() => Ok(None),
            found => found.map(Some),
        };
        if let Some(first_removed) = start_of_batch(target)? {
            let first_removed = first_removed.min(target);
            // Compaction may have left no batch at the offset before the first removed one.
            if start_of_batch(first_removed + -1)?.is_some_and(|previous| previous < first_removed)
            {
                return Ok(first_removed);
            }
        }
        let segments = self.segments();
        Ok(segments
            .floor(target)
            .map_or(Offset::ZERO, |segment| segment.base_offset()))
    }

    /// Removes the batches from `target` on, where `target` is below the log start offset. The log is then empty, and keeps its log
    /// start offset.
    pub(crate) fn truncate_deleted(&self, target: Offset) -> Result<bool> {
        self.remover.truncate_deleted(target)
    }

    /// Deletes all records. The log continues at `target`, and its log start offset becomes `start` (default: `target`).
    #[doc(hidden)]
    pub fn truncate_fully(&self, target: Offset, start: Option<Offset>) -> Result<()> {
        self.remover.truncate_fully(target, start.unwrap_or(target))
    }

    /// Removes the `.deleted` files whose `file.delete.delay.ms` has passed at the wall-clock time `now`, like Kafka's task
    /// `delete-file`. Returns when the next ones are due.
    #[doc(hidden)]
    pub fn remove_retired(&self, now: TimestampMs) -> Result<Option<TimestampMs>> {
        let clock = self.local.clock();
        let next = self.remove_due(TimestampMs(now.0.saturating_sub(wall_offset_ms(clock))))?;
        Ok(next.map(|due| wall_time(clock, due)))
    }

    /// As [`Self::remove_retired`], in monotonic time.
    pub(crate) fn remove_due(&self, now: TimestampMs) -> Result<Option<TimestampMs>> {
        self.remover.remove_due(now)
    }

    /// Returns the segments, and the count with which [`Self::replace_segments`] detects a truncation since this call.
    #[must_use]
    #[doc(hidden)]
    pub fn segments_and_truncations(&self) -> (Arc<SegmentList>, TruncationCount) {
        self.remover.segments_and_truncations()
    }

    /// Creates a `.cleaned` segment to pass to [`Self::replace_segments`]. If the process ends before that call, loading removes it.
    #[doc(hidden)]
    pub fn create_cleaned(&self, base: Offset) -> Result<SegmentWriter> {
        self.remover.create_cleaned(base)
    }

    /// Removes the files of a `.cleaned` segment. A failure is ignored, because the next swap or the next startup removes them.
    #[doc(hidden)]
    pub fn discard_cleaned(&self, base: Offset) {
        let _ = self.remover.discard_cleaned(base);
    }

    /// Replaces `old` segments with `new` ones, which are complete and synced. Fails with CLEAN_ABORTED, changing nothing, if the log was
    /// truncated since `truncations` or an old segment was deleted. After a failure halfway, the swap is finished when the log is next changed or
    /// loaded.
    #[doc(hidden)]
    pub fn replace_segments(
        &self,
        new: &[Arc<Segment>],
        old: &[Arc<Segment>],
        truncations: TruncationCount,
    ) -> Result<()> {
        self.remover.replace_segments(new, old, truncations)?;
        if self.accounts_for_space() {
            // The space reserved for compaction fits only one group of segments, so the old files are removed at once: at the time
            // `i64::MAX` all are due. A failed removal stays queued.
            let _ = self.remove_due(TimestampMs(i64::MAX));
            // The free space that the directory keeps for this log depends on its largest segment, which the swap may have changed.
            self.writer.lock().update_demand();
        } else if self.config().rules.has_prompt_upkeep {
            // A log that keeps close to `retention.bytes` also has space for only one copy, so remove the files that are due now.
            let _ = self.remove_due(self.local.clock().monotonic());
        }
        Ok(())
    }

    /// As [`Self::replace_segments`], for segments that the cleaner leaves in place: makes sure that they are durable and still in the log,
    /// because they are about to count as clean.
    pub(crate) fn keep_segments(
        &self,
        kept: &[Arc<Segment>],
        truncations: TruncationCount,
    ) -> Result<()> {
        self.remover.keep_segments(kept, truncations)
    }

    /// Whether klog budgets the space of the directory: it has a size limit, or is on the disk of a store.
    pub(crate) fn accounts_for_space(&self) -> bool {
        self.local.health().space().any_budget().is_some()
    }

    /// Adds the new segments to the manifest. Does nothing unless the log has a manifest or belongs to a store.
    pub(crate) fn list_new_segments(&self) {
        self.remover.list_new_segments(false);
    }

    /// Returns the warning about segments that were missing when the owner loaded the log, if any were.
    pub(crate) fn loss_at_load(&self) -> Option<&str> {
        self.remover.loss_at_load()
    }

    /// Completes a swap or a truncation that has failed halfway. The caller holds no lock of the log.
    pub(crate) fn resume(&self) -> Result<()> {
        self.remover.resume()
    }

    /// Handles the `error` of a change. If an unfinished swap or truncation caused it, completes that and returns `Ok`, so that the
    /// caller tries again. Any other error is returned.
    #[cold]
    pub(super) fn retry_if_resumed(&self, error: Error) -> Result<()> {
        // A change fails with BUSY while a swap or a truncation is unfinished.
        if error.kind() == ErrorKind::Busy {
            self.resume()
        } else {
            Err(error)
        }
    }

    /// Runs the deletion `delete`, and spills the derived files that do not fit on the disk meanwhile.
    pub(crate) fn spilling<T>(&self, delete: impl FnOnce() -> T) -> T {
        // A crash loses spilled files, so the checkpointed recovery point must not rise while they exist.
        self.published.limit_checkpoint();
        spill::allow(delete)
    }

    pub(crate) fn has_spilled_files(&self) -> bool {
        self.local.has_spilled_files()
    }

    /// Writes the spilled files to the disk. If they still do not fit, they stay in memory and the call succeeds.
    pub(crate) fn try_write_spilled(&self) -> Result<()> {
        if !self.has_spilled_files() {
            return Ok(());
        }
        // `check_writable` writes the spilled files, because a log that has any accepts no appends.
        let written = self.writer.lock().check_writable();
        match written {
            Err(e) if e.is_no_space() => Ok(()),
            other => other,
        }
    }

    /// Drops the closed segments of a deleted log. Their memory-mapped indexes would otherwise stay allocated while a handle is open.
    pub(crate) fn release_segments(&self) {
        if let Some(active) = self.segments().last() {
            self.published.remove_segments_below(active.base_offset());
        }
    }
}
