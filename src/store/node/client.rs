//! The link of a process that is not the owner: one connection for all its calls.
//!
//! One waiting call at a time reads the replies, so a single caller needs no other thread. Between calls a thread of the link reads,
//! but only while a wake-up is expected. Otherwise it just watches for the end of the connection, and no reply wakes it.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use std::thread::JoinHandle;

use super::Inbox;
use super::connection::{CHUNK_BYTES, Incoming};
use super::link::{INSPECTION, Limit, Link, Outcome, check_revision};
use crate::error::{Error, ErrorKind, Result};
use crate::format::store_file::{OWNER_LOCK, SOCKET};
use crate::io::socket::{EagerPoll, Interest, Socket, poll};
use crate::io::sync::Mutex;
use crate::io::{Bell, Deadline, EventFd, Holder, thread};
use crate::store::owner::{Host, Peer};
use crate::store::protocol::wire::{Wire, decode, first_number, frame};
use crate::store::protocol::{
    Call, Greeting, Hello, Reply, Request, Response, SPACE, TURN, VERSION,
};

pub(super) struct Client {
    socket: Socket,
    dir: PathBuf,
    /// The owner's process id.
    process: u32,
    /// Held while a frame is written.
    writing: Mutex<()>,
    calls: Mutex<Calls>,
    inbox: Arc<Inbox>,
    listener: Mutex<Option<JoinHandle<()>>>,
    /// Tells the listener that it must read.
    listener_event: EventFd,
}

struct Calls {
    last_number: u64,
    waiting: BTreeMap<u64, Waiting>,
    /// Whether it takes no more calls.
    has_ended: bool,
    /// Whether the end of the connection was read.
    is_drained: bool,
    /// `None` while a thread reads.
    receiver: Option<Receiver>,
    /// The topics, and the space, for which the owner has promised a wake-up.
    awaited: BTreeSet<String>,
    /// Until when other frames may arrive between calls: a transaction's turn, or the reply to an abandoned call.
    listens_until: Deadline,
    is_listener_reading: bool,
}

/// The reading side of the connection.
struct Receiver {
    incoming: Incoming,
    chunk: Vec<u8>,
    eager: EagerPoll,
}

struct Waiting {
    pending: Arc<Pending>,
    /// Whether its request was written, so that its thread is free to read.
    is_sent: bool,
}

#[derive(Default)]
struct Pending {
    outcome: Mutex<Option<Outcome>>,
    bell: Bell,
}

impl Calls {
    fn expects_frames(&self, inbox: &Inbox) -> bool {
        !self.awaited.is_empty()
            || !self.listens_until.has_passed()
            || !Interest::REPORTS_HANG_UP
            || !inbox.key_waits.is_empty()
    }

    /// Records which frames the end of a call leaves to come.
    fn note_outcome(&mut self, request: &Request, outcome: &Outcome) {
        match (outcome, request) {
            (
                Outcome::Replied(Ok(Reply::Empty)),
                Request::Fetch { reader, .. } | Request::Take { reader, .. },
            ) => {
                self.awaited.insert(reader.topic.clone());
            }
            (Outcome::Replied(Ok(Reply::Empty)), _) => {
                self.listens_until = self.listens_until.max(Deadline::within(2 * TURN));
            }
            (Outcome::Replied(Ok(Reply::Full(_))), _) => _ = self.awaited.insert(SPACE.to_owned()),
            (Outcome::Abandoned(_), _) => self.listens_until = Deadline::NEVER,
            _ => {}
        }
    }
}

impl Pending {
    fn end(&self, outcome: Outcome) {
        *self.outcome.lock() = Some(outcome);
        self.bell.ring();
    }
}

impl Client {
    pub(super) fn connect(
        host: &Host,
        hello: &Hello,
        inbox: &Arc<Inbox>,
        limit: &mut Limit<'_>,
    ) -> Result<Option<Arc<Self>>> {
        let (socket, dir) = (Socket::connect(&host.dir.join(SOCKET))?, host.dir.display());
        let (mut incoming, mut chunk) = (Incoming::default(), vec![0; CHUNK_BYTES]);
        let (version, greeting) = loop {
            let until = limit.check(|e| {
                e.because(format_args!(
                    "the owner of the store {dir} does not answer{}",
                    Holder::clause(&host.dir.join(OWNER_LOCK))
                ))
            })?;
            poll(&mut [Interest::new(socket.raw_fd(), true, false)], until);
            if !incoming.fill(&socket, &mut chunk) {
                return Ok(None);
            }
            if let Some(first) =
                incoming.take(|frame| (first_number(frame), decode::<Greeting>(frame, 0)))
            {
                break first;
            }
        };
        let Some((greeting, _)) = greeting.filter(|_| version == Some(VERSION.into())) else {
            let text = format!(
                "the owner of the store {dir} speaks protocol {}, and this process {VERSION}; use the same release of klog in both",
                version.unwrap_or(0)
            );
            return Err(Error::new(ErrorKind::Unsupported, text));
        };
        if greeting.directory != host.fs.stat(&host.dir)?.identity.inode {
            return Err(Error::new(
                ErrorKind::DirLocked,
                format!(
                    "{dir} shares its files with a store that process {} has open; use a backup instead of links",
                    greeting.process
                ),
            ));
        }
        let client = Arc::new(Self {
            socket,
            dir: host.dir.clone(),
            process: greeting.process,
            writing: Mutex::default(),
            calls: Mutex::new(Calls {
                last_number: 0,
                waiting: BTreeMap::new(),
                has_ended: false,
                is_drained: false,
                receiver: Some(Receiver {
                    incoming,
                    chunk,
                    eager: EagerPoll::default(),
                }),
                awaited: BTreeSet::new(),
                listens_until: Deadline::AT_ONCE,
                is_listener_reading: false,
            }),
            inbox: Arc::clone(inbox),
            listener: Mutex::default(),
            listener_event: EventFd::new()?,
        });
        if greeting.is_full || !client.write(|out| hello.put(out), limit)? {
            return Ok(None);
        }
        let own = Arc::clone(&client);
        *client.listener.lock() = Some(thread::spawn("klog-client", move || own.listen())?);
        match check_revision(&*client, client.process, limit) {
            Ok(true) => Ok(Some(client)),
            refused => client.close(true).and(refused).map(|_| None),
        }
    }

    /// Reads what arrives while no call does, until the connection ends.
    fn listen(&self) {
        loop {
            let mut calls = self.calls.lock();
            if calls.is_drained {
                return;
            }
            let reads = calls.expects_frames(&self.inbox) && calls.receiver.is_some();
            calls.is_listener_reading = reads;
            drop(calls);
            let socket = if reads {
                Interest::new(self.socket.raw_fd(), true, false)
            } else {
                Interest::in_hang_up(self.socket.raw_fd())
            };
            let mut interests = [
                socket,
                Interest::new(self.listener_event.raw_fd(), true, false),
            ];
            // A frame that nobody expects is read within this time.
            poll(&mut interests, Deadline::within(INSPECTION));
            if interests[1].is_ready() {
                self.listener_event.clear();
            }
            let receiver = self.calls.lock().receiver.take();
            if let Some(mut receiver) = receiver {
                self.receive(&mut receiver);
                let mut calls = self.calls.lock();
                calls.receiver = Some(receiver);
                calls.is_listener_reading = true;
                self.pass_on_reading(&mut calls);
            }
        }
    }

    /// Must follow each change after which nobody may be reading. Wakes a call to do that, or else the listener if it is needed.
    fn pass_on_reading(&self, calls: &mut Calls) {
        if calls.receiver.is_none() {
            return;
        }
        if let Some(next) = calls.waiting.values().find(|call| call.is_sent) {
            next.pending.bell.ring();
        } else if calls.expects_frames(&self.inbox)
            && !std::mem::replace(&mut calls.is_listener_reading, true)
        {
            self.listener_event.set();
        }
    }

    /// Reads once without waiting, and handles the complete frames.
    fn receive(&self, receiver: &mut Receiver) {
        let is_open = receiver.incoming.fill(&self.socket, &mut receiver.chunk);
        while let Some(response) = receiver.incoming.take(|frame| decode(frame, usize::MAX)) {
            match response {
                Some((Response::Reply(number, reply), _)) => {
                    let call = self.calls.lock().waiting.remove(&number);
                    call.inspect(|call| call.pending.end(Outcome::Replied(reply)));
                }
                Some((Response::Wake(channel), _)) => {
                    self.calls.lock().awaited.remove(&channel);
                    self.inbox.wake(&channel);
                }
                Some((Response::Goodbye, _)) => return self.end_calls(true),
                None => return self.end_calls(false),
            }
        }
        if !is_open {
            self.end_calls(false);
        }
    }

    /// `is_orderly` is whether the owner said goodbye.
    fn end_calls(&self, is_orderly: bool) {
        self.socket.shut_down();
        let mut calls = self.calls.lock();
        calls.has_ended = true;
        calls.is_drained = true;
        for call in std::mem::take(&mut calls.waiting).into_values() {
            call.pending.end(if is_orderly {
                Outcome::NotExecuted
            } else {
                Outcome::Lost(
                    self.unanswered(Error::new(ErrorKind::Closed, "the connection ended")),
                )
            });
        }
        drop(calls);
        self.inbox.wake_all();
    }

    fn unanswered(&self, error: Error) -> Error {
        error.because(format_args!(
            "process {}, which owns the store {}, has not answered",
            self.process,
            self.dir.display()
        ))
    }

    /// Returns whether the whole frame was written. If not, the owner does not execute it.
    fn write(&self, put: impl FnOnce(&mut Vec<u8>), limit: &mut Limit<'_>) -> Result<bool> {
        let (mut bytes, mut written) = (Vec::with_capacity(512), 0);
        frame(&mut bytes, put);
        let mut check = || limit.check(|e| self.unanswered(e));
        let mut writing = self.writing.try_lock();
        while writing.is_none() {
            writing = self
                .writing
                .try_lock_for(check()?.left().unwrap_or_default());
        }
        while written < bytes.len() {
            match self.socket.write(&bytes[written..]) {
                // No other frame can follow half of one.
                Some(0) => poll(
                    &mut [Interest::new(self.socket.raw_fd(), false, true)],
                    check().inspect_err(|_| self.socket.shut_down())?,
                ),
                Some(len) => written += len,
                None => {
                    if written > 0 {
                        self.socket.shut_down();
                    }
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    fn exchange(
        &self,
        number: u64,
        call: Call<'_>,
        pending: &Pending,
        limit: &mut Limit<'_>,
    ) -> Outcome {
        let is_sent = match self.write(
            |out| {
                number.put(out);
                call.put(out);
            },
            limit,
        ) {
            Ok(is_sent) => is_sent,
            Err(error) => return Outcome::Unsent(error),
        };
        let mut receiver = None;
        let outcome = loop {
            let heard = pending.bell.listen();
            if receiver.is_none() {
                let mut calls = self.calls.lock();
                calls
                    .waiting
                    .entry(number)
                    .and_modify(|own| own.is_sent = true);
                receiver = calls.receiver.take();
            }
            let outcome = pending.outcome.lock().take();
            let until = match outcome {
                None | Some(Outcome::Lost(_)) if !is_sent => break Outcome::NotExecuted,
                Some(outcome) => break outcome,
                None => match limit.check(|e| self.unanswered(e)) {
                    Ok(until) => until,
                    Err(error) => break Outcome::Abandoned(error),
                },
            };
            let Some(receiver) = &mut receiver else {
                pending.bell.sleep(heard, until);
                continue;
            };
            let interests = &mut [Interest::new(self.socket.raw_fd(), true, false)];
            if call.request.is_quick() {
                receiver.eager.poll(interests, until);
            } else {
                poll(interests, until);
            }
            self.receive(receiver);
        };
        if receiver.is_some() {
            self.calls.lock().receiver = receiver;
        }
        outcome
    }
}

impl Link for Client {
    fn call(&self, call: Call<'_>, limit: &mut Limit<'_>) -> Outcome {
        let pending = Arc::new(Pending::default());
        let mut calls = self.calls.lock();
        if calls.has_ended {
            return Outcome::NotExecuted;
        }
        calls.last_number += 1;
        let number = calls.last_number;
        let waiting = Waiting {
            pending: Arc::clone(&pending),
            is_sent: false,
        };
        calls.waiting.insert(number, waiting);
        drop(calls);
        let outcome = self.exchange(number, call, &pending, limit);
        let mut calls = self.calls.lock();
        calls.waiting.remove(&number);
        calls.note_outcome(call.request, &outcome);
        self.pass_on_reading(&mut calls);
        outcome
    }

    fn give_up(&self) {
        self.calls.lock().has_ended = true;
        self.socket.shut_down();
    }

    fn is_up(&self) -> bool {
        !self.calls.lock().has_ended
    }

    fn close(&self, _: bool) -> Result<()> {
        self.socket.shut_down();
        drop(self.listener.lock().take().map(JoinHandle::join));
        Ok(())
    }
}
