//! Ends the jobs whose records were deleted, or have exceeded the topic's `max_age`.
//!
//! A *job* is a record that a group of workers has read from one of its logs (a `Source`) and not finished. Each delivery checks its own
//! record. But a job that awaits a retry or waits for an earlier job of its key is not delivered soon, and would hold the committed
//! offset back meanwhile. So each request for work also checks the first jobs of each log.
//!
//! A dead or requeued job in a partition is *set aside*, and outlasts `max_age` as its dead letter would.

use super::stored::{Change, StoredJobs};
use super::{Source, SourceState};
use crate::error::Result;
use crate::format::group_notes::{Job, Phase};
use crate::store::Start;
use crate::store::owner::read::{Cursors, MaxAge, OnCorruption, start_of};
use crate::types::Offset;

pub(super) struct Expiry {
    /// For each log, the offset and timestamp of the record that was checked last. This cache spares most requests a read.
    checked: Vec<Checked>,
}

#[derive(Clone, Copy)]
struct Checked {
    offset: Offset,
    timestamp: Option<i64>,
}

fn is_running(job: &Job) -> bool {
    matches!(job.phase, Phase::Held { .. })
}

/// A `max_age` of the dead-letter queue itself is meant for dead jobs, and so spares none.
fn outlasts_max_age(source: Source, state: &SourceState, job: &Job) -> bool {
    !source.is_dead_letters() && state.is_set_aside(job)
}

impl Expiry {
    pub(super) fn new(logs: usize) -> Self {
        let none = Checked {
            offset: Offset::NONE,
            timestamp: None,
        };
        Self {
            checked: vec![none; logs],
        }
    }

    /// Finishes the jobs at the start of each log whose records are deleted or expired, and counts those that the workers have missed. A
    /// running job is left to its worker.
    pub(super) fn finish_gone(&mut self, cursors: &Cursors, change: &mut Change<'_>) -> Result<()> {
        for source in change.jobs().sources() {
            let state = change.jobs().state_of(source);
            if state.offsets().next().is_none() {
                continue;
            }
            let log_start = change.log(source).start_offset();
            let start = log_start.max(self.expired_below(cursors, change, source)?);
            let before = state.jobs().take_while(|job| job.offset < start);
            let gone: Vec<_> = before
                .filter(|job| !is_running(job))
                .filter(|job| job.offset < log_start || !outlasts_max_age(source, state, job))
                .map(|job| source.job(job.offset))
                .collect();
            for id in gone {
                change.count_gone(id);
                change.jobs_mut().finish(id);
            }
        }
        Ok(())
    }

    /// The offset below which the records of a log have expired. Only the first job that can expire is checked. Returns `Offset::NONE`,
    /// which is below all offsets, unless that job is found to have expired.
    fn expired_below(
        &mut self,
        cursors: &Cursors,
        stored: &StoredJobs,
        source: Source,
    ) -> Result<Offset> {
        let log = stored.log(source);
        if MaxAge::length_ms(log).is_none() {
            return Ok(Offset::NONE);
        }
        let state = stored.jobs().state_of(source);
        let can_expire = |job: &Job| !is_running(job) && !outlasts_max_age(source, state, job);
        let Some(first) = state.jobs().find(can_expire) else {
            return Ok(Offset::NONE);
        };
        // While jobs are being handed out, a waiting one is left to its delivery, which reads the record anyway.
        if first.phase == Phase::Waiting && stored.jobs().selection().next_ready().is_some() {
            return Ok(Offset::NONE);
        }
        let checked = &mut self.checked[source.index()];
        if checked.offset != first.offset {
            let record = cursors.read_one(log, first.offset, OnCorruption::Skip)?;
            *checked = Checked {
                offset: first.offset,
                timestamp: record.and_then(|record| record.timestamp),
            };
        }
        let max_age = MaxAge::of(log);
        if !max_age.has_passed(checked.timestamp) {
            return Ok(Offset::NONE);
        }
        // Timestamps need not ascend, so the search by time may end before the job that is known to have expired.
        Ok(start_of(log, Start::Time(max_age.oldest()))?.max(first.offset.next()))
    }
}
