//! What all parts of a manager share: the file system, the clock, events, and whether the manager is open and may write.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::{HighWatermarks, ManagerOptions, Task};
use crate::error::{Error, ErrorKind, Result};
use crate::io::sync::Mutex;
use crate::io::{
    Clock, FileSystem, PageCache, PoolOptions, PooledFs, ReadOnlyFs, SpaceFs, UnlinkWatch,
    default_max_open,
};
use crate::log::{
    CorruptionRules, Custody, Event, EventKind, LoadNotes, LoadOptions, Log, LogPlace, Monitor,
    Shared, SyncRequests,
};

/// What a manager may do with its directories.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub enum Access {
    /// The manager owns them: it locks, repairs and writes them.
    #[default]
    Own,
    /// Another process, such as a live broker, may own them. No lock is taken, and nothing in them is created, written,
    /// renamed, removed or synced. What a load would change is held in memory. Calls that would change a log return READ_ONLY.
    /// The owner's changes are seen after [`super::Manager::refresh`], and by calls that wait for a log.
    ReadOnly,
}

#[derive(Debug)]
pub(super) struct Context {
    /// The file system that the parts use. It wraps `pool`, and enforces the size limits, or rejects writes in a read-only manager.
    fs: Arc<dyn FileSystem>,
    /// The file system that the manager was given.
    disk: Arc<dyn FileSystem>,
    /// The descriptor pool beneath `fs`.
    pool: Arc<PooledFs>,
    /// Closes the open files that another process has removed, so that their space is freed. Only a read-only manager has one.
    unlink_watch: Mutex<Option<UnlinkWatch>>,
    clock: Arc<dyn Clock>,
    access: Access,
    high_watermarks: HighWatermarks,
    shared: Arc<Shared>,
    closed: AtomicBool,
}

impl Context {
    pub(super) fn new(options: &ManagerOptions, custody: Custody) -> Self {
        // A simulated disk needs its operations in a repeatable order.
        let may_start_threads =
            options.recovery_threads != Some(0) && options.fs.uses_descriptors();
        let broker = &options.config.broker;
        let purpose = options.config.purpose();
        let corruption = CorruptionRules::new(broker, purpose, custody);
        let clock = Arc::clone(&options.clock);
        let shared = Shared::new(clock, broker, corruption, may_start_threads);
        let pool = descriptor_pool(options, shared.monitor());
        Self {
            fs: match options.access {
                Access::Own => Arc::new(SpaceFs::new(pool.clone(), shared.spaces())),
                Access::ReadOnly => Arc::new(ReadOnlyFs::new(pool.clone())),
            },
            unlink_watch: Mutex::new(match options.access {
                Access::Own => None,
                Access::ReadOnly => Some(pool.watch_unlinks()),
            }),
            disk: Arc::clone(&options.fs),
            pool,
            clock: Arc::clone(&options.clock),
            access: options.access,
            high_watermarks: options.high_watermarks,
            shared,
            closed: AtomicBool::new(false),
        }
    }

    pub(super) fn fs(&self) -> &dyn FileSystem {
        &*self.fs
    }

    pub(super) fn shared_fs(&self) -> Arc<dyn FileSystem> {
        Arc::clone(&self.fs)
    }

    /// The file system beneath the pool and the size limits.
    pub(super) fn disk(&self) -> &Arc<dyn FileSystem> {
        &self.disk
    }

    /// Runs a change that may use the reserve and the headroom.
    pub(super) fn essential<T>(&self, change: impl FnOnce() -> T) -> T {
        self.shared.spaces().essential(change)
    }

    /// Loads a log, read-only if the manager is.
    pub(super) fn open_log(&self, place: LogPlace, load: &LoadOptions) -> Result<(Log, LoadNotes)> {
        match self.access {
            Access::Own => Log::open(place, load),
            Access::ReadOnly => Log::follow(place, load),
        }
    }

    /// Keeps the process within its budget of descriptors, before a file is opened outside the pool.
    pub(super) fn free_descriptor(&self) {
        self.pool.free_descriptor();
    }

    /// Closes the descriptors of all files below `dir`, even if the program still holds a handle.
    pub(super) fn revoke_files_below(&self, dir: &Path) {
        self.pool.revoke_below(dir);
    }

    /// Closes the files that the owner of the directories has removed. Does nothing if a thread of the watch does that.
    pub(super) fn close_unlinked_files(&self) {
        if let Some(watch) = &mut *self.unlink_watch.lock() {
            watch.poll(self.clock.monotonic());
        }
    }

    /// Closes all descriptors and mappings, even if the program still holds handles to logs. Zero-copy views stay valid, because they have
    /// their own.
    pub(super) fn release_files(&self) {
        drop(self.unlink_watch.lock().take());
        self.pool.close();
    }

    pub(super) fn clock(&self) -> &Arc<dyn Clock> {
        &self.clock
    }

    pub(super) fn access(&self) -> Access {
        self.access
    }

    pub(super) fn high_watermarks(&self) -> HighWatermarks {
        self.high_watermarks
    }

    pub(super) fn check_open(&self) -> Result<()> {
        if self.closed.load(Ordering::SeqCst) {
            return Err(Error::new(ErrorKind::Closed, "the manager is closed"));
        }
        Ok(())
    }

    pub(super) fn check_owned(&self) -> Result<()> {
        match self.access {
            Access::Own => Ok(()),
            Access::ReadOnly => Err(Error::new(
                ErrorKind::ReadOnly,
                "the manager was opened for reading only; open the directories as their owner to change them",
            )),
        }
    }

    /// Fails with CLOSED or READ_ONLY unless the manager may change its directories.
    pub(super) fn check_writable(&self) -> Result<()> {
        self.check_open().and_then(|()| self.check_owned())
    }

    /// Marks the manager as closed. Returns whether it was open.
    pub(super) fn close(&self) -> bool {
        !self.closed.swap(true, Ordering::SeqCst)
    }

    pub(super) fn shared(&self) -> &Arc<Shared> {
        &self.shared
    }

    pub(super) fn monitor(&self) -> &Arc<Monitor> {
        self.shared.monitor()
    }

    /// The flushes and the syncs of rolled segments that the logs have left to the next tick.
    pub(super) fn syncs(&self) -> &SyncRequests {
        self.shared.syncs()
    }

    /// Emits an event, whose details `fill` adds.
    pub(super) fn emit(&self, kind: EventKind, fill: impl FnOnce(Event) -> Event) {
        let event = || fill(Event::new(kind, self.monitor().now()));
        self.monitor().events().publish(kind, event);
    }

    pub(super) fn emit_task_failed(&self, task: Task, error: &Error) {
        self.emit(EventKind::TaskFailed, |event| Event {
            text: format!("{}: {error}", task.name()),
            ..event.with_error(error)
        });
    }
}

/// Creates the descriptor pool, which warns once if its limit slows appends down.
fn descriptor_pool(options: &ManagerOptions, monitor: &Arc<Monitor>) -> Arc<PooledFs> {
    let (limit, remedy) = match options.config.broker.max_open_files {
        Some(limit) => (limit as usize, "raise klog.max.open.files"),
        None => (
            default_max_open(),
            "raise RLIMIT_NOFILE (ulimit -n), from which klog.max.open.files takes its default",
        ),
    };
    let pool_options = PoolOptions {
        owns_files: options.access == Access::Own,
        page_cache: PageCache::new(options.config.broker.index_cache_bytes.into()),
    };
    let mut pool = PooledFs::with_options(Arc::clone(&options.fs), limit, pool_options);
    // A read-only manager maps no files for reading, because their owner may truncate them at any time.
    pool.maps_reads = options.config.broker.read_mmap && options.access == Access::Own;
    let monitor = Arc::clone(monitor);
    pool.warn_of_limit(move || {
        monitor.events().publish_standing(Event {
            count: Some(limit as u64),
            text: format!("the limit of {limit} open files is reached, so appends may wait while another file is synced and closed; {remedy}"),
            ..Event::new(EventKind::Config, monitor.now())
        });
    });
    Arc::new(pool)
}
