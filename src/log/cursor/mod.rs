//! Cursors, which return the records of a log in order, many per call. Each batch is read, checked and decompressed once.
//!
//! A cursor reads whole batches into its buffer. The records that it returns point into that buffer, or into the decoder's buffer
//! if they were compressed, and are valid until the next call. A call may stop inside a batch, and the next one continues there.
//!
//! Three cases need special care:
//!
//! - Corruption. A call returns the valid records before it, and the next call returns the error. The cursor then continues after the
//!   corrupt range. If nothing after it is readable, the error is reported once, and the corruption then acts as the log end.
//! - A high watermark inside a batch. The cursor reads that batch, but returns only the records below this *inner bound*.
//! - A *consumer's* log. It is a read-only log whose cursors refresh it when they reach its end.

mod buffers;
mod fast;
mod kept;
mod slice;
mod tombstones;
mod truncation;

pub(crate) use buffers::CursorBuffers;
pub(crate) use fast::RecordSink;
pub use slice::RecordSlice;
use slice::{BatchInfo, DecodedRecord};
use tombstones::TombstoneWatch;
pub(crate) use truncation::SharedTruncations;

use std::sync::Arc;

use super::Log;
use super::read::{Aborted, FirstBatch, Isolation, ReadOptions};
use crate::error::{Error, ErrorKind, Result};
use crate::format::batch::{Batch, BatchHeader};
use crate::format::decoder::RecordDecoder;
use crate::format::names::SegmentFileKind;
use crate::segment::path_of;
use crate::types::{Offset, to_usize};

/// The default size of the first read. It is small because many callers want only a few records.
const FIRST_READ_BYTES: usize = 16 * 1024;
/// By default each read is four times as large as the previous one, up to this size.
const DEFAULT_READ_BYTES: usize = 256 * 1024;
/// A call returns once it has decompressed this many bytes.
const INFLATED_BYTES_MAX: usize = 4 * 1024 * 1024;

/// The options of a cursor.
#[derive(Clone, Copy, Debug, Default)]
pub struct CursorOptions {
    /// How many bytes are read from the log at a time. With 0, the default, a read has 16 KiB at first and after a seek, and then
    /// grows up to 256 KiB. A larger batch is read whole.
    pub read_bytes: usize,
    /// Whether control records are returned.
    pub control_records: ControlRecords,
    /// The offset at which the cursor stops. The default and [`Isolation::TxnCommitted`] also skip the records of aborted transactions.
    pub isolation: Isolation,
    /// The size of the largest batch that is read into memory, in bytes; 0 for no limit. A larger batch fails with TOO_LARGE, and
    /// so does one that needs a few times this size for decompression.
    pub batch_bytes_max: usize,
}

impl CursorOptions {
    /// The default options, except that the records of open and aborted transactions are returned too.
    #[doc(hidden)]
    #[must_use]
    pub fn stored() -> Self {
        Self {
            isolation: Isolation::LogEnd,
            ..Self::default()
        }
    }
}

/// What a cursor does with control records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum ControlRecords {
    /// Skips them, because they are not application data.
    #[default]
    Hide,
    /// Returns them like other records.
    Show,
}

/// A position in a log, from which records are read in offset order.
pub struct Cursor {
    log: Arc<Log>,
    options: CursorOptions,
    /// Records below this offset are skipped. At first it is the requested offset, which may be inside a batch.
    ///
    /// Before each batch is decoded, it is raised to `next`. A corrupt batch may hold a record with an offset below `next`. Returning that
    /// record would move the position back, and the cursor would read the same batch forever.
    skip_below: Offset,
    /// The offset at which the next read starts. Only a seek or a truncation moves it back to an earlier batch.
    next: Offset,
    /// Whole batches, as they were read from the log. Only the first `filled` bytes are valid.
    buffer: Vec<u8>,
    filled: usize,
    /// The size that the last read requested; 0 if there was no read since the last seek.
    last_read_bytes: usize,
    /// The size of the batch that the last *point read* has fetched, as an estimate for the next one. Such a read fetches a single batch.
    last_point_bytes: usize,
    /// What the last packed call has returned, if that was worth reading in place.
    last_packed: Option<fast::Taken>,
    /// The position in `buffer` of the next batch to decode. Setting it to `filled` discards the rest of the buffer.
    next_batch_at: usize,
    decoder: RecordDecoder,
    /// Recognizes the batches of aborted transactions, if the isolation skips them.
    aborted: Aborted,
    /// Whether the last read was empty because the default isolation, [`Isolation::Decided`], stops at the first open transaction.
    is_stopped_by_txn: bool,
    /// The batch whose records are only partly decoded.
    current: Option<CurrentBatch>,
    /// The inner bound: the offset at which the isolation makes the cursor stop, if that is inside the batch in `buffer`.
    inner_bound: Option<Offset>,
    /// The records that were decoded for the last call.
    decoded: Vec<DecodedRecord>,
    /// The batches that these records belong to.
    batch_infos: Vec<BatchInfo>,
    /// How many of these records the caller has received, less any that it has passed back with [`Self::give_back`].
    /// The next call returns the rest.
    returned: usize,
    /// An error that the next call returns, because the last call had valid records to return first. The offset is the cursor's position
    /// until then.
    deferred_error: Option<(Error, Offset)>,
    /// The base offset of the segment, and the position in it, that `buffer` was read from.
    buffer_origin: (Offset, u64),
    /// Whether the corruption that acts as the log end has been reported (see [`Self::corruption_ends_log`]).
    has_reported_end: bool,
    /// The log's truncation counter, which changes with each truncation, for which the position and the read-ahead are valid.
    truncations: u64,
    /// The log's count of *rewrites* (replacements of closed segments, as by compaction) before `buffer` was filled. If it has changed, the
    /// buffer may have records that were removed since.
    rewrites: u64,
    /// A copy of `truncations` that another thread can read. When a consumer of a read-only log commits an offset, the copy shows whether
    /// its cursor has seen the latest truncation.
    shared_truncations: Option<SharedTruncations>,
    /// Detects that compaction has removed tombstones which the cursor has not read. Absent in klog's own reads.
    tombstones: Option<Box<TombstoneWatch>>,
    /// See [`Self::skipped`].
    skipped: u64,
    /// Whether the cursor asks for a refresh at the log end. Set only for a read-only log, and without effect unless that is a consumer's
    /// log.
    refreshes_at_end: bool,
}

/// The batch that is being decoded: its bytes `start..end` in the buffer, and the offset after it.
#[derive(Clone, Copy)]
struct CurrentBatch {
    start: usize,
    end: usize,
    next_offset: Offset,
}

impl Log {
    /// Creates a cursor at the offset `start`. The offset is not checked until the first read.
    ///
    /// If it lags so far that compaction removes a tombstone which it has yet to read, one read fails with OFFSET_OUT_OF_RANGE. The
    /// position stays, so the next read continues there.
    #[must_use]
    pub fn cursor(self: &Arc<Self>, start: Offset, options: CursorOptions) -> Cursor {
        let mut cursor = self.unwatched_cursor(start, options);
        cursor.tombstones = Some(Box::new(TombstoneWatch::without_group()));
        cursor
    }

    /// As [`Self::cursor`], but removed tombstones fail no read. The caller keeps no values, or checks for those itself.
    #[must_use]
    #[doc(hidden)]
    pub fn unwatched_cursor(self: &Arc<Self>, start: Offset, options: CursorOptions) -> Cursor {
        let mut decoder = RecordDecoder::new();
        set_limits(&mut decoder, self, options);
        Cursor {
            log: Arc::clone(self),
            options,
            skip_below: start,
            next: start,
            buffer: Vec::new(),
            filled: 0,
            last_read_bytes: 0,
            last_point_bytes: 512,
            last_packed: None,
            next_batch_at: 0,
            decoder,
            aborted: Aborted::default(),
            is_stopped_by_txn: false,
            current: None,
            inner_bound: None,
            decoded: Vec::new(),
            batch_infos: Vec::new(),
            returned: 0,
            deferred_error: None,
            buffer_origin: (Offset::NONE, 0),
            has_reported_end: false,
            truncations: self.published.truncations(),
            rewrites: 0,
            shared_truncations: None,
            tombstones: None,
            skipped: 0,
            refreshes_at_end: self.refresher.is_some(),
        }
    }
}

/// Limits how much `decoder` may decompress, by the log's configuration and by [`CursorOptions::batch_bytes_max`].
fn set_limits(decoder: &mut RecordDecoder, log: &Log, options: CursorOptions) {
    let max_body_bytes = log.local.config().max_decompressed_message_bytes;
    decoder.set_max_body_bytes(to_usize(u64::from(max_body_bytes)));
    if options.batch_bytes_max > 0 {
        decoder.bound_memory(options.batch_bytes_max);
    }
}

impl Cursor {
    /// Returns the offset at which the next call continues: after the last returned record, and after any offsets skipped since.
    #[must_use]
    pub fn position(&self) -> Offset {
        // The position passes a corrupt range only once the caller has seen its error.
        let next = match &self.deferred_error {
            Some((_, at)) => *at,
            None => self.next,
        };
        // If the caller has given records back, the first of them comes next.
        let given_back = self.decoded.get(self.returned);
        given_back.map_or(next, |record| record.parts.offset)
    }

    /// How many offsets [`crate::Manager::resume`] skipped because retention had deleted the group's position. A group in
    /// `klog.retention.groups` that has never committed counts from offset 0. For any other cursor, 0.
    #[must_use]
    pub fn skipped(&self) -> u64 {
        self.skipped
    }

    /// Records that the cursor was meant to start at `position`, for [`Self::skipped`].
    pub(crate) fn resumed_from(mut self, position: Offset) -> Self {
        self.skipped = u64::try_from(self.next - position).unwrap_or(0);
        self
    }

    /// Makes the cursor stop at the known end of a consumer's log, instead of refreshing the log there.
    pub(crate) fn without_refresh(mut self) -> Self {
        self.refreshes_at_end = false;
        self
    }

    /// Returns the log that the cursor reads.
    #[must_use]
    pub fn log(&self) -> &Arc<Log> {
        &self.log
    }

    /// Returns the isolation that the cursor reads with.
    #[must_use]
    pub fn isolation(&self) -> Isolation {
        self.options.isolation
    }

    /// Whether the cursor has read more than it has returned. If so, the next call returns records or a batch's error without
    /// reading the log, unless all the buffered records are skipped.
    #[must_use]
    #[doc(hidden)]
    pub fn has_read_ahead(&self) -> bool {
        self.returned < self.decoded.len()
            || self.current.is_some()
            || self.deferred_error.is_some()
            || self.next_batch_at < self.filled
    }

    /// Whether the buffer has more records to return: the rest of the current batch, or a further batch. Unlike [`Self::has_read_ahead`],
    /// this is false if the current batch has no records left and no batch follows.
    pub(crate) fn has_buffered_records(&self) -> bool {
        self.is_inside_batch() || self.next_batch_at < self.filled
    }

    /// Whether the current batch has offsets after the cursor's position.
    pub(crate) fn is_inside_batch(&self) -> bool {
        self.current
            .is_some_and(|batch| self.position() < batch.next_offset)
    }

    /// Returns the size of the cursor's buffers in bytes.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.buffer.len() + self.decoder.inflated().len()
    }

    /// Moves to `offset`, which the next call checks. Earlier truncations are no longer reported.
    pub fn seek(&mut self, offset: Offset) {
        if offset != self.position() {
            self.note_jump();
        }
        self.set_truncations(self.log.published.truncations());
        self.skip_below = offset;
        self.next = offset;
        self.filled = 0;
        self.last_read_bytes = 0;
        self.last_packed = None;
        self.next_batch_at = 0;
        self.current = None;
        self.inner_bound = None;
        self.deferred_error = None;
        self.has_reported_end = false;
        self.decoded.clear();
        self.returned = 0;
    }

    /// Moves to `offset` in another log, and keeps the buffers.
    pub(crate) fn seek_in(&mut self, log: &Arc<Log>, offset: Offset) {
        if !Arc::ptr_eq(&self.log, log) {
            self.log = Arc::clone(log);
        }
        set_limits(&mut self.decoder, log, self.options);
        self.seek(offset);
    }

    /// Keeps only the first `used` records of the last call. The next call returns the others again.
    #[doc(hidden)]
    pub fn give_back(&mut self, used: usize) {
        self.returned = used.min(self.decoded.len());
    }

    /// Returns the records of the last call of [`Self::next_records`] again, as long as they are valid.
    #[must_use]
    #[doc(hidden)]
    pub fn given_last(&self) -> RecordSlice<'_> {
        self.slice(self.decoded.get(..self.returned).unwrap_or_default())
    }

    #[inline]
    fn slice<'c>(&'c self, decoded: &'c [DecodedRecord]) -> RecordSlice<'c> {
        RecordSlice {
            decoded,
            batch_infos: &self.batch_infos,
            buffer: &self.buffer,
            inflated: self.decoder.inflated(),
        }
    }

    /// Locates `part`, a slice of a record from the last call. Returns its position in the segment file, and the buffered bytes
    /// from there on. Returns `None` if the record was decompressed.
    pub(crate) fn stored_from(&self, part: &[u8]) -> Option<(u64, &[u8])> {
        let read = self.buffer.get(..self.filled)?;
        let start = part.as_ptr().addr().checked_sub(read.as_ptr().addr())?;
        Some((self.buffer_origin.1 + start as u64, read.get(start..)?))
    }

    /// Returns up to `max` records from the cursor's position, or none at the end of the log. They are valid until the next call. A
    /// corrupt range fails one call, after the records before it were returned. The next call resumes at [`Error::resume_offset`].
    ///
    /// A truncation drops the records that were read ahead. If it removed records below the position, one call fails with
    /// [`Error::is_log_truncation`], even one for 0 records, and the cursor moves to [`Error::resume_offset`].
    ///
    /// With the default isolation, a call fails with WOULD_BLOCK while an open transaction keeps the cursor from the next records.
    pub fn next_records(&mut self, max: usize) -> Result<RecordSlice<'_>> {
        loop {
            let is_empty = self.next_readable(max)?.is_empty();
            let is_held_back = is_empty && max > 0 && self.is_stopped_by_txn;
            if !is_held_back {
                break;
            }
            // This fails if the transaction is still open. If it has just ended, or a running truncation was the real cause, read again.
            self.log.check_decided(self.next)?;
        }
        Ok(self.given_last())
    }

    /// As [`Self::next_records`], but an open transaction acts as the end of the log.
    pub(crate) fn next_readable(&mut self, max: usize) -> Result<RecordSlice<'_>> {
        if self.has_missed_truncation() {
            self.handle_truncation()?;
        }
        self.check_tombstones(self.position())?;
        // Return the records that the caller has given back first.
        if self.returned < self.decoded.len() {
            self.decoded.drain(..self.returned);
            let rest = self.decoded.get(..max).unwrap_or(&self.decoded);
            self.returned = rest.len();
            return Ok(self.slice(rest));
        }
        self.decoded.clear();
        self.batch_infos.clear();
        // The last call's records are no longer valid, so their decompressed bytes can be freed.
        self.decoder.discard_consumed();
        // A call for 0 records reads nothing, and leaves the error for a later one.
        if max > 0
            && let Some((error, _)) = self.deferred_error.take()
        {
            return Err(error);
        }
        while self.decoded.len() < max && self.decoder.inflated().len() < INFLATED_BYTES_MAX {
            if self.current.is_none() && self.next_batch_at >= self.filled {
                // Decoded records point into the buffer, so it must not be refilled while there are any.
                if !self.decoded.is_empty() || !self.fill_checking_tombstones(max)? {
                    break;
                }
            }
            // Try the fast path for whole *plain* batches, which are uncompressed and not transactional. It returns whether it decoded any.
            if self.current.is_none() && self.decode_plain_batches(max) {
                continue;
            }
            if let Err(error) = self.decode_batch(max) {
                if self.decoded.is_empty() {
                    return Err(error);
                }
                // Return the valid records now and the error in the next call. Until then the position is after the last record.
                // The offset of a record in a corrupt batch may be wrong, so the position is kept between `skip_below` and `next`.
                let last = self.decoded.last();
                let at = last.map_or(self.next, |last| last.parts.offset.saturating_next());
                self.deferred_error = Some((error, at.max(self.skip_below).min(self.next)));
                break;
            }
        }
        if let Some(bound) = self.inner_bound.take() {
            self.stop_at(bound);
        }
        debug_assert!(
            self.decoded.len() <= max,
            "a call returns at most `max` records"
        );
        self.returned = self.decoded.len();
        Ok(self.slice(&self.decoded))
    }

    /// Drops the decoded records from the offset `bound` on. The next call reads their batch again.
    #[cold]
    fn stop_at(&mut self, bound: Offset) {
        self.decoded.retain(|decoded| decoded.parts.offset < bound);
        self.next = self.next.min(bound);
        // When the batch is read again, skip the records that were already returned.
        self.skip_below = self.next;
        self.current = None;
        self.next_batch_at = self.filled;
    }

    /// The number of bytes that the next read asks for.
    fn next_read_bytes(&self) -> usize {
        if self.options.read_bytes > 0 {
            return self.options.read_bytes;
        }
        let grown = self.last_read_bytes.saturating_mul(4);
        grown.clamp(FIRST_READ_BYTES, DEFAULT_READ_BYTES)
    }

    /// Fills the buffer with batches from the offset `next` on. Returns whether there were any.
    fn read_batches(&mut self) -> Result<bool> {
        let wanted = self.next_read_bytes();
        self.last_read_bytes = wanted;
        self.is_stopped_by_txn = false;
        self.grow_buffer(wanted)?;
        let mut options = ReadOptions {
            max_bytes: wanted,
            first_batch: FirstBatch::Always,
            isolation: self.options.isolation,
            ..ReadOptions::default()
        };
        let from = self.next;
        let (read, mut aborted) = loop {
            match self.log.read_with_aborted(from, &mut self.buffer, &options) {
                // The first batch does not fit, so grow the buffer and read again. That happens a second time only if the log was truncated
                // meanwhile, and now has a larger batch at this offset.
                Err(e) if e.kind() == ErrorKind::BufferTooSmall => {
                    // The position of this error is the size that the buffer needs.
                    let needed = e.position().map_or(0, to_usize);
                    if needed <= self.buffer.len() {
                        // Growing would not help, and the loop would never end.
                        return Err(e);
                    }
                    if needed > INFLATED_BYTES_MAX {
                        // The batch is unusually large. Its length may be corrupt, so validate it before allocating that much.
                        self.log
                            .check_batch_at(from)
                            .map_err(|e| self.resume_after(e))?;
                    }
                    let limit = self.options.batch_bytes_max;
                    if limit > 0 && needed > limit {
                        return Err(Error::new(
                            ErrorKind::TooLarge,
                            format!("the batch at offset {from} has {needed} bytes, more than the {limit} that may be read at once"),
                        )
                        .at_offset(from));
                    }
                    self.grow_buffer(needed)?;
                }
                // The corruption has no offset to resume at, and ends the readable part of the log. Report it once, and then treat it as
                // the end of the log.
                Err(e)
                    if e.is_corrupt_data()
                        && e.resume_offset().is_none()
                        && self.corruption_ends_log() =>
                {
                    let was_reported = std::mem::replace(&mut self.has_reported_end, true);
                    return if was_reported { Ok(false) } else { Err(e) };
                }
                // The isolation's limit is inside the next batch, which a read of whole batches omits. A cursor can still return the records
                // below the limit, so read only that batch, without the isolation.
                Ok((read, _))
                    if read.bytes == 0
                        && self.inner_bound.is_none()
                        && read.next_offset < read.readable_upto(options.isolation) =>
                {
                    self.inner_bound = Some(read.readable_upto(options.isolation));
                    options.isolation = Isolation::LogEnd;
                    options.max_bytes = 1;
                }
                other => break other.map_err(|e| self.resume_after(e))?,
            }
        };
        // With an inner bound, the read used `Isolation::LogEnd`, which returns no aborted transactions.
        if self.inner_bound.is_some() && self.options.isolation.follows_transactions() {
            aborted = self.log.aborted_txns(from, read.next_offset)?;
        }
        self.aborted = Aborted::new(aborted);
        self.is_stopped_by_txn = self.options.isolation == Isolation::Decided
            && read.bytes == 0
            && (read.decided_offset..read.log_end_offset).contains(&read.next_offset);
        self.buffer_origin = (read.segment_base_offset, read.position);
        self.has_reported_end = false;
        self.filled = read.bytes;
        self.next_batch_at = 0;
        // An empty read may still advance, past offsets whose records compaction has removed.
        if read.bytes == 0 {
            self.next = self.next.max(read.next_offset);
        }
        Ok(read.bytes > 0)
    }

    /// Whether corruption ends the readable part of the log early. There are two cases:
    ///
    /// - A read-only log stops at corruption.
    /// - The corruption may have destroyed a transaction marker. That transaction then seems open, and a read-committed cursor cannot pass
    ///   the last stable offset.
    #[cold]
    fn corruption_ends_log(&self) -> bool {
        let is_read_only_and_corrupt = self.log.published.check_not_blocked().is_err();
        let stops_at_txns = self.options.isolation.follows_transactions();
        is_read_only_and_corrupt
            || (stops_at_txns && self.log.reader.check_no_lost_marker().is_err())
    }

    /// Moves past the corrupt range that `error` reports, if it reports one.
    #[cold]
    fn resume_after(&mut self, error: Error) -> Error {
        if let Some(offset) = error.resume_offset() {
            self.next = self.next.max(Offset(offset));
        }
        // The range may have held a transaction marker, so the list of aborted transactions may be outdated. Drop the buffer, and let
        // the next call read again.
        self.next_batch_at = self.filled;
        error
    }

    /// Adds the file, the position and the offset to resume at to an error about the batch at position `start` of the buffer.
    #[cold]
    fn add_location(&self, error: Error, start: usize) -> Error {
        if !error.is_corrupt_data() && error.kind() != ErrorKind::UnsupportedCompressionType {
            return error;
        }
        let path = path_of(&self.log.dir(), self.buffer_origin.0, SegmentFileKind::Log);
        let position = self.buffer_origin.1 + start as u64;
        let place = format!(
            "{} at position {position} (resume at offset {})",
            path.display(),
            self.next
        );
        error
            .context(place)
            .in_file(&path)
            .at_position(position)
            .resuming_at(Some(self.next.0))
    }

    fn grow_buffer(&mut self, bytes: usize) -> Result<()> {
        let missing = bytes.saturating_sub(self.buffer.len());
        self.buffer.try_reserve(missing).map_err(|_| {
            Error::new(
                ErrorKind::NoMemory,
                format!("no memory to read {bytes} bytes"),
            )
        })?;
        self.buffer.resize(self.buffer.len() + missing, 0);
        Ok(())
    }

    /// Decodes records of the current batch, or else of the next batch in the buffer, until there are `max`. After an error, the
    /// cursor is positioned after that batch.
    fn decode_batch(&mut self, max: usize) -> Result<()> {
        debug_assert!(self.decoded.len() < max, "the call needs more records");
        let current = match self.current {
            Some(current) => current,
            None => match self.begin_batch()? {
                Some(current) => current,
                None => return Ok(()),
            },
        };
        // Move past the batch in advance, so that an error leaves the cursor after it. This is undone below if the call fills up first.
        self.current = None;
        self.next = self.next.max(current.next_offset);
        let bytes = self.buffer.get(current.start..current.end);
        let batch = Batch::new(bytes.unwrap_or_default())?;
        // The records of a compressed batch point into the decoder's buffer, so it has no `batch_start`.
        let batch_start = (!self.decoder.is_inflating()).then_some(current.start);
        let batch_index = u32::try_from(self.batch_infos.len()).unwrap_or(u32::MAX);
        self.batch_infos.push(BatchInfo {
            header: *batch.header(),
            facts: *self.decoder.facts(),
            batch_start,
        });
        loop {
            let remaining = max - self.decoded.len();
            decode_fast(
                &mut self.decoder,
                &batch,
                remaining,
                self.skip_below,
                batch_index,
                &mut self.decoded,
            );
            if self.decoded.len() >= max || self.decoder.inflated().len() >= INFLATED_BYTES_MAX {
                // The call is full. The next call continues in this batch, after the last decoded record. A corrupt record may have any
                // offset, so the position is kept between `skip_below` and the end of the batch.
                self.current = Some(current);
                self.next = self.decoded.last().map_or(current.next_offset, |last| {
                    last.parts
                        .offset
                        .next()
                        .clamp(self.skip_below, current.next_offset)
                });
                return Ok(());
            }
            // The decoder's fast path leaves unusual records and the batch's last record to the general path. Decode one record there.
            let Some(parts) = self
                .decoder
                .next_parts(&batch)
                .map_err(|e| self.add_location(e, current.start))?
            else {
                // The batch has ended. If it has yielded no record, drop its entry in `batch_infos`. Millions of such batches may precede
                // the next wanted record, and their entries would fill the memory.
                if self.decoded.last().map(|last| last.batch_index) != Some(batch_index) {
                    self.batch_infos.pop();
                }
                return Ok(());
            };
            if parts.offset >= self.skip_below {
                self.decoded.push(DecodedRecord { parts, batch_index });
            } else if batch_start.is_none() && self.decoded.is_empty() {
                // Free the decompressed bytes of skipped records, as long as no decoded record points into them.
                self.decoder.discard_consumed();
            }
        }
    }

    /// Validates the next batch in the buffer and starts decoding it. Returns `None` if the whole batch is skipped.
    fn begin_batch(&mut self) -> Result<Option<CurrentBatch>> {
        debug_assert!(
            self.next_batch_at < self.filled,
            "the buffer has another batch"
        );
        let rest = self
            .buffer
            .get(self.next_batch_at..self.filled)
            .unwrap_or_default();
        let size = BatchHeader::parse(rest).map_or(rest.len(), |header| header.size_bytes as usize);
        let start = self.next_batch_at;
        let end = (start + size).min(self.filled);
        self.next_batch_at = end;
        let batch = Batch::new(self.buffer.get(start..end).unwrap_or_default())?;
        let header = *batch.header();
        let next_offset = header.last_offset.saturating_next();
        self.skip_below = self.skip_below.max(self.next);
        // Check the CRC before acting on the header: one flipped bit can make data look like a transaction marker.
        if header.magic > 2 || batch.compute_crc() != header.crc {
            // Check the batch in the file too, because that error says where to resume. If the batch is valid there now, the cursor
            // resumes at its current position, so the next call reads the batch again.
            if let Err(in_file) = self.log.check_batch_at(self.next) {
                return Err(self.resume_after(in_file));
            }
            let error = Error::corrupt("the batch was corrupt when it was read");
            let error = self.add_location(error, start);
            return Err(self.resume_after(error));
        }
        self.next = self.next.max(next_offset);
        let is_hidden =
            header.attributes.is_control() && self.options.control_records == ControlRecords::Hide;
        let is_aborted = self.aborted.is_aborted(&batch);
        if is_hidden || is_aborted || header.last_offset < self.skip_below {
            return Ok(None);
        }
        // This call's records may point into the decompressed bytes of earlier batches, so those must be kept.
        self.decoder
            .begin_keeping_buffer(&batch)
            .map_err(|e| self.add_location(e.at_offset(header.base_offset), start))?;
        Ok(Some(CurrentBatch {
            start,
            end,
            next_offset,
        }))
    }
}

/// Decodes up to `max` records from the offset `skip_below` on with the decoder's fast path, and adds them to `decoded`. It is not
/// inlined, so that its loop can use all registers.
#[inline(never)]
fn decode_fast(
    decoder: &mut RecordDecoder,
    batch: &Batch<'_>,
    max: usize,
    skip_below: Offset,
    batch_index: u32,
    decoded: &mut Vec<DecodedRecord>,
) {
    // Both calls stop at a record with an uncommon encoding, and before the batch's last record.
    decoder.skip_on_fast_path(batch, skip_below);
    decoder.next_on_fast_path(batch, max, |parts| {
        if parts.offset >= skip_below {
            decoded.push(DecodedRecord { parts, batch_index });
        }
    });
}
