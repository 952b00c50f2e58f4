//! Reads and writes a log's [`Manifest`], and detects lost segments.
//!
//! klog *unlists* a segment before it deletes or replaces it, so a listed segment that is missing, empty or shorter than listed has been
//! *lost*. The oldest segments are an exception if the manifest says that it may lag. The manifest also records the losses, and whether
//! they are accepted.
//!
//! A segment that is newer than the manifest is not listed. Its loss can still show: its offset index is left without a `.log`
//! ([`Evidence::LeftoverIndexes`]).

use std::collections::BTreeSet;
use std::path::Path;

use super::load::list_segment_files;
use crate::error::Result;
use crate::format::manifest::{FILE, LostSegment, Manifest};
use crate::format::names::{FileState, SegmentFile, SegmentFileKind};
use crate::io::{
    FileSystem, OpenMode, SMALL_FILE_BYTES_MAX, read_parsed, remove_file_if_exists, replace_file,
};
use crate::types::Offset;

/// Reads the manifest. A missing or invalid file is treated as an empty manifest.
pub(crate) fn read(fs: &dyn FileSystem, dir: &Path) -> Result<Manifest> {
    let parse = |content: &[u8]| Ok(Manifest::parse(content));
    let found = read_parsed(fs, &dir.join(FILE), SMALL_FILE_BYTES_MAX, parse)?;
    Ok(found.and_then(Result::ok).flatten().unwrap_or_default())
}

/// Replaces the file durably. If there is no space for a temporary copy, the file is overwritten in place, and a crash can then leave
/// it invalid.
pub(crate) fn store(fs: &dyn FileSystem, dir: &Path, manifest: &Manifest) -> Result<()> {
    let path = dir.join(FILE);
    let content = manifest.write();
    match replace_file(fs, &path, &content) {
        Err(e) if e.lacks_space() => {
            let file = fs.open(&path, OpenMode::Create)?;
            file.write_at(&content, 0)?;
            file.set_len(content.len() as u64)?;
            file.sync()?;
            fs.sync_dir(dir)
        }
        stored => stored,
    }
}

/// Durably removes the segment at `base` from the manifest. Call this before deleting or shortening it. [`update`] describes `is_synced`.
pub(super) fn unlist(fs: &dyn FileSystem, dir: &Path, base: Offset, is_synced: bool) -> Result<()> {
    let change = |manifest: &mut Manifest| _ = manifest.segments.remove(&base);
    update(fs, dir, &change, is_synced).map(drop)
}

/// Durably applies `change` to the manifest, and returns the result. It needs no free space: if the manifest cannot be written, the file is
/// removed, and the result is empty.
///
/// `is_synced` says that the last call for this log succeeded, so the file is durable. Only then is the write skipped if nothing changes.
/// A call that failed or was killed may have made the change only in the page cache, and power loss would undo it.
pub(super) fn update(
    fs: &dyn FileSystem,
    dir: &Path,
    change: &dyn Fn(&mut Manifest),
    is_synced: bool,
) -> Result<Manifest> {
    let stored = read(fs, dir)?;
    let mut manifest = stored.clone();
    change(&mut manifest);
    if is_synced && manifest == stored {
        return Ok(manifest);
    }
    if stored != Manifest::default() || manifest != stored {
        match store(fs, dir, &manifest) {
            Err(e) if e.lacks_space() => {}
            outcome => return outcome.map(|()| manifest),
        }
    }
    // The manifest is empty or invalid, or there is no space to write it.
    remove_file_if_exists(fs, &dir.join(FILE))?;
    fs.sync_dir(dir)?;
    Ok(Manifest::default())
}

/// Compares `manifest` with the log's `files`, and returns it with the newly found losses added. Nothing is written.
pub(super) fn reconciled(
    fs: &dyn FileSystem,
    dir: &Path,
    mut manifest: Manifest,
    files: &[SegmentFile],
    evidence: Evidence,
) -> Result<Manifest> {
    let is_segment = |file: &&SegmentFile| {
        file.kind == SegmentFileKind::Log && matches!(file.state, FileState::Live | FileState::Swap)
    };
    let mut present: BTreeSet<_> = files
        .iter()
        .filter(is_segment)
        .map(|file| file.offset)
        .collect();
    let last = present.last().copied();
    // An interrupted swap of segments can also leave an index without its `.log`, so indexes prove nothing while `.swap` files exist.
    if evidence == Evidence::LeftoverIndexes
        && files.iter().all(|file| file.state != FileState::Swap)
    {
        let last_listed = manifest.segments.keys().next_back().copied();
        for of_segment in files.chunk_by(|a, b| a.offset == b.offset) {
            let base = of_segment[0].offset;
            // The manifest decides about the segments up to its last one. A leftover index counts only beyond that.
            let is_after_listed = last_listed < Some(base);
            // Power loss can leave the index of a new last segment without its `.log`, so a later segment must exist.
            let is_before_last = Some(base) < last;
            let is_new_loss = manifest.lost.iter().all(|lost| lost.offsets.start != base);
            let index = SegmentFile::live(base, SegmentFileKind::OffsetIndex);
            // Even a `.log.deleted` file explains the index: the segment's deletion was interrupted.
            let has_log = of_segment.iter().any(|f| f.kind == SegmentFileKind::Log);
            let is_orphan_index = of_segment.contains(&index) && !has_log;
            if is_after_listed && is_before_last && is_new_loss && is_orphan_index {
                // List the segment, so that `reconcile` below finds it missing.
                manifest.segments.insert(base, 0);
            }
        }
    }
    // Check the file of each listed segment. An empty one counts as lost. One that `files` lacks may exist all the same, if it was renamed
    // during the listing. The last segment is not checked, because recovery may have truncated it. The recovery point covers that one.
    let mut shortened = BTreeSet::new();
    for (&base, &listed_bytes) in &manifest.segments {
        if Some(base) == last {
            continue;
        }
        let bytes = size_of_segment(fs, dir, base)?;
        if bytes == 0 {
            present.remove(&base);
        } else {
            present.insert(base);
        }
        if bytes < listed_bytes {
            shortened.insert(base);
        }
    }
    if let Some(&first) = present.first() {
        manifest.unlist_deleted(first);
    }
    manifest.reconcile(&present, &shortened);
    Ok(manifest)
}

/// Returns the size of a segment, or 0 if it is missing. While the cleaner replaces it, only its `.swap` file exists for a moment. That file
/// may be renamed between two checks, so the live name is tried again.
fn size_of_segment(fs: &dyn FileSystem, dir: &Path, base: Offset) -> Result<u64> {
    for state in [FileState::Live, FileState::Swap, FileState::Live] {
        let file = SegmentFile::live(base, SegmentFileKind::Log).in_state(state);
        match fs.stat(&dir.join(file.name())) {
            Err(e) if e.is_not_found() => {}
            stat => return Ok(stat?.len),
        }
    }
    Ok(0)
}

/// Creates a manifest for a log that has none, and lists the `lost` segments in it. They count as lost until their files return.
pub(super) fn list_missing(fs: &dyn FileSystem, dir: &Path, lost: &[LostSegment]) -> Result<()> {
    let manifest = Manifest {
        segments: lost.iter().map(|lost| (lost.offsets.start, 0)).collect(),
        ..Manifest::default()
    };
    store(fs, dir, &manifest)
}

/// Marks the losses of a closed log as accepted, and does nothing else about them.
pub(crate) fn accept_losses(fs: &dyn FileSystem, dir: &Path) -> Result<()> {
    let mut manifest = read_reconciled(fs, dir, Evidence::Manifest)?;
    if manifest.lost.iter().all(|lost| lost.is_accepted) {
        return Ok(());
    }
    for lost in &mut manifest.lost {
        lost.is_accepted = true;
    }
    store(fs, dir, &manifest)
}

/// The evidence from which to conclude that a missing segment once existed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Evidence {
    /// Only the manifest, which is conclusive.
    Manifest,
    /// The manifest, and also leftover files: beyond the last listed segment, an offset index without its `.log` shows a lost segment,
    /// unless a deletion or a swap explains it.
    LeftoverIndexes,
}

/// Returns the lost segments of the log in the partition directory `dir`. Its owner may be running.
pub fn lost_segments(
    fs: &dyn FileSystem,
    dir: &Path,
    evidence: Evidence,
) -> Result<Vec<LostSegment>> {
    let mut lost = read_reconciled(fs, dir, evidence)?.lost;
    if !lost.is_empty() {
        // The owner may have deleted a segment after the manifest was read. It unlists the segment first, so a second pass does not
        // report the same one as lost.
        let again = read_reconciled(fs, dir, evidence)?.lost;
        let starts: Vec<_> = again.iter().map(|lost| lost.offsets.start).collect();
        lost.retain(|lost| starts.contains(&lost.offsets.start));
    }
    Ok(lost)
}

/// Reads the manifest, and adds the losses that the current files show.
pub(super) fn read_reconciled(
    fs: &dyn FileSystem,
    dir: &Path,
    evidence: Evidence,
) -> Result<Manifest> {
    let stored = read(fs, dir)?;
    match list_segment_files(fs, dir) {
        // The whole log has just been deleted or moved.
        Err(e) if e.is_not_found() => Ok(Manifest::default()),
        files => reconciled(fs, dir, stored, &files?, evidence),
    }
}

/// Describes the losses that no repair has accepted, in a sentence whose subject "it" is the log. Returns `None` if there are none.
#[must_use]
pub fn describe_losses(lost: &[LostSegment]) -> Option<String> {
    let mut unaccepted = lost.iter().filter(|lost| !lost.is_accepted);
    let first = unaccepted.next()?;
    let more = match unaccepted.count() {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    Some(format!(
        "it has lost {first}{more}, which klog did not delete; restore a backup, or accept the loss with `klog repair`"
    ))
}
