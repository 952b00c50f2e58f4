//! Freezes a log, so that it can be deleted or moved to another log directory. While a log is frozen, changes wait and reads continue.
//!
//! A *move* first copies the records into a second log in the target directory. This is Kafka's future log, here called the *copy*.
//! The manager then freezes the original log, and finishes the move:
//!
//! 1. It copies the last records and closes the copy. [`Frozen::write_state`] adds the leader epochs and the producer state.
//! 2. It gives the copy's directory its final name, loads the copy from there, and calls [`Frozen::restore_epochs`].
//! 3. [`Frozen::switch_to_copy`] switches the original [`Log`] object to the copy's files. The application's handles to it stay valid.
//!
//! Implements tests/spec/manager.md 9.3, 9.4.

use std::path::Path;

use crate::error::{Error, Result};
use crate::format::names::{SegmentFile, SegmentFileKind};
use crate::format::{epoch_checkpoint, snapshot};
use crate::io::{FileSystem, replace_file};
use crate::log::Log;
use crate::log::flush::FlushGuard;
use crate::log::producer_log::write_snapshot;
use crate::types::Offset;

/// A guard that keeps a log frozen until it is dropped.
#[derive(Debug)]
pub struct Frozen<'l> {
    log: &'l Log,
    /// Excludes flushes, which would sync files that the move is about to abandon.
    _flush: FlushGuard<'l>,
    /// Keeps other threads from writing the manifest while the directory is renamed.
    _manifest: crate::io::sync::MutexGuard<'l, Option<Offset>>,
}

impl Log {
    /// Waits for a running flush, and makes all changes wait until the result is dropped.
    #[doc(hidden)]
    pub fn freeze(&self) -> Result<Frozen<'_>> {
        let flush = self.flusher.lock_to_freeze();
        self.writer.freeze()?;
        let frozen = Frozen {
            log: self,
            _flush: flush,
            _manifest: self.remover.freeze_manifest(),
        };
        // After a crash, the journal must not be replayed into segments that have been moved or deleted.
        self.local
            .release_from_journal(Offset::MAX)
            .map(|()| frozen)
    }

    /// Waits for running changes, and makes every later call report that the log was deleted.
    #[doc(hidden)]
    pub fn mark_deleted(&self) {
        // A log that cannot be frozen, for example because it is already closed or deleted, stays as it is.
        if let Ok(frozen) = self.freeze() {
            frozen.mark_deleted();
        }
    }
}

impl Frozen<'_> {
    /// Whether the log may know *deleted producers*: those whose batches are all deleted, so that replaying the copy would miss them.
    pub(crate) fn may_have_deleted_producers(&self) -> bool {
        self.log.start_offset() > Offset::ZERO
            && self.log.writer.lock_even_if_frozen().needs_first_snapshot()
    }

    /// Passes the deleted producers on to the copy in `dir`, whose own snapshots lack them. If there are any, replaces those snapshots with
    /// one at `first_base`, the base offset of the copy's first segment. Call it before [`Self::write_state`].
    pub(crate) fn write_deleted_producers(
        &self,
        fs: &dyn FileSystem,
        dir: &Path,
        first_base: Offset,
    ) -> Result<()> {
        let mut deleted = Vec::new();
        for stored in self.log.writer.lock_even_if_frozen().producers().stored() {
            let entry = stored.entry();
            if (Offset::ZERO..first_base).contains(&entry.last_offset)
                && entry.txn_first_offset.is_none()
            {
                deleted.push(entry);
            }
        }
        if deleted.is_empty() {
            return Ok(());
        }
        crate::log::remove_snapshots(fs, dir)?;
        let name = SegmentFile::live(first_base, SegmentFileKind::Snapshot).name();
        replace_file(fs, &dir.join(name), &snapshot::write(&deleted))
    }

    /// Durably writes the frozen log's leader epochs and producer state into `dir`, the directory of the copy. `end` is the copy's log
    /// end offset. The copy cannot rebuild this state from its batches, because the batches that it came from may have been deleted.
    pub fn write_state(&self, fs: &dyn FileSystem, dir: &Path, end: Offset) -> Result<()> {
        let writer = self.log.writer.lock_even_if_frozen();
        let epochs = epoch_checkpoint::write(writer.epochs().entries());
        replace_file(fs, &dir.join(epoch_checkpoint::FILE), &epochs)?;
        // The log has no readable record, so the snapshot would be at the log start offset. Loading uses such a snapshot only to restore
        // deleted producers, which this log does not need.
        if end <= self.log.start_offset() && !writer.needs_first_snapshot() {
            return Ok(());
        }
        let name = SegmentFile::live(end, SegmentFileKind::Snapshot).name();
        write_snapshot(fs, &dir.join(name), writer.producers())?.sync()?;
        fs.sync_dir(dir)
    }

    /// Durably replaces the leader epochs of `copy` with those of the frozen log. Call it after loading the copy.
    ///
    /// [`Self::write_state`] has already written these epochs, but loading drops an epoch that has no records yet. The log stays in use
    /// during a move, and must not lose such an epoch.
    pub fn restore_epochs(&self, copy: &Log) -> Result<()> {
        let original_epochs = self.log.writer.lock_even_if_frozen().epochs().clone();
        (copy.writer.lock_even_if_frozen()).change_epochs(|copy_epochs| {
            let has_changed = *copy_epochs != original_epochs;
            *copy_epochs = original_epochs;
            has_changed
        })
    }

    /// Switches the frozen log to the files of `copy`, which holds the same records. Later reads and appends use those files.
    #[expect(
        clippy::needless_pass_by_value,
        reason = "the copy is unusable afterwards"
    )]
    pub fn switch_to_copy(&self, copy: Log) {
        // Closing the copy has synced all records. That counts as a flush, so the interval of `flush.ms` starts again.
        self.log.flusher.note_flushed();
        // The retired files are in the old directory, which the move deletes as a whole.
        self.log.remover.forget_retired();
        self.log
            .writer
            .lock_even_if_frozen()
            .move_to(copy.writer.lock_even_if_frozen());
    }

    /// Makes every later call report that the log was deleted. Its files are not touched again.
    pub fn mark_deleted(&self) {
        let mut writer = self.log.writer.lock_even_if_frozen();
        self.log.local.mark_deleted();
        // A deleted log has no demand.
        writer.update_demand();
        self.log.published.wake_all();
    }

    /// Rejects appends until the log is reopened.
    ///
    /// The manager calls this if a move has failed and could not be undone. The next startup may then complete the move, and use the
    /// files in the target directory. Records that were appended to the old directory meanwhile would be lost.
    pub fn refuse_appends(&self, cause: Error) {
        self.log.writer.lock_even_if_frozen().mark_broken(cause);
    }
}

impl Drop for Frozen<'_> {
    fn drop(&mut self) {
        self.log.writer.thaw();
    }
}
