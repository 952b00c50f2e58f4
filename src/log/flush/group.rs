//! Group commit: one thread, the leader, flushes for all threads that are waiting.
//!
//! Threads that alternate between appending and syncing all return from a flush at the same time. The first to come back would then
//! sync alone. So the group waits until it is as large as the previous group, but for at most half the duration of the previous sync.
//! The last thread to arrive becomes the leader, because it needs no wake-up. A thread that is the log's only user never waits.

use std::time::Duration;

use crate::io::sync::{Mutex, MutexGuard};
use crate::io::{Bell, Deadline, Stopwatch};

/// The longest time to wait for other threads. After a slow sync, they may never come back.
const WAIT_MAX: Duration = Duration::from_millis(10);
/// The largest number of threads to wait for. Further threads append during the sync, and share the next one.
const GROUP_SIZE_MAX: usize = 16;

/// The threads that wait for a flush of a log.
#[derive(Debug, Default)]
pub(crate) struct FlushGroup {
    state: Mutex<State>,
    /// Signals the end of a flush. This futex wakes all threads with one call, whereas a condition variable wakes one after another.
    ended: Bell,
}

#[derive(Debug, Default)]
struct State {
    has_leader: bool,
    /// How many flushes have ended.
    ended: u64,
    /// How many threads have arrived since the last flush ended.
    size: usize,
    /// The size of the group at the end of the last flush, including its leader.
    last_size: usize,
    last_duration: Duration,
}

/// The right to flush for the group. Dropping it ends the flush, and wakes the other threads.
#[derive(Debug)]
pub(crate) struct Leader<'a> {
    group: &'a FlushGroup,
    stopwatch: Stopwatch,
}

impl FlushGroup {
    /// Waits until a flush has ended and `is_done` returns true, or until the caller becomes the leader. Returns `Some` to the leader,
    /// which must then flush.
    pub(crate) fn join(&self, is_done: impl Fn() -> bool) -> Option<Leader<'_>> {
        loop {
            let leader = self.lead_or_wait();
            if leader.is_some() || is_done() {
                return leader;
            }
        }
    }

    /// Becomes the leader of the next flush, or waits for the end of another leader's flush and returns `None`.
    fn lead_or_wait(&self) -> Option<Leader<'_>> {
        let mut state = self.state.lock();
        state.size += 1;
        // The time at which this thread becomes the leader, unless another thread is the leader by then.
        let leads_at = if state.size >= state.last_size.min(GROUP_SIZE_MAX) {
            // The group is complete.
            Deadline::AT_ONCE
        } else if state.size == 1 {
            // Only the first thread waits with a timeout. It becomes the leader if the group does not fill up in time.
            Deadline::within((state.last_duration / 2).min(WAIT_MAX))
        } else {
            Deadline::NEVER
        };
        let ended_on_arrival = state.ended;
        while state.ended == ended_on_arrival {
            let until = if state.has_leader {
                Deadline::NEVER
            } else {
                leads_at
            };
            if until.has_passed() {
                state.has_leader = true;
                return Some(Leader {
                    group: self,
                    stopwatch: Stopwatch::start(),
                });
            }
            // The signal is read before the unlock, so a flush that ends in between still ends the sleep.
            let ticket = self.ended.listen();
            MutexGuard::unlocked(&mut state, || self.ended.sleep(ticket, until));
        }
        None
    }
}

impl Drop for Leader<'_> {
    fn drop(&mut self) {
        let duration = Duration::from_nanos(self.stopwatch.elapsed_ns());
        let mut state = self.group.state.lock();
        debug_assert!(
            state.has_leader && state.size > 0,
            "only its leader ends the flush of a group"
        );
        // The size is reset before the waiters wake up, so that they do not count as members of the next group.
        *state = State {
            has_leader: false,
            ended: state.ended + 1,
            size: 0,
            last_size: state.size,
            last_duration: duration,
        };
        drop(state);
        self.group.ended.ring();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicUsize, Ordering};

    #[test]
    fn every_waiting_thread_is_covered_by_a_shared_flush() {
        // Each thread "appends" by incrementing `end`, and waits until `flushed` has reached its value.
        let (group, end, flushed, flushes) = (
            FlushGroup::default(),
            AtomicUsize::new(0),
            AtomicUsize::new(0),
            AtomicUsize::new(0),
        );
        std::thread::scope(|threads| {
            for _ in 0..8 {
                threads.spawn(|| {
                    for _ in 0..200 {
                        let mine = end.fetch_add(1, Ordering::SeqCst) + 1;
                        let is_done = || flushed.load(Ordering::SeqCst) >= mine;
                        if let Some(_leader) = group.join(is_done) {
                            let upto = end.load(Ordering::SeqCst);
                            std::thread::yield_now();
                            flushed.fetch_max(upto, Ordering::SeqCst);
                            flushes.fetch_add(1, Ordering::SeqCst);
                        }
                        assert!(is_done());
                    }
                });
            }
        });
        let flushes = flushes.into_inner();
        assert_eq!(flushed.into_inner(), 1600);
        // At best all 8 threads share each flush, and at worst none do.
        assert!((200..=1600).contains(&flushes), "{flushes}");
        assert!(!group.state.lock().has_leader);
    }

    /// After a sync that took an hour, the threads that shared it may never come back.
    #[test]
    fn the_wait_for_the_threads_of_the_previous_group_is_bounded() {
        let group = FlushGroup::default();
        {
            let mut state = group.state.lock();
            (state.last_size, state.last_duration) = (64, Duration::from_hours(1));
        }
        let stopwatch = Stopwatch::start();
        assert!(group.join(|| false).is_some());
        assert_eq!(group.state.lock().last_size, 1);
        let waited = Duration::from_nanos(stopwatch.elapsed_ns());
        assert!(waited < Duration::from_mins(1), "{waited:?}");
    }

    #[test]
    fn a_single_thread_never_waits_and_a_panicking_leader_does_not_block_the_next() {
        let group = FlushGroup::default();
        for _ in 0..3 {
            let leader = group.join(|| false).expect("no other thread leads");
            drop(leader);
            assert_eq!(group.state.lock().last_size, 1);
        }
        let panicked = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            let _leader = group.join(|| false);
            panic!("in a flush");
        }));
        assert!(panicked.is_err());
        assert!(group.join(|| false).is_some());
    }
}
