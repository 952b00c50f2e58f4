//! The owner's thread that keeps the key indexes up to date, so that neither writes nor lookups wait for that.

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::thread::JoinHandle;

use parking_lot::Mutex;

use super::Engine;
use super::catalog::is_internal;
use crate::error::{Error, ErrorKind, Result};
use crate::io::{Bell, Deadline, thread};
use crate::keys::{KeyIndex, Scope, Upkeep};

#[derive(Default)]
pub(super) struct Indexer {
    bell: Bell,
    /// Started when it first has work.
    thread: Mutex<Option<JoinHandle<()>>>,
}

impl Engine {
    fn key_indexes(&self) -> Vec<Arc<KeyIndex>> {
        let topics = self.parts.catalog.loaded();
        let own = topics.iter().filter(|topic| !is_internal(&topic.name));
        own.filter_map(|topic| topic.keys_if_any().cloned())
            .collect()
    }

    fn needs_indexing(&self) -> bool {
        self.key_indexes().iter().any(|index| index.needs_upkeep())
    }

    /// Wakes the thread if an index needs it. Without threads, it does the work.
    pub(super) fn tend_indexes(self: &Arc<Self>) {
        if self.is_for_command || !self.needs_indexing() {
            return;
        }
        if !self.has_threads {
            return self.index_keys(Scope::All);
        }
        let mut running = self.indexer.thread.lock();
        if running.is_none() {
            let engine = Arc::clone(self);
            // Until it starts, the lookups do its work.
            *running = thread::spawn("klog-keys", move || engine.run_indexer()).ok();
        }
        self.indexer.bell.ring();
    }

    /// The engine must be retired.
    pub(super) fn join_indexer(&self) {
        self.indexer.bell.ring();
        let running = self.indexer.thread.lock().take();
        drop(running.map(JoinHandle::join));
    }

    fn run_indexer(&self) {
        let bell = &self.indexer.bell;
        loop {
            let heard = bell.listen();
            let running = self.gate.read();
            if self.is_retired() {
                // A failure in the background wakes nobody.
                return self.retire();
            }
            if catch_unwind(AssertUnwindSafe(|| self.index_keys(Scope::All))).is_err() {
                self.has_panicked.store(true, SeqCst);
                continue;
            }
            drop(running);
            bell.sleep(heard, Deadline::NEVER);
        }
    }

    /// Ends when the engine retires, unless it runs for the close.
    pub(super) fn index_keys(&self, scope: Scope) {
        let between = || -> Result<()> {
            if scope != Scope::Closing && self.is_retired() {
                return Err(Error::new(ErrorKind::Cancelled, "the store is closing"));
            }
            Ok(())
        };
        // A long merge must not let the backlogs grow, which the next owner would have to read after a kill.
        let heard = Cell::new(self.indexer.bell.listen());
        let meanwhile = || {
            let now = self.indexer.bell.listen();
            if scope == Scope::All && heard.replace(now) != now {
                self.index_keys(Scope::Backlog);
            }
            between()
        };
        let upkeep = Upkeep {
            scope,
            is_compacting: &|log| self.parts.manager.is_in_upkeep(log),
            between: &between,
            meanwhile: &meanwhile,
        };
        for index in self.key_indexes() {
            index.run_upkeep(&upkeep);
        }
    }
}
