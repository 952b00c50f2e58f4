//! File and memory calls of Linux.

use std::ffi::CStr;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::FileExt;

use super::checked;

#[cfg(feature = "portable")]
pub(super) use libc::__errno_location as errno_location;
pub(crate) use libc::O_LARGEFILE;

/// Makes the content and the length durable.
pub(crate) fn sync_data(file: &File) -> io::Result<()> {
    file.sync_data()
}

/// Makes a file or directory durable, with all its metadata.
pub(crate) fn sync_all(file: &File) -> io::Result<()> {
    file.sync_all()
}

/// Swaps two names atomically.
pub(crate) fn exchange(one: &CStr, other: &CStr) -> io::Result<()> {
    // glibc 2.17 and musl have no wrapper for this call.
    // SAFETY: both strings are NUL-terminated and outlive the call.
    checked(unsafe {
        libc::syscall(
            libc::SYS_renameat2,
            libc::AT_FDCWD,
            one.as_ptr(),
            libc::AT_FDCWD,
            other.as_ptr(),
            libc::RENAME_EXCHANGE,
        )
    })
    .map(drop)
}

/// Evicts the clean pages of a file from the page cache.
pub(crate) fn drop_pages(file: &File) -> io::Result<()> {
    // SAFETY: the descriptor is open, and the call takes no pointer.
    match unsafe { libc::posix_fadvise(file.as_raw_fd(), 0, 0, libc::POSIX_FADV_DONTNEED) } {
        0 | libc::ENOSYS => Ok(()),
        errno => Err(io::Error::from_raw_os_error(errno)),
    }
}

/// Measures the resident memory of this process.
#[derive(Debug)]
pub(crate) struct ResidentMemory(Option<File>);

impl ResidentMemory {
    /// Also makes the allocator return large blocks to the system promptly.
    pub(crate) fn watch() -> Self {
        // By default glibc keeps blocks of up to 32 MiB in its heap, where a growing block briefly exists twice.
        #[cfg(target_env = "gnu")]
        // SAFETY: both calls take numbers and lock the heap; existing blocks are not affected.
        unsafe {
            libc::mallopt(libc::M_MMAP_THRESHOLD, 3 << 19);
            libc::mallopt(libc::M_TRIM_THRESHOLD, 3 << 20);
        }
        Self(File::open("/proc/self/statm").ok())
    }

    /// Does not allocate.
    pub(crate) fn bytes(&self) -> Option<usize> {
        let mut line = [0; 64];
        let read = self.0.as_ref()?.read_at(&mut line, 0).ok()?;
        let pages = str::from_utf8(&line[..read]).ok()?.split(' ').nth(1)?;
        // SAFETY: the call takes no pointer.
        let page_bytes = unsafe { libc::sysconf(libc::_SC_PAGESIZE) };
        Some(pages.parse::<usize>().ok()? * usize::try_from(page_bytes).ok()?)
    }
}
