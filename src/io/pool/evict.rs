//! Chooses which descriptor the pool closes.
//!
//! Clean files are closed first, the least recently used one first. A dirty file costs a sync. Among those the most recently
//! opened one is chosen: when appends cycle through more partitions than there are descriptors, most files then stay open,
//! whereas closing the oldest would cost a sync for every append.
//!
//! Only a write pays for such a sync. A read that finds no clean file *borrows* a descriptor beyond the limit. The borrowed file is
//! clean, so a later opening closes it, and a write to it first makes room. The excess is thus at most [`READERS_SHARE`], and the
//! files being used at that moment.

use std::fmt;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use super::{Slot, State};
use crate::io::sync::MutexGuard;

/// One eviction in this many considers the oldest dirty file, so that idle partitions give up their descriptors.
const AGING_PERIOD: u64 = 4;
/// After this many files turned out to be in use, the pool exceeds its limit until the next eviction.
const BUSY_MAX: usize = 8;

/// With fewer dirty files, a read borrows only if no file at all is clean.
const MANY_DIRTY: usize = 16;
/// Reads keep this many files open beside many dirty ones. With one, reading two logs in turn would reopen a file each time.
const READERS_SHARE: usize = 4;

/// Reports that the limit forces syncs.
pub(super) struct Warning(pub(super) Box<dyn FnOnce() + Send>);

impl fmt::Debug for Warning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Warning")
    }
}

/// The files that may be closed to make room.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Closable {
    Clean,
    /// Dirty ones too, after a sync.
    Any,
}

/// Closes files until one more may be open. Releases the pool's lock while it syncs. Returns how many it closed.
pub(super) fn make_room(
    state: &mut MutexGuard<'_, State>,
    max_open: usize,
    closable: Closable,
) -> usize {
    let (mut busy, mut closed) = (Vec::new(), 0);
    while state.open >= max_open && busy.len() < BUSY_MAX {
        let Some(slot) = choose(state, closable) else {
            break;
        };
        if closable == Closable::Any
            && slot.is_dirty.load(Ordering::SeqCst)
            && let Some(handle) = slot.handle.load_full()
        {
            let warning = state.warning.take();
            MutexGuard::unlocked(state, || {
                if let Some(Warning(warn)) = warning {
                    warn();
                }
                slot.sync_for_eviction(&handle);
            });
        }
        if !slot.is_pinned.load(Ordering::SeqCst) && slot.try_close() {
            state.open = state.open.saturating_sub(1);
            closed += 1;
        } else {
            busy.push(Arc::downgrade(&slot));
        }
    }
    state.ring.extend(busy);
    closed
}

/// Returns the slot if it still has a descriptor that may be closed.
pub(super) fn evictable(weak: &Weak<Slot>) -> Option<Arc<Slot>> {
    weak.upgrade()
        .filter(|slot| !slot.is_pinned.load(Ordering::SeqCst) && slot.handle.load().is_some())
}

/// Takes the next file to close out of its queue.
fn choose(state: &mut State, closable: Closable) -> Option<Arc<Slot>> {
    // Relaxed, pairs with nothing: the flag is only a hint.
    let was_used = |slot: &Slot| slot.is_touched.swap(false, Ordering::Relaxed);
    state.evictions += 1;
    if state.evictions.is_multiple_of(AGING_PERIOD)
        && let Some(oldest) = state.dirty.pop_front()
        && let Some(slot) = evictable(&oldest)
    {
        let may_close = closable == Closable::Any || !slot.is_dirty.load(Ordering::SeqCst);
        if may_close && !was_used(&slot) {
            return Some(slot);
        }
        state.dirty.push_back(oldest);
    }
    let mut second_chances = state.ring.len();
    loop {
        if closable == Closable::Clean
            && state.dirty.len() >= MANY_DIRTY
            && state.ring.len() < READERS_SHARE
        {
            return None;
        }
        let Some(weak) = state.ring.pop_front() else {
            break;
        };
        let Some(slot) = evictable(&weak) else {
            continue;
        };
        if slot.is_dirty.load(Ordering::SeqCst) {
            state.dirty.push_back(weak);
        } else if was_used(&slot) && second_chances > 0 {
            second_chances -= 1;
            state.ring.push_back(weak);
        } else {
            return Some(slot);
        }
    }
    if closable == Closable::Clean {
        let was_synced = |weak: &Weak<Slot>| {
            evictable(weak).is_some_and(|slot| !slot.is_dirty.load(Ordering::SeqCst))
        };
        let at = state.dirty.iter().take(MANY_DIRTY).position(was_synced)?;
        return evictable(&state.dirty.remove(at)?);
    }
    std::iter::from_fn(|| state.dirty.pop_back()).find_map(|weak| evictable(&weak))
}
