//! The I/O of a parallel group: it reads records into [`Jobs`], stores each change, and writes dead letters.

use std::sync::Arc;
use std::time::Duration;

use super::Session;
use super::catalog::Topic;
use super::group::{RECHECK, Scope};
use super::read::{Bounds, visible_end};
use super::views::identity;
use crate::error::{Error, ErrorKind, Result};
use crate::format::group_notes::{HEAD, MemberId, Phase};
use crate::io::{Rank, Request};
use crate::log::Log;
use crate::manager::{Noted, WriteBatch};
use crate::store::protocol::{Place, Reader, Take};
use crate::store::state::{JobId, Jobs, Lane, PAGE_JOBS};
use crate::store::{Delivery, Message, Retries, Token};
use crate::types::{Offset, TimestampMs, to_usize};

const UNFINISHED_MAX: usize = 10_000;
/// The notes of unfinished records use the headroom for commits. Under a limit each counts for this many bytes of it.
const LIMIT_PER_JOB: u64 = 1000;
/// This many may be unfinished even when that headroom is in use.
const UNFINISHED_MIN: usize = 256;
const REPLY_BYTES: usize = 1 << 20;
/// Timers follow the wall clock, which may be set.
const TIMER_MS_MAX: i64 = 1000;

pub(super) struct Work {
    pub(super) jobs: Jobs,
    /// Whether a full store has made a job run again.
    pub(super) has_given_way: bool,
    /// The partitions, and then the dead-letter queue.
    logs: Vec<Arc<Log>>,
    dead: Arc<Topic>,
    next_lane: usize,
    /// What the next delivery reports.
    missed: u64,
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
        let (mut lanes, mut keys) = (Vec::new(), Vec::new());
        for (log, Noted { position, notes }) in logs.iter().zip(noted) {
            let committed = position.unwrap_or(log.start_offset());
            let lane = Lane::load(committed, &notes, &*identity(log)?, log.end_offset());
            if will_run && lane.is_none() && notes.contains_key(&HEAD) {
                scope.parts.warnings.warn(format_args!("{}: the work state of group {} is unreadable, so the records from offset {committed} are delivered again", log.partition(), scope.group));
            }
            let lane = lane.unwrap_or_else(|| Lane::new(committed, &notes));
            for job in lane.jobs() {
                // A corrupt record fails when it is delivered.
                let record = if will_run {
                    scope.parts.cursors.read_one(log, job.offset, true)?
                } else {
                    None
                };
                keys.push(record.as_ref().and_then(Jobs::hash));
            }
            lanes.push(lane);
        }
        Ok(Box::new(Self {
            jobs: Jobs::new(lanes, &keys),
            logs,
            dead,
            next_lane: 0,
            missed: 0,
            solos: Vec::new(),
            refusal: None,
            is_awaited: false,
            has_given_way: false,
        }))
    }

    pub(super) fn holders(&self) -> impl Iterator<Item = MemberId> {
        self.jobs
            .lanes()
            .iter()
            .flat_map(Lane::jobs)
            .filter_map(|job| match job.phase {
                Phase::Held { member, .. } => Some(member),
                _ => None,
            })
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

    /// Durably puts the dead letters back.
    pub(super) fn requeue(&mut self, scope: Scope<'_>) -> Result<()> {
        let lane = self.logs.len() - 1;
        self.jobs
            .advance_lane(lane, Offset::ZERO, self.dead_letters().end);
        scope.topic.signal.wake();
        self.store_lane(scope, lane, &[])?
            .map_or(Ok(()), |offsets| offsets.flush())
    }

    pub(super) fn refusal(&self) -> Option<&Error> {
        self.refusal.as_ref().map(|(error, _)| error)
    }

    /// How many more records may become unfinished.
    pub(super) fn window(&self, scope: Scope<'_>) -> usize {
        let unfinished = self.jobs.unfinished();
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
        self.bury(scope)?;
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
            record.token = Token {
                member: reader.id,
                lane: id.0.try_into().unwrap_or(u32::MAX),
                offset: id.1.0,
                serial: take.serial,
            };
            bytes += record.bytes();
            taken.push(record);
        }
        self.store(scope)
            .inspect_err(|_| self.jobs.release(reader.id, take.confirmed))?;
        match taken.first_mut() {
            Some(first) => first.missed = std::mem::take(&mut self.missed),
            None if reader.options.stop_at_end
                && self
                    .lanes()
                    .all(|(lane, _, end)| lane.first_unfinished() >= end) =>
            {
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
        loop {
            let Some((id @ (lane, offset), is_suspect)) = self.jobs.next_ready() else {
                if self.read_ahead(scope, session, skips_corrupt)? {
                    continue;
                }
                return Ok(None);
            };
            let log = &self.logs[lane];
            // A session that defers syncs may have read the record ahead.
            if offset >= visible_end(log, session) || !self.jobs.may_start(session.id, is_suspect) {
                return Ok(None);
            }
            let is_deleted = offset < log.start_offset();
            let cached = self.jobs.take_record(id).filter(|_| !is_deleted);
            let Some(record) = cached.map_or_else(
                || scope.parts.cursors.read_one(log, offset, skips_corrupt),
                |record| Ok(Some(record)),
            )?
            else {
                self.missed +=
                    u64::from(log.config().cleanup_policy.delete && lane < scope.topic.logs.len());
                self.jobs.finish(id);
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

    /// Reads a page of records from the next lane that has any. Returns whether one had.
    fn read_ahead(
        &mut self,
        scope: Scope<'_>,
        session: &Session,
        skips_corrupt: bool,
    ) -> Result<bool> {
        let (records, mut read, mut failure) =
            (self.window(scope).min(PAGE_JOBS), Vec::new(), Ok(false));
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
                for record in read {
                    self.jobs.admit(lane, record);
                }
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
        if let Some(due) = self.jobs.next_timer_ms() {
            let left = due
                .saturating_sub(scope.parts.manager.clock().now().0)
                .clamp(1, TIMER_MS_MAX);
            scope.wake_within(Duration::from_millis(left.unsigned_abs()));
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
        if !finished.is_empty()
            && (std::mem::take(&mut self.is_awaited) || self.jobs.next_ready().is_some())
        {
            scope.topic.signal.wake();
        }
    }

    /// Moves the failed records to the dead-letter queue. Those for which there is no space stay unfinished.
    pub(super) fn bury(&mut self, scope: Scope<'_>) -> Result<()> {
        if self.jobs.failed().is_empty() {
            return Ok(());
        }
        let now = scope.parts.manager.clock().monotonic();
        self.refusal
            .take_if(|(_, at)| u128::from(now.0.abs_diff(at.0)) >= RECHECK.as_millis());
        if self.refusal.is_none() {
            for id in self.jobs.failed().keys().copied().collect::<Vec<_>>() {
                // Only the first record of a lane advances its commit, and so may use the reserve.
                if self.refusal.is_none() || self.jobs.is_first_of_lane(id) {
                    match self.bury_one(scope, id) {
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

    fn bury_one(&mut self, scope: Scope<'_>, id @ (lane, offset): JobId) -> Result<()> {
        let Some(record) = scope
            .parts
            .cursors
            .read_one(&self.logs[lane], offset, false)?
        else {
            return self.store_lane(scope, lane, &[offset]).map(drop);
        };
        let attempts = self.jobs.get(id).map_or(0, |job| job.attempts);
        let origin = (lane < scope.topic.logs.len()).then_some(&*scope.topic.name);
        let (letter, log, mut batch) = (
            dead_letter(record, origin, attempts, &self.jobs.failed()[&id]),
            &self.dead.logs[0],
            WriteBatch::new(),
        );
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

/// Adds the headers. A dead letter that fails again has no `origin`, and keeps its first one.
fn dead_letter(record: Delivery, origin: Option<&str>, attempts: u32, reason: &str) -> Message {
    let mut added = Vec::new();
    if let Some(topic) = origin {
        added.extend([
            ("klog.topic", topic.to_owned()),
            ("klog.partition", record.partition.to_string()),
            ("klog.offset", record.offset.to_string()),
        ]);
    }
    added.extend([
        ("klog.attempts", attempts.to_string()),
        ("klog.error", reason.to_owned()),
    ]);
    let mut letter = record.message;
    letter
        .headers
        .retain(|(key, _)| added.iter().all(|(name, _)| name.as_bytes() != key));
    letter.headers.extend(
        added
            .into_iter()
            .map(|(name, value)| (name.into(), Some(value.into()))),
    );
    letter
}
