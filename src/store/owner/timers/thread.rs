//! The thread that loads and fires the *timers*, a store's sends for later.
//!
//! Firing may wait for a compaction to free space. So it has its own thread, and does not delay the deferred syncs. The thread starts
//! only once a store has had a timer.
//!
//! The thread belongs to the *engine*, which executes the store's requests. While it has entered the `Gate`, the engine cannot close.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::thread::JoinHandle;
use std::time::Duration;

use super::Timers;
use super::fire::Round;
use crate::error::Result;
use crate::io::sync::Mutex;
use crate::io::{Deadline, thread};
use crate::store::backoff::Backoff;
use crate::store::owner::gate::Gate;
use crate::store::owner::recovery::Recovery;

/// The longest sleep while a timer is pending. A change of the wall clock can make it due, and does not wake the thread.
const SLEEP_MAX: Duration = Duration::from_secs(1);

pub(crate) struct TimerThread {
    gate: Arc<Gate>,
    recovery: Arc<Recovery>,
    timers: Arc<Timers>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

impl TimerThread {
    pub(crate) fn new(gate: &Arc<Gate>, recovery: &Arc<Recovery>, timers: &Arc<Timers>) -> Self {
        Self {
            gate: Arc::clone(gate),
            recovery: Arc::clone(recovery),
            timers: Arc::clone(timers),
            thread: Mutex::default(),
        }
    }

    /// Starts the thread once the store has timers. In a store without threads, the caller fires those that are due.
    pub(crate) fn tend(self: &Arc<Self>) {
        let timers = &self.timers;
        if !timers.is_in_use() {
            return;
        }
        let outcome = if timers.context.has_threads() {
            self.start()
        } else {
            timers.fire_all_due(None)
        };
        if let Err(error) = outcome {
            timers
                .context
                .warn(error.context("cannot make the scheduled sends"));
        }
    }

    fn start(self: &Arc<Self>) -> Result<()> {
        let mut running = self.thread.lock();
        if running.is_none() {
            let own = Arc::clone(self);
            *running = Some(thread::spawn("klog-timers", move || own.run())?);
        }
        Ok(())
    }

    /// Waits for the thread to end. It does once the engine is *retired*, which means that it takes no more work.
    pub(crate) fn join(&self) {
        self.timers.claims.released().ring();
        let running = self.thread.lock().take();
        drop(running.map(JoinHandle::join));
    }

    fn run(&self) {
        let timers = &self.timers;
        // Each write of a timer releases its *claim*, a lock on the timer's id. That rings this bell, as the timer may be the next due.
        let bell = timers.claims.released();
        let mut backoff = Backoff::default();
        loop {
            let heard = bell.listen();
            let running = self.gate.enter();
            if self.gate.is_retired() {
                // A failure in the background retires the engine silently. This call wakes the thread that replaces the engine.
                return self.gate.retire();
            }
            let next = match catch_unwind(AssertUnwindSafe(|| self.step())) {
                Ok(Ok(Round::Progress)) => continue,
                Ok(Ok(Round::Wait(None))) => Deadline::NEVER,
                Ok(Ok(Round::Wait(Some(left)))) => Deadline::within(left.min(SLEEP_MAX)),
                Ok(Err(_)) if self.gate.is_retired() => continue,
                Ok(Err(error)) => {
                    self.recovery.note_error(&error);
                    timers.is_loading.store(false, SeqCst);
                    let error = error.context("cannot make the scheduled sends");
                    if backoff.fail(error.clone(), timers.context.monotonic()) {
                        timers.context.warn(error);
                    }
                    Deadline::within(SLEEP_MAX)
                }
                Err(_) => {
                    self.gate.note_panic();
                    continue;
                }
            };
            drop(running);
            bell.sleep(heard, next);
        }
    }

    /// Loads or fires some timers. A step is short, so that a close need not wait for a million to load.
    fn step(&self) -> Result<Round> {
        let timers = &self.timers;
        let Some(timer_log) = timers.log()? else {
            return Ok(Round::Wait(None));
        };
        let is_loaded = timers.index.lock().follow(&timer_log)?;
        timers.is_loading.store(!is_loaded, SeqCst);
        if is_loaded {
            timer_log.fire_round(None, timer_log.now().wall_ms)
        } else {
            Ok(Round::Progress)
        }
    }
}
