//! What the engine does about failures. One that may have lost data retires it, and the next owner recovers the files.

use std::sync::atomic::Ordering::SeqCst;

use super::Engine;
use crate::error::{Error, ErrorKind, Result};
use crate::manager::FailedLog;
use crate::store::protocol::{Reply, Request};

impl Engine {
    /// Why the files must be recovered. The command only reports failures, so its engine never has one.
    pub(super) fn failure(&self) -> Option<&Error> {
        let failure = self.parts.manager.health().lasting_failure();
        failure.filter(|_| !self.is_for_command)
    }

    /// Stops all changes.
    pub(in crate::store) fn fail(&self, error: Error) {
        drop(self.parts.manager.health().fail(error));
        self.retire();
    }

    /// Takes the error of a request. Returns whether the engine has failed, and the next owner may execute the request.
    pub(super) fn passes_on(&self, request: &Request, error: &Error) -> bool {
        if self.failure().is_none() {
            return false;
        }
        self.retire();
        request.is_repeatable()
            || matches!(request, Request::Write(_)) && error.kind() != ErrorKind::OutcomeUnknown
    }

    /// The errors of the logs that a failing disk has kept from loading.
    fn loading_errors(&self) -> impl Iterator<Item = Error> {
        let failed = self.parts.manager.failed_logs().into_iter();
        let heals = !self.is_for_command && !self.parts.is_read_only();
        let is_disks =
            |error: &Error| error.is_disk_failure() || error.os_errno() == Some(libc::EIO);
        failed
            .map(|log| log.error)
            .filter(move |error| heals && is_disks(error))
    }

    /// If `error` is that of a log which [`Self::inspect`] will load again, the error with which calls wait for that.
    pub(super) fn while_loading(&self, error: &Error) -> Option<Error> {
        let is_same =
            |other: Error| other.path() == error.path() && other.os_errno() == error.os_errno();
        (error.is_io() && self.loading_errors().any(is_same)).then(|| {
            let text = format!(
                "the store {} is recovering from an error: {error}",
                self.parts.dir.display()
            );
            Error::new(ErrorKind::DirOffline, text).with_os_errno(error.os_errno())
        })
    }

    /// Fails while a failing disk keeps a log from loading.
    pub(super) fn check_recovered(&self) -> Result<()> {
        self.loading_errors().next().map_or(Ok(()), Err)
    }

    /// Runs about once a second. Loads the logs that an I/O error or a full disk has kept out, and removes the files of dead clients.
    pub(in crate::store) fn inspect(&self) {
        let _running = self.gate.read();
        if self.is_retired() {
            return;
        }
        let parts = &self.parts;
        parts.sessions.remove_stale_locks_if_changed();
        let mut backoff = self.loading.lock();
        let now = parts.manager.clock().monotonic();
        if backoff.pending(now).is_some() {
            return;
        }
        let mut failure = None;
        for FailedLog {
            partition, error, ..
        } in parts.manager.failed_logs()
        {
            if !error.is_io() {
                continue;
            }
            match parts.manager.retry_log(&partition) {
                Ok(_) => {
                    parts.warnings.warn(format_args!(
                        "{partition} has loaded after an error: {error}"
                    ));
                    parts.catalog.wake_all();
                    parts.upkeep.space_changed();
                }
                Err(again) => failure = Some(again),
            }
        }
        if let Some(error) = failure {
            backoff.fail(error, now);
        }
    }

    /// Retires if a corrupt log needs salvage. The request then goes to the engine that has salvaged it.
    pub(super) fn salvage(&self) -> Result<Reply> {
        let is_corrupt = |log: &FailedLog| {
            log.error.is_corrupt_data() || log.error.kind() == ErrorKind::CorruptState
        };
        let failed_logs = self.parts.manager.failed_logs();
        let has_failed_log = !self.has_salvaged && failed_logs.iter().any(is_corrupt);
        if !has_failed_log && !self.has_met_corruption.load(SeqCst) {
            return Ok(Reply::Done);
        }
        self.wants_salvage.store(true, SeqCst);
        self.retire();
        Err(Error::new(
            ErrorKind::Cancelled,
            "the owner recovers its files again",
        ))
    }

    /// Whether the same process must open the next engine, with salvage.
    pub(in crate::store) fn wants_salvage(&self) -> bool {
        self.wants_salvage.load(SeqCst)
    }
}
