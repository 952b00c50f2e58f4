//! Runs the steps of a script, one inside the other where it says so, and judges the results of calls.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use klog::unstable::io::FileOperation;
use klog::unstable::io::sim::Fault;
use klog::{
    Clock, Error, ErrorKind, Finding, Log, Manager, ManualClock, SimFs, TimestampMs, TopicPartition,
};

use super::backups::Backups;
use super::consumers::Consumers;
use super::coverage::{Feature, Used};
use super::defaults::Choices;
use super::gate::{FinishOnDrop, Gate};
use super::generate::{POLICY_KEYS, TOPIC_KEYS};
use super::guarantees::{DirState, Request};
use super::machine::{DIR_LIMIT_BYTES, Machine, Process, SMALL_DISK_BYTES, VOLUMES};
use super::model::{Config, Entry, Ids, LogModel};
use super::observe::{Doubt, Loss};
use super::reads::Readers;
use super::rules::{Checked, Rule};
use super::script::{Class, GROUPS, Mode, Op, Script, Step};
use super::trace;
use crate::crash::T;

pub(super) const TOPICS: [&str; 3] = ["t", "u", "v"];

pub(super) fn topic_of(log: usize) -> usize {
    (log % 4).saturating_sub(1)
}

pub(super) fn partition(log: usize) -> TopicPartition {
    let number = (0..log)
        .filter(|&other| topic_of(other) == topic_of(log))
        .count();
    TopicPartition::new(TOPICS[topic_of(log)], number.try_into().unwrap())
}

/// The index of the directory that holds a log.
pub(super) fn dir_of(log: &Log) -> usize {
    usize::from(log.dir().starts_with(VOLUMES[1]))
}

/// How a call ended, as far as the program can tell.
pub(super) enum Outcome<T> {
    Done(T),
    /// It failed for a reason, and has changed nothing.
    Refused(Error),
    /// The process died, or the error says that the outcome is unknown.
    Unknown,
}

/// A process, and its manager once that is open.
#[derive(Default)]
pub(super) struct Program {
    pub(super) process: Arc<Process>,
    pub(super) manager: Option<Arc<Manager>>,
    /// It was told to reopen.
    pub(super) must_reopen: bool,
    /// The rollback of a move or an append may have failed, after which a log may have to be reopened.
    pub(super) may_be_halfway: bool,
    /// The most bytes that it may store in each log directory.
    pub(super) bytes_max: [u64; 2],
    /// The load reports of all attempts to start it.
    pub(super) report: Vec<Finding>,
}

/// The faults that have occurred during a step.
#[derive(Default)]
pub(super) struct Faults {
    pub(super) no_space: bool,
    pub(super) no_descriptors: bool,
    pub(super) io_error: bool,
}

/// The step that is running: an operation and those inside it.
#[derive(Default)]
pub(super) struct Running {
    pub(super) ops: Vec<Op>,
    /// The inner operations that have not run yet.
    pub(super) waiting: VecDeque<(u32, Op)>,
    /// While an inner operation runs, the paused call and its process.
    paused: Option<(Arc<Gate>, Arc<Process>)>,
    /// How many inner operations have run.
    pub(super) inner_count: usize,
    /// By directory, the most live bytes before one of them. The paused call may have decided on a refusal by then.
    pub(super) earlier_live_bytes: [u64; 2],
    pub(super) faults: Faults,
    /// What the running call writes.
    pub(super) request: Request,
    pub(super) writes: Vec<super::atomic::Written>,
    /// The appends of a second writer that follow records which the model lacks so far, by log and offset.
    pub(super) later_appends: BTreeMap<(usize, i64), Vec<Entry>>,
    /// The last error that was excused.
    pub(super) refusal: Option<Error>,
}

/// What a run has seen.
#[derive(Debug, Default)]
pub(super) struct Summary {
    pub(super) used: Used,
    pub(super) known: BTreeSet<&'static str>,
    /// The file system calls of the operations with others inside them, each with its number for [`Step::At`].
    calls: Vec<(u32, FileOperation)>,
}

pub(super) struct World {
    modes: Vec<Mode>,
    pub(super) machine: Machine,
    pub(super) clock: Arc<ManualClock>,
    pub(super) owner: Program,
    /// What the disk holds once the power is back.
    pub(super) after_power_cut: Option<SimFs>,
    pub(super) logs: Vec<Option<LogModel>>,
    pub(super) doubts: Vec<Doubt>,
    /// The number of different keys.
    pub(super) keys: usize,
    /// The last producer epoch in use.
    pub(super) epoch: i16,
    /// `klog.dir.max.bytes`.
    pub(super) limit: Option<u64>,
    /// The limit that the last start has stated and stored.
    pub(super) stored_limit: Option<u64>,
    pub(super) dirs: [DirState; 2],
    /// The configurations that each topic may have during this step. The last one is current.
    pub(super) configs: [Vec<Config>; TOPICS.len()],
    pub(super) choices: Choices,
    /// Every record that was ever sent, by id, with its log and offset.
    pub(super) sent: BTreeMap<u64, (usize, i64, Entry)>,
    /// What each group has passed.
    pub(super) consumed: [Ids; GROUPS.len()],
    pub(super) has_corrupt_offsets: bool,
    /// Whether a corrupt journal was accepted, which keeps the offsets of its lost writes.
    pub(super) has_salvaged_journal: bool,
    /// The files other than segments in which a bit has flipped, as the end of their paths.
    pub(super) corrupt_files: Vec<String>,
    pub(super) readers: Readers,
    pub(super) consumers: Consumers,
    pub(super) backups: Backups,
    pub(super) has_written_atomically: bool,

    pub(super) running: Running,
    pub(super) summary: Summary,
}

/// Runs a script, and then checks that the system makes progress.
pub(super) fn simulate(script: &Script) -> Checked<Summary> {
    let mut world = World::new(script);
    let mut checked = world
        .restart()
        .and_then(|()| world.run_steps(&script.steps));
    let mut used = std::mem::take(&mut world.summary.used);
    if checked.is_ok() {
        checked = world.check_progress().map_err(|v| v.context("at the end"));
    }
    used.milestones.append(&mut world.summary.used.milestones);
    world.machine.trace_files();
    world.tolerate(checked)?;
    Ok(Summary {
        used,
        ..world.summary
    })
}

/// The file system calls of a script's last operation.
pub(super) fn calls_of_last(script: &Script) -> Vec<(u32, FileOperation)> {
    let (mut world, (last, before)) = (World::new(script), script.steps.split_last().unwrap());
    // The real run reports a violation.
    let _ = world
        .restart()
        .and_then(|()| world.run_steps(before))
        .and_then(|()| {
            world.summary.calls.clear();
            world.run_steps(&[*last, Step::At(u32::MAX, Op::Wait(0))])
        });
    world.summary.calls
}

impl World {
    fn new(script: &Script) -> Self {
        let (modes, logs) = (&script.modes, script.logs());
        let has = |mode| modes.contains(&mode);
        let keys = TOPIC_KEYS.iter().take(if has(Mode::Defaults) {
            POLICY_KEYS
        } else {
            usize::MAX
        });
        let mut config = Config(keys.map(|(key, values)| (*key, values[0])).collect());
        if has(Mode::Unstated) {
            config.0.remove("retention.ms");
            config.0.remove("klog.on.full");
        }
        let mut summary = Summary::default();
        let features = &mut summary.used.features;
        features.extend(has(Mode::OnRoll).then_some(Feature::OnRoll));
        features.extend(has(Mode::DirLimit).then_some(Feature::SizeLimit));
        Self {
            modes: modes.clone(),
            machine: Machine::new(
                if has(Mode::SmallDisks) {
                    SMALL_DISK_BYTES
                } else {
                    u64::MAX
                },
                has(Mode::FullSize),
            ),
            clock: Arc::new(ManualClock::new(TimestampMs(T))),
            owner: Program::default(),
            after_power_cut: None,
            logs: vec![None; logs],
            doubts: (0..logs).map(|_| Doubt::default()).collect(),
            keys: script.keys(),
            epoch: 0,
            limit: has(Mode::DirLimit).then_some(DIR_LIMIT_BYTES),
            stored_limit: None,
            dirs: Default::default(),
            configs: TOPICS.map(|_| vec![config.clone()]),
            choices: Choices::new(script.defaults()),
            sent: BTreeMap::new(),
            consumed: Default::default(),
            has_corrupt_offsets: false,
            has_salvaged_journal: false,
            corrupt_files: Vec::new(),
            readers: Readers::new(logs),
            consumers: Consumers::default(),
            backups: Backups::new(logs),
            has_written_atomically: false,

            running: Running::default(),
            summary,
        }
    }

    pub(super) fn has(&self, mode: Mode) -> bool {
        self.modes.contains(&mode)
    }

    pub(super) fn now(&self) -> i64 {
        self.clock.now().0
    }

    pub(super) fn manager(&self) -> Arc<Manager> {
        Arc::clone(self.owner.manager.as_ref().unwrap())
    }

    /// The owner's handle of a log that the model has.
    pub(super) fn log(&self, log: usize) -> Checked<Arc<Log>> {
        let found = self.manager().log(&partition(log));
        found.or_else(|e| Rule::StoredOnce.broken(format!("{e:?}")))
    }

    pub(super) fn model(&mut self, log: usize) -> &mut LogModel {
        self.logs[log].as_mut().unwrap()
    }

    /// Passes over a known fault, and returns whether there was one.
    pub(super) fn tolerate(&mut self, checked: Checked) -> Checked<bool> {
        let Err(violation) = checked else {
            return Ok(false);
        };
        self.summary
            .known
            .insert(violation.known().ok_or(violation)?);
        Ok(true)
    }

    fn run_steps(&mut self, steps: &[Step]) -> Checked {
        for steps in steps.chunk_by(|_, next| matches!(next, Step::At(..))) {
            let inner = steps[1..].iter().map(|step| match *step {
                Step::At(calls, op) => (calls, op),
                Step::Run(_) => unreachable!("it starts a chunk"),
            });
            self.step_with(steps[0].op(), inner.collect())?;
        }
        Ok(())
    }

    pub(super) fn step(&mut self, op: Op) -> Checked {
        self.step_with(op, VecDeque::new())
    }

    fn step_with(&mut self, outer: Op, inner: VecDeque<(u32, Op)>) -> Checked {
        // The model knows the order of two writers only once one of them has returned its offsets.
        let is_race = outer.class() == Class::Change
            && inner
                .iter()
                .any(|(_, op)| matches!(op, Op::SecondWriter(..)) && outer.admits(*op));
        let admits = |op: Op| {
            outer.admits(op) && !(is_race && (op == Op::IoError || op.class() == Class::Outside))
        };
        let (waiting, later): (VecDeque<_>, VecDeque<_>) =
            inner.into_iter().partition(|(_, op)| admits(*op));
        let ops = waiting.iter().map(|(_, op)| *op);
        self.running = Running {
            ops: std::iter::once(outer).chain(ops).collect(),
            waiting,
            ..Running::default()
        };
        self.running.faults.no_space = self.machine.is_limited();
        self.running.faults.no_descriptors = self.owner.process.lacks_descriptors();
        self.run_outer(outer)
            .map_err(|v| v.context(format_args!("{outer:?}")))?;
        let left = std::mem::take(&mut self.running.waiting);
        left.into_iter()
            .chain(later)
            .try_for_each(|(_, op)| self.step(op))
    }

    fn run_outer(&mut self, op: Op) -> Checked {
        self.machine.begin_step();
        self.allow_deletions();
        self.run(op)?;
        self.check_online()?;
        if self.is_stopping() {
            self.restart()?;
        } else {
            self.observe(Loss::Nothing)?;
        }

        self.check_limit()?;
        self.end_step()
    }

    /// Whether the owner has stopped, or is about to restart.
    pub(super) fn is_stopping(&self) -> bool {
        let is_online = |manager: &Arc<Manager>| manager.dirs().iter().all(|d| d.failure.is_none());
        self.owner.process.is_dead()
            || self.owner.must_reopen
            || !self.owner.manager.as_ref().is_some_and(is_online)
    }

    fn check_online(&self) -> Checked {
        let mut dirs = self.owner.manager.iter().flat_map(|manager| manager.dirs());
        let is_excused = self.running.faults.io_error || self.owner.process.is_dead();
        match dirs.find_map(|dir| dir.failure) {
            Some(e) if !is_excused && !self.machine.is_earlier_sync(&e) => {
                Rule::NoFalseAlarm.broken(format!("went offline: {e:?}"))
            }
            _ => Ok(()),
        }
    }

    /// Whether the model describes the owner's logs right now.
    pub(super) fn is_model_exact(&self) -> bool {
        let is_quiet = matches!(self.running.ops[0].class(), Class::Upkeep | Class::Outside);
        (self.running.paused.is_none() || is_quiet) && !self.is_stopping()
    }

    /// Makes a call in `process`, with the waiting operations inside it.
    pub(super) fn call<T: Send>(
        &mut self,
        process: &Arc<Process>,
        work: impl FnOnce() -> T + Send,
    ) -> Checked<T> {
        let result = if let Some((gate, _)) = &self.running.paused {
            gate.set_may_block(Arc::ptr_eq(process, &self.owner.process));
            let result = work();
            gate.set_may_block(true);
            result
        } else if let Some(&(calls, _)) = self.running.waiting.front() {
            let gate = Arc::new(Gate::new(calls));
            process.set_gate(Some(Arc::clone(&gate)));
            self.running.paused = Some((Arc::clone(&gate), Arc::clone(process)));
            let result = std::thread::scope(|scope| {
                let thread = scope.spawn(|| {
                    let _finish = FinishOnDrop(&gate);
                    work()
                });
                let checked = self.run_inner(&gate);
                checked.map(|()| thread.join().unwrap())
            });
            self.running.paused = None;
            self.summary.calls.extend((0..).zip(gate.calls()));
            process.set_gate(None);
            self.machine.disk.clear_faults();
            if !Arc::ptr_eq(process, &self.owner.process) {
                process.set_lacks_descriptors(false);
            }
            result?
        } else {
            work()
        };
        if process.take_is_stuck() {
            return Rule::Progress.broken("the call does not end");
        }
        Ok(result)
    }

    fn run_inner(&mut self, gate: &Gate) -> Checked {
        let _finish = FinishOnDrop(gate);
        while gate.wait_for_pause() {
            let Some((_, op)) = self.running.waiting.pop_front() else {
                break;
            };
            gate.set_may_block(true);
            self.running.inner_count += 1;
            self.note_live_bytes();
            let observe = |world: &mut Self| {
                if op.class() != Class::Fault && world.is_model_exact() {
                    world.observe(Loss::Nothing)?;
                }
                world.allow_deletions();
                Ok(())
            };
            let ran = observe(self).and_then(|()| self.run(op));
            ran.and_then(|()| observe(self))
                .map_err(|v| v.context(format_args!("inside it {op:?}")))?;
            match self.running.waiting.front() {
                Some(&(calls, _)) => gate.resume(calls),
                None => break,
            }
        }
        Ok(())
    }

    /// As [`Self::owner_call`], for a call that needs space.
    pub(super) fn owner_write<T: Send>(
        &mut self,
        request: Request,
        work: impl FnOnce(&Manager) -> klog::Result<T> + Send,
        is_expected: impl Fn(&Self, &Error) -> bool,
    ) -> Checked<Outcome<T>> {
        self.running.request = request;
        let outcome = self.owner_call(work, is_expected);
        self.running.request = Request::default();
        outcome
    }

    /// Makes a call of the owner. `is_expected` accepts errors that no fault explains.
    pub(super) fn owner_call<T: Send>(
        &mut self,
        work: impl FnOnce(&Manager) -> klog::Result<T> + Send,
        is_expected: impl Fn(&Self, &Error) -> bool,
    ) -> Checked<Outcome<T>> {
        let (process, manager) = (Arc::clone(&self.owner.process), self.manager());
        let starts = self.ring_starts();
        let result = self.call(&process, || work(&manager))?;
        if !process.is_dead() {
            self.check_guarantees(&starts, result.as_ref().err())?;
        }
        let outcome = self.judge(&process, result, is_expected)?;
        self.owner.must_reopen |= matches!(outcome, Outcome::Unknown);
        Ok(outcome)
    }

    /// Whether a log may have to be reopened. Swaps and truncations resume by themselves.
    pub(super) fn has_failed_rollback(&self, error: &Error) -> bool {
        self.owner.may_be_halfway
            && !["truncation of", "replacement of segments"]
                .iter()
                .any(|what| error.message().contains(what))
    }

    /// Checks that an error has a cause.
    pub(super) fn judge<T>(
        &mut self,
        process: &Process,
        result: klog::Result<T>,
        is_expected: impl Fn(&Self, &Error) -> bool,
    ) -> Checked<Outcome<T>> {
        let error = match result {
            _ if process.is_dead() => return Ok(Outcome::Unknown),
            Ok(value) => return Ok(Outcome::Done(value)),
            Err(error) => error,
        };
        trace::line(format_args!("  failed: {error}"));
        self.running.refusal = Some(error.clone());
        let faults = &self.running.faults;
        let is_owner = std::ptr::eq(process, &raw const *self.owner.process);

        match error.kind() {
            ErrorKind::NoSpace if self.machine.was_full() => Ok(Outcome::Refused(error)),
            ErrorKind::NoFiles if faults.no_descriptors => Ok(Outcome::Refused(error)),
            ErrorKind::KafkaStorage | ErrorKind::DirOffline
                if faults.io_error
                    || is_owner
                        && (self.has_failed_rollback(&error)
                            || self.machine.is_earlier_sync(&error)) =>
            {
                Ok(Outcome::Unknown)
            }
            // An earlier fault has taken the directory offline while a reader opened it.
            ErrorKind::DirOffline if !is_owner && error.message().contains("there is no log") => {
                Ok(Outcome::Refused(error))
            }
            _ if self.explains_refusal(&error) => Ok(Outcome::Refused(error)),
            _ if is_expected(self, &error) => Ok(Outcome::Refused(error)),
            _ => {
                self.tolerate(Rule::NoFalseAlarm.broken(format!("{error:?}")))?;
                Ok(Outcome::Unknown)
            }
        }
    }

    fn run(&mut self, op: Op) -> Checked {
        let needs_log = match op {
            Op::Retry(log)
            | Op::EndTransaction(log, ..)
            | Op::Roll(log)
            | Op::Flush(log)
            | Op::Read(log, ..)
            | Op::Fetch(log, _)
            | Op::LookUp(log, _)
            | Op::Consume(log, ..)
            | Op::Retain(log)
            | Op::Compact(log, _)
            | Op::DeleteRecords(log, _)
            | Op::Truncate(log, _)
            | Op::TruncateFully(log, _)
            | Op::Move(log, _)
            | Op::SecondWriter(log, ..)
            | Op::Erase(log, _)
            | Op::Promote(log)
            | Op::Delete(log) => Some(log),
            _ => None,
        };
        let needs_owner = !matches!(op.class(), Class::Fault | Class::Outside);
        if needs_log.is_some_and(|log| self.logs[log].is_none())
            || needs_owner && self.is_stopping()
            || matches!(op, Op::Promote(log) if !self.has_future(log))
            || op == Op::Prune && self.logs.iter().all(Option::is_none)
            || op == Op::Tick && !self.has(Mode::Ticks)
            || op == Op::IoError && self.running.paused.is_none()
            || matches!(op, Op::Restore(log) if !self.backups.has(log))
        {
            return Ok(());
        }
        trace::line(format_args!("{op:?}"));
        let used = &mut self.summary.used;
        used.features.insert(Feature::of(op));
        if self.running.paused.is_some() {
            used.features.insert(Feature::Overlap);
            let outer = Feature::of(self.running.ops[0]);
            used.overlaps.insert((outer, Feature::of(op)));
        }
        let outer = std::mem::take(&mut self.running.request);
        let checked = self.dispatch(op);
        self.running.request = outer;
        checked
    }

    fn dispatch(&mut self, op: Op) -> Checked {
        match op {
            Op::Append(log, records, via, sync) => self.append(log, records, via, sync),
            Op::Write(log, records, consumed, is_stale) => {
                self.write(log, records, consumed, is_stale)
            }
            Op::Retry(log) => self.retry(log),
            Op::EndTransaction(log, producer, commit) => {
                self.end_transaction(log, producer, commit)
            }
            Op::Flood(log) => self.flood(log),
            Op::Stream(log, load) => self.stream(log, load),
            Op::CommitAll => self.commit_all(),
            Op::Limit(mib) => self.set_limit(mib << 20),
            Op::Read(log, cursor, most) => self.read(log, cursor, most),
            Op::LookUp(log, lookup) => self.look_up(log, lookup),
            Op::FollowTable(log, lookup, refresh) => self.look_up_in_follower(log, lookup, refresh),
            Op::Fetch(log, fetch) => self.fetch(log, fetch),
            Op::Follow(log, cursor, most, refresh) => self.follow(log, cursor, most, refresh),
            Op::Consume(log, group, most, sync) => self.consume(log, group, most, sync),
            Op::Consumer(log, group, act) => self.run_consumer(log, group, act),
            Op::Compare => self.compare(),
            Op::Checkpoint | Op::Tick => self.maintain_all(op),
            Op::Roll(log) | Op::Flush(log) | Op::Retain(log) | Op::Compact(log, _) => {
                self.maintain(log, op)
            }
            Op::Move(log, cancel_after) => self.move_log(log, cancel_after),
            Op::DeleteRecords(log, percent) => self.delete_records(log, percent),
            Op::Configure(log, key, value) => self.configure(topic_of(log), key, value),
            Op::Truncate(log, percent) => self.truncate(log, percent),
            Op::TruncateFully(log, percent) => self.truncate_fully(log, percent),
            Op::Delete(log) => self.delete(log),
            Op::Backup(dir, overwrite) => self.back_up(dir, overwrite),
            Op::Restore(log) => self.restore(log),
            Op::Verify(dir) => self.verify(dir),
            Op::Flip(log, target, percent, kill) => self.flip(log, target, percent, kill),
            Op::SecondWriter(log, records, is_atomic) => self.write_beside(log, records, is_atomic),
            Op::Erase(log, key) => self.erase(log, key),
            Op::Prune => self.prune(),
            Op::Switch(key, is_once) => self.switch(key, is_once),
            Op::Promote(log) => self.promote(log),
            Op::Restart => self.close().map(drop),
            Op::Corrupt(log, percent, kill) => self.corrupt(log, None, percent, kill),
            _ => {
                self.inject(op);
                Ok(())
            }
        }
    }

    pub(super) fn inject(&mut self, fault: Op) {
        let paused = self.running.paused.as_ref().map(|(_, process)| process);
        let processes = || paused.into_iter().chain([&self.owner.process]);
        match fault {
            Op::Wait(ms) => self.clock.advance(ms),
            // A follower is another program, but a job dies with the owner.
            Op::Kill if self.running.ops[0].is_in_follower() => self.owner.process.kill(),
            Op::Kill => processes().for_each(|process| process.kill()),
            Op::PowerCut(seed) => {
                processes().for_each(|process| process.kill());
                self.readers.stop_follower();
                self.consumers.kill_all();
                let disk = self.machine.disk.after_power_cut(seed);
                // Operations that still run use the old disk.
                self.running
                    .waiting
                    .retain(|(_, op)| op.class() == Class::Fault || paused.is_none());
                self.after_power_cut.get_or_insert(disk);
            }
            Op::Fill(volume) => {
                self.machine.fill(volume);
                self.running.faults.no_space = true;
            }
            Op::Free => self.machine.free(),
            Op::Descriptors(available) => {
                for process in processes() {
                    process.set_lacks_descriptors(!available);
                }
                self.running.faults.no_descriptors |= !available;
            }
            Op::IoError => {
                self.machine.disk.inject(Fault {
                    kind: None,
                    path_part: String::new(),
                    skip: 0,
                    times: 1,
                    errno: libc::EIO,
                    stored_bytes: 30,
                });
                self.running.faults.io_error = true;

                // It may hit the rollback of a change that reports another error.
                self.owner.may_be_halfway |= self.running.faults.no_space;
            }
            _ => unreachable!("{fault:?} is not a fault"),
        }
    }
}
