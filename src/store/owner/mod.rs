//! The owner's side of a store. One process at a time owns the directory, and its [`Engine`] executes the requests of all handles.
//!
//! The engine consists of *parts*, one for each module. A part keeps its state private, and calls only the parts above it in the
//! table below. Only this file, `open`, `close` and `requests` see them all.
//!
//! A *session* is one open store handle, and a *client* is a handle that reaches the owner through its socket. The *gate* keeps the
//! engine from closing while a request runs. A *claim* locks the id of a *timer*, a send for later. The *catalog* has the topics.
//!
//! docs/internals/locks.md has the lock order.
//!
//! | Part | Owns |
//! |---|---|
//! | `context` | The directory, the manager and its clock, the clock of the time limits, and the program's warnings |
//! | `clock.rs` | No state. The rules for due times when the wall clock is wrong |
//! | `sessions` | The connected handles and their members. Whether a member is alive, and which job runs alone in a process |
//! | `upkeep` | The deferred syncs, and the sessions that wait for records or space |
//! | `gate.rs` | Whether the engine still takes work |
//! | `read` | The shared cursors. Which records a session sees, and which have expired |
//! | `continuation.rs` | No state. The text with which a listing continues |
//! | `space.rs` | No state. The kinds of write in a full store, and how far each may fill it |
//! | `grace.rs` | Whether `klog.store` has a grace, the handlers' space after the size limit was lowered |
//! | `fullness.rs` | No state. The figure for how full the store is |
//! | `topics` | The loaded topics, their declarations, their lists of groups and their own size limits |
//! | `admission.rs` | No state. It gives a write its permit, or a refusal that names its bound |
//! | `views.rs` | No state. Whether the records that a caller has seen were replaced |
//! | `receipts` | The receipt of a running call |
//! | `recovery.rs` | Logs that have failed to load, and the wish for salvage |
//! | `commits.rs` | No state. It reads and writes a group's offsets and notes |
//! | `queue` | The jobs of a group of workers, their stored state, and the move to the dead-letter queue |
//! | `groups` | The groups in memory, their locks and members, and the member that reads in order |
//! | `lookup` | Gets, scans and waits for a key. The turns at a contended key, and the thread of the key indexes |
//! | `sends` | No state. It divides records into batches, and appends them |
//! | `claims.rs` | Locks on the ids of timers and on keys |
//! | `unique.rs` | The claims on keys. Which unique sends are dropped |
//! | `timers` | The index of the sends for later, the claims on them, and the thread that fires them |
//! | `write` | The order of the writes that wait for space. Transactions, and whether a refused write waits |
//! | `subscriptions` | Join, fetch, take, answer and leave. Whether the jobs that ran alone under an earlier owner were found |
//! | `jobs` | No state. It lists, retries and discards jobs |
//! | `admin` | No state. It deletes topics, and resets, pauses and renames groups |
//! | `obsolete.rs` | No state. It estimates what compaction would free |
//! | `report.rs` | No state. The status and the metrics |
//! | `repeats.rs` | No state. Whether a call without a reply has taken effect |
//! | `transfer` | No state. Snapshots for `push`, and restores for `pull` |

mod admin;
mod admission;
mod claims;
mod clock;
mod close;
mod commits;
mod context;
mod continuation;
mod fullness;
mod gate;
mod grace;
mod groups;
mod jobs;
mod lookup;
mod obsolete;
mod open;
mod queue;
mod read;
mod receipts;
mod recovery;
mod repeats;
mod report;
mod requests;
mod sends;
mod sessions;
mod space;
mod subscriptions;
mod timers;
mod topics;
mod transfer;
mod unique;
mod upkeep;
mod views;
mod write;

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use super::protocol::{Call, Hello, REPLACED, Reply, outcome_unknown};
use crate::error::{Error, ErrorKind, Result};
use crate::io::sync::Mutex;
use crate::io::{Deadline, Stopwatch};
use crate::service::Background;

pub(super) use commits::marks_in;
use context::Context;
pub(super) use context::{Host, Warnings};
use gate::Gate;
use grace::Grace;
use lookup::Indexer;
pub(super) use open::is_brokers;
pub(super) use queue::finished_ahead;
pub use queue::restored_letter_header;
pub use queue::{Requeued, backlog_start, requeued_count};
pub(super) use read::MaxAge;
use recovery::Recovery;
use requests::Requests;
use sessions::Sessions;
pub(super) use sessions::{Peer, Session};
use timers::TimerThread;
pub(super) use timers::erase_timers;
use topics::Catalog;
pub(super) use topics::{dead_letter_origin, dead_letters_of, is_own_dead_letters};
pub use transfer::{
    Declaration, GroupProgress, Layout, LogSnapshot, Restore, Snapshot, Unfinished, identify,
    prepare_topic, store_file_of,
};
use upkeep::Upkeep;

/// Executes a store's requests until it is *retired* by a close, a failure or a new size limit. Another engine then takes over.
pub(super) struct Engine {
    context: Arc<Context>,
    sessions: Arc<Sessions>,
    upkeep: Arc<Upkeep>,
    gate: Arc<Gate>,
    catalog: Arc<Catalog>,
    recovery: Arc<Recovery>,
    indexer: Arc<Indexer>,
    timer_thread: Arc<TimerThread>,
    requests: Requests,
    grace: Grace,
    background: Mutex<Option<Background>>,
    opened: Stopwatch,
}

impl Engine {
    /// Registers a connected session. Returns `None` while it has an earlier connection, whose abandoned calls must end first.
    pub(super) fn attach(&self, hello: &Hello, peer: Arc<dyn Peer>) -> Option<Arc<Session>> {
        self.sessions.attach(hello, peer)
    }

    /// A session's connection has ended, and none of its requests is running. Its process may be dead.
    pub(super) fn detach(&self, session: &Arc<Session>) {
        // This comes first, because the session's next connection may enlist the same waits.
        self.requests.key_waits.end_all(session);
        // If it had subscriptions in groups, the other members are woken. They take over its records if its process is dead.
        if self.sessions.detach(session) {
            self.catalog.wake_all();
        }
    }

    /// Tells the clients that the directory was replaced, which they may have no other way to notice.
    pub(super) fn announce_replacement(&self) {
        self.sessions.wake_all(REPLACED);
    }

    pub(super) fn is_retired(&self) -> bool {
        self.gate.is_retired()
    }

    pub(super) fn retire(&self) {
        self.gate.retire();
    }

    /// Stops all changes, including those of running requests.
    pub(super) fn fail(&self, error: Error) {
        drop(self.context.manager().health().fail(error));
        self.retire();
    }

    /// Whether the same process must open the next engine, and drop the corrupt records while it does.
    pub(super) fn wants_salvage(&self) -> bool {
        self.recovery.wants_salvage()
    }

    /// Returns `None` if the call was not executed, and must go to the next owner or the next connection.
    pub(super) fn execute(&self, session: &Arc<Session>, call: Call<'_>) -> Option<Result<Reply>> {
        let request = call.request;
        let _running = self.gate.enter();
        if self.is_retired() {
            // A failure in the background retires the engine silently. This call wakes the thread that replaces the engine.
            self.retire();
            return None;
        }
        // A client gives up its calls by ending its connection, so they must change nothing afterwards.
        if !request.only_reads() && session.peer().is_gone() {
            return None;
        }
        match catch_unwind(AssertUnwindSafe(|| self.requests.execute(session, call))) {
            // The engine cancels a request only before it has changed anything, so the request counts as not executed.
            Ok(Err(e))
                if e.kind() == ErrorKind::Cancelled
                    && (self.wants_salvage() || session.peer().is_gone()) =>
            {
                None
            }
            // An I/O error has retired the engine, and the next one can safely execute this request.
            Ok(Err(e)) if self.recovery.passes_on(request, &e) => None,
            Ok(Err(e)) => {
                self.recovery.note_error(&e);
                Some(Err(self.recovery.while_loading(&e).unwrap_or(e)))
            }
            Ok(reply) => Some(reply),
            Err(_) => {
                self.gate.note_panic();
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

    /// Runs the syncs and wake-ups that are due, or all if `is_forced`. Returns when the next is due.
    pub(super) fn maintain(&self, is_forced: bool) -> Deadline {
        let _running = self.gate.enter();
        if self.is_retired() {
            return Deadline::NEVER;
        }
        if self.context.is_read_only() {
            let topics = self.catalog.loaded();
            return self
                .upkeep
                .follow(topics.iter().map(|topic| (topic.signal(), topic.logs())));
        }
        if is_forced {
            // A failed task is reported as a warning.
            let _ = self.context.manager().tick();
        }
        self.timer_thread.tend();
        let next = self.upkeep.run(&self.context, is_forced);
        self.indexer.tend();
        if self.is_retired() {
            Deadline::AT_ONCE
        } else {
            next
        }
    }

    #[cfg(feature = "sim")]
    pub(super) fn recount_space(&self, fs: &dyn crate::io::FileSystem) {
        self.context.manager().space().recount(fs);
        for topic in self.catalog.loaded() {
            topic.recount_quota();
        }
    }

    /// Runs about once a second. Removes the files of dead clients, and loads the logs that an I/O error or a full disk has kept out.
    pub(super) fn inspect(&self) {
        let _running = self.gate.enter();
        if !self.is_retired() {
            self.sessions.remove_stale_locks_if_changed();
            self.recovery.retry_logs();
            self.grace.forget_if_over(&self.context);
            // The clock takes a longer time without a reading for a suspension of the process.
            self.context.handler_clock().at(self.context.monotonic().0);
        }
    }
}
