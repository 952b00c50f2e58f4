//! Frees space for a change that has hit a size limit or a full disk: an append, an atomic write, a move, a new log or a roll. The
//! limit may be that of a directory, of a log, or of a store's topic. A background thread takes the same steps shortly before appends reach
//! the limit of a directory, so that they seldom have to.
//!
//! A call starts with no lock held. It repeats three stages until the change fits or is refused: [`survey`] reads the state of the
//! logs, [`plan`] decides, and [`steps`] acts.
//!
//! - A *split* copies a segment into several through the cleaner's swap, and changes no batch.
//! - *Spent* records are below the log start offset, or consumed by all groups in `klog.retention.groups`.
//! - A *table* is a compacted log. A *ring*, or *deleting topic*, has `klog.on.full=delete`.
//! - A *sparse* segment of a store's queue has both finished and unfinished jobs.
//! - The *headroom* is the part of a limit that ordinary writes leave free for rewrites. A *loan* lets a write use some of it.
//! - The *relief reserve* is the part of a limit that only writes which free space, such as tombstones, may use.
//! - A *budget* divides a limit into those parts. The *slack* of a log is what it can free without losing a record.
//! - The *bound* is the limit or disk that has refused the change. The *usage* says how much of its space is taken.
//! - `Budget::roll_bytes` is the space that the files of a new segment take. `Budget::segment_bytes` is the size of an *ordinary* segment,
//!   which the headroom is large enough to rewrite. An *oversized* segment is larger.
//! - A *future log* is the copy that a move builds in another directory.
//! - The *keeper* of a log is the reason why its records cannot be removed. A refusal names it, with a remedy.

mod call;
mod memory;
mod plan;
mod state;
mod steps;
mod survey;
mod tombstones;
mod too_large;

use std::sync::Arc;

use super::LowerParts;
use super::cleaning::{Availability, Cleaning};
use super::compaction::Compaction;
use super::context::Context;
use super::dirs::{Dirs, LogDir};
use super::for_store::queues::Queues;
use super::on_roll::{FreeSpace, OnRoll};
use super::registry::Registry;
use super::retention::Retention;
use super::topics::Topics;
use crate::error::{Error, ErrorKind, Result, SpaceBound};
use crate::format::key_index;
use crate::format::names::QUARANTINE_DIR;
use crate::format::offset_commit::OFFSETS_TOPIC;
use crate::io::sync::Mutex;
use crate::io::{Bound, Budget, Rank, Request, Usage, Waiters};
use crate::log::{Log, Need, key_files};
use crate::types::TopicPartition;

pub(crate) use call::TopicNeed;
use call::{Call, Shortage};
use memory::{Memory, Progress};
use plan::{Plan, Step, Steps};
use state::{Keeper, LogState, State};
pub(super) use steps::remove_below;
use survey::Survey;
pub(crate) use survey::why_records_stay;

/// A step changes nothing if its log has changed since the survey. After this many, a call leaves the log alone.
const NOOP_STEPS_MAX: u32 = 3;

/// The outcome of one round of planning and steps.
enum Verdict {
    /// The caller should try the change again, with this rank.
    Retry(Rank),
    /// Other threads are working on these logs.
    Wait(Vec<TopicPartition>),
    /// Nothing more can be freed. The text says what holds the space, and the remedy.
    Refuse(String),
}

pub(super) struct Reclaim {
    /// Held while a call plans and acts, so that concurrent writers do not each delete a segment.
    memory: Mutex<Memory>,
    context: Arc<Context>,
    registry: Arc<Registry>,
    dirs: Arc<Dirs>,
    cleaning: Arc<Cleaning>,
    retention: Arc<Retention>,
    on_roll: Arc<OnRoll>,
    topics: Arc<Topics>,
    compaction: Arc<Compaction>,
    queues: Queues,
}

impl Reclaim {
    pub(super) fn new(
        lower: &LowerParts,
        topics: &Arc<Topics>,
        compaction: &Arc<Compaction>,
        queues: Queues,
    ) -> Arc<Self> {
        let reclaim = Arc::new(Self {
            memory: Mutex::default(),
            context: Arc::clone(&lower.context),
            registry: Arc::clone(&lower.registry),
            dirs: Arc::clone(&lower.dirs),
            cleaning: Arc::clone(&lower.cleaning),
            retention: Arc::clone(&lower.retention),
            on_roll: Arc::clone(&lower.on_roll),
            topics: Arc::clone(topics),
            compaction: Arc::clone(compaction),
            queues,
        });
        lower.on_roll.link_reclaim(Arc::downgrade(&reclaim) as _);
        reclaim
    }

    pub(super) fn queues(&self) -> &Queues {
        &self.queues
    }

    pub(super) fn on_roll(&self) -> &OnRoll {
        &self.on_roll
    }

    /// Makes space for the producer snapshots that the close writes. Rolls may have used that space since the last append. If so, this
    /// deletes the directory's old snapshots.
    pub(super) fn before_close(&self) {
        // The close has snapshots to write, and not even a write of zero bytes would fit.
        let is_short =
            |usage: Usage| usage.demand.snapshots > 0 && usage.shortfall(&Request::default()) > 0;
        for dir in self.dirs.online() {
            if !dir.health().space().usage().is_some_and(is_short) {
                continue;
            }
            for log in &self.registry.logs() {
                if dir.holds(log) && log.slack().snapshots > 0 {
                    // The close reports a lasting failure.
                    let _ = self.drop_snapshots(log);
                }
            }
        }
        for dir in self.dirs.online() {
            // From now on, writes may fill the directory up to its limit.
            dir.health().space().begin_close();
        }
    }

    /// Finds out from `error` which bound has refused the change.
    fn shortage<'a>(&'a self, error: &Error, need: &Need<'a>) -> Shortage<'a> {
        let dir = error
            .path()
            .and_then(|path| self.dirs.online().find(|dir| path.starts_with(dir.path())));
        match (error.bound(), dir, need.log) {
            (Some(SpaceBound::Directory), Some(dir), _) => Shortage::Limit(dir),
            (Some(SpaceBound::Topic(_)), _, Some(log)) => Shortage::OwnLimit(log),
            (_, Some(dir), _) if !error.is_io() => Shortage::Headroom(dir),
            _ => Shortage::Disk,
        }
    }

    /// Removes the files that only wait for `file.delete.delay.ms`, or else stops counting quarantined files that an operator has removed.
    /// Returns whether the directory has shrunk.
    fn remove_deleted_files(&self, dir: &LogDir) -> bool {
        let space = dir.health().space();
        let before = space.removals();
        self.dirs.remove_waiting_files(dir);
        space.removals() > before || space.forget_missing(self.context.fs(), QUARANTINE_DIR)
    }

    /// Removes key indexes until the change fits. They are deleted before any record is.
    fn remove_key_files(&self, call: &mut Call<'_>) {
        if call.counts_only_records() {
            return;
        }
        let mut has_removed = false;
        for log in self.registry.logs() {
            if log.key_files().is_present() && call.covers(&log) && !call.has_space() {
                has_removed |= log.key_files().discard();
                call.has_acted |= has_removed;
            }
        }
        if call.has_space() {
            return;
        }
        let fs = self.context.fs();
        // Logs that failed to load may have key indexes too.
        let failed = self.registry.read_failed().clone();
        for log in failed {
            if call.dir().is_none_or(|dir| log.dir.starts_with(dir.path())) {
                call.has_acted |= key_files::remove_all(fs, &log.dir).unwrap_or(false);
            }
        }
        // Stop counting the key index files that another process has deleted.
        if has_removed && let Some(dir) = call.dir() {
            dir.health().space().forget_missing(fs, key_index::DIR);
        }
    }

    /// Surveys, plans and takes steps until the change fits, must wait for another thread, or is refused.
    fn decide(&self, call: &mut Call<'_>, memory: &mut Memory) -> Result<Verdict> {
        memory.forget_deleted();
        self.context.check_writable()?;
        // Another thread may have freed space meanwhile.
        if !call.has_space() {
            call.has_acted |= match call.shortage {
                Shortage::Disk => self.dirs.online().any(|dir| self.remove_deleted_files(dir)),
                _ => call.dir().is_some_and(|dir| self.remove_deleted_files(dir)),
            };
            self.remove_key_files(call);
        }
        while !call.has_space() {
            self.context.check_writable()?;
            call.dir().map_or(Ok(()), |dir| dir.health().check())?;
            let mut logs = self.registry.logs();
            let mut futures = self.registry.futures();
            logs.retain(|log| call.covers(log));
            futures.retain(|future| !call.has_tried_futures && call.covers(future));
            let Some((mut state, usage)) =
                self.survey_all(&logs, !futures.is_empty(), call, memory)
            else {
                break;
            };
            // The pass of another thread that is using the directory's headroom, if any.
            let rewrite = call
                .dir()
                .and_then(|dir| self.cleaning.rewrite_in(dir.path()));
            // The files that another thread is removing inflate the gap too, until it has closed them.
            let is_removing = |dir: &LogDir| dir.health().space().counts_removed_files();
            state.is_rewriting =
                rewrite.is_some() || state.has_busy_log() && call.dir().is_some_and(is_removing);
            let plan = match usage {
                Some(usage) => {
                    if let Some(dir) = call.dir()
                        && usage.budget.bound == Bound::Limit
                    {
                        set_segment_sizes(dir, usage.budget, &logs, memory);
                    }
                    if call.is_ahead {
                        plan::ahead_of_writers(&state, usage, &call.need.request)
                    } else {
                        plan::at_limit(&state, usage, &call.need.request)
                    }
                }
                None => plan::without_headroom(&state),
            };
            match plan {
                Plan::Run(steps) => self.take_steps(steps, &logs, &state, call, memory)?,
                Plan::DropFuture => {
                    let has_removed = futures.iter().any(|future| self.remove_future(future));
                    call.has_tried_futures = !has_removed;
                    call.has_acted |= has_removed;
                }
                Plan::ShrinkJournal(len) => {
                    if let Some(dir) = call.dir() {
                        dir.health().journal().shrink(len)?;
                    }
                    call.has_acted = true;
                }
                Plan::Wait => {
                    // Lift the throttle of that pass, because this write now waits for it.
                    rewrite.inspect(|watch| watch.hurry());
                    let is_busy = |log: &TopicPartition| {
                        self.cleaning.availability(log) == Availability::Busy
                    };
                    let partitions = state.logs.into_iter().map(|log| log.partition);
                    return Ok(Verdict::Wait(partitions.filter(is_busy).collect()));
                }
                Plan::Lend(loan) => {
                    return Ok(Verdict::Retry(call.need.request.rank.with_loan(loan)));
                }
                Plan::Refuse(reason) => {
                    if let Shortage::Limit(dir) = call.shortage
                        && usage.is_some_and(|usage| usage.budget.bound == Bound::Limit)
                    {
                        // `Relief` is the rank of tombstones. If other data has filled their reserve, they get a new one, and the loop
                        // plans again.
                        if matches!(call.need.request.rank, Rank::Relief { .. })
                            && tombstones::renew_reserve(dir, &logs, memory)
                        {
                            continue;
                        }
                        // A write that can never fit gets another error than the refusal, so that its caller does not wait for space.
                        too_large::check(dir, &state, &call.need)?;
                    }
                    return Ok(Verdict::Refuse(reason));
                }
            }
        }
        Ok(Verdict::Retry(call.need.request.rank))
    }

    /// The state of the `logs`, and the usage under the bound that the call has hit. Returns `None` if the change fits by now.
    fn survey_all(
        &self,
        logs: &[Arc<Log>],
        has_future: bool,
        call: &mut Call<'_>,
        memory: &mut Memory,
    ) -> Option<(State, Option<Usage>)> {
        call.budget = call.usage().map(|usage| usage.budget);
        let states = logs.iter().map(|log| self.survey(log, call, memory));
        let state = State {
            logs: states.collect(),
            has_future,
            is_rewriting: false,
            journal_bytes: call.dir().map_or(0, |dir| dir.health().journal().len()),
            has_losses: call.has_losses(),
        };
        let usage = call.usage();
        (!call.has_space_at(usage)).then_some((state, usage))
    }

    /// The state of one log for the planner. A log that this call must leave alone is shown as paused.
    fn survey(&self, log: &Arc<Log>, call: &mut Call<'_>, memory: &mut Memory) -> LogState {
        let partition = log.partition();
        let has_failed = call.failures.contains_key(partition);
        // This waits for the append lock, so it comes first. The survey's list would keep segments open that are removed meanwhile.
        let slack = (!has_failed && !call.counts_only_records()).then(|| log.slack());
        let mut survey = Survey::new(log, self.cleaning.availability(partition));
        survey.state.slack = slack.unwrap_or_default();
        if !has_failed && let Err(error) = self.inspect(log, &mut survey, call, memory) {
            self.note_failure(log, error, call);
        }
        let mut state = survey.state;
        if !call.may_split
            && let Some(budget) = call.budget
        {
            state.forbid_splits_up_to(budget.segment_bytes());
        }
        if log.config().rules.deletes_when_consumed {
            // This is a store's queue. Track whether its consumers make progress, because the planner avoids costly steps while they do.
            let finished = state.sparse.iter().map(|one| one.finished + one.spent);
            // `inspect` measures the sparse segments only if no whole segment is spent.
            let is_measured = state.below(state.spent_below).is_empty();
            let progress = Progress {
                spent_below: state.spent_below,
                finished_bytes: is_measured.then(|| finished.sum()),
                end: log.end_offset(),
            };
            let known = memory.of(log);
            state.idle_ms = Some(known.note_progress(progress, self.context.clock().monotonic()));
        }
        let failure = call.failures.get(partition);
        if let Some(error) = failure {
            state.keeper = Keeper::Failure(error.to_string());
        }
        let noop_steps = call.noop_steps.get(partition).copied().unwrap_or(0);
        // A write on a full disk must fail at once. A thread that itself holds a log, as a move does, could deadlock if it waited for
        // another one.
        let cannot_wait =
            || matches!(call.shortage, Shortage::Disk) || self.cleaning.is_held_by_caller();
        if failure.is_some()
            || noop_steps >= NOOP_STEPS_MAX
            || state.availability == Availability::Busy && cannot_wait()
        {
            state.availability = Availability::Paused;
        }
        state
    }

    /// Finds what the log can free for this kind of shortage.
    fn inspect(
        &self,
        log: &Arc<Log>,
        survey: &mut Survey<'_>,
        call: &Call<'_>,
        memory: &mut Memory,
    ) -> Result<()> {
        let config = log.config();
        let broker = &self.topics.config().broker;
        let partition = log.partition();
        let counts_only_records = call.counts_only_records();
        if let Some(why) = config.forbids_deletion() {
            survey.state.keeper = Keeper::Failure(why.to_string());
            return Ok(());
        }
        // A spared topic must lose no record, because its configuration is about to change.
        if call.need.spared == Some(&partition.topic) {
            return Ok(());
        }
        let has_limit =
            counts_only_records || log.budget().is_some() || config.rules.frees_space_on_full_disk;
        // `follows_rule_of` is true for a log whose retention runs at each roll anyway (the rule `retains_on_roll`).
        // The program may yet open the log with a longer retention, so only a write that needs the space expires it.
        let may_wait = call.is_ahead && self.on_roll.is_unopened(log);
        if has_limit && !may_wait || self.on_roll.follows_rule_of(log) {
            survey.find_expired()?;
        }
        if has_limit {
            survey.find_spent(memory.of(log))?;
            if survey.state.below(survey.state.spent_below).is_empty() {
                survey.state.sparse = self.queues.survey(log)?;
            }
        }
        let Some(budget) = call.budget else {
            return Ok(());
        };
        let memory = memory.of(log);
        survey.find_candidates(budget, memory)?;
        if &*partition.topic == OFFSETS_TOPIC {
            // Commits compact this log themselves, so the planner does so only when that is overdue. `clean_bytes` is what its last pass
            // has left.
            let bytes = survey.state.bytes();
            let clean_bytes = memory.clean_bytes();
            // A write of a higher rank may need the space that obsolete commits take, however few they are.
            let is_urgent = call.need.request.rank != Rank::Plain;
            // The size may have changed in either direction: in a store, the log shrinks a lot when a backlog of jobs is finished.
            let has_changed = || {
                (is_urgent || bytes > budget.obsolete_commit_bytes())
                    && bytes.abs_diff(clean_bytes) > budget.roll_bytes()
            };
            let is_overdue = matches!(call.shortage, Shortage::Headroom(_))
                || bytes > clean_bytes * 3 / 2 + budget.obsolete_commit_bytes()
                || has_changed();
            if is_overdue && !self.cleaning.is_uncleanable(partition) {
                survey.find_table(memory)?;
            }
            survey.state.keeper = Keeper::Commits;
        } else if config.cleanup_policy.compact && config.deletion.is_managed {
            match self.cleaning.why_uncleanable(partition) {
                Some(error) => survey.state.keeper = Keeper::Failure(error.to_string()),
                None if broker.cleaner.enable => survey.find_table(memory)?,
                None => survey.state.keeper = Keeper::CleanerDisabled,
            }
        }
        Ok(())
    }

    /// Takes the steps of a plan, and records in `call` what each has achieved. Stops early when a new plan is needed.
    fn take_steps(
        &self,
        steps: Steps,
        logs: &[Arc<Log>],
        state: &State,
        call: &mut Call<'_>,
        memory: &mut Memory,
    ) -> Result<()> {
        let only_deletes = |(_, step): &(usize, Step)| {
            matches!(
                step,
                Step::Expire | Step::DeleteSpent(_) | Step::DeleteOldest(_)
            )
        };
        if call.is_ahead && steps.iter().all(only_deletes) {
            self.delete_together(&steps, logs, state, call);
            return Ok(());
        }
        for (at, step) in steps {
            let log = &logs[at];
            if matches!(step, Step::DeleteOldest(_)) && call.has_space() {
                break;
            }
            let roll_bytes = call.budget.map_or(0, Budget::roll_bytes);
            let mut take = || self.take_step(log, &state.logs[at], step, roll_bytes, memory);
            // On a full disk, the copy of a queue's segment may use the directory's reserve.
            let taken = match (call.shortage, step) {
                (Shortage::Disk, Step::CompactQueue(_)) => log.essential(take),
                _ => take(),
            };
            match taken {
                Ok(true) => {
                    call.has_acted = true;
                    // Remember that this write has cost unread records: see `Call::has_losses`.
                    if let (Step::DeleteOldest(_), Some(losses)) = (step, call.need.losses) {
                        losses.note();
                    }
                }
                Ok(false) => *call.noop_steps.entry(log.partition().clone()).or_default() += 1,
                // Another thread has the log, and the next plan waits for it.
                Err(e) if is_log_taken(&e) => break,
                Err(e) if e.lacks_space() && call.is_optional_split(step, &state.logs[at]) => {
                    call.may_split = false;
                    break;
                }
                // Fail the write. Otherwise the next plan would delete the records of other logs because this split has failed.
                Err(e) if matches!(step, Step::Split(..)) && e.is_io() => {
                    return Err(e.context(format_args!(
                        "cannot split a segment of {} to keep to klog.dir.max.bytes",
                        log.partition()
                    )));
                }
                // A full disk has no space for the rewrite, which is no fault of the log.
                Err(e) if matches!(step, Step::CompactQueue(..)) && e.lacks_space() => {
                    call.noop_steps
                        .insert(log.partition().clone(), NOOP_STEPS_MAX);
                }
                // The cleaner has reported it, and the log can still lose whole segments.
                Err(_)
                    if step == Step::Compact && self.cleaning.is_uncleanable(log.partition()) => {}
                Err(e) => {
                    self.note_failure(log, e, call);
                    break;
                }
            }
        }
        Ok(())
    }

    /// Takes steps that only delete, so that their syncs overlap. One by one they could not keep up with the writers on a slow disk.
    fn delete_together(
        &self,
        steps: &Steps,
        logs: &[Arc<Log>],
        state: &State,
        call: &mut Call<'_>,
    ) {
        let logs: Vec<_> = steps.iter().map(|(at, _)| Arc::clone(&logs[*at])).collect();
        let outcomes = Log::flush_together(&logs, |number, _| {
            let (at, step) = steps[number];
            // A deletion remembers nothing.
            self.take_step(
                &logs[number],
                &state.logs[at],
                step,
                0,
                &mut Memory::default(),
            )
        });
        for (log, outcome) in logs.iter().zip(outcomes) {
            match outcome {
                Ok(true) => call.has_acted = true,
                Err(e) if !is_log_taken(&e) => self.note_failure(log, e, call),
                _ => *call.noop_steps.entry(log.partition().clone()).or_default() += 1,
            }
        }
    }

    /// Reports that a survey or a step has failed on a log, and makes the call leave that log alone.
    fn note_failure(&self, log: &Log, error: Error, call: &mut Call<'_>) {
        self.on_roll.report_failure(log, &error);
        call.failures.insert(log.partition().clone(), error);
    }
}

/// Whether a step has failed only because another thread is using the log, or has paused its cleaning.
fn is_log_taken(error: &Error) -> bool {
    use ErrorKind::{Busy, CleanAborted, CleanPaused};
    matches!(error.kind(), Busy | CleanPaused | CleanAborted)
}

/// Fits the segment sizes of a directory to the number of logs that are being appended to.
fn set_segment_sizes(dir: &LogDir, budget: Budget, logs: &[Arc<Log>], memory: &mut Memory) {
    let active = logs
        .iter()
        .filter(|log| memory.is_active(log, budget.limit) && !log.config().cleanup_policy.compact)
        .count();
    dir.health().space().set_active_logs(active as u64);
}

impl FreeSpace for Reclaim {
    fn free_snapshots(&self, log: &Log) -> Result<()> {
        self.drop_snapshots(log)
    }

    fn free_space(&self, error: Error, mut need: Need<'_>) -> Result<Rank> {
        // A consumer in another process cannot free anything.
        if self.context.check_owned().is_err() {
            return Err(error);
        }
        let shortage = self.shortage(&error, &need);
        if let Shortage::Limit(dir) = shortage {
            // A change that names neither a log nor a size is given the space of a new log.
            if need.log.is_none() && need.request == Request::default() {
                need.request = dir.health().space().new_log();
            }
            tombstones::check_for_deleted_value(dir, &self.registry, need.tombstones);
        }
        self.run(error, Call::new(shortage, need))
    }
}

impl Reclaim {
    /// Frees space ahead of the writers, in the directories that have asked for it. Returns false if one is still close to its limit. A
    /// failed step has been reported as an event, and a writer that reaches the limit gets the refusal.
    pub(super) fn free_ahead(&self) -> bool {
        let mut has_freed_all = true;
        for dir in self.dirs.online() {
            let space = dir.health().space();
            let Some(request) = space.take_request_to_free() else {
                continue;
            };
            let need = Need {
                request,
                is_impatient: true,
                ..Need::default()
            };
            let mut call = Call::new(Shortage::Limit(dir), need);
            call.is_ahead = true;
            has_freed_all &= self.run(space.full(), call).is_ok();
        }
        has_freed_all
    }

    /// Frees space under the limit of a store's topic. Otherwise fails with `refusal`, and adds what holds the space.
    pub(super) fn free_topic_space(&self, refusal: Error, topic: TopicNeed<'_>) -> Result<()> {
        let need = Need {
            request: topic.request,
            ..Need::default()
        };
        self.run(refusal, Call::new(Shortage::Topic(topic), need))
            .map(drop)
    }

    /// Returns the rank for the next attempt of a change that has failed with `error`, or the final error.
    fn run(&self, error: Error, mut call: Call<'_>) -> Result<Rank> {
        let (shortage, need) = (call.shortage, call.need);
        let spaces = self.context.shared().spaces();
        loop {
            let verdict = {
                // While muted, this thread wakes no writer that waits for space. Otherwise each failed attempt would cause the next one.
                let (memory, _muted) = (&mut *self.memory.lock(), Waiters::mute());
                // `withholding` keeps other writers from taking the bytes that are freed for this change.
                match call.dir() {
                    Some(dir) => dir
                        .health()
                        .space()
                        .withholding(need.request.bytes, || self.decide(&mut call, memory)),
                    None => self.decide(&mut call, memory),
                }
            };
            // Let the reserves take back what was freed, before another process takes it.
            spaces.refill();
            match verdict? {
                Verdict::Retry(rank) => {
                    if call.has_acted {
                        spaces.waiters().wake();
                    }
                    return Ok(rank);
                }
                Verdict::Wait(_) if need.is_impatient => return Err(error),
                Verdict::Wait(logs) => {
                    self.cleaning.wait_for_any(&logs);
                    call.has_acted = true;
                }
                Verdict::Refuse(_) if matches!(shortage, Shortage::Disk) => return Err(error),
                Verdict::Refuse(reason) => {
                    // A store's reserve has grown for this change, as far as the disk allowed. Return that space, because other programs
                    // may need it.
                    spaces.trim();
                    // If a step has failed for lack of descriptors or of disk space, report that as the cause instead of the limit.
                    let cause = call
                        .failures
                        .into_values()
                        .find(|e| e.is_io() && e.kind().is_retriable() && !error.is_io());
                    return Err(cause.unwrap_or_else(|| error.because(reason)));
                }
            }
        }
    }
}
