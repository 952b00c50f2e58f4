//! When the delays and time limits of a group's jobs end.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::time::Duration;

use super::keys::Place;
use crate::format::group_notes::Timer;
use crate::io::Clock;

/// Delays follow the wall clock, and time limits the monotonic one.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::store) struct Now {
    pub(super) wall_ms: i64,
    monotonic_ms: i64,
}

impl Now {
    pub(in crate::store) fn of(clock: &dyn Clock) -> Self {
        Self {
            wall_ms: clock.now().0,
            monotonic_ms: clock.monotonic().0,
        }
    }

    pub(super) fn timer(self, length: Duration) -> Timer {
        let length_ms = length.as_millis().try_into().unwrap_or(i64::MAX);
        Timer {
            due_ms: self.wall_ms.saturating_add(length_ms),
            length_ms,
        }
    }

    /// A clock that was set back must not lengthen a timer.
    pub(super) fn left_ms(self, timer: Timer) -> i64 {
        timer
            .due_ms
            .saturating_sub(self.wall_ms)
            .min(timer.length_ms)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(C, packed(4))]
struct Delay {
    due_ms: i64,
    place: Place,
}

#[derive(Debug, Default)]
pub(super) struct Timers {
    /// An entry stays until it is due, even if its job is gone by then.
    delays: BinaryHeap<Reverse<Delay>>,
    /// The same pairs in both orders.
    limits: BTreeSet<(i64, Place)>,
    limit_of: BTreeMap<Place, i64>,
}

impl Timers {
    pub(super) fn add_delay(&mut self, place: Place, due_ms: i64) {
        self.delays.push(Reverse(Delay { due_ms, place }));
    }

    pub(super) fn delay_count(&self) -> usize {
        self.delays.len()
    }

    pub(super) fn clear_delays(&mut self) {
        self.delays = BinaryHeap::new();
    }

    /// The timer has a wall time, because only that means anything to the next owner.
    pub(super) fn add_limit(&mut self, place: Place, timer: Timer, now: Now) {
        let due_ms = now.monotonic_ms.saturating_add(now.left_ms(timer));
        self.limits.insert((due_ms, place));
        self.limit_of.insert(place, due_ms);
    }

    pub(super) fn remove_limit(&mut self, place: Place) {
        if let Some(due_ms) = self.limit_of.remove(&place) {
            self.limits.remove(&(due_ms, place));
        }
    }

    /// A job whose time limit has passed.
    pub(super) fn passed_limit(&self, now: Now) -> Option<Place> {
        let (due_ms, place) = *self.limits.first()?;
        (due_ms <= now.monotonic_ms).then_some(place)
    }

    /// Removes a delay that has ended. The place may have another job by now.
    pub(super) fn pop_delay(&mut self, now: Now) -> Option<Place> {
        let Reverse(first) = *self.delays.peek()?;
        (first.due_ms <= now.wall_ms).then(|| self.delays.pop())?;
        Some(first.place)
    }

    /// How long it is until the next one ends.
    pub(super) fn next_ms(&self, now: Now) -> Option<i64> {
        let delay = self
            .delays
            .peek()
            .map(|Reverse(first)| first.due_ms.saturating_sub(now.wall_ms));
        let limit = self
            .limits
            .first()
            .map(|(due_ms, _)| due_ms.saturating_sub(now.monotonic_ms));
        delay.into_iter().chain(limit).min()
    }
}
