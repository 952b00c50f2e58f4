//! Finds the jobs of a group that match a filter, a few at a time.

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;

use crate::error::{Error, Result};
use crate::format::group_notes::{Job, MemberId, Phase};
use crate::log::Log;
use crate::store::engine::group::{Group, Mode, Scope};
use crate::store::engine::letters::{last_failure, restore_identity};
use crate::store::engine::read::MaxAge;
use crate::store::engine::work::Work;
use crate::store::state::JobId;
use crate::store::{Delivery, JobFilter, JobInfo, JobState};
use crate::types::Offset;

/// One step looks at this many records at most.
const STEP_RECORDS: u16 = 1024;

/// A job that matches.
pub(super) struct Found {
    pub(super) id: JobId,
    pub(super) info: JobInfo,
    /// The session that holds it.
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

/// The jobs of one step, which are in one lane and in order, and where the next step starts.
pub(super) type Step = (Vec<Found>, Option<JobId>);

pub(super) struct Scan<'a> {
    scope: Scope<'a>,
    filter: &'a JobFilter,
    /// The partition and the offset in the filter's id.
    position: Option<(i32, Offset)>,
}

fn parse_id(id: &str) -> Result<(i32, Offset)> {
    let parse = || {
        let (partition, offset) = id.split_once(':')?;
        Some((partition.parse().ok()?, Offset(offset.parse().ok()?)))
    };
    parse().ok_or_else(|| {
        Error::invalid_argument(format!(
            "invalid job id {id:.80?}: a group's jobs have ids such as 0:17, and a scheduled send belongs to no group"
        ))
    })
}

impl<'a> Scan<'a> {
    pub(super) fn new(scope: Scope<'a>, filter: &'a JobFilter) -> Result<Self> {
        Ok(Self {
            scope,
            filter,
            position: filter.id.as_deref().map(parse_id).transpose()?,
        })
    }

    pub(super) fn step(&self, group: &Group, (lane, first): JobId) -> Result<Step> {
        let logs = match &group.mode {
            Mode::Ordered(_) => &self.scope.topic.logs[..],
            Mode::Parallel(work) => work.logs(),
        };
        let Some(log) = logs.get(lane) else {
            return Ok((Vec::new(), None));
        };
        let wanted = self.wanted_offsets(lane, log);
        let rest = first.max(wanted.start)..wanted.end;
        let (found, next) = match &group.mode {
            _ if rest.is_empty() => (Vec::new(), rest.end),
            Mode::Ordered(turn) => {
                let unread = rest.start.max(turn.committed()[lane])..rest.end;
                self.unread(lane, log, unread, JobState::Waiting)?
            }
            Mode::Parallel(work) => {
                let state = &work.jobs.lanes()[lane];
                let is_letters = self.is_letters(lane);
                if rest.start < state.next() {
                    self.known(group, work, lane, rest.start..rest.end.min(state.next()))?
                } else if is_letters && rest.start >= state.requeued() {
                    self.unread(lane, log, rest, JobState::Dead)?
                } else if is_letters {
                    self.unread(lane, log, rest.start..state.requeued(), JobState::Waiting)?
                } else {
                    self.unread(lane, log, rest, JobState::Waiting)?
                }
            }
        };
        let next = if next < wanted.end {
            Some((lane, next))
        } else {
            (lane + 1 < logs.len()).then_some((lane + 1, Offset::ZERO))
        };
        Ok((found, next))
    }

    fn is_letters(&self, lane: usize) -> bool {
        lane == self.scope.topic.logs.len()
    }

    /// A dead letter has its id in its headers, so any may be the wanted one.
    fn wanted_offsets(&self, lane: usize, log: &Log) -> Range<Offset> {
        let all = log.start_offset()..log.last_stable_offset();
        match self.position.filter(|_| !self.is_letters(lane)) {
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
        work: &Work,
        lane: usize,
        offsets: Range<Offset>,
    ) -> Result<(Vec<Found>, Offset)> {
        let log = &work.logs()[lane];
        let members = group.live_members(self.scope);
        let now_ms = log.now().0;
        let jobs = work.jobs.lanes()[lane].jobs_from(offsets.start);
        let mut found = Vec::new();
        let mut read_count = 0;
        for job in jobs.take_while(|job| job.offset < offsets.end) {
            let state = job_state(&job, &members, now_ms);
            if !self.filter.allows_state(state) {
                continue;
            }
            if read_count == STEP_RECORDS {
                return Ok((found, job.offset));
            }
            read_count += 1;
            let record = self.scope.parts.cursors.read_one(log, job.offset, true)?;
            if let Some(mut one) = record.and_then(|record| self.matching(lane, log, record, state))
            {
                add_progress(&mut one, &job, work);
                found.push(one);
            }
        }
        Ok((found, offsets.end))
    }

    /// As [`Self::known`], for records that the group has not read, and which all have one state.
    fn unread(
        &self,
        lane: usize,
        log: &Arc<Log>,
        offsets: Range<Offset>,
        state: JobState,
    ) -> Result<(Vec<Found>, Offset)> {
        if !self.filter.allows_state(state) {
            return Ok((Vec::new(), offsets.end));
        }
        let cursors = &self.scope.parts.cursors;
        let mut records = cursors.read_range(log, offsets.clone(), true)?;
        records.truncate(STEP_RECORDS.into());
        let next = records
            .last()
            .map_or(offsets.end, |last| last.offset.next());
        let matching = |record| self.matching(lane, log, record, state);
        Ok((records.into_iter().filter_map(matching).collect(), next))
    }

    fn matching(
        &self,
        lane: usize,
        log: &Log,
        mut record: Delivery,
        state: JobState,
    ) -> Option<Found> {
        let id = (lane, record.offset);
        if self.is_letters(lane) {
            restore_identity(&mut record);
        }
        let position = (record.partition, record.offset);
        if self.position.is_some_and(|wanted| wanted != position)
            || !self.filter.allows_key(record.key.as_deref())
            || MaxAge::of(log).has_passed(record.timestamp)
        {
            return None;
        }
        let mut info = JobInfo::new(format!("{}:{}", position.0, position.1), state, &record);
        if self.is_letters(lane) {
            let (attempts, error) = last_failure(&record);
            info.attempts = if state == JobState::Dead { attempts } else { 0 };
            info.error = error;
        }
        Some(Found {
            id,
            info,
            session: None,
        })
    }
}

/// A job whose worker is gone, or whose delay has passed, counts as waiting even before the group has noticed.
pub(in crate::store::engine) fn job_state(
    job: &Job,
    live_members: &BTreeSet<MemberId>,
    now_ms: i64,
) -> JobState {
    match job.phase {
        Phase::Held { member, .. } if live_members.contains(&member) => JobState::Running,
        Phase::Delayed(timer) if timer.due_ms > now_ms => JobState::Delayed,
        Phase::Failed | Phase::Letter => JobState::Dead,
        _ => JobState::Waiting,
    }
}

fn add_progress(found: &mut Found, job: &Job, work: &Work) {
    let info = &mut found.info;
    if job.phase != Phase::Letter {
        info.attempts = job.attempts;
    }
    let error = work.jobs.error_of(found.id);
    if let Some(error) = error.or(work.jobs.failed().get(&found.id)) {
        info.error = Some(error.to_string());
    }
    match (job.phase, info.state) {
        (Phase::Delayed(timer), JobState::Delayed) => info.due_ms = Some(timer.due_ms),
        (Phase::Held { member, limit, .. }, JobState::Running) => {
            info.due_ms = limit.map(|limit| limit.due_ms);
            found.session = Some(member.session);
        }
        _ => {}
    }
}
