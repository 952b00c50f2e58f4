//! The system calls that differ between operating systems. The rest of klog uses only what Linux and macOS share.
//!
//! | Job | Linux | macOS |
//! |---|---|---|
//! | Files and memory, where the systems share no call | `linux` | `macos` |
//! | Waiting, descriptors, syncs, holes and birth times | `linux_fast`, or `posix` with the feature `portable` | `posix` |

#[cfg_attr(target_os = "macos", path = "macos.rs")]
#[cfg_attr(not(target_os = "macos"), path = "linux.rs")]
mod os;

#[cfg(not(any(target_os = "macos", feature = "portable")))]
mod inotify;
#[cfg(not(any(target_os = "macos", feature = "portable")))]
mod linux_fast;
#[cfg(not(any(target_os = "macos", feature = "portable")))]
use linux_fast as chosen;

#[cfg(any(target_os = "macos", feature = "portable"))]
mod posix;
#[cfg(any(target_os = "macos", feature = "portable"))]
mod posix_futex;
#[cfg(any(target_os = "macos", feature = "portable"))]
mod posix_sync;
#[cfg(any(target_os = "macos", feature = "portable"))]
use posix as chosen;

pub(super) use chosen::{
    Event, Futex, LOCKS_CARRY_PID, Notifier, O_PATH, POLL_REPORTS_HANG_UP, SHUTDOWN_DISCARDS,
    SYNC_COVERS_MAPPINGS, TimedEvent, birth_time, is_standard_closed, next_data, sync_all,
    sync_data,
};
pub(super) use os::{
    O_LARGEFILE, ResidentMemory, advise_sequential, allocate, current_path, drop_pages,
    errno_location, exchange, is_xfs, may_change_any_owner, process_name, rename_new,
    renumbers_files, stack_overhead, start_write_back,
};

use std::io;

use crate::error::{Error, ErrorKind};

/// What a [`Notifier`] reports.
#[derive(Clone, Copy, Debug)]
#[cfg_attr(
    any(target_os = "macos", feature = "portable"),
    expect(dead_code, reason = "there is no notifier")
)]
pub(super) enum Notice<'a> {
    /// An entry of the directory was created, removed or renamed.
    Entry(&'a std::ffi::OsStr),
    /// A file in the directory was closed, and may have been rewritten in place.
    Closed(&'a std::ffi::OsStr),
    /// The file was written or truncated.
    Written,
    /// The directory was renamed, or the watch has ended.
    Ended,
    /// Notices of any watch were lost.
    Overflow,
}

/// Turns a system call's negative result into `errno`.
pub(super) fn checked<T: Default + PartialOrd>(result: T) -> io::Result<T> {
    if result < T::default() {
        return Err(io::Error::last_os_error());
    }
    Ok(result)
}

/// NO_FILES if descriptors ran out, otherwise LIMIT.
fn creation_error(what: &str, error: &io::Error) -> Error {
    let kind = match error.raw_os_error() {
        Some(libc::EMFILE | libc::ENFILE) => ErrorKind::NoFiles,
        _ => ErrorKind::Limit,
    };
    Error::new(kind, format!("cannot create {what}: {error}"))
}
