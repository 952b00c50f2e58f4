//! The cleaner's swap of new segments for old ones. Implements tests/spec/log.md 11.1-11.3 and tests/spec/cleaner.md 8.
//!
//! Power loss leaves the old segments or the new ones, never a misleading mixture:
//! 1. The new files, complete and synced, are renamed from `.cleaned` to `.swap`, highest base offset first. As long as one is still
//!    `.cleaned`, startup discards the whole set.
//! 2. The old files are renamed to `.deleted`, lowest base offset first. After a crash, startup itself removes the old segments in the
//!    offset range of the `.swap` files, so their renames need no separate syncs.
//! 3. The new files lose their suffix, lowest base offset first.
//!
//! If the cleaner has removed all records of the last old segments, these are *beyond* the range of the `.swap` files, and startup keeps
//! them. So in step 2, each of their renames is synced before the next. Otherwise a crash could delete a segment with a tombstone and keep
//! an earlier one, and the record that the tombstone had deleted would return.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::manifest::Unlisted;
use super::resume::Unfinished;
use super::{FlushGuard, Remover, WriterGuard};
use crate::error::{ErrorKind, Result};
use crate::format::names::{FileState, SegmentFile, SegmentFileKind};
use crate::log::segments::{SegmentList, preallocation, segment_options};
use crate::segment::{Segment, SegmentWriter, remove_files, rename_files};
use crate::types::Offset;

/// The log's truncation counter at the time when the cleaner listed the segments. A swap fails if it has changed, because the new
/// segments could bring back truncated records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TruncationCount(u64);

/// New segments, and the old ones that they replace.
#[derive(Debug)]
pub(super) struct Swap {
    new: Vec<Arc<Segment>>,
    old: Vec<Arc<Segment>>,
    /// The offset after the last new batch.
    end: Offset,
}

impl Remover {
    /// Returns the segments and the truncation counter, as of one moment.
    pub(crate) fn segments_and_truncations(&self) -> (Arc<SegmentList>, TruncationCount) {
        let _writer = self.writer.lock();
        (
            self.published.segments(),
            TruncationCount(self.published.truncations()),
        )
    }

    /// Creates an empty segment whose files have the suffix `.cleaned`.
    pub(crate) fn create_cleaned(&self, base: Offset) -> Result<SegmentWriter> {
        // First complete a swap that has failed halfway. Its `.swap` files may be the only copy of their records, and a new `.cleaned` file
        // would make startup discard them.
        self.resume()?;
        self.writer.lock().check_writable()?;
        self.cleaned_bases.lock().insert(base);
        let local = &self.local;
        let config = local.config();
        let now = local.clock().now();
        let writer = Segment::create_cleaned(
            local.shared_fs(),
            &local.dir(),
            base,
            segment_options(&config),
            preallocation(&config),
            now,
        )
        .map_err(|e| local.record_error(e))?;
        // The new `.log` gets the permissions of the one that it will replace.
        if let Some(old) = self.published.segments().floor(base) {
            let [old, new] =
                [old, writer.segment()].map(|segment| segment.path(SegmentFileKind::Log));
            crate::io::modes::inherit(local.fs(), &old, &new)?;
        }
        Ok(writer)
    }

    /// Removes the files that [`Self::create_cleaned`] has created for `base`.
    pub(crate) fn discard_cleaned(&self, base: Offset) -> Result<()> {
        remove_files(self.local.fs(), &self.local.dir(), base, FileState::Cleaned)?;
        self.cleaned_bases.lock().remove(&base);
        Ok(())
    }

    /// Replaces the `old` segments with the `new` ones, which are complete, synced and sorted by base offset.
    pub(crate) fn replace_segments(
        &self,
        new: &[Arc<Segment>],
        old: &[Arc<Segment>],
        truncations: TruncationCount,
    ) -> Result<()> {
        // Both guards are held until the swap ends. If the preparation fails, the new files are discarded.
        let (_flush, _unlisted, swap) =
            self.prepare_swap(new, old, truncations).inspect_err(|_| {
                for segment in new {
                    if self.local.check_open().is_ok() {
                        // If this fails too, the next swap or startup removes the files.
                        let _ = self.discard_cleaned(segment.base_offset());
                    }
                }
            })?;
        if let Err(error) = self.rename_to_swap(new) {
            // If the undo fails too, it is repeated before the log's next change. Its error is dropped, because the first one is the cause.
            let _ = self.undo_swap(swap);
            return Err(self.local.record_error(error));
        }
        self.finish_swap(swap)
    }

    /// As [`Self::replace_segments`], for segments that need no change. They are about to count as clean, so they must be durable and
    /// still in the log.
    pub(crate) fn keep_segments(
        &self,
        kept: &[Arc<Segment>],
        truncations: TruncationCount,
    ) -> Result<()> {
        let (_flush, writer) = self.lock_for_deletion(Offset::ZERO)?;
        self.check_replaceable(&writer, kept, truncations)
    }

    /// Takes the flush lock, and runs the checks and preparations before step 1. A failure here leaves the log's segments unchanged.
    ///
    /// It also removes the `old` segments from the manifest. Until the returned [`Unlisted`] guard is dropped, the background task that
    /// updates the manifest cannot add them again.
    fn prepare_swap(
        &self,
        new: &[Arc<Segment>],
        old: &[Arc<Segment>],
        truncations: TruncationCount,
    ) -> Result<(FlushGuard<'_>, Unlisted<'_>, Swap)> {
        // The manifest is updated twice. This first update does the syncs before any lock is taken, so that appends do not wait for them.
        let is_deleted = |base| old.iter().any(|segment| segment.base_offset() == base);
        let _early = self.unlist(&is_deleted)?;
        // The flush lock excludes truncation, retention and moves. Appends only touch later segments, so the append lock is released after
        // the check. `Offset::ZERO` means that segments which roll during this call need no sync: the swap does not replace them.
        let (flush, writer) = self.lock_for_deletion(Offset::ZERO)?;
        self.check_replaceable(&writer, old, truncations)?;
        let active_base = writer.active().base_offset();
        drop(writer);
        // A replay of the journal writes batches to their old file positions, which would corrupt a new segment.
        self.local.release_from_journal(active_base)?;
        // The second update, under the flush lock, is the one that the swap relies on.
        let unlisted = self.unlist(&is_deleted)?;
        let failed = |e| self.local.record_error(e);
        // Readers keep using the files while their names change.
        for segment in old.iter().chain(new) {
            segment.detach().map_err(failed)?;
        }
        let mut end = Offset::ZERO;
        let mut leftovers = self.cleaned_bases.lock().clone();
        for segment in new {
            end = end.max(segment.read_next_offset().map_err(failed)?);
            leftovers.remove(&segment.base_offset());
        }
        // A `.cleaned` file of an earlier attempt would make startup discard this swap, even after step 2.
        for base in leftovers {
            self.discard_cleaned(base).map_err(failed)?;
        }
        self.cleaned_bases.lock().clear();
        let new = new.to_vec();
        let old = old.to_vec();
        Ok((flush, unlisted, Swap { new, old, end }))
    }

    /// Fails with CLEAN_ABORTED if the log was truncated since `truncations`, or an `old` segment is no longer one of its closed segments.
    fn check_replaceable(
        &self,
        writer: &WriterGuard<'_>,
        old: &[Arc<Segment>],
        truncations: TruncationCount,
    ) -> Result<()> {
        let list = self.published.segments();
        let active = writer.active().base_offset();
        let is_listed = |segment: &Arc<Segment>| {
            segment.base_offset() < active
                && list
                    .floor(segment.base_offset())
                    .is_some_and(|known| Arc::ptr_eq(known, segment))
        };
        if self.published.truncations() == truncations.0 && old.iter().all(is_listed) {
            return Ok(());
        }
        let text = format!(
            "segments of the log {} were deleted while they were being replaced",
            self.local.partition()
        );
        Err(self.local.error(ErrorKind::CleanAborted, text))
    }

    /// Performs step 1 of the module comment.
    fn rename_to_swap(&self, new: &[Arc<Segment>]) -> Result<()> {
        // All `.cleaned` files must be durable first, or startup could mistake a partial set for a complete one.
        self.local.sync_dir()?;
        for segment in new.iter().rev() {
            segment.rename_to(FileState::Swap)?;
            // A lower segment must not look complete before this one does.
            self.local.sync_dir()?;
        }
        Ok(())
    }

    /// Undoes step 1. At the next startup, a leftover `.swap` file would replace newer data. So if the undo fails, the log accepts no other
    /// change until the undo has been repeated.
    pub(super) fn undo_swap(&self, swap: Swap) -> Result<()> {
        self.remove_new_files(&swap.new).map_err(|error| {
            self.suspend(Unfinished::Undo(swap));
            self.local.record_error(error)
        })
    }

    /// Removes the new files. The lowest segment is first renamed back to `.cleaned` and removed last. So after a crash at any point,
    /// startup finds a `.cleaned` file and discards the set.
    fn remove_new_files(&self, new: &[Arc<Segment>]) -> Result<()> {
        let fs = self.local.fs();
        let dir = self.local.dir();
        let remove_all = |state| {
            new.iter()
                .try_for_each(|segment| remove_files(fs, &dir, segment.base_offset(), state))
        };
        if let Some(lowest) = new.first() {
            let base = lowest.base_offset();
            rename_files(fs, &dir, base, FileState::Swap, FileState::Cleaned)?;
            self.local.sync_dir()?;
        }
        remove_all(FileState::Swap)?;
        self.local.sync_dir()?;
        remove_all(FileState::Cleaned)
    }

    /// Performs steps 2 and 3, or the part of them that an earlier attempt has left. After a failure the log is suspended.
    pub(super) fn finish_swap(&self, swap: Swap) -> Result<()> {
        self.retire_old_and_publish_new(&swap).map_err(|error| {
            self.suspend(Unfinished::Swap(swap));
            self.local
                .record_failure("replacement of segments of", error)
        })
    }

    fn retire_old_and_publish_new(&self, Swap { new, old, end }: &Swap) -> Result<()> {
        let old_bases: BTreeSet<Offset> = old.iter().map(|old| old.base_offset()).collect();
        let is_old = |segment: &Segment| old_bases.contains(&segment.base_offset());
        for segment in old {
            // Startup would not remove a segment beyond the new ones, so its deletion must be durable and in order (see the module
            // comment).
            let is_beyond = segment.base_offset() >= *end;
            if is_beyond {
                self.rename_log_first(segment, FileState::Deleted)?;
            }
            self.retire_files(segment)?;
            if is_beyond {
                self.local.sync_dir()?;
            }
        }
        for segment in new.iter().filter(|new| new.state() != FileState::Live) {
            // Startup deletes every segment between the remaining `.swap` files, even a new one that has already lost its suffix. So each
            // rename must be durable before the next.
            self.local.sync_dir()?;
            self.rename_log_first(segment, FileState::Live)?;
            segment.rename_to(FileState::Live)?;
            // Close the file, so that its next use opens it under the new name. Errors report the name under which a file was opened.
            segment.file().rest();
        }
        debug_assert!(
            new.iter().all(|segment| segment.state() == FileState::Live),
            "only live segments may be published"
        );
        // Other processes read the new segments from now on, so this process publishes them too, even if the sync fails.
        let synced = self.local.sync_dir();
        let mut writer = self.writer.lock();
        self.published.rewrite_segments(is_old, new);
        synced?;
        for segment in old {
            let base = segment.base_offset();
            // A producer snapshot is deleted unless a new segment starts at its offset.
            if new.iter().all(|segment| segment.base_offset() != base) {
                self.retire_snapshot(&mut writer, base)?;
            }
        }
        Ok(())
    }

    /// If the segment has aborted transactions, renames its `.log` durably before its other files. Otherwise power loss could leave a live
    /// `.log` without its transaction index, which would make the aborted records visible:
    /// - On the way to `.deleted`, only the rename of the index might survive.
    /// - On the way from `.swap` to live, the same might happen. Startup would then take the live index for that of an old segment, delete
    ///   it, and give the `.log` its live name.
    fn rename_log_first(&self, segment: &Segment, to: FileState) -> Result<()> {
        if segment.state() == to || segment.aborted_txns()?.is_empty() {
            return Ok(());
        }
        let log = SegmentFile::live(segment.base_offset(), SegmentFileKind::Log);
        let renamed = self.local.dir().join(log.in_state(to).name());
        let current = segment.path(SegmentFileKind::Log);
        match self.local.fs().rename(&current, &renamed) {
            // If the file is missing, an earlier attempt has renamed it, and only the sync remains.
            Err(e) if !e.is_not_found() => Err(e),
            _ => self.local.sync_dir(),
        }
    }
}
