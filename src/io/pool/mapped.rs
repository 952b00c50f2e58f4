//! Serves reads of an open file from a mapping (`klog.read.mmap`). The mapping ends when the pool closes the descriptor.

use std::sync::atomic::{AtomicU32, Ordering};

use crate::error::Result;
use crate::io::sync::RwLock;
use crate::io::{File, Mapping};
use crate::types::to_usize;

/// A growing file is mapped again when a read ends beyond twice the mapping, or after this many reads beyond its end.
/// A new mapping faults its pages in again, so a reader at the log end is better served by pread.
const MISSES_MAX: u32 = 1024;

#[derive(Debug, Default)]
pub(super) struct MappedReads {
    state: RwLock<State>,
    misses: AtomicU32,
}

#[derive(Debug, Default)]
struct State {
    mapping: Option<Mapping>,
    /// The length of the file at the last attempt to map it.
    len: u64,
}

impl MappedReads {
    /// As [`File::read_at`], which it calls for bytes that are not mapped.
    pub(super) fn read_at(&self, file: &dyn File, buf: &mut [u8], position: u64) -> Result<usize> {
        let end = position + buf.len() as u64;
        let state = self.state.read();
        if let Some(bytes) = state
            .mapping
            .as_ref()
            .and_then(|all| all.get(to_usize(position)..to_usize(end)))
        {
            buf.copy_from_slice(bytes);
            return Ok(buf.len());
        }
        // Relaxed, pairs with nothing: the count is only a hint.
        let is_stale =
            end > 2 * state.len || self.misses.fetch_add(1, Ordering::Relaxed) >= MISSES_MAX;
        drop(state);
        if is_stale {
            self.misses.store(0, Ordering::Relaxed);
            let mut state = self.state.write();
            state.len = file.len()?;
            // Without address space, or on a file system without mappings, pread does the work.
            state.mapping = file
                .map(state.len)
                .ok()
                .flatten()
                .filter(Mapping::is_of_file);
        }
        file.read_at(buf, position)
    }

    /// As [`File::set_len`]. Waits for running copies, which a truncation would end with SIGBUS.
    pub(super) fn set_len(&self, file: &dyn File, len: u64) -> Result<()> {
        let mut state = self.state.write();
        *state = State::default();
        file.set_len(len)
    }
}
