//! The link of the process that owns a store. It keeps the store reachable for the others.

use std::sync::Arc;
use std::time::Duration;

use super::Node;
use super::link::{INSPECTION, Limit, Link, Listener, Outcome};
use super::presence::Presence;
use crate::error::{Error, ErrorKind, Result};
use crate::format::store_file::{OWNER_LOCK, SOCKET};
use crate::io::sync::Mutex;
use crate::io::{Deadline, FileIdentity, FileLock, borrowing_reserve, remove_file_if_exists};
use crate::store::owner::{Engine, Session};
use crate::store::protocol::Call;

/// Another process holds the owner lock only until it finds the directory locked.
const LOCK_RETRY: Duration = Duration::from_millis(20);

pub(super) struct Owner {
    engine: Arc<Engine>,
    session: Arc<Session>,
    presence: Arc<Presence>,
    sharing: Mutex<Sharing>,
}

/// What lets other processes in. The owner lock is held only beside a listener, so that they do not wait in vain.
struct Sharing {
    listener: Option<Box<dyn Listener>>,
    lock: Option<OwnerLock>,
    /// False for an exclusive store, and on a file system without sockets.
    is_wanted: bool,
    has_warned: bool,
    next_inspection: Deadline,
}

struct OwnerLock {
    held: Box<dyn FileLock>,
    identity: Option<FileIdentity>,
}

impl OwnerLock {
    fn new(node: &Node, held: Box<dyn FileLock>) -> Self {
        let found = node.host.fs.stat(&node.host.dir.join(OWNER_LOCK));
        Self {
            held,
            identity: found.ok().map(|found| found.identity),
        }
    }

    fn was_removed(&self, node: &Node) -> bool {
        let found = node.host.fs.stat(&node.host.dir.join(OWNER_LOCK));
        found.map_or_else(
            |e| e.is_not_found(),
            |found| self.identity.is_some_and(|own| own != found.identity),
        )
    }
}

impl Sharing {
    /// Takes the owner lock and listens, where that is missing.
    fn restore(&mut self, node: &Node, engine: &Arc<Engine>) {
        self.lock.take_if(|lock| lock.was_removed(node));
        let is_reachable = self
            .listener
            .as_ref()
            .is_some_and(|listener| listener.is_reachable());
        if !self.is_wanted || is_reachable && self.lock.is_some() {
            return;
        }
        let Err(error) = self.listen(node, engine, is_reachable) else {
            return;
        };
        if !is_reachable {
            self.lock = None;
        }
        self.is_wanted = error.kind().is_retriable()
            || error.is_disk_failure() && error.os_errno() == Some(libc::EIO);
        if !std::mem::replace(&mut self.has_warned, true) {
            let until = if self.is_wanted {
                " until that passes"
            } else {
                ""
            };
            node.warnings.warn(format_args!(
                "{error}; other processes cannot open the store{until}"
            ));
        }
    }

    fn listen(&mut self, node: &Node, engine: &Arc<Engine>, is_reachable: bool) -> Result<()> {
        let host = &node.host;
        if self.lock.is_none() {
            let Some(held) = host.fs.lock(&host.dir.join(OWNER_LOCK))? else {
                self.next_inspection = Deadline::within(LOCK_RETRY);
                return Ok(());
            };
            self.lock = Some(OwnerLock::new(node, held));
        }
        if !is_reachable {
            // Its clients connect again.
            self.listener = None;
            remove_file_if_exists(&*host.fs, &host.dir.join(SOCKET))?;
            let serve = || node.transport.serve(host, engine);
            // The process that can free a full disk may be another. Borrowing at every inspection could lose the reserve bit by bit.
            self.listener = Some(if self.has_warned {
                serve()
            } else {
                borrowing_reserve(&host.fs, &host.dir, None, 1, serve)
            }?);
        }
        Ok(())
    }
}

impl Owner {
    /// `lock` is the owner lock, unless the disk was too full for that.
    pub(super) fn start(
        node: &Node,
        engine: Arc<Engine>,
        lock: Option<Box<dyn FileLock>>,
    ) -> Result<Arc<Self>> {
        let session = engine.attach(&node.hello(), Arc::clone(&node.inbox) as _);
        let session =
            session.ok_or_else(|| Error::new(ErrorKind::Bug, "a new engine has a session"))?;
        let is_wanted = node.heals() && !node.options.exclusive;
        let mut sharing = Sharing {
            listener: None,
            lock: lock
                .filter(|_| is_wanted)
                .map(|held| OwnerLock::new(node, held)),
            is_wanted,
            has_warned: false,
            next_inspection: Deadline::within(INSPECTION),
        };
        node.presence.set_owner(node.heals());
        sharing.restore(node, &engine);
        Ok(Arc::new(Self {
            engine,
            session,
            presence: Arc::clone(&node.presence),
            sharing: Mutex::new(sharing),
        }))
    }

    /// Returns when the next inspection is due.
    fn inspect(&self, node: &Node, is_forced: bool) -> Deadline {
        let mut sharing = self.sharing.lock();
        if is_forced || sharing.next_inspection.has_passed() {
            sharing.next_inspection = Deadline::within(INSPECTION);
            match node.presence.is_settled() {
                Ok(true) => {
                    // The next inspection tries again.
                    let _ = node.presence.renew();
                    sharing.restore(node, &self.engine);
                    self.engine.inspect();
                }
                Ok(false) => {}
                Err(replaced) => {
                    node.warnings.warn(&replaced);
                    self.engine.fail(replaced);
                }
            }
        }
        sharing.next_inspection
    }
}

impl Link for Owner {
    fn call(&self, call: Call<'_>, _: &mut Limit<'_>) -> Outcome {
        self.engine
            .execute(&self.session, call)
            .map_or(Outcome::NotExecuted, Outcome::Replied)
    }

    fn is_up(&self) -> bool {
        !self.engine.is_retired()
    }

    fn is_owner(&self) -> bool {
        true
    }

    fn maintain(&self, node: &Node, is_forced: bool) -> Deadline {
        let inspection = if node.heals() {
            self.inspect(node, is_forced)
        } else {
            Deadline::NEVER
        };
        self.engine.maintain(is_forced).or_earlier(inspection)
    }

    #[cfg(feature = "sim")]
    fn recount_space(&self, fs: &dyn crate::io::FileSystem) {
        self.engine.recount_space(fs);
    }

    fn take_lock_for_salvage(&self) -> Option<Box<dyn FileLock>> {
        let lock = self
            .sharing
            .lock()
            .lock
            .take_if(|_| self.engine.wants_salvage());
        lock.map(|lock| lock.held)
    }

    fn prepare_close(&self) {
        self.engine.compact_tables();
    }

    fn close(&self, is_clean: bool) -> Result<()> {
        self.engine.retire();
        if self.presence.check().is_err() {
            self.engine.announce_replacement();
        }
        let mut sharing = self.sharing.lock();
        sharing.listener = None;
        self.engine.detach(&self.session);
        let closed = self.engine.close(is_clean);
        self.presence.set_owner(false);
        sharing.lock = None;
        closed
    }
}
