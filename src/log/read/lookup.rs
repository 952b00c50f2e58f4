//! Finds offsets by timestamp (tests/spec/log.md 6), and the offsets that were lost to salvage, which leaves empty *filler* batches.

use std::ops::Range;
use std::sync::Arc;

use super::{LogEnd, Reader, SegmentList};
use crate::error::{Error, ErrorKind, Result};
use crate::log::salvage::is_filler;
use crate::segment::{BatchScan, Consumer, MaxTimestamp, RecordTime, Scanned, Segment, Step};
use crate::types::{Offset, TimestampMs, to_usize};

/// The offset to find.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TimeTarget {
    /// The log end: -1 in Kafka's protocol.
    Latest,
    /// The log start: -2, and -4 without tiered storage.
    Earliest,
    /// The first record with the largest timestamp: -3.
    MaxTimestamp,
    /// The first record at or after a time.
    At(TimestampMs),
}

impl TimeTarget {
    /// Decodes Kafka's special timestamps. -5 and -6 need tiered storage and are UNSUPPORTED. Other values, even below -6, are
    /// times.
    pub fn from_kafka(timestamp: i64) -> Result<Self> {
        match timestamp {
            -1 => Ok(Self::Latest),
            -2 | -4 => Ok(Self::Earliest),
            -3 => Ok(Self::MaxTimestamp),
            -5 | -6 => Err(Error::new(
                ErrorKind::Unsupported,
                format!(
                    "the timestamp {timestamp} asks for tiered storage, which klog does not have"
                ),
            )),
            other => Ok(Self::At(TimestampMs(other))),
        }
    }
}

impl Reader {
    /// Returns the first part of `offsets` whose records salvage has replaced with an empty filler batch.
    pub(crate) fn find_salvaged(&self, offsets: &Range<Offset>) -> Result<Option<Range<Offset>>> {
        let end = self.published.ends().0;
        for segment in self.published.segments().range(offsets.start, offsets.end) {
            let from = offsets.start.max(segment.base_offset());
            let scan = BatchScan::headers(Arc::clone(segment.file()), 0..end.bytes_of(segment));
            let mut reader = segment.reader_near(scan, from, Offset::MAX, Consumer::Lookup)?;
            while let Some(Scanned { header, .. }) = reader.next_intact()?
                && header.base_offset < offsets.end
            {
                if header.last_offset >= from && is_filler(&header) {
                    let to = header.last_offset.next().min(offsets.end);
                    return Ok(Some(header.base_offset.max(from)..to));
                }
            }
        }
        Ok(None)
    }

    /// Returns the limit on the decompressed size of one record.
    fn max_body_bytes(&self) -> usize {
        to_usize(u64::from(
            self.local.config().max_decompressed_message_bytes,
        ))
    }

    /// Returns the first record with a timestamp of at least `target`. Unlike Kafka, the search continues after a segment whose
    /// matching records were deleted or compacted, because a reader would otherwise skip the later ones.
    pub(crate) fn find_timestamp(&self, target: TimestampMs) -> Result<Option<RecordTime>> {
        let end = self.published.ends().0;
        let segments = self.published.segments();
        let found = self.search_by_time(&segments, end, target)?;
        self.check_segment_before(
            &segments,
            end,
            found.map_or(end.offset, |found| found.offset),
        )?;
        Ok(found)
    }

    /// Fails if a lookup has ended at `offset`, the start of a segment, and the segment before ends with corrupt batches. The lookup may
    /// have skipped them, because a time index that was rebuilt lacks their times.
    fn check_segment_before(
        &self,
        segments: &SegmentList,
        end: LogEnd,
        offset: Offset,
    ) -> Result<()> {
        let Some(segment) = segments.floor(offset) else {
            return Ok(());
        };
        let last_before = segment.base_offset() + -1;
        // Compaction may have removed a segment's first records, so its first batch can be above its base offset.
        let starts_segment = offset == segment.base_offset()
            || self.local.config().cleanup_policy.compact
                && segment.position_of(offset, end.bytes_of(segment))? == Some(0);
        if starts_segment
            && last_before >= self.published.start_offset()
            && let Some(previous) = segments.floor(last_before)
            && let Step::Corrupt(lost) =
                previous.step_at(last_before, end.extent_of(previous, Some(segment)))?
        {
            return Err(previous.error_of(&lost));
        }
        Ok(())
    }

    /// The search of [`Self::find_timestamp`]: tries each segment from the first whose largest timestamp reaches `target`.
    fn search_by_time(
        &self,
        segments: &SegmentList,
        end: LogEnd,
        target: TimestampMs,
    ) -> Result<Option<RecordTime>> {
        let Some(first) = segments.first_reaching(target)? else {
            return Ok(None);
        };
        let candidates = segments.from_floor(first.base_offset());
        for (index, segment) in candidates.iter().enumerate() {
            // The largest timestamp of a closed segment is final, and saves reading it.
            if index + 1 < candidates.len() && segment.proven_max_timestamp()?.timestamp < target {
                continue;
            }
            let found = segment.find_time_within(
                target,
                self.published.start_offset(),
                end.extent_of(segment, candidates.get(index + 1)),
                self.max_body_bytes(),
            )?;
            if found.is_some() {
                return Ok(found);
            }
        }
        Ok(None)
    }

    /// Returns the record with the largest timestamp of the log. If several segments have that timestamp, the first is searched.
    /// `wait_for_append` must return once a running append has ended.
    pub(crate) fn find_max_timestamp(
        &self,
        wait_for_append: impl FnOnce(),
    ) -> Result<Option<RecordTime>> {
        let mut best: Option<(Arc<Segment>, MaxTimestamp)> = None;
        for segment in &*self.published.segments() {
            let max = segment.proven_max_timestamp()?;
            let best_time = best.as_ref().map(|(_, best)| best.timestamp);
            if Some(max.timestamp) > best_time {
                best = Some((Arc::clone(segment), max));
            }
        }
        let Some((segment, max)) = best else {
            return Ok(None);
        };
        // An append raises the segment's timestamp before it publishes the log end.
        if max.offset >= self.published.end_offset() {
            wait_for_append();
        }
        let end = self.published.ends().0;
        segment.find_max_timestamp(max, end.bytes_of(&segment), self.max_body_bytes())
    }
}
