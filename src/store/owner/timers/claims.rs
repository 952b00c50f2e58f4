//! Locks on the ids of *timers*, a store's sends for later. A write that sets, cancels or fires a timer first *claims* its id, and keeps
//! the claim until it is stored.
//!
//! So a timer cannot fire and be cancelled at once. One lock for all would do that too, but writes of different ids could not share a sync.

use std::collections::BTreeSet;

use parking_lot::Mutex;

use super::due::TimerHash;
use crate::io::{Bell, Deadline};

#[derive(Default)]
pub(super) struct Claims {
    taken: Mutex<BTreeSet<TimerHash>>,
    /// Rings when a claim ends, and so after every change of a timer.
    released: Bell,
}

/// While it exists, nobody else sets, cancels or fires these timers.
pub(super) struct Claim<'a> {
    claims: &'a Claims,
    hashes: BTreeSet<TimerHash>,
}

impl Claims {
    /// The signal for the end of a claim. The thread that fires the timers sleeps on it.
    pub(super) fn released(&self) -> &Bell {
        &self.released
    }

    /// Claims all these ids once they are free. The caller holds none while it waits, so two writes cannot wait for each other.
    pub(super) fn all(&self, hashes: BTreeSet<TimerHash>) -> Claim<'_> {
        loop {
            let heard = self.released.listen();
            let mut taken = self.taken.lock();
            if taken.is_disjoint(&hashes) {
                taken.extend(&hashes);
                return Claim {
                    claims: self,
                    hashes,
                };
            }
            drop(taken);
            self.released.sleep(heard, Deadline::NEVER);
        }
    }

    /// Claims the ids that are free now. Firing uses this, so that a slow transaction delays only the topics of its own timers.
    pub(super) fn any(&self, hashes: impl Iterator<Item = TimerHash>) -> Claim<'_> {
        let mut taken = self.taken.lock();
        Claim {
            claims: self,
            hashes: hashes.filter(|hash| taken.insert(*hash)).collect(),
        }
    }
}

impl Claim<'_> {
    pub(super) fn has(&self, hash: TimerHash) -> bool {
        self.hashes.contains(&hash)
    }
}

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        if !self.hashes.is_empty() {
            let mut taken = self.claims.taken.lock();
            taken.retain(|hash| !self.hashes.contains(hash));
            drop(taken);
            self.claims.released.ring();
        }
    }
}
