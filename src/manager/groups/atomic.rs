//! The commits of atomic writes. They are appended to the offsets log like any other item of the write. The table of
//! positions is not updated here: it replays those records at its next use.

use std::sync::Arc;

use super::position::ConsumedLog;
use super::shard::LOCAL;
use super::{CreateOffsets, Groups, check_range};
use crate::error::Result;
use crate::format::builder::BatchBuilder;
use crate::format::offset_commit::{self, Commit, Metadata};
use crate::log::{Log, Outcome, Refusal};
use crate::manager::for_store::notes;
use crate::manager::write_batch::{Position, QueuedItems};

impl Groups {
    /// Prepares a commit, and returns the offsets log that will store it. Checks the group and the offset, creates that log if necessary,
    /// and moves the group's position out of its group file, which would hide the commit. Fails in a cluster with several brokers.
    pub(in crate::manager) fn offsets_log_for(
        &self,
        commit: &Position,
        create: impl CreateOffsets,
    ) -> Result<Arc<Log>> {
        self.check_consumer(&commit.log, &commit.group)?;
        check_range(&commit.log, &commit.group, Some(commit.offset))?;
        // The commit must not hide from the group that it has missed tombstones.
        self.recall_tombstones(&commit.log, &commit.group);
        self.context.essential(|| {
            self.take_over(&commit.log, &commit.group, &create)?;
            self.ensure_offsets_log(&commit.log, &create)
        })?;
        let mut state = self.store.lock();
        state.check_not_shared()?;
        let (offsets, _shard) = state.shard_of(&commit.group)?;
        Ok(offsets)
    }

    /// Encodes the commits of `writes` and calls `append_all`, while no consumed log can be truncated. Afterwards a commit's `due` holds
    /// its offsets log if the writing thread should compact that.
    pub(in crate::manager) fn committing(
        &self,
        writes: &mut [QueuedItems],
        append_all: impl FnOnce(&mut [QueuedItems]) -> Outcome<()>,
    ) -> Outcome<()> {
        let mut items = writes.iter().flat_map(|queued| &queued.write);
        if items.all(|item| item.commit.is_none()) {
            return append_all(writes);
        }
        // A truncation holds this lock too (`Groups::rewinding`), so an offset that `encode` has checked stays within its log.
        let mut state = self.store.lock();
        for (index, queued) in writes.iter_mut().enumerate() {
            for (at, item) in queued.write.iter_mut().enumerate() {
                if let Some(commit) = &item.commit {
                    encode(commit, &mut item.builder)
                        .and_then(|()| item.part.encode(&mut item.builder))
                        .map_err(|e| Refusal::of((index, at), e))?;
                }
            }
        }
        append_all(writes)?;
        for item in writes.iter_mut().flat_map(|queued| &mut queued.write) {
            let (Some(commit), Some(done)) = (&mut item.commit, item.part.result) else {
                continue;
            };
            // The write is stored, so a failure only postpones compaction.
            if let Ok((offsets, shard)) = state.shard_of(&commit.group)
                && shard.note_written(&offsets, done.last_offset).is_ok()
            {
                commit.due = Self::take_due(&mut state, &commit.group);
            }
        }
        Ok(())
    }
}

/// Fills `builder` with the commit record and the notes of `position`.
fn encode(position: &Position, builder: &mut BatchBuilder) -> Result<()> {
    let (log, group) = (&position.log, &*position.group);
    check_range(log, group, Some(position.offset))?;
    let identity = ConsumedLog::new(log).identify(position.offset)?;
    let commit = Commit {
        offset: position.offset,
        metadata: identity.map_or_else(
            || Metadata::Text("".into()),
            |id| Metadata::Identity(id.into()),
        ),
        time: log.commit_time(group, position.offset),
        topic_id: None,
    };
    let (mut key, mut value) = (Vec::with_capacity(64), Vec::with_capacity(256));
    offset_commit::write_key(&mut key, group, log.partition());
    offset_commit::write_value(&mut value, &commit);
    builder.clear();
    // The header `LOCAL` marks the record as klog's own, and not a Kafka client's.
    builder.push(commit.time, Some(&key), Some(&value), [LOCAL].into_iter())?;
    let owner = (group, log.partition());
    notes::encode(builder, owner, &position.notes, commit.time, &mut key)
}
