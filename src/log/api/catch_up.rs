//! Copies batches from a log to its future log, during a move to another log directory. The manager repeats [`Log::copy_from`] until
//! the copy has caught up. Implements tests/spec/manager.md 9.2.
//!
//! The *source* is the log that moves, and the *copy* is its future log. The source stays in use, so retention or a truncation may change
//! where it begins. If the copy no longer fits the source, it *starts over*: the caller empties it, and it continues at the source's first
//! batch.

use std::sync::Arc;

use crate::error::{ErrorKind, Result};
use crate::format::batch::BatchHeader;
use crate::log::{
    AppendContext, AppendOptions, FirstBatch, Isolation, LeaderEpochRule, Log, Origin, ReadCut,
    ReadOptions,
};
use crate::types::Offset;

/// How many bytes are copied at a time, unless one batch is larger.
const CHUNK_BYTES: usize = 1 << 20;

/// The result of one step of copying.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CopyStep {
    /// This many bytes were copied.
    Appended(u64),
    /// The copy has all records of the source.
    CaughtUp,
    /// The copy must start over, because the source has deleted the next records or now begins elsewhere. The caller must truncate the
    /// copy fully to `first`, with the log start offset `start`.
    BeginAt {
        /// The base offset of the source's first batch, or its log end offset if it has none.
        first: Offset,
        /// The log start offset of the source.
        start: Offset,
    },
}

impl Log {
    /// Appends the next batches of `source` to this log, its copy. `buffer` is reused by the next step.
    #[doc(hidden)]
    pub fn copy_from(&self, source: &Log, buffer: &mut Vec<u8>) -> Result<CopyStep> {
        let own_first = self.first_readable();
        let own_end = self.end_offset();
        let source_first = source.first_readable();
        let start = source.start_offset();
        // A truncation has lowered the source's log start offset, so the copy lacks the source's first records.
        let begins_earlier = source_first < own_first;
        // The source begins after the copy, and there is a gap between its log start offset and its first segment. Only a full truncation
        // leaves such a gap. Retention also makes the source begin later, but without a gap.
        let begins_after_gap = source_first > own_first && source_first > start;
        // In both cases the copy starts over. The read below is then needed only to find the source's first batch.
        let starts_elsewhere = begins_earlier || begins_after_gap;
        let from = if starts_elsewhere {
            source_first
        } else {
            own_end.max(source_first)
        };
        let mut config = self.config();
        // One append must fit in a segment of the copy.
        let max_bytes = CHUNK_BYTES.min(config.roll_bytes() as usize);
        let found = match read_at(source, from, max_bytes, buffer) {
            Err(e) if e.kind() == ErrorKind::OffsetOutOfRange && from < source.start_offset() => {
                // The source's log start offset has just risen. The next step starts from there.
                return Ok(CopyStep::Appended(0));
            }
            other => other?,
        };
        let batches = buffer.get(..found).unwrap_or_default();
        // `first` is where a copy that starts over must begin. Batches are copied whole, so it is below `source_first` if that offset is
        // inside a batch. Before format v2, the header of a compressed message lacks the base offset, so `source_first` is used instead.
        let header = BatchHeader::parse(batches).filter(BatchHeader::is_v2);
        let first = header.map_or(source_first, |header| header.base_offset.min(source_first));
        // The copy also starts over if it has no record that the source still has. The exception is a copy that ends exactly at `first`,
        // because the source's first batch continues it.
        let shares_no_record = own_end <= source_first;
        if starts_elsewhere || (shares_no_record && own_end != first) {
            return Ok(CopyStep::BeginAt { first, start });
        }
        if batches.is_empty() {
            return Ok(CopyStep::CaughtUp);
        }
        // A log that rolls by the clock would never roll by age during a quick copy. So the copy rolls where the source has rolled, and its
        // segments then expire at the same times.
        if config.rules.rolls_by_clock && config.stated_retention_ms().is_some() {
            let segments = source.segments();
            let source_segment = segments.floor(header.map_or(from, |header| header.base_offset));
            let starts_segment =
                source_segment.is_some_and(|segment| own_end <= segment.base_offset());
            let has_active_batches = self.ends().0.position > 0;
            if starts_segment && has_active_batches {
                self.roll_for_upkeep()?;
            }
        }
        // The source has accepted these batches, so limits that were lowered since must not reject them. Only this append sees the change.
        if found > config.segment_bytes as usize {
            // This is a single batch that is larger than `segment.bytes`. It gets a segment of its own.
            Arc::make_mut(&mut config).segment_bytes = u32::try_from(found).unwrap_or(u32::MAX);
        }
        if config.refuses_above.is_some() {
            // This is `retention.bytes`, for a log that refuses appends at that size.
            Arc::make_mut(&mut config).refuses_above = None;
        }
        let options = AppendOptions {
            origin: Origin::Replication,
            epoch_rule: LeaderEpochRule::TakeAny,
            ..AppendOptions::default()
        };
        let appended = self.append_encoded(batches, &config, AppendContext::new(&options))?;
        Ok(CopyStep::Appended(appended.bytes_appended))
    }

    /// If `source` ends with an empty segment after an offset gap, gives this copy the same segment, so that both logs load with the
    /// same log end offset.
    pub(crate) fn copy_last_gap(&self, source: &Log) -> Result<()> {
        let base = source.ends().0.segment_base;
        if base <= self.end_offset() {
            return Ok(());
        }
        // A roll starts the new segment at the log end offset, so move that across the gap first.
        self.writer.lock().publish_end(base);
        self.roll_for_upkeep().map(drop)
    }

    /// Returns the log start offset, or the base offset of the first segment if a full truncation has left that higher.
    fn first_readable(&self) -> Offset {
        // Read the segments before the log start offset. Retention raises that offset before it deletes a segment, so the opposite order
        // could pair an old offset with a new first segment, which would look like a full truncation.
        let base = self.segments().first().map(|first| first.base_offset());
        self.start_offset().max(base.unwrap_or(Offset::ZERO))
    }

    /// Returns the offset from which this log, an older copy, differs from `source`. Returns `None` if all its batches match.
    #[doc(hidden)]
    pub fn first_difference(&self, source: &Log) -> Result<Option<Offset>> {
        let from = self.first_readable().max(source.first_readable());
        if from >= self.end_offset() {
            return Ok(None);
        }
        let mut own = Batches::new(self, from);
        let mut other = Batches::new(source, from);
        let mut same_below = from;
        while let Some((batch, next)) = own.next()? {
            if other.next()? != Some((batch, next)) {
                return Ok(Some(same_below));
            }
            same_below = next;
        }
        // A truncation inside a batch leaves the log end offset beyond the last batch. The source may have records in that gap.
        Ok((same_below < self.end_offset()).then_some(same_below))
    }
}

/// Reads whole batches into `buffer`, which grows if the first batch does not fit. Returns the number of bytes read.
fn read_at(log: &Log, from: Offset, max_bytes: usize, buffer: &mut Vec<u8>) -> Result<usize> {
    if from >= log.end_offset() {
        // There is nothing to read, but a closed or deleted log must still fail.
        return log.check_open().map(|()| 0);
    }
    let options = ReadOptions {
        isolation: Isolation::LogEnd,
        max_bytes,
        first_batch: FirstBatch::Always,
        cut: ReadCut::BehindBatch,
    };
    buffer.resize(buffer.len().max(max_bytes), 0);
    loop {
        match log.read(from, buffer, &options) {
            Err(e) if e.kind() == ErrorKind::BufferTooSmall => {
                // For this error, the position is the size that the buffer needs.
                match e.position().and_then(|bytes| usize::try_from(bytes).ok()) {
                    Some(needed) if needed > buffer.len() => buffer.resize(needed, 0),
                    _ => return Err(e),
                }
            }
            other => return Ok(other?.bytes),
        }
    }
}

/// Iterates over the batches of a log.
struct Batches<'l> {
    log: &'l Log,
    buffer: Vec<u8>,
    /// The part of the buffer that was not returned yet.
    left: std::ops::Range<usize>,
    /// The offset after the last returned batch.
    next: Offset,
}

impl<'l> Batches<'l> {
    fn new(log: &'l Log, from: Offset) -> Self {
        Self {
            log,
            buffer: Vec::new(),
            left: 0..0,
            next: from,
        }
    }

    /// Returns the next batch and the offset after it.
    fn next(&mut self) -> Result<Option<(&[u8], Offset)>> {
        if self.left.is_empty() {
            let read = read_at(self.log, self.next, CHUNK_BYTES, &mut self.buffer)?;
            if read == 0 {
                return Ok(None);
            }
            self.left = 0..read;
        }
        let rest = self.buffer.get(self.left.clone()).unwrap_or_default();
        let Some(header) = BatchHeader::parse(rest) else {
            return Ok(None);
        };
        let size = header.size_bytes as usize;
        self.left.start += size;
        self.next = header.last_offset.next();
        Ok(rest.get(..size).map(|batch| (batch, self.next)))
    }
}
