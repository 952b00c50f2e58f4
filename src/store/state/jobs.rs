//! A parallel group: which record runs next, and what an answer, a death or a timer does to it.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::time::Duration;

use super::{Lane, Standing};
use crate::format::group_notes::{Job, MemberId, Phase, Timer};
use crate::io::Clock;
use crate::store::{Delivery, Nack, Retries, Token};
use crate::types::Offset;

/// The records that were read ahead stay in memory up to this size. The others are read again.
const CACHED_BYTES_MAX: usize = 2 << 20;
const REASON_BYTES_MAX: usize = 512;
pub(in crate::store) const TIME_LIMIT_PASSED: &str = "the time limit passed";
const PROCESS_DIED: &str = "the worker's process died";

/// The index of a lane, and an offset.
pub(in crate::store) type JobId = (usize, Offset);

/// Delays follow the wall clock, and time limits the monotonic one.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::store) struct Now {
    wall_ms: i64,
    monotonic_ms: i64,
}

impl Now {
    pub(in crate::store) fn of(clock: &dyn Clock) -> Self {
        Self {
            wall_ms: clock.now().0,
            monotonic_ms: clock.monotonic().0,
        }
    }
}

/// An attempt that has failed.
#[derive(Debug)]
pub(in crate::store) struct Failure {
    pub(in crate::store) id: JobId,
    pub(in crate::store) attempt: u32,
    pub(in crate::store) reason: String,
    /// Whether no other attempt follows.
    pub(in crate::store) is_final: bool,
}

/// What is not stored about a job.
#[derive(Debug)]
struct Facts {
    summary: Summary,
    /// Whether another job has the turn of its key.
    is_blocked: bool,
    /// Rises with the offsets of a lane.
    order: u64,
    /// When the time limit of its attempt passes, on the monotonic clock.
    limit_ms: i64,
    record: Option<Box<Delivery>>,
}

/// What a job keeps of its record.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::store) struct Summary {
    /// A hash. Records whose keys collide merely wait for each other.
    key: Option<u64>,
    pub(in crate::store) timestamp: Option<i64>,
}

impl Summary {
    pub(in crate::store) fn of(record: &Delivery) -> Self {
        let hasher = BuildHasherDefault::<DefaultHasher>::new();
        Self {
            key: record.key.as_ref().map(|key| hasher.hash_one(key)),
            timestamp: record.timestamp,
        }
    }
}

#[derive(Debug, Default)]
pub(in crate::store) struct Jobs {
    lanes: Vec<Lane>,
    facts: BTreeMap<JobId, Facts>,
    /// For each key whose turn a job has, the jobs that wait for that one. A dead job neither has a turn nor waits.
    blocked: HashMap<u64, VecDeque<JobId>>,
    /// Suspects come first.
    ready: BTreeSet<(bool, u64, JobId)>,
    delays: BTreeSet<(i64, JobId)>,
    limits: BTreeSet<(i64, JobId)>,
    held: BTreeSet<(MemberId, JobId)>,
    /// The dead jobs that are not in the dead-letter queue yet, with their last errors.
    failed: BTreeMap<JobId, String>,
    /// The only session that suspects hold up: it runs one, or finishes its other jobs to do so.
    solo_session: Option<u64>,
    unreported: Vec<Failure>,
    next_order: u64,
    cached_bytes: usize,
    now: Now,
}

fn toggle<T: Ord>(set: &mut BTreeSet<T>, element: T, is_in: bool) {
    if is_in {
        set.insert(element);
    } else {
        set.remove(&element);
    }
}

fn shortened(reason: &str) -> String {
    reason[..reason.floor_char_boundary(REASON_BYTES_MAX)].to_owned()
}

impl Jobs {
    /// `summaries` has one for each job of the lanes, in their order.
    pub(in crate::store) fn new(lanes: Vec<Lane>, summaries: &[Summary], now: Now) -> Self {
        let all = lanes
            .iter()
            .enumerate()
            .flat_map(|(at, lane)| lane.jobs().map(move |job| (at, *job)));
        let mut all: Vec<_> = all.zip(0..).zip(summaries).collect();
        // A dead letter that was put back may have started before a record of its key in another lane.
        all.sort_by_key(|(((_, job), _), _)| job.phase == Phase::Waiting && job.attempts == 0);
        let mut jobs = Self {
            lanes,
            next_order: all.len() as u64,
            now,
            ..Self::default()
        };
        for (((lane, job), order), summary) in all {
            jobs.enter((lane, job.offset), *summary, order, None);
        }
        jobs.shorten_delays();
        jobs
    }

    pub(in crate::store) fn lanes(&self) -> &[Lane] {
        &self.lanes
    }

    pub(in crate::store) fn unfinished(&self) -> usize {
        self.facts.len()
    }

    pub(in crate::store) fn get(&self, (lane, offset): JobId) -> Option<Job> {
        self.lanes.get(lane)?.get(offset)
    }

    pub(in crate::store) fn failed(&self) -> &BTreeMap<JobId, String> {
        &self.failed
    }

    pub(in crate::store) fn is_first_of_lane(&self, (lane, offset): JobId) -> bool {
        self.lanes[lane].first_unfinished() == offset
    }

    pub(in crate::store) fn summary(&self, id: JobId) -> Summary {
        self.facts[&id].summary
    }

    /// How long it is until the next delay or time limit ends.
    pub(in crate::store) fn next_timer_ms(&self, now: Now) -> Option<i64> {
        let left = |timers: &BTreeSet<(i64, JobId)>, now_ms| {
            timers.first().map(|(due, _)| due.saturating_sub(now_ms))
        };
        let delay = left(&self.delays, now.wall_ms);
        let limit = left(&self.limits, now.monotonic_ms);
        delay.into_iter().chain(limit).min()
    }

    /// The failures since the last call.
    pub(in crate::store) fn take_failures(&mut self) -> Vec<Failure> {
        std::mem::take(&mut self.unreported)
    }

    /// Adds a record that was read at the end of a lane.
    pub(in crate::store) fn admit(&mut self, lane: usize, record: Delivery) {
        let offset = record.offset;
        let summary = Summary::of(&record);
        self.lanes[lane].put(Job {
            offset,
            attempts: 0,
            is_suspect: false,
            phase: Phase::Waiting,
        });
        let record = (self.cached_bytes < CACHED_BYTES_MAX).then(|| Box::new(record));
        self.cached_bytes += record.as_ref().map_or(0, |record| record.bytes());
        self.enter((lane, offset), summary, self.next_order, record);
        self.next_order += 1;
    }

    /// Raises how far a lane was read, and how far its dead letters are put back.
    pub(in crate::store) fn advance_lane(&mut self, lane: usize, next: Offset, requeued: Offset) {
        self.lanes[lane].advance(next, requeued);
    }

    fn enter(&mut self, id: JobId, summary: Summary, order: u64, record: Option<Box<Delivery>>) {
        let facts = Facts {
            summary,
            is_blocked: false,
            order,
            limit_ms: 0,
            record,
        };
        self.facts.insert(id, facts);
        if self.get(id).is_some_and(|job| job.phase != Phase::Failed) {
            self.join_key(id);
        }
        self.index(id, true);
    }

    /// Gives a job the turn of its key, or lets it wait for that. It must not be in `ready`.
    fn join_key(&mut self, id: JobId) {
        let Some(facts) = self.facts.get_mut(&id) else {
            return;
        };
        facts.is_blocked = facts.summary.key.is_some_and(|key| {
            let waiting = self.blocked.entry(key);
            let waiting = waiting.and_modify(|waiting| waiting.push_back(id));
            !waiting.or_default().is_empty()
        });
    }

    /// Undoes [`Self::join_key`], and passes the turn on if the job had it.
    fn leave_key(&mut self, id: JobId) {
        let facts = &self.facts[&id];
        let Some(Entry::Occupied(mut waiting)) =
            facts.summary.key.map(|key| self.blocked.entry(key))
        else {
            return;
        };
        if facts.is_blocked {
            waiting.get_mut().retain(|other| *other != id);
        } else if let Some(next) = waiting.get_mut().pop_front() {
            self.facts
                .entry(next)
                .and_modify(|facts| facts.is_blocked = false);
            if self
                .get(next)
                .is_some_and(|job| job.phase == Phase::Waiting)
            {
                self.index(next, true);
            }
        } else {
            waiting.remove();
        }
    }

    /// Adds a job to the set of its phase, or removes it.
    fn index(&mut self, id: JobId, is_in: bool) {
        let Some(job) = self.get(id) else { return };
        match job.phase {
            Phase::Waiting => {
                let facts = &self.facts[&id];
                toggle(
                    &mut self.ready,
                    (!job.is_suspect, facts.order, id),
                    is_in && !facts.is_blocked,
                );
            }
            Phase::Delayed(timer) => toggle(&mut self.delays, (timer.due_ms, id), is_in),
            Phase::Held { member, limit, .. } => {
                toggle(&mut self.held, (member, id), is_in);
                if is_in && job.is_suspect {
                    self.solo_session = Some(member.session);
                }
                if let Some((timer, facts)) = limit.zip(self.facts.get_mut(&id)) {
                    if is_in {
                        // Only the wall time is stored, for the next owner.
                        let left = timer
                            .due_ms
                            .saturating_sub(self.now.wall_ms)
                            .min(timer.length_ms);
                        facts.limit_ms = self.now.monotonic_ms.saturating_add(left);
                    }
                    toggle(&mut self.limits, (facts.limit_ms, id), is_in);
                }
            }
            Phase::Failed if is_in => {
                _ = self
                    .failed
                    .entry(id)
                    .or_insert_with(|| "unknown: the store was restarted".to_owned());
            }
            Phase::Failed => _ = self.failed.remove(&id),
        }
    }

    fn change(&mut self, id: JobId, change: impl FnOnce(&mut Job)) {
        let Some(mut job) = self.get(id) else { return };
        self.index(id, false);
        change(&mut job);
        self.lanes[id.0].put(job);
        self.index(id, true);
    }

    /// Removes a job, and unblocks the next one of its key.
    pub(in crate::store) fn finish(&mut self, id: JobId) {
        let Some(job) = self.get(id) else { return };
        self.take_record(id);
        self.index(id, false);
        if job.phase != Phase::Failed {
            self.leave_key(id);
        }
        self.lanes[id.0].remove(id.1);
        self.facts.remove(&id);
    }

    /// Gives the dead jobs that are still in their lanes new attempts.
    pub(in crate::store) fn requeue_failed(&mut self) {
        for id in std::mem::take(&mut self.failed).into_keys() {
            self.join_key(id);
            self.change(id, |job| {
                job.attempts = 0;
                job.is_suspect = false;
                job.phase = Phase::Waiting;
            });
        }
    }

    /// Must follow the write of [`Lane::changes`].
    pub(in crate::store) fn mark_stored(&mut self, lane: usize, finished: &[Offset]) {
        for offset in finished {
            self.finish((lane, *offset));
        }
        self.lanes[lane].mark_stored();
    }

    pub(in crate::store) fn take_record(&mut self, id: JobId) -> Option<Delivery> {
        let record = self.facts.get_mut(&id)?.record.take()?;
        self.cached_bytes -= record.bytes();
        Some(*record)
    }

    /// The first job that is ready, and whether it is a suspect.
    pub(in crate::store) fn next_ready(&self) -> Option<(JobId, bool)> {
        self.ready.first().map(|(is_plain, _, id)| (*id, !is_plain))
    }

    /// The jobs that the members of a session hold.
    pub(in crate::store) fn held_in(
        &self,
        session: u64,
    ) -> impl Iterator<Item = (MemberId, JobId)> {
        let from = self
            .held
            .range((MemberId { session, number: 0 }, (0, Offset::NONE))..);
        from.copied()
            .take_while(move |(member, _)| member.session == session)
    }

    /// One of the jobs that run in a session. A suspect would be the only one.
    fn running_in(&self, session: u64) -> Option<Job> {
        self.get(self.held_in(session).next()?.1)
    }

    /// The job that starts next in a session, and whether it is a suspect.
    ///
    /// A suspect runs alone in its session, so that another death proves its fault. Meanwhile the other sessions run the other jobs.
    pub(in crate::store) fn choose(&mut self, session: u64) -> Option<(JobId, bool)> {
        let own = self.running_in(session);
        let (first, is_suspect) = self.next_ready()?;
        if own.is_some_and(|job| job.is_suspect) {
            return None;
        }
        let other = self.solo_session.filter(|other| *other != session);
        let is_left_to_other = other
            .and_then(|other| self.running_in(other))
            .is_some_and(|job| job.is_suspect || own.is_some());
        if is_suspect && !is_left_to_other {
            self.solo_session = Some(session);
            return own.is_none().then_some((first, true));
        }
        let mut plain = self.ready.range((true, 0, (0, Offset::NONE))..);
        plain.next().map(|(_, _, id)| (*id, false))
    }

    /// The suspect that keeps a session from starting other jobs, after [`Self::choose`].
    pub(in crate::store) fn suspect_holding_up(&self, session: u64) -> Option<JobId> {
        let running = self.held_in(session).next().map(|(_, id)| id);
        let running = running.filter(|id| self.get(*id).is_some_and(|job| job.is_suspect));
        let waiting = self.next_ready().filter(|(_, is_suspect)| *is_suspect);
        let waiting = waiting.filter(|_| self.solo_session == Some(session));
        running.or(waiting.map(|(id, _)| id))
    }

    /// The suspect that holds up a session, if any does.
    pub(in crate::store) fn suspect(&self) -> Option<JobId> {
        self.suspect_holding_up(self.solo_session?)
    }

    fn timer(&self, length: Duration) -> Timer {
        let length_ms = length.as_millis().try_into().unwrap_or(i64::MAX);
        Timer {
            due_ms: self.now.wall_ms.saturating_add(length_ms),
            length_ms,
        }
    }

    /// Starts an attempt, and returns its number.
    pub(in crate::store) fn start(
        &mut self,
        id: JobId,
        member: MemberId,
        serial: u64,
        policy: &Retries,
    ) -> u32 {
        let (limit, mut attempt) = (policy.time_limit.map(|limit| self.timer(limit)), 0);
        self.change(id, |job| {
            attempt = job.attempts.saturating_add(1);
            (job.attempts, job.phase) = (
                attempt,
                Phase::Held {
                    member,
                    serial,
                    limit,
                },
            );
        });
        attempt
    }

    pub(in crate::store) fn standing(&self, token: Token) -> Standing {
        let (lane, offset) = (token.lane as usize, Offset(token.offset));
        match self.get((lane, offset)).map(|job| job.phase) {
            Some(Phase::Held { member, serial, .. })
                if (member, serial) == (token.member, token.serial) =>
            {
                Standing::Held
            }
            None if self
                .lanes
                .get(lane)
                .is_some_and(|lane| offset < lane.next()) =>
            {
                Standing::Finished
            }
            _ => Standing::Lost,
        }
    }

    /// Ends the attempt of a job whose worker has survived it.
    pub(in crate::store) fn nack(&mut self, id: JobId, nack: &Nack, policy: &Retries) {
        self.change(id, |job| job.is_suspect = false);
        match nack {
            Nack::Retry(reason) => self.retry(id, reason, policy),
            Nack::Reject(reason) => self.reject(id, reason),
            Nack::Postpone(delay) => self.refund(id, Phase::Delayed(self.timer(*delay))),
        }
    }

    fn refund(&mut self, id: JobId, phase: Phase) {
        self.change(id, |job| {
            (job.attempts, job.phase) = (job.attempts.saturating_sub(1), phase);
        });
    }

    fn retry(&mut self, id: JobId, reason: &str, policy: &Retries) {
        let attempts = self.get(id).map_or(0, |job| job.attempts);
        if attempts >= policy.attempts {
            return self.reject(id, reason);
        }
        self.note_failure(id, reason, false);
        let delay = policy.delays.iter().take(attempts as usize).next_back();
        let timer = self.timer(delay.copied().unwrap_or_default());
        self.change(id, |job| job.phase = Phase::Delayed(timer));
    }

    fn reject(&mut self, id: JobId, reason: &str) {
        self.note_failure(id, reason, true);
        self.failed.insert(id, shortened(reason));
        self.change(id, |job| job.phase = Phase::Failed);
        self.leave_key(id);
    }

    fn note_failure(&mut self, id: JobId, reason: &str, is_final: bool) {
        self.unreported.push(Failure {
            id,
            attempt: self.get(id).map_or(0, |job| job.attempts),
            reason: shortened(reason),
            is_final,
        });
    }

    fn held_by(&self, member: MemberId) -> Vec<(JobId, Job)> {
        let own = self
            .held_in(member.session)
            .filter(|(holder, _)| *holder == member);
        own.filter_map(|(_, id)| Some((id, self.get(id)?)))
            .collect()
    }

    /// Takes back, at no cost, what a member has received with its requests after `confirmed`.
    pub(in crate::store) fn release(&mut self, member: MemberId, confirmed: u64) {
        for (id, job) in self.held_by(member) {
            if matches!(job.phase, Phase::Held { serial, .. } if serial > confirmed) {
                self.refund(id, Phase::Waiting);
            }
        }
    }

    /// Takes back, at no cost, what a member holds apart from `kept`. Returns whether there was anything.
    pub(in crate::store) fn release_except(
        &mut self,
        member: MemberId,
        kept: &BTreeSet<JobId>,
    ) -> bool {
        let mut released = self.held_by(member);
        released.retain(|(id, _)| !kept.contains(id));
        for (id, _) in &released {
            self.refund(*id, Phase::Waiting);
        }
        !released.is_empty()
    }

    /// A member's process has died. That is usually a deployment, so jobs in their first attempt run in parallel again. The
    /// others become suspects, because only a job that ran alone can run out of attempts by a death.
    pub(in crate::store) fn crash(&mut self, member: MemberId, policy: &Retries) {
        for (id, job) in self.held_by(member) {
            if job.is_suspect {
                self.retry(id, PROCESS_DIED, policy);
            } else {
                self.note_failure(id, PROCESS_DIED, false);
                self.change(id, |job| {
                    job.is_suspect = job.attempts >= policy.attempts.min(2);
                    job.phase = Phase::Waiting;
                });
            }
        }
    }

    /// Must precede other changes.
    pub(in crate::store) fn set_time(&mut self, now: Now) {
        if std::mem::replace(&mut self.now, now).wall_ms > now.wall_ms {
            self.shorten_delays();
        }
    }

    /// A clock that was set back must not lengthen a delay.
    fn shorten_delays(&mut self) {
        let now_ms = self.now.wall_ms;
        for (_, id) in self.delays.clone() {
            let Some(Phase::Delayed(mut timer)) = self.get(id).map(|job| job.phase) else {
                continue;
            };
            let latest = now_ms.saturating_add(timer.length_ms);
            if timer.due_ms > latest {
                timer.due_ms = latest;
                self.change(id, |job| job.phase = Phase::Delayed(timer));
            }
        }
    }

    /// Ends the time limits and delays that have passed. Must follow [`Self::crash`], as a dead process passes its limits too.
    pub(in crate::store) fn run_timers(&mut self, policy: &Retries) {
        let due = |timers: &BTreeSet<(i64, JobId)>, now_ms| {
            let (due_ms, id) = *timers.first()?;
            (due_ms <= now_ms).then_some(id)
        };
        while let Some(id) = due(&self.limits, self.now.monotonic_ms) {
            self.nack(id, &Nack::Retry(TIME_LIMIT_PASSED.to_owned()), policy);
        }
        while let Some(id) = due(&self.delays, self.now.wall_ms) {
            self.change(id, |job| job.phase = Phase::Waiting);
        }
    }
}
