//! A handle's waits for keys. Each has a number, with which the owner wakes it alone.
//!
//! The owner keeps a wait until a record wakes it, or the connection ends. If a wait ends in another way, the handle's thread reports
//! that, so that a timeout or a cancellation never waits for the owner.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, OnceLock};

use super::Node;
use super::link::{Limit, Outcome};
use crate::error::{Error, ErrorKind, Result};
use crate::io::Bell;
use crate::io::sync::Mutex;
use crate::service::{Look, Patience, Sleepers, wait_for};
use crate::store::Delivery;
use crate::store::protocol::{Call, KeyWait, Reply, Request, View, unexpected_reply};
use crate::types::Offset;

/// How many ended waits one request reports.
const ENDED_MAX: usize = 1 << 16;

#[derive(Default)]
pub(super) struct OpenWaits(Mutex<State>);

#[derive(Default)]
struct State {
    last_number: u64,
    open: BTreeMap<u64, Arc<Wait>>,
    /// The numbers of the waits that have an id.
    by_id: BTreeMap<u64, u64>,
    /// The numbers of the ended waits that the owner may still have.
    ended: Vec<u64>,
}

pub(super) struct Wait {
    /// Never used again, so that a late request or wake-up cannot affect another wait.
    number: u64,
    /// Chosen by a caller that waits for an event instead of sleeping. Its wait spans several calls.
    id: Option<u64>,
    topic: String,
    key: Vec<u8>,
    /// That of the first attempt.
    view: OnceLock<View>,
    may_be_enlisted: AtomicBool,
    /// Whether it was woken since its last attempt began.
    is_woken: AtomicBool,
    sleepers: Sleepers,
}

impl Wait {
    /// Returns the id for an event, if one is due.
    fn wake(&self) -> Option<u64> {
        let was_woken = self.is_woken.swap(true, SeqCst);
        self.sleepers.wake_all();
        self.id.filter(|_| !was_woken)
    }

    fn timed_out(&self) -> Error {
        let text = format!("topic {} had no new record of the key in time", self.topic);
        Error::new(ErrorKind::TimedOut, text)
    }

    /// Sleeps until it is woken.
    fn sleep(&self, patience: &Patience<'_>) -> Result<()> {
        let enlist = |bell: &Arc<Bell>| self.sleepers.enlist(Arc::clone(bell) as _);
        let look = || {
            Ok(if self.is_woken.load(SeqCst) {
                Look::There(())
            } else {
                Look::NotYet
            })
        };
        wait_for(patience, "", enlist, look).map_err(|e| match e.kind() {
            ErrorKind::TimedOut => self.timed_out(),
            _ => e,
        })
    }
}

impl State {
    fn with_id(&self, id: u64) -> Option<Arc<Wait>> {
        self.open.get(self.by_id.get(&id)?).cloned()
    }
}

impl OpenWaits {
    pub(super) fn is_empty(&self) -> bool {
        self.0.lock().open.is_empty()
    }

    /// Returns the id for an event, if one is due.
    pub(super) fn wake(&self, number: u64) -> Option<u64> {
        let wait = self.0.lock().open.get(&number).cloned();
        wait?.wake()
    }

    /// Returns the ids for the events that are due.
    pub(super) fn wake_all(&self) -> Vec<u64> {
        let all: Vec<_> = self.0.lock().open.values().cloned().collect();
        all.iter().filter_map(|wait| wait.wake()).collect()
    }

    #[cfg(feature = "sim")]
    pub(super) fn is_woken(&self, id: u64) -> bool {
        let wait = self.0.lock().with_id(id);
        wait.is_some_and(|wait| wait.is_woken.load(SeqCst))
    }
}

impl Node {
    /// Waits for a record of `key` beyond the offset `after`. A wait with an `id` stays open after WOULD_BLOCK, and the next call with
    /// that id continues it. Any other result ends it.
    pub(in crate::store) fn wait_for_key(
        &self,
        id: Option<u64>,
        (topic, key): (&str, &[u8]),
        after: Offset,
        patience: &Patience<'_>,
    ) -> Result<Delivery> {
        let wait = self.open_wait(id, topic, key)?;
        let outcome = self.repeat_attempts(&wait, after, patience);
        if !matches!(&outcome, Err(e) if e.kind() == ErrorKind::WouldBlock) {
            self.end_wait(&wait);
        }
        outcome
    }

    fn repeat_attempts(
        &self,
        wait: &Wait,
        after: Offset,
        patience: &Patience<'_>,
    ) -> Result<Delivery> {
        if patience.notifies() {
            self.inbox.events_fd()?;
        }
        loop {
            patience.check()?;
            let is_last = patience.deadline().has_passed();
            if let Some(record) = self.attempt_wait(wait, after, !is_last, patience)? {
                return Ok(record);
            }
            if is_last {
                return Err(wait.timed_out());
            }
            if patience.notifies() {
                let reason = wait.timed_out();
                return Err(Error::new(ErrorKind::WouldBlock, reason.message()));
            }
            wait.sleep(patience)?;
        }
    }

    pub(super) fn open_wait(&self, id: Option<u64>, topic: &str, key: &[u8]) -> Result<Arc<Wait>> {
        self.check_open()?;
        if self.options.read_only {
            let text = format!(
                "{} is open read-only, and only a store's owner can wake a wait for a key; open it for writing, or subscribe to the topic",
                self.host.dir.display()
            );
            return Err(Error::new(ErrorKind::ReadOnly, text));
        }
        let mut state = self.inbox.key_waits.0.lock();
        if let Some((id, known)) = id.zip(id.and_then(|id| state.with_id(id))) {
            if known.topic != topic || known.key != key {
                return Err(Error::invalid_argument(format!(
                    "the wait {id} is open for another topic or key; end it first, or use another id"
                )));
            }
            return Ok(known);
        }
        state.last_number += 1;
        let wait = Arc::new(Wait {
            number: state.last_number,
            id,
            topic: topic.to_owned(),
            key: key.to_vec(),
            view: OnceLock::new(),
            may_be_enlisted: AtomicBool::new(false),
            is_woken: AtomicBool::new(false),
            sleepers: Sleepers::default(),
        });
        state.by_id.extend(id.map(|id| (id, wait.number)));
        state.open.insert(wait.number, Arc::clone(&wait));
        Ok(wait)
    }

    /// Asks the owner once. If it has no record yet and `enlists` is set, it wakes the wait later.
    pub(super) fn attempt_wait(
        &self,
        wait: &Wait,
        after: Offset,
        enlists: bool,
        patience: &Patience<'_>,
    ) -> Result<Option<Delivery>> {
        let request = Request::WaitForKey(KeyWait {
            topic: wait.topic.clone(),
            key: wait.key.clone(),
            after,
            view: wait.view.get().cloned(),
            number: enlists.then_some(wait.number),
        });
        wait.is_woken.store(false, SeqCst);
        wait.may_be_enlisted.fetch_or(enlists, SeqCst);
        match self.call(&request, patience)? {
            Reply::Found(Some(record)) => {
                // The owner has removed a wait whose number it got.
                wait.may_be_enlisted.fetch_and(!enlists, SeqCst);
                Ok(Some(record))
            }
            Reply::NoRecordIn(view) => {
                wait.view.get_or_init(|| view);
                Ok(None)
            }
            _ => Err(unexpected_reply()),
        }
    }

    /// Ends the wait with this id, if it is open. Never waits for the owner.
    pub(in crate::store) fn end_wait_with_id(&self, id: u64) -> Result<()> {
        self.check_open()?;
        let wait = self.inbox.key_waits.0.lock().with_id(id);
        wait.inspect(|wait| self.end_wait(wait));
        Ok(())
    }

    fn end_wait(&self, wait: &Wait) {
        let mut state = self.inbox.key_waits.0.lock();
        if state.open.remove(&wait.number).is_some()
            && let Some(id) = wait.id
        {
            state.by_id.remove(&id);
        }
        if wait.may_be_enlisted.load(SeqCst) {
            state.ended.push(wait.number);
            self.host.bell.ring();
        }
    }

    /// Runs on the handle's thread. It does not look for another owner, which would have none of these waits.
    pub(super) fn report_ended_waits(&self) {
        let waits = &self.inbox.key_waits.0;
        let ended = std::mem::take(&mut waits.lock().ended);
        let until_closed = Patience::ENDLESS.ended_by(&self.inbox.ending);
        for numbers in ended.chunks(ENDED_MAX) {
            let request = Request::EndKeyWaits(numbers.to_vec());
            let Some(link) = self.link() else {
                return;
            };
            if let Outcome::Unsent(_) =
                link.call(Call::of(&request), &mut Limit::new(&until_closed))
            {
                waits.lock().ended.extend(numbers);
            }
        }
    }
}
