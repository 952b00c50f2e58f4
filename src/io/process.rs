//! The standard streams and the signals of the process, for the `klog` command.

use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// Waits up to `timeout_ms` for one of the `events`. Returns those that have happened, including errors.
pub(super) fn poll(fd: RawFd, events: libc::c_short, timeout_ms: i32) -> libc::c_short {
    let mut entry = libc::pollfd {
        fd,
        events,
        revents: 0,
    };
    // SAFETY: `entry` is one valid entry.
    unsafe { libc::poll(&raw mut entry, 1, timeout_ms) };
    entry.revents
}

/// Waits up to `timeout_ms` until a read of standard input would not block. Returns whether that is so.
#[must_use]
pub fn wait_for_input(timeout_ms: i32) -> bool {
    poll(libc::STDIN_FILENO, libc::POLLIN, timeout_ms) != 0
}

/// Whether standard output is a pipe that has lost its reader, or a socket that was closed with unread bytes.
#[must_use]
pub fn is_output_broken() -> bool {
    poll(libc::STDOUT_FILENO, 0, 0) & libc::POLLERR != 0
}

/// Whether standard output, which is a pipe or a socket, has bytes that its reader has not taken.
pub fn has_unread_output(is_socket: bool) -> io::Result<bool> {
    let request = if is_socket {
        libc::TIOCOUTQ
    } else {
        libc::FIONREAD
    };
    let mut bytes: libc::c_int = 0;
    // SAFETY: both requests write one int.
    match unsafe { libc::ioctl(libc::STDOUT_FILENO, request, &raw mut bytes) } {
        0 => Ok(bytes > 0),
        _ => Err(io::Error::last_os_error()),
    }
}

/// Whether `stream` stands for a descriptor that was closed at the start. Rust's runtime opens `/dev/null` for reading and writing in
/// its place, and a shell opens that only for writing.
#[must_use]
pub fn was_closed(stream: &File) -> bool {
    // SAFETY: the descriptor is open, and the call only reads its flags.
    let flags = unsafe { libc::fcntl(stream.as_raw_fd(), libc::F_GETFL) };
    flags & libc::O_ACCMODE == libc::O_RDWR && is_null_device(stream)
}

/// Whether `stream` is `/dev/null`.
#[must_use]
pub fn is_null_device(stream: &File) -> bool {
    match (
        super::restart::fstat(stream),
        super::restart::stat(Path::new("/dev/null")),
    ) {
        (Ok(found), Ok(null)) => (found.dev(), found.ino()) == (null.dev(), null.ino()),
        _ => false,
    }
}

/// Whether the parent has told this process to ignore a signal, as `nohup` does.
#[must_use]
pub fn is_signal_ignored(signal: i32) -> bool {
    // SAFETY: zero is a value of every field.
    let mut action: libc::sigaction = unsafe { std::mem::zeroed() };
    // SAFETY: without a new action, the call only writes the present one.
    unsafe { libc::sigaction(signal, std::ptr::null(), &raw mut action) };
    action.sa_sigaction == libc::SIG_IGN
}

/// Makes a write beyond the limit on file sizes fail with an error, instead of ending the process.
pub fn ignore_file_size_signal() {
    // SAFETY: ignoring a signal runs no code.
    unsafe { libc::signal(libc::SIGXFSZ, libc::SIG_IGN) };
}
