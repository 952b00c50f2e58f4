//! The methods of [`Manager`] that only a store calls.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use super::needed::{self, Standings};
use super::notes::Noted;
use crate::cleaner::erase::{Choice, Erased};
use crate::cleaner::queue::Needed;
use crate::config::{Declared, TopicOverrides};
use crate::error::{Error, Result};
use crate::format::group_notes::Note;
use crate::format::store_file::StoreFile;
use crate::io::{FileSystem, Space, Usage};
use crate::log::{DirHealth, Log, LogListener, Need, with_limits};
use crate::manager::cleaning::{Availability, Work};
use crate::manager::compaction::Roll;
use crate::manager::reclaim::{TopicNeed, remove_below};
use crate::manager::{Manager, Pass};
use crate::types::{Offset, TopicPartition};

impl Manager {
    /// As [`Self::alter_topic_config`], and stores the topic's kind and partition count.
    pub(crate) fn declare_topic(
        &self,
        topic: &str,
        declared: Declared,
        set: &TopicOverrides,
    ) -> Result<()> {
        self.topics
            .alter_topic_config(topic, Some(declared), set, &[])
    }

    /// The groups that [`Self::set_store_groups`] has stored.
    pub(crate) fn store_groups(&self, topic: &str) -> Vec<String> {
        self.topics.store_groups(topic)
    }

    /// Durably stores the names of a declared topic's groups with its configuration.
    pub(crate) fn set_store_groups(&self, topic: &str, groups: &[String]) -> Result<()> {
        self.topics.set_store_groups(topic, groups)
    }

    /// Replaces the limit in `klog.store`.
    pub(crate) fn store_limit(&self, dir: &Path, max_bytes: Option<u64>) -> Result<()> {
        self.dirs
            .store_files()
            .store_limit(&self.context, &self.registry, dir, max_bytes)
    }

    /// Replaces the grace in `klog.store`, if that still has this `limit`. The grace is the store's lowest size since its limit was
    /// lowered.
    pub(crate) fn store_grace(
        &self,
        dir: &Path,
        limit: Option<u64>,
        bytes: Option<u64>,
    ) -> Result<()> {
        self.dirs
            .store_files()
            .store_grace(&self.context, dir, limit, bytes)
    }

    pub(crate) fn write_store_file(&self, dir: &Path, file: &StoreFile) -> Result<()> {
        self.dirs.store_files().replace(&self.context, dir, file)
    }

    /// Runs a small change that may use the reserve and the headroom.
    pub(crate) fn essential<T>(&self, change: impl FnOnce() -> T) -> T {
        self.context.essential(change)
    }

    /// The usage of the first directory, if it has a limit.
    pub(crate) fn usage(&self) -> Option<Usage> {
        self.dirs.all().first()?.health().space().usage()
    }

    /// The state of the first directory. An open manager has one.
    pub(crate) fn health(&self) -> &Arc<DirHealth> {
        self.dirs.all()[0].health()
    }

    pub(crate) fn space(&self) -> &Arc<Space> {
        self.health().space()
    }

    /// Frees space under the limit of a topic. Otherwise fails with `refusal`, and adds what holds the space.
    pub(crate) fn free_topic_space(&self, refusal: Error, need: TopicNeed<'_>) -> Result<()> {
        self.reclaim.free_topic_space(refusal, need)
    }

    /// The records of a queue that finishing them in `group` would not free.
    pub(crate) fn needed_by_others(&self, log: &Log, group: &str) -> Result<Needed> {
        needed::by_others(&self.groups, log, group)
    }

    /// What the other groups of a queue need, to find the records that `group` can free soonest.
    pub(crate) fn standings(&self, log: &Log, group: &str) -> Result<Standings> {
        needed::standings(&self.groups, log, group)
    }

    /// The size of a log without the records that every group of a queue has finished, as far as they can be read.
    pub(crate) fn unfinished_bytes(&self, log: &Log) -> u64 {
        self.reclaim
            .queues()
            .unfinished_bytes(log)
            .unwrap_or_else(|_| log.size_bytes())
    }

    /// The file system below the manager's own layers.
    pub(crate) fn disk(&self) -> &Arc<dyn FileSystem> {
        self.context.disk()
    }

    /// The position of `group` in a log, and its notes: the state of its jobs.
    pub(crate) fn noted(&self, log: &Log, group: &str) -> Result<Noted> {
        self.groups.noted(log, group)
    }

    /// As [`Self::noted`], without I/O or corrections, for assertions.
    #[cfg(debug_assertions)]
    pub(crate) fn last_noted(&self, log: &Log, group: &str) -> Option<Noted> {
        self.groups.last_noted(log, group)
    }

    /// The groups that have a commit or a group file in a log. A name may appear twice.
    pub(crate) fn groups_of(&self, log: &Log) -> Result<Vec<String>> {
        self.groups.names_in(log)
    }

    /// Whether the group has a group file in this log. It has one if a consumer of the log API, in another process, is using the group or
    /// was the last to use it.
    pub(crate) fn has_group_file(&self, log: &Log, group: &str) -> Result<bool> {
        let path = crate::log::group_files::path(&log.dir(), group);
        path.map_or(Ok(false), |path| crate::io::exists(&**self.disk(), &path))
    }

    /// The error for `group`, if it does not know that compaction has removed tombstones at or after its committed offset.
    pub(crate) fn missed_tombstones(&self, log: &Log, group: &str) -> Result<Option<Error>> {
        // The first call works out from the group's last commit whether it knows of the latest removal. The second returns that removal
        // unless the group does.
        self.groups.recall_tombstones(log, group);
        let Some(removed) = log.unchecked_removal(group) else {
            return Ok(None);
        };
        let position = self.committed_offset(log, group)?;
        let missed = position.and_then(|position| log.missed_tombstones(removed, position));
        if missed.is_none() {
            log.note_checked_tombstones(group, Some(removed));
        }
        Ok(missed)
    }

    /// Appends `notes` and, if there is an `offset`, a commit as one batch. The group's other notes stay. Returns the partition of
    /// `__consumer_offsets` that the caller must sync.
    pub(crate) fn commit_noted(
        &self,
        log: &Log,
        group: &str,
        offset: Option<Offset>,
        notes: &[Note],
    ) -> Result<Arc<Log>> {
        let create = |partition: &TopicPartition, overrides: &TopicOverrides| {
            self.get_or_create_internal(partition, None, overrides)
        };
        let commit = || {
            let (offsets, is_due) = self
                .groups
                .commit_noted(log, group, offset, notes, &create)?;
            if is_due {
                self.compaction.compact_now(&offsets);
            }
            Ok(offsets)
        };
        let on_roll = self.reclaim.on_roll();
        let offsets_log = on_roll.retrying_if_full(None, || self.essential(commit))?;
        // Notes grow into space that was held for them, but other writes may have left garbage in that space meanwhile. The notes then take
        // headroom that compaction needs. So free space now, while some headroom is left. The notes are already stored, so a failure is
        // left to the next write.
        if self.space().lacks_upkeep_headroom() {
            let need = Need {
                log: Some(log),
                is_impatient: true,
                ..Need::default()
            };
            let _ = on_roll.free_space(self.space().full(), need);
        }
        Ok(offsets_log)
    }

    /// As [`Self::erase_key`], for the records that `is_erased` chooses. It removes them in the order of their offsets.
    pub(crate) fn erase_records(
        &self,
        log: &Arc<Log>,
        is_erased: Choice<'_>,
        pass: Pass,
        batch_bytes_max: Option<usize>,
    ) -> Result<Erased> {
        let erase = || self.compaction.erase(log, is_erased, pass, batch_bytes_max);
        let erased = self.compaction.retry_while_busy(log, None, erase)?;
        // A store must no longer count the erased offsets as records.
        if log.config().may_have_gaps() && erased.records > 0 && pass != Pass::DryRun {
            self.note_gaps(log)?;
        }
        Ok(erased)
    }

    /// Compacts all records of a log at full speed.
    pub(crate) fn compact_fully(&self, log: &Arc<Log>) -> Result<()> {
        self.compaction.compact(log, Roll::First, None).map(drop)
    }

    /// The bytes of a compacted log that the cleaner has been through.
    pub(crate) fn clean_bytes(&self, log: &Log) -> u64 {
        let first_dirty = self.cleaner_checkpoint(log).unwrap_or_default();
        let segments = log.segments();
        let clean = with_limits(segments.as_slice(), Offset::MAX)
            .take_while(|(_, next)| *next <= first_dirty);
        clean.map(|(segment, _)| segment.size_bytes()).sum()
    }

    /// Deletes the segments below `end` at once. Fails with BUSY if another thread works on the log. Returns whether there were any.
    pub(crate) fn remove_segments_below(&self, log: &Log, end: Offset) -> Result<bool> {
        let _work = self.begin_upkeep(log)?;
        remove_below(log, end)
    }

    /// Waits for the retention or compaction that is running on a log. Any later one sees the offsets that are committed now.
    pub(crate) fn wait_for_deletions(&self, log: &Log) -> Result<()> {
        self.cleaning.wait_for_others(log.partition())
    }

    /// The records of a log at `offsets`. A queue's count excludes those that compaction has removed.
    pub(crate) fn count_records(&self, log: &Log, offsets: Range<Offset>) -> Result<u64> {
        self.reclaim.queues().count_records(log, offsets)
    }

    /// Records that a log which is not a table may have offsets without a record, as after the compaction of a queue. Counts of records
    /// look for such gaps only below the cleaner checkpoint, so this raises it to the log end.
    pub(crate) fn note_gaps(&self, log: &Log) -> Result<()> {
        log.roll_for_upkeep()?;
        self.dirs.store_cleaner_offset(log, log.end_offset())
    }

    /// Takes a log from the cleaner, and completes a swap or a truncation that has failed halfway.
    fn begin_upkeep<'a>(&'a self, log: &'a Log) -> Result<Work<'a>> {
        let work = self.cleaning.begin_or_fail(log.partition())?;
        log.resume().map(|()| work)
    }

    /// Whether a compaction or retention is running on a log.
    pub(crate) fn is_in_upkeep(&self, log: &Log) -> bool {
        self.cleaning.availability(log.partition()) == Availability::Busy
    }

    /// Waits for the compaction or retention that is running on a log.
    pub(crate) fn await_upkeep(&self, log: &Log) {
        self.cleaning
            .wait_for_any(std::slice::from_ref(log.partition()));
    }
}
