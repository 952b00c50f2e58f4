//! Evidence of where the last batch of a log ends.

use std::ops::Range;
use std::path::Path;

use super::{Segment, path_of};
use crate::error::Result;
use crate::format::marker;
use crate::format::names::SegmentFileKind;
use crate::format::time_index::{ENTRY_BYTES, TimeEntry};
use crate::io::{FileSystem, OpenMode, exists};
use crate::types::Offset;

/// Returns the recovery point if a batch of the last segment provably ended there, otherwise [`Offset::NONE`].
///
/// A truncation can leave the recovery point inside an offset gap. It is proven only by a clean shutdown, or by the last
/// entry of the time index.
pub(crate) fn proven_end(
    fs: &dyn FileSystem,
    dir: &Path,
    offsets: &Range<Offset>,
    recovery_point: Offset,
) -> Result<Offset> {
    if offsets.end < Offset::MAX || recovery_point <= offsets.start {
        return Ok(Offset::NONE);
    }
    if exists(fs, &dir.with_file_name(marker::FILE))? {
        return Ok(recovery_point);
    }
    let mut stored = [0; ENTRY_BYTES];
    match fs.open(
        &path_of(dir, offsets.start, SegmentFileKind::TimeIndex),
        OpenMode::Read,
    ) {
        Ok(index) => {
            index.read_at(&mut stored, index.len()?.saturating_sub(ENTRY_BYTES as u64))?;
        }
        Err(e) if e.is_not_found() => {}
        Err(e) => return Err(e),
    }
    let entry = TimeEntry::decode(&stored, 0, offsets.start);
    let is_proven =
        entry.is_some_and(|entry| entry.timestamp.0 > 0 && entry.offset.next() == recovery_point);
    Ok(if is_proven {
        recovery_point
    } else {
        Offset::NONE
    })
}

impl Segment {
    /// As [`proven_end`], for this segment with offsets below `limit`.
    pub(crate) fn proven_end(&self, limit: Offset, recovery_point: Offset) -> Result<Offset> {
        proven_end(
            &*self.fs,
            &self.dir,
            &(self.base_offset..limit),
            recovery_point,
        )
    }
}
