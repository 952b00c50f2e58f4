//! Retries and discards the jobs of a group that match a filter. It first finds them all, so that a refusal changes nothing.
//!
//! Workers keep a state for each job, so any of theirs can be changed. A group that reads in order has only its committed offsets: it
//! has nothing to retry, and can discard only the first records of a partition.

use super::JobRequests;
use super::scan::{Scan, Step};
use crate::error::{Error, Result};
use crate::store::job_list::after_partial_change;
use crate::store::owner::commits::StoredGroup;
use crate::store::owner::groups::{Group, GroupHandle};
use crate::store::owner::queue::{Action, Chosen};
use crate::store::{JobFilter, JobInfo, JobState, Position};
use crate::types::Offset;

impl JobRequests {
    /// Durably changes the jobs, and returns their number.
    pub(super) fn change(
        &self,
        handle: &GroupHandle<'_>,
        filter: &JobFilter,
        action: Action,
    ) -> Result<u64> {
        let stored = handle.stored();
        let scan = Scan::new(&self.cursors, handle, filter)?;
        let mut locked = handle.lock();
        let group = locked.load()?;
        let is_all = filter.key.is_none() && filter.id.is_none();
        let is_all_dead = is_all && filter.state == Some(JobState::Dead);
        let changed = match group.queue() {
            None if action == Action::Retry => return Ok(0),
            // Changed one by one, dead jobs and the requeued ones before them would count towards the group's limit of unfinished jobs.
            Some(queue) if is_all_dead => queue.dead_mut(stored).apply(action),
            _ => {
                let chosen = choose(stored, filter, &scan, group, action)?;
                let below = if action == Action::Discard && group.reads_in_order() {
                    self.check_are_first(handle, group, &chosen)?
                } else {
                    Vec::new()
                };
                match group.queue() {
                    Some(queue) => queue.apply(stored, &chosen, action).and_then(|count| {
                        let finished = locked.finish_below(&below);
                        finished
                            .map(|()| count)
                            .map_err(|error| after_partial_change(error, count))
                    }),
                    None => locked.finish_below(&below).map(|()| chosen.count()),
                }
            }
        };
        drop(locked);
        // Even after an error, some jobs may have changed. So wake the workers, and the writers that wait for space.
        stored.wake();
        stored.note_commit();
        let count = changed?;
        // The discard of a single job must not give up the records that a group has only looked at.
        if action == Action::Discard && is_all && count > 0 {
            self.catalog.groups().adopt_unlisted(stored.topic())?;
        }
        stored.sync_all().map(|()| count)
    }

    /// Fails unless the `chosen` records are the first that a listing shows in their partitions. Returns the positions after them.
    fn check_are_first(
        &self,
        handle: &GroupHandle<'_>,
        group: &Group,
        chosen: &Chosen,
    ) -> Result<Vec<Position>> {
        let all = JobFilter::default();
        let scan = Scan::new(&self.cursors, handle, &all)?;
        let mut below = Vec::new();
        for (index, log) in handle.stored().topic().logs().iter().enumerate() {
            let start = scan.start_of(index);
            let mut wanted = chosen.offsets_in(start.source).peekable();
            let mut end = None;
            let mut from = Some(start);
            while let Some(id) =
                from.filter(|id| id.source == start.source && wanted.peek().is_some())
            {
                let Step { found, next } = scan.step(group, id)?;
                for offset in found.iter().map(|job| job.id.offset) {
                    // A chosen record may have expired since, and is then not listed.
                    while let Some(passed) = wanted.next_if(|wanted| *wanted <= offset) {
                        end = Some(passed.next());
                    }
                    if wanted.peek().is_some() && end != Some(offset.next()) {
                        return Err(Error::invalid_argument(format!(
                            "group {} reads in order or has had no worker, so it can discard only its first records, from offset {offset} of {} on",
                            handle.stored().name(),
                            log.partition()
                        )));
                    }
                }
                from = next;
            }
            let partition = log.partition().partition;
            below.extend(end.map(|offset| Position { partition, offset }));
        }
        Ok(below)
    }
}

/// Scans the logs from which the group takes jobs, its *sources*, for those that the action affects.
fn choose(
    stored: StoredGroup<'_>,
    filter: &JobFilter,
    scan: &Scan<'_>,
    group: &Group,
    action: Action,
) -> Result<Chosen> {
    // The scan finds what a listing would show. Not all of that can be changed: a waiting job, for example, has nothing to retry.
    let is_affected = |job: &JobInfo| match action {
        Action::Retry => filter.retries(job),
        Action::Discard => filter.discards(job),
    };
    // Records that are sent from now on are left alone, so that the loop ends.
    let logs = stored.topic().logs();
    let ends: Vec<_> = logs.iter().map(|log| log.end_offset()).collect();
    let mut from = Some(scan.start_of(0));
    let mut chosen = Chosen::default();
    while let Some(first) = from {
        let source = first.source;
        // The dead-letter queue has no such end. The group moves no job there while it is locked.
        let end = ends.get(source.index()).copied().unwrap_or(Offset::MAX);
        let Step { mut found, next } = scan.step(group, first)?;
        from = match next {
            Some(next) if next.source == source && next.offset >= end => {
                Some(scan.start_of(source.index() + 1))
            }
            next => next,
        };
        found.retain(|job| job.id.offset < end && is_affected(&job.info));
        chosen.add(source, found.iter().map(|job| job.id.offset));
    }
    Ok(chosen)
}
