//! Times of a segment: its largest timestamp, and the record for a time. Implements log.md 2.4, 2.10, 2.14, 6.2.

use std::sync::Arc;

use super::entries::Around;
use super::reader::DenseWalk;
use super::scan::BatchScan;
use super::{Consumer, Extent, Segment, Step};
use crate::error::Result;
use crate::format::batch::{Batch, BatchHeader, HEADER_BYTES};
use crate::format::decoder::RecordDecoder;
use crate::format::skim::skim;
use crate::format::time_index::TimeEntry;
use crate::types::{LeaderEpoch, Offset, TimestampMs, to_usize};

/// The largest timestamp of a segment, and the last offset of the batch that has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MaxTimestamp {
    /// -1 without any.
    pub timestamp: TimestampMs,
    /// The segment's base without any.
    pub offset: Offset,
}

/// A record found by its time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordTime {
    /// Its time.
    pub timestamp: TimestampMs,
    /// Its offset.
    pub offset: Offset,
    /// Leader epoch of its batch, if it has one.
    pub leader_epoch: Option<LeaderEpoch>,
}

impl Segment {
    /// The largest timestamp, if the segment has one and it is known without I/O.
    pub(crate) fn cached_max_timestamp(&self) -> Option<TimestampMs> {
        let known = *self.max_timestamp.lock();
        known.map(|max| max.timestamp).filter(|time| time.is_some())
    }

    /// The largest timestamp so far: in memory, or the last entry of the time index.
    pub fn max_timestamp(&self) -> Result<MaxTimestamp> {
        let mut known = self.max_timestamp.lock();
        if let Some(max) = *known {
            return Ok(max);
        }
        let last = self.with_indexes(|indexes| indexes.last_time())?;
        let max = last.map_or(
            MaxTimestamp {
                timestamp: TimestampMs::NONE,
                offset: self.base_offset,
            },
            |e| MaxTimestamp {
                timestamp: e.timestamp,
                offset: e.offset,
            },
        );
        *known = Some(max);
        Ok(max)
    }

    /// What time-based decisions take for the time of the segment: its largest timestamp, else the modification time of
    /// its file.
    pub fn largest_timestamp(&self) -> Result<TimestampMs> {
        let max = self.max_timestamp()?.timestamp;
        if max.is_some() {
            Ok(max)
        } else {
            self.modified()
        }
    }

    /// The first record at or after `start` with a timestamp of at least `target`, in a segment of which `end` bytes are
    /// complete (log.md 2.14). Bodies of compressed records above `max_body_bytes` are INVALID_RECORD.
    pub fn find_by_timestamp(
        self: &Arc<Self>,
        target: TimestampMs,
        start: Offset,
        end: u64,
        max_body_bytes: usize,
    ) -> Result<Option<RecordTime>> {
        self.find_time_within(target, start, Extent::unlimited(end), max_body_bytes)
    }

    /// As [`Self::find_by_timestamp`]. Fails if the record may be in a corrupt range.
    pub(crate) fn find_time_within(
        self: &Arc<Self>,
        target: TimestampMs,
        start: Offset,
        Extent { bytes: end, limit }: Extent,
        max_body_bytes: usize,
    ) -> Result<Option<RecordTime>> {
        let around =
            self.with_indexes(|indexes| indexes.search_times(|e| e.timestamp <= target))?;
        let from = around.before.map_or(self.base_offset, |e| {
            // No record up to that one is later than the entry says.
            if e.timestamp < target {
                e.offset.saturating_next()
            } else {
                e.offset
            }
        });
        let from = from.max(start);
        let (mut scan, entry) =
            self.walk_to(from, end, |bytes| likely_bytes(&around, target, bytes))?;
        let mut dense = DenseWalk::new(self.base_offset..limit, entry);
        while let Some(scanned) = dense.next(&mut scan)? {
            if scanned.header.max_timestamp < target {
                continue;
            }
            // Whatever the front does not settle, errors and the last record among it, the whole does.
            let header = &scanned.header;
            let front = scan.held_from(scanned.position);
            if is_skimmed(header)
                && front.len() < header.size_bytes as usize
                && let Some(records) = front.get(HEADER_BYTES..)
                && let Ok(Some((timestamp, offset))) = skim_to(header, records, target, start)
                && offset < header.last_offset
            {
                return Ok(Some(found(header, timestamp, offset)));
            }
            scan = scan.without_reading_ahead();
            let batch = scan.bytes_of(&scanned)?;
            if let Some((timestamp, offset)) =
                first_reaching(&batch, target, start, max_body_bytes)?
            {
                return Ok(Some(found(&scanned.header, timestamp, offset)));
            }
        }
        if dense.is_complete(&scan) {
            return Ok(None);
        }
        let mut reader = self.reader_near(scan, from, limit, Consumer::Read)?;
        loop {
            match reader.step_to(from)? {
                Step::Batch(scanned) if scanned.header.max_timestamp < target => {}
                Step::Batch(scanned) => {
                    let hit =
                        first_reaching(&reader.bytes_of(&scanned)?, target, start, max_body_bytes)?;
                    if let Some((timestamp, offset)) = hit {
                        return Ok(Some(found(&scanned.header, timestamp, offset)));
                    }
                }
                Step::Corrupt(lost) => return Err(self.error_of(&lost)),
                Step::End => return Ok(None),
            }
        }
    }

    /// The first record with the segment's largest timestamp, in the first batch that states it (log.md 6.2): the answer is
    /// that batch's even if compaction took the record, and a batch of magic 0 has no times.
    pub fn find_max_timestamp(
        self: &Arc<Self>,
        max: MaxTimestamp,
        end: u64,
        max_body_bytes: usize,
    ) -> Result<Option<RecordTime>> {
        let scan = BatchScan::headers(Arc::clone(&self.file), 0..end);
        let mut reader = self.reader_near(scan, max.offset, Offset::MAX, Consumer::Read)?;
        let first = loop {
            match reader.step()? {
                Step::Batch(scanned) if scanned.header.max_timestamp == max.timestamp => {
                    break scanned;
                }
                Step::Corrupt(lost) if lost.offsets.end > max.offset => {
                    return Err(self.error_of(&lost));
                }
                Step::Batch(_) | Step::Corrupt(_) => {}
                Step::End => return Ok(None),
            }
        };
        if first.header.magic == 0 {
            return Ok(None);
        }
        let mut decoder = RecordDecoder::new();
        decoder.set_max_body_bytes(max_body_bytes);
        let batch = reader.bytes_of(&first)?;
        decoder.begin(&batch)?;
        while let Some(record) = decoder.next(&batch)? {
            if record.timestamp == max.timestamp {
                return Ok(Some(found(&first.header, record.timestamp, record.offset)));
            }
        }
        Ok(None)
    }

    /// Max timestamp of the first batch, from which time-based rolling counts; none for an empty segment.
    pub fn first_batch_timestamp(&self) -> Result<Option<TimestampMs>> {
        Ok(self.first_header()?.map(|header| header.max_timestamp))
    }

    /// Whether it can be split. An unreadable segment counts as one that can, so that the split reports the error.
    pub(crate) fn has_several_batches(&self) -> bool {
        let is_followed = |first: BatchHeader| u64::from(first.size_bytes) < self.size_bytes();
        self.first_header()
            .map_or(true, |first| first.is_some_and(is_followed))
    }

    fn first_header(&self) -> Result<Option<BatchHeader>> {
        let mut head = [0; HEADER_BYTES];
        let read = self
            .file
            .read_at(&mut head, 0)?
            .min(to_usize(self.size_bytes()));
        Ok(BatchHeader::parse(&head[..read]))
    }
}

/// The first record of a batch at or behind `start` with a timestamp of at least `target`.
fn first_reaching(
    batch: &Batch<'_>,
    target: TimestampMs,
    start: Offset,
    max_body_bytes: usize,
) -> Result<Option<(TimestampMs, Offset)>> {
    let header = batch.header();
    if is_skimmed(header) {
        return skim_to(header, batch.records_bytes(), target, start);
    }
    let mut decoder = RecordDecoder::new();
    decoder.set_max_body_bytes(max_body_bytes);
    decoder.begin(batch)?;
    while let Some(record) = decoder.next(batch)? {
        if record.timestamp >= target && record.offset >= start {
            return Ok(Some((record.timestamp, record.offset)));
        }
    }
    Ok(None)
}

fn is_skimmed(header: &BatchHeader) -> bool {
    header.is_v2() && !header.attributes.is_compressed()
}

/// [`first_reaching`] among records that are not compressed.
fn skim_to(
    header: &BatchHeader,
    records: &[u8],
    target: TimestampMs,
    start: Offset,
) -> Result<Option<(TimestampMs, Offset)>> {
    let mut hit = None;
    skim(records, header.record_count, |brief| {
        let (timestamp, offset) = (brief.timestamp(header), brief.offset(header));
        if timestamp >= target && offset >= start {
            hit = Some((timestamp, offset));
        }
        hit.is_none()
    })
    .map_err(|e| e.at_offset(header.base_offset))?;
    Ok(hit)
}

/// How many of the bytes between two entries are read first: up to where `target` lies if time passed evenly, and some more.
/// Copying them is most of a look-up.
fn likely_bytes(around: &Around<TimeEntry>, target: TimestampMs, bytes: u64) -> u64 {
    match (around.before, around.at) {
        (Some(before), Some(after)) if before.timestamp < target => {
            let passed = target.0.abs_diff(before.timestamp.0);
            let between = after.timestamp.0.abs_diff(before.timestamp.0);
            let even = bytes
                .checked_mul(passed)
                .and_then(|n| n.checked_div(between));
            even.map_or(bytes, |even| bytes.min(even + bytes / 32))
        }
        _ => bytes,
    }
}

fn found(header: &BatchHeader, timestamp: TimestampMs, offset: Offset) -> RecordTime {
    let leader_epoch = Some(header.leader_epoch).filter(|epoch| epoch.0 >= 0);
    RecordTime {
        timestamp,
        offset,
        leader_epoch,
    }
}
