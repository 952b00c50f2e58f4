//! Retention without a thread or a tick, and the retries of writes that lack space.
//!
//! Under the rule `retains_on_roll`, retention runs before a log's first append, after each roll, and at the close.
//!
//! A log is loaded with its stored configuration, which the program may replace when it opens the log. Retention therefore waits until the
//! program has opened the log, or else until the first periodic pass.
//!
//! Deleting a segment has to wait for the sync of the rolled segment. So the appending thread leaves retention to the background thread,
//! for as long as the log stays within its *bound*: the size by which klog lets it exceed `retention.bytes`.

use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock, Weak};

use super::Task;
use super::cleaning::Cleaning;
use super::context::Context;
use super::limit_warnings::LimitWarnings;
use super::retention::{Retention, Trigger};
use super::sweep::Sweep;
use crate::error::{Error, ErrorKind, Result};
use crate::format::offset_commit::OFFSETS_TOPIC;
use crate::io::Rank;
use crate::io::sync::Mutex;
use crate::log::{Event, EventKind, Log, LogListener, Need};
use crate::types::{TimestampMs, TopicPartition};

/// The calls to `reclaim`, the part that frees space. It is a trait because that part is above this one. The caller holds no lock.
pub(super) trait FreeSpace: Send + Sync {
    /// Frees space after `error`. Returns the rank for the next attempt, or the final error.
    fn free_space(&self, error: Error, need: Need<'_>) -> Result<Rank>;

    /// Removes the producer snapshots that only make a truncation faster.
    fn free_snapshots(&self, log: &Log) -> Result<()>;
}

/// What a manager does when its logs are opened and rolled.
#[derive(Debug)]
pub(super) struct OnRoll {
    /// Whether the manager runs retention without being asked to. A command does not.
    runs_upkeep: bool,
    /// The loaded logs whose configuration the program may be about to replace.
    unopened: Mutex<BTreeSet<TopicPartition>>,
    /// The logs whose retention is left to the background thread.
    requested: Mutex<BTreeSet<TopicPartition>>,
    reclaim: OnceLock<Weak<dyn FreeSpace>>,
    limit_warnings: Arc<LimitWarnings>,
    retention: Arc<Retention>,
    sweep: Arc<Sweep>,
    cleaning: Arc<Cleaning>,
    context: Arc<Context>,
}

impl OnRoll {
    pub(super) fn new(
        runs_upkeep: bool,
        limit_warnings: &Arc<LimitWarnings>,
        retention: &Arc<Retention>,
        sweep: &Arc<Sweep>,
        cleaning: &Arc<Cleaning>,
        context: &Arc<Context>,
    ) -> Arc<Self> {
        Arc::new(Self {
            runs_upkeep,
            unopened: Mutex::default(),
            requested: Mutex::default(),
            reclaim: OnceLock::new(),
            limit_warnings: Arc::clone(limit_warnings),
            retention: Arc::clone(retention),
            sweep: Arc::clone(sweep),
            cleaning: Arc::clone(cleaning),
            context: Arc::clone(context),
        })
    }

    /// Connects the part that frees space, which is constructed after this one.
    pub(super) fn link_reclaim(&self, reclaim: Weak<dyn FreeSpace>) {
        self.reclaim.get_or_init(|| reclaim);
    }

    /// Makes a log report its appends and rolls to this part. If it was loaded from disk, its retention waits until the program opens it.
    pub(super) fn admit(self: &Arc<Self>, log: &Arc<Log>, is_loaded: bool) {
        // The offsets log is left out. It compacts itself, and its appends hold the lock that retention needs to read the positions of
        // `klog.retention.groups`.
        if &*log.partition().topic == OFFSETS_TOPIC {
            return;
        }
        log.link_listener(self.clone());
        if is_loaded {
            self.unopened.lock().insert(log.partition().clone());
            // Short runs may each append to another log. Their segments must still close before the limit is reached.
            if has_active_records(log) && !log.config().cleanup_policy.compact {
                log.dir_health().space().add_active_log();
            }
        }
    }

    /// Forgets a deleted log.
    pub(super) fn forget(&self, partition: &TopicPartition) {
        self.unopened.lock().remove(partition);
        self.requested.lock().remove(partition);
    }

    /// The part that removes deleted files, after rolls and other calls.
    pub(super) fn sweep(&self) -> &Sweep {
        &self.sweep
    }

    /// Whether the program may still open the log with another configuration.
    pub(super) fn is_unopened(&self, log: &Log) -> bool {
        self.unopened.lock().contains(log.partition())
    }

    /// Records that the program has opened the log and applied its configuration, so retention may run.
    pub(super) fn opened(&self, log: &Log) {
        self.unopened.lock().remove(log.partition());
    }

    /// Stops waiting for the program to open its logs, before a periodic pass.
    pub(super) fn stop_waiting(&self) {
        self.unopened.lock().clear();
    }

    /// Returns the logs whose retention was left to the background thread.
    pub(super) fn take_requests(&self) -> BTreeSet<TopicPartition> {
        std::mem::take(&mut self.requested.lock())
    }

    /// Whether the rule `retains_on_roll` applies to the log now: it has a limit or a segment below its start offset, and the program has
    /// opened it.
    pub(super) fn follows_rule_of(&self, log: &Log) -> bool {
        let config = log.config();
        let has_limit = config.cleanup_policy.delete
            && (config.retention_bytes.is_some() || config.retention_ms.is_some());
        self.runs_upkeep
            && config.retains_on_roll()
            && (has_limit || log.has_segment_below_start() || is_emptied(log))
            && !self.is_unopened(log)
    }

    /// Runs retention on a log to which the rule `retains_on_roll` applies. It runs at once if another segment would take the log beyond
    /// its bound. Otherwise it is left to the background thread, or without one it runs if no other work has the log. A failure is reported
    /// as an event.
    pub(super) fn enforce_limits(&self, log: &Log) {
        if !self.follows_rule_of(log) {
            return;
        }
        // Deleted files count against the limit on the disk, and the background thread may not have removed them yet.
        let removed = log.remove_due(TimestampMs(i64::MAX)).map(drop);
        // Another record would keep an emptied active segment from being deleted.
        let retained = if log.config().needs_retention_at(log.size_bytes()) || is_emptied(log) {
            self.retention.run(log, Trigger::Urgent).map(drop)
        } else if self.cleaning.has_threads() {
            self.requested.lock().insert(log.partition().clone());
            self.context.syncs().wake().ring();
            Ok(())
        } else {
            self.retention.run(log, Trigger::Roll).map(drop)
        };
        if let Err(error) = removed.and(retained) {
            self.report_failure(log, &error);
        }
    }

    /// The upkeep after a roll, other than retention: limits the snapshots, wakes the cleaner, and removes overdue files.
    fn tidy_after_roll(&self, log: &Log) {
        self.limit_snapshots(log);
        let config = log.config();
        if config.rules.has_prompt_upkeep && config.cleanup_policy.compact {
            self.cleaning.request_turn();
        }
        self.sweep.after_roll();
    }

    /// Removes old producer snapshots once they take too much of the size limit. Each segment has a snapshot of all producers. With
    /// thousands of those, the snapshots would outweigh small segments.
    fn limit_snapshots(&self, log: &Log) {
        if self.follows_rule_of(log)
            && let Some(allowed) = log.config().snapshot_bytes_max()
            && log.slack().snapshots > allowed
            && let Some(reclaim) = self.reclaim.get().and_then(Weak::upgrade)
            && let Err(error) = reclaim.free_snapshots(log)
        {
            self.report_failure(log, &error);
        }
    }

    /// Runs `operation` again for as long as it lacks space and some can be freed. No record of the topic `spared` is deleted for it.
    pub(super) fn retrying_if_full<T>(
        &self,
        spared: Option<&str>,
        operation: impl Fn() -> Result<T>,
    ) -> Result<T> {
        let need = Need {
            spared,
            ..Need::default()
        };
        loop {
            match operation() {
                Err(e) => self.free_space(e, need)?,
                outcome => return outcome,
            };
        }
    }

    /// Reports a failure of retention as an event, unless the log was closed or deleted meanwhile.
    pub(super) fn report_failure(&self, log: &Log, error: &Error) {
        if !matches!(
            error.kind(),
            ErrorKind::Closed | ErrorKind::UnknownTopicOrPartition
        ) {
            self.context.emit(EventKind::TaskFailed, |event| Event {
                partition: Some(log.partition().clone()),
                status: Some(error.kind()),
                text: format!("{}: {error}", Task::Retention.name()),
                ..event
            });
        }
    }
}

pub(super) fn has_active_records(log: &Log) -> bool {
    log.ends().0.segment_base < log.end_offset()
}

/// Whether the log has only deleted records.
fn is_emptied(log: &Log) -> bool {
    log.start_offset() == log.end_offset() && log.size_bytes() > 0
}

impl LogListener for OnRoll {
    fn before_first_append(&self, log: &Log) {
        self.opened(log);
        // A log with such records was counted when it was loaded.
        if !has_active_records(log) && !log.config().cleanup_policy.compact {
            log.dir_health().space().add_active_log();
        }
    }

    fn before_appends(&self, log: &Log) {
        if log.size_bytes() > 0 {
            self.enforce_limits(log);
        }
    }

    fn rolled(&self, log: &Log) {
        self.enforce_limits(log);
        self.tidy_after_roll(log);
    }

    /// Handles a roll that the program has asked for. Such a program often runs retention next, and reads the result. So the background
    /// thread is not woken, because it would delete the segments first. If the program runs no retention, the next periodic pass does.
    fn rolled_by_program(&self, log: &Log) {
        if !self.cleaning.has_threads() || log.config().needs_retention_at(log.size_bytes()) {
            self.enforce_limits(log);
        }
        self.tidy_after_roll(log);
    }

    fn free_space(&self, error: Error, need: Need<'_>) -> Result<Rank> {
        match self.reclaim.get().and_then(Weak::upgrade) {
            Some(reclaim) if error.lacks_space() => reclaim.free_space(error, need),
            _ => Err(error),
        }
    }

    fn appended_expired(&self, log: &Log, newest: TimestampMs, limit_ms: i64) {
        self.limit_warnings.report_expired(log, newest, limit_ms);
    }
}
