//! The committed offsets of consumer groups, stored in `__consumer_offsets` as a broker stores them.
//!
//! No record is ever appended below a position that a crash could leave on disk. So positions are lowered, and synced,
//! before the first append to a loaded log and before a truncation, and they are deleted before a log is created.
//! Opening a directory neither reads nor writes them.

mod shard;
mod store;

use std::sync::Arc;

use super::{CleanOptions, CreateOptions, Manager, Role, Task, stored_log_id};
use crate::config::{ConfigSet, Provenance};
use crate::error::{Error, ErrorKind, Result};
use crate::format::offset_commit::{OFFSETS_TOPIC, check_group};
use crate::log::{Cursor, CursorOptions, Log, WriteDurability};
use crate::types::{Offset, TimestampMs, TopicPartition};

pub(super) use store::{BrokerOffsets, Store};

/// A commit compacts its offsets log once this many bytes, and a third of the log, are obsolete.
const OBSOLETE_BYTES_MAX: u64 = 8 << 20;
/// The same for a clean shutdown, which leaves little for the next start to replay.
const OBSOLETE_BYTES_AT_CLOSE: u64 = 256 << 10;

/// The overrides of the offsets topic, which shield it from defaults that are meant for other topics.
const OVERRIDES: [(&str, &str); 8] = [
    ("cleanup.policy", "compact"),
    ("compression.type", "producer"),
    ("file.delete.delay.ms", "0"),
    ("max.message.bytes", "1048588"),
    ("message.timestamp.type", "LogAppendTime"),
    ("min.compaction.lag.ms", "0"),
    ("preallocate", "false"),
    ("segment.bytes", "104857600"),
];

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

impl Manager {
    /// Stores the next offset that `group` will read from `log`. [`WriteDurability::Synced`] syncs the records below
    /// the offset and then the commit. An occasional commit also compacts the offsets log.
    ///
    /// Fails with OFFSET_OUT_OF_RANGE for an offset that is negative or beyond the log end, and with UNSUPPORTED in a
    /// directory of a cluster with several brokers.
    pub fn commit_offset(
        &self,
        log: &Log,
        group: &str,
        offset: Offset,
        durability: WriteDurability,
    ) -> Result<()> {
        let commit = || self.store_position(log, group, Some(offset), durability);
        self.on_roll.retrying_if_full(None, commit)
    }

    /// Durably deletes the position of `group` in `log`, if it has one.
    pub fn delete_offset(&self, log: &Log, group: &str) -> Result<()> {
        self.store_position(log, group, None, WriteDurability::Synced)
    }

    /// Returns the position of `group` in `log`. If the log was shortened, the position is lowered with it.
    pub fn committed_offset(&self, log: &Log, group: &str) -> Result<Option<Offset>> {
        self.check_consumer(log, group)?;
        self.check_offsets_online()?;
        self.groups.lock().position(log, group)
    }

    /// Lists the positions of one group or of all, sorted by group and partition.
    pub fn group_offsets(&self, group: Option<&str>) -> Result<Vec<GroupOffset>> {
        self.check_offsets_online()?;
        let logs = self.logs();
        let found = self.groups.lock().list(group, &logs);
        self.check_open().and(found)
    }

    /// Opens a cursor at the position of `group`. Reading commits nothing.
    pub fn resume(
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
            (_, OffsetReset::Latest) => log.readable_end(options.isolation),
            (Some(offset), OffsetReset::Error) => return Err(out_of_range(log, group, offset)),
            (None, OffsetReset::Error) => {
                let text = format!(
                    "group {group} has no committed offset in {}",
                    log.partition()
                );
                return Err(Error::new(ErrorKind::OffsetOutOfRange, text));
            }
        };
        Ok(log.cursor(start, options))
    }

    fn check_consumer(&self, log: &Log, group: &str) -> Result<()> {
        self.check_open()?;
        log.check_open()?;
        check_group(group)?;
        if log.has_consumers(&*self.groups) {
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

    /// Fails if the offsets topic may be in a directory that could not be opened.
    fn check_offsets_online(&self) -> Result<()> {
        match self.dirs.iter().find_map(|dir| dir.health.check().err()) {
            Some(e) if self.groups.lock().is_empty() => {
                Err(e.context(format_args!("cannot look for {OFFSETS_TOPIC}")))
            }
            _ => Ok(()),
        }
    }

    fn store_position(
        &self,
        log: &Log,
        group: &str,
        offset: Option<Offset>,
        durability: WriteDurability,
    ) -> Result<()> {
        self.check_consumer(log, group)?;
        self.check_owned()?;
        let check_range = || match offset {
            Some(offset) if offset < Offset::ZERO || offset > log.end_offset() => {
                Err(out_of_range(log, group, offset))
            }
            _ => log.check_open(),
        };
        check_range()?;
        if let (Some(offset), WriteDurability::Synced) = (offset, durability) {
            log.flush_appended(offset)?;
        }
        let mut state = self.groups.lock();
        if state.is_empty() {
            drop(state);
            if offset.is_none() {
                return self.check_offsets_online();
            }
            self.create_offsets_log(log)?;
            state = self.groups.lock();
        }
        if state.broker.is_some_and(|broker| broker.is_shared) {
            return Err(Error::new(
                ErrorKind::Unsupported,
                format!(
                    "cannot change {OFFSETS_TOPIC} in one broker of several; use kafka-consumer-groups"
                ),
            ));
        }
        // Again, now that the lock excludes truncation.
        check_range()?;
        let (offsets, shard) = state.home(group)?;
        if let Some(offset) = offset
            && self.dirs.len() > 1
            && offsets.dir().parent() != log.dir().parent()
        {
            // That directory may be offline after a power cut, when a position beyond the log end would have to be lowered.
            log.flush_appended(offset)?;
        }
        shard.write(&offsets, log.partition(), group, offset)?;
        let is_due = take_if_due(&mut shard.obsolete_bytes, OBSOLETE_BYTES_MAX, &offsets);
        drop(state);
        if durability == WriteDurability::Synced {
            offsets.flush_appended(offsets.end_offset())?;
        }
        if is_due {
            self.compact_offsets(&offsets);
        }
        Ok(())
    }

    fn create_offsets_log(&self, consumed: &Log) -> Result<()> {
        if matches!(
            self.topics.lock().facts(consumed.partition()).provenance,
            Provenance::Broker(..)
        ) {
            return Err(Error::new(
                ErrorKind::UnknownTopicOrPartition,
                format!(
                    "the broker has not created {OFFSETS_TOPIC} and would discard klog's; run a consumer group against it once"
                ),
            ));
        }
        let mut config = ConfigSet::topic();
        for (key, value) in OVERRIDES {
            config.set(key, value)?;
        }
        let (partition, overrides) = (
            TopicPartition::new(OFFSETS_TOPIC, 0),
            config.topic_overrides()?,
        );
        // The flush makes the overrides durable.
        self.get_or_create_with(&partition, &CreateOptions::default(), Some(&overrides))?
            .flush()
    }

    /// A failure is an event, because the commit has succeeded.
    fn compact_offsets(&self, offsets: &Arc<Log>) {
        let compact = || {
            offsets.roll_for_upkeep()?;
            offsets.flush()?;
            // The caller waits, so a rate that no disk reaches replaces the cleaner's throttle.
            let options = CleanOptions {
                io_bytes_per_second: Some(1e14),
                ..CleanOptions::default()
            };
            self.clean(offsets, &options)?;
            offsets.remove_due(TimestampMs(i64::MAX))
        };
        if let Err(e) = compact()
            && !matches!(e.kind(), ErrorKind::Busy | ErrorKind::Closed)
        {
            self.tell_failed(Task::Cleaner, &e);
        }
    }

    pub(super) fn compact_offsets_for_close(&self) {
        let mut due = Vec::new();
        for (log, shard) in self.groups.lock().shards() {
            if shard.is_written
                && take_if_due(&mut shard.obsolete_bytes, OBSOLETE_BYTES_AT_CLOSE, &log)
            {
                due.push(log);
            }
        }
        for log in &due {
            self.compact_offsets(log);
        }
    }

    /// Tells the store what the open found.
    pub(super) fn link_loaded(&self) {
        for log in self.logs() {
            self.link(&log);
        }
        let (broker, failed) = (self.topics.lock().broker_offsets(), self.failed_logs());
        let mut state = self.groups.lock();
        state.broker = broker;
        for log in failed {
            if is_offsets(&log.partition) && log.role == Role::Current {
                let is_created = !matches!(stored_log_id(&*self.fs, &log.dir), Ok(None));
                state
                    .failed
                    .insert(log.partition.partition, (log.error, is_created));
            }
        }
    }

    /// Connects a log that is about to be served.
    pub(super) fn link(&self, log: &Arc<Log>) {
        self.link_checkpoints(log);
        if is_offsets(log.partition()) {
            self.groups.add(log);
        } else {
            log.link_consumers(self.groups.clone());
        }
    }

    /// Deletes the positions of a partition that has no log. The caller keeps logs from being created and moved.
    pub(super) fn forget_positions(&self, partition: &TopicPartition) -> Result<()> {
        let mut state = self.groups.lock();
        if is_offsets(partition) {
            state.prune();
            return Ok(());
        }
        state.rewind(partition, None)
    }

    /// Lowers the log's positions to `target`, and runs `truncate` before any further commit.
    pub(super) fn rewinding<T>(
        &self,
        log: &Log,
        target: Offset,
        truncate: impl FnOnce() -> Result<T>,
    ) -> Result<T> {
        if !log.has_consumers(&*self.groups) {
            return truncate();
        }
        let mut state = self.groups.lock();
        state.rewind(log.partition(), Some(target.min(log.end_offset())))?;
        truncate()
    }
}

/// Whether an offsets log should be compacted now. If so, resets its count.
fn take_if_due(obsolete_bytes: &mut u64, least: u64, offsets: &Log) -> bool {
    let is_due = *obsolete_bytes >= least && *obsolete_bytes >= offsets.size_bytes() / 3;
    if is_due {
        *obsolete_bytes = 0;
    }
    is_due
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
