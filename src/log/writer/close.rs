//! The writer's steps in a clean shutdown. Only what has changed is synced, so closing an unused log costs no sync.
//!
//! A shutdown does not sync the following, because the next startup does not need them. A *store* is a directory of klog's `Store` API.
//!
//! - An index file that has stayed empty.
//! - The directory entry of a log's only producer snapshot, if the snapshot has no producers. In a store, a log of up to 4 KiB without
//!   producers needs no snapshot at all.
//! - A store's clean-shutdown marker. If it is lost in a power failure, the next startup recovers as after a crash, and finds all
//!   records synced.

use std::sync::{Arc, Weak};

use super::WriterGuard;
use crate::error::Result;
use crate::log::producer_log::Durability;
use crate::log::published::Version;
use crate::segment::{FileChanges, Segment, sync_if_exists};
use crate::types::Offset;

/// The state of a log just after it was loaded, if all its files were then durable or empty. The shutdown compares it with the current
/// state to find out what has changed.
#[derive(Debug)]
pub(super) struct StateAtLoad {
    /// The active segment. It is only compared by address, to detect a roll.
    active: Weak<Segment>,
    /// Changes whenever records are removed.
    version: Version,
    end: Offset,
}

impl StateAtLoad {
    pub(super) fn of(writer: &WriterGuard<'_>) -> Self {
        Self {
            active: Arc::downgrade(writer.active()),
            version: writer.published.version(),
            end: writer.end(),
        }
    }
}

impl WriterGuard<'_> {
    /// If the log has only been appended to since it was loaded, returns the changes to the files of the active segment. Nothing else
    /// in the log can then be unsynced. Otherwise returns `None`, and all files need a sync. The caller has already completed the
    /// segment's indexes with `finish_active`.
    pub(crate) fn changes_if_only_appended(&self) -> Result<Option<FileChanges>> {
        let Some(at_load) = &self.state.at_load else {
            return Ok(None);
        };
        let has_rolled = at_load.active.as_ptr() != Arc::as_ptr(self.active());
        // A changed version means that records were removed. A stray snapshot (one inside the active segment) may be unsynced.
        if has_rolled
            || at_load.version != self.published.version()
            || self.state.sync.has_stray_snapshot()
        {
            return Ok(None);
        }
        // An append that aborts a transaction writes the transaction index, which `FileChanges` does not cover.
        if at_load.end != self.end() && !self.active().aborted_txns()?.is_empty() {
            return Ok(None);
        }
        Ok(Some(self.state.active.changes()))
    }

    /// Stores the leader epochs and a producer snapshot. `is_only_appended` says whether [`Self::changes_if_only_appended`] returned
    /// `Some`.
    pub(crate) fn store_for_close(&mut self, is_only_appended: bool) -> Result<()> {
        let range = self.rebuild_range();
        let base = self.active().base_offset();
        let state = &mut *self.state;
        state.epochs.store()?;
        state.epochs.store_raised_first()?;
        state.producers.set_map_end(state.end);
        let segments = self.published.segments();
        let needs_no_snapshot =
            (state.producers).needs_no_snapshot(&self.local.config(), segments.as_slice());
        let is_snapshot_ready = if is_only_appended {
            // Recovery leaves an empty snapshot unsynced, so it is synced now.
            state.producers.sync_inherited()?;
            // A small log of a store may need no snapshot (see the module comment). `reuse_snapshot` returns true in two more cases:
            // - The snapshot at the log end offset exists already.
            // - There are no producers, and it could rename an empty earlier snapshot from inside the active segment. That file is valid
            //   under either name, so it needs no sync.
            needs_no_snapshot || state.producers.reuse_snapshot(base)?
        } else {
            false
        };
        if !is_snapshot_ready {
            match state.producers.current_snapshot() {
                // The snapshot exists, but may be unsynced if a recovery or a background task (`summary.rs`) has written it.
                Some(path) => sync_if_exists(self.local.fs(), &path)?,
                None => state.producers.take_snapshot(Durability::Synced)?,
            }
            // If the log was only appended to, the snapshot is the only directory entry that can need a sync. If it is also the log's only
            // snapshot and has no producers, it may be lost: startup then finds no snapshot, and arrives at the same state.
            let may_skip_dir_sync = is_only_appended && state.producers.has_only_empty_snapshot();
            if !may_skip_dir_sync {
                self.local.sync_dir()?;
            }
        }
        // Remove the snapshots that the next startup would remove, so that it finds nothing to do. This need not be durable.
        let bases: Vec<_> = segments.iter().map(|s| s.base_offset()).collect();
        state.producers.tidy(&bases, range)
    }
}
