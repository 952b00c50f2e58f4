//! Warns a program whose retention, compaction or `flush.ms` does not hold: nothing enforces it, or it has met an obstacle.
//!
//! Each warning is published at most once, and only when the work is overdue, so a program that runs it later is not warned.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

use super::context::Context;
use super::obstacles::{self, COMPACTED_SLACK_BYTES, Cause, Obstacle};
use crate::config::{Purpose, Resolved};
use crate::io::sync::Mutex;
use crate::log::{Event, EventKind, Log};
use crate::sorted::SortedSet;
use crate::types::{Offset, TimestampMs, TopicPartition};

/// How long a flush must be overdue for a warning.
const FLUSH_GRACE_MS: i64 = 1000;

/// Work that needs the background thread, a tick or a call of its own. The value is a bit.
#[derive(Clone, Copy, Debug)]
pub(super) enum Upkeep {
    Retention = 1,
    Compaction = 2,
    Flush = 4,
}

const ALL: u8 = Upkeep::Retention as u8 | Upkeep::Compaction as u8 | Upkeep::Flush as u8;

/// Which work the program has not run so far.
#[derive(Debug)]
pub(super) struct Unattended {
    /// The kinds of [`Upkeep`] that have neither run nor been warned about.
    pending: AtomicU8,
    /// The kinds of [`Upkeep`] that have completed a pass, or been warned about.
    completed: AtomicU8,
    /// The obstacles that were reported, with their topic. `None` if this manager reports none.
    reported: Option<Mutex<SortedSet<(String, Cause)>>>,
    /// When background work would have run retention twice, in monotonic time.
    overdue_at: TimestampMs,
    /// The first compacted log that rolled.
    uncompacted: Mutex<Option<TopicPartition>>,
    context: Arc<Context>,
}

impl Unattended {
    pub(super) fn new(config: &Resolved, context: &Arc<Context>) -> Arc<Self> {
        let broker = &config.broker;
        let grace_ms = broker
            .initial_task_delay_ms
            .saturating_add(broker.retention_check_interval_ms);
        let unattended = Self {
            // A command does one job, and leaves the rest to the owner of the logs.
            pending: AtomicU8::new(if config.purpose() == Purpose::Program {
                ALL
            } else {
                0
            }),
            completed: AtomicU8::new(0),
            reported: config.is_owners().then(Mutex::default),
            overdue_at: TimestampMs(context.clock().monotonic().0.saturating_add(grace_ms)),
            uncompacted: Mutex::default(),
            context: Arc::clone(context),
        };
        if broker.retention_on_roll {
            unattended.note_pass(Upkeep::Retention);
        }
        if !broker.cleaner.enable || broker.dir_max_bytes.is_some() {
            unattended.note_pass(Upkeep::Compaction);
        }
        Arc::new(unattended)
    }

    /// Records that the program runs this work. Returns whether it was unattended until now.
    pub(super) fn note(&self, upkeep: Upkeep) -> bool {
        self.pending.fetch_and(!(upkeep as u8), Ordering::SeqCst) & upkeep as u8 != 0
    }

    /// As [`Self::note`], for work that has also had time for a whole pass.
    pub(super) fn note_pass(&self, upkeep: Upkeep) {
        self.note(upkeep);
        self.completed.fetch_or(upkeep as u8, Ordering::SeqCst);
    }

    /// Checks a log on which retention has just run.
    pub(super) fn check_limits(&self, log: &Log) {
        if self.reports(log) {
            for obstacle in obstacles::after_retention(log) {
                self.report(log, obstacle);
            }
        }
    }

    /// Checks a log whose retention was skipped because its cleaning is paused.
    pub(super) fn check_paused(&self, log: &Log) {
        if let Some(problem) = obstacles::size_excess(log, &log.config()) {
            let reason =
                "it is being moved or its cleaning is paused; retention resumes afterwards";
            self.report(log, Obstacle::new(Cause::Pause, &problem, reason));
        }
    }

    /// Checks a log of a program that is closing. Background work may never have had time for it. `first_dirty` returns its cleaner
    /// checkpoint.
    pub(super) fn check_short_run(&self, log: &Log, first_dirty: impl Fn() -> Option<Offset>) {
        let (config, appended) = (log.config(), log.counts().bytes_in);
        if appended == 0 || !config.deletion.is_managed || !self.reports(log) {
            return;
        }
        let lacks_pass = |upkeep: Upkeep| self.completed.load(Ordering::SeqCst) & upkeep as u8 == 0;
        if lacks_pass(Upkeep::Retention) && !config.rules.retains_on_roll {
            // Nothing has read this timestamp yet. A failure to read it will be reported by the pass that needs it.
            let oldest = || log.segments().first()?.largest_timestamp().ok();
            let age_excess = || obstacles::age_excess(log, &config, oldest()?);
            let problem = obstacles::size_excess(log, &config)
                .or_else(|| config.stated_retention_ms().and_then(|_| age_excess()));
            if let Some(problem) = problem {
                let reason = "this run ended before the first pass of retention; set klog.defaults=application or \
                              klog.retention.on.roll=true, or lower log.initial.task.delay.ms";
                self.report(log, Obstacle::new(Cause::ShortRuns, &problem, reason));
            } else if let Some(obstacle) = obstacles::of_active_segment(log, &config) {
                self.report(log, obstacle);
            }
        }
        if lacks_pass(Upkeep::Compaction) && config.cleanup_policy.compact {
            let segments = log.segments();
            let dirty = segments.from_floor(first_dirty().unwrap_or(Offset::ZERO));
            let closed = dirty.iter().rev().skip(1);
            let dirty_bytes: u64 = closed.map(|segment| segment.size_bytes()).sum();
            let other_bytes = log.size_bytes().saturating_sub(dirty_bytes);
            // The next run may still clean what this one has appended.
            let is_behind = dirty_bytes > 2 * other_bytes + COMPACTED_SLACK_BYTES + appended;
            // This log promises a bound, and was too large to be compacted at the close.
            let is_near_bound =
                config.rules.has_prompt_upkeep && dirty_bytes > other_bytes + COMPACTED_SLACK_BYTES;
            if is_behind || is_near_bound {
                let problem = format!("{dirty_bytes} bytes of the log are not compacted");
                let reason = "this run ended before the cleaner completed a pass; call klog_clean before the close";
                self.report(log, Obstacle::new(Cause::ShortRuns, &problem, reason));
            }
        }
    }

    /// Forgets the warnings about a deleted topic, so that the next topic of that name gets its own.
    pub(super) fn forget_topic(&self, topic: &str) {
        if let Some(reported) = &self.reported {
            reported.lock().retain(|(name, _)| name != topic);
        }
        self.uncompacted
            .lock()
            .take_if(|partition| *partition.topic == *topic);
    }

    fn reports(&self, log: &Log) -> bool {
        self.reported.is_some() && !log.config().rules.leaves_warnings_to_store
    }

    fn report(&self, log: &Log, obstacle: Obstacle) {
        let partition = log.partition();
        let key = (partition.topic.to_string(), obstacle.cause);
        if self
            .reported
            .as_ref()
            .is_some_and(|all| all.lock().insert(key))
        {
            self.context.emit(EventKind::Config, |event| Event {
                partition: Some(partition.clone()),
                text: obstacle.text,
                ..event
            });
        }
    }

    /// Records that the program ticks, or has a background thread.
    pub(super) fn note_all(&self) {
        self.pending.store(0, Ordering::SeqCst);
    }

    pub(super) fn check_rolled(&self, log: &Log) {
        let config = log.config();
        if config.cleanup_policy.compact && config.deletion.is_managed {
            let mut first = self.uncompacted.lock();
            first.get_or_insert_with(|| log.partition().clone());
        }
        if self.lacks(Upkeep::Retention)
            && config.cleanup_policy.delete
            && config.deletion.size.is_none()
            && config.refuses_above.is_none()
            && !config.rules.retains_on_roll
            && let Some(limit) = config
                .retention_bytes
                .filter(|&limit| log.size_bytes() > limit)
        {
            let problem = format!("the log exceeds retention.bytes={limit}");
            self.warn(Upkeep::Retention, log.partition(), &problem);
        }
        if self.context.clock().monotonic() >= self.overdue_at {
            self.check_expired(log);
            self.check_compaction();
        }
    }

    /// Checks what a program that is closing has left undone in the logs that it appended to.
    pub(super) fn check_at_close(&self, logs: &[Arc<Log>]) {
        for log in logs.iter().filter(|log| log.counts().bytes_in > 0) {
            self.check_expired(log);
        }
        self.check_compaction();
        self.check_flush();
    }

    pub(super) fn check_flush(&self) {
        if self.lacks(Upkeep::Flush)
            && let Some((due, partition)) = self.context.syncs().first_flush()
            && self.context.clock().monotonic().0.saturating_sub(due.0) > FLUSH_GRACE_MS
        {
            self.warn(Upkeep::Flush, &partition, "flush.ms has passed");
        }
    }

    /// Uses only the timestamps that are in memory, because a warning must not cost I/O or hide its failure.
    fn check_expired(&self, log: &Log) {
        let config = log.config();
        if self.lacks(Upkeep::Retention)
            && config.cleanup_policy.delete
            && config.deletion.age.is_none()
            && !config.rules.retains_on_roll
            && let Some(limit) = config.retention_ms
            && let Some(oldest) = log.segments().iter().find_map(|s| s.cached_max_timestamp())
            && log.now().0.saturating_sub(oldest.0) > limit
        {
            let problem = format!("a segment is older than retention.ms={limit}");
            self.warn(Upkeep::Retention, log.partition(), &problem);
        }
    }

    fn check_compaction(&self) {
        if let Some(partition) = self.uncompacted.lock().take() {
            let problem = "the log has cleanup.policy=compact and has rolled";
            self.warn(Upkeep::Compaction, &partition, problem);
        }
    }

    fn lacks(&self, upkeep: Upkeep) -> bool {
        self.pending.load(Ordering::SeqCst) & upkeep as u8 != 0
    }

    fn warn(&self, upkeep: Upkeep, partition: &TopicPartition, problem: &str) {
        if !self.note(upkeep) {
            return;
        }
        self.note_pass(upkeep);
        let (work, alternative) = match upkeep {
            Upkeep::Retention => ("retention", "set klog.retention.on.roll=true"),
            Upkeep::Compaction => ("compaction", "call klog_clean"),
            Upkeep::Flush => ("the flush", "set flush.messages instead"),
        };
        self.context.monitor().events().publish_standing(Event {
            partition: Some(partition.clone()),
            text: format!(
                "{problem}, but nothing runs {work}; {alternative}, enable the background thread or call klog_tick"
            ),
            ..Event::new(EventKind::Config, self.context.clock().now())
        });
    }
}
