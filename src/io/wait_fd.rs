//! A descriptor that is readable while something waits, or once a time has come: for the loops of programs that wait on
//! many descriptors and have no thread to spare.

use std::os::fd::RawFd;

use super::Deadline;
use super::platform::TimedEvent;
use crate::error::Result;

/// A descriptor that combines an event and a timer. Close-on-exec; closed when dropped.
#[derive(Debug)]
pub struct WaitFd(TimedEvent);

impl WaitFd {
    /// Creates one that is not readable. Needs up to three descriptors, and returns NO_FILES without them.
    pub fn new() -> Result<Self> {
        TimedEvent::new().map(Self)
    }

    /// Its number. It stays open as long as this object.
    #[must_use]
    pub fn raw_fd(&self) -> RawFd {
        self.0.raw_fd()
    }

    /// Makes it readable until [`Self::clear`].
    pub fn set(&self) {
        self.0.set();
    }

    /// Takes back [`Self::set`].
    pub fn clear(&self) {
        self.0.clear();
    }

    /// Lets it be readable from `at` on, until another time is set.
    pub fn set_time(&self, at: Deadline) {
        self.0.set_time(at);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    fn is_readable_within(fd: &WaitFd, timeout_ms: i32) -> bool {
        let mut poll = libc::pollfd {
            fd: fd.raw_fd(),
            events: libc::POLLIN,
            revents: 0,
        };
        // SAFETY: one entry, which lives as long as the call.
        unsafe { libc::poll(&raw mut poll, 1, timeout_ms) == 1 }
    }

    #[test]
    fn it_is_readable_while_set_or_when_its_time_has_come() {
        let fd = WaitFd::new().unwrap();
        assert!(!is_readable_within(&fd, 0));
        fd.set();
        assert!(is_readable_within(&fd, 0));
        fd.clear();
        assert!(!is_readable_within(&fd, 0));
        fd.set_time(Deadline::within(Duration::from_millis(10)));
        assert!(is_readable_within(&fd, 60_000));
        // Until it is told otherwise.
        assert!(is_readable_within(&fd, 0));
        fd.set_time(Deadline::NEVER);
        assert!(!is_readable_within(&fd, 0));
        fd.set_time(Deadline::AT_ONCE);
        assert!(is_readable_within(&fd, 60_000));
        fd.set_time(Deadline::within(Duration::from_hours(1)));
        assert!(!is_readable_within(&fd, 0));
    }
}
