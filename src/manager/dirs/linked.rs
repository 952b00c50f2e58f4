//! Protects the generations of a backup that `cp -al` has made, which share their files through hard links.
//!
//! A directory that is in use may have hard links too, for example from an archiver. Those must not keep its program from starting.

use std::path::Path;

use crate::error::{Error, Result};
use crate::format::names::{DirKind, SegmentFile, SegmentFileKind, classify_dir};
use crate::format::{history, inventory};
use crate::io::FileSystem;

/// Whether the partition directory `log` belongs to a backup: no owner has loaded it since it was copied, an update is unfinished, or it
/// is part of a history. Loading reports a log that is inaccessible.
pub(crate) fn is_in_backup(fs: &dyn FileSystem, log: &Path) -> bool {
    let signs = [
        log.join(inventory::MARKER),
        log.with_file_name(inventory::VOID_FILE),
        log.with_file_name(history::FILE),
    ];
    signs.iter().any(|path| fs.stat(path).is_ok())
}

/// Fails if `dir` is a backup that shares a segment. An owner or a repair would change that segment in the other generations too.
pub(crate) fn check_not_linked(fs: &dyn FileSystem, dir: &Path) -> Result<()> {
    for entry in fs.list(dir)? {
        let log = dir.join(&entry.name);
        if !matches!(classify_dir(&entry.name), DirKind::Log(_)) || !is_in_backup(fs, &log) {
            continue;
        }
        for file in fs.list(&log).unwrap_or_default() {
            let path = log.join(&file.name);
            if SegmentFile::parse(&file.name).is_some_and(|file| file.kind == SegmentFileKind::Log)
                && fs.link_count(&path).is_ok_and(|count| count > 1)
            {
                let text = format!(
                    "cannot change the backup {}: {} has another hard link, whose content would change too; copy it into a new \
                     directory with `klog copy` or `cp -a`, or open it read-only",
                    dir.display(),
                    path.display()
                );
                return Err(Error::invalid_argument(text).in_file(dir));
            }
        }
    }
    Ok(())
}
