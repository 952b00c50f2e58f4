//! The transactions of one group's workers, which share a sync.
//!
//! The notes of an acknowledgement depend on all earlier ones, so they are computed and stored under the group's lock. A transaction
//! therefore waits here without that lock, and a leader takes it once for all. One that is refused continues alone, which also
//! finds its error.

use std::sync::Arc;

use super::outcome_unknown;
use crate::error::{ErrorKind, Result};
use crate::log::Witness;
use crate::manager::{Queued, WriteBatch, WriteQueue};
use crate::store::Token;
use crate::store::engine::catalog::Topic;
use crate::store::engine::group::{Finishing, Group, Scope};
use crate::store::engine::subscribe::{scope_of, topic_of};
use crate::store::engine::{Parts, Session};
use crate::store::protocol::{Reader, Write};
use crate::store::state::Standing;
use crate::types::Offset;

pub(in crate::store::engine) type TransactionQueue = WriteQueue<Waiting, Verdict>;

/// A transaction that waits for its leader.
#[derive(Default)]
pub(in crate::store::engine) struct Waiting {
    batch: WriteBatch,
    /// How many items of the batch are its sends and conditions. The commits follow them.
    own_items: usize,
    acks: Vec<Ack>,
    witness: Option<Arc<dyn Witness>>,
}

struct Ack {
    session: Arc<Session>,
    reader: Arc<Reader>,
    token: Token,
}

pub(in crate::store::engine) enum Verdict {
    Stored,
    /// Nothing of it is stored.
    Refused,
    /// The disk has failed.
    Unknown(crate::error::Error),
}

/// The worker whose group all acknowledgements of a write belong to.
pub(super) fn only_worker(write: &Write) -> Option<&Reader> {
    let (first, _) = write.acks.first()?;
    let is_alike = |other: &Reader| {
        other.options.work.is_some()
            && other.topic == first.topic
            && other.instance == first.instance
            && other.group == first.group
    };
    write
        .acks
        .iter()
        .all(|(other, _)| is_alike(other))
        .then_some(first)
}

/// Stores `batch`, which has the sends and conditions of `write`, together with its acknowledgements and with the other
/// transactions that wait. Returns the batch with its results, or `None` if it was refused.
pub(super) fn store(
    parts: &Parts,
    session: &Arc<Session>,
    worker: &Reader,
    write: &Write,
    batch: WriteBatch,
    witness: Option<Arc<dyn Witness>>,
) -> Result<Option<WriteBatch>> {
    let topic = topic_of(parts, worker)?;
    let scope = scope_of(parts, session, &topic, worker)?;
    let acks = write.acks.iter().map(|(reader, token)| Ack {
        session: Arc::clone(session),
        reader: Arc::clone(reader),
        token: *token,
    });
    let mut waiting = Waiting {
        own_items: batch.len(),
        batch,
        acks: acks.collect(),
        witness,
    };
    let slot = topic.groups.slot(scope.group);
    let verdict = slot
        .transactions
        .submit(&mut waiting, |all| lead(scope, &mut slot.lock(), all));
    match verdict.map_err(outcome_unknown)? {
        Verdict::Stored => Ok(Some(waiting.batch)),
        Verdict::Refused => Ok(None),
        Verdict::Unknown(error) => Err(outcome_unknown(error)),
    }
}

fn lead(scope: Scope<'_>, slot: &mut Option<Group>, mut all: Vec<Queued<Waiting, Verdict>>) {
    // Entering runs the timers, which must not change a job whose notes are already computed.
    refuse_unless(&mut all, |waiting| {
        enter(scope.parts, scope.topic, slot, waiting).is_ok()
    });
    let Some(group) = slot else {
        return refuse_unless(&mut all, |_| false);
    };
    loop {
        let mut finishing = Finishing::new();
        refuse_unless(&mut all, |waiting| {
            add_commits(scope, group, waiting, &mut finishing)
        });
        if all.is_empty() {
            return;
        }
        let mut batches: Vec<_> = all
            .iter_mut()
            .map(|queued| &mut queued.write.batch)
            .collect();
        let manager = &scope.parts.manager;
        let Err(refusal) = manager.write_together(&mut batches) else {
            group.complete(scope, &finishing);
            return all
                .into_iter()
                .for_each(|queued| queued.end(Verdict::Stored));
        };
        if refusal.error.kind() == ErrorKind::KafkaStorage && manager.health().check().is_err() {
            let unknown = || Verdict::Unknown(refusal.error.clone());
            return all.into_iter().for_each(|queued| queued.end(unknown()));
        }
        match refusal.at {
            Some((index, _)) => all.remove(index).end(Verdict::Refused),
            None => return refuse_unless(&mut all, |_| false),
        }
    }
}

fn refuse_unless(
    all: &mut Vec<Queued<Waiting, Verdict>>,
    mut stays: impl FnMut(&mut Waiting) -> bool,
) {
    for refused in all.extract_if(.., |queued| !stays(&mut queued.write)) {
        refused.end(Verdict::Refused);
    }
}

fn enter(parts: &Parts, topic: &Topic, slot: &mut Option<Group>, waiting: &Waiting) -> Result<()> {
    waiting.acks.iter().try_for_each(|ack| {
        let scope = scope_of(parts, &ack.session, topic, &ack.reader)?;
        Group::enter(slot, scope, &ack.reader).map(drop)
    })
}

/// Adds the jobs of a transaction to those that the earlier ones are `finishing`, and gives its batch the commits for all of them.
/// Returns false, and leaves `finishing` unchanged, if it must be refused.
fn add_commits(
    scope: Scope<'_>,
    group: &Group,
    waiting: &mut Waiting,
    finishing: &mut Finishing,
) -> bool {
    let mut lanes = Finishing::new();
    for Ack { token, .. } in &waiting.acks {
        let lane = token.lane as usize;
        let offset = Offset(token.offset);
        let earlier = finishing.get(&lane).map_or(&[][..], Vec::as_slice);
        if group.standing(*token) != Standing::Held || earlier.binary_search(&offset).is_ok() {
            return false;
        }
        let offsets = lanes.entry(lane).or_insert_with(|| earlier.to_vec());
        if let Err(at) = offsets.binary_search(&offset) {
            offsets.insert(at, offset);
        }
    }
    waiting.batch.truncate(waiting.own_items);
    if group.prepare(scope, &lanes, &mut waiting.batch).is_err() {
        return false;
    }
    if let Some(witness) = &waiting.witness {
        waiting.batch.set_witness(Arc::clone(witness));
    }
    finishing.extend(lanes);
    true
}
