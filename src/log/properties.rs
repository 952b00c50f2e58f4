//! Reads and writes a log's `klog.properties`.
//!
//! Creating a log costs no sync: the file is written under a provisional name, and the first flush syncs and renames it
//! before it syncs any record. Later changes replace the file atomically.

use std::path::Path;

use crate::error::Result;
use crate::format::log_properties::{FILE, NEW_FILE};
use crate::io::{FileSystem, OpenMode, read_file, remove_file_if_exists, replace_file};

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
        for (name, is_new) in [(FILE, false), (NEW_FILE, true)] {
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

    /// Copies the file of one partition directory, if it has one, durably to another.
    pub(crate) fn copy(fs: &dyn FileSystem, from: &Path, to: &Path) -> Result<()> {
        match Self::read(fs, from)? {
            Some(file) => replace_file(fs, &to.join(FILE), &file.content),
            None => Ok(()),
        }
    }

    /// Stores the file. For a new log the caller syncs the directory afterwards.
    pub(super) fn store(&self, fs: &dyn FileSystem, dir: &Path) -> Result<()> {
        let (path, provisional) = (dir.join(FILE), dir.join(NEW_FILE));
        if !self.is_new {
            replace_file(fs, &path, &self.content)?;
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
