//! Swaps and truncations that a failed call has left halfway.
//!
//! Their files are in a state that a load would complete. The log takes no other change until the remaining steps have run, so
//! each change first tries them again. Every step may be repeated.

use super::replace::Swap;
use super::truncate::Truncation;
use super::{FlushGuard, Remover};
use crate::error::Result;

#[derive(Debug)]
pub(super) enum Unfinished {
    /// A swap to complete.
    Swap(Swap),
    /// A swap whose new files must be removed.
    Undo(Swap),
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

    /// Keeps the rest of a change for the next change or tick. The caller holds the flush lock.
    pub(super) fn suspend(&self, change: Unfinished) {
        *self.unfinished.lock() = Some(Box::new(change));
        self.writer.set_suspended(true);
        self.schedule(self.local.clock().monotonic());
    }
}
