//! Reads the batches of a segment in order, and returns each valid batch and each corrupt range between them.
//!
//! A *defect* is one failed check of a batch. A *corrupt range* reaches from a defective batch to the next valid one. A batch is
//! *intact* if its CRC matches, and *displaced* if it is intact but its base offset is corrupt.
//!
//! The CRC of a batch covers neither its base offset nor its length. The reader therefore checks them against the neighbouring batches,
//! the segment's offset range and the offset index. [`super::policy`] decides which defects are reported, and [`super::resync`] finds
//! the next batch after one.

use std::ops::Range;
use std::sync::Arc;

use super::Segment;
use super::corruption::Corruption;
use super::policy::{Action, Consumer};
use super::resync::Resync;
use super::scan::{BatchScan, Scanned};
use crate::error::Result;
use crate::format::batch::{Batch, BatchHeader};
use crate::format::check::{self, Defect};
use crate::format::control;
use crate::format::names::SegmentFileKind;
use crate::format::offset_index::{ENTRY_BYTES, OffsetEntry};
use crate::io::{File, OpenMode};
use crate::types::Offset;

/// What comes next in a segment.
pub(crate) enum Step {
    Batch(Scanned),
    Corrupt(Box<Corruption>),
    End,
}

/// Checks the batches of one segment file in order. Its [`Consumer`] is the part of klog that reads them, not a Kafka consumer.
pub(crate) struct BatchReader<'s> {
    scan: BatchScan,
    consumer: Consumer,
    /// The offsets that the remaining batches may have. Ends at [`Offset::MAX`] if the end is unknown.
    allowed: Range<Offset>,
    /// An offset at which a batch is known to end, or -1.
    recovery_point: Offset,
    /// The segment, if its index file may be used to find the next batch after a defect.
    segment: Option<&'s Segment>,
    /// The segment, if base offsets are checked against its offset index and that index has entries left.
    indexed: Option<&'s Segment>,
    /// The next offset index entry, as found by the last search.
    next_entry: Option<OffsetEntry>,
    /// The position of a later batch that must be reported as displaced. If the offsets of two consecutive batches overlap and either
    /// could be the displaced one, both are reported. This field remembers the second while the first is reported.
    disputed: Option<u64>,
    /// The position of the first batch after the last corrupt range. That range explains an offset gap before the batch.
    resumed: Option<u64>,
    /// The state of the search for the next batch after a defect. The first defect creates it.
    resync: Option<Box<Resync>>,
}

impl<'s> BatchReader<'s> {
    /// Creates a reader that starts at the position of `scan`. The offsets of the batches must be within `allowed`.
    pub(crate) fn new(scan: BatchScan, allowed: Range<Offset>, consumer: Consumer) -> Self {
        Self {
            scan,
            consumer,
            allowed,
            recovery_point: Offset::NONE,
            segment: None,
            indexed: None,
            next_entry: None,
            disputed: None,
            resumed: None,
            resync: None,
        }
    }

    /// Creates a reader of the first `len` bytes of a file.
    pub(crate) fn of_file(
        file: &Arc<dyn File>,
        len: u64,
        allowed: Range<Offset>,
        consumer: Consumer,
    ) -> Self {
        // A consumer that checks every CRC needs whole batches. The value in `Defect::Crc` does not affect the action.
        let scan = match consumer.action(Defect::Crc(0)) {
            Action::Report => BatchScan::new(Arc::clone(file), 0..len),
            _ => BatchScan::headers(Arc::clone(file), 0..len),
        };
        Self::new(scan, allowed, consumer)
    }

    /// Uses the offset index of `segment` to find the next batch after a defect. A consumer that delivers records to a caller also
    /// checks base offsets against it.
    pub(super) fn with_index_of(mut self, segment: &'s Segment) -> Self {
        self.segment = Some(segment);
        self.indexed = self.consumer.delivers().then_some(segment);
        self
    }

    /// Also checks the base offset of the last batch of the log against a recovery point at which a batch is known to end.
    pub(crate) fn with_recovery_point(mut self, offset: Offset) -> Self {
        self.recovery_point = offset;
        self
    }

    /// Returns the offset after the last valid batch.
    pub(crate) fn next_offset(&self) -> Offset {
        self.allowed.start
    }

    /// Returns the bytes of the batch that was returned last.
    pub(crate) fn bytes_of(&mut self, scanned: &Scanned) -> Result<Batch<'_>> {
        self.scan.bytes_of(scanned)
    }

    /// Returns the bytes of the batch that was returned last, if it may be a transaction marker.
    pub(crate) fn marker_of(&mut self, scanned: &Scanned) -> Result<Option<Batch<'_>>> {
        if !control::is_marker(&scanned.header) {
            return Ok(None);
        }
        self.scan.bytes_of(scanned).map(Some)
    }

    /// Checks the CRC of the batch that was returned last, for a consumer that otherwise reads only headers.
    pub(crate) fn has_valid_crc(&mut self, scanned: &Scanned) -> Result<bool> {
        self.scan.has_valid_crc(scanned)
    }

    pub(super) fn into_scan(self) -> BatchScan {
        self.scan
    }

    /// Returns the next batch or corrupt range. An error means that the file could not be read; corrupt bytes are never an error.
    pub(crate) fn step(&mut self) -> Result<Step> {
        if self.scan.rest_bytes() == 0 {
            return Ok(Step::End);
        }
        let position = self.scan.position();
        // The first batch after a corrupt range always gets a CRC check.
        let is_in_doubt = self.resumed == Some(position);
        Ok(match self.examine(position, is_in_doubt)? {
            Ok(scanned) => {
                debug_assert!(
                    scanned.header.follows(self.allowed.start),
                    "no consumer accepts offsets that are out of order"
                );
                debug_assert!(
                    scanned.end() <= self.scan.end(),
                    "a valid batch must end within the scan"
                );
                self.scan.move_to(scanned.end());
                self.allowed.start = scanned.header.last_offset.next();
                Step::Batch(scanned)
            }
            Err(defect) => Step::Corrupt(Box::new(self.skip(position, defect)?)),
        })
    }

    /// Returns the next valid batch, for callers that derive state and leave corruption for readers to report.
    pub(crate) fn next_intact(&mut self) -> Result<Option<Scanned>> {
        loop {
            match self.step()? {
                Step::Batch(scanned) => return Ok(Some(scanned)),
                Step::Corrupt(_) => {}
                Step::End => return Ok(None),
            }
        }
    }

    /// Returns the first batch or corrupt range that reaches `target`.
    pub(crate) fn step_to(&mut self, target: Offset) -> Result<Step> {
        loop {
            match self.step()? {
                Step::Batch(scanned) if scanned.header.last_offset < target => {}
                Step::Corrupt(lost) if lost.offsets.end <= target => {}
                step => return Ok(step),
            }
        }
    }

    /// Reads up to the next corrupt range, or to the end.
    pub(crate) fn next_corruption(&mut self) -> Result<Option<Box<Corruption>>> {
        loop {
            match self.step()? {
                Step::Batch(_) => {}
                Step::Corrupt(corruption) => return Ok(Some(corruption)),
                Step::End => return Ok(None),
            }
        }
    }

    /// Validates the batch at `position`, and returns it or its defect. `is_in_doubt` forces a CRC check.
    fn examine(
        &mut self,
        position: u64,
        is_in_doubt: bool,
    ) -> Result<std::result::Result<Scanned, Defect>> {
        let scanned = match self.scan.frame_at(position)? {
            Ok(scanned) => scanned,
            Err(defect) => return Ok(Err(defect)),
        };
        let header = &scanned.header;
        let misplaced = check::placement(header, &self.allowed);
        let crc = Defect::Crc(header.crc);
        let needs_crc = self.consumer.action(crc) == Action::Report
            || is_in_doubt
            || misplaced.is_some()
            || !self.is_confirmed(&scanned)?;
        if needs_crc && !self.scan.has_valid_crc(&scanned)? {
            return Ok(Err(crc));
        }
        let has_gap = header.base_offset > self.allowed.start;
        if self.disputed == Some(position)
            || (has_gap && self.is_displaced(&scanned, is_in_doubt)?)
        {
            return Ok(Err(Defect::Displaced(header.base_offset)));
        }
        Ok(match misplaced {
            Some(defect) if self.consumer.action(defect) != Action::Accept => Err(defect),
            _ => Ok(scanned),
        })
    }

    /// Returns whether the next batch starts exactly where this one ends, in bytes and in offsets. That confirms the length and the last
    /// offset, so a consumer that reads only headers may skip the CRC check.
    ///
    /// Some batches are never confirmed, and so always get that check: those of magic 0 or 1, transaction markers, and batches whose
    /// header would be that of a marker with one bit flipped.
    fn is_confirmed(&self, scanned: &Scanned) -> Result<bool> {
        let header = &scanned.header;
        let next = self
            .scan
            .offset_field_at(scanned.end())?
            .unwrap_or(self.allowed.end);
        Ok(header.is_v2()
            && !control::resembles_marker(header)
            && next == header.last_offset.next())
    }

    /// Decides whether an offset gap before a batch comes from a corrupt base offset. Compaction and replication leave legal gaps.
    fn is_displaced(&mut self, scanned: &Scanned, follows_corruption: bool) -> Result<bool> {
        let header = &scanned.header;
        let from = self.allowed.start;
        // `check::slack` is the number of offsets that a range has to spare if the batch is placed in it. It is negative if the range is
        // too small.
        //
        // The batch is displaced if its index entry says that it ends below its own base offset, and it would fit between the previous
        // batch and that end.
        if let Some(last) = self.indexed_offset(scanned.position)?
            && header.is_v2()
            && last < header.base_offset
            && check::slack(header, &(from..last.next())) >= 0
        {
            return Ok(true);
        }
        // The gap is legal if the next batch starts after this one.
        let following = self.scan.offset_field_at(scanned.end())?;
        let is_inside = check::placement(header, &self.allowed).is_none();
        if is_inside && following.is_some_and(|next| next > header.last_offset) {
            return Ok(false);
        }
        let mut probe = self.scan.probe();
        let Some(next) = probe.intact_at(scanned.end())? else {
            return Ok(self.is_last_displaced(header, follows_corruption));
        };
        let slack = check::slack(header, &(from..next.header.base_offset));
        // Do not blame this batch if the two do not overlap, if the next is a duplicate of it, or if it could not precede the next anyway.
        if next.header.base_offset > header.last_offset || next.header == *header || slack < 0 {
            return Ok(false);
        }
        // The two batches overlap, and this one would fit into the gap before the next, so it is reported. But the next one could be the
        // displaced one instead, if it would fit between this batch and `bound`. It is then reported too.
        //
        // There is one exception. If nothing bounds the offsets, any batch fits after this one, which proves little. If this batch also
        // fills its gap exactly (`slack == 0`), it alone is blamed.
        let bound = probe
            .intact_at(next.end())?
            .map_or(self.allowed.end, |third| third.header.base_offset);
        let fits_after =
            check::slack(&next.header, &(header.last_offset.saturating_next()..bound)) >= 0;
        if fits_after && (slack > 0 || bound < Offset::MAX) {
            self.disputed = Some(next.position);
        }
        Ok(true)
    }

    /// As [`Self::is_displaced`], for a batch that no intact batch follows.
    fn is_last_displaced(&self, header: &BatchHeader, follows_corruption: bool) -> bool {
        // With a known end, the batch is displaced if it reaches beyond that end but would not without the gap.
        if self.allowed.end < Offset::MAX {
            return header.last_offset >= self.allowed.end
                && check::slack(header, &self.allowed) >= 0;
        }
        // Otherwise this is the end of the log, and only the recovery point is evidence. The batch is displaced if, without the gap, it
        // would end exactly at the recovery point, and its base offset differs from the expected one in a single bit. But if a corrupt
        // range precedes the batch, the records lost there are the better explanation for the gap.
        !follows_corruption
            && header.is_v2()
            && check::slack(header, &(self.allowed.start..self.recovery_point)) == 0
            && (header.base_offset.0 ^ self.allowed.start.0).count_ones() == 1
    }

    /// Returns the offset of the index entry for `position`, if there is one. The index is searched again only once the reader has passed
    /// the entry that was found last.
    fn indexed_offset(&mut self, position: u64) -> Result<Option<Offset>> {
        if let Some(segment) = self.indexed
            && self
                .next_entry
                .is_none_or(|e| u64::from(e.position) < position)
        {
            let is_before = |e: OffsetEntry| u64::from(e.position) < position;
            self.next_entry = segment
                .with_indexes(|view| view.search_offsets(is_before))?
                .at;
            if self.next_entry.is_none() {
                self.indexed = None;
            }
        }
        Ok(self
            .next_entry
            .filter(|e| u64::from(e.position) == position)
            .map(|e| e.offset))
    }

    /// Moves to the next valid batch after a defect at `start`, and returns the range that was skipped.
    #[cold]
    fn skip(&mut self, start: u64, defect: Defect) -> Result<Corruption> {
        let mut resync = self
            .resync
            .take()
            .unwrap_or_else(|| Box::new(Resync::new(&self.scan)));
        let first = self.scan.frame_at(start)?.ok();
        let segment = self.segment;
        // The index is only extra evidence, so a failure to read it counts as a missing entry.
        let is_indexed = |batch: &Scanned| {
            segment.is_some_and(|segment| segment.has_stored_entry(batch).unwrap_or(false))
        };
        let from = self.allowed.start;
        let mut at = start;
        let mut is_one_batch;
        // `next` is the offset at which valid batches resume, or `None` if the corrupt range reaches the end of the scan.
        let next = loop {
            let (boundary, is_batch_end) = resync.next_boundary(at, &self.allowed, &is_indexed)?;
            debug_assert!(
                at < boundary && boundary <= self.scan.end(),
                "the search must advance, and stay within the scan"
            );
            is_one_batch = is_batch_end && at == start;
            at = boundary;
            self.scan.move_to(at);
            if self.scan.rest_bytes() == 0 {
                break None;
            }
            // If the next header confirms the offsets of the corrupt batch, report that batch on its own, even if the next is corrupt too.
            // A consumer that delivers records gets a separate report for each corrupt batch whose offsets are known.
            if let Some(first) = first
                && self.consumer.delivers()
                && first.end() == at
                && check::placement(&first.header, &self.allowed).is_none()
                && self.is_confirmed(&first)?
                && self
                    .scan
                    .frame_at(at)?
                    .is_ok_and(|next| next.header.magic == 2)
            {
                self.allowed.start = first.header.last_offset.next();
                break Some(self.allowed.start);
            }
            // `true` forces a CRC check. If this batch is defective too, it joins the corrupt range and the search continues.
            if let Ok(next) = self.examine(at, true)? {
                // This decompresses a wrapper of magic 0 or 1. If that fails, the offset in its header is the best that is known.
                let base = self.scan.base_offset_of(&next);
                self.resumed = Some(at);
                break Some(base.unwrap_or(next.header.base_offset));
            }
        };
        let has_intact_bytes = resync.take_skipped_intact();
        self.resync = Some(resync);
        Ok(Corruption {
            defect,
            bytes: start..at,
            offsets: from..next.unwrap_or(self.allowed.end).max(self.allowed.start),
            header: first
                .filter(|first| first.end() == at)
                .map(|first| first.header),
            is_one_batch,
            has_intact_bytes,
            is_tail: next.is_none(),
        })
    }
}

/// The fast path of lookups: a scan of *dense* batches ([`check::is_dense`]), which have magic 2, no offset gap before them and one
/// record for each offset. It stops at the first other batch, and the caller then switches to a [`BatchReader`].
pub(super) struct DenseScan {
    allowed: Range<Offset>,
    /// The index entry of the first batch, unless the scan starts at the start of the segment.
    entry: Option<OffsetEntry>,
}

impl DenseScan {
    pub(super) fn new(allowed: Range<Offset>, entry: Option<OffsetEntry>) -> Self {
        Self { allowed, entry }
    }

    #[inline]
    pub(super) fn next(&mut self, scan: &mut BatchScan) -> Result<Option<Scanned>> {
        let Ok(scanned) = scan.frame_at(scan.position())? else {
            return Ok(None);
        };
        // The index entry has the last offset of the first batch, which gives the base offset to expect.
        if let Some(entry) = self.entry.take() {
            self.allowed.start = entry.offset + -i64::from(scanned.header.last_offset_delta());
        }
        if !check::is_dense(&scanned.header, &self.allowed) {
            return Ok(None);
        }
        self.allowed.start = scanned.header.last_offset.next();
        scan.move_to(scanned.end());
        Ok(Some(scanned))
    }

    /// Returns whether the scan has reached the end of the segment, both in bytes and in offsets.
    pub(super) fn is_complete(&self, scan: &BatchScan) -> bool {
        scan.rest_bytes() == 0 && (self.allowed.is_empty() || self.allowed.end == Offset::MAX)
    }
}

impl Segment {
    /// Returns a reader of the whole segment, whose offsets must be below `limit`.
    pub(crate) fn reader(&self, limit: Offset, consumer: Consumer) -> BatchReader<'_> {
        let mut reader = BatchReader::of_file(
            &self.file,
            self.size_bytes(),
            self.base_offset..limit,
            consumer,
        );
        reader.segment = Some(self);
        reader
    }

    /// Returns whether the offset index file has an entry for `batch`. The file may be unchecked, but an entry with exactly the
    /// batch's position and last offset is still evidence that the batch is real.
    fn has_stored_entry(&self, batch: &Scanned) -> Result<bool> {
        let file = self
            .fs
            .open(&self.path(SegmentFileKind::OffsetIndex), OpenMode::Read)?;
        let mut slots = 0..file.len()? / ENTRY_BYTES as u64;
        while !slots.is_empty() {
            let slot = slots.start.midpoint(slots.end);
            let mut stored = [0; ENTRY_BYTES];
            file.read_at(&mut stored, slot * ENTRY_BYTES as u64)?;
            match OffsetEntry::decode(&stored, 0, self.base_offset)
                .map(|e| (u64::from(e.position), e.offset))
            {
                Some((position, offset)) if position == batch.position => {
                    return Ok(offset == batch.header.last_offset);
                }
                // Preallocated slots at the end are zero.
                Some((position @ 1.., _)) if position < batch.position => slots.start = slot + 1,
                _ => slots.end = slot,
            }
        }
        Ok(false)
    }
}
