//! Completes a segment swap or a truncation that has failed halfway.
//!
//! The files are then in an intermediate state, which the next startup would complete. Until the remaining steps have run, the log is
//! *suspended*: it accepts no other change. So each change first tries those steps again. Every step is safe to repeat.

use super::replace::Swap;
use super::truncate::Truncation;
use super::{FlushGuard, Remover};
use crate::error::Result;

/// The part of a failed change that remains to be done.
#[derive(Debug)]
pub(super) enum Unfinished {
    /// A swap to complete.
    Swap(Swap),
    /// A swap whose new files must be removed.
    Undo(Swap),
    /// A truncation to complete.
    Truncation(Truncation),
}

impl Remover {
    /// Completes an unfinished change, if there is one. The caller holds no lock of the log.
    pub(crate) fn resume(&self) -> Result<()> {
        if self.writer.is_suspended() {
            self.lock_and_resume()?;
        }
        Ok(())
    }

    /// Takes the flush lock, and completes an unfinished change.
    pub(super) fn lock_and_resume(&self) -> Result<FlushGuard<'_>> {
        let flush = self.flusher.lock();
        if !self.writer.is_suspended() {
            return Ok(flush);
        }
        self.local.check_open()?;
        self.local.health().check()?;
        // If the change fails again, its step calls `suspend`, which stores it again.
        let change = self.unfinished.lock().take();
        let finish = || match change.map(|change| *change) {
            Some(Unfinished::Swap(swap)) => self.finish_swap(swap),
            Some(Unfinished::Undo(swap)) => self.undo_swap(swap),
            Some(Unfinished::Truncation(rest)) => {
                self.finish_truncation(&mut self.writer.lock(), rest)
            }
            None => Ok(()),
        };
        self.local.shared().spaces().essential(finish)?;
        self.writer.set_suspended(false);
        Ok(flush)
    }

    /// Suspends the log, and stores the remaining steps. The next change of the log retries them, and so does the manager's background
    /// task, which is scheduled here. The caller holds the flush lock.
    pub(super) fn suspend(&self, change: Unfinished) {
        *self.unfinished.lock() = Some(Box::new(change));
        self.writer.set_suspended(true);
        self.schedule(self.local.clock().monotonic());
    }
}
