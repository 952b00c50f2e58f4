//! Lets a reader notice that compaction has removed a tombstone before it was read.
//!
//! Such a reader may have read the key's value, and would keep it for ever. So before the cleaner removes tombstones, it stores their last
//! offset and the time in `klog.properties`. A group whose position is at or below that offset fails once:
//!
//! - at the next call of its open cursor;
//! - or when it resumes, if its commit is not later than that time;
//! - or, in a store, in one of its subscriptions (`store/owner/groups/tombstones.rs`).
//!
//! So a commit's time says whether the group knew of the removal. The stored time is not before any earlier commit, whatever the clock has
//! done. A commit that follows the removal gets a later time only if the group knew of it.
//!
//! A reader without a group has no commit, so the time at which it began to read decides: see [`Log::removal_missed_since`].
//!
//! An erasure and the update of a copy (`backup/tombstones.rs`) store a removal too.

use std::collections::BTreeMap;

use crate::error::{Error, ErrorKind, Result};
use crate::format::log_properties::RemovedTombstones;
use crate::format::offset_commit::OFFSETS_TOPIC;
use crate::format::timer;
use crate::io::sync::Mutex;
use crate::log::{Log, PropertiesFile};
use crate::types::{Offset, TimestampMs};

/// What this process knows of the removals in a log.
#[derive(Debug, Default)]
pub(super) struct Removals(Mutex<Known>);

#[derive(Debug, Default)]
struct Known {
    /// The latest *removal*: the last offset and the time that the cleaner has stored.
    latest: Option<RemovedTombstones>,
    /// For each group that has resumed or committed, the latest removal that it knows of.
    checked: BTreeMap<String, Option<RemovedTombstones>>,
}

impl Log {
    /// Whether the log keeps track of removed tombstones. A log that follows Kafka does not, and neither do the internal topics of offsets
    /// and timers. A queue need not, because it removes only what its groups have finished.
    pub(crate) fn reports_removed_tombstones(&self) -> bool {
        let rules = self.config().rules;
        !rules.follows_kafka
            && !rules.deletes_when_consumed
            && ![OFFSETS_TOPIC, timer::TOPIC].contains(&&*self.partition().topic)
    }

    /// Reads the latest removal from the file, because the owner may be another process.
    pub(crate) fn read_removed_tombstones(&self) -> Result<Option<RemovedTombstones>> {
        let removed = PropertiesFile::read_removal(self.local.fs(), &self.dir())?;
        self.remember_removed_tombstones(removed);
        Ok(removed)
    }

    /// Records `removed` as the latest removal, unless a later one is known.
    pub(crate) fn remember_removed_tombstones(&self, removed: Option<RemovedTombstones>) {
        let Some(removed) = removed else { return };
        let mut removals = self.removals().0.lock();
        // The cleaner may have recorded a later removal since the caller read the file.
        if removals
            .latest
            .is_none_or(|known| known.time <= removed.time)
        {
            removals.latest = Some(removed);
        }
    }

    /// Records that `group` has checked its position against `removed`.
    pub(crate) fn note_checked_tombstones(&self, group: &str, removed: Option<RemovedTombstones>) {
        let mut removals = self.removals().0.lock();
        removals.checked.insert(group.to_owned(), removed);
    }

    /// Makes the next commit of `group` read again which removal it knows of.
    pub(crate) fn forget_checked_tombstones(&self, group: &str) {
        self.removals().0.lock().checked.remove(group);
    }

    /// Whether this process has yet to learn which removal `group` knows of.
    pub(crate) fn has_unchecked_tombstones(&self, group: &str) -> bool {
        self.reports_removed_tombstones() && !self.removals().0.lock().checked.contains_key(group)
    }

    /// The latest removal, unless `group` knows of it.
    pub(crate) fn unchecked_removal(&self, group: &str) -> Option<RemovedTombstones> {
        let removals = self.removals().0.lock();
        let is_known = removals.checked.get(group) == Some(&removals.latest);
        if is_known { None } else { removals.latest }
    }

    /// Returns the time to store with a commit of `position` by `group`. If the group may have missed tombstones and does not know it yet,
    /// that is the time of the removal, so that it still fails when it resumes. Otherwise it is after that time.
    pub(crate) fn commit_time(&self, group: &str, position: Offset) -> TimestampMs {
        let Some(removals) = self.tombstone_removals_if_any() else {
            return self.now();
        };
        let removals = removals.0.lock();
        let Some(latest) = removals.latest else {
            return self.now();
        };
        let checked = removals.checked.get(group);
        let is_unaware = checked.is_some_and(|checked| *checked != Some(latest));
        if is_unaware && position <= latest.last_offset {
            return latest.time;
        }
        self.now().max(latest.first_later_time())
    }

    /// The time that the log's records date from. A read-only log may still have values that its owner has removed since.
    pub(crate) fn current_at(&self) -> TimestampMs {
        match &self.refresher {
            Some(refresher) => refresher.current_at(),
            None => self.now(),
        }
    }

    /// Returns the latest removal, if a reader that began at `since` and is now at `position` may have read a value that one of its
    /// tombstones had deleted.
    pub(crate) fn removal_missed_since(
        &self,
        since: TimestampMs,
        position: Offset,
    ) -> Result<Option<RemovedTombstones>> {
        if !self.reports_removed_tombstones() {
            return Ok(None);
        }
        let latest = self.read_removed_tombstones()?;
        Ok(latest.filter(|latest| latest.had_values_at(since) && position <= latest.last_offset))
    }

    /// The error for a reader at `position`, if it may have missed one of the `removed` tombstones.
    pub(crate) fn missed_tombstones(
        &self,
        removed: RemovedTombstones,
        position: Offset,
    ) -> Option<Error> {
        let last = removed.last_offset;
        if position > last {
            return None;
        }
        let text = format!(
            "compaction or an erasure has removed tombstones of {} up to offset {last}, which the reader at offset {position} has not seen, so it may \
             keep deleted keys; rebuild its state from the log start, or try again to continue at offset {position}. To give readers \
             more time, raise delete.retention.ms or set klog.retention.groups",
            self.partition()
        );
        let error = self.local.error(ErrorKind::OffsetOutOfRange, text);
        Some(error.at_offset(last))
    }
}
