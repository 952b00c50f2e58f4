//! What a writer does at a size limit or on a full disk: it lets the manager free space, and tries again.

use crate::error::{Error, ErrorKind, Result};
use crate::log::Log;

impl Log {
    /// Returns `error`, unless it is a lack of space for an append of `bytes` and the manager has now freed some.
    #[cold]
    pub(crate) fn retry_if_space_is_freed(&self, error: Error, bytes: u64) -> Result<()> {
        if error.kind() != ErrorKind::LogFull && !error.is_no_space() {
            return Err(error);
        }
        self.link.note_refusal(bytes);
        match self.notify_listener(|listener| listener.free_space(&error, self, bytes)) {
            Some(true) => Ok(()),
            _ if error.kind() == ErrorKind::LogFull => Err(self.with_hold(error)),
            _ => Err(error),
        }
    }

    fn with_hold(&self, error: Error) -> Error {
        match self.describe_hold() {
            Some(hold) => error.context(hold),
            None => error,
        }
    }

    /// Runs a change that may use the reserve and the headroom.
    pub(crate) fn essential<T>(&self, change: impl FnOnce() -> T) -> T {
        self.local.shared().spaces().essential(change)
    }

    /// How many obsolete bytes it may hold as an offsets log, without using up the headroom for commits.
    pub(crate) fn obsolete_bytes_max(&self) -> u64 {
        self.local.health().space().obsolete_bytes_max()
    }

    pub(crate) fn check_own_limit(&self, bytes: u64) -> Result<()> {
        self.writer.lock().check_own_limit(bytes, &self.config())
    }

    /// Frees space as an append of `bytes` would, and fails as it would. 0 stands for the append that last found no space.
    pub(crate) fn free_space(&self, bytes: u64) -> Result<()> {
        self.local.check_changeable()?;
        let bytes = if bytes == 0 {
            self.link.last_refusal()
        } else {
            bytes
        };
        // No batch is larger, and sums of sizes cannot overflow.
        let bytes = bytes.min(u64::from(u32::MAX));
        while let Err(error) = self.check_space(bytes) {
            self.retry_if_space_is_freed(error, bytes)?;
        }
        Ok(())
    }

    fn check_space(&self, bytes: u64) -> Result<()> {
        let health = self.local.health();
        health.check()?;
        self.check_own_limit(bytes)?;
        health.space().check(bytes)?;
        if health.is_full() {
            health.space().probe_disk(bytes)?;
        }
        Ok(())
    }
}
