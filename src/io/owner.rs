//! Gives what root creates in another user's directory to that user, so that a broker running as that user can open it.
//! If the directory's group may write it, as in a container's volume or a shared store, the group gets access too, whatever root's
//! umask is.
//!
//! That user controls the names in the directory. Ownership is therefore changed only through a descriptor, and root writes
//! through a symbolic link only to a file that the user owns.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt, fchown};
use std::path::Path;

use libc::{O_CREAT, O_DIRECTORY, O_EXCL, O_NOFOLLOW, O_RDWR, O_TRUNC};

use super::platform::{O_PATH, may_change_any_owner};
use super::{descriptor, restart};

const STICKY: u32 = 0o1000;
const GROUP_WRITE: u32 = 0o020;

/// Opens a file for reading and writing. `flags` may contain `O_CREAT` and `O_TRUNC`.
pub(super) fn open_writable(path: &Path, flags: libc::c_int) -> io::Result<File> {
    if flags == 0 {
        // Reopening a segment is frequent, and the owner matters only for a link.
        match descriptor::open(None, path, O_RDWR | O_NOFOLLOW) {
            Err(e) if e.raw_os_error() == Some(libc::ELOOP) => {}
            opened => return opened,
        }
    }
    let Some(entry) = ForeignEntry::of(path)? else {
        return descriptor::open(None, path, O_RDWR | flags);
    };
    if flags & O_CREAT != 0 {
        match entry.open(O_RDWR | O_CREAT | O_EXCL) {
            Ok(file) => {
                entry
                    .give(&file)
                    .inspect_err(|_| drop(restart::remove_file(path)))?;
                return Ok(file);
            }
            Err(e) if e.kind() == io::ErrorKind::AlreadyExists => {}
            Err(e) => return Err(e),
        }
    }
    let file = entry.open_existing()?;
    if flags & O_TRUNC != 0 {
        file.set_len(0)?;
    }
    // An interrupted call may have created this file, or a process that was killed before it could change the owner.
    let found = restart::fstat(&file)?;
    if found.is_file() && (found.uid(), found.len(), found.nlink()) == (0, 0, 1) {
        entry.give(&file)?;
    }
    Ok(file)
}

/// Creates one directory, with at most the permissions `mode`.
pub(super) fn create_dir(path: &Path, mode: u32) -> io::Result<()> {
    let entry = ForeignEntry::of(path)?;
    restart::create_dir(path, mode)?;
    let Some(mut entry) = entry else {
        return Ok(());
    };
    entry.is_shared &= mode & GROUP_WRITE != 0;
    entry
        .open(O_DIRECTORY | O_NOFOLLOW)
        .and_then(|created| entry.give(&created))
        .inspect_err(|_| drop(restart::remove_dir(path)))
}

/// Gives the users of a directory the same access to its `file`, whatever the umask is.
pub(super) fn share_like_directory(file: &File, path: &Path) -> io::Result<()> {
    let dir = restart::stat(super::parent_of(path).unwrap_or(path))?;
    let (named, found) = (restart::lstat(path)?, restart::fstat(file)?);
    // A link may lead to any file of this user.
    if (named.dev(), named.ino(), 1) != (found.dev(), found.ino(), found.nlink()) {
        return Ok(());
    }
    share(file, dir.gid(), dir.mode() & 0o066)
}

/// Sets the group and adds the permission bits `access`. If the group cannot be set, it gains nothing.
fn share(file: &File, gid: u32, access: u32) -> io::Result<()> {
    let found = restart::fstat(file)?;
    let has_group = change_owner(&found, found.uid(), gid, |u, g| fchown(file, u, g)).is_ok();
    let mode = found.mode() | if has_group { access } else { access & 0o007 };
    if mode == found.mode() {
        return Ok(());
    }
    file.set_permissions(fs::Permissions::from_mode(mode & 0o7777))
}

/// Gives the file that `found` describes this owner and group, by calling `chown` with the ids that differ.
///
/// The call is not made if it would change nothing or is certain to be refused. A service's system call filter may kill the process
/// for any `chown`, as systemd's `~@privileged` does.
pub(super) fn change_owner(
    found: &fs::Metadata,
    uid: u32,
    gid: u32,
    chown: impl Fn(Option<u32>, Option<u32>) -> io::Result<()>,
) -> io::Result<()> {
    let new_uid = (uid != found.uid()).then_some(uid);
    let new_gid = (gid != found.gid()).then_some(gid);
    if new_uid.is_none() && new_gid.is_none() {
        return Ok(());
    }
    let needs_no_privilege = new_uid.is_none() && uid == effective_user() && is_in_group(gid);
    if !needs_no_privilege && !may_change_any_owner() {
        return Err(io::Error::from_raw_os_error(libc::EPERM));
    }
    restart::call(|| chown(new_uid, new_gid))
}

fn effective_user() -> u32 {
    // SAFETY: the call has no arguments and cannot fail.
    unsafe { libc::geteuid() }
}

fn is_in_group(gid: u32) -> bool {
    // SAFETY: with a size of 0, the call only counts.
    let count = unsafe { libc::getgroups(0, std::ptr::null_mut()) }.max(0);
    // SAFETY: the call has no arguments and cannot fail.
    let mut groups = vec![unsafe { libc::getegid() }; count.unsigned_abs() as usize + 1];
    // SAFETY: the vector has more than `count` entries.
    unsafe { libc::getgroups(count, groups.as_mut_ptr()) };
    groups.contains(&gid)
}

fn is_shared(dir: &fs::Metadata) -> bool {
    dir.mode() & (STICKY | GROUP_WRITE) == GROUP_WRITE
}

/// A name in a directory of another user, as seen by root.
struct ForeignEntry<'p> {
    dir: File,
    name: &'p Path,
    uid: u32,
    gid: u32,
    /// Whether the directory's group may replace its entries.
    is_shared: bool,
}

impl<'p> ForeignEntry<'p> {
    /// Returns `None` if this process is not root, or if root owns the directory and does not share it.
    fn of(path: &'p Path) -> io::Result<Option<Self>> {
        let is_root = effective_user() == 0;
        let (true, Some(parent), Some(name)) = (is_root, path.parent(), path.file_name()) else {
            return Ok(None);
        };
        let parent = Path::new(".").join(parent);
        let found = restart::stat(&parent)?;
        if found.uid() == 0 && !is_shared(&found) {
            return Ok(None);
        }
        let dir = descriptor::open(None, &parent, O_PATH | O_DIRECTORY)?;
        let owner = restart::fstat(&dir)?;
        Ok(Some(Self {
            dir,
            name: name.as_ref(),
            uid: owner.uid(),
            gid: owner.gid(),
            is_shared: is_shared(&owner),
        }))
    }

    fn open(&self, flags: libc::c_int) -> io::Result<File> {
        descriptor::open(Some(&self.dir), self.name, flags)
    }

    fn open_existing(&self) -> io::Result<File> {
        match self.open(O_RDWR | O_NOFOLLOW) {
            Err(e) if e.raw_os_error() == Some(libc::ELOOP) => {}
            opened => return opened,
        }
        let target = self.open(O_RDWR)?;
        if restart::fstat(&target)?.uid() == self.uid {
            return Ok(target);
        }
        Err(io::Error::other(format!(
            "it is a symbolic link to a file that the directory's owner (uid {}) does not own; remove the link or run as that user",
            self.uid
        )))
    }

    fn give(&self, file: &File) -> io::Result<()> {
        // The mode comes first: without CAP_FOWNER, root can change it only while it owns the file.
        if self.is_shared {
            let access = if restart::fstat(file)?.is_dir() {
                0o070
            } else {
                0o060
            };
            // A file system without owners rejects this, and needs none.
            let _ = share(file, self.gid, access);
        }
        if self.uid == 0 {
            return Ok(());
        }
        let found = restart::fstat(file)?;
        match change_owner(&found, self.uid, self.gid, |u, g| fchown(file, u, g)) {
            // Some file systems reject the call and assign the right owner themselves.
            Err(_) if restart::fstat(file)?.uid() == self.uid => Ok(()),
            Err(e) if matches!(e.raw_os_error(), Some(libc::EPERM | libc::EINVAL)) => {
                Err(io::Error::other(format!(
                    "cannot give it to the directory's owner (uid {}): {e}; run as that user",
                    self.uid
                )))
            }
            outcome => outcome,
        }
    }
}
