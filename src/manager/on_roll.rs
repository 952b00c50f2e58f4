//! Retention without a thread or a tick: `klog.retention.on.roll`, and the warning for a program that has none of them.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::Task;
use super::cleaning::Cleaning;
use super::full_disk::remove_oldest;
use crate::error::{ErrorKind, Result};
use crate::log::{Event, EventKind, Log, Monitor, RollListener};

/// What a manager does after one of its logs has rolled.
#[derive(Debug)]
pub(super) struct OnRoll {
    retains: bool,
    /// Whether the program has neither ticked nor run retention, and has not been warned.
    is_warning_due: AtomicBool,
    cleaning: Arc<Cleaning>,
    monitor: Arc<Monitor>,
}

impl OnRoll {
    pub(super) fn new(
        retains: bool,
        cleaning: &Arc<Cleaning>,
        monitor: &Arc<Monitor>,
    ) -> Arc<Self> {
        Arc::new(Self {
            retains,
            is_warning_due: AtomicBool::new(!retains),
            cleaning: Arc::clone(cleaning),
            monitor: Arc::clone(monitor),
        })
    }

    /// Notes that the program ticks, or runs retention itself.
    pub(super) fn note_upkeep(&self) {
        self.is_warning_due.store(false, Ordering::SeqCst);
    }

    /// Applies retention if the key is set. A failure is an event, because the open or the append has succeeded.
    pub(super) fn retain(&self, log: &Log) {
        if self.retains
            && log.config().rules.is_managed
            && let Some(Err(e)) = self
                .cleaning
                .if_free(log.partition(), || remove_expired(log))
            && !matches!(
                e.kind(),
                ErrorKind::Closed | ErrorKind::UnknownTopicOrPartition
            )
        {
            let text = format!("{}: {e}", Task::Retention.name());
            let event = Event {
                status: Some(e.kind()),
                ..self.event(EventKind::TaskFailed, log, text)
            };
            self.monitor.events().publish(event.kind, || event);
        }
    }

    fn event(&self, kind: EventKind, log: &Log, text: String) -> Event {
        Event {
            partition: Some(log.partition().clone()),
            text,
            ..Event::new(kind, self.monitor.now())
        }
    }
}

impl RollListener for OnRoll {
    fn rolled(&self, log: &Log) {
        self.retain(log);
        let config = log.config();
        if self.is_warning_due.load(Ordering::SeqCst)
            && config.cleanup_policy.delete
            && config.rules.size.is_none()
            && let Some(limit) = config
                .retention_bytes
                .filter(|&limit| log.size_bytes() > limit)
            && self.is_warning_due.swap(false, Ordering::SeqCst)
        {
            let text = format!(
                "the log exceeds retention.bytes={limit}, but nothing runs retention; set klog.retention.on.roll=true, \
                 enable the background thread or call klog_tick"
            );
            self.monitor
                .events()
                .publish_standing(self.event(EventKind::Config, log, text));
        }
    }
}

fn remove_expired(log: &Log) -> Result<()> {
    let expired = log.expired_under(&log.config().in_background())?;
    log.warn_of_unconsumed(expired.log_start);
    for _ in 0..expired.segments {
        log.deferring(|| remove_oldest(log, expired.log_start))?;
    }
    log.end_retention();
    Ok(())
}
