//! The events and flush statistics of a manager's logs. Implements manager.md 14 (LogFlushStats).

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::events::EventHub;
use crate::io::{Clock, Stopwatch};
use crate::types::TimestampMs;

/// Shared by the directories and logs of a manager.
#[derive(Debug)]
pub(crate) struct Monitor {
    clock: Arc<dyn Clock>,
    since: TimestampMs,
    events: EventHub,
    flush_count: AtomicU64,
    flush_ns: AtomicU64,
    last_flush_ns: AtomicU64,
    /// Shared with the views, which outlive everything else.
    pinned_bytes: Arc<AtomicU64>,
}

/// Flushes of segments so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct FlushStats {
    /// How many.
    pub count: u64,
    /// How long all of them took together, in nanoseconds.
    pub total_ns: u64,
}

/// A view's share of the pinned bytes.
#[derive(Debug)]
pub(crate) struct PinCount(Arc<AtomicU64>, u64);

impl Drop for PinCount {
    fn drop(&mut self) {
        self.0.fetch_sub(self.1, Ordering::SeqCst);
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

    /// When the manager started to open.
    pub(crate) fn since(&self) -> TimestampMs {
        self.since
    }

    /// The wall time.
    pub(crate) fn now(&self) -> TimestampMs {
        self.clock.now()
    }

    /// The monotonic time.
    pub(crate) fn monotonic(&self) -> TimestampMs {
        self.clock.monotonic()
    }

    /// Where events are published.
    pub(crate) fn events(&self) -> &EventHub {
        &self.events
    }

    /// Runs a flush and counts it, even if it fails.
    pub(crate) fn time_flush<T>(&self, flush: impl FnOnce() -> T) -> T {
        let watch = Stopwatch::start();
        let result = flush();
        // Relaxed, pairs with nothing: see counters.rs.
        let took_ns = watch.elapsed_ns();
        self.flush_ns.fetch_add(took_ns, Ordering::Relaxed);
        self.last_flush_ns.store(took_ns, Ordering::Relaxed);
        self.flush_count.fetch_add(1, Ordering::Relaxed);
        result
    }

    /// Runs syncs that are no flush, but show as well how slow the disk is.
    pub(crate) fn time_syncs<T>(&self, sync: impl FnOnce() -> T) -> T {
        let watch = Stopwatch::start();
        let result = sync();
        // Relaxed, pairs with nothing: it is only a hint.
        self.last_flush_ns
            .store(watch.elapsed_ns(), Ordering::Relaxed);
        result
    }

    /// How long the latest flush took, or [`Self::time_syncs`].
    pub(super) fn last_flush_ns(&self) -> u64 {
        self.last_flush_ns.load(Ordering::Relaxed)
    }

    /// Bytes that views hold.
    pub(crate) fn pinned_bytes(&self) -> u64 {
        self.pinned_bytes.load(Ordering::SeqCst)
    }

    /// Adds the bytes of a view until the result is dropped.
    pub(crate) fn count_pinned(&self, bytes: u64) -> PinCount {
        self.pinned_bytes.fetch_add(bytes, Ordering::SeqCst);
        PinCount(Arc::clone(&self.pinned_bytes), bytes)
    }

    /// Flushes so far.
    pub(crate) fn flushes(&self) -> FlushStats {
        FlushStats {
            count: self.flush_count.load(Ordering::Relaxed),
            total_ns: self.flush_ns.load(Ordering::Relaxed),
        }
    }
}
