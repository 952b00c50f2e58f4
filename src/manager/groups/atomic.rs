//! The commits of atomic writes. They are ordinary records, which the positions learn by replay.

use std::sync::Arc;

use super::position::Consumed;
use super::shard::LOCAL;
use super::{Groups, out_of_range};
use crate::config::TopicOverrides;
use crate::error::Result;
use crate::format::builder::BatchBuilder;
use crate::format::offset_commit::{self, Commit, Metadata};
use crate::log::{Log, Outcome, Refusal};
use crate::manager::for_store::notes;
use crate::manager::write_batch::{Position, QueuedItems};
use crate::types::{Offset, TopicPartition};

impl Groups {
    /// Checks a commit, and returns the log that will store it.
    pub(in crate::manager) fn offsets_log_for(
        &self,
        commit: &Position,
        create: impl Fn(&TopicPartition, &TopicOverrides) -> Result<Arc<Log>>,
    ) -> Result<Arc<Log>> {
        self.check_consumer(&commit.log, &commit.group)?;
        check_range(commit)?;
        self.recall_tombstones(&commit.log, &commit.group);
        self.context.essential(|| {
            self.take_over(&commit.log, &commit.group, &create)?;
            self.ensure_offsets_log(&commit.log, &create)
        })?;
        let mut state = self.store.lock();
        state.check_not_shared()?;
        Ok(state.home(&commit.group)?.0)
    }

    /// Encodes the commits of `writes` and calls `store`, while no consumed log can be truncated.
    pub(in crate::manager) fn committing(
        &self,
        writes: &mut [QueuedItems],
        store: impl FnOnce(&mut [QueuedItems]) -> Outcome<()>,
    ) -> Outcome<()> {
        if writes
            .iter()
            .flat_map(|queued| &queued.write)
            .all(|item| item.commit.is_none())
        {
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
            if let Ok((offsets, shard)) = state.home(&commit.group)
                && shard.note_written(&offsets, done.last_offset).is_ok()
            {
                commit.due = Self::take_due(&mut state, &commit.group);
            }
        }
        Ok(())
    }
}

fn check_range(
    Position {
        log, group, offset, ..
    }: &Position,
) -> Result<()> {
    if (Offset::ZERO..=log.end_offset()).contains(offset) {
        log.check_open()
    } else {
        Err(out_of_range(log, group, *offset))
    }
}

fn encode(position: &Position, builder: &mut BatchBuilder) -> Result<()> {
    check_range(position)?;
    let identity = Consumed::new(&position.log).identify(position.offset)?;
    let commit = Commit {
        offset: position.offset,
        metadata: identity.map_or_else(
            || Metadata::Text("".into()),
            |id| Metadata::Identity(id.into()),
        ),
        time: position.log.commit_time(&position.group, position.offset),
        topic_id: None,
    };
    let (mut key, mut value) = (Vec::with_capacity(64), Vec::with_capacity(256));
    offset_commit::write_key(&mut key, &position.group, position.log.partition());
    offset_commit::write_value(&mut value, &commit);
    builder.clear();
    builder.push(commit.time, Some(&key), Some(&value), [LOCAL].into_iter())?;
    notes::encode(
        builder,
        (&position.group, position.log.partition()),
        &position.notes,
        commit.time,
        &mut key,
    )
}
