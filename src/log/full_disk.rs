//! The steps by which a log frees space without needing any.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::deferred::{self, DeferringFs};
use super::load::list_segment_files;
use super::{Deleted, Log, LogPlace, SegmentList};
use crate::error::Result;
use crate::format::names::{FileState, SegmentFile, SegmentFileKind};
use crate::io::remove_file_if_exists;
use crate::segment::remove_files;
use crate::types::Offset;

impl LogPlace {
    /// Wraps the file system so that it can defer files. Those of an earlier log in the same directory are discarded.
    pub(super) fn defer_files(&mut self) -> Arc<DeferringFs> {
        let deferred = Arc::clone(&self.health.monitor().deferred);
        deferred.discard(&self.dir);
        let fs = Arc::new(DeferringFs {
            disk: Arc::clone(&self.fs),
            deferred,
        });
        self.fs = fs.clone();
        fs
    }
}

impl Log {
    /// Runs a deletion, during which derived files that do not fit on the disk are kept in memory.
    pub(crate) fn deferring<T>(&self, delete: impl FnOnce() -> T) -> T {
        self.deferred_from
            .store(self.stored_recovery_point().0, Ordering::SeqCst);
        deferred::allow(delete)
    }

    /// Whether derived files of this log are waiting for free space.
    pub(crate) fn has_deferred_files(&self) -> bool {
        self.deferring_fs.as_ref().is_some_and(|fs| {
            !fs.deferred.is_empty() && !fs.deferred.paths_in(&self.dir()).is_empty()
        })
    }

    /// Forgets the deferred files when the log leaves its directory.
    pub(super) fn discard_deferred(&self) {
        if let Some(fs) = &self.deferring_fs {
            fs.deferred.discard(&self.dir());
        }
    }

    /// Writes the files that are waiting for free space, under the append lock. A deletion proceeds without them.
    #[cold]
    pub(super) fn write_deferred(&self) -> Result<()> {
        let Some(fs) = self
            .deferring_fs
            .as_ref()
            .filter(|_| !deferred::is_allowed())
        else {
            return Ok(());
        };
        let health = self.health();
        health.write_postponed(&*fs.disk)?;
        fs.write_out(&self.dir()).map_err(|e| health.judge(e))
    }

    /// Writes the deferred files if they fit by now.
    pub(crate) fn try_write_deferred(&self) -> Result<()> {
        if !self.has_deferred_files() {
            return Ok(());
        }
        match self.check_writable(&self.lock_writer()) {
            Err(e) if e.is_no_space() => Ok(()),
            outcome => outcome,
        }
    }

    /// Frees a few blocks and an inode by deferring an index, or a snapshot that no load would use. Returns whether there
    /// was such a file.
    pub(crate) fn borrow_space(&self) -> Result<bool> {
        let writer = self.lock_writer();
        self.check_writable(&writer)?;
        let Some(fs) = &self.deferring_fs else {
            return Ok(false);
        };
        let is_spare = |file: &SegmentFile| match file.kind {
            _ if file.state != FileState::Live => false,
            SegmentFileKind::OffsetIndex | SegmentFileKind::TimeIndex => true,
            SegmentFileKind::Snapshot => file.offset <= self.start_offset(),
            _ => false,
        };
        let dir = self.dir();
        let Some(file) = list_segment_files(&*fs.disk, &dir)?
            .into_iter()
            .find(is_spare)
        else {
            return Ok(false);
        };
        fs.defer(&dir.join(file.name()))
            .map_err(|e| self.health().judge(e))?;
        Ok(true)
    }

    /// Removes the oldest segment at once if it ends at or below `limit` and is not the active one.
    ///
    /// This needs no checkpoint: a log never starts below its first segment. Each removal is durable before the next, so a
    /// power failure leaves no gap.
    pub(crate) fn remove_oldest(&self, limit: Offset) -> Result<Option<Deleted>> {
        let (_flush, mut writer) = self.lock_for_deletion(limit)?;
        let (list, dir) = (self.segments(), self.dir());
        let [oldest, next, ..] = list.as_slice() else {
            return Ok(None);
        };
        if next.base_offset() > limit.min(writer.high_watermark) {
            return Ok(None);
        }
        let mut remove = || {
            oldest.detach()?;
            // The next segment may be new, and its name will be the only record of the log end offset.
            self.fs.sync_dir(&dir)?;
            remove_file_if_exists(&*self.fs, &oldest.path(SegmentFileKind::Log))?;
            self.fs.sync_dir(&dir)?;
            self.publish_start(&mut writer, next.base_offset());
            self.segments
                .store(Arc::new(SegmentList::new(list.iter().skip(1).cloned())));
            for state in [FileState::Live, FileState::Deleted] {
                remove_files(&*self.fs, &dir, oldest.base_offset(), state)?;
            }
            writer.producers.remove(oldest.base_offset())?;
            if next.size_bytes() == 0 {
                // No load uses a snapshot at the log start offset, and its inode may be the only one that is gained.
                writer.producers.remove(next.base_offset())?;
            }
            Ok(())
        };
        remove().map_err(|e| self.health().judge(e))?;
        self.trim_epochs(&mut writer, next.base_offset())?;
        Ok(Some(self.report_deleted(std::slice::from_ref(oldest))))
    }

    /// Drops the closed segments of a deleted log, whose mapped indexes would stay allocated while a handle is open.
    pub(crate) fn release_segments(&self) {
        let active = self.segments().last().cloned();
        self.segments.store(Arc::new(SegmentList::new(active)));
    }
}
