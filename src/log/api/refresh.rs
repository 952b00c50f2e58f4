//! The refreshes of a read-only log: for its manager, for a waiter, and for a read that met outdated state.

use std::sync::Arc;

use crate::error::Result;
use crate::log::read_only::ATTEMPTS_MAX;
use crate::log::{Log, LogPlace, Refreshed, Stored};

impl Log {
    /// Applies what the owner of a read-only log has changed, and its checkpoints if `stored` is given. A batch that is still
    /// being written is left for later. A log that this process owns is always up to date.
    #[doc(hidden)]
    pub fn refresh(&self, stored: Option<&Stored>) -> Result<Refreshed> {
        self.check_open()?;
        let Some(refresher) = &self.refresher else {
            return Ok(Refreshed::UpToDate);
        };
        refresher.refresh(stored, || self.places())
    }

    /// Where the owner may have put this log.
    fn places(&self) -> Result<Vec<(LogPlace, Stored)>> {
        let dirs = self.owner_dirs();
        dirs.map_or(Ok(Vec::new()), |dirs| dirs.places(self))
    }

    /// Refreshes a read-only log with its owner's present checkpoints, and closes it if it was deleted.
    pub(crate) fn catch_up_with_owner(&self) -> Result<()> {
        let stored = self.owner_dirs().map(|dirs| dirs.stored(self));
        if self.refresh(stored.transpose()?.as_ref())? == Refreshed::Gone {
            self.mark_deleted();
        }
        Ok(())
    }

    /// Waits for a running refresh, and repeats one that has failed. Halfway through a refresh, a log can have compacted segments
    /// without the records that superseded theirs.
    pub(crate) fn complete_refresh(&self) -> Result<()> {
        match &self.refresher {
            Some(refresher) if refresher.has_failed() => self.catch_up_with_owner(),
            _ => Ok(()),
        }
    }

    /// Whether a read-only manager serves this log.
    pub(crate) fn is_followed(&self) -> bool {
        self.owner_dirs().is_some()
    }

    /// Returns whether a refresh has found a new `klog.properties` since the last call.
    pub(crate) fn take_properties_change(&self) -> bool {
        let refresher = self.refresher.as_ref();
        refresher.is_some_and(|refresher| refresher.take_properties_change())
    }

    /// Makes the next [`Self::take_properties_change`] return true.
    pub(crate) fn mark_properties_changed(&self) {
        if let Some(refresher) = &self.refresher {
            refresher.mark_properties_changed();
        }
    }

    /// Refreshes a read-only log for a caller that waits for it.
    pub(crate) fn poll_owner(&self) -> Result<()> {
        match self.catch_up_with_owner() {
            Err(e) if e.is_changed_meanwhile() => Ok(()),
            other => other,
        }
    }

    /// Refreshes a read-only log whose owner has written new records at known offsets. A cursor calls this after each read.
    #[inline(never)]
    pub(in crate::log) fn refresh_if_overwritten(&self) -> Result<()> {
        match &self.refresher {
            Some(refresher) if refresher.is_overwritten(|| self.places())? => {
                self.catch_up_with_owner()?;
                self.check_open()
            }
            _ => Ok(()),
        }
    }

    /// Refreshes a read-only log that lacks what a read needed. Returns whether to read again: after the first refresh, and
    /// then while each one changes the segments.
    pub(super) fn refresh_for_read(&self, refreshes: &mut usize) -> Result<bool> {
        if self.refresher.is_none() || *refreshes >= ATTEMPTS_MAX {
            return Ok(false);
        }
        let (segments, truncations) = (self.segments(), self.published.truncations());
        self.catch_up_with_owner()?;
        *refreshes += 1;
        let is_same =
            Arc::ptr_eq(&segments, &self.segments()) && truncations == self.published.truncations();
        Ok(*refreshes == 1 || !is_same)
    }
}
