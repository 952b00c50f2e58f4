//! The committed offsets of consumer groups, stored in `__consumer_offsets` as a broker stores them.
//!
//! No record is ever appended below a position that a crash could leave on disk. So positions are lowered, and synced,
//! before the first append to a loaded log and before a truncation, and they are deleted before a log is created.
//! Opening a directory neither reads nor writes them.
//!
//! A restore, a forced copy or a lost commit bypasses that order. So each commit also *names its records*: it stores the log's identity.
//! Every use of a position checks that against the log (`position`). To *rewind* positions is to lower them durably.
//!
//! A consumer in another process commits to a *group file* in the partition directory instead (`consumer`). Every manager reads
//! these files (`files`), and the owner copies them into `__consumer_offsets` (`fold`). The owner commits to them too while
//! `__consumer_offsets` is offline (`outage`).
//!
//! An *offsets log* is a partition of `__consumer_offsets`, and its *shard* is the table of positions that replaying it yields. The `store`
//! field holds all shards under one lock, which a truncation takes too. It is unrelated to a klog store, whose *notes* about a group's jobs
//! are written beside the commits.

mod atomic;
mod consumer;
mod files;
mod fold;
mod locked;
mod outage;
mod position;
mod shard;
mod store;
mod tombstones;

use std::ops::DerefMut;
use std::sync::{Arc, OnceLock};

use super::context::Context;
use super::dirs::Dirs;
use super::for_store::absent::AbsentFiles;
use super::for_store::notes::Noted;
use super::registry::Registry;
use super::topics::Topics;
use super::{LowerParts, Role, Task};
use crate::config::TopicOverrides;
use crate::error::{Error, ErrorKind, Result};
use crate::format::group_notes::Note;
use crate::format::offset_commit::{OFFSETS_TOPIC, check_group};
use crate::log::{Consumers, Cursor, CursorOptions, Log, WriteDurability};
use crate::types::{Offset, TimestampMs, TopicPartition};

use consumer::Consumer;
use position::ConsumedLog;
use shard::Change;
pub(super) use store::State as OffsetsState;
use store::{FailedShard, State, Store};

/// A commit compacts its offsets log once this many bytes, and a third of the log, are obsolete.
const OBSOLETE_BYTES_MAX: u64 = 8 << 20;
/// As [`OBSOLETE_BYTES_MAX`], at a clean shutdown, so that the next startup has little to replay.
const OBSOLETE_BYTES_AT_CLOSE: u64 = 256 << 10;

/// The position of a group in one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupOffset {
    /// The group.
    pub group: String,
    /// The partition that it consumes.
    pub partition: TopicPartition,
    /// The next offset that it will read.
    pub offset: Offset,
    /// The log end offset, or `None` if the manager does not have the partition.
    pub log_end: Option<Offset>,
    /// When the offset was committed.
    pub commit_time: TimestampMs,
    /// The text that a Kafka client stored with the offset.
    pub metadata: String,
}

impl GroupOffset {
    /// The log end offset minus the position.
    #[must_use]
    pub fn lag(&self) -> Option<i64> {
        self.log_end.map(|end| end - self.offset)
    }
}

/// Where a group starts if it has no position, or retention has deleted it. Kafka calls this `auto.offset.reset`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum OffsetReset {
    /// At the log start offset.
    #[default]
    Earliest,
    /// After the last readable record.
    Latest,
    /// Fail with OFFSET_OUT_OF_RANGE.
    Error,
}

fn is_offsets(partition: &TopicPartition) -> bool {
    &*partition.topic == OFFSETS_TOPIC
}

/// A function that creates an offsets log with the given overrides, or returns the existing one.
pub(super) trait CreateOffsets:
    Fn(&TopicPartition, &TopicOverrides) -> Result<Arc<Log>>
{
}

impl<F: Fn(&TopicPartition, &TopicOverrides) -> Result<Arc<Log>>> CreateOffsets for F {}

pub(super) struct Groups {
    /// Shared with the logs, so it must not keep them alive.
    store: Arc<Store>,
    /// Present if the manager is read-only but may commit.
    consumer: OnceLock<Consumer>,
    absent_files: AbsentFiles,
    context: Arc<Context>,
    registry: Arc<Registry>,
    dirs: Arc<Dirs>,
    topics: Arc<Topics>,
}

impl Groups {
    pub(super) fn new(lower: &LowerParts, topics: &Arc<Topics>) -> Self {
        Self {
            store: Arc::new(Store::new(lower.context.disk())),
            consumer: OnceLock::new(),
            absent_files: AbsentFiles::new(&**lower.context.disk()),
            context: Arc::clone(&lower.context),
            registry: Arc::clone(&lower.registry),
            dirs: Arc::clone(&lower.dirs),
            topics: Arc::clone(topics),
        }
    }

    /// The group's position in `log`, or `None` if it has none. A commit in a group file takes precedence over the offsets log.
    pub(super) fn committed_offset(&self, log: &Log, group: &str) -> Result<Option<Offset>> {
        self.check_consumer(log, group)?;
        let mut state = self.store.lock();
        if let Some((position, _)) = state.file_position(log, group)? {
            return Ok(position);
        }
        // An offline log may have a file, whose commit would take precedence.
        log.dir_health().check()?;
        // Fail if the offsets log may be in an offline directory. That does not matter for a log that was created during the outage,
        // because the offsets log has no position in it.
        if !state.is_created_without_offsets(log.partition()) {
            self.check_offsets_found(&state)?;
        }
        state.logged_position(log, group)
    }

    /// Whether this manager owns the directories, or is a consumer.
    pub(super) fn can_commit(&self) -> bool {
        self.consumer.get().is_some() || self.context.check_owned().is_ok()
    }

    /// All positions, or those of one group, from the offsets logs and the group files of `logs`, which must be sorted.
    pub(super) fn list(&self, group: Option<&str>, logs: &[Arc<Log>]) -> Result<Vec<GroupOffset>> {
        self.check_can_list()?;
        let mut files = Vec::new();
        for log in logs {
            let groups = match group {
                Some(group) => vec![group.to_owned()],
                None => files::groups_of(&**self.context.disk(), log)?,
            };
            files.extend(groups.into_iter().map(|group| (&**log, group)));
        }
        let found = self.store.lock().list(group, logs, &files);
        self.context.check_open().and(found)
    }

    /// The groups that have a commit or a group file in a log. A name may appear twice.
    pub(super) fn names_in(&self, log: &Log) -> Result<Vec<String>> {
        // A position is stored in the offsets log before its file is removed, so the files are listed first.
        let mut names = files::groups_of(&**self.context.disk(), log)?;
        for (offsets, shard) in self.store.lock().shards() {
            shard.catch_up(&offsets)?;
            if let Some(groups) = shard.table().get(log.partition()) {
                names.extend(groups.keys().cloned());
            }
        }
        Ok(names)
    }

    /// Opens a cursor at the group's position. A consumer first locks the group's file.
    pub(super) fn resume(
        &self,
        log: &Arc<Log>,
        group: &str,
        reset: OffsetReset,
        options: CursorOptions,
    ) -> Result<Cursor> {
        let open = || self.open_cursor(log, group, reset, options);
        match self.consumer.get() {
            Some(consumer) => self.resume_as_consumer(consumer, log, group, open),
            None => open(),
        }
    }

    fn open_cursor(
        &self,
        log: &Arc<Log>,
        group: &str,
        reset: OffsetReset,
        options: CursorOptions,
    ) -> Result<Cursor> {
        let position = self.committed_offset(log, group)?;
        let start = match (position, reset) {
            (Some(offset), _) if (log.start_offset()..=log.end_offset()).contains(&offset) => {
                offset
            }
            (_, OffsetReset::Earliest) => log.start_offset(),
            (_, OffsetReset::Latest) => log.latest_offset(options.isolation),
            (Some(offset), OffsetReset::Error) => return Err(out_of_range(log, group, offset)),
            (None, OffsetReset::Error) => {
                let partition = log.partition();
                let text = format!("group {group} has no committed offset in {partition}");
                return Err(Error::new(ErrorKind::OffsetOutOfRange, text));
            }
        };
        let holds_records = log
            .config()
            .retention_groups
            .iter()
            .any(|held| held == group);
        // The cursor reports the offsets from here to `start` as skipped. A group in `klog.retention.groups` is meant to read all records.
        let expected = position.or(holds_records.then_some(Offset::ZERO));
        let cursor = log.cursor(start, options);
        Ok(cursor.resumed_from(expected.unwrap_or(start)))
    }

    /// Fails unless `group` can have a position in `log`: the name is valid, and the log is open, is this manager's, and is not an offsets
    /// log.
    fn check_consumer(&self, log: &Log, group: &str) -> Result<()> {
        self.context.check_open()?;
        log.check_open()?;
        check_group(group)?;
        if log.has_consumers(&*self.store) {
            return Ok(());
        }
        let why = if is_offsets(log.partition()) {
            "it stores the positions"
        } else {
            "it belongs to another manager"
        };
        Err(Error::invalid_argument(format!(
            "a group cannot have a position in {}: {why}",
            log.partition()
        )))
    }

    /// Commits a position, or deletes it for `None`. Calls `create` if the offsets topic does not exist yet. Returns the
    /// offsets log if the caller should compact it.
    pub(super) fn commit(
        &self,
        log: &Log,
        group: &str,
        offset: Option<Offset>,
        durability: WriteDurability,
        create: impl CreateOffsets,
    ) -> Result<Option<Arc<Log>>> {
        self.check_consumer(log, group)?;
        if let Some(consumer) = self.consumer.get() {
            self.commit_as_consumer(consumer, log, group, offset, durability)?;
            return Ok(None);
        }
        self.context.check_owned()?;
        check_range(log, group, offset)?;
        if let (Some(offset), WriteDurability::Synced) = (offset, durability) {
            // A durable commit must not be beyond the durable end of the log.
            log.flush_appended(offset)?;
        }
        if self.lacks_online_shard(group) {
            self.commit_to_file(log, group, offset, durability)?;
            return Ok(None);
        }
        // A group file would hide this commit, so its position is moved to the offsets log first.
        self.take_over(log, group, &create)?;
        if offset.is_none() && !self.has_offsets_log() {
            return Ok(None);
        }
        self.ensure_offsets_log(log, &create)?;
        let mut state = self.store.lock();
        state.check_not_shared()?;
        // Again, now that the lock excludes truncation.
        check_range(log, group, offset)?;
        let offsets = self.write(&mut state, log, group, offset)?;
        let due = Self::take_due(&mut state, group);
        drop(state);
        if durability == WriteDurability::Synced {
            offsets.flush_appended(offsets.end_offset())?;
        }
        Ok(due)
    }

    /// Keeps every group from getting or changing its position, until the result is dropped.
    pub(super) fn lock(&self) -> impl DerefMut<Target = OffsetsState> {
        self.store.lock()
    }

    /// Makes the group's latest commit durable.
    pub(super) fn sync_position(&self, log: &Log, group: &str) -> Result<()> {
        self.store.durable_position(log, group).map(drop)
    }

    /// The group's position and its notes.
    pub(super) fn noted(&self, log: &Log, group: &str) -> Result<Noted> {
        self.check_consumer(log, group)?;
        self.store.lock().noted(log, group)
    }

    #[cfg(debug_assertions)]
    pub(super) fn last_noted(&self, log: &Log, group: &str) -> Option<Noted> {
        self.store.lock().last_noted(log, group)
    }

    /// Appends notes, after a commit if there is an offset. Returns the offsets log, and whether the caller should compact it.
    pub(super) fn commit_noted(
        &self,
        log: &Log,
        group: &str,
        offset: Option<Offset>,
        notes: &[Note],
        create: &impl CreateOffsets,
    ) -> Result<(Arc<Log>, bool)> {
        self.check_consumer(log, group)?;
        if let Some(offset) = offset {
            if !(Offset::ZERO..=log.end_offset()).contains(&offset) {
                return Err(out_of_range(log, group, offset));
            }
            // As in `commit`, remove a group file that would hide the commit. The search for one is skipped if another has just found none.
            self.absent_files.ensure(log.partition(), group, || {
                self.take_over(log, group, create)
            })?;
            // The commit must not hide from the group that it has missed tombstones.
            self.recall_tombstones(log, group);
        }
        self.ensure_offsets_log(log, create)?;
        let mut state = self.store.lock();
        let (offsets, shard) = state.shard_of(group)?;
        let change = offset.map_or(Ok(Change::Keep), |offset| {
            shard.change_to(&mut ConsumedLog::new(log), group, offset)
        })?;
        shard.append(&offsets, log.partition(), group, change, notes)?;
        Ok((offsets, Self::take_due(&mut state, group).is_some()))
    }

    /// Creates `__consumer_offsets-0` if there is no offsets log. Fails instead if the `consumed` log is a broker's.
    fn ensure_offsets_log(&self, consumed: &Log, create: &impl CreateOffsets) -> Result<()> {
        if self.has_offsets_log() {
            return Ok(());
        }
        if self.topics.is_brokers(consumed.partition()) {
            let text = format!(
                "the broker has not created {OFFSETS_TOPIC} and would discard klog's; run a consumer group against it once"
            );
            return Err(Error::new(ErrorKind::UnknownTopicOrPartition, text));
        }
        let overrides = TopicOverrides::of_offsets_topic();
        // The flush makes the overrides durable.
        create(&TopicPartition::new(OFFSETS_TOPIC, 0), &overrides)?.flush()
    }

    /// Appends a commit, or deletes the position for `None`, without syncing. Returns the offsets log.
    fn write(
        &self,
        state: &mut State,
        log: &Log,
        group: &str,
        offset: Option<Offset>,
    ) -> Result<Arc<Log>> {
        let (offsets, shard) = state.shard_of(group)?;
        if let Some(offset) = offset
            && self.dirs.all().len() > 1
            && offsets.dir().parent() != log.dir().parent()
        {
            // The offsets log is in another directory, which may be offline after power loss. A position beyond the log end could then not
            // be lowered. So the consumed records are made durable before the commit.
            log.flush_appended(offset)?;
        }
        let mut consumed = ConsumedLog::new(log);
        let position = offset.map(|offset| (&mut consumed, offset));
        shard.write(&offsets, log.partition(), group, position)?;
        Ok(offsets)
    }

    /// Returns the offsets log of `group` if it is due for compaction, which the caller must then run.
    #[must_use]
    fn take_due(state: &mut State, group: &str) -> Option<Arc<Log>> {
        let (offsets, shard) = state.shard_of(group).ok()?;
        let threshold = OBSOLETE_BYTES_MAX.min(offsets.obsolete_bytes_max());
        shard.take_due(threshold, &offsets)
    }

    /// Returns the offsets logs that the caller should compact before a close.
    pub(super) fn take_due_at_close(&self) -> Vec<Arc<Log>> {
        let mut state = self.store.lock();
        let due = state
            .shards()
            .filter_map(|(log, shard)| shard.take_due(OBSOLETE_BYTES_AT_CLOSE, &log));
        due.collect()
    }

    /// Records what startup found: the broker's metadata, and the offsets logs that failed to load.
    pub(super) fn record_startup(&self) {
        let broker = self.topics.broker_offsets();
        let failed = self.registry.read_failed().clone();
        let mut state = self.store.lock();
        state.set_broker(broker);
        for log in failed {
            if is_offsets(&log.partition)
                && log.role == Role::Current
                && let Some(dir) = self.dirs.parent_of(&log.dir)
            {
                let shard = FailedShard {
                    error: log.error,
                    health: Arc::clone(dir.health()),
                };
                state.add_failed(log.partition.partition, shard);
            }
        }
        if broker.is_none() {
            self.note_hidden_partitions(&mut state);
        }
    }

    /// Connects a log that is about to be served. An offsets log becomes a shard. Any other log gets access to the positions of its groups.
    pub(super) fn link(&self, log: &Arc<Log>) {
        if is_offsets(log.partition()) {
            self.store.add(log);
        } else {
            log.link_consumers(self.store.clone());
        }
    }

    /// Deletes the positions of a partition that has no log. The caller keeps logs from being created and moved.
    pub(super) fn forget_positions(&self, partition: &TopicPartition) -> Result<()> {
        let mut state = self.store.lock();
        if is_offsets(partition) {
            state.prune();
            return Ok(());
        }
        state.files().forget(partition);
        state.rewind(partition, None)
    }

    /// Records that a log was created. An offline offsets log can only have positions of an earlier log of that name.
    pub(super) fn note_created(&self, partition: &TopicPartition) {
        if self.dirs.are_all_online() {
            return;
        }
        let mut state = self.store.lock();
        if state.has_offline_partition() || self.offline_dir_for_offsets(&state).is_some() {
            state.add_created_without_offsets(partition);
        }
    }

    /// Lowers the log's positions to `target`, and runs `truncate` before any further commit.
    pub(super) fn rewinding<T>(
        &self,
        log: &Log,
        target: Offset,
        truncate: impl FnOnce() -> Result<T>,
    ) -> Result<T> {
        if !log.has_consumers(&*self.store) {
            return truncate();
        }
        let mut state = self.store.lock();
        state.rewind(log.partition(), Some((log, target.min(log.end_offset()))))?;
        let truncated = truncate()?;
        // After a failure the writer history still lowers these positions, and the next checkpoint stores them.
        if let Err(e) = self.rewind_files(&mut state, log, target) {
            let error = e.context(format_args!(
                "cannot store the truncation of {} in its group files yet",
                log.partition()
            ));
            self.context.emit_task_failed(Task::Checkpoint, &error);
        }
        Ok(truncated)
    }
}

/// Fails unless the log is open and `offset` can be committed in it.
fn check_range(log: &Log, group: &str, offset: Option<Offset>) -> Result<()> {
    match offset {
        Some(offset) if offset < Offset::ZERO || offset > log.end_offset() => {
            Err(out_of_range(log, group, offset))
        }
        _ => log.check_open(),
    }
}

fn out_of_range(log: &Log, group: &str, offset: Offset) -> Error {
    let text = format!(
        "offset {offset} of group {group} is outside {}, which starts at {} and ends at {}",
        log.partition(),
        log.start_offset(),
        log.end_offset()
    );
    Error::new(ErrorKind::OffsetOutOfRange, text)
        .in_partition(log.partition().partition)
        .at_offset(offset)
}
