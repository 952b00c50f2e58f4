//! The recent truncations of a log. The log's *truncation counter* is incremented at the start and at the end of each. A cursor or a
//! waiting thread remembers the counter, and later uses this history to find out whether its position was truncated in between.
//!
//! A cursor checks the counter on each call and after each read, and drops its read-ahead if the counter has changed. The Go and Java
//! cursors buffer records themselves. They call the library again after their manager has truncated or refreshed a log.

use crate::types::Offset;

/// The maximum number of entries. Beyond it the two oldest are merged, which can only lower the offset that is reported.
const ENTRIES_MAX: usize = 1024;

/// What one truncation removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Removed {
    /// The first offset that was removed. It is below `target` if `target` was inside a batch, or if the whole log was removed.
    pub(super) first: Offset,
    /// The log end offset after the truncation.
    pub(super) target: Offset,
    /// The log end offset before the truncation.
    pub(super) old_end: Offset,
}

/// The truncations, oldest first, each with the value that the truncation counter had when it ended.
#[derive(Debug, Default)]
pub(super) struct History(Vec<(u64, Removed)>);

impl History {
    pub(super) fn add(&mut self, counter: u64, removed: Removed) {
        debug_assert!(
            self.0.last().is_none_or(|(last, _)| *last < counter),
            "each truncation is recorded once, in order"
        );
        if self.0.len() == ENTRIES_MAX {
            let (_, oldest) = self.0.remove(0);
            if let Some((_, next)) = self.0.first_mut() {
                next.first = next.first.min(oldest.first);
                next.target = next.target.min(oldest.target);
                next.old_end = next.old_end.max(oldest.old_end);
            }
        }
        self.0.push((counter, removed));
    }

    /// Applies to `position` the truncations that ended after the counter was `counter`. Each lowers it to the offset that `bound` selects,
    /// `first` or `target`. Returns the new position, or `None` if it is unchanged.
    ///
    /// A truncation does not affect a position beyond its old log end offset. Such a position never referred to the removed records.
    pub(super) fn lower(
        &self,
        position: Offset,
        counter: u64,
        bound: fn(&Removed) -> Offset,
    ) -> Option<Offset> {
        let mut lowered = position;
        for (ended_at, removed) in &self.0 {
            if *ended_at > counter && lowered <= removed.old_end {
                lowered = lowered.min(bound(removed));
            }
        }
        (lowered < position).then_some(lowered)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn removed(target: i64, old_end: i64) -> Removed {
        Removed {
            first: Offset(target),
            target: Offset(target),
            old_end: Offset(old_end),
        }
    }

    #[test]
    fn a_position_is_lowered_only_by_later_truncations_that_removed_records_before_it() {
        let mut history = History::default();
        history.add(2, removed(3, 12));
        history.add(4, removed(9, 10));
        let lower = |position, counter| history.lower(Offset(position), counter, |r| r.target);
        assert_eq!(lower(10, 0), Some(Offset(3)));
        assert_eq!(lower(10, 2), Some(Offset(9)));
        assert_eq!(lower(10, 3), Some(Offset(9)), "read during the truncation");
        // No later truncation; a position at the target; a position beyond the old log end offset.
        assert_eq!([lower(10, 4), lower(9, 2), lower(11, 2)], [None; 3]);
    }

    #[test]
    fn merged_truncations_are_still_reported() {
        let mut history = History::default();
        // Truncation `n` ends with the counter at `2 * n`, and removes offset `n`.
        for n in 1..=3000_u32 {
            history.add(2 * u64::from(n), removed(n.into(), i64::from(n) + 1));
        }
        assert_eq!(history.0.len(), ENTRIES_MAX);
        assert_eq!(history.lower(Offset(2), 0, |r| r.first), Some(Offset(1)));
        // The counter 5798 is the end of truncation 2899. No later one removes an offset below 2900.
        assert_eq!(history.lower(Offset(2900), 5798, |r| r.first), None);
    }
}
