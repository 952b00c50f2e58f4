//! Changes the leader epoch cache and its checkpoint file, under the append lock. The cache changes only once the file is written.
//!
//! Implements tests/spec/state.md 7.

use super::{State, WriterGuard};
use crate::error::Result;
use crate::format::batch::BatchHeader;
use crate::state::epochs::EpochCache;
use crate::types::Offset;

impl State {
    /// Whether these batches can be appended without a change to the leader epoch file.
    #[inline]
    pub(super) fn epoch_file_covers(&self, headers: &[BatchHeader]) -> bool {
        let is_known = |header: &BatchHeader| {
            header.is_v2() && self.epochs.cache().latest() == Some(header.leader_epoch)
        };
        self.epochs.is_stored() && headers.iter().all(is_known)
    }

    /// Stores the new leader epochs of an append (tests/spec/log.md 3.4 (7)). A batch in a format before v2 clears the epochs. The
    /// file is also rewritten if a failed append may have changed it.
    pub(super) fn store_epochs_of(&mut self, headers: &[BatchHeader]) -> Result<()> {
        let mut next = self.epochs.cache().clone();
        let mut is_changed = !self.epochs.is_stored();
        for header in headers {
            let change = if header.is_v2() {
                next.assign(header.leader_epoch, header.base_offset)
            } else {
                next.clear()
            };
            is_changed |= change.is_change();
        }
        if !is_changed {
            Ok(())
        } else if self.sync.awaits_first_flush() {
            // The log was never flushed, so the file needs no sync. After power loss the log is recovered from its start, which rebuilds
            // the epochs.
            self.epochs.store_loosely(next)
        } else {
            self.epochs.store_as(next)
        }
    }
}

impl WriterGuard<'_> {
    /// Stores the leader epoch of the first append in advance, if the log is new and empty. The log's first flush makes it durable, so
    /// the append needs no sync.
    pub(crate) fn store_first_epoch(&mut self) -> Result<()> {
        self.check_writable()?;
        let state = &mut *self.state;
        if state.sync.awaits_first_flush()
            && state.end == Offset::ZERO
            && state.epochs.cache().is_empty()
        {
            let stored = state.epochs.store_first();
            stored.map_err(|e| self.local.record_error(e))?;
        }
        Ok(())
    }

    /// Applies `change` to the leader epochs, durably or not at all. `change` returns whether it changed anything.
    pub(crate) fn change_epochs(
        &mut self,
        change: impl FnOnce(&mut EpochCache) -> bool,
    ) -> Result<()> {
        let mut epochs = self.epochs().clone();
        if change(&mut epochs) {
            self.state.epochs.store_as(epochs)?;
        }
        Ok(())
    }

    /// Removes the leader epochs below `start`. The caller must store the log start offset first, or a crash would leave records
    /// without an epoch. Returns whether the file was replaced, which power loss may undo until the directory is synced.
    pub(crate) fn trim_epochs(&mut self, start: Offset) -> Result<bool> {
        if !self.local.config().rules.follows_kafka
            && self.state.epochs.raise_first_until_close(start)
        {
            return Ok(false);
        }
        let mut epochs = self.epochs().clone();
        if !epochs.truncate_from_start(start).is_change() {
            return Ok(false);
        }
        let Err(error) = self.state.epochs.store_without_dir_sync(epochs) else {
            return Ok(true);
        };
        let error = self.local.record_error(error);
        if self.local.health().check().is_ok() {
            // The log directory is still online. The cache still has the old epochs, but the new file may be in place although the call
            // failed. So the old epochs are written again. If that fails too, the first error is the one to return.
            let restored = self.state.epochs.store();
            let _ = restored.map_err(|e| self.local.record_error(e));
        }
        Err(error)
    }
}
