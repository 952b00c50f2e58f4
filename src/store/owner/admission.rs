//! The one place that admits a write under the store's bounds and the limits of its topics. [`space`](super::space) has the rules.
//!
//! A writer describes its write as a [`Proposal`], and gets a [`Permit`] or a refusal that names its bound. Only a permit stores
//! records. Finding what a write frees takes reads, so a writer first tries [`admit_at_once`].

use crate::config::TopicKind;
use crate::error::{ErrorKind, Result};
use crate::io::{Promise, Rank, Request};
use crate::log::{Admitted, AppendContext, AppendOptions, Losses, Witness};
use crate::manager::{Manager, WriteBatch};
use crate::store::owner::space::{Author, Backlog, Effect, WriteKind, queued_bytes, share};
use crate::store::owner::topics::{Claim, Topic, TopicWrite};

/// What the commits of a transaction and the description of its parts in the journal usually take at most.
const COMMIT_BYTES: u64 = 4 << 10;

/// The records of a write in one topic.
#[derive(Clone, Copy)]
pub(crate) struct Addition<'t> {
    pub(crate) topic: &'t Topic,
    pub(crate) bytes: u64,
    pub(crate) batches: usize,
    /// Whether it only deletes keys from a table.
    pub(crate) only_deletes: bool,
    /// A transaction may free a job in the store, and yet add data to the topic of its result.
    pub(crate) effect: Effect,
    /// For a handler, the jobs ahead of its output. For a dead letter, the queue that it comes from. `None` assumes the worst.
    pub(crate) backlog: Option<Backlog>,
}

impl<'t> Addition<'t> {
    /// One batch that frees nothing.
    pub(crate) fn new(topic: &'t Topic, bytes: u64) -> Self {
        Self {
            topic,
            bytes,
            batches: 1,
            only_deletes: false,
            effect: Effect::adding(bytes),
            backlog: None,
        }
    }

    fn backlog(&self, author: Author) -> Backlog {
        self.backlog.unwrap_or_else(|| match author {
            Author::Handler
                if self.topic.kind() == Some(TopicKind::Queue) || self.topic.is_for_timers() =>
            {
                Backlog::LARGEST
            }
            _ => Backlog::of(queued_bytes(self.topic.logs())),
        })
    }

    pub(crate) fn in_topic(&self, author: Author) -> TopicWrite {
        let backlog = self.backlog.filter(|_| author == Author::Handler);
        TopicWrite {
            bytes: self.bytes,
            kind: WriteKind::of(author, self.effect),
            backlog: backlog.unwrap_or(Backlog::LARGEST),
            only_deletes: self.only_deletes,
        }
    }

    fn is_ring(&self) -> bool {
        self.topic.config().deletes_when_full()
    }
}

pub(crate) struct Proposal<'t> {
    pub(crate) author: Author,
    pub(crate) additions: Vec<Addition<'t>>,
    /// In the whole store.
    pub(crate) effect: Effect,
    pub(crate) is_atomic: bool,
}

impl Proposal<'_> {
    /// Its kind in the store.
    pub(crate) fn kind(&self) -> WriteKind {
        match self.author {
            Author::Timer => WriteKind::Settles,
            // Another group may have the same job dead, and then nothing has expired yet. So moves return their space one by one.
            Author::Mover if self.effect.freed >= self.effect.added => WriteKind::SettlesLater,
            // A letter that frees its job is like a transaction that enlarges one. It keeps the later jobs of its group running.
            Author::Mover if self.effect.freed > 0 => WriteKind::Handles,
            author => WriteKind::of(author, self.effect),
        }
    }

    pub(crate) fn bytes(&self) -> u64 {
        self.additions.iter().map(|addition| addition.bytes).sum()
    }

    /// What must fit in the store, and the line that it must keep to.
    pub(crate) fn request(&self, manager: &Manager) -> Request {
        let mut request = line(
            manager,
            self.author,
            self.kind(),
            self.additions.iter().copied(),
        );
        request.bytes = self.bytes();
        if self.is_atomic {
            request.unknown = journal_copy(request.bytes);
        }
        for Addition {
            topic,
            bytes,
            batches,
            ..
        } in &self.additions
        {
            request.rolls += topic.logs().len().min(*batches) as u64;
            if !self.is_atomic {
                request.unknown += topic.first_log().headroom_added_by(*bytes);
            }
        }
        if self.author == Author::Mover {
            // Only what a letter adds to its job must keep to the line.
            request.bytes = self.effect.added.saturating_sub(self.effect.freed);
            request.can_wait &= self.effect.freed == 0;
        }
        request
    }
}

/// The right to store a write. It holds the write's space under each bound until it is dropped.
pub(crate) struct Permit<'t> {
    admitted: Admitted,
    _promise: Promise<'t>,
    _claims: Vec<Claim<'t>>,
}

impl Permit<'_> {
    /// The context of a plain append.
    pub(crate) fn append_context<'a>(
        &self,
        options: &'a AppendOptions,
        witness: Option<&'a dyn Witness>,
    ) -> AppendContext<'a> {
        let mut context = AppendContext::new(options);
        context.witness = witness;
        context.admitted = Some(self.admitted);
        context
    }

    /// Stores an atomic write.
    pub(crate) fn write(&self, manager: &Manager, batch: &mut WriteBatch) -> Result<()> {
        batch.set_admitted(self.admitted);
        manager.write(batch)
    }
}

fn journal_copy(bytes: u64) -> u64 {
    bytes + COMMIT_BYTES
}

/// A request without bytes, for the highest line of the `additions`.
fn line<'t>(
    manager: &Manager,
    author: Author,
    kind: WriteKind,
    additions: impl Iterator<Item = Addition<'t>>,
) -> Request {
    let share = share(manager);
    let mut request = Request {
        rank: kind.rank(false),
        ..Request::default()
    };
    for addition in additions {
        let backlog = addition.backlog(author);
        request.margin = request.margin.max(kind.margin(backlog, share));
        request.can_wait |= kind.can_wait_for(backlog);
    }
    request
}

/// Admits a write that fits even if it frees nothing, and for which nothing must be freed.
pub(crate) fn admit_at_once<'t>(
    manager: &'t Manager,
    author: Author,
    additions: impl Iterator<Item = Addition<'t>> + Clone,
) -> Option<Permit<'t>> {
    let own_bytes = additions.clone().map(|addition| addition.bytes).sum();
    let space = manager.space();
    let promise = space.promise(own_bytes);
    let bytes = promise.earlier + own_bytes + journal_copy(own_bytes);
    if !space.is_ample(bytes) {
        let kind = WriteKind::of(author, Effect::adding(own_bytes));
        let margin = line(manager, author, kind, additions.clone()).margin;
        if space
            .refusing(&Request::of(bytes).leaving(margin), 0)
            .is_some()
        {
            return None;
        }
    }
    let claims =
        additions.map(|addition| addition.topic.try_claim_space(addition.in_topic(author)));
    Some(Permit {
        admitted: Admitted::default(),
        _promise: promise,
        _claims: claims.collect::<Option<_>>()?,
    })
}

/// Admits a write after freeing what it needs. Fails with LOG_FULL or NO_SPACE.
pub(crate) fn admit<'t>(manager: &'t Manager, write: &Proposal<'t>) -> Result<Permit<'t>> {
    let claim = |addition: &Addition<'t>| {
        addition
            .topic
            .claim_space(manager, addition.in_topic(write.author))
    };
    // The limits that may refuse the write come before those that delete records for it.
    let (rings, others): (Vec<_>, Vec<_>) = write
        .additions
        .iter()
        .partition(|addition| addition.is_ring());
    let mut claims = others.iter().map(claim).collect::<Result<Vec<_>>>()?;
    let losses = Losses::default();
    let promise = keep_to_line(manager, write, &losses)?;
    let must_delete = |ring: &Addition<'_>| {
        ring.topic
            .try_claim_space(ring.in_topic(write.author))
            .is_none()
    };
    // What a ring deletes at its own limit makes no space for the other topics' records, so those must be certain to fit.
    if let Some(other) = others.first()
        && !write.kind().settles()
        && !manager.space().is_ample(write.bytes())
        && rings.iter().any(must_delete)
    {
        let own = write.request(manager);
        let mut whole = manager.health().journal().request_for(own.unknown);
        whole.bytes += own.bytes;
        whole.rolls = own.rolls;
        whole.rank = own.rank;
        other.topic.first_log().free_dir_space(whole, &losses)?;
        losses.note();
    }
    for ring in &rings {
        claims.push(claim(ring)?);
    }
    let rank = match write.author {
        Author::Mover if write.effect.freed > 0 => Rank::Settle { loan: 0 },
        _ => write
            .kind()
            .rank(write.additions.iter().all(|addition| addition.only_deletes)),
    };
    Ok(Permit {
        admitted: Admitted {
            rank,
            has_losses: losses.has_any(),
        },
        _promise: promise,
        _claims: claims,
    })
}

/// Frees the space for a write above its line. Without a line, the write itself finds out whether it fits, as its exact size is not
/// known before. A letter is always checked here, because it is stored with a higher rank.
fn keep_to_line<'t>(
    manager: &'t Manager,
    write: &Proposal<'_>,
    losses: &Losses,
) -> Result<Promise<'t>> {
    let space = manager.space();
    loop {
        let earlier = space.promised();
        if space.is_ample(earlier + write.bytes()) {
            break;
        }
        let mut request = write.request(manager);
        if request.margin == 0 && write.author != Author::Mover {
            break;
        }
        // Concurrent writes must not pass the line together.
        request.bytes += earlier.min(request.margin);
        match write.additions[0]
            .topic
            .first_log()
            .free_dir_space(request, losses)
        {
            Ok(()) if space.promised() > earlier && earlier < request.margin => {}
            // It may be smaller once it is compressed.
            Err(e)
                if e.kind() == ErrorKind::RecordListTooLarge && write.author != Author::Mover =>
            {
                break;
            }
            // The attempt has compacted the queues, so the line is lower.
            Err(e) if e.lacks_space() && write.request(manager).margin < request.margin => {}
            outcome => break outcome?,
        }
    }
    Ok(space.promise(write.bytes()))
}
