//! Warns a program if a limit that it has set cannot be kept, or deletes its records at once. `obstacles.rs` finds the causes.
//!
//! Each cause is reported once for a topic.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::context::Context;
use super::obstacles::{self, COMPACTED_SLACK_BYTES, Cause, Obstacle};
use crate::config::Resolved;
use crate::io::sync::Mutex;
use crate::log::{Event, EventKind, Log, RetentionVerdict};
use crate::types::{Offset, TimestampMs};

#[derive(Debug)]
pub(super) struct LimitWarnings {
    /// Whether this manager is responsible for the limits. A command does one job, and leaves the rest to the owner of the logs.
    runs_upkeep: bool,
    /// Whether the cleaner has completed a pass in this run. It starts as true, which suppresses the warning about short runs, if the
    /// cleaner is disabled or the directories have a size limit.
    has_cleaned: AtomicBool,
    /// The causes that were reported, with their topic.
    reported: Mutex<BTreeSet<(String, Cause)>>,
    context: Arc<Context>,
}

impl LimitWarnings {
    pub(super) fn new(config: &Resolved, context: &Arc<Context>) -> Arc<Self> {
        let broker = &config.broker;
        Arc::new(Self {
            runs_upkeep: config.runs_upkeep(),
            has_cleaned: AtomicBool::new(!broker.cleaner.enable || broker.dir_max_bytes.is_some()),
            reported: Mutex::default(),
            context: Arc::clone(context),
        })
    }

    pub(super) fn note_cleaner_pass(&self) {
        self.has_cleaned.store(true, Ordering::SeqCst);
    }

    /// Reports an append whose newest record, with the timestamp `newest`, is older than `retention.ms` already.
    pub(super) fn report_expired(&self, log: &Log, newest: TimestampMs, limit_ms: i64) {
        let problem =
            format!("appended records have already expired under retention.ms={limit_ms}");
        let reason = format!(
            "that counts from their timestamp, which is {newest}; retention may delete them at once. Raise retention.ms, or set \
             message.timestamp.type=LogAppendTime"
        );
        self.report(log, Obstacle::new(Cause::Expired, &problem, &reason));
    }

    /// Checks a log on which retention has just acted on `verdict`.
    pub(super) fn check_limits(&self, log: &Log, verdict: &RetentionVerdict) {
        if self.should_warn(log) {
            for obstacle in obstacles::after_retention(log, verdict) {
                self.report(log, obstacle);
            }
        }
    }

    /// Checks a log whose retention was skipped because its cleaning is paused.
    pub(super) fn check_paused(&self, log: &Log) {
        if self.should_warn(log)
            && let Some(problem) = obstacles::size_excess(log, &log.config())
        {
            let reason =
                "it is being moved or its cleaning is paused; retention resumes afterwards";
            self.report(log, Obstacle::new(Cause::Pause, &problem, reason));
        }
    }

    /// At the close, warns if a compacted log has grown because the program's runs end before the cleaner completes a pass. `first_dirty`
    /// returns the log's first dirty offset.
    pub(super) fn check_short_run(&self, log: &Log, first_dirty: impl Fn() -> Option<Offset>) {
        let (config, appended) = (log.config(), log.counts().bytes_in);
        if appended == 0 || !config.deletion.is_managed || !self.should_warn(log) {
            return;
        }
        if config.cleanup_policy.compact && !self.has_cleaned.load(Ordering::SeqCst) {
            let segments = log.segments();
            let dirty = segments.from_floor(first_dirty().unwrap_or(Offset::ZERO));
            let closed_dirty = dirty.iter().rev().skip(1);
            let dirty_bytes: u64 = closed_dirty.map(|segment| segment.size_bytes()).sum();
            let other_bytes = log.size_bytes().saturating_sub(dirty_bytes);
            // The dirty part is more than twice the rest, plus slack. What this run has appended is excused, because the next run may still
            // clean it.
            let is_lagging = dirty_bytes > 2 * other_bytes + COMPACTED_SLACK_BYTES + appended;
            // With prompt upkeep, klog promises a bound on the log's size and compacts it at the close. If this much is still dirty, the
            // log was too large for that.
            let is_near_bound =
                config.rules.has_prompt_upkeep && dirty_bytes > other_bytes + COMPACTED_SLACK_BYTES;
            if is_lagging || is_near_bound {
                let problem = format!("{dirty_bytes} bytes of the log are not compacted");
                let reason = "this run ended before the cleaner completed a pass; call klog_clean before the close";
                self.report(log, Obstacle::new(Cause::ShortRuns, &problem, reason));
            }
        }
    }

    /// Forgets the warnings about a deleted topic, so that the next topic of that name gets its own.
    pub(super) fn forget_topic(&self, topic: &str) {
        self.reported.lock().retain(|(name, _)| name != topic);
    }

    /// Whether this manager warns about the log's limits. A store does that itself.
    fn should_warn(&self, log: &Log) -> bool {
        self.runs_upkeep && !log.config().rules.leaves_warnings_to_store
    }

    fn report(&self, log: &Log, obstacle: Obstacle) {
        let partition = log.partition();
        let key = (partition.topic.to_string(), obstacle.cause);
        if self.reported.lock().insert(key) {
            self.context.emit(EventKind::Config, |event| Event {
                partition: Some(partition.clone()),
                text: obstacle.text,
                ..event
            });
        }
    }
}
