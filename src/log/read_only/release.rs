//! Closes the files that a read-only log no longer needs, so that their space is freed when the owner removes them.

use super::{Refreshed, Refresher, Seen};
use crate::format::names::{FileState, SegmentFile, SegmentFileKind};
use crate::sorted::SortedSet;

impl Refresher {
    /// The overlay of a load keeps every file that the load has opened. This leaves it only those of its remaining segments.
    pub(super) fn release_unused(&self, seen: &Seen) {
        let list = self.published.segments();
        let loaded = list.iter().filter(|segment| segment.is_in(&*seen.overlay));
        let bases: SortedSet<_> = loaded.map(|segment| segment.base_offset()).collect();
        seen.overlay.retain_base_files(|path| {
            let file = path.file_name().and_then(SegmentFile::parse);
            file.is_some_and(|file| {
                file.state == FileState::Live
                    && file.kind != SegmentFileKind::Snapshot
                    && bases.contains(&file.offset)
            })
        });
    }

    /// Closes all files of a log that is gone, whatever handles remain. Only once, because a new log may take its place.
    pub(super) fn release_all(&self, seen: &mut Seen) {
        if seen.outcome.replace(Refreshed::Gone) != Some(Refreshed::Gone) {
            self.stop_watching();
            self.local.fs().release_below(&self.local.dir());
        }
    }
}
