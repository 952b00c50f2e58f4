//! File locks. They belong to the open file description, so they conflict with a JVM's lock even in the same process, and
//! survive when other code closes the file.
//!
//! A `.lock` file can be removed while it is locked. Its holder therefore also has a *guard*: a shared lock on the directory.

use std::ffi::CString;
use std::fs::File;
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use super::descriptor::{self, Counted};
use super::fork::{ParentOnlyFile, PerProcess};
use super::platform::LOCKS_CARRY_PID;
use super::real::identity_of;
use super::{FileIdentity, FileLock, owner, parent_of, restart, space};
use crate::error::{Error, ErrorKind, Result};
use crate::io::sync::Mutex;

/// The lock file of a log directory.
const GUARDED: &str = ".lock";
/// An owner that ignores the guard, such as a broker, has one of these files while it runs and after it has stopped.
const TRACES: [&str; 2] = [GUARDED, ".kafka_cleanshutdown"];
/// With [`LOCKS_CARRY_PID`], the length of an exclusive lock is this plus the holder's process id. Testing a lock returns its
/// range, but no id. The range starts at 0, so it still conflicts with a lock on the whole file.
const PID_BASE: i64 = 1 << 40;

/// A descriptor that may hold a lock.
#[derive(Debug)]
struct Held {
    file: ParentOnlyFile,
    _counted: Counted,
}

impl Held {
    fn open(open: impl FnOnce() -> io::Result<File>) -> io::Result<Self> {
        Ok(Self {
            file: ParentOnlyFile::open(open)?,
            _counted: Counted::new(),
        })
    }

    fn try_lock(&self) -> io::Result<bool> {
        let len = if LOCKS_CARRY_PID {
            PID_BASE + i64::from(std::process::id())
        } else {
            0
        };
        match request_first(&self.file, libc::F_OFD_SETLK, libc::F_WRLCK, len) {
            Err(e) if matches!(e.raw_os_error(), Some(libc::EAGAIN | libc::EACCES)) => Ok(false),
            outcome => outcome.map(|_| true),
        }
    }

    fn has_name(&self, path: &Path) -> io::Result<bool> {
        let held = restart::fstat(&self.file)?;
        match restart::stat(path) {
            Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(false),
            named => named.map(|named| (named.dev(), named.ino()) == (held.dev(), held.ino())),
        }
    }
}

impl FileLock for Held {}

impl Drop for Held {
    fn drop(&mut self) {
        // Closing is not enough: a process that is being spawned shares the descriptor until its exec.
        if self.file.is_open() {
            let _ = request(&self.file, libc::F_OFD_SETLK, libc::F_UNLCK);
        }
    }
}

/// A lock whose file is removed with it.
#[derive(Debug)]
struct Named {
    held: Held,
    guard: Option<Held>,
    path: PathBuf,
}

impl FileLock for Named {
    fn check_covers(&self, written: &Path) -> Result<()> {
        let text = if is_missing(written) {
            format!(
                "{} was removed or renamed by another process while it was in use",
                written.display()
            )
        } else if restart::fstat(&self.held.file).is_ok_and(|held| held.nlink() == 0)
            && matches!(self.held.has_name(&self.path), Ok(false))
            && TRACES
                .iter()
                .any(|name| restart::stat(&self.path.with_file_name(name)).is_ok())
        {
            format!(
                "{} was removed, and another owner has opened the directory; stop that owner",
                self.path.display()
            )
        } else {
            return Ok(());
        };
        Err(Error::new(ErrorKind::KafkaStorage, text).in_file(written))
    }
}

impl Drop for Named {
    fn drop(&mut self) {
        self.guard = None;
        if self.held.file.is_open() && self.held.has_name(&self.path).unwrap_or(false) {
            let is_kept = self.path.ends_with(GUARDED) && space::return_inode(&self.path);
            if !is_kept {
                let _ = restart::remove_file(&self.path);
            }
        }
    }
}

/// See [`super::FileSystem::lock`].
pub(super) fn named(path: &Path) -> Result<Option<Box<dyn FileLock>>> {
    let cannot_open = |e| Error::from_io("open lock file", path, &e);
    let cannot_lock = |e| Error::from_io("lock", path, &e);
    let guard = open_guard(path).map_err(cannot_open)?;
    while guard.as_ref().is_none_or(|dir| holder(&dir.file).is_none()) {
        let held = Held::open(|| owner::open_writable(path, libc::O_CREAT)).map_err(cannot_open)?;
        if !held.try_lock().map_err(cannot_lock)? {
            break;
        }
        // The previous owner may have removed the file since it was opened.
        if held.has_name(path).map_err(cannot_lock)? {
            // Some file systems cannot lock a directory.
            let guard =
                guard.filter(|dir| request(&dir.file, libc::F_OFD_SETLK, libc::F_RDLCK).is_ok());
            return Ok(Some(Box::new(Named {
                held,
                guard,
                path: path.to_owned(),
            })));
        }
    }
    Ok(None)
}

/// See [`super::FileSystem::lock_existing`].
pub(super) fn existing(path: &Path) -> io::Result<Option<Box<dyn FileLock>>> {
    let held = Held::open(|| owner::open_writable(path, 0))?;
    // This fails for a file of another user, who has done the same.
    let _ = owner::share_like_directory(&held.file, path);
    Ok(held.try_lock()?.then(|| Box::new(held) as _))
}

/// Whether `path` is locked, or was removed while it was.
pub(super) fn is_held(path: &Path) -> io::Result<bool> {
    Ok(lock_on(path)?.is_some())
}

/// The process that locks `path`, if its lock tells.
pub(super) fn holder_pid(path: &Path) -> Option<u32> {
    let found = lock_on(path).ok()??;
    let pid = match found.l_pid {
        pid @ 1.. => i64::from(pid),
        _ => found.l_len - PID_BASE,
    };
    u32::try_from(pid).ok()
}

/// The lock on `path`, or its guard if it was removed.
fn lock_on(path: &Path) -> io::Result<Option<libc::flock>> {
    /// Files on which a JVM in this process has had its lock, which closing any descriptor of the file would release.
    static KEPT: PerProcess<Mutex<Vec<(FileIdentity, File)>>> = PerProcess::new();
    let identity = match restart::stat(path) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => {
            return Ok(open_guard(path)?.and_then(|dir| holder(&dir.file)));
        }
        found => identity_of(&found?),
    };
    let mut kept = KEPT.lock();
    let file = match kept.iter().position(|(known, _)| *known == identity) {
        Some(at) => kept.swap_remove(at).1,
        None => descriptor::open(None, path, libc::O_RDONLY)?,
    };
    let holder = holder(&file);
    if holder.is_some_and(|lock| lock.l_pid == std::process::id().cast_signed()) {
        kept.push((identity, file));
    }
    Ok(holder)
}

/// Avoids `stat`, after which Linux records the exact time of the next write, at the cost of a journal entry.
fn is_missing(path: &Path) -> bool {
    let Ok(name) = CString::new(path.as_os_str().as_bytes()) else {
        return false;
    };
    // SAFETY: the name is NUL-terminated.
    let found = restart::raw(|| unsafe { libc::access(name.as_ptr(), libc::F_OK) });
    found.is_err_and(|e| e.kind() == io::ErrorKind::NotFound)
}

fn open_guard(path: &Path) -> io::Result<Option<Held>> {
    let Some(dir) = parent_of(path).filter(|_| path.ends_with(GUARDED)) else {
        return Ok(None);
    };
    match Held::open(|| descriptor::open(None, dir, libc::O_RDONLY)) {
        Err(e) if e.kind() == io::ErrorKind::PermissionDenied => Ok(None),
        opened => opened.map(Some),
    }
}

/// The lock that another descriptor has on `file`. Its `l_pid` is -1 for klog's locks.
fn holder(file: &File) -> Option<libc::flock> {
    let found = request(file, libc::F_OFD_GETLK, libc::F_WRLCK).ok()?;
    (i64::from(found.l_type) != i64::from(libc::F_UNLCK)).then_some(found)
}

/// Runs a lock command on the whole file, which is the range that Java locks.
fn request(file: &File, command: libc::c_int, kind: impl Into<i32>) -> io::Result<libc::flock> {
    request_first(file, command, kind, 0)
}

/// Runs a lock command on the first `len` bytes, or on the whole file for 0.
#[allow(clippy::cast_possible_truncation, reason = "the constants are small")]
fn request_first(
    file: &File,
    command: libc::c_int,
    kind: impl Into<i32>,
    len: i64,
) -> io::Result<libc::flock> {
    // SAFETY: all fields are integers, for which zero is valid.
    let mut range: libc::flock = unsafe { std::mem::zeroed() };
    range.l_type = kind.into() as libc::c_short;
    range.l_len = len;
    range.l_whence = libc::SEEK_SET as libc::c_short;
    // SAFETY: the descriptor is open, and `range` outlives the call.
    restart::raw(|| unsafe { libc::fcntl(file.as_raw_fd(), command, &raw mut range) })?;
    Ok(range)
}
