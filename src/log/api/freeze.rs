//! Freezes a log, in order to delete it or to switch it to the files of a copy in another directory.
//!
//! While a log is frozen, changes wait and reads continue. A move keeps the same [`Log`], so handles stay valid.
//!
//! Implements tests/spec/manager.md 9.3, 9.4.

use std::path::Path;

use crate::error::{Error, Result};
use crate::format::epoch_checkpoint;
use crate::format::names::{SegmentFile, SegmentFileKind};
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
    /// Excludes changes to the log's manifest, the file that lists its segments.
    _manifest: parking_lot::MutexGuard<'l, Option<Offset>>,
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
        // No replay of the directory's journal of atomic writes may write to files that are about to be moved or deleted.
        self.local.leave_journal(Offset::MAX).map(|()| frozen)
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
    /// Durably writes the leader epochs and the producer state into `dir`, for a copy whose log end offset is `end`. They cannot be
    /// rebuilt from the batches once records have been deleted.
    pub fn write_state(&self, fs: &dyn FileSystem, dir: &Path, end: Offset) -> Result<()> {
        let writer = self.log.writer.lock_frozen();
        let epochs = epoch_checkpoint::write(writer.epochs().entries());
        replace_file(fs, &dir.join(epoch_checkpoint::FILE), &epochs)?;
        // No load uses a producer snapshot at or below the log start offset.
        if end <= self.log.start_offset() {
            return Ok(());
        }
        let name = SegmentFile::live(end, SegmentFileKind::Snapshot).name();
        write_snapshot(fs, &dir.join(name), writer.producers())?.sync()?;
        fs.sync_dir(dir)
    }

    /// Durably replaces the leader epochs of a loaded copy with those of the log. Loading the copy has dropped the epochs without
    /// records.
    pub fn restore_epochs(&self, copy: &Log) -> Result<()> {
        let own = self.log.writer.lock_frozen().epochs().clone();
        (copy.writer.lock_frozen())
            .change_epochs(|epochs| std::mem::replace(epochs, own) != *epochs)
    }

    /// Switches the log to the files of `copy`, which holds the same records.
    #[expect(
        clippy::needless_pass_by_value,
        reason = "the copy is unusable afterwards"
    )]
    pub fn go_on_from(&self, copy: Log) {
        // The interval of `flush.ms` starts again. The old `.deleted` files are removed with the old directory.
        self.log.flusher.note_flushed();
        self.log.remover.forget_retired();
        self.log
            .writer
            .lock_frozen()
            .move_to(copy.writer.lock_frozen());
    }

    /// Makes every later call report that the log was deleted. Its files are not touched again.
    pub fn mark_deleted(&self) {
        let mut writer = self.log.writer.lock_frozen();
        self.log.local.mark_deleted();
        writer.update_demand();
        self.log.published.wake_all();
    }

    /// Rejects appends until the log is reopened. A failed move calls this if the log's directory may no longer be the current copy.
    pub fn refuse_appends(&self, cause: Error) {
        self.log.writer.lock_frozen().mark_broken(cause);
    }
}

impl Drop for Frozen<'_> {
    fn drop(&mut self) {
        self.log.writer.thaw();
    }
}
