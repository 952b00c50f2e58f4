//! What an operator should look at in a store, for `status` and `report`.

use std::path::Path;

use klog::io::{RealFs, free_bytes};
use klog::store::{JobFilter, Status, TopicStatus};
use klog::unstable::{Evidence, describe_incomplete, describe_losses, lost_segments};
use klog::{Patience, Store};

use crate::output::terminal::shell_word;
use crate::output::units;

/// A scheduled send that is this late is reported.
const OVERDUE_MS: u64 = 10_000;

/// From this figure on, senders may soon wait. The manual's alert has the same.
const NEARLY_FULL: f64 = 0.7;

/// What an operator should look at.
#[derive(Default)]
pub(crate) struct Attention {
    /// How full the store is, from 0 to 1.
    pub(crate) full_ratio: Option<f64>,
    /// One sentence for each finding, with what to do. A healthy store has none.
    pub(crate) findings: Vec<String>,
}

impl Attention {
    pub(crate) fn of(dir: &Path, store: &Store, status: &Status, now_ms: i64) -> Self {
        let mut attention = Self {
            full_ratio: full_ratio(store),
            findings: missing_data(dir),
        };
        if let Some(ratio) = attention.full_ratio.filter(|_| attention.is_nearly_full()) {
            attention.findings.push(nearly_full(dir, status, ratio));
        }
        attention
            .findings
            .extend(of_topics(dir, store, status, now_ms));
        attention
    }

    fn is_nearly_full(&self) -> bool {
        self.full_ratio.is_some_and(|ratio| ratio > NEARLY_FULL)
    }
}

/// These come first, because every other figure describes only the data that is left.
fn missing_data(dir: &Path) -> Vec<String> {
    let mut found = Vec::from_iter(describe_incomplete(&RealFs, dir));
    // An error is already that of a topic.
    for log in crate::select::partitions(&[dir.to_owned()]).unwrap_or_default() {
        let lost = lost_segments(&RealFs, &dir.join(log.to_string()), Evidence::Manifest);
        found.extend(
            describe_losses(&lost.unwrap_or_default()).map(|text| format!("{log}: {text}")),
        );
    }
    found
}

/// The figure is that of the metric, so that an alert and the command never disagree.
fn full_ratio(store: &Store) -> Option<f64> {
    let metrics = store.metrics(&Patience::ENDLESS).ok()?;
    let mut values = metrics
        .lines()
        .filter_map(|line| line.strip_prefix("klog_store_full_ratio "));
    values.next()?.parse().ok()
}

/// Names the bound with less space left, and how to lift it.
fn nearly_full(dir: &Path, status: &Status, ratio: f64) -> String {
    let free = free_bytes(dir).unwrap_or(u64::MAX);
    let percent = 100.0 * ratio;
    match status
        .max_bytes
        .filter(|limit| limit.saturating_sub(status.bytes) <= free)
    {
        Some(limit) => format!(
            "the store uses {} of its {}, so senders may soon wait; it is {percent:.0}% full, and `klog config {} --max-bytes` raises the limit",
            units::bytes(status.bytes),
            units::bytes(limit),
            shell_word(dir)
        ),
        None => format!(
            "the disk has {} free, so senders may soon wait; the store is {percent:.0}% full; finish its jobs, delete data, or free space on the disk",
            units::bytes(free)
        ),
    }
}

fn of_topics(dir: &Path, store: &Store, status: &Status, now_ms: i64) -> Vec<String> {
    let dir = shell_word(dir);
    let mut found = Vec::new();
    for topic in &status.topics {
        let name = &topic.name;
        found.extend(
            topic
                .error
                .iter()
                .map(|error| format!("topic {name} fails: {error}")),
        );
        for group in &topic.groups {
            let subject = format!("group {} of topic {name}", group.name);
            found.extend(
                group
                    .blocked
                    .iter()
                    .map(|why| format!("{subject} is blocked: {why}")),
            );
            for (count, state) in [(group.dead, "dead"), (group.delayed, "delayed")] {
                if count > 0 {
                    let jobs =
                        units::counted(count, &format!("{state} job"), &format!("{state} jobs"));
                    found.push(format!(
                        "{subject} has {jobs}; see `klog jobs {dir} {name} --state {state}`"
                    ));
                }
            }
        }
        found.extend(overdue(store, topic, now_ms));
    }
    found
}

fn overdue(store: &Store, topic: &TopicStatus, now_ms: i64) -> Option<String> {
    let named = store.named(&topic.name);
    // An error is already that of a topic.
    let page = named
        .list_jobs(&JobFilter::default(), None, 1, &Patience::ENDLESS)
        .ok()?;
    let late_ms = u64::try_from(now_ms - page.jobs.first()?.due_ms?).ok()?;
    (late_ms > OVERDUE_MS).then(|| {
        format!(
            "a scheduled send to topic {} is {} late; it needs space, and an application that has the store open",
            topic.name,
            units::duration(late_ms)
        )
    })
}
