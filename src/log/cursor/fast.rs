//! The fast paths of a cursor: a *point read*, which reads only one batch, and the decoding of *plain* batches, which are uncompressed
//! and not transactional.
//!
//! They make the same checks as the general path in `mod.rs`. A batch that fails a check is left to that path, which reports the error.

use super::{BatchInfo, Cursor, DecodedRecord};
use crate::error::Result;
use crate::format::batch::BatchHeader;
use crate::format::decoder;
use crate::format::packed::PackedWriter;
use crate::format::record::BatchFacts;
use crate::segment::POINT_BYTES_MAX;
use crate::types::Offset;

/// The records that [`Cursor::pack_plain_batches`] has written.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Packed {
    pub(crate) count: usize,
    pub(crate) first_offset: Option<Offset>,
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
            let push = |parts| decoded.push(DecodedRecord { parts, batch_index });
            if !decoder::decode_plain(&header, bytes, push) {
                // The batch is not plain, fails a check or has an unusual record. Undo it, and leave it to the general path.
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

    /// As [`Self::next_records`], but decodes whole plain batches directly into `writer`, which saves a second pass over their records.
    /// Returns `None` if the next record needs the general path, and no records at the end of the log.
    #[inline(never)]
    pub(crate) fn pack_plain_batches(
        &mut self,
        writer: &mut PackedWriter<'_>,
        max: usize,
    ) -> Result<Option<Packed>> {
        let is_between_batches = self.returned == self.decoded.len()
            && self.current.is_none()
            && self.deferred_error.is_none();
        if !is_between_batches || self.has_missed_truncation() {
            return Ok(None);
        }
        self.check_tombstones(self.next)?;
        self.decoded.clear();
        self.returned = 0;
        let mut packed = Packed::default();
        if self.next_batch_at >= self.filled && !self.fill_checking_tombstones(max)? {
            // Only the general path resets an inner bound, and reports an open transaction.
            let is_at_end = self.inner_bound.is_none() && !self.is_stopped_by_txn;
            return Ok(is_at_end.then_some(packed));
        }
        while self.inner_bound.is_none()
            && let Some(rest) = self.buffer.get(self.next_batch_at..self.filled)
            && let Some((header, bytes)) =
                whole_batch(rest, self.next.max(self.skip_below), max - packed.count)
        {
            let mark = writer.mark();
            let facts = BatchFacts::of(&header);
            let mut fits = true;
            let is_plain = decoder::decode_plain(&header, bytes, |parts| {
                fits &= writer.push_parts(&parts, rest, facts);
            });
            if !(is_plain && fits) {
                writer.rewind(mark);
                break;
            }
            packed.first_offset = packed.first_offset.or_else(|| writer.offset_after(mark));
            packed.count += header.record_count.unsigned_abs() as usize;
            self.next_batch_at += bytes.len();
            self.next = self.next.max(header.last_offset.saturating_next());
        }
        Ok((packed.count > 0).then_some(packed))
    }
}
