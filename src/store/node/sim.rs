//! Processes that share a store on a simulated disk, in one thread. Their requests are encoded as for a socket.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, OnceLock, Weak};

use parking_lot::Mutex;

use super::link::{Limit, Link, Outcome, Transport};
use super::{Inbox, Node};
use crate::error::{Error, ErrorKind, Result};
use crate::io::{Clock, FileOperation, FileSystem, FileWatch, WatchedFs};
use crate::service::Patience;
use crate::store::engine::{Engine, Host, Session};
use crate::store::protocol::wire::{Wire, decode, frame};
use crate::store::protocol::{Greeting, Hello, REQUEST_BYTES_MAX, Request, Response};
use crate::store::{Store, StoreOptions};

/// The engine that listens, and its process.
type Listener = Mutex<Option<(Weak<Engine>, Arc<Life>)>>;

/// A machine with one store, for crash tests. Nothing runs in the background, so calls must not wait.
pub struct SimMachine {
    fs: Arc<dyn FileSystem>,
    clock: Arc<dyn Clock>,
    dir: PathBuf,
    listener: Arc<Listener>,
}

/// A process that has the store open. Dropping it closes the store.
pub struct SimProcess {
    store: Store,
    life: Arc<Life>,
}

#[derive(Debug)]
struct Life {
    /// The file operations and replies before it dies, plus one.
    steps: AtomicU64,
    node: OnceLock<Weak<Node>>,
}

impl Life {
    fn step(&self) -> Result<()> {
        match self
            .steps
            .fetch_update(SeqCst, SeqCst, |left| left.checked_sub(1))
        {
            Ok(2..) => Ok(()),
            _ => Err(Error::from_io(
                "use",
                Path::new("a killed process"),
                &std::io::Error::from_raw_os_error(libc::EIO),
            )),
        }
    }

    fn kill(&self) {
        self.steps.store(0, SeqCst);
        drop(
            self.node
                .get()
                .and_then(Weak::upgrade)
                .map(|node| node.close(false)),
        );
    }
}

impl FileWatch for Life {
    fn before(&self, _: FileOperation, _: &Path) -> Result<()> {
        self.step()
    }
}

impl SimMachine {
    /// A machine on which no process runs yet.
    pub fn new(fs: Arc<dyn FileSystem>, clock: Arc<dyn Clock>, dir: impl Into<PathBuf>) -> Self {
        Self {
            fs,
            clock,
            dir: dir.into(),
            listener: Arc::default(),
        }
    }

    /// Starts a process that opens the store.
    pub fn start(&self, options: &StoreOptions) -> Result<SimProcess> {
        let life = Arc::new(Life {
            steps: AtomicU64::new(u64::MAX),
            node: OnceLock::new(),
        });
        let fs = Arc::new(WatchedFs::new(Arc::clone(&self.fs), Arc::clone(&life) as _));
        let host = Host {
            dir: self.dir.clone(),
            fs,
            clock: Arc::clone(&self.clock),
            has_threads: false,
            bell: Arc::default(),
        };
        let transport = Wires {
            listener: Arc::clone(&self.listener),
            life: Arc::clone(&life),
        };
        let node = Node::open(host, Box::new(transport), options, &Patience::NONE)?;
        life.node.get_or_init(|| Arc::downgrade(&node));
        Ok(SimProcess {
            store: Store::of(node),
            life,
        })
    }
}

impl SimProcess {
    /// Its handle.
    pub fn store(&self) -> &Store {
        &self.store
    }

    /// If it is the owner, runs the deferred syncs and the background tasks that are due.
    pub fn tick(&self) {
        self.store.node().maintain(true);
    }

    /// Lets it die after so many more file operations and replies. If that happens in a call of its own, [`Self::kill`] must follow.
    pub fn die_after(&self, steps: u64) {
        if !self.is_dead() {
            self.life.steps.store(steps.saturating_add(1), SeqCst);
        }
    }

    /// Whether it is the owner.
    pub fn is_owner(&self) -> bool {
        self.store
            .node()
            .link
            .read()
            .as_ref()
            .is_some_and(|link| link.is_owner())
    }

    /// Whether it has died.
    pub fn is_dead(&self) -> bool {
        self.life.steps.load(SeqCst) == 0
    }

    /// Ends it without a further write, and releases its locks.
    pub fn kill(&self) {
        self.life.kill();
    }

    /// Decodes a frame as each kind, and executes it if it is a request. Returns whether it was one.
    #[doc(hidden)]
    pub fn fuzz(&self, frame: &[u8]) -> bool {
        let _ = (
            decode::<Greeting>(frame, 0),
            decode::<Hello>(frame, REQUEST_BYTES_MAX),
            decode::<Response>(frame, REQUEST_BYTES_MAX),
        );
        let Some(((_, mut request), _)) = decode::<(u64, Request)>(frame, REQUEST_BYTES_MAX) else {
            return false;
        };
        // A fuzzer cannot guess the random ids.
        if let Request::Fetch(reader, _)
        | Request::Take(reader, _)
        | Request::Answer(reader, ..)
        | Request::Leave(reader) = &mut request
            && let Some(member) = self.store.node().members().get(reader.id.number as usize)
        {
            let own = Arc::make_mut(reader);
            (own.id, own.instance) = (member.reader.id, member.reader.instance);
        }
        let reply = self.store.node().call(&request, &Patience::NONE);
        assert!(
            !reply.is_err_and(|e| e.message().contains("internal error")),
            "{request:?}"
        );
        true
    }
}

struct Wires {
    listener: Arc<Listener>,
    life: Arc<Life>,
}

impl Transport for Wires {
    fn connect(
        &self,
        host: &Host,
        hello: &Hello,
        inbox: &Arc<Inbox>,
        _: &mut Limit<'_>,
    ) -> Result<Option<Arc<dyn Link>>> {
        let found = self.listener.lock().clone();
        if let Some((engine, owner)) =
            found.and_then(|(engine, owner)| Some((engine.upgrade()?, owner)))
        {
            if !engine.is_retired() {
                return Ok(Some(Arc::new(Remote {
                    session: engine.attach(&carry(hello)?, Arc::clone(inbox) as _),
                    engine,
                    owner,
                })));
            }
            // What the thread of a retired owner does.
            let old = owner
                .node
                .get()
                .and_then(Weak::upgrade)
                .and_then(|node| node.link.write().take());
            drop(old.map(|old| old.close(true)));
        }
        Err(Error::from_io(
            "connect to",
            &host.dir,
            &std::io::Error::from_raw_os_error(libc::ENOENT),
        ))
    }

    fn serve(&self, _: &Host, engine: &Arc<Engine>) -> Result<Box<dyn Send>> {
        *self.listener.lock() = Some((Arc::downgrade(engine), Arc::clone(&self.life)));
        Ok(Box::new(()))
    }
}

fn carry<T: Wire>(value: &T) -> Result<T> {
    let mut bytes = Vec::new();
    frame(&mut bytes, |out| value.put(out));
    decode(&bytes, REQUEST_BYTES_MAX)
        .map(|(value, _)| value)
        .ok_or_else(|| Error::new(ErrorKind::Bug, "a frame cannot be decoded"))
}

struct Remote {
    engine: Arc<Engine>,
    session: Arc<Session>,
    owner: Arc<Life>,
}

impl Link for Remote {
    fn call(&self, request: &Request, _: &mut Limit<'_>) -> Outcome {
        let Some(reply) = carry(request).map_or_else(
            |e| Some(Err(e)),
            |request| self.engine.execute(&self.session, &request),
        ) else {
            return Outcome::NotExecuted;
        };
        match self.owner.step() {
            Ok(()) => Outcome::Replied(carry(&reply).flatten()),
            Err(death) => {
                self.owner.kill();
                Outcome::Lost(death)
            }
        }
    }

    fn is_up(&self) -> bool {
        !self.engine.is_retired()
    }

    fn close(&self, _: bool) -> Result<()> {
        self.engine.detach(&self.session);
        Ok(())
    }
}
