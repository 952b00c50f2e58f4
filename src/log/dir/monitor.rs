//! The events and statistics that all logs of a manager share: flush times, and the number of pinned bytes.
//!
//! A *view* is a zero-copy read. It *pins* its range of a segment file: those bytes stay readable until the view is dropped, even if the
//! log is truncated or the segment deleted.
//!
//! Implements tests/spec/manager.md 14 (LogFlushStats).

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::events::EventHub;
use crate::io::{Clock, Stopwatch};
use crate::types::TimestampMs;

/// The statistics of a manager, and its event hub, which delivers events to listeners. All its directories and logs share one monitor.
#[derive(Debug)]
pub(crate) struct Monitor {
    clock: Arc<dyn Clock>,
    since: TimestampMs,
    events: EventHub,
    flush_count: AtomicU64,
    flush_ns: AtomicU64,
    last_flush_ns: AtomicU64,
    /// The bytes that views pin. Each view shares this counter, because it can outlive the manager.
    pinned_bytes: Arc<AtomicU64>,
}

/// Statistics of the segment flushes since the manager was opened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct FlushStats {
    /// The number of flushes.
    pub count: u64,
    /// Their total duration, in nanoseconds.
    pub total_ns: u64,
}

/// A view's share of the pinned bytes. Dropping it subtracts `bytes` from `total`.
#[derive(Debug)]
pub(crate) struct PinCount {
    total: Arc<AtomicU64>,
    bytes: u64,
}

impl Drop for PinCount {
    fn drop(&mut self) {
        self.total.fetch_sub(self.bytes, Ordering::SeqCst);
    }
}

impl Monitor {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Self {
        Self {
            since: clock.now(),
            clock,
            events: EventHub::default(),
            flush_count: AtomicU64::new(0),
            flush_ns: AtomicU64::new(0),
            last_flush_ns: AtomicU64::new(0),
            pinned_bytes: Arc::default(),
        }
    }

    /// Returns the time at which the manager started to open.
    pub(crate) fn since(&self) -> TimestampMs {
        self.since
    }

    /// Returns the wall-clock time.
    pub(crate) fn now(&self) -> TimestampMs {
        self.clock.now()
    }

    pub(crate) fn monotonic(&self) -> TimestampMs {
        self.clock.monotonic()
    }

    pub(crate) fn events(&self) -> &EventHub {
        &self.events
    }

    /// Runs a flush and adds it to the statistics, even if it fails.
    pub(crate) fn time_flush<T>(&self, flush: impl FnOnce() -> T) -> T {
        let watch = Stopwatch::start();
        let result = flush();
        // `Relaxed` is enough: each statistic is independent, and guards no other memory.
        let took_ns = watch.elapsed_ns();
        self.flush_ns.fetch_add(took_ns, Ordering::Relaxed);
        self.last_flush_ns.store(took_ns, Ordering::Relaxed);
        self.flush_count.fetch_add(1, Ordering::Relaxed);
        result
    }

    /// Runs syncs that do not count as a flush, and records their duration, because [`Self::last_flush_ns`] is used to estimate how slow
    /// the disk is.
    pub(crate) fn time_syncs<T>(&self, sync: impl FnOnce() -> T) -> T {
        let watch = Stopwatch::start();
        let result = sync();
        // `Relaxed` is enough, because the value is only a hint.
        self.last_flush_ns
            .store(watch.elapsed_ns(), Ordering::Relaxed);
        result
    }

    /// Returns the duration of the latest [`Self::time_flush`] or [`Self::time_syncs`].
    pub(super) fn last_flush_ns(&self) -> u64 {
        self.last_flush_ns.load(Ordering::Relaxed)
    }

    /// Returns the number of bytes that views pin.
    pub(crate) fn pinned_bytes(&self) -> u64 {
        self.pinned_bytes.load(Ordering::SeqCst)
    }

    /// Counts the bytes of a view as pinned, until the result is dropped.
    pub(crate) fn count_pinned(&self, bytes: u64) -> PinCount {
        self.pinned_bytes.fetch_add(bytes, Ordering::SeqCst);
        let total = Arc::clone(&self.pinned_bytes);
        PinCount { total, bytes }
    }

    pub(crate) fn flushes(&self) -> FlushStats {
        FlushStats {
            count: self.flush_count.load(Ordering::Relaxed),
            total_ns: self.flush_ns.load(Ordering::Relaxed),
        }
    }
}
