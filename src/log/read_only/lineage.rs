//! Answers two questions for a read-only log: is a directory still the same log, and from which offset were its records replaced?
//!
//! *Known* means: as of the last refresh.
//!
//! After a truncation or a crash, the owner reuses offsets for new records. A Kafka broker reveals that through a new leader epoch. klog
//! reveals it in the writer history: if an offset has a different writer than before, its record was replaced.
//!
//! **Is it the same log?** This is asked after a move or a restore. The first rule that applies decides. If no directory matches, the log
//! is treated as deleted.
//! 1. If both sides have a topic id or a log id, the ids must be equal.
//! 2. If the known log ends at offset 0, it matches any directory, unless it has a log id.
//! 3. If a writer history is known, the directory's history must contain its last writer.
//! 4. Otherwise neither side may have a log id, and the directory must have a `klog.properties`.
//!
//! **Which records were replaced?** The first replaced offset is the lowest of: the first offset with a different writer, the first with a
//! different leader epoch, and the new log end offset. As a safeguard, the last known batch is compared too. If it differs and nothing
//! shows where the change begins, the log is treated as truncated to its log start offset.
//!
//! A log that was truncated or moved is loaded again in place. Until the refresh that does so, its indexes may point to bytes that the
//! owner has overwritten. So after each read, a cursor checks whether the writer history or the leader epoch checkpoint has changed.

use std::path::Path;
use std::sync::Arc;

use super::{Refresher, Seen, Stored};
use crate::error::Result;
use crate::format::batch::BatchHeader;
use crate::format::commit_identity::LogIdentity;
use crate::format::names::SegmentFileKind;
use crate::format::uuid::Uuid;
use crate::format::writer_history::{self, WriterHistory, WrittenBy};
use crate::format::{epoch_checkpoint, log_properties, partition_metadata};
use crate::io::{FileIdentity, FileSystem, SMALL_FILE_BYTES_MAX, read_parsed};
use crate::log::load::Loaded;
use crate::log::local::LogPlace;
use crate::log::lock_order::{Held, Level};
use crate::log::properties::PropertiesFile;
use crate::log::segments::SegmentList;
use crate::segment::{BatchScan, Scanned, path_of};
use crate::state::epochs::EpochCache;
use crate::types::{Offset, TimestampMs};

/// Identifies one version of a file that its owner replaces as a whole, by identity, modification time and length.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FileVersion(FileIdentity, TimestampMs, u64);

impl FileVersion {
    /// The version of a file that does not exist.
    pub(crate) const MISSING: Self = Self(
        FileIdentity {
            device: 0,
            inode: 0,
            born_ns: 0,
        },
        TimestampMs::NONE,
        0,
    );

    pub(crate) fn of(fs: &dyn FileSystem, path: &Path) -> Result<Self> {
        match fs.stat(path) {
            Ok(stat) => Ok(Self(stat.identity, stat.modified, stat.len)),
            Err(e) if e.is_not_found() => Ok(Self::MISSING),
            Err(e) => Err(e),
        }
    }
}

/// The log id and the topic id of a log. Either may be missing, because the owner may store it only after creating the log.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ids {
    pub(super) log: Option<Uuid>,
    pub(super) topic: Option<Uuid>,
}

impl Ids {
    /// Reads the ids in `dir`. An invalid file yields no id instead of an error, because its owner may be writing it.
    pub(super) fn read(fs: &dyn FileSystem, dir: &Path) -> Result<Self> {
        let properties = PropertiesFile::read(fs, dir)?;
        let path = dir.join(partition_metadata::FILE);
        let parse = partition_metadata::parse;
        Ok(Self {
            log: properties.and_then(|file| log_properties::parse(&file.content).ok()?.log_id),
            topic: read_parsed(fs, &path, SMALL_FILE_BYTES_MAX, parse)?.and_then(Result::ok),
        })
    }

    /// Whether both sets of ids belong to the same log. Returns `None` if they have no kind of id in common.
    pub(super) fn matches(&self, other: &Self) -> Option<bool> {
        // A topic id of all zeros means that there is none.
        let topics = self.topic.filter(|id| *id != Uuid::ZERO).zip(other.topic);
        let pairs = [self.log.zip(other.log), topics].into_iter().flatten();
        pairs.map(|(a, b)| a == b).reduce(|a, b| a && b)
    }
}

/// A writer history, and the version of the file that it was read from.
#[derive(Clone, Debug)]
pub(super) struct Writers {
    version: FileVersion,
    history: WriterHistory,
}

impl Writers {
    pub(super) fn read(fs: &dyn FileSystem, dir: &Path) -> Result<Self> {
        let version = FileVersion::of(fs, &dir.join(writer_history::FILE))?;
        let history = crate::log::writer_history::read(fs, dir)?;
        Ok(Self { version, history })
    }

    /// Whether `dir` holds the log that had this history and the log end offset `end`. This is used when no ids can be compared.
    pub(super) fn continues_in(
        &self,
        fs: &dyn FileSystem,
        dir: &Path,
        end: Offset,
    ) -> Result<bool> {
        let found = Self::read(fs, dir)?.history;
        if !self.is_empty() {
            let last_writer = self.history.writer_of(Offset::MAX);
            return Ok(found.start_of(last_writer).is_some());
        }
        // No writer is known either. The directory may still be this log if it has no log id, because power loss can destroy the id of a
        // new log. A different log that was created since would have an id.
        let properties = PropertiesFile::read(fs, dir)?
            .and_then(|file| log_properties::parse(&file.content).ok());
        let has_no_id = properties.is_some_and(|stored| stored.log_id.is_none());
        // The histories must also agree, except that a new writer may have started exactly at `end`, after all known records.
        let difference = self.history.first_difference(&found);
        Ok(has_no_id && difference.is_none_or(|first| first == end))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.history.first_id().is_none()
    }

    /// Whether the file in `dir` is still the version that was read.
    pub(super) fn is_current(&self, fs: &dyn FileSystem, dir: &Path) -> Result<bool> {
        Ok(FileVersion::of(fs, &dir.join(writer_history::FILE))? == self.version)
    }

    /// Returns the first offset below `end` that has a different writer in `newer`.
    fn first_reused(&self, newer: &Self, end: Offset) -> Option<Offset> {
        let first = self.history.first_difference(&newer.history);
        first.filter(|first| *first < end)
    }
}

impl Refresher {
    /// Returns the ids and the writer history that identify the records as of the last refresh.
    pub(crate) fn identity(&self) -> LogIdentity {
        let _order = Held::enter(Level::Flush);
        let seen = self.seen.lock();
        LogIdentity {
            log_id: seen.log_id,
            topic_id: self.local.topic_id(),
            history: seen.writers.history.clone(),
        }
    }

    /// Updates the known writer history. Returns false, without a change, if known offsets were reused.
    pub(super) fn refresh_writers(&self, seen: &mut Seen) -> Result<bool> {
        let fs = self.local.fs();
        let dir = self.local.dir();
        if !seen.writers.is_current(fs, &dir)? {
            let now = Writers::read(fs, &dir)?;
            let end = self.published.end_offset();
            if seen.writers.first_reused(&now, end).is_some() {
                return Ok(false);
            }
            // Keep the known history if the file is missing, which it also is after the directory has been moved.
            if now.version != FileVersion::MISSING {
                seen.writers = now;
            }
        }
        Ok(true)
    }

    /// Whether the owner may have reused known offsets since the last refresh, so that a read may have returned the new records.
    /// This usually costs one check for inotify events, or else three `stat` calls. `places` lists where a moved log may be.
    pub(crate) fn is_overwritten(
        &self,
        places: impl Fn() -> Result<Vec<(LogPlace, Stored)>>,
    ) -> Result<bool> {
        // Before the owner reuses offsets, it replaces the writer history or the leader epoch checkpoint, which changes the entries of the
        // directory.
        if self.has_same_entries(self.last_versions()) {
            return Ok(false);
        }
        let fs = self.local.fs();
        let dir = self.local.dir();
        let versions = [
            FileVersion::of(fs, &dir.join(writer_history::FILE))?,
            FileVersion::of(fs, &dir.join(epoch_checkpoint::FILE))?,
        ];
        let active_base = self.published.ends().0.segment_base;
        let active_file = FileVersion::of(fs, &path_of(&dir, active_base, SegmentFileKind::Log))?.0;
        if *self.last_clean_check.lock() == Some((versions, active_file)) {
            return Ok(false);
        }
        let _order = Held::enter(Level::Flush);
        let mut seen = self.seen.lock();
        let end = self.published.end_offset();
        if !seen.writers.is_current(fs, &dir)? {
            let now = Writers::read(fs, &dir)?;
            // A missing history file does not count as reuse, so that a deleted log can be read until the next refresh.
            if now.version != FileVersion::MISSING && seen.writers.first_reused(&now, end).is_some()
            {
                return Ok(true);
            }
        }
        // A Kafka broker writes no history. It reveals reuse by a new leader epoch that starts below the known log end offset.
        let lines = self.read_file(epoch_checkpoint::FILE, epoch_checkpoint::parse)?;
        let stored = EpochCache::from_lines(&lines.unwrap_or_default());
        if start_of_newer_epoch(self.writer.lock().epochs(), &stored).is_some_and(|at| at < end) {
            return Ok(true);
        }
        // The owner may have truncated the log, appended to it, and then restored a backup. The restored history shows no truncation, but
        // the files that are open here have the new records. A restore creates new files, so check whether the active segment's name now
        // belongs to another file.
        let known_file = seen.listing.log(active_base);
        if known_file.is_some_and(|known| known != active_file) {
            if self.stat_dir(&seen)?.is_none() {
                // A log that has moved counts as overwritten, so that it is refreshed. The open files of a deleted log stay readable,
                // unless they were truncated.
                let has_moved = self.find(&seen, places)?.is_some();
                seen.was_read_after_deletion = !has_moved;
                return Ok(has_moved || self.was_truncated_before_deletion(&seen)?);
            }
            // The directory is still there. A segment file that is merely missing was deleted, and stays readable. Another file under a
            // known segment's name may come from a restore.
            if seen.listing.has_replaced(fs, &dir)? {
                return Ok(true);
            }
        }
        *self.last_clean_check.lock() = Some((versions, active_file));
        Ok(false)
    }

    /// Whether the active segment was truncated before its file was deleted. Returns false if the file is no longer open, because
    /// then it cannot be read either.
    fn was_truncated_before_deletion(&self, seen: &Seen) -> Result<bool> {
        match self.was_truncated(seen.last.as_ref()) {
            // The file was closed, and cannot be opened again by its name.
            Err(e) if e.is_changed_meanwhile() => Ok(false),
            outcome => outcome,
        }
    }

    /// Returns the first known offset whose record is missing or different in the reloaded log `loaded`, whose history is
    /// `writers`. Records that retention or compaction removed are ignored.
    pub(super) fn first_removed(
        &self,
        seen: &Seen,
        loaded: &Loaded,
        writers: &Writers,
    ) -> Result<Option<Offset>> {
        let start = self.published.start_offset();
        let end = self.published.end_offset();
        let known = self.writer.lock().epochs().clone();
        let epochs = loaded.epochs.cache();
        let is_replaced = match &seen.last {
            Some(last) => is_replaced_in(&loaded.segments, &last.header)?,
            None => false,
        };
        // If the last known batch was replaced or the log has become shorter, records are certainly gone, and any differing epoch shows
        // where. Otherwise only an epoch that is newer than all known ones is evidence of a truncation.
        let by_epoch = if is_replaced || loaded.end < end {
            first_epoch_mismatch(&known, epochs)
        } else {
            start_of_newer_epoch(&known, epochs)
        };
        let by_writer = seen.writers.first_reused(writers, end);
        let reused = by_writer.into_iter().chain(by_epoch).filter(|at| *at < end);
        let first = match reused.min() {
            Some(reused) => self.start_of_gap(seen, loaded, reused)?,
            // Nothing shows where the change begins, so assume that all records were replaced.
            None if is_replaced => start,
            None => end,
        };
        // The records from the new log end offset on are gone in any case.
        let first = first.min(loaded.end);
        // The records below `first` seem unchanged. The usual proof is that the last of them, at `first - 1`, has the same writer in both
        // histories. That proof is lost if the old history knew the writer and the new one does not.
        let is_unknown =
            |writers: &Writers| writers.history.writer_of(first + -1) == WrittenBy::Unknown;
        let has_lost_writer = is_unknown(writers) && !is_unknown(&seen.writers);
        // The last known batch can serve as proof instead, but not if it is among the removed records, or if none is known.
        let lacks_last_batch = first < end || seen.last.is_none();
        // Without either proof, assume that all records were replaced.
        let is_in_doubt = has_lost_writer && lacks_last_batch;
        let first = if is_in_doubt { first.min(start) } else { first };
        Ok((first < end).then_some(first))
    }

    /// Whether the stored cleanup policy includes compaction.
    fn is_stored_policy_compact(&self) -> Result<bool> {
        let stored = self.read_file(log_properties::FILE, log_properties::parse)?;
        let Some(topic) = stored.and_then(|properties| properties.topic) else {
            return Ok(false);
        };
        let policy = topic.settings.overrides.get("cleanup.policy");
        Ok(policy.is_some_and(|policy| policy.contains("compact")))
    }

    /// Returns the start of the offset gap that ends at `reused`, or `reused` if there is no gap.
    ///
    /// A truncation to an offset inside a batch removes the whole batch. For example, truncating to 15 removes a batch with the offsets 10
    /// to 19. The new writer starts at 15, but the records from 10 on are gone, so the result is 10. Gaps from compaction and from earlier
    /// truncations are ignored.
    fn start_of_gap(&self, seen: &Seen, loaded: &Loaded, reused: Offset) -> Result<Offset> {
        // Also check the stored cleanup policy, because the manager applies a new one only after this refresh.
        let may_be_compacted =
            self.local.config().cleanup_policy.compact || self.is_stored_policy_compact()?;
        // In a compacted log, a gap may come from compaction, so it proves nothing. A gap below the log start offset holds no readable
        // records.
        if may_be_compacted || reused <= loaded.log_start {
            return Ok(reused);
        }
        let last_kept = last_batch_below(&loaded.segments, reused)?;
        let gap_start =
            last_kept.map_or(Offset::ZERO, |(_, batch)| batch.header.last_offset.next());
        // The old writer of `reused` wrote nothing below its first offset. Any part of the gap below that offset comes from an earlier
        // truncation, and is excluded.
        let lowest = seen.writers.history.start_of_writer(reused);
        Ok(gap_start.max(lowest).max(loaded.log_start).min(reused))
    }
}

/// Returns the start offset of the first epoch in `now` that is newer than all `known` epochs.
fn start_of_newer_epoch(known: &EpochCache, now: &EpochCache) -> Option<Offset> {
    let latest = known.latest()?;
    let newer = now.entries().iter().find(|entry| entry.epoch > latest);
    newer.map(|entry| entry.start_offset)
}

/// Returns the first offset that has a different leader epoch in the two caches.
fn first_epoch_mismatch(known: &EpochCache, now: &EpochCache) -> Option<Offset> {
    let entries = known.entries().iter().chain(now.entries());
    let differs = |at: &Offset| {
        let epochs = known.epoch_for_offset(*at).zip(now.epoch_for_offset(*at));
        epochs.is_some_and(|(known, now)| known != now)
    };
    entries.map(|e| e.start_offset).filter(differs).min()
}

/// Whether the batch `found`, which starts at or below the last offset of `known`, has replaced `known`. That is so if their offsets
/// overlap and their headers differ, with two exceptions:
/// - `found` is empty. Compaction leaves such batches, and so does salvage in place of a corrupt batch.
/// - `found` is `known` after compaction: it has the same offsets and leader epoch, and fewer records or a new delete horizon.
///
/// A `known` batch in a message format before v2 never counts as replaced.
fn replaces(found: &BatchHeader, known: &BatchHeader) -> bool {
    let overlaps = found.last_offset >= known.base_offset;
    let is_empty = found.record_count == 0;
    let has_same_offsets_and_epoch = (found.base_offset, found.last_offset, found.leader_epoch)
        == (known.base_offset, known.last_offset, known.leader_epoch);
    let has_fewer_records = found.record_count < known.record_count;
    let has_new_horizon =
        found.attributes.has_delete_horizon() && !known.attributes.has_delete_horizon();
    let is_compacted = has_same_offsets_and_epoch && (has_fewer_records || has_new_horizon);
    known.is_v2() && overlaps && found != known && !is_empty && !is_compacted
}

/// Whether a different batch now has the offsets of the `known` batch. A batch that has become corrupt is not a replacement.
fn is_replaced_in(segments: &SegmentList, known: &BatchHeader) -> Result<bool> {
    match last_batch_below(segments, known.last_offset.next())? {
        Some((mut scan, found)) if replaces(&found.header, known) => scan.has_valid_crc(&found),
        _ => Ok(false),
    }
}

/// Returns the last batch that starts below `offset`, and the scan that has found it. The scan of a segment stops at corruption.
fn last_batch_below(
    segments: &SegmentList,
    offset: Offset,
) -> Result<Option<(BatchScan, Scanned)>> {
    for segment in segments.iter().rev().filter(|s| s.base_offset() < offset) {
        let entry = segment.with_indexes(|indexes| indexes.floor_offset(offset + -1))?;
        let bytes = entry.map_or(0, |entry| u64::from(entry.position))..segment.size_bytes();
        let mut scan = BatchScan::headers(Arc::clone(segment.file()), bytes);
        let mut last = None;
        loop {
            match scan.next_batch() {
                Ok(Some(batch)) if batch.header.base_offset < offset => last = Some(batch),
                Err(e) if !e.is_corrupt_data() => return Err(e),
                _ => break,
            }
        }
        if let Some(last) = last {
            return Ok(Some((scan, last)));
        }
    }
    Ok(None)
}
