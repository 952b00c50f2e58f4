//! A condition variable for [`super::Mutex`].

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;

use super::MutexGuard;
use super::queue::Queue;
use crate::io::Deadline;

#[derive(Debug, Default)]
pub(crate) struct Condvar {
    /// True whenever the queue has a waiter. It is changed only while the queue is held.
    has_waiters: AtomicBool,
}

impl Condvar {
    /// Unlocks the mutex, sleeps until a notification, and locks the mutex again.
    pub(crate) fn wait<T>(&self, guard: &mut MutexGuard<'_, T>) {
        self.wait_until(guard, Deadline::NEVER);
    }

    /// As [`Self::wait`], but sleeps no longer than `timeout`.
    pub(crate) fn wait_for<T>(&self, guard: &mut MutexGuard<'_, T>, timeout: Duration) {
        self.wait_until(guard, Deadline::within(timeout));
    }

    fn wait_until<T>(&self, guard: &mut MutexGuard<'_, T>, deadline: Deadline) {
        // The thread joins the queue before it unlocks the mutex, so it cannot miss the notification of a later change.
        let queue = Queue::of(self);
        self.has_waiters.store(true, SeqCst);
        let waiter = queue.join();
        MutexGuard::unlocked(guard, || waiter.sleep(deadline));
    }

    pub(crate) fn notify_all(&self) {
        if !self.has_waiters.load(SeqCst) {
            return;
        }
        let mut queue = Queue::of(self);
        self.has_waiters.store(false, SeqCst);
        while let Some(waiter) = queue.pop() {
            waiter.wake();
        }
    }
}
