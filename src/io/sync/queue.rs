//! The threads that wait for a lock, in the order of their arrival.
//!
//! The queues are in one table per process, by the address of the lock, so a lock itself needs only a few bits.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use crate::io::Deadline;
use crate::io::fork::{self, PerProcess};
use crate::io::thread::Permit;

/// A prime, so that aligned addresses spread over all buckets.
const BUCKETS: usize = 251;
/// How often a contended lock is handed directly to its oldest waiter. Doing so every time would leave the lock idle for the length of
/// a wake-up after each use.
const FAIR_INTERVAL: Duration = Duration::from_micros(500);

static TABLE: PerProcess<Table> = PerProcess::new();

struct Table(Box<[Mutex<Bucket>]>);

impl Default for Table {
    fn default() -> Self {
        Self((0..BUCKETS).map(|_| Mutex::default()).collect())
    }
}

/// The waiters of all locks whose addresses have the same remainder.
#[derive(Default)]
struct Bucket {
    waiters: VecDeque<Arc<Waiter>>,
    next_fair_turn: Option<Deadline>,
}

/// The queue of one lock. No other thread can use it while this value exists.
pub(super) struct Queue {
    address: usize,
    bucket: MutexGuard<'static, Bucket>,
}

impl Queue {
    pub(super) fn of<T>(lock: &T) -> Self {
        Self::at(std::ptr::from_ref(lock).addr())
    }

    fn at(address: usize) -> Self {
        let bucket = fork::lock(&TABLE.0[address % BUCKETS]);
        Self { address, bucket }
    }

    /// Adds the calling thread, which must then call [`Waiter::sleep`].
    pub(super) fn join(mut self) -> Arc<Waiter> {
        let waiter = Arc::new(Waiter {
            address: self.address,
            permit: Permit::default(),
            owns_lock: AtomicBool::new(false),
        });
        self.bucket.waiters.push_back(Arc::clone(&waiter));
        waiter
    }

    pub(super) fn is_empty(&self) -> bool {
        self.oldest().is_none()
    }

    /// Removes the oldest waiter. The caller must wake it.
    pub(super) fn pop(&mut self) -> Option<Arc<Waiter>> {
        let oldest = self.oldest()?;
        self.bucket.waiters.remove(oldest)
    }

    /// Returns true once per [`FAIR_INTERVAL`].
    pub(super) fn take_fair_turn(&mut self) -> bool {
        let turn = &mut self.bucket.next_fair_turn;
        let is_due = turn.is_none_or(|turn| turn.has_passed());
        if is_due {
            *turn = Some(Deadline::within(FAIR_INTERVAL));
        }
        is_due
    }

    fn oldest(&self) -> Option<usize> {
        let mut waiters = self.bucket.waiters.iter();
        waiters.position(|waiter| waiter.address == self.address)
    }

    /// Removes a waiter. Returns false if another thread has done so.
    fn leave(mut self, waiter: &Waiter) -> bool {
        let waiters = &mut self.bucket.waiters;
        let found = waiters
            .iter()
            .position(|other| std::ptr::eq(Arc::as_ptr(other), waiter));
        found.and_then(|at| waiters.remove(at)).is_some()
    }
}

/// One wait of one thread.
pub(super) struct Waiter {
    address: usize,
    permit: Permit,
    owns_lock: AtomicBool,
}

/// Why a wait has ended.
pub(super) enum WaitEnd {
    /// The thread must compete for the lock again.
    Woken,
    /// The thread now holds the lock.
    HandedOver,
    TimedOut,
}

impl Waiter {
    pub(super) fn sleep(&self, deadline: Deadline) -> WaitEnd {
        if !self.permit.take(deadline) {
            if Queue::at(self.address).leave(self) {
                return WaitEnd::TimedOut;
            }
            // Another thread has just removed this waiter, and may be handing it the lock.
            self.permit.take(Deadline::NEVER);
        }
        if self.owns_lock.load(SeqCst) {
            WaitEnd::HandedOver
        } else {
            WaitEnd::Woken
        }
    }

    pub(super) fn wake(&self) {
        self.permit.give();
    }

    /// Wakes the thread as the new holder of the lock.
    pub(super) fn hand_over(&self) {
        self.owns_lock.store(true, SeqCst);
        self.wake();
    }
}

/// Waits briefly, without sleeping, for as long as `is_busy` holds. Most locks are released sooner than a thread can be woken.
pub(super) fn spin_while(is_busy: impl Fn() -> bool) {
    const SPINS: usize = 16;
    const YIELDS: usize = 7;
    for round in 0..SPINS + YIELDS {
        if !is_busy() {
            return;
        }
        if round < SPINS {
            std::hint::spin_loop();
        } else {
            std::thread::yield_now();
        }
    }
}
