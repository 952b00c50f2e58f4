//! The requests that list, retry and discard single jobs, and that requeue the dead ones.
//!
//! To a program, a topic's jobs are the unfinished records of one of its groups, or its sends for later, which belong to no group yet.
//! The filter decides which of the two a request is about.
//!
//! A send for later is a *timer*. A group's *sources* are its logs: the partitions, and then its dead-letter queue, whose records are
//! *letters*. A *receipt* records a change before it is made, for a client that repeats its call after a lost reply.

mod change;
mod scan;

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::error::{Error, ErrorKind, Result};
use crate::store::owner::continuation::Continuation;
use crate::store::owner::groups::{GroupHandle, Groups};
use crate::store::owner::queue::Action;
use crate::store::owner::read::Cursors;
use crate::store::owner::receipts::{Receipt, record_intent};
use crate::store::owner::sessions::Sessions;
use crate::store::owner::timers::Timers;
use crate::store::owner::topics::{Catalog, Topic};
use crate::store::protocol::receipt::Intent;
use crate::store::{JobFilter, JobPage, JobState};

use scan::Scan;
pub(crate) use scan::job_state;

/// One request for a page holds its group for at most so many steps of a scan, and returns at most about so many bytes.
const PAGE_STEPS: usize = 16;
const PAGE_BYTES: usize = 4 << 20;
/// Starts the `next` of a page of a group's jobs.
const LISTING: char = 'g';

pub(crate) struct JobRequests {
    sessions: Arc<Sessions>,
    cursors: Arc<Cursors>,
    catalog: Arc<Catalog>,
    groups: Arc<Groups>,
    timers: Arc<Timers>,
}

impl JobRequests {
    pub(crate) fn new(
        sessions: &Arc<Sessions>,
        cursors: &Arc<Cursors>,
        catalog: &Arc<Catalog>,
        groups: &Arc<Groups>,
        timers: &Arc<Timers>,
    ) -> Self {
        Self {
            sessions: Arc::clone(sessions),
            cursors: Arc::clone(cursors),
            catalog: Arc::clone(catalog),
            groups: Arc::clone(groups),
            timers: Arc::clone(timers),
        }
    }

    /// Up to `max` jobs that match, from where an earlier page has ended.
    pub(crate) fn list(
        &self,
        topic: &Topic,
        filter: &JobFilter,
        after: Option<&str>,
        max: usize,
    ) -> Result<JobPage> {
        match group_of(filter)? {
            Some(group) => self.list_in(&self.groups.existing(topic, group)?, filter, after, max),
            None => self.timers.list(topic.name(), filter, after, max),
        }
    }

    pub(crate) fn retry(
        &self,
        topic: &Topic,
        filter: &JobFilter,
        receipt: Receipt<'_>,
    ) -> Result<u64> {
        match group_to_change(filter)? {
            Some(group) => self.change(&self.groups.existing(topic, group)?, filter, Action::Retry),
            None => self.timers.send_now(topic.name(), filter, receipt),
        }
    }

    pub(crate) fn discard(&self, topic: &Topic, filter: &JobFilter) -> Result<u64> {
        match group_to_change(filter)? {
            Some(group) => self.change(
                &self.groups.existing(topic, group)?,
                filter,
                Action::Discard,
            ),
            None => self.timers.discard(topic.name(), filter),
        }
    }

    /// Gives all dead jobs of a group new attempts, and returns their number.
    pub(crate) fn requeue(&self, topic: &str, group: &str, receipt: Receipt<'_>) -> Result<u64> {
        let topic = self.catalog.topic(topic)?;
        let handle = self.groups.existing(&topic, group)?;
        let mut locked = handle.lock();
        let Some(dead_letters) = handle.stored().dead_letters()? else {
            return Ok(0);
        };
        let group = locked.load()?;
        let queue = if let Some(queue) = group.queue() {
            queue
        } else if handle.live_members(group).is_empty() {
            // Its last member read in order and has died. The jobs run once it has workers again.
            locked.unload();
            &mut *locked.read_stored_queue(dead_letters)?
        } else {
            let text = format!(
                "group {} of topic {} has a subscription in order; close that first, or use another group",
                handle.stored().name(),
                topic.name()
            );
            return Err(Error::new(ErrorKind::Busy, text));
        };
        let letters = queue.dead().unread_letters();
        let count = queue.dead().count();
        let intent = if letters.is_empty() {
            Intent::Change
        } else {
            Intent::Requeue {
                below: letters.end,
                count,
            }
        };
        record_intent(receipt, intent)?;
        queue.dead_mut(handle.stored()).apply(Action::Retry)
    }

    fn list_in(
        &self,
        handle: &GroupHandle<'_>,
        filter: &JobFilter,
        after: Option<&str>,
        max: usize,
    ) -> Result<JobPage> {
        let start = Continuation::parse(LISTING, after)?;
        let mut next = None;
        let mut found = Vec::new();
        let mut bytes = 0;
        handle.inspect(|group| {
            let scan = Scan::new(&self.cursors, handle, filter)?;
            let source = scan
                .start_of(start.number.try_into().unwrap_or(usize::MAX))
                .source;
            next = Some(source.job(start.offset));
            for _ in 0..PAGE_STEPS {
                let Some(first) = next else { break };
                let step = scan.step(group, first)?;
                next = step.next;
                for job in step.found {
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
        // Finding the process of a *session*, the store handle that holds a job, takes long. So the group is not locked for it.
        let mut processes = BTreeMap::new();
        for job in &mut found {
            job.info.holder = job.session.and_then(|session| {
                *processes
                    .entry(session)
                    .or_insert_with(|| self.sessions.process_of(session))
            });
        }
        let next = next.map(|id| Continuation {
            number: id.source.index().try_into().unwrap_or(i64::MAX),
            offset: id.offset,
        });
        Ok(JobPage {
            jobs: found.into_iter().map(|job| job.info).collect(),
            next: next.map(|next| next.write(LISTING)),
        })
    }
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

/// As [`group_of`]. An empty filter lists all jobs, but must not change them all by mistake.
fn group_to_change(filter: &JobFilter) -> Result<Option<&str>> {
    if filter.state.is_none() && filter.key.is_none() && filter.id.is_none() {
        return Err(Error::invalid_argument(
            "no job is selected; name a state, a key or an id",
        ));
    }
    group_of(filter)
}
