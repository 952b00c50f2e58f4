//! Puts records into logs, for a program's writes and for the store's own.
//!
//! The records for one topic are a `Target`, which consists of `Chunk`s: one for each batch. This part knows nothing of groups,
//! conditions or *timers*, the sends for later. A transaction adds those to the same atomic write.
//!
//! A *session* is the caller's store handle. It may *defer* its syncs, so that its sends return before they are durable.

mod batches;

use std::cell::RefCell;
use std::sync::Arc;

use crate::error::{Error, ErrorKind, Result, SpaceBound};
use crate::format::builder::BatchBuilder;
use crate::log::{AppendOptions, Witness, WriteDurability};
use crate::manager::WriteBatch;
use crate::store::Message;
use crate::store::owner::admission::{Permit, Proposal, admit};
use crate::store::owner::context::Context;
use crate::store::owner::sessions::Session;
use crate::store::owner::space::{Author, Effect};
use crate::store::owner::topics::Topic;
use crate::store::owner::upkeep::Upkeep;
use crate::store::protocol::outcome_unknown;
use crate::types::Offset;

pub(crate) use batches::{Chunk, Target, chunks_of};

/// A thread keeps its builder for the next send, unless a large one has made it grow beyond this.
const KEPT_BUILDER_BYTES: usize = 256 << 10;

thread_local! {
    static BUILDER: RefCell<BatchBuilder> = RefCell::default();
}

pub(crate) struct Sends {
    context: Arc<Context>,
    upkeep: Arc<Upkeep>,
}

impl Sends {
    pub(crate) fn new(context: &Arc<Context>, upkeep: &Arc<Upkeep>) -> Self {
        Self {
            context: Arc::clone(context),
            upkeep: Arc::clone(upkeep),
        }
    }

    /// Appends a write that is a single batch, and so is atomic without the write-ahead journal. Returns its first offset.
    ///
    /// The `witness` records the offsets just before the append, so that a call that is repeated after a lost reply is not stored twice.
    pub(crate) fn append(
        &self,
        topic: &Topic,
        chunk: &Chunk<'_>,
        durability: WriteDurability,
        witness: Option<&dyn Witness>,
        permit: &Permit<'_>,
    ) -> Result<Offset> {
        let log = &topic.logs()[chunk.log_index];
        let mut builder = BUILDER.try_with(RefCell::take).unwrap_or_default();
        let options = AppendOptions {
            durability,
            ..AppendOptions::default()
        };
        builder.clear();
        chunk.fill(&mut builder, log.now())?;
        let mut context = permit.append_context(&options, witness);
        context.caller_syncs = true;
        let done = log
            .append_records(&mut builder, log.now(), context)
            .map_err(unless_stored)?;
        if builder.capacity_bytes() <= KEPT_BUILDER_BYTES {
            let _ = BUILDER.try_with(|kept| kept.replace(builder));
        }
        let end = done.last_offset.next();
        let synced = (durability == WriteDurability::Synced).then(|| log.flush_appended(end));
        // After a failed sync the records are in the log too, and must become durable and visible like deferred ones.
        if !matches!(synced, Some(Ok(()))) {
            topic.note_deferred(chunk.log_index, end);
            self.upkeep.sync_soon(log, Some(topic.signal()));
        }
        // The caller reports only a successful write to `note_stored`.
        if matches!(synced, Some(Err(_))) {
            topic
                .signal()
                .key_waiters()
                .wake_keys(chunk.keys_with_values());
        }
        synced
            .transpose()
            .map(|_| done.first_offset)
            .map_err(outcome_unknown)
    }

    /// A write that the store makes by itself, for its timers. Durably stores all records or none. It frees space, but does not
    /// wait for any.
    pub(crate) fn store_own(
        &self,
        sends: &[(Arc<Topic>, Vec<&Message>)],
        author: Author,
    ) -> Result<()> {
        let manager = self.context.manager();
        let mut targets = Vec::new();
        for (topic, records) in sends.iter().filter(|(_, records)| !records.is_empty()) {
            let records = records.iter().copied().enumerate();
            targets.push(Target::new(
                Arc::clone(topic),
                records,
                WriteDurability::Synced,
            )?);
        }
        let proposal = Proposal {
            author,
            additions: targets.iter().map(Target::addition).collect(),
            effect: Effect::adding(targets.iter().map(Target::bytes).sum()),
            is_atomic: true,
        };
        let permit = admit(manager, &proposal)?;
        let stored = permit.write(manager, &mut self.new_batch(&targets)?);
        stored.map_err(|error| self.at_limit(unless_stored(error)))?;
        self.note_stored(&targets);
        Ok(())
    }

    /// An atomic write with an item for each batch of the `targets`.
    pub(crate) fn new_batch(&self, targets: &[Target<'_>]) -> Result<WriteBatch> {
        let mut batch = WriteBatch::new();
        let now = self.context.now();
        for (log, chunk) in chunks_of(targets) {
            chunk.fill(batch.append(log), now)?;
        }
        Ok(batch)
    }

    /// Wakes the readers of a stored write, and whoever waits for the space that it frees.
    pub(crate) fn note_stored(&self, targets: &[Target<'_>]) {
        for target in targets {
            let signal = target.topic.signal();
            self.upkeep.wake_for_send(signal);
            let keys = target.chunks.iter().flat_map(Chunk::keys_with_values);
            signal.key_waiters().wake_keys(keys);
        }
        if targets.iter().any(|target| target.only_deletes) {
            self.upkeep.space_changed();
        }
        if self
            .upkeep
            .note_written(targets.iter().map(Target::bytes).sum())
        {
            self.context.manager().checkpoint_soon();
        }
    }

    /// Corrects the kind of a refusal. NO_SPACE is for a full disk, but a manager also returns it for an index file at the limit.
    pub(crate) fn at_limit(&self, error: Error) -> Error {
        if error.is_no_space() && !error.is_io() {
            Error::new(ErrorKind::LogFull, error.message())
                .in_file(self.context.dir())
                .at_bound(SpaceBound::Directory)
        } else {
            error
        }
    }
}

/// How a session's plain sends are stored.
pub(crate) fn durability_of(session: &Session) -> WriteDurability {
    if session.defers_sync() {
        WriteDurability::PageCache
    } else {
        WriteDurability::Synced
    }
}

/// Fails unless a send of `record` to the topic can succeed, given space.
pub(crate) fn check_sendable(topic: Arc<Topic>, record: &Message) -> Result<()> {
    check_not_own(&topic)?;
    let target = Target::new(topic, [(0, record)].into_iter(), WriteDurability::Synced)?;
    target.topic.check_fits(target.bytes())
}

/// Fails if a program must not send to the topic.
pub(crate) fn check_not_own(topic: &Topic) -> Result<()> {
    if topic.is_for_timers() {
        let text = format!(
            "{} is internal to the store; send to one of your topics",
            topic.name()
        );
        return Err(Error::new(ErrorKind::InvalidTopic, text));
    }
    Ok(())
}

/// Turns the I/O error of a write into "outcome unknown". Only after such an error may the records of a failed write remain.
pub(crate) fn unless_stored(error: Error) -> Error {
    if error.kind() == ErrorKind::KafkaStorage {
        outcome_unknown(error)
    } else {
        error
    }
}
