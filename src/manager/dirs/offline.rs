//! Decides whether a log may be created, moved or deleted while a log directory is offline.
//!
//! A partition that exists in two directories cannot be served, and the records of one copy have to be given up. Two rules prevent that. A
//! log is created only if no offline directory can hold it. A log is neither moved nor deleted while its last move has left a second copy
//! in another directory.

use std::collections::BTreeSet;

use super::{Dirs, LogDir};
use crate::error::{Error, ErrorKind, Result};
use crate::format::names::{DirKind, classify_dir};
use crate::io::sync::Mutex;
use crate::io::{FileSystem, exists};
use crate::log::Log;
use crate::manager::Role;
use crate::types::TopicPartition;

/// What the caller knows about a log that the manager does not have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum History {
    /// Nothing. As in Kafka, any offline directory may hold the log.
    Unknown,
    /// The application guarantees that no earlier run has left the log in a directory.
    IsNew,
    /// It is one of klog's own logs, such as the offsets log, whose past the application does not know. An offline directory may hold it,
    /// unless startup loaded that directory and did not find it there.
    Internal,
}

/// The partitions that a directory may hold although the manager has no log of them there: those that a failed creation, deletion or
/// move has left, and those that startup has seen in a directory that it could not load.
#[derive(Debug, Default)]
pub(in crate::manager) struct Unserved(Mutex<BTreeSet<TopicPartition>>);

impl Unserved {
    /// Records that the partition may be on disk here. Call this before a change whose failure can leave its directory behind.
    pub(in crate::manager) fn add(&self, partition: &TopicPartition) {
        self.0.lock().insert(partition.clone());
    }

    /// Records that the partition is served from this directory, or is durably absent from it.
    pub(in crate::manager) fn remove(&self, partition: &TopicPartition) {
        self.0.lock().remove(partition);
    }

    pub(in crate::manager) fn contains(&self, partition: &TopicPartition) -> bool {
        self.0.lock().contains(partition)
    }
}

impl LogDir {
    /// Records the partitions that can still be seen in a directory that startup could not load, such as one on a read-only file
    /// system. The listing proves no absence: it may be that of an empty mount point.
    pub(super) fn list_unserved(&self, fs: &dyn FileSystem) {
        for entry in fs.list(&self.path).unwrap_or_default() {
            if let DirKind::Log(partition) = classify_dir(&entry.name) {
                self.unserved.add(&partition);
            }
        }
    }
}

impl Dirs {
    pub(in crate::manager) fn are_all_online(&self) -> bool {
        self.all.iter().all(LogDir::is_online)
    }

    /// Returns an offline directory that may hold a partition for which the manager has no log.
    pub(in crate::manager) fn offline_dir_for(
        &self,
        partition: &TopicPartition,
        history: History,
    ) -> Option<&LogDir> {
        let may_hold = |dir: &LogDir| match history {
            History::Unknown => true,
            History::IsNew => dir.unserved.contains(partition),
            History::Internal => dir.unserved.contains(partition) || !dir.was_loaded,
        };
        self.all
            .iter()
            .find(|dir| !dir.is_online() && may_hold(dir))
    }

    /// Returns the other directory in which the last step of a move may have left this log.
    fn with_second_copy(&self, log: &Log) -> Option<&LogDir> {
        let partition = log.partition();
        let is_still_there = |dir: &LogDir| {
            !dir.is_online()
                || exists(dir.context.fs(), &dir.partition_path(partition)).unwrap_or(true)
        };
        self.all
            .iter()
            .find(|dir| dir.unserved.contains(partition) && !dir.holds(log) && is_still_there(dir))
    }

    /// Fails if a move has left a second copy of the log in another directory. Call this before the log is moved or deleted: startup can
    /// tell which copy is the newer one only while both are still in their places.
    pub(in crate::manager) fn check_single(&self, log: &Log) -> Result<()> {
        let Some(dir) = self.with_second_copy(log) else {
            return Ok(());
        };
        let kind = if dir.is_online() {
            ErrorKind::KafkaStorage
        } else {
            ErrorKind::DirOffline
        };
        let text = format!(
            "a move of {} is unfinished, because its last step has failed in {}; reopen the manager once that directory works, or \
             without it if it is lost",
            log.partition(),
            dir.path.display()
        );
        Err(Error::new(kind, text).in_partition(log.partition().partition))
    }

    /// Fails if the next startup may discard this log's files in favour of a second copy, so that a change to them would be lost. That
    /// happens after a move that could be neither completed nor undone. Such a move marks the log as broken.
    pub(in crate::manager) fn check_not_superseded(&self, log: &Log) -> Result<()> {
        match self.with_second_copy(log) {
            Some(_) => log.check_not_broken(),
            None => Ok(()),
        }
    }

    /// Turns the error for an unknown log into DIR_OFFLINE if an offline directory may hold it.
    pub(in crate::manager) fn explain_unknown(
        &self,
        partition: &TopicPartition,
        error: Error,
    ) -> Error {
        match self.offline_dir_for(partition, History::Internal) {
            Some(dir) if error.kind() == ErrorKind::UnknownTopicOrPartition => {
                let text = format!(
                    "{}, unless it is in the offline directory {}",
                    error.message(),
                    dir.path.display()
                );
                Error::new(ErrorKind::DirOffline, text).in_partition(partition.partition)
            }
            _ => error,
        }
    }

    /// Fails with KAFKA_STORAGE_ERROR if `partition` may already have a log in an offline directory. Call this before creating its log.
    pub(in crate::manager) fn check_absent(
        &self,
        partition: &TopicPartition,
        history: History,
    ) -> Result<()> {
        let refuse = |reason: String| {
            let text = format!("cannot create the log {partition}: {reason}");
            Err(Error::new(ErrorKind::KafkaStorage, text).in_partition(partition.partition))
        };
        if let Some(dir) = self.offline_dir_for(partition, history) {
            let remedy = if history == History::Unknown && !dir.unserved.contains(partition) {
                "if the log has never existed, create it as a new log (KLOG_LOG_NEW)"
            } else {
                "reopen the manager once that directory works, or without it if it is lost"
            };
            let path = dir.path.display();
            return refuse(format!(
                "it may be in the directory {path}, which is offline; {remedy}"
            ));
        }
        // A future log shows that the partition has existed, and the source of its move may be the offline directory.
        let has_future = self.registry.future(partition).is_some()
            || !self.registry.failed(partition, Role::Future).is_empty();
        if has_future && !self.are_all_online() {
            return refuse(
                "an interrupted move has left a copy of it, so it may be in an offline directory; reopen the manager once that \
                 directory works, or promote the copy if it is lost"
                    .to_owned(),
            );
        }
        Ok(())
    }
}
