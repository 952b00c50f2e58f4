//! Splits a segment whose offsets are too far from its base offset for the 32-bit entries of an index. Old versions of Kafka could
//! write such segments. Implements tests/spec/log.md 8.6, 11.1 and 11.4.
//!
//! The new segments are called *parts*. They replace the old segment as in compaction:
//! 1. The parts are written as `.cleaned` files, and then renamed to `.swap`.
//! 2. The old segment is renamed to `.deleted`.
//! 3. The parts get their final, *live* names.
//!
//! After a crash, loading undoes the split if step 2 has not happened, and completes it otherwise ([`super::leftovers`]).
//!
//! The bytes are copied unchecked, so a part may hold a corrupt batch of the old segment. The parts have no indexes yet. After the split,
//! loading starts again and recovers them.

use std::path::Path;
use std::sync::Arc;

use crate::error::{Error, ErrorKind, Result};
use crate::format::names::{FileState, SegmentFile, SegmentFileKind};
use crate::io::{File, FileSystem, OpenMode, copy_to_file};
use crate::segment::{BatchScan, Segment, SegmentOptions};
use crate::types::{MAX_RELATIVE_OFFSET, Offset, TimestampMs};

/// The bytes `start..end` of the old file, which become the segment with the base offset `base`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Part {
    base: Offset,
    /// The highest offset in the part.
    last: Offset,
    start: u64,
    end: u64,
}

/// Splits the segment at `base`. Returns the base offsets of the new segments.
pub(super) fn split(
    fs: &Arc<dyn FileSystem>,
    dir: &Arc<Path>,
    base: Offset,
    options: SegmentOptions,
) -> Result<Vec<Offset>> {
    let segment = Segment::open(fs, dir, base, options, TimestampMs(0))?;
    let parts = parts_of(Arc::clone(segment.file()), segment.size_bytes())?;
    // Without a part at a new base offset, the split would only reproduce the old segment.
    if parts.iter().all(|part| part.base == base) {
        let text = format!("segment {base} cannot be split: it holds one batch, or none");
        return Err(Error::new(ErrorKind::SegmentOverflow, text));
    }
    let path = |base, state| {
        let file = SegmentFile::live(base, SegmentFileKind::Log);
        dir.join(file.in_state(state).name())
    };
    // The parts inherit the modification time, which retention uses for segments without timestamps.
    let modified = segment.modified()?;
    for part in &parts {
        let cleaned = path(part.base, FileState::Cleaned);
        // Only users who may read the old segment may read its parts.
        let original = segment.path(SegmentFileKind::Log);
        let bytes = part.start..part.end;
        copy_to_file(&**fs, &**segment.file(), bytes, &cleaned, Some(&original))?;
        fs.set_modified(&cleaned, modified)?;
    }
    fs.sync_dir(dir)?;
    // Highest base offset first: after a crash, a remaining `.cleaned` file shows that the `.swap` files above it are incomplete.
    for part in parts.iter().rev() {
        let cleaned = path(part.base, FileState::Cleaned);
        fs.rename(&cleaned, &path(part.base, FileState::Swap))?;
        fs.sync_dir(dir)?;
    }
    // The remaining steps are those that complete a split after a crash.
    super::settle_swaps(&**fs, dir)?;
    Ok(parts.iter().map(|part| part.base).collect())
}

/// If the `.log.swap` files among `files` are the parts of a split, returns the `.log` of its old segment, which is live or `.deleted`.
///
/// Nothing records a split, so this computes the parts of each candidate again. It compares their base offsets and sizes with those of
/// the `.swap` files, but not their bytes. `files` must be sorted by offset.
pub(super) fn find_old_segment(
    fs: &dyn FileSystem,
    dir: &Path,
    files: &[SegmentFile],
) -> Result<Option<SegmentFile>> {
    let logs = files.iter().filter(|f| f.kind == SegmentFileKind::Log);
    let mut swaps = Vec::new();
    for swap in logs.clone().filter(|f| f.state == FileState::Swap) {
        swaps.push((swap.offset, fs.stat(&dir.join(swap.name()))?.len));
    }
    let Some(&(lowest_swap, _)) = swaps.first() else {
        return Ok(None);
    };
    // The old segment starts at or before its parts. While it is live, it is the last live segment that does. Once it is `.deleted`, it
    // can be any of the `.deleted` ones, because the names do not show which deletion they belong to.
    let earlier = logs.filter(|f| f.offset <= lowest_swap);
    let last_live = earlier.clone().rfind(|f| f.state == FileState::Live);
    // A live segment with the base offset of a `.swap` file is still to be replaced, so no `.deleted` file can be the old segment.
    let replaces_live = last_live.is_some_and(|live| live.offset == lowest_swap);
    let deleted = earlier.filter(|f| f.state == FileState::Deleted && !replaces_live);
    let swap_bytes: u64 = swaps.iter().map(|&(_, bytes)| bytes).sum();
    for old in deleted.chain(last_live) {
        let file = fs.open(&dir.join(old.name()), OpenMode::Read)?;
        let size_bytes = file.len()?;
        // While the old segment is live, all its parts are `.swap` files. This spares most other swaps the scan.
        if old.state == FileState::Live && size_bytes != swap_bytes {
            continue;
        }
        let parts = match parts_of(file, size_bytes) {
            // A split of this file would have failed with the same error, so it is not the old segment.
            Err(e) if !e.is_io() => continue,
            parts => parts?,
        };
        // Only a segment that overflows is ever split. Without this check, a compaction that has removed nothing would match too.
        let overflows = parts.iter().any(|part| !fits(old.offset, part.last));
        // The first parts may be live already, so the `.swap` files must be the last ones.
        let expected: Vec<_> = parts.iter().map(|p| (p.base, p.end - p.start)).collect();
        if overflows && expected.ends_with(&swaps) {
            return Ok(Some(*old));
        }
    }
    Ok(None)
}

/// Whether the indexes of a segment at `base` can hold `offset`.
fn fits(base: Offset, offset: Offset) -> bool {
    offset.0.saturating_sub(base.0) <= i64::from(MAX_RELATIVE_OFFSET)
}

/// Divides a segment into parts. Each part takes batches as long as their offsets are at most `MAX_RELATIVE_OFFSET` above its base
/// offset. Invalid bytes at the end of the file stay with the last part, where recovery handles them.
fn parts_of(file: Arc<dyn File>, size_bytes: u64) -> Result<Vec<Part>> {
    let mut scan = BatchScan::headers(file, 0..size_bytes);
    let mut parts: Vec<Part> = Vec::new();
    loop {
        let scanned = match scan.next_batch() {
            Ok(Some(scanned)) => scanned,
            Ok(None) => break,
            Err(e) if e.is_corrupt_data() => break,
            Err(e) => return Err(e),
        };
        let last = scanned.header.last_offset;
        match parts.last_mut() {
            Some(part) if fits(part.base, last) => {
                part.last = part.last.max(last);
                part.end = scanned.end();
            }
            _ => parts.push(Part {
                base: scan.base_offset_of(&scanned)?,
                last,
                start: scanned.position,
                end: scanned.end(),
            }),
        }
    }
    if let Some(last) = parts.last_mut() {
        last.end = size_bytes;
    }
    debug_assert!(
        parts.windows(2).all(|pair| pair[0].end == pair[1].start),
        "a split loses no bytes between its parts"
    );
    Ok(parts)
}
