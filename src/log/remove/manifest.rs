//! Maintains a log's *manifest*, a file that lists its segments, so that startup can detect a lost segment.
//!
//! Every listed segment must exist and must not be empty, even after power loss. Otherwise startup would report a loss that never happened.
//! So a segment is *unlisted* (removed from the list) durably before it is deleted, and is added only once it has a flushed record.
//! Its size is added once it is closed and flushed, so it is also unlisted before it is truncated or replaced.
//!
//! A log that deletes a segment at every roll would pay two more syncs for each. So it sets `may_lag` in its manifest once, and then
//! deletes its oldest segments without unlisting them. Their absence is then no loss. Closing the log clears the flag.
//!
//! Adding a segment late does little harm: if it is lost in the meantime, the loss merely goes unnoticed. So a background task adds
//! segments, without a sync.

use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU32, Ordering::SeqCst};

use super::Remover;
use crate::error::Result;
use crate::format::manifest::{FILE, Manifest};
use crate::format::names::SegmentFileKind;
use crate::io::sync::{Mutex, MutexGuard};
use crate::io::{
    Request, exists, remove_file_if_exists, replace_file_unsynced, replace_file_without_dir_sync,
};
use crate::log::manifest_file;
use crate::segment::path_of;
use crate::types::Offset;

/// How often the file is checked although there is no new segment. Another program may have removed it.
const CHECK_INTERVAL_MS: i64 = 60_000;
/// A manifest that is older than this gets a new modification time. An external job that deletes files by age would otherwise remove the
/// manifest together with the old segments, and their loss would go unnoticed.
const FILE_AGE_MS_MAX: i64 = 3_600_000;

/// What the log knows about its manifest file.
#[derive(Debug, Default)]
pub(super) struct ManifestState {
    /// Whether the log was loaded with a manifest. It then maintains the file even if its configuration does not ask for one.
    was_loaded: bool,
    /// The warning about listed segments that were missing when the log was loaded.
    loss_at_load: Option<Box<str>>,
    /// All segments up to this base offset are known to be listed. The mutex also guards the file.
    listed_to: Mutex<Option<Offset>>,
    /// Whether the file is durable, so that power loss cannot restore the entry of a deleted segment.
    is_synced: AtomicBool,
    /// The number of running deletions, each of which holds an [`Unlisted`] guard.
    deletions: AtomicU32,
    /// When the file is next checked, on the monotonic clock.
    next_check_ms: AtomicI64,
}

impl ManifestState {
    pub(super) fn at_load(was_loaded: bool, loss: Option<String>) -> Self {
        Self {
            was_loaded,
            loss_at_load: loss.map(Box::from),
            ..Self::default()
        }
    }
}

/// A guard that is held during a deletion. While it exists, no segment is added to the manifest, so an unlisted one cannot return.
pub(super) struct Unlisted<'a>(&'a ManifestState);

impl Drop for Unlisted<'_> {
    fn drop(&mut self) {
        self.0.deletions.fetch_sub(1, SeqCst);
    }
}

impl Remover {
    pub(crate) fn loss_at_load(&self) -> Option<&str> {
        self.manifest.loss_at_load.as_deref()
    }

    /// Whether the log maintains a manifest. One with the rule `follows_kafka` (it has the same files as a broker's log) does so only if it
    /// was loaded with one.
    fn keeps_manifest(&self) -> bool {
        self.manifest.was_loaded || !self.local.config().rules.follows_kafka
    }

    /// Keeps other threads from changing the file, for example while the log's directory is renamed. Also forgets which segments are
    /// listed, so that the next update reads the file again.
    pub(crate) fn freeze_manifest(&self) -> MutexGuard<'_, Option<Offset>> {
        let mut listed_to = self.manifest.listed_to.lock();
        *listed_to = None;
        listed_to
    }

    /// Durably removes from the manifest the segments whose base offset satisfies `is_deleted`. Call it under the flush lock, and keep the
    /// guard until the segments are deleted.
    ///
    /// A caller may also call it once before taking that lock. The first call then does the syncs, so that appends do not wait for them.
    pub(super) fn unlist(&self, is_deleted: &dyn Fn(Offset) -> bool) -> Result<Unlisted<'_>> {
        self.unlist_for_truncation(is_deleted, Offset::MAX)
    }

    /// As [`Self::unlist`], for a change that may lower the log start offset to `start_max`.
    pub(super) fn unlist_for_truncation(
        &self,
        is_deleted: &dyn Fn(Offset) -> bool,
        start_max: Offset,
    ) -> Result<Unlisted<'_>> {
        let change = |manifest: &mut Manifest| {
            manifest.segments.retain(|base, _| !is_deleted(*base));
            manifest.log_start = manifest.log_start.min(start_max);
        };
        Ok(self.update_manifest(&change)?.0)
    }

    /// As [`Self::unlist`], for the segments below `start`. With `stores_start`, the manifest also gets that log start offset. Also
    /// returns whether that offset was stored. It is not if the disk is full, or if the log keeps no manifest.
    pub(super) fn unlist_oldest(
        &self,
        start: Offset,
        stores_start: bool,
    ) -> Result<(Unlisted<'_>, bool)> {
        let may_lag = self.local.deletes_at_rolls();
        let change = |manifest: &mut Manifest| {
            // An empty list cannot lag, and a new file would take some of the space that the deletion is meant to free.
            manifest.may_lag |= may_lag && !manifest.segments.is_empty();
            if stores_start {
                manifest.log_start = manifest.log_start.max(start);
            }
            // A lagging list is shortened only if the file is rewritten anyway.
            if stores_start || !may_lag {
                manifest.segments = manifest.segments.split_off(&start);
            }
        };
        let (unlisted, stored) = self.update_manifest(&change)?;
        Ok((unlisted, stores_start && stored.log_start >= start))
    }

    /// Durably applies `change` before a deletion. Returns the guard of that deletion, and the stored manifest.
    fn update_manifest(&self, change: &dyn Fn(&mut Manifest)) -> Result<(Unlisted<'_>, Manifest)> {
        self.manifest.deletions.fetch_add(1, SeqCst);
        let unlisted = Unlisted(&self.manifest);
        if !self.keeps_manifest() {
            return Ok((unlisted, Manifest::default()));
        }
        let _frozen = self.freeze_manifest();
        self.local.check_changeable()?;
        self.local.health().check()?;
        // The flag is cleared during the update, so that it stays false after a failure.
        let is_synced = self.manifest.is_synced.swap(false, SeqCst);
        let stored = manifest_file::update(self.local.fs(), &self.local.dir(), change, is_synced)
            .map_err(|e| self.local.record_error(e))?;
        self.manifest.is_synced.store(true, SeqCst);
        Ok((unlisted, stored))
    }

    /// Adds the new segments to the manifest. After a failure, or while a deletion or a move is running, the next call tries again.
    /// `is_closing` is true for the last call, which follows the close of the log.
    pub(crate) fn list_new_segments(&self, is_closing: bool) {
        if !self.keeps_manifest() {
            return;
        }
        let Some(mut listed_to) = self.manifest.listed_to.try_lock() else {
            return;
        };
        // A closed or read-only log must not change the file, except in the last call, which follows the close.
        let is_usable = is_closing || self.local.check_changeable().is_ok();
        // A running deletion has unlisted segments that must not be added again. So has a swap or truncation that failed halfway.
        if !is_usable || self.manifest.deletions.load(SeqCst) > 0 || self.writer.is_suspended() {
            return;
        }
        // List the segments that have a flushed record, from the one that holds the log start offset on.
        let flushed_end = self.published.recovery_point();
        let list = self.published.segments();
        let start = self.published.start_offset();
        let kept = list.from_floor(start);
        let flushed = &kept[..kept.partition_point(|segment| segment.base_offset() < flushed_end)];
        let last_flushed = flushed.last().map(|segment| segment.base_offset());
        let now_ms = self.local.clock().monotonic().0;
        let is_due = is_closing || now_ms >= self.manifest.next_check_ms.load(SeqCst);
        let needs_update = last_flushed > *listed_to || (is_due && last_flushed.is_some());
        if !needs_update {
            return;
        }
        self.manifest
            .next_check_ms
            .store(now_ms.saturating_add(CHECK_INTERVAL_MS), SeqCst);
        let first_unflushed = list.floor(flushed_end).map(|segment| segment.base_offset());
        let mut current = Manifest::default();
        for segment in flushed.iter().filter(|segment| segment.size_bytes() > 0) {
            // A size is final if the next segment starts at or below the recovery point, so that this one is closed and flushed. The size 0
            // means that it is not known yet.
            let is_final = Some(segment.base_offset()) < first_unflushed;
            let bytes = if is_final { segment.size_bytes() } else { 0 };
            current.segments.insert(segment.base_offset(), bytes);
        }
        // The log start offset is stored only if the first base offset does not imply it.
        if list.first().is_some_and(|s| s.base_offset() < start) {
            current.log_start = start;
        }
        if matches!(self.add_to_manifest(current, is_closing), Ok(true)) {
            *listed_to = last_flushed;
        }
    }

    /// Adds the `current` segments and log start offset to the file. Returns false, and adds none, if a new file would take space that the
    /// directory has reserved.
    fn add_to_manifest(&self, current: Manifest, is_closing: bool) -> Result<bool> {
        self.local.check_has_dir()?;
        let fs = self.local.fs();
        let dir = self.local.dir();
        let health = self.local.health();
        let stored = manifest_file::read(fs, &dir)?;
        let mut manifest = stored.clone();
        if let Some(&first) = current.segments.keys().next() {
            manifest.unlist_deleted(first);
            // If another program has removed the oldest segment, a backup must report that loss, which the flag would excuse.
            let oldest = path_of(&dir, first, SegmentFileKind::Log);
            manifest.may_lag = manifest.may_lag && !is_closing && exists(fs, &oldest)?;
        }
        manifest.segments.extend(current.segments);
        manifest.log_start = manifest.log_start.max(current.log_start);
        // If there is nothing to add, only keep the modification time recent (see `FILE_AGE_MS_MAX`).
        if manifest == stored {
            let path = dir.join(FILE);
            let now = self.local.clock().now();
            if let Ok(stat) = fs.stat(&path)
                && now.0.saturating_sub(stat.modified.0) > FILE_AGE_MS_MAX
            {
                // This fails unless the same user has written the file.
                let _ = fs.set_modified(&path, now);
            }
            return Ok(true);
        }
        // A missing or invalid file reads as an empty manifest. Creating the file takes one block.
        if stored == Manifest::default()
            && let Some(budget) = health.space().any_budget()
        {
            let block = Request {
                bytes: budget.block,
                ..Request::default()
            };
            if health.space().refusing(&block, 0).is_some() {
                return Ok(false);
            }
        }
        // The new list is written to a temporary file, which is then renamed. A crash may have left an earlier list in that file. If it
        // were overwritten in place, power loss could bring that list back, with segments that were deleted since.
        remove_file_if_exists(fs, &dir.join(format!("{FILE}.tmp")))?;
        // If segments were found missing, the file (but not its directory) is synced, so that power loss cannot erase that record.
        let replace = if manifest.lost.is_empty() {
            replace_file_unsynced
        } else {
            replace_file_without_dir_sync
        };
        replace(fs, &dir.join(FILE), &manifest.write()).map(|()| true)
    }
}
