//! Reads and writes a log's `klog.writers`.
//!
//! A writer's entry is durable before its first record is written, so no crash leaves a record with another writer's id. That takes
//! two syncs, of the file and of its directory, after each load. The invariant is that an offset and its writer never stand for two
//! different records, and no shortcut keeps it:
//!
//! | Shortcut | What it would break |
//! |---|---|
//! | Sync the entry with the first flush | The kernel may write the record back first. After power loss it would count as the previous writer's, and a commit, a push or the key index would take it for a record that a truncation, a crash or a restore has removed |
//! | Rename the file before its sync | Power loss could take the whole history |
//! | Keep the entry in memory until the flush | A kill would lose it, but not the records. A store would report stored sends as lost, and readers in other processes would see offsets change their writer |
//! | Continue the writer after a clean shutdown, or store the next one then | A restored copy of the directory would use the same id as the original |
//! | One file for all logs | klog 0.5.0 and a copy of one partition would not see it |
//!
//! So these syncs can only run earlier. A store's handle that defers its syncs runs them for all partitions when it declares or opens
//! a topic. On a slow disk they overlap. A failure to write the file is left to the first send, because the handle may only consume.
//! A failed sync of the directory starts a recovery, as it always does.
//!
//! A new log needs no entry, because its id names its creator. A store writes its first leader epoch before the flush that creates
//! it. Each load of an empty log drops its epoch, so the declaration stores it again, with two more syncs. A retention pass that
//! empties a store's log also syncs the new segment's name.

use std::ops::Range;
use std::path::Path;

use super::local::LocalLog;
use crate::error::{ErrorKind, Result};
use crate::format::offset_commit::OFFSETS_TOPIC;
use crate::format::uuid::Uuid;
use crate::format::writer_history::{FILE, WriterHistory};
use crate::io::{
    FileSystem, SMALL_FILE_BYTES_MAX, read_parsed, remove_file_if_exists, replace_file,
    replace_file_unnamed,
};
use crate::types::Offset;

pub(crate) fn read(fs: &dyn FileSystem, dir: &Path) -> Result<WriterHistory> {
    let path = dir.join(FILE);
    let found = read_parsed(fs, &path, SMALL_FILE_BYTES_MAX, WriterHistory::parse)?;
    Ok(found.map_or_else(WriterHistory::default, |parsed| {
        parsed.unwrap_or_else(|_| WriterHistory::lost())
    }))
}

/// Gives the partition directory `to` the history of `from`, durably.
pub(crate) fn copy_writer_history(fs: &dyn FileSystem, from: &Path, to: &Path) -> Result<()> {
    let history = read(fs, from)?;
    if history == read(fs, to)? {
        Ok(())
    } else if history == WriterHistory::default() {
        remove_file_if_exists(fs, &to.join(FILE))?;
        fs.sync_dir(to)
    } else {
        replace_file(fs, &to.join(FILE), &history.write())
    }
}

/// The offsets topic has no history. A commit must not need a new file: retention on a full disk may be waiting for it.
pub(super) fn is_kept(local: &LocalLog) -> bool {
    *local.partition().topic != *OFFSETS_TOPIC
}

pub(super) fn load(local: &LocalLog) -> Result<WriterHistory> {
    if is_kept(local) {
        read(local.fs(), &local.dir())
    } else {
        Ok(WriterHistory::forgotten())
    }
}

/// Replaces a corrupt file by a valid one that says so. The caller holds the append lock.
pub(super) fn replace_if_corrupt(local: &LocalLog) -> Result<()> {
    let path = local.dir().join(FILE);
    match read_parsed(
        local.fs(),
        &path,
        SMALL_FILE_BYTES_MAX,
        WriterHistory::parse,
    )? {
        // The file of a later release is left as it is.
        Some(Err(e)) if e.kind() != ErrorKind::Unsupported => {
            replace_file(local.fs(), &path, &WriterHistory::lost().write())
        }
        _ => Ok(()),
    }
}

/// Stores a new writer that starts at `end`.
#[cold]
pub(super) fn add_writer(local: &LocalLog, end: Offset) -> Result<()> {
    add(local, &[end])
}

/// Stores a new writer that skips the offsets of `gap`, so that they are not taken for lost or consumed records.
#[cold]
pub(super) fn add_gap(local: &LocalLog, gap: Range<Offset>) -> Result<()> {
    add(local, &[gap.start, gap.end])
}

/// As [`add_gap`], where the offsets from `hole` to the gap had no records either.
#[cold]
pub(super) fn add_gap_after_hole(local: &LocalLog, hole: Offset, gap: Range<Offset>) -> Result<()> {
    add(local, &[hole, gap.start, gap.end])
}

/// As [`add_writer`], before an append needs it. A failure of the temporary file has changed nothing, so the directory stays online.
#[cold]
pub(super) fn add_writer_early(local: &LocalLog, end: Offset) -> Result<()> {
    if !is_kept(local) {
        return Ok(());
    }
    let (dir, content) = (local.dir(), with_new_writer(local, &[end])?);
    let replaced = replace_file_unnamed(local.fs(), &dir.join(FILE), &content);
    local.forget_identity();
    replaced?;
    local.fs().sync_dir(&dir).map_err(|e| local.record_error(e))
}

fn add(local: &LocalLog, starts: &[Offset]) -> Result<()> {
    if !is_kept(local) {
        return Ok(());
    }
    let content = with_new_writer(local, starts)?;
    let stored = replace_file(local.fs(), &local.dir().join(FILE), &content);
    local.forget_identity();
    stored.map_err(|e| local.record_error(e))
}

/// The content of the file after one more writer, which has an entry at each of the `starts`.
fn with_new_writer(local: &LocalLog, starts: &[Offset]) -> Result<Vec<u8>> {
    let mut history = load(local)?;
    let id = Uuid::random()?;
    for start in starts {
        history.add(*start, id);
    }
    Ok(history.write())
}
