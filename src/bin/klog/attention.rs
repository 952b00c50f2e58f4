//! What an operator should look at in a store, for `status` and `report`.

use std::cell::LazyCell;
use std::path::Path;

use klog::store::{JobFilter, Status, SubscribeOptions, TopicStatus};
use klog::unstable::admin;
use klog::unstable::io::free_bytes;
use klog::unstable::{
    Evidence, describe_incomplete, describe_losses, free_inodes, is_dead_letter_queue,
    is_near_own_limit, is_nearly_full, lost_segments, status_of_owner,
};
use klog::{Patience, RealFs, Result, Store, TopicKind};

use crate::output::terminal::{shell_word, topic_with};
use crate::output::units;

/// A scheduled send that is this late is reported.
const OVERDUE_MS: u64 = 10_000;

/// Jobs that have waited this long without a worker are reported. A deployment takes less.
const UNATTENDED_MS: u64 = 15 * 60_000;

/// A new segment or topic needs several.
const INODES_MIN: u64 = 32;

/// What an operator should look at.
#[derive(Default)]
pub(crate) struct Attention {
    /// How full the store is, from 0 to 1.
    pub(crate) full_ratio: Option<f64>,
    /// One sentence for each finding, with what to do. A healthy store has none.
    pub(crate) findings: Vec<String>,
}

impl Attention {
    /// Reads the status of the store in `dir`. Its `files` stand in for an owner that is not running or does not answer.
    pub(crate) fn read(dir: &Path, files: &Store, now_ms: i64) -> Result<(Status, Self)> {
        let mut findings = missing_data(dir);
        let of_owner = status_of_owner(dir).unwrap_or_else(|_| {
            findings.push(crate::store::silent_owner(dir));
            None
        });
        let status = of_owner.map_or_else(|| files.status(&Patience::ENDLESS), Ok)?;
        let full_ratio = status.full_ratio();
        if let Some(ratio) = full_ratio.filter(|_| is_nearly_full(&status)) {
            findings.push(nearly_full(dir, &status, ratio));
        }
        if let Some(free) = free_inodes(dir).filter(|free| *free < INODES_MIN) {
            findings.push(format!("the disk has {free} free inodes, so a send that needs a new file is refused; delete other files on it"));
        }
        findings.extend(of_topics(dir, files, &status, now_ms));
        Ok((
            status,
            Self {
                full_ratio,
                findings,
            },
        ))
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
    let is_open = admin::is_held(dir).unwrap_or(true);
    // The files do not show the members of a store that is open.
    let knows_members = status.owner.is_some() || !is_open;
    // Only the status of the files leaves out a topic's replaced values.
    let of_files = LazyCell::new(|| {
        store
            .status(&Patience::ENDLESS)
            .unwrap_or_else(|_| status.clone())
    });
    let is_live_data_near_limit = |name: &str| {
        let mut topics = of_files.topics.iter();
        topics.any(|topic| topic.name == name && is_near_own_limit(topic))
    };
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
        if let Some(limit) = topic
            .max_bytes
            .filter(|_| is_near_own_limit(topic) && is_live_data_near_limit(name))
        {
            found.push(format!(
                "topic {name} uses {} of its own limit of {}, at which it refuses sends; `klog config {dir} {}` raises that",
                units::bytes(topic.bytes),
                units::bytes(limit),
                topic_with(name, "--max-bytes SIZE")
            ));
        }
        found.extend(without_group(store, topic, now_ms));
        for group in &topic.groups {
            let subject = format!("group {} of topic {name}", group.name);
            found.extend(
                group
                    .blocked
                    .iter()
                    .map(|why| format!("{subject} is blocked: {why}")),
            );
            let is_unattended = knows_members && group.members == 0 && group.blocked.is_none();
            if is_unattended && group.oldest_due_ms > UNATTENDED_MS {
                found.push(format!(
                    "{subject} has no worker, and a job has waited for {}; start one, or delete the group",
                    units::duration(group.oldest_due_ms)
                ));
            }
            for (count, state) in [(group.dead, "dead"), (group.delayed, "delayed")] {
                if count > 0 {
                    let jobs =
                        units::counted(count, &format!("{state} job"), &format!("{state} jobs"));
                    found.push(format!(
                        "{subject} has {jobs}; see `klog jobs {dir} {}`",
                        topic_with(name, &format!("--state {state}"))
                    ));
                }
            }
        }
        found.extend(overdue(store, topic, now_ms, is_open));
    }
    found
}

/// Reports the old jobs of a queue whose workers have never started.
fn without_group(store: &Store, topic: &TopicStatus, now_ms: i64) -> Option<String> {
    let name = &topic.name;
    if topic.kind != Some(TopicKind::Queue)
        || !topic.groups.is_empty()
        || is_dead_letter_queue(name)
    {
        return None;
    }
    // An error is already that of a topic.
    let reader = store
        .named(name)
        .subscribe_with(None, &SubscribeOptions::default(), &Patience::ENDLESS)
        .ok()?;
    let first = reader.receive(&Patience::NONE).ok()?;
    let waited_ms = u64::try_from(now_ms - first.timestamp?).ok()?;
    (waited_ms > UNATTENDED_MS).then(|| {
        format!(
            "queue {name} has no group, and a job has waited for {}; start a worker",
            units::duration(waited_ms)
        )
    })
}

fn overdue(store: &Store, topic: &TopicStatus, now_ms: i64, is_open: bool) -> Option<String> {
    let named = store.named(&topic.name);
    // An error is already that of a topic.
    let page = named
        .list_jobs(&JobFilter::default(), None, 1, &Patience::ENDLESS)
        .ok()?;
    let late_ms = u64::try_from(now_ms - page.jobs.first()?.due_ms?).ok()?;
    let cause = if is_open {
        "it may exceed the topic's max.message.bytes, or lack space; the owner logs the reason"
    } else {
        "no application has the store open"
    };
    (late_ms > OVERDUE_MS).then(|| {
        format!(
            "a scheduled send to topic {} is {} late; {cause}",
            topic.name,
            units::duration(late_ms)
        )
    })
}
