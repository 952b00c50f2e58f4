//! Which logs exist: current logs, future logs (copies for a move to another directory) and logs that failed to load.
//!
//! Only this file changes these three sets. The `read` methods return read-only views, which block changes until dropped.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::context::Context;
use super::{FailedLog, Role};
use crate::error::{Error, ErrorKind, Result};
use crate::io::sync::{Mutex, RwLock, RwLockWriteGuard};
use crate::log::{Log, LogCounts};
use crate::log_table::Catalog;
use crate::types::{Offset, TopicPartition};

pub(super) type Logs = BTreeMap<TopicPartition, Arc<Log>>;

#[derive(Debug)]
pub(super) struct Registry {
    context: Arc<Context>,
    current: RwLock<Logs>,
    futures: RwLock<Logs>,
    failed: RwLock<Vec<FailedLog>>,
    /// The counters of deleted logs, so that no total decreases. Like Kafka, it forgets a topic with its last log.
    deleted: Mutex<Totals>,
    /// Rises when the current logs are locked for a change, and when a log has failed. A reader of a whole topic compares it to find out
    /// whether it must list the partitions again.
    changes: AtomicU64,
    /// Held while a log is loaded after startup.
    loading: Mutex<()>,
    /// The swap lock.
    swapping: RwLock<()>,
    /// The partitions that are being moved.
    moving: Mutex<BTreeSet<TopicPartition>>,
    /// For each future log, the lowest offset to which its log was truncated since the future log last caught up.
    outdated: Mutex<BTreeMap<TopicPartition, Offset>>,
}

/// The counters of all topics together, and of each topic.
type Totals = (LogCounts, BTreeMap<String, LogCounts>);

impl Registry {
    pub(super) fn new(context: &Arc<Context>) -> Self {
        Self {
            context: Arc::clone(context),
            current: RwLock::default(),
            futures: RwLock::default(),
            failed: RwLock::default(),
            deleted: Mutex::default(),
            changes: AtomicU64::new(0),
            loading: Mutex::default(),
            swapping: RwLock::default(),
            moving: Mutex::default(),
            outdated: Mutex::default(),
        }
    }

    pub(super) fn read(&self) -> impl Deref<Target = Logs> {
        self.current.read()
    }

    pub(super) fn read_futures(&self) -> impl Deref<Target = Logs> {
        self.futures.read()
    }

    pub(super) fn read_failed(&self) -> impl Deref<Target = Vec<FailedLog>> {
        self.failed.read()
    }

    pub(super) fn logs(&self) -> Vec<Arc<Log>> {
        self.current.read().values().cloned().collect()
    }

    pub(super) fn futures(&self) -> Vec<Arc<Log>> {
        self.futures.read().values().cloned().collect()
    }

    pub(super) fn future(&self, partition: &TopicPartition) -> Option<Arc<Log>> {
        self.futures.read().get(partition).cloned()
    }

    /// The failed logs of a partition: several if it was found in several directories.
    pub(super) fn failed(&self, partition: &TopicPartition, role: Role) -> Vec<FailedLog> {
        let matches = |log: &&FailedLog| log.partition == *partition && log.role == role;
        self.failed.read().iter().filter(matches).cloned().collect()
    }

    /// The current log of a partition. If it has failed to load, returns that error.
    pub(super) fn log(&self, partition: &TopicPartition) -> Result<Arc<Log>> {
        self.context.check_open()?;
        // Held to the end, because a retry moves a log from the failed to the current ones.
        let logs = self.current.read();
        if let Some(log) = logs.get(partition) {
            return Ok(Arc::clone(log));
        }
        match self.failed(partition, Role::Current).into_iter().next() {
            Some(failed) => Err(failed.error),
            None => Err(self.unknown(partition, format!("there is no log {partition}"))),
        }
    }

    /// The error for a log that is not registered: CLOSED if a close has removed all logs meanwhile.
    pub(super) fn unknown(&self, partition: &TopicPartition, message: String) -> Error {
        self.context.check_open().err().unwrap_or_else(|| {
            Error::new(ErrorKind::UnknownTopicOrPartition, message)
                .in_partition(partition.partition)
        })
    }

    /// Returns the current logs followed by the future logs, and the counters of the current and the deleted logs.
    pub(super) fn totals(&self) -> (Vec<Arc<Log>>, Totals) {
        // Held to the end, so that a log that is deleted meanwhile is counted exactly once.
        let current = self.current.read();
        let deleted = self.deleted.lock();
        let (mut all_topics, mut topics) = deleted.clone();
        for log in current.values() {
            let counts = log.counts();
            all_topics += counts;
            match topics.get_mut(&*log.partition().topic) {
                Some(topic) => *topic += counts,
                None => _ = topics.insert(log.partition().topic.to_string(), counts),
            }
        }
        let logs = current.values().cloned().chain(self.futures()).collect();
        (logs, (all_topics, topics))
    }

    /// Locks the current logs for a change. Callers hold it while they create or rename the log's directory.
    pub(super) fn update(&self) -> Update<'_> {
        let current = self.current.write();
        self.changes.fetch_add(1, Ordering::SeqCst);
        Update(current, self)
    }

    pub(super) fn add_future(&self, future: &Arc<Log>) {
        let partition = future.partition().clone();
        self.futures.write().insert(partition, Arc::clone(future));
    }

    pub(super) fn remove_future(&self, partition: &TopicPartition) {
        self.futures.write().remove(partition);
        self.outdated.lock().remove(partition);
    }

    /// Records that the partition's future log, if any, must lose its records from `offset` on.
    pub(super) fn outdate_future(&self, partition: &TopicPartition, offset: Offset) {
        let futures = self.futures.read();
        if futures.contains_key(partition) {
            let mut outdated = self.outdated.lock();
            let lowest = outdated.entry(partition.clone()).or_insert(offset);
            *lowest = offset.min(*lowest);
        }
    }

    /// Whether the partition's future log has yet to lose records.
    pub(super) fn is_outdated(&self, partition: &TopicPartition) -> bool {
        self.outdated.lock().contains_key(partition)
    }

    /// Whether the partition's future log is outdated, and no move is using it.
    pub(super) fn has_idle_outdated_future(&self, partition: &TopicPartition) -> bool {
        self.is_outdated(partition) && !self.moving.lock().contains(partition)
    }

    /// Returns the offset from which the partition's future log must lose its records, and forgets it. The caller truncates the future log.
    pub(super) fn take_outdated(&self, partition: &TopicPartition) -> Option<Offset> {
        self.outdated.lock().remove(partition)
    }

    /// Records that the log in `dir` cannot be served.
    pub(super) fn add_failed(&self, partition: &TopicPartition, role: Role, dir: &Path, e: Error) {
        self.failed.write().push(FailedLog {
            partition: partition.clone(),
            role,
            dir: dir.to_path_buf(),
            error: e,
        });
        self.changes.fetch_add(1, Ordering::SeqCst);
    }

    /// Replaces the error of a log that has failed to load again.
    pub(super) fn fail_again(&self, failed: &FailedLog, error: &Error) {
        for entry in &mut *self.failed.write() {
            if entry.partition == failed.partition && entry.dir == failed.dir {
                entry.error = error.clone();
            }
        }
    }

    pub(super) fn remove_failed_if(&self, is_obsolete: impl Fn(&FailedLog) -> bool) {
        self.failed.write().retain(|failed| !is_obsolete(failed));
    }

    /// Removes and returns all current and future logs, for a close.
    pub(super) fn take_all(&self) -> Vec<Arc<Log>> {
        let current = std::mem::take(&mut *self.current.write());
        let futures = std::mem::take(&mut *self.futures.write());
        current.into_values().chain(futures.into_values()).collect()
    }

    /// Takes the loading lock, which is held to load a log after startup. A close waits for it.
    pub(super) fn lock_loading(&self) -> impl Sized {
        self.loading.lock()
    }

    /// Takes the swap lock exclusively: to replace a current log by its future log, or to close.
    pub(super) fn begin_swap(&self) -> impl Sized {
        self.swapping.write()
    }

    /// Shares the swap lock: no log changes its directory and no close proceeds until the result is dropped.
    pub(super) fn block_swaps(&self) -> impl Sized {
        self.swapping.read()
    }

    /// Marks a partition as being moved until the result is dropped. BUSY if it already is.
    pub(super) fn begin_move<'a>(&'a self, partition: &'a TopicPartition) -> Result<impl Sized> {
        struct Moving<'a>(&'a Registry, &'a TopicPartition);
        impl Drop for Moving<'_> {
            fn drop(&mut self) {
                self.0.moving.lock().remove(self.1);
            }
        }
        if self.moving.lock().insert(partition.clone()) {
            return Ok(Moving(self, partition));
        }
        let text = format!("{partition} is being moved already");
        Err(Error::new(ErrorKind::Busy, text).in_partition(partition.partition))
    }
}

impl Catalog for Registry {
    fn changes(&self) -> u64 {
        self.changes.load(Ordering::SeqCst)
    }

    fn partitions(&self, topic: &str) -> Result<Vec<Arc<Log>>> {
        let current = self.current.read();
        self.context.check_open()?;
        let is_missing = |log: &&FailedLog| {
            *log.partition.topic == *topic
                && log.role == Role::Current
                && !current.contains_key(&log.partition)
        };
        if let Some(failed) = self.failed.read().iter().find(is_missing) {
            return Err(failed.error.clone());
        }
        let of_topic =
            current.range(TopicPartition::new(topic, 0)..=TopicPartition::new(topic, i32::MAX));
        let logs: Vec<_> = of_topic.map(|(_, log)| Arc::clone(log)).collect();
        if logs.is_empty() {
            return Err(Error::new(
                ErrorKind::UnknownTopicOrPartition,
                format!("there is no topic {topic}"),
            ));
        }
        Ok(logs)
    }
}

/// Exclusive access to the current logs.
pub(super) struct Update<'a>(RwLockWriteGuard<'a, Logs>, &'a Registry);

impl Update<'_> {
    pub(super) fn logs(&self) -> &Logs {
        &self.0
    }

    pub(super) fn add(&mut self, log: &Arc<Log>) {
        self.0.insert(log.partition().clone(), Arc::clone(log));
    }

    pub(super) fn remove(&mut self, log: &Log) {
        self.0.remove(log.partition());
    }

    /// Removes a deleted log and keeps its counters. Whatever a stale handle counts later is ignored.
    pub(super) fn remove_deleted(&mut self, log: &Log) {
        self.remove(log);
        let (counts, topic) = (log.counts(), &*log.partition().topic);
        let (all_topics, topics) = &mut *self.1.deleted.lock();
        *all_topics += counts;
        let mut from_topic_on = self.0.range(TopicPartition::new(topic, i32::MIN)..);
        let next = from_topic_on.next();
        let topic_has_logs = next.is_some_and(|(other, _)| *other.topic == *topic);
        if topic_has_logs {
            *topics.entry(topic.to_owned()).or_default() += counts;
        } else {
            topics.remove(topic);
        }
    }

    /// Removes `log` from the failed logs, and then calls `checkpoint` at once, which the caller uses to store the log's new offsets. If
    /// `checkpoint` fails, the failed logs are restored.
    pub(super) fn clear_failure(
        &self,
        log: &Log,
        checkpoint: impl FnOnce() -> Result<()>,
    ) -> Result<()> {
        let mut failed = self.1.failed.write();
        let before = failed.clone();
        failed.retain(|other| other.partition != *log.partition() || other.role == Role::Future);
        drop(failed);
        checkpoint().inspect_err(|_| *self.1.failed.write() = before)
    }
}

/// Whether `logs` holds this log, and not just one of its name.
pub(super) fn contains(logs: &Logs, log: &Arc<Log>) -> bool {
    let registered = logs.get(log.partition());
    registered.is_some_and(|registered| Arc::ptr_eq(registered, log))
}

/// Runs `work` on every log and returns the first failure. A log that is deleted in the meantime is not a failure.
pub(super) fn for_each(
    logs: impl IntoIterator<Item = Arc<Log>>,
    mut work: impl FnMut(&Arc<Log>) -> Result<()>,
) -> Result<()> {
    let mut first = Ok(());
    for log in logs {
        if let Err(error) = work(&log)
            && !log.is_deleted()
        {
            first = first.and(Err(error));
        }
    }
    first
}
