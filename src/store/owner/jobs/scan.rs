//! Finds the jobs of a group that match a filter, a few at a time.
//!
//! It passes through the group's logs, its *sources*: the partitions, and for workers then the dead-letter queue. A record that the
//! workers have read has a state of its own, or is finished. One that they have not read yet is waiting. The exception is a *letter*, a
//! record of the dead-letter queue, which is dead until it is requeued.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use crate::error::{Error, Result};
use crate::format::group_notes::{Job, MemberId, Phase};
use crate::log::Log;
use crate::store::job_list::parse_job_id;
use crate::store::owner::groups::{Group, GroupHandle, Mode};
use crate::store::owner::queue::{JobId, Source, WorkQueue, last_failure, restore_identity};
use crate::store::owner::read::{Cursors, MaxAge, OnCorruption};
use crate::store::{Delivery, JobFilter, JobInfo, JobState};
use crate::types::Offset;

/// One step looks at this many records at most.
const STEP_RECORDS: u16 = 1024;

/// A job that matches.
pub(super) struct Found {
    pub(super) id: JobId,
    pub(super) info: JobInfo,
    /// The id of the store handle whose worker runs the job.
    pub(super) session: Option<u64>,
}

impl Found {
    /// About the size of its description.
    pub(super) fn bytes(&self) -> usize {
        let JobInfo { key, value, .. } = &self.info;
        1024 + [key, value]
            .into_iter()
            .flatten()
            .map(Vec::len)
            .sum::<usize>()
    }
}

pub(super) struct Step {
    /// The matching jobs. They are in one log, and in order.
    pub(super) found: Vec<Found>,
    /// Where the next step starts, unless the scan has ended.
    pub(super) next: Option<JobId>,
}

pub(super) struct Scan<'a> {
    cursors: &'a Cursors,
    handle: &'a GroupHandle<'a>,
    filter: &'a JobFilter,
    /// The partition and the offset in the filter's id.
    position: Option<(i32, Offset)>,
}

fn parse_id(id: &str) -> Result<(i32, Offset)> {
    parse_job_id(id).ok_or_else(|| {
        Error::invalid_argument(format!(
            "invalid job id {id:.80?}: a group's jobs have ids such as 0:17, and a scheduled send belongs to no group"
        ))
    })
}

impl<'a> Scan<'a> {
    pub(super) fn new(
        cursors: &'a Cursors,
        handle: &'a GroupHandle<'a>,
        filter: &'a JobFilter,
    ) -> Result<Self> {
        Ok(Self {
            cursors,
            handle,
            filter,
            position: filter.id.as_deref().map(parse_id).transpose()?,
        })
    }

    /// The start of the log with this number.
    pub(super) fn start_of(&self, index: usize) -> JobId {
        Source::numbered(index, self.handle.stored().topic().logs().len()).job(Offset::ZERO)
    }

    /// Looks at some records from `first` on. A step covers either records that the group has read or unread ones, never both.
    pub(super) fn step(&self, group: &Group, first: JobId) -> Result<Step> {
        let source = first.source;
        let logs = match group.mode() {
            Mode::Ordered(_) => self.handle.stored().topic().logs(),
            Mode::Parallel(queue) => queue.logs(),
        };
        let Some(log) = logs.get(source.index()) else {
            return Ok(Step {
                found: Vec::new(),
                next: None,
            });
        };
        let wanted = self.wanted_offsets(source, log);
        let rest = first.offset.max(wanted.start)..wanted.end;
        let (found, next) = match group.mode() {
            _ if rest.is_empty() => (Vec::new(), rest.end),
            Mode::Ordered(assignment) => {
                let unread = rest.start.max(assignment.committed()[source.index()])..rest.end;
                self.unread(source, log, unread, JobState::Waiting)?
            }
            Mode::Parallel(queue) => {
                let state = queue.jobs().state_of(source);
                // The workers have read the records below `next()`. The letters below `requeued()` were requeued.
                if rest.start < state.next() {
                    self.known(group, queue, source, rest.start..rest.end.min(state.next()))?
                } else if !source.is_dead_letters() {
                    self.unread(source, log, rest, JobState::Waiting)?
                } else if rest.start < state.requeued() {
                    self.unread(source, log, rest.start..state.requeued(), JobState::Waiting)?
                } else {
                    self.unread(source, log, rest, JobState::Dead)?
                }
            }
        };
        let next = if next < wanted.end {
            Some(source.job(next))
        } else {
            (source.index() + 1 < logs.len()).then(|| self.start_of(source.index() + 1))
        };
        Ok(Step { found, next })
    }

    /// The offsets that can match the filter's id. A letter has its job's id in its headers, so any letter can match.
    fn wanted_offsets(&self, source: Source, log: &Log) -> Range<Offset> {
        let all = log.start_offset()..log.last_stable_offset();
        match self.position.filter(|_| !source.is_dead_letters()) {
            Some((partition, offset)) if partition == log.partition().partition => {
                offset.max(all.start)..offset.saturating_next().min(all.end)
            }
            Some(_) => all.end..all.end,
            None => all,
        }
    }

    /// The jobs that have a state of their own. Also returns the offset after those that it has looked at.
    fn known(
        &self,
        group: &Group,
        queue: &WorkQueue,
        source: Source,
        offsets: Range<Offset>,
    ) -> Result<(Vec<Found>, Offset)> {
        let log = queue.log(source);
        let members = self.handle.live_members(group);
        let now_ms = log.now().0;
        let jobs = queue.jobs().state_of(source).jobs_from(offsets.start);
        let mut found = Vec::new();
        let mut read_count = 0;
        for job in jobs.take_while(|job| job.offset < offsets.end) {
            let state = job_state(queue, &job, &members, now_ms);
            if !self.filter.allows_state(state) {
                continue;
            }
            if read_count == STEP_RECORDS {
                return Ok((found, job.offset));
            }
            read_count += 1;
            let record = self.cursors.read_one(log, job.offset, OnCorruption::Skip)?;
            let max_age = queue.dead().max_age_of(source.job(job.offset));
            if let Some(mut one) =
                record.and_then(|record| self.matching(source, max_age, record, state))
            {
                add_progress(&mut one, &job, queue, now_ms);
                found.push(one);
            }
        }
        Ok((found, offsets.end))
    }

    /// As [`Self::known`], for records that the group has not read, and which all have one state.
    fn unread(
        &self,
        source: Source,
        log: &Arc<Log>,
        offsets: Range<Offset>,
        state: JobState,
    ) -> Result<(Vec<Found>, Offset)> {
        if !self.filter.allows_state(state) {
            return Ok((Vec::new(), offsets.end));
        }
        let mut records = self
            .cursors
            .read_range(log, offsets.clone(), OnCorruption::Skip)?;
        records.truncate(STEP_RECORDS.into());
        let next = records
            .last()
            .map_or(offsets.end, |last| last.offset.next());
        let matching = |record| self.matching(source, MaxAge::of(log), record, state);
        Ok((records.into_iter().filter_map(matching).collect(), next))
    }

    fn matching(
        &self,
        source: Source,
        max_age: MaxAge,
        mut record: Delivery,
        state: JobState,
    ) -> Option<Found> {
        let id = source.job(record.offset);
        if source.is_dead_letters() {
            restore_identity(&mut record);
        }
        let position = (record.partition, record.offset);
        if self.position.is_some_and(|wanted| wanted != position)
            || !self.filter.allows_key(record.key.as_deref())
            || max_age.has_passed(record.timestamp)
        {
            return None;
        }
        let mut info = JobInfo::new(format!("{}:{}", position.0, position.1), state, &record);
        if source.is_dead_letters() {
            let failure = last_failure(&record);
            // A requeued letter starts again without attempts.
            info.attempts = if state == JobState::Dead {
                failure.attempts
            } else {
                0
            };
            info.error = failure.error;
        }
        Some(Found {
            id,
            info,
            session: None,
        })
    }
}

/// A job whose worker is gone, or whose delay has passed, counts as waiting even before the group has noticed.
pub(crate) fn job_state(
    queue: &WorkQueue,
    job: &Job,
    live_members: &BTreeSet<MemberId>,
    now_ms: i64,
) -> JobState {
    match job.phase {
        Phase::Held { member, .. } if live_members.contains(&member) => JobState::Running,
        Phase::Delayed(delay) if queue.jobs().listed_ms(delay, now_ms) > now_ms => {
            JobState::Delayed
        }
        Phase::Failed | Phase::Letter => JobState::Dead,
        _ => JobState::Waiting,
    }
}

fn add_progress(found: &mut Found, job: &Job, queue: &WorkQueue, now_ms: i64) {
    let info = &mut found.info;
    queue.dead().add_last_failure(found.id, job, info);
    match (job.phase, info.state) {
        (Phase::Delayed(delay), JobState::Delayed) => {
            info.due_ms = Some(queue.jobs().listed_ms(delay, now_ms));
        }
        (Phase::Held { member, limit, .. }, JobState::Running) => {
            info.due_ms = limit.map(|limit| limit.due_ms);
            found.session = Some(member.session);
        }
        _ => {}
    }
}
