//! Waiting and descriptors on Linux: futex, eventfd, epoll and timerfd.

use std::fs::{File, Metadata};
use std::io::{self, Read, Write};
use std::os::fd::{AsRawFd, FromRawFd, OwnedFd, RawFd};
use std::sync::atomic::AtomicU32;
use std::time::{Duration, SystemTime};

use super::{checked, creation_error};
use crate::error::Result;
use crate::io::descriptor::above_standard;
use crate::io::{Deadline, restart};

pub(crate) use super::inotify::Notifier;
pub(crate) use super::os::{sync_all, sync_data};
pub(crate) use libc::O_PATH;

/// Whether a lock's range tells its holder's process id. On Linux the id would be wrong in another container.
pub(crate) const LOCKS_CARRY_PID: bool = false;

/// Whether shutting a socket down discards the bytes that it has received.
pub(crate) const SHUTDOWN_DISCARDS: bool = false;

/// Whether a poll for no event still reports the end of a connection.
pub(crate) const POLL_REPORTS_HANG_UP: bool = true;

/// Whether the sync of a file includes what was written to it through a mapping.
pub(crate) const SYNC_COVERS_MAPPINGS: bool = true;

/// Whether descriptor 0, 1 or 2 is closed or holds an [`O_PATH`] placeholder. Poll rejects both.
pub(crate) fn is_standard_closed() -> bool {
    let mut streams = [0, 1, 2].map(|fd| libc::pollfd {
        fd,
        events: 0,
        revents: 0,
    });
    // SAFETY: the array has three entries and outlives the call.
    let failed = unsafe { libc::poll(streams.as_mut_ptr(), 3, 0) } < 0;
    failed
        || streams
            .iter()
            .any(|stream| stream.revents & libc::POLLNVAL != 0)
}

/// When a file was created, if that is known and never changes.
pub(crate) fn birth_time(metadata: &Metadata) -> Option<SystemTime> {
    metadata.created().ok()
}

/// The first position from `position` on that is not known to be in a hole.
pub(crate) fn next_data(file: &File, position: u64) -> io::Result<Option<u64>> {
    let Ok(from) = libc::off_t::try_from(position) else {
        return Ok(None);
    };
    // SAFETY: the descriptor is open. No read or write uses its position.
    match checked(unsafe { libc::lseek(file.as_raw_fd(), from, libc::SEEK_DATA) }) {
        Ok(at) => Ok(Some(at.cast_unsigned())),
        Err(e) => match e.raw_os_error() {
            Some(libc::ENXIO) => Ok(None),
            Some(libc::EINVAL | libc::ENOTSUP | libc::ENOTTY) => Ok(Some(position)),
            _ => Err(e),
        },
    }
}

/// A value that threads can sleep on.
#[derive(Debug, Default)]
pub(crate) struct Futex {
    pub(crate) value: AtomicU32,
}

impl Futex {
    /// Sleeps if the value is `expected`, until a wake-up or the timeout. May return early.
    pub(crate) fn wait(&self, expected: u32, timeout: Option<Duration>) {
        let timeout = timeout.map(timespec);
        // SAFETY: the value is live, and the timeout is null or outlives the call.
        unsafe {
            libc::syscall(
                libc::SYS_futex,
                self.value.as_ptr(),
                libc::FUTEX_WAIT | libc::FUTEX_PRIVATE_FLAG,
                expected,
                timeout
                    .as_ref()
                    .map_or(std::ptr::null(), std::ptr::from_ref),
            )
        };
    }

    /// Wakes all sleepers. Async-signal-safe.
    pub(crate) fn wake_all(&self) {
        // SAFETY: the value is live, and waking reads nothing else.
        unsafe {
            libc::syscall(
                libc::SYS_futex,
                self.value.as_ptr(),
                libc::FUTEX_WAKE | libc::FUTEX_PRIVATE_FLAG,
                i32::MAX,
            )
        };
    }
}

/// A descriptor that is readable from `set` to `clear`.
#[derive(Debug)]
pub(crate) struct Event(File);

impl Event {
    pub(crate) fn new() -> Result<Self> {
        // SAFETY: the call takes no pointer.
        let fd = unsafe { libc::eventfd(0, libc::EFD_CLOEXEC | libc::EFD_NONBLOCK) };
        Ok(Self(owned("an eventfd", fd)?.into()))
    }

    pub(crate) fn raw_fd(&self) -> RawFd {
        self.0.as_raw_fd()
    }

    pub(crate) fn set(&self) {
        // Fails only if the counter is full, and so already readable.
        let _ = restart::call(|| (&self.0).write(&1u64.to_ne_bytes()));
    }

    pub(crate) fn clear(&self) {
        // Fails only if it was not readable.
        let _ = restart::call(|| (&self.0).read(&mut [0; 8]));
    }
}

/// An [`Event`] that is also readable once a deadline has passed.
#[derive(Debug)]
pub(crate) struct TimedEvent {
    epoll: OwnedFd,
    event: Event,
    timer: OwnedFd,
}

impl TimedEvent {
    pub(crate) fn new() -> Result<Self> {
        let event = Event::new()?;
        // SAFETY: the call takes no pointer.
        let epoll = owned("an epoll descriptor", unsafe {
            libc::epoll_create1(libc::EPOLL_CLOEXEC)
        })?;
        // SAFETY: the call takes no pointer.
        let timer = owned("a timerfd", unsafe {
            libc::timerfd_create(
                libc::CLOCK_MONOTONIC,
                libc::TFD_CLOEXEC | libc::TFD_NONBLOCK,
            )
        })?;
        for fd in [event.raw_fd(), timer.as_raw_fd()] {
            let mut wanted = libc::epoll_event {
                events: libc::EPOLLIN.cast_unsigned(),
                u64: 0,
            };
            // SAFETY: both descriptors are open, and `wanted` outlives the call.
            checked(unsafe {
                libc::epoll_ctl(epoll.as_raw_fd(), libc::EPOLL_CTL_ADD, fd, &raw mut wanted)
            })
            .map_err(|e| creation_error("an epoll entry", &e))?;
        }
        Ok(Self {
            epoll,
            event,
            timer,
        })
    }

    pub(crate) fn raw_fd(&self) -> RawFd {
        self.epoll.as_raw_fd()
    }

    pub(crate) fn set(&self) {
        self.event.set();
    }

    pub(crate) fn clear(&self) {
        self.event.clear();
    }

    pub(crate) fn set_time(&self, at: Deadline) {
        // Zero disarms the timer, so a past deadline becomes one nanosecond.
        let left = at.left().map(|left| left.max(Duration::from_nanos(1)));
        let time = libc::itimerspec {
            it_interval: timespec(Duration::ZERO),
            it_value: timespec(left.unwrap_or_default()),
        };
        // SAFETY: the descriptor is open, `time` outlives the call, and the old value may be null.
        unsafe {
            libc::timerfd_settime(
                self.timer.as_raw_fd(),
                0,
                &raw const time,
                std::ptr::null_mut(),
            )
        };
    }
}

pub(super) fn timespec(time: Duration) -> libc::timespec {
    libc::timespec {
        tv_sec: time.as_secs().try_into().unwrap_or(i32::MAX.into()),
        tv_nsec: time.subsec_nanos().cast_signed().into(),
    }
}

/// Takes ownership of the descriptor that a system call has just returned.
pub(super) fn owned(what: &str, fd: RawFd) -> Result<OwnedFd> {
    checked(fd)
        // SAFETY: the descriptor is new and has no other owner.
        .and_then(|fd| above_standard(unsafe { OwnedFd::from_raw_fd(fd) }))
        .map_err(|e| creation_error(what, &e))
}
