//! File and memory calls of macOS. Each has the contract of its namesake in `linux.rs`.

use std::ffi::{CStr, CString, OsStr};
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use super::checked;
use crate::io::restart;

pub(crate) use libc::__error as errno_location;
pub(crate) use sync_all as sync_data;

/// File offsets always have 64 bits.
pub(crate) const O_LARGEFILE: libc::c_int = 0;

/// The caller writes zeros instead.
pub(crate) fn allocate(_file: &File, _range: Range<u64>) -> io::Result<()> {
    Err(io::Error::from_raw_os_error(libc::EOPNOTSUPP))
}

pub(crate) fn is_xfs(_dir: &Path) -> bool {
    false
}

pub(crate) fn renumbers_files(path: &Path) -> bool {
    let Ok(name) = CString::new(path.as_os_str().as_bytes()) else {
        return false;
    };
    // SAFETY: all fields are integers, for which zero is valid.
    let mut found: libc::statfs = unsafe { std::mem::zeroed() };
    // SAFETY: the name is NUL-terminated, and the kernel writes into a struct of its own type.
    let _ = restart::raw(|| unsafe { libc::statfs(name.as_ptr(), &raw mut found) });
    // SAFETY: the field is NUL-terminated, and empty if the call has failed.
    let kind = unsafe { CStr::from_ptr(found.f_fstypename.as_ptr()) };
    [c"msdos", c"exfat", c"macfuse", c"smbfs"].contains(&kind)
}

/// A process can be in more groups than `getgroups` reports, so the kernel decides.
pub(crate) fn may_change_any_owner() -> bool {
    true
}

pub(crate) fn current_path(file: &File) -> Option<PathBuf> {
    let mut path = [0_u8; libc::PATH_MAX as usize];
    // SAFETY: the descriptor is open, and the buffer has the size that the command requires.
    checked(unsafe { libc::fcntl(file.as_raw_fd(), libc::F_GETPATH, path.as_mut_ptr()) }).ok()?;
    let path = CStr::from_bytes_until_nul(&path).ok()?;
    Some(OsStr::from_bytes(path.to_bytes()).into())
}

/// Only XFS needs it.
pub(crate) fn rename_new(_from: &Path, _to: &Path) -> io::Result<()> {
    Err(io::Error::from_raw_os_error(libc::ENOTSUP))
}

/// The standard library uses `F_FULLFSYNC`.
pub(crate) fn sync_all(file: &File) -> io::Result<()> {
    file.sync_all()
}

pub(crate) fn process_name(pid: u32) -> Option<String> {
    const BYTES: u32 = 64;
    let mut name = [0u8; BYTES as usize];
    // SAFETY: the buffer has the given size.
    let len = unsafe { libc::proc_name(pid.cast_signed(), name.as_mut_ptr().cast(), BYTES) };
    let name = name.get(..usize::try_from(len).ok().filter(|len| *len > 0)?)?;
    Some(String::from_utf8_lossy(name).into_owned())
}

pub(crate) fn exchange(one: &CStr, other: &CStr) -> io::Result<()> {
    // SAFETY: both strings are NUL-terminated and outlive the call.
    checked(unsafe { libc::renamex_np(one.as_ptr(), other.as_ptr(), libc::RENAME_SWAP) }).map(drop)
}

#[expect(clippy::unnecessary_wraps, reason = "macOS has no such call")]
pub(crate) fn start_write_back(_file: &File) -> io::Result<()> {
    Ok(())
}

/// macOS has no such advice.
pub(crate) fn advise_sequential(_file: &File) {}

pub(crate) fn drop_pages(file: &File) -> io::Result<()> {
    let map = match memmap2::MmapOptions::new().map_raw_read_only(file) {
        Ok(map) if map.len() > 0 => map,
        Err(e) if !matches!(e.raw_os_error(), Some(libc::ENODEV | libc::ENOTSUP)) => return Err(e),
        // The file is empty, or its file system has no mappings.
        _ => return Ok(()),
    };
    // SAFETY: the range is exactly the mapping, whose bytes are never accessed.
    checked(unsafe { libc::msync(map.as_mut_ptr().cast(), map.len(), libc::MS_INVALIDATE) })
        .map(drop)
}

#[derive(Debug)]
pub(crate) struct ResidentMemory(libc::pid_t);

impl ResidentMemory {
    pub(crate) fn watch() -> Self {
        Self(std::process::id().cast_signed())
    }

    /// The footprint leaves out freed pages that the system has not yet reclaimed.
    pub(crate) fn bytes(&self) -> Option<usize> {
        // SAFETY: the struct has only integers, for which zero is valid.
        let mut usage: libc::rusage_info_v0 = unsafe { std::mem::zeroed() };
        // SAFETY: the struct is the one that this version fills.
        checked(unsafe {
            libc::proc_pid_rusage(self.0, libc::RUSAGE_INFO_V0, (&raw mut usage).cast())
        })
        .ok()?;
        usize::try_from(usage.ri_phys_footprint).ok()
    }
}

/// The bytes that the system takes from a new thread's stack. Thread-local variables are allocated elsewhere.
pub(crate) fn stack_overhead() -> usize {
    0
}
