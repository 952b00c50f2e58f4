//! The descriptor and the mapping through which a view reaches its file.
//!
//! Opening and mapping the file would take most of the time of a view. So a view that ends leaves both to the file's next one, as its
//! *spare*. A file has at most one, which is closed with it, and a process has only a few. Each belongs to one view at a time, so no
//! two views share a file position.

use std::collections::VecDeque;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::fd::{AsRawFd, RawFd};
use std::sync::{Arc, Weak};

use memmap2::{Mmap, MmapOptions, UncheckedAdvice};

use super::fork::{PerProcess, fork_steps};
use super::revoked::RevokedInChild;
use crate::io::sync::Mutex;
use crate::types::to_usize;

/// A mapping starts at a multiple of this, and covers the views in the next so many bytes.
const WINDOW_BYTES: u64 = 32 << 20;
/// The most spares of a process. They do not count against the limit on open files, which leaves more than this unused.
const SPARES_MAX: usize = 8;
/// Touching one byte of a mapping may make this many around it resident.
const FAULT_BYTES: usize = 2 << 20;

/// A mapping of a file from the position `start` on. It may reach beyond the end of the file, where it must not be touched.
struct Window<M> {
    map: M,
    start: u64,
}

/// What a view has left. Unlike a view, it is revoked in a forked child.
struct Idle {
    file: RevokedInChild<File>,
    window: Option<Window<RevokedInChild<Mmap>>>,
}

/// The place of a file's spare.
#[derive(Default)]
pub(super) struct Spare(Mutex<Option<Idle>>);

/// The places that may have a spare, in the order in which they got their first.
static FILLED: PerProcess<Mutex<VecDeque<Weak<Spare>>>> = PerProcess::new();

impl Spare {
    /// Keeps `idle`, and closes the spare that it replaces. If the process now has too many, closes the oldest.
    fn fill(self: &Arc<Self>, idle: Idle) {
        // Both are closed after the locks are released.
        let _replaced = self.0.lock().replace(idle);
        let mut filled = FILLED.lock();
        if filled
            .iter()
            .any(|other| other.as_ptr() == Arc::as_ptr(self))
        {
            return;
        }
        filled.push_back(Arc::downgrade(self));
        if filled.len() > SPARES_MAX {
            let oldest = filled.pop_front().and_then(|oldest| oldest.upgrade());
            drop(filled);
            let _closed = oldest.and_then(|oldest| oldest.0.lock().take());
        }
    }
}

impl std::fmt::Debug for Spare {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Spare")
    }
}

/// The descriptor of one view, and its mapping.
pub(super) struct ViewAccess {
    /// `None` only while it is dropped.
    file: Option<File>,
    window: Option<Window<Mmap>>,
    /// The view's part of the window.
    bytes: Range<usize>,
    spare: Weak<Spare>,
    fork_steps: u64,
}

impl ViewAccess {
    /// Takes the `spare`, or else a descriptor from `open`.
    pub(super) fn take<E>(
        spare: &Arc<Spare>,
        open: impl FnOnce() -> Result<File, E>,
    ) -> Result<Self, E> {
        let idle = spare.0.lock().take();
        let (file, window) = match idle {
            Some(Idle { file, window, .. }) if !file.is_revoked() => {
                let window = window.map(|window| Window {
                    map: window.map.into_inner(),
                    start: window.start,
                });
                (file.into_inner(), window)
            }
            _ => (open()?, None),
        };
        Ok(Self {
            file: Some(file),
            window,
            bytes: 0..0,
            spare: Arc::downgrade(spare),
            fork_steps: fork_steps(),
        })
    }

    /// Maps `range` of `file`, unless the window has it.
    ///
    /// # Safety
    ///
    /// The file must have these bytes, and klog must not truncate it below them until `self` is dropped.
    pub(super) unsafe fn map(&mut self, file: &File, range: &Range<u64>) -> io::Result<()> {
        let covers = |window: &Window<Mmap>| {
            window.start <= range.start && range.end <= window.start + window.map.len() as u64
        };
        let window = if let Some(window) = self.window.take().filter(covers) {
            window
        } else {
            let map = |range: Range<u64>| {
                let mut options = MmapOptions::new();
                options
                    .offset(range.start)
                    .len(to_usize(range.end - range.start));
                // SAFETY: the mapping is read-only, and only the caller's bytes are ever touched. They are read as plain bytes, so another
                // process that changes them can cause no invalid value.
                let map = unsafe { options.map(file) }?;
                io::Result::Ok(Window {
                    map,
                    start: range.start,
                })
            };
            // A window that doubles keeps up with a growing file, and takes little address space for a small one.
            let start = range.start / WINDOW_BYTES * WINDOW_BYTES;
            let len = (range.end - start).next_power_of_two().min(WINDOW_BYTES);
            // If that fails, the process may still have the address space for the view itself.
            map(start..range.end.max(start + len)).or_else(|_| map(range.clone()))?
        };
        self.bytes = to_usize(range.start - window.start)..to_usize(range.end - window.start);
        self.window = Some(window);
        Ok(())
    }

    /// Returns the bytes that [`Self::map`] has mapped.
    pub(super) fn mapped(&self) -> Option<&[u8]> {
        let window = self.window.as_ref().filter(|_| !self.bytes.is_empty())?;
        // SAFETY: `bytes` is a part of the window that the file has.
        Some(unsafe {
            std::slice::from_raw_parts(window.map.as_ptr().add(self.bytes.start), self.bytes.len())
        })
    }

    pub(super) fn raw_fd(&self) -> RawFd {
        self.file.as_ref().map_or(-1, AsRawFd::as_raw_fd)
    }

    /// Returns the window if it can be kept. Its pages then no longer count towards the resident size of the process.
    fn take_emptied_window(&mut self) -> Option<Window<Mmap>> {
        let is_small = |window: &Window<Mmap>| window.map.len() as u64 <= WINDOW_BYTES;
        let window = self.window.take().filter(is_small)?;
        let start = self.bytes.start / FAULT_BYTES * FAULT_BYTES;
        let end = self.bytes.end.next_multiple_of(FAULT_BYTES);
        let len = end.min(window.map.len()) - start;
        // SAFETY: the view has ended, so nothing refers to these pages. They are a file's, and return at the next access.
        unsafe {
            window
                .map
                .unchecked_advise_range(UncheckedAdvice::DontNeed, start, len)
        }
        .ok()?;
        Some(window)
    }
}

impl Drop for ViewAccess {
    fn drop(&mut self) {
        // After a fork, both processes have this view, and share its file position.
        if self.fork_steps != fork_steps() {
            return;
        }
        let (Some(spare), Some(file)) = (self.spare.upgrade(), self.file.take()) else {
            return;
        };
        let window = self.take_emptied_window().map(|window| Window {
            map: RevokedInChild::of(window.map),
            start: window.start,
        });
        let file = RevokedInChild::of(file);
        spare.fill(Idle { file, window });
    }
}
