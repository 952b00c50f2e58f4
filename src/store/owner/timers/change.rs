//! Turns the timers that a transaction sets or cancels into records of the timers' topic, which its atomic write then includes.
//!
//! A timer is a send for later. Its record has the target topic and the id as its key, so a later record replaces or deletes it.
//! A *schedule* is a timer that repeats. A *claim* locks the ids of timers, so that they neither fire nor change during the write.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;

use super::due::TimerHash;
use super::index::TimerReader;
use super::largest::hold_for;
use super::pending::{PendingTimer, timer_record};
use super::{LIMIT_PER_RECORD_BYTE, TimerLog, Timers};
use crate::config::{ConfigSet, TopicKind};
use crate::error::{Error, ErrorKind, Result};
use crate::format::timer::{self, TOPIC};
use crate::io::Hold;
use crate::store::owner::claims::Claim;
use crate::store::owner::sends::check_sendable;
use crate::store::owner::space::{BATCH_OVERHEAD, Effect, added_bytes};
use crate::store::owner::topics::{ANY_RECORD_BYTES, Topic, ensure_own_topic};
use crate::store::owner::unique::check_unique;
use crate::store::protocol::{TimerAction, TimerChange, random_id};
use crate::store::{Message, When};

const ID_BYTES_MAX: usize = 512;

/// What a write adds to the timers' topic. Nobody else changes those timers until it is dropped.
pub(crate) struct Prepared<'a> {
    pub(crate) topic: Arc<Topic>,
    pub(crate) records: Vec<Message>,
    pub(crate) effect: Effect,
    timers: &'a Timers,
    /// The space to fire these timers, if one is larger than all that are pending. The write must fit beside it.
    firing: Option<Hold>,
    _claim: Claim<'a, TimerHash>,
}

impl Prepared<'_> {
    /// Must follow the write. The index takes over the space that was held for its timers.
    pub(crate) fn finish(&self) {
        if self.firing.is_some()
            && let Ok(Some(timer_log)) = self.timers.log()
        {
            // After a failure the next use of the index does that.
            drop(timer_log.index());
        }
    }
}

impl Timers {
    /// Returns `None` if there is nothing to store. Fails with KEY_MISMATCH if a timer is not as the caller has found it.
    pub(crate) fn prepare(&self, changes: &[TimerChange]) -> Result<Option<Prepared<'_>>> {
        if changes.is_empty() {
            return Ok(None);
        }
        let now_ms = self.context.now().0;
        let mut sets_any = false;
        for change in changes {
            change.id.as_deref().map_or(Ok(()), check_id)?;
            if let Some((when, record)) = change.action.send() {
                check_send(self, change, when, record)?;
                // An invalid time must fail before the topic is created.
                self.calendar.first(when, now_ms)?;
                sets_any = true;
            }
        }
        let timer_log = match self.log()? {
            Some(timer_log) => timer_log,
            None if sets_any => create(self)?,
            None => {
                let mut all = changes.iter();
                return all
                    .try_for_each(|change| check_found(change, None))
                    .map(|()| None);
            }
        };
        let mut keys = Vec::with_capacity(changes.len());
        for change in changes {
            keys.push(match &change.id {
                Some(id) => timer::write_key(&change.topic, id),
                None => timer::write_key(&change.topic, &new_id()?),
            });
        }
        let claim = self
            .claims
            .all(keys.iter().map(|key| self.hash(key)).collect());
        let mut records = Vec::new();
        let mut effect = Effect::default();
        for (change, key) in changes.iter().zip(keys) {
            // A send without an id does not wait for the index to load.
            let earlier = match &change.id {
                Some(id) => TimerReader::new(&timer_log).find(&change.topic, id)?,
                None => None,
            };
            let earlier_bytes = earlier.as_ref().map_or(0, |timer| {
                added_bytes(&timer.with_times(timer.timing.due_ms, None))
            });
            if let Some(record) = record_for(&timer_log, change, key, earlier)? {
                // The tombstone of a timer is not kept.
                effect.added += record.value.as_ref().map_or(0, |_| added_bytes(&record));
                effect.freed += earlier_bytes;
                records.push(record);
            }
        }
        effect.added += u64::from(effect.added > effect.freed) * BATCH_OVERHEAD;
        let largest = records.iter().map(added_bytes).max().unwrap_or(0);
        let unheld = largest.saturating_sub(self.held_firing.lock().bytes());
        Ok(Some(Prepared {
            topic: timer_log.topic,
            records,
            effect,
            timers: self,
            firing: hold_for(self.context.manager().space(), unheld),
            _claim: claim,
        }))
    }
}

/// The record that makes a change to the timer `earlier`, or `None` if that is already as it should be.
fn record_for(
    timer_log: &TimerLog<'_>,
    change: &TimerChange,
    key: Vec<u8>,
    earlier: Option<PendingTimer>,
) -> Result<Option<Message>> {
    check_found(change, earlier.as_ref())?;
    let (when, record) = match &change.action {
        TimerAction::Keep => return Ok(None),
        TimerAction::Cancel => return Ok(earlier.map(|_| Message::tombstone(key))),
        TimerAction::Set(when, record) | TimerAction::Restart(when, record) => (when, record),
    };
    // A program sets its schedules at each start. That must not move their next time, or frequent restarts would skip them all.
    let continues = when.is_schedule() && matches!(change.action, TimerAction::Set(..));
    let (calendar, now) = (&timer_log.timers.calendar, timer_log.now());
    let Some(mut earlier) = earlier.filter(|earlier| continues && earlier.when == *when) else {
        let due_ms = calendar.first(when, now.wall_ms)?;
        return Ok(Some(timer_record(key, when, due_ms, None, record)));
    };
    let mut send = record.clone();
    let is_unique = timer::take_unique(&mut send.headers);
    if (&earlier.record, earlier.is_unique) == (&send, is_unique) {
        return Ok(None);
    }
    (earlier.record, earlier.is_unique) = (send, is_unique);
    earlier.stored_again(calendar, now).map(Some)
}

/// Fails if the transaction was told whether this id is pending, and that answer is no longer true.
fn check_found(change: &TimerChange, pending: Option<&PendingTimer>) -> Result<()> {
    if change
        .was_pending
        .is_none_or(|was_pending| was_pending == pending.is_some())
    {
        return Ok(());
    }
    let text = format!(
        "the send {} to topic {} was made, set or cancelled after the transaction looked at it",
        change.id.as_deref().unwrap_or_default(),
        change.topic
    );
    Err(Error::new(ErrorKind::KeyMismatch, text))
}

pub(super) fn check_id(id: &str) -> Result<()> {
    if (1..=ID_BYTES_MAX).contains(&id.len()) && !id.contains(char::is_control) {
        return Ok(());
    }
    Err(Error::invalid_argument(format!(
        "invalid id {id:.80?}: use 1 to {ID_BYTES_MAX} bytes without control characters"
    )))
}

fn check_send(timers: &Timers, change: &TimerChange, when: &When, record: &Message) -> Result<()> {
    if when.is_schedule() && change.id.is_none() {
        return Err(Error::invalid_argument(
            "a schedule needs an id, so that the next start does not add it again",
        ));
    }
    if record.timestamp.is_some() {
        return Err(Error::invalid_argument(
            "a send for later gets the time at which it is made as its timestamp; omit the timestamp",
        ));
    }
    if let Some(limit) = timers
        .context
        .limit()
        .filter(|limit| record.bytes() as u64 > limit / LIMIT_PER_RECORD_BYTE)
    {
        let text = format!(
            "a send for later of {} bytes could not be made in a full store; under its limit of {limit}, send at most {}",
            record.bytes(),
            limit / LIMIT_PER_RECORD_BYTE
        );
        return Err(Error::new(ErrorKind::MessageTooLarge, text));
    }
    let topic = timers.catalog.topic(&change.topic)?;
    if timer::is_unique(&record.headers) {
        check_unique(&topic, record)?;
        // The first lookup builds the queue's index, which must not delay the firing of other timers. A firing copes with a failure.
        let _ = (topic.key_index()).latest(record.key.as_deref().unwrap_or_default());
    }
    check_sendable(topic, record)
}

/// 124 random bits, 62 from each half.
fn new_id() -> Result<String> {
    Ok(format!("{:016x}{:016x}", random_id()?, random_id()?))
}

fn create(timers: &Timers) -> Result<TimerLog<'_>> {
    let _no_change = timers.catalog.block_changes();
    let mut set = ConfigSet::topic();
    set.set("max.message.bytes", ANY_RECORD_BYTES)?;
    // Only the index reads tombstones, and it copes without them.
    set.set("delete.retention.ms", "0")?;
    let is_vital = false;
    let topic = ensure_own_topic(&timers.catalog, TOPIC, TopicKind::Table, &set, is_vital)?;
    timers.is_in_use.store(true, SeqCst);
    // This wakes the thread of the periodic work, which starts the thread that fires timers.
    timers.upkeep.ring();
    Ok(TimerLog { timers, topic })
}
