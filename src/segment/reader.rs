//! Reads the batches of a segment in order, and returns each valid batch and each corrupt range between them.
//!
//! A batch is *displaced* if it is intact but its base offset is corrupt.
//!
//! The CRC of a batch covers neither its base offset nor its length. The reader therefore checks them against the neighbouring batches,
//! the segment's offset range and the offset index. [`super::policy`] decides which defects are reported, and [`super::resync`] finds
//! the next batch after one.
//!
//! A base offset that is too low overlaps the previous batch, and is easy to detect. One that is too high looks like an *offset gap*,
//! which compaction and replication also leave. Such a batch counts as displaced only if other evidence contradicts the gap.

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

/// Checks the batches of one segment file in order.
pub(crate) struct BatchReader<'s> {
    scan: BatchScan,
    consumer: Consumer,
    /// The offsets that the remaining batches may have. Starts after the last valid batch. Ends at [`Offset::MAX`] if the end is unknown.
    allowed: Range<Offset>,
    /// An offset at which a batch is known to end, or -1.
    recovery_point: Offset,
    /// The segment, if its index file may be used to find the next batch after a defect.
    segment: Option<&'s Segment>,
    /// The same segment, for a second use of its index: checking the base offsets of intact batches. `None` if the consumer does not ask
    /// for that check, or once the reader has passed the last entry.
    segment_for_offset_check: Option<&'s Segment>,
    /// The next offset index entry, as found by the last search.
    next_entry: Option<OffsetEntry>,
    /// The position of a later batch that must be reported as displaced. If the offsets of two consecutive batches overlap and either
    /// could be the displaced one, both are reported. This field remembers the second while the first is reported.
    disputed_position: Option<u64>,
    /// The position of the first batch after the last corrupt range. That range explains an offset gap before the batch.
    resumed_position: Option<u64>,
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
            segment_for_offset_check: None,
            next_entry: None,
            disputed_position: None,
            resumed_position: None,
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
        // A consumer that checks every CRC needs whole batches. The 0 is a placeholder.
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
        self.segment_for_offset_check = self.consumer.delivers_records().then_some(segment);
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
        let follows_corruption = self.resumed_position == Some(position);
        Ok(match self.validate_at(position, follows_corruption)? {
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
            Err(defect) => Step::Corrupt(Box::new(self.skip_corrupt_range(position, defect)?)),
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

    /// Validates the batch at `position`, and returns it or its defect. `follows_corruption` is true for the first batch after a corrupt
    /// range. That batch always gets a CRC check, and the records lost in the range may explain an offset gap before it.
    fn validate_at(
        &mut self,
        position: u64,
        follows_corruption: bool,
    ) -> Result<std::result::Result<Scanned, Defect>> {
        let scanned = match self.scan.frame_at(position)? {
            Ok(scanned) => scanned,
            Err(defect) => return Ok(Err(defect)),
        };
        let header = &scanned.header;
        // The defect, if any, in the fields that the CRC does not cover: offsets outside `allowed`, or an unknown magic.
        let placement_defect = check::placement(header, &self.allowed);
        let crc = Defect::Crc(header.crc);
        let checks_every_crc = self.consumer.action(crc) == Action::Report;
        // A CRC check reads the whole batch. The other consumers therefore run it only if the header is in doubt: it follows a corrupt
        // range, it has a defect, or the next batch does not confirm it.
        let needs_crc = checks_every_crc
            || follows_corruption
            || placement_defect.is_some()
            || !self.is_confirmed(&scanned)?;
        if needs_crc && !self.scan.has_valid_crc(&scanned)? {
            return Ok(Err(crc));
        }
        let has_gap = header.base_offset > self.allowed.start;
        // The batch is displaced if the check of the previous batch has already blamed it, or if the evidence contradicts its gap.
        if self.disputed_position == Some(position)
            || (has_gap && self.is_displaced(&scanned, follows_corruption)?)
        {
            return Ok(Err(Defect::Displaced(header.base_offset)));
        }
        // As in Kafka, some consumers accept an unknown magic, or offsets beyond the end of the segment.
        Ok(match placement_defect {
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
        // The base offset of the next batch. After the last batch, the end of the allowed offsets takes its place.
        let next = self
            .scan
            .offset_field_at(scanned.end())?
            .unwrap_or(self.allowed.end);
        Ok(header.is_v2()
            && !control::resembles_marker(header)
            && next == header.last_offset.next())
    }

    /// Decides whether an offset gap before a batch comes from a corrupt base offset. Compaction and replication leave legal gaps.
    ///
    /// For example, the previous batch ends at 9, this one claims 74-78, and the next has 15-19. This batch is out of order with the next
    /// one, and its five offsets would fit at 10-14, so it is displaced.
    fn is_displaced(&mut self, scanned: &Scanned, follows_corruption: bool) -> Result<bool> {
        let header = &scanned.header;
        let from = self.allowed.start;
        // `check::slack` is the number of offsets that a range has to spare if the batch is placed in it. It is negative if the range is
        // too small.
        //
        // First ask the index. The batch is displaced if it has an entry, it has magic 2 (so that the header has its true base offset and
        // width), the entry's last offset is below that base offset, and the batch would fit between the previous batch and that offset.
        if let Some(last) = self.indexed_offset(scanned.position)?
            && header.is_v2()
            && last < header.base_offset
            && check::slack(header, &(from..last.next())) >= 0
        {
            return Ok(true);
        }
        // The usual case, which needs no CRC check: the gap is legal if this batch is within the allowed offsets, and the next batch
        // starts at a higher offset than this one ends.
        let following = self.scan.offset_field_at(scanned.end())?;
        let is_inside = check::placement(header, &self.allowed).is_none();
        if is_inside && following.is_some_and(|next| next > header.last_offset) {
            return Ok(false);
        }
        // Otherwise the next batch is evidence only if it is intact. A second scan reads it, so that the reader's buffer stays as it is.
        let mut probe = self.scan.probe();
        let Some(next) = probe.intact_at(scanned.end())? else {
            return Ok(self.is_last_displaced(header, follows_corruption));
        };
        let slack = check::slack(header, &(from..next.header.base_offset));
        // Do not blame this batch if the next one starts after it, if the next one is a duplicate of it, or if it would not fit before
        // the next one even without the gap.
        if next.header.base_offset > header.last_offset || next.header == *header || slack < 0 {
            return Ok(false);
        }
        // The two batches conflict, and moving this one down would resolve that, so it is reported. But moving the next one up may
        // resolve it too. If the next one would fit between this batch and `bound`, either could be displaced, and both are reported.
        let bound = probe
            .intact_at(next.end())?
            .map_or(self.allowed.end, |third| third.header.base_offset);
        let fits_after =
            check::slack(&next.header, &(header.last_offset.saturating_next()..bound)) >= 0;
        // Without a bound any batch fits, which proves little. If this batch also fills the space before the next one exactly, it is the
        // far better suspect, and it alone is reported.
        let is_clearly_this_batch = bound == Offset::MAX && slack == 0;
        if fits_after && !is_clearly_this_batch {
            self.disputed_position = Some(next.position);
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
        // Otherwise this is the end of the log, and only the recovery point is evidence. The batch is displaced if all of these hold:
        // - No corrupt range precedes it. The records lost there would be the better explanation for the gap.
        // - It has magic 2, so its header says how many offsets it covers.
        // - Without the gap, it would end exactly at the recovery point.
        // - Its base offset differs from the expected one in a single bit, so one flipped bit explains the gap.
        !follows_corruption
            && header.is_v2()
            && check::slack(header, &(self.allowed.start..self.recovery_point)) == 0
            && (header.base_offset.0 ^ self.allowed.start.0).count_ones() == 1
    }

    /// Returns the offset of the index entry for `position`, if there is one. The index is searched again only once the reader has passed
    /// the entry that was found last.
    fn indexed_offset(&mut self, position: u64) -> Result<Option<Offset>> {
        let is_before = |e: OffsetEntry| u64::from(e.position) < position;
        if let Some(segment) = self.segment_for_offset_check
            && self.next_entry.is_none_or(is_before)
        {
            let found = segment.with_indexes(|view| view.search_offsets(is_before))?;
            self.next_entry = found.at;
            if self.next_entry.is_none() {
                self.segment_for_offset_check = None;
            }
        }
        match self.next_entry {
            Some(entry) if u64::from(entry.position) == position => Ok(Some(entry.offset)),
            _ => Ok(None),
        }
    }

    /// Moves to the next valid batch after a defect at `start`, and returns the range that was skipped.
    #[cold]
    fn skip_corrupt_range(&mut self, start: u64, defect: Defect) -> Result<Corruption> {
        let mut resync = self
            .resync
            .take()
            .unwrap_or_else(|| Box::new(Resync::new(&self.scan)));
        // The defective batch, if its header can be parsed.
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
            // `boundary` is where the next batch seems to start. `is_batch_end` says that the batch at `at` is known to end there.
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
            // A consumer that delivers records gets a separate report for each corrupt batch whose offsets are known. The range then
            // ends here, even if the next batch is corrupt too. The offsets are known if the batch ends at this boundary, they are
            // within `allowed`, the next base offset continues them, and that base offset is part of a header of magic 2.
            if let Some(first) = first
                && self.consumer.delivers_records()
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
            // If this batch is defective too, it joins the corrupt range and the search continues.
            if let Ok(next) = self.validate_at(at, true)? {
                // This decompresses a wrapper of magic 0 or 1. If that fails, the offset in its header is the best that is known.
                let base = self.scan.base_offset_of(&next);
                self.resumed_position = Some(at);
                break Some(base.unwrap_or(next.header.base_offset));
            }
        };
        let has_intact_bytes = resync.take_skipped_intact();
        self.resync = Some(resync);
        let spanning = first.filter(|first| first.end() == at);
        Ok(Corruption {
            defect,
            bytes: start..at,
            // `max` keeps the range from being reversed, for example after accepted batches have passed `allowed.end`.
            offsets: from..next.unwrap_or(self.allowed.end).max(self.allowed.start),
            header: spanning.map(|first| first.header),
            is_one_batch,
            has_intact_bytes,
            is_tail: next.is_none(),
        })
    }
}

/// The fast path of lookups: a scan of dense batches. It stops at the first other batch, and the caller then switches to a [`BatchReader`].
pub(super) struct DenseScan {
    /// The next batch must start at the start of this range, and end within it. Ends at [`Offset::MAX`] if the end is unknown.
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

    /// Returns whether the scan has reached the end of the segment, both in bytes and in offsets. If the end offset is unknown, the
    /// bytes alone decide.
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

    /// As [`Self::reader`], but starts at or shortly before the offset `target`.
    pub(crate) fn reader_from(
        &self,
        target: Offset,
        limit: Offset,
        consumer: Consumer,
    ) -> Result<BatchReader<'_>> {
        let scan = self.reader(limit, consumer).into_scan();
        self.reader_near(scan, target, limit, consumer)
    }

    /// Returns whether the offset index file has an entry for `batch`. The file may be unchecked, but an entry with exactly the
    /// batch's position and last offset is still evidence that the batch is real.
    fn has_stored_entry(&self, batch: &Scanned) -> Result<bool> {
        let file = self
            .fs
            .open(&self.path(SegmentFileKind::OffsetIndex), OpenMode::Read)?;
        // A binary search by position, directly in the file.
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
                // A position of 0 marks a preallocated slot. These are at the end of the file, so the search continues before them.
                Some((position @ 1.., _)) if position < batch.position => slots.start = slot + 1,
                _ => slots.end = slot,
            }
        }
        Ok(false)
    }
}
