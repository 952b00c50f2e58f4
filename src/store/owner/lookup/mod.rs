//! Lookups by key, and the *conditions* by which a transaction's commit checks that the keys that it has read are unchanged.
//!
//! A *get* returns the latest value of one key. A *read* returns the records of one key in order, which a history keeps and a table
//! does not. A scan and a count cover a range of keys. The topic's key index does the search.
//!
//! A result must survive a power cut, so a lookup syncs the records that have decided it. `Visibility` skips that sync in a read-only
//! store, and if the *session*, the caller's store handle, has chosen to defer its own syncs.
//!
//! An offset can come to belong to another record: an I/O error can lose the unsynced end of a log, and a topic can be re-created.
//! So a transaction also gets a *view*, which holds the topic's id and the id of the log's latest period of appends. Its commit
//! compares those with the log, and fails if the record was replaced.

mod contention;
mod indexer;
mod key_waits;
mod visibility;

use std::sync::Arc;

use crate::error::Result;
use crate::format::batch::BatchHeader;
use crate::format::record::Record;
use crate::keys::{Found, Page, PageSize, Visible};
use crate::log_table::{Expected, KeyCondition};
use crate::store::owner::context::Context;
use crate::store::owner::read::{MaxAge, visible_end};
use crate::store::owner::sessions::Session;
use crate::store::owner::topics::{Catalog, Topic};
use crate::store::owner::views;
use crate::store::protocol::{Call, Condition, KeysRequest, Reply};
use crate::store::{Delivery, Position};
use crate::types::Offset;

pub(crate) use contention::Contention;
pub(crate) use indexer::Indexer;
pub(crate) use key_waits::KeyWaits;
use visibility::{Caller, Visibility};

/// The size limit of a page of records. Its last record may exceed it.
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

pub(crate) struct Lookups {
    context: Arc<Context>,
    catalog: Arc<Catalog>,
    contention: Arc<Contention>,
}

/// Only a transaction asks for a view. It also sees sends that still await their sync, because its condition would fail on them.
fn caller_of(call: Call<'_>) -> Caller {
    if call.wants_view {
        Caller::Transaction
    } else {
        Caller::Plain
    }
}

/// The result of a get: the latest record of `key` that the caller may see, if it has a value.
fn latest(
    topic: &Topic,
    session: &Session,
    key: &[u8],
    caller: Caller,
) -> Result<Option<Delivery>> {
    let index = topic.keys()?;
    let visibility = Visibility::new(topic, session, caller)?;
    let (found, latest) = visibility.look(|visible| index.get(key, visible))?;
    // `latest` may be a tombstone, which must be as durable as a value. Its `lane()` is its index in `topic.logs()`.
    if let Some(latest) = latest {
        visibility.sync_below(latest.lane(), latest.offset.next())?;
    }
    Ok(found)
}

impl Lookups {
    pub(crate) fn new(
        context: &Arc<Context>,
        catalog: &Arc<Catalog>,
        contention: &Arc<Contention>,
    ) -> Self {
        Self {
            context: Arc::clone(context),
            catalog: Arc::clone(catalog),
            contention: Arc::clone(contention),
        }
    }

    /// Whether a transaction must first wait for its turn with a key that others want too. The reply is then `Reply::Empty`, which
    /// means "not your turn" and not "no such key". The transaction repeats the request when it is woken.
    fn must_wait(&self, session: &Arc<Session>, call: Call<'_>, name: &str, key: &[u8]) -> bool {
        call.contender
            .is_some_and(|contender| !self.contention.admit(session, contender, name, key))
    }

    /// Gets the latest value of `key` in the topic `name`.
    pub(crate) fn get(
        &self,
        session: &Arc<Session>,
        call: Call<'_>,
        name: &str,
        key: &[u8],
    ) -> Result<Reply> {
        if self.must_wait(session, call, name, key) {
            return Ok(Reply::Empty);
        }
        let topic = self.catalog.topic(name)?;
        let found = latest(&topic, session, key, caller_of(call))?;
        if !call.wants_view {
            return Ok(Reply::Found(found));
        }
        let view = views::after_read(&self.context, &topic, [topic.log_index_of(key)].into_iter())?;
        Ok(Reply::FoundIn { found, view })
    }

    /// Executes a scan, a count or a read in the topic `name`.
    pub(crate) fn execute(
        &self,
        session: &Arc<Session>,
        call: Call<'_>,
        name: &str,
        request: &KeysRequest,
    ) -> Result<Reply> {
        let topic = self.catalog.topic(name)?;
        let index = topic.keys()?;
        let visibility = Visibility::new(&topic, session, caller_of(call))?;
        let bounded = |size: &PageSize| PageSize {
            bytes: size.bytes.min(PAGE_BYTES_MAX),
            ..*size
        };
        let direction = request.direction();
        match request {
            KeysRequest::Scan { range, size } | KeysRequest::ScanReverse { range, size } => {
                let page = visibility
                    .look(|visible| index.scan(range, direction, bounded(size), visible))?;
                visibility.sync_all().map(|()| Reply::Page(page))
            }
            KeysRequest::Count(range) => {
                let count = visibility.look(|visible| index.count(range, visible))?;
                visibility.sync_all().map(|()| Reply::Count(count))
            }
            KeysRequest::Read { key, .. } | KeysRequest::ReadReverse { key, .. }
                if self.must_wait(session, call, name, key) =>
            {
                Ok(Reply::Empty)
            }
            KeysRequest::Read { key, start, size }
            | KeysRequest::ReadReverse {
                key,
                before: start,
                size,
            } => {
                let read = |visible: Visible<'_>| {
                    index.read_key(
                        key,
                        *start,
                        direction,
                        bounded(size),
                        visible,
                        call.wants_view,
                    )
                };
                let (page, latest): (Page<Delivery>, _) = visibility.look(read)?;
                let last = page.records.iter().max_by_key(|record| record.offset);
                let holder = |last: &Delivery| {
                    let mut logs = topic.logs().iter();
                    logs.position(|log| log.partition().partition == last.partition)
                };
                if let Some((last, log_index)) = last.zip(last.and_then(holder)) {
                    visibility.sync_below(log_index, last.offset.next())?;
                }
                if !call.wants_view {
                    return Ok(Reply::Page(page));
                }
                let view = views::after_read(
                    &self.context,
                    &topic,
                    [topic.log_index_of(key)].into_iter(),
                )?;
                Ok(Reply::PageIn { page, latest, view })
            }
        }
    }

    /// For each partition, the offset after the last record that the session can receive.
    pub(crate) fn end_offsets(&self, session: &Session, name: &str) -> Result<Reply> {
        let topic = self.catalog.topic(name)?;
        Visibility::new(&topic, session, Caller::Plain)?.sync_all()?;
        let ends = topic.logs().iter().map(|log| Position {
            partition: log.partition().partition,
            offset: visible_end(log, session),
        });
        Ok(Reply::Positions(ends.collect()))
    }
}

/// What the commit of a transaction checks for a key that it has read.
pub(crate) fn condition(topic: &Topic, condition: &Condition) -> Result<KeyCondition> {
    let index = topic.keys()?;
    let log = topic.first_log();
    let expected = match condition.offset {
        // A read has found no record of the key, not even a tombstone.
        Some(Offset::NONE) => Expected::NoRecord,
        // A get or a read has found the key's latest record at this offset.
        Some(offset) => Expected::At(offset),
        // A get has found no value, and the topic has no `max_age`. The key must still have no record, or end with a tombstone.
        None if MaxAge::length_ms(log).is_none() => Expected::Absent,
        None => {
            // A get does not return an expired record either. So expect the latest record if it has expired, and otherwise no value.
            let latest = index.latest(&condition.key)?;
            let expired = latest.filter(|hit| MaxAge::of(log).has_passed(Some(hit.timestamp().0)));
            expired.map(|hit| hit.offset).into()
        }
    };
    let index = Arc::clone(index);
    Ok(KeyCondition::in_index(index, &condition.key, expected))
}
