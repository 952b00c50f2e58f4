//! The way from a handle to the owner's engine, and how long a call waits on it.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use super::client::Client;
use super::server::Server;
use super::{Inbox, Node};
use crate::error::{Error, ErrorKind, Result};
use crate::format::group_notes::ProcessId;
use crate::io::fork::PerProcess;
use crate::io::{Deadline, FileLock};
use crate::service::Patience;
use crate::store::owner::{Engine, Host};
use crate::store::protocol::{Call, Hello, REVISION, Reply, Request, random_id};

/// How often a handle checks its session file, and the owner also its socket and its logs.
pub(super) const INSPECTION: Duration = Duration::from_secs(1);
/// An owner that takes longer to reply counts as hanging.
const REPLY_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a call still waits for its reply after its timeout or cancellation, so that its outcome is known.
const GRACE: Duration = Duration::from_secs(2);
/// How often a call that waits for the owner checks its token.
const SLICE: Duration = Duration::from_millis(100);

pub(in crate::store) enum Outcome {
    Replied(Result<Reply>),
    NotExecuted,
    /// The caller has stopped waiting before the request was sent.
    Unsent(Error),
    /// The connection has ended without a reply.
    Lost(Error),
    /// The caller has stopped waiting for the reply.
    Abandoned(Error),
}

pub(in crate::store) trait Link: Send + Sync {
    fn call(&self, call: Call<'_>, limit: &mut Limit<'_>) -> Outcome;
    fn is_up(&self) -> bool;
    fn is_owner(&self) -> bool {
        false
    }
    /// Keeps an abandoned request from taking effect after a later one, by ending the connection. The owner then refuses its
    /// changes, and serves the next connection only once its requests have ended. The other calls are repeated.
    fn give_up(&self) {}
    /// Runs the handle's upkeep, and returns when more is due. A client only keeps its session file.
    fn maintain(&self, node: &Node, _is_forced: bool) -> Deadline {
        // The next inspection tries again.
        let _ = node.presence.renew();
        Deadline::within(INSPECTION)
    }
    /// The owner lock, if this process must also own the next engine, to salvage.
    fn take_lock_for_salvage(&self) -> Option<Box<dyn FileLock>> {
        None
    }
    /// See [`SimProcess::recount_space`](super::sim::SimProcess::recount_space).
    #[cfg(feature = "sim")]
    fn recount_space(&self, _fs: &dyn crate::io::FileSystem) {}
    /// Does the work of a clean close during which calls may continue.
    fn prepare_close(&self) {}

    fn close(&self, is_clean: bool) -> Result<()>;
}

/// Serves clients until it is dropped.
pub(in crate::store) trait Listener: Send {
    /// False once its socket was removed.
    fn is_reachable(&self) -> bool;
}

/// How processes reach each other: by sockets, or in a simulation.
pub(in crate::store) trait Transport: Send + Sync {
    /// The id of a new handle. By default each handle counts as a process of its own.
    fn new_session(&self) -> Result<u64> {
        random_id()
    }
    /// Returns `None` if the owner has gone meanwhile. Fails with ENOENT or ECONNREFUSED if none listens.
    fn connect(
        &self,
        host: &Host,
        hello: &Hello,
        inbox: &Arc<Inbox>,
        limit: &mut Limit<'_>,
    ) -> Result<Option<Arc<dyn Link>>>;
    fn serve(&self, host: &Host, engine: &Arc<Engine>) -> Result<Box<dyn Listener>>;
}

pub(in crate::store) struct Sockets;

impl Transport for Sockets {
    fn new_session(&self) -> Result<u64> {
        static PROCESS: PerProcess<OnceLock<ProcessId>> = PerProcess::new();
        let random = random_id()?;
        let process = PROCESS.get_or_init(|| ProcessId::of_session(random));
        Ok(process.session(random))
    }

    fn connect(
        &self,
        host: &Host,
        hello: &Hello,
        inbox: &Arc<Inbox>,
        limit: &mut Limit<'_>,
    ) -> Result<Option<Arc<dyn Link>>> {
        Ok(Client::connect(host, hello, inbox, limit)?.map(|client| client as _))
    }

    fn serve(&self, host: &Host, engine: &Arc<Engine>) -> Result<Box<dyn Listener>> {
        Ok(Box::new(Server::start(host, engine)?))
    }
}

/// The time that one call has for the owner. It starts at the first check, which a call in the owner never makes.
pub(in crate::store) struct Limit<'p> {
    patience: &'p Patience<'p>,
    end: Option<Deadline>,
    /// Takes the error that would end the call, and returns whether to wait on instead.
    renewal: Option<&'p dyn Fn(&Error) -> bool>,
}

impl<'p> Limit<'p> {
    pub(super) fn new(patience: &'p Patience<'p>) -> Self {
        Self {
            patience,
            end: None,
            renewal: None,
        }
    }

    /// Ends after this time, without the grace for an owner that hangs.
    pub(super) fn within(time: Duration) -> Self {
        Self {
            end: Some(Deadline::within(time)),
            ..Self::new(&Patience::ENDLESS)
        }
    }

    pub(super) fn unbounded(patience: &'p Patience<'p>) -> Self {
        Self {
            patience,
            end: Some(if patience.is_none() {
                Deadline::within(GRACE)
            } else {
                Deadline::NEVER
            }),
            renewal: None,
        }
    }

    /// Lets `renewal` extend a call that has no timeout.
    pub(super) fn renewed_by(self, renewal: &'p dyn Fn(&Error) -> bool) -> Self {
        let is_endless = self.patience.deadline() == Deadline::NEVER;
        Self {
            renewal: is_endless.then_some(renewal),
            ..self
        }
    }

    /// Whether the call waits on in spite of `error`.
    pub(super) fn outlasts(&self, error: &Error) -> bool {
        self.renewal.is_some_and(|renewal| renewal(error))
    }

    /// Lets the time pass at once.
    #[cfg(feature = "sim")]
    pub(super) fn expire(&mut self) {
        self.end = Some(Deadline::AT_ONCE);
    }

    /// Returns until when to sleep before the next check. `explain` adds to the error what the call is waiting for.
    pub(super) fn check(&mut self, explain: impl FnOnce(Error) -> Error) -> Result<Deadline> {
        let ended = self.patience.check();
        let end = self
            .end
            .get_or_insert_with(|| Deadline::within(REPLY_TIMEOUT));
        if ended.is_err() || !self.patience.is_none() && self.patience.deadline().has_passed() {
            *end = end.or_earlier(Deadline::within(GRACE));
        }
        if end.has_passed() {
            if let Err(error) = ended {
                return Err(explain(error));
            }
            let error = explain(Error::new(ErrorKind::TimedOut, "the call timed out"));
            if !self.outlasts(&error) {
                return Err(error);
            }
            self.end = None;
        }
        Ok(Deadline::within(SLICE))
    }
}

/// Makes the first call of a new connection to the process `owner`. Returns false if the connection has ended.
pub(super) fn check_revision(link: &dyn Link, owner: u32, limit: &mut Limit<'_>) -> Result<bool> {
    match link.call(Call::of(&Request::Negotiate { revision: REVISION }), limit) {
        Outcome::Replied(Ok(Reply::Count(revision))) if revision == u64::from(REVISION) => Ok(true),
        Outcome::Replied(Ok(_)) => Err(other_release(owner)),
        // An owner that cannot decode the request has another revision too.
        Outcome::Replied(Err(e)) if e.kind() == ErrorKind::InvalidArgument => {
            Err(other_release(owner))
        }
        Outcome::Replied(Err(cause)) | Outcome::Unsent(cause) | Outcome::Abandoned(cause) => {
            Err(cause)
        }
        Outcome::NotExecuted | Outcome::Lost(_) => Ok(false),
    }
}

/// What a client gets from the process `owner` if their revisions differ.
pub(super) fn other_release(owner: u32) -> Error {
    let text = format!(
        "process {owner} owns the store, and runs a release of klog that cannot share it with this process; stop process {owner}, or use its release"
    );
    Error::new(ErrorKind::Unsupported, text)
}
