//! Gathers the status and the metrics.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::Parts;
use super::alerts::{PAUSED, blocker};
use super::catalog::source_of;
use super::group::{Group, Mode, Scope};
use super::jobs::job_state;
use super::read::distance;
use super::views::identity;
use crate::error::Result;
use crate::format::group_notes::Phase;
use crate::format::timer;
use crate::log::Log;
use crate::manager::{GroupOffset, Manager, read_stored_limit};
use crate::store::state::Lane;
use crate::store::{GroupStatus, JobState, Status, TopicStatus};
use crate::types::Offset;

pub(super) fn metrics(parts: &Parts) -> Result<String> {
    let mut text = String::new();
    // Writing to a string cannot fail.
    let _ = status(parts)?.write_metrics(&mut text);
    super::timers::write_metrics(parts, &mut text);
    Ok(text + &crate::service::metrics::text(&parts.manager)?)
}

pub(super) fn status(parts: &Parts) -> Result<Status> {
    parts.catalog.refresh()?;
    let (offsets, mut topics) = (parts.manager.group_offsets(None), Vec::new());
    for name in parts.catalog.names() {
        let mut topic = TopicStatus {
            name,
            ..TopicStatus::default()
        };
        topic.error = describe_topic(parts, &offsets, &mut topic)
            .err()
            .map(|error| error.to_string());
        if topic.partitions > 0 || topic.error.is_some() {
            topics.push(topic);
        }
    }
    // The timers' topic is listed only if it fails.
    let timers = parts.catalog.logs_of(timer::TOPIC).unwrap_or_else(|error| {
        topics.push(TopicStatus {
            name: timer::TOPIC.to_owned(),
            error: Some(error.to_string()),
            ..TopicStatus::default()
        });
        topics.sort_by(|a, b| a.name.cmp(&b.name));
        Vec::new()
    });
    let timer_bytes: u64 = timers.iter().map(|log| log.size_bytes()).sum();
    Ok(Status {
        bytes: parts
            .manager
            .used_bytes()
            .unwrap_or_else(|| topics.iter().map(|topic| topic.bytes).sum::<u64>() + timer_bytes),
        max_bytes: parts
            .limit()
            .or_else(|| read_stored_limit(&*parts.fs, &parts.dir).ok()?),
        owner: (!parts.is_read_only()).then(std::process::id),
        topics,
    })
}

fn describe_topic(
    parts: &Parts,
    offsets: &Result<Vec<GroupOffset>>,
    status: &mut TopicStatus,
) -> Result<()> {
    let Some(topic) = parts.catalog.find(&status.name)? else {
        return Ok(());
    };
    let config = topic.config();
    (status.kind, status.bytes) = (config.kind(), topic.bytes());
    status.partitions = topic.logs.len().try_into().unwrap_or(u32::MAX);
    status.records = topic
        .logs
        .iter()
        .map(|log| count(parts, log, log.start_offset(), log.end_offset()))
        .sum();
    if status.kind.is_some() {
        (status.max_bytes, status.max_age_ms) = (
            config.retention_bytes,
            config.retention_ms.map(i64::unsigned_abs),
        );
    }
    topic.logs[0].dir_health().check()?;
    let committed = offsets
        .as_ref()
        .map_err(Clone::clone)?
        .iter()
        .filter(|at| *at.partition.topic == *topic.name);
    let names: BTreeSet<_> = committed
        .map(|at| &at.group)
        .chain(&config.retention_groups)
        .collect();
    for group in names
        .into_iter()
        .filter(|group| source_of(&topic.name).is_none_or(|(_, own)| own != *group))
    {
        let scope = Scope {
            parts,
            topic: &topic,
            group,
        };
        let loaded = topic
            .groups
            .slot(group)
            .lock()
            .as_ref()
            .map(|group| describe_group(scope, group));
        status.groups.push(loaded.map_or_else(
            || Group::load(scope, false).map(|group| describe_group(scope, &group)),
            Ok,
        )?);
    }
    Ok(())
}

fn describe_group(scope: Scope<'_>, group: &Group) -> GroupStatus {
    let members = group.live_members(scope);
    let mut status = GroupStatus {
        name: scope.group.to_owned(),
        members: members.len() as u64,
        ..GroupStatus::default()
    };
    match &group.mode {
        Mode::Ordered(turn) => {
            for (log, committed) in scope.topic.logs.iter().zip(turn.committed()) {
                add_lag(scope, &mut status, log, *committed, log.end_offset());
            }
            status.waiting = status.lag;
            status.blocked = group.is_paused.then(|| PAUSED.to_owned());
        }
        Mode::Parallel(work) => {
            for (lane, log, end) in work.lanes() {
                let mut unfinished = lane.jobs().filter(|job| job.phase != Phase::Letter);
                let first = unfinished.next().map_or(lane.next(), |job| job.offset);
                add_lag(scope, &mut status, log, first, end);
                status.waiting += count(scope.parts, log, lane.next().max(log.start_offset()), end);
                let now_ms = log.now().0;
                for job in lane.jobs() {
                    match job_state(&job, &members, now_ms) {
                        JobState::Running => status.running += 1,
                        JobState::Delayed => status.delayed += 1,
                        JobState::Dead if job.phase == Phase::Letter && job.offset > first => {
                            status.lag = status.lag.saturating_sub(1);
                        }
                        JobState::Dead => {}
                        JobState::Waiting | JobState::Scheduled => status.waiting += 1,
                    }
                }
            }
            status.dead = work.dead_count(scope);
            status.blocked = blocker(scope, work, group.is_paused);
        }
    }
    status
}

/// How many of a log's records after its committed offset a group of workers has finished.
pub(in crate::store) fn finished_ahead(manager: &Manager, log: &Log, group: &str) -> Result<u64> {
    let noted = manager.noted(log, group)?;
    let Some(committed) = noted.position else {
        return Ok(0);
    };
    let Some(lane) = Lane::load(committed, &noted.notes, &*identity(log)?, log.end_offset()) else {
        return Ok(0);
    };
    let start = committed.max(log.start_offset());
    let read = manager.count_records(log, start..lane.next().max(start))?;
    let unfinished = lane.offsets().filter(|offset| *offset >= start).count();
    Ok(read.saturating_sub(unfinished as u64))
}

/// If a segment cannot be read, all its offsets count.
pub(super) fn count(parts: &Parts, log: &Log, from: Offset, to: Offset) -> u64 {
    let records = parts.manager.count_records(log, from..to);
    records.unwrap_or_else(|_| distance(from, to))
}

fn add_lag(scope: Scope<'_>, status: &mut GroupStatus, log: &Arc<Log>, first: Offset, end: Offset) {
    let first = first.max(log.start_offset());
    status.lag += count(scope.parts, log, first, end);
    if first < end
        && let Ok(Some(record)) = scope.parts.cursors.read_one(log, first, true)
    {
        let age = record
            .timestamp
            .map(|time| log.now().0.saturating_sub(time).max(0).unsigned_abs());
        status.oldest_age_ms = status.oldest_age_ms.max(age);
    }
}
