//! Carries the permissions of a log over to its copy in another directory.

use std::path::Path;

use crate::error::Result;
use crate::format::names::{SegmentFile, SegmentFileKind};
use crate::io::{FileSystem, Permissions, modes};
use crate::log::Log;

/// The permissions of a log's directory, and those that all its segments share. `None` on a file system without permissions.
pub(super) struct LogModes(Option<(Permissions, Permissions)>);

impl LogModes {
    pub(super) fn of(fs: &dyn FileSystem, log: &Log) -> Result<Self> {
        let Some(folder) = fs.permissions(&log.dir())? else {
            return Ok(Self(None));
        };
        let mut files: Option<Permissions> = None;
        for segment in log.segments().iter() {
            match fs.permissions(&segment.path(SegmentFileKind::Log)) {
                Ok(Some(found)) => files.get_or_insert(found).mode &= found.mode,
                // Retention may be running.
                Err(e) if !e.is_not_found() => return Err(e),
                _ => {}
            }
        }
        Ok(Self(files.map(|files| (folder, files))))
    }

    /// Denies access to the directory `copy` to users who cannot read the log. The files in it get their modes from the umask until
    /// `restore`, and may be readable by more users.
    pub(super) fn protect(&self, fs: &dyn FileSystem, copy: &Path) -> Result<()> {
        let Some((mut folder, files)) = self.0 else {
            return Ok(());
        };
        // The group, and then all others.
        for (read_bit, class_bits) in [(0o040, 0o070), (0o004, 0o007)] {
            if files.mode & read_bit == 0 {
                folder.mode &= !class_bits;
            }
        }
        modes::apply(fs, folder, copy)
    }

    /// Gives the complete `copy` the modes of the log.
    pub(super) fn restore(&self, fs: &dyn FileSystem, copy: &Path) -> Result<()> {
        let Some((folder, files)) = self.0 else {
            return Ok(());
        };
        for entry in fs.list(copy)? {
            if SegmentFile::parse(&entry.name).is_some() {
                modes::apply(fs, files, &copy.join(entry.name))?;
            }
        }
        modes::apply(fs, folder, copy)
    }
}
