//! Bounds the time for which *suspects*, the jobs that must run alone in their process, hold back the other jobs of their own group there.
//!
//! A *hold* lasts while a suspect waits for the running jobs to end, and while it runs. Either of them may be waiting for a job that is
//! held back. Suspects that follow each other share one hold, after which the other jobs have a *turn* of the same length.

use std::collections::BTreeMap;
use std::time::Duration;

use super::JobId;
use super::dispatch::Worker;
use super::stored::Change;
use crate::format::group_notes::ProcessId;
use crate::store::owner::commits::StoredGroup;
use crate::store::owner::sessions::hold_ms;

struct Hold {
    /// The suspect with which it has begun, and its attempts then. They tell its wait from its run.
    first: (JobId, u32),
    since_ms: i64,
}

/// Times are on the monotonic clock.
#[derive(Default)]
pub(super) struct Holds {
    by_process: BTreeMap<ProcessId, Hold>,
    turn_ends_ms: BTreeMap<ProcessId, i64>,
}

impl Holds {
    /// Whether the other jobs start before the suspects.
    pub(super) fn is_turn_of_others(&self, change: &Change<'_>, process: ProcessId) -> bool {
        let end_ms = self.turn_ends_ms.get(&process);
        end_ms.is_some_and(|end_ms| change.context().monotonic().0 < *end_ms)
    }

    /// No suspect holds back a job in the process.
    pub(super) fn end(&mut self, process: ProcessId) {
        self.by_process.remove(&process);
    }

    /// Must follow each request that a `suspect` has left without a job. Returns whether its time is up, so that it now shares the process.
    pub(super) fn end_if_overdue(
        &mut self,
        group: StoredGroup<'_>,
        change: &mut Change<'_>,
        worker: Worker<'_>,
        suspect: JobId,
    ) -> bool {
        let (jobs, process) = (change.jobs(), worker.member.process());
        let now_ms = change.context().monotonic().0;
        self.turn_ends_ms.retain(|_, end_ms| now_ms < *end_ms);
        self.by_process
            .retain(|process, _| jobs.selection().suspect_holding_up(*process).is_some());
        let has_others = jobs.selection().next_ordinary().is_some() || change.has_unread();
        // A suspect that holds back nothing stays alone, so that a death still proves its fault.
        if !has_others && jobs.selection().next_ready().is_none() {
            self.end(process);
            return false;
        }
        let attempts = jobs.get(suspect).map_or(0, |job| job.attempts);
        let bound_ms = hold_ms(attempts.saturating_sub(worker.policy.attempts));
        let fresh = || Hold {
            first: (suspect, attempts),
            since_ms: now_ms,
        };
        let hold = self.by_process.entry(process).or_insert_with(fresh);
        // Suspects that hold back only each other are making progress.
        if !has_others && hold.first != (suspect, attempts) {
            *hold = fresh();
        }
        let left_ms = hold.since_ms + bound_ms - now_ms;
        if left_ms > 0 {
            group.wake_within(Duration::from_millis(left_ms.unsigned_abs()));
            return false;
        }
        change.jobs_mut().share_process(suspect);
        if hold.first == (suspect, attempts) {
            // One job has taken all the time, and each of the other suspects would wait as long again for it.
            while let Some(next) = change.jobs().selection().next_ready()
                && next.is_suspect
            {
                change.jobs_mut().share_process(next.id);
            }
        } else {
            self.turn_ends_ms.insert(process, now_ms + bound_ms);
        }
        self.end(process);
        group.wake();
        true
    }
}
