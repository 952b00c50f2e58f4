//! Keeps an update from changing files that have a second name, as `cp -al` gives them for an older generation of the backup.
//!
//! Most files are replaced by a rename, which leaves other names alone. The few that are written in place first get a copy of their own.

use std::path::{Path, PathBuf};

use super::stage::Staged;
use super::target::STAGED;
use crate::error::Result;
use crate::format::manifest;
use crate::format::names::{FileState, SegmentFile, SegmentFileKind};
use crate::io::{FileSystem, OpenMode, copy_to_file};
use crate::segment::path_of;
use crate::types::Offset;

/// Separates the segment that is extended, and the manifest, which is overwritten in place on a full disk.
pub(super) fn separate_changed(fs: &dyn FileSystem, staged: &Staged) -> Result<()> {
    let extended = staged.layout.extended;
    let segment = extended.map(|base| path_of(&staged.dir, base, SegmentFileKind::Log));
    let manifest = staged.dir.join(manifest::FILE);
    separate(fs, staged, segment.into_iter().chain([manifest]))
}

/// Separates the indexes and producer snapshots that a load writes if it recovers from `recovery_point` on.
pub(super) fn separate_recovered(
    fs: &dyn FileSystem,
    staged: &Staged,
    recovery_point: Offset,
) -> Result<()> {
    let entries = fs.list(&staged.dir)?;
    let (segments, others): (Vec<_>, Vec<_>) = (entries.iter())
        .filter_map(|entry| SegmentFile::parse(&entry.name))
        .filter(|file| file.state == FileState::Live)
        .partition(|file| file.kind == SegmentFileKind::Log);
    let bases = segments.iter().map(|file| file.offset);
    let first = bases.filter(|base| *base <= recovery_point).max();
    let written = others.iter().filter(|file| Some(file.offset) >= first);
    separate(fs, staged, written.map(|file| staged.dir.join(file.name())))
}

/// Durably replaces each file that has another name with a copy.
fn separate(
    fs: &dyn FileSystem,
    staged: &Staged,
    paths: impl Iterator<Item = PathBuf>,
) -> Result<()> {
    let mut has_replaced = false;
    for path in paths {
        if !staged.is_new && is_shared(fs, &path)? {
            let copy = staged.dir.join(format!("link.{STAGED}"));
            let file = fs.open(&path, OpenMode::Read)?;
            copy_to_file(fs, &*file, 0..file.len()?, &copy, None)?;
            drop(file);
            fs.rename(&copy, &path)?;
            has_replaced = true;
        }
    }
    if has_replaced {
        fs.sync_dir(&staged.dir)?;
    }
    Ok(())
}

fn is_shared(fs: &dyn FileSystem, path: &Path) -> Result<bool> {
    match fs.link_count(path) {
        Err(e) if e.is_not_found() => Ok(false),
        count => Ok(count? > 1),
    }
}
