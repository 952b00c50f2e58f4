//! Whether a write that was refused for lack of space waits, or fails. The *refusal* is its error, and its *targets* are its topics.
//!
//! It waits if consumers or expiry can still free enough. The hard case is the output of a *handler*, whose own unfinished job may be what
//! holds the space. Its job is postponed, so that another one can run and may free some:
//!
//! - A transaction fails as soon as only its own queue could free space, if another job is ready. Its `acks` are the jobs that it
//!   would have finished.
//! - A plain send need not name its job. It fails once its group has stalled, and the worker then postpones the job.
//!
//! A *session* is the caller's store handle. A group has *stalled* if it has finished no job during five seconds of refusals.

use std::sync::Arc;

use super::Writes;
use super::backlog::SOON_MS;
use super::plan::{Acks, Plan};
use crate::config::TopicKind;
use crate::error::{Error, Result, SpaceBound};
use crate::io::Request;
use crate::log::Log;
use crate::manager::Manager;
use crate::store::owner::admission::Proposal;
use crate::store::owner::groups::slots_of;
use crate::store::owner::queue::{GIVES_WAY, STALLED, Shortage, TRANSACTIONS_WAIT, has_live_jobs};
use crate::store::owner::read::MaxAge;
use crate::store::owner::sends::Target;
use crate::store::owner::space::{WriteKind, has_jobs};
use crate::store::owner::topics::dead_letter_origin;

const SMALL_WRITE_BYTES: u64 = 16 << 10;

/// What becomes of a refused write.
pub(super) enum Verdict {
    Waits,
    /// It fails, and its jobs have been postponed.
    GivesWay,
    /// Nothing that is in the store now will free enough.
    Hopeless,
}

/// `kind` is the kind of the write in the store.
pub(super) fn judge(
    plan: &Plan<'_>,
    refusal: &Error,
    acks: &mut [Acks<'_>],
    kind: WriteKind,
) -> Result<Verdict> {
    if kind == WriteKind::Settles && refusal.is_no_space() && has_lost_reserve(plan.writes) {
        return Ok(Verdict::Waits);
    }
    if !can_free_space(plan, refusal, &[]) {
        return Ok(Verdict::Hopeless);
    }
    if kind == WriteKind::Handles && acks.is_empty() {
        fail_for_lower_line(plan, refusal)?;
        end_stall(plan, refusal)?;
    }
    for acks in acks {
        if give_way(plan, refusal, acks)? {
            return Ok(Verdict::GivesWay);
        }
    }
    Ok(Verdict::Waits)
}

/// What must be free before it is worth running the job of a refused write again. Returns `None` if the jobs of the store may still
/// free that, because the line of such a write moves with them.
pub(super) fn shortage_of(
    plan: &Plan<'_>,
    write: &Proposal<'_>,
    refusal: &Error,
    verdict: &Verdict,
) -> Option<Shortage> {
    let is_hopeless = matches!(verdict, Verdict::Hopeless);
    let Some(SpaceBound::Topic(name)) = refusal.bound() else {
        let is_known = is_hopeless && !write.kind().settles();
        return is_known.then(|| Shortage::Store(write.request(plan.writes.context.manager())));
    };
    let index = plan
        .targets
        .iter()
        .position(|target| target.topic.name() == &**name)?;
    let in_topic = write.additions[index].in_topic(write.author);
    let topic = Arc::downgrade(&plan.targets[index].topic);
    (is_hopeless || !in_topic.backlog.is_own).then_some(Shortage::Topic(topic, in_topic))
}

/// Whether the disk has no space even for a small write that settles. Another program has then taken the reserve, and may give it back.
fn has_lost_reserve(writes: &Writes) -> bool {
    let small = Request {
        rank: WriteKind::Settles.rank(false),
        ..Request::of(SMALL_WRITE_BYTES)
    };
    writes
        .context
        .manager()
        .space()
        .refusing(&small, 0)
        .is_some()
}

/// Postpones the jobs of a worker's refused transaction if another job should be tried first. Returns whether it has.
fn give_way(
    plan: &Plan<'_>,
    refusal: &Error,
    Acks {
        stored,
        group,
        finishing,
    }: &mut Acks<'_>,
) -> Result<bool> {
    let Plan {
        writes, session, ..
    } = *plan;
    let topic = stored.topic().name();
    let depends_on_own = !can_free_space(plan, refusal, &[topic]);
    // The limit of another topic is lifted only by that topic's consumers.
    let may_help = depends_on_own || refusal.is_directory_full();
    let Some(queue) = group.queue().filter(|_| may_help) else {
        return Ok(false);
    };
    let now = writes.context.monotonic();
    // The other queues may have no consumer, so the group does not wait for them for ever.
    if !queue.stall().note_refusal(now) && !depends_on_own {
        return Ok(false);
    }
    if depends_on_own && queue.stall().end(now, TRANSACTIONS_WAIT) {
        session.warn(
            "stalled",
            format_args!("topic {topic}: {TRANSACTIONS_WAIT}"),
        );
    }
    let mut own = Vec::new();
    for (index, offsets) in finishing.by_log() {
        let source = queue.jobs().source(index);
        own.extend(offsets.iter().map(|offset| source.job(*offset)));
    }
    if let Some(first) = own.first().filter(|_| queue.stall().is_long(now)) {
        queue.prefer_lower_line(*stored, *first)?;
    }
    queue.give_way(*stored, &own)
}

/// Fails a handler's refused send if its group has stalled, and has a ready job that fewer other groups need. The lines keep space
/// for that job, but it also needs a worker. Before that, the send's own job may become the favoured one.
fn fail_for_lower_line(plan: &Plan<'_>, refusal: &Error) -> Result<()> {
    let Some((reader, token)) = plan.call.sender.and_then(|sender| sender.job.as_ref()) else {
        return Ok(());
    };
    let now = plan.writes.context.monotonic();
    let mut outcome = Ok(false);
    plan.writes
        .with_held_job(plan.session, reader, *token, |group, queue, id| {
            queue.stall().note_refusal(now);
            if queue.stall().has_lasted(now, super::favoured::AFTER_MS) {
                let manager = plan.writes.context.manager();
                outcome = plan
                    .writes
                    .favoured
                    .propose(manager, group, queue, *token)
                    .map(|()| false);
            }
            if queue.stall().is_long(now) && group.topic().config().retention_groups.len() > 1 {
                outcome = queue.prefer_lower_line(group, id);
            }
        });
    if outcome? {
        return Err(refusal
            .clone()
            .because(format!("topic {}: {GIVES_WAY}", reader.topic)));
    }
    Ok(())
}

/// Whether a log has records that cannot be removed yet, but that consumers or expiry will remove later.
fn is_temporary(manager: &Manager, log: &Log) -> bool {
    let config = log.config();
    let is_live = |group: &String| has_live_jobs(manager, log, group).unwrap_or(true);
    // A queue without a group waits for its first, but dead letters wait for an operator.
    let is_consumed = || match &config.retention_groups[..] {
        [] => dead_letter_origin(&log.partition().topic).is_none(),
        groups => groups.iter().any(is_live),
    };
    let expires = || log.start_offset() < log.end_offset().min(log.first_dead_job());
    has_jobs(log) && is_consumed() || MaxAge::length_ms(log).is_some() && expires()
}

/// Whether waiting can help a refused write, if nothing leaves the topics that are `stuck`.
fn can_free_space(plan: &Plan<'_>, refusal: &Error, stuck: &[&str]) -> bool {
    let manager = plan.writes.context.manager();
    let mut logs = manager.logs();
    logs.retain(|log| !stuck.contains(&&*log.partition().topic));
    if let Some(SpaceBound::Topic(name)) = refusal.bound() {
        // Other running writes may hold the space of a queue that has no jobs yet, or of a ring.
        let is_kept = |log: &Arc<Log>| has_jobs(log) || !is_emptied(log);
        logs.retain(|log| log.partition().topic == *name);
        return logs.iter().any(|log| is_temporary(manager, log))
            || !logs.is_empty() && !logs.iter().any(is_kept);
    }
    // The store or the disk is full. What consumers, expiry and timers will remove must hold at least the missing bytes.
    let request = Request::of(plan.targets.iter().map(Target::bytes).sum());
    let usage = manager.space().refusing(&request, 0);
    let gap = usage.map_or(0, |usage| usage.shortfall(&request));
    let timeout_ms = plan.call.sender.and_then(|sender| sender.timeout_ms);
    let mut temporary = 0;
    for log in &logs {
        if is_temporary(manager, log) {
            temporary += log.size_bytes();
        }
        if log.partition().partition == 0 && is_emptied(log) {
            temporary += plan
                .writes
                .timers
                .bytes_due_within(&log.partition().topic, timeout_ms.unwrap_or(SOON_MS));
        }
    }
    temporary >= gap.max(1)
}

/// Whether new records leave a log again without a further write.
fn is_emptied(log: &Log) -> bool {
    matches!(
        log.config().kind(),
        Some(TopicKind::Queue | TopicKind::Ring)
    ) || MaxAge::length_ms(log).is_some()
}

/// Fails a handler's refused send if only the queues on which its session works could free space, and they have stalled.
fn end_stall(plan: &Plan<'_>, refusal: &Error) -> Result<()> {
    let Plan {
        writes, session, ..
    } = *plan;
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
    if own.is_empty() || can_free_space(plan, refusal, &names) {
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
