//! Compacts a *queue*: a topic whose records are kept only until all its consumer groups have *finished*, that is, acknowledged, them.
//! Groups can finish records out of order, so this also removes records from the middle of the log.
//!
//! The other records keep their offsets. A batch with no record left is dropped, unless it has a producer id or is the last batch of
//! the new segment. In both cases it remains as an empty batch. The first rule keeps producer sequences complete. The second keeps
//! the segment's last offset, because klog takes an offset gap between two segments as a sign of lost records. Control batches are
//! copied unchanged.

use std::ops::Range;
use std::sync::Arc;

use super::output::{Files, SEGMENT_BYTES_MAX, aborted_by};
use super::pass::PassOptions;
use super::rewrite::Rewriter;
use super::source::Source;
use crate::error::Result;
use crate::format::batch::BatchHeader;
use crate::log::{Log, TruncationCount};
use crate::segment::Segment;
use crate::types::Offset;

/// The offsets of a queue that are still needed, because some group has not finished their records.
#[derive(Clone, Debug)]
pub(crate) struct Needed {
    /// All offsets from this one on are needed.
    from: Offset,
    /// The needed offsets below `from`, in ascending order.
    offsets: Vec<Offset>,
}

impl Needed {
    pub(crate) fn new(from: Offset, mut offsets: Vec<Offset>) -> Self {
        offsets.retain(|offset| *offset < from);
        offsets.sort_unstable();
        offsets.dedup();
        Self { from, offsets }
    }

    /// Returns the range in which only some offsets are needed. No offset before it is needed, and all offsets after it are.
    pub(crate) fn mixed_range(&self) -> Range<Offset> {
        self.offsets.first().copied().unwrap_or(self.from)..self.from
    }

    /// Returns the entries of `self.offsets` that are in `range`.
    fn listed(&self, range: &Range<Offset>) -> &[Offset] {
        let index = |bound| self.offsets.partition_point(|offset| *offset < bound);
        &self.offsets[index(range.start)..index(range.end.max(range.start))]
    }

    /// Returns the number of needed offsets in `range`.
    pub(crate) fn count(&self, range: &Range<Offset>) -> i64 {
        let listed = i64::try_from(self.listed(range).len()).unwrap_or(i64::MAX);
        // Add the part of `range` from `self.from` on, in which every offset is needed.
        listed + (range.end - range.start.max(self.from)).max(0)
    }

    pub(crate) fn contains(&self, offset: Offset) -> bool {
        offset >= self.from || self.offsets.binary_search(&offset).is_ok()
    }

    /// Returns whether this set contains all offsets of `later`, a more recent set, within `range`. If not, a consumer group was created
    /// or reset meanwhile, and a rewrite that is based on this set would remove records that are needed again.
    pub(crate) fn includes(&self, later: &Self, range: &Range<Offset>) -> bool {
        // The `max` and `min` ignore a difference that is entirely outside `range`.
        let includes_tail = later.from.max(range.start) >= self.from.min(range.end);
        includes_tail
            && later
                .listed(range)
                .iter()
                .all(|offset| self.contains(*offset))
    }
}

/// Returns a range that contains all offsets of a batch.
fn offsets_of(header: &BatchHeader) -> Range<Offset> {
    // The header of magic 0 and 1 stores only the last offset, so the range starts at 0 to be safe.
    let first = if header.is_v2() {
        header.base_offset
    } else {
        Offset::ZERO
    };
    first..header.last_offset.saturating_next()
}

/// The batch that contains a queue's first unfinished record, and how its bytes are distributed over its offsets.
///
/// It is used to estimate how many bytes of the batch are finished. If a consumer works in order, that number changes with each
/// acknowledgement. The caller therefore caches the `Head`, instead of decoding the batch each time.
pub(crate) struct Head {
    /// The offsets of the batch.
    pub(crate) offsets: Range<Offset>,
    /// The position of the batch in its segment.
    pub(crate) position: u64,
    /// Ascending offsets, each with the estimated bytes of the batch's records before it ([`Rewriter::estimate_prefix_bytes`]).
    shares: Vec<(Offset, u64)>,
}

impl Head {
    /// Estimates how many bytes of the batch belong to the records before `offset`.
    pub(crate) fn bytes_before(&self, offset: Offset) -> u64 {
        let passed = self.shares.iter().take_while(|(next, _)| *next <= offset);
        passed.last().map_or(0, |(_, bytes)| *bytes)
    }
}

/// Measures and rewrites the segments of one queue. The caller must ensure that no other cleaning runs on the log during a rewrite.
pub(crate) struct QueueCleaner<'a> {
    log: &'a Log,
    needed: &'a Needed,
    options: PassOptions,
    rewriter: Rewriter,
}

impl<'a> QueueCleaner<'a> {
    pub(crate) fn new(log: &'a Log, needed: &'a Needed) -> Self {
        let rewriter = Rewriter::for_predicates(log, None);
        Self {
            log,
            needed,
            options: PassOptions::new(log.now(), 0),
            rewriter,
        }
    }

    /// Estimates how many bytes a rewrite would free in the batches that overlap `offsets`. Reads only the first `bytes` of the
    /// segment.
    pub(crate) fn measure(
        &mut self,
        segment: &Arc<Segment>,
        bytes: u64,
        offsets: &Range<Offset>,
    ) -> Result<u64> {
        let start = segment.position_of(offsets.start, bytes)?.unwrap_or(bytes);
        let mut source = Source::new(segment, start..bytes, Offset::MAX, &self.options);
        let mut freed = 0;
        while let Some(scanned) = source.next()? {
            let header = &scanned.header;
            let batch_offsets = offsets_of(header);
            if batch_offsets.start >= offsets.end {
                break;
            }
            let size = u64::from(header.size_bytes);
            let needed = self.needed.count(&batch_offsets);
            if header.record_count == 0
                || header.attributes.is_control()
                || needed == batch_offsets.end - batch_offsets.start
            {
                continue;
            }
            if needed == 0 {
                freed += size;
                continue;
            }
            // Only some offsets are needed, so decode the batch and estimate the bytes of its finished records.
            let batch = source.reader.bytes_of(&scanned)?;
            let is_finished = |offset| !self.needed.contains(offset);
            freed += self.rewriter.estimate_bytes_of(&batch, is_finished)?;
        }
        Ok(freed)
    }

    /// Returns the [`Head`] for the first unfinished `offset`. Returns `None` unless a data batch in the first `bytes` of the segment holds
    /// both that offset and earlier records.
    pub(crate) fn head_at(
        &mut self,
        segment: &Arc<Segment>,
        bytes: u64,
        offset: Offset,
    ) -> Result<Option<Head>> {
        let position = segment.position_of(offset, bytes)?.unwrap_or(bytes);
        let mut source = Source::new(segment, position..bytes, Offset::MAX, &self.options);
        let Some(scanned) = source.next()? else {
            return Ok(None);
        };
        let header = &scanned.header;
        let offsets = offsets_of(header);
        if header.record_count == 0 || header.attributes.is_control() || offsets.start >= offset {
            return Ok(None);
        }
        let shares = self
            .rewriter
            .estimate_prefix_bytes(&source.reader.bytes_of(&scanned)?)?;
        Ok(Some(Head {
            offsets,
            position,
            shares,
        }))
    }

    /// Replaces consecutive closed segments, which end at the offset `end`, with one segment. Returns the number of bytes written.
    ///
    /// `confirm` lets the caller check that none of the removed records has become needed again. Once the new segment is complete,
    /// `confirm` receives a closure that atomically swaps it in, and must either call that closure or fail. The swap fails if the log's
    /// truncation counter is no longer `truncations`.
    pub(crate) fn rewrite(
        &mut self,
        segments: &[Arc<Segment>],
        end: Offset,
        truncations: TruncationCount,
        confirm: impl FnOnce(&mut dyn FnMut() -> Result<()>) -> Result<()>,
    ) -> Result<u64> {
        let Some((first, last)) = segments.first().zip(segments.last()) else {
            return Ok(0);
        };
        let mut files = Files::begin(
            self.log,
            first.base_offset(),
            last.modified()?,
            SEGMENT_BYTES_MAX,
        )?;
        let mut written = 0;
        for segment in segments {
            let aborted = segment.aborted_txns()?;
            let mut source = Source::new(segment, 0..segment.size_bytes(), end, &self.options);
            while let Some(scanned) = source.next()? {
                let header = &scanned.header;
                let is_last = Arc::ptr_eq(segment, last) && scanned.end() == segment.size_bytes();
                let must_keep =
                    is_last || header.has_producer_id() || header.attributes.is_control();
                if !must_keep && self.needed.count(&offsets_of(header)) == 0 {
                    continue;
                }
                let locate = |e| source.name.locate(e, &scanned);
                let batch = source.reader.bytes_of(&scanned).map_err(locate)?;
                let bytes = self
                    .rewriter
                    .without(&batch, |record| !self.needed.contains(record.offset));
                written += files.add(bytes.map_err(locate)?, aborted_by(&aborted, header))?;
            }
        }
        written += files.finish()?;
        confirm(&mut || {
            self.log
                .replace_segments(files.hand_over(), segments, truncations)
        })?;
        Ok(written)
    }
}
