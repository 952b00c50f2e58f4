//! Finds what a program's write adds and frees, and so its *kind*. That reads records, so it is done only in a nearly full store.
//!
//! A write frees the values that it replaces or deletes in tables, the timers that it replaces or cancels, and the records of queues
//! that it acknowledges for their last group. A record that cannot be read counts as freeing nothing.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::plan::Acks;
use crate::config::TopicKind;
use crate::error::Result;
use crate::format::batch::Batch;
use crate::format::builder::BatchBuilder;
use crate::format::decoder::RecordDecoder;
use crate::keys::Visible;
use crate::log::WriteDurability;
use crate::manager::Manager;
use crate::store::Message;
use crate::store::owner::admission::Addition;
use crate::store::owner::groups::Mode;
use crate::store::owner::sends::{Chunk, Target};
use crate::store::owner::space::{BATCH_OVERHEAD, Effect, Freed, added_bytes, freed_by_finishing};
use crate::store::owner::topics::Topic;

/// By how much compaction enlarges a tombstone, whose timestamp it stores relative to the delete horizon.
const DELETE_HORIZON_BYTES: u64 = 5;
/// The two indexes of a segment, and the rest of its last block.
const SEGMENT_OVERHEAD_BYTES: u64 = 12 << 10;

/// Returns the effect in the store, and the addition to each topic. `timers` is the effect on the timers' topic.
pub(super) fn examine<'t>(
    manager: &Manager,
    targets: &'t [Target<'_>],
    acks: &[Acks<'_>],
    timers: Effect,
) -> (Effect, Vec<Addition<'t>>) {
    let finished: Vec<_> = acks
        .iter()
        .flat_map(|acks| finished_by(manager, acks))
        .collect();
    let mut total = Effect {
        freed: finished.iter().map(|finished| finished.bytes).sum(),
        ..Effect::default()
    };
    let mut additions = Vec::new();
    for target in targets {
        let mut effect = if target.topic.is_for_timers() {
            timers
        } else {
            effect_of(target)
        };
        total = total + effect;
        if acks.is_empty() {
            total.retained += segment_overhead(&target.topic, effect.added);
        }
        let here = finished
            .iter()
            .filter(|finished| finished.topic == target.topic.name());
        effect.freed += here.map(|finished| finished.bytes).sum::<u64>();
        additions.push(Addition {
            effect,
            ..target.addition()
        });
    }
    (total, additions)
}

/// The effect of an encoded batch on a table.
pub(crate) fn effect_of_batch(topic: &Arc<Topic>, batch: &[u8]) -> Result<Effect> {
    let (batch, mut decoder) = (Batch::new(batch)?, RecordDecoder::new());
    let mut records = Vec::new();
    decoder.begin(&batch)?;
    while let Some(record) = decoder.next(&batch)? {
        records.push(Message::copy_of(
            record.key,
            record.value,
            record.headers,
            None,
        ));
    }
    let target = Target::new(
        Arc::clone(topic),
        records.iter().enumerate(),
        WriteDurability::Synced,
    )?;
    let mut effect = effect_of(&target);
    effect.retained += segment_overhead(topic, effect.added);
    Ok(effect)
}

fn effect_of(target: &Target<'_>) -> Effect {
    let keeps_tombstones = target.topic.config().delete_retention_ms > 0;
    let mut effect = Effect::default();
    let mut seen = BTreeSet::new();
    for chunk in &target.chunks {
        let (mut added, mut tombstones) = (0, 0);
        for (_, record) in &chunk.records {
            let replaced = match record.key.as_deref() {
                Some(key) if seen.insert(key) => stored_value(&target.topic, key),
                _ => None,
            };
            // A tombstone for an absent key is new data like any other record.
            if replaced.is_some() && record.value.is_none() {
                tombstones += added_bytes(record) + DELETE_HORIZON_BYTES;
            } else {
                added += added_bytes(record);
            }
            effect.freed += replaced.map_or(0, |Freed(bytes)| bytes);
        }
        if added > 0 {
            added =
                (added + BATCH_OVERHEAD).min(compressed_bytes(target, chunk).unwrap_or(u64::MAX));
        } else {
            tombstones += BATCH_OVERHEAD;
        }
        effect.added += added;
        effect.retained += u64::from(keeps_tombstones) * tombstones;
    }
    effect
}

/// What the index files of the segments for `added` bytes of a table take. Compaction merges only segments that fit together, so a table
/// whose values are replaced again and again keeps more of them. A transaction is not charged, because its job must be able to finish.
fn segment_overhead(topic: &Topic, added: u64) -> u64 {
    let is_table = topic.kind() == Some(TopicKind::Table) && !topic.is_for_timers();
    u64::from(is_table)
        * (added * SEGMENT_OVERHEAD_BYTES).div_ceil(topic.config().roll_bytes().into())
}

/// The size of a batch, if its topic compresses it. What it replaces counts compressed too.
fn compressed_bytes(target: &Target<'_>, chunk: &Chunk<'_>) -> Option<u64> {
    let log = Some(target.topic.first_log()).filter(|log| log.compresses())?;
    let mut builder = BatchBuilder::default();
    chunk.fill(&mut builder, log.now()).ok()?;
    log.encoded_bytes(&mut builder).ok()
}

/// The present value of a key, if the topic is a table and has one.
fn stored_value(topic: &Topic, key: &[u8]) -> Option<Freed> {
    let index = topic
        .keys_if_any()
        .filter(|_| topic.kind() == Some(TopicKind::Table))?;
    index
        .get(key, Visible::ALL)
        .map_or(Some(Freed(0)), |(found, _)| found)
}

/// What acknowledgements free in one log.
struct Finished {
    topic: String,
    bytes: u64,
}

fn finished_by(manager: &Manager, acks: &Acks<'_>) -> Vec<Finished> {
    let group = acks.stored.name();
    let each = acks.finishing.by_log().map(|(index, offsets)| {
        let (log, ranges) = match acks.group.mode() {
            // An acknowledgement in order also finishes the earlier records.
            Mode::Ordered(assignment) => {
                let all = offsets
                    .last()
                    .map(|last| assignment.committed()[index]..last.next());
                (&acks.stored.topic().logs()[index], Vec::from_iter(all))
            }
            Mode::Parallel(queue) => {
                let each = offsets.iter().map(|offset| *offset..offset.next());
                (queue.log(queue.jobs().source(index)), each.collect())
            }
        };
        Finished {
            topic: log.partition().topic.to_string(),
            bytes: freed_by_finishing(manager, log, group, ranges.into_iter()).unwrap_or(0),
        }
    });
    each.collect()
}
