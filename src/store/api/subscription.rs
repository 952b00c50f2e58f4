//! The handle of a subscription. It keeps its own progress, so it continues under any owner.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;

use parking_lot::Mutex;

use super::{Store, Topic};
use crate::error::{Error, ErrorKind, Result};
use crate::service::Patience;
use crate::store::engine::Peer;
use crate::store::node::{Attempt, Node};
use crate::store::protocol::{Progress, Reader, Reply, Request, Take, unexpected_reply};
use crate::store::{Delivery, Nack, SubscribeOptions, Token};

/// How long a close waits for an owner.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(8);

/// Receives the records of a topic. It is thread-safe, so workers can share one. Dropping it leaves its group.
#[derive(Debug)]
pub struct Subscription {
    pub(super) store: Store,
    member: Arc<Member>,
}

#[derive(Debug)]
pub(in crate::store) struct Member {
    pub(in crate::store) reader: Arc<Reader>,
    is_closed: AtomicBool,
    /// Held during a request for records, but not while waiting for them.
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    ready: VecDeque<Delivery>,
    progress: Progress,
    take: Take,
}

type Consume<'a> = &'a mut dyn FnMut(&mut VecDeque<Delivery>) -> Result<()>;

impl Member {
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
        while state.ready.is_empty() {
            (state.take.serial, state.take.max) =
                (state.take.serial + 1, max.try_into().unwrap_or(u32::MAX));
            let request = match self.reader.options.work {
                Some(_) => Request::Take(Arc::clone(&self.reader), state.take),
                None => Request::Fetch(Arc::clone(&self.reader), state.progress.clone()),
            };
            let reply = node.call(&request, patience)?;
            state.take.confirmed = state.take.serial;
            match reply {
                Reply::Records(records, progress) => {
                    (state.ready, state.progress) = (records.into(), progress);
                }
                Reply::Empty => return Ok(Attempt::Wait(None)),
                _ => return Err(unexpected_reply()),
            }
        }
        consume(&mut state.ready).map(Attempt::Done)
    }

    pub(super) fn answer(
        &self,
        node: &Node,
        token: Token,
        nack: Option<Nack>,
        patience: &Patience<'_>,
    ) -> Result<()> {
        let reply = node.call(
            &Request::Answer(Arc::clone(&self.reader), token, nack),
            patience,
        );
        if reply.as_ref().map_or_else(
            |e| e.kind() == ErrorKind::NotHeld,
            |reply| matches!(reply, Reply::Reset),
        ) {
            self.drop_read_ahead(token);
        }
        reply.map(drop)
    }

    /// Fetches the records again that were read ahead together with a refused token, because the group may have been reset.
    pub(super) fn drop_read_ahead(&self, refused: Token) {
        if self.reader.options.work.is_some() {
            return;
        }
        let state = &mut *self.state.lock();
        if state.progress.epoch == refused.serial {
            for record in state.ready.drain(..).rev() {
                if let Some(place) = state
                    .progress
                    .places
                    .iter_mut()
                    .find(|place| place.lane == record.token.lane)
                {
                    (place.offset, place.missed) = (record.offset, record.missed);
                }
            }
        }
    }

    pub(super) fn leave(&self, node: &Node) {
        if !node.is_inherited() && !self.is_closed.swap(true, SeqCst) {
            node.inbox.wake(&self.reader.topic);
            leave(node, &self.reader);
        }
    }
}

/// After a failure the owner notices it by itself: from the next hello, or when this process ends.
fn leave(node: &Node, reader: &Arc<Reader>) {
    if node.remove_member(reader.id.number) {
        let _ = node.call(
            &Request::Leave(Arc::clone(reader)),
            &Patience::of(LEAVE_TIMEOUT),
        );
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
        let Reply::Joined(instance, progress) =
            joined.inspect_err(|_| leave(store.node(), &reader))?
        else {
            return Err(unexpected_reply());
        };
        Arc::make_mut(&mut reader).instance = instance;
        let member = Arc::new(Member {
            reader,
            is_closed: AtomicBool::new(false),
            state: Mutex::new(State {
                progress,
                ..State::default()
            }),
        });
        store.node().register(id.number, &member);
        Ok(Self {
            store: store.clone(),
            member,
        })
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
        node.inbox.wait(&self.member.reader.topic, patience, || {
            self.member.try_receive(node, max, patience, consume)
        })
    }

    /// Leaves the group. Unacknowledged records are delivered again, at no cost of an attempt, and waiting calls fail with CLOSED.
    pub fn close(&self) {
        self.member.leave(self.store.node());
    }
}

impl Drop for Subscription {
    fn drop(&mut self) {
        self.close();
    }
}
