//! The writes that a store makes by itself, for its timers.

use std::sync::Arc;

use super::batches::{Target, chunks_of};
use super::full::leave_space_for_consumers;
use super::{at_limit, note_stored, unless_stored};
use crate::error::Result;
use crate::manager::WriteBatch;
use crate::store::Message;
use crate::store::engine::Parts;
use crate::store::engine::catalog::Topic;
use crate::store::engine::quota::{self, Share};

/// What a write adds to the live data.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::store::engine) enum Growth {
    /// It deletes as much as it sends, so it may use the reserve of a full store.
    None,
    Lasting,
}

/// Fails unless a send of `record` to the topic can succeed, given space.
pub(in crate::store::engine) fn check_sendable(topic: Arc<Topic>, record: &Message) -> Result<()> {
    super::check_not_own(&topic)?;
    let target = Target::new(topic, [(0, record)].into_iter(), false)?;
    quota::ceiling_for(&target.topic, target.bytes(), Share::Plain).map(drop)
}

/// Durably stores all records or none. It frees space, but does not wait for any.
pub(in crate::store::engine) fn store_own(
    parts: &Parts,
    sends: &[(Arc<Topic>, Vec<&Message>)],
    growth: Growth,
) -> Result<()> {
    let mut targets = Vec::new();
    for (topic, records) in sends.iter().filter(|(_, records)| !records.is_empty()) {
        let records = records.iter().copied().enumerate();
        targets.push(Target::new(Arc::clone(topic), records, false)?);
    }
    let mut claims = Vec::new();
    for target in &targets {
        let share = if target.only_deletes {
            Share::Unlimited
        } else {
            Share::Plain
        };
        if growth == Growth::Lasting && !target.topic.has_timers() {
            leave_space_for_consumers(target, share)?;
        }
        claims.push(quota::claim(
            &parts.manager,
            &target.topic,
            target.bytes(),
            share,
        )?);
    }
    let mut batch = WriteBatch::new();
    let now = parts.manager.clock().now();
    for (log, chunk) in chunks_of(&targets) {
        chunk.fill(batch.append(log), now)?;
    }
    if growth == Growth::None {
        batch.count_as_relief();
    }
    let stored = parts.manager.write(&mut batch);
    stored.map_err(|error| at_limit(parts, unless_stored(error)))?;
    note_stored(parts, &targets);
    Ok(())
}
