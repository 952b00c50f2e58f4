//! What the *engine*, which executes a store's requests, does about failures of the disk and about corrupt logs.
//!
//! - A failure that may have lost data *retires* the engine: it takes no more requests. The next engine, in this process or another,
//!   recovers the files and executes the interrupted calls.
//! - A log that an I/O error has kept from loading is tried again, and calls that need it wait.
//! - A corrupt log stays as it is, until a program asks for *salvage*, which drops the corrupt records.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use crate::error::{Error, ErrorKind, Result};
use crate::io::sync::Mutex;
use crate::manager::FailedLog;
use crate::store::StoreOptions;
use crate::store::backoff::Backoff;
use crate::store::owner::context::Context;
use crate::store::owner::gate::Gate;
use crate::store::owner::topics::Catalog;
use crate::store::owner::upkeep::Upkeep;
use crate::store::protocol::Request;

pub(crate) struct Recovery {
    context: Arc<Context>,
    upkeep: Arc<Upkeep>,
    gate: Arc<Gate>,
    catalog: Arc<Catalog>,
    /// Whether this engine was opened with salvage.
    has_salvaged: bool,
    /// Whether a handle has asked for salvage since, and a log needs it.
    wants_salvage: AtomicBool,
    /// Whether a read has failed because of corrupt data.
    has_met_corruption: AtomicBool,
    /// Spaces out the attempts to load a log again.
    loading: Mutex<Backoff>,
}

impl Recovery {
    pub(crate) fn new(
        context: &Arc<Context>,
        upkeep: &Arc<Upkeep>,
        gate: &Arc<Gate>,
        catalog: &Arc<Catalog>,
        options: &StoreOptions,
    ) -> Self {
        Self {
            context: Arc::clone(context),
            upkeep: Arc::clone(upkeep),
            gate: Arc::clone(gate),
            catalog: Arc::clone(catalog),
            has_salvaged: options.salvage,
            wants_salvage: AtomicBool::new(false),
            has_met_corruption: AtomicBool::new(false),
            loading: Mutex::default(),
        }
    }

    /// Takes the error of a request. Returns whether the engine has failed, and the next engine may safely execute the request.
    pub(crate) fn passes_on(&self, request: &Request, error: &Error) -> bool {
        if self.gate.failure().is_none() {
            return false;
        }
        self.gate.retire();
        // A write is atomic, so it has stored nothing unless its error says that the outcome is unknown.
        request.is_repeatable()
            || matches!(request, Request::Write(_)) && error.kind() != ErrorKind::OutcomeUnknown
    }

    /// Remembers whether an error shows corruption, which a later request for salvage then repairs.
    pub(crate) fn note_error(&self, error: &Error) {
        self.has_met_corruption
            .fetch_or(error.is_corrupt_data(), SeqCst);
    }

    /// The errors of the logs that a failing disk has kept from loading, if this engine will try those again. A read-only store and
    /// the `klog` command do not.
    fn loading_errors(&self) -> impl Iterator<Item = Error> {
        let failed = self.context.manager().failed_logs().into_iter();
        let tries_again = !self.context.is_for_command() && !self.context.is_read_only();
        let is_from_disk =
            |error: &Error| error.is_disk_failure() || error.os_errno() == Some(libc::EIO);
        failed
            .map(|log| log.error)
            .filter(move |error| tries_again && is_from_disk(error))
    }

    /// If `error` is that of a log which will be loaded again, returns DIR_OFFLINE instead. A handle waits after that error.
    pub(crate) fn while_loading(&self, error: &Error) -> Option<Error> {
        let is_same =
            |other: Error| other.path() == error.path() && other.os_errno() == error.os_errno();
        (error.is_io() && self.loading_errors().any(is_same)).then(|| {
            let text = format!(
                "the store {} is recovering from an error: {error}",
                self.context.dir().display()
            );
            Error::new(ErrorKind::DirOffline, text).with_os_errno(error.os_errno())
        })
    }

    /// Fails while a failing disk keeps a log from loading.
    pub(crate) fn check_recovered(&self) -> Result<()> {
        self.loading_errors().next().map_or(Ok(()), Err)
    }

    /// Loads the logs that an I/O error or a full disk has kept out, unless the last attempt has failed only recently.
    pub(crate) fn retry_logs(&self) {
        let manager = self.context.manager();
        let mut backoff = self.loading.lock();
        let now = self.context.monotonic();
        if backoff.pending(now).is_some() {
            return;
        }
        let mut failure = None;
        for FailedLog {
            partition, error, ..
        } in manager.failed_logs()
        {
            if !error.is_io() {
                continue;
            }
            match manager.retry_log(&partition) {
                Ok(_) => {
                    self.context.warn(format_args!(
                        "{partition} has loaded after an error: {error}"
                    ));
                    self.catalog.wake_all();
                    self.upkeep.space_changed();
                }
                Err(again) => failure = Some(again),
            }
        }
        if let Some(error) = failure {
            backoff.fail(error, now);
        }
    }

    /// Succeeds if nothing needs salvage. Otherwise it retires the engine, because only loading can salvage a log, and fails with
    /// CANCELLED. The request then goes to the engine that has salvaged it.
    pub(crate) fn salvage(&self) -> Result<()> {
        let is_corrupt = |log: &FailedLog| {
            log.error.is_corrupt_data() || log.error.kind() == ErrorKind::CorruptState
        };
        let failed_logs = self.context.manager().failed_logs();
        // A log that has failed even with salvage would only fail again.
        let has_failed_log = !self.has_salvaged && failed_logs.iter().any(is_corrupt);
        if !has_failed_log && !self.has_met_corruption.load(SeqCst) {
            return Ok(());
        }
        self.wants_salvage.store(true, SeqCst);
        self.gate.retire();
        Err(Error::new(
            ErrorKind::Cancelled,
            "the owner recovers its files again",
        ))
    }

    /// Whether the same process must open the next engine, with salvage.
    pub(crate) fn wants_salvage(&self) -> bool {
        self.wants_salvage.load(SeqCst)
    }
}
