//! The spaces of all log directories of a manager.

use std::path::Path;
use std::sync::Arc;

use super::inodes::Inodes;
use super::privilege::{is_essential, with_essential};
use super::reserve::Reserve;
use super::{Space, Waiters, ledger};
use crate::io::Bell;

/// The log directories of a manager.
#[derive(Debug, Default)]
pub(crate) struct Spaces {
    all: boxcar::Vec<Arc<Space>>,
    waiters: Waiters,
    near_limit_bell: Arc<Bell>,
}

impl Spaces {
    /// Adds a directory. It has neither a limit nor a reserve until [`Space::open`].
    pub(crate) fn add(&self, dir: &Path) -> Arc<Space> {
        let space = Arc::new(Space::new(dir, &self.near_limit_bell));
        self.all.push(Arc::clone(&space));
        space
    }

    pub(crate) fn waiters(&self) -> &Waiters {
        &self.waiters
    }

    /// The signal that appends have come close to the limit of a directory, or `None` if no directory gives it.
    pub(crate) fn near_limit_bell(&self) -> Option<Arc<Bell>> {
        let is_used = self
            .all
            .iter()
            .any(|(_, space)| space.lead_bytes().is_some());
        is_used.then(|| Arc::clone(&self.near_limit_bell))
    }

    pub(super) fn holding(&self, path: &Path) -> Option<&Arc<Space>> {
        let mut all = self.all.iter().map(|(_, space)| space);
        all.find(|space| ledger::is_below(path.as_os_str(), space.dir.as_os_str()))
    }

    /// Runs a small change that may free space, or lets a consumer go on. Afterwards the reserves take back what is free, and
    /// the waiters are woken.
    pub(crate) fn essential<T>(&self, work: impl FnOnce() -> T) -> T {
        if is_essential() {
            return work();
        }
        let outcome = with_essential(true, work);
        self.refill();
        self.waiters.wake();
        outcome
    }

    /// Lets the reserves that were used take back what is free, before another process does.
    pub(crate) fn refill(&self) {
        let inodes = self.all.iter().filter_map(|(_, space)| space.inodes.get());
        inodes
            .filter(|inodes| inodes.is_short())
            .for_each(Inodes::refill);

        for (_, space) in &self.all {
            if space.reserve.get().is_some_and(Reserve::is_short) {
                let _ = space.refill();
            }
        }
    }

    /// Returns to the disk what the reserves of stores have not needed since the last call.
    pub(crate) fn trim(&self) {
        let reserves = self
            .all
            .iter()
            .filter_map(|(_, space)| space.store_reserve());
        for reserve in reserves {
            // A file that stays too large harms no record, and the next call tries again.
            let _ = reserve.trim();
        }
    }
}
