//! Decides which unique sends are *absorbed*: not stored, because a job of their key is still to start in every group.
//!
//! The guarantee is that a job of the key starts after the write. Storing the send always keeps it, so each doubt and each failure
//! to find out counts as "not absorbed". Only the key's latest record is considered, because the jobs of a key start in order.
//!
//! The key index finds the key's latest record, and each group answers under its own lock. No state is stored for this.
//!
//! | Risk | Rule |
//! |---|---|
//! | Two sends of a key both find no job | A write claims the keys that it stores until it is synced |
//! | The job starts before the transaction is visible, and reads old data | The transaction *pins* the job until it has ended (`owner/topics/pins.rs`). A consumer waits at a pinned job |
//! | Overlapping transactions keep a job pinned for ever | A job that has held a consumer back takes no further pin, so the next send is stored |
//! | A group without members is read for each send | Its slot keeps a copy, which any other holder of the group's lock drops |
//! | A crash or a takeover revives an attempt that had ended, which then finishes the job | A job that has run absorbs a send only once the group's notes are stored, and synced if the send is |
//! | An I/O error loses the absorbing record | Only a deferred send accepts an unsynced one, and its handle tracks that record like its own |
//! | A member in order has read the record ahead | Its group remembers how far it has delivered. A new owner learns that from the next fetch |

use std::collections::BTreeSet;
use std::hash::{BuildHasher, RandomState};
use std::sync::Arc;

use crate::config::TopicKind;
use crate::error::{Error, ErrorKind, Result};
use crate::log::WriteDurability;
use crate::store::Message;
use crate::store::owner::claims::{Claim, Claims};
use crate::store::owner::groups::Groups;
use crate::store::owner::read::MaxAge;
use crate::store::owner::topics::{Catalog, Pin, Topic, dead_letter_origin};
use crate::types::Offset;

pub(crate) struct Uniques {
    catalog: Arc<Catalog>,
    groups: Arc<Groups>,
    hasher: RandomState,
    /// Locks on the hashes of topics and keys. Of two concurrent sends of a key, the second thus finds the job of the first.
    claims: Claims<u64>,
}

/// One record of a write.
pub(crate) struct Outgoing<'a> {
    pub(crate) topic: &'a Topic,
    pub(crate) record: &'a Message,
    pub(crate) is_unique: bool,
}

/// The record of a job that absorbs a send.
#[derive(Clone, Copy)]
pub(crate) struct Absorber {
    pub(crate) log_index: usize,
    pub(crate) offset: Offset,
}

/// It must be kept until the write has ended.
pub(crate) struct Decision<'a> {
    /// The indexes of the records to omit.
    pub(crate) absorbed: BTreeSet<usize>,
    /// The stored jobs that absorb them. A record of the same write can absorb one too.
    pub(crate) absorbers: Vec<Absorber>,
    _pins: Vec<Pin<'a>>,
    _claim: Claim<'a, u64>,
}

/// Fails unless `record` can be a unique send to the topic.
pub(crate) fn check_unique(topic: &Topic, record: &Message) -> Result<()> {
    let name = topic.name();
    if let Some(kind) = topic.kind().filter(|kind| *kind != TopicKind::Queue) {
        return Err(Error::invalid_argument(format!(
            "topic {name} is a {kind}, and only a queue takes unique sends; use a plain send"
        )));
    }
    if record.key.is_none() {
        let text = format!("a unique send to topic {name} has no key; give it one");
        return Err(Error::new(ErrorKind::InvalidArgument, text));
    }
    Ok(())
}

/// Whether the topic's jobs are sure to start. A job under `max_age` may expire first, and a dead letter waits for an operator.
fn can_absorb(topic: &Topic) -> bool {
    topic.kind() == Some(TopicKind::Queue)
        && MaxAge::length_ms(topic.first_log()).is_none()
        && dead_letter_origin(topic.name()).is_none()
}

impl Uniques {
    pub(crate) fn new(catalog: &Arc<Catalog>, groups: &Arc<Groups>) -> Self {
        Self {
            catalog: Arc::clone(catalog),
            groups: Arc::clone(groups),
            hasher: RandomState::new(),
            claims: Claims::default(),
        }
    }

    /// Decides for the `records` of one write, in their order. The caller holds no group's lock.
    ///
    /// `stores_data` says that the write also stores something that the jobs must see. The absorbing jobs are then pinned, so that
    /// they do not start until the decision is dropped.
    pub(crate) fn decide<'a>(
        &'a self,
        records: &[Outgoing<'a>],
        durability: WriteDurability,
        stores_data: bool,
    ) -> Decision<'a> {
        let mut absorbed = BTreeSet::new();
        let mut sent = BTreeSet::new();
        let mut undecided = Vec::new();
        for (index, one) in records.iter().enumerate() {
            let Some(key) = one.record.key.as_deref() else {
                continue;
            };
            let name = one.topic.name();
            let is_first = sent.insert((name, key));
            if !one.is_unique || !can_absorb(one.topic) {
                continue;
            }
            if is_first {
                undecided.push((index, key, self.hasher.hash_one((name, key))));
            } else {
                absorbed.insert(index);
            }
        }
        let hashes = undecided.iter().map(|(.., hash)| *hash);
        let mut claim = self.claims.all(hashes.collect());
        let (mut absorbers, mut pins) = (Vec::new(), Vec::new());
        for (index, key, hash) in undecided {
            let found = self.absorber(records[index].topic, key, durability, stores_data);
            if let Ok(Some((job, pin))) = found {
                absorbed.insert(index);
                absorbers.push(job);
                pins.extend(pin);
                // Other writes of this key can then share the sync.
                claim.release(&hash);
            }
        }
        Decision {
            absorbed,
            absorbers,
            _pins: pins,
            _claim: claim,
        }
    }

    fn absorber<'a>(
        &self,
        topic: &'a Topic,
        key: &[u8],
        durability: WriteDurability,
        needs_pin: bool,
    ) -> Result<Option<(Absorber, Option<Pin<'a>>)>> {
        let index = topic.key_index();
        let Some(hit) = index.latest(key)? else {
            return Ok(None);
        };
        let (log_index, offset) = (hit.lane(), hit.offset);
        let (job, log) = (Absorber { log_index, offset }, &topic.logs()[log_index]);
        let as_durable_below = if durability == WriteDurability::Synced {
            log.published().durable_offset()
        } else {
            topic.returned_below(log_index)
        };
        let pin = needs_pin
            .then(|| Pin::new(topic, log_index, offset))
            .flatten();
        // A group can be behind a record that compaction has removed, if it is new or was reset.
        let absorbs = pin.is_some() == needs_pin
            && (log.start_offset()..as_durable_below).contains(&offset)
            && self.is_to_start(topic, job, durability)?
            && index.has_record(key, &hit);
        Ok(absorbs.then_some((job, pin)))
    }

    /// Whether the job is waiting or delayed in every group. A queue without groups keeps it for the first.
    fn is_to_start(
        &self,
        topic: &Topic,
        job: Absorber,
        durability: WriteDurability,
    ) -> Result<bool> {
        for name in self.catalog.groups().all(&topic.logs()[job.log_index])? {
            let group = self.groups.named(topic, &name);
            if !group.will_start(job.log_index, job.offset, durability)? {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
