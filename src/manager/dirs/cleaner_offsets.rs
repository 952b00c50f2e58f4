//! The first dirty offsets in each directory's cleaner checkpoint. Implements cleaner.md 1.7-1.12, compatibility.md D84, D85.
//!
//! The owner caches each file as a `Buffered`. That keeps changes which are safe to lose in memory, until enough of them have accumulated
//! to pay for rewriting the file.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::path::PathBuf;
use std::sync::Arc;

use super::{Dirs, LogDir};
use crate::error::Result;
use crate::format::checkpoint::{self, Buffered, CLEANER_FILE, Offsets};
use crate::io::{SMALL_FILE_BYTES_MAX, read_parsed, remove_file_if_exists};
use crate::log::{Log, Urgency};
use crate::manager::Access;
use crate::types::{Offset, TopicPartition};

impl Dirs {
    /// The stored first dirty offset of a log, in the directory that holds it.
    pub(crate) fn cleaner_offset(&self, log: &Log) -> Result<Option<Offset>> {
        let Some(dir) = self.of(log) else {
            return Ok(None);
        };
        if dir.context.access() == Access::ReadOnly {
            let mut file = dir.owners_cleaner_offsets.lock();
            let offset = file.get(dir.context.fs(), log.partition());
            return offset.map_err(|e| dir.record_error(e));
        }
        let mut cache = self.cleaner_offsets.lock();
        Ok(cached(&mut cache, dir)?.get(log.partition()))
    }

    /// As [`Self::store_cleaner_offset`], but a higher offset may stay in memory until [`Self::flush_cleaner_offsets`]. If a
    /// crash loses it, that range is cleaned again.
    pub(crate) fn buffer_cleaner_offset(&self, log: &Log, offset: Offset) -> Result<()> {
        if let Some(dir) = self.of(log).filter(|dir| dir.is_online()) {
            let mut cache = self.cleaner_offsets.lock();
            let offsets = cached(&mut cache, dir)?;
            if offsets.has_room() && offsets.get(log.partition()) <= Some(offset) {
                offsets.set(log.partition(), Some(offset));
                return Ok(());
            }
        }
        self.store_cleaner_offset(log, offset)
    }

    /// Writes the offsets that are only in memory. On a full disk they stay there.
    pub(crate) fn flush_cleaner_offsets(&self, dir: &LogDir) -> Result<()> {
        let mut cache = self.cleaner_offsets.lock();
        let Some(offsets) = cache.get_mut(&dir.path) else {
            return Ok(());
        };
        let fs = dir.context.fs();
        let write = |content| {
            dir.health
                .write_checkpoint(fs, CLEANER_FILE, content, Urgency::Now)
        };
        match offsets.flush(write) {
            Err(e) if e.is_no_space() => Ok(()),
            written => written,
        }
    }

    /// Durably stores the first dirty offset of a log.
    pub(crate) fn store_cleaner_offset(&self, log: &Log, offset: Offset) -> Result<()> {
        self.change_cleaner_offsets(self.of(log), log.partition(), |offsets| {
            offsets.insert(log.partition().clone(), offset);
            true
        })
    }

    /// Lowers the first dirty offset to `offset`, before a truncation that makes the log dirty from there.
    pub(crate) fn lower_cleaner_offset(&self, log: &Log, offset: Offset) -> Result<()> {
        self.change_cleaner_offsets(self.of(log), log.partition(), |offsets| {
            match offsets.get_mut(log.partition()) {
                Some(stored) if *stored > offset => *stored = offset,
                _ => return false,
            }
            true
        })
    }

    /// Removes and returns a partition's entry in `dir`, so that the next log of that name there is dirty from its start.
    pub(crate) fn take_cleaner_offset(
        &self,
        dir: &LogDir,
        partition: &TopicPartition,
    ) -> Result<Option<Offset>> {
        let mut stored = None;
        self.change_cleaner_offsets(Some(dir), partition, |offsets| {
            stored = offsets.remove(partition);
            stored.is_some()
        })?;
        Ok(stored)
    }

    /// Removes the entries of logs in `dir` with one write.
    pub(crate) fn remove_cleaner_offsets(&self, dir: &LogDir, logs: &[&Arc<Log>]) -> Result<()> {
        let Some(first) = logs.first() else {
            return Ok(());
        };
        self.change_cleaner_offsets(Some(dir), first.partition(), |offsets| {
            let before = offsets.len();
            for log in logs {
                offsets.remove(log.partition());
            }
            offsets.len() < before
        })
    }

    /// Lets `change` edit the entries of `dir`, and writes them if it returns true. `changed` is the partition that the edit is about. The
    /// entries of other partitions are dropped if their logs have left the directory. Does nothing if `dir` is `None`.
    fn change_cleaner_offsets(
        &self,
        dir: Option<&LogDir>,
        changed: &TopicPartition,
        change: impl FnOnce(&mut Offsets) -> bool,
    ) -> Result<()> {
        let Some(dir) = dir else { return Ok(()) };
        dir.health.check()?;
        let mut cache = self.cleaner_offsets.lock();
        let mut offsets = cached(&mut cache, dir)?.entries().clone();
        if !change(&mut offsets) {
            return Ok(());
        }
        let (fs, failed) = (dir.context.fs(), dir.failed_partitions(&self.registry));
        offsets.retain(|partition, _| {
            partition == changed
                || failed.contains(partition)
                || (self.registry.read().get(partition)).is_some_and(|log| dir.holds(log))
        });
        let content = checkpoint::write(&offsets);
        let write = |urgency| {
            dir.health
                .write_checkpoint(fs, CLEANER_FILE, content.clone(), urgency)
        };
        let written = match write(Urgency::Now) {
            // An entry is being removed, which must work on a full disk so that a log can be deleted. So the whole file is removed, and
            // written again once there is space. A crash in between only makes the other logs dirty again.
            Err(e) if e.is_no_space() && !offsets.contains_key(changed) => {
                remove_file_if_exists(fs, &dir.path.join(CLEANER_FILE))
                    .and_then(|_| dir.sync())
                    .map_err(|e| dir.record_error(e))
                    .and_then(|()| write(Urgency::BeforeAppend))
            }
            written => written,
        };
        match written {
            Ok(()) => drop(cache.insert(dir.path.clone(), Buffered::new(offsets))),
            Err(ref e) if e.is_no_space() => {}
            // The file may hold the old or the new entries.
            Err(_) => drop(cache.remove(&dir.path)),
        }
        written
    }
}

/// The entries of a directory. Its owner reads the file once, because no other process writes it. A malformed file is
/// treated as empty, so its logs are dirty from their starts, and the next change rewrites it.
fn cached<'c>(
    cache: &'c mut BTreeMap<PathBuf, Buffered>,
    dir: &LogDir,
) -> Result<&'c mut Buffered> {
    let new = match cache.entry(dir.path.clone()) {
        Entry::Occupied(known) => return Ok(known.into_mut()),
        Entry::Vacant(new) => new,
    };
    let (fs, path) = (dir.context.fs(), dir.path.join(CLEANER_FILE));
    let read = read_parsed(fs, &path, SMALL_FILE_BYTES_MAX, checkpoint::parse)
        .map_err(|e| dir.record_error(e))?;
    let entries = read.and_then(Result::ok).unwrap_or_default();
    Ok(new.insert(Buffered::new(entries)))
}
