//! The owner's side of a store: it executes requests on a [`Manager`].
//!
//! **Lock order**, outermost first: the gate, the groups by topic and name, the catalog, a topic's quota or table, the manager's locks.

mod admin;
mod catalog;
mod declare;
mod group;
mod open;
mod quota;
mod read;
mod report;
mod sessions;
mod subscribe;
mod upkeep;
mod work;
mod write;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use parking_lot::{Mutex, RwLock};

use super::protocol::{Hello, Reply, Request, outcome_unknown};
use crate::error::{Error, ErrorKind, Result};
use crate::io::{Deadline, FileSystem};
use crate::manager::{Access, Manager, Pass};
use crate::service::Background;

use catalog::Catalog;
pub(super) use catalog::{dead_letters_of, source_of};
pub(super) use open::{Host, Warnings, is_brokers};
use read::Cursors;
use sessions::Sessions;
pub(super) use sessions::{Peer, Session};
use upkeep::Upkeep;

/// What the operations work on.
struct Parts {
    dir: PathBuf,
    fs: Arc<dyn FileSystem>,
    manager: Arc<Manager>,
    warnings: Arc<Warnings>,
    catalog: Catalog,
    cursors: Cursors,
    sessions: Sessions,
    upkeep: Upkeep,
}

pub(super) struct Engine {
    parts: Parts,
    /// Each request holds it shared.
    gate: RwLock<()>,
    /// Whether it takes no more requests, because it is closing or must be opened again.
    is_retired: AtomicBool,
    has_panicked: Arc<AtomicBool>,
    is_for_command: bool,
    background: Mutex<Option<Background>>,
}

impl Engine {
    pub(super) fn attach(&self, hello: &Hello, peer: Arc<dyn Peer>) -> Arc<Session> {
        self.parts.sessions.attach(hello, peer)
    }

    /// A session's connection has ended. Its process may be dead.
    pub(super) fn detach(&self, session: &Arc<Session>) {
        if self.parts.sessions.detach(session) {
            self.parts.catalog.wake_all();
        }
    }

    pub(super) fn is_retired(&self) -> bool {
        self.is_retired.load(SeqCst) || self.has_panicked.load(SeqCst)
    }

    pub(super) fn retire(&self) {
        self.is_retired.store(true, SeqCst);
        self.parts.upkeep.ring();
    }

    /// Returns `None` if the request was not executed, and must go to the next owner.
    pub(super) fn execute(
        &self,
        session: &Arc<Session>,
        request: &Request,
    ) -> Option<Result<Reply>> {
        let _running = self.gate.read();
        if self.is_retired() {
            return None;
        }
        Some(
            catch_unwind(AssertUnwindSafe(|| self.dispatch(session, request))).unwrap_or_else(
                |_| {
                    self.has_panicked.store(true, SeqCst);
                    self.retire();
                    let error = Error::new(
                        ErrorKind::Panic,
                        "the store had an internal error, and recovers its files",
                    );
                    Err(if request.is_repeatable() {
                        error
                    } else {
                        outcome_unknown(error)
                    })
                },
            ),
        )
    }

    fn dispatch(&self, session: &Arc<Session>, request: &Request) -> Result<Reply> {
        let parts = &self.parts;
        if parts.is_read_only() && !request.only_reads() {
            let text = format!(
                "{} is open read-only, by request or because it is a broker's directory; read it without a group",
                parts.dir.display()
            );
            return Err(Error::new(ErrorKind::ReadOnly, text));
        }
        let done = |()| Reply::Done;
        match request {
            Request::Declare(topic, kind, options) => {
                declare::declare(parts, topic, *kind, options).map(done)
            }
            Request::Write(write) => write::write(parts, session, write),
            Request::Get(topic, key) => {
                read::get(&*parts.catalog.topic(topic)?, session, key).map(Reply::Found)
            }
            Request::Join(reader) => subscribe::join(parts, session, reader),
            Request::Fetch(reader, progress) => {
                subscribe::fetch(parts, session, reader, progress.clone())
            }
            Request::Take(reader, take) => subscribe::take(parts, session, reader, *take),
            Request::Answer(reader, token, nack) => {
                subscribe::answer(parts, session, reader, *token, nack.as_ref())
            }
            Request::Leave(reader) => subscribe::leave(parts, session, reader).map(done),
            Request::Status => report::status(parts).map(Reply::Status),
            Request::Metrics => report::metrics(parts).map(Reply::Text),
            Request::DeleteTopic(topic) => admin::delete_topic(parts, topic).map(done),
            Request::DeleteGroup(topic, group) => {
                admin::delete_group(parts, topic, group).map(done)
            }
            Request::Requeue(topic, group) => admin::requeue(parts, topic, group).map(Reply::Count),
            Request::Admin(topic, change) => admin::change(parts, topic, change),
            Request::SetLimit(limit) => {
                // A manager's limit is fixed, so the next owner applies it.
                if *limit != parts.limit()
                    || crate::manager::read_stored_limit(&*parts.fs, &parts.dir).is_err()
                {
                    admin::store_limit(parts, *limit)?;
                    self.retire();
                }
                Ok(Reply::Done)
            }
        }
    }

    /// Runs the syncs and wake-ups that are due, or all if `is_forced`. Returns when the next is due.
    pub(super) fn maintain(&self, is_forced: bool) -> Deadline {
        let (parts, _running) = (&self.parts, self.gate.read());
        if self.is_retired() {
            return Deadline::NEVER;
        }
        if parts.is_read_only() {
            return parts.upkeep.follow(&parts.catalog.loaded());
        }
        if is_forced {
            // A failed task is reported as a warning.
            let _ = parts.manager.tick();
        }
        parts.upkeep.run(is_forced, &parts.warnings)
    }

    /// Waits for the running requests. Unless `is_clean`, it leaves the files as a crash would.
    pub(super) fn close(&self, is_clean: bool) -> Result<()> {
        self.retire();
        drop(self.gate.write());
        drop(self.background.lock().take());
        let manager = &self.parts.manager;
        if !is_clean || self.has_panicked.load(SeqCst) {
            manager.abandon();
            return Ok(());
        }
        if !self.parts.is_read_only() && !self.is_for_command {
            // A short program ends before the first background pass. The next pass reports a lasting failure.
            let _ = manager.retain_all(Pass::Apply);
        }
        let is_durable = manager.flush_all().is_ok();
        manager.close().or_else(|error| {
            if !(is_durable && error.lacks_space()) {
                return Err(error);
            }
            self.parts
                .warnings
                .warn(error.because("all records are stored, and the next open recovers the rest"));
            Ok(())
        })
    }
}

impl Parts {
    fn is_read_only(&self) -> bool {
        self.manager.access() == Access::ReadOnly
    }

    fn limit(&self) -> Option<u64> {
        self.manager.config().broker.dir_max_bytes
    }
}
