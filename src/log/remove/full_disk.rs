//! Frees space on a full disk. These steps work without any free space of their own, so they need no new checkpoint file.

use super::{Deleted, Remover};
use crate::error::Result;
use crate::format::names::{FileState, SegmentFile, SegmentFileKind};
use crate::io::remove_file_if_exists;
use crate::log::load::list_segment_files;
use crate::segment::remove_files;
use crate::types::Offset;

impl Remover {
    /// Frees a few blocks and an inode by spilling one file: an index, or a producer snapshot at or below the log start offset that loading
    /// does not need. Returns whether there was such a file. The space is only borrowed: the file must be written back before the next
    /// append.
    pub(crate) fn borrow_space(&self) -> Result<bool> {
        let writer = self.writer.lock();
        writer.check_writable()?;
        let Some(fs) = self.local.spill_fs() else {
            return Ok(false);
        };
        let may_spill = |file: &SegmentFile| match file.kind {
            _ if file.state != FileState::Live => false,
            SegmentFileKind::OffsetIndex | SegmentFileKind::TimeIndex => true,
            SegmentFileKind::Snapshot => {
                file.offset <= self.published.start_offset() && !writer.needs_first_snapshot()
            }
            _ => false,
        };
        let dir = self.local.dir();
        let files = list_segment_files(fs.disk(), &dir)?;
        let Some(file) = files.into_iter().find(may_spill) else {
            return Ok(false);
        };
        if file.kind != SegmentFileKind::Snapshot
            && let Some(segment) = self.published.segments().floor(file.offset)
        {
            // After a failure the file stays open and frees no space, so the caller borrows the next one.
            let _ = segment.close_index_files();
        }
        fs.spill(&dir.join(file.name()))
            .map_err(|e| self.local.record_error(e))?;
        Ok(true)
    }

    /// Removes the oldest segment without the usual delay, if it is not the active segment and ends at or below both `limit` and the
    /// high watermark. Returns `None` if there is no such segment.
    ///
    /// The new log start offset needs no checkpoint, because loading never sets it below the base offset of the first segment. Each removal
    /// is durable before the next one, so power loss leaves no gap.
    pub(crate) fn remove_oldest(&self, limit: Offset) -> Result<Option<Deleted>> {
        let (_flush, mut writer) = self.lock_for_retention(limit)?;
        let list = self.published.segments();
        let dir = self.local.dir();
        let [oldest, next, ..] = list.as_slice() else {
            return Ok(None);
        };
        if next.base_offset() > limit.min(writer.high_watermark()) {
            return Ok(None);
        }
        writer.sync_first_snapshot(next.base_offset())?;
        // Remove the segment from the manifest first, or the next startup would report it as lost.
        let _unlisted = self.unlist(&|base| base < next.base_offset())?;
        let mut remove = || {
            // Readers that still use the segment must be able to continue without its file names.
            oldest.detach()?;
            // The next segment may be new and empty. Its file name is then the only remaining record of the log end offset, so that name
            // must be durable first.
            self.local.sync_dir()?;
            // A backup would take an index without its `.log` for a lost segment, whereas a missing index is rebuilt.
            for kind in [
                SegmentFileKind::OffsetIndex,
                SegmentFileKind::TimeIndex,
                SegmentFileKind::Log,
            ] {
                remove_file_if_exists(self.local.fs(), &oldest.path(kind))?;
            }
            // This second sync makes the removal durable. Other processes no longer find the segment, so this process drops it too, even
            // if the sync fails.
            let synced = self.local.sync_dir();
            writer.raise_start(next.base_offset());
            self.published.remove_segments_below(next.base_offset());
            synced?;
            for state in [FileState::Live, FileState::Deleted] {
                remove_files(self.local.fs(), &dir, oldest.base_offset(), state)?;
            }
            writer.remove_snapshot(oldest.base_offset())?;
            if next.size_bytes() == 0 && !writer.needs_first_snapshot() {
                // The log is empty now, and loading does not need the snapshot of `next`. The log may have rolled just to delete its
                // last records. The new segment has then used as many inodes as the old one frees, so removing this snapshot may be the
                // only net gain.
                writer.remove_snapshot(next.base_offset())?;
            }
            Ok(())
        };
        remove().map_err(|e| self.local.record_error(e))?;
        writer.trim_epochs(next.base_offset())?;
        // If power loss restores an untrimmed epoch file, startup normally trims it again, to the checkpointed log start offset. But no
        // checkpoint has the new offset here. So the trimmed file must be durable.
        self.local
            .sync_dir()
            .map_err(|e| self.local.record_error(e))?;
        Ok(Some(self.report_deleted(std::slice::from_ref(oldest))))
    }
}
