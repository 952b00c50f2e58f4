//! The handle of a subscription. It keeps its own progress, so it continues under any owner.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;

use super::exchange::{self, Exchanged, Exchanges};
use super::holdings::{Answering, Holdings};
use super::unanswered::{Memory, Unanswered};
use super::{Store, Topic};
use crate::error::{Error, ErrorKind, Result};
use crate::io::sync::Mutex;
use crate::service::{Patience, TokenWatch, WaitLine};
use crate::store::node::{Attempt, Node};
use crate::store::owner::{MaxAge, Peer};
use crate::store::protocol::{
    Call, Progress, Reader, Reply, Request, Take, View, unexpected_reply,
};
use crate::store::{Delivery, Nack, SubscribeOptions, Token};
use crate::types::Offset;

/// How long a close waits for an owner.
pub(super) const CLOSE_TIMEOUT: Duration = Duration::from_secs(8);

/// Receives the records of a topic. It is thread-safe, so workers can share one. Dropping it leaves its group. If a panic drops
/// it while it holds exactly one job, that job fails its attempt.
#[derive(Debug)]
pub struct Subscription {
    pub(super) store: Store,
    member: Arc<Member>,
}

#[derive(Debug)]
pub(in crate::store) struct Member {
    pub(in crate::store) reader: Arc<Reader>,
    is_closed: AtomicBool,
    /// Whether the state has a `max_age_ms`.
    can_expire: AtomicBool,
    /// The token of its latest receive, which is how a program stops its workers.
    stop: Mutex<Option<TokenWatch>>,
    /// Held during a request for records, but not while waiting for them.
    state: Mutex<State>,
    /// Which records its progress and its tokens refer to. An answer must not wait for the lock of the state.
    view: Mutex<Option<View>>,
    /// Only for a worker.
    holdings: Option<Holdings>,
    pub(super) unanswered: Unanswered,
    /// The calls that wait for a record.
    receivers: WaitLine,
    exchanges: Exchanges,
}

#[derive(Debug, Default)]
struct State {
    ready: VecDeque<Delivery>,
    progress: Progress,
    take: Take,
    /// That of the topic when `ready` was fetched.
    max_age_ms: Option<i64>,
    /// How many skips the owner had reported before `ready` was fetched.
    skips: u64,
}

impl State {
    /// Numbers the next request for records.
    fn next_take(&mut self, max: usize) -> Take {
        self.take.serial += 1;
        self.take.max = max.try_into().unwrap_or(u32::MAX);
        self.take
    }

    /// Has the next fetch start at the records that were read ahead.
    fn unread(&mut self, log_index_of: impl Fn(&Delivery) -> u32) {
        for record in self.ready.drain(..).rev() {
            let mut places = self.progress.places.iter_mut();
            let place = places.find(|place| place.log_index == log_index_of(&record));
            // A dead letter that is not stored yet has no offset.
            if let Some(place) = place.filter(|_| record.offset != Offset::NONE) {
                place.offset = record.offset;
                place.missed = record.missed;
            }
        }
    }

    /// Leaves it to the owner to skip and count the records that have expired since they were read ahead.
    fn unread_if_expired(&mut self, node: &Node, max: usize) {
        let Some(length_ms) = self.max_age_ms else {
            return;
        };
        let max_age = MaxAge::at(node.host.clock.now(), length_ms);
        let mut next = self.ready.iter().take(max);
        if next.any(|record| max_age.has_passed(record.timestamp)) {
            // A topic with a kind has all its partitions.
            self.unread(|record| record.partition.cast_unsigned());
        }
    }
}

type Consume<'a> = &'a mut dyn FnMut(&mut VecDeque<Delivery>) -> Result<()>;

impl Member {
    /// Whether its calls must no longer wait for the owner without a limit.
    pub(in crate::store) fn is_stopping(&self) -> bool {
        self.is_closed.load(SeqCst) || self.stop.lock().as_ref().is_some_and(TokenWatch::is_fired)
    }

    fn try_receive(
        &self,
        node: &Node,
        max: usize,
        patience: &Patience<'_>,
        consume: Consume<'_>,
    ) -> Result<Attempt<()>> {
        node.check_open()?;
        let mut state = node.lock_for_call(&self.state, patience)?;
        if self.is_closed.load(SeqCst) {
            return Err(Error::new(ErrorKind::Closed, "the subscription is closed"));
        }
        state.unread_if_expired(node, max);
        let skips = node.inbox.skips();
        if std::mem::replace(&mut state.skips, skips) != skips
            && self.reader.group.is_some()
            && self.holdings.is_none()
        {
            state.unread(|record| record.token.log_index);
        }
        while state.ready.is_empty() {
            self.tell_holdings(node, patience)?;
            let take = state.next_take(max);
            let request = match self.reader.options.work {
                Some(_) => Request::Take {
                    reader: Arc::clone(&self.reader),
                    take,
                },
                None => Request::Fetch {
                    reader: Arc::clone(&self.reader),
                    progress: state.progress.clone(),
                },
            };
            let view = self.view.lock().clone();
            let call = Call {
                views: &[view],
                wants_view: self.reader.options.work.is_none(),
                ..Call::of(&request)
            };
            let reply = node.call_for(call, Some(self), patience)?;
            state.take.confirmed = state.take.serial;
            let (records, progress, view) = match reply {
                Reply::Records { records, progress } => (records, progress, None),
                Reply::RecordsIn {
                    records,
                    progress,
                    view,
                    max_age_ms,
                } => {
                    state.max_age_ms = max_age_ms;
                    self.can_expire.store(max_age_ms.is_some(), SeqCst);
                    (records, progress, Some(view))
                }
                Reply::Empty
                    if self
                        .holdings
                        .as_ref()
                        .is_some_and(|held| !held.is_told(node.links())) =>
                {
                    continue;
                }
                Reply::Empty => return Ok(Attempt::Wait(None)),
                _ => return Err(unexpected_reply()),
            };
            *self.view.lock() = view;
            if let Some(holdings) = &self.holdings {
                holdings.add(&records);
            }
            state.ready = records.into();
            state.progress = progress;
        }
        consume(&mut state.ready).map(Attempt::Done)
    }

    /// The caller holds the lock of the state, so no record is on its way.
    fn tell_holdings(&self, node: &Node, patience: &Patience<'_>) -> Result<()> {
        let Some(holdings) = &self.holdings else {
            return Ok(());
        };
        let Some(held) = holdings.take_untold(node.links()) else {
            return Ok(());
        };
        let request = Request::Holds {
            reader: Arc::clone(&self.reader),
            held,
        };
        let told = node.call_for(Call::of(&request), Some(self), patience);
        if told.is_err() {
            holdings.tell_again();
        }
        told.map(drop)
    }

    /// The owner has taken an answer to the record.
    pub(super) fn note_answered(&self, token: Token) {
        self.release(token, true);
    }

    fn release(&self, token: Token, is_accepted: bool) {
        if let Some(holdings) = &self.holdings {
            holdings.remove(token, is_accepted);
            self.unanswered.release(token);
        }
    }

    /// Must cover each call that may end the attempt, up to [`Self::note_answered`].
    pub(super) fn answering(&self, token: Token) -> Option<Answering<'_>> {
        Some(self.holdings.as_ref()?.answering(token))
    }

    pub(super) fn note_wait_for_space(&self, token: Token) {
        if let Some(holdings) = &self.holdings {
            holdings.note_wait_for_space(token);
        }
    }

    /// Whether a write for a job has waited for space, and the owner has accepted no answer to it.
    pub(super) fn has_waited_for_space(&self, token: Token) -> bool {
        let holdings = self
            .holdings
            .as_ref()
            .filter(|_| !self.is_closed.load(SeqCst));
        holdings.is_some_and(|holdings| holdings.has_waited_for_space(token))
    }

    /// Whether a job that is not held was taken from its worker, and not answered by it. An answer may still be on its way back.
    pub(super) fn is_abandoned(&self, token: Token, patience: &Patience<'_>) -> Result<bool> {
        while self
            .holdings
            .as_ref()
            .is_some_and(|holdings| holdings.is_answering(token))
            && !patience.deadline().has_passed()
        {
            patience.check()?;
            crate::io::thread::sleep(std::time::Duration::from_millis(1));
        }
        Ok(self.has_waited_for_space(token))
    }

    /// A subscription in order has no last attempt.
    pub(super) fn has_further_attempt(&self, token: Token) -> bool {
        self.holdings
            .as_ref()
            .is_none_or(|held| held.has_further_attempt(token))
    }

    pub(super) fn spare_attempt(
        &self,
        node: &Node,
        token: Token,
        patience: &Patience<'_>,
    ) -> Result<()> {
        let holdings = self.holdings.as_ref();
        let Some(holdings) = holdings.filter(|held| held.is_in_last_attempt(token)) else {
            return Ok(());
        };
        let reader = Arc::clone(&self.reader);
        node.call(&Request::SpareAttempt { reader, token }, patience)?;
        holdings.note_spared(token);
        Ok(())
    }

    fn should_be_held(&self, token: Token) -> bool {
        let holdings = self.holdings.as_ref();
        holdings.is_some_and(|held| held.should_be_held(token))
    }

    pub(super) fn is_held(
        &self,
        node: &Node,
        token: Token,
        patience: &Patience<'_>,
    ) -> Result<bool> {
        let reader = Arc::clone(&self.reader);
        match node.call(&Request::IsHeld { reader, token }, patience)? {
            Reply::Count(count) => Ok(count != 0),
            _ => Err(unexpected_reply()),
        }
    }

    pub(super) fn is_revoked(
        &self,
        node: &Node,
        token: Token,
        patience: &Patience<'_>,
    ) -> Result<bool> {
        // The worker may answer during the call.
        Ok(self.should_be_held(token)
            && !self.is_held(node, token, patience)?
            && self.should_be_held(token))
    }

    pub(super) fn only_job(&self) -> Option<Token> {
        self.holdings.as_ref()?.only(self.reader.id)
    }

    pub(super) fn view_of(&self, token: Token) -> Option<View> {
        self.view.lock().as_ref()?.of_log(token.log_index)
    }

    pub(super) fn answer(
        &self,
        node: &Node,
        token: Token,
        nack: Option<Nack>,
        patience: &Patience<'_>,
    ) -> Result<()> {
        let request = Request::Answer {
            reader: Arc::clone(&self.reader),
            token,
            nack,
        };
        let call = Call {
            views: &[self.view_of(token)],
            ..Call::of(&request)
        };
        let link = node.links();
        let _answering = self.answering(token);
        let reply = node.call_for(call, Some(self), patience);
        let is_not_held = reply
            .as_ref()
            .is_err_and(|e| e.kind() == ErrorKind::NotHeld);
        if is_not_held || matches!(reply, Ok(Reply::Reset)) {
            self.drop_read_ahead(token);
        }
        if is_not_held || reply.is_ok() {
            self.release(token, !is_not_held);
        }
        self.tell_new_owner(node, link);
        reply.map(drop)
    }

    /// Must follow an answer that began under `link`. The earlier owner may have lost it, and the present one may have heard that the
    /// record is held.
    fn tell_new_owner(&self, node: &Node, link: u64) {
        if let Some(holdings) = self.holdings.as_ref().filter(|_| node.links() != link) {
            holdings.tell_again();
            node.inbox.wake(&self.reader.topic);
        }
    }

    /// Acknowledges jobs, and takes at most as many. It declines whenever an ordinary receive or answer has more to do.
    fn exchange(
        &self,
        node: &Node,
        tokens: &[Token],
        patience: &Patience<'_>,
    ) -> Result<Exchanged> {
        let state = self.state.try_lock_for(exchange::WAIT_MAX);
        let (Some(mut state), Some(holdings)) = (state, &self.holdings) else {
            return Ok(Exchanged::Declined);
        };
        let link = node.links();
        if self.is_stopping() || !state.ready.is_empty() || !holdings.is_told(link) {
            return Ok(Exchanged::Declined);
        }
        let request = Request::Exchange {
            reader: Arc::clone(&self.reader),
            acks: tokens.to_vec(),
            take: state.next_take(tokens.len()),
        };
        node.unsynced.note_answer();
        let _answering: Vec<_> = tokens.iter().map(|one| holdings.answering(*one)).collect();
        let exchanged = match node.call_for(Call::of(&request), Some(self), patience) {
            Ok(Reply::Records { records, .. }) => {
                state.take.confirmed = state.take.serial;
                for token in tokens {
                    self.note_answered(*token);
                }
                holdings.add(&records);
                Ok(Exchanged::Done(records))
            }
            Ok(_) => Err(unexpected_reply()),
            Err(e) if e.kind() == ErrorKind::NotHeld => Ok(Exchanged::Declined),
            Err(e) => Err(e),
        };
        drop(state);
        self.tell_new_owner(node, link);
        exchanged
    }

    /// Fetches the records again that were read ahead together with a refused token, because the group may have been reset.
    pub(super) fn drop_read_ahead(&self, refused: Token) {
        if self.reader.options.work.is_some() {
            return;
        }
        let state = &mut *self.state.lock();
        if state.progress.epoch == refused.serial {
            state.unread(|record| record.token.log_index);
        }
    }

    pub(in crate::store) fn leave(&self, node: &Node) {
        if node.is_inherited() {
            return;
        }
        let _leaving = node.begin_leave();
        if !self.is_closed.swap(true, SeqCst) {
            node.inbox.wake(&self.reader.topic);
            leave(node, &self.reader);
        }
    }
}

/// After a failure the owner notices it by itself: from the next hello, or when this process ends.
fn leave(node: &Node, reader: &Arc<Reader>) {
    if node.remove_member(reader.id.number) {
        let left = node.call(
            &Request::Leave(Arc::clone(reader)),
            &Patience::of(CLOSE_TIMEOUT),
        );
        if left.is_err_and(|e| e.kind() == ErrorKind::TimedOut) {
            node.give_up();
        }
    }
}

/// Undoes what a failed join may have done. Without a connection there is nothing to tell, as the next hello omits the member.
fn undo_join(node: &Node, reader: &Arc<Reader>) {
    if node.is_linked() {
        leave(node, reader);
    } else if node.remove_member(reader.id.number) {
        // A connection that has come up meanwhile may have named it.
        node.give_up();
    }
}

impl Subscription {
    pub(super) fn open(
        Topic { store, name }: &Topic,
        group: Option<&str>,
        options: &SubscribeOptions,
        patience: &Patience<'_>,
    ) -> Result<Self> {
        let id = store.node().add_member(group.is_some())?;
        let mut reader = Arc::new(Reader {
            id,
            topic: name.clone(),
            instance: 0,
            group: group.map(str::to_owned),
            options: options.clone(),
        });
        let joined = store.call(&Request::Join(Arc::clone(&reader)), patience);
        let Reply::Joined { instance, progress } =
            joined.inspect_err(|_| undo_join(store.node(), &reader))?
        else {
            return Err(unexpected_reply());
        };
        Arc::make_mut(&mut reader).instance = instance;
        let policy = options.work.as_ref();
        let link = store.node().links();
        let member = Arc::new(Member {
            holdings: policy.map(|policy| Holdings::new(link, policy)),
            reader,
            is_closed: AtomicBool::new(false),
            can_expire: AtomicBool::new(false),
            stop: Mutex::default(),
            state: Mutex::new(State {
                progress,
                ..State::default()
            }),
            view: Mutex::default(),
            unanswered: Unanswered::new(policy.and_then(|policy| policy.time_limit)),
            receivers: WaitLine::default(),
            exchanges: Exchanges::default(),
        });
        store.node().register(id.number, &member);
        let opened = Self {
            store: store.clone(),
            member,
        };
        if store.node().is_closing() {
            return Err(Error::new(ErrorKind::Closed, "the store is closed"));
        }
        Ok(opened)
    }

    pub(crate) fn is_worker(&self) -> bool {
        self.member.holdings.is_some()
    }

    /// Keeps the `memory` of a worker's record until the record is answered, or this subscription is dropped.
    pub(crate) fn keep_until_answered(&self, token: Token, bytes: usize, memory: Memory) {
        self.member.unanswered.keep(token, bytes, memory);
    }

    /// Waits for the next record. Fails with TIMED_OUT without one, and with END if it stops at the end.
    pub fn receive(&self, patience: &Patience<'_>) -> Result<Delivery> {
        self.receive_many(1, patience)?
            .pop()
            .ok_or_else(unexpected_reply)
    }

    /// As [`Self::receive`], for 1 to `max` records. For a worker, each starts an attempt.
    pub fn receive_many(&self, max: usize, patience: &Patience<'_>) -> Result<Vec<Delivery>> {
        let mut records = Vec::new();
        self.receive_with(max, patience, &mut |ready| {
            records = ready.drain(..max.min(ready.len())).collect();
            Ok(())
        })?;
        Ok(records)
    }

    /// As [`Self::receive_many`], for a caller that hands the records out later. It gets one at a time of those that can expire.
    pub(crate) fn receive_ahead(
        &self,
        max: usize,
        patience: &Patience<'_>,
    ) -> Result<Vec<Delivery>> {
        let mut records = Vec::new();
        self.receive_with(max, patience, &mut |ready| {
            let max = if self.member.can_expire.load(SeqCst) {
                1
            } else {
                max
            };
            records = ready.drain(..max.min(ready.len())).collect();
            Ok(())
        })?;
        Ok(records)
    }

    /// Waits for records, and lets `consume` remove those that it takes.
    pub(crate) fn receive_with(
        &self,
        max: usize,
        patience: &Patience<'_>,
        consume: Consume<'_>,
    ) -> Result<()> {
        if max == 0 {
            return Err(Error::invalid_argument(
                "max is 0; receive at least 1 record",
            ));
        }
        let node = self.store.node();
        *self.member.stop.lock() = patience.watch_token();
        let line = Some(&self.member.receivers);
        node.inbox
            .wait(&self.member.reader.topic, line, patience, || {
                self.member.try_receive(node, max, patience, consume)
            })
    }

    /// Acknowledges a worker's jobs as [`Store::ack_many`] does without a timeout. For each it returns another job, as far as those can
    /// start at once; follow with [`Self::receive`] for the rest. All that takes one write, which the threads of this subscription share.
    ///
    /// Once the token of the latest receive is fired, it only acknowledges.
    pub fn ack_and_receive(&self, tokens: &[Token]) -> Result<Vec<Delivery>> {
        self.ack_and_receive_within(tokens, &Patience::ENDLESS)
    }

    /// For the simulation. The threads that share a request also share the `patience` of one of them.
    #[doc(hidden)]
    pub fn ack_and_receive_within(
        &self,
        tokens: &[Token],
        patience: &Patience<'_>,
    ) -> Result<Vec<Delivery>> {
        let (node, member) = (self.store.node(), &self.member);
        node.check_open()?;
        if !self.is_worker() || tokens.iter().any(|token| token.member != member.reader.id) {
            return Err(Error::invalid_argument(
                "a record is not a job of this subscription; acknowledge it through the store",
            ));
        }
        match member
            .exchanges
            .join(tokens, |all| member.exchange(node, all, patience))?
        {
            // The request may have waited long for the owner, and no job should start that late.
            Exchanged::Done(jobs) if member.is_stopping() => {
                for job in jobs {
                    // After a failure the close refunds the attempt.
                    let _ = member.answer(
                        node,
                        job.token,
                        Some(Nack::Postpone(Duration::ZERO)),
                        patience,
                    );
                }
                Ok(Vec::new())
            }
            Exchanged::Done(jobs) => Ok(jobs),
            Exchanged::Declined => self
                .store
                .ack_many(tokens.to_vec(), patience)
                .map(|()| Vec::new()),
        }
    }

    /// Keeps jobs for the next receives.
    pub(crate) fn put_back(&self, jobs: Vec<Delivery>) {
        if !jobs.is_empty() {
            self.member.state.lock().ready.extend(jobs);
            // A receive that waits has heard from the owner that there is no job.
            self.store.node().inbox.wake(&self.member.reader.topic);
        }
    }

    /// Leaves the group. Unacknowledged records are delivered again, at no cost of an attempt, and waiting calls fail with CLOSED.
    pub fn close(&self) {
        self.member.leave(self.store.node());
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let reason = "a panic has left the receive loop".to_owned();
            // After a failure the close refunds the attempt.
            let _ = self
                .store
                .abandon(self.member.reader.id, reason, &Patience::of(CLOSE_TIMEOUT));
        }
        self.close();
    }
}
