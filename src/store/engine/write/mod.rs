//! Sends and transactions: checks them, and stores all or nothing.

mod batches;
mod full;
mod own;
mod together;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::catalog::Topic;
use super::group::{Finishing, Group, Scope, not_held};
use super::quota::{self, Claim, Share};
use super::receipts::Recorder;
use super::subscribe::{scope_of, topic_of};
use super::{Parts, Session, keys, timers, views};
use crate::error::{Error, ErrorKind, Result};
use crate::format::builder::BatchBuilder;
use crate::io::Stopwatch;
use crate::log::{AppendOptions, Witness, WriteDurability};
use crate::manager::WriteBatch;
use crate::store::Position;
use crate::store::protocol::{Call, Condition, Reply, View, Write, outcome_unknown};
use crate::store::state::Standing;
use crate::types::Offset;

use batches::{Chunk, Target, chunks_of};
use full::{leave_space_for_consumers, should_wait};
pub(super) use own::{Growth, check_sendable, store_own};
pub(super) use together::TransactionQueue;

const KEPT_BUILDER_BYTES: usize = 256 << 10;

thread_local! {
    static BUILDER: RefCell<BatchBuilder> = RefCell::default();
}

/// The acknowledgements of a write in one group, which is locked.
struct Acks<'a> {
    scope: Scope<'a>,
    group: &'a mut Group,
    finishing: Finishing,
}

/// A write whose records are checked and divided into batches.
struct Plan<'a> {
    parts: &'a Parts,
    session: &'a Arc<Session>,
    write: &'a Write,
    /// It has the views in which the conditions were read.
    call: Call<'a>,
    targets: Vec<Target<'a>>,
    witness: Option<Arc<dyn Witness>>,
}

pub(super) fn write(
    parts: &Parts,
    session: &Arc<Session>,
    write: &Write,
    call: Call<'_>,
    recorder: Option<&Arc<Recorder>>,
) -> Result<Reply> {
    let is_plain_send = write.sends.len() == 1
        && write.conditions.is_empty()
        && write.acks.is_empty()
        && write.timers.is_empty();
    let timers = timers::prepare(parts, &write.timers)?;
    let defers = session.defers_sync && is_plain_send;
    let mut targets = Vec::new();
    let mut count = 0;
    for (name, records) in &write.sends {
        let topic = parts.catalog.topic(name)?;
        check_not_own(&topic)?;
        targets.push(Target::new(topic, (count..).zip(records), defers)?);
        count += records.len();
    }
    if let Some(timers) = timers.as_ref().filter(|timers| !timers.records.is_empty()) {
        let records = (count..).zip(&timers.records);
        targets.push(Target::new(Arc::clone(&timers.topic), records, false)?);
    }
    let plan = Plan {
        parts,
        session,
        write,
        call,
        witness: recorder
            .map(|recorder| recorder.witness(targets.iter().map(Target::plan).collect())),
        targets,
    };
    let positions = match plan.store_together()? {
        Some(positions) => positions,
        None => match plan.store_alone()? {
            Reply::Stored(positions) => positions,
            full => return Ok(full),
        },
    };
    plan.report_stored(positions)
}

impl Plan<'_> {
    /// Stores a worker's transaction with the others of its group. Returns `None` if it is none, or was refused.
    fn store_together(&self) -> Result<Option<Vec<Position>>> {
        let Some(worker) = together::only_worker(self.write) else {
            return Ok(None);
        };
        let prepared = self
            .claim_space()
            .and_then(|claims| Ok((claims, self.new_batch()?)));
        let Ok((_claims, batch)) = prepared else {
            return Ok(None);
        };
        let witness = self.witness.clone();
        let stored = together::store(self.parts, self.session, worker, self.write, batch, witness)?;
        Ok(stored.map(|batch| self.positions_in(&batch)))
    }

    /// Stores the write under the locks of its groups. Replies `Stored` or `Full`.
    fn store_alone(&self) -> Result<Reply> {
        let Self {
            parts,
            session,
            write,
            call,
            ..
        } = *self;
        let mut groups = BTreeMap::new();
        for (index, (reader, token)) in (write.conditions.len()..).zip(&write.acks) {
            let topic = topic_of(parts, reader)?;
            let slot = topic
                .groups
                .slot(scope_of(parts, session, &topic, reader)?.group);
            groups
                .entry((&reader.topic, &reader.group))
                .or_insert((topic, slot, reader, Vec::new()))
                .3
                .push((*token, call.view(index)));
        }
        let mut locked: Vec<_> = groups.values().map(|(_, slot, ..)| slot.lock()).collect();
        let mut acks = Vec::new();
        for ((topic, _, reader, tokens), slot) in groups.values().zip(&mut locked) {
            let scope = scope_of(parts, session, topic, reader)?;
            let group = Group::enter(slot, scope, reader)?;
            let mut finishing = Finishing::new();
            for &(token, view) in tokens {
                let offsets = match group.standing_in(scope, token, view)? {
                    Standing::Held => finishing.entry(token.lane as usize).or_default(),
                    standing => return Err(not_held(scope, token, standing)),
                };
                if let Err(at) = offsets.binary_search(&Offset(token.offset)) {
                    offsets.insert(at, Offset(token.offset));
                }
            }
            acks.push(Acks {
                scope,
                group,
                finishing,
            });
        }
        let version = parts.upkeep.space_version();
        let stopwatch = Stopwatch::start();
        match self.store(&acks).map_err(|e| at_limit(parts, e)) {
            Ok(positions) => {
                for acks in &mut acks {
                    acks.group.complete(acks.scope, &acks.finishing);
                }
                Ok(Reply::Stored(positions))
            }
            Err(e) if e.lacks_space() => {
                if !should_wait(
                    parts,
                    session,
                    &e,
                    &self.targets,
                    &mut acks,
                    call.is_in_handler,
                )? {
                    return Err(e);
                }
                parts
                    .upkeep
                    .await_space(session, version, stopwatch.elapsed_ns());
                Ok(Reply::Full(e))
            }
            Err(e) => Err(e),
        }
    }

    /// Wakes whoever waits for the write, and returns its reply.
    fn report_stored(&self, positions: Vec<Position>) -> Result<Reply> {
        let parts = self.parts;
        note_stored(parts, &self.targets);
        if !self.write.acks.is_empty() {
            parts.upkeep.space_changed();
        }
        let is_deferred = self.session.defers_sync && self.call.wants_view;
        let Some((topic, chunk)) = self.only_batch().filter(|_| is_deferred) else {
            return Ok(Reply::Stored(positions));
        };
        match views::after_append(topic, chunk.lane) {
            Ok(stretch) => Ok(Reply::Deferred { positions, stretch }),
            Err(_) if topic.logs[chunk.lane].is_deleted() => Ok(Reply::Stored(positions)),
            Err(e) => Err(outcome_unknown(e)),
        }
    }

    /// The batch of a write that consists of nothing else. Only such a write needs no journal, and can defer its sync.
    fn only_batch(&self) -> Option<(&Topic, &Chunk<'_>)> {
        match (
            &self.targets[..],
            &self.write.acks[..],
            &self.write.conditions[..],
        ) {
            ([Target { topic, chunks, .. }], [], [])
                if chunks.len() == 1 && self.write.timers.is_empty() =>
            {
                Some((topic, &chunks[0]))
            }
            _ => None,
        }
    }

    fn store(&self, acks: &[Acks<'_>]) -> Result<Vec<Position>> {
        let _claims = self.claim_space()?;
        if let Some((topic, chunk)) = self.only_batch() {
            let first = append(
                self.parts,
                self.session,
                topic,
                chunk,
                self.witness.as_deref(),
            )?;
            return Ok(self.positions(|_| first));
        }
        let mut batch = self.new_batch()?;
        for acks in acks {
            acks.group
                .prepare(acks.scope, &acks.finishing, &mut batch)?;
        }
        if let Some(witness) = &self.witness {
            batch.set_witness(Arc::clone(witness));
        }
        let Err(error) = self.parts.manager.write(&mut batch) else {
            return Ok(self.positions_in(&batch));
        };
        let appends = chunks_of(&self.targets).count();
        let failed = batch
            .failed_item()
            .and_then(|item| item.checked_sub(appends));
        if let Some(condition) = failed.and_then(|index| self.write.conditions.get(index))
            && error.kind() == ErrorKind::KeyMismatch
        {
            self.parts.contention.note_conflict(self.write, condition);
        }
        Err(unless_stored(error))
    }

    fn claim_space(&self) -> Result<Vec<Claim<'_>>> {
        let mut claims = Vec::new();
        for target in &self.targets {
            let share = match self.write.acks[..] {
                _ if target.only_deletes => Share::Unlimited,
                [] if self.call.is_in_handler => Share::Handler,
                [] => Share::Plain,
                _ => Share::Consumer,
            };
            if matches!(share, Share::Plain | Share::Handler) {
                leave_space_for_consumers(target, share)?;
            }
            claims.push(quota::claim(
                &self.parts.manager,
                &target.topic,
                target.bytes(),
                share,
            )?);
        }
        Ok(claims)
    }

    /// An atomic write whose items are the batches, and then the conditions.
    fn new_batch(&self) -> Result<WriteBatch> {
        let mut batch = WriteBatch::new();
        let now = self.parts.manager.clock().now();
        for (log, chunk) in chunks_of(&self.targets) {
            chunk.fill(batch.append(log), now)?;
        }
        for (index, condition) in self.write.conditions.iter().enumerate() {
            let topic = self.parts.catalog.topic(&condition.topic)?;
            check_not_replaced(&topic, condition, self.call.view(index))?;
            let log = &topic.logs[topic.lane_of(&condition.key)];
            batch.expect(log, keys::condition(&topic, condition)?);
        }
        Ok(batch)
    }

    fn positions_in(&self, stored: &WriteBatch) -> Vec<Position> {
        self.positions(|item| {
            stored
                .result(item)
                .map_or(Offset::NONE, |done| done.first_offset)
        })
    }

    /// The positions of the records, given the first offset of each batch.
    fn positions(&self, first_offset: impl Fn(usize) -> Offset) -> Vec<Position> {
        let count = self
            .write
            .sends
            .iter()
            .map(|(_, records)| records.len())
            .sum();
        let unknown = Position {
            partition: 0,
            offset: Offset::NONE,
        };
        let mut positions = vec![unknown; count];
        for (item, (log, chunk)) in chunks_of(&self.targets).enumerate() {
            let first = first_offset(item);
            // The records of timers come last, and have no positions.
            for (delta, (index, _)) in (0..)
                .zip(&chunk.records)
                .filter(|(_, (index, _))| *index < count)
            {
                positions[*index] = Position {
                    partition: log.partition().partition,
                    offset: first + delta,
                };
            }
        }
        positions
    }
}

fn check_not_own(topic: &Topic) -> Result<()> {
    if topic.has_timers() {
        let text = format!(
            "{} is internal to the store; send to one of your topics",
            topic.name
        );
        return Err(Error::new(ErrorKind::InvalidTopic, text));
    }
    Ok(())
}

/// Wakes the readers of a stored write, and whoever waits for the space that it frees.
fn note_stored(parts: &Parts, targets: &[Target<'_>]) {
    for target in targets {
        target.topic.signal.wake();
    }
    if targets.iter().any(|target| target.only_deletes) {
        parts.upkeep.space_changed();
    }
    if parts
        .upkeep
        .note_written(targets.iter().map(Target::bytes).sum())
    {
        parts.manager.checkpoint_soon();
    }
}

/// `NO_SPACE` is for a full disk, but a manager also returns it for an index file that meets the limit.
fn at_limit(parts: &Parts, error: Error) -> Error {
    if error.is_no_space() && !error.is_io() {
        Error::new(ErrorKind::LogFull, error.message()).in_file(&parts.dir)
    } else {
        error
    }
}

/// Fails if the offset of a condition may belong to another record than the one that the caller got.
fn check_not_replaced(topic: &Topic, condition: &Condition, view: Option<&View>) -> Result<()> {
    let lane = topic.lane_of(&condition.key).try_into().unwrap_or(u32::MAX);
    let replaced = views::replaced_from(view, topic, lane)?;
    let is_recreated = view.is_some_and(|view| view.instance != topic.instance);
    if is_recreated || condition.offset >= Some(replaced) {
        let text = format!(
            "the records of topic {} were replaced after the transaction got a key",
            topic.name
        );
        return Err(Error::new(ErrorKind::KeyMismatch, text));
    }
    Ok(())
}

fn append(
    parts: &Parts,
    session: &Session,
    topic: &Topic,
    chunk: &Chunk<'_>,
    witness: Option<&dyn Witness>,
) -> Result<Offset> {
    let (log, mut builder) = (
        &topic.logs[chunk.lane],
        BUILDER.try_with(RefCell::take).unwrap_or_default(),
    );
    let durability = if session.defers_sync {
        WriteDurability::PageCache
    } else {
        WriteDurability::Synced
    };
    builder.clear();
    chunk.fill(&mut builder, log.now())?;
    let done = log
        .append_witnessed(
            &mut builder,
            &AppendOptions {
                durability,
                ..AppendOptions::default()
            },
            witness,
        )
        .map_err(unless_stored)?;
    if builder.capacity_bytes() <= KEPT_BUILDER_BYTES {
        let _ = BUILDER.try_with(|kept| kept.replace(builder));
    }
    let synced = (!session.defers_sync).then(|| log.flush_appended(done.last_offset.next()));
    if !matches!(synced, Some(Ok(()))) {
        topic.note_deferred(chunk.lane, done.last_offset.next());
        parts.upkeep.sync_soon(log, Some(&topic.signal));
    }
    synced
        .transpose()
        .map(|_| done.first_offset)
        .map_err(outcome_unknown)
}

/// Only after an I/O error may the records of a failed write remain.
fn unless_stored(error: Error) -> Error {
    if error.kind() == ErrorKind::KafkaStorage {
        outcome_unknown(error)
    } else {
        error
    }
}
