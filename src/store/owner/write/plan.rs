//! Stores one checked write, in the cheapest way that keeps it atomic.
//!
//! - A single batch is a plain append.
//! - A worker's transaction joins those of the other workers of its group, and shares their sync.
//! - Anything else is one atomic write of the manager, under the locks of the groups whose records it acknowledges.
//!
//! The *session* is the caller's store handle. A *token* names one delivery of a record, which the write acknowledges.
//!
//! An I/O error can lose the unsynced end of a log, and other records then reuse those offsets. A *view* identifies the records that the
//! caller has seen in a log, so that a condition or an acknowledgement fails after such a replacement.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::Arc;

use super::full::{Verdict, judge, shortage_of};
use super::turns::Attempt;
use super::{Writes, effect};
use crate::error::{Error, ErrorKind, Result};
use crate::io::Stopwatch;
use crate::log::{Witness, WriteDurability};
use crate::manager::WriteBatch;
use crate::store::owner::admission::{Permit, Proposal, admit, admit_at_once};
use crate::store::owner::commits::StoredGroup;
use crate::store::owner::groups::{self, Group, GroupHandle, group_of, not_held};
use crate::store::owner::lookup;
use crate::store::owner::queue::{Finishing, Shortage, TokenState};
use crate::store::owner::sends::{Chunk, Target, chunks_of, unless_stored};
use crate::store::owner::sessions::Session;
use crate::store::owner::space::{Author, Effect};
use crate::store::owner::topics::Topic;
use crate::store::owner::views;
use crate::store::protocol::{Call, Condition, Reader, Reply, View, Write, outcome_unknown};
use crate::store::{Position, Token};
use crate::types::Offset;

/// Other writes may free a little space all the time, and a write that cannot fit must still fail.
const HOPELESS_ATTEMPTS_MAX: u32 = 4;

/// A waiting write that is not repeated so long after its wake-up was cancelled, and loses its turn.
const REPEAT_SLACK_MS: i64 = 1000;

/// The acknowledgements of a write in one group, which is locked.
pub(super) struct Acks<'a> {
    pub(super) stored: StoredGroup<'a>,
    pub(super) group: &'a mut Group,
    pub(super) finishing: Finishing,
}

/// The acknowledgements of a write in one group, before that is locked.
struct GroupTokens<'a> {
    topic: Arc<Topic>,
    reader: &'a Reader,
    /// Each with the view in which its record was read.
    tokens: Vec<(Token, Option<&'a View>)>,
}

/// A write whose records are checked and divided into batches.
pub(super) struct Plan<'a> {
    pub(super) writes: &'a Writes,
    pub(super) session: &'a Arc<Session>,
    pub(super) write: &'a Write,
    /// It has a view for each condition, and then one for each acknowledgement.
    pub(super) call: Call<'a>,
    /// Whether it is synced before its reply. A write of several batches always is.
    pub(super) durability: WriteDurability,
    /// The batches for each topic.
    pub(super) targets: Vec<Target<'a>>,
    /// What it does to the timers' topic.
    pub(super) timers: Effect,
    /// Records the offsets of a remote caller's write just before the append, so that a repeated call is not stored twice.
    pub(super) witness: Option<Arc<dyn Witness>>,
    /// What it lacks, after a refusal.
    pub(super) shortage: Cell<Option<Shortage>>,
}

impl Plan<'_> {
    pub(super) fn execute(&self) -> Result<Reply> {
        let reply = match self.store_together()? {
            Some(positions) => Ok(Reply::Stored(positions)),
            None => self.store_alone(),
        };
        let Writes {
            context,
            turns,
            upkeep,
            ..
        } = self.writes;
        if turns.has_waiting()
            && !matches!(reply, Ok(Reply::Full(_)))
            && turns.end(context.monotonic().0, self.session.id(), self.bytes())
        {
            upkeep.space_changed();
        }
        match reply? {
            Reply::Stored(positions) => self.report_stored(positions),
            full => Ok(full),
        }
    }

    /// Stores a worker's transaction with the others of its group. Returns `None` for any other write, and after a refusal.
    fn store_together(&self) -> Result<Option<Vec<Position>>> {
        let Some(worker) = groups::only_worker(self.write) else {
            return Ok(None);
        };
        let Some(permit) = self.admit_at_once() else {
            return Ok(None);
        };
        // `store_alone` meets the same error again.
        let Ok(batch) = self.new_batch() else {
            return Ok(None);
        };
        let witness = self.witness.clone();
        let stored = groups::store_together(
            &self.writes.groups,
            self.session,
            worker,
            self.write,
            batch,
            witness,
            &permit,
        )?;
        Ok(stored.map(|batch| self.positions_in(&batch)))
    }

    /// The acknowledgements by group, in the order in which groups must be locked.
    fn tokens_by_group(&self) -> Result<Vec<GroupTokens<'_>>> {
        let mut by_group = BTreeMap::new();
        for (index, (reader, token)) in (self.write.conditions.len()..).zip(&self.write.acks) {
            let topic = self.writes.catalog.topic_of(reader)?;
            let entry = by_group.entry((&reader.topic, group_of(self.session, reader)?));
            let of_group = entry.or_insert(GroupTokens {
                topic,
                reader,
                tokens: Vec::new(),
            });
            of_group.tokens.push((*token, self.call.view(index)));
        }
        Ok(by_group.into_values().collect())
    }

    /// Stores the write under the locks of its groups. Replies `Stored` or `Full`.
    fn store_alone(&self) -> Result<Reply> {
        let Self {
            writes, session, ..
        } = *self;
        let by_group = self.tokens_by_group()?;
        let handles = by_group
            .iter()
            .map(|one| writes.groups.of_member(session, &one.topic, one.reader));
        let handles = handles.collect::<Result<Vec<_>>>()?;
        let mut locks: Vec<_> = handles.iter().map(GroupHandle::lock).collect();
        let mut acks = Vec::new();
        for ((GroupTokens { reader, tokens, .. }, handle), locked) in
            by_group.iter().zip(&handles).zip(&mut locks)
        {
            let stored = handle.stored();
            let group = locked.enter(session, reader)?;
            let mut finishing = Finishing::default();
            for &(token, view) in tokens {
                match group.token_state_in(stored, token, view)? {
                    TokenState::Held => finishing.add(token),
                    state => return Err(not_held(stored, token, state)),
                }
            }
            acks.push(Acks {
                stored,
                group,
                finishing,
            });
        }
        self.store_or_await_space(&mut acks)
    }

    /// A refusal is judged after it has happened, when the last jobs may just have been finished. So a write fails as hopeless only if
    /// it is refused again after that judgement, while nothing else has freed space.
    fn store_or_await_space(&self, acks: &mut [Acks<'_>]) -> Result<Reply> {
        match self.admit_at_once().map(|permit| self.store(acks, &permit)) {
            // Another write has taken the space meanwhile.
            Some(Err(e)) if e.lacks_space() => {}
            Some(stored) => return stored.map(Reply::Stored),
            None => {}
        }
        let writes = self.writes;
        let manager = writes.context.manager();
        let mut attempts = 0;
        loop {
            attempts += 1;
            let version = writes.upkeep.space_version();
            let stopwatch = Stopwatch::start();
            let proposal = self.propose(acks);
            let attempt = Attempt {
                manager,
                session: self.session.id(),
                write: &proposal,
            };
            if let Some(refusal) = writes.turns.hold_back(&attempt) {
                return Ok(self.await_space(&attempt, refusal, version, stopwatch));
            }
            let stored = admit(manager, &proposal).and_then(|permit| self.store(acks, &permit));
            let refusal = match stored.map_err(|e| writes.sends.at_limit(e)) {
                Ok(positions) => {
                    for acks in acks.iter().filter(|_| proposal.kind().settles()) {
                        writes.note_moves(self.write, acks);
                    }
                    return Ok(Reply::Stored(positions));
                }
                Err(e) if e.lacks_space() => e,
                Err(e) => return Err(e),
            };
            self.shortage.take();
            let verdict = judge(self, &refusal, acks, proposal.kind())?;
            self.shortage
                .set(shortage_of(self, &proposal, &refusal, &verdict));
            match verdict {
                Verdict::Waits => {
                    return Ok(self.await_space(&attempt, refusal, version, stopwatch));
                }
                Verdict::GivesWay => return Err(refusal),
                Verdict::Hopeless => {
                    let is_certain = attempts > 1 && writes.upkeep.space_version() == version;
                    if is_certain || attempts == HOPELESS_ATTEMPTS_MAX {
                        return Err(refusal);
                    }
                }
            }
        }
    }

    fn await_space(
        &self,
        attempt: &Attempt<'_>,
        refusal: Error,
        version: u64,
        stopwatch: Stopwatch,
    ) -> Reply {
        let Writes { upkeep, turns, .. } = self.writes;
        let pause = upkeep.await_space(self.session, version, stopwatch.elapsed_ns());
        if let Some(sender) = self.call.sender.filter(|sender| sender.waits()) {
            let repeat_ms = i64::try_from(pause.as_millis()).unwrap_or(0) + REPEAT_SLACK_MS;
            turns.wait(
                attempt,
                &refusal,
                version,
                repeat_ms.min(sender.timeout_ms.unwrap_or(i64::MAX)),
            );
        }
        Reply::Full(refusal)
    }

    /// Wakes whoever waits for the write, and returns its reply.
    fn report_stored(&self, positions: Vec<Position>) -> Result<Reply> {
        let writes = self.writes;
        writes.sends.note_stored(&self.targets);
        if !self.write.acks.is_empty() {
            writes.upkeep.space_changed();
        }
        let is_deferred = self.durability != WriteDurability::Synced && self.call.wants_view;
        let Some((topic, chunk)) = self.only_batch().filter(|_| is_deferred) else {
            return Ok(Reply::Stored(positions));
        };
        // The send is not synced yet. The caller keeps the `stretch`, which identifies its log, to ask later whether it was lost.
        match views::after_append(topic, chunk.log_index) {
            Ok(stretch) => Ok(Reply::Deferred { positions, stretch }),
            Err(_) if topic.logs()[chunk.log_index].is_deleted() => Ok(Reply::Stored(positions)),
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

    fn author(&self) -> Author {
        if self.call.is_in_handler || !self.write.acks.is_empty() {
            Author::Handler
        } else {
            Author::Sender
        }
    }

    fn bytes(&self) -> u64 {
        self.targets.iter().map(Target::bytes).sum()
    }

    fn admit_at_once(&self) -> Option<Permit<'_>> {
        let Writes { context, turns, .. } = self.writes;
        if turns.has_waiting()
            && turns.may_hold_back(context.monotonic().0, self.author(), self.bytes())
        {
            return None;
        }
        admit_at_once(
            context.manager(),
            self.author(),
            self.targets.iter().map(Target::addition),
        )
    }

    /// Finds what the write frees, and which jobs are ahead of it.
    fn propose(&self, acks: &[Acks<'_>]) -> Proposal<'_> {
        let (effect, additions) = effect::examine(
            self.writes.context.manager(),
            &self.targets,
            acks,
            self.timers,
        );
        let mut proposal = Proposal {
            author: self.author(),
            additions,
            effect,
            is_atomic: self.only_batch().is_none(),
        };
        let has_limit = |target: &Target<'_>| target.topic.config().retention_bytes.is_some();
        if proposal.author == Author::Handler
            && (!proposal.kind().settles() || self.targets.iter().any(has_limit))
        {
            let marked = self.call.sender.and_then(|sender| sender.job.as_ref());
            let jobs: Vec<_> = self.write.acks.iter().chain(marked).collect();
            self.writes.find_backlogs(self.write, &jobs, &mut proposal);
        }
        proposal
    }

    fn store(&self, acks: &mut [Acks<'_>], permit: &Permit<'_>) -> Result<Vec<Position>> {
        if let Some((topic, chunk)) = self.only_batch() {
            let first = self.writes.sends.append(
                topic,
                chunk,
                self.durability,
                self.witness.as_deref(),
                permit,
            )?;
            return Ok(self.positions(|_| first));
        }
        let mut batch = self.new_batch()?;
        for acks in &*acks {
            acks.group
                .prepare(acks.stored, &acks.finishing, &mut batch)?;
        }
        if let Some(witness) = &self.witness {
            batch.set_witness(Arc::clone(witness));
        }
        let Err(error) = permit.write(self.writes.context.manager(), &mut batch) else {
            for acks in acks {
                acks.group.complete(acks.stored, &acks.finishing);
            }
            return Ok(self.positions_in(&batch));
        };
        // The conditions follow the batches among the items.
        let appends = chunks_of(&self.targets).count();
        let failed = batch
            .failed_item()
            .and_then(|item| item.checked_sub(appends));
        if let Some(condition) = failed.and_then(|index| self.write.conditions.get(index))
            && error.kind() == ErrorKind::KeyMismatch
        {
            self.writes.contention.note_conflict(self.write, condition);
        }
        Err(unless_stored(error))
    }

    /// An atomic write whose items are the batches, and then the conditions.
    fn new_batch(&self) -> Result<WriteBatch> {
        let mut batch = self.writes.sends.new_batch(&self.targets)?;
        for (index, condition) in self.write.conditions.iter().enumerate() {
            let topic = self.writes.catalog.topic(&condition.topic)?;
            check_not_replaced(&topic, condition, self.call.view(index))?;
            let log = &topic.logs()[topic.log_index_of(&condition.key)];
            batch.expect(log, lookup::condition(&topic, condition)?);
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
        let mut positions = vec![Position::NONE; count];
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

/// Fails if the offset of a condition may belong to another record than the one that the caller got.
fn check_not_replaced(topic: &Topic, condition: &Condition, view: Option<&View>) -> Result<()> {
    let log_index = topic
        .log_index_of(&condition.key)
        .try_into()
        .unwrap_or(u32::MAX);
    let replaced = views::replaced_from(view, topic, log_index)?;
    let is_recreated = view.is_some_and(|view| view.instance != topic.instance());
    if is_recreated || condition.offset >= Some(replaced) {
        let text = format!(
            "the records of topic {} were replaced after the transaction got a key",
            topic.name()
        );
        return Err(Error::new(ErrorKind::KeyMismatch, text));
    }
    Ok(())
}
