//! Takes over a log that was written in another directory, with the topic id and the checkpoints of this one.
//!
//! The copy is written to a directory marked `-delete`, which any owner removes after an interruption. Once it is durable,
//! one rename replaces the partition's empty log with it. Implements manager.md 1.7.

use std::path::Path;
use std::sync::Arc;

use super::Lifecycle;
use crate::error::{Error, ErrorKind, Result};
use crate::format::partition_metadata;
use crate::format::uuid::Uuid;
use crate::io::replace_file;
use crate::log::{DirHealth, LoadOptions, Log, LogPlace, Shutdown, Stored, Urgency};
use crate::manager::Role;
use crate::manager::dirs::{LogDir, delete_path, load_options, remove_tree};
use crate::types::{LeaderEpoch, Offset, TopicPartition};

/// The leader epoch of the adopted records. It must not be later than the broker's epoch, which cannot be read from the empty log: an epoch
/// without a record does not survive a load. So the lowest one is used.
const EPOCH: LeaderEpoch = LeaderEpoch(0);

/// A log that was taken over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Adopted {
    /// The first offset that can be read.
    pub log_start: Offset,
    /// The next offset to be assigned.
    pub log_end: Offset,
}

impl Lifecycle {
    /// Replaces this manager's empty log of `partition` with a copy of the one in `from`.
    pub(crate) fn adopt(&self, from: &Self, partition: &TopicPartition) -> Result<Adopted> {
        let _no_swap = self.registry.block_swaps();
        self.context.check_writable()?;
        from.context.check_owned()?;
        let old = self.registry.log(partition).map_err(|e| match e.kind() {
            ErrorKind::UnknownTopicOrPartition => {
                e.context("its topic must be created in the broker first")
            }
            _ => e,
        })?;
        let refuse = |why: &str| {
            Error::invalid_argument(format!("cannot replace the log {partition}: {why}"))
                .in_partition(partition.partition)
                .in_file(&old.dir())
        };
        let Some(topic_id) = old.topic_id() else {
            return Err(refuse(
                "it has no topic id, so that no broker knows it; create the topic in the broker first",
            ));
        };
        if old.end_offset() > Offset::ZERO {
            return Err(refuse(
                "it has had records, whose offsets would be assigned again",
            ));
        }
        let Some(dir) = self.dirs.of(&old) else {
            return Err(refuse("it is not in a directory of its manager"));
        };
        dir.health().check()?;
        let source = from.registry.log(partition)?;
        let copy = delete_path(dir.path(), partition)?;
        if let Err(e) = self.copy_into(dir, &copy, &source, topic_id) {
            // The next startup removes whatever remains.
            let _ = remove_tree(self.context.fs(), &copy);
            return Err(e.context(format_args!("adopt {partition}")));
        }
        let log = self.replace(dir, &old, &copy, source.start_offset())?;
        self.dirs.checkpoint(dir, Urgency::Now)?;
        Ok(Adopted {
            log_start: log.start_offset(),
            log_end: log.end_offset(),
        })
    }

    /// Closes `source`, copies it to the new directory `copy` in `dir`, and checks that the copy loads with the same offsets.
    fn copy_into(&self, dir: &LogDir, copy: &Path, source: &Log, topic_id: Uuid) -> Result<()> {
        let fs = self.context.fs();
        let metadata = partition_metadata::write(topic_id);
        fs.create_dir(copy)?;
        source.close_and_copy(fs, copy, EPOCH)?;
        replace_file(fs, &copy.join(partition_metadata::FILE), &metadata)?;
        let mut place = dir.place(source.partition(), copy);
        // A copy that does not load must not take the log directory offline.
        place.health = Arc::new(DirHealth::new(copy.to_path_buf()));
        let (start, end) = (source.start_offset(), source.end_offset());
        let loaded = self.load_adopted(place, start)?;
        let (first, next) = (loaded.start_offset(), loaded.end_offset());
        loaded.close()?;
        if (first, next) == (start, end) {
            return Ok(());
        }
        let text = format!("the copy has the offsets {first} to {next}, not {start} to {end}");
        Err(Error::new(ErrorKind::CorruptState, text).in_file(copy))
    }

    /// Replaces the old log with the copy, and removes the old log.
    fn replace(&self, dir: &LogDir, old: &Log, copy: &Path, start: Offset) -> Result<Arc<Log>> {
        let (fs, partition, place) = (self.context.fs(), old.partition(), old.dir());
        let mut removed = delete_path(dir.path(), partition)?;
        // Held until the new log is registered, so that no other thread creates the partition.
        let mut update = self.registry.update();
        let frozen = old.freeze()?;
        if old.end_offset() > Offset::ZERO {
            let _ = remove_tree(fs, copy);
            return Err(Error::invalid_argument(format!(
                "cannot replace the log {partition}: records were appended to it meanwhile"
            )));
        }
        let record_error = |e| {
            dir.record_error(e)
                .context(format_args!("adopt {partition}"))
        };
        // Exchange the two directories atomically if the file system can. The old log is then at `copy`. Otherwise two renames are needed,
        // and after a crash between them the broker has to re-create the partition.
        if fs.exchange(copy, &place).map_err(record_error)? {
            removed = copy.to_path_buf();
        } else {
            fs.rename(&place, &removed).map_err(record_error)?;
        }
        if removed != copy
            && let Err(e) = fs.rename(copy, &place)
        {
            // The old log remains the partition's log if it can be renamed back.
            if fs.rename(&removed, &place).is_err() {
                frozen.mark_deleted();
                update.remove(old);
            }
            return Err(record_error(e));
        }
        frozen.mark_deleted();
        drop(frozen);
        update.remove(old);
        let loaded = dir.sync().map_err(record_error).and_then(|()| {
            // The old log was empty. If this fails, the next startup removes it.
            let _ = remove_tree(fs, &removed);
            let log = self.load_adopted(dir.place(partition, &place), start)?;
            // This registers the partition's stored configuration, which `admit` applies below.
            self.topics
                .read_config(partition, &place)
                .map(|_| Arc::new(log))
        });
        // List the partition as failed. Otherwise it would be created again, empty.
        let log = loaded.inspect_err(|e| {
            self.registry
                .add_failed(partition, Role::Current, &place, e.clone());
        })?;
        self.admit(&log);
        update.add(&log);
        Ok(log)
    }

    /// Loads the copy as after a clean shutdown, with all its records committed.
    fn load_adopted(&self, place: LogPlace, log_start: Offset) -> Result<Log> {
        let stored = Stored {
            recovery_point: Offset::ZERO,
            log_start,
            high_watermark: Some(Offset(i64::MAX)),
        };
        let source = self.context.high_watermarks();
        let load = LoadOptions {
            shutdown: Shutdown::Clean,
            ..load_options(&self.topics.config(), stored, &place.partition, source)
        };
        Ok(self.context.open_log(place, &load)?.0)
    }
}
