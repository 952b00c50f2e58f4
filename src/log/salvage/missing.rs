//! The part of salvage for records that are missing, and not corrupt: it records them in the manifest as accepted, and keeps their offsets
//! from being used again.

use std::path::Path;

use super::Salvage;
use crate::error::Result;
use crate::format::manifest::{LostSegment, Manifest};
use crate::format::names::SegmentFileKind;
use crate::io::{FileSystem, OpenMode};
use crate::log::manifest_file;
use crate::segment::path_of;
use crate::types::Offset;

/// Returns the offset up to which the log is known to have had synced records. `stored` is its manifest as it is on the disk.
pub(crate) fn proven_end(stored: &Manifest, recovery_point: Offset) -> Offset {
    // A segment is listed only once it has a synced record.
    let listed = stored.segments.keys().map(|base| base.next());
    // An interrupted salvage has stored the missing end of the log as a loss that is not accepted yet.
    let unaccepted = stored.lost.iter().filter(|lost| !lost.is_accepted);
    let lost = unaccepted.map(|lost| lost.offsets.end);
    let ends = listed.chain(lost).filter(|end| *end < Offset::MAX);
    ends.fold(recovery_point, Offset::max)
}

impl Salvage {
    /// Records that the end of the log is missing: the offsets from `end`, where the salvaged batches end, up to `proven_end`.
    pub(super) fn add_missing_end(&mut self, end: Offset, proven_end: Offset) {
        self.missing_end = Some(proven_end);
        // The new loss covers everything from `end` on, so it replaces the listed segments and the unaccepted losses there.
        self.manifest.segments.retain(|base, _| *base < end);
        let lost = &mut self.manifest.lost;
        lost.retain(|lost| lost.is_accepted || lost.offsets.start < end);
        lost.push(LostSegment {
            offsets: end..proven_end,
            is_accepted: false,
        });
    }

    /// Stores the losses, before any segment changes. The sizes of the segments leave the manifest, because a rewrite changes them.
    pub(crate) fn record_losses(&mut self, fs: &dyn FileSystem, dir: &Path) -> Result<()> {
        self.manifest.forget_sizes();
        self.store_manifest(fs, dir)
    }

    /// Accepts the losses, after the segments were rewritten. If the end of the log is missing, an empty segment after it keeps the log end
    /// offset.
    pub(crate) fn accept_losses(&mut self, fs: &dyn FileSystem, dir: &Path) -> Result<()> {
        if let Some(base) = self.missing_end {
            let path = path_of(dir, base, SegmentFileKind::Log);
            fs.open(&path, OpenMode::Create)?.sync()?;
            fs.sync_dir(dir)?;
        }
        for lost in &mut self.manifest.lost {
            lost.is_accepted = true;
        }
        self.store_manifest(fs, dir)
    }

    /// Returns the losses that are not accepted yet.
    pub(crate) fn missing(&self) -> impl Iterator<Item = &LostSegment> {
        self.manifest.lost.iter().filter(|lost| !lost.is_accepted)
    }

    fn store_manifest(&self, fs: &dyn FileSystem, dir: &Path) -> Result<()> {
        if manifest_file::read(fs, dir)? == self.manifest {
            return Ok(());
        }
        manifest_file::store(fs, dir, &self.manifest)
    }
}
