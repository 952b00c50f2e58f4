//! Closes files for good, although their users still hold them.

use std::path::Path;
use std::sync::Weak;
use std::sync::atomic::Ordering;

use super::{PooledFs, Slot, State};
use crate::error::{Error, ErrorKind, Result};

impl PooledFs {
    /// Closes the files of a deleted log, so that removing them takes no descriptors and frees their space.
    pub(crate) fn revoke_below(&self, dir: &Path) {
        let mut state = self.pool.state.lock();
        let slots = state
            .take_below(dir)
            .into_iter()
            .flat_map(|(_, slots)| slots);
        for slot in slots.filter_map(|slot| slot.upgrade()) {
            slot.is_revoked.store(true, Ordering::SeqCst);
            if !slot.is_pinned.load(Ordering::SeqCst) {
                state.release(&slot);
            }
        }
    }

    /// Closes every file without syncing it, and its mapping. Later uses fail with CLOSED.
    pub(crate) fn close(&self) {
        let mut state = self.pool.state.lock();
        state.is_closed = true;
        let mut slots = std::mem::take(&mut state.pinned);
        slots.extend(std::mem::take(&mut state.ring));
        slots.extend(std::mem::take(&mut state.dirty));
        // A file that is being evicted is in neither queue.
        slots.extend(state.in_use.values().flatten().cloned());
        for slot in slots.iter().filter_map(Weak::upgrade) {
            state.release(&slot);
        }
    }
}

impl State {
    /// Closes the descriptor of a file as soon as the running operations on it have ended.
    pub(super) fn release(&mut self, slot: &Slot) {
        if slot.handle.swap(None).is_some() && !slot.is_pinned.load(Ordering::SeqCst) {
            self.open = self.open.saturating_sub(1);
        }
    }

    /// Fails if a file must not be opened again.
    pub(super) fn check_usable(&self, slot: &Slot) -> Result<()> {
        let path = slot.path.load();
        let (kind, why) = if slot.is_revoked.load(Ordering::SeqCst) {
            (ErrorKind::UnknownTopicOrPartition, "its log was deleted")
        } else if self.is_closed {
            (ErrorKind::Closed, "its manager is closed")
        } else if slot.is_unlinked.load(Ordering::SeqCst) {
            let gone = std::io::Error::from_raw_os_error(libc::ENOENT);
            return Err(Error::from_io("open", &path, &gone));
        } else {
            return Ok(());
        };
        let message = format!("cannot read {}: {why}", path.display());
        Err(Error::new(kind, message).in_file(&path))
    }
}
