//! Processes that share a store on a simulated disk, in one thread. Their requests are encoded as for a socket.

mod wires;

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, OnceLock, Weak};

use super::Node;
use super::link::Limit;
use crate::error::{Error, Result};
use crate::format::store_file::session_lock;
use crate::io::sync::Mutex;
use crate::io::{Clock, FileOperation, FileSystem, FileWatch, OpenMode, WatchedFs};
use crate::service::Patience;
use crate::store::owner::Host;
use crate::store::protocol::wire::decode;
use crate::store::protocol::{
    Call, Greeting, Hello, OwnedCall, REQUEST_BYTES_MAX, Request, Response, Ticket, Write, receipt,
};
use crate::store::{Delivery, Message, Store, StoreOptions};
use crate::types::Offset;

pub use wires::SimMishap;
use wires::{Network, Wires};

/// A machine with one store, for crash tests. Nothing runs in the background, so calls must not wait.
pub struct SimMachine {
    fs: Arc<dyn FileSystem>,
    clock: Arc<dyn Clock>,
    dir: PathBuf,
    network: Arc<Network>,
    index_tail_bytes: u64,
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
    /// What happens to its next request to another process.
    mishap: Mutex<Option<SimMishap>>,
    pause: Pause,
}

/// What other processes do between the end of its connection and its next step.
#[derive(Default)]
struct Pause(Mutex<Option<Box<dyn FnOnce() + Send>>>);

impl std::fmt::Debug for Pause {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Pause")
    }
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

    fn is_dead(&self) -> bool {
        self.steps.load(SeqCst) == 0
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
            network: Arc::default(),
            index_tail_bytes: crate::keys::TAIL_BYTES,
        }
    }

    /// Lets the processes that start later write a file of a key index for every so many bytes of a topic, instead of 2 MiB.
    pub fn set_index_tail_bytes(&mut self, bytes: u64) {
        self.index_tail_bytes = bytes;
    }

    /// Starts a process that opens the store.
    pub fn start(&self, options: &StoreOptions) -> Result<SimProcess> {
        let life = Arc::new(Life {
            steps: AtomicU64::new(u64::MAX),
            node: OnceLock::new(),
            mishap: Mutex::default(),
            pause: Pause::default(),
        });
        let fs = Arc::new(WatchedFs::new(Arc::clone(&self.fs), Arc::clone(&life) as _));
        let host = Host {
            dir: self.dir.clone(),
            fs,
            clock: Arc::clone(&self.clock),
            has_threads: false,
            bell: Arc::default(),
            index_tail_bytes: self.index_tail_bytes,
        };
        let transport = Wires {
            network: Arc::clone(&self.network),
            life: Arc::clone(&life),
        };
        let node = Node::open(host, Box::new(transport), options, &Patience::NONE)?;
        life.node.get_or_init(|| Arc::downgrade(&node));
        Ok(SimProcess {
            store: Store::of(node),
            life,
        })
    }

    /// How many requests have not reached their owner yet.
    pub fn delayed(&self) -> usize {
        self.network.delayed()
    }

    /// Lets one of those arrive. 0 is the oldest.
    pub fn deliver(&self, index: usize) {
        self.network.deliver(index);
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

    /// If it is the owner, panics unless its count of the space matches the files in `fs`. No call may be running.
    #[doc(hidden)]
    pub fn recount_space(&self, fs: &dyn FileSystem) {
        if let Some(link) = self
            .store
            .node()
            .link()
            .filter(|link| link.is_up() && !self.is_dead())
        {
            link.recount_space(fs);
        }
    }

    /// Lets it die after so many more file operations and replies. If that happens in a call of its own, [`Self::kill`] must follow.
    pub fn die_after(&self, steps: u64) {
        if !self.is_dead() {
            self.life.steps.store(steps.saturating_add(1), SeqCst);
        }
    }

    /// Sets what happens to its next request to another process. Returns the previous mishap if that has not happened.
    pub fn set_mishap(&self, mishap: Option<SimMishap>) -> Option<SimMishap> {
        std::mem::replace(&mut self.life.mishap.lock(), mishap)
    }

    /// Runs `others` when its connection next ends during a call, as if it were paused then.
    pub fn pause_when_disconnected(&self, others: impl FnOnce() + Send + 'static) {
        *self.life.pause.0.lock() = Some(Box::new(others));
    }

    /// Makes one attempt of the wait for a key that has this id, as an event loop does. It stays open unless it returns a record or fails.
    pub fn try_wait_for_key(
        &self,
        id: u64,
        topic: &str,
        key: &[u8],
        after: Option<Offset>,
    ) -> Result<Option<Delivery>> {
        let node = self.store.node();
        let wait = node.open_wait(Some(id), topic, key)?;
        let after = after.unwrap_or(Offset::NONE);
        let outcome = node.attempt_wait(&wait, after, true, &Patience::NONE);
        if !matches!(outcome, Ok(None)) {
            self.end_wait(id);
        }
        outcome
    }

    /// Whether an open wait for a key was woken since its last attempt.
    pub fn is_woken(&self, id: u64) -> bool {
        self.store.node().inbox.key_waits.is_woken(id)
    }

    /// Returns a function that says whether the process has been woken since this call, as a waiting subscription would be.
    pub fn watch_wake_ups(&self) -> impl Fn() -> bool + use<> {
        let inbox = Arc::clone(&self.store.node().inbox);
        let heard = inbox.wakes.listen();
        move || inbox.wakes.listen() != heard
    }

    /// Cancels a wait for a key. The owner learns that at this process's next [`Self::tick`].
    pub fn end_wait(&self, id: u64) {
        // A process that has died has no waits.
        let _ = self.store.node().end_wait_with_id(id);
    }

    /// Whether it has a working link to an owner. If not, it would look for the next at once, and wake all its waiting calls.
    pub fn is_linked(&self) -> bool {
        self.store.node().is_linked()
    }

    /// Whether it is the owner.
    pub fn is_owner(&self) -> bool {
        self.store.node().link().is_some_and(|link| link.is_owner())
    }

    /// Whether it has died.
    pub fn is_dead(&self) -> bool {
        self.life.is_dead()
    }

    /// Ends it without a further write, and releases its locks.
    pub fn kill(&self) {
        self.life.kill();
    }

    /// Has the owner settle calls whose receipt is `body`, with a correct id and checksum. Returns whether that was a receipt.
    #[doc(hidden)]
    pub fn fuzz_receipt(&self, body: &[u8]) -> Result<bool> {
        let node = self.store.node();
        let reservation = node.presence.reserve(body.len() as u64 + 32);
        let reservation =
            reservation.ok_or_else(|| Error::invalid_argument("it has no session file"))?;
        let ticket = Ticket {
            is_repeated: true,
            ..reservation.ticket
        };
        let bytes = receipt::seal(ticket.id, |out| out.extend(body));
        let path = node.host.dir.join(session_lock(node.session));
        node.host
            .fs
            .open(&path, OpenMode::ReadWrite)?
            .write_at(&bytes, ticket.position)?;
        let write = Write {
            sends: vec![(
                "q".into(),
                vec![Message::new("k", "v"), Message::unkeyed("v")],
            )],
            ..Write::default()
        };
        let requests = [
            Request::Write(write),
            Request::Requeue {
                topic: "q".into(),
                group: "w".into(),
            },
            Request::DeleteGroup {
                topic: "q".into(),
                group: "w".into(),
            },
            Request::DeleteTopic { topic: "q".into() },
        ];
        for request in &requests {
            let call = Call {
                ticket: Some(ticket),
                ..Call::of(request)
            };
            node.link()
                .map(|link| link.call(call, &mut Limit::new(&Patience::NONE)));
            assert!(node.is_linked(), "{request:?} had an internal error");
        }
        Ok(receipt::parse(ticket.id, &bytes).is_ok())
    }

    /// Decodes a frame as each kind, and executes it if it is a request. Returns whether it was one.
    #[doc(hidden)]
    pub fn fuzz(&self, frame: &[u8]) -> bool {
        let _ = (
            decode::<Greeting>(frame, 0),
            decode::<Hello>(frame, REQUEST_BYTES_MAX),
            decode::<Response>(frame, REQUEST_BYTES_MAX),
        );
        let Some(((_, mut call), _)) = decode::<(u64, OwnedCall)>(frame, REQUEST_BYTES_MAX) else {
            return false;
        };
        // A fuzzer cannot guess the random ids.
        if let Request::Fetch { reader, .. }
        | Request::Take { reader, .. }
        | Request::Answer { reader, .. }
        | Request::Exchange { reader, .. }
        | Request::Holds { reader, .. }
        | Request::IsHeld { reader, .. }
        | Request::SpareAttempt { reader, .. }
        | Request::Leave(reader) = &mut call.request
            && let Some(member) = self.store.node().members().get(reader.id.number as usize)
        {
            let own = Arc::make_mut(reader);
            (own.id, own.instance) = (member.reader.id, member.reader.instance);
        }
        let reply = self
            .store
            .node()
            .call_for(call.as_call(), None, &Patience::NONE);
        assert!(
            !reply.is_err_and(|e| e.message().contains("internal error")),
            "{call:?}"
        );
        true
    }
}
