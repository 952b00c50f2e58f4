//! The positions in all partitions of `__consumer_offsets`, which are replayed at first use. A position in such a partition is called
//! *logged*, as opposed to one in a group file.
//!
//! The store is locked after the manager's locks and before those of a log.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::DerefMut;
use std::sync::{Arc, Weak};

use super::GroupOffset;
use super::files::Files;
use super::position::ConsumedLog;
use super::shard::Shard;
use crate::error::{Error, ErrorKind, Result};
use crate::format::group_file::Slot;
use crate::format::group_notes::first_set_aside;
use crate::format::offset_commit::{Metadata, OFFSETS_TOPIC};
use crate::format::partitioner::partition_for_group;
use crate::io::FileSystem;
use crate::io::sync::Mutex;
use crate::log::{Consumers, DirHealth, Log};
use crate::manager::for_store::keeper::has_dead_letters;
use crate::manager::for_store::notes::Noted;
use crate::manager::topics::BrokerOffsets;
use crate::types::{Offset, TimestampMs, TopicPartition};

pub(super) struct Store {
    state: Mutex<State>,
    /// Offsets logs that were loaded or created since the state was last locked.
    arrived: Mutex<BTreeMap<i32, Weak<Log>>>,
}

pub(in crate::manager) struct State {
    /// What a broker's metadata says about the offsets topic. `None` without such metadata.
    broker: Option<BrokerOffsets>,
    failed: BTreeMap<i32, FailedShard>,
    /// The offsets logs and their shards, by partition number.
    shards: BTreeMap<i32, (Weak<Log>, Shard)>,
    /// The partition count that was inferred without metadata.
    inferred: Option<i32>,
    /// Why the partition count cannot be inferred: an offline directory may hold more partitions.
    partitions_unknown: Option<Error>,
    files: Files,
    /// The logs that this manager has created while the offsets log was, or may have been, offline.
    created_without_offsets: BTreeSet<TopicPartition>,
}

/// A partition of the offsets topic that failed to load.
pub(super) struct FailedShard {
    pub(super) error: Error,
    /// The state of its log directory.
    pub(super) health: Arc<DirHealth>,
}

impl FailedShard {
    fn is_online(&self) -> bool {
        self.health.check().is_ok()
    }
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Store").finish_non_exhaustive()
    }
}

impl Store {
    pub(super) fn new(fs: &Arc<dyn FileSystem>) -> Self {
        let state = State {
            broker: None,
            failed: BTreeMap::new(),
            shards: BTreeMap::new(),
            inferred: None,
            partitions_unknown: None,
            files: Files::new(fs),
            created_without_offsets: BTreeSet::new(),
        };
        Self {
            state: Mutex::new(state),
            arrived: Mutex::default(),
        }
    }

    /// Adds a partition of the offsets topic. Never waits for a commit.
    pub(super) fn add(&self, log: &Arc<Log>) {
        self.arrived
            .lock()
            .insert(log.partition().partition, Arc::downgrade(log));
    }

    /// Locks the state, and first adds the offsets logs that have arrived.
    pub(super) fn lock(&self) -> impl DerefMut<Target = State> {
        let mut state = self.state.lock();
        while let Some((number, log)) = self.arrived.lock().pop_first() {
            state.failed.remove(&number);
            state.shards.insert(number, (log, Shard::default()));
            state.inferred = None;
        }
        state
    }
}

impl Consumers for Store {
    fn rewind_to_end(&self, log: &Log) -> Result<()> {
        let mut state = self.lock();
        state.rewind(log.partition(), Some((log, log.end_offset())))
    }

    fn position(&self, log: &Log, group: &str) -> Result<Option<Offset>> {
        self.lock().position(log, group)
    }

    /// The lowest offset of a job that a group of the log has set aside as dead. A group whose state cannot be read has no known dead job,
    /// and must not stop retention.
    fn first_dead_job(&self, log: &Log) -> Option<Offset> {
        // The `max_age` of a dead-letter queue is meant for dead jobs.
        if has_dead_letters(log) {
            return None;
        }
        let mut state = self.lock();
        let mut groups = Vec::new();
        for (offsets, shard) in state.shards() {
            if shard.catch_up(&offsets).is_ok()
                && let Some(committed) = shard.table().get(log.partition())
            {
                groups.extend(committed.keys().cloned());
            }
        }
        let first_of = |group: &String| {
            let noted = state.noted(log, group).ok()?;
            first_set_aside(noted.position?, &noted.notes, log.start_offset())
        };
        groups.iter().filter_map(first_of).min()
    }

    /// The group's position, after syncing the commit that it comes from. A read-only manager syncs nothing.
    fn durable_position(&self, log: &Log, group: &str) -> Result<Option<Offset>> {
        let mut state = self.lock();
        if let Some((position, _)) = state.file_position(log, group)? {
            if !log.has_read_only_manager() {
                state.files.sync(log, group)?;
            }
            return Ok(position);
        }
        let position = state.logged_position(log, group)?;
        if position.is_some() && !log.has_read_only_manager() {
            let (offsets, _) = state.shard_of(group)?;
            drop(state);
            offsets.essential(|| offsets.flush())?;
        }
        Ok(position)
    }
}

impl State {
    pub(super) fn set_broker(&mut self, broker: Option<BrokerOffsets>) {
        self.broker = broker;
    }

    pub(super) fn add_failed(&mut self, number: i32, shard: FailedShard) {
        self.failed.insert(number, shard);
    }

    pub(super) fn set_partitions_unknown(&mut self, reason: Error) {
        self.partitions_unknown = Some(reason);
    }

    pub(super) fn check_partitions_known(&self) -> Result<()> {
        self.partitions_unknown.clone().map_or(Ok(()), Err)
    }

    /// Whether a partition of the offsets topic is, or may be, in an offline directory.
    pub(super) fn has_offline_partition(&mut self) -> bool {
        self.partitions_unknown.is_some()
            || self.failed.values().any(|failed| !failed.is_online())
            || self.shards().any(|(offsets, _)| !offsets.is_online())
    }

    /// Whether other brokers may hold replicas of the offsets topic.
    pub(super) fn is_shared(&self) -> bool {
        self.broker.is_some_and(|broker| broker.is_shared)
    }

    pub(super) fn check_not_shared(&self) -> Result<()> {
        if !self.is_shared() {
            return Ok(());
        }
        let text = format!(
            "cannot change {OFFSETS_TOPIC} in one broker of several; use kafka-consumer-groups"
        );
        Err(Error::new(ErrorKind::Unsupported, text))
    }

    pub(super) fn files(&mut self) -> &mut Files {
        &mut self.files
    }

    pub(super) fn add_created_without_offsets(&mut self, partition: &TopicPartition) {
        self.created_without_offsets.insert(partition.clone());
    }

    pub(super) fn is_created_without_offsets(&self, partition: &TopicPartition) -> bool {
        self.created_without_offsets.contains(partition)
    }

    /// Whether no partition of the offsets topic is known.
    pub(super) fn is_empty(&self) -> bool {
        self.shards.is_empty() && self.failed.is_empty() && self.broker.is_none()
    }

    /// Forgets a deleted partition of the offsets topic.
    pub(super) fn prune(&mut self) {
        self.shards
            .retain(|_, (log, _)| log.upgrade().is_some_and(|log| !log.is_deleted()));
        self.inferred = None;
    }

    /// The partitions that are still open, not yet brought up to date.
    pub(super) fn shards(&mut self) -> impl Iterator<Item = (Arc<Log>, &mut Shard)> {
        let all = self.shards.values_mut();
        all.filter_map(|(log, shard)| Some((log.upgrade().filter(|log| !log.is_deleted())?, shard)))
    }

    /// The partition count of the offsets topic. Without a broker's metadata, it is taken to be the number of partitions that were found.
    /// That fails unless every stored group is in the partition that this count assigns to it.
    fn partitions(&mut self) -> Result<i32> {
        let known = self.broker.map(|broker| broker.partitions);
        if let Some(count) = known.or(self.inferred) {
            return Ok(count);
        }
        self.check_partitions_known()?;
        let count = i32::try_from(self.shards.len() + self.failed.len()).unwrap_or(i32::MAX);
        for (log, shard) in self.shards() {
            shard.catch_up(&log)?;
            let number = log.partition().partition;
            let mut groups = shard.table().values().flat_map(BTreeMap::keys);
            if number >= count || groups.any(|group| partition_for_group(group, count) != number) {
                return Err(Error::new(
                    ErrorKind::InvalidPartitions,
                    format!(
                        "{} does not belong to a topic of {count} partitions; open all log directories, with the \
                         broker's metadata",
                        log.partition()
                    ),
                ));
            }
        }
        self.inferred = Some(count);
        Ok(count)
    }

    /// The offsets log that stores a group, and its shard, with all records replayed.
    pub(super) fn shard_of(&mut self, group: &str) -> Result<(Arc<Log>, &mut Shard)> {
        let number = partition_for_group(group, self.partitions()?);
        let place = || format!("group {group} is stored in {OFFSETS_TOPIC}-{number}");
        if let Some(failed) = self.failed.get(&number) {
            return Err(failed.error.clone().context(place()));
        }
        let found = self.shards.get_mut(&number);
        let Some((log, shard)) = found.and_then(|(log, shard)| Some((log.upgrade()?, shard)))
        else {
            let text = format!("{}, which is not in the open log directories", place());
            return Err(Error::new(ErrorKind::UnknownTopicOrPartition, text));
        };
        log.check_open()?;
        shard.catch_up(&log)?;
        Ok((log, shard))
    }

    /// The group's position: from its group file if that decides, or else from `__consumer_offsets`.
    pub(super) fn position(&mut self, log: &Log, group: &str) -> Result<Option<Offset>> {
        match self.file_position(log, group)? {
            Some((position, _)) => Ok(position),
            None => self.logged_position(log, group),
        }
    }

    /// The group's position and its notes. The *head* note, which says how far the group has read, belongs to one commit in the offsets
    /// log. It is left out unless the position is exactly that commit's.
    pub(in crate::manager) fn noted(&mut self, log: &Log, group: &str) -> Result<Noted> {
        let position = self.position(log, group)?;
        if self.is_empty() {
            return Ok(Noted {
                position,
                ..Noted::default()
            });
        }
        let is_in_file = self.file_position(log, group)?.is_some();
        let (_, shard) = self.shard_of(group)?;
        let commit = shard
            .get(log.partition(), group)
            .filter(|entry| !is_in_file && Some(entry.commit.offset) == position);
        let commit_at = commit.map(|entry| entry.at);
        let notes = shard.notes().read(log.partition(), group, commit_at);
        Ok(Noted { position, notes })
    }

    /// As [`Self::noted`], but as it was last written. It does no I/O, so that an assertion changes no simulated run.
    #[cfg(debug_assertions)]
    pub(super) fn last_noted(&self, log: &Log, group: &str) -> Option<Noted> {
        self.shards.values().find_map(|(_, shard)| {
            let entry = shard.get(log.partition(), group)?;
            let notes = shard.notes().read(log.partition(), group, Some(entry.at));
            Some(Noted {
                position: Some(entry.commit.offset),
                notes,
            })
        })
    }

    /// The position in a group's file, and the commit that it comes from.
    ///
    /// The outer `None` means that `__consumer_offsets` decides: the file has no commit, or a Kafka client has committed later. The inner
    /// `None` means that the file's commit has deleted the position.
    pub(super) fn file_position(
        &mut self,
        log: &Log,
        group: &str,
    ) -> Result<Option<(Option<Offset>, Slot)>> {
        match self.files.read(log, group)? {
            Some(slot) if self.foreign_commit_time(log, group) <= Some(slot.time) => {
                Ok(Some((self.slot_position(log, group, &slot)?, slot)))
            }
            _ => Ok(None),
        }
    }

    /// The position for the commit that was just read from a group's file.
    fn slot_position(&mut self, log: &Log, group: &str, slot: &Slot) -> Result<Option<Offset>> {
        let mut consumed = ConsumedLog::new(log);
        let Some(position) = self.files.position(log, &mut consumed, group, slot)? else {
            return Ok(None);
        };
        if !consumed.has_lost_writer(slot)? {
            return Ok(Some(position));
        }
        // The log's writer history is corrupt, so a truncation since the commit cannot be ruled out: it cannot change the file of a running
        // consumer. A truncation does lower the copy in `__consumer_offsets`, though. So fall back to that copy, which repeats records
        // instead of skipping them.
        let copy = self.logged_position(log, group).ok().flatten();
        // Retention obeys the position in the file, so it may have deleted the records at the copy. Stay within the log, or the group's
        // `OffsetReset` would apply.
        let safe = copy
            .unwrap_or_default()
            .max(log.start_offset())
            .min(position);
        if safe < position {
            self.files.report_unchecked(log, group, slot, safe);
        }
        Ok(Some(safe))
    }

    /// The time of the commit from which a group has its position.
    pub(super) fn commit_time(&mut self, log: &Log, group: &str) -> Result<Option<TimestampMs>> {
        if let Some((position, slot)) = self.file_position(log, group)? {
            return Ok(position.and(Some(slot.time)));
        }
        if self.logged_position(log, group)?.is_none() {
            return Ok(None);
        }
        let (_, shard) = self.shard_of(group)?;
        let entry = shard.get(log.partition(), group);
        Ok(entry.map(|entry| entry.commit.time))
    }

    /// The time of the group's commit in `__consumer_offsets`, if a Kafka client or another writer that knows nothing of group files wrote
    /// it. Such a commit has plain text as its metadata. `None` for any other commit, or if the offsets log cannot be read.
    pub(super) fn foreign_commit_time(&mut self, log: &Log, group: &str) -> Option<TimestampMs> {
        if self.is_empty() {
            return None;
        }
        let commit = &self
            .shard_of(group)
            .ok()?
            .1
            .get(log.partition(), group)?
            .commit;
        matches!(commit.metadata, Metadata::Text(_)).then_some(commit.time)
    }

    /// Whether `__consumer_offsets` already has what a commit of `position` would write: the same offset and identity, or no entry for
    /// `None`.
    pub(super) fn has_logged(
        &mut self,
        log: &Log,
        group: &str,
        position: Option<Offset>,
    ) -> Result<bool> {
        let (_, shard) = self.shard_of(group)?;
        let entry = shard.get(log.partition(), group);
        Ok(match (entry.map(|entry| &entry.commit), position) {
            (Some(commit), Some(offset)) if commit.offset == offset => {
                let now = ConsumedLog::new(log).identify(offset)?;
                shard.check_intact(entry).is_ok()
                    && matches!(&commit.metadata, Metadata::Identity(then) if Some(&**then) == now.as_ref())
            }
            (commit, position) => commit.is_none() && position.is_none(),
        })
    }

    /// Whether the group's offsets log has been offline since before the log was created, and so has no position in it.
    fn is_only_in_files(&mut self, partition: &TopicPartition, group: &str) -> bool {
        self.created_without_offsets.contains(partition) && !self.is_online_for(group)
    }

    /// Whether the partition that stores a group can be written.
    pub(super) fn is_online_for(&mut self, group: &str) -> bool {
        self.shard_of(group)
            .is_ok_and(|(offsets, _)| offsets.is_online())
    }

    /// The position in `__consumer_offsets`.
    pub(super) fn logged_position(&mut self, log: &Log, group: &str) -> Result<Option<Offset>> {
        if self.is_empty() || self.is_only_in_files(log.partition(), group) {
            return Ok(None);
        }
        let broker = self.broker;
        let (_, shard) = self.shard_of(group)?;
        let entry = shard.get(log.partition(), group);
        shard.check_intact(entry)?;
        entry.map_or(Ok(None), |entry| {
            ConsumedLog::new(log).position(group, entry, shard.is_only_copy(broker))
        })
    }

    /// All positions, or those of one group. `logs` is sorted by partition, and `files` names their group files.
    pub(super) fn list(
        &mut self,
        only: Option<&str>,
        logs: &[Arc<Log>],
        files: &[(&Log, String)],
    ) -> Result<Vec<GroupOffset>> {
        let broker = self.broker;
        // Whether the partition `number` of the offsets topic may hold the positions of `group`. A broker ignores the records of a group in
        // any other partition than the group's own.
        let may_store = |number, group: Option<&str>| {
            broker.zip(group).is_none_or(|(broker, group)| {
                partition_for_group(group, broker.partitions) == number
            })
        };
        for (number, failed) in &self.failed {
            if may_store(*number, only) {
                return Err(failed.error.clone());
            }
        }
        let (mut found, mut in_files) = (Vec::new(), BTreeSet::new());
        for (log, group) in files {
            if let Some((position, slot)) = self.file_position(log, group)? {
                in_files.insert((log.partition(), group));
                found.extend(position.map(|offset| GroupOffset {
                    group: group.clone(),
                    partition: log.partition().clone(),
                    offset,
                    log_end: Some(log.end_offset()),
                    commit_time: slot.time,
                    metadata: String::new(),
                }));
            }
        }
        for (offsets, shard) in self.shards() {
            let number = offsets.partition().partition;
            if !may_store(number, only) {
                continue;
            }
            shard.catch_up(&offsets)?;
            shard.check_intact(None)?;
            for (partition, groups) in shard.table() {
                let index = logs.binary_search_by(|log| log.partition().cmp(partition));
                let log = index.ok().map(|index| &*logs[index]);
                let mut consumed = log.map(ConsumedLog::new);
                for (group, entry) in groups {
                    if only.is_some_and(|only| only != group)
                        || !may_store(number, Some(group))
                        || in_files.contains(&(partition, group))
                    {
                        continue;
                    }
                    let position = match &mut consumed {
                        Some(log) => log.position(group, entry, shard.is_only_copy(broker))?,
                        None => Some(entry.commit.offset).filter(|at| *at >= Offset::ZERO),
                    };
                    if let Some(offset) = position {
                        found.push(GroupOffset {
                            group: group.clone(),
                            partition: partition.clone(),
                            offset,
                            log_end: log.map(Log::end_offset),
                            commit_time: entry.commit.time,
                            metadata: entry.commit.metadata.text().to_owned(),
                        });
                    }
                }
            }
        }
        found.sort_by(|a, b| (&a.group, &a.partition).cmp(&(&b.group, &b.partition)));
        Ok(found)
    }

    /// Durably lowers or deletes the positions of all groups in `partition`. `limit` holds the consumed log and the highest position that
    /// may remain. If it is `None`, the positions are deleted.
    pub(super) fn rewind(
        &mut self,
        partition: &TopicPartition,
        limit: Option<(&Log, Offset)>,
    ) -> Result<()> {
        let explain = |e: Error| {
            e.context(format_args!(
                "cannot check the positions of {partition} in {OFFSETS_TOPIC}"
            ))
        };
        // In a cluster, klog does not change the offsets topic.
        if self.is_shared() {
            return Ok(());
        }
        let broker = self.broker;
        let rewind = |(log, shard): (Arc<Log>, &mut Shard)| {
            shard.catch_up(&log)?;
            if !shard.is_only_copy(broker) {
                return Ok(());
            }
            log.essential(|| shard.rewind(&log, partition, limit))
        };
        // The positions in an offline or failed offsets log stay. Their commits name their records, so each use corrects them.
        let mut online = self.shards().filter(|(offsets, _)| offsets.is_online());
        online.try_for_each(rewind).map_err(explain)
    }
}
