//! Reads and writes a log's `klog.properties`, which holds the topic's configuration overrides and the log id.
//!
//! Creating a log costs no sync. The file is written under a provisional name (`NEW_FILE`), and the first flush syncs and renames it
//! before it syncs any record.
//!
//! Later changes replace the file atomically. Until such a change is durable, an empty file under the provisional name serves as a
//! *change marker*. If the process is killed, the marker makes the next startup sync the directory, so that power loss cannot undo a
//! configuration that is already in use.

use std::path::Path;

use crate::error::Result;
use crate::format::log_properties::{FILE, NEW_FILE, RemovedTombstones, parse};
use crate::io::{DirEntry, FileSystem, OpenMode, read_file, remove_file_if_exists, replace_file};

/// The change marker of a log that has no `klog.properties` yet. The usual marker, an empty `NEW_FILE`, would be mistaken there for the
/// provisional file of a new log.
const FIRST_CHANGE_MARKER: &str = "klog.properties.new.tmp";

/// The content of a `klog.properties`.
#[derive(Clone, Debug)]
pub(crate) struct PropertiesFile {
    pub(crate) content: Vec<u8>,
    /// Whether the file still has its provisional name.
    pub(crate) is_new: bool,
}

impl PropertiesFile {
    /// Reads the file of a partition directory, under its final or its provisional name.
    pub(crate) fn read(fs: &dyn FileSystem, dir: &Path) -> Result<Option<Self>> {
        // The final name is tried twice, because the log's first flush may rename the file between the first two attempts.
        for (name, is_new) in [(FILE, false), (NEW_FILE, true), (FILE, false)] {
            if let Some(content) = read_file(fs, &dir.join(name))? {
                return Ok(Some(Self { content, is_new }));
            }
        }
        Ok(None)
    }

    /// Reads the latest removal of tombstones from the file of a partition directory. A corrupt file knows of none.
    pub(crate) fn read_removal(
        fs: &dyn FileSystem,
        dir: &Path,
    ) -> Result<Option<RemovedTombstones>> {
        let stored = Self::read(fs, dir)?.and_then(|file| parse(&file.content).ok());
        Ok(stored.and_then(|stored| stored.removed_tombstones))
    }

    /// Writes the file of a new log without syncing it. Pass the result to `Log::defer_properties`.
    pub(crate) fn create(fs: &dyn FileSystem, dir: &Path, content: Vec<u8>) -> Result<Self> {
        fs.open(&dir.join(NEW_FILE), OpenMode::Create)?
            .write_at(&content, 0)?;
        Ok(Self {
            content,
            is_new: true,
        })
    }

    /// Durably copies the file of the partition directory `from` to `to`. If `from` has none, a file with a log id is removed from
    /// `to`, because that id belongs to another log.
    pub(crate) fn copy(fs: &dyn FileSystem, from: &Path, to: &Path) -> Result<()> {
        if let Some(file) = Self::read(fs, from)? {
            return replace_file(fs, &to.join(FILE), &file.content);
        }
        Self::remove_id(fs, to)
    }

    /// Durably removes the file of a partition directory if it has a log id.
    pub(crate) fn remove_id(fs: &dyn FileSystem, dir: &Path) -> Result<()> {
        let stored = Self::read(fs, dir)?.and_then(|file| parse(&file.content).ok());
        if stored.is_none_or(|stored| stored.log_id.is_none()) {
            return Ok(());
        }
        for name in [NEW_FILE, FILE] {
            remove_file_if_exists(fs, &dir.join(name))?;
        }
        fs.sync_dir(dir)
    }

    /// Syncs the partition directory and removes the change marker, if a killed process has left one. `entries` is the listing of
    /// `dir`.
    pub(super) fn finish_change(
        fs: &dyn FileSystem,
        dir: &Path,
        entries: &[DirEntry],
    ) -> Result<()> {
        let has = |name: &str| entries.iter().any(|entry| entry.name == name);
        for marker in [NEW_FILE, FIRST_CHANGE_MARKER] {
            // Without the final file, `NEW_FILE` is the provisional file of a new log, not a marker.
            if has(FILE) && has(marker) {
                fs.sync_dir(dir)?;
                remove_file_if_exists(fs, &dir.join(marker))?;
            }
        }
        Ok(())
    }

    /// Writes and syncs the file under its final name. For a new log, the caller must sync the directory afterwards.
    pub(super) fn store(&self, fs: &dyn FileSystem, dir: &Path) -> Result<()> {
        let path = dir.join(FILE);
        let provisional = dir.join(NEW_FILE);
        if !self.is_new {
            // A change of an existing log: create the change marker, replace the file durably, and remove the marker.
            let is_first = fs.stat(&path).is_err();
            let marker = dir.join(if is_first {
                FIRST_CHANGE_MARKER
            } else {
                NEW_FILE
            });
            fs.open(&marker, OpenMode::Create)?;
            replace_file(fs, &path, &self.content)?;
            if is_first {
                fs.remove_file(&marker)?;
            }
            // Without `is_first`, `provisional` is the change marker. With it, any file of that name is an outdated provisional file.
            return remove_file_if_exists(fs, &provisional).map(drop);
        }
        // A new log. The content is written again, because a write-back error of a closed file may never be reported. It is overwritten
        // in place, so that neither a kill nor a full disk can lose it.
        let opened = fs.open(&provisional, OpenMode::Create)?;
        opened.write_at(&self.content, 0)?;
        opened.sync()?;
        drop(opened);
        fs.rename(&provisional, &path)
    }
}
