//! What a call sleeps on until somebody rings: a futex.
//!
//! Who waits listens first, then looks at what it waits for, then sleeps with what it heard; who changes something rings
//! behind the change. So no ring is lost: one that comes after the listening ends the sleep, or lets it not begin.
//! Ringing takes no lock and allocates nothing: it may be done in a signal handler.

use std::sync::atomic::{AtomicI32, AtomicU32, Ordering};

use super::platform::{Futex, Notifier};
use super::{Deadline, restart};

/// What a ring adds to the counter. A nudge adds 1.
const RING: u32 = 16;

/// A bell that any number of calls sleep on, and that wakes all of them. A call may be woken without reason: it looks
/// again, and goes back to sleep.
#[derive(Debug, Default)]
pub struct Bell {
    /// How often it rang: what the kernel compares before it lets a call sleep.
    rings: Futex,
    /// How many sleep, or are about to.
    sleepers: AtomicU32,
    /// The descriptor that wakes a thread in [`Self::sleep_on`], or 0.
    interrupt: AtomicI32,
    /// How many threads may be writing to that descriptor.
    interrupting: AtomicU32,
}

/// How often a bell had rung when a call listened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Heard(u32);

impl Bell {
    /// Wakes all that sleep.
    pub fn ring(&self) {
        self.advance(RING);
    }

    /// Ends [`Self::sleep`], but does not count for [`Self::has_rung_since`], except now and then.
    pub(super) fn nudge(&self) {
        self.advance(1);
    }

    pub(super) fn has_rung_since(&self, heard: Heard) -> bool {
        self.listen().0.wrapping_sub(heard.0) >= RING
    }

    fn advance(&self, step: u32) {
        self.rings.value.fetch_add(step, Ordering::SeqCst);
        // Pairs with `sleep`, which counts itself before the kernel looks at the rings: it is seen here, or sees this ring.
        if self.sleepers.load(Ordering::SeqCst) > 0 {
            self.rings.wake_all();
        }
        if self.interrupt.load(Ordering::SeqCst) != 0 {
            self.interrupt();
        }
    }

    #[cold]
    fn interrupt(&self) {
        self.interrupting.fetch_add(1, Ordering::SeqCst);
        if let fd @ 1.. = self.interrupt.load(Ordering::SeqCst) {
            let one = 1u64.to_ne_bytes();
            // SAFETY: `sleep_on` keeps the descriptor open until the count has fallen.
            let _ = restart::raw(|| unsafe { libc::write(fd, one.as_ptr().cast(), 8) });
        }
        self.interrupting.fetch_sub(1, Ordering::SeqCst);
    }

    /// As [`Self::sleep`], but also ends when `notifier` has a notice. Only one thread may call this at a time.
    pub(super) fn sleep_on(&self, notifier: &Notifier, heard: Heard, deadline: Deadline) {
        self.interrupt
            .store(notifier.interrupt_fd(), Ordering::SeqCst);
        if !self.has_rung_since(heard) {
            notifier.wait(deadline.left());
        }
        self.interrupt.store(0, Ordering::SeqCst);
        while self.interrupting.load(Ordering::SeqCst) > 0 {
            std::thread::yield_now();
        }
    }

    /// To be called before the look at what is waited for.
    #[must_use]
    pub fn listen(&self) -> Heard {
        Heard(self.rings.value.load(Ordering::SeqCst))
    }

    /// Sleeps until it rings, or has rung since `heard`, or the deadline has passed; or without reason.
    pub fn sleep(&self, heard: Heard, deadline: Deadline) {
        self.sleepers.fetch_add(1, Ordering::SeqCst);
        self.rings.wait(heard.0, deadline.left());
        self.sleepers.fetch_sub(1, Ordering::SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::AtomicU64;
    use std::time::{Duration, Instant};

    #[test]
    fn a_ring_between_listening_and_sleeping_is_not_lost() {
        let bell = Bell::default();
        let heard = bell.listen();
        bell.ring();
        // It would never end.
        bell.sleep(heard, Deadline::NEVER);
    }

    #[test]
    fn a_sleep_ends_at_its_deadline() {
        let bell = Bell::default();
        let began = Instant::now();
        let deadline = Deadline::within(Duration::from_millis(20));
        while !deadline.has_passed() {
            bell.sleep(bell.listen(), deadline);
        }
        assert!(began.elapsed() >= Duration::from_millis(20));
        bell.sleep(bell.listen(), Deadline::AT_ONCE);
    }

    /// Two threads pass a number back and forth, each sleeping on its own bell: a lost ring would stop them for ever.
    #[test]
    fn no_ring_is_lost_between_threads() {
        const TURNS: u64 = 20_000;
        let turn = AtomicU64::new(0);
        let bells = [Bell::default(), Bell::default()];
        std::thread::scope(|scope| {
            for own in 0..2 {
                let (turn, bells) = (&turn, &bells);
                scope.spawn(move || {
                    loop {
                        let heard = bells[own].listen();
                        let now = turn.load(Ordering::SeqCst);
                        if now >= TURNS {
                            return;
                        }
                        if now % 2 == own as u64 {
                            turn.store(now + 1, Ordering::SeqCst);
                            bells[1 - own].ring();
                        } else {
                            bells[own].sleep(heard, Deadline::NEVER);
                        }
                    }
                });
            }
        });
        assert_eq!(turn.load(Ordering::SeqCst), TURNS);
    }
}
