//! Reads and writes a log's [`roll_marker`].

use std::path::Path;

use crate::error::Result;
use crate::format::roll_marker;
use crate::io::{FileSystem, OpenMode, read_file, remove_file_if_exists};
use crate::types::Offset;

/// Returns the base offset from which the segments in `dir` may have lost their tails, or [`Offset::MAX`]. Returns `None`
/// without a marker. A reader beside the owner must open the segments first, because the owner may compact them.
pub(super) fn unsynced_from(fs: &dyn FileSystem, dir: &Path) -> Result<Option<Offset>> {
    let path = dir.join(roll_marker::FILE);
    let Some(content) = read_file(fs, &path)? else {
        return Ok(None);
    };
    let base = roll_marker::parse(&content).map_err(|e| e.in_file(&path))?;
    Ok(Some(base.unwrap_or(Offset::MAX)))
}

/// Removes the marker durably.
pub(super) fn remove(fs: &dyn FileSystem, dir: &Path) -> Result<()> {
    remove_file_if_exists(fs, &dir.join(roll_marker::FILE))?;
    fs.sync_dir(dir)
}

/// Writes and syncs the marker, but not its directory entry.
pub(super) fn write(fs: &dyn FileSystem, dir: &Path, base: Offset, mode: OpenMode) -> Result<()> {
    let file = fs.open(&dir.join(roll_marker::FILE), mode)?;
    file.write_at(&roll_marker::write(base), 0)?;
    file.sync()
}
