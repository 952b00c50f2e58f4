//! Declares topics and creates groups.

use std::sync::Arc;

use super::catalog::{Topic, dead_letters_of, is_internal, source_of};
use super::read::{distance, start_of};
use super::{Parts, Session};
use crate::config::{ConfigSet, Declared, TopicKind};
use crate::error::{Error, ErrorKind, Result};
use crate::format::names::check_topic;
use crate::log::Log;
use crate::manager::CreateOptions;
use crate::store::{Setting, Start, TopicOptions};
use crate::types::{Offset, TopicPartition};

const PARTITIONS_MAX: u32 = 1024;
/// A smaller limit would not hold several segments for each partition.
const PARTITION_BYTES_MIN: u64 = 16 << 10;
/// Bounds the configuration file of a topic other than a queue, where short-lived groups cost nothing else and may never be deleted.
const LISTED_GROUPS_MAX: usize = 100;
/// The `max.message.bytes` of a topic that holds the records of others.
pub(super) const ANY_RECORD_BYTES: &str = "1073741824";
const GROUPS_KEY: &str = "klog.retention.groups";
/// The keys that cannot break the rules of a kind.
const KEYS: [&str; 6] = [
    "compression.type",
    "compression.gzip.level",
    "compression.lz4.level",
    "compression.zstd.level",
    "max.message.bytes",
    "delete.retention.ms",
];

fn invalid(name: &str, what: impl std::fmt::Display) -> Error {
    Error::new(
        ErrorKind::InvalidConfig,
        format!("cannot declare topic {name}: {what}"),
    )
}

/// A group's name becomes part of a topic's.
pub(super) fn check_group(topic: &str, group: &str) -> Result<()> {
    if check_topic(group).is_err() {
        return Err(Error::invalid_argument(format!(
            "invalid group name {group:?}: use 1 to 249 of a-z, A-Z, 0-9, '.', '_' and '-'"
        )));
    }
    if source_of(topic).is_some_and(|(_, own)| own == group) {
        return Err(Error::invalid_argument(format!(
            "{topic} has the dead letters of group {group}; read it without a group, requeue them, or delete the topic"
        )));
    }
    Ok(())
}

pub(super) fn declare(
    parts: &Parts,
    session: &Session,
    name: &str,
    kind: Option<TopicKind>,
    options: &TopicOptions,
) -> Result<()> {
    let catalog = &parts.catalog;
    let _no_change = catalog.block_changes();
    catalog.refresh()?;
    let is_lookup = parts.is_read_only() || kind.is_none() && *options == TopicOptions::default();
    let known = if is_lookup || kind.is_none() {
        Some(catalog.topic(name)?)
    } else {
        catalog.find(name)?
    };
    let stored = known.as_ref().and_then(|topic| topic.kind());
    if let Some((stored, kind)) = stored.zip(kind).filter(|(stored, kind)| stored != kind) {
        return Err(invalid(
            name,
            format_args!("it is a {stored}, not a {kind}; declare that, or use another name"),
        ));
    }
    let logs = known.as_ref().map_or(&[][..], |topic| &topic.logs);
    let found = logs
        .last()
        .map_or(1, |last| last.partition().partition.unsigned_abs() + 1);
    let partitions = options.partitions.unwrap_or(found);
    // Empty logs without a kind may remain of a declaration that was interrupted.
    if partitions != found
        && (is_lookup || stored.is_some() || logs.iter().any(|log| log.end_offset() > Offset::ZERO))
    {
        return Err(invalid(
            name,
            format_args!(
                "it has {found} partitions, not {partitions}; declare that, or use another name"
            ),
        ));
    }
    if is_lookup {
        return Ok(());
    }
    let declared = Declared {
        kind: kind
            .or(stored)
            .ok_or_else(|| invalid(name, "its options need a kind"))?,
        partitions,
    };
    if is_internal(name) || stored.is_none() && source_of(name).is_some() {
        return Err(invalid(
            name,
            "names that start with __ are Kafka's, and the first worker of a group creates TOPIC.dead.GROUP",
        ));
    }
    let set = changes(parts, name, declared, options, known.as_deref())?;
    let topic = create(parts, name, declared, &set)?;
    if stored.is_none() {
        adopt_dead_letters(parts, &topic)?;
    }
    parts.upkeep.space_changed();
    options
        .groups
        .iter()
        .try_for_each(|group| ensure_group(parts, session, &topic, group, Start::Earliest))
}

/// Gives their kind to the dead-letter queues that were copied together with a topic. The application cannot declare them.
fn adopt_dead_letters(parts: &Parts, topic: &Topic) -> Result<()> {
    for name in parts.catalog.names() {
        if let Some((_, group)) = source_of(&name).filter(|(source, _)| *source == topic.name)
            && parts
                .catalog
                .logs_of(&name)
                .is_ok_and(|logs| logs.len() == 1)
            && parts
                .manager
                .committed_offset(&topic.logs[0], group)?
                .is_some()
        {
            ensure_dead_letters(parts, topic, group)?;
        }
    }
    Ok(())
}

/// Checks the options, and returns the overrides to set.
fn changes(
    parts: &Parts,
    name: &str,
    Declared { kind, partitions }: Declared,
    options: &TopicOptions,
    known: Option<&Topic>,
) -> Result<ConfigSet> {
    if !(1..=PARTITIONS_MAX).contains(&partitions) {
        return Err(invalid(
            name,
            format_args!("it must have 1 to {PARTITIONS_MAX} partitions, not {partitions}"),
        ));
    }
    let (mut set, stored) = (
        ConfigSet::topic(),
        known
            .map(Topic::config)
            .filter(|config| config.kind().is_some()),
    );
    for (key, value) in &options.config {
        if !KEYS.contains(&key.as_str()) {
            return Err(invalid(
                name,
                format_args!(
                    "a store does not take the key {key}, only {}",
                    KEYS.join(", ")
                ),
            ));
        }
        set.set(key, value)?;
    }
    let least = u64::from(partitions) * PARTITION_BYTES_MIN;
    if let Some(limit) = options.max_bytes.or(None).filter(|limit| *limit < least) {
        return Err(invalid(
            name,
            format_args!("its size limit is {limit} bytes; use at least {least}"),
        ));
    }
    if kind == TopicKind::Ring
        && options
            .max_bytes
            .or(stored.as_ref().and_then(|config| config.retention_bytes))
            .or(parts.limit())
            .is_none()
    {
        return Err(invalid(
            name,
            "a ring needs a size limit; give it one, or the store",
        ));
    }
    // The limits of an undeclared topic meant something else: they held for each partition, and could spare unread records.
    for (key, setting) in [
        ("retention.bytes", options.max_bytes),
        ("retention.ms", options.max_age_ms),
    ] {
        if setting != Setting::Keep || stored.is_none() {
            set.set(key, &setting.or(None).map_or(-1, i128::from).to_string())?;
        }
    }
    options
        .groups
        .iter()
        .try_for_each(|group| check_group(name, group))?;
    let mut groups = known
        .map(|topic| topic.config().retention_groups.clone())
        .unwrap_or_default();
    let mut added = options.groups.clone();
    if known.is_some() && stored.is_none() {
        added.extend(
            parts
                .manager
                .group_offsets(None)?
                .into_iter()
                .filter(|at| &*at.partition.topic == name)
                .map(|at| at.group),
        );
    }
    for group in added {
        if kind == TopicKind::Queue && !groups.contains(&group) {
            groups.push(group);
            set.set(GROUPS_KEY, &groups.join(","))?;
        }
    }
    Ok(set)
}

/// Stores the kind only once all partitions are durable. Until then the store does not write to them.
fn create(parts: &Parts, name: &str, declared: Declared, set: &ConfigSet) -> Result<Arc<Topic>> {
    let (manager, catalog, overrides) = (&parts.manager, &parts.catalog, set.topic_overrides()?);
    if catalog
        .find(name)?
        .is_none_or(|topic| topic.kind().is_none())
    {
        catalog.complete_deletions()?;
        let (before, count) = (catalog.logs_of(name)?, declared.partitions.cast_signed());
        if !before
            .iter()
            .map(|log| log.partition().partition)
            .eq(0..count)
        {
            catalog.forget(name);
        }
        let create = || {
            for log in before
                .iter()
                .filter(|log| log.partition().partition >= count)
            {
                manager.delete_log(log.partition())?;
            }
            let logs = (0..count).map(|number| {
                manager.get_or_create_with(
                    &TopicPartition::new(name, number),
                    &CreateOptions::default(),
                    Some(&declared.kind.initial_overrides()),
                )
            });
            logs.collect::<Result<Vec<_>>>()?
                .iter()
                .try_for_each(|log| log.flush())
        };
        create().inspect_err(|_| drop(before.is_empty().then(|| catalog.delete(name))))?;
        // A copy of a cluster's topic lacks the offsets of its transaction markers, which must not count as jobs.
        let is_copy = |log: &&Arc<Log>| log.topic_id().is_some() && log.size_bytes() > 0;
        for log in before.iter().filter(is_copy) {
            if declared.kind == TopicKind::Queue {
                manager.note_gaps(log)?;
            }
        }
    }
    manager.declare_topic(name, declared, &overrides)?;
    catalog.topic(name)
}

/// The groups that a topic lists in its configuration, which outlasts a loss of the committed offsets.
pub(super) fn listed_groups(parts: &Parts, log: &Log) -> Vec<String> {
    let config = log.config();
    match config.kind() {
        Some(TopicKind::Queue) | None => config.retention_groups.clone(),
        Some(_) => parts.manager.store_groups(&log.partition().topic),
    }
}

/// Adds a group to the list of a declared topic, or removes it. A queue keeps its records for the listed groups.
pub(super) fn set_listed(parts: &Parts, topic: &Topic, group: &str, is_listed: bool) -> Result<()> {
    let _no_change = parts.catalog.block_changes();
    let mut groups = listed_groups(parts, &topic.logs[0]);
    if groups.iter().any(|listed| listed == group) == is_listed {
        return Ok(());
    }
    groups.retain(|listed| listed != group);
    groups.extend(is_listed.then(|| group.to_owned()));
    match topic.kind() {
        None => Ok(()),
        Some(TopicKind::Queue) => {
            let mut set = ConfigSet::topic();
            set.set(GROUPS_KEY, &groups.join(","))?;
            parts
                .manager
                .alter_topic_config(&topic.name, &set.topic_overrides()?, &[])
        }
        Some(_) if is_listed && groups.len() > LISTED_GROUPS_MAX => Ok(()),
        Some(_) => match parts.manager.set_store_groups(&topic.name, &groups) {
            // A full disk must not keep consumers out. The next subscription tries again.
            Err(e) if is_listed && e.lacks_space() => Ok(()),
            stored => stored,
        },
    }
}

/// Durably gives a group a position in each partition. A group exists while it has any, or is listed.
///
/// `start` applies only to a group that is not listed. A listed group without a position has lost it, and restarts at the earliest
/// record. So a group is listed before it has its positions only if that is where it starts anyway.
pub(super) fn ensure_group(
    parts: &Parts,
    session: &Session,
    topic: &Topic,
    group: &str,
    start: Start,
) -> Result<()> {
    let _no_change = parts.catalog.block_changes();
    topic
        .logs
        .iter()
        .try_for_each(|log| log.sync_inherited_dir())?;
    let was_listed = listed_groups(parts, &topic.logs[0])
        .iter()
        .any(|listed| listed == group);
    if start == Start::Earliest {
        // Retention must not delete the first records meanwhile.
        set_listed(parts, topic, group, true)?;
    }
    let from = if was_listed { Start::Earliest } else { start };
    let mut offsets = None;
    for log in &topic.logs {
        if parts.manager.committed_offset(log, group)?.is_none() {
            offsets = Some(parts.manager.commit_noted(
                log,
                group,
                Some(start_of(log, from)?),
                &[],
            )?);
        }
    }
    if let Some(offsets) = offsets {
        offsets.flush()?;
        if from != start {
            parts.warnings.warn(format_args!(
                "group {group} of topic {} exists but lacks a committed offset, so it restarts at the earliest record; \
                 finished records may be repeated",
                topic.name
            ));
        } else if start == Start::Earliest && topic.kind() == Some(TopicKind::Queue) {
            warn_of_finished(parts, session, topic, group)?;
        }
    }
    set_listed(parts, topic, group, true)
}

/// A new group may be an old one under another name, whose jobs would silently run again.
fn warn_of_finished(parts: &Parts, session: &Session, topic: &Topic, group: &str) -> Result<()> {
    let mut count = 0;
    for log in &topic.logs {
        let mut furthest = log.start_offset();
        for other in listed_groups(parts, log) {
            let committed = parts.manager.committed_offset(log, &other)?;
            furthest = furthest.max(committed.unwrap_or(furthest));
        }
        count += distance(log.start_offset(), furthest);
    }
    if count > 0 {
        let text = format_args!(
            "the new group {group} of topic {} starts with {count} records that other groups have finished; \
             to skip those, delete the group and create it at a later start",
            topic.name
        );
        session.warn("new-group", text);
    }
    Ok(())
}

/// Returns the dead-letter queue of a group, which is created even in a full store, because the workers are what frees space.
pub(super) fn ensure_dead_letters(parts: &Parts, topic: &Topic, group: &str) -> Result<Arc<Topic>> {
    let (name, _no_change) = (
        dead_letters_of(&topic.name, group),
        parts.catalog.block_changes(),
    );

    if let Some(dead) = parts
        .catalog
        .find(&name)?
        .filter(|dead| dead.kind().is_some())
    {
        return Ok(dead);
    }
    let mut set = ConfigSet::topic();
    set.set(GROUPS_KEY, group)?;
    if parts
        .catalog
        .logs_of(&name)?
        .iter()
        .any(|log| log.partition().partition > 0)
    {
        return Err(invalid(
            &name,
            "it has several partitions, so it cannot take the dead letters; use another group",
        ));
    }
    // It takes any record of its source, with more headers.
    set.set("max.message.bytes", ANY_RECORD_BYTES)?;
    create_own(parts, &name, TopicKind::Queue, &set)
}

/// Creates a topic that the store itself needs, if possible even when the store is full.
pub(super) fn create_own(
    parts: &Parts,
    name: &str,
    kind: TopicKind,
    set: &ConfigSet,
) -> Result<Arc<Topic>> {
    let declared = Declared {
        kind,
        partitions: 1,
    };
    let create = || create(parts, name, declared, set);
    if parts.manager.usage().is_some_and(|usage| {
        usage.taken + 4 * usage.budget.roll_bytes() > usage.budget.upkeep_ceiling() + usage.excess
    }) {
        return create();
    }
    parts.manager.essential(create)
}

/// Fails unless the name of the group's dead-letter queue is valid and leads back to it.
pub(super) fn check_work_group(topic: &str, group: &str) -> Result<()> {
    let name = dead_letters_of(topic, group);
    if check_topic(&name).is_err() || source_of(&name) != Some((topic, group)) {
        return Err(Error::invalid_argument(format!(
            "group {group} cannot work on {topic}: its dead letters would go to {name}, which is too long or has \"dead\" twice"
        )));
    }
    Ok(())
}
