//! Protects the generations of a backup that `cp -al` has made, which share their files through hard links.
//!
//! A directory is a *backup* from the first change by a copy until an owner opens it. In that time it has [`VOID_FILE`], unless each log
//! has a [`MARKER`] (`backup/contents.rs`). Any other directory is in use. Its hard links, for example from an archiver, must not keep
//! its program from starting.

use std::path::{Path, PathBuf};

use crate::error::{Error, Result};
use crate::format::inventory::{MARKER, VOID_FILE};
use crate::format::names::{DirKind, classify_dir};
use crate::io::{EntryKind, FileSystem, exists, remove_file_if_exists};

/// Whether the partition directory `log` shows that it is part of a backup.
pub(crate) fn is_in_backup(fs: &dyn FileSystem, log: &Path) -> Result<bool> {
    Ok(exists(fs, &log.join(MARKER))? || exists(fs, &log.with_file_name(VOID_FILE))?)
}

fn is_any_in_backup(fs: &dyn FileSystem, logs: &[PathBuf]) -> Result<bool> {
    for log in logs {
        match is_in_backup(fs, log) {
            Ok(false) => {}
            // An inaccessible log fails alone when it is loaded.
            Err(e) if e.os_errno() == Some(libc::EACCES) || fs.list(log).is_err() => {}
            answer => return answer,
        }
    }
    Ok(false)
}

/// Must precede the changes of an owner or a repair. Fails for a backup that shares a file of a log, because they write in place.
pub(crate) fn take_into_use(fs: &dyn FileSystem, dir: &Path) -> Result<()> {
    let mut logs = Vec::new();
    for entry in fs.list(dir)? {
        if matches!(classify_dir(&entry.name), DirKind::Log(_)) {
            logs.push(dir.join(entry.name));
        }
    }
    if !is_any_in_backup(fs, &logs)? {
        return Ok(());
    }
    for log in logs {
        // Loading reports a log that is inaccessible.
        for file in fs.list(&log).unwrap_or_default() {
            let path = log.join(&file.name);
            if file.kind == EntryKind::File && fs.link_count(&path).is_ok_and(|count| count > 1) {
                let text = format!(
                    "cannot change the backup {}: {} has another hard link, whose content could change too; copy the backup into a \
                     new directory with `klog copy` or `cp -a`, remove the other links, or open it read-only",
                    dir.display(),
                    path.display()
                );
                return Err(Error::invalid_argument(text).in_file(dir));
            }
        }
    }
    // Loading the logs removes their markers.
    remove_file_if_exists(fs, &dir.join(VOID_FILE)).map(drop)
}
