//! The *move intent*, a note on disk with which startup completes a move that a crash interrupted. Implements
//! tests/spec/manager.md 9.5.
//!
//! A move ends by renaming its copy, so for a moment both log directories have the partition. The note says which of the two is newer. It
//! is written before that rename, when the copy is complete and appends are blocked. It is a file with the new path, inside a `-delete`
//! directory of the source, so that Kafka would remove it too.
//!
//! If startup finds the note and both copies, it keeps the new one. Otherwise it removes the note, before an append can make the note
//! wrong. While an offline directory may hold the new copy, the note stays and the log is not served: see `startup/moves.rs`.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::Weak;

use super::missing::moved_path;
use super::{Deletions, LogDir, remove_tree};
use crate::error::Result;
use crate::format::names::{DirKind, classify_dir, marked_dir_name};
use crate::format::uuid::Uuid;
use crate::io::{EntryKind, FileSystem, OpenMode, SMALL_FILE_BYTES_MAX, read_parsed};
use crate::types::TopicPartition;

/// The file in the `-delete` directory that holds the new path.
const FILE: &str = "moved-to";

/// The directory names of a note and of the move's copy each contain an id. The two ids share this many leading bytes, which links the note
/// to its copy. The rest is random, because a resumed move writes another note while the last one may still wait for its deletion.
const SHARED_ID_BYTES: usize = 8;

/// The intent to move a log from one directory to another.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::manager) struct MoveIntent {
    /// The partition directory before the move.
    pub(in crate::manager) from: PathBuf,
    /// The partition directory after the move.
    pub(in crate::manager) to: PathBuf,
    /// The `-delete` directory that holds the note.
    note: PathBuf,
}

/// Whether the partition directory `from` is the original of a move whose copy has taken its place.
pub(crate) fn has_moved(fs: &dyn FileSystem, from: &Path) -> Result<bool> {
    for intent in MoveIntent::find_all(fs, from.parent().unwrap_or(from))? {
        if intent.from == from && crate::io::exists(fs, &intent.to)? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns the part of the id in a marked directory's name that a note shares with its copy.
fn shared_id(marked: &Path) -> Option<[u8; SHARED_ID_BYTES]> {
    let (_, id) = marked.file_name()?.to_str()?.rsplit_once('.')?;
    let id = u64::from_str_radix(id.get(..2 * SHARED_ID_BYTES)?, 16).ok()?;
    Some(id.to_be_bytes())
}

impl MoveIntent {
    /// Prepares the note for the move of the log in `from`, whose copy is the future log in `copy`.
    pub(crate) fn new(partition: &TopicPartition, from: &Path, copy: &Path) -> Result<Self> {
        let mut id = Uuid::random()?;
        if let Some(shared) = shared_id(copy) {
            id.0[..SHARED_ID_BYTES].copy_from_slice(&shared);
        }
        Ok(Self {
            from: from.to_path_buf(),
            to: copy.with_file_name(partition.to_string()),
            note: from.with_file_name(marked_dir_name(partition, id, "delete")),
        })
    }

    /// Whether the future log in `path` is the copy of this move, and not that of a later one.
    pub(crate) fn has_copy_in(&self, path: &Path) -> bool {
        let id = shared_id(&self.note);
        id.is_some() && id == shared_id(path)
    }

    /// Writes the note durably. After a failure it may or may not exist, and must be cleared.
    pub(crate) fn write(&self, fs: &dyn FileSystem) -> Result<()> {
        fs.create_dir(&self.note)?;
        let content = [
            self.from.file_name().unwrap_or_default().as_bytes(),
            b"\n",
            self.to.as_os_str().as_bytes(),
            b"\n",
        ];
        let file = fs.open(&self.note.join(FILE), OpenMode::Truncate)?;
        file.write_at(&content.concat(), 0)?;
        file.sync()?;
        fs.sync_dir(&self.note)?;
        fs.sync_dir(self.note.parent().unwrap_or(&self.note))
    }

    /// Reads all intents in a log directory.
    pub(crate) fn find_all(fs: &dyn FileSystem, dir: &Path) -> Result<Vec<Self>> {
        let mut found = Vec::new();
        for entry in fs.list(dir)? {
            if entry.kind != EntryKind::Dir || classify_dir(&entry.name) != DirKind::Delete {
                continue;
            }
            let note = dir.join(&entry.name);
            let read = read_parsed(fs, &note.join(FILE), SMALL_FILE_BYTES_MAX, |content| {
                Ok(content.to_vec())
            })?;
            if let Some(Ok(content)) = read {
                found.extend(Self::parse(dir, note, &content));
            }
        }
        Ok(found)
    }

    /// Makes the removal of the notes in a directory durable. An owner may have died before it synced one, and a note that power loss
    /// brought back would apply to a later log of that name.
    pub(crate) fn sync_cleared(fs: &dyn FileSystem, dir: &Path) -> Result<()> {
        for entry in fs.list(dir)? {
            let note = dir.join(&entry.name);
            let is_marked =
                entry.kind == EntryKind::Dir && classify_dir(&entry.name) == DirKind::Delete;
            if is_marked && fs.list(&note).is_ok_and(|files| files.is_empty()) {
                fs.sync_dir(&note)?;
            }
        }
        Ok(())
    }

    /// Parses the `content` of a note in the log directory `dir`: one line with the name of the old directory, and one with the new path.
    /// Returns `None` for an incomplete note. It was not durable at the crash, so the copy had not replaced the log yet.
    fn parse(dir: &Path, note: PathBuf, content: &[u8]) -> Option<Self> {
        let content = content.strip_suffix(b"\n")?;
        let line_end = content.iter().position(|&byte| byte == b'\n')?;
        let (name, to) = content.split_at(line_end);
        let from = dir.join(OsStr::from_bytes(name));
        let to = PathBuf::from(OsStr::from_bytes(to.get(1..)?));
        // A corrupt note may name the original itself, or another partition, as the copy.
        (from != to && from.file_name() == to.file_name()).then_some(Self { from, to, note })
    }

    /// Marks the old directory for deletion, and returns its new name. The caller syncs that before it clears the note.
    pub(crate) fn retire_source(
        &self,
        fs: &dyn FileSystem,
        partition: &TopicPartition,
    ) -> Result<PathBuf> {
        let dir = self.from.parent().unwrap_or(&self.from);
        let removed = moved_path(dir, partition)?;
        fs.rename(&self.from, &removed)?;
        Ok(removed)
    }

    /// Leaves the note for the next startup, although its directory is marked for deletion.
    pub(crate) fn keep(&self, deletions: &Deletions) {
        deletions.cancel(&self.note);
    }

    /// Leaves the note to the removal of deleted directories.
    pub(crate) fn clear_later(&self, dir: &LogDir, deletions: &Deletions) {
        deletions.schedule(dir, self.note.clone(), Weak::new());
        self.leave_in(dir);
    }

    /// Remembers that the note is still on disk in `dir`, so that `Self::clear_left` can remove it later.
    pub(crate) fn leave_in(&self, dir: &LogDir) {
        dir.left_intents.lock().push(self.clone());
    }

    /// Clears the notes that a failure has left in `dir` for a `partition` that has since moved away. A startup would mistake the next
    /// log of that name for the old one.
    pub(crate) fn clear_left(
        fs: &dyn FileSystem,
        dir: &LogDir,
        partition: &TopicPartition,
    ) -> Result<()> {
        let from = dir.partition_path(partition);
        let mut left = dir.left_intents.lock();
        for intent in left.iter().filter(|intent| intent.from == from) {
            intent.clear(fs)?;
        }
        left.retain(|intent| intent.from != from);
        Ok(())
    }

    /// Removes the note durably.
    pub(crate) fn clear(&self, fs: &dyn FileSystem) -> Result<()> {
        let file = self.note.join(FILE);
        match fs.remove_file(&file).and_then(|()| fs.sync_dir(&self.note)) {
            Err(e) if e.is_not_found() => {}
            other => other?,
        }
        // An empty directory is harmless: the next startup removes it.
        let _ = remove_tree(fs, &self.note);
        Ok(())
    }
}
