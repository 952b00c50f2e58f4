//! The waiters of a log. Each waits for one of the log's *ends*, such as the log end offset or the high watermark ([`WaitKind`]), to pass
//! an offset. A waiter is also woken when the log is truncated, closed or deleted, or its directory goes offline.
//!
//! **No wake-up is lost.** A waiter *enlists* (adds itself to the list) and then checks the end. A writer stores the end and then checks
//! for waiters. All four accesses are sequentially consistent, so at least one side sees the other. A woken waiter checks again, and may
//! enlist again.
//!
//! **An append costs one atomic load** while there is no waiter. Otherwise it removes and wakes only the waiters whose offset it has
//! passed, so waiters for distant offsets cost almost nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};

use super::Published;
use super::watch::{WaitKind, Watch};
use crate::io::sync::{MappedMutexGuard, Mutex, MutexGuard};
use crate::log::dir::{DirHealth, Wake};
use crate::types::Offset;

#[derive(Debug, Default)]
pub(super) struct WaitList {
    /// The number of enlisted waiters. Every access is `SeqCst`, so that no wake-up is lost.
    count: AtomicUsize,
    /// Allocated at first use, because most logs never have a waiter.
    enlisted: Mutex<Option<Box<Entries>>>,
}

#[derive(Debug, Default)]
struct Entries {
    next_id: u64,
    /// The waiters by id.
    waiting: BTreeMap<u64, Entry>,
    /// For each [`WaitKind`], the awaited offset and the id of each waiter.
    by_offset: [BTreeSet<(Offset, u64)>; WaitKind::ALL.len()],
    /// The log's truncation counter when the waiters were last checked. Each truncation changes the counter.
    truncations_seen: u64,
    /// The directory that wakes this list when it goes offline.
    health: Weak<DirHealth>,
    /// Waiters that are woken only when the log is closed, deleted or offline.
    on_close: Vec<Weak<dyn Wake>>,
}

#[derive(Debug)]
struct Entry {
    watch: Watch,
    wake: Arc<dyn Wake>,
}

/// A waiter's registration. Dropping it removes the waiter from the list.
#[derive(Debug)]
pub(crate) struct Enlisted {
    list: Arc<WaitList>,
    id: u64,
}

impl Drop for Enlisted {
    fn drop(&mut self) {
        let mut entries = self.list.entries();
        let removed = entries.remove(self.id);
        self.list
            .count
            .store(entries.waiting.len(), Ordering::SeqCst);
        drop(entries);
        // The entry is dropped outside the lock, because it may hold the last reference to the waiter.
        drop(removed);
    }
}

impl Entries {
    fn add(&mut self, entry: Entry) -> u64 {
        let id = self.next_id;
        self.next_id += 1;
        let condition = *entry.watch.condition();
        self.by_offset[condition.kind as usize].insert((condition.offset, id));
        self.waiting.insert(id, entry);
        debug_assert_eq!(
            self.by_offset.iter().map(BTreeSet::len).sum::<usize>(),
            self.waiting.len(),
            "each waiter must be in exactly one set of offsets"
        );
        id
    }

    fn remove(&mut self, id: u64) -> Option<Entry> {
        let entry = self.waiting.remove(&id)?;
        let condition = *entry.watch.condition();
        self.by_offset[condition.kind as usize].remove(&(condition.offset, id));
        Some(entry)
    }

    /// Removes and returns the waiters whose condition holds, or whose offset was truncated.
    fn take_due(&mut self, log: &Published) -> Vec<Entry> {
        let mut ids = Vec::new();
        let truncations = log.truncations();
        if truncations == self.truncations_seen {
            for (kind, set) in WaitKind::ALL.iter().zip(&self.by_offset) {
                // No id is below 0, so the range has exactly the waiters whose offset is below the end.
                let passed = (log.end_of(*kind), 0);
                ids.extend(set.range(..passed).map(|(_, id)| *id));
            }
        } else {
            self.truncations_seen = truncations;
            // The log may have been truncated below the offset of any waiter, so all of them are checked.
            ids.extend(self.waiting.keys());
        }
        // These are only candidates: a condition may also ask for a minimum number of bytes.
        ids.retain(|id| {
            let entry = self.waiting.get_mut(id);
            entry.is_some_and(|entry| entry.watch.is_due(log))
        });
        ids.into_iter().filter_map(|id| self.remove(id)).collect()
    }
}

impl WaitList {
    fn entries(&self) -> MappedMutexGuard<'_, Entries> {
        MutexGuard::map(self.enlisted.lock(), |entries| {
            &mut **entries.get_or_insert_default()
        })
    }

    /// Makes the directory wake this list when it goes offline.
    fn register_with(self: &Arc<Self>, entries: &mut Entries, health: &Arc<DirHealth>) {
        if !std::ptr::eq(entries.health.as_ptr(), Arc::as_ptr(health)) {
            entries.health = Arc::downgrade(health);
            health.wake_when_offline(Arc::<Self>::downgrade(self));
        }
    }

    /// Removes the waiters whose condition holds or whose offset was truncated, and wakes them outside the lock.
    #[cold]
    fn wake_due(&self, log: &Published) {
        let due = {
            let mut entries = self.entries();
            let due = entries.take_due(log);
            self.count.store(entries.waiting.len(), Ordering::SeqCst);
            due
        };
        for entry in due {
            entry.wake.wake();
        }
    }
}

impl Wake for WaitList {
    /// Removes and wakes all enlisted waiters. Those in `on_close` are woken too, but stay registered.
    fn wake(&self) {
        let (waiting, on_close) = {
            let mut entries = self.entries();
            self.count.store(0, Ordering::SeqCst);
            entries.by_offset = <[_; WaitKind::ALL.len()]>::default();
            (
                std::mem::take(&mut entries.waiting),
                entries.on_close.clone(),
            )
        };
        for entry in waiting.into_values() {
            entry.wake.wake();
        }
        for wake in on_close.iter().filter_map(Weak::upgrade) {
            wake.wake();
        }
    }
}

impl Published {
    /// Wakes the waiters whose condition holds.
    #[inline]
    pub(in crate::log) fn notify(&self) {
        // Pairs with the store in `enlist`.
        if self.waits.count.load(Ordering::SeqCst) != 0 {
            self.waits.wake_due(self);
        }
    }

    /// Wakes every waiter, because the log was closed or deleted.
    pub(in crate::log) fn wake_all(&self) {
        self.waits.wake();
    }

    /// Registers `wake` to be woken once, when the condition of `watch` may hold. The caller must check the condition after this call,
    /// because it may hold already.
    pub(crate) fn enlist(&self, watch: &Watch, wake: Arc<dyn Wake>) -> Enlisted {
        let health = self.local.health();
        let mut entries = self.waits.entries();
        self.waits.register_with(&mut entries, &health);
        if entries.waiting.is_empty() {
            // `notify` does nothing while the list is empty, so `truncations_seen` may be stale.
            entries.truncations_seen = self.truncations();
        }
        let id = entries.add(Entry {
            watch: watch.clone(),
            wake,
        });
        // Pairs with the load in `notify`.
        self.waits
            .count
            .store(entries.waiting.len(), Ordering::SeqCst);
        Enlisted {
            list: Arc::clone(&self.waits),
            id,
        }
    }

    /// Wakes `wake` whenever the log is closed or deleted, or its directory goes offline.
    pub(crate) fn wake_on_close(&self, wake: Weak<dyn Wake>) {
        let health = self.local.health();
        let mut entries = self.waits.entries();
        self.waits.register_with(&mut entries, &health);
        entries.on_close.retain(|known| known.strong_count() > 0);
        entries.on_close.push(wake);
    }

    /// Registers the waiters with the directory that the log has moved to.
    pub(in crate::log) fn move_waiters(&self) {
        let health = self.local.health();
        let mut entries = self.waits.entries();
        // A list that is not registered yet registers with its first waiter.
        if entries.health.strong_count() > 0 {
            self.waits.register_with(&mut entries, &health);
        }
    }
}
