//! Checks the lock order in debug builds. A violation panics. Release builds check nothing. docs/internals/locks.md describes the locks.
//!
//! The first six levels belong to the store. A thread takes those before the locks of a log.

#[cfg(debug_assertions)]
use std::cell::RefCell;

/// A lock's place in the order. A thread must take locks in the order of these variants, and may hold several of one level only where
/// the variant says so.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Level {
    /// The lock that keeps the store open: each request holds it shared, and closing takes it exclusively.
    Gate,
    /// Held while the store delivers the timers that are due.
    FiringRound,
    /// The locks on single timer ids, and then those on single record keys. A write may hold several.
    Claims,
    /// The locks of consumer groups. A transaction takes several, in the order of their names.
    Groups,
    /// The catalog of topics. This lock is reentrant.
    Catalog,
    /// A topic's quota, or the index of the timers.
    TopicState,
    /// A log's flush lock, or the refresh lock of a read-only log.
    Flush,
    /// A log's append lock. An atomic write to several logs takes several, which are recorded as one.
    Append,
}

#[cfg(debug_assertions)]
thread_local! {
    /// The levels of the locks that this thread holds.
    static HELD: RefCell<Vec<Level>> = const { RefCell::new(Vec::new()) };
}

/// Records that this thread holds a lock, until it is dropped. Create it before taking the lock.
#[derive(Debug)]
pub(crate) struct Held(#[cfg(debug_assertions)] Level);

impl Held {
    #[cfg(not(debug_assertions))]
    pub(crate) fn enter(_: Level) -> Self {
        Self()
    }

    #[cfg(debug_assertions)]
    pub(crate) fn enter(level: Level) -> Self {
        // A thread that is exiting may have dropped its list already. Its locks are then not checked.
        let _ = HELD.try_with(|held| {
            let mut held = held.borrow_mut();
            let may_repeat = matches!(level, Level::Claims | Level::Groups | Level::Catalog);
            let is_in_order = held
                .iter()
                .all(|&h| h < level || (h == level && may_repeat));
            assert!(is_in_order, "lock order: {level:?} while holding {held:?}");
            held.push(level);
        });
        Self(level)
    }
}

#[cfg(debug_assertions)]
impl Drop for Held {
    fn drop(&mut self) {
        let _ = HELD.try_with(|held| {
            let mut held = held.borrow_mut();
            let own = held.iter().rposition(|&h| h == self.0);
            own.map(|own| held.remove(own))
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn locks_may_be_taken_in_order_and_again_after_their_release() {
        for _ in 0..2 {
            // Each box stands for the guard of a real lock.
            let flush = (Held::enter(Level::Flush), Box::new(1));
            let append = (Held::enter(Level::Append), Box::new(2));
            assert_eq!(*flush.1 + *append.1, 3);
        }
    }

    #[test]
    #[cfg(debug_assertions)]
    #[should_panic(expected = "lock order")]
    fn taking_the_flush_lock_under_the_append_lock_panics() {
        let _append = Held::enter(Level::Append);
        let _flush = Held::enter(Level::Flush);
    }
}
