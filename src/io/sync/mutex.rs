//! A mutex of one byte.

use std::sync::atomic::AtomicU8;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::time::Duration;

use parking_lot::lock_api::{self, GuardNoSend, RawMutex as _};

use super::queue::{Queue, WaitEnd, spin_while};
use crate::io::Deadline;

const LOCKED: u8 = 1;
/// Set whenever the queue has a waiter, and changed only while the queue is held. A timeout or a fork may leave it set without one.
const HAS_WAITERS: u8 = 2;

/// Setting [`LOCKED`] (Acquire) pairs with clearing it (Release). The queue's own lock orders all else, which is therefore Relaxed.
pub(crate) struct RawMutex {
    state: AtomicU8,
}

// SAFETY: a thread holds the lock only if it has set `LOCKED`, or if the previous holder has left that bit set for it alone.
unsafe impl lock_api::RawMutex for RawMutex {
    const INIT: Self = Self {
        state: AtomicU8::new(0),
    };

    type GuardMarker = GuardNoSend;

    #[inline]
    fn lock(&self) {
        let taken = self.state.compare_exchange(0, LOCKED, Acquire, Relaxed);
        if taken.is_err() {
            self.lock_contended();
        }
    }

    #[inline]
    fn try_lock(&self) -> bool {
        !self.is_locked() && self.state.fetch_or(LOCKED, Acquire) & LOCKED == 0
    }

    #[inline]
    unsafe fn unlock(&self) {
        let released = self.state.compare_exchange(LOCKED, 0, Release, Relaxed);
        if released.is_err() {
            self.unlock_contended();
        }
    }

    #[inline]
    fn is_locked(&self) -> bool {
        self.state.load(Relaxed) & LOCKED != 0
    }
}

// SAFETY: as above.
unsafe impl lock_api::RawMutexTimed for RawMutex {
    type Duration = Duration;
    type Instant = Deadline;

    #[inline]
    fn try_lock_for(&self, timeout: Duration) -> bool {
        self.try_lock() || self.try_lock_until(Deadline::within(timeout))
    }

    fn try_lock_until(&self, deadline: Deadline) -> bool {
        loop {
            // If others are already asleep, the wait is unlikely to be brief.
            spin_while(|| self.state.load(Relaxed) == LOCKED);
            if self.try_lock() {
                return true;
            }
            let queue = Queue::of(self);
            let mark = |state| (state & LOCKED != 0).then_some(state | HAS_WAITERS);
            if self.state.fetch_update(Relaxed, Relaxed, mark).is_err() {
                continue;
            }
            // The holder now needs the queue in order to unlock, so it will find this thread there.
            match queue.join().sleep(deadline) {
                WaitEnd::Woken => {}
                WaitEnd::HandedOver => return true,
                WaitEnd::TimedOut => return false,
            }
        }
    }
}

impl RawMutex {
    #[cold]
    fn lock_contended(&self) {
        let is_locked = lock_api::RawMutexTimed::try_lock_until(self, Deadline::NEVER);
        debug_assert!(is_locked, "a wait without a deadline cannot time out");
    }

    #[cold]
    fn unlock_contended(&self) {
        debug_assert!(self.is_locked(), "only the holder may unlock");
        let mut queue = Queue::of(self);
        let Some(next) = queue.pop() else {
            return self.state.store(0, Release);
        };
        let others = if queue.is_empty() { 0 } else { HAS_WAITERS };
        if queue.take_fair_turn() {
            self.state.store(LOCKED | others, Relaxed);
            drop(queue);
            next.hand_over();
        } else {
            self.state.store(others, Release);
            drop(queue);
            next.wake();
        }
    }
}
