//! Files that are out of use and wait for their removal: renamed at once, removed after `file.delete.delay.ms`. Implements
//! log.md 11.5, manager.md 5.9.
//!
//! What is not removed before the log is closed goes at its next load.

use std::collections::VecDeque;
use std::path::PathBuf;

use super::{Log, Writer};
use crate::error::Result;
use crate::format::names::{FileState, SegmentFile, SegmentFileKind};
use crate::io::{remove_file_if_exists, wall_offset_ms, wall_time};
use crate::segment::Segment;
use crate::types::{Offset, TimestampMs};

/// The files that wait, the oldest first.
#[derive(Debug, Default)]
pub(super) struct Retired(VecDeque<RetiredSegment>);

#[derive(Debug)]
struct RetiredSegment {
    base: Offset,
    /// In monotonic time.
    due: TimestampMs,
}

impl Log {
    /// Renames the files of a segment that is out of use, with the snapshot at its base. The directory is not synced.
    pub(super) fn retire_segment(&self, writer: &mut Writer, segment: &Segment) -> Result<()> {
        self.retire_files(segment)?;
        writer.producers.retire(segment.base_offset())
    }

    /// Renames the files of a segment that is out of use; the snapshot at its base stays. The directory is not synced.
    pub(super) fn retire_files(&self, segment: &Segment) -> Result<()> {
        let base = segment.base_offset();
        if segment.state() == FileState::Deleted {
            return Ok(());
        }
        segment.detach()?;
        segment.rename_to(FileState::Deleted)?;
        let delay_ms = self.config().file_delete_delay_ms;
        let due = TimestampMs(self.clock.monotonic().0.saturating_add(delay_ms));
        self.retired
            .lock()
            .0
            .push_back(RetiredSegment { base, due });
        Ok(())
    }

    /// Removes the files of segments whose time has come: the task `delete-file`. When the next ones are due.
    #[doc(hidden)]
    pub fn remove_retired(&self) -> Result<Option<TimestampMs>> {
        let next = self.remove_due(self.clock.monotonic())?;
        Ok(next.map(|due| wall_time(&*self.clock, due)))
    }

    /// As [`Self::remove_retired`], as if it were `now`.
    #[doc(hidden)]
    pub fn remove_retired_by(&self, now: TimestampMs) -> Result<Option<TimestampMs>> {
        let next = self.remove_due(TimestampMs(
            now.0.saturating_sub(wall_offset_ms(&*self.clock)),
        ))?;
        Ok(next.map(|due| wall_time(&*self.clock, due)))
    }

    /// As [`Self::remove_retired_by`], in monotonic time. Files that cannot be removed stay queued for the next call.
    pub(crate) fn remove_due(&self, now: TimestampMs) -> Result<Option<TimestampMs>> {
        self.check_open()?;
        self.check_owned()?;
        self.health().check()?;
        let next_due = || self.retired.lock().0.pop_front_if(|first| first.due <= now);
        let mut failed = Vec::new();
        let mut outcome = Ok(());
        while let Some(segment) = next_due() {
            if let Err(error) = self.remove_files(segment.base) {
                outcome = outcome.and(Err(error));
                failed.push(segment);
            }
        }
        let mut retired = self.retired.lock();
        for segment in failed {
            retired.0.push_front(segment);
        }
        outcome.map(|()| retired.0.front().map(|first| first.due))
    }

    fn remove_files(&self, base: Offset) -> Result<()> {
        let kinds = SegmentFileKind::OF_SEGMENT
            .into_iter()
            .chain([SegmentFileKind::Snapshot]);
        for kind in kinds {
            let file = SegmentFile::live(base, kind).in_state(FileState::Deleted);
            let path: PathBuf = self.dir().join(file.name());
            remove_file_if_exists(&*self.fs, &path)?;
        }
        Ok(())
    }
}
