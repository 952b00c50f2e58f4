//! The timestamps of a segment: its largest timestamp, and lookups of a record by timestamp.
//!
//! Implements tests/spec/log.md 2.4, 2.10, 2.14, 6.2.

use std::sync::Arc;

use super::reader::DenseScan;
use super::scan::BatchScan;
use super::{Consumer, Extent, Segment, Step};
use crate::error::Result;
use crate::format::batch::{Batch, BatchHeader, HEADER_BYTES};
use crate::format::decoder::RecordDecoder;
use crate::format::offset_index::OffsetEntry;
use crate::format::skim::skim;
use crate::format::time_index::TimeEntry;
use crate::types::{LeaderEpoch, Offset, TimestampMs, to_usize};

/// The largest timestamp of a segment, and the last offset of the batch that has it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MaxTimestamp {
    /// The timestamp, or -1 if the segment has none.
    pub timestamp: TimestampMs,
    /// The last offset of the batch, or the segment's base offset if it has no timestamp.
    pub offset: Offset,
}

impl MaxTimestamp {
    /// Returns the largest timestamp according to the last entry of the time index, if there is one.
    pub(super) fn from_last_entry(last: Option<TimeEntry>, base_offset: Offset) -> Self {
        match last {
            Some(TimeEntry { timestamp, offset }) => Self { timestamp, offset },
            None => Self {
                timestamp: TimestampMs::NONE,
                offset: base_offset,
            },
        }
    }

    /// Adopts the timestamp of a batch if it is larger. Of equal timestamps, the first is kept.
    #[inline]
    pub(super) fn update(&mut self, header: &BatchHeader) {
        if header.max_timestamp > self.timestamp {
            self.timestamp = header.max_timestamp;
            self.offset = header.last_offset;
        }
    }

    #[inline]
    pub(super) fn to_entry(self) -> TimeEntry {
        let Self { timestamp, offset } = self;
        TimeEntry { timestamp, offset }
    }
}

/// Whether the largest timestamp that was read from the time index has been compared with the batches.
#[derive(Clone, Copy, Debug)]
pub(super) enum MaxTimestampCheck {
    /// The batches from this offset on have not been compared yet.
    DueFrom(Offset),
    /// The comparison is done. The value is the larger timestamp that the index hides, if any.
    Done(Option<MaxTimestamp>),
}

/// A record that was found by its timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordTime {
    /// The timestamp of the record.
    pub timestamp: TimestampMs,
    /// The offset of the record.
    pub offset: Offset,
    /// The leader epoch of the record's batch, if it has one.
    pub leader_epoch: Option<LeaderEpoch>,
}

/// Where a lookup by timestamp starts to read the segment.
struct ScanStart {
    /// No record below this offset can be the result.
    from: Offset,
    /// Starts at or before the batch of `from`.
    scan: BatchScan,
    /// The offset index entry of the scan's first batch.
    entry: Option<OffsetEntry>,
}

impl Segment {
    /// Returns the largest timestamp, if the segment has one and it is known without I/O.
    pub(crate) fn cached_max_timestamp(&self) -> Option<TimestampMs> {
        let known = *self.max_timestamp.lock();
        known.map(|max| max.timestamp).filter(|time| time.is_some())
    }

    /// Returns the largest timestamp so far. The first call reads it from the last entry of the time index.
    pub fn max_timestamp(&self) -> Result<MaxTimestamp> {
        let mut known = self.max_timestamp.lock();
        if let Some(max) = *known {
            return Ok(max);
        }
        let last = self.with_indexes(|indexes| indexes.last_time())?;
        let max = MaxTimestamp::from_last_entry(last, self.base_offset);
        *known = Some(max);
        if self.size_bytes() > 0 {
            *self.max_timestamp_check.lock() = MaxTimestampCheck::DueFrom(max.offset);
        }
        Ok(max)
    }

    /// As [`Self::max_timestamp`], for a caller that skips or deletes the segment because of the result. A truncated time index hides later
    /// timestamps, so the first call reads the batch headers after its last entry.
    pub(crate) fn proven_max_timestamp(&self) -> Result<MaxTimestamp> {
        let max = self.max_timestamp()?;
        let check = *self.max_timestamp_check.lock();
        let found = match check {
            MaxTimestampCheck::Done(found) => found,
            MaxTimestampCheck::DueFrom(offset) => {
                let found = self.later_timestamp_from(offset, max)?;
                *self.max_timestamp_check.lock() = MaxTimestampCheck::Done(found);
                found
            }
        };
        match found {
            Some(found) if found.timestamp > max.timestamp => Ok(found),
            _ => Ok(max),
        }
    }

    /// Returns the largest timestamp of the intact batches from `offset` on, if it is above `known`.
    fn later_timestamp_from(
        &self,
        offset: Offset,
        known: MaxTimestamp,
    ) -> Result<Option<MaxTimestamp>> {
        // If `offset` is at or after the last offset index entry, opening the indexes has already checked these batches.
        let last_indexed = self.with_indexes(|indexes| indexes.last_offset())?;
        if last_indexed.is_some_and(|last| last.offset <= offset) {
            return Ok(None);
        }
        let end = self.size_bytes();
        let start = self.position_near(offset, end)?;
        let mut scan = BatchScan::headers(Arc::clone(&self.file), start..end);
        let mut max = known;
        while let Ok(batch) = scan.frame_at(scan.position())? {
            if batch.header.max_timestamp > max.timestamp && scan.has_valid_crc(&batch)? {
                max.update(&batch.header);
            }
            scan.move_to(batch.end());
        }
        Ok((max != known).then_some(max))
    }

    /// Returns the time of the segment for time-based decisions: its largest timestamp, or else the modification time of its file.
    pub fn largest_timestamp(&self) -> Result<TimestampMs> {
        let max = self.max_timestamp()?.timestamp;
        if max.is_some() {
            Ok(max)
        } else {
            self.modified()
        }
    }

    /// Returns the first record at or after the offset `start` whose timestamp is at least `target` (tests/spec/log.md 2.14). Reads
    /// only the first `end` bytes. A compressed record whose body exceeds `max_body_bytes` fails with INVALID_RECORD.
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
        let ScanStart {
            from,
            mut scan,
            entry,
        } = self.scan_to_time(target, start, end)?;
        let mut dense = DenseScan::new(self.base_offset..limit, entry);
        let mut is_intact = true;
        while let Some(scanned) = dense.next(&mut scan)? {
            // The CRC is checked because a corrupt timestamp would make the lookup skip the record, or return another one.
            is_intact = scan.has_valid_crc(&scanned)?;
            if !is_intact {
                break;
            }
            if scanned.header.max_timestamp < target {
                continue;
            }
            let batch = scan.bytes_of(&scanned)?;
            if let Some(found) = first_record_reaching(&batch, target, start, max_body_bytes)? {
                return Ok(Some(found));
            }
        }
        // The fast path has searched up to the end of the segment.
        if is_intact && dense.is_complete(&scan) {
            return Ok(None);
        }
        // The fast path met a batch that it cannot handle. Search again with the general reader, which checks CRCs as a cursor does.
        let mut reader = self.reader_near(scan, from, limit, Consumer::Cursor)?;
        loop {
            match reader.step_to(from)? {
                Step::Batch(scanned) if scanned.header.max_timestamp < target => {}
                Step::Batch(scanned) => {
                    let batch = reader.bytes_of(&scanned)?;
                    let found = first_record_reaching(&batch, target, start, max_body_bytes)?;
                    if found.is_some() {
                        return Ok(found);
                    }
                }
                Step::Corrupt(lost) => return Err(self.error_of(&lost)),
                Step::End => return Ok(None),
            }
        }
    }

    /// Finds the start of a lookup from the last time entry at or below `target`. The index file has no checksum, and a wrong entry would
    /// make the lookup skip records. So an entry from the file must match the log. Otherwise the entry before it is tried.
    fn scan_to_time(
        self: &Arc<Self>,
        target: TimestampMs,
        start: Offset,
        end: u64,
    ) -> Result<ScanStart> {
        // The largest timestamp that the entry may have. It drops below each entry that is rejected.
        let mut max = target;
        loop {
            let (before, from_file) = self.with_indexes(|indexes| {
                let before = indexes.search_times(|e| e.timestamp <= max)?.before;
                Ok((before, before.filter(|e| indexes.is_loaded(*e))))
            })?;
            let from = match before {
                // No record up to the entry's offset has a later timestamp than the entry. If that is below the target, skip them all.
                Some(before) if before.timestamp < target => before.offset.saturating_next(),
                Some(before) => before.offset,
                None => self.base_offset,
            };
            let from = from.max(start);
            let (mut scan, entry) = self.scan_to(from, end)?;
            match from_file {
                Some(from_file) if !self.may_start_at(from_file, target, &mut scan)? => {
                    max = TimestampMs(from_file.timestamp.0 - 1);
                }
                _ => return Ok(ScanStart { from, scan, entry }),
            }
        }
    }

    /// Returns whether the log confirms that a lookup of `target` may skip the batches before `entry`.
    fn may_start_at(
        &self,
        entry: TimeEntry,
        target: TimestampMs,
        scan: &mut BatchScan,
    ) -> Result<bool> {
        let extent = Extent::unlimited(self.size_bytes());
        // The lookup's own scan often starts with the entry's batch, which saves a read.
        let step = match scan.frame_at(scan.position())? {
            Ok(first) if first.header.last_offset == entry.offset => Step::Batch(first),
            _ => self.step_at(entry.offset, extent)?,
        };
        let header = match step {
            Step::Batch(batch) if batch.header.max_timestamp == entry.timestamp => batch.header,
            // Corruption in the log is no evidence against the index.
            Step::Corrupt(_) => return Ok(true),
            Step::Batch(_) | Step::End => return Ok(false),
        };
        // No earlier batch can reach the target if the entry is below it, or is for the first batch.
        if entry.timestamp < target || header.base_offset <= self.base_offset {
            return Ok(true);
        }
        // The entry has exactly the target timestamp. Many batches may have it, and the entry must be for the first.
        Ok(match self.step_at(header.base_offset + -1, extent)? {
            Step::Batch(previous) => previous.header.max_timestamp < target,
            Step::Corrupt(_) | Step::End => true,
        })
    }

    /// Returns the first record with the largest timestamp (tests/spec/log.md 6.2). Only the first batch whose header states that
    /// timestamp is searched, even if compaction has removed the record from it. Returns `None` in that case, and for a batch of magic
    /// 0, which has no timestamps.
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
                // Corruption is an error only if it reaches the batch with the largest timestamp. An earlier corrupt range is skipped.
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
                let found = record_time(&first.header, record.timestamp, record.offset);
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// Returns the max timestamp of the first batch, from which time-based rolling counts, or `None` for an empty segment.
    pub fn first_batch_timestamp(&self) -> Result<Option<TimestampMs>> {
        Ok(self.first_header()?.map(|header| header.max_timestamp))
    }

    /// Returns whether the segment has more than one batch, and so can be split into smaller segments. Returns true after a read error,
    /// so that the caller tries the split and gets the error from there.
    pub(crate) fn has_several_batches(&self) -> bool {
        match self.first_header() {
            Ok(Some(first)) => u64::from(first.size_bytes) < self.size_bytes(),
            Ok(None) => false,
            Err(_) => true,
        }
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

/// Returns the first record of a batch that is at or after `start` and has a timestamp of at least `target`.
fn first_record_reaching(
    batch: &Batch<'_>,
    target: TimestampMs,
    start: Offset,
    max_body_bytes: usize,
) -> Result<Option<RecordTime>> {
    let header = batch.header();
    // The timestamps and offsets of such records can be read without a full decode.
    if header.is_v2() && !header.attributes.is_compressed() {
        return skim_to(header, batch.records_bytes(), target, start);
    }
    let mut decoder = RecordDecoder::new();
    decoder.set_max_body_bytes(max_body_bytes);
    decoder.begin(batch)?;
    while let Some(record) = decoder.next(batch)? {
        if record.timestamp >= target && record.offset >= start {
            return Ok(Some(record_time(header, record.timestamp, record.offset)));
        }
    }
    Ok(None)
}

/// As [`first_record_reaching`], for uncompressed records of magic 2.
fn skim_to(
    header: &BatchHeader,
    records: &[u8],
    target: TimestampMs,
    start: Offset,
) -> Result<Option<RecordTime>> {
    let mut hit = None;
    skim(records, header.record_count, |brief| {
        let timestamp = brief.timestamp(header);
        let offset = brief.offset(header);
        if timestamp >= target && offset >= start {
            hit = Some(record_time(header, timestamp, offset));
        }
        // Continue with the next record until one matches.
        hit.is_none()
    })
    .map_err(|e| e.at_offset(header.base_offset))?;
    Ok(hit)
}

fn record_time(header: &BatchHeader, timestamp: TimestampMs, offset: Offset) -> RecordTime {
    // A batch without a leader epoch stores -1.
    let leader_epoch = Some(header.leader_epoch).filter(|epoch| epoch.0 >= 0);
    RecordTime {
        timestamp,
        offset,
        leader_epoch,
    }
}
