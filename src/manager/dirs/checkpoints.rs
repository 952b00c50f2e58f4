//! The recovery point, log start offset and high watermark checkpoints of a log directory. Implements manager.md 2.5,
//! 7.1-7.4, 7.7, records.md 10, hard-cases.md HC20.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Weak};

use super::{Dirs, LogDir, ReplicaList};
use crate::config::Resolved;
use crate::error::{Error, ErrorKind, Result};
use crate::format::checkpoint::{
    self, HIGH_WATERMARK_FILE, LOG_START_FILE, Offsets, RECOVERY_POINT_FILE,
};
use crate::format::offset_commit::OFFSETS_TOPIC;
use crate::io::{FileSystem, SMALL_FILE_BYTES_MAX, read_parsed, remove_file_if_exists};
use crate::log::{FindingKind, HighWatermark, LoadOptions, Log, Shutdown, Stored, Urgency};
use crate::manager::HighWatermarks;
use crate::manager::registry::{Logs, Registry};
use crate::manager::report::Report;
use crate::types::{Offset, TopicPartition};

/// The entries of the three checkpoint files, in the order of `Self::FILES`.
#[derive(Debug, Default)]
pub(in crate::manager) struct Checkpoints([Offsets; 3]);

/// A change that is about to move the start or the end of a log. The checkpoints are written before the change, so the offsets in them must
/// be limited to values that are also right after it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::manager) enum Limit {
    /// The log's offsets are stored as they are.
    None,
    /// The log is being truncated to `end`. Its last batch will then end at `batches_end`. That is below `end` if `end` is inside a batch,
    /// because the whole batch is removed.
    TruncateTo { end: Offset, batches_end: Offset },
    /// The log is being truncated to this offset, and may lose all its segments.
    RestartAt(Offset),
    /// The records below this offset are being deleted.
    StartAtLeast(Offset),
}

/// The state under the checkpoint lock of a directory: above all, the logs that its checkpoints must cover.
///
/// A thread takes its list of logs from the registry before it waits for this lock. That list may lack a log that was created and
/// checkpointed meanwhile. Remembering the logs here keeps the thread from dropping that log's entries.
#[derive(Debug, Default)]
pub(super) struct Listed {
    logs: BTreeMap<TopicPartition, Weak<Log>>,
    replicas: ReplicaList,
    is_closed: bool,
}

impl Listed {
    /// Adds those of `logs` that are in `dir`.
    fn add<'l>(&mut self, dir: &LogDir, logs: impl IntoIterator<Item = &'l Arc<Log>>) {
        let added = logs.into_iter().filter(|log| is_in(dir, log));
        self.logs
            .extend(added.map(|log| (log.partition().clone(), Arc::downgrade(log))));
    }

    /// Returns the logs that are still in `dir`. A log that was moved or deleted must get no entry, because the next log of its name would
    /// inherit it.
    fn current(&mut self, dir: &LogDir) -> Vec<Arc<Log>> {
        self.logs.retain(|_, log| log.strong_count() > 0);
        let logs = self.logs.values().filter_map(Weak::upgrade);
        logs.filter(|log| is_in(dir, log)).collect()
    }

    /// Rejects further checkpoints, because the directory may get another owner.
    pub(super) fn close(&mut self) {
        self.is_closed = true;
    }

    fn check_open(&self, dir: &LogDir) -> Result<()> {
        if self.is_closed {
            dir.context.check_open()?;
        }
        Ok(())
    }
}

/// Whether `log` is stored in `dir` and is not deleted.
fn is_in(dir: &LogDir, log: &Arc<Log>) -> bool {
    dir.holds(log) && !log.is_deleted()
}

impl Limit {
    /// Lowers an offset to the end of the truncated log.
    fn cap(self, offset: Offset) -> Offset {
        match self {
            Self::TruncateTo { end, .. } | Self::RestartAt(end) => offset.min(end),
            Self::None | Self::StartAtLeast(_) => offset,
        }
    }

    /// Returns a recovery point that the log's batches reach at every step of the change. A higher one would prove a loss after a crash.
    fn recovery_point(self, log: &Log) -> Offset {
        let point = self.cap(log.stored_recovery_point());
        match self {
            Self::TruncateTo { batches_end, .. } => point.min(batches_end),
            Self::RestartAt(_) => point.min(log.start_offset()),
            Self::None | Self::StartAtLeast(_) => point,
        }
    }

    /// Returns the log's entry in the log start offset checkpoint, if it needs one.
    fn start_entry(self, log: &Log) -> Option<Offset> {
        let start = match self {
            Self::StartAtLeast(start) => log.start_offset().max(start),
            Self::None | Self::TruncateTo { .. } | Self::RestartAt(_) => {
                self.cap(log.start_offset())
            }
        };
        // A start at the base of the first segment needs no entry (manager.md 7.4), unless truncation may delete that segment.
        let first = log.segments().first().map(|first| first.base_offset());
        let is_needed =
            matches!(self, Self::RestartAt(_)) || first.is_some_and(|first| start > first);
        // A tiered log may start in remote storage, below `start`. Its entry must then keep that offset for Kafka.
        let remote = log.published().remote_start(start);
        remote.or(is_needed.then_some(start))
    }
}

impl Checkpoints {
    pub(crate) const FILES: [&str; 3] = [RECOVERY_POINT_FILE, LOG_START_FILE, HIGH_WATERMARK_FILE];

    /// Reads the files. A malformed file is treated as empty, and its problem is passed to `warn` with its name.
    pub(crate) fn read(
        fs: &dyn FileSystem,
        dir: &Path,
        mut warn: impl FnMut(&str, Error),
    ) -> Result<Self> {
        let (mut all, mut problems) = (Self::default(), Vec::new());
        for (name, offsets) in Self::FILES.into_iter().zip(&mut all.0) {
            match read_parsed(fs, &dir.join(name), SMALL_FILE_BYTES_MAX, checkpoint::parse)? {
                Some(Ok(parsed)) => *offsets = parsed,
                Some(Err(e)) => problems.push((name, e)),
                None => {}
            }
        }
        for (name, problem) in problems {
            warn(name, problem);
        }
        Ok(all)
    }

    pub(crate) fn recovery_points(&self) -> &Offsets {
        &self.0[0]
    }

    /// The checkpointed offsets of a partition.
    pub(crate) fn stored(&self, partition: &TopicPartition) -> Stored {
        let [recovery_point, log_start, high_watermark] =
            self.0.each_ref().map(|file| file.get(partition).copied());
        // The files may hold negative offsets, at which no log starts.
        Stored {
            recovery_point: recovery_point.unwrap_or(Offset::ZERO).max(Offset::ZERO),
            log_start: log_start.unwrap_or(Offset::ZERO).max(Offset::ZERO),
            high_watermark,
        }
    }

    /// Whether the files claim more of a log than was loaded: its end was lost, or truncated inside a batch.
    fn overstates(&self, log: &Log) -> bool {
        let stored = self.stored(log.partition());
        stored.recovery_point > log.recovery_point()
            || stored.high_watermark > Some(log.high_watermark())
    }

    /// Adds the present offsets of a log, within a limit.
    fn add(&mut self, log: &Log, limit: Limit) {
        let partition = log.partition();
        let [recovery_points, log_starts, high_watermarks] = &mut self.0;
        recovery_points.insert(partition.clone(), limit.recovery_point(log));
        match limit.start_entry(log) {
            Some(start) => log_starts.insert(partition.clone(), start),
            None => log_starts.remove(partition),
        };
        let high_watermark = log.published().stored_high_watermark();
        high_watermarks.insert(partition.clone(), limit.cap(high_watermark));
    }
}

impl LogDir {
    /// Whether the checkpoint file `name` is safe for the `changing` logs as it is, so that their `wanted` entries need not be written
    /// first. A recovery point or high watermark that is lower than wanted is safe, but a log start offset must be exact.
    fn has_safe_entries(
        &self,
        name: &'static str,
        wanted: &Offsets,
        changing: &[(&Arc<Log>, Limit)],
    ) -> Result<bool> {
        let Some(stored) = self.health.stored_offsets(self.context.fs(), name)? else {
            return Ok(false);
        };
        Ok(changing.iter().all(|(log, _)| {
            let (stored, wanted) = (stored.get(log.partition()), wanted.get(log.partition()));
            stored == wanted || name != LOG_START_FILE && stored < wanted
        }))
    }

    /// Returns the log start offset checkpoint with new entries for the `changing` logs, without visiting any other log. Returns `None`
    /// if the file must be built from all logs.
    fn updated_starts(
        &self,
        listed: &mut Listed,
        changing: &[(&Arc<Log>, Limit)],
    ) -> Result<Option<Vec<u8>>> {
        listed.check_open(self)?;
        let mut entries = Vec::new();
        for &(log, limit) in changing {
            listed.add(self, [log]);
            entries.push((log.partition(), limit.start_entry(log)));
        }
        Ok(self.health.updated_checkpoint(LOG_START_FILE, &entries))
    }

    /// Includes a log that is about to be registered in all later checkpoints.
    pub(crate) fn keep_checkpointing(&self, log: &Arc<Log>) {
        self.checkpointing.lock().add(self, [log]);
    }

    pub(crate) fn checkpoints(&self) -> &Checkpoints {
        &self.checkpoints
    }

    /// Whether the directory's list of replicas names the partition.
    pub(crate) fn lists_replica(&self, partition: &TopicPartition) -> bool {
        self.checkpointing.lock().replicas.contains(partition)
    }

    /// Durably adds the partition to the directory's list of replicas, or removes it.
    pub(crate) fn list_replica(&self, partition: &TopicPartition, is_replica: bool) -> Result<()> {
        let mut listed = self.checkpointing.lock();
        listed.replicas.set(self, partition, is_replica)
    }

    /// Reads the checkpoints and the list of replicas at startup, and reports malformed checkpoints.
    pub(crate) fn read_checkpoints(
        &mut self,
        fs: &dyn FileSystem,
        report: &mut Report,
    ) -> Result<()> {
        self.checkpointing.get_mut().replicas = ReplicaList::read(fs, &self.path)?;
        self.checkpoints = Checkpoints::read(fs, &self.path, |name, problem| {
            if name == LOG_START_FILE {
                // Loading must know this, because deleted records may be readable again.
                self.health.set_lost_log_starts(true);
            }
            let text = format!("treated as empty and to be rewritten: {name}: {problem}");
            report.add(FindingKind::Repaired, (&self.path, None), text);
        })?;
        Ok(())
    }

    /// Ends startup's use of the checkpoints. Records whether they are *stale*: they list a log that is missing, or an offset beyond what
    /// was loaded. Then keeps only the entries of the logs that failed to load, which later checkpoints write unchanged.
    pub(super) fn prune_checkpoints(&mut self, registry: &Registry) {
        let (logs, futures) = (registry.read(), registry.read_futures());
        self.checkpointing.lock().add(self, logs.values());
        let failed = self.failed_partitions(registry);
        let is_overstated = |log: &Arc<Log>| self.holds(log) && self.checkpoints.overstates(log);
        // An entry has no log if power loss took a new log, or interrupted a deletion. A later log of that name must not inherit the entry.
        let is_missing = |partition| {
            let is_here = |logs: &Logs| logs.get(partition).is_some_and(|log| self.holds(log));
            !is_here(&logs) && !is_here(&futures) && !failed.contains(partition)
        };
        let mut entries = self.checkpoints.0.iter().flat_map(Offsets::keys);
        self.had_stale_checkpoints =
            logs.values().chain(futures.values()).any(is_overstated) || entries.any(is_missing);
        for file in &mut self.checkpoints.0 {
            file.retain(|partition, _| failed.contains(partition));
        }
    }
}

impl Dirs {
    /// Rewrites the stale checkpoints, before a new record or log could be mistaken for one that they describe. If a failure takes a
    /// directory offline, it is only reported, because that directory then accepts no records or logs.
    pub(crate) fn rewrite_stale_checkpoints(&self, report: &mut Report) -> Result<()> {
        let logs = self.registry.logs();
        for dir in self.online().filter(|dir| dir.had_stale_checkpoints) {
            match self.checkpoint_logs(dir, &logs, Urgency::BeforeAppend) {
                Err(e) if !dir.is_online() => dir.fail(e, report),
                outcome => outcome?,
            }
        }
        Ok(())
    }

    /// Checkpoints every online directory. Returns the first failure after trying all.
    pub(crate) fn checkpoint_all(&self, urgency: Urgency) -> Result<()> {
        let outcomes = self.online().map(|dir| {
            self.flush_cleaner_offsets(dir)?;
            self.checkpoint(dir, urgency)
        });
        outcomes.fold(Ok(()), Result::and)
    }

    pub(crate) fn checkpoint(&self, dir: &LogDir, urgency: Urgency) -> Result<()> {
        self.checkpoint_logs(dir, &self.registry.logs(), urgency)
    }

    /// Checkpoints a directory with those of `logs` that it holds, and with its future logs.
    pub(crate) fn checkpoint_logs(
        &self,
        dir: &LogDir,
        logs: &[Arc<Log>],
        urgency: Urgency,
    ) -> Result<()> {
        let mut listed = dir.checkpointing.lock();
        let offsets = self.collect(dir, &mut listed, logs)?;
        self.write(dir, &mut listed, offsets, |_, _| Ok(Some(urgency)))
    }

    /// Runs `change`, which moves the start or the end of `log` as `limit` describes. First checkpoints the offsets that the log will have
    /// afterwards. A file whose entry is already safe is left to the next periodic checkpoint, which saves two syncs.
    pub(crate) fn checkpoint_and_change<T>(
        &self,
        dir: &LogDir,
        log: &Arc<Log>,
        limit: Limit,
        change: impl FnOnce() -> Result<T>,
    ) -> Result<T> {
        self.checkpoint_and_change_logs(dir, &[(log, limit)], change)
    }

    /// As [`Self::checkpoint_and_change`], for several logs.
    pub(crate) fn checkpoint_and_change_logs<T>(
        &self,
        dir: &LogDir,
        limits: &[(&Arc<Log>, Limit)],
        change: impl FnOnce() -> Result<T>,
    ) -> Result<T> {
        let is_truncation = (limits.iter())
            .any(|(_, limit)| matches!(limit, Limit::TruncateTo { .. } | Limit::RestartAt(_)));
        // Held until the logs have changed, so that no other thread checkpoints their old offsets.
        let mut listed = dir.checkpointing.lock();
        // Deleting records changes only log start offsets, so that file can usually be updated without visiting every log.
        let new_starts_file = if is_truncation {
            None
        } else {
            dir.updated_starts(&mut listed, limits)?
        };
        let written = if let Some(content) = new_starts_file {
            let fs = dir.context.fs();
            (dir.health).write_checkpoint(fs, LOG_START_FILE, content, Urgency::IfChanged)
        } else {
            // The files must be built from all logs. The registry precedes the checkpoint lock in the lock order, so that lock is released
            // while they are listed.
            drop(listed);
            let logs = self.registry.logs();
            listed = dir.checkpointing.lock();
            let mut offsets = self.collect(dir, &mut listed, &logs)?;
            for (log, limit) in limits {
                offsets.add(log, *limit);
            }
            self.write(dir, &mut listed, offsets, |name, wanted| {
                let is_affected = is_truncation || name == LOG_START_FILE;
                let is_needed = is_affected && !dir.has_safe_entries(name, wanted, limits)?;
                Ok(is_needed.then_some(Urgency::Now))
            })
        };
        let outcome = written
            .map_err(|e| dir.record_error(e))
            .and_then(|()| change());
        // If a deletion of records has failed, its new log start offsets are taken out of the file again. That is unnecessary if the
        // failure was that they did not fit on the disk.
        if outcome.as_ref().is_err_and(|e| !e.is_no_space())
            && !is_truncation
            && dir.health.check().is_ok()
        {
            // The change that failed has deleted nothing. If this write fails too, the next checkpoint corrects the file.
            // `listed` has every log with an entry, so no other log is needed.
            let _ = self.write_starts(dir, &mut listed, &[]);
        }
        outcome
    }

    /// Durably removes a deleted log from the recovery points. On a full disk it removes the file, and the next checkpoint writes it again.
    pub(crate) fn forget_recovery_point(dir: &LogDir, partition: &TopicPartition) -> Result<()> {
        let _listed = dir.checkpointing.lock();
        let fs = dir.context.fs();
        let stored = dir.health.stored_offsets(fs, RECOVERY_POINT_FILE)?;
        let mut points = stored.unwrap_or_default();
        points.remove(partition);
        let content = checkpoint::write(&points);
        match dir
            .health
            .write_checkpoint(fs, RECOVERY_POINT_FILE, content, Urgency::IfChanged)
        {
            Err(e) if e.lacks_space() => {
                remove_file_if_exists(fs, &dir.path.join(RECOVERY_POINT_FILE))?;
                dir.sync()
            }
            written => written,
        }
    }

    /// Stores the present log start offsets of a directory, at the latest before its next append.
    pub(crate) fn checkpoint_starts(&self, dir: &LogDir) -> Result<()> {
        let logs = self.registry.logs();
        self.write_starts(dir, &mut dir.checkpointing.lock(), &logs)
    }

    /// Writes only the log start offset checkpoint.
    fn write_starts(&self, dir: &LogDir, listed: &mut Listed, logs: &[Arc<Log>]) -> Result<()> {
        let offsets = self.collect(dir, listed, logs)?;
        let written = self.write(dir, listed, offsets, |name, _| {
            Ok((name == LOG_START_FILE).then_some(Urgency::BeforeAppend))
        });
        written.map_err(|e| dir.record_error(e))
    }

    /// The present offsets of the current and future logs in a directory.
    fn collect(&self, dir: &LogDir, listed: &mut Listed, logs: &[Arc<Log>]) -> Result<Checkpoints> {
        listed.check_open(dir)?;
        let mut offsets = Checkpoints::default();
        // The future logs are read first. A move unregisters its future log only after the current log has arrived in `dir`, so this order
        // cannot miss both.
        for future in self.registry.read_futures().values() {
            if dir.holds(future) {
                offsets.add(future, Limit::None);
            }
        }
        listed.add(dir, logs);
        for log in listed.current(dir) {
            offsets.add(&log, Limit::None);
        }
        Ok(offsets)
    }

    /// Writes `offsets`, and the entries that are kept for the logs that failed to load. `urgency` receives the name and the new entries of
    /// each file, and returns when to write it, or `None` to skip it.
    fn write(
        &self,
        dir: &LogDir,
        listed: &mut Listed,
        offsets: Checkpoints,
        urgency: impl Fn(&'static str, &Offsets) -> Result<Option<Urgency>>,
    ) -> Result<()> {
        let (fs, failed) = (dir.context.fs(), dir.failed_partitions(&self.registry));
        let kept = Checkpoints::FILES.into_iter().zip(&dir.checkpoints.0);
        let mut outcome = Ok(());
        for ((name, kept), offsets) in kept.zip(offsets.0) {
            let Some(urgency) = urgency(name, &offsets)? else {
                continue;
            };
            let mut all = kept.clone();
            all.retain(|partition, _| failed.contains(partition));
            all.extend(offsets);
            if name == RECOVERY_POINT_FILE {
                let logs = listed.current(dir);
                listed.replicas.update(dir, &logs, &all)?;
            }
            let content = checkpoint::write(&all);
            match dir.health.write_checkpoint(fs, name, content, urgency) {
                // No file descriptor was available, so the write is postponed. The loop continues, so that the other files are postponed
                // too.
                Err(e) if e.kind() == ErrorKind::NoFiles && urgency == Urgency::BeforeAppend => {
                    outcome = outcome.and(Err(e));
                }
                written => written?,
            }
        }
        outcome
    }
}

/// The options to load a partition with the `stored` offsets, as after an unclean shutdown.
pub(in crate::manager) fn load_options(
    config: &Resolved,
    stored: Stored,
    partition: &TopicPartition,
    high_watermarks: HighWatermarks,
) -> LoadOptions {
    LoadOptions {
        shutdown: Shutdown::Unclean,
        recovery_point: stored.recovery_point,
        log_start: stored.log_start,
        config: Arc::clone(config.log_config(&partition.topic)),
        producer_expiration_ms: config.broker.producer_id_expiration_ms,
        high_watermark: match high_watermarks {
            HighWatermarks::FollowEnd => HighWatermark::FollowsEnd,
            HighWatermarks::FromCheckpoint => HighWatermark::SetByCaller(stored.high_watermark),
        },
        progress: None,
        spare_threads: Arc::default(),
        new_name: None,
        // The offsets topic is no replica, because klog itself raises its high watermark after each commit.
        is_replica: high_watermarks == HighWatermarks::FromCheckpoint
            && &*partition.topic != OFFSETS_TOPIC,
    }
}
