//! Runs the periodic tasks. Implements manager.md 4.
//!
//! Nothing runs by itself: [`Manager::tick`] does what is due, in the thread that calls it, in monotonic time. Each task
//! can be run by its own call as well.

use std::sync::Arc;

use super::registry::for_each;
use super::retention::Trigger;
use super::schedule::later;
use super::sweep::Sweep;
use super::{Access, Manager, Pass, Retained, Task};
use crate::error::Result;
use crate::io::{Bell, wall_time};
use crate::log::{Log, Urgency};
use crate::types::TimestampMs;

/// The interval at which the tasks that remove files check for new work, or retry after a failure.
const DELETE_FILES_IDLE_MS: i64 = 1000;

/// A store runs its tasks far more often than Kafka does. So that thousands of idle topics cost little, a task that visits all logs skips
/// periods, until it visits only this many logs per period on average.
const LOGS_PER_PERIOD: usize = 128;

/// The period of retention, unless `log.retention.check.interval.ms` or `klog.defaults=kafka` is stated.
const PROMPT_RETENTION_MS: i64 = 15_000;

/// What a tick did.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TickResult {
    /// The tasks that were run, in their order.
    pub tasks: Vec<Task>,
    /// When the next one is due.
    pub next_due: Option<TimestampMs>,
}

impl Manager {
    /// Syncs rolled segments and runs the tasks that are due, in this thread. A task that fails keeps its period. Returns the
    /// first failure after running all. A read-only manager only expires producers.
    pub fn tick(&self) -> Result<TickResult> {
        self.context.check_open()?;
        if self.access() == Access::ReadOnly {
            self.lifecycle.expire_read_only_producers();
            return Ok(TickResult::default());
        }
        let now = self.clock().monotonic();
        let mut done = TickResult::default();
        let flushes = self.context.syncs();
        if flushes.first_due().is_some_and(|due| due <= now) {
            done.tasks.push(Task::Flusher);
        }
        let flushed = self.flush_due();
        // These logs have rolled, and have left their retention to this thread.
        let requested = self.reclaim.on_roll().take_requests();
        let requested = requested
            .iter()
            .filter_map(|partition| self.log(partition).ok());
        self.retain_promptly(requested.collect());
        // This comes after the deletions, whose sync of the directory covers the names of the new segments too.
        let mut first_failure = flushed.and(self.sync_deferred_rolls());
        if self.cleaning.take_turn_request() {
            self.schedule.bring_forward(Task::Cleaner, now);
        }
        while let Some(task) = self.schedule.take_due(now) {
            let ran = self.run(task);
            first_failure =
                first_failure.and(ran.inspect_err(|e| self.context.emit_task_failed(task, e)));
            done.tasks.push(task);
        }
        // An append cannot wake a program that calls `tick` itself. So the next tick is due no later than `horizon`, the earliest time at
        // which a future append can need a flush.
        let next_due = self.next_due().map(|due| due.min(flushes.horizon(now)));
        done.next_due = next_due.map(|due| wall_time(&**self.clock(), due));
        first_failure.map(|()| done)
    }

    /// The part of a tick that syncs: the logs whose flush is due, and rolled segments. A failure is also an event.
    #[doc(hidden)]
    pub fn sync_due(&self) -> Result<()> {
        self.flush_due().and(self.sync_deferred_rolls())
    }

    fn flush_due(&self) -> Result<()> {
        let due = self.context.syncs().take_due(self.clock().monotonic());
        let logs = due.iter().filter_map(|partition| self.log(partition).ok());
        Log::flush_each(&logs.collect::<Vec<_>>(), Log::flush_scheduled)
            .inspect_err(|e| self.context.emit_task_failed(Task::Flusher, e))
    }

    /// Records that a thread calls [`Self::tick`] from now on. Returns the signal that wakes it early. `wake_cleaners` is rung when
    /// a log needs the cleaner.
    pub(crate) fn start_background(&self, wake_cleaners: &Arc<Bell>) -> Arc<Bell> {
        self.cleaning.link_threads(wake_cleaners);
        Arc::clone(self.context.syncs().wake())
    }

    /// Has the background thread write the checkpoints now, so that a recovery reads less. The caller does this after many writes. So
    /// retention, which may be skipping periods, is also made due within one period.
    pub(crate) fn checkpoint_soon(&self) {
        let now = self.clock().monotonic();
        self.schedule.reschedule(Task::Checkpoint, now);
        let period_ms = self.config().broker.retention_check_interval_ms;
        self.schedule
            .bring_forward(Task::Retention, later(now, period_ms));
        self.context.syncs().wake().ring();
    }

    /// Runs retention on those of `logs` to which the rule `retains_on_roll` applies. A failure is reported as an event.
    pub(super) fn retain_promptly(&self, mut logs: Vec<Arc<Log>>) {
        logs.retain(|log| log.is_online() && self.reclaim.on_roll().follows_rule_of(log));
        if self.context.check_writable().is_ok()
            && let Err(error) = self.retention.run_each(logs, Trigger::Roll)
        {
            self.context.emit_task_failed(Task::Retention, &error);
        }
    }

    /// One pass of retention over the managed logs.
    pub(super) fn retain_managed(&self, pass: Pass) -> Result<Vec<Retained>> {
        self.context.check_open()?;
        if pass == Pass::Apply {
            self.context.check_owned()?;
        }
        let mut logs = self.logs();
        logs.retain(|log| {
            let config = log.config();
            // The cleaner runs the retention of compacted logs. A long pass over another log would delay that, so a log with prompt upkeep
            // and `delete` in its policy is handled here too.
            let is_prompt = config.rules.has_prompt_upkeep && config.cleanup_policy.delete;
            config.deletion.is_managed && (!config.cleanup_policy.compact || is_prompt)
        });
        self.retention.run_each(logs, Trigger::Periodic(pass))
    }

    /// Whether retention runs every [`PROMPT_RETENTION_MS`]. A store has a period of its own.
    fn has_prompt_retention(&self) -> bool {
        let broker = &self.config().broker;
        !broker.has_retention_check_interval && !broker.follows_kafka
    }

    pub(super) fn sweep(&self) -> &Sweep {
        self.reclaim.on_roll().sweep()
    }

    fn next_due(&self) -> Option<TimestampMs> {
        let flush = self.context.syncs().first_due();
        flush.into_iter().chain(self.schedule.next_due()).min()
    }

    /// Syncs the rolled segments that appends have left to the tick. After a failure the next tick tries again, unless the directory is
    /// offline.
    fn sync_deferred_rolls(&self) -> Result<()> {
        let rolled = self.context.syncs().take_roll_requests();
        let logs = rolled
            .iter()
            .filter_map(|partition| self.log(partition).ok());
        Log::flush_each(&logs.collect::<Vec<_>>(), |log| {
            let synced = log.sync_deferred_rolls();
            if synced.as_ref().is_err_and(|e| !e.took_dir_offline()) {
                self.context.syncs().keep_roll_request(log.partition());
            }
            synced
        })
        .inspect_err(|e| self.context.emit_task_failed(Task::Flusher, e))
    }

    /// Syncs what the rolls have left to a checkpoint, so that it can store the present recovery points.
    pub(super) fn complete_rolls(&self) -> Result<()> {
        let mut logs = self.logs();
        logs.retain(|log| log.has_incomplete_rolls() && log.is_online());
        Log::flush_each(&logs, Log::complete_rolls)
    }

    /// Frees space in the directories that appends have brought close to their limit. Returns false if one is still close to it.
    pub(crate) fn free_ahead(&self) -> bool {
        self.reclaim.free_ahead()
    }

    /// The signal for a call of [`Self::free_ahead`], or `None` if no directory ever needs one.
    pub(crate) fn near_limit_bell(&self) -> Option<Arc<Bell>> {
        self.context.shared().spaces().near_limit_bell()
    }

    /// Copies the offsets of consumers in other processes into `__consumer_offsets`. They are valid without that copy, so a failure is
    /// only an event.
    pub(super) fn fold_group_files(&self) {
        let create =
            |partition: &_, overrides: &_| self.get_or_create_internal(partition, None, overrides);
        let folded = self.context.check_writable().and_then(|()| {
            for_each(self.logs(), |log| {
                for offsets in self.groups.fold(log, &create)? {
                    self.context
                        .essential(|| self.compaction.compact_now(&offsets));
                }
                Ok(())
            })
        });
        // A manager that is read-only or was closed meanwhile has nothing to report.
        if let (Err(e), Ok(())) = (folded, self.context.check_writable()) {
            let error = e.context("cannot copy the offsets of consumers in other processes");
            self.context.emit_task_failed(Task::Checkpoint, &error);
        }
    }

    /// How many periods a task waits before it visits all logs again.
    fn periods_per_visit(&self) -> i64 {
        if !self.config().broker.rules.spreads_periodic_tasks {
            return 1;
        }
        let periods = self.logs().len().div_ceil(LOGS_PER_PERIOD).max(1);
        periods.try_into().unwrap_or(1)
    }

    /// Milliseconds until the next task is due.
    pub(crate) fn next_task_in_ms(&self) -> Option<i64> {
        let due = self.next_due()?;
        Some(due.0.saturating_sub(self.clock().monotonic().0))
    }

    /// Leaves cleaning to threads that call [`Self::clean_turn`]: [`Self::tick`] does not clean from now on.
    #[doc(hidden)]
    pub fn clean_in_threads(&self) {
        self.schedule.cancel(Task::Cleaner);
    }

    /// Runs a task now, whether it is due or not. Does nothing in a read-only manager.
    pub fn run(&self, task: Task) -> Result<()> {
        if self.access() == Access::ReadOnly {
            return self.context.check_open();
        }
        match task {
            Task::Retention => {
                if let periods @ 2.. = self.periods_per_visit() {
                    let pause_ms = periods * self.config().broker.retention_check_interval_ms;
                    self.schedule
                        .reschedule(task, later(self.clock().monotonic(), pause_ms));
                }
                if self.has_prompt_retention() {
                    let due = later(self.clock().monotonic(), PROMPT_RETENTION_MS);
                    self.schedule.bring_forward(task, due);
                }
                // From the first periodic pass on, retention no longer waits for the program to open a log.
                self.reclaim.on_roll().stop_waiting();
                let retained = self.retain_managed(Pass::Apply).map(drop);
                let compacted = self.reclaim.queues().compact_in_background(&self.logs());
                // The retention task also brings the manifests up to date, and resizes the reserves: it refills those that were used, and
                // returns what a store has not needed since the last pass.
                self.logs().iter().for_each(|log| log.list_new_segments());
                let spaces = self.context.shared().spaces();
                spaces.refill();
                spaces.trim();
                retained.and(compacted)
            }
            Task::Flusher => for_each(self.logs(), |log| log.flush_if_due()),
            Task::Checkpoint | Task::HighWatermarks => {
                let written = for_each(self.logs(), |log| log.try_write_spilled());
                if task == Task::Checkpoint {
                    // A summary stores the indexes and producers of a large active segment, so that recovery can skip its synced part.
                    self.logs().iter().for_each(|log| log.summarize());
                }
                let completed = self.complete_rolls();
                let open = self.context.check_open();
                let stored = open.and_then(|()| self.dirs.checkpoint_all(Urgency::IfChanged));
                if task == Task::Checkpoint
                    && self.schedule.count_checkpoint() % self.periods_per_visit() == 0
                {
                    self.fold_group_files();
                }
                written.and(completed).and(stored)
            }
            Task::DeleteLogs => {
                self.context.check_open()?;
                let removed = self.sweep().remove_logs(self.clock().monotonic());
                let delay_ms = self.config().default_log_config().file_delete_delay_ms;
                let now = self.clock().monotonic();
                // `idle` is the time of the next routine check.
                let idle = self.schedule.next_multiple(now, DELETE_FILES_IDLE_MS);
                let next = match removed {
                    Ok(Some(due)) => due,
                    // A log that is deleted from now on is not due before the delay has passed.
                    Ok(None) => idle.max(later(now, delay_ms)),
                    Err(_) => later(now, DELETE_FILES_IDLE_MS),
                };
                self.schedule.reschedule(task, next);
                removed.map(drop)
            }
            Task::DeleteFiles => {
                // A full directory does not wait for the delay.
                for dir in self.dirs.all().iter().filter(|dir| dir.health().is_full()) {
                    self.dirs.remove_waiting_files(dir);
                }
                let now = self.clock().monotonic();
                let removed = self.sweep().remove_segments(now);
                let idle = self.schedule.next_multiple(now, DELETE_FILES_IDLE_MS);
                let next = match removed {
                    Ok(Some(due)) if due > now => due.min(idle),
                    _ => idle,
                };
                self.schedule.reschedule(task, next);
                // The deleted files of an offline directory cannot be removed, so the task fails with that directory's error if it has
                // logs.
                let offline = self.dirs.all().iter().filter(|dir| !dir.is_online());
                let mut with_logs =
                    offline.filter(|dir| self.logs().iter().any(|log| dir.holds(log)));
                with_logs.try_for_each(|dir| dir.health().check())?;
                removed.map(drop)
            }
            Task::ProducerExpiry => for_each(self.logs(), |log| log.expire_producers().map(drop)),
            Task::Cleaner => {
                while self.clean_turn(None)? {}
                Ok(())
            }
        }
    }
}
