//! Many files over few descriptors: files that are in use are closed when others are wanted, and opened again when they are.
//!
//! What was written to a file is synced before it is closed: the system tells a failed write-back to descriptors that are
//! open, and a later sync must not be told that all is well. A file that is renamed is known by its new name. One whose name
//! goes keeps its descriptor: it could not be opened again.

mod budget;
mod evict;
mod file;
mod mapped;
mod release;
mod unlinked;

use std::collections::{BTreeMap, VecDeque};
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use delegate::delegate;

use arc_swap::{ArcSwap, ArcSwapOption};

use super::{
    DirEntry, File, FileIdentity, FileLock, FileSystem, OpenMode, PageCache, Stat, platform,
};
use crate::error::{Error, ErrorKind, Result};
use crate::io::sync::{Mutex, MutexGuard};
use crate::types::TimestampMs;

use evict::Closable;
use file::PooledFile;
pub(crate) use unlinked::UnlinkWatch;

/// Descriptors that are left to the host program and to what klog opens besides.
const LEFT_TO_OTHERS: u64 = 64;
/// Fewer than this is no use.
const LEAST_OPEN: usize = 16;

/// How many files all managers and jobs together keep open by default: three quarters of what the process may open, less some for others.
#[must_use]
pub fn default_max_open() -> usize {
    let limit = super::real::descriptor_limit();
    let share = (limit / 4 * 3).saturating_sub(LEFT_TO_OTHERS);
    usize::try_from(share).unwrap_or(usize::MAX).max(LEAST_OPEN)
}

/// Raises the process's limit so that `count` files can stay open beside a pool. Fails with the limit that is needed.
pub(crate) fn make_room_for_files(count: usize) -> Result<()> {
    let needed = ((count + 2 * LEAST_OPEN) as u64 + LEFT_TO_OTHERS).div_ceil(3) * 4;
    // More is better: the files may become more, and a larger pool closes fewer.
    super::real::raise_descriptor_limit(needed);
    super::real::raise_descriptor_limit(needed * 4);
    let limit = super::real::descriptor_limit();
    if limit >= needed {
        return Ok(());
    }
    let text = format!(
        "{count} files need a limit of {needed} open files, and the hard limit is {limit}; raise it with `ulimit -Hn {needed}` \
         or with LimitNOFILE in the service unit"
    );
    Err(Error::new(ErrorKind::NoFiles, text))
}

/// A file system that keeps at most so many files open.
#[derive(Debug)]
pub struct PooledFs {
    inner: Arc<dyn FileSystem>,
    pool: Arc<Pool>,
    /// `klog.read.mmap`.
    pub(crate) maps_reads: bool,
}

#[derive(Debug)]
struct Pool {
    max_open: usize,
    /// The limit for all of klog's open files in the process; `None` if this pool's files are not descriptors.
    budget: Option<usize>,
    options: PoolOptions,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
pub(crate) struct PoolOptions {
    /// Whether the caller has locked the directories, so that files are renamed and replaced only through this pool.
    pub(crate) owns_files: bool,
    /// `klog.index.cache.bytes`.
    pub(crate) page_cache: Option<Arc<PageCache>>,
}

#[derive(Debug, Default)]
struct State {
    /// Files that are open and may be closed, those looked at last at the end.
    ring: VecDeque<Weak<Slot>>,
    /// Open files that were dirty when the ring reached them, the latest at the end.
    dirty: VecDeque<Weak<Slot>>,
    /// Files that must stay open.
    pinned: Vec<Weak<Slot>>,
    is_closed: bool,
    evictions: u64,
    /// Failed eviction syncs of files that were dropped since. An index is written through one handle and synced through another.
    unreported: BTreeMap<PathBuf, Error>,
    warning: Option<evict::Warning>,
    open: usize,
    /// Every file that is in use, by its name as bytes: paths would be compared part by part.
    in_use: BTreeMap<OsString, Vec<Weak<Slot>>>,
}

/// A file in use, open or not.
#[derive(Debug)]
struct Slot {
    /// Changed under the pool's lock only.
    path: ArcSwap<PathBuf>,
    mode: OpenMode,
    handle: ArcSwapOption<Handle>,
    /// Whether it was used since the ring last came by.
    is_touched: AtomicBool,
    /// Whether it was written to since it was last synced.
    is_dirty: AtomicBool,
    /// The files that a write to it may close.
    closable_by_writes: Closable,
    /// Whether its descriptor was opened beyond a limit, so that a write must first make room.
    is_borrowed: AtomicBool,
    /// Which file it was when it was closed last: another process may have put another one in its place.
    closed_as: Mutex<Option<FileIdentity>>,
    /// Whether it must stay open.
    is_pinned: AtomicBool,
    /// Whether its log was deleted, so that it must not be opened again.
    is_revoked: AtomicBool,
    /// Whether it was closed because another process had removed it.
    is_unlinked: AtomicBool,
    /// Whether `failed_sync` comes from an eviction, so that no caller has seen it.
    failed_in_eviction: AtomicBool,
    /// The first failed sync. Locked during every sync: Linux reports a failure to only one of two concurrent callers.
    failed_sync: Mutex<Option<Error>>,
}

/// How an opening gets its descriptor.
#[derive(Clone, Copy)]
struct Room {
    closable: Closable,
    /// Whether the budget of the process has room for it.
    is_in_process: bool,
}

#[derive(Debug)]
struct Handle {
    file: Arc<dyn File>,
    mapped: mapped::MappedReads,
}

impl Handle {
    fn new(file: Arc<dyn File>) -> Arc<Self> {
        Arc::new(Self {
            file,
            mapped: mapped::MappedReads::default(),
        })
    }
}

impl PooledFs {
    /// Over another file system, with at most `max_open` files open; those that must stay open count beyond that.
    ///
    /// All pools over the operating system's files also share one budget: [`default_max_open`], or `max_open` if that is more.
    #[must_use]
    pub fn new(inner: Arc<dyn FileSystem>, max_open: usize) -> Self {
        Self::with_options(inner, max_open, PoolOptions::default())
    }

    pub(crate) fn with_options(
        inner: Arc<dyn FileSystem>,
        max_open: usize,
        options: PoolOptions,
    ) -> Self {
        let pool = Arc::new(Pool {
            options,
            max_open: max_open.max(1),
            budget: inner
                .uses_descriptors()
                .then(|| default_max_open().max(max_open)),
            state: Mutex::default(),
        });
        if pool.budget.is_some() {
            budget::join(&pool);
        }
        Self {
            inner,
            maps_reads: false,
            pool,
        }
    }

    /// How many files are open that may be closed.
    #[must_use]
    pub fn open_files(&self) -> usize {
        self.pool.state.lock().open
    }

    /// Closes files until the process may open one more.
    pub(crate) fn free_descriptor(&self) {
        self.pool.make_room_in_process(Closable::Any);
    }

    /// Calls `warn` the first time that a file has to be synced to free its descriptor.
    pub(crate) fn warn_of_limit(&self, warn: impl FnOnce() + Send + 'static) {
        self.pool.state.lock().warning = Some(evict::Warning(Box::new(warn)));
    }

    /// Lets the files of these names stay open: their names go.
    fn pin(&self, path: &Path) -> Result<()> {
        let Some(found) = self.pool.state.lock().in_use.remove(path.as_os_str()) else {
            return Ok(());
        };
        let mut slots = found.iter().filter_map(Weak::upgrade);
        let pinned = slots.try_for_each(|slot| match self.pool.pin(&slot, &*self.inner) {
            // Another thread may be trying to open a file that does not exist.
            Err(e) if e.is_not_found() => Ok(()),
            pinned => pinned,
        });
        if pinned.is_err() {
            // The name stays, and who tries again has to find them.
            self.pool.state.lock().put(path.to_path_buf(), found);
        }
        pinned
    }
}

impl Slot {
    /// Runs a sync. After one has failed, every later one returns the same error.
    fn sync_by(&self, sync: impl FnOnce() -> Result<()>) -> Result<()> {
        let mut failed = self.failed_sync.lock();
        self.is_dirty.store(false, Ordering::SeqCst);
        if let Some(error) = &*failed {
            return Err(error.clone());
        }
        sync().inspect_err(|error| *failed = Some(error.clone()))
    }

    /// Syncs a file that is about to be closed, and keeps a failure for its next sync.
    fn sync_for_eviction(&self, handle: &Handle) {
        let mut failed = self.failed_sync.lock();
        if self.is_dirty.swap(false, Ordering::SeqCst) && failed.is_none() {
            *failed = handle.file.sync().err();
            self.failed_in_eviction
                .store(failed.is_some(), Ordering::SeqCst);
        }
    }

    /// Closes the descriptor unless it is dirty or in use, under the pool's lock. Returns whether it did.
    fn try_close(&self) -> bool {
        // The swap below hides the descriptor for a moment, and a thread that keeps it open must not have to look for another.
        if (self.handle.load().as_ref()).is_some_and(|handle| Arc::strong_count(handle) > 1) {
            return false;
        }
        let Some(handle) = self.handle.swap(None) else {
            return false;
        };
        // A writer sets the flag before it releases the handle.
        match Arc::try_unwrap(handle) {
            Ok(handle) if !self.is_dirty.load(Ordering::SeqCst) => {
                // Once known, it was found to be the same at each opening since.
                let mut closed_as = self.closed_as.lock();
                *closed_as = closed_as.or_else(|| handle.file.identity().ok());
                true
            }
            kept => {
                self.handle
                    .store(Some(kept.map_or_else(|shared| shared, Arc::new)));
                false
            }
        }
    }

    /// ENOENT if another file has the name by now: who goes on with it as with the old one would read what never was.
    fn check_same(&self, opened: &dyn File, is_owned: bool) -> Result<()> {
        let Some(closed_as) = *self.closed_as.lock() else {
            return Ok(());
        };
        if opened.identity()? == closed_as {
            return Ok(());
        }
        // Where a new number proves nothing, the lock of the directory must do.
        if is_owned && platform::renumbers_files(&self.path.load()) {
            return Ok(());
        }
        let gone = std::io::Error::from_raw_os_error(libc::ENOENT);
        Err(Error::from_io("open", &self.path.load(), &gone)
            .context("the file was replaced while it was in use"))
    }
}

impl Pool {
    /// The open file of a slot, opened if need be.
    fn handle_of(
        &self,
        slot: &Arc<Slot>,
        fs: &dyn FileSystem,
        closable: Closable,
    ) -> Result<Arc<Handle>> {
        if let Some(handle) = slot.handle.load_full() {
            slot.is_touched.store(true, Ordering::Relaxed);
            return Ok(handle);
        }
        let room = self.room_in_process(closable);
        self.retrying(|| self.reopen(&mut self.state.lock(), slot, fs, room))
    }

    fn room_in_process(&self, closable: Closable) -> Room {
        Room {
            closable,
            is_in_process: self.make_room_in_process(closable),
        }
    }

    /// Makes room in this pool for the descriptor of `slot`, or else marks that as borrowed.
    fn admit(&self, state: &mut MutexGuard<'_, State>, slot: &Slot, room: Room) {
        evict::make_room(state, self.max_open, room.closable);
        let fits = room.is_in_process && state.open < self.max_open;
        // Another thread may have opened it during a sync.
        if slot.handle.load().is_none() {
            slot.is_borrowed.store(!fits, Ordering::SeqCst);
        }
    }

    /// Makes room for a borrowed descriptor before it is written through. The caller holds its handle.
    #[cold]
    fn repay(&self, slot: &Slot) {
        if slot.closable_by_writes == Closable::Any {
            self.make_room_in_process(Closable::Any);
            evict::make_room(
                &mut self.state.lock(),
                self.max_open.saturating_add(1),
                Closable::Any,
            );
            slot.is_borrowed.store(false, Ordering::SeqCst);
        }
    }

    fn reopen(
        &self,
        state: &mut MutexGuard<'_, State>,
        slot: &Arc<Slot>,
        fs: &dyn FileSystem,
        room: Room,
    ) -> Result<Arc<Handle>> {
        if slot.handle.load().is_none() {
            self.admit(state, slot, room);
        }
        if let Some(handle) = slot.handle.load_full() {
            return Ok(handle);
        }
        state.check_usable(slot)?;
        let file = fs.open(&slot.path.load(), slot.mode)?;
        slot.check_same(&*file, self.options.owns_files && fs.uses_descriptors())?;
        let handle = Handle::new(file);
        slot.handle.store(Some(Arc::clone(&handle)));
        state.open += 1;
        state.ring.push_back(Arc::downgrade(slot));
        Ok(handle)
    }

    /// Makes room for a file that is about to be opened, and lets it be known by its name.
    fn reserve(&self, slot: &Arc<Slot>, closable: Closable) {
        let room = self.room_in_process(closable);
        let mut state = self.state.lock();
        self.admit(&mut state, slot, room);
        state.open += 1;
        let slots = state
            .in_use
            .entry(PathBuf::clone(&slot.path.load()).into_os_string())
            .or_default();
        // Mostly one uses a name.
        slots.reserve_exact(1);
        slots.push(Arc::downgrade(slot));
    }

    /// Puts the open file in its slot; who pinned it meanwhile has opened it already.
    fn fill(&self, slot: &Arc<Slot>, file: Arc<dyn File>) {
        let mut state = self.state.lock();
        if slot.is_pinned.load(Ordering::SeqCst) || state.is_closed {
            state.open = state.open.saturating_sub(1);
            return;
        }
        slot.handle.store(Some(Handle::new(file)));
        state.ring.push_back(Arc::downgrade(slot));
    }

    /// Closes a file that may be closed, if it has nothing that would have to be synced first.
    fn close(&self, slot: &Arc<Slot>) {
        let mut state = self.state.lock();
        let is_kept = slot.is_pinned.load(Ordering::SeqCst) || slot.is_dirty.load(Ordering::SeqCst);
        if is_kept || slot.handle.load().is_none() {
            return;
        }
        // Opened a moment ago, it stands at the end.
        let is_it = |weak: &Weak<Slot>| std::ptr::eq(weak.as_ptr(), Arc::as_ptr(slot));
        let State {
            ring, dirty, open, ..
        } = &mut *state;
        for queue in [ring, dirty] {
            if let Some(at) = queue.iter().rposition(is_it) {
                if slot.try_close() {
                    queue.remove(at);
                    *open = open.saturating_sub(1);
                }
                return;
            }
        }
    }

    /// A file that could not be opened needs no room.
    fn forget(&self, slot: &Arc<Slot>) {
        let mut state = self.state.lock();
        state.open = state.open.saturating_sub(1);
        state.forget_name(slot);
    }

    /// Runs an operation that needs a descriptor. If the process has none, closes half of a pool and tries again.
    fn retrying<T>(&self, operation: impl Fn() -> Result<T>) -> Result<T> {
        match operation() {
            Err(e) if e.kind() == ErrorKind::NoFiles && self.close_half() => operation(),
            other => other,
        }
    }

    /// Lets a file stay open.
    fn pin(&self, slot: &Arc<Slot>, fs: &dyn FileSystem) -> Result<()> {
        self.retrying(|| {
            let mut state = self.state.lock();
            // It will not count towards the limit, so it is not worth a sync.
            let room = Room {
                closable: Closable::Clean,
                is_in_process: true,
            };
            self.reopen(&mut state, slot, fs, room)?;
            if !slot.is_pinned.swap(true, Ordering::SeqCst) {
                state.open = state.open.saturating_sub(1);
                if state.pinned.len() == state.pinned.capacity() {
                    state.pinned.retain(|slot| slot.strong_count() > 0);
                }
                state.pinned.push(Arc::downgrade(slot));
            }
            Ok(())
        })
    }
}

impl State {
    /// Takes out what is known of the files below a directory: their names within it, and who uses them.
    fn take_below(&mut self, dir: &Path) -> Vec<(PathBuf, Vec<Weak<Slot>>)> {
        let mut inside = dir.as_os_str().to_owned();
        inside.push("/");
        let is_inside = |path: &OsStr| path.as_bytes().starts_with(inside.as_os_str().as_bytes());
        let from_here = self.in_use.range(inside.clone()..);
        let below: Vec<OsString> = from_here
            .map(|(path, _)| path)
            .take_while(|path| is_inside(path))
            .cloned()
            .collect();
        let take = |path: OsString| {
            let slots = self.in_use.remove(&path)?;
            let within = Path::new(&path).strip_prefix(dir).ok()?;
            Some((within.to_path_buf(), slots))
        };
        below.into_iter().filter_map(take).collect()
    }

    /// From now on the files that were taken out are below another directory.
    fn put_below(&mut self, dir: &Path, files: Vec<(PathBuf, Vec<Weak<Slot>>)>) {
        for (within, slots) in files {
            self.put(dir.join(within), slots);
        }
    }

    /// From now on a file that was taken out has this name.
    fn put(&mut self, path: PathBuf, slots: Vec<Weak<Slot>>) {
        let path = Arc::new(path);
        for slot in slots.iter().filter_map(Weak::upgrade) {
            slot.path.store(Arc::clone(&path));
        }
        let known = self.in_use.entry(path.as_os_str().to_owned()).or_default();
        known.extend(slots);
    }

    /// A file is no longer in use by its name.
    fn forget_name(&mut self, slot: &Arc<Slot>) {
        if let Some((name, mut slots)) = self.in_use.remove_entry(slot.path.load().as_os_str()) {
            slots.retain(|other| !std::ptr::eq(other.as_ptr(), Arc::as_ptr(slot)));
            if !slots.is_empty() {
                self.in_use.insert(name, slots);
            }
        }
    }
}

impl FileSystem for PooledFs {
    delegate! {
        to self.inner {
            fn create_dir(&self, path: &Path) -> Result<()>;
            fn create_dir_with_mode(&self, path: &Path, mode: u32) -> Result<()>;
            fn stat(&self, path: &Path) -> Result<Stat>;
            fn canonicalize(&self, path: &Path) -> Result<PathBuf>;
            fn remove_dir(&self, path: &Path) -> Result<()>;
            fn set_modified(&self, path: &Path, time: TimestampMs) -> Result<()>;
            fn lock(&self, path: &Path) -> Result<Option<Box<dyn FileLock>>>;
            fn lock_existing(&self, path: &Path) -> Result<Option<Box<dyn FileLock>>>;
            fn is_locked(&self, path: &Path) -> Result<bool>;
            fn permissions(&self, path: &Path) -> Result<Option<super::Permissions>>;
            fn link_count(&self, path: &Path) -> Result<u64>;
            fn set_mode(&self, path: &Path, mode: u32) -> Result<()>;
        }
    }

    fn open(&self, path: &Path, mode: OpenMode) -> Result<Arc<dyn File>> {
        let slot = Arc::new(Slot {
            path: ArcSwap::from_pointee(path.to_path_buf()),
            // It is there then, and is not to be made or emptied again.
            mode: match mode {
                OpenMode::Read => OpenMode::Read,
                _ => OpenMode::ReadWrite,
            },
            closable_by_writes: match mode {
                OpenMode::Repair => Closable::Clean,
                _ => Closable::Any,
            },
            handle: ArcSwapOption::empty(),
            is_touched: AtomicBool::new(false),
            is_dirty: AtomicBool::new(false),
            is_borrowed: AtomicBool::new(false),
            closed_as: Mutex::new(None),
            is_pinned: AtomicBool::new(false),
            is_revoked: AtomicBool::new(false),
            is_unlinked: AtomicBool::new(false),
            failed_in_eviction: AtomicBool::new(false),
            failed_sync: Mutex::new(self.pool.state.lock().unreported.get(path).cloned()),
        });
        let closable = match mode {
            OpenMode::Read | OpenMode::ReadWrite | OpenMode::Repair => Closable::Clean,
            OpenMode::Create | OpenMode::Truncate => Closable::Any,
        };
        self.pool.reserve(&slot, closable);
        // Without the lock: others open theirs meanwhile.
        match self.pool.retrying(|| self.inner.open(path, mode)) {
            Ok(file) => {
                self.pool.fill(&slot, file);
                Ok(Arc::new(PooledFile {
                    slot,
                    pool: Arc::clone(&self.pool),
                    fs: Arc::clone(&self.inner),
                    maps_reads: self.maps_reads,
                }))
            }
            Err(e) => {
                self.pool.forget(&slot);
                Err(e)
            }
        }
    }

    fn list(&self, dir: &Path) -> Result<Vec<DirEntry>> {
        self.pool.retrying(|| self.inner.list(dir))
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<()> {
        self.pin(to)?;
        // With the lock: nobody opens a file by the old name when that is gone.
        let mut state = self.pool.state.lock();
        self.inner.rename(from, to)?;
        if let Some(slots) = state.in_use.remove(from.as_os_str()) {
            state.put(to.to_path_buf(), slots);
        }
        let below = state.take_below(from);
        state.put_below(to, below);
        Ok(())
    }

    fn exchange(&self, one: &Path, other: &Path) -> Result<bool> {
        self.pin(one)?;
        self.pin(other)?;
        let mut state = self.pool.state.lock();
        let is_done = self.inner.exchange(one, other)?;
        if is_done {
            let (below_one, below_other) = (state.take_below(one), state.take_below(other));
            state.put_below(other, below_one);
            state.put_below(one, below_other);
        }
        Ok(is_done)
    }

    fn remove_file(&self, path: &Path) -> Result<()> {
        self.pin(path)?;
        self.inner.remove_file(path)
    }

    fn sync_dir(&self, dir: &Path) -> Result<()> {
        self.pool.retrying(|| self.inner.sync_dir(dir))
    }

    fn release_below(&self, dir: &Path) {
        self.revoke_below(dir);
    }
}

#[cfg(test)]
#[cfg(feature = "sim")]
mod tests;
