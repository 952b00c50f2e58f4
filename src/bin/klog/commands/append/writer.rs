//! Collects records into batches and appends them to one log.

use std::io::Read;
use std::sync::Arc;

use klog::store::{Message, Store, Topic};
use klog::unstable::admin;
use klog::unstable::format::batch::{Next, PREFIX_AND_MAGIC_BYTES, next_in_file};
use klog::unstable::format::builder::{BatchBuilder, BatchOptions};
use klog::unstable::format::codec::Codec;
use klog::{
    AppendOptions, AppendResult, Clock, Error, ErrorKind, LeaderEpoch, Log, Manager, Offset,
    Origin, Pass, Result, SystemClock, TimestampMs,
};

use super::args::AppendArgs;
use super::input_error;
use crate::options::values;
use crate::output::units;
use crate::output::warnings::Warnings;
use crate::records::Incoming;

/// The work before the first append and after each one.
pub(super) struct Upkeep<'a> {
    manager: &'a Manager,
    log: &'a Arc<Log>,
    warnings: &'a Warnings,
    /// Whether the command keeps the log to its limits.
    retains: bool,
    /// The base offset of the active segment when retention last ran.
    active: Option<Offset>,
}

impl<'a> Upkeep<'a> {
    /// Does the work before the first append.
    pub(super) fn start(manager: &'a Manager, log: &'a Arc<Log>, warnings: &'a Warnings) -> Self {
        let mut upkeep = Self {
            manager,
            log,
            warnings,
            retains: log.config().retains_on_roll(),
            active: None,
        };
        upkeep.run();
        upkeep
    }

    /// Applies retention to this log alone, at first and after each roll, and prints warnings. A failure of retention does
    /// not fail the append.
    fn run(&mut self) {
        if self.retains && self.active != self.active_base() {
            let retained = self
                .manager
                .retain(self.log, Pass::Apply)
                // No reader holds the deleted segments, so their files need not wait.
                .and_then(|_| self.log.remove_retired(TimestampMs(i64::MAX)));
            if let Err(e) = retained {
                eprintln!(
                    "klog: warning: {}: retention failed: {e}",
                    self.log.partition()
                );
            }
            self.active = self.active_base();
        }
        self.warnings.print();
    }

    fn active_base(&self) -> Option<Offset> {
        self.log
            .segments()
            .last()
            .map(|active| active.base_offset())
    }
}

/// What was appended so far.
#[derive(Clone, Copy, Default)]
pub(super) struct Done {
    pub(super) records: u64,
    batches: u64,
    /// The unique sends that were not stored.
    pub(super) dropped: u64,
    /// The line of the last record.
    pub(super) last_line: u64,
    range: Option<(Offset, Offset)>,
}

impl Done {
    pub(super) fn line(self) -> String {
        let (records, batches) = (self.records, self.batches);
        match self.range {
            Some((first, last)) => {
                format!("appended records={records} batches={batches} first={first} last={last}")
            }
            None => format!("appended records={records} batches={batches} first=- last=-"),
        }
    }

    pub(super) fn sentence(self) -> String {
        match self.range {
            Some((first, last)) => format!(
                "{} stored at offsets {first}..{last}",
                units::counted(self.records, "record was", "records were")
            ),
            None => "nothing was appended (0 records were stored)".to_owned(),
        }
    }
}

/// Where the batches go.
pub(super) enum Sink<'a> {
    Log(Upkeep<'a>),
    Store(StorePartition),
}

/// A partition that is reached through a store.
pub(super) struct StorePartition {
    pub(super) store: Store,
    pub(super) topic: Topic,
    pub(super) number: i32,
    /// The partition count that the application has declared.
    pub(super) declared: Option<u32>,
}

impl StorePartition {
    /// Returns the offset of the record, unless it is dropped.
    fn send_unique(&self, record: &Incoming) -> Result<Option<Offset>> {
        let mut job = Message::default();
        (job.key, job.value) = (record.key.clone(), record.value.clone());
        (job.headers, job.timestamp) = (record.headers.clone(), record.timestamp);
        // Like the command's other appends, it does not wait for space.
        let positions = (self.store).update_with_positions(&klog::Patience::NONE, |tx| {
            tx.send_unique(&self.topic, job.clone())
        })?;
        let offset = positions.first().map(|position| position.offset);
        Ok(offset.filter(|offset| *offset != Offset::NONE))
    }
}

impl Sink<'_> {
    /// Fails if a store would look for this key in another partition.
    fn check_key(&self, key: &[u8]) -> Result<()> {
        let (number, declared) = match self {
            Self::Log(Upkeep { log, .. }) => (
                log.partition().partition,
                log.config().declared_partitions(),
            ),
            Self::Store(partition) => (partition.number, partition.declared),
        };
        match declared
            .map(|count| klog::partition_for_key(key, count.cast_signed()))
            .transpose()?
        {
            Some(right) if right != number => Err(Error::invalid_argument(format!(
                "the store keeps this key in partition {right}, not {number}; name the topic instead of a partition"
            ))),
            _ => Ok(()),
        }
    }

    /// Appends batches that keep their offsets.
    fn replicate(&self, batches: &[u8]) -> Result<AppendResult> {
        match self {
            Self::Log(upkeep) => upkeep.log.append_batches(batches, &follower()),
            Self::Store(_) => Err(Error::invalid_argument("a store assigns its own offsets")),
        }
    }
}

/// Collects records into batches and appends them.
pub(super) struct Writer<'a> {
    sink: Sink<'a>,
    args: &'a AppendArgs,
    /// The size of `--batch-bytes`, or the largest batch that the log accepts.
    batch_bytes: usize,
    builder: BatchBuilder,
    /// Of the batch that is collected.
    batch: Option<Batch>,
    last_offset: i64,
    /// Whether all records in `builder` are tombstones.
    only_deletes: bool,
    /// The line of each record in `builder`.
    lines: Vec<u64>,
    pub(super) done: Done,
}

/// What the records of a batch have to share.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Batch {
    base_offset: i64,
    codec: Option<Codec>,
    leader_epoch: LeaderEpoch,
    append_time: Option<TimestampMs>,
}

impl<'a> Writer<'a> {
    pub(super) fn new(sink: Sink<'a>, args: &'a AppendArgs) -> Self {
        let batch_bytes = match &sink {
            Sink::Log(upkeep) => args
                .batch_bytes
                .min(upkeep.log.config().max_message_bytes as usize),
            Sink::Store(_) => args.batch_bytes,
        };
        Self {
            sink,
            batch_bytes,
            only_deletes: true,
            args,
            builder: BatchBuilder::new(),
            batch: None,
            last_offset: -1,
            lines: Vec::new(),
            done: Done::default(),
        }
    }

    /// The first line whose record was added but is not stored.
    pub(super) fn first_pending_line(&self) -> Option<u64> {
        self.lines.first().copied()
    }

    /// Adds the record of a line. Returns whether it began a new batch.
    pub(super) fn add(&mut self, record: &Incoming, line: u64) -> Result<bool> {
        let at_line = |e: Error| e.context(format_args!("line {line} of standard input"));
        let keep = self.args.keep_offsets;
        let offset = match (record.offset, keep) {
            (Some(offset), true) => offset,
            (None, true) => {
                return Err(at_line(Error::invalid_argument(
                    "--keep-offsets needs an offset in each record",
                )));
            }
            (_, false) => 0,
        };
        let timestamp = TimestampMs(record.timestamp.unwrap_or_else(|| SystemClock.now().0));
        // A record with an offset is copied from a log, which may have any timestamp.
        if record.offset.is_none() {
            values::check_not_seconds(timestamp.0).map_err(|why| {
                at_line(Error::invalid_argument(format!(
                    "{why}; to keep it, give the record an offset"
                )))
            })?;
        }
        if let (true, Sink::Store(partition)) = (self.args.unique, &self.sink) {
            let checked = (record.key.as_deref()).map_or(Ok(()), |key| self.sink.check_key(key));
            match checked
                .and_then(|()| partition.send_unique(record))
                .map_err(at_line)?
            {
                Some(offset) => self.stored(1, offset, offset),
                None => self.done.dropped += 1,
            }
            self.done.last_line = line;
            return Ok(false);
        }
        let wanted = Batch {
            base_offset: offset,
            codec: self.args.codec.map(Into::into).or(record.codec),
            // Records of old formats have none: they are the first leader's.
            leader_epoch: if keep {
                record.leader_epoch.max(LeaderEpoch(0))
            } else {
                LeaderEpoch::NONE
            },
            append_time: (keep && record.is_append_time).then_some(timestamp),
        };
        let fits = self.batch.is_some_and(|batch| {
            let delta = offset.checked_sub(batch.base_offset);
            let is_near = !keep || delta.is_some_and(|delta| i32::try_from(delta).is_ok());
            let room = self
                .batch_bytes
                .saturating_sub(self.builder.uncompressed_bytes());
            is_near
                && record.bytes() <= room
                && Batch {
                    base_offset: 0,
                    ..batch
                } == Batch {
                    base_offset: 0,
                    ..wanted
                }
        });
        if !fits {
            self.flush()?;
            self.batch = Some(wanted);
        }
        self.push(record, offset, timestamp).map_err(at_line)?;
        self.lines.push(line);
        Ok(!fits)
    }

    fn push(&mut self, record: &Incoming, offset: i64, timestamp: TimestampMs) -> Result<()> {
        let (key, value) = (record.key.as_deref(), record.value.as_deref());
        key.map_or(Ok(()), |key| self.sink.check_key(key))?;
        self.only_deletes &= value.is_none();
        if !self.args.keep_offsets {
            return self.builder.push(timestamp, key, value, record.headers());
        }
        if offset <= self.last_offset {
            return Err(Error::invalid_argument(format!(
                "the offset {offset} is not above {}, the offset of the previous record",
                self.last_offset
            )));
        }
        self.last_offset = offset;
        let base = self.batch.map_or(offset, |batch| batch.base_offset);
        let delta = i32::try_from(offset - base).unwrap_or(i32::MAX);
        self.builder
            .push_at(delta, timestamp, key, value, record.headers())
    }

    /// Appends the pending batch. An error names the line of the rejected record, or else the lines of the batch.
    pub(super) fn flush(&mut self) -> Result<()> {
        let (Some(batch), Some(&last_line)) = (self.batch.take(), self.lines.last()) else {
            return Ok(());
        };
        let (first, last) = self.append(batch).map_err(|e| {
            let rejected = e.record_index().and_then(|index| self.lines.get(index));
            let place = match (rejected, &*self.lines) {
                (Some(line), _) | (None, [line]) => format!("line {line}"),
                (None, lines) => format!("lines {} to {last_line}", lines[0]),
            };
            e.context(format_args!("{place} of standard input"))
        })?;
        self.stored(self.lines.len() as u64, first, last);
        self.only_deletes = true;
        self.done.last_line = last_line;
        self.builder.clear();
        self.lines.clear();
        Ok(())
    }

    /// Returns the first and the last offset.
    fn append(&mut self, batch: Batch) -> Result<(Offset, Offset)> {
        let range = |done: AppendResult| (done.first_offset, done.last_offset);
        if let Sink::Log(upkeep) = &self.sink
            && !self.args.keep_offsets
        {
            let options = AppendOptions {
                codec: batch.codec,
                ..AppendOptions::default()
            };
            return upkeep.log.append(&mut self.builder, &options).map(range);
        }
        let bytes = self.builder.finish(&BatchOptions {
            base_offset: Offset(batch.base_offset),
            leader_epoch: batch.leader_epoch,
            codec: batch.codec.unwrap_or(Codec::None),
            log_append_time: batch.append_time,
            ..BatchOptions::default()
        })?;
        let Sink::Store(partition) = &self.sink else {
            return self.sink.replicate(bytes).map(range);
        };
        let first = admin::append(
            &partition.topic,
            partition.number,
            bytes.to_vec(),
            self.only_deletes,
        )?;
        Ok((
            first,
            Offset(first.0.saturating_add_unsigned(self.lines.len() as u64 - 1)),
        ))
    }

    pub(super) fn take_raw(&mut self, input: &mut impl Read) -> Result<()> {
        let mut bytes = Vec::new();
        let mut position = 0_u64;
        loop {
            bytes.clear();
            let read = input
                .take(PREFIX_AND_MAGIC_BYTES as u64)
                .read_to_end(&mut bytes)
                .map_err(|e| input_error(&e))?;
            if read == 0 {
                return Ok(());
            }
            let at = |e: Error| e.context(format_args!("byte {position} of standard input"));
            let cut_off = || at(Error::corrupt("the input ends inside a batch"));
            let prefix = bytes
                .first_chunk::<PREFIX_AND_MAGIC_BYTES>()
                .ok_or_else(cut_off)?;
            let Next::Batch(size) = next_in_file(prefix, u64::MAX).map_err(at)? else {
                return Err(cut_off());
            };
            if size as usize > self.args.max_batch_bytes {
                return Err(at(Error::new(
                    ErrorKind::TooLarge,
                    format!(
                        "a batch of {size} bytes exceeds the limit of {}; raise --max-batch-bytes",
                        self.args.max_batch_bytes
                    ),
                )));
            }
            input
                .take(u64::from(size) - read as u64)
                .read_to_end(&mut bytes)
                .map_err(|e| input_error(&e))?;
            if bytes.len() < size as usize {
                return Err(cut_off());
            }
            let appended = self.sink.replicate(&bytes).map_err(at)?;
            self.stored(
                u64::from(appended.records),
                appended.first_offset,
                appended.last_offset,
            );
            position += u64::from(size);
        }
    }

    /// Records a stored batch.
    fn stored(&mut self, records: u64, first: Offset, last: Offset) {
        self.done.records += records;
        self.done.batches += 1;
        let first = self.done.range.map_or(first, |(first, _)| first);
        self.done.range = Some((first, last));
        if let Sink::Log(upkeep) = &mut self.sink {
            upkeep.run();
        }
    }
}

/// Batches that bring their offsets are taken as those of a leader.
fn follower() -> AppendOptions {
    AppendOptions {
        origin: Origin::Replication,
        ..AppendOptions::default()
    }
}
