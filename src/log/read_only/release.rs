//! Closes the files that a read-only log no longer needs. An open file would keep its disk space after the owner has deleted it.

use std::collections::BTreeSet;

use super::{Refreshed, Refresher, Seen};
use crate::format::names::{FileState, SegmentFile, SegmentFileKind};

impl Refresher {
    /// Closes the files that the overlay has kept open since loading, except the `.log` and index files of segments that are still in use.
    pub(super) fn release_unused(&self, seen: &Seen) {
        let list = self.published.segments();
        let loaded = list.iter().filter(|segment| segment.is_in(&*seen.overlay));
        let bases: BTreeSet<_> = loaded.map(|segment| segment.base_offset()).collect();
        seen.overlay.retain_base_files(|path| {
            let file = path.file_name().and_then(SegmentFile::parse);
            file.is_some_and(|file| {
                file.state == FileState::Live
                    && file.kind != SegmentFileKind::Snapshot
                    && bases.contains(&file.offset)
            })
        });
    }

    /// Marks the log as gone and closes all its files, even if handles to the log remain. Later calls do nothing, because a new log
    /// may have the same directory by then.
    pub(super) fn release_all(&self, seen: &mut Seen) {
        if seen.outcome != Some(Refreshed::Gone) {
            seen.outcome = Some(Refreshed::Gone);
            self.stop_watching();
            self.local.fs().release_below(&self.local.dir());
        }
    }
}
