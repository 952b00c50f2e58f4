//! Compaction of a manager's logs: chooses the next log, runs one pass over it and checkpoints the result. Implements tests/spec/cleaner.md
//! 2.1, 2.6, 2.8, 3.2-3.6, klog.h.
//!
//! Two measures keep the cost of cleaning all logs linear in their number:
//!
//! - A *ranking* orders the dirty logs by dirty ratio, the *filthiest* first. One ranking is used for several passes, up to a sixteenth of
//!   the number of logs.
//! - The cleaner checkpoint is rewritten only once a sixteenth of its entries have risen. A crash merely repeats the passes that were not
//!   stored.
//!
//! To *take* a log is to get its `Work`, a guard that keeps other passes and retention away from it. To *examine* a log is to find its
//! cleanable range and dirty ratio. A log is *managed* if the passes over all logs include it.

mod choice;
mod for_space;
mod gauges;
mod quiet;

use std::collections::BTreeSet;
use std::sync::Arc;

use super::cleaning::{Availability, Cleaning, Work};
use super::context::Context;
use super::dirs::Dirs;
use super::groups::Groups;
use super::limit_warnings::LimitWarnings;
use super::on_roll::OnRoll;
use super::registry::{Registry, contains};
use super::retention::{Retention, Trigger};
use super::topics::Topics;
use super::{LowerParts, Pass, Task};
use crate::cleaner::erase::{Erased, Eraser};
use crate::cleaner::examine::{Active, Examined, examine};
use crate::cleaner::pass::{self, PassOptions, Purpose, READ_BYTES_MIN, Surroundings};
use crate::cleaner::stats::{Cleaned, Stats};
use crate::cleaner::throttle::Throttle;
use crate::cleaner::watch::CancelCheck;
use crate::error::{Error, ErrorKind, Result};
use crate::format::log_properties::RemovedTombstones;
use crate::io::sync::Mutex;
use crate::io::{Borrower, Stopwatch};
use crate::log::{EventKind, Log};
use crate::types::{MAX_RELATIVE_OFFSET, Offset, TimestampMs, TopicPartition};

use choice::Ranking;
use gauges::LastRuns;
pub use gauges::{CleanerGauges, Uncleanable};
use quiet::Measurements;

/// Whether the log is rolled before the pass. The active segment is never cleaned.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Roll {
    /// The log is not rolled.
    #[default]
    Leave,
    /// The log is rolled, so that all its records can be cleaned.
    First,
}

/// How logs are cleaned. The default follows the configuration and is not a dry run.
#[derive(Clone, Copy, Default)]
pub struct CleanOptions<'a> {
    /// Memory of the offset map; `None` is a thread's share of `log.cleaner.dedupe.buffer.size`.
    pub map_bytes: Option<u64>,
    /// Only logs with a larger dirty ratio are chosen; `None` is each log's `min.cleanable.dirty.ratio`. A log that is named
    /// is cleaned whatever its ratio is.
    pub min_dirty_ratio: Option<f64>,
    /// The first dirty offset of the named log; `None` takes it from the checkpoint.
    pub first_dirty: Option<Offset>,
    /// Whether the named log is rolled first.
    pub roll: Roll,
    /// Bytes a second that are read and written; `None` is `log.cleaner.io.max.bytes.per.second`.
    pub io_bytes_per_second: Option<f64>,
    /// A batch that is larger fails the pass with TOO_LARGE, as does one that must be held in memory and is larger once
    /// decompressed. `None` sets no limit, as in Kafka.
    pub held_bytes_max: Option<usize>,
    /// Whether the pass is a dry run.
    pub pass: Option<Pass>,
    /// Called periodically; its error ends the pass.
    pub cancel: Option<CancelCheck<'a>>,
}

impl CleanOptions<'_> {
    fn is_dry(&self) -> bool {
        self.pass == Some(Pass::DryRun)
    }

    /// How the pass treats the active segment. A dry run does not roll, but counts as if it had.
    fn active(&self) -> Active {
        if self.roll == Roll::First && self.is_dry() {
            Active::AsIfRolled
        } else {
            Active::AsItIs
        }
    }
}

/// A pass over a log, and how it ended.
#[derive(Debug)]
pub struct CleanedLog {
    /// The log.
    pub partition: TopicPartition,
    /// What was done, or why it failed.
    pub outcome: Result<Cleaned>,
}

impl CleanedLog {
    pub(super) fn new(partition: &TopicPartition, outcome: Result<Cleaned>) -> Self {
        let partition = partition.clone();
        Self { partition, outcome }
    }
}

/// When a first dirty offset is written to the cleaner checkpoint.
#[derive(Clone, Copy)]
pub(super) enum Persist {
    Now,
    /// Together with those of other logs.
    Buffered,
}

pub(super) struct Compaction {
    ranking: Mutex<Ranking>,
    last_runs: Mutex<LastRuns>,
    measurements: Mutex<Measurements>,
    context: Arc<Context>,
    registry: Arc<Registry>,
    dirs: Arc<Dirs>,
    cleaning: Arc<Cleaning>,
    limit_warnings: Arc<LimitWarnings>,
    on_roll: Arc<OnRoll>,
    topics: Arc<Topics>,
    groups: Arc<Groups>,
    retention: Arc<Retention>,
}

impl Compaction {
    pub(super) fn new(lower: &LowerParts, topics: &Arc<Topics>, groups: &Arc<Groups>) -> Self {
        let now = lower.context.clock().monotonic();
        let first_task_ms = now
            .0
            .saturating_add(topics.config().broker.initial_task_delay_ms);
        Self {
            ranking: Mutex::default(),
            last_runs: Mutex::default(),
            measurements: Mutex::new(Measurements::starting_at(first_task_ms)),
            context: Arc::clone(&lower.context),
            registry: Arc::clone(&lower.registry),
            dirs: Arc::clone(&lower.dirs),
            cleaning: Arc::clone(&lower.cleaning),
            limit_warnings: Arc::clone(&lower.limit_warnings),
            on_roll: Arc::clone(&lower.on_roll),
            topics: Arc::clone(topics),
            groups: Arc::clone(groups),
            retention: Arc::clone(&lower.retention),
        }
    }

    /// As [`Self::clean`], for a call of the program: it may wait for another thread's pass. A retry does not roll again.
    pub(super) fn clean_named(
        &self,
        log: &Arc<Log>,
        options: &CleanOptions<'_>,
        persist: Persist,
    ) -> Result<Option<Cleaned>> {
        let mut options = *options;
        self.retry_while_busy(log, options.cancel, || {
            let cleaned = self.clean(log, &options, persist);
            if !options.is_dry() {
                options.roll = Roll::Leave;
            }
            cleaned
        })
    }

    /// Repeats `attempt` while it fails because another thread works on a log with the rule `has_prompt_upkeep`. Each roll wakes the
    /// cleaner there, so a program's own call would often fail.
    pub(in crate::manager) fn retry_while_busy<T>(
        &self,
        log: &Log,
        cancel: Option<CancelCheck<'_>>,
        mut attempt: impl FnMut() -> Result<T>,
    ) -> Result<T> {
        loop {
            let outcome = attempt();
            let is_busy = matches!(&outcome, Err(e) if e.kind() == ErrorKind::Busy);
            if !is_busy || !log.config().rules.has_prompt_upkeep {
                return outcome;
            }
            cancel.map_or(Ok(()), |check| check())?;
            match self.cleaning.availability(log.partition()) {
                Availability::Paused => return outcome,
                Availability::Busy => self.cleaning.wait_for_change(),
                Availability::Free => {}
            }
        }
    }

    /// Runs one pass over a log, whatever its dirty ratio. Returns `None` if there is nothing to clean.
    pub(super) fn clean(
        &self,
        log: &Arc<Log>,
        options: &CleanOptions<'_>,
        persist: Persist,
    ) -> Result<Option<Cleaned>> {
        self.check_allowed(options)?;
        log.check_open()?;
        let partition = log.partition();
        check_compacted(log)?;
        if options.roll == Roll::First && !options.is_dry() {
            // On a full disk, the roll may use a part of the directory's reserve while this guard exists.
            let borrowing = log.dir_health().space().borrow(Borrower::Compaction);
            log.roll_for_upkeep()?;
            drop(borrowing);
            // Run retention, if the log has the rule that it does so after each roll.
            self.on_roll.enforce_limits(log);
        }
        let mut work = self.cleaning.begin_or_fail(partition)?;
        let checkpoint = match options.first_dirty {
            Some(offset) => Some(offset),
            None => self.dirs.cleaner_offset(log)?,
        };
        let examined = self.examine(log, checkpoint, options.active())?;
        if examined.cleanable.cleanable_bytes == 0 {
            self.repair_checkpoint(log, &examined, options, persist)?;
            work.end()?;
            return Ok(None);
        }
        self.run_pass(log, work, examined, options, persist)
            .map(Some)
    }

    /// Cleans each of `logs`, and writes the cleaner checkpoints at the end. A log with nothing to clean has no outcome.
    pub(super) fn clean_logs(
        &self,
        logs: &[Arc<Log>],
        options: &CleanOptions<'_>,
    ) -> Result<Vec<CleanedLog>> {
        let mut done = Vec::new();
        logs.iter().try_for_each(|log| check_compacted(log))?;
        for log in logs {
            let outcome = match self.clean_named(log, options, Persist::Buffered) {
                // A log that may not be cleaned has had no pass.
                Err(e) if e.kind() == ErrorKind::InvalidConfig => return Err(e),
                outcome => outcome.transpose(),
            };
            done.extend(outcome.map(|outcome| CleanedLog::new(log.partition(), outcome)));
        }
        self.flush_checkpoints(options).map(|()| done)
    }

    /// Removes the records that `is_erased` chooses from the log and from its future log, and erases the directory's journal. A dry run
    /// only counts them.
    pub(super) fn erase(
        &self,
        log: &Arc<Log>,
        is_erased: crate::cleaner::erase::Choice<'_>,
        pass: Pass,
        batch_bytes_max: Option<usize>,
    ) -> Result<Erased> {
        self.context.check_open()?;
        log.check_open()?;
        let mut eraser = Eraser::new(log, is_erased, batch_bytes_max);
        if pass == Pass::DryRun {
            return eraser.count();
        }
        self.context.check_owned()?;
        let partition = log.partition();
        let dir = match self.dirs.of(log) {
            Some(dir) if contains(&self.registry.read(), log) => dir,
            _ => {
                let message = format!("the log {partition} belongs to another manager");
                return Err(self.registry.unknown(partition, message));
            }
        };
        // A close, a move and a truncation wait for the end of this work.
        let work = self.cleaning.begin_or_fail(partition)?;
        log.check_open()?;
        Self::take_headroom(log, &work, None)?;
        dir.health().journal().erase(self.context.fs())?;
        let before_removal = |offset| self.note_removed_tombstones(log, offset, None);
        let erased = eraser
            .erase(&before_removal)
            .map_err(|e| dir.record_error(e))?;
        // This also completes the removal of an interrupted erasure.
        if let Some(removed) = log.read_removed_tombstones()?
            && removed.is_unfinished()
        {
            self.note_removed_tombstones(log, removed.last_offset, Some(0))?;
        }
        let active_base = log.ends().0.segment_base;
        let is_queue = log.config().rules.deletes_when_consumed;
        if is_queue && erased.records > 0 && self.dirs.cleaner_offset(log)? < Some(active_base) {
            // The counts of a queue's records look for gaps only below this offset.
            self.store_checkpoint(log, active_base, Persist::Now)?;
        }
        drop(work);
        // The future log may also hold records that the log has lost to retention or compaction.
        let future_has_none = self.registry.future(partition).is_some_and(|future| {
            let found = Eraser::new(&future, is_erased, batch_bytes_max).count();
            found.is_ok_and(|found| found.records == 0)
        });
        // Empty the future log (the copy of a move) unless it has none of the erased records. `Offset::MAX` truncates nothing, but the call
        // still removes the files of its deleted segments.
        let from = if future_has_none {
            Offset::MAX
        } else {
            Offset::ZERO
        };
        self.dirs.trim_future(partition, from)?;
        Ok(erased)
    }

    /// Writes the first dirty offsets that were stored with [`Persist::Buffered`].
    fn flush_checkpoints(&self, options: &CleanOptions<'_>) -> Result<()> {
        if options.is_dry() {
            return Ok(());
        }
        // After a close, another process may own the directories.
        let _no_close = self.registry.block_swaps();
        self.context.essential(|| {
            for dir in self.dirs.online() {
                if self.context.check_open().is_ok() {
                    self.dirs.flush_cleaner_offsets(dir)?;
                }
            }
            Ok(())
        })
    }

    /// Stores `offset` as the log's first dirty offset.
    fn store_checkpoint(&self, log: &Log, offset: Offset, persist: Persist) -> Result<()> {
        // The write may use the reserve, because the entry must not be missing. If the cleanup policy changes later, only this entry shows
        // `klog verify` and a backup that the log's offset gaps come from compaction.
        self.context.essential(|| match persist {
            Persist::Now => self.dirs.store_cleaner_offset(log, offset),
            Persist::Buffered => self.dirs.buffer_cleaner_offset(log, offset),
        })
    }

    /// Fails if the manager is closed, or if it is read-only and the pass is not a dry run.
    fn check_allowed(&self, options: &CleanOptions<'_>) -> Result<()> {
        self.context.check_open()?;
        if options.is_dry() {
            return Ok(());
        }
        self.context.check_owned()
    }

    fn examine(&self, log: &Log, checkpoint: Option<Offset>, active: Active) -> Result<Examined> {
        // It may have been deleted before the cleaner took it, and another log may have its directory by now.
        log.check_open()?;
        examine(log, checkpoint, active, self.context.clock().now())
    }

    /// Rewrites a checkpoint that does not fit the log, whether or not the log is cleaned now (KAFKA-6266).
    fn repair_checkpoint(
        &self,
        log: &Log,
        examined: &Examined,
        options: &CleanOptions<'_>,
        persist: Persist,
    ) -> Result<()> {
        if examined.rewrites_checkpoint && !options.is_dry() {
            let first_dirty = examined.cleanable.first_dirty;
            self.store_checkpoint(log, first_dirty, persist)?;
        }
        Ok(())
    }

    /// Durably records that tombstones up to `last_offset` are about to be removed, so that a reader that has not read them notices.
    /// The values that they deleted have been gone for at least `values_gone_ms`. With `None` they are still there.
    fn note_removed_tombstones(
        &self,
        log: &Log,
        last_offset: Offset,
        values_gone_ms: Option<i64>,
    ) -> Result<()> {
        if !log.reports_removed_tombstones() || !log.config().cleanup_policy.compact {
            return Ok(());
        }
        let removed = RemovedTombstones {
            last_offset,
            time: self.groups.removal_time(log),
            values_gone_at: values_gone_ms.map(|ms| TimestampMs(log.now().0.saturating_sub(ms))),
        };
        self.topics.note_removed_tombstones(log, removed)
    }

    /// Cleans the `examined` range of a log, checkpoints the new first dirty offset, and ends the `work`.
    fn run_pass(
        &self,
        log: &Arc<Log>,
        mut work: Work<'_>,
        examined: Examined,
        options: &CleanOptions<'_>,
        persist: Persist,
    ) -> Result<Cleaned> {
        if !options.is_dry() {
            Self::take_headroom(log, &work, options.cancel)?;
        }
        let (config, clock) = (self.topics.config(), self.context.clock());
        let cleaner = &config.broker.cleaner;
        let map_bytes = options
            .map_bytes
            .unwrap_or_else(|| u64::from(cleaner.map_bytes_per_thread()));
        let throttle = match options.io_bytes_per_second {
            Some(rate) if rate > 0.0 => Throttle::new(rate, clock).map(Arc::new),
            _ => self.cleaning.throttle(),
        };
        let pass_options = PassOptions {
            now: clock.now(),
            map_bytes,
            load_factor: cleaner.io_buffer_load_factor,
            // Under a size limit, an oversized segment from before the limit was set is split.
            segment_bytes_max: log
                .budget()
                .map_or(MAX_RELATIVE_OFFSET, |_| log.config().roll_bytes())
                .into(),
            read_bytes: READ_BYTES_MIN.max(cleaner.io_buffer_bytes_per_thread() as usize),
            held_bytes_max: options.held_bytes_max,
            purpose: if options.is_dry() {
                Purpose::DryRun
            } else {
                Purpose::Clean
            },
        };
        let surroundings = Surroundings {
            watch: work.watch(),
            throttle: throttle.as_deref(),
            cancel: options.cancel,
        };
        let stopwatch = Stopwatch::start();
        let cleanable = examined.cleanable;
        // A tombstone stays for `delete.retention.ms` from the start of the pass that removes its value. That pass takes some time itself,
        // so only half of the period is certain.
        let values_gone_ms = Some(log.config().delete_retention_ms / 2);
        let before_removal = |offset| self.note_removed_tombstones(log, offset, values_gone_ms);
        let outcome =
            pass::clean_and_release(log, examined, &pass_options, surroundings, &before_removal);
        if let Ok(cleaned) = &outcome
            && !options.is_dry()
        {
            let elapsed_ns = stopwatch.elapsed_ns();
            let mut last_runs = self.last_runs.lock();
            last_runs.record_pass(elapsed_ns, cleanable.delay_ms, &cleaned.stats);
        }
        let outcome = outcome.map_err(|e| match self.dirs.of(log) {
            Some(dir) => dir.record_error(e),
            None => e,
        });
        if options.is_dry() {
            work.end()?;
            return outcome;
        }
        match &outcome {
            Ok(_) => self.cleaning.clear_uncleanable(log.partition()),
            Err(e) => self.cleaning.record_failure(log.partition(), e),
        }
        // The offset to checkpoint. Even a failed pass has found the first dirty offset, which may have been unknown (tests/spec/cleaner.md
        // 3.4).
        let end = match &outcome {
            Ok(cleaned) => Some(cleaned.end),
            Err(e) if was_stopped(e) => None,
            Err(_) => Some(cleanable.first_dirty),
        };
        // If another thread has aborted the pass, it is about to change the log, so nothing is stored. A thread that aborts the pass after
        // this check waits until the work has ended, and thus for the checkpoint.
        let stored = match end {
            Some(end) if !work.watch().is_aborted() => self.store_checkpoint(log, end, persist),
            _ => Ok(()),
        };
        if outcome.is_ok() {
            log.swap_pass_reported(false);
        }
        let stored = work.end().and(stored);
        let cleaned = outcome?;
        stored?;
        self.limit_warnings.note_cleaner_pass();
        self.note_pass(log, &cleaned);
        if let Some(dir) = self.dirs.of(log) {
            dir.emit(EventKind::Cleaned, log.partition());
        }
        Ok(cleaned)
    }

    /// One turn of the cleaner: a pass over the filthiest log and, once per ranking, retention and the upkeep in `quiet.rs`. Returns
    /// whether it cleaned or rolled a log, so that another turn should follow at once.
    pub(super) fn clean_turn(&self, cancel: Option<CancelCheck<'_>>) -> Result<bool> {
        let options = CleanOptions {
            cancel,
            ..CleanOptions::default()
        };
        // A log that keeps failing must not keep the cleaner from the others.
        let mut failed = BTreeSet::new();
        loop {
            match self.clean_filthiest(&options, &failed)? {
                Some(CleanedLog {
                    partition,
                    outcome: Err(e),
                }) if !was_stopped(&e) => {
                    if e.is_io() {
                        self.context.emit_task_failed(Task::Cleaner, &e);
                    } else if self.cleaning.is_uncleanable(&partition) {
                        // The next turn skips it.
                        return Ok(false);
                    }
                    failed.insert(partition);
                }
                // A log was cleaned, and the ranking has more. Retention visits every log, so it waits until the ranking is used up.
                Some(_) if !self.needs_new_ranking() => return Ok(true),
                cleaned => {
                    match self.retain_compacted() {
                        // An error would end the caller's loop while other logs are still dirty.
                        Err(e) if cleaned.is_some() => {
                            self.context.emit_task_failed(Task::Cleaner, &e);
                        }
                        retained => retained?,
                    }
                    let has_rolled = self.roll_quiet_logs();
                    return Ok(cleaned.is_some()
                        || has_rolled
                        || self.compact_by_measurement(cancel));
                }
            }
        }
    }

    /// Runs retention on the managed logs that are compacted (tests/spec/cleaner.md 2.8): by log start offset and, with `delete` in the
    /// policy, by size and time.
    ///
    /// It skips a log that the program may still open with another configuration, because a cleaner thread starts before the program has
    /// opened its logs. Unlike Kafka, it includes uncleanable logs, because deleting a segment needs none of its batches.
    fn retain_compacted(&self) -> Result<()> {
        let mut logs = self.registry.logs();
        logs.retain(|log| {
            let config = log.config();
            let is_compacted = config.cleanup_policy.compact && config.deletion.is_managed;
            is_compacted && !self.on_roll.is_unopened(log)
        });
        let trigger = Trigger::Periodic(Pass::Apply);
        self.retention.run_each(logs, trigger).map(drop)
    }
}

/// Fails with INVALID_CONFIG unless the log's configuration allows compaction.
fn check_compacted(log: &Log) -> Result<()> {
    let (config, partition) = (log.config(), log.partition());
    let text = match config.forbids_deletion() {
        Some(why) => format!("cannot compact {partition}: {why}"),
        None if config.cleanup_policy.compact => return Ok(()),
        None => format!("{partition} is not compacted: its cleanup.policy has no compact"),
    };
    Err(Error::new(ErrorKind::InvalidConfig, text).in_partition(partition.partition))
}

/// Whether a pass ended early on request.
fn was_stopped(error: &Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::Cancelled | ErrorKind::TimedOut | ErrorKind::CleanAborted
    )
}

/// The sum of the statistics of the passes that succeeded.
#[must_use]
pub fn total(passes: &[CleanedLog]) -> Stats {
    let mut total = Stats::default();
    for cleaned in passes.iter().filter_map(|pass| pass.outcome.as_ref().ok()) {
        total += cleaned.stats;
    }
    total
}
