//! A parallel group: which record runs next, and what an answer, a death or a timer does to it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::keys::{KeyHash, Keys, Place};
use super::timers::{Now, Timers};
use super::{Lane, Standing};
use crate::format::group_notes::{Job, MemberId, Phase, digest};
use crate::store::{Nack, Retries, Token};
use crate::types::{Offset, to_usize};

const REASON_BYTES_MAX: usize = 512;
pub(in crate::store) const TIME_LIMIT_PASSED: &str = "the time limit passed";
const PROCESS_DIED: &str = "the worker's process died";
/// If more jobs have died once, the others run alone only after their last attempt.
const DIED_MAX: usize = 1024;
const REASON_LOST: &str = "unknown: the store was restarted";
/// The texts of a group's errors take at most this, and this part of the size limit.
const ERROR_BYTES_MAX: u64 = 256 << 10;
const LIMIT_PER_ERROR_BYTE: u64 = 256;

/// The index of a lane, and an offset.
pub(in crate::store) type JobId = (usize, Offset);

/// An attempt that has failed.
#[derive(Debug)]
pub(in crate::store) struct Failure {
    pub(in crate::store) id: JobId,
    pub(in crate::store) attempt: u32,
    pub(in crate::store) reason: Arc<str>,
    /// Whether no other attempt follows.
    pub(in crate::store) is_final: bool,
}

#[derive(Debug, Default)]
pub(in crate::store) struct Jobs {
    lanes: Vec<Lane>,
    unfinished: usize,
    /// A dead job neither has the turn of its key nor waits for it.
    keys: Keys,
    timers: Timers,
    /// The waiting jobs that have the turn of their key: the suspects, and the others.
    suspects: BTreeSet<JobId>,
    ready: BTreeSet<JobId>,
    /// The lanes take turns, starting at this one.
    next_lane: usize,
    held: BTreeSet<(MemberId, JobId)>,
    /// The dead jobs that are not in the dead-letter queue yet, with their last errors.
    failed: BTreeMap<JobId, Arc<str>>,
    /// How many jobs are in [`Phase::Letter`].
    letters: usize,
    /// Jobs whose process has died once.
    died: BTreeSet<JobId>,
    /// The only session that suspects hold up: it runs one, or finishes its other jobs to do so.
    solo_session: Option<u64>,
    unreported: Vec<Failure>,
    /// Equal errors in a row share their text, even if a lane cannot keep it.
    last_reason: Arc<str>,
    /// What each lane may keep of the texts of errors.
    error_bytes_max: usize,
    now: Now,
}

fn is_dead(job: Job) -> bool {
    matches!(job.phase, Phase::Failed | Phase::Letter)
}

fn toggle<T: Ord>(set: &mut BTreeSet<T>, element: T, is_in: bool) {
    if is_in {
        set.insert(element);
    } else {
        set.remove(&element);
    }
}

/// Shortens a delay by up to a fifth, so that jobs that have failed together do not all return at once.
fn with_jitter(delay: Duration, (lane, offset): JobId, attempts: u32) -> Duration {
    let drawn = digest(offset)
        .wrapping_add(lane as u64)
        .rotate_right(attempts.wrapping_mul(8));
    let thousandths = u32::try_from(drawn % 201).unwrap_or(0);
    delay.saturating_sub(delay / 1000 * thousandths)
}

impl Jobs {
    /// Takes each lane with the keys of its jobs, in the order of their offsets.
    pub(in crate::store) fn new(
        lanes: Vec<(Lane, Vec<KeyHash>)>,
        died: &[JobId],
        now: Now,
    ) -> Self {
        let mut jobs = Self {
            last_reason: REASON_LOST.into(),
            now,
            ..Self::default()
        };
        for (at, (lane, keys)) in lanes.into_iter().enumerate() {
            for (slot, key) in lane.slots().zip(keys) {
                jobs.keys.set(Place::new(at, slot), key);
            }
            jobs.unfinished += lane.len();
            jobs.lanes.push(lane);
        }
        // A requeued job may have started before an earlier one of its key. One that runs must get the turn.
        let mut places = jobs.places();
        places.sort_by_key(
            |place| match jobs.at(*place).map(|job| (job.phase, job.attempts)) {
                Some((Phase::Held { .. }, _)) => 0,
                Some((Phase::Waiting, 0)) => 2,
                _ => 1,
            },
        );
        for place in places {
            if jobs.at(place).is_some_and(|job| !is_dead(job)) {
                jobs.keys.join(place);
            }
            jobs.index(place, true);
        }
        jobs.died = died
            .iter()
            .copied()
            .filter(|id| jobs.get(*id).is_some())
            .collect();
        jobs.rebuild_delays();
        jobs
    }

    fn places(&self) -> Vec<Place> {
        let lanes = self.lanes.iter().enumerate();
        lanes
            .flat_map(|(at, lane)| lane.slots().map(move |slot| Place::new(at, slot)))
            .collect()
    }

    fn place_of(&self, (lane, offset): JobId) -> Option<Place> {
        Some(Place::new(lane, self.lanes.get(lane)?.slot_of(offset)?))
    }

    fn at(&self, place: Place) -> Option<Job> {
        self.lanes[place.lane()].at(place.slot())
    }

    pub(in crate::store) fn lanes(&self) -> &[Lane] {
        &self.lanes
    }

    pub(in crate::store) fn unfinished(&self) -> usize {
        self.unfinished
    }

    pub(in crate::store) fn get(&self, id: JobId) -> Option<Job> {
        self.at(self.place_of(id)?)
    }

    pub(in crate::store) fn failed(&self) -> &BTreeMap<JobId, Arc<str>> {
        &self.failed
    }

    pub(in crate::store) fn letters(&self) -> usize {
        self.letters
    }

    /// The offsets of those jobs. They are in the last lane.
    pub(in crate::store) fn letter_offsets(&self) -> Vec<Offset> {
        let jobs = self.lanes.last().into_iter().flat_map(Lane::jobs);
        let letters = jobs.filter(|job| job.phase == Phase::Letter);
        letters.take(self.letters).map(|job| job.offset).collect()
    }

    /// Why the last attempt of a job has failed, if that is known.
    pub(in crate::store) fn error_of(&self, (lane, offset): JobId) -> Option<&Arc<str>> {
        self.lanes[lane].error_of(offset)
    }

    /// The notes use the store's headroom for commits, so its size limit bounds the errors that are kept.
    pub(in crate::store) fn set_size_limit(&mut self, limit: Option<u64>) {
        let share = limit.map_or(u64::MAX, |limit| limit / LIMIT_PER_ERROR_BYTE);
        self.error_bytes_max = to_usize(share.min(ERROR_BYTES_MAX)) / self.lanes.len();
    }

    pub(in crate::store) fn is_first_of_lane(&self, (lane, offset): JobId) -> bool {
        self.lanes[lane].first_unfinished() == offset
    }

    /// How long it is until the next delay or time limit ends.
    pub(in crate::store) fn next_timer_ms(&self, now: Now) -> Option<i64> {
        self.timers.next_ms(now)
    }

    pub(in crate::store) fn died(&self) -> impl Iterator<Item = JobId> {
        self.died.iter().copied()
    }

    /// The failures since the last call.
    pub(in crate::store) fn take_failures(&mut self) -> Vec<Failure> {
        std::mem::take(&mut self.unreported)
    }

    /// Adds a record that was read at the end of a lane.
    pub(in crate::store) fn admit(&mut self, (lane, offset): JobId, key: KeyHash) {
        let place = Place::new(lane, self.lanes[lane].push(offset));
        self.unfinished += 1;
        self.keys.set(place, key);
        self.keys.join(place);
        self.index(place, true);
    }

    /// As [`Self::admit`], for a dead letter that stays dead.
    pub(in crate::store) fn admit_letter(&mut self, id: JobId, key: KeyHash) {
        self.admit(id, key);
        self.change(id, |job| job.phase = Phase::Letter);
        self.place_of(id)
            .into_iter()
            .for_each(|place| self.leave_key(place));
    }

    /// Raises how far a lane was read, and how far its dead letters are put back.
    pub(in crate::store) fn advance_lane(&mut self, lane: usize, next: Offset, requeued: Offset) {
        self.lanes[lane].advance(next, requeued);
    }

    /// Passes the turn of a job's key on, if it had that.
    fn leave_key(&mut self, place: Place) {
        let next = self.keys.leave(place);
        if let Some(next) = next.filter(|next| {
            self.at(*next)
                .is_some_and(|job| job.phase == Phase::Waiting)
        }) {
            self.index(next, true);
        }
    }

    /// Adds a job to the set of its phase, or removes it.
    fn index(&mut self, place: Place, is_in: bool) {
        let Some(job) = self.at(place) else { return };
        let id = (place.lane(), job.offset);
        match job.phase {
            Phase::Waiting => {
                let set = if job.is_suspect {
                    &mut self.suspects
                } else {
                    &mut self.ready
                };
                toggle(set, id, is_in && self.keys.has_turn(place));
            }
            Phase::Delayed(timer) if is_in => self.timers.add_delay(place, timer.due_ms),
            Phase::Delayed(_) => {}
            Phase::Held { member, limit, .. } => {
                toggle(&mut self.held, (member, id), is_in);
                if is_in && job.is_suspect {
                    self.solo_session = Some(member.session);
                }
                match limit {
                    Some(timer) if is_in => self.timers.add_limit(place, timer, self.now),
                    _ => self.timers.remove_limit(place),
                }
            }
            Phase::Failed if is_in => {
                let reason = self.error_of(id).unwrap_or(&self.last_reason);
                self.failed.insert(id, Arc::clone(reason));
            }
            Phase::Failed => _ = self.failed.remove(&id),
            Phase::Letter if is_in => self.letters += 1,
            Phase::Letter => self.letters -= 1,
        }
    }

    /// Changes a job in memory only.
    fn set(&mut self, place: Place, job: Job) {
        self.index(place, false);
        self.lanes[place.lane()].set(place.slot(), job);
        self.index(place, true);
    }

    fn change(&mut self, id: JobId, change: impl FnOnce(&mut Job)) {
        let place = self.place_of(id);
        if let Some((place, mut job)) = place.and_then(|place| Some((place, self.at(place)?))) {
            change(&mut job);
            self.set(place, job);
            self.lanes[id.0].note_change(place.slot());
        }
    }

    /// Removes a job, and unblocks the next one of its key.
    pub(in crate::store) fn finish(&mut self, id: JobId) {
        let Some(place) = self.place_of(id) else {
            return;
        };
        self.index(place, false);
        if !self.at(place).is_some_and(is_dead) {
            self.leave_key(place);
        }
        self.lanes[id.0].remove(id.1);
        self.died.remove(&id);
        self.unfinished -= 1;
    }

    /// Gives the dead jobs that are still in their lanes new attempts.
    pub(in crate::store) fn requeue_failed(&mut self) {
        let last = self.lanes.len() - 1;
        let mut dead: Vec<_> = self
            .letter_offsets()
            .into_iter()
            .map(|offset| (last, offset))
            .collect();
        dead.extend(self.failed.keys());
        for id in dead {
            self.retry_now(id);
        }
    }

    /// Ends a job's delay, takes it from its worker at no cost, or gives it new attempts if it is dead.
    pub(in crate::store) fn retry_now(&mut self, id: JobId) {
        let Some((place, job)) = self.place_of(id).zip(self.get(id)) else {
            return;
        };
        match job.phase {
            Phase::Waiting => {}
            Phase::Delayed(_) => self.change(id, |job| job.phase = Phase::Waiting),
            Phase::Held { .. } => self.refund(id, Phase::Waiting),
            Phase::Failed | Phase::Letter => {
                self.keys.join(place);
                self.change(id, |job| {
                    job.attempts = 0;
                    job.is_suspect = false;
                    job.phase = Phase::Waiting;
                });
            }
        }
    }

    /// Must follow the write of [`Lane::changes`].
    pub(in crate::store) fn mark_stored(&mut self, lane: usize, finished: &[Offset]) {
        for offset in finished {
            self.finish((lane, *offset));
        }
        self.lanes[lane].mark_stored();
    }

    /// Whether another job is ready within so many `offsets` after this one.
    pub(in crate::store) fn has_ready_after(&self, (lane, offset): JobId, offsets: usize) -> bool {
        let end = offset + i64::try_from(offsets).unwrap_or(1);
        self.ready
            .range((lane, offset.next())..=(lane, end))
            .next()
            .is_some()
    }

    /// Gives a lane the next turn.
    pub(in crate::store) fn continue_at(&mut self, lane: usize) {
        self.next_lane = lane;
    }

    fn next_plain(&self) -> Option<JobId> {
        let later = self.ready.range((self.next_lane, Offset::NONE)..).next();
        later.or(self.ready.first()).copied()
    }

    /// The first job that is ready, and whether it is a suspect.
    pub(in crate::store) fn next_ready(&self) -> Option<(JobId, bool)> {
        let suspect = self.suspects.first().map(|id| (*id, true));
        suspect.or_else(|| Some((self.next_plain()?, false)))
    }

    /// The jobs that the members of a session hold.
    fn held_in(&self, session: u64) -> impl Iterator<Item = (MemberId, JobId)> {
        let from = self
            .held
            .range((MemberId { session, number: 0 }, (0, Offset::NONE))..);
        from.copied()
            .take_while(move |(member, _)| member.session == session)
    }

    pub(in crate::store) fn holders(&self) -> impl Iterator<Item = MemberId> {
        self.held.iter().map(|(member, _)| *member)
    }

    /// One of the jobs that run in a session. A suspect would be the only one.
    fn running_in(&self, session: u64) -> Option<Job> {
        self.get(self.held_in(session).next()?.1)
    }

    /// The job that starts next in a session, and whether it is a suspect.
    ///
    /// A suspect runs alone in its session, so that another death proves its fault. Meanwhile the other sessions run the other jobs.
    pub(in crate::store) fn choose(&mut self, session: u64) -> Option<(JobId, bool)> {
        let (first, is_suspect) = self.next_ready()?;
        let own = self.running_in(session);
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
        Some((self.next_plain()?, false))
    }

    /// The suspect that keeps a session from starting other jobs, after [`Self::choose`].
    pub(in crate::store) fn suspect_holding_up(&self, session: u64) -> Option<JobId> {
        let running = self.held_in(session).next().map(|(_, id)| id);
        let running = running.filter(|id| self.get(*id).is_some_and(|job| job.is_suspect));
        let waiting = self
            .suspects
            .first()
            .filter(|_| self.solo_session == Some(session));
        running.or(waiting.copied())
    }

    /// The suspect that holds up a session, if any does.
    pub(in crate::store) fn suspect(&self) -> Option<JobId> {
        self.suspect_holding_up(self.solo_session?)
    }

    /// Starts an attempt, and returns its number.
    pub(in crate::store) fn start(
        &mut self,
        id: JobId,
        member: MemberId,
        serial: u64,
        policy: &Retries,
    ) -> u32 {
        let limit = policy.time_limit.map(|limit| self.now.timer(limit));
        let mut attempt = 0;
        self.next_lane = id.0 + 1;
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
            Nack::Postpone(delay) => self.refund(id, Phase::Delayed(self.now.timer(*delay))),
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
        let mut delay = delay.copied().unwrap_or_default();
        if policy.has_default_delays() {
            delay = with_jitter(delay, id, attempts);
        }
        let timer = self.now.timer(delay);
        self.change(id, |job| job.phase = Phase::Delayed(timer));
    }

    fn reject(&mut self, id: JobId, reason: &str) {
        self.note_failure(id, reason, true);
        self.change(id, |job| job.phase = Phase::Failed);
        self.place_of(id)
            .into_iter()
            .for_each(|place| self.leave_key(place));
    }

    fn note_failure(&mut self, id: JobId, reason: &str, is_final: bool) {
        let reason = &reason[..reason.floor_char_boundary(REASON_BYTES_MAX)];
        if *self.last_reason != *reason {
            self.last_reason = reason.into();
        }
        self.lanes[id.0].set_error(id.1, &self.last_reason, self.error_bytes_max);
        self.unreported.push(Failure {
            id,
            attempt: self.get(id).map_or(0, |job| job.attempts),
            reason: Arc::clone(&self.last_reason),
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

    /// A member's process has died. That is usually a deployment, so its jobs run in parallel again. A second death, or one in the
    /// last attempt, makes a job a suspect, because only a job that ran alone can run out of attempts by a death.
    pub(in crate::store) fn crash(&mut self, member: MemberId, policy: &Retries) {
        for (id, job) in self.held_by(member) {
            if job.is_suspect {
                self.retry(id, PROCESS_DIED, policy);
            } else {
                self.note_failure(id, PROCESS_DIED, false);
                let is_suspect = self.died.remove(&id) || job.attempts >= policy.attempts;
                if !is_suspect && self.died.len() < DIED_MAX {
                    self.died.insert(id);
                }
                self.change(id, |job| {
                    job.is_suspect = is_suspect;
                    job.phase = Phase::Waiting;
                });
            }
        }
    }

    /// Must precede other changes.
    pub(in crate::store) fn set_time(&mut self, now: Now) {
        let is_set_back = std::mem::replace(&mut self.now, now).wall_ms > now.wall_ms;
        if is_set_back || self.timers.delay_count() > 2 * self.unfinished + 1000 {
            self.rebuild_delays();
        }
    }

    /// Drops the delays of jobs that are gone, and shortens those that a step of the clock has lengthened.
    fn rebuild_delays(&mut self) {
        self.timers.clear_delays();
        for place in self.places() {
            if let Some(mut job) = self.at(place)
                && let Phase::Delayed(timer) = &mut job.phase
            {
                timer.due_ms = self.now.wall_ms.saturating_add(self.now.left_ms(*timer));
                self.set(place, job);
            }
        }
    }

    /// Ends the time limits and delays that have passed. Must follow [`Self::crash`], as a dead process passes its limits too.
    pub(in crate::store) fn run_timers(&mut self, policy: &Retries) {
        while let Some(place) = self.timers.passed_limit(self.now)
            && let Some(job) = self.at(place)
        {
            self.nack(
                (place.lane(), job.offset),
                &Nack::Retry(TIME_LIMIT_PASSED.to_owned()),
                policy,
            );
        }
        while let Some(place) = self.timers.pop_delay(self.now) {
            // A stored delay that has passed means the same, so nothing is stored.
            if let Some(mut job) = self.at(place)
                && matches!(job.phase, Phase::Delayed(timer) if timer.due_ms <= self.now.wall_ms)
            {
                job.phase = Phase::Waiting;
                self.set(place, job);
            }
        }
    }
}
