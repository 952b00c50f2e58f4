//! Lets a *suspect*, a job that may have killed its worker's process, run alone in that process.
//!
//! Its own group holds back its jobs by itself. This file holds back the other groups, first until their running jobs have ended and then
//! while the suspect runs. Both waits are bounded, because a handler may be waiting for a job of another group. After the bound the jobs
//! run side by side, and a death then proves nothing about the suspect. After each hold the other groups run for at least as long, so
//! that many suspects in a row take at most half of their time.
//!
//! The dispatcher asks [`Isolations::admit`] under its group's lock. Finding out what other groups run needs their locks, so an idle
//! worker's request does that afterwards, as the [`Task`] that [`Isolations::task_for`] returns.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use crate::format::group_notes::ProcessId;
use crate::io::sync::Mutex;
use crate::types::Offset;

/// How long each of the two waits holds back the other groups.
const HOLD_MS: i64 = 10_000;
/// The hold doubles with each attempt beyond the last, so that a job which needs longer to kill its process is found out too.
const DOUBLINGS_MAX: u32 = 6;
/// How much longer than those of other groups the next suspect of the same group waits after a hold. Workers poll more often than that.
const PAUSE_MS: i64 = 200;

/// How long a suspect with so many attempts beyond its last may hold back other jobs.
pub(crate) fn hold_ms(extra_attempts: u32) -> i64 {
    HOLD_MS << extra_attempts.min(DOUBLINGS_MAX)
}

/// A group of a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct GroupName {
    pub(crate) topic: String,
    pub(crate) group: String,
}

/// A suspect that its group wants to start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Suspect {
    pub(crate) log_index: usize,
    pub(crate) offset: Offset,
    /// How many attempts it has had beyond its last.
    pub(crate) extra_attempts: u32,
}

/// Whether a job may start.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Admission {
    /// A suspect is then alone.
    Start,
    /// The suspect starts beside other jobs.
    StartShared,
    /// The suspect waits for the jobs of other groups.
    Wait,
    /// The suspect of this other group has the process.
    HeldBack(GroupName),
}

/// What must be found out before a waiting job can start.
pub(crate) enum Task {
    /// Whether the other groups have running jobs. If not, [`Isolations::note_drained`] takes this version.
    CheckDrained { version: u64 },
    /// Whether this group still has its suspect in the process. If its time is up, the group must store that it is no longer alone.
    /// [`Isolations::end`] follows in both cases.
    CheckSuspect {
        of: GroupName,
        version: u64,
        is_overdue: bool,
    },
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Stage {
    /// Other groups may still have running jobs.
    Draining,
    Drained,
    Running,
    /// The other groups have their turn between two suspects.
    Pause,
    /// As `Pause`, after their jobs have outlasted a hold. Another would be in vain, so suspects start beside them.
    Shared,
}

struct Isolation {
    of: GroupName,
    /// `None` if it was running when this owner started.
    suspect: Option<Suspect>,
    stage: Stage,
    /// The end of the stage, on the monotonic clock.
    until_ms: i64,
    /// When a job of another group first had to wait.
    held_since_ms: Option<i64>,
    /// Changes whenever a job starts in the process, which outdates a running [`Task`].
    version: u64,
}

#[derive(Default)]
struct State {
    by_process: BTreeMap<ProcessId, Isolation>,
    last_version: u64,
}

#[derive(Default)]
pub(crate) struct Isolations {
    /// A leaf lock.
    state: Mutex<State>,
    /// False until the first suspect, so that ordinary jobs take no lock.
    is_used: AtomicBool,
}

impl Isolation {
    fn is_of(&self, topic: &str, group: &str) -> bool {
        self.of.topic == topic && self.of.group == group
    }

    /// A running suspect holds back the other groups even after its time, until its group has stored that it is no longer alone.
    fn holds_back(&self, now_ms: i64) -> bool {
        match self.stage {
            Stage::Draining | Stage::Drained => now_ms < self.until_ms,
            Stage::Running => true,
            Stage::Pause | Stage::Shared => false,
        }
    }

    /// When the groups that this has held back will have run for as long again. The end of a hold is noticed only by a later request,
    /// so the time beyond its bound does not count.
    fn turn_end_ms(&self, now_ms: i64) -> i64 {
        let end_ms = now_ms.min(self.until_ms);
        end_ms
            + self
                .held_since_ms
                .map_or(0, |since_ms| (end_ms - since_ms).max(0))
    }

    /// What a suspect of another group does during the turn of the groups that were held back.
    fn admission_in_turn(&self, now_ms: i64) -> Option<Admission> {
        match self.stage {
            Stage::Pause if now_ms + PAUSE_MS < self.until_ms => Some(Admission::Wait),
            Stage::Shared if now_ms < self.until_ms => Some(Admission::StartShared),
            _ => None,
        }
    }
}

impl State {
    fn begin(
        &mut self,
        process: ProcessId,
        of: GroupName,
        suspect: Option<Suspect>,
        stage: Stage,
        now_ms: i64,
    ) {
        let previous = self.by_process.get(&process);
        let until_ms = match (stage, previous) {
            (Stage::Pause, Some(hold)) => hold.turn_end_ms(now_ms) + PAUSE_MS,
            _ => now_ms + hold_ms(suspect.map_or(0, |suspect| suspect.extra_attempts)),
        };
        self.last_version += 1;
        let isolation = Isolation {
            of,
            suspect,
            stage,
            until_ms,
            // A wait that has reached its bound has let the other groups run since.
            held_since_ms: previous
                .filter(|previous| stage == Stage::Running && now_ms < previous.until_ms)
                .and_then(|previous| previous.held_since_ms),
            version: self.last_version,
        };
        self.by_process.insert(process, isolation);
    }

    /// A job of the group that has the isolation. That group has made sure that none of its own jobs runs beside a suspect.
    fn admit_own(
        &mut self,
        process: ProcessId,
        suspect: Option<Suspect>,
        now_ms: i64,
    ) -> Admission {
        let Some(own) = self.by_process.get(&process).filter(|_| suspect.is_some()) else {
            self.by_process.remove(&process);
            return Admission::Start;
        };
        let is_overdue = now_ms >= own.until_ms;
        let (stage, admission) = match own.stage {
            Stage::Drained => (Stage::Running, Admission::Start),
            Stage::Draining if own.suspect == suspect && is_overdue => {
                (Stage::Shared, Admission::StartShared)
            }
            Stage::Shared if !is_overdue => return Admission::StartShared,
            Stage::Draining | Stage::Pause if !is_overdue => return Admission::Wait,
            Stage::Running if own.held_since_ms.is_some() => (Stage::Pause, Admission::Wait),
            Stage::Draining | Stage::Running | Stage::Pause | Stage::Shared => {
                (Stage::Draining, Admission::Wait)
            }
        };
        self.begin(process, own.of.clone(), suspect, stage, now_ms);
        admission
    }
}

impl Isolations {
    /// Decides whether a group may start a job in a process. The caller holds the group's lock until the job has started.
    pub(crate) fn admit(
        &self,
        process: ProcessId,
        topic: &str,
        group: &str,
        suspect: Option<Suspect>,
        now_ms: impl FnOnce() -> i64,
    ) -> Admission {
        if suspect.is_none() && !self.is_used.load(SeqCst) {
            return Admission::Start;
        }
        self.is_used.store(true, SeqCst);
        let now_ms = now_ms();
        let state = &mut *self.state.lock();
        match state.by_process.get_mut(&process) {
            Some(own) if own.is_of(topic, group) => state.admit_own(process, suspect, now_ms),
            Some(other) if other.holds_back(now_ms) => {
                other.held_since_ms.get_or_insert(now_ms);
                Admission::HeldBack(other.of.clone())
            }
            other if suspect.is_some() => {
                if let Some(admission) = other.and_then(|other| other.admission_in_turn(now_ms)) {
                    return admission;
                }
                let of = GroupName {
                    topic: topic.to_owned(),
                    group: group.to_owned(),
                };
                state.begin(process, of, suspect, Stage::Draining, now_ms);
                Admission::Wait
            }
            Some(other) => {
                if other.stage == Stage::Drained {
                    other.stage = Stage::Draining;
                }
                state.last_version += 1;
                other.version = state.last_version;
                Admission::Start
            }
            None => Admission::Start,
        }
    }

    /// Records a suspect that an earlier owner has started alone.
    pub(crate) fn resume(&self, process: ProcessId, of: GroupName, now_ms: i64) {
        self.is_used.store(true, SeqCst);
        self.state
            .lock()
            .begin(process, of, None, Stage::Running, now_ms);
    }

    /// What an idle worker of a group can do so that a job of that group may start.
    pub(crate) fn task_for(
        &self,
        process: ProcessId,
        topic: &str,
        group: &str,
        now_ms: impl FnOnce() -> i64,
    ) -> Option<Task> {
        if !self.is_used.load(SeqCst) {
            return None;
        }
        let now_ms = now_ms();
        let state = self.state.lock();
        let isolation = state.by_process.get(&process)?;
        let version = isolation.version;
        if isolation.is_of(topic, group) {
            return (isolation.stage == Stage::Draining).then_some(Task::CheckDrained { version });
        }
        (isolation.held_since_ms.is_some() && isolation.holds_back(now_ms)).then(|| {
            Task::CheckSuspect {
                of: isolation.of.clone(),
                version,
                is_overdue: now_ms >= isolation.until_ms,
            }
        })
    }

    /// No other group had a running job in the process after [`Task::CheckDrained`] was returned.
    pub(crate) fn note_drained(&self, process: ProcessId, version: u64) {
        let mut state = self.state.lock();
        if let Some(isolation) = state
            .by_process
            .get_mut(&process)
            .filter(|found| found.version == version)
        {
            isolation.stage = Stage::Drained;
        }
    }

    /// Whether nothing has started in the process since a [`Task`] with this version was returned.
    pub(crate) fn is_unchanged(&self, process: ProcessId, version: u64) -> bool {
        let state = self.state.lock();
        state
            .by_process
            .get(&process)
            .is_some_and(|found| found.version == version)
    }

    /// Lets all groups start jobs in the process again, unless another isolation has begun since [`Task::CheckSuspect`] was returned.
    pub(crate) fn end(&self, process: ProcessId, version: u64, now_ms: i64) {
        let state = &mut *self.state.lock();
        let isolation = state.by_process.get(&process);
        if let Some(of) = isolation
            .filter(|found| found.version == version)
            .map(|found| found.of.clone())
        {
            state.begin(process, of, None, Stage::Pause, now_ms);
        }
    }
}
