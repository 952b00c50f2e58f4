//! Truncation and delete-records, with the offsets that are stored outside the log. Implements manager.md 7.5, 7.9, log.md 9.5.
//!
//! The checkpoints are lowered before a log is truncated. Beyond the new end, a recovery point would cover records that are
//! appended later, and a log start offset would make the next load drop all remaining records. Likewise the log start offset
//! is stored before records are deleted, because readers treat them as deleted from then on.
//!
//! A log's *future log* is the copy that a move is building in another directory. To *restart* a log is to empty it, so that it continues
//! at a given offset.

use std::sync::Arc;

use super::LowerParts;
use super::cleaning::Cleaning;
use super::context::Context;
use super::dirs::{Dirs, Limit, LogDir};
use super::groups::Groups;
use super::registry::{Registry, contains};
use crate::error::{Error, ErrorKind, Result};
use crate::format::checkpoint::can_name;
use crate::log::{Log, Removal};
use crate::types::Offset;

/// What a truncation does if its offset is inside a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PartialBatch {
    /// It removes the whole batch, as Kafka does.
    Remove,
    /// It fails, and removes no record.
    Refuse,
}

impl PartialBatch {
    /// A replica, which is a log whose high watermark the caller sets, can fetch the earlier records of the batch again. Any other log
    /// would lose them, so it refuses, unless the program has asked for Kafka's semantics.
    pub(super) fn default_for(log: &Log) -> Self {
        if log.is_watermark_manual() || log.config().rules.has_kafka_semantics {
            Self::Remove
        } else {
            Self::Refuse
        }
    }
}

pub(super) struct Truncations {
    context: Arc<Context>,
    registry: Arc<Registry>,
    dirs: Arc<Dirs>,
    cleaning: Arc<Cleaning>,
    groups: Arc<Groups>,
}

impl Truncations {
    pub(super) fn new(lower: &LowerParts, groups: &Arc<Groups>) -> Self {
        Self {
            context: Arc::clone(&lower.context),
            registry: Arc::clone(&lower.registry),
            dirs: Arc::clone(&lower.dirs),
            cleaning: Arc::clone(&lower.cleaning),
            groups: Arc::clone(groups),
        }
    }

    /// Durably removes the records from `target` on, also from the future log. Returns whether the log had any.
    pub(crate) fn truncate_to(
        &self,
        log: &Arc<Log>,
        target: Offset,
        partial: PartialBatch,
    ) -> Result<bool> {
        // This call handles a `target` at or beyond the log end, and returns true if it was one. No record is removed then, so no
        // checkpoint has to be lowered.
        if log.truncate_beyond_end(target)? {
            return Ok(false);
        }
        if partial == PartialBatch::Refuse {
            log.check_batch_boundary(target)?;
        }
        self.with_future(log, target, || self.remove_tail(log, target, partial))
    }

    /// Truncates the log itself to a `target` below its end. Lowers the cleaner checkpoint, the other checkpoints and the committed offsets
    /// first. Returns whether any record was removed.
    fn remove_tail(&self, log: &Arc<Log>, target: Offset, partial: PartialBatch) -> Result<bool> {
        let _paused = self.cleaning.hold(log.partition())?;
        let last_kept_base = log.segments().floor(target).map(|s| s.base_offset());
        // The last remaining segment receives new records, so the cleaner must treat all of it as dirty.
        self.lower_cleaner_offset(log, last_kept_base.unwrap_or(target))?;
        // Once the recovery point is lowered, a recovery ignores the snapshots above it.
        log.restore_first_snapshot()?;
        // The bound for the checkpointed offsets in the ordinary case. The remaining batches end below `target` if it is inside one.
        let mut limit = Limit::TruncateTo {
            end: target,
            batches_end: log.end_after_truncation(target)?,
        };
        if last_kept_base.is_none() {
            // `target` is below all segments, so the log restarts there, empty.
            limit = Limit::RestartAt(target);
            self.empty_if_start_above(log, target)?;
        } else if target < log.start_offset() {
            // `target` is among the deleted records that a segment still holds. The log is first emptied under its present start offset.
            // Otherwise a crash after the stored start offset is lowered would bring the deleted records back.
            self.restart(log, log.start_offset(), || log.truncate_deleted(target))?;
        }
        self.change(&[(log, limit)], || {
            // Again under the checkpoint lock, which excludes other truncations. One may have replaced the batch.
            if partial == PartialBatch::Refuse {
                log.check_batch_boundary(target)?;
            }
            // Lowers the committed offsets to `target` first.
            self.groups
                .rewinding(log, target, || log.truncate_to(target))
        })
    }

    /// Durably removes all records. The log continues at `target`, and starts at `start` (default: `target`).
    pub(crate) fn truncate_fully(
        &self,
        log: &Arc<Log>,
        target: Offset,
        start: Option<Offset>,
    ) -> Result<()> {
        // The log rejects a negative offset. Get its error before any checkpoint is changed.
        if target.0 < 0 || start.is_some_and(|start| start.0 < 0) {
            return log.truncate_fully(target, start);
        }
        self.with_future(log, Offset::ZERO, || {
            let _paused = self.cleaning.hold(log.partition())?;
            self.lower_cleaner_offset(log, target)?;
            self.empty_if_start_above(log, start.map_or(target, |start| start.min(target)))?;
            self.restart(log, target, || log.truncate_fully(target, start))?;
            // A log start offset above the new segment's base must be checkpointed. Doing so before the truncation would have hidden some
            // of the old records.
            match self.dirs.of(log) {
                Some(dir) if start > Some(target) => self.dirs.checkpoint_starts(dir),
                _ => Ok(()),
            }
        })
    }

    /// Runs a truncation that removes the records from `offset` on, and removes them from the future log too.
    fn with_future<T>(
        &self,
        log: &Arc<Log>,
        offset: Offset,
        truncate: impl FnOnce() -> Result<T>,
    ) -> Result<T> {
        // Without a healthy log the call fails, and the future log may be the last copy of the records.
        if !contains(&self.registry.read(), log)
            || !self.dirs.of(log).is_some_and(LogDir::is_online)
        {
            return truncate();
        }
        // First, so that a crash cannot leave the records in the future log alone.
        self.dirs.trim_future(log.partition(), offset)?;
        let truncated = truncate();
        // A move may have copied them meanwhile.
        let trimmed = self.dirs.trim_future(log.partition(), offset);
        truncated.and_then(|value| trimmed.map(|()| value))
    }

    /// Durably raises the log start offset to `before`. Returns the new log start offset.
    pub(crate) fn delete_records(&self, log: &Arc<Log>, before: Offset) -> Result<Offset> {
        let (high_watermark, start) = (log.high_watermark(), log.start_offset());
        let target = log.deletion_target(before);
        // Retention raises the log start offset before its deletion is durable, and that may be running or may have failed.
        let is_deleted =
            target <= start && (target <= Offset::ZERO || !log.has_segment_below_start());
        // Neither case needs a checkpoint: the log has nothing to delete, or returns the error for an offset out of range.
        if is_deleted || target > high_watermark {
            return log.delete_records(before);
        }
        let raised = log.spilling(|| match self.raise_starts(&[(log, target)]) {
            Err(e) if e.is_no_space() => self.delete_on_full_disk(log, target),
            raised => raised,
        });
        raised.and(log.tidy_if_full())?;
        Ok(log.start_offset())
    }

    /// Raises the log start offset to `target` although its checkpoint has found no space. Whole segments need none, so they go first.
    fn delete_on_full_disk(&self, log: &Arc<Log>, target: Offset) -> Result<()> {
        if let Some(dir) = self.dirs.of(log) {
            self.dirs.remove_waiting_files(dir);
        }
        let _paused = self.cleaning.hold(log.partition())?;
        log.delete_below(target, log.truncation_count(), Removal::Now)?;
        if log.start_offset() < target {
            log.borrowing_space(|| self.raise_starts(&[(log, target)]))?;
        }
        Ok(())
    }

    /// As [`Self::delete_records`] for each log, but with one checkpoint for each directory.
    pub(crate) fn delete_records_of(&self, targets: &[(Arc<Log>, Offset)]) -> Vec<Result<Offset>> {
        for dir in self.dirs.online() {
            let here = targets.iter().filter(|(log, target)| {
                dir.holds(log) && *target > log.start_offset() && *target <= log.high_watermark()
            });
            let here: Vec<_> = here.map(|(log, target)| (log, *target)).collect();
            // After a failure, each log is tried alone below, which frees space or returns its own error.
            let _ = self.raise_starts(&here);
        }
        let delete = |(log, before): &(Arc<Log>, Offset)| self.delete_records(log, *before);
        targets.iter().map(delete).collect()
    }

    /// Raises the start offsets of logs in one directory.
    fn raise_starts(&self, targets: &[(&Arc<Log>, Offset)]) -> Result<()> {
        let mut limits = Vec::new();
        for &(log, target) in targets {
            // A checkpoint file cannot hold a topic name with white space.
            if !can_name(&log.partition().topic) {
                return Err(Error::new(
                    ErrorKind::InvalidTopic,
                    format!(
                        "cannot store a log start offset for {}, because its name has white space; rename the directory",
                        log.partition()
                    ),
                ));
            }
            // Make a new log's directory durable first. Otherwise power loss could leave a checkpoint entry without its log.
            log.sync_if_new()?;
            limits.push((log, Limit::StartAtLeast(target)));
        }
        // The checkpoint comes first, so that records that a reader saw deleted cannot return.
        self.change(&limits, || {
            let mut all = targets.iter();
            all.try_for_each(|(log, target)| log.delete_records(*target).map(drop))
        })
    }

    /// Prepares a restart at a `target` below the log start offset. That restart lowers the stored start offset first, so a crash could
    /// bring back deleted records that the first segment still holds. If it holds any, this empties the log at its present start offset.
    fn empty_if_start_above(&self, log: &Arc<Log>, target: Offset) -> Result<()> {
        let start = log.start_offset();
        let first = log.segments().first().map(|first| first.base_offset());
        let has_deleted = first.is_some_and(|first| first < start);
        if target >= start || !has_deleted {
            return Ok(());
        }
        self.restart(log, start, || log.truncate_fully(start, None))
    }

    fn lower_cleaner_offset(&self, log: &Log, offset: Offset) -> Result<()> {
        self.context.check_open()?;
        log.check_open()?;
        self.dirs.lower_cleaner_offset(log, offset)
    }

    /// Lowers the checkpoints and the committed offsets to `target`, and then calls `run`, which empties the log.
    fn restart<T>(
        &self,
        log: &Arc<Log>,
        target: Offset,
        run: impl FnOnce() -> Result<T>,
    ) -> Result<T> {
        self.change(&[(log, Limit::RestartAt(target))], || {
            self.groups.rewinding(log, target, run)
        })
    }

    /// Runs `change`, which moves the start or the end of logs in one directory. First checkpoints offsets that are safe both before and
    /// after it. Each log's `Limit` says where its start or end is going.
    fn change<T>(
        &self,
        limits: &[(&Arc<Log>, Limit)],
        change: impl FnOnce() -> Result<T>,
    ) -> Result<T> {
        // A log that moves meanwhile would leave its offsets in another directory.
        let _no_swap = self.registry.block_swaps();
        self.context.check_writable()?;
        let home = limits.first().and_then(|(log, _)| self.dirs.of(log));
        for (log, _) in limits {
            log.check_open()?;
            if !home.is_some_and(|dir| dir.holds(log)) {
                let text = format!("the log {} belongs to another manager", log.partition());
                return Err(Error::new(ErrorKind::UnknownTopicOrPartition, text));
            }
        }
        let Some(dir) = home else { return change() };
        dir.health().check()?;
        self.dirs.checkpoint_and_change_logs(dir, limits, change)
    }
}
