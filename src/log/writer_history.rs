//! Reads and writes a log's writer history, the file `klog.writers`.
//!
//! A *writer* is a random id with the offset at which it started to append. A log gets a new writer each time it is loaded or truncated.
//! A new log needs no entry in the file, because the random log id that it gets at its creation identifies its first writer.
//!
//! The invariant is that an offset and its writer never identify two different records. So whatever stores an offset can store its writer
//! too, and detect later that a truncation, a crash or a restore has replaced the record. Offset commits, `klog push` and the index of
//! record keys do that.
//!
//! A *gap* is a range of offsets that the log has skipped, for example in a truncation. The file records gaps too, so that their offsets
//! are not mistaken for lost or consumed records.
//!
//! # Why an entry is synced before the first append
//!
//! A writer's entry is durable before its first record is written, so no crash leaves a record with another writer's id. That costs
//! two syncs after each startup, of the file and of its directory. Each way to avoid them would break something:
//!
//! - Syncing the entry with the first flush: the kernel may write the record back first. After power loss it would be attributed to
//!   the previous writer, and be mistaken for a removed record that had the same offset.
//! - Renaming the file before its sync: power loss could destroy the whole history.
//! - Keeping the entry in memory until the flush: killing the process would lose the entry, but not the records. A store would
//!   report stored appends as lost, and readers in other processes would see the writer of an offset change.
//! - Continuing the writer after a clean shutdown, or storing the next writer at that shutdown: a restored copy of the directory
//!   would use the same id as the original, for different records.
//! - One file for all logs: a copy of a single partition directory would not include it.
//!
//! # Running the syncs early
//!
//! So these syncs cannot be avoided, only run earlier. A store that does not sync each append runs them for all partitions when it declares
//! or opens a topic ([`add_writer_early`]). On a slow disk it runs them in parallel. If the file cannot be written at that time, opening
//! the topic still succeeds, because the application may only want to consume. The first append then reports the error. But a failed sync
//! of the directory starts a recovery, as it always does.
//!
//! For the same reason, a store runs two other kinds of sync before the first append needs them. Their code is not in this file.
//! - The checkpoint of the first leader epoch. For a new log, it is written before the flush that creates the log, and that flush syncs
//!   it. If the log is still empty at the next startup, loading drops the epoch. Declaring the topic then stores it again, with two
//!   more syncs.
//! - The directory entry of a new segment. If retention empties a log, it syncs the entry of the segment that it has created.

use std::ops::Range;
use std::path::Path;

use super::local::LocalLog;
use crate::error::{ErrorKind, Result};
use crate::format::offset_commit::OFFSETS_TOPIC;
use crate::format::uuid::Uuid;
use crate::format::writer_history::{FILE, WriterHistory};
use crate::io::{
    FileSystem, SMALL_FILE_BYTES_MAX, read_parsed, remove_file_if_exists, replace_file,
    replace_file_without_dir_sync,
};
use crate::types::Offset;

/// Reads the history in the partition directory `dir`. A missing file is an empty history, and an invalid file yields a history that is
/// marked as lost: its earlier writers are unknown.
pub(crate) fn read(fs: &dyn FileSystem, dir: &Path) -> Result<WriterHistory> {
    let path = dir.join(FILE);
    let found = read_parsed(fs, &path, SMALL_FILE_BYTES_MAX, WriterHistory::parse)?;
    Ok(match found {
        None => WriterHistory::default(),
        Some(Ok(history)) => history,
        Some(Err(_)) => WriterHistory::lost(),
    })
}

/// Durably copies the history of the partition directory `from` to the partition directory `to`.
pub(crate) fn copy_writer_history(fs: &dyn FileSystem, from: &Path, to: &Path) -> Result<()> {
    let history = read(fs, from)?;
    if history == read(fs, to)? {
        Ok(())
    } else if history == WriterHistory::default() {
        // The source has an empty history, which a missing file stands for.
        remove_file_if_exists(fs, &to.join(FILE))?;
        fs.sync_dir(to)
    } else {
        replace_file(fs, &to.join(FILE), &history.write())
    }
}

/// Whether the log keeps a history. The offsets topic does not, because an offset commit must work on a full disk, where no file can be
/// created. Retention may be waiting for that very commit before it frees space.
pub(super) fn is_kept(local: &LocalLog) -> bool {
    *local.partition().topic != *OFFSETS_TOPIC
}

/// Reads the history of an open log. For a log that keeps none, returns a history in which every writer is unknown.
pub(super) fn load(local: &LocalLog) -> Result<WriterHistory> {
    if is_kept(local) {
        read(local.fs(), &local.dir())
    } else {
        Ok(WriterHistory::forgotten())
    }
}

/// Replaces a corrupt file with a valid one, which records that the history was lost. The caller holds the append lock.
pub(super) fn replace_if_corrupt(local: &LocalLog) -> Result<()> {
    let fs = local.fs();
    let path = local.dir().join(FILE);
    match read_parsed(fs, &path, SMALL_FILE_BYTES_MAX, WriterHistory::parse)? {
        // A file in the format of a later klog release is left unchanged.
        Some(Err(e)) if e.kind() != ErrorKind::Unsupported => {
            replace_file(fs, &path, &WriterHistory::lost().write())
        }
        _ => Ok(()),
    }
}

/// Durably stores a new writer that starts at `end`, the log end offset.
#[cold]
pub(super) fn add_writer(local: &LocalLog, end: Offset) -> Result<()> {
    add(local, &[end])
}

/// Stores a new writer that skips the offsets of `gap`. The file records a gap as two consecutive entries of the same writer.
#[cold]
pub(super) fn add_gap(local: &LocalLog, gap: Range<Offset>) -> Result<()> {
    add(local, &[gap.start, gap.end])
}

/// Like [`add_gap`], but also records that the offsets from `hole` to `gap.start` have no records. A truncation uses this if the last
/// remaining batch ends before the truncated offsets start, as it can after a compaction.
///
/// For example, a truncation to offset 8 removes a batch that starts at 5, and the last remaining batch ends at offset 1. Then `hole` is
/// 2 and `gap` is `5..8`.
#[cold]
pub(super) fn add_gap_after_hole(local: &LocalLog, hole: Offset, gap: Range<Offset>) -> Result<()> {
    add(local, &[hole, gap.start, gap.end])
}

/// Like [`add_writer`], but called before an append needs the writer. A failure to replace the file does not take the log directory
/// offline, because the file is still whole and no record depends on the new entry. Only a failed sync of the directory does.
#[cold]
pub(super) fn add_writer_early(local: &LocalLog, end: Offset) -> Result<()> {
    if !is_kept(local) {
        return Ok(());
    }
    let dir = local.dir();
    let content = with_new_writer(local, &[end])?;
    // The directory is synced separately, so that only that error takes it offline.
    let replaced = replace_file_without_dir_sync(local.fs(), &dir.join(FILE), &content);
    // The file may have changed even after an error.
    local.forget_identity();
    replaced?;
    local.fs().sync_dir(&dir).map_err(|e| local.record_error(e))
}

/// Durably stores a new writer with an entry at each of the `starts`. An I/O error takes the log directory offline.
fn add(local: &LocalLog, starts: &[Offset]) -> Result<()> {
    if !is_kept(local) {
        return Ok(());
    }
    let content = with_new_writer(local, starts)?;
    let stored = replace_file(local.fs(), &local.dir().join(FILE), &content);
    // The file may have changed even after an error.
    local.forget_identity();
    stored.map_err(|e| local.record_error(e))
}

/// Returns the content of the file with one new writer added, which has an entry at each of the `starts`.
fn with_new_writer(local: &LocalLog, starts: &[Offset]) -> Result<Vec<u8>> {
    debug_assert!(is_kept(local), "the offsets topic has no writer history");
    let mut history = load(local)?;
    let id = Uuid::random()?;
    for start in starts {
        history.add(*start, id);
    }
    Ok(history.write())
}
