//! The directory that a store would be restored into.

use std::path::{Path, PathBuf};

use klog::unstable::admin::{Restore, is_store};
use klog::unstable::format::partition_metadata;
use klog::{Error, RealFs, Result, TopicPartition};

use crate::select::{OFFSETS_TOPIC, exists};

pub(in crate::commands::pull) struct Destination {
    /// `None` if there are several directories, or if one has other logs than those of an earlier restore.
    pub(super) dir: Option<PathBuf>,
    /// The logs that it had at the start, apart from the committed offsets.
    pub(super) logs: Vec<TopicPartition>,
}

impl Destination {
    pub(in crate::commands::pull) fn of(dirs: &[PathBuf], held: &[TopicPartition]) -> Result<Self> {
        let logs = held.iter().filter(|log| &*log.topic != OFFSETS_TOPIC);
        let logs: Vec<_> = logs.cloned().collect();
        let is_restored = |dir: &Path| {
            let has_topic_id = |log: &TopicPartition| {
                exists(&dir.join(log.to_string()).join(partition_metadata::FILE))
            };
            is_store(dir) && logs.iter().all(has_topic_id)
        };
        let dir = match dirs {
            [dir]
                if logs.is_empty() || is_restored(dir) || Restore::is_unfinished(&RealFs, dir)? =>
            {
                Some(dir.clone())
            }
            _ => None,
        };
        Ok(Self { dir, logs })
    }

    pub(in crate::commands::pull) fn may_become_store(&self) -> bool {
        self.dir.is_some()
    }

    pub(super) fn is_unfinished(&self) -> Result<bool> {
        let dir = self.dir.as_ref();
        dir.map_or(Ok(false), |dir| Restore::is_unfinished(&RealFs, dir))
    }

    /// Fails if a restore has begun, which a plain copy cannot complete.
    pub(in crate::commands::pull) fn check_finished(&self) -> Result<()> {
        match &self.dir {
            Some(dir) if self.is_unfinished()? => Err(Error::invalid_argument(format!(
                "the restore of a store into {} has not finished; run `klog pull` with --groups and without topics to complete it, or use a new directory",
                dir.display()
            ))),
            _ => Ok(()),
        }
    }
}
