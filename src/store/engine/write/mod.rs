//! Sends and transactions: checks them, divides them into batches, and stores all or nothing.

mod full;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::catalog::Topic;
use super::group::{Finishing, Group, Scope, not_held};
use super::quota::{self, Share};
use super::receipts::{PlannedSend, Recorder};
use super::subscribe::{scope_of, topic_of};
use super::{Parts, Session, read, views};
use crate::config::TopicKind;
use crate::error::{Error, ErrorKind, Result};
use crate::format::builder::BatchBuilder;
use crate::io::Stopwatch;
use crate::log::{AppendOptions, Log, Witness, WriteDurability};
use crate::manager::WriteBatch;
use crate::store::protocol::{Call, Condition, Reply, View, Write, outcome_unknown};
use crate::store::state::Standing;
use crate::store::{Message, Position};
use crate::types::{Offset, TimestampMs};

use full::{leave_space_for_consumers, should_wait};

const BATCH_HEADER_BYTES: usize = 61;
/// A get verifies the whole batch of its record.
const TABLE_BATCH_BYTES: usize = 1024;
const KEPT_BUILDER_BYTES: usize = 256 << 10;

thread_local! {
    static BUILDER: RefCell<BatchBuilder> = RefCell::default();
}

/// The records of one batch, each with its index in the write.
struct Chunk<'w> {
    lane: usize,
    records: Vec<(usize, &'w Message)>,
    bytes: usize,
}

/// What a write sends to one topic.
struct Target<'w> {
    topic: Arc<Topic>,
    chunks: Vec<Chunk<'w>>,
    /// The lane of the records without a key.
    unkeyed: usize,
    only_deletes: bool,
}

impl Chunk<'_> {
    fn fill(&self, builder: &mut BatchBuilder, now: TimestampMs) -> Result<()> {
        self.records.iter().try_for_each(|(_, one)| {
            builder.push(
                one.timestamp.map_or(now, TimestampMs),
                one.key.as_deref(),
                one.value.as_deref(),
                one.header_refs(),
            )
        })
    }
}

impl<'w> Target<'w> {
    fn new(topic: Arc<Topic>, records: impl Iterator<Item = (usize, &'w Message)>) -> Result<Self> {
        let (config, name) = (topic.config(), &topic.name);
        let Some(kind) = config.kind() else {
            return Err(Error::new(
                ErrorKind::InvalidConfig,
                format!("topic {name} has no kind; declare it with one before sending"),
            ));
        };
        let (is_table, limit) = (kind == TopicKind::Table, config.max_message_bytes as usize);
        // Compression can make a batch a little larger.
        let batch_bytes = (limit / 8 * 7).min(if is_table {
            TABLE_BATCH_BYTES
        } else {
            usize::MAX
        });
        let (mut chunks, mut unkeyed, mut only_deletes) = (Vec::<Chunk<'_>>::new(), None, is_table);
        let mut open = vec![usize::MAX; topic.logs.len()];
        for (index, record) in records {
            let bytes = record.bytes();
            if bytes + BATCH_HEADER_BYTES > limit {
                let text = format!(
                    "record {index} takes {} bytes with its batch, and topic {name} allows {limit}; send less, or raise max.message.bytes",
                    bytes + BATCH_HEADER_BYTES
                );
                return Err(Error::new(ErrorKind::MessageTooLarge, text).at_record(index));
            }
            let lane = match &record.key {
                Some(key) => topic.lane_of(key),
                None if is_table => {
                    return Err(Error::invalid_record(format!(
                        "record {index} has no key, but topic {name} is a table; give it one"
                    ))
                    .at_record(index));
                }
                None => *unkeyed.get_or_insert_with(|| topic.next_lane()),
            };
            only_deletes &= record.value.is_none();
            if chunks
                .get(open[lane])
                .is_none_or(|chunk| chunk.bytes + bytes > batch_bytes)
            {
                open[lane] = chunks.len();
                chunks.push(Chunk {
                    lane,
                    records: Vec::new(),
                    bytes: BATCH_HEADER_BYTES,
                });
            }
            chunks[open[lane]].records.push((index, record));
            chunks[open[lane]].bytes += bytes;
        }
        Ok(Self {
            topic,
            chunks,
            unkeyed: unkeyed.unwrap_or(0),
            only_deletes,
        })
    }

    fn plan(&self) -> PlannedSend {
        let logs = &self.topic.logs;
        PlannedSend {
            topic: Arc::clone(&self.topic),
            unkeyed: logs[self.unkeyed].partition().partition,
            batches: self
                .chunks
                .iter()
                .map(|chunk| Arc::clone(&logs[chunk.lane]))
                .collect(),
        }
    }

    fn bytes(&self) -> u64 {
        self.chunks.iter().map(|chunk| chunk.bytes as u64).sum()
    }
}

/// The acknowledgements of a write in one group, which is locked.
struct Acks<'a> {
    scope: Scope<'a>,
    group: &'a mut Group,
    finishing: Finishing,
}

/// What may refuse a write, apart from space.
struct Checks<'a> {
    conditions: &'a [Condition],
    /// It has the views in which the conditions were read.
    call: Call<'a>,
    witness: Option<Arc<dyn Witness>>,
}

pub(super) fn write(
    parts: &Parts,
    session: &Arc<Session>,
    write: &Write,
    call: Call<'_>,
    recorder: Option<&Arc<Recorder>>,
) -> Result<Reply> {
    let (mut targets, mut count) = (Vec::new(), 0);
    for (name, records) in &write.sends {
        targets.push(Target::new(
            parts.catalog.topic(name)?,
            (count..).zip(records),
        )?);
        count += records.len();
    }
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
    let (mut locked, mut acks): (Vec<_>, _) = (
        groups.values().map(|(_, slot, ..)| slot.lock()).collect(),
        Vec::new(),
    );
    for ((topic, _, reader, tokens), slot) in groups.values().zip(&mut locked) {
        let scope = scope_of(parts, session, topic, reader)?;
        let (group, mut finishing) = (Group::enter(slot, scope, reader)?, Finishing::new());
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
    let (version, stopwatch) = (parts.upkeep.space_version(), Stopwatch::start());
    let mut positions = vec![
        Position {
            partition: 0,
            offset: Offset::NONE
        };
        count
    ];
    let checks = Checks {
        conditions: &write.conditions,
        call,
        witness: recorder
            .map(|recorder| recorder.witness(targets.iter().map(Target::plan).collect())),
    };
    match store(parts, session, checks, &targets, &acks, &mut positions)
        .map_err(|e| at_limit(parts, e))
    {
        Ok(()) => {}
        Err(e) if e.lacks_space() => {
            if !should_wait(parts, session, &e, &targets, &mut acks, call.is_in_handler)? {
                return Err(e);
            }
            parts
                .upkeep
                .await_space(session, version, stopwatch.elapsed_ns());
            return Ok(Reply::Full(e));
        }
        Err(e) => return Err(e),
    }
    for Acks {
        scope,
        group,
        finishing,
    } in &mut acks
    {
        group.complete(*scope, finishing);
    }
    for target in &targets {
        target.topic.signal.wake();
    }
    if !acks.is_empty() || targets.iter().any(|target| target.only_deletes) {
        parts.upkeep.space_changed();
    }
    let deferred = only_batch(&targets, &acks, &write.conditions);
    let Some((topic, chunk)) = deferred.filter(|_| session.defers_sync && call.wants_view) else {
        return Ok(Reply::Stored(positions));
    };
    match views::after_append(topic, chunk.lane) {
        Ok(stretch) => Ok(Reply::Deferred(positions, stretch)),
        Err(_) if topic.logs[chunk.lane].is_deleted() => Ok(Reply::Stored(positions)),
        Err(e) => Err(outcome_unknown(e)),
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

/// The batch of a write that consists of nothing else. Only such a write needs no journal, and can defer its sync.
fn only_batch<'t, 'w>(
    targets: &'t [Target<'w>],
    acks: &[Acks<'_>],
    conditions: &[Condition],
) -> Option<(&'t Topic, &'t Chunk<'w>)> {
    match (targets, acks, conditions) {
        ([Target { topic, chunks, .. }], [], []) if chunks.len() == 1 => Some((topic, &chunks[0])),
        _ => None,
    }
}

fn store(
    parts: &Parts,
    session: &Session,
    checks: Checks<'_>,
    targets: &[Target<'_>],
    acks: &[Acks<'_>],
    positions: &mut [Position],
) -> Result<()> {
    let mut claims = Vec::new();
    for target in targets {
        let share = match acks {
            _ if target.only_deletes => Share::Unlimited,
            [] if checks.call.is_in_handler => Share::Handler,
            [] => Share::Plain,
            _ => Share::Consumer,
        };
        if matches!(share, Share::Plain | Share::Handler) {
            leave_space_for_consumers(target, share)?;
        }
        claims.push(quota::claim(
            &parts.manager,
            &target.topic,
            target.bytes(),
            share,
        )?);
    }
    let mut place = |log: &Log, chunk: &Chunk<'_>, first: Offset| {
        for (delta, (index, _)) in (0..).zip(&chunk.records) {
            positions[*index] = Position {
                partition: log.partition().partition,
                offset: first + delta,
            };
        }
    };
    if let Some((topic, chunk)) = only_batch(targets, acks, checks.conditions) {
        place(
            &topic.logs[chunk.lane],
            chunk,
            append(parts, session, topic, chunk, checks.witness.as_deref())?,
        );
        return Ok(());
    }
    let chunks = || {
        targets.iter().flat_map(|target| {
            target
                .chunks
                .iter()
                .map(|chunk| (&target.topic.logs[chunk.lane], chunk))
        })
    };
    let (mut batch, now) = (WriteBatch::new(), parts.manager.clock().now());
    for (log, chunk) in chunks() {
        chunk.fill(batch.append(log), now)?;
    }
    for (index, condition) in checks.conditions.iter().enumerate() {
        let topic = parts.catalog.topic(&condition.topic)?;
        check_not_replaced(&topic, condition, checks.call.view(index))?;
        let expected = match condition.offset {
            None => read::expired_offset(&topic, &condition.key)?,
            found => found,
        };
        batch.expect_key(
            topic.table()?,
            &topic.logs[topic.lane_of(&condition.key)],
            &condition.key,
            expected,
        );
    }
    for Acks {
        scope,
        group,
        finishing,
    } in acks
    {
        group.prepare(*scope, finishing, &mut batch)?;
    }
    if let Some(witness) = checks.witness {
        batch.set_witness(witness);
    }
    parts.manager.write(&mut batch).map_err(unless_stored)?;
    for (item, (log, chunk)) in chunks().enumerate() {
        place(
            log,
            chunk,
            batch
                .result(item)
                .map_or(Offset::NONE, |done| done.first_offset),
        );
    }
    Ok(())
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
