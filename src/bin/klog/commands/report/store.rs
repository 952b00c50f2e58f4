//! The sections about a store: its space, its jobs, their errors and its schedules.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;

use klog::store::{JobFilter, JobInfo, JobState, Status, TopicStatus};
use klog::{Result, Store, TopicKind};

use super::gather::ROWS_MAX;
use super::html::{Table, Text, bar, cell, section};
use crate::attention::Attention;
use crate::output::units;
use crate::store;

const ERRORS_SHOWN: usize = 20;
/// Further different errors are not counted.
const ERRORS_MAX: usize = 10_000;

/// Where an error has occurred.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Failure {
    topic: String,
    group: String,
    error: String,
}

/// The jobs that have one error.
struct Occurrences {
    first: JobInfo,
    delayed: u64,
    dead: u64,
}

#[derive(Default)]
pub(crate) struct StoreFacts {
    status: Status,
    attention: Vec<String>,
    full_ratio: Option<f64>,
    /// By topic.
    scheduled: BTreeMap<String, u64>,
    /// The first ones, each with its topic.
    schedules: Vec<(String, JobInfo)>,
    schedule_count: usize,
    errors: BTreeMap<Failure, Occurrences>,
}

impl StoreFacts {
    pub(crate) fn read(dir: &Path, now_ms: i64) -> Result<Self> {
        let store = store::open_read_only(dir)?;
        let (
            status,
            Attention {
                full_ratio,
                findings,
            },
        ) = Attention::read(dir, &store, now_ms)?;
        let mut facts = Self {
            attention: findings,
            full_ratio,
            ..Self::default()
        };
        for topic in status.topics.iter().filter(|topic| topic.error.is_none()) {
            if let Err(error) = facts.add(&store, topic) {
                facts.attention.push(format!(
                    "the jobs of topic {} cannot be read: {error}",
                    topic.name
                ));
            }
        }
        Ok(Self { status, ..facts })
    }

    fn add(&mut self, store: &Store, topic: &TopicStatus) -> Result<()> {
        let named = store.named(&topic.name);
        for group in &topic.groups {
            for state in [JobState::Dead, JobState::Delayed] {
                let mut filter = JobFilter::default();
                filter.group = Some(group.name.clone());
                filter.state = Some(state);
                store::each_job(&named, &filter, |job| {
                    self.add_error(topic, &group.name, job);
                })?;
            }
        }
        store::each_job(&named, &JobFilter::default(), |job| {
            *self.scheduled.entry(topic.name.clone()).or_default() += 1;
            if job.schedule.is_some() {
                self.schedule_count += 1;
                self.schedules
                    .extend((self.schedule_count <= ROWS_MAX).then(|| (topic.name.clone(), job)));
            }
        })
    }

    fn add_error(&mut self, topic: &TopicStatus, group: &str, job: JobInfo) {
        let Some(error) = job.error.clone() else {
            return;
        };
        let failure = Failure {
            topic: topic.name.clone(),
            group: group.to_owned(),
            error,
        };
        if self.errors.len() < ERRORS_MAX || self.errors.contains_key(&failure) {
            let is_dead = job.state == JobState::Dead;
            let counts = self.errors.entry(failure).or_insert(Occurrences {
                first: job,
                delayed: 0,
                dead: 0,
            });
            *(if is_dead {
                &mut counts.dead
            } else {
                &mut counts.delayed
            }) += 1;
        }
    }

    pub(crate) fn sections(&self) -> String {
        [
            self.verdict(),
            self.space(),
            self.jobs(),
            self.errors(),
            self.schedules(),
        ]
        .concat()
    }

    fn verdict(&self) -> String {
        let mut out = String::from("<section id=\"attention\"><h2>Attention</h2>\n");
        if self.attention.is_empty() {
            out.push_str("<p class=\"good\">Nothing in the store needs attention.</p>\n");
        }
        for finding in self.attention.iter().take(ROWS_MAX) {
            let _ = writeln!(out, "<p class=\"bad\">{}</p>", with_code(finding));
        }
        out + "</section>\n"
    }

    fn space(&self) -> String {
        let status = &self.status;
        let mut table = Table::new(&[
            ("Topic", "t"),
            ("Kind", "n"),
            ("Records", "n"),
            ("Scheduled", "n"),
            ("Size", "n"),
            ("Own limit", "n"),
            ("Share", "b"),
        ]);
        let mut topics: Vec<_> = status.topics.iter().collect();
        topics.sort_by_key(|topic| Reverse(topic.bytes));
        let total = topics.iter().map(|topic| topic.bytes).sum();
        for topic in topics.iter().take(ROWS_MAX) {
            table.row(&[
                cell(&topic.name),
                topic.kind.map_or("none", TopicKind::name).to_owned(),
                units::count(topic.records),
                units::count(self.scheduled.get(&topic.name).copied().unwrap_or(0)),
                units::bytes(topic.bytes),
                topic
                    .max_bytes
                    .map_or_else(|| "none".to_owned(), units::bytes),
                bar(topic.bytes, total, "one"),
            ]);
        }
        let rest = status.bytes.saturating_sub(total);
        if rest > 0 {
            // Only a limit counts more than the records.
            let files = if status.max_bytes.is_some() {
                " and the other files"
            } else {
                ""
            };
            table.rest(&format!(
                "The scheduled sends{files} take {}.",
                units::bytes(rest)
            ));
        }
        let used = units::bytes(status.bytes);
        let mut text = match status.max_bytes {
            Some(limit) => format!(
                "The store uses {used} of its limit of {}.",
                units::bytes(limit)
            ),
            None => format!("The store has {used} of records, and no size limit."),
        };
        text.extend(
            self.full_ratio
                .map(|ratio| format!(" It is {:.0}% full.", 100.0 * ratio)),
        );
        section("topics", "Space by topic", &text, table, topics.len())
    }

    fn jobs(&self) -> String {
        let mut table = Table::new(&[
            ("Topic", "t"),
            ("Group", "t"),
            ("Waiting", "n"),
            ("Running", "n"),
            ("Delayed", "n"),
            ("Dead", "n"),
            ("Oldest", "n"),
            ("Blocked because", "f"),
        ]);
        let topics = self.status.topics.iter();
        let groups: Vec<_> = topics
            .flat_map(|topic| topic.groups.iter().map(move |group| (topic, group)))
            .collect();
        for (topic, group) in groups.iter().take(ROWS_MAX) {
            table.row(&[
                cell(&topic.name),
                cell(&group.name),
                units::count(group.waiting),
                units::count(group.running),
                units::count(group.delayed),
                units::count(group.dead),
                group.oldest_age_ms.map(units::duration).unwrap_or_default(),
                cell(group.blocked.as_deref().unwrap_or_default()),
            ]);
        }
        let text = "<code>klog jobs DIR</code> lists them, and retries or discards them.";
        unless_empty("jobs", "Jobs by state", text, table, groups.len())
    }

    fn errors(&self) -> String {
        let mut table = Table::new(&[
            ("Last error", "why"),
            ("Topic", "t"),
            ("Group", "t"),
            ("Delayed", "n"),
            ("Dead", "n"),
            ("First job", "n"),
            ("Its key", "t"),
        ]);
        let mut errors: Vec<_> = self.errors.iter().collect();
        errors.sort_by_key(|(_, counts)| Reverse(counts.delayed + counts.dead));
        for (failure, counts) in errors.iter().take(ERRORS_SHOWN) {
            table.row(&[
                cell(&failure.error),
                cell(&failure.topic),
                cell(&failure.group),
                units::count(counts.delayed),
                units::count(counts.dead),
                cell(&counts.first.id),
                key_cell(&counts.first),
            ]);
        }
        let text = "The last errors of the delayed and the dead jobs.";
        unless_empty(
            "errors",
            "Commonest errors",
            text,
            table,
            errors.len().min(ERRORS_SHOWN),
        )
    }

    fn schedules(&self) -> String {
        let mut table = Table::new(&[
            ("Id", "t"),
            ("Topic", "t"),
            ("Rule", "t"),
            ("Key", "t"),
            ("Next send", "n"),
        ]);
        for (topic, job) in &self.schedules {
            table.row(&[
                cell(&job.id),
                cell(topic),
                cell(job.schedule.as_deref().unwrap_or_default()),
                key_cell(job),
                job.due_ms.map(units::time).unwrap_or_default(),
            ]);
        }
        let text = "A schedule fires only while an application has the store open.";
        unless_empty("schedules", "Schedules", text, table, self.schedule_count)
    }
}

/// Escapes a text, and shows its parts between backticks as code.
fn with_code(text: &str) -> String {
    let show = |(index, part): (usize, &str)| match index % 2 {
        0 => cell(part),
        _ => format!("<code>{}</code>", Text(part)),
    };
    text.split('`').enumerate().map(show).collect()
}

fn key_cell(job: &JobInfo) -> String {
    let key = String::from_utf8_lossy(job.key.as_deref().unwrap_or_default());
    cell(key.chars().take(200).collect::<String>())
}

fn unless_empty(id: &str, title: &str, text: &str, table: Table, rows: usize) -> String {
    if rows == 0 {
        return String::new();
    }
    section(id, title, text, table, rows)
}
