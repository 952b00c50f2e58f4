//! Group commit: writes queue up, and one thread, the leader, stores them all with one sync.

use std::sync::Arc;

use crate::error::{Error, ErrorKind, Result};
use crate::io::sync::Mutex;
use crate::log::FlushGroup;

/// The slot in which a thread gets its write back, once that is finished. The outcome is `None` if the leader has panicked.
type Reply<W, O> = Mutex<Option<(W, Option<O>)>>;

/// A queue of writes of type `W`, each of which ends with an outcome of type `O`.
#[derive(Debug)]
pub(crate) struct WriteQueue<W: Default, O> {
    waiting: Mutex<Vec<Queued<W, O>>>,
    /// Elects the leader, and makes the other threads wait.
    group: FlushGroup,
}

/// A waiting write. Dropping it returns the write and the outcome to its thread, also if the leader panics.
#[derive(Debug)]
pub(crate) struct Queued<W: Default, O> {
    pub(crate) write: W,
    outcome: Option<O>,
    reply: Arc<Reply<W, O>>,
}

impl<W: Default, O> Queued<W, O> {
    /// Finishes the write, and hands it back to its thread with `outcome`.
    pub(crate) fn end(mut self, outcome: O) {
        self.outcome = Some(outcome);
    }
}

impl<W: Default, O> Drop for Queued<W, O> {
    fn drop(&mut self) {
        *self.reply.lock() = Some((std::mem::take(&mut self.write), self.outcome.take()));
    }
}

impl<W: Default, O> Default for WriteQueue<W, O> {
    fn default() -> Self {
        Self {
            waiting: Mutex::default(),
            group: FlushGroup::default(),
        }
    }
}

impl<W: Default, O> WriteQueue<W, O> {
    /// Queues `write`, and waits until this thread or another has passed it to `lead`, which stores all waiting writes. Returns its
    /// outcome, and puts `write` back. Fails if `lead` has panicked.
    pub(crate) fn submit(&self, write: &mut W, lead: impl Fn(Vec<Queued<W, O>>)) -> Result<O> {
        let reply = Arc::new(Reply::default());
        self.waiting.lock().push(Queued {
            write: std::mem::take(write),
            outcome: None,
            reply: Arc::clone(&reply),
        });
        loop {
            // `join` waits until this thread becomes the leader, or returns `None` once another leader has replied.
            if let Some(_leader) = self.group.join(|| reply.lock().is_some()) {
                let all = std::mem::take(&mut *self.waiting.lock());
                lead(all);
            }
            if let Some((returned, outcome)) = reply.lock().take() {
                *write = returned;
                let text = "the thread that was storing this write has panicked";
                return outcome.ok_or_else(|| Error::new(ErrorKind::Bug, text));
            }
        }
    }
}
