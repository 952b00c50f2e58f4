//! When a *job*, a record that a group of workers processes, is dead, and how long it waits for its next attempt otherwise.
//!
//! A job dies in two ways: its worker rejects it, or its last attempt fails. An attempt fails if the worker asks for a retry, if its
//! time limit passes, or if the process dies while the job runs alone in it. A dead job is moved to the group's dead-letter queue.
//!
//! A death of the process while other jobs run in it costs an attempt too, but cannot be the last. An attempt does not count
//! if the job is postponed, or is taken back from a worker that has closed or never received it.

use std::time::Duration;

use crate::format::group_notes::{Job, digest};
use crate::store::Retries;
use crate::store::owner::queue::JobId;

/// Why an attempt has ended without finishing its job.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Cause {
    /// The worker has said that another attempt is pointless.
    Rejected,
    Failed,
}

/// What happens to a job after a failed or rejected attempt.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    Dead,
    RetryAfter(Duration),
}

/// `attempts` includes the one that has just ended.
pub(super) fn after_attempt(id: JobId, attempts: u32, cause: Cause, policy: &Retries) -> Verdict {
    if cause == Cause::Rejected || attempts >= policy.attempts {
        return Verdict::Dead;
    }
    Verdict::RetryAfter(delay_after(id, attempts, policy))
}

/// The first failure has the first delay, and so on. The last delay is repeated.
pub(crate) fn delay_after(id: JobId, failures: u32, policy: &Retries) -> Duration {
    let delay = policy.delays.iter().take(failures as usize).next_back();
    let delay = delay.copied().unwrap_or_default();
    // Any other list of delays is kept exactly.
    if policy.has_default_delays() {
        with_jitter(delay, id, failures)
    } else {
        delay
    }
}

/// Whether a job must run alone from now on, after its process has died while it ran beside others. Such a job is a *suspect*.
/// `has_died_before` says whether an earlier process has also died while it held this job.
///
/// A single death is usually a deployment, and says nothing about the job. So a job is never declared dead for a death unless it ran alone.
/// Running it alone slows the group down, and is done only after a second death, or one in the last attempt.
pub(super) fn becomes_suspect(job: &Job, has_died_before: bool, policy: &Retries) -> bool {
    has_died_before || job.attempts >= policy.attempts
}

/// Shortens a delay by up to a fifth, so that jobs that have failed together do not all return at once. It uses no random number,
/// so that a simulation can be repeated.
fn with_jitter(delay: Duration, id: JobId, attempts: u32) -> Duration {
    let drawn = digest(id.offset)
        .wrapping_add(id.source.index() as u64)
        .rotate_right(attempts.wrapping_mul(8));
    let thousandths = u32::try_from(drawn % 201).unwrap_or(0);
    delay.saturating_sub(delay / 1000 * thousandths)
}
