//! Hands jobs to a worker: chooses the next ready one, finds its record, and starts an attempt.
//!
//! A *job* is a record that the group has read and not finished. It is *ready* if it waits for a worker and the earlier jobs of its key are
//! finished or dead. Only when no new job is ready does the group *read ahead* in its *sources*: the partitions and its dead-letter queue,
//! which take turns. So a long backlog costs no memory. The *window* limits how many jobs the group may have.
//!
//! A *session* is the store handle through which a worker has subscribed. A *suspect* is a job that may have killed its worker's process.
//! It runs alone in that process, so that another crash proves its fault.

use std::sync::Arc;

use super::dead::DeadJobs;
use super::expiry::Expiry;
use super::holds::Holds;
use super::letters::restore_identity;
use super::prefetch::Prefetch;
use super::state::{Candidate, KeyHash};
use super::stored::{Change, StoredJobs};
use super::{JobId, window};
use crate::error::Result;
use crate::format::group_notes::{MemberId, PAGE_JOBS};
use crate::store::owner::commits::{RECHECK, StoredGroup};
use crate::store::owner::read::{Bounds, Cursors, MaxAge, OnCorruption, visible_end};
use crate::store::owner::sessions::{Admission, Isolations, Session, Suspect};
use crate::store::protocol::{Place, Take};
use crate::store::{Delivery, Retries, Token};

/// Each read ahead that yields no ready job is followed by one of twice as many records, up to this number.
const READ_RECORDS_MAX: usize = 1024;
/// A read of one job's record covers up to this many offsets, and caches the records of the other jobs among them.
const PREFETCH_RECORDS: usize = 256;
/// A reply ends with the record that takes it beyond this size.
const REPLY_BYTES: usize = 1 << 20;

/// The worker that asks for jobs.
#[derive(Clone, Copy)]
pub(crate) struct Worker<'a> {
    pub(crate) session: &'a Session,
    pub(crate) isolations: &'a Isolations,
    /// The worker's subscription, of which a session may have several.
    pub(crate) member: MemberId,
    pub(crate) policy: &'a Retries,
    pub(crate) on_corruption: OnCorruption,
}

/// Whether the other groups in the worker's process let a job start.
fn admit(
    group: StoredGroup<'_>,
    change: &mut Change<'_>,
    worker: Worker<'_>,
    job: Candidate,
) -> bool {
    let suspect = job.is_suspect.then(|| {
        let attempts = change.jobs().get(job.id).map_or(0, |job| job.attempts);
        Suspect {
            log_index: job.id.source.index(),
            offset: job.id.offset,
            extra_attempts: attempts.saturating_sub(worker.policy.attempts),
        }
    });
    let now_ms = || change.context().monotonic().0;
    let process = worker.member.process();
    match worker
        .isolations
        .admit(process, group.topic().name(), group.name(), suspect, now_ms)
    {
        Admission::Start => true,
        Admission::StartShared => {
            change.jobs_mut().share_process(job.id);
            true
        }
        Admission::Wait => false,
        Admission::HeldBack(other) => {
            change.waits_mut().set_held_back_by(Some(other));
            false
        }
    }
}

pub(super) struct Dispatcher {
    cursors: Arc<Cursors>,
    expiry: Expiry,
    prefetch: Prefetch,
    holds: Holds,
    /// The number of the source that is read next.
    next_source: usize,
}

impl Dispatcher {
    pub(super) fn new(cursors: &Arc<Cursors>, stored: &StoredJobs) -> Self {
        Self {
            cursors: Arc::clone(cursors),
            expiry: Expiry::new(stored.logs().len()),
            prefetch: Prefetch::default(),
            holds: Holds::default(),
            next_source: stored.first_source(),
        }
    }

    /// Finishes the first jobs of each source if their records are deleted or expired.
    pub(super) fn finish_gone(&mut self, change: &mut Change<'_>) -> Result<()> {
        self.expiry.finish_gone(&self.cursors, change)
    }

    /// Starts up to `take.max` attempts, and returns their records.
    pub(super) fn start_jobs(
        &mut self,
        group: StoredGroup<'_>,
        change: &mut Change<'_>,
        worker: Worker<'_>,
        take: Take,
    ) -> Result<Vec<Delivery>> {
        let mut started = Vec::new();
        let mut bytes = 0;
        while started.len() < take.max as usize && bytes < REPLY_BYTES {
            let (id, mut record) = match self.next_job(group, change, worker) {
                Ok(Some(found)) => found,
                Err(e) if started.is_empty() => return Err(e),
                // The jobs that have started must reach the worker. Its next request meets the error again.
                _ => break,
            };
            record.attempt = change
                .jobs_mut()
                .start(id, worker.member, take.serial, worker.policy);
            // The worker answers with this token. The number of its request distinguishes this delivery from a later one of the job.
            record.token = Token {
                member: worker.member,
                log_index: id.source.log_index(),
                offset: id.offset.0,
                serial: take.serial,
            };
            // A requeued dead letter is delivered with the partition and offset of the original record.
            if id.source.is_dead_letters() {
                restore_identity(&mut record);
            }
            bytes += record.bytes();
            started.push(record);
        }
        Ok(started)
    }

    /// The job that the worker may start now, with its record.
    fn next_job(
        &mut self,
        group: StoredGroup<'_>,
        change: &mut Change<'_>,
        worker: Worker<'_>,
    ) -> Result<Option<(JobId, Delivery)>> {
        let (session, process) = (worker.session, worker.member.process());
        change.waits_mut().set_held_back_by(None);
        // Jobs are stored in pages of `PAGE_JOBS`. The first read fills one page, which is usually enough.
        let mut records = PAGE_JOBS;
        let suspects_yield = self.holds.is_turn_of_others(change, process);
        let selection = change.jobs().selection();
        if selection.lacks_new_job() || suspects_yield && selection.next_ordinary().is_none() {
            // A source that cannot be read must not stop the ready jobs. Its error is returned once there are none.
            let _ = self.read_ahead(group, change, worker, records);
        }
        loop {
            let chosen = change.jobs_mut().choose(process, suspects_yield);
            let Some(Candidate { id, is_suspect }) = chosen else {
                // More jobs would not help a process that waits for a job which must run alone.
                if let Some(suspect) = change.jobs().selection().suspect_holding_up(process) {
                    if self.holds.end_if_overdue(group, change, worker, suspect) {
                        return self.next_job(group, change, worker);
                    }
                    change.waits_mut().note_idle_worker();
                    return Ok(None);
                }
                self.holds.end(process);
                if !self.read_ahead(group, change, worker, records)? {
                    return Ok(None);
                }
                records = READ_RECORDS_MAX.min(2 * records);
                continue;
            };
            if !is_suspect {
                self.holds.end(process);
            }
            // A session sees unsynced records only if it defers its own syncs. Such a session may have read this record ahead, while the
            // present one must wait for the sync.
            if id.offset >= visible_end(change.log(id.source), session) {
                return Ok(None);
            }
            if group
                .topic()
                .pins()
                .holds_back(id.source.index(), id.offset)
            {
                return Ok(None);
            }
            let record = self.record_of(change, id, worker.on_corruption)?;
            let has_expired =
                |record: &Delivery| DeadJobs(change).max_age_of(id).has_passed(record.timestamp);
            let Some(record) = record.filter(|record| !has_expired(record)) else {
                change.count_gone(id);
                change.jobs_mut().finish(id);
                // The neighbouring records are probably deleted or expired too, and this finishes their jobs without a read for each.
                self.finish_gone(change)?;
                continue;
            };
            if !admit(group, change, worker, Candidate { id, is_suspect }) {
                // The end of another group's job wakes no worker here, so this one polls.
                group.wake_within(RECHECK);
                return Ok(None);
            }
            return Ok(Some((id, record)));
        }
    }

    /// Returns `None` if the record is gone.
    fn record_of(
        &mut self,
        stored: &StoredJobs,
        id: JobId,
        on_corruption: OnCorruption,
    ) -> Result<Option<Delivery>> {
        let JobId { source, offset } = id;
        let log = stored.log(source);
        let jobs = stored.jobs();
        let running = jobs.selection().running();
        if let Some(record) = self.prefetch.take(id, running)
            && offset >= log.start_offset()
        {
            return Ok(Some(record));
        }
        // The records after a new job are probably its key's backlog, which must leave space for those of the other keys. A job that is
        // retried usually has no ready jobs near it, unless many have failed together.
        let is_new = jobs.get(id).is_some_and(|job| job.attempts == 0);
        let count = if is_new {
            PREFETCH_RECORDS.min(self.prefetch.share())
        } else if jobs.selection().has_ready_after(id, PREFETCH_RECORDS) {
            PREFETCH_RECORDS
        } else {
            1
        };
        let end = jobs
            .state_of(source)
            .next()
            .min(offset + i64::try_from(count).unwrap_or(1));
        let read = match self.cursors.read_range(log, offset..end, on_corruption) {
            // A later record may be the corrupt one.
            Err(_) if count > 1 => return self.cursors.read_one(log, offset, on_corruption),
            read => read?,
        };
        // The read for a retry is not limited to a key's share, so it must not cache the backlogs that it passes.
        let wanted = read.into_iter().filter(|record| {
            let job = jobs.get(source.job(record.offset));
            job.is_some_and(|job| is_new || job.attempts > 0)
        });
        self.prefetch.add_again(source, wanted);
        Ok(self.prefetch.take(id, running))
    }

    /// Reads up to `records` records from the next source that has any, and adds them as jobs. Returns whether it has added any.
    fn read_ahead(
        &mut self,
        group: StoredGroup<'_>,
        change: &mut Change<'_>,
        worker: Worker<'_>,
        records: usize,
    ) -> Result<bool> {
        // An idle group must not compact for a window that it has no use for.
        if !change.has_unread() {
            return Ok(false);
        }
        let records = window::open_for(change, records);
        if records == 0 {
            // The window opens when a job ends, or when the store gains space. The latter wakes no worker, so the worker also polls.
            change.waits_mut().note_idle_worker();
            group.wake_within(RECHECK * 10);
            return Ok(false);
        }
        let mut read = Vec::new();
        // A source that cannot be read must not stop the others. Its error is returned only if they have nothing.
        let mut outcome = Ok(false);
        for index in (self.next_source..change.logs().len()).chain(0..self.next_source) {
            let source = change.jobs().source(index);
            let log = change.log(source);
            let mut place = Place {
                log_index: 0,
                offset: change.jobs().state_of(source).next(),
                end: change.end_of(source),
                missed: 0,
            };
            let bounds = Bounds {
                end: visible_end(log, worker.session),
                records,
                on_corruption: worker.on_corruption,
                max_age: MaxAge::of(log),
            };
            if let Err(error) = self.cursors.read(log, &mut place, bounds, &mut read) {
                outcome = Err(error);
            }
            let missed = read
                .first_mut()
                .map_or(place.missed, |first| std::mem::take(&mut first.missed));
            // `missed` counts the records that were lost before the group read them, which the next delivery reports. Dead letters are
            // deleted only on request, so they do not count.
            if !source.is_dead_letters() {
                change.add_missed(missed);
            }
            let jobs = change.jobs_mut();
            jobs.read_up_to(source, place.offset);
            if !read.is_empty() {
                for record in &read {
                    jobs.admit(
                        source.job(record.offset),
                        KeyHash::of(record.key.as_deref()),
                    );
                }
                change.hold_state();
                change.note_read(source);
                self.prefetch.add_new(source, read);
                self.next_source = index + 1;
                return Ok(true);
            }
        }
        outcome
    }
}
