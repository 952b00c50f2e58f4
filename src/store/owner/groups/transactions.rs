//! Group commit for the transactions of one group's workers, so that they share a sync.
//!
//! A transaction atomically appends records (its *sends*), checks the latest offsets of keys (its *conditions*), and acknowledges *jobs*,
//! the records that its workers hold. An acknowledgement is stored as a commit with *notes*, which list the group's unfinished jobs.
//!
//! The notes depend on all earlier acknowledgements, so they are computed and stored under the group's lock. A transaction therefore waits
//! here without that lock, and one of the waiting threads, the *leader*, takes it once for all. If the leader refuses a transaction, the
//! caller executes it again by itself, and so learns its error.

use std::sync::Arc;

use super::{Group, GroupHandle, Groups, LockedGroup};
use crate::error::{ErrorKind, Result};
use crate::log::Witness;
use crate::manager::{Queued, WriteBatch, WriteQueue};
use crate::store::Token;
use crate::store::owner::admission::Permit;
use crate::store::owner::commits::StoredGroup;
use crate::store::owner::queue::{Finishing, TokenState};
use crate::store::owner::sessions::Session;
use crate::store::protocol::{Reader, Write, outcome_unknown};

pub(super) type TransactionQueue = WriteQueue<Waiting, Verdict>;

/// A transaction that waits for its leader.
#[derive(Default)]
pub(super) struct Waiting {
    batch: WriteBatch,
    /// How many items of the batch are its sends and conditions. The commits follow them.
    own_items: usize,
    acks: Vec<Ack>,
    /// A hook that runs just before the append. It records the write's offsets, so that a client whose connection is lost can later learn
    /// whether its transaction was stored.
    witness: Option<Arc<dyn Witness>>,
}

/// One acknowledgement: the worker's store handle, its subscription, and the token that names the delivery of the job.
struct Ack {
    session: Arc<Session>,
    reader: Arc<Reader>,
    token: Token,
}

pub(super) enum Verdict {
    Stored,
    /// Nothing of the transaction is stored.
    Refused,
    /// The disk has failed, and the transaction may or may not be stored.
    Unknown(crate::error::Error),
}

/// Returns the subscription of a write's first acknowledgement, if all its acknowledgements are by workers of one group. Only such a write
/// can take part in a group commit. The `instance` distinguishes a topic from a re-created one of the same name.
pub(crate) fn only_worker(write: &Write) -> Option<&Reader> {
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
pub(crate) fn store_together(
    groups: &Groups,
    session: &Arc<Session>,
    worker: &Reader,
    write: &Write,
    batch: WriteBatch,
    witness: Option<Arc<dyn Witness>>,
    _permit: &Permit<'_>,
) -> Result<Option<WriteBatch>> {
    let topic = groups.catalog.topic_of(worker)?;
    let handle = groups.of_member(session, &topic, worker)?;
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
    let verdict = handle
        .slot
        .transactions
        .submit(&mut waiting, |all| lead(&handle, all));
    match verdict.map_err(outcome_unknown)? {
        Verdict::Stored => Ok(Some(waiting.batch)),
        Verdict::Refused => Ok(None),
        Verdict::Unknown(error) => Err(outcome_unknown(error)),
    }
}

/// Stores `all` as one atomic write. If one is refused, the write is built again without it.
fn lead(handle: &GroupHandle<'_>, mut all: Vec<Queued<Waiting, Verdict>>) {
    let stored = handle.stored();
    let mut locked = handle.lock();
    // Entering the group ends the time limits that have passed, which changes jobs. So all transactions enter before any notes are
    // computed.
    refuse_unless(&mut all, |waiting| enter(&mut locked, waiting).is_ok());
    let Some(group) = locked.in_memory() else {
        return refuse_unless(&mut all, |_| false);
    };
    loop {
        let mut finishing = Finishing::default();
        refuse_unless(&mut all, |waiting| {
            add_commits(stored, group, waiting, &mut finishing)
        });
        if all.is_empty() {
            return;
        }
        let mut batches: Vec<_> = all
            .iter_mut()
            .map(|queued| &mut queued.write.batch)
            .collect();
        let manager = handle.groups.context.manager();
        let Err(refusal) = manager.write_together(&mut batches) else {
            group.complete(stored, &finishing);
            return all
                .into_iter()
                .for_each(|queued| queued.end(Verdict::Stored));
        };
        // After a disk failure the write may still have been stored, so no transaction may be refused and then repeated by its caller.
        if refusal.error.kind() == ErrorKind::KafkaStorage && manager.health().check().is_err() {
            let unknown = || Verdict::Unknown(refusal.error.clone());
            return all.into_iter().for_each(|queued| queued.end(unknown()));
        }
        // `at` names the batch that has caused the error. Without it, all transactions are refused.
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

/// Loads and updates the group, and adds the transaction's workers as its members.
fn enter(locked: &mut LockedGroup<'_>, waiting: &Waiting) -> Result<()> {
    let mut acks = waiting.acks.iter();
    acks.try_for_each(|ack| locked.enter(&ack.session, &ack.reader).map(drop))
}

/// Adds a transaction's jobs to `finishing`, which has those of the earlier transactions, and appends commits to its batch that finish
/// both. Returns false, and leaves `finishing` unchanged, if the transaction must be refused: for example, if its worker no longer holds a
/// job, or an earlier transaction acknowledges it too.
fn add_commits(
    stored: StoredGroup<'_>,
    group: &Group,
    waiting: &mut Waiting,
    finishing: &mut Finishing,
) -> bool {
    let tokens = || waiting.acks.iter().map(|ack| ack.token);
    if tokens()
        .any(|token| group.token_state(token) != TokenState::Held || finishing.contains(token))
    {
        return false;
    }
    let extended = finishing.extended_by(tokens());
    // An earlier round may have added commits that include a refused transaction.
    waiting.batch.truncate(waiting.own_items);
    if group
        .prepare(stored, &extended, &mut waiting.batch)
        .is_err()
    {
        return false;
    }
    if let Some(witness) = &waiting.witness {
        waiting.batch.set_witness(Arc::clone(witness));
    }
    finishing.merge(extended);
    true
}
