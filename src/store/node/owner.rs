//! Decides which process owns a store, and is the link of the one that does.
//!
//! The owner lock is taken before the directory's own lock and released after it. So if the owner lock is held, there is or will be
//! someone to talk to or to succeed, and it is right to wait. If only the directory is locked, its holder shares it with nobody.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use super::Node;
use super::link::{Limit, Link, Outcome};
use crate::error::{Error, ErrorKind, Result};
use crate::format::store_file::{OWNER_LOCK, SOCKET};
use crate::io::{Deadline, FileLock, FileSystem, Holder, remove_file_if_exists};
use crate::store::Setting;
use crate::store::engine::{Engine, Session};
use crate::store::protocol::{Hello, Request};

/// A killed process loses its socket and its locks one after the other. What contradicts itself for longer is final.
const SETTLE: Duration = Duration::from_secs(5);

/// What the attempts to find an owner have seen.
#[derive(Default)]
pub(in crate::store) struct Election {
    /// When a socket that refuses connections, although the owner lock is held, counts as unreachable.
    unreachable_at: Option<Deadline>,
}

pub(in crate::store) enum Vote<T> {
    Connected(T),
    /// The caller may open the directory. It has the owner lock, unless the disk is too full for that.
    Won(Option<Box<dyn FileLock>>),
    Undecided,
}

fn locked(dir: &Path, why: &str) -> Error {
    let text = format!(
        "another process has the store {} open, {why}{}",
        dir.display(),
        Holder::clause(&dir.join(OWNER_LOCK))
    );
    Error::new(ErrorKind::DirLocked, text).in_file(dir)
}

impl Election {
    /// Takes the result of an attempt to connect, and tries the owner lock if nobody listens.
    pub(in crate::store) fn vote<T>(
        &mut self,
        fs: &dyn FileSystem,
        dir: &Path,
        connected: Result<Option<T>>,
    ) -> Result<Vote<T>> {
        let unreachable_at = self.unreachable_at.take();
        let error = match connected {
            Ok(found) => return Ok(found.map_or(Vote::Undecided, Vote::Connected)),
            Err(e) if !e.is_io() || e.kind().is_retriable() => return Err(e),
            Err(e) => e,
        };
        let is_denied = error.os_errno() == Some(libc::EACCES);
        let denied = |e: Error| {
            e.because("a user who cannot write the files of a store must open it read-only")
        };
        match fs.lock(&dir.join(OWNER_LOCK)) {
            Ok(Some(lock)) => {
                if remove_file_if_exists(fs, &dir.join(SOCKET))? {
                    let settled = Deadline::within(SETTLE / 5);
                    while fs.is_locked(&dir.join(".lock"))? && !settled.has_passed() {
                        crate::io::thread::sleep(Duration::from_millis(1));
                    }
                }
                Ok(Vote::Won(Some(lock)))
            }
            Ok(None) if error.is_not_found() => Ok(Vote::Undecided),
            Ok(None) if unreachable_at.is_some_and(|at| at.has_passed()) => Err(if is_denied {
                denied(error)
            } else {
                locked(
                    dir,
                    &format!("but is out of reach ({error}); use one machine and one mount"),
                )
            }),
            Ok(None) => {
                self.unreachable_at = unreachable_at.or_else(|| Some(Deadline::within(SETTLE)));
                Ok(Vote::Undecided)
            }
            Err(e) if e.lacks_space() => Ok(Vote::Won(None)),
            Err(e) if matches!(e.os_errno(), Some(libc::EACCES | libc::EROFS)) => Err(denied(e)),
            Err(e) => Err(e),
        }
    }
}

/// Connects to the owner, or becomes it. Returns `None` if neither is possible yet.
pub(super) fn find(
    node: &Node,
    election: &mut Election,
    hello: &Hello,
    size_limit: Setting,
    limit: &mut Limit<'_>,
) -> Result<Option<Arc<dyn Link>>> {
    let (host, options) = (&node.host, &node.options);
    let vote = if options.read_only || options.is_for_command {
        Vote::Won(None)
    } else {
        election.vote(
            &*host.fs,
            &host.dir,
            node.transport.connect(host, hello, &node.inbox, limit),
        )?
    };
    let lock = match vote {
        Vote::Connected(client) if options.exclusive => {
            return client
                .close(true)
                .and(Err(locked(&host.dir, "so it cannot be opened exclusively")));
        }
        Vote::Connected(client) => return Ok(Some(client)),
        Vote::Undecided => return Ok(None),
        Vote::Won(lock) => lock,
    };
    let mut opened = Engine::open(host, options, size_limit, &node.warnings);
    if host.has_threads
        && opened
            .as_ref()
            .is_err_and(|e| e.kind() == ErrorKind::DirLocked)
    {
        // An owner that was killed before it listened may be about to lose this lock too.
        crate::io::thread::sleep(SETTLE / 50);
        opened = Engine::open(host, options, size_limit, &node.warnings);
    }
    let engine = opened?;
    let session = engine.attach(hello, Arc::clone(&node.inbox) as _);
    let shared = lock.filter(|_| !options.exclusive).and_then(|lock| {
        let server = node.transport.serve(host, &engine);
        Some((
            server
                .inspect_err(|e| {
                    node.warnings
                        .warn(format_args!("{e}; other processes cannot open the store"));
                })
                .ok()?,
            lock,
        ))
    });
    Ok(Some(Arc::new(Owner {
        engine,
        session,
        shared: Mutex::new(shared),
    })))
}

/// The server and the owner lock.
type Sharing = (Box<dyn Send>, Box<dyn FileLock>);

struct Owner {
    engine: Arc<Engine>,
    session: Arc<Session>,
    shared: Mutex<Option<Sharing>>,
}

impl Link for Owner {
    fn call(&self, request: &Request, _: &mut Limit<'_>) -> Outcome {
        self.engine
            .execute(&self.session, request)
            .map_or(Outcome::NotExecuted, Outcome::Replied)
    }

    fn is_up(&self) -> bool {
        !self.engine.is_retired()
    }

    fn is_owner(&self) -> bool {
        true
    }

    fn maintain(&self, is_forced: bool) -> Deadline {
        self.engine.maintain(is_forced)
    }

    fn close(&self, is_clean: bool) -> Result<()> {
        self.engine.retire();
        let (server, _lock) = self.shared.lock().take().unzip();
        drop(server);
        self.engine.close(is_clean)
    }
}
