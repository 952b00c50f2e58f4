//! Counts the recovery threads that have no log left to load. For each of them, a load that is still running may start a *helper thread*,
//! which scans one of its segments in advance (`ahead.rs`).

use std::sync::atomic::{AtomicUsize, Ordering};

/// The number of helper threads that may be started. The loads of a manager share it, so that together they never run more threads
/// than `num.recovery.threads.per.data.dir` allows.
#[derive(Debug, Default)]
pub struct SpareThreads(AtomicUsize);

impl SpareThreads {
    /// Allows `n` more helper threads.
    pub fn add(&self, n: usize) {
        self.0.fetch_add(n, Ordering::SeqCst);
    }

    /// Reserves one thread until the returned guard is dropped. Returns `None` if none is available.
    pub(super) fn take(&self) -> Option<Reservation<'_>> {
        let one_less = |free: usize| free.checked_sub(1);
        self.0
            .fetch_update(Ordering::SeqCst, Ordering::SeqCst, one_less)
            .ok()?;
        Some(Reservation(self))
    }
}

/// The reservation of one helper thread. Dropping it makes the thread available again.
pub(super) struct Reservation<'s>(&'s SpareThreads);

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        self.0.add(1);
    }
}
