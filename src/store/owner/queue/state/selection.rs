//! Which job starts next, and which worker holds each running one.
//!
//! A *job* is a record that the group has read and not finished. A *member* is one worker's subscription.
//!
//! A job is *ready* if it waits and the earlier jobs of its key are finished or dead. The logs that a group reads, its *sources*, take turns
//! job by job, so that a long backlog in one partition does not starve the others.
//!
//! A job *returns* when its delay ends. Returned jobs and *new* ones take turns too, so that neither kind starves the other. Returned
//! jobs start in *rounds*: one that returns again waits for the next round. A round runs in the order of offsets, which keeps reads
//! sequential after an outage. A job that is taken back from its worker without a delay counts as new.
//!
//! A *suspect* is a job that may have killed its worker's process. It comes first, and runs alone in that process, so that another
//! death proves its fault. Only one process at a time is held up for that, and the others continue.

use std::collections::{BTreeMap, BTreeSet};

use crate::format::group_notes::{MemberId, ProcessId};
use crate::store::owner::queue::JobId;

/// A job that is ready or held.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Candidate {
    pub(crate) id: JobId,
    pub(crate) is_suspect: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Selection {
    ready_suspects: BTreeSet<JobId>,
    /// The jobs that come first because a full store needs them to finish. Each ready job is in exactly one of the sets.
    preferred: BTreeSet<JobId>,
    new: BTreeSet<JobId>,
    this_round: BTreeSet<JobId>,
    next_round: BTreeSet<JobId>,
    /// Rounds are not stored. So the first one after a load begins at each source's job that has been due the longest.
    first_returned: BTreeMap<usize, JobId>,
    has_started_job: bool,
    /// Whether the job that started last had returned.
    is_turn_of_new: bool,
    /// Whether the first job after the latest load had returned. It is stored, for workers that take one job and leave.
    is_new_first: bool,
    /// The number of the source whose turn is next.
    next_source: usize,
    /// The running jobs by member, each with whether it is a suspect.
    held: BTreeMap<(MemberId, JobId), bool>,
    /// The process that was last chosen for suspects. It runs one, or starts nothing until its other jobs have ended and it can run one.
    isolated_process: Option<ProcessId>,
}

impl Selection {
    pub(super) fn new(is_new_first: bool) -> Self {
        Self {
            is_turn_of_new: is_new_first,
            is_new_first,
            ..Self::default()
        }
    }

    pub(crate) fn is_new_first(&self) -> bool {
        self.is_new_first
    }

    fn ready_sets(&self) -> [&BTreeSet<JobId>; 4] {
        [
            &self.preferred,
            &self.this_round,
            &self.next_round,
            &self.new,
        ]
    }

    /// The ready jobs that are not suspects.
    pub(crate) fn ready(&self) -> impl Iterator<Item = JobId> {
        self.ready_sets().into_iter().flatten().copied()
    }

    pub(super) fn add_ready(&mut self, job: Candidate) {
        if job.is_suspect {
            self.ready_suspects.insert(job.id);
        } else {
            self.new.insert(job.id);
        }
    }

    /// Returns whether the job was ready.
    pub(super) fn remove_ready(&mut self, id: JobId) -> bool {
        self.new.remove(&id)
            || self.this_round.remove(&id)
            || self.next_round.remove(&id)
            || self.preferred.remove(&id)
            || self.ready_suspects.remove(&id)
    }

    /// Must follow the end of a job's delay.
    pub(super) fn note_return(&mut self, id: JobId) {
        if !self.new.remove(&id) {
            return;
        }
        if !self.has_started_job && self.first_returned.is_empty() {
            self.next_source = id.source.index();
        }
        if !self.has_started_job
            && id >= *self.first_returned.entry(id.source.index()).or_insert(id)
        {
            self.this_round.insert(id);
        } else {
            self.next_round.insert(id);
        }
    }

    /// Lets these of the [`Self::ready`] jobs start first, instead of those that were preferred so far.
    pub(super) fn prefer(&mut self, jobs: &[JobId]) {
        self.this_round.append(&mut self.preferred);
        for id in jobs {
            if self.remove_ready(*id) {
                self.preferred.insert(*id);
            }
        }
    }

    pub(super) fn add_held(&mut self, member: MemberId, job: Candidate) {
        self.held.insert((member, job.id), job.is_suspect);
        if job.is_suspect {
            self.isolated_process = Some(member.process());
        }
    }

    pub(super) fn remove_held(&mut self, member: MemberId, id: JobId) {
        self.held.remove(&(member, id));
    }

    /// Both in ascending order.
    #[cfg(debug_assertions)]
    pub(super) fn ready_and_held(&self) -> (Vec<JobId>, Vec<JobId>) {
        let held: BTreeSet<_> = self.held.keys().map(|(_, id)| *id).collect();
        assert_eq!(held.len(), self.held.len(), "a job has two workers");
        let mut ready: Vec<_> = self.ready().collect();
        ready.extend(&self.ready_suspects);
        ready.sort_unstable();
        (ready, held.into_iter().collect())
    }

    /// Passes the turn on. Must precede the start of a ready job.
    pub(super) fn note_start(&mut self, id: JobId) {
        self.next_source = id.source.index() + 1;
        if self.this_round.is_empty() {
            std::mem::swap(&mut self.this_round, &mut self.next_round);
        }
        self.is_turn_of_new = self.this_round.contains(&id);
        if !std::mem::replace(&mut self.has_started_job, true) {
            self.is_new_first = self.is_turn_of_new;
        }
    }

    /// Whether new jobs lose their turn unless the group reads some.
    pub(crate) fn lacks_new_job(&self) -> bool {
        self.is_turn_of_new && self.new.is_empty() && self.next_ordinary().is_some()
    }

    /// The job that starts next in a process. Returns `None` if no job is ready for it, or if it runs or waits to run a suspect.
    /// If `suspects_yield`, they come after the other jobs.
    pub(super) fn choose(&mut self, process: ProcessId, suspects_yield: bool) -> Option<Candidate> {
        let first = self.next_ready()?;
        let own = self.one_running_in(process);
        if own.is_some_and(|job| job.is_suspect) {
            return None;
        }
        if suspects_yield && let Some(job) = self.next_ordinary() {
            self.isolated_process
                .take_if(|isolated| *isolated == process);
            return Some(job);
        }
        // Suspects are left to another process that runs one, or that is finishing its other jobs to do so. In the second case this process
        // takes them over if it is idle, because it can start at once.
        let other = self.isolated_process.filter(|other| *other != process);
        let in_other = other.and_then(|other| self.one_running_in(other));
        let is_left_to_other = in_other.is_some_and(|job| job.is_suspect || own.is_some());
        if first.is_suspect && !is_left_to_other {
            self.isolated_process = Some(process);
            return own.is_none().then_some(first);
        }
        self.next_ordinary()
    }

    /// The first job that is ready, for any process.
    pub(crate) fn next_ready(&self) -> Option<Candidate> {
        let suspect = self.ready_suspects.first().map(|&id| Candidate {
            id,
            is_suspect: true,
        });
        suspect.or_else(|| self.next_ordinary())
    }

    /// As [`Self::next_ready`], without the suspects.
    pub(crate) fn next_ordinary(&self) -> Option<Candidate> {
        let set = if self.is_turn_of_new && !self.new.is_empty() && self.preferred.is_empty() {
            &self.new
        } else {
            self.ready_sets().into_iter().find(|set| !set.is_empty())?
        };
        let later = set.range(JobId::before_source(self.next_source)..).next();
        let id = *later.or(set.first())?;
        Some(Candidate {
            id,
            is_suspect: false,
        })
    }

    /// Whether a job of the same source is ready at most `offsets` offsets after `id`. Suspects do not count.
    pub(crate) fn has_ready_after(&self, id: JobId, offsets: usize) -> bool {
        let first = id.source.job(id.offset.next());
        let last = id
            .source
            .job(id.offset + i64::try_from(offsets).unwrap_or(1));
        self.ready_sets()
            .iter()
            .any(|set| set.range(first..=last).next().is_some())
    }

    pub(crate) fn running(&self) -> usize {
        self.held.len()
    }

    /// The member of each running job.
    pub(crate) fn holders(&self) -> impl Iterator<Item = MemberId> {
        self.held.keys().map(|(member, _)| *member)
    }

    /// Whether any job runs in a process.
    pub(crate) fn runs_in(&self, process: ProcessId) -> bool {
        self.one_running_in(process).is_some()
    }

    /// The processes in which a suspect runs alone.
    pub(crate) fn processes_with_suspect(&self) -> impl Iterator<Item = ProcessId> {
        let suspects = self.held.iter().filter(|(_, is_suspect)| **is_suspect);
        suspects.map(|((member, _), _)| member.process())
    }

    /// The suspect that runs alone in a process.
    pub(crate) fn suspect_running_in(&self, process: ProcessId) -> Option<JobId> {
        self.one_running_in(process)
            .filter(|job| job.is_suspect)
            .map(|job| job.id)
    }

    pub(super) fn held_by(&self, member: MemberId) -> Vec<JobId> {
        let own = self
            .held_in(member.process())
            .filter(|(holder, _)| *holder == member);
        own.map(|(_, job)| job.id).collect()
    }

    fn held_in(&self, process: ProcessId) -> impl Iterator<Item = (MemberId, Candidate)> {
        let first = (
            MemberId {
                session: process.session(0),
                number: 0,
            },
            JobId::before_source(0),
        );
        self.held
            .range(first..)
            .map(|(&(member, id), &is_suspect)| (member, Candidate { id, is_suspect }))
            .take_while(move |(member, _)| member.process() == process)
    }

    /// Any of the jobs that run in a process. A suspect would be the only one.
    fn one_running_in(&self, process: ProcessId) -> Option<Candidate> {
        self.held_in(process).next().map(|(_, job)| job)
    }

    /// The suspect that keeps a process from starting other jobs, after [`Self::choose`].
    pub(crate) fn suspect_holding_up(&self, process: ProcessId) -> Option<JobId> {
        match self.one_running_in(process) {
            Some(running) if running.is_suspect => Some(running.id),
            _ if self.isolated_process == Some(process) => self.ready_suspects.first().copied(),
            _ => None,
        }
    }

    /// The suspect that holds up a process, if any does.
    pub(crate) fn suspect(&self) -> Option<JobId> {
        self.suspect_holding_up(self.isolated_process?)
    }
}
