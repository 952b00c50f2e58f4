//! Keeps small writes from taking all the space that a large one waits for.
//!
//! The writes that wait are listed in the order of their first refusal. Once consumers finish jobs, each *holds back* the later writes
//! that are smaller and have no lower line. It lets go when the live records have not shrunk for five seconds, because it may never fit.
//! Times are on the monotonic clock.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use crate::error::{Error, SpaceBound};
use crate::format::offset_commit::OFFSETS_TOPIC;
use crate::io::sync::Mutex;
use crate::manager::Manager;
use crate::store::owner::admission::Proposal;
use crate::store::owner::space::{Author, WriteKind};

/// Most waits end sooner, and cost nothing.
const GRACE_MS: i64 = 100;
const MEASURE_INTERVAL_MS: i64 = 500;
const PROGRESS_MS: i64 = 5000;
/// A write that has let go tries again, in case its consumers have only paused. Each rest is twice as long, up to this.
const REST_MS_MAX: i64 = 320_000;

#[derive(Default)]
pub(super) struct Turns {
    /// A leaf lock.
    waiting: Mutex<Vec<Waiting>>,
    has_waiting: AtomicBool,
}

/// One attempt of a write. No call has an id, so the attempts with one session and size count as one write.
pub(super) struct Attempt<'a> {
    pub(super) manager: &'a Manager,
    pub(super) session: u64,
    pub(super) write: &'a Proposal<'a>,
}

#[derive(Clone)]
struct Waiting {
    session: u64,
    bytes: u64,
    refusal: Error,
    line: Line,
    /// When it counts as given up, unless it is repeated.
    until_ms: i64,
    phase: Phase,
    rest_ms: i64,
}

#[derive(Clone, Copy)]
enum Phase {
    /// `version` counts the events that may free space.
    Resting { until_ms: i64, version: u64 },
    Holding {
        least_live_bytes: u64,
        shrunk_ms: i64,
        measured_ms: i64,
    },
}

/// Where a write stops under one bound.
#[derive(Clone)]
struct Line {
    kind: WriteKind,
    topic: String,
    margin: u64,
}

impl Line {
    /// A line sinks with its queue, so those of one queue are equal whenever they were measured.
    fn is_at_least(&self, other: &Self) -> bool {
        if self.kind != other.kind {
            return self.kind == WriteKind::Adds;
        }
        self.topic == other.topic || self.margin >= other.margin
    }
}

impl Attempt<'_> {
    fn now_ms(&self) -> i64 {
        self.manager.clock().monotonic().0
    }

    fn is(&self, waiting: &Waiting) -> bool {
        (self.session, self.write.bytes()) == (waiting.session, waiting.bytes)
    }

    /// Its line under the bound of a `refusal`. A write has none if no other job could finish in place of its own.
    fn line(&self, refusal: &Error) -> Option<Line> {
        let mut additions = self.write.additions.iter();
        let (addition, kind, margin, can_wait);
        if let Some(SpaceBound::Topic(name)) = refusal.bound() {
            addition = additions.find(|addition| addition.topic.name() == &**name)?;
            let write = addition.in_topic(self.write.author);
            (kind, margin, can_wait) = (write.kind, 0, write.kind.can_wait_for(write.backlog));
        } else {
            addition = additions.next()?;
            let request = self.write.request(self.manager);
            (kind, margin, can_wait) = (self.write.kind(), request.margin, request.can_wait);
        }
        let topic = addition.topic.name().to_owned();
        (kind == WriteKind::Adds || can_wait).then_some(Line {
            kind,
            topic,
            margin,
        })
    }

    /// Whether there is space for both. The earlier write may have been cancelled, which nobody reports.
    fn fits_beside(&self, earlier: &Waiting) -> bool {
        let Some(SpaceBound::Topic(name)) = earlier.refusal.bound() else {
            return self
                .manager
                .space()
                .is_ample(earlier.bytes + self.write.bytes());
        };
        self.write.additions.iter().all(|addition| {
            let mut both = addition.in_topic(self.write.author);
            both.bytes += earlier.bytes;
            addition.topic.name() != &**name || addition.topic.try_claim_space(both).is_some()
        })
    }

    /// The records under the bound of a `refusal`, without the finished jobs.
    fn live_bytes(&self, refusal: &Error) -> u64 {
        let mut logs = self.manager.logs();
        logs.retain(|log| match refusal.bound() {
            Some(SpaceBound::Topic(name)) => log.partition().topic == *name,
            _ => &*log.partition().topic != OFFSETS_TOPIC,
        });
        logs.iter()
            .map(|log| self.manager.unfinished_bytes(log))
            .sum()
    }
}

impl Waiting {
    fn holds_back(&self, now_ms: i64) -> bool {
        matches!(self.phase, Phase::Holding { shrunk_ms, .. } if now_ms - shrunk_ms < PROGRESS_MS)
    }

    fn advance(&mut self, now_ms: i64, version: u64, live_bytes: impl Fn() -> u64) {
        match &mut self.phase {
            Phase::Resting {
                until_ms,
                version: earlier,
            } if now_ms >= *until_ms && version != *earlier => {
                self.phase = Phase::Holding {
                    least_live_bytes: live_bytes(),
                    shrunk_ms: now_ms,
                    measured_ms: now_ms,
                };
            }
            Phase::Holding {
                least_live_bytes,
                shrunk_ms,
                measured_ms,
            } if now_ms - *measured_ms >= MEASURE_INTERVAL_MS => {
                *measured_ms = now_ms;
                let live = live_bytes();
                if live < *least_live_bytes {
                    *least_live_bytes = live;
                    *shrunk_ms = now_ms;
                } else if now_ms - *shrunk_ms >= PROGRESS_MS {
                    self.phase = Phase::Resting {
                        until_ms: now_ms + self.rest_ms,
                        version,
                    };
                    self.rest_ms = REST_MS_MAX.min(2 * self.rest_ms);
                }
            }
            _ => {}
        }
    }
}

impl Turns {
    pub(super) fn has_waiting(&self) -> bool {
        self.has_waiting.load(SeqCst)
    }

    fn change<T>(&self, now_ms: i64, change: impl FnOnce(&mut Vec<Waiting>) -> T) -> T {
        let mut all = self.waiting.lock();
        all.retain(|waiting| now_ms < waiting.until_ms);
        let outcome = change(&mut all);
        self.has_waiting.store(!all.is_empty(), SeqCst);
        outcome
    }

    /// Whether a write of this size may be held back.
    pub(super) fn may_hold_back(&self, now_ms: i64, author: Author, bytes: u64) -> bool {
        let may_precede = |waiting: &Waiting| {
            author != Author::Handler || waiting.line.kind == WriteKind::Handles
        };
        self.change(now_ms, |all| {
            all.iter().any(|waiting| {
                waiting.bytes > bytes && may_precede(waiting) && waiting.holds_back(now_ms)
            })
        })
    }

    /// The refusal for a write that must let an earlier one pass.
    pub(super) fn hold_back(&self, attempt: &Attempt<'_>) -> Option<Error> {
        let (now_ms, bytes) = (attempt.now_ms(), attempt.write.bytes());
        let holding: Vec<_> = self.change(now_ms, |all| {
            let earlier = all.iter().take_while(|waiting| !attempt.is(waiting));
            earlier
                .filter(|waiting| waiting.bytes > bytes && waiting.holds_back(now_ms))
                .cloned()
                .collect()
        });
        let first = holding.into_iter().find(|earlier| {
            let line = attempt.line(&earlier.refusal);
            line.is_some_and(|line| line.is_at_least(&earlier.line))
                && !attempt.fits_beside(earlier)
        })?;
        Some(first.refusal)
    }

    /// Notes that a refused write will be repeated within `within_ms`.
    pub(super) fn wait(
        &self,
        attempt: &Attempt<'_>,
        refusal: &Error,
        version: u64,
        within_ms: i64,
    ) {
        let now_ms = attempt.now_ms();
        let Some(line) = attempt.line(refusal) else {
            return;
        };
        let known = self.change(now_ms, |all| {
            all.iter()
                .find(|waiting| attempt.is(waiting))
                .map(|waiting| (waiting.phase, waiting.rest_ms))
        });
        let (phase, rest_ms) = known.unwrap_or((
            Phase::Resting {
                until_ms: now_ms + GRACE_MS,
                version,
            },
            PROGRESS_MS,
        ));
        let mut waiting = Waiting {
            session: attempt.session,
            bytes: attempt.write.bytes(),
            refusal: refusal.clone(),
            line,
            until_ms: now_ms + within_ms,
            phase,
            rest_ms,
        };
        waiting.advance(now_ms, version, || attempt.live_bytes(refusal));
        self.change(now_ms, |all| {
            match all.iter_mut().find(|waiting| attempt.is(waiting)) {
                Some(earlier) => *earlier = waiting,
                None => all.push(waiting),
            }
        });
    }

    /// Must follow a write that is stored or has failed. Returns whether it has held others back, which must then be woken.
    pub(super) fn end(&self, now_ms: i64, session: u64, bytes: u64) -> bool {
        self.change(now_ms, |all| {
            let own = all
                .iter()
                .position(|waiting| (waiting.session, waiting.bytes) == (session, bytes));
            own.is_some_and(|own| all.remove(own).holds_back(now_ms))
        })
    }
}
