//! Asks a running owner one question. Unlike a store handle, the caller writes no file and never becomes the owner.

use std::time::Duration;

use super::Inbox;
use super::link::{Limit, Outcome, Sockets, Transport};
use crate::error::Result;
use crate::store::StoreOptions;
use crate::store::owner::Host;
use crate::store::protocol::{Call, Hello, Reply, Request, VERSION};

const REVISION_MIN: u32 = 2;
/// A health check must not wait long for an owner that hangs.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(300);
const REPLY_TIMEOUT: Duration = Duration::from_secs(2);

/// Asks the first of the `requests` that the owner knows. Returns `None` without an owner of at least 0.6.0, because an earlier one lacks
/// figures that the files show. Fails with TIMED_OUT if the owner does not answer.
pub(in crate::store) fn ask_owner(host: &Host, requests: &[Request]) -> Result<Option<Reply>> {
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
    let is_known = |request: &&Request| {
        link.revision()
            >= request
                .addition()
                .map_or(REVISION_MIN, |(needed, _)| needed)
    };
    let mut limit = Limit::within(REPLY_TIMEOUT);
    let outcome = requests
        .iter()
        .find(is_known)
        .map(|request| link.call(Call::of(request), &mut limit));
    link.close(true)?;
    match outcome {
        Some(Outcome::Replied(reply)) => Ok(reply.ok()),
        Some(Outcome::Unsent(error) | Outcome::Abandoned(error)) => Err(error),
        _ => Ok(None),
    }
}
