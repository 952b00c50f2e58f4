//! Whether the engine still takes work. The *engine* executes the requests of all processes on the log manager of the store's directory.
//!
//! It *retires* for good in these cases, and the next engine opens the files again:
//!
//! - The store is closed.
//! - A panic or an I/O error may have left memory and files in disagreement. Only recovery from the files is safe then.
//! - The size limit has changed. A manager keeps the limit with which it was opened.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use crate::error::{Error, Result};
use crate::io::sync::RwLock;
use crate::log::lock_order::{Held, Level};
use crate::service::Background;
use crate::store::owner::context::Context;
use crate::store::owner::upkeep::Upkeep;

pub(crate) struct Gate {
    context: Arc<Context>,
    /// Used only to wake the thread of the periodic work, which also replaces a retired engine.
    upkeep: Arc<Upkeep>,
    /// Each request and each step of a thread holds it shared, so that a close can wait for them.
    running: RwLock<()>,
    is_retired: AtomicBool,
    /// Shared with the manager's background threads.
    has_panicked: Arc<AtomicBool>,
}

impl Gate {
    pub(crate) fn new(context: &Arc<Context>, upkeep: &Arc<Upkeep>) -> Self {
        Self {
            context: Arc::clone(context),
            upkeep: Arc::clone(upkeep),
            running: RwLock::default(),
            is_retired: AtomicBool::new(false),
            has_panicked: Arc::default(),
        }
    }

    /// Keeps the engine from closing until the result is dropped. The caller must then check [`Self::is_retired`].
    pub(crate) fn enter(&self) -> impl Sized {
        (Held::enter(Level::Gate), self.running.read())
    }

    /// Waits for all that have entered. The engine must be retired, so that later ones do nothing.
    pub(crate) fn await_running(&self) {
        drop(self.running.write());
    }

    pub(crate) fn is_retired(&self) -> bool {
        self.is_retired.load(SeqCst) || self.has_panicked() || self.failure().is_some()
    }

    /// Also wakes the thread that replaces a retired engine. A failure or a panic in the background makes [`Self::is_retired`] true
    /// but wakes nobody, so whoever notices one calls this.
    pub(crate) fn retire(&self) {
        self.is_retired.store(true, SeqCst);
        self.upkeep.ring();
    }

    /// The I/O error after which the files must be recovered. The `klog` command reports such an error and exits instead of
    /// recovering, so its engine does not retire for one.
    pub(crate) fn failure(&self) -> Option<&Error> {
        let failure = self.context.manager().health().lasting_failure();
        failure.filter(|_| !self.context.is_for_command())
    }

    pub(crate) fn has_panicked(&self) -> bool {
        self.has_panicked.load(SeqCst)
    }

    pub(crate) fn note_panic(&self) {
        self.has_panicked.store(true, SeqCst);
    }

    /// Starts the manager's threads for retention and compaction. A panic in them retires the engine.
    pub(crate) fn start_background(&self) -> Result<Background> {
        Background::start(self.context.manager(), Arc::clone(&self.has_panicked))
    }
}
