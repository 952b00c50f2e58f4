//! Plans a change of jobs or of a group, and has the store make it.

use std::io::Write;
use std::path::Path;
use std::process::ExitCode;

use klog::store::{GroupStatus, JobFilter, JobState, Topic, TopicStatus};
use klog::{Error, ErrorKind, Patience, Result};
use serde_json::json;

use super::JobsArgs;
use super::list::{self, Row};
use crate::output::{Exit, output_error, terminal};
use crate::plan::ONLY_A_PLAN;
use crate::store;

const WAIT: &Patience<'static> = &Patience::ENDLESS;

pub(super) fn run(args: &JobsArgs, dir: &Path, mut filter: JobFilter) -> Exit {
    let seen = store::open_read_only(dir)?;
    let status = seen.status(WAIT)?;
    let topic = args.topics(&status)?[0];
    if let Some(error) = &topic.error {
        return Err(Error::new(ErrorKind::CorruptState, format!("{}: {error}", topic.name)).into());
    }
    if filter.id.is_some() && filter.state.is_none() {
        filter.state = state_of_id(&seen.named(&topic.name), topic, &filter)?;
    }
    let is_scheduled = filter.state == Some(JobState::Scheduled);
    let group = (!is_scheduled)
        .then(|| only_group(args, topic))
        .transpose()?;
    filter.group = group.map(|group| group.name.clone());
    if !is_scheduled && filter.key.is_some() && filter.state.is_none() {
        note_scheduled(&seen.named(&topic.name), &filter)?;
    }
    let count = if args.apply {
        drop(seen);
        store::change(dir, |store| apply(args, &store.named(&topic.name), &filter))?
    } else {
        group.map_or(Ok(()), |group| check_rename(args, topic, group))?;
        let is_for_jobs = args.retry || args.discard;
        is_for_jobs
            .then(|| plan(args, &seen.named(&topic.name), &filter))
            .transpose()?
    };
    writeln!(
        terminal::stdout(),
        "{}",
        summary(args, &topic.name, &filter, count)
    )
    .map_err(|e| output_error(&e))?;
    if count == Some(0) {
        if args.retry {
            eprintln!(
                "klog: a waiting job is due already; it needs a worker, or the end of an earlier job of its key"
            );
        }
        eprintln!(
            "klog: no job is affected; without --retry or --discard, the same options list the selected jobs"
        );
        return Ok(if args.id.is_some() {
            ExitCode::FAILURE
        } else {
            ExitCode::SUCCESS
        });
    }
    if !args.apply {
        if args.discard && !is_scheduled && filter.key.is_none() && filter.id.is_none() {
            warn_of_unlisted_groups(dir, topic)?;
        }
        eprintln!("klog: {ONLY_A_PLAN}");
    }
    Ok(ExitCode::SUCCESS)
}

/// An id such as `07:45` can be that of a job or of a scheduled send. It selects the send if a listing would show nothing else.
fn state_of_id(
    topic: &Topic,
    status: &TopicStatus,
    filter: &JobFilter,
) -> Result<Option<JobState>> {
    let is_listed_in = |group: Option<&String>| {
        let mut part = filter.clone();
        part.group = group.cloned();
        Ok::<_, Error>(!topic.list_jobs(&part, None, 1, WAIT)?.jobs.is_empty())
    };
    if !is_listed_in(None)? {
        return Ok(None);
    }
    let mut means_job = filter.group.is_some();
    for group in &status.groups {
        means_job = means_job || is_listed_in(Some(&group.name))?;
    }
    if means_job {
        eprintln!(
            "klog: this leaves the scheduled send with that id; --state scheduled selects it"
        );
    }
    Ok((!means_job).then_some(JobState::Scheduled))
}

/// A listing of a key includes its scheduled sends, but they belong to no group.
fn note_scheduled(topic: &Topic, filter: &JobFilter) -> Result<()> {
    let mut scheduled = JobFilter::default();
    scheduled.key.clone_from(&filter.key);
    if !topic.list_jobs(&scheduled, None, 1, WAIT)?.jobs.is_empty() {
        eprintln!(
            "klog: this leaves the scheduled sends of the key; --state scheduled selects those"
        );
    }
    Ok(())
}

fn only_group<'t>(args: &JobsArgs, topic: &'t TopicStatus) -> Result<&'t GroupStatus> {
    let is_named =
        |group: &&GroupStatus| args.group.as_ref().is_none_or(|name| *name == group.name);
    let groups: Vec<_> = topic.groups.iter().filter(is_named).collect();
    if let [only] = groups[..] {
        return Ok(only);
    }
    let names: Vec<_> = groups.iter().map(|group| group.name.as_str()).collect();
    Err(Error::invalid_argument(format!(
        "topic {} has {} groups; name one with --group ({}), or pass --state scheduled",
        topic.name,
        names.len(),
        names.join(", ")
    )))
}

/// The store refuses the same, but a plan should say so already.
fn check_rename(args: &JobsArgs, topic: &TopicStatus, group: &GroupStatus) -> Result<()> {
    let Some(name) = &args.rename else {
        return Ok(());
    };
    klog::unstable::format::names::check_topic(name)?;
    if topic.groups.iter().any(|other| other.name == *name) {
        eprintln!(
            "klog: warning: {} has a group {name}, so --apply fails unless it completes an interrupted rename",
            topic.name
        );
    }
    if group.members > 0 {
        eprintln!(
            "klog: warning: group {} has members, so --apply fails until they are stopped",
            group.name
        );
    }
    Ok(())
}

/// A discard of all jobs in a state frees their space, so a queue without listed groups then stops keeping finished records.
fn warn_of_unlisted_groups(dir: &std::path::Path, topic: &TopicStatus) -> Result<()> {
    if topic.kind == Some(klog::TopicKind::Queue)
        && !klog::unstable::lists_groups(dir, &topic.name)?
    {
        eprintln!(
            "klog: warning: after --apply, queue {} also deletes the records that its present groups have read, so a later group may miss them",
            topic.name
        );
    }
    Ok(())
}

/// Prints the first affected jobs, and counts all.
fn plan(args: &JobsArgs, topic: &Topic, filter: &JobFilter) -> Result<u64> {
    let mut rows = Vec::new();
    let mut count = 0;
    store::each_job(topic, filter, |job| {
        let is_affected = if args.retry {
            filter.retries(&job)
        } else {
            filter.discards(&job)
        };
        count += u64::from(is_affected);
        if is_affected && rows.len() < args.limit as usize {
            rows.push(Row {
                topic: topic.name().to_owned(),
                group: filter.group.clone(),
                job,
            });
        }
    })?;
    list::print(&rows, args.json).map(|()| count)
}

/// Returns the number of jobs, if it changes jobs.
fn apply(args: &JobsArgs, topic: &Topic, filter: &JobFilter) -> Result<Option<u64>> {
    let group = filter.group.as_deref().unwrap_or_default();
    match &args.rename {
        Some(name) => topic.rename_group(group, name, WAIT).map(|()| None),
        None if args.pause => topic.pause_group(group, WAIT).map(|()| None),
        None if args.resume => topic.resume_group(group, WAIT).map(|()| None),
        None if args.retry => topic.retry_jobs(filter, WAIT).map(Some),
        None => topic.discard_jobs(filter, WAIT).map(Some),
    }
}

fn summary(args: &JobsArgs, topic: &str, filter: &JobFilter, count: Option<u64>) -> String {
    let flags = [
        ("retry", args.retry),
        ("discard", args.discard),
        ("pause", args.pause),
        ("resume", args.resume),
    ];
    let action = flags
        .iter()
        .find(|(_, is_set)| *is_set)
        .map_or("rename", |(name, _)| name);
    if args.json {
        let object = json!({
            "action": action,
            "topic": topic,
            "group": filter.group,
            "jobs": count,
            "to": args.rename,
            "applied": args.apply,
        });
        return object.to_string();
    }
    let mut words = vec![action.to_owned(), topic.to_owned()];
    words.extend(filter.group.iter().map(|group| format!("group={group}")));
    words.extend(count.map(|count| format!("jobs={count}")));
    words.extend(args.rename.iter().map(|name| format!("to={name}")));
    words.join(" ")
}
