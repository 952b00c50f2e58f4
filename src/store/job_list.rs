//! The jobs of a topic as a listing shows them, and what selects them.

use std::fmt::{self, Write};
use std::time::Duration;

use super::When;
use crate::error::Error;
use crate::log::escape;
use crate::types::Offset;

/// What a job is waiting for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum JobState {
    /// A send for later, or a schedule. It is not in its topic yet, and so belongs to no group.
    Scheduled,
    /// It is due, and waits for a member or for an earlier job of its key.
    Waiting,
    /// A worker holds it.
    Running,
    /// It waits for its next attempt.
    Delayed,
    /// It is a dead letter.
    Dead,
}

impl JobState {
    /// All states, in the order of a job's life.
    pub const ALL: [Self; 5] = [
        Self::Scheduled,
        Self::Waiting,
        Self::Running,
        Self::Delayed,
        Self::Dead,
    ];

    /// Its name in lower case.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Scheduled => "scheduled",
            Self::Waiting => "waiting",
            Self::Running => "running",
            Self::Delayed => "delayed",
            Self::Dead => "dead",
        }
    }
}

/// Selects the jobs of a topic that match every field that is set. Start from `default()`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct JobFilter {
    /// The group whose unfinished and dead jobs are selected. Without one, the scheduled sends are.
    pub group: Option<String>,
    /// Their state.
    pub state: Option<JobState>,
    /// The key of their records.
    pub key: Option<Vec<u8>>,
    /// The [id](JobInfo::id) of one job.
    pub id: Option<String>,
}

impl JobFilter {
    /// The group, unless the filter selects scheduled sends.
    pub(super) fn group_in_use(&self) -> Option<&str> {
        let group = self.group.as_deref();
        group.filter(|_| self.state != Some(JobState::Scheduled))
    }

    pub(super) fn allows_state(&self, state: JobState) -> bool {
        self.state.is_none_or(|wanted| wanted == state)
    }

    pub(super) fn allows_key(&self, key: Option<&[u8]>) -> bool {
        self.key.as_deref().is_none_or(|wanted| key == Some(wanted))
    }

    /// Whether a discard with this filter removes a job that the filter lists. It spares a schedule unless the filter has its id,
    /// and a running job unless the filter has its id or its state.
    #[must_use]
    pub fn discards(&self, job: &JobInfo) -> bool {
        let is_spared = job.schedule.is_some() || job.state == JobState::Running;
        !is_spared || self.id.is_some() || self.state == Some(JobState::Running)
    }

    /// As [`Self::discards`], for a retry, which also leaves a waiting job as it is.
    #[must_use]
    pub fn retries(&self, job: &JobInfo) -> bool {
        job.state != JobState::Waiting && self.discards(job)
    }
}

/// The error of a retry or a discard that has changed `count` jobs before it failed.
pub(super) fn after_partial_change(error: Error, count: u64) -> Error {
    if count == 0 {
        return error;
    }
    error.context(format_args!(
        "the call has changed {count} of the selected jobs, and has failed for the others"
    ))
}

/// One job at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct JobInfo {
    /// `PARTITION:OFFSET` of its record, also as a dead letter. For a scheduled send, its own id or one that the store has chosen.
    pub id: String,
    /// What it is waiting for.
    pub state: JobState,
    /// The key of its record.
    pub key: Option<Vec<u8>>,
    /// The first 1,024 bytes of its value.
    pub value: Option<Vec<u8>>,
    /// The attempts that have started.
    pub attempts: u32,
    /// When it is sent or tried again, or when its time limit ends, in milliseconds since 1970.
    pub due_ms: Option<i64>,
    /// The process that runs it, if the owner can see that process.
    pub holder: Option<u32>,
    /// Why its last attempt has failed.
    pub error: Option<String>,
    /// The rule of a schedule, such as `every 90s` or `0 7 * * * Europe/Berlin`.
    pub schedule: Option<String>,
}

impl JobInfo {
    const VALUE_BYTES_MAX: usize = 1024;

    pub(super) fn new(id: String, state: JobState, record: &super::Message) -> Self {
        let start = |value: &[u8]| value[..value.len().min(Self::VALUE_BYTES_MAX)].to_vec();
        Self {
            id,
            state,
            key: record.key.clone(),
            value: record.value.as_deref().map(start),
            attempts: 0,
            due_ms: None,
            holder: None,
            error: None,
            schedule: None,
        }
    }
}

/// The partition and the offset in the id of a group's job.
pub(super) fn parse_job_id(id: &str) -> Option<(i32, Offset)> {
    let (partition, offset) = id.split_once(':')?;
    Some((partition.parse().ok()?, Offset(offset.parse().ok()?)))
}

/// What [`JobInfo::schedule`] says.
pub(super) fn describe_schedule(when: &When) -> Option<String> {
    match when {
        When::After(_) | When::At(_) => None,
        When::Every(interval) => Some(format!("every {}", in_largest_unit(*interval))),
        When::Cron(expression, zone) => Some(format!("{expression} {zone}")),
    }
}

fn in_largest_unit(length: Duration) -> String {
    let units = [
        (86_400_000, "d"),
        (3_600_000, "h"),
        (60_000, "m"),
        (1000, "s"),
    ];
    let length_ms = length.as_millis();
    let fitting = units
        .into_iter()
        .find(|(ms, _)| length_ms.is_multiple_of(*ms));
    let (unit_ms, name) = fitting.unwrap_or((1, "ms"));
    format!("{}{name}", length_ms / unit_ms)
}

/// A part of a listing. It displays as the lines of `klog_store_list_jobs`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct JobPage {
    /// A group's jobs come by partition and offset, and then its dead letters. Scheduled sends come by due time.
    pub jobs: Vec<JobInfo>,
    /// Where the listing continues. `None` at its end.
    pub next: Option<String>,
}

fn write_hex(f: &mut fmt::Formatter<'_>, bytes: Option<&[u8]>) -> fmt::Result {
    f.write_char('\t')?;
    match bytes {
        Some(bytes) => f.write_str(&hex::encode(bytes)),
        None => f.write_char('-'),
    }
}

impl fmt::Display for JobPage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text = |value: &Option<String>| escape(value.as_deref().unwrap_or_default());
        for job in &self.jobs {
            write!(f, "job\t{}\t{}", escape(&job.id), job.state.name())?;
            write_hex(f, job.key.as_deref())?;
            write_hex(f, job.value.as_deref())?;
            writeln!(
                f,
                "\t{}\t{}\t{}\t{}\t{}",
                job.attempts,
                job.due_ms.unwrap_or(-1),
                job.holder.map_or(-1, i64::from),
                text(&job.error),
                text(&job.schedule)
            )?;
        }
        match &self.next {
            Some(next) => writeln!(f, "next\t{next}"),
            None => Ok(()),
        }
    }
}
