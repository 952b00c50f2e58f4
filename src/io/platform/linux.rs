//! File and memory calls of Linux.

use std::ffi::{CStr, CString};
use std::fs::File;
use std::io;
use std::num::NonZeroUsize;
use std::ops::Range;
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use once_cell::race::OnceNonZeroUsize;

use super::checked;
use crate::io::restart;

pub(crate) use libc::__errno_location as errno_location;
pub(crate) use libc::O_LARGEFILE;

/// Makes the content and the length durable.
pub(crate) fn sync_data(file: &File) -> io::Result<()> {
    file.sync_data()
}

/// Makes a file or directory durable, with all its metadata.
pub(crate) fn sync_all(file: &File) -> io::Result<()> {
    file.sync_all()
}

/// The name of the program that a process runs.
pub(crate) fn process_name(pid: u32) -> Option<String> {
    let name = std::fs::read(format!("/proc/{pid}/comm")).ok()?;
    Some(String::from_utf8_lossy(name.trim_ascii_end()).into_owned())
}

/// Starts to write the dirty pages. It does not wait, so a later error is still reported to the next sync.
pub(crate) fn start_write_back(file: &File) -> io::Result<()> {
    // SAFETY: the descriptor is open, and the call takes no pointer.
    let started =
        unsafe { libc::sync_file_range(file.as_raw_fd(), 0, 0, libc::SYNC_FILE_RANGE_WRITE) };
    checked(started)
        .map(drop)
        .or_else(|e| match e.raw_os_error() {
            // The kernel, a sandbox or the file system lacks the call.
            Some(libc::ENOSYS | libc::EPERM | libc::EINVAL | libc::EOPNOTSUPP | libc::EINTR) => {
                Ok(())
            }
            _ => Err(e),
        })
}

/// Gives a range that is not empty its blocks without writing them. EOPNOTSUPP if the file system cannot.
pub(crate) fn allocate(file: &File, range: Range<u64>) -> io::Result<()> {
    let too_large = |_| io::Error::from_raw_os_error(libc::EFBIG);
    let start = range.start.try_into().map_err(too_large)?;
    let len = (range.end - range.start).try_into().map_err(too_large)?;
    // SAFETY: the descriptor is open.
    restart::raw(|| unsafe { libc::fallocate(file.as_raw_fd(), 0, start, len) }).map(drop)
}

/// The magic number of the file system that holds `path`; see statfs(2).
pub(super) fn file_system_type(path: &Path) -> Option<u32> {
    let name = CString::new(path.as_os_str().as_bytes()).ok()?;
    // SAFETY: all fields are integers, for which zero is valid.
    let mut found: libc::statfs = unsafe { std::mem::zeroed() };
    // SAFETY: the name is NUL-terminated, and the kernel writes into a struct of its own type.
    restart::raw(|| unsafe { libc::statfs(name.as_ptr(), &raw mut found) }).ok()?;
    u32::try_from(found.f_type).ok()
}

pub(crate) fn is_xfs(dir: &Path) -> bool {
    file_system_type(dir) == Some(0x5846_5342)
}

/// Whether a file at `path` may get another inode number while it is closed, because its file system stores none.
pub(crate) fn renumbers_files(path: &Path) -> bool {
    const FAT: u32 = 0x4d44;
    const EXFAT: u32 = 0x2011_bab0;
    const FUSE: u32 = 0x6573_5546;
    const CIFS: u32 = 0xff53_4d42;
    const SMB2: u32 = 0xfe53_4d42;
    matches!(
        file_system_type(path),
        Some(FAT | EXFAT | FUSE | CIFS | SMB2)
    )
}

/// Whether this thread may have `CAP_CHOWN`.
pub(crate) fn may_change_any_owner() -> bool {
    const VERSION_3: u32 = 0x2008_0522;
    const CAP_CHOWN_BIT: u32 = 1;
    // The version and a thread id; then the effective, permitted and inheritable sets, in two halves. See capget(2).
    let (mut header, mut sets) = ([VERSION_3, 0], [0_u32; 6]);
    // SAFETY: both arrays have the layout of that version, and outlive the call.
    let status = unsafe { libc::syscall(libc::SYS_capget, &raw mut header, &raw mut sets) };
    status != 0 || sets[0] & CAP_CHOWN_BIT != 0
}

/// A path that leads to an open file, whatever its name is now.
#[expect(clippy::unnecessary_wraps, reason = "it can fail on macOS")]
pub(crate) fn current_path(file: &File) -> Option<PathBuf> {
    Some(format!("/proc/self/fd/{}", file.as_raw_fd()).into())
}

/// Renames a file, but fails if `to` exists.
pub(crate) fn rename_new(from: &Path, to: &Path) -> io::Result<()> {
    let name = |path: &Path| CString::new(path.as_os_str().as_bytes());
    rename(&name(from)?, &name(to)?, libc::RENAME_NOREPLACE)
}

/// Swaps two names atomically.
pub(crate) fn exchange(one: &CStr, other: &CStr) -> io::Result<()> {
    rename(one, other, libc::RENAME_EXCHANGE)
}

fn rename(one: &CStr, other: &CStr, flags: libc::c_uint) -> io::Result<()> {
    // glibc 2.17 and musl have no wrapper for this call.
    // SAFETY: both strings are NUL-terminated and outlive the call.
    checked(unsafe {
        libc::syscall(
            libc::SYS_renameat2,
            libc::AT_FDCWD,
            one.as_ptr(),
            libc::AT_FDCWD,
            other.as_ptr(),
            flags,
        )
    })
    .map(drop)
}

/// Doubles the read-ahead window of this descriptor. A failure costs only speed.
pub(crate) fn advise_sequential(file: &File) {
    // SAFETY: the descriptor is open, and the call takes no pointer.
    unsafe { libc::posix_fadvise(file.as_raw_fd(), 0, 0, libc::POSIX_FADV_SEQUENTIAL) };
}

/// Evicts the clean pages of a file from the page cache.
pub(crate) fn drop_pages(file: &File) -> io::Result<()> {
    // SAFETY: the descriptor is open, and the call takes no pointer.
    match unsafe { libc::posix_fadvise(file.as_raw_fd(), 0, 0, libc::POSIX_FADV_DONTNEED) } {
        0 | libc::ENOSYS => Ok(()),
        errno => Err(io::Error::from_raw_os_error(errno)),
    }
}

/// The bytes that the C library takes from a new thread's stack: glibc puts the thread-local variables of the whole program there.
pub(crate) fn stack_overhead() -> usize {
    static KNOWN: OnceNonZeroUsize = OnceNonZeroUsize::new();
    let measure =
        || NonZeroUsize::MIN.saturating_add(glibc_min_stack().unwrap_or_else(thread_local_bytes));
    KNOWN.get_or_init(measure).get()
}

/// The smallest stack that glibc accepts, which includes its own reserve for libraries that are loaded later.
fn glibc_min_stack() -> Option<usize> {
    type MinStack = unsafe extern "C" fn(*const libc::pthread_attr_t) -> libc::size_t;
    // SAFETY: the symbol has had this signature since glibc 2.15, and is called with initialized attributes.
    unsafe {
        let symbol = libc::dlsym(libc::RTLD_DEFAULT, c"__pthread_get_minstack".as_ptr());
        let min_stack = std::mem::transmute::<*mut libc::c_void, Option<MinStack>>(symbol)?;
        let mut attributes = std::mem::zeroed();
        libc::pthread_attr_init(&raw mut attributes);
        let bytes = min_stack(&raw const attributes);
        libc::pthread_attr_destroy(&raw mut attributes);
        Some(bytes)
    }
}

/// The size of the thread-local variables of all loaded objects, for a statically linked program.
fn thread_local_bytes() -> usize {
    unsafe extern "C" fn add(
        object: *mut libc::dl_phdr_info,
        _: usize,
        sum: *mut libc::c_void,
    ) -> libc::c_int {
        // SAFETY: the loader passes a valid description with that many headers, and `sum` is the integer below.
        unsafe {
            for index in 0..usize::from((*object).dlpi_phnum) {
                let header = &*(*object).dlpi_phdr.add(index);
                if header.p_type == libc::PT_TLS {
                    *sum.cast::<usize>() +=
                        usize::try_from(header.p_memsz + header.p_align).unwrap_or(0);
                }
            }
        }
        0
    }
    let mut sum = 0_usize;
    // SAFETY: `sum` outlives the call.
    unsafe { libc::dl_iterate_phdr(Some(add), (&raw mut sum).cast()) };
    sum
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
