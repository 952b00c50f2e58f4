//! When the delays and time limits of a group's jobs end. A *job* is a record that a group of workers has read and not finished, and a
//! `JobSlot` is its place in memory, which a later job may reuse.
//!
//! A *delay* lasts until the next attempt of a failed or postponed job. It may be days long and outlast this process, so it follows the
//! wall clock. A *time limit* bounds a running attempt. It follows the monotonic clock, so that setting the clock fails no job.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::time::Duration;

use super::key_order::JobSlot;
use crate::format::group_notes::Countdown;
use crate::io::Clock;

/// One moment on both clocks.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Now {
    pub(super) wall_ms: i64,
    monotonic_ms: i64,
}

impl Now {
    pub(crate) fn of(clock: &dyn Clock) -> Self {
        Self {
            wall_ms: clock.now().0,
            monotonic_ms: clock.monotonic().0,
        }
    }

    /// A countdown that starts now.
    pub(super) fn countdown(self, length: Duration) -> Countdown {
        let length_ms = length.as_millis().try_into().unwrap_or(i64::MAX);
        Countdown {
            due_ms: self.wall_ms.saturating_add(length_ms),
            length_ms,
        }
    }

    /// The time until a countdown ends. It is capped at the countdown's length, in case the wall clock was set back.
    pub(super) fn left_ms(self, countdown: Countdown) -> i64 {
        countdown
            .due_ms
            .saturating_sub(self.wall_ms)
            .min(countdown.length_ms)
    }
}

/// An entry of the heap. It is packed into twelve bytes, because a million jobs may be delayed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(C, packed(4))]
struct Delay {
    due_ms: i64,
    slot: JobSlot,
}

#[derive(Debug, Default)]
pub(super) struct Deadlines {
    /// An entry stays until it is due, even if its job is gone by then.
    delays: BinaryHeap<Reverse<Delay>>,
    /// The time limits by their end on the monotonic clock, and by job. Most are removed long before they end.
    limits: BTreeSet<(i64, JobSlot)>,
    limit_of: BTreeMap<JobSlot, i64>,
}

impl Deadlines {
    pub(super) fn add_delay(&mut self, slot: JobSlot, due_ms: i64) {
        self.delays.push(Reverse(Delay { due_ms, slot }));
    }

    pub(super) fn delay_count(&self) -> usize {
        self.delays.len()
    }

    pub(super) fn clear_delays(&mut self) {
        self.delays = BinaryHeap::new();
    }

    /// Adds a time limit, and converts its end to the monotonic clock. The `countdown` is in wall time because it is stored, and the next
    /// process that owns the store must be able to continue it.
    pub(super) fn add_limit(&mut self, slot: JobSlot, countdown: Countdown, now: Now) {
        let due_ms = now.monotonic_ms.saturating_add(now.left_ms(countdown));
        self.limits.insert((due_ms, slot));
        self.limit_of.insert(slot, due_ms);
    }

    pub(super) fn remove_limit(&mut self, slot: JobSlot) {
        if let Some(due_ms) = self.limit_of.remove(&slot) {
            self.limits.remove(&(due_ms, slot));
        }
    }

    /// A job whose time limit has passed.
    pub(super) fn passed_limit(&self, now: Now) -> Option<JobSlot> {
        let (due_ms, slot) = *self.limits.first()?;
        (due_ms <= now.monotonic_ms).then_some(slot)
    }

    /// Removes a delay that has ended. The slot may have another job by now.
    pub(super) fn pop_delay(&mut self, now: Now) -> Option<JobSlot> {
        let Reverse(first) = *self.delays.peek()?;
        (first.due_ms <= now.wall_ms).then(|| self.delays.pop())?;
        Some(first.slot)
    }

    /// The time until the next delay or time limit ends. It is negative if one is overdue.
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
