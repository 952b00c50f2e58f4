//! Prints jobs, those that need attention first.

use std::io::Write;
use std::path::Path;
use std::process::ExitCode;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use klog::store::{JobFilter, JobInfo, JobState, TopicStatus};
use klog::unstable::is_job_id;
use klog::unstable::log::escape;
use klog::{Patience, Result};
use serde_json::{Value, json};

use super::JobsArgs;
use crate::output::{Exit, output_error, terminal, units, write_columns, write_fitted};

const STATES: [JobState; 5] = [
    JobState::Dead,
    JobState::Delayed,
    JobState::Running,
    JobState::Waiting,
    JobState::Scheduled,
];
const SHOWN_CHARS: usize = 40;
/// The columns that a narrow terminal shortens: the key, the value and the error. The others name a job in a command.
const SHRINKING: [usize; 3] = [4, 5, 9];

pub(super) struct Row {
    pub(super) topic: String,
    pub(super) group: Option<String>,
    pub(super) job: JobInfo,
}

pub(super) fn run(args: &JobsArgs, dir: &Path, filter: &JobFilter) -> Exit {
    let store = crate::store::open_read_only(dir)?;
    let status = crate::store::status_with(dir, &store)?;
    let mut code = ExitCode::SUCCESS;
    let mut rows = Vec::new();
    let mut notes = Vec::new();
    for topic in args.topics(&status)? {
        if let Some(error) = &topic.error {
            eprintln!("klog: {}: {error}", topic.name);
            code = ExitCode::FAILURE;
            continue;
        }
        for group in topic
            .groups
            .iter()
            .filter(|group| filter.group.as_ref().is_none_or(|name| *name == group.name))
        {
            let why = group.blocked.iter();
            notes.extend(
                why.map(|why| format!("group {} of {} is blocked: {why}", group.name, topic.name)),
            );
        }
        for part in parts(topic, filter) {
            let named = store.named(&topic.name);
            let page = named.list_jobs(
                &part,
                args.after.as_deref(),
                args.limit as usize,
                &Patience::ENDLESS,
            )?;
            notes.extend(page.next.map(|next| continuation(topic, &part, &next)));
            rows.extend(page.jobs.into_iter().map(|job| Row {
                topic: topic.name.clone(),
                group: part.group.clone(),
                job,
            }));
        }
    }
    if !args.json {
        rows.sort_by_key(|row| STATES.iter().position(|state| *state == row.job.state));
    }
    print(&rows, args.json)?;
    if rows.is_empty() {
        notes.push("no job matches".to_owned());
    }
    for note in notes {
        eprintln!("klog: {note}");
    }
    Ok(code)
}

/// One filter for each group and state, so that many waiting jobs do not hide a dead one.
fn parts(topic: &TopicStatus, filter: &JobFilter) -> Vec<JobFilter> {
    let part = |state, group: Option<&String>| {
        let mut part = filter.clone();
        part.state = Some(state);
        part.group = group.cloned();
        part
    };
    let mut parts = Vec::new();
    for state in STATES
        .into_iter()
        .filter(|state| filter.state.is_none_or(|wanted| wanted == *state))
    {
        if state == JobState::Scheduled {
            parts.push(part(state, None));
        } else if filter.id.as_deref().is_none_or(is_job_id) {
            let names = topic.groups.iter().map(|group| &group.name);
            let selected =
                names.filter(|name| filter.group.as_ref().is_none_or(|wanted| wanted == *name));
            parts.extend(selected.map(|name| part(state, Some(name))));
        }
    }
    parts
}

fn continuation(topic: &TopicStatus, part: &JobFilter, next: &str) -> String {
    let group = part.group.as_ref().map(|group| format!("--group {group} "));
    let options = format!(
        "{}--state {} --after {next}",
        group.unwrap_or_default(),
        part.state.map_or("", JobState::name)
    );
    format!(
        "more may follow: {}",
        terminal::topic_with(&topic.name, &options)
    )
}

pub(super) fn print(rows: &[Row], is_json: bool) -> Result<()> {
    let mut out = terminal::stdout();
    let header = [
        "TOPIC",
        "GROUP",
        "ID",
        "STATE",
        "KEY",
        "VALUE",
        "ATTEMPTS",
        "DUE",
        "HOLDER",
        "ERROR-OR-SCHEDULE",
    ];
    let written = match rows {
        _ if is_json => rows
            .iter()
            .try_for_each(|row| writeln!(out, "{}", as_json(row))),
        [] => Ok(()),
        _ => match console::Term::stdout().size_checked() {
            Some((_, width)) => write_fitted(
                &mut out,
                header,
                rows.iter().map(cells),
                &SHRINKING,
                width.into(),
            ),
            None => write_columns(&mut out, header, &rows.iter().map(cells)),
        },
    };
    written.map_err(|e| output_error(&e))
}

fn cells(Row { topic, group, job }: &Row) -> [String; 10] {
    let shown = |text: Option<String>| {
        text.filter(|text| !text.is_empty())
            .map_or("-".to_owned(), |text| escape(&text))
    };
    let start = |bytes: &Vec<u8>| {
        let text = String::from_utf8_lossy(bytes);
        match text.char_indices().nth(SHOWN_CHARS) {
            Some((end, _)) => format!("{}...", &text[..end]),
            None => text.into_owned(),
        }
    };
    [
        topic.clone(),
        shown(group.clone()),
        job.id.clone(),
        job.state.name().to_owned(),
        shown(job.key.as_ref().map(start)),
        shown(job.value.as_ref().map(start)),
        job.attempts.to_string(),
        shown(job.due_ms.map(to_the_second)),
        shown(job.holder.map(|holder| holder.to_string())),
        shown(job.error.clone().or_else(|| job.schedule.clone())),
    ]
}

fn to_the_second(ms: i64) -> String {
    let time = jiff::Timestamp::from_second(ms / 1000);
    time.map_or_else(|_| units::time(ms), |time| time.to_string())
}

fn as_json(Row { topic, group, job }: &Row) -> Value {
    let mut object = json!({
        "topic": topic,
        "group": group,
        "id": job.id,
        "state": job.state.name(),
        "attempts": job.attempts,
        "due_ms": job.due_ms,
        "holder": job.holder,
        "error": job.error,
        "schedule": job.schedule,
    });
    for (name, bytes) in [("key", &job.key), ("value", &job.value)] {
        match bytes
            .as_deref()
            .map(|bytes| str::from_utf8(bytes).map_err(|_| bytes))
        {
            Some(Err(binary)) => object[format!("{name}_base64")] = STANDARD.encode(binary).into(),
            text => object[name] = text.and_then(std::result::Result::ok).into(),
        }
    }
    object
}
