//! When the delays and time limits of a group's jobs end. A *job* is a record that a group of workers has read and not finished, and a
//! `JobSlot` is its place in memory, which a later job may reuse.
//!
//! A *delay* lasts until the next attempt of a failed or postponed job. It may be days long and outlast this process, so it follows the
//! rules of [`clock`](crate::store::owner::clock). A *time limit* bounds a running attempt. It follows the *handler clock*, so that
//! neither a step of the wall clock nor a stall of the owner fails a job.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::ops::Range;
use std::time::Duration;

use super::key_order::JobSlot;
use crate::format::group_notes::{Countdown, ProvisionalStart};
use crate::store::owner::clock::{FirstSeen, Now, Step, StepDetector, has_returned};
use crate::store::owner::queue::JobId;

/// What only this owner knows about the delays of a group, and keeps while the group is not in memory.
pub(crate) struct SeenDelays {
    pub(super) delays: Vec<SeenDelay>,
    pub(super) steps: StepDetector,
}

pub(super) struct SeenDelay {
    pub(super) id: JobId,
    pub(super) delay: Countdown,
    pub(super) seen: FirstSeen,
}

/// A countdown that starts now.
pub(super) fn countdown(now: Now, length: Duration) -> Countdown {
    let length_ms = length.as_millis().try_into().unwrap_or(i64::MAX);
    Countdown {
        due_ms: now.wall_ms.saturating_add(length_ms),
        length_ms,
    }
}

/// An entry of the heap. It is packed into twelve bytes, because a million jobs may be delayed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[repr(C, packed(4))]
struct Delay {
    due_ms: i64,
    slot: JobSlot,
}

/// The time limit of a running attempt, on the handler clock.
#[derive(Debug)]
struct Limit {
    due_ms: i64,
    length_ms: i64,
    /// When a write of the attempt began to wait for space, and when it counts as given up unless it is repeated.
    wait: Range<i64>,
    /// How long it has waited before that.
    waited_ms: i64,
}

impl Limit {
    fn waited_until(&self, time_ms: i64) -> i64 {
        self.waited_ms + (self.wait.end.min(time_ms) - self.wait.start).max(0)
    }
}

#[derive(Debug, Default)]
pub(super) struct Deadlines {
    /// An entry stays until it is due, even if its job is gone by then.
    delays: BinaryHeap<Reverse<Delay>>,
    /// The time limits by their end, and by job. Most are removed long before they end.
    limits: BTreeSet<(i64, JobSlot)>,
    limit_of: BTreeMap<JobSlot, Limit>,
    /// When the latest wait for space ends. Later time limits need no search for a blocked job.
    waits_end_ms: Option<i64>,
    /// When a job was last found *blocked*: it was still waiting for space after half of its time.
    blocked_ms: Option<i64>,
    /// The start of the delays for which the clock is suspect. One for all keeps the stored form of a job unchanged.
    provisional: Option<ProvisionalStart>,
    steps: StepDetector,
}

impl Deadlines {
    pub(super) fn new(provisional: Option<ProvisionalStart>) -> Self {
        Self {
            provisional,
            ..Self::default()
        }
    }

    pub(super) fn provisional(&self) -> Option<ProvisionalStart> {
        self.provisional
    }

    pub(super) fn steps_mut(&mut self) -> &mut StepDetector {
        &mut self.steps
    }

    /// Returns whether the clock has changed so that [`Self::reset_delays`] must follow.
    pub(super) fn observe(&mut self, now: Now) -> bool {
        let step = self.steps.observe(now);
        let is_dropped = |provisional: &mut ProvisionalStart| {
            has_returned(now.wall_ms, provisional.original_ms, provisional.start_ms)
                || now.is_suspect_for(provisional.start_ms)
                || step == Some(Step::FarForward)
        };
        self.provisional.take_if(is_dropped).is_some() || step.is_some()
    }

    /// Removes all delays, which the caller then adds again, and gives those for which the clock is suspect a provisional start.
    pub(super) fn reset_delays(&mut self, all: impl Iterator<Item = Countdown>, now: Now) {
        self.delays = BinaryHeap::new();
        let starts = all.map(Countdown::start_ms);
        let earliest = starts
            .filter(|start_ms| now.is_suspect_for(*start_ms))
            .min();
        if let Some(original_ms) = earliest
            && self
                .provisional
                .is_none_or(|kept| original_ms < kept.original_ms)
        {
            self.provisional = Some(ProvisionalStart {
                original_ms,
                start_ms: now.wall_ms,
            });
        }
    }

    /// When a delay ends by the stored times alone, on which all processes agree.
    pub(super) fn listed_ms(&self, delay: Countdown, wall_ms: i64) -> i64 {
        match self.provisional {
            // Such a delay only says since when its job is due.
            _ if delay.length_ms == 0 => delay.due_ms.min(wall_ms),
            Some(provisional)
                if delay.start_ms() >= provisional.original_ms
                    && !has_returned(wall_ms, provisional.original_ms, provisional.start_ms) =>
            {
                provisional.start_ms.saturating_add(delay.length_ms)
            }
            _ => delay.due_ms,
        }
    }

    /// When a delay ends.
    pub(super) fn end_ms(&self, delay: Countdown, seen: FirstSeen, now: Now) -> i64 {
        self.listed_ms(delay, now.wall_ms)
            .min(now.elapsed_at(seen, delay.length_ms))
    }

    pub(super) fn add_delay(&mut self, slot: JobSlot, due_ms: i64) {
        self.delays.push(Reverse(Delay { due_ms, slot }));
    }

    pub(super) fn delay_count(&self) -> usize {
        self.delays.len()
    }

    /// Starts a time limit, unless the job has one. A new owner starts it again, because it cannot tell the time that has passed
    /// from a step of the clock.
    pub(super) fn add_limit(&mut self, slot: JobSlot, countdown: Countdown, now: Now) {
        if self.limit_of.contains_key(&slot) {
            return;
        }
        let due_ms = now.handler_ms.saturating_add(countdown.length_ms);
        self.limits.insert((due_ms, slot));
        let limit = Limit {
            due_ms,
            length_ms: countdown.length_ms,
            wait: now.handler_ms..now.handler_ms,
            waited_ms: 0,
        };
        self.limit_of.insert(slot, limit);
    }

    #[cfg(debug_assertions)]
    pub(super) fn limit_count(&self) -> usize {
        assert_eq!(self.limits.len(), self.limit_of.len());
        self.limits.len()
    }

    pub(super) fn remove_limit(&mut self, slot: JobSlot) {
        if let Some(Limit { due_ms, .. }) = self.limit_of.remove(&slot) {
            self.limits.remove(&(due_ms, slot));
        }
    }

    pub(super) fn set_waiting_for_space(&mut self, slot: JobSlot, within_ms: i64, now: Now) {
        let now_ms = now.handler_ms;
        if let Some(limit) = self
            .limit_of
            .get_mut(&slot)
            .filter(|limit| now_ms < limit.due_ms)
        {
            limit.waited_ms = limit.waited_until(now_ms);
            limit.wait = now_ms..now_ms + within_ms;
            self.waits_end_ms = self.waits_end_ms.max(Some(limit.wait.end));
        }
    }

    /// Whether a time limit that has passed costs no attempt: the job waits for space, or has spent a tenth of its time on that. A short
    /// wait must not excuse a handler that hangs. A job is also excused beside one that is blocked, whose thread pool or lock it may share.
    pub(super) fn excuse(&mut self, slot: JobSlot, now: Now) -> bool {
        let Some(own) = self.limit_of.get(&slot) else {
            return false;
        };
        let is_blocked = |limit: &Limit| {
            limit.wait.end > own.due_ms && limit.waited_until(own.due_ms) > limit.length_ms / 2
        };
        if self.waits_end_ms > Some(own.due_ms)
            && self.blocked_ms < Some(own.due_ms)
            && self.limit_of.values().any(is_blocked)
        {
            self.blocked_ms = Some(now.handler_ms);
        }
        own.wait.end > own.due_ms
            || own.waited_until(own.due_ms) > own.length_ms / 10
            || self.blocked_ms > Some(own.due_ms - own.length_ms)
    }

    /// A job whose time limit has passed.
    pub(super) fn passed_limit(&self, now: Now) -> Option<JobSlot> {
        let (due_ms, slot) = *self.limits.first()?;
        (due_ms <= now.handler_ms).then_some(slot)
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
            .map(|(due_ms, _)| due_ms.saturating_sub(now.handler_ms));
        delay.into_iter().chain(limit).min()
    }
}
