//! Locks on single names, by their hashes: the ids of timers, and the keys of unique sends. A write first *claims* its names, and keeps
//! the claim until it is stored.
//!
//! So a timer cannot fire and be cancelled at once, for example. One lock for all would do that too, but writes of different names could
//! not share a sync.

use std::collections::BTreeSet;

use crate::io::sync::Mutex;
use crate::io::{Bell, Deadline};
use crate::log::lock_order::{Held, Level};

#[derive(Default)]
pub(crate) struct Claims<H> {
    taken: Mutex<BTreeSet<H>>,
    /// Rings when a claim ends.
    released: Bell,
}

/// While it exists, nobody else has these names.
pub(crate) struct Claim<'a, H: Ord> {
    claims: &'a Claims<H>,
    hashes: BTreeSet<H>,
    _order: Held,
}

impl<H: Ord + Copy> Claims<H> {
    /// The signal for the end of a claim. The thread that fires the timers sleeps on it.
    pub(crate) fn released(&self) -> &Bell {
        &self.released
    }

    /// Claims all these names once they are free. The caller holds none while it waits, so two writes cannot wait for each other.
    pub(crate) fn all(&self, hashes: BTreeSet<H>) -> Claim<'_, H> {
        loop {
            let heard = self.released.listen();
            let mut taken = self.taken.lock();
            if !hashes.iter().any(|hash| taken.contains(hash)) {
                taken.extend(hashes.iter().copied());
                return Claim {
                    claims: self,
                    _order: Held::enter(Level::Claims),
                    hashes,
                };
            }
            drop(taken);
            self.released.sleep(heard, Deadline::NEVER);
        }
    }

    /// Claims the names that are free now. Firing uses this, so that a slow transaction delays only the topics of its own timers.
    pub(crate) fn any(&self, hashes: impl Iterator<Item = H>) -> Claim<'_, H> {
        let mut taken = self.taken.lock();
        Claim {
            claims: self,
            _order: Held::enter(Level::Claims),
            hashes: hashes.filter(|hash| taken.insert(*hash)).collect(),
        }
    }
}

impl<H: Ord> Claim<'_, H> {
    pub(crate) fn has(&self, hash: &H) -> bool {
        self.hashes.contains(hash)
    }

    /// Ends the claim on one name early.
    pub(crate) fn release(&mut self, hash: &H) {
        if self.hashes.remove(hash) {
            self.claims.taken.lock().remove(hash);
            self.claims.released.ring();
        }
    }
}

impl<H: Ord> Drop for Claim<'_, H> {
    fn drop(&mut self) {
        if !self.hashes.is_empty() {
            let mut taken = self.claims.taken.lock();
            taken.retain(|hash| !self.hashes.contains(hash));
            drop(taken);
            self.claims.released.ring();
        }
    }
}
