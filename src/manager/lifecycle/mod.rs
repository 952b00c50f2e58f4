//! The operations that add, replace and remove logs after startup, and the close. Implements manager.md 3, 8-10.
//!
//! A *future log* is the copy that a move builds in another directory. A log is *frozen* while its appends are blocked, so that its
//! directory can be renamed or replaced.
//!
//! The *swap* is the last step of a move, which replaces a log's files with those of its future log. `block_swaps` shares the *swap lock*,
//! so that no log changes its directory and no close proceeds. `begin_swap` takes it exclusively. `registry.update()` locks the set of
//! current logs for a change.
//!
//! A directory's *unserved* partitions are those that it may hold although the manager has no log of them there, for example after a failed
//! deletion. While that directory is offline, no log of such a name can be created.

mod adopt;
mod catch_up;
mod create;
mod delete;
mod modes;
mod moving;
mod placement;
mod refresh;
mod retry;

use std::sync::Arc;

use super::cleaning::Cleaning;
use super::context::Context;
use super::dirs::{Dirs, LogDir, ensure_any_online, load_options};
use super::groups::Groups;
use super::limit_warnings::LimitWarnings;
use super::on_roll::OnRoll;
use super::registry::Registry;
use super::report::{Report, log_in};
use super::topics::Topics;
use super::{Access, LowerParts, ManagerOptions};
use crate::error::Result;
use crate::io::thread;
use crate::log::{FindingKind, Log, LogPlace, Stored};

pub use adopt::Adopted;
pub use create::CreateOptions;
use refresh::Refresher;

pub(super) struct Lifecycle {
    /// Only a read-only manager has one.
    refresher: Option<Refresher>,
    /// The threads per directory that close the logs. `None` leaves it to the configuration.
    recovery_threads: Option<usize>,
    broker_epoch: i64,
    context: Arc<Context>,
    registry: Arc<Registry>,
    dirs: Arc<Dirs>,
    cleaning: Arc<Cleaning>,
    limit_warnings: Arc<LimitWarnings>,
    on_roll: Arc<OnRoll>,
    topics: Arc<Topics>,
    groups: Arc<Groups>,
}

impl Lifecycle {
    pub(super) fn new(
        lower: &LowerParts,
        topics: &Arc<Topics>,
        groups: &Arc<Groups>,
        options: &ManagerOptions,
    ) -> Self {
        let is_read_only = options.access == Access::ReadOnly;
        Self {
            refresher: is_read_only.then(|| Refresher::new(&lower.context, &lower.dirs)),
            recovery_threads: options.recovery_threads,
            broker_epoch: options.broker_epoch,
            context: Arc::clone(&lower.context),
            registry: Arc::clone(&lower.registry),
            dirs: Arc::clone(&lower.dirs),
            cleaning: Arc::clone(&lower.cleaning),
            limit_warnings: Arc::clone(&lower.limit_warnings),
            on_roll: Arc::clone(&lower.on_roll),
            topics: Arc::clone(topics),
            groups: Arc::clone(groups),
        }
    }

    /// Completes startup: prepares the loaded logs to be served.
    pub(super) fn admit_loaded(&self, report: &mut Report) -> Result<()> {
        for log in self.registry.logs() {
            self.link(&log);
        }
        self.groups.record_startup();
        if self.context.access() == Access::ReadOnly {
            return Ok(());
        }
        self.dirs.rewrite_stale_checkpoints(report)?;
        for log in self.registry.logs() {
            if let Err(e) = self.dirs.set_foreign_future_aside(&log) {
                let text = format!("cannot set the copy of an earlier log of this name aside: {e}");
                let dir = log.dir();
                report.add(FindingKind::Ignored, log_in(&dir, log.partition()), text);
            }
            self.on_roll.admit(&log, true);
            self.topics.admit_loaded(&log, report);
            // Apply a truncation that the log's future log has missed, if the file `klog.outdated` records one.
            if let Some(text) = self.dirs.trim_as_marked(&log) {
                let dir = log.dir();
                report.add(FindingKind::Repaired, log_in(&dir, log.partition()), text);
            }
        }
        ensure_any_online(self.dirs.all())
    }

    /// Prepares a log to be served after startup: connects it to the other parts of the manager, and configures it. It does not add the log
    /// to the registry. The caller has locked the current logs for an update.
    fn admit(&self, log: &Arc<Log>) {
        self.link(log);
        self.on_roll.admit(log, log.size_bytes() > 0);
        self.topics.admit(log);
    }

    /// Connects a log to the committed offsets and, if it is read-only, to its owner's directories. A replica is kept at its checkpointed
    /// high watermark.
    fn link(&self, log: &Arc<Log>) {
        if let Some(refresher) = &self.refresher {
            refresher.link(log);
        }
        self.groups.link(log);
        self.topics.hold_replica(log);
    }

    /// Loads an existing log after startup. Another process may have written to it, so it is recovered as after a crash. `stored` has its
    /// checkpointed offsets.
    fn load(&self, place: LogPlace, stored: Stored) -> Result<Log> {
        let (partition, source) = (&place.partition, self.context.high_watermarks());
        let mut options = load_options(&self.topics.config(), stored, partition, source);
        options.config = self.topics.read_config(partition, &place.dir)?;
        options.is_replica |= self.topics.is_replica(partition);
        let (log, _) = self.context.open_log(place, &options)?;
        log.published().keep_loaded_watermark(stored.high_watermark);
        Ok(log)
    }

    /// Closes the logs. Each directory whose logs all closed cleanly gets its checkpoints and its clean-shutdown marker.
    pub(super) fn close(&self) -> Result<()> {
        // False means that the manager was closed before.
        if !self.context.close() {
            return Ok(());
        }
        self.context.monitor().events().end();
        let _no_load = self.registry.lock_loading();
        self.cleaning.abort_all();
        if self.context.access() == Access::ReadOnly {
            self.abandon();
            return Ok(());
        }
        let _no_swap = self.registry.begin_swap();
        let logs = self.registry.take_all();
        // Start the write-back of all logs, so that their syncs overlap.
        Log::start_flushes(logs.iter());
        let outcomes = self.close_logs(&logs);
        let mut first_failure = Ok(());
        // A directory that startup could not load has accepted no record, so its failure is not one of the close.
        for dir in self.dirs.all().iter().filter(|dir| dir.was_loaded()) {
            let mut here = logs.iter().zip(&outcomes).filter(|(log, _)| dir.holds(log));
            let closed = here.try_for_each(|(_, outcome)| outcome.clone());
            let closed = closed.and_then(|()| self.dirs.shut_down(dir, &logs, self.broker_epoch));
            first_failure = first_failure.and(closed);
        }
        self.release();
        first_failure
    }

    /// Ends the manager without writing anything, as a crash of the process would.
    pub(super) fn abandon(&self) {
        self.context.close();
        self.cleaning.abort_all();
        self.context.monitor().events().end();
        let _no_swap = self.registry.begin_swap();
        let logs = self.registry.take_all();
        for log in &logs {
            log.abandon();
        }
        self.release();
    }

    /// Closes all files, and then unlocks the directories and a consumer's group files. The order matters: a file that is still mapped
    /// would keep the next owner's recovery from dropping its cached pages.
    fn release(&self) {
        self.context.release_files();
        self.dirs.all().iter().for_each(LogDir::unlock);
        self.groups.release_claims();
    }

    fn close_logs(&self, logs: &[Arc<Log>]) -> Vec<Result<()>> {
        let config = self.topics.config();
        let configured = config.broker.num_recovery_threads_per_data_dir;
        let per_dir = self.recovery_threads.unwrap_or(configured as usize);
        let threads = per_dir * self.dirs.all().len();
        thread::map_in_parallel("klog-closing", threads, logs, |log| log.close())
    }
}
