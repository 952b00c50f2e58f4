//! One attempt to append, under the append lock. Implements tests/spec/log.md 3 and tests/spec/state.md 1.
//!
//! An attempt has three phases:
//!
//! 1. It runs all checks, before it changes anything.
//! 2. It writes the batches, the transaction index entries of the transactions that they abort, and any new leader epoch. If one of these
//!    writes fails, the append is *rolled back*: the segment is truncated to its previous size.
//! 3. It updates the indexes, the log end offset, the producers and the watermarks. This cannot fail.
//!
//! An attempt never flushes. If a flush must come first, as for a roll, it returns [`Attempt::Again`]. A *non-blocking* append
//! (`Blocking::Refused`) fails with WOULD_BLOCK if it needs more I/O than the write of its batches.
//!
//! Terms:
//!
//! - The *rank* of an append says how much of the directory's reserved space it may use.
//! - `may_flush` is true if the append is synced or `flush.messages` is set, so that a flush may follow it.
//! - Open files share a *pool* of file descriptors. To open one file, the pool may close another, and may have to sync it first.
#![allow(clippy::inline_always)] // After the system call, the processor mispredicts the return from each function around it.

use std::ops::Range;

use super::producer_changes::{self, Changes, Outcome};
use super::{RollInput, RollStep, Witness, WriterGuard, should_roll};
use crate::config::LogConfig;
use crate::error::{Error, ErrorKind, Result};
use crate::format::batch::{self, Batch, BatchHeader};
use crate::format::codec::Decompressor;
use crate::format::legacy;
use crate::io::{KeptOpen, Rank};
use crate::log::append_options::{
    AppendOptions, AppendResult, Blocking, LeaderEpochRule, WriteDurability,
};
use crate::log::epoch_file::FIRST_EPOCH;
use crate::log::local::LocalLog;
use crate::log::validation::{Origin, ensure_leader_epoch};
use crate::log::writer_history::{add_writer, add_writer_early};
use crate::state::append_rules::TxnVersion;
use crate::types::{LeaderEpoch, MAX_RELATIVE_OFFSET, Offset, TimestampMs};

/// Batches that have passed the checks which need no state of the log.
pub(crate) enum Incoming<'b> {
    /// The batches of a leader append, usually one. Both `bytes` and `headers` get their offsets and epoch under the append lock. The
    /// offsets are reported to the `witness` before the write, and the witness can still reject it.
    Assigned {
        bytes: &'b mut [u8],
        headers: &'b mut [BatchHeader],
        witness: Option<&'b dyn Witness>,
    },
    /// A follower's batches, which keep their offsets. `batches` has the range of each in `bytes`, and its header.
    Kept {
        bytes: &'b [u8],
        batches: &'b [(Range<usize>, BatchHeader)],
    },
}

impl Incoming<'_> {
    /// The encoded batches, and their number.
    pub(crate) fn batches(&self) -> (&[u8], usize) {
        match self {
            Self::Assigned { bytes, headers, .. } => (bytes, headers.len()),
            Self::Kept { bytes, batches } => (bytes, batches.len()),
        }
    }
}

/// The outcome of one attempt under the append lock.
pub(crate) enum Attempt {
    Appended(AppendResult),
    /// Nothing was appended. The caller runs `step` without the append lock, and tries again. `is_roll` marks a step of a roll.
    Again {
        step: RollStep,
        is_roll: bool,
    },
}

/// Batches with their final offsets.
pub(super) struct Stamped<'b> {
    pub(super) bytes: &'b [u8],
    pub(super) headers: &'b [BatchHeader],
}

impl Stamped<'_> {
    /// The bytes and the header of each batch.
    pub(super) fn batches(&self) -> impl Iterator<Item = (&[u8], &BatchHeader)> {
        let mut rest = self.bytes;
        self.headers.iter().map(move |header| {
            let bytes = rest.split_off(..header.size_bytes as usize);
            (bytes.unwrap_or_default(), header)
        })
    }

    /// The first offset, unless it is inside a compressed message of an old format (tests/spec/state.md 2.3).
    fn known_first_offset(&self) -> Option<Offset> {
        let first = self.headers.first()?;
        first.is_v2().then_some(first.base_offset)
    }

    fn last_offset(&self) -> Offset {
        self.headers.last().map_or(Offset::NONE, |h| h.last_offset)
    }

    #[inline]
    fn max_timestamp(&self) -> TimestampMs {
        if let [only] = self.headers {
            return only.max_timestamp.max(TimestampMs::NONE);
        }
        let all = self.headers.iter().map(|h| h.max_timestamp);
        all.fold(TimestampMs::NONE, TimestampMs::max)
    }
}

impl WriterGuard<'_> {
    /// Assigns offsets, checks producers, rolls if necessary, and writes the batches. `version` is the transaction version of any
    /// transaction markers among them.
    #[inline(always)]
    pub(crate) fn attempt_append(
        &mut self,
        incoming: &mut Incoming<'_>,
        version: Option<TxnVersion>,
        config: &LogConfig,
        options: &AppendOptions,
        rank: Rank,
        blocking: Blocking,
    ) -> Result<Attempt> {
        let _kept_open = match blocking {
            Blocking::Allowed => None,
            Blocking::Refused => self.prepare_plain_write()?,
        };
        self.check_writable()?;
        let end = self.state.end;
        check_expected_end(self.local, end, options)?;
        let kept: Vec<BatchHeader>;
        let witness = match incoming {
            Incoming::Assigned { witness, .. } => *witness,
            Incoming::Kept { .. } => None,
        };
        let stamped = match incoming {
            Incoming::Assigned { bytes, headers, .. } => {
                let epoch = leader_epoch(self.epochs().latest(), options)?;
                assign_offsets(bytes, headers, end, epoch);
                Stamped { bytes, headers }
            }
            Incoming::Kept { bytes, batches } => {
                kept = batches.iter().map(|(_, header)| *header).collect();
                // The batches of a Raft leader also keep their offsets. They must already have the epoch of this append.
                if options.origin == Origin::RaftLeader {
                    let epoch = leader_epoch(self.epochs().latest(), options)?;
                    for header in &kept {
                        ensure_leader_epoch(header, epoch)?;
                    }
                }
                if let Some((range, header)) = batches.first() {
                    check_follower_start(&bytes[range.clone()], header, end)?;
                }
                check_follower_batches(&kept, end)?;
                Stamped {
                    bytes,
                    headers: &kept,
                }
            }
        };
        debug_assert_eq!(
            stamped
                .batches()
                .map(|(bytes, _)| bytes.len())
                .sum::<usize>(),
            stamped.bytes.len(),
            "every byte of an append belongs to a validated batch"
        );
        check_append_size(&stamped, config)?;
        check_range(&stamped, end)?;
        let mut changes = None;
        if stamped.headers.iter().any(BatchHeader::has_producer_id) {
            match producer_changes::check(self.producers(), &stamped, options.origin, version)? {
                Outcome::Changes(checked) => changes = Some(checked),
                // A producer has retried a batch. Nothing is written, and the result has the offsets of the stored batch.
                Outcome::Duplicate(repeated) => {
                    return Ok(Attempt::Appended(AppendResult {
                        first_offset: repeated.first_offset(),
                        last_offset: repeated.last_offset,
                        log_append_time: repeated.timestamp,
                        bytes_appended: 0,
                        ..self.result_of(&stamped)
                    }));
                }
            }
        }
        // A roll, or a change to the leader epoch file or the transaction index, is more I/O than a non-blocking append may do.
        let aborts = |changes: &Changes| !changes.aborted(self.producers()).is_empty();
        if blocking == Blocking::Refused
            && (changes.as_ref().is_some_and(aborts)
                || self.is_roll_due(&stamped, config)?
                || !self.state.epoch_file_covers(stamped.headers))
        {
            return Err(would_block(self.local));
        }
        let bytes = stamped.bytes.len() as u64;
        let claimed = self.claim_space(bytes, stamped.headers.len(), config, rank)?;
        let attempt = self.roll_and_write(&stamped, changes, config, options, witness);
        self.release_space(claimed);
        attempt
    }

    /// Keeps the active segment's file open for a non-blocking append, because reopening it may sync another file. Fails with WOULD_BLOCK
    /// if the append needs other I/O first. Its batches may still need a roll or a new leader epoch.
    fn prepare_plain_write(&self) -> Result<KeptOpen> {
        let state = &*self.state;
        let is_ready = !self.local.has_unwritten_files()?
            && !state.limits.space().needs_refill()
            && !state.sync.needs_flush_before_any_append()
            && state.has_writer_entry;
        match self.active().file().keep_if_open() {
            Some(kept_open) if is_ready => Ok(kept_open),
            _ => Err(would_block(self.local)),
        }
    }

    /// Rolls if necessary, announces the offsets to the `witness`, and writes the checked batches.
    #[inline(always)]
    fn roll_and_write(
        &mut self,
        stamped: &Stamped<'_>,
        changes: Option<Changes>,
        config: &LogConfig,
        options: &AppendOptions,
        witness: Option<&dyn Witness>,
    ) -> Result<Attempt> {
        let may_flush =
            options.durability == WriteDurability::Synced || config.flush_messages < i64::MAX;
        if let Some(again) = self.prepare_write(stamped, config, may_flush)? {
            return Ok(again);
        }
        if let Some(witness) = witness {
            let offsets = self.state.end..stamped.last_offset().next();
            witness.announce(&[offsets])?;
        }
        if let Err(error) = self.write(stamped, changes, config) {
            // If the log is now broken or offline, the batch may have remained in the file, so its offsets stay announced.
            let takes_appends = self.state.broken.is_none() && self.local.health().check().is_ok();
            if takes_appends && let Some(witness) = witness {
                witness.retract();
            }
            return Err(error);
        }
        Ok(Attempt::Appended(self.result_of(stamped)))
    }

    /// Rolls if necessary, and adds a new writer to the writer history if this append needs one. Returns `None` if the batches can be
    /// written now, and otherwise the step that the caller must take first.
    #[inline(always)]
    pub(super) fn prepare_write(
        &mut self,
        stamped: &Stamped<'_>,
        config: &LogConfig,
        may_flush: bool,
    ) -> Result<Option<Attempt>> {
        let step = self.maybe_roll(stamped, config, may_flush)?;
        if step != RollStep::Done {
            // `PrepareFirst` only asks for the syncs that allow a roll. With any other step the roll has begun.
            let is_roll = step != RollStep::PrepareFirst;
            return Ok(Some(Attempt::Again { step, is_roll }));
        }
        let needs_flush = if may_flush {
            self.state.sync.needs_flush_before_synced_append()
        } else {
            self.state.sync.needs_flush_before_any_append()
        };
        if needs_flush {
            return Ok(Some(Attempt::Again {
                step: RollStep::FlushFirst,
                is_roll: false,
            }));
        }
        if !self.state.has_writer_entry {
            add_writer(self.local, self.state.end)?;
            self.state.has_writer_entry = true;
        }
        if !may_flush {
            // The roll marker is requested early, so that a deferred roll need not wait for it. It is not worth creating if a flush may
            // follow the append, because the segment is then synced soon anyway.
            self.request_marker(config);
        }
        Ok(None)
    }

    /// Whether the next append must add an entry to the writer history.
    pub(crate) fn lacks_writer(&self) -> bool {
        !self.state.has_writer_entry
    }

    /// Adds the new writer to the writer history in advance, so that the next append need not wait for those syncs. If the result is
    /// not [`RollStep::Done`], the caller must run that step and try again.
    pub(crate) fn start_writer(&mut self) -> Result<RollStep> {
        self.check_writable()?;
        if self.state.sync.needs_flush_before_any_append() {
            return Ok(RollStep::FlushFirst);
        }
        // If a truncation has left a gap that the history does not record, the next append rolls. That roll must come before the new
        // writer, so nothing is done in advance.
        if !self.state.has_writer_entry && !self.state.has_unrecorded_gap {
            let monitor = self.local.shared().monitor();
            monitor.time_syncs(|| add_writer_early(self.local, self.state.end))?;
            self.state.has_writer_entry = true;
            // Loading drops the leader epoch of a log without records. The next append would then have to write the epoch file, so the
            // first epoch is stored in advance too. If this fails, the next append stores it.
            if self.epochs().is_empty() {
                let end = self.state.end;
                self.change_epochs(|epochs| epochs.assign(FIRST_EPOCH, end).is_change())?;
            }
        }
        Ok(RollStep::Done)
    }

    #[inline]
    fn result_of(&self, stamped: &Stamped<'_>) -> AppendResult {
        AppendResult {
            first_offset: stamped.known_first_offset().unwrap_or(Offset::NONE),
            last_offset: stamped.last_offset(),
            log_start_offset: self.published.start_offset(),
            log_append_time: TimestampMs::NONE,
            max_timestamp: stamped.max_timestamp(),
            bytes_appended: stamped.bytes.len() as u64,
            records: record_count(stamped),
        }
    }

    /// Rolls if the batches need a new segment. Returns [`RollStep::Done`] also if no roll is due.
    #[inline(always)]
    fn maybe_roll(
        &mut self,
        stamped: &Stamped<'_>,
        config: &LogConfig,
        may_flush: bool,
    ) -> Result<RollStep> {
        if !self.is_roll_due(stamped, config)? {
            return Ok(RollStep::Done);
        }
        // The new segment starts at the first offset of the append, which on a follower may be above the log end offset
        // (tests/spec/log.md 3.5). A message of magic 0 or 1 does not show its first offset. The segment then starts at the lowest offset
        // from which the last one can be stored as a relative offset, but not below the log end offset.
        let lowest = stamped.last_offset() + -i64::from(MAX_RELATIVE_OFFSET);
        let base = stamped
            .known_first_offset()
            .unwrap_or(lowest)
            .max(self.state.end);
        self.roll_for_append(base, may_flush)
    }

    #[inline(always)]
    fn is_roll_due(&mut self, stamped: &Stamped<'_>, config: &LogConfig) -> Result<bool> {
        let state = &mut *self.state;
        let rolling_timestamp = state.active.rolling_timestamp()?;
        let active = state.active.segment();
        let (size_bytes, incoming_bytes) = (active.size_bytes(), stamped.bytes.len() as u64);
        let mut roll_bytes = state.limits.roll_bytes(config);
        if size_bytes + incoming_bytes > roll_bytes && roll_bytes < config.roll_bytes().into() {
            roll_bytes = roll_bytes.max(state.derived.busy_roll_bytes(config, self.published));
        }
        let input = RollInput {
            base_offset: active.base_offset(),
            size_bytes,
            // An append that is larger than the roll size must still fit into an empty segment.
            max_size_bytes: roll_bytes.max(incoming_bytes),
            incoming_bytes,
            incoming_last_offset: stamped.last_offset(),
            incoming_max_timestamp: stamped.max_timestamp(),
            max_age_ms: config.max_segment_ms().saturating_sub(state.roll_jitter_ms),
            rolling_timestamp,
            created: active.created(),
            now: match rolling_timestamp {
                // `should_roll` ignores `now` if the first batch has a timestamp, so a placeholder saves reading the clock.
                Some(first) if first.is_some() => first,
                _ => self.local.clock().now(),
            },
            is_index_full: state.active.is_index_full(),
        };
        let is_full = if config.rules.derives_roll_size || config.rules.rolls_by_clock {
            state.is_derived_roll_due(input, config, self.local, self.published)
        } else {
            should_roll(&input).is_some()
        };
        // Two more cases need a roll:
        // - Another append has begun a roll, which waits for the flush of this segment. That flush would miss records that are added now.
        // - A truncation has left a gap that the writer history does not record.
        Ok(is_full || state.sync.is_roll_pending() || state.has_unrecorded_gap)
    }

    /// Writes and publishes batches. After a failure the log is unchanged, or rejects appends until it is reopened, so that no
    /// append follows a partial batch.
    #[inline(always)]
    fn write(
        &mut self,
        stamped: &Stamped<'_>,
        changes: Option<Changes>,
        config: &LogConfig,
    ) -> Result<()> {
        let state = &mut *self.state;
        let aborted = changes.as_ref().map_or_else(Vec::new, |changes| {
            changes.aborted(state.producers.producers())
        });
        let segment = state.active.segment();
        let txn_index_len = if aborted.is_empty() {
            None
        } else {
            Some(segment.aborted_txns()?.len())
        };
        let are_epochs_stored = state.epoch_file_covers(stamped.headers);
        // A rollback needs the segment's file to be open. If the append also writes the epoch file or the transaction index, the pool must
        // not close the segment's file to open those.
        let opened = if are_epochs_stored && aborted.is_empty() {
            segment.file().ready().map(|()| None)
        } else {
            segment.file().keep_open()
        };
        let _open = opened.map_err(|e| self.local.record_error(e))?;
        let mut stored = state.store(stamped, config, self.local.clock());
        // The file may now hold a whole batch in three cases:
        // - The write succeeded.
        // - It failed partway, but there are several batches, so the first may be complete.
        // - It failed partway, but the file was filled with zeros in advance (`fill.rs`). If the unwritten rest of the batch consists of
        //   zeros too, the batch is complete.
        let may_have_batch = stored.is_ok()
            || stamped.headers.len() > 1
            || state.active.has_zeros_for(stamped.bytes.len() as u64);
        for txn in &aborted {
            stored = stored.and_then(|()| state.active.segment().append_aborted(txn));
        }
        if stored.is_ok() && !are_epochs_stored {
            stored = state.store_epochs_of(stamped.headers);
        }
        if let Err(error) = stored {
            return Err(self.roll_back(error, may_have_batch, txn_index_len));
        }
        let end = stamped.last_offset().next();
        debug_assert!(end > state.end, "an append raises the log end offset");
        // Nothing can fail from here on.
        state.active.commit(stamped.headers);
        if let Some(changes) = changes {
            // With `dates_producers`, a producer expires by the time of its last append, not by the timestamps of its records.
            let append_time = config.dates_producers().then(|| self.local.clock().now());
            changes.merge_into(state.producers.producers_mut(), append_time);
        }
        state.producers.set_map_end(end);
        self.publish_end(end);
        Ok(())
    }

    /// Undoes a write that failed with `error`, and returns the error to report. `may_have_batch` says whether a whole batch may have
    /// reached the file. `txn_index_len` is the previous number of entries in the transaction index, if the append adds any.
    #[cold]
    fn roll_back(
        &mut self,
        error: Error,
        may_have_batch: bool,
        txn_index_len: Option<usize>,
    ) -> Error {
        let state = &mut *self.state;
        let mut rolled_back = state.active.truncate_file();
        let may_be_stored = rolled_back.is_err() && may_have_batch;
        if may_have_batch {
            // Another process may have read that batch. The next append reuses its offsets, so it needs a new writer.
            state.has_writer_entry = false;
        }
        if rolled_back.is_ok() {
            // The truncation needs a sync, or power loss could restore the batches. Record that first, because the rollback of the
            // transaction index may fail.
            state.sync.append_rolled_back();
            if let Some(len) = txn_index_len {
                rolled_back = state.active.segment().keep_aborted(len);
            }
        }
        let error = self.local.record_failure("append to", error);
        let Err(cause) = rolled_back else {
            return error;
        };
        let text = format!("{error}; the records may be stored, because {cause}");
        self.mark_broken(cause);
        // If a batch may have remained in the file, the outcome is unknown. Only `ErrorKind::KafkaStorage` says that to the caller.
        if may_be_stored && error.kind() != ErrorKind::KafkaStorage {
            return self.local.error(ErrorKind::KafkaStorage, text);
        }
        error
    }
}

/// Gives consecutive batches their offsets from `end` on, and their leader epoch.
#[inline]
fn assign_offsets(
    mut bytes: &mut [u8],
    headers: &mut [BatchHeader],
    mut end: Offset,
    epoch: LeaderEpoch,
) {
    for header in headers {
        let own = bytes.split_off_mut(..header.size_bytes as usize);
        batch::stamp(own.unwrap_or_default(), end, epoch);
        header.last_offset = end + i64::from(header.last_offset_delta());
        header.base_offset = end;
        header.leader_epoch = epoch;
        end = header.last_offset.saturating_next();
    }
}

/// The error of a non-blocking append that would have to wait.
#[cold]
pub(crate) fn would_block(local: &LocalLog) -> Error {
    let text = format!(
        "an append to {} may have to wait for the disk; repeat it without KLOG_APPEND_NONBLOCK on a thread that may block",
        local.partition()
    );
    local.error(ErrorKind::WouldBlock, text)
}

/// Fails with LOG_END_MISMATCH unless `end` is the log end offset that the options expect.
#[inline]
pub(crate) fn check_expected_end(
    local: &LocalLog,
    end: Offset,
    options: &AppendOptions,
) -> Result<()> {
    let Some(expected) = options.expected_log_end.filter(|&expected| expected != end) else {
        return Ok(());
    };
    let text = format!(
        "the log {} ends at {end}, not at {expected}: another writer changed it",
        local.partition()
    );
    Err(local.error(ErrorKind::LogEndMismatch, text).at_offset(end))
}

/// Fails with UNEXPECTED_APPEND_OFFSET if a follower's first batch is below the log end offset (tests/spec/state.md 2.6).
fn check_follower_start(bytes: &[u8], header: &BatchHeader, end: Offset) -> Result<()> {
    // With magic 0 or 1, the header has only the last offset, and Kafka compares that.
    let compared = if header.is_v2() {
        header.base_offset
    } else {
        header.last_offset
    };
    if compared >= end {
        return Ok(());
    }
    // The follower restarts its log at this offset, so it must be the first one, even if that is inside compressed data.
    let first = legacy::base_offset(&Batch::new(bytes)?, &mut Decompressor::new())?;
    let text = format!("an append of a follower begins at {first}, below the log end {end}");
    Err(Error::new(ErrorKind::UnexpectedAppendOffset, text).at_offset(first))
}

/// Checks that a follower's offsets rise, and that its batches have epochs (tests/spec/state.md 7.3, tests/spec/log.md 3.10).
fn check_follower_batches(headers: &[BatchHeader], end: Offset) -> Result<()> {
    let mut expected = end;
    for header in headers {
        // Kafka compares last offsets only. klog requires the whole batch to be at or above `expected`, because recovery would end the log
        // at a repeated offset. A batch that ends at `Offset::MAX` is left to `check_range`, which rejects it as an overflow.
        if !header.follows(expected) && header.last_offset != Offset::MAX {
            let text = format!(
                "a follower's batch has the offsets {}..{}; expected {expected} or more",
                header.base_offset, header.last_offset
            );
            return Err(
                Error::new(ErrorKind::OffsetsOutOfOrder, text).at_offset(header.base_offset)
            );
        }
        expected = header.last_offset.saturating_next();
    }
    if let Some(header) = headers.iter().find(|h| h.is_v2() && h.leader_epoch.0 < 0) {
        let (offset, epoch) = (header.base_offset, header.leader_epoch);
        let text =
            format!("the batch of a follower at offset {offset} has the leader epoch {epoch}");
        return Err(Error::invalid_argument(text).at_offset(offset));
    }
    Ok(())
}

pub(super) fn check_append_size(stamped: &Stamped<'_>, config: &LogConfig) -> Result<()> {
    let size_bytes = stamped.bytes.len();
    if size_bytes as u64 <= u64::from(config.segment_bytes) {
        return Ok(());
    }
    let text = format!(
        "an append of {size_bytes} bytes, a segment has at most {} (segment.bytes)",
        config.segment_bytes
    );
    Err(Error::new(ErrorKind::RecordListTooLarge, text))
}

/// Checks that the offsets fit in one segment (tests/spec/log.md 3.9).
pub(super) fn check_range(stamped: &Stamped<'_>, end: Offset) -> Result<()> {
    let first = stamped.headers.first().map_or(end, |h| h.base_offset);
    let last = stamped.last_offset();
    // `Offset::MAX` is not allowed as the last offset, because the log end offset after it would overflow.
    let is_range = first <= last && last < Offset::MAX;
    if is_range && last - first <= i64::from(MAX_RELATIVE_OFFSET) {
        return Ok(());
    }
    let text = format!(
        "an append of the offsets {first}..{last} does not fit in one segment: the last offset must be 0 to \
             {MAX_RELATIVE_OFFSET} above the first, and below {}",
        Offset::MAX
    );
    Err(Error::new(ErrorKind::SegmentOverflow, text).at_offset(last))
}

fn record_count(stamped: &Stamped<'_>) -> u32 {
    let counts = stamped.headers.iter().map(|h| h.record_count.max(0));
    counts.fold(0, |sum: u32, n| sum.saturating_add(n.unsigned_abs()))
}

/// The leader epoch that a batch gets: the one in the options, or else the log's `latest`, or else the first epoch. Fails if the epoch in
/// the options is negative, or if it is older than `latest` and the options refuse that.
fn leader_epoch(latest: Option<LeaderEpoch>, options: &AppendOptions) -> Result<LeaderEpoch> {
    let Some(epoch) = options.leader_epoch else {
        return Ok(latest.unwrap_or(FIRST_EPOCH));
    };
    if epoch.0 < 0 {
        return Err(Error::invalid_argument(format!(
            "the leader epoch {epoch} is negative"
        )));
    }
    if let Some(latest) = latest
        && epoch < latest
        && options.epoch_rule == LeaderEpochRule::RefuseOlder
    {
        let text = format!("the leader epoch {epoch} is older than the log's latest, {latest}");
        return Err(Error::new(ErrorKind::FencedLeaderEpoch, text));
    }
    Ok(epoch)
}
