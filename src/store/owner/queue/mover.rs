//! Moves dead jobs to their group's dead-letter queue.
//!
//! A *job* is a record that a group of workers has read from one of its logs (a *source*) and not finished. It is *dead* once it was
//! rejected or has no attempts left, and `failed()` lists the dead jobs that await their move. A *letter* is the copy of a dead job's
//! record in the dead-letter queue.
//!
//! One atomic write appends the letter and finishes the job, so a crash neither loses nor duplicates it. A full store may refuse that
//! write. The job then stays dead in its source, and the move is tried again.
//!
//! A move that frees the job's record settles, and only the letter's headers come from the handlers' share. If another group still needs
//! the record, the move adds data like a send. So dead jobs never take the space that is needed to finish the others.

use std::sync::Arc;
use std::time::Duration;

use super::letters::dead_letter;
use super::stored::StoredJobs;
use super::{JobId, Source};
use crate::error::{Error, ErrorKind, Result};
use crate::log::Log;
use crate::manager::{Manager, WriteBatch};
use crate::store::Message;
use crate::store::owner::admission::{Addition, Permit, Proposal, admit, admit_at_once};
use crate::store::owner::commits::{RECHECK, StoredGroup};
use crate::store::owner::read::{Cursors, MaxAge, OnCorruption};
use crate::store::owner::space::{
    Author, BATCH_OVERHEAD, Backlog, Effect, added_bytes, freed_by_expiry, freed_by_finishing,
    queued_bytes,
};
use crate::store::owner::topics::Topic;
use crate::types::{Offset, TimestampMs};

/// A round of moves ends after so many refusals. The next one continues there, so that large letters hold up no others.
pub(super) const ROUND_REFUSALS_MAX: usize = 8;

/// A refusal can cost a survey of all logs, and the group's lock is held meanwhile. So the pause after a round with refusals is this
/// multiple of their cost, within `RECHECK` and a maximum. The workers' answers then get most of the time.
const PAUSE_PER_REFUSAL_COST: u32 = 20;
const PAUSE_MAX: Duration = Duration::from_secs(2);

pub(super) struct LetterMover {
    cursors: Arc<Cursors>,
    dead_letters: Arc<Topic>,
    refusal: Option<Refusal>,
    /// The job with which the next round starts.
    resume_at: Option<JobId>,
}

/// The last move that was refused, because the store was full or the letter was too large.
struct Refusal {
    error: Error,
    /// When the next round may start, on the monotonic clock.
    retry_at: TimestampMs,
}

impl LetterMover {
    pub(super) fn new(cursors: &Arc<Cursors>, dead_letters: Arc<Topic>) -> Self {
        Self {
            cursors: Arc::clone(cursors),
            dead_letters,
            refusal: None,
            resume_at: None,
        }
    }

    /// The error of the last refused move, if there is one.
    pub(super) fn refusal(&self) -> Option<&Error> {
        self.refusal.as_ref().map(|refusal| &refusal.error)
    }

    /// The caller must call this when it requeues or discards all dead jobs, because the refusal then no longer applies.
    pub(super) fn forget_refusal(&mut self) {
        self.refusal = None;
    }

    /// Moves the dead jobs for which there is space.
    pub(super) fn move_all(
        &mut self,
        group: StoredGroup<'_>,
        stored: &mut StoredJobs,
        on_corruption: OnCorruption,
    ) -> Result<()> {
        if stored.jobs().failed().is_empty() {
            self.refusal = None;
            return Ok(());
        }
        let now = stored.context().monotonic();
        self.refusal.take_if(|refusal| now >= refusal.retry_at);
        if self.refusal.is_none() {
            self.run_round(group, stored, on_corruption)?;
        }
        // Only a worker's request moves jobs, so an idle one is woken for the next attempt.
        if let Some(refusal) = &self.refusal {
            group.wake_within(between(now, refusal.retry_at) + RECHECK);
        }
        Ok(())
    }

    fn run_round(
        &mut self,
        group: StoredGroup<'_>,
        stored: &mut StoredJobs,
        on_corruption: OnCorruption,
    ) -> Result<()> {
        let firsts = holding_back_expiry(stored);
        let start = self.resume_at.take().unwrap_or(JobId::before_source(0));
        let failed = stored.jobs().failed();
        let others = failed
            .range(start..)
            .chain(failed.range(..start))
            .map(|(id, _)| *id);
        let others: Vec<_> = others.filter(|id| !firsts.contains(id)).collect();
        let (mut refusals, mut cost) = (0, Duration::ZERO);
        for id in firsts.iter().copied().chain(others) {
            if refusals == ROUND_REFUSALS_MAX {
                self.resume_at = Some(id);
                break;
            }
            let began = stored.context().monotonic();
            match self.move_one(group, stored, id, on_corruption) {
                Err(error)
                    if error.lacks_space() || error.kind() == ErrorKind::RecordListTooLarge =>
                {
                    let now = stored.context().monotonic();
                    cost += between(began, now);
                    let pause = (cost * PAUSE_PER_REFUSAL_COST).clamp(RECHECK, PAUSE_MAX);
                    let retry_at =
                        TimestampMs(now.0 + i64::try_from(pause.as_millis()).unwrap_or(0));
                    self.refusal = Some(Refusal { error, retry_at });
                    refusals += usize::from(!firsts.contains(&id));
                }
                outcome => outcome?,
            }
        }
        Ok(())
    }

    /// The letter of a dead job that has not been moved. Returns `None` if its record is gone.
    pub(super) fn letter_of(
        &self,
        group: StoredGroup<'_>,
        stored: &StoredJobs,
        id: JobId,
        on_corruption: OnCorruption,
    ) -> Result<Option<Message>> {
        let jobs = stored.jobs();
        let record = self
            .cursors
            .read_one(stored.log(id.source), id.offset, on_corruption)?;
        let attempts = jobs.get(id).map_or(0, |job| job.attempts);
        let origin = (!id.source.is_dead_letters()).then_some(group.topic().name());
        Ok(record.map(|record| dead_letter(record, origin, attempts, &jobs.failed()[&id])))
    }

    fn move_one(
        &self,
        group: StoredGroup<'_>,
        stored: &mut StoredJobs,
        id: JobId,
        on_corruption: OnCorruption,
    ) -> Result<()> {
        let finishing = [id.offset];
        let Some(letter) = self.letter_of(group, stored, id, on_corruption)? else {
            // The record was deleted, so the job is finished without a letter.
            let finished = stored.change_source(group, id.source, &finishing, |change| {
                change.count_gone(id);
                Ok(())
            });
            return finished.map(drop);
        };
        let log = self.dead_letters.first_log();
        let mut batch = WriteBatch::new();
        let manager = Arc::clone(stored.context().manager());
        let addition = Addition::new(&self.dead_letters, BATCH_OVERHEAD + added_bytes(&letter));
        let permit = permit_for(&manager, group, stored, id, addition)?;
        batch.append(log).push(
            letter_time(&letter, log),
            letter.key.as_deref(),
            letter.value.as_deref(),
            letter.header_refs(),
        )?;
        stored.prepare(group, id.source, &finishing, &mut batch)?;
        permit.write(&manager, &mut batch)?;
        stored.complete(group, id.source, &finishing);
        self.dead_letters.signal().wake();
        group.note_commit();
        Ok(())
    }
}

fn between(earlier: TimestampMs, later: TimestampMs) -> Duration {
    Duration::from_millis(later.0.abs_diff(earlier.0))
}

/// The first dead job of each log that has a maximum age. It may hold back the space for all others, so each round tries it.
fn holding_back_expiry(stored: &StoredJobs) -> Vec<JobId> {
    let jobs = stored.jobs();
    let first_of = |source: Source| {
        let (id, _) = jobs
            .failed()
            .range(JobId::before_source(source.index())..)
            .next()?;
        (id.source == source && MaxAge::length_ms(stored.log(source)).is_some()).then_some(*id)
    };
    jobs.sources().filter_map(first_of).collect()
}

/// Fails if the move of a job must wait.
fn permit_for<'t>(
    manager: &'t Manager,
    group: StoredGroup<'_>,
    stored: &StoredJobs,
    id: JobId,
    mut letter: Addition<'t>,
) -> Result<Permit<'t>> {
    letter.backlog = Some(Backlog::of(queued_bytes(group.topic().logs())));
    if let Some(permit) = admit_at_once(manager, Author::Mover, std::iter::once(letter)) {
        return Ok(permit);
    }
    let (log, added) = (stored.log(id.source), letter.bytes);
    let record = std::iter::once(id.offset..id.offset.next());
    let mut freed = freed_by_finishing(manager, log, group.name(), record).unwrap_or(0);
    // The first dead job of a log holds back all retention by time. Its move frees the expired records up to the next one.
    if MaxAge::length_ms(log).is_some() && log.first_dead_job() == id.offset {
        let mut later = stored
            .jobs()
            .failed()
            .range(id..)
            .skip(1)
            .map(|(next, _)| next);
        let end = later
            .next()
            .filter(|next| next.source == id.source)
            .map_or(Offset::MAX, |next| next.offset);
        freed = freed.max(freed_by_expiry(log, id.offset..end, added).unwrap_or(0));
    }
    if freed > 0 {
        letter.backlog = Some(Backlog::LARGEST);
    }
    let proposal = Proposal {
        author: Author::Mover,
        additions: vec![letter],
        effect: Effect {
            freed,
            ..letter.effect
        },
        is_atomic: true,
    };
    admit(manager, &proposal)
}

/// A letter keeps the timestamp of its job, unless that is in the future, which the dead-letter queue might refuse.
pub(super) fn letter_time(letter: &Message, log: &Log) -> TimestampMs {
    letter
        .timestamp
        .map_or(log.now(), |time| TimestampMs(time).min(log.now()))
}
