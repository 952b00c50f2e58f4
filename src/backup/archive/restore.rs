//! Makes log directories of an archive.
//!
//! Each directory may be a mount point, so everything is staged inside it, in the folder [`RESTORING_DIR`]. While that folder
//! exists, neither klog nor a broker opens the directory. The steps are:
//!
//! 1. The entries are written to `klog.restoring/N`, where N is the number of the archived directory.
//! 2. They are compared with the inventory, and the indexes are built.
//! 3. The inventory is stored in each `klog.restoring`. From then on, the names that it lists belong to the restore.
//! 4. The staged files of all directories are moved into place. Only then is each `klog.restoring` removed.
//!
//! A repeated restore removes what belongs to the earlier one, and starts again. The exception is a restore that was interrupted
//! between two of the last removals: all its files are in place, so the repetition only removes the other folders.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::receive::{Place, Receiver};
use super::{EntryHeader, Summary};
use crate::backup::check_is_local;
use crate::backup::indexes::build_indexes;
use crate::backup::sources::config_of;
use crate::backup::target::STAGED;
use crate::config::Resolved;
use crate::error::{Error, ErrorKind, Result};
use crate::format::checkpoint::{LOG_START_FILE, Offsets, RECOVERY_POINT_FILE};
use crate::format::inventory::{self, Inventory};
use crate::format::manifest;
use crate::format::marker;
use crate::format::names::{RESTORING_DIR, SegmentFile, SegmentFileKind, marked_dir_name};
use crate::format::siblings;
use crate::format::uuid::Uuid;
use crate::inspect::inventory::measure;
use crate::inspect::verify::kraft::BOOTSTRAP;
use crate::inspect::{is_within, lock_dir, pooled, read_offsets};
use crate::io::{
    DirEntry, EntryKind, FileLock, FileSystem, OpenMode, absolute, exists, modes, read_parsed,
    replace_file,
};
use crate::log::Shutdown;
use crate::manager::{BrokerView, StoredTopics, link_siblings, remove_tree};
use crate::segment::sync_if_exists;
use crate::types::{Offset, TopicPartition};

/// A restore that receives the entries of an archive one by one. If it is dropped before [`Self::finish`] has verified them, it
/// frees their space, and leaves the directories marked as unfinished.
pub struct Restore {
    fs: Arc<dyn FileSystem>,
    dirs: Vec<PathBuf>,
    receiver: Receiver,
    phase: Phase,
    locks: Vec<Box<dyn FileLock>>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// Nothing was created, because the number of archived directories is not known yet.
    Waiting,
    Staging,
    /// What is staged was verified, and is being moved.
    Moving,
    /// An earlier restore has moved everything into place.
    Placed,
}

/// What a directory has, apart from files that any empty one may have.
struct Found {
    has_staging: bool,
    /// The inventory of an earlier restore that has begun to move files.
    inventory: Option<Inventory>,
    /// The entries that this inventory lists.
    moved: Vec<OsString>,
    others: Vec<OsString>,
}

impl Restore {
    /// Checks that `dirs` can take a restore. Changes nothing.
    pub fn new(fs: &Arc<dyn FileSystem>, dirs: &[PathBuf]) -> Result<Self> {
        dirs.iter().try_for_each(|dir| check_is_local(dir))?;
        let restore = Self {
            fs: Arc::clone(fs),
            dirs: dirs
                .iter()
                .map(|dir| absolute(dir))
                .collect::<Result<_>>()?,
            receiver: Receiver::default(),
            phase: Phase::Waiting,
            locks: Vec::new(),
        };
        restore.is_placed()?;
        Ok(restore)
    }

    /// Checks the next entry, and stages it.
    pub fn add(&mut self, header: &EntryHeader, content: &mut dyn Read) -> Result<()> {
        let place = self.receiver.place_of(header)?;
        if self.phase == Phase::Waiting && !matches!(place, Place::Root) {
            self.begin()?;
        }
        let (Phase::Staging, Place::Below { dir, path }) = (self.phase, &place) else {
            return self.receiver.read(header, &place, content, None);
        };
        let (fs, path) = (&*self.fs, self.staged(*dir).join(path));
        if exists(fs, &path)? {
            let text = format!(
                "cannot restore {}: the file system does not tell its name from another in the archive; restore to one that is \
                 case-sensitive",
                header.path
            );
            return Err(Error::new(ErrorKind::Unsupported, text).in_file(&path));
        }
        let mode = modes::of_copy_in(fs, &self.dirs[*dir])?;
        if header.kind == EntryKind::Dir {
            fs.create_dir_with_mode(&path, mode)?;
            return self.receiver.read(header, &place, content, None);
        }
        let file = fs.open(&path, OpenMode::Truncate)?;
        // It can hold credentials, and is not in a log's private folder.
        if path.ends_with(BOOTSTRAP) {
            modes::restrict(fs, &path, mode)?;
        }
        self.receiver.read(header, &place, content, Some(&*file))?;
        // Retention uses this time for a segment without timestamps.
        fs.set_modified(&path, header.modified)?;
        file.sync()
    }

    /// The folders that hold the staged logs.
    #[must_use]
    pub fn staged_dirs(&self) -> Vec<PathBuf> {
        (0..self.dirs.len()).map(|dir| self.staged(dir)).collect()
    }

    /// Verifies the archive, builds the indexes and moves everything into place. The damaged logs of an archive are restored as
    /// they were, and reported in the findings.
    pub fn finish(mut self, config: &Resolved) -> Result<Summary> {
        let mut summary = self.receiver.finish(&self.dirs)?;
        let inventory = self.receiver.verified()?;
        if self.phase == Phase::Staging {
            self.complete_staged(inventory, config)?;
            link_siblings(&*self.fs, &self.staged_dirs(), &self.dirs)?;
            self.phase = Phase::Moving;
            for dir in &self.dirs {
                replace_file(&*self.fs, &inventory_file(dir), &inventory.write())?;
            }
            for dir in 0..self.dirs.len() {
                self.move_into_place(dir)?;
            }
        }
        for dir in 0..self.dirs.len() {
            self.check_is_in_place(dir, inventory)?;
        }
        for dir in &self.dirs {
            remove_staging(&*self.fs, dir)?;
            let has = |name: &str| exists(&*self.fs, &dir.join(name));
            if has(crate::format::meta_properties::FILE)? && has("lost+found")? {
                let text = "a broker does not start on a directory with lost+found; remove that folder first";
                summary
                    .findings
                    .push(crate::backup::warning(dir, None, text));
            }
        }
        Ok(summary)
    }

    fn staged(&self, dir: usize) -> PathBuf {
        self.dirs[dir].join(RESTORING_DIR).join(dir.to_string())
    }

    /// Whether an earlier restore has finished only some of the directories. Otherwise fails if one is not empty.
    fn is_placed(&self) -> Result<bool> {
        let mut all = Vec::new();
        for dir in &self.dirs {
            all.push(find(&*self.fs, dir)?);
        }
        let is_finished = |found: &Found| !found.has_staging && !found.others.is_empty();
        let has_moved = |found: &Found| found.inventory.is_some();
        if all.iter().any(is_finished)
            && all.iter().any(has_moved)
            && all
                .iter()
                .all(|found| is_finished(found) || has_moved(found))
        {
            return Ok(true);
        }
        for (dir, found) in self.dirs.iter().zip(&all) {
            if let Some(name) = found.others.iter().min() {
                return Err(not_empty(dir, name));
            }
        }
        Ok(false)
    }

    /// Creates, locks and marks the directories.
    fn begin(&mut self) -> Result<()> {
        self.receiver.check_count(&self.dirs)?;
        let fs = &*Arc::clone(&self.fs);
        for dir in &self.dirs {
            modes::create_private_dir(fs, dir, modes::FOR_USER)?;
        }
        self.check_separate()?;
        for dir in &self.dirs {
            self.locks.push(lock_dir(fs, dir)?);
        }
        if self.is_placed()? {
            self.phase = Phase::Placed;
            return Ok(());
        }
        self.clear()?;
        self.phase = Phase::Staging;
        for (index, dir) in self.dirs.iter().enumerate() {
            modes::create_private_dir(fs, &self.staged(index), modes::FOR_USER)?;
            remove_tree(fs, &scratch_dir(dir))?;
        }
        Ok(())
    }

    fn check_separate(&self) -> Result<()> {
        for (index, dir) in self.dirs.iter().enumerate() {
            for other in &self.dirs[..index] {
                if is_within(&*self.fs, dir, other)? || is_within(&*self.fs, other, dir)? {
                    return Err(Error::invalid_argument(format!(
                        "{} and {} are the same directory, or are nested; use separate directories",
                        other.display(),
                        dir.display()
                    )));
                }
            }
        }
        Ok(())
    }

    /// Removes what a restore has written, and keeps the folders that mark the directories as unfinished.
    fn clear(&self) -> Result<()> {
        let fs = &*self.fs;
        for dir in &self.dirs {
            let (found, folder) = (find(fs, dir)?, dir.join(RESTORING_DIR));
            if !found.has_staging {
                continue;
            }
            // Durably before the inventory, which is the permission to remove them.
            for name in found.moved {
                remove_tree(fs, &dir.join(name))?;
            }
            fs.sync_dir(dir)?;
            for entry in fs.list(&folder)? {
                remove_tree(fs, &folder.join(entry.name))?;
            }
            fs.sync_dir(&folder)?;
        }
        Ok(())
    }

    /// Makes each staged directory a durable log directory. A damaged log gets no indexes, because recovery would change it.
    fn complete_staged(&self, inventory: &Inventory, config: &Resolved) -> Result<()> {
        let (fs, roots) = (pooled(&self.fs), self.staged_dirs());
        let mut topics = StoredTopics::new(BrokerView::read(&*fs, &roots, &config.broker));
        for (index, root) in roots.iter().enumerate() {
            let starts = read_offsets(&*fs, &root.join(LOG_START_FILE))?;
            let ends = read_offsets(&*fs, &root.join(RECOVERY_POINT_FILE))?;
            let mut is_clean = true;
            for partition in self.receiver.logs_of(index) {
                let (folder, dir) = (
                    format!("{index}/{partition}"),
                    root.join(partition.to_string()),
                );
                if inventory.damage.iter().any(|found| found.folder == folder) {
                    is_clean = false;
                } else {
                    let config = config_of(&mut topics, &*fs, &dir, &partition, config)?;
                    let offset = |file: &Offsets| file.get(&partition).copied().unwrap_or_default();
                    let offsets = offset(&starts)..offset(&ends);
                    let snapshots = set_snapshots_aside(&*fs, &dir)?;
                    let from = (Offset::ZERO, Shutdown::Unclean);
                    build_indexes(&fs, &dir, &partition, &config, offsets, from, false)
                        .map_err(|e| e.context(&partition))?;
                    for (aside, path) in snapshots {
                        fs.rename(&aside, &path)?;
                    }
                    // Closing a log does not sync its manifest.
                    sync_if_exists(&*fs, &dir.join(manifest::FILE))?;
                }
                fs.sync_dir(&dir)?;
            }
            if is_clean {
                replace_file(&*fs, &root.join(marker::FILE), &marker::write(-1))?;
            }
            fs.sync_dir(root)?;
        }
        Ok(())
    }

    /// Fails unless a directory has the entries of this archive.
    fn check_is_in_place(&self, index: usize, inventory: &Inventory) -> Result<()> {
        let (fs, dir) = (&*self.fs, &self.dirs[index]);
        let stored = find(fs, dir)?.inventory;
        let mut is_in_place = stored.is_none_or(|stored| stored.write() == inventory.write());
        for name in self.receiver.names_in(index) {
            is_in_place &= exists(fs, &dir.join(name))?;
        }
        // It has the log end offsets, which tell this archive from another of the same directory.
        let ends = inventory
            .items
            .get(&format!("{index}/{RECOVERY_POINT_FILE}"));
        if is_in_place && ends == Some(&measure(fs, &dir.join(RECOVERY_POINT_FILE))?) {
            return Ok(());
        }
        let text = format!(
            "{} has files of another restore; repeat that one with the same archive and the same order of directories, or empty \
             the directories",
            dir.display()
        );
        Err(Error::invalid_argument(text).in_file(dir))
    }

    fn move_into_place(&self, index: usize) -> Result<()> {
        let (fs, dir, staged) = (&*self.fs, &self.dirs[index], self.staged(index));
        for entry in fs.list(&staged)? {
            fs.rename(&staged.join(&entry.name), &dir.join(&entry.name))?;
        }
        fs.sync_dir(dir)?;
        fs.sync_dir(&staged)
    }
}

impl Drop for Restore {
    fn drop(&mut self) {
        if self.phase == Phase::Staging {
            // The next restore removes whatever is left.
            let _ = self.clear();
        }
    }
}

fn inventory_file(dir: &Path) -> PathBuf {
    dir.join(RESTORING_DIR).join(inventory::FILE)
}

/// Where the staging folder is while it is removed. Any load deletes a directory of this name.
fn scratch_dir(dir: &Path) -> PathBuf {
    let name = TopicPartition::new(RESTORING_DIR, 0);
    dir.join(marked_dir_name(&name, Uuid::ZERO, "delete"))
}

/// Ends the restore of a directory in one step.
fn remove_staging(fs: &dyn FileSystem, dir: &Path) -> Result<()> {
    if exists(fs, &dir.join(RESTORING_DIR))? {
        fs.rename(&dir.join(RESTORING_DIR), &scratch_dir(dir))?;
    }
    fs.sync_dir(dir)?;
    remove_tree(fs, &scratch_dir(dir))
}

fn find(fs: &dyn FileSystem, dir: &Path) -> Result<Found> {
    let entries = match fs.list(dir) {
        Err(e) if e.is_not_found() => Vec::new(),
        entries => entries?,
    };
    let has_staging = entries.iter().any(|entry| entry.name == RESTORING_DIR);
    let stored = read_parsed(fs, &inventory_file(dir), u64::MAX, Inventory::parse)?;
    let inventory = stored.and_then(Result::ok);
    let mut listed = BTreeSet::new();
    if let Some(inventory) = &inventory {
        let paths = inventory.items.keys();
        listed.extend(paths.filter_map(|path| path.split('/').nth(1)));
        listed.extend([marker::FILE, siblings::FILE]);
    }
    let (mut moved, mut others) = (Vec::new(), Vec::new());
    for DirEntry { name, .. } in entries {
        let is_ignored = [RESTORING_DIR, "lost+found", ".lock"]
            .iter()
            .any(|own| name == *own);
        if name.to_str().is_some_and(|name| listed.contains(name)) {
            moved.push(name);
        } else if !is_ignored && dir.join(&name) != scratch_dir(dir) {
            others.push(name);
        }
    }
    Ok(Found {
        has_staging,
        inventory,
        moved,
        others,
    })
}

fn not_empty(dir: &Path, name: &OsString) -> Error {
    let text = format!(
        "{} is not empty: it has {}; restore to a new or empty directory, or move its content away first",
        dir.display(),
        name.display()
    );
    Error::invalid_argument(text).in_file(dir)
}

/// Renames the archived producer snapshots, and returns each new name with the old one. Recovery would replace them with its
/// own, which lack the producers whose batches were deleted.
fn set_snapshots_aside(fs: &dyn FileSystem, dir: &Path) -> Result<Vec<(PathBuf, PathBuf)>> {
    let mut renamed = Vec::new();
    for entry in fs.list(dir)? {
        if let Some(file) = SegmentFile::parse(&entry.name)
            && file == SegmentFile::live(file.offset, SegmentFileKind::Snapshot)
        {
            let path = dir.join(entry.name);
            let aside = path.with_added_extension(STAGED);
            fs.rename(&path, &aside)?;
            renamed.push((aside, path));
        }
    }
    Ok(renamed)
}
