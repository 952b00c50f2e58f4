//! Keeps the inventory of a copy's target. `src/inspect/inventory.rs` has the rules for reading it.
//!
//! The file is renamed durably before the first change, and written after the last one. It lists the logs that this copy has installed,
//! and repeats the earlier entries of the others, so that it never describes a log's loss as its content. Exactly the listed logs have
//! a marker.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::compare::Layout;
use crate::error::Result;
use crate::format::inventory::{FILE, Inventory, Item, MARKER, VOID_FILE};
use crate::format::manifest;
use crate::format::names::{SegmentFile, SegmentFileKind};
use crate::inspect::inventory::{
    DIR_FILES, file_names, has_marker, log_names, measure, measure_from, read,
};
use crate::io::{FileSystem, OpenMode, exists, remove_file_if_exists, replace_file};

/// The files of a log, by name.
pub(super) type Files = BTreeMap<String, Item>;

pub(super) struct Contents {
    fs: Arc<dyn FileSystem>,
    dir: PathBuf,
    /// The logs whose files are known, by the name of their directory.
    logs: BTreeMap<String, Files>,
    /// Whether the directory was a history when the inventory was written.
    pub(super) lists_history: bool,
    is_void: bool,
}

impl Contents {
    /// Reads the entries that are still valid.
    pub(super) fn read(fs: &Arc<dyn FileSystem>, dir: &Path) -> Result<Self> {
        let (mut logs, mut lists_history) = (BTreeMap::new(), false);
        if let Some(Ok(stored)) = read(&**fs, dir)? {
            lists_history = stored.items.contains_key(crate::format::history::FILE);
            for log in log_names(&**fs, dir)? {
                if stored.items.contains_key(&log)
                    && has_marker(&**fs, &dir.join(&log)).unwrap_or(false)
                {
                    let files = stored.files_in(&log);
                    let files = files.map(|(name, item)| (name.to_owned(), item)).collect();
                    logs.insert(log, files);
                }
            }
        }
        Ok(Self {
            fs: Arc::clone(fs),
            dir: dir.to_path_buf(),
            logs,
            lists_history,
            is_void: false,
        })
    }

    /// Must precede each change of a listed file.
    pub(super) fn void(&mut self) -> Result<()> {
        if !self.is_void {
            // This file shows that the directory is a backup while no log has a marker.
            let void = self.dir.join(VOID_FILE);
            match self.fs.rename(&self.dir.join(FILE), &void) {
                Err(e) if e.is_not_found() => drop(self.fs.open(&void, OpenMode::Create)?),
                renamed => renamed?,
            }
            self.fs.sync_dir(&self.dir)?;
            self.is_void = true;
        }
        Ok(())
    }

    /// Must precede each change of a log. Returns the files that it had, if they are known.
    pub(super) fn unlist(&mut self, log: &str) -> Result<Files> {
        self.void()?;
        let files = self.logs.remove(log).unwrap_or_default();
        // Loading the log would remove it too, but with two syncs.
        remove_file_if_exists(&*self.fs, &self.dir.join(log).join(MARKER))?;
        Ok(files)
    }

    /// Lists a log that was installed with this `layout`, and that had the files `earlier`. Its marker must be durable.
    pub(super) fn list(&mut self, log: &str, earlier: &Files, layout: &Layout) -> Result<()> {
        let (fs, dir) = (&*self.fs, self.dir.join(log));
        let mut files = Files::new();
        // The update of a history changes no file of the segments before the one that it continues.
        let continued = layout
            .kept
            .iter()
            .rfind(|base| **base < layout.intact_below);
        let untouched_below = continued.copied().filter(|_| layout.is_history);
        for name in file_names(fs, &dir)? {
            let (path, known) = (dir.join(&name), earlier.get(&name).copied());
            // The comparison with the source has verified the batches that were kept, so they are not read again.
            let kept = SegmentFile::parse(OsStr::new(&name)).filter(|file| {
                let is_records = file.kind == SegmentFileKind::Log;
                is_records && !layout.is_staged(file.offset) || Some(file.offset) < untouched_below
            });
            let kept_bytes = match kept {
                Some(file) if layout.extended == Some(file.offset) => layout.extended_from,
                Some(_) => fs.stat(&path)?.len,
                None => 0,
            };
            let item = match known {
                Some(Item::File { len, crc32c }) if len == kept_bytes => {
                    measure_from(fs, &path, len, crc32c)?
                }
                _ => measure(fs, &path)?,
            };
            // Closing a log does not sync its manifest.
            if name == manifest::FILE && (known != Some(item) || !layout.is_unchanged()) {
                fs.open(&path, OpenMode::ReadWrite)?.sync()?;
            }
            files.insert(name, item);
        }
        self.logs.insert(log.to_owned(), files);
        Ok(())
    }

    /// Writes the file, unless nothing has changed. `unclean` has the partition directories that may have unsynced changes.
    pub(super) fn store(&self, unclean: &BTreeSet<PathBuf>) -> Result<()> {
        if !self.is_void || self.logs.is_empty() {
            return Ok(());
        }
        let (fs, mut inventory) = (&*self.fs, Inventory::default());
        let mut has_unlisted = false;
        for log in log_names(fs, &self.dir)? {
            let dir = self.dir.join(&log);
            if let Some(files) = self.logs.get(&log) {
                for (name, item) in files {
                    inventory.items.insert(format!("{log}/{name}"), *item);
                }
                inventory.items.insert(log, Item::Folder);
                continue;
            }
            has_unlisted = true;
            // With a marker, a restore would ignore the log as one that an earlier backup has left.
            if remove_file_if_exists(fs, &dir.join(MARKER))? || unclean.contains(&dir) {
                fs.sync_dir(&dir)?;
            }
        }
        // An owner could change these files after loading only an unlisted log, and so without removing a marker.
        for name in DIR_FILES.into_iter().filter(|_| !has_unlisted) {
            let path = self.dir.join(name);
            if exists(fs, &path)? {
                inventory.items.insert(name.to_owned(), measure(fs, &path)?);
            }
        }
        replace_file(fs, &self.dir.join(FILE), &inventory.write())?;
        if has_unlisted {
            // Nothing else shows a consumer of such a log that it is part of a backup.
            fs.open(&self.dir.join(VOID_FILE), OpenMode::Create)?;
        }
        Ok(())
    }
}

/// Creates the marker in a partition directory. The caller syncs that.
pub(super) fn create_marker(fs: &dyn FileSystem, dir: &Path) -> Result<()> {
    fs.open(&dir.join(MARKER), OpenMode::Create).map(drop)
}
