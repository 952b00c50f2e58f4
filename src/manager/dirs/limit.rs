//! The size limit that a log directory has stored, so that every later owner obeys it.

use std::path::Path;

use crate::error::Result;
use crate::format::dir_limit;
use crate::io::{
    FileSystem, SMALL_FILE_BYTES_MAX, read_parsed, remove_file_if_exists, replace_file,
};
use crate::manager::for_store::store_file::{has_store_file, read_store_file};

/// Returns the size limit of `dir` in bytes, if it has one. A store keeps it in `klog.store`, and any other directory in `klog.limit`.
pub(crate) fn read_stored_limit(fs: &dyn FileSystem, dir: &Path) -> Result<Option<u64>> {
    if has_store_file(fs, dir)? {
        return read_store_file(fs, dir).map(|file| file.max_bytes);
    }
    let path = dir.join(dir_limit::FILE);
    let parsed = read_parsed(fs, &path, SMALL_FILE_BYTES_MAX, dir_limit::parse)?;
    parsed.transpose().map_err(|e| {
        e.context(format_args!("cannot use {}", path.display()))
            .in_file(&path)
    })
}

/// Durably replaces or removes the limit. The directory of a store keeps its own, which only the store changes.
pub(super) fn store_limit(fs: &dyn FileSystem, dir: &Path, limit: Option<u64>) -> Result<()> {
    let is_stored = read_stored_limit(fs, dir).is_ok_and(|stored| stored == limit);
    if is_stored || has_store_file(fs, dir)? {
        return Ok(());
    }
    let path = dir.join(dir_limit::FILE);
    let Some(bytes) = limit else {
        remove_file_if_exists(fs, &path)?;
        return fs.sync_dir(dir);
    };
    replace_file(fs, &path, &dir_limit::write(bytes))
}
