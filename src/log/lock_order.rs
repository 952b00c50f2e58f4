//! Checks in debug builds that each thread takes the locks of a store's owner, and then those of a log, in their order.

#[cfg(debug_assertions)]
use std::cell::RefCell;

/// A lock's place in the order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Level {
    Gate,
    FiringRound,
    /// On timers, and then on keys.
    Claims,
    /// A transaction takes several, in the order of their names.
    Groups,
    /// It is reentrant.
    Catalog,
    /// A topic's quota, or the index of the timers.
    TopicState,
    Flush,
    Append,
}

#[cfg(debug_assertions)]
thread_local! {
    static HELD: RefCell<Vec<Level>> = const { RefCell::new(Vec::new()) };
}

/// Records that this thread holds a lock. Create it before taking the lock.
#[derive(Debug)]
pub(crate) struct Held(#[cfg(debug_assertions)] Level);

impl Held {
    #[cfg(not(debug_assertions))]
    pub(crate) fn enter(_: Level) -> Self {
        Self()
    }

    #[cfg(debug_assertions)]
    pub(crate) fn enter(level: Level) -> Self {
        // A thread that is ending has no list, and goes unchecked.
        let _ = HELD.try_with(|held| {
            let mut held = held.borrow_mut();
            assert!(
                held.iter().all(|&h| h < level
                    || h == level
                        && matches!(level, Level::Claims | Level::Groups | Level::Catalog)),
                "lock order: {level:?} while holding {held:?}"
            );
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
    fn locks_are_taken_in_their_order_and_may_be_taken_again() {
        for _ in 0..2 {
            let flush = (Held::enter(Level::Flush), Box::new(1));
            let append = (Held::enter(Level::Append), Box::new(2));
            assert_eq!(*flush.1 + *append.1, 3);
        }
    }

    #[test]
    #[cfg(debug_assertions)]
    #[should_panic(expected = "lock order")]
    fn the_flush_lock_under_the_append_lock_is_found_out() {
        let _append = Held::enter(Level::Append);
        let _flush = Held::enter(Level::Flush);
    }
}
