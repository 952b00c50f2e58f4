//! The connections between simulated processes. They can delay a request, and break.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Weak};

use super::Life;
use crate::error::{Error, ErrorKind, Result};
use crate::io::sync::Mutex;
use crate::store::node::Inbox;
use crate::store::node::link::{Limit, Link, Listener, Outcome, Transport, check_revision};
use crate::store::owner::{Engine, Host, Peer, Session};
use crate::store::protocol::wire::{Wire, decode, frame};
use crate::store::protocol::{Call, Hello, OwnedCall, REQUEST_BYTES_MAX, Request};

/// What happens to a request on its way.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SimMishap {
    /// The owner pauses before it reads the request, for longer than a call waits.
    PauseBeforeRead,
    /// It pauses once a thread has started on the request.
    PauseAfterStart,
    /// It pauses before it replies.
    PauseBeforeReply,
    /// The connection ends once a thread has started on the request.
    BreakAfterStart,
    /// It ends before the reply.
    BreakBeforeReply,
}

/// The engine that listens, and its process.
type Listening = (Arc<Engine>, Arc<Life>);

#[derive(Default)]
pub(super) struct Network {
    listening: Mutex<Option<Listening>>,
    /// The connections that the engine has not detached.
    lines: Mutex<Vec<Arc<Line>>>,
    delayed: Mutex<Vec<Delayed>>,
}

struct Delayed {
    line: Arc<Line>,
    call: OwnedCall,
    has_started: bool,
}

/// The owner's side of a connection.
struct Line {
    engine: Arc<Engine>,
    session: Arc<Session>,
    end: Arc<End>,
}

struct End {
    inbox: Arc<Inbox>,
    has_ended: AtomicBool,
    /// Whether the next check belongs to a request that started before the end.
    is_starting: AtomicBool,
}

impl Peer for End {
    fn wake(&self, channel: &str) {
        self.inbox.wake(channel);
    }

    fn is_remote(&self) -> bool {
        true
    }

    fn is_gone(&self) -> bool {
        !self.is_starting.swap(false, SeqCst) && self.has_ended.load(SeqCst)
    }
}

impl Network {
    pub(super) fn delayed(&self) -> usize {
        self.delayed.lock().len()
    }

    pub(super) fn deliver(&self, index: usize) {
        let Delayed {
            line,
            call,
            has_started,
        } = self.delayed.lock().remove(index);
        line.end.is_starting.store(has_started, SeqCst);
        drop(line.engine.execute(&line.session, call.as_call()));
        line.end.is_starting.store(false, SeqCst);
        self.detach_ended();
    }

    /// Detaches the connections that have ended and have no request left, as a server does.
    fn detach_ended(&self) {
        let delayed = self.delayed.lock();
        self.lines.lock().retain(|line| {
            let is_needed = !line.end.has_ended.load(SeqCst)
                || delayed
                    .iter()
                    .any(|request| Arc::ptr_eq(&request.line, line));
            if !is_needed {
                line.engine.detach(&line.session);
            }
            is_needed
        });
    }

    /// What the thread of an owner does once its engine has retired.
    fn step_down(owner: &Life) {
        if let Some(node) = owner.node.get().and_then(Weak::upgrade) {
            node.unlink(&mut node.election.lock());
        }
    }
}

struct Serving(Arc<Network>);

impl Listener for Serving {
    fn is_reachable(&self) -> bool {
        true
    }
}

impl Drop for Serving {
    fn drop(&mut self) {
        *self.0.listening.lock() = None;
        self.0.delayed.lock().clear();
        for line in &*self.0.lines.lock() {
            line.end.has_ended.store(true, SeqCst);
        }
        self.0.detach_ended();
    }
}

pub(super) struct Wires {
    pub(super) network: Arc<Network>,
    pub(super) life: Arc<Life>,
}

impl Transport for Wires {
    fn connect(
        &self,
        host: &Host,
        hello: &Hello,
        inbox: &Arc<Inbox>,
        limit: &mut Limit<'_>,
    ) -> Result<Option<Arc<dyn Link>>> {
        let network = &self.network;
        let found = network.listening.lock().clone();
        let (engine, owner) = match found {
            Some((engine, owner)) if !engine.is_retired() => (engine, owner),
            retired => {
                retired.inspect(|(_, owner)| Network::step_down(owner));
                let missing = std::io::Error::from_raw_os_error(libc::ENOENT);
                return Err(Error::from_io("connect to", &host.dir, &missing));
            }
        };
        let end = Arc::new(End {
            inbox: Arc::clone(inbox),
            has_ended: AtomicBool::new(false),
            is_starting: AtomicBool::new(false),
        });
        let Some(session) = engine.attach(&carry(|out| hello.put(out))?, Arc::clone(&end) as _)
        else {
            // The client waits until the requests of its earlier connection have ended.
            let own = network
                .delayed
                .lock()
                .iter()
                .position(|request| Arc::ptr_eq(&request.line.end.inbox, inbox));
            own.inspect(|index| network.deliver(*index));
            return Ok(None);
        };
        let line = Arc::new(Line {
            engine,
            session,
            end,
        });
        network.lines.lock().push(Arc::clone(&line));
        let remote = Remote {
            network: Arc::clone(network),
            line,
            life: Arc::clone(&self.life),
            owner,
        };
        if !check_revision(&remote, std::process::id(), limit)? {
            return remote.close(true).map(|()| None);
        }
        Ok(Some(Arc::new(remote)))
    }

    fn serve(&self, _: &Host, engine: &Arc<Engine>) -> Result<Box<dyn Listener>> {
        *self.network.listening.lock() = Some((Arc::clone(engine), Arc::clone(&self.life)));
        Ok(Box::new(Serving(Arc::clone(&self.network))))
    }
}

/// Decodes what `put` writes.
fn carry<T: Wire>(put: impl FnOnce(&mut Vec<u8>)) -> Result<T> {
    let mut bytes = Vec::new();
    frame(&mut bytes, put);
    decode(&bytes, REQUEST_BYTES_MAX)
        .map(|(value, _)| value)
        .ok_or_else(|| Error::new(ErrorKind::Bug, "a frame cannot be decoded"))
}

/// The client's side of a connection.
struct Remote {
    network: Arc<Network>,
    line: Arc<Line>,
    life: Arc<Life>,
    owner: Arc<Life>,
}

impl Remote {
    fn delay(&self, call: OwnedCall, has_started: bool) {
        self.network.delayed.lock().push(Delayed {
            line: Arc::clone(&self.line),
            call,
            has_started,
        });
    }

    fn break_off(&self) -> Outcome {
        self.line.end.has_ended.store(true, SeqCst);
        self.network.detach_ended();
        Outcome::Lost(Error::new(ErrorKind::Closed, "the connection ended"))
    }

    fn execute(&self, call: &OwnedCall) -> Outcome {
        let reply = self.line.engine.execute(&self.line.session, call.as_call());
        if let Err(death) = self.owner.step() {
            self.owner.kill();
            return Outcome::Lost(death);
        }
        reply.map_or(Outcome::NotExecuted, |reply| {
            Outcome::Replied(carry(|out| reply.put(out)).flatten())
        })
    }
}

impl Link for Remote {
    fn call(&self, call: Call<'_>, limit: &mut Limit<'_>) -> Outcome {
        let call: OwnedCall = match carry(|out| call.put(out)) {
            Ok(call) => call,
            Err(error) => return Outcome::Unsent(error),
        };
        let mishap = self
            .life
            .mishap
            .lock()
            .take_if(|_| !matches!(call.request, Request::Negotiate { .. }));
        let outcome = match mishap {
            None => self.execute(&call),
            Some(SimMishap::BreakAfterStart) => {
                self.delay(call, true);
                self.break_off()
            }
            Some(SimMishap::BreakBeforeReply) => {
                self.execute(&call);
                self.break_off()
            }
            Some(pause) => {
                limit.expire();
                let Err(timeout) = limit.check(|e| e.because("the owner is paused")) else {
                    return self.execute(&call);
                };
                if pause == SimMishap::PauseBeforeReply {
                    self.execute(&call);
                } else {
                    self.delay(call, pause == SimMishap::PauseAfterStart);
                }
                Outcome::Abandoned(timeout)
            }
        };
        let others = self
            .life
            .pause
            .0
            .lock()
            .take_if(|_| matches!(outcome, Outcome::Lost(_)));
        if let Some(run) = others {
            run();
        }
        outcome
    }

    fn is_up(&self) -> bool {
        !self.line.engine.is_retired() && !self.line.end.has_ended.load(SeqCst)
    }

    fn give_up(&self) {
        self.break_off();
    }

    fn close(&self, _: bool) -> Result<()> {
        self.break_off();
        Ok(())
    }
}
