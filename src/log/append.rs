//! Appending: records and ready batches of a leader, which get their offsets here, and batches of a follower, which bring
//! them. Implements log.md 3, state.md 1.
//!
//! Everything that can refuse an append comes before anything that changes the log. The batches are written, then a new
//! leader epoch and the aborted transactions that end with them, then they count: index entries, log end, producers,
//! watermarks. What fails in between is cut back.

use std::ops::Range;

use super::leader_epochs::note_epochs;
use super::roll::{PendingRoll, RollInput, Rolled, should_roll};
use super::staging::{self, Changes, Outcome};
use super::validation::{self, Origin};
use super::{
    AppendOptions, AppendResult, LeaderEpochRule, Log, ProducerStamp, TxnMarker, WriteDurability,
    Writer,
};
use crate::config::{LogConfig, TimestampType};
use crate::error::{Error, ErrorKind, Result};
use crate::format::batch::{self, Batch, BatchHeader};
use crate::format::builder::{BatchBuilder, BatchOptions};
use crate::format::codec::Codec;
use crate::format::control;
use crate::state::append_rules::TxnVersion;
use crate::types::{LeaderEpoch, MAX_RELATIVE_OFFSET, Offset, TimestampMs};

/// Batches that passed what can be checked without the log's state.
enum Incoming<'b> {
    /// One batch of a leader append: it gets its offset and epoch under the append lock.
    Assigned {
        bytes: &'b mut [u8],
        header: BatchHeader,
    },
    /// Batches that have theirs, and where each lies.
    Kept {
        bytes: &'b [u8],
        batches: &'b [(Range<usize>, BatchHeader)],
    },
}

/// The outcome of one attempt under the append lock.
enum Attempt {
    Appended(AppendResult),
    /// Nothing was appended yet, because of this step of a roll.
    Again(Rolled),
}

/// Batches with their final offsets.
struct Stamped<'b> {
    bytes: &'b [u8],
    headers: &'b [BatchHeader],
}

impl Stamped<'_> {
    /// Each batch with its place in the bytes.
    fn batches(&self) -> impl Iterator<Item = (Range<usize>, &BatchHeader)> {
        let mut at = 0;
        self.headers.iter().map(move |header| {
            let start = at;
            at += header.size_bytes as usize;
            (start..at, header)
        })
    }

    fn first(&self) -> Option<&BatchHeader> {
        self.headers.first()
    }

    /// The first offset, as far as headers tell it: in a wrapper of an old format only its content does (state.md 2.3).
    fn known_first_offset(&self) -> Option<Offset> {
        self.first().filter(|h| h.is_v2()).map(|h| h.base_offset)
    }

    fn last_offset(&self) -> Offset {
        self.headers.last().map_or(Offset::NONE, |h| h.last_offset)
    }

    fn max_timestamp(&self) -> TimestampMs {
        let all = self.headers.iter().map(|h| h.max_timestamp);
        all.max()
            .unwrap_or(TimestampMs::NONE)
            .max(TimestampMs::NONE)
    }
}

impl Log {
    /// Appends the records of `builder` as one batch of a client, all or nothing. No records are no error: offsets -1.
    pub fn append(
        &self,
        builder: &mut BatchBuilder,
        options: &AppendOptions,
    ) -> Result<AppendResult> {
        self.append_at(builder, options, self.clock.now())
    }

    /// As [`Self::append`], for a caller that has just read the clock.
    pub(crate) fn append_at(
        &self,
        builder: &mut BatchBuilder,
        options: &AppendOptions,
        now: TimestampMs,
    ) -> Result<AppendResult> {
        self.check_open()?;
        self.check_owned()?;
        if options.origin != Origin::Client {
            return Err(Error::invalid_argument(
                "an origin other than a client must append encoded batches, not records",
            ));
        }
        self.check_expected_end(self.end_offset(), options)?;
        let config = self.config.load();
        if builder.record_count() == 0 {
            return Ok(self.nothing_appended());
        }
        validation::check_built(builder, &config, now)
            .inspect_err(|e| self.counters.refused(e, 0))?;
        let log_append_time =
            (config.timestamp_type == TimestampType::LogAppendTime).then_some(now);
        let topic_codec = validation::target_codec(config.compression, Codec::None);
        let codec = options.codec.unwrap_or(topic_codec);
        let level = options
            .level
            .or_else(|| config.compression_level().filter(|_| codec == topic_codec));
        let mut batch = BatchOptions {
            codec,
            level,
            log_append_time,
            ..BatchOptions::default()
        };
        if let Some(producer) = options.producer {
            check_stamp(&producer)?;
            batch.producer_id = producer.id;
            batch.producer_epoch = producer.epoch;
            batch.base_sequence = producer.base_sequence;
            batch.transactional = producer.is_transactional;
        }
        let bytes = builder.finish(&batch)?;
        let header = *Batch::new(bytes)?.header();
        let size_bytes = u64::from(header.size_bytes);
        validation::ensure_batch_size(header.size_bytes, config.max_message_bytes)
            .inspect_err(|e| self.counters.refused(e, size_bytes))?;
        let append_time = log_append_time.unwrap_or(TimestampMs::NONE);
        let done = self.append_incoming(
            Incoming::Assigned { bytes, header },
            append_time,
            &config,
            options,
        )?;
        self.counters.appended(&done, size_bytes);
        Ok(done)
    }

    /// Appends ready batches, all or nothing: of a client one batch, as a broker gets it, or messages of magic 0 and 1, which
    /// become one batch of magic 2; of a follower as many as there are. What follows the last whole batch and is less than
    /// another one is dropped; no whole batch is no error: offsets -1. `bytes` is not changed. An error that single records
    /// cause lists them ([`Error::record_errors`]).
    pub fn append_batches(&self, bytes: &[u8], options: &AppendOptions) -> Result<AppendResult> {
        self.check_open()?;
        self.check_owned()?;
        self.check_expected_end(self.end_offset(), options)?;
        let config = self.config.load();
        let (origin, epoch) = (options.origin, options.leader_epoch);
        let size_bytes = bytes.len() as u64;
        let analysis = validation::analyze(
            bytes,
            origin,
            epoch.unwrap_or(LeaderEpoch(i32::MAX)),
            config.max_message_bytes,
        )
        .inspect_err(|e| self.counters.refused(e, size_bytes))?;
        if analysis.batches.is_empty() {
            return Ok(self.nothing_appended());
        }
        if matches!(origin, Origin::Client | Origin::Coordinator) {
            let now = self.clock.now();
            let mut validated = validation::validate_leader(bytes, &analysis, origin, &config, now)
                .inspect_err(|e| self.counters.refused(e, size_bytes))?;
            let incoming = Incoming::Assigned {
                bytes: &mut validated.bytes,
                header: validated.header,
            };
            let log_append_time = validated.log_append_time;
            let done = self.append_incoming(incoming, log_append_time, &config, options)?;
            self.counters.appended(&done, size_bytes);
            return Ok(done);
        }
        let incoming = Incoming::Kept {
            bytes: bytes.get(..analysis.valid_bytes).unwrap_or_default(),
            batches: &analysis.batches,
        };
        self.append_incoming(incoming, TimestampMs::NONE, &config, options)
    }

    /// Ends a transaction as its coordinator does. `options` may say epoch, durability, the version of the transaction
    /// protocol (1 by default) and the expected log end.
    pub fn append_marker(
        &self,
        marker: &TxnMarker,
        options: &AppendOptions,
    ) -> Result<AppendResult> {
        if marker.producer_id.0 < 0 || marker.producer_epoch < 0 {
            return Err(Error::invalid_argument(format!(
                "a marker for the producer {} with the epoch {}: neither may be negative",
                marker.producer_id, marker.producer_epoch
            )));
        }
        let mut builder = BatchBuilder::new();
        let batch = BatchOptions {
            producer_id: marker.producer_id,
            producer_epoch: marker.producer_epoch,
            ..BatchOptions::default()
        };
        let bytes = control::write_end_marker(
            &mut builder,
            marker.commit,
            marker.coordinator_epoch,
            self.clock.now(),
            &batch,
        )?;
        self.append_batches(
            bytes,
            &AppendOptions {
                origin: Origin::Coordinator,
                txn_version: options.txn_version.or(Some(1)),
                ..*options
            },
        )
    }

    /// Whether the log ends where the caller means it to (klog.h).
    fn check_expected_end(&self, end: Offset, options: &AppendOptions) -> Result<()> {
        match options.expected_log_end {
            Some(expected) if expected != end => Err(Error::new(
                ErrorKind::LogEndMismatch,
                format!(
                    "the log {} ends at {end}, not at {expected}: another writer changed it",
                    self.partition
                ),
            )
            .in_partition(self.partition.partition)
            .at_offset(end)),
            _ => Ok(()),
        }
    }

    fn nothing_appended(&self) -> AppendResult {
        AppendResult {
            first_offset: Offset::NONE,
            last_offset: Offset::NONE,
            log_start_offset: self.start_offset(),
            log_append_time: TimestampMs::NONE,
            max_timestamp: TimestampMs::NONE,
            bytes_appended: 0,
            records: 0,
        }
    }

    fn append_incoming(
        &self,
        mut incoming: Incoming<'_>,
        log_append_time: TimestampMs,
        config: &LogConfig,
        options: &AppendOptions,
    ) -> Result<AppendResult> {
        self.prepare_first_append()?;
        let version = options
            .txn_version
            .map(TxnVersion::from_number)
            .transpose()?;
        let mut has_rolled = false;
        let (result, unflushed) = loop {
            let mut writer = self.lock_writer();
            let attempt = self.append_locked(&mut writer, &mut incoming, version, config, options);
            let unflushed = writer.end - self.recovery_point();
            let is_roll_pending = writer.pending_roll != PendingRoll::None;
            drop(writer);
            let prepared = match attempt {
                Ok(Attempt::Appended(result)) => break (result, unflushed),
                Ok(Attempt::Again(step)) => {
                    has_rolled |= step == Rolled::Deferred || is_roll_pending;
                    match step {
                        Rolled::FlushFirst => self.flush_for_append(),
                        Rolled::PrepareFirst => self.prepare_roll(),
                        Rolled::Done | Rolled::Deferred => Ok(()),
                    }
                }
                Err(error) => Err(self.sync_cut(error)),
            };
            prepared.or_else(|e| self.retry_if_space_is_freed(e))?;
        };
        let is_due = result.bytes_appended > 0 && unflushed >= config.flush_messages;
        if options.durability == WriteDurability::Synced || is_due {
            self.flush_appended(result.last_offset.next())?;
        } else if config.flush_ms < i64::MAX {
            self.flush_within(config.flush_ms);
        }
        if has_rolled {
            self.notify_listener(|listener| listener.rolled(self));
        }
        // That of a duplicate is its own.
        if result.log_append_time.is_some() {
            return Ok(result);
        }
        Ok(AppendResult {
            log_append_time,
            ..result
        })
    }

    /// Appends under the append lock.
    fn append_locked(
        &self,
        writer: &mut Writer,
        incoming: &mut Incoming<'_>,
        version: Option<TxnVersion>,
        config: &LogConfig,
        options: &AppendOptions,
    ) -> Result<Attempt> {
        self.check_writable(writer)?;
        self.check_expected_end(writer.end, options)?;
        let assigned;
        let kept: Vec<BatchHeader>;
        let stamped = match incoming {
            Incoming::Assigned { bytes, header } => {
                let epoch = leader_epoch(writer, options)?;
                batch::stamp(bytes, writer.end, epoch);
                assigned = [BatchHeader {
                    base_offset: writer.end,
                    last_offset: writer.end + i64::from(header.last_offset_delta()),
                    leader_epoch: epoch,
                    ..*header
                }];
                Stamped {
                    bytes,
                    headers: &assigned,
                }
            }
            Incoming::Kept { bytes, batches } => {
                kept = batches.iter().map(|(_, header)| *header).collect();
                check_kept(&kept, writer.end)?;
                Stamped {
                    bytes,
                    headers: &kept,
                }
            }
        };
        check_append_size(&stamped, config)?;
        check_range(&stamped, writer.end)?;
        let producers = writer.producers.producers();
        let changes = match staging::check(
            producers,
            stamped.bytes,
            stamped.batches(),
            options.origin,
            version,
        )? {
            Outcome::Changes(changes) => changes,
            Outcome::Duplicate(repeated) => {
                return Ok(Attempt::Appended(AppendResult {
                    first_offset: repeated.first_offset(),
                    last_offset: repeated.last_offset,
                    log_start_offset: self.start_offset(),
                    log_append_time: repeated.timestamp,
                    max_timestamp: stamped.max_timestamp(),
                    bytes_appended: 0,
                    records: record_count(&stamped),
                }));
            }
        };
        let is_flushed =
            options.durability == WriteDurability::Synced || config.flush_messages < i64::MAX;
        let rolled = self.maybe_roll(writer, &stamped, config, is_flushed)?;
        if rolled != Rolled::Done {
            return Ok(Attempt::Again(rolled));
        }
        if writer.names.come_first(is_flushed) || is_flushed && writer.rolls.has_unsynced() {
            return Ok(Attempt::Again(Rolled::FlushFirst));
        }
        if !writer.is_recorded {
            self.record_writer(writer)?;
        }
        if !is_flushed {
            self.request_marker(writer, config);
        }
        let first_offset = stamped.known_first_offset().unwrap_or(Offset::NONE);
        self.write(writer, &stamped, changes)?;
        Ok(Attempt::Appended(AppendResult {
            first_offset,
            last_offset: stamped.last_offset(),
            log_start_offset: self.start_offset(),
            log_append_time: TimestampMs::NONE,
            max_timestamp: stamped.max_timestamp(),
            bytes_appended: stamped.bytes.len() as u64,
            records: record_count(&stamped),
        }))
    }

    fn maybe_roll(
        &self,
        writer: &mut Writer,
        stamped: &Stamped<'_>,
        config: &LogConfig,
        is_flushed: bool,
    ) -> Result<Rolled> {
        let rolling_timestamp = writer.active.rolling_timestamp()?;
        let active = writer.active.segment();
        let reason = should_roll(&RollInput {
            base_offset: active.base_offset(),
            size_bytes: active.size_bytes(),
            max_size_bytes: u64::from(config.segment_bytes),
            incoming_bytes: stamped.bytes.len() as u64,
            incoming_last_offset: stamped.last_offset(),
            incoming_max_timestamp: stamped.max_timestamp(),
            max_age_ms: config
                .max_segment_ms()
                .saturating_sub(writer.roll_jitter_ms),
            rolling_timestamp,
            created: active.created(),
            // The clock only matters for a segment without timestamps.
            now: rolling_timestamp
                .filter(|first| first.is_some())
                .unwrap_or_else(|| self.clock.now()),
            is_index_full: writer.active.is_index_full(),
        });
        // What is appended now would lie behind the flush that a roll waits for.
        if reason.is_some() || writer.pending_roll != PendingRoll::None {
            // A follower's offsets may begin above the log end (log.md 3.5).
            let lowest = stamped.last_offset() + -i64::from(MAX_RELATIVE_OFFSET);
            let base = stamped.known_first_offset().unwrap_or(lowest);
            self.roll_for_append(writer, base.max(writer.end), is_flushed)
        } else {
            Ok(Rolled::Done)
        }
    }

    /// Stores batches and lets them count. If storing fails the log is as it was before, or refuses appends until it is
    /// opened again: no append ever lands behind garbage.
    fn write(&self, writer: &mut Writer, stamped: &Stamped<'_>, changes: Changes) -> Result<()> {
        let aborted = changes.aborted(writer.producers.producers());
        let segment = writer.active.segment();
        let had_aborted = if aborted.is_empty() {
            0
        } else {
            segment.aborted_txns()?.len()
        };
        segment.file().ready().map_err(|e| self.health().judge(e))?;
        let stored = writer
            .active
            .store(stamped.bytes)
            .and_then(|()| {
                aborted
                    .iter()
                    .try_for_each(|txn| writer.active.segment().append_aborted(txn))
            })
            .and_then(|()| note_epochs(writer, stamped.headers));
        if let Err(error) = stored {
            let cut = writer.active.cut_back().and_then(|()| {
                // To be made durable whatever becomes of the index: else a power cut brings the batches back.
                writer.unsynced_cut = true;
                if aborted.is_empty() {
                    Ok(())
                } else {
                    writer.active.segment().keep_aborted(had_aborted)
                }
            });
            if let Err(cut) = cut {
                writer.broken = Some(cut);
            }
            return Err(self
                .health()
                .judge(error)
                .context(format_args!("append to {}", self.partition)));
        }
        writer.active.commit(stamped.headers);
        writer.end = stamped.last_offset().next();
        changes.merge_into(writer.producers.producers_mut());
        let end = writer.end;
        writer.producers.set_map_end(end);
        writer.follow_end();
        self.publish(writer);
        Ok(())
    }

    /// Makes durable that a failed append was cut off: after a power cut it must not be found. Also when the directory went
    /// offline meanwhile, since no sync of this file has failed by then. The error to answer.
    fn sync_cut(&self, error: Error) -> Error {
        let segment = {
            let mut writer = self.lock_writer();
            if !std::mem::take(&mut writer.unsynced_cut) {
                return error;
            }
            writer.active.segment().clone()
        };
        match segment.file().sync() {
            Ok(()) => error,
            Err(e) => self
                .health()
                .judge(e)
                .context(format_args!("after a failed append ({error})")),
        }
    }

    pub(super) fn check_writable(&self, writer: &Writer) -> Result<()> {
        self.check_open()?;
        self.check_owned()?;
        let health = &self.home.load().health;
        health.check()?;
        match &writer.broken {
            None if health.has_postponed() || self.has_deferred_files() => self.write_deferred(),
            None => Ok(()),
            Some(cause) => Err(Error::new(
                ErrorKind::KafkaStorage,
                format!(
                    "the log {} takes no appends until it is opened again: {cause}",
                    self.partition
                ),
            )
            .in_partition(self.partition.partition)),
        }
    }
}

/// What batches that bring their offsets must fulfil against the log (state.md 2.6, 7.3, log.md 3.10).
fn check_kept(headers: &[BatchHeader], end: Offset) -> Result<()> {
    let Some(first) = headers.first() else {
        return Ok(());
    };
    // The base of a wrapper of an old format stands inside it.
    let offset = if first.is_v2() {
        first.base_offset
    } else {
        first.last_offset
    };
    if offset < end {
        return Err(Error::new(
            ErrorKind::UnexpectedAppendOffset,
            format!("an append of a follower begins at {offset}, below the log end {end}"),
        )
        .at_offset(offset));
    }
    let mut expected = end;
    for header in headers {
        // Kafka compares last offsets only. A load would take the log to end where an offset comes twice.
        if !header.follows(expected) && header.last_offset != Offset::MAX {
            return Err(Error::new(
                ErrorKind::OffsetsOutOfOrder,
                format!(
                    "a follower's batch has the offsets {}..{}; expected {expected} or more",
                    header.base_offset, header.last_offset
                ),
            )
            .at_offset(header.base_offset));
        }
        expected = header.last_offset.saturating_next();
    }
    match headers.iter().find(|h| h.is_v2() && h.leader_epoch.0 < 0) {
        Some(header) => Err(Error::invalid_argument(format!(
            "the batch of a follower at offset {} has the leader epoch {}",
            header.base_offset, header.leader_epoch
        ))
        .at_offset(header.base_offset)),
        None => Ok(()),
    }
}

fn check_append_size(stamped: &Stamped<'_>, config: &LogConfig) -> Result<()> {
    let size_bytes = stamped.bytes.len();
    if size_bytes as u64 <= u64::from(config.segment_bytes) {
        return Ok(());
    }
    Err(Error::new(
        ErrorKind::RecordListTooLarge,
        format!(
            "an append of {size_bytes} bytes, a segment has at most {} (segment.bytes)",
            config.segment_bytes
        ),
    ))
}

/// Whether the offsets fit one segment, and there is one behind them (log.md 3.9).
fn check_range(stamped: &Stamped<'_>, end: Offset) -> Result<()> {
    let first = stamped.first().map_or(end, |h| h.base_offset);
    let last = stamped.last_offset();
    // Behind the largest offset there would be no log end.
    let is_range = first <= last && last < Offset::MAX;
    if is_range && last - first <= i64::from(MAX_RELATIVE_OFFSET) {
        return Ok(());
    }
    Err(Error::new(
        ErrorKind::SegmentOverflow,
        format!("an append of the offsets {first}..{last} does not fit in one segment"),
    )
    .at_offset(last))
}

fn record_count(stamped: &Stamped<'_>) -> u32 {
    let counts = stamped.headers.iter().map(|h| h.record_count.max(0));
    counts.fold(0, |sum: u32, n| sum.saturating_add(n.unsigned_abs()))
}

/// A producer that is named must be a possible one.
fn check_stamp(producer: &ProducerStamp) -> Result<()> {
    if producer.id.0 >= 0 && producer.epoch >= 0 && producer.base_sequence >= 0 {
        return Ok(());
    }
    Err(Error::invalid_argument(format!(
        "producer {}, epoch {}, base sequence {}: none may be negative",
        producer.id, producer.epoch, producer.base_sequence
    )))
}

/// The epoch to stamp (klog.h).
fn leader_epoch(writer: &Writer, options: &AppendOptions) -> Result<LeaderEpoch> {
    let latest = writer.epochs.cache().latest();
    let Some(epoch) = options.leader_epoch else {
        return Ok(latest.unwrap_or(LeaderEpoch(0)));
    };
    if epoch.0 < 0 {
        return Err(Error::invalid_argument(format!(
            "the leader epoch {epoch} is negative"
        )));
    }
    match latest {
        Some(latest) if epoch < latest && options.epoch_rule == LeaderEpochRule::RefuseOlder => {
            Err(Error::new(
                ErrorKind::FencedLeaderEpoch,
                format!("the leader epoch {epoch} is older than the log's latest, {latest}"),
            ))
        }
        _ => Ok(epoch),
    }
}
