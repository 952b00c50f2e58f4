//! Who may write to a nearly full store, and who waits.

use std::time::Duration;

use super::Acks;
use super::batches::Target;
use crate::config::TopicKind;
use crate::error::{Error, ErrorKind, Result};
use crate::io::Request;
use crate::log::Log;
use crate::store::engine::catalog::{Topic, source_of};
use crate::store::engine::group::{Group, Mode};
use crate::store::engine::quota::Share;
use crate::store::engine::stall::{STALLED, TRANSACTIONS_WAIT};
use crate::store::engine::work::Work;
use crate::store::engine::{Parts, Session};
use crate::store::{Nack, Retries};

/// The consumers of a queue must store their results before they free anything. So a queue leaves as much space as it takes, up to
/// an eighth of the limit. A full queue thus cannot lock out other topics, nor an empty queue that it feeds. A handler's send
/// leaves half as much, because its job frees space too. Timers leave as much as a queue, for the sends that they make.
pub(super) fn leave_space_for_consumers(
    target @ Target { topic, .. }: &Target<'_>,
    share: Share,
) -> Result<()> {
    let log = &topic.logs[0];
    let Some(budget) = log
        .budget()
        .filter(|_| topic.kind() == Some(TopicKind::Queue) || topic.has_timers())
    else {
        return Ok(());
    };
    let divisor = if share == Share::Handler { 2 } else { 1 };
    let mut margin = budget.limit / 8 / divisor;
    let bytes = target.bytes();
    if log
        .dir_health()
        .space()
        .check(&Request::of(bytes + margin))
        .is_ok()
    {
        return Ok(());
    }
    loop {
        margin = margin.min(topic.bytes() / divisor);
        match log.free_dir_space(bytes + margin) {
            Err(_) if topic.bytes() / divisor < margin => {}
            Err(e)
                if e.kind() == ErrorKind::LogFull
                    && (topic.has_timers() || topic.logs.iter().any(|log| is_temporary(log))) =>
            {
                return Err(e);
            }
            _ => return Ok(()),
        }
    }
}

/// Whether consumers or expiry will remove records of a log that must stay now.
fn is_temporary(log: &Log) -> bool {
    let config = log.config();
    let is_queue =
        config.kind() == Some(TopicKind::Queue) && source_of(&log.partition().topic).is_none();
    let first = if is_queue {
        log.holding_group().map(|(position, _)| position)
    } else {
        None
    };
    (is_queue || config.kind().is_some() && config.retention_ms.is_some())
        && first.unwrap_or(log.start_offset()) < log.end_offset()
}

/// Whether a refused write is repeated, or fails with its refusal.
pub(super) fn should_wait(
    parts: &Parts,
    session: &Session,
    refusal: &Error,
    targets: &[Target<'_>],
    acks: &mut [Acks<'_>],
    is_in_handler: bool,
) -> Result<bool> {
    if compact_for_consumer(
        parts,
        refusal,
        targets,
        acks.iter().map(|acks| acks.scope.topic),
    )? {
        return Ok(true);
    }
    if !can_free_space(parts, refusal, targets, &[]) || give_way(acks)? {
        return Ok(false);
    }
    if is_in_handler && acks.is_empty() {
        end_stall(parts, session, refusal, targets)?;
    }
    report_waiting_transaction(parts, session, refusal, targets, acks);
    Ok(true)
}

/// A transaction continues to wait, because the same result would not fit after a failure either.
fn report_waiting_transaction(
    parts: &Parts,
    session: &Session,
    refusal: &Error,
    targets: &[Target<'_>],
    acks: &mut [Acks<'_>],
) {
    let now = parts.manager.clock().monotonic();
    for Acks { scope, group, .. } in acks {
        let topic = &*scope.topic.name;
        if let Mode::Parallel(work) = &mut group.mode
            && !can_free_space(parts, refusal, targets, &[topic])
            && work.stall.note_refusal(now)
            && work.stall.end(now, TRANSACTIONS_WAIT)
        {
            session.warn(
                "stalled",
                format_args!("topic {topic}: {TRANSACTIONS_WAIT}"),
            );
        }
    }
}

/// Compacts the `sources` of a refused consumer. A plain send waits until that frees an eighth of the limit, but the consumers'
/// own space may end before they have finished so much. Returns whether a queue has shrunk.
fn compact_for_consumer<'t>(
    parts: &Parts,
    refusal: &Error,
    targets: &[Target<'_>],
    sources: impl Iterator<Item = &'t Topic>,
) -> Result<bool> {
    let limit_of = |source: &Topic| {
        if refusal.kind() != ErrorKind::LogFull {
            return None;
        }
        if refusal.path() == Some(&parts.dir) {
            return Some(source.logs[0].budget()?.limit);
        }
        let is_target = targets
            .iter()
            .any(|target| target.topic.name == source.name);
        source.config().retention_bytes.filter(|_| is_target)
    };
    let logs = sources.flat_map(|source| {
        let worthwhile = limit_of(source).map(|limit| limit / 64 / source.logs.len() as u64);
        source
            .logs
            .iter()
            .filter_map(move |log| Some((log, worthwhile?)))
    });
    for (log, worthwhile) in logs {
        match parts.manager.compact_queue(log, worthwhile) {
            Ok(true) => {
                parts.upkeep.space_changed();
                return Ok(true);
            }
            Err(e)
                if e.lacks_space()
                    || matches!(e.kind(), ErrorKind::Busy | ErrorKind::CleanPaused) => {}
            unchanged => _ = unchanged?,
        }
    }
    Ok(false)
}

/// Whether waiting can help a refused write, if nothing leaves the topics that are `stuck`.
fn can_free_space(parts: &Parts, refusal: &Error, targets: &[Target<'_>], stuck: &[&str]) -> bool {
    // The refusals of a directory name it.
    if refusal.path() != Some(&parts.dir) && refusal.kind() == ErrorKind::LogFull {
        let mut full = targets.iter().filter(|target| {
            target
                .topic
                .config()
                .retention_bytes
                .is_some_and(|limit| target.topic.bytes() + target.bytes() > limit - limit / 16)
        });
        return full.all(|Target { topic, .. }| {
            let is_kept = matches!(topic.kind(), Some(TopicKind::History | TopicKind::Table));
            !stuck.contains(&&*topic.name) && (!is_kept || topic.config().retention_ms.is_some())
        });
    }
    let request = Request::of(targets.iter().map(Target::bytes).sum());
    let gap = parts
        .manager
        .usage()
        .map_or(0, |usage| usage.shortfall(&request));
    let temporary: u64 = parts
        .manager
        .logs()
        .iter()
        .filter(|log| is_temporary(log) && !stuck.contains(&&*log.partition().topic))
        .map(|log| log.size_bytes())
        .sum();
    temporary >= gap.max(1)
}

/// If all workers waited for space, none would take the record that holds it. So a worker gives up its own when that one is ready.
fn give_way(acks: &mut [Acks<'_>]) -> Result<bool> {
    for Acks {
        scope,
        group,
        finishing,
    } in acks
    {
        let Mode::Parallel(work) = &mut group.mode else {
            continue;
        };
        work.bury(*scope, false)?;
        let own = || {
            finishing
                .iter()
                .flat_map(|(lane, offsets)| offsets.iter().map(|offset| (*lane, *offset)))
        };
        let jobs = &mut work.jobs;
        if jobs
            .next_ready()
            .is_some_and(|(id, is_suspect)| is_suspect || jobs.is_first_of_lane(id))
            && !own().any(|id| jobs.is_first_of_lane(id))
        {
            own()
                .for_each(|id| jobs.nack(id, &Nack::Postpone(Duration::ZERO), &Retries::default()));
            if !std::mem::replace(&mut work.has_given_way, true) {
                scope.parts.warnings.warn(format_args!("the store is full, so transactions of group {} in topic {} fail in favour of earlier jobs, and their jobs run again", scope.group, scope.topic.name));
            }
            return work.store(*scope).map(|()| true);
        }
    }
    Ok(false)
}

/// Fails a handler's refused send if only the queues on which its session works could free space, and they have stalled.
fn end_stall(
    parts: &Parts,
    session: &Session,
    refusal: &Error,
    targets: &[Target<'_>],
) -> Result<()> {
    let topics = parts.catalog.loaded();
    let mut own = Vec::new();
    for topic in &topics {
        for slot in topic.groups.slots() {
            let is_own = work_of(&mut slot.lock()).is_some_and(|work| {
                work.jobs
                    .holders()
                    .any(|holder| holder.session == session.id)
            });
            if is_own {
                own.push((&**topic, slot));
            }
        }
    }
    let names: Vec<_> = own.iter().map(|(topic, _)| &*topic.name).collect();
    if own.is_empty()
        || can_free_space(parts, refusal, targets, &names)
        || compact_for_consumer(parts, refusal, targets, own.iter().map(|(topic, _)| *topic))?
    {
        return Ok(());
    }
    let now = parts.manager.clock().monotonic();
    let mut has_stalled = true;
    for (_, slot) in &own {
        has_stalled &= work_of(&mut slot.lock()).is_some_and(|work| work.stall.note_refusal(now));
    }
    if !has_stalled {
        return Ok(());
    }
    // Of several waiting handlers, only the first fails.
    let mut is_first = true;
    for (_, slot) in &own {
        is_first &= work_of(&mut slot.lock()).is_some_and(|work| work.stall.end(now, STALLED));
    }
    if !is_first {
        return Ok(());
    }
    let why = format!("topic {}: {STALLED}", names[0]);
    session.warn("stalled", &why);
    Err(refusal.clone().because(why))
}

fn work_of(group: &mut Option<Group>) -> Option<&mut Work> {
    match &mut group.as_mut()?.mode {
        Mode::Parallel(work) => Some(work),
        Mode::Ordered(_) => None,
    }
}
