//! Finds out whether a call that got no reply has taken effect, when its client sends it again.
//!
//! The *owner* is the process that executes the calls. Just before a change, it writes its *intent* into a *receipt* in the client's
//! own file. If a repeated call has a receipt, the change may have been made, and this module compares the intent with the store.
//!
//! The intent of a write is a range of offsets and the id of the log's *writer*. Each owner appends under a new id, so the log's
//! history tells whose records are there, even after those were deleted. A topic's `instance` tells it from a later one of its name.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::error::{Error, ErrorKind, Result};
use crate::format::partitioner::partition_for_key;
use crate::format::timer;
use crate::format::writer_history::WrittenBy;
use crate::store::owner::context::Context;
use crate::store::owner::groups::Groups;
use crate::store::owner::queue::{Requeued, TokenState, backlog_start};
use crate::store::owner::sessions::Session;
use crate::store::owner::topics::{Catalog, dead_letters_of, log_id};
use crate::store::owner::views;
use crate::store::protocol::receipt::{Intent, Sent};
use crate::store::protocol::{Admin, JobsRequest, Reply, Request, Write};
use crate::store::{Message, Position};
use crate::types::{Offset, TopicPartition};

fn no_proof(why: &str) -> Error {
    Error::new(
        ErrorKind::OutcomeUnknown,
        format!("the connection to the owner ended, and {why}"),
    )
}

pub(crate) struct Repeats {
    context: Arc<Context>,
    catalog: Arc<Catalog>,
    groups: Arc<Groups>,
}

impl Repeats {
    pub(crate) fn new(
        context: &Arc<Context>,
        catalog: &Arc<Catalog>,
        groups: &Arc<Groups>,
    ) -> Self {
        Self {
            context: Arc::clone(context),
            catalog: Arc::clone(catalog),
            groups: Arc::clone(groups),
        }
    }

    /// Returns the reply of the earlier attempt if that has taken effect durably, and `None` if the request must be executed. Fails
    /// if neither is certain.
    pub(crate) fn earlier_reply(
        &self,
        session: &Arc<Session>,
        request: &Request,
        intent: &Intent,
    ) -> Result<Option<Reply>> {
        // `Intent::Change` has no details. It only shows that the earlier attempt has reached its change.
        Ok(match (request, intent) {
            (Request::Write(write), Intent::Write(sends)) => {
                self.reply_to_write(session, write, sends, &[])?
            }
            (Request::Write(write), Intent::WriteExcept { sends, absorbed }) => {
                self.reply_to_write(session, write, sends, absorbed)?
            }
            (
                Request::Admin {
                    topic,
                    change: Admin::Append { .. },
                },
                Intent::Write(sends),
            ) => {
                let appended = sends.iter().flat_map(|sent| &sent.appended);
                let positions = appended.map(|batch| Position {
                    partition: batch.partition,
                    offset: batch.first,
                });
                self.are_stored([topic.as_str()].into_iter().zip(sends))?
                    .then(|| Reply::Stored(positions.collect()))
            }
            (Request::DeleteTopic { topic }, &Intent::DeleteTopic { log_id: id, below }) => {
                // Deleting the dead-letter queue of an existing group keeps the log, and only discards its records `below` an offset.
                let is_deleted = match self.catalog.logs_of(topic)?.first() {
                    Some(log) if log_id(log)? == id => {
                        let start = Requeued::of(self.context.manager(), log)?.first_dead();
                        below.is_some_and(|below| start.max(log.start_offset()) >= below)
                    }
                    _ => true,
                };
                is_deleted.then_some(Reply::Done)
            }
            (
                Request::DeleteGroup { topic, group }
                | Request::Jobs {
                    topic,
                    request: JobsRequest::Rename { group, .. },
                },
                Intent::Change,
            ) => (!self.catalog.groups().exists(topic, group)?).then_some(Reply::Done),
            (Request::Requeue { topic, group }, &Intent::Requeue { below: end, count }) => {
                let dead = self.catalog.topic(&dead_letters_of(topic, group))?;
                let is_requeued =
                    Requeued::of(self.context.manager(), dead.first_log())?.first_dead() >= end;
                is_requeued.then_some(Reply::Count(count))
            }
            // The earlier attempt had nothing to requeue in the dead-letter queue. A dead job that it has requeued before its move
            // there is no longer dead, so executing the request again is safe.
            (Request::Requeue { .. }, Intent::Change) => None,
            (
                Request::Admin {
                    topic,
                    change: Admin::Reset { group, offsets },
                },
                Intent::Change,
            ) => {
                // A second reset would undo what the group has finished since the first.
                for &(partition, offset) in offsets {
                    let log = self
                        .context
                        .manager()
                        .log(&TopicPartition::new(topic.as_str(), partition))?;
                    if backlog_start(self.context.manager(), &log, group)? != offset {
                        return Err(no_proof("the group has other offsets now"));
                    }
                }
                None
            }
            (
                Request::Jobs {
                    request: JobsRequest::Retry(_),
                    ..
                },
                Intent::Change,
            ) => {
                return Err(no_proof("the extra send of a schedule leaves no trace"));
            }
            _ => return Err(no_proof("the receipt does not fit the call")),
        })
    }

    /// `absorbed` has the sorted indexes of the records that the earlier attempt has dropped.
    fn reply_to_write(
        &self,
        session: &Arc<Session>,
        write: &Write,
        sends: &[Sent],
        absorbed: &[usize],
    ) -> Result<Option<Reply>> {
        let has_records = sends.iter().any(|sent| !sent.appended.is_empty());
        let is_stored = if has_records {
            let topics = write.sends.iter().map(|(topic, _)| topic.as_str());
            self.are_stored(topics.chain([timer::TOPIC]).zip(sends))?
        } else {
            // A write without records or acknowledgements has changed nothing.
            !write.acks.is_empty() && self.are_finished(session, write)?
        };
        if !is_stored {
            return Ok(None);
        }
        let mut positions = Vec::new();
        for ((_, records), sent) in write.sends.iter().zip(sends) {
            add_positions(&mut positions, records, sent, absorbed)?;
        }
        Ok(Some(Reply::Stored(positions)))
    }

    /// A write is atomic, so one topic that still exists decides for all.
    fn are_stored<'a>(&self, sends: impl Iterator<Item = (&'a str, &'a Sent)>) -> Result<bool> {
        let mut verdict = None;
        for (name, sent) in sends {
            let topic = self.catalog.find(name)?;
            let Some(topic) = topic.filter(|topic| topic.instance() == sent.instance) else {
                continue;
            };
            for appended in &sent.appended {
                let log = self
                    .context
                    .manager()
                    .log(&TopicPartition::new(topic.name(), appended.partition))?;
                let unchanged = views::unchanged_below(&log, appended.writer)?;
                let Some(unchanged) = unchanged.filter(|_| appended.writer != WrittenBy::Unknown)
                else {
                    continue;
                };
                // Below that offset the log has what the receipt's writer has appended. A later owner's records start there.
                let is_stored = appended.end <= unchanged;
                let is_partial = !is_stored && appended.first < unchanged;
                if is_partial || *verdict.get_or_insert(is_stored) != is_stored {
                    return Err(no_proof("only a part of the write is stored now"));
                }
                // The earlier owner may have died before its sync.
                if is_stored && log.published().durable_offset() < appended.end {
                    log.flush_appended(appended.end)?;
                }
            }
        }
        verdict.ok_or_else(|| no_proof("its topics or their writer history were deleted since"))
    }

    /// Whether all records that a write acknowledges are finished. Each is named by the *token* of its delivery. The receipt shows
    /// that the caller held them, and a write without records has no other effect than finishing them.
    fn are_finished(&self, session: &Session, write: &Write) -> Result<bool> {
        for (reader, token) in &write.acks {
            let topic = self.catalog.topic_of(reader)?;
            let handle = self.groups.of_member(session, &topic, reader)?;
            if handle.lock().enter(session, reader)?.token_state(*token) != TokenState::Finished {
                return Ok(false);
            }
        }
        Ok(true)
    }
}

/// Adds the positions that the earlier attempt would have returned for one send.
fn add_positions(
    positions: &mut Vec<Position>,
    records: &[Message],
    sent: &Sent,
    absorbed: &[usize],
) -> Result<()> {
    let firsts = sent.appended.iter();
    let mut next: BTreeMap<i32, Offset> = firsts.map(|all| (all.partition, all.first)).collect();
    for record in records {
        if absorbed.binary_search(&positions.len()).is_ok() {
            positions.push(Position::NONE);
            continue;
        }
        let partition = match &record.key {
            Some(key) => partition_for_key(key, sent.partitions.cast_signed())?,
            None => sent.unkeyed,
        };
        let offset = next
            .get_mut(&partition)
            .ok_or_else(|| no_proof("the receipt does not fit the call"))?;
        positions.push(Position {
            partition,
            offset: *offset,
        });
        *offset = offset.saturating_next();
    }
    Ok(())
}
