//! When one *timer*, a send for later, is due. It applies the rules of [`clock`](crate::store::owner::clock), which defines the terms.

use crate::format::timer::{Provisional, Timer, whole_ms};
use crate::store::When;
use crate::store::owner::clock::{FirstSeen, Now, has_returned};

#[derive(Clone, Copy)]
pub(super) struct Timing {
    /// The stored due time, which a suspect clock does not change.
    pub(super) due_ms: i64,
    /// When that was computed. `None` for a date that the program has given, which does not depend on the clock.
    computed_ms: Option<i64>,
    provisional_ms: Option<i64>,
    /// When the record was stored, and so when any provisional time was computed.
    stored_ms: i64,
    /// Whether a later step has shown that the clock was wrong then.
    is_disproved: bool,
    /// That of a delay or an interval.
    length_ms: Option<i64>,
    seen: FirstSeen,
}

impl Timing {
    /// `stored_ms` is the timestamp of the timer's record. `precedes_jump` says that the clock has moved far forward since this owner
    /// saw that record.
    pub(super) fn new(
        timer: &Timer<'_>,
        stored_ms: i64,
        seen: FirstSeen,
        precedes_jump: bool,
    ) -> Self {
        let computed_ms = timer
            .provisional
            .map_or(stored_ms, |stored| stored.original_ms);
        // A machine that wakes from sleep jumps too. A schedule would never fire if each such jump restarted it.
        let is_disproved = precedes_jump && !timer.when.is_schedule();
        Self {
            due_ms: timer.due_ms,
            computed_ms: (!matches!(timer.when, When::At(_))).then_some(computed_ms),
            provisional_ms: timer.provisional.map(|stored| stored.due_ms),
            stored_ms,
            is_disproved,
            length_ms: match timer.when {
                When::After(length) | When::Every(length) => Some(whole_ms(length)),
                When::At(_) | When::Cron(..) => None,
            },
            seen,
        }
    }

    /// The moment to which the clock must return, if it was suspect and has not returned yet.
    fn awaited_return_ms(self, now: Now) -> Option<i64> {
        self.computed_ms.filter(|computed_ms| {
            now.is_suspect_for(*computed_ms)
                || self.provisional_ms.is_some()
                    && !has_returned(now.wall_ms, *computed_ms, self.stored_ms)
        })
    }

    /// The provisional time, if it counts.
    pub(super) fn provisional_ms(self, now: Now) -> Option<i64> {
        self.awaited_return_ms(now)?;
        self.provisional_ms
            .filter(|_| !self.is_disproved && !now.is_suspect_for(self.stored_ms))
    }

    /// What must be stored beside the due time if the timer is to fire at `due_ms`. `None` unless the clock has yet to return.
    pub(super) fn provisional_at(self, due_ms: i64, now: Now) -> Option<Provisional> {
        self.awaited_return_ms(now).map(|original_ms| Provisional {
            original_ms,
            due_ms,
        })
    }

    /// Whether the record lacks a provisional time that counts, or has one that must be dropped.
    pub(super) fn is_outdated(self, now: Now) -> bool {
        self.provisional_ms(now).is_none()
            && (self.provisional_ms.is_some() || self.awaited_return_ms(now).is_some())
    }

    /// The time that a listing shows. It follows from the record and the wall clock, so all processes agree on it.
    pub(super) fn listed_ms(self, now: Now) -> i64 {
        self.provisional_ms(now).unwrap_or(self.due_ms)
    }

    /// When the timer fires.
    pub(super) fn fires_ms(self, now: Now) -> i64 {
        let elapsed_ms = self
            .length_ms
            .map(|length_ms| now.elapsed_at(self.seen, length_ms));
        self.listed_ms(now).min(elapsed_ms.unwrap_or(i64::MAX))
    }

    /// When the store must next look at the timer, to fire it or to store it again.
    pub(super) fn next_check_ms(self, now: Now) -> i64 {
        let outdated_ms = if self.is_outdated(now) {
            Some(now.wall_ms)
        } else {
            self.awaited_return_ms(now)
        };
        self.fires_ms(now).min(outdated_ms.unwrap_or(i64::MAX))
    }
}
