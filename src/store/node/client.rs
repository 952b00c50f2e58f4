//! The link of a process that is not the owner: one connection for all its calls, and a thread that reads the replies.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::thread::JoinHandle;

use parking_lot::Mutex;

use super::Inbox;
use super::connection::{CHUNK_BYTES, Incoming};
use super::link::{Limit, Link, Outcome, negotiate};
use crate::error::{Error, ErrorKind, Result};
use crate::format::store_file::{OWNER_LOCK, SOCKET};
use crate::io::socket::{Interest, Socket, poll};
use crate::io::{Bell, Deadline, Holder, thread};
use crate::store::engine::{Host, Peer};
use crate::store::protocol::wire::{Wire, decode, first_number, frame};
use crate::store::protocol::{Call, Greeting, Hello, Response, VERSION};

pub(super) struct Client {
    socket: Socket,
    dir: PathBuf,
    /// The owner's process id.
    process: u32,
    revision: OnceLock<u32>,
    /// Held while a frame is written.
    writing: Mutex<()>,
    calls: Mutex<Calls>,
    reader: Mutex<Option<JoinHandle<()>>>,
}

#[derive(Default)]
struct Calls {
    last_number: u64,
    waiting: BTreeMap<u64, Arc<Pending>>,
    has_ended: bool,
}

#[derive(Default)]
struct Pending {
    outcome: Mutex<Option<Outcome>>,
    bell: Bell,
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
            revision: OnceLock::new(),
            writing: Mutex::default(),
            calls: Mutex::default(),
            reader: Mutex::default(),
        });
        if greeting.is_full || !client.write(|out| hello.put(out), limit)? {
            return Ok(None);
        }
        let (own, inbox) = (Arc::clone(&client), Arc::clone(inbox));
        *client.reader.lock() = Some(thread::spawn("klog-client", move || {
            let is_orderly = own.read_replies(&mut incoming, &mut chunk, &inbox);
            own.end_calls(is_orderly);
            inbox.wake_all();
        })?);
        let negotiated = negotiate(&*client, limit);
        let Ok(Some(revision)) = negotiated else {
            return client.close(true).and(negotiated).map(|_| None);
        };
        client.revision.get_or_init(|| revision);
        Ok(Some(client))
    }

    /// Returns whether the owner said goodbye.
    fn read_replies(&self, incoming: &mut Incoming, chunk: &mut [u8], inbox: &Inbox) -> bool {
        loop {
            while let Some(response) = incoming.take(|frame| decode(frame, usize::MAX)) {
                match response {
                    Some((Response::Reply(number, reply), _)) => {
                        let call = self.calls.lock().waiting.remove(&number);
                        call.inspect(|call| call.end(Outcome::Replied(reply)));
                    }
                    Some((Response::Wake(channel), _)) => inbox.wake(&channel),
                    Some((Response::Goodbye, _)) => return true,
                    None => return false,
                }
            }
            poll(
                &mut [Interest::new(self.socket.raw_fd(), true, false)],
                Deadline::NEVER,
            );
            if !incoming.fill(&self.socket, chunk) {
                return false;
            }
        }
    }

    fn end_calls(&self, is_orderly: bool) {
        self.socket.shut_down();
        let mut calls = self.calls.lock();
        calls.has_ended = true;
        for call in std::mem::take(&mut calls.waiting).into_values() {
            call.end(if is_orderly {
                Outcome::NotExecuted
            } else {
                Outcome::Lost(
                    self.unanswered(Error::new(ErrorKind::Closed, "the connection ended")),
                )
            });
        }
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
                None => return Ok(false),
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
        loop {
            let heard = pending.bell.listen();
            let outcome = pending.outcome.lock().take();
            match outcome {
                None | Some(Outcome::Lost(_)) if !is_sent => return Outcome::NotExecuted,
                Some(outcome) => return outcome,
                None => match limit.check(|e| self.unanswered(e)) {
                    Ok(until) => pending.bell.sleep(heard, until),
                    Err(error) => return Outcome::Abandoned(error),
                },
            }
        }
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
        calls.waiting.insert(number, Arc::clone(&pending));
        drop(calls);
        let outcome = self.exchange(number, call, &pending, limit);
        self.calls.lock().waiting.remove(&number);
        outcome
    }

    fn revision(&self) -> u32 {
        self.revision.get().copied().unwrap_or(0)
    }

    fn give_up(&self) {
        // An owner of revision 0 would execute the request all the same, and could not tell the outcome of the others.
        if self.revision() > 0 {
            self.calls.lock().has_ended = true;
            self.socket.shut_down();
        }
    }

    fn is_up(&self) -> bool {
        !self.calls.lock().has_ended
    }

    fn close(&self, _: bool) -> Result<()> {
        self.socket.shut_down();
        drop(self.reader.lock().take().map(JoinHandle::join));
        Ok(())
    }
}
