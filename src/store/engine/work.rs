//! The I/O of a parallel group: it reads records into [`Jobs`], stores each change, and writes dead letters.

use std::sync::Arc;
use std::time::Duration;

use super::Session;
use super::alerts::Blockage;
use super::catalog::Topic;
use super::group::{RECHECK, Scope};
use super::letters::{dead_letter, restore_identity};
use super::prefetch::Prefetch;
use super::read::{Bounds, MaxAge, read_keys, start_of, visible_end};
use super::rotation::Rotation;
use super::stall::Stall;
use super::views::identity;
use crate::error::{Error, ErrorKind, Result};
use crate::format::group_notes::{ACTIVE, Extras, HEAD, PAGE_JOBS, Phase};
use crate::io::{Rank, Request};
use crate::log::Log;
use crate::manager::{Noted, WriteBatch};
use crate::store::protocol::{Place, Reader, Take};
use crate::store::state::{JobId, Jobs, KeyHash, LANES_MAX, Lane};
use crate::store::{Delivery, Message, Retries, Start, Token};
use crate::types::{Offset, TimestampMs, to_usize};

/// A million jobs may wait while others run. The pages of one lane hold a little more.
const UNFINISHED_MAX: usize = 1_040_000;
/// The notes of unfinished records use the headroom for commits. Under a limit each counts for this many bytes of it.
const LIMIT_PER_JOB: u64 = 1000;
/// This many may be unfinished even when that headroom is in use.
const UNFINISHED_MIN: usize = 256;
/// Each read that finds no job for an idle worker is twice as long as the one before, up to this.
const READ_RECORDS_MAX: usize = 1024;
/// How far a read of one job's record looks for those of other jobs.
const PREFETCH_RECORDS: usize = 256;
const REPLY_BYTES: usize = 1 << 20;
/// Timers follow the wall clock, which may be set.
const TIMER_MS_MAX: i64 = 1000;

pub(super) struct Work {
    pub(super) jobs: Jobs,
    /// Whether a full store has made a job run again.
    pub(super) has_given_way: bool,
    pub(super) blockage: Blockage,
    pub(super) stall: Stall,
    /// The partitions, and then the dead-letter queue.
    logs: Vec<Arc<Log>>,
    dead: Arc<Topic>,
    prefetch: Prefetch,
    /// The lane that is read next.
    next_lane: usize,
    rotation: Rotation,
    /// In each lane, the offset and the timestamp of the job that was last checked for expiry.
    oldest: Vec<(Offset, Option<i64>)>,
    /// What the next delivery reports.
    missed: u64,
    /// As they were last stored.
    extras: Extras,
    /// The running suspects, each with the claim on its session.
    solos: Vec<(JobId, Arc<()>)>,
    /// Why a dead letter could not be stored, and when on the monotonic clock.
    refusal: Option<(Error, TimestampMs)>,
    /// Whether a worker waits for something that the end of any job may change.
    is_awaited: bool,
}

impl Work {
    pub(super) fn load(
        scope: Scope<'_>,
        mut noted: Vec<Noted>,
        dead: Arc<Topic>,
        will_run: bool,
    ) -> Result<Box<Self>> {
        let logs: Vec<_> = scope
            .topic
            .logs
            .iter()
            .chain(&dead.logs[..1])
            .cloned()
            .collect();
        noted.push(scope.parts.manager.noted(&dead.logs[0], scope.group)?);
        if logs.len() > LANES_MAX {
            let text = format!(
                "topic {} has too many partitions for workers; subscribe in order",
                scope.topic.name
            );
            return Err(Error::new(ErrorKind::InvalidPartitions, text));
        }
        let extras = noted[0]
            .notes
            .get(&ACTIVE)
            .and_then(|note| Extras::parse(note));
        let extras = extras.unwrap_or_default();
        let mut lanes = Vec::new();
        for (log, Noted { position, notes }) in logs.iter().zip(noted) {
            let committed = position.unwrap_or(log.start_offset());
            let lane = Lane::load(committed, &notes, &*identity(log)?, log.end_offset());
            if will_run && lane.is_none() && notes.contains_key(&HEAD) {
                scope.parts.warnings.warn(format_args!("{}: the work state of group {} is unreadable, so the records from offset {committed} are delivered again", log.partition(), scope.group));
            }
            let lane = lane.unwrap_or_else(|| Lane::new(committed, &notes));
            let keys = if will_run {
                read_keys(log, lane.offsets())?
            } else {
                lane.offsets().map(|_| KeyHash::default()).collect()
            };
            lanes.push((lane, keys));
        }
        let mut jobs = Jobs::new(lanes, &extras.died, scope.now());
        drop_erased_letters(scope, &mut jobs, &dead.logs[0])?;
        Ok(Box::new(Self {
            jobs,
            prefetch: Prefetch::default(),
            oldest: vec![(Offset::NONE, None); logs.len()],
            logs,
            dead,
            next_lane: 0,
            rotation: Rotation::default(),
            missed: extras.missed,
            extras,
            solos: Vec::new(),
            refusal: None,
            is_awaited: false,
            has_given_way: false,
            blockage: Blockage::default(),
            stall: Stall::default(),
        }))
    }

    /// Each lane with its log, and the offset up to which the group works on it.
    pub(super) fn lanes(&self) -> impl Iterator<Item = (&Lane, &Arc<Log>, Offset)> {
        self.jobs
            .lanes()
            .iter()
            .zip(&self.logs)
            .enumerate()
            .map(|(at, (lane, log))| (lane, log, self.end_of(at)))
    }

    /// The logs of the lanes.
    pub(super) fn logs(&self) -> &[Arc<Log>] {
        &self.logs
    }

    /// How many jobs are dead, with or without a letter.
    pub(super) fn dead_count(&self, scope: Scope<'_>) -> u64 {
        let letters = self.dead_letters();
        let in_lanes = self.jobs.failed().len() + self.jobs.letters();
        super::report::count(scope.parts, &self.dead.logs[0], letters.start, letters.end)
            + in_lanes as u64
    }

    /// Where a job's record is, for a message.
    pub(super) fn place_of(&self, (lane, offset): JobId) -> String {
        format!("offset {offset} of {}", self.logs[lane].partition())
    }

    fn end_of(&self, lane: usize) -> Offset {
        if lane + 1 == self.logs.len() {
            self.jobs.lanes()[lane].requeued()
        } else {
            self.logs[lane].last_stable_offset()
        }
    }

    /// The offsets of the dead letters that have not been put back.
    pub(super) fn dead_letters(&self) -> std::ops::Range<Offset> {
        let log = &self.dead.logs[0];
        self.end_of(self.logs.len() - 1).max(log.start_offset())..log.end_offset()
    }

    /// Durably puts the dead letters back, and the dead jobs for whose letters there was no space.
    pub(super) fn requeue(&mut self, scope: Scope<'_>) -> Result<()> {
        self.jobs.requeue_failed();
        self.refusal = None;
        self.jobs
            .advance_lane(self.logs.len() - 1, Offset::ZERO, self.dead_letters().end);
        scope.topic.signal.wake();
        // The dead-letter queue comes last, so its state proves that all is stored.
        let mut offsets = None;
        for lane in 0..self.logs.len() {
            offsets = self.store_lane(scope, lane, &[])?.or(offsets);
        }
        offsets.map_or(Ok(()), |offsets| offsets.flush())
    }

    /// Durably skips the dead letters below `end` that were not put back. Returns the first letter that the group still needs.
    pub(super) fn discard_letters(&mut self, scope: Scope<'_>, end: Offset) -> Result<Offset> {
        let lane = self.logs.len() - 1;
        let log = &self.logs[lane];
        loop {
            let state = &self.jobs.lanes()[lane];
            let unread = state.next()..state.requeued().min(state.next() + 1024);
            if unread.is_empty() {
                break;
            }
            if self.jobs.unfinished() >= UNFINISHED_MAX {
                let text = format!(
                    "group {} has too many unfinished jobs; discard its dead letters once the requeued ones have run",
                    scope.group
                );
                return Err(Error::new(ErrorKind::Busy, text));
            }
            let read = scope.parts.cursors.read_range(log, unread.clone(), true)?;
            for letter in &read {
                self.jobs
                    .admit((lane, letter.offset), KeyHash::of(letter.key.as_deref()));
            }
            let next = read.last().map_or(unread.end, |last| last.offset.next());
            self.jobs.advance_lane(lane, next, Offset::ZERO);
        }
        self.jobs.advance_lane(lane, end, end);
        self.store_lane(scope, lane, &self.jobs.letter_offsets())?
            .map_or(Ok(()), |offsets| offsets.flush())?;
        Ok(self.jobs.lanes()[lane].first_unfinished())
    }

    /// Durably finishes the jobs of a lane below `end`, and leaves the later ones as they are.
    pub(super) fn skip_below(&mut self, scope: Scope<'_>, lane: usize, end: Offset) -> Result<()> {
        let state = &self.jobs.lanes()[lane];
        let skipped: Vec<_> = state.offsets().take_while(|offset| *offset < end).collect();
        self.logs[lane].flush_appended(state.next().max(end))?;
        self.jobs.advance_lane(lane, end, Offset::ZERO);
        let offsets = self.store_lane(scope, lane, &skipped)?;
        offsets.map_or(Ok(()), |offsets| offsets.flush())
    }

    /// Finishes the dead jobs for whose letters there was no space.
    pub(super) fn discard_failed(&mut self, scope: Scope<'_>) -> Result<()> {
        for id in self.jobs.failed().keys().copied().collect::<Vec<_>>() {
            self.jobs.finish(id);
        }
        self.refusal = None;
        self.store(scope)
    }

    /// Finishes the jobs at the start of each lane whose records are deleted or too old. A running job is left to its worker.
    fn drop_deleted(&mut self, scope: Scope<'_>) -> Result<()> {
        for lane in 0..self.logs.len() {
            if self.jobs.lanes()[lane].offsets().next().is_none() {
                continue;
            }
            let start = self.logs[lane]
                .start_offset()
                .max(self.expired_below(scope, lane)?);
            if self.jobs.lanes()[lane].first_unfinished() >= start {
                continue;
            }
            let gone: Vec<_> = self.jobs.lanes()[lane]
                .jobs()
                .take_while(|job| job.offset < start)
                .filter(|job| !matches!(job.phase, Phase::Held { .. }))
                .map(|job| job.offset)
                .collect();
            for offset in gone {
                self.missed += u64::from(is_missed_if_gone(scope, lane, &self.logs[lane]));
                self.jobs.finish((lane, offset));
            }
        }
        Ok(())
    }

    /// Looks at the first job that does not run. It leaves a waiting one to its delivery, unless no job is ready.
    fn expired_below(&mut self, scope: Scope<'_>, lane: usize) -> Result<Offset> {
        let log = &self.logs[lane];
        let mut jobs = self.jobs.lanes()[lane].jobs();
        let first = MaxAge::length_ms(log)
            .and_then(|_| jobs.find(|job| !matches!(job.phase, Phase::Held { .. })));
        let is_idle = || self.jobs.next_ready().is_none();
        let Some(first) = first.filter(|job| job.phase != Phase::Waiting || is_idle()) else {
            return Ok(Offset::NONE);
        };
        if self.oldest[lane].0 != first.offset {
            let record = scope.parts.cursors.read_one(log, first.offset, true)?;
            self.oldest[lane] = (first.offset, record.and_then(|record| record.timestamp));
        }
        let max_age = MaxAge::of(log);
        if !max_age.has_passed(self.oldest[lane].1) {
            return Ok(Offset::NONE);
        }
        Ok(start_of(log, Start::Time(max_age.oldest()))?.max(first.offset.next()))
    }

    /// Whether every record is finished or dead.
    fn is_done(&self) -> bool {
        self.jobs.unfinished() == self.jobs.failed().len() + self.jobs.letters()
            && self.lanes().all(|(lane, _, end)| lane.next() >= end)
    }

    pub(super) fn refusal(&self) -> Option<&Error> {
        self.refusal.as_ref().map(|(error, _)| error)
    }

    /// How many more records may become unfinished.
    pub(super) fn window(&self, scope: Scope<'_>) -> usize {
        Self::window_beside(scope, self.jobs.unfinished())
    }

    /// As [`Self::window`], for a group with so many `unfinished` records.
    pub(super) fn window_beside(scope: Scope<'_>, unfinished: usize) -> usize {
        let relief = Request {
            rank: Rank::Relief { loan: 0 },
            ..Request::default()
        };
        match (unfinished >= UNFINISHED_MIN)
            .then(|| scope.parts.manager.usage())
            .flatten()
        {
            Some(usage) if usage.shortfall(&relief) > usage.budget.segment_bytes() / 2 => 0,
            Some(usage) => to_usize(usage.budget.limit / LIMIT_PER_JOB)
                .min(UNFINISHED_MAX)
                .saturating_sub(unfinished),
            None => UNFINISHED_MAX.saturating_sub(unfinished),
        }
    }

    /// Starts attempts for a worker. They are stored before it gets the records.
    pub(super) fn take(
        &mut self,
        scope: Scope<'_>,
        session: &Session,
        reader: &Reader,
        policy: &Retries,
        take: Take,
    ) -> Result<Vec<Delivery>> {
        self.drop_deleted(scope)?;
        self.bury(scope, reader.options.skip_corrupt)?;
        self.release_solos();
        let (mut taken, mut bytes) = (Vec::new(), 0);
        while taken.len() < take.max as usize && bytes < REPLY_BYTES {
            let (id, mut record) =
                match self.next_record(scope, session, reader.options.skip_corrupt) {
                    Ok(Some(found)) => found,
                    Err(e) if taken.is_empty() => return Err(e),
                    _ => break,
                };
            record.attempt = self.jobs.start(id, reader.id, take.serial, policy);
            if let Some(lane) = self.rotation.note_start(scope, id.0, record.bytes()) {
                self.next_lane = lane;
                self.jobs.continue_at(lane);
            }
            record.token = Token {
                member: reader.id,
                lane: id.0.try_into().unwrap_or(u32::MAX),
                offset: id.1.0,
                serial: take.serial,
            };
            if id.0 == scope.topic.logs.len() {
                restore_identity(&mut record);
            }
            bytes += record.bytes();
            taken.push(record);
        }
        let missed = if taken.is_empty() {
            0
        } else {
            std::mem::take(&mut self.missed)
        };
        self.store(scope).inspect_err(|_| {
            self.missed += missed;
            self.jobs.release(reader.id, take.confirmed);
        })?;
        match taken.first_mut() {
            Some(first) => first.missed = missed,
            None if reader.options.stop_at_end && self.is_done() => {
                scope.topic.signal.wake();
                return Err(Error::new(ErrorKind::End, "no record is unfinished"));
            }
            None => self.is_awaited |= reader.options.stop_at_end,
        }
        Ok(taken)
    }

    fn next_record(
        &mut self,
        scope: Scope<'_>,
        session: &Session,
        skips_corrupt: bool,
    ) -> Result<Option<(JobId, Delivery)>> {
        let mut records = PAGE_JOBS;
        loop {
            let Some((id @ (lane, offset), is_suspect)) = self.jobs.choose(session.id) else {
                let is_held_up = self.jobs.suspect_holding_up(session.id).is_some();
                self.is_awaited |= is_held_up;
                if !is_held_up && self.read_ahead(scope, session, records, skips_corrupt)? {
                    records = READ_RECORDS_MAX.min(2 * records);
                    continue;
                }
                return Ok(None);
            };
            // A session that defers syncs may have read the record ahead.
            if offset >= visible_end(&self.logs[lane], session) {
                return Ok(None);
            }
            let record = self.record_of(scope, id, skips_corrupt)?;
            let log = &self.logs[lane];
            let Some(record) = record.filter(|found| !MaxAge::of(log).has_passed(found.timestamp))
            else {
                self.missed += u64::from(is_missed_if_gone(scope, lane, log));
                self.jobs.finish(id);
                self.drop_deleted(scope)?;
                continue;
            };
            if is_suspect {
                let Some(claim) = session.claim_solo(scope.parts.manager.clock().monotonic())
                else {
                    scope.wake_within(RECHECK);
                    return Ok(None);
                };
                self.solos.push((id, claim));
            }
            return Ok(Some((id, record)));
        }
    }

    /// Returns `None` if the record is gone.
    fn record_of(
        &mut self,
        scope: Scope<'_>,
        id @ (lane, offset): JobId,
        skips_corrupt: bool,
    ) -> Result<Option<Delivery>> {
        let log = &self.logs[lane];
        if let Some(record) = self
            .prefetch
            .take(id)
            .filter(|_| offset >= log.start_offset())
        {
            return Ok(Some(record));
        }
        // A retry is alone, unless many jobs have failed together.
        let has_neighbours = self.jobs.has_ready_after(id, PREFETCH_RECORDS)
            || self.jobs.get(id).is_some_and(|job| job.attempts == 0);
        let count = if has_neighbours { PREFETCH_RECORDS } else { 1 };
        let end = self.jobs.lanes()[lane]
            .next()
            .min(offset + i64::try_from(count).unwrap_or(1));
        let read = scope
            .parts
            .cursors
            .read_range(log, offset..end, skips_corrupt);
        let read = match read {
            // A later record may be the corrupt one.
            Err(_) if count > 1 => return scope.parts.cursors.read_one(log, offset, skips_corrupt),
            read => read?,
        };
        let unfinished = read
            .into_iter()
            .filter(|record| self.jobs.get((lane, record.offset)).is_some());
        self.prefetch.add(lane, unfinished);
        Ok(self.prefetch.take(id))
    }

    /// Reads up to so many `records` from the next lane that has any. Returns whether one had.
    fn read_ahead(
        &mut self,
        scope: Scope<'_>,
        session: &Session,
        records: usize,
        skips_corrupt: bool,
    ) -> Result<bool> {
        let records = self.window(scope).min(records);
        let mut read = Vec::new();
        let mut failure = Ok(false);
        if records == 0 {
            self.is_awaited = true;
            scope.wake_within(RECHECK * 10);
            return Ok(false);
        }
        for lane in (self.next_lane..self.logs.len()).chain(0..self.next_lane) {
            let log = &self.logs[lane];
            let mut place = Place {
                lane: 0,
                offset: self.jobs.lanes()[lane].next(),
                end: self.end_of(lane),
                missed: 0,
            };
            if let Err(error) = scope.parts.cursors.read(
                log,
                &mut place,
                Bounds {
                    end: visible_end(log, session),
                    records,
                    skips_corrupt,
                    max_age: MaxAge::of(log),
                },
                &mut read,
            ) {
                failure = Err(error);
            }
            let missed = read
                .first_mut()
                .map_or(place.missed, |first| std::mem::take(&mut first.missed));
            // Dead letters are deleted only on request.
            self.missed += if lane < scope.topic.logs.len() {
                missed
            } else {
                0
            };
            self.jobs.advance_lane(lane, place.offset, Offset::ZERO);
            if !read.is_empty() {
                for record in &read {
                    self.jobs
                        .admit((lane, record.offset), KeyHash::of(record.key.as_deref()));
                }
                self.prefetch.add(lane, read);
                self.next_lane = lane + 1;
                return Ok(true);
            }
        }
        failure
    }

    fn release_solos(&mut self) {
        self.solos.retain(|(id, _)| {
            self.jobs
                .get(*id)
                .is_some_and(|job| matches!(job.phase, Phase::Held { .. }))
        });
    }

    /// Stores all changes, and sets the timer. What a failure leaves is stored with the next change.
    pub(super) fn store(&mut self, scope: Scope<'_>) -> Result<()> {
        if let Some(left) = self.jobs.next_timer_ms(scope.now()) {
            let left = left.clamp(1, TIMER_MS_MAX);
            scope.wake_within(Duration::from_millis(left.unsigned_abs()));
        }
        if self.missed != self.extras.missed
            || !self.jobs.died().eq(self.extras.died.iter().copied())
        {
            let extras = Extras {
                missed: self.missed,
                died: self.jobs.died().collect(),
            };
            scope.store(&self.logs[0], None, &[(ACTIVE, extras.write())])?;
            self.extras = extras;
        }
        (0..self.logs.len()).try_for_each(|lane| self.store_lane(scope, lane, &[]).map(drop))
    }

    /// Stores a lane without the jobs in `finishing`, and then removes them. Returns the offsets log if it wrote anything.
    pub(super) fn store_lane(
        &mut self,
        scope: Scope<'_>,
        lane: usize,
        finishing: &[Offset],
    ) -> Result<Option<Arc<Log>>> {
        let (state, log) = (&self.jobs.lanes()[lane], &self.logs[lane]);
        if finishing.is_empty() && !state.is_changed() {
            return Ok(None);
        }
        let (commit, notes) = state.changes(finishing, &*identity(log)?);
        let offsets = scope.store(log, commit, &notes)?;
        self.complete(scope, lane, finishing);
        Ok(Some(offsets))
    }

    /// As [`Self::store_lane`], as part of an atomic write. [`Self::complete`] must follow that.
    pub(super) fn prepare(
        &self,
        scope: Scope<'_>,
        lane: usize,
        finishing: &[Offset],
        batch: &mut WriteBatch,
    ) -> Result<()> {
        let (state, log) = (&self.jobs.lanes()[lane], &self.logs[lane]);
        let (commit, notes) = state.changes(finishing, &*identity(log)?);
        batch.commit_noted(
            log,
            scope.group,
            commit.unwrap_or(state.first_unfinished()),
            notes,
        );
        Ok(())
    }

    pub(super) fn complete(&mut self, scope: Scope<'_>, lane: usize, finished: &[Offset]) {
        self.jobs.mark_stored(lane, finished);
        self.release_solos();
        if finished.is_empty() {
            return;
        }
        self.stall = Stall::default();
        if std::mem::take(&mut self.is_awaited) || self.jobs.next_ready().is_some() {
            scope.topic.signal.wake();
        }
    }

    /// Moves the dead jobs to the dead-letter queue. Those for which there is no space stay in their lanes.
    pub(super) fn bury(&mut self, scope: Scope<'_>, skips_corrupt: bool) -> Result<()> {
        if self.jobs.failed().is_empty() {
            self.refusal = None;
            return Ok(());
        }
        let now = scope.parts.manager.clock().monotonic();
        self.refusal
            .take_if(|(_, at)| u128::from(now.0.abs_diff(at.0)) >= RECHECK.as_millis());
        if self.refusal.is_none() {
            for id in self.jobs.failed().keys().copied().collect::<Vec<_>>() {
                // Only the first record of a lane advances its commit, and so may use the reserve.
                if self.refusal.is_none() || self.jobs.is_first_of_lane(id) {
                    match self.bury_one(scope, id, skips_corrupt) {
                        Err(e) if e.lacks_space() || e.kind() == ErrorKind::RecordListTooLarge => {
                            self.refusal = Some((e, now));
                        }
                        outcome => outcome?,
                    }
                }
            }
        }
        if self.refusal.is_some() {
            scope.wake_within(RECHECK * 2);
        }
        Ok(())
    }

    /// The letter of a dead job. Returns `None` if its record is gone.
    pub(super) fn letter_of(
        &self,
        scope: Scope<'_>,
        id @ (lane, offset): JobId,
        skips_corrupt: bool,
    ) -> Result<Option<Message>> {
        let cursors = &scope.parts.cursors;
        let record = cursors.read_one(&self.logs[lane], offset, skips_corrupt)?;
        let attempts = self.jobs.get(id).map_or(0, |job| job.attempts);
        let origin = (lane < scope.topic.logs.len()).then_some(&*scope.topic.name);
        Ok(record.map(|record| dead_letter(record, origin, attempts, &self.jobs.failed()[&id])))
    }

    fn bury_one(
        &mut self,
        scope: Scope<'_>,
        id @ (lane, offset): JobId,
        skips_corrupt: bool,
    ) -> Result<()> {
        let Some(letter) = self.letter_of(scope, id, skips_corrupt)? else {
            self.missed += u64::from(is_missed_if_gone(scope, lane, &self.logs[lane]));
            return self.store_lane(scope, lane, &[offset]).map(drop);
        };
        let log = &self.dead.logs[0];
        let mut batch = WriteBatch::new();
        let time = letter
            .timestamp
            .map_or(log.now(), |time| TimestampMs(time).min(log.now()));
        batch.append(log).push(
            time,
            letter.key.as_deref(),
            letter.value.as_deref(),
            letter.header_refs(),
        )?;
        self.prepare(scope, lane, &[offset], &mut batch)?;
        scope.parts.manager.write(&mut batch)?;
        self.complete(scope, lane, &[offset]);
        self.dead.signal.wake();
        scope.parts.upkeep.space_changed();
        Ok(())
    }
}

/// A job without a record ends at its delivery, but a letter has none. Only a stopped store is erased, so loading is early enough.
fn drop_erased_letters(scope: Scope<'_>, jobs: &mut Jobs, log: &Arc<Log>) -> Result<()> {
    let lane = jobs.lanes().len() - 1;
    for offset in jobs.letter_offsets() {
        // A corrupt letter is left to a repair.
        match scope.parts.cursors.read_one(log, offset, false) {
            Ok(None) => jobs.finish((lane, offset)),
            Err(e) if !e.is_corrupt_data() => return Err(e),
            _ => {}
        }
    }
    Ok(())
}

/// Compaction loses nothing, and dead letters are deleted only on request.
fn is_missed_if_gone(scope: Scope<'_>, lane: usize, log: &Log) -> bool {
    log.config().cleanup_policy.delete && lane < scope.topic.logs.len()
}
