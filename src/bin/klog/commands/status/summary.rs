//! The status of a store for a person: what needs attention, how full it is, and one table of its topics and groups.

use std::io::Write;
use std::path::Path;

use klog::store::{GroupStatus, Status, TopicStatus};
use klog::unstable::admin;
use klog::unstable::io::{Holder, free_bytes};
use klog::unstable::log::escape;

use crate::attention::Attention;
use crate::output::{units, write_columns};
use crate::store::{finished_records, topics_with_jobs};

const HEADER: [&str; 11] = [
    "TOPIC", "KIND", "RECORDS", "SIZE", "GROUP", "MEMBERS", "WAITING", "RUNNING", "DELAYED",
    "DEAD", "OLDEST",
];

pub(super) fn write(
    out: &mut dyn Write,
    dir: &Path,
    status: &Status,
    attention: &Attention,
) -> std::io::Result<()> {
    if attention.findings.is_empty() {
        writeln!(out, "Nothing needs attention.")?;
    } else {
        writeln!(out, "Needs attention:")?;
    }
    for finding in &attention.findings {
        writeln!(out, "  - {finding}")?;
    }
    writeln!(out, "\nSpace: {}", space(dir, status, attention.full_ratio))?;
    writeln!(out, "Owner: {}\n", owner(dir))?;
    let rows: Vec<_> = topics_with_jobs(status).flat_map(rows_of).collect();
    if rows.is_empty() {
        return writeln!(out, "The store has no topics.");
    }
    write_columns(out, HEADER, &rows.iter().cloned())?;
    if status
        .topics
        .iter()
        .any(|topic| finished_records(topic) > 0)
    {
        writeln!(
            out,
            "\nRECORDS and SIZE include finished jobs until their segment is deleted."
        )?;
    }
    Ok(())
}

fn space(dir: &Path, status: &Status, full_ratio: Option<f64>) -> String {
    let mut parts = Vec::new();
    parts.extend(full_ratio.map(|ratio| format!("{:.0}% full", 100.0 * ratio)));
    parts.push(match status.max_bytes {
        Some(limit) => format!(
            "{} used of {}",
            units::bytes(status.bytes),
            units::bytes(limit)
        ),
        None => format!("{} of records, no size limit", units::bytes(status.bytes)),
    });
    parts.extend(free_bytes(dir).map(|free| format!("{} free on the disk", units::bytes(free))));
    parts.join("; ")
}

fn owner(dir: &Path) -> String {
    match Holder::of(&dir.join(".lock")) {
        Some(holder) => holder.to_string(),
        None if admin::is_held(dir).unwrap_or(false) => super::INVISIBLE_OWNER.to_owned(),
        None => "none; no application has the store open".to_owned(),
    }
}

/// One row for each group, and one for a topic without any. Only the first has the topic's own figures.
fn rows_of(topic: &TopicStatus) -> Vec<[String; 11]> {
    let mut rows: Vec<_> = topic.groups.iter().map(group_row).collect();
    if rows.is_empty() {
        rows.push(std::array::from_fn(|_| "-".to_owned()));
    }
    rows[0][..4].clone_from_slice(&[
        topic.name.clone(),
        topic.kind.map_or("-", klog::TopicKind::name).to_owned(),
        topic.records.to_string(),
        units::bytes(topic.bytes),
    ]);
    rows
}

fn group_row(group: &GroupStatus) -> [String; 11] {
    let mut row: [String; 11] = Default::default();
    row[4..].clone_from_slice(&[
        escape(&group.name),
        group.members.to_string(),
        group.waiting.to_string(),
        group.running.to_string(),
        group.delayed.to_string(),
        group.dead.to_string(),
        group.oldest_age_ms.map_or("-".to_owned(), units::duration),
    ]);
    row
}
