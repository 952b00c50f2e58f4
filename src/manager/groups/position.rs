//! The position that a stored commit stands for in the log as it is now.
//!
//! A commit *names its records* with an identity: the id of the log, and the history of its writers. Comparing that with the log's present
//! identity shows below which offset the records are still the ones that the group has read.

use std::sync::Arc;

use super::shard::Entry;
use crate::error::Result;
use crate::format::commit_identity::{CommitIdentity, LogIdentity};
use crate::format::group_file::Slot;
use crate::format::offset_commit::Metadata;
use crate::log::Log;
use crate::types::{Offset, TimestampMs};

/// A log that groups consume. Its identity is read at first use.
///
/// The caller holds the store's lock, which excludes truncation, and has replayed the commits. The identity of a read-only
/// log is therefore at least as new as they are.
pub(super) struct ConsumedLog<'l> {
    log: &'l Log,
    identity: Option<Arc<LogIdentity>>,
}

impl<'l> ConsumedLog<'l> {
    pub(super) fn new(log: &'l Log) -> Self {
        Self {
            log,
            identity: None,
        }
    }

    pub(super) fn end_offset(&self) -> Offset {
        self.log.end_offset()
    }

    pub(super) fn commit_time(&self, group: &str, offset: Offset) -> TimestampMs {
        self.log.commit_time(group, offset)
    }

    fn identity(&mut self) -> Result<Option<&LogIdentity>> {
        if self.identity.is_none() {
            self.identity = self.log.identity()?;
        }
        Ok(self.identity.as_deref())
    }

    /// What a commit of `offset` stores to name its records.
    pub(super) fn identify(&mut self, offset: Offset) -> Result<Option<CommitIdentity>> {
        Ok(self.identity()?.map(|log| CommitIdentity::new(log, offset)))
    }

    /// Whether the records of a commit cannot be checked, because the log's writer history became corrupt since.
    pub(super) fn has_lost_writer(&mut self, slot: &Slot) -> Result<bool> {
        let now = self.identity()?;
        Ok(now.is_some_and(|now| slot.identity.has_lost_writer(now, slot.offset)))
    }

    /// The position that the commit in `entry` stands for. It is lower than the committed offset if the log's records were removed or
    /// replaced since. Such a *correction* is reported once, and the next append to the log stores it. Returns `None` if the commit is
    /// negative, or is for another topic id.
    ///
    /// `is_only_copy` says that the log has no other replicas. Only then is the position limited to the log end offset.
    pub(super) fn position(
        &mut self,
        group: &str,
        entry: &Entry,
        is_only_copy: bool,
    ) -> Result<Option<Offset>> {
        let (log, committed) = (self.log, entry.commit.offset);
        let ids = entry.commit.topic_id.zip(log.topic_id());
        if committed < Offset::ZERO || ids.is_some_and(|(stored, own)| stored != own) {
            return Ok(None);
        }
        // The offset below which the records are still those that the group has read. `None` if the commit is not for this log.
        let mut valid = Some(committed);
        if let Metadata::Identity(at_commit) = &entry.commit.metadata
            && let Some(now) = self.identity()?
        {
            valid = at_commit.valid_below(now, committed);
        }
        let by_identity = valid.unwrap_or(log.start_offset().min(committed));
        let position = if is_only_copy {
            by_identity.min(log.end_offset())
        } else {
            by_identity
        };
        // In a read-only manager, a commit beyond the log end needs no report: it may just be newer than the last refresh of the log.
        let is_corrected =
            by_identity < committed || position < committed && !log.has_read_only_manager();
        if is_corrected && !entry.is_reported.replace(true) {
            let why = match valid {
                None => {
                    "it was committed for another log of this name, or long after the restored backup"
                }
                Some(_) if position < by_identity => "the log has lost the records from there on",
                Some(_) => "the records from there on were removed or replaced after the commit",
            };
            let text = format!(
                "the committed offset of group {group} is lowered from {committed} to {position}: {why}"
            );
            log.report_lowered_position(position, text);
        }
        Ok(Some(position))
    }
}
