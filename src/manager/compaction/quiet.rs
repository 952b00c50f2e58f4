//! Compacts what the dirty ratio misses, in logs with the rules `has_prompt_upkeep` and `measures_live_data`.
//!
//! - The active segment is never cleaned, and Kafka rolls only at an append. So the cleaner itself rolls a *quiet* log, which gets no
//!   appends.
//! - The dirty ratio counts the bytes of new records, not the bytes that they supersede. A few tombstones can leave a large log without
//!   live data. So the cleaner sometimes *measures* a log with a dry run, and compacts it if that frees half.
//! - A program that runs only briefly exits before the cleaner has finished a pass. So closing the manager compacts the small logs.
//!
//! A measurement reads the whole log. It is therefore repeated only after enough new records to make a difference, or after a long time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::for_space::unthrottled;
use super::{CleanOptions, Compaction, Persist, Roll, was_stopped};
use crate::cleaner::filter::Fate;
use crate::cleaner::stats::{BatchFate, Cleaned};
use crate::cleaner::watch::CancelCheck;
use crate::config::COMPACTED_ROLL_BYTES_MIN;
use crate::error::{Error, ErrorKind, Result};
use crate::io::Borrower;
use crate::log::Log;
use crate::manager::cleaning::Availability;
use crate::manager::obstacles::COMPACTED_SLACK_BYTES;
use crate::manager::{Pass, Task};
use crate::types::{Offset, TopicPartition};

/// The most bytes per millisecond that measurements read from one log, on average.
const BYTES_PER_MS_MAX: u64 = 4 << 10;
/// As `BYTES_PER_MS_MAX`, for a log with few new records. Such a log can still shrink, because its tombstones expire, and records that the
/// cleaner could not touch become cleanable.
const BYTES_PER_MS_WITH_FEW_RECORDS: u64 = 64;

/// The close compacts a log of up to this size, which takes well under a second.
const BYTES_AT_CLOSE_MAX: u64 = 64 << 20;

/// What the last pass or measurement has found in each log. Times are monotonic.
pub(super) struct Measurements {
    by_log: BTreeMap<TopicPartition, Measurement>,
    /// No log is measured before this time. There is a pause after startup, so that a program that runs briefly reads nothing. There is
    /// another after each measurement that does not lead to a compaction.
    paused_until_ms: i64,
}

impl Measurements {
    pub(super) fn starting_at(time_ms: i64) -> Self {
        Self {
            by_log: BTreeMap::new(),
            paused_until_ms: time_ms,
        }
    }
}

/// What one pass or dry run has found in a log.
#[derive(Clone, Copy)]
struct Measurement {
    at_ms: i64,
    /// The records below this offset were measured.
    end: Offset,
    /// Fewer new records than this cannot supersede a fifth of the live data.
    harmless_records: u64,
    /// Whether the log can shrink without a new record, for example when its tombstones expire.
    may_shrink: bool,
}

impl Measurement {
    fn of(cleaned: &Cleaned, at_ms: i64) -> Self {
        Self {
            at_ms,
            end: cleaned.end,
            harmless_records: cleaned
                .stats
                .fewest_records_with(cleaned.stats.written_bytes / 5),
            may_shrink: cleaned.stats.records(Fate::KeepTombstone) > 0,
        }
    }

    /// Whether a log that now has `bytes` and ends at `end` should be measured again.
    fn is_outdated(self, end: Offset, bytes: u64, now_ms: i64) -> bool {
        let waited_ms = u64::try_from(now_ms.saturating_sub(self.at_ms)).unwrap_or(0);
        let new_records = end.0.abs_diff(self.end.0);
        // At the last measurement at least half of the log was live. Up to `harmless_records` new records supersede at most a fifth of
        // that, which leaves more than a third live. More records call for an early measurement.
        if new_records > self.harmless_records {
            return waited_ms >= bytes / BYTES_PER_MS_MAX;
        }
        (new_records > 0 || self.may_shrink) && waited_ms >= bytes / BYTES_PER_MS_WITH_FEW_RECORDS
    }
}

impl Compaction {
    /// Records what a pass has left in a log.
    pub(super) fn note_pass(&self, log: &Log, cleaned: &Cleaned) {
        if log.config().rules.measures_live_data {
            let now_ms = self.context.clock().monotonic().0;
            self.record(log, Measurement::of(cleaned, now_ms));
        }
    }

    pub(in crate::manager) fn forget_measurement(&self, partition: &TopicPartition) {
        self.measurements.lock().by_log.remove(partition);
    }

    fn record(&self, log: &Log, measurement: Measurement) {
        let by_log = &mut self.measurements.lock().by_log;
        by_log.insert(log.partition().clone(), measurement);
    }

    /// Rolls the logs whose active segment is too old or too large to wait for an append. Returns whether there were any.
    pub(super) fn roll_quiet_logs(&self) -> bool {
        let mut has_rolled = false;
        for log in self.registry.logs() {
            if !self.may_auto_compact(&log) {
                continue;
            }
            // On a full disk, the roll may use a part of the directory's reserve while this guard exists.
            let _borrowing = log.dir_health().space().borrow(Borrower::Compaction);
            match log.roll_if_overdue() {
                Ok(is_rolled) => has_rolled |= is_rolled,
                Err(error) => self.report_if_lasting(&log, &error),
            }
        }
        has_rolled
    }

    /// Compacts the small logs that this run has made dirty enough. A program that exits at once would never give the cleaner time.
    pub(in crate::manager) fn compact_at_close(&self, logs: &[Arc<Log>]) {
        if !self.topics.config().broker.cleaner.enable {
            return;
        }
        for log in logs {
            if self.may_auto_compact(log)
                && log.counts().bytes_in > 0
                && (COMPACTED_SLACK_BYTES..=BYTES_AT_CLOSE_MAX).contains(&log.size_bytes())
                && let Some(pass) = self.clean_if_dirty(log, &unthrottled(), &BTreeSet::new())
                && let Err(error) = pass.outcome
            {
                self.report_if_lasting(log, &error);
            }
        }
    }

    /// At the close, warns of the logs that have grown because the program's runs are too short for the cleaner.
    pub(in crate::manager) fn warn_of_short_run(&self, logs: &[Arc<Log>]) {
        for log in logs {
            let first_dirty = || self.dirs.cleaner_offset(log).unwrap_or_default();
            self.limit_warnings.check_short_run(log, first_dirty);
        }
    }

    /// Measures the log that has waited longest, and compacts it if that is worthwhile. Returns whether it was compacted.
    pub(super) fn compact_by_measurement(&self, cancel: Option<CancelCheck<'_>>) -> bool {
        let Some((log, is_quiet)) = self.take_log_to_measure() else {
            return false;
        };
        let compacted = self.measure_and_compact(&log, is_quiet, cancel);
        if let Ok(true) = compacted {
            self.measurements.lock().paused_until_ms = 0;
        }
        compacted.unwrap_or_else(|error| {
            self.report_if_lasting(&log, &error);
            false
        })
    }

    /// Chooses the log whose measurement is the most overdue, and pauses further measurements. Also returns whether the log has had no
    /// append since its last measurement.
    fn take_log_to_measure(&self) -> Option<(Arc<Log>, bool)> {
        let mut logs = self.registry.logs();
        logs.retain(|log| {
            log.config().rules.measures_live_data
                && log.size_bytes() > COMPACTED_SLACK_BYTES
                && self.may_auto_compact(log)
        });
        let now_ms = self.context.clock().monotonic().0;
        let mut measurements = self.measurements.lock();
        if logs.is_empty() || now_ms < measurements.paused_until_ms {
            return None;
        }
        let last_of = |log: &Log| measurements.by_log.get(log.partition()).copied();
        logs.retain(|log| {
            last_of(log)
                .is_none_or(|last| last.is_outdated(log.end_offset(), log.size_bytes(), now_ms))
        });
        let chosen = logs
            .into_iter()
            .min_by_key(|log| last_of(log).map(|last| last.at_ms))?;
        let is_quiet = last_of(&chosen).is_some_and(|last| last.end == chosen.end_offset());
        // This entry remains if the dry run finds nothing to clean, or fails.
        let attempt = Measurement {
            at_ms: now_ms,
            end: chosen.end_offset(),
            harmless_records: u64::MAX,
            may_shrink: true,
        };
        measurements
            .by_log
            .insert(chosen.partition().clone(), attempt);
        let backoff_ms = self.topics.config().broker.cleaner.backoff_ms;
        measurements.paused_until_ms = now_ms.saturating_add(backoff_ms);
        Some((chosen, is_quiet))
    }

    /// Measures a log with a dry run. Compacts it if that frees more than half, or starts the expiry of a quiet log's tombstones. Returns
    /// whether it was compacted.
    fn measure_and_compact(
        &self,
        log: &Arc<Log>,
        is_quiet: bool,
        cancel: Option<CancelCheck<'_>>,
    ) -> Result<bool> {
        // A pass skips a log without a dirty byte, although its tombstones may have expired. So the last closed segment counts as dirty.
        let segments = log.segments();
        let mut closed = segments.as_slice().iter().rev().skip(1);
        let last_closed = closed.find(|segment| segment.size_bytes() > 0);
        let last_closed = last_closed.map(|segment| segment.base_offset().max(log.start_offset()));
        let active_base = segments.last().map(|active| active.base_offset());
        drop(segments);
        let end = log.end_offset();
        let mut options = CleanOptions {
            first_dirty: self.dirs.cleaner_offset(log)?.min(last_closed),
            // The cleaner rolls only a log whose segment size klog chooses. If `segment.bytes` is configured, that decides when the log
            // rolls.
            roll: if log.config().rules.derives_roll_size {
                Roll::First
            } else {
                Roll::Leave
            },
            pass: Some(Pass::DryRun),
            cancel,
            ..CleanOptions::default()
        };
        let Some(found) = self.clean(log, &options, Persist::Now)? else {
            return Ok(false);
        };
        let stats = found.stats;
        let freed = stats.read_bytes.saturating_sub(stats.written_bytes);
        let remaining = log.size_bytes().saturating_sub(freed);
        // `delete.retention.ms` starts with the first pass over a tombstone, and a quiet log would never have that pass.
        let starts_expiry = is_quiet
            && stats.batches(BatchFate::RewrittenWithHorizon) > 0
            && stats.records(Fate::KeepTombstone) > stats.records(Fate::KeepLatest);
        if starts_expiry || freed > remaining + COMPACTED_ROLL_BYTES_MIN {
            options.pass = None;
            return Ok(self.clean(log, &options, Persist::Now)?.is_some());
        }
        let mut measurement = Measurement::of(&found, self.context.clock().monotonic().0);
        // The dry run stops early at records that are held or too young. Those may become cleanable without a new record.
        let full_pass_end = if options.roll == Roll::First {
            Some(end)
        } else {
            active_base
        };
        measurement.may_shrink |= Some(found.end) < full_pass_end;
        measurement.end = end;
        self.record(log, measurement);
        Ok(false)
    }

    /// Whether the cleaner may roll or compact a log now without being asked. The program may be about to replace the configuration of a
    /// log that it has not opened.
    fn may_auto_compact(&self, log: &Log) -> bool {
        log.config().rules.has_prompt_upkeep
            && self.may_choose(log)
            && !self.on_roll.is_unopened(log)
            && self.cleaning.availability(log.partition()) == Availability::Free
    }

    /// Reports a failure as an event. A later turn tries again, so a failure that needs no remedy is not reported.
    fn report_if_lasting(&self, log: &Log, error: &Error) {
        let is_transient = was_stopped(error)
            || error.lacks_space()
            || log.is_deleted()
            || matches!(
                error.kind(),
                ErrorKind::Busy | ErrorKind::CleanPaused | ErrorKind::Closed
            );
        if !is_transient {
            self.context.emit_task_failed(Task::Cleaner, error);
        }
    }
}
