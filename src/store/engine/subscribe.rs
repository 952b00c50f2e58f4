//! The requests of a subscription: join, fetch or take, answer and leave.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::catalog::{Topic, source_of};
use super::declare::{check_group, check_work_group, ensure_group};
use super::group::{Group, Mode, Scope, not_held};
use super::letters::Requeued;
use super::read::{Bounds, MaxAge, start_of, visible_end};
use super::{Parts, Session, alerts, letters, timers, views};
use crate::error::{Error, ErrorKind, Result};
use crate::store::protocol::{Call, Place, Progress, Reader, Reply, Take, View};
use crate::store::state::Standing;
use crate::store::{Nack, Start, Token};
use crate::types::{Offset, TimestampMs};

/// A fetch ends with the partition that takes it beyond this size.
const FETCH_BYTES: usize = 128 << 10;
/// A partition's turn, which is short enough for a slow consumer to reach the others.
const TURN_RECORDS: usize = 256;
const DELAYS_MAX: usize = 64;

pub(super) fn topic_of(parts: &Parts, reader: &Reader) -> Result<Arc<Topic>> {
    let topic = parts
        .catalog
        .find(&reader.topic)?
        .filter(|topic| topic.instance == reader.instance);
    topic.ok_or_else(|| {
        Error::new(
            ErrorKind::UnknownTopicOrPartition,
            format!(
                "topic {} was deleted or has other partitions now; subscribe again",
                reader.topic
            ),
        )
    })
}

/// Fails unless the reader is an open subscription of the session, with a group.
pub(super) fn scope_of<'a>(
    parts: &'a Parts,
    session: &Session,
    topic: &'a Topic,
    reader: &'a Reader,
) -> Result<Scope<'a>> {
    let group = reader
        .group
        .as_deref()
        .filter(|_| session.has_member(reader.id));
    Ok(Scope {
        parts,
        topic,
        group: group.ok_or_else(|| Error::new(ErrorKind::Closed, "the subscription is closed"))?,
    })
}

fn check(reader: &Reader) -> Result<()> {
    if let Start::Offset(Offset(at @ ..0)) | Start::Time(TimestampMs(at @ ..0)) =
        reader.options.start
    {
        return Err(Error::invalid_argument(format!(
            "a subscription cannot start at {at}; use an offset or a time of at least 0"
        )));
    }
    match (&reader.group, &reader.options.work) {
        (None, None) => Ok(()),
        (None, Some(_)) => Err(Error::invalid_argument("workers need the name of a group")),
        (Some(group), None) => check_group(&reader.topic, group),
        (_, Some(policy)) if policy.attempts == 0 || policy.delays.len() > DELAYS_MAX => {
            Err(Error::invalid_argument(format!(
                "workers need at least 1 attempt, and at most {DELAYS_MAX} delays"
            )))
        }
        (Some(group), Some(_)) => {
            check_group(&reader.topic, group).and_then(|()| check_work_group(&reader.topic, group))
        }
    }
}

pub(super) fn join(parts: &Parts, session: &Session, reader: &Reader) -> Result<Reply> {
    check(reader)?;
    parts.catalog.refresh()?;
    let source = source_of(&reader.topic).filter(|_| reader.group.is_none());
    if let Some((source, _)) = source
        && reader.options.stop_at_end
        && parts.catalog.find(&reader.topic)?.is_none()
    {
        // A group without workers has no dead letters to list.
        return parts.catalog.topic(source).map(|_| Reply::Joined {
            instance: 0,
            progress: Progress::default(),
        });
    }
    let (topic, options) = (parts.catalog.topic(&reader.topic)?, &reader.options);
    if options.stop_at_end {
        // A short program would otherwise end before the owner's thread has made the sends that were due at its start.
        // That thread also reports a failure.
        let _ = timers::fire_all_due(parts, Some(&topic.name));
    }
    let mut progress = Progress {
        epoch: letters::first_cursor(parts, reader)?,
        ..Progress::default()
    };
    for (lane, log) in (0..).zip(&topic.logs) {
        let end = if options.stop_at_end {
            start_of(log, Start::Latest)?
        } else {
            Offset::MAX
        };
        progress.places.push(Place {
            lane,
            offset: start_of(log, options.start)?,
            end,
            missed: 0,
        });
    }
    if source.is_some() && options.start == Start::Earliest {
        progress.places[0].offset = Requeued::of(&parts.manager, &topic.logs[0])?
            .first_dead()
            .max(topic.logs[0].start_offset());
    }
    if reader.group.is_some() {
        session.add_member(reader.id.number)?;
        let scope = scope_of(parts, session, &topic, reader)?;
        let slot = topic.groups.slot(scope.group);
        let mut slot = slot.lock();
        ensure_group(parts, session, &topic, scope.group, options.start)?;
        claim_turn(
            Group::enter(&mut slot, scope, reader)?,
            scope,
            reader,
            &mut progress,
        )?;
    }
    Ok(Reply::Joined {
        instance: topic.instance,
        progress,
    })
}

/// Moves the places back that are beyond records which were replaced since they were read. Returns whether there were any.
fn rewind_replaced(topic: &Topic, view: Option<&View>, progress: &mut Progress) -> Result<bool> {
    let mut has_rewound = false;
    for place in &mut progress.places {
        let replaced = views::replaced_from(view, topic, place.lane)?;
        has_rewound |= place.offset > replaced;
        place.offset = place.offset.min(replaced);
    }
    Ok(has_rewound)
}

/// Returns whether the reader is the active member of an ordered group, which it becomes if there is none.
fn claim_turn(
    group: &mut Group,
    scope: Scope<'_>,
    reader: &Reader,
    progress: &mut Progress,
) -> Result<bool> {
    let Mode::Ordered(turn) = &mut group.mode else {
        return Ok(false);
    };
    if turn.member().is_none() {
        scope.pass_turn(turn, Some(reader.id))?;
    }
    Ok(turn.resume(reader.id, progress))
}

fn wait(parts: &Parts, topic: &Topic, session: &Arc<Session>, version: u64) -> Result<Reply> {
    topic.logs[0].dir_health().check()?;
    topic.signal.enlist(session, version);
    if parts.is_read_only() {
        parts.upkeep.ring();
    }
    Ok(Reply::Empty)
}

pub(super) fn fetch(
    parts: &Parts,
    session: &Arc<Session>,
    reader: &Reader,
    mut progress: Progress,
    call: Call<'_>,
) -> Result<Reply> {
    let at_end = || Error::new(ErrorKind::End, "the subscription has reached its end");
    if progress.places.is_empty() {
        return Err(at_end());
    }
    let topic = topic_of(parts, reader)?;
    let version = topic.signal.version();
    let mut has_moved = rewind_replaced(&topic, call.view(0), &mut progress)?;
    if reader.group.is_some() {
        let scope = scope_of(parts, session, &topic, reader)?;
        let slot = topic.groups.slot(scope.group);
        let mut slot = slot.lock();
        let group = Group::enter(&mut slot, scope, reader)?;
        if has_moved {
            group.restart_turn(scope, reader.id, progress.epoch)?;
        }
        if !claim_turn(group, scope, reader, &mut progress)? || group.is_paused {
            return wait(parts, &topic, session, version);
        }
    }
    let (mut records, mut bytes, mut visited, mut failure) = (Vec::new(), 0, 0, None);
    for place in progress.places.iter_mut().take(topic.logs.len()) {
        let log = topic.logs.get(place.lane as usize).ok_or_else(|| {
            Error::invalid_argument(format!(
                "topic {} has no partition {}",
                topic.name, place.lane
            ))
        })?;
        if place.offset >= log.last_stable_offset() {
            topic.refresh(log)?;
        }
        let (before, count) = (*place, records.len());
        // An operator may have truncated the log between two owners.
        place.offset = place.offset.min(log.end_offset());
        let bounds = Bounds {
            end: visible_end(log, session),
            records: TURN_RECORDS,
            skips_corrupt: reader.options.skip_corrupt,
            max_age: MaxAge::of(log),
        };
        failure = parts.cursors.read(log, place, bounds, &mut records).err();
        if reader.group.is_none()
            && reader.options.start == Start::Earliest
            && records.len() > count
        {
            let requeued = Requeued::of(&parts.manager, log)?;
            records.retain(|record| !requeued.is_amid_dead(record.offset));
        }
        for record in &mut records[count..] {
            bytes += record.bytes();
            if reader.group.is_some() {
                record.token = Token {
                    member: reader.id,
                    lane: place.lane,
                    offset: record.offset.0,
                    serial: progress.epoch,
                };
            }
        }
        has_moved |= *place != before;
        visited += usize::from(failure.is_none());
        if failure.is_some() || bytes >= FETCH_BYTES {
            break;
        }
    }
    progress.places.rotate_left(visited);
    let is_at_end = progress.places.iter().all(|at| at.offset >= at.end);
    if is_at_end && !has_moved && failure.is_none() && reader.group.is_none() && progress.epoch != 0
    {
        records = letters::list_unmoved(parts, reader, &mut progress)?;
        has_moved = true;
    }
    // A reader that starts at the log end offset needs a view before its first record.
    if call.wants_view && (has_moved || call.view(0).is_none()) {
        let view = views::after_read(parts, &topic, 0..topic.logs.len())?;
        return Ok(Reply::RecordsIn {
            records,
            progress,
            view,
            max_age_ms: MaxAge::length_ms(&topic.logs[0]),
        });
    }
    match failure {
        _ if has_moved => Ok(Reply::Records { records, progress }),
        Some(error) => Err(error),
        None if is_at_end => Err(at_end()),
        None => wait(parts, &topic, session, version),
    }
}

pub(super) fn take(
    parts: &Parts,
    session: &Arc<Session>,
    reader: &Reader,
    take: Take,
) -> Result<Reply> {
    let topic = topic_of(parts, reader)?;
    let (version, scope) = (
        topic.signal.version(),
        scope_of(parts, session, &topic, reader)?,
    );
    let slot = topic.groups.slot(scope.group);
    let mut slot = slot.lock();
    let group = Group::enter(&mut slot, scope, reader)?;
    let latest = group.note_request(reader.id, take.serial);
    let is_paused = group.is_paused;
    let take = Take {
        max: if is_paused { 0 } else { take.max },
        ..take
    };
    let (Mode::Parallel(work), Some(policy), false) = (
        &mut group.mode,
        &reader.options.work,
        latest > Some(take.serial),
    ) else {
        return Err(Error::invalid_argument(
            "the request for work is outdated, or not a worker's",
        ));
    };
    if latest != Some(take.confirmed) {
        work.jobs.release(reader.id, take.confirmed);
    }
    let taken = work.take(scope, session, reader, policy, take);
    alerts::report_failures(scope, session, work);
    alerts::report_blockage(
        scope,
        session,
        work,
        is_paused,
        taken.as_ref().is_ok_and(Vec::is_empty),
    );
    match taken? {
        records if records.is_empty() => wait(parts, &topic, session, version),
        records => Ok(Reply::Records {
            records,
            progress: Progress::default(),
        }),
    }
}

pub(super) fn answer(
    parts: &Parts,
    session: &Session,
    reader: &Reader,
    token: Token,
    nack: Option<&Nack>,
    view: Option<&View>,
) -> Result<Reply> {
    let topic = topic_of(parts, reader)?;
    let scope = scope_of(parts, session, &topic, reader)?;
    let slot = topic.groups.slot(scope.group);
    let mut slot = slot.lock();
    let group = Group::enter(&mut slot, scope, reader)?;
    if let Mode::Parallel(work) = &mut group.mode {
        alerts::report_failures(scope, session, work);
    }
    let (lane, offset) = (token.lane as usize, Offset(token.offset));
    match (
        group.standing_in(scope, token, view)?,
        &mut group.mode,
        nack,
        &reader.options.work,
    ) {
        (_, _, Some(_), None) => {
            return Err(Error::invalid_argument(
                "only a worker can retry, reject or postpone a record; a subscription in order repeats it after subscribing again",
            ));
        }
        (Standing::Finished, Mode::Ordered(turn), None, _) if !turn.is_current(token) => {
            return Ok(Reply::Reset);
        }
        (Standing::Finished, _, None, _) => {}
        (Standing::Held, Mode::Ordered(turn), None, _) => {
            scope.store(&topic.logs[lane], Some(offset.saturating_next()), &[])?;
            turn.commit(lane, offset.saturating_next());
        }
        (Standing::Held, Mode::Parallel(work), None, _) => {
            drop(work.store_lane(scope, lane, &[offset])?);
        }
        (Standing::Held, Mode::Parallel(work), Some(nack), Some(policy)) => {
            work.jobs.nack((lane, offset), nack, policy);
            alerts::report_failures(scope, session, work);
            topic.signal.wake();
            work.bury(scope, reader.options.skip_corrupt)
                .and(work.store(scope))?;
        }
        (standing, ..) => return Err(not_held(scope, token, standing)),
    }
    Ok(Reply::Done)
}

/// Takes back what a worker holds beyond `held`. A disk failure has lost its answers to those records.
pub(super) fn keep_only(
    parts: &Parts,
    session: &Session,
    reader: &Reader,
    held: &[(u32, Offset)],
) -> Result<()> {
    let topic = topic_of(parts, reader)?;
    let scope = scope_of(parts, session, &topic, reader)?;
    let slot = topic.groups.slot(scope.group);
    let mut slot = slot.lock();
    let Mode::Parallel(work) = &mut Group::enter(&mut slot, scope, reader)?.mode else {
        return Ok(());
    };
    let held: BTreeSet<_> = held
        .iter()
        .map(|&(lane, offset)| (lane as usize, offset))
        .collect();
    if work.jobs.release_except(reader.id, &held) {
        topic.signal.wake();
    }
    work.store(scope)
}

pub(super) fn leave(parts: &Parts, session: &Session, reader: &Reader) -> Result<()> {
    parts.sessions.remove_member(session, reader.id.number);
    let topic = topic_of(parts, reader)?;
    let scope = Scope {
        parts,
        topic: &topic,
        group: reader.group.as_deref().unwrap_or_default(),
    };
    let slot = topic.groups.slot(scope.group);
    let mut slot = slot.lock();
    let group = Group::open(&mut slot, scope, reader.options.work.as_ref())?;
    let mut is_needed = group.members().next().is_some();
    if let Mode::Parallel(work) = &mut group.mode {
        alerts::report_failures(scope, session, work);
        work.store(scope)?;
        // The notes may have no space for the errors of these records.
        is_needed |= !work.jobs.failed().is_empty();
    }
    slot.take_if(|_| !is_needed);
    Ok(())
}
