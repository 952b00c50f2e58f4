//! Truncation at the end of a log, and of the whole log. Implements log.md 9, state.md 6.9, 7.6, 8.5.
//!
//! Readers see the shorter log first, and the files follow. Whole segments are deleted durably from the last one down, before
//! the one that holds the offset is truncated. A crash therefore leaves a log that ends at the target or above. The manager
//! lowers the stored recovery point and log start offset beforehand.

use std::sync::Arc;

use super::resume::Unfinished;
use super::{FlushGuard, Remover, WriterGuard};
use crate::error::{Error, Result};
use crate::log::segments::SegmentList;
use crate::segment::Segment;
use crate::types::Offset;

/// What remains of a truncation that readers see already.
#[derive(Debug)]
pub(super) struct Truncation {
    next: Step,
    first_removed: Offset,
}

#[derive(Debug)]
enum Step {
    /// Delete these segments. Then truncate the active one, which keeps this many aborted transactions, or create one.
    Files(Vec<Arc<Segment>>, Option<usize>),
    Producers,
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
    /// If no record is at or above `target`, removes the leader epochs without records and returns true.
    pub(crate) fn truncate_beyond_end(&self, target: Offset) -> Result<bool> {
        check_target(target)?;
        if target < self.published.end_offset() {
            return Ok(false);
        }
        let (_flush, mut writer) = self.lock_for_truncation()?;
        // An append may have passed it meanwhile.
        if target < writer.end() {
            return Ok(false);
        }
        writer.truncate_epochs().map(|()| true)
    }

    /// Returns whether any record was deleted.
    pub(crate) fn truncate_to(&self, target: Offset) -> Result<bool> {
        self.truncate(target, |_| target)
    }

    /// Removes the batches from `target` on, which is below the log start offset. The log is then empty, and keeps its start.
    pub(crate) fn truncate_deleted(&self, target: Offset) -> Result<bool> {
        self.truncate(target, |end| end.min(self.published.start_offset()))
    }

    /// Removes the batches from `target` on. `new_end` returns the new log end offset for the old one.
    fn truncate(&self, target: Offset, new_end: impl FnOnce(Offset) -> Offset) -> Result<bool> {
        check_target(target)?;
        let (_flush, mut writer) = self.lock_for_truncation()?;
        if target >= writer.end() {
            return writer.truncate_epochs().map(|()| false);
        }
        let (segments, end) = (self.published.segments(), new_end(writer.end()));
        let Some(kept) = segments.floor(target) else {
            return self.restart(&mut writer, end, end).map(|()| true);
        };
        // Read first, so that an unreadable segment fails the call without a change.
        let plan = kept.plan_cut(target)?;
        let (aborted, first_removed) = (plan.aborted(), plan.first_removed());
        let _unlisted = self.unlist(&|base| base >= kept.base_offset())?;
        let list = segments.without_above(kept.base_offset());
        let above = &segments.as_slice()[list.len()..];
        let (start, high_watermark) = (
            self.published.start_offset().min(end),
            writer.high_watermark().min(end),
        );
        writer.begin_truncation(list, start, high_watermark, end, first_removed, || {
            kept.take_cut(plan, self.local.clock().now()).map(Some)
        })?;
        let next = Step::Files(above.to_vec(), Some(aborted));
        self.finish_truncation(
            &mut writer,
            Truncation {
                next,
                first_removed,
            },
        )
        .map(|()| true)
    }

    pub(crate) fn truncate_fully(&self, target: Offset, start: Offset) -> Result<()> {
        if target.0 < 0 || start.0 < 0 {
            return Err(Error::invalid_argument(format!(
                "a log cannot begin at the offset {target} and start at {start}"
            )));
        }
        let (_flush, mut writer) = self.lock_for_truncation()?;
        self.restart(&mut writer, target, start)
    }

    fn lock_for_truncation(&self) -> Result<(FlushGuard<'_>, WriterGuard<'_>)> {
        let flush = self.lock_and_resume()?;
        flush.sync_new_log()?;
        self.local.check_open()?;
        flush.stop_deferring()?;
        let writer = self.writer.lock();
        writer.check_writable()?;
        self.local.leave_journal(Offset::MAX)?;
        Ok((flush, writer))
    }

    /// Deletes all segments. Readers see none until the new one exists.
    fn restart(&self, writer: &mut WriterGuard<'_>, target: Offset, start: Offset) -> Result<()> {
        let _unlisted = self.unlist(&|_| true)?;
        let (all, first_removed) = (self.published.segments(), self.published.start_offset());
        let (none, high_watermark) = (SegmentList::new([]), target.max(start));
        writer.begin_truncation(none, start, high_watermark, target, Offset::ZERO, || {
            Ok(None)
        })?;
        let next = Step::Files(all.as_slice().to_vec(), None);
        self.finish_truncation(
            writer,
            Truncation {
                next,
                first_removed,
            },
        )
    }

    pub(super) fn finish_truncation(
        &self,
        writer: &mut WriterGuard<'_>,
        mut rest: Truncation,
    ) -> Result<()> {
        let done = self.take_steps(writer, &mut rest);
        done.map_err(|error| {
            self.suspend(Unfinished::Truncation(rest));
            self.local.record_failure("truncation of", error)
        })
    }

    fn take_steps(&self, writer: &mut WriterGuard<'_>, rest: &mut Truncation) -> Result<()> {
        if let Step::Files(deleted, aborted) = &rest.next {
            self.retire_from_last(writer, deleted)?;
            match aborted {
                Some(count) => writer.truncate_active(*count)?,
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

    fn retire_from_last(
        &self,
        writer: &mut WriterGuard<'_>,
        segments: &[Arc<Segment>],
    ) -> Result<()> {
        for segment in segments.iter().rev() {
            self.retire_segment(writer, segment)?;
            // Durable before the next one, or power loss could leave a gap.
            self.local.sync_dir()?;
        }
        Ok(())
    }
}
