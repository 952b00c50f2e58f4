//! The threads that wait for space in any directory of a manager.

use std::cell::Cell;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Weak};

use crate::io::Bell;
use crate::io::sync::Mutex;

thread_local! {
    static IS_MUTED: Cell<bool> = const { Cell::new(false) };
}

#[derive(Debug, Default)]
pub(crate) struct Waiters {
    /// Saves each commit the lock.
    has_any: AtomicBool,
    bells: Mutex<Vec<Weak<Bell>>>,
}

impl Waiters {
    /// Rings `bell` at the next change that may free space. The caller checks for space afterwards.
    pub(crate) fn enlist(&self, bell: &Arc<Bell>) {
        let (mut bells, bell) = (self.bells.lock(), Arc::downgrade(bell));
        bells.retain(|known| known.strong_count() > 0 && !known.ptr_eq(&bell));
        bells.push(bell);
        self.has_any.store(true, SeqCst);
    }

    pub(crate) fn wake(&self) {
        if self.has_any.load(SeqCst) && !IS_MUTED.get() {
            let mut bells = self.bells.lock();
            self.has_any.store(false, SeqCst);
            for bell in bells.drain(..).filter_map(|bell| bell.upgrade()) {
                bell.ring();
            }
        }
    }

    /// Until the result is dropped, this thread wakes nobody. Otherwise a failed attempt to free space would cause the next one.
    pub(crate) fn mute() -> impl Sized {
        struct Muted(bool);
        impl Drop for Muted {
            fn drop(&mut self) {
                IS_MUTED.set(self.0);
            }
        }
        Muted(IS_MUTED.replace(true))
    }
}
