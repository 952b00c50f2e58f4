//! Lists the replicas of a log directory, so that one which loses its `klog.properties`, or its whole directory, stays a replica.
//!
//! The list is used only for such a log. It is written before the recovery points, which are the evidence of a lost directory.

use std::path::Path;
use std::sync::Arc;

use super::LogDir;
use crate::error::{ErrorKind, Result};
use crate::format::checkpoint::{self, Offsets, REPLICA_FILE};
use crate::format::offset_commit::OFFSETS_TOPIC;
use crate::io::{FileSystem, SMALL_FILE_BYTES_MAX, read_parsed};
use crate::log::{Log, Urgency};
use crate::types::{Offset, TopicPartition};

/// The content of `klog.replica-checkpoint`. It has the format of a checkpoint, in which every offset is 0.
#[derive(Debug, Default)]
pub(crate) struct ReplicaList(Offsets);

impl ReplicaList {
    /// A malformed file lists nothing.
    pub(crate) fn read(fs: &dyn FileSystem, dir: &Path) -> Result<Self> {
        let path = dir.join(REPLICA_FILE);
        let listed = read_parsed(fs, &path, SMALL_FILE_BYTES_MAX, checkpoint::parse)?;
        Ok(Self(listed.and_then(Result::ok).unwrap_or_default()))
    }

    pub(crate) fn contains(&self, partition: &TopicPartition) -> bool {
        self.0.contains_key(partition)
    }

    /// Brings the file up to date before `recovery_points` are checkpointed. Each of the current `logs` is listed if it is a replica. Any
    /// other entry stays only if it has a recovery point, as future and failed logs do. If space or file descriptors are lacking, the next
    /// checkpoint tries again.
    pub(super) fn update(
        &mut self,
        dir: &LogDir,
        logs: &[Arc<Log>],
        recovery_points: &Offsets,
    ) -> Result<()> {
        let mut wanted = self.0.clone();
        wanted.retain(|partition, _| recovery_points.contains_key(partition));
        for log in logs {
            if log.is_watermark_manual()
                && !log.config().rules.follows_kafka
                && *log.partition().topic != *OFFSETS_TOPIC
            {
                wanted.insert(log.partition().clone(), Offset::ZERO);
            } else {
                wanted.remove(log.partition());
            }
        }
        match self.store(dir, wanted) {
            Err(e) if e.lacks_space() || e.kind() == ErrorKind::NoFiles => Ok(()),
            stored => stored,
        }
    }

    /// Durably adds or removes one partition.
    pub(super) fn set(
        &mut self,
        dir: &LogDir,
        partition: &TopicPartition,
        is_replica: bool,
    ) -> Result<()> {
        let mut wanted = self.0.clone();
        if is_replica {
            wanted.insert(partition.clone(), Offset::ZERO);
        } else {
            wanted.remove(partition);
        }
        self.store(dir, wanted)
    }

    fn store(&mut self, dir: &LogDir, wanted: Offsets) -> Result<()> {
        if wanted != self.0 {
            let (fs, content) = (dir.context.fs(), checkpoint::write(&wanted));
            dir.health
                .write_checkpoint(fs, REPLICA_FILE, content, Urgency::Now)?;
            self.0 = wanted;
        }
        Ok(())
    }
}
