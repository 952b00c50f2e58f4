//! What every part of the *engine* needs: the directory, its log manager and clock, and the way to warn the program. The engine executes
//! a store's requests in the *owner*, the one process that has the directory open for writing.
//!
//! No setting changes while the engine is open. A new size limit therefore needs a new engine.

mod handler_clock;
mod warnings;

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::error::Result;
use crate::io::{Bell, Clock, FileSystem};
use crate::log::Log;
use crate::manager::{Access, Manager};
use crate::store::StoreOptions;
use crate::types::TimestampMs;

use handler_clock::HandlerClock;
pub(crate) use warnings::Warnings;

/// Where a handle runs: on the real machine, or in a simulation.
pub(crate) struct Host {
    pub(crate) dir: PathBuf,
    pub(crate) fs: Arc<dyn FileSystem>,
    pub(crate) clock: Arc<dyn Clock>,
    /// False in a simulation, which runs the background work itself, and in the `klog` command.
    pub(crate) has_threads: bool,
    /// Wakes the thread that runs the owner's periodic work.
    pub(crate) bell: Arc<Bell>,
    /// How many bytes of a topic may lack an index file before one is written. A simulation lowers it.
    pub(crate) index_tail_bytes: u64,
}

pub(crate) struct Context {
    dir: PathBuf,
    fs: Arc<dyn FileSystem>,
    manager: Arc<Manager>,
    handler_clock: HandlerClock,
    warnings: Arc<Warnings>,
    has_threads: bool,
    is_for_command: bool,
}

impl Context {
    pub(crate) fn new(
        host: &Host,
        options: &StoreOptions,
        manager: Manager,
        warnings: &Arc<Warnings>,
    ) -> Self {
        Self {
            dir: host.dir.clone(),
            fs: Arc::clone(&host.fs),
            manager: Arc::new(manager),
            handler_clock: HandlerClock::new(&host.clock, host.has_threads),
            warnings: Arc::clone(warnings),
            has_threads: host.has_threads,
            is_for_command: options.is_for_command,
        }
    }

    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }

    pub(crate) fn fs(&self) -> &dyn FileSystem {
        &*self.fs
    }

    pub(crate) fn manager(&self) -> &Arc<Manager> {
        &self.manager
    }

    /// The wall clock, which may be set. Only such times mean anything to the next owner.
    pub(crate) fn now(&self) -> TimestampMs {
        self.manager.clock().now()
    }

    /// The clock for waits within this process.
    pub(crate) fn monotonic(&self) -> TimestampMs {
        self.manager.clock().monotonic()
    }

    pub(crate) fn handler_clock(&self) -> &HandlerClock {
        &self.handler_clock
    }

    /// Warns the program that owns the store, which may not be the one whose request is running.
    pub(crate) fn warn(&self, text: impl fmt::Display) {
        self.warnings.warn(text);
    }

    pub(crate) fn has_threads(&self) -> bool {
        self.has_threads
    }

    /// Whether the `klog` command has opened the store by itself. It does only what it was asked to: no retention, no indexing, and no
    /// reopening after a failure.
    pub(crate) fn is_for_command(&self) -> bool {
        self.is_for_command
    }

    pub(crate) fn is_read_only(&self) -> bool {
        self.manager.access() == Access::ReadOnly
    }

    /// The size limit of the whole store.
    pub(crate) fn limit(&self) -> Option<u64> {
        self.manager.config().broker.dir_max_bytes
    }

    /// Waits while a transaction is becoming visible, which takes microseconds. Its sync has ended by then.
    pub(crate) fn await_publishing(&self) {
        self.manager.await_publishing();
    }

    /// Syncs the logs with deferred sends or acknowledgements.
    pub(crate) fn sync_all(&self) -> Result<()> {
        let mut logs = self.manager.logs();
        logs.retain(|log| log.published().durable_offset() < log.end_offset());
        Log::flush_each(&logs, |log| log.flush_appended(log.end_offset()))
    }
}
