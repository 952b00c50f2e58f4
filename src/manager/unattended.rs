//! Warns a program that has configured retention, compaction or `flush.ms`, but runs nothing that enforces it.
//!
//! Each warning is published at most once, and only when the work is overdue, so a program that runs it later is not warned.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

use parking_lot::Mutex;

use super::context::Context;
use crate::config::{Purpose, Resolved};
use crate::log::{Event, EventKind, Log};
use crate::types::{TimestampMs, TopicPartition};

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
            overdue_at: TimestampMs(context.clock().monotonic().0.saturating_add(grace_ms)),
            uncompacted: Mutex::default(),
            context: Arc::clone(context),
        };
        if broker.retention_on_roll {
            unattended.note(Upkeep::Retention);
        }
        if !broker.cleaner.enable || broker.dir_max_bytes.is_some() {
            unattended.note(Upkeep::Compaction);
        }
        Arc::new(unattended)
    }

    /// Records that the program runs this work. Returns whether it was unattended until now.
    pub(super) fn note(&self, upkeep: Upkeep) -> bool {
        self.pending.fetch_and(!(upkeep as u8), Ordering::SeqCst) & upkeep as u8 != 0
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
