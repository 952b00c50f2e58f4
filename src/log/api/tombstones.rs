//! Lets a consumer group notice that compaction has removed a tombstone before the group read it.
//!
//! Such a group may have read the key's value, and would keep it for ever. So before the cleaner removes tombstones, it stores their last
//! offset and the time in `klog.properties`. A group whose position is at or below that offset fails once:
//!
//! - when it resumes, if its commit is not later than that time. Every commit that follows a known removal is later, whatever the clock says;
//! - at the next call of its open cursor.

use crate::error::{Error, ErrorKind, Result};
use crate::format::log_properties::{self, RemovedTombstones};
use crate::format::offset_commit::OFFSETS_TOPIC;
use crate::log::{Log, PropertiesFile};
use crate::types::{Offset, TimestampMs};

impl Log {
    /// Whether the log keeps track of removed tombstones.
    pub(crate) fn reports_removed_tombstones(&self) -> bool {
        let rules = self.config().rules;
        !rules.follows_kafka
            && !rules.leaves_warnings_to_store
            && &*self.partition().topic != OFFSETS_TOPIC
    }

    /// Reads the latest removal from the file, because the owner may be another process. A corrupt file knows of none.
    pub(crate) fn read_removed_tombstones(&self) -> Result<Option<RemovedTombstones>> {
        let file = PropertiesFile::read(self.local.fs(), &self.dir())?;
        let properties = file.and_then(|file| log_properties::parse(&file.content).ok());
        let removed = properties.and_then(|properties| properties.removed_tombstones);
        self.remember_removed_tombstones(removed);
        Ok(removed)
    }

    /// Makes later commits follow `removed`.
    pub(crate) fn remember_removed_tombstones(&self, removed: Option<RemovedTombstones>) {
        if let Some(removed) = removed {
            self.raise_commit_time(removed.first_later_time());
        }
    }

    /// The time for a commit of a position in this log.
    pub(crate) fn commit_time(&self) -> TimestampMs {
        self.now().max(self.earliest_commit_time())
    }

    /// The error for a group at `position`, if it may have missed one of the `removed` tombstones. At offset 0 it has read no value yet.
    pub(crate) fn missed_tombstones(
        &self,
        removed: RemovedTombstones,
        position: Offset,
    ) -> Option<Error> {
        let last = removed.last_offset;
        if position == Offset::ZERO || position > last {
            return None;
        }
        let text = format!(
            "compaction has removed tombstones of {} up to offset {last}, which the reader at offset {position} has not seen, so it may \
             keep deleted keys; rebuild its state from the log start, or try again to continue at offset {position}. To give readers \
             more time, raise delete.retention.ms or set klog.retention.groups",
            self.partition()
        );
        let error = self.local.error(ErrorKind::OffsetOutOfRange, text);
        Some(error.at_offset(last))
    }
}
