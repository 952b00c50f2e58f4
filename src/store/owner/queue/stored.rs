//! Keeps a group's jobs in memory and their stored state in step. No other code can change a job.
//!
//! A *job* is a record that the group has read and not finished. The jobs of each log, their *source*, are stored as *notes*: small
//! values beside the group's committed offset for that log.
//!
//! A change gets mutable jobs only inside the methods whose names start with `change`, and is stored when they return. If that
//! write fails, the change is stored with the next one. An acknowledgement by itself has the opposite order: the state without its job is stored
//! first, so that a failed write finishes nothing.
//!
//! The few methods that change jobs without storing them are at the end. If this process exits first, the next process to own the store
//! repeats those changes by itself.
//!
//! A *member* is one worker's subscription. The *offsets log* is the partition of `__consumer_offsets` that has the group's notes.

use std::ops::{Deref, DerefMut};
use std::sync::Arc;
use std::time::Duration;

use super::state::{Failure, Jobs, SeenDelays, SourceChanges};
use super::waits::Waits;
use super::window::HeldState;
use super::{Finishing, JobId, Source};
use crate::error::Result;
use crate::format::group_notes::{ACTIVE, Extras, FIRST_TURN, FirstTurn, MemberId};
use crate::log::Log;
use crate::manager::WriteBatch;
use crate::store::Retries;
use crate::store::owner::clock::Now;
use crate::store::owner::commits::StoredGroup;
use crate::store::owner::context::Context;
use crate::store::owner::views::identity;
use crate::types::Offset;

/// The delays before retries follow the wall clock, which may jump. So while a deadline is pending, the workers wake at least this often.
const DEADLINE_CHECK_MS: i64 = 1000;

pub(super) struct StoredJobs {
    context: Arc<Context>,
    jobs: Jobs,
    /// By the number of each [`Source`].
    logs: Vec<Arc<Log>>,
    /// How many records were deleted before a worker got them. The next delivery reports that.
    missed: u64,
    /// What was last stored of `missed`, of the jobs whose worker's process has died once, and of the provisional start of delays.
    stored_extras: Extras,
    stored_turn: FirstTurn,
    /// The source at which the next load begins to read. The first read of this one decides it.
    next_first_source: Option<usize>,
    waits: Waits,
    held_state: HeldState,
    #[cfg(debug_assertions)]
    unchecked_writes: usize,
}

/// The right to change jobs, which are stored afterwards.
pub(super) struct Change<'a>(&'a mut StoredJobs);

impl Change<'_> {
    pub(super) fn jobs_mut(&mut self) -> &mut Jobs {
        &mut self.0.jobs
    }

    /// Must follow the reading of new jobs, because one request can read many times before they are stored.
    pub(super) fn hold_state(&mut self) {
        self.0.held_state.update(self.0.jobs.unfinished());
    }

    /// Must follow the reading of new jobs from a source.
    pub(super) fn note_read(&mut self, source: Source) {
        if self.next_first_source.is_none() {
            let next = self
                .jobs
                .sources()
                .skip(source.index() + 1)
                .find(|later| self.has_unread_in(*later));
            self.0.next_first_source = Some(next.map_or(0, Source::index));
        }
    }

    pub(super) fn add_missed(&mut self, count: u64) {
        self.0.missed += count;
    }

    pub(super) fn take_missed(&mut self) -> u64 {
        std::mem::take(&mut self.0.missed)
    }

    /// Counts a job whose record is deleted or expired as missed.
    pub(super) fn count_gone(&mut self, id: JobId) {
        self.add_missed(counts_as_missed(id.source, self.log(id.source)).into());
    }
}

/// Whether a job of a source is lost if its record is gone. In a topic that is only compacted, a newer record has replaced it, and a dead
/// letter is deleted only on request.
pub(super) fn counts_as_missed(source: Source, log: &Log) -> bool {
    log.config().cleanup_policy.delete && !source.is_dead_letters()
}

impl Deref for Change<'_> {
    type Target = StoredJobs;

    fn deref(&self) -> &StoredJobs {
        self.0
    }
}

impl DerefMut for Change<'_> {
    fn deref_mut(&mut self) -> &mut StoredJobs {
        self.0
    }
}

impl StoredJobs {
    /// `erased` counts the jobs whose records were found to be gone during loading.
    pub(super) fn new(
        context: &Arc<Context>,
        jobs: Jobs,
        logs: Vec<Arc<Log>>,
        extras: Extras,
        first_turn: FirstTurn,
        erased: u64,
    ) -> Self {
        Self {
            context: Arc::clone(context),
            held_state: HeldState::new(context.manager().space(), jobs.unfinished()),
            stored_turn: first_turn,
            next_first_source: None,
            jobs,
            logs,
            missed: extras.missed + erased,
            stored_extras: extras,
            waits: Waits::default(),
            #[cfg(debug_assertions)]
            unchecked_writes: 0,
        }
    }

    pub(super) fn context(&self) -> &Context {
        &self.context
    }

    pub(super) fn jobs(&self) -> &Jobs {
        &self.jobs
    }

    pub(super) fn log(&self, source: Source) -> &Arc<Log> {
        &self.logs[source.index()]
    }

    pub(super) fn logs(&self) -> &[Arc<Log>] {
        &self.logs
    }

    /// The offset up to which the group works on a source. In the dead-letter queue, that is the end of the records that were requeued.
    pub(super) fn end_of(&self, source: Source) -> Offset {
        if source.is_dead_letters() {
            self.jobs.state_of(source).requeued()
        } else {
            self.log(source).last_stable_offset()
        }
    }

    pub(super) fn has_unread(&self) -> bool {
        self.jobs.sources().any(|source| self.has_unread_in(source))
    }

    fn has_unread_in(&self, source: Source) -> bool {
        self.jobs.state_of(source).next() < self.end_of(source)
    }

    /// The number of the source that a group reads first when it has been loaded.
    pub(super) fn first_source(&self) -> usize {
        self.stored_turn.log_index % self.logs.len()
    }

    pub(super) fn held_state(&self) -> &HeldState {
        &self.held_state
    }

    pub(super) fn waits(&self) -> &Waits {
        &self.waits
    }

    pub(super) fn waits_mut(&mut self) -> &mut Waits {
        &mut self.waits
    }

    /// Runs `change`. If that succeeds, stores all changes, and has the workers woken when the next delay or time limit ends.
    pub(super) fn change<T>(
        &mut self,
        group: StoredGroup<'_>,
        change: impl FnOnce(&mut Change<'_>) -> Result<T>,
    ) -> Result<T> {
        self.change_finishing(group, &Finishing::default(), change)
    }

    /// As [`Self::change`], after finishing the jobs in `finishing`. So `change` finds their keys free, and one write stores both.
    /// After an error they are finished only in memory, and their workers must not be told that until a later write has succeeded.
    pub(super) fn change_finishing<T>(
        &mut self,
        group: StoredGroup<'_>,
        finishing: &Finishing,
        change: impl FnOnce(&mut Change<'_>) -> Result<T>,
    ) -> Result<T> {
        for (index, offsets) in finishing.by_log() {
            let source = self.jobs.source(index);
            self.jobs.counters().add_finished(offsets.len() as u64);
            for offset in offsets {
                self.jobs.finish(source.job(*offset));
            }
        }
        let outcome = change(&mut Change(self));
        if !finishing.is_empty() {
            self.wake_after_finish(group);
        }
        outcome.and_then(|outcome| self.store_finishing(group, finishing).map(|()| outcome))
    }

    /// Runs `change`, which affects one source, and stores that without the sorted offsets in `finishing`. Returns the offsets log
    /// if anything was written, for a caller that must sync it.
    pub(super) fn change_source(
        &mut self,
        group: StoredGroup<'_>,
        source: Source,
        finishing: &[Offset],
        change: impl FnOnce(&mut Change<'_>) -> Result<()>,
    ) -> Result<Option<Arc<Log>>> {
        change(&mut Change(self))?;
        self.finish(group, source, finishing)
    }

    /// Runs `change`, and durably stores all sources. The dead-letter queue is stored last, so if its new state is found after a crash, the
    /// other sources were stored too.
    pub(super) fn change_durably(
        &mut self,
        group: StoredGroup<'_>,
        change: impl FnOnce(&mut Jobs),
    ) -> Result<()> {
        change(&mut self.jobs);
        let offsets_log = self.store_sources(group)?;
        offsets_log.map_or(Ok(()), |log| log.flush())
    }

    /// Stores what is not stored yet, and has the workers woken when the next delay or time limit ends.
    pub(super) fn store(&mut self, group: StoredGroup<'_>) -> Result<()> {
        self.store_finishing(group, &Finishing::default())
    }

    fn store_finishing(&mut self, group: StoredGroup<'_>, finishing: &Finishing) -> Result<()> {
        if let Some(left_ms) = self.jobs.next_deadline_ms(self.now()) {
            let left_ms = left_ms.clamp(1, DEADLINE_CHECK_MS);
            group.wake_within(Duration::from_millis(left_ms.unsigned_abs()));
        }
        let stored = &self.stored_extras;
        let provisional = self.jobs.provisional_start();
        if self.missed != stored.missed
            || provisional != stored.provisional
            || !self.jobs.died().eq(stored.died.iter().copied())
        {
            let extras = Extras {
                missed: self.missed,
                died: self.jobs.died().collect(),
                provisional,
            };
            // The note `ACTIVE` names the reading member of a group that reads in order. A group of workers has none, and reuses it.
            group.store(&self.logs[0], None, &[(ACTIVE, extras.write())])?;
            self.stored_extras = extras;
        }
        let turn = FirstTurn {
            is_of_new: self.jobs.selection().is_new_first(),
            log_index: self.next_first_source.unwrap_or(self.stored_turn.log_index),
        };
        if turn != self.stored_turn {
            group.store(&self.logs[0], None, &[(FIRST_TURN, turn.write())])?;
            self.stored_turn = turn;
        }
        // Acknowledgements come first, so that a crash in between does not charge a worker for both its old job and its new one.
        for (index, _) in finishing.by_log() {
            self.finish(group, self.jobs.source(index), &[])?;
        }
        self.store_sources(group).map(drop)
    }

    fn store_sources(&mut self, group: StoredGroup<'_>) -> Result<Option<Arc<Log>>> {
        let mut offsets_log = None;
        for source in self.jobs.sources() {
            offsets_log = self.finish(group, source, &[])?.or(offsets_log);
        }
        Ok(offsets_log)
    }

    /// Stores a source without the jobs at these sorted `offsets`, and then removes them. Returns the offsets log if it has written.
    pub(super) fn finish(
        &mut self,
        group: StoredGroup<'_>,
        source: Source,
        offsets: &[Offset],
    ) -> Result<Option<Arc<Log>>> {
        let state = self.jobs.state_of(source);
        if offsets.is_empty() && !state.is_changed() {
            return Ok(None);
        }
        let log = self.log(source);
        let SourceChanges { commit, notes } = state.changes(offsets, &*identity(log)?);
        let offsets_log = group.store(log, commit, &notes)?;
        self.complete(group, source, offsets);
        Ok(Some(offsets_log))
    }

    /// The first half of [`Self::finish`], as part of an atomic write. No job may change until [`Self::complete`] has followed.
    pub(super) fn prepare(
        &self,
        group: StoredGroup<'_>,
        source: Source,
        offsets: &[Offset],
        batch: &mut WriteBatch,
    ) -> Result<()> {
        let state = self.jobs.state_of(source);
        let log = self.log(source);
        let SourceChanges { commit, notes } = state.changes(offsets, &*identity(log)?);
        batch.commit_noted(
            log,
            group.name(),
            commit.unwrap_or(state.first_unfinished()),
            notes,
        );
        Ok(())
    }

    /// The second half of [`Self::finish`]: removes the jobs from memory after the write has succeeded.
    pub(super) fn complete(&mut self, group: StoredGroup<'_>, source: Source, offsets: &[Offset]) {
        #[cfg(debug_assertions)]
        let has_committed = self.jobs.state_of(source).needs_commit(offsets);
        self.jobs.mark_stored(source, offsets);
        #[cfg(debug_assertions)]
        self.recount(group, source, has_committed);
        self.held_state.update(self.jobs.unfinished());
        if !offsets.is_empty() {
            self.wake_after_finish(group);
        }
    }

    /// Compares the jobs with their indexes, and a source with what was just stored. The checks of a large group are spaced out.
    #[cfg(debug_assertions)]
    fn recount(&mut self, group: StoredGroup<'_>, source: Source, has_committed: bool) {
        use crate::format::group_notes::{HEAD, read_jobs};

        self.unchecked_writes += 1;
        if self.unchecked_writes * 32 < self.jobs.unfinished() {
            return;
        }
        self.unchecked_writes = 0;
        self.jobs.recount();
        let state = self.jobs.state_of(source);
        // An earlier commit may be void, because a truncation has removed its records.
        if has_committed
            && let Some(noted) = self
                .context
                .manager()
                .last_noted(self.log(source), group.name())
            && let Some(committed) = noted.position
            && noted.notes.contains_key(&HEAD)
        {
            assert_eq!(committed, state.first_unfinished(), "the committed offset");
            let mut stored = Vec::new();
            let head = read_jobs(committed, &noted.notes, |_, job| stored.push(job.offset));
            stored.sort_unstable();
            assert_eq!(head.map(|head| head.next), Some(state.next()), "the head");
            assert!(state.offsets().eq(stored), "the stored jobs");
        }
    }

    fn wake_after_finish(&mut self, group: StoredGroup<'_>) {
        // The jobs of one key run in order, so the end of a job may have made the next one ready.
        if self.waits.note_finished() || self.jobs.selection().next_ready().is_some() {
            group.wake();
        }
    }

    fn now(&self) -> Now {
        Now::of(&self.context)
    }
}

/// Changes that are stored only with the next write. They follow from the clock, from the death of a worker's process, or from a worker's
/// next request.
impl StoredJobs {
    /// Reads the clock and the store's size limit. Must precede other changes, whose delays and time limits start at that time.
    pub(super) fn set_time(&mut self) {
        self.jobs.set_time(self.now());
        self.jobs
            .set_size_limit(self.context.manager().space().scale());
    }

    pub(super) fn take_seen_delays(&mut self) -> Option<SeenDelays> {
        self.jobs.take_seen_delays()
    }

    pub(super) fn restore_seen_delays(&mut self, earlier: SeenDelays) {
        self.jobs.restore_seen_delays(earlier);
    }

    pub(super) fn set_waiting_for_space(&mut self, id: JobId, within_ms: i64) {
        self.set_time();
        self.jobs.set_waiting_for_space(id, within_ms);
    }

    pub(super) fn run_deadlines(&mut self, policy: &Retries) -> bool {
        self.jobs.run_deadlines(policy)
    }

    pub(super) fn note_death(&mut self, member: MemberId, policy: &Retries) {
        self.jobs.note_death(member, policy);
    }

    /// Takes back the jobs that were handed to a member for its requests numbered above `confirmed`, whose replies it has not seen.
    /// `missed` is the count that those replies would have reported, and the next delivery reports it instead.
    pub(super) fn take_back(&mut self, member: MemberId, confirmed: u64, missed: u64) {
        self.missed += missed;
        self.jobs.release(member, confirmed);
    }

    /// The failed attempts since the last call.
    pub(super) fn take_failures(&mut self) -> Vec<Failure> {
        self.jobs.take_failures()
    }
}
