//! Explains why the load of a log has not found its partition directory.

use std::path::Path;

use crate::error::Error;
use crate::io::{FileSystem, exists};
use crate::log::check_link;

/// Returns the error for a partition directory that is a dangling symbolic link.
pub(in crate::manager) fn link_error(fs: &dyn FileSystem, path: &Path) -> Option<Error> {
    let dir = path.parent()?;
    let entries = fs.list(dir).ok()?;
    let entry = entries.iter().find(|entry| path.ends_with(&entry.name))?;
    check_link(fs, dir, entry).err()
}

/// Whether a read-only load has failed with `error` because the owner has deleted the partition directory. The owner may have created
/// another log there since, which the next refresh finds.
pub(in crate::manager) fn was_deleted(fs: &dyn FileSystem, path: &Path, error: &Error) -> bool {
    let was_missing = error.is_not_found() && error.path() == Some(path);
    (was_missing || !exists(fs, path).unwrap_or(true)) && link_error(fs, path).is_none()
}
