//! Keeps the space to fire the largest *timer*, a send for later, even in a full store. That write needs the timer's size twice: for the
//! send, and for its copy in the journal.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::due::TimerHash;
use crate::io::{Hold, Space};

/// The ordinary reserve covers the timers up to this size.
const SMALL_BYTES: u64 = 4 << 10;

/// Returns a hold on the space to fire a timer of this size, or `None` if it needs none.
pub(super) fn hold_for(space: &Arc<Space>, bytes: u64) -> Option<Hold> {
    (bytes > SMALL_BYTES).then(|| {
        let mut hold = Hold::new(space);
        hold.set_relief(2 * bytes);
        hold
    })
}

/// The pending timers that are not small.
#[derive(Default)]
pub(super) struct LargeTimers {
    bytes: BTreeMap<TimerHash, u64>,
    /// How many have each size.
    counts: BTreeMap<u64, usize>,
}

impl LargeTimers {
    /// Sets the size of a timer, which is 0 once it is gone.
    pub(super) fn set(&mut self, hash: TimerHash, bytes: u64) {
        if let Some(old) = self.bytes.remove(&hash)
            && let Some(count) = self.counts.remove(&old).filter(|count| *count > 1)
        {
            self.counts.insert(old, count - 1);
        }
        if bytes > SMALL_BYTES {
            self.bytes.insert(hash, bytes);
            *self.counts.entry(bytes).or_default() += 1;
        }
    }

    pub(super) fn largest(&self) -> u64 {
        self.counts.last_key_value().map_or(0, |(bytes, _)| *bytes)
    }
}

/// The space that the store holds for its pending timers.
pub(super) struct HeldFiring {
    bytes: u64,
    hold: Option<Hold>,
}

impl HeldFiring {
    pub(super) fn new(space: &Arc<Space>, bytes: u64) -> Self {
        Self {
            bytes,
            hold: hold_for(space, bytes),
        }
    }

    /// The size of the largest timer that it covers.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn set(&mut self, space: &Arc<Space>, bytes: u64) {
        if std::mem::replace(&mut self.bytes, bytes) != bytes {
            self.hold = hold_for(space, bytes);
        }
    }
}
