//! Gets, scans and reads of one key: which records a session sees, and the conditions that transactions make of them.

use std::sync::Arc;

use super::catalog::Topic;
use super::read::{MaxAge, visible_end};
use super::{Parts, Session, views};
use crate::error::Result;
use crate::format::batch::BatchHeader;
use crate::format::record::Record;
use crate::keys::{Found, Page, PageSize, Visible};
use crate::log_table::{Expected, KeyCondition};
use crate::store::protocol::{Call, Condition, KeysRequest, Reply};
use crate::store::{Delivery, Position};
use crate::types::{Offset, TimestampMs};

/// The most that one reply holds, beside its last record.
const PAGE_BYTES_MAX: usize = 1 << 20;

impl Found for Delivery {
    const NEEDS_BATCH: bool = false;

    fn copy_of(partition: i32, record: &Record<'_>, _: Option<&BatchHeader>) -> Option<Self> {
        Some(Self::of(partition, record))
    }

    fn bytes(&self) -> usize {
        self.message.bytes()
    }
}

/// What a session sees of a topic in one call.
///
/// That is only durable records, unless it defers syncs. A send that has not returned yet is ignored, but not for a transaction,
/// whose condition would fail because of it. The call syncs what it has seen.
struct Sight<'a> {
    topic: &'a Topic,
    needs_durable: bool,
    is_for_transaction: bool,
    max_age: MaxAge,
}

impl<'a> Sight<'a> {
    fn new(topic: &'a Topic, session: &Session, is_for_transaction: bool) -> Result<Self> {
        topic.logs.iter().try_for_each(|log| topic.refresh(log))?;
        Ok(Self {
            topic,
            needs_durable: !session.defers_sync && !topic.logs[0].is_followed(),
            is_for_transaction,
            max_age: MaxAge::of(&topic.logs[0]),
        })
    }

    fn look<T>(&self, look: impl FnOnce(Visible<'_>) -> Result<T>) -> Result<T> {
        let end = |lane| {
            if self.needs_durable && !self.is_for_transaction {
                self.topic.returned_below(lane)
            } else {
                Offset::MAX
            }
        };
        look(Visible {
            end: &end,
            is_expired: &|time: TimestampMs| self.max_age.has_passed(Some(time.0)),
        })
    }

    fn sync_below(&self, lane: usize, end: Offset) -> Result<()> {
        let log = &self.topic.logs[lane];
        if self.needs_durable && log.published().durable_offset() < end {
            log.flush_appended(end)?;
        }
        Ok(())
    }

    /// Syncs the deferred sends, any of which may have decided the result.
    fn sync_all(&self) -> Result<()> {
        let mut lanes = 0..self.topic.logs.len();
        lanes.try_for_each(|lane| self.sync_below(lane, self.topic.returned_below(lane)))
    }
}

/// Whether a transaction must first wait for its turn with a key.
fn must_wait(
    parts: &Parts,
    session: &Arc<Session>,
    call: Call<'_>,
    name: &str,
    key: &[u8],
) -> bool {
    call.contender
        .is_some_and(|contender| !parts.contention.admit(session, contender, name, key))
}

pub(super) fn get(
    parts: &Parts,
    session: &Arc<Session>,
    call: Call<'_>,
    name: &str,
    key: &[u8],
) -> Result<Reply> {
    if must_wait(parts, session, call, name, key) {
        return Ok(Reply::Empty);
    }
    let topic = parts.catalog.topic(name)?;
    let index = topic.keys()?;
    let sight = Sight::new(&topic, session, call.wants_view)?;
    let (found, latest) = sight.look(|visible| index.get(key, visible))?;
    if let Some(latest) = latest {
        sight.sync_below(latest.lane(), latest.offset.next())?;
    }
    if !call.wants_view {
        return Ok(Reply::Found(found));
    }
    let view = views::after_read(parts, &topic, [topic.lane_of(key)].into_iter())?;
    Ok(Reply::FoundIn { found, view })
}

pub(super) fn execute(
    parts: &Parts,
    session: &Arc<Session>,
    call: Call<'_>,
    name: &str,
    request: &KeysRequest,
) -> Result<Reply> {
    let topic = parts.catalog.topic(name)?;
    let index = topic.keys()?;
    let sight = Sight::new(&topic, session, call.wants_view)?;
    let bounded = |size: &PageSize| PageSize {
        bytes: size.bytes.min(PAGE_BYTES_MAX),
        ..*size
    };
    match request {
        KeysRequest::Scan { range, size } => {
            let page = sight.look(|visible| index.scan(range, bounded(size), visible))?;
            sight.sync_all().map(|()| Reply::Page(page))
        }
        KeysRequest::Count(range) => {
            let count = sight.look(|visible| index.count(range, visible))?;
            sight.sync_all().map(|()| Reply::Count(count))
        }
        KeysRequest::Read { key, .. } if must_wait(parts, session, call, name, key) => {
            Ok(Reply::Empty)
        }
        KeysRequest::Read { key, start, size } => {
            let read = |visible: Visible<'_>| {
                index.read_key(key, *start, bounded(size), visible, call.wants_view)
            };
            let (page, latest): (Page<Delivery>, _) = sight.look(read)?;
            let last = page.records.last();
            let holder = |last: &Delivery| {
                let mut logs = topic.logs.iter();
                logs.position(|log| log.partition().partition == last.partition)
            };
            if let Some((last, lane)) = last.zip(last.and_then(holder)) {
                sight.sync_below(lane, last.offset.next())?;
            }
            if !call.wants_view {
                return Ok(Reply::Page(page));
            }
            let view = views::after_read(parts, &topic, [topic.lane_of(key)].into_iter())?;
            Ok(Reply::PageIn { page, latest, view })
        }
    }
}

/// For each partition, the offset after the last record that the session can receive.
pub(super) fn end_offsets(parts: &Parts, session: &Session, name: &str) -> Result<Reply> {
    let topic = parts.catalog.topic(name)?;
    Sight::new(&topic, session, false)?.sync_all()?;
    let ends = topic.logs.iter().map(|log| Position {
        partition: log.partition().partition,
        offset: visible_end(log, session),
    });
    Ok(Reply::Positions(ends.collect()))
}

/// What the commit of a transaction checks for a key that it has read.
pub(super) fn condition(topic: &Topic, condition: &Condition) -> Result<KeyCondition> {
    let index = topic.keys()?;
    let log = &topic.logs[0];
    let expected = match condition.offset {
        Some(Offset::NONE) => Expected::NoRecord,
        Some(offset) => Expected::At(offset),
        None if MaxAge::length_ms(log).is_none() => Expected::Absent,
        None => {
            // A get does not return an expired record either.
            let latest = index.latest(&condition.key)?;
            let expired = latest.filter(|hit| MaxAge::of(log).has_passed(Some(hit.timestamp().0)));
            expired.map(|hit| hit.offset).into()
        }
    };
    let index = Arc::clone(index);
    Ok(KeyCondition::in_index(index, &condition.key, expected))
}
