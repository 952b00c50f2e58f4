//! What a repair sets right that no recovery does: bytes that no checksum covers, and segments that a replacement left behind.
//!
//! Each is changed only where the rest of the log tells what it was. A recovery comes afterwards.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::error::Result;
use crate::format::batch::{LEADER_EPOCH_AT, MAGIC_AT};
use crate::format::check::{self, Defect};
use crate::format::names::{FileState, SegmentFileKind};
use crate::io::{FileSystem, OpenMode};
use crate::log::{open_all, with_limits};
use crate::segment::{Consumer, Scanned, Segment, remove_files};
use crate::types::{LeaderEpoch, Offset};

/// Sets right what can be in the log in `dir`.
pub(super) fn mend(fs: &Arc<dyn FileSystem>, dir: &Path, recovery_point: Offset) -> Result<()> {
    let segments = remove_superseded(&**fs, dir, open_all(fs, &dir.into())?)?;
    for (segment, limit) in with_limits(&segments, Offset::MAX) {
        mend_headers(&**fs, segment, limit, recovery_point)?;
    }
    mend_epochs(&**fs, &segments)
}

fn write(fs: &dyn FileSystem, path: &Path, position: u64, bytes: &[u8]) -> Result<()> {
    let file = fs.open(path, OpenMode::ReadWrite)?;
    file.write_at(bytes, position)?;
    file.sync()
}

/// Restores the magic of a batch whose CRC matches, and its base offset if its neighbours leave exactly enough offsets.
fn mend_headers(
    fs: &dyn FileSystem,
    segment: &Segment,
    limit: Offset,
    recovery_point: Offset,
) -> Result<()> {
    let path = segment.path(SegmentFileKind::Log);
    let recovery_point = segment.proven_end(limit, recovery_point)?;
    let mut reader = segment
        .reader(limit, Consumer::Inspection)
        .with_recovery_point(recovery_point);
    while let Some(lost) = reader.next_corruption()? {
        let end = if lost.offsets.end == Offset::MAX {
            recovery_point
        } else {
            lost.offsets.end
        };
        let lost = lost.without_zeros(segment.file(), end)?;
        let Some(header) = lost
            .header
            .filter(|header| header.is_v2() && lost.is_one_batch)
        else {
            continue;
        };
        match lost.defect {
            Defect::Magic(_) => write(fs, &path, lost.bytes.start + MAGIC_AT as u64, &[2])?,
            Defect::OffsetOrder(..) | Defect::Displaced(_)
                if check::slack(&header, &(lost.offsets.start..end)) == 0 =>
            {
                write(
                    fs,
                    &path,
                    lost.bytes.start,
                    &lost.offsets.start.0.to_be_bytes(),
                )?;
            }
            _ => {}
        }
    }
    Ok(())
}

/// Removes segments that the one before replaced: it has batches of theirs to the last, and none in their range that they have
/// not. Returns the others.
fn remove_superseded(
    fs: &dyn FileSystem,
    dir: &Path,
    segments: Vec<Arc<Segment>>,
) -> Result<Vec<Arc<Segment>>> {
    let mut kept: Vec<Arc<Segment>> = Vec::new();
    for segment in segments {
        match kept.last() {
            Some(before) if replaces(before, &segment)? => {
                remove_files(fs, dir, segment.base_offset(), FileState::Live)?;
                fs.sync_dir(dir)?;
            }
            _ => kept.push(segment),
        }
    }
    Ok(kept)
}

/// Whether `new` holds what compaction left of `old`.
fn replaces(new: &Segment, old: &Segment) -> Result<bool> {
    let base = old.base_offset();
    if new.estimate_next_offset()? <= base {
        return Ok(false);
    }
    let mut new = new.reader(base, Consumer::Recovery);
    let mut old = old.reader(Offset::MAX, Consumer::Recovery);
    let (mut met, mut end_of_new) = (false, None);
    let mut old_batch = old.next_intact()?;
    while let Some(batch) = new.next_intact()? {
        end_of_new = Some(batch.header.last_offset);
        if batch.header.last_offset < base {
            continue;
        }
        let range = |scanned: &Scanned| {
            let header = &scanned.header;
            (header.base_offset, header.last_offset)
        };
        // Batches keep their range when records of them go; whole ones may be gone.
        while old_batch
            .as_ref()
            .is_some_and(|old| old.header.last_offset < batch.header.last_offset)
        {
            old_batch = old.next_intact()?;
        }
        match &old_batch {
            Some(old) if range(old) == range(&batch) => met = true,
            // It goes beyond the old one: there were more that it replaced.
            None if met => {}
            _ => return Ok(false),
        }
    }
    let mut end_of_old = old_batch;
    while let Some(next) = old.next_intact()? {
        end_of_old = Some(next);
    }
    let is_covered = end_of_old.is_none_or(|old| Some(old.header.last_offset) <= end_of_new);
    Ok(met && is_covered)
}

/// A batch whose leader epoch is above those behind it, or below those before.
struct Odd {
    path: PathBuf,
    position: u64,
    epoch: LeaderEpoch,
}

/// Leader epochs never fall. One batch between others that says otherwise gets theirs.
fn mend_epochs(fs: &dyn FileSystem, segments: &[Arc<Segment>]) -> Result<()> {
    let mut before: Option<LeaderEpoch> = None;
    let mut current: Option<Odd> = None;
    for (segment, limit) in with_limits(segments, Offset::MAX) {
        let path = segment.path(SegmentFileKind::Log);
        let mut scan = segment.reader(limit, Consumer::Lookup);
        while let Some(scanned) = scan.next_intact()? {
            let header = &scanned.header;
            if !header.is_v2() || header.leader_epoch.0 < 0 {
                continue;
            }
            let next = header.leader_epoch;
            if let Some(odd) = &mut current {
                let is_above = odd.epoch > next && before.is_none_or(|before| before <= next);
                let is_below = before.is_some_and(|before| odd.epoch < before && before <= next);
                if is_above || is_below {
                    odd.epoch = before.unwrap_or(next);
                    let at = odd.position + LEADER_EPOCH_AT as u64;
                    write(fs, &odd.path, at, &odd.epoch.0.to_be_bytes())?;
                }
                before = Some(odd.epoch);
            }
            current = Some(Odd {
                path: path.clone(),
                position: scanned.position,
                epoch: next,
            });
        }
    }
    Ok(())
}
