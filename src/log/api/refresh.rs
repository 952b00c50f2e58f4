//! The refreshes of a read-only log: for its manager, for a waiter, and for a read that met outdated state.

use std::sync::Arc;

use crate::error::Result;
use crate::io::changes::{AsOf, Versions};
use crate::io::{Bell, Deadline};
use crate::log::read_only::ATTEMPTS_MAX;
use crate::log::{Log, LogPlace, OwnerDirs, Refreshed, Stored};

impl Log {
    /// Applies what the owner of a read-only log has changed, and its checkpoints if `stored` is given. A batch that is still
    /// being written is left for later. A log that this process owns is always up to date.
    #[doc(hidden)]
    pub fn refresh(&self, stored: Option<&Stored>) -> Result<Refreshed> {
        self.check_open()?;
        let Some(refresher) = &self.refresher else {
            return Ok(Refreshed::UpToDate);
        };
        let before = refresher
            .versions(AsOf::Now)
            .map(|now| Versions { parent: 0, ..now });
        refresher.refresh(stored, before, || self.places())
    }

    /// Where the owner may have put this log.
    fn places(&self) -> Result<Vec<(LogPlace, Stored)>> {
        let dirs = self.owner_dirs();
        dirs.map_or(Ok(Vec::new()), |dirs| dirs.places(self))
    }

    /// Refreshes a read-only log with its owner's present checkpoints, and closes it if it was deleted.
    pub(crate) fn catch_up_with_owner(&self) -> Result<()> {
        self.catch_up_as_of(AsOf::Now)
    }

    fn catch_up_as_of(&self, as_of: AsOf) -> Result<()> {
        self.check_open()?;
        let Some(refresher) = &self.refresher else {
            return Ok(());
        };
        let before = refresher.versions(as_of);
        let has_checkpoints = before
            .zip(refresher.settled())
            .is_some_and(|(now, then)| now.parent == then.parent && now.has_entries_of(&then));
        let stored = self
            .owner_dirs()
            .filter(|_| !has_checkpoints)
            .map(|dirs| dirs.stored(self));
        if refresher.refresh(stored.transpose()?.as_ref(), before, || self.places())?
            == Refreshed::Gone
        {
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

    /// Refreshes a read-only log for a caller that will try again.
    pub(crate) fn poll_owner(&self, as_of: AsOf) -> Result<()> {
        match self.catch_up_as_of(as_of) {
            Err(e) if e.is_changed_meanwhile() => Ok(()),
            other => other,
        }
    }

    /// When a caller that waits for a read-only log must call [`Self::poll_owner`], unless its bell rings earlier.
    pub(crate) fn next_poll(&self) -> Deadline {
        self.refresher
            .as_ref()
            .map_or(Deadline::NEVER, |refresher| refresher.next_poll())
    }

    /// Rings `bell` when the file system reports the owner's next change. Returns whether one awaits a refresh already.
    pub(crate) fn ring_on_change(&self, bell: &Arc<Bell>) -> bool {
        self.refresher
            .as_ref()
            .is_some_and(|refresher| refresher.ring_on_change(bell) && refresher.has_notice())
    }

    /// Whether a refresh with these checkpoints is known to change nothing, as of the last check for notices.
    pub(crate) fn is_current(&self, stored: &Stored) -> bool {
        self.refresher
            .as_ref()
            .is_some_and(|refresher| refresher.is_current(stored))
    }

    /// The versions of a watched log's files, as of the last check for notices.
    pub(crate) fn known_versions(&self) -> Option<Versions> {
        self.refresher.as_ref()?.watch()?.versions(AsOf::LastCheck)
    }

    /// The versions of a read-only log's files, which are watched from now on if possible.
    pub(crate) fn watch_files(&self, as_of: AsOf) -> Option<Versions> {
        let refresher = self.refresher.as_ref()?;
        refresher.expect_refreshes();
        refresher.versions(as_of)
    }

    /// Refreshes a consumer's log for a cursor at its end. Returns whether there may be more to read.
    #[inline(never)]
    pub(in crate::log) fn refresh_at_end(&self) -> Result<bool> {
        if !self.owner_dirs().is_some_and(OwnerDirs::is_consumer) {
            return Ok(false);
        }
        let state = || (self.published.ends(), self.published.truncations());
        let before = state();
        self.poll_owner(AsOf::Now)?;
        self.check_open().map(|()| state() != before)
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
