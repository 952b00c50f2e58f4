//! Decides whether a log may be created, moved or deleted while a log directory is offline.
//!
//! A partition that exists in two directories cannot be served, and the records of one copy have to be given up. So a log is created
//! only if no offline directory can hold it, and is neither moved nor deleted while another directory holds what its last move has left.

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
    /// It is one of klog's own logs, for which nobody can guarantee that. Only a directory that startup has loaded is known to lack it.
    Internal,
}

/// The partitions that a directory may hold although the manager has no log of them there: those that a failed creation, deletion or
/// move has left, and those that startup has seen in a directory that it could not load.
#[derive(Debug, Default)]
pub(in crate::manager) struct Unserved(Mutex<BTreeSet<TopicPartition>>);

impl Unserved {
    /// Must precede a change that can leave the partition's directory on disk.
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

    /// Fails if a move has left the log in another directory too. Startup can then tell which of the two is the log, but only while the
    /// other one is still in its place.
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

    /// Fails if a change of the log's files may be lost. A move that could be neither completed nor undone leaves its source broken, and
    /// the next startup uses the target's copy.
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

    /// Fails with KAFKA_STORAGE_ERROR if a new log of `partition` could be the second one.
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
