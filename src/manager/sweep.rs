//! Removes deleted segments and logs once `file.delete.delay.ms` has passed.
//!
//! A tick does that on time. A program that never ticks relies on its other calls: each one that deletes files also removes
//! those that are due, and so do rolls, checkpoints and the close.

use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Weak};

use super::context::Context;
use super::dirs::Dirs;
use super::registry::{Registry, for_each};
use super::{Pass, Task};
use crate::config::Resolved;
use crate::error::{ErrorKind, Result};
use crate::types::TimestampMs;

/// A roll leaves files to the next tick for this long, because its append would wait for the removal.
const ROLL_GRACE_MS: i64 = 2000;

#[derive(Debug)]
pub(super) struct Sweep {
    /// The default `file.delete.delay.ms`, which applies to deleted logs.
    delay_ms: AtomicI64,
    context: Arc<Context>,
    /// Both are weak, because the logs refer to this part.
    registry: Weak<Registry>,
    dirs: Weak<Dirs>,
}

impl Sweep {
    pub(super) fn new(
        config: &Resolved,
        context: &Arc<Context>,
        registry: &Arc<Registry>,
        dirs: &Arc<Dirs>,
    ) -> Arc<Self> {
        Arc::new(Self {
            delay_ms: AtomicI64::new(config.default_log_config().file_delete_delay_ms),
            context: Arc::clone(context),
            registry: Arc::downgrade(registry),
            dirs: Arc::downgrade(dirs),
        })
    }

    /// Adopts the `file.delete.delay.ms` of a changed configuration.
    pub(super) fn reconfigure(&self, config: &Resolved) {
        let delay_ms = config.default_log_config().file_delete_delay_ms;
        self.delay_ms.store(delay_ms, Ordering::SeqCst);
    }

    /// Removes the `.deleted` files that are due at `now`. Returns when the next ones are, or the first failure after trying
    /// all logs. Times are monotonic.
    pub(super) fn remove_segments(&self, now: TimestampMs) -> Result<Option<TimestampMs>> {
        let (removals, registry) = (self.context.shared().removals(), self.registry.upgrade());
        let due = removals.take_due(now).into_iter();
        let logs = due.filter_map(|partition| registry.as_ref()?.log(&partition).ok());
        // `resume` first completes a swap or a truncation that has failed halfway.
        for_each(logs, |log| log.resume().and(log.remove_due(now)).map(drop))?;
        Ok(removals.next_due())
    }

    /// As [`Self::remove_segments`], for the directories of deleted logs.
    pub(super) fn remove_logs(&self, now: TimestampMs) -> Result<Option<TimestampMs>> {
        let delay_ms = self.delay_ms.load(Ordering::SeqCst);
        self.dirs.upgrade().map_or(Ok(None), |dirs| {
            dirs.deletions().remove_due(&self.context, delay_ms, now)
        })
    }

    /// Removes what is due, and passes on the `outcome` of the call that has just ended. The caller holds no lock.
    pub(super) fn after<T>(&self, outcome: T) -> T {
        self.remove_overdue(0);
        outcome
    }

    /// As [`Self::after`], except after a dry run.
    pub(super) fn after_pass<T>(&self, pass: Pass, outcome: T) -> T {
        match pass {
            Pass::Apply => self.after(outcome),
            Pass::DryRun => outcome,
        }
    }

    pub(super) fn after_roll(&self) {
        self.remove_overdue(ROLL_GRACE_MS);
    }

    /// Removes the segments and logs that have been due for at least `by_ms`. A failure is an event, because the caller's own work is done.
    /// The next call tries again.
    fn remove_overdue(&self, by_ms: i64) {
        if self.context.check_writable().is_err() {
            return;
        }
        let now = TimestampMs(self.context.clock().monotonic().0.saturating_sub(by_ms));
        for (task, outcome) in [
            (Task::DeleteFiles, self.remove_segments(now)),
            (Task::DeleteLogs, self.remove_logs(now)),
        ] {
            if let Err(error) = outcome
                && error.kind() != ErrorKind::Closed
            {
                self.context.emit_task_failed(task, &error);
            }
        }
    }
}
