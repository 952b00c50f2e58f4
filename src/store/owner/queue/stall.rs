//! Tells when the handlers of a group have waited too long for space that only its jobs can free.
//!
//! A handler that waits for space cannot finish its job, and only finished jobs free a queue's space. If no job of the group
//! finishes for five seconds while its writes are being refused, the group has *stalled*, and the write's caller is told.

use crate::types::TimestampMs;

/// A refused send is repeated several times a second, so it no longer waits after this long without a refusal.
const STALL_MS: i64 = 5000;

pub(crate) const STALLED: &str = "handlers wait to send, but only their own jobs can free space, so a send fails every 5 seconds and its job is postponed; raise the limit, or send in the job's transaction";

pub(crate) const TRANSACTIONS_WAIT: &str = "transactions wait for space, but only the jobs of their own queue can free any; raise the limit, or store less for each job";

/// The refusals since a job of the group last finished. Times are on the monotonic clock.
#[derive(Default)]
pub(crate) struct Stall {
    /// The first refusal, or the end of the last wait.
    since_ms: i64,
    /// The latest refusal.
    last_ms: Option<i64>,
    /// What the last wait was for, once one has ended.
    reason: Option<&'static str>,
}

impl Stall {
    fn lasts(&self, now: TimestampMs) -> bool {
        self.last_ms
            .is_some_and(|last_ms| now.0 - last_ms < STALL_MS)
    }

    /// Returns whether the wait has lasted long enough to be ended.
    pub(crate) fn note_refusal(&mut self, now: TimestampMs) -> bool {
        if !self.lasts(now) {
            self.since_ms = now.0;
            self.reason = None;
        }
        self.last_ms = Some(now.0);
        now.0 - self.since_ms >= STALL_MS
    }

    /// Starts the next wait. Returns false if another write has done that, or a job has finished.
    pub(crate) fn end(&mut self, now: TimestampMs, reason: &'static str) -> bool {
        let is_due = self.lasts(now) && now.0 - self.since_ms >= STALL_MS;
        if is_due {
            self.since_ms = now.0;
            self.reason = Some(reason);
        }
        is_due
    }

    /// For the status.
    pub(super) fn reason(&self, now: TimestampMs) -> Option<String> {
        self.reason.filter(|_| self.lasts(now)).map(str::to_owned)
    }
}
