//! Transactions. They are gathered in the caller, and reach the owner as one write.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use super::keys::{collect_pages, resume_at};
use super::{Store, Topic};
use crate::error::{Error, ErrorKind, Result};
use crate::format::timer::{self, whole_ms};
use crate::keys::{Direction, Page, PageSize};
use crate::service::Patience;
use crate::store::calendar::Calendar;
use crate::store::node::Node;
use crate::store::protocol::{
    Call, Condition, Contender, JobsRequest, KeysRequest, RecordIndex, Reply, Request, TimerAction,
    TimerChange, View, Write, unexpected_reply,
};
use crate::store::{Delivery, Message, Position, Token, When, cron};
use crate::types::Offset;

const OWN_CONFLICTS_MAX: u32 = 100;

/// Gets, sends and acknowledgements that are stored as one atomic write. It holds no lock. See [`Store::update`].
#[derive(Debug)]
pub struct Transaction {
    store: Store,
    write: Write,
    /// The view in which each condition was read, and in which each acknowledged record was.
    condition_views: Vec<Option<View>>,
    ack_views: Vec<Option<View>>,
    /// For each call that has added records: the index of their topic among the sends of the write, and their number.
    send_order: Vec<(usize, usize)>,
    /// Where the last commit has stored its records, in the order in which they were added.
    positions: Vec<Position>,
    /// What a get returns, by topic.
    known: HashMap<String, Known>,
    /// How many commits in a row have conflicted with a plain send of the same handle.
    own_conflicts: u32,
    /// Names it when it takes turns with others.
    number: u64,
    /// Whether its latest read has waited for the owner in vain.
    has_timed_out: bool,
}

#[derive(Debug, Default)]
struct Known {
    keys: HashMap<Vec<u8>, Option<Delivery>>,
    /// How many of the topic's sends the keys reflect.
    sends: usize,
}

impl Store {
    /// Runs `body`, and commits what it has done. If a key that it got has changed by then, it runs again, even if it failed.
    pub fn update<T, E: From<Error>>(
        &self,
        patience: &Patience<'_>,
        body: impl FnMut(&mut Transaction) -> std::result::Result<T, E>,
    ) -> std::result::Result<T, E> {
        self.begin().run(patience, body)
    }

    /// As [`Self::update`], and returns where the records were stored, in the order in which `body` has sent them.
    pub fn update_with_positions<E: From<Error>>(
        &self,
        patience: &Patience<'_>,
        body: impl FnMut(&mut Transaction) -> std::result::Result<(), E>,
    ) -> std::result::Result<Vec<Position>, E> {
        let mut transaction = self.begin();
        transaction.run(patience, body)?;
        Ok(transaction.positions)
    }

    pub(crate) fn begin(&self) -> Transaction {
        Transaction {
            store: self.clone(),
            write: Write::default(),
            condition_views: Vec::new(),
            ack_views: Vec::new(),
            send_order: Vec::new(),
            positions: Vec::new(),
            known: HashMap::new(),
            own_conflicts: 0,
            number: self.node().number_transaction(),
            has_timed_out: false,
        }
    }
}

impl Transaction {
    fn run<T, E: From<Error>>(
        &mut self,
        patience: &Patience<'_>,
        mut body: impl FnMut(&mut Self) -> std::result::Result<T, E>,
    ) -> std::result::Result<T, E> {
        loop {
            let outcome = body(self);
            match if outcome.is_ok() {
                self.commit(patience)
            } else {
                self.discard(patience)
            } {
                Err(e)
                    if e.kind() == ErrorKind::KeyMismatch
                        && (patience.is_none() || !patience.deadline().has_passed()) => {}
                Err(e) if outcome.is_ok() || e.kind() == ErrorKind::KeyMismatch => {
                    return Err(e.into());
                }
                _ => return outcome,
            }
        }
    }

    pub(crate) fn positions(&self) -> &[Position] {
        &self.positions
    }

    pub(crate) fn topic(&self, name: &str) -> Topic {
        self.store.named(name)
    }

    fn check_own(&self, topic: &Topic) -> Result<()> {
        if std::ptr::eq(self.store.node(), topic.store.node()) {
            return self.store.node().check_open();
        }
        Err(Error::invalid_argument(format!(
            "topic {} belongs to another store handle than the transaction",
            topic.name
        )))
    }

    /// As [`Topic::get`]. It sees the transaction's own sends, with the offset -1. Transactions that have had conflicts over a key
    /// take turns with it, so the call may wait for others, for at most 50 ms each.
    pub fn get(
        &mut self,
        topic: &Topic,
        key: impl Into<Vec<u8>>,
        patience: &Patience<'_>,
    ) -> Result<Option<Delivery>> {
        self.check_own(topic)?;
        let key = key.into();
        let known = self.known.entry(topic.name.clone()).or_default();
        if let Some((_, sent)) = self
            .write
            .sends
            .iter()
            .find(|(name, _)| *name == topic.name)
        {
            for record in &sent[std::mem::replace(&mut known.sends, sent.len())..] {
                known.keys.extend(record.key.clone().map(|key| {
                    (
                        key,
                        record
                            .value
                            .is_some()
                            .then(|| Delivery::unstored(record.clone())),
                    )
                }));
            }
        }
        if let Some(found) = known.keys.get(&key) {
            return Ok(found.clone());
        }
        let request = Request::Get {
            topic: topic.name.clone(),
            key: key.clone(),
        };
        patience.check()?;
        let reply = get_in_turn(self.store.node(), self.number, &request, patience);
        self.has_timed_out = is_timeout(&reply);
        let (found, view) = match reply? {
            Reply::Found(found) => (found, None),
            Reply::FoundIn { found, view } => (found, Some(view)),
            _ => return Err(unexpected_reply()),
        };
        self.condition_views.push(view);
        self.write.conditions.push(Condition {
            topic: topic.name.clone(),
            key: key.clone(),
            offset: found.as_ref().map(|found| found.offset),
        });
        known.keys.insert(key, found.clone());
        Ok(found)
    }

    /// As [`Topic::read_key`]. The transaction runs again if the key has got another record by the commit, and it takes turns as
    /// for a get. It returns only stored records, and not the transaction's own sends.
    pub fn read_key(
        &mut self,
        topic: &Topic,
        key: impl Into<Vec<u8>>,
        start: Offset,
        limit: usize,
        patience: &Patience<'_>,
    ) -> Result<Vec<Delivery>> {
        self.read_key_in(
            topic,
            &key.into(),
            start,
            Direction::Forward,
            limit,
            patience,
        )
    }

    /// As [`Topic::read_key_reverse`], with the condition of [`Self::read_key`].
    pub fn read_key_reverse(
        &mut self,
        topic: &Topic,
        key: impl Into<Vec<u8>>,
        before: Offset,
        limit: usize,
        patience: &Patience<'_>,
    ) -> Result<Vec<Delivery>> {
        self.read_key_in(
            topic,
            &key.into(),
            before,
            Direction::Reverse,
            limit,
            patience,
        )
    }

    pub(crate) fn read_key_in(
        &mut self,
        topic: &Topic,
        key: &[u8],
        start: Offset,
        direction: Direction,
        limit: usize,
        patience: &Patience<'_>,
    ) -> Result<Vec<Delivery>> {
        collect_pages(limit, |last, size| {
            let start = resume_at(start, direction, last)?;
            self.read_key_page(topic, key, start, direction, size, patience)
        })
    }

    pub(crate) fn read_key_page(
        &mut self,
        topic: &Topic,
        key: &[u8],
        start: Offset,
        direction: Direction,
        size: PageSize,
        patience: &Patience<'_>,
    ) -> Result<Page<Delivery>> {
        self.check_own(topic)?;
        let start = resume_at(start, direction, None)?;
        let read = KeysRequest::read(key.to_vec(), start, direction, size);
        let request = Request::Keys {
            topic: topic.name.clone(),
            request: read,
        };
        patience.check()?;
        let reply = get_in_turn(self.store.node(), self.number, &request, patience);
        self.has_timed_out = is_timeout(&reply);
        let Reply::PageIn { page, latest, view } = reply? else {
            return Err(unexpected_reply());
        };
        self.known.entry(topic.name.clone()).or_default();
        let condition = Condition {
            topic: topic.name.clone(),
            key: key.to_vec(),
            offset: latest.or(Some(Offset::NONE)),
        };
        let view = Some(view);
        // The pages of one read have the same condition.
        if self.write.conditions.last() != Some(&condition)
            || self.condition_views.last() != Some(&view)
        {
            self.write.conditions.push(condition);
            self.condition_views.push(view);
        }
        Ok(page)
    }

    /// Adds one record.
    pub fn send(
        &mut self,
        topic: &Topic,
        key: impl Into<Vec<u8>>,
        value: impl Into<Vec<u8>>,
    ) -> Result<()> {
        self.send_all(topic, vec![Message::new(key, value)])
    }

    /// Adds records. The commit checks them.
    pub fn send_all(&mut self, topic: &Topic, records: Vec<Message>) -> Result<()> {
        self.check_own(topic)?;
        let sends = &mut self.write.sends;
        let known = sends.iter().position(|(name, _)| *name == topic.name);
        self.send_order
            .push((known.unwrap_or(sends.len()), records.len()));
        match known {
            Some(index) => sends[index].1.extend(records),
            None => sends.push((topic.name.clone(), records)),
        }
        Ok(())
    }

    /// Adds a record as for [`Topic::send_unique`]. The commit decides whether it is stored, and the position of a dropped one has
    /// the offset -1. The job that starts sees all that the transaction stores.
    pub fn send_unique(&mut self, topic: &Topic, record: Message) -> Result<()> {
        self.send_all(topic, vec![record])?;
        let added = self.send_order.last().map(|&(send, _)| RecordIndex {
            send,
            record: self.write.sends[send].1.len() - 1,
        });
        self.write.uniques.extend(added);
        Ok(())
    }

    /// Adds a send for later, as for [`Topic::send_later`]. The commit checks it. If the result no longer holds by then, the
    /// transaction runs again.
    pub fn send_later(
        &mut self,
        topic: &Topic,
        record: Message,
        when: When,
        id: Option<&str>,
        patience: &Patience<'_>,
    ) -> Result<bool> {
        self.set_timer(topic, marked(record, false), when, id, patience)
    }

    /// As [`Self::send_later`], for [`Topic::send_later_unique`].
    pub fn send_later_unique(
        &mut self,
        topic: &Topic,
        record: Message,
        when: When,
        id: Option<&str>,
        patience: &Patience<'_>,
    ) -> Result<bool> {
        self.set_timer(topic, marked(record, true), when, id, patience)
    }

    /// The `record` is [`marked`].
    pub(super) fn set_timer(
        &mut self,
        topic: &Topic,
        record: Message,
        when: When,
        id: Option<&str>,
        patience: &Patience<'_>,
    ) -> Result<bool> {
        let rounded = |length| Duration::from_millis(whole_ms(length).unsigned_abs());
        let when = match when {
            When::After(delay) => When::After(rounded(delay)),
            When::Every(interval) => When::Every(rounded(interval)),
            When::Cron(expression, zone) => {
                if let Some(why) = cron::ambiguity(&expression) {
                    let text = format!("ambiguous cron expression {expression:.80?}: {why}");
                    return Err(Error::invalid_argument(text));
                }
                let doubt = cron::uneven_step(&expression);
                let expression = cron::with_explicit_ranges(expression);
                if let Some(doubt) = doubt {
                    self.warn_of_cron(&expression, &zone, &doubt);
                }
                When::Cron(expression, zone)
            }
            other => other,
        };
        self.change_timer(topic, id, TimerAction::Set(when, record), patience)
    }

    /// Says nothing about an invalid expression or zone, for which the commit fails.
    fn warn_of_cron(&self, expression: &str, zone: &str, doubt: &str) {
        let node = self.store.node();
        let now_ms = node.host.clock.now().0;
        if let Ok(times) = Calendar::default().preview(expression, zone, now_ms) {
            let text = format!(
                "the cron expression {expression:?} may not be what you mean: {doubt}. Its next times in {zone} are {times}"
            );
            // A program declares all its schedules at once, so only repetitions of one expression are left out.
            node.inbox.warn_throttled(expression, &text);
        }
    }

    /// Adds a cancellation, as for [`Topic::cancel_send`]. If the send is made before the commit, the transaction runs again.
    pub fn cancel_send(
        &mut self,
        topic: &Topic,
        id: &str,
        patience: &Patience<'_>,
    ) -> Result<bool> {
        self.change_timer(topic, Some(id), TimerAction::Cancel, patience)
    }

    /// Returns whether the id is pending, as of the transaction's earlier changes.
    fn change_timer(
        &mut self,
        topic: &Topic,
        id: Option<&str>,
        action: TimerAction,
        patience: &Patience<'_>,
    ) -> Result<bool> {
        self.check_own(topic)?;
        let mut change = TimerChange {
            topic: topic.name.clone(),
            id: id.map(str::to_owned),
            was_pending: None,
            action,
        };
        if let Some(id) = id {
            let is_same =
                |other: &&mut TimerChange| other.id == change.id && other.topic == change.topic;
            if let Some(earlier) = self.write.timers.iter_mut().find(is_same) {
                let was_pending = earlier.action.send().is_some();
                let was_cancelled = matches!(
                    earlier.action,
                    TimerAction::Cancel | TimerAction::Restart(..)
                );
                earlier.action = match change.action {
                    TimerAction::Set(when, record) if was_cancelled && when.is_schedule() => {
                        TimerAction::Restart(when, record)
                    }
                    action => action,
                };
                return Ok(was_pending);
            }
            let count = topic.count(JobsRequest::IsPending { id: id.to_owned() }, patience);
            self.has_timed_out = is_timeout(&count);
            change.was_pending = Some(count? > 0);
        }
        let was_pending = change.was_pending == Some(true);
        self.write.timers.push(change);
        Ok(was_pending)
    }

    /// Adds an acknowledgement. The whole transaction fails with NOT_HELD if the record is finished or no longer held at the commit.
    pub fn ack(&mut self, token: Token) -> Result<()> {
        let member = self.store.node().member(token.member)?;
        self.write.acks.push((Arc::clone(&member.reader), token));
        self.ack_views.push(member.view_of(token));
        Ok(())
    }

    /// Empties the transaction, unless the error is WOULD_BLOCK.
    pub(crate) fn commit(&mut self, patience: &Patience<'_>) -> Result<()> {
        let member_of =
            |(_, token): &(_, Token)| Some((self.store.node().member(token.member).ok()?, *token));
        let acked: Vec<_> = self.write.acks.iter().filter_map(member_of).collect();
        let _answering: Vec<_> = acked
            .iter()
            .map(|(member, token)| member.answering(*token))
            .collect();
        let request = Request::Write(std::mem::take(&mut self.write));
        let known = std::mem::take(&mut self.known);
        let send_order = std::mem::take(&mut self.send_order);
        self.positions.clear();
        self.has_timed_out = false;
        let mut views = std::mem::take(&mut self.condition_views);
        views.append(&mut self.ack_views);
        let contender = Contender {
            number: self.number,
            may_wait: false,
        };
        let call = Call {
            views: &views,
            contender: Some(contender),
            ..Call::of(&request)
        };
        let outcome = self.store.write(call, patience);
        self.check_own_conflict(outcome.as_ref().err(), &known)?;
        match (outcome.as_ref().map_err(Error::kind), request) {
            (Err(ErrorKind::WouldBlock), Request::Write(write)) => {
                self.ack_views = views.split_off(write.conditions.len());
                self.condition_views = views;
                self.known = known;
                self.send_order = send_order;
                self.write = write;
            }
            (Err(ErrorKind::NotHeld), _) => {
                for (member, token) in &acked {
                    member.drop_read_ahead(*token);
                }
                // Of several records, some may still be held.
                if let [(member, token)] = &acked[..] {
                    member.unanswered.release(*token);
                }
            }
            (Ok(by_topic), Request::Write(write)) => {
                self.positions = in_send_order(&write, by_topic, &send_order);
                for (member, token) in &acked {
                    member.note_answered(*token);
                }
            }
            _ => {}
        }
        outcome.map(drop)
    }

    fn check_own_conflict(
        &mut self,
        error: Option<&Error>,
        known: &HashMap<String, Known>,
    ) -> Result<()> {
        let conflict = error
            .filter(|e| e.kind() == ErrorKind::KeyMismatch)
            .and_then(|e| {
                Some(Position {
                    partition: e.partition()?,
                    offset: Offset(e.offset()?),
                })
            });
        let topic = conflict.and_then(|at| {
            known
                .keys()
                .find(|topic| self.store.own_sends().contains(topic, at))
        });
        self.own_conflicts = topic.map_or(0, |_| self.own_conflicts + 1);
        match topic.filter(|_| self.own_conflicts >= OWN_CONFLICTS_MAX) {
            Some(topic) => Err(Error::invalid_argument(format!(
                "in each of {OWN_CONFLICTS_MAX} runs, a plain send to topic {topic} changed a key that the transaction got; use the transaction's send instead of the topic's"
            ))),
            None => Ok(()),
        }
    }

    /// Checks only what it has read. After a timeout it checks nothing, because that would wait for the owner again.
    pub(crate) fn discard(&mut self, patience: &Patience<'_>) -> Result<()> {
        if self.has_timed_out {
            *self = self.store.begin();
            return Ok(());
        }
        self.write.sends.clear();
        self.write.uniques.clear();
        self.send_order.clear();
        self.write.acks.clear();
        self.write.timers.retain_mut(|timer| {
            timer.action = TimerAction::Keep;
            timer.id.is_some()
        });
        self.ack_views.clear();
        self.commit(patience)
    }
}

fn is_timeout<T>(outcome: &Result<T>) -> bool {
    outcome
        .as_ref()
        .is_err_and(|e| e.kind() == ErrorKind::TimedOut)
}

/// The record of a send for later, which says whether that is unique.
pub(super) fn marked(mut record: Message, is_unique: bool) -> Message {
    timer::set_unique(&mut record.headers, is_unique);
    record
}

/// Sorts the positions of a write, which are grouped by topic, into the order of [`Transaction::send_order`].
fn in_send_order(
    write: &Write,
    mut by_topic: &[Position],
    order: &[(usize, usize)],
) -> Vec<Position> {
    let mut of_topic: Vec<_> = write
        .sends
        .iter()
        .map(|(_, records)| by_topic.split_off(..records.len()).unwrap_or_default())
        .collect();
    order
        .iter()
        .flat_map(|&(topic, count)| of_topic[topic].split_off(..count).unwrap_or_default())
        .copied()
        .collect()
}

/// Executes a get or a read of one key. If other transactions want the same key, it first waits for those before it, but never beyond the timeout.
fn get_in_turn(
    node: &Node,
    number: u64,
    request: &Request,
    patience: &Patience<'_>,
) -> Result<Reply> {
    let get = || {
        let contender = Contender {
            number,
            may_wait: !patience.notifies() && !patience.deadline().has_passed(),
        };
        let call = Call {
            wants_view: true,
            contender: Some(contender),
            ..Call::of(request)
        };
        node.call_for(call, None, patience)
    };
    node.inbox.wait_for_turn(number, patience, || match get()? {
        Reply::Empty => Ok(None),
        reply => Ok(Some(reply)),
    })
}
