//! Tells when the handlers of a group have waited too long for space that only its jobs can free.

use crate::types::TimestampMs;

/// A refused send is repeated several times a second, so it no longer waits after this long without a refusal.
const STALL_MS: i64 = 5000;

pub(super) const STALLED: &str = "handlers wait to send, but only their own jobs can free space, so a send fails every 5 seconds and its job is postponed; raise the limit, or send in the job's transaction";

/// The refusals since a job of the group last finished. Times are on the monotonic clock.
#[derive(Default)]
pub(super) struct Stall {
    /// The first refusal, or the last failure.
    since_ms: i64,
    last_ms: Option<i64>,
    has_failed_a_send: bool,
}

impl Stall {
    fn lasts(&self, now: TimestampMs) -> bool {
        self.last_ms
            .is_some_and(|last_ms| now.0 - last_ms < STALL_MS)
    }

    /// Returns whether a send should fail.
    pub(super) fn note_refusal(&mut self, now: TimestampMs) -> bool {
        if !self.lasts(now) {
            self.since_ms = now.0;
            self.has_failed_a_send = false;
        }
        self.last_ms = Some(now.0);
        now.0 - self.since_ms >= STALL_MS
    }

    /// Starts the next wait. Returns false if another send has done that, or a job has finished.
    pub(super) fn end(&mut self, now: TimestampMs) -> bool {
        let is_due = self.lasts(now) && now.0 - self.since_ms >= STALL_MS;
        if is_due {
            self.since_ms = now.0;
            self.has_failed_a_send = true;
        }
        is_due
    }

    /// For the status.
    pub(super) fn reason(&self, now: TimestampMs) -> Option<String> {
        (self.has_failed_a_send && self.lasts(now)).then(|| STALLED.to_owned())
    }
}
