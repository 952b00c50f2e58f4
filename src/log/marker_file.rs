//! Reads and writes a log's [`roll_marker`] file.
//!
//! The marker holds the base offset of the first segment that a deferred roll may have left unsynced, so that power loss may have removed
//! its end. `src/log/writer/sync_state.rs` says when the marker is written and removed.

use std::path::Path;

use crate::error::Result;
use crate::format::roll_marker;
use crate::io::{FileSystem, OpenMode, read_file, remove_file_if_exists};
use crate::types::Offset;

/// Returns the base offset of the first segment in `dir` that may have lost its tail, or `None` if there is no marker. For an incomplete
/// or corrupt marker it returns [`Offset::MAX`], which means that no segment is treated as unsynced.
///
/// A reader in another process must open the segments before it calls this. Otherwise the writing process could sync and compact them in
/// between, and the reader would take the offset gaps for lost records.
pub(super) fn unsynced_from(fs: &dyn FileSystem, dir: &Path) -> Result<Option<Offset>> {
    let path = dir.join(roll_marker::FILE);
    let Some(content) = read_file(fs, &path)? else {
        return Ok(None);
    };
    let base = roll_marker::parse(&content).map_err(|e| e.context(dir.display()).in_file(&path))?;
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
