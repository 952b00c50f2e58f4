//! Deletes a log: it is unregistered at once, and its files are removed later. Implements manager.md 8.

use std::sync::Arc;

use super::Lifecycle;
use crate::error::{ErrorKind, Result};
use crate::format::manifest;
use crate::format::names::SegmentFileKind;
use crate::io::remove_file_if_exists;
use crate::log::{EventKind, Log, Urgency};
use crate::manager::Role;
use crate::manager::dirs::{Dirs, LogDir, delete_path, remove_tree};
use crate::manager::registry::contains;
use crate::types::TopicPartition;

impl Lifecycle {
    /// Deletes the logs of these partitions. All are checked before the first is deleted.
    pub(crate) fn delete_logs(&self, partitions: &[TopicPartition]) -> Result<()> {
        self.context.check_writable()?;
        let _no_swap = self.registry.block_swaps();
        let mut logs = Vec::new();
        for partition in partitions {
            let log = self.registry.log(partition)?;
            self.dirs.of_registered(&log)?.health().check()?;
            // Fails if a move has left the log in a second directory.
            self.dirs.check_single(&log)?;
            logs.push(log);
        }
        // A topic's latest settings must not be stored only in the partitions that are deleted.
        self.topics.sync_surviving_settings(partitions)?;
        self.dirs.all().iter().try_for_each(|dir| {
            let here: Vec<_> = logs.iter().filter(|log| dir.holds(log)).collect();
            self.delete_from(dir, &here)
        })
    }

    /// Deletes logs of one directory, up to the first failure, and then checkpoints it.
    fn delete_from(&self, dir: &LogDir, logs: &[&Arc<Log>]) -> Result<()> {
        let store_files = self.dirs.store_files();
        store_files.note_deleted_topics(&self.context, dir.health(), logs)?;
        // Remove their entries from the cleaner checkpoint together, instead of rewriting it for each log.
        if logs.len() > 1 {
            self.dirs.remove_cleaner_offsets(dir, logs)?;
        }
        let deleted = logs.iter().try_for_each(|log| {
            let partition = log.partition();
            // Delete the future log first. Otherwise a crash could leave it behind, and a new log would inherit its checkpoints. A failure
            // is retried below.
            if let Some(future) = self.registry.future(partition) {
                let _ = self.dirs.delete_future(&future);
            }
            self.unregister_and_rename(log, dir)?;
            dir.emit(EventKind::LogDeleted, partition);
            let future = self.registry.future(partition);
            future.map_or(Ok(()), |future| self.dirs.give_up_future(&future))
        });
        if !dir.is_online() || !logs.iter().any(|log| log.is_deleted()) {
            return deleted;
        }
        let deleted = deleted.and(match self.dirs.checkpoint(dir, Urgency::Now) {
            // Free the space of the deleted logs at once, and try again. `BeforeAppend` postpones the write if the disk is still full.
            Err(e) if e.is_no_space() => {
                self.dirs.remove_waiting_files(dir);
                let stored = self.dirs.checkpoint(dir, Urgency::BeforeAppend);
                // The emptied directories had to wait for the checkpoint.
                self.dirs.remove_waiting_files(dir);
                stored
            }
            // No file descriptor is left. Have the checkpoint written before the next append or creation, so that a new log of this name
            // does not inherit the entries.
            Err(e) if e.kind() == ErrorKind::NoFiles => {
                self.dirs.checkpoint(dir, Urgency::BeforeAppend).and(Err(e))
            }
            outcome => outcome,
        });
        deleted.map_err(|e| match logs {
            [log] => e.context(format_args!(
                "{} is deleted, but a power cut may bring it back",
                log.partition()
            )),
            _ => e,
        })
    }

    /// Stops serving a log, and marks its directory `-delete`. If that rename is impossible, removes the files at once.
    fn unregister_and_rename(&self, log: &Arc<Log>, dir: &LogDir) -> Result<()> {
        let partition = log.partition();
        let _paused = self.cleaning.hold(partition)?;
        // Remove the log's entry from the cleaner checkpoint.
        self.dirs.take_cleaner_offset(dir, partition)?;
        // Held across the rename, so that a thread that re-creates the log does not find the old directory.
        let mut update = self.registry.update();
        if !contains(update.logs(), log) {
            let message = format!("the log {partition} was deleted meanwhile");
            return Err(self.registry.unknown(partition, message));
        }
        let frozen = log.freeze()?;
        let path = delete_path(dir.path(), partition)?;
        let record_error = |e| {
            dir.record_error(e)
                .context(format_args!("delete {partition}"))
        };
        // After any other failure the log keeps its name, and remains the partition's log.
        let is_renamed = match self.context.fs().rename(&log.dir(), &path) {
            Ok(()) => true,
            // The longer name may need a block, and overlayfs cannot rename a directory of its lower layer.
            Err(e) if e.is_no_space() || e.os_errno() == Some(libc::EXDEV) => false,
            Err(e) => return Err(record_error(e)),
        };
        frozen.mark_deleted();
        drop(frozen);
        update.remove_deleted(log);
        self.forget(partition);
        // Until the removal is durable, the directory may still hold the partition.
        dir.unserved().add(partition);
        if is_renamed {
            dir.health().entry_removed();
            let log = Arc::downgrade(log);
            self.dirs.deletions().schedule(dir, path, log);
            let synced = dir.health().sync_removed_names(self.context.fs());
            synced.map_err(record_error)?;
        } else if let Err(error) = self.remove_in_place(log, dir).map_err(record_error) {
            // A new log of this name must not inherit the remaining segments.
            self.registry
                .add_failed(partition, Role::Current, &log.dir(), error.clone());
            return Err(error);
        }
        dir.unserved().remove(partition);
        // Deleting must work on a full disk. If this fails, creating the partition again repeats it.
        let _ = self.groups.forget_positions(partition);
        Ok(())
    }

    /// Ends the state that is kept under the name of a deleted log. The caller has locked the current logs for an update, so the next
    /// log of that name does not exist yet.
    fn forget(&self, partition: &TopicPartition) {
        self.cleaning.forget(partition);
        self.on_roll.forget(partition);
        let is_topic_deleted = self.topics.delete_partition(partition);
        if is_topic_deleted {
            self.limit_warnings.forget_topic(&partition.topic);
        }
    }

    /// Removes a log under its own name, the oldest segment first, so that a crash leaves a log without gaps.
    fn remove_in_place(&self, log: &Log, dir: &LogDir) -> Result<()> {
        let (fs, path) = (self.context.fs(), log.dir());
        self.context.revoke_files_below(&path);
        // The manifest and the recovery point are removed before the segments. Otherwise startup after a crash would report the segments as
        // lost.
        remove_file_if_exists(fs, &path.join(manifest::FILE))?;
        fs.sync_dir(&path)?;
        Dirs::forget_recovery_point(dir, log.partition())?;
        for segment in log.segments().iter() {
            remove_file_if_exists(fs, &segment.path(SegmentFileKind::Log))?;
            fs.sync_dir(&path)?;
        }
        log.release_segments();
        remove_tree(fs, &path)?;
        dir.sync()
    }
}
