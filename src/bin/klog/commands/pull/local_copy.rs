//! The local copy of one partition of the cluster.
//!
//! As after compaction, batches span the offsets that hold no committed record. The log end offset is therefore the
//! position in the cluster, and no other state is needed to resume.

use std::ops::Range;
use std::sync::Arc;

use klog::unstable::format::batch::set_base_timestamp;
use klog::unstable::format::builder::{BatchBuilder, BatchOptions};
use klog::unstable::format::codec::Codec;
use klog::unstable::{Layout, is_dead_letter_queue, restored_letter_header};
use klog::{
    AppendOptions, Error, ErrorKind, LeaderEpoch, Log, Offset, Origin, Result, TimestampMs,
};
use rdkafka::message::{BorrowedMessage, Message, Timestamp};

use super::args::PullArgs;
use crate::cluster::fingerprint::{Fingerprint, last_record};
use crate::cluster::native::headers_of;

const BATCH_BYTES: u32 = 64 << 10;
const UNREADABLE: &str =
    "librdkafka cannot read the headers of a record that has more than 100,000";

/// The timestamps of one batch.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Times {
    Create,
    /// Create times before 1970, which a broker stores but the builder refuses. It gets them shifted by `i64::MIN`.
    Negative,
    Append(TimestampMs),
}

pub(super) struct LocalCopy {
    pub(super) log: Arc<Log>,
    /// The cluster's last stable offset when this pass began.
    pub(super) goal: Offset,
    /// The offset after the last record in the log or in `builder`.
    pub(super) next: Offset,
    /// The records appended to the log.
    pub(super) records: u64,
    /// Whether the cluster reported that it has no more records.
    pub(super) is_at_end: bool,
    pub(super) may_compact: bool,
    /// The last local record, until the cluster has shown the same one.
    expected: Option<Fingerprint>,
    builder: BatchBuilder,
    times: Times,
    batch_bytes: usize,
    pub(super) codec: Codec,
    skips_gaps: bool,
    /// Present for a store's log, and the size at which that rolls. Its limits, which decide that later, are lifted during the copy.
    segment_bytes: Option<u64>,
}

impl LocalCopy {
    /// Prepares to continue from a partition that holds `range`. Returns the offset to fetch from too.
    pub(super) fn new(
        log: Arc<Log>,
        range: Range<Offset>,
        may_compact: bool,
        args: &PullArgs,
    ) -> Result<(Self, Offset)> {
        let Range { start, end: goal } = range;
        let (next, config) = (log.end_offset(), log.config());
        let expected = last_record(&log)?.filter(|last| last.offset >= start);
        let batch_bytes = BATCH_BYTES
            .min(config.max_message_bytes / 2)
            .min(config.segment_bytes / 2) as usize;
        let copy = Self {
            log,
            goal,
            next,
            records: 0,
            is_at_end: false,
            may_compact,
            expected,
            builder: BatchBuilder::new(),
            times: Times::Create,
            batch_bytes,
            codec: args.codec.into(),
            skips_gaps: args.skip_gaps,
            segment_bytes: None,
        };
        Ok((copy, expected.map_or(next.max(start), |last| last.offset)))
    }

    /// Makes this the copy of a store's log.
    pub(super) fn write_as_store(&mut self, layout: Layout) {
        let half_segment = usize::try_from(layout.segment_bytes / 2).ok();
        let limits = layout.batch_bytes.into_iter().chain(half_segment);
        self.batch_bytes = limits.fold(self.batch_bytes, usize::min);
        self.segment_bytes = Some(layout.segment_bytes);
    }

    pub(super) fn is_verified(&self) -> bool {
        self.expected.is_none()
    }

    /// Compares the first fetched record, or the lack of one, with the last local record.
    pub(super) fn verify(&mut self, first: Option<Fingerprint>) -> Result<()> {
        if let Some(expected) = self.expected {
            let is_compacted_away =
                self.may_compact && first.is_none_or(|first| first.offset >= self.next);
            // A restore changes a header of each dead letter.
            let is_same = |first: Fingerprint| {
                first == expected
                    || has_letters(&self.log)
                        && (first.offset, first.timestamp) == (expected.offset, expected.timestamp)
            };
            if !first.is_some_and(is_same) && !is_compacted_away {
                return Err(diverged(
                    &self.log,
                    &format!("offset {} holds another record", expected.offset),
                ));
            }
        }
        self.expected = None;
        Ok(())
    }

    pub(super) fn add(&mut self, record: &BorrowedMessage<'_>) -> Result<()> {
        let offset = Offset(record.offset());
        if !self.is_verified() {
            self.verify(Some(Fingerprint::remote(record)))?;
            if offset < self.next {
                return Ok(());
            }
        }
        if offset < self.next {
            return Err(diverged(
                &self.log,
                &format!("offset {offset} holds another record"),
            ));
        }
        let (times, timestamp) = match record.timestamp() {
            Timestamp::LogAppendTime(time) => (Times::Append(TimestampMs(time)), time.max(-1)),
            Timestamp::CreateTime(time @ ..-1) => (Times::Negative, time.wrapping_sub(i64::MIN)),
            other => (Times::Create, other.to_millis().unwrap_or(-1)),
        };
        let bytes = self.builder.uncompressed_bytes() + record.key_len() + record.payload_len();
        let ends_batch = times != self.times || bytes > self.batch_bytes;
        // A store would report the offsets of an empty batch as missed records.
        if ends_batch && self.builder.record_count() > 0 || self.delta(offset).is_none() {
            self.write_to(offset)?;
        }
        self.times = times;
        let gets_id = self.segment_bytes.is_some() && has_letters(&self.log);
        let new_id = gets_id.then(|| restored_letter_header(offset));
        let Some(mut headers) = headers_of(record).or_else(|| self.accept_lost_headers(offset))
        else {
            self.write_to(offset)?;
            return Err(Error::invalid_record(format!(
                "{} offset {offset}: {UNREADABLE}; --skip-gaps copies the record without them",
                self.log.partition()
            )));
        };
        if let Some((name, id)) = &new_id {
            for header in headers
                .iter_mut()
                .filter(|header| header.key == name.as_bytes())
            {
                header.value = Some(id.as_bytes());
            }
        }
        let delta = self.delta(offset).unwrap_or_default();
        self.builder
            .push_at(
                delta,
                TimestampMs(timestamp),
                record.key(),
                record.payload(),
                headers.into_iter(),
            )
            .map_err(|e| e.context(format_args!("{} offset {offset}", self.log.partition())))?;
        self.next = offset.next();
        Ok(())
    }

    fn accept_lost_headers<T>(&self, offset: Offset) -> Option<Vec<T>> {
        self.skips_gaps.then(|| {
            eprintln!(
                "klog: warning: {} offset {offset} is copied without headers: {UNREADABLE}",
                self.log.partition()
            );
            Vec::new()
        })
    }

    fn delta(&self, offset: Offset) -> Option<i32> {
        i32::try_from(offset - self.log.end_offset())
            .ok()
            .filter(|delta| *delta < i32::MAX)
    }

    /// Appends the collected records. The cluster has no other committed record before `end`.
    pub(super) fn write_to(&mut self, end: Offset) -> Result<()> {
        self.next = self.next.max(end);
        while self.log.end_offset() < self.next {
            let times = match self.builder.record_count() {
                0 => Times::Create,
                _ => self.times,
            };
            let options = BatchOptions {
                base_offset: self.log.end_offset(),
                last_offset_delta: self.delta(self.next + -1).or(Some(i32::MAX - 1)),
                leader_epoch: LeaderEpoch(0),
                codec: self.codec,
                log_append_time: match times {
                    Times::Append(time) => Some(time),
                    _ => None,
                },
                max_timestamp: (times == Times::Negative).then_some(TimestampMs::NONE),
                ..BatchOptions::default()
            };
            let as_follower = AppendOptions {
                origin: Origin::Replication,
                ..AppendOptions::default()
            };
            let base = self.builder.base_timestamp();
            let batch = self.builder.finish(&options)?;
            if times == Times::Negative {
                set_base_timestamp(batch, TimestampMs(base.0.wrapping_add(i64::MIN)));
            }
            let active = self
                .log
                .segments()
                .last()
                .map_or(0, |active| active.size_bytes());
            if active > 0
                && self
                    .segment_bytes
                    .is_some_and(|most| active + batch.len() as u64 > most)
            {
                self.log.roll()?;
            }
            let appended = self.log.append_batches(batch, &as_follower);
            let appended = appended.map_err(|e| {
                e.context(format_args!(
                    "{} offset {}",
                    self.log.partition(),
                    options.base_offset
                ))
            })?;
            self.records += u64::from(appended.records);
            self.builder.clear();
        }
        Ok(())
    }
}

fn has_letters(log: &Log) -> bool {
    log.config().kind().is_some() && is_dead_letter_queue(&log.partition().topic)
}

pub(super) fn diverged(log: &Log, why: &str) -> Error {
    let text = format!(
        "{} in the cluster does not continue the local log: {why}. The topic was re-created or truncated, or the local log has other writers; pull into a new directory",
        log.partition()
    );
    Error::new(ErrorKind::LogEndMismatch, text)
}
