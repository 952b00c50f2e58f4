//! Notifications of changed files on Linux.

use std::ffi::{CString, OsStr};
use std::fs::File;
use std::io::Read;
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::time::Duration;

use super::linux_fast::{Event, owned, timespec};
use super::os::file_system_type;
use super::{Notice, checked};

/// The file systems that only this kernel can change: ext4, XFS, Btrfs, tmpfs, F2FS, ZFS, overlayfs and UBIFS.
const LOCAL: [u32; 8] = [
    0xef53,
    0x5846_5342,
    0x9123_683e,
    0x0102_1994,
    0xf2f5_2010,
    0x2fc1_2fc1,
    0x794c_7630,
    0x2405_1905,
];
const ENTRIES: u32 = libc::IN_CREATE
    | libc::IN_DELETE
    | libc::IN_MOVE
    | libc::IN_CLOSE_WRITE
    | libc::IN_MOVE_SELF
    | libc::IN_ONLYDIR;
/// An event with the longest name.
const EVENT_BYTES_MAX: usize = 16 + 256;

#[derive(Debug)]
pub(crate) struct Notifier {
    queue: File,
    interrupt: Event,
}

impl Notifier {
    pub(crate) fn new() -> Option<Self> {
        // SAFETY: the call takes no pointer.
        let fd = unsafe { libc::inotify_init1(libc::IN_CLOEXEC | libc::IN_NONBLOCK) };
        Some(Self {
            queue: owned("an inotify instance", fd).ok()?.into(),
            interrupt: Event::new().ok()?,
        })
    }

    /// Watches the entries of a directory, or the content of a file. Returns the same number for the same file, and `None` if
    /// the watches are exhausted or changes could go unreported.
    pub(crate) fn add(&self, path: &Path, is_dir: bool) -> Option<i32> {
        let name = CString::new(path.as_os_str().as_bytes()).ok()?;
        file_system_type(path).filter(|kind| LOCAL.contains(kind))?;
        let mask = if is_dir { ENTRIES } else { libc::IN_MODIFY };
        // SAFETY: the descriptor is open, and the name is NUL-terminated.
        checked(unsafe { libc::inotify_add_watch(self.queue.as_raw_fd(), name.as_ptr(), mask) })
            .ok()
    }

    pub(crate) fn remove(&self, number: i32) {
        // SAFETY: the descriptor is open. An unknown number is only an error.
        unsafe { libc::inotify_rm_watch(self.queue.as_raw_fd(), number) };
    }

    /// Passes all queued notices to `receive`, with the number of their watch. Does not block.
    pub(crate) fn drain(&self, mut receive: impl FnMut(i32, Notice<'_>)) {
        let mut buffer = [0; 4 * EVENT_BYTES_MAX];
        loop {
            let read = match (&self.queue).read(&mut buffer) {
                Ok(read) => read,
                Err(e) if e.kind() == std::io::ErrorKind::WouldBlock => return,
                Err(_) => return receive(-1, Notice::Overflow),
            };
            let mut rest = &buffer[..read];
            while let Some((head, after)) = rest.split_first_chunk::<16>() {
                let field = |index: usize| u32::from_ne_bytes(head.as_chunks().0[index]);
                let (padded, next) = after.split_at(field(3) as usize);
                let name =
                    OsStr::from_bytes(padded.split(|byte| *byte == 0).next().unwrap_or_default());
                let notice = match field(1) {
                    libc::IN_Q_OVERFLOW => Notice::Overflow,
                    libc::IN_MODIFY => Notice::Written,
                    libc::IN_CLOSE_WRITE => Notice::Closed(name),
                    _ if name.is_empty() => Notice::Ended,
                    _ => Notice::Entry(name),
                };
                receive(field(0).cast_signed(), notice);
                rest = next;
            }
            if read + EVENT_BYTES_MAX <= buffer.len() {
                return;
            }
        }
    }

    /// Writing eight bytes to this descriptor ends [`Self::wait`].
    pub(crate) fn interrupt_fd(&self) -> RawFd {
        self.interrupt.raw_fd()
    }

    /// Sleeps until a notice is queued. May return early.
    pub(crate) fn wait(&self, timeout: Option<Duration>) {
        let mut entries = [self.queue.as_raw_fd(), self.interrupt_fd()].map(|fd| libc::pollfd {
            fd,
            events: libc::POLLIN,
            revents: 0,
        });
        let timeout = timespec(timeout.unwrap_or(Duration::MAX));
        // SAFETY: the two entries and the timeout outlive the call, and the signal mask may be null.
        unsafe {
            libc::ppoll(
                entries.as_mut_ptr(),
                2,
                &raw const timeout,
                std::ptr::null(),
            )
        };
        if entries[1].revents != 0 {
            self.interrupt.clear();
        }
    }
}
