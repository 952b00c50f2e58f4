//! The methods of [`Manager`], other than opening and the periodic tasks. The parts do the work.
//!
//! Many methods end with `sweep().after(outcome)`. That removes the deleted files whose delay has passed, and returns `outcome` unchanged.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::compaction::Persist;
use super::dirs::LogDir;
use super::registry::contains;
use super::retention::Trigger;
use super::truncation::PartialBatch;
use super::{
    Access, Adopted, CleanOptions, CleanedLog, CleanerGauges, CreateOptions, DirInfo, DirStats,
    Erased, FailedLog, GroupOffset, History, Manager, OffsetReset, OpenCounts, Pass, Retained,
    Snapshot,
};
use crate::cleaner::erase::Choice;
use crate::cleaner::stats::Cleaned;
use crate::cleaner::watch::{CancelCheck, Progress};
use crate::config::{ConfigSet, Resolved, TopicOverrides};
use crate::error::{Error, ErrorKind, Result};
use crate::format::uuid::Uuid;
use crate::io::{Clock, exists, wall_time};
use crate::log::{
    Cursor, CursorOptions, EventListener, Finding, Log, Monitor, Urgency, WriteDurability,
};
use crate::log_table::Catalog;
use crate::types::{Offset, TimestampMs, TopicPartition};

impl Manager {
    /// Every log, by topic, then partition.
    #[must_use]
    pub fn logs(&self) -> Vec<Arc<Log>> {
        self.registry.logs()
    }

    /// The logs that failed to load and have not been loaded since.
    #[must_use]
    pub fn failed_logs(&self) -> Vec<FailedLog> {
        self.registry.read_failed().clone()
    }

    /// The log of a partition. For a log that failed to load, returns that error. While a directory has been offline since
    /// the open, any other log fails with DIR_OFFLINE, because it may be there.
    pub fn log(&self, partition: &TopicPartition) -> Result<Arc<Log>> {
        self.registry
            .log(partition)
            .map_err(|e| self.dirs.explain_unknown(partition, e))
    }

    /// The error for a log that is not served: `message`, or CLOSED after a close.
    pub(crate) fn unknown(&self, partition: &TopicPartition, message: String) -> Error {
        self.registry.unknown(partition, message)
    }

    /// Lets a reader of a whole topic list its partitions, and notice when they change.
    pub(crate) fn catalog(&self) -> Arc<dyn Catalog> {
        self.registry.clone()
    }

    /// Fails unless the manager has loaded all partitions of a topic.
    pub(crate) fn check_has_whole_topic(&self, topic: &str) -> Result<()> {
        let local = self.registry.partitions(topic)?.len();
        self.topics.broker_topic(topic).check_is_local(topic, local)
    }

    /// Whether a log is one of this manager's.
    pub(crate) fn serves(&self, log: &Arc<Log>) -> bool {
        contains(&self.registry.read(), log)
    }

    /// The partitions that have a future log, and the directory of each future log.
    #[must_use]
    pub fn futures(&self) -> Vec<(TopicPartition, PathBuf)> {
        let of = |log: &Arc<Log>| (log.partition().clone(), log.dir().to_path_buf());
        self.registry.read_futures().values().map(of).collect()
    }

    /// What startup found and did, sorted by directory and partition.
    #[must_use]
    pub fn report(&self) -> &[Finding] {
        self.report.findings()
    }

    /// What startup did, in numbers.
    #[must_use]
    pub fn open_counts(&self) -> OpenCounts {
        self.report.counts()
    }

    /// The directories, in the order given.
    #[must_use]
    pub fn dirs(&self) -> Vec<DirInfo> {
        self.dirs.all().iter().map(LogDir::info).collect()
    }

    /// The configuration as it is now.
    #[must_use]
    pub fn config(&self) -> Arc<Resolved> {
        self.topics.config()
    }

    /// The wall clock.
    #[must_use]
    pub fn clock(&self) -> &Arc<dyn Clock> {
        self.context.clock()
    }

    /// Whether the manager owns its directories.
    #[must_use]
    pub fn access(&self) -> Access {
        self.context.access()
    }

    /// Returns the log of a partition, and creates it if necessary. If a topic id is given, an existing log must have that
    /// id, or takes it if it has none. Retention may run on a loaded log from the first call on, so
    /// call [`Self::set_topic_config`] before it. INVALID_TOPIC for a broker's `__cluster_metadata`. While a log
    /// directory is offline the log may be in it, so creating fails with KAFKA_STORAGE_ERROR: see [`Self::get_or_create_new_log`].
    pub fn get_or_create_log(
        &self,
        partition: &TopicPartition,
        options: &CreateOptions,
    ) -> Result<Arc<Log>> {
        let log = self.get_or_create_with(partition, options, None, History::Unknown)?;
        self.log_opened(&log);
        Ok(log)
    }

    /// As [`Self::get_or_create_log`], but also while a log directory is offline: Kafka's `isNew`. The caller guarantees that no earlier
    /// run has created the log, or tried to, unless it was deleted since. Otherwise it may exist twice when the directory is back.
    /// The topic's stored overrides may be offline too, so call [`Self::set_topic_config`] first.
    pub fn get_or_create_new_log(
        &self,
        partition: &TopicPartition,
        options: &CreateOptions,
    ) -> Result<Arc<Log>> {
        let log = self.get_or_create_with(partition, options, None, History::IsNew)?;
        self.log_opened(&log);
        Ok(log)
    }

    /// Returns one of klog's own logs, and creates it in `dir`, or in any directory, if necessary.
    pub(super) fn get_or_create_internal(
        &self,
        partition: &TopicPartition,
        dir: Option<&LogDir>,
        overrides: &TopicOverrides,
    ) -> Result<Arc<Log>> {
        let options = CreateOptions {
            dir: dir.map(|dir| dir.path().to_owned()),
            ..CreateOptions::default()
        };
        self.get_or_create_with(partition, &options, Some(overrides), History::Internal)
    }

    /// Records that the program has opened a log and that its configuration is applied.
    pub(crate) fn log_opened(&self, log: &Log) {
        self.topics.store_manager_keys(&log.partition().topic);
        self.reclaim.on_roll().opened(log);
    }

    /// As [`Self::get_or_create_log`]. If this creates the topic's first partition, it stores `overrides`, so that a
    /// following [`Self::set_topic_config`] with them needs no sync.
    pub(crate) fn get_or_create_with(
        &self,
        partition: &TopicPartition,
        options: &CreateOptions,
        overrides: Option<&TopicOverrides>,
        history: History,
    ) -> Result<Arc<Log>> {
        self.lifecycle
            .get_or_create(partition, options, overrides, history)
    }

    /// As [`Self::get_or_create_log`], for a log that must exist.
    pub(crate) fn open_log(
        &self,
        partition: &TopicPartition,
        options: &CreateOptions,
    ) -> Result<Arc<Log>> {
        let advise = |error: Error| match (error.kind(), self.access()) {
            (ErrorKind::UnknownTopicOrPartition, Access::Own) => {
                error.because("check the name, or open it with the option to create it".to_owned())
            }
            (ErrorKind::UnknownTopicOrPartition, Access::ReadOnly) => error.because(
                "check the name, or refresh the manager once the owner has created it".to_owned(),
            ),
            _ => error,
        };
        self.lifecycle
            .existing(self.log(partition).map_err(advise)?, options)
    }

    /// Deletes a log. When this returns, no call finds it and its name can be reused. Its handles return
    /// UNKNOWN_TOPIC_OR_PARTITION; running reads continue. Its files are removed after the default `file.delete.delay.ms`,
    /// by this manager or the one that opens the directory next; on a full disk, at once.
    pub fn delete_log(&self, partition: &TopicPartition) -> Result<()> {
        self.delete_logs(std::slice::from_ref(partition))
    }

    /// As [`Self::delete_log`] for each of `partitions`, but writes each directory's checkpoints only once. If one of them has
    /// no log, none is deleted. Any other failure ends the call.
    pub fn delete_logs(&self, partitions: &[TopicPartition]) -> Result<()> {
        let deleted = self.lifecycle.delete_logs(partitions);
        // These are only estimates, so it is harmless to forget those of a log that was not deleted, or was re-created meanwhile.
        for partition in partitions {
            self.compaction.forget_measurement(partition);
            self.reclaim.queues().forget(partition);
        }
        self.sweep().after(deleted)
    }

    /// Removes the directories of deleted logs whose delay has passed: the task `kafka-delete-logs`. Returns when the next one
    /// is due, or the first failure after trying all. The next call retries a failed removal.
    pub fn remove_deleted(&self) -> Result<Option<TimestampMs>> {
        self.context.check_writable()?;
        let next = self.sweep().remove_logs(self.clock().monotonic())?;
        Ok(next.map(|due| wall_time(&**self.clock(), due)))
    }

    /// Moves a log to another of the manager's directories. Its handles stay valid, and appends and reads continue except
    /// for a moment at the end. `go_on` is called between steps: its error ends the move and is returned, and the next call
    /// resumes the copy. Any other failure before the log has moved deletes the copy. A move to the log's own directory
    /// cancels an interrupted move. BUSY if the log is already being moved.
    pub fn move_log(
        &self,
        log: &Arc<Log>,
        to: &Path,
        go_on: impl FnMut() -> Result<()>,
    ) -> Result<()> {
        let moved = self.lifecycle.move_log(log, to, go_on);
        // Retention has skipped the log during the move. If the log is now too large, the next append must wait for retention.
        log.check_size(&log.config());
        self.sweep().after(moved)
    }

    /// Takes a partition over from another manager, for the broker that has its topic. The broker's empty log is replaced by
    /// a copy with the broker's topic id and leader epoch 0. The copy has no producers, whose ids the broker assigns to
    /// others. The other directory keeps its log, closed. A failure before the replacement changes nothing here, but may
    /// leave the other log closed.
    pub fn adopt(&self, from: &Manager, partition: &TopicPartition) -> Result<Adopted> {
        self.lifecycle.adopt(&from.lifecycle, partition)
    }

    /// Loads a failed log again, as after a crash, with the offsets that its directory kept for it. A log that is already
    /// loaded is returned; one that fails again stays failed, with the new error. If the partition was found in several
    /// directories, only one may remain.
    pub fn retry_log(&self, partition: &TopicPartition) -> Result<Arc<Log>> {
        self.lifecycle.retry_log(partition)
    }

    /// Drops the copy in `dir` of a partition that was found in several directories: it is deleted as [`Self::delete_log`]
    /// deletes. When one is left, [`Self::retry_log`] loads it. INVALID_ARGUMENT if the partition was not found in several
    /// directories, or not once in this one.
    pub fn resolve(&self, partition: &TopicPartition, dir: &Path) -> Result<()> {
        self.lifecycle.resolve(partition, dir)
    }

    /// Makes a future log the current log of a partition that has none, because its old directory is lost or does not belong
    /// to this manager. It may lack the last records that were appended there.
    pub fn promote_future(&self, partition: &TopicPartition) -> Result<Arc<Log>> {
        self.lifecycle.promote_future(partition)
    }

    /// Refreshes a read-only manager with what the owner has appended, rolled, cleaned, truncated, deleted and created since
    /// the last refresh. Handles stay valid and see the changes, including a new topic configuration and a move between
    /// the manager's directories. Those of a deleted log return UNKNOWN_TOPIC_OR_PARTITION,
    /// even if its name was reused. An unchanged log costs no I/O, among the first 4,096. Returns the first failure after trying all
    /// logs. Does nothing in a manager that owns its directories.
    pub fn refresh(&self) -> Result<()> {
        self.lifecycle.refresh()
    }

    pub(crate) fn is_open(&self) -> bool {
        self.context.check_open().is_ok()
    }

    /// Whether [`Self::refresh`] is known to find no new log.
    pub(crate) fn has_all_logs(&self) -> bool {
        self.lifecycle.has_all_logs()
    }

    /// As [`Self::refresh`], for one log. If the log was deleted, this succeeds and the next call on the log fails.
    pub fn refresh_log(&self, log: &Arc<Log>) -> Result<()> {
        self.lifecycle.refresh_log(log)
    }

    /// Makes every log durable. Returns the first failure after trying all logs.
    pub fn flush_all(&self) -> Result<()> {
        self.context.check_writable()?;
        let logs = self.logs().into_iter();
        let (unsynced, synced): (Vec<_>, Vec<_>) = logs.partition(|log| log.needs_flush());
        // `flush_each` overlaps the syncs of its logs, which only pays for those that have something to sync.
        Log::flush_each(&unsynced, Log::flush)
            .and(super::registry::for_each(synced, |log| log.flush()))
    }

    /// Writes the checkpoints of every directory now, and copies the offsets of consumers in other processes into
    /// `__consumer_offsets`. Returns the first failure of a checkpoint after trying all directories.
    pub fn checkpoint(&self) -> Result<()> {
        self.context.check_writable()?;
        self.sweep().after(());
        // A summary stores the indexes and producers of a large active segment, so that recovery can skip its synced part.
        self.logs().iter().for_each(|log| log.summarize());
        let completed = self.complete_rolls();
        let written = self.dirs.checkpoint_all(Urgency::Now);
        self.fold_group_files();
        completed.and(written)
    }

    /// Closes every log, writes checkpoints and markers, and unlocks the directories. Returns the first failure after closing
    /// the rest; the next open recovers what failed. A directory that has been offline since the open is not a failure. Closing
    /// twice does nothing. A read-only manager writes nothing.
    pub fn close(&self) -> Result<()> {
        if self.context.check_open().is_ok() {
            let logs = self.logs();
            self.retain_promptly(logs.clone());
            self.compaction.compact_at_close(&logs);
            self.compaction.warn_of_short_run(&logs);
            // The delay of a deleted log starts again at each open, so a program with short runs would never remove it otherwise.
            if logs.iter().any(|log| log.counts().bytes_in > 0) {
                self.dirs.deletions().remove_inherited(&self.context);
            }
        }
        // The offsets of consumers in other processes are copied into the offsets log, except in two cases. If there is no offsets log,
        // none is created, because a command may not have been given the directory that holds it. And a command that works on selected logs
        // may be changing a backup, whose offsets log must remain a prefix of its source.
        if !self.context.shared().is_for_some_logs() && self.groups.has_offsets_log() {
            self.fold_group_files();
            for offsets in self.groups.take_due_at_close() {
                self.context
                    .essential(|| self.compaction.compact_now(&offsets));
            }
        }
        // This frees the space that the logs need for their last producer snapshots.
        self.reclaim.before_close();
        self.sweep().after(());
        if self.context.check_writable().is_ok() {
            self.context.shared().spaces().refill();
            // `trim` shrinks the reserve of a store to what it has needed since the previous call. So the first call only resets that peak,
            // and the second one shrinks the reserve.
            (0..2).for_each(|_| self.context.shared().spaces().trim());
        }
        self.lifecycle.close()
    }

    /// Unlocks the directories without writing anything, which leaves them as a crash of the process would.
    pub fn abandon(&self) {
        self.lifecycle.abandon();
    }

    /// Writes a directory's `meta.properties`, so that a broker of that cluster accepts it: version 1, with a random directory
    /// id if none is given. An equal file is kept, also if no directory id is given. INVALID_ARGUMENT if the file differs, or
    /// if the values contradict another directory of this manager.
    pub fn create_meta(
        &self,
        dir: &Path,
        cluster_id: &str,
        node_id: i32,
        directory_id: Option<Uuid>,
    ) -> Result<()> {
        let _one_at_a_time = self.topics.block_changes();
        let _no_close = self.registry.block_swaps();
        self.context.check_writable()?;
        self.dirs
            .create_meta(dir, cluster_id, node_id, directory_id)
    }

    /// Changes broker keys: the defaults of topics that do not override them, and the manager's own settings. Either all of
    /// the changes are made or none. INVALID_CONFIG for keys that cannot be changed while logs are open.
    pub fn set_config(&self, changes: &ConfigSet) -> Result<()> {
        let changed = self.topics.set_config(changes);
        // The lock keeps a concurrent change from being overwritten here with an older configuration.
        let _latest = self.topics.block_changes();
        self.sweep().reconfigure(&self.config());
        changed
    }

    /// Replaces all overrides of a topic, for its present and future partitions, and makes it managed.
    ///
    /// The overrides are durable when this returns. For a topic in a broker's metadata, and in a read-only manager,
    /// they last until the close. If they omit `cleanup.policy=compact` or a longer retention, the topic gets the limits -1, so
    /// that it inherits none. A later replacement keeps a limit of -1 that it omits.
    pub fn set_topic_config(&self, topic: &str, overrides: &TopicOverrides) -> Result<()> {
        self.topics.set_topic_config(topic, overrides)
    }

    /// Sets and deletes single overrides of a topic and keeps the others, like Kafka's incremental alter. All changes
    /// are durable when this returns, or none is made. A deleted key takes its inherited value.
    ///
    /// Fails with UNKNOWN_TOPIC_OR_PARTITION if the topic has no open log, and with INVALID_CONFIG if the result is
    /// contradictory or the topic belongs to a broker.
    pub fn alter_topic_config(
        &self,
        topic: &str,
        set: &TopicOverrides,
        delete: &[&str],
    ) -> Result<()> {
        self.topics.alter_topic_config(topic, None, set, delete)
    }

    /// Ends a log's time as a replica: durably clears the mark that [`CreateOptions::is_watermark_manual`] has stored, and makes the
    /// high watermark follow the log end offset. All its records are committed from then on.
    pub fn release_high_watermark(&self, log: &Arc<Log>) -> Result<()> {
        if !self.serves(log) {
            let message = format!("the log {} is not one of this manager's", log.partition());
            return Err(self.unknown(log.partition(), message));
        }
        let release = || self.topics.release_replica(log);
        self.reclaim.on_roll().retrying_if_full(None, release)
    }

    /// Whether passes of retention and cleaning over all logs include this one: klog created it, its topic has stored
    /// overrides or was passed a configuration, or all topics are managed. A tiered log is never managed.
    #[must_use]
    pub fn is_managed(&self, log: &Log) -> bool {
        log.config().deletion.is_managed
    }

    /// One pass of retention: the task `kafka-log-retention`. Logs that are compacted are left to the cleaner, unmanaged ones
    /// left alone. Returns the first failure after trying all logs.
    pub fn retain_all(&self, pass: Pass) -> Result<Vec<Retained>> {
        self.sweep().after_pass(pass, self.retain_managed(pass))
    }

    /// Retention of one log, whether managed or not. Its policy decides whether records are deleted by log start offset, size
    /// and time, or by log start offset alone.
    pub fn retain(&self, log: &Arc<Log>, pass: Pass) -> Result<Retained> {
        self.retain_logs(std::slice::from_ref(log), pass)?.remove(0)
    }

    /// As [`Self::retain`] for each of `logs`, and returns one outcome for each log, in their order.
    pub fn retain_logs(&self, logs: &[Arc<Log>], pass: Pass) -> Result<Vec<Result<Retained>>> {
        self.context.check_open()?;
        let mut outcomes = Vec::new();
        for log in logs {
            // A named log is never skipped.
            outcomes.extend(self.retention.run(log, Trigger::Named(pass)).transpose());
        }
        self.sweep().after_pass(pass, Ok(outcomes))
    }

    /// Durably truncates a log to `target`: the next append gets that offset. Returns whether any record was removed.
    ///
    /// A `target` inside a batch is refused, as by [`Self::truncate_exactly`]. Only a replica, or a log under `klog.defaults=kafka`,
    /// loses that whole batch. Until its next append, a restart then moves its log end offset back to the last remaining batch.
    pub fn truncate_to(&self, log: &Arc<Log>, target: Offset) -> Result<bool> {
        self.truncate(log, target, PartialBatch::default_for(log))
    }

    /// As [`Self::truncate_to`] in a replica, whatever the log is.
    #[doc(hidden)]
    pub fn truncate_as_replica(&self, log: &Arc<Log>, target: Offset) -> Result<bool> {
        self.truncate(log, target, PartialBatch::Remove)
    }

    fn truncate(&self, log: &Arc<Log>, target: Offset, partial: PartialBatch) -> Result<bool> {
        let truncate = || self.truncations.truncate_to(log, target, partial);
        self.sweep().after(self.context.essential(truncate))
    }

    /// As [`Self::truncate_to`], but never removes a record before `target`, even in a replica. If its batch has one, nothing changes,
    /// and the error is OFFSET_OUT_OF_RANGE with the first offset that would be removed.
    pub fn truncate_exactly(&self, log: &Arc<Log>, target: Offset) -> Result<bool> {
        self.truncate(log, target, PartialBatch::Refuse)
    }

    /// Durably removes all records of a log, which continues at `target` and starts at `start` (default: `target`). As in Kafka,
    /// a restart raises a lower start to `target`, and an end that is still below the start to `start`.
    pub fn truncate_fully(
        &self,
        log: &Arc<Log>,
        target: Offset,
        start: Option<Offset>,
    ) -> Result<()> {
        let truncate = || self.truncations.truncate_fully(log, target, start);
        self.sweep().after(self.context.essential(truncate))
    }

    /// Durably deletes the records below `before`: see [`Log::delete_records`]. Returns the new log start offset.
    pub fn delete_records(&self, log: &Arc<Log>, before: Offset) -> Result<Offset> {
        self.context
            .essential(|| self.truncations.delete_records(log, before))
    }

    /// As [`Self::delete_records`] for each log and offset, but writes each directory's checkpoints only once. Returns one
    /// outcome for each, in their order.
    #[must_use]
    pub fn delete_records_of(&self, targets: &[(Arc<Log>, Offset)]) -> Vec<Result<Offset>> {
        self.context
            .essential(|| self.truncations.delete_records_of(targets))
    }

    /// Removes every record with `key` from the files of a log, whatever its cleanup policy is. Other records keep their
    /// offsets, and no tombstone is written. Records that are appended during the call may remain.
    ///
    /// Reads the whole log, and fails before any change if it is corrupt, if its quarantine may hold the key, or if a batch is larger than
    /// `batch_bytes_max`. BUSY if a cleaner pass runs on the log, CLEAN_PAUSED if its cleaning is paused. An interrupted call can be repeated.
    pub fn erase_key(
        &self,
        log: &Arc<Log>,
        key: &[u8],
        pass: Pass,
        batch_bytes_max: Option<usize>,
    ) -> Result<Erased> {
        self.check_quarantine(log, key)?;
        let has_key: Choice<'_> = &|record| record.key == Some(key);
        self.erase_records(log, has_key, pass, batch_bytes_max)
    }

    /// Fails if the quarantine of `log` may hold `key`, because no erasure reaches it.
    pub(crate) fn check_quarantine(&self, log: &Log, key: &[u8]) -> Result<()> {
        let quarantine = log.dir().join(crate::format::names::QUARANTINE_DIR);
        if crate::cleaner::saved_copies::may_hold_key(self.context.fs(), &quarantine, key)? {
            let text = format!(
                "{} may hold the key in records that a recovery has saved; remove that folder, and erase again",
                quarantine.display()
            );
            return Err(Error::new(ErrorKind::CorruptState, text).in_file(&quarantine));
        }
        Ok(())
    }

    /// Runs one pass over a log, whatever its dirty ratio, even if it is marked uncleanable. Returns `None` if there is nothing
    /// to clean. INVALID_CONFIG if its `cleanup.policy` has no `compact`; CLEAN_PAUSED if it is paused. If another pass runs on it, the call
    /// waits, except that a broker's partition, or any log under `klog.defaults=kafka`, fails with BUSY.
    pub fn clean(&self, log: &Arc<Log>, options: &CleanOptions<'_>) -> Result<Option<Cleaned>> {
        let cleaned = self.compaction.clean_named(log, options, Persist::Now);
        self.sweep()
            .after_pass(options.pass.unwrap_or(Pass::Apply), cleaned)
    }

    /// As [`Self::clean`], but a failed pass is returned as an outcome. An error means that the call itself is invalid.
    pub fn clean_one(
        &self,
        partition: &TopicPartition,
        options: &CleanOptions<'_>,
    ) -> Result<Option<CleanedLog>> {
        Ok(self.clean_logs(&[self.log(partition)?], options)?.pop())
    }

    /// As [`Self::clean_one`] for each of `logs`, without rewriting the cleaner checkpoint for each. A log with nothing to clean
    /// has no outcome. If one of them may not be cleaned, none is.
    pub fn clean_logs(
        &self,
        logs: &[Arc<Log>],
        options: &CleanOptions<'_>,
    ) -> Result<Vec<CleanedLog>> {
        let cleaned = self.compaction.clean_logs(logs, options);
        self.sweep()
            .after_pass(options.pass.unwrap_or(Pass::Apply), cleaned)
    }

    /// Runs one pass over the managed, compacted log with the largest dirty ratio, among those that are dirty enough
    /// (cleaner.md 2.6) and not in `skipped`. Returns `None` if there is none.
    ///
    /// Calling this until it returns `None` costs time linear in the logs: they are ranked again only after a sixteenth of them
    /// were cleaned, or after `log.cleaner.backoff.ms`. The cleaner checkpoint may lag by as many passes until `None` is
    /// returned, the checkpoints are written, or the manager is closed.
    pub fn clean_filthiest(
        &self,
        options: &CleanOptions<'_>,
        skipped: &BTreeSet<TopicPartition>,
    ) -> Result<Option<CleanedLog>> {
        let cleaned = self.compaction.clean_filthiest(options, skipped);
        self.sweep()
            .after_pass(options.pass.unwrap_or(Pass::Apply), cleaned)
    }

    /// A turn of the cleaner (cleaner.md 3.2): a pass over the filthiest log, then retention of the compacted logs. Returns
    /// whether a log was cleaned. `cancel` ends the pass. A failed pass does not fail the turn: see [`Self::uncleanable`].
    #[doc(hidden)]
    pub fn clean_turn(&self, cancel: Option<CancelCheck<'_>>) -> Result<bool> {
        self.compaction.clean_turn(cancel)
    }

    /// Waits until the cleaner checkpoint of a log is at or above `offset`. `go_on` is called meanwhile, and its error is
    /// returned.
    pub fn await_cleaned(
        &self,
        log: &Log,
        offset: Offset,
        go_on: &dyn Fn() -> Result<()>,
    ) -> Result<()> {
        loop {
            self.context.check_open()?;
            log.check_open()?;
            if self.dirs.cleaner_offset(log)? >= Some(offset) {
                return Ok(());
            }
            go_on()?;
            self.cleaning.wait_for_change();
        }
    }

    /// The first dirty offset of a log, or `None` if it was never compacted or another process owns it.
    #[must_use]
    pub fn first_dirty_offset(&self, log: &Log) -> Option<Offset> {
        match self.access() {
            Access::Own => self.cleaner_checkpoint(log),
            Access::ReadOnly => None,
        }
    }

    /// The log's entry in the cleaner checkpoint, also if another process owns it.
    pub(crate) fn cleaner_checkpoint(&self, log: &Log) -> Option<Offset> {
        self.dirs.cleaner_offset(log).unwrap_or_default()
    }

    /// Prevents compaction and retention of a log until [`Self::resume_cleaning`], or until the log is deleted; only
    /// [`Self::retain`] and [`Self::retain_logs`] still delete from it. Aborts a running pass and waits for it. Pauses nest.
    pub fn pause_cleaning(&self, partition: &TopicPartition) -> Result<()> {
        self.cleaning.pause_for_program(partition, || Ok(()))
    }

    /// Ends one pause. INVALID_ARGUMENT if the log has none. Does nothing after the log's deletion, which has ended its pauses.
    pub fn resume_cleaning(&self, partition: &TopicPartition) -> Result<()> {
        match self.log(partition) {
            Ok(log) => self.resume_log(&log),
            Err(_) => self
                .cleaning
                .resume_for_program(partition, || Ok(()))
                .map(drop),
        }
    }

    /// As [`Self::pause_cleaning`], but never pauses a later log of the same name.
    pub(crate) fn pause_log(&self, log: &Log) -> Result<()> {
        self.cleaning
            .pause_for_program(log.partition(), || log.check_open())
    }

    /// As [`Self::resume_cleaning`], but never resumes a later log of the same name.
    pub(crate) fn resume_log(&self, log: &Log) -> Result<()> {
        let partition = log.partition();
        if !self
            .cleaning
            .resume_for_program(partition, || log.check_open())?
        {
            let text =
                format!("the cleaning of {partition} cannot be resumed, because it is not paused");
            return Err(Error::invalid_argument(text).in_partition(partition.partition));
        }
        // Retention has skipped the log during the pause. If the log is now too large, the next append must wait for retention.
        log.check_size(&log.config());
        Ok(())
    }

    /// The progress of the pass that is running on a log.
    #[must_use]
    pub fn cleaning_progress(&self, log: &Log) -> Option<Progress> {
        self.cleaning.progress(log.partition())
    }

    /// The logs that the cleaner skips, and why. A successful [`Self::clean`] removes a log from the list.
    #[must_use]
    pub fn uncleanable(&self) -> Vec<(TopicPartition, Error)> {
        self.cleaning.uncleanable()
    }

    /// Records that a cleaner thread has died.
    #[doc(hidden)]
    pub fn note_dead_cleaner(&self) {
        self.compaction.record_dead_thread();
    }

    /// The present values of the cleaner's gauges.
    #[must_use]
    pub fn cleaner_gauges(&self) -> CleanerGauges {
        self.compaction.gauges()
    }

    /// Stores the next offset that `group` will read from `log`. [`WriteDurability::Synced`] syncs the records below
    /// the offset and then the commit. An occasional commit also compacts the offsets log.
    ///
    /// Fails with OFFSET_OUT_OF_RANGE for an offset that is negative or beyond the log end, and with UNSUPPORTED in a
    /// directory of a cluster with several brokers. Fails with BUSY if another [consumer](Self::open_consumer) has the group in
    /// this log. Such a consumer syncs only its commit, not the records.
    pub fn commit_offset(
        &self,
        log: &Log,
        group: &str,
        offset: Offset,
        durability: WriteDurability,
    ) -> Result<()> {
        self.store_position(log, group, Some(offset), durability)
    }

    /// Durably deletes the position of `group` in `log`, if it has one.
    pub fn delete_offset(&self, log: &Log, group: &str) -> Result<()> {
        self.store_position(log, group, None, WriteDurability::Synced)
    }

    /// Returns the position of `group` in `log`. If the log was shortened or its records were replaced, the position is
    /// lowered, and a [`crate::EventKind::Repaired`] event reports that.
    pub fn committed_offset(&self, log: &Log, group: &str) -> Result<Option<Offset>> {
        loop {
            let dir_before = log.dir();
            let position = self.groups.committed_offset(log, group)?;
            // The owner may have moved a consumer's log, and with it the files that hold the positions. A refresh finds the new directory,
            // and the loop then reads the position again.
            if log.has_read_only_manager()
                && self.dirs.all().len() > 1
                && !exists(self.context.fs(), &dir_before)?
            {
                log.refresh_at_end()?;
            }
            if !log.has_read_only_manager() || log.dir() == dir_before {
                return Ok(position);
            }
        }
    }

    /// Lists the positions of one group or of all, sorted by group and partition. A consumer first refreshes its logs, because
    /// one that has stopped reading would not see its lag grow.
    pub fn group_offsets(&self, group: Option<&str>) -> Result<Vec<GroupOffset>> {
        self.group_offsets_in(group, None)
    }

    /// As [`Self::group_offsets`], but with `only`, it reads no file of another log.
    pub(crate) fn group_offsets_in(
        &self,
        group: Option<&str>,
        only: Option<&Arc<Log>>,
    ) -> Result<Vec<GroupOffset>> {
        let logs = only.map_or_else(|| self.logs(), |log| vec![Arc::clone(log)]);
        for log in &logs {
            // A log that is gone has no lag.
            let _ = log.refresh_at_end();
        }
        let mut found = self.groups.list(group, &logs)?;
        found.retain(|one| only.is_none_or(|log| *log.partition() == one.partition));
        Ok(found)
    }

    /// Opens a cursor at the position of `group`. Reading commits nothing. If retention has deleted the position,
    /// [`Cursor::skipped`] reports how many offsets the group has lost.
    ///
    /// If compaction has removed a tombstone that the group has not read, one call fails with OFFSET_OUT_OF_RANGE: this one, or a read
    /// of the cursor. The position stays, so the next call continues there.
    pub fn resume(
        &self,
        log: &Arc<Log>,
        group: &str,
        reset: OffsetReset,
        options: CursorOptions,
    ) -> Result<Cursor> {
        let mut cursor = self.claim_group(log, group, reset, options)?;
        let position = cursor.position();
        // `removed` describes the last time that compaction removed tombstones. The cursor itself watches for later removals.
        let removed = cursor.watch_tombstones(group)?;
        // A group at offset 0 has read no value yet, so it cannot have missed the deletion of one.
        if position > Offset::ZERO
            && let Some(error) = self
                .groups
                .missed_tombstones(log, group, removed, position)?
        {
            if self.groups.can_commit() {
                // A commit after the removal records that the group knows of it.
                self.commit_offset(log, group, position, WriteDurability::PageCache)?;
                return Err(error);
            }
            // Without a commit, every resume would fail. So this one succeeds, and its cursor fails once.
            cursor.fail_next_read(error);
        }
        Ok(cursor)
    }

    /// As [`Self::resume`], for a caller that needs only the position and the group's lock. It leaves removed tombstones unreported.
    #[doc(hidden)]
    pub fn claim_group(
        &self,
        log: &Arc<Log>,
        group: &str,
        reset: OffsetReset,
        options: CursorOptions,
    ) -> Result<Cursor> {
        // The owner may have created the offsets log after this consumer was opened.
        if self.groups.lacks_offsets_log() {
            self.refresh()?;
        }
        self.groups.resume(log, group, reset, options)
    }

    /// Commits `offset` for `group`, or deletes its position for `None`. Frees space and tries again if there is none.
    fn store_position(
        &self,
        log: &Log,
        group: &str,
        offset: Option<Offset>,
        durability: WriteDurability,
    ) -> Result<()> {
        let create =
            |partition: &_, overrides: &_| self.get_or_create_internal(partition, None, overrides);
        // This must precede the commit, which would otherwise hide from the group that compaction has removed tombstones.
        self.groups.recall_tombstones(log, group);
        let commit_and_compact = || {
            if let Some(offsets) = self.groups.commit(log, group, offset, durability, create)? {
                self.compaction.compact_now(&offsets);
            }
            Ok(())
        };
        let on_roll = self.reclaim.on_roll();
        on_roll.retrying_if_full(None, || self.context.essential(commit_and_compact))
    }

    /// The present statistics. CLOSED after a close.
    pub fn stats(&self) -> Result<Snapshot> {
        self.context.check_open()?;
        let (logs, (all_topics, topics)) = self.registry.totals();
        let config = self.config();
        let dirs = self.dirs.all().iter().zip(self.report.progress());
        Ok(Snapshot {
            dirs: dirs
                .map(|(dir, opening)| DirStats {
                    path: dir.path().to_path_buf(),
                    is_offline: !dir.is_online(),
                    is_cordoned: config.broker.is_cordoned(dir.path()),
                    opening,
                })
                .collect(),
            logs,
            topics,
            all_topics,
            flushes: self.monitor().flushes(),
        })
    }

    /// Bytes that the views of its logs hold ([`Log::view`]).
    #[must_use]
    pub fn pinned_bytes(&self) -> u64 {
        self.monitor().pinned_bytes()
    }

    /// Sends a listener the findings of startup, the standing events, and then all new events.
    pub(crate) fn listen(&self, listener: &Arc<dyn EventListener>) -> Result<()> {
        self.context.check_open()?;
        let findings = self.report.events(self.monitor().since());
        self.monitor().events().listen(listener, findings);
        Ok(())
    }

    /// The events and counters that the logs share.
    pub(crate) fn monitor(&self) -> &Arc<Monitor> {
        self.context.monitor()
    }
}
