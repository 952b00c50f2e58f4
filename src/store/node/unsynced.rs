//! What a handle has written without a sync. Closing makes that durable, in a client as in the owner.
//!
//! A disk failure can lose deferred sends, and the owner may end before it can say so. The handle therefore remembers where they
//! are, and asks each later owner whether they are still there.

use std::collections::HashMap;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;

use super::Node;
use crate::error::{Error, ErrorKind, Result};
use crate::io::sync::Mutex;
use crate::service::Patience;
use crate::store::protocol::{DeferredSends, Reply, Request, Stretch, unexpected_reply};
use crate::types::Offset;

/// A handle that has written to more stretches has them confirmed, which bounds its memory.
const STRETCHES_MAX: usize = 4096;
const LOST: &str = "a disk failure has lost sends that were not synced yet, because of defer_sync";

#[derive(Default)]
pub(in crate::store) struct Unsynced {
    /// The deferred sends that no owner has confirmed.
    sends: Mutex<HashMap<Stretch, DeferredSends>>,
    /// Whether the handle's thread should have them confirmed.
    is_due: AtomicBool,
    has_sends: AtomicBool,
    has_answers: AtomicBool,
    has_lost_sends: AtomicBool,
}

impl Unsynced {
    pub(in crate::store) fn note_send(&self) {
        self.has_sends.store(true, SeqCst);
    }

    pub(in crate::store) fn note_answer(&self) {
        self.has_answers.store(true, SeqCst);
    }

    /// The handle has another owner or connection.
    pub(super) fn note_link(&self) {
        self.is_due.store(true, SeqCst);
    }
}

impl Node {
    /// Remembers a deferred send. `link` is [`Self::links`] from before the call.
    pub(in crate::store) fn note_deferred(
        &self,
        topic: &str,
        stretch: Stretch,
        last: Offset,
        link: u64,
    ) {
        let mut sends = self.unsynced.sends.lock();
        let known = sends.entry(stretch).or_insert_with(|| DeferredSends {
            topic: topic.to_owned(),
            stretch,
            last,
        });
        known.last = known.last.max(last);
        let is_due = sends.len() > STRETCHES_MAX || link != self.links();
        if is_due && !self.unsynced.is_due.swap(true, SeqCst) {
            self.host.bell.ring();
        }
    }

    /// Runs on the handle's thread.
    pub(super) fn confirm_sends_if_due(&self) {
        if self.unsynced.is_due.swap(false, SeqCst) && !self.unsynced.sends.lock().is_empty() {
            // The sends stay listed for the next owner and for the close.
            let _ = self.confirm_sends(&Patience::ENDLESS.ended_by(&self.inbox.ending));
        }
    }

    /// Has the owner sync, and warns if a deferred send is lost.
    fn confirm_sends(&self, patience: &Patience<'_>) -> Result<()> {
        let unsynced = &self.unsynced;
        let asked = unsynced.sends.lock().clone();
        let request = Request::Sync(asked.values().cloned().collect());
        let Reply::Count(lost) = self.call(&request, patience)? else {
            return Err(unexpected_reply());
        };
        if lost > 0 {
            // Before the sends leave the list, so that a close finds one or the other.
            unsynced.has_lost_sends.store(true, SeqCst);
            self.warnings.warn(LOST);
        }
        let is_confirmed = |sent: &DeferredSends| {
            let asked = asked.get(&sent.stretch);
            asked.is_some_and(|asked| asked.last == sent.last)
        };
        unsynced.sends.lock().retain(|_, sent| !is_confirmed(sent));
        Ok(())
    }

    /// Has the owner sync before a close. Fails only for sends, because a lost answer merely repeats its record.
    pub(in crate::store) fn sync_for_close(&self, timeout: Duration) -> Result<()> {
        let unsynced = &self.unsynced;
        let has_sends = unsynced.has_sends.swap(false, SeqCst);
        let has_answers = unsynced.has_answers.swap(false, SeqCst);
        // The close of an owner syncs by itself.
        if !has_sends && (!has_answers || !self.is_linked() || self.is_owner()) {
            return Ok(());
        }
        if let Err(e) = self.confirm_sends(&Patience::of(timeout))
            && has_sends
        {
            return Err(e.context("the deferred sends may not be synced"));
        }
        if unsynced.has_lost_sends.swap(false, SeqCst) {
            return Err(Error::new(ErrorKind::KafkaStorage, LOST));
        }
        Ok(())
    }
}
