//! Appends: validation without a lock, then attempts under the append lock, then the flush. Implements log.md 3.

use crate::config::{LogConfig, TimestampType};
use crate::error::{Error, ErrorKind, Result};
use crate::format::batch::{Batch, BatchHeader};
use crate::format::builder::{BatchBuilder, BatchOptions};
use crate::format::codec::Codec;
use crate::format::control;
use crate::io::{Borrower, Rank, Request};
use crate::log::validation::{self, Origin};
use crate::log::writer::{Attempt, Incoming, RollStep, Witness, check_expected_end, would_block};
use crate::log::{
    Admitted, AppendOptions, AppendResult, Blocking, Log, Losses, Need, ProducerStamp, TxnMarker,
    WriteDurability,
};
use crate::state::append_rules::TxnVersion;
use crate::types::{Offset, TimestampMs};

/// What an append leaves to its caller.
#[derive(Clone, Copy, Default)]
struct Caller {
    /// Whether the caller syncs a synced append.
    syncs: bool,
    admitted: Option<Admitted>,
    blocking: Blocking,
}

impl Caller {
    fn with(blocking: Blocking) -> Self {
        Self {
            blocking,
            ..Self::default()
        }
    }
}

/// A condition on the records of a log, which is checked under the append lock before each attempt to write.
pub(crate) trait Precondition: std::fmt::Debug + Send + Sync {
    /// The log ends at `end`, and the batches in `pending` will precede the write. An error ends the write. WOULD_BLOCK means
    /// that the condition must be evaluated again without the lock.
    fn check(&mut self, end: Offset, pending: &[u8]) -> Result<()>;
}

impl Log {
    /// Appends the records of `builder` as one batch, all or nothing. Without records the result has the offsets -1.
    pub fn append(
        &self,
        builder: &mut BatchBuilder,
        options: &AppendOptions,
    ) -> Result<AppendResult> {
        self.append_at(builder, options, self.now(), Blocking::Allowed)
    }

    /// As [`Self::append`] with `KLOG_APPEND_NONBLOCK`.
    #[doc(hidden)]
    pub fn try_append(
        &self,
        builder: &mut BatchBuilder,
        options: &AppendOptions,
    ) -> Result<AppendResult> {
        self.append_at(builder, options, self.now(), Blocking::Refused)
    }

    /// As [`Self::append`], for a caller that has just read the clock.
    #[inline]
    pub(crate) fn append_at(
        &self,
        builder: &mut BatchBuilder,
        options: &AppendOptions,
        now: TimestampMs,
        blocking: Blocking,
    ) -> Result<AppendResult> {
        self.append_built(builder, options, now, Caller::with(blocking), None, None)
    }

    /// As [`Self::append`], if `condition` holds.
    pub(crate) fn append_if(
        &self,
        builder: &mut BatchBuilder,
        options: &AppendOptions,
        condition: &mut dyn Precondition,
    ) -> Result<AppendResult> {
        self.append_built(
            builder,
            options,
            self.now(),
            Caller::default(),
            Some(condition),
            None,
        )
    }

    /// As [`Self::append`], but leaves the sync of a synced append to [`Self::sync_appended`], so that several can share it.
    #[doc(hidden)]
    pub fn append_before_sync(
        &self,
        builder: &mut BatchBuilder,
        options: &AppendOptions,
    ) -> Result<AppendResult> {
        self.append_witnessed(builder, options, None, None)
    }

    /// As [`Self::append_before_sync`], if `witness` agrees. If it is `admitted`, that decides how far it may fill the directory.
    pub(crate) fn append_witnessed(
        &self,
        builder: &mut BatchBuilder,
        options: &AppendOptions,
        witness: Option<&dyn Witness>,
        admitted: Option<Admitted>,
    ) -> Result<AppendResult> {
        let caller = Caller {
            syncs: true,
            admitted,
            blocking: Blocking::Allowed,
        };
        self.append_built(builder, options, self.now(), caller, None, witness)
    }

    /// Makes appended records durable below `upto`. They are in the log already, so no failure is retriable.
    #[doc(hidden)]
    pub fn sync_appended(&self, upto: Offset) -> Result<()> {
        self.flush_appended(upto).map_err(|e| {
            if !e.kind().is_retriable() {
                return e;
            }
            let text = format!(
                "the records were appended to {}, but may not survive power loss ({e}); flush instead of appending them again",
                self.partition()
            );
            self.local.error(ErrorKind::KafkaStorage, text)
        })
    }

    fn append_built(
        &self,
        builder: &mut BatchBuilder,
        options: &AppendOptions,
        now: TimestampMs,
        caller: Caller,
        precondition: Option<&mut dyn Precondition>,
        witness: Option<&dyn Witness>,
    ) -> Result<AppendResult> {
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
        let (bytes, header, append_time) = self.encode(builder, options, &config, now)?;
        let size_bytes = u64::from(header.size_bytes);
        let done = self.append_incoming(
            Incoming::Assigned {
                bytes,
                header,
                witness,
            },
            append_time,
            &config,
            options,
            caller,
            precondition,
        )?;
        self.counters.appended(&done, size_bytes);
        Ok(done)
    }

    /// The size that the batch of these records would have in this log, after any compression.
    pub(crate) fn encoded_bytes(&self, builder: &mut BatchBuilder) -> Result<u64> {
        let (bytes, ..) = self.encode(
            builder,
            &AppendOptions::default(),
            &self.config(),
            self.now(),
        )?;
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
        validation::check_built(builder, config, now)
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
        Ok((bytes, header, log_append_time.unwrap_or(TimestampMs::NONE)))
    }

    /// Appends encoded batches, all or nothing. A client appends one batch, or messages of magic 0 and 1, which are converted
    /// to one. A follower appends any number. An incomplete batch at the end is ignored; without a whole one the result has the
    /// offsets -1. [`Error::record_errors`] lists invalid records.
    pub fn append_batches(&self, bytes: &[u8], options: &AppendOptions) -> Result<AppendResult> {
        self.append_batches_under(
            &self.local.config(),
            bytes,
            options,
            None,
            Blocking::Allowed,
        )
    }

    /// As [`Self::append_batches`], with the limits of `config`. Only a leader append has a witness.
    #[inline]
    pub(crate) fn append_batches_under(
        &self,
        config: &LogConfig,
        bytes: &[u8],
        options: &AppendOptions,
        witness: Option<&dyn Witness>,
        blocking: Blocking,
    ) -> Result<AppendResult> {
        self.append_encoded(config, bytes, options, witness, Caller::with(blocking))
    }

    /// As [`Self::append_batches`], for a write that a store has admitted.
    pub(crate) fn append_batches_admitted(
        &self,
        bytes: &[u8],
        options: &AppendOptions,
        witness: Option<&dyn Witness>,
        admitted: Admitted,
    ) -> Result<AppendResult> {
        let caller = Caller {
            admitted: Some(admitted),
            ..Caller::default()
        };
        self.append_encoded(&self.local.config(), bytes, options, witness, caller)
    }

    #[inline]
    fn append_encoded(
        &self,
        config: &LogConfig,
        bytes: &[u8],
        options: &AppendOptions,
        witness: Option<&dyn Witness>,
        caller: Caller,
    ) -> Result<AppendResult> {
        self.local.check_changeable()?;
        check_expected_end(&self.local, self.end_offset(), options)?;
        let (origin, epoch) = (options.origin, options.leader_epoch);
        let size_bytes = bytes.len() as u64;
        let analysis = validation::analyze(bytes, origin, epoch, config.max_message_bytes)
            .inspect_err(|e| self.counters.refused(e, size_bytes))?;
        if analysis.batches.is_empty() {
            return Ok(self.nothing_appended());
        }
        if matches!(origin, Origin::Client | Origin::Coordinator) {
            let now = self.now();
            let mut validated = validation::validate_leader(bytes, &analysis, origin, config, now)
                .inspect_err(|e| self.counters.refused(e, size_bytes))?;
            let incoming = Incoming::Assigned {
                bytes: &mut validated.bytes,
                header: validated.header,
                witness,
            };
            let log_append_time = validated.log_append_time;
            let done =
                self.append_incoming(incoming, log_append_time, config, options, caller, None)?;
            self.counters.appended(&done, size_bytes);
            return Ok(done);
        }
        let incoming = Incoming::Kept {
            bytes: bytes.get(..analysis.valid_bytes).unwrap_or_default(),
            batches: &analysis.batches,
        };
        self.append_incoming(incoming, TimestampMs::NONE, config, options, caller, None)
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
        let is_open = {
            let writer = self.writer.lock();
            let producer = writer.producers().get(marker.producer_id);
            producer.is_some_and(|producer| producer.txn_first_offset.is_some())
        };
        if !is_open {
            return append();
        }
        // Consumers cannot pass the transaction until it ends, so they could never free space.
        self.essential(append)
    }

    /// Whether the topic's configuration compresses the records that are appended.
    pub(crate) fn compresses(&self) -> bool {
        validation::target_codec(self.local.config().compression, Codec::None) != Codec::None
    }

    /// Call it between the creation and the first flush, so that the first append has nothing to sync.
    pub(crate) fn store_first_epoch(&self) -> Result<()> {
        self.writer.lock().store_first_epoch()
    }

    /// Whether the next append must start a writer.
    pub(crate) fn lacks_writer(&self) -> bool {
        self.writer.lock().lacks_writer()
    }

    /// Runs now the syncs that must precede the first append after a load.
    pub(crate) fn start_writer(&self) -> Result<()> {
        self.prepare_first_append()?;
        loop {
            let step = self.writer.lock().start_writer()?;
            if step == RollStep::Done {
                return Ok(());
            }
            self.take_step(step)?;
        }
    }

    /// Runs the sync that an attempt has asked for.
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

    fn append_incoming(
        &self,
        mut incoming: Incoming<'_>,
        log_append_time: TimestampMs,
        config: &LogConfig,
        options: &AppendOptions,
        caller: Caller,
        mut precondition: Option<&mut dyn Precondition>,
    ) -> Result<AppendResult> {
        let is_synced = options.durability == WriteDurability::Synced;
        let may_flush = is_synced || config.flush_messages < i64::MAX;
        if caller.blocking == Blocking::Refused && (may_flush || self.awaits_first_append()) {
            return Err(would_block(&self.local));
        }
        self.prepare_first_append()?;
        if may_flush {
            // The flush would store them after the write, when a failure could no longer leave the log unchanged.
            while let Err(error) = self.flusher.sync_properties() {
                self.retry_if_space_is_freed(error, Need::of(self, Request::of(0)))?;
            }
        }
        let version = options
            .txn_version
            .map(TxnVersion::from_number)
            .transpose()?;
        let (mut joined_roll, mut rank) = (false, Rank::Plain);
        let losses = Losses::after(caller.admitted);
        let (result, unflushed) = loop {
            if caller.blocking == Blocking::Refused {
                let result = self.write_plainly(&mut incoming, version, config, options)?;
                break (result, 0);
            }
            let mut writer = self.writer.lock();
            if let Some(condition) = &mut precondition {
                condition.check(writer.end(), &[])?;
            }
            let attempt = writer.append(
                &mut incoming,
                version,
                config,
                options,
                rank,
                Blocking::Allowed,
            );
            let unflushed = writer.end() - self.recovery_point();
            drop(writer);
            let prepared = match attempt {
                Ok(Attempt::Appended(result)) => break (result, unflushed),
                Ok(Attempt::Again { step, is_roll }) => {
                    joined_roll |= is_roll;
                    self.take_step(step)
                }
                // A failed write was truncated away, which must be durable before the caller sees the error.
                Err(error) => Err(self.flusher.sync_rollback(error)),
            };
            if let Err(error) = prepared.or_else(|e| self.retry_if_resumed(e)) {
                if self.should_borrow(&error, &incoming) {
                    let again = || {
                        self.append_incoming(
                            incoming,
                            log_append_time,
                            config,
                            options,
                            caller,
                            precondition,
                        )
                    };
                    return self
                        .dir_health()
                        .space()
                        .borrowing(Borrower::Tombstones, again);
                }
                let chosen = caller.admitted.map(|write| write.rank);
                rank = self.retry_append(error, &incoming, rank, chosen, &losses)?;
            }
        };
        let is_due = result.bytes_appended > 0 && unflushed >= config.flush_messages;
        if (is_synced && !caller.syncs) || is_due {
            self.sync_appended(result.last_offset.next())?;
        } else if config.flush_ms < i64::MAX && !self.flusher.flush_within(config.flush_ms) {
            self.notify_listener(|listener| listener.flush_is_pending());
        }
        if joined_roll {
            self.notify_listener(|listener| listener.rolled(self));
        }
        // A duplicate keeps the log append time of the original batch.
        if result.log_append_time.is_some() {
            return Ok(result);
        }
        Ok(AppendResult {
            log_append_time,
            ..result
        })
    }

    /// The only attempt under [`Blocking::Refused`]. Failures that other appends recover from become WOULD_BLOCK.
    #[inline(never)]
    fn write_plainly(
        &self,
        incoming: &mut Incoming<'_>,
        version: Option<TxnVersion>,
        config: &LogConfig,
        options: &AppendOptions,
    ) -> Result<AppendResult> {
        let refusal = || would_block(&self.local);
        let mut writer = self.writer.try_lock().ok_or_else(refusal)?;
        let attempt = writer.append(
            incoming,
            version,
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
            Err(error) if has_rollback && error.kind() != ErrorKind::WouldBlock => {
                self.flusher.sync_rollback(error)
            }
            Err(error) => error,
        };
        let is_recoverable = error.lacks_space() || error.kind() == ErrorKind::Busy;
        Err(if is_recoverable { refusal() } else { error })
    }
}

fn check_stamp(producer: &ProducerStamp) -> Result<()> {
    if producer.id.0 >= 0 && producer.epoch >= 0 && producer.base_sequence >= 0 {
        return Ok(());
    }
    Err(Error::invalid_argument(format!(
        "producer {}, epoch {}, base sequence {}: none may be negative",
        producer.id, producer.epoch, producer.base_sequence
    )))
}
