//! Checks in debug builds that no thread takes a flush lock while it holds an append lock, or two locks of one level.

#[cfg(debug_assertions)]
use std::cell::RefCell;

/// A lock's place in the order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Level {
    Flush,
    Append,
}

#[cfg(debug_assertions)]
thread_local! {
    static HELD: RefCell<Vec<Level>> = const { RefCell::new(Vec::new()) };
}

/// Records that this thread holds a lock. Create it before taking the lock.
#[derive(Debug)]
pub(super) struct Held(#[cfg(debug_assertions)] Level);

impl Held {
    #[cfg(not(debug_assertions))]
    pub(super) fn enter(_: Level) -> Self {
        Self()
    }

    #[cfg(debug_assertions)]
    pub(super) fn enter(level: Level) -> Self {
        // A thread that is ending has no list, and goes unchecked.
        let _ = HELD.try_with(|held| {
            let mut held = held.borrow_mut();
            assert!(
                held.iter().all(|&h| h < level),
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
        let _ = HELD.try_with(|held| held.borrow_mut().retain(|&h| h != self.0));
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
