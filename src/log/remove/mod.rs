//! Everything that removes records from a log: retention, truncation and the cleaner's swap.
//!
//! Unless its space is needed at once, a deleted segment is first *retired*: its files are renamed to `.deleted`. They are removed after `file.delete.delay.ms`, or at the next
//! startup. Readers keep them open meanwhile.
//!
//! Before a segment is deleted or changed, it is *unlisted*: removed from the manifest, so that startup does not report it as lost. A
//! *rule* is a flag in `config.rules` that selects between Kafka's behaviour and klog's own.
//!
//! Implements tests/spec/log.md 11.5 and tests/spec/manager.md 5.9.

mod delete;
mod full_disk;
mod manifest;
mod old_segments;
mod replace;
mod resume;
mod retention;
mod truncate;
mod verdict;

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

use super::dir::{Event, EventKind};
use super::flush::{FlushGuard, Flusher};
use super::local::LocalLog;
use super::published::Published;
use super::writer::{Writer, WriterGuard};
use crate::error::Result;
use crate::format::names::{FileState, SegmentFile, SegmentFileKind};
use crate::io::remove_file_if_exists;
use crate::io::sync::Mutex;
use crate::segment::Segment;
use crate::types::{Offset, TimestampMs};

pub use delete::Deleted;
pub(crate) use delete::Removal;
pub(crate) use old_segments::OldSegments;
pub use replace::TruncationCount;
pub(crate) use verdict::Holder;
pub use verdict::RetentionVerdict;

/// Deletes segments, and keeps the queue of `.deleted` files that await removal.
#[derive(Debug)]
pub(super) struct Remover {
    local: Arc<LocalLog>,
    published: Arc<Published>,
    writer: Arc<Writer>,
    flusher: Arc<Flusher>,
    /// The base offset of each retired segment, and when its files are due for removal on the monotonic clock, oldest first.
    retired: Mutex<VecDeque<(Offset, TimestampMs)>>,
    /// The rest of a swap or truncation that has failed halfway. While it is present, the writer is *suspended*: it rejects other
    /// changes. It changes only under the flush lock.
    unfinished: Mutex<Option<Box<resume::Unfinished>>>,
    /// The base offsets that may have `.cleaned` files.
    cleaned_bases: Mutex<BTreeSet<Offset>>,
    manifest: manifest::ManifestState,
}

impl Remover {
    /// `has_manifest` says whether the log was loaded with a manifest. `loss` is the warning about listed segments that were missing.
    pub(super) fn new(
        local: &Arc<LocalLog>,
        published: &Arc<Published>,
        writer: &Arc<Writer>,
        flusher: &Arc<Flusher>,
        has_manifest: bool,
        loss: Option<String>,
    ) -> Self {
        Self {
            local: Arc::clone(local),
            published: Arc::clone(published),
            writer: Arc::clone(writer),
            flusher: Arc::clone(flusher),
            retired: Mutex::default(),
            unfinished: Mutex::default(),
            cleaned_bases: Mutex::default(),
            manifest: manifest::ManifestState::at_load(has_manifest, loss),
        }
    }

    /// Takes the flush lock and the append lock, in order to delete records below `upto`. On return, the log's directory and all segments
    /// that had rolled before the call are durable. Otherwise power loss could remove the newer, unsynced segments after the older, flushed
    /// ones have been deleted.
    fn lock_for_deletion(&self, upto: Offset) -> Result<(FlushGuard<'_>, WriterGuard<'_>)> {
        let flush = self.lock_and_resume()?;
        self.local.check_open()?;
        // Without this sync, power loss could remove a new log but keep its checkpointed log start offset, which would hide the first
        // records of a re-created log.
        flush.sync_dir_if_new_or_inherited()?;
        let mut writer = flush.sync_rolled(self.published.end_offset())?;
        // More segments may have rolled during those syncs. Of these, only the ones that end at or below `upto` must be durable too.
        if upto <= writer.end() && !writer.sync_state().unsynced().is_empty() {
            drop(writer);
            writer = flush.sync_rolled(upto)?;
        }
        writer.check_writable()?;
        Ok((flush, writer))
    }

    /// Renames the files of a segment and the snapshot at its base offset to `.deleted`. The directory is not synced.
    fn retire_segment(&self, writer: &mut WriterGuard<'_>, segment: &Segment) -> Result<()> {
        self.retire_files(segment)?;
        self.retire_snapshot(writer, segment.base_offset())
    }

    /// Renames the producer snapshot at `base` to `.deleted`. Another thread may already have taken `base` from the queue and removed the
    /// segment's other files. In that case `base` is queued again, so that the snapshot is removed too.
    fn retire_snapshot(&self, writer: &mut WriterGuard<'_>, base: Offset) -> Result<()> {
        writer.retire_snapshot(base)?;
        let retired = self.retired.lock();
        let is_queued = retired.iter().rev().any(|(queued, _)| *queued == base);
        drop(retired);
        if !is_queued {
            self.remove_later(base);
        }
        Ok(())
    }

    /// As [`Self::retire_segment`], but keeps the snapshot.
    fn retire_files(&self, segment: &Segment) -> Result<()> {
        // An earlier attempt has already renamed the files.
        if segment.state() == FileState::Deleted {
            return Ok(());
        }
        // Readers that still use the segment must be able to continue without its file names.
        segment.detach()?;
        segment.rename_to(FileState::Deleted)?;
        self.remove_later(segment.base_offset());
        Ok(())
    }

    /// Queues the `.deleted` files of a segment for removal after `file.delete.delay.ms`.
    pub(super) fn remove_later(&self, base: Offset) {
        let delay_ms = self.local.config().file_delete_delay_ms;
        let due = TimestampMs(self.local.clock().monotonic().0.saturating_add(delay_ms));
        self.retired.lock().push_back((base, due));
        self.schedule(due);
    }

    /// Asks the manager to call [`Self::remove_due`] at `due`.
    fn schedule(&self, due: TimestampMs) {
        let removals = self.local.shared().removals();
        removals.schedule(self.local.partition(), due);
    }

    fn report_deleted(&self, deleted: Deleted) {
        self.local.emit(EventKind::SegmentsDeleted, |event| Event {
            offset: Some(self.published.start_offset()),
            count: Some(deleted.segments as u64),
            bytes: Some(deleted.bytes),
            ..event
        });
    }

    /// Removes the files that are due at `now`, and returns when the next ones are due. Files that cannot be removed stay queued.
    pub(super) fn remove_due(&self, now: TimestampMs) -> Result<Option<TimestampMs>> {
        self.local.check_changeable()?;
        self.local.health().check()?;
        let pop_due = || self.retired.lock().pop_front_if(|(_, due)| *due <= now);
        let mut requeued = Vec::new();
        let mut outcome = Ok(());
        while let Some((base, due)) = pop_due() {
            // Readers may still open these files by name, so they must stay for now.
            if self.is_listed_as_deleted(base) {
                requeued.push((base, due));
            } else if let Err(error) = self.remove_files(base) {
                outcome = outcome.and(Err(error));
                requeued.push((base, due));
            }
        }
        let mut retired = self.retired.lock();
        for (base, due) in requeued {
            retired.push_front((base, due));
            self.schedule(due);
        }
        outcome.map(|()| retired.front().map(|(_, due)| *due))
    }

    /// Whether the segment at `base` is renamed to `.deleted`, but still in the segment list. Its deletion or replacement is then
    /// unfinished, and its files are still opened by name.
    fn is_listed_as_deleted(&self, base: Offset) -> bool {
        let segments = self.published.segments();
        let found = segments.floor(base).filter(|s| s.base_offset() == base);
        found.is_some_and(|segment| segment.state() == FileState::Deleted)
    }

    /// Removes the `.deleted` files of the segment at `base`, including its producer snapshot.
    fn remove_files(&self, base: Offset) -> Result<()> {
        for kind in SegmentFileKind::OF_SEGMENT
            .into_iter()
            .chain([SegmentFileKind::Snapshot])
        {
            let file = SegmentFile::live(base, kind).in_state(FileState::Deleted);
            remove_file_if_exists(self.local.fs(), &self.local.dir().join(file.name()))?;
        }
        Ok(())
    }

    /// Forgets the queued files after a move. They are deleted with the old directory.
    pub(super) fn forget_retired(&self) {
        *self.retired.lock() = VecDeque::new();
    }
}
