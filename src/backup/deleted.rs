//! What becomes of the logs that the source has deleted. They stay in the target, with a warning, until it is pruned.
//!
//! A store may have created another topic with the same name. If `klog.store` lists the old topic as deleted, the new one takes its
//! place, and the old logs are *set aside*: they are renamed to `-stray`, which no owner serves.

use std::ffi::OsStr;
use std::path::Path;

use super::Run;
use super::target::Target;
use crate::error::Result;
use crate::format::names::{DirKind, classify_dir, marked_dir_name, parse_topic_partition};
use crate::format::uuid::Uuid;
use crate::format::{partition_metadata, store_file};
use crate::inspect::view::partitions;
use crate::io::{FileSystem, SMALL_FILE_BYTES_MAX, exists, read_parsed};
use crate::manager::{PresentLogs, read_store_file, remove_tree, stored_log_id};
use crate::types::{TimestampMs, TopicPartition};

const PRUNE: &str = "remove it with --prune, or the library's prune option";
/// The id in the name of a log that was set aside starts with this many zero bytes. The random id of a broker's stray log never does.
const ZERO_BYTES: usize = 8;

/// A topic of the target that the source has deleted and created again.
#[derive(Clone)]
pub(super) struct Replaced {
    /// The id of the old topic's first partition.
    old_id: Uuid,
    /// The partitions of the new topic.
    partitions: Vec<TopicPartition>,
}

/// The id by which a store lists a deleted topic: that of its first partition.
fn topic_id(fs: &dyn FileSystem, log_dir: &Path, topic: &str) -> Result<Option<Uuid>> {
    let dir = log_dir.join(TopicPartition::new(topic, 0).to_string());
    match stored_log_id(fs, &dir) {
        Ok(None) => {
            let path = dir.join(partition_metadata::FILE);
            let read = read_parsed(fs, &path, SMALL_FILE_BYTES_MAX, partition_metadata::parse)?;
            Ok(read.and_then(Result::ok))
        }
        Err(e) if e.is_io() => Err(e),
        id => Ok(id.ok().flatten()),
    }
}

/// The partition of a directory that was set aside.
fn set_aside_as(name: &OsStr) -> Option<TopicPartition> {
    let (partition, id) = name.to_str()?.rsplit_once('.')?;
    let is_own = id.starts_with(&"00".repeat(ZERO_BYTES)) && classify_dir(name) == DirKind::Stray;
    parse_topic_partition(partition).filter(|_| is_own)
}

impl Run<'_> {
    /// Returns the topic in target `to` that must make way for this log of source `from`.
    pub(super) fn replaced(
        &self,
        from: usize,
        to: usize,
        partition: &TopicPartition,
    ) -> Result<Option<Replaced>> {
        let (fs, source) = (&*self.sources.fs, &self.sources.selection.dirs[from]);
        let (target, topic) = (&self.targets[to], &*partition.topic);
        if !target.holds(&TopicPartition::new(topic, 0))
            || !exists(fs, &source.join(store_file::FILE))?
        {
            return Ok(None);
        }
        let Some(old_id) = topic_id(&*target.fs, &target.path, topic)? else {
            return Ok(None);
        };
        // The list is read after the new id, because a store lists a topic before it deletes it.
        if topic_id(fs, source, topic)?.is_none_or(|id| id == old_id) {
            return Ok(None);
        }
        let is_listed = match read_store_file(fs, source) {
            Err(e) if e.is_io() => return Err(e),
            // At this time, a list that has overflowed includes no other topics.
            file => file.is_ok_and(|file| file.deleted.may_include(old_id, TimestampMs(i64::MAX))),
        };
        let all = partitions(fs, std::slice::from_ref(source))?.into_iter();
        let partitions: Vec<_> = all.filter(|log| *log.topic == *topic).collect();
        let is_selected = partitions.iter().all(self.sources.selection.filter());
        Ok((is_listed && is_selected).then_some(Replaced { old_id, partitions }))
    }

    /// Reports or removes the logs that only the targets have, and reports those that were re-created too late.
    pub(super) fn report_deleted(&mut self) -> Result<()> {
        let present = partitions(&*self.sources.fs, &self.sources.selection.dirs)?;
        let prunes = self.options.prune && self.done.is_complete();
        for to in 0..self.targets.len() {
            let path = self.targets[to].path.clone();
            let mut deleted = self.targets[to].logs_other_than(&present);
            deleted.retain(|partition| self.sources.loss_of(partition).is_none());
            let mut lost = self.targets[to].lost_logs()?;
            lost.retain(|partition| {
                !present.contains(partition) && self.sources.loss_of(partition).is_none()
            });
            if prunes {
                self.prune(to, deleted, &lost)?;
            } else {
                for partition in &deleted {
                    let text = format!(
                        "the source does not have this log, and a restore would bring it back; {PRUNE}"
                    );
                    self.warn(&path, Some(partition), &text);
                }
                for partition in &lost {
                    let text = format!(
                        "the checkpoints list this log, but neither side has it, and a restore would report the loss; {PRUNE}"
                    );
                    self.warn(&path, Some(partition), &text);
                }
            }
            self.report_set_aside(to, prunes)?;
            for partition in self.targets[to].logs_other_than(&self.found) {
                if present.contains(&partition) {
                    let text = "the source's log was created during the backup, so the target keeps an earlier log \
                                of this name; run the backup again";
                    self.warn(&path, Some(&partition), text);
                }
            }
        }
        Ok(())
    }

    /// Removes the `deleted` logs, and the checkpoint entries of those that the target has `lost`.
    fn prune(
        &mut self,
        to: usize,
        deleted: Vec<TopicPartition>,
        lost: &[TopicPartition],
    ) -> Result<()> {
        self.targets[to].begin_removal(&[&deleted, lost].concat())?;
        for partition in lost {
            self.targets[to].checkpoints.forget(partition)?;
        }
        for partition in deleted {
            match self.targets[to].remove(&partition) {
                Ok(()) => self.done.removed.push(partition),
                Err(e) => self.fail(to, Some(&partition), &e),
            }
        }
        Ok(())
    }

    fn report_set_aside(&mut self, to: usize, prunes: bool) -> Result<()> {
        let (fs, path) = (self.targets[to].fs.clone(), self.targets[to].path.clone());
        let mut entries = fs.list(&path)?;
        entries.sort_by(|a, b| a.name.cmp(&b.name));
        for entry in entries {
            let Some(partition) = set_aside_as(&entry.name) else {
                continue;
            };
            let name = entry.name.display();
            if !prunes {
                let text = format!(
                    "the source has deleted this topic and created it again, and the old log is kept as {name}; {PRUNE}"
                );
                self.warn(&path, Some(&partition), &text);
            } else if let Err(e) =
                remove_tree(&*fs, &path.join(&entry.name)).and_then(|()| fs.sync_dir(&path))
            {
                self.fail(to, Some(&partition), &e);
            } else {
                let text = format!("{name}, the log of a deleted topic, was pruned");
                self.warn(&path, Some(&partition), &text);
            }
        }
        Ok(())
    }
}

impl Target {
    /// The logs that the checkpoints list, and that have no directory.
    fn lost_logs(&self) -> Result<Vec<TopicPartition>> {
        let present = PresentLogs::list(&*self.fs, std::slice::from_ref(&self.path), &self.path)?;
        let listed = self.checkpoints.logs();
        Ok(listed.filter(|log| !present.contains(log)).collect())
    }

    /// Sets aside all logs of the old topic, unless that is done. The new ones, from `source`, count as unfinished until they are installed.
    pub(super) fn set_aside(&mut self, topic: &str, old: &Replaced, source: u32) -> Result<()> {
        if topic_id(&*self.fs, &self.path, topic)? != Some(old.old_id) {
            return Ok(());
        }
        self.mark_incomplete(old.partitions.iter().map(|log| (log.to_string(), source)))?;
        let all = partitions(&*self.fs, std::slice::from_ref(&self.path))?.into_iter();
        let logs: Vec<_> = all.filter(|log| *log.topic == *topic).collect();
        self.begin_removal(&logs)?;
        let mut id = old.old_id;
        id.0[..ZERO_BYTES].fill(0);
        // The first partition is renamed last, because only its id shows that the others are deleted.
        for partition in logs.iter().rev() {
            let aside = self.path.join(marked_dir_name(partition, id, "stray"));
            // An older copy of the same log.
            if exists(&*self.fs, &aside)? {
                remove_tree(&*self.fs, &aside)?;
            }
            self.move_away(partition, &aside)?;
        }
        // The new logs must not inherit an entry.
        self.checkpoints.flush()
    }
}
