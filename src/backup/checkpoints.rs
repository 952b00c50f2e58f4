//! The checkpoints of a copy's target. Each file is read once and rewritten a few times, however many logs there are.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::error::Result;
use crate::format::checkpoint::{
    Buffered, CLEANER_FILE, HIGH_WATERMARK_FILE, LOG_START_FILE, RECOVERY_POINT_FILE, REPLICA_FILE,
};
use crate::inspect::read_offsets;
use crate::io::{FileSystem, replace_file};
use crate::types::{Offset, TopicPartition};

/// One checkpoint file.
pub(super) struct Checkpoint {
    fs: Arc<dyn FileSystem>,
    path: PathBuf,
    offsets: Buffered,
}

impl Checkpoint {
    pub(super) fn get(&self, partition: &TopicPartition) -> Option<Offset> {
        self.offsets.get(partition)
    }

    fn flush(&mut self) -> Result<()> {
        let write = |content: Vec<u8>| replace_file(&*self.fs, &self.path, &content);
        self.offsets.flush(write)
    }

    /// Sets an entry. The write may wait, unless the old entry is above `limit` and so claims too much of the new copy.
    pub(super) fn set(
        &mut self,
        partition: &TopicPartition,
        offset: Option<Offset>,
        limit: Option<Offset>,
    ) -> Result<()> {
        if self.offsets.set(partition, offset) > limit || self.offsets.is_due() {
            self.flush()?;
        }
        Ok(())
    }
}

pub(super) struct Checkpoints {
    pub(super) starts: Checkpoint,
    pub(super) first_dirty: Checkpoint,
    pub(super) replicas: Checkpoint,
    recovery_points: Checkpoint,
    high_watermarks: Checkpoint,
    /// The logs that are still to be installed, and whose recovery points were not lowered in advance.
    upcoming: BTreeSet<TopicPartition>,
    /// The former recovery points of the logs that were lowered in advance, and have not changed since.
    unchanged: BTreeMap<TopicPartition, Offset>,
}

impl Checkpoints {
    pub(super) fn read(fs: &Arc<dyn FileSystem>, dir: &Path) -> Result<Self> {
        let read = |name| -> Result<_> {
            let path = dir.join(name);
            let offsets = Buffered::new(read_offsets(&**fs, &path)?);
            let fs = Arc::clone(fs);
            Ok(Checkpoint { fs, path, offsets })
        };
        Ok(Self {
            starts: read(LOG_START_FILE)?,
            first_dirty: read(CLEANER_FILE)?,
            replicas: read(REPLICA_FILE)?,
            recovery_points: read(RECOVERY_POINT_FILE)?,
            high_watermarks: read(HIGH_WATERMARK_FILE)?,
            upcoming: BTreeSet::new(),
            unchanged: BTreeMap::new(),
        })
    }

    /// The offset below which the target has had synced records of a log.
    pub(super) fn recovery_point(&self, partition: &TopicPartition) -> Option<Offset> {
        let former = self.unchanged.get(partition).copied();
        former.or_else(|| self.recovery_points.get(partition))
    }

    /// Notes that a log is going to be installed.
    pub(super) fn expect(&mut self, partition: &TopicPartition) {
        self.upcoming.insert(partition.clone());
    }

    /// Durably makes the next load recover a log from `offset` on, or from an earlier one. Returns the log's recovery point.
    ///
    /// A write also lowers the entries of the next sixteenth of the logs, which are likely to need it.
    pub(super) fn recover_from(
        &mut self,
        partition: &TopicPartition,
        offset: Offset,
    ) -> Result<Offset> {
        self.upcoming.remove(partition);
        let points = &mut self.recovery_points;
        let stored = points.get(partition).unwrap_or_default();
        if stored > offset {
            points.offsets.set(partition, Some(offset));
            for _ in 0..points.offsets.entries().len() / 16 {
                if let Some(other) = self.upcoming.pop_first()
                    && let Some(former) = points.get(&other)
                {
                    points.offsets.set(&other, Some(Offset::ZERO));
                    self.unchanged.insert(other, former);
                }
            }
            // The entries must not count as lowered if the write fails.
            if let Err(e) = points.flush() {
                points.offsets.set(partition, Some(stored));
                self.restore_unchanged();
                return Err(e);
            }
        }
        Ok(self
            .unchanged
            .remove(partition)
            .unwrap_or(stored)
            .clamp(Offset::ZERO, offset))
    }

    /// Records that a log is durable up to its `end`. The copy of a replica must not commit more than its source has.
    pub(super) fn store_end(
        &mut self,
        partition: &TopicPartition,
        end: Offset,
        high_watermark: Offset,
    ) -> Result<()> {
        self.recovery_points.set(partition, Some(end), Some(end))?;
        let committed = Some(high_watermark.min(end));
        self.high_watermarks.set(partition, committed, committed)
    }

    /// The logs that have a recovery point.
    pub(super) fn logs(&self) -> impl Iterator<Item = TopicPartition> {
        self.recovery_points.offsets.entries().keys().cloned()
    }

    /// Durably removes the recovery points of logs that are about to be deleted. An entry without its log would show a loss.
    pub(super) fn drop_recovery_points(&mut self, logs: &[TopicPartition]) -> Result<()> {
        for partition in logs {
            self.unchanged.remove(partition);
            self.recovery_points.offsets.set(partition, None);
        }
        self.recovery_points.flush()
    }

    /// Removes the entries of a deleted log. The write may wait.
    pub(super) fn forget(&mut self, partition: &TopicPartition) -> Result<()> {
        self.unchanged.remove(partition);
        let mut files = self.files().into_iter();
        files.try_for_each(|file| file.set(partition, None, Some(Offset::MAX)))
    }

    fn restore_unchanged(&mut self) {
        for (partition, point) in std::mem::take(&mut self.unchanged) {
            self.recovery_points.offsets.set(&partition, Some(point));
        }
    }

    /// Restores the recovery points that were lowered needlessly, and writes what has waited.
    pub(super) fn finish(&mut self) -> Result<()> {
        self.restore_unchanged();
        self.flush()
    }

    /// Writes what has waited.
    pub(super) fn flush(&mut self) -> Result<()> {
        self.files().into_iter().try_for_each(Checkpoint::flush)
    }

    fn files(&mut self) -> [&mut Checkpoint; 5] {
        [
            &mut self.starts,
            &mut self.first_dirty,
            &mut self.replicas,
            &mut self.recovery_points,
            &mut self.high_watermarks,
        ]
    }
}
