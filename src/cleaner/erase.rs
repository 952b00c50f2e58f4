//! Removes chosen records, such as all those with one key, from the files of a log, regardless of its cleanup policy.
//!
//! Only the segments that hold such records are rewritten, and each copy atomically replaces its original, as after a compaction.
//! Other records keep their offsets. A batch that loses all its records remains as an empty batch, so producer sequences, transactions
//! and the range of offsets stay complete.

use std::sync::Arc;

use super::output::{Files, SEGMENT_BYTES_MAX, aborted_by};
use super::pass::PassOptions;
use super::rewrite::Rewriter;
use super::source::Source;
use crate::error::Result;
use crate::format::record::Record;
use crate::log::{Log, TruncationCount, with_limits};
use crate::segment::Segment;
use crate::types::{Offset, TimestampMs};

/// What was erased from a log, or would be erased.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Erased {
    /// The number of matching records, including tombstones, aborted records and those below the log start offset.
    pub records: u64,
    /// The number of segments that hold them.
    pub segments: usize,
}

/// A predicate that returns true for the records to erase.
pub(crate) type Choice<'a> = &'a dyn Fn(&Record<'_>) -> bool;

/// Finds and removes the chosen records of one log. The caller must ensure that the cleaner does not run on it meanwhile.
pub(crate) struct Eraser<'a> {
    log: &'a Log,
    is_erased: Choice<'a>,
    options: PassOptions,
    rewriter: Rewriter,
}

impl<'a> Eraser<'a> {
    /// Creates an eraser for the records that `is_erased` chooses. `held_bytes_max` limits the memory for one batch.
    pub(crate) fn new(log: &'a Log, is_erased: Choice<'a>, held_bytes_max: Option<usize>) -> Self {
        let rewriter = Rewriter::for_predicates(log, held_bytes_max);
        Self {
            log,
            is_erased,
            options: PassOptions {
                held_bytes_max,
                ..PassOptions::new(log.now(), 0)
            },
            rewriter,
        }
    }

    /// Counts the chosen records without changing anything.
    pub(crate) fn count(&mut self) -> Result<Erased> {
        self.find().map(|(found, _)| found)
    }

    /// Removes the chosen records, and deletes the files that held them. Corruption anywhere in the log fails the call before any
    /// change, because a corrupt batch may hold such a record.
    ///
    /// `before_removal` receives the offset of the last chosen tombstone of a segment, before the swap that removes it.
    pub(crate) fn erase(
        &mut self,
        before_removal: &dyn Fn(Offset) -> Result<()>,
    ) -> Result<Erased> {
        self.log.resume()?;
        // This is taken before the search, so that a truncation from here on is detected.
        let (_, truncations) = self.log.segments_and_truncations();
        let (found, affected) = self.find()?;
        // The key index may contain a key even if none of its records is left.
        self.log.key_files().erase()?;
        if let Some(last) = affected.last() {
            // The active segment cannot be replaced, so roll it first if it is affected.
            let active_base = self.log.ends().0.segment_base;
            if last.base_offset() == active_base {
                self.log.roll_for_upkeep()?;
            }
            self.log.flush()?;
        }
        for segment in affected {
            let old = self.log.old_segments(vec![segment]);
            let rewritten = self.rewrite(&old[0], truncations, before_removal);
            // This precedes the error check, because a failed rewrite may have replaced the segment.
            self.log.published().note_erasure();
            rewritten?;
            // Release and delete each old segment before rewriting the next, so that only one extra copy takes disk space.
            drop(old);
            // At the largest possible time, every delayed deletion is due.
            self.log.remove_due(TimestampMs(i64::MAX))?;
        }
        // Segments that were removed from the log earlier, and still wait for their delayed deletion, may hold chosen records too. So
        // delete them even if the loop had nothing to do.
        self.log.remove_due(TimestampMs(i64::MAX))?;
        Ok(found)
    }

    /// Counts the chosen records, and returns the segments that hold them.
    fn find(&mut self) -> Result<(Erased, Vec<Arc<Segment>>)> {
        let mut records = 0;
        let mut affected = Vec::new();
        let segments = self.log.segments();
        for (segment, limit) in with_limits(segments.as_slice(), Offset::MAX) {
            let before = records;
            let mut source = Source::new(segment, 0..segment.size_bytes(), limit, &self.options);
            while let Some(scanned) = source.next()? {
                let batch = source.reader.bytes_of(&scanned);
                records += batch
                    .and_then(|batch| self.rewriter.mark_dropped(&batch, self.is_erased))
                    .map_err(|e| source.name.locate(e, &scanned))?;
            }
            if records > before {
                affected.push(Arc::clone(segment));
            }
        }
        let segments = affected.len();
        Ok((Erased { records, segments }, affected))
    }

    /// Replaces a segment with a copy that lacks the chosen records. Fails if the log was truncated since `truncations` was taken.
    fn rewrite(
        &mut self,
        segment: &Arc<Segment>,
        truncations: TruncationCount,
        before_removal: &dyn Fn(Offset) -> Result<()>,
    ) -> Result<()> {
        let aborted = segment.aborted_txns()?;
        let mut files = Files::begin(
            self.log,
            segment.base_offset(),
            segment.modified()?,
            SEGMENT_BYTES_MAX,
        )?;
        let mut source = Source::new(segment, 0..segment.size_bytes(), Offset::MAX, &self.options);
        let mut last_tombstone = None;
        let mut is_erased = |record: &Record<'_>| {
            let is_erased = (self.is_erased)(record);
            if is_erased && record.value.is_none() {
                last_tombstone = Some(record.offset);
            }
            is_erased
        };
        while let Some(scanned) = source.next()? {
            let locate = |e| source.name.locate(e, &scanned);
            let batch = source.reader.bytes_of(&scanned).map_err(locate)?;
            let bytes = self
                .rewriter
                .without(&batch, &mut is_erased)
                .map_err(locate)?;
            files.add(bytes, aborted_by(&aborted, &scanned.header))?;
        }
        files.finish()?;
        if let Some(offset) = last_tombstone {
            before_removal(offset)?;
        }
        self.log.replace_segments(
            files.hand_over(),
            std::slice::from_ref(segment),
            truncations,
        )
    }
}
