//! The jobs of a group of workers, and what a delivery, an answer, a worker's death or the passing of time does to each.
//!
//! A *job* is a record that the group has read and not finished. Its *phase* is waiting, held by a worker, delayed, or dead. The jobs of
//! one key run in order, so a waiting job is *ready* only if it is the first of its key. A job is dead once it is rejected or its last
//! attempt fails. It is `Failed` until it is moved to the dead-letter queue. A record that is already there, and that the group has read
//! only to reach a later one, is a `Letter`.
//!
//! A *member* is one worker's subscription. A job becomes a *suspect* when the process that holds it
//! dies for the second time, or in its last attempt. It then runs alone in a process, so that another death proves its fault.
//!
//! The *sources* are the partitions and the dead-letter queue. Each has a `SourceState`, which keeps its jobs in numbered *slots*, and
//! tracks what must be written to the *notes*, the values stored beside the committed offset. The key order, the deadlines, the selection
//! and the dead jobs are indexes over the sources. So a job changes only in [`Jobs::set`], which updates the indexes.

#[cfg(debug_assertions)]
mod recount;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::deadlines::{Deadlines, SeenDelay, SeenDelays, countdown};
use super::key_order::{JobSlot, KeyHash, KeyOrder};
use super::retry::{self, Cause, Verdict};
use super::selection::{Candidate, Selection};
use super::source::{SourceState, is_dead};
use crate::format::group_notes::{
    Countdown, Extras, Job, MemberId, Phase, ProcessId, ProvisionalStart,
};
use crate::store::owner::clock::Now;
use crate::store::owner::queue::{JobId, Source, TokenState};
use crate::store::owner::topics::Counters;
use crate::store::{Nack, Retries, Token};
use crate::types::{Offset, to_usize};

pub(crate) const TIME_LIMIT_PASSED: &str = "the time limit passed";
const PROCESS_DIED: &str = "the worker's process died";
const REASON_LOST: &str = "unknown: the store was restarted";
const REASON_BYTES_MAX: usize = 512;
/// The most jobs in `died`, which is stored as a single note. A job that does not fit becomes a suspect only in its last attempt.
const DIED_MAX: usize = 1024;
/// A group's error texts take at most `ERROR_BYTES_MAX`, and at most one byte per `LIMIT_PER_ERROR_BYTE` bytes of the store's size limit.
const ERROR_BYTES_MAX: u64 = 256 << 10;
const LIMIT_PER_ERROR_BYTE: u64 = 256;

/// An attempt that has failed.
#[derive(Debug)]
pub(crate) struct Failure {
    pub(crate) id: JobId,
    pub(crate) attempt: u32,
    pub(crate) reason: Arc<str>,
    /// Whether no other attempt follows.
    pub(crate) is_final: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Jobs {
    /// By the number of each [`Source`].
    sources: Vec<SourceState>,
    /// The number of jobs in all sources.
    unfinished: usize,
    /// The order of the jobs within each key. Dead jobs are left out, so that they do not block their keys.
    key_order: KeyOrder,
    deadlines: Deadlines,
    selection: Selection,
    /// The jobs in [`Phase::Failed`], with their last errors.
    failed: BTreeMap<JobId, Arc<str>>,
    /// How many jobs are in [`Phase::Letter`].
    letters: usize,
    /// The delayed jobs that wait for space, each with the monotonic time before which its delay does not end. It is not stored.
    deferred: BTreeMap<JobId, i64>,
    /// The jobs whose process has died once.
    died: BTreeSet<JobId>,
    /// The failures that [`Self::take_failures`] has not returned yet.
    unreported: Vec<Failure>,
    /// The text of the latest error. Consecutive equal errors share it, even if their source has no space to keep it.
    last_reason: Arc<str>,
    /// How many bytes of error texts each source may keep.
    error_bytes_max: usize,
    counters: Arc<Counters>,
    now: Now,
}

impl Jobs {
    /// Builds the indexes. Each source comes with the keys of its jobs, in the order of their offsets.
    pub(crate) fn new(
        sources: Vec<(SourceState, Vec<KeyHash>)>,
        extras: &Extras,
        is_new_first: bool,
        counters: Arc<Counters>,
        now: Now,
    ) -> Self {
        let mut jobs = Self {
            last_reason: REASON_LOST.into(),
            deadlines: Deadlines::new(extras.provisional),
            selection: Selection::new(is_new_first),
            counters,
            now,
            ..Self::default()
        };
        for (index, (state, keys)) in sources.into_iter().enumerate() {
            for (slot, key) in state.slots().zip(keys) {
                jobs.key_order.set(JobSlot::new(index, slot), key);
            }
            jobs.unfinished += state.len();
            jobs.sources.push(state);
        }
        // The order within a key is not stored, and offsets do not determine it: a requeued job may have started before an earlier one. So
        // a running job comes first, then the jobs that have had an attempt, and then the others.
        let mut slots = jobs.slots();
        slots.sort_by_key(
            |slot| match jobs.at(*slot).map(|job| (job.phase, job.attempts)) {
                Some((Phase::Held { .. }, _)) => 0,
                Some((Phase::Waiting, 0)) => 2,
                _ => 1,
            },
        );
        for slot in slots {
            if jobs.at(slot).is_some_and(|job| !is_dead(job)) {
                jobs.key_order.join(slot);
            }
            jobs.sources[slot.source()].set_first_seen(slot.slot(), now.first_seen());
            jobs.add_to_indexes(slot);
        }
        let died = extras
            .died
            .iter()
            .map(|&(index, offset)| jobs.source(index).job(offset));
        jobs.died = died.filter(|id| jobs.get(*id).is_some()).collect();
        jobs.deadlines.observe(now);
        jobs.rebuild_delays();
        jobs
    }

    fn partitions(&self) -> usize {
        self.sources.len() - 1
    }

    /// The source with this number.
    pub(crate) fn source(&self, index: usize) -> Source {
        Source::numbered(index, self.partitions())
    }

    pub(crate) fn dead_letter_source(&self) -> Source {
        Source::dead_letters(self.partitions())
    }

    /// The partitions, and then the dead-letter queue.
    pub(crate) fn sources(&self) -> impl Iterator<Item = Source> + use<> {
        let partitions = self.partitions();
        (0..self.sources.len()).map(move |index| Source::numbered(index, partitions))
    }

    pub(crate) fn state_of(&self, source: Source) -> &SourceState {
        &self.sources[source.index()]
    }

    pub(crate) fn counters(&self) -> &Counters {
        &self.counters
    }

    pub(crate) fn selection(&self) -> &Selection {
        &self.selection
    }

    /// How many jobs there are, including the dead ones.
    pub(crate) fn unfinished(&self) -> usize {
        self.unfinished
    }

    pub(crate) fn get(&self, id: JobId) -> Option<Job> {
        self.at(self.slot_of(id)?)
    }

    /// The job that a token refers to. A worker receives a token with each record, and answers with it.
    pub(crate) fn id_of(&self, token: Token) -> JobId {
        self.source(token.log_index as usize)
            .job(Offset(token.offset))
    }

    pub(crate) fn token_state(&self, token: Token) -> TokenState {
        let id = self.id_of(token);
        let was_read = || {
            self.sources
                .get(id.source.index())
                .is_some_and(|state| id.offset < state.next())
        };
        match self.get(id).map(|job| job.phase) {
            // The serial, the number of the worker's request, distinguishes this delivery from a later one to the same worker.
            Some(Phase::Held { member, serial, .. })
                if (member, serial) == (token.member, token.serial) =>
            {
                TokenState::Held
            }
            None if was_read() => TokenState::Finished,
            _ => TokenState::Lost,
        }
    }

    /// The dead jobs that are not in the dead-letter queue yet, with their last errors.
    pub(in crate::store::owner::queue) fn failed(&self) -> &BTreeMap<JobId, Arc<str>> {
        &self.failed
    }

    /// How many jobs are in [`Phase::Letter`].
    pub(in crate::store::owner::queue) fn letters(&self) -> usize {
        self.letters
    }

    /// The dead jobs in both phases.
    pub(crate) fn dead(&self) -> Vec<JobId> {
        let source = self.dead_letter_source();
        let jobs = self.state_of(source).jobs();
        let letters = jobs.filter(|job| job.phase == Phase::Letter);
        let letters = letters.take(self.letters).map(|job| source.job(job.offset));
        letters.chain(self.failed.keys().copied()).collect()
    }

    /// Why the last attempt of a job has failed, if that is known.
    pub(crate) fn error_of(&self, id: JobId) -> Option<&Arc<str>> {
        self.state_of(id.source).error_of(id.offset)
    }

    /// How long it is until the next delay or time limit ends.
    pub(crate) fn next_deadline_ms(&self, now: Now) -> Option<i64> {
        self.deadlines.next_ms(now)
    }

    /// When a delay ends, as a listing shows it.
    pub(crate) fn listed_ms(&self, delay: Countdown, wall_ms: i64) -> i64 {
        self.deadlines.listed_ms(delay, wall_ms)
    }

    pub(crate) fn provisional_start(&self) -> Option<ProvisionalStart> {
        self.deadlines.provisional()
    }

    /// The number of the source and the offset of each job whose process has died once.
    pub(crate) fn died(&self) -> impl Iterator<Item = (usize, Offset)> {
        self.died.iter().map(|id| (id.source.index(), id.offset))
    }

    /// The failures since the last call.
    pub(crate) fn take_failures(&mut self) -> Vec<Failure> {
        std::mem::take(&mut self.unreported)
    }

    /// Derives the space for error texts from the store's size `limit`, or from its size on a full disk. They are stored as notes, which
    /// must fit in the headroom for commits.
    pub(crate) fn set_size_limit(&mut self, limit: Option<u64>) {
        let share = limit.map_or(u64::MAX, |limit| limit / LIMIT_PER_ERROR_BYTE);
        self.error_bytes_max = to_usize(share.min(ERROR_BYTES_MAX)) / self.sources.len();
    }

    /// Adds a waiting job for a record that was read after all others of its source.
    pub(crate) fn admit(&mut self, id: JobId, key: KeyHash) {
        let index = id.source.index();
        let slot = JobSlot::new(index, self.sources[index].push(id.offset));
        self.unfinished += 1;
        self.key_order.set(slot, key);
        self.key_order.join(slot);
        self.add_to_indexes(slot);
    }

    /// As [`Self::admit`], for a dead letter that stays dead.
    pub(crate) fn admit_letter(&mut self, id: JobId, key: KeyHash) {
        self.admit(id, key);
        self.make_dead(id, Phase::Letter);
    }

    /// Records that a source was read up to `next`. Its records below that are finished, unless they are jobs.
    pub(crate) fn read_up_to(&mut self, source: Source, next: Offset) {
        self.sources[source.index()].read_up_to(next);
    }

    /// Lets the group read a source from `next`. The same write must finish its jobs from that offset on.
    pub(crate) fn restart_at(&mut self, source: Source, next: Offset) {
        self.sources[source.index()].restart_at(next);
    }

    /// Puts the unread dead letters below `end` back. They become jobs when the group reads them.
    pub(crate) fn requeue_below(&mut self, end: Offset) {
        let source = self.dead_letter_source();
        self.sources[source.index()].requeue_below(end);
    }

    /// The job that starts next in a process.
    pub(crate) fn choose(&mut self, process: ProcessId, suspects_yield: bool) -> Option<Candidate> {
        self.selection.choose(process, suspects_yield)
    }

    /// Marks a delayed job as waiting for space, and lets its delay last for at least `time` from now.
    pub(crate) fn defer(&mut self, id: JobId, time: Duration) {
        let length_ms = countdown(self.now, time).length_ms;
        let end_ms = self.now.monotonic_ms.saturating_add(length_ms);
        let earlier = self.deferred.insert(id, end_ms);
        if let Some(slot) = self.slot_of(id).filter(|_| earlier.is_some()) {
            self.add_to_indexes(slot);
        }
    }

    pub(crate) fn is_deferred(&self, id: JobId) -> bool {
        self.deferred.contains_key(&id)
    }

    pub(crate) fn deferred_count(&self) -> usize {
        self.deferred.len()
    }

    /// Lets these ready jobs start before the others.
    pub(crate) fn prefer(&mut self, jobs: &[JobId]) {
        self.selection.prefer(jobs);
    }

    /// Leaves a job another attempt after the running one.
    pub(crate) fn spare_attempt(&mut self, id: JobId, policy: &Retries) {
        let most = policy.attempts.saturating_sub(1);
        self.change(id, |job| job.attempts = job.attempts.min(most));
    }

    /// Notes that a write of a held job waits for space, and is repeated or given up within `within_ms`. 0 ends the wait.
    pub(crate) fn set_waiting_for_space(&mut self, id: JobId, within_ms: i64) {
        if let Some(slot) = self.slot_of(id) {
            self.deadlines
                .set_waiting_for_space(slot, within_ms, self.now);
        }
    }

    /// Lets other jobs run beside a suspect. A death then cannot fail its attempt, and makes it a suspect again.
    pub(crate) fn share_process(&mut self, id: JobId) {
        self.change(id, |job| job.is_suspect = false);
        if self.died.len() < DIED_MAX {
            self.died.insert(id);
        }
    }

    /// Starts an attempt for the member's request with this `serial`, and returns the number of the attempt.
    pub(crate) fn start(
        &mut self,
        id: JobId,
        member: MemberId,
        serial: u64,
        policy: &Retries,
    ) -> u32 {
        let limit = policy.time_limit.map(|limit| countdown(self.now, limit));
        let mut attempt = 0;
        self.selection.note_start(id);
        // The attempt is counted before it runs, so that a job which kills its process still runs out of attempts.
        self.change(id, |job| {
            attempt = job.attempts.saturating_add(1);
            job.attempts = attempt;
            job.phase = Phase::Held {
                member,
                serial,
                limit,
            };
        });
        attempt
    }

    /// Removes a job, and unblocks the next one of its key.
    pub(crate) fn finish(&mut self, id: JobId) {
        let Some(slot) = self.slot_of(id) else {
            return;
        };
        self.remove_from_indexes(slot);
        self.deadlines.remove_limit(slot);
        if !self.at(slot).is_some_and(is_dead) {
            self.leave_key(slot);
        }
        self.sources[id.source.index()].remove(id.offset);
        self.died.remove(&id);
        self.unfinished -= 1;
    }

    /// Must follow the write of [`SourceState::changes`], which has stored the source without the `finished` jobs.
    pub(crate) fn mark_stored(&mut self, source: Source, finished: &[Offset]) {
        for offset in finished {
            self.finish(source.job(*offset));
        }
        self.sources[source.index()].mark_stored();
    }

    /// Ends the attempt of a job without finishing it.
    pub(crate) fn nack(&mut self, id: JobId, nack: &Nack, policy: &Retries) {
        // Its process has survived it, so it need not run alone again.
        self.change(id, |job| job.is_suspect = false);
        match nack {
            Nack::Retry(reason) => self.fail(id, Cause::Failed, reason, policy),
            Nack::Reject(reason) => self.fail(id, Cause::Rejected, reason, policy),
            Nack::Postpone(delay) => self.refund(id, Phase::Delayed(countdown(self.now, *delay))),
            Nack::AwaitSpace(_) => self.refund(id, Phase::Waiting),
        }
    }

    /// Makes a job wait for a worker now. A delay ends, a running attempt is taken back and not counted, and a dead job gets new attempts.
    pub(crate) fn retry_now(&mut self, id: JobId) {
        let Some((slot, job)) = self.slot_of(id).zip(self.get(id)) else {
            return;
        };
        match job.phase {
            Phase::Waiting => {}
            Phase::Delayed(_) => self.change(id, |job| job.phase = Phase::Waiting),
            Phase::Held { .. } => self.refund(id, Phase::Waiting),
            Phase::Failed | Phase::Letter => {
                if !id.source.is_dead_letters() {
                    self.sources[slot.source()].mark_requeued(slot.slot());
                }
                self.key_order.join(slot);
                self.change(id, |job| {
                    job.attempts = 0;
                    job.is_suspect = false;
                    job.phase = Phase::Waiting;
                });
            }
        }
        if job.phase != Phase::Waiting {
            self.sources[slot.source()].set_due_since(slot.slot(), self.now.wall_ms);
        }
    }

    /// Gives all dead jobs new attempts.
    pub(crate) fn retry_dead(&mut self) {
        for id in self.dead() {
            self.retry_now(id);
        }
    }

    /// Takes back the jobs that were handed to a member for its requests numbered above `confirmed`, whose replies it has not seen. The
    /// attempts do not count.
    pub(crate) fn release(&mut self, member: MemberId, confirmed: u64) {
        for id in self.selection.held_by(member) {
            if matches!(self.get(id).map(|job| job.phase), Some(Phase::Held { serial, .. }) if serial > confirmed)
            {
                self.refund(id, Phase::Waiting);
            }
        }
    }

    /// Takes back the jobs that a member holds apart from `kept`, without counting their attempts. Returns whether there were any.
    pub(crate) fn release_except(&mut self, member: MemberId, kept: &BTreeSet<JobId>) -> bool {
        let mut released = self.selection.held_by(member);
        released.retain(|id| !kept.contains(id));
        for id in &released {
            self.refund(*id, Phase::Waiting);
        }
        !released.is_empty()
    }

    /// Handles the death of a member's process. A suspect ran alone, so its attempt fails. Any other job waits again at once, because
    /// something else may have caused the death.
    pub(crate) fn note_death(&mut self, member: MemberId, policy: &Retries) {
        for id in self.selection.held_by(member) {
            let Some(job) = self.get(id) else { continue };
            if job.is_suspect {
                self.fail(id, Cause::Failed, PROCESS_DIED, policy);
                continue;
            }
            self.note_failure(id, PROCESS_DIED, Verdict::RetryAfter(Duration::ZERO));
            let is_suspect = retry::becomes_suspect(&job, self.died.remove(&id), policy);
            if !is_suspect && self.died.len() < DIED_MAX {
                self.died.insert(id);
            }
            self.change(id, |job| {
                job.is_suspect = is_suspect;
                job.phase = Phase::Waiting;
            });
        }
    }

    /// Sets the time at which new delays and time limits start. Must precede other changes.
    pub(crate) fn set_time(&mut self, now: Now) {
        self.now = now;
        // The heap keeps the delay of a finished job until it is due, so it is also rebuilt once such entries clearly outnumber the jobs.
        if self.deadlines.observe(now) || self.deadlines.delay_count() > 2 * self.unfinished + 1000
        {
            self.rebuild_delays();
        }
    }

    /// Precedes the unloading of the group. Returns `None` if no job is delayed.
    pub(crate) fn take_seen_delays(&mut self) -> Option<SeenDelays> {
        let seen_delay = |slot: JobSlot| {
            let job = self.at(slot)?;
            let Phase::Delayed(delay) = job.phase else {
                return None;
            };
            Some(SeenDelay {
                id: self.source(slot.source()).job(job.offset),
                delay,
                seen: self.sources[slot.source()].first_seen(slot.slot()),
            })
        };
        let delays: Vec<_> = self.slots().into_iter().filter_map(seen_delay).collect();
        let steps = std::mem::take(self.deadlines.steps_mut());
        (!delays.is_empty()).then_some(SeenDelays { delays, steps })
    }

    /// Follows the next load.
    pub(crate) fn restore_seen_delays(&mut self, earlier: SeenDelays) {
        for SeenDelay { id, delay, seen } in earlier.delays {
            let is_unchanged = |slot: &JobSlot| {
                self.at(*slot)
                    .is_some_and(|job| job.phase == Phase::Delayed(delay))
            };
            if let Some(slot) = self.slot_of(id).filter(is_unchanged) {
                self.sources[slot.source()].set_first_seen(slot.slot(), seen);
            }
        }
        *self.deadlines.steps_mut() = earlier.steps;
        self.deadlines.observe(self.now);
        self.rebuild_delays();
    }

    /// Ends the time limits and delays that have passed. Must follow [`Self::note_death`], or the jobs of a dead process would fail for
    /// their time limits. Returns whether an attempt has ended.
    pub(crate) fn run_deadlines(&mut self, policy: &Retries) -> bool {
        let mut has_timed_out = false;
        while let Some(slot) = self.deadlines.passed_limit(self.now)
            && let Some(job) = self.at(slot)
        {
            let id = self.source(slot.source()).job(job.offset);
            let nack = if self.deadlines.excuse(slot, self.now) {
                Nack::Postpone(Duration::ZERO)
            } else {
                Nack::Retry(TIME_LIMIT_PASSED.to_owned())
            };
            self.nack(id, &nack, policy);
            has_timed_out = true;
        }
        while let Some(slot) = self.deadlines.pop_delay(self.now) {
            if let Some(job) = self.at(slot)
                && let Phase::Delayed(delay) = job.phase
            {
                self.end_delay_if_due(slot, job, delay);
            }
        }
        has_timed_out
    }

    fn end_delay_if_due(&mut self, slot: JobSlot, mut job: Job, delay: Countdown) {
        let end_ms = self.delay_end_ms(slot, delay);
        let deferral = self.deferred.get(&self.candidate(slot, &job).id);
        let left_ms = deferral.map_or(0, |end_ms| end_ms - self.now.monotonic_ms);
        let due_ms = end_ms.max(self.now.wall_ms.saturating_add(left_ms));
        // The job is deferred, the slot has had another job, or the clocks have drifted apart.
        if due_ms > self.now.wall_ms {
            return self.deadlines.add_delay(slot, due_ms);
        }
        job.phase = Phase::Waiting;
        self.set(slot, job);
        self.selection.note_return(self.candidate(slot, &job).id);
        let source = &mut self.sources[slot.source()];
        source.set_due_since(slot.slot(), end_ms);
        // A stored delay that has passed means the same as waiting, so only one that has ended before its due time is stored again.
        if delay.due_ms > self.now.wall_ms {
            source.note_change(slot.slot());
        }
    }

    fn delay_end_ms(&self, slot: JobSlot, delay: Countdown) -> i64 {
        let seen = self.sources[slot.source()].first_seen(slot.slot());
        self.deadlines.end_ms(delay, seen, self.now)
    }

    /// Sorts the delays for the present clock, without those of jobs that are gone.
    fn rebuild_delays(&mut self) {
        let jobs = self.sources.iter().flat_map(SourceState::jobs);
        let delays = jobs.filter_map(|job| match job.phase {
            Phase::Delayed(delay) if delay.length_ms > 0 => Some(delay),
            _ => None,
        });
        self.deadlines.reset_delays(delays, self.now);
        for slot in self.slots() {
            if matches!(self.at(slot).map(|job| job.phase), Some(Phase::Delayed(_))) {
                self.add_to_indexes(slot);
            }
        }
    }

    fn fail(&mut self, id: JobId, cause: Cause, reason: &str, policy: &Retries) {
        let attempts = self.get(id).map_or(0, |job| job.attempts);
        let verdict = retry::after_attempt(id, attempts, cause, policy);
        self.note_failure(id, reason, verdict);
        match verdict {
            Verdict::Dead => self.make_dead(id, Phase::Failed),
            Verdict::RetryAfter(delay) => {
                // The job keeps its place in the key order, so the later jobs of its key wait for its retry.
                let delay = countdown(self.now, delay);
                self.change(id, |job| job.phase = Phase::Delayed(delay));
            }
        }
    }

    fn make_dead(&mut self, id: JobId, phase: Phase) {
        self.change(id, |job| job.phase = phase);
        if let Some(slot) = self.slot_of(id) {
            self.leave_key(slot);
        }
    }

    /// Ends an attempt that does not count.
    fn refund(&mut self, id: JobId, phase: Phase) {
        self.change(id, |job| {
            job.attempts = job.attempts.saturating_sub(1);
            job.phase = phase;
        });
    }

    fn note_failure(&mut self, id: JobId, reason: &str, verdict: Verdict) {
        let reason = &reason[..reason.floor_char_boundary(REASON_BYTES_MAX)];
        if *self.last_reason != *reason {
            self.last_reason = reason.into();
        }
        self.sources[id.source.index()].set_error(
            id.offset,
            &self.last_reason,
            self.error_bytes_max,
        );
        self.counters.add_failure(verdict == Verdict::Dead);
        self.unreported.push(Failure {
            id,
            attempt: self.get(id).map_or(0, |job| job.attempts),
            reason: Arc::clone(&self.last_reason),
            is_final: verdict == Verdict::Dead,
        });
    }

    /// Changes a job, and has its source store that.
    fn change(&mut self, id: JobId, change: impl FnOnce(&mut Job)) {
        if let Some(slot) = self.slot_of(id)
            && let Some(mut job) = self.at(slot)
        {
            change(&mut job);
            self.sources[slot.source()].set_first_seen(slot.slot(), self.now.first_seen());
            self.set(slot, job);
            self.sources[slot.source()].note_change(slot.slot());
        }
    }

    /// Changes a job in memory only.
    fn set(&mut self, slot: JobSlot, job: Job) {
        self.remove_from_indexes(slot);
        if !matches!(job.phase, Phase::Held { .. }) {
            self.deadlines.remove_limit(slot);
        }
        self.sources[slot.source()].set(slot.slot(), job);
        self.add_to_indexes(slot);
    }

    /// Lets the next job of the same key run, if this one was the first.
    fn leave_key(&mut self, slot: JobSlot) {
        if let Some(next) = self.key_order.leave(slot)
            && self.at(next).is_some_and(|job| job.phase == Phase::Waiting)
        {
            self.add_to_indexes(next);
        }
    }

    fn add_to_indexes(&mut self, slot: JobSlot) {
        let Some(job) = self.at(slot) else { return };
        let candidate = self.candidate(slot, &job);
        match job.phase {
            Phase::Waiting if self.key_order.is_first(slot) => self.selection.add_ready(candidate),
            Phase::Waiting => {}
            Phase::Delayed(delay) => self
                .deadlines
                .add_delay(slot, self.delay_end_ms(slot, delay)),
            Phase::Held { member, limit, .. } => {
                self.selection.add_held(member, candidate);
                if let Some(limit) = limit {
                    self.deadlines.add_limit(slot, limit, self.now);
                }
            }
            Phase::Failed => {
                let reason = self.error_of(candidate.id).unwrap_or(&self.last_reason);
                self.failed.insert(candidate.id, Arc::clone(reason));
            }
            Phase::Letter => self.letters += 1,
        }
    }

    fn remove_from_indexes(&mut self, slot: JobSlot) {
        let Some(job) = self.at(slot) else { return };
        let candidate = self.candidate(slot, &job);
        match job.phase {
            Phase::Waiting => _ = self.selection.remove_ready(candidate.id),
            // A heap cannot remove its entry, which is ignored when it is due.
            Phase::Delayed(_) => _ = self.deferred.remove(&candidate.id),
            Phase::Held { member, .. } => self.selection.remove_held(member, candidate.id),
            Phase::Failed => _ = self.failed.remove(&candidate.id),
            Phase::Letter => self.letters -= 1,
        }
    }

    fn candidate(&self, slot: JobSlot, job: &Job) -> Candidate {
        Candidate {
            id: self.source(slot.source()).job(job.offset),
            is_suspect: job.is_suspect,
        }
    }

    fn slots(&self) -> Vec<JobSlot> {
        let sources = self.sources.iter().enumerate();
        sources
            .flat_map(|(index, state)| state.slots().map(move |slot| JobSlot::new(index, slot)))
            .collect()
    }

    fn slot_of(&self, id: JobId) -> Option<JobSlot> {
        let index = id.source.index();
        Some(JobSlot::new(
            index,
            self.sources.get(index)?.slot_of(id.offset)?,
        ))
    }

    fn at(&self, slot: JobSlot) -> Option<Job> {
        self.sources[slot.source()].at(slot.slot())
    }
}
