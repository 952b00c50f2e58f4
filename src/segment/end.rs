//! Decides whether the recovery point is known to be the end of a batch in the last segment.
//!
//! No CRC covers the base offset of a batch, and the last batch of a log has no successor to compare that offset with. If a batch is
//! known to end at the recovery point, [`super::BatchReader`] can check the last batch's offsets against the recovery point instead.

use std::ops::Range;
use std::path::Path;

use super::index_access::is_unreadable;
use super::{Segment, path_of};
use crate::error::Result;
use crate::format::marker;
use crate::format::names::SegmentFileKind;
use crate::format::time_index::{ENTRY_BYTES, TimeEntry};
use crate::format::writer_history::{self, WriterHistory};
use crate::io::{FileSystem, OpenMode, SMALL_FILE_BYTES_MAX, exists, read_parsed};
use crate::types::Offset;

/// Returns the recovery point if a batch of the last segment provably ended there, otherwise [`Offset::NONE`]. `offsets` is the range
/// of the segment, which ends at [`Offset::MAX`] for the last one.
///
/// The recovery point is not always the end of a batch, because a truncation can leave it in an offset gap. Either of two things proves
/// that a batch ends there:
/// - The shutdown was clean.
/// - The last time index entry is for the offset just before the recovery point. A time entry always has the last offset of a batch.
///   This proof is not accepted if klog has recorded that a gap may end at the recovery point (see `may_end_gap`).
pub(crate) fn proven_end(
    fs: &dyn FileSystem,
    dir: &Path,
    offsets: &Range<Offset>,
    recovery_point: Offset,
) -> Result<Offset> {
    // This is not the last segment, or it has no record below the recovery point.
    if offsets.end < Offset::MAX || recovery_point <= offsets.start {
        return Ok(Offset::NONE);
    }
    // Kafka's clean shutdown file, in the parent of the partition directory.
    if exists(fs, &dir.with_file_name(marker::FILE))? {
        return Ok(recovery_point);
    }
    // The last entry of the time index. It stays all zeros if the index is missing or empty.
    let mut stored = [0; ENTRY_BYTES];
    let path = path_of(dir, offsets.start, SegmentFileKind::TimeIndex);
    match fs.open(&path, OpenMode::Read) {
        Ok(index) => {
            // Read the last complete entry. A full disk or a crash may have left a partial entry after it.
            if let Some(last) = (index.len()? / ENTRY_BYTES as u64).checked_sub(1) {
                match index.read_at(&mut stored, last * ENTRY_BYTES as u64) {
                    Err(e) if is_unreadable(&e) => return Ok(Offset::NONE),
                    read => read?,
                };
            }
        }
        Err(e) if e.is_not_found() => {}
        Err(e) => return Err(e),
    }
    let entry = TimeEntry::decode(&stored, 0, offsets.start);
    // A timestamp of 0 is not a real entry: the index is missing or empty, or ends in preallocated zeros.
    let is_proven =
        entry.is_some_and(|entry| entry.timestamp.0 > 0 && entry.offset.next() == recovery_point);
    if is_proven && !may_end_gap(fs, dir, recovery_point)? {
        return Ok(recovery_point);
    }
    Ok(Offset::NONE)
}

/// Returns whether an offset gap may end at `offset`, according to the writer history (`klog.writers`). The history overrides the time
/// index, which has no checksum. A missing or unparsable history shows no gap.
fn may_end_gap(fs: &dyn FileSystem, dir: &Path, offset: Offset) -> Result<bool> {
    let path = dir.join(writer_history::FILE);
    let found = read_parsed(fs, &path, SMALL_FILE_BYTES_MAX, WriterHistory::parse)?;
    Ok(matches!(found, Some(Ok(history)) if history.may_have_gap_until(offset)))
}

impl Segment {
    /// Calls [`proven_end`] for this segment, whose offsets are below `limit`.
    pub(crate) fn proven_end(&self, limit: Offset, recovery_point: Offset) -> Result<Offset> {
        let offsets = self.base_offset..limit;
        proven_end(&*self.fs, &self.dir, &offsets, recovery_point)
    }
}
