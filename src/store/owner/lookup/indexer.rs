//! The thread that keeps the key indexes up to date, so that neither writes nor lookups wait for that.
//!
//! A table, a history or a queue with unique sends has an index, in files beside its segments. A send does not update it, and a lookup reads the records that the
//! files lack. This thread writes files for those, which keeps that read short. A `Scope` says how much it does: all that is due
//! (`All`), only the new records (`Backlog`), or what a close should leave behind (`Closing`).
//!
//! The thread belongs to the *engine*, which executes the store's requests. While it has entered the `Gate`, the engine cannot close.

use std::cell::Cell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::thread::JoinHandle;

use crate::error::{Error, ErrorKind, Result};
use crate::io::sync::Mutex;
use crate::io::{Bell, Deadline, thread};
use crate::keys::{self, KeyIndex, Scope};
use crate::store::owner::context::Context;
use crate::store::owner::gate::Gate;
use crate::store::owner::topics::{Catalog, is_internal};

pub(crate) struct Indexer {
    context: Arc<Context>,
    gate: Arc<Gate>,
    catalog: Arc<Catalog>,
    bell: Bell,
    /// Started when it first has work.
    thread: Mutex<Option<JoinHandle<()>>>,
}

impl Indexer {
    pub(crate) fn new(context: &Arc<Context>, gate: &Arc<Gate>, catalog: &Arc<Catalog>) -> Self {
        Self {
            context: Arc::clone(context),
            gate: Arc::clone(gate),
            catalog: Arc::clone(catalog),
            bell: Bell::default(),
            thread: Mutex::default(),
        }
    }

    fn key_indexes(&self) -> Vec<Arc<KeyIndex>> {
        let topics = self.catalog.loaded();
        let own = topics.iter().filter(|topic| !is_internal(topic.name()));
        own.filter_map(|topic| topic.existing_key_index().cloned())
            .collect()
    }

    /// Whether an index is far behind its log, or has small files to merge.
    fn needs_indexing(&self) -> bool {
        self.key_indexes().iter().any(|index| index.needs_upkeep())
    }

    /// Wakes the thread if an index needs it. A simulation has no threads, so the caller does the work. The `klog` command skips it.
    pub(crate) fn tend(self: &Arc<Self>) {
        if self.context.is_for_command() || !self.needs_indexing() {
            return;
        }
        if !self.context.has_threads() {
            return self.index_keys(Scope::All);
        }
        let mut running = self.thread.lock();
        if running.is_none() {
            let indexer = Arc::clone(self);
            // If the thread cannot start, lookups still read the unindexed records, and the next call tries again.
            *running = thread::spawn("klog-keys", move || indexer.run()).ok();
        }
        self.bell.ring();
    }

    /// Waits for the thread to end. It does once the engine is *retired*, which means that it takes no more work.
    pub(crate) fn join(&self) {
        self.bell.ring();
        let running = self.thread.lock().take();
        drop(running.map(JoinHandle::join));
    }

    fn run(&self) {
        let bell = &self.bell;
        loop {
            let heard = bell.listen();
            let running = self.gate.enter();
            if self.gate.is_retired() {
                // A failure in the background retires the engine silently. This call wakes the thread that replaces the engine.
                return self.gate.retire();
            }
            if catch_unwind(AssertUnwindSafe(|| self.index_keys(Scope::All))).is_err() {
                self.gate.note_panic();
                continue;
            }
            drop(running);
            bell.sleep(heard, Deadline::NEVER);
        }
    }

    /// Writes the index files for the new records, and merges small ones. Ends when the engine retires, unless it runs for the close.
    pub(crate) fn index_keys(&self, scope: Scope) {
        // The index calls `between` after each step, and `meanwhile` during a long one.
        let between = || -> Result<()> {
            if scope != Scope::Closing && self.gate.is_retired() {
                return Err(Error::new(ErrorKind::Cancelled, "the store is closing"));
            }
            Ok(())
        };
        // A long merge must not let the unindexed ends of the logs grow, which the next owner would have to read after a kill.
        // So it is interrupted for the new records whenever `tend` has rung the bell again.
        let heard = Cell::new(self.bell.listen());
        let meanwhile = || {
            let now = self.bell.listen();
            if scope == Scope::All && heard.replace(now) != now {
                self.index_keys(Scope::Backlog);
            }
            between()
        };
        let upkeep = keys::Upkeep {
            scope,
            is_compacting: &|log| self.context.manager().is_in_upkeep(log),
            between: &between,
            meanwhile: &meanwhile,
        };
        for index in self.key_indexes() {
            index.run_upkeep(&upkeep);
        }
    }
}
