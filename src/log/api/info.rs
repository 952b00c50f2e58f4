//! The methods that report a log's offsets, leader epochs and producers, and that set its high watermark and leader epochs.
//!
//! The high watermark either follows the log end offset, or is *manual*: the application sets it, as a replicating broker does.
//!
//! Implements tests/spec/log.md 1.5-1.7 and tests/spec/state.md 7.

use std::borrow::Cow;
use std::cmp::Ordering;
use std::sync::Arc;

use crate::error::{Error, ErrorKind, Result};
use crate::format::epoch_checkpoint::EpochEntry;
use crate::format::uuid::Uuid;
use crate::format::writer_history::WriterHistory;
use crate::log::writer::WriterGuard;
use crate::log::{Isolation, Log, LogCounts, LogEnd, SegmentList, Watermarks, writer_history};
use crate::segment::Segment;
use crate::state::producer::Producer;
use crate::types::{LeaderEpoch, Offset, ProducerId};

/// Offsets, epochs and sizes of a log at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogInfo {
    /// The first offset that can be read.
    pub log_start_offset: Offset,
    /// The records below this offset are committed. Readers of committed data stop here.
    pub high_watermark: Offset,
    /// Read-committed readers, which see only completed transactions, stop here.
    pub last_stable_offset: Offset,
    /// The next offset to be assigned.
    pub log_end_offset: Offset,
    /// The records below this offset have been flushed.
    pub recovery_point: Offset,
    /// The latest leader epoch.
    pub latest_epoch: Option<LeaderEpoch>,
    /// The topic's id.
    pub topic_id: Option<Uuid>,
    /// The number of segments.
    pub segments: usize,
    /// The total size of the `.log` files.
    pub bytes: u64,
    /// The number of known producers.
    pub producers: usize,
}

/// The latest state of a producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LastOfProducer {
    /// The last offset of the producer's last data batch, if it is known.
    pub data: Option<Offset>,
    /// The producer epoch.
    pub epoch: i16,
}

/// The latest state of all producers of a log.
#[derive(Clone, Debug)]
pub struct LastOfProducers {
    /// The id, last data offset and epoch of each producer, by ascending id. This form is compact, because there may be a million.
    by_id: Vec<(ProducerId, Offset, i16)>,
}

impl LastOfProducers {
    /// Returns the state of one producer, or `None` if it is unknown.
    #[must_use]
    pub fn get(&self, producer_id: ProducerId) -> Option<LastOfProducer> {
        let at = self.by_id.binary_search_by_key(&producer_id, |of| of.0);
        let (_, data, epoch) = *self.by_id.get(at.ok()?)?;
        Some(LastOfProducer {
            // -1 stands for an unknown offset.
            data: Some(data).filter(|data| data.0 >= 0),
            epoch,
        })
    }
}

impl Log {
    /// Returns a consistent snapshot of the log's offsets and sizes.
    #[must_use]
    pub fn info(&self) -> LogInfo {
        let writer = self.writer.lock();
        let (end, watermarks) = self.ends();
        let segments = self.segments();
        LogInfo {
            log_start_offset: self.start_offset(),
            high_watermark: watermarks.high_watermark,
            last_stable_offset: watermarks.last_stable_offset(),
            log_end_offset: end.offset,
            recovery_point: self.recovery_point(),
            latest_epoch: writer.epochs().latest(),
            topic_id: self.topic_id(),
            segments: segments.len(),
            bytes: segments.iter().map(|s| s.size_bytes()).sum(),
            producers: writer.producers().len(),
        }
    }

    /// Returns the log's metrics, counted since it was opened.
    #[must_use]
    pub fn counts(&self) -> LogCounts {
        self.counters.counts()
    }

    /// Sets whether the program has been told of the last cleaner pass, and returns the previous value.
    pub(crate) fn swap_pass_reported(&self, is_reported: bool) -> bool {
        self.counters.swap_pass_reported(is_reported)
    }

    /// Returns the log's size after the last retention pass, in percent of `retention.bytes`. Returns 0 before the first pass, and if
    /// there is no limit.
    #[must_use]
    #[doc(hidden)]
    pub fn retention_size_percent(&self) -> u64 {
        self.counters.retention_percent()
    }

    /// Returns the current segments.
    #[must_use]
    #[doc(hidden)]
    pub fn segments(&self) -> Arc<SegmentList> {
        self.published.segments()
    }

    /// Returns the current segments as a vector, by ascending base offset.
    #[must_use]
    #[doc(hidden)]
    pub fn segment_list(&self) -> Vec<Arc<Segment>> {
        self.segments().iter().cloned().collect()
    }

    /// Returns the total size of the `.log` files.
    #[must_use]
    pub fn size_bytes(&self) -> u64 {
        self.segments().iter().map(|s| s.size_bytes()).sum()
    }

    /// Returns the log start offset: the first offset that can be read.
    #[must_use]
    #[inline]
    pub fn start_offset(&self) -> Offset {
        self.published.start_offset()
    }

    /// Returns the log end offset: the next offset to be assigned.
    #[must_use]
    pub fn end_offset(&self) -> Offset {
        self.published.end_offset()
    }

    /// Returns the recovery point: the log is durable below this offset.
    #[must_use]
    pub fn recovery_point(&self) -> Offset {
        self.published.recovery_point()
    }

    /// Returns the recovery point to write to the checkpoint. Unlike Kafka's, it includes what recovery has synced, so that the next
    /// recovery does not read that again.
    #[must_use]
    #[doc(hidden)]
    pub fn stored_recovery_point(&self) -> Offset {
        self.published.recovery_point_for_checkpoint()
    }

    /// Returns the truncation counter, which changes whenever the log is truncated, moved or reloaded.
    #[must_use]
    #[doc(hidden)]
    pub fn truncation_count(&self) -> u64 {
        self.published.truncations()
    }

    /// Returns the log end and the watermarks, as of one moment.
    #[must_use]
    #[inline]
    pub fn ends(&self) -> (LogEnd, Watermarks) {
        self.published.ends()
    }

    /// Returns the high watermark, at which readers of committed data stop.
    #[must_use]
    pub fn high_watermark(&self) -> Offset {
        self.readable_end(Isolation::HighWatermark)
    }

    /// Returns the last stable offset, at which read-committed readers stop.
    #[must_use]
    pub fn last_stable_offset(&self) -> Offset {
        self.readable_end(Isolation::TxnCommitted)
    }

    /// Returns the offset at which readers with this isolation level stop.
    #[doc(hidden)]
    #[must_use]
    pub fn readable_end(&self, isolation: Isolation) -> Offset {
        let (mut end, mut watermarks) = self.ends();
        if isolation == Isolation::Decided && watermarks.first_undecided.is_some() {
            // A running truncation publishes the log start offset as the limit, as if a transaction were open there. Wait for its lock,
            // which it holds until the real transactions are known again.
            let _writer = self.writer.lock();
            (end, watermarks) = self.ends();
        }
        isolation.limit(end, watermarks)
    }

    /// Returns the start offset for a reader that wants only new records. With the default isolation that is the log end offset, even if an
    /// open transaction stops readers earlier, because the records in between exist already.
    pub(crate) fn latest_offset(&self, isolation: Isolation) -> Offset {
        match isolation {
            Isolation::Decided => self.end_offset(),
            stated => self.readable_end(stated),
        }
    }

    /// Fails with WOULD_BLOCK if an open transaction stops a reader with the default isolation, [`Isolation::Decided`], at `position`.
    #[cold]
    pub(crate) fn check_decided(&self, position: Offset) -> Result<()> {
        let writer = self.writer.lock();
        let (end, watermarks) = self.ends();
        let offset = watermarks.decided_offset(end.offset);
        if !(offset..end.offset).contains(&position) {
            return Ok(());
        }
        let producer = match writer.first_open_txn() {
            Some((_, producer_id)) => format!("producer {producer_id}"),
            // A truncation has failed to rebuild the producer state.
            None => "an unknown producer".to_owned(),
        };
        let text = format!(
            "the open transaction of {producer} stops the read of {} at offset {offset}, before the log end; wait for it, or state \
             an isolation",
            self.partition()
        );
        let error = self.local.error(ErrorKind::WouldBlock, text);
        Err(error.at_offset(offset))
    }

    /// Makes the high watermark manual: from now on the caller sets it, as a broker must. It resumes at its last checkpointed value,
    /// or at the log start offset if there is none.
    ///
    /// In two cases it stays at the log end offset instead: if the log has been appended to since it was loaded, and if the log was
    /// opened with `get_or_create_log` without asking for a manual high watermark.
    ///
    /// Prefer `CreateOptions::is_watermark_manual`, which is stored with the log.
    pub fn leave_high_watermark_to_caller(&self) -> Result<()> {
        self.local.check_changeable()?;
        self.make_watermark_manual();
        Ok(())
    }

    /// As [`Self::leave_high_watermark_to_caller`], also for a read-only log, which then follows its owner's checkpoint.
    pub(crate) fn make_watermark_manual(&self) {
        self.writer.lock().make_watermark_manual();
    }

    /// Makes the high watermark follow the log end offset, in memory.
    pub(crate) fn make_watermark_follow(&self) {
        self.writer.lock().make_watermark_follow();
    }

    /// Whether the caller moves the high watermark, because the log is a replica.
    #[doc(hidden)]
    #[must_use]
    pub fn is_watermark_manual(&self) -> bool {
        self.published.is_watermark_manual()
    }

    /// Sets the high watermark to `to`, clamped between the log start and end offsets, and returns it. Fails with INVALID_ARGUMENT
    /// unless the high watermark is manual. After a crash it has the value of the last checkpoint.
    pub fn set_high_watermark(&self, to: Offset) -> Result<Offset> {
        Ok(self.lock_manual_watermark()?.set_high_watermark(to))
    }

    /// Raises the high watermark to at least `to`, and returns it. Fails with INVALID_ARGUMENT if `to` is beyond the log end offset,
    /// or if the high watermark is not manual.
    pub fn raise_high_watermark(&self, to: Offset) -> Result<Offset> {
        let mut writer = self.lock_manual_watermark()?;
        let end = writer.end();
        let partition = self.partition();
        if to > end {
            let text =
                format!("the high watermark {to} is beyond the end {end} of the log {partition}");
            return Err(Error::invalid_argument(text));
        }
        let raised = to.max(writer.high_watermark());
        writer.publish_high_watermark(raised);
        Ok(raised)
    }

    /// Takes the append lock. Fails unless the high watermark is manual.
    fn lock_manual_watermark(&self) -> Result<WriterGuard<'_>> {
        let writer = self.writer.lock();
        self.local.check_changeable()?;
        if self.is_watermark_manual() {
            return Ok(writer);
        }
        Err(Error::invalid_argument(format!(
            "the high watermark of {} follows the log end; to set it, open the log with a manual high watermark",
            self.partition()
        )))
    }

    /// Returns the leader epochs, in ascending order.
    #[must_use]
    pub fn epochs(&self) -> Vec<EpochEntry> {
        self.writer.lock().epochs().entries().to_vec()
    }

    /// Returns `epoch`, or the nearest lower epoch in the log, with its end offset. Returns `None` if that is unknown
    /// (tests/spec/state.md 7.5). A follower asks its leader for this before it truncates.
    #[must_use]
    pub fn end_offset_for_epoch(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        let writer = self.writer.lock();
        writer.epochs().end_offset_for(epoch, writer.end())
    }

    /// Checks `expected`, if given, against the latest leader epoch (default: 0), as a broker checks a fetch. Fails with
    /// FENCED_LEADER_EPOCH if `expected` is older, and with UNKNOWN_LEADER_EPOCH if it is newer.
    pub fn check_leader_epoch(&self, expected: Option<LeaderEpoch>) -> Result<()> {
        let Some(expected) = expected else {
            return Ok(());
        };
        let latest = self.writer.lock().epochs().latest();
        let latest = latest.unwrap_or(LeaderEpoch(0));
        let (kind, what) = match expected.cmp(&latest) {
            Ordering::Less => (ErrorKind::FencedLeaderEpoch, "older"),
            Ordering::Greater => (ErrorKind::UnknownLeaderEpoch, "not known yet"),
            Ordering::Equal => return Ok(()),
        };
        let text = format!("the log's latest leader epoch is {latest}, {expected} is {what}");
        Err(self.local.error(kind, text))
    }

    /// Records that a leader epoch starts at an offset, and removes the entries that contradict it (tests/spec/state.md 7.2). As in
    /// Kafka, a restart forgets an epoch without records.
    pub fn assign_epoch(&self, epoch: LeaderEpoch, start_offset: Offset) -> Result<()> {
        if epoch.0 < 0 || start_offset.0 < 0 {
            return Err(Error::invalid_argument(format!(
                "the leader epoch {epoch} at offset {start_offset}: neither may be negative"
            )));
        }
        self.resume()?;
        let mut writer = self.writer.lock();
        writer.check_writable()?;
        let assigned =
            writer.change_epochs(|epochs| epochs.assign(epoch, start_offset).is_change());
        assigned.map_err(|e| self.local.record_error(e))
    }

    /// Reads the writer history from the disk. That file records where appends resumed after loading or a truncation, so that a reused
    /// offset can be detected. For a read-only log the result can be newer than its last refresh.
    #[doc(hidden)]
    pub fn writer_history(&self) -> Result<WriterHistory> {
        writer_history::load(&self.local)
    }

    /// Returns the state of one producer, with its open transaction, or `None` if the log does not know it.
    #[must_use]
    pub fn producer(&self, id: ProducerId) -> Option<Producer> {
        self.writer.lock().producers().get(id).map(Cow::into_owned)
    }

    /// Returns every producer, by ascending id.
    #[must_use]
    pub fn producers(&self) -> Vec<(ProducerId, Producer)> {
        self.producers_after(None, usize::MAX)
    }

    /// Returns up to `max` producers whose ids are above `after`, by ascending id.
    #[must_use]
    pub fn producers_after(
        &self,
        after: Option<ProducerId>,
        max: usize,
    ) -> Vec<(ProducerId, Producer)> {
        let writer = self.writer.lock();
        let page = writer.producers().iter_after(after).take(max);
        page.map(|(id, producer)| (id, producer.into_owned()))
            .collect()
    }

    /// Returns the last data offset and the epoch of each producer.
    #[must_use]
    #[doc(hidden)]
    pub fn last_of_producers(&self) -> LastOfProducers {
        let writer = self.writer.lock();
        let mut by_id = Vec::with_capacity(writer.producers().len());
        by_id.extend(writer.producers().stored().map(|stored| {
            let entry = stored.entry();
            (entry.producer_id, entry.last_offset, entry.epoch)
        }));
        LastOfProducers { by_id }
    }

    /// Sets `producer.id.expiration.ms`.
    #[doc(hidden)]
    pub fn set_producer_expiration_ms(&self, expiration_ms: i64) {
        self.writer.lock().set_producer_expiration_ms(expiration_ms);
    }

    /// Removes the producers that have expired and have no open transaction (tests/spec/state.md 4.11), and returns their number.
    #[doc(hidden)]
    pub fn expire_producers(&self) -> Result<usize> {
        let mut writer = self.writer.lock();
        self.local.check_changeable()?;
        let expired = writer.expire_producers();
        writer
            .remove_expired_snapshot()
            .map_err(|e| self.local.record_error(e))?;
        Ok(expired)
    }

    /// As [`Self::expire_producers`], for a read-only log.
    pub(crate) fn expire_read_only_producers(&self) {
        self.writer.lock().expire_producers();
    }
}
