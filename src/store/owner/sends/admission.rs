//! Admits a write under the store's bounds and the limits of its topics, by its *kind*: whether it adds data or *settles*.
//!
//! The write's records for one topic are a *target*. A *claim* sets space aside under a topic's limit until the write has ended.

use super::Target;
use crate::error::{ErrorKind, Result};
use crate::io::{Margin, Rank, Request};
use crate::log::{Admitted, Losses};
use crate::manager::Manager;
use crate::store::owner::space::{WriteKind, queued_bytes};
use crate::store::owner::topics::{Claim, TopicWrite};

/// What the commits of a transaction and the description of its parts in the journal usually take at most.
const COMMIT_BYTES: u64 = 4 << 10;

/// The kind of a write under each bound. A transaction may free a job in the store, and yet add data to the topic of its result.
pub(crate) struct Kinds {
    pub(crate) in_store: WriteKind,
    /// For each target.
    pub(crate) in_topics: Vec<WriteKind>,
}

/// The right to store a write.
pub(crate) struct Admission<'t> {
    pub(crate) admitted: Admitted,
    _claims: Vec<Claim<'t>>,
}

fn topic_write(target: &Target<'_>, kind: WriteKind) -> TopicWrite {
    TopicWrite {
        bytes: target.bytes(),
        kind,
        only_deletes: target.only_deletes,
    }
}

/// What a write of this `kind` leaves to the handlers. New timers leave as much as a queue, for the sends that they will make.
fn margin_for(manager: &Manager, targets: &[Target<'_>], kind: WriteKind) -> Margin {
    let own_bytes = |Target { topic, .. }: &Target<'_>| match targets {
        [_] if topic.is_for_timers() => topic.bytes(),
        _ => queued_bytes(topic.logs()),
    };
    kind.margin(manager, targets.iter().map(own_bytes).max().unwrap_or(0))
}

/// Admits a write that fits even if it frees nothing, and for which nothing must be freed. Only other writes need a closer look.
pub(crate) fn admit_at_once<'t>(
    manager: &Manager,
    targets: &'t [Target<'_>],
    kind: WriteKind,
) -> Option<Admission<'t>> {
    // An atomic write also has a copy in the journal.
    let bytes = 2 * targets.iter().map(Target::bytes).sum::<u64>() + COMMIT_BYTES;
    let space = manager.space();
    let request = || Request::of(bytes).leaving(margin_for(manager, targets, kind));
    if !space.is_ample(bytes) && space.refusing(&request(), 0).is_some() {
        return None;
    }
    let claims = targets
        .iter()
        .map(|target| target.topic.try_claim_space(topic_write(target, kind)));
    Some(Admission {
        admitted: Admitted::default(),
        _claims: claims.collect::<Option<_>>()?,
    })
}

/// Admits a write after freeing what it needs. Fails with LOG_FULL or NO_SPACE.
pub(crate) fn admit<'t>(
    manager: &Manager,
    targets: &'t [Target<'_>],
    kinds: &Kinds,
    is_atomic: bool,
) -> Result<Admission<'t>> {
    let claim = |deletes: bool| {
        let all = targets.iter().zip(&kinds.in_topics);
        all.filter(|(target, _)| target.topic.config().deletes_when_full() == deletes)
            .map(|(target, kind)| {
                target
                    .topic
                    .claim_space(manager, topic_write(target, *kind))
            })
            .collect::<Result<Vec<_>>>()
    };
    // The limits that may refuse the write come before those that delete records for it.
    let mut claims = claim(false)?;
    let losses = Losses::default();
    leave_margin(manager, targets, kinds.in_store, is_atomic, &losses)?;
    claims.extend(claim(true)?);
    Ok(Admission {
        admitted: Admitted {
            rank: kinds
                .in_store
                .rank(targets.iter().all(|target| target.only_deletes)),
            has_losses: losses.has_any(),
        },
        _claims: claims,
    })
}

/// Frees space for a write and its margin. The write itself then finds out whether it fits, as its exact size is not known before.
fn leave_margin(
    manager: &Manager,
    targets: &[Target<'_>],
    kind: WriteKind,
    is_atomic: bool,
    losses: &Losses,
) -> Result<()> {
    let bytes = targets.iter().map(Target::bytes).sum();
    let Some(first) = targets.first().filter(|_| !manager.space().is_ample(bytes)) else {
        return Ok(());
    };
    let log = first.topic.first_log();
    let request = Request {
        rolls: targets.iter().map(Target::log_count).sum(),
        unknown: if is_atomic {
            bytes + COMMIT_BYTES
        } else {
            log.headroom_added_by(bytes)
        },
        ..Request::of(bytes)
    };
    let mut margin = margin_for(manager, targets, kind);
    while margin != Margin::default() {
        let refusal = match log.free_dir_space(request.leaving(margin), losses) {
            // It may be smaller once it is compressed.
            Err(e) if e.kind() != ErrorKind::RecordListTooLarge => e,
            _ => break,
        };
        // The attempt may have compacted the queues, and then a smaller margin is enough.
        let before = std::mem::replace(&mut margin, margin_for(manager, targets, kind));
        if margin.whole >= before.whole && margin.half >= before.half {
            return Err(refusal);
        }
    }
    let is_ring = |target: &&Target<'_>| target.topic.config().deletes_when_full();
    let must_delete = |ring: &Target<'_>| {
        ring.topic
            .try_claim_space(topic_write(ring, kind))
            .is_none()
    };
    // What a ring deletes at its own limit makes no space for the other topics' records.
    if kind.rank(false) == Rank::Plain
        && !targets.iter().all(|target| is_ring(&target))
        && targets.iter().filter(is_ring).any(must_delete)
    {
        let journal = log.dir_health().journal().request_for(request.unknown);
        let whole = Request {
            bytes: bytes + journal.bytes,
            unknown: 0,
            ..journal
        };
        log.free_dir_space(
            Request {
                rolls: request.rolls,
                ..whole
            },
            losses,
        )?;
        losses.note();
    }
    Ok(())
}
