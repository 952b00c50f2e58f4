//! A disk in memory that behaves as badly as a real one may.
//!
//! It knows which bytes and which names were synced. It can cut the power (what was not synced is kept, dropped or torn,
//! by seed), fail any operation with any errno, fill up, and it counts what is done to it. All crash tests of klog run
//! on it, and programs that embed klog can run theirs (feature `sim`).
//!
//! The model of a power cut is deliberately harsher than one file system's: unsynced writes of a file survive or not one
//! by one, in units of a sector; unsynced changes of a directory survive or not one by one, a rename as a whole. A sync
//! of a file makes its content and length durable, not its name. Implements design.md and durability.md.
//!
//! As on Linux, the writes that a failed sync covered stay readable but never reach the disk, even if a later sync succeeds;
//! and a removed file occupies its space until it is closed.

mod disk;
mod lock;
pub(super) mod power;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::os::fd::RawFd;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::{
    DirEntry, EntryKind, File, FileIdentity, FileLock, FileSystem, Mapping, OpenMode, Stat,
};
use crate::error::{Error, Result};
use crate::io::sync::Mutex;
use crate::types::{TimestampMs, to_usize};
use disk::{Disk, Ino};

/// What is done to the disk, as it is counted, failed and traced.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum OpKind {
    /// A file is opened without being made.
    Open,
    /// A file is made, or emptied on opening.
    Create,
    /// Bytes are read.
    Read,
    /// Bytes are written.
    Write,
    /// A file is cut or extended.
    SetLen,
    /// A file is synced.
    Sync,
    /// A directory is made.
    CreateDir,
    /// A name is changed.
    Rename,
    /// A file or directory is removed.
    Remove,
    /// A directory is synced.
    SyncDir,
    /// A directory is listed, or a path looked up.
    Look,
}

impl OpKind {
    /// Whether it changes what the disk holds or what is durable.
    #[must_use]
    pub fn is_change(self) -> bool {
        !matches!(self, Self::Open | Self::Read | Self::Look)
    }
}

/// One operation as [`SimFs::trace`] lists it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Op {
    /// What was done.
    pub kind: OpKind,
    /// To which file or directory.
    pub path: PathBuf,
    /// How many bytes were read or written.
    pub bytes: usize,
}

/// A failure to come.
#[derive(Clone)]
pub struct Fault {
    /// Which operations count; all of them when `None`.
    pub kind: Option<OpKind>,
    /// Which paths count: those that contain this text.
    pub path_part: String,
    /// How many matching operations still succeed before.
    pub skip: u64,
    /// How many fail then; `u64::MAX` for ever.
    pub times: u64,
    /// The error number.
    pub errno: i32,
    /// Of a failing write, how many bytes are stored all the same.
    pub stored_bytes: usize,
}

impl Fault {
    /// The next operation of `kind` on a path with `path_part` fails once with `errno`.
    #[must_use]
    pub fn once(kind: OpKind, path_part: &str, errno: i32) -> Self {
        Self {
            kind: Some(kind),
            path_part: path_part.to_owned(),
            skip: 0,
            times: 1,
            errno,
            stored_bytes: 0,
        }
    }
}

/// How often each thing was done.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    /// Operations that change something ([`OpKind::is_change`]).
    pub changes: u64,
    /// Reads of bytes, and the bytes.
    pub reads: u64,
    /// Bytes read.
    pub bytes_read: u64,
    /// Writes of bytes.
    pub writes: u64,
    /// Bytes written.
    pub bytes_written: u64,
    /// Syncs of files.
    pub syncs: u64,
    /// Syncs of directories.
    pub dir_syncs: u64,
}

/// The simulated file system. Clones share one disk.
#[derive(Clone)]
pub struct SimFs {
    shared: Arc<Mutex<Shared>>,
}

struct Shared {
    disk: Disk,
    counts: Counts,
    faults: Vec<Fault>,
    /// The most bytes that the files below a directory may have.
    capacities: BTreeMap<PathBuf, u64>,
    capacity_inodes: usize,
    volume: Option<super::Volume>,
    /// How often each file is open, and the path under which it was first opened.
    open: BTreeMap<Ino, (usize, PathBuf)>,
    failed_syncs: Vec<PathBuf>,
    refused_writes: u64,
    powered: bool,
    trace: Option<Vec<Op>>,
    snapshots: Option<Vec<Disk>>,
    all_pinned: bool,
}

impl fmt::Debug for SimFs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SimFs").finish_non_exhaustive()
    }
}

impl Default for SimFs {
    fn default() -> Self {
        Self::new()
    }
}

impl SimFs {
    /// An empty disk with a root directory.
    #[must_use]
    pub fn new() -> Self {
        Self::on(Disk::new())
    }

    fn on(disk: Disk) -> Self {
        let shared = Shared {
            disk,
            counts: Counts::default(),
            faults: Vec::new(),
            capacities: BTreeMap::new(),
            capacity_inodes: usize::MAX,
            volume: None,
            open: BTreeMap::new(),
            failed_syncs: Vec::new(),
            refused_writes: 0,
            powered: true,
            trace: None,
            snapshots: None,
            all_pinned: false,
        };
        Self {
            shared: Arc::new(Mutex::new(shared)),
        }
    }

    /// The disk as it is found after the power failed now and came back. What was synced is there; what was not is
    /// kept, dropped or torn as `seed` decides. This disk goes on as if nothing had happened.
    #[must_use]
    pub fn after_power_cut(&self, seed: u64) -> Self {
        Self::on(power::cut(&self.shared.lock().disk, seed))
    }

    /// The disk as a process finds it that starts after this one was killed: everything written is there.
    #[must_use]
    pub fn after_kill(&self) -> Self {
        Self::on(self.shared.lock().disk.without_locks())
    }

    /// Makes everything durable that the disk holds, as `sync(1)` does.
    pub fn sync_all(&self) {
        self.shared.lock().disk.sync_all();
    }

    /// Sets the time that files get, in milliseconds. It starts at 0, and each change advances it by one.
    pub fn set_time(&self, now_ms: i64) {
        self.shared.lock().disk.set_time(now_ms);
    }

    /// From now on the state of the disk before each change is kept; [`Self::take_moments`] gives them.
    pub fn record_moments(&self) {
        self.shared.lock().snapshots = Some(Vec::new());
    }

    /// The disk as it was before each change since [`Self::record_moments`], and as it is now: every moment at which
    /// the power can fail.
    #[must_use]
    pub fn take_moments(&self) -> Vec<Self> {
        let mut shared = self.shared.lock();
        let mut moments = shared.snapshots.take().unwrap_or_default();
        moments.push(shared.disk.clone());
        moments.into_iter().map(Self::on).collect()
    }

    /// From now on somebody is taken to hold all bytes of every file ([`File::is_pinned_beyond`]).
    pub fn pin_everything(&self) {
        self.shared.lock().all_pinned = true;
    }

    /// Ends [`Self::pin_everything`].
    pub fn unpin_everything(&self) {
        self.shared.lock().all_pinned = false;
    }

    /// Adds a failure to come.
    pub fn inject(&self, fault: Fault) {
        self.shared.lock().faults.push(fault);
    }

    /// Forgets the failures to come.
    pub fn clear_faults(&self) {
        self.shared.lock().faults.clear();
    }

    /// How many bytes all files together may have; writes beyond it store what fits and fail with ENOSPC.
    pub fn set_capacity(&self, bytes: u64) {
        self.set_capacity_below(Path::new("/"), bytes);
    }

    /// As [`Self::set_capacity`], for the files below `dir`, as if a volume were mounted there.
    pub fn set_capacity_below(&self, dir: &Path, bytes: u64) {
        let capacities = &mut self.shared.lock().capacities;
        if bytes == u64::MAX {
            capacities.remove(dir);
        } else {
            capacities.insert(dir.to_path_buf(), bytes);
        }
    }

    /// Sets what [`FileSystem::volume`] reports, so that log directories keep a reserve. It limits nothing.
    pub fn set_volume(&self, volume: super::Volume) {
        self.shared.lock().volume = Some(volume);
    }

    /// The bytes that the files below `dir` occupy, including removed files that are still open.
    #[must_use]
    pub fn bytes_used_below(&self, dir: &Path) -> u64 {
        self.shared.lock().bytes_used_below(dir)
    }

    /// The open files, by the path under which each was first opened.
    #[must_use]
    pub fn open_files(&self) -> Vec<PathBuf> {
        let shared = self.shared.lock();
        shared.open.values().map(|(_, path)| path.clone()).collect()
    }

    /// Leaves space for `count` more files or directories; creating another fails with ENOSPC.
    pub fn set_free_inodes(&self, count: usize) {
        let mut shared = self.shared.lock();
        shared.capacity_inodes = shared.allocated().len().saturating_add(count);
    }

    /// The files whose sync has failed. They have lost the writes that were not synced before, even without a power cut.
    #[must_use]
    pub fn failed_syncs(&self) -> Vec<PathBuf> {
        self.shared.lock().failed_syncs.clone()
    }

    /// How many writes have failed because a capacity was reached.
    #[must_use]
    pub fn refused_writes(&self) -> u64 {
        self.shared.lock().refused_writes
    }

    /// The bytes of the files that have a name below `dir`, each rounded up to whole blocks.
    #[must_use]
    pub fn disk_usage(&self, dir: &Path, block_bytes: u64) -> u64 {
        let disk = &self.shared.lock().disk;
        let bytes = |ino| (disk.content(ino).len() as u64).next_multiple_of(block_bytes);
        disk.inodes_below(dir).into_iter().map(bytes).sum()
    }

    /// What was done so far.
    #[must_use]
    pub fn counts(&self) -> Counts {
        self.shared.lock().counts.clone()
    }

    /// From now on operations are listed.
    pub fn start_trace(&self) {
        self.shared.lock().trace = Some(Vec::new());
    }

    /// The operations since [`Self::start_trace`].
    #[must_use]
    pub fn trace(&self) -> Vec<Op> {
        self.shared.lock().trace.clone().unwrap_or_default()
    }

    /// All files below `dir` with their content, by path; for comparing.
    #[must_use]
    pub fn files_below(&self, dir: &Path) -> Vec<(PathBuf, Vec<u8>)> {
        self.shared.lock().disk.files_below(dir)
    }
}

impl Shared {
    /// The inodes that have a name or are open.
    fn allocated(&self) -> BTreeSet<Ino> {
        let mut inodes = self.disk.named();
        inodes.extend(self.open.keys());
        inodes
    }

    fn bytes_used_below(&self, dir: &Path) -> u64 {
        let mut inodes = self.disk.inodes_below(dir);
        let open = self.open.iter().filter(|(_, (_, at))| at.starts_with(dir));
        inodes.extend(open.map(|(ino, _)| ino));
        let len = |ino| self.disk.content(ino).len() as u64;
        inodes.into_iter().map(len).sum()
    }

    /// How many bytes the file at `path` may grow.
    fn bytes_free_for(&self, path: &Path) -> u64 {
        let path = Path::new("/").join(path);
        let volumes = self.capacities.iter();
        volumes
            .filter(|(dir, _)| path.starts_with(dir))
            .map(|(dir, capacity)| capacity.saturating_sub(self.bytes_used_below(dir)))
            .min()
            .unwrap_or(u64::MAX)
    }

    fn check_free_inode(&self, path: &Path) -> Result<()> {
        if self.capacity_inodes < usize::MAX && self.allocated().len() >= self.capacity_inodes {
            return Err(os_error("create", path, libc::ENOSPC));
        }
        Ok(())
    }

    /// Counts an operation and lets it fail if it is due to; a failing write says how many bytes it stores first.
    fn before(
        &mut self,
        kind: OpKind,
        path: &Path,
        bytes: usize,
    ) -> std::result::Result<(), (Error, usize)> {
        if !self.powered {
            return Err((os_error("use", path, libc::EIO), 0));
        }
        if kind.is_change() {
            if let Some(snapshots) = &mut self.snapshots {
                snapshots.push(self.disk.clone());
            }
            self.counts.changes += 1;
        }
        match kind {
            OpKind::Read => {
                self.counts.reads += 1;
                self.counts.bytes_read += bytes as u64;
            }
            OpKind::Write => {
                self.counts.writes += 1;
                self.counts.bytes_written += bytes as u64;
            }
            OpKind::Sync => self.counts.syncs += 1,
            OpKind::SyncDir => self.counts.dir_syncs += 1,
            _ => {}
        }
        if let Some(trace) = &mut self.trace {
            trace.push(Op {
                kind,
                path: path.to_path_buf(),
                bytes,
            });
        }
        for fault in &mut self.faults {
            let matches = fault.kind.is_none_or(|k| k == kind)
                && path.to_string_lossy().contains(&fault.path_part)
                && fault.times > 0;
            if !matches {
                continue;
            }
            if fault.skip > 0 {
                fault.skip -= 1;
                continue;
            }
            fault.times = if fault.times == u64::MAX {
                u64::MAX
            } else {
                fault.times - 1
            };
            let opens =
                kind == OpKind::SyncDir && matches!(fault.errno, libc::EMFILE | libc::ENFILE);
            let error = match kind {
                // A directory is opened to be synced, and that alone can lack descriptors.
                OpKind::Sync | OpKind::SyncDir if !opens => {
                    Error::from_sync(path, &std::io::Error::from_raw_os_error(fault.errno))
                }
                OpKind::Read => os_error("read", path, fault.errno),
                _ => os_error("use", path, fault.errno),
            };
            return Err((error, fault.stored_bytes.min(bytes)));
        }
        Ok(())
    }

    fn check(&mut self, kind: OpKind, path: &Path) -> Result<()> {
        self.before(kind, path, 0).map_err(|(error, _)| error)
    }
}

fn os_error(action: &str, path: &Path, errno: i32) -> Error {
    Error::from_io(action, path, &std::io::Error::from_raw_os_error(errno))
}

impl FileSystem for SimFs {
    fn free_bytes(&self, dir: &Path) -> Option<u64> {
        Some(self.shared.lock().bytes_free_for(dir)).filter(|free| *free < u64::MAX)
    }

    fn volume(&self, _dir: &Path) -> Option<super::Volume> {
        self.shared.lock().volume
    }

    fn open(&self, path: &Path, mode: OpenMode) -> Result<Arc<dyn File>> {
        let mut shared = self.shared.lock();
        let existing = shared.disk.lookup(path);
        let changes = match (existing, mode) {
            (_, OpenMode::Truncate | OpenMode::Repair) | (None, OpenMode::Create) => OpKind::Create,
            _ => OpKind::Open,
        };
        shared.check(changes, path)?;
        if existing.is_none() && changes == OpKind::Create {
            shared.check_free_inode(path)?;
        }
        let ino = match existing {
            Some(ino) if shared.disk.is_dir(ino) => {
                return Err(os_error("open", path, libc::EISDIR));
            }
            Some(ino) => {
                if mode.truncates() {
                    shared.disk.set_len(ino, 0);
                }
                ino
            }
            None if changes == OpKind::Create => shared
                .disk
                .create_file(path)
                .map_err(|errno| os_error("create", path, errno))?,
            None => return Err(os_error("open", path, libc::ENOENT)),
        };
        let first = || (0, Path::new("/").join(path));
        shared.open.entry(ino).or_insert_with(first).0 += 1;
        Ok(Arc::new(SimFile {
            fs: self.clone(),
            ino,
            path: path.to_path_buf(),
        }))
    }

    fn create_dir(&self, path: &Path) -> Result<()> {
        let mut shared = self.shared.lock();
        if shared
            .disk
            .lookup(path)
            .is_some_and(|ino| shared.disk.is_dir(ino))
        {
            return Ok(());
        }
        shared.check(OpKind::CreateDir, path)?;
        shared.check_free_inode(path)?;
        shared
            .disk
            .create_dir(path)
            .map_err(|errno| os_error("create directory", path, errno))
    }

    fn list(&self, dir: &Path) -> Result<Vec<DirEntry>> {
        let mut shared = self.shared.lock();
        shared.check(OpKind::Look, dir)?;
        shared
            .disk
            .list(dir)
            .map_err(|errno| os_error("list", dir, errno))
    }

    fn stat(&self, path: &Path) -> Result<Stat> {
        let mut shared = self.shared.lock();
        shared.check(OpKind::Look, path)?;
        let ino = shared
            .disk
            .lookup(path)
            .ok_or_else(|| os_error("stat", path, libc::ENOENT))?;
        Ok(shared.disk.stat(ino))
    }

    fn canonicalize(&self, path: &Path) -> Result<PathBuf> {
        let shared = self.shared.lock();
        shared
            .disk
            .lookup(path)
            .ok_or_else(|| os_error("resolve", path, libc::ENOENT))?;
        Ok(path.components().collect())
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<()> {
        let mut shared = self.shared.lock();
        shared.check(OpKind::Rename, from)?;
        shared
            .disk
            .rename(from, to)
            .map_err(|errno| os_error("rename", from, errno))
    }

    fn remove_file(&self, path: &Path) -> Result<()> {
        let mut shared = self.shared.lock();
        shared.check(OpKind::Remove, path)?;
        shared
            .disk
            .remove(path, EntryKind::File)
            .map_err(|errno| os_error("remove", path, errno))
    }

    fn remove_dir(&self, path: &Path) -> Result<()> {
        let mut shared = self.shared.lock();
        shared.check(OpKind::Remove, path)?;
        shared
            .disk
            .remove(path, EntryKind::Dir)
            .map_err(|errno| os_error("remove directory", path, errno))
    }

    fn sync_dir(&self, dir: &Path) -> Result<()> {
        let mut shared = self.shared.lock();
        shared.check(OpKind::SyncDir, dir)?;
        shared
            .disk
            .sync_dir(dir)
            .map_err(|errno| os_error("sync directory", dir, errno))
    }

    fn set_modified(&self, path: &Path, time: TimestampMs) -> Result<()> {
        let mut shared = self.shared.lock();
        let ino = shared
            .disk
            .lookup(path)
            .ok_or_else(|| os_error("set the time of", path, libc::ENOENT))?;
        shared.disk.set_modified(ino, time);
        Ok(())
    }

    fn lock(&self, path: &Path) -> Result<Option<Box<dyn FileLock>>> {
        lock::by_name(self, path)
    }

    fn lock_existing(&self, path: &Path) -> Result<Option<Box<dyn FileLock>>> {
        lock::by_inode(self, path)
    }

    fn is_locked(&self, path: &Path) -> Result<bool> {
        Ok(self.shared.lock().disk.is_locked(path))
    }
}

#[derive(Debug)]
struct SimFile {
    fs: SimFs,
    ino: Ino,
    path: PathBuf,
}

impl Drop for SimFile {
    fn drop(&mut self) {
        let open = &mut self.fs.shared.lock().open;
        if let Some((count @ 2.., path)) = open.remove(&self.ino) {
            open.insert(self.ino, (count - 1, path));
        }
    }
}

impl File for SimFile {
    fn read_at(&self, buf: &mut [u8], position: u64) -> Result<usize> {
        let mut shared = self.fs.shared.lock();
        shared
            .before(OpKind::Read, &self.path, buf.len())
            .map_err(|(error, _)| error.at_position(position))?;
        let content = shared.disk.content(self.ino);
        let from = to_usize(position).min(content.len());
        let n = buf.len().min(content.len() - from);
        buf[..n].copy_from_slice(&content[from..from + n]);
        Ok(n)
    }

    fn write_at(&self, buf: &[u8], position: u64) -> Result<()> {
        let mut shared = self.fs.shared.lock();
        if let Err((error, stored)) = shared.before(OpKind::Write, &self.path, buf.len()) {
            shared.disk.write(self.ino, position, &buf[..stored]);
            return Err(error.at_position(position));
        }
        let end = position + buf.len() as u64;
        let grows = end.saturating_sub(shared.disk.content(self.ino).len() as u64);
        let room = shared.bytes_free_for(&self.path);
        if grows > room {
            shared.refused_writes += 1;
            let stored = buf.len() - to_usize((grows - room).min(buf.len() as u64));
            shared.disk.write(self.ino, position, &buf[..stored]);
            return Err(os_error("write", &self.path, libc::ENOSPC).at_position(position));
        }
        shared.disk.write(self.ino, position, buf);
        Ok(())
    }

    fn len(&self) -> Result<u64> {
        Ok(self.fs.shared.lock().disk.content(self.ino).len() as u64)
    }

    fn identity(&self) -> Result<FileIdentity> {
        Ok(disk::identity_of(self.ino))
    }

    fn set_len(&self, len: u64) -> Result<()> {
        let mut shared = self.fs.shared.lock();
        shared.check(OpKind::SetLen, &self.path)?;
        let grows = len > shared.disk.content(self.ino).len() as u64;
        shared.disk.set_len(self.ino, to_usize(len));
        // A hole counts as used, but must not take the space that is freed later.
        for (dir, capacity) in shared.capacities.clone() {
            if grows && self.path.starts_with(&dir) {
                let capacity = capacity.max(shared.bytes_used_below(&dir));
                shared.capacities.insert(dir, capacity);
            }
        }
        Ok(())
    }

    fn sync(&self) -> Result<()> {
        let mut shared = self.fs.shared.lock();
        shared.check(OpKind::Sync, &self.path).inspect_err(|_| {
            shared.disk.fail_sync(self.ino);
            shared.failed_syncs.push(self.path.clone());
        })?;
        shared.disk.sync_file(self.ino);
        Ok(())
    }

    /// Takes the failure that is injected for the next sync.
    fn start_sync(&self) -> Result<()> {
        let is_due = |fault: &Fault| {
            fault.kind == Some(OpKind::Sync)
                && fault.skip == 0
                && fault.times > 0
                && self.path.to_string_lossy().contains(&fault.path_part)
        };
        let fails = self.fs.shared.lock().faults.iter().any(is_due);
        if fails { self.sync() } else { Ok(()) }
    }

    fn drop_cache(&self) -> Result<()> {
        self.sync()?;
        self.fs.shared.lock().disk.drop_cache(self.ino);
        Ok(())
    }

    fn map(&self, len: u64) -> Result<Option<Mapping>> {
        let shared = self.fs.shared.lock();
        let content = shared.disk.content(self.ino);
        let len = to_usize(len).min(content.len());
        Ok(Some(Mapping::from_bytes(content[..len].to_vec())))
    }

    fn is_pinned_beyond(&self, len: u64) -> Result<bool> {
        let shared = self.fs.shared.lock();
        Ok(shared.all_pinned && shared.disk.content(self.ino).len() as u64 > len)
    }

    fn is_unlinked(&self) -> bool {
        !self.fs.shared.lock().disk.named().contains(&self.ino)
    }

    fn raw_fd(&self) -> Option<RawFd> {
        None
    }
}

#[cfg(test)]
mod tests;
