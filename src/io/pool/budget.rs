//! The descriptors of the process, which the pools of all managers and jobs share.
//!
//! Each pool keeps its own limit. In addition, a pool that is about to open a file first closes one, in any pool, if klog's
//! open files have reached the process's share of `RLIMIT_NOFILE`.

use std::sync::{Arc, Weak};

use super::Pool;
use super::evict::{self, Closable};
use crate::io::descriptor::open_file_count;
use crate::io::fork::PerProcess;
use crate::io::sync::Mutex;

/// The pools whose files are descriptors.
static POOLS: PerProcess<Mutex<Vec<Weak<Pool>>>> = PerProcess::new();

pub(super) fn join(pool: &Arc<Pool>) {
    let mut pools = POOLS.lock();
    pools.retain(|pool| pool.strong_count() > 0);
    pools.push(Arc::downgrade(pool));
}

/// The pool with the most open files.
fn largest() -> Option<Arc<Pool>> {
    let pools: Vec<_> = POOLS.lock().iter().filter_map(Weak::upgrade).collect();
    pools.into_iter().max_by_key(|pool| pool.state.lock().open)
}

impl Pool {
    /// Closes files until the process may open one more, and returns whether it may. The caller holds no lock of a pool.
    pub(super) fn make_room_in_process(&self, closable: Closable) -> bool {
        let Some(budget) = self.budget else {
            return true;
        };
        for _ in budget..=open_file_count() {
            // Closing another pool's file may cost a sync, so a pool with a fair share of clean files uses those.
            let has_enough = {
                let state = self.state.lock();
                state.dirty.is_empty() && state.open >= budget / 4
            };
            let is_closed = has_enough && self.close_files(|_| 1, closable)
                || largest().is_some_and(|pool| pool.close_files(|_| 1, closable))
                || closable == Closable::Clean && self.close_files(|_| 1, closable);
            if !is_closed {
                return false;
            }
        }
        true
    }

    /// The process is out of descriptors: closes half of the largest pool. Returns whether that was worth it.
    ///
    /// Nothing can be borrowed then, so without a clean file even a read syncs rather than fail.
    pub(super) fn close_half(&self) -> bool {
        let largest = self.budget.and_then(|_| largest());
        let half = |open| {
            if open > super::LEAST_OPEN {
                open / 2 + 1
            } else {
                0
            }
        };
        let pool = largest.as_deref().unwrap_or(self);
        pool.close_files(half, Closable::Clean) || pool.close_files(half, Closable::Any)
    }

    /// Closes `count(open files)` files. Returns whether it closed any.
    fn close_files(&self, count: impl FnOnce(usize) -> usize, closable: Closable) -> bool {
        let mut state = self.state.lock();
        let left = state.open.saturating_sub(count(state.open));
        evict::make_room(&mut state, left + 1, closable) > 0
    }
}
