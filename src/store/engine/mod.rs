//! The owner's side of a store: it executes requests on a [`Manager`].
//!
//! **Lock order**, outermost first: the gate, the claims on timers, the groups by topic and name, the catalog, a topic's quota or key index, the manager's locks.

mod admin;
mod alerts;
mod catalog;
mod closing;
mod contention;
mod declare;
mod group;
mod heal;
mod indexer;
mod jobs;
mod keys;
mod letters;
mod open;
mod prefetch;
mod quota;
mod read;
mod receipts;
mod report;
mod restore;
mod rotation;
mod sessions;
mod settle;
mod snapshot;
mod stall;
mod subscribe;
mod timers;
mod upkeep;
mod views;
mod work;
mod write;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::thread::JoinHandle;

use parking_lot::{Mutex, RwLock};

use super::backoff::Backoff;
use super::protocol::{Call, Hello, REPLACED, REVISION, Reply, Request, outcome_unknown};
use crate::error::{Error, ErrorKind, Result};
use crate::io::{Deadline, FileSystem, Stopwatch};
use crate::log::Log;
use crate::manager::{Access, Manager};
use crate::service::Background;

use catalog::Catalog;
pub(super) use catalog::{dead_letters_of, source_of};
use contention::Contention;
use indexer::Indexer;
pub use letters::Requeued;
pub(super) use open::{Host, Warnings, is_brokers};
use read::Cursors;
pub(super) use read::MaxAge;
use receipts::{ReceiptPlace, Recorder};
pub(super) use report::finished_ahead;
pub use restore::Restore;
use sessions::Sessions;
pub(super) use sessions::{Peer, Session};
pub use snapshot::{Declaration, GroupProgress, LogSnapshot, Snapshot, Unfinished};
use timers::Timers;
pub(super) use timers::erase_timers;
use upkeep::Upkeep;

/// What the operations work on.
struct Parts {
    dir: PathBuf,
    fs: Arc<dyn FileSystem>,
    manager: Arc<Manager>,
    warnings: Arc<Warnings>,
    catalog: Catalog,
    contention: Contention,
    cursors: Cursors,
    sessions: Sessions,
    timers: Timers,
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
    has_threads: bool,
    opened: Stopwatch,
    /// Whether it was opened with salvage, and whether a client has asked for that.
    has_salvaged: bool,
    wants_salvage: AtomicBool,
    /// Whether a request has failed because of corrupt data.
    has_met_corruption: AtomicBool,
    /// Spaces out the attempts to load a log again.
    loading: Mutex<Backoff>,
    background: Mutex<Option<Background>>,
    timer_thread: Mutex<Option<JoinHandle<()>>>,
    indexer: Indexer,
}

impl Engine {
    /// Returns `None` while the session has an earlier connection. The calls that it gave up there must end before its later ones.
    pub(super) fn attach(&self, hello: &Hello, peer: Arc<dyn Peer>) -> Option<Arc<Session>> {
        self.parts.sessions.attach(hello, peer)
    }

    /// A session's connection has ended, and none of its requests is running. Its process may be dead.
    pub(super) fn detach(&self, session: &Arc<Session>) {
        if self.parts.sessions.detach(session) {
            self.parts.catalog.wake_all();
        }
    }

    /// Tells the clients that the directory was replaced, which they may have no other way to notice.
    pub(super) fn announce_replacement(&self) {
        self.parts.sessions.wake_all(REPLACED);
    }

    pub(super) fn is_retired(&self) -> bool {
        self.is_retired.load(SeqCst) || self.has_panicked.load(SeqCst) || self.failure().is_some()
    }

    pub(super) fn retire(&self) {
        self.is_retired.store(true, SeqCst);
        self.parts.upkeep.ring();
    }

    /// Returns `None` if the call was not executed, and must go to the next owner or the next connection.
    pub(super) fn execute(&self, session: &Arc<Session>, call: Call<'_>) -> Option<Result<Reply>> {
        let request = call.request;
        let _running = self.gate.read();
        if self.is_retired() {
            // A failure in the background wakes nobody.
            self.retire();
            return None;
        }
        if !request.only_reads() && session.peer.is_gone() {
            return None;
        }
        match catch_unwind(AssertUnwindSafe(|| self.execute_once(session, call))) {
            // Only the engine cancels a request, and only before its change.
            Ok(Err(e))
                if e.kind() == ErrorKind::Cancelled
                    && (self.wants_salvage() || session.peer.is_gone()) =>
            {
                None
            }
            Ok(Err(e)) if self.passes_on(request, &e) => None,
            Ok(Err(e)) => {
                self.has_met_corruption
                    .fetch_or(e.is_corrupt_data(), SeqCst);
                Some(Err(self.while_loading(&e).unwrap_or(e)))
            }
            Ok(reply) => Some(reply),
            Err(_) => {
                self.has_panicked.store(true, SeqCst);
                self.retire();
                let error = Error::new(
                    ErrorKind::Panic,
                    "the store had an internal error, and recovers its files",
                );
                Some(Err(if request.is_repeatable() {
                    error
                } else {
                    outcome_unknown(error)
                }))
            }
        }
    }

    /// Executes a call, unless an earlier attempt has taken effect.
    fn execute_once(&self, session: &Arc<Session>, call: Call<'_>) -> Result<Reply> {
        let parts = &self.parts;
        let place = call
            .ticket
            .map(|ticket| ReceiptPlace::open(parts, session, ticket));
        if let Some(place) = place
            .as_ref()
            .filter(|_| call.ticket.is_some_and(|ticket| ticket.is_repeated))
        {
            let intent = place
                .as_ref()
                .map_err(Clone::clone)
                .and_then(ReceiptPlace::read);
            if let Some(intent) = intent.map_err(outcome_unknown)?
                && let Some(reply) = settle::earlier_reply(parts, session, call.request, &intent)
                    .map_err(|e| self.while_loading(&e).unwrap_or_else(|| outcome_unknown(e)))?
            {
                return Ok(reply);
            }
        }
        if call.request.is_repeatable() || !session.peer.is_remote() {
            return self.dispatch(session, call, None);
        }
        let Ok(place) = place.transpose() else {
            return Ok(Reply::NoReceipt);
        };
        let recorder = Recorder::new(parts, session, place);
        match self.dispatch(session, call, Some(&recorder)) {
            Err(_) if recorder.has_failed() => Ok(Reply::NoReceipt),
            reply => reply,
        }
    }

    fn dispatch(
        &self,
        session: &Arc<Session>,
        call: Call<'_>,
        recorder: Option<&Arc<Recorder>>,
    ) -> Result<Reply> {
        let parts = &self.parts;
        if parts.is_read_only() && !call.request.only_reads() {
            let text = format!(
                "{} is open read-only, by request or because it is a broker's directory; read it without a group",
                parts.dir.display()
            );
            return Err(Error::new(ErrorKind::ReadOnly, text));
        }
        let done = |()| Reply::Done;
        match call.request {
            Request::Declare {
                topic,
                kind,
                options,
            } => declare::declare(parts, session, topic, *kind, options).map(done),
            Request::Write(write) => {
                let reply = write::write(parts, session, write, call, recorder);
                if let Some(contender) = call.contender {
                    let has_conflict = reply
                        .as_ref()
                        .is_err_and(|e| e.kind() == ErrorKind::KeyMismatch);
                    parts
                        .contention
                        .release(session, contender.number, write, has_conflict);
                }
                reply
            }
            Request::Get { topic, key } => keys::get(parts, session, call, topic, key),
            Request::Keys { topic, request } => keys::execute(parts, session, call, topic, request),
            Request::EndOffsets { topic } => keys::end_offsets(parts, session, topic),
            Request::Join(reader) => subscribe::join(parts, session, reader),
            Request::Fetch { reader, progress } => {
                subscribe::fetch(parts, session, reader, progress.clone(), call)
            }
            Request::Take { reader, take } => subscribe::take(parts, session, reader, *take),
            Request::Answer {
                reader,
                token,
                nack,
            } => subscribe::answer(parts, session, reader, *token, nack.as_ref(), call.view(0)),
            Request::Holds { reader, held } => {
                subscribe::keep_only(parts, session, reader, held).map(done)
            }
            Request::Leave(reader) => subscribe::leave(parts, session, reader).map(done),
            Request::Status => self
                .check_recovered()
                .and_then(|()| report::status(parts))
                .map(Reply::Status),
            Request::Metrics => self
                .check_recovered()
                .and_then(|()| report::metrics(parts))
                .map(Reply::Text),
            Request::DeleteTopic { topic } => admin::delete_topic(parts, topic, recorder).map(done),
            Request::DeleteGroup { topic, group } => {
                admin::delete_group(parts, topic, group, recorder).map(done)
            }
            Request::Requeue { topic, group } => {
                admin::requeue(parts, topic, group, recorder).map(Reply::Count)
            }
            Request::Admin { topic, change } => admin::change(parts, topic, change, recorder),
            Request::Jobs { topic, request } => jobs::execute(parts, topic, request, recorder),
            Request::Negotiate { revision } => Ok(Reply::Count(REVISION.min(*revision).into())),
            Request::Sync(sends) => {
                parts.sync()?;
                views::count_lost(parts, sends).map(Reply::Count)
            }
            Request::Salvage => self.salvage(),
            Request::SetLimit { max_bytes: limit } => {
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
    pub(super) fn maintain(self: &Arc<Self>, is_forced: bool) -> Deadline {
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
        self.tend_timers();
        let next = parts.upkeep.run(is_forced, &parts.warnings);
        self.tend_indexes();
        if self.is_retired() {
            Deadline::AT_ONCE
        } else {
            next
        }
    }
}

impl Parts {
    fn is_read_only(&self) -> bool {
        self.manager.access() == Access::ReadOnly
    }

    /// Syncs the logs with deferred sends or acknowledgements.
    fn sync(&self) -> Result<()> {
        let mut logs = self.manager.logs();
        logs.retain(|log| log.published().durable_offset() < log.end_offset());
        Log::flush_each(&logs, |log| log.flush_appended(log.end_offset()))
    }

    /// Syncs the commits and notes that were stored so far.
    fn sync_offsets(&self) -> Result<()> {
        let logs = self
            .catalog
            .logs_of(crate::format::offset_commit::OFFSETS_TOPIC)?;
        logs.iter()
            .try_for_each(|log| log.flush_appended(log.end_offset()))
    }

    fn limit(&self) -> Option<u64> {
        self.manager.config().broker.dir_max_bytes
    }
}
