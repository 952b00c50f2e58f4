//! The permissions of what klog creates.
//!
//! A log directory, a copy and an archive get a fixed mode. A file that replaces another, or is cut out of it, gets that file's mode.

use std::path::Path;

use super::{FileSystem, create_dir_all, exists, parent_of, sync_name};
use crate::error::Result;

/// The mode of a directory that only the umask restricts.
pub(crate) const FOR_ALL: u32 = 0o777;
/// The mode of a log directory or a store. The umask decides what its group gets.
pub(crate) const FOR_GROUP: u32 = 0o770;
/// The mode of a copy.
pub(crate) const FOR_USER: u32 = 0o700;

/// The permission bits and the group of a file or directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Permissions {
    /// As for `chmod`.
    pub mode: u32,
    /// The group id.
    pub group: u32,
}

/// As [`create_dir_all`], but creates `path` itself with `mode`. One that exists keeps its mode.
pub(crate) fn create_private_dir(fs: &dyn FileSystem, path: &Path, mode: u32) -> Result<()> {
    if !exists(fs, path)? {
        create_unsynced_dir(fs, path, mode)?;
        return parent_of(path).map_or(Ok(()), |parent| fs.sync_dir(parent));
    }
    sync_name(fs, path)
}

/// As [`create_private_dir`] for a missing directory, but leaves the sync of its own name to the caller.
pub(crate) fn create_unsynced_dir(fs: &dyn FileSystem, path: &Path, mode: u32) -> Result<()> {
    if let Some(parent) = path
        .parent()
        .filter(|parent| !parent.as_os_str().is_empty())
    {
        create_dir_all(fs, parent)?;
    }
    fs.create_dir_with_mode(path, mode)
}

/// The mode for the folders of a copy in `destination`. Its group gets them only if somebody has shared the destination on purpose: the
/// group may write it, or may enter it while other users may not.
pub(crate) fn of_copy_in(fs: &dyn FileSystem, destination: &Path) -> Result<u32> {
    Ok(match fs.permissions(destination)? {
        Some(Permissions { mode, .. }) if mode & 0o020 != 0 || mode & 0o011 == 0o010 => FOR_GROUP,
        _ => FOR_USER,
    })
}

/// Gives `path` the permissions of `original`, if that exists.
pub fn inherit(fs: &dyn FileSystem, original: &Path, path: &Path) -> Result<()> {
    match fs.permissions(original) {
        Ok(Some(wanted)) => apply(fs, wanted, path),
        Err(e) if !e.is_not_found() => Err(e),
        _ => Ok(()),
    }
}

/// Gives `path` the `wanted` permissions, as far as its file system has any. Its user can always read and write it, and another group
/// than the wanted one gets what other users get.
pub(crate) fn apply(fs: &dyn FileSystem, wanted: Permissions, path: &Path) -> Result<()> {
    let Some(found) = fs.permissions(path)? else {
        return Ok(());
    };
    let mut mode = found.mode & !0o077 | wanted.mode & 0o077;
    if found.group != wanted.group {
        let folder = fs.permissions(parent_of(path).unwrap_or(path))?;
        // The wanted group counts as other users now. In a folder that only it may enter, nobody else does.
        let is_only_visitor =
            folder.is_some_and(|folder| folder.group == wanted.group && folder.mode & 0o001 == 0);
        let access = if is_only_visitor {
            wanted.mode >> 3
        } else {
            wanted.mode
        } & 0o007;
        mode = mode & !0o077 | access << 3 | access;
    }
    if mode == found.mode {
        return Ok(());
    }
    match fs.set_mode(path, mode) {
        Err(e) if e.is_refused_by_volume() => Ok(()),
        outcome => outcome,
    }
}

/// Takes from the file `path` of a copy what its `folder_mode` does not allow.
pub(crate) fn restrict(fs: &dyn FileSystem, path: &Path, folder_mode: u32) -> Result<()> {
    let Some(found) = fs.permissions(path)? else {
        return Ok(());
    };
    let mode = found.mode & folder_mode;
    apply(fs, Permissions { mode, ..found }, path)
}
