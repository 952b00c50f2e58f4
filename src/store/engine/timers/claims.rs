//! The ids that running writes change. Writes of different ids share their syncs.

use std::collections::BTreeSet;

use parking_lot::Mutex;

use crate::io::{Bell, Deadline};
use crate::store::state::TimerHash;

#[derive(Default)]
pub(super) struct Claims {
    taken: Mutex<BTreeSet<TimerHash>>,
    /// Rings when a claim ends, and so after every change of a timer.
    pub(super) released: Bell,
}

/// While it exists, nobody else sets, cancels or fires these timers.
pub(super) struct Claim<'a> {
    claims: &'a Claims,
    hashes: BTreeSet<TimerHash>,
}

impl Claims {
    /// Waits until all are free. It holds none meanwhile, so two writes cannot wait for each other.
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

    /// Takes those that are free.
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
