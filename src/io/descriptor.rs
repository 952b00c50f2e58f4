//! Opens files without ever keeping descriptor 0, 1 or 2.
//!
//! A program that was started with its standard streams closed still prints to them, which would overwrite a segment.

use std::ffi::CString;
use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::fork::PerProcess;
use super::platform::{O_LARGEFILE, O_PATH, is_standard_closed};
use super::restart;
use crate::io::sync::Mutex;

/// Held while placeholders occupy the standard descriptors.
static PLACEHOLDERS: PerProcess<Mutex<()>> = PerProcess::new();

static OPEN_FILES: AtomicUsize = AtomicUsize::new(0);

/// How many files and sockets klog has open in this process, apart from those of views.
pub(super) fn open_file_count() -> usize {
    OPEN_FILES.load(Ordering::SeqCst)
}

/// Counts one file in [`open_file_count`] until it is dropped.
#[derive(Debug)]
pub(super) struct Counted(());

impl Counted {
    pub(super) fn new() -> Self {
        OPEN_FILES.fetch_add(1, Ordering::SeqCst);
        Self(())
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        OPEN_FILES.fetch_sub(1, Ordering::SeqCst);
    }
}

/// Opens `path` close-on-exec, relative to `dir` if one is given. Does not wait for the other end of a pipe.
pub(super) fn open(dir: Option<&File>, path: &Path, flags: libc::c_int) -> io::Result<File> {
    let open = || match open_at(dir, path, flags | libc::O_NONBLOCK) {
        // Another process, such as a file server, holds a lease. The kernel limits the wait.
        Err(e) if e.kind() == io::ErrorKind::WouldBlock => open_at(dir, path, flags),
        opened => opened,
    };
    let opened = if flags & libc::O_RDWR != 0 && is_standard_closed() {
        // Moving the descriptor afterwards would leave a moment in which another thread can print to the file.
        let _exclusive = PLACEHOLDERS.lock();
        let _placeholders = [(); 3].map(|()| open_at(None, Path::new("/"), O_PATH));
        open()
    } else {
        open()
    };
    above_standard(opened?).map(File::from)
}

/// Moves a descriptor below 3 to a higher number.
pub(super) fn above_standard(fd: OwnedFd) -> io::Result<OwnedFd> {
    if fd.as_raw_fd() > libc::STDERR_FILENO {
        return Ok(fd);
    }
    // The standard library duplicates to 3 or above.
    fd.try_clone()
}

fn open_at(dir: Option<&File>, path: &Path, flags: libc::c_int) -> io::Result<OwnedFd> {
    let name = CString::new(path.as_os_str().as_bytes())?;
    let dir = dir.map_or(libc::AT_FDCWD, AsRawFd::as_raw_fd);
    let flags = flags | libc::O_CLOEXEC | O_LARGEFILE;
    // SAFETY: `name` is NUL-terminated, and both it and `dir` outlive the call.
    let fd = restart::raw(|| unsafe { libc::openat(dir, name.as_ptr(), flags, 0o666) })?;
    // SAFETY: the descriptor is new and has no other owner.
    Ok(unsafe { OwnedFd::from_raw_fd(fd) })
}
