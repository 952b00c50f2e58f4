//! Diagnostics that only the real file system has: the process that holds a lock, and the free space of a disk.

use std::ffi::{CString, OsString};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::{fmt, fs};

use super::{listing, lock, platform, restart};

/// The process that holds a lock.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Holder {
    /// Its id.
    pub pid: u32,
    /// The name of its program.
    pub name: String,
}

impl fmt::Display for Holder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "process {} ({})", self.pid, self.name)
    }
}

impl Holder {
    /// Finds the holder of the lock on a file. On Linux it must be among the processes that this user may inspect in `/proc`.
    #[must_use]
    pub fn of(path: &Path) -> Option<Self> {
        let pid = if platform::LOCKS_CARRY_PID {
            lock::holder_pid(path)
        } else {
            search_proc(path)
        }?;
        let name = platform::process_name(pid).unwrap_or_else(|| "unknown program".to_owned());
        Some(Self { pid, name })
    }

    /// The end of an error message about a locked file. Empty if the holder is unknown.
    #[must_use]
    pub fn clause(path: &Path) -> String {
        Self::of(path).map_or_else(String::new, |holder| format!("; {holder} holds the lock"))
    }
}

/// The process that locks a file. The kernel reports no process id for the kind of lock that klog takes.
fn search_proc(path: &Path) -> Option<u32> {
    let identity = |path: &Path| {
        restart::stat(path)
            .ok()
            .map(|file| (file.dev(), file.ino()))
    };
    let wanted = identity(path)?;
    let names_in = |dir: &Path| listing::collect(dir, |name, _| Ok(name.to_owned())).ok();
    let is_holder = |pid: u32| {
        let process = Path::new("/proc").join(pid.to_string());
        let holds_lock = |fd: &OsString| {
            let link = process.join("fd").join(fd);
            // The name comes first, because another file may be on a mount that does not respond.
            fs::read_link(&link).is_ok_and(|target| target.file_name() == path.file_name())
                && identity(&link) == Some(wanted)
                && fs::read_to_string(process.join("fdinfo").join(fd))
                    .is_ok_and(|info| info.contains("lock:"))
        };
        names_in(&process.join("fd")).is_some_and(|descriptors| descriptors.iter().any(holds_lock))
    };
    let names = names_in(Path::new("/proc"))?;
    let mut pids = names.iter().filter_map(|name| name.to_str()?.parse().ok());
    // A child has its parent's descriptors until it runs another program, and a lower id once the ids have wrapped around.
    pids.find(|pid| is_holder(*pid) && parent_of(*pid).is_some_and(|parent| !is_holder(parent)))
}

fn parent_of(pid: u32) -> Option<u32> {
    let status = fs::read(format!("/proc/{pid}/status")).ok()?;
    let status = String::from_utf8_lossy(&status);
    let parent = status.lines().find_map(|line| line.strip_prefix("PPid:"))?;
    parent.trim().parse().ok()
}

pub(super) fn statvfs(dir: &Path) -> Option<libc::statvfs> {
    let name = CString::new(dir.as_os_str().as_bytes()).ok()?;
    // SAFETY: integers, for which zero is a value.
    let mut found: libc::statvfs = unsafe { std::mem::zeroed() };
    // SAFETY: the name is NUL-terminated, and the kernel writes into a struct of its own type.
    restart::raw(|| unsafe { libc::statvfs(name.as_ptr(), &raw mut found) }).ok()?;
    Some(found)
}

/// The space that an unprivileged process can still use on the disk of `dir`, or `None` if the file system has no size.
#[must_use]
#[allow(
    clippy::useless_conversion,
    reason = "the types differ between systems"
)]
pub fn free_bytes(dir: &Path) -> Option<u64> {
    let found = statvfs(dir).filter(|found| found.f_blocks > 0)?;
    Some(u64::from(found.f_bavail).saturating_mul(found.f_frsize.into()))
}

/// The same for inodes, or `None` if the file system has no fixed number.
#[must_use]
#[allow(
    clippy::useless_conversion,
    reason = "the types differ between systems"
)]
pub fn free_inodes(dir: &Path) -> Option<u64> {
    statvfs(dir)
        .filter(|found| found.f_files > 0)
        .map(|found| found.f_favail.into())
}
