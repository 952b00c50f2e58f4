//! Keeps space free for a later need: the rewrite of a large segment, the firing of a timer, the state of jobs.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed, Ordering::SeqCst};

use super::{Demand, Space};

/// One user's part of a directory's [`Demand`]. It ends when this is dropped.
///
/// Raising it never fails. The caller first checks that the space is there, or else plain writes are refused until it is.
#[derive(Debug)]
pub(crate) struct Hold {
    space: Arc<Space>,
    id: u64,
    demand: Demand,
}

impl Hold {
    pub(crate) fn new(space: &Arc<Space>) -> Self {
        static NEXT_ID: AtomicU64 = AtomicU64::new(0);
        Self {
            space: Arc::clone(space),
            id: NEXT_ID.fetch_add(1, Relaxed),
            demand: Demand::default(),
        }
    }

    #[inline]
    pub(crate) fn space(&self) -> &Space {
        &self.space
    }

    pub(crate) fn demand(&self) -> Demand {
        self.demand
    }

    pub(crate) fn set(&mut self, demand: Demand) {
        if std::mem::replace(&mut self.demand, demand) != demand
            && let Some(ledger) = self.space.ledger.get()
        {
            ledger.set_demand(self.id, demand);
        }
    }

    /// Adds `bytes` to the relief reserve, and demands nothing else.
    pub(crate) fn set_relief(&mut self, bytes: u64) {
        self.set(Demand {
            relief: bytes,
            ..Demand::default()
        });
    }
}

impl Drop for Hold {
    fn drop(&mut self) {
        self.set(Demand::default());
    }
}

/// The bytes of a write that has been found to keep its margin, until it is stored. Later checks of a margin count them.
pub(crate) struct Promise<'s> {
    space: &'s Space,
    bytes: u64,
    /// What was promised to other writes at that time.
    pub(crate) earlier: u64,
}

impl Drop for Promise<'_> {
    fn drop(&mut self) {
        self.space.promised.fetch_sub(self.bytes, SeqCst);
    }
}

impl Space {
    pub(crate) fn promise(&self, bytes: u64) -> Promise<'_> {
        Promise {
            space: self,
            bytes,
            earlier: self.promised.fetch_add(bytes, SeqCst),
        }
    }

    pub(crate) fn promised(&self) -> u64 {
        self.promised.load(SeqCst)
    }
}
