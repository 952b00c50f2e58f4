//! `klog jobs`.

mod change;
mod list;

use std::path::PathBuf;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use klog::store::{JobFilter, JobState, Status, TopicStatus};
use klog::unstable::is_job_id;
use klog::{Error, ErrorKind, Result};

use crate::output::{Exit, Failure};
use crate::store;
use crate::verb::{Loads, Verb};

const MANUAL: &str = "\
States:
  scheduled  A send for later, or a schedule. It is not in its topic yet, and belongs to no group.
  waiting    Due, and waiting for a worker or for an earlier job of its key.
  running    A worker holds it. DUE is its time limit, and HOLDER the process.
  delayed    An attempt has failed or was postponed, and it waits for the next.
  dead       Out of attempts, or rejected.

Output of a change:
  retry|discard TOPIC [group=GROUP] jobs=N
  pause|resume TOPIC group=GROUP
  rename TOPIC group=GROUP to=NAME

Examples:
  klog jobs data
  klog jobs data jobs --group mail --state dead --json
  klog jobs data jobs --group mail --id 0:17 --retry --apply
  klog jobs data jobs --group mail --key user-7 --discard --apply
  klog jobs data jobs --state scheduled --id reminder-7 --discard --apply
  klog jobs data jobs --group mail --pause --apply
  klog jobs data jobs --group mail --rename email --apply";

/// List a store's jobs with their errors, retry or discard some, or pause or rename a group.
///
/// It works whether or not an application has the store open. A change prints a plan, and --apply carries it out. A
/// change affects a schedule only with its --id, and a running job only with its --id or --state running.
#[derive(Debug, clap::Args)]
#[command(after_long_help = MANUAL)]
#[command(group = clap::ArgGroup::new("change").args(["retry", "discard", "pause", "resume", "rename"]).requires("topic"))]
#[command(group = clap::ArgGroup::new("selection").args(["state", "key", "key_base64", "id"]).multiple(true))]
#[expect(clippy::struct_excessive_bools, reason = "they are flags")]
pub(crate) struct JobsArgs {
    /// The directory of the store.
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    /// Select the jobs of this topic [default: all topics].
    #[arg(value_name = "TOPIC")]
    topic: Option<String>,
    /// Select the jobs of this group. A change needs it if the topic has several.
    #[arg(long, value_name = "NAME")]
    group: Option<String>,
    /// Select the jobs in this state.
    #[arg(long, value_name = "STATE", value_parser = states())]
    state: Option<JobState>,
    /// Select the jobs with this key, verbatim.
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    key: Option<String>,
    /// Select the jobs with this binary key, as --json prints it.
    #[arg(long, value_name = "BASE64", conflicts_with = "key")]
    key_base64: Option<String>,
    /// Select one job: PARTITION:OFFSET, or the id of a scheduled send.
    #[arg(long, value_name = "ID", allow_hyphen_values = true)]
    id: Option<String>,
    /// Print at most this many jobs for each group and state. It does not limit a change.
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..))]
    limit: u32,
    /// Continue a listing at the place that it has printed.
    #[arg(long, value_name = "PLACE", requires_all = ["topic", "state"], conflicts_with = "change")]
    after: Option<String>,
    /// Print one JSON object for each job or change.
    #[arg(long)]
    json: bool,
    /// Make the selected jobs due now. Dead ones get new attempts.
    #[arg(long, requires = "selection")]
    retry: bool,
    /// Finish the selected jobs without running them. A running handler is cancelled or replaced.
    #[arg(long, requires = "selection")]
    discard: bool,
    /// Stop the deliveries to the group until --resume, also across restarts.
    #[arg(long, conflicts_with = "selection")]
    pause: bool,
    /// Undo --pause.
    #[arg(long, conflicts_with = "selection")]
    resume: bool,
    /// Give the group this name, with its offsets, jobs and dead letters. Its members must be stopped.
    #[arg(long, value_name = "NAME", conflicts_with = "selection")]
    rename: Option<String>,
    /// Carry out the plan.
    #[arg(long, requires = "change")]
    apply: bool,
}

fn states() -> impl TypedValueParser<Value = JobState> {
    PossibleValuesParser::new(JobState::ALL.map(JobState::name)).try_map(|name| {
        let found = JobState::ALL.into_iter().find(|state| state.name() == name);
        found.ok_or("unknown state")
    })
}

/// Lists the `names` that the user may have meant.
fn known(what: &str, names: &[&str]) -> String {
    match names {
        [] => format!("there are no {what} yet"),
        _ => format!("the {what} are: {}", names.join(", ")),
    }
}

impl Verb for JobsArgs {
    fn loads(&self) -> Loads<'_> {
        Loads::dirs(&[&self.dir]).groups(true)
    }

    fn run(&self) -> Exit {
        let dir = store::required(std::slice::from_ref(&self.dir), "`klog jobs`")?;
        let filter = self.filter().map_err(Failure::Usage)?;
        if self.retry || self.discard || self.pause || self.resume || self.rename.is_some() {
            change::run(self, dir, filter)
        } else {
            list::run(self, dir, &filter)
        }
    }
}

impl JobsArgs {
    fn filter(&self) -> Result<JobFilter> {
        let mut filter = JobFilter::default();
        filter.group.clone_from(&self.group);
        filter.id.clone_from(&self.id);
        filter.state = self.state;
        filter.key = self.key.clone().map(String::into_bytes);
        if let Some(text) = &self.key_base64 {
            let invalid = |e| Error::invalid_argument(format!("--key-base64 {text}: {e}"));
            filter.key = Some(STANDARD.decode(text).map_err(invalid)?);
        }
        // Only a scheduled send can have such an id.
        if self.id.as_deref().is_some_and(|id| !is_job_id(id)) && self.state.is_none() {
            filter.state = Some(JobState::Scheduled);
        }
        Ok(filter)
    }

    /// The selected topics.
    fn topics<'s>(&self, status: &'s Status) -> Result<Vec<&'s TopicStatus>> {
        let all: Vec<_> = store::topics_with_jobs(status).collect();
        let is_named =
            |topic: &&TopicStatus| self.topic.as_ref().is_none_or(|name| *name == topic.name);
        let named: Vec<_> = all.iter().copied().filter(is_named).collect();
        if let Some(name) = self.topic.as_ref().filter(|_| named.is_empty()) {
            let names: Vec<_> = all.iter().map(|topic| topic.name.as_str()).collect();
            let text = format!("no topic {name} has jobs; {}", known("topics", &names));
            return Err(Error::new(ErrorKind::UnknownTopicOrPartition, text));
        }
        let mut groups = named
            .iter()
            .filter(|topic| topic.error.is_none())
            .flat_map(|topic| &topic.groups);
        match &self.group {
            Some(name)
                if named.iter().all(|topic| topic.error.is_none())
                    && !groups.clone().any(|group| group.name == *name) =>
            {
                let names: Vec<_> = groups.by_ref().map(|group| group.name.as_str()).collect();
                let text = format!("there is no group {name}; {}", known("groups", &names));
                Err(Error::invalid_argument(text))
            }
            _ => Ok(named),
        }
    }
}
