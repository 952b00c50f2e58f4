//! Retries and discards the jobs of a group that match a filter.
//!
//! Workers keep a state for each job, so any of theirs can be changed. A group that reads in order has only its committed offsets: it
//! has nothing to retry, and can discard only the first records of a partition.

use super::JobRequests;
use super::scan::{Scan, Step};
use crate::error::{Error, Result};
use crate::store::owner::commits::StoredGroup;
use crate::store::owner::groups::{Group, GroupHandle, Mode};
use crate::store::owner::queue::Action;
use crate::store::owner::read::count_records;
use crate::store::{JobFilter, JobInfo, JobState, Position};
use crate::types::Offset;

/// The records at the start of an ordered group's partitions that a filter selects.
#[derive(Default)]
struct FirstRecords {
    count: u64,
    /// The positions after them.
    below: Vec<Position>,
}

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
        let is_all_dead =
            filter.state == Some(JobState::Dead) && filter.key.is_none() && filter.id.is_none();
        let changed = match group.queue() {
            // Only a group that has had a worker has a queue. Any other counts as reading in order.
            None if action == Action::Retry => return Ok(0),
            None => {
                let first = self.find_first_records(stored, &scan, group)?;
                if first.count > 0 {
                    // This syncs the new offsets and wakes the members by itself.
                    locked.skip_below(&first.below)?;
                }
                return Ok(first.count);
            }
            // Changed one by one, dead jobs and the requeued ones before them would count towards the group's limit of unfinished jobs.
            Some(queue) if is_all_dead => queue.dead_mut(stored).apply(action),
            Some(_) => change_each(stored, filter, &scan, group, action),
        };
        drop(locked);
        // Even after an error, some jobs may have changed. So wake the workers, and the writers that wait for space.
        stored.wake();
        stored.note_commit();
        let count = changed?;
        stored.sync_all().map(|()| count)
    }

    /// Finds the records that a group which reads in order would discard. Fails if the filter selects a record after one that it does not.
    fn find_first_records(
        &self,
        stored: StoredGroup<'_>,
        scan: &Scan<'_>,
        group: &Group,
    ) -> Result<FirstRecords> {
        let mut first = FirstRecords::default();
        let Mode::Ordered(assignment) = group.mode() else {
            return Ok(first);
        };
        for (index, log) in stored.topic().logs().iter().enumerate() {
            let end = log.end_offset();
            let mut last = None;
            let mut matching = 0;
            let mut from = Some(scan.start_of(index));
            while let Some(id) = from.filter(|id| id.source.index() == index && id.offset < end) {
                let Step { found, next } = scan.step(group, id)?;
                matching += found.len() as u64;
                last = found.last().map(|job| job.id.offset).or(last);
                from = next;
            }
            let Some(last) = last else { continue };
            let start = assignment.committed()[index].max(log.start_offset());
            if count_records(self.context.manager(), log, start..last.next()) > matching {
                return Err(Error::invalid_argument(format!(
                    "group {} reads in order or has had no worker, so it can discard only its first records, from offset {start} of {} on",
                    stored.name(),
                    log.partition()
                )));
            }
            first.count += matching;
            first.below.push(Position {
                partition: log.partition().partition,
                offset: last.next(),
            });
        }
        Ok(first)
    }
}

/// Scans the logs from which the workers take jobs, their *sources*, and changes the matching jobs of each step.
fn change_each(
    stored: StoredGroup<'_>,
    filter: &JobFilter,
    scan: &Scan<'_>,
    group: &mut Group,
    action: Action,
) -> Result<u64> {
    // The scan finds what a listing would show. Not all of that can be changed: a waiting job, for example, has nothing to retry.
    let is_affected = |job: &JobInfo| match action {
        Action::Retry => filter.retries(job),
        Action::Discard => filter.discards(job),
    };
    // Records that are sent from now on are left alone, so that the loop ends.
    let ends: Vec<_> = stored
        .topic()
        .logs()
        .iter()
        .map(|log| log.end_offset())
        .collect();
    let mut from = Some(scan.start_of(0));
    let mut count = 0;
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
        let offsets: Vec<_> = found.iter().map(|job| job.id.offset).collect();
        if let Some(queue) = group.queue()
            && !offsets.is_empty()
        {
            queue.apply(stored, source, &offsets, action)?;
            count += offsets.len() as u64;
        }
    }
    Ok(count)
}
