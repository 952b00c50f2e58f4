//! Asks a running owner one question. Unlike a store handle, the caller writes no file and never becomes the owner.

use std::time::Duration;

use super::Inbox;
use super::link::{Limit, Outcome, Sockets, Transport};
use crate::error::Result;
use crate::store::StoreOptions;
use crate::store::owner::Host;
use crate::store::protocol::{Call, Hello, Reply, Request, VERSION};

/// A health check must not wait long for an owner that hangs.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(300);
const REPLY_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns `None` without an owner. Fails with TIMED_OUT if the owner does not answer.
pub(in crate::store) fn ask_owner(host: &Host, request: &Request) -> Result<Option<Reply>> {
    let inbox = Inbox::new(&StoreOptions::default(), &host.bell)?;
    let hello = Hello {
        version: VERSION,
        session: Sockets.new_session()?,
        defers_sync: false,
        members: Vec::new(),
    };
    let mut limit = Limit::within(CONNECT_TIMEOUT);
    let Some(link) = Sockets.connect(host, &hello, &inbox, &mut limit)? else {
        return Ok(None);
    };
    let outcome = link.call(Call::of(request), &mut Limit::within(REPLY_TIMEOUT));
    link.close(true)?;
    match outcome {
        Outcome::Replied(reply) => Ok(reply.ok()),
        Outcome::Unsent(error) | Outcome::Abandoned(error) => Err(error),
        Outcome::NotExecuted | Outcome::Lost(_) => Ok(None),
    }
}
