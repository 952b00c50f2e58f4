//! Gets, scans and reads of one key, and the conditions that transactions make of them.
//!
//! The topic's key index does the search. A transaction also gets a *view* with its result, by which its commit notices that the
//! offset that it has read belongs to another record by now.

mod contention;
mod indexer;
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
use visibility::{Caller, Visibility};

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

pub(crate) struct Lookups {
    context: Arc<Context>,
    catalog: Arc<Catalog>,
    contention: Arc<Contention>,
}

/// Only a transaction asks for the view in which it has read.
fn caller_of(call: Call<'_>) -> Caller {
    if call.wants_view {
        Caller::Transaction
    } else {
        Caller::Plain
    }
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

    /// Whether a transaction must first wait for its turn with a key that others want too.
    fn must_wait(&self, session: &Arc<Session>, call: Call<'_>, name: &str, key: &[u8]) -> bool {
        call.contender
            .is_some_and(|contender| !self.contention.admit(session, contender, name, key))
    }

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
        let index = topic.keys()?;
        let visibility = Visibility::new(&topic, session, caller_of(call))?;
        let (found, latest) = visibility.look(|visible| index.get(key, visible))?;
        // A tombstone has decided the result too, so it must be as durable as a value.
        if let Some(latest) = latest {
            visibility.sync_below(latest.lane(), latest.offset.next())?;
        }
        if !call.wants_view {
            return Ok(Reply::Found(found));
        }
        let view = views::after_read(&self.context, &topic, [topic.log_index_of(key)].into_iter())?;
        Ok(Reply::FoundIn { found, view })
    }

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
        match request {
            KeysRequest::Scan { range, size } => {
                let page = visibility.look(|visible| index.scan(range, bounded(size), visible))?;
                visibility.sync_all().map(|()| Reply::Page(page))
            }
            KeysRequest::Count(range) => {
                let count = visibility.look(|visible| index.count(range, visible))?;
                visibility.sync_all().map(|()| Reply::Count(count))
            }
            KeysRequest::Read { key, .. } if self.must_wait(session, call, name, key) => {
                Ok(Reply::Empty)
            }
            KeysRequest::Read { key, start, size } => {
                let read = |visible: Visible<'_>| {
                    index.read_key(key, *start, bounded(size), visible, call.wants_view)
                };
                let (page, latest): (Page<Delivery>, _) = visibility.look(read)?;
                let last = page.records.last();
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
    // The transaction has found either no record at all, the record at an offset, or no value, as after a tombstone.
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
