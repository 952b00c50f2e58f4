//! The positions in group files. Another process writes them, so each use reads the file again.
//!
//! A commit in a file takes precedence over the group's entry in `__consumer_offsets`, which is only its copy (`fold`). The exception
//! is a later commit of a Kafka client or of klog 0.2.0, which know nothing of the file.
//!
//! A `Slot` is one commit in such a file.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::position::ConsumedLog;
use super::shard::Entry;
use crate::error::Result;
use crate::format::group_file::{Content, FILE_BYTES, Slot};
use crate::format::offset_commit::{Commit, Metadata};
use crate::io::{FileSystem, OpenMode};
use crate::log::{Log, group_files};
use crate::types::{Offset, TopicPartition};

pub(super) struct Files {
    fs: Arc<dyn FileSystem>,
    seen: BTreeMap<TopicPartition, BTreeMap<String, Seen>>,
}

/// A file as it was last read.
#[derive(Default)]
struct Seen {
    content: Content,
    /// Whether an event has reported that the offset no longer fits its log.
    is_reported: bool,
    is_synced: bool,
}

impl Files {
    pub(super) fn new(fs: &Arc<dyn FileSystem>) -> Self {
        Self {
            fs: Arc::clone(fs),
            seen: BTreeMap::new(),
        }
    }

    fn seen(&mut self, log: &Log, group: &str) -> &mut Seen {
        let groups = self.seen.entry(log.partition().clone()).or_default();
        groups.entry(group.to_owned()).or_default()
    }

    pub(super) fn forget(&mut self, partition: &TopicPartition) {
        self.seen.remove(partition);
    }

    /// The latest commit in a group's file. Reports corruption once.
    pub(super) fn read(&mut self, log: &Log, group: &str) -> Result<Option<Slot>> {
        let (path, content) = loop {
            let dir = log.dir();
            let path = match group_files::path(&dir, group) {
                Some(path) if log.is_online() => path,
                _ => return Ok(None),
            };
            match group_files::read(&*self.fs, &path)? {
                // The log has just moved.
                _ if log.dir() != dir => {}
                Some(content) => break (path, content),
                None => return Ok(None),
            }
        };
        // At the first read, add the file to the used space of the log directory.
        let known = self.seen.get(log.partition());
        if known.is_none_or(|groups| !groups.contains_key(group)) {
            log.count_foreign_file(&path, FILE_BYTES as u64);
        }
        let seen = self.seen(log, group);
        if seen.content != content {
            if content.has_corruption {
                let text = format!(
                    "{} has a corrupt commit, so group {group} may get records again; its next commit repairs the file",
                    path.display()
                );
                let offset = content.latest.as_ref().map(|slot| slot.offset);
                log.report_lowered_position(offset.unwrap_or(log.start_offset()), text);
            }
            *seen = Seen {
                content,
                ..Seen::default()
            };
        }
        Ok(seen.content.latest.clone())
    }

    /// The position that `slot`, the commit that was just read, stands for in the log as it is now. `None` if the commit has deleted the
    /// position.
    pub(super) fn position(
        &mut self,
        log: &Log,
        consumed: &mut ConsumedLog<'_>,
        group: &str,
        slot: &Slot,
    ) -> Result<Option<Offset>> {
        if slot.offset > log.end_offset() {
            // The consumer may have read a batch whose append is still running, so that the log end offset does not include it yet.
            log.await_append();
        }
        let commit = Commit {
            offset: slot.offset,
            metadata: Metadata::Identity(Arc::new(slot.identity.clone())),
            time: slot.time,
            topic_id: None,
        };
        let (entry, seen) = (Entry::new(commit, Offset::NONE), self.seen(log, group));
        entry.is_reported.set(seen.is_reported);
        let position = consumed.position(group, &entry, true);
        seen.is_reported = entry.is_reported.get();
        position
    }

    /// Reports, once, that the commit that was just read is valid only up to `position`, because it cannot be checked.
    pub(super) fn report_unchecked(
        &mut self,
        log: &Log,
        group: &str,
        slot: &Slot,
        position: Offset,
    ) {
        if !std::mem::replace(&mut self.seen(log, group).is_reported, true) {
            let text = format!(
                "the committed offset of group {group} is lowered from {} to {position}: klog.writers was corrupt, so the records \
                 from there on may have been replaced. A consumer that is running gets them again after a restart",
                slot.offset
            );
            log.report_lowered_position(position, text);
        }
    }

    /// Suppresses the event about lowering the commit that was just read. The program has asked for the truncation, so it expects that.
    pub(super) fn expect_correction(&mut self, log: &Log, group: &str) {
        self.seen(log, group).is_reported = true;
    }

    /// Makes the commit that was just read durable. Its consumer has synced the directory entry.
    pub(super) fn sync(&mut self, log: &Log, group: &str) -> Result<()> {
        if !self.seen(log, group).is_synced
            && let Some(path) = group_files::path(&log.dir(), group)
        {
            self.fs.open(&path, OpenMode::Read)?.sync()?;
            self.seen(log, group).is_synced = true;
        }
        Ok(())
    }
}

/// The groups that have a file in a log. A log that is offline or gone has none.
pub(super) fn groups_of(fs: &dyn FileSystem, log: &Log) -> Result<Vec<String>> {
    while log.is_online() && !super::is_offsets(log.partition()) {
        let dir = log.dir();
        match fs.list(&dir) {
            _ if log.dir() != dir => {}
            Err(e) if e.is_not_found() => break,
            entries => return Ok(group_files::groups(&entries?)),
        }
    }
    Ok(Vec::new())
}
