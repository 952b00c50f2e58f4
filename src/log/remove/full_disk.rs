//! Lends a deletion the little space that it may need on a full disk.

use super::Remover;
use crate::error::Result;
use crate::format::names::{FileState, SegmentFile, SegmentFileKind};
use crate::log::load::list_segment_files;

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
}
