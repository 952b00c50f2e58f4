//! Declares a topic: creates it with its kind and options, or checks them against the topic that exists.
//!
//! The *kind* (queue, ring, history or table) decides which records a topic keeps.
//!
//! A program declares its topics at each start, so a declaration can be repeated. The kind and the number of partitions never
//! change. A topic without a kind, such as one that was copied from a cluster, gets one by its first declaration.

use std::fmt::Display;
use std::sync::Arc;

use super::groups::GROUPS_KEY;
use super::{
    Catalog, Topic, check_group, check_work_group, dead_letter_origin, dead_letters_of, is_internal,
};
use crate::config::{ConfigSet, Declared, TopicKind};
use crate::error::{Error, ErrorKind, Result};
use crate::io::Request;
use crate::log::Log;
use crate::manager::{CreateOptions, History};
use crate::store::owner::context::Context;
use crate::store::owner::sessions::Session;
use crate::store::owner::space::WriteKind;
use crate::store::owner::upkeep::Upkeep;
use crate::store::{Setting, Start, TopicOptions};
use crate::types::{Offset, TopicPartition};

const PARTITIONS_MAX: u32 = 1024;
/// A smaller limit would not hold several segments for each partition.
const PARTITION_BYTES_MIN: u64 = 16 << 10;
/// The `max.message.bytes` of a topic that holds the records of others.
pub(crate) const ANY_RECORD_BYTES: &str = "1073741824";
/// The keys of Kafka that a program may set, because they cannot break the rules of a kind.
const KEYS: [&str; 6] = [
    "compression.type",
    "compression.gzip.level",
    "compression.lz4.level",
    "compression.zstd.level",
    "max.message.bytes",
    "delete.retention.ms",
];

fn invalid(name: &str, what: impl Display) -> Error {
    Error::new(
        ErrorKind::InvalidConfig,
        format!("cannot declare topic {name}: {what}"),
    )
}

/// Without a `kind`, the topic must exist. If it then has no options either, or the store is read-only, nothing is changed.
///
/// `session` is the caller's store handle, which receives any warning about the names or a new group.
pub(crate) fn declare(
    catalog: &Catalog,
    upkeep: &Upkeep,
    session: &Session,
    name: &str,
    kind: Option<TopicKind>,
    options: &TopicOptions,
) -> Result<()> {
    if let Some(topic) = create_or_check(catalog, upkeep, session, name, kind, options)?
        && session.defers_sync()
    {
        start_writers(&catalog.context, &topic);
    }
    Ok(())
}

/// Returns the topic, if it can take sends.
fn create_or_check(
    catalog: &Catalog,
    upkeep: &Upkeep,
    session: &Session,
    name: &str,
    kind: Option<TopicKind>,
    options: &TopicOptions,
) -> Result<Option<Arc<Topic>>> {
    let _no_change = catalog.block_changes();
    catalog.refresh()?;
    let is_lookup =
        catalog.context.is_read_only() || kind.is_none() && *options == TopicOptions::default();
    let known = if is_lookup || kind.is_none() {
        Some(catalog.topic(name)?)
    } else {
        catalog.find(name)?
    };
    let stored_kind = known.as_ref().and_then(|topic| topic.kind());
    if let Some((stored, kind)) = stored_kind.zip(kind)
        && stored != kind
    {
        let what =
            format_args!("it is a {stored}, not a {kind}; declare that, or use another name");
        return Err(invalid(name, what));
    }
    let logs = known.as_ref().map_or(&[][..], |topic| topic.logs());
    let found = logs
        .last()
        .map_or(1, |last| last.partition().partition.unsigned_abs() + 1);
    let partitions = options.partitions.unwrap_or(found);
    // Empty logs without a kind may remain of an interrupted declaration, so this one may choose another partition count.
    let has_records = || logs.iter().any(|log| log.end_offset() > Offset::ZERO);
    if partitions != found && (is_lookup || stored_kind.is_some() || has_records()) {
        let what = format_args!(
            "it has {found} partitions, not {partitions}; declare that, or use another name"
        );
        return Err(invalid(name, what));
    }
    if is_lookup {
        return Ok(known.filter(|_| stored_kind.is_some() && !catalog.context.is_read_only()));
    }
    let Some(kind) = kind.or(stored_kind) else {
        return Err(invalid(name, "its options need a kind"));
    };
    if is_internal(name) || stored_kind.is_none() && dead_letter_origin(name).is_some() {
        let what = "names that start with __ are Kafka's, and the first worker of a group creates TOPIC.dead.GROUP";
        return Err(invalid(name, what));
    }
    let declared = Declared { kind, partitions };
    let set = overrides(&catalog.context, name, declared, options, known.as_deref())?;
    let topic = create(catalog, name, declared, &set)?;
    if stored_kind.is_none() {
        adopt_dead_letters(catalog, &topic)?;
    }
    // A name that rules out workers is no error, because a group may read in order.
    let any_group = (kind == TopicKind::Queue).then_some("GROUP");
    let mut names = options.groups.iter().map(String::as_str).chain(any_group);
    if dead_letter_origin(name).is_none()
        && let Err(error) = names.try_for_each(|group| check_work_group(name, group))
    {
        session.warn("names", error.message());
    }
    // The topic may have a higher limit or a shorter age now.
    upkeep.space_changed();
    let mut groups = options.groups.iter();
    groups.try_for_each(|group| {
        catalog
            .groups()
            .ensure(session, &topic, group, Start::Earliest)
    })?;
    Ok(Some(topic))
}

/// Runs the syncs that must precede this owner's first record in a partition, so that a deferred send does not wait for them.
///
/// A full store or a failure leaves them to the send, because a consumer must still be able to declare its topic.
fn start_writers(context: &Context, topic: &Topic) {
    let space = context.manager().space();
    Log::flush_together(topic.logs(), |_, log| {
        let has_space = || space.refusing(&space.new_log(), 0).is_none();
        if log.lacks_writer() && has_space() {
            let _ = log.start_writer();
        }
    });
}

/// Gives their kind to the dead-letter queues that were copied together with a topic. The application cannot declare them.
fn adopt_dead_letters(catalog: &Catalog, topic: &Topic) -> Result<()> {
    let manager = catalog.context.manager();
    for name in catalog.names() {
        if let Some((origin, group)) = dead_letter_origin(&name)
            && origin == topic.name()
            && catalog.logs_of(&name).is_ok_and(|logs| logs.len() == 1)
            && manager
                .committed_offset(topic.first_log(), group)?
                .is_some()
        {
            ensure_dead_letters(catalog, topic, group)?;
        }
    }
    Ok(())
}

/// Checks the options, and returns the configuration keys to set for them.
fn overrides(
    context: &Context,
    name: &str,
    Declared { kind, partitions }: Declared,
    options: &TopicOptions,
    known: Option<&Topic>,
) -> Result<ConfigSet> {
    if !(1..=PARTITIONS_MAX).contains(&partitions) {
        let what = format_args!("it must have 1 to {PARTITIONS_MAX} partitions, not {partitions}");
        return Err(invalid(name, what));
    }
    let mut set = ConfigSet::topic();
    let stored = known
        .map(Topic::config)
        .filter(|config| config.kind().is_some());
    for (key, value) in &options.config {
        if !KEYS.contains(&key.as_str()) {
            let what = format!(
                "a store does not take the key {key}, only {}",
                KEYS.join(", ")
            );
            return Err(invalid(name, what));
        }
        set.set(key, value)?;
    }
    let least = u64::from(partitions) * PARTITION_BYTES_MIN;
    if let Some(limit) = options.max_bytes.or(None).filter(|limit| *limit < least) {
        let what = format_args!("its size limit is {limit} bytes; use at least {least}");
        return Err(invalid(name, what));
    }
    let own_limit = options
        .max_bytes
        .or(stored.as_ref().and_then(|config| config.retention_bytes));
    if kind == TopicKind::Ring && own_limit.or(context.limit()).is_none() {
        return Err(invalid(
            name,
            "a ring needs a size limit; give it one, or the store",
        ));
    }
    for (key, setting) in [
        ("retention.bytes", options.max_bytes),
        ("retention.ms", options.max_age_ms),
    ] {
        // The limits of an undeclared topic are not kept, because they meant something else: they held for each partition, and
        // could spare unread records.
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
    // A topic that becomes a queue must keep its records for the groups that have consumed it so far.
    if known.is_some() && stored.is_none() {
        let committed = context.manager().group_offsets(None)?.into_iter();
        added.extend(
            committed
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
fn create(
    catalog: &Catalog,
    name: &str,
    declared: Declared,
    set: &ConfigSet,
) -> Result<Arc<Topic>> {
    let overrides = set.topic_overrides()?;
    let manager = catalog.context.manager();
    let store_kind = || manager.declare_topic(name, declared, &overrides);
    if catalog
        .find(name)?
        .is_none_or(|topic| topic.kind().is_none())
    {
        catalog.complete_deletions()?;
        create_partitions(catalog, name, declared, store_kind)?;
    } else {
        store_kind()?;
    }
    catalog.topic(name)
}

/// Durably gives a topic without a kind exactly the declared partitions, and then its kind. Any other partitions are empty, and are
/// deleted.
fn create_partitions(
    catalog: &Catalog,
    name: &str,
    declared: Declared,
    store_kind: impl Fn() -> Result<()>,
) -> Result<()> {
    let manager = catalog.context.manager();
    let before = catalog.logs_of(name)?;
    let count = declared.partitions.cast_signed();
    if !before
        .iter()
        .map(|log| log.partition().partition)
        .eq(0..count)
    {
        catalog.forget(name);
    }
    // A single new partition cannot be missing where its kind is found, so its first flush stores both.
    let is_stored_at_once = before.is_empty() && count == 1;
    let create_all = || {
        for log in before
            .iter()
            .filter(|log| log.partition().partition >= count)
        {
            manager.delete_log(log.partition())?;
        }
        let logs = (0..count).map(|number| {
            let partition = TopicPartition::new(name, number);
            let initial = declared.kind.initial_overrides();
            manager.get_or_create_with(
                &partition,
                &CreateOptions::default(),
                Some(&initial),
                History::Unknown,
            )
        });
        let logs = logs.collect::<Result<Vec<_>>>()?;
        for log in &logs {
            match log.store_first_epoch() {
                // The first send stores it then.
                Err(e) if e.lacks_space() => break,
                stored => stored?,
            }
        }
        if is_stored_at_once {
            store_kind()?;
        }
        logs.iter().try_for_each(|log| log.flush())
    };
    if let Err(error) = create_all() {
        // A failed declaration of a new topic leaves nothing behind, if that is still possible.
        if before.is_empty() {
            let _ = catalog.delete(name);
        }
        return Err(error);
    }
    if is_stored_at_once {
        return Ok(());
    }
    if declared.kind == TopicKind::Queue {
        // A copy of a cluster's topic lacks the offsets of its transaction markers, which must not count as jobs.
        let is_copy = |log: &&Arc<Log>| log.topic_id().is_some() && log.size_bytes() > 0;
        for log in before.iter().filter(is_copy) {
            manager.note_gaps(log)?;
        }
    }
    store_kind()
}

/// Returns the dead-letter queue of a group, which is created even in a full store, because the workers are what frees space.
pub(crate) fn ensure_dead_letters(
    catalog: &Catalog,
    topic: &Topic,
    group: &str,
) -> Result<Arc<Topic>> {
    let name = dead_letters_of(topic.name(), group);
    let _no_change = catalog.block_changes();
    if let Some(dead) = catalog.find(&name)?.filter(|dead| dead.kind().is_some()) {
        return Ok(dead);
    }
    let mut set = ConfigSet::topic();
    set.set(GROUPS_KEY, group)?;
    if catalog
        .logs_of(&name)?
        .iter()
        .any(|log| log.partition().partition > 0)
    {
        let what =
            "it has several partitions, so it cannot take the dead letters; use another group";
        return Err(invalid(&name, what));
    }
    // It takes any record of its topic, with more headers.
    set.set("max.message.bytes", ANY_RECORD_BYTES)?;
    let is_of_topic = |other: &String| {
        dead_letter_origin(other).is_some_and(|(origin, _)| origin == topic.name())
    };
    let is_first = !catalog
        .names()
        .iter()
        .any(|other| *other != name && is_of_topic(other));
    ensure_own_topic(catalog, &name, TopicKind::Queue, &set, is_first)
}

/// Creates a topic of one partition that the store itself needs, if possible even when the store is full.
///
/// `is_vital` says that the store could not be emptied without it. Any other must leave the last of the reserve to the tombstones.
pub(crate) fn ensure_own_topic(
    catalog: &Catalog,
    name: &str,
    kind: TopicKind,
    set: &ConfigSet,
    is_vital: bool,
) -> Result<Arc<Topic>> {
    let manager = catalog.context.manager();
    let declared = Declared {
        kind,
        partitions: 1,
    };
    let create = || create(catalog, name, declared, set);
    // An *essential* write may use the *headroom*, the space that a full store keeps for compaction, segment rolls and checkpoints.
    // That is allowed only while a few rolls still fit afterwards.
    let lacks_headroom = manager
        .usage()
        .is_some_and(|usage| usage.taken + 4 * usage.budget.roll_bytes() > usage.upkeep_ceiling());
    let request = Request {
        rank: WriteKind::Settles.rank(false),
        ..manager.space().new_log()
    };
    if lacks_headroom || !is_vital && manager.space().refusing(&request, 0).is_some() {
        create()
    } else {
        manager.essential(create)
    }
}
