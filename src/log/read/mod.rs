//! Reads batches from a log, without taking the append lock.
//!
//! A read works on the log end and the segment list that the writer has *published* for readers, and returns batches of one segment.
//! Each call is a single attempt: if the log was truncated meanwhile, the caller repeats it. A *committed read* is one with
//! [`Isolation::TxnCommitted`]. The default, [`Isolation::Decided`], stops at the first open transaction and ignores the high watermark.
//! Implements tests/spec/log.md 2.12 and 5.1-5.5.
//!
//! A read ends in one of two ways. [`ReadCut::BehindBatch`], the default, ends it after a whole batch. [`ReadCut::AtMaxBytes`] reproduces
//! Kafka's fetch: it may end inside a batch, and it reports a segment and a position even if it returns nothing.

mod committed;
mod lookup;
mod options;
mod txn_audit;
mod txn_claims;
mod view;

use std::sync::Arc;

use super::local::LocalLog;
use super::published::{LogEnd, Published};
use super::segments::SegmentList;
use crate::error::{Error, ErrorKind, Result};
use crate::format::txn_index::AbortedTxn;
use crate::io::sync::Mutex;
use crate::segment::{BatchPosition, BatchScan, Consumer, Extent, Run, Segment, Step};
use crate::types::{Offset, to_usize};

pub(super) use committed::Aborted;
pub use lookup::TimeTarget;
pub use options::{FirstBatch, Isolation, ReadCut, ReadOptions, ReadResult};
pub(crate) use txn_audit::Corrections;
use txn_audit::TxnAudit;
pub(super) use view::HeaderCheck;
pub use view::View;

/// The most bytes that the search for the first batch reads ahead.
const AHEAD_BYTES_MAX: usize = 64 * 1024;

/// Reads batches, views and offsets from the state that the writer has published.
#[derive(Debug)]
pub(super) struct Reader {
    local: Arc<LocalLog>,
    published: Arc<Published>,
    /// The log end offset when the log was loaded. Below it, a transaction index may be truncated or missing. This process has indexed all
    /// later transactions itself.
    loaded_below: Offset,
    /// The results of checking the transaction indexes against the log. Allocated at first use, because most logs have no transactions.
    audit: Mutex<Option<Box<TxnAudit>>>,
}

impl Reader {
    pub(super) fn new(local: &Arc<LocalLog>, published: &Arc<Published>) -> Self {
        Self {
            local: Arc::clone(local),
            published: Arc::clone(published),
            loaded_below: published.end_offset(),
            audit: Mutex::default(),
        }
    }

    /// Reads batches into `buffer`. A committed read also stores their aborted transactions in `aborted`.
    pub(super) fn read(
        &self,
        start: Offset,
        buffer: &mut [u8],
        options: &ReadOptions,
        aborted: Option<&mut Vec<AbortedTxn>>,
    ) -> Result<ReadResult> {
        let (empty, place) = self.locate(start, options, buffer)?;
        let Some(place) = place else {
            return Ok(empty);
        };
        let (mut found, has_txns) = read_segment(&place, buffer, options, &empty)?;
        let mut aborted_upto = found.next_offset;
        let lists_aborted = match options.isolation {
            Isolation::TxnCommitted => {
                let read_upto = found.position + found.bytes as u64;
                let ReadStart { segments, end, .. } = &place;
                // As in Kafka, the aborted transactions are listed up to an upper bound of the offsets read, not up to the exact end.
                let bound = committed::upper_bound(segments, &place.segment, read_upto, *end)?;
                // A corrupt index entry must not hide an aborted transaction.
                aborted_upto = bound.max(aborted_upto);
                found.aborted_upto = aborted_upto;
                true
            }
            Isolation::Decided => has_txns && !self.local.config().rules.has_kafka_semantics,
            Isolation::LogEnd | Isolation::HighWatermark => false,
        };
        if lists_aborted && let Some(aborted) = aborted {
            // Checking the transaction indexes against the log may scan segments, so it is done only for transactional batches.
            let mut corrections = Corrections::default();
            if has_txns {
                corrections = self.index_corrections(&place.segments, start..found.next_offset)?;
            }
            *aborted = committed::overlapping(
                &place.segments,
                start..aborted_upto,
                &corrections.disproved,
            )?;
            aborted.extend(corrections.missing);
        }
        Ok(found)
    }

    /// Validates the batch that holds or follows `offset` in the file. If it is corrupt, the error has the offset to resume at.
    pub(super) fn check_batch_at(&self, offset: Offset) -> Result<()> {
        let (_, Some(place)) = self.locate(offset, &ReadOptions::default(), &mut [])? else {
            return Ok(());
        };
        let ReadStart {
            segment, extent, ..
        } = place;
        let scan = BatchScan::headers(Arc::clone(segment.file()), 0..extent.bytes);
        let mut reader = segment.reader_near(scan, offset, extent.limit, Consumer::Cursor)?;
        match reader.step_to(offset)? {
            Step::Corrupt(lost) => Err(segment.error_of(&lost)),
            _ => Ok(()),
        }
    }

    /// Returns the first offset of the batch that holds or follows `offset`, but at least the log start offset. Returns `offset` if
    /// there is no such batch.
    pub(super) fn start_of_batch(&self, offset: Offset) -> Result<Offset> {
        let options = ReadOptions {
            isolation: Isolation::LogEnd,
            ..ReadOptions::default()
        };
        match self.locate(offset, &options, &mut []) {
            Ok((found, Some(place))) => Ok(place.first.base_offset.max(found.log_start_offset)),
            // An offset outside the log has no batch, which is not an error here.
            Err(e) if e.kind() != ErrorKind::OffsetOutOfRange => Err(e),
            _ => Ok(offset),
        }
    }

    /// Finds the first batch of a read from `start`. Returns the result of an empty read, and the location of that batch if there
    /// is one. The search may leave the first bytes of the batch in `buffer`.
    fn locate(
        &self,
        start: Offset,
        options: &ReadOptions,
        buffer: &mut [u8],
    ) -> Result<(ReadResult, Option<ReadStart>)> {
        self.local.check_open()?;
        let (end, watermarks) = self.published.ends();
        let log_start = self.published.start_offset();
        let segments = self.published.borrow_segments();
        // The log start offset may be below the first segment (tests/spec/log.md 9.3). The offsets in between are out of range, and
        // not a gap to skip.
        let is_below_all = segments
            .first()
            .is_some_and(|first| start < first.base_offset());
        if start < log_start || start > end.offset || is_below_all {
            let text = format!(
                "offset {start} is outside of {log_start}..{} of the log {}",
                end.offset,
                self.local.partition()
            );
            let error = self.local.error(ErrorKind::OffsetOutOfRange, text);
            return Err(error.at_offset(start));
        }
        let readable_upto = options.isolation.limit(end, watermarks);
        let empty = ReadResult {
            bytes: 0,
            batches: 0,
            first_offset: start,
            next_offset: start,
            log_start_offset: log_start,
            high_watermark: watermarks.high_watermark,
            last_stable_offset: watermarks.last_stable_offset(),
            decided_offset: watermarks.decided_offset(end.offset),
            log_end_offset: end.offset,
            aborted_upto: Offset::NONE,
            segment_base_offset: Offset::NONE,
            position: 0,
            is_first_larger: false,
        };
        if start >= readable_upto {
            // There is nothing to read. That is an error if corruption has ended a read-only log early, or has destroyed the marker of
            // the transaction at which the read stops.
            self.published.check_not_blocked()?;
            if readable_upto < watermarks.high_watermark {
                self.check_no_lost_marker()?;
            }
            let empty = with_position(start, empty, end, &segments, options.cut)?;
            return Ok((empty, None));
        }
        // The search reads into the start of the caller's buffer, so that the read need not fetch those bytes again.
        let ahead = buffer.len().min(AHEAD_BYTES_MAX);
        let ahead = buffer.get_mut(..ahead).unwrap_or_default();
        let from_floor = segments.from_floor(start);
        // Where the next read starts if this one finds no batch.
        let mut next_offset = readable_upto;
        for (i, segment) in from_floor.iter().enumerate() {
            // A segment from `readable_upto` on has nothing to read. Only `AtMaxBytes` searches it, for the position that Kafka reports.
            let is_unreadable = segment.base_offset() >= readable_upto;
            if is_unreadable && options.cut == ReadCut::BehindBatch {
                break;
            }
            let extent = end.extent_of(segment, from_floor.get(i + 1));
            let readable_bytes = if is_unreadable {
                0
            } else if readable_upto == end.offset {
                extent.bytes
            } else {
                segment.bytes_below(readable_upto, extent)?
            };
            // Like Kafka, `AtMaxBytes` accepts a batch that is not readable, and then returns its position with no bytes.
            let searched_bytes = match options.cut {
                ReadCut::AtMaxBytes => extent.bytes,
                ReadCut::BehindBatch => readable_bytes,
            };
            let Some((first, prefetched_bytes)) = segment.locate(start, extent, ahead)? else {
                continue;
            };
            if first.position >= searched_bytes {
                // The batch is not readable yet. If `readable_upto` is inside it, continuing there would skip its first records. So the
                // next read starts at the batch, but not before `start`.
                next_offset = next_offset.min(first.base_offset.max(start));
                continue;
            }
            let place = ReadStart {
                segment: Arc::clone(segment),
                first,
                prefetched_bytes,
                readable_bytes,
                extent,
                segments: Arc::clone(&segments),
                end,
            };
            return Ok((empty, Some(place)));
        }
        // There is no readable batch: the offsets from `start` up to `next_offset` have no records, as after a compaction.
        let empty = ReadResult {
            next_offset,
            ..empty
        };
        let empty = with_position(end.offset, empty, end, &segments, options.cut)?;
        Ok((empty, None))
    }
}

/// The location of a read's first batch, with the segment list and the log end that the read uses.
struct ReadStart {
    segment: Arc<Segment>,
    /// The batch that holds the requested offset, or else the next batch.
    first: BatchPosition,
    /// How many bytes, from the start of that batch, the search has already read into the buffer.
    prefetched_bytes: usize,
    /// How many bytes of the segment are below the isolation's limit.
    readable_bytes: u64,
    /// The completely written bytes of the segment, and the offset that bounds its batches.
    extent: Extent,
    segments: Arc<SegmentList>,
    end: LogEnd,
}

impl ReadStart {
    /// Records in `found` the *run* of consecutive valid batches in the `len` bytes from the first batch on.
    #[inline]
    fn record_run(&self, run: &Run, len: usize, cut: ReadCut, found: &mut ReadResult) {
        let first = &self.first;
        // `AtMaxBytes` includes a partial batch at the end, unless corruption follows the valid batches.
        found.bytes = match cut {
            ReadCut::AtMaxBytes if !run.is_blocked => len,
            _ => to_usize(run.end - first.position),
        };
        debug_assert!(
            found.bytes <= len,
            "a read returns no more bytes than it has examined"
        );
        if run.batches > 0 {
            found.batches = run.batches;
            found.first_offset = first.base_offset;
            found.next_offset = run.next_offset;
        }
    }

    /// Whether the first batch is too large to return.
    fn is_first_too_large(&self, options: &ReadOptions) -> bool {
        options.max_bytes < self.first.size_bytes as usize
            && options.first_batch == FirstBatch::IfItFits
    }

    /// Returns `empty` with the location of the first batch: the result if no batch is read from here.
    fn empty_result(&self, options: &ReadOptions, empty: &ReadResult) -> ReadResult {
        ReadResult {
            segment_base_offset: self.segment.base_offset(),
            position: self.first.position,
            // As in Kafka, a read of 0 bytes does not set this flag (tests/spec/log.md 2.12).
            is_first_larger: self.is_first_too_large(options) && options.max_bytes > 0,
            ..*empty
        }
    }

    /// Returns how many bytes to read, starting at the first batch.
    fn wanted_bytes(&self, options: &ReadOptions) -> usize {
        let wanted = match options.first_batch {
            FirstBatch::Always => options.max_bytes.max(self.first.size_bytes as usize),
            FirstBatch::IfItFits => options.max_bytes,
        };
        wanted.min(to_usize(
            self.readable_bytes.saturating_sub(self.first.position),
        ))
    }
}

/// Completes the result of an empty read. With [`ReadCut::AtMaxBytes`] it has, as in Kafka, the segment and the position at which
/// `start` is or will be stored.
fn with_position(
    start: Offset,
    empty: ReadResult,
    end: LogEnd,
    segments: &SegmentList,
    cut: ReadCut,
) -> Result<ReadResult> {
    if cut == ReadCut::BehindBatch {
        return Ok(empty);
    }
    let mut place = (end.segment_base, end.position);
    if start < end.offset {
        for segment in segments.from_floor(start) {
            if let Some(position) = segment.position_of(start, end.bytes_of(segment))? {
                place = (segment.base_offset(), position);
                break;
            }
        }
    }
    Ok(ReadResult {
        segment_base_offset: place.0,
        position: place.1,
        ..empty
    })
}

/// Fills the part of `buffer` that the search has not read yet. Returns how many bytes the buffer holds.
fn fill(place: &ReadStart, buffer: &mut [u8]) -> Result<usize> {
    let held = place.prefetched_bytes.min(buffer.len());
    match buffer.get_mut(held..) {
        Some(rest) if !rest.is_empty() => {
            let at = place.first.position + held as u64;
            Ok(held + place.segment.file().read_mapped(rest, at)?)
        }
        _ => Ok(held),
    }
}

/// Reads the batches from `place` on into `buffer`. Also returns whether any of them is transactional.
fn read_segment(
    place: &ReadStart,
    buffer: &mut [u8],
    options: &ReadOptions,
    empty: &ReadResult,
) -> Result<(ReadResult, bool)> {
    let ReadStart { segment, first, .. } = place;
    let mut found = place.empty_result(options, empty);
    let wanted = place.wanted_bytes(options);
    let needed = match options.cut {
        // Exactly the bytes that Kafka returns, which may end inside a batch.
        ReadCut::AtMaxBytes => wanted,
        ReadCut::BehindBatch if place.is_first_too_large(options) => return Ok((found, false)),
        ReadCut::BehindBatch => first.size_bytes as usize,
    };
    if buffer.len() < needed {
        return Err(Error::new(
            ErrorKind::BufferTooSmall,
            format!(
                "the read at offset {} needs {needed} bytes, the buffer has {}",
                first.base_offset,
                buffer.len()
            ),
        )
        .at_offset(first.base_offset)
        .at_position(needed as u64));
    }
    let wanted = wanted.max(needed).min(buffer.len());
    let buffer = buffer.get_mut(..wanted).unwrap_or_default();
    let read = fill(place, buffer)?;
    let upto = first.position + read as u64;
    let run = segment.run_from(first, upto, place.extent, buffer.get(..read))?;
    place.record_run(&run, read, options.cut, &mut found);
    if run.batches == 0 && options.cut == ReadCut::BehindBatch {
        // The file is shorter than what was published: another process truncated it.
        return Err(Error::corrupt(format!(
            "segment {} ends inside the batch at position {}, {read} of {wanted} bytes could be read",
            segment.base_offset(),
            first.position
        ))
        .at_offset(first.base_offset)
        .at_position(first.position));
    }
    Ok((found, run.has_txns))
}
