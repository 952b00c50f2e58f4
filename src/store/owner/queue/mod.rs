//! The jobs of a group whose members are workers, which finish records in any order.
//!
//! A *job* is a record that the group has read and not finished:
//!
//! ```text
//! record -> waiting -> held by a worker -> acknowledged, and so finished
//!              ^           |
//!              +- delayed -+- out of attempts, or rejected -> dead
//! ```
//!
//! A worker answers a held job with the *token* of its delivery, which names the record, the worker and its request. A dead job is *failed*
//! until there is space to move it to the group's dead-letter queue, where it is a *letter*. An operator can *requeue* letters, and the
//! group then reads them as new jobs. So the group's *sources* of jobs are the partitions and that queue.
//!
//! The *owner* is the process that has the store's logs open and executes all requests. When it exits, another process takes over. A
//! *session* is one open store handle, and a *member* is one of its subscriptions to the group, here a worker. A *suspect* is a job that
//! may have killed its worker's process. It runs alone in a process, so that another crash proves its fault.
//!
//! Other modules can read the jobs, but change them only through [`WorkQueue`], which stores each change.
//!
//! | File | Decides |
//! |---|---|
//! | `id`, `finishing` | How jobs and sources are named, and the records that one write acknowledges |
//! | `state` | What an event does to a job in memory, which job is next, and when one is dead |
//! | `stored`, `load`, `progress` | When the jobs are written, and how they are read with and without loading the group |
//! | `dispatch`, `window`, `prefetch` | When records become jobs, how many may, and the cache of their records |
//! | `expiry` | When a job ends because its record was deleted or is too old |
//! | `mover`, `letters` | How a dead job becomes a letter |
//! | `dead` | The rules for a dead job, which are the same before and after that |
//! | `operator`, `chosen`, `copy` | Retry, discard, skip and rename |
//! | `alerts`, `waits` | The warnings and why a group is blocked. What waits for a job to end |
//! | `holds` | How long suspects hold back their own group |
//! | `refusals` | When a job runs again that has failed for lack of space |
//! | `stall` | When the handlers in a full store have waited too long |

mod alerts;
mod chosen;
mod copy;
mod dead;
mod dispatch;
mod expiry;
mod finishing;
mod holds;
mod id;
mod letters;
mod load;
mod mover;
mod operator;
mod prefetch;
mod progress;
mod refusals;
mod stall;
mod state;
mod stored;
mod waits;
mod window;

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::error::Result;
use crate::format::group_notes::{MemberId, ProcessId};
use crate::log::Log;
use crate::manager::{Noted, WriteBatch};
use crate::store::owner::commits::StoredGroup;
use crate::store::owner::context::Context;
use crate::store::owner::read::{Cursors, OnCorruption};
use crate::store::owner::sessions::Session;
use crate::store::owner::topics::Topic;
use crate::store::protocol::Take;
use crate::store::{Delivery, Message, Nack, Retries};
use crate::types::Offset;

use alerts::BlockageAlert;
pub(crate) use alerts::PAUSED;
pub(crate) use chosen::Chosen;
use dead::{DeadJobs, DeadJobsMut};
use dispatch::Dispatcher;
pub(crate) use dispatch::Worker;
pub(crate) use finishing::Finishing;
pub(crate) use id::{JobId, Source};
pub use letters::restored_letter_header;
pub(crate) use letters::{last_failure, restore_identity};
pub(crate) use load::Purpose;
use mover::LetterMover;
pub(crate) use operator::Action;
use operator::Operator;
pub use progress::{Requeued, backlog_start, requeued_count};
pub(crate) use progress::{finished_ahead, has_live_jobs};
use refusals::Refusals;
pub(crate) use refusals::Shortage;
use stall::Stall;
pub(crate) use stall::{GIVES_WAY, STALLED, TRANSACTIONS_WAIT};
pub(crate) use state::{Jobs, SeenDelays, SourceState};
use stored::StoredJobs;

/// The current state of the delivery that a token names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TokenState {
    /// The member that received the record still holds it, and may answer.
    Held,
    Finished,
    /// The record is unfinished, and is or will be delivered again.
    Lost,
}

/// The caller of each method holds the group's lock. The parameter `group` reads and writes the stored state of the group that this queue
/// was loaded for. A `policy` is the retry configuration of the worker whose request is running.
pub(crate) struct WorkQueue {
    cursors: Arc<Cursors>,
    stored: StoredJobs,
    dispatcher: Dispatcher,
    mover: LetterMover,
    refusals: Refusals,
    blockage: BlockageAlert,
    /// Whether [`Self::give_way`] has postponed a job. It warns only the first time.
    has_given_way: bool,
}

/// Loading and reading.
impl WorkQueue {
    /// `noted` has the group's committed offset and stored jobs for each partition.
    pub(crate) fn load(
        context: &Arc<Context>,
        cursors: &Arc<Cursors>,
        group: StoredGroup<'_>,
        noted: Vec<Noted>,
        dead_letters: Arc<Topic>,
        purpose: Purpose,
    ) -> Result<Box<Self>> {
        let stored = load::load(context, group, noted, dead_letters.first_log(), purpose)?;
        Ok(Box::new(Self {
            cursors: Arc::clone(cursors),
            dispatcher: Dispatcher::new(cursors, &stored),
            stored,
            mover: LetterMover::new(cursors, dead_letters),
            refusals: Refusals::default(),
            blockage: BlockageAlert::default(),
            has_given_way: false,
        }))
    }

    pub(crate) fn jobs(&self) -> &Jobs {
        self.stored.jobs()
    }

    /// The logs of the sources: the partitions, and then the dead-letter queue.
    pub(crate) fn logs(&self) -> &[Arc<Log>] {
        self.stored.logs()
    }

    pub(crate) fn log(&self, source: Source) -> &Arc<Log> {
        self.stored.log(source)
    }

    /// The offset up to which the group works on a source.
    pub(crate) fn end_of(&self, source: Source) -> Offset {
        self.stored.end_of(source)
    }

    pub(crate) fn dead(&self) -> DeadJobs<'_> {
        DeadJobs(&self.stored)
    }

    /// The letter of a dead job that has not been moved yet. Returns `None` if its record is gone.
    pub(crate) fn letter_of(
        &self,
        group: StoredGroup<'_>,
        id: JobId,
        on_corruption: OnCorruption,
    ) -> Result<Option<Message>> {
        self.mover.letter_of(group, &self.stored, id, on_corruption)
    }

    /// Whether every record is finished or dead.
    pub(crate) fn is_done(&self) -> bool {
        let jobs = self.jobs();
        let is_read = |source| jobs.state_of(source).next() >= self.end_of(source);
        jobs.unfinished() == self.dead().count_tracked() && jobs.sources().all(is_read)
    }

    /// Returns false only if no worker could start a job now.
    pub(crate) fn may_have_ready_job(&self) -> bool {
        self.jobs().selection().next_ready().is_some() || self.stored.has_unread()
    }

    /// Describes all reasons why jobs that are due cannot start. Returns `None` if the group is not blocked.
    pub(crate) fn blocker(&self, is_paused: bool) -> Option<String> {
        alerts::blocker(&self.stored, &self.mover, &self.refusals, is_paused)
    }
}

/// Changes caused by the clock, or by a member that has left or died. The next owner would repeat them by itself, so they hold even if
/// they cannot be stored. [`Self::store`] or the next other change stores them.
impl WorkQueue {
    /// Reads the clock. Must precede other changes, whose delays and time limits start at that time.
    pub(crate) fn set_time(&mut self) {
        self.stored.set_time();
    }

    pub(crate) fn take_seen_delays(&mut self) -> Option<SeenDelays> {
        self.stored.take_seen_delays()
    }

    pub(crate) fn restore_seen_delays(&mut self, earlier: SeenDelays) {
        self.stored.restore_seen_delays(earlier);
    }

    /// Ends the delays and time limits that have passed. Must follow [`Self::note_death`], or the jobs of a dead
    /// process would fail for their time limits. Returns whether an attempt has ended.
    pub(crate) fn run_deadlines(&mut self, policy: &Retries) -> bool {
        self.stored.run_deadlines(policy)
    }

    /// Makes the jobs of a member whose process has died available again. A suspect fails its attempt instead.
    pub(crate) fn note_death(&mut self, member: MemberId, policy: &Retries) {
        self.stored.note_death(member, policy);
    }

    /// Takes back, without counting their attempts, the jobs whose delivery has not reached a member. The member numbers its requests from
    /// 1, and `confirmed` is the last one whose reply it has seen. So 0 takes back all its jobs.
    pub(crate) fn take_back(&mut self, member: MemberId, confirmed: u64) {
        self.stored.take_back(member, confirmed, 0);
    }

    /// Stores the pending changes now, for example before the group is dropped from memory.
    pub(crate) fn store(&mut self, group: StoredGroup<'_>) -> Result<()> {
        self.stored.store(group)
    }
}

/// The requests of workers.
impl WorkQueue {
    /// Starts up to `take.max` attempts for a worker. The attempts are stored before the worker gets the records. The same
    /// write acknowledges the held jobs in `finishing`. After an error, those are finished but may not be stored.
    pub(crate) fn take(
        &mut self,
        group: StoredGroup<'_>,
        worker: Worker<'_>,
        take: Take,
        finishing: &Finishing,
    ) -> Result<Vec<Delivery>> {
        // How many records were deleted before any worker got them. The first delivery reports that.
        let mut missed = 0;
        let started = self.stored.change_finishing(group, finishing, |change| {
            self.dispatcher.finish_gone(change)?;
            if self.refusals.check_for_space(change) {
                change.run_deadlines(worker.policy);
                group.wake();
            }
            self.mover.move_all(group, change, worker.on_corruption)?;
            let mut started = self.dispatcher.start_jobs(group, change, worker, take)?;
            if let Some(first) = started.first_mut() {
                missed = change.take_missed();
                first.missed = missed;
            }
            Ok(started)
        });
        // The worker gets no records after an error, so the attempts must not count.
        started.inspect_err(|_| self.stored.take_back(worker.member, take.confirmed, missed))
    }

    /// Wakes the workers when the next job finishes. A worker that stops at the end of the queue needs this to notice the end.
    pub(crate) fn wake_at_next_finish(&mut self) {
        self.stored.waits_mut().note_idle_worker();
    }

    /// Finishes a held job.
    pub(crate) fn acknowledge(&mut self, group: StoredGroup<'_>, id: JobId) -> Result<()> {
        self.stored.finish(group, id.source, &[id.offset])?;
        self.jobs().counters().add_finished(1);
        Ok(())
    }

    /// Finishes held jobs, as [`Self::take`] does, without starting any.
    pub(crate) fn acknowledge_all(
        &mut self,
        group: StoredGroup<'_>,
        finishing: &Finishing,
    ) -> Result<()> {
        self.stored.change_finishing(group, finishing, |_| Ok(()))
    }

    /// Adds the acknowledgements of the held jobs at the sorted `offsets` to an atomic write. If that write succeeds, the caller must call
    /// [`Self::complete`] before any job changes.
    pub(crate) fn prepare(
        &self,
        group: StoredGroup<'_>,
        source: Source,
        offsets: &[Offset],
        batch: &mut WriteBatch,
    ) -> Result<()> {
        self.stored.prepare(group, source, offsets, batch)
    }

    /// Removes the jobs that [`Self::prepare`] has acknowledged from memory, after the write has succeeded.
    pub(crate) fn complete(&mut self, group: StoredGroup<'_>, source: Source, offsets: &[Offset]) {
        self.stored.complete(group, source, offsets);
        self.jobs().counters().add_finished(offsets.len() as u64);
    }

    /// Ends the attempt of a held job without finishing it.
    pub(crate) fn nack(
        &mut self,
        group: StoredGroup<'_>,
        worker: Worker<'_>,
        id: JobId,
        nack: &Nack,
    ) -> Result<()> {
        let mut moved = Ok(());
        let stored = self.stored.change(group, |change| {
            if let Nack::AwaitSpace(reason) = nack {
                self.refusals.postpone(change, id, reason, worker.policy);
                alerts::report_refusal(group, worker.session, change, id, reason);
            } else {
                change.jobs_mut().nack(id, nack, worker.policy);
            }
            alerts::report_failures(group, worker.session, change);
            group.wake();
            // The answer is stored even if the job cannot be moved.
            moved = self.mover.move_all(group, change, worker.on_corruption);
            Ok(())
        });
        moved.and(stored)
    }

    /// Stores that the running attempt of a job is not its last.
    pub(crate) fn spare_attempt(
        &mut self,
        group: StoredGroup<'_>,
        id: JobId,
        policy: &Retries,
    ) -> Result<()> {
        self.stored.change(group, |change| {
            change.jobs_mut().spare_attempt(id, policy);
            Ok(())
        })
    }

    /// Stores that the suspect which runs in a process is no longer alone there. Must precede the start of another group's job.
    pub(crate) fn share_process(
        &mut self,
        group: StoredGroup<'_>,
        process: ProcessId,
    ) -> Result<()> {
        self.stored.change(group, |change| {
            if let Some(id) = change.jobs().selection().suspect_running_in(process) {
                change.jobs_mut().share_process(id);
                group.wake();
            }
            Ok(())
        })
    }

    /// Takes back, without counting their attempts, the jobs that a member holds apart from `kept`.
    pub(crate) fn keep_only(
        &mut self,
        group: StoredGroup<'_>,
        member: MemberId,
        kept: &BTreeSet<JobId>,
    ) -> Result<()> {
        self.stored.change(group, |change| {
            if change.jobs_mut().release_except(member, kept) {
                group.wake();
            }
            Ok(())
        })
    }

    /// Warns a worker of the attempts that have failed since the last call.
    pub(crate) fn report_failures(&mut self, group: StoredGroup<'_>, session: &Session) {
        alerts::report_failures(group, session, &mut self.stored);
    }

    /// Warns the worker if the group stays blocked. Must follow each request for work. `blocked` is the result of [`Self::blocker`] if the
    /// request has found no job, and `None` otherwise.
    pub(crate) fn report_blockage(
        &mut self,
        group: StoredGroup<'_>,
        session: &Session,
        blocked: Option<String>,
    ) {
        self.blockage
            .update(group, session, self.stored.context().monotonic(), blocked);
    }
}

/// A full store.
impl WorkQueue {
    /// Postpones the `own` jobs of a worker whose transaction has found no space, if another job can run. Returns whether it has.
    ///
    /// That job may free space. If all workers waited instead, none would take it, and no space would ever come.
    pub(crate) fn give_way(&mut self, group: StoredGroup<'_>, own: &[JobId]) -> Result<bool> {
        let jobs = self.jobs();
        let can_read = || self.stored.has_unread() && !window::is_used_up(&self.stored);
        if jobs.selection().next_ready().is_none() && !can_read() {
            return Ok(false);
        }
        let postponed = Nack::Postpone(self.stall().postponement());
        if !std::mem::replace(&mut self.has_given_way, true) {
            self.stored.context().warn(format_args!(
                "the store is full, so transactions of group {} in topic {} fail in favour of other jobs, and their jobs run again",
                group.name(),
                group.topic().name()
            ));
        }
        self.stored.change(group, |change| {
            for id in own {
                change.jobs_mut().nack(*id, &postponed, &Retries::default());
            }
            Ok(true)
        })
    }

    /// Lets the ready jobs with the lowest line start first. Returns false if none has a lower one than the `waiting` job.
    pub(crate) fn prefer_lower_line(
        &mut self,
        group: StoredGroup<'_>,
        waiting: JobId,
    ) -> Result<bool> {
        let manager = self.stored.context().manager();
        let mut by_source = Vec::new();
        for log in self.logs() {
            by_source.push(manager.standings(log, group.name())?);
        }
        let standing = |id: JobId| by_source[id.source.index()].of(id.offset);
        let ready = || self.jobs().selection().ready();
        let Some(lowest) = ready()
            .map(standing)
            .min()
            .filter(|lowest| *lowest < standing(waiting))
        else {
            return Ok(false);
        };
        let preferred: Vec<_> = ready().filter(|id| standing(*id) == lowest).collect();
        self.stored.change(group, |change| {
            change.jobs_mut().prefer(&preferred);
            Ok(true)
        })
    }

    /// Must follow each refusal of a held job's write that will be repeated.
    pub(crate) fn note_wait_for_space(&mut self, id: JobId, within_ms: i64) {
        let now = self.stored.context().monotonic();
        self.stall().note_refusal(now);
        self.stored.set_waiting_for_space(id, within_ms);
    }

    /// Must follow each refusal of a held job's write. Without a `shortage`, only running the job can tell whether it fits.
    pub(crate) fn note_refusal(&mut self, id: JobId, shortage: Option<Shortage>) {
        self.refusals.note(id, shortage);
    }

    pub(crate) fn end_wait_for_space(&mut self, id: JobId) {
        self.stored.set_waiting_for_space(id, 0);
    }

    /// Keeps track of how long the group's handlers have waited for space.
    pub(crate) fn stall(&mut self) -> &mut Stall {
        self.stored.waits_mut().stall_mut()
    }
}

/// The changes of an operator.
impl WorkQueue {
    fn operator<'a>(&'a mut self, group: StoredGroup<'a>) -> Operator<'a> {
        Operator {
            cursors: &self.cursors,
            group,
            stored: &mut self.stored,
        }
    }

    pub(crate) fn dead_mut<'a>(&'a mut self, group: StoredGroup<'a>) -> DeadJobsMut<'a> {
        DeadJobsMut {
            cursors: &self.cursors,
            group,
            stored: &mut self.stored,
            mover: &mut self.mover,
        }
    }

    /// Durably finishes the records of a source below `end`, except for the dead jobs.
    pub(crate) fn skip_below(
        &mut self,
        group: StoredGroup<'_>,
        source: Source,
        end: Offset,
    ) -> Result<()> {
        self.operator(group).skip_below(source, end)
    }

    /// Retries or discards the chosen records, and returns their number. An error says how many it has changed before.
    pub(crate) fn apply(
        &mut self,
        group: StoredGroup<'_>,
        chosen: &Chosen,
        action: Action,
    ) -> Result<u64> {
        self.operator(group).apply(chosen, action)
    }

    /// Appends the dead letters that the group still needs to `target`, the dead-letter queue for its new name. Returns the group's state
    /// for that log, which the caller must store.
    pub(crate) fn copy_letters(&self, target: &Topic) -> Result<SourceState> {
        copy::copy_letters(&self.cursors, &self.stored, target)
    }
}
