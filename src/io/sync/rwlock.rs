//! A read-write lock that starves neither readers nor writers.
//!
//! A writer locks the *gate*, announces itself, and waits for the current readers to leave. A reader that sees the announcement
//! waits at the gate too. A thread that takes a second read lock can therefore deadlock with a writer.

use std::sync::atomic::{AtomicU32, Ordering::SeqCst};

use parking_lot::lock_api::{self, GuardNoSend, RawMutex as _};

use super::mutex::RawMutex;
use super::queue::{Queue, spin_while};
use crate::io::Deadline;

/// Set only by the holder of the gate, which clears it before it unlocks the gate.
const WRITER: u32 = 1;
const ONE_READER: u32 = 2;

pub(crate) struct RawRwLock {
    gate: RawMutex,
    /// [`WRITER`], plus [`ONE_READER`] for each reader. The writer waits in the queue of this field.
    state: AtomicU32,
}

// SAFETY: the gate admits one writer. No reader enters while `WRITER` is set, and the writer proceeds only once there is none.
unsafe impl lock_api::RawRwLock for RawRwLock {
    const INIT: Self = Self {
        gate: RawMutex::INIT,
        state: AtomicU32::new(0),
    };

    type GuardMarker = GuardNoSend;

    #[inline]
    fn lock_shared(&self) {
        if !self.try_lock_shared() {
            self.enter_after_writer();
        }
    }

    #[inline]
    fn try_lock_shared(&self) -> bool {
        let enter = |state| (state & WRITER == 0).then_some(state + ONE_READER);
        self.state.fetch_update(SeqCst, SeqCst, enter).is_ok()
    }

    #[inline]
    unsafe fn unlock_shared(&self) {
        if self.state.fetch_sub(ONE_READER, SeqCst) == WRITER + ONE_READER {
            self.wake_writer();
        }
    }

    #[inline]
    fn lock_exclusive(&self) {
        self.gate.lock();
        if self.state.fetch_add(WRITER, SeqCst) != 0 {
            self.wait_for_readers();
        }
    }

    fn try_lock_exclusive(&self) -> bool {
        if !self.gate.try_lock() {
            return false;
        }
        let taken = self.state.compare_exchange(0, WRITER, SeqCst, SeqCst);
        if taken.is_err() {
            // SAFETY: the gate was locked above.
            unsafe { self.gate.unlock() };
        }
        taken.is_ok()
    }

    #[inline]
    unsafe fn unlock_exclusive(&self) {
        self.state.store(0, SeqCst);
        // SAFETY: the caller is the writer, which holds the gate.
        unsafe { self.gate.unlock() };
    }

    fn is_locked(&self) -> bool {
        self.state.load(SeqCst) != 0
    }
}

// SAFETY: the writer counts as a reader before another writer can pass the gate.
unsafe impl lock_api::RawRwLockDowngrade for RawRwLock {
    unsafe fn downgrade(&self) {
        self.state.store(ONE_READER, SeqCst);
        // SAFETY: the caller is the writer, which holds the gate.
        unsafe { self.gate.unlock() };
    }
}

impl RawRwLock {
    #[cold]
    fn enter_after_writer(&self) {
        self.gate.lock();
        let before = self.state.fetch_add(ONE_READER, SeqCst);
        debug_assert!(before & WRITER == 0, "a writer must hold the gate");
        // SAFETY: the gate was locked above.
        unsafe { self.gate.unlock() };
    }

    #[cold]
    fn wait_for_readers(&self) {
        let has_readers = || self.state.load(SeqCst) != WRITER;
        spin_while(has_readers);
        while has_readers() {
            let queue = Queue::of(&self.state);
            // The last reader takes the queue after it has left. So it finds this thread there, or this check sees that it has left.
            if has_readers() {
                queue.join().sleep(Deadline::NEVER);
            }
        }
    }

    #[cold]
    fn wake_writer(&self) {
        let waiting = Queue::of(&self.state).pop();
        if let Some(writer) = waiting {
            writer.wake();
        }
    }
}
