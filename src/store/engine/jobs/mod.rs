//! The requests that look at single jobs or change them, and those that pause and rename a group.

mod change;
mod rename;
mod scan;

use std::collections::BTreeMap;
use std::sync::Arc;

use super::admin::check_group_exists;
use super::group::{Group, Scope};
use super::receipts::Recorder;
use super::{Parts, timers};
use crate::error::{Error, Result};
use crate::format::group_notes::Marks;
use crate::store::protocol::{JobsRequest, Reply};
use crate::store::{JobFilter, JobPage, JobState};
use crate::types::Offset;

use scan::Scan;
pub(super) use scan::job_state;

/// One request for a page holds its group for at most so many steps of a scan, and returns at most about so many bytes.
const PAGE_STEPS: usize = 16;
const PAGE_BYTES: usize = 4 << 20;

pub(super) fn execute(
    parts: &Parts,
    name: &str,
    request: &JobsRequest,
    recorder: Option<&Arc<Recorder>>,
) -> Result<Reply> {
    parts.catalog.refresh()?;
    let topic = parts.catalog.topic(name)?;
    let scope = |group| {
        check_group_exists(parts, name, group).map(|()| Scope {
            parts,
            topic: &topic,
            group,
        })
    };
    Ok(match request {
        JobsRequest::IsPending { id } => Reply::Count(timers::is_pending(parts, name, id)?.into()),
        JobsRequest::List { filter, after, max } => {
            let max = (*max as usize).max(1);
            Reply::Jobs(match group_of(filter)? {
                Some(group) => list(scope(group)?, filter, after.as_deref(), max)?,
                None => timers::list(parts, name, filter, after.as_deref(), max)?,
            })
        }
        JobsRequest::Retry(filter) => Reply::Count(match group_to_change(filter)? {
            Some(group) => change::retry(scope(group)?, filter)?,
            None => timers::send_now(parts, name, filter, recorder)?,
        }),
        JobsRequest::Discard(filter) => Reply::Count(match group_to_change(filter)? {
            Some(group) => change::discard(scope(group)?, filter)?,
            None => timers::discard(parts, name, filter)?,
        }),
        JobsRequest::Pause { group, is_paused } => {
            pause(scope(group)?, *is_paused)?;
            Reply::Done
        }
        JobsRequest::Rename {
            group,
            new_name: new,
        } => {
            rename::rename(scope(group)?, new, recorder)?;
            Reply::Done
        }
    })
}

/// Returns `None` if the filter selects scheduled sends.
fn group_of(filter: &JobFilter) -> Result<Option<&str>> {
    match (filter.group_in_use(), filter.state) {
        (None, Some(state)) if state != JobState::Scheduled => Err(Error::invalid_argument(
            format!("{} jobs belong to a group; name it", state.name()),
        )),
        (group, _) => Ok(group),
    }
}

fn group_to_change(filter: &JobFilter) -> Result<Option<&str>> {
    if filter.state.is_none() && filter.key.is_none() && filter.id.is_none() {
        return Err(Error::invalid_argument(
            "no job is selected; name a state, a key or an id",
        ));
    }
    group_of(filter)
}

/// Where a listing continues. The letter tells a group's listing from that of scheduled sends.
pub(super) fn write_place(letter: char, number: i64, offset: Offset) -> String {
    format!("{letter}{number}.{offset}")
}

pub(super) fn parse_place(letter: char, text: &str) -> Result<(i64, Offset)> {
    let parse = || {
        let (number, offset) = text.strip_prefix(letter)?.split_once('.')?;
        Some((number.parse().ok()?, Offset(offset.parse().ok()?)))
    };
    parse().ok_or_else(|| {
        Error::invalid_argument(format!(
            "a listing cannot continue at {text:.80?}; pass the `next` of an earlier page with the same filter"
        ))
    })
}

fn list(scope: Scope<'_>, filter: &JobFilter, after: Option<&str>, max: usize) -> Result<JobPage> {
    let (lane, offset) = after.map_or(Ok((0, Offset::ZERO)), |text| parse_place('g', text))?;
    let mut next = Some((lane.try_into().unwrap_or(usize::MAX), offset));
    let mut found = Vec::new();
    let mut bytes = 0;
    scope.inspect(|group| {
        let scan = Scan::new(scope, filter)?;
        for _ in 0..PAGE_STEPS {
            let Some(first) = next else { break };
            let step;
            (step, next) = scan.step(group, first)?;
            for job in step {
                if found.len() == max || bytes >= PAGE_BYTES {
                    next = Some(job.id);
                    return Ok(());
                }
                bytes += job.bytes();
                found.push(job);
            }
        }
        Ok(())
    })?;
    // Finding a process takes long, so the group is not locked for it.
    let mut processes = BTreeMap::new();
    for job in &mut found {
        job.info.holder = job.session.and_then(|session| {
            let find = || scope.parts.sessions.process_of(session);
            *processes.entry(session).or_insert_with(find)
        });
    }
    Ok(JobPage {
        jobs: found.into_iter().map(|job| job.info).collect(),
        next: next
            .map(|(lane, offset)| write_place('g', lane.try_into().unwrap_or(i64::MAX), offset)),
    })
}

fn pause(scope: Scope<'_>, is_paused: bool) -> Result<()> {
    let slot = scope.topic.groups.slot(scope.group);
    let mut slot = slot.lock();
    let offsets = scope.store_marks(&Marks {
        is_paused,
        ..scope.marks()?
    })?;
    slot.iter_mut()
        .for_each(|group: &mut Group| group.is_paused = is_paused);
    drop(slot);
    scope.topic.signal.wake();
    offsets.flush()
}
