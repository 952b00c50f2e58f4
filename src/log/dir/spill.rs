//! Keeps derived files in memory while the disk has no space for them.
//!
//! Indexes, producer snapshots and the leader epoch file can be rebuilt from the segments, yet loading and retention write them before
//! any space is freed. Inside [`allow`], if the disk has no space for such a *derived* file, the file is *spilled*: [`SpillFs`] serves it
//! from memory until [`SpillFs::write_out`] succeeds.
//!
//! Three rules make a crash in between safe:
//! 1. A log with spilled files accepts no appends, and its checkpointed recovery point does not advance.
//! 2. No partial file stays on the disk. The leader epoch file keeps its previous content.
//! 3. While any index of a segment is spilled, so is its offset index. Both Kafka and klog run recovery on a segment that has no
//!    offset index, which rebuilds all its indexes.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::os::fd::RawFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use delegate::delegate;

use super::DirHealth;
use crate::error::Result;
use crate::format::epoch_checkpoint;
use crate::format::names::{FileState, SegmentFile, SegmentFileKind};
use crate::io::sync::Mutex;
use crate::io::{
    DirEntry, EntryKind, File, FileIdentity, FileLock, FileSystem, OpenMode, Spaces, Stat,
    remove_file_if_exists, replace_file,
};
use crate::types::{TimestampMs, to_usize};

thread_local! {
    /// `None` outside [`allow`]. Inside it, whether a file has been spilled. The permission is per thread, because a concurrent append
    /// must fail on a full disk, not spill.
    static HAS_SPILLED: Cell<Option<bool>> = const { Cell::new(None) };
}

/// Runs `work`, and allows this thread to spill files meanwhile.
pub(crate) fn allow<T>(work: impl FnOnce() -> T) -> T {
    struct Restore(Option<bool>);
    impl Drop for Restore {
        fn drop(&mut self) {
            HAS_SPILLED.set(self.0);
        }
    }
    let _restore = Restore(HAS_SPILLED.replace(Some(false)));
    work()
}

/// Whether this thread is inside [`allow`].
pub(crate) fn is_allowed() -> bool {
    HAS_SPILLED.get().is_some()
}

/// Whether this thread has spilled a file in its current call of [`allow`].
pub(crate) fn has_spilled() -> bool {
    HAS_SPILLED.get() == Some(true)
}

/// Returns the kind of a live segment file or producer snapshot, and `None` for any other path.
fn kind_of(path: &Path) -> Option<SegmentFileKind> {
    let file = SegmentFile::parse(path.file_name()?)?;
    (file.state == FileState::Live).then_some(file.kind)
}

/// Whether the file can be rebuilt from the segments. That includes the temporary copy of the leader epoch file.
fn is_derived(path: &Path) -> bool {
    match kind_of(path) {
        Some(kind) => kind != SegmentFileKind::Log,
        None => path.file_stem() == Some(epoch_checkpoint::FILE.as_ref()),
    }
}

/// The spilled files of all logs of a manager.
#[derive(Debug, Default)]
pub(super) struct SpilledFiles {
    files: Mutex<Files>,
    /// Whether `files` has any entry. The usual case, with none, then needs no lock.
    any: AtomicBool,
}

type Files = BTreeMap<PathBuf, Arc<MemoryFile>>;

impl SpilledFiles {
    fn is_empty(&self) -> bool {
        !self.any.load(Ordering::SeqCst)
    }

    /// Runs `change` on the files, and keeps `any` up to date.
    fn change<T>(&self, change: impl FnOnce(&mut Files) -> T) -> T {
        let mut files = self.files.lock();
        let result = change(&mut files);
        self.any.store(!files.is_empty(), Ordering::SeqCst);
        result
    }

    fn get(&self, path: &Path) -> Option<Arc<MemoryFile>> {
        if self.is_empty() {
            return None;
        }
        self.files.lock().get(path).cloned()
    }

    /// Removes and returns a spilled file.
    fn take(&self, path: &Path) -> Option<Arc<MemoryFile>> {
        // `get` avoids the lock in the usual case that nothing is spilled.
        self.get(path)?;
        self.change(|files| files.remove(path))
    }

    /// Returns the paths of the spilled files in a partition directory, in sorted order.
    fn paths_in(&self, dir: &Path) -> Vec<PathBuf> {
        if self.is_empty() {
            return Vec::new();
        }
        let files = self.files.lock();
        let paths = files.range(dir.to_path_buf()..).map(|(path, _)| path);
        let below = paths.take_while(|path| path.starts_with(dir));
        below
            .filter(|path| path.parent() == Some(dir))
            .cloned()
            .collect()
    }
}

/// The file system that a log uses. It shows the spilled files as if they were on the disk.
#[derive(Clone, Debug)]
pub(crate) struct SpillFs {
    disk: Arc<dyn FileSystem>,
    spilled: Arc<SpilledFiles>,
    /// The accounting of free space for the manager's directories.
    spaces: Arc<Spaces>,
}

impl SpillFs {
    /// Creates the file system for the log in `dir`. The spilled files of an earlier log in that directory are discarded.
    pub(crate) fn new(disk: Arc<dyn FileSystem>, health: &DirHealth, dir: &Path) -> Self {
        let spilled = Arc::clone(&health.shared.spilled);
        let spaces = Arc::clone(health.shared.spaces());
        let fs = Self {
            disk,
            spilled,
            spaces,
        };
        fs.discard(dir);
        fs
    }

    /// Returns the underlying file system, which does not show the spilled files.
    pub(crate) fn disk(&self) -> &dyn FileSystem {
        &*self.disk
    }

    /// Whether any log of the manager has spilled files.
    pub(crate) fn has_any(&self) -> bool {
        !self.spilled.is_empty()
    }

    pub(crate) fn has_files_in(&self, dir: &Path) -> bool {
        !self.spilled.paths_in(dir).is_empty()
    }

    /// Forgets the spilled files of a partition directory.
    pub(crate) fn discard(&self, dir: &Path) {
        for path in self.spilled.paths_in(dir) {
            self.spilled.take(&path);
        }
    }

    /// Writes the spilled files of a partition directory durably. The caller holds the log's append lock.
    pub(crate) fn write_out(&self, dir: &Path) -> Result<()> {
        let mut paths = self.spilled.paths_in(dir);
        paths.sort_by_key(|path| match kind_of(path) {
            // Offset indexes follow the other indexes (rule 3). Snapshots come last, because a missing snapshot costs the least.
            Some(SegmentFileKind::Snapshot) => 2,
            Some(SegmentFileKind::OffsetIndex) => 1,
            _ => 0,
        });
        for path in paths {
            let Some(file) = self.spilled.get(&path) else {
                continue;
            };
            let content = file.0.lock();
            // The only spilled file without a kind is the leader epoch file. It still has its previous content on the disk, so it is
            // replaced atomically. The others are written in place, and removed after a failure (rule 2).
            if kind_of(&path).is_none() {
                replace_file(&*self.disk, &path, &content)?;
            } else {
                self.disk
                    .open(&path, OpenMode::Truncate)
                    .and_then(|file| file.write_at(&content, 0).and_then(|()| file.sync()))
                    .and_then(|()| self.disk.sync_dir(dir))
                    .inspect_err(|_| drop(self.disk.remove_file(&path)))?;
            }
            self.spilled.take(&path);
        }
        Ok(())
    }

    /// Moves a derived file from the disk into memory. A missing file becomes an empty one.
    pub(crate) fn spill(&self, path: &Path) -> Result<Arc<dyn File>> {
        debug_assert!(
            is_derived(path),
            "only a file that can be rebuilt may be spilled"
        );
        if let Some(file) = self.spilled.get(path) {
            return Ok(file);
        }
        if matches!(
            kind_of(path),
            Some(SegmentFileKind::TimeIndex | SegmentFileKind::TxnIndex)
        ) {
            // Rule 3: the offset index leaves the disk first.
            self.spill(&path.with_extension("index"))?;
        }
        let mut content = Vec::new();
        match self.disk.open(path, OpenMode::Read) {
            Ok(file) => {
                content = vec![0; to_usize(file.len()?)];
                file.read_at(&mut content, 0)?;
            }
            Err(e) if e.is_not_found() => {}
            Err(e) => return Err(e),
        }
        let file = Arc::new(MemoryFile(Mutex::new(content)));
        self.spilled
            .change(|files| files.insert(path.to_path_buf(), Arc::clone(&file)));
        // For `has_spilled`. Outside `allow`, the value stays `None`.
        HAS_SPILLED.set(HAS_SPILLED.get().map(|_| true));
        if remove_file_if_exists(&*self.disk, path)?
            && let Some(dir) = path.parent()
        {
            self.disk.sync_dir(dir)?;
        }
        Ok(file)
    }
}

impl FileSystem for SpillFs {
    delegate! {
        to self.disk {
            fn create_dir(&self, path: &Path) -> Result<()>;
            fn canonicalize(&self, path: &Path) -> Result<PathBuf>;
            fn exchange(&self, one: &Path, other: &Path) -> Result<bool>;
            fn remove_dir(&self, path: &Path) -> Result<()>;
            fn sync_dir(&self, dir: &Path) -> Result<()>;
            fn set_modified(&self, path: &Path, time: TimestampMs) -> Result<()>;
            fn lock(&self, path: &Path) -> Result<Option<Box<dyn FileLock>>>;
            fn is_locked(&self, path: &Path) -> Result<bool>;
            fn permissions(&self, path: &Path) -> Result<Option<crate::io::Permissions>>;
            fn set_mode(&self, path: &Path, mode: u32) -> Result<()>;
        }
    }

    fn open(&self, path: &Path, mode: OpenMode) -> Result<Arc<dyn File>> {
        let file = match self.spilled.get(path) {
            Some(file) => file,
            // A file is spilled only when it is written, and only inside `allow`.
            None if mode == OpenMode::Read || !is_allowed() => return self.disk.open(path, mode),
            // This file cannot be rebuilt, so it must be on the disk.
            None if !is_derived(path) => {
                let is_new_segment =
                    || kind_of(path) == Some(SegmentFileKind::Log) && self.disk.stat(path).is_err();
                return match self.disk.open(path, mode) {
                    // A new segment may use the reserved space, because retention can delete the active segment only once it has a
                    // successor.
                    Err(e) if e.is_no_space() && is_new_segment() => {
                        self.spaces.essential(|| self.disk.open(path, mode))
                    }
                    opened => opened,
                };
            }
            // A derived file is spilled now if it cannot be created, or later if a write finds the disk full.
            None => match self.disk.open(path, mode) {
                Ok(file) => {
                    return Ok(Arc::new(SpillingFile {
                        fs: self.clone(),
                        path: path.to_path_buf(),
                        file: Mutex::new(file),
                    }));
                }
                Err(e) if e.is_no_space() => self.spill(path)?,
                Err(e) => return Err(e),
            },
        };
        if mode.truncates() {
            file.set_len(0)?;
        }
        Ok(file)
    }

    fn list(&self, dir: &Path) -> Result<Vec<DirEntry>> {
        let spilled = self.spilled.paths_in(dir);
        let names: Vec<_> = spilled.iter().filter_map(|path| path.file_name()).collect();
        debug_assert!(names.is_sorted(), "the binary search needs sorted names");
        let mut entries = self.disk.list(dir)?;
        entries.retain(|entry| names.binary_search(&&*entry.name).is_err());
        entries.extend(names.into_iter().map(|name| DirEntry {
            name: name.to_owned(),
            kind: EntryKind::File,
        }));
        Ok(entries)
    }

    fn stat(&self, path: &Path) -> Result<Stat> {
        let Some(file) = self.spilled.get(path) else {
            return self.disk.stat(path);
        };
        Ok(Stat {
            kind: EntryKind::File,
            len: file.len()?,
            allocated: 0,
            modified: TimestampMs(0),
            identity: file.identity()?,
        })
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<()> {
        match self.spilled.take(from) {
            // A spilled file stays in memory under its new name, as when the temporary leader epoch file replaces the real one.
            Some(file) if is_derived(to) && from.parent() == to.parent() => {
                self.spilled
                    .change(|files| files.insert(to.to_path_buf(), file));
            }
            // The file is renamed away with its segment, as in a deletion, so it never needs to be written.
            Some(_) => {}
            None => {
                self.disk.rename(from, to)?;
                // A spilled file of that name would hide the renamed one.
                self.spilled.take(to);
            }
        }
        Ok(())
    }

    fn remove_file(&self, path: &Path) -> Result<()> {
        match self.spilled.take(path) {
            Some(_) => remove_file_if_exists(&*self.disk, path).map(drop),
            None => self.disk.remove_file(path),
        }
    }
}

/// A derived file that is being written to the disk, and is spilled if the disk runs out of space.
#[derive(Debug)]
struct SpillingFile {
    fs: SpillFs,
    path: PathBuf,
    file: Mutex<Arc<dyn File>>,
}

impl SpillingFile {
    /// Applies `change` to the file. If the disk is full, spills the file and applies `change` again, in memory.
    fn change(&self, change: impl Fn(&dyn File) -> Result<()>) -> Result<()> {
        let mut file = self.file.lock();
        match change(&**file) {
            Err(e) if e.is_no_space() => {
                *file = self.fs.spill(&self.path)?;
                change(&**file)
            }
            outcome => outcome,
        }
    }
}

impl File for SpillingFile {
    fn read_at(&self, buf: &mut [u8], position: u64) -> Result<usize> {
        self.file.lock().read_at(buf, position)
    }

    fn write_at(&self, buf: &[u8], position: u64) -> Result<()> {
        self.change(|file| file.write_at(buf, position))
    }

    fn len(&self) -> Result<u64> {
        self.file.lock().len()
    }

    fn identity(&self) -> Result<FileIdentity> {
        self.file.lock().identity()
    }

    fn set_len(&self, len: u64) -> Result<()> {
        self.change(|file| file.set_len(len))
    }

    fn sync(&self) -> Result<()> {
        self.file.lock().sync()
    }

    fn raw_fd(&self) -> Option<RawFd> {
        None
    }
}

/// The content of a spilled file.
#[derive(Debug)]
struct MemoryFile(Mutex<Vec<u8>>);

impl File for MemoryFile {
    fn read_at(&self, buf: &mut [u8], position: u64) -> Result<usize> {
        let content = self.0.lock();
        let rest = content.get(to_usize(position)..).unwrap_or_default();
        let count = rest.len().min(buf.len());
        buf[..count].copy_from_slice(&rest[..count]);
        Ok(count)
    }

    fn write_at(&self, buf: &[u8], position: u64) -> Result<()> {
        let mut content = self.0.lock();
        let range = to_usize(position)..to_usize(position) + buf.len();
        if content.len() < range.end {
            content.resize(range.end, 0);
        }
        content[range].copy_from_slice(buf);
        Ok(())
    }

    fn len(&self) -> Result<u64> {
        Ok(self.0.lock().len() as u64)
    }

    fn identity(&self) -> Result<FileIdentity> {
        // No real file has this device number, and the address distinguishes the spilled files.
        Ok(FileIdentity {
            device: u64::MAX,
            inode: std::ptr::from_ref(self) as u64,
            born_ns: 0,
        })
    }

    fn set_len(&self, len: u64) -> Result<()> {
        let mut content = self.0.lock();
        content.resize(to_usize(len), 0);
        // Release the memory after a trim: a killed broker leaves its indexes at their preallocated size.
        content.shrink_to_fit();
        Ok(())
    }

    fn sync(&self) -> Result<()> {
        Ok(())
    }

    fn raw_fd(&self) -> Option<RawFd> {
        None
    }
}
