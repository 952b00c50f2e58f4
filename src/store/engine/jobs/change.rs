//! Retries and discards the jobs of a group that match a filter.
//!
//! A group knows which records are finished only below the offset up to which it has read. To change a job after that, it reads on
//! to the job, and keeps what it passes as it is.

use super::scan::{Found, Scan};
use crate::error::{Error, ErrorKind, Result};
use crate::store::engine::admin::skip_in;
use crate::store::engine::group::{Group, Mode, Scope};
use crate::store::engine::report::count;
use crate::store::engine::work::Work;
use crate::store::state::KeyHash;
use crate::store::{JobFilter, JobInfo, JobState, Position};
use crate::types::{Offset, to_usize};

#[derive(Clone, Copy, PartialEq, Eq)]
enum Action {
    Retry,
    Discard,
}

pub(super) fn retry(scope: Scope<'_>, filter: &JobFilter) -> Result<u64> {
    change(scope, filter, Action::Retry)
}

pub(super) fn discard(scope: Scope<'_>, filter: &JobFilter) -> Result<u64> {
    change(scope, filter, Action::Discard)
}

fn change(scope: Scope<'_>, filter: &JobFilter, action: Action) -> Result<u64> {
    let scan = Scan::new(scope, filter)?;
    let slot = scope.topic.groups.slot(scope.group);
    let mut slot = slot.lock();
    let group = match &mut *slot {
        Some(group) => group,
        empty => empty.insert(Group::load(scope, true)?),
    };
    let is_all_dead =
        filter.state == Some(JobState::Dead) && filter.key.is_none() && filter.id.is_none();
    let changed = match &mut group.mode {
        Mode::Ordered(_) if action == Action::Retry => return Ok(0),
        Mode::Ordered(_) => {
            let (count, below) = find_first_records(scope, &scan, group)?;
            return match count {
                0 => Ok(0),
                _ => skip_in(scope, &mut slot, &below).map(|()| count),
            };
        }
        Mode::Parallel(work) if is_all_dead && action == Action::Retry => {
            let count = work.dead_count(scope);
            work.requeue(scope).map(|()| count)
        }
        Mode::Parallel(_) => change_each(scope, filter, &scan, group, action),
    };
    drop(slot);
    scope.topic.signal.wake();
    scope.parts.upkeep.space_changed();
    let count = changed?;
    scope.parts.sync_offsets().map(|()| count)
}

fn change_each(
    scope: Scope<'_>,
    filter: &JobFilter,
    scan: &Scan<'_>,
    group: &mut Group,
    action: Action,
) -> Result<u64> {
    let is_affected = |job: &JobInfo| match action {
        Action::Retry => filter.retries(job),
        Action::Discard => filter.discards(job),
    };
    // Records that are sent from now on are left alone, so that the loop ends.
    let ends: Vec<_> = scope
        .topic
        .logs
        .iter()
        .map(|log| log.end_offset())
        .collect();
    let mut next = Some((0, Offset::ZERO));
    let mut count = 0;
    while let Some(first @ (lane, _)) = next {
        let end = ends.get(lane).copied().unwrap_or(Offset::MAX);
        let mut found;
        (found, next) = scan.step(group, first)?;
        if next.is_some_and(|next| next.0 == lane && next.1 >= end) {
            next = Some((lane + 1, Offset::ZERO));
        }
        found.retain(|job| job.id.1 < end && is_affected(&job.info));
        let offsets: Vec<_> = found.iter().map(|job| job.id.1).collect();
        if let Mode::Parallel(work) = &mut group.mode
            && !offsets.is_empty()
        {
            apply(scope, work, lane, &offsets, action)?;
            count += offsets.len() as u64;
        }
    }
    Ok(count)
}

/// The `offsets` are sorted, and the group has read either all of them or none.
fn apply(
    scope: Scope<'_>,
    work: &mut Work,
    lane: usize,
    offsets: &[Offset],
    action: Action,
) -> Result<()> {
    work.jobs.set_time(scope.now());
    let mut finishing = &[][..];
    if offsets[0] >= work.jobs.lanes()[lane].next() {
        read_through(scope, work, lane, offsets, action)?;
    } else if action == Action::Discard {
        finishing = offsets;
    } else {
        for offset in offsets {
            work.jobs.retry_now((lane, *offset));
        }
    }
    work.store_lane(scope, lane, finishing).map(drop)
}

/// Reads a lane up to the last of the `selected` records. A selected dead letter becomes a job, unless it is discarded.
fn read_through(
    scope: Scope<'_>,
    work: &mut Work,
    lane: usize,
    selected: &[Offset],
    action: Action,
) -> Result<()> {
    let log = std::sync::Arc::clone(&work.logs()[lane]);
    let state = &work.jobs.lanes()[lane];
    let end = selected.last().map_or(Offset::ZERO, |last| last.next());
    let dead_from = if lane == scope.topic.logs.len() {
        state.requeued()
    } else {
        Offset::MAX
    };
    let read = count(scope.parts, &log, state.next().max(log.start_offset()), end);
    let passed = to_usize(read).saturating_sub(selected.len());
    let added = passed
        + if action == Action::Retry {
            selected.len()
        } else {
            0
        };
    let exceeds_window = |records| Work::window_beside(scope, records) == 0;
    // Dead letters stay for long, so they leave half of the window to the jobs.
    let has_too_many_letters =
        passed > 0 && end > dead_from && exceeds_window(2 * (work.jobs.letters() + passed));
    if has_too_many_letters || added > 0 && exceeds_window(work.jobs.unfinished() + added) {
        let text = format!(
            "group {} cannot keep track of the {passed} records before the job at {}; first handle those, or raise the size limit",
            scope.group,
            work.place_of((lane, selected[0]))
        );
        return Err(Error::new(ErrorKind::Busy, text));
    }
    log.flush_appended(end)?;
    while work.jobs.lanes()[lane].next() < end {
        let first = work.jobs.lanes()[lane].next();
        let records = scope.parts.cursors.read_range(&log, first..end, false)?;
        for record in &records {
            let id = (lane, record.offset);
            let key = KeyHash::of(record.key.as_deref());
            match selected.binary_search(&record.offset) {
                Ok(_) if action == Action::Discard => {}
                Err(_) if record.offset >= dead_from => work.jobs.admit_letter(id, key),
                _ => work.jobs.admit(id, key),
            }
        }
        let next = records.last().map_or(end, |last| last.offset.next());
        work.jobs.advance_lane(lane, next, Offset::ZERO);
        work.store_lane(scope, lane, &[])?;
    }
    Ok(())
}

/// An ordered group has only its offsets, so it can skip only the first records of a partition. Returns how many match, and the
/// positions after them.
fn find_first_records(
    scope: Scope<'_>,
    scan: &Scan<'_>,
    group: &Group,
) -> Result<(u64, Vec<Position>)> {
    let Mode::Ordered(turn) = &group.mode else {
        return Ok((0, Vec::new()));
    };
    let mut skipped = 0;
    let mut below = Vec::new();
    for (lane, log) in scope.topic.logs.iter().enumerate() {
        let end = log.end_offset();
        let mut last = None;
        let mut matching = 0;
        let mut next = Some((lane, Offset::ZERO));
        while let Some(first) = next.filter(|next| next.0 == lane && next.1 < end) {
            let found: Vec<Found>;
            (found, next) = scan.step(group, first)?;
            matching += found.len() as u64;
            last = found.last().map(|job| job.id.1).or(last);
        }
        let Some(last) = last else { continue };
        let start = turn.committed()[lane].max(log.start_offset());
        if count(scope.parts, log, start, last.next()) > matching {
            return Err(Error::invalid_argument(format!(
                "group {} reads in order or has had no worker, so it can discard only its first records, from offset {start} of {} on",
                scope.group,
                log.partition()
            )));
        }
        skipped += matching;
        below.push(Position {
            partition: log.partition().partition,
            offset: last.next(),
        });
    }
    Ok((skipped, below))
}
