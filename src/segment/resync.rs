//! Finds the position at which the next batch starts after a corrupt one.
//!
//! A matching CRC alone does not prove that a batch belongs to the log, because a record value can itself contain an intact batch. The
//! evidence for a boundary, strongest first:
//!
//! 1. The CRC of the corrupt batch matches, so the defect is in a field that the CRC does not cover, such as the base offset or the size.
//!    The CRC is tried at the *stated length*, the one in the size field. In case a bit of that field has flipped, it is also tried at
//!    each length that differs in one bit.
//! 2. A batch starts at the stated length.
//! 3. A byte-by-byte search finds a *run* of consecutive batches, and the run is *top-level*: it belongs to the log, and is not the value
//!    of a record in the corrupt batch. An index entry for one of its batches proves that. Otherwise the bytes before and after the run
//!    decide, because a record value has its length before it and the rest of its record after it.
//!
//! A header is *plausible* if its fields pass the cheap checks of `is_plausible`.

use std::ops::Range;

use super::scan::{BatchScan, Scanned};
use crate::error::Result;
use crate::format::batch::{BatchHeader, HEADER_BYTES, MAGIC_AT, SIZE_AT};
use crate::format::check;
use crate::format::varint::{read_varint, write_varlong};
use crate::types::Offset;

/// The number of bytes that are searched at a time.
const WINDOW_BYTES: usize = 64 * 1024;
/// A run of batches of at least this length is followed no further, and is not treated as a record value.
const LONG_RUN_BYTES: u64 = 16 << 20;
/// The size of a disk sector. A write that never reached the disk leaves at least this many zeros.
const SECTOR_BYTES: usize = 512;

/// The state of the search. A reader keeps it for all defects of a file.
pub(super) struct Resync {
    /// A second scan of the same file, so that the search does not disturb the reader's own.
    probe: BatchScan,
    /// The number of bytes that may still be checksummed. Without a bound, a crafted file would take quadratic time. Once the budget
    /// is used up, the byte-by-byte search finds nothing more.
    budget: u64,
    /// See [`Self::take_skipped_intact`].
    skipped_intact: bool,
}

impl Resync {
    pub(super) fn new(scan: &BatchScan) -> Self {
        Self {
            probe: scan.probe(),
            budget: 2 * scan.rest_bytes() + 4 * LONG_RUN_BYTES,
            skipped_intact: false,
        }
    }

    /// Returns whether the bytes skipped since the last call may contain a batch with a matching CRC.
    pub(super) fn take_skipped_intact(&mut self) -> bool {
        std::mem::take(&mut self.skipped_intact)
    }

    /// Returns the first position after `start` at which a batch starts, or the end of the file. Also returns whether that position is
    /// known to be the end of the batch at `start`.
    ///
    /// `allowed` holds the offsets that later batches may have. `is_indexed` returns whether the offset index has an entry for a batch.
    pub(super) fn next_boundary(
        &mut self,
        start: u64,
        allowed: &Range<Offset>,
        is_indexed: &dyn Fn(&Scanned) -> bool,
    ) -> Result<(u64, bool)> {
        let mut head = [0; HEADER_BYTES];
        let read = self.probe.head_at(start)?;
        head[..read.len()].copy_from_slice(read);
        let size = u32::from_be_bytes([0, 1, 2, 3].map(|i| head[SIZE_AT + i]));
        // The corrupt batch with its stated length, or `None` if that length is impossible or reaches beyond the file.
        let stated = self.probe.frame_at(start)?.ok();
        // Evidence 1: the CRC matches at the stated length (`flipped` is 0), or with one bit of it flipped. A changed length is only a
        // guess, so it must lead to another batch or to the end of the file before its CRC is computed.
        for flipped in std::iter::once(0).chain((0..32).map(|bit| 1 << bit)) {
            if let Some(batch) = self.resized(head, start, size ^ flipped)
                && (flipped == 0 || self.is_boundary(batch.end(), allowed)?)
                && self.is_intact(&batch)?
            {
                self.skipped_intact = true;
                return Ok((batch.end(), true));
            }
        }
        // Evidence 2: a batch starts at the stated length.
        if let Some(stated) = stated
            && self.is_boundary(stated.end(), allowed)?
        {
            return Ok((stated.end(), true));
        }
        // The corrupt batch may be a torn write, whose header is correct but whose end is missing. Assume so if the header has magic 2 and
        // the expected base offset. `claimed_end` is then the end of its stated length. A run that ends there or earlier may be one of
        // the batch's record values, and is not accepted. For any other header `claimed_end` is `start`, which rules out no run.
        let torn_header =
            BatchHeader::parse(&head).filter(|h| h.magic == 2 && h.base_offset == allowed.start);
        let claimed_end = torn_header.map_or(start, |h| start + u64::from(h.size_bytes));
        // Evidence 3: search for an intact batch.
        let mut from = start + 1;
        while let Some(found) = self.next_candidate(from, allowed)? {
            from = found.position + 1;
            if !self.is_intact(&found)? {
                continue;
            }
            // Perhaps only the size field is corrupt, in several bits, and the corrupt batch ends where `found` starts. That is so if
            // `found` continues its offsets, and its CRC matches at this length. The size field excludes the first 12 bytes of a batch.
            let own_size = u32::try_from((found.position - start).saturating_sub(12)).unwrap_or(0);
            if let Some(batch) = self.resized(head, start, own_size)
                && found.header.base_offset == batch.header.last_offset.saturating_next()
                && self.is_intact(&batch)?
            {
                self.skipped_intact = true;
                return Ok((found.position, true));
            }
            // Accept the run that starts with `found` only if it is top-level and reaches beyond a possible torn write. Otherwise treat it
            // as a record value, and continue the search after it.
            let (run_end, is_top_level) = self.follow_run(start, found, allowed.end, is_indexed)?;
            if is_top_level && run_end > claimed_end {
                return Ok((found.position, false));
            }
            self.skipped_intact = true;
            from = run_end;
        }
        Ok((self.probe.end(), false))
    }

    /// Returns the batch at `start` as it would be with another size field, or `None` if that size is too small or exceeds the file.
    fn resized(&self, mut head: [u8; HEADER_BYTES], start: u64, size: u32) -> Option<Scanned> {
        head[SIZE_AT..SIZE_AT + 4].copy_from_slice(&size.to_be_bytes());
        let header = check::frame(&head, self.probe.end() - start).ok()?;
        Some(Scanned {
            position: start,
            header,
        })
    }

    /// Returns whether the CRC matches. Once the budget is used up, returns false without a check. The batch may be intact nevertheless, so
    /// `skipped_intact` is set.
    fn is_intact(&mut self, batch: &Scanned) -> Result<bool> {
        self.budget = self
            .budget
            .saturating_sub(u64::from(batch.header.size_bytes));
        self.skipped_intact |= self.budget == 0;
        Ok(self.budget > 0 && self.probe.has_valid_crc(batch)?)
    }

    /// Returns whether the file ends at `position` or a plausible batch starts there.
    fn is_boundary(&mut self, position: u64, allowed: &Range<Offset>) -> Result<bool> {
        if position == self.probe.end() {
            return Ok(true);
        }
        match self.probe.frame_at(position)? {
            Ok(next)
                if next.header.magic == 2 && check::placement(&next.header, allowed).is_none() =>
            {
                Ok(true)
            }
            // A header of magic 0 or 1 is easily matched by chance, so its CRC must match too.
            Ok(next) if is_plausible(&next.header, allowed) => self.is_intact(&next),
            _ => Ok(false),
        }
    }

    /// Searches byte by byte, from the position `from` on, for a plausible header.
    fn next_candidate(
        &mut self,
        mut from: u64,
        allowed: &Range<Offset>,
    ) -> Result<Option<Scanned>> {
        static ZEROS: [u8; WINDOW_BYTES] = [0; WINDOW_BYTES];
        let end = self.probe.end();
        while from < end && self.budget > 0 {
            let window = self.probe.window_at(from, WINDOW_BYTES)?;
            // No further window follows if this one reaches the end, or is too short for the search to advance.
            let is_last = from + window.len() as u64 == end || window.len() <= HEADER_BYTES;
            // The number of positions to try. The next window repeats the last bytes, in which a header would be incomplete.
            let starts = window.len() - if is_last { 0 } else { HEADER_BYTES };
            // A window of zeros holds no header, because a size field is never 0.
            let is_zero = window == &ZEROS[..window.len()];
            let candidates = if is_zero { 0 } else { starts };
            for i in 0..candidates {
                let position = from + i as u64;
                // The cheapest test comes first: a known magic, then a possible size field, then the other fields.
                if window.get(i + MAGIC_AT).is_some_and(|magic| *magic <= 2)
                    && let Ok(header) = check::frame(&window[i..], end - position)
                    && is_plausible(&header, allowed)
                    && (header.is_v2() || has_legacy_lengths(&header, &window[i..]))
                {
                    return Ok(Some(Scanned { position, header }));
                }
            }
            if is_last {
                break;
            }
            from += starts as u64;
            if is_zero {
                // Skip the hole at the end of a preallocated file. Resume a little before the next data, because a header can start with
                // zeros.
                let written = self.probe.file().written_from(from)?.unwrap_or(end);
                from = from.max(written.saturating_sub(HEADER_BYTES as u64));
            }
        }
        Ok(None)
    }

    /// Returns whether the lengths of the records of an uncompressed batch at `start` lead exactly to `position`.
    fn records_end_at(&mut self, start: u64, position: u64) -> Result<bool> {
        let mut at = start + HEADER_BYTES as u64;
        while at < position && self.budget > 0 {
            // A record starts with its length, a varint of `prefix` bytes. At least 6 bytes follow that.
            let Ok((len @ 6.., prefix)) = read_varint(self.probe.head_at(at)?) else {
                return Ok(false);
            };
            at += prefix as u64 + u64::from(len.unsigned_abs());
            // Nothing is checksummed here, but the bytes read count against the budget, so that this walk is bounded too.
            self.budget = self.budget.saturating_sub(HEADER_BYTES as u64);
        }
        Ok(at == position)
    }

    /// Follows consecutive batches from `first` on. Returns where they end, and whether they are *top-level*: batches of the log,
    /// not the value of a record in the corrupt batch at `start`. The offsets of the run must be below `limit`.
    fn follow_run(
        &mut self,
        start: u64,
        first: Scanned,
        limit: Offset,
        is_indexed: &dyn Fn(&Scanned) -> bool,
    ) -> Result<(u64, bool)> {
        // A record value is preceded by its length as a varint. If the size of `first` precedes it in that form, `first` is a value.
        let mut length = Vec::new();
        write_varlong(&mut length, i64::from(first.header.size_bytes));
        if let Some(before) = first.position.checked_sub(length.len() as u64)
            && self.probe.head_at(before)?.starts_with(&length)
        {
            return Ok((first.end(), false));
        }
        let mut last = first;
        while last.end() < self.probe.end() && last.end() - first.position < LONG_RUN_BYTES {
            // An index entry proves that the run is top-level. Each check reads the index file, so only the first batches are checked.
            // The run is then followed no further, and is taken to reach beyond any length that the corrupt batch states.
            if last.position - first.position < WINDOW_BYTES as u64 && is_indexed(&last) {
                return Ok((u64::MAX, true));
            }
            let expected = last.header.last_offset.next();
            match self.probe.frame_at(last.end())? {
                Ok(next) if is_plausible(&next.header, &(expected..limit)) => last = next,
                next => {
                    // The run ends here. A value is followed by the rest of its record, whereas a top-level run ends only at another
                    // corrupt batch. Either of two signs shows such a batch:
                    // - The next bytes are the base offset that the next batch should have.
                    // - The next bytes are zeros from a lost write. The first 7 are ignored, because a part of the 8-byte base offset
                    //   may have been written. A single byte at the end of the file proves nothing, because it may end a record.
                    let rest = self.probe.window_at(last.end(), SECTOR_BYTES)?;
                    let is_zeroed = rest.len() > 1 && rest.iter().skip(7).all(|byte| *byte == 0);
                    if is_zeroed || rest.starts_with(&expected.0.to_be_bytes()) {
                        return Ok((last.end(), true));
                    }
                    // Three more signs of a top-level run. They use up the budget, so each is checked only if the previous ones fail:
                    // - The last batch of the run is corrupt, so it is itself the corrupt batch at which the run ends.
                    // - An intact batch with unexpected offsets follows, and not the rest of a record.
                    // - The records of the corrupt batch at `start` end exactly where the run starts, so the run is in none of them.
                    let is_top_level = !self.is_intact(&last)?
                        || matches!(next, Ok(next) if self.is_intact(&next)?)
                        || self.records_end_at(start, first.position)?;
                    return Ok((last.end(), is_top_level));
                }
            }
        }
        // The run reaches the end of the file, so no rest of a record follows it, or it is too long to count as a value.
        Ok((last.end(), true))
    }
}

/// Returns whether a header is plausible enough to check its CRC. All of these must hold:
/// - Its offsets are within `allowed`, and its magic is known.
/// - It ends less than 2^32 offsets after the previous batch, as every batch of the same segment does.
/// - Its compression codec is known.
/// - With magic 2, its record count is between 0 and the number of offsets that it covers ([`check::width`]).
fn is_plausible(header: &BatchHeader, allowed: &Range<Offset>) -> bool {
    check::placement(header, allowed).is_none()
        && header.last_offset - allowed.start < 1 << 32
        && header.attributes.codec().is_ok()
        && (!header.is_v2() || (0..=check::width(header)).contains(&i64::from(header.record_count)))
}

/// Returns whether the key and value lengths of a message of magic 0 or 1 add up to its size, as far as `bytes` show them.
/// Such a header has so few fields that small integers in a payload often resemble one.
fn has_legacy_lengths(header: &BatchHeader, bytes: &[u8]) -> bool {
    // The position of the key length. Magic 1 has a timestamp of 8 bytes before it.
    let mut at = if header.magic == 0 { 18 } else { 26 };
    for _ in ["key", "value"] {
        let field = bytes.get(at..).and_then(<[u8]>::first_chunk);
        match field.copied().map(i32::from_be_bytes) {
            // -1 means null, and has no bytes after it.
            Some(len) if len < -1 => return false,
            Some(len) => at += 4 + usize::try_from(len).unwrap_or(0),
            // The length field is beyond `bytes`. Accept the header if the field is at least inside the message and the search window.
            None => return at < WINDOW_BYTES.min(header.size_bytes as usize),
        }
    }
    at == header.size_bytes as usize
}
