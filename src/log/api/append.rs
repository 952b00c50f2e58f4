//! Appends. Implements tests/spec/log.md 3.
//!
//! Every append enters through [`Log::append_records`], [`Log::append_each`] or [`Log::append_encoded`], which validate without a lock.
//! [`Log::write`] then repeats one attempt under the append lock until it succeeds, or until [`Log::recover`] gives up. The flush follows
//! without the lock.
//!
//! The *listener* is the manager's set of hooks (`link.rs`). `space.rs` says how an append finds space.

use crate::config::{LogConfig, TimestampType};
use crate::error::{Error, ErrorKind, Result};
use crate::format::batch::{Batch, BatchHeader};
use crate::format::builder::{BatchBuilder, BatchOptions};
use crate::format::codec::Codec;
use crate::format::control;
use crate::io::{Borrower, Borrowing, Rank, Request};
use crate::log::validation::{self, Origin};
use crate::log::writer::{Attempt, Incoming, RollStep, Witness, check_expected_end, would_block};
use crate::log::{
    Admitted, AppendOptions, AppendResult, Blocking, Log, Losses, Need, ProducerStamp, TxnMarker,
    WriteDurability,
};
use crate::state::append_rules::TxnVersion;
use crate::types::{Offset, TimestampMs};

/// The public options of an append, and those that only klog's own callers have.
pub(crate) struct AppendContext<'a> {
    pub(crate) options: &'a AppendOptions,
    pub(crate) blocking: Blocking,
    /// Whether the caller runs the sync of a synced append, so that several appends can share it.
    pub(crate) caller_syncs: bool,
    pub(crate) precondition: Option<&'a mut dyn Precondition>,
    /// A callback that receives the assigned offsets before the write, and may reject it. Only a leader append calls it.
    pub(crate) witness: Option<&'a dyn Witness>,
    /// What the caller has already decided about space, if anything: the rank to try if the first attempt finds no space, and whether
    /// unconsumed records were deleted for this append.
    pub(crate) admitted: Option<Admitted>,
}

impl<'a> AppendContext<'a> {
    pub(crate) fn new(options: &'a AppendOptions) -> Self {
        Self {
            options,
            blocking: Blocking::Allowed,
            caller_syncs: false,
            precondition: None,
            witness: None,
            admitted: None,
        }
    }
}

/// A condition on the records of a log, which is checked under the append lock before each attempt to write.
pub(crate) trait Precondition: std::fmt::Debug + Send + Sync {
    /// Checks the condition. The log ends at `end`, and `pending` has the encoded batches that other writes will append before this one.
    /// An error ends the write. WOULD_BLOCK means that the condition must be evaluated again without the lock.
    fn check(&mut self, end: Offset, pending: &[u8]) -> Result<()>;
}

/// The state that one attempt of an append passes to the next.
struct Retry {
    /// How much of the reserve the next attempt may use.
    rank: Rank,
    /// Whether the manager has already deleted unconsumed records to free space for this append. If so, it is too late to refuse the
    /// append, because those records would have been lost for nothing.
    losses: Losses,
    /// Whether an attempt has taken part in a roll, which the manager must be notified of.
    has_rolled: bool,
    /// Lets the rest of the append, including its flush, use the reserve of a full disk.
    borrowing: Option<Borrowing>,
}

impl Retry {
    /// The state for the first attempt, which uses none of the reserve.
    fn new(admitted: Option<Admitted>, borrowing: Option<Borrowing>) -> Self {
        Self {
            rank: Rank::Plain,
            losses: Losses::after(admitted),
            has_rolled: false,
            borrowing,
        }
    }
}

impl Log {
    /// Appends the records of `builder` as one batch, all or nothing. Without records the result has the offsets -1.
    pub fn append(
        &self,
        builder: &mut BatchBuilder,
        options: &AppendOptions,
    ) -> Result<AppendResult> {
        self.append_records(builder, self.now(), AppendContext::new(options))
    }

    /// As [`Self::append`], but fails with WOULD_BLOCK instead of waiting for the disk (`KLOG_APPEND_NONBLOCK`).
    #[doc(hidden)]
    pub fn try_append(
        &self,
        builder: &mut BatchBuilder,
        options: &AppendOptions,
    ) -> Result<AppendResult> {
        let mut context = AppendContext::new(options);
        context.blocking = Blocking::Refused;
        self.append_records(builder, self.now(), context)
    }

    /// As [`Self::append`], but leaves the sync of a synced append to [`Self::sync_appended`], so that several can share it.
    #[doc(hidden)]
    pub fn append_before_sync(
        &self,
        builder: &mut BatchBuilder,
        options: &AppendOptions,
    ) -> Result<AppendResult> {
        let mut context = AppendContext::new(options);
        context.caller_syncs = true;
        self.append_records(builder, self.now(), context)
    }

    /// Appends encoded batches, all or nothing. A client appends one batch, or messages of magic 0 and 1, which are converted
    /// to one. A follower appends any number. An incomplete batch at the end fails with CORRUPT_MESSAGE, except that a follower ignores
    /// it; without a whole one its result has the offsets -1. [`Error::record_errors`] lists invalid records.
    pub fn append_batches(&self, bytes: &[u8], options: &AppendOptions) -> Result<AppendResult> {
        self.append_encoded(bytes, &self.local.config(), AppendContext::new(options))
    }

    /// Appends the marker that ends a transaction. `options` may set the leader epoch, the durability, the transaction version
    /// (default: 1) and the expected log end offset.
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
            self.now(),
            &batch,
        )?;
        let options = AppendOptions {
            origin: Origin::Coordinator,
            txn_version: options.txn_version.or(Some(1)),
            ..*options
        };
        let append = || self.append_batches(bytes, &options);
        let has_open_txn = {
            let writer = self.writer.lock();
            let producer = writer.producers().get(marker.producer_id);
            producer.is_some_and(|producer| producer.txn_first_offset.is_some())
        };
        if !has_open_txn {
            return append();
        }
        // This marker must not be rejected for lack of space. Consumers cannot read past an open transaction, and retention may be waiting
        // for them, so a full log could stay full.
        self.essential(append)
    }

    /// Appends records that are not encoded yet. `now` is a parameter because most callers have just read the clock.
    pub(crate) fn append_records(
        &self,
        builder: &mut BatchBuilder,
        now: TimestampMs,
        context: AppendContext<'_>,
    ) -> Result<AppendResult> {
        let options = context.options;
        self.local.check_changeable()?;
        if options.origin != Origin::Client {
            return Err(Error::invalid_argument(
                "an origin other than a client must append encoded batches, not records",
            ));
        }
        check_expected_end(&self.local, self.end_offset(), options)?;
        let config = self.local.config();
        if builder.record_count() == 0 {
            return Ok(self.nothing_appended());
        }
        let (bytes, header, log_append_time) = self.encode(builder, options, &config, now)?;
        let incoming = Incoming::Assigned {
            bytes,
            headers: &mut [header],
            witness: context.witness,
        };
        let done = self.write(incoming, log_append_time, &config, context)?;
        self.counters.appended(&done, header.size_bytes.into());
        Ok(done)
    }

    /// Appends `count` batches with one write, all or nothing, and returns the result of each. `add_records` puts the records of the next
    /// batch, at least one, into the empty `builder`. `count` must not be 0, and `options` must be those of a client without a producer.
    pub(crate) fn append_each(
        &self,
        count: usize,
        builder: &mut BatchBuilder,
        add_records: &mut dyn FnMut(&mut BatchBuilder) -> Result<()>,
        now: TimestampMs,
        options: &AppendOptions,
    ) -> Result<impl Iterator<Item = AppendResult> + use<>> {
        debug_assert!(count > 0 && options.producer.is_none() && options.origin == Origin::Client);
        self.local.check_changeable()?;
        let config = self.local.config();
        let mut bytes = Vec::new();
        let mut headers = Vec::new();
        let mut log_append_time = TimestampMs::NONE;
        for _ in 0..count {
            builder.clear();
            add_records(builder)?;
            // The caller repeats a rejected batch alone, and it is counted then.
            let (batch, header, time) = encode_batch(builder, options, &config, now, |_, _| ())?;
            bytes.extend_from_slice(batch);
            headers.push(header);
            log_append_time = time;
        }
        // One write is never divided between segments. A small limit would then delete far more than it must.
        let limit = self.budget().map_or(u64::MAX, |budget| budget.limit);
        if count > 1 && bytes.len() as u64 > limit / 64 {
            let text = "the batches exceed a 64th of the directory's limit; append fewer at a time";
            return Err(Error::new(ErrorKind::RecordListTooLarge, text));
        }
        let incoming = Incoming::Assigned {
            bytes: &mut bytes,
            headers: &mut headers,
            witness: None,
        };
        let all = self.write(
            incoming,
            log_append_time,
            &config,
            AppendContext::new(options),
        )?;
        self.counters.appended(&all, all.bytes_appended);
        Ok(headers.into_iter().map(move |header| AppendResult {
            first_offset: header.base_offset,
            last_offset: header.last_offset,
            max_timestamp: header.max_timestamp,
            bytes_appended: header.size_bytes.into(),
            records: header.record_count.unsigned_abs(),
            ..all
        }))
    }

    /// Appends encoded batches. `config` is the log's configuration, or a copy with higher limits.
    pub(crate) fn append_encoded(
        &self,
        bytes: &[u8],
        config: &LogConfig,
        context: AppendContext<'_>,
    ) -> Result<AppendResult> {
        let options = context.options;
        self.local.check_changeable()?;
        check_expected_end(&self.local, self.end_offset(), options)?;
        let origin = options.origin;
        let size_bytes = bytes.len() as u64;
        let analysis = validation::analyze(
            bytes,
            origin,
            options.leader_epoch,
            config.max_message_bytes,
        )
        .inspect_err(|e| self.counters.refused(e, size_bytes))?;
        // A fetch response may end inside a batch, and the follower fetches that batch again.
        if analysis.valid_bytes < bytes.len()
            && origin != Origin::Replication
            && !config.rules.has_kafka_semantics
        {
            let error = Error::corrupt(format!(
                "the input ends inside the batch that starts at its byte {} of {size_bytes}; pass whole batches",
                analysis.valid_bytes
            ));
            self.counters.refused(&error, size_bytes);
            return Err(error);
        }
        if analysis.batches.is_empty() {
            return Ok(self.nothing_appended());
        }
        // Batches of the other origins, such as a follower's, already have offsets, and are stored unchanged.
        if !matches!(origin, Origin::Client | Origin::Coordinator) {
            let incoming = Incoming::Kept {
                bytes: bytes.get(..analysis.valid_bytes).unwrap_or_default(),
                batches: &analysis.batches,
            };
            return self.write(incoming, TimestampMs::NONE, config, context);
        }
        let now = self.now();
        let mut validated = validation::validate_leader(bytes, &analysis, origin, config, now)
            .inspect_err(|e| self.counters.refused(e, size_bytes))?;
        let incoming = Incoming::Assigned {
            bytes: &mut validated.bytes,
            headers: &mut [validated.header],
            witness: context.witness,
        };
        let done = self.write(incoming, validated.log_append_time, config, context)?;
        self.counters.appended(&done, size_bytes);
        Ok(done)
    }

    /// Writes validated batches, and flushes them if that is due.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "it is on the path of every append")]
    fn write(
        &self,
        mut incoming: Incoming<'_>,
        log_append_time: TimestampMs,
        config: &LogConfig,
        mut context: AppendContext<'_>,
    ) -> Result<AppendResult> {
        let options = context.options;
        let is_synced = options.durability == WriteDurability::Synced;
        let has_flush_messages = config.flush_messages < i64::MAX;
        let may_flush = is_synced || has_flush_messages;
        // A non-blocking append can wait neither for a flush, nor for the work that precedes the first append or follows a roll.
        if context.blocking == Blocking::Refused && (may_flush || self.needs_preparation()) {
            return Err(would_block(&self.local));
        }
        self.prepare_append()?;
        if may_flush {
            // Sync a changed `klog.properties` before the write. Otherwise the flush would store the file, and could fail when the records
            // are already appended.
            while let Err(error) = self.flusher.sync_properties() {
                self.retry_if_space_is_freed(error, Need::of(self, Request::of(0)))?;
            }
        }
        let txn_version = options
            .txn_version
            .map(TxnVersion::from_number)
            .transpose()?;

        let mut retry = Retry::new(context.admitted, None);
        let (mut result, unflushed_records) = loop {
            if context.blocking == Blocking::Refused {
                let result =
                    self.attempt_without_blocking(&mut incoming, txn_version, config, options)?;
                // A non-blocking append gets here only if `flush.messages` is not set, so the number of unflushed records is not needed.
                break (result, 0);
            }
            let mut writer = self.writer.lock();
            // A roll in another thread may have made retention urgent meanwhile. That must run first, without the lock.
            if self.needs_preparation() {
                drop(writer);
                self.prepare_append()?;
                continue;
            }
            if let Some(condition) = &mut context.precondition {
                condition.check(writer.end(), &[])?;
            }
            let attempt = writer.attempt_append(
                &mut incoming,
                txn_version,
                config,
                options,
                retry.rank,
                Blocking::Allowed,
            );
            let unflushed_records = writer.end() - self.recovery_point();
            // While the lock is still held, decide whether appends to the new segment must wait for retention.
            if let Ok(Attempt::Again { is_roll: true, .. }) = attempt {
                self.check_size(config);
            }
            drop(writer);
            let error = match attempt {
                Ok(Attempt::Appended(result)) => break (result, unflushed_records),
                // Nothing was appended, because a sync or a roll must come first. Run that step without the lock, and try again.
                Ok(Attempt::Again { step, is_roll }) => {
                    retry.has_rolled |= is_roll;
                    match self.take_step(step) {
                        Ok(()) => continue,
                        Err(error) => error,
                    }
                }
                // If the attempt has written bytes, it has truncated them away. That *rollback* must be durable before the caller sees the
                // error, or power loss could restore the batch.
                Err(error) => self.flusher.sync_rollback(error),
            };
            self.recover(error, &incoming, context.admitted, &mut retry)?;
        };

        // A duplicate appends no bytes, and does not trigger `flush.messages`.
        let is_flush_due = result.bytes_appended > 0 && unflushed_records >= config.flush_messages;
        let must_sync_here = is_synced && !context.caller_syncs;
        if must_sync_here || is_flush_due {
            self.sync_appended(result.last_offset.next())?;
        } else {
            self.flusher.schedule_after_append(config);
        }
        self.report_if_expired(result.max_timestamp, config);
        if retry.has_rolled {
            self.notify_listener(|listener| listener.rolled(self));
        }
        // A duplicate keeps the log append time of the original batch.
        if !result.log_append_time.is_some() {
            result.log_append_time = log_append_time;
        }
        Ok(result)
    }

    /// Removes the cause of a failed attempt, and prepares `retry` for the next one. An error ends the append.
    #[cold]
    fn recover(
        &self,
        error: Error,
        incoming: &Incoming<'_>,
        admitted: Option<Admitted>,
        retry: &mut Retry,
    ) -> Result<()> {
        // If an unfinished swap or truncation was the cause, completing it is enough.
        let Err(error) = self.retry_if_resumed(error) else {
            return Ok(());
        };
        // Tombstones must be accepted even on a full disk, because compaction needs them to free space. So such a batch borrows a part of
        // the reserve, and the append starts again.
        if self.should_borrow(&error, incoming) {
            debug_assert!(retry.borrowing.is_none(), "an append borrows only once");
            let borrowing = self.dir_health().space().borrow(Borrower::Tombstones);
            *retry = Retry::new(admitted, Some(borrowing));
            return Ok(());
        }
        let callers_rank = admitted.map(|write| write.rank);
        retry.rank = self.find_space(error, incoming, retry.rank, callers_rank, &retry.losses)?;
        Ok(())
    }

    /// Runs the only attempt of a non-blocking append. Failures that a blocking append would retry become WOULD_BLOCK.
    #[inline(never)]
    fn attempt_without_blocking(
        &self,
        incoming: &mut Incoming<'_>,
        txn_version: Option<TxnVersion>,
        config: &LogConfig,
        options: &AppendOptions,
    ) -> Result<AppendResult> {
        let refusal = || would_block(&self.local);
        let mut writer = self.writer.try_lock().ok_or_else(refusal)?;
        let attempt = writer.attempt_append(
            incoming,
            txn_version,
            config,
            options,
            Rank::Plain,
            Blocking::Refused,
        );
        let has_rollback = writer.sync_state().has_unsynced_rollback();
        drop(writer);
        let error = match attempt {
            Ok(Attempt::Appended(result)) => return Ok(result),
            Ok(Attempt::Again { .. }) => refusal(),
            // A failed write was truncated away. That must be durable before the caller sees the error, even though the sync blocks.
            // WOULD_BLOCK is excluded, because such an attempt has written nothing.
            Err(error) if has_rollback && error.kind() != ErrorKind::WouldBlock => {
                self.flusher.sync_rollback(error)
            }
            Err(error) => error,
        };
        // A blocking append would free space, or complete the unfinished swap or truncation that BUSY reports. Both may block.
        let is_recoverable = error.lacks_space() || error.kind() == ErrorKind::Busy;
        Err(if is_recoverable { refusal() } else { error })
    }

    /// Makes appended records durable below `upto`. A retriable error or DIR_OFFLINE is replaced with KAFKA_STORAGE_ERROR, because the
    /// records are in the log already, and a caller that retried would append them twice.
    #[doc(hidden)]
    pub fn sync_appended(&self, upto: Offset) -> Result<()> {
        self.flush_appended(upto).map_err(|e| {
            if !e.kind().is_retriable() && e.kind() != ErrorKind::DirOffline {
                return e;
            }
            let text = format!(
                "the records were appended to {}, but may not survive power loss ({e}); flush instead of appending them again",
                self.partition()
            );
            self.local.error(ErrorKind::KafkaStorage, text)
        })
    }

    /// The size that the batch of these records would have in this log, after any compression.
    pub(crate) fn encoded_bytes(&self, builder: &mut BatchBuilder) -> Result<u64> {
        let options = AppendOptions::default();
        let (bytes, ..) = self.encode(builder, &options, &self.config(), self.now())?;
        Ok(bytes.len() as u64)
    }

    /// Validates and encodes records. Returns their batch, its header and its log append time.
    #[inline(always)]
    #[expect(clippy::inline_always, reason = "it is on the path of every append")]
    pub(super) fn encode<'b>(
        &self,
        builder: &'b mut BatchBuilder,
        options: &AppendOptions,
        config: &LogConfig,
        now: TimestampMs,
    ) -> Result<(&'b mut [u8], BatchHeader, TimestampMs)> {
        let count = |error: &Error, bytes| self.counters.refused(error, bytes);
        encode_batch(builder, options, config, now, count)
    }

    /// Whether the topic's configuration compresses the records that are appended.
    pub(crate) fn compresses(&self) -> bool {
        validation::target_codec(self.local.config().compression, Codec::None) != Codec::None
    }

    /// Stores leader epoch 0. Call it between the creation of the log and its first flush, so that the first append has nothing to sync.
    pub(crate) fn store_first_epoch(&self) -> Result<()> {
        self.writer.lock().store_first_epoch()
    }

    /// Whether the next append must first add an entry to the writer history, which costs syncs.
    pub(crate) fn lacks_writer(&self) -> bool {
        self.writer.lock().lacks_writer()
    }

    /// Runs the syncs that must precede the first append after loading, so that this append need not wait for them.
    pub(crate) fn start_writer(&self) -> Result<()> {
        self.prepare_append()?;
        loop {
            let step = self.writer.lock().start_writer()?;
            if step == RollStep::Done {
                return Ok(());
            }
            self.take_step(step)?;
        }
    }

    /// Runs the sync that an attempt has asked for. The caller does not hold the append lock.
    pub(super) fn take_step(&self, step: RollStep) -> Result<()> {
        match step {
            RollStep::FlushFirst => self.flusher.flush_before_append(),
            RollStep::PrepareFirst => self.flusher.prepare_deferred_roll(),
            RollStep::Done | RollStep::Deferred => Ok(()),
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
}

fn check_producer_stamp(producer: &ProducerStamp) -> Result<()> {
    if producer.id.0 >= 0 && producer.epoch >= 0 && producer.base_sequence >= 0 {
        return Ok(());
    }
    Err(Error::invalid_argument(format!(
        "producer {}, epoch {}, base sequence {}: none may be negative",
        producer.id, producer.epoch, producer.base_sequence
    )))
}

/// As [`Log::encode`]. `on_refusal` gets the error and the size of a batch that is invalid or too large.
#[inline(always)]
#[expect(clippy::inline_always, reason = "it is on the path of every append")]
fn encode_batch<'b>(
    builder: &'b mut BatchBuilder,
    options: &AppendOptions,
    config: &LogConfig,
    now: TimestampMs,
    on_refusal: impl Fn(&Error, u64),
) -> Result<(&'b mut [u8], BatchHeader, TimestampMs)> {
    validation::check_built(builder, config, now).inspect_err(|e| on_refusal(e, 0))?;
    let log_append_time = (config.timestamp_type == TimestampType::LogAppendTime).then_some(now);
    let topic_codec = validation::target_codec(config.compression, Codec::None);
    let codec = options.codec.unwrap_or(topic_codec);
    let mut level = options.level;
    // The topic's compression level applies only to the topic's codec.
    if level.is_none() && codec == topic_codec {
        level = config.compression_level();
    }
    let mut batch = BatchOptions {
        codec,
        level,
        log_append_time,
        ..BatchOptions::default()
    };
    if let Some(producer) = options.producer {
        check_producer_stamp(&producer)?;
        batch.producer_id = producer.id;
        batch.producer_epoch = producer.epoch;
        batch.base_sequence = producer.base_sequence;
        batch.transactional = producer.is_transactional;
    }
    let bytes = builder.finish(&batch)?;
    let header = *Batch::new(bytes)?.header();
    let size_bytes = u64::from(header.size_bytes);
    validation::ensure_batch_size(header.size_bytes, config.max_message_bytes)
        .inspect_err(|e| on_refusal(e, size_bytes))?;
    Ok((bytes, header, log_append_time.unwrap_or(TimestampMs::NONE)))
}
