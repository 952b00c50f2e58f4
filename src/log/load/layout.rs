//! Checks that the base offsets in the names of segments agree with their batches, before loading repairs or recovers any segment.
//!
//! A segment that was renamed, or copied from another log, makes loading fail. The checks only read.

use std::path::Path;
use std::sync::Arc;

use super::list_segment_files;
use crate::error::{Error, ErrorKind, Result};
use crate::format::check;
use crate::format::names::{FileState, SegmentFile, SegmentFileKind};
use crate::io::FileSystem;
use crate::log::segments::with_limits;
use crate::segment::{BatchScan, Consumer, Segment, SegmentOptions, Step};
use crate::types::{Offset, TimestampMs};

/// Opens the segments in `dir` without checking or recovering them, for a sequential read of their batches.
pub(crate) fn open_all(fs: &Arc<dyn FileSystem>, dir: &Arc<Path>) -> Result<Vec<Arc<Segment>>> {
    // A sequential read needs no index settings.
    let options = SegmentOptions {
        index_interval_bytes: 0,
        index_bytes_max: 0,
    };
    let files = list_segment_files(&**fs, dir)?.into_iter();
    files
        .filter(|file| file.kind == SegmentFileKind::Log && file.state == FileState::Live)
        .map(|file| Segment::open(fs, dir, file.offset, options, TimestampMs::NONE))
        .collect()
}

/// Fails if a segment was renamed to a higher base offset, or if it hides offsets of an earlier segment. For example, if segment 0 holds
/// the offsets 0 to 99 and segment 50 only 50 to 59, then 60 to 99 are hidden: a read looks for them in segment 50.
///
/// Returns the base offsets of the empty segments that start inside the offset range of an earlier segment. A failed roll leaves
/// such segments, and the caller can delete them.
pub(crate) fn check_layout(segments: &[Arc<Segment>]) -> Result<Vec<Offset>> {
    debug_assert!(
        segments.is_sorted_by_key(|segment| segment.base_offset()),
        "segments are checked in offset order"
    );
    let mut shadowed = Vec::new();
    // The segment with the highest end offset so far, and that offset. They are not one `Option`, because the compiler would then
    // compare the offset before it is initialized, which valgrind reports in users' programs.
    let mut max_end_segment: Option<&Arc<Segment>> = None;
    let mut max_end = Offset(i64::MIN);
    // `limit` is the next base offset, or `MAX` for the last segment.
    for (segment, limit) in with_limits(segments, Offset::MAX) {
        let base = segment.base_offset();
        match max_end_segment {
            // The usual case: an earlier segment ends exactly at this base offset, which confirms the name.
            Some(_) if max_end == base => {}
            Some(_) if max_end > base && segment.size_bytes() == 0 => shadowed.push(base),
            // This segment overlaps `earlier`. Reads from `base` up to `limit` go to this segment, so it must reach the end of `earlier`,
            // or `limit` if that is lower. Otherwise the offsets that it lacks would be unreachable.
            Some(earlier) if max_end > base && valid_end(segment, limit)? < max_end.min(limit) => {
                return Err(layout_error(
                    segment,
                    &format!(
                        "it overlaps segment {}, which holds offsets up to {}; run `klog repair`, \
                     or move the segment that does not belong to this log out of the directory",
                        earlier.base_offset(),
                        max_end + -1
                    ),
                ));
            }
            // Nothing confirms the name: this is the first segment, or it follows a gap, or its overlap hides nothing.
            _ => check_name(segment, limit)?,
        }
        // The end is needed only to check later segments, so it is skipped for the last one.
        if limit < Offset::MAX {
            let mut end = segment.estimate_next_offset()?;
            // The estimate comes from unchecked headers, so an apparent overlap is confirmed by a scan.
            if end > limit {
                end = valid_end(segment, limit)?;
            }
            if end >= max_end {
                max_end_segment = Some(segment);
                max_end = end;
            }
        }
    }
    Ok(shadowed)
}

/// Returns the offset after the last valid batch, where recovery would end the segment.
fn valid_end(segment: &Segment, limit: Offset) -> Result<Offset> {
    let mut reader = segment.reader(limit, Consumer::Recovery);
    while let Step::Batch(_) = reader.step()? {}
    Ok(reader.next_offset())
}

/// Fails if the first batch is intact and starts below the base offset in the file name, which means that the file was renamed.
fn check_name(segment: &Segment, limit: Offset) -> Result<()> {
    let base = segment.base_offset();
    if base == Offset::ZERO {
        return Ok(());
    }
    let mut scan = BatchScan::headers(Arc::clone(segment.file()), 0..segment.size_bytes());
    // A missing or corrupt first batch says nothing about the name.
    let Ok(first) = scan.frame_at(0)? else {
        return Ok(());
    };
    let offset = first.header.base_offset;
    // The name is suspect only if the batch starts at a valid offset below `base`, and is intact.
    if !(Offset::ZERO..base).contains(&offset) || !scan.has_valid_crc(&first)? {
        return Ok(());
    }
    // The CRC does not cover a batch's base offset, so that field may be corrupt while the name is right. This is assumed if the batch
    // fits between `base` and `next`: the base offset of the next batch, or else of the next segment, or `MAX` if there is neither.
    // `slack` is the number of offsets that the batch would leave unused there, and is negative if it does not fit.
    let next = scan.offset_field_at(first.end())?.unwrap_or(limit);
    if next < Offset::MAX && check::slack(&first.header, &(base..next)) >= 0 {
        return Ok(());
    }
    let name = SegmentFile::live(offset, SegmentFileKind::Log).name();
    Err(layout_error(
        segment,
        &format!(
            "its first batch has offset {offset}, below the base offset in its name; \
         if the file was renamed, rename it to {name} and its indexes likewise"
        ),
    ))
}

fn layout_error(segment: &Segment, why: &str) -> Error {
    let path = segment.path(SegmentFileKind::Log);
    Error::new(
        ErrorKind::CorruptState,
        format!("cannot load {}: {why}", path.display()),
    )
    .in_file(&path)
}
