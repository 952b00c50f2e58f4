//! Cleans up after an interrupted replacement or deletion of segments.
//!
//! A replacement (a *swap*) works as in Kafka's cleaner. The new segments are written as `.cleaned` files and renamed to `.swap`. Then
//! the old segments are renamed to `.deleted`, and the new ones get their final, *live* names. An interrupted swap is completed if its
//! new segments are complete, and is undone otherwise.
//!
//! Three operations use swaps:
//! - The cleaner replaces segments with compacted ones.
//! - A *split* divides one segment whose offsets overflow its index into several *parts* (`split.rs`). It copies the bytes unchecked, so
//!   a part can be complete and still hold a corrupt batch. Validating the parts would therefore prove nothing. Instead, a split is
//!   completed as soon as all its parts are `.swap` files.
//! - A backup updates its copy of a log (`src/backup/install.rs`). It may add a *start marker*, which makes the swap delete the first
//!   segments of the copy too ([`start_marker`]).
//!
//! A crash can interrupt this cleanup too, and the next startup has only the remaining files to decide by. So the order matters, and a
//! directory sync separates the steps:
//! - When a swap is undone, its `.cleaned` files or its corrupt `.swap` file are deleted last. Without them, the other `.swap` files
//!   would look like a complete swap.
//! - When a swap is completed, the old segments are deleted before the `.swap` files get their live names.
//! - When a split is completed, the order is the reverse: the old segment's `.deleted` file is removed last. The next startup needs that
//!   file to recognize the remaining `.swap` files as parts.
//!
//! Implements tests/spec/log.md 8.1-8.3 and W9, and tests/spec/hard-cases.md HC15 and HC16.

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::Path;

use crate::error::Result;
use crate::format::names::{FileState, SegmentFile, SegmentFileKind};
use crate::io::{FileSystem, OpenMode};
use crate::log::report::{FindingKind, LoadNotes};
use crate::segment::BatchScan;
use crate::types::Offset;

/// Completes or undoes an interrupted swap in `dir` and removes its `.deleted` files, like the first step of loading.
pub(crate) fn settle_swaps(fs: &dyn FileSystem, dir: &Path) -> Result<()> {
    let files = super::list_segment_files(fs, dir)?;
    clean_up(fs, dir, files, &mut LoadNotes::default()).map(drop)
}

/// Returns the file name of the *start marker* for the segment at `base`. The marker is an empty `.snapshot.swap` file. Kafka never swaps
/// a snapshot, so the name has no other meaning.
///
/// For example, a backup's copy has the segments 0 and 6, and the source now has only a different segment 6:
/// 1. A swap deletes only the old segments within the offsets of its new ones. To cover segment 0, the backup adds an empty new segment 0.
/// 2. That alone would leave a log that starts at 0, in which the offsets 0 to 5 look like a gap instead of being out of range.
/// 3. So the backup also writes the marker for offset 0. Completing the swap then drops the empty segment, and the log starts at 6.
pub(crate) fn start_marker(base: Offset) -> SegmentFile {
    SegmentFile::live(base, SegmentFileKind::Snapshot).in_state(FileState::Swap)
}

/// Removes or renames all `.cleaned`, `.swap` and `.deleted` files. `files` lists the segment files of `dir`, sorted by offset.
/// Returns whether the directory has changed.
pub(super) fn clean_up(
    fs: &dyn FileSystem,
    dir: &Path,
    mut files: Vec<SegmentFile>,
    notes: &mut LoadNotes,
) -> Result<bool> {
    debug_assert!(files.is_sorted(), "a swap is completed in offset order");
    let mut dir_changed = false;
    // A killed process may have left its last rename unsynced. The steps below rely on the names, so those must be durable first.
    if files.iter().any(|f| f.state != FileState::Live) {
        fs.sync_dir(dir)?;
    }
    // Files are renamed from `.cleaned` to `.swap`, highest base offset first. So a `.cleaned` file proves that the `.swap` files
    // at its base offset and above are an incomplete set (KAFKA-6264).
    let min_cleaned = in_state(&files, FileState::Cleaned).map(|f| f.offset).min();
    let is_incomplete_swap =
        |f: &SegmentFile| f.state == FileState::Swap && min_cleaned.is_some_and(|c| f.offset >= c);
    let is_incomplete = |f: &SegmentFile| f.state == FileState::Cleaned || is_incomplete_swap(f);
    for file in files.iter().filter(|f| is_incomplete(f)) {
        let text = format!("removed {}: its replacement was not complete", file.name());
        notes.note(FindingKind::Repaired, text);
    }
    dir_changed |= remove_all(fs, dir, files.iter().filter(|f| is_incomplete_swap(f)))?;
    dir_changed |= remove_all(fs, dir, in_state(&files, FileState::Cleaned))?;
    files.retain(|f| !is_incomplete(f));

    // If the `.swap` files are the parts of a split, `old` is the `.log` that was split. No `.swap` file then remains for the code below.
    if let Some(old) = super::split::find_old_segment(fs, dir, &files)? {
        let text = format!("finished the split of {}", old.name());
        notes.note(FindingKind::Repaired, text);
        finish_split(fs, dir, &files, old)?;
        files = super::list_segment_files(fs, dir)?;
        dir_changed = true;
    }
    match check_swaps(fs, dir, &files)? {
        Swaps::None => {}
        Swaps::Broken(broken, problem) => {
            let text = format!(
                "removed a set of .swap files, kept the segments: {}: {problem}",
                broken.name()
            );
            notes.note(FindingKind::Repaired, text);
            let originals = originals_of(&files);
            dir_changed |= restore_originals(fs, dir, &originals, notes)?;
            // The broken file is deleted last. Without it, the next startup would take the rest for a complete set.
            let swaps = in_state(&files, FileState::Swap);
            dir_changed |= remove_all(fs, dir, swaps.filter(|&f| *f != broken))?;
            dir_changed |= remove_all(fs, dir, [&broken])?;
            files.retain(|f| f.state != FileState::Swap && !originals.contains(f));
        }
        Swaps::Complete(range) => {
            let text = format!(
                "finished replacing offsets {} to {}",
                range.start, range.end
            );
            notes.note(FindingKind::Repaired, text);
            // The old files are those within `range`, and those at the base offset of a new segment. The second test is for an empty
            // new segment: it covers no offset, so `range` may miss the old segment that it replaces.
            let old = in_state(&files, FileState::Live)
                .filter(|f| range.contains(&f.offset) || has_replacement(&files, f));
            dir_changed |= remove_all(fs, dir, old)?;
        }
    }
    // The `.deleted` files are removed only now, because undoing a broken swap restores some of them.
    dir_changed |= remove_all(fs, dir, in_state(&files, FileState::Deleted))?;
    dir_changed |= apply_start_marker(fs, dir, &mut files)?;
    dir_changed |= rename_swaps(fs, dir, &files)?;
    if dir_changed {
        fs.sync_dir(dir)?;
    }
    Ok(dir_changed)
}

/// Completes the split of the segment whose `.log` is `old`, and leaves that file as `.deleted`.
///
/// A part may have copied corrupt batches or offsets from `old`, which recovery handles later. So, unlike in other swaps, the parts are
/// not validated, and the segments within their offsets are not deleted: a corrupt offset could extend that range over later segments.
fn finish_split(
    fs: &dyn FileSystem,
    dir: &Path,
    files: &[SegmentFile],
    old: SegmentFile,
) -> Result<()> {
    if old.state == FileState::Live {
        let deleted = old.in_state(FileState::Deleted);
        fs.rename(&dir.join(old.name()), &dir.join(deleted.name()))?;
        fs.sync_dir(dir)?;
    }
    // The indexes of `old` may still have their live names. They must not become those of a part with the same base offset.
    let is_index =
        |f: &SegmentFile| !matches!(f.kind, SegmentFileKind::Log | SegmentFileKind::Snapshot);
    let indexes =
        in_state(files, FileState::Live).filter(|f| f.offset == old.offset && is_index(f));
    remove_all(fs, dir, indexes)?;
    rename_swaps(fs, dir, files)?;
    fs.sync_dir(dir)
}

/// Whether the `live` file is the `.log` or an index of an old segment, and a new segment has the same base offset.
///
/// Returns false for a producer snapshot. A snapshot describes the records before its offset, not the segment that starts there.
fn has_replacement(files: &[SegmentFile], live: &SegmentFile) -> bool {
    let new = SegmentFile::live(live.offset, SegmentFileKind::Log).in_state(FileState::Swap);
    live.kind != SegmentFileKind::Snapshot && files.contains(&new)
}

/// Gives the `.swap` files their live names. Returns whether there were any. The caller syncs the last rename.
fn rename_swaps(fs: &dyn FileSystem, dir: &Path, files: &[SegmentFile]) -> Result<bool> {
    let mut previous = None;
    for swap in in_state(files, FileState::Swap) {
        // Sync between segments, so that the renames are durable in offset order. Otherwise, of three new segments, power loss could
        // leave only the middle one renamed. The next startup would find it within the offsets of the two `.swap` files, and delete it
        // as an old segment.
        if previous.is_some_and(|base| base != swap.offset) {
            fs.sync_dir(dir)?;
        }
        previous = Some(swap.offset);
        rename_to_live(fs, dir, swap)?;
    }
    Ok(previous.is_some())
}

/// Removes a [`start_marker`] and the empty segment at its offset, so that the log starts at the next segment. Call this once the old
/// segments are deleted. Returns whether there was a marker.
fn apply_start_marker(
    fs: &dyn FileSystem,
    dir: &Path,
    files: &mut Vec<SegmentFile>,
) -> Result<bool> {
    let Some(&marker) = files.iter().find(|f| **f == start_marker(f.offset)) else {
        return Ok(false);
    };
    let segment = SegmentFile {
        kind: SegmentFileKind::Log,
        ..marker
    };
    // The segment is missing if an interrupted cleanup has removed it already. A backup never marks a segment that has records. If this one
    // has any, only the marker is removed.
    let is_empty = files.contains(&segment) && fs.stat(&dir.join(segment.name()))?.len == 0;
    if is_empty {
        remove_all(fs, dir, [&segment])?;
        files.retain(|f| *f != segment);
    }
    remove_all(fs, dir, [&marker])?;
    files.retain(|f| *f != marker);
    Ok(true)
}

/// Returns the `.deleted` files to restore when a swap is undone because of a corrupt `.swap` file: those from the first new segment up
/// to the next live segment. Other `.deleted` files do not belong to this swap, and stay deleted.
fn originals_of(files: &[SegmentFile]) -> Vec<SegmentFile> {
    let bases = |state| {
        in_state(files, state)
            .filter(move |f| f.kind == SegmentFileKind::Log)
            .map(|f| f.offset)
    };
    let Some(first) = bases(FileState::Swap).min() else {
        return Vec::new();
    };
    let later = bases(FileState::Live).filter(|&base| base > first);
    // Without a later live segment the range is empty, and nothing is restored. By the kind of swap:
    // - The cleaner never replaces the active segment, so there is always a later one.
    // - A backup does not rename its old segments to `.deleted`, so it has nothing to restore.
    // - A split gets here only if it was not recognized, for example because the size of a part has changed since it was synced.
    let next_live = later.min().unwrap_or(first);
    // Producer snapshots stay deleted. They hold no records, and loading rebuilds the producer state from the remaining ones and the log.
    // A file also stays deleted if a live file has its name, which restoring it would overwrite.
    in_state(files, FileState::Deleted)
        .filter(|f| f.kind != SegmentFileKind::Snapshot)
        .filter(|f| first <= f.offset && f.offset < next_live)
        .filter(|f| !files.contains(&f.in_state(FileState::Live)))
        .copied()
        .collect()
}

/// Renames the `originals` back to their live names, highest base offset first. In this order, [`originals_of`] finds the remaining
/// ones after a crash. Returns whether there were any.
fn restore_originals(
    fs: &dyn FileSystem,
    dir: &Path,
    originals: &[SegmentFile],
    notes: &mut LoadNotes,
) -> Result<bool> {
    let bases: BTreeSet<Offset> = originals.iter().map(|f| f.offset).collect();
    for &base in bases.iter().rev() {
        for original in originals.iter().filter(|f| f.offset == base) {
            let text = format!("took back {}", original.name());
            notes.note(FindingKind::Repaired, text);
            rename_to_live(fs, dir, original)?;
        }
        fs.sync_dir(dir)?;
    }
    Ok(!bases.is_empty())
}

/// Deletes `files` and syncs the directory, so that no later step can become durable before this one. Returns whether there were any.
fn remove_all<'f>(
    fs: &dyn FileSystem,
    dir: &Path,
    files: impl IntoIterator<Item = &'f SegmentFile>,
) -> Result<bool> {
    let mut any = false;
    for file in files {
        fs.remove_file(&dir.join(file.name()))?;
        any = true;
    }
    if any {
        fs.sync_dir(dir)?;
    }
    Ok(any)
}

fn in_state(files: &[SegmentFile], state: FileState) -> impl Iterator<Item = &SegmentFile> {
    files.iter().filter(move |f| f.state == state)
}

fn rename_to_live(fs: &dyn FileSystem, dir: &Path, file: &SegmentFile) -> Result<()> {
    let live = file.in_state(FileState::Live);
    fs.rename(&dir.join(file.name()), &dir.join(live.name()))
}

/// The state of the `.log.swap` files in a directory.
enum Swaps {
    /// There are no such files.
    None,
    /// All of them are valid, and together they replace these offsets.
    Complete(Range<Offset>),
    /// This file is invalid, for this reason.
    Broken(SegmentFile, String),
}

/// Validates every `.log.swap` file in full. This precedes any replacement, so that a torn file never replaces intact segments.
fn check_swaps(fs: &dyn FileSystem, dir: &Path, files: &[SegmentFile]) -> Result<Swaps> {
    let mut range: Option<Range<Offset>> = None;
    for swap in in_state(files, FileState::Swap).filter(|f| f.kind == SegmentFileKind::Log) {
        let file = fs.open(&dir.join(swap.name()), OpenMode::Read)?;
        let len = file.len()?;
        let checked = BatchScan::new(file, 0..len).end_of_valid(swap.offset)?;
        let end = match checked {
            Ok(end) => end,
            Err(problem) => return Ok(Swaps::Broken(*swap, problem)),
        };
        range = Some(match range {
            Some(range) => range.start.min(swap.offset)..range.end.max(end),
            None => swap.offset..end,
        });
    }
    Ok(range.map_or(Swaps::None, Swaps::Complete))
}
