//! Deletes the copy that a move has left unfinished.

use std::path::Path;
use std::sync::Weak;

use super::{Dirs, LogDir, delete_path, remove_tree};
use crate::error::{ErrorKind, Result};
use crate::log::{Log, Urgency};
use crate::types::TopicPartition;

impl Dirs {
    /// Deletes a future log. The caller blocks swaps.
    pub(crate) fn delete_future(&self, future: &Log) -> Result<()> {
        let Some(dir) = self.of(future) else {
            return Ok(());
        };
        let partition = future.partition();
        dir.health().check()?;
        let frozen = match future.freeze() {
            Ok(frozen) => Some(frozen),
            // A failed swap may have closed it. A power cut must not give it the partition's name again.
            Err(e) if e.kind() == ErrorKind::Closed => {
                let synced = dir.health().sync_removed_names(dir.context.fs());
                synced.map(|()| None).map_err(|e| dir.record_error(e))?
            }
            // A failed move and the deletion of its log may both get here.
            Err(_) if future.is_deleted() => return Ok(()),
            Err(e) => return Err(e),
        };
        self.remove_copy(dir, partition, &future.dir())?;
        if let Some(frozen) = frozen {
            frozen.mark_deleted();
        }
        self.registry.remove_future(partition);
        self.checkpoint(dir, Urgency::BeforeAppend)
    }

    pub(crate) fn remove_copy(
        &self,
        dir: &LogDir,
        partition: &TopicPartition,
        path: &Path,
    ) -> Result<()> {
        let removed = delete_path(dir.path(), partition)?;
        let fs = dir.context.fs();
        fs.rename(path, &removed).map_err(|e| dir.record_error(e))?;
        dir.health().name_removed();
        let synced = match dir.health().sync_removed_names(fs) {
            // The copy has lost its name, so the caller must forget it even if the sync has to wait.
            Err(e) if e.kind() != ErrorKind::NoFiles => return Err(dir.record_error(e)),
            synced => synced,
        };
        // It has no readers and may be what fills the disk, so it is removed at once.
        if synced.and_then(|()| remove_tree(fs, &removed)).is_err() {
            self.deletions().schedule(dir, removed, Weak::new());
        }
        Ok(())
    }
}
