//! Deletes the oldest records of a log: whole segments for retention and for space, or up to any offset for delete-records.
//!
//! Unsynced removals persist in any order, and power loss must not leave a gap. So either the directory is synced after each segment, or
//! the manifest first gets the new log start offset, below which loading ignores gaps. Neither way needs free space or a checkpoint.
//!
//! Implements tests/spec/log.md 10 and tests/spec/state.md 6.10, 7.6, 8.5.

use std::sync::Arc;

use super::{FlushGuard, Remover};
use crate::error::{ErrorKind, Result};
use crate::format::names::{FileState, SegmentFile, SegmentFileKind};
use crate::io::remove_file_if_exists;
use crate::segment::{Segment, remove_files};
use crate::types::Offset;

/// Up to this many segments, a sync for each costs no more than a new manifest.
const FEW_SEGMENTS: usize = 3;
/// More segments are deleted in steps of this many, because each keeps its files open until its step ends.
const SEGMENTS_PER_STEP: usize = 16;

/// When the files of a deleted segment free their space.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Removal {
    Now,
    /// After `file.delete.delay.ms`. They are renamed until then, which may itself need space.
    Delayed,
}

/// The totals of a deletion.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct Deleted {
    /// How many segments.
    pub segments: usize,
    /// Their bytes.
    pub bytes: u64,
}

impl Remover {
    /// Durably deletes the closed segments that end at or below both `end` and the high watermark, oldest first.
    ///
    /// `truncations` is the log's truncation counter at the time when `end` was chosen. If it has changed, `end` may refer to other records,
    /// so nothing is deleted. After a failure the remaining segments are below the log start offset, and the next call deletes them.
    pub(crate) fn delete_below(
        &self,
        end: Offset,
        truncations: u64,
        removal: Removal,
    ) -> Result<Deleted> {
        let flush = self.lock_and_resume()?;
        self.writer.lock().check_writable()?;
        let list = self.published.segments();
        let kept = list.from_floor(end.min(self.published.ends().1.high_watermark));
        if truncations != self.published.truncations()
            || kept.is_empty()
            || kept.len() == list.len()
        {
            return Ok(Deleted::default());
        }
        let start = kept[0].base_offset();
        let oldest = &list.as_slice()[..list.len() - kept.len()];
        let deleted = Deleted {
            segments: oldest.len(),
            bytes: oldest.iter().map(|segment| segment.size_bytes()).sum(),
        };
        // The list would keep the files of all segments open.
        drop(list);
        flush.sync_first_segment(start)?;
        let mut writer = self.writer.lock();
        // The program may have lowered the high watermark during those syncs.
        if start > writer.high_watermark() {
            return Ok(Deleted::default());
        }
        writer.sync_first_snapshot(start)?;
        writer.search_partly_deleted(start)?;
        writer.raise_start(start);
        drop(writer);

        let (_unlisted, has_stored_start) =
            self.unlist_oldest(start, deleted.segments > FEW_SEGMENTS)?;
        let step = if has_stored_start {
            SEGMENTS_PER_STEP
        } else {
            1
        };
        let failed = |e| self.local.record_failure("retention of", e);
        for done in (0..deleted.segments).step_by(step) {
            let count = step.min(deleted.segments - done);
            self.remove_oldest(&flush, count, removal).map_err(failed)?;
        }
        self.forget_deleted(start, removal).map_err(failed)?;
        self.report_deleted(deleted);
        Ok(deleted)
    }

    /// Removes the `count` oldest segments with one sync. Appends continue meanwhile.
    fn remove_oldest(&self, flush: &FlushGuard<'_>, count: usize, removal: Removal) -> Result<()> {
        let list = self.published.segments();
        let oldest = self.old_segments(list.as_slice()[..count].to_vec());
        let first_kept = list.as_slice()[count].base_offset();
        drop(list);
        for segment in &*oldest {
            // Readers that still use the segment must be able to continue without its file names.
            segment.detach()?;
            self.remove_records(segment, removal)?;
        }
        flush.sync_dir()?;
        // Records that power loss restores need their transaction index and their producer snapshot, so those files go only now.
        for segment in &*oldest {
            self.remove_other_files(segment, removal)?;
        }
        self.published.remove_segments_below(first_kept);
        Ok(())
    }

    /// Takes the `.log` file of a segment out of the log. An earlier attempt may have done that.
    fn remove_records(&self, segment: &Segment, removal: Removal) -> Result<()> {
        let (fs, dir) = (self.local.fs(), self.local.dir());
        let live = |kind| SegmentFile::live(segment.base_offset(), kind);
        let records = live(SegmentFileKind::Log);
        if removal == Removal::Delayed {
            let retired = records.in_state(FileState::Deleted);
            return match fs.rename(&dir.join(records.name()), &dir.join(retired.name())) {
                Err(e) if e.is_not_found() => Ok(()),
                renamed => renamed,
            };
        }
        // A backup would take an index without its `.log` for a lost segment, whereas a missing index is rebuilt.
        let indexes = [SegmentFileKind::OffsetIndex, SegmentFileKind::TimeIndex].map(live);
        for file in indexes.into_iter().chain([records]) {
            remove_file_if_exists(fs, &dir.join(file.name()))?;
        }
        Ok(())
    }

    fn remove_other_files(&self, segment: &Arc<Segment>, removal: Removal) -> Result<()> {
        if removal == Removal::Delayed {
            return self.retire_segment(&mut self.writer.lock(), segment);
        }
        let base = segment.base_offset();
        for state in [FileState::Live, FileState::Deleted] {
            remove_files(self.local.fs(), &self.local.dir(), base, state)?;
        }
        self.writer.lock().remove_snapshot(base)
    }

    /// Drops the writer's state about the deleted segments below `start`.
    fn forget_deleted(&self, start: Offset, removal: Removal) -> Result<()> {
        let mut writer = self.writer.lock();
        writer.forget_rolls_below(start);
        if removal == Removal::Now && writer.end() == start && !writer.needs_first_snapshot() {
            // The log may have rolled just to delete its last records. The new segment has then used as many inodes as the old one has
            // freed, so this snapshot, which loading does not need, may be the only gain.
            writer.remove_snapshot(start)?;
        }
        let has_replaced_file = writer.trim_epochs(start)?;
        drop(writer);
        // Kafka would trim a restored epoch file only to the checkpointed log start offset, and no checkpoint has the new one.
        if has_replaced_file {
            self.local.sync_dir()?;
        }
        Ok(())
    }

    /// Raises the log start offset to `before`, and removes the leader epochs below it. The caller has checkpointed that offset.
    pub(crate) fn delete_records(&self, before: Offset) -> Result<()> {
        let partition = self.local.partition();
        let out_of_range = |text| {
            let error = self.local.error(ErrorKind::OffsetOutOfRange, text);
            Err(error.at_offset(before))
        };
        if before.0 < 0 {
            return out_of_range(format!(
                "cannot delete the records of {partition} before the negative offset {before}; to delete all of them, pass the log end \
                 offset (klog_log_end_offset)"
            ));
        }
        let (_flush, mut writer) = self.lock_for_deletion(before)?;
        let limit = writer.high_watermark();
        if before > limit {
            return out_of_range(format!(
                "the log {partition} cannot start at {before}, above its high watermark {limit}"
            ));
        }
        if before > self.published.start_offset() {
            // A transaction may begin below the new log start offset and continue above it. The last stable offset then depends on its
            // first remaining batch. The search for that batch reads the log and may fail, so it comes before any change.
            writer.search_partly_deleted(before)?;
            writer.trim_epochs(before)?;
            writer.raise_start(before);
        }
        Ok(())
    }
}
