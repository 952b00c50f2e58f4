//! A descriptor that is readable while something waits: what programs put into their epoll or poll loop.

use std::os::fd::RawFd;

use super::platform::Event;
use crate::error::Result;

/// An `eventfd` on Linux, not readable until [`EventFd::set`]. Close-on-exec and never blocking; closed when dropped.
#[derive(Debug)]
pub struct EventFd(Event);

impl EventFd {
    /// Makes one. NO_FILES without a descriptor left.
    pub fn new() -> Result<Self> {
        Event::new().map(Self)
    }

    /// Its number. It stays open as long as this object.
    #[must_use]
    pub fn raw_fd(&self) -> RawFd {
        self.0.raw_fd()
    }

    /// Makes it readable.
    pub fn set(&self) {
        self.0.set();
    }

    /// Makes it not readable.
    pub fn clear(&self) {
        self.0.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_readable(fd: &EventFd) -> bool {
        let mut poll = libc::pollfd {
            fd: fd.raw_fd(),
            events: libc::POLLIN,
            revents: 0,
        };
        // SAFETY: one entry, which lives as long as the call.
        unsafe { libc::poll(&raw mut poll, 1, 0) == 1 }
    }

    #[test]
    fn it_is_readable_from_set_to_clear_however_often_either_was_called() {
        let fd = EventFd::new().unwrap();
        assert!(!is_readable(&fd));
        fd.clear();
        fd.set();
        fd.set();
        assert!(is_readable(&fd));
        fd.clear();
        assert!(!is_readable(&fd));
        // SAFETY: the descriptor is open.
        let flags = unsafe { libc::fcntl(fd.raw_fd(), libc::F_GETFD) };
        assert_eq!(flags & libc::FD_CLOEXEC, libc::FD_CLOEXEC);
    }
}
