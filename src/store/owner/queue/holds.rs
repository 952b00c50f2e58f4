//! Bounds the time for which a *suspect*, a job that must run alone in its process, holds back the other jobs of its own group there.
//!
//! It does so twice: until the running jobs have ended, and while it runs. Either of them may be waiting for a job that is held back.

use std::time::Duration;

use super::JobId;
use super::dispatch::Worker;
use super::stored::Change;
use crate::format::group_notes::ProcessId;
use crate::sorted::SortedMap;
use crate::store::owner::commits::StoredGroup;
use crate::store::owner::sessions::hold_ms;

struct Hold {
    suspect: JobId,
    /// Tells its wait from its run, and one attempt from the next.
    attempts: u32,
    /// On the monotonic clock.
    until_ms: i64,
}

#[derive(Default)]
pub(super) struct Holds(SortedMap<ProcessId, Hold>);

impl Holds {
    /// Must follow each request that a `suspect` has left without a job. Returns whether its time is up, so that it now shares the process.
    pub(super) fn end_if_overdue(
        &mut self,
        group: StoredGroup<'_>,
        change: &mut Change<'_>,
        worker: Worker<'_>,
        suspect: JobId,
    ) -> bool {
        let jobs = change.jobs();
        let attempts_of = |id| jobs.get(id).map_or(0, |job| job.attempts);
        self.0.retain(|process, hold| {
            jobs.selection().suspect_holding_up(*process) == Some(hold.suspect)
                && attempts_of(hold.suspect) == hold.attempts
        });
        // A suspect that holds back nothing stays alone, so that a death still proves its fault.
        if jobs.selection().next_ready().is_none() && !change.has_unread() {
            return false;
        }
        let (now_ms, attempts) = (change.context().monotonic().0, attempts_of(suspect));
        let until_ms = now_ms + hold_ms(attempts.saturating_sub(worker.policy.attempts));
        let hold = self.0.entry(worker.member.process()).or_insert(Hold {
            suspect,
            attempts,
            until_ms,
        });
        if now_ms < hold.until_ms {
            group.wake_within(Duration::from_millis(hold.until_ms.abs_diff(now_ms)));
            return false;
        }
        change.jobs_mut().share_process(suspect);
        // Each of the other suspects would wait as long again for the same running job.
        while let Some(next) = change.jobs().selection().next_ready()
            && next.is_suspect
        {
            change.jobs_mut().share_process(next.id);
        }
        group.wake();
        true
    }
}
