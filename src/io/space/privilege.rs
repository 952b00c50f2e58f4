//! Whether the writes of the current thread may use a reserve.

use std::cell::Cell;
use std::sync::Arc;

use super::{Reserve, Space};

/// What may use a part of a reserve of fixed size, apart from essential writes.
#[derive(Clone, Copy)]
pub(crate) enum Borrower {
    /// They get a quarter, so that their compaction finds the next.
    Tombstones,
    Compaction,
}

thread_local! {
    static IS_ESSENTIAL: Cell<bool> = const { Cell::new(false) };
    static BORROWER: Cell<Option<Borrower>> = const { Cell::new(None) };
}

/// Whether this thread is inside [`Spaces::essential`](super::Spaces::essential).
pub(crate) fn is_essential() -> bool {
    IS_ESSENTIAL.get()
}

/// Whether this thread holds a [`Borrowing`].
pub(crate) fn is_borrowing() -> bool {
    BORROWER.get().is_some()
}

pub(crate) fn with_essential<T>(is_essential: bool, work: impl FnOnce() -> T) -> T {
    struct Restore(bool);
    impl Drop for Restore {
        fn drop(&mut self) {
            IS_ESSENTIAL.set(self.0);
        }
    }
    let _restore = Restore(IS_ESSENTIAL.replace(is_essential));
    work()
}

/// While this exists, the writes of its thread may use the borrower's part of a reserve. Dropping it refills the reserve.
#[must_use]
pub(crate) struct Borrowing {
    space: Arc<Space>,
    previous: Option<Borrower>,
}

impl Borrowing {
    pub(super) fn begin(space: &Arc<Space>, borrower: Borrower) -> Self {
        Self {
            space: Arc::clone(space),
            previous: BORROWER.replace(Some(borrower)),
        }
    }
}

impl Drop for Borrowing {
    fn drop(&mut self) {
        BORROWER.set(self.previous);
        let is_short = self.space.reserve.get().is_some_and(Reserve::is_short);
        if is_short && !is_essential() && !std::thread::panicking() {
            let _ = self.space.refill();
        }
    }
}

pub(super) fn borrower() -> Option<Borrower> {
    BORROWER.get()
}
