//! The dead jobs of a group of workers, wherever they are stored.
//!
//! A job is *dead* once it was rejected or has no attempts left. It is then in one of two places:
//!
//! - It is a *letter*: its copy is in the group's dead-letter queue, and its original is finished.
//! - It is *dead in place*, in [`Phase::Failed`], until the store has space for that copy.
//!
//! Whether the store was full must not matter to a caller. So a job that is dead in place follows the rules of the letter that it would
//! have been, and continues to do so after an operator has *requeued* it to run again:
//!
//! | | Dead | Requeued |
//! |---|---|---|
//! | The topic's `max_age` | Stays | Stays |
//! | A skip past it | Stays | Is finished |
//! | A rewind to an offset after it | Stays | Stays |
//! | A rewind to before it, once its record has expired | Stays | Stays |
//! | A rewind that replays its record | Stays, if it is a letter | Is finished, so that it runs once |
//! | The deletion of the group | Stays: the deletion fails unless it becomes a letter | Is finished |
//! | The group's lag | Does not count | Counts as one record |
//!
//! [`DeadJobs`] reads them, and [`DeadJobsMut`] changes them.

use std::ops::Range;
use std::sync::Arc;

use super::letters::restore_identity;
use super::mover::{LetterMover, ROUND_REFUSALS_MAX};
use super::operator::{Action, Operator, sync};
use super::state::{Jobs, KeyHash, is_dead};
use super::stored::StoredJobs;
use super::window::UNFINISHED_MAX;
use super::{JobId, Source};
use crate::error::{Error, ErrorKind, Result};
use crate::format::group_notes::{Job, Phase};
use crate::log::Log;
use crate::store::job_list::after_partial_change;
use crate::store::owner::commits::StoredGroup;
use crate::store::owner::read::{Cursors, MaxAge, OnCorruption, count_records, live_start};
use crate::store::{Delivery, JobInfo, Position};
use crate::types::{Offset, to_usize};

#[derive(Clone, Copy)]
pub(crate) struct DeadJobs<'a>(pub(super) &'a StoredJobs);

/// What one source adds to the lag of its group.
pub(crate) struct Lag {
    pub(crate) records: u64,
    /// The first of those records.
    pub(crate) first: Option<Offset>,
}

impl<'a> DeadJobs<'a> {
    /// Without those whose records are deleted or expired.
    pub(crate) fn count(self) -> u64 {
        let (jobs, log) = (self.0.jobs(), self.letter_log());
        let unread = self.unread_letters();
        let unread = count_records(
            self.0.context().manager(),
            log,
            unread.start.max(live_start(log))..unread.end,
        );
        let gone = jobs.sources().map(|source| {
            let log = self.0.log(source);
            let start = if source.is_dead_letters() {
                live_start(log)
            } else {
                log.start_offset()
            };
            let before = jobs
                .state_of(source)
                .jobs()
                .take_while(|job| job.offset < start);
            before.filter(|job| is_dead(*job)).count()
        });
        unread + (self.count_tracked() - gone.sum::<usize>()) as u64
    }

    /// The jobs of a source that have a record which can still be delivered, in the form of [`super::SourceState::jobs_as_stored`].
    /// A running job counts until its attempt ends.
    pub(crate) fn live_jobs(self, source: Source) -> impl Iterator<Item = Job> + 'a {
        let (state, log) = (self.0.jobs().state_of(source), self.0.log(source));
        let (start, unexpired) = (log.start_offset(), live_start(log));
        state.jobs_as_stored().filter(move |job| {
            let outlasts_max_age = !source.is_dead_letters() && state.is_set_aside(job);
            job.offset >= if outlasts_max_age { start } else { unexpired }
                || matches!(job.phase, Phase::Held { .. })
        })
    }

    /// The offsets of a source that the group has yet to read, without the expired records at their start.
    pub(crate) fn live_unread(self, source: Source) -> Range<Offset> {
        self.0
            .jobs()
            .state_of(source)
            .next()
            .max(live_start(self.0.log(source)))..self.0.end_of(source)
    }

    /// How many of the jobs that the group has in memory are dead.
    pub(super) fn count_tracked(self) -> usize {
        self.0.jobs().failed().len() + self.0.jobs().letters()
    }

    /// The offsets of the letters that the group has not read, and that were not requeued.
    pub(crate) fn unread_letters(self) -> Range<Offset> {
        let log = self.letter_log();
        let requeued = self.0.end_of(self.0.jobs().dead_letter_source());
        requeued.max(log.start_offset())..log.end_offset()
    }

    /// Whether a dead job still lacks its letter.
    pub(crate) fn awaits_move(self) -> bool {
        !self.0.jobs().failed().is_empty()
    }

    /// The jobs that are dead in place, from `first` on. Only a reader of the dead-letter queue needs them apart from the letters.
    pub(crate) fn in_place_from(self, first: JobId) -> impl Iterator<Item = JobId> + 'a {
        self.0.jobs().failed().range(first..).map(|(id, _)| *id)
    }

    /// The age at which a job expires. For a dead or requeued one that is the limit of the dead-letter queue, which has none by default.
    pub(crate) fn max_age_of(self, id: JobId) -> MaxAge {
        let jobs = self.0.jobs();
        let state = jobs.state_of(id.source);
        if jobs.get(id).is_some_and(|job| state.is_set_aside(&job)) {
            MaxAge::of(self.letter_log())
        } else {
            MaxAge::of(self.0.log(id.source))
        }
    }

    /// Adds the attempts and the last error that the group has for a job. A letter has its own in its headers, which `info` shows already.
    pub(crate) fn add_last_failure(self, id: JobId, job: &Job, info: &mut JobInfo) {
        let jobs = self.0.jobs();
        if job.phase != Phase::Letter {
            info.attempts = job.attempts;
        }
        if let Some(error) = jobs.error_of(id).or(jobs.failed().get(&id)) {
            info.error = Some(error.to_string());
        }
    }

    /// The records of a source from the first unfinished one to the end. A dead job counts as finished.
    pub(crate) fn lag_of(self, source: Source) -> Lag {
        let state = self.0.jobs().state_of(source);
        let log = self.0.log(source);
        let unread = self.live_unread(source);
        let first = self.live_jobs(source).find(|job| !state.is_set_aside(job));
        let backlog = first
            .map_or(unread.start, |job| job.offset)
            .max(log.start_offset())..unread.end;
        // The group has only passed over these letters, to reach a later one.
        let passed = state.jobs_from(backlog.start);
        let passed = passed.filter(|job| job.phase == Phase::Letter).count();
        let requeued = || {
            let jobs = state.jobs_from(log.start_offset());
            jobs.filter(|job| state.is_set_aside(job) && !is_dead(*job))
        };
        let in_backlog = count_records(self.0.context().manager(), log, backlog.clone());
        let first_requeued = requeued().next().map(|job| job.offset);
        let first_in_backlog = (!backlog.is_empty()).then_some(backlog.start);
        Lag {
            records: in_backlog.saturating_sub(passed as u64) + requeued().count() as u64,
            first: first_requeued.into_iter().chain(first_in_backlog).min(),
        }
    }

    fn letter_log(self) -> &'a Arc<Log> {
        self.0.log(self.0.jobs().dead_letter_source())
    }
}

/// One change to the dead jobs of a locked group.
pub(crate) struct DeadJobsMut<'a> {
    pub(super) cursors: &'a Cursors,
    pub(super) group: StoredGroup<'a>,
    pub(super) stored: &'a mut StoredJobs,
    pub(super) mover: &'a mut LetterMover,
}

/// Changes to all dead jobs. They do not depend on the group's *window*, the number of jobs that it may read ahead.
impl DeadJobsMut<'_> {
    /// Gives all dead jobs new attempts or finishes them, and returns their number.
    pub(crate) fn apply(&mut self, action: Action) -> Result<u64> {
        let count = DeadJobs(self.stored).count();
        self.stored.set_time();
        let outcome = match action {
            Action::Retry => self.requeue(),
            Action::Discard => self.discard(),
        };
        let left = || DeadJobs(self.stored).count();
        outcome
            .map(|()| count)
            .map_err(|error| after_partial_change(error, count.saturating_sub(left())))
    }

    fn requeue(&mut self) -> Result<()> {
        self.mover.forget_refusal();
        let end = DeadJobs(self.stored).unread_letters().end;
        self.stored.change_durably(self.group, |jobs| {
            jobs.retry_dead();
            jobs.requeue_below(end);
            self.group.wake();
        })
    }

    /// The dead-letter queue is stored last, so its new state proves after a crash that the whole change was made.
    fn discard(&mut self) -> Result<()> {
        self.check_can_pass_requeued()?;
        self.mover.forget_refusal();
        let mut offsets_log = None;
        for source in partitions(self.stored.jobs()) {
            let dead = self.offsets_of(source, is_dead);
            if !dead.is_empty() {
                offsets_log = self.stored.finish(self.group, source, &dead)?;
            }
        }
        sync(self.finish_letters()?.or(offsets_log))
    }

    /// Discards only the dead jobs in the dead-letter queue. This is for a group that now reads in order, and owns its other offsets.
    pub(crate) fn discard_letters(&mut self) -> Result<()> {
        self.check_can_pass_requeued()?;
        sync(self.finish_letters()?)
    }

    /// The requeued letters before the unread dead ones become jobs when those are discarded.
    fn check_can_pass_requeued(&self) -> Result<()> {
        let jobs = self.stored.jobs();
        let state = jobs.state_of(jobs.dead_letter_source());
        let dead = DeadJobs(self.stored);
        let requeued = count_records(
            self.stored.context().manager(),
            dead.letter_log(),
            state.next()..state.requeued(),
        );
        if requeued == 0 || dead.unread_letters().is_empty() {
            return Ok(());
        }
        check_capacity(self.group, jobs.unfinished() + to_usize(requeued))
    }

    /// Returns the offsets log if the caller must sync it.
    fn finish_letters(&mut self) -> Result<Option<Arc<Log>>> {
        let (cursors, group) = (self.cursors, self.group);
        let source = self.stored.jobs().dead_letter_source();
        let log = Arc::clone(self.stored.log(source));
        let end = log.end_offset();
        // The stored state must not refer to records that a power cut can still undo.
        log.flush_appended(end)?;
        let has_unread = !DeadJobs(self.stored).unread_letters().is_empty();
        let dead = self.offsets_of(source, is_dead);
        self.stored.change_source(group, source, &dead, |change| {
            if !has_unread {
                return Ok(());
            }
            let jobs = change.jobs_mut();
            // The requeued letters come first in the log and must still run. So they become jobs before the group skips the rest.
            loop {
                let state = jobs.state_of(source);
                let unread = state.next()..state.requeued().min(state.next() + 1024);
                if unread.is_empty() {
                    break;
                }
                let read = cursors.read_range(&log, unread.clone(), OnCorruption::Skip)?;
                for letter in &read {
                    let key = KeyHash::of(letter.key.as_deref());
                    jobs.admit(source.job(letter.offset), key);
                }
                let next = read.last().map_or(unread.end, |last| last.offset.next());
                jobs.read_up_to(source, next);
            }
            jobs.read_up_to(source, end);
            jobs.requeue_below(end);
            Ok(())
        })
    }

    fn offsets_of(&self, source: Source, is_wanted: impl Fn(Job) -> bool) -> Vec<Offset> {
        let jobs = self.stored.jobs().state_of(source).jobs();
        let wanted = jobs.filter(|job| is_wanted(*job));
        wanted.map(|job| job.offset).collect()
    }

    fn operator(&mut self) -> Operator<'_> {
        Operator {
            cursors: self.cursors,
            group: self.group,
            stored: self.stored,
        }
    }
}

/// What becomes of the dead jobs when an operator changes or deletes the group's offsets.
impl DeadJobsMut<'_> {
    /// Durably finishes the requeued letters whose originals were before the positions in `below`.
    pub(crate) fn skip_requeued(&mut self, below: &[Position]) -> Result<()> {
        self.finish_requeued(|letter| {
            let is_before =
                |end: &Position| end.partition == letter.partition && letter.offset < end.offset;
            Ok(below.iter().any(is_before))
        })
    }

    /// Must follow a rewind to the positions in `from`. Durably finishes the requeued letters whose originals now run again.
    pub(crate) fn finish_replayed(&mut self, from: &[Position]) -> Result<()> {
        let state = self
            .stored
            .jobs()
            .state_of(self.stored.jobs().dead_letter_source());
        if state.backlog_start() >= state.requeued() {
            return Ok(());
        }
        // A letter is the only copy of its job unless the original stays. But a deletion may have been decided before the rewind, and
        // the shared cursors may have read records ahead that were compacted since.
        let (cursors, logs) = (Cursors::default(), self.group.topic().logs());
        for log in logs {
            self.stored.context().manager().wait_for_deletions(log)?;
        }
        // They would otherwise deliver such an original beside its letter.
        self.cursors.clear();
        self.finish_requeued(|letter| {
            let is_after = |start: &Position| {
                start.partition == letter.partition && letter.offset >= start.offset
            };
            let log = logs
                .iter()
                .find(|log| log.partition().partition == letter.partition);
            let Some(log) = log.filter(|_| from.iter().any(is_after)) else {
                return Ok(false);
            };
            // The original may be deleted or expired, and after a truncation its offset may have another record.
            let original = cursors.read_one(log, letter.offset, OnCorruption::Skip)?;
            Ok(original.is_some_and(|original| {
                (&original.key, &original.value, original.timestamp)
                    == (&letter.key, &letter.value, letter.timestamp)
                    && !MaxAge::of(log).has_passed(original.timestamp)
            }))
        })
    }

    /// Durably finishes the requeued letters that are chosen. `is_chosen` sees each with the partition and offset of its original.
    fn finish_requeued(&mut self, is_chosen: impl Fn(&Delivery) -> Result<bool>) -> Result<()> {
        let jobs = self.stored.jobs();
        let source = jobs.dead_letter_source();
        let state = jobs.state_of(source);
        let log = self.stored.log(source);
        let mut rest = state.backlog_start()..state.requeued();
        let (mut known, mut unread) = (Vec::new(), Vec::new());
        while !rest.is_empty() {
            let letters = self
                .cursors
                .read_range(log, rest.clone(), OnCorruption::Skip)?;
            rest.start = letters.last().map_or(rest.end, |last| last.offset.next());
            for mut letter in letters {
                let offset = letter.offset;
                restore_identity(&mut letter);
                if !is_chosen(&letter)? {
                    continue;
                }
                if offset >= state.next() {
                    unread.push(offset);
                } else if jobs
                    .get(source.job(offset))
                    .is_some_and(|job| !is_dead(job))
                {
                    known.push(offset);
                }
            }
        }
        if let Some(last) = unread.last() {
            // The letters in between are not skipped, and become jobs.
            let read = count_records(
                self.stored.context().manager(),
                log,
                state.next()..last.next(),
            );
            let passed = to_usize(read).saturating_sub(unread.len());
            if passed > 0 {
                check_capacity(self.group, jobs.unfinished() + passed)?;
            }
            self.operator()
                .read_through(source, &unread, Action::Discard)?;
        } else if known.is_empty() {
            return Ok(());
        }
        self.stored.finish(self.group, source, &known)?;
        self.group.sync_all()
    }

    /// Durably resets a partition to `target`, and keeps the dead and requeued jobs before it. Returns the offset from which the
    /// records run again, or `None` if it has no such job to keep. The caller then commits or deletes the offset.
    ///
    /// The records from `target` on run again, or all of them for `None`. A dead one among them stays dead too only if its letter fits.
    pub(crate) fn reset(
        &mut self,
        source: Source,
        target: Option<Offset>,
    ) -> Result<Option<Offset>> {
        let asked = target.unwrap_or_default();
        let log = Arc::clone(self.stored.log(source));
        if asked > log.end_offset() {
            return Ok(None);
        }
        let is_dead_from = |first: Offset| move |job: Job| is_dead(job) && job.offset >= first;
        if !self.offsets_of(source, is_dead_from(asked)).is_empty() {
            self.move_what_fits()?;
        }
        let next = match target {
            Some(target) => self.first_to_replay(source, target)?,
            None => asked,
        };
        if next > asked.max(live_start(&log)) {
            self.stored.context().warn(format_args!(
                "{}: group {} is rewound only to offset {next}, because the dead or requeued job before that has expired and would be lost; \
                 run or discard it, and rewind again",
                log.partition(),
                self.group.name()
            ));
        }
        let replayed = self.offsets_of(source, is_dead_from(next)).len();
        if replayed > 0 {
            self.stored.context().warn(format_args!(
                "{}: the store has no space for the letters of {replayed} dead jobs of group {}; they run again after the reset, and no longer count as dead",
                log.partition(),
                self.group.name()
            ));
        }
        let state = self.stored.jobs().state_of(source);
        let is_kept =
            |job: Job| job.offset < next && (job.offset >= asked || state.is_set_aside(&job));
        if !state.jobs().any(is_kept) {
            return Ok(None);
        }
        let forgotten = self.offsets_of(source, |job| !is_kept(job));
        // The stored state must not refer to records that a power cut can still undo.
        log.flush_appended(next)?;
        let offsets_log = self
            .stored
            .change_source(self.group, source, &forgotten, |change| {
                change.jobs_mut().restart_at(source, next);
                Ok(())
            })?;
        sync(offsets_log).map(|()| Some(next))
    }

    /// A dead or requeued job outlasts `max_age` only while it keeps its state, and a replay would skip its record. So a rewind to
    /// `target` starts after the last of them that has expired.
    fn first_to_replay(&self, source: Source, target: Offset) -> Result<Offset> {
        let (state, log) = (self.stored.jobs().state_of(source), self.stored.log(source));
        if MaxAge::length_ms(log).is_none() {
            return Ok(target);
        }
        let set_aside = self.offsets_of(source, |job| {
            job.offset >= target && state.is_set_aside(&job)
        });
        for offset in set_aside.into_iter().rev() {
            let record = self.cursors.read_one(log, offset, OnCorruption::Skip)?;
            if record.is_some_and(|record| MaxAge::of(log).has_passed(record.timestamp)) {
                return Ok(offset.next());
            }
        }
        Ok(target)
    }

    /// Must precede the deletion of the group, which only letters outlast. Fails with LOG_FULL if a dead job's letter does not fit.
    ///
    /// The letters may need the space of the records that only this group still holds, so those are finished first. The last group of a
    /// queue finishes none, because a queue without a group keeps its records.
    pub(crate) fn prepare_deletion(&mut self) -> Result<()> {
        unless_full(self.finish_requeued(|_| Ok(true)))?;
        if !DeadJobs(self.stored).awaits_move() {
            return Ok(());
        }
        let groups = self.group.topic().config().retention_groups.clone();
        let is_last = groups.iter().all(|group| group == self.group.name());
        for source in partitions(self.stored.jobs()).filter(|_| !is_last) {
            let end = self.stored.end_of(source);
            unless_full(self.operator().skip_below(source, end))?;
        }
        self.move_what_fits()?;
        let left = self.stored.jobs().failed().len();
        if left == 0 {
            return Ok(());
        }
        let (topic, group) = (self.group.topic().name(), self.group.name());
        let text = format!(
            "cannot delete group {group} of {topic}: the store has no space for the letters of {left} dead jobs. Its other jobs \
             may be discarded already; free some space, or discard the dead jobs too, which needs none, and delete the group again"
        );
        Err(Error::new(ErrorKind::LogFull, text))
    }

    /// Each move can free the space for another, so this continues until each job has been refused since the last move.
    fn move_what_fits(&mut self) -> Result<()> {
        let mut refusals = 0;
        while refusals < self.stored.jobs().failed().len() {
            let before = self.stored.jobs().failed().len();
            self.mover.forget_refusal();
            unless_full(
                self.mover
                    .move_all(self.group, self.stored, OnCorruption::Skip),
            )?;
            let has_moved = self.stored.jobs().failed().len() < before;
            refusals = if has_moved {
                0
            } else {
                refusals + ROUND_REFUSALS_MAX
            };
        }
        Ok(())
    }
}

fn partitions(jobs: &Jobs) -> impl Iterator<Item = Source> + use<> {
    jobs.sources().filter(|source| !source.is_dead_letters())
}

fn unless_full(outcome: Result<()>) -> Result<()> {
    outcome.or_else(|e| if e.lacks_space() { Ok(()) } else { Err(e) })
}

/// The window shrinks in a full store, which must still be able to get rid of jobs. So only the window's fixed maximum applies here.
fn check_capacity(group: StoredGroup<'_>, unfinished: usize) -> Result<()> {
    if unfinished < UNFINISHED_MAX {
        return Ok(());
    }
    let text = format!(
        "group {} has too many unfinished jobs; repeat the call once its requeued jobs have run",
        group.name()
    );
    Err(Error::new(ErrorKind::Busy, text))
}
