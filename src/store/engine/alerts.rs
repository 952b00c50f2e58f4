//! What goes wrong in a parallel group, as text for the status and as warnings.
//!
//! A warning goes to the worker whose request has found the cause, because the owner may be another program with another log.

use std::time::Duration;

use super::Session;
use super::group::Scope;
use super::work::Work;
use crate::store::state::TIME_LIMIT_PASSED;

/// A group that is blocked for this long is reported, and again after each interval.
const BLOCKED_MS: i64 = 10_000;
const BLOCKED_INTERVAL_MS: i64 = 60_000;

pub(super) const PAUSED: &str = "it is paused";

/// When a blocked group is reported next, on the monotonic clock.
#[derive(Default)]
pub(super) struct Blockage(Option<i64>);

/// Reports the attempts that have failed since the last call.
pub(super) fn report_failures(scope: Scope<'_>, session: &Session, work: &mut Work) {
    for failure in work.jobs.take_failures() {
        let (kind, result) = match &*failure.reason {
            _ if failure.is_final => ("dead-letter", ", so it is a dead letter"),
            TIME_LIMIT_PASSED => ("time-limit", ""),
            _ => ("failed-attempt", ""),
        };
        let separator = if failure.reason.is_empty() { "" } else { ": " };
        let text = format_args!(
            "group {}: attempt {} of the job at {} failed{result}{separator}{}",
            scope.group,
            failure.attempt,
            work.place_of(failure.id),
            failure.reason
        );
        session.warn(kind, text);
    }
}

/// Follows a request for work. Reports a group whose workers have found nothing for long, although jobs wait.
pub(super) fn report_blockage(
    scope: Scope<'_>,
    session: &Session,
    work: &mut Work,
    is_paused: bool,
    is_idle: bool,
) {
    let Some(why) = is_idle.then(|| blocker(scope, work, is_paused)).flatten() else {
        work.blockage = Blockage::default();
        return;
    };
    let now_ms = scope.parts.manager.clock().monotonic().0;
    let due_ms = work.blockage.0.get_or_insert(now_ms + BLOCKED_MS);
    if *due_ms <= now_ms {
        *due_ms = now_ms + BLOCKED_INTERVAL_MS;
        let topic = &scope.topic.name;
        session.warn(
            "blocked",
            format_args!("group {} of topic {topic} is blocked: {why}", scope.group),
        );
    }
    scope.wake_within(Duration::from_millis(due_ms.abs_diff(now_ms)));
}

/// All reasons for which due jobs do not start.
pub(super) fn blocker(scope: Scope<'_>, work: &Work, is_paused: bool) -> Option<String> {
    let reasons = [
        is_paused.then(|| PAUSED.to_owned()),
        unmoved_letter(work),
        suspect(work),
        full_window(scope, work),
        work.stall.reason(scope.parts.manager.clock().monotonic()),
    ];
    let reasons: Vec<_> = reasons.into_iter().flatten().collect();
    (!reasons.is_empty()).then(|| reasons.join("; "))
}

fn unmoved_letter(work: &Work) -> Option<String> {
    let id = work.jobs.failed().keys().next()?;
    let why = work
        .refusal()
        .map_or("it waits for space and a worker", |error| error.message());
    Some(format!(
        "{} cannot become a dead letter yet: {why}",
        work.place_of(*id)
    ))
}

fn suspect(work: &Work) -> Option<String> {
    let has_unread = work.lanes().any(|(lane, _, end)| lane.next() < end);
    let id = work
        .jobs
        .suspect()
        .filter(|_| has_unread || work.jobs.next_ready().is_some())?;
    Some(format!(
        "the job at {} must run alone in its process, because its worker died",
        work.place_of(id)
    ))
}

fn full_window(scope: Scope<'_>, work: &Work) -> Option<String> {
    let (lane, log, _) = work
        .lanes()
        .max_by_key(|(lane, ..)| lane.next() - lane.first_unfinished())?;
    let first = lane
        .jobs()
        .next()
        .filter(|_| work.jobs.next_ready().is_none())?;
    let error = lane.error_of(first.offset).filter(|text| !text.is_empty());
    let error = error.map(|text| format!(": {text}")).unwrap_or_default();
    (work.window(scope) == 0).then(|| {
        format!(
            "{} records are unfinished, and the first unfinished record is offset {} of {}, after {} attempts{error}",
            work.jobs.unfinished(),
            first.offset,
            log.partition(),
            first.attempts
        )
    })
}
