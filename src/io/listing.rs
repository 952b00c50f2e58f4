//! Lists a directory of the operating system. The standard library's iterator panics if closing the directory fails.

use std::ffi::{CStr, CString, OsStr};
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::ptr::NonNull;

use super::platform::errno_location;
use super::real::kind_of;
use super::{DirEntry, EntryKind, restart};

/// Returns the entries of `dir`, with the kind of the file that each symbolic link leads to.
pub(super) fn entries(dir: &Path) -> io::Result<Vec<DirEntry>> {
    collect(dir, |name, file_type| {
        let kind = match file_type {
            libc::DT_REG => EntryKind::File,
            libc::DT_DIR => EntryKind::Dir,
            // Some file systems do not report types.
            libc::DT_LNK | libc::DT_UNKNOWN => kind_at(&dir.join(name))?,
            _ => EntryKind::Other,
        };
        let name = name.to_owned();
        Ok(DirEntry { name, kind })
    })
}

/// An entry that has just been removed, or a link that cannot be followed, is [`EntryKind::Other`].
fn kind_at(path: &Path) -> io::Result<EntryKind> {
    match restart::stat(path) {
        Ok(found) => Ok(kind_of(&found)),
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(EntryKind::Other),
        Err(_) if restart::lstat(path)?.is_symlink() => Ok(EntryKind::Other),
        Err(e) => Err(e),
    }
}

/// Converts the name and the `d_type` of each entry of `dir`, except `.` and `..`.
pub(super) fn collect<T>(
    dir: &Path,
    convert: impl Fn(&OsStr, u8) -> io::Result<T>,
) -> io::Result<Vec<T>> {
    // The position after an interrupted read is unknown, so the listing starts again.
    restart::call(|| {
        let mut stream = Stream::open(dir)?;
        let mut all = Vec::new();
        while let Some((name, file_type)) = stream.next()? {
            if name != "." && name != ".." {
                all.push(convert(name, file_type)?);
            }
        }
        Ok(all)
    })
}

struct Stream(NonNull<libc::DIR>);

impl Stream {
    fn open(dir: &Path) -> io::Result<Self> {
        let name = CString::new(dir.as_os_str().as_bytes())?;
        // SAFETY: the name is NUL-terminated.
        let opened = NonNull::new(unsafe { libc::opendir(name.as_ptr()) });
        opened.map(Self).ok_or_else(io::Error::last_os_error)
    }

    fn next(&mut self) -> io::Result<Option<(&OsStr, u8)>> {
        // SAFETY: errno is thread-local, and the stream is open. The entry stays valid until the next call on the stream. It may be
        // shorter than its type, so no reference to all of it is formed.
        unsafe {
            // Only errno tells a failure from the end.
            *errno_location() = 0;
            let entry = libc::readdir(self.0.as_ptr());
            if entry.is_null() {
                return match *errno_location() {
                    0 => Ok(None),
                    errno => Err(io::Error::from_raw_os_error(errno)),
                };
            }
            let name = CStr::from_ptr((&raw const (*entry).d_name).cast());
            Ok(Some((OsStr::from_bytes(name.to_bytes()), (*entry).d_type)))
        }
    }
}

impl Drop for Stream {
    fn drop(&mut self) {
        // SAFETY: the stream is open, and is not used after this.
        unsafe { libc::closedir(self.0.as_ptr()) };
    }
}
