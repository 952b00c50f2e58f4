//! Describes failed attempts and blocked groups of workers, for the store's status and as warnings.
//!
//! A *job* is a record that the group has read and not finished, and a *source* is a log from which it reads jobs. A job that fails for
//! good is *dead*, and is moved to the group's dead-letter queue.
//!
//! A warning is sent to the `Session` (the open store handle) of the worker whose request has found the cause. This code runs in the
//! process that owns the store, which may be another program that writes its warnings elsewhere.

use std::time::Duration;

use super::mover::LetterMover;
use super::refusals::Refusals;
use super::state::TIME_LIMIT_PASSED;
use super::stored::StoredJobs;
use super::{JobId, window};
use crate::store::owner::commits::StoredGroup;
use crate::store::owner::sessions::Session;
use crate::types::TimestampMs;

/// A group is first reported after it has been blocked for `BLOCKED_MS`, and then every `BLOCKED_INTERVAL_MS`.
const BLOCKED_MS: i64 = 10_000;
const BLOCKED_INTERVAL_MS: i64 = 60_000;

pub(crate) const PAUSED: &str = "it is paused";

/// Warns of a group that stays blocked: its workers find nothing to do, although jobs wait.
#[derive(Default)]
pub(super) struct BlockageAlert {
    /// When the next warning is due, on the monotonic clock.
    due_ms: Option<i64>,
}

impl BlockageAlert {
    /// Must follow each request for work, with the reason why the group is `blocked`, if it is.
    pub(super) fn update(
        &mut self,
        group: StoredGroup<'_>,
        session: &Session,
        now: TimestampMs,
        blocked: Option<String>,
    ) {
        let Some(why) = blocked else {
            self.due_ms = None;
            return;
        };
        let due_ms = self.due_ms.get_or_insert(now.0 + BLOCKED_MS);
        if *due_ms <= now.0 {
            *due_ms = now.0 + BLOCKED_INTERVAL_MS;
            let topic = group.topic().name();
            session.warn(
                "blocked",
                format_args!("group {} of topic {topic} is blocked: {why}", group.name()),
            );
        }
        // The workers of a blocked group sleep, and only their next request can warn.
        group.wake_within(Duration::from_millis(due_ms.abs_diff(now.0)));
    }
}

/// Warns of the attempts that have failed since the last call.
pub(super) fn report_failures(group: StoredGroup<'_>, session: &Session, stored: &mut StoredJobs) {
    for failure in stored.take_failures() {
        // The worker's store handle rate-limits each `kind` of warning separately, so many failed attempts cannot hide a dead letter.
        let (kind, result) = match &*failure.reason {
            _ if failure.is_final => ("dead-letter", ", so it is a dead letter"),
            TIME_LIMIT_PASSED => ("time-limit", ""),
            _ => ("failed-attempt", ""),
        };
        let separator = if failure.reason.is_empty() { "" } else { ": " };
        let text = format_args!(
            "group {}: attempt {} of the job at {} failed{result}{separator}{}",
            group.name(),
            failure.attempt,
            describe(stored, failure.id),
            failure.reason
        );
        session.warn(kind, text);
    }
}

/// Warns that a job's handler has failed for lack of space.
pub(super) fn report_refusal(
    group: StoredGroup<'_>,
    session: &Session,
    stored: &StoredJobs,
    id: JobId,
    reason: &str,
) {
    let text = format_args!(
        "group {}: the job at {} cannot store its output, so it runs again later and loses no attempt: {reason}",
        group.name(),
        describe(stored, id)
    );
    session.warn("no-space", text);
}

/// Describes all reasons why jobs that are due cannot start. Returns `None` if the group is not blocked.
pub(super) fn blocker(
    stored: &StoredJobs,
    mover: &LetterMover,
    refusals: &Refusals,
    is_paused: bool,
) -> Option<String> {
    let deferred = stored.jobs().deferred_count();
    let full_window = full_window(stored);
    let reasons = [
        is_paused.then(|| PAUSED.to_owned()),
        full_window
            .as_ref()
            .and_then(|_| unmoved_letter(stored, mover)),
        suspect(stored),
        stored.waits().held_back_by().map(|other| {
            format!("a job of group {} of topic {} must run alone in its process, because its worker died", other.group, other.topic)
        }),
        full_window,
        // The workers' writes have waited for space that only finishing their own jobs can free.
        stored.waits().stall().reason(stored.context().monotonic()),
        (deferred > 0).then(|| format!("{deferred} of its jobs cannot store their output: {}", refusals.latest_reason())),
    ];
    let reasons: Vec<_> = reasons.into_iter().flatten().collect();
    (!reasons.is_empty()).then(|| reasons.join("; "))
}

/// Where a job's record is.
pub(super) fn describe(stored: &StoredJobs, id: JobId) -> String {
    format!(
        "offset {} of {}",
        id.offset,
        stored.log(id.source).partition()
    )
}

/// A dead job that is not in the dead-letter queue yet holds up no other job, unless its place in the window is needed.
fn unmoved_letter(stored: &StoredJobs, mover: &LetterMover) -> Option<String> {
    let id = stored.jobs().failed().keys().next()?;
    let why = mover
        .refusal()
        .map_or("it waits for space and a worker", |error| error.message());
    Some(format!(
        "{} cannot become a dead letter yet: {why}",
        describe(stored, *id)
    ))
}

/// A *suspect* is a job that may have killed its worker's process, and so must run alone in it. That counts as blocking the group only if
/// other jobs wait meanwhile.
fn suspect(stored: &StoredJobs) -> Option<String> {
    let jobs = stored.jobs();
    let id = jobs.selection().suspect()?;
    (stored.has_unread() || jobs.selection().next_ready().is_some()).then(|| {
        format!(
            "the job at {} must run alone in its process, because its worker died",
            describe(stored, id)
        )
    })
}

/// The group is blocked if no job is ready and it has reached its *window*, the limit on its unfinished jobs.
fn full_window(stored: &StoredJobs) -> Option<String> {
    let jobs = stored.jobs();
    // The log in which the group has read furthest beyond its first job is the likely cause.
    let source = jobs.sources().max_by_key(|source| {
        let state = jobs.state_of(*source);
        state.next() - state.first_unfinished()
    })?;
    let first = jobs.state_of(source).jobs().next()?;
    if jobs.selection().next_ready().is_some() || !window::is_used_up(stored) {
        return None;
    }
    let error = jobs
        .error_of(source.job(first.offset))
        .filter(|text| !text.is_empty());
    let error = error.map(|text| format!(": {text}")).unwrap_or_default();
    Some(format!(
        "{} records are unfinished, and the first unfinished record is offset {} of {}, after {} attempts{error}",
        jobs.unfinished(),
        first.offset,
        stored.log(source).partition(),
        first.attempts
    ))
}
