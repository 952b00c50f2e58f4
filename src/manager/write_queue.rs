//! The atomic writes that wait for a log directory. One thread, the leader, stores them all with one sync.

use std::sync::Arc;

use parking_lot::Mutex;

use super::write_batch::Item;
use crate::error::{Error, ErrorKind};
use crate::log::{FlushGroup, Outcome};

type Reply = Mutex<Option<(Vec<Item>, Outcome<()>)>>;

#[derive(Debug, Default)]
pub(super) struct WriteQueue {
    waiting: Mutex<Vec<Queued>>,
    group: FlushGroup,
}

/// A waiting write. Dropping it returns the items and the outcome to its thread, also if the leader panics.
#[derive(Debug)]
pub(super) struct Queued {
    pub(super) items: Vec<Item>,
    outcome: Option<Outcome<()>>,
    reply: Arc<Reply>,
}

impl Queued {
    pub(super) fn end(mut self, outcome: Outcome<()>) {
        self.outcome = Some(outcome);
    }
}

impl Drop for Queued {
    fn drop(&mut self) {
        let lost = || {
            Err(Error::new(
                ErrorKind::Bug,
                "the thread that was storing this write has panicked",
            )
            .into())
        };
        *self.reply.lock() = Some((
            std::mem::take(&mut self.items),
            self.outcome.take().unwrap_or_else(lost),
        ));
    }
}

impl WriteQueue {
    /// Waits until this thread or another has passed the items to `lead`.
    pub(super) fn submit(&self, items: &mut Vec<Item>, lead: impl Fn(Vec<Queued>)) -> Outcome<()> {
        let reply = Arc::new(Reply::default());
        self.waiting.lock().push(Queued {
            items: std::mem::take(items),
            outcome: None,
            reply: Arc::clone(&reply),
        });
        loop {
            if let Some(_leader) = self.group.join(|| reply.lock().is_some()) {
                let all = std::mem::take(&mut *self.waiting.lock());
                lead(all);
            }
            if let Some((returned, outcome)) = reply.lock().take() {
                *items = returned;
                return outcome;
            }
        }
    }
}
