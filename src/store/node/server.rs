//! Serves other processes. One thread polls all sockets and never waits for a client; a bounded pool executes the requests,
//! apart from a quick one that arrives alone ([`Relay`]).
//!
//! A request is quick if it needs no sync. If it takes over a millisecond, a second thread takes the connections over. All requests
//! then go to other threads for 1 ms, and for up to 200 ms if that recurs. Up to 32 threads execute the other requests, 16 for one
//! client. Started requests may take 128 MiB, and so may the connections' buffers; beyond that the largest connection is ended.
//!
//! An owner without clients has three threads: the one that polls, `klog-store` for the deferred syncs, and `klog-background` for
//! retention and checkpoints. The latter two can wait for the disk, so neither could answer a first client in time.

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::thread::JoinHandle;
use std::time::Duration;

use super::connection::{CHUNK_BYTES, Incoming, Outgoing};
use super::link::{Listener, other_release};
use super::relay::{Relay, Streak};
use crate::error::{Error, ErrorKind, Result};
use crate::format::store_file::{OWNER_LOCK, SOCKET};
use crate::io::socket::{EagerPoll, Interest, Socket, poll};
use crate::io::sync::Mutex;
use crate::io::thread::Permit;
use crate::io::{Deadline, EventFd, FileIdentity, FileSystem, default_max_open, thread};
use crate::store::owner::{Engine, Host, Peer, Session};
use crate::store::protocol::wire::{Wire, decode, first_number};
use crate::store::protocol::{
    Greeting, Hello, OwnedCall, REQUEST_BYTES_MAX, REVISION, Request, Response, VERSION,
};

const CONNECTIONS_MAX: usize = 1024;
const THREADS_MAX: usize = 32;
/// Further requests of a connection stay in its socket, so that one client cannot take all threads.
const RUNNING_MAX: usize = 16;
/// A connection is not read while it has more unsent replies.
const UNSENT_BYTES_MAX: usize = 1 << 20;
/// The buffers of all connections. Beyond it, the largest one is ended.
const BYTES_MAX: usize = 4 * REQUEST_BYTES_MAX;
/// The time for a hello, and for taking the last replies.
const PATIENCE: Duration = Duration::from_secs(5);

/// Polling many connections takes longer than a quick request. So if only one of them calls, the others are polled at this interval.
const IDLE_POLL_INTERVAL: Duration = Duration::from_micros(500);
const FEW_CONNECTIONS: usize = 16;

/// Dropping it replies to the running requests, and tells each client that the others were not executed.
pub(super) struct Server {
    shared: Arc<Shared>,
    first_thread: Option<JoinHandle<()>>,
    fs: Arc<dyn FileSystem>,
    path: PathBuf,
    /// That of the socket's file.
    identity: Option<FileIdentity>,
}

struct Shared {
    engine: Arc<Engine>,
    /// Wakes the polling thread.
    event: Arc<EventFd>,
    is_stopping: AtomicBool,
    /// The memory of the requests that are queued or running. None is started while it exceeds [`BYTES_MAX`].
    running_bytes: AtomicUsize,
    /// How many requests are queued or running.
    running: AtomicUsize,
    pool: Mutex<Pool>,
    relay: Relay<Box<Poller>>,
    /// It takes turns at polling with the first. Most stores never have a client, so it starts with the first connection.
    second_thread: Mutex<Option<JoinHandle<()>>>,
}

/// What the polling thread owns.
struct Poller {
    listener: Socket,
    /// The inode of the directory.
    directory: u64,
    all: Vec<Connection>,
    capacity: usize,
    /// Until when no connection is accepted.
    rest_until: Option<Deadline>,
    interests: Vec<Interest>,
    chunk: Vec<u8>,
    eager: EagerPoll,
    streak: Streak,
    poll_all_by: Deadline,
}

#[derive(Default)]
struct Pool {
    tasks: VecDeque<Task>,
    idle: Vec<Arc<Permit>>,
    threads: Vec<JoinHandle<()>>,
    is_closed: bool,
}

struct Task {
    line: Arc<Line>,
    session: Arc<Session>,
    number: u64,
    call: OwnedCall,
    bytes: usize,
}

/// The side of a connection that any thread may use.
struct Line {
    socket: Socket,
    outgoing: Mutex<Outgoing>,
    event: Arc<EventFd>,
    running: AtomicUsize,
    /// Whether it takes no more requests.
    is_ending: AtomicBool,
}

/// The polling thread's side.
struct Connection {
    line: Arc<Line>,
    incoming: Incoming,
    /// Kept while the session's earlier connection has requests running.
    hello: Option<Hello>,
    session: Option<Arc<Session>>,
    /// Whether the client has stated this revision of the protocol. No other request is executed before that.
    has_same_revision: bool,
    deadline: Deadline,
    has_said_goodbye: bool,
}

impl Line {
    fn send(&self, value: &impl Wire) {
        let mut outgoing = self.outgoing.lock();
        // The end of a backlog lets the polling thread take the requests that it has left waiting.
        let had_backlog = outgoing.bytes() > 0;
        outgoing.send(&self.socket, value);
        if had_backlog || outgoing.bytes() > 0 || outgoing.is_broken() {
            self.event.set();
        }
    }

    fn unsent(&self) -> usize {
        self.outgoing.lock().bytes()
    }

    fn takes_requests(&self) -> bool {
        !self.is_ending.load(SeqCst)
            && self.running.load(SeqCst) < RUNNING_MAX
            && self.unsent() <= UNSENT_BYTES_MAX
    }
}

impl Peer for Line {
    fn wake(&self, channel: &str) {
        self.send(&Response::Wake(channel.to_owned()));
    }

    fn is_remote(&self) -> bool {
        true
    }

    fn is_gone(&self) -> bool {
        self.socket.is_hung_up()
    }
}

impl Connection {
    fn bytes(&self) -> usize {
        self.incoming.bytes() + self.line.unsent()
    }

    fn end(&mut self) {
        self.line.is_ending.store(true, SeqCst);
        self.incoming = Incoming::default();
    }

    /// Writes and reads what the socket is ready for.
    fn transfer(&mut self, chunk: &mut [u8]) {
        let line = &self.line;
        line.outgoing.lock().flush(&line.socket);
        if line.takes_requests()
            && !self.incoming.has_frame()
            && !self.incoming.fill(&line.socket, chunk)
        {
            self.end();
        }
    }

    fn refuse(&self, number: Option<u64>, kind: ErrorKind, what: &str) {
        let text = format!(
            "the store's owner refuses {what}; it speaks protocol {VERSION}, and takes requests of up to {REQUEST_BYTES_MAX} bytes"
        );
        self.line.send(&Response::Reply(
            number.unwrap_or(0),
            Err(Error::new(kind, text)),
        ));
    }

    /// Adds the requests that have arrived to `ready`. They count as running.
    fn dispatch(&mut self, shared: &Shared, ready: &mut Vec<Task>) {
        while self.line.takes_requests() && shared.running_bytes.load(SeqCst) <= BYTES_MAX {
            if let Some(hello) = &self.hello {
                self.session = shared.engine.attach(hello, Arc::clone(&self.line) as _);
                if self.session.is_none() {
                    return;
                }
                self.hello = None;
                self.deadline = Deadline::NEVER;
            }
            if self.incoming.announced()
                > if self.session.is_some() {
                    REQUEST_BYTES_MAX
                } else {
                    CHUNK_BYTES
                }
            {
                self.refuse(
                    self.incoming.first_number(),
                    ErrorKind::TooLarge,
                    "an oversized request",
                );
                return self.end();
            }
            let Some(session) = self.session.clone() else {
                match self
                    .incoming
                    .take(|frame| decode::<Hello>(frame, CHUNK_BYTES))
                {
                    None => return,
                    Some(Some((hello, _))) if hello.version == VERSION => self.hello = Some(hello),
                    Some(_) => {
                        self.refuse(None, ErrorKind::Unsupported, "an unknown hello");
                        self.end();
                    }
                }
                continue;
            };
            match self.incoming.take(|frame| {
                decode::<(u64, OwnedCall)>(frame, REQUEST_BYTES_MAX)
                    .ok_or_else(|| first_number(frame))
            }) {
                None => return,
                Some(Ok(((number, call), bytes))) => {
                    if let Request::Negotiate { revision } = call.request {
                        self.has_same_revision = revision == REVISION;
                    }
                    if !self.has_same_revision {
                        let refusal = other_release(std::process::id());
                        self.line.send(&Response::Reply(number, Err(refusal)));
                        return self.end();
                    }
                    self.line.running.fetch_add(1, SeqCst);
                    shared.running.fetch_add(1, SeqCst);
                    shared.running_bytes.fetch_add(bytes, SeqCst);
                    ready.push(Task {
                        line: Arc::clone(&self.line),
                        session,
                        number,
                        call,
                        bytes,
                    });
                }
                Some(Err(number)) => self.refuse(
                    number,
                    ErrorKind::InvalidArgument,
                    "a malformed or unknown request",
                ),
            }
        }
    }

    /// Says goodbye once an ending connection has no running request. Returns whether the connection is still needed.
    fn is_alive(&mut self, engine: &Engine) -> bool {
        if self.deadline.has_passed() || self.line.outgoing.lock().is_broken() {
            self.end();
        }
        if !self.has_said_goodbye
            && self.line.is_ending.load(SeqCst)
            && self.line.running.load(SeqCst) == 0
        {
            if let Some(session) = self.session.take() {
                engine.detach(&session);
                // The session's next connection may be waiting for this.
                self.line.event.set();
            }
            self.line.send(&Response::Goodbye);
            (self.has_said_goodbye, self.deadline) = (true, Deadline::within(PATIENCE));
        }
        !self.has_said_goodbye || self.line.unsent() > 0 && !self.deadline.has_passed()
    }
}

impl Shared {
    fn submit(self: &Arc<Self>, task: Task) {
        let mut pool = self.pool.lock();
        let idle = pool.idle.pop();
        if idle.is_none() && pool.threads.len() < THREADS_MAX {
            let shared = Arc::clone(self);
            pool.threads
                .extend(thread::spawn("klog-request", move || shared.work()));
        }
        if pool.threads.is_empty() {
            drop(pool);
            return self.execute(&task);
        }
        pool.tasks.push_back(task);
        drop(pool);
        idle.inspect(|thread| thread.give());
    }

    fn work(&self) {
        let woken = Arc::new(Permit::default());
        loop {
            let mut pool = self.pool.lock();
            if let Some(task) = pool.tasks.pop_front() {
                drop(pool);
                self.execute(&task);
            } else if pool.is_closed {
                return;
            } else {
                pool.idle.push(Arc::clone(&woken));
                drop(pool);
                woken.take(Deadline::NEVER);
            }
        }
    }

    fn execute(
        &self,
        Task {
            line,
            session,
            number,
            call,
            bytes,
        }: &Task,
    ) {
        match (!line.is_ending.load(SeqCst))
            .then(|| self.engine.execute(session, call.as_call()))
            .flatten()
        {
            Some(reply) => line.send(&Response::Reply(*number, reply)),
            None => line.is_ending.store(true, SeqCst),
        }
        self.running.fetch_sub(1, SeqCst);
        let was_busy = self.running_bytes.fetch_sub(*bytes, SeqCst) > BYTES_MAX;
        if line.running.fetch_sub(1, SeqCst) == RUNNING_MAX
            || was_busy
            || line.is_ending.load(SeqCst)
        {
            self.event.set();
        }
    }

    fn greet(&self, socket: Socket, directory: u64, is_full: bool) -> Option<Connection> {
        let line = Arc::new(Line {
            socket,
            outgoing: Mutex::default(),
            event: Arc::clone(&self.event),
            running: 0.into(),
            is_ending: false.into(),
        });
        line.send(&Greeting {
            version: VERSION,
            process: std::process::id(),
            directory,
            is_full,
        });
        (!is_full).then(|| Connection {
            line,
            incoming: Incoming::default(),
            hello: None,
            session: None,
            has_same_revision: false,
            deadline: Deadline::within(PATIENCE),
            has_said_goodbye: false,
        })
    }

    /// Without a second thread, the pool executes all requests.
    fn start_second_thread(self: &Arc<Self>) {
        let mut second = self.second_thread.lock();
        if second.is_none() && !self.is_stopping.load(SeqCst) {
            let shared = Arc::clone(self);
            *second = thread::spawn("klog-server", move || shared.serve(None)).ok();
        }
    }

    /// Runs on both polling threads, one of which starts with the `poller`.
    fn serve(self: &Arc<Self>, mut poller: Option<Box<Poller>>) {
        let mut expects_request = false;
        while let Some(mut own) = poller.take().or_else(|| self.relay.stand_by()) {
            let Some(task) = own.serve(self, expects_request) else {
                return self.relay.end();
            };
            poller = self.relay.park_during(own, || self.execute(&task));
            expects_request = poller.is_some();
        }
    }
}

impl Poller {
    /// Polls until there is a request for this thread to execute. Returns `None` once the server has stopped.
    fn serve(&mut self, shared: &Arc<Shared>, mut expects_request: bool) -> Option<Task> {
        let mut ready = Vec::new();
        if expects_request {
            self.listen_to_sole_caller(shared, &mut ready);
            if let Some(task) = self.take_quick(shared, &mut ready) {
                return Some(task);
            }
        }
        loop {
            let is_stopping = shared.is_stopping.load(SeqCst);
            for connection in &mut self.all {
                if is_stopping {
                    connection.end();
                } else {
                    connection.dispatch(shared, &mut ready);
                }
            }
            shed(&mut self.all);
            self.all
                .retain_mut(|connection| connection.is_alive(&shared.engine));
            if let Some(task) = self.take_quick(shared, &mut ready) {
                return Some(task);
            }
            ready.drain(..).for_each(|task| shared.submit(task));
            if is_stopping && self.all.is_empty() {
                return None;
            }
            self.wait(shared, is_stopping, std::mem::take(&mut expects_request));
            self.poll_all_by = Deadline::within(IDLE_POLL_INTERVAL);
            self.transfer(shared);
        }
    }

    /// Returns the request that is `ready`, if it is the only one and this thread should execute it.
    fn take_quick(&mut self, shared: &Shared, ready: &mut Vec<Task>) -> Option<Task> {
        let first = ready.first()?;
        if shared.running.load(SeqCst) > 1 {
            self.streak = Streak::default();
            return None;
        }
        let is_sole_caller = self.streak.extend(first.line.socket.raw_fd());
        let request = &first.call.request;
        let is_quick = request.is_quick() || is_sole_caller && matches!(request, Request::Write(_));
        ready.pop_if(|_| is_quick && shared.relay.is_ready())
    }

    /// Waits briefly for the one among many connections that keeps calling, and adds its requests to `ready`.
    fn listen_to_sole_caller(&mut self, shared: &Shared, ready: &mut Vec<Task>) {
        if self.all.len() <= FEW_CONNECTIONS || self.poll_all_by.has_passed() {
            return;
        }
        let Some(fd) = self.streak.sole_caller() else {
            return;
        };
        let Some(connection) = self
            .all
            .iter_mut()
            .find(|one| one.line.socket.raw_fd() == fd)
        else {
            return;
        };
        let mut interests = [fd, shared.event.raw_fd()].map(|fd| Interest::new(fd, true, false));
        self.eager.poll(&mut interests, self.poll_all_by);
        if interests[0].is_ready() && !interests[1].is_ready() {
            connection.transfer(&mut self.chunk);
            connection.dispatch(shared, ready);
        }
    }

    /// Waits for the event, the listener and the connections, which are the `interests` in this order.
    fn wait(&mut self, shared: &Shared, is_stopping: bool, expects_request: bool) {
        self.rest_until.take_if(|until| until.has_passed());
        let accepts = !is_stopping && self.rest_until.is_none();
        self.interests.clear();
        self.interests.extend([
            Interest::new(shared.event.raw_fd(), true, false),
            Interest::new(self.listener.raw_fd(), accepts, false),
        ]);
        for Connection { line, incoming, .. } in &self.all {
            let reads = line.takes_requests() && !incoming.has_frame();
            self.interests.push(Interest::new(
                line.socket.raw_fd(),
                reads,
                line.unsent() > 0,
            ));
        }
        let deadlines = self.all.iter().map(|connection| connection.deadline);
        let deadline = deadlines
            .chain(self.rest_until)
            .min()
            .unwrap_or(Deadline::NEVER);
        if expects_request {
            self.eager.poll(&mut self.interests, deadline);
        } else {
            poll(&mut self.interests, deadline);
        }
    }

    /// Reads, writes and accepts what [`Self::wait`] has found ready.
    fn transfer(&mut self, shared: &Arc<Shared>) {
        if self.interests[0].is_ready() {
            shared.event.clear();
        }
        let polled = self.all.iter_mut().zip(&self.interests[2..]);
        for (connection, _) in polled.filter(|(_, interest)| interest.is_ready()) {
            connection.transfer(&mut self.chunk);
        }
        match self.interests[1].is_ready().then(|| self.listener.accept()) {
            Some(Ok(socket)) => {
                let is_full = self.all.len() >= self.capacity;
                self.all
                    .extend(shared.greet(socket, self.directory, is_full));
                shared.start_second_thread();
            }
            // The application may have used up its descriptors.
            Some(Err(_)) => self.rest_until = Some(Deadline::within(Duration::from_millis(20))),
            None => {}
        }
    }
}

/// Keeps the connections within their memory. A client that loses its connection makes another, and repeats what was not executed.
fn shed(all: &mut [Connection]) {
    while all.iter().map(Connection::bytes).sum::<usize>() > BYTES_MAX {
        let Some(largest) = all.iter_mut().max_by_key(|connection| connection.bytes()) else {
            return;
        };
        if largest.line.unsent() > largest.incoming.bytes() {
            largest.line.outgoing.lock().abort();
            largest.line.socket.shut_down();
        }
        largest.end();
    }
}

impl Server {
    pub(super) fn start(host: &Host, engine: &Arc<Engine>) -> Result<Self> {
        let shared = Arc::new(Shared {
            engine: Arc::clone(engine),
            event: Arc::new(EventFd::new()?),
            is_stopping: false.into(),
            running_bytes: 0.into(),
            running: 0.into(),
            pool: Mutex::default(),
            relay: Relay::new(),
            second_thread: Mutex::default(),
        });
        let mut server = Self {
            shared: Arc::clone(&shared),
            first_thread: None,
            fs: Arc::clone(&host.fs),
            path: host.dir.join(SOCKET),
            identity: None,
        };
        let poller = Box::new(Poller {
            listener: Socket::listen(&server.path, &host.dir.join(OWNER_LOCK))?,
            directory: host.fs.stat(&host.dir)?.identity.inode,
            all: Vec::new(),
            capacity: (default_max_open() / 3).min(CONNECTIONS_MAX),
            rest_until: None,
            interests: Vec::new(),
            chunk: vec![0; CHUNK_BYTES],
            eager: EagerPoll::default(),
            streak: Streak::default(),
            poll_all_by: Deadline::AT_ONCE,
        });
        server.identity = Some(host.fs.stat(&server.path)?.identity);
        let serve = move || shared.serve(Some(poller));
        server.first_thread = Some(thread::spawn("klog-server", serve)?);
        Ok(server)
    }
}

impl Listener for Server {
    fn is_reachable(&self) -> bool {
        let found = self.fs.stat(&self.path);
        found.map_or_else(
            |e| !e.is_not_found(),
            |found| Some(found.identity) == self.identity,
        )
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        // The next owner removes a socket that remains.
        let _ = self.fs.remove_file(&self.path);
        self.shared.is_stopping.store(true, SeqCst);
        self.shared.event.set();
        let second = self.shared.second_thread.lock().take();
        for thread in self.first_thread.take().into_iter().chain(second) {
            let _ = thread.join();
        }
        let pool = std::mem::replace(
            &mut *self.shared.pool.lock(),
            Pool {
                is_closed: true,
                ..Pool::default()
            },
        );
        pool.idle.iter().for_each(|thread| thread.give());
        for thread in pool.threads {
            let _ = thread.join();
        }
    }
}
