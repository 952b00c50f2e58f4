//! Whether the writes of the current thread may use a reserve.

use std::cell::Cell;
use std::thread::LocalKey;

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

/// Whether this thread is inside [`Space::borrowing`](super::Space::borrowing).
pub(crate) fn is_borrowing() -> bool {
    BORROWER.get().is_some()
}

fn with_flag<F: Copy, T>(
    flag: &'static LocalKey<Cell<F>>,
    value: F,
    work: impl FnOnce() -> T,
) -> T {
    struct Restore<F: Copy + 'static>(&'static LocalKey<Cell<F>>, F);
    impl<F: Copy> Drop for Restore<F> {
        fn drop(&mut self) {
            self.0.set(self.1);
        }
    }
    let _restore = Restore(flag, flag.replace(value));
    work()
}

pub(super) fn with_essential<T>(is_essential: bool, work: impl FnOnce() -> T) -> T {
    with_flag(&IS_ESSENTIAL, is_essential, work)
}

pub(super) fn with_borrower<T>(borrower: Borrower, work: impl FnOnce() -> T) -> T {
    with_flag(&BORROWER, Some(borrower), work)
}

pub(super) fn borrower() -> Option<Borrower> {
    BORROWER.get()
}
