//! The growing delay between attempts to repair something that keeps failing.

use crate::error::Error;
use crate::types::TimestampMs;

/// The delay after the second failure. Each later one doubles it. The first is repaired at once.
const DELAY_MS_MIN: i64 = 50;
const DELAY_MS_MAX: i64 = 5000;
/// A failure that comes this long after the previous one counts as the first.
const FORGET_MS: i64 = 60_000;

/// All times are monotonic.
#[derive(Default)]
pub(super) struct Backoff {
    failures: u32,
    last: Option<(Error, TimestampMs)>,
}

impl Backoff {
    /// Records a failure. Returns whether to warn of it, which is true ever more seldom.
    pub(super) fn fail(&mut self, error: Error, now: TimestampMs) -> bool {
        let earlier = self.last.replace((error, now));
        let is_recent = earlier.is_some_and(|(_, at)| now.0 - at.0 < FORGET_MS);
        self.failures = if is_recent {
            self.failures.saturating_add(1)
        } else {
            1
        };
        self.failures.is_power_of_two()
    }

    /// The last failure, while the next attempt is not due.
    pub(super) fn pending(&self, now: TimestampMs) -> Option<&Error> {
        let (error, at) = self.last.as_ref()?;
        let doublings = self.failures.checked_sub(2)?;
        let delay_ms = (DELAY_MS_MIN << doublings.min(16)).min(DELAY_MS_MAX);
        (now.0 - at.0 < delay_ms).then_some(error)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_grows_to_a_bound_and_starts_again_after_a_quiet_minute() {
        let mut backoff = Backoff::default();
        let mut now = TimestampMs(0);
        let mut delay_after = |quiet_ms: i64| {
            now.0 += quiet_ms;
            backoff.fail(Error::corrupt("failed"), now);
            let start = now.0;
            while backoff.pending(now).is_some() {
                now.0 += 1;
            }
            now.0 - start
        };
        let delays = [0; 10].map(&mut delay_after);
        assert_eq!(delays, [0, 50, 100, 200, 400, 800, 1600, 3200, 5000, 5000]);
        assert_eq!(delay_after(FORGET_MS), 0);
    }
}
