//! Keeps a copy as private as its source.

use std::path::Path;

use super::{EntryKind, FileSystem};
use crate::error::Result;

/// The permission bits and the group of a file or directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Permissions {
    /// As for `chmod`.
    pub mode: u32,
    /// The group id.
    pub group: u32,
}

/// Who may read something besides its owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Audience {
    Everyone,
    Group(u32),
    Nobody,
}

impl Audience {
    /// Who may read all the files and search all the directories in `paths`. Missing ones are skipped.
    pub(crate) fn of(
        fs: &dyn FileSystem,
        paths: impl IntoIterator<Item = impl AsRef<Path>>,
    ) -> Result<Self> {
        let mut audience = Self::Everyone;
        for path in paths {
            let path = path.as_ref();
            let found = fs.permissions(path).and_then(|found| {
                found.map_or(Ok(None), |found| Ok(Some((found, fs.stat(path)?.kind))))
            });
            let (Permissions { mode, group }, kind) = match found {
                Ok(Some(found)) => found,
                Err(e) if !e.is_not_found() => return Err(e),
                _ => continue,
            };
            let bit = if kind == EntryKind::Dir { 0o1 } else { 0o4 };
            if mode & bit == 0 {
                let has_group = mode & (bit << 3) != 0
                    && [Self::Everyone, Self::Group(group)].contains(&audience);
                audience = if has_group {
                    Self::Group(group)
                } else {
                    Self::Nobody
                };
            }
        }
        Ok(audience)
    }

    /// The permissions that let this audience read a file or a directory.
    pub(crate) fn permissions(self, kind: EntryKind) -> Permissions {
        let (allowed, group) = match self {
            Self::Everyone => (0o777, 0),
            Self::Group(group) => (0o770, group),
            Self::Nobody => (0o700, 0),
        };
        let usual = if kind == EntryKind::Dir { 0o755 } else { 0o644 };
        Permissions {
            mode: usual & allowed,
            group,
        }
    }

    /// The inverse of [`Self::permissions`].
    pub(crate) fn allowed_by(permissions: Permissions) -> Self {
        match permissions.mode {
            mode if mode & 0o004 != 0 => Self::Everyone,
            mode if mode & 0o040 != 0 => Self::Group(permissions.group),
            _ => Self::Nobody,
        }
    }

    /// Takes all permissions for `path` from everybody else. Does nothing on a file system without permissions.
    pub(crate) fn restrict(self, fs: &dyn FileSystem, path: &Path) -> Result<()> {
        if self == Self::Everyone {
            return Ok(());
        }
        let Some(Permissions { mode, group }) = fs.permissions(path)? else {
            return Ok(());
        };
        let denied = if self == Self::Group(group) {
            0o007
        } else {
            0o077
        };
        if mode & denied == 0 {
            return Ok(());
        }
        match fs.set_mode(path, mode & !denied) {
            Err(e)
                if matches!(
                    e.os_errno(),
                    Some(libc::EPERM | libc::ENOTSUP | libc::ENOSYS)
                ) =>
            {
                Ok(())
            }
            outcome => outcome,
        }
    }
}
