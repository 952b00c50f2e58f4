//! Closes the files that another process has removed, so that an idle reader does not hold on to their space.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::thread::JoinHandle;
use std::time::Duration;

use super::{Pool, PooledFs, evict};
use crate::io::{Bell, Deadline, Stopwatch, fork, thread};
use crate::types::TimestampMs;

/// A removed file is closed once it has not been used for this long.
const INTERVAL: Duration = Duration::from_secs(1);

/// Watches one pool, until this is dropped.
#[derive(Debug)]
pub(crate) struct UnlinkWatch {
    pool: Weak<Pool>,
    stop: Arc<(AtomicBool, Bell)>,
    /// `None` if the files are not descriptors, or no thread could be started.
    thread: Option<JoinHandle<()>>,
    /// When [`Self::poll`] last looked, in monotonic time.
    polled_at: TimestampMs,
    forks: u64,
}

impl PooledFs {
    pub(crate) fn watch_unlinks(&self) -> UnlinkWatch {
        let stop = Arc::<(AtomicBool, Bell)>::default();
        let (pool, own) = (Arc::downgrade(&self.pool), Arc::clone(&stop));
        let spawn = |_| thread::spawn("klog-release", move || watch(&pool, &own.0, &own.1)).ok();
        UnlinkWatch {
            pool: Arc::downgrade(&self.pool),
            stop,
            thread: self.pool.budget.and_then(spawn),
            polled_at: TimestampMs(0),
            forks: fork::forks(),
        }
    }
}

impl UnlinkWatch {
    /// Does the work of the thread, if there is none and it is due at the monotonic time `now`.
    pub(crate) fn poll(&mut self, now: TimestampMs) {
        let waited = Duration::from_millis(now.0.abs_diff(self.polled_at.0));
        if self.thread.is_none()
            && waited >= INTERVAL
            && let Some(pool) = self.pool.upgrade()
        {
            self.polled_at = now;
            pool.close_unlinked();
        }
    }
}

impl Drop for UnlinkWatch {
    fn drop(&mut self) {
        let thread = self.thread.take();
        if self.forks != fork::forks() {
            // A forked child does not have the thread.
            return std::mem::forget(thread);
        }
        self.stop.0.store(true, Ordering::SeqCst);
        self.stop.1.ring();
        let _ = thread.map(JoinHandle::join);
    }
}

fn watch(pool: &Weak<Pool>, is_stopped: &AtomicBool, bell: &Bell) {
    let mut next = Deadline::within(INTERVAL);
    loop {
        let heard = bell.listen();
        if is_stopped.load(Ordering::SeqCst) {
            return;
        }
        if next.has_passed() {
            let Some(pool) = pool.upgrade() else { return };
            let stopwatch = Stopwatch::start();
            pool.close_unlinked();
            // Very many open files must not keep a core busy.
            let pause = Duration::from_nanos(stopwatch.elapsed_ns()) * 250;
            next = Deadline::within(pause.clamp(INTERVAL, INTERVAL * 10));
        }
        bell.sleep(heard, next);
    }
}

impl Pool {
    /// Closes the removed files that were not used since the last call. Their next use fails with ENOENT.
    pub(super) fn close_unlinked(&self) {
        let slots: Vec<_> = {
            let state = self.state.lock();
            let all = state.ring.iter().chain(&state.dirty);
            all.filter_map(evict::evictable).collect()
        };
        for slot in slots {
            let handle = slot.handle.load_full();
            let is_removed = handle.is_some_and(|open| open.file.is_unlinked());
            // Relaxed, pairs with nothing: the flag is only a hint.
            if is_removed && !slot.is_touched.swap(false, Ordering::Relaxed) {
                // Without the descriptor, a new file may get both its name and its inode number.
                slot.is_unlinked.store(true, Ordering::SeqCst);
                self.state.lock().release(&slot);
            }
        }
    }
}
