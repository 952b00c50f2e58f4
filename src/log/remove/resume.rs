//! Completes a segment swap or a truncation that has failed halfway.
//!
//! The files are then in a state that a load would complete. The log is *suspended*: it accepts no other change until the remaining
//! steps have run, so each change first tries them again. Every step is safe to repeat.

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
        // If the change fails again, its step calls `suspend`, which puts it back. It runs as `essential`: it may use all space that the
        // directory has reserved.
        let change = self.unfinished.lock().take();
        self.local
            .shared()
            .spaces()
            .essential(|| match change.map(|change| *change) {
                Some(Unfinished::Swap(swap)) => self.finish_swap(swap),
                Some(Unfinished::Undo(swap)) => self.undo_swap(swap),
                Some(Unfinished::Truncation(rest)) => {
                    self.finish_truncation(&mut self.writer.lock(), rest)
                }
                None => Ok(()),
            })?;
        self.writer.set_suspended(false);
        Ok(flush)
    }

    /// Suspends the log, and keeps the rest of a change for the next change or the manager's background task. The caller holds the flush
    /// lock.
    pub(super) fn suspend(&self, change: Unfinished) {
        *self.unfinished.lock() = Some(Box::new(change));
        self.writer.set_suspended(true);
        self.schedule(self.local.clock().monotonic());
    }
}
