//! Whether a write that was refused for lack of space waits, or fails. The *refusal* is its error, and its *targets* are its topics.
//!
//! It waits only if consumers or expiry can still free enough. The hard case is a worker, whose own unfinished job may be what holds the
//! space. The `acks` of its transaction are the jobs that it would have finished. In order:
//!
//! 1. Compact the worker's queue, and repeat the write if that has freed space.
//! 2. Fail if waiting cannot help, or if an older job should run first.
//! 3. Fail a plain send from a job's *handler* after a few seconds, if only that handler's queue could free space.
//! 4. Otherwise wait.
//!
//! A *session* is the caller's store handle. A group has *stalled* if it has finished no job during five seconds of refusals.

use super::Writes;
use super::plan::Acks;
use crate::config::TopicKind;
use crate::error::{Error, ErrorKind, Result};
use crate::io::Request;
use crate::store::owner::groups::slots_of;
use crate::store::owner::queue::{STALLED, TRANSACTIONS_WAIT};
use crate::store::owner::sends::{Target, is_temporary};
use crate::store::owner::sessions::Session;
use crate::store::owner::topics::Topic;

/// Whether a refused write is repeated, or fails with its refusal. `is_in_handler` says that the handler of a running job has made it.
pub(super) fn should_wait(
    writes: &Writes,
    session: &Session,
    refusal: &Error,
    targets: &[Target<'_>],
    acks: &mut [Acks<'_>],
    is_in_handler: bool,
) -> Result<bool> {
    if compact_for_consumer(
        writes,
        refusal,
        targets,
        acks.iter().map(|acks| acks.stored.topic()),
    )? {
        return Ok(true);
    }
    if !can_free_space(writes, refusal, targets, &[]) || give_way(acks)? {
        return Ok(false);
    }
    if is_in_handler && acks.is_empty() {
        end_stall(writes, session, refusal, targets)?;
    }
    report_waiting_transaction(writes, session, refusal, targets, acks);
    Ok(true)
}

/// Warns the session if a worker's transaction has stalled, and only its own queue could free space. The transaction continues to
/// wait, because the job's result would not fit in another attempt either.
fn report_waiting_transaction(
    writes: &Writes,
    session: &Session,
    refusal: &Error,
    targets: &[Target<'_>],
    acks: &mut [Acks<'_>],
) {
    let now = writes.context.monotonic();
    for Acks { stored, group, .. } in acks {
        let topic = stored.topic().name();
        if let Some(queue) = group.queue()
            && !can_free_space(writes, refusal, targets, &[topic])
            && queue.stall().note_refusal(now)
            && queue.stall().end(now, TRANSACTIONS_WAIT)
        {
            session.warn(
                "stalled",
                format_args!("topic {topic}: {TRANSACTIONS_WAIT}"),
            );
        }
    }
}

/// Compacts the `sources`, the queues from which a refused consumer has its jobs. Returns whether one has shrunk.
///
/// A plain send compacts a queue only if that frees an eighth of the limit. Here 1/64 is enough, because consumers may run out of
/// space before they have finished an eighth.
fn compact_for_consumer<'t>(
    writes: &Writes,
    refusal: &Error,
    targets: &[Target<'_>],
    sources: impl Iterator<Item = &'t Topic>,
) -> Result<bool> {
    let limit_of = |source: &Topic| {
        if refusal.kind() != ErrorKind::LogFull {
            return None;
        }
        if writes.context.is_store_refusal(refusal) {
            return Some(source.first_log().budget()?.limit);
        }
        let is_target = targets
            .iter()
            .any(|target| target.topic.name() == source.name());
        source.config().retention_bytes.filter(|_| is_target)
    };
    let logs = sources.flat_map(|source| {
        let worthwhile = limit_of(source).map(|limit| limit / 64 / source.logs().len() as u64);
        source
            .logs()
            .iter()
            .filter_map(move |log| Some((log, worthwhile?)))
    });
    for (log, worthwhile) in logs {
        match writes.context.manager().compact_queue(log, worthwhile) {
            Ok(true) => {
                writes.upkeep.space_changed();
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
fn can_free_space(
    writes: &Writes,
    refusal: &Error,
    targets: &[Target<'_>],
    stuck: &[&str],
) -> bool {
    if !writes.context.is_store_refusal(refusal) && refusal.kind() == ErrorKind::LogFull {
        // A topic's own limit has refused the write. A plain send leaves a sixteenth of a queue's limit to its consumers.
        let mut full = targets.iter().filter(|target| {
            target
                .topic
                .config()
                .retention_bytes
                .is_some_and(|limit| target.topic.bytes() + target.bytes() > limit - limit / 16)
        });
        return full.all(|Target { topic, .. }| {
            let is_kept = matches!(topic.kind(), Some(TopicKind::History | TopicKind::Table));
            !stuck.contains(&topic.name()) && (!is_kept || topic.config().retention_ms.is_some())
        });
    }
    // The store or the disk is full. The logs that consumers or expiry will empty must hold at least the missing bytes.
    let request = Request::of(targets.iter().map(Target::bytes).sum());
    let gap = writes
        .context
        .manager()
        .usage()
        .map_or(0, |usage| usage.shortfall(&request));
    let temporary: u64 = writes
        .context
        .manager()
        .logs()
        .iter()
        .filter(|log| is_temporary(log) && !stuck.contains(&&*log.partition().topic))
        .map(|log| log.size_bytes())
        .sum();
    temporary >= gap.max(1)
}

/// Postpones the worker's jobs if another job should run first, such as the oldest of a partition, which keeps its segment from being
/// deleted. Returns whether it has.
fn give_way(acks: &mut [Acks<'_>]) -> Result<bool> {
    for Acks {
        stored,
        group,
        finishing,
    } in acks
    {
        let Some(queue) = group.queue() else { continue };
        let mut own = Vec::new();
        for (index, offsets) in finishing.by_log() {
            own.extend(
                offsets
                    .iter()
                    .map(|offset| queue.jobs().source(index).job(*offset)),
            );
        }
        if queue.give_way(*stored, &own)? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Fails a handler's refused send if only the queues on which its session works could free space, and they have stalled.
fn end_stall(
    writes: &Writes,
    session: &Session,
    refusal: &Error,
    targets: &[Target<'_>],
) -> Result<()> {
    let topics = writes.catalog.loaded();
    let mut own = Vec::new();
    for topic in &topics {
        for slot in slots_of(topic) {
            let is_own = slot.with_queue(|queue| {
                queue
                    .jobs()
                    .selection()
                    .holders()
                    .any(|holder| holder.session == session.id())
            });
            if is_own == Some(true) {
                own.push((&**topic, slot));
            }
        }
    }
    let names: Vec<_> = own.iter().map(|(topic, _)| topic.name()).collect();
    if own.is_empty()
        || can_free_space(writes, refusal, targets, &names)
        || compact_for_consumer(
            writes,
            refusal,
            targets,
            own.iter().map(|(topic, _)| *topic),
        )?
    {
        return Ok(());
    }
    let now = writes.context.monotonic();
    let mut has_stalled = true;
    for (_, slot) in &own {
        has_stalled &= slot.with_queue(|queue| queue.stall().note_refusal(now)) == Some(true);
    }
    if !has_stalled {
        return Ok(());
    }
    // Of several waiting handlers, only the first fails.
    let mut is_first = true;
    for (_, slot) in &own {
        is_first &= slot.with_queue(|queue| queue.stall().end(now, STALLED)) == Some(true);
    }
    if !is_first {
        return Ok(());
    }
    let why = format!("topic {}: {STALLED}", names[0]);
    session.warn("stalled", &why);
    Err(refusal.clone().because(why))
}
