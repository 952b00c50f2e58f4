//! The methods that refresh a read-only log. `read_only/mod.rs` has the refresh itself.
//!
//! To let a refresh skip work, the log's files are *watched* with inotify (`read_only/watch.rs`). The events become [`Versions`]: numbers
//! that change with the entries of the partition directory, with those of its `parent` (the log directory, which has the checkpoint files),
//! and with the active segment. A version of 0 means unknown. [`AsOf::Now`] reads the pending events first, which is called a *check*.
//! [`AsOf::LastCheck`] uses only the events that were already read.
//!
//! A refresh is started by the log's manager, by a thread that waits for records, or by a read that has met outdated state.

use std::sync::Arc;

use crate::error::Result;
use crate::io::changes::{AsOf, Versions};
use crate::io::{Bell, Deadline};
use crate::log::read_only::ATTEMPTS_MAX;
use crate::log::{Log, LogPlace, OwnerDirs, Refreshed, Stored};

impl Log {
    /// Applies the owner's changes to a read-only log, and also the owner's checkpoints if `stored` is given. A batch that is still
    /// being written is left for a later refresh. A log that this process owns is always up to date.
    #[doc(hidden)]
    pub fn refresh(&self, stored: Option<&Stored>) -> Result<Refreshed> {
        self.check_open()?;
        let Some(refresher) = &self.refresher else {
            return Ok(Refreshed::UpToDate);
        };
        // The checkpoint files may have changed since the caller read `stored`, so the version of their directory is unknown.
        let versions = refresher
            .versions(AsOf::Now)
            .map(|now| Versions { parent: 0, ..now });
        refresher.refresh(stored, versions, || self.places())
    }

    /// Returns the directories to which the owner may have moved this log, each with its checkpoint entries.
    fn places(&self) -> Result<Vec<(LogPlace, Stored)>> {
        let dirs = self.owner_dirs();
        dirs.map_or(Ok(Vec::new()), |dirs| dirs.places(self))
    }

    /// Refreshes a read-only log with its owner's current checkpoints, and marks it as deleted if the owner has deleted it.
    pub(crate) fn catch_up_with_owner(&self) -> Result<()> {
        self.catch_up_as_of(AsOf::Now)
    }

    /// As [`Self::catch_up_with_owner`]. `as_of` says whether to check for events first.
    fn catch_up_as_of(&self, as_of: AsOf) -> Result<()> {
        self.check_open()?;
        let Some(refresher) = &self.refresher else {
            return Ok(());
        };
        // The checkpoints need not be read again if no entry of the log directory or the partition directory has changed since the last
        // complete refresh.
        let versions = refresher.versions(as_of);
        let are_checkpoints_current =
            versions
                .zip(refresher.last_versions())
                .is_some_and(|(now, then)| {
                    let is_partition_dir_unchanged = now.has_entries_of(&then);
                    now.parent == then.parent && is_partition_dir_unchanged
                });
        let stored = match self.owner_dirs() {
            Some(dirs) if !are_checkpoints_current => Some(dirs.stored(self)?),
            _ => None,
        };
        let refreshed = refresher.refresh(stored.as_ref(), versions, || self.places())?;
        if refreshed == Refreshed::Gone {
            self.mark_deleted();
        }
        Ok(())
    }

    /// Waits for a running refresh, and repeats the last one if it has failed, so that the caller does not see a half-applied refresh.
    ///
    /// For example, compaction removes a key's old record because a newer one exists. A half-applied refresh may show the compacted segment
    /// but not yet the newer record, and the key would seem to be missing.
    pub(crate) fn complete_refresh(&self) -> Result<()> {
        match &self.refresher {
            Some(refresher) if refresher.has_failed() => self.catch_up_with_owner(),
            _ => Ok(()),
        }
    }

    /// Whether the log belongs to a read-only manager.
    pub(crate) fn has_read_only_manager(&self) -> bool {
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

    /// Refreshes a read-only log. Succeeds even if the owner's concurrent changes prevented that, because the caller will poll again.
    pub(crate) fn poll_owner(&self, as_of: AsOf) -> Result<()> {
        match self.catch_up_as_of(as_of) {
            Err(e) if e.is_changed_meanwhile() => Ok(()),
            other => other,
        }
    }

    /// Returns when a waiter on a read-only log must call [`Self::poll_owner`], unless [`Self::wake_on_change`] wakes it earlier.
    pub(crate) fn next_poll(&self) -> Deadline {
        self.refresher
            .as_ref()
            .map_or(Deadline::NEVER, |refresher| refresher.next_poll())
    }

    /// Signals `bell`, a waiter's wake-up signal, when the file system reports the owner's next change. Returns whether a reported change
    /// already awaits a refresh.
    pub(crate) fn wake_on_change(&self, bell: &Arc<Bell>) -> bool {
        self.refresher.as_ref().is_some_and(|refresher| {
            refresher.wake_on_change(bell) && refresher.has_pending_change()
        })
    }

    /// Whether a refresh with these checkpoints is known to change nothing, as of the last check for events.
    pub(crate) fn is_current(&self, stored: &Stored) -> bool {
        self.refresher
            .as_ref()
            .is_some_and(|refresher| refresher.is_current(stored))
    }

    /// Returns the versions of a watched log's files, as of the last check for events.
    pub(crate) fn known_versions(&self) -> Option<Versions> {
        self.refresher.as_ref()?.watch()?.versions(AsOf::LastCheck)
    }

    /// Starts to watch the files of a read-only log at once, which otherwise happens only after a few refreshes. Returns their versions, or
    /// `None` if they cannot be watched.
    pub(crate) fn watch_files(&self, as_of: AsOf) -> Option<Versions> {
        let refresher = self.refresher.as_ref()?;
        refresher.watch_from_next_call();
        refresher.versions(as_of)
    }

    /// Refreshes the log for a cursor that has reached its end, if the manager was opened as a consumer. Returns whether there may be
    /// more to read.
    #[inline(never)]
    pub(crate) fn refresh_at_end(&self) -> Result<bool> {
        if !self.owner_dirs().is_some_and(OwnerDirs::is_consumer) {
            return Ok(false);
        }
        let state = || (self.published.ends(), self.published.truncations());
        let before = state();
        self.poll_owner(AsOf::Now)?;
        self.check_open().map(|()| state() != before)
    }

    /// Refreshes a read-only log if its owner has replaced records that this process has already seen. A cursor calls this after each
    /// read.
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

    /// Refreshes a read-only log after a read has failed on outdated state. `refreshes` counts the refreshes for that read. Returns
    /// whether to read again: always after the first refresh, and then as long as each refresh changes the segment list or truncates the
    /// log, up to `ATTEMPTS_MAX` refreshes.
    pub(super) fn refresh_for_read(&self, refreshes: &mut usize) -> Result<bool> {
        if self.refresher.is_none() || *refreshes >= ATTEMPTS_MAX {
            return Ok(false);
        }
        let segments = self.segments();
        let truncations = self.published.truncations();
        self.catch_up_with_owner()?;
        *refreshes += 1;
        let is_same =
            Arc::ptr_eq(&segments, &self.segments()) && truncations == self.published.truncations();
        Ok(*refreshes == 1 || !is_same)
    }
}
