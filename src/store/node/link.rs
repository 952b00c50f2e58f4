//! The way from a handle to the owner's engine, and how long a call waits on it.

use std::sync::Arc;
use std::time::Duration;

use super::Inbox;
use super::client::Client;
use super::server::Server;
use crate::error::{Error, ErrorKind, Result};
use crate::io::Deadline;
use crate::service::Patience;
use crate::store::engine::{Engine, Host};
use crate::store::protocol::{Hello, Reply, Request};

/// An owner that takes longer to reply counts as hanging.
const REPLY_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a call still waits for its reply after its timeout or cancellation, so that its outcome is known.
const GRACE: Duration = Duration::from_secs(2);
/// How often a call that waits for the owner checks its token.
const SLICE: Duration = Duration::from_millis(100);

pub(in crate::store) enum Outcome {
    Replied(Result<Reply>),
    NotExecuted,
    /// The owner has gone without a reply.
    Lost(Error),
    /// The caller has stopped waiting for the reply.
    Abandoned(Error),
}

pub(in crate::store) trait Link: Send + Sync {
    fn call(&self, request: &Request, limit: &mut Limit<'_>) -> Outcome;
    fn is_up(&self) -> bool;
    fn is_owner(&self) -> bool {
        false
    }
    /// Runs the owner's upkeep, and returns when more is due.
    fn maintain(&self, _is_forced: bool) -> Deadline {
        Deadline::NEVER
    }
    fn close(&self, is_clean: bool) -> Result<()>;
}

/// How processes reach each other: by sockets, or in a simulation.
pub(in crate::store) trait Transport: Send + Sync {
    /// Returns `None` if the owner has gone meanwhile. Fails with ENOENT or ECONNREFUSED if none listens.
    fn connect(
        &self,
        host: &Host,
        hello: &Hello,
        inbox: &Arc<Inbox>,
        limit: &mut Limit<'_>,
    ) -> Result<Option<Arc<dyn Link>>>;
    /// Serves clients until the result is dropped.
    fn serve(&self, host: &Host, engine: &Arc<Engine>) -> Result<Box<dyn Send>>;
}

pub(in crate::store) struct Sockets;

impl Transport for Sockets {
    fn connect(
        &self,
        host: &Host,
        hello: &Hello,
        inbox: &Arc<Inbox>,
        limit: &mut Limit<'_>,
    ) -> Result<Option<Arc<dyn Link>>> {
        Ok(Client::connect(host, hello, inbox, limit)?.map(|client| client as _))
    }

    fn serve(&self, host: &Host, engine: &Arc<Engine>) -> Result<Box<dyn Send>> {
        Ok(Box::new(Server::start(host, engine)?))
    }
}

/// The time that one call has for the owner. It starts at the first check, which a call in the owner never makes.
pub(in crate::store) struct Limit<'p> {
    patience: &'p Patience<'p>,
    end: Option<Deadline>,
}

impl<'p> Limit<'p> {
    pub(super) fn new(patience: &'p Patience<'p>) -> Self {
        Self {
            patience,
            end: None,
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
        }
    }

    /// Returns until when to sleep before the next check.
    pub(super) fn check(&mut self) -> Result<Deadline> {
        let (end, ended) = (
            self.end
                .get_or_insert_with(|| Deadline::within(REPLY_TIMEOUT)),
            self.patience.check(),
        );
        if ended.is_err() || !self.patience.is_none() && self.patience.deadline().has_passed() {
            *end = end.or_earlier(Deadline::within(GRACE));
        }
        if end.has_passed() {
            return ended.and(Err(Error::new(ErrorKind::TimedOut, "the call timed out")));
        }
        Ok(Deadline::within(SLICE))
    }
}
