//! Who may write to a nearly full store, and who waits.

use std::time::Duration;

use super::{Acks, Target};
use crate::config::TopicKind;
use crate::error::{Error, ErrorKind, Result};
use crate::io::Request;
use crate::log::Log;
use crate::store::engine::Parts;
use crate::store::engine::catalog::source_of;
use crate::store::engine::group::Mode;
use crate::store::{Nack, Retries};

/// The consumers of a queue must store their results before they free anything. So a queue leaves as much space as it takes, up to
/// an eighth of the limit. A full queue thus cannot lock out other topics, nor an empty queue that it feeds.
pub(super) fn leave_space_for_consumers(target @ Target { topic, .. }: &Target<'_>) -> Result<()> {
    let log = &topic.logs[0];
    let Some(budget) = log
        .budget()
        .filter(|_| topic.kind() == Some(TopicKind::Queue))
    else {
        return Ok(());
    };
    let (mut margin, bytes) = (budget.limit / 8, target.bytes());
    if log
        .dir_health()
        .space()
        .check(&Request::of(bytes + margin))
        .is_ok()
    {
        return Ok(());
    }
    loop {
        margin = margin.min(topic.bytes());
        match log.free_dir_space(bytes + margin) {
            Err(_) if topic.bytes() < margin => {}
            Err(e)
                if e.kind() == ErrorKind::LogFull
                    && topic.logs.iter().any(|log| is_temporary(log)) =>
            {
                return Err(e);
            }
            _ => return Ok(()),
        }
    }
}

/// A worker whose record is not the first unfinished one does not search a full store for its last bytes, but waits until it is.
pub(super) fn wait_for_turn(target: &Target<'_>, acks: &[Acks<'_>]) -> Result<()> {
    let is_later = |Acks {
                        group, finishing, ..
                    }: &Acks<'_>| match &group.mode {
        Mode::Parallel(work) => !finishing
            .iter()
            .any(|(lane, offsets)| work.jobs.is_first_of_lane((*lane, offsets[0]))),
        Mode::Ordered(_) => false,
    };
    let (log, is_queue) = (&target.topic.logs[0], |acks: &Acks<'_>| {
        acks.scope.topic.kind() == Some(TopicKind::Queue)
    });
    let budget = log
        .budget()
        .filter(|_| acks.iter().all(|acks| is_queue(acks) && is_later(acks)));
    match budget.map(|budget| log.free_dir_space(target.bytes() + budget.roll_bytes())) {
        Some(Err(e)) if e.kind() == ErrorKind::LogFull => Err(e),
        _ => Ok(()),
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

/// Whether waiting can help a refused write.
pub(super) fn can_free_space(parts: &Parts, refusal: &Error, targets: &[Target<'_>]) -> bool {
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
            topic.kind() != Some(TopicKind::History) && topic.kind() != Some(TopicKind::Table)
                || topic.config().retention_ms.is_some()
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
        .filter(|log| is_temporary(log))
        .map(|log| log.size_bytes())
        .sum();
    temporary >= gap.max(1)
}

/// If all workers waited for space, none would take the record that holds it. So a worker gives up its own when that one is ready.
pub(super) fn give_way(acks: &mut [Acks<'_>]) -> Result<bool> {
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
