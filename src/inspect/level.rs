//! Catches a path that is one level too deep or too high, before a command treats it as a log directory.

use std::path::Path;

use crate::error::{Error, Result};
use crate::format::checkpoint::RECOVERY_POINT_FILE;
use crate::format::meta_properties;
use crate::format::names::{DirKind, SegmentFile, SegmentFileKind, classify_dir};
use crate::io::{DirEntry, EntryKind, FileSystem};
use crate::manager::check_restored;

/// Fails with the right path if `dir` is a partition directory or the parent of log directories. Also fails for an unfinished
/// restore.
pub fn check_level(fs: &dyn FileSystem, dir: &Path) -> Result<()> {
    check_restored(fs, dir)?;
    // The command itself reports a directory that cannot be listed.
    let entries = fs.list(dir).unwrap_or_default();
    if entries.iter().any(|entry| is_partition(fs, dir, entry)) {
        return Ok(());
    }
    if entries.iter().any(is_segment) {
        let full = match dir.file_name() {
            Some(_) => std::path::absolute(dir).map_err(|e| Error::from_io("resolve", dir, &e))?,
            None => fs.canonicalize(dir)?,
        };
        return Err(Error::invalid_argument(format!(
            "{} is a partition directory; pass its log directory {} instead, and {} where the command takes a partition",
            dir.display(),
            full.parent().unwrap_or(&full).display(),
            full.file_name().unwrap_or_default().display()
        )));
    }
    if entries.iter().any(is_root_file) {
        return Ok(());
    }
    let children = entries
        .iter()
        .filter(|entry| entry.kind == EntryKind::Dir)
        .map(|entry| dir.join(&entry.name));
    let mut found: Vec<String> = children
        .filter(|child| {
            holds(fs, child, |entry| {
                is_root_file(entry) || is_partition(fs, child, entry)
            })
        })
        .map(|child| child.display().to_string())
        .collect();
    if found.is_empty() {
        return Ok(());
    }
    found.sort();
    Err(Error::invalid_argument(format!(
        "{} is the parent of a log directory; pass {} instead",
        dir.display(),
        found.join(" or ")
    )))
}

fn holds(fs: &dyn FileSystem, dir: &Path, is_wanted: impl Fn(&DirEntry) -> bool) -> bool {
    fs.list(dir).unwrap_or_default().iter().any(is_wanted)
}

fn is_segment(entry: &DirEntry) -> bool {
    SegmentFile::parse(&entry.name).is_some_and(|file| file.kind == SegmentFileKind::Log)
}

fn is_root_file(entry: &DirEntry) -> bool {
    entry.name == RECOVERY_POINT_FILE || entry.name == meta_properties::FILE
}

/// The name alone is not enough: a log directory may be called `kafka-0`.
fn is_partition(fs: &dyn FileSystem, dir: &Path, entry: &DirEntry) -> bool {
    matches!(classify_dir(&entry.name), DirKind::Log(_))
        && holds(fs, &dir.join(&entry.name), is_segment)
}
