//! Truncates or deletes the copy that a move has left unfinished, or sets it aside.
//!
//! The copy is a future log, and may one day be promoted. It must not bring back records that were removed from its log. So it is truncated
//! before its log is, and it is emptied when a key is erased. It may still have records below the start offset of its log.
//!
//! A future log is *outdated* while it has yet to apply such a truncation.

use std::path::Path;
use std::sync::{Arc, Weak};

use super::{Dirs, Limit, LogDir, delete_path, remove_tree};
use crate::error::{ErrorKind, Result};
use crate::format::names::marked_dir_name;
use crate::format::uuid::Uuid;
use crate::log::{Event, EventKind, Log, Urgency};
use crate::manager::Role;
use crate::types::{Offset, TimestampMs, TopicPartition};

impl Dirs {
    /// Removes the records from `offset` on from the partition's future log, so that a promotion cannot bring them back. If a move is
    /// running, the move does that itself. If the future log is offline, the next startup does. The caller does not hold the swap lock.
    pub(crate) fn trim_future(&self, partition: &TopicPartition, offset: Offset) -> Result<()> {
        self.registry.outdate_future(partition, offset);
        self.trim_outdated_future(partition)?;
        // If the future log could not be reached, the offset is stored on disk for the next startup.
        self.mark_if_missed(partition, offset)
    }

    /// Applies the pending truncation to an outdated future log, unless a move is using it. This also completes a `Self::trim_future` that
    /// was called during a move.
    pub(crate) fn trim_outdated_future(&self, partition: &TopicPartition) -> Result<()> {
        if !self.registry.has_idle_outdated_future(partition) {
            return Ok(());
        }
        // A move that starts now waits for this lock before it uses the future log.
        let _swapping = self.registry.begin_swap();
        if self.registry.has_idle_outdated_future(partition)
            && let Some(future) = self.registry.future(partition)
            && let Some(dir) = self.of(&future)
            && let Some(offset) = self.registry.take_outdated(partition)
        {
            dir.context.check_writable()?;
            let trimmed = dir.context.essential(|| {
                // A copy that is corrupt, or on a full disk, must not keep its log from being truncated.
                self.truncate_copy(dir, &future, offset)
                    .or_else(|_| self.delete_future(&future))
            });
            if trimmed.is_err() && dir.is_online() && !future.is_deleted() {
                self.registry.outdate_future(partition, offset);
                return trimmed;
            }
            self.unmark_if_applied(partition);
        }
        Ok(())
    }

    /// Truncates a future log to `end`, or further back to the end of its last whole batch.
    fn truncate_copy(&self, dir: &LogDir, future: &Arc<Log>, mut end: Offset) -> Result<()> {
        dir.health().check()?;
        // An earlier truncation may have failed halfway, and must be completed first.
        future.resume()?;
        while end < future.end_offset() {
            let keeps_records = end > future.start_offset();
            self.checkpoint_and_change(dir, future, Limit::RestartAt(end), || {
                if keeps_records {
                    future.truncate_to(end).map(drop)
                } else {
                    future.truncate_fully(end, None)
                }
            })?;
            // A truncation inside a batch leaves a gap at the end, which a promotion would mistake for lost records.
            if let Some(last) = future.segments().last() {
                end = last.read_next_offset()?;
            }
        }
        future.remove_due(TimestampMs(i64::MAX)).map(drop)
    }

    /// Deletes a future log. The caller blocks swaps.
    pub(crate) fn delete_future(&self, future: &Log) -> Result<()> {
        let Some(dir) = self.of(future) else {
            return Ok(());
        };
        let partition = future.partition();
        dir.health().check()?;
        // Freezing blocks all changes of the future log while its directory is renamed.
        let frozen = match future.freeze() {
            Ok(frozen) => Some(frozen),
            // A failed swap may have closed the future log, after renaming it to the partition's name and back. The rename back must be
            // durable, or power loss could give it that name again.
            Err(e) if e.kind() == ErrorKind::Closed => {
                let synced = dir.health().sync_removed_names(dir.context.fs());
                synced.map(|()| None).map_err(|e| dir.record_error(e))?
            }
            // A failed move and the deletion of its log may both get here.
            Err(_) if future.is_deleted() => return Ok(()),
            Err(e) => return Err(e),
        };
        let removing = self.removing_future.lock();
        if !self.is_registered_future(future) {
            return Ok(());
        }
        self.remove_copy(dir, partition, &future.dir())?;
        if let Some(frozen) = frozen {
            frozen.mark_deleted();
        }
        self.registry.remove_future(partition);
        drop(removing);
        self.checkpoint(dir, Urgency::BeforeAppend)
    }

    /// Deletes a future log, or forgets it if its directory is offline, so that a bad disk keeps no log from being moved or deleted.
    /// The caller blocks swaps.
    pub(crate) fn give_up_future(&self, future: &Log) -> Result<()> {
        if future.is_online() {
            return self.delete_future(future);
        }
        let _removing = self.removing_future.lock();
        if self.is_registered_future(future) {
            future.abandon();
            self.registry.remove_future(future.partition());
        }
        Ok(())
    }

    fn is_registered_future(&self, future: &Log) -> bool {
        let registered = self.registry.future(future.partition());
        registered.is_some_and(|registered| std::ptr::eq(&raw const *registered, future))
    }

    /// Marks the *orphans* of a partition as `-stray`: its future logs, if it has no current log. `only` restricts that to one log
    /// directory.
    ///
    /// An orphan cannot stay, because a new log beside it would share its checkpoint entries. It is not deleted, because it may be the last
    /// copy of the records. Does nothing while a directory is offline, because the current log may be there.
    pub(crate) fn set_orphans_aside(
        &self,
        partition: &TopicPartition,
        only: Option<&Path>,
    ) -> Result<()> {
        // Each item is the directory of a future log, and the log itself unless it has failed to load.
        let orphans = || {
            let failed = self.registry.failed(partition, Role::Future).into_iter();
            let loaded = self
                .registry
                .future(partition)
                .map(|log| (log.dir().to_path_buf(), Some(log)));
            let all = failed.map(|log| (log.dir, None)).chain(loaded);
            all.filter(|(path, _)| only.is_none() || path.parent() == only)
        };
        if orphans().next().is_none() || !self.are_all_online() {
            return Ok(());
        }
        let _swapping = self.registry.begin_swap();
        for (path, future) in orphans() {
            if self.registry.log(partition).is_err() {
                self.set_aside(partition, &path, future.as_deref())?;
            }
        }
        Ok(())
    }

    /// Sets the future log of a loaded log aside if it is the copy of an earlier log of that name, which was deleted while the copy's
    /// directory was offline. Otherwise a move would resume it, or a promotion would bring the deleted records back.
    pub(crate) fn set_foreign_future_aside(&self, log: &Log) -> Result<()> {
        let Some(future) = self.registry.future(log.partition()) else {
            return Ok(());
        };
        // The zero id stands for a corrupt file.
        let id_of = |log: &Log| log.identity().ok()??.log_id.filter(|id| *id != Uuid::ZERO);
        if let (Some(own), Some(copied)) = (id_of(log), id_of(&future))
            && own != copied
        {
            let _swapping = self.registry.begin_swap();
            self.set_aside(log.partition(), &future.dir(), Some(&future))?;
        }
        Ok(())
    }

    /// Marks the future log in `path` as `-stray`. The caller holds the swap lock exclusively.
    fn set_aside(
        &self,
        partition: &TopicPartition,
        path: &Path,
        future: Option<&Log>,
    ) -> Result<()> {
        let Some(dir) = self.parent_of(path) else {
            return Ok(());
        };
        let name = marked_dir_name(partition, Uuid::random()?, "stray");
        let stray = dir.path().join(name);
        let fs = dir.context.fs();
        fs.rename(path, &stray).map_err(|e| dir.record_error(e))?;
        // This records that the log directory needs a sync to make the rename durable.
        dir.health().entry_removed();
        if let Some(future) = future {
            future.mark_deleted();
            self.registry.remove_future(partition);
        }
        self.registry.remove_failed_if(|log| log.dir == path);
        dir.context.emit(EventKind::Repaired, |event| Event {
            dir: Some(dir.path().to_owned()),
            partition: Some(partition.clone()),
            text: format!(
                "an unfinished copy of an earlier log of this name is kept in {}; remove it if its records are not needed",
                stray.display()
            ),
            ..event
        });
        self.checkpoint(dir, Urgency::BeforeAppend)
    }

    /// Marks the future log in `path` as deleted, and removes its files.
    pub(crate) fn remove_copy(
        &self,
        dir: &LogDir,
        partition: &TopicPartition,
        path: &Path,
    ) -> Result<()> {
        let removed = delete_path(dir.path(), partition)?;
        let fs = dir.context.fs();
        fs.rename(path, &removed).map_err(|e| dir.record_error(e))?;
        // The rename is recorded, so that `sync_removed_names` makes it durable.
        dir.health().entry_removed();
        let synced = match dir.health().sync_removed_names(fs) {
            // The copy has been renamed, so the caller must forget it even if the sync has to wait.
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
