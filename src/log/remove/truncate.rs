//! Truncates the end of a log, or the whole log. Implements tests/spec/log.md 9 and tests/spec/state.md 6.9, 7.6, 8.5.
//!
//! Readers see the shorter log first, and the files change afterwards. Whole segments are deleted durably, starting with the last one,
//! before the segment that holds the target offset is truncated. A crash therefore leaves a log that ends at the target or above. The
//! manager lowers the checkpointed recovery point and log start offset beforehand.

use std::sync::Arc;

use super::resume::Unfinished;
use super::{FlushGuard, Remover, WriterGuard};
use crate::error::{Error, Result};
use crate::log::segments::SegmentList;
use crate::segment::Segment;
use crate::types::Offset;

/// The remaining work of a truncation that is already visible to readers.
#[derive(Debug)]
pub(super) struct Truncation {
    /// The first step that has not succeeded yet.
    next: Step,
    /// The first offset whose record the truncation removes. Batches are removed whole, so it may be below the target offset.
    first_removed: Offset,
}

/// The steps of a truncation, in their order. A failed step is repeated.
#[derive(Debug)]
enum Step {
    /// Delete segments, and then truncate the active segment or create a new one.
    Files {
        /// The segments that are still to be deleted, in offset order.
        deleted: Vec<Arc<Segment>>,
        /// How many aborted transactions the active segment keeps. `None` if no segment remains.
        aborted: Option<usize>,
    },
    /// Rebuild the producer state.
    Producers,
    /// Record the removed offsets in the writer history.
    WriterHistory,
}

fn check_target(target: Offset) -> Result<()> {
    if target.0 >= 0 {
        return Ok(());
    }
    Err(Error::invalid_argument(format!(
        "a log cannot be truncated to the offset {target}"
    )))
}

impl Remover {
    /// Handles a truncation to a `target` at or beyond the log end offset: removes the leader epochs without records, and returns
    /// true. For a lower `target`, does nothing and returns false.
    pub(crate) fn truncate_beyond_end(&self, target: Offset) -> Result<bool> {
        check_target(target)?;
        if target < self.published.end_offset() {
            return Ok(false);
        }
        let (_flush, mut writer) = self.lock_for_truncation()?;
        // An append may have passed `target` before the lock was taken.
        if target < writer.end() {
            return Ok(false);
        }
        writer.truncate_epochs().map(|()| true)
    }

    /// Truncates the log so that it ends at `target`. Returns whether any record was deleted.
    pub(crate) fn truncate_to(&self, target: Offset) -> Result<bool> {
        self.truncate(target, |_| target)
    }

    /// Truncates to a `target` that is below the log start offset. Returns whether any record was deleted.
    ///
    /// The batches from `target` on are removed. But the log keeps its log start offset and ends there, so that records which were already
    /// deleted do not become readable again. For example, with the log start offset 50 and the `target` 30, the empty log starts and ends
    /// at 50. `truncate_to` would lower both offsets to 30.
    pub(crate) fn truncate_deleted(&self, target: Offset) -> Result<bool> {
        // `min` keeps the log end offset from rising if the log start offset is above it (see `truncate_fully`).
        self.truncate(target, |end| end.min(self.published.start_offset()))
    }

    /// Removes the batches from `target` on. `new_end` maps the old log end offset to the new one. Returns whether any record was
    /// deleted.
    fn truncate(&self, target: Offset, new_end: impl FnOnce(Offset) -> Offset) -> Result<bool> {
        check_target(target)?;
        let (_flush, mut writer) = self.lock_for_truncation()?;
        if target >= writer.end() {
            // As in Kafka, the leader epochs without records are removed even so.
            return writer.truncate_epochs().map(|()| false);
        }
        let segments = self.published.segments();
        let end = new_end(writer.end());
        debug_assert!(
            end <= writer.end(),
            "a truncation must not raise the log end offset"
        );
        // `kept` is the segment that holds `target`. It becomes the active segment.
        let Some(kept) = segments.floor(target) else {
            // `target` is below the first segment, so no segment remains.
            drop(segments);
            return self.restart(&mut writer, end, end).map(|()| true);
        };
        // Plan first: that reads the segment, so an unreadable segment fails the call before anything has changed.
        let plan = kept.plan_truncation(target)?;
        let aborted = plan.aborted();
        let first_removed = plan.first_removed();
        // `kept` is removed from the manifest too, because it becomes shorter than the size that is stored there.
        let _unlisted = self.unlist_for_truncation(&|base| base >= kept.base_offset(), end)?;
        let list = segments.without_above(kept.base_offset());
        let above = self.old_segments(segments.as_slice()[list.len()..].to_vec());
        let start = self.published.start_offset().min(end);
        let high_watermark = writer.high_watermark().min(end);
        writer.begin_truncation(list, start, high_watermark, end, first_removed, || {
            kept.apply_truncation(plan, self.local.clock().now())
                .map(Some)
        })?;
        drop(segments);
        let rest = Truncation {
            next: Step::Files {
                deleted: above.to_vec(),
                aborted: Some(aborted),
            },
            first_removed,
        };
        self.finish_truncation(&mut writer, rest).map(|()| true)
    }

    /// Deletes all records. The log continues at `target`, and its log start offset becomes `start`.
    ///
    /// Usually the two are equal. As in Kafka's `truncateFullyAndStartAt`, the caller may also pass a `start` above `target`, for example
    /// to copy a log whose log start offset is inside its first batch. The log start offset then exceeds the log end offset until that
    /// batch is appended.
    pub(crate) fn truncate_fully(&self, target: Offset, start: Offset) -> Result<()> {
        if target.0 < 0 || start.0 < 0 {
            return Err(Error::invalid_argument(format!(
                "a log cannot begin at the offset {target} and start at {start}"
            )));
        }
        let (_flush, mut writer) = self.lock_for_truncation()?;
        self.restart(&mut writer, target, start)
    }

    /// Takes the flush lock and the append lock, and prepares the files for a truncation.
    fn lock_for_truncation(&self) -> Result<(FlushGuard<'_>, WriterGuard<'_>)> {
        let flush = self.lock_and_resume()?;
        flush.sync_dir_if_new_or_inherited()?;
        self.local.check_open()?;
        flush.sync_rolled_and_remove_marker()?;
        let writer = self.writer.lock();
        writer.check_writable()?;
        // A replay of the journal could restore truncated records.
        self.local.release_from_journal(Offset::MAX)?;
        Ok((flush, writer))
    }

    /// Replaces all segments with an empty one at `target`, and sets the log start offset to `start`. Readers see no segment until the new
    /// one exists.
    fn restart(&self, writer: &mut WriterGuard<'_>, target: Offset, start: Offset) -> Result<()> {
        let _unlisted = self.unlist_for_truncation(&|_| true, Offset::ZERO)?;
        let all = self.published.segments().as_slice().to_vec();
        let all = self.old_segments(all);
        // All readable records are removed, so the first removed offset is the old log start offset.
        let first_removed = self.published.start_offset();
        let no_segments = SegmentList::new([]);
        // The high watermark is never below the log start offset, even if that exceeds the log end offset (see `truncate_fully`).
        let high_watermark = target.max(start);
        // `Offset::ZERO` is passed as the first removed offset, which reports all records as removed. The closure returns no active
        // segment.
        writer.begin_truncation(
            no_segments,
            start,
            high_watermark,
            target,
            Offset::ZERO,
            || Ok(None),
        )?;
        let rest = Truncation {
            next: Step::Files {
                deleted: all.to_vec(),
                aborted: None,
            },
            first_removed,
        };
        self.finish_truncation(writer, rest)
    }

    /// Runs the remaining steps. After a failure the log is suspended (`resume.rs`).
    pub(super) fn finish_truncation(
        &self,
        writer: &mut WriterGuard<'_>,
        mut rest: Truncation,
    ) -> Result<()> {
        self.run_steps(writer, &mut rest).map_err(|error| {
            self.suspend(Unfinished::Truncation(rest));
            self.local.record_failure("truncation of", error)
        })
    }

    /// Runs the steps from `rest.next` on, and advances it after each one, so that a retry starts at the step that has failed.
    fn run_steps(&self, writer: &mut WriterGuard<'_>, rest: &mut Truncation) -> Result<()> {
        if let Step::Files { deleted, aborted } = &mut rest.next {
            self.retire_from_last(writer, deleted)?;
            match aborted {
                Some(count) => writer.truncate_active(*count)?,
                // No segment remains, so create an empty one.
                None => writer.restart()?,
            }
            rest.next = Step::Producers;
        }
        if let Step::Producers = rest.next {
            writer.end_truncation()?;
            rest.next = Step::WriterHistory;
        }
        writer.record_gap(rest.first_removed)
    }

    /// Renames the files of these segments to `.deleted`, starting with the last one. Each is dropped once that is durable, because a
    /// failed truncation must not keep removed files open.
    fn retire_from_last(
        &self,
        writer: &mut WriterGuard<'_>,
        segments: &mut Vec<Arc<Segment>>,
    ) -> Result<()> {
        while let Some(segment) = segments.last() {
            self.retire_segment(writer, segment)?;
            // Each deletion must be durable before the next one, or power loss could leave a gap.
            self.local.sync_dir()?;
            segments.pop();
        }
        Ok(())
    }
}
