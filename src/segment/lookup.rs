//! Finds the batch that holds an offset, and the run of valid batches that a read returns from there.
//!
//! A lookup tries three methods, the cheapest first:
//! 1. Read the batch that the ceiling points to, if that batch is likely to hold the offset.
//! 2. Scan headers from the floor, as long as the batches are dense.
//! 3. Use a [`BatchReader`], which handles offset gaps, compacted batches, old formats and corruption.
//!
//! Implements tests/spec/log.md 2.11-2.13.

use std::ops::Range;
use std::sync::Arc;

use super::index::OffsetSurroundings;
use super::reader::DenseScan;
use super::scan::{BatchScan, Scanned};
use super::{BatchReader, Consumer, Corruption, Segment, Step};
use crate::error::{Error, ErrorKind, Result};
use crate::format::batch::{BatchHeader, HEADER_BYTES};
use crate::format::check;
use crate::format::names::SegmentFileKind;
use crate::format::offset_index::OffsetEntry;
use crate::types::{Offset, to_usize};

/// The most bytes between two index entries that a lookup reads at once.
const INTERVAL_READ_BYTES_MAX: u64 = 16 * 1024;

/// The offsets of a batch and its location in the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchPosition {
    /// The first offset of the batch.
    pub base_offset: Offset,
    /// The last offset of the batch.
    pub last_offset: Offset,
    /// The file position at which the batch starts.
    pub position: u64,
    /// The size of the batch, including its header.
    pub size_bytes: u32,
}

/// The part of a segment that a reader may read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Extent {
    /// The number of completely written bytes.
    pub(crate) bytes: u64,
    /// The base offset of the next segment or the log end offset; [`Offset::MAX`] if unknown.
    pub(crate) limit: Offset,
}

impl Extent {
    /// Returns an extent of `bytes` bytes without a known limit for its offsets.
    pub(super) fn unlimited(bytes: u64) -> Self {
        Self {
            bytes,
            limit: Offset::MAX,
        }
    }
}

/// Consecutive valid batches.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Run {
    /// The position after the last batch.
    pub(crate) end: u64,
    /// The number of batches. Those that [`Segment::unchecked_run_from`] skips count as one.
    pub(crate) batches: u32,
    /// The offset after the last batch.
    pub(crate) next_offset: Offset,
    /// Whether any of the batches is transactional.
    pub(crate) has_txns: bool,
    /// Whether a corrupt range follows.
    pub(crate) is_blocked: bool,
}

impl Run {
    #[inline]
    fn add(&mut self, header: &BatchHeader) {
        debug_assert!(
            header.base_offset >= self.next_offset,
            "the offsets of a run must increase"
        );
        self.end += u64::from(header.size_bytes);
        self.batches += 1;
        self.next_offset = header.last_offset.next();
        self.has_txns |= header.attributes.is_transactional();
    }
}

impl Segment {
    /// Returns the first batch in the first `end` bytes whose last offset is at or above `target`, if there is one. This is Kafka's
    /// `translateOffset`.
    pub fn translate(self: &Arc<Self>, target: Offset, end: u64) -> Result<Option<BatchPosition>> {
        let found = self.translate_reading(target, end, &mut [])?;
        Ok(found.map(|(batch, _)| batch))
    }

    /// As [`Self::translate`], but also saves the caller a read. The lookup has usually read the first bytes of the batch. It copies
    /// the bytes that it has, from the start of the batch on, into `ahead`, and returns their number with the batch.
    pub fn translate_reading(
        self: &Arc<Self>,
        target: Offset,
        end: u64,
        ahead: &mut [u8],
    ) -> Result<Option<(BatchPosition, usize)>> {
        // Search the whole segment, and apply `end` afterwards. A batch that straddles `end` would otherwise be reported as a torn write.
        let found = self.locate(target, Extent::unlimited(end.max(self.size_bytes())), ahead)?;
        let found = found.filter(|(batch, _)| batch.position + u64::from(batch.size_bytes) <= end);
        Ok(found.map(|(batch, buffered)| (batch, buffered.min(to_usize(end - batch.position)))))
    }

    /// As [`Self::translate_reading`], within `extent`. Fails if `target` may be in a corrupt range.
    pub(crate) fn locate(
        &self,
        target: Offset,
        extent: Extent,
        ahead: &mut [u8],
    ) -> Result<Option<(BatchPosition, usize)>> {
        let around = self.with_indexes(|indexes| indexes.around_offset(target))?;
        if let Some(found) = self.read_indexed_batch(&around, target, extent, ahead)? {
            return Ok(Some(found));
        }
        let (mut scan, scanned) =
            match self.scan_from_floor(&around, target, extent, Consumer::Read)? {
                (scan, Step::Batch(scanned)) => (scan, scanned),
                (_, Step::Corrupt(lost)) => return Err(self.error_of(&lost)),
                (_, Step::End) => return Ok(None),
            };
        let batch = BatchPosition {
            base_offset: scan
                .base_offset_of(&scanned)
                .map_err(|e| self.decode_error(e, &scanned))?,
            last_offset: scanned.header.last_offset,
            position: scanned.position,
            size_bytes: scanned.header.size_bytes,
        };
        let buffered = scan.buffered_from(scanned.position);
        let copied = buffered.len().min(ahead.len());
        ahead[..copied].copy_from_slice(&buffered[..copied]);
        Ok(Some((batch, copied)))
    }

    /// Returns the position of the batch that [`Self::translate`] would find. For an offset in a corrupt range, normally returns the start
    /// of that range.
    ///
    /// Unlike [`Self::translate`], this does not need the batch's base offset, for which a compressed batch of magic 0 or 1 must be read
    /// completely.
    pub fn position_of(self: &Arc<Self>, target: Offset, end: u64) -> Result<Option<u64>> {
        // The offsets of a corrupt range include any offset gap after it. For example, if the corrupt batch has the offsets 10-14 and
        // the next batch starts at 20, the range has 10-19. The target 17 is then in the range, but after its batch.
        //
        // So return the end of the range if its header can be trusted and ends below `target`. `is_dense` tests both: the batch must be
        // dense, and fit into the given offsets.
        let choose_edge = |lost: &Corruption| match lost.header {
            Some(header) if check::is_dense(&header, &(lost.offsets.start..target)) => {
                lost.bytes.end
            }
            _ => lost.bytes.start,
        };
        self.position_or_edge(target, Extent::unlimited(end), choose_edge)
    }

    /// Returns how many bytes a reader may read if it stops at the offset `bound`. They include a corrupt range that starts below the
    /// bound, so that the reader reports it.
    pub(crate) fn bytes_below(&self, bound: Offset, extent: Extent) -> Result<u64> {
        let choose_edge = |lost: &Corruption| {
            if lost.offsets.start < bound {
                lost.bytes.end
            } else {
                lost.bytes.start
            }
        };
        Ok(self
            .position_or_edge(bound, extent, choose_edge)?
            .unwrap_or(extent.bytes))
    }

    /// Returns the position of the first batch that ends at or after `target`. If `target` may be in a corrupt range, `choose_edge` chooses
    /// between the start and the end of that range.
    fn position_or_edge(
        &self,
        target: Offset,
        extent: Extent,
        choose_edge: impl Fn(&Corruption) -> u64,
    ) -> Result<Option<u64>> {
        let around = self.with_indexes(|indexes| indexes.around_offset(target))?;
        if let Some((batch, _)) = self.read_indexed_batch(&around, target, extent, &mut [])? {
            return Ok(Some(batch.position));
        }
        let (_, step) = self.scan_from_floor(&around, target, extent, Consumer::Lookup)?;
        Ok(match step {
            Step::Batch(scanned) => Some(scanned.position),
            Step::Corrupt(lost) => Some(choose_edge(&lost)),
            Step::End => None,
        })
    }

    /// Returns the first batch or corrupt range that reaches `target`.
    pub(crate) fn step_at(&self, target: Offset, extent: Extent) -> Result<Step> {
        let around = self.with_indexes(|indexes| indexes.around_offset(target))?;
        let (_, step) = self.scan_from_floor(&around, target, extent, Consumer::Lookup)?;
        Ok(step)
    }

    /// Returns the error that reports a corrupt range of this segment.
    pub(crate) fn error_of(&self, lost: &Corruption) -> Error {
        let kind = match lost.defect {
            // Use the same kind as for any other batch that has a valid CRC but cannot be decoded.
            check::Defect::Magic(_) => ErrorKind::InvalidRecord,
            _ => ErrorKind::CorruptMessage,
        };
        lost.error_of_kind(kind, &self.path(SegmentFileKind::Log))
    }

    /// Adds the file and the position to a decoding error. For corrupt data, also adds the offset to resume at.
    #[cold]
    fn decode_error(&self, error: Error, batch: &Scanned) -> Error {
        let resume = error
            .is_corrupt_data()
            .then_some(batch.header.last_offset.next().0);
        error
            .in_file(&self.path(SegmentFileKind::Log))
            .at_position(batch.position)
            .resuming_at(resume)
    }

    /// Scans from the last index entry at or below `target` to the first batch or corrupt range that reaches `target`. Also returns the
    /// scan, whose buffer may already hold the batch.
    fn scan_from_floor(
        &self,
        around: &OffsetSurroundings,
        target: Offset,
        extent: Extent,
        consumer: Consumer,
    ) -> Result<(BatchScan, Step)> {
        let mut scan = self.headers_from_floor(around, extent.bytes);
        let mut dense = DenseScan::new(self.base_offset..extent.limit, around.floor);
        while let Some(scanned) = dense.next(&mut scan)? {
            if scanned.header.last_offset >= target {
                return Ok((scan, Step::Batch(scanned)));
            }
        }
        // The dense batches cover the whole rest of the segment, and none reaches the target.
        if dense.is_complete(&scan) {
            return Ok((scan, Step::End));
        }
        // The dense scan met something that it cannot judge. Search again with the general reader.
        let mut reader = self.reader_near(scan, target, extent.limit, consumer)?;
        let step = reader.step_to(target)?;
        Ok((reader.into_scan(), step))
    }

    /// Returns a reader that starts at or before `target`: at an intact batch that has an offset index entry, or else at position 0.
    /// The offsets of the batches must be below `limit`.
    pub(crate) fn reader_near(
        &self,
        mut scan: BatchScan,
        target: Offset,
        limit: Offset,
        consumer: Consumer,
    ) -> Result<BatchReader<'_>> {
        let (position, first) = self.confirmed_floor(&mut scan, target)?;
        scan.move_to(position);
        Ok(BatchReader::new(scan, first..limit, consumer).with_index_of(self))
    }

    /// Returns the position at which [`Self::reader_near`] would start, within the first `end` bytes.
    pub(crate) fn position_near(&self, target: Offset, end: u64) -> Result<u64> {
        let mut scan = BatchScan::headers(Arc::clone(&self.file), 0..end);
        Ok(self.confirmed_floor(&mut scan, target)?.0)
    }

    /// Returns the position and base offset of the last indexed batch at or before `target`. The index has no checksum, so an entry is
    /// used only if the log has a matching batch at its position. Otherwise the entry before it is tried, and finally position 0.
    fn confirmed_floor(&self, scan: &mut BatchScan, target: Offset) -> Result<(u64, Offset)> {
        // The highest offset that the entry may have. It drops below each entry that is rejected.
        let mut max_offset = target;
        loop {
            let Some(entry) = self.with_indexes(|indexes| indexes.floor_offset(max_offset))? else {
                return Ok((0, self.base_offset));
            };
            let has_rejected_entry = max_offset < target;
            if let Some(Scanned { position, header }) = scan.intact_at(u64::from(entry.position))? {
                // Older brokers wrote one entry for an append of several batches. Their entries may never match, and rejecting all would
                // lead to position 0. So once an entry was rejected, a batch that ends below that entry's offset is accepted too.
                let is_near_enough = has_rejected_entry && header.last_offset <= max_offset;
                let matches = header.last_offset == entry.offset || is_near_enough;
                if header.follows(self.base_offset) && matches {
                    return Ok((position, header.base_offset));
                }
            }
            max_offset = entry.offset + -1;
        }
    }

    /// Returns a scan that starts at or before the first batch that reaches `target`, and the index entry at which it starts.
    pub(super) fn scan_to(
        self: &Arc<Self>,
        target: Offset,
        end: u64,
    ) -> Result<(BatchScan, Option<OffsetEntry>)> {
        let around = self.with_indexes(|indexes| indexes.around_offset(target))?;
        if let Some(above) = self.likely_range(&around, end) {
            let scan = BatchScan::headers(Arc::clone(&self.file), above.start..end);
            let mut scan = scan.expecting(above.end - above.start);
            match scan.next_batch() {
                // The ceiling's batch ends at or above the target. If it also starts at or below the target, the guess was right.
                Ok(Some(first))
                    if has_base_offset(&first.header) && first.header.base_offset <= target =>
                {
                    scan.move_to(first.position);
                    return Ok((scan, around.ceiling));
                }
                Err(e) if !e.is_corrupt_data() => return Err(e),
                // The guess is wrong or unconfirmed, or the batch is corrupt. The scan from the floor reaches corruption and reports it.
                _ => {}
            }
        }
        Ok((self.headers_from_floor(&around, end), around.floor))
    }

    /// Returns the file positions from the ceiling to the entry after it, if the ceiling's batch is likely to hold the target.
    pub(super) fn likely_range(&self, around: &OffsetSurroundings, end: u64) -> Option<Range<u64>> {
        let below = around.below(end);
        // `below` has the positions from the floor to the ceiling. It is empty if the ceiling has exactly the target offset. If it holds
        // only the floor's batch, that batch ends below the target, so the target is in the next batch, which is the ceiling's.
        if below.is_empty() || self.is_single_batch(around, &below) {
            around.above(end)
        } else {
            None
        }
    }

    /// Returns whether the range `below`, between two index entries, probably holds only the batch of the first entry.
    ///
    /// A batch gets an entry once more than `index.interval.bytes` follow the previous entry. If all batches are smaller than that
    /// interval, two entries are therefore at most two intervals apart. A longer distance means that the range has a batch larger than
    /// the interval. The batch after such a batch always has an entry, so the large batch is the last of the range. The guess is
    /// that it is also the first.
    ///
    /// Returns false for the range at the start of a segment, which has no first entry.
    fn is_single_batch(&self, around: &OffsetSurroundings, below: &Range<u64>) -> bool {
        let interval = self.options.index_interval_bytes;
        let bytes = below.end.saturating_sub(below.start);
        around.floor.is_some() && bytes > interval.saturating_mul(2)
    }

    /// Returns a scan of headers that starts at the last index entry at or below the target.
    fn headers_from_floor(&self, around: &OffsetSurroundings, end: u64) -> BatchScan {
        let below = around.below(end);
        let scan = BatchScan::headers(Arc::clone(&self.file), below.start..end).mapped();
        // One read should cover all headers in the range, and the header at the next entry. That is not worthwhile if the range is a
        // single batch or is large, because most of the bytes would be records.
        let bytes = below.end.saturating_sub(below.start) + HEADER_BYTES as u64;
        if self.is_single_batch(around, &below) || bytes > INTERVAL_READ_BYTES_MAX {
            return scan;
        }
        scan.expecting(bytes)
    }

    /// Returns the ceiling's batch if it holds `target`, and the number of bytes that were read into `ahead`. Reads nothing and returns
    /// `None` if that batch is unlikely to hold the target.
    fn read_indexed_batch(
        &self,
        around: &OffsetSurroundings,
        target: Offset,
        Extent { bytes: end, limit }: Extent,
        ahead: &mut [u8],
    ) -> Result<Option<(BatchPosition, usize)>> {
        let (Some(range), Some(entry)) = (self.likely_range(around, end), around.ceiling) else {
            return Ok(None);
        };
        let rest = end - range.start;
        let wanted = to_usize(range.end - range.start).min(ahead.len());
        // Read into the caller's buffer if a header fits there. Otherwise read only the header.
        let mut head = [0; HEADER_BYTES];
        let buffer = match ahead.get_mut(..wanted) {
            Some(buffer) if wanted >= HEADER_BYTES => buffer,
            _ => head
                .get_mut(..to_usize(rest).min(HEADER_BYTES))
                .unwrap_or_default(),
        };
        let read = self.file.read_mapped(buffer, range.start)?;
        let read_bytes = buffer.get(..read).unwrap_or_default();
        // Ignore corruption here: the scan from the floor reaches it and reports it.
        let Ok(header) = check::frame(read_bytes, rest) else {
            return Ok(None);
        };
        // Leave the batch to the other methods if it contradicts the entry, starts after the target or is not dense. The previous batch
        // has not been read, so the test for density cannot look for an offset gap, and uses the batch's own base offset.
        if header.last_offset != entry.offset
            || target < header.base_offset
            || !check::is_dense(&header, &(header.base_offset..limit))
        {
            return Ok(None);
        }
        let batch = BatchPosition {
            base_offset: header.base_offset,
            last_offset: header.last_offset,
            position: range.start,
            size_bytes: header.size_bytes,
        };
        // If the header was read into `head`, nothing is in `ahead`.
        Ok(Some((batch, if wanted >= HEADER_BYTES { read } else { 0 })))
    }

    /// Returns the run of valid batches that starts with `first` and ends at or before the position `upto`. `first` must come from
    /// [`Self::locate`]. If the caller has already read these bytes, it passes them in `buffered`, from the start of `first` on.
    #[inline]
    pub(crate) fn run_from(
        &self,
        first: &BatchPosition,
        upto: u64,
        extent: Extent,
        buffered: Option<&[u8]>,
    ) -> Result<Run> {
        let mut run = Run {
            end: first.position,
            batches: 0,
            next_offset: first.base_offset,
            has_txns: false,
            is_blocked: false,
        };
        // Reads the headers from the file if the caller has not buffered them.
        let mut scan = None;
        // The run without its last batch.
        let mut before_last = run;
        while run.end < upto {
            let head = match buffered {
                Some(buffered) => buffered
                    .get(to_usize(run.end - first.position)..)
                    .unwrap_or_default(),
                None => scan
                    .get_or_insert_with(|| {
                        BatchScan::headers(Arc::clone(&self.file), run.end..upto)
                    })
                    .head_at(run.end)?,
            };
            match check::frame(head, extent.bytes - run.end) {
                Ok(header) if check::is_dense(&header, &(run.next_offset..extent.limit)) => {
                    if run.end + u64::from(header.size_bytes) > upto {
                        break;
                    }
                    before_last = run;
                    run.add(&header);
                }
                // `upto` falls inside this header, and the segment continues after it. That is not corruption.
                Err(_) if head.len() < HEADER_BYTES && upto < extent.bytes => break,
                // The batch is corrupt or not dense, so switch to the general reader. Restart at the previous batch, because a corrupt
                // length there may have led to this position.
                _ => {
                    // The reader confirms a batch by comparing its last offset with the base offset of the next one. That field has
                    // 8 bytes, so fetch 8 bytes beyond `upto` in the same read.
                    let from = before_last.end;
                    let scan = BatchScan::headers(Arc::clone(&self.file), from..extent.bytes)
                        .mapped()
                        .expecting(upto - from + 8);
                    return self.extend_run(before_last, scan, upto, extent);
                }
            }
        }
        Ok(run)
    }

    /// As [`Self::run_from`], but skips to the last index entry before `upto`, so corruption before that entry goes unnoticed.
    pub(crate) fn unchecked_run_from(
        &self,
        first: &BatchPosition,
        upto: u64,
        extent: Extent,
    ) -> Result<Run> {
        match self.run_from_last_entry(first, upto, extent) {
            Ok(Some(run)) if !run.is_blocked => Ok(run),
            Err(e) if !e.is_corrupt_data() => Err(e),
            // There is nothing to skip, or there is corruption. The run then ends before the first corrupt range, wherever that is.
            _ => self.run_from(first, upto, extent, None),
        }
    }

    /// Returns the run from `first` to `upto`, but reads only the headers from the last index entry before `upto` on. The batches before
    /// that entry are assumed to be valid.
    ///
    /// Returns `None` if no index entry is between `first` and `upto`, or if the log does not confirm the last one.
    fn run_from_last_entry(
        &self,
        first: &BatchPosition,
        upto: u64,
        extent: Extent,
    ) -> Result<Option<Run>> {
        let entry = self.with_indexes(|indexes| indexes.floor_position(upto.saturating_sub(1)))?;
        let Some(entry) = entry.filter(|entry| u64::from(entry.position) > first.position) else {
            return Ok(None);
        };
        let position = u64::from(entry.position);
        // Choose the read size, so that one read covers all remaining headers. They start within one index interval of the entry, because a
        // later batch would have its own entry. The size of `first` serves as an estimate for the other batches.
        let interval = self.options.index_interval_bytes;
        let read_ahead_bytes = if u64::from(first.size_bytes) > interval {
            // Each such batch has its own entry, so only one header remains.
            0
        } else {
            // One batch is added, because the check of the last batch also reads the start of the next.
            interval.min(upto - position) + u64::from(first.size_bytes)
        };
        let mut scan = BatchScan::headers(Arc::clone(&self.file), position..extent.bytes)
            .expecting(read_ahead_bytes + HEADER_BYTES as u64);
        let Ok(Scanned { header, .. }) = scan.frame_at(position)? else {
            return Ok(None);
        };
        // The index has no checksum, so the entry must agree with the batch at its position.
        if header.last_offset != entry.offset
            || !has_base_offset(&header)
            || !header.follows(first.last_offset.next())
            || header.last_offset >= extent.limit
        {
            return Ok(None);
        }
        // The unchecked batches before the entry count as one.
        let skipped = Run {
            end: position,
            batches: 1,
            next_offset: header.base_offset,
            has_txns: false,
            is_blocked: false,
        };
        if position + u64::from(header.size_bytes) > upto {
            return Ok(Some(skipped));
        }
        self.extend_run(skipped, scan, upto, extent).map(Some)
    }

    /// Continues a run over offset gaps, old formats and compacted batches, up to a corrupt range. `scan` is at the end of the run.
    fn extend_run(&self, mut run: Run, scan: BatchScan, upto: u64, extent: Extent) -> Result<Run> {
        let mut reader = BatchReader::new(scan, run.next_offset..extent.limit, Consumer::Read)
            .with_index_of(self);
        while run.end < upto && !run.is_blocked {
            match reader.step()? {
                Step::Batch(scanned) if scanned.end() <= upto => run.add(&scanned.header),
                // Corruption is an error only if no valid batch precedes it. Otherwise the run ends before it.
                Step::Corrupt(lost) if run.batches == 0 => return Err(self.error_of(&lost)),
                Step::Corrupt(_) => run.is_blocked = true,
                Step::Batch(_) | Step::End => break,
            }
        }
        Ok(run)
    }

    /// Returns the offset after the last whole batch, or the base offset if there is none (tests/spec/log.md 2.13). Scans from the last
    /// index entry on. An impossible size field fails with CORRUPT_MESSAGE.
    pub fn read_next_offset(self: &Arc<Self>) -> Result<Offset> {
        let last = self.last_batch()?;
        Ok(last.map_or(self.base_offset, |last| last.header.last_offset.next()))
    }

    /// Iterates over the headers of the whole batches at these positions. An error names the file and ends the iteration.
    pub(crate) fn batches_in(
        &self,
        positions: Range<u64>,
    ) -> impl Iterator<Item = Result<Scanned>> {
        let mut scan = Some(BatchScan::headers(Arc::clone(&self.file), positions));
        std::iter::from_fn(move || {
            let next = scan.as_mut()?.next_batch().transpose()?;
            Some(next.map_err(|error| {
                scan = None;
                let path = self.path(SegmentFileKind::Log);
                if !error.is_corrupt_data() {
                    return error;
                }
                error
                    .in_file(&path)
                    .context(format_args!("{}", path.display()))
            }))
        })
    }
}

/// Returns whether the header contains the base offset. A compressed wrapper of magic 0 or 1 stores it only in its inner messages.
fn has_base_offset(header: &BatchHeader) -> bool {
    header.is_v2() || !header.attributes.is_compressed()
}
