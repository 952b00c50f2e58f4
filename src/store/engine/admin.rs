//! Deletions, the size limit, and the changes of the command.

use std::sync::Arc;

use super::catalog::{Topic, is_internal, log_id, source_of};
use super::declare::{check_group, listed_groups, set_listed};
use super::group::{Group, Mode, Scope};
use super::quota::{self, Share};
use super::receipts::{PlannedSend, Recorder};
use super::work::Work;
use super::{Parts, timers};
use crate::config::{ConfigSet, TopicKind};
use crate::error::{Error, ErrorKind, Result};
use crate::format::group_notes::Marks;
use crate::log::{AppendOptions, WriteDurability};
use crate::manager::CreateOptions;
use crate::store::protocol::receipt::Intent;
use crate::store::protocol::{Admin, Reply};
use crate::store::{Position, Retries};
use crate::types::{Offset, TopicPartition};

pub(super) fn store_limit(parts: &Parts, limit: Option<u64>) -> Result<()> {
    if let Some(limit) = limit {
        crate::io::check_limit(&parts.dir, parts.fs.volume(&parts.dir), limit)?;
    } else if let Some(ring) = parts.manager.logs().iter().find(|log| {
        log.config().kind() == Some(TopicKind::Ring) && log.config().retention_bytes.is_none()
    }) {
        return Err(Error::new(
            ErrorKind::InvalidConfig,
            format!(
                "the ring {} needs the store's size limit; give it one of its own first",
                ring.partition().topic
            ),
        ));
    }
    parts.manager.store_limit(&parts.dir, limit)
}

/// Must precede a change that cannot be repeated. The owner's own calls have no recorder.
pub(super) fn admit(recorder: Option<&Arc<Recorder>>, intent: Intent) -> Result<()> {
    recorder.map_or(Ok(()), |recorder| recorder.admit(|| Ok(intent)))
}

pub(super) fn has_group(parts: &Parts, topic: &str, group: &str) -> Result<bool> {
    for log in parts.catalog.logs_of(topic)? {
        if listed_groups(parts, &log)
            .iter()
            .any(|listed| listed == group)
            || parts.manager.committed_offset(&log, group)?.is_some()
        {
            return Ok(true);
        }
    }
    Ok(false)
}

pub(super) fn check_group_exists(parts: &Parts, topic: &str, group: &str) -> Result<()> {
    has_group(parts, topic, group)?
        .then_some(())
        .ok_or_else(|| {
            Error::invalid_argument(format!(
                "topic {topic} has no group {group}; the status lists its groups"
            ))
        })
}

pub(super) fn delete_topic(
    parts: &Parts,
    name: &str,
    recorder: Option<&Arc<Recorder>>,
) -> Result<()> {
    if let Some((source, group)) = source_of(name)
        && has_group(parts, source, group)?
        && let Some(dead) = parts.catalog.find(name)?
    {
        let topic = parts.catalog.topic(source)?;
        let scope = Scope {
            parts,
            topic: &topic,
            group,
        };
        return discard_dead(scope, dead, recorder);
    }
    // The timers come first, so that a later topic of this name cannot inherit them. Their claims precede the catalog's lock.
    timers::discard_all(parts, name)?;
    delete_with_letters(parts, name, recorder)?;
    timers::discard_all(parts, name)
}

fn delete_with_letters(parts: &Parts, name: &str, recorder: Option<&Arc<Recorder>>) -> Result<()> {
    let (catalog, _no_change) = (&parts.catalog, parts.catalog.block_changes());
    let logs = catalog.logs_of(name)?;
    let Some(first) = logs.first().filter(|_| !is_internal(name)) else {
        return Err(Error::new(
            ErrorKind::UnknownTopicOrPartition,
            format!("there is no topic {name} to delete"),
        ));
    };
    admit(
        recorder,
        Intent::DeleteTopic {
            log_id: log_id(first)?,
            below: None,
        },
    )?;
    // These come first, so that a later topic of this name cannot inherit them.
    for dead in catalog
        .names()
        .iter()
        .filter(|other| source_of(other).is_some_and(|(topic, _)| topic == name))
    {
        if catalog
            .find(dead)?
            .is_some_and(|dead| dead.kind().is_some())
        {
            catalog.delete(dead)?;
        }
    }
    catalog.delete(name)?;
    release_space(parts);
    Ok(())
}

/// Discards the dead jobs of a group that exists. The letters that it has requeued stay, and so does their queue.
fn discard_dead(
    scope: Scope<'_>,
    dead: Arc<Topic>,
    recorder: Option<&Arc<Recorder>>,
) -> Result<()> {
    let manager = &scope.parts.manager;
    let slot = scope.topic.groups.slot(scope.group);
    let mut slot = slot.lock();
    let log = Arc::clone(&dead.logs[0]);
    let end = log.end_offset();
    admit(
        recorder,
        Intent::DeleteTopic {
            log_id: log_id(&log)?,
            below: Some(end),
        },
    )?;
    let needed = match slot.as_mut().map(|group| &mut group.mode) {
        Some(Mode::Parallel(work)) => work
            .discard_failed(scope)
            .and_then(|()| work.discard_letters(scope, end)),
        _ if dead.kind().is_none() => Ok(end),
        _ => {
            let mut work = Work::load(scope, scope.noted()?, dead, false)?;
            if slot.is_none() && !work.jobs.failed().is_empty() {
                work.discard_failed(scope)?;
            }
            work.discard_letters(scope, end)
        }
    }?;
    manager.delete_records(&log, needed)?;
    // Otherwise retention frees the space.
    let _ = manager.remove_segments_below(&log, needed);
    release_space(scope.parts);
    Ok(())
}

fn release_space(parts: &Parts) {
    parts.cursors.clear();
    // Otherwise the background work or the next start removes the files.
    let _ = parts.manager.remove_deleted();
    parts.upkeep.space_changed();
}

pub(super) fn delete_group(
    parts: &Parts,
    name: &str,
    group: &str,
    recorder: Option<&Arc<Recorder>>,
) -> Result<()> {
    let topic = parts.catalog.topic(name)?;
    check_group_exists(parts, name, group)?;
    admit(recorder, Intent::Change)?;
    let offsets: Vec<_> = topic
        .logs
        .iter()
        .map(|log| (log.partition().partition, None))
        .collect();
    reset(
        Scope {
            parts,
            topic: &topic,
            group,
        },
        &offsets,
    )
}

/// Finishes what a group has below these positions, and nothing else. It lowers no offset, so it can be repeated.
fn skip(scope: Scope<'_>, below: &[Position]) -> Result<()> {
    check_group_exists(scope.parts, &scope.topic.name, scope.group)?;
    skip_in(
        scope,
        &mut scope.topic.groups.slot(scope.group).lock(),
        below,
    )
}

/// As [`skip`], for a group that is locked.
pub(super) fn skip_in(
    scope: Scope<'_>,
    slot: &mut Option<Group>,
    below: &[Position],
) -> Result<()> {
    let Scope {
        parts,
        topic,
        group,
    } = scope;
    *slot = None;
    topic.signal.wake();
    let mut stored = Group::load(scope, false)?;
    for &Position { partition, offset } in below {
        let mut logs = topic.logs.iter();
        let lane = logs.position(|log| log.partition().partition == partition);
        let Some(lane) = lane.filter(|lane| offset <= topic.logs[*lane].end_offset()) else {
            let text = format!("{}-{partition} has no offset {offset}", topic.name);
            return Err(Error::new(ErrorKind::OffsetOutOfRange, text));
        };
        let log = &topic.logs[lane];
        if let Mode::Parallel(work) = &mut stored.mode {
            work.skip_below(scope, lane, offset)?;
        } else if parts.manager.committed_offset(log, group)? < Some(offset) {
            parts
                .manager
                .commit_offset(log, group, offset, WriteDurability::Synced)?;
        }
    }
    Ok(())
}

/// Sets or deletes committed offsets, which drops the group's notes in those partitions. A group without any offset is deleted.
fn reset(
    scope @ Scope {
        parts,
        topic,
        group,
    }: Scope<'_>,
    offsets: &[(i32, Option<Offset>)],
) -> Result<()> {
    let (manager, slot) = (&parts.manager, topic.groups.slot(group));
    let (mut slot, _no_change) = (slot.lock(), parts.catalog.block_changes());
    *slot = None;
    topic.signal.wake();
    if offsets.iter().any(|(_, offset)| offset.is_some()) && topic.kind().is_some() {
        check_group(&topic.name, group)?;
        set_listed(parts, topic, group, true)?;
    }
    let marks = scope.marks()?;
    for (partition, offset) in offsets {
        let log = manager.log(&TopicPartition::new(&*topic.name, *partition))?;
        match offset {
            Some(offset) => manager.commit_offset(&log, group, *offset, WriteDurability::Synced)?,
            None => manager.delete_offset(&log, group)?,
        }
    }
    let mut logs = topic.logs.iter();
    let is_deleted = logs.all(|log| matches!(manager.committed_offset(log, group), Ok(None)));
    // The marks are deleted with the offset of the first partition, but they belong to the whole group.
    let marks = if is_deleted { Marks::default() } else { marks };
    if scope.marks()? != marks {
        scope.store_marks(&marks)?.flush()?;
    }
    if is_deleted && source_of(&topic.name).is_none_or(|(_, own)| own != group) {
        set_listed(parts, topic, group, false)?;
        if let Some(dead) = scope
            .dead_letters()?
            .filter(|dead| dead.logs[0].first_unconsumed() == dead.logs[0].end_offset())
        {
            parts.catalog.delete(&dead.name)?;
        }
    }
    parts.upkeep.space_changed();
    Ok(())
}

pub(super) fn requeue(
    parts: &Parts,
    name: &str,
    group: &str,
    recorder: Option<&Arc<Recorder>>,
) -> Result<u64> {
    let topic = parts.catalog.topic(name)?;
    check_group_exists(parts, name, group)?;
    let (scope, slot) = (
        Scope {
            parts,
            topic: &topic,
            group,
        },
        topic.groups.slot(group),
    );
    let mut slot = slot.lock();
    if scope.dead_letters()?.is_none() {
        return Ok(0);
    }
    // Only workers know their policy, so a parallel group is left as it is.
    if slot.is_none() {
        *slot = Some(Group::load(scope, true)?);
    }
    if matches!(
        *slot,
        Some(Group {
            mode: Mode::Ordered(_),
            ..
        })
    ) {
        Group::open(&mut slot, scope, Some(&Retries::default()))?;
    }
    let Some(Group {
        mode: Mode::Parallel(work),
        ..
    }) = &mut *slot
    else {
        return Ok(0);
    };
    let letters = work.dead_letters();
    let count = work.dead_count(scope);
    let intent = if letters.is_empty() {
        Intent::Change
    } else {
        Intent::Requeue {
            below: letters.end,
            count,
        }
    };
    admit(recorder, intent)?;
    work.requeue(scope).map(|()| count)
}

fn create_partition(parts: &Parts, partition: &TopicPartition) -> Result<()> {
    let (manager, _no_change) = (&parts.manager, parts.catalog.block_changes());
    if manager.log(partition).is_err() {
        manager
            .get_or_create_log(partition, &CreateOptions::default())?
            .flush()?;
        parts.catalog.forget(&partition.topic);
    }
    Ok(())
}

pub(super) fn change(
    parts: &Parts,
    name: &str,
    change: &Admin,
    recorder: Option<&Arc<Recorder>>,
) -> Result<Reply> {
    if is_internal(name) {
        let text = format!(
            "{name} is internal to the store; change offsets with `klog groups`, and scheduled sends with `klog jobs`"
        );
        return Err(Error::new(ErrorKind::InvalidTopic, text));
    }
    if let &Admin::Create { partition } = change {
        create_partition(parts, &TopicPartition::new(name, partition))?;
    }
    let (manager, topic) = (&parts.manager, parts.catalog.topic(name)?);
    let log = |partition| manager.log(&TopicPartition::new(name, partition));
    let mut positions = Vec::new();
    match change {
        Admin::Create { .. } => {}
        &Admin::Append {
            partition,
            ref batch,
            only_deletes,
        } => {
            let share = match topic.kind() {
                Some(TopicKind::Table) if only_deletes => Share::Unlimited,
                _ => Share::Plain,
            };
            let _space = quota::claim(manager, &topic, batch.len() as u64, share)?;
            let log = log(partition)?;
            let send = PlannedSend {
                topic: Arc::clone(&topic),
                unkeyed: partition,
                batches: vec![Arc::clone(&log)],
            };
            let witness = recorder.map(|recorder| recorder.witness(vec![send]));
            let options = AppendOptions {
                durability: WriteDurability::Synced,
                ..AppendOptions::default()
            };
            let done =
                log.append_batches_under(&log.config(), batch, &options, witness.as_deref())?;
            positions.push(Position {
                partition,
                offset: done.first_offset,
            });
        }
        Admin::Configure { keys } => {
            let (mut set, mut delete, _no_change) = (
                ConfigSet::topic(),
                Vec::new(),
                parts.catalog.block_changes(),
            );
            for (key, value) in keys {
                match value {
                    Some(value) => set.set(key, value)?,
                    None => delete.push(key.as_str()),
                }
            }
            manager.alter_topic_config(name, &set.topic_overrides()?, &delete)?;
        }
        Admin::Reset { group, offsets } => {
            admit(recorder, Intent::Change)?;
            let scope = Scope {
                parts,
                topic: &topic,
                group,
            };
            reset(scope, offsets)?;
        }
        Admin::Skip { group, below } => {
            let scope = Scope {
                parts,
                topic: &topic,
                group,
            };
            skip(scope, below)?;
        }
        Admin::DeleteRecords { below } => {
            for &Position { partition, offset } in below {
                let log = log(partition)?;
                let offset = manager.delete_records(&log, offset)?;
                let bases: Vec<_> = log
                    .segments()
                    .iter()
                    .map(|segment| segment.base_offset())
                    .collect();
                let whole = bases
                    .into_iter()
                    .chain([log.end_offset()])
                    .rfind(|base| *base <= offset);
                // If retention or compaction is working on the log, the next pass frees the space.
                let _ = manager.remove_segments_below(&log, whole.unwrap_or_default());
                positions.push(Position { partition, offset });
            }
        }
    }
    topic.signal.wake();
    parts.upkeep.space_changed();
    Ok(Reply::Stored(positions))
}
