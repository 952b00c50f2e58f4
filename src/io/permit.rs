//! Limits how many of something a process keeps, where it can also do without.

use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

/// A fixed number of permits.
#[derive(Debug)]
pub(crate) struct Permits {
    taken: AtomicUsize,
    max: usize,
}

/// Dropping it gives it back.
#[derive(Debug)]
pub(crate) struct Permit(&'static Permits);

impl Permits {
    pub(crate) const fn new(max: usize) -> Self {
        Self {
            taken: AtomicUsize::new(0),
            max,
        }
    }

    pub(crate) fn take(&'static self) -> Option<Permit> {
        let permit = Permit(self);
        (self.taken.fetch_add(1, SeqCst) < self.max).then_some(permit)
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.0.taken.fetch_sub(1, SeqCst);
    }
}
