//! The calls that wait for single keys of one topic. A write wakes only those of its own keys.
//!
//! A call enlists before it looks for its record, and a writer wakes after its records are visible. So one always sees the other.
//!
//! If a wait is cancelled, the handle's thread reports that to the owner (`node/key_waits.rs`). The owner also forgets the waits of a
//! connection that ends, and a handle repeats them with the next.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst, fence};
use std::sync::{Arc, Weak};

use crate::io::sync::Mutex;
use crate::store::owner::sessions::Session;
use crate::store::protocol::key_channel;

/// The id of a session, and the number that it has given to a wait.
type WaitId = (u64, u64);

#[derive(Default)]
pub(crate) struct KeyWaiters {
    /// The number of waits. A write to a topic without any reads nothing else.
    count: AtomicUsize,
    waits: Mutex<Waits>,
}

/// Both maps have the same waits.
#[derive(Default)]
struct Waits {
    by_id: BTreeMap<WaitId, Waiter>,
    by_key: HashMap<Arc<[u8]>, BTreeSet<WaitId>>,
}

struct Waiter {
    session: Weak<Session>,
    number: u64,
    key: Arc<[u8]>,
}

impl Waits {
    fn remove(&mut self, id: WaitId) -> Option<Waiter> {
        let waiter = self.by_id.remove(&id)?;
        let others = self.by_key.get_mut(&waiter.key)?;
        others.remove(&id);
        if others.is_empty() {
            self.by_key.remove(&waiter.key);
        }
        Some(waiter)
    }
}

/// Runs without the lock, because it may write to sockets.
fn wake(waiters: impl IntoIterator<Item = Waiter>) {
    for waiter in waiters {
        if let Some(session) = waiter.session.upgrade() {
            session.peer().wake(&key_channel(waiter.number));
        }
    }
}

impl KeyWaiters {
    fn change<T>(&self, change: impl FnOnce(&mut Waits) -> T) -> T {
        let mut waits = self.waits.lock();
        let result = change(&mut waits);
        if waits.by_id.is_empty() {
            waits.by_key.shrink_to_fit();
        }
        self.count.store(waits.by_id.len(), SeqCst);
        result
    }

    pub(crate) fn count(&self) -> usize {
        self.count.load(SeqCst)
    }

    /// Has a wait woken once, by the next record of `key` that has a value. It replaces the session's earlier wait of this number.
    pub(crate) fn enlist(&self, session: &Arc<Session>, number: u64, key: &[u8]) {
        let id = (session.id(), number);
        let waiter = Waiter {
            session: Arc::downgrade(session),
            number,
            key: key.into(),
        };
        self.change(|waits| {
            waits.remove(id);
            let of_key = waits.by_key.entry(Arc::clone(&waiter.key)).or_default();
            of_key.insert(id);
            waits.by_id.insert(id, waiter);
        });
        // The caller's lookup must not read the end of the log before a writer can see the count.
        fence(SeqCst);
    }

    /// Removes these waits of a session, without waking them.
    pub(crate) fn remove(&self, session: &Session, numbers: &[u64]) {
        if self.count() > 0 {
            self.change(|waits| {
                for number in numbers {
                    waits.remove((session.id(), *number));
                }
            });
        }
    }

    /// Removes all waits of a session, without waking them.
    pub(crate) fn remove_session(&self, session: &Session) {
        if self.count() > 0 {
            self.change(|waits| {
                let own = (session.id(), 0)..=(session.id(), u64::MAX);
                let ids: Vec<_> = waits.by_id.range(own).map(|(id, _)| *id).collect();
                for id in ids {
                    waits.remove(id);
                }
            });
        }
    }

    /// Wakes and removes the waits for these keys. Their new records must be visible to a lookup.
    pub(crate) fn wake_keys<'k>(&self, keys: impl Iterator<Item = &'k [u8]>) {
        if self.count() == 0 {
            return;
        }
        let mut woken = Vec::new();
        self.change(|waits| {
            for key in keys {
                for id in waits.by_key.remove(key).unwrap_or_default() {
                    woken.extend(waits.by_id.remove(&id));
                }
            }
        });
        wake(woken);
    }

    /// Wakes and removes all waits.
    pub(crate) fn wake_all(&self) {
        wake(self.change(std::mem::take).by_id.into_values());
    }
}
