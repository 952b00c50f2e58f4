//! State that logs share: that of a log directory ([`DirHealth`]) and that of all directories of a manager ([`Shared`]).
//!
//! An I/O error that may have lost data takes the whole directory offline until it is reopened
//! (tests/spec/manager.md 11, docs/reference/durability.md).

mod checkpoint_files;
mod events;
mod journal;
mod monitor;
mod removals;
pub(super) mod spill;
mod sync_requests;

use std::fmt::Debug;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use once_cell::race::OnceBox;

use super::corruption_rules::{CorruptionRules, Custody};
use crate::config::{BrokerConfig, DirRules};
use crate::error::{Error, ErrorKind, Result};
use crate::io::sync::Mutex;
use crate::io::{Bell, Clock, FileLock, FileSystem, Space, Spaces, SystemClock};
use crate::types::TimestampMs;

use checkpoint_files::CheckpointFiles;
pub(crate) use checkpoint_files::Urgency;
pub(crate) use events::EventListener;
pub use events::{Event, EventKind};
pub(crate) use journal::note_atomic_writes;
pub use monitor::FlushStats;
pub(crate) use monitor::{Monitor, PinCount};
use removals::Removals;
use spill::SpilledFiles;
pub(crate) use sync_requests::SyncRequests;

/// How long a directory is treated as full after a lack of space: two default retention check intervals.
const FULL_FOR_MS: i64 = 600_000;
/// If a sync takes at least this long, running the syncs of several logs on separate threads is worth its cost.
const SLOW_SYNC_NS: u64 = 500_000;

/// Something that waits for a change, and can be woken. `wake` must not block.
pub(crate) trait Wake: Debug + Send + Sync {
    fn wake(&self);
}

impl Wake for Bell {
    fn wake(&self) {
        self.ring();
    }
}

/// What all directories of a manager share, because a log can move between them.
#[derive(Debug)]
pub(crate) struct Shared {
    monitor: Arc<Monitor>,
    /// How loading treats a corrupt log.
    corruption: CorruptionRules,
    /// The indexes and other derived files that are in memory because the disk is full.
    spilled: Arc<SpilledFiles>,
    /// The syncs that logs have asked the manager to run later.
    syncs: SyncRequests,
    removals: Removals,
    /// The size limit and the free space of each directory.
    spaces: Arc<Spaces>,
    may_start_threads: bool,
}

impl Shared {
    pub(crate) fn new(
        clock: Arc<dyn Clock>,
        broker: &BrokerConfig,
        corruption: CorruptionRules,
        may_start_threads: bool,
    ) -> Arc<Self> {
        Arc::new(Self {
            may_start_threads,
            monitor: Arc::new(Monitor::new(clock)),
            corruption,
            spilled: Arc::default(),
            syncs: SyncRequests::new(broker),
            removals: Removals::default(),
            spaces: Arc::default(),
        })
    }

    pub(crate) fn monitor(&self) -> &Arc<Monitor> {
        &self.monitor
    }

    pub(crate) fn syncs(&self) -> &SyncRequests {
        &self.syncs
    }

    /// Whether the syncs of several logs should run on threads of their own: threads are allowed, and the last sync was slow.
    pub(super) fn overlaps_syncs(&self) -> bool {
        self.may_start_threads && self.monitor.last_flush_ns() >= SLOW_SYNC_NS
    }

    pub(crate) fn removals(&self) -> &Removals {
        &self.removals
    }

    pub(crate) fn spaces(&self) -> &Arc<Spaces> {
        &self.spaces
    }

    /// Whether the manager was opened for a `klog` command that works only on selected logs. Any other log is loaded only if it is not
    /// corrupt, so that the command does not repair it as a side effect.
    pub(crate) fn is_for_some_logs(&self) -> bool {
        matches!(self.corruption.custody, Custody::Only(_))
    }

    pub(crate) fn corruption(&self) -> &CorruptionRules {
        &self.corruption
    }
}

/// The state of one log directory, shared by all logs in it.
#[derive(Debug)]
pub struct DirHealth {
    path: PathBuf,
    /// The failure that took the directory offline.
    failure: OnceBox<Error>,
    /// The first failure after which one of its logs rejects appends until it is loaded again.
    broken_log: OnceBox<Error>,
    /// The file lock by which this process owns the directory.
    lock: OnceLock<Weak<dyn FileLock>>,
    shared: Arc<Shared>,
    /// For each log, the list of its waiting threads. They are woken when the directory goes offline.
    waiters: Mutex<Vec<Weak<dyn Wake>>>,
    names: NameChanges,
    /// When an operation last failed for lack of space, in monotonic time.
    full_at: Mutex<Option<TimestampMs>>,
    checkpoints: CheckpointFiles,
    /// The directory's size limit and free space.
    space: Arc<Space>,
    /// `None` until the first atomic write.
    journal: Mutex<Option<journal::JournalFile>>,
    /// Held while an atomic write makes its records visible to readers, log by log. That needs no I/O, so a wait for it is short.
    visibility: Mutex<()>,
}

/// The sequence number of a new partition directory whose entry in the log directory is not synced yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NewDirEntry(u64);

/// Numbers the creations and removals of partition directories, so that one sync of the log directory can cover several. A *name* is the
/// entry of a partition directory in the log directory.
#[derive(Debug, Default)]
struct NameChanges {
    last_change: AtomicU64,
    /// The changes up to this sequence number are synced.
    durable: Mutex<u64>,
    /// The sequence number of the last removal, or 0.
    removed: AtomicU64,
}

impl DirHealth {
    /// Creates the state of an online directory that belongs to no manager.
    #[must_use]
    pub fn new(path: PathBuf) -> Self {
        let shared = Shared {
            monitor: Arc::new(Monitor::new(Arc::new(SystemClock))),
            corruption: CorruptionRules::default(),
            spilled: Arc::default(),
            removals: Removals::default(),
            syncs: SyncRequests::default(),
            may_start_threads: false,
            spaces: Arc::default(),
        };
        Self::watched(path, Arc::new(shared))
    }

    /// Lets loading skip the synced part of a large active segment, because the caller (a backup) verifies every batch itself. It has no
    /// effect on a directory of a manager.
    pub(crate) fn leave_verifying_to_caller(&mut self) {
        if let Some(shared) = Arc::get_mut(&mut self.shared) {
            shared.corruption.active_scan = super::corruption_rules::ActiveScan::LeftToCaller;
        }
    }

    /// Makes loading fail at corrupt records that were synced, instead of truncating the log. It has no effect on a directory of a manager.
    pub(crate) fn keep_corrupt_logs(&mut self) {
        if let Some(shared) = Arc::get_mut(&mut self.shared) {
            shared.corruption.stated = None;
        }
    }

    /// Creates the state of an online directory of a manager.
    pub(crate) fn watched(path: PathBuf, shared: Arc<Shared>) -> Self {
        Self {
            space: shared.spaces.add(&path),
            path,
            failure: OnceBox::new(),
            broken_log: OnceBox::new(),
            lock: OnceLock::new(),
            shared,
            waiters: Mutex::default(),
            names: NameChanges::default(),
            full_at: Mutex::default(),
            checkpoints: CheckpointFiles::default(),
            journal: Mutex::default(),
            visibility: Mutex::default(),
        }
    }

    /// Runs `publish`, which makes the records of one atomic write visible to the readers of all its logs.
    pub(super) fn publishing(&self, publish: impl FnOnce()) {
        let _publishing = self.visibility.lock();
        publish();
    }

    /// Waits for a running [`Self::publishing`]. If the caller has already seen one record of an atomic write, then after this call every
    /// reader sees all records of that write.
    pub(crate) fn await_publishing(&self) {
        // The fence keeps the check of the lock from being reordered before the caller's earlier reads.
        std::sync::atomic::fence(Ordering::SeqCst);
        if self.visibility.is_locked() {
            drop(self.visibility.lock());
        }
        std::sync::atomic::fence(Ordering::Acquire);
    }

    /// Records the directory's file lock for [`Self::check_still_owns`]. The lock is held until the caller drops the result.
    pub(crate) fn record_lock(&self, lock: Box<dyn FileLock>) -> Arc<dyn FileLock> {
        let lock = Arc::from(lock);
        self.lock.get_or_init(|| Arc::downgrade(&lock));
        lock
    }

    /// Fails if a restart would not find what was just synced in `file`: the file was removed, or another process has taken over the
    /// directory.
    pub(super) fn check_still_owns(&self, file: &Path) -> Result<()> {
        let lock = self.lock.get().and_then(Weak::upgrade);
        lock.map_or(Ok(()), |lock| lock.check_covers(file))
    }

    /// Records a new partition directory. [`Self::sync_name`] makes its entry durable.
    #[must_use]
    pub(crate) fn entry_created(&self) -> NewDirEntry {
        NewDirEntry(self.names.last_change.fetch_add(1, Ordering::SeqCst) + 1)
    }

    /// Makes an entry and all earlier ones durable, so logs that were created together share one sync.
    pub(crate) fn sync_name(&self, fs: &dyn FileSystem, name: NewDirEntry) -> Result<()> {
        let mut durable = self.names.durable.lock();
        if *durable >= name.0 {
            return Ok(());
        }
        // A failed sync is never retried: the retry would succeed although the entries may be lost.
        self.check()?;
        // The counter is read before the sync, because the sync may miss entries that are created while it runs.
        let last_change = self.names.last_change.load(Ordering::SeqCst);
        fs.sync_dir(&self.path).map_err(|e| self.record_error(e))?;
        *durable = last_change;
        Ok(())
    }

    /// Records that a partition directory was removed or renamed. [`Self::sync_removed_names`] makes that durable.
    pub(crate) fn entry_removed(&self) {
        self.names
            .removed
            .fetch_max(self.entry_created().0, Ordering::SeqCst);
    }

    /// Makes the removals and renames that [`Self::entry_removed`] has recorded durable. It syncs only if no earlier sync covers them.
    pub(crate) fn sync_removed_names(&self, fs: &dyn FileSystem) -> Result<()> {
        match self.names.removed.load(Ordering::SeqCst) {
            0 => Ok(()),
            removed => self.sync_name(fs, NewDirEntry(removed)),
        }
    }

    pub(super) fn shared(&self) -> &Arc<Shared> {
        &self.shared
    }

    pub(crate) fn space(&self) -> &Arc<Space> {
        &self.space
    }

    pub(crate) fn rules(&self) -> DirRules {
        self.space.rules()
    }

    pub(crate) fn monitor(&self) -> &Monitor {
        &self.shared.monitor
    }

    /// Returns the path of the log directory.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the failure that took the directory offline, or `None` if it is online.
    #[must_use]
    pub fn failure(&self) -> Option<Error> {
        self.failure.get().cloned()
    }

    /// Records, for [`Self::lasting_failure`], why a log rejects appends until it is loaded again. The directory stays online.
    pub(super) fn note_broken_log(&self, cause: &Error) {
        self.broken_log.get_or_init(|| Box::new(cause.clone()));
    }

    /// Returns the failure that took the directory offline, or else the first one that made one of its logs reject appends.
    pub(crate) fn lasting_failure(&self) -> Option<&Error> {
        self.failure.get().or_else(|| self.broken_log.get())
    }

    /// Whether an operation has recently failed for lack of space.
    pub(crate) fn is_full(&self) -> bool {
        self.full_at
            .lock()
            .is_some_and(|at| self.monitor().monotonic().0.saturating_sub(at.0) <= FULL_FOR_MS)
    }

    /// Fails with DIR_OFFLINE if the directory is offline.
    pub fn check(&self) -> Result<()> {
        match self.failure.get() {
            None => Ok(()),
            Some(failure) => Err(Error::new(
                ErrorKind::DirOffline,
                format!(
                    "the log directory {} is offline after an earlier failure ({failure}); close and reopen the manager",
                    self.path.display()
                ),
            )
            .in_file(&self.path)
            .taking_dir_offline()),
        }
    }

    /// Takes the directory offline and returns the error, marked as having done so. The first failure is kept.
    #[must_use]
    pub fn fail(&self, error: Error) -> Error {
        if self.failure.set(Box::new(error.clone())).is_ok() {
            self.monitor().events().publish_standing(Event {
                dir: Some(self.path.clone()),
                ..Event::new(EventKind::DirOffline, self.monitor().now()).with_error(&error)
            });
            // The waiters are woken only after the failure is stored, because they check it.
            let waiters = std::mem::take(&mut *self.waiters.lock());
            for list in waiters.iter().filter_map(Weak::upgrade) {
                list.wake();
            }
        }
        error.taking_dir_offline()
    }

    /// Registers the waiters of a log, to be woken when the directory goes offline. The caller must call [`Self::check`] afterwards,
    /// because the directory may be offline already.
    pub(super) fn wake_when_offline(&self, list: Weak<dyn Wake>) {
        let mut waiters = self.waiters.lock();
        // Drops the lists of deleted logs. That is done only when the vector would otherwise grow, so that most calls skip the scan.
        if waiters.len() == waiters.capacity() {
            waiters.retain(|list| list.strong_count() > 0);
        }
        waiters.push(list);
    }

    /// Takes the directory offline, like [`Self::fail`], if `error` may have lost data: an I/O error in a change, or any failed sync.
    /// Returns the error.
    ///
    /// A failed read, a rejected operation, a full disk and a lack of file descriptors lose nothing, and fail only the one call. An
    /// error in a file of another directory, which a move can meet, says nothing about this one.
    #[must_use]
    pub fn record_error(&self, error: Error) -> Error {
        if error.is_no_space() {
            *self.full_at.lock() = Some(self.monitor().monotonic());
        }
        let is_elsewhere = error
            .path()
            .is_some_and(|path| path.is_absolute() && !path.starts_with(&self.path));
        if error.is_disk_failure() && !is_elsewhere {
            self.fail(error)
        } else {
            error
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A listener that records the `DirOffline` events.
    #[derive(Debug, Default)]
    struct Recorder(Mutex<Vec<Arc<Event>>>);

    impl EventListener for Recorder {
        fn wanted(&self) -> u64 {
            EventKind::DirOffline.bit()
        }

        fn receive(&self, event: &Arc<Event>) {
            self.0.lock().push(Arc::clone(event));
        }

        fn end(&self) {}
    }

    /// A second caller may have waited while the first sync failed, and the kernel reports such a failure only once.
    #[test]
    fn a_failed_sync_of_the_log_directory_is_not_retried() {
        use crate::io::SimFs;
        use crate::io::sim::{Fault, OpKind};
        let fs = SimFs::new();
        let dir = Path::new("/d");
        fs.create_dir(dir).unwrap();
        let health = DirHealth::new(dir.to_path_buf());
        let (first, second) = (health.entry_created(), health.entry_created());
        // Without a file descriptor the sync does not start, so the directory stays online.
        fs.inject(Fault::once(OpKind::SyncDir, "/d", libc::EMFILE));
        let refused = health.sync_name(&fs, first).unwrap_err();
        assert_eq!(refused.kind(), ErrorKind::NoFiles);
        fs.inject(Fault::once(OpKind::SyncDir, "/d", libc::EIO));
        assert!(health.sync_name(&fs, first).unwrap_err().took_dir_offline());
        let syncs = fs.counts().dir_syncs;
        let refused = health.sync_name(&fs, second).unwrap_err();
        assert_eq!(refused.kind(), ErrorKind::DirOffline);
        assert_eq!(fs.counts().dir_syncs, syncs);
    }

    /// Several threads may fail in one directory at the same time.
    #[test]
    fn only_the_first_failure_of_a_directory_is_stored_and_published() {
        let health = DirHealth::new(PathBuf::from("/d"));
        let recorder = Arc::new(Recorder::default());
        let listener = Arc::clone(&recorder) as Arc<dyn EventListener>;
        let events = health.monitor().events();
        events.listen(&listener, std::iter::empty());
        for text in ["first", "second"] {
            let failed = health.fail(Error::new(ErrorKind::KafkaStorage, text));
            assert!(failed.took_dir_offline());
        }
        assert_eq!(health.failure().unwrap().message(), "first");
        let received = recorder.0.lock();
        assert_eq!(received.len(), 1, "{received:?}");
        assert_eq!(
            (received[0].dir.as_deref(), &*received[0].text),
            (Some(Path::new("/d")), "first")
        );
    }
}
