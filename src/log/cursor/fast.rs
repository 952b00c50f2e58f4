//! The fast paths of a cursor: a *point read*, which reads only one batch, and the decoding of *plain* batches, which are uncompressed
//! and not transactional.
//!
//! A caller that converts the records anyway can take plain batches whole, and decode them straight into its own form. Those of a packed
//! buffer can also be *read in place*: into that buffer, so that their keys and values are not copied.
//!
//! They make the same checks as the general path in `mod.rs`. A batch that fails a check is left to that path, which reports the error.

#![allow(clippy::inline_always)] // A call for each record would cost a fifth of a scan.

use super::{BatchInfo, Cursor, DecodedRecord};
use crate::error::Result;
use crate::format::batch::BatchHeader;
use crate::format::decoder;
use crate::format::packed::{PackedMark, PackedWriter};
use crate::format::record::{BatchFacts, RecordParts};
use crate::log::{FirstBatch, ReadOptions};
use crate::segment::POINT_BYTES_MAX;
use crate::types::Offset;

/// Batches are read in place only if their records take this many bytes on average. Smaller ones cost little to copy.
const IN_PLACE_RECORD_BYTES_MIN: usize = 112;

/// The records of the plain batches that a caller has taken.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Taken {
    pub(crate) count: usize,
    pub(crate) first_offset: Option<Offset>,
    batches: usize,
    /// The size of the batches.
    bytes: usize,
}

impl Taken {
    fn is_worth_reading_in_place(&self) -> bool {
        self.count > 0 && self.bytes >= self.count * IN_PLACE_RECORD_BYTES_MIN
    }
}

/// Converts the records of plain batches.
pub(crate) trait RecordSink {
    type Mark;

    /// Adds a record that points into `source`, whose batch is at its start and `position` bytes into the read. Returns false if it cannot.
    fn push(
        &mut self,
        parts: &RecordParts,
        source: &[u8],
        position: usize,
        facts: BatchFacts,
    ) -> bool;
    fn mark(&self) -> Self::Mark;
    /// Drops the records that were added after `mark`.
    fn rewind(&mut self, mark: Self::Mark);
}

/// Writes a packed buffer. With `IN_PLACE`, the batches are in that buffer already.
struct Packing<'w, 'b, const IN_PLACE: bool>(&'w mut PackedWriter<'b>);

impl<const IN_PLACE: bool> RecordSink for Packing<'_, '_, IN_PLACE> {
    type Mark = PackedMark;

    #[inline(always)]
    fn push(
        &mut self,
        parts: &RecordParts,
        source: &[u8],
        position: usize,
        facts: BatchFacts,
    ) -> bool {
        if IN_PLACE {
            self.0.push_in_place(parts, source, position, facts)
        } else {
            self.0.push_parts(parts, source, facts)
        }
    }

    fn mark(&self) -> PackedMark {
        self.0.mark()
    }

    fn rewind(&mut self, mark: PackedMark) {
        self.0.rewind(mark);
    }
}

/// Passes the leading plain batches of `read` to `sink`, up to `max` records, and advances `next` past them. A batch with a record below
/// `next` ends them.
#[inline(never)]
fn take_plain(read: &[u8], next: &mut Offset, max: usize, sink: &mut impl RecordSink) -> Taken {
    let mut taken = Taken::default();
    while let Some(rest) = read.get(taken.bytes..)
        && let Some((header, bytes)) = whole_batch(rest, *next, max - taken.count)
    {
        let mark = sink.mark();
        let facts = BatchFacts::of(&header);
        let mut first_offset = taken.first_offset;
        let is_plain = decoder::decode_plain(&header, bytes, |parts| {
            first_offset.get_or_insert(parts.offset);
            sink.push(&parts, rest, taken.bytes, facts)
        });
        if !is_plain {
            sink.rewind(mark);
            break;
        }
        taken.first_offset = first_offset;
        taken.count += header.record_count.unsigned_abs() as usize;
        taken.batches += 1;
        taken.bytes += bytes.len();
        *next = header.last_offset.saturating_next().max(*next);
    }
    taken
}

/// Returns the header and bytes of the batch at the start of `rest`, if it is complete, has no record below `next`, and has at most
/// `max` records.
#[inline]
fn whole_batch(rest: &[u8], next: Offset, max: usize) -> Option<(BatchHeader, &[u8])> {
    let header = BatchHeader::parse(rest)?;
    if header.base_offset < next || usize::try_from(header.record_count).ok()? > max {
        return None;
    }
    Some((header, rest.get(..header.size_bytes as usize)?))
}

impl Cursor {
    /// A point read: fills the buffer with only the batch at the cursor's position, if the caller is unlikely to want more. Returns
    /// false if the general path must read instead.
    pub(super) fn read_one_batch(&mut self, max_records: usize) -> Result<bool> {
        let wants_one_batch = match self.options.read_bytes {
            // With the default read size, a call for one record directly after a seek suggests a lookup, not a scan.
            0 => max_records == 1 && self.last_read_bytes == 0,
            // A read size of 1 byte asks for one batch at a time, because a batch is always read whole.
            bytes => bytes == 1,
        };
        // A point read fetches up to `POINT_BYTES_MAX` bytes, so it cannot respect a lower limit on the batch size. 0 means no limit.
        if !wants_one_batch || (1..POINT_BYTES_MAX).contains(&self.options.batch_bytes_max) {
            return Ok(false);
        }
        let log = &*self.log;
        let truncations = log.published.truncations();
        log.check_open()?;
        let (end, watermarks) = log.published.ends();
        let upper = self.options.isolation.limit(end, watermarks);
        let segments = log.published.borrow_segments();
        // If the offset is not readable, the general path reports the error or the end.
        let [segment, later @ ..] = segments.from_floor(self.next) else {
            return Ok(false);
        };
        if !(log.start_offset().max(segment.base_offset())..upper).contains(&self.next) {
            return Ok(false);
        }
        let mut extent = end.extent_of(segment, later.first());
        extent.limit = extent.limit.min(upper);
        let found = segment.read_point(self.next, extent, self.last_point_bytes, &mut self.buffer);
        // A truncation that overlapped the read may have replaced the bytes.
        if !log.published.is_unchanged_since(truncations) {
            return Ok(false);
        }
        let point = match found {
            // Use the batch, unless it may have been aborted and the cursor would then skip it.
            Ok(Some(point))
                if !point.is_transactional || !self.options.isolation.follows_transactions() =>
            {
                point
            }
            Err(e) if !e.is_not_found() && !e.is_corrupt_data() => return Err(e),
            // The general path handles the rest: a batch that may be aborted, no batch, a deleted segment and corruption.
            _ => return Ok(false),
        };
        log.counters.count_read(point.bytes.len());
        self.last_point_bytes = point.bytes.len();
        self.buffer_origin = (segment.base_offset(), point.position);
        self.next_batch_at = point.bytes.start;
        self.filled = point.bytes.end;
        // Any value but 0 records that there was a read since the last seek.
        self.last_read_bytes = 1;
        self.has_reported_end = false;
        Ok(true)
    }

    /// Decodes whole plain batches of magic 2 from the buffer, as long as the call's records do not exceed `max`. Returns whether any batch
    /// was decoded.
    #[inline(never)]
    pub(super) fn decode_plain_batches(&mut self, max: usize) -> bool {
        debug_assert!(
            self.current.is_none(),
            "a partly decoded batch is finished first"
        );
        let first = self.next_batch_at;
        let buffer = &self.buffer[..self.filled];
        let decoded = &mut self.decoded;
        // Records below this offset must be skipped.
        let mut next = self.next.max(self.skip_below);
        while let Some(rest) = buffer.get(self.next_batch_at..)
            && let Some((header, bytes)) = whole_batch(rest, next, max - decoded.len())
            && let Ok(batch_index) = u32::try_from(self.batch_infos.len())
        {
            let before = decoded.len();
            let push = |parts| {
                decoded.push(DecodedRecord { parts, batch_index });
                true
            };
            if !decoder::decode_plain(&header, bytes, push) {
                // The batch is not plain, or fails a check. Undo it, and leave it to the general path.
                decoded.truncate(before);
                break;
            }
            self.batch_infos.push(BatchInfo {
                header,
                facts: BatchFacts::of(&header),
                batch_start: Some(self.next_batch_at),
            });
            self.next_batch_at += bytes.len();
            next = next.max(header.last_offset.saturating_next());
            self.next = next;
        }
        self.next_batch_at > first
    }

    /// As [`Self::next_records`], but decodes whole plain batches directly into `sink`, which saves a second pass over their records.
    /// Returns `None` if the next record needs the general path, and no records at the end of the log.
    #[inline]
    pub(crate) fn take_plain_batches(
        &mut self,
        sink: &mut impl RecordSink,
        max: usize,
    ) -> Result<Option<Taken>> {
        if max == 0 || !self.begin_plain_call()? {
            return Ok(None);
        }
        if self.next_batch_at >= self.filled && !self.fill_checking_tombstones(max)? {
            // Only the general path resets an inner bound, and reports an open transaction.
            let is_at_end = self.inner_bound.is_none() && !self.is_stopped_by_txn;
            return Ok(is_at_end.then_some(Taken::default()));
        }
        if self.inner_bound.is_some() {
            return Ok(None);
        }
        let read = &self.buffer[self.next_batch_at..self.filled];
        let mut next = self.next.max(self.skip_below);
        let taken = take_plain(read, &mut next, max, sink);
        if taken.count == 0 {
            return Ok(None);
        }
        self.next_batch_at += taken.bytes;
        self.next = next;
        Ok(Some(taken))
    }

    /// Ends the validity of the last call's records. Returns false if the general path has something to return first.
    #[inline]
    fn begin_plain_call(&mut self) -> Result<bool> {
        let is_between_batches = self.returned == self.decoded.len()
            && self.current.is_none()
            && self.deferred_error.is_none();
        if !is_between_batches || self.has_missed_truncation() {
            return Ok(false);
        }
        self.check_tombstones(self.next)?;
        self.decoded.clear();
        self.returned = 0;
        Ok(true)
    }

    /// As [`Self::take_plain_batches`], into an empty packed buffer. With `allows_in_place`, the batches may be read in place.
    pub(crate) fn pack_plain_batches(
        &mut self,
        writer: &mut PackedWriter<'_>,
        max: usize,
        allows_in_place: bool,
    ) -> Result<Option<Taken>> {
        // This is read before the check for missed tombstones, so that it covers every later rewrite.
        let rewrites = self.log.published.rewrite_count();
        // What a read in place cannot use must be read again. So it is tried only after a call that it would have served.
        if let Some(last) = self.last_packed.take()
            && allows_in_place
            && self.next_batch_at >= self.filled
            && self.begin_plain_call()?
            && let Some(taken) = self.read_in_place(writer, max, last, rewrites)
        {
            return Ok(Some(taken));
        }
        let taken = self.take_plain_batches(&mut Packing::<false>(writer), max)?;
        self.last_packed = taken.filter(Taken::is_worth_reading_in_place);
        Ok(taken)
    }

    /// Reads batches into the empty `writer`, and adds entries for those that are plain. Returns `None`, without advancing, if there is
    /// none or anything is unusual. The general path then reads again, and reports what it finds.
    fn read_in_place(
        &mut self,
        writer: &mut PackedWriter<'_>,
        max: usize,
        last: Taken,
        rewrites: u64,
    ) -> Option<Taken> {
        let space = writer.space_for_stored(
            last.bytes.div_ceil(last.batches),
            last.count.div_ceil(last.batches),
        );
        let options = ReadOptions {
            max_bytes: self.next_read_bytes(),
            first_batch: FirstBatch::Always,
            isolation: self.options.isolation,
            ..ReadOptions::default()
        };
        let read = self.log.read(self.next, space, &options).ok()?;
        if self.log.refresher.is_some() {
            self.log.refresh_if_overwritten().ok()?;
        }
        // A truncation may have replaced the batches, and a compaction may have removed tombstones among them.
        let published = &self.log.published;
        if read.bytes == 0 || self.has_missed_truncation() || published.rewrite_count() != rewrites
        {
            return None;
        }
        let mut next = self.next.max(self.skip_below);
        let taken = writer.with_stored(read.bytes, |stored, records| {
            take_plain(stored, &mut next, max, &mut Packing::<true>(records))
        });
        if taken.count == 0 {
            return None;
        }
        self.next = next;
        self.last_read_bytes = options.max_bytes;
        // A batch that was not taken may need the general path, and would then be read once more.
        let has_taken_most = taken.bytes >= read.bytes - read.bytes / 8;
        self.last_packed =
            Some(taken).filter(|taken| has_taken_most && taken.is_worth_reading_in_place());
        Some(taken)
    }
}
