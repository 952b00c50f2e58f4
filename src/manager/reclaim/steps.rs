//! Carries out the planner's steps. Each step takes the log, which keeps the cleaner and retention away from it. It then checks again that
//! the deletion is allowed.

use std::sync::Arc;

use super::Reclaim;
use super::memory::{LogMemory, Memory};
use super::plan::Step;
use super::state::LogState;
use super::survey::Survey;
use super::tombstones;
use crate::cleaner::filter::Fate;
use crate::cleaner::stats::Stats;
use crate::error::Result;
use crate::format::batch::HEADER_BYTES;
use crate::format::offset_commit::OFFSETS_TOPIC;
use crate::log::{Log, Removal, Urgency};
use crate::manager::cleaning::Availability;
use crate::manager::compaction::Roll;
use crate::manager::dirs::LogDir;
use crate::types::Offset;

/// If a pass frees more space than this many rolls take, the next pass rolls the log without first estimating whether that pays.
const SHRUNK_ROLLS: u64 = 4;

impl Reclaim {
    /// Takes one step on a log, which the survey has `seen` in this state. Returns whether the step changed anything. Fails with BUSY or
    /// CLEAN_PAUSED if another thread has taken the log. `roll_bytes` is what the files of a new segment count for.
    pub(super) fn take_step(
        &self,
        log: &Arc<Log>,
        seen: &LogState,
        step: Step,
        roll_bytes: u64,
        memory: &mut Memory,
    ) -> Result<bool> {
        // A split can have two purposes. At `spent_bytes`, it separates spent records, which can then be deleted. At `table.held`, it
        // separates the cleanable start of a segment, which only prepares a compaction. Skip the second kind if that compaction would free
        // too little. Remembering this changes the next plan, so it counts as a change.
        if let Step::Split(base, position) = step
            && seen.table.and_then(|table| table.held) == Some((base, position))
            && position != seen.spent_bytes
            && !self.is_worth_splitting(log, base, position, roll_bytes, memory.of(log))?
        {
            memory.of(log).note_useless_split(base, position, log.now());
            return Ok(true);
        }
        let work = self.cleaning.begin_or_fail(log.partition())?;
        log.check_open()?;
        // Complete a swap or a truncation that has failed halfway.
        log.resume()?;
        if log.truncation_count() != seen.truncations {
            return Ok(false);
        }
        match step {
            Step::Expire => Ok(self.retention.retain_now(log, &work)?.deleted.segments > 0),
            Step::DeleteSpent(end) => {
                let is_spent = log.start_offset() >= end
                    || log.config().cleanup_policy.delete && log.is_consumed_below(end);
                Ok(is_spent && remove_below(log, end)?)
            }
            Step::DeleteOldest(end) if log.config().deletes_when_full() => {
                log.warn_of_unconsumed(end, "klog.dir.max.bytes");
                remove_below(log, end)
            }
            Step::DeleteOldest(_) => Ok(false),
            Step::Split(base, position) => {
                let bytes = || {
                    log.segments()
                        .floor(base)
                        .map_or(0, |segment| segment.size_bytes())
                };
                let before = bytes();
                let health = log.dir_health();
                if let Some(budget) = log.budget()
                    && before > budget.segment_bytes()
                {
                    // Check first that the disk has space for the copy of this oversized segment. Otherwise each refused write would copy
                    // it until the disk is full.
                    health.space().probe_disk(before)?;
                }
                match self.compaction.split(log, &work, base, position) {
                    Err(e) if e.is_corrupt_data() => {
                        memory.of(log).note_corrupt(base);
                        Ok(true)
                    }
                    Err(e) => Err(e),
                    Ok(()) => {
                        let is_split = bytes() < before;
                        // The new segment has no snapshot, from which recovery could learn of the producers in the part before it.
                        drop(work);
                        log.spilling(|| self.checkpoint_producers(log))?;
                        Ok(is_split)
                    }
                }
            }
            Step::Compact => {
                // The pass takes the log itself.
                drop(work);
                let mut compact = || self.compact(log, roll_bytes, memory.of(log)).map(|()| true);
                if &*log.partition().topic == OFFSETS_TOPIC {
                    log.essential(compact)
                } else {
                    compact()
                }
            }
            Step::CompactQueue(sparse) => match self.queues.compact(log, &work, sparse) {
                Err(e) if e.is_corrupt_data() => Ok(false),
                compacted => compacted,
            },
            Step::TrimZeros => log.spilling(|| log.trim_zeros()).map(|()| true),
            Step::DropSnapshots => {
                // `drop_snapshots` takes the swap lock. The deletion of a log holds that lock while it waits for this work.
                drop(work);
                self.drop_snapshots(log)
                    .map(|()| log.slack().snapshots < seen.slack.snapshots)
            }
        }
    }

    /// Removes the old producer snapshots, which only make a truncation faster.
    pub(super) fn drop_snapshots(&self, log: &Log) -> Result<()> {
        log.spilling(|| {
            let base = log.sync_closed_segments()?;
            self.checkpoint_producers(log)?;
            log.remove_snapshots_before(base)
        })
    }

    /// If the log has any producer, checkpoints a recovery point at its active segment. A recovery from an older one would need the
    /// snapshot of the first segment, for the producers whose batches are deleted.
    fn checkpoint_producers(&self, log: &Log) -> Result<()> {
        if let Some(dir) = self.dirs.of(log)
            && !log.producers_after(None, 1).is_empty()
        {
            log.sync_closed_segments()?;
            let _no_swap = self.registry.block_swaps();
            self.context.check_open()?;
            self.context
                .essential(|| self.dirs.checkpoint(dir, Urgency::Now))?;
            // A program that never calls `tick` expires producers nowhere else.
            log.expire_producers()?;
        }
        Ok(())
    }

    /// Compacts a table, and records in `memory` what that has freed and whether another pass can free more.
    fn compact(&self, log: &Arc<Log>, roll_bytes: u64, memory: &mut LogMemory) -> Result<()> {
        let started_at = log.now();
        let (_, cleanable_end) = Survey::new(log, Availability::Free).cleanable_end()?;
        let is_active_cleanable = cleanable_end > log.ends().0.segment_base;
        let mut roll = Roll::Leave;
        if is_active_cleanable && (memory.has_shrunk() || self.is_worth_rolling(log, roll_bytes)?) {
            roll = Roll::First;
        }
        let segments_before = log.segments().len();
        let first_dirty_before = self.dirs.cleaner_offset(log)?;
        let mut cleaned = self.compaction.compact(log, roll, None)?;
        // Where a complete pass ends. It never includes the active segment.
        let closed_end = cleanable_end.min(log.ends().0.segment_base);
        // The base offset of the last cleanable segment that is not empty. The list of segments must not outlive this statement, or the
        // pass could not free their space.
        let last_base = (log.segments().iter())
            .rfind(|segment| segment.base_offset() < closed_end && segment.size_bytes() > 0)
            .map(|last| last.base_offset());
        if cleaned.is_none()
            && let Some(base) = last_base
        {
            // The cleaner has skipped the log, because it has no new records. Its tombstones may have expired, though, so force a pass by
            // treating that last segment as dirty.
            let dirty_from = base.max(log.start_offset());
            cleaned = self
                .compaction
                .compact(log, Roll::Leave, Some(dirty_from))?;
        }
        let stats = cleaned.as_ref().map(|pass| pass.stats).unwrap_or_default();
        let segments = log.segments();
        let clean = segments
            .iter()
            .filter(|one| one.base_offset() < cleanable_end);
        let clean_bytes = clean.map(|segment| segment.size_bytes()).sum();
        let has_shrunk = stats.read_bytes > stats.written_bytes + SHRUNK_ROLLS * roll_bytes;
        memory.note_pass(clean_bytes, has_shrunk);
        // Another pass may free more in two cases. This one has ended early, because its offset map was full. Or it has just given
        // tombstones a delete horizon, which may have passed already.
        let needs_another_pass = cleaned.is_some_and(|pass| {
            let has_advanced = Some(pass.end) > first_dirty_before;
            has_advanced && (pass.end < closed_end || stats.records(Fate::KeepTombstone) > 0)
        });
        let has_changed =
            stats.read_bytes != stats.written_bytes || segments.len() < segments_before;
        if !has_changed && !needs_another_pass {
            memory.note_settled(log, cleanable_end, started_at)?;
        }
        drop(segments);
        self.remove_emptied(log)
    }

    /// Deletes the first segment if compaction has left only an empty batch in it, and the log's rules allow that.
    fn remove_emptied(&self, log: &Log) -> Result<()> {
        let config = log.config();
        let end = match log.segments().as_slice() {
            [first, next, ..] if first.size_bytes() <= HEADER_BYTES as u64 => next.base_offset(),
            _ => return Ok(()),
        };
        // With a maximum age, readers would count the offsets of that segment as missed.
        if config.rules.deletes_emptied_segment
            && !config.cleanup_policy.delete
            && let Some(_work) = self.cleaning.begin_if_free(log.partition())
        {
            remove_below(log, end)?;
        }
        Ok(())
    }

    /// Whether to roll the log before a pass, so that the active segment is compacted too. That must be likely to free the `roll_bytes`
    /// that the new segment takes. Otherwise the rolls of many logs that have only live records would use up the headroom.
    fn is_worth_rolling(&self, log: &Arc<Log>, roll_bytes: u64) -> Result<bool> {
        if let [.., previous, active] = log.segments().as_slice()
            && previous.size_bytes() + active.size_bytes() <= log.config().roll_bytes().into()
        {
            // The pass merges these two segments, so the log ends up with no more files than it has now.
            return Ok(true);
        }
        let Some(pass) = self.compaction.preview(log)? else {
            return Ok(false);
        };
        let stats = pass.stats;
        // If only tombstones remain, the files of the roll are deleted again with the last of them.
        let is_emptied = log.config().delete_retention_ms == 0
            && stats.kept_records() == stats.records(Fate::KeepTombstone);
        if is_estimated_to_free(&stats, roll_bytes) {
            // `is_estimated_to_free` takes a tombstone to be as large as an average record, so a few tombstones among large values would
            // justify a roll. Check again with the real size of those in the active segment.
            let tombstones = tombstones::bytes_from(log, log.ends().0.segment_base).unwrap_or(0);
            if stats.read_bytes + tombstones >= stats.written_bytes + roll_bytes {
                return Ok(true);
            }
        }
        // A pass that ends before the active segment says nothing about it.
        Ok(is_emptied || pass.end < log.ends().0.segment_base)
    }

    /// Whether compacting the start of a segment would free what its split takes. Splits of many logs that have only live records
    /// would use up the relief reserve.
    fn is_worth_splitting(
        &self,
        log: &Arc<Log>,
        base: Offset,
        position: u64,
        roll_bytes: u64,
        memory: &LogMemory,
    ) -> Result<bool> {
        // A split adds one segment, and the active segment must be rolled first.
        let rolls = 1 + u64::from(base == log.ends().0.segment_base);
        // The estimate below includes the tombstones of the earlier segments. They expire without the split too, so they are added to its
        // cost.
        let cost = rolls * roll_bytes + memory.tombstone_bytes();
        match self.compaction.preview_split(log, base, position) {
            // A pass that has filled its offset map has not seen all records.
            Ok(Some((pass, end))) => Ok(is_estimated_to_free(&pass.stats, cost) || pass.end < end),
            Ok(None) => Ok(false),
            // The split records the corruption for the next plan.
            Err(e) if e.is_corrupt_data() => Ok(true),
            Err(e) => Err(e),
        }
    }

    /// Deletes a future log whose move is not running, and whose original is healthy. Another move starts from the beginning. Returns
    /// whether it was deleted.
    pub(super) fn remove_future(&self, future: &Log) -> bool {
        let partition = future.partition();
        let Ok(_no_move) = self.registry.begin_move(partition) else {
            return false;
        };
        let _no_change = self.topics.block_changes();
        let _no_swap = self.registry.block_swaps();
        let is_online = |log: Arc<Log>| self.dirs.of(&log).is_some_and(LogDir::is_online);
        self.registry.log(partition).is_ok_and(is_online)
            && (self.registry.future(partition))
                .is_some_and(|now| self.dirs.delete_future(&now).is_ok())
    }
}

/// Whether a pass frees `bytes`, once the tombstones that it keeps have expired. Their size is estimated as that of an average kept record.
fn is_estimated_to_free(stats: &Stats, bytes: u64) -> bool {
    let tombstones =
        stats.written_bytes / stats.kept_records().max(1) * stats.records(Fate::KeepTombstone);
    stats.read_bytes + tombstones >= stats.written_bytes + bytes
}

/// Removes the segments below `end` at once. Returns whether there were any. The caller has taken the log, which excludes a truncation.
pub(in crate::manager) fn remove_below(log: &Log, end: Offset) -> Result<bool> {
    let deleted = log.delete_below(end, log.truncation_count(), Removal::Now)?;
    Ok(deleted.segments > 0)
}
