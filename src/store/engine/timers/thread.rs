//! The owner's thread that loads and fires the timers. It may wait for a compaction, so it is not the one that runs the syncs.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::time::Duration;

use super::Book;
use super::fire::{Round, fire_all_due};
use crate::error::Result;
use crate::io::{Deadline, thread};
use crate::store::backoff::Backoff;
use crate::store::engine::Engine;

/// The wall clock may be set, which wakes nobody.
const SLEEP_MAX: Duration = Duration::from_secs(1);

impl Engine {
    /// Starts the thread once the store has timers. Without threads, it fires those that are due.
    pub(in crate::store::engine) fn tend_timers(self: &Arc<Self>) {
        let parts = &self.parts;
        if !parts.timers.is_in_use() {
            return;
        }
        let outcome = if self.has_threads {
            self.start_timer_thread()
        } else {
            fire_all_due(parts, None)
        };
        if let Err(error) = outcome {
            parts
                .warnings
                .warn(error.context("cannot make the scheduled sends"));
        }
    }

    fn start_timer_thread(self: &Arc<Self>) -> Result<()> {
        let mut running = self.timer_thread.lock();
        if running.is_none() {
            let engine = Arc::clone(self);
            *running = Some(thread::spawn("klog-timers", move || engine.run_timers())?);
        }
        Ok(())
    }

    /// The engine must be retired.
    pub(in crate::store::engine) fn join_timer_thread(&self) {
        self.parts.timers.claims.released.ring();
        let running = self.timer_thread.lock().take();
        drop(running.map(std::thread::JoinHandle::join));
    }

    fn run_timers(&self) {
        let parts = &self.parts;
        let bell = &parts.timers.claims.released;
        let mut backoff = Backoff::default();
        loop {
            let heard = bell.listen();
            let running = self.gate.read();
            if self.is_retired() {
                // A failure in the background wakes nobody.
                return self.retire();
            }
            let next = match catch_unwind(AssertUnwindSafe(|| self.step_timers())) {
                Ok(Ok(Round::Progress)) => continue,
                Ok(Ok(Round::Wait(None))) => Deadline::NEVER,
                Ok(Ok(Round::Wait(Some(left)))) => Deadline::within(left.min(SLEEP_MAX)),
                Ok(Err(_)) if self.is_retired() => continue,
                Ok(Err(error)) => {
                    self.has_met_corruption
                        .fetch_or(error.is_corrupt_data(), SeqCst);
                    parts.timers.is_loading.store(false, SeqCst);
                    let error = error.context("cannot make the scheduled sends");
                    if backoff.fail(error.clone(), parts.manager.clock().monotonic()) {
                        parts.warnings.warn(error);
                    }
                    Deadline::within(SLEEP_MAX)
                }
                Err(_) => {
                    self.has_panicked.store(true, SeqCst);
                    continue;
                }
            };
            drop(running);
            bell.sleep(heard, next);
        }
    }

    fn step_timers(&self) -> Result<Round> {
        let timers = &self.parts.timers;
        let Some(book) = Book::find(&self.parts)? else {
            return Ok(Round::Wait(None));
        };
        let is_loaded = timers.index.lock().follow(&book)?;
        timers.is_loading.store(!is_loaded, SeqCst);
        if is_loaded {
            book.fire_round(None, book.now_ms())
        } else {
            Ok(Round::Progress)
        }
    }
}
