//! Limits the rate of the cleaner's reads and writes.
//!
//! All cleaner threads share one schedule. A thread *books* the time that its bytes take at the configured rate, after all earlier
//! bookings, and sleeps until its own booking ends. It holds no lock while it sleeps, so each pass can be stopped independently. A stopped
//! pass does not return its booking, so that time delays the next pass.

use std::sync::Arc;
use std::time::Duration;

use crate::error::Result;
use crate::io::sync::Mutex;
use crate::io::{Clock, Stopwatch, thread};

/// A pass that was slower than the rate gets credit for at most this much of the unused time. It is Kafka's check interval.
const CATCH_UP_MAX: Duration = Duration::from_millis(300);
/// The longest single sleep. Cancellation has to be polled, so a long pause is divided into short sleeps.
const SLEEP_MAX: Duration = Duration::from_millis(20);

/// Delays threads so that together they stay below a rate.
#[derive(Debug)]
pub struct Throttle {
    bytes_per_second: f64,
    /// All times in the schedule are measured from this instant.
    origin: Stopwatch,
    /// The end of the last booking.
    booked_until: Mutex<Duration>,
    /// The total time that all threads have waited.
    waited: Mutex<Duration>,
}

impl Throttle {
    /// Returns `None` if the rate means no limit: it is not positive, or is huge. The throttle protects a real disk, so it uses real
    /// time and ignores `_clock`, which may be simulated.
    #[must_use]
    pub fn new(bytes_per_second: f64, _clock: &Arc<dyn Clock>) -> Option<Self> {
        // Kafka's default is the largest double.
        let is_limit = bytes_per_second > 0.0 && bytes_per_second < 1e15;
        is_limit.then(|| Self {
            bytes_per_second,
            origin: Stopwatch::start(),
            booked_until: Mutex::default(),
            waited: Mutex::default(),
        })
    }

    /// Returns the total time that all threads have waited.
    #[must_use]
    pub fn waited(&self) -> Duration {
        *self.waited.lock()
    }

    /// Counts bytes that were read or written, and waits until the rate allows them.
    pub fn passed(&self, bytes: u64) {
        // There is no pass, so the age of the throttle is used. The closure never fails, so neither does the call.
        let _ = self.pause(bytes, self.origin.elapsed(), &|| Ok(true));
    }

    /// As [`Self::passed`], for a pass that has been running for `age`. Stops waiting when `keeps_waiting` returns false or fails.
    /// Returns the time waited.
    pub(super) fn pause(
        &self,
        bytes: u64,
        age: Duration,
        keeps_waiting: &dyn Fn() -> Result<bool>,
    ) -> Result<Duration> {
        let began = self.origin.elapsed();
        let due = self.book(bytes, began, age);
        let mut now = began;
        while now < due && keeps_waiting()? {
            thread::sleep(due.saturating_sub(now).min(SLEEP_MAX));
            now = self.origin.elapsed();
        }
        let waited = now.saturating_sub(began);
        *self.waited.lock() += waited;
        Ok(waited)
    }

    /// Books `bytes` for a pass that has been running for `age`, and returns the time at which the rate allows them. Idle time before
    /// the pass started earns no credit, because short passes would otherwise never wait.
    #[allow(clippy::cast_precision_loss, reason = "bytes are far below 2^52")]
    fn book(&self, bytes: u64, now: Duration, age: Duration) -> Duration {
        let seconds = bytes as f64 / self.bytes_per_second;
        let cost = Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX);
        // The booking may start in the past, which credits the pass with time that it has not used. It never starts before the previous
        // booking ends.
        let earliest = now.saturating_sub(age.min(CATCH_UP_MAX));
        let mut booked_until = self.booked_until.lock();
        *booked_until = earliest.max(*booked_until).saturating_add(cost);
        *booked_until
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn throttle(rate: f64) -> Option<Throttle> {
        let clock: Arc<dyn Clock> = Arc::new(crate::io::SystemClock);
        Throttle::new(rate, &clock)
    }

    /// Returns how long a pass that has been running for `age_ms` must wait for `bytes` at the time `now_ms`.
    fn pause_ms(throttle: &Throttle, bytes: u64, now_ms: u64, age_ms: u64) -> u128 {
        let now = Duration::from_millis(now_ms);
        let due = throttle.book(bytes, now, Duration::from_millis(age_ms));
        due.saturating_sub(now).as_millis()
    }

    #[test]
    fn cleaner_md_3_12_a_pass_waits_until_the_rate_allows_its_bytes() {
        // One byte takes 1 ms. Each case uses a new throttle, and a pass that has been running for `ms`.
        let pause = |bytes, ms| pause_ms(&throttle(1000.0).unwrap(), bytes, ms, ms);
        assert_eq!(pause(250, 150), 100);
        assert_eq!(pause(250, 250), 0);
        assert_eq!(pause(250, 900), 0);
        // Only 300 of the 900 ms count as credit.
        assert_eq!(pause(500, 900), 200);
    }

    #[test]
    fn idle_time_earns_no_credit_and_a_stopped_pass_delays_the_next() {
        let throttle = throttle(1000.0).unwrap();
        assert_eq!(pause_ms(&throttle, 125, 60_000, 0), 125);
        assert_eq!(pause_ms(&throttle, 5000, 70_000, 0), 5000);
        // The previous pass has booked the time up to 75,000 ms.
        assert_eq!(pause_ms(&throttle, 0, 71_000, 0), 4000);
    }

    #[test]
    fn the_lowest_rate_does_not_overflow() {
        let throttle = throttle(f64::MIN_POSITIVE).unwrap();
        for _ in 0..2 {
            assert_eq!(pause_ms(&throttle, 1, 0, 0), Duration::MAX.as_millis());
        }
    }

    #[test]
    fn kafkas_default_rate_and_a_rate_of_zero_mean_no_limit() {
        assert!(throttle(f64::MAX).is_none());
        assert!(throttle(0.0).is_none());
        assert!(throttle(1e6).is_some());
    }
}
