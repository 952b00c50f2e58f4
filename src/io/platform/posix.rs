//! Waiting and descriptors with POSIX calls only. Each item has the contract of its namesake in `linux_fast.rs`.

use std::fs::{File, Metadata};
use std::io::{self, Read, Write};
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, SystemTime};

use super::creation_error;
use crate::error::Result;
use crate::io::descriptor::{Counted, above_standard};
use crate::io::fork::{forks, watch_forks};
use crate::io::restart;
use crate::io::sync::Mutex;
use crate::io::{Deadline, thread};

pub(crate) use super::posix_futex::Futex;
pub(crate) use super::posix_sync::{sync_all, sync_data};

/// There is no `/proc` to search.
pub(crate) const LOCKS_CARRY_PID: bool = true;

/// macOS flushes the receive buffer.
pub(crate) const SHUTDOWN_DISCARDS: bool = true;

/// POSIX promises that only together with a wish to read.
pub(crate) const POLL_REPORTS_HANG_UP: bool = false;

/// POSIX promises that only for `msync`.
pub(crate) const SYNC_COVERS_MAPPINGS: bool = false;

/// A directory that is open for reading rejects writes too.
pub(crate) const O_PATH: libc::c_int = libc::O_RDONLY;

/// A placeholder is recognised by being a directory.
pub(crate) fn is_standard_closed() -> bool {
    // SAFETY: the struct has only integers, and fstat accepts any descriptor number.
    (0..3).any(|fd| unsafe {
        let mut stat: libc::stat = std::mem::zeroed();
        libc::fstat(fd, &raw mut stat) != 0 || stat.st_mode & libc::S_IFMT == libc::S_IFDIR
    })
}

/// macOS lowers the birth time with the modification time, which compaction sets for files.
pub(crate) fn birth_time(metadata: &Metadata) -> Option<SystemTime> {
    metadata.created().ok().filter(|_| metadata.is_dir())
}

/// Holes are read like data, because `SEEK_DATA` on macOS may skip the rest of a data region.
pub(crate) fn next_data(file: &File, position: u64) -> io::Result<Option<u64>> {
    Ok((position < file.metadata()?.len()).then_some(position))
}

/// POSIX does not report changed files, so none can be created, and readers poll.
#[derive(Debug)]
pub(crate) enum Notifier {}

impl Notifier {
    pub(crate) fn new() -> Option<Self> {
        None
    }

    pub(crate) fn add(&self, _path: &std::path::Path, _is_dir: bool) -> Option<i32> {
        match *self {}
    }

    pub(crate) fn remove(&self, _number: i32) {
        match *self {}
    }

    pub(crate) fn drain(&self, _receive: impl FnMut(i32, super::Notice<'_>)) {
        match *self {}
    }

    pub(crate) fn interrupt_fd(&self) -> RawFd {
        match *self {}
    }

    pub(crate) fn wait(&self, _timeout: Option<Duration>) {
        match *self {}
    }
}

pub(super) fn socket_pair() -> io::Result<(UnixStream, UnixStream)> {
    let (reader, writer) = UnixStream::pair()?;
    Ok((
        above_standard(reader.into())?.into(),
        above_standard(writer.into())?.into(),
    ))
}

#[derive(Debug)]
pub(crate) struct Event {
    reader: UnixStream,
    writer: UnixStream,
    _counted: [Counted; 2],
}

impl Event {
    pub(crate) fn new() -> Result<Self> {
        socket_pair()
            .and_then(|(reader, writer)| {
                reader.set_nonblocking(true)?;
                writer.set_nonblocking(true)?;
                Ok(Self {
                    reader,
                    writer,
                    _counted: [Counted::new(), Counted::new()],
                })
            })
            .map_err(|e| creation_error("a socket pair", &e))
    }

    pub(crate) fn raw_fd(&self) -> RawFd {
        self.reader.as_raw_fd()
    }

    pub(crate) fn set(&self) {
        // Fails only if the buffer is full, and so already readable.
        let _ = restart::call(|| (&self.writer).write(&[1]));
    }

    pub(crate) fn clear(&self) {
        while let Ok(1..) = restart::call(|| (&self.reader).read(&mut [0; 256])) {}
    }
}

/// POSIX has no timer descriptor, so a thread sets the event at the deadline.
#[derive(Debug)]
pub(crate) struct TimedEvent {
    timer: Arc<Timer>,
    thread: Option<JoinHandle<()>>,
    forks: u64,
}

#[derive(Debug)]
struct Timer {
    event: Event,
    state: Mutex<TimerState>,
    changed: thread::Permit,
}

#[derive(Debug)]
struct TimerState {
    is_set: bool,
    at: Deadline,
    is_closed: bool,
}

impl Timer {
    fn run(&self) {
        loop {
            let state = self.state.lock();
            if state.is_closed {
                return;
            }
            let mut next = state.at;
            if next.has_passed() {
                self.event.set();
                next = Deadline::NEVER;
            }
            drop(state);
            self.changed.take(next);
        }
    }

    fn update(&self, change: impl FnOnce(&mut TimerState)) {
        let mut state = self.state.lock();
        change(&mut state);
        if state.is_set || state.at.has_passed() {
            self.event.set();
        } else {
            self.event.clear();
        }
    }
}

impl TimedEvent {
    pub(crate) fn new() -> Result<Self> {
        watch_forks();
        let timer = Arc::new(Timer {
            event: Event::new()?,
            state: Mutex::new(TimerState {
                is_set: false,
                at: Deadline::NEVER,
                is_closed: false,
            }),
            changed: thread::Permit::default(),
        });
        let running = Arc::clone(&timer);
        Ok(Self {
            timer,
            thread: Some(thread::spawn("klog-timer", move || running.run())?),
            forks: forks(),
        })
    }

    pub(crate) fn raw_fd(&self) -> RawFd {
        self.timer.event.raw_fd()
    }

    pub(crate) fn set(&self) {
        self.timer.update(|state| state.is_set = true);
    }

    pub(crate) fn clear(&self) {
        self.timer.update(|state| state.is_set = false);
    }

    pub(crate) fn set_time(&self, at: Deadline) {
        self.timer.update(|state| state.at = at);
        self.timer.changed.give();
    }
}

impl Drop for TimedEvent {
    fn drop(&mut self) {
        let Some(thread) = self.thread.take() else {
            return;
        };
        if self.forks == forks() {
            self.timer.state.lock().is_closed = true;
            self.timer.changed.give();
            let _ = thread.join();
        } else {
            // The thread does not exist in a forked child.
            std::mem::forget(thread);
        }
    }
}
