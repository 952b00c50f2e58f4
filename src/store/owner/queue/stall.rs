//! Detects when the handlers of a group have waited too long for space that only its jobs can free.
//!
//! A *handler* is the application code that a worker runs for a *job*, one record of a queue. A full store refuses the handler's writes,
//! which then wait and are repeated. But a waiting handler cannot finish its job, and only finished jobs free a queue's space.
//!
//! If no job of the group finishes for five seconds while its writes are being refused, the group has *stalled*. One waiting send then
//! fails, or a waiting transaction causes a warning, and the next five seconds begin.

use std::time::Duration;

use crate::types::TimestampMs;

/// How long refusals must continue before the group has stalled. A waiting write is repeated several times a second, so this long without a
/// refusal also means that no write waits any more.
const STALL_MS: i64 = 5000;
pub(super) const POSTPONEMENT_MS_MIN: i64 = 100;
/// Below `STALL_MS`, so that the stall lasts while its jobs are postponed.
pub(super) const POSTPONEMENT_MS_MAX: i64 = 4000;

pub(crate) const STALLED: &str = "handlers wait to send, but only their own jobs can free space, so a send fails every 5 seconds and its job is postponed; raise the limit, or send in the job's transaction";

pub(crate) const TRANSACTIONS_WAIT: &str = "transactions wait for space, but only the jobs of their own queue can free any; raise the limit, or store less for each job";

pub(crate) const GIVES_WAY: &str = "other groups still need this job, so its write fails and its job is postponed in favour of those that free space";

const HANDLERS_WAIT: &str = "handlers wait for space that other jobs hold; run the workers of every group, raise the limit, or send in the job's transaction and no more than it frees";

/// The refusals since a job of the group last finished. Times are on the monotonic clock.
#[derive(Default)]
pub(crate) struct Stall {
    /// When the current wait began: at the first refusal, or when the last stall was reported.
    since_ms: i64,
    /// The first refusal.
    first_ms: i64,
    /// The latest refusal.
    last_ms: Option<i64>,
    /// The text of the last stall that was reported: [`STALLED`] or [`TRANSACTIONS_WAIT`].
    reason: Option<&'static str>,
}

impl Stall {
    /// Whether writes are still being refused.
    fn lasts(&self, now: TimestampMs) -> bool {
        self.last_ms
            .is_some_and(|last_ms| now.0 - last_ms < STALL_MS)
    }

    /// Whether writes have been refused for five seconds or more, and still are.
    pub(crate) fn is_long(&self, now: TimestampMs) -> bool {
        self.has_lasted(now, STALL_MS)
    }

    pub(crate) fn has_lasted(&self, now: TimestampMs, ms: i64) -> bool {
        self.lasts(now) && self.last_ms >= Some(self.first_ms + ms)
    }

    /// Records a refused write. Returns whether the group has stalled, in which case the caller calls [`Self::end`].
    pub(crate) fn note_refusal(&mut self, now: TimestampMs) -> bool {
        if !self.lasts(now) {
            self.since_ms = now.0;
            self.first_ms = now.0;
            self.reason = None;
        }
        self.last_ms = Some(now.0);
        now.0 - self.since_ms >= STALL_MS
    }

    /// Records a stall with its `reason`, and starts the next wait. Returns whether the caller should report the stall. That is false if
    /// another write has already reported it, or a job has finished meanwhile.
    pub(crate) fn end(&mut self, now: TimestampMs, reason: &'static str) -> bool {
        let is_due = self.lasts(now) && now.0 - self.since_ms >= STALL_MS;
        if is_due {
            self.since_ms = now.0;
            self.reason = Some(reason);
        }
        is_due
    }

    /// For how long a job whose output was refused makes way for the others. That grows while no job finishes, so that the handlers do
    /// not run again and again in vain.
    pub(super) fn postponement(&self) -> Duration {
        let waited_ms = self.last_ms.unwrap_or(self.first_ms) - self.first_ms;
        Duration::from_millis(
            waited_ms
                .clamp(POSTPONEMENT_MS_MIN, POSTPONEMENT_MS_MAX)
                .unsigned_abs(),
        )
    }

    /// The reason of the last stall, for as long as writes are still being refused.
    pub(super) fn reason(&self, now: TimestampMs) -> Option<String> {
        let reason = self.reason.or(self.is_long(now).then_some(HANDLERS_WAIT));
        reason.filter(|_| self.lasts(now)).map(str::to_owned)
    }
}
