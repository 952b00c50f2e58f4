//! Asks a running owner one question. Unlike a store handle, the caller writes no file and never becomes the owner.

use std::time::Duration;

use super::Inbox;
use super::link::{Limit, Outcome, Sockets, Transport};
use crate::store::StoreOptions;
use crate::store::owner::Host;
use crate::store::protocol::{Call, Hello, Reply, Request, VERSION};

/// The owner must know every request that is made here.
const REVISION_MIN: u32 = 2;
/// A health check must not wait long for an owner that hangs.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(300);
const REPLY_TIMEOUT: Duration = Duration::from_secs(2);

/// Returns `None` unless an owner of this release answers in time. An earlier one lacks figures that the files show.
pub(in crate::store) fn ask_owner(host: &Host, request: &Request) -> Option<Reply> {
    let inbox = Inbox::new(&StoreOptions::default(), &host.bell).ok()?;
    let hello = Hello {
        version: VERSION,
        session: Sockets.new_session().ok()?,
        defers_sync: false,
        members: Vec::new(),
    };
    let mut limit = Limit::within(CONNECT_TIMEOUT);
    let link = Sockets.connect(host, &hello, &inbox, &mut limit).ok()??;
    let mut limit = Limit::within(REPLY_TIMEOUT);
    let outcome =
        (link.revision() >= REVISION_MIN).then(|| link.call(Call::of(request), &mut limit));
    link.close(true).ok()?;
    match outcome? {
        Outcome::Replied(reply) => reply.ok(),
        _ => None,
    }
}
