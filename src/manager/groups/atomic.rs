//! The commits of atomic writes. They are ordinary records, which the positions learn by replay.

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
    /// Checks a commit, and returns the log that will store it.
    pub(in crate::manager) fn offsets_log_for(
        &self,
        commit: &Position,
        create: impl CreateOffsets,
    ) -> Result<Arc<Log>> {
        self.check_consumer(&commit.log, &commit.group)?;
        check_range(&commit.log, &commit.group, Some(commit.offset))?;
        self.recall_tombstones(&commit.log, &commit.group);
        self.context.essential(|| {
            self.take_over(&commit.log, &commit.group, &create)?;
            self.ensure_offsets_log(&commit.log, &create)
        })?;
        let mut state = self.store.lock();
        state.check_not_shared()?;
        Ok(state.shard_of(&commit.group)?.0)
    }

    /// Encodes the commits of `writes` and calls `store`, while no consumed log can be truncated.
    pub(in crate::manager) fn committing(
        &self,
        writes: &mut [QueuedItems],
        store: impl FnOnce(&mut [QueuedItems]) -> Outcome<()>,
    ) -> Outcome<()> {
        let mut items = writes.iter().flat_map(|queued| &queued.write);
        if items.all(|item| item.commit.is_none()) {
            return store(writes);
        }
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
        store(writes)?;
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
    builder.push(commit.time, Some(&key), Some(&value), [LOCAL].into_iter())?;
    let owner = (group, log.partition());
    notes::encode(builder, owner, &position.notes, commit.time, &mut key)
}
