//! A parallel group: which record runs next, and what an answer, a death or a timer does to it.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::time::Duration;

use super::{Lane, Standing};
use crate::format::group_notes::{Job, MemberId, Phase, Timer};
use crate::store::{Delivery, Nack, Retries, Token};
use crate::types::Offset;

/// The records that were read ahead stay in memory up to this size. The others are read again.
const CACHED_BYTES_MAX: usize = 2 << 20;
const REASON_BYTES_MAX: usize = 512;

/// The index of a lane, and an offset.
pub(in crate::store) type JobId = (usize, Offset);

/// What is not stored about a job.
#[derive(Debug)]
struct Facts {
    /// Records whose keys collide merely wait for each other.
    key: Option<u64>,
    /// Whether an earlier job of its key is unfinished.
    is_blocked: bool,
    /// Rises with the offsets of a lane.
    order: u64,
    record: Option<Box<Delivery>>,
}

#[derive(Debug, Default)]
pub(in crate::store) struct Jobs {
    lanes: Vec<Lane>,
    facts: BTreeMap<JobId, Facts>,
    /// For each key with an unfinished job, the jobs that wait for that one.
    blocked: HashMap<u64, VecDeque<JobId>>,
    /// Suspects come first.
    ready: BTreeSet<(bool, u64, JobId)>,
    timers: BTreeSet<(i64, JobId)>,
    held: BTreeSet<(MemberId, JobId)>,
    /// The jobs that must become dead letters, with their last errors.
    failed: BTreeMap<JobId, String>,
    next_order: u64,
    cached_bytes: usize,
    now_ms: i64,
}

fn toggle<T: Ord>(set: &mut BTreeSet<T>, element: T, is_in: bool) {
    if is_in {
        set.insert(element);
    } else {
        set.remove(&element);
    }
}

impl Jobs {
    pub(in crate::store) fn hash(record: &Delivery) -> Option<u64> {
        Some(BuildHasherDefault::<DefaultHasher>::new().hash_one(record.key.as_ref()?))
    }

    /// `keys` has the hash for each job of the lanes, in their order.
    pub(in crate::store) fn new(lanes: Vec<Lane>, keys: &[Option<u64>]) -> Self {
        let all = lanes
            .iter()
            .enumerate()
            .flat_map(|(at, lane)| lane.jobs().map(move |job| (at, *job)));
        let mut all: Vec<_> = all.zip(0..).zip(keys).collect();
        // A dead letter that was put back may have started before a record of its key in another lane.
        all.sort_by_key(|(((_, job), _), _)| job.phase == Phase::Waiting && job.attempts == 0);
        let mut jobs = Self {
            lanes,
            next_order: all.len() as u64,
            now_ms: i64::MAX,
            ..Self::default()
        };
        for (((lane, job), order), key) in all {
            jobs.enter((lane, job.offset), *key, order, None);
        }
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

    pub(in crate::store) fn next_timer_ms(&self) -> Option<i64> {
        self.timers.first().map(|(due, _)| *due)
    }

    /// Adds a record that was read at the end of a lane.
    pub(in crate::store) fn admit(&mut self, lane: usize, record: Delivery) {
        let (offset, key) = (record.offset, Self::hash(&record));
        self.lanes[lane].put(Job {
            offset,
            attempts: 0,
            is_suspect: false,
            phase: Phase::Waiting,
        });
        let record = (self.cached_bytes < CACHED_BYTES_MAX).then(|| Box::new(record));
        self.cached_bytes += record.as_ref().map_or(0, |record| record.bytes());
        self.enter((lane, offset), key, self.next_order, record);
        self.next_order += 1;
    }

    /// Raises how far a lane was read, and how far its dead letters are put back.
    pub(in crate::store) fn advance_lane(&mut self, lane: usize, next: Offset, requeued: Offset) {
        self.lanes[lane].advance(next, requeued);
    }

    fn enter(&mut self, id: JobId, key: Option<u64>, order: u64, record: Option<Box<Delivery>>) {
        let is_blocked = key.is_some_and(|key| {
            !self
                .blocked
                .entry(key)
                .and_modify(|waiting| waiting.push_back(id))
                .or_default()
                .is_empty()
        });
        self.facts.insert(
            id,
            Facts {
                key,
                is_blocked,
                order,
                record,
            },
        );
        self.index(id, true);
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
            Phase::Delayed(timer) => toggle(&mut self.timers, (timer.due_ms, id), is_in),
            Phase::Held { member, limit, .. } => {
                toggle(&mut self.held, (member, id), is_in);
                if let Some(timer) = limit {
                    toggle(&mut self.timers, (timer.due_ms, id), is_in);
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
        self.take_record(id);
        self.index(id, false);
        self.lanes[id.0].remove(id.1);
        let Some(Facts {
            key: Some(key),
            is_blocked,
            ..
        }) = self.facts.remove(&id)
        else {
            return;
        };
        let Entry::Occupied(mut waiting) = self.blocked.entry(key) else {
            return;
        };
        if is_blocked {
            waiting.get_mut().retain(|other| *other != id);
        } else if let Some(next) = waiting.get_mut().pop_front() {
            self.facts
                .entry(next)
                .and_modify(|facts| facts.is_blocked = false);
            self.index(next, true);
        } else {
            waiting.remove();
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

    /// The job that runs next, and whether it is a suspect.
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

    /// A suspect runs alone in its session, so that another death convicts it and no neighbour.
    pub(in crate::store) fn may_start(&self, session: u64, is_suspect: bool) -> bool {
        let running = self
            .held_in(session)
            .next()
            .and_then(|(_, id)| self.get(id));
        running.is_none_or(|job| !is_suspect && !job.is_suspect)
    }

    fn timer(&self, length: Duration) -> Timer {
        let length_ms = length.as_millis().try_into().unwrap_or(i64::MAX);
        Timer {
            due_ms: self.now_ms.saturating_add(length_ms),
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
        let delay = policy.delays.iter().take(attempts as usize).next_back();
        let timer = self.timer(delay.copied().unwrap_or_default());
        self.change(id, |job| job.phase = Phase::Delayed(timer));
    }

    fn reject(&mut self, id: JobId, reason: &str) {
        self.failed.insert(
            id,
            reason[..reason.floor_char_boundary(REASON_BYTES_MAX)].to_owned(),
        );
        self.change(id, |job| job.phase = Phase::Failed);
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

    /// A member's process has died. Only a job that ran alone can run out of attempts by that.
    pub(in crate::store) fn crash(&mut self, member: MemberId, policy: &Retries) {
        for (id, job) in self.held_by(member) {
            if job.is_suspect {
                self.retry(id, "the worker's process died", policy);
            } else {
                self.change(id, |job| {
                    (job.is_suspect, job.phase) = (true, Phase::Waiting);
                });
            }
        }
    }

    /// Ends the delays and time limits that have passed. Must precede other changes.
    pub(in crate::store) fn set_time(&mut self, now_ms: i64, policy: &Retries) {
        if std::mem::replace(&mut self.now_ms, now_ms) > now_ms {
            for (_, id) in self.timers.clone() {
                self.change(id, |job| {
                    if let Phase::Delayed(timer)
                    | Phase::Held {
                        limit: Some(timer), ..
                    } = &mut job.phase
                    {
                        timer.due_ms = timer.due_ms.min(now_ms.saturating_add(timer.length_ms));
                    }
                });
            }
        }
        while let Some(&(_, id)) = self.timers.first().filter(|(due, _)| *due <= now_ms) {
            match self.get(id).map(|job| job.phase) {
                Some(Phase::Held { .. }) => {
                    self.nack(id, &Nack::Retry("the time limit passed".to_owned()), policy);
                }
                _ => self.change(id, |job| job.phase = Phase::Waiting),
            }
        }
    }
}
