//! Reads and writes a log's `klog.properties`.
//!
//! Creating a log costs no sync: the file is written under a provisional name, and the first flush syncs and renames it
//! before it syncs any record. Later changes replace the file atomically. While such a change is not durable, an empty file has
//! the provisional name. That tells the next load to sync the directory, so that power loss cannot undo a configuration in use.

use std::path::Path;

use crate::error::Result;
use crate::format::log_properties::{FILE, NEW_FILE, parse};
use crate::io::{DirEntry, FileSystem, OpenMode, read_file, remove_file_if_exists, replace_file};

/// Marks the change of a log that has no file yet, in which the usual marker would be read as one.
const FIRST_CHANGE_MARKER: &str = "klog.properties.new.tmp";

/// The bytes of a `klog.properties`.
#[derive(Clone, Debug)]
pub(crate) struct PropertiesFile {
    pub(crate) content: Vec<u8>,
    /// Whether the file still has its provisional name.
    pub(crate) is_new: bool,
}

impl PropertiesFile {
    /// Reads the file of a partition directory, under either name.
    pub(crate) fn read(fs: &dyn FileSystem, dir: &Path) -> Result<Option<Self>> {
        // The log's first flush may rename the file between the first two attempts.
        for (name, is_new) in [(FILE, false), (NEW_FILE, true), (FILE, false)] {
            if let Some(content) = read_file(fs, &dir.join(name))? {
                return Ok(Some(Self { content, is_new }));
            }
        }
        Ok(None)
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

    /// Copies the file of one partition directory durably to another. If there is none, `to` loses the id of another log.
    pub(crate) fn copy(fs: &dyn FileSystem, from: &Path, to: &Path) -> Result<()> {
        if let Some(file) = Self::read(fs, from)? {
            return replace_file(fs, &to.join(FILE), &file.content);
        }
        Self::remove_id(fs, to)
    }

    /// Durably removes the file of a partition directory if it has a log id.
    pub(crate) fn remove_id(fs: &dyn FileSystem, to: &Path) -> Result<()> {
        let held = Self::read(fs, to)?.and_then(|file| parse(&file.content).ok());
        if held.is_none_or(|held| held.log_id.is_none()) {
            return Ok(());
        }
        for name in [NEW_FILE, FILE] {
            remove_file_if_exists(fs, &to.join(name))?;
        }
        fs.sync_dir(to)
    }

    /// Makes a change durable that a killed process has begun in the partition directory with these `entries`.
    pub(super) fn finish_change(
        fs: &dyn FileSystem,
        dir: &Path,
        entries: &[DirEntry],
    ) -> Result<()> {
        let has = |name: &str| entries.iter().any(|entry| entry.name == name);
        for marker in [NEW_FILE, FIRST_CHANGE_MARKER] {
            if has(FILE) && has(marker) {
                fs.sync_dir(dir)?;
                remove_file_if_exists(fs, &dir.join(marker))?;
            }
        }
        Ok(())
    }

    /// Stores the file. For a new log the caller syncs the directory afterwards.
    pub(super) fn store(&self, fs: &dyn FileSystem, dir: &Path) -> Result<()> {
        let (path, provisional) = (dir.join(FILE), dir.join(NEW_FILE));
        if !self.is_new {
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
            return remove_file_if_exists(fs, &provisional).map(drop);
        }
        // Written again, because a write-back error of a closed file may never be reported. In place, so that neither
        // a kill nor a full disk loses it.
        let opened = fs.open(&provisional, OpenMode::Create)?;
        opened.write_at(&self.content, 0)?;
        opened.sync()?;
        drop(opened);
        fs.rename(&provisional, &path)
    }
}
