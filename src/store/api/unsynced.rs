//! What a handle has written without a sync. Closing makes that durable, in a client as in the owner.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;

use super::subscription::CLOSE_TIMEOUT;
use crate::error::{ErrorKind, Result};
use crate::io::thread;
use crate::service::Patience;
use crate::store::node::Node;
use crate::store::protocol::Request;

/// Every owner syncs within this time.
const SYNC_PROMISE: Duration = Duration::from_millis(100);

#[derive(Default)]
pub(super) struct Unsynced {
    has_sends: AtomicBool,
    has_answers: AtomicBool,
}

impl Unsynced {
    pub(super) fn note_send(&self) {
        self.has_sends.store(true, SeqCst);
    }

    pub(super) fn note_answer(&self) {
        self.has_answers.store(true, SeqCst);
    }

    /// Has the owner sync. Fails only for sends, because a lost answer merely repeats its record.
    pub(super) fn sync(&self, node: &Node) -> Result<()> {
        let has_sends = self.has_sends.swap(false, SeqCst);
        let has_answers = self.has_answers.swap(false, SeqCst) && node.is_linked();
        if !(has_sends || has_answers) || node.is_owner() {
            return Ok(());
        }
        match node.call(&Request::Sync, &Patience::of(CLOSE_TIMEOUT)) {
            Err(e) if e.kind() == ErrorKind::Unsupported => {
                thread::sleep(SYNC_PROMISE);
                Ok(())
            }
            Err(e) if has_sends => Err(e.context("the deferred sends may not be synced")),
            _ => Ok(()),
        }
    }
}
