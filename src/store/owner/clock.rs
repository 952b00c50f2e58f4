//! How the due times of timers and of delayed jobs depend on the clocks.
//!
//! A due time is on the wall clock, because it must outlast the process. That clock can be wrong, so three rules apply:
//!
//! 1. A stored due time is never replaced because of what the clock shows.
//! 2. A clock is *suspect* for a due time if it shows hours less than the moment at which that time was computed. One of the two
//!    readings is wrong, and nothing says which. So a *provisional* time is computed from the present clock, and stored beside the
//!    due time. It counts until the clock has [*returned*](has_returned) to that moment.
//! 3. A delay or an interval also ends once its whole length has elapsed on the monotonic clock since this owner first saw it.

use crate::store::owner::context::Context;

/// A clock that is further behind is suspect, as in cron. A smaller step back only delays.
const SUSPECT_MS: i64 = 3 * 3_600_000;
/// A sleeping machine's wall clock jumps too, so only a step beyond this shows that the clock was wrong.
const FAR_STEP_MS: i64 = 30 * 24 * 3_600_000;
/// The two clocks are not read at the same instant, so a smaller change of their difference is not a step.
const STEP_MS_MIN: i64 = 1000;

/// One moment on each clock.
#[derive(Clone, Copy, Debug, Default)]
#[expect(clippy::struct_field_names, reason = "the postfix is their unit")]
pub(crate) struct Now {
    pub(crate) wall_ms: i64,
    pub(crate) monotonic_ms: i64,
    /// The clock of the time limits, which leaves out the owner's stalls.
    pub(crate) handler_ms: i64,
}

/// When this owner first saw a delay, in seconds of the monotonic clock. It is rounded up, so that no delay ends early, and takes four
/// bytes, because a million delays may be pending.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct FirstSeen(u32);

impl Now {
    pub(crate) fn of(context: &Context) -> Self {
        let (wall_ms, monotonic_ms) = (context.now().0, context.monotonic().0);
        Self {
            wall_ms,
            monotonic_ms,
            handler_ms: context.handler_clock().at(monotonic_ms),
        }
    }

    /// Whether the clock is suspect for a time that was computed at `computed_ms`.
    pub(crate) fn is_suspect_for(self, computed_ms: i64) -> bool {
        computed_ms > self.wall_ms.saturating_add(SUSPECT_MS)
    }

    pub(crate) fn first_seen(self) -> FirstSeen {
        let seconds = self.monotonic_ms.max(0).unsigned_abs().div_ceil(1000);
        FirstSeen(seconds.try_into().unwrap_or(u32::MAX))
    }

    /// What the wall clock will show, without another step, once `length_ms` have elapsed since a delay was first seen.
    pub(crate) fn elapsed_at(self, seen: FirstSeen, length_ms: i64) -> i64 {
        if seen.0 == u32::MAX {
            return i64::MAX;
        }
        // Both clocks are rounded down, so their difference may be a millisecond too small.
        let seen_ms = i64::from(seen.0) * 1000 + self.difference_ms() + 1;
        seen_ms.saturating_add(length_ms)
    }

    fn difference_ms(self) -> i64 {
        self.wall_ms.saturating_sub(self.monotonic_ms)
    }
}

/// Whether the clock is back at `original_ms`, for which it was suspect when it showed `provisional_ms`.
///
/// A clock that runs towards that moment has returned once it gets there, so that a frequent schedule does not stop for the last hours.
/// One that jumps has returned once it is no longer suspect, because the first reading may have been a little fast.
pub(crate) fn has_returned(wall_ms: i64, original_ms: i64, provisional_ms: i64) -> bool {
    let is_near = |time_ms: i64, margin_ms| original_ms <= time_ms.saturating_add(margin_ms);
    is_near(wall_ms, 0) || is_near(wall_ms, SUSPECT_MS) && !is_near(provisional_ms, 2 * SUSPECT_MS)
}

/// A change of the wall clock. An index by wall time must be sorted again after it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// By over a month. A suspect clock that does this was wrong, so a provisional time from it would end a delay early.
    FarForward,
    Other,
}

/// Notices the steps of the wall clock.
#[derive(Debug, Default)]
pub(crate) struct StepDetector {
    /// The reading after the last step. Small changes add up against it.
    baseline: Option<Now>,
    latest_wall_ms: i64,
}

impl StepDetector {
    /// The step since the previous reading, if there was one.
    pub(crate) fn observe(&mut self, now: Now) -> Option<Step> {
        let baseline = self.baseline.get_or_insert(now);
        let step_ms = now.difference_ms().saturating_sub(baseline.difference_ms());
        // A program's own `Clock` may have no separate monotonic time.
        let has_gone_back = std::mem::replace(&mut self.latest_wall_ms, now.wall_ms) > now.wall_ms;
        if step_ms.saturating_abs() < STEP_MS_MIN && !has_gone_back {
            return None;
        }
        *baseline = now;
        Some(if step_ms > FAR_STEP_MS {
            Step::FarForward
        } else {
            Step::Other
        })
    }
}
