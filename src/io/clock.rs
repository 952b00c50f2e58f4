//! Wall time as a seam, so that tests and `klog_tick` decide what time it is.

use std::fmt::Debug;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Instant;

use once_cell::race::OnceBox;

use crate::types::TimestampMs;

/// Tells the wall time.
pub trait Clock: Send + Sync + Debug {
    /// Milliseconds since 1970-01-01 UTC.
    fn now(&self) -> TimestampMs;

    /// Milliseconds since an arbitrary origin, unaffected by steps of the wall clock. Schedules and timeouts use it.
    /// Defaults to [`Self::now`], so that a manual clock drives both.
    fn monotonic(&self) -> TimestampMs {
        self.now()
    }
}

/// How far the wall time of `clock` is ahead of its monotonic time, in milliseconds.
pub(crate) fn wall_offset_ms(clock: &dyn Clock) -> i64 {
    clock.now().0.saturating_sub(clock.monotonic().0)
}

/// Converts a monotonic time to wall time, for a caller.
pub(crate) fn wall_time(clock: &dyn Clock, monotonic: TimestampMs) -> TimestampMs {
    TimestampMs(monotonic.0.saturating_add(wall_offset_ms(clock)))
}

/// The system's clock.
#[derive(Clone, Copy, Debug, Default)]
pub struct SystemClock;

impl Clock for SystemClock {
    fn now(&self) -> TimestampMs {
        // Every append reads the clock, and `SystemTime` doubles the cost with its conversions.
        let mut time = libc::timespec {
            tv_sec: 0,
            tv_nsec: 0,
        };
        // SAFETY: the call only writes the struct, and cannot fail for this clock.
        unsafe { libc::clock_gettime(libc::CLOCK_REALTIME, &raw mut time) };
        // A clock before 1970 reads as 0: record timestamps below 0 do not exist.
        TimestampMs(
            time.tv_sec
                .saturating_mul(1000)
                .saturating_add(time.tv_nsec / 1_000_000)
                .max(0),
        )
    }

    fn monotonic(&self) -> TimestampMs {
        static ORIGIN: OnceBox<Instant> = OnceBox::new();
        let since = ORIGIN.get_or_init(|| Box::new(Instant::now())).elapsed();
        TimestampMs(i64::try_from(since.as_millis()).unwrap_or(i64::MAX))
    }
}

/// A clock that stands still until it is moved.
#[derive(Debug, Default)]
pub struct ManualClock(AtomicI64);

impl ManualClock {
    /// A clock that shows `now`.
    #[must_use]
    pub fn new(now: TimestampMs) -> Self {
        Self(AtomicI64::new(now.0))
    }

    /// Sets the time, forwards or backwards.
    pub fn set(&self, now: TimestampMs) {
        self.0.store(now.0, Ordering::SeqCst);
    }

    /// Moves the time by `ms`.
    pub fn advance(&self, ms: i64) {
        self.0.fetch_add(ms, Ordering::SeqCst);
    }
}

impl Clock for ManualClock {
    fn now(&self) -> TimestampMs {
        TimestampMs(self.0.load(Ordering::SeqCst))
    }
}

/// Measures how long something takes, by a clock that nobody sets.
#[derive(Clone, Copy, Debug)]
pub struct Stopwatch(Instant);

impl Stopwatch {
    /// The time since its start.
    #[must_use]
    pub fn elapsed(&self) -> std::time::Duration {
        std::time::Duration::from_nanos(self.elapsed_ns())
    }

    /// Starts to measure.
    #[must_use]
    pub fn start() -> Self {
        Self(Instant::now())
    }

    /// Nanoseconds since the start.
    #[must_use]
    pub fn elapsed_ns(&self) -> u64 {
        u64::try_from(self.0.elapsed().as_nanos()).unwrap_or(u64::MAX)
    }
}
